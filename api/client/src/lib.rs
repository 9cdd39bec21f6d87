//! A small client of the public protocol, for the command line and the benchmark. It uses the same headers, ids and retries as
//! the official clients.

pub mod access;
pub mod consumer;
pub mod credentials;
pub mod endpoints;
mod limits;
pub mod probe;
pub mod producer;
pub mod puller;
pub mod session;
pub mod source_address;
pub mod tls;

/// Largest answer that the client reads: a full batch of the largest messages.
pub const ANSWER_BYTES_MAX: usize = 256 << 20;
