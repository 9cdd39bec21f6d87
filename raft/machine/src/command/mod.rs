//! The commands of a broker group, in the compact encoding of the log.
//!
//! A frame's body is a sequence of commands. `docs/internals/formats.md`, section "Commands", describes the bytes. The edge
//! encodes a command once, and the bytes are copied unchanged into the frame. Decoding copies nothing: a command
//! contains numbers and slices of the frame.

mod abandon;
mod acknowledge_runs;
mod batch;
mod commit;
mod compact;
mod decode;
mod drop_timers;
mod encode;
mod error;
mod failure;
mod frame;
mod handover;
mod kept_start;
mod kind;
mod lease_ref;
mod lite;
mod mirror;
mod publish;
mod records;
mod resent;
mod short_publish;
mod spread;
mod tier;
mod type_fence;
mod waiting;
mod work_queue;

pub use abandon::{Abandoned, encode_abandon};
pub use acknowledge_runs::encode_acknowledge_runs;
pub use batch::{InnerMessages, encode_publish_all};
pub use commit::{Arrival, Commit, encode_commit};
pub use compact::{CompactCommand, Outdated, encode_compact};
pub use decode::{Commands, decode};
pub use drop_timers::encode_drop_timers;
pub use encode::{
    encode_acknowledge, encode_change_lease, encode_dead_letter, encode_delete_consumer,
    encode_delete_subscription, encode_delete_subscription_at, encode_delete_topic, encode_deletion,
    encode_exact_change, encode_late_dead_letter, encode_meta, encode_postpone, encode_publish,
    encode_publish_in, encode_raise_floor, encode_receive, encode_receive_with_verdicts, encode_recovered,
    encode_release_client, encode_relocate, encode_renew_leases, encode_renew_leases_except, encode_resend,
    encode_reset, encode_set_back, encode_set_offset, encode_shorten_leases, encode_subscribe,
    encode_subscribe_from, encode_trim, publish_bytes,
};
pub use error::CommandError;
pub use failure::{encode_failure, encode_last_failure};
pub use frame::{FrameBuilder, Pushed};
pub use handover::{Due, TakeOver, encode_mirror_no_cursor, encode_mirror_start, encode_take_over};
pub use kept_start::{KeptStart, encode_kept_start};
pub(crate) use kind::Kind;
pub use lease_ref::LeaseRef;
pub use lite::encode_expire_lite;
pub use mirror::{
    MirrorAppend, MirroredMessage, encode_mirror_append, encode_mirror_cursor, encode_mirror_lapsed,
    encode_seal_mirrored,
};
pub(crate) use publish::NewMessage;
pub use publish::{PublishCommand, QueuedMessage};
pub use resent::{ResentCopy, encode_note_resent};
pub use short_publish::encode_short_publish_in;
pub use spread::{encode_clear_spread, encode_fence_growth, encode_fence_queues};
pub use tier::{
    BeginPack, PackEnd, encode_begin_pack, encode_end_pack, encode_finish_pack, encode_pin_in_pack,
    encode_tier_topic,
};
pub use type_fence::{FenceStep, TypeFence, encode_fence_type};
pub use waiting::{
    encode_end_transaction, encode_end_transaction_at, encode_note_checks, encode_recall, encode_release_due,
};
pub use work_queue::{
    LetterAction, encode_acknowledge_and_publish, encode_allow_deliveries, encode_handle_dead_letters,
    encode_purge, encode_trim_acknowledged,
};

use bytes::Bytes;
use store::position::LogPosition;
use store::tables::queues::deleted::Deleted;
use store::tables::waiting::timer::TimerKey;

use crate::catalog::StartFrom;
use crate::names::{ClientLeases, ConsumerGroupId, QueueKey, TopicId};
use crate::query::CursorPlace;
use crate::request::{KeyTimes, Receive, Resolution};

/// Length of the header before a command's payload: its length and kind.
pub(crate) const COMMAND_HEADER_BYTES: usize = 5;
/// Length of a publish command's payload before the record.
pub(crate) const PUBLISH_HEADER_BYTES: usize = 40;
/// Length of a relocate command's payload before the record.
pub(crate) const RELOCATE_HEADER_BYTES: usize = 8;

/// The new cursor of a consumer group in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetTarget {
    /// At a start position.
    Start(StartFrom),
    /// At this offset, or at the nearest one that exists.
    Offset(u64),
}

/// The result of a SQL filter for a range of a queue. It stays valid, because the messages in a range never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The queue's number.
    pub queue: u32,
    /// The first offset of the range.
    pub from: u64,
    /// The offset after the range.
    pub to: u64,
    /// The offsets in the range that match, ascending. The other messages are skipped.
    pub matches: Vec<u64>,
}

/// A receive command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiveCommand {
    /// The request, without the fields that are not encoded: `group` is 0, `lite` is `None`, and the text of a SQL
    /// filter is empty. The queues are in the broker group whose log has the command.
    pub receive: Receive,
    /// The leader's results of a SQL filter: at most one for a queue. Only unread messages need one; a redelivered
    /// message matched at its first delivery.
    pub verdicts: Vec<Verdict>,
}

/// A command of a broker group, or the envelope of one of `meta`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Stores a message: in its queue, or as a delayed message or half message.
    Publish(PublishCommand),
    /// Stores messages of one topic in order, and none after one that is refused. The topic's backlog must have room for all of
    /// them, unless they are more than its maximum. Needs [`crate::features::FeatureLevel::WHOLE_BATCHES`].
    PublishAll(InnerMessages),
    /// Acknowledges leases and stores messages: all of it, or nothing. This command and the next four need
    /// [`crate::features::FeatureLevel::WORK_QUEUES`].
    AcknowledgeAndPublish {
        /// The leases.
        leases: Vec<LeaseRef>,
        /// The messages.
        messages: InnerMessages,
    },
    /// As [`Command::Trim`], but it stops at the first message that a consumer group with a cursor has not acknowledged.
    TrimAcknowledged {
        /// The queue.
        queue: QueueKey,
        /// The highest new first offset.
        first: u64,
    },
    /// As [`Command::Trim`], but it also deletes the unacked messages, and ends their leases.
    Purge {
        /// The queue.
        queue: QueueKey,
        /// Its new first offset.
        first: u64,
    },
    /// Retries or discards dead letters, each one once.
    HandleDeadLetters {
        /// The queue of dead letters.
        queue: QueueKey,
        /// The dead letters.
        offsets: Vec<u64>,
        /// What to do.
        action: LetterAction,
    },
    /// Uses a consumer group's delivery rate for messages that it reads without leases.
    AllowDeliveries {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// See [`Receive::interval_ns`].
        interval_ns: u64,
        /// The number of messages that it wants.
        count: u64,
    },
    /// Releases delayed messages that are due.
    ReleaseDue {
        /// Only those that are due at this log time or earlier.
        up_to_ms: u64,
        /// Maximum number.
        max: u32,
    },
    /// Recalls a delayed message.
    Recall {
        /// Its due time.
        due_ms: u64,
        /// Its number.
        number: u64,
        /// Its message id.
        id: u128,
    },
    /// Ends a transaction.
    EndTransaction {
        /// The half message's number.
        number: u64,
        /// Its message id.
        id: u128,
        /// How it ends.
        resolution: Resolution,
        /// Whether a commit can repeat a delayed message. Needs [`crate::features::FeatureLevel::COMMITS_AS_SENDS`].
        repeats_delayed: bool,
        /// For a commit: they replace the times of the half message's business key. They need the same feature level.
        key_times: Option<KeyTimes>,
    },
    /// Records that a transaction check of half messages was tried.
    NoteChecks {
        /// Their numbers.
        numbers: Vec<u64>,
        /// Time until their next check.
        again_after_ms: u64,
        /// Whether it counts as a check: a producer was asked.
        counted: bool,
    },
    /// Leases messages.
    Receive(ReceiveCommand),
    /// Acknowledges leases.
    Acknowledge(Vec<LeaseRef>),
    /// Changes the end of a lease to `invisible_ms` from now.
    ChangeLease {
        /// The lease.
        lease: LeaseRef,
        /// 0: visible at once.
        invisible_ms: u64,
        /// Its meaning.
        kind: crate::request::ChangeKind,
        /// Whether only an equal change counts as a repeat of it: see [`encode_exact_change`].
        is_exact: bool,
        /// Why the attempt has failed; may be empty.
        reason: String,
    },
    /// Moves a leased message to the dead letters.
    DeadLetter {
        /// The lease.
        lease: LeaseRef,
        /// The queue of dead letters.
        dead_letters: QueueKey,
        /// Whether to move it even if the lease has ended.
        late: bool,
        /// Why the attempt has failed; may be empty.
        reason: String,
    },
    /// Moves a message to the dead letters that no client has leased.
    Abandon(Abandoned),
    /// Marks a copy among the dead letters as sent again, once. Needs [`crate::features::FeatureLevel::RESENT_COPIES`].
    NoteResent(ResentCopy),
    /// Sends dead letters again, to the end of their original queues.
    Resend {
        /// The queue of dead letters.
        queue: QueueKey,
        /// The dead letters.
        offsets: Vec<u64>,
    },
    /// Ends all leases of a client.
    ReleaseClient {
        /// Hash of the client id.
        client: u64,
    },
    /// Renews the leases that the leader renews automatically.
    RenewLeases {
        /// Only leases of these clients.
        clients: Vec<u64>,
        /// Not these leases of theirs.
        except: Vec<ClientLeases>,
        /// Only leases that end at this log time or earlier.
        ending_by_ms: u64,
        /// They then end this long from now.
        extend_ms: u64,
    },
    /// Shortens automatically renewed leases that started recently, and stops their renewal: the client may never have
    /// got the messages.
    ShortenLeases {
        /// Only leases that started at this log time or later.
        given_from_ms: u64,
        /// They end this long from now, or earlier.
        end_within_ms: u64,
    },
    /// Sets the cursor of a consumer group in a queue, and ends its leases there.
    SetOffset {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
        /// The new cursor.
        to: OffsetTarget,
        /// The retried messages that it skips return to this queue of dead letters; the others are delivered. Needs
        /// [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
        dead_letters: Option<QueueKey>,
    },
    /// As [`Command::SetOffset`], for a client: the retried messages that it would erase become dead letters again. A deferred repeat of
    /// the last commit never moves back, and a deferred commit beyond the end is rejected. See also [`Arrival`].
    Commit(Commit),
    /// Subscribes a consumer group to a queue, for a pull or in advance. Needs [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
    Subscribe {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
        /// Where the consumer group starts if it has no cursor.
        start: StartFrom,
        /// The offset of the pull. A new cursor is not beyond it.
        offset: u64,
        /// Whether the client is known to commit. Only then is the cursor marked as pulled.
        commits: bool,
        /// Whether `start` replaces the consumer group's own start. An offset that a mirror has copied stands only for the latter.
        is_named: bool,
    },
    /// Tells the backlog where a subscriber without a cursor starts.
    KeptStart(KeptStart),
    /// Deletes the queues of a topic and all cursors in them, or the state of a consumer group.
    Delete {
        /// The topic or the consumer group.
        gone: Deleted,
        /// It is remembered longer than all earlier deletions. Needs [`crate::features::FeatureLevel::DELETION_TURNS`].
        has_turn: bool,
    },
    /// Deletes those of these delayed messages whose topic was deleted. Needs [`crate::features::FeatureLevel::OWNERS`].
    DropTimers(Vec<TimerKey>),
    /// Deletes the state of a consumer group in a topic. Its next receive starts there as if it were the first.
    DeleteSubscription {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The topic.
        topic: TopicId,
        /// Its time is kept, to reject earlier commits. Needs [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
        is_dated: bool,
    },
    /// Trims a queue: deletes its oldest messages. Those that a consumer group has read but not acknowledged are
    /// retained.
    Trim {
        /// The queue.
        queue: QueueKey,
        /// Its new first offset.
        first: u64,
    },
    /// Removes the messages of a compacted topic that a newer one of the same key replaces.
    Compact(CompactCommand),
    /// Appends a pinned record to the log again, and updates its owners, so that its old part of the log can be
    /// deleted. Also deletes the rows of owners that do not use the record.
    Relocate {
        /// The old position.
        from: LogPosition,
        /// The record; empty to only delete the rows.
        record: Bytes,
    },
    /// Deletes idle lite topics with their queues and all cursors in them.
    ExpireLite {
        /// Their topic.
        topic: TopicId,
        /// A lite topic is idle if nothing was published to it for this time and none of its messages is leased. 0: it
        /// is idle only if it has no messages.
        idle_ms: u64,
        /// Hashes of their names.
        name_hashes: Vec<u64>,
    },
    /// A step of a topic's change to or from lite. Needs [`crate::features::FeatureLevel::TYPE_FENCES`].
    FenceType(TypeFence),
    /// Refuses the messages that were routed before a topic got more queues. Needs [`crate::features::FeatureLevel::GROWTH_FENCES`].
    FenceGrowth {
        /// The topic.
        topic: TopicId,
        /// Its new number of queues.
        queues: u32,
        /// The end of the fence, in log time.
        until_ms: u64,
    },
    /// Starts a spread of a topic's message groups over more queues. It fences the queues: from then on, messages with
    /// a message group are accepted only if they were sent under the new generation.
    FenceQueues {
        /// The topic.
        topic: TopicId,
        /// The generation of the spread.
        generation: u32,
        /// Number of queues for message groups before it.
        from: u32,
        /// Number of queues for message groups after it.
        to: u32,
    },
    /// Notes that a consumer group has acknowledged, in all broker groups, all messages from before a spread.
    ClearSpread {
        /// The topic.
        topic: TopicId,
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The generation of the spread. 0: the consumer group's cursors were set, so all earlier notes are void.
        generation: u32,
        /// When the broker groups were asked, by this leader's clock, in milliseconds since 1970.
        asked_ms: u64,
    },
    /// Appends messages of another cluster to a copy, if its queue ends at the expected offset. Otherwise nothing changes:
    /// it is a repetition, or the command of an earlier leader.
    MirrorAppend {
        /// The queue of the copy.
        queue: QueueKey,
        /// The messages.
        append: MirrorAppend,
        /// Bytes from the start of the command to the first record. The others follow without gaps.
        records_at: u32,
    },
    /// Seals a copy: the topic takes sends from now on, and nothing more from its mirror.
    SealMirrored(TopicId),
    /// Moves the cursor of a consumer group in a copy to where it is at the source. It never moves beyond the copied
    /// messages, and not at all if the consumer group has received there, or its offset was set there.
    MirrorCursor {
        /// Its place at the source, with the numbers that the consumer group and the queue have here.
        place: CursorPlace,
        /// Whether the consumer group gets message groups in order.
        fifo: bool,
        /// Whether the copy remembers the place, to find a later reset at the source. Needs
        /// [`crate::features::FeatureLevel::HANDOVER`].
        is_noted: bool,
    },
    /// Sets where a consumer group without a cursor starts in a queue of a copy, unless it starts at the first message.
    MirrorStart {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
        /// Its start at the source. [`crate::handover::NO_COPIED_START`] deletes the offset that was copied before.
        offset: u64,
        /// See [`crate::catalog::Catalog::copied_for_ms`].
        for_ms: Option<u64>,
    },
    /// Notes that messages of a copy have expired or are deleted at the source, so consumer groups may have passed them unread. The copy
    /// still has them, and counts their ages from their arrival, but their business keys must not count. Needs
    /// [`crate::features::FeatureLevel::KEY_LIVES`].
    MirrorLapsed {
        /// The queue.
        queue: QueueKey,
        /// The messages are below this offset. The copy may not have all of them yet.
        below: u64,
    },
    /// Deletes a cursor that the source does not have. Leaves the same cursors alone as [`Command::MirrorCursor`].
    MirrorNoCursor {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
    },
    /// Stores delayed messages or retries of the source during a promotion. The first one for a queue of a copy ends the work of
    /// its mirror there, even if it stores nothing.
    TakeOver {
        /// The messages.
        command: TakeOver,
        /// Bytes from the start of the command to the first record.
        records_at: u32,
    },
    /// Raises the floor: the log is not needed below it. Rejected if a row still refers to an older record.
    RaiseFloor(LogPosition),
    /// Tiers a topic: its records must be in packs before the log is deleted.
    TierTopic {
        /// The topic.
        topic: TopicId,
        /// The log has no record of it before this position.
        from: LogPosition,
    },
    /// Starts a pack. Its object is written only after that.
    BeginPack(BeginPack),
    /// Notes that the object of a pack is complete. Rejected if the pack was cancelled.
    FinishPack {
        /// The pack.
        number: u64,
        /// Length of its object. 0: there is none, because its range has no record of its topics.
        length: u64,
        /// The bytes of the records of each topic, in the order of the topics.
        topic_bytes: Vec<u64>,
    },
    /// Ends a pack.
    EndPack {
        /// The pack.
        number: u64,
        /// How it ends.
        end: PackEnd,
    },
    /// Notes that a pack has these pinned records, so that the log may delete them.
    PinInPack {
        /// The pack.
        number: u64,
        /// The positions of the records, ascending.
        positions: Vec<LogPosition>,
    },
    /// A recovery or a restore may have lost entries before this one, so later leases get numbers that no earlier receipt has. It is
    /// alone in its frame, and needs [`crate::features::FeatureLevel::NOTED_RECOVERIES`].
    Recovered,
    /// Sets the log time back to that of this frame, before any of its commands. Also a command of `meta`.
    SetBack,
    /// A command of `meta`: see [`crate::MetaCommand`].
    Meta {
        /// Identifies repetitions of a request; 0 for none.
        request: u128,
        /// The command as JSON.
        json: Bytes,
    },
}
