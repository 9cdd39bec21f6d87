//! The errors of the broker as statuses of this protocol, and of gRPC itself.

use broker::Fault;
use broker::access::cluster::is_outdated_catalog;
use broker::caller::ClientLanguage;
use broker::redact_paths::without_paths;
use machine::request::{Rejection, RequestError};
use proto::v2::{Code, Status};

/// Encodes a [`Fault`].
pub trait ToStatus {
    /// The status for a client of `language`.
    fn status(&self, language: ClientLanguage) -> Status;
    /// The gRPC status for the admin service.
    fn grpc(&self) -> tonic::Status;
}

impl ToStatus for Fault {
    fn status(&self, language: ClientLanguage) -> Status {
        let message = without_paths(self.to_string());
        let code = match Code::try_from(self.code().0).unwrap_or(Code::InternalError) {
            Code::BadRequest if language == ClientLanguage::Own && is_about_topic(self) => Code::IllegalTopic,
            // The Python client repeats a send at the next node after every error but 42900.
            Code::TooManyRequests if language == ClientLanguage::Python && is_outdated_catalog(self) => {
                Code::HaNotAvailable
            }
            code => code,
        };
        Status { code: known(language, code) as i32, message }
    }

    fn grpc(&self) -> tonic::Status {
        let code = match self {
            Fault::NotFound(_) => tonic::Code::NotFound,
            Fault::Unauthorized(_) => tonic::Code::Unauthenticated,
            Fault::Forbidden(_) => tonic::Code::PermissionDenied,
            Fault::ClientSilent(_) => tonic::Code::DeadlineExceeded,
            Fault::TooManyRequests(_) => tonic::Code::ResourceExhausted,
            Fault::Request(RequestError::Rejected(rejection)) => match rejection {
                Rejection::TopicNotFound { .. } | Rejection::ConsumerNotFound { .. } => tonic::Code::NotFound,
                Rejection::AlreadyExists { .. } => tonic::Code::AlreadyExists,
                Rejection::InvalidReceipt | Rejection::Invalid(_) => tonic::Code::InvalidArgument,
                Rejection::NotWaiting | Rejection::TransactionOver(_) => tonic::Code::FailedPrecondition,
                Rejection::Full(_) | Rejection::LiteTopicQuota(_) | Rejection::Respread => {
                    tonic::Code::ResourceExhausted
                }
            },
            Fault::Request(
                RequestError::NoLeader { .. }
                | RequestError::Overloaded(_)
                | RequestError::DiskFull { .. }
                | RequestError::Stopping,
            ) => tonic::Code::ResourceExhausted,
            Fault::Request(RequestError::Unknown { .. }) => tonic::Code::DeadlineExceeded,
            _ => tonic::Code::InvalidArgument,
        };
        let text = self.text().redacted(without_paths);
        let mut status = tonic::Status::new(code, &*text);
        // The HTTP API calls the service in this process, and finds the error's code in the source.
        status.set_source(std::sync::Arc::new(text));
        status
    }
}

/// The status of a successful call. Clients compare the text.
pub fn ok() -> Status {
    Status { code: Code::Ok as i32, message: "OK".to_owned() }
}

/// The common status of several entries. If they differ it is [`Code::MultipleResults`]. The Rust client does not know that
/// code: it gets the first error.
pub fn of_entries<'a>(entries: impl Iterator<Item = &'a Status>, language: ClientLanguage) -> Status {
    let mut first: Option<&Status> = None;
    let mut bad: Option<&Status> = None;
    let mut mixed = false;
    for status in entries {
        mixed |= first.is_some_and(|first| first.code != status.code);
        first = first.or(Some(status));
        if status.code != Code::Ok as i32 {
            bad = bad.or(Some(status));
        }
    }
    match (bad, mixed) {
        (None, _) => ok(),
        (Some(bad), false) => bad.clone(),
        (Some(bad), true) if language == ClientLanguage::Rust => bad.clone(),
        (Some(bad), true) => Status {
            code: Code::MultipleResults as i32,
            message: format!("the entries have different results; the first error: {}", bad.message),
        },
    }
}

/// Whether the topic of a send causes the refusal, whatever the messages are. A worker must end then, instead of failing each job.
/// Other clients keep the code that they get from released nodes.
fn is_about_topic(fault: &Fault) -> bool {
    fault.text().code().is_some_and(|it| matches!(it.declaration.code, "topics_apart" | "topic_is_copy"))
}

/// The nearest code that this client knows: the Rust client panics on unknown codes.
fn known(language: ClientLanguage, code: Code) -> Code {
    if language != ClientLanguage::Rust {
        return code;
    }
    match code {
        Code::IllegalOffset | Code::IllegalLiteTopic | Code::InvalidClientProperties => Code::BadRequest,
        Code::MessageBodyEmpty => Code::BadRequest,
        Code::OffsetNotFound => Code::NotFound,
        Code::LiteTopicQuotaExceeded | Code::LiteSubscriptionQuotaExceeded => Code::TooManyRequests,
        known => known,
    }
}

#[cfg(test)]
mod tests {
    use machine::names::RaftGroupId;

    use super::*;

    fn code(fault: Fault) -> i32 {
        fault.status(ClientLanguage::Java).code
    }

    #[test]
    fn not_now_is_always_42900_and_an_unknown_fate_50400() {
        assert_eq!(code(RequestError::NoLeader { group: RaftGroupId(1) }.into()), 42900);
        assert_eq!(code(RequestError::Overloaded("x".into()).into()), 42900);
        assert_eq!(
            code(RequestError::DiskFull { node: machine::names::NodeId(1), used_percent: 91 }.into()),
            42900
        );
        assert_eq!(code(RequestError::Stopping.into()), 42900);
        assert_eq!(code(RequestError::Unknown { reason: "x".into() }.into()), 50400);
    }

    #[test]
    fn refusals_have_the_codes_of_the_protocol() {
        assert_eq!(code(Rejection::TopicNotFound { name: "t".into() }.into()), 40402);
        assert_eq!(code(Rejection::ConsumerNotFound { name: "g".into() }.into()), 40403);
        assert_eq!(code(Rejection::InvalidReceipt.into()), 40013);
        assert_eq!(code(Fault::NoMessage), 40401);
        assert_eq!(code(Fault::BodyEmpty), 41302);
    }

    #[test]
    fn the_rust_client_gets_only_codes_that_it_knows() {
        for fault in
            [Fault::BodyEmpty, Fault::IllegalLiteTopic("".into()), Fault::InvalidClientProperties("".into())]
        {
            assert_eq!(fault.status(ClientLanguage::Rust).code, 40000, "{fault:?}");
        }
        assert_eq!(Fault::NoMessage.status(ClientLanguage::Rust).code, 40401);
    }

    #[test]
    fn only_our_client_gets_a_code_for_a_topic_that_cannot_take_results() {
        let codes =
            |fault: Fault| [ClientLanguage::Own, ClientLanguage::Rust].map(|it| fault.status(it).code);
        assert_eq!(codes(Fault::BadRequest(errors::topics_apart("a", "b", "g1"))), [40002, 40000]);
        assert_eq!(codes(Rejection::Invalid(errors::topic_is_copy("a", "m")).into()), [40002, 40000]);
        assert_eq!(codes(Fault::BadRequest(errors::receipts_apart())), [40000, 40000]);
    }

    #[test]
    fn the_python_client_gets_a_code_from_an_outdated_node_that_it_retries() {
        let codes =
            |fault: Fault| [ClientLanguage::Python, ClientLanguage::Java].map(|it| fault.status(it).code);
        assert_eq!(codes(broker::access::cluster::outdated_catalog()), [50002, 42900]);
        assert_eq!(codes(Fault::TooManyRequests("a quota".into())), [42900, 42900]);
    }

    #[test]
    fn entries_that_differ_are_multiple_results() {
        let good = ok();
        let bad = Fault::from(Rejection::InvalidReceipt).status(ClientLanguage::Java);
        let of = |entries: [&Status; 2], language| of_entries(entries.into_iter(), language).code;
        assert_eq!(of([&good, &good], ClientLanguage::Java), 20000);
        assert_eq!(of([&bad, &bad], ClientLanguage::Java), 40013);
        assert_eq!(of([&good, &bad], ClientLanguage::Java), 30000);
        assert_eq!(of([&good, &bad], ClientLanguage::Rust), 40013);
        assert_eq!(ok().message, "OK");
    }
}
