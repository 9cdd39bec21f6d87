//! The layout of messages in the answers of the service `Packed`. It is independent of the records on disk.
//!
//! ```text
//! piece:   u8 version (1) | messages
//! message: u32 queue | u64 offset | u64 stored_ms | u64 born_ms | u16 attempt | u8 type | u8 body encoding
//!          u32 length of the fields | u32 length of the body | fields | body
//! field:   u8 kind | u24 length | content
//! ```
//! Numbers are little endian. A reader skips fields of unknown kinds, so a new field needs no new version.

use std::net::SocketAddrV4;
use std::ops::Range;

use thiserror::Error;

/// The first byte of a piece.
pub const VERSION: u8 = 1;
/// The bytes of a message before its fields.
const HEAD_BYTES: usize = 40;
/// The place of the length of the fields in these bytes.
const FIELDS_LENGTH: Range<usize> = 32..36;
/// Fields of lower kinds are UTF-8.
const FIRST_BINARY_KIND: u8 = 128;

/// The kinds of fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The message id.
    Id = 1,
    /// The tag.
    Tag = 2,
    /// One key.
    Key = 3,
    /// The message group.
    MessageGroup = 4,
    /// The name of a property. A later property replaces an earlier one with the same name.
    PropertyName = 5,
    /// The value for the name before it.
    PropertyValue = 6,
    /// The trace context.
    TraceContext = 7,
    /// The name of the lite topic.
    LiteTopic = 8,
    /// The host that created the message.
    BornHost = 9,
    /// The node that accepted the message.
    StoreHost = 10,
    /// The topic that a dead letter was sent to.
    OriginTopic = 11,
    /// The bytes whose hexadecimal digits are the receipt handle.
    Receipt = 128,
    /// A `u64`: the due time, in milliseconds since 1970.
    DueMs = 129,
    /// A `u32`.
    Priority = 130,
    /// Instead of [`Kind::BornHost`]: an IPv4 address, then the port, big endian.
    BornAddress = 131,
    /// The same instead of [`Kind::StoreHost`].
    StoreAddress = 132,
    /// Empty. The lease follows that of the message before it in the piece, so one receipt can acknowledge both.
    Follows = 133,
}

/// The numbers that every message has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The number of its queue.
    pub queue: u32,
    /// Its offset there.
    pub offset: u64,
    /// When it was stored, in milliseconds since 1970.
    pub stored_ms: u64,
    /// When it was created.
    pub born_ms: u64,
    /// The number of this delivery, from 1.
    pub attempt: u16,
    /// A `MessageType` of RocketMQ 5.
    pub message_type: u8,
    /// An `Encoding` of RocketMQ 5.
    pub body_encoding: u8,
}

/// Adds the fields of a message.
pub struct FieldWriter<'a>(&'a mut Vec<u8>);

impl FieldWriter<'_> {
    /// Adds a field.
    ///
    /// # Panics
    /// If the content has 16 MiB or more. No request can contain such a field.
    #[inline]
    pub fn put(&mut self, kind: Kind, content: &[u8]) {
        assert!(content.len() < 1 << 24, "a field {kind:?} has {} bytes", content.len());
        self.0.extend_from_slice(&((content.len() as u32) << 8 | kind as u32).to_le_bytes());
        self.0.extend_from_slice(content);
    }
}

/// Appends a message to a piece, which may be empty.
pub fn put(piece: &mut Vec<u8>, head: &Head, body: &[u8], fields: impl FnOnce(&mut FieldWriter<'_>)) {
    if piece.is_empty() {
        piece.push(VERSION);
    }
    let start = piece.len();
    piece.extend_from_slice(&head.queue.to_le_bytes());
    for number in [head.offset, head.stored_ms, head.born_ms] {
        piece.extend_from_slice(&number.to_le_bytes());
    }
    piece.extend_from_slice(&head.attempt.to_le_bytes());
    piece.extend_from_slice(&[head.message_type, head.body_encoding, 0, 0, 0, 0]);
    piece.extend_from_slice(&(body.len() as u32).to_le_bytes());
    fields(&mut FieldWriter(piece));
    let length = (piece.len() - start - HEAD_BYTES) as u32;
    piece[start..][FIELDS_LENGTH].copy_from_slice(&length.to_le_bytes());
    piece.extend_from_slice(body);
}

/// Why a piece cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Unreadable {
    /// It has another layout.
    #[error("the packed messages have version {0}; this client reads version {VERSION}")]
    Version(u8),
    /// The message at this byte is cut off, or has a text that is not UTF-8.
    #[error("the packed message at byte {0} is malformed")]
    Malformed(usize),
}

/// A message whose fields are checked. The ranges are in its piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// Its numbers.
    pub head: Head,
    /// The bytes for [`Fields`].
    pub fields: Range<usize>,
    /// Its body.
    pub body: Range<usize>,
}

/// Passes each message of a piece to `take`. It neither allocates nor panics.
///
/// # Errors
/// At the first message that cannot be read.
pub fn read(piece: &[u8], mut take: impl FnMut(Located)) -> Result<(), Unreadable> {
    if let Some(version) = piece.first().filter(|version| **version != VERSION) {
        return Err(Unreadable::Version(*version));
    }
    let mut start = 1;
    while start < piece.len() {
        let message = locate(piece, start).ok_or(Unreadable::Malformed(start))?;
        start = message.body.end;
        take(message);
    }
    Ok(())
}

#[inline]
fn locate(piece: &[u8], start: usize) -> Option<Located> {
    let rest = &mut piece.get(start..)?;
    let head = Head {
        queue: u32::from_le_bytes(next(rest)?),
        offset: u64::from_le_bytes(next(rest)?),
        stored_ms: u64::from_le_bytes(next(rest)?),
        born_ms: u64::from_le_bytes(next(rest)?),
        attempt: u16::from_le_bytes(next(rest)?),
        message_type: u8::from_le_bytes(next(rest)?),
        body_encoding: u8::from_le_bytes(next(rest)?),
    };
    let fields_start = start + HEAD_BYTES;
    let body_start = fields_start.checked_add(u32::from_le_bytes(next(rest)?) as usize)?;
    let end = body_start.checked_add(u32::from_le_bytes(next(rest)?) as usize)?;
    let mut fields = Fields(piece.get(..end)?.get(fields_start..body_start)?);
    let is_valid = |(kind, content): (u8, &[u8])| {
        kind >= FIRST_BINARY_KIND || content.is_ascii() || str::from_utf8(content).is_ok()
    };
    let is_whole = fields.all(is_valid) && fields.0.is_empty();
    is_whole.then_some(Located { head, fields: fields_start..body_start, body: body_start..end })
}

#[inline]
fn next<const BYTES: usize>(rest: &mut &[u8]) -> Option<[u8; BYTES]> {
    let (first, later) = rest.split_first_chunk()?;
    *rest = later;
    Some(*first)
}

/// The fields of a message. It iterates over their kinds and contents.
#[derive(Clone, Debug)]
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = (u8, &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<(u8, &'a [u8])> {
        let (word, rest) = self.0.split_first_chunk()?;
        let (content, rest) = rest.split_at_checked((u32::from_le_bytes(*word) >> 8) as usize)?;
        self.0 = rest;
        Some((word[0], content))
    }
}

impl<'a> Fields<'a> {
    /// The content of the first field of a kind.
    #[inline]
    pub fn bytes(mut self, kind: Kind) -> Option<&'a [u8]> {
        self.find(|field| field.0 == kind as u8).map(|field| field.1)
    }

    /// The same as text.
    #[inline]
    pub fn text(self, kind: Kind) -> Option<&'a str> {
        self.texts(kind).next()
    }

    /// The texts of all fields of a kind.
    pub fn texts(self, kind: Kind) -> impl Iterator<Item = &'a str> {
        self.filter(move |field| field.0 == kind as u8).filter_map(|field| str::from_utf8(field.1).ok())
    }

    /// A host, from the field with its text or the field with its address.
    pub fn host(self, as_text: Kind, as_address: Kind) -> Option<String> {
        if let Some(&[a, b, c, d, high, low]) = self.clone().bytes(as_address) {
            return Some(SocketAddrV4::new([a, b, c, d].into(), u16::from_be_bytes([high, low])).to_string());
        }
        self.text(as_text).map(str::to_owned)
    }

    /// The names and values of the properties.
    pub fn properties(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.clone().texts(Kind::PropertyName).zip(self.texts(Kind::PropertyValue))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::hex::unhex;

    const HEAD: Head = Head {
        queue: 3,
        offset: 77,
        stored_ms: 0x0102,
        born_ms: 0x0304,
        attempt: 2,
        message_type: 1,
        body_encoding: 2,
    };
    /// The example of formats.md.
    const GOLDEN: &str = "01 03000000 4d00000000000000 0201000000000000 0403000000000000 0200 01 02 16000000 02000000 \
                          01020000 6964 05010000 61 06010000 62 80020000 ff00 6869";

    fn golden() -> Vec<u8> {
        unhex(GOLDEN.replace(' ', "").as_bytes()).unwrap()
    }

    fn all(piece: &[u8]) -> Result<Vec<Located>, Unreadable> {
        let mut messages = Vec::new();
        read(piece, |message| messages.push(message)).map(|()| messages)
    }

    #[test]
    fn the_bytes_are_a_format() {
        let mut piece = Vec::new();
        put(&mut piece, &HEAD, b"hi", |fields| {
            fields.put(Kind::Id, b"id");
            fields.put(Kind::PropertyName, b"a");
            fields.put(Kind::PropertyValue, b"b");
            fields.put(Kind::Receipt, &[0xff, 0]);
        });
        assert_eq!(piece, golden());
        assert_eq!(all(&piece), Ok(vec![Located { head: HEAD, fields: 41..63, body: 63..65 }]));
        let fields = || Fields(&piece[41..63]);
        assert_eq!([Kind::Id, Kind::Tag].map(|kind| fields().text(kind)), [Some("id"), None]);
        assert_eq!(fields().properties().collect::<Vec<_>>(), [("a", "b")]);
        assert_eq!(fields().bytes(Kind::Receipt), Some(&[0xff, 0][..]));
    }

    #[test]
    fn a_host_is_a_text_or_an_address() {
        let bytes = unhex(b"0901000068840600007f0000011f91").unwrap();
        assert_eq!(Fields(&bytes).host(Kind::BornHost, Kind::BornAddress).unwrap(), "h");
        assert_eq!(Fields(&bytes).host(Kind::StoreHost, Kind::StoreAddress).unwrap(), "127.0.0.1:8081");
    }

    #[test]
    fn an_unknown_field_is_skipped_and_damage_is_refused() {
        let changed = |at: usize, byte| {
            let mut piece = golden();
            piece[at] = byte;
            all(&piece).map(|messages| messages.len())
        };
        assert_eq!(changed(41, 99), Ok(1));
        assert_eq!(changed(0, 2), Err(Unreadable::Version(2)));
        assert_eq!(changed(45, 0xff), Err(Unreadable::Malformed(1)), "the id is not UTF-8");
        assert_eq!(changed(58, 3), Err(Unreadable::Malformed(1)), "the last field ends in the body");
        for end in 2..golden().len() {
            assert_eq!(all(&golden()[..end]), Err(Unreadable::Malformed(1)), "{end}");
        }
    }

    proptest! {
        #[test]
        fn messages_read_back_and_damaged_ones_never_panic(
            messages in prop::collection::vec((".*", any::<Vec<u8>>()), 1..4),
            damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..6),
        ) {
            let mut piece = Vec::new();
            for (id, body) in &messages {
                put(&mut piece, &HEAD, body, |fields| fields.put(Kind::Id, id.as_bytes()));
            }
            let contents = |piece: &[u8]| {
                let id = |it: &Located| Fields(&piece[it.fields.clone()]).text(Kind::Id).unwrap_or_default().to_owned();
                all(piece).map(|all| all.iter().map(|it| (id(it), piece[it.body.clone()].to_vec())).collect::<Vec<_>>())
            };
            prop_assert_eq!(contents(&piece), Ok(messages));
            for (at, byte) in damage {
                *at.get_mut(&mut piece) = byte;
                let _ = contents(&piece);
            }
        }
    }
}
