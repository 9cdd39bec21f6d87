//! Tests of the edge with a real node: one process, real sockets, a real disk.

mod access;
mod admin;
pub mod client;
mod compacted;
mod consuming;
mod cut_answers;
mod go_clients;
mod http_api;
mod limits;
mod long_lists;
mod lookup;
mod metrics;
mod newest;
mod older_programs;
pub mod operator;
mod port;
mod remote_clients;
pub mod rocketmq4;
mod rocketmq_admin;
mod rules;
mod send_receive;
mod sessions;
mod sql;
mod subscriptions;
mod support;
mod work_queue;
