//! Commits or rolls back the transaction of a message that a command has sent.

use std::sync::Arc;
use std::time::Duration;

use client::access::{Broker, ClientError, resource};
use client::router::{Router, Tries};
use proto::v2;
use terminal::exit::Failure;
use terminal::target::ADMIN_TIMEOUT;

/// Whether a message that was sent as committed still needs its commit. An older node begins a transaction, and so may have an earlier
/// send of the message.
pub fn is_left_open(entry: &v2::SendResultEntry) -> bool {
    entry.transaction_id != entry.message_id
}

/// Ends the transaction of a half message. Like its send, this is repeated at any node until the timeout.
pub async fn end_transaction(
    router: &Arc<Router>,
    topic: &str,
    entry: &v2::SendResultEntry,
    resolution: v2::TransactionResolution,
    timeout: Duration,
) -> Result<(), Failure> {
    let request = &v2::EndTransactionRequest {
        topic: Some(resource(topic)),
        message_id: entry.message_id.clone(),
        transaction_id: entry.transaction_id.clone(),
        resolution: resolution as i32,
        source: v2::TransactionSource::SourceClient as i32,
        ..Default::default()
    };
    let mut tries = Tries::within(timeout);
    let ended = router.repeat_within(&mut tries, |broker| async move {
        end_once(&broker, request, timeout.min(ADMIN_TIMEOUT)).await
    });
    ended.await.map_err(|error| left_open(error, entry))
}

/// Makes one attempt to end a transaction. The broker accepts a repeat with the same resolution.
pub async fn end_once(
    broker: &Broker,
    request: &v2::EndTransactionRequest,
    timeout: Duration,
) -> Result<(), ClientError> {
    let request = broker.headers.request(request.clone(), timeout);
    ClientError::of_answer(broker.answer(broker.messaging().end_transaction(request).await)?.status)
}

/// The failure if a transaction could not be ended. Without its id, the message could only be sent again.
fn left_open(error: ClientError, entry: &v2::SendResultEntry) -> Failure {
    let (message, transaction) = (&entry.message_id, &entry.transaction_id);
    Failure::from(error)
        .itself()
        .clone()
        .reworded(|text| {
            format!("{text}. Message {message} is stored, and its transaction {transaction} may be open")
        })
        .advise("end it with `ledgermq transaction commit` or `rollback`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_that_was_not_ended_is_named() {
        let entry = v2::SendResultEntry {
            message_id: "M1".to_owned(),
            transaction_id: "T1".to_owned(),
            ..Default::default()
        };
        let endpoint = || "127.0.0.1:1".parse().unwrap();
        let lost = ClientError::Unreachable { endpoint: endpoint(), reason: "connection reset".to_owned() };
        for error in [lost, ClientError::NothingListens { endpoint: endpoint() }] {
            let failure = left_open(error, &entry).json();
            assert_eq!(failure["code"], "unreachable");
            assert!(failure["next"].as_str().unwrap().contains("transaction commit"), "{failure}");
            let sentence = failure["error"].as_str().unwrap();
            assert!(sentence.contains("M1") && sentence.contains("T1"), "{sentence}");
        }
    }
}
