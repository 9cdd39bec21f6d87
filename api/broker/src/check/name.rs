//! Checks names of topics, consumer groups and users.

use crate::Fault;
use crate::check::reserved;
use crate::limits::{
    GROUP_NAME_BYTES_MAX, MIRROR_NAME_BYTES_MAX, SYSTEM_TOPIC_NAME_BYTES_MAX, TOPIC_NAME_BYTES_MAX,
    USER_NAME_BYTES_MAX,
};
use crate::names::{DEAD_LETTERS, RETRIES};

/// Whether a topic may have this name.
///
/// # Errors
/// [`Fault::IllegalTopic`] with the reason.
pub fn topic(name: &str) -> Result<(), Fault> {
    let illegal = |why| Err(Fault::IllegalTopic(why));
    if name.trim().is_empty() {
        return illegal(errors::topic_name_blank());
    }
    let longest = match is_system_topic(name) {
        true => SYSTEM_TOPIC_NAME_BYTES_MAX,
        false => TOPIC_NAME_BYTES_MAX,
    };
    if name.len() > longest {
        let length = name.len();
        return illegal(errors::topic_name_long(length, longest));
    }
    if let Some(odd) = name.chars().find(|letter| !is_name_letter(*letter)) {
        return illegal(errors::topic_name_letter(format_args!("{odd:?}")));
    }
    if reserved::TOPIC_NAMES.contains(&name) || name.starts_with(reserved::TOPIC_PREFIX) {
        return illegal(errors::topic_reserved(name));
    }
    Ok(())
}

/// Whether a user may have this name. It is the access key of its clients, and is sent in a header.
///
/// # Errors
/// [`Fault::BadRequest`] with the reason.
pub fn user(name: &str) -> Result<(), Fault> {
    let fits = |letter: u8| letter.is_ascii_alphanumeric() || b"_-.".contains(&letter);
    let begins = name.bytes().next().is_some_and(|letter| letter.is_ascii_alphanumeric());
    match begins && name.len() <= USER_NAME_BYTES_MAX && name.bytes().all(fits) {
        true => Ok(()),
        false => Err(Fault::BadRequest(errors::user_name(format_args!("{name:?}"), USER_NAME_BYTES_MAX))),
    }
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
    let illegal = |why| Err(Fault::IllegalGroup(why));
    if name.trim().is_empty() {
        return illegal(errors::group_name_blank());
    }
    if name.len() > GROUP_NAME_BYTES_MAX {
        let length = name.len();
        return illegal(errors::group_name_long(length, GROUP_NAME_BYTES_MAX));
    }
    if let Some(odd) = name.chars().find(|letter| !is_name_letter(*letter)) {
        return illegal(errors::group_name_letter(format_args!("{odd:?}")));
    }
    if name.starts_with(reserved::GROUP_PREFIX) {
        return illegal(errors::group_reserved(name));
    }
    Ok(())
}

/// Whether the topic belongs to a consumer group (its dead letters or retries). Such topics may have longer names, and are
/// never created by a client's first use.
pub fn is_system_topic(name: &str) -> bool {
    name.starts_with(DEAD_LETTERS) || name.starts_with(RETRIES)
}

fn is_name_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '%' | '|' | '_' | '-')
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
