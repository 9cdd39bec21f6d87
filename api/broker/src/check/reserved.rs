//! Names of topics and consumer groups that the protocol reserves.

/// Topics that a user may not create or send to.
pub const TOPIC_NAMES: [&str; 10] = [
    "TBW102",
    "SCHEDULE_TOPIC_XXXX",
    "BenchmarkTest",
    "RMQ_SYS_TRANS_HALF_TOPIC",
    "RMQ_SYS_TRACE_TOPIC",
    "RMQ_SYS_TRANS_OP_HALF_TOPIC",
    "TRANS_CHECK_MAX_TIME_TOPIC",
    "SELF_TEST_TOPIC",
    "OFFSET_MOVED_EVENT",
    "CHECKPOINT_TOPIC",
];

/// Prefix of other system topics' names.
pub const TOPIC_PREFIX: &str = "rmq_sys_";
/// Prefix of system consumer groups' names.
pub const GROUP_PREFIX: &str = "CID_RMQ_SYS_";
