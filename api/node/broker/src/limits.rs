//! Limits of the broker (rule R9), and limits that the public protocol promises.

use std::time::Duration;

use wire::limits::{BODY_BYTES_MAX, INBOUND_MESSAGE_BYTES_MAX};

// Gateways.

/// A gateway that asks for no report within this time is gone.
pub const GATEWAY_SILENCE_MAX: Duration = Duration::from_secs(20);
/// Minimum time between two reports on one connection of a gateway.
pub const GATEWAY_REPORT_PAUSE: Duration = Duration::from_millis(20);

// Clients.

/// Places for the client sessions of this node.
pub const SESSIONS_MAX: usize = 100_000;
/// A session has one place, and one more for each such amount of its topics and filters.
pub const SESSION_PLACE_BYTES: usize = 4 << 10;
/// Pairs of a consumer group and a topic for which one worker is listed.
pub const WORKER_READS_MAX: usize = 1_024;
/// Locked queues that a node knows.
pub const QUEUE_LOCKS_MAX: usize = 1 << 20;
/// A client that is silent for this time is removed.
pub const SESSION_EXPIRY: Duration = Duration::from_secs(120);
/// The same for a client whose last telemetry stream is closed. Heartbeats come every 10 s; the Rust client's every 30 s.
pub const SESSION_LOST_EXPIRY: Duration = Duration::from_secs(35);
/// Interval between removals of silent clients.
pub const SESSION_SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Time for a client to answer a command.
pub const CLIENT_ANSWER_WAIT: Duration = Duration::from_secs(5);
/// Time for another node to answer with its clients.
pub const EDGE_ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Commands to clients that wait for a response.
pub const PENDING_COMMANDS_MAX: usize = 1_000;
/// Quotas that one node tracks.
pub const QUOTA_BUCKETS_MAX: usize = 100_000;

// Receives.

/// Messages of one receive or pull.
pub const RECEIVE_BATCH_MAX: i32 = 1_024;
/// A read gets up to this many messages of any size. Further ones must fit into [`READ_BYTES_MAX`].
pub const SMALL_BATCH_MAX: i32 = 32;
/// Bytes of the records of a larger read.
pub const READ_BYTES_MAX: usize = 4 << 20;
/// Bytes of the records of a receive at another node. They come in one message between peers, with their leases.
pub const FORWARDED_BYTES_MAX: usize = raft::limits::PEER_MESSAGE_BYTES_MAX - (1 << 20);
const _: () = assert!(READ_BYTES_MAX <= RECORD_BYTES_MAX && RECORD_BYTES_MAX <= FORWARDED_BYTES_MAX);
const _: () = assert!(RECEIVE_BATCH_MAX as usize <= machine::limits::RECEIVE_MESSAGES_MAX);
/// A push consumer's large batch has at most the unread messages divided by this number. No node knows how many consumers there
/// are, so the backlog must be enough for this many batches. The first [`SMALL_BATCH_MAX`] messages come in any case.
pub const PREFETCH_ONE_IN: u16 = 256;
/// Such a batch also has at most the requested messages divided by this number. With a half, a fast listener gains more. But the
/// cache would be full after five receives, before a slower listener has finished its first message.
pub const PREFETCH_ROOM_ONE_IN: u16 = 4;
/// Bytes of the copies that a send causes: of its shared properties for each message, and of messages for light queues.
pub const COPIED_BYTES_MAX: usize = 64 << 20;
/// Light queues that get messages of one send.
pub const LIGHT_QUEUES_MAX: usize = 256;
/// Those that get them at the same time.
pub const LIGHT_QUEUES_AT_ONCE: usize = 8;
/// Lease of a message that the server renews for its consumer.
pub const AUTO_RENEW_LEASE: Duration = Duration::from_secs(60);
/// Shortest lease that an official client may ask for.
pub const INVISIBLE_MIN: Duration = Duration::from_secs(10);
/// The clocks of producers and nodes are expected to differ by less than this, in milliseconds.
pub const CLOCKS_APART_MS: u64 = 60_000;
/// Longest lease.
pub const INVISIBLE_MAX: Duration = wire::limits::LEASE_MAX;
const _: () = assert!(wire::limits::REASON_BYTES_MAX == machine::limits::REASON_BYTES_MAX);
/// Time to lease messages and respond after a receive's wait has ended.
pub const RECEIVE_GRACE: Duration = Duration::from_secs(3);
/// Time limit for one broker group's response while other groups may have messages of the topic.
pub const GROUP_TRY_TIMEOUT: Duration = Duration::from_millis(500);
/// The same for a group that may have leased messages. They go to the client only if the group responds.
pub const GROUP_DOUBT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pairs of a consumer group and a topic whose readers a node remembers. With more pairs it cannot tell who reads.
pub const READERS_MAX: usize = 1 << 16;
/// Maximum time to count the kept messages that an act ends. After it the log says that their number is unknown.
pub const ENDED_COUNT_WAIT_MAX: Duration = Duration::from_secs(5);
/// Subscriptions of clients without leases that a node reports, to find those that differ within a consumer group.
pub const SUBSCRIPTIONS_REPORTED_MAX: usize = 1 << 16;
/// How long a node remembers a reader after its last receive.
pub const READERS_KEPT: Duration = Duration::from_secs(10 * 60);
/// A refusal is reported for this long, so that a scrape or an operator finds it between two tries of a client.
pub const REFUSAL_KEPT: Duration = Duration::from_secs(60);
/// Maximum refusals that are remembered with their topic and consumer group. Further ones count only by their cause.
pub const REFUSALS_MAX: usize = 1_024;
/// A refusal waits this long for the lags of other nodes, to name the consumer group that causes it.
pub const CULPRIT_WAIT: Duration = Duration::from_millis(500);
/// Further refusals use the same lags for this long.
pub const CULPRIT_KEPT: Duration = Duration::from_secs(2);
/// Maximum consumer groups that a refusal names.
pub const CULPRITS_NAMED_MAX: usize = 3;
/// Interval between measurements of the lag that no scrape asks for. The growth of a lag needs them.
pub const LAG_MEASURED_EVERY: Duration = Duration::from_secs(60);
/// The shortest time of a receive whose filter is outdated. Otherwise a client with two filters would end its own receives in a
/// busy loop.
pub const OUTDATED_RECEIVE_MIN: Duration = Duration::from_secs(1);
/// Tags in one filter.
pub const FILTER_TAGS_MAX: usize = 256;
/// The shortest time between two lines of the log about mistyped filters.
pub const FILTER_WARNING_EVERY: Duration = Duration::from_secs(60);
/// Entries of one acknowledgement.
pub const ACK_ENTRIES_MAX: usize = 4_096;
/// Longest timer key.
pub const TIMER_KEY_BYTES_MAX: usize = 256;
/// Time limit for releasing the leases of a client that disconnects.
pub const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// Clients whose leases are released at the same time. The same number of unanswered receives may wait for a leader to be released,
/// and the same number of failed releases may wait to be repeated.
pub const RELEASES_MAX: usize = 1_024;
/// Time limit for releasing the leases of undelivered messages. The log may be slow, which is why they were not delivered.
pub const UNDELIVERED_RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
/// After that time limit, the release of a renewed lease looks for a leader this often.
pub const UNDELIVERED_RELEASE_PAUSE: Duration = Duration::from_secs(1);

// Offsets.

/// Time for an answer about an offset. Clients ask again after 5 s.
pub const OFFSET_WAIT: Duration = Duration::from_secs(10);
/// Offsets that wait to be written. At this number, a commit waits until its own is written.
pub const COMMITS_MAX: usize = 100_000;
/// Offsets that are written at the same time, in each broker group.
pub const COMMITS_AT_ONCE: usize = 64;
/// An offset that comes with a pull is written after at most this time, or twice this time while a broker group has no leader.
pub const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// A written offset is remembered for this time, so that a repeated commit costs nothing.
pub const COMMIT_KEPT: Duration = Duration::from_secs(60);
/// A node that has not run for this time was frozen. It must be well above [`COMMIT_INTERVAL`].
pub const FREEZE_MIN_MS: u64 = 3_000;
/// For this time after a freeze, a commit may be one that has waited in a socket.
pub const THAW_MS: u64 = 2_000;
/// A pull can commit this long before it, or its client's first heartbeat, has created the consumer group.
pub const COMMIT_BEFORE_CREATION_MS: u64 = 1_000;

// Requests.

/// Time limit of a request that has none. It is the clients' default.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest time limit of a request.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// A request is answered this long before its deadline, or a tenth of its time before if that is more. A late response is an
/// error for the client.
pub const DEADLINE_MARGIN_MIN: Duration = Duration::from_millis(100);
/// Time that a request for an unknown topic or consumer group waits for the catalog: another node may have created it a moment
/// ago.
pub const CATALOG_CATCH_UP: Duration = Duration::from_millis(300);
/// Time for `meta` to confirm the catalog. After that the node asks its peers for a newer one.
pub const CATALOG_CONFIRM_WAIT: Duration = Duration::from_secs(1);
/// Searches for messages that run at the same time on one node. Others wait.
pub const SEARCHES_MAX: usize = 8;
/// Time to publish the copy of a dead letter and to mark that dead letter, even if the request has less time left.
pub const LETTER_COPY_TIME_MIN: Duration = Duration::from_secs(5);

// The memory of requests and answers.

/// Memory for the items of one parsed request: the largest send has 4,096 messages with 128 properties each.
pub const PARSED_BYTES_MAX: usize = 48 << 20;
/// Longest text in a request, except message bodies. The longest valid one has the receipts of a send that acknowledges.
pub const TEXT_BYTES_MAX: usize = 1 << 20;
/// Headers and parsed items up to this size are not counted. The limit of requests bounds them.
pub const REQUEST_BYTES_UNCOUNTED: usize = 4 << 10;
/// Longest name of a topic or a consumer group that is compared with rules and repeated in errors. Valid ones are shorter.
pub const ASKED_NAME_BYTES_MAX: usize = 512;
/// Longest id and version of a client. Sessions and spans keep them.
pub const CLIENT_TEXT_BYTES_MAX: usize = 1_024;
/// Longest text of an error. That of gRPC is a header, and clients take 8 KiB of headers.
pub const ERROR_BYTES_MAX: usize = 4 << 10;
/// An answer up to this size is never refused: a refusal would be no smaller.
pub const SMALL_ANSWER_BYTES: usize = 2 << 10;
/// The answer to a read is refused at the limit if it is larger than this.
pub const LARGE_ANSWER_BYTES: usize = 256 << 10;
/// Other answers are refused at this many times the limit, and so are resources that one address may use up.
pub const OVERDRAFT_TIMES: usize = 2;
/// Longest wait for room, for the next piece of an answer. The leases run meanwhile, and so does the time limit of the client.
pub const ANSWER_ROOM_WAIT_MAX: Duration = Duration::from_millis(500);

// Messages and names.

/// Messages of one send.
pub const SEND_BATCH_MAX: usize = 4_096;
/// The same by [`crate::check::Rules::Broker`]. No client puts more into the 4 MiB of a request: each has an id of 32 letters.
pub const BROKER_BATCH_MAX: usize = 1 << 16;
/// Properties, tag and keys of a message by these rules. Clients read their length as a signed number of 16 bits.
pub const BROKER_PROPERTIES_BYTES_MAX: usize = 32_767;
/// Largest record: a body, its properties, and the fields that the broker adds.
pub const RECORD_BYTES_MAX: usize = BODY_BYTES_MAX + BROKER_PROPERTIES_BYTES_MAX + 4_096;
/// User properties of a message.
pub const PROPERTIES_MAX: usize = 128;
/// Keys and values of the user properties, the tag and the message keys, together.
pub const PROPERTIES_BYTES_MAX: usize = 16_384;
/// Indexed keys of a message: a search finds it by them. With further keys, searches by key in its topic are incomplete.
pub const KEYS_INDEXED_MAX: usize = 64;
/// Longest message id.
pub const MESSAGE_ID_BYTES_MAX: usize = 255;
/// The name of a message group is shorter than this.
pub const MESSAGE_GROUP_BYTES_END: usize = 64;
/// Longest name of a mirror.
pub const MIRROR_NAME_BYTES_MAX: usize = 64;
/// Queues of a topic.
pub const QUEUES_MAX: u32 = machine::limits::QUEUES_MAX;
/// Fewest queues that a priority topic gets by default: priorities 0 to 9, as in JMS.
pub const PRIORITIES_MIN: u32 = 10;
/// Longest time until the first check of an open transaction.
pub const ORPHAN_RECOVERY_MAX: Duration = Duration::from_secs(3600);

// Lite topics.

/// Lite topics of one topic that one client may subscribe to, for one consumer group.
pub const LITE_SUBSCRIPTION_QUOTA: usize = 1_000;
/// Places for the subscriptions that a node knows. Each lite topic of a subscription has one, of about 40 bytes.
pub const LITE_PLACES_MAX: usize = 8_000_000;
/// Further places of each subscription, for the id of its client.
pub const LITE_SUBSCRIPTION_PLACES: usize = 32;
/// A subscription to lite topics expires if the client does not repeat it within this time. Official clients repeat it every 30
/// s.
pub const LITE_SILENCE_MAX: Duration = Duration::from_secs(120);
/// Longest name of a lite topic.
pub const LITE_TOPIC_BYTES_MAX: usize = 64;

// Metrics and traces.

/// Size of the message counters: topics by message type, and pairs of a topic and a consumer group. A power of two.
pub const MESSAGE_COUNTS: usize = 8_192;
/// Samples of the traffic history, one for each ten seconds: an hour.
pub const HISTORY_SAMPLES: usize = 360;
/// Topics, and pairs of a topic and a consumer group, of one sample. All samples together have at most 5 MB.
pub const HISTORY_ROWS_MAX: usize = 256;
/// The history measures the lag again after this many times the duration of the last measurement: it uses at most half a percent of
/// one core.
pub const HISTORY_LAG_COST: u32 = 200;
/// Ended spans that wait for the trace collector.
pub const SPANS_QUEUED_MAX: usize = 8_192;
/// Spans of one call to the trace collector.
pub const SPANS_BATCH_MAX: usize = 512;
/// Time to send the last spans to the trace collector when a node stops.
pub const SPANS_FLUSH_WAIT: Duration = Duration::from_secs(2);
/// Messages of one call that get a span of their own.
pub const TRACED_MESSAGES_MAX: usize = 64;
/// Without an offset, a consumer of RocketMQ 4 reads a queue from its start if the queue has all of its messages, and at most this many.
pub const YOUNG_QUEUE_MESSAGES: u64 = 1 << 20;

const _: () = assert!(INBOUND_MESSAGE_BYTES_MAX >= 2 * (BODY_BYTES_MAX + PROPERTIES_BYTES_MAX));
const _: () = assert!(SESSION_LOST_EXPIRY.as_secs() < SESSION_EXPIRY.as_secs());
// The messages of a send are forwarded in one call.
const _: () = assert!(2 * INBOUND_MESSAGE_BYTES_MAX < raft::limits::PEER_MESSAGE_BYTES_MAX);

/// How often the resend of a copied dead letter asks for a quota that is used up.
pub const COPY_QUOTA_POLL: Duration = Duration::from_millis(50);
