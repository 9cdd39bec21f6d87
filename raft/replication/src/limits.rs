//! The limits of this crate (rule R9).

use std::time::Duration;

use machine::limits::{FRAME_BODY_BYTES_MAX, PULL_BYTES_MAX, RECEIVE_SCAN_MAX};

/// A frame is closed when its commands reach this size. A larger command has a frame of its own.
pub const FRAME_BYTES_TARGET: usize = 256 * 1024;
/// Maximum size of a command: a message of 4 MiB with its properties, and some room.
pub const COMMAND_BYTES_MAX: usize = 6 * 1024 * 1024;
/// The commands of a request go to the log together, in pieces of at most this size. A longer command is alone in its
/// piece.
pub const PIECE_BYTES_MAX: usize = 128 * 1024;
/// Maximum frames in flight before a frame must be full to be proposed.
pub const FRAMES_IN_FLIGHT_EAGER: usize = 2;
/// Maximum frames of a Raft group in flight.
pub const FRAMES_IN_FLIGHT_MAX: usize = 32;
/// Acknowledgements wait this long for another command to share their frame. A timer ends up to a millisecond late, so they wait
/// for about 2 ms.
pub const RIDE_WAIT: Duration = Duration::from_millis(1);
/// They wait only if the last send is at most this old. The time includes the commit and the delivery of that send.
pub const RIDE_SEND_AGE_MAX: Duration = Duration::from_millis(10);
/// Acknowledgements of more leases than this are worth a frame of their own.
pub const RIDE_LEASES_MAX: usize = 128;
/// After waits in vain, at most this number of frames with acknowledgements is proposed at once before the next wait.
pub const RIDE_SKIPS_MAX: u32 = 63;
/// Maximum consumer groups, and maximum topics, of which a leader remembers whether they wait for acknowledgements.
pub const RIDE_REMEMBERED_MAX: usize = 1 << 14;
/// Maximum pieces that wait for the proposer of a Raft group. More are rejected as overload.
pub const PROPOSALS_QUEUED_MAX: usize = 16 * 1024;
/// The longest election timeout, in percent of the shortest. openraft also uses the longest timeout as the leader's
/// lease, during which followers do not vote for another node. So a silent leader is replaced after the longest
/// timeout plus a random one. If the timeouts of two followers end within the duration of a vote (a network round
/// trip and a sync: about 10 ms), they can split the votes and must wait for another timeout. So timeouts must
/// differ. But every larger difference delays such a failover twice.
pub const ELECTION_SPREAD_PERCENT: u64 = 150;
/// The shortest time without a sync that counts as a stall, even with a short election timeout. A transfer of the
/// leadership takes about ten milliseconds. Waiting only avoids needless transfers: on a busy machine a healthy disk
/// sometimes needs 100 to 200 ms for a sync.
pub const LOG_STALL_MIN: Duration = Duration::from_millis(400);
/// Maximum appends in flight to one follower.
pub const APPENDS_IN_FLIGHT_MAX: usize = 32;
/// Maximum time for which a leader holds an append without entries back. A follower of a broker group learns of a commit
/// that much later if no entry follows. A shorter time would cost more timers.
pub const COMMIT_HELD_MAX: Duration = Duration::from_millis(20);
/// Timeout for a follower's answer to an append. It is then sent again.
pub const APPEND_ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);
/// Minimum timeout of a call to a peer.
pub const PEER_RPC_WAIT_MIN: Duration = Duration::from_millis(500);
/// Maximum bytes of frames in one append.
pub const REPLICATE_BYTES_MAX: usize = 1024 * 1024;
/// Maximum bytes of frames in one read of the log.
pub const READ_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Pause before a read of the log is repeated because the process had too many open files, or no memory.
pub const READ_REPEAT_PAUSE: Duration = Duration::from_millis(100);
/// Maximum repeats of such a read. After that the node stops.
pub const READ_REPEATS_MAX: usize = 100;
/// Size of HTTP/2 frames between peers. Each is one write, so a frame of the log should fit.
pub const PEER_HTTP2_FRAME_BYTES: u32 = 512 * 1024;
/// Maximum calls that a peer cancels before this node accepts them. With more, HTTP/2 closes the connection, which the calls of
/// all Raft groups share. If this process was paused, it gets the calls and their ends together.
pub const PEER_CANCELLED_CALLS_MAX: usize = 16 * 1024;
/// Maximum size of a message between peers.
pub const PEER_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum messages that a leader reads for a SQL filter in one step.
pub const SQL_SCAN_RECORDS_MAX: usize = 512;
/// Maximum bytes that it reads in one step. The last message may exceed them.
pub const SQL_SCAN_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Old messages of a queue that a step names for the next one, if packs have their records.
pub const SQL_OLD_AT_ONCE: usize = 256;
/// Minimum share of each queue in one step.
pub const SQL_SCAN_SHARE_MIN: usize = 16;
/// After a SQL filter has skipped this number of messages, its progress is written to the log.
pub const SQL_SKIPPED_MAX: u64 = 1024;
/// Maximum ranges with SQL verdicts (by consumer group, queue and filter) that a broker group remembers.
pub const SQL_RANGES_MAX: usize = 1 << 14;

/// Maximum size of a part of a snapshot: bytes of a file, or of frames. A single longer frame is sent alone.
pub const SNAPSHOT_PART_BYTES_MAX: usize = 1024 * 1024;
/// Maximum parts of one snapshot in flight.
pub const SNAPSHOT_PARTS_IN_FLIGHT_MAX: usize = 8;
/// Maximum files in a snapshot.
pub const SNAPSHOT_FILES_MAX: usize = 1 << 20;
/// Timeout for a receiver to accept a part of a snapshot.
pub const SNAPSHOT_PART_WAIT_MAX: Duration = Duration::from_secs(30);
/// Minimum timeout for a receiver to install a complete snapshot.
pub const SNAPSHOT_INSTALL_WAIT_MIN: Duration = Duration::from_secs(300);
/// A large snapshot gets more time: the receiver reads at least this number of bytes per second.
pub const SNAPSHOT_INSTALL_BYTES_PER_S_MIN: u64 = 20 << 20;
/// Pause before a rejected snapshot is sent again.
pub const SNAPSHOT_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Counters of dead letters of one broker group, by topic and consumer group. A power of two.
pub const DEAD_LETTER_COUNTS: usize = 4096;
/// Counters of transactions of one broker group, by topic. A power of two.
pub const TRANSACTION_COUNTS: usize = 1024;

/// With more clients than this, the silent ones are removed from the list of those that are alive.
pub const CLIENTS_KEPT_MAX: usize = 100_000;
/// Maximum clients in this list. Leases of further ones are not renewed by themselves.
pub const CLIENTS_MAX: usize = 1_000_000;

/// Connections that a node opens to a silent peer, before the peer's machine counts as lost.
pub const KNOCKS_MAX: u32 = 4;
/// How often it tries that during one silence. By then Raft's own timeouts have ended.
pub const SILENCES_EXAMINED_MAX: u32 = 6;

/// Names of peers whose addresses a process remembers.
pub const NAMES_MAX: usize = 1024;
/// Minimum time between two lookups of a name.
pub const LOOKUP_PAUSE: Duration = Duration::from_millis(100);
/// The address that a peer has told is tried for this time. The DNS of Kubernetes keeps an earlier one for 30 s.
pub const TOLD_ADDRESS_FOR: Duration = Duration::from_secs(60);
/// A lookup that takes this long is logged. A resolver waits at least a second for a silent name server.
pub const LOOKUP_SLOW: Duration = Duration::from_millis(900);

/// Timeout of a handshake between nodes.
pub const PEER_HANDSHAKE_WAIT_MAX: Duration = Duration::from_secs(3);
/// Maximum handshakes in flight. Beyond that the oldest one is cancelled.
pub const PEER_HANDSHAKES_MAX: usize = 128;
/// Pause after a failed accept.
pub const PEER_ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between two log lines about rejected peers.
pub const PEER_REFUSAL_TOLD_EVERY: Duration = Duration::from_secs(5);

/// Each side of a framed connection sends a byte this often, to show that it lives.
pub const FRAMED_ALIVE_EVERY: Duration = Duration::from_millis(1500);
/// A framed connection is closed after this many of these intervals without a byte.
pub const FRAMED_SILENT_TICKS_MAX: u32 = 3;
/// The side that answers sends that byte this often while it owes an answer.
pub const FRAMED_BUSY_EVERY: Duration = Duration::from_millis(100);
/// The caller then looks for bytes this many times within the timeout of a call.
pub const FRAMED_TICKS_PER_WAIT: u32 = 5;
/// After this many looks without a byte it tries a new connection. If that one works, it waits as long again.
pub const FRAMED_QUIET_TICKS_MAX: u32 = 3;
/// Minimum time between two attempts of a caller to open one.
pub const FRAMED_DIAL_EVERY: Duration = Duration::from_secs(5);
/// Maximum size of its hello.
pub const FRAMED_HELLO_BYTES_MAX: usize = 1024;
/// Maximum messages that wait in each of its directions.
pub const FRAMED_QUEUED_MAX: usize = 2 * APPENDS_IN_FLIGHT_MAX;
/// Maximum messages in one write.
pub const FRAMED_WRITTEN_AT_ONCE_MAX: usize = 16;

/// On a connection of gRPC, a caller sends a probe after this many looks without a byte. After as many more it tries a new one.
pub const LANE_QUIET_TICKS_MAX: u32 = 2;
/// It waits one more look for each of these amounts that it has written in one go. That is a network of 1.3 Mbit/s.
pub const LANE_BYTES_PER_TICK_MIN: usize = 16 * 1024;

/// How often a node saves the time of its clock.
pub const CLOCK_SAVED_EVERY: Duration = Duration::from_secs(30);
/// A step of the clock into the future is doubted from this length on.
pub const JUMP_MIN_MS: u64 = 10 * 60_000;
/// How long it is doubted: time to correct the wall clocks, or to read the messages that waited.
pub const JUMP_DOUBTED_MS: u64 = 24 * 3_600_000;
/// Maximum number of jumps that a clock keeps. Jumps do not overlap, so all jumps in doubt fit within this limit.
pub const JUMPS_MAX: usize = (JUMP_DOUBTED_MS / JUMP_MIN_MS) as usize + 1;
/// A new node takes the jumps in doubt from its peers for this time after it has met the first one. By then it knows all live ones.
pub const JUMP_LEARNED_FOR: Duration = Duration::from_secs(60);
/// Maximum time that the first frame waits for a peer's clock, after a start with a doubtful time.
pub const CLOCK_COMPARED_WITHIN: Duration = Duration::from_secs(3);
/// After all clocks were set, they ignore each other for this time. It is longer than a reading is used.
pub const CLOCK_SET_ALONE_FOR: Duration = Duration::from_secs(10);
/// After a clock has taken back a jump, its node takes the jump out of the logs that it leads within this time.
pub const CLOCK_RETURNED_FOR: Duration = Duration::from_secs(300);

const _: () =
    assert!(FRAMED_BUSY_EVERY.as_millis() * FRAMED_TICKS_PER_WAIT as u128 <= PEER_RPC_WAIT_MIN.as_millis());
const _: () = assert!(CLIENTS_KEPT_MAX < CLIENTS_MAX);
const _: () = assert!(PULL_BYTES_MAX + COMMAND_BYTES_MAX < PEER_MESSAGE_BYTES_MAX);
const _: () = assert!(SQL_SKIPPED_MAX as usize <= RECEIVE_SCAN_MAX);
const _: () = assert!(SQL_SCAN_SHARE_MIN <= SQL_SCAN_RECORDS_MAX);
const _: () = assert!(COMMAND_BYTES_MAX > FRAME_BYTES_TARGET);
const _: () = assert!(PIECE_BYTES_MAX <= FRAME_BYTES_TARGET / 2);
const _: () = assert!(COMMAND_BYTES_MAX < PEER_MESSAGE_BYTES_MAX / 4);
const _: () = assert!(REPLICATE_BYTES_MAX >= FRAME_BYTES_TARGET);
const _: () = assert!(FRAMES_IN_FLIGHT_EAGER < FRAMES_IN_FLIGHT_MAX);
const _: () = assert!(SNAPSHOT_PART_BYTES_MAX + FRAME_BODY_BYTES_MAX < PEER_MESSAGE_BYTES_MAX);
