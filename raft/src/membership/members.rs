//! The nodes of the cluster, as far as this node knows: from its start, from `meta`, and from their calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use decisions::{called_members, new_tickets};
use machine::catalog::{Catalog, NodeInfo};
use machine::features::FeatureLevel;
use machine::limits::NODES_MAX;
use machine::names::{NodeId, RaftGroupId};
use tokio::sync::Notify;

use crate::group::rejoin::Loss;
use crate::group::{Group, GroupSetup};
use crate::latest::{Latest, TakeLatest};
use crate::membership::Membership;
use crate::membership::bootstrap::founding::until_founded;
use crate::peers::watch::PeerWatch;

/// How often to check whether a moved replica may be deleted.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// Peers as they introduced themselves, each with the address that the catalog had for it at that time.
type Callers = BTreeMap<NodeId, (NodeInfo, Option<String>)>;

/// The addresses of peers that the catalog does not have.
pub(super) struct Addresses {
    /// The members with ids in the configuration, or the founders of a cluster that was restored with seeds. Their addresses
    /// replace those in `meta`: after a restore from a backup, `meta` has the addresses of the old cluster.
    configured: Vec<NodeInfo>,
    /// A peer with a new address cannot tell `meta` before the leader reaches it.
    callers: Mutex<Callers>,
    /// Notified when a peer has called.
    called: Notify,
}

impl Addresses {
    pub(super) fn new(configured: Vec<NodeInfo>) -> Addresses {
        Addresses { configured, callers: Mutex::default(), called: Notify::new() }
    }

    /// Records the hello of an admitted peer.
    pub(super) fn heard_from(&self, caller: NodeInfo, catalog: &Catalog) {
        let listed = catalog.nodes.get(&caller.id).map(|info| info.peer.clone());
        let mut callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        if callers.len() < NODES_MAX || callers.contains_key(&caller.id) {
            callers.insert(caller.id, (caller, listed));
            self.called.notify_one();
        }
    }

    /// The peers whose calls are newer than their addresses in the catalog.
    fn callers(&self, catalog: &Catalog) -> Vec<NodeInfo> {
        let mut callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        callers.retain(|id, (_, listed)| {
            catalog.nodes.get(id).map(|info| &info.peer) == listed.as_ref()
                && !catalog.removed_nodes.contains(id)
        });
        callers.values().map(|(caller, _)| caller.clone()).collect()
    }
}

/// The removed nodes. A cluster that was restored from a backup starts with those of the original, and its own nodes can have
/// their ids. So they count only when the node knows the cluster's id: see `cluster_id.rs`. `has_id` must be from before
/// the catalog was read.
fn removed_nodes(has_id: bool, catalog: &Catalog) -> Option<&BTreeSet<NodeId>> {
    (has_id || catalog.feature_level < FeatureLevel::CLUSTER_ID).then_some(&catalog.removed_nodes)
}

/// Merges the known members. `meta` replaces older data, the address of a caller replaces that in `meta`, and the configuration
/// replaces all. Removed nodes are left out.
fn merged(
    known: &[NodeInfo],
    callers: &[NodeInfo],
    configured: &[NodeInfo],
    own: &NodeInfo,
    catalog: &Catalog,
    removed: Option<&BTreeSet<NodeId>>,
) -> Vec<NodeInfo> {
    let mut members: BTreeMap<NodeId, NodeInfo> = known.iter().map(|info| (info.id, info.clone())).collect();
    members.extend(catalog.nodes.iter().map(|(id, info)| (*id, info.clone())));
    for caller in callers {
        members.entry(caller.id).or_insert_with(|| caller.clone()).peer.clone_from(&caller.peer);
    }
    for info in configured {
        let is_there = |known: &NodeInfo| match info.incarnation {
            0 => (&known.peer, &known.grpc) == (&info.peer, &info.grpc),
            // A founder of a restored cluster. Once it has registered itself, `meta` also knows its later addresses.
            incarnation => known.incarnation == incarnation,
        };
        if !members.get(&info.id).is_some_and(is_there) {
            members.insert(info.id, info.clone());
        }
    }
    // This node is about to register its own data with `meta`.
    members.insert(own.id, own.clone());
    members.retain(|id, _| *id == own.id || !removed.is_some_and(|removed| removed.contains(id)));
    members.into_values().collect()
}

impl Membership {
    /// Follows the nodes and Raft groups in the catalog until the node stops. `opened` gets each new replica.
    pub(super) async fn follow_catalog(self: Arc<Self>, watch: PeerWatch, opened: impl Fn(&Group)) {
        let mut catalog = self.router.catalog.clone();
        if self.router.unless_stopped(until_founded(&self.router)).await.is_none() {
            return;
        }
        watch.begin(self.router.peers.ids());
        loop {
            let has_id = self.router.cluster_id.get().is_some();
            let now = catalog.take_latest();
            let removed = removed_nodes(has_id, &now);
            self.follow(&now, removed, &watch);
            self.open_new_groups(&now, &opened).await;
            let again = self.mark_moved_replicas().await || removed.is_none();
            // Only this task marks a replica for deletion, or takes it back.
            debug_assert!(
                self.identity.get().leaving.iter().all(|id| self.router.groups.moved(*id).is_some()),
                "R6: a replica that serves is not marked for deletion"
            );
            tokio::select! {
                () = self.router.stopped() => return,
                () = tokio::time::sleep(ASK_AGAIN), if again => {}
                () = self.addresses.called.notified() => {}
                changed = catalog.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Whether the cluster has removed a node.
    pub(crate) fn has_removed(&self, node: NodeId) -> bool {
        let has_id = self.router.cluster_id.get().is_some();
        removed_nodes(has_id, &self.router.catalog.latest()).is_some_and(|removed| removed.contains(&node))
    }

    /// Updates the known members and the stored identity from the catalog.
    fn follow(&self, catalog: &Catalog, removed: Option<&BTreeSet<NodeId>>, watch: &PeerWatch) {
        let known = self.router.nodes();
        let own = self.for_catalog(self.router.own());
        let callers = self.addresses.callers(catalog);
        let mut configured = self.addresses.configured.clone();
        // An empty replica replays old catalogs. In a restored cluster they have the addresses of the original under the same ids.
        if self
            .router
            .groups
            .get(RaftGroupId::META)
            .is_some_and(|meta| meta.recovery.loss() == Some(Loss::Everything))
        {
            let is_given = |info: &&NodeInfo| {
                info.incarnation != 0 && !self.addresses.configured.iter().any(|it| it.id == info.id)
            };
            configured.extend(known.iter().filter(is_given).cloned());
        }
        let members = merged(&known, &callers, &configured, &own, catalog, removed);
        assert!(members.contains(&own), "node {} is not among its members {members:?}", own.id);
        let identity = self.identity.get();
        // With fixed ids, a node of this cluster can get the id of a node of the original.
        let original = &identity.original - &callers.iter().map(|info| info.id).collect();
        if *known != members || original != identity.original {
            watch.begin(self.router.peers.set(self.router.id, &called_members(&members, &original)));
            self.router.presence.set_members(members.clone());
        }
        let is_registered =
            |incarnation: &u64| catalog.nodes.values().any(|info| info.incarnation == *incarnation);
        if identity.members != members
            || identity.original != original
            || identity.unregistered.iter().any(is_registered)
            || identity.is_below(catalog.feature_level)
        {
            self.identity.note(|identity| {
                identity.note_level(catalog.feature_level);
                identity.members = members;
                identity.original = original;
                identity.unregistered.retain(|incarnation| !is_registered(incarnation));
            });
        }
        self.follow_groups(catalog);
        if removed.is_some_and(|removed| removed.contains(&self.router.id)) {
            self.was_removed();
        }
    }

    /// Stores which broker groups exist and which have no replica here, together with the tickets for new ones.
    pub(super) fn follow_groups(&self, catalog: &Catalog) {
        let newest = catalog.last_group();
        // The number of a broker group that was given up is not in the list, and has an empty placement.
        let is_remote = |group: &RaftGroupId| !catalog.is_in_placement(self.router.id, *group);
        let remote_groups: BTreeSet<RaftGroupId> = (1..=newest).map(RaftGroupId).filter(is_remote).collect();
        let identity = self.identity.get();
        // A catalog that does not list all broker groups yet does not have their placements either.
        let is_old = newest < identity.broker_groups;
        if is_old || (newest == identity.broker_groups && remote_groups == identity.remote_groups) {
            return;
        }
        let is_catching_up =
            self.router.groups.get(RaftGroupId::META).is_none_or(|meta| meta.recovery.vote_lost());
        self.identity.note(|identity| {
            identity.tickets.extend(new_tickets(
                self.router.id,
                identity.broker_groups,
                is_catching_up,
                catalog,
            ));
            identity.broker_groups = identity.broker_groups.max(newest);
            self.router.set_remote_groups(remote_groups.clone());
            identity.remote_groups = remote_groups;
        });
    }

    /// Handles the removal of this node by the cluster: records it, and stops the node. It never returns with the same id.
    pub(crate) fn was_removed(&self) {
        if !self.identity.get().removed {
            self.identity.note(|identity| identity.removed = true);
            self.router.failure.tell(format!("the cluster removed this node (node {})", self.router.id));
        }
    }

    /// Opens a replica of each broker group that the catalog places on this node.
    async fn open_new_groups(&self, catalog: &Catalog, opened: &impl Fn(&Group)) {
        let placed = catalog.groups.iter().filter(|id| catalog.is_in_placement(self.router.id, **id));
        for id in placed.filter(|id| self.router.groups.get(**id).is_none()) {
            if let Some(group) = self.router.groups.moved(*id) {
                self.take_back(group);
                continue;
            }
            // The next start creates the others.
            if self.router.is_stopping() {
                return;
            }
            tracing::info!(group = %id, "new broker group: creating a replica");
            match Group::open(GroupSetup { id: *id, ..self.setup.clone() }).await {
                Ok(group) => {
                    self.router.groups.add(group);
                    self.requests.space.outdated.notify_one();
                    opened(self.router.groups.get(*id).expect("it was just added"));
                }
                Err(error) => self.router.failure.tell(format!("cannot open {id}: {error}")),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn info(id: u64, peer: &str) -> NodeInfo {
        let (name, peer) = (format!("node{id}"), peer.to_owned());
        NodeInfo {
            id: NodeId(id),
            name,
            grpc: String::new(),
            http: String::new(),
            peer,
            incarnation: id,
            zone: String::new(),
        }
    }

    #[test]
    fn what_meta_says_is_newer_and_who_was_removed_is_gone() {
        let known = [info(1, "a"), info(2, "b"), info(3, "c")];
        let nodes = [info(1, "old"), info(2, "moved"), info(4, "d")];
        let catalog = Catalog {
            nodes: nodes.into_iter().map(|info| (info.id, info)).collect(),
            removed_nodes: BTreeSet::from([NodeId(3)]),
            ..Catalog::default()
        };
        let removed = removed_nodes(true, &catalog);
        assert_eq!(
            merged(&known, &[], &[], &info(1, "a"), &catalog, removed),
            [info(1, "a"), info(2, "moved"), info(4, "d")]
        );
        // In a restored cluster, `meta` has the nodes of the old one.
        let configured = [info(1, "a"), info(2, "here")].map(|info| NodeInfo { incarnation: 0, ..info });
        let members = merged(&known, &[], &configured, &info(1, "a"), &catalog, removed);
        assert_eq!(members[1], configured[1]);
    }

    #[test]
    fn a_founder_of_a_restored_cluster_replaces_the_node_of_the_original_until_it_is_registered() {
        let founders = [info(1, "a"), info(2, "b")];
        let second = |catalog_info: NodeInfo| {
            let catalog =
                Catalog { nodes: BTreeMap::from([(NodeId(2), catalog_info)]), ..Catalog::default() };
            merged(&founders, &[], &founders, &info(1, "a"), &catalog, None)[1].peer.clone()
        };
        assert_eq!(second(NodeInfo { incarnation: 7, ..info(2, "of the original") }), "b");
        assert_eq!(second(info(2, "moved")), "moved");
    }

    #[test]
    fn a_removed_node_of_the_original_is_no_removed_node_of_a_restored_cluster() {
        let configured = [info(1, "a"), info(3, "c")];
        let catalog = Catalog {
            feature_level: FeatureLevel::CLUSTER_ID,
            removed_nodes: BTreeSet::from([NodeId(3)]),
            ..Catalog::default()
        };
        let members = |has_id| {
            let removed = removed_nodes(has_id, &catalog);
            merged(&[], &[], &configured, &info(1, "a"), &catalog, removed)
        };
        assert_eq!(members(false), configured, "the new cluster has no id yet");
        assert_eq!(members(true), configured[..1]);
    }

    #[test]
    fn the_address_of_a_caller_counts_until_the_catalog_has_a_newer_one() {
        let known = [info(1, "a"), info(2, "b")];
        let with =
            |peer| Catalog { nodes: BTreeMap::from([(NodeId(2), info(2, peer))]), ..Catalog::default() };
        let addresses = Addresses::new(Vec::new());
        addresses.heard_from(info(2, "called"), &with("b"));
        let second =
            |catalog| merged(&known, &addresses.callers(&catalog), &[], &known[0], &catalog, None).remove(1);
        assert_eq!(second(with("b")).peer, "called");
        assert_eq!(second(with("later")).peer, "later");
    }

    #[test]
    fn who_has_not_told_meta_yet_is_there_all_the_same() {
        let known = [info(1, "a"), info(2, "b"), info(3, "c")];
        let catalog = Catalog { nodes: BTreeMap::from([(NodeId(1), info(1, "a"))]), ..Catalog::default() };
        assert_eq!(merged(&known, &[], &[], &info(1, "a"), &catalog, None), known);
    }
}
