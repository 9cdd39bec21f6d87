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

    /// Counts the dead letters by first topic. Those that have failed in a deleted ordinary topic are left out.
    pub async fn count(&self, origins: &mut Origins<'_>) -> Counts {
        let (mut counts, mut silent, mut needs_records) = (Counts::default(), 0, false);
        let rows: BTreeMap<_, _> = self.counts.iter().map(|it| (it.from, self.row(it.from))).collect();
        for DeadLetterCount { from, count, .. } in &self.counts {
            match rows[from] {
                Row::Names(topic) => counts.add(topic, *count),
                Row::Silent => (silent, needs_records) = (silent + count, true),
                Row::Deleted => needs_records = true,
            }
        }
        for (number, group) in (0..).zip(&self.topic.queues).filter(|_| needs_records) {
            let queue = (*group, QueueKey { topic: self.topic.id, number });
            silent =
                silent.saturating_sub(read_queue(self.catalog, origins, queue, &rows, &mut counts).await);
        }
        counts.add("", silent);
        counts
    }
}

/// Adds the dead letters whose rows do not name their topic. Returns how many of them had a [`Row::Silent`].
async fn read_queue(
    catalog: &Catalog,
    origins: &mut Origins<'_>,
    queue: Queue,
    rows: &BTreeMap<Option<TopicId>, Row<'_>>,
    counts: &mut Counts,
) -> u64 {
    let (mut from, mut listed, mut silent) = (0, 0, 0);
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
            silent += u64::from(kinds[at] == Row::Silent);
            if let Some(record) = record.filter(|it| kinds[at] == Row::Silent || is_system_topic(&it.topic)) {
                counts.add(topic_of(catalog, &record), 1);
            }
        });
        if read.await < offsets.len() || page.len() < DEAD_LETTERS_PAGE_MAX {
            break;
        }
    }
    silent
}
