//! The commands, one file or folder each.

pub mod backup;
pub mod cluster;
pub mod debug;
pub mod digest;
pub mod doctor;
pub mod feature_level;
pub mod give_up;
pub mod local;
pub mod log;
pub mod log_messages;
pub mod log_time;
pub mod mirrors;
pub mod move_replica;
pub mod nodes;
pub mod rebalance;
pub mod recover;
pub mod repair;
pub mod salvage;
pub mod spread_zones;
mod steps;
pub mod tier;
pub mod voters;
mod voters_left;
