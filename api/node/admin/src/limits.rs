//! Limits of the admin services.

use std::time::Duration;

/// Timeout of a request without a deadline.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to compute the digests of all replicas, unless the request specifies one.
pub const DIGEST_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the description of a topic waits for the cluster's id. A node learns the id a moment after its start.
pub const CLUSTER_ID_WAIT_MAX: Duration = Duration::from_secs(2);
/// Time to spread message groups over more queues, unless the request specifies one. Then the spread is cancelled.
pub const SPREAD_WITHIN: Duration = Duration::from_secs(10);
/// Messages per page of a search, unless the request specifies a number.
pub const FOUND_MESSAGES_DEFAULT: usize = 32;
/// Maximum number of messages per page of a search.
pub const FOUND_MESSAGES_MAX: usize = 1_000;
/// Bytes of message bodies after which a page of dead letters ends.
pub const DEAD_LETTERS_BYTES_MAX: usize = 8 << 20;
/// Bytes of each body in a list of the newest messages, unless the request specifies a number.
pub const LISTED_BODY_BYTES_DEFAULT: usize = 16 << 10;
/// Maximum number of topics to search for a message id, if the request specifies no topic.
pub const SEARCHED_TOPICS_MAX: usize = 1_000;

// What holds up messages. A consumer that is busy and healthy stays below these limits.

/// Causes of one kind in a list, unless the request specifies a number.
pub const STUCK_LISTED_DEFAULT: usize = 10;
/// Maximum number of causes of one kind in a list.
pub const STUCK_LISTED_MAX: usize = 1_000;
/// Messages may wait this long for a consumer.
pub const LAG_LONG: Duration = Duration::from_secs(5 * 60);
/// A limit of a consumer group may hold back its messages for this long. A burst at a limit ends sooner.
pub const HOLD_LONG: Duration = Duration::from_secs(5);
/// A consumer group is read by nobody after this time without a receive. Consumers without messages repeat it every 20 s.
pub const READER_AWAY: Duration = Duration::from_secs(2 * 60);
/// A lag without a consumer grows if a message arrived within this time.
pub const LAG_RECENT: Duration = Duration::from_secs(10 * 60);
/// Consumers are in time if no more messages than this wait for them.
pub const SLOW_LAG_MIN: u64 = 1_000;
/// A transaction may be open for this long. The broker first asks its producer after some seconds.
pub const TRANSACTION_LONG: Duration = Duration::from_secs(2 * 60);

/// Time to count the jobs for an autoscaler. KEDA waits three seconds, and should get the error.
pub const JOBS_WAIT_MAX: Duration = Duration::from_millis(2_500);

// Mirrors of other clusters, which read this one.

/// Patterns in one list of a request. A mirror has far fewer.
pub const SOURCE_PATTERNS_MAX: usize = 1024;
/// Topics in one request. A mirror has at most a quarter as many copies.
pub const SOURCE_TOPICS_MAX: usize = 16_384;
/// Queues in one request that it has already named.
pub const SOURCE_REPEATS_MAX: usize = 4096;
/// Queues times consumer groups in one request for cursors, if it has more queues than a mirror asks for.
pub const SOURCE_CURSORS_MAX: usize = 1 << 18;
/// Bytes of records in one answer. A single longer record is returned alone.
pub const SOURCE_BYTES_MAX: u64 = 8 << 20;
/// Bytes that a record counts beside its own: many small messages need memory, too.
pub const RECORD_OVERHEAD: u64 = 128;
/// Messages of one queue that are read at once.
pub const SOURCE_QUEUE_MESSAGES_MAX: u16 = 1024;
/// How long a request waits for the leader of a broker group. Its queues are refused then, and the others are read.
pub const SOURCE_LEADER_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a request reads tiered topics, whose object store may hang. A mirror waits longer for the answer, so it still gets the
/// other topics.
pub const SOURCE_TIER_WAIT_MAX: Duration = Duration::from_secs(6);
/// How long a request waits for a leader if its answer must be complete.
pub const SOURCE_ELECTION_WAIT_MAX: Duration = Duration::from_secs(3);
/// The lags that an inventory asks for at the same time.
pub const INVENTORY_LAGS_AT_ONCE: usize = 32;
/// The cursors in topics of retries that an inventory asks for with one query. Their unacked messages fit into its answer.
pub const INVENTORY_CURSORS_AT_ONCE: usize =
    raft::limits::MIRROR_UNACKED_AT_ONCE / machine::limits::UNACKED_MAX;
/// The retries and dead letters whose records an inventory reads to find their topics. The topics of further ones are unknown.
pub const INVENTORY_RECORDS_MAX: usize = 10_000;
/// The same in bytes.
pub const INVENTORY_RECORD_BYTES_MAX: usize = 64 << 20;
/// Queues that one request reads at once.
pub const SOURCE_READS_AT_ONCE: usize = 8;
/// How long a request waits for a message.
pub const SOURCE_WAIT_MAX: Duration = Duration::from_secs(5);
/// It looks for one after this time, then after twice this time, and so on.
pub const SOURCE_LOOK_EVERY_MIN: Duration = Duration::from_millis(5);
/// The longest time between two looks.
pub const SOURCE_LOOK_EVERY_MAX: Duration = Duration::from_millis(100);

// Tiered storage.

/// Time to compare the objects of a broker group with the object store, unless the request specifies one.
pub const COMPARE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time for that.
pub const COMPARE_TIME_MAX: Duration = Duration::from_secs(600);
/// Objects of each kind that a comparison names. The others are counted.
pub const COMPARED_OBJECTS_MAX: usize = 1_000;

// Copies of replicas, for a backup.

/// Maximum number of bytes in one part of a copy.
pub const COPY_DATA_BYTES_MAX: usize = 1 << 20;
/// Parts that are queued for the client.
pub const COPY_PARTS_IN_FLIGHT_MAX: usize = 4;
/// How long a copy waits for a lagging replica.
pub const COPY_WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum wait of a backup for the leaders of all Raft groups, and then for a replica to catch up with its leader.
pub const COPY_CUT_WAIT: Duration = Duration::from_secs(20);

/// Maximum acts in a preview.
pub const PREVIEWED_ACTS_MAX: usize = 4096;
/// A call that precedes or follows another change waits this long for the subscriptions and the offsets.
pub const SUBSCRIPTIONS_WAIT_MAX: Duration = Duration::from_secs(5);
