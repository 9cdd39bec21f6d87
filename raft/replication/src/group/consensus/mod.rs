//! The adapters to openraft: they give it the log, the state machine and the connections to the other replicas.

pub(crate) mod acknowledged;
pub(crate) mod applier;
pub(crate) mod convert;
pub(crate) mod entry;
mod held;
mod live_stream;
pub(crate) mod log_store;
pub(crate) mod membership;
pub(crate) mod network;
mod opening;
pub(crate) mod types;

#[cfg(test)]
mod suite_test;
mod unanswered;
