//! Counts the open dead letters of a consumer group by the topic that they were first sent to.
//!
//! The row of a dead letter names the topic of its last failure. That is its first topic, unless it has failed as a retry. A copy has
//! no row. In those cases the record names the topic.

use std::collections::BTreeMap;

use broker::check::name::is_system_topic;
use broker::names::DEAD_LETTERS;
use machine::catalog::{Catalog, Topic};
use machine::handover::DeadLetterCount;
use machine::limits::{DEAD_LETTER_ORIGINS_MAX, DEAD_LETTERS_PAGE_MAX};
use machine::names::{QueueKey, TopicId};

use super::origins::{Counts, Origins, Queue, topic_of};

/// Where to find the first topic of a dead letter: in its row, or in its record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Row<'c> {
    /// The row names the first topic.
    Names(&'c str),
    /// Only the record names the first topic.
    Silent,
    /// The topic in the row is deleted. If that was a topic of retries, the record names the first topic.
    Deleted,
}

/// The open dead letters in one topic.
pub(super) struct Letters<'c> {
    catalog: &'c Catalog,
    topic: &'c Topic,
    counts: Vec<DeadLetterCount>,
}

/// The open dead letters of a consumer group.
#[derive(Default)]
pub(super) struct Counted {
    /// Those whose row or record was read, by first topic. Those that have failed in a deleted ordinary topic are left out.
    pub by_topic: Counts,
    /// Those with a [`Row::Silent`] whose record was not read.
    pub unread: u64,
    /// The same with a [`Row::Deleted`]. Most such dead letters are of that deleted topic.
    pub unread_of_deleted: u64,
}

/// Sorts the counts of all broker groups.
pub(super) fn by_topic<'c>(catalog: &'c Catalog, counts: &[DeadLetterCount]) -> Vec<Letters<'c>> {
    let mut sorted = BTreeMap::<TopicId, Vec<DeadLetterCount>>::new();
    for count in counts {
        sorted.entry(count.topic).or_default().push(*count);
    }
    let letters = |topic: &'c Topic| Some(Letters { catalog, topic, counts: sorted.remove(&topic.id)? });
    catalog.topics.values().filter_map(letters).collect()
}

impl<'c> Letters<'c> {
    /// The name of their consumer group.
    pub fn group(&self) -> &'c str {
        &self.topic.name[DEAD_LETTERS.len()..]
    }

    fn row(&self, from: Option<TopicId>) -> Row<'c> {
        match from.map(|id| self.catalog.topic_by_id(id)) {
            Some(None) => Row::Deleted,
            Some(Some(topic)) if !is_system_topic(&topic.name) => Row::Names(&topic.name),
            _ => Row::Silent,
        }
    }

    pub async fn count(&self, origins: &mut Origins<'_>) -> Counted {
        let mut counted = Counted::default();
        let rows: BTreeMap<_, _> = self.counts.iter().map(|it| (it.from, self.row(it.from))).collect();
        for DeadLetterCount { from, count, .. } in &self.counts {
            match rows[from] {
                Row::Names(topic) => counted.by_topic.add(topic, *count),
                Row::Silent => counted.unread += count,
                Row::Deleted => counted.unread_of_deleted += count,
            }
        }
        if counted.unread + counted.unread_of_deleted > 0 {
            for (number, group) in (0..).zip(&self.topic.queues) {
                let queue = (*group, QueueKey { topic: self.topic.id, number });
                read_queue(self.catalog, origins, queue, &rows, &mut counted).await;
            }
        }
        counted
    }
}

/// Reads the dead letters whose rows do not name their topic, and moves them from the unread ones to their topics.
async fn read_queue(
    catalog: &Catalog,
    origins: &mut Origins<'_>,
    queue: Queue,
    rows: &BTreeMap<Option<TopicId>, Row<'_>>,
    counted: &mut Counted,
) {
    let (mut from, mut listed) = (0, 0);
    // The broker group has looked at no further rows, so the caller already counts the further dead letters as unknown.
    while listed < DEAD_LETTER_ORIGINS_MAX {
        let page = origins.letters(queue, from).await;
        let Some(last) = page.last() else { break };
        (from, listed) = (last.offset.0 + 1, listed + page.len() as u64);
        let open = page.iter().filter(|letter| letter.resent.is_none());
        let (offsets, kinds): (Vec<u64>, Vec<Row<'_>>) = open
            .filter_map(|it| Some((it.offset.0, *rows.get(&(!it.is_copy()).then_some(it.from.topic))?)))
            .filter(|(_, row)| !matches!(row, Row::Names(_)))
            .unzip();
        let read = origins.read(queue, &offsets, |at, record| {
            let is_silent = kinds[at] == Row::Silent;
            let unread = if is_silent { &mut counted.unread } else { &mut counted.unread_of_deleted };
            *unread = unread.saturating_sub(1);
            if let Some(record) = record.filter(|it| is_silent || is_system_topic(&it.topic)) {
                counted.by_topic.add(topic_of(catalog, &record), 1);
            }
        });
        if read.await < offsets.len() || page.len() < DEAD_LETTERS_PAGE_MAX {
            break;
        }
    }
}
