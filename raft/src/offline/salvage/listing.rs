//! Lists the messages of a log whose tables are lost.
//!
//! A relocation copies an old record to the end of the log. Each record is listed once: a copy takes the place of its original,
//! and is listed only if that original is lost. The log does not have the queue of such a copy.
//!
//! A lost original may have been a copy, too. Its message then comes too late. The times in the records cannot correct that, because
//! producers' clocks differ, and an imported message keeps its old time.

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

/// How a record came to its position in the log.
enum Origin {
    /// It is a new message of this queue.
    Sent(u32),
    /// It is a copy of the record at this position.
    Relocated(LogPosition),
}

/// A relocated record whose original is lost.
struct Orphan {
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
                && MessageRecord::decode(&bytes).is_ok()
            {
                let orphan = Orphan { position, length: bytes.len() as u32 };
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

fn visit_orphans(
    group: RaftGroupId,
    orphans: Vec<Orphan>,
    log: &mut Remains,
    visit: &mut FoundVisitor<'_>,
) -> ControlFlow<()> {
    orphans.into_iter().try_for_each(|Orphan { position, length }| {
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
