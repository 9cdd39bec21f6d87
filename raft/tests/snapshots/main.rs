//! Tests snapshots and purges of the Raft log: three nodes in one process, with real sockets and real disks.

mod backup;
mod catch_up;
mod cluster;
mod compaction;
#[path = "../data_dir/mod.rs"]
mod data_dir;
mod divergence;
mod full_disk;
mod lookups;
#[path = "../own_address/mod.rs"]
mod own_address;
mod refusals;
mod restarts;
mod retention;
mod shared_place;
mod stale_catalog;
mod tier;
mod waiting;
