//! Finds the frame that stored a record, and the frame that put its message into a queue. They differ for dead letters,
//! for dead letters that were sent again, for released timers and for committed half messages.
//!
//! No row has the latter. But its log time is the time at which the message was stored, and its commands show
//! whether it can be the one.

use machine::command::{Command, Commands};
use machine::names::QueueKey;
use machine::query::FrameFacts;
use store::commit_log::{CommitLog, Frame, FrameKind};
use store::position::LogPosition;

use crate::group::Group;
use crate::limits::FIND_FRAMES_MAX;
use crate::requests::ask::{AskError, failed};
use crate::requests::find::frame_at;
use crate::requests::find_dead::index_at;

/// The frame that stored the record at `position`. `None` if the log has deleted it, or if the record is a relocated copy.
pub(crate) fn that_stored(log: &CommitLog, position: LogPosition) -> Result<Option<FrameFacts>, AskError> {
    Ok(frame_at(log, position)?.filter(|frame| !is_relocated(frame, position)).map(|frame| facts(&frame)))
}

/// Whether the record at `position` belongs to a relocation. The same frame can also have new messages.
fn is_relocated(frame: &Frame, position: LogPosition) -> bool {
    let Some(body) = frame.body_position().filter(|_| frame.kind == FrameKind::Commands) else {
        return false;
    };
    let begun = Commands::new(&frame.body).flatten().take_while(|(at, _)| body + (*at as u64) < position);
    matches!(begun.last(), Some((_, Command::Relocate { .. })))
}

/// The frame that put a message into `queue` at the log time `stored_ms`. `None` if the log has deleted it. If
/// several frames have this log time, prefers one that surely put a message into the queue, then the first. Makes no guess among
/// more than [`FIND_FRAMES_MAX`].
pub(crate) fn that_put(
    group: &Group,
    queue: QueueKey,
    stored_ms: u64,
) -> Result<Option<FrameFacts>, AskError> {
    let (log, from) = (group.store.log(), index_at(group, stored_ms)?);
    let mut perhaps = None;
    for index in from..from.saturating_add(FIND_FRAMES_MAX) {
        let Some(frame) = log.frames(index..index + 1, 0).map_err(failed)?.pop() else { return Ok(perhaps) };
        if frame.log_time_ms > stored_ms {
            return Ok(perhaps);
        }
        match may_have_put(&frame, queue) {
            Some(Likely::Surely) => return Ok(Some(facts(&frame))),
            Some(Likely::Perhaps) if perhaps.is_none() => perhaps = Some(facts(&frame)),
            Some(Likely::Perhaps) | None => {}
        }
    }
    Ok(None)
}

/// How likely it is that a frame put an earlier record into a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Likely {
    /// It has a receive, which moves only messages to the dead letters whose last attempt has failed.
    Perhaps,
    /// It has a command that does nothing else.
    Surely,
}

fn may_have_put(frame: &Frame, queue: QueueKey) -> Option<Likely> {
    if frame.kind != FrameKind::Commands {
        return None;
    }
    let likely = |command: &Command| match command {
        Command::DeadLetter { dead_letters, .. } => (*dead_letters == queue).then_some(Likely::Surely),
        Command::Abandon(message) => (message.dead_letters == queue).then_some(Likely::Surely),
        Command::Commit(commit) => (commit.dead_letters == queue).then_some(Likely::Perhaps),
        Command::SetOffset { dead_letters, .. } => (*dead_letters == Some(queue)).then_some(Likely::Perhaps),
        Command::Receive(receive) => (receive.receive.dead_letters == queue).then_some(Likely::Perhaps),
        Command::Resend { .. } | Command::ReleaseDue { .. } | Command::EndTransaction { .. } => {
            Some(Likely::Surely)
        }
        _ => None,
    };
    Commands::new(&frame.body).flatten().filter_map(|(_, command)| likely(&command)).max()
}

fn facts(frame: &Frame) -> FrameFacts {
    FrameFacts { index: frame.index, term: frame.term, leader: frame.leader, log_time_ms: frame.log_time_ms }
}
