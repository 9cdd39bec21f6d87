//! The progress in topics of retries, for a promotion.
//!
//! The other cluster copies the retries that their own consumer group, the *owner*, has not finished, if the mirror selects the owner.
//! It cannot read those that retention has taken out of the queue, and it gets no progress of other consumer groups that read the topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use machine::catalog::{Catalog, Topic};
use machine::handover::{Cause, QueueOwed};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::CursorPlace;
use machine::request::RequestError;
use raft::node::Node;
use tokio::time::Instant;

use super::origins::{Counts, Origins, Queue};
use crate::limits::{INVENTORY_CURSORS_AT_ONCE, INVENTORY_RECORDS_MAX};

/// The ids of the consumer groups that a mirror selects.
pub(super) type Selected = BTreeSet<ConsumerGroupId>;

/// The topics of retries, each with its owner.
pub(super) struct Progress<'c> {
    catalog: &'c Catalog,
    selected: Selected,
    topics: BTreeMap<TopicId, (&'c Topic, ConsumerGroupId)>,
}

/// The queues of retries in a broker group, and the cursors there.
#[derive(Default)]
pub(super) struct Found {
    pub queues: Vec<QueueOwed>,
    pub places: Vec<CursorPlace>,
}

impl<'c> Progress<'c> {
    pub fn new(catalog: &'c Catalog, selected: Selected) -> Progress<'c> {
        let owned = catalog.consumers.values().filter_map(|it| Some((it.retries_in(catalog)?, it.id)));
        let topics = owned.filter(|_| !selected.is_empty()).map(|it| (it.0.id, it)).collect();
        Progress { catalog, selected, topics }
    }

    /// The readers of a queue that matter: all of them if its owner is selected, and else the selected ones.
    fn readers<'o>(&'o self, owed: &'o QueueOwed) -> impl Iterator<Item = (ConsumerGroupId, u64)> + 'o {
        let has_owner = self.selected.contains(&self.topics[&owed.queue.topic].1);
        owed.readers.iter().copied().filter(move |(id, _)| has_owner || self.selected.contains(id))
    }

    /// Asks a broker group. The cursors come first: a retry that they show as finished has then left its next retry already.
    pub async fn ask(
        &self,
        node: &Node,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<Found, RequestError> {
        let keys: Vec<_> = self.topics.values().flat_map(|(topic, _)| topic.queues_of(group)).collect();
        let (mut places, mut behind) = (Vec::new(), Vec::new());
        for owed in node.mirrors().owed(group, keys.clone(), deadline).await? {
            for (consumer, next) in self.readers(&owed) {
                match next < owed.end {
                    true => behind.push(((group, owed.queue), consumer)),
                    false => places.push(place_at(consumer, owed.queue, next)),
                }
            }
        }
        for some in behind.chunks(INVENTORY_CURSORS_AT_ONCE) {
            let (queues, consumers): (BTreeSet<_>, BTreeSet<_>) = some.iter().copied().unzip();
            places.extend(
                node.mirrors().cursors(&Vec::from_iter(queues), &Vec::from_iter(consumers), deadline).await?,
            );
        }
        Ok(Found { queues: node.mirrors().owed(group, keys, deadline).await?, places })
    }

    /// Sorts the answers of all broker groups. A reader without a cursor in a queue needs all of that queue.
    pub fn by_topic(&self, Found { queues, places }: Found) -> Vec<Retries<'c>> {
        let mut sorted = BTreeMap::<TopicId, Vec<QueueOwed>>::new();
        for owed in queues {
            sorted.entry(owed.queue.topic).or_default().push(owed);
        }
        let existing: BTreeSet<_> = self.catalog.consumers.values().map(|it| it.id).collect();
        let mut places: BTreeMap<_, _> = places.into_iter().map(|it| ((it.consumer, it.queue), it)).collect();
        let mut all = Vec::new();
        for (id, queues) in sorted {
            let (topic, owner) = self.topics[&id];
            let owner = self.selected.contains(&owner).then_some(owner);
            let ids = queues.iter().flat_map(|owed| self.readers(owed)).map(|(id, _)| id).chain(owner);
            let mut readers = BTreeMap::new();
            for id in ids.filter(|id| existing.contains(id)).collect::<BTreeSet<_>>() {
                let place = |queue| places.remove(&(id, queue)).unwrap_or_else(|| place_at(id, queue, 0));
                readers.insert(id, queues.iter().map(|owed| owed.queue).map(place).collect());
            }
            all.push(Retries { topic, owner, queues, readers });
        }
        all
    }
}

fn place_at(consumer: ConsumerGroupId, queue: QueueKey, next: u64) -> CursorPlace {
    CursorPlace { consumer, queue, next, unacked: Vec::new(), retried: Vec::new() }
}

/// The retries in a queue that a promotion copies: `unacked`, and all from `unread_offset` on.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unfinished {
    pub first: u64,
    pub unread_offset: u64,
    pub unacked: Vec<u64>,
    /// The unacked retries were too many to list. So all retries from the first one on are copied, finished ones too.
    pub is_cut: bool,
}

impl Unfinished {
    /// `stored`: the offsets that the queue has. `room`: how many unacked retries may be listed.
    pub fn of(stored: Range<u64>, place: &CursorPlace, room: usize) -> Unfinished {
        let unacked: Vec<u64> = place.unacked.iter().copied().filter(|it| *it >= stored.start).collect();
        let unread_offset = place.next.clamp(stored.start, stored.end);
        let first = unacked.first().copied().unwrap_or(unread_offset);
        match unacked.len() > room {
            true => Unfinished { first, unread_offset: first, unacked: Vec::new(), is_cut: true },
            false => Unfinished { first, unread_offset, unacked, is_cut: false },
        }
    }
}

/// A topic of retries.
pub(super) struct Retries<'c> {
    pub topic: &'c Topic,
    /// `None`: the mirror does not select it.
    pub owner: Option<ConsumerGroupId>,
    queues: Vec<QueueOwed>,
    /// The owner and the other readers, each with its place in each of `queues`.
    readers: BTreeMap<ConsumerGroupId, Vec<CursorPlace>>,
}

impl Retries<'_> {
    /// Each queue with the place of a reader.
    pub fn places_of(&self, reader: ConsumerGroupId) -> impl Iterator<Item = (&QueueOwed, &CursorPlace)> {
        self.queues.iter().zip(&self.readers[&reader])
    }

    /// The items for the inventory, each with the first topic of its retries and with their reader. `name`: stands for the topic.
    pub async fn left_behind(
        &self,
        name: &str,
        origins: &mut Origins<'_>,
    ) -> Vec<(String, ConsumerGroupId, Cause)> {
        let mut items = Vec::new();
        for reader in self.readers.keys().copied() {
            let mut needed = self.removed(reader, origins).await;
            if Some(reader) == self.owner {
                let cause = |count| Cause::RemovedRetries(name.to_owned(), count);
                items.extend(needed.into_iter().map(|(topic, count)| (topic, reader, cause(count))));
                continue;
            }
            self.add_unfinished(reader, origins, &mut needed).await;
            let mut copied = Counts::default();
            if let Some(owner) = self.owner.filter(|_| !needed.has("")) {
                self.add_unfinished(owner, origins, &mut copied).await;
            }
            for (topic, _) in copied {
                if needed.is_empty() || !(topic.is_empty() || needed.has(&topic)) {
                    items.push((topic, reader, Cause::FinishedRetriesOfOthers(name.to_owned())));
                }
            }
            let cause = |count| Cause::RetriesOfOthers(name.to_owned(), count);
            items.extend(needed.into_iter().map(|(topic, count)| (topic, reader, cause(count))));
        }
        items
    }

    /// The retries that a reader still gets, although they have left their queue.
    async fn removed(&self, reader: ConsumerGroupId, origins: &mut Origins<'_>) -> Counts {
        let mut counts = Counts::default();
        for (owed, place) in self.places_of(reader) {
            let open = place.unacked.iter().chain(&place.retried).copied();
            let offsets: BTreeSet<u64> = open.filter(|offset| *offset < owed.first).collect();
            origins.count(self.queue_of(owed), &Vec::from_iter(offsets), &mut counts).await;
        }
        counts
    }

    /// Adds the retries that a reader has not finished, in their queues or still delayed.
    async fn add_unfinished(&self, reader: ConsumerGroupId, origins: &mut Origins<'_>, counts: &mut Counts) {
        for (owed, place) in self.places_of(reader) {
            let unread = place.next.clamp(owed.first, owed.end);
            let readable_end = owed.end.min(unread.saturating_add(INVENTORY_RECORDS_MAX as u64));
            let unacked = place.unacked.iter().copied().filter(|offset| *offset >= owed.first);
            let offsets: Vec<u64> = unacked.chain(unread..readable_end).collect();
            origins.count(self.queue_of(owed), &offsets, counts).await;
            counts.add("", owed.end - readable_end);
            origins.count_delayed(self.queue_of(owed), owed.delayed, counts).await;
        }
    }

    fn queue_of(&self, owed: &QueueOwed) -> Queue {
        (self.topic.queues[owed.queue.number as usize], owed.queue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unacked_retries_without_room_in_the_answer_are_all_copied() {
        let queue = QueueKey { topic: TopicId(1), number: 0 };
        let place = CursorPlace { unacked: vec![1, 4, 6], ..place_at(ConsumerGroupId(1), queue, 8) };
        let listed = Unfinished { first: 4, unread_offset: 8, unacked: vec![4, 6], is_cut: false };
        assert_eq!(Unfinished::of(3..10, &place, 2), listed);
        let cut = Unfinished { first: 4, unread_offset: 4, unacked: Vec::new(), is_cut: true };
        assert_eq!(Unfinished::of(3..10, &place, 1), cut);
    }
}
