//! Storage of one Raft group: the CommitLog and the tables derived from it.
//!
//! This crate is synchronous. It has no Raft, no gRPC, no async code and no clock.

pub mod commit_log;
pub mod disk;
pub mod limits;
pub mod pack;
pub mod planted;
pub mod position;
pub mod saved_vote;
pub mod snapshot;
pub mod tables;

pub use record::{self, coding};
