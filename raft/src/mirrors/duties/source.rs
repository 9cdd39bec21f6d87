//! How a node reads the source of a mirror. The binary implements it with the client of the public port, so that this
//! crate needs neither.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::command::{Due, MirroredMessage};
use machine::handover::{GroupKeeping, LeftBehind};
use machine::mirrors::{NewMirror, Original};
use machine::names::{ClusterId, QueueKey, TopicId};
use machine::request::NewConsumerGroup;

/// Reads other clusters. An error is a sentence for people. Only the source itself may answer calls other than
/// [`MirrorClient::describe`]: [`NewMirror::check_source`].
pub trait MirrorClient: Send + Sync {
    /// The source, with its topics and consumer groups that match the names in `link`.
    fn describe<'a>(&'a self, link: &'a NewMirror) -> BoxFuture<'a, Result<SourceFacts, String>>;

    /// Reads messages from queues: one result for each, in order. Waits for a moment if there are none. With `max_bytes`
    /// 0 it returns only where the queues end, at once.
    fn read<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
        max_bytes: u64,
    ) -> BoxFuture<'a, Result<Vec<QueueRead>, String>>;

    /// The cursors in these queues, of the consumer groups that match the names in `link`, and the starts of those in
    /// `starts_of`.
    fn cursors<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
        starts_of: &'a [String],
    ) -> BoxFuture<'a, Result<SourceProgress, String>>;

    /// Everything that the source owes for the topics of these queues, as of now.
    fn inventory<'a>(
        &'a self,
        link: &'a NewMirror,
        queues: &'a [SourceQueue],
    ) -> BoxFuture<'a, Result<Inventory, String>>;

    /// The next delayed messages of a queue of the inventory. `last` is from the previous answer, or zeros.
    fn delayed<'a>(
        &'a self,
        link: &'a NewMirror,
        queue: &'a SourceQueue,
        last: (u64, u64),
    ) -> BoxFuture<'a, Result<SourceDelayed, String>>;

    /// Makes a retry of the source refer to the copy of its original, if that is below the end of a queue in `shared`. Returns the
    /// name of the original's topic; empty if it names none.
    fn adopt_retry(
        &self,
        link: &NewMirror,
        shared: &[(QueueKey, u64)],
        message: &mut MirroredMessage,
    ) -> Result<String, String>;

    /// For a retry in this cluster, the name of its original's topic, and the id of that topic if the retry names a message.
    fn retry_origin(&self, record: &Bytes) -> Result<(String, Option<TopicId>), String>;
}

/// A source and what a mirror copies from it.
#[derive(Clone, Debug)]
pub struct SourceFacts {
    /// Its id.
    pub cluster: ClusterId,
    /// Its name, for people.
    pub name: String,
    /// The topics to copy.
    pub topics: Vec<Original>,
    /// Topics that cannot be copied, each with the reason.
    pub refused: Vec<(String, String)>,
    /// The consumer groups whose cursors to copy.
    pub groups: Vec<NewConsumerGroup>,
    /// The names of those whose settings the source does not state. A guess only serves to create a consumer group.
    pub guessed_groups: BTreeSet<String>,
    /// Their keeping, by name. Older versions name none.
    pub keeping: BTreeMap<String, GroupKeeping>,
    /// Delayed messages and open transactions at the source. They are in no queue yet, so they are lost with it. `None`: the
    /// user may not know.
    pub waiting: Option<u64>,
    /// `None`: the source is no LedgerMQ, so copies do not follow its settings.
    pub retentions: Option<Retentions>,
}

/// How long a source keeps messages.
#[derive(Clone, Debug, Default)]
pub struct Retentions {
    /// For topics without a time of their own, in milliseconds. Older versions do not report it.
    pub default_ms: Option<u64>,
    /// `retention_ms` and `retention_bytes` of each topic.
    pub topics: BTreeMap<String, (Option<u64>, Option<u64>)>,
}

/// A queue of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceQueue {
    /// The name of its topic.
    pub topic: String,
    /// The topic's number at the source.
    pub original: u32,
    /// The queue's number.
    pub queue: u32,
    /// The first offset to read.
    pub offset: u64,
}

/// What was read from a queue.
#[derive(Clone, Debug, Default)]
pub struct QueueRead {
    /// The first offset that retention has not deleted there.
    pub first: u64,
    /// Where the queue ends there.
    pub end: u64,
    /// The offset to continue from.
    pub next: u64,
    /// The messages, by ascending offset.
    pub messages: Vec<MirroredMessage>,
    /// The offsets of intact messages that this cluster cannot store, each with the reason.
    pub left_out: Vec<(u64, String)>,
    /// How long ago the first of them was stored, by the clock of the source.
    pub age_ms: u64,
    /// The number of queues that the topic has there.
    pub topic_queues: u32,
    /// See [`machine::mirrors::QueueHistory::history`]. 0: the source names none.
    pub history: u64,
    /// Why the queue cannot be read, if so.
    pub refusal: Option<String>,
}

impl QueueRead {
    /// The offsets from `from` on that this read passes because the source has deleted them, ascending. A source finds `first` apart
    /// from the messages, so some of those can be below it. A new copy begins where the source does, and has no gap before that.
    pub(super) fn gaps(&self, from: u64) -> Vec<Range<u64>> {
        let end = self.first.min(self.next);
        if self.refusal.is_some() || end <= from {
            return Vec::new();
        }
        let copied = self.messages.iter().map(|message| message.offset);
        let left_out = self.left_out.iter().map(|(offset, _)| *offset);
        let found: BTreeSet<u64> = copied.chain(left_out).filter(|it| (from..end).contains(it)).collect();
        let (mut gaps, mut start) = (Vec::new(), from);
        for offset in found.into_iter().chain([end]) {
            if start > 0 && start < offset {
                gaps.push(start..offset);
            }
            start = offset.saturating_add(1);
        }
        gaps
    }

    /// Adds messages, each with its offset. One that cannot be copied stops its queue, and no other: the messages before it
    /// are copied first, and then the queue is refused.
    pub fn fill<E: Display>(
        &mut self,
        topic: &str,
        messages: impl IntoIterator<Item = (u64, Result<MirroredMessage, E>)>,
    ) {
        for (offset, message) in messages {
            match message {
                Ok(message) => self.messages.push(message),
                Err(_) if !self.messages.is_empty() => {
                    self.next = offset;
                    return;
                }
                Err(error) => {
                    let why =
                        format!("the message at offset {offset} of topic {topic} cannot be copied: {error}");
                    self.refusal = Some(why);
                    return;
                }
            }
        }
    }
}

/// The cursor of a consumer group at the source.
#[derive(Clone, Debug)]
pub struct SourceCursor {
    /// The name of the consumer group.
    pub group: String,
    /// The name of the topic.
    pub topic: String,
    /// The queue's number.
    pub queue: u32,
    /// The first unread offset.
    pub next: u64,
    /// The unacked offsets below it, ascending.
    pub unacked: Vec<u64>,
    /// Those of them that are retried dead letters.
    pub retried: Vec<u64>,
}

/// The progress of consumer groups in some queues of the source.
#[derive(Clone, Debug, Default)]
pub struct SourceProgress {
    /// The cursors.
    pub cursors: Vec<SourceCursor>,
    /// Where consumer groups start without a cursor.
    pub starts: Vec<SourceCursor>,
    /// By topic and queue: the offset below which the messages have expired or are deleted, if there are any.
    pub lapsed: BTreeMap<(String, u32), u64>,
    /// The names of a consumer group and a topic, if the source keeps messages before the start of that consumer group.
    pub skips: BTreeSet<(String, String)>,
    /// Consumer groups that are known to have no other cursors in the queues, and whose cursors name only existing messages.
    pub exact: Vec<String>,
    /// The topics that the source refuses to read, each with the reason. The other fields say nothing about their queues.
    pub refused: BTreeMap<String, String>,
    /// Whether some queues of the other topics may not have been read.
    pub is_partial: bool,
    /// Whether a cursor with [`crate::limits::MIRROR_UNACKED_CUT`] unacked messages may have more, and later progress.
    pub may_be_cut: bool,
}

/// Everything that a source owes for some topics.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// The queues of the topics.
    pub queues: Vec<OwedQueue>,
    /// The queues with unfinished retries of RocketMQ 4. They can be of any topic.
    pub retries: Vec<OwedRetries>,
    /// The rest, which cannot be copied.
    pub left_behind: Vec<LeftBehind>,
}

impl Inventory {
    /// An inventory with only the ends of queues, from [`MirrorClient::read`].
    pub fn of_ends(queues: &[SourceQueue], reads: Vec<QueueRead>) -> Inventory {
        let mut inventory = Inventory::default();
        for (queue, read) in queues.iter().zip(reads) {
            match read.refusal {
                Some(why) => inventory.left_behind.push(LeftBehind::unknown(&queue.topic, why)),
                None => inventory.queues.push(OwedQueue {
                    queue: queue.clone(),
                    end: read.end,
                    delayed: 0,
                    timers_changed_at: None,
                    position: 0,
                    kept_from: None,
                }),
            }
        }
        inventory
    }
}

/// A queue of the source at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwedQueue {
    /// The queue, with the first offset that is needed.
    pub queue: SourceQueue,
    /// Where it ends.
    pub end: u64,
    /// The delayed messages that will follow.
    pub delayed: u64,
    /// See [`machine::handover::QueueOwed::timers_changed_at`]. `None`: the source does not say.
    pub timers_changed_at: Option<u64>,
    /// See [`machine::handover::QueueOwed::position`]. 0: the source does not say.
    pub position: u64,
    /// The first offset that the copy must still have. `None`: the source does not say.
    pub kept_from: Option<u64>,
}

impl OwedQueue {
    /// Where it ends once all delayed messages are due. Only producers change this.
    pub fn final_end(&self) -> u64 {
        self.end.saturating_add(self.delayed)
    }

    /// Whether its timers show a change since an earlier inventory. A replacement changes no count. Another node may have answered
    /// then, and have forgotten an old change in a restart. So only a change after the earlier position counts.
    pub(super) fn has_other_timers_than(&self, earlier: &OwedQueue) -> bool {
        self.timers_changed_at
            .zip(earlier.timers_changed_at)
            .is_some_and(|(now, then)| now > then.max(earlier.position))
    }
}

/// A queue of retries at the source, with the progress of their consumer group. A consumer that leases finishes them in any order.
#[derive(Clone, Debug)]
pub struct OwedRetries {
    /// The queue, with the first offset that is needed.
    pub queue: SourceQueue,
    /// The first unread offset. 0: the source does not say.
    pub unread: u64,
    /// The unacked offsets below it.
    pub unacked: BTreeSet<u64>,
}

impl OwedRetries {
    /// Whether the consumer group has not finished the retry at an offset.
    pub(super) fn is_needed(&self, offset: u64) -> bool {
        offset >= self.unread || self.unacked.contains(&offset)
    }
}

/// See [`machine::handover::DelayedPage`].
#[derive(Clone, Debug, Default)]
pub struct SourceDelayed {
    /// Where the queue ended.
    pub end: u64,
    /// The number of all its delayed messages.
    pub delayed: u64,
    /// The next ones. They have no offsets.
    pub messages: Vec<(MirroredMessage, Due)>,
    /// The last scanned timer.
    pub last: (u64, u64),
}
