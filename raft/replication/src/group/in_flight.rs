//! The callers of a proposed frame, until it is applied.
//!
//! openraft has them in the frame's responder. So apply answers them itself, with no task in between.

use std::sync::{Arc, Mutex, PoisonError};

use machine::names::NodeId;
use machine::outcome::Outcome;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::{Notify, oneshot};

use crate::group::coming::Announced;
use crate::group::consensus::types::{Callback, TypeConfig};
use crate::group::propose::{Answers, ProposeError, Proposed};
use crate::group::traced::TracedFrame;

/// The reason for commands in flight when the disk stalls.
const STALLED: &str = "the leader's disk is stalled";

/// The caller of a piece.
pub(crate) struct Caller {
    pub reply: oneshot::Sender<Answers>,
    /// How many of its commands are in the frame.
    pub commands: usize,
    /// The answers to its other commands, with their places in the piece.
    pub refused: Vec<(usize, Outcome)>,
}

impl Caller {
    /// Sends the answers. `in_frame` has those to the commands in the frame.
    pub(crate) fn answer(self, in_frame: impl Iterator<Item = Proposed>) {
        let mut answers: Answers = in_frame.take(self.commands).collect();
        for (at, refusal) in self.refused {
            answers.insert(at, Ok(refusal));
        }
        // The caller may have stopped waiting.
        let _ = self.reply.send(answers);
    }
}

/// Answers all commands with an error.
pub(crate) fn fail(callers: Vec<Caller>, error: ProposeError) {
    callers.into_iter().for_each(|caller| caller.answer(std::iter::repeat_with(|| Err(error.clone()))));
}

/// The callers of a frame, in the order of its commands, and its trace.
type Waiting = (Vec<Caller>, Option<Box<TracedFrame>>);

/// A proposed frame. It exists as long as openraft has its responder. If openraft drops that without an answer, the
/// channels of the callers close: the outcome is unknown.
pub(crate) struct InFlight {
    /// None after the answer. A mutex, because apply or a stall answers.
    waiting: Mutex<Option<Waiting>>,
    /// Its messages that polls know of.
    announced: Mutex<Vec<Announced>>,
    /// Notified when the frame has ended.
    ended: Arc<Notify>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.ended.notify_one();
    }
}

impl InFlight {
    pub(crate) fn new(
        callers: Vec<Caller>,
        traced: Option<Box<TracedFrame>>,
        ended: Arc<Notify>,
    ) -> Arc<InFlight> {
        Arc::new(InFlight {
            waiting: Mutex::new(Some((callers, traced))),
            announced: Mutex::default(),
            ended,
        })
    }

    /// Lets messages count as coming until the frame is answered.
    pub(crate) fn keep(&self, announced: Vec<Announced>) {
        *self.announced.lock().unwrap_or_else(PoisonError::into_inner) = announced;
    }

    /// The responder for openraft.
    pub(crate) fn responder(self: &Arc<Self>) -> Callback<ClientWriteResult<TypeConfig>> {
        let frame = self.clone();
        Callback::new(move |result| frame.answer(result))
    }

    fn take(&self) -> Option<Waiting> {
        // First, because a poll looks again when its receive is answered.
        self.keep(Vec::new());
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn answer(&self, result: ClientWriteResult<TypeConfig>) {
        let Some((callers, traced)) = self.take() else { return };
        match result {
            Ok(response) => {
                let outcomes = response.data.outcomes;
                if let Some(traced) = traced {
                    traced.applied(response.data.times);
                }
                let awaited = callers.iter().map(|caller| caller.commands).sum::<usize>();
                assert_eq!(outcomes.len(), awaited, "apply answers each command of a frame");
                let mut outcomes = outcomes.into_iter().map(Ok);
                callers.into_iter().for_each(|caller| caller.answer(outcomes.by_ref()));
            }
            Err(error) => {
                if let Some(traced) = traced {
                    traced.failed("refused");
                }
                fail(callers, refused(error));
            }
        }
    }

    /// Answers that the frame was not proposed.
    pub(crate) fn not_proposed(&self) {
        if let Some((callers, _)) = self.take() {
            fail(callers, ProposeError::Stopped);
        }
    }

    /// Answers that the disk is stalled. The frame may be committed already. A caller that repeats the command at the
    /// successor gets its outcome.
    pub(crate) fn stalled(&self) {
        let Some((callers, traced)) = self.take() else { return };
        if let Some(traced) = traced {
            traced.failed(STALLED);
        }
        fail(callers, ProposeError::Unknown(STALLED.to_owned()));
    }
}

/// The error for the commands of a frame that openraft rejected.
fn refused(error: ClientWriteError<TypeConfig>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(to) => ProposeError::NotLeader(to.leader_id.map(NodeId)),
        other => ProposeError::Unknown(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use machine::request::Rejection;
    use openraft::raft::ClientWriteResponse;
    use openraft::raft::responder::Responder;

    use crate::group::consensus::types::{Answer, log_id};

    use super::*;

    fn caller(commands: usize, refused: Vec<(usize, Outcome)>) -> (Caller, oneshot::Receiver<Answers>) {
        let (reply, answers) = oneshot::channel();
        (Caller { reply, commands, refused }, answers)
    }

    fn applied(commands: usize) -> ClientWriteResult<TypeConfig> {
        let data = Answer { outcomes: vec![Outcome::Done; commands], times: None };
        Ok(ClientWriteResponse { log_id: log_id(1, 1, 1), data, membership: None })
    }

    #[test]
    fn apply_answers_each_caller() {
        let ended = Arc::<Notify>::default();
        let invalid = Outcome::Rejected(Rejection::Invalid("too long".into()));
        let (one, mut first) = caller(1, vec![(0, invalid.clone())]);
        let (two, mut second) = caller(2, Vec::new());
        let frame = InFlight::new(vec![one, two], None, ended);
        let (responder, known) = (frame.responder(), Arc::downgrade(&frame));
        drop(frame);
        assert_eq!(known.strong_count(), 1, "openraft has the frame");
        responder.on_complete(applied(3));
        assert_eq!(first.try_recv(), Ok(vec![Ok(invalid), Ok(Outcome::Done)]));
        assert_eq!(second.try_recv(), Ok(vec![Ok(Outcome::Done), Ok(Outcome::Done)]));
        assert_eq!(known.strong_count(), 0);
    }

    #[tokio::test]
    async fn a_stall_answers_before_apply_does() {
        let ended = Arc::<Notify>::default();
        let (one, mut answers) = caller(1, Vec::new());
        let frame = InFlight::new(vec![one], None, ended.clone());
        let responder = frame.responder();
        frame.stalled();
        drop(frame);
        assert_eq!(answers.try_recv(), Ok(vec![Err(ProposeError::Unknown(STALLED.to_owned()))]));
        responder.on_complete(applied(1));
        ended.notified().await;
    }

    #[test]
    fn a_dropped_responder_closes_the_channels() {
        let (one, mut answers) = caller(1, Vec::new());
        let frame = InFlight::new(vec![one], None, Arc::default());
        drop(frame.responder());
        assert_eq!(answers.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        drop(frame);
        assert_eq!(answers.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
