//! Rows of topics: queues, and everything that finds a message in them.

mod block;
pub mod compaction;
pub mod consume_queue;
pub mod dedup;
pub mod deleted;
pub mod growth_fence;
pub mod handover;
pub mod key_index;
pub mod mirrored;
pub mod old_ids;
pub mod retained;
pub mod sparse;
pub mod spread;
pub mod type_fence;
