//! The lite topics that clients read. Most clients subscribe on one node only, but poll all nodes. So that node forwards the
//! subscription, and each node has the latest subscriptions of all clients.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use machine::catalog::StartFrom;
use machine::hash::hash64;
use machine::names::{ConsumerGroupId, TopicId};
use machine::request::RequestError;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Fault;
use crate::connections::usage::{LimitedResource, Reservation, ResourceUsage};
use crate::limits::{LITE_SILENCE_MAX, LITE_SUBSCRIPTION_PLACES, LITE_SUBSCRIPTION_QUOTA};

/// A change of a client's subscription; lite topics by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds these lite topics.
    Add(Vec<String>),
    /// Removes these lite topics.
    Remove(Vec<String>),
    /// Replaces all lite topics by these.
    Replace(Vec<String>),
}

/// The lite topics of one topic that a client reads for one consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiteSubscription {
    /// Hashes of the names, with the consumer group's start in each lite topic that it has not read yet.
    topics: BTreeMap<u64, StartFrom>,
    /// When the client changed it, by the clock of the node that got the change. The latest change wins.
    said_ms: u64,
    /// The address of the client. Older versions send none.
    #[serde(default)]
    source: Option<IpAddr>,
}

impl LiteSubscription {
    fn places(&self) -> usize {
        LITE_SUBSCRIPTION_PLACES + self.topics.len()
    }

    /// Hashes of the lite topics, grouped by their start.
    pub fn by_start(&self) -> Vec<(StartFrom, Vec<u64>)> {
        let mut groups: Vec<(StartFrom, Vec<u64>)> = Vec::new();
        for (hash, start) in &self.topics {
            match groups.iter_mut().find(|(known, _)| known == start) {
                Some((_, hashes)) => hashes.push(*hash),
                None => groups.push((*start, vec![*hash])),
            }
        }
        groups
    }
}

type Key = (TopicId, ConsumerGroupId);

/// The subscriptions of one client.
#[derive(Debug)]
struct Client {
    subscriptions: HashMap<Key, LiteSubscription>,
    /// Counts them, for the address of the first one.
    places: Option<Reservation>,
    /// When the client last subscribed or polled.
    heard: Instant,
    /// Wakes the client's polls after a change.
    changed: Arc<Notify>,
}

/// The subscriptions, by client id.
#[derive(Debug)]
pub struct LiteSubscriptions {
    // Locked once for each change and each poll; never across an await.
    clients: Mutex<HashMap<String, Client>>,
    usage: Arc<ResourceUsage>,
}

impl LiteSubscriptions {
    /// No client has subscribed yet.
    pub(crate) fn new(usage: Arc<ResourceUsage>) -> LiteSubscriptions {
        LiteSubscriptions { clients: Mutex::default(), usage }
    }

    /// Changes a client's subscription. Lite topics that it already reads keep their start. Returns the whole new subscription,
    /// to forward it to the other nodes.
    ///
    /// # Errors
    /// [`Fault::LiteSubscriptionQuota`] or [`RequestError::Overloaded`]; the subscription is then unchanged.
    pub(crate) fn change(
        &self,
        (client_id, source): (&str, Option<IpAddr>),
        topic: TopicId,
        group: ConsumerGroupId,
        change: Change,
        start: StartFrom,
    ) -> Result<LiteSubscription, Fault> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let known = clients.get(client_id).and_then(|client| client.subscriptions.get(&(topic, group)));
        let said_ms = raft::clock::now_ms().max(known.map_or(0, |known| known.said_ms + 1));
        let mut topics = known.map(|known| known.topics.clone()).unwrap_or_default();
        let hash = |name: &String| hash64(name.as_bytes());
        match change {
            Change::Add(names) => {
                for name in &names {
                    topics.entry(hash(name)).or_insert(start);
                }
            }
            Change::Remove(names) => {
                for name in &names {
                    topics.remove(&hash(name));
                }
            }
            Change::Replace(names) => {
                let before = std::mem::take(&mut topics);
                for hash in names.iter().map(hash) {
                    topics.insert(hash, before.get(&hash).copied().unwrap_or(start));
                }
            }
        }
        if topics.len() > LITE_SUBSCRIPTION_QUOTA {
            let count = topics.len();
            return Err(Fault::LiteSubscriptionQuota(errors::text!(
                "the client subscribes to {count} lite topics; at most {LITE_SUBSCRIPTION_QUOTA} are allowed"
            )));
        }
        let subscription = LiteSubscription { topics, said_ms, source };
        let client = clients.entry(client_id.to_owned()).or_insert_with(Client::new);
        match client.put(&self.usage, (topic, group), subscription.clone()) {
            true => Ok(subscription),
            false => Err(RequestError::Overloaded(LimitedResource::LiteSubscriptions.exhausted()).into()),
        }
    }

    /// Stores a subscription from another node, unless this node has a newer one or no room. Clients repeat it.
    pub(crate) fn take(
        &self,
        client_id: &str,
        topic: TopicId,
        group: ConsumerGroupId,
        subscription: LiteSubscription,
    ) {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let known = clients.get(client_id).and_then(|client| client.subscriptions.get(&(topic, group)));
        if known.is_none_or(|known| known.said_ms <= subscription.said_ms) {
            let client = clients.entry(client_id.to_owned()).or_insert_with(Client::new);
            client.put(&self.usage, (topic, group), subscription);
        }
    }

    /// Wakes polls of the client when its subscription changes.
    pub fn changes_of(&self, client_id: &str) -> Arc<Notify> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let client = clients.entry(client_id.to_owned()).or_insert_with(Client::new);
        client.heard = Instant::now();
        client.changed.clone()
    }

    /// The subscription of a client.
    pub fn of(&self, client_id: &str, topic: TopicId, group: ConsumerGroupId) -> LiteSubscription {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let known = clients.get(client_id).and_then(|client| client.subscriptions.get(&(topic, group)));
        known.cloned().unwrap_or_default()
    }

    /// Whether any client reads a lite topic for a consumer group.
    pub fn is_read(&self, topic: TopicId, group: ConsumerGroupId, name_hash: u64) -> bool {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let reads = |client: &Client| {
            let known = client.subscriptions.get(&(topic, group));
            known.is_some_and(|known| known.topics.contains_key(&name_hash))
        };
        clients.values().any(reads)
    }

    /// Removes clients that have neither subscribed nor polled for [`LITE_SILENCE_MAX`]. Those without a subscription are not
    /// counted, so they stay only while they poll.
    pub fn expire(&self, now: Instant) {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.retain(|_, client| {
            let is_needed = client.places.is_some() || Arc::strong_count(&client.changed) > 1;
            is_needed && now.saturating_duration_since(client.heard) < LITE_SILENCE_MAX
        });
    }

    /// Removes a client.
    pub(crate) fn remove(&self, client_id: &str) {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).remove(client_id);
    }
}

impl Client {
    fn new() -> Client {
        Client { subscriptions: HashMap::new(), places: None, heard: Instant::now(), changed: Arc::default() }
    }

    /// Stores a subscription. Returns `false` and keeps the earlier one if it has no room.
    fn put(&mut self, usage: &Arc<ResourceUsage>, key: Key, subscription: LiteSubscription) -> bool {
        self.heard = Instant::now();
        let before = self.subscriptions.get(&key);
        let others =
            self.places.as_ref().map_or(0, Reservation::amount) - before.map_or(0, LiteSubscription::places);
        let wanted = others + subscription.places();
        let has_room = match &mut self.places {
            Some(places) => places.resize(wanted),
            None => {
                self.places = usage.take_for(subscription.source, LimitedResource::LiteSubscriptions, wanted);
                self.places.is_some()
            }
        };
        if has_room {
            if *before.map_or(&BTreeMap::new(), |known| &known.topics) != subscription.topics {
                self.changed.notify_waiters();
            }
            self.subscriptions.insert(key, subscription);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use wire::edge_limits::EdgeLimits;

    use super::*;
    use crate::limits::LITE_PLACES_MAX;

    const PLACE: (TopicId, ConsumerGroupId) = (TopicId(1), ConsumerGroupId(2));

    fn subscriptions() -> LiteSubscriptions {
        LiteSubscriptions::new(ResourceUsage::new(&EdgeLimits::default()))
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn read(all: &LiteSubscriptions) -> usize {
        all.of("c", PLACE.0, PLACE.1).topics.len()
    }

    #[test]
    fn a_subscription_is_added_to_taken_from_and_replaced() {
        let all = subscriptions();
        let change =
            |change| drop(all.change(("c", None), PLACE.0, PLACE.1, change, StartFrom::First).unwrap());
        change(Change::Add(names(&["a", "b"])));
        change(Change::Add(names(&["b", "c"])));
        assert_eq!(read(&all), 3);
        change(Change::Remove(names(&["a", "z"])));
        assert_eq!(read(&all), 2);
        change(Change::Replace(names(&["x"])));
        assert_eq!(read(&all), 1);
        change(Change::Replace(vec![]));
        assert_eq!(read(&all), 0);
    }

    #[test]
    fn what_is_read_already_keeps_its_beginning() {
        let all = subscriptions();
        let change = |change, start| drop(all.change(("c", None), PLACE.0, PLACE.1, change, start).unwrap());
        change(Change::Add(names(&["a"])), StartFrom::First);
        change(Change::Replace(names(&["a", "b"])), StartFrom::Time(5));
        let found = all.of("c", PLACE.0, PLACE.1).by_start();
        assert_eq!(found.len(), 2);
        assert!(found.contains(&(StartFrom::First, vec![hash64(b"a")])), "{found:?}");
        assert!(found.contains(&(StartFrom::Time(5), vec![hash64(b"b")])), "{found:?}");
    }

    #[test]
    fn the_later_word_counts_and_is_forgotten_when_nobody_repeats_it() {
        let (here, there) = (subscriptions(), subscriptions());
        let say = |names: &[&str]| {
            let change = Change::Replace(names.iter().map(|name| (*name).to_owned()).collect());
            here.change(("c", None), PLACE.0, PLACE.1, change, StartFrom::First).unwrap()
        };
        let (first, second) = (say(&["a"]), say(&["a", "b"]));
        there.take("c", PLACE.0, PLACE.1, second);
        there.take("c", PLACE.0, PLACE.1, first);
        assert_eq!(read(&there), 2);
        there.take("c", PLACE.0, PLACE.1, say(&[]));
        assert_eq!(read(&there), 0);
        there.expire(Instant::now() + LITE_SILENCE_MAX);
        assert_eq!(there.clients.lock().unwrap().len(), 0);
    }

    #[test]
    fn more_than_the_quota_is_refused_whole() {
        let all = subscriptions();
        let many: Vec<String> = (0..=LITE_SUBSCRIPTION_QUOTA).map(|number| number.to_string()).collect();
        let refused = all.change(("c", None), PLACE.0, PLACE.1, Change::Add(many), StartFrom::First);
        assert!(matches!(refused, Err(Fault::LiteSubscriptionQuota(_))), "{refused:?}");
        assert_eq!(read(&all), 0);
    }

    #[test]
    fn an_address_that_has_all_places_keeps_its_subscriptions_and_others_get_theirs() {
        let all = subscriptions();
        let (one, other) = (Some([10, 0, 0, 1].into()), Some([10, 0, 0, 2].into()));
        let add = |client, name| {
            all.change(client, PLACE.0, PLACE.1, Change::Add(names(&[name])), StartFrom::First)
        };
        let rest = LITE_PLACES_MAX - add(("c", one), "a").unwrap().places();
        let rest = all.usage.take_for(one, LimitedResource::LiteSubscriptions, rest).unwrap();
        assert!(add(("c", one), "b").is_err() && add(("d", one), "a").is_err());
        assert!(add(("c", one), "a").is_ok() && add(("e", other), "a").is_ok());
        assert_eq!(read(&all), 1);

        let _polling = all.changes_of("f");
        all.expire(Instant::now());
        assert_eq!(all.clients.lock().unwrap().len(), 3, "the refused client is forgotten");
        all.expire(Instant::now() + LITE_SILENCE_MAX);
        assert_eq!(all.usage.held(LimitedResource::LiteSubscriptions), rest.amount());
    }
}
