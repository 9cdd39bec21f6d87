//! The client side of a copy: reads one replica of a node, step by step.

use std::time::Duration;

use bytes::Bytes;
use client::access::{Broker, ClientError};
use proto::admin::copy_request::{
    Begin, Cut, File, Frames, Snapshot as MakeSnapshot, Step, Stretch as AskStretch,
};
use proto::admin::copy_response::{End, Part, Snapshot, Stretch};
use proto::admin::{CopyRequest, CopyResponse};
use terminal::exit::Failure;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Maximum time without an answer; then the node counts as failed. It includes reading the rows of a snapshot.
const SILENCE_MAX: Duration = Duration::from_secs(1800);
/// Maximum time for a replica to receive the committed entries.
const CATCH_UP: Duration = Duration::from_secs(10);

/// A replica that is being copied.
pub struct GroupCopy {
    broker: Broker,
    steps: mpsc::Sender<CopyRequest>,
    answers: Streaming<CopyResponse>,
}

impl GroupCopy {
    /// Starts to copy a replica, as soon as it has the entry `at_least` and all that was acknowledged before this call.
    ///
    /// # Errors
    /// The node cannot be reached, or rejects the copy.
    pub async fn begin(
        broker: &Broker,
        group: &str,
        at_least: u64,
    ) -> Result<(GroupCopy, Stretch), ClientError> {
        let (steps, receiver) = mpsc::channel(1);
        let timeout_ms = CATCH_UP.as_millis() as u64;
        let begin = Step::Begin(Begin { group: group.to_owned(), at_least, timeout_ms });
        let first = CopyRequest { step: Some(begin), only_checksum: false };
        let _ = steps.send(first).await;
        let mut request = broker.headers.request(ReceiverStream::new(receiver), SILENCE_MAX);
        // Without a deadline: a large backup takes long.
        request.metadata_mut().remove("grpc-timeout");
        let answers = broker.admin().copy_replica(request).await;
        let answers = broker.answer(answers)?;
        let mut copy = GroupCopy { broker: broker.clone(), steps, answers };
        match copy.next().await? {
            Part::Stretch(stretch) => Ok((copy, stretch)),
            _ => Err(odd()),
        }
    }

    /// The node with the replica.
    pub fn broker(&self) -> &Broker {
        &self.broker
    }

    async fn ask(&self, step: Step, only_checksum: bool) {
        // If the node has closed the call, the next answer has the reason.
        let _ = self.steps.send(CopyRequest { step: Some(step), only_checksum }).await;
    }

    async fn next(&mut self) -> Result<Part, ClientError> {
        let message = tokio::time::timeout(SILENCE_MAX, self.answers.message()).await;
        let message = message.map_err(|_| ClientError::Unreachable {
            endpoint: self.broker.endpoint.clone(),
            reason: format!("no answer for {} s", SILENCE_MAX.as_secs()),
        })?;
        let message = message.map_err(|status| ClientError::of_call(&self.broker.endpoint, status))?;
        message.and_then(|message| message.part).ok_or_else(odd)
    }

    /// The range of the log that can be copied now, or up to the committed entry `last`.
    ///
    /// # Errors
    /// The node rejects the request, or has failed.
    pub async fn range(&mut self, last: Option<u64>) -> Result<Stretch, ClientError> {
        self.ask(Step::Stretch(AskStretch { last }), false).await;
        match self.next().await? {
            Part::Stretch(stretch) => Ok(stretch),
            _ => Err(odd()),
        }
    }

    /// The last committed entry of each of these Raft groups, all at one moment.
    ///
    /// # Errors
    /// A Raft group has no leader, or the node has failed.
    pub async fn cut(&mut self, groups: Vec<String>) -> Result<Vec<u64>, ClientError> {
        let count = groups.len();
        self.ask(Step::Cut(Cut { groups }), false).await;
        match self.next().await? {
            Part::Cut(cut) if cut.last.len() == count => Ok(cut.last),
            _ => Err(odd()),
        }
    }

    /// Creates a snapshot on the node.
    ///
    /// # Errors
    /// The node cannot create it, or has failed.
    pub async fn snapshot(&mut self) -> Result<Snapshot, ClientError> {
        self.ask(Step::Snapshot(MakeSnapshot {}), false).await;
        match self.next().await? {
            Part::Snapshot(snapshot) => Ok(snapshot),
            _ => Err(odd()),
        }
    }

    /// Requests the length and checksum of an item, without its bytes.
    ///
    /// # Errors
    /// The node cannot read it, or has failed.
    pub async fn checksum(&mut self, what: Wanted) -> Result<End, ClientError> {
        self.ask(what.step(), true).await;
        match self.next().await? {
            Part::End(end) => Ok(end),
            _ => Err(odd()),
        }
    }

    /// Requests an item. [`GroupCopy::part`] returns its bytes.
    pub async fn want(&mut self, what: Wanted) {
        self.ask(what.step(), false).await;
    }

    /// The next bytes of the requested item, or its length and checksum after the last ones.
    ///
    /// # Errors
    /// The node cannot read it, or has failed.
    pub async fn part(&mut self) -> Result<Result<Bytes, End>, ClientError> {
        match self.next().await? {
            Part::Data(data) => Ok(Ok(data.bytes)),
            Part::End(end) => Ok(Err(end)),
            _ => Err(odd()),
        }
    }
}

/// An item to request.
#[derive(Clone, Copy, Debug)]
pub enum Wanted {
    /// Frames of the log: from `from` to `to`, but only those that start before the position `before`.
    Frames {
        /// The index of the first frame.
        from: u64,
        /// The index of the last frame.
        to: u64,
        /// The end position.
        before: u64,
    },
    /// A file of the snapshot.
    File(u32),
}

impl Wanted {
    fn step(self) -> Step {
        match self {
            Wanted::Frames { from, to, before } => Step::Frames(Frames { from, to, before_position: before }),
            Wanted::File(number) => Step::File(File { number }),
        }
    }
}

fn odd() -> ClientError {
    let status = tonic::Status::internal("the node ended the copy, or sent an unexpected answer");
    ClientError::Status(Box::new(status))
}

/// Whether a new copy may succeed: retention deleted a part of the log while it was copied.
pub fn is_outrun(error: &ClientError) -> bool {
    matches!(error, ClientError::Status(status) if status.code() == tonic::Code::Aborted)
}

/// The failure that the command reports.
pub fn failure(group: &str, error: ClientError) -> Failure {
    failure_of_call(error).reworded(|reason| format!("{group}: {reason}"))
}

/// The failure of any call of a backup. The node's refusal names only the permission for that call, which is not enough.
pub fn failure_of_call(error: ClientError) -> Failure {
    match &error {
        ClientError::Status(status) if status.code() == tonic::Code::PermissionDenied => {
            Failure::Failed(format!("a backup needs the key of an administrator ({error})"))
                .advise("repeat the command with such a key, because no rule allows a backup")
        }
        _ => Failure::from(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_permission_asks_for_an_administrator() {
        let asks = |status| {
            let failure = failure("g1", ClientError::Status(Box::new(status)));
            format!("{failure:?}").contains("key of an administrator")
        };
        assert!(asks(tonic::Status::permission_denied("no rule allows it")));
        assert!(!asks(tonic::Status::internal("the disk failed")));
    }
}
