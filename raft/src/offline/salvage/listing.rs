//! Lists the messages of a log whose tables are lost.
//!
//! A relocation copies an old record to the end of the log. Each record is listed once, and in the order of the sends: a copy takes
//! the place of its original, and is listed only if that original is lost. The log does not have the queue of such a copy.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;
use machine::command::{Command, Commands};
use machine::hash::hash64;
use machine::names::RaftGroupId;
use store::commit_log::{Piece, Remains};
use store::limits::FRAME_HEADER_BYTES;
use store::position::LogPosition;
use store::record::MessageRecord;

use super::{Found, FoundVisitor, damaged};
use crate::limits::SALVAGED_CLOCK_SKEW_MS;

/// How a record came to its position in the log.
enum Origin {
    /// It is a new message of this queue.
    Sent(u32),
    /// It is a copy of the record at this position.
    Relocated(LogPosition),
}

/// A relocated record whose original is lost.
struct Orphan {
    born_ms: u64,
    position: LogPosition,
    length: u32,
}

/// By the position of the original, and the hash of the record: in a damaged frame, that position can be wrong.
type Orphans = BTreeMap<(LogPosition, u64), Orphan>;

/// Visits every message in the log of a Raft group. `copies` is the same log, because the walk occupies `log`.
pub(super) fn list(
    group: RaftGroupId,
    (log, copies): (&mut Remains, &mut Remains),
    visit: &mut FoundVisitor<'_>,
) -> io::Result<ControlFlow<()>> {
    let mut orphans = find_orphans(log)?;
    let mut ended = ControlFlow::Continue(());
    log.walk(0, &mut |piece| {
        ended = visit_orphans(group, take_before(&mut orphans, piece.position), copies, visit);
        if ended.is_continue() {
            ended = visit_sent(group, &piece, visit);
        }
        ended
    })?;
    if ended.is_continue() {
        ended = visit_orphans(group, orphans.into_values().collect(), copies, visit);
    }
    Ok(ended)
}

fn records(piece: &Piece) -> impl Iterator<Item = (Origin, LogPosition, Bytes)> {
    let body = piece.position + FRAME_HEADER_BYTES;
    Commands::new(&piece.body).map_while(Result::ok).flat_map(move |(at, command)| {
        let from = if let Command::Relocate { from, .. } = &command { Some(*from) } else { None };
        command.into_placed_records(body + at as u64).into_iter().map(move |(queue, position, record)| {
            let sent = Origin::Sent(queue.map_or(0, |queue| queue.number));
            (from.map_or(sent, Origin::Relocated), position, record)
        })
    })
}

fn find_orphans(log: &mut Remains) -> io::Result<Orphans> {
    let mut orphans = Orphans::new();
    log.walk(0, &mut |piece| {
        for (origin, position, bytes) in records(&piece) {
            if let Origin::Relocated(from) = origin
                && let Ok(record) = MessageRecord::decode(&bytes)
            {
                let orphan = Orphan { born_ms: record.born_ms, position, length: bytes.len() as u32 };
                orphans.entry((from, hash64(&bytes))).or_insert(orphan);
            }
        }
        ControlFlow::Continue(())
    })?;
    log.walk(0, &mut |piece| {
        for (_, position, bytes) in records(&piece) {
            orphans.remove(&(position, hash64(&bytes)));
        }
        if orphans.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(orphans)
}

/// Removes the copies whose originals were before a position.
fn take_before(orphans: &mut Orphans, position: LogPosition) -> Vec<Orphan> {
    let later = orphans.split_off(&(position, 0));
    std::mem::replace(orphans, later).into_values().collect()
}

/// The copies keep the order of their originals, because producers' clocks can differ. But a lost original may have been a copy, too.
/// A record that is much older than one before it counts as such a copy, and moves back to its time.
fn in_order(orphans: Vec<Orphan>) -> Vec<Orphan> {
    let mut newest_ms = 0;
    let date = |orphan: Orphan| {
        newest_ms = orphan.born_ms.max(newest_ms);
        let is_second_copy = newest_ms - orphan.born_ms > SALVAGED_CLOCK_SKEW_MS;
        (if is_second_copy { orphan.born_ms } else { newest_ms }, orphan)
    };
    let mut dated: Vec<(u64, Orphan)> = orphans.into_iter().map(date).collect();
    dated.sort_by_key(|(time_ms, _)| *time_ms);
    dated.into_iter().map(|(_, orphan)| orphan).collect()
}

fn visit_orphans(
    group: RaftGroupId,
    orphans: Vec<Orphan>,
    log: &mut Remains,
    visit: &mut FoundVisitor<'_>,
) -> ControlFlow<()> {
    in_order(orphans).into_iter().try_for_each(|Orphan { position, length, .. }| {
        let record = log.read_at(position, length).and_then(|bytes| {
            MessageRecord::decode(&bytes).map_err(|error| log.damage(position, error.to_string()))
        });
        visit(match record {
            Ok(record) => damaged::without_place(group, None, 0, record),
            Err(damage) => Found::LostFrame { group, damage, messages: 1, may_be_more: false },
        })
    })
}

/// Visits the new messages of a piece, and then its damage.
fn visit_sent(group: RaftGroupId, piece: &Piece, visit: &mut FoundVisitor<'_>) -> ControlFlow<()> {
    let mut saved = 0;
    for (origin, _, bytes) in records(piece) {
        let Ok(record) = MessageRecord::decode(&bytes) else { continue };
        saved += 1;
        if let Origin::Sent(queue) = origin {
            visit(damaged::without_place(group, damaged::time_of(piece), queue, record))?;
        }
    }
    match piece.damage.clone() {
        Some(damage) => visit(damaged::lost_frame(group, piece, damage, saved)),
        None => ControlFlow::Continue(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(born_ms: &[u64]) -> Vec<u64> {
        let orphan = |born_ms: &u64| Orphan { born_ms: *born_ms, position: LogPosition(0), length: 0 };
        in_order(born_ms.iter().map(orphan).collect()).iter().map(|orphan| orphan.born_ms).collect()
    }

    #[test]
    fn a_second_copy_moves_back_to_its_time_but_a_slow_clock_changes_no_order() {
        let skew = SALVAGED_CLOCK_SKEW_MS;
        assert_eq!(sorted(&[skew + 5, 5, 7]), [skew + 5, 5, 7]);
        assert_eq!(sorted(&[5, skew + 5, 3, 4]), [3, 4, 5, skew + 5]);
    }
}
