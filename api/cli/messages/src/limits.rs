//! Limits of the commands.

use std::time::Duration;

/// The largest body that a broker accepts.
pub const BODY_BYTES_MAX: u64 = 4 << 20;
/// After this many columns, the notes about a file name no further ones that are sent as properties.
pub const NOTED_PROPERTIES_MAX: usize = 16;
/// Maximum messages in one receive or pull.
pub const READ_BATCH_MAX: usize = 1_024;
/// Messages in the first one. A broker gives more only within 4 MiB.
pub const READ_BATCH_FIRST: usize = 32;
/// A receive asks for more than the one before only if that one's messages were handled within this part of their lease.
pub const QUICK_PART_OF_LEASE: u32 = 32;
/// The same signal within this time is a copy: `timeout` and `npm` pass on a signal that the whole process group has got.
pub const SIGNAL_COPY_WITHIN: Duration = Duration::from_millis(500);
/// How long a poll can continue after a signal. Its own answer is the surest list of its leases, and comes quickly if messages wait.
pub const INTERRUPTED_POLL_WAIT: Duration = Duration::from_millis(500);
/// Maximum time at the end of a receive for an acknowledgement, the repeat of a poll, or the next release. Older nodes wait 5 s in
/// each empty poll.
pub const INTERRUPTED_CALL_WAIT: Duration = Duration::from_secs(8);
/// How long `--no-ack` waits after a signal for its output to take the rest of a message.
pub const INTERRUPTED_PRINT_WAIT: Duration = Duration::from_secs(2);
/// The grace of a receive without `--exec` after a signal. It is long, because `--no-ack` may have many messages to release.
pub const RECEIVE_GRACE: Duration = Duration::from_secs(50);
/// Maximum time from the end of a grace, or from a second signal, to the end of the process. It includes the release of the jobs.
pub const END_AFTER_GRACE_WITHIN: Duration = Duration::from_secs(10);
/// Maximum concurrent calls that release messages at the end of a receive.
pub const RELEASES_AT_ONCE: usize = 64;
/// Maximum concurrent calls that extend the leases of unacknowledged messages.
pub const EXTENSIONS_AT_ONCE: usize = 64;
/// Such a lease is extended after this part of its time.
pub const EXTEND_AFTER_PART_OF_LEASE: u32 = 3;
/// Pause between a failed call of a receive and its next attempt.
pub const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);
/// Repeats of a poll without a wait after it has lost its node. They are few: a user wants to know at once that no node answers.
pub const LOST_POLL_REPEATS_MAX: usize = 3;
/// A node that stops refuses a poll within this time. A later refusal has waited for a leader in vain, and so would its repeat.
pub const PROMPT_REFUSAL: Duration = Duration::from_secs(2);
/// How long `--wait 0s` repeats a poll that the broker could not finish in time. A silent leader causes the same error.
pub const UNFINISHED_POLL_REPEATED_WITHIN: Duration = Duration::from_secs(30);
/// About the memory of a message beside its body.
pub const MESSAGE_OVERHEAD_BYTES: usize = 1 << 10;
/// Maximum messages in one call of `send`.
pub const SEND_BATCH_MAX: usize = 32;
/// Maximum bytes of bodies in one call of `send`. A larger body is sent alone.
pub const SEND_BATCH_BYTES_MAX: usize = 128 << 10;
/// A due time at most this long ago means "now", and gets no warning. A script may round the time down to the minute.
pub const DUE_AGO_MS_MAX: i64 = 120_000;
/// Maximum messages of a send that acknowledges. They go in one call, with at most [`BODY_BYTES_MAX`] of bodies.
pub const ACKNOWLEDGING_MESSAGES_MAX: usize = 4_096;
/// Maximum messages of a file in one call. A broker names the queues of no more than these.
pub const FILE_BATCH_MAX: usize = 256;
/// Maximum size of a line in a file of messages, and of a CSV row. JSON needs up to six bytes for a byte of the body.
pub const LINE_BYTES_MAX: usize = 32 << 20;
/// Maximum values of a CSV row, and fields of a JSON object.
pub const COLUMNS_MAX: usize = 65_536;
/// Maximum size of a value that is not the body. A broker accepts 32 KiB of keys and properties, which JSON can make nine
/// times as long.
pub const LABEL_BYTES_MAX: usize = 512 << 10;
/// Maximum bytes of messages that are read from a file, and wait for their call.
pub const READ_AHEAD_BYTES_MAX: usize = 8 << 20;
/// Maximum bytes of bodies that are read from the queues of a topic, and wait for their turn.
pub const MERGE_BYTES_MAX: usize = 128 << 20;
/// Maximum delayed messages of an export. It keeps a hash of each one in memory.
pub const EXPORT_DELAYED_MAX: usize = 10_000_000;
/// Maximum passes of an export over a compacted topic.
pub const EXPORT_PASSES_MAX: usize = 100;
/// An export compares the order within this many message groups. With more, it starts again, and can overlook a wrong order.
pub const EXPORT_MESSAGE_GROUPS_MAX: usize = 1_000_000;
/// An import knows at least this many of its latest ids, and at most twice as many.
pub const IMPORT_IDS_MAX: usize = if cfg!(test) { 4 } else { 3_000_000 };
/// Maximum size of the state file of an import.
pub const IMPORT_STATE_BYTES_MAX: u64 = if cfg!(test) { 1 << 10 } else { 16 << 20 };
/// Maximum dead letters to retry, resend or discard in one call.
pub const DEAD_LETTERS_AT_ONCE: usize = 500;

/// Maximum commands that `receive --exec` runs at the same time.
pub const EXEC_CONCURRENCY_MAX: i64 = 1_024;
/// Maximum open files of a job: the pipes and handles of its command and its guard.
pub const EXEC_FILES_PER_JOB: u64 = 10;
/// Open files that the worker keeps for its connections.
pub const EXEC_OWN_FILES: u64 = 128;
/// The worker ends if its command has ended only with status 126 or 127, for this many different jobs.
pub const EXEC_UNSTARTED_JOBS_MAX: usize = 3;
/// Maximum bytes of a program's `#!` line that the worker reads. Linux has the same limit.
pub const EXEC_FIRST_LINE_BYTES_MAX: u64 = 256;
/// Maximum bytes that it reads from a command at once.
pub const EXEC_CHUNK_BYTES: usize = 64 << 10;
/// Maximum bytes that a command can print after its output was lost, unless the worker has got a signal.
pub const EXEC_DISCARDED_BYTES_MAX: u64 = 4 << 20;
/// Maximum time that the worker waits for a killed process that it has started.
pub const EXEC_KILLED_WAIT: Duration = Duration::from_secs(5);
/// Pause between two looks for the killed orphans of a job.
pub const EXEC_REAP_PAUSE: Duration = Duration::from_millis(100);
/// Maximum time to give jobs back after a second signal.
pub const EXEC_GIVE_BACK_WITHIN: Duration = Duration::from_secs(5);
/// The default of `--grace`.
pub const EXEC_GRACE: Duration = Duration::from_secs(25);

/// Maximum time for the sizes, rates and lags of `topic list` and `top`. A node waits two seconds for a silent peer.
pub const FIGURES_TIMEOUT: Duration = Duration::from_secs(3);
/// A node counts the messages of at most this number of topics. In a longer list a missing topic may not be empty.
pub const TOPICS_COUNTED_MAX: usize = 16 * 1024;
/// The shortest and the longest time between two reports of `top`.
pub const TOP_INTERVAL_MIN: Duration = Duration::from_millis(200);
pub const TOP_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// `top` hides its numbers when the next report is this late.
pub const TOP_LATE_AFTER: Duration = Duration::from_secs(2);
/// How long `top --once` waits for unknown numbers. An election takes less.
pub const TOP_ONCE_PATIENCE: Duration = Duration::from_secs(4);
/// Maximum calls for the rates of consumer groups in one report of `top`.
pub const TOP_GROUP_RATES_MAX: usize = 64;
/// The rate of a consumer group is unknown if its newest sample is older. Nodes take one every ten seconds.
pub const TOP_RATE_AGE_MS_MAX: i64 = 25_000;

/// Maximum size of a file of definitions.
pub const DEFINITIONS_BYTES_MAX: u64 = 64 << 20;
/// Maximum topics, consumer groups and users in a file of definitions. Each needs about 1 KiB of memory.
pub const DEFINITIONS_ENTRIES_MAX: usize = 500_000;
/// Maximum commas in a file of definitions. This bounds the items of its lists.
pub const DEFINITIONS_COMMAS_MAX: usize = 2_000_000;
/// TOML that is too large for its parser is parsed in pieces of about this size.
pub const DEFINITIONS_PIECE_BYTES: usize = 64 << 10;
/// Maximum levels of directories with definitions. It ends a loop of symbolic links.
pub const DEFINITIONS_DEPTH_MAX: usize = 8;
/// Maximum problems in an error of `apply`, and maximum names in its question.
pub const DEFINITIONS_LISTED_MAX: usize = 20;
/// Maximum kinds of messages that a question names. It has the sum of the others.
pub const ENDED_LISTED_MAX: usize = 10;
/// Delivery attempts of a consumer group that names none.
pub const ATTEMPTS_DEFAULT: u32 = 16;
