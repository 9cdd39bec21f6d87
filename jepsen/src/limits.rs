//! All limits, timeouts and waiting times of the test suite.

use std::time::Duration;

/// Timeout for opening a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for one attempt of a request at one node.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(2_000);
/// The first pause between two attempts.
pub const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// The longest pause between two attempts.
pub const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// Timeout for all attempts of one send, acknowledgement or lease change. After that its outcome is unknown.
pub const REQUEST_PATIENCE: Duration = Duration::from_millis(5_000);
/// Timeout for all attempts of one receive: a long poll, and the time to find a node that answers.
pub const RECEIVE_PATIENCE: Duration = Duration::from_secs(12);
/// The shortest time for which brokers hold an empty poll.
pub const POLL_WAIT_MIN: Duration = Duration::from_secs(5);
/// The time that a call may take in addition to its long poll.
pub const POLL_MARGIN: Duration = Duration::from_secs(4);
/// The shortest lease that brokers accept.
pub const LEASE_MIN: Duration = Duration::from_secs(10);
/// How long the client library repeats a call. No fault lasts this long, so no send of the library may fail.
pub const LIBRARY_PATIENCE: Duration = Duration::from_secs(300);
/// The library's producers pause while this many jobs wait. On a slow machine the workers would otherwise not finish in time.
pub const LIBRARY_BACKLOG_MAX: usize = 60;
/// Maximum broken promises of the client library in a report.
pub const LIBRARY_DEFECTS_MAX: usize = 10;
/// Maximum size of an answer.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Timeout for one attempt of an admin call.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for all attempts of an admin call.
pub const ADMIN_PATIENCE: Duration = Duration::from_secs(30);
/// Timeout for the digests of a node's tables.
pub const DIGEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the comparison of the replicas' tables is repeated while the replicas are at different entries.
pub const STATES_PATIENCE: Duration = Duration::from_secs(20);
/// The pause between two checks of a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The pause before a broken telemetry stream is opened again.
pub const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// The delay of messages that must not become due during a run.
pub const DELAYED_FAR: Duration = Duration::from_secs(600);
/// Delayed messages of each broker group that become due at the same time while all nodes restart. They are more than a leader
/// releases in one command.
pub const WAITING_PER_GROUP: usize = 600;
/// Timeout for stopping all nodes one after the other, when there are no calls. Messages that become due earlier would be
/// released by the last node.
pub const ALL_STOPPED_WITHIN: Duration = Duration::from_secs(10);
/// The maximum delay between the due time of a message and its storage in its queue, on a machine of usual speed. A leader
/// checks once a second whether it leads; the rest is for the message itself.
pub const RELEASE_LATE_MAX: Duration = Duration::from_secs(2);
/// Maximum unanswered transaction checks.
pub const QUESTIONS_MAX: usize = 1_024;

/// Maximum expired transactions listed for each broker group. The broker's limit is the same.
pub const EXPIRED_MAX: u32 = 256;

/// Timeout for the first leaders of a new cluster.
pub const READY_PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for all replicas to catch up after healing (property 16).
pub const CONVERGENCE_MAX: Duration = Duration::from_secs(60);
/// Timeout for receiving all messages after the last send.
pub const DRAIN_PATIENCE: Duration = Duration::from_secs(120);
/// Maximum length of a node's log line in a report.
pub const LOG_LINE_CHARS_MAX: usize = 400;
/// Minimum operations that must overlap a fault, or the run proves nothing about it.
pub const OPERATIONS_DURING_FAULT_MIN: u64 = 20;
/// Maximum operations of one run; they are kept in memory.
pub const OPERATIONS_MAX: usize = 4_000_000;
/// Maximum length of a name in a directory of Linux.
pub const FILE_NAME_BYTES_MAX: usize = 255;
/// Maximum length of the reason for a failure.
pub const REASON_CHARS_MAX: usize = 160;
/// The size of a large body.
pub const BODY_BYTES_LARGE: usize = 100_000;
/// How long a pull waits for the first message.
pub const PULL_WAIT: Duration = Duration::from_millis(1_000);
/// The size of a node's file system in a namespace: four segments, the tables, and spare room.
pub const IMAGE_BYTES: u64 = 1 << 30;
/// How long the cluster works undisturbed before the first fault.
pub const NEMESIS_START: Duration = Duration::from_millis(1_500);
/// How much longer than planned the faults of a run continue while one of them has not happened. A node may write its first
/// table file only after a minute.
pub const NEMESIS_OVERTIME_MAX: Duration = Duration::from_secs(120);
/// The shortest pause between two faults, in milliseconds.
pub const NEMESIS_PAUSE_MIN_MS: u64 = 800;
/// The longest pause between two faults, in milliseconds.
pub const NEMESIS_PAUSE_MAX_MS: u64 = 3_000;
/// Timeout until all nodes know new topics and consumer groups.
pub const READINESS_OF_TOPICS: Duration = Duration::from_secs(10);
/// How long clients continue after the last fault was healed.
pub const AFTER_HEALING: Duration = Duration::from_millis(2_500);
/// Timeout for the clients to end when they are asked to stop: the longest call, and the rest of a batch.
pub const PROCESSES_PATIENCE: Duration = Duration::from_secs(45);
/// Minimum operations of a run for each second of its length. With fewer, the clients did next to nothing.
pub const OPERATIONS_PER_SECOND_MIN: u64 = 20;
/// Minimum messages for each topic of a run, for each second of its length.
pub const SENDS_PER_SECOND_MIN: u64 = 2;
/// Minimum messages that each consumer group must receive before the final reads.
pub const DELIVERIES_MIN: u64 = 10;
/// How long the cluster works undisturbed before and after each fault of an availability measurement.
pub const AVAILABILITY_STEADY: Duration = Duration::from_millis(1_000);
/// The length of a fault in an availability measurement: longer than the longest gap of interest.
pub const AVAILABILITY_LASTING: Duration = Duration::from_millis(3_500);
/// Maximum attempts to read the terms of a cluster.
pub const TERMS_ASKED_MAX: usize = 30;
/// Maximum unanswered sends of one client in an availability measurement.
pub const SENDS_UNDER_WAY_MAX: usize = 1_024;
/// Timeout for one attempt to change voters: it may include a leadership transfer and a node that catches up.
pub const VOTES_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for all attempts to make a node a learner.
pub const VOTES_TAKEN_PATIENCE: Duration = Duration::from_secs(8);
/// Timeout for all attempts to make it a voter again while faults come and go.
pub const VOTES_GIVEN_PATIENCE: Duration = Duration::from_secs(30);
/// How long a change of voters waits while another client has made nodes learners.
pub const VOTES_TURN_PATIENCE: Duration = Duration::from_secs(60);
/// Timeout until every node reports the voters at the end.
pub const VOTERS_PATIENCE: Duration = Duration::from_secs(15);
/// How long a node may take to stop before it is killed.
pub const STOP_PATIENCE: Duration = Duration::from_secs(20);
/// Timeout for a command of the operator.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node works after an image of its disk was taken, so that the image lacks acknowledged messages.
pub const IMAGE_AGE_MIN: Duration = Duration::from_millis(500);
/// How long a clone that does not end must stay not ready, on a machine of usual speed.
pub const CLONE_WATCHED: Duration = Duration::from_secs(3);
/// The number of messages that the operator sends before it moves a replica.
pub const OPERATOR_MESSAGES: usize = 12;
/// The operator raises a retention to more than this, which is more than the default of the nodes.
pub const RETENTION_RAISED_HOURS: u64 = 1_000;

/// How many times slower than usual the machine is: `LEDGERMQ_SLOW`, at least 1.
pub fn slowness() -> f64 {
    let told: Option<f64> = std::env::var("LEDGERMQ_SLOW").ok().and_then(|text| text.parse().ok());
    told.filter(|slow| slow.is_finite()).map_or(1.0, |slow| slow.max(1.0))
}
