//! Messages in their queues: storage, deduplication, indexes, retention.

mod acknowledging;
pub(crate) mod backlog;
mod batch;
mod business_keys;
pub(crate) mod compaction;
pub(crate) mod delete;
pub(crate) mod find;
pub(crate) mod growth_fence;
pub(crate) mod kept_starts;
pub(crate) mod keys;
mod known_ids;
mod needed;
mod old_ids;
pub(crate) mod outdated;
pub(crate) mod pinned;
pub(crate) mod publish;
mod purge;
pub(crate) mod queue_starts;
pub(crate) mod queues;
pub(crate) mod repeats;
pub(crate) mod retention;
mod sparse;
pub(crate) mod spread;
mod tail;
pub(crate) mod usage;
pub(crate) mod view;
pub(crate) mod window;
