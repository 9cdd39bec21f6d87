//! Failures of commands, and their exit codes.

use std::process::ExitCode;

use client::access::ClientError;
use client::settings::Unusable;
use proto::v2::Code;
use serde_json::{Value, json};
use thiserror::Error;

/// The exit codes in the output of `ledgermq --help`. They must agree with `Failure::exit`.
pub const EXIT_CODES: &str = "\
Exit codes. With -o json, errors are JSON too, and have the code's name:
  0    done
  1    failed
  2    usage: the arguments or the configuration are wrong; nothing was done
  3    nothing: nothing was received or found
  4    unreachable: no broker could be reached
  74   disk: a disk failed or is full, or data is damaged; the node stopped
  134  a defect: the process stopped itself (SIGABRT)";

/// The failure of a command. The text is for people, and says what to do next.
#[derive(Clone, Debug, Error)]
pub enum Failure {
    /// The command ran and failed.
    #[error("{0}")]
    Failed(String),
    /// The arguments or the configuration are wrong; nothing was done.
    #[error("{0}")]
    Usage(String),
    /// Nothing was received or found.
    #[error("{0}")]
    Nothing(String),
    /// No broker could be reached.
    #[error("{0}")]
    Unreachable(String),
    /// A disk failed or is full.
    #[error("{0}")]
    Disk(String),
    /// One of the above, and the next step.
    #[error("{}", joined(.failure, .next))]
    Advised {
        /// The failure itself.
        failure: Box<Failure>,
        /// A command or a change that helps.
        next: String,
    },
}

/// A failure and the next step, in one sentence or in two.
fn joined(failure: &Failure, next: &str) -> String {
    let sentence = failure.to_string();
    let colon = if sentence.ends_with(['.', '?']) { "" } else { ":" };
    format!("{sentence}{colon} {next}")
}

impl Failure {
    /// The number and the name of the exit code: see [`EXIT_CODES`].
    fn exit(&self) -> (u8, &'static str) {
        match self {
            Failure::Failed(_) => (1, "failed"),
            Failure::Usage(_) => (2, "usage"),
            Failure::Nothing(_) => (3, "nothing"),
            Failure::Unreachable(_) => (4, "unreachable"),
            Failure::Disk(_) => (74, "disk"),
            Failure::Advised { failure, .. } => failure.exit(),
        }
    }

    /// The failure without its next step.
    pub fn itself(&self) -> &Failure {
        match self {
            Failure::Advised { failure, .. } => failure.itself(),
            _ => self,
        }
    }

    /// The exit code of the process.
    pub fn code(&self) -> ExitCode {
        ExitCode::from(self.exit().0)
    }

    /// The failure as JSON: its sentence, the name of its exit code, and the next step if there is one.
    pub fn json(&self) -> Value {
        match self {
            Failure::Advised { failure, next } => {
                json!({ "error": failure.to_string(), "code": self.exit().1, "next": next })
            }
            _ => json!({ "error": self.to_string(), "code": self.exit().1 }),
        }
    }

    /// Adds the next step: a command or a change that helps. A step from closer to the cause is kept.
    #[must_use]
    pub fn advise(self, next: impl Into<String>) -> Failure {
        match self {
            Failure::Advised { .. } => self,
            _ => Failure::Advised { failure: Box::new(self), next: next.into() },
        }
    }

    /// The same failure with another sentence. The next step does not change.
    #[must_use]
    pub fn reworded<F: FnOnce(String) -> String>(self, reword: F) -> Failure {
        match self {
            Failure::Failed(text) => Failure::Failed(reword(text)),
            Failure::Usage(text) => Failure::Usage(reword(text)),
            Failure::Nothing(text) => Failure::Nothing(reword(text)),
            Failure::Unreachable(text) => Failure::Unreachable(reword(text)),
            Failure::Disk(text) => Failure::Disk(reword(text)),
            Failure::Advised { failure, next } => {
                Failure::Advised { failure: Box::new((*failure).reworded(reword)), next }
            }
        }
    }

    /// From an I/O error. `what` is the action that failed, such as "read FILE".
    pub fn io(what: impl std::fmt::Display, error: &std::io::Error) -> Failure {
        let sentence = format!("cannot {what}: {error}");
        if is_disk_failure(error) { Failure::Disk(sentence) } else { Failure::Failed(sentence) }
    }

    /// From an error with a chain of causes.
    pub fn of_chain(error: &anyhow::Error) -> Failure {
        let io = error.chain().find_map(|cause| cause.downcast_ref::<std::io::Error>());
        let sentence = error.chain().fold(String::new(), |sentence, cause| match cause.to_string() {
            // Some errors have the text of their cause in their own.
            cause if sentence.contains(&cause) => sentence,
            cause if sentence.is_empty() => cause,
            cause => format!("{sentence}: {cause}"),
        });
        match io.is_some_and(is_disk_failure) {
            true => Failure::Disk(sentence),
            false => Failure::Failed(sentence),
        }
    }

    /// From a failed change that is not safe to repeat. If the node may have made the change, the next step is the command
    /// `check`. Otherwise `refused` converts the error. An earlier call must have used the connection: a wrong port or
    /// certificate looks like a lost answer.
    pub fn of_unrepeatable(
        error: ClientError,
        check: &str,
        refused: impl FnOnce(ClientError) -> Failure,
    ) -> Failure {
        let sentence = match &error {
            ClientError::Unreachable { endpoint, reason } => {
                format!("no answer from {endpoint}: the outcome is unknown ({reason})")
            }
            ClientError::Status(status) if error.is_passing() && !error.is_transient() => {
                format!("no answer: the outcome is unknown ({})", status.message())
            }
            _ => return refused(error),
        };
        Failure::Failed(sentence).advise(format!("check `{check}` before you repeat the command"))
    }

    /// From a failed call about a topic. The missing topic can be another one, such as a light queue of a send.
    pub fn topic_error(error: ClientError, topic: &str) -> Failure {
        if !is_missing(&error, Code::TopicNotFound) {
            return error.into();
        }
        let named = match &error {
            ClientError::Refused { message, .. } => missing_topic(message),
            _ => None,
        };
        let topic = named.unwrap_or(topic);
        Failure::Failed(errors::topic_missing(topic).to_string())
            .advise(format!("create it with `ledgermq topic create {topic}`"))
    }

    /// From a failed call about a consumer group.
    pub fn group_error(error: ClientError, group: &str) -> Failure {
        match is_missing(&error, Code::ConsumerGroupNotFound) {
            true => Failure::Failed(errors::group_missing(group).to_string())
                .advise(format!("create it with `ledgermq group create {group}`")),
            false => error.into(),
        }
    }

    /// From a failed call about a consumer group in a topic. Either of them may be missing.
    pub fn group_in_topic_error(error: ClientError, group: &str, topic: &str) -> Failure {
        let is_topic = match &error {
            ClientError::Refused { code, .. } => *code == Code::TopicNotFound,
            ClientError::Status(status) => status.message().starts_with("topic "),
            _ => false,
        };
        match is_topic {
            true => Failure::topic_error(error, topic),
            false => Failure::group_error(error, group),
        }
    }

    /// As [`Failure::group_in_topic_error`], for a deletion: creating the missing one would not help.
    pub fn deletion_error(error: ClientError, group: &str, topic: &str) -> Failure {
        let is_absent =
            is_missing(&error, Code::TopicNotFound) || is_missing(&error, Code::ConsumerGroupNotFound);
        let failure = Failure::group_in_topic_error(error, group, topic);
        match is_absent {
            true => failure
                .itself()
                .clone()
                .advise("`ledgermq group list` and `ledgermq topic list` show the names"),
            false => failure,
        }
    }
}

fn is_missing(error: &ClientError, code: Code) -> bool {
    match error {
        ClientError::Refused { code: given, .. } => *given == code,
        ClientError::Status(status) => status.code() == tonic::Code::NotFound,
        _ => false,
    }
}

/// The name in the text of [`errors::topic_missing`].
fn missing_topic(message: &str) -> Option<&str> {
    message.split(' ').nth(1).filter(|name| message.starts_with(&errors::topic_missing(name).to_string()))
}

fn is_disk_failure(error: &std::io::Error) -> bool {
    use std::io::ErrorKind;
    let kinds = [ErrorKind::StorageFull, ErrorKind::ReadOnlyFilesystem, ErrorKind::QuotaExceeded];
    kinds.contains(&error.kind()) || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let kind: fn(String) -> Failure = match &error {
            ClientError::NothingListens { .. } | ClientError::Unreachable { .. } => Failure::Unreachable,
            ClientError::OutOfTime { last, .. } if last.is_connection() => Failure::Unreachable,
            _ => Failure::Failed,
        };
        let text = error.to_string();
        match error.advice().and_then(|advice| Some((text.strip_suffix(advice)?, advice))) {
            Some((sentence, advice)) => kind(sentence.trim_end_matches([':', ' ']).to_owned()).advise(advice),
            None => kind(text),
        }
    }
}

impl From<Unusable> for Failure {
    fn from(Unusable { sentence, next, is_name }: Unusable) -> Self {
        let failure = if is_name { Failure::Failed(sentence) } else { Failure::Usage(sentence) };
        next.into_iter().fold(failure, Failure::advise)
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        match error.cause_in_call() {
            Some(cause) => cause.clone().into(),
            None if error.kind() == client::ErrorKind::Config => Failure::Usage(error.to_string()),
            None => Failure::Failed(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_exit_code_is_documented() {
        let failures: [Failure; 5] = [
            Failure::Failed(String::new()),
            Failure::Usage(String::new()),
            Failure::Nothing(String::new()),
            Failure::Unreachable(String::new()),
            Failure::Disk(String::new()),
        ];
        for (failure, code) in failures.iter().zip(["1 ", "2 ", "3 ", "4 ", "74 "]) {
            assert!(EXIT_CODES.contains(&format!("\n  {code}")), "{failure:?} has no line");
            let number: u8 = code.trim().parse().unwrap();
            assert_eq!(failure.code(), ExitCode::from(number));
            assert!(EXIT_CODES.contains(failure.exit().1), "{failure:?}: its name is missing");
        }
    }

    #[test]
    fn the_next_step_is_a_field_of_its_own() {
        let endpoint = "127.0.0.1:1".parse().unwrap();
        let failure = Failure::from(ClientError::NothingListens { endpoint });
        let next = "start a broker with `ledgermq dev`, or name another with --endpoint";
        assert_eq!(failure.to_string(), format!("nothing listens on 127.0.0.1:1: {next}"));
        let expected =
            json!({ "error": "nothing listens on 127.0.0.1:1", "code": "unreachable", "next": next });
        assert_eq!(failure.json(), expected);

        let failure = failure.reworded(|text| text + " (2 were sent)").advise("try again");
        assert_eq!(failure.to_string(), format!("nothing listens on 127.0.0.1:1 (2 were sent): {next}"));
        for (host, next) in
            [("mq1.example.com", "read the log of that node"), ("[::1]", next), ("localhost", next)]
        {
            let endpoint = format!("{host}:1").parse().unwrap();
            let said = Failure::from(ClientError::NothingListens { endpoint }).to_string();
            assert!(said.starts_with(&format!("nothing listens on {host}:1: {next}")), "{said}");
        }
        let failure = Failure::Usage("This deletes it.".to_owned()).advise("Repeat the command with --yes.");
        assert_eq!(failure.to_string(), "This deletes it. Repeat the command with --yes.");
        assert_eq!(Failure::Disk("full".to_owned()).json(), json!({ "error": "full", "code": "disk" }));
    }

    #[test]
    fn the_missing_topic_is_the_one_that_the_broker_names() {
        let said = |message: &str| {
            let refused = ClientError::Refused { code: Code::TopicNotFound, message: message.into() };
            Failure::topic_error(refused, "orders").json()["next"].clone()
        };
        assert_eq!(said("topic %LMQ%a does not exist"), "create it with `ledgermq topic create %LMQ%a`");
        assert_eq!(said("no such topic"), "create it with `ledgermq topic create orders`");
    }

    #[test]
    fn an_unsigned_request_names_the_flags_of_the_user() {
        let refused = ClientError::Refused { code: Code::Unauthorized, message: "not signed".into() };
        let failure = Failure::from(refused).json();
        assert!(failure["next"].as_str().unwrap().contains("--access-key"), "{failure}");
        assert!(!failure["error"].as_str().unwrap().ends_with([':', ' ']), "{failure}");
    }

    #[test]
    fn a_missing_topic_says_how_to_make_it() {
        let error = ClientError::Refused { code: Code::TopicNotFound, message: "no".into() };
        let failure = Failure::topic_error(error, "demo");
        assert_eq!(
            failure.to_string(),
            "topic demo does not exist: create it with `ledgermq topic create demo`"
        );
    }

    #[test]
    fn a_cause_is_told_once() {
        let cause = std::io::Error::from_raw_os_error(98);
        let told = format!("cannot listen on port 1: {cause}");
        let error = anyhow::Error::new(cause).context(told.clone()).context("cannot start the node");
        assert_eq!(Failure::of_chain(&error).to_string(), format!("cannot start the node: {told}"));
    }

    #[test]
    fn a_full_disk_has_its_own_code() {
        let error = anyhow::Error::new(std::io::Error::from(std::io::ErrorKind::StorageFull)).context("g1");
        assert!(matches!(Failure::of_chain(&error), Failure::Disk(_)));
        let error = anyhow::Error::new(std::io::Error::from(std::io::ErrorKind::AddrInUse)).context("grpc");
        assert!(matches!(Failure::of_chain(&error), Failure::Failed(_)));
    }
}
