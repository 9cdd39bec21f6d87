//! Plans which nodes should vote and lead. Nodes follow these plans, and the doctor compares a cluster with them.

pub mod leaders;
pub mod zones;
