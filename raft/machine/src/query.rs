//! Queries to a Raft group's replica, and their results. They write nothing to the log.
//!
//! A result contains only what the replica has applied, so only committed data. A leader answers only when it may serve
//! (rule R8). Between nodes, queries and results are JSON; records of messages are sent beside them as raw bytes. So the
//! names in these types never change. Some are older than the project's terms: "settled" means acknowledged, "places"
//! are cursors or locations, "held" means pinned.

mod deliveries;
mod json;
mod newest;
mod pull;
mod search;
mod timers;

use serde::{Deserialize, Serialize};
use store::position::LogPosition;
use store::tables::queues::consume_queue::Entry;

use crate::catalog::StartFrom;
use crate::mirrors::handover::{DeadLetterCount, DelayedPage, HandoverQuery, QueueOwed, Taken};
use crate::names::{ConsumerGroupId, QueueKey, QueueOffset, TopicId};
use crate::request::{KeyTimes, MessageLocation, Published, QueueState};
use crate::tier::{PackObject, TierGroup};

pub use deliveries::{
    Delivery, DeliveryEventKind, DeliveryState, Failure, FailuresOf, JournalEvent, JournalFound,
};
pub use newest::{NewestFound, NewestPlace, NewestWanted};
pub use pull::{Pull, Pulled, PulledPlaces, Read};
pub use search::{By, Found, FoundPlace, Mark, Search, Wait};
pub use timers::{TimerPlace, TimersFound, TimersWanted};

/// The location of a message in its queue and in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessagePlace {
    /// Its offset in the queue.
    pub offset: u64,
    /// Log time at which it was stored, in milliseconds since 1970.
    pub stored_ms: u64,
    /// Where its record starts in the group's log.
    #[serde(with = "as_number")]
    pub position: LogPosition,
    /// How many bytes the record has.
    pub length: u32,
}

impl MessagePlace {
    pub(crate) fn of(offset: u64, stored_ms: u64, entry: &Entry) -> MessagePlace {
        MessagePlace { offset, stored_ms, position: entry.position, length: entry.length }
    }
}

/// The offsets of a queue, and the cursor of a consumer group in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePlace {
    /// The offsets. If the consumer group has no cursor, its offsets are the queue's first, or those of the given start.
    pub state: QueueState,
    /// Whether the consumer group has a cursor in the queue: it has received from it, or its offset was set.
    pub begun: bool,
}

/// The progress of a consumer group in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CursorPlace {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// Its first unread offset.
    pub next: u64,
    /// The unacked offsets below that, ascending.
    pub unacked: Vec<u64>,
    /// The retried dead letters, which no commit may erase, ascending. Each is unacked or unread.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retried: Vec<u64>,
}

impl CursorPlace {
    /// The length of its longer list, which counts towards the size of an answer.
    pub fn listed(&self) -> usize {
        self.unacked.len().max(self.retried.len())
    }

    /// The highest offset of a retried dead letter that is unread.
    pub fn last_unread_retry(&self) -> Option<u64> {
        self.retried.last().copied().filter(|last| *last >= self.next)
    }
}

/// A half message whose transaction is open, or expired recently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPlace {
    /// Identifies the transaction in its broker group.
    pub number: u64,
    /// The topic's number.
    pub topic: u32,
    /// The id that its end must name. A node of version 0.2.0 does not send it.
    #[serde(default)]
    pub id: Option<u128>,
    /// The location of its message. The offset has no meaning yet.
    pub message: MessagePlace,
    /// Number of transaction checks.
    pub checks: u32,
    /// Log time of the next transaction check, in milliseconds since 1970. `None` if the transaction expired.
    pub next_check_ms: Option<u64>,
    /// Log time at which it expired, in milliseconds since 1970.
    pub given_up_ms: Option<u64>,
}

/// The header of the frame that contains a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameFacts {
    /// The index of the entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The node that led the term.
    pub leader: u64,
    /// The leader's clock, in milliseconds since 1970.
    #[serde(rename = "stamp_ms")]
    pub log_time_ms: u64,
}

/// The unacked messages of a consumer group from before a spread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnackedCount {
    /// The most messages that can lie between its cursor and the end that each queue had when the spread started.
    pub messages: u64,
    /// Whether it has a cursor in one of the queues.
    pub begun: bool,
}

/// A message that was found by its id in the deduplication window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownMessage {
    /// Its queue, or its later queue if it is not visible yet.
    pub queue: QueueKey,
    /// Its offset, or the number of a delayed message or half message.
    pub number: u64,
    /// Whether it is delayed, or in an open transaction.
    pub waits: bool,
    /// See [`crate::request::PublishOptions::content`].
    #[serde(default)]
    pub content: u32,
}

impl From<KnownMessage> for Published {
    fn from(known: KnownMessage) -> Published {
        let place = match known.waits {
            false => MessageLocation::Queued(QueueOffset(known.number)),
            true => MessageLocation::Waiting(known.number),
        };
        Published { queue: known.queue, place, duplicate: true }
    }
}

/// A query to a Raft group. It writes nothing to the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Query {
    /// The next messages of a queue.
    Pull(Pull),
    /// The next messages of several queues. Needs [`crate::features::FeatureLevel::SHARED_READS`].
    Read(Read),
    /// The index of the last entry that the leader has applied, as an [`Answer::Offset`]. Needs
    /// [`crate::features::FeatureLevel::SHARED_READS`].
    Applied,
    /// The offsets of queues, and the cursors of a consumer group there.
    Places {
        /// The queues.
        queues: Vec<QueueKey>,
        /// The consumer group, if its cursors are wanted.
        consumer: Option<ConsumerGroupId>,
        /// The start of that group, if its lag is wanted. Then the queues are those of one topic, and the first one also counts the
        /// unacked messages of the lite topics. Version 0.2.0 ignores this.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        start: Option<StartFrom>,
    },
    /// Some pairs of a consumer group and a topic with a cursor, ascending. Needs
    /// [`crate::features::FeatureLevel::SUBSCRIPTIONS`].
    Subscriptions {
        /// Only those after this one.
        after: (ConsumerGroupId, TopicId),
        /// Maximum number.
        max: usize,
    },
    /// The cursors of consumer groups in queues, with their unacked offsets. Needs
    /// [`crate::features::FeatureLevel::MIRRORS`].
    Cursors {
        /// The queues.
        queues: Vec<QueueKey>,
        /// The consumer groups.
        consumers: Vec<ConsumerGroupId>,
    },
    /// Which of these copies the broker group has sealed. Needs [`crate::features::FeatureLevel::MIRRORS`].
    Sealed {
        /// The copies.
        topics: Vec<TopicId>,
    },
    /// For the promotion of a copy.
    Handover(HandoverQuery),
    /// The first offset that was stored at a time or later.
    OffsetAt {
        /// The queue.
        queue: QueueKey,
        /// The time, in milliseconds since 1970.
        time_ms: u64,
    },
    /// Open transactions.
    Transactions {
        /// Maximum number.
        max: usize,
    },
    /// Delayed messages.
    Timers(TimersWanted),
    /// Messages by id, key, time or offset.
    Find(Search),
    /// The newest messages of a topic.
    Newest(NewestWanted),
    /// The frame of a record. For a pinned record it can also be the frame that put the message into its queue.
    Frame {
        /// The record's position in the log.
        position: u64,
        /// To get that frame: the queue, and when the message was added to it, in milliseconds since 1970.
        #[serde(default)]
        put: Option<(QueueKey, u64)>,
    },
    /// Events of a message in the delivery journal.
    Journal {
        /// Its queue.
        queue: QueueKey,
        /// Its offset.
        offset: u64,
        /// Only events of this consumer group.
        consumer: Option<ConsumerGroupId>,
        /// Only events since this time, in milliseconds since 1970.
        since_ms: u64,
    },
    /// The failures of messages. Needs [`crate::features::FeatureLevel::FAILURE_REASONS`].
    Failures(Vec<FailuresOf>),
    /// The state of a message for a consumer group.
    Delivery {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The message's queue.
        queue: QueueKey,
        /// Its offset.
        offset: u64,
        /// Hash of its message group, 0 for none.
        order_hash: u64,
    },
    /// The unacked messages of consumer groups from before a spread.
    Unsettled {
        /// The topic.
        topic: TopicId,
        /// The generation of the spread.
        generation: u32,
        /// The consumer groups.
        consumers: Vec<ConsumerGroupId>,
    },
    /// Which of these message ids the broker group has, after it has fenced its queues for the spread. From then on it
    /// accepts no message that was sent before the spread.
    Known {
        /// The topic.
        topic: TopicId,
        /// The generation of the spread.
        generation: u32,
        /// The answer also needs a [`crate::command::Command::FenceGrowth`] for this many queues. 0: it needs none.
        #[serde(default)]
        queues: u32,
        /// Message ids, each with its deduplication window: see [`crate::request::PublishOptions`].
        ids: Vec<(u128, Option<u64>)>,
        /// The business keys among them that count only by the rules for a send here. A caller must name a key if it drops a message
        /// because of the answer. Older nodes ignore this.
        #[serde(default)]
        held: Vec<(u128, KeyTimes)>,
    },
    /// Makes the leader propose nothing for a while. The answer is an [`Answer::Offset`]: the index of its last entry, which is
    /// committed. Needs [`crate::features::FeatureLevel::BACKUP_CUT`].
    Pause,
    /// Ends a [`Query::Pause`]. The answer is an [`Answer::Offset`] without a meaning.
    Resume,
    /// The last lease of a message. Needs [`crate::features::FeatureLevel::POP`].
    Lease {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
        /// The offset there.
        offset: u64,
    },
    /// Whether a consumer group's last read of a queue was a pull. Needs [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
    IsPulled {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
    },
    /// How many messages that a consumer group has read and not acknowledged a reset would skip. The answer is an
    /// [`Answer::Offset`] with that number. Needs [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
    Skips {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// The queue.
        queue: QueueKey,
        /// The offset that the reset would set.
        next: u64,
        /// The start that the reset names. `None`: it names that offset.
        start: Option<StartFrom>,
    },
    /// The records at these offsets, also of retained messages. Needs [`crate::features::FeatureLevel::OWN_JOBS`].
    Records(Vec<(QueueKey, u64)>),
    /// The state of tiered storage. Needs [`crate::features::FeatureLevel::TIER`].
    Tier,
    /// Packs by number, with the names of their objects. Needs [`crate::features::FeatureLevel::TIER`].
    Packs {
        /// Only those after this number.
        after: u64,
        /// Maximum number.
        max: usize,
    },
}

/// The result of a [`Query`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// To [`Query::Pull`].
    Pulled(PulledPlaces),
    /// To [`Query::Read`], by the number of the queue. Queues for which the limits had no room are left out.
    Read(Vec<(u32, PulledPlaces)>),
    /// To [`Query::Places`], one for each queue.
    Places(Vec<QueuePlace>),
    /// To [`Query::Subscriptions`]. Fewer than the maximum: there are no others.
    Subscriptions(Vec<(ConsumerGroupId, TopicId)>),
    /// To [`Query::Lease`]: its number and its revision. `None` if the message was not delivered, or is acknowledged.
    Lease(Option<(u64, u32)>),
    /// To [`Query::IsPulled`]. `None` if the consumer group has no cursor there.
    IsPulled(Option<bool>),
    /// To [`Query::Records`], for its first offsets: as many as fit into an answer. `None` for a message that is gone.
    Records(Vec<Option<MessagePlace>>),
    /// To [`Query::Cursors`]: one for each cursor.
    Cursors(Vec<CursorPlace>),
    /// To [`Query::OffsetAt`].
    Offset(u64),
    /// To [`Query::Transactions`].
    Transactions(Vec<TransactionPlace>),
    /// To [`Query::Timers`].
    Timers(TimersFound),
    /// To [`Query::Find`].
    Found(Found),
    /// To [`Query::Newest`].
    Newest(NewestFound),
    /// To [`Query::Frame`]; `None` if the log was purged.
    Frame(Option<FrameFacts>),
    /// To [`Query::Journal`].
    Journal(JournalFound),
    /// To [`Query::Failures`], for its first messages: as many as fit into an answer. The oldest failure of each comes first.
    Failures(Vec<Vec<Failure>>),
    /// To [`Query::Delivery`].
    Delivery(DeliveryState),
    /// To [`Query::Unsettled`], one for each consumer group; `None` if the queues here are not fenced for the spread
    /// yet.
    Unsettled(Option<Vec<UnackedCount>>),
    /// To [`Query::Known`], one for each id; `None` if the queues here are not fenced yet.
    Known(Option<Vec<Option<KnownMessage>>>),
    /// To [`Query::Sealed`].
    Sealed(Vec<TopicId>),
    /// To [`HandoverQuery::Owed`], one for each queue.
    Owed(Vec<QueueOwed>),
    /// To [`HandoverQuery::DeadLetters`].
    DeadLetterCounts(Vec<DeadLetterCount>),
    /// To [`HandoverQuery::Delayed`].
    Delayed(DelayedPage),
    /// To [`HandoverQuery::Starts`], [`HandoverQuery::Lacking`], [`HandoverQuery::Skipped`], [`HandoverQuery::Repeated`],
    /// [`HandoverQuery::SkippedAfterSeal`] and [`HandoverQuery::Subscribes`], one for each queue, cursor or consumer group.
    Numbers(Vec<u64>),
    /// To [`HandoverQuery::Taken`], one for each queue.
    Taken(Vec<Option<Taken>>),
    /// To [`Query::Tier`]; `None` if there are neither tiered topics nor packs.
    Tier(Option<TierGroup>),
    /// To [`Query::Packs`]. Fewer than the maximum: there are no others.
    Packs(Vec<PackObject>),
}

/// Serializes a position as its number.
mod as_number {
    use serde::{Deserialize, Deserializer, Serializer};
    use store::position::LogPosition;

    pub(super) fn serialize<S: Serializer>(position: &LogPosition, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(position.0)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<LogPosition, D::Error> {
        u64::deserialize(from).map(LogPosition)
    }
}
