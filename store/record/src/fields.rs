//! Reads the fields of a record of any version, without copying them.

use super::RecordError;
use crate::coding::{Reader, put_bytes, put_varint};

/// A reader whose errors name the missing part.
pub(super) struct Fields<'a> {
    pub reader: Reader<'a>,
    length: usize,
}

impl<'a> Fields<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8]) -> Fields<'a> {
        Fields { reader: Reader::new(bytes), length: bytes.len() }
    }

    #[inline]
    pub(super) fn need<T>(
        &mut self,
        what: &'static str,
        read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
    ) -> Result<T, RecordError> {
        read(&mut self.reader).ok_or(RecordError::Truncated { what, at: self.length })
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], RecordError> {
        self.need(what, |reader| reader.take(N)?.try_into().ok())
    }

    pub(super) fn text(&mut self, what: &'static str) -> Result<&'a str, RecordError> {
        str::from_utf8(self.need(what, Reader::bytes)?).map_err(|_| RecordError::Malformed { what })
    }

    pub(super) fn text_if(
        &mut self,
        is_there: bool,
        what: &'static str,
    ) -> Result<Option<&'a str>, RecordError> {
        is_there.then(|| self.text(what)).transpose()
    }

    pub(super) fn keys(&mut self) -> Result<Texts<'a>, RecordError> {
        self.list("the number of keys", &["key"])
    }

    pub(super) fn properties(&mut self) -> Result<Texts<'a>, RecordError> {
        self.list("the number of properties", &["property name", "property value"])
    }

    /// A count, and as many items. Each item has one text for each of the `parts`.
    fn list(&mut self, count: &'static str, parts: &[&'static str]) -> Result<Texts<'a>, RecordError> {
        let count = self.need(count, Reader::varint)?;
        let rest = self.reader.rest();
        for _ in 0..count {
            parts.iter().try_for_each(|what| self.text(what).map(drop))?;
        }
        Ok(Texts(&rest[..rest.len() - self.reader.rest().len()]))
    }
}

/// Texts of a record that follow each other.
#[derive(Clone, Copy, Debug, Default)]
pub struct Texts<'a>(&'a [u8]);

impl<'a> Texts<'a> {
    /// The texts as names and values.
    pub fn pairs(mut self) -> impl Iterator<Item = (&'a str, &'a str)> + Clone {
        std::iter::from_fn(move || self.next().zip(self.next()))
    }
}

impl<'a> Iterator for Texts<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let mut reader = Reader::new(self.0);
        let text = reader.bytes()?;
        self.0 = reader.rest();
        Some(str::from_utf8(text).expect("checked when the list was read"))
    }
}

pub(super) fn put_keys(out: &mut Vec<u8>, keys: &[String]) {
    put_varint(out, keys.len() as u64);
    keys.iter().for_each(|key| put_bytes(out, key.as_bytes()));
}

pub(super) fn put_properties(out: &mut Vec<u8>, properties: &[(String, String)]) {
    put_varint(out, properties.len() as u64);
    for (name, value) in properties {
        put_bytes(out, name.as_bytes());
        put_bytes(out, value.as_bytes());
    }
}
