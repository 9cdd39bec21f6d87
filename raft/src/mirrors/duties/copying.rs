//! How far a mirror is in a broker group: which messages were read and are being appended, and where each queue continues.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use machine::command::MirrorAppend;
use machine::names::{QueueKey, TopicId};
use tokio::time::Instant;

use super::reports::CopyReport;
use super::source::{QueueRead, SourceQueue};
use crate::clock;
use crate::limits::MIRROR_QUEUES_AT_ONCE;

/// Pause after an error, and between looks at a mirror without queues here.
pub(super) const REST: Duration = Duration::from_secs(1);

/// The progress of a mirror in a broker group.
#[derive(Default)]
pub(super) struct Copying {
    /// The messages that were read, and are appended next.
    read: BTreeMap<QueueKey, ReadMessages>,
    /// The queues with messages that are being appended.
    ahead: BTreeMap<QueueKey, Ahead>,
    /// Queues with a failed append. Their later messages are dropped. When all of their appends have ended, they are read again from
    /// the end of the copy.
    lost: BTreeSet<QueueKey>,
    /// How far each queue is.
    reports: BTreeMap<QueueKey, CopyReport>,
    /// Queues that cannot go on at the moment. The others do, and these are tried again at that time.
    resting: BTreeMap<QueueKey, Instant>,
    /// Number of reads. The queues take turns to be the first.
    turn: usize,
}

pub(super) struct ReadMessages {
    pub append: MirrorAppend,
    /// Messages before, between or after them that the source has deleted.
    pub missed: u64,
}

/// Messages of a queue that are being appended.
#[derive(Default)]
struct Ahead {
    /// The offset after them: the source is read from there on.
    end: u64,
    /// Their number, with the offsets that have none.
    offsets: u64,
    /// The number of appends.
    appends: usize,
}

/// The appends that have not ended.
pub(super) type Appends<'a> = FuturesUnordered<BoxFuture<'a, Appended>>;

/// The end of an append.
pub(super) struct Appended {
    /// For each queue the number of offsets, and how many of them the source has deleted.
    pub queues: BTreeMap<QueueKey, (u64, u64)>,
    pub failed: Failed,
}

/// Queues whose messages were not appended, each with the reason, unless only the queue did not end where it should.
pub(super) type Failed = BTreeMap<QueueKey, Option<String>>;

impl Copying {
    /// Waits for some work, and notes meanwhile which appends end.
    pub async fn meanwhile<T>(
        &mut self,
        appends: &mut Appends<'_>,
        report: &impl Fn(&Copying),
        work: impl Future<Output = T>,
    ) -> T {
        tokio::pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                Some(done) = appends.next(), if !appends.is_empty() => {
                    self.appended(done);
                    report(self);
                }
            }
        }
    }

    /// Chooses the queues to read now. Forgets those that are not in `all`.
    pub fn next_queues(&mut self, mut all: Vec<(QueueKey, SourceQueue)>) -> Vec<(QueueKey, SourceQueue)> {
        let keys: BTreeSet<QueueKey> = all.iter().map(|(key, _)| *key).collect();
        self.reports.retain(|key, _| keys.contains(key));
        for key in keys {
            self.reports.entry(key).or_default();
        }
        let now = Instant::now();
        self.resting.retain(|_, until| *until > now);
        self.lost.retain(|key| self.ahead.contains_key(key));
        all.retain(|(key, _)| !self.resting.contains_key(key) && !self.lost.contains(key));
        self.turn = self.turn.wrapping_add(1);
        let step = if all.len() <= MIRROR_QUEUES_AT_ONCE { 1 } else { MIRROR_QUEUES_AT_ONCE };
        let first = self.turn.wrapping_mul(step) % all.len().max(1);
        all.rotate_left(first);
        all.truncate(MIRROR_QUEUES_AT_ONCE);
        all
    }

    /// The queues with the offsets to read from. `end`: where a copy ends.
    pub fn wanted(
        &self,
        queues: Vec<(QueueKey, SourceQueue)>,
        end: impl Fn(QueueKey) -> u64,
    ) -> (Vec<QueueKey>, Vec<SourceQueue>) {
        let from = |key: QueueKey| self.ahead.get(&key).map_or_else(|| end(key), |ahead| ahead.end);
        queues.into_iter().map(|(key, queue)| (key, SourceQueue { offset: from(key), ..queue })).unzip()
    }

    /// Keeps what was read from queues for the next append.
    pub fn take_all(
        &mut self,
        keys: &[QueueKey],
        wanted: &[SourceQueue],
        found: Result<Vec<QueueRead>, String>,
    ) -> Result<(), String> {
        let found = found?;
        if found.len() != wanted.len() {
            return Err("the source answered for other queues".to_owned());
        }
        for ((key, wanted), found) in keys.iter().zip(wanted).zip(found) {
            self.take(*key, wanted, found);
        }
        Ok(())
    }

    /// Notes why nothing was read.
    pub fn note_error(&mut self, keys: &[QueueKey], why: &str) {
        for key in keys {
            self.reports.entry(*key).or_default().error = Some(why.to_owned());
        }
    }

    /// Keeps what was read from a queue, unless the messages before it were not appended.
    fn take(&mut self, key: QueueKey, wanted: &SourceQueue, read: QueueRead) {
        if self.lost.contains(&key) {
            return;
        }
        let (from, gaps) = (wanted.offset, read.gaps(wanted.offset));
        let report = self.reports.entry(key).or_default();
        report.error = if read.refusal.is_some() {
            read.refusal
        } else if !is_ordered(from, &read) {
            let (queue, topic) = (key.number, &wanted.topic);
            Some(format!("the source answered with wrong offsets for queue {queue} of topic {topic}"))
        } else {
            let unappended = self.ahead.get(&key).map_or(0, |ahead| ahead.offsets);
            report.behind = Some(read.end.saturating_sub(from) + unappended);
            report.read_ms = Some(clock::now_ms());
            if read.end <= from || !read.messages.is_empty() {
                report.behind_ms = read.age_ms;
            }
            (read.end < from).then(|| {
                format!(
                    "queue {} of topic {} ends at {} at the source, and here at {from}: the source has lost messages. \
                     Promote the topic with --now, or save it with `ledgermq topic export` and delete it to copy it again",
                    key.number, wanted.topic, read.end
                )
            })
        };
        if report.error.is_some() {
            self.resting.insert(key, Instant::now() + REST);
        } else if read.next > from {
            let missed: u64 = gaps.iter().map(|gap| gap.end - gap.start).sum();
            if missed > 0 {
                tracing::warn!(
                    topic = wanted.topic,
                    queue = key.number,
                    messages = missed,
                    "the source deleted messages before they were copied"
                );
            }
            let append = MirrorAppend { expected: from, end: read.next, messages: read.messages };
            self.read.insert(key, ReadMessages { append, missed });
        }
    }

    /// The messages to append now. They count as being appended from here on.
    pub fn next_append(&mut self) -> BTreeMap<QueueKey, ReadMessages> {
        let read = std::mem::take(&mut self.read);
        for (key, ReadMessages { append, .. }) in &read {
            let ahead = self.ahead.entry(*key).or_default();
            ahead.end = append.end;
            ahead.offsets += append.end - append.expected;
            ahead.appends += 1;
        }
        read
    }

    /// Notes the end of an append.
    pub fn appended(&mut self, Appended { queues, mut failed }: Appended) {
        for (key, (offsets, missed)) in queues {
            let report = self.reports.entry(key).or_default();
            match failed.remove(&key) {
                None => {
                    report.missed = report.missed.saturating_add(missed);
                    report.behind = report.behind.map(|behind| behind.saturating_sub(offsets));
                }
                Some(why) => {
                    if why.is_some() {
                        self.resting.insert(key, Instant::now() + REST);
                        report.error = why;
                    }
                    self.lost.insert(key);
                }
            }
            if let Some(ahead) = self.ahead.get_mut(&key) {
                ahead.offsets = ahead.offsets.saturating_sub(offsets);
                ahead.appends = ahead.appends.saturating_sub(1);
                if ahead.appends == 0 {
                    self.ahead.remove(&key);
                }
            }
        }
    }

    /// How far each copy is.
    pub fn by_topic(&self) -> BTreeMap<TopicId, CopyReport> {
        let mut topics: BTreeMap<TopicId, CopyReport> = BTreeMap::new();
        for (key, report) in &self.reports {
            topics.entry(key.topic).and_modify(|sum| sum.add(report)).or_insert_with(|| report.clone());
        }
        topics
    }
}

/// Whether the offsets of an answer ascend from `from` on, and stay in the range that clients know. No command can have others.
pub(super) fn is_ordered(from: u64, read: &QueueRead) -> bool {
    let after = read
        .messages
        .iter()
        .try_fold(from, |next, message| (message.offset >= next).then_some(message.offset.saturating_add(1)));
    let is_known = |offset: u64| i64::try_from(offset).is_ok();
    after.is_some_and(|after| after <= read.next.max(from)) && is_known(read.next) && is_known(read.end)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::command::MirroredMessage;

    use super::*;

    fn queue(number: u32) -> (QueueKey, SourceQueue) {
        let wanted = SourceQueue { topic: "orders".into(), original: 7, queue: number, offset: 5 };
        (QueueKey { topic: TopicId(1), number }, wanted)
    }

    fn all() -> Vec<(QueueKey, SourceQueue)> {
        (0..4).map(queue).collect()
    }

    /// Takes an answer for a queue that is read from offset `from` on.
    fn take(copying: &mut Copying, number: u32, from: u64, end: u64) {
        let (key, wanted) = queue(number);
        let read = QueueRead { end, next: end.max(from), ..QueueRead::default() };
        copying.take(key, &SourceQueue { offset: from, ..wanted }, read);
    }

    fn end_append(copying: &mut Copying, read: BTreeMap<QueueKey, ReadMessages>, failed: Failed) {
        let queues = read.iter().map(|(key, read)| (*key, (read.append.end - read.append.expected, 0)));
        copying.appended(Appended { queues: queues.collect(), failed });
    }

    fn numbers<V>(queues: &BTreeMap<QueueKey, V>) -> Vec<u32> {
        queues.keys().map(|key| key.number).collect()
    }

    #[test]
    fn a_queue_that_cannot_go_on_holds_up_no_other() {
        let mut copying = Copying::default();
        assert_eq!(copying.next_queues(all()).len(), 4);
        for (number, end) in [(0, 9), (1, 9), (2, 9), (3, 4)] {
            take(&mut copying, number, 5, end);
        }
        let read = copying.next_append();
        assert_eq!(numbers(&read), [0, 1, 2]);
        let (refused, moved) = (Some("the topic was promoted".to_owned()), None);
        end_append(&mut copying, read, [(queue(1).0, refused), (queue(2).0, moved)].into());
        let left: BTreeSet<u32> = copying.next_queues(all()).iter().map(|(key, _)| key.number).collect();
        assert_eq!(left, BTreeSet::from([0, 2]));
        let report = &copying.by_topic()[&TopicId(1)];
        assert_eq!(
            (report.behind, report.error.is_some()),
            (Some(8), true),
            "two queues lack four messages each"
        );
    }

    #[test]
    fn messages_that_the_source_has_deleted_hold_up_no_queue_and_are_counted() {
        let mut copying = Copying::default();
        // The second copy is new: it begins where the source does.
        for (number, from) in [(0, 5), (1, 0)] {
            let (key, wanted) = queue(number);
            let read = QueueRead { first: 8, end: 9, next: 9, ..QueueRead::default() };
            copying.take(key, &SourceQueue { offset: from, ..wanted }, read);
        }
        let read = copying.next_append();
        let found: Vec<_> = read.values().map(|it| (it.append.expected, it.append.end, it.missed)).collect();
        assert_eq!(found, [(5, 9, 3), (0, 9, 0)]);
    }

    #[test]
    fn it_reads_on_while_messages_are_appended() {
        let mut copying = Copying::default();
        let from = |copying: &Copying| copying.wanted(vec![queue(0)], |_| 5).1[0].offset;
        let behind = |copying: &Copying| copying.by_topic()[&TopicId(1)].behind;
        assert_eq!(from(&copying), 5);
        take(&mut copying, 0, 5, 9);
        let first = copying.next_append();
        assert_eq!((from(&copying), behind(&copying)), (9, Some(4)));
        take(&mut copying, 0, 9, 12);
        let second = copying.next_append();
        assert_eq!((from(&copying), behind(&copying)), (12, Some(7)));
        end_append(&mut copying, first, Failed::new());
        assert_eq!((from(&copying), behind(&copying)), (12, Some(3)));
        end_append(&mut copying, second, Failed::new());
        assert_eq!((from(&copying), behind(&copying)), (5, Some(0)), "the copy itself says where it ends");
    }

    #[test]
    fn messages_after_those_that_were_not_appended_are_dropped() {
        let mut copying = Copying::default();
        take(&mut copying, 0, 5, 9);
        let first = copying.next_append();
        take(&mut copying, 0, 9, 12);
        let second = copying.next_append();
        end_append(&mut copying, first, [(queue(0).0, None)].into());
        take(&mut copying, 0, 12, 15);
        assert!(copying.next_append().is_empty(), "it was read from an offset that the copy does not reach");
        assert!(!copying.next_queues(all()).iter().any(|(key, _)| key.number == 0), "an append is under way");
        end_append(&mut copying, second, [(queue(0).0, None)].into());
        assert!(copying.next_queues(all()).iter().any(|(key, _)| key.number == 0));
    }

    fn message(offset: u64, bytes: usize) -> MirroredMessage {
        MirroredMessage {
            offset,
            dedup: 0,
            business_key: 0,
            content: 0,
            other_content: 0,
            tag_hash: 0,
            order_hash: 0,
            key_hashes: Vec::new(),
            compacted: None,
            record: Bytes::from(vec![0; bytes]),
        }
    }

    #[test]
    fn only_deleted_offsets_without_a_message_are_missed() {
        let missed = |from, offsets: &[u64], next| {
            let (mut copying, (key, wanted)) = (Copying::default(), queue(0));
            let messages = offsets.iter().map(|offset| message(*offset, 1)).collect();
            let read = QueueRead { first: 10, end: 13, next, messages, ..QueueRead::default() };
            copying.take(key, &SourceQueue { offset: from, ..wanted }, read);
            copying.next_append()[&key].missed
        };
        assert_eq!(missed(5, &[5, 6, 7, 8, 9], 10), 0);
        assert_eq!(missed(5, &[5, 6], 7), 0, "the next read decides about the rest");
        assert_eq!(missed(5, &[6, 8, 10, 12], 13), 3, "5, 7 and 9 are deleted; 11 is compacted");
        assert_eq!(missed(0, &[6, 7, 10], 11), 2, "a new copy begins with its first message");
    }

    #[test]
    fn wrong_offsets_of_a_source_are_refused() {
        let takes = |offsets: &[u64], next, end| {
            let (mut copying, (key, wanted)) = (Copying::default(), queue(0));
            let messages = offsets.iter().map(|offset| message(*offset, 1)).collect();
            copying.take(key, &wanted, QueueRead { next, end, messages, ..QueueRead::default() });
            let is_refused = copying.by_topic()[&key.topic].error.is_some();
            assert_eq!(copying.next_append().is_empty(), is_refused);
            !is_refused
        };
        assert!(takes(&[5, 8], 9, 9) && takes(&[], 9, 9));
        let wrong: [(&[u64], u64); 5] =
            [(&[4], 9), (&[6, 6], 9), (&[7, 6], 9), (&[9], 9), (&[u64::MAX], u64::MAX)];
        for (offsets, next) in wrong {
            assert!(!takes(offsets, next, next), "{offsets:?}");
        }
        assert!(!takes(&[], 9, u64::MAX) && !takes(&[], u64::MAX, 9));
    }
}
