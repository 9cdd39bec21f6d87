//! Reads of queues without leases.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::MessagePlace;
use crate::limits::{PULL_BYTES_MAX, PULL_MESSAGES_MAX};
use crate::names::{QueueKey, RaftGroupId, TopicId};
use crate::request::Filter;

/// Reads messages of one queue without leases: the client stores the offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    /// The queue.
    pub queue: QueueKey,
    /// The broker group of the queue.
    pub group: RaftGroupId,
    /// The first offset to read.
    pub offset: u64,
    /// Maximum number of messages.
    pub max: u16,
    /// Which messages.
    pub filter: Filter,
    /// Ask this node's own replica, which may lag behind the leader, instead of the leader.
    pub from_replica: bool,
    /// Maximum bytes of records, if it is lower than [`crate::limits::PULL_BYTES_MAX`]. A single longer record is returned
    /// alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
}

/// Reads messages of several queues of a topic without leases. The queues share the limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// The topic.
    pub topic: TopicId,
    /// The number of each queue, and the first offset to read there. If the limits are too low for all, the first ones are read.
    pub from: Vec<(u32, u64)>,
    /// Maximum number of messages.
    pub max: usize,
    /// Maximum bytes of records. A single longer record is returned alone.
    pub max_bytes: usize,
    /// Which messages.
    pub filter: Filter,
}

impl Read {
    /// The key of one of its queues.
    pub fn queue(&self, number: u32) -> QueueKey {
        QueueKey { topic: self.topic, number }
    }
}

impl From<Pull> for Read {
    fn from(pull: Pull) -> Read {
        Read {
            topic: pull.queue.topic,
            from: vec![(pull.queue.number, pull.offset)],
            max: usize::from(pull.max).min(PULL_MESSAGES_MAX),
            max_bytes: pull.max_bytes.and_then(|bytes| bytes.try_into().ok()).unwrap_or(PULL_BYTES_MAX),
            filter: pull.filter,
        }
    }
}

/// The result of a pull, without the records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PulledPlaces {
    /// The messages, by ascending offset.
    pub places: Vec<MessagePlace>,
    /// Where to continue: the offset after the last scanned message.
    pub next: u64,
    /// The first offset that retention has not deleted.
    pub first: u64,
    /// The offset of the queue's next message.
    pub end: u64,
}

impl PulledPlaces {
    /// The bytes of the records.
    pub fn bytes(&self) -> usize {
        self.places.iter().map(|place| place.length as usize).sum()
    }

    /// Leaves out the last messages, so that the records have at most `max_bytes`. Keeps the first message in any case.
    pub fn shorten(&mut self, max_bytes: u64) {
        let mut bytes = 0;
        let fits = |place: &&MessagePlace| {
            bytes += u64::from(place.length);
            bytes <= max_bytes
        };
        let count = self.places.iter().take_while(fits).count().max(1);
        if let Some(left_out) = self.places.get(count) {
            self.next = left_out.offset;
            self.places.truncate(count);
        }
    }
}

/// The result of a pull.
#[derive(Clone, Debug)]
pub struct Pulled {
    /// The locations of the messages, and where to continue.
    pub found: PulledPlaces,
    /// Their records, in the same order. Empty until they are loaded, if a read has asked for the places first.
    pub records: Vec<Bytes>,
    /// Whether this node has compared the checksum of each record, while it read them from its disk.
    pub is_checked: bool,
}

#[cfg(test)]
mod tests {
    use store::position::LogPosition;

    use super::*;

    #[test]
    fn a_pull_is_shortened_to_whole_messages() {
        let place = |offset| MessagePlace { offset, stored_ms: 0, position: LogPosition(0), length: 10 };
        for (max_bytes, count, next) in [(0, 1, 7), (19, 1, 7), (20, 2, 9), (30, 3, 12), (99, 3, 12)] {
            let places = [5, 7, 9].map(place).to_vec();
            let mut found = PulledPlaces { places, next: 12, first: 0, end: 20 };
            found.shorten(max_bytes);
            assert_eq!((found.places.len(), found.next), (count, next), "{max_bytes} bytes");
        }
    }
}
