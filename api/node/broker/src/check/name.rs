//! Checks names of topics, consumer groups and users.

use machine::rules::names;

use crate::Fault;
use crate::limits::{MIRROR_NAME_BYTES_MAX, TIMER_KEY_BYTES_MAX};

/// Whether a topic may have this name.
///
/// # Errors
/// [`Fault::IllegalTopic`] with the reason.
pub fn topic(name: &str) -> Result<(), Fault> {
    names::topic_problem(name).map_or(Ok(()), |why| Err(Fault::IllegalTopic(why)))
}

/// Whether a user may have this name.
///
/// # Errors
/// [`Fault::BadRequest`] with the reason.
pub fn user(name: &str) -> Result<(), Fault> {
    names::user_problem(name).map_or(Ok(()), |why| Err(Fault::BadRequest(why)))
}

/// Whether a timer may have this key.
pub fn is_timer_key(key: &str) -> bool {
    (1..=TIMER_KEY_BYTES_MAX).contains(&key.len())
}

/// Whether a mirror may have this name.
///
/// # Errors
/// [`Fault::BadRequest`] with the reason.
pub fn mirror(name: &str) -> Result<(), Fault> {
    let fits = |letter: u8| letter.is_ascii_alphanumeric() || b"_-".contains(&letter);
    match (1..=MIRROR_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(fits) {
        true => Ok(()),
        false => Err(Fault::BadRequest(errors::text!(
            "{name:?} is not a valid name of a mirror: use 1 to {MIRROR_NAME_BYTES_MAX} letters, digits, '_' and '-'"
        ))),
    }
}

/// Whether a consumer group may have this name.
///
/// # Errors
/// [`Fault::IllegalGroup`] with the reason.
pub fn group(name: &str) -> Result<(), Fault> {
    names::group_problem(name).map_or(Ok(()), |why| Err(Fault::IllegalGroup(why)))
}

/// Whether the topic belongs to a consumer group (its dead letters or retries). Such topics may have longer names, and are
/// never created by a client's first use.
pub fn is_system_topic(name: &str) -> bool {
    names::owner(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_checked_against_each_limit() {
        let long = "t".repeat(127);
        for good in ["orders", "a%b|c_d-E9", long.as_str(), &format!("%DLQ%{long}{}", "x".repeat(100))] {
            assert_eq!(topic(good), Ok(()), "{good}");
        }
        let longer = "t".repeat(128);
        for bad in ["", "  ", longer.as_str(), "a b", "ü", "a.b", "TBW102", "rmq_sys_x", &"%DLQ%".repeat(60)]
        {
            assert!(matches!(topic(bad), Err(Fault::IllegalTopic(_))), "{bad}");
        }
    }

    #[test]
    fn groups_are_checked_against_each_limit() {
        assert_eq!(group(&"g".repeat(120)), Ok(()));
        for bad in ["", " ", &"g".repeat(121), "a/b", "CID_RMQ_SYS_x"] {
            assert!(matches!(group(bad), Err(Fault::IllegalGroup(_))), "{bad}");
        }
    }
}
