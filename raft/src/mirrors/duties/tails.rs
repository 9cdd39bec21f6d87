//! Compares the last messages of a copy's queue with the messages that the source has at those offsets.
//!
//! It uses ordinary reads, so it works with every source. Retention, compaction or a purge can have removed a message on either
//! side. Such a message proves nothing.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use machine::hash::hash64;
use machine::mirrors::NewMirror;
use machine::names::{QueueKey, RaftGroupId};
use machine::query::Pull;
use machine::request::Filter;
use store::record::MessageRecord;
use tokio::time::Instant;

use super::sentence;
use super::source::{MirrorClient, QueueRead, SourceQueue};
use crate::duties::Duties;
use crate::limits::{MIRROR_READ_BYTES, MIRROR_TAIL_SPARE_BYTES, MIRROR_TAILS_AT_ONCE};

/// Timeout of the reads of a queue in this cluster.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A message at its offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub offset: u64,
    /// The hash of the message id, and the producer's time. The bytes of a record depend on the version that has converted it.
    pub identity: (u64, u64),
    pub bytes: u64,
}

impl Mark {
    /// `None` if the record is damaged.
    pub fn of(offset: u64, record: &Bytes) -> Option<Mark> {
        let message = MessageRecord::decode(record).ok()?;
        let identity = (hash64(message.message_id.as_bytes()), message.born_ms);
        Some(Mark { offset, identity, bytes: record.len() as u64 })
    }
}

/// The last offsets of a queue of a copy.
pub(super) struct Tail<'a> {
    pub group: RaftGroupId,
    pub key: QueueKey,
    /// The queue at the source. Its offset is the end of the copy.
    pub queue: &'a SourceQueue,
    /// The first offset to compare.
    pub from: u64,
    /// The last message that was read for the copy. Its append may not have ended.
    pub last: Option<Mark>,
    /// The history that the comparison is to prove; 0 for any.
    pub history: u64,
}

/// The result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Both sides have the same message at the last offset, and no compared message differs.
    Same,
    /// The source has another message at one of the offsets.
    Other,
    /// One side has no message at the last offset.
    Unknown,
    /// One side cannot be read at the moment, for this reason.
    Failed(String),
}

/// A comparison that has not ended.
struct Open<'a> {
    tail: &'a Tail<'a>,
    /// The messages that are not compared yet, by ascending offset.
    marks: VecDeque<Mark>,
}

/// Returns a verdict for each tail.
pub(super) async fn compare(
    duties: &Duties,
    client: &dyn MirrorClient,
    link: &NewMirror,
    tails: &[Tail<'_>],
) -> BTreeMap<QueueKey, Verdict> {
    let mut verdicts = BTreeMap::new();
    for some in tails.chunks(MIRROR_TAILS_AT_ONCE) {
        let each: Vec<_> = some.iter().map(|tail| marks_here(duties, tail)).collect();
        let found = join_all(each).await;
        let mut open = Vec::new();
        for (tail, marks) in some.iter().zip(found) {
            match marks {
                Ok(marks) if marks.is_empty() => _ = verdicts.insert(tail.key, Verdict::Unknown),
                Ok(marks) => open.push(Open { tail, marks }),
                Err(why) => _ = verdicts.insert(tail.key, Verdict::Failed(why)),
            }
        }
        while !open.is_empty() {
            if let Err(why) = read_source(client, link, &mut open, &mut verdicts).await {
                verdicts.extend(open.drain(..).map(|it| (it.tail.key, Verdict::Failed(why.clone()))));
            }
        }
    }
    verdicts
}

/// The messages that the copy has in a tail.
async fn marks_here(duties: &Duties, tail: &Tail<'_>) -> Result<VecDeque<Mark>, String> {
    let last = tail.last.filter(|last| last.offset + 1 == tail.queue.offset && last.offset >= tail.from);
    let end = last.map_or(tail.queue.offset, |last| last.offset);
    let (mut marks, mut offset, deadline) = (VecDeque::new(), tail.from, Instant::now() + WAIT_MAX);
    while offset < end {
        let pull = Pull {
            queue: tail.key,
            group: tail.group,
            offset,
            max: u16::try_from(end - offset).unwrap_or(u16::MAX),
            filter: Filter::All,
            from_replica: false,
            max_bytes: None,
        };
        let pulled =
            duties.requests.messages().pull(pull, Instant::now(), deadline).await.map_err(sentence)?;
        for (place, record) in pulled.found.places.iter().zip(&pulled.records) {
            marks.extend(Mark::of(place.offset, record).filter(|mark| mark.offset < end));
        }
        if pulled.found.next <= offset {
            break;
        }
        offset = pulled.found.next;
    }
    marks.extend(last);
    Ok(marks)
}

/// Reads the source once, and moves the comparisons that end from `open` to `verdicts`. An answer can lack room for some queues.
async fn read_source(
    client: &dyn MirrorClient,
    link: &NewMirror,
    open: &mut Vec<Open<'_>>,
    verdicts: &mut BTreeMap<QueueKey, Verdict>,
) -> Result<(), String> {
    let wanted: Vec<SourceQueue> =
        open.iter().map(|it| SourceQueue { offset: it.marks[0].offset, ..it.tail.queue.clone() }).collect();
    let bytes: u64 = open.iter().flat_map(|it| &it.marks).map(|it| it.bytes + MIRROR_TAIL_SPARE_BYTES).sum();
    let found = client.read(link, &wanted, bytes.min(MIRROR_READ_BYTES)).await?;
    if found.len() != wanted.len() {
        return Err("the source answered for other queues".to_owned());
    }
    let mut has_moved = false;
    for (it, read) in open.iter_mut().zip(&found) {
        has_moved |= read.next > it.marks[0].offset;
        if let Some(verdict) = it.take(read) {
            verdicts.insert(it.tail.key, verdict);
            has_moved = true;
        }
    }
    open.retain(|it| !verdicts.contains_key(&it.tail.key));
    match has_moved {
        true => Ok(()),
        false => Err("the source does not return the last copied message for a comparison".to_owned()),
    }
}

impl Open<'_> {
    /// Compares the messages that a read has passed. Without a verdict, some marks remain.
    fn take(&mut self, read: &QueueRead) -> Option<Verdict> {
        if let Some(why) = &read.refusal {
            return Some(Verdict::Failed(why.clone()));
        }
        let mut is_same = false;
        while let Some(mark) = self.marks.front().copied().filter(|mark| mark.offset < read.next) {
            self.marks.pop_front();
            let there = read.messages.iter().find(|message| message.offset == mark.offset);
            match there.and_then(|message| Mark::of(message.offset, &message.record)) {
                Some(there) if there.identity != mark.identity => return Some(Verdict::Other),
                there => is_same = there.is_some() && mark.offset + 1 == self.tail.queue.offset,
            }
        }
        if is_same && [0, read.history].contains(&self.tail.history) {
            return Some(Verdict::Same);
        }
        self.marks.front().is_none_or(|mark| mark.offset >= read.end).then_some(Verdict::Unknown)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use machine::command::MirroredMessage;
    use machine::names::TopicId;

    use super::*;

    pub fn message(offset: u64, id: &str) -> MirroredMessage {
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
            record: MessageRecord { message_id: id.to_owned(), ..MessageRecord::default() }.encode(),
        }
    }

    /// The verdict for a copy that ends with `a` and `b` at the offsets 3 and 4.
    fn verdict(there: &[(u64, &str)], next: u64, end: u64) -> Option<Verdict> {
        let queue = SourceQueue { topic: "orders".into(), original: 7, queue: 0, offset: 5 };
        let key = QueueKey { topic: TopicId(1), number: 0 };
        let tail = Tail { group: RaftGroupId(1), key, queue: &queue, from: 3, last: None, history: 0 };
        let here = [message(3, "a"), message(4, "b")];
        let marks = here.iter().filter_map(|it| Mark::of(it.offset, &it.record)).collect();
        let messages = there.iter().map(|(offset, id)| message(*offset, id)).collect();
        let mut open = Open { tail: &tail, marks };
        open.take(&QueueRead { next, end, messages, ..QueueRead::default() })
    }

    #[test]
    fn only_messages_that_both_sides_have_prove_something() {
        assert_eq!(verdict(&[(3, "a"), (4, "b"), (5, "c")], 6, 9), Some(Verdict::Same));
        assert_eq!(verdict(&[(4, "b")], 5, 5), Some(Verdict::Same));
        assert_eq!(verdict(&[(3, "c"), (4, "b")], 5, 5), Some(Verdict::Other), "b was sent again");
        assert_eq!(verdict(&[(3, "a"), (5, "c")], 6, 6), Some(Verdict::Unknown), "b was compacted");
        assert_eq!(verdict(&[(3, "a")], 4, 4), Some(Verdict::Unknown), "a replica can lag");
        assert_eq!(verdict(&[(3, "a")], 4, 5), None, "the answer had no room for b");
    }
}
