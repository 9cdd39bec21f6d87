//! The catalog as a quorum of `meta` confirms it. Nothing is deleted or saved on older knowledge.
//!
//! A node's own catalog can be old without any sign of it: the node may be cut off from the leader of `meta` only, or its
//! process may have been paused. By now a topic may keep its messages for a year.
//!
//! So a duty that deletes works in three steps. It finds what to delete by the node's own catalog. If there is something, it
//! gets a confirmed catalog. It deletes only what it found before that, and only if the settings are the same
//! ([`ConfirmedCatalog::allows`]). However late the command arrives, it then deletes nothing that the settings did not give up
//! at the time of the confirmation. A node with nothing to delete asks no other node.

use std::sync::Arc;
use std::time::Duration;

use machine::catalog::{Catalog, Topic};
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId, TopicId};
use machine::query::Query;
use machine::request::RequestError;
use proto::peer;
use store::planted::{PlantedBug, planted};
use tokio::time::{Instant, timeout_at};

use crate::clock;
use crate::group::Group;
use crate::latest::Latest;
use crate::peers::pool::Lane;
use crate::requests::ask::AskError;
use crate::requests::{Messages, Requests};
use crate::routing::health;
use crate::routing::route::Leader;

/// Maximum wait of a duty for a confirmation. An election takes less.
const CONFIRM_WAIT_MAX: Duration = Duration::from_secs(5);
/// Pause after a confirmation has failed.
const CONFIRM_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// A catalog with everything that `meta` had committed at a known time.
#[derive(Clone, Debug)]
pub(crate) struct ConfirmedCatalog {
    /// The catalog. It may have later changes, too.
    pub(crate) catalog: Arc<Catalog>,
    /// That time: the log time at which the confirmation began, in milliseconds since 1970.
    pub(crate) time_ms: u64,
}

impl ConfirmedCatalog {
    /// Whether a deletion may proceed that was found at the log time `found_ms`, by the settings of `topic`.
    pub(crate) fn allows(&self, topic: &Topic, found_ms: u64) -> bool {
        let is_same = |confirmed: &Topic| {
            (confirmed.id, &confirmed.settings, &confirmed.queues)
                == (topic.id, &topic.settings, &topic.queues)
        };
        found_ms <= self.time_ms && self.catalog.topics.get(&topic.name).is_some_and(is_same)
    }
}

impl Messages<'_> {
    /// The time to live of a topic, for a caller that skips expired messages itself. If the topic has one, this waits until the
    /// node follows the leader of `meta`, because the time may have been raised.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if that does not happen until the deadline.
    pub async fn time_to_live_ms(
        self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<Option<u64>, RequestError> {
        match topic.settings.ttl_ms {
            None => Ok(None),
            Some(_) => Box::pin(self.requests.time_to_live_ms(topic.id, deadline)).await,
        }
    }
}

impl Requests {
    /// The catalog with everything that `meta` had committed when this call began. Writes nothing.
    ///
    /// # Errors
    /// If no leader of `meta` has confirmed with a quorum until the deadline, or this node's replica has not caught up with it.
    pub(crate) async fn confirmed_catalog(
        &self,
        deadline: Instant,
    ) -> Result<ConfirmedCatalog, RequestError> {
        let begun_ms = clock::now_ms();
        let meta = self.router.group(RaftGroupId::META)?;
        let (mut end, mut doubt) = (None, None);
        loop {
            let state = meta.raft_state();
            // A later leader may have replaced the last entries with fewer.
            if end.is_none_or(|(term, _)| term < state.term) {
                match timeout_at(deadline, self.confirmed_end(meta, deadline)).await {
                    Ok(Ok(confirmed)) => end = Some(confirmed),
                    Ok(Err(AskError::Failed(reason))) => doubt = Some(reason),
                    Ok(Err(AskError::NotLeader)) | Err(_) => {}
                }
            }
            if let Some(catalog) = end.and_then(|(_, index)| catalog_at(meta, index)) {
                // A clock that was corrected meanwhile was ahead.
                return Ok(ConfirmedCatalog { catalog, time_ms: begun_ms.min(clock::now_ms()) });
            }
            if self.router.is_stopping() {
                return Err(RequestError::Stopping);
            }
            if Instant::now() >= deadline {
                let lags =
                    end.map(|_| "this node's replica of meta has not caught up with its leader".to_owned());
                return Err(match lags.or(doubt) {
                    Some(reason) => RequestError::Unknown { reason },
                    None => RequestError::NoLeader { group: RaftGroupId::META },
                });
            }
            match end {
                Some(_) => self.router.wait_for_leader_change(RaftGroupId::META, deadline).await,
                None => tokio::time::sleep_until(deadline.min(Instant::now() + CONFIRM_AGAIN_AFTER)).await,
            }
        }
    }

    /// [`Requests::confirmed_catalog`] for a duty that has found something to delete.
    pub(crate) async fn catalog_for_deletion(&self) -> Result<ConfirmedCatalog, RequestError> {
        let trusts_own = planted(PlantedBug::MetadataLossDeletesData)
            || (planted(PlantedBug::RetentionFromStaleCatalog)
                && !self.router.group(RaftGroupId::META)?.recovery.bars_votes());
        if trusts_own {
            return Ok(ConfirmedCatalog { catalog: self.router.catalog.latest(), time_ms: clock::now_ms() });
        }
        Box::pin(self.confirmed_catalog(Instant::now() + CONFIRM_WAIT_MAX)).await
    }

    /// The time to live of a topic. A reader skips expired messages for good, so the value counts only while this node follows
    /// the leader of `meta`, and has its grant (`read_grants.rs`). Heartbeats are not enough: they can have waited in a socket while
    /// this process was paused. One grant serves many receives, unlike a confirmation for each one.
    ///
    /// # Errors
    /// If the node does not follow a leader of `meta` until the deadline.
    pub(super) async fn time_to_live_ms(
        &self,
        topic: TopicId,
        deadline: Instant,
    ) -> Result<Option<u64>, RequestError> {
        let meta = self.router.group(RaftGroupId::META)?;
        let needs_grant = self.router.knows(FeatureLevel::SHARED_READS);
        while self.router.replica_readiness(meta).is_err()
            || (needs_grant && !self.is_granted(meta, deadline).await)
        {
            if self.router.is_stopping() {
                return Err(RequestError::Stopping);
            }
            if Instant::now() >= deadline {
                return Err(RequestError::NoLeader { group: RaftGroupId::META });
            }
            tokio::time::sleep(health::LOOK_EVERY).await;
        }
        Ok(meta.replica().catalog().topic_by_id(topic).and_then(|topic| topic.settings.ttl_ms))
    }

    /// The term of a leader of `meta` and the index of its last entry, after a quorum has confirmed it. Its log has everything
    /// that was committed before.
    async fn confirmed_end(&self, meta: &Group, deadline: Instant) -> Result<(u64, u64), AskError> {
        match self.router.leader(meta.id) {
            Leader::Here => {
                let term = meta.serving_term(self.router.id).ok_or(AskError::NotLeader)?;
                self.confirmed(meta, Some(term), ()).await?;
                Ok((term, meta.raft_state().last_index))
            }
            Leader::At(leader) => {
                // A leader confirms every answer with a quorum. Nodes of all versions answer this query, which reads nothing.
                let nothing = Query::Places { queues: Vec::new(), consumer: None, start: None };
                self.ask_peer(leader, meta.id, &nothing, deadline, deadline).await?;
                self.end_of_leader(leader).await
            }
            Leader::Unknown => Err(AskError::NotLeader),
        }
    }

    /// The term and the last index of a peer's replica of `meta`, if it still leads.
    async fn end_of_leader(&self, leader: NodeId) -> Result<(u64, u64), AskError> {
        let mut client = self.router.peers.client(leader, Lane::Control).map_err(|_| AskError::NotLeader)?;
        let status = client.status(peer::StatusRequest {}).await;
        let status = status.map_err(|status| AskError::Failed(status.message().to_owned()))?.into_inner();
        let meta = status.replicas.iter().find(|replica| replica.group == RaftGroupId::META.0);
        let meta = meta.filter(|meta| status.node == leader.0 && meta.leader == leader.0);
        meta.map(|meta| (meta.term, meta.last_index)).ok_or(AskError::NotLeader)
    }
}

/// The catalog of this node's replica, if it has applied the entry at `index`.
fn catalog_at(meta: &Group, index: u64) -> Option<Arc<Catalog>> {
    let replica = meta.replica();
    replica.applied().is_some_and(|applied| applied.index >= index).then(|| replica.catalog())
}
