//! Finds dead letters by the ids of their messages.
//!
//! A message becomes a dead letter hours or days after it was created: another entry refers to the same record. So
//! the search does not use the time in the dead-letter queue. It uses the position of the record, which is in the
//! part of the log that was written soon after the message was created. If retention has relocated the record, all
//! remaining dead letters are searched, up to a limit.

use std::ops::{ControlFlow, Range};

use machine::limits::FIND_RECORDS_MAX;
use machine::names::QueueKey;
use machine::query::FoundPlace;
use store::commit_log::{CommitLog, Frame};
use store::position::LogPosition;

use crate::group::Group;
use crate::limits::{FIND_AFTER_BIRTH_MS, FIND_BEFORE_BIRTH_MS, FIND_DEAD_LETTERS_MAX};
use crate::requests::ask::{AskError, failed};
use crate::requests::find::has_id;
use crate::requests::find_records::Candidates;
use crate::requests::pull::look;

/// The dead letter whose message has this id. The flag says that the search reached a limit.
pub(super) fn by_id(
    group: &Group,
    queues: &[QueueKey],
    id: &str,
    born_ms: Option<u64>,
    candidates: &mut Candidates,
) -> Result<(Vec<FoundPlace>, bool), AskError> {
    let log = group.store.log();
    let near = match born_ms {
        Some(born_ms) => {
            let from = position_at(group, born_ms.saturating_sub(FIND_BEFORE_BIRTH_MS))?;
            from..position_at(group, born_ms + FIND_AFTER_BIRTH_MS)?
        }
        None => LogPosition(0)..LogPosition(0),
    };
    let mut cut = false;
    let mut others = Vec::new();
    for queue in queues {
        let (found, rest, more) = near_birth(group, *queue, &near, id)?;
        if let Some(found) = found {
            return Ok((vec![found], false));
        }
        others.extend(rest);
        cut |= more;
    }
    // Records below the floor are in packs.
    let floor = group.replica().broker().floor();
    cut |= others.len() > FIND_RECORDS_MAX;
    others.iter().filter(|place| place.position < floor).for_each(|place| candidates.add(*place));
    let found = others.into_iter().take(FIND_RECORDS_MAX).find(|place| has_id(log, place, id));
    Ok((found.into_iter().collect(), cut && found.is_none()))
}

/// Searches one queue for a dead letter with this id and a record in `near`. Else returns the dead letters with other
/// positions, and whether there are more.
fn near_birth(
    group: &Group,
    queue: QueueKey,
    near: &Range<LogPosition>,
    id: &str,
) -> Result<(Option<FoundPlace>, Vec<FoundPlace>, bool), AskError> {
    let log = group.store.log();
    look(group, queue, 0, |view| {
        let (mut found, mut others, mut seen) = (None, Vec::new(), 0);
        let walked = view.walk(0, |at, entry| {
            seen += 1;
            let place = FoundPlace::queued(queue, at, entry);
            if !near.contains(&place.position) {
                // One more than the limit, to see whether there are more.
                others.extend((others.len() <= FIND_RECORDS_MAX).then_some(place));
            } else if has_id(log, &place, id) {
                found = Some(place);
            }
            match found.is_some() || seen >= FIND_DEAD_LETTERS_MAX {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        Ok(walked.map(|()| (found, others, seen >= FIND_DEAD_LETTERS_MAX)))
    })
}

/// The position of the first frame with this log time or a later one. The log's end if there is none.
fn position_at(group: &Group, log_time_ms: u64) -> Result<LogPosition, AskError> {
    let log = group.store.log();
    let end = log.pointers();
    let index = index_at(group, log_time_ms)?;
    let first = log.frames(index..index + 1, 0).map_err(failed)?;
    Ok(first.first().and_then(|frame| frame.position()).unwrap_or(end.next_position))
}

/// The index of the first frame with this log time or a later one. The index after the log's end if there is none.
pub(crate) fn index_at(group: &Group, log_time_ms: u64) -> Result<u64, AskError> {
    let (log, set_backs) = (group.store.log(), group.replica().set_backs());
    let mut low = log.segments().first().map_or(0, |segment| segment.base_index);
    let mut high = log.pointers().next_index();
    while low < high {
        let middle = low + (high - low) / 2;
        match stamped(log, middle..high)? {
            Some(frame) if set_backs.time_of(frame.index, frame.log_time_ms) < log_time_ms => {
                low = frame.index + 1
            }
            _ => high = middle,
        }
    }
    Ok(low)
}

/// The first of these entries with a log time. Entries of Raft itself have none.
fn stamped(log: &CommitLog, indexes: Range<u64>) -> Result<Option<Frame>, AskError> {
    for index in indexes {
        let frame = log.frames(index..index + 1, 0).map_err(failed)?.pop();
        if let Some(frame) = frame.filter(|frame| frame.log_time_ms > 0) {
            return Ok(Some(frame));
        }
    }
    Ok(None)
}
