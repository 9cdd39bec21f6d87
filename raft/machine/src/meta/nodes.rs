//! Nodes and broker groups in the catalog: registration, removal, placement.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use store::tables::TableStore;
use store::tables::catalog::CatalogKey;

use crate::catalog::{DEAD_LETTERS_PREFIX, NodeInfo};
use crate::features::FeatureLevel;
use crate::limits::{BROKER_GROUPS_MAX, NODES_MAX};
use crate::meta::machine::MetaMachine;
use crate::names::{ClusterId, NodeId, RaftGroupId};
use crate::outcome::Outcome;
use crate::request::Rejection;

/// Ids of topics, and of consumer groups, that a recovery skips above the highest known one: a broker group does not list a topic
/// that has only delayed messages. This is part of the meaning of a log, so it never changes.
const RECOVERY_SKIPS_IDS: u32 = 10_000;

/// Counts the commands that can lead to a new vote: those that add broker groups, or place a replica, even one that is placed
/// already. It stays 0 below [`FeatureLevel::CHECKED_REMOVALS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PlacementVersion(u64);

impl PlacementVersion {
    /// The rejection of a removal that names an earlier version. The caller checks the node's Raft groups again.
    pub fn outdated() -> Rejection {
        Rejection::Invalid("a replica was placed during the removal of the node".into())
    }

    pub(crate) fn is_first(&self) -> bool {
        self.0 == 0
    }
}

/// The rejection of a [`crate::MetaAction::GrowPlacement`] that comes too late. The caller decides again, with the new placement.
pub fn full_placement() -> Rejection {
    Rejection::Invalid("another replica was placed meanwhile".into())
}

impl<T: TableStore> MetaMachine<T> {
    /// Stores the name and addresses of a node.
    pub(crate) fn register_node(&mut self, node: NodeInfo) -> Result<Outcome, Rejection> {
        if self.catalog.removed_nodes.contains(&node.id) {
            return Err(Rejection::Invalid(errors::text!("node {} was removed from the cluster", node.id)));
        }
        self.counters.last_node = self.counters.last_node.max(node.id.0);
        if self.catalog.nodes.get(&node.id) != Some(&node) {
            self.put(CatalogKey::Node(node.id.0), &node);
            self.change().nodes.insert(node.id, node);
        }
        Ok(Outcome::Done)
    }

    /// Allocates the next id for a node without one (rule R10). A node that repeats its request already has an id.
    pub(crate) fn admit_node(&mut self, node: NodeInfo, above: NodeId) -> Result<Outcome, Rejection> {
        let is_it = |known: &NodeInfo| known.incarnation == node.incarnation;
        if self.catalog.nodes.values().any(is_it) {
            return Ok(Outcome::Done);
        }
        if self.catalog.nodes.len() >= NODES_MAX {
            return Err(Rejection::Invalid(errors::text!("a cluster has at most {NODES_MAX} nodes")));
        }
        let highest = self.catalog.nodes.keys().chain(&self.catalog.removed_nodes).map(|id| id.0).max();
        let last = self.counters.last_node.max(above.0).max(highest.unwrap_or(0));
        self.register_node(NodeInfo { id: NodeId(last + 1), ..node })
    }

    /// Removes a node from the cluster. The caller makes sure that it has no replica.
    pub(crate) fn remove_node(&mut self, node: NodeId) -> Result<Outcome, Rejection> {
        if self.catalog.removed_nodes.contains(&node) {
            return Ok(Outcome::Done);
        }
        if !self.catalog.nodes.contains_key(&node) {
            return Err(Rejection::Invalid(errors::node_missing(node)));
        }
        if self.catalog.nodes.len() == 1 {
            return Err(Rejection::Invalid(errors::only_node(node)));
        }
        let mut placements = self.catalog.placements.clone();
        for (group, placement) in &mut placements {
            if placement.remove(&node) && placement.is_empty() {
                return Err(only_replica(*group, node));
            }
        }
        self.progress.batch().delete(&CatalogKey::Node(node.0).bytes());
        self.counters.removed_nodes.insert(node);
        self.counters.placements.clone_from(&placements);
        let catalog = self.change();
        catalog.nodes.remove(&node);
        catalog.removed_nodes.insert(node);
        catalog.placements = placements;
        Ok(Outcome::Done)
    }

    /// See [`crate::MetaAction::RemoveClearedNode`].
    pub(crate) fn remove_cleared_node(
        &mut self,
        node: NodeId,
        seen: PlacementVersion,
    ) -> Result<Outcome, Rejection> {
        if seen != self.catalog.placement_version && self.catalog.nodes.contains_key(&node) {
            return Err(PlacementVersion::outdated());
        }
        self.remove_node(node)
    }

    fn raise_placement_version(&mut self) {
        if self.catalog.feature_level >= FeatureLevel::CHECKED_REMOVALS {
            let version = PlacementVersion(self.counters.placement_version.0 + 1);
            self.counters.placement_version = version;
            self.change().placement_version = version;
        }
    }

    /// See [`crate::MetaAction::GrowPlacement`].
    pub(crate) fn grow_placement(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        nodes_max: usize,
    ) -> Result<Outcome, Rejection> {
        let placement = self.catalog.placements.get(&group);
        if placement.is_some_and(|nodes| !nodes.contains(&node) && nodes.len() >= nodes_max) {
            return Err(full_placement());
        }
        self.place(group, node, true)
    }

    /// Changes the placement of a broker group. The node itself creates or deletes its replica.
    pub(crate) fn place(
        &mut self,
        group: RaftGroupId,
        node: NodeId,
        placed: bool,
    ) -> Result<Outcome, Rejection> {
        let placement =
            self.catalog.placements.get(&group).filter(|_| !self.catalog.retired.contains_key(&group));
        let Some(mut placement) = placement.cloned() else {
            return Err(Rejection::Invalid(errors::text!("{group} is on all nodes, or not there")));
        };
        match placed {
            true if !self.catalog.nodes.contains_key(&node) => {
                return Err(Rejection::Invalid(errors::node_missing(node)));
            }
            true => placement.insert(node),
            false => placement.remove(&node),
        };
        if placement.is_empty() {
            return Err(only_replica(group, node));
        }
        if placed {
            self.raise_placement_version();
        }
        self.counters.placements.insert(group, placement.clone());
        self.change().placements.insert(group, placement);
        Ok(Outcome::Done)
    }

    /// Raises the feature level. If the cluster already has this level or a higher one, nothing changes: this is no
    /// error.
    pub(crate) fn raise_feature_level(&mut self, level: FeatureLevel) -> Outcome {
        if level > self.catalog.feature_level {
            self.counters.feature_level = level;
            self.change().feature_level = level;
        }
        Outcome::Done
    }

    /// Sets the cluster's id. If it has one already, nothing changes: this is no error.
    pub(crate) fn set_cluster_id(&mut self, id: ClusterId) -> Outcome {
        if self.catalog.cluster_id.is_none() {
            self.counters.cluster_id = Some(id);
            self.change().cluster_id = Some(id);
        }
        Outcome::Done
    }

    /// See [`crate::MetaAction::NoteMarkedPlace`].
    pub(crate) fn note_marked_place(&mut self, hash: u64) -> Outcome {
        self.counters.marked_place = Some(hash);
        self.change().marked_place = Some(hash);
        Outcome::Done
    }

    /// Deletes what is only true of the cluster that was backed up. The leader creates a new id. Mirrors are paused, because the
    /// original may still work for them. A new node can have the id of a node that the original removed, and all new nodes have
    /// replicas of all broker groups. Below [`FeatureLevel::FRESH_RESTORE`] these data stay: nodes of older versions may apply
    /// the same entry, and a new replica may apply an entry that was written long ago.
    pub(crate) fn forget_original(&mut self) -> Outcome {
        self.counters.cluster_id = None;
        self.change().cluster_id = None;
        if self.catalog.feature_level >= FeatureLevel::FRESH_RESTORE {
            self.counters.removed_nodes.clear();
            // Those of retired groups stay: no node must create a replica.
            self.counters.placements.retain(|_, placement| placement.is_empty());
            self.counters.founders.clear();
            let catalog = self.change();
            catalog.removed_nodes.clear();
            catalog.placements.retain(|_, placement| placement.is_empty());
            catalog.founders.clear();
        }
        self.pause_mirrors();
        Outcome::Done
    }

    /// See [`crate::MetaAction::Recovered`]. The leader creates a new id.
    pub(crate) fn recover(&mut self, topic: u32, consumer: u32) -> Outcome {
        let skip = |last: u32, used: u32| last.max(used).saturating_add(RECOVERY_SKIPS_IDS);
        self.counters.last_topic = skip(self.counters.last_topic, topic);
        self.counters.last_consumer = skip(self.counters.last_consumer, consumer);
        self.counters.cluster_id = None;
        self.change().cluster_id = None;
        Outcome::Done
    }

    /// Adds broker groups with the next free numbers.
    pub(crate) fn add_groups(
        &mut self,
        count: u32,
        founders: Vec<NodeId>,
        placed: bool,
    ) -> Result<Outcome, Rejection> {
        let new = self.number_groups(count, founders, placed)?;
        self.set_groups([self.catalog.groups.clone(), new].concat())
    }

    /// Takes the next free numbers for new broker groups, and stores their founders and placements.
    pub(crate) fn number_groups(
        &mut self,
        count: u32,
        founders: Vec<NodeId>,
        placed: bool,
    ) -> Result<Vec<RaftGroupId>, Rejection> {
        let last = self.catalog.last_group();
        if count == 0 || count > BROKER_GROUPS_MAX.saturating_sub(last) {
            return Err(Rejection::Invalid(errors::broker_groups_many(BROKER_GROUPS_MAX, last, count)));
        }
        if let Some(nobody) = founders.iter().find(|id| !self.catalog.nodes.contains_key(id)) {
            return Err(Rejection::Invalid(errors::node_missing(nobody)));
        }
        if founders.is_empty() {
            return Err(Rejection::Invalid("nobody is named who is to begin the broker groups".into()));
        }
        let new: BTreeMap<RaftGroupId, Vec<NodeId>> =
            (last + 1..=last + count).map(|number| (RaftGroupId(number), founders.clone())).collect();
        let groups = new.keys().copied().collect();
        if placed {
            let placements =
                new.keys().map(|group| (*group, founders.iter().copied().collect::<BTreeSet<_>>()));
            let placements: BTreeMap<_, _> = placements.collect();
            self.counters.placements.extend(placements.clone());
            self.change().placements.extend(placements);
        }
        self.raise_placement_version();
        self.counters.founders.extend(new.clone());
        self.change().founders.extend(new);
        Ok(groups)
    }

    /// Sets the broker groups. All existing ones must be in the list.
    pub(crate) fn set_groups(&mut self, mut groups: Vec<RaftGroupId>) -> Result<Outcome, Rejection> {
        groups.sort_unstable();
        groups.dedup();
        groups.retain(|group| !self.catalog.retired.contains_key(group));
        if groups == self.catalog.groups {
            return Ok(Outcome::Done);
        }
        if let Some(gone) = self.catalog.groups.iter().find(|group| !groups.contains(group)) {
            return Err(Rejection::Invalid(errors::text!(
                "group {gone} may hold messages and cannot be dropped"
            )));
        }
        if groups.contains(&RaftGroupId::META) {
            return Err(Rejection::Invalid("the meta group holds no messages".into()));
        }
        self.put(CatalogKey::Groups, &groups);
        self.change().groups = groups.clone();
        // Every broker group has a queue for the dead letters of its own messages.
        let dead_letters = self.catalog.topics.values().filter(|it| it.name.starts_with(DEAD_LETTERS_PREFIX));
        for mut topic in dead_letters.cloned().collect::<Vec<_>>() {
            let missing = groups.iter().filter(|group| !topic.queues.contains(group)).copied();
            let missing = missing.collect::<Vec<_>>();
            topic.queues.extend(missing);
            topic.revision += 1;
            self.put_topic(topic);
        }
        Ok(Outcome::Done)
    }
}

fn only_replica(group: RaftGroupId, node: NodeId) -> Rejection {
    Rejection::Invalid(errors::only_holder(node, group))
}
