//! The row of `meta` that every frame writes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::nodes::PlacementVersion;
use crate::catalog::RetiredGroup;
use crate::features::FeatureLevel;
use crate::names::{ClusterId, NodeId, RaftGroupId};

/// Counters for ids, the catalog's version, and small data without rows of their own.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub(crate) catalog_version: u64,
    pub(crate) last_topic: u32,
    pub(crate) last_consumer: u32,
    pub(crate) last_request: u64,
    /// The highest node id so far.
    #[serde(default)]
    pub(crate) last_node: u64,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) removed_nodes: BTreeSet<NodeId>,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) founders: BTreeMap<RaftGroupId, Vec<NodeId>>,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "FeatureLevel::is_first")]
    pub(crate) feature_level: FeatureLevel,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_id: Option<ClusterId>,
    /// See [`crate::catalog::Catalog`].
    #[serde(rename = "holders", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) placements: BTreeMap<RaftGroupId, BTreeSet<NodeId>>,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "PlacementVersion::is_first")]
    pub(crate) placement_version: PlacementVersion,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) retired: BTreeMap<RaftGroupId, RetiredGroup>,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) refuses_when_full: bool,
    /// See [`crate::catalog::Catalog`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) marked_place: Option<u64>,
}
