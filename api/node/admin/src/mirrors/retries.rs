//! The progress in topics of retries, for a promotion.
//!
//! The other cluster copies the retries that their own consumer group, the *owner*, has not finished. It cannot read those that
//! retention has taken out of the queue, and it gets no progress of other consumer groups that read the topic.

use std::collections::{BTreeMap, BTreeSet};

use broker::names::RETRIES;
use machine::catalog::{Catalog, Topic};
use machine::handover::{Cause, QueueOwed};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::CursorPlace;
use machine::request::RequestError;
use raft::node::Node;
use tokio::time::Instant;

use super::origins::{Counts, Origins};

/// The cursors in these queues of a broker group.
pub(super) async fn places(
    node: &Node,
    group: RaftGroupId,
    queues: Vec<QueueKey>,
    deadline: Instant,
) -> Result<Vec<CursorPlace>, RequestError> {
    let mut places = Vec::new();
    for QueueOwed { queue, end, readers, .. } in node.mirrors().owed(group, queues, deadline).await? {
        let (behind, finished): (Vec<_>, Vec<_>) = readers.into_iter().partition(|(_, next)| *next < end);
        places.extend(finished.into_iter().map(|(consumer, next)| place_at(consumer, queue, next)));
        if !behind.is_empty() {
            let behind: Vec<_> = behind.into_iter().map(|(consumer, _)| consumer).collect();
            places.extend(node.mirrors().cursors(&[(group, queue)], &behind, deadline).await?);
        }
    }
    Ok(places)
}

fn place_at(consumer: ConsumerGroupId, queue: QueueKey, next: u64) -> CursorPlace {
    CursorPlace { consumer, queue, next, unacked: Vec::new(), retried: Vec::new() }
}

/// A topic of retries.
pub(super) struct Retries<'a> {
    pub topic: &'a Topic,
    pub owner: ConsumerGroupId,
    queues: Vec<&'a QueueOwed>,
    /// The owner and the other readers, each with its place in each of `queues`.
    readers: BTreeMap<ConsumerGroupId, Vec<CursorPlace>>,
}

/// The topics of retries among these queues. A reader without a cursor in a queue needs all of that queue.
pub(super) fn by_topic<'a>(
    catalog: &Catalog,
    queues: impl Iterator<Item = (&'a Topic, &'a QueueOwed)>,
    places: Vec<CursorPlace>,
) -> Vec<Retries<'a>> {
    let mut all = BTreeMap::<TopicId, Retries<'a>>::new();
    for (topic, owed) in queues {
        if let Some(owner) = topic.name.strip_prefix(RETRIES).and_then(|name| catalog.consumers.get(name)) {
            let new = || Retries { topic, owner: owner.id, queues: Vec::new(), readers: BTreeMap::new() };
            all.entry(topic.id).or_insert_with(new).queues.push(owed);
        }
    }
    let existing: BTreeSet<_> = catalog.consumers.values().map(|it| it.id).collect();
    let mut places: BTreeMap<_, _> = places.into_iter().map(|it| ((it.consumer, it.queue), it)).collect();
    for Retries { owner, queues, readers, .. } in all.values_mut() {
        let ids = queues.iter().flat_map(|owed| &owed.readers).map(|(id, _)| *id);
        for id in ids.chain([*owner]).filter(|id| existing.contains(id)).collect::<BTreeSet<_>>() {
            let place = |queue| places.remove(&(id, queue)).unwrap_or_else(|| place_at(id, queue, 0));
            readers.insert(id, queues.iter().map(|owed| owed.queue).map(place).collect());
        }
    }
    all.into_values().collect()
}

impl Retries<'_> {
    /// Each queue with the place of the owner.
    pub fn of_owner(&self) -> impl Iterator<Item = (&QueueOwed, &CursorPlace)> {
        self.of_reader(self.owner)
    }

    fn of_reader(&self, reader: ConsumerGroupId) -> impl Iterator<Item = (&QueueOwed, &CursorPlace)> {
        self.queues.iter().copied().zip(&self.readers[&reader])
    }

    /// The items for the inventory, each with the first topic of its retries and with their reader.
    pub async fn left_behind(&self, origins: &mut Origins<'_>) -> Vec<(String, ConsumerGroupId, Cause)> {
        let (name, mut items) = (&self.topic.name, Vec::new());
        for (topic, count) in self.removed(self.owner, origins).await {
            items.push((topic, self.owner, Cause::RemovedRetries(name.clone(), count)));
        }
        let mut others = Vec::new();
        for reader in self.readers.keys().copied().filter(|reader| *reader != self.owner) {
            let mut needed = self.removed(reader, origins).await;
            self.add_unfinished(reader, origins, &mut needed).await;
            others.push((reader, needed));
        }
        let mut copied = Counts::default();
        if !others.is_empty() {
            self.add_unfinished(self.owner, origins, &mut copied).await;
        }
        let copied: Vec<String> = copied.into_iter().map(|(topic, _)| topic).collect();
        for (reader, needed) in others {
            let finished = copied.iter().filter(|topic| !needed.has(topic));
            items.extend(
                finished.map(|it| (it.clone(), reader, Cause::FinishedRetriesOfOthers(name.clone()))),
            );
            items.extend(
                needed
                    .into_iter()
                    .map(|(it, count)| (it, reader, Cause::RetriesOfOthers(name.clone(), count))),
            );
        }
        items
    }

    /// The retries that a reader still gets, although they have left their queue.
    async fn removed(&self, reader: ConsumerGroupId, origins: &mut Origins<'_>) -> Counts {
        let mut counts = Counts::default();
        for (owed, place) in self.of_reader(reader) {
            let open = place.unacked.iter().chain(&place.retried).copied();
            let offsets: BTreeSet<u64> = open.filter(|offset| *offset < owed.first).collect();
            self.add(owed, &Vec::from_iter(offsets), origins, &mut counts).await;
        }
        counts
    }

    /// Adds the retries that a reader has not finished, in their queues or still delayed.
    async fn add_unfinished(&self, reader: ConsumerGroupId, origins: &mut Origins<'_>, counts: &mut Counts) {
        for (owed, place) in self.of_reader(reader) {
            let unread = place.next.clamp(owed.first, owed.end)..owed.end;
            let beyond_room = unread.end.min(unread.start.saturating_add(origins.room() as u64));
            let unacked = place.unacked.iter().copied().filter(|offset| *offset >= owed.first);
            let offsets: Vec<u64> = unacked.chain(unread.start..beyond_room).collect();
            self.add(owed, &offsets, origins, counts).await;
            counts.add("", unread.end - beyond_room);
            origins.count_delayed((self.group_of(owed), owed.queue), owed.delayed, counts).await;
        }
    }

    async fn add(&self, owed: &QueueOwed, offsets: &[u64], origins: &mut Origins<'_>, counts: &mut Counts) {
        let count = |_, record: Option<_>| record.iter().for_each(|record| counts.add_record(record));
        let read = origins.read((self.group_of(owed), owed.queue), offsets, count).await;
        counts.add("", (offsets.len() - read) as u64);
    }

    fn group_of(&self, owed: &QueueOwed) -> RaftGroupId {
        self.topic.queues[owed.queue.number as usize]
    }
}
