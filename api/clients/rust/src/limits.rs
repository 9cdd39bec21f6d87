//! Limits and times of the client (rule R9).

use std::time::Duration;

// Connections.

/// Timeout for opening a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for one address of a name before the next one is tried, too.
pub const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(300);
/// Maximum addresses of one cluster.
pub const ADDRESSES_MAX: usize = 32;
/// Time that an address has to answer before the next one is tried, too. Completion in a shell waits only for 250 ms.
pub const HEAD_START: Duration = Duration::from_millis(100);
/// With several addresses, a broker that sends nothing for this long gets a ping, and has as long to answer it.
pub const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A node has this long to say whether it is ready, before the first call of a connection.
pub const READY_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest name of a profile.
pub const PROFILE_NAME_BYTES_MAX: usize = 64;
/// Names of nodes that a client learns from routes.
pub const LEARNED_MAX: usize = 128;
/// A learned name is forgotten when no route has listed it for this time. Routes leave out a node while it is down.
pub const LEARNED_KEPT: Duration = Duration::from_secs(10 * 60);
/// Connections that a client keeps for further calls.
pub const LINKS_MAX: usize = 64;
/// Encoded calls on a new connection before its broker has sent its own limit.
pub const FIRST_CALLS_MAX: usize = 100;
/// HTTP/2 flow control windows: received bytes that wait on one call, and on one connection. The answers to a mirror have 8 MiB.
/// With a smaller window, each one would wait for the network once more.
pub const STREAM_WINDOW_BYTES: u32 = 16 << 20;
/// See [`STREAM_WINDOW_BYTES`].
pub const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// Largest HTTP/2 frame of a node. A piece of an answer fits into one, and so costs one write and one read.
pub const FRAME_BYTES_MAX: u32 = 64 << 10;

// Watching nodes.

/// Shortest silence after which a machine can count as lost.
pub const WATCH_SILENCE_MIN: Duration = Duration::from_millis(100);
/// Longest such silence.
pub const WATCH_SILENCE_MAX: Duration = Duration::from_secs(2);
/// A node is asked this many times within that silence.
pub const ASKS_PER_SILENCE: u32 = 4;
/// A node may be silent this many times as long if its machine answers: it may only be busy. It may be unready for that time, too.
pub const BUSY_SILENCES: u32 = 5;
/// A node may be silent for this time if no other node answers.
pub const ALONE_SILENCE: Duration = Duration::from_secs(15);
/// Time for a report of a node that still sends to its clients. Then it is asked over a new connection.
pub const REPORT_WAIT: Duration = Duration::from_secs(20);
/// Time for one attempt to open a connection. The next attempt may take another way.
pub const CONNECT_WAIT: Duration = WATCH_SILENCE_MAX;
/// Pause before a node that does not answer is asked again.
pub const WATCH_RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The same for a server that does not understand a gateway.
pub const STRANGER_RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The same for the library, whose address may be that of a proxy.
pub const PROXY_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Addresses that are watched.
pub const WATCHED_MAX: usize = 256;
/// Interval between lookups of a name.
pub const LOOKUP_EVERY: Duration = Duration::from_secs(2);
/// The library's silence, unless its user sets one.
pub const WATCH_SILENCE: Duration = Duration::from_millis(300);
/// A new client waits this long for its watch. Until then a lost machine would hold its calls for seconds.
pub const FIRST_REPORT_WAIT: Duration = Duration::from_secs(1);
/// A command begins to watch after this time. Most commands have ended by then.
pub const COMMAND_WATCHES_AFTER: Duration = Duration::from_secs(1);

const _: () = assert!(WATCH_SILENCE_MAX.as_secs() * (BUSY_SILENCES as u64) < ALONE_SILENCE.as_secs());
const _: () = assert!(ALONE_SILENCE.as_secs() < REPORT_WAIT.as_secs());

// Calls.

/// How long a call is repeated, unless the user sets a time.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Longest time that a user can set for anything. A longer one counts as this one.
pub const TIME_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Timeout of one attempt.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The slowest upload that a send allows for. After a timeout, the next attempts get more time by the size of the call.
pub const SLOW_BYTES_PER_SECOND: usize = 64 << 10;
/// Timeout of a question about the features of a node. It is longer than any election.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// First pause between attempts. Each further one is twice as long.
pub const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// Longest pause after a lost connection or an unknown outcome. It adds to the pause of a failover.
pub const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// Longest pause after a refusal of a busy broker.
pub const BUSY_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// A route in use is read again after this time, to follow the leaders.
pub const ROUTE_FRESH: Duration = Duration::from_secs(2);
/// Repeats of a command's read after a lost connection. They are few: a user wants to know at once that no node answers.
pub const LOST_REPEATS_MAX: usize = 2;
/// Calls for a topic avoid a node for this time after it was busy.
pub const AVOID_BUSY: Duration = Duration::from_secs(1);
/// The same after its connection has failed.
pub const AVOID_FAILED: Duration = Duration::from_secs(5);
/// A node without the service `Packed` gets the calls of RocketMQ's protocol for this time.
pub const UNPACKED_NODE_KEPT: Duration = Duration::from_secs(60);
/// Topics that a client remembers while it does not use them.
pub const TOPICS_MAX: usize = 4_096;

// Joined calls.

/// Maximum messages in one call. The answer of a node lists the queues of at most this many messages.
pub const JOINED_MESSAGES_MAX: usize = 256;
/// Their bytes. A larger message has a call of its own.
pub const JOINED_BYTES_MAX: usize = 1 << 20;
/// Acknowledgements of one call.
pub const JOINED_ACKS_MAX: usize = 1_024;
/// Calls of one lane that run before further items wait to be joined.
pub const CALLS_EAGER: usize = 2;
/// Calls of one lane while full batches wait.
pub const CALLS_MAX: usize = 8;
/// Before a call, its task lets other tasks run at most this many times, as long as they add items.
pub const GATHER_ROUNDS_MAX: usize = 32;
/// Bytes of the unanswered messages of one topic. Further sends wait.
pub const QUEUED_BYTES_MAX: usize = 32 << 20;
/// A message counts this much more than its bytes.
pub const QUEUED_OVERHEAD_BYTES: usize = 1 << 10;
/// Message groups of a topic whose failure is remembered for the sends that wait for room. With more, all of those sends fail.
pub const BROKEN_GROUPS_MAX: usize = 65_536;
/// Largest message, with its properties. The broker has lower limits for its parts.
pub const MESSAGE_BYTES_MAX: usize = wire::limits::BODY_BYTES_MAX + (64 << 10);
/// Unanswered acknowledgements of one consumer. Further ones wait.
pub const QUEUED_ACKS_MAX: usize = 65_536;
/// A send with an unknown outcome is repeated for at most this time: half of the window in which the broker knows its id.
pub const SEND_REPEATED_WITHIN: Duration = Duration::from_secs(5 * 60);
/// The same for an acknowledgement, whose window is a minute.
pub const ACK_REPEATED_WITHIN: Duration = Duration::from_secs(50);

// Consumers and workers.

/// The lease of a job, unless the user sets one.
pub const LEASE: Duration = Duration::from_secs(30);
/// The shortest lease that released nodes give.
pub const RELEASED_LEASE_MIN: Duration = Duration::from_secs(10);
/// The pause before a retry at older nodes, which do not apply the retry policy to a failed job.
pub const RELEASED_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A lease is extended this many times within its time.
pub const EXTENSIONS_PER_LEASE: u32 = 3;
/// Messages that one receive or pull asks for. The broker may have a lower limit.
pub const READ_MESSAGES_MAX: usize = 1_024;
/// Largest body that is decompressed.
pub const UNPACKED_BYTES_MAX: usize = 64 << 20;
/// Longest wait of one receive or pull.
pub const POLL_WAIT_MAX: Duration = Duration::from_secs(20);
/// The wait of a worker's receive. A shutdown lets it end, because the jobs of a cancelled receive would lose an attempt.
pub const WORKER_POLL_WAIT: Duration = Duration::from_secs(1);
/// Time for that last receive. Released nodes wait five seconds.
pub const LAST_POLL_WAIT: Duration = Duration::from_secs(8);
/// A worker delays a receive by at most this time, while acknowledgements are about to free more places than it has.
pub const PLACES_WAIT_MAX: Duration = Duration::from_millis(20);
/// Time for running handlers after a shutdown, unless the user sets one. Kubernetes kills a pod after 30 s by default, and the
/// worker must have released its jobs by then.
pub const GRACE: Duration = Duration::from_secs(25);
/// Time after the grace in which a worker ends its jobs. It then returns, even if no broker has answered.
pub const RELEASE_WAIT: Duration = Duration::from_secs(5);
/// Time for a cancelled handler to reach its next await.
pub const CANCEL_WAIT: Duration = Duration::from_secs(1);
/// Time for a step after the grace. The rest of [`RELEASE_WAIT`] is for the return of its job.
pub const LAST_STEP_WAIT: Duration = Duration::from_secs(1);
/// Pause of a loop whose call has ended early, or without a result.
pub const LOOP_PAUSE: Duration = Duration::from_millis(100);

// Readers.

/// Reads of one reader whose messages the caller has not begun to take.
pub const READS_MAX: usize = 3;
/// Bytes of one such read. A reader holds the answers to these reads, and the one that it returns messages of.
pub const READ_BYTES_MAX: u32 = 4 << 20;
/// Messages of such a read.
pub const PACKED_MESSAGES_MAX: u32 = 16_384;
/// Pulls of one reader at the same time, at an older node. With more queues it reads them in turn.
pub const PULLS_MAX: usize = 32;
/// The wait at each queue then.
pub const ROUND_WAIT: Duration = Duration::from_millis(100);
/// Interval at which a reader that follows a topic looks for new queues.
pub const QUEUES_COUNTED_EVERY: Duration = Duration::from_secs(10);

const _: () = assert!(MESSAGE_BYTES_MAX + QUEUED_OVERHEAD_BYTES <= QUEUED_BYTES_MAX);
