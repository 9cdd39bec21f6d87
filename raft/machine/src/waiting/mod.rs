//! Messages that no consumer can see yet: delayed messages and half messages.

mod keyed;
mod leftover_timers;
pub(crate) mod resolved;
pub(crate) mod timers;
pub(crate) mod transactions;
