//! Recognizes a filter of tags that is probably mistyped.

/// The warning for a filter with a single `|`. Such a filter must stay valid: producers of RocketMQ 4 can send a tag with `|`.
pub fn filter_warning(filter: &str) -> Option<&'static str> {
    filter.split("||").any(|tag| tag.contains('|')).then_some(
        "a single | in a filter is part of a tag: separate tags with ||. A consumer group skips all messages that do not match",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_bar_gets_a_warning() {
        for filter in ["a|b", "a||b | c", "a|||b"] {
            assert!(filter_warning(filter).is_some(), "{filter}");
        }
        for filter in ["", "*", "a", "a || b||"] {
            assert_eq!(filter_warning(filter), None, "{filter}");
        }
    }
}
