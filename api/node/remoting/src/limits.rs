//! Limits of the older protocol (rule R9). The limits of the client port apply, too: see [`broker::limits`].

use std::time::Duration;

// Connections.

/// Largest frame. Java clients close the connection on a larger one.
pub const FRAME_BYTES_MAX: usize = 16 << 20;
/// Bytes of the records in the answer to a pop. The answer must fit into a frame, with the fields that it adds to each message.
pub const POP_BYTES_MAX: usize = FRAME_BYTES_MAX / 2;
/// Largest header of a frame. Most of it are the properties of a message, which have at most 32 KiB.
pub const HEADER_BYTES_MAX: usize = 256 << 10;
/// Largest body in JSON. While it is read it needs many times its size.
pub const JSON_BODY_BYTES_MAX: usize = 4 << 20;
/// Fields of a frame. Clients send about 20; each one needs much more memory than its bytes in the header.
pub const FIELDS_MAX: usize = 256;
/// Longest name of a topic, a consumer group or a client in a request.
pub const NAME_BYTES_MAX: usize = 512;
/// Time to send a frame, after its first bytes.
pub const FRAME_WAIT_MAX: Duration = Duration::from_secs(30);
/// A connection without a frame for this time is closed. Clients send heartbeats every 30 s.
pub const SILENCE_MAX: Duration = Duration::from_secs(120);
/// Requests in flight on one connection, long polls included. The next ones wait in the socket.
pub const REQUESTS_PER_CONNECTION_MAX: usize = 4_096;
/// Answers of one connection that wait to be written.
pub const ANSWERS_QUEUED_MAX: usize = 256;
/// Bytes of a connection that are read at once. Clients send small requests together.
pub const READ_BYTES: usize = 16 << 10;
/// The same until a connection has filled this room. Most send little, and a node can have thousands of them.
pub const FIRST_READ_BYTES: usize = 1 << 10;
/// Sends with a body up to this size run in the task of their connection. Larger ones would delay its other requests.
pub const SEND_HERE_BYTES_MAX: usize = 64 << 10;
/// Answers up to this size together are written at once.
pub const JOINED_ANSWERS_BYTES_MAX: usize = 16 << 10;
/// First room for answers that are written together.
pub const JOINED_ANSWERS_BYTES_USUAL: usize = 4 << 10;
/// After the start of a shutdown, requests are read for this time: newer clients are told to connect again.
pub const GOING_AWAY_WAIT: Duration = Duration::from_millis(300);
/// Time for a client to receive the last answers.
pub const LAST_BYTES_WAIT: Duration = Duration::from_millis(200);
/// Time to answer the last requests when the node stops.
pub const CLOSING_WAIT_MAX: Duration = Duration::from_secs(8);

// Sends.

/// All properties of a message as text, as the clients limit it.
pub const PROPERTIES_BYTES_MAX: usize = 32_767;
/// Those that a producer may send. The rest is for a message id and for the topic of a retry, without which a consumer fails.
pub const SENT_PROPERTIES_BYTES_MAX: usize = PROPERTIES_BYTES_MAX - 192;
/// Bodies with another compression that are converted at the same time. Each one needs memory for its content.
pub const CONVERSIONS_MAX: usize = 4;
/// Memory that a body compressed with Zstandard may claim for its repetitions. All levels below 20 need at most this.
pub const ZSTD_WINDOW_MAX: u64 = 8 << 20;
/// Longest trace context that is passed on to older clients.
pub const TRACE_CONTEXT_BYTES_MAX: usize = 1_024;
/// Request messages of one connection that can get a reply with access control. Up to twice as many are remembered.
pub const AWAITED_REPLIES_MAX: usize = 16_384;
/// The end of a transaction is repeated for this time. Nobody waits for it, and the producer does not repeat it.
pub const TRANSACTION_END_WAIT: Duration = Duration::from_secs(30);

// Consumers.

/// Producer groups and consumer groups of one client.
pub const GROUPS_PER_CLIENT_MAX: usize = 1_000;
/// Subscriptions of one client in a consumer group.
pub const SUBSCRIPTIONS_MAX: usize = 1_000;
/// Topics and filters of these subscriptions.
pub const SUBSCRIPTION_BYTES_MAX: usize = 256 << 10;
/// Queues whose topic a connection remembers, counted for each consumer group. Offsets in further queues are trusted. A connection
/// has at most as many runs of skipped messages; commits in further queues are not extended.
pub const PULLED_QUEUES_MAX: usize = 16_384;
/// How long a pull waits for the heartbeat with its subscription.
pub const SUBSCRIPTION_WAIT: Duration = Duration::from_secs(1);
/// Most failed attempts that a popped message shows. From 16 on, the Java client acknowledges a message that it has not processed,
/// unless its user has chosen another limit.
pub const POP_FAILURES_SHOWN_MAX: u16 = 15;
/// Lowest tag of a popped message's lease. In the same field, RocketMQ marks a pop in order with 999.
pub const POP_TAG_MIN: u64 = 1000;
/// Highest tag of such a lease: Java clients read it as an `int`.
pub const POP_TAG_MAX: u64 = i32::MAX as u64;
/// Shortest wait of a pop with a SQL filter: the leader reads messages before it leases them.
pub const SQL_POP_WAIT_MIN: Duration = Duration::from_millis(500);
/// After a start, clients of RocketMQ 4 connect again within this time: they repeat a failed pull after 3 s.
pub const RECONNECT_WAIT: Duration = Duration::from_secs(5);
/// Time for other nodes to answer about their clients.
pub const NEIGHBOUR_WAIT: Duration = Duration::from_secs(1);
/// Time to write the offsets of a client that ends. It waits 3 s for the answer.
pub const LAST_COMMITS_WAIT: Duration = Duration::from_secs(2);
/// A queue is locked for this time. Clients renew the lock every 20 s, and rely on it for 30 s.
pub const LOCK_TIME: Duration = Duration::from_secs(60);
/// Time for the answer to a lock: after 1 s the client gives up.
pub const LOCK_WAIT: Duration = Duration::from_millis(800);
/// Pause before a lock is asked for again, while a queue has no leader.
pub const LOCK_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Time for other nodes to note a lock.
pub const LOCK_COPY_WAIT: Duration = Duration::from_millis(300);
/// Time for a living node to tell a new leader its locks. With [`LOCK_COPY_WAIT`], it must stay below [`LOCK_WAIT`].
pub const LOCK_LEARN_WAIT: Duration = Duration::from_millis(300);
/// Unlocked queues that a node remembers. Beyond them, it can learn a released lock again, which then ends by itself.
pub const LOCKS_RELEASED_MAX: usize = 10_000;
/// Locked queues that a node tells another one that has started or begins to lead. Clients repeat the rest within 20 s.
pub const LOCKS_TOLD_MAX: usize = 10_000;

// Administration.

/// Time to answer a tool. Most of them give up after 5 s.
pub const TOOL_WAIT: Duration = Duration::from_millis(4_500);
/// Time for a client to answer a tool.
pub const CLIENT_ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Topics or consumer groups that one request creates or changes.
pub const LISTED_CHANGES_MAX: usize = 1_000;
/// Letters of a client's language that are remembered.
pub const LANGUAGE_LETTERS_MAX: usize = 16;
/// Questions that one client has not answered yet.
pub const QUESTIONS_PER_CLIENT_MAX: usize = 64;
/// Deleted users whose secrets one connection remembers. With more of them it ends.
pub const DELETED_SIGNERS_MAX: usize = 16;
/// Messages in the answer to a search.
pub const FOUND_MESSAGES_MAX: usize = 1_000;
/// Bytes of these messages. The answer must fit into a frame.
pub const FOUND_BYTES_MAX: usize = 12 << 20;
/// A tool asks all brokers of a route at the same time. Equal searches from one address within this time are one, until all brokers
/// have been asked.
pub const SEARCH_ONCE_IN: Duration = Duration::from_secs(1);
/// Consumers pause for this time when their offsets are reset. An equal reset within it is the same one.
pub const RESET_ONCE_IN: Duration = Duration::from_secs(10);
/// Searches and resets that a node remembers.
pub const EVENTS_MAX: usize = 10_000;

// Routes.

/// Interval at which a node asks the others for their addresses.
pub const ADDRESSES_LOOK_EVERY: Duration = Duration::from_secs(10);
/// The same while a living node has not answered.
pub const ADDRESSES_LOOK_SOON: Duration = Duration::from_secs(1);

// Sources of mirrors.

/// Time to open a connection.
pub const SOURCE_CONNECT_WAIT: Duration = Duration::from_secs(3);
/// Time for the next answer, when several requests were sent together.
pub const SOURCE_ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Bytes of the answers to requests that were sent together. Brokers return at most 256 KiB by default, or one longer message.
pub const SOURCE_ANSWERS_BYTES_MAX: usize = 64 << 20;
/// Letters of the reason for a refused request that are kept.
pub const SOURCE_REASON_MAX: usize = 300;
/// Idle connections to one server that are kept.
pub const SOURCE_IDLE_MAX: usize = 16;
/// Requests that are sent together on one connection.
pub const SOURCE_REQUESTS_AT_ONCE: usize = 256;
/// Topics in one request. Their names must fit into [`HEADER_BYTES_MAX`].
pub const SOURCE_TOPICS_AT_ONCE: usize = 256;
/// The brokers of a topic are looked up again after this time.
pub const SOURCE_ROUTE_AGE_MAX: Duration = Duration::from_secs(10);
/// How long a read waits for a message.
pub const SOURCE_WAIT: Duration = Duration::from_secs(1);
/// It looks for one after this time,
pub const SOURCE_LOOK_EVERY: Duration = Duration::from_millis(50);
/// or after this time for each queue, if that is longer. So a node sends at most 4,000 such requests a second.
pub const SOURCE_LOOK_A_QUEUE: Duration = Duration::from_micros(250);
/// Queues that are read at the same time.
pub const SOURCE_QUEUES_AT_ONCE: usize = 8;
/// Messages in one answer. By default, brokers return 32 from memory, and 8 from the disk.
pub const SOURCE_PULL_MESSAGES: u32 = 1024;
/// Pulls of one queue that are sent together.
pub const SOURCE_PULLS_AT_ONCE: u64 = 16;
/// Messages in the log of a broker's timers. An inventory does not read a longer log.
pub const SOURCE_TIMERS_MAX: u64 = 100_000;
/// Bytes of that log that are read at once.
pub const SOURCE_TIMERS_PAGE_BYTES: u64 = 4 << 20;
/// Time to read those logs of all brokers. It must leave time for the rest of an inventory.
pub const SOURCE_TIMERS_WAIT: Duration = Duration::from_secs(2);
/// A broker may still have a timer for this long after its due time, by the clock of this node.
pub const SOURCE_TIMERS_LATE_MS: u64 = 60_000;
/// Attempts of a consumer group whose settings name no valid number.
pub const SOURCE_ATTEMPTS: u16 = 16;
