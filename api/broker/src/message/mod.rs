//! A message on its way into the log.

pub mod id;
pub mod mirrored;
pub mod new;
pub mod publish;
