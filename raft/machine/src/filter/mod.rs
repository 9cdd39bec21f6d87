//! SQL92 filters: a consumer group selects messages by their properties.
//!
//! ```text
//! condition   = conjunction { OR conjunction }
//! conjunction = negation { AND negation }
//! negation    = { NOT } equality
//! equality    = comparison { ( "=" | "<>" ) comparison | IS [ NOT ] NULL }
//! comparison  = operand [ ( "<" | "<=" | ">" | ">=" ) operand
//!                       | [ NOT ] BETWEEN operand AND operand
//!                       | [ NOT ] IN "(" text { "," text } ")"
//!                       | [ NOT ] ( CONTAINS | STARTSWITH | ENDSWITH ) text ]
//! operand     = { "+" | "-" } ( number | property ) | text | TRUE | FALSE | NULL | "(" condition ")"
//! property    = letter { letter | digit }     a letter is one of a-z, A-Z, "_" and "$"
//! number      = integer [ "L" ] | a decimal number with a point or an exponent
//! text        = "'" { any character but "'", or "''" for one } "'"
//! ```
//! Keywords are the same in upper and lower case, properties are not. `--` starts a comment up to the end of the line,
//! `/* */` encloses one.
//!
//! Properties are texts. In a comparison with a number, a property counts as the number that it spells. If it is
//! missing or spells no number, it is *unknown*, and so is every comparison with it. Logic has three values, and a
//! message is delivered only if the filter is true. `TAGS` is the message's tag, `KEYS` are its keys with a space
//! between them, `UNIQ_KEY` is its id, and `__SHARDINGKEY` its message group.
//!
//! The text comes from clients, so everything has a limit (see [`crate::limits`]): its length, its nesting, and the
//! number of steps for one message.

#[cfg(test)]
mod cases;
mod evaluate;
mod lexer;
mod number;
mod parser;
#[cfg(test)]
mod refusals;
mod tree;

use bytes::Bytes;
use store::record::MessageRecord;
use thiserror::Error;

pub use evaluate::Properties;

use tree::{Condition, Truth};

/// A parsed and checked filter.
#[derive(Clone, Debug, PartialEq)]
pub struct SqlFilter {
    condition: Condition,
}

impl SqlFilter {
    /// Parses a filter.
    ///
    /// # Errors
    /// The first error in the text, with its position.
    pub fn parse(text: &str) -> Result<SqlFilter, SqlError> {
        parser::parse(text).map(|condition| SqlFilter { condition })
    }

    /// Whether the message of an encoded record is wanted. A record that cannot be decoded is wanted: the filter must
    /// not hide a damaged message, which is handled later like every other one.
    pub fn wants(&self, record: &Bytes) -> bool {
        MessageRecord::decode(record).map_or(true, |message| self.matches(&message))
    }

    /// Whether a message with these properties is wanted. If the filter is false or unknown for it, it is not.
    pub fn matches(&self, properties: &impl Properties) -> bool {
        self.condition.evaluate(properties) == Truth::True
    }
}

/// The error if a text is not a filter.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("at character {character}: {fault}")]
pub struct SqlError {
    /// Its position, in characters from 1.
    pub character: usize,
    /// The kind of the error.
    pub fault: SqlFault,
}

/// An error in a filter.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SqlFault {
    /// The text is too long.
    #[error("the filter has {bytes} bytes; at most {max} are allowed")]
    TooLong {
        /// Its length.
        bytes: usize,
        /// The maximum length.
        max: usize,
    },
    /// Conditions are nested too deeply.
    #[error("conditions are nested more than {max} levels deep")]
    TooDeep {
        /// The maximum depth.
        max: usize,
    },
    /// The filter has too many parts.
    #[error("the filter has more than {max} parts")]
    TooManyParts {
        /// The maximum number.
        max: usize,
    },
    /// A character that starts no word.
    #[error("unexpected character {0:?}")]
    Character(char),
    /// A text without a closing quote.
    #[error("the text that begins here has no closing '")]
    OpenText,
    /// A comment without an end.
    #[error("the comment that begins here has no closing */")]
    OpenComment,
    /// A word that starts like a number but is none.
    #[error("{0} is not a number")]
    BadNumber(String),
    /// A number that does not fit into 64 bits.
    #[error("{0} is out of range")]
    NumberRange(String),
    /// Another word is expected.
    #[error("expected {expected} here, found {found}")]
    Expected {
        /// The expected words.
        expected: &'static str,
        /// The word in their place.
        found: String,
    },
    /// A number or a text in place of a condition.
    #[error("a {0} is not a condition")]
    NotACondition(&'static str),
    /// Texts and conditions have no order.
    #[error("a {0} cannot be compared with <, <=, >, >= or BETWEEN: only numbers and properties can")]
    NotOrdered(&'static str),
    /// Values of these two kinds are never equal.
    #[error("a {0} cannot be compared with a {1}")]
    Incomparable(&'static str, &'static str),
    /// A comparison with NULL, such as `a = NULL`.
    #[error("nothing equals NULL: write IS NULL or IS NOT NULL")]
    ComparedWithNull,
    /// A range without values, such as `BETWEEN 2 AND 1`.
    #[error("nothing is BETWEEN {0} AND {1}: write the smaller number first")]
    EmptyRange(String, String),
    /// A keyword that needs a property on its left side, such as `IN`.
    #[error("expected a property before {0}, found a {1}")]
    NotAProperty(&'static str, &'static str),
    /// An empty text after `CONTAINS` and similar keywords: every text contains it.
    #[error("the text after {0} is empty")]
    EmptyPart(&'static str),
    /// A sign before a text or a condition, such as `-'x'`.
    #[error("a {0} cannot have a sign")]
    NoSign(&'static str),
}
