//! A message on its way into the log.

pub(crate) mod content;
pub(crate) mod earlier_queue;
pub mod id;
pub mod mirrored;
pub mod new;
pub mod number;
pub(crate) mod order;
pub mod publish;
