//! Limits of the state machines (rule R9). Most of them decide outcomes, so every node must have the same ones (rule R4).

/// Largest body of a frame. It fits a message of 4 MiB.
pub const FRAME_BODY_BYTES_MAX: usize = 8 << 20;

// Nodes, topics and users: the catalog.

/// Nodes of a cluster.
pub const NODES_MAX: usize = 64;
/// Broker groups of a cluster.
pub const BROKER_GROUPS_MAX: u32 = 64;
/// Longest topic name.
pub const TOPIC_NAME_BYTES_MAX: usize = 127;
/// Longest name of a retry or dead-letter topic.
pub const SYSTEM_TOPIC_NAME_BYTES_MAX: usize = 255;
/// Longest name of a consumer group.
pub const GROUP_NAME_BYTES_MAX: usize = 120;
/// Longest name of a user.
pub const USER_NAME_BYTES_MAX: usize = 64;
/// Maximum number of attempts to deliver a message.
pub const ATTEMPTS_MAX: u32 = 10_000;
/// Shortest deduplication window. It must cover the retries of a client.
pub const DEDUP_WINDOW_MS_MIN: u64 = 10_000;
/// Shortest idle time after which a lite topic may be deleted.
pub const LITE_IDLE_MS_MIN: u64 = 1_000;
/// Queues of a topic.
pub const QUEUES_MAX: u32 = 4096;
/// Entries that one change of the catalog copies: see [`crate::by_name`]. It decides no outcome.
pub const CATALOG_RUN_MAX: usize = 128;
/// Users of a cluster.
pub const USERS_MAX: usize = 10_000;
/// The end of a session of the console is stored this long: its twelve hours, and one more for wrong clocks.
pub const SESSION_END_KEPT_MS: u64 = 13 * 60 * 60 * 1_000;
/// Stored logouts of one user or person. Beyond it, all its sessions up to the oldest of these end.
pub const LOGOUTS_PER_NAME_MAX: usize = 4_096;
/// Stored logouts in all. Beyond it, all sessions end.
pub const LOGOUTS_MAX: usize = 100_000;
/// Rules of a user.
pub const RULES_PER_USER_MAX: usize = 1_000;
/// Longest encrypted secret.
pub const SEALED_SECRET_BYTES_MAX: usize = 512;
/// Request ids that `meta` remembers to recognize a repeated request.
pub const META_REQUESTS_MAX: usize = 1024;
/// Deleted topics and consumer groups that a broker group remembers, to reject late commands for them.
pub const DELETED_MAX: usize = 1 << 16;

/// Leases in the runs of one command that acknowledges them.
pub const ACKNOWLEDGED_AT_ONCE_MAX: usize = 1024;

// Mirrors of other clusters.

/// Mirrors of a cluster.
pub const MIRRORS_MAX: usize = 64;
/// Names of topics in a mirror, and of consumer groups.
pub const MIRROR_PATTERNS_MAX: usize = 64;
/// Offsets of left out messages that the catalog keeps for each queue of a copy.
pub const LEFT_OUT_OFFSETS_MAX: usize = 16;
/// Topics that a mirror copies.
pub const MIRROR_COPIES_MAX: usize = if cfg!(test) { 8 } else { 4096 };
/// Clusters that a message may come through before it is copied once more.
pub const MIRROR_HOPS_MAX: usize = 4;
/// Entries that a mirror keeps about the things that its promotions left at the source.
pub const LEFT_BEHIND_MAX: usize = 100;
/// Brokers of Apache RocketMQ that a promoted copy names as compared.
pub const COMPARED_BROKERS_MAX: usize = 32;
/// Bytes of delayed messages that a promotion reads at once. A longer message is read alone.
pub const DELAYED_PAGE_BYTES: usize = 1 << 20;
/// Dead letters of a queue whose topics a promotion looks up. The others may be from any topic.
pub const DEAD_LETTER_ORIGINS_MAX: u64 = if cfg!(test) { 8 } else { 100_000 };

// Sends.

/// Message ids kept for deduplication with their locations: this many of official clients, and as many others.
pub const DEDUP_IDS_MAX: usize = 1 << 20;
/// Above that, this many ids of official clients lose their locations in one frame.
pub const DEDUP_IDS_AGED_AT_ONCE: usize = 1 << 15;
/// Blocks for such ids. A block has up to 1,024 ids that one producer made in one second for one topic.
pub const DEDUP_BLOCKS_MAX: usize = 1 << 18;
/// These blocks, each counted once for every row that has it.
pub const DEDUP_BLOCKS_IN_ROWS_MAX: usize = 1 << 20;
/// An id counts as that of an official client if the time in it is this near to the log time.
pub const DEDUP_BORN_APART_MS: u64 = 24 * 60 * 60 * 1000;
/// A topic remembers this many changes of its number of queues, and all of the last [`GROWTH_KEPT_MS`]. Each adds a queue, so
/// there are fewer than [`QUEUES_MAX`].
pub const GROWTHS_MAX: usize = 16;
/// A send from before such a change can be repeated for this long. The second part is for clocks that differ.
pub const GROWTH_KEPT_MS: u64 = DEDUP_WINDOW_MS + 60_000;
/// How long a message id is kept for deduplication, in log time.
pub const DEDUP_WINDOW_MS: u64 = 10 * 60 * 1000;
/// Replicas are expected to have the messages of a copy this long after its promotion, and clocks to differ by less, in milliseconds.
pub const PROMOTION_SETTLES_MS: u64 = 60_000;
/// Finished spreads of a topic: how often its message groups can move to more queues.
pub const SPREAD_STEPS_MAX: usize = 32;
/// Started spreads of a topic, cancelled ones included. Each leaves a row in the topic's broker groups.
pub const SPREADS_MAX: u32 = 256;
/// After the offset of a consumer group is set, this time must pass before answers of broker groups can clear the group
/// for a spread. By then all broker groups have set the offset.
pub const CLEARED_AFTER_OFFSET_SET_MS: u64 = 15_000;

// Deliveries.

/// Messages of one receive.
pub const RECEIVE_MESSAGES_MAX: usize = 1024;
/// Messages that one receive scans.
pub const RECEIVE_SCAN_MAX: usize = 4096;
/// Unacked messages of a consumer group in a queue. At this number it gets no unread ones.
pub const UNACKED_MAX: usize = 1 << 15;
/// Unacked messages that wait for an earlier one of their message group.
pub const PARKED_MAX: usize = 4096;
/// Longest extension of a lease.
pub const RENEWAL_MS_MAX: u64 = 3 * 60 * 60 * 1000;
/// Runs of ended leases kept to recognize a repeated acknowledgement.
pub const ACKNOWLEDGED_RUNS_MAX: usize = if cfg!(test) { 8 } else { 1 << 18 };
/// How long an ended lease is kept for that, in log time.
pub const ACKNOWLEDGED_WINDOW_MS: u64 = 60 * 1000;
/// Topics that one consumer group reads with pop consumers.
pub const POP_TOPICS_MAX: usize = 1_000;
/// A push consumer gets nothing beside an isolated retry for this long. A retry that hangs must not stop it for longer.
pub const RETRY_ALONE_MS: u64 = 10_000;
/// Levels of a retry schedule.
pub const RETRY_LEVELS_MAX: usize = 64;
/// Longest pause before a retry. It is the longest lease.
pub const RETRY_PAUSE_MS_MAX: u64 = 12 * 60 * 60 * 1000;
/// Highest delivery rate of a consumer group, in messages a second.
pub const DELIVERIES_PER_S_MAX: u32 = 1_000_000;
/// Longest period of a delivery rate, in seconds.
pub const RATE_PERIOD_S_MAX: u32 = 24 * 60 * 60;
/// A consumer group with a delivery rate can save up this much log time, and use it at once.
pub const RATE_BURST_MS: u64 = 100;
/// Consumers that take each delivery as soon as their rate allows it count as held back for this much longer. Decides no outcome.
pub const RATE_HOLD_MS: u64 = 2_000;
/// Dead letters that one command sends again.
pub const RESEND_MAX: usize = 1024;
/// In a priority topic, a message that has waited longer than this, in log time, can overtake higher priorities.
pub const PRIORITY_WAIT_MS_MAX: u64 = 30 * 1000;
/// One of this many leases goes to such messages.
pub const PRIORITY_TURN: u64 = 4;

// Compacted topics.

/// Messages that one command removes from a compacted topic.
pub const COMPACT_REMOVED_MAX: usize = 512;
/// Entries that the command rewrites. The last block may exceed them.
pub const COMPACT_ENTRIES_MAX: usize = 4096;
/// Blocks that the command rewrites.
pub const COMPACT_BLOCKS_MAX: usize = 512;
/// Compaction writes blocks of this many entries at most.
pub const SPARSE_ENTRIES: usize = 256;
/// Rows that a search for outdated messages reads at once. Decides nothing that is replicated.
pub const COMPACT_ROWS_AT_ONCE: usize = 1 << 16;
/// A delete marker waits this long for consumer groups that have not read it, in log time.
pub const DELETE_MARKER_WAIT_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1000;

// Tiered topics.

/// Tiered topics of a cluster.
pub const TIERED_TOPICS_MAX: usize = 1024;
/// Packs of a broker group, with those whose objects are being deleted.
pub const PACKS_MAX: usize = if cfg!(test) { 8 } else { 1 << 20 };
/// The number of a pack is at most this much greater than the last one. Random steps give two copies of a log different numbers.
pub const PACK_NUMBER_STEP_MAX: u64 = 1 << 33;
/// Longest range of the log that a pack covers. The packs with a position start at most this far before it.
pub const PACK_RANGE_BYTES_MAX: u64 = 1 << 30;
/// Records that one command pins in a pack.
pub const PIN_IN_PACK_MAX: usize = 1024;
/// Blocks that one look at a queue reads to find a record that is not pinned. Decides nothing that is replicated.
pub const PINNED_BLOCKS_AT_ONCE: usize = 64;

// Lite topics.

/// First queue number of lite topics. Other queues have lower numbers.
pub const LITE_QUEUES_FROM: u32 = 1 << 20;
/// Lite topics of a broker group.
pub const LITE_TOPICS_MAX: usize = if cfg!(test) { 8 } else { 1 << 21 };
/// Idle lite topics that one command deletes.
pub const LITE_GONE_AT_ONCE: usize = 256;
/// Lite topics that one receive reads.
pub const LITE_QUEUES_POLLED_MAX: usize = 64;

// Delayed messages and transactions.

/// Delayed messages that one command releases.
pub const RELEASE_MAX: usize = 2048;
/// Delayed messages of deleted topics that one command deletes.
pub const TIMERS_DROPPED_MAX: usize = 2048;
/// Delayed messages of a broker group in one list.
pub const TIMERS_LISTED_MAX: usize = 1_000;
/// Delayed messages scanned for that list, under the machine's lock.
pub const TIMERS_LOOKED_AT_MAX: usize = 5_000;
/// Open transactions of a broker group.
pub const HALVES_MAX: usize = if cfg!(test) { 8 } else { 1 << 20 };
/// How long the end of a transaction, or the recall of a delayed message, is stored, in log time.
pub const ENDED_WINDOW_MS: u64 = 10 * 60 * 1000;
/// Maximum stored ends.
pub const ENDED_MAX: usize = 1 << 18;
/// How long an expired transaction can be looked up.
pub const GIVEN_UP_WINDOW_MS: u64 = 24 * 60 * 60 * 1000;
/// Expired transactions that can be looked up.
pub const GIVEN_UP_MAX: usize = 1 << 16;

// Queries. They decide nothing that is replicated.

/// Messages of one pull.
pub const PULL_MESSAGES_MAX: usize = 1024;
/// Messages of one read of several queues. Each queue gives at most [`PULL_SCAN_MAX`].
pub const READ_MESSAGES_MAX: usize = 16_384;
/// A read divides its limits into at most this many shares. A smaller share would not be worth the search for its queue.
pub const READ_SHARES_MAX: usize = 64;
/// Messages of a queue that a read returns even if other queues are behind in the log.
pub const READ_UNCUT_MESSAGES: usize = 64;
/// Offsets whose blocks a walk through a queue reads ahead at first. The number doubles, up to [`PULL_SCAN_MAX`].
pub const WALK_AHEAD_OFFSETS: usize = 64;
/// Messages that one pull scans.
pub const PULL_SCAN_MAX: usize = 4096;
/// Bytes of records in one pull; a single longer record is returned alone.
pub const PULL_BYTES_MAX: usize = 8 << 20;
/// Dead letters of one answer. Their records stay below the largest message between peers.
pub const DEAD_LETTERS_PAGE_MAX: usize = 1000;
/// Records that a search by message id reads.
pub const FIND_RECORDS_MAX: usize = 20_000;
/// Runs of the delivery journal.
pub const JOURNAL_RUNS_MAX: u64 = 1 << 22;
/// How long events stay in the delivery journal, in log time.
pub const JOURNAL_WINDOW_MS: u64 = 24 * 60 * 60 * 1000;
/// Runs of the delivery journal that one query scans.
pub const JOURNAL_LOOK_RUNS_MAX: usize = 1 << 22;
/// Events of one message that a query returns.
pub const JOURNAL_EVENTS_MAX: usize = 1000;
/// Failures that a message keeps for each consumer group: the newest ones.
pub const FAILURES_MAX: usize = 20;
/// The reason of a failure.
pub const REASON_BYTES_MAX: usize = 1024;
/// An answer with failures ends with the message that reaches this size. As JSON it can be six times as large.
pub const FAILURES_ANSWER_BYTES_MAX: usize = 256 << 10;

// SQL filters: text from clients (see `filter`).

/// Longest SQL filter.
pub const SQL_TEXT_BYTES_MAX: usize = 8 * 1024;
/// Deepest nesting of conditions: the parser and the evaluation are recursive.
pub const SQL_DEPTH_MAX: usize = 64;
/// Parts of a filter, and so the steps of its evaluation.
pub const SQL_PARTS_MAX: usize = 1024;

// Caches. They change only the speed.

/// Newest consume-queue entries kept in memory, over all queues.
pub const TAIL_ENTRIES_MAX: usize = 1 << 17;
/// Entries of older blocks kept in memory, over all queues.
pub const BLOCK_CACHE_ENTRIES_MAX: usize = 1 << 15;

/// A commit that moves forward ends open leases even if its arrival seems to be this long before the cursor's last progress. The
/// clocks of two nodes differ by less.
pub const COMMIT_CLOCKS_DIFFER_MS: u64 = 5_000;

/// Upper bound of a cursor's average leases per millisecond. So after a recovery, the time multiplied by this is above all earlier
/// lease numbers. Part of the format.
pub const LEASES_PER_MS_MAX: u64 = 4096;

/// Maximum repeats of delayed and half messages that a salvage remembers after a damaged frame. It forgets the oldest. A later
/// commit or recall of that message may then have no effect, and the salvage saves the message as still waiting.
pub const REPEATS_AFTER_DAMAGE_MAX: usize = 1_000_000;

const _: () = assert!(FRAME_BODY_BYTES_MAX as u64 <= store::limits::FRAME_BODY_BYTES_MAX);
const _: () = assert!(PARKED_MAX < UNACKED_MAX);
const _: () = assert!(RECEIVE_MESSAGES_MAX <= RECEIVE_SCAN_MAX);
