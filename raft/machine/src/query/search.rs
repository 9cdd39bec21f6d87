//! Searches for messages by id, key, time or offset.

use serde::{Deserialize, Serialize};
use store::position::LogPosition;
use store::tables::queues::consume_queue::Entry;
use store::tables::waiting::pending::Pending;

use super::{MessagePlace, as_number};
use crate::names::QueueKey;
use crate::waiting::timers::queue_of;

/// The position of a message in the order of a search. The next page starts after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    /// When the message was stored or is due, in milliseconds since 1970.
    pub stored_ms: u64,
    /// The number of its queue.
    pub queue: u32,
    /// Its offset, or the number of a message that is not visible yet.
    pub number: u64,
}

/// Why a message is not in its queue yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// It is delayed.
    Timer {
        /// In milliseconds since 1970.
        due_ms: u64,
    },
    /// Its transaction is open.
    Transaction {
        /// Time of the next transaction check, in milliseconds since 1970.
        next_check_ms: u64,
        /// Number of transaction checks.
        checks: u32,
    },
    /// Its transaction expired. It is kept for inspection and never becomes visible.
    GivenUp {
        /// Number of transaction checks.
        checks: u32,
    },
}

/// A search result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundPlace {
    /// Its position in the order of the search.
    pub mark: Mark,
    /// Its queue, or its later queue if it is not visible yet.
    pub queue: QueueKey,
    /// Its offset there, or the number of a message that is not visible yet.
    pub number: u64,
    /// When it was added to the queue, in milliseconds since 1970. For a half message: when it was stored. For a timer:
    /// when it is due.
    pub stored_ms: u64,
    /// Why it is not in its queue yet; `None` if it is.
    pub wait: Option<Wait>,
    /// Where its record starts in the group's log.
    #[serde(with = "as_number")]
    pub position: LogPosition,
    /// How many bytes the record has.
    pub length: u32,
    /// Hash of its tag, 0 for none.
    pub tag_hash: u64,
    /// Hash of its message group, 0 for none.
    pub order_hash: u64,
    /// The message is in its queue, but the record is in an earlier frame than the one that put it there: a pinned
    /// record.
    #[serde(default)]
    pub held: bool,
}

impl FoundPlace {
    /// A message in its queue, ordered by time.
    pub fn queued(queue: QueueKey, at: MessagePlace, entry: &Entry) -> FoundPlace {
        FoundPlace {
            mark: Mark { stored_ms: at.stored_ms, queue: queue.number, number: at.offset },
            queue,
            number: at.offset,
            stored_ms: at.stored_ms,
            wait: None,
            position: at.position,
            length: at.length,
            tag_hash: entry.tag_hash,
            order_hash: entry.order_hash,
            held: entry.is_pinned,
        }
    }

    /// A delayed message or a half message.
    pub(crate) fn waiting(number: u64, stored_ms: u64, wait: Wait, message: &Pending) -> FoundPlace {
        let queue = queue_of(message);
        let at = MessagePlace::of(number, stored_ms, &message.entry);
        FoundPlace { wait: Some(wait), held: false, ..FoundPlace::queued(queue, at, &message.entry) }
    }
}

/// The condition of a search in a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum By {
    /// A message id.
    Id {
        /// As the client wrote it.
        id: String,
        /// The id as 128 bits, as used for deduplication.
        dedup: u128,
        /// The hash in the key index, for ids without a time and for messages that are not visible yet.
        hash: u64,
        /// The second in which the id was created, in milliseconds since 1970, if the id contains it.
        born_ms: Option<u64>,
        /// The number of its half message, if the caller knows it. An open transaction can outlast its rows in the key index.
        /// A node of an older version ignores the number.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        half: Option<u64>,
    },
    /// One of the message's keys.
    Key {
        /// As the client wrote it.
        key: String,
        /// Its hash.
        hash: u64,
    },
    /// The newest message of a key in a compacted topic.
    NewestOfKey {
        /// As the client wrote it.
        key: String,
        /// Its 128-bit hash.
        hash: u128,
    },
    /// The time at which it was stored: from the first to the second, both inclusive, in milliseconds since 1970.
    Time(u64, u64),
    /// Like [`By::Time`], for the messages of one lite topic.
    LiteTopic {
        /// The lite topic's name.
        name: String,
        /// Its hash.
        hash: u64,
        /// The first time, in milliseconds since 1970.
        from_ms: u64,
        /// The last time, in milliseconds since 1970.
        to_ms: u64,
    },
    /// A queue, from an offset on.
    Offset {
        /// The queue's number.
        queue: u32,
        /// The offset.
        offset: u64,
    },
}

/// A search in those queues of a topic that one broker group stores.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Search {
    /// The queues, in the order in which to search them.
    pub queues: Vec<QueueKey>,
    /// The condition.
    pub by: By,
    /// The page starts after this message.
    pub after: Option<Mark>,
    /// Maximum messages of the page.
    pub limit: usize,
    /// Whether these are queues of dead letters.
    #[serde(default)]
    pub dead_letters: bool,
}

/// The result of a search in one broker group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Found {
    /// The messages, by ascending mark.
    pub places: Vec<FoundPlace>,
    /// Whether more messages follow the last one.
    pub more: bool,
    /// Whether a limit ended the search early.
    pub cut: bool,
    /// Whether the half message that [`By::Id`] names by its number was committed in the topic. A node of an older version does
    /// not say so.
    #[serde(default)]
    pub half_committed: bool,
}
