//! Limits of the HTTP port.

use std::time::Duration;

/// Time to send the head of a connection's first request, from its first byte.
pub const HTTP_HEADER_WAIT_MAX: Duration = Duration::from_secs(30);
/// A connection without a request for this time is closed. It outlasts the 60 s of common load balancers, so they close first, and
/// send no request into a closing connection.
pub const HTTP_IDLE_MAX: Duration = Duration::from_secs(75);
/// Largest head of a request: its URL and its headers.
pub const HTTP_HEAD_BYTES_MAX: usize = 64 << 10;
/// Largest buffer of a connection, for reading and for writing.
pub const HTTP_BUFFER_BYTES_MAX: usize = 128 << 10;
/// Time for a client to send the rest of a refused request, which is dropped...
pub const LINGER_MAX: Duration = Duration::from_secs(30);
/// ...and the longest pause in it.
pub const LINGER_SILENCE_MAX: Duration = Duration::from_secs(5);
/// Memory for unread answers that are no calls of the API, such as the metrics.
pub const HTTP_ANSWER_BYTES_MAX: usize = 64 << 20;
/// Maximum number of connections. Those that send or receive messages count against the broker's limit instead.
pub const HTTP_CONNECTIONS_MAX: usize = 512;
/// Time to send a request body.
pub const BODY_WAIT_MAX: Duration = Duration::from_secs(30);
/// A body up to this size is not counted, so that an operator can act while producers have used up the limit. The limit of
/// connections bounds such bodies.
pub const BODY_UNCOUNTED_BYTES_MAX: usize = 4 << 10;
/// Memory for a body before its bytes have arrived.
pub const BODY_FIRST_BYTES_MAX: usize = 64 << 10;
/// Time limit of a send, and of a call that ends or changes a lease. It outlasts an election: `curl` does not try again by itself.
pub const QUEUE_CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest id that a client can give itself.
pub const CLIENT_ID_BYTES_MAX: usize = 256;
/// The answer to a receive is made in pieces of this size, and the rest of their last message.
pub const ANSWER_PIECE_BYTES: usize = 128 << 10;
/// Longest wait for a quorum that confirms a session or stores its logout. It outlasts an election.
pub const SESSION_CONFIRM_WAIT_MAX: Duration = Duration::from_secs(5);
/// The same for a request that only reads, and continues without the quorum.
pub const SESSION_READ_WAIT_MAX: Duration = Duration::from_secs(1);
