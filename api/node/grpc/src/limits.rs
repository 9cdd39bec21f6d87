//! Limits of gRPC and HTTP/2 (rule R9).

use std::time::Duration;

use broker::limits::PROPERTIES_BYTES_MAX;
use wire::limits::BODY_BYTES_MAX;

/// Largest response that gRPC encodes: a body, all its properties, and some room.
pub const OUTBOUND_MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Largest message in a client's stream: its settings, or its response to a command.
pub const STREAMED_MESSAGE_BYTES_MAX: usize = 1 << 20;
/// A message up to this size is decoded without being measured. It cannot have many items.
pub const UNMEASURED_BYTES_MAX: usize = 256;
/// The memory that a number in a list counts for. Most are queues, for each of which the answer has an entry.
pub const LISTED_NUMBER_BYTES: usize = 64;
/// Levels of messages inside a request, as in the decoder.
pub const MESSAGE_DEPTH_MAX: u32 = 100;
/// Longest message id and receipt handle that the answer to an acknowledgement repeats in full. Valid ones are shorter.
pub const ECHOED_BYTES_MAX: usize = 1_024;
/// Time to send a request with one message, or one message of a stream.
pub const REQUEST_BODY_WAIT_MAX: Duration = Duration::from_secs(30);
/// Requests in flight on one connection, long polls included.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 16_384;
/// Flow control window of a stream. A body of 4 MiB needs no second round trip.
pub const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// Flow control window of a connection.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Largest HTTP/2 frame of a client. Large frames save reads.
pub const HTTP2_FRAME_BYTES_MAX: u32 = 64 << 10;
/// Streams that a client may reset before they are accepted. A client with many calls in flight resets them all when a deadline
/// passes.
pub const PENDING_RESET_STREAMS_MAX: usize = 4_096;
/// Streams reset by the server that a connection remembers.
pub const LOCAL_RESET_STREAMS_MAX: usize = 4_096;
/// Headers of one request.
pub const HEADER_LIST_BYTES_MAX: u32 = 64 << 10;
/// A silent connection is pinged after this time...
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// ...and closed if no response comes within this time.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for calls in flight to finish after a shutdown begins.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(8);
/// While a node serves the clients of a dead neighbour, it probes the neighbour's port after this pause...
pub const NEIGHBOUR_PROBE_PAUSE: Duration = Duration::from_millis(200);
/// ...and waits this long for the answer.
pub const NEIGHBOUR_PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Commands that wait for a client to read its telemetry stream.
pub const TELEMETRY_QUEUE_MAX: usize = 16;
/// Client properties of a session.
pub const CLIENT_PROPERTIES_MAX: usize = 32;
/// Longest key of a client property.
pub const CLIENT_PROPERTY_KEY_BYTES_MAX: usize = 64;
/// Longest value of a client property.
pub const CLIENT_PROPERTY_VALUE_BYTES_MAX: usize = 256;
/// All client properties of a session.
pub const CLIENT_PROPERTIES_BYTES_MAX: usize = 4_096;
/// An error response to a receive is delayed by this time: the Go client retries after 20 ms.
pub const RECEIVE_ERROR_PAUSE: Duration = Duration::from_secs(1);
/// The answer to a receive or a pull is made in pieces of this size, and the rest of their last message.
pub const ANSWER_PIECE_BYTES: usize = 48 << 10;
/// Digests of bodies that a node remembers: 1 MiB.
pub const DIGESTS_KEPT_MAX: usize = 1 << 14;
/// The digest of a body up to this size is not remembered. Computing it again costs about as little as finding it.
pub const DIGESTED_AGAIN_BYTES_MAX: usize = 128;
/// Messages of one send whose queues fit in a header of the response. A longer send gets no queue, but all its repeats.
pub const QUEUES_REPORTED_MAX: usize = 256;
/// The trace context of a message, and the name of its producer's host. No quota counts them. A longer one is left out, because
/// the message is of use without it.
pub const ORIGIN_BYTES_MAX: usize = 16 << 10;
/// Queues of a topic that a route lists for each node. Clients use them only to choose a node.
pub const ROUTE_QUEUES_MAX: usize = 8;

const _: () = assert!(OUTBOUND_MESSAGE_BYTES_MAX >= 2 * (BODY_BYTES_MAX + PROPERTIES_BYTES_MAX));
