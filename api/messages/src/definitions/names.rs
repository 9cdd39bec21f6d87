//! The names that the broker accepts, and those that it keeps for itself. See `check` for why the rules are repeated here.

use errors::ErrorText;
use machine::catalog::{DEAD_LETTERS_PREFIX, RETRIES_PREFIX};

use crate::limits::{
    GROUP_NAME_BYTES_MAX, SYSTEM_TOPIC_NAME_BYTES_MAX, TOPIC_NAME_BYTES_MAX, USER_NAME_BYTES_MAX,
};

const RESERVED_TOPICS: [&str; 10] = [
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

/// Whether only the broker can create this topic.
pub fn is_reserved_topic(name: &str) -> bool {
    RESERVED_TOPICS.contains(&name) || name.starts_with("rmq_sys_")
}

/// Whether only the broker can create this consumer group.
pub fn is_reserved_group(name: &str) -> bool {
    name.starts_with("CID_RMQ_SYS_")
}

/// The consumer group whose dead letters or retries are in a topic.
pub fn owner(topic: &str) -> Option<&str> {
    topic.strip_prefix(DEAD_LETTERS_PREFIX).or_else(|| topic.strip_prefix(RETRIES_PREFIX))
}

pub fn topic_problem(name: &str) -> Option<ErrorText> {
    let longest = if owner(name).is_some() { SYSTEM_TOPIC_NAME_BYTES_MAX } else { TOPIC_NAME_BYTES_MAX };
    match odd_letter(name) {
        Some(odd) => Some(errors::topic_name_letter(format_args!("{odd:?}"))),
        None if name.is_empty() => Some(errors::topic_name_blank()),
        None if name.len() > longest => Some(errors::topic_name_long(name.len(), longest)),
        None => is_reserved_topic(name).then(|| errors::topic_reserved(name)),
    }
}

pub fn group_problem(name: &str) -> Option<ErrorText> {
    let longest = GROUP_NAME_BYTES_MAX;
    match odd_letter(name) {
        Some(odd) => Some(errors::group_name_letter(format_args!("{odd:?}"))),
        None if name.is_empty() => Some(errors::group_name_blank()),
        None if name.len() > longest => Some(errors::group_name_long(name.len(), longest)),
        None => is_reserved_group(name).then(|| errors::group_reserved(name)),
    }
}

pub fn user_problem(name: &str) -> Option<ErrorText> {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "_-.".contains(letter);
    let begins = name.starts_with(|letter: char| letter.is_ascii_alphanumeric());
    let is_valid = begins && name.len() <= USER_NAME_BYTES_MAX && name.chars().all(fits);
    (!is_valid).then(|| errors::user_name(format_args!("{name:?}"), USER_NAME_BYTES_MAX))
}

fn odd_letter(name: &str) -> Option<char> {
    name.chars().find(|letter| !letter.is_ascii_alphanumeric() && !"%|_-".contains(*letter))
}
