//! The state machine of `meta`: topics, consumer groups, nodes, users. Its mirrors are in [`crate::mirrors`].

pub(crate) mod access;
pub(crate) mod consumers;
mod counters;
pub(crate) mod give_up;
pub(crate) mod machine;
pub(crate) mod nodes;
mod sessions;
pub(crate) mod spread_steps;
pub(crate) mod topics;
pub(crate) mod work_queue;
