//! Tests snapshots and purges of the Raft log: three nodes in one process, with real sockets and real disks.

mod backup;
mod catch_up;
mod compaction;
mod damaged_follower;
mod divergence;
mod full_disk;
mod lookups;
mod lost_objects;
mod refusals;
mod restarts;
mod retention;
mod shared_place;
mod stale_catalog;
mod tier;
mod traffic;
mod waiting;
