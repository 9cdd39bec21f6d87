//! Commands for topics, consumer groups, messages and users.

#![allow(
    missing_docs,
    reason = "most public items are arguments, whose documentation is the help of the command line"
)]

pub mod acl;
mod acts;
mod body;
mod dedup_property;
pub mod definitions;
pub mod dlq;
pub mod dlq_export;
mod dlq_handle;
mod export_order;
mod export_state;
mod failures;
mod figures;
mod full_backlog;
pub mod group;
mod group_view;
mod import_state;
mod input;
mod jobs;
mod late_repeats;
mod limits;
pub mod list;
pub mod message;
pub mod names;
pub mod offsets;
mod outage;
pub mod pull;
mod rate;
pub mod recall;
pub mod receive;
mod received;
mod record;
pub mod send;
pub mod settings;
mod stored;
pub mod stuck;
pub mod subscribe;
pub mod timer;
pub mod timer_key;
mod times;
pub mod top;
pub mod topic;
pub mod topic_export;
pub mod topic_get;
pub mod topic_import;
pub mod topic_purge;
pub mod topic_spread;
pub mod transaction;
pub mod user;
mod work_file;
mod work_queues;
