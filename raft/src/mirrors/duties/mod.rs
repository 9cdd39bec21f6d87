//! The background tasks of mirrors.
//!
//! The leader of `meta` looks at the sources and creates copies ([`links`]), and promotes them ([`promote`]). The leader of a
//! broker group reads the messages for its queues ([`pull`]) and the cursors of consumer groups ([`cursors`]). So exactly one node works
//! on each queue, and an election moves the work. What an earlier leader still brings changes nothing: the state machine
//! compares offsets.

mod changes;
mod copying;
mod cursors;
mod deleted;
mod guard;
mod histories;
mod inventory;
mod last_look;
mod left_out;
pub(crate) mod links;
mod old_retries;
mod outlived;
mod overlaps;
pub(crate) mod promote;
pub(crate) mod pull;
pub(crate) mod reports;
mod safer;
mod serving;
mod settings;
mod skips;
pub(crate) mod source;
mod tails;
mod take_over;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use machine::MirrorAction;
use machine::catalog::{Catalog, Topic};
use machine::features::FeatureLevel;
use machine::handover::{HandoverQuery, LeftBehind};
use machine::mirrors::{Copied, Mirror, NewMirror};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId};
use machine::query::{CursorPlace, Query, QueuePlace};
use store::planted::{PlantedBug, planted};
use tokio::time::Instant;

use self::source::SourceQueue;
use crate::duties::Duties;
use crate::latest::Latest;
use crate::mirrors::duties::reports::MirrorReports;
use crate::mirrors::duties::source::{MirrorClient, SourceFacts};
use crate::requests::Requests;
use crate::routing::{Reply, Router};

/// Mirrors: copies of other clusters' topics, and what other clusters read here for theirs.
#[derive(Clone, Copy)]
pub struct Mirrors<'a> {
    router: &'a Router,
    requests: &'a Requests,
    duties: &'a Duties,
}

impl Duties {
    pub(crate) fn mirrors(&self) -> Mirrors<'_> {
        Mirrors { router: &self.router, requests: &self.requests, duties: self }
    }
}

/// Whether a copy takes messages of its source.
fn is_followed(copy: &Copied) -> bool {
    copy.is_written() || planted(PlantedBug::PromotedWithoutSeal)
}

/// The queues of a mirror's copies in a broker group. The offsets are 0.
fn queues_of(catalog: &Catalog, mirror: &Mirror, group: RaftGroupId) -> Vec<(QueueKey, SourceQueue)> {
    let written = mirror.copies.iter().filter(|(_, copy)| is_followed(copy));
    let topics = written.filter_map(|(name, copy)| {
        let topic = catalog.topics.get(name).filter(|topic| topic.id == copy.topic)?;
        Some((topic, copy.original))
    });
    let queues = topics.flat_map(|(topic, original)| {
        topic.queues_of(group).map(move |key| {
            let (topic, queue) = (topic.name.clone(), key.number);
            (key, SourceQueue { topic, original, queue, offset: 0 })
        })
    });
    queues.collect()
}

impl<'a> Mirrors<'a> {
    /// The first offset and the end of queues, as their leaders have them.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn ends(
        self,
        queues: &'a [(RaftGroupId, QueueKey)],
        deadline: Instant,
    ) -> Reply<'a, BTreeMap<QueueKey, QueuePlace>> {
        Box::pin(async move {
            let mut ends = BTreeMap::new();
            for (group, queues) in by_group(queues) {
                let question = Query::Places { queues: queues.clone(), consumer: None, start: None };
                let places: Vec<QueuePlace> = self.requests.ask(group, question, deadline).await?;
                ends.extend(queues.into_iter().zip(places));
            }
            Ok(ends)
        })
    }

    /// The cursors of consumer groups in queues, with their unacked offsets.
    ///
    /// # Errors
    /// As [`Mirrors::ends`], and if the cluster is below the feature level
    /// [`machine::features::FeatureLevel::MIRRORS`].
    #[inline(never)]
    pub fn cursors(
        self,
        queues: &'a [(RaftGroupId, QueueKey)],
        consumers: &'a [ConsumerGroupId],
        deadline: Instant,
    ) -> Reply<'a, Vec<CursorPlace>> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::MIRRORS)?;
            let mut cursors = Vec::new();
            for (group, queues) in by_group(queues) {
                let query = Query::Cursors { queues, consumers: consumers.to_vec() };
                cursors.extend(self.requests.ask::<Vec<CursorPlace>>(group, query, deadline).await?);
            }
            Ok(cursors)
        })
    }

    /// For queues of a broker group, each with its topic: the offset below which its messages have expired or are deleted.
    ///
    /// # Errors
    /// As [`Mirrors::ends`].
    pub fn lapsed(
        self,
        group: RaftGroupId,
        queues: &[(QueueKey, &Topic)],
        deadline: Instant,
    ) -> Reply<'a, Vec<u64>> {
        let expired_ms = |topic: &Topic| {
            let ttl_ms = topic.settings.ttl_ms.filter(|ms| *ms != 0);
            ttl_ms.map_or(0, |ms| crate::clock::now_ms().saturating_sub(ms)).max(topic.mapping.expired_ms)
        };
        let asked = queues.iter().map(|(queue, topic)| (*queue, expired_ms(topic))).collect();
        self.ask_each(group, asked, HandoverQuery::Lapsed, deadline)
    }

    /// Sets how this node reads other clusters. Without it, the node copies nothing. Only the first call has an effect.
    pub fn set_client(self, client: Arc<dyn MirrorClient>) {
        self.duties.mirrors.set_client(client);
    }

    /// Creates, changes, promotes or deletes a mirror. Returns when the change applies on this node.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if the state of the mirror does not allow it, the cluster is below the
    /// feature level [`machine::features::FeatureLevel::MIRRORS`], or a planned promotion would leave something behind.
    #[inline(never)]
    pub fn change(self, action: MirrorAction, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            if let MirrorAction::Promote { name, topic, now } = &action {
                promote::admit(self.duties, name, topic.as_deref(), *now, deadline).await?;
            }
            self.requests.change_mirror(action, deadline).await
        })
    }

    /// Everything that a promotion of one topic, or of all, would leave at the source.
    pub fn check_promotion(
        self,
        name: &'a str,
        topic: Option<&'a str>,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<LeftBehind>> {
        Box::pin(promote::check(self.duties, name, topic, deadline))
    }

    /// Asks a source for its id, and for what a mirror would copy.
    ///
    /// # Errors
    /// A sentence for people.
    pub fn describe(self, link: &'a NewMirror) -> BoxFuture<'a, Result<SourceFacts, String>> {
        match self.duties.mirrors.client() {
            Some(client) => client.describe(link),
            None => Box::pin(std::future::ready(Err("this program cannot read other clusters".to_owned()))),
        }
    }

    /// What this node knows about the mirrors that it works for.
    pub fn reports(self) -> MirrorReports {
        let catalog = self.router.catalog.latest();
        self.duties
            .mirrors
            .current_reports(|link| catalog.mirrors.get(&link.name).is_some_and(|it| it.link == *link))
    }
}

fn by_group(queues: &[(RaftGroupId, QueueKey)]) -> BTreeMap<RaftGroupId, Vec<QueueKey>> {
    let mut groups: BTreeMap<RaftGroupId, Vec<QueueKey>> = BTreeMap::new();
    for (group, queue) in queues {
        groups.entry(*group).or_default().push(*queue);
    }
    groups
}

/// Waits for work with the source until the deadline.
async fn in_time<T>(deadline: Instant, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let done = tokio::time::timeout_at(deadline, work).await;
    done.unwrap_or_else(|_| Err("the source does not answer".to_owned()))
}

/// An error as a sentence for people.
fn sentence(error: impl std::fmt::Display) -> String {
    error.to_string()
}
