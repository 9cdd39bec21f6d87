//! The calls of work queues: sends that acknowledge a lease, and timers by key.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::{admin, v2};
use tonic::{Code, Status};

use super::attempt::{Attempt, Ended};
use super::{Client, Outgoing, Sent};
use crate::limits::REQUEST_PATIENCE;

/// The property with the receipts that a send acknowledges.
const ACKNOWLEDGE: &str = "LEDGERMQ_ACK";
/// The property with the timer key of a delayed message.
const TIMER_KEY: &str = "LEDGERMQ_TIMER_KEY";

impl Client {
    /// Sends a message and acknowledges a lease in one step.
    pub(crate) async fn send_acknowledging(&mut self, message: &Outgoing, receipt: &str) -> Ended<Sent> {
        self.send_with(message, &[(ACKNOWLEDGE, receipt)], REQUEST_PATIENCE).await
    }

    /// Sends a delayed message that replaces the waiting one of its timer key.
    pub(crate) async fn set_timer(&mut self, message: &Outgoing, key: &str) -> Ended<Sent> {
        self.send_with(message, &[(TIMER_KEY, key)], REQUEST_PATIENCE).await
    }

    /// Cancels the waiting message of a timer key, and returns its id.
    pub(crate) async fn cancel_timer(&mut self, topic: &str, key: &str) -> Ended<String> {
        let wire = admin::CancelTimerRequest { topic: topic.to_owned(), key: key.to_owned() };
        self.persist_until_in_doubt(REQUEST_PATIENCE, async |client: &Client, timeout: Duration| match client
            .admin()
            .cancel_timer(client.request(wire.clone(), timeout))
            .await
        {
            Ok(answer) => Attempt::Answer(answer.into_inner().message_id),
            Err(status) => failed(&status),
        })
        .await
    }

    /// Gives the waiting message of a timer key another due time, and returns its id.
    pub(crate) async fn move_timer(&mut self, topic: &str, key: &str, due: SystemTime) -> Ended<String> {
        let wire = admin::MoveTimerRequest {
            topic: topic.to_owned(),
            key: key.to_owned(),
            due_unix_ms: Some(due.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64),
            delay_ms: None,
        };
        self.persist_until_in_doubt(REQUEST_PATIENCE, async |client: &Client, timeout: Duration| match client
            .admin()
            .move_timer(client.request(wire.clone(), timeout))
            .await
        {
            Ok(answer) => Attempt::Answer(answer.into_inner().message_id),
            Err(status) => failed(&status),
        })
        .await
    }
}

/// Classifies the error of a call about a timer key.
fn failed<T>(status: &Status) -> Attempt<T> {
    let message = status.message().to_owned();
    match status.code() {
        Code::NotFound => Attempt::Refused { code: v2::Code::NotFound, message },
        Code::ResourceExhausted => Attempt::NotNow { why: message },
        _ => Attempt::of_grpc(status),
    }
}
