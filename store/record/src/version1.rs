//! Records of version 1, which every version of LedgerMQ can read.
//!
//! ```text
//! u8 version (1) | u8 body encoding | u16 reserved (0) | u32 CRC32C of all other bytes
//! strings: topic, message id, born host, store host        each: varint length, UTF-8
//! u8 presence: 1 tag, 2 message group, 4 trace context; then those strings; 8 due time, 16 half message,
//!              32 priority, 64 lite topic, 128 in queue order; then varint due_ms, varint priority, the lite topic's name
//! varint count, keys | varint count, (name, value) of properties
//! varint born_ms | the body, up to the end
//! ```

use super::fields::{Fields, put_keys, put_properties};
use super::{BodyEncoding, Header, Host, MessageRecord, Origin, RecordError, RecordHead, RecordView, Text};
use crate::coding::{Reader, put_bytes, put_varint};

const HAS_TAG: u8 = 1;
const HAS_MESSAGE_GROUP: u8 = 2;
const HAS_TRACE_CONTEXT: u8 = 4;
const HAS_DUE: u8 = 8;
const IS_HALF: u8 = 16;
const HAS_PRIORITY: u8 = 32;
const HAS_LITE_TOPIC: u8 = 64;
const IN_QUEUE_ORDER: u8 = 128;

/// Writes all before the body. The checksum stays 0.
pub(super) fn put(record: &MessageRecord, origin: &Origin<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(&[1, u8::from(record.body_encoding == BodyEncoding::Gzip), 0, 0, 0, 0, 0, 0]);
    for text in [origin.topic, record.message_id.as_str(), record.born_host.as_str(), origin.store_host] {
        put_bytes(out, text.as_bytes());
    }
    let bits = [
        (record.tag.is_some(), HAS_TAG),
        (record.message_group.is_some(), HAS_MESSAGE_GROUP),
        (record.trace_context.is_some(), HAS_TRACE_CONTEXT),
        (record.due_ms.is_some(), HAS_DUE),
        (record.half, IS_HALF),
        (record.priority.is_some(), HAS_PRIORITY),
        (record.lite_topic.is_some(), HAS_LITE_TOPIC),
        (record.in_queue_order, IN_QUEUE_ORDER),
    ];
    out.push(bits.iter().filter(|(is_set, _)| *is_set).map(|(_, bit)| bit).sum());
    for text in [&record.tag, &record.message_group, &record.trace_context].into_iter().flatten() {
        put_bytes(out, text.as_bytes());
    }
    for number in [record.due_ms, record.priority.map(u64::from)].into_iter().flatten() {
        put_varint(out, number);
    }
    if let Some(name) = &record.lite_topic {
        put_bytes(out, name.as_bytes());
    }
    put_keys(out, &record.keys);
    put_properties(out, &record.properties);
    put_varint(out, record.born_ms);
}

/// Reads all after the header.
pub(super) fn read<'a>(header: Header, mut fields: Fields<'a>) -> Result<RecordView<'a>, RecordError> {
    let body_encoding = match header.flags & 0xff {
        0 => BodyEncoding::Identity,
        1 => BodyEncoding::Gzip,
        _ => return Err(RecordError::Malformed { what: "body encoding" }),
    };
    let (topic, message_id) = topic_and_id(&mut fields)?;
    let born_host = Host::Plain(fields.text("born host")?);
    let store_host = Host::Plain(fields.text("store host")?);
    let presence = fields.need("the presence byte", Reader::u8)?;
    let has = |bit: u8| presence & bit != 0;
    // The fields are read in the order in which they stand here.
    Ok(RecordView {
        topic,
        message_id,
        born_host,
        store_host,
        tag: fields.text_if(has(HAS_TAG), "tag")?,
        message_group: fields.text_if(has(HAS_MESSAGE_GROUP), "message group")?,
        trace_context: fields.text_if(has(HAS_TRACE_CONTEXT), "trace context")?,
        due_ms: has(HAS_DUE).then(|| fields.need("due time", Reader::varint)).transpose()?,
        priority: has(HAS_PRIORITY).then(|| fields.need("priority", Reader::varint32)).transpose()?,
        lite_topic: fields.text_if(has(HAS_LITE_TOPIC), "lite topic")?,
        keys: fields.keys()?,
        properties: fields.properties()?,
        born_ms: fields.need("the time of birth", Reader::varint)?,
        body: fields.reader.rest(),
        half: has(IS_HALF),
        in_queue_order: has(IN_QUEUE_ORDER),
        body_encoding,
    })
}

/// Reads the first fields after the header.
pub(super) fn topic_and_id<'a>(fields: &mut Fields<'a>) -> Result<(&'a str, Text<'a>), RecordError> {
    Ok((fields.text("topic")?, Text::Plain(fields.text("message id")?)))
}

/// Reads the fields after the header, as far as a head needs them.
pub(super) fn head(mut fields: Fields<'_>) -> Result<RecordHead, RecordError> {
    let (_, message_id) = topic_and_id(&mut fields)?;
    let born_host = Text::Plain(fields.text("born host")?);
    fields.text("store host")?;
    let presence = fields.need("the presence byte", Reader::u8)?;
    let has = |bit: u8| presence & bit != 0;
    fields.text_if(has(HAS_TAG), "tag")?;
    let mut order = fields.text_if(has(HAS_MESSAGE_GROUP), "message group")?;
    if order.is_none() && has(HAS_LITE_TOPIC) {
        fields.text_if(has(HAS_TRACE_CONTEXT), "trace context")?;
        for _ in 0..(presence & (HAS_DUE | HAS_PRIORITY)).count_ones() {
            fields.need("due time or priority", Reader::varint)?;
        }
        order = Some(fields.text("lite topic")?);
    }
    Ok(RecordHead::of(message_id, born_host, order))
}
