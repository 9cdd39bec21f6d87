//! Which nodes and clients are alive. Nodes are watched, clients send heartbeats. In memory only.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::names::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::latest::Latest;
use crate::limits::{CLIENTS_KEPT_MAX, CLIENTS_MAX};

/// A client that is silent for this long is offline. Official clients send a heartbeat every 10 s, the Rust client
/// every 30 s.
const CLIENT_SILENCE_MAX: Duration = Duration::from_secs(75);
/// Silent clients are searched at most this often: each search reads all clients.
const SILENT_CLIENTS_EVERY: Duration = Duration::from_secs(1);

/// The name of a client's user, and the address of its last request. `None` without access control.
pub type ClientUser = Option<(String, IpAddr)>;

/// When each client sent its last sign of life, and as which user.
#[derive(Default)]
struct SeenClients {
    seen: HashMap<u64, (Instant, ClientUser)>,
    /// When silent clients were last removed.
    searched: Option<Instant>,
}

impl SeenClients {
    fn seen(&mut self, client: u64, user: ClientUser, now: Instant) {
        let is_due = self.searched.is_none_or(|last| now.duration_since(last) >= SILENT_CLIENTS_EVERY);
        if self.seen.len() > CLIENTS_KEPT_MAX && is_due {
            self.seen.retain(|_, (seen, _)| now.duration_since(*seen) < CLIENT_SILENCE_MAX);
            self.searched = Some(now);
        }
        let has_room = self.seen.len() < CLIENTS_MAX || self.seen.contains_key(&client);
        if has_room {
            self.seen.insert(client, (now, user));
        } else if is_due {
            tracing::warn!(
                limit = CLIENTS_MAX,
                "too many clients: the leases of further ones are not renewed"
            );
        }
    }
}

/// The nodes that answer, and the clients that sent a heartbeat.
pub struct Presence {
    own: NodeInfo,
    // Locks for small updates from many tasks. Never locked across an await.
    members: RwLock<Arc<Vec<NodeInfo>>>,
    up: Mutex<BTreeSet<NodeId>>,
    gone: RwLock<BTreeSet<NodeId>>,
    /// The peers that went down, or whose machines are silent.
    missed: watch::Sender<BTreeSet<NodeId>>,
    /// How often each peer has abandoned a connection with polls.
    polls_lost: watch::Sender<BTreeMap<NodeId, u64>>,
    live: watch::Sender<Arc<Vec<NodeInfo>>>,
    clients: Mutex<SeenClients>,
    /// Until then this node must not lead any Raft group.
    drained_until: Mutex<Option<Instant>>,
}

impl Presence {
    /// At first only this node is known to be alive.
    pub fn new(own: NodeInfo, members: Vec<NodeInfo>) -> Presence {
        let live = watch::Sender::new(Arc::new(vec![own.clone()]));
        Presence {
            own,
            members: RwLock::new(Arc::new(members)),
            up: Mutex::default(),
            gone: RwLock::default(),
            missed: watch::Sender::default(),
            polls_lost: watch::Sender::default(),
            live,
            clients: Mutex::default(),
            drained_until: Mutex::default(),
        }
    }

    /// A peer answers.
    pub fn up(&self, id: NodeId) {
        self.gone.write().unwrap_or_else(PoisonError::into_inner).remove(&id);
        self.up.lock().unwrap_or_else(PoisonError::into_inner).insert(id);
        self.missed.send_if_modified(|missed| missed.remove(&id));
        self.publish();
    }

    /// A peer does not answer. `gone`: its process is known to have exited.
    pub fn down(&self, id: NodeId, gone: bool) {
        if gone {
            self.gone.write().unwrap_or_else(PoisonError::into_inner).insert(id);
        }
        self.up.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        self.silent(id);
        self.publish();
    }

    /// Sets the members of the cluster.
    pub fn set_members(&self, members: Vec<NodeInfo>) {
        *self.members.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(members);
        self.publish();
    }

    /// All nodes of the cluster, alive or not.
    pub fn members(&self) -> Arc<Vec<NodeInfo>> {
        self.members.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn publish(&self) {
        let up = self.up.lock().unwrap_or_else(PoisonError::into_inner);
        let members = self.members.read().unwrap_or_else(PoisonError::into_inner);
        let live: Vec<NodeInfo> =
            members.iter().filter(|info| info.id == self.own.id || up.contains(&info.id)).cloned().collect();
        self.live.send_replace(Arc::new(live));
    }

    /// Whether a node's process is known to have exited.
    pub fn is_gone(&self, id: NodeId) -> bool {
        self.gone.read().unwrap_or_else(PoisonError::into_inner).contains(&id)
    }

    /// Whether a node answers.
    pub fn is_up(&self, id: NodeId) -> bool {
        id == self.own.id || self.up.lock().unwrap_or_else(PoisonError::into_inner).contains(&id)
    }

    /// The nodes that answer, including this one, in ascending order of their ids.
    pub fn live(&self) -> watch::Receiver<Arc<Vec<NodeInfo>>> {
        self.live.subscribe()
    }

    /// The machine of a peer does not answer. The peer still counts as up: clients must not notice a short fault of the network.
    pub fn silent(&self, id: NodeId) {
        self.missed.send_if_modified(|missed| missed.insert(id));
    }

    /// Whether a peer is down, or its machine is silent.
    pub fn is_missed(&self, id: NodeId) -> bool {
        !self.is_up(id) || self.missed.peek(|missed| missed.contains(&id))
    }

    /// Whether a peer has failed to answer, and is still down. That is not known of a peer before the first attempt has ended.
    pub fn is_found_down(&self, id: NodeId) -> bool {
        !self.is_up(id) && self.missed.peek(|missed| missed.contains(&id))
    }

    /// Resolves when a peer goes down or becomes silent, after this call.
    pub async fn until_missed(&self, id: NodeId) {
        let mut missed = self.missed.subscribe();
        for is_missed in [false, true] {
            // The sender lives as long as `self`.
            drop(missed.wait_for(|missed| missed.contains(&id) == is_missed).await);
        }
    }

    /// A peer has given up a connection with polls.
    pub fn lose_polls(&self, id: NodeId) {
        let members = self.members();
        self.polls_lost.send_modify(|lost| {
            *lost.entry(id).or_default() += 1;
            lost.retain(|id, _| members.iter().any(|info| info.id == *id));
        });
    }

    /// Resolves when a peer does that, after this call.
    pub async fn until_polls_are_lost(&self, id: NodeId) {
        let mut lost = self.polls_lost.subscribe();
        let before = lost.peek(|lost| lost.get(&id).copied());
        // The sender lives as long as `self`.
        drop(lost.wait_for(|lost| lost.get(&id).copied() != before).await);
    }

    /// Drains this node until then.
    pub fn drain(&self, until: Instant) {
        *self.drained_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }

    /// Whether this node is drained.
    pub fn is_drained(&self) -> bool {
        let until = *self.drained_until.lock().unwrap_or_else(PoisonError::into_inner);
        until.is_some_and(|until| Instant::now() < until)
    }

    /// A client sent a sign of life.
    pub fn client_seen(&self, client: u64, user: ClientUser) {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.seen(client, user, Instant::now());
    }

    /// A client has disconnected.
    pub fn client_gone(&self, client: u64) {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).seen.remove(&client);
    }

    /// The user of a client, if the client sent a sign of life recently.
    pub fn online_user(&self, client: u64) -> Option<ClientUser> {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let (seen, user) = clients.seen.get(&client)?;
        (seen.elapsed() < CLIENT_SILENCE_MAX).then(|| user.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_active_clients_are_not_searched_for_silent_ones_at_each_call() {
        let (mut clients, start) = (SeenClients::default(), Instant::now());
        let after = |ms| start + Duration::from_millis(ms);
        // With a search at each call, this would take minutes.
        for client in 0..3 * CLIENTS_KEPT_MAX as u64 {
            clients.seen(client, None, start);
        }
        assert_eq!(clients.seen.len(), 3 * CLIENTS_KEPT_MAX, "an active client was removed");
        clients.seen(0, None, after(75_000));
        assert_eq!(clients.seen.len(), 1, "silent clients are still there");
    }

    #[test]
    fn r9_a_client_with_endless_ids_does_not_fill_the_memory() {
        let (mut clients, start) = (SeenClients::default(), Instant::now());
        for client in 0..CLIENTS_MAX as u64 + 10 {
            clients.seen(client, None, start);
        }
        clients.seen(0, None, start + Duration::from_millis(1));
        assert_eq!(clients.seen.len(), CLIENTS_MAX);
        assert!(clients.seen[&0].0 > start, "a known client is forgotten");
    }
}
