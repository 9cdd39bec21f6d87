//! Message filters: tags or SQL92.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use machine::filter::SqlFilter;
use machine::hash::hash64;
use machine::request::Filter;

use crate::Fault;
use crate::limits::{FILTER_TAGS_MAX, FILTER_WARNING_EVERY};

/// A filter as its client wrote it. The default matches all messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expression {
    /// Whether it is SQL92, and not a list of tags.
    pub is_sql: bool,
    /// The text.
    pub text: String,
}

impl Expression {
    /// The number of its kind, in messages between nodes.
    pub fn kind(&self) -> i32 {
        if self.is_sql { 2 } else { 1 }
    }

    /// The filter of a [`kind`](Expression::kind).
    pub fn of_kind(kind: i32, text: &str) -> Expression {
        Expression { is_sql: kind == 2, text: text.to_owned() }
    }

    /// The warning for a filter that is valid, but probably mistyped.
    pub fn warning(&self) -> Option<&'static str> {
        if self.is_sql { None } else { wire::tags::filter_warning(&self.text) }
    }

    /// Logs the [`warning`](Expression::warning) about a consumer's filter. Every poll has the filter, so the lines are limited.
    pub(crate) fn log_warning(&self, topic: &str, group: &str) {
        static LOGGED: Mutex<Option<Instant>> = Mutex::new(None);
        let Some(warning) = self.warning() else { return };
        let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.is_none_or(|at| at.elapsed() >= FILTER_WARNING_EVERY) {
            *logged = Some(Instant::now());
            tracing::warn!(topic, group, "{warning}");
        }
    }
}

/// Parses a filter: tags separated by `||`, each trimmed. An empty text or `*` matches all messages.
///
/// # Errors
/// [`Fault::IllegalFilter`] for no tags, too many tags, or invalid SQL.
pub fn parse(expression: &Expression) -> Result<Filter, Fault> {
    if expression.is_sql {
        return sql(&expression.text);
    }
    let text = expression.text.trim();
    if text.is_empty() || text == "*" {
        return Ok(Filter::All);
    }
    let mut hashes: Vec<u64> = text
        .split("||")
        .map(str::trim)
        .filter(|tag| !tag.is_empty())
        .map(|tag| hash64(tag.as_bytes()))
        .collect();
    if hashes.is_empty() {
        return Err(Fault::IllegalFilter(errors::text!("the filter {text:?} names no tag")));
    }
    if hashes.len() > FILTER_TAGS_MAX {
        let count = hashes.len();
        return Err(Fault::IllegalFilter(errors::text!(
            "the filter names {count} tags; at most {FILTER_TAGS_MAX} are allowed"
        )));
    }
    hashes.sort_unstable();
    hashes.dedup();
    Ok(Filter::AnyOf(hashes))
}

/// Whether a message matches a client's filter. An invalid filter matches all messages.
pub fn lets_through(expression: &Expression, tag_hash: u64, record: &Bytes) -> bool {
    match parse(expression) {
        Ok(Filter::Sql(text)) => SqlFilter::parse(&text).is_ok_and(|filter| filter.wants(record)),
        Ok(Filter::AnyOf(hashes)) => hashes.contains(&tag_hash),
        Ok(Filter::All) | Err(_) => true,
    }
}

/// A filter that matches a message if one of these SQL92 filters does. Among several, the invalid ones are left out. `None` if
/// there is none, or if together they exceed the limits of a filter.
pub fn any_sql(texts: BTreeSet<String>) -> Option<Expression> {
    if texts.len() <= 1 {
        return texts.into_iter().next().map(|text| Expression { is_sql: true, text });
    }
    let valid = texts.iter().filter(|text| SqlFilter::parse(text).is_ok());
    // The line break ends a comment.
    let text = valid.map(|text| format!("({text}\n)")).collect::<Vec<_>>().join(" OR ");
    SqlFilter::parse(&text).is_ok().then_some(Expression { is_sql: true, text })
}

/// Checks a SQL92 filter. It is sent as text, and the leader of each broker group parses it again.
fn sql(text: &str) -> Result<Filter, Fault> {
    match SqlFilter::parse(text) {
        Ok(_) => Ok(Filter::Sql(text.into())),
        Err(error) => Err(Fault::IllegalFilter(errors::text!("the filter is not valid SQL92: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Filter, Fault> {
        parse(&Expression { is_sql: false, text: text.into() })
    }

    fn any(tags: &[&str]) -> Filter {
        let mut hashes: Vec<_> = tags.iter().map(|tag| hash64(tag.as_bytes())).collect();
        hashes.sort_unstable();
        Filter::AnyOf(hashes)
    }

    #[test]
    fn nothing_or_a_star_is_all() {
        assert_eq!(parse(&Expression::default()), Ok(Filter::All));
        for text in ["", "  ", "*", " * "] {
            assert_eq!(read(text), Ok(Filter::All), "{text:?}");
        }
    }

    #[test]
    fn tags_are_split_and_trimmed_and_stand_once() {
        assert_eq!(read("red"), Ok(any(&["red"])));
        assert_eq!(read(" red||blue || red|| "), Ok(any(&["red", "blue"])));
    }

    #[test]
    fn what_cannot_be_a_filter_is_refused() {
        assert!(matches!(read("||"), Err(Fault::IllegalFilter(_))));
        let many = (0..=FILTER_TAGS_MAX).map(|tag| tag.to_string()).collect::<Vec<_>>().join("||");
        assert!(matches!(read(&many), Err(Fault::IllegalFilter(_))));
    }

    #[test]
    fn sql_is_read_and_errors_say_where() {
        let read = |text: &str| parse(&Expression { is_sql: true, text: text.into() });
        assert_eq!(read("a = 1"), Ok(Filter::Sql("a = 1".into())));
        let Err(Fault::IllegalFilter(sentence)) = read("a >> 1") else { panic!("it is refused") };
        assert_eq!(
            &*sentence,
            "the filter is not valid SQL92: at character 4: expected a property, a number, a text or a \
             condition here, found >"
        );
        assert!(matches!(read(""), Err(Fault::IllegalFilter(_))));
    }
}
