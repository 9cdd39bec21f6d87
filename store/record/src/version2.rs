//! Records of version 2: the fields of version 1 in fewer bytes, and room for more fields.
//!
//! ```text
//! u8 version (2) | u24 flags | u32 CRC32C of all other bytes
//! message id | topic | born host | message group | lite topic | store host | zigzag born_ms
//! tag | trace context | varint due_ms | varint priority | keys | properties | later fields | the body, up to the end
//! ```
//! The flags say which fields are there, and which are packed. `born_ms` counts from the second in the id, if the id has one.
//!
//! A record repeats its topic and its hosts, even within a batch: relocation, packs, mirrors and salvage take single records.

use super::fields::{Fields, Texts, put_keys, put_properties};
use super::packed::{ADDRESS_BYTES, ID_BYTES, PackedId, pack_address};
use super::{BodyEncoding, Header, Host, MessageRecord, Origin, RecordError, RecordHead, RecordView, Text};
use crate::coding::{Reader, put_bytes, put_varint, put_zigzag};

const IS_GZIP: u32 = 1;
const IS_HALF: u32 = 1 << 1;
const IN_QUEUE_ORDER: u32 = 1 << 2;
const PACKS_ID: u32 = 1 << 3;
const ID_HAS_VERSION: u32 = 1 << 4;
const PACKS_BORN_HOST: u32 = 1 << 5;
const PACKS_STORE_HOST: u32 = 1 << 6;
const HAS_MESSAGE_GROUP: u32 = 1 << 7;
const HAS_LITE_TOPIC: u32 = 1 << 8;
const HAS_TAG: u32 = 1 << 9;
const HAS_TRACE_CONTEXT: u32 = 1 << 10;
const HAS_DUE: u32 = 1 << 11;
const HAS_PRIORITY: u32 = 1 << 12;
const HAS_KEYS: u32 = 1 << 13;
const HAS_PROPERTIES: u32 = 1 << 14;
/// A run of bytes with fields that a later version may add. This version skips it.
const HAS_LATER_FIELDS: u32 = 1 << 15;
const KNOWN_FLAGS: u32 = (HAS_LATER_FIELDS << 1) - 1;

/// Writes all before the body. The checksum stays 0.
pub(super) fn put(record: &MessageRecord, origin: &Origin<'_>, out: &mut Vec<u8>) {
    let id = PackedId::of(&record.message_id);
    let born_host = pack_address(&record.born_host);
    let bits = [
        (record.body_encoding == BodyEncoding::Gzip, IS_GZIP),
        (record.half, IS_HALF),
        (record.in_queue_order, IN_QUEUE_ORDER),
        (id.is_some(), PACKS_ID),
        (id.is_some_and(|id| id.has_version), ID_HAS_VERSION),
        (born_host.is_some(), PACKS_BORN_HOST),
        (origin.packed_host.is_some(), PACKS_STORE_HOST),
        (record.message_group.is_some(), HAS_MESSAGE_GROUP),
        (record.lite_topic.is_some(), HAS_LITE_TOPIC),
        (record.tag.is_some(), HAS_TAG),
        (record.trace_context.is_some(), HAS_TRACE_CONTEXT),
        (record.due_ms.is_some(), HAS_DUE),
        (record.priority.is_some(), HAS_PRIORITY),
        (!record.keys.is_empty(), HAS_KEYS),
        (!record.properties.is_empty(), HAS_PROPERTIES),
    ];
    let flags: u32 = bits.iter().map(|(is_set, bit)| u32::from(*is_set) * bit).sum();
    out.extend_from_slice(&u64::from(flags << 8 | 2).to_le_bytes());
    put_packed(out, id.map(|id| id.bytes), &record.message_id);
    put_bytes(out, origin.topic.as_bytes());
    put_packed(out, born_host, &record.born_host);
    for text in [&record.message_group, &record.lite_topic].into_iter().flatten() {
        put_bytes(out, text.as_bytes());
    }
    put_packed(out, origin.packed_host, origin.store_host);
    put_zigzag(out, record.born_ms.wrapping_sub(id.map_or(0, |id| id.made_ms())) as i64);
    for text in [&record.tag, &record.trace_context].into_iter().flatten() {
        put_bytes(out, text.as_bytes());
    }
    for number in [record.due_ms, record.priority.map(u64::from)].into_iter().flatten() {
        put_varint(out, number);
    }
    if !record.keys.is_empty() {
        put_keys(out, &record.keys);
    }
    if !record.properties.is_empty() {
        put_properties(out, &record.properties);
    }
}

fn put_packed<const N: usize>(out: &mut Vec<u8>, packed: Option<[u8; N]>, text: &str) {
    match packed {
        Some(bytes) => out.extend_from_slice(&bytes),
        None => put_bytes(out, text.as_bytes()),
    }
}

/// Reads all after the header.
pub(super) fn read<'a>(header: Header, mut fields: Fields<'a>) -> Result<RecordView<'a>, RecordError> {
    if header.flags & !KNOWN_FLAGS != 0 {
        return Err(RecordError::Malformed { what: "header" });
    }
    let (message_id, made_ms) = id(header, &mut fields)?;
    // The fields are read in the order in which they stand here.
    Ok(RecordView {
        message_id,
        topic: fields.text("topic")?,
        born_host: host(header.has(PACKS_BORN_HOST), &mut fields, "born host")?,
        message_group: fields.text_if(header.has(HAS_MESSAGE_GROUP), "message group")?,
        lite_topic: fields.text_if(header.has(HAS_LITE_TOPIC), "lite topic")?,
        store_host: host(header.has(PACKS_STORE_HOST), &mut fields, "store host")?,
        born_ms: made_ms.wrapping_add(fields.need("the time of birth", Reader::zigzag)? as u64),
        tag: fields.text_if(header.has(HAS_TAG), "tag")?,
        trace_context: fields.text_if(header.has(HAS_TRACE_CONTEXT), "trace context")?,
        due_ms: header.has(HAS_DUE).then(|| fields.need("due time", Reader::varint)).transpose()?,
        priority: header.has(HAS_PRIORITY).then(|| fields.need("priority", Reader::varint32)).transpose()?,
        keys: if header.has(HAS_KEYS) { fields.keys()? } else { Texts::default() },
        properties: if header.has(HAS_PROPERTIES) { fields.properties()? } else { Texts::default() },
        body: {
            if header.has(HAS_LATER_FIELDS) {
                fields.need("the later fields", Reader::bytes)?;
            }
            fields.reader.rest()
        },
        half: header.has(IS_HALF),
        in_queue_order: header.has(IN_QUEUE_ORDER),
        body_encoding: body_encoding(header),
    })
}

/// Skips all fields that [`read`] reads.
#[inline]
pub(super) fn body(header: Header, mut reader: Reader<'_>) -> Option<(&[u8], BodyEncoding)> {
    if header.flags & !KNOWN_FLAGS != 0 {
        return None;
    }
    let count = |flags: u32| u64::from((header.flags & flags).count_ones());
    skip_packed(&mut reader, header.has(PACKS_ID), ID_BYTES)?;
    skip_texts(&mut reader, 1)?;
    skip_packed(&mut reader, header.has(PACKS_BORN_HOST), ADDRESS_BYTES)?;
    skip_texts(&mut reader, count(HAS_MESSAGE_GROUP | HAS_LITE_TOPIC))?;
    skip_packed(&mut reader, header.has(PACKS_STORE_HOST), ADDRESS_BYTES)?;
    reader.varint()?;
    skip_texts(&mut reader, count(HAS_TAG | HAS_TRACE_CONTEXT))?;
    for _ in 0..count(HAS_DUE | HAS_PRIORITY) {
        reader.varint()?;
    }
    for (list, texts_each) in [(HAS_KEYS, 1), (HAS_PROPERTIES, 2)] {
        if header.has(list) {
            let items = reader.varint()?;
            skip_texts(&mut reader, items.checked_mul(texts_each)?)?;
        }
    }
    skip_texts(&mut reader, count(HAS_LATER_FIELDS))?;
    Some((reader.rest(), body_encoding(header)))
}

#[inline]
fn skip_packed(reader: &mut Reader<'_>, is_packed: bool, bytes: usize) -> Option<()> {
    if is_packed { reader.take(bytes) } else { reader.bytes() }.map(drop)
}

#[inline]
fn skip_texts(reader: &mut Reader<'_>, count: u64) -> Option<()> {
    (0..count).try_for_each(|_| reader.bytes().map(drop))
}

#[inline]
fn body_encoding(header: Header) -> BodyEncoding {
    if header.has(IS_GZIP) { BodyEncoding::Gzip } else { BodyEncoding::Identity }
}

/// Reads the first fields after the header.
pub(super) fn topic_and_id<'a>(
    header: Header,
    fields: &mut Fields<'a>,
) -> Result<(&'a str, Text<'a>), RecordError> {
    let (message_id, _) = id(header, fields)?;
    Ok((fields.text("topic")?, message_id))
}

/// Reads the fields after the header, as far as a head needs them.
pub(super) fn head(header: Header, mut fields: Fields<'_>) -> Result<RecordHead, RecordError> {
    let (_, message_id) = topic_and_id(header, &mut fields)?;
    let born_host = host(header.has(PACKS_BORN_HOST), &mut fields, "born host")?;
    let order =
        fields.text_if(header.has(HAS_MESSAGE_GROUP | HAS_LITE_TOPIC), "message group or lite topic")?;
    Ok(RecordHead::of(message_id, born_host.text(), order))
}

/// The message id, and the time from which `born_ms` counts.
#[inline]
fn id<'a>(header: Header, fields: &mut Fields<'a>) -> Result<(Text<'a>, u64), RecordError> {
    if !header.has(PACKS_ID) {
        return Ok((Text::Plain(fields.text("message id")?), 0));
    }
    let id = PackedId { bytes: fields.array("message id")?, has_version: header.has(ID_HAS_VERSION) };
    Ok((id.text(), id.made_ms()))
}

#[inline]
fn host<'a>(is_packed: bool, fields: &mut Fields<'a>, what: &'static str) -> Result<Host<'a>, RecordError> {
    if is_packed { fields.array(what).map(Host::Address) } else { fields.text(what).map(Host::Plain) }
}
