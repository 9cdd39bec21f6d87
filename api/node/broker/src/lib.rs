//! The broker behind every protocol: what a client may do, and what happens then.
//!
//! A protocol reads a request into a [`Caller`], asks the [`Broker`] for a permit, calls one of its [`operations`], and encodes
//! the result. Permissions, pauses, limits, quotas, counts and traces are all here, so they are the same for every protocol.
//! This crate knows no protocol's types, and sees the cluster as a [`raft::node::Node`]. A protocol cannot get that node from the broker:
//! it has [`NodeFacts`] and reports, and needs a permit for messages.

pub mod access;
pub mod caller;
pub mod check;
pub mod connections;
mod creating;
pub mod delivery;
pub mod ended;
mod facts;
mod fault;
pub mod handles;
pub mod holds;
pub mod limits;
pub mod message;
pub mod meters;
pub mod names;
pub mod operations;
pub mod options;
pub mod protocol;
mod quota;
pub mod redact_paths;
pub mod remote;
pub mod reports;
pub mod resolve;
pub mod session;
pub mod shorten;
mod state;
pub mod traces;

pub use caller::Caller;
pub use facts::NodeFacts;
pub use fault::Fault;
pub use operations::administrator::{Administrator, Admitted};
pub use operations::inspector::Inspector;
pub use options::{EdgeOptions, TlsOptions};
pub use state::Broker;
