//! Limits of the commands.

/// The largest body that a broker accepts.
pub const BODY_BYTES_MAX: u64 = 4 << 20;
/// Maximum messages in one call of `send`.
pub const SEND_BATCH_MAX: usize = 32;
/// Maximum bytes of bodies in one call of `send`. A larger body is sent alone.
pub const SEND_BATCH_BYTES_MAX: usize = 128 << 10;
/// Maximum messages of a send that acknowledges. They go in one call, with at most [`BODY_BYTES_MAX`] of bodies.
pub const ACKNOWLEDGING_MESSAGES_MAX: usize = 4_096;
/// Maximum size of a file of messages. It is in memory, so that a malformed line is found before anything is sent.
pub const FILE_BYTES_MAX: u64 = 1 << 30;
/// Maximum dead letters to retry, resend or discard in one call.
pub const DEAD_LETTERS_AT_ONCE: usize = 500;
