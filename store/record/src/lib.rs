//! The encoded form of a message in the log. The edge writes it once, and it never changes.
//!
//! Every version begins with the same 8 bytes: `u8 version | u24 flags | u32 CRC32C of all other bytes`, and ends with the body.
//!
//! The client library reads records, too. So it cannot get a new version until it asks for one: see [`MessageRecord::for_reader`].

pub mod coding;
mod fields;
mod packed;
mod version1;
mod version2;

use bytes::Bytes;
use thiserror::Error;

use fields::Fields;
pub use fields::Texts;
pub use packed::{Host, Text};

use crate::coding::Reader;

/// Version, flags and checksum. In version 2 the message id follows, as 16 bytes if it has the usual form.
pub const HEADER_BYTES: usize = 8;
/// The property of a half message of RocketMQ 4 with the producer group that ends its transaction.
const PRODUCER_GROUP: &str = "PGROUP";
/// Space for the header, the numbers, and the lengths of all texts that are in no list.
const FIXED_BYTES: usize = 64;
/// Space for the length of a key, or of a property's name or value.
const LENGTH_BYTES: usize = 3;
/// `crc_fast` has a plain loop for inputs up to this length. For longer ones it first computes constants, at every call.
const CRC_STEP_BYTES: usize = 256;
/// A record up to this length is checked in steps, to avoid those constants.
const CRC_STEPPED_BYTES_MAX: usize = 3 * CRC_STEP_BYTES;

/// A layout of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordVersion {
    /// Every version of LedgerMQ can read it.
    First = 1,
    /// Shorter, and with room for more fields.
    Second = 2,
}

/// The encoding of the body. The broker never decodes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BodyEncoding {
    /// Not encoded.
    #[default]
    Identity,
    /// Compressed by the producer.
    Gzip,
}

/// Everything that the producer sent about a message, and its origin. Values that depend on a delivery (offset,
/// attempt, receipt) are not here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageRecord {
    /// The topic's name. For a dead letter, the original topic.
    pub topic: String,
    /// The message id, as given by the client.
    pub message_id: String,
    /// The tag.
    pub tag: Option<String>,
    /// The keys, in the client's order.
    pub keys: Vec<String>,
    /// The message group, for ordered delivery.
    pub message_group: Option<String>,
    /// User properties, in ascending order of their names.
    pub properties: Vec<(String, String)>,
    /// The trace context (W3C), if the client sent one.
    pub trace_context: Option<String>,
    /// When it is due, in milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// Whether it was sent within a transaction.
    pub half: bool,
    /// Its priority.
    pub priority: Option<u32>,
    /// The name of its lite topic within the topic.
    pub lite_topic: Option<String>,
    /// Whether its producer keeps an order by choosing the queue, as those of RocketMQ 4 do.
    pub in_queue_order: bool,
    /// The host that created it, as given by the client.
    pub born_host: String,
    /// When it was created, as given by the client, in milliseconds since 1970.
    pub born_ms: u64,
    /// The address of the node that accepted the message.
    pub store_host: String,
    /// The encoding of the body.
    pub body_encoding: BodyEncoding,
    /// The body, as the client sent it.
    pub body: Bytes,
}

/// The topic and the store host of records. All messages of a send have the same ones.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    topic: &'a str,
    store_host: &'a str,
    packed_host: Option<[u8; packed::ADDRESS_BYTES]>,
}

impl<'a> Origin<'a> {
    /// See [`MessageRecord::topic`] and [`MessageRecord::store_host`].
    pub fn new(topic: &'a str, store_host: &'a str) -> Origin<'a> {
        Origin { topic, store_host, packed_host: packed::pack_address(store_host) }
    }
}

/// Why bytes cannot be decoded as a record.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    /// The bytes end before the record does.
    #[error("the record ends at byte {at}, in the middle of {what}")]
    Truncated {
        /// The part that was being read.
        what: &'static str,
        /// The length of the bytes.
        at: usize,
    },
    /// The checksum does not match the content.
    #[error("the record's checksum is {stored:#010x} but its content gives {computed:#010x}")]
    Checksum {
        /// The checksum in the record.
        stored: u32,
        /// The checksum of its content.
        computed: u32,
    },
    /// Written by a newer version.
    #[error("the record has version {version}; this build reads up to {newest}")]
    Version {
        /// The version found.
        version: u8,
        /// The newest that this build reads.
        newest: u8,
    },
    /// A part has invalid content.
    #[error("the record's {what} is malformed")]
    Malformed {
        /// The part.
        what: &'static str,
    },
}

/// The fields of a [`MessageRecord`], borrowed from its encoded form.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "MessageRecord documents the same fields")]
pub struct RecordView<'a> {
    pub topic: &'a str,
    pub message_id: Text<'a>,
    pub tag: Option<&'a str>,
    pub keys: Texts<'a>,
    pub message_group: Option<&'a str>,
    /// See [`Texts::pairs`].
    pub properties: Texts<'a>,
    pub trace_context: Option<&'a str>,
    pub due_ms: Option<u64>,
    pub half: bool,
    pub priority: Option<u32>,
    pub lite_topic: Option<&'a str>,
    pub in_queue_order: bool,
    pub born_host: Host<'a>,
    pub born_ms: u64,
    pub store_host: Host<'a>,
    pub body_encoding: BodyEncoding,
    pub body: &'a [u8],
}

#[derive(Clone, Copy)]
struct Header {
    version: RecordVersion,
    flags: u32,
    checksum: u32,
}

impl Header {
    /// The header, and the fields after it.
    #[inline]
    fn read(bytes: &[u8]) -> Result<(Header, Fields<'_>), RecordError> {
        let mut fields = Fields::new(bytes);
        let version = match fields.need("the version", Reader::u8)? {
            1 => RecordVersion::First,
            2 => RecordVersion::Second,
            version => return Err(RecordError::Version { version, newest: RecordVersion::Second as u8 }),
        };
        let [low, middle, high] = fields.array("the header")?;
        let checksum = fields.need("the checksum", Reader::u32)?;
        Ok((Header { version, flags: u32::from_le_bytes([low, middle, high, 0]), checksum }, fields))
    }

    fn check(self, bytes: &[u8]) -> Result<(), RecordError> {
        match checksum_of(bytes) {
            computed if computed == self.checksum => Ok(()),
            computed => Err(RecordError::Checksum { stored: self.checksum, computed }),
        }
    }

    /// Whether one of these flags is set.
    #[inline]
    fn has(self, flags: u32) -> bool {
        self.flags & flags != 0
    }
}

impl<'a> RecordView<'a> {
    /// Checks a record, and finds its fields.
    ///
    /// # Errors
    /// The bytes are truncated, damaged, or of a newer version. It never panics.
    pub fn read(bytes: &'a [u8]) -> Result<RecordView<'a>, RecordError> {
        RecordView::read_once(bytes, false)
    }

    /// As [`RecordView::read`]. With `is_checked` this process has compared the checksum of these bytes already, so that is not
    /// repeated.
    ///
    /// # Errors
    /// As [`RecordView::read`].
    pub fn read_once(bytes: &'a [u8], is_checked: bool) -> Result<RecordView<'a>, RecordError> {
        let (header, fields) = Header::read(bytes)?;
        if !is_checked {
            header.check(bytes)?;
        }
        match header.version {
            RecordVersion::First => version1::read(header, fields),
            RecordVersion::Second => version2::read(header, fields),
        }
    }

    /// Copies the fields. The body shares the memory of `bytes`, from which this view was read.
    pub fn to_record(&self, bytes: &Bytes) -> MessageRecord {
        MessageRecord {
            topic: self.topic.to_owned(),
            message_id: self.message_id.as_str().to_owned(),
            tag: self.tag.map(str::to_owned),
            keys: self.keys.map(str::to_owned).collect(),
            message_group: self.message_group.map(str::to_owned),
            properties: self
                .properties
                .pairs()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            trace_context: self.trace_context.map(str::to_owned),
            due_ms: self.due_ms,
            half: self.half,
            priority: self.priority,
            lite_topic: self.lite_topic.map(str::to_owned),
            in_queue_order: self.in_queue_order,
            born_host: self.born_host.text().as_str().to_owned(),
            born_ms: self.born_ms,
            store_host: self.store_host.text().as_str().to_owned(),
            body_encoding: self.body_encoding,
            body: bytes.slice_ref(self.body),
        }
    }
}

impl MessageRecord {
    /// Encodes the record so that every version can read it.
    pub fn encode(&self) -> Bytes {
        self.encode_as(RecordVersion::First)
    }

    /// Encodes the record in this layout.
    pub fn encode_as(&self, version: RecordVersion) -> Bytes {
        let origin = Origin::new(&self.topic, &self.store_host);
        let mut out = Vec::with_capacity(self.space(&origin));
        self.put(version, &origin, &mut out);
        out.into()
    }

    /// Appends the encoded record, with the topic and the store host of `origin` instead of its own.
    pub fn put(&self, version: RecordVersion, origin: &Origin<'_>, out: &mut Vec<u8>) {
        let start = out.len();
        match version {
            RecordVersion::First => version1::put(self, origin, out),
            RecordVersion::Second => version2::put(self, origin, out),
        }
        out.extend_from_slice(&self.body);
        let record = &mut out[start..];
        // The checksum covers all bytes except its own. A copy of the first four in its place makes them one piece.
        record.copy_within(..4, 4);
        let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &record[4..]) as u32;
        record[4..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
    }

    /// The bytes to reserve for [`MessageRecord::put`]: a little more than it needs.
    pub fn space(&self, origin: &Origin<'_>) -> usize {
        let optional = [&self.tag, &self.message_group, &self.trace_context, &self.lite_topic];
        let optional: usize = optional.into_iter().flatten().map(String::len).sum();
        let texts =
            origin.topic.len() + origin.store_host.len() + self.message_id.len() + self.born_host.len();
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        let listed: usize = self.keys.iter().chain(properties).map(|text| LENGTH_BYTES + text.len()).sum();
        FIXED_BYTES + texts + optional + listed + self.body.len()
    }

    /// The producer group that gets the checks of this half message. Without one, the producers of its topic get them.
    pub fn producer_group(&self) -> Option<&str> {
        self.properties.iter().find(|(name, _)| name == PRODUCER_GROUP).map(|(_, group)| group.as_str())
    }

    /// Decodes a record of any version. The body shares the memory of `bytes`.
    ///
    /// # Errors
    /// As [`RecordView::read`].
    pub fn decode(bytes: &Bytes) -> Result<MessageRecord, RecordError> {
        Ok(RecordView::read(bytes)?.to_record(bytes))
    }

    /// The record for a reader that knows the versions up to `newest`. A damaged record stays as it is, so the reader sees the
    /// damage.
    #[inline]
    pub fn for_reader(bytes: Bytes, newest: u32) -> Bytes {
        let is_too_new = bytes.first().is_some_and(|version| u32::from(*version) > newest.max(1));
        match is_too_new.then(|| MessageRecord::decode(&bytes)) {
            Some(Ok(record)) => record.encode(),
            Some(Err(_)) | None => bytes,
        }
    }

    /// The checks of [`RecordView::read_once`] for a record that is passed on as it is: its version, and its checksum.
    ///
    /// # Errors
    /// As [`RecordView::read`].
    #[inline]
    pub fn check_once(bytes: &[u8], is_checked: bool) -> Result<(), RecordError> {
        let (header, _) = Header::read(bytes)?;
        if is_checked { Ok(()) } else { header.check(bytes) }
    }

    /// Whether the record's checksum matches its content.
    pub fn is_intact(bytes: &[u8]) -> bool {
        let stored = bytes.get(4..HEADER_BYTES).and_then(|stored| stored.try_into().ok());
        stored.is_some_and(|stored| u32::from_le_bytes(stored) == checksum_of(bytes))
    }

    /// The message id, read from the first bytes of a record without checking the checksum: a fast way to skip records
    /// that are not wanted. `None` if the bytes end before the id and the topic do.
    pub fn peek_id(bytes: &[u8]) -> Option<Text<'_>> {
        topic_and_id(bytes).map(|(_, id)| id)
    }

    /// The body and its encoding. It is several times as fast as [`RecordView::read`], because it skips the other fields
    /// and the checksum. `None` if the bytes end before the body, or have an unknown layout.
    #[inline]
    pub fn peek_body(bytes: &[u8]) -> Option<(&[u8], BodyEncoding)> {
        let (header, fields) = Header::read(bytes).ok()?;
        match header.version {
            RecordVersion::First => version1::read(header, fields).ok().map(|it| (it.body, it.body_encoding)),
            RecordVersion::Second => version2::body(header, fields.reader),
        }
    }

    /// The name of the topic, read like [`MessageRecord::peek_id`]. For a dead letter it is the original topic.
    pub fn peek_topic(bytes: &[u8]) -> Option<&str> {
        topic_and_id(bytes).map(|(topic, _)| topic)
    }
}

fn topic_and_id(bytes: &[u8]) -> Option<(&str, Text<'_>)> {
    let (header, mut fields) = Header::read(bytes).ok()?;
    match header.version {
        RecordVersion::First => version1::topic_and_id(&mut fields).ok(),
        RecordVersion::Second => version2::topic_and_id(header, &mut fields).ok(),
    }
}

/// The first fields of a record, for lists that do not need the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordHead {
    /// The message id.
    pub message_id: String,
    /// The host that created the message, as given by the client.
    pub born_host: String,
    /// Its message group, or else the name of its lite topic.
    pub order: Option<String>,
}

impl RecordHead {
    /// Reads the fields from the first bytes of a record, without checking the checksum. `None` if the bytes end before
    /// the last field does.
    pub fn peek(bytes: &[u8]) -> Option<RecordHead> {
        let (header, fields) = Header::read(bytes).ok()?;
        match header.version {
            RecordVersion::First => version1::head(fields).ok(),
            RecordVersion::Second => version2::head(header, fields).ok(),
        }
    }

    fn of(message_id: Text<'_>, born_host: Text<'_>, order: Option<&str>) -> RecordHead {
        let (message_id, born_host) = (message_id.as_str().to_owned(), born_host.as_str().to_owned());
        RecordHead { message_id, born_host, order: order.map(str::to_owned) }
    }
}

/// CRC32C of everything except the checksum itself.
fn checksum_of(bytes: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    digest.update(&bytes[..4]);
    let step = if bytes.len() <= CRC_STEPPED_BYTES_MAX { CRC_STEP_BYTES } else { bytes.len() };
    for part in bytes[HEADER_BYTES..].chunks(step) {
        digest.update(part);
    }
    digest.finalize() as u32
}

#[cfg(test)]
mod tests;
