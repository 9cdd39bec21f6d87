//! Empties the start of a log: pins the records of queues there, relocates all pinned records, and raises the floor.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use machine::command::{CompactCommand, encode_compact, encode_raise_floor};
use machine::features::FeatureLevel;
use machine::limits::{COMPACT_BLOCKS_MAX, COMPACT_ENTRIES_MAX};
use machine::names::QueueKey;
use machine::outcome::Outcome;
use machine::request::Rejection;
use store::position::LogPosition;
use tokio::time::Instant;

use super::survey::unpinned;
use crate::duties::pinned::{pinned_page, relocate_commands};
use crate::duties::retention::{DECISION_WAIT_MAX, RetentionError, RetentionPass};
use crate::group::Group;
use crate::limits::{COMPACTION_PAUSE, QUEUES_AT_ONCE, RELOCATE_BYTES_AT_ONCE, RELOCATE_PAUSE};
use crate::requests::pull::look;

impl RetentionPass {
    /// Frees the log below `end`, and deletes no message. Returns whether the floor has risen.
    pub(super) async fn free_below(&self, end: LogPosition) -> Result<bool, RetentionError> {
        self.catch_up().await?;
        // The ceiling is based on an older listing of the objects, and the survey may have moved pins into packs since.
        if !Box::pin(self.has_objects_below(end)).await? {
            return Ok(false);
        }
        if self.duties.router.knows(FeatureLevel::COMPACTION) {
            self.pin_queues(end).await?;
            self.catch_up().await?;
        }
        self.relocate(end).await?;
        let outcomes = self.submit(vec![encode_raise_floor(end)]).await?;
        match &outcomes[0] {
            Outcome::Floor(at) => {
                tracing::info!(group = %self.group.id, floor = %at, "floor of the log raised");
                return Ok(true);
            }
            // A record below has been pinned meanwhile. The next pass relocates it, too.
            Outcome::Rejected(Rejection::Invalid(why)) => {
                tracing::debug!(group = %self.group.id, reason = &**why, "floor not raised yet");
            }
            other => tracing::warn!(group = %self.group.id, ?other, "cannot raise the floor"),
        }
        Ok(false)
    }

    /// Waits until a follower has applied all that its leader has answered.
    pub(super) async fn catch_up(&self) -> Result<(), RetentionError> {
        if self.group.serves(self.duties.router.id) {
            return Ok(());
        }
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        let last = self.duties.reports.acknowledged_up_to(self.group.id, deadline).await;
        let has_all = self.group.until_applied(last.map_err(|_| RetentionError::Behind)?, deadline).await;
        if has_all { Ok(()) } else { Err(RetentionError::Behind) }
    }

    /// Pins the records of queues below `end`. A compaction that removes nothing does just that.
    async fn pin_queues(&self, end: LogPosition) -> Result<(), RetentionError> {
        let mut waiting: VecDeque<_> = self.blocking(move |group| Ok(unpinned(group, end).collect())).await?;
        while !waiting.is_empty() {
            let commands;
            (commands, waiting) =
                self.blocking(move |group| Ok((next_pins(group, &mut waiting, end)?, waiting))).await?;
            if commands.is_empty() {
                break;
            }
            let outcomes = self.submit(commands.iter().map(encode_compact).collect()).await?;
            for (command, outcome) in commands.iter().zip(outcomes) {
                if let Outcome::Compacted { reached, .. } = outcome
                    && reached > command.from
                {
                    waiting.push_back((command.queue, reached));
                }
            }
            tokio::time::sleep(COMPACTION_PAUSE).await;
        }
        Ok(())
    }

    /// Relocates the pinned records below `end` to the log's end, a bounded number of bytes at a time, while there is room.
    async fn relocate(&self, end: LogPosition) -> Result<(), RetentionError> {
        let (mut next, mut room) = (Some(LogPosition(0)), self.room());
        while let Some(from) = next {
            let page;
            (page, next) = self.blocking(move |group| pinned_page(group, from, end)).await?;
            let mut page = page.into_iter().peekable();
            while page.peek().is_some() {
                let mut some = Vec::new();
                let mut bytes = 0;
                while let Some(next) = page.next_if(|_| bytes < RELOCATE_BYTES_AT_ONCE) {
                    bytes += if next.in_use { u64::from(next.length) } else { 0 };
                    some.push(next);
                }
                if bytes > room.min(self.room()) {
                    return Ok(());
                }
                room -= bytes;
                let commands =
                    self.blocking(move |group| relocate_commands(group.store.log(), &some)).await?;
                self.submit(commands).await?;
                tokio::time::sleep(RELOCATE_PAUSE).await;
            }
        }
        Ok(())
    }
}

/// The commands for the next queues, one for each. They may be applied in one frame, so their sum is bounded.
fn next_pins(
    group: &Group,
    waiting: &mut VecDeque<(QueueKey, u64)>,
    end: LogPosition,
) -> Result<Vec<CompactCommand>, RetentionError> {
    let (mut commands, mut entries) = (Vec::new(), 0);
    while entries < COMPACT_ENTRIES_MAX as u64
        && commands.len() < QUEUES_AT_ONCE
        && let Some((queue, from)) = waiting.pop_front()
    {
        if let Some(Range { start: from, end: to }) = next_unpinned(group, queue, from, end)? {
            entries += to - from;
            commands.push(CompactCommand { queue, from, to, deletes_kept_ms: 0, outdated: Vec::new() });
        }
    }
    Ok(commands)
}

/// The next offsets of a queue whose records are below `end` and not pinned.
fn next_unpinned(
    group: &Group,
    queue: QueueKey,
    from: u64,
    end: LogPosition,
) -> Result<Option<Range<u64>>, RetentionError> {
    let mut found: Option<Range<u64>> = None;
    look(group, queue, from, |view| {
        view.walk(from, |place, entry| {
            let start = found.as_ref().map_or(place.offset, |found| found.start);
            if place.offset >= start + COMPACT_BLOCKS_MAX as u64
                || (!entry.is_pinned && entry.position >= end)
            {
                return ControlFlow::Break(());
            }
            if !entry.is_pinned {
                found = Some(start..place.offset + 1);
            }
            ControlFlow::Continue(())
        })
    })?;
    Ok(found)
}
