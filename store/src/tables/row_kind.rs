//! The first byte of every key.

use super::TableError;

/// The kind of a row: the first byte of its key. Part of the format: never change or reuse a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum RowKind {
    /// The last applied entry: see [`super::applied`].
    Applied = 0x01,
    /// The last applied membership: see [`super::applied`].
    Membership = 0x02,
    /// An entry at which the log time was set back: see [`super::set_back`].
    SetBack = 0x03,
    /// The last recovery or restore: see [`super::recovered`].
    Recovered = 0x04,
    /// A queue: see [`crate::tables::queues::consume_queue`].
    Queue = 0x10,
    /// A block of a consume queue: see [`crate::tables::queues::consume_queue`].
    Block = 0x11,
    /// A consumer group's cursor in a queue: see [`crate::tables::consumers::cursor`].
    Cursor = 0x20,
    /// Unacked messages of a consumer group, for 64 offsets: see [`crate::tables::consumers::lease`].
    Leases = 0x21,
    /// Message ids of one frame: see [`crate::tables::queues::dedup`].
    Dedup = 0x30,
    /// Acknowledgements of one frame: see [`crate::tables::consumers::acknowledged`].
    Acknowledged = 0x31,
    /// Message ids without their locations: see [`crate::tables::queues::old_ids`].
    OldIds = 0x32,
    /// Message ids of one frame, with the hashes of their contents: see [`crate::tables::queues::dedup`].
    DedupWithContents = 0x33,
    /// The same, for ids that end with a counter.
    DedupCounted = 0x34,
    /// A deleted topic or consumer group: see [`crate::tables::queues::deleted`].
    Deleted = 0x40,
    /// A row of the catalog: see [`super::catalog`].
    Catalog = 0x50,
    /// The ended sessions of a user or a person: see [`super::catalog`].
    EndedSessions = 0x51,
    /// A delayed message before its due time: see [`crate::tables::waiting::timer`].
    Timer = 0x60,
    /// A pinned record: see [`super::pinned`].
    Pinned = 0x61,
    /// A message that was trimmed from its queue, but is unacked: see [`crate::tables::queues::retained`].
    Retained = 0x62,
    /// A half message: see [`crate::tables::waiting::half`].
    Half = 0x63,
    /// The location of a message, for one of its keys: see [`crate::tables::queues::key_index`].
    Key = 0x64,
    /// The leases and acknowledgements of one frame: see [`crate::tables::consumers::journal`].
    Journal = 0x65,
    /// The lowest log position that is still needed: see [`super::pinned`].
    Floor = 0x66,
    /// A lite topic: see [`crate::tables::consumers::lite`].
    Lite = 0x67,
    /// The origin of a dead letter: see [`crate::tables::consumers::dead_letter`].
    DeadLetter = 0x68,
    /// The result of a timer or a transaction: see [`crate::tables::waiting::resolved`].
    Resolved = 0x69,
    /// The lowest queue number for the next lite topics of a topic: see [`crate::tables::consumers::lite`].
    LiteNumber = 0x6a,
    /// The delayed message that has a timer key: see [`crate::tables::waiting::keyed_timer`].
    KeyedTimer = 0x6b,
    /// How much of its delivery rate a consumer group has used: see [`crate::tables::consumers::rate`].
    Rate = 0x6c,
    /// The newest lease of a deleted subscription: see [`crate::tables::consumers::deleted_subscription`].
    DeletedSubscription = 0x6d,
    /// Why the attempts of a message have failed: see [`crate::tables::consumers::failures`].
    Failures = 0x6e,
    /// The start of a subscriber without a cursor: see [`crate::tables::consumers::kept_start`].
    KeptStart = 0x6f,
    /// The ends of a topic's queues when its message groups were spread over more of them: see [`crate::tables::queues::spread`].
    Spread = 0x70,
    /// Whether a consumer group has acknowledged the messages before that: see [`crate::tables::queues::spread`].
    Cleared = 0x71,
    /// The messages that a topic takes after a change to or from lite: see [`crate::tables::queues::type_fence`].
    TypeFence = 0x72,
    /// The queues that a sender must know after a topic got more: see [`crate::tables::queues::growth_fence`].
    GrowthFence = 0x73,
    /// The summary of a sparse block: see [`crate::tables::queues::sparse`].
    Sparse = 0x78,
    /// A message of a compacted topic, by its key: see [`crate::tables::queues::compaction`].
    Compaction = 0x79,
    /// A topic that a mirror writes: see [`crate::tables::queues::mirrored`].
    Mirrored = 0x7c,
    /// How far a promotion has taken over a queue of the source: see [`crate::tables::queues::handover`].
    TakenOver = 0x7d,
    /// Where a consumer group starts in a queue of a copy: see [`crate::tables::queues::handover`].
    CopiedStart = 0x7e,
    /// The progress that a cursor in a copy has from the source: see [`crate::tables::queues::handover`].
    CopiedProgress = 0x7f,
    /// A pack, or the number of the last one: see [`super::packs`].
    Pack = 0x80,
    /// A tiered topic: see [`super::packs`].
    Tiered = 0x81,
    /// A pinned record that only a pack has: see [`super::pinned`].
    PinnedInPack = 0x82,
}

impl RowKind {
    /// The smallest key of this kind.
    pub fn first_key(self) -> [u8; 1] {
        [self as u8]
    }

    /// The smallest key after those of this kind.
    pub fn end_key(self) -> [u8; 1] {
        [self as u8 + 1]
    }

    /// The error for a malformed row of this kind.
    pub fn malformed(self, key: &[u8]) -> TableError {
        let kind = match self {
            RowKind::Applied => "applied",
            RowKind::Membership => "membership",
            RowKind::SetBack => "set back",
            RowKind::Recovered => "recovery",
            RowKind::Queue => "queue",
            RowKind::Block => "consume queue",
            RowKind::Cursor => "cursor",
            RowKind::Leases => "lease",
            RowKind::Dedup | RowKind::DedupWithContents | RowKind::DedupCounted => "dedup",
            RowKind::Acknowledged => "acknowledged",
            RowKind::OldIds => "old ids",
            RowKind::Deleted => "deleted",
            RowKind::Catalog => "catalog",
            RowKind::EndedSessions => "session",
            RowKind::Timer => "timer",
            RowKind::Pinned => "pinned record",
            RowKind::Retained => "retained message",
            RowKind::Half => "half message",
            RowKind::Key => "key",
            RowKind::Journal => "journal",
            RowKind::Floor => "floor",
            RowKind::Lite => "lite topic",
            RowKind::DeadLetter => "dead letter",
            RowKind::Resolved => "resolved",
            RowKind::LiteNumber => "lite topic number",
            RowKind::KeyedTimer => "keyed timer",
            RowKind::Rate => "delivery rate",
            RowKind::DeletedSubscription => "deleted subscription",
            RowKind::Failures => "failures",
            RowKind::KeptStart => "kept start",
            RowKind::Spread => "spread",
            RowKind::Cleared => "cleared",
            RowKind::TypeFence => "type fence",
            RowKind::GrowthFence => "growth fence",
            RowKind::Sparse => "sparse block",
            RowKind::Compaction => "compaction",
            RowKind::Mirrored => "mirrored topic",
            RowKind::TakenOver => "taken over",
            RowKind::CopiedStart => "copied start",
            RowKind::CopiedProgress => "copied progress",
            RowKind::Pack => "pack",
            RowKind::Tiered => "tiered topic",
            RowKind::PinnedInPack => "pinned record in a pack",
        };
        TableError::Malformed { kind, key: key.to_vec() }
    }
}

/// Four bytes of a key, from `at` on.
pub(super) fn key_u32(key: &[u8], at: usize) -> Option<u32> {
    key.get(at..at + 4)?.try_into().ok().map(u32::from_be_bytes)
}

/// Eight bytes of a key, from `at` on.
pub(super) fn key_u64(key: &[u8], at: usize) -> Option<u64> {
    key.get(at..at + 8)?.try_into().ok().map(u64::from_be_bytes)
}
