//! The nodes of the cluster, and the replicas and votes that they have in each Raft group.
//!
//! At its first start a node founds a cluster or joins one (`bootstrap`). Commands of `meta` add and remove nodes and
//! replicas. Each node does its own part of that.

pub(crate) mod bootstrap;
pub(crate) mod cluster_id;
pub(crate) mod failover;
pub(crate) mod former;
pub(crate) mod founders;
pub(crate) mod give_up;
pub(crate) mod hello;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod lost;
pub(crate) mod members;
pub(crate) mod moves;
pub(crate) mod nodes;
pub(crate) mod readiness;
pub(crate) mod registration;
pub(crate) mod rejoin;
pub(crate) mod replica_start;
pub(crate) mod replicas;
pub(crate) mod runs;
pub(crate) mod successors;
pub(crate) mod upgrade;
pub(crate) mod voters;
