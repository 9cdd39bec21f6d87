//! Requests of clients and administrators for topics, messages, consumer groups and users.
//!
//! Each request becomes commands for the logs of Raft groups, or queries to their leaders.

pub(crate) mod access;
pub(crate) mod ask;
pub(crate) mod catalog;
pub(crate) mod claims;
pub(crate) mod confirmed_catalog;
pub(crate) mod cursors;
pub(crate) mod dead_letters;
pub(crate) mod delivery_journal;
pub(crate) mod find;
pub(crate) mod find_dead;
pub(crate) mod find_frame;
pub(crate) mod find_key;
pub(crate) mod flow;
pub(crate) mod leader_filter;
pub(crate) mod leases;
pub(crate) mod mirrors;
pub(crate) mod newest;
pub(crate) mod old_messages;
pub(crate) mod publish;
pub(crate) mod pull;
pub(crate) mod receive;
pub(crate) mod timers;
pub(crate) mod transactions;
