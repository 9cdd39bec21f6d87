//! The groups of the clients that are connected to this node. A client sends its heartbeats to every broker of its routes, so each
//! node knows nearly all of them. For the rest, nodes ask each other: see [`super::neighbours`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use broker::access::known_user::{KnownUser, may};
use broker::reports::stuck::Subscribed;
use broker::session::report::ClientReport;
use bytes::Bytes;
use machine::access::{Action, Target};
use machine::catalog::Catalog;
use tokio::sync::Notify;

use super::view::{GroupView, Subscription};
use crate::commands::consumers::Manner;
use crate::commands::request::NOTIFY_CONSUMER_IDS_CHANGED;
use crate::frame::Fields;
use crate::limits::GROUPS_PER_CLIENT_MAX;
use crate::server::client::Client;

/// A connection in a group, and the user that has brought it there. `None` without access control.
#[derive(Clone)]
pub struct Member {
    /// The connection.
    pub client: Arc<Client>,
    /// The user.
    pub user: Option<KnownUser>,
}

/// A client in a consumer group.
struct Consumer {
    member: Member,
    /// Those of its last heartbeat, by topic.
    subscriptions: BTreeMap<String, Subscription>,
    /// The topics of its subscriptions, with a hash of each filter.
    filters: BTreeMap<String, u64>,
}

/// The id of a client, and the name of its user: a user cannot replace or remove a client of another one.
type ClientKey = (String, Option<String>);

fn key(client_id: &str, user: Option<&KnownUser>) -> ClientKey {
    (client_id.to_owned(), user.map(|user| user.name.clone()))
}

#[derive(Default)]
struct Group {
    members: BTreeMap<ClientKey, Consumer>,
    manner: Manner,
    /// Connections that read before their first heartbeat.
    strangers: Vec<(Weak<Client>, Option<KnownUser>)>,
}

impl Group {
    fn forget_strangers(&mut self) {
        let is_stranger = |client: Arc<Client>| client.id().is_none() && !client.gone.is_cancelled();
        self.strangers.retain(|(client, _)| client.upgrade().is_some_and(is_stranger));
    }

    /// The topics of all members.
    fn topics(&self) -> BTreeSet<&String> {
        self.members.values().flat_map(|it| it.subscriptions.keys()).collect()
    }

    /// The subscriptions to a topic, of the members whose users may read it for the group `name`.
    fn subscriptions(&self, name: &str, topic: &str, catalog: &Catalog) -> Vec<&Subscription> {
        let reads = |consumer: &&Consumer| {
            let allows = |target| may(consumer.member.user.as_ref(), catalog, Action::Subscribe, target);
            allows(Target::group(name)) && allows(Target::topic(topic))
        };
        let readers = self.members.values().filter(reads);
        readers.filter_map(|it| it.subscriptions.get(topic)).collect()
    }

    /// The one of [`Group::subscriptions`] with the highest version.
    fn newest(&self, name: &str, topic: &str, catalog: &Catalog) -> Option<&Subscription> {
        self.subscriptions(name, topic, catalog).into_iter().max_by_key(|it| it.version)
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty() && self.strangers.is_empty()
    }
}

#[derive(Default)]
struct Groups {
    consumers: HashMap<String, Group>,
    producers: HashMap<String, Vec<Member>>,
    /// The connections that have named a client id, by that id, the newest last.
    clients: HashMap<String, Vec<Arc<Client>>>,
    /// Consumer groups whose members or subscriptions have changed since the last [`Members::take_changed`].
    changed: BTreeSet<String>,
}

/// The producer groups and consumer groups of connected clients.
#[derive(Default)]
pub struct Members {
    // A mutex is enough: each client locks it with its heartbeats, and each pull once.
    groups: Mutex<Groups>,
    /// Whether clients have had the time to connect again since the start.
    is_settled: AtomicBool,
    /// Notifies of new subscriptions.
    pub subscribed: Notify,
    /// Notifies of changed consumer groups.
    pub changed: Notify,
}

impl Members {
    /// Notes a connection that has sent a request message, perhaps before its first heartbeat.
    pub fn waits_for_reply(&self, client_id: &str, client: &Arc<Client>) {
        if client.replies_to.get_or_init(|| client_id.to_owned()) == client_id {
            self.connected(client_id, client);
        }
    }

    /// Notes the connection of a client that has sent a heartbeat.
    pub fn connected(&self, client_id: &str, client: &Arc<Client>) {
        let mut groups = self.lock();
        if !client.gone.is_cancelled() {
            let known = groups.clients.entry(client_id.to_owned()).or_default();
            if !known.iter().any(|it| Arc::ptr_eq(it, client)) {
                known.push(client.clone());
            }
        }
    }

    /// The connections that have named a client id, the newest last. The id in a heartbeat replaces that of a request message.
    pub fn clients(&self, client_id: &str) -> Vec<Arc<Client>> {
        let groups = self.lock();
        let listed = groups.clients.get(client_id).into_iter().flatten();
        listed.filter(|it| it.is_connected() && it.id().is_none_or(|id| id == client_id)).cloned().collect()
    }

    /// The connections that have named a client id, for the list of all clients.
    pub fn reports(&self) -> Vec<ClientReport> {
        let groups = self.lock();
        let report = |(id, connections): (&String, &Vec<Arc<Client>>)| {
            let client = connections.iter().rfind(|it| it.id() == Some(id.as_str()))?;
            Some(ClientReport {
                client_id: id.clone(),
                language: client.program().0.to_lowercase(),
                address: client.address.clone(),
                is_direct: client.peer.is_direct(),
                ..ClientReport::default()
            })
        };
        groups.clients.iter().filter_map(report).collect()
    }

    /// Notes a heartbeat of a consumer. Tells all members if something has changed.
    pub fn join(
        &self,
        group: &str,
        client_id: &str,
        member: Member,
        manner: Manner,
        subscriptions: BTreeMap<String, Subscription>,
    ) {
        let mut groups = self.lock();
        if member.client.gone.is_cancelled() {
            return;
        }
        let known = groups.consumers.entry(group.to_owned()).or_default();
        known.manner = manner;
        let filters: BTreeMap<String, u64> =
            subscriptions.iter().map(|(topic, it)| (topic.clone(), it.digest())).collect();
        let key = key(client_id, member.user.as_ref());
        let is_changed = known.members.get(&key).is_none_or(|before| before.filters != filters);
        let client = member.client.clone();
        known.members.insert(key, Consumer { member, subscriptions, filters });
        if is_changed {
            client.resubscribed.notify_waiters();
            tell(group, known);
            self.note_change(&mut groups, group);
        }
        drop(groups);
        self.subscribed.notify_waiters();
    }

    /// Notes a client that reads for a consumer group, perhaps before its first heartbeat.
    pub fn reads(&self, group: &str, client: &Arc<Client>, user: Option<KnownUser>) {
        if client.id().is_some() {
            return;
        }
        let mut groups = self.lock();
        let known = groups.consumers.entry(group.to_owned()).or_default();
        known.forget_strangers();
        if !known.strangers.iter().any(|(stranger, _)| std::ptr::eq(stranger.as_ptr(), Arc::as_ptr(client))) {
            known.strangers.push((Arc::downgrade(client), user));
        }
    }

    /// Removes the client of a user from a consumer group.
    pub fn leave(&self, group: &str, client_id: &str, user: Option<&KnownUser>) {
        let leaving = key(client_id, user);
        self.remove(group, |key, _| *key == leaving);
    }

    /// Removes a connection from a consumer group. A client that has connected again stays.
    pub fn left(&self, group: &str, client: &Arc<Client>) {
        self.remove(group, |_, member| Arc::ptr_eq(&member.client, client));
    }

    fn remove(&self, group: &str, leaves: impl Fn(&ClientKey, &Member) -> bool) {
        let mut groups = self.lock();
        if let Some(known) = groups.consumers.get_mut(group) {
            let before = known.members.len();
            known.members.retain(|key, it| !leaves(key, &it.member));
            if known.members.len() < before {
                tell(group, known);
                self.note_change(&mut groups, group);
            }
        }
        groups.consumers.retain(|_, group| !group.is_empty());
    }

    /// Removes a connection from all groups, after its end. A client that has connected again stays.
    pub fn disconnected(&self, client: &Arc<Client>) {
        let mut groups = self.lock();
        let mut left = Vec::new();
        groups.consumers.retain(|name, group| {
            let before = group.members.len();
            group.members.retain(|_, it| !Arc::ptr_eq(&it.member.client, client));
            group.forget_strangers();
            if group.members.len() < before {
                tell(name, group);
                left.push(name.clone());
            }
            !group.is_empty()
        });
        for name in left {
            self.note_change(&mut groups, &name);
        }
        for id in client.id().into_iter().chain(client.replies_to.get().map(String::as_str)) {
            let Some(known) = groups.clients.get_mut(id) else { continue };
            known.retain(|it| !Arc::ptr_eq(it, client));
            if known.is_empty() {
                groups.clients.remove(id);
            }
        }
        groups.producers.retain(|_, clients| {
            clients.retain(|producer| !Arc::ptr_eq(&producer.client, client));
            !clients.is_empty()
        });
    }

    fn note_change(&self, groups: &mut Groups, group: &str) {
        groups.changed.insert(group.to_owned());
        self.changed.notify_one();
    }

    /// The consumer groups that have changed since the last call.
    pub fn take_changed(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.lock().changed)
    }

    /// Tells the members of consumer groups here that something has changed at another node.
    pub fn changed_elsewhere(&self, names: &BTreeSet<String>) {
        let groups = self.lock();
        for name in names {
            if let Some(group) = groups.consumers.get(name) {
                tell(name, group);
            }
        }
    }

    /// Notes that clients have had the time to connect again since the start. Now they share out the queues.
    pub fn settle(&self) {
        self.is_settled.store(true, Ordering::Relaxed);
        for (name, group) in &self.lock().consumers {
            tell(name, group);
        }
    }

    /// Whether a consumer group has a client here.
    pub fn has(&self, group: &str) -> bool {
        self.lock().consumers.get(group).is_some_and(|group| !group.members.is_empty())
    }

    /// Whether a consumer group has a client here whose user `counts`.
    pub fn has_of(&self, group: &str, counts: impl Fn(Option<&KnownUser>) -> bool) -> bool {
        let groups = self.lock();
        let Some(group) = groups.consumers.get(group) else { return false };
        group.members.values().any(|it| counts(it.member.user.as_ref()))
    }

    /// Whether the clients of a consumer group broadcast. `None` if none of them has sent a heartbeat here.
    pub fn broadcasts(&self, group: &str) -> Option<bool> {
        let groups = self.lock();
        groups
            .consumers
            .get(group)
            .filter(|group| !group.members.is_empty())
            .map(|group| group.manner.broadcasts())
    }

    /// A consumer group, as this node knows it.
    pub fn view(&self, name: &str, catalog: &Catalog) -> GroupView {
        let is_settled = self.is_settled.load(Ordering::Relaxed);
        let mut groups = self.lock();
        let Some(group) = groups.consumers.get_mut(name) else {
            return GroupView { is_settled, ..GroupView::default() };
        };
        group.forget_strangers();
        let user = |((id, _), it): (&ClientKey, &Consumer)| Some((id.clone(), it.member.user.clone()?));
        let newest = |topic: &String| Some((topic.clone(), group.newest(name, topic, catalog)?.clone()));
        GroupView {
            members: group.members.keys().map(|(id, _)| id.clone()).collect(),
            users: group.members.iter().filter_map(user).collect(),
            strangers: group.strangers.iter().filter_map(|(_, user)| user.clone()).collect(),
            subscriptions: group.topics().into_iter().filter_map(newest).collect(),
            lacks_members: !group.strangers.is_empty(),
            is_settled,
        }
    }

    /// The topics that a connection reads for a consumer group. Before its heartbeat: those of all clients here.
    pub fn topics(&self, group: &str, client: &Client) -> Vec<String> {
        let groups = self.lock();
        let Some(group) = groups.consumers.get(group) else { return Vec::new() };
        match group.members.values().find(|it| std::ptr::eq(Arc::as_ptr(&it.member.client), client)) {
            Some(own) => own.filters.keys().cloned().collect(),
            None => group.topics().into_iter().cloned().collect(),
        }
    }

    /// See [`broker::protocol::Protocol::subscribed`].
    pub fn subscribed_clients(&self) -> Vec<Subscribed> {
        let mut found = Vec::new();
        // Pull consumers may choose their own queues, so different subscriptions are no fault there.
        for (name, group) in self.lock().consumers.iter().filter(|(_, group)| group.manner.shares_queues()) {
            let mut clients = group.members.iter().map(|((id, _), it)| Subscribed {
                group: name.clone(),
                client: id.clone(),
                filters: it.filters.clone(),
            });
            let Some(first) = clients.next() else { continue };
            let differing = clients.find(|other| other.filters != first.filters);
            found.extend([first].into_iter().chain(differing));
        }
        found
    }

    /// The subscription of a user's client to a topic, from its last heartbeat for a consumer group.
    pub fn own_subscription(
        &self,
        group: &str,
        topic: &str,
        client: &Client,
        user: Option<&KnownUser>,
    ) -> Option<Subscription> {
        let key = key(client.id()?, user);
        self.lock().consumers.get(group)?.members.get(&key)?.subscriptions.get(topic).cloned()
    }

    /// The newest subscription to a topic among the clients of a consumer group here.
    pub fn newest_subscription(&self, group: &str, topic: &str, catalog: &Catalog) -> Option<Subscription> {
        self.lock().consumers.get(group)?.newest(group, topic, catalog).cloned()
    }

    /// The different SQL filters for a topic among the clients of a consumer group here.
    pub fn sql_filters(&self, group: &str, topic: &str, catalog: &Catalog) -> BTreeSet<String> {
        let groups = self.lock();
        let Some(known) = groups.consumers.get(group) else { return BTreeSet::new() };
        let filters = known.subscriptions(group, topic, catalog).into_iter().map(Subscription::filter);
        filters.filter(|it| it.is_sql).map(|it| it.text).collect()
    }

    /// Notes a client of a producer group. A client in too many groups is not noted.
    pub fn produces(&self, group: &str, client: &Arc<Client>, user: Option<KnownUser>) {
        let mut groups = self.lock();
        if client.gone.is_cancelled() {
            return;
        }
        let known = groups.producers.get(group);
        let is_it = |producer: &Member| Arc::ptr_eq(&producer.client, client) && producer.user == user;
        let is_known = known.is_some_and(|known| known.iter().any(is_it));
        // The lock makes the two steps one.
        if !is_known && client.producer_groups.load(Ordering::Relaxed) < GROUPS_PER_CLIENT_MAX {
            client.producer_groups.fetch_add(1, Ordering::Relaxed);
            groups
                .producers
                .entry(group.to_owned())
                .or_default()
                .push(Member { client: client.clone(), user });
            if client.producer_groups.load(Ordering::Relaxed) == GROUPS_PER_CLIENT_MAX {
                tracing::warn!(
                    limit = GROUPS_PER_CLIENT_MAX,
                    "a client has too many producer groups: it gets no transaction checks for further ones"
                );
            }
        }
    }

    /// Removes a client from a producer group.
    pub fn stops_producing(&self, group: &str, client: &Arc<Client>) {
        let mut groups = self.lock();
        if let Some(clients) = groups.producers.get_mut(group) {
            let before = clients.len();
            clients.retain(|producer| !Arc::ptr_eq(&producer.client, client));
            client.producer_groups.fetch_sub(before - clients.len(), Ordering::Relaxed);
            if clients.is_empty() {
                groups.producers.remove(group);
            }
        }
    }

    /// The clients of a producer group.
    pub fn producers(&self, group: &str) -> Vec<Member> {
        self.lock().producers.get(group).cloned().unwrap_or_default()
    }

    /// The clients of a consumer group by id, and how they read.
    pub fn consumers(&self, group: &str) -> (Vec<(String, Member)>, Manner) {
        let groups = self.lock();
        let Some(group) = groups.consumers.get(group) else { return Default::default() };
        let clients = group.members.iter().map(|((id, _), it)| (id.clone(), it.member.clone()));
        (clients.collect(), group.manner.clone())
    }

    /// The consumer groups with a subscription to a topic.
    pub fn subscribers(&self, topic: &str) -> Vec<String> {
        let groups = self.lock();
        let reads = |consumer: &Consumer| consumer.subscriptions.contains_key(topic);
        let subscribed = groups.consumers.iter().filter(|(_, group)| group.members.values().any(reads));
        subscribed.map(|(name, _)| name.clone()).collect()
    }

    /// All producer groups.
    pub fn producer_groups(&self) -> Vec<String> {
        self.lock().producers.keys().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Groups> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tells all members of a consumer group to share out the queues again. One that misses it does so after 20 s.
fn tell(name: &str, group: &Group) {
    for consumer in group.members.values() {
        let fields = Fields::from([("consumerGroup", name)]);
        consumer.member.client.request(NOTIFY_CONSUMER_IDS_CHANGED, fields, Bytes::new());
    }
}
