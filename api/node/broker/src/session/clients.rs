//! The clients of this node: their sessions, subscriptions and leases.

use std::sync::Arc;

use machine::hash::hash64;
use raft::node::Node;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::lite::LiteSubscriptions;
use super::pending::Pending;
use super::registry::Registry;
use crate::Caller;
use crate::access::known_user::KnownUser;
use crate::connections::usage::ResourceUsage;
use crate::delivery::release_pool::ReleasePool;
use crate::delivery::waiting_filters::WaitingFilters;
use crate::limits::RELEASES_MAX;
use crate::protocol::Protocols;

/// The clients of this node.
pub struct ConnectedClients {
    pub(crate) node: Node,
    /// Clients that called recently.
    pub sessions: Registry,
    /// The lite topics that clients read.
    pub lite: LiteSubscriptions,
    /// The filters of their waiting receives.
    pub(crate) waiting_filters: WaitingFilters,
    /// Commands to clients that wait for a response.
    pub(crate) pending: Pending,
    /// The protocols that know their clients themselves.
    pub protocols: Protocols,
    releases: Arc<Semaphore>,
    /// Bounds the releases of undelivered messages that wait for a leader.
    pub(crate) leaderless_releases: Arc<ReleasePool>,
}

impl ConnectedClients {
    /// No client is connected yet.
    pub(crate) fn new(node: Node, usage: &Arc<ResourceUsage>) -> ConnectedClients {
        ConnectedClients {
            node,
            sessions: Registry::new(usage.clone()),
            lite: LiteSubscriptions::new(usage.clone()),
            waiting_filters: WaitingFilters::default(),
            pending: Pending::default(),
            protocols: Protocols::default(),
            releases: Arc::new(Semaphore::new(RELEASES_MAX)),
            leaderless_releases: Arc::default(),
        }
    }

    /// Records a request of a client: this keeps its session alive, and its leases where its `user` may read.
    pub(crate) fn seen(&self, client_id: &str, caller: &Caller, user: Option<KnownUser>) {
        self.sessions.seen(client_id, Instant::now(), || caller.facts());
        let user = user.map(|user| (user.name, user.source));
        self.node.messages().client_seen(hash64(client_id.as_bytes()), user);
    }

    /// Removes silent clients. Their leases are then not renewed.
    pub(crate) fn expire(&self, now: Instant) {
        self.lite.expire(now);
        for client_id in self.sessions.expire(now) {
            self.lite.remove(&client_id);
            self.node.messages().client_gone(hash64(client_id.as_bytes()));
        }
    }

    /// Releases the leases of a client, and returns when that is done or at the deadline. The release continues if the caller
    /// stops waiting. If too many releases run at the same time, the leases expire by themselves.
    pub(crate) async fn release(&self, client_id: &str, deadline: Instant) {
        let client = hash64(client_id.as_bytes());
        self.node.messages().client_gone(client);
        let Some(permit) = turn_to_release(&self.releases) else { return };
        let node = self.node.clone();
        let releasing = tokio::spawn(async move {
            if let Err(error) = node.messages().release_client(client, deadline).await {
                tracing::warn!(%error, "cannot release the leases of a disconnected client: they expire by themselves");
            }
            drop(permit);
        });
        // The task ends by its deadline; the runtime reports a panic in it.
        let _ = releasing.await;
    }
}

/// `None` at the limit. Only the call that reaches the limit warns, so a flood of further ones does not fill the log.
fn turn_to_release(turns: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let permit = turns.clone().try_acquire_owned().ok()?;
    if turns.available_permits() == 0 {
        tracing::warn!(
            limit = RELEASES_MAX,
            "too many releases of leases at once: further leases end by themselves"
        );
    }
    Some(permit)
}
