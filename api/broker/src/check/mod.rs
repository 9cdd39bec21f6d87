//! Checks for the limits of the public protocol. Each has an error code and a text.

pub mod compacted;
pub mod message;
pub mod name;
pub mod reserved;
