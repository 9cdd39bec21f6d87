//! The offsets of a queue and of a cursor in it, and the numbers of messages that follow from them.

use serde::{Deserialize, Serialize};

/// The offsets of a queue, and the cursor of a consumer group in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct QueueState {
    /// The first offset that retention has not deleted.
    pub first: u64,
    /// The offset of the next message.
    pub end: u64,
    /// The consumer group has acknowledged all messages below this offset.
    pub settled: u64,
    /// The first unread offset of the consumer group.
    pub next: u64,
    /// Messages that are leased.
    pub in_flight: u64,
    /// Unacked messages below `next`: leased, waiting for redelivery, or waiting for others of their message group.
    #[serde(default)]
    pub unsettled: u64,
    /// Offsets without a message, because compaction removed it.
    #[serde(default, skip_serializing_if = "Gone::is_none")]
    pub gone: Gone,
    /// Messages that have left the queue, and are retained for a consumer group. A node of an older version does not count them.
    #[serde(default)]
    pub retained: u64,
}

impl QueueState {
    /// Number of messages in the queue.
    pub fn messages(&self) -> u64 {
        self.end.saturating_sub(self.first).saturating_sub(self.gone.in_queue)
    }

    /// Number of messages that the consumer group has not acknowledged.
    pub fn lag(&self) -> u64 {
        self.unread() + self.unsettled
    }

    /// The part of the lag that is not in flight.
    pub fn ready(&self) -> u64 {
        self.lag().saturating_sub(self.in_flight)
    }

    /// Number of messages that the consumer group has not read.
    pub fn unread(&self) -> u64 {
        self.end.saturating_sub(self.next.max(self.first)).saturating_sub(self.gone.unread)
    }

    /// The state after the cursor was set to `to`, and all leases have ended. Between the first offset and the end, the
    /// lag may count offsets without a message.
    pub fn moved_to(self, to: u64) -> QueueState {
        let gone = if to <= self.first { self.gone.in_queue } else { 0 };
        let gone = Gone { unsettled: gone, unread: gone, ..self.gone };
        QueueState { settled: to, next: to, in_flight: 0, unsettled: 0, gone, ..self }
    }
}

/// Numbers of offsets without a message, up to the end of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Gone {
    /// From the first offset on.
    pub in_queue: u64,
    /// From [`QueueState::settled`] on.
    pub unsettled: u64,
    /// From [`QueueState::next`] on.
    pub unread: u64,
}

impl Gone {
    fn is_none(&self) -> bool {
        *self == Gone::default()
    }
}
