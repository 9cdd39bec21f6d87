//! Apache RocketMQ as the source of a mirror: its topics move to this cluster with their offsets and consumer groups.
//!
//! It is read as by any consumer of version 4, through name servers and brokers, so nothing has to be installed there. RocketMQ has no
//! ids for clusters and topics. So a mirror notices another cluster, or a topic that was created again, only by the ends and
//! the messages of its queues.

mod connections;
mod groups;
mod inventory;
mod layout;
mod messages;
mod name_servers;
mod reading;
pub mod retries;
mod tables;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use broker::check;
use client::credentials::Credentials;
use client::tls::ClientTls;
use futures::future::join_all;
use machine::catalog::{Catalog, TopicType};
use machine::hash::hash128;
use machine::mirrors::{NewMirror, Original, matches};
use machine::names::ClusterId;
use machine::request::NewConsumerGroup;
use machine::rules::names::is_reserved_topic;
use machine::settings::TopicSettings;
use raft::node::{SourceCursor, SourceFacts, SourceQueue};
use serde::de::DeserializeOwned;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::commands::{Code, request};
use crate::frame::{Fields, Frame};
use crate::limits::{SOURCE_REASON_MAX, SOURCE_ROUTE_AGE_MAX};
use connections::{Asked, Connections};
use layout::{Layout, is_of_system};
use tables::{Offsets, Route, TopicNames};

/// Asks a broker for the progress of all consumer groups.
const GET_ALL_CONSUMER_OFFSET: i32 = 43;
/// Asks a broker for the settings of all consumer groups.
const GET_ALL_GROUP_CONFIG: i32 = 201;
/// Asks a name server for the names of all topics.
const GET_ALL_TOPICS: i32 = 206;

/// A cluster of Apache RocketMQ.
pub struct RocketMq {
    name_servers: Vec<String>,
    connections: Connections,
    /// The brokers of topics, by name.
    // Never locked across an await.
    routes: Mutex<BTreeMap<String, Known>>,
}

/// The brokers of a topic as of some seconds ago.
struct Known {
    layout: Option<Layout>,
    at: Instant,
}

/// A queue at its broker.
struct Place {
    address: String,
    /// See [`Layout::has_master`].
    has_master: bool,
    /// See [`Layout::place`]. A broker names the bounds of a queue that is not listed, but refuses to read it.
    is_listed: bool,
    queue: u32,
    /// The number of queues of the copy.
    queues: u32,
}

/// Where a queue of the copy is at the source.
type Located = Result<Place, String>;

impl RocketMq {
    /// A source with these name servers (`host:port`). Connects when it is first used.
    pub fn new(
        name_servers: Vec<String>,
        credentials: Option<Credentials>,
        tls: Option<ClientTls>,
    ) -> RocketMq {
        RocketMq { name_servers, connections: Connections::new(credentials, tls), routes: Mutex::default() }
    }

    /// See [`raft::node::MirrorClient::describe`].
    ///
    /// # Errors
    /// A sentence for people.
    pub async fn describe(&self, link: &NewMirror, catalog: &Catalog) -> Result<SourceFacts, String> {
        let answers = self.ask_names(vec![(GET_ALL_TOPICS, Fields::new())]).await?;
        let names: Vec<TopicNames> = answers.iter().map(table).collect::<Result<_, _>>()?;
        let is_wanted = |name: &String| matches(&link.topics, name) && !is_reserved_topic(name);
        let names: Vec<String> = names.into_iter().flat_map(|it| it.topic_list).filter(is_wanted).collect();
        let routes = self.routes_of(&names).await?;
        // The brokers that the copy of a topic began with.
        let original = |name: &str| {
            let mirror = catalog.mirrors.get(&link.name)?;
            catalog.topics.get(name).filter(|topic| mirror.writes(topic))?;
            Some(mirror.copies.get(name)?.original)
        };
        let (mut topics, mut refused) = (Vec::new(), Vec::new());
        let (mut clusters, mut brokers) = (BTreeSet::new(), BTreeSet::new());
        for (name, route) in names.into_iter().zip(routes) {
            let Some(route) = route.filter(|route| !is_of_system(route, &name)) else { continue };
            let layout = check::name::topic(&name).map_err(|why| why.to_string()).and_then(|()| {
                Layout::of(route).ok_or_else(|| "no broker lets consumers read it".to_owned())
            });
            let layout = match layout {
                Ok(layout) => layout,
                Err(why) => {
                    refused.push((name.clone(), format!("topic {name}: {why}")));
                    continue;
                }
            };
            let original = original(&name).unwrap_or(layout.id);
            refused.extend(layout.uncopied(&name, original).map(|why| (name.clone(), why)));
            if original != layout.id {
                continue;
            }
            brokers.extend(layout.addresses().map(str::to_owned));
            topics.push(Original {
                name,
                id: layout.id,
                // Topics of RocketMQ 4 take all messages.
                kind: TopicType::Mixed,
                queues: layout.queues,
                ordered_queues: layout.queues,
                keyed_queues: 0,
                settings: TopicSettings::default(),
                via: vec![id()],
            });
            clusters.insert(layout.cluster);
        }
        let (mut groups, guessed_groups) = match link.groups.is_empty() {
            true => Default::default(),
            false => self.groups(link, &brokers, &topics).await?,
        };
        groups.retain(|NewConsumerGroup { name, .. }| {
            let checked = check::name::group(name);
            checked
                .map_err(|why| refused.push((name.clone(), format!("consumer group {name}: {why}"))))
                .is_ok()
        });
        let name = match clusters.is_empty() {
            true => "RocketMQ".to_owned(),
            false => clusters.into_iter().collect::<Vec<_>>().join(", "),
        };
        Ok(SourceFacts {
            cluster: id(),
            name,
            topics,
            refused,
            groups,
            guessed_groups,
            keeping: Default::default(),
            waiting: None,
            retentions: None,
        })
    }

    /// See [`raft::node::MirrorClient::cursors`]. There are no unacked messages: RocketMQ moves them to topics of its own.
    ///
    /// # Errors
    /// A sentence for people.
    pub async fn cursors(
        &self,
        link: &NewMirror,
        queues: &[SourceQueue],
    ) -> Result<Vec<SourceCursor>, String> {
        let places = self.places(queues).await?;
        let brokers: BTreeSet<&String> = places.iter().flatten().map(|place| &place.address).collect();
        let asked = brokers.into_iter().map(|broker| async move { (broker, self.offsets(broker).await) });
        // The progress on a broker that does not answer follows later.
        let found = join_all(asked.collect::<Vec<_>>()).await.into_iter();
        let tables: BTreeMap<&String, Offsets> =
            found.filter_map(|(broker, offsets)| Some((broker, offsets.ok()?))).collect();
        let mut cursors = Vec::new();
        for (wanted, place) in queues.iter().zip(&places) {
            let Ok(place) = place else { continue };
            let Some(offsets) = tables.get(&place.address) else { continue };
            for (group, offsets) in offsets.of_topic(&wanted.topic) {
                let next = offsets.get(&place.queue).and_then(|next| u64::try_from(*next).ok());
                if let Some(next) = next.filter(|_| matches(&link.groups, group)) {
                    cursors.push(SourceCursor {
                        group: group.to_owned(),
                        topic: wanted.topic.clone(),
                        queue: wanted.queue,
                        next,
                        unacked: Vec::new(),
                        retried: Vec::new(),
                    });
                }
            }
        }
        Ok(cursors)
    }

    async fn offsets(&self, broker: &str) -> Result<Offsets, String> {
        let answer = self.ask(broker, GET_ALL_CONSUMER_OFFSET).await?;
        // It can have megabytes.
        spawn_blocking(move || table(&answer)).await.map_err(|error| error.to_string())?
    }

    /// Where queues of the copy are at the source.
    async fn places(&self, queues: &[SourceQueue]) -> Result<Vec<Located>, String> {
        let stale: BTreeMap<&String, u32> = {
            let routes = self.routes();
            let is_stale = |queue: &&SourceQueue| {
                routes.get(&queue.topic).is_none_or(|known| known.at.elapsed() >= SOURCE_ROUTE_AGE_MAX)
            };
            queues.iter().filter(is_stale).map(|queue| (&queue.topic, queue.original)).collect()
        };
        if !stale.is_empty() {
            let names: Vec<String> = stale.keys().map(|name| (*name).clone()).collect();
            let found = self.look_up(&names).await?;
            let (mut routes, at) = (self.routes(), Instant::now());
            for ((name, original), found) in names.into_iter().zip(stale.into_values()).zip(found) {
                let is_same = |layout: &Layout| layout.id == original;
                let before = routes.remove(&name).and_then(|known| known.layout).filter(is_same);
                // The route lacks a broker that is down. The others are still read.
                let layout = if found.as_ref().is_some_and(is_same) { found } else { before.or(found) };
                routes.insert(name, Known { layout, at });
            }
        }
        let routes = self.routes();
        let layout = |topic: &str| routes.get(topic)?.layout.as_ref();
        Ok(queues.iter().map(|queue| locate(queue, layout(&queue.topic))).collect())
    }

    /// As [`RocketMq::places`], but by the routes of this moment, and only if the queues are all that their topic has.
    async fn exact_places(&self, queues: &[SourceQueue]) -> Result<Vec<Located>, String> {
        let names: BTreeSet<String> = queues.iter().map(|queue| queue.topic.clone()).collect();
        let names = Vec::from_iter(names);
        let found = self.look_up(&names).await?;
        let layouts: BTreeMap<String, Option<Layout>> = names.into_iter().zip(found).collect();
        let place = |queue: &SourceQueue| {
            let layout = layouts.get(&queue.topic).and_then(Option::as_ref);
            match layout.and_then(|layout| layout.uncopied(&queue.topic, queue.original)) {
                Some(why) => Err(why),
                None => locate(queue, layout),
            }
        };
        Ok(queues.iter().map(place).collect())
    }

    /// Looks up the brokers of topics. `None`: there is no such topic.
    async fn look_up(&self, topics: &[String]) -> Result<Vec<Option<Layout>>, String> {
        Ok(self.routes_of(topics).await?.into_iter().map(|route| route.and_then(Layout::of)).collect())
    }

    async fn routes_of(&self, topics: &[String]) -> Result<Vec<Option<Route>>, String> {
        let requests = topics.iter().map(|topic| route_request(topic)).collect();
        let answers = self.ask_names(requests).await?;
        answers.iter().map(route_in).collect()
    }

    /// Asks the first name server that answers.
    async fn ask_names(&self, requests: Vec<Asked>) -> Result<Vec<Frame>, String> {
        let mut failure = "the mirror names no name server".to_owned();
        for address in &self.name_servers {
            match self.connections.ask(address, requests.clone()).await {
                Ok(answers) => return Ok(answers),
                Err(why) => failure = format!("{why}. Is it a name server of RocketMQ?"),
            }
        }
        Err(failure)
    }

    /// Sends a request without fields to a broker.
    async fn ask(&self, broker: &str, code: i32) -> Result<Frame, String> {
        let answers = self.connections.ask(broker, vec![(code, Fields::new())]).await?;
        answers.into_iter().next().ok_or_else(|| format!("{broker} has not answered"))
    }

    fn routes(&self) -> MutexGuard<'_, BTreeMap<String, Known>> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn locate(queue: &SourceQueue, layout: Option<&Layout>) -> Located {
    let layout = layout.ok_or_else(|| format!("the source has no readable topic {}", queue.topic))?;
    if layout.id != queue.original {
        return Err(layout.has_changed(&queue.topic));
    }
    let (address, number, is_listed) = layout.place(queue.queue);
    Ok(Place {
        is_listed,
        address: address.to_owned(),
        has_master: layout.has_master(queue.queue),
        queue: number,
        queues: layout.queues,
    })
}

fn route_request(topic: &str) -> Asked {
    (request::GET_ROUTEINFO_BY_TOPIC, fields([("topic", topic.to_owned())]))
}

/// The route in an answer. `None`: there is no such topic.
fn route_in(answer: &Frame) -> Result<Option<Route>, String> {
    match answer.code == Code::TopicNotExist as i32 {
        true => Ok(None),
        false => table(answer).map(Some),
    }
}

/// The id of every source of this kind: clusters of RocketMQ have none.
fn id() -> ClusterId {
    ClusterId(hash128(b"Apache RocketMQ"))
}

fn fields<const N: usize>(fields: [(&str, String); N]) -> Fields {
    fields.into()
}

/// The table in a successful answer.
fn table<T: DeserializeOwned>(answer: &Frame) -> Result<T, String> {
    succeeded(answer)?;
    crate::lenient::read(&answer.body)
        .map_err(|error| format!("the source answered in an unknown form: {error}"))
}

fn succeeded(answer: &Frame) -> Result<(), String> {
    if answer.code == Code::Success as i32 {
        return Ok(());
    }
    // Each queue keeps its error, and a server may send a whole stack trace.
    let why: String =
        answer.remark.as_deref().unwrap_or("no reason").chars().take(SOURCE_REASON_MAX).collect();
    Err(format!("the source refused a request: {why} (code {})", answer.code))
}

#[cfg(test)]
mod tests;
