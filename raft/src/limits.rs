//! The limits of this crate (rule R9).

use std::time::Duration;

pub use replication::limits::{
    FRAME_BYTES_TARGET, FRAMED_QUEUED_MAX, PEER_HANDSHAKE_WAIT_MAX, PEER_HANDSHAKES_MAX,
    PEER_MESSAGE_BYTES_MAX, SQL_SCAN_BYTES_MAX,
};

/// Maximum time for reading a replica's rows for a digest.
pub const DIGEST_TIME_MAX: Duration = Duration::from_secs(600);

// The state machine. These limits decide outcomes: every node must have the same ones (rule R4).

/// Maximum consumer groups that the leader queries at once for their clearance: see `duties/spread_barrier.rs`.
pub const CLEARINGS_AT_ONCE: usize = 64;
/// Maximum timers that the leader releases at once.
pub const RELEASE_BATCH: u32 = 512;
/// Maximum open transactions that are checked at once.
pub const CHECKS_MAX: usize = 128;
/// A list of delayed messages looks for this long behind those of other topics. Then it says that there may be more.
pub const TIMERS_SEARCHED_FOR: Duration = Duration::from_secs(2);
/// Maximum open transactions of a broker group in one list.
pub const TRANSACTIONS_LISTED_MAX: usize = 256;

// Reads of the log. They decide nothing that is replicated.

/// Maximum size of the records that a node reads from its logs at the same time, in KiB. Further reads wait.
pub const READING_KIB_MAX: u32 = 192 << 10;
/// The share of one log in that size. A larger read takes the whole share.
pub const LOG_READING_KIB_MAX: u32 = READING_KIB_MAX / 2;
/// A read counts with at least this size, so the reads of one log block at most 64 threads.
pub const READ_KIB_MIN: u32 = LOG_READING_KIB_MAX / 64;
/// Maximum size of the records that a node reads from packs at the same time, in KiB.
pub const OLD_READING_KIB_MAX: u32 = 64 << 10;
/// Time for which a replica serves reads after it has asked its leader. Other nodes rely on it: no version may raise it.
pub const READ_GRANT_TIME: Duration = Duration::from_millis(100);
/// A deletion of messages waits this long for its answer: until the grants have expired, also by a slower clock.
pub const READ_GRANT_END: Duration = Duration::from_millis(125);
/// Time in which a replica must reach the entry that its leader has named. Afterwards reads go to the leader.
pub const READ_CATCH_UP_MAX: Duration = Duration::from_millis(20);
/// A waiting read of several broker groups looks again after this time, in case a replica of this node lags.
pub const READ_AGAIN_MAX: Duration = Duration::from_millis(250);
/// The first such time if this node lacks a replica. It doubles.
pub const READ_AGAIN_MIN: Duration = Duration::from_millis(4);
/// Maximum time for a read from this node's replica, and again for a follower's later load of the records. A leader checks at this
/// interval whether it still leads. Also the time for finding the leader of one broker group among several.
pub const READ_TURN_MAX: Duration = Duration::from_millis(500);
/// Maximum bytes of old records that a leader reads before it leases them, or filters them. A single longer one is read alone.
pub const OLD_AHEAD_BYTES_MAX: u64 = 8 << 20;
/// The cache for old messages reads objects in chunks of this size. It is a multiple of its blocks.
pub const OLD_CHUNK_BYTES: u64 = 4 << 20;
/// Chunks that readers wait for and that are fetched at the same time.
pub const OLD_CHUNKS_AT_ONCE: usize = 8;
/// The same for chunks that are read ahead.
pub const OLD_AHEAD_AT_ONCE: usize = 16;
/// Maximum bytes that are read ahead of a reader.
pub const OLD_READ_AHEAD_BYTES: u64 = 32 << 20;
/// Readers of old messages that are remembered, to read ahead of them.
pub const OLD_READERS_MAX: usize = 64;
/// The cache has at least this size while a disk is too full, unless less is configured.
pub const OLD_CACHE_BYTES_MIN: u64 = 64 << 20;
/// The cache stays smaller for this time after a disk was too full.
pub const OLD_CACHE_LIMITED_FOR: Duration = Duration::from_secs(60 * 60);
/// After a failed write, old messages are read without the cache for this time.
pub const OLD_CACHE_REST: Duration = Duration::from_secs(60);
/// A damaged chunk is fetched again at most this often.
pub const OLD_DAMAGED_REST: Duration = Duration::from_secs(60);
/// Old messages of each queue that a search for the newest messages reads together.
pub const NEWEST_OLD_AT_ONCE: usize = 64;
/// How often such a search continues after it has read old messages.
pub const NEWEST_OLD_ROUNDS_MAX: usize = 8;
/// Maximum attempts of a read while retention deletes what it reads.
pub const LOOKS_MAX: usize = 8;
/// Maximum messages in one answer to a search.
pub const FIND_MESSAGES_MAX: usize = 1000;
/// Maximum lite topics of a broker group in one search by time.
pub const FIND_LITE_TOPICS_MAX: usize = 256;
/// A search by message id starts this long before the second in the id, because clocks differ.
pub const FIND_BEFORE_BIRTH_MS: u64 = 2_000;
/// It ends this long after that second. A message is sent soon after its id is created.
pub const FIND_AFTER_BIRTH_MS: u64 = 5 * 60_000;
/// Once it has a message, it waits this long for each further broker group. Then it says that it is incomplete.
pub const FIND_OTHERS_WAIT: Duration = Duration::from_secs(1);
/// Maximum entries of a dead-letter queue that a search by message id reads.
pub const FIND_DEAD_LETTERS_MAX: usize = 1_000_000;
/// Maximum record bytes in one answer to a search. A single longer record is returned alone.
pub const FIND_BYTES_MAX: usize = 16 << 20;
/// Maximum bytes of whole records that a search reads to compare them: those in packs, and relocated ones.
pub const FIND_COMPARED_BYTES_MAX: usize = 256 << 20;
/// Bytes of them that it reads together. The last record may exceed them.
pub const FIND_COMPARED_BYTES_AT_ONCE: usize = 1 << 20;
/// Maximum frames of one moment that a search for the frame that queued a message reads.
pub const FIND_FRAMES_MAX: u64 = 256;
/// Maximum entries that a search for the newest messages has in memory, over all queues of a broker group.
pub const NEWEST_ENTRIES_AT_ONCE: usize = 1024;
/// Maximum messages that it compares with a tag. With other conditions the limit is
/// [`machine::limits::FIND_RECORDS_MAX`].
pub const NEWEST_ENTRIES_MAX: u64 = 100_000;
/// Maximum record bytes that it reads. The last message may exceed them.
pub const NEWEST_READ_BYTES_MAX: usize = 64 << 20;
/// Maximum record bytes in its answer. The last message may exceed them.
pub const NEWEST_ANSWER_BYTES_MAX: usize = 8 << 20;

// The node: its proposers, connections and polls.

/// How often a leader checks for a stalled disk.
pub const LOG_STALL_LOOK_EVERY: Duration = Duration::from_millis(50);
/// The same while the replica has no work as a leader.
pub const LOG_STALL_IDLE_LOOK_EVERY: Duration = Duration::from_millis(200);
/// Minimum time between two transfers by one replica because of a stalled disk. Otherwise the leadership would move
/// constantly if several disks stall in turn.
pub const LOG_STALL_PAUSE: Duration = Duration::from_secs(5);
/// Leaderships are not balanced for this time after an operator chose leaders, or the nodes that can lead.
pub const LEADERS_CHOSEN_FOR: Duration = Duration::from_secs(60 * 60);
/// Maximum bytes of records in one answer with dead letters. The first one is always included.
pub const DEAD_LETTERS_PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum size of a message that a node reads from a caller that it has not admitted. It has a few names and addresses.
pub const PEER_GREETING_BYTES_MAX: usize = 4 * 1024;
/// Maximum changes of connections to other nodes that wait to be processed.
pub const PEER_EVENTS_QUEUED_MAX: usize = 64;
/// Maximum greetings to `cluster.any_node` in a second, while a peer does not answer.
pub(crate) const GREETINGS_OF_ANY_NODE_MAX: usize = 32;
/// Maximum pieces that wait to be forwarded to one node.
pub const FORWARDS_QUEUED_MAX: usize = 16 * 1024;
/// Maximum forwarded batches in flight to one node.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 64;
/// A forwarded batch takes no further piece when it has this number of commands.
pub const FORWARD_COMMANDS_MAX: usize = 1024;
/// Bytes of the messages of a batch that are one command. A longer batch has parts, and a longer message is a part alone.
pub const WHOLE_BATCH_BYTES_MAX: usize = ACKNOWLEDGING_BYTES_MAX;
/// Bytes of a command that acknowledges and publishes. It fits the longest message, and is well below the largest frame.
pub const ACKNOWLEDGING_BYTES_MAX: usize = 5 << 20;
const _: () = assert!(ACKNOWLEDGING_BYTES_MAX <= replication::limits::COMMAND_BYTES_MAX);

/// Maximum bytes of frames in one read of a log that is copied for a backup. A single longer frame is read alone.
pub const COPY_PART_BYTES_MAX: usize = 1024 * 1024;
/// A leader that pauses for a backup continues after this time, unless it is asked again.
pub const CUT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Maximum rounds in which a backup asks all leaders to pause. Two are usual.
pub const CUT_ROUNDS_MAX: usize = 6;

/// Maximum bytes of records that a mirror reads at once for a broker group. A single longer message is read alone.
pub const MIRROR_READ_BYTES: u64 = 8 * 1024 * 1024;
/// Maximum bytes that the mirrors of a node read at once for all its broker groups. Up to [`MIRROR_APPENDS_AT_ONCE`] times
/// as many are being appended.
pub const MIRROR_NODE_BYTES: u64 = 48 * 1024 * 1024;
/// Maximum bytes of records in a command that appends messages of a mirror. A longer message is alone in its command.
pub const MIRROR_COMMAND_BYTES: usize = 256 * 1024;
/// Reads whose messages are appended at the same time in a broker group. While one is replicated, the next is encoded.
pub const MIRROR_APPENDS_AT_ONCE: usize = 3;
/// Longest record that a mirror copies. The rest of a command is for its other fields.
pub const MIRROR_RECORD_BYTES_MAX: usize = replication::limits::COMMAND_BYTES_MAX - 4096;
/// Queues that a mirror reads with one call.
pub const MIRROR_QUEUES_AT_ONCE: usize = 4096;
/// Queues whose last messages a mirror compares with one call.
pub const MIRROR_TAILS_AT_ONCE: usize = 128;
/// Messages of a queue that a mirror compares when the history has changed. One is too few: after a failure, producers repeat their
/// last sends, and a repeat can get its old offset.
pub const MIRROR_TAIL_MESSAGES: u64 = 32;
/// Bytes that a mirror requests for a compared message beyond its record. A source counts some overhead.
pub const MIRROR_TAIL_SPARE_BYTES: u64 = 512;
/// A mirror uses at most the bytes of a read divided by this for messages that it reads again.
pub const MIRROR_OVERLAP_DIVISOR: u64 = 4;
/// Queues whose cursors a mirror reads with one call.
pub const MIRROR_CURSOR_QUEUES: usize = 256;
/// Unacked messages in one answer about cursors. When it has that many, its further cursors are cut.
pub const MIRROR_UNACKED_AT_ONCE: usize = 1 << 20;
/// Unacked messages of a cursor that is cut. The later ones count as unread. Versions before feature level 12 cut every cursor.
pub const MIRROR_UNACKED_CUT: usize = 4096;
/// How long a promotion counts the retries that this cluster has already. After that it warns without a number.
pub const OLD_RETRIES_WAIT_MAX: Duration = Duration::from_secs(3);
/// Topics, and consumer groups, whose settings a mirror changes with one command.
pub const MIRROR_SETTINGS_AT_ONCE: usize = 256;
/// Queues whose delayed messages or retries a promotion takes over at the same time.
pub const TAKE_OVER_QUEUES_AT_ONCE: usize = 8;
/// A promotion that does not wait takes over delayed messages only if their queue lacks at most this many other messages.
pub const TAKE_OVER_BEHIND_MAX: u64 = 10_000;
/// Items that the refusal of a promotion names. Its text must fit into a header.
pub const LEFT_BEHIND_NAMED_MAX: usize = 5;

/// Lite topics that the leader checks at once for being idle, while it locks the state machine.
pub const LITE_LOOKS_AT_ONCE: usize = 2048;
/// Lite topics that it checks per tick, which is a second.
pub const LITE_LOOKS_A_TICK: usize = 16 * 1024;

/// Topics and subscriptions that the leader compares with the catalog at once, while it locks the state machine.
pub const LEFTOVER_IDS_AT_ONCE: usize = 1024;
/// Deleted topics and consumer groups whose rows it deletes at once. Each command searches all queues or all cursors.
pub const LEFTOVERS_DELETED_AT_ONCE: usize = 16;

/// Interval at which a lasting problem is logged again.
pub const SAID_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// Cursors that are read at once for the lag, while the state machine is locked.
pub const LAG_CURSORS_AT_ONCE: usize = 512;
/// Maximum pairs of a consumer group and a topic with a lag of their own. The others are summed up.
pub const LAG_PAIRS_MAX: usize = 16 * 1024;
/// Maximum rows that one computation of the lag reads.
pub const LAG_ROWS_READ_MAX: usize = 1024;
/// Maximum rows that are remembered for the next computation.
pub const LAG_KNOWN_MAX: usize = 64 * 1024;
/// Maximum topics whose messages are counted and whose bytes are estimated.
pub const USAGE_TOPICS_MAX: usize = 16 * 1024;
/// Dead letters that one count of jobs reads. After that it reads only [`DEAD_COUNTED_MIN`] of each queue.
pub const DEAD_COUNTED_MAX: u64 = 64 * 1024;
/// The newest dead letters that it reads in any case in a queue: other consumer groups must not hide them.
pub const DEAD_COUNTED_MIN: u64 = 64;
/// Maximum limits that one report names as reached. The others are counted.
pub const LIMITS_REACHED_MAX: usize = 4096;
/// Queues of a topic that are sampled for its bytes, in each broker group.
pub const USAGE_QUEUES_SAMPLED: usize = 8;
/// Blocks that are read for that in each of these queues.
pub const USAGE_BLOCKS_SAMPLED: u64 = 16;
/// Between two computations of the lag there is at least this many times the duration of the last one. There is no fixed pause:
/// a program that sets offsets and then asks for the lag gets the new one.
pub const LAG_REST_FACTOR: u32 = 30;
/// Maximum wait for a running computation. After that the last result is used.
pub const LAG_WAIT: Duration = Duration::from_millis(250);
/// Maximum wait for the subscriptions of a broker group without a replica on this node. After that the last answer is used.
pub const LAG_SUBSCRIPTIONS_WAIT: Duration = Duration::from_secs(1);
/// The growth of a lag is measured over about this time.
pub const LAG_GROWTH_WINDOW: Duration = Duration::from_secs(5 * 60);
/// Interval between the lags that are remembered for that.
pub const LAG_SAMPLE_EVERY: Duration = Duration::from_secs(60);

/// A message is stuck once it was delivered this often without an acknowledgement.
pub const STUCK_ATTEMPTS: u16 = 4;
/// A message is also stuck once a client has had it for this long. RocketMQ's consumers have the same limit by default.
pub const STUCK_LEASE: Duration = Duration::from_secs(15 * 60);
/// Maximum messages in a report with many deliveries, and maximum ones with a long lease.
pub const STUCK_MESSAGES_MAX: usize = 32;
/// Bytes of a record that are read for its message id and message group.
pub const RECORD_HEAD_BYTES: u32 = 2048;
/// Leases that are scanned at once for stuck messages, while the state machine is locked.
pub const LEASES_AT_ONCE: usize = 4096;
/// Half messages that are scanned at once for the oldest one of each topic, while the state machine is locked.
pub const HALVES_AT_ONCE: usize = 4096;
/// A dead letter is new for this long.
pub const DEAD_LETTER_NEW: Duration = Duration::from_secs(24 * 3600);
/// Maximum new dead letters that are counted in one queue.
pub const NEW_DEAD_LETTERS_MAX: u64 = 1000;
/// Dead letters that one report reads. After that it reads only [`NEW_DEAD_LETTERS_MIN`] of each queue.
pub const DEAD_LETTER_ROWS_MAX: usize = 16 * 1024;
/// Dead letters that it reads in any case in a queue with new ones: other consumer groups must not hide them.
pub const NEW_DEAD_LETTERS_MIN: u64 = 8;
/// A delayed message is overdue if it is not released this long after its due time.
pub const TIMER_LATE: Duration = Duration::from_secs(5);

/// Maximum delayed messages that a salvage has in memory at once.
pub const SALVAGED_TIMERS_AT_ONCE: usize = 1024;

/// Outdated messages of a compacted topic that a pass has in memory, at 48 bytes each.
pub const COMPACTION_FOUND_AT_ONCE: usize = 1 << 19;
/// Minimum pause between two commands of a pass. It is at least as long as the last command took: others are applied meanwhile.
pub const COMPACTION_PAUSE: Duration = Duration::from_millis(2);
/// The time between two passes over a queue is at least this many times the duration of the last one, unless half of its
/// messages are new.
pub const COMPACTION_REST_FACTOR: u32 = 30;

/// Packs that a node writes at once. Each is in memory up to twice: as records, and as an object.
pub const PACKS_AT_ONCE: usize = 2;
/// Records of a pack. Its index is in memory while it is read, at 24 bytes a record.
pub const PACK_RECORDS_MAX: u64 = 1 << 19;
/// Bytes of the log that are searched at once for records of tiered topics.
pub const PACK_SCAN_BYTES: usize = 4 << 20;
/// Records in the indexes of packs that stay in memory, over all packs. The newest index stays in any case.
pub const PACK_INDEX_RECORDS_MAX: usize = 1 << 21;
/// Indexes of packs that a node reads at once. Each has up to [`PACK_RECORDS_MAX`] records.
pub const PACK_INDEXES_AT_ONCE: usize = 8;
/// Neighbouring records are read together, up to this many bytes. A single longer record is read alone.
pub const PACK_READ_BYTES: u64 = 1 << 20;
/// Reads of objects for one request at the same time.
pub const PACK_READS_AT_ONCE: usize = 8;
/// A request to the object store gets more time for its bytes, as if the line carried this many a second: 1 Mbit/s. A pack of
/// 64 MiB gets about ten minutes. After that time, its messages count as late.
pub const OLD_BYTES_PER_S_MIN: u64 = 128 << 10;
/// Stored packs that the leader checks at once for being needed.
pub const PACKS_CHECKED_AT_ONCE: usize = 32;
/// The object of a pack that nothing needs is deleted after this time: replicas that lag still read it.
pub const PACK_DELETE_AFTER: Duration = Duration::from_secs(60 * 60);
/// It is deleted once more after this time, and then forgotten: an earlier leader's upload may have ended late.
pub const PACK_FORGET_AFTER: Duration = Duration::from_secs(24 * 60 * 60);
/// Failed deletions of objects in one pass. A store that refuses all deletions gets only this many requests.
pub const PACK_DELETE_FAILURES_MAX: usize = 32;
/// Packs that one comparison with the object store reads at once.
pub const PACKS_LISTED_AT_ONCE: usize = 1000;
/// Ranges of unreadable offsets that one comparison reports.
pub const TIER_GAPS_MAX: usize = 1000;
/// Consumer groups that are named for each of these ranges.
pub const TIER_GAP_CONSUMERS_MAX: usize = 20;
/// Messages that the search for these ranges checks at once. It leaves a queue after this many messages in a row that are newer
/// than all missing objects.
pub const TIER_GAP_SCAN_MESSAGES: usize = 1 << 18;

/// Queues that retention checks at once, while it locks the state machine.
pub const QUEUES_AT_ONCE: usize = 256;
/// Records that retention checks at once, while it locks the state machine.
pub const PINNED_AT_ONCE: usize = 1024;
/// Blocks of queues that retention sums up at once, while it locks the state machine.
pub const BLOCKS_AT_ONCE: usize = 512;
/// A compacted queue is trimmed to its size limit in parts of at most this fraction of the limit, or in single messages. Retention has
/// up to twice as many parts in memory.
pub const SIZE_PARTS: u64 = 16_384;
/// After a search for pinned records that frees nothing, the next one follows after this many times its duration.
pub const PINNED_REST_FACTOR: u32 = 30;
/// The same on a full disk.
pub const FULL_REST_FACTOR: u32 = 4;
/// Samples from which the live bytes of a long log are estimated, over all queues.
pub const SURVEY_SAMPLES: u64 = 8192;
/// Minimum samples of one queue: a short one can have large messages.
pub const SURVEY_SAMPLES_OF_QUEUE: u64 = 64;
/// Neighbouring messages in a sample.
pub const SURVEY_RUN: u64 = 8;
/// From this usage of a disk on, in percent, even the retries and the steps of consumers are rejected.
pub const COPIES_REFUSED_PERCENT: u8 = 97;
/// Maximum bytes of records that are relocated at once.
pub const RELOCATE_BYTES_AT_ONCE: u64 = 1024 * 1024;
/// Pause after that. Together they allow at most 50 MiB/s.
pub const RELOCATE_PAUSE: Duration = Duration::from_millis(20);

/// An edge that waits at several broker groups has this long to send its receive after a leader reports messages. Then the leader
/// reports them to the next waiting poll.
pub const CALLED_POLL_WAIT: Duration = Duration::from_millis(5);
/// A poll without the turn that has seen claimed messages looks again after this time: the claim may be of its own attempt.
pub const CLAIMED_POLL_WAIT: Duration = Duration::from_millis(250);
/// After its wait, a receive begins no further step this close to its deadline. The rest is for the last step and the answer.
pub const RECEIVE_LAST_STEP: Duration = Duration::from_secs(1);
/// Ended calls that a leader remembers, to refuse their late receives. It forgets the oldest one first.
pub const ENDED_CALLS_MAX: usize = 16 * 1024;
/// A follower waits at most this long for leased records from its own log. Then it asks the leader for them.
pub const OWN_LOG_WAIT_MAX: Duration = Duration::from_millis(500);

/// Leases that the leader scans each second for messages whose last attempt has failed.
pub const EXHAUSTED_SCAN_MAX: usize = 16 * 1024;

/// A node with more committed entries that it has not applied is not ready.
pub const READY_LAG_ENTRIES_MAX: u64 = 10_000;

/// A catalog is outdated after it has lacked committed changes for this long, while no leader of `meta` reached the node.
pub const CATALOG_BEHIND_MAX: Duration = Duration::from_secs(3);
/// Interval between two checks of that.
pub const CATALOG_LOOK_EVERY: Duration = Duration::from_millis(250);
/// Time for a peer to answer in such a check.
pub const CATALOG_PEER_WAIT: Duration = Duration::from_secs(1);
/// Time for a leader to say whether it has a quorum, in a check of readiness. Probes and gateways wait for that check.
pub const READY_LEADER_WAIT: Duration = Duration::from_millis(200);

/// A raise of the feature level is announced and proposed within this time.
pub const RAISE_WAIT_MAX: Duration = Duration::from_secs(10);
/// A node waits at least this long for an announced raise, before it lets older versions start again.
pub const RAISE_AWAITED: Duration = Duration::from_secs(15);

/// A pull or a heartbeat waits this long until the catalog knows that its consumer group reads. The next one tries again.
pub const READ_NOTE_WAIT: Duration = Duration::from_secs(1);

/// One command of `meta` notes at most this many subscriptions. The next round of retention notes the others.
pub const SUBSCRIPTION_NOTES_AT_ONCE: usize = 4096;

/// A leader changes at most this many starts of subscribers without a cursor in one round. The next round changes the others.
pub const KEPT_STARTS_AT_ONCE: usize = 1024;
