//! Reads JSON as leniently as RocketMQ does. Its clients in other languages rely on that.
//!
//! Keys need no quotes, texts can have single quotes, and a comma can end a list. Comments and the zero byte that ends a text of C
//! are skipped. The name of a field can have any case and underscores. A field with `null` is missing. Numbers, texts and truth
//! values stand for each other.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Number, Value};

/// Reads a value.
///
/// # Errors
/// If even a lenient reader finds no such value.
pub fn read<'de, T: Deserialize<'de>>(text: &[u8]) -> Result<T, Error> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    let value = serde_json::from_slice(text).or_else(|_| serde_json::from_slice(&strict(text)))?;
    T::deserialize(Lenient(value))
}

/// The same text in the syntax of JSON.
fn strict(mut rest: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(rest.len() + rest.len() / 4);
    while let Some((&byte, after)) = rest.split_first() {
        let length =
            rest.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"_$-+.".contains(byte)).count();
        rest = match byte {
            b'"' | b'\'' => quoted(byte, after, &mut json),
            0 => after,
            b'/' if after.starts_with(b"/") => behind(after, b"\n"),
            b'/' if after.starts_with(b"*") => behind(&after[1..], b"*/"),
            b',' if matches!(after.trim_ascii_start().first(), Some(b'}' | b']')) => after,
            _ => {
                let (word, after) = rest.split_at(length.max(1));
                let is_key = length > 0 && after.trim_ascii_start().starts_with(b":");
                let quote: &[u8] = if is_key { b"\"" } else { b"" };
                [quote, word, quote].iter().for_each(|part| json.extend_from_slice(part));
                after
            }
        };
    }
    json
}

/// The text after the first `end`. Empty if the text has no `end`.
fn behind<'t>(text: &'t [u8], end: &[u8]) -> &'t [u8] {
    text.windows(end.len()).position(|bytes| bytes == end).map_or(&[], |at| &text[at + end.len()..])
}

/// Appends the text that ends with `quote`, and returns what follows it.
fn quoted<'t>(quote: u8, text: &'t [u8], json: &mut Vec<u8>) -> &'t [u8] {
    json.push(b'"');
    let mut bytes = text.iter();
    while let Some(&byte) = bytes.next() {
        match byte {
            _ if byte == quote => {
                json.push(b'"');
                break;
            }
            b'\\' => match bytes.next() {
                Some(b'\'') => json.push(b'\''),
                escaped => json.extend(b"\\".iter().chain(escaped)),
            },
            b'"' | ..b' ' => json.extend(format!("\\u{byte:04x}").bytes()),
            _ => json.push(byte),
        }
    }
    bytes.as_slice()
}

/// A value that becomes the type that its reader asks for.
struct Lenient(Value);

impl IntoDeserializer<'_, Error> for Lenient {
    type Deserializer = Lenient;

    fn into_deserializer(self) -> Lenient {
        self
    }
}

impl Lenient {
    fn number(self) -> Value {
        let parsed = match &self.0 {
            Value::String(text) if text.is_empty() => Some(0.into()),
            Value::String(text) => text.trim().parse::<Number>().ok(),
            Value::Bool(is) => Some(u8::from(*is).into()),
            Value::Number(number) => Some(number.clone()),
            _ => None,
        };
        let whole = |number: Number| match number.as_f64() {
            Some(float) if number.is_f64() && float.fract() == 0.0 => Number::from(float as i64),
            _ => number,
        };
        parsed.map_or(self.0, |number| Value::Number(whole(number)))
    }
}

fn is_same_name(one: &str, other: &str) -> bool {
    let letters = |name| str::bytes(name).filter(u8::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase());
    letters(one).eq(letters(other))
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.number().$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(all) => visitor
                .visit_seq(SeqDeserializer::new(all.into_iter().filter(|it| !it.is_null()).map(Lenient))),
            Value::Object(all) => {
                let given = all.into_iter().filter(|(_, value)| !value.is_null());
                visitor.visit_map(MapDeserializer::new(
                    given.map(|(key, it)| (Lenient(key.into()), Lenient(it))),
                ))
            }
            plain => plain.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let Value::Object(all) = self.0 else { return self.0.deserialize_map(visitor) };
        let known = all.into_iter().filter_map(|(key, value)| {
            Some(((*fields.iter().find(|field| is_same_name(field, &key))?).to_owned(), value))
        });
        Lenient(Value::Object(known.collect())).deserialize_any(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.0 {
            Value::String(text) if text.eq_ignore_ascii_case("true") => visitor.visit_bool(true),
            Value::String(text) if text.eq_ignore_ascii_case("false") => visitor.visit_bool(false),
            _ => match self.number() {
                Value::Number(number) => visitor.visit_bool(number.as_i64() == Some(1)),
                other => other.deserialize_bool(visitor),
            },
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            plain @ (Value::Number(_) | Value::Bool(_)) => visitor.visit_string(plain.to_string()),
            other => other.deserialize_string(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    numbers!(deserialize_i32 deserialize_i64 deserialize_u32 deserialize_u64 deserialize_f64);

    forward_to_deserialize_any! {
        i8 i16 u8 u16 f32 char bytes byte_buf unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Sample {
        sub_version: i64,
        name: String,
        is_on: bool,
        offsets: BTreeMap<u32, i64>,
        parts: Vec<Sample>,
    }

    #[test]
    fn every_spelling_gives_the_same_value() {
        let part = Sample { name: "it's \"7\",}".to_owned(), ..Sample::default() };
        let expected = Sample {
            sub_version: 17,
            name: "7".to_owned(),
            is_on: true,
            offsets: [(0, -5)].into(),
            parts: vec![part],
        };
        for text in [
            r#"{"subVersion":17,"name":"7","isOn":true,"offsets":{"0":-5},"parts":[{"name":"it's \"7\",}"}]}"#,
            r#"{"subVersion":"17","name":7,"isOn":"True","offsets":{0:"-5"},"parts":[null,{"name":"it's \"7\",}","parts":null}]}"#,
            r#"{SubVersion: 17.0, name: '7', is_on: 1, offsets: {0: -5,}, parts: [{Name: 'it\'s "7",}'},], other: [1]}"#,
            "{/* a */ subVersion: 17, // b\n name: 7, isOn: 1, offsets: {0: -5}, parts: [{name: 'it\\'s \"7\",}'}]}\0",
        ] {
            assert_eq!(read::<Sample>(text.as_bytes()).as_ref().ok(), Some(&expected), "{text}");
        }
    }

    #[test]
    fn a_value_without_a_meaning_is_an_error() {
        for text in [
            "",
            "[]",
            "{",
            r#"{"name":"open"#,
            r#"{"subVersion":"x"}"#,
            r#"{"subVersion":1.5}"#,
            r#"{"isOn":[]}"#,
            "{'name':'\\",
        ] {
            assert!(read::<Sample>(text.as_bytes()).is_err(), "{text}");
        }
    }
}
