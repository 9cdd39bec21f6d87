//! Lite topics: each is a queue of its topic.

pub(crate) mod fence;
pub(crate) mod idle;
pub(crate) mod topics;
