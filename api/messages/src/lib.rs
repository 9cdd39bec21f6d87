//! Commands for topics, consumer groups, messages and users.

#![allow(
    missing_docs,
    reason = "most public items are arguments, whose documentation is the help of the command line"
)]

pub mod acl;
mod body;
pub mod dlq;
pub mod dlq_export;
mod dlq_handle;
pub mod group;
mod limits;
pub mod list;
pub mod message;
pub mod names;
pub mod offsets;
mod outage;
pub mod pull;
pub mod recall;
pub mod receive;
mod received;
pub mod send;
mod send_file;
pub mod settings;
pub mod stuck;
pub mod timer;
pub mod timer_key;
pub mod topic;
pub mod topic_get;
pub mod topic_purge;
pub mod topic_spread;
pub mod transaction;
pub mod user;
mod work_queues;
