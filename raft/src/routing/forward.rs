//! Forwards commands to the leaders of their Raft groups, many in one call.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::names::{NodeId, RaftGroupId};
use machine::outcome::Outcome;
use proto::peer::{self, ForwardOutcome, forward_outcome::Kind};
use tokio::sync::{mpsc, oneshot};

use crate::group::propose::{Answers, Piece, ProposeError, Proposed};
use crate::limits::{FORWARD_COMMANDS_MAX, FORWARDS_IN_FLIGHT_MAX, FORWARDS_QUEUED_MAX, FRAME_BYTES_TARGET};
use crate::peers::framed::Forwards;
use crate::peers::pool::{Lane, PeerPool};
use crate::spans::{Span, SpanKind, TraceScope};

/// Timeout of a call that forwards commands. Their outcome is then unknown.
const FORWARD_WAIT_MAX: Duration = Duration::from_secs(5);
/// The usual size of an encoded outcome.
const OUTCOME_BYTES: usize = 16;
/// With fewer calls in flight than this, a command is forwarded at once.
const FORWARDS_EAGER: usize = 4;

struct Forward {
    piece: Piece,
    waiting: Waiting,
}

/// A caller that waits for the leader's answer.
struct Waiting {
    reply: oneshot::Sender<Answers>,
    /// The number of its commands.
    commands: usize,
    /// Set if the piece is traced. The span ends with the answers.
    span: Option<Span>,
}

impl Waiting {
    /// Sends the next answers to the caller.
    fn answer(self, answers: impl Iterator<Item = Proposed>) {
        let answers: Answers = answers.take(self.commands).collect();
        if let (Some(mut span), Some(Err(error))) = (self.span, answers.iter().find(|answer| answer.is_err()))
        {
            span.fail(format!("{error:?}"));
        }
        // The caller may have stopped waiting.
        let _ = self.reply.send(answers);
    }
}

/// The queue of commands for each node and Raft group.
type ForwardQueues = HashMap<(NodeId, RaftGroupId), mpsc::Sender<Forward>>;

/// Forwards commands to leaders. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Forwarder {
    peers: PeerPool,
    // A mutex, because every request may add a queue. Never locked across an await.
    queues: Arc<Mutex<ForwardQueues>>,
}

impl Forwarder {
    pub(crate) fn new(peers: PeerPool) -> Forwarder {
        Forwarder { peers, queues: Arc::default() }
    }

    /// Queues commands of a request for `target`. They stay together in one call, however long they are. The receiver gets the
    /// leader's answers.
    pub(crate) fn forward(
        &self,
        target: NodeId,
        group: RaftGroupId,
        piece: Piece,
        trace_scope: Option<TraceScope>,
    ) -> Result<oneshot::Receiver<Answers>, ProposeError> {
        let (reply, receiver) = oneshot::channel();
        let span = trace_scope.map(|trace_scope| forwarding(&trace_scope, target, group));
        let waiting = Waiting { reply, commands: piece.len(), span };
        let forward = Forward { piece, waiting };
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = queues.entry((target, group)).or_insert_with(|| {
            let (sender, queue) = mpsc::channel(FORWARDS_QUEUED_MAX);
            let (peers, framed) = (self.peers.clone(), Forwards::new(self.peers.clone(), target));
            tokio::spawn(ForwardQueue { peers, framed, target, group, queue }.run());
            sender
        });
        match queue.try_send(forward) {
            Ok(()) => Ok(receiver),
            Err(mpsc::error::TrySendError::Full(_)) => Err(ProposeError::Overloaded),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(ProposeError::Stopped),
        }
    }
}

/// Sends the queued commands for one Raft group to one node.
struct ForwardQueue {
    peers: PeerPool,
    framed: Forwards,
    target: NodeId,
    group: RaftGroupId,
    queue: mpsc::Receiver<Forward>,
}

type Calls = FuturesUnordered<Pin<Box<dyn Future<Output = ()> + Send>>>;

impl ForwardQueue {
    async fn run(mut self) {
        let mut calls: Calls = FuturesUnordered::new();
        let mut commands: Vec<Bytes> = Vec::new();
        let mut replies: Vec<Waiting> = Vec::new();
        let (mut bytes, mut has_yielded) = (0usize, false);
        loop {
            while !is_full(commands.len(), bytes) {
                let Ok(forward) = self.queue.try_recv() else { break };
                bytes += forward.piece.iter().map(Bytes::len).sum::<usize>();
                commands.extend(forward.piece);
                replies.push(forward.waiting);
            }
            let full = is_full(commands.len(), bytes);
            let bound = if full { FORWARDS_IN_FLIGHT_MAX } else { FORWARDS_EAGER };
            if !commands.is_empty() && calls.len() < bound {
                if !full && !std::mem::replace(&mut has_yielded, true) {
                    // The first caller wakes this task, which then runs before all others. They have commands, too.
                    tokio::task::yield_now().await;
                    continue;
                }
                (bytes, has_yielded) = (0, false);
                let (commands, replies) =
                    still_wanted(std::mem::take(&mut commands), std::mem::take(&mut replies));
                if !commands.is_empty() {
                    calls.push(Box::pin(self.call(commands, replies)));
                }
                continue;
            }
            tokio::select! {
                biased;
                Some(()) = calls.next(), if !calls.is_empty() => {}
                forward = self.queue.recv(), if !full => {
                    let Some(forward) = forward else { return };
                    bytes += forward.piece.iter().map(Bytes::len).sum::<usize>();
                    commands.extend(forward.piece);
                    replies.push(forward.waiting);
                }
            }
        }
    }

    fn call(
        &mut self,
        commands: Vec<Bytes>,
        replies: Vec<Waiting>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let sent = commands.len();
        assert_eq!(replies.iter().map(|it| it.commands).sum::<usize>(), sent, "commands without a caller");
        let request = peer::ForwardRequest {
            group: self.group.0,
            commands,
            timeout_ms: FORWARD_WAIT_MAX.as_millis() as u32,
            target: self.target.0,
            traced: traced(&replies),
        };
        // Changes of the catalog are too rare for a connection of their own.
        let framed = if self.group == RaftGroupId::META { Err(request) } else { self.framed.send(request) };
        let way = framed.map_err(|request| (self.peers.client(self.target, Lane::Requests), request));
        let unknown = |reason: &str| ProposeError::Unknown(reason.to_owned());
        let answer = async move {
            match way {
                Ok(answer) => answer.await.map_err(|_| unknown("the connection to the leader is lost")),
                Err((Ok(mut client), request)) => match client.forward(request).await {
                    Ok(response) => Ok(response.into_inner()),
                    Err(status) => Err(unknown(status.message())),
                },
                Err((Err(_), _)) => Err(ProposeError::NotLeader(None)),
            }
        };
        async move {
            let answer = tokio::time::timeout(FORWARD_WAIT_MAX, answer).await;
            let answers =
                answer.unwrap_or_else(|_| Err(unknown("the leader does not answer"))).map(|it| it.outcomes);
            match answers {
                Ok(outcomes) if outcomes.len() == sent => {
                    let mut answers = outcomes.into_iter().map(outcome_in);
                    replies.into_iter().for_each(|reply| reply.answer(answers.by_ref()));
                }
                Ok(_) => fail(replies, ProposeError::Unknown("the leader's answer is incomplete".to_owned())),
                Err(error) => fail(replies, error),
            }
        }
    }
}

fn is_full(commands: usize, bytes: usize) -> bool {
    commands >= FORWARD_COMMANDS_MAX || bytes >= FRAME_BYTES_TARGET
}

/// Removes the commands whose callers do not wait any longer. These may have sent them through another node, and later
/// commands after them. For example, an old offset must not replace a newer one.
fn still_wanted(commands: Vec<Bytes>, replies: Vec<Waiting>) -> (Vec<Bytes>, Vec<Waiting>) {
    if !replies.iter().any(|waiting| waiting.reply.is_closed()) {
        return (commands, replies);
    }
    let mut commands = commands.into_iter();
    let (mut wanted, mut still_waiting) = (Vec::new(), Vec::new());
    for waiting in replies {
        let piece = commands.by_ref().take(waiting.commands);
        if waiting.reply.is_closed() {
            piece.for_each(drop);
        } else {
            wanted.extend(piece);
            still_waiting.push(waiting);
        }
    }
    (wanted, still_waiting)
}

fn fail(replies: Vec<Waiting>, error: ProposeError) {
    for reply in replies {
        reply.answer(std::iter::repeat_with(|| Err(error.clone())));
    }
}

/// The span of a forwarded command or receive, until the leader's answer arrives.
pub(crate) fn forwarding(trace_scope: &TraceScope, leader: NodeId, group: RaftGroupId) -> Span {
    let mut span = trace_scope.child("forward", SpanKind::Client);
    span.set("ledgermq.group", group.to_string());
    span.set("ledgermq.leader", leader.0);
    span
}

/// The spans of traced pieces, for the leader: each with its first command.
fn traced(replies: &[Waiting]) -> Vec<peer::TracedCommand> {
    let mut first = 0;
    let mut traced = Vec::new();
    for waiting in replies {
        if let Some(span) = &waiting.span {
            traced.push(peer::TracedCommand { command: first, span: Some(span.context().to_peer()) });
        }
        first += waiting.commands as u32;
    }
    traced
}

/// Decodes a leader's answer to a command.
pub(crate) fn outcome_in(answer: ForwardOutcome) -> Proposed {
    let leader = (answer.leader != 0).then_some(NodeId(answer.leader));
    match answer.kind() {
        Kind::Applied => match Outcome::decode(&answer.outcome) {
            Some(Outcome::Rejected(rejection)) => {
                Ok(Outcome::Rejected(rejection.with_code(&answer.error_code)))
            }
            Some(outcome) => Ok(outcome),
            None => Err(ProposeError::Unknown("the leader's outcome is malformed".to_owned())),
        },
        Kind::NotLeader => Err(ProposeError::NotLeader(leader)),
        Kind::Overloaded => Err(ProposeError::Overloaded),
        Kind::Unknown | Kind::Unspecified => {
            Err(ProposeError::Unknown("the leader lost its leadership".to_owned()))
        }
    }
}

/// Encodes this leader's answers. All outcomes share one buffer.
pub(crate) fn outcomes_out(answers: Vec<Proposed>) -> Vec<ForwardOutcome> {
    let mut encoded = Vec::with_capacity(answers.len() * OUTCOME_BYTES);
    let mut ends = Vec::with_capacity(answers.len());
    let mut outcomes: Vec<ForwardOutcome> = Vec::with_capacity(answers.len());
    for answer in answers {
        outcomes.push(outcome_out(answer, &mut encoded));
        ends.push(encoded.len());
    }
    let encoded = Bytes::from(encoded);
    let mut begin = 0;
    for (outcome, end) in outcomes.iter_mut().zip(ends) {
        outcome.outcome = encoded.slice(begin..end);
        begin = end;
    }
    outcomes
}

fn outcome_out(proposed: Proposed, encoded: &mut Vec<u8>) -> ForwardOutcome {
    let mut answer = ForwardOutcome::default();
    match proposed {
        Ok(outcome) => {
            answer.set_kind(Kind::Applied);
            outcome.encode_to(encoded);
            if let Outcome::Rejected(rejection) = &outcome {
                answer.error_code = rejection.text().code_for_peer();
            }
        }
        Err(ProposeError::NotLeader(leader)) => {
            answer.set_kind(Kind::NotLeader);
            answer.leader = leader.map_or(0, |id| id.0);
        }
        Err(ProposeError::Unknown(_)) => answer.set_kind(Kind::Unknown),
        Err(ProposeError::Overloaded) => answer.set_kind(Kind::Overloaded),
        // A Raft group that stops has proposed nothing. The next leader can.
        Err(ProposeError::Stopped) => answer.set_kind(Kind::NotLeader),
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_not_sent_after_its_caller_has_given_up() {
        let waiting = |commands| {
            let (reply, answers) = oneshot::channel();
            (Waiting { reply, commands, span: None }, answers)
        };
        let ((first, _first), (second, given_up), (third, _third)) = (waiting(2), waiting(1), waiting(1));
        drop(given_up);
        let commands = ["a", "b", "offset 10", "c"].map(Bytes::from).to_vec();
        let (commands, replies) = still_wanted(commands, vec![first, second, third]);
        assert_eq!(commands, ["a", "b", "c"]);
        assert_eq!(replies.iter().map(|waiting| waiting.commands).collect::<Vec<_>>(), [2, 1]);
    }
}
