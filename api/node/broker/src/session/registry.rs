//! The registry of clients that called this node recently.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Once};

use machine::hash::hash64;
use machine::request::RequestError;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::Fault;
use crate::access::known_user::KnownUser;
use crate::caller::{ClientFacts, ClientLanguage};
use crate::connections::usage::{LimitedResource, Reservation, ResourceUsage};
use crate::delivery::filter::Expression;
use crate::limits::{SESSION_EXPIRY, SESSION_LOST_EXPIRY, SESSION_PLACE_BYTES, SESSIONS_MAX};
use crate::session::command::ToClient;
use crate::session::reads::Reads;
use crate::session::report::{ClientReport, ClientType};

/// The role of a client, from its settings. A client may change its role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRole {
    /// Its type.
    pub kind: ClientType,
    /// The consumer group's name in the catalog, empty for a producer.
    pub group: String,
    /// The topics that it publishes to or reads, by their names in the catalog.
    pub topics: Vec<String>,

    /// The filters for the topics that it reads, by topic name.
    pub filters: BTreeMap<String, Expression>,
    /// The user that sent the settings. They outlive its stream, and may outlive its rights.
    pub user: Option<KnownUser>,
}

impl ClientRole {
    /// The places of a session with this role and these reads.
    fn places(&self, reads: &Reads) -> usize {
        let filters = self.filters.iter().flat_map(|(topic, filter)| [topic, &filter.text]);
        let bytes: usize =
            self.topics.iter().chain(filters).map(|text| size_of::<String>() + text.len()).sum();
        1 + (bytes + reads.bytes()) / SESSION_PLACE_BYTES
    }
}

/// Sends commands to a client's telemetry stream.
pub type CommandSender = mpsc::Sender<ToClient>;

#[derive(Debug)]
struct Session {
    facts: ClientFacts,
    role: ClientRole,
    reads: Reads,
    /// Counts for the address of its first request.
    places: Reservation,
    /// Open telemetry streams, the newest last.
    streams: Vec<CommandSender>,
    /// Whether it ever had a stream.
    streamed: bool,
    seen: Instant,
    /// Whether the client was silent for too long. The session stays as long as a stream is open: the client continues to
    /// use that stream if it, or this node, was only suspended.
    is_gone: bool,
}

impl Session {
    fn is_over(&self, now: Instant) -> bool {
        let silent = now.saturating_duration_since(self.seen);
        let lost = self.streamed && self.streams.is_empty();
        silent >= SESSION_EXPIRY || (lost && silent >= SESSION_LOST_EXPIRY)
    }

    fn kind(&self) -> ClientType {
        match self.role.kind {
            ClientType::Unspecified if !self.reads.is_empty() => ClientType::SimpleConsumer,
            kind => kind,
        }
    }

    /// Returns whether there is room.
    fn resize(&mut self) -> bool {
        self.places.resize(self.role.places(&self.reads))
    }

    /// One report for its role, and one for each other consumer group that it reads as a worker. `wanted`: by the consumer group.
    fn reports(&self, client_id: &str, wanted: impl Fn(&str) -> bool) -> Vec<ClientReport> {
        let filter =
            |(topic, filter): (&String, &Expression)| (topic.clone(), (filter.kind(), filter.text.clone()));
        let report = |group: &String, kind: ClientType| ClientReport {
            client_id: client_id.to_owned(),
            language: self.facts.language.name().to_owned(),
            version: self.facts.version.clone(),
            address: self.facts.address.clone(),
            is_direct: self.facts.is_direct,
            kind: kind as i32,
            group: group.clone(),
            ..ClientReport::default()
        };
        let ClientRole { kind, group, topics, filters, user } = &self.role;
        let own = (*kind == self.kind() && wanted(group)).then(|| ClientReport {
            topics: topics.clone(),
            filters: filters.iter().map(filter).collect(),
            user: user.clone(),
            ..report(group, *kind)
        });
        let others = self.reads.groups().filter(|(other, _)| *other != group && wanted(other));
        let others = others.map(|(other, read)| {
            let filters: BTreeMap<_, _> = read.map(filter).collect();
            let topics = filters.keys().cloned().collect();
            ClientReport { topics, filters, is_worker: true, ..report(other, ClientType::SimpleConsumer) }
        });
        own.into_iter().chain(others).collect()
    }
}

/// All sessions of this node, within [`LimitedResource::Sessions`]. Further clients are served, but have no session.
#[derive(Debug)]
pub struct Registry {
    // A mutex is enough, without a sharded map: each client locks it once for each heartbeat and each receive.
    sessions: Mutex<HashMap<String, Session>>,
    usage: Arc<ResourceUsage>,
    warned: Once,
}

impl Registry {
    /// No client has called yet.
    pub(crate) fn new(usage: Arc<ResourceUsage>) -> Registry {
        Registry { sessions: Mutex::default(), usage, warned: Once::new() }
    }

    /// Records a request of the client.
    pub(crate) fn seen(&self, client_id: &str, now: Instant, facts: impl FnOnce() -> ClientFacts) {
        let mut sessions = self.lock();
        if let Some(session) = sessions.get_mut(client_id) {
            (session.seen, session.is_gone) = (now, false);
            return;
        }
        let facts = facts();
        let Some(places) = self.usage.take_for(facts.source, LimitedResource::Sessions, 1) else {
            return self.warned.call_once(|| {
                tracing::warn!(
                    clients = SESSIONS_MAX,
                    address = facts.address,
                    "too many clients: further ones are not listed, and get no transaction checks from this node"
                );
            });
        };
        let session = Session {
            facts,
            role: ClientRole::default(),
            reads: Reads::default(),
            places,
            streams: Vec::new(),
            streamed: false,
            seen: now,
            is_gone: false,
        };
        sessions.insert(client_id.to_owned(), session);
    }

    /// Records a request of a worker about a topic. `filter`: that of a receive; other requests only keep it listed. Without room it is
    /// served, but not listed for this topic.
    pub(crate) fn reads(
        &self,
        (client_id, language): (&str, ClientLanguage),
        (group, topic): (&str, &str),
        filter: Option<&Expression>,
        now: Instant,
    ) {
        let mut sessions = self.lock();
        let Some(session) = sessions.get_mut(client_id).filter(|session| !session.is_gone) else { return };
        // Another program may have taken over the id: that of an HTTP worker is often only its address.
        (session.seen, session.facts.language) = (now, language);
        let known = session.reads.refresh(group, topic, now);
        if let Some(filter) = filter.filter(|filter| known != Some(*filter))
            && !(session.reads.insert(group, topic, (filter.clone(), now)) && session.resize())
        {
            session.reads.remove(group, topic);
            session.resize();
        }
    }

    /// Records an open telemetry stream; `commands` sends to it.
    pub(crate) fn stream_opened(&self, client_id: &str, commands: CommandSender) {
        if let Some(session) = self.lock().get_mut(client_id) {
            session.streams.push(commands);
            session.streamed = true;
        }
    }

    /// Removes a closed telemetry stream. The client's settings stay.
    pub(crate) fn stream_closed(&self, client_id: &str, commands: &CommandSender) {
        if let Some(session) = self.lock().get_mut(client_id) {
            session.streams.retain(|stream| !stream.same_channel(commands));
        }
    }

    /// The sender for commands to a client, on its newest telemetry stream. `None` if it has none on this node.
    pub(crate) fn way_to(&self, client_id: &str) -> Option<CommandSender> {
        let sessions = self.lock();
        sessions.get(client_id).filter(|session| !session.is_gone)?.streams.last().cloned()
    }

    /// The senders for commands to the producers of a topic on this node, each with its client's user.
    pub(crate) fn producers_of(&self, topic: &str) -> Vec<(CommandSender, Option<KnownUser>)> {
        let sessions = self.lock();
        let producers = present(&sessions).filter(|(_, session)| {
            session.role.kind == ClientType::Producer && session.role.topics.iter().any(|it| it == topic)
        });
        let ways = producers.filter_map(|(_, session)| {
            let stream = session.streams.last()?.clone();
            Some((stream, session.role.user.clone()))
        });
        ways.collect()
    }

    /// The number of producers on this node, by topic.
    pub fn producers_by_topic(&self) -> BTreeMap<String, u64> {
        let mut counts: BTreeMap<String, u64> = BTreeMap::new();
        let sessions = self.lock();
        for (_, session) in present(&sessions).filter(|(_, it)| it.role.kind == ClientType::Producer) {
            for topic in &session.role.topics {
                *counts.entry(topic.clone()).or_default() += 1;
            }
        }
        counts
    }

    /// Sets the role of a client.
    ///
    /// # Errors
    /// [`RequestError::Overloaded`] if its topics and filters have no room; the role is then unchanged.
    pub(crate) fn set_role(&self, client_id: &str, role: ClientRole) -> Result<(), Fault> {
        if let Some(session) = self.lock().get_mut(client_id) {
            if !session.places.resize(role.places(&session.reads)) {
                return Err(RequestError::Overloaded(LimitedResource::Sessions.exhausted()).into());
            }
            session.role = role;
        }
        Ok(())
    }

    /// The role of a client, if it is known.
    pub(crate) fn role(&self, client_id: &str) -> Option<ClientRole> {
        self.lock().get(client_id).map(|session| session.role.clone())
    }

    /// The type of a client, if it is known.
    pub fn kind(&self, client_id: &str) -> Option<ClientType> {
        self.lock().get(client_id).map(|session| session.role.kind)
    }

    /// The number of clients by type. Types without clients are left out.
    pub fn counts(&self) -> Vec<(ClientType, u64)> {
        let mut counts: BTreeMap<ClientType, u64> = BTreeMap::new();
        present(&self.lock()).for_each(|(_, it)| *counts.entry(it.kind()).or_default() += 1);
        counts.into_iter().collect()
    }

    /// Removes a client. Returns whether it was known.
    pub(crate) fn remove(&self, client_id: &str) -> bool {
        self.lock().remove(client_id).is_some()
    }

    /// Removes the clients that have been silent for too long, and returns their ids.
    pub(crate) fn expire(&self, now: Instant) -> Vec<String> {
        let mut sessions = self.lock();
        for session in sessions.values_mut() {
            if session.reads.expire(now) {
                session.resize();
            }
        }
        let over = sessions.iter_mut().filter(|(_, session)| !session.is_gone && session.is_over(now));
        let gone = over.map(|(client_id, session)| {
            session.is_gone = true;
            client_id.clone()
        });
        let gone = gone.collect();
        sessions.retain(|_, session| !session.is_gone || !session.streams.is_empty());
        gone
    }

    /// The client whose id has this hash. This is a linear search, for output to people.
    pub fn name_of(&self, hash: u64) -> Option<String> {
        let sessions = self.lock();
        let mut ids = present(&sessions).map(|(client_id, _)| client_id);
        ids.find(|client_id| hash64(client_id.as_bytes()) == hash).cloned()
    }

    /// The clients of a consumer group on this node, for other nodes; an empty `group` means all groups. `producers`: include
    /// clients without a consumer group.
    pub fn reports_of(&self, group: &str, producers: bool) -> Vec<ClientReport> {
        let wanted = |other: &str| match group {
            "" => producers || !other.is_empty(),
            group => other == group,
        };
        present(&self.lock()).flat_map(|(client_id, session)| session.reports(client_id, wanted)).collect()
    }

    /// The number of clients whose type matches.
    pub fn count(&self, of_it: impl Fn(ClientType) -> bool) -> usize {
        present(&self.lock()).filter(|(_, session)| of_it(session.kind())).count()
    }

    /// The number of clients.
    pub fn len(&self) -> usize {
        present(&self.lock()).count()
    }

    /// Whether there are no clients.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<String, Session>> {
        self.sessions.lock().expect("no code panics while it holds the sessions")
    }
}

/// The clients that are not gone.
fn present(sessions: &HashMap<String, Session>) -> impl Iterator<Item = (&String, &Session)> {
    sessions.iter().filter(|(_, session)| !session.is_gone)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use wire::edge_limits::EdgeLimits;

    use super::*;

    fn registry() -> Registry {
        Registry::new(ResourceUsage::new(&EdgeLimits::default()))
    }

    fn role(group: &str) -> ClientRole {
        let topics = vec!["t".into()];
        ClientRole { kind: ClientType::PushConsumer, group: group.into(), topics, ..ClientRole::default() }
    }

    #[tokio::test]
    async fn a_silent_client_is_forgotten_after_two_minutes() {
        let (registry, start) = (registry(), Instant::now());
        registry.seen("a", start, ClientFacts::default);
        registry.seen("b", start, ClientFacts::default);
        registry.seen("b", start + Duration::from_secs(60), ClientFacts::default);
        assert_eq!(registry.expire(start + Duration::from_secs(119)), [""; 0]);
        assert_eq!(registry.expire(start + Duration::from_secs(120)), ["a"]);
        assert_eq!(registry.len(), 1);
    }

    #[tokio::test]
    async fn a_client_whose_last_stream_broke_is_forgotten_sooner() {
        let (registry, start) = (registry(), Instant::now());
        registry.seen("a", start, ClientFacts::default);
        let ((one, _one), (two, _two)) = (mpsc::channel(1), mpsc::channel(1));
        registry.stream_opened("a", one.clone());
        registry.stream_opened("a", two.clone());
        registry.stream_closed("a", &one);
        assert_eq!(registry.expire(start + Duration::from_secs(60)), [""; 0]);
        registry.stream_closed("a", &two);
        assert_eq!(registry.expire(start + Duration::from_secs(34)), [""; 0]);
        assert_eq!(registry.expire(start + Duration::from_secs(36)), ["a"]);
    }

    #[tokio::test]
    async fn a_suspended_client_continues_with_its_stream_and_its_settings() {
        let (registry, start) = (registry(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        let producer = ClientRole { kind: ClientType::Producer, topics: vec!["t".into()], ..role("") };
        registry.seen("a", start, ClientFacts::default);
        let (stream, _stream) = mpsc::channel(1);
        registry.stream_opened("a", stream.clone());
        registry.set_role("a", producer).unwrap();
        assert_eq!(registry.expire(after(120)), ["a"]);
        assert_eq!(registry.expire(after(121)), [""; 0], "it is gone already");
        assert_eq!((registry.len(), registry.producers_of("t").len()), (0, 0));
        registry.seen("a", after(122), ClientFacts::default);
        assert_eq!(
            (registry.len(), registry.producers_of("t").len()),
            (1, 1),
            "no transaction check reaches it"
        );
        assert_eq!(registry.expire(after(242)), ["a"]);
        registry.stream_closed("a", &stream);
        assert_eq!(registry.expire(after(243)), [""; 0]);
        assert!(!registry.remove("a"), "its session is kept without a stream");
    }

    #[tokio::test]
    async fn the_clients_of_a_group_are_listed_and_settings_survive_the_stream() {
        let (registry, now) = (registry(), Instant::now());
        for client in ["b", "a", "c"] {
            registry.seen(client, now, ClientFacts::default);
        }
        let (stream, _stream) = mpsc::channel(1);
        registry.stream_opened("a", stream.clone());
        registry.set_role("a", role("g")).unwrap();
        registry.set_role("b", role("g")).unwrap();
        registry.set_role("c", role("h")).unwrap();
        registry.stream_closed("a", &stream);
        let mut ids: Vec<_> = registry.reports_of("g", false).into_iter().map(|it| it.client_id).collect();
        ids.sort_unstable();
        assert_eq!(ids, ["a", "b"]);
        assert_eq!(registry.kind("a"), Some(ClientType::PushConsumer));
        assert!(registry.remove("a") && !registry.remove("a"));
    }

    #[tokio::test]
    async fn a_worker_is_listed_for_what_it_has_read_lately_within_a_limit() {
        let (registry, start, all) = (registry(), Instant::now(), Expression::default());
        let after = |seconds| start + Duration::from_secs(seconds);
        let groups = || Vec::from_iter(registry.reports_of("", true).into_iter().map(|it| it.group));
        registry.seen("a", start, ClientFacts::default);
        for group in ["g", "h"] {
            registry.reads(("a", ClientLanguage::Http), (group, "t"), Some(&all), start);
        }
        for group in ["h", "never received"] {
            registry.reads(("a", ClientLanguage::Http), (group, "t"), None, after(60));
        }
        assert_eq!(groups(), ["g", "h"]);
        assert_eq!(registry.counts(), [(ClientType::SimpleConsumer, 1)]);
        registry.expire(after(120));
        assert_eq!(groups(), ["h"]);
        for topic in 0..crate::limits::WORKER_READS_MAX {
            registry.reads(("a", ClientLanguage::Http), ("h", &topic.to_string()), Some(&all), after(120));
        }
        assert_eq!(registry.reports_of("h", false)[0].topics.len(), crate::limits::WORKER_READS_MAX);
        assert!(registry.usage.held(LimitedResource::Sessions) > 1);
        assert_eq!(registry.expire(after(240)), ["a"]);
        assert_eq!(registry.usage.held(LimitedResource::Sessions), 0);
    }

    #[tokio::test]
    async fn one_address_may_fill_all_places_and_another_one_still_gets_a_session() {
        let (registry, now) = (registry(), Instant::now());
        let from = |last: u8| {
            move || ClientFacts { source: Some([10, 0, 0, last].into()), ..ClientFacts::default() }
        };
        for number in 0..=SESSIONS_MAX {
            registry.seen(&number.to_string(), now, from(1));
        }
        assert_eq!(registry.len(), SESSIONS_MAX);
        registry.seen("other", now, from(2));
        assert_eq!(registry.len(), SESSIONS_MAX + 1);

        let large = ClientRole { topics: vec!["t".repeat(100); 100], ..role("g") };
        assert!(registry.set_role("0", large.clone()).is_err() && registry.set_role("0", role("g")).is_ok());
        registry.set_role("other", large).unwrap();
        assert_eq!(registry.usage.held(LimitedResource::Sessions), SESSIONS_MAX + 4);
        registry.expire(now + SESSION_EXPIRY);
        assert_eq!(registry.usage.held(LimitedResource::Sessions), 0);
    }
}
