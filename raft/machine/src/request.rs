//! Requests from the client edge to the cluster, and their results.
//!
//! The node finds the leader, forwards the request, waits during an election, and retries if that is safe. A request
//! ends as committed, rejected or unknown (rule R7), never as a guess.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
pub use store::tables::consumers::dead_letter::Handling;
pub use store::tables::waiting::business_key::BusinessKey;

use crate::catalog::{StartFrom, TopicType};
pub use crate::deliveries::batch_size::{BatchSize, LargeBatch};
pub use crate::key_times::KeyTimes;
use crate::names::{ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
pub use crate::queue_state::{Gone, QueueState};
pub use crate::request_error::{Rejection, RequestError};
use crate::settings::{GroupSettings, TopicSettings};

/// A message to store. The edge encodes `record` once, with [`store::record::MessageRecord::encode`].
#[derive(Clone, Debug)]
pub struct Publish {
    /// Its queue.
    pub queue: QueueKey,
    /// The broker group of the queue.
    pub group: RaftGroupId,
    /// The message id as 128 bits. A second message with the same id and content inside the deduplication window is not
    /// stored: the answer is the first one's offset.
    pub dedup: u128,
    /// The 64-bit hash of the tag, 0 for none. See [`crate::hash`].
    pub tag_hash: u64,
    /// The 64-bit hash of the message group, 0 for none.
    pub order_hash: u64,
    /// Delay, transaction, keys and the like.
    pub options: PublishOptions,
    /// The encoded record.
    pub record: Bytes,
}

impl Publish {
    /// The key and the window by which a broker group knows an earlier message that this one may repeat.
    pub fn repeat_key(&self) -> (u128, Option<u64>) {
        let by_id = (self.dedup, self.options.dedup_window_ms);
        self.options.business_key.map_or(by_id, |key| (key.hash, Some(key.window_ms)))
    }
}

/// Optional fields of a publish command. Most messages have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishOptions {
    /// Due time of a delayed message: it is not visible earlier. In log time, milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// Makes it a half message, which becomes visible when its transaction is committed. The first transaction check
    /// follows after this time, in milliseconds.
    pub check_after_ms: Option<u64>,
    /// Deduplication window of this message, in milliseconds, if it is shorter than [`crate::limits::DEDUP_WINDOW_MS`].
    pub dedup_window_ms: Option<u64>,
    /// Hashes of the keys, for searches by key.
    pub key_hashes: Vec<u64>,
    /// Hash of its lite topic's name. The message is stored in the lite topic's queue, and [`Publish::queue`] gives
    /// only the topic.
    pub lite_hash: Option<u64>,
    /// The generation of the [`crate::catalog::Mapping`] that chose the queue of its message group. For a message that
    /// [moves with a growth](PublishOptions::moves_with_growth): the number of queues that its sender knows, or 0.
    pub generation: u32,
    /// Its key in a compacted topic. `None` in other topics.
    pub compacted: Option<CompactedKey>,
    /// Makes it a repeat of another message with this key. Needs [`crate::features::FeatureLevel::BUSINESS_KEYS`].
    pub business_key: Option<BusinessKey>,
    /// It is refused if its topic has this backlog in the broker group. 0: no limit. This field and the next two need
    /// [`crate::features::FeatureLevel::WORK_QUEUES`].
    pub backlog_max: u64,
    /// The hash of its timer key, 0 for none. It replaces the delayed message of its topic that has this key.
    pub timer_key: u128,
    /// It is refused unless it replaces the delayed message with this number. 0: it need not replace one.
    pub replaces: u64,
    /// For a result of a step that has the id or the business key of one of the step's jobs: the step is refused if this message is
    /// a repeat. Needs [`crate::features::FeatureLevel::OWN_JOBS`].
    pub must_be_new: bool,
    /// A hash of its content. It repeats no message with another hash. 0: its id alone decides. Needs
    /// [`crate::features::FeatureLevel::EXACT_REPEATS`].
    pub content: u32,
    /// A second hash that a repeat of it can have: a delayed message has one with its delay, and one with its due time. 0: none.
    pub other_content: u32,
}

/// The key of a message in a compacted topic: the newest message of each key stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactedKey {
    /// The 128-bit hash of the key: see [`crate::hash`].
    pub hash: u128,
    /// Whether the message deletes the key.
    pub deletes: bool,
}

/// A committed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Published {
    /// Its queue, or its later queue if it is not visible yet. For a duplicate: the queue of the first message.
    pub queue: QueueKey,
    /// Its location there.
    pub place: MessageLocation,
    /// Whether a message with this id was already stored.
    pub duplicate: bool,
}

/// The location of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageLocation {
    /// Visible, at this offset of its queue.
    Queued(QueueOffset),
    /// Not visible yet: the number of a delayed message or a half message.
    Waiting(u64),
}

impl MessageLocation {
    /// The answer to a repeat whose first message has no known location. No message has the number 0.
    pub const FORGOTTEN: MessageLocation = MessageLocation::Waiting(0);
}

impl Published {
    /// The offset, if the message is visible.
    pub fn offset(&self) -> Option<QueueOffset> {
        match self.place {
            MessageLocation::Queued(offset) => Some(offset),
            MessageLocation::Waiting(_) => None,
        }
    }
}

/// A delayed message: the content of a recall handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timer {
    /// Its broker group.
    pub group: RaftGroupId,
    /// Its topic.
    pub topic: TopicId,
    /// Its due time, in milliseconds since 1970.
    pub due_ms: u64,
    /// Its number: see [`MessageLocation::Waiting`].
    pub number: u64,
    /// The message id, as used for deduplication.
    pub id: u128,
}

/// A half message: the content of a transaction id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// Its broker group.
    pub group: RaftGroupId,
    /// Its topic.
    pub topic: TopicId,
    /// Its number: see [`MessageLocation::Waiting`].
    pub number: u64,
    /// The message id, as used for deduplication.
    pub id: u128,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The message becomes visible.
    Commit,
    /// The message is deleted.
    Rollback,
    /// The transaction expired without an answer. The message can be inspected for a while and is then deleted.
    GiveUp,
}

/// Which messages a consumer group wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    /// All.
    All,
    /// Messages with one of these tag hashes. Sorted, each once.
    AnyOf(Vec<u64>),
    /// Messages for which this SQL92 filter is true: see [`crate::filter`]. The leader evaluates it, because the state
    /// machine does not read the log (rule R4).
    Sql(String),
}

/// Delivery rules of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicRules {
    /// The queues are priority levels, and the highest number is delivered first. The order in the receive has no
    /// effect. One of several leases goes to messages that have waited too long: see
    /// [`crate::limits::PRIORITY_WAIT_MS_MAX`].
    pub by_priority: bool,
    /// Old messages get their share of `by_priority` lease by lease. Needs [`crate::features::FeatureLevel::PRIORITY_TURNS`].
    pub in_turns: bool,
    /// Time to live: an older message is acknowledged without delivery. In milliseconds of log time. 0: no limit.
    /// A retried dead letter outlasts it.
    pub ttl_ms: u64,
    /// A redelivered message is the only one of its message group in flight, until it is acknowledged. The node sets
    /// this from [`crate::features::FeatureLevel::RETRIES`] on.
    pub lone_retries: bool,
    /// A parked or returned message is followed by those of its message group that have had no attempt, and by no others. With a
    /// single attempt, no message is followed at all. The node sets this from [`crate::features::FeatureLevel::FOLLOWERS_IN_BATCH`] on.
    pub takes_followers: bool,
    /// No message follows another one of its message group in the batch. For clients that do not process a batch in order. Needs
    /// [`crate::features::FeatureLevel::UNORDERED_BATCHES`].
    pub one_per_group: bool,
    /// From the setting of the consumer group: see [`GroupSettings::isolate_retries`].
    pub isolation: Isolation,
    /// From the size of the messages that the client has room for.
    pub size: BatchSize,
    /// The number of the call that sends the messages to the client, if it may [withdraw](ChangeKind::Withdraws) them. Otherwise 0.
    /// A later call has a higher number, and the highest bit is 0.
    pub sender: u64,
    /// The receive gets only the leases that its attempt has, and does not count as a read: it creates and moves no cursor. Needs
    /// [`crate::features::FeatureLevel::WITHDRAWALS`].
    pub only_repeats: bool,
    /// The cursors note that the consumer group receives, even if they have no message for it. Needs
    /// [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
    pub notes_read: bool,
}

/// How a retry is kept apart from other messages. If it then crashes its worker, no other message loses an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Not at all.
    #[default]
    None = 0,
    /// It is the only message of its receive. For workers that share one client id, and must not wait for each other.
    Receive = 1,
    /// Besides, its client gets no other retry from the broker group until it has answered or the lease has ended. A push consumer
    /// gets no message at all for [`crate::limits::RETRY_ALONE_MS`].
    Client = 2,
}

/// A request to lease up to `max` messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receive {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The topic.
    pub topic: TopicId,
    /// The broker group of the queues.
    pub group: RaftGroupId,
    /// The queue numbers, in the order in which to try them.
    pub queues: Vec<u32>,
    /// Maximum number of messages, unless [`BatchSize::large`] allows more.
    pub max: u16,
    /// Length of the leases.
    pub invisible_ms: u64,
    /// FIFO: in order within a message group, one batch at a time.
    pub fifo: bool,
    /// The leader renews the lease while the client is online.
    pub auto_renew: bool,
    /// Hash of the client id: the owner of the leases.
    pub client: u64,
    /// Hash of the attempt id, never 0. A repeated attempt gets the same batch again.
    pub attempt: u64,
    /// Which messages.
    pub filter: Filter,
    /// After this many failed attempts a message is moved to `dead_letters`.
    pub max_attempts: u16,
    /// Where the consumer group starts in a queue without a cursor.
    pub start: StartFrom,
    /// The queue for this consumer group's dead letters.
    pub dead_letters: QueueKey,
    /// Maximum messages of the consumer group in flight in this broker group.
    pub in_flight_max: Option<u64>,
    /// The consumer group's delivery rate in this broker group, as the nanoseconds between two deliveries. 0: no limit. Needs
    /// [`crate::features::FeatureLevel::WORK_QUEUES`].
    pub interval_ns: u64,
    /// Delivery rules of the topic.
    pub rules: TopicRules,
    /// Hashes of lite topic names. Read these lite topics instead of `queues`; the leader finds their queues.
    pub lite: Option<Vec<u64>>,
}

/// The fields that identify a lease: the content of a receipt handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Receipt {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// The broker group of the queue.
    pub group: RaftGroupId,
    /// The message.
    pub offset: QueueOffset,
    /// The number of the lease: unique and increasing for a consumer group in a queue.
    pub lease: u64,
    /// 0 for a new lease. Each change of its end gives it another one.
    pub revision: u32,
}

/// The meaning of a change of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// The message is given back, and its delivery is no attempt.
    Postpones,
    /// The attempt has failed, or the protocol does not say whether the client still works.
    Answers,
    /// The client still works on the message.
    Extends,
    /// The client has one call for both. It extends the lease, unless that ends sooner than before.
    Moves,
    /// As `Postpones`, for a message that its node could not send. It is refused unless one [`TopicRules::sender`] alone has got the
    /// lease, because another call may have sent the message. Needs [`crate::features::FeatureLevel::WITHDRAWALS`].
    Withdraws,
    /// As `Withdraws`, but refused only if a later [`TopicRules::sender`] than this one has got the lease.
    WithdrawsUpTo(u64),
    /// As `Postpones`, in a topic with this time to live in milliseconds. The pause ends when the message expires, if that is sooner.
    PostponesWithin(u64),
    /// As `PostponesWithin`, but the attempt has failed. The client must be known to work on the message no longer.
    FailsWithin(u64),
}

/// The result of sending a dead letter again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResendResult {
    /// It was appended to its original queue.
    Resent {
        /// That queue.
        queue: QueueKey,
        /// Its offset there.
        offset: QueueOffset,
    },
    /// It was already sent again earlier, so it is not sent a second time.
    Already {
        /// Its original queue.
        queue: QueueKey,
        /// Its new offset there.
        offset: QueueOffset,
    },
    /// The dead letter does not exist, or its original queue is unknown.
    Unknown,
    /// Its original topic was deleted.
    TopicGone,
    /// Its original topic is compacted: the old value would replace the newest one of its key.
    Compacted,
    /// It was discarded, now or earlier.
    Discarded,
    /// Its consumer group leases no messages from its original queue, so it cannot get this one there.
    NotLeasing,
    /// Its consumer group has too many unacknowledged messages in that queue.
    Full,
    /// Its time to live has ended, so it would not be delivered.
    Expired,
    /// Its consumer group has leased from its original queue, but has no subscription there now. Unlike after
    /// [`ResendResult::NotLeasing`], a copy in the topic of its retries would reach no consumer.
    Unsubscribed,
}

/// A request for a list of dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLettersWanted {
    /// The broker group of the queue.
    pub group: RaftGroupId,
    /// The queue of dead letters.
    pub queue: QueueKey,
    /// The first offset.
    pub from: u64,
    /// Maximum number, at most [`crate::limits::DEAD_LETTERS_PAGE_MAX`].
    pub max: usize,
    /// Whether to return the records.
    pub with_records: bool,
}

/// A message that a consumer group could not process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The queue of dead letters.
    pub queue: QueueKey,
    /// Its offset there.
    pub offset: QueueOffset,
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// Its original queue.
    pub from: QueueKey,
    /// Its offset there.
    pub from_offset: QueueOffset,
    /// Number of attempts.
    pub attempts: u16,
    /// Log time at which it became a dead letter, in milliseconds since 1970.
    pub dead_lettered_ms: u64,
    /// If it was sent again: its new offset in the original queue, and the time, in milliseconds since 1970.
    pub resent: Option<(QueueOffset, u64)>,
    /// How it was handled. It is set together with `resent`, also if the dead letter was discarded.
    pub handling: Option<Handling>,
    /// The record as it was published. Empty if it was not requested or is deleted.
    pub record: Bytes,
}

impl DeadLetter {
    /// Whether it was published to the dead letters, and not sent again. Only its record has its topic and its attempts.
    pub fn is_copy(&self) -> bool {
        (self.from, self.from_offset) == (self.queue, self.offset)
    }
}

/// A leased message.
#[derive(Clone, Debug)]
pub struct Delivered {
    /// The receipt that acknowledges it.
    pub receipt: Receipt,
    /// The number of this attempt, from 1. A postponed delivery does not count.
    pub attempt: u16,
    /// Log time at which the lease ends, in milliseconds since 1970.
    pub lease_until_ms: u64,
    /// Log time at which the message was stored, in milliseconds since 1970.
    pub stored_ms: u64,
    /// The record as it was published.
    pub record: Bytes,
    /// Whether this node has compared its checksum, while it read the record from its disk.
    pub is_checked: bool,
}

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTopic {
    /// Its name. The caller has checked it.
    pub name: String,
    /// Which messages it accepts.
    pub kind: TopicType,
    /// Number of queues.
    pub queues: u32,
    /// If the topic exists, return it instead of an error.
    pub if_not_exists: bool,
    /// Other settings.
    #[serde(default, skip_serializing_if = "TopicSettings::is_empty")]
    pub settings: TopicSettings,
}

/// A consumer group to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewConsumerGroup {
    /// Its name. The caller has checked it.
    pub name: String,
    /// FIFO: in order within a message group.
    pub fifo: bool,
    /// Maximum attempts before a message becomes a dead letter.
    pub max_attempts: u16,
    /// Where it starts in a queue without a cursor.
    pub start: StartFrom,
    /// If the consumer group exists, return it instead of an error.
    pub if_not_exists: bool,
    /// Other settings.
    #[serde(default, skip_serializing_if = "GroupSettings::is_empty")]
    pub settings: GroupSettings,
}
