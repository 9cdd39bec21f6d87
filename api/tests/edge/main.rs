//! Tests of the edge with a real node: one process, real sockets, a real disk.

mod access;
mod admin;
mod client;
mod compacted;
mod consuming;
#[path = "../../../raft/tests/data_dir/mod.rs"]
mod data_dir;
mod http_api;
mod limits;
mod lookup;
mod metrics;
mod newest;
mod operator;
mod port;
#[path = "../cli_process/ports.rs"]
mod ports;
mod remote_clients;
mod rocketmq4;
mod rocketmq_admin;
mod rules;
mod send_receive;
mod sessions;
mod sql;
mod support;
mod work_queue;
