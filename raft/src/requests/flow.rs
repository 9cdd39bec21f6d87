//! The settings that the leader looks up for a poll, and polls that wait until their consumer group is resumed.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use machine::by_name::ByName;
use machine::catalog::Catalog;
use machine::command::encode_receive;
use machine::names::{ConsumerGroupId, TopicId};
use machine::request::{BatchSize, Filter, Receive, TopicRules};
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::propose::ProposeError;
use crate::latest::Latest;
use crate::requests::Requests;

/// The ids of the topics or consumer groups with some setting. The catalog has them by name.
#[derive(Debug)]
pub(crate) struct Marked<Id> {
    /// Updates the ids from the catalog that they are of to another one.
    update: fn(&mut BTreeSet<Id>, &Catalog, &Catalog),
    // A mutex, because every poll reads the ids, and the first poll after a change of the catalog updates them. Never
    // locked across an await.
    known: Mutex<(Catalog, BTreeSet<Id>)>,
}

impl Marked<ConsumerGroupId> {
    pub(super) fn paused() -> Self {
        Marked::new(|ids, old, new| {
            follow(ids, &old.consumers, &new.consumers, |it| it.settings.paused.then_some(it.id));
        })
    }
}

impl Marked<TopicId> {
    pub(super) fn keeping() -> Self {
        Marked::new(|ids, old, new| {
            follow(ids, &old.topics, &new.topics, |it| it.settings.keeps_unacknowledged().then_some(it.id));
        })
    }
}

impl<Id: Ord> Marked<Id> {
    fn new(update: fn(&mut BTreeSet<Id>, &Catalog, &Catalog)) -> Self {
        Marked { update, known: Mutex::default() }
    }

    pub(super) fn contains(&self, catalog: &Catalog, id: Id) -> bool {
        let (known, ids) = &mut *self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if known.version != catalog.version {
            (self.update)(ids, known, catalog);
            known.clone_from(catalog);
        }
        ids.contains(&id)
    }
}

/// Reads only the entries that may have changed: polls go on while thousands of topics are created.
fn follow<V, Id: Ord>(ids: &mut BTreeSet<Id>, old: &ByName<V>, new: &ByName<V>, mark: fn(&V) -> Option<Id>) {
    for id in old.not_shared_with(new).into_iter().filter_map(mark) {
        ids.remove(&id);
    }
    ids.extend(new.not_shared_with(old).into_iter().filter_map(mark));
}

impl Requests {
    /// Whether a consumer group is paused, as far as this node knows.
    fn is_paused(&self, consumer: ConsumerGroupId) -> bool {
        let catalog = self.router.catalog.latest();
        self.paused.contains(&catalog, consumer)
    }

    /// The receive with a longer time to live or more attempts, if the catalog has changed since `version` and now has them.
    /// Updates `version`. A receive ends messages for good by both values, so neither one is ever lowered here.
    pub(super) fn relaxed_since(&self, version: &mut u64, receive: &Receive) -> Option<Box<Receive>> {
        let catalog = self.router.catalog.latest();
        if std::mem::replace(version, catalog.version) == catalog.version {
            return None;
        }
        let ttl_ms = match receive.rules.ttl_ms {
            0 => 0,
            old => match catalog.topic_by_id(receive.topic).map(|it| it.settings.ttl_ms) {
                Some(None | Some(0)) => 0,
                Some(Some(new)) => new.max(old),
                None => old,
            },
        };
        let consumer = catalog.consumers.values().find(|it| it.id == receive.consumer);
        let max_attempts = consumer.map_or(0, |it| it.max_attempts).max(receive.max_attempts);
        let rules = TopicRules { ttl_ms, ..receive.rules };
        ((rules, max_attempts) != (receive.rules, receive.max_attempts))
            .then(|| Box::new(Receive { rules, max_attempts, ..receive.clone() }))
    }

    /// Counts the poll of a paused consumer group as a read. It gets its cursors in a topic that keeps unacknowledged messages, which
    /// keeps them only for its readers. Its existing cursors note the receive, because that decides how a dead letter is retried.
    /// Nothing waits for the command: if it is lost, the next poll proposes it again.
    pub(super) fn subscribe_if_paused(&self, group: &Group, receive: &Receive) -> Result<(), ProposeError> {
        if !self.is_paused(receive.consumer) || !group.serves(self.router.id) {
            return Ok(());
        }
        let is_new = self.keeping.contains(&self.router.catalog.latest(), receive.topic)
            && !group.replica().broker().has_cursor_in(receive.consumer, receive.topic);
        let queues = match is_new {
            true => receive.queues.clone(),
            false => group.replica().broker().queues_read_otherwise(receive),
        };
        if is_new || !queues.is_empty() {
            // A large batch has its own maximum.
            let rules = TopicRules { size: BatchSize::default(), ..receive.rules };
            let nothing = Receive { max: 0, filter: Filter::All, queues, rules, ..receive.clone() };
            drop(group.proposer.propose(vec![encode_receive(&nothing)], None)?);
        }
        Ok(())
    }

    /// Waits until a consumer group is resumed. Returns false if it is still paused at `wait_until`, or this node stops.
    pub(super) async fn until_resumed(&self, consumer: ConsumerGroupId, wait_until: Instant) -> bool {
        if !self.is_paused(consumer) {
            return true;
        }
        let mut catalog = self.router.catalog.clone();
        let resumed = catalog.wait_for(|catalog| !self.paused.contains(catalog, consumer));
        tokio::select! {
            biased;
            resumed = timeout_at(wait_until, resumed) => matches!(resumed, Ok(Ok(_))),
            () = self.router.stopped() => false,
        }
    }
}
