//! Rows of messages that are in the log but not in a queue yet: timers and half messages.

pub mod business_key;
pub mod half;
pub mod keyed_timer;
pub mod pending;
pub mod resolved;
pub mod timer;
