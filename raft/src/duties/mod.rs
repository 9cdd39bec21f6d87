//! Background tasks of a node: release timers, trim and compact queues, complete deletions, copy topics of other
//! clusters, watch the disk, transfer leaderships away from a stalled disk, balance leaderships.

pub(crate) mod balance;
pub(crate) mod compaction;
pub(crate) mod condition_log;
pub(crate) mod exhausted;
pub(crate) mod keep_time;
pub(crate) mod leftovers;
pub(crate) mod lite_idle;
pub(crate) mod log_time;
pub(crate) mod mirrors;
pub(crate) mod pinned;
pub(crate) mod queue_bytes;
pub(crate) mod retention;
mod segments;
pub(crate) mod space;
pub(crate) mod spread_barrier;
pub(crate) mod spread_driver;
pub(crate) mod stall;
pub(crate) mod tick;
pub(crate) mod tier;
mod tiered;
pub(crate) mod timer_release;
pub(crate) mod undelivered_leases;
