//! Tests a cluster of nodes in one process, with real sockets and real disks.

mod cluster;
#[path = "../data_dir/mod.rs"]
mod data_dir;
mod joining;
mod leaders;
mod lost_seeds;
mod messages;
#[path = "../own_address/mod.rs"]
mod own_address;
mod rules;
mod sql;
mod tls;
mod upgrade;
mod voters;
