//! A node of the cluster: its replicas of Raft groups, and the routes to their leaders.
//!
//! [`node`] is the public face: it starts and stops a node. The work is done in private modules. From top to bottom
//! these are `duties`, `membership`, `reports`, `requests` and `routing`. Each of these rooms has one type that owns
//! its state, and holds only the types below it. `scripts/check/imports.py` fails for an import that points upwards.
//! `mirrors` and `tier` each hold one subject. A module in them named `duties`, `reports` or `requests` belongs to that room.
//!
//! Below them are modules of the crate `replication`: `group` is a replica of a Raft group, `peers` are the other nodes.
//! The crate `machine` has the state machine, the crate `store` the log and the tables. This crate uses no gRPC type
//! of clients.

mod condition_log;
mod data_lock;
mod duties;
pub mod limits;
mod membership;
mod mirrors;
pub mod node;
mod offline;
mod options;
mod reports;
mod requests;
mod routing;
mod segment_size;
#[cfg(feature = "simulation")]
pub mod simulation;
mod space;
mod start_error;
mod tier;
mod whole_file;

pub use offline::{recover, repair, restore, restore_seed, salvage, stopped};
#[cfg(fuzzing)]
pub use replication::fuzzing;
pub use replication::{clock, latest, measure, spans, tls};

use replication::{failure, group, peers, platform};
