//! The state machine of a broker group: its state, opening it, and applying a frame.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use store::planted::{PlantedBug, planted};
use store::position::LogPosition;
use store::tables::consumers::acknowledged::AcknowledgedRow;
use store::tables::consumers::cursor::CursorRow;
use store::tables::consumers::lease;
use store::tables::pinned::Floor;
use store::tables::queues::deleted::Deleted;
use store::tables::{RowKind, TableStore};

use super::progress::Progress;
use super::{AppliedFrame, Effects, FRAME_HEADER_BYTES, FrameContext, MachineFailure, StateMachine};
use crate::after_damage::AfterDamage;
use crate::command::{Command, CommandError, Commands};
use crate::deliveries::acknowledged_window::AcknowledgedWindow;
use crate::deliveries::cursor::{Cursor, CursorKey};
use crate::deliveries::cursors::Cursors;
use crate::deliveries::dead_letter::DeadLetters;
use crate::deliveries::failures::Failures;
use crate::deliveries::journal::Journal;
use crate::deliveries::rate::Rates;
use crate::deliveries::recovered::LastRecovery;
use crate::deliveries::subscription::DeletedSubscriptions;
use crate::deliveries::unacked_cursors::UnackedCursors;
use crate::lite::fence::TypeFences;
use crate::lite::topics::LiteTopics;
use crate::messages::delete::Deletions;
use crate::messages::growth_fence::GrowthFences;
use crate::messages::kept_starts::KeptStarts;
use crate::messages::keys::KeyIndex;
use crate::messages::pinned::PinnedRecords;
use crate::messages::queues::Queues;
use crate::messages::repeats::Repeats;
use crate::messages::spread::Spreads;
use crate::mirrors::copies::MirroredTopics;
use crate::mirrors::handover::Handovers;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::outcome::Outcome;
use crate::request::Rejection;
use crate::tier::packs::Packs;
use crate::waiting::resolved::ResolvedWindow;
use crate::waiting::timers::Timers;
use crate::waiting::transactions::Halves;

/// The deterministic state machine of a broker group.
pub struct Machine<T> {
    pub(crate) progress: Progress<T>,
    pub(crate) queues: Queues,
    pub(crate) cursors: Cursors,
    /// The cursors with unacked messages.
    pub(crate) unacked_cursors: UnackedCursors,
    pub(crate) dedup: Repeats,
    pub(crate) acknowledged: AcknowledgedWindow,
    pub(crate) deleted: Deletions,
    /// Records that must be kept although their part of the log may be old.
    pub(crate) pinned: PinnedRecords,
    /// The lowest log position that is still needed.
    pub(crate) floor: LogPosition,
    /// Objects with old records of tiered topics.
    pub(crate) packs: Packs,
    pub(crate) timers: Timers,
    pub(crate) halves: Halves,
    pub(crate) resolved: ResolvedWindow,
    pub(crate) lite: LiteTopics,
    pub(crate) type_fences: TypeFences,
    pub(crate) growth_fences: GrowthFences,
    pub(crate) deleted_subscriptions: DeletedSubscriptions,
    pub(crate) last_recovery: LastRecovery,
    pub(crate) kept_starts: KeptStarts,
    pub(crate) spreads: Spreads,
    pub(crate) mirrored: MirroredTopics,
    pub(crate) handovers: Handovers,
    /// The compacted topics that got a message since the machine was opened.
    pub(crate) compacted: BTreeSet<TopicId>,
    /// Dead letters that the current frame has created or changed.
    pub(crate) dead_letters: DeadLetters,
    pub(crate) failures: Failures,
    /// The backlogs of the topics with a maximum that got a message in the current frame.
    pub(crate) backlogs: BTreeMap<TopicId, u64>,
    pub(crate) rates: Rates,
    pub(crate) after_damage: AfterDamage,
    pub(crate) keys: KeyIndex,
    pub(crate) journal: Journal,
    /// Cursors that the current frame has changed.
    pub(crate) changed_cursors: BTreeSet<CursorKey>,
    /// Effects of the current frame.
    pub(crate) effects: Effects,
    /// Number of commands in the last frame. The next one probably has about as many.
    last_count: usize,
}

impl<T: TableStore> Machine<T> {
    /// Opens the machine from its rows.
    ///
    /// # Errors
    /// The tables cannot be read, or are damaged.
    pub fn open(tables: T) -> Result<Machine<T>, MachineFailure> {
        let mut machine = Machine {
            queues: Queues::open(&tables)?,
            timers: Timers::open(&tables)?,
            halves: Halves::open(&tables)?,
            resolved: ResolvedWindow::open(&tables)?,
            keys: KeyIndex::open(&tables)?,
            journal: Journal::open(&tables)?,
            lite: LiteTopics::open(&tables)?,
            type_fences: TypeFences::open(&tables)?,
            growth_fences: GrowthFences::open(&tables)?,
            deleted_subscriptions: DeletedSubscriptions::open(&tables)?,
            last_recovery: LastRecovery::open(&tables)?,
            kept_starts: KeptStarts::open(&tables)?,
            spreads: Spreads::open(&tables)?,
            mirrored: MirroredTopics::open(&tables)?,
            handovers: Handovers::open(&tables)?,
            packs: Packs::open(&tables)?,
            rates: Rates::open(&tables)?,
            progress: Progress::open(tables)?,
            backlogs: BTreeMap::new(),
            after_damage: AfterDamage::default(),
            compacted: BTreeSet::new(),
            cursors: Cursors::default(),
            unacked_cursors: UnackedCursors::default(),
            dedup: Repeats::default(),
            acknowledged: AcknowledgedWindow::default(),
            deleted: Deletions::default(),
            pinned: PinnedRecords::default(),
            floor: LogPosition::default(),
            dead_letters: DeadLetters::default(),
            failures: Failures::default(),
            changed_cursors: BTreeSet::new(),
            effects: Effects::default(),
            last_count: 0,
        };
        machine.load_cursors()?;
        machine.load_windows()?;
        machine.floor = Floor::get(machine.progress.tables())?.0;
        if machine.packs.are_used() {
            machine.pinned.has_packs_below(machine.floor);
        }
        for topic in machine.packs.tiered() {
            machine.queues.set_tiered(topic);
        }
        Ok(machine)
    }

    fn load_cursors(&mut self) -> Result<(), MachineFailure> {
        let cursors = &mut self.cursors;
        each_row(self.progress.tables(), RowKind::Cursor, |key, value| {
            let row = CursorRow::read(key, value)?;
            cursors.insert(CursorKey::of(row.cursor), Cursor::of(&row));
            Some(())
        })?;
        each_row(self.progress.tables(), RowKind::Leases, |key, value| {
            let (numbers, slots) = lease::read_row(key, value)?;
            let cursor = cursors.get_mut(&CursorKey::of(numbers))?;
            for (offset, slot) in slots {
                match slot.is_retried && offset >= cursor.next {
                    true => cursor.add_retried(offset, slot.order_hash),
                    false => cursor.insert(offset, slot),
                }
            }
            Some(())
        })?;
        for (key, cursor) in cursors.iter_mut() {
            cursor.take_dirty_rows();
            cursor.is_changed = false;
            self.unacked_cursors.note(*key, cursor);
        }
        Ok(())
    }

    fn load_windows(&mut self) -> Result<(), MachineFailure> {
        let tables = self.progress.tables();
        if !planted(PlantedBug::DedupWindowMissingFromSnapshot) {
            self.dedup.load(tables)?;
        }
        let (acknowledged, cursors, deleted_subscriptions) =
            (&mut self.acknowledged, &mut self.cursors, &self.deleted_subscriptions);
        each_row(tables, RowKind::Acknowledged, |key, value| {
            acknowledged.load(AcknowledgedRow::read(key, value)?, cursors, deleted_subscriptions);
            Some(())
        })?;
        let deleted = &mut self.deleted;
        each_row(tables, RowKind::Deleted, |key, value| {
            deleted.load(Deleted::read(key, value)?);
            Some(())
        })
    }

    /// Applies one command, which starts at byte `at` of the body.
    fn apply_command(
        &mut self,
        frame: &FrameContext,
        at: usize,
        command: Command,
    ) -> Result<Outcome, MachineFailure> {
        match command {
            Command::Publish(message) => {
                self.publish_command(&message, frame.position + (FRAME_HEADER_BYTES + at as u64))
            }
            Command::PublishAll(messages) => {
                self.publish_all(&messages, frame.position + (FRAME_HEADER_BYTES + at as u64))
            }
            Command::AcknowledgeAndPublish { leases, messages } => self.acknowledge_and_publish(
                &leases,
                &messages,
                frame.position + (FRAME_HEADER_BYTES + at as u64),
            ),
            Command::Trim { .. }
            | Command::TrimAcknowledged { .. }
            | Command::Purge { .. }
            | Command::Compact(_)
            | Command::ExpireLite { .. }
                if self.after_damage.accepts_all =>
            {
                Ok(Outcome::Done)
            }
            Command::FenceQueues { .. } if self.after_damage.skips_spreads => Ok(Outcome::Done),
            Command::TrimAcknowledged { queue, first } => self.trim_acknowledged(queue, first),
            Command::Purge { queue, first } => self.purge(queue, first),
            Command::HandleDeadLetters { queue, offsets, action } => {
                self.handle_dead_letters(queue, &offsets, &action)
            }
            Command::AllowDeliveries { consumer, interval_ns, count } => {
                Ok(self.allow_deliveries(consumer, interval_ns, count))
            }
            Command::ReleaseDue { up_to_ms, max } => self.release_due(up_to_ms, max),
            Command::Recall { due_ms, number, id } => {
                self.recall(due_ms, self.after_damage.stored_number(number), id)
            }
            Command::EndTransaction { number, id, resolution, repeats_delayed, key_times } => Ok(self
                .end_transaction(
                    self.after_damage.stored_number(number),
                    id,
                    resolution,
                    repeats_delayed,
                    key_times,
                )),
            Command::NoteChecks { numbers, again_after_ms, counted } => {
                Ok(self.note_checks(&numbers, again_after_ms, counted))
            }
            Command::Receive(receive) => self.receive(&receive),
            Command::Acknowledge(leases) => Ok(self.acknowledge(&leases)),
            Command::ChangeLease { lease, invisible_ms, kind, is_exact, reason } => {
                self.change_lease(&lease, invisible_ms, kind, is_exact, reason)
            }
            Command::DeadLetter { lease, dead_letters, late, reason } => {
                self.dead_letter(&lease, dead_letters, late, reason)
            }
            Command::Abandon(message) => self.abandon(&message),
            Command::NoteResent(copy) => self.note_resent(&copy),
            Command::Resend { queue, offsets } => self.resend(queue, &offsets),
            Command::ReleaseClient { client } => Ok(self.release_client(client)),
            Command::RenewLeases { clients, except, ending_by_ms, extend_ms } => {
                Ok(self.renew_leases(clients, except, ending_by_ms, extend_ms))
            }
            Command::ShortenLeases { given_from_ms, end_within_ms } => {
                Ok(self.shorten_leases(given_from_ms, end_within_ms))
            }
            Command::SetOffset { consumer, queue, to, dead_letters } => {
                self.reset_offset(consumer, queue, to, dead_letters)
            }
            Command::Commit(commit) => self.commit_offset(commit),
            Command::Subscribe { consumer, queue, start, offset, commits, is_named } => {
                self.subscribe(CursorKey { consumer, queue }, start, offset, commits, is_named)
            }
            Command::KeptStart(kept) => Ok(self.set_kept_start(kept)),
            Command::Trim { queue, first } => self.trim(queue, first),
            Command::Compact(command) => self.compact(&command),
            Command::Relocate { from, record } => {
                let to = frame.position + (FRAME_HEADER_BYTES + crate::messages::retention::record_at(at));
                self.relocate(from, to, record.len())
            }
            Command::ExpireLite { topic, idle_ms, name_hashes } => {
                self.expire_lite(topic, idle_ms, &name_hashes)
            }
            Command::FenceType(fence) => Ok(self.fence_type(fence)),
            Command::FenceGrowth { topic, queues, until_ms } => {
                Ok(self.fence_growth(topic, queues, until_ms))
            }
            Command::FenceQueues { topic, generation, from, to } => {
                Ok(self.fence_queues(topic, generation, from, to))
            }
            Command::ClearSpread { topic, consumer, generation, asked_ms } => {
                Ok(self.clear_spread(topic, consumer, generation, asked_ms))
            }
            Command::MirrorAppend { queue, append, records_at } => {
                let records_at = at as u64 + u64::from(records_at);
                Ok(self.mirror_append(queue, &append, frame.position + (FRAME_HEADER_BYTES + records_at)))
            }
            Command::TakeOver { command, records_at } => {
                let records_at = at as u64 + u64::from(records_at);
                Ok(self.take_over(&command, frame.position + (FRAME_HEADER_BYTES + records_at)))
            }
            Command::MirrorStart { consumer, queue, offset, for_ms } => {
                Ok(self.mirror_start(consumer, queue, offset, for_ms))
            }
            Command::MirrorNoCursor { consumer, queue } => Ok(self.mirror_no_cursor(consumer, queue)),
            Command::MirrorLapsed { queue, below } => Ok(self.mirror_lapsed(queue, below)),
            Command::SealMirrored(topic) => Ok(self.seal_mirrored(topic)),
            Command::MirrorCursor { place, fifo, is_noted } => self.mirror_cursor(&place, fifo, is_noted),
            Command::RaiseFloor(floor) => self.raise_floor(frame, floor),
            Command::TierTopic { topic, from } => self.tier_topic(frame, topic, from),
            Command::BeginPack(pack) => Ok(self.begin_pack(frame, &pack)),
            Command::FinishPack { number, length, topic_bytes } => {
                self.finish_pack(number, length, &topic_bytes)
            }
            Command::EndPack { number, end } => self.end_pack(number, end),
            Command::PinInPack { number, positions } => self.pin_in_pack(number, &positions),
            Command::Delete { gone, has_turn } => self.delete(gone, has_turn),
            Command::DropTimers(keys) => self.drop_timers(&keys),
            Command::DeleteSubscription { consumer, topic, is_dated } => {
                Ok(self.delete_subscription(consumer, topic, is_dated))
            }
            Command::Recovered => Ok(self.last_recovery.note(self.progress.batch())),
            // It took effect at the start of the frame.
            Command::SetBack => Ok(Outcome::Done),
            Command::Meta { .. } => Ok(Outcome::Rejected(Rejection::Invalid(
                "a broker group accepts no commands of the meta group".into(),
            ))),
        }
    }

    /// Adds the changes of the current frame to the batch.
    fn collect_rows(&mut self, frame: &FrameContext) {
        self.release_acknowledged();
        let log_time_ms = self.progress.log_time_ms();
        let batch = self.progress.batch();
        self.queues.end_frame(batch, &mut self.effects.ready);
        self.pinned.end_frame(batch);
        self.packs.end_frame();
        std::mem::take(&mut self.dead_letters).into_values().for_each(|row| row.put(batch));
        std::mem::take(&mut self.failures).into_iter().for_each(|(key, row)| row.put(key, batch));
        for key in std::mem::take(&mut self.changed_cursors) {
            if let Some(cursor) = self.cursors.get_mut(&key) {
                cursor.put_rows(key, batch);
                cursor.fold();
                self.unacked_cursors.note(key, cursor);
            }
        }
        self.dedup.end_frame(frame.index, log_time_ms, batch);
        self.journal.end_frame(frame.index, log_time_ms, batch);
        self.acknowledged.end_frame(frame.index, log_time_ms, &mut self.cursors, batch);
    }

    pub(crate) fn topic_is_gone(&self, topic: TopicId) -> Option<Outcome> {
        self.deleted
            .contains(&Deleted::Topic(topic.0))
            .then(|| Outcome::Rejected(Rejection::TopicNotFound { name: format!("number {}", topic.0) }))
    }

    pub(crate) fn consumer_is_gone(&self, consumer: ConsumerGroupId) -> Option<Outcome> {
        self.deleted.contains(&Deleted::Consumer(consumer.0)).then(|| {
            Outcome::Rejected(Rejection::ConsumerNotFound { name: format!("number {}", consumer.0) })
        })
    }

    /// Notes that a consumer group has fewer messages in flight.
    pub(crate) fn free(&mut self, consumer: ConsumerGroupId) {
        if self.effects.freed.last() != Some(&consumer) {
            self.effects.freed.push(consumer);
        }
    }

    /// Notes that a queue has something to deliver. A queue that gets a message needs no call: see [`Queues::end_frame`].
    pub(crate) fn wake(&mut self, queue: QueueKey) {
        if self.effects.ready.last() != Some(&queue) {
            self.effects.ready.push(queue);
        }
    }
}

impl<T: TableStore> StateMachine for Machine<T> {
    type Tables = T;

    fn apply(&mut self, frame: FrameContext, body: &Bytes) -> Result<AppliedFrame, MachineFailure> {
        self.progress.begin(&frame)?;
        if let Some(step) = self.progress.step_back(&frame, body) {
            self.set_back(step)?;
        }
        let log_time_ms = self.progress.log_time_ms();
        self.last_recovery.begin_frame(&frame, log_time_ms, self.progress.batch());
        self.dedup.begin_frame(log_time_ms, self.progress.batch());
        self.acknowledged.begin_frame(log_time_ms, &mut self.cursors, self.progress.batch());
        self.resolved.begin_frame(log_time_ms, self.progress.batch());
        self.journal.begin_frame(log_time_ms, self.progress.batch());
        self.timers.begin_frame(frame.position);
        self.backlogs.clear();
        let mut outcomes = Vec::with_capacity(self.last_count);
        let mut commands = Commands::new(body);
        loop {
            while let Some((record_at, message)) = commands.next_plain_publish() {
                outcomes.push(match self.has_stale_route(&message) {
                    true => Outcome::Rejected(Rejection::Respread),
                    false => self.publish(&message, frame.position + (FRAME_HEADER_BYTES + record_at)),
                });
            }
            let Some(command) = commands.next() else { break };
            outcomes.push(match command {
                Ok((at, command)) => self.apply_command(&frame, at, command)?,
                Err(source @ CommandError::UnknownKind { .. }) => {
                    return Err(MachineFailure::Unreadable { index: frame.index, source });
                }
                Err(error) => Outcome::Rejected(Rejection::Invalid(errors::text!("{error}"))),
            });
        }
        self.last_count = outcomes.len();
        self.collect_rows(&frame);
        self.progress.commit(&frame)?;
        let mut effects = std::mem::take(&mut self.effects);
        effects.ready.sort_unstable();
        effects.ready.dedup();
        effects.freed.sort_unstable();
        effects.freed.dedup();
        Ok(AppliedFrame { outcomes, effects })
    }

    fn progress(&self) -> &Progress<T> {
        &self.progress
    }

    fn progress_mut(&mut self) -> &mut Progress<T> {
        &mut self.progress
    }
}

/// Calls `read` for every row of a kind. `read` returns `None` if the row is malformed.
pub(crate) fn each_row(
    tables: &impl TableStore,
    kind: RowKind,
    mut read: impl FnMut(&[u8], &[u8]) -> Option<()>,
) -> Result<(), MachineFailure> {
    let mut malformed = None;
    tables.scan(&kind.first_key(), Some(&kind.end_key()), &mut |key, value| match read(key, value) {
        Some(()) => ControlFlow::Continue(()),
        None => {
            malformed = Some(kind.malformed(key));
            ControlFlow::Break(())
        }
    })?;
    malformed.map_or(Ok(()), |error| Err(error.into()))
}
