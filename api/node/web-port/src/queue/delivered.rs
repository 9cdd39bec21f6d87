//! Writes the messages of a receive as JSON, straight from their stored records.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use broker::connections::answers::holding;
use broker::connections::usage::Reservation;
use broker::operations::received::{Delivery, Received};
use bytes::Bytes;
use grpc::convert::plain_body::unpacked;
use serde::Serialize;
use store::record::{BodyEncoding, RecordView};
use wire::properties::is_reserved;

use crate::limits::ANSWER_PIECE_BYTES;

/// About the bytes that an answer has beside each record.
const DELIVERY_BYTES: usize = 320;

/// The rest of an answer. Each piece takes its messages from the broker only when it is made.
pub struct Pieces {
    /// `None` after the last piece.
    received: Option<Received>,
    /// Each piece gets a part of it, and counts until it is written.
    room: Reservation,
    has_begun: bool,
    has_message: bool,
}

impl Pieces {
    /// The whole answer.
    pub fn of(received: Received, room: Reservation) -> Pieces {
        Pieces { received: Some(received), room, has_begun: false, has_message: false }
    }

    /// Waits until the next piece may be made. See [`Received::until_room`].
    pub async fn until_room(&mut self) {
        if let Some(received) = &mut self.received {
            received.until_room().await;
        }
    }

    /// Whether the last piece was made.
    pub fn is_complete(&self) -> bool {
        self.received.is_none()
    }
}

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let Pieces { received, room, has_begun, has_message } = self;
        let rest = received.as_mut()?;
        let mut out = Vec::with_capacity(rest.bytes_within(ANSWER_PIECE_BYTES, DELIVERY_BYTES));
        if !std::mem::replace(has_begun, true) {
            out.extend_from_slice(br#"{"messages":["#);
        }
        while out.len() < ANSWER_PIECE_BYTES {
            let taken = rest.next_with(|delivery, _| {
                if std::mem::replace(has_message, true) {
                    out.push(b',');
                }
                put(&delivery, &mut out);
            });
            if taken.is_none() {
                break;
            }
        }
        if rest.bytes_within(1, DELIVERY_BYTES) == 0 {
            out.extend_from_slice(b"]}");
            *received = None;
        }
        let room = room.split_off(out.len());
        Some(holding(out.into(), room))
    }
}

#[derive(Serialize)]
struct Message<'a> {
    message_id: &'a str,
    receipt: String,
    attempt: u16,
    topic: &'a str,
    queue: u32,
    offset: u64,
    born_unix_ms: u64,
    stored_unix_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_unix_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_group: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lite_topic: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    queue_order: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_context: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    earlier_attempts: Option<u16>,
    keys: Vec<&'a str>,
    properties: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    compressed: bool,
}

fn put(delivery: &Delivery<RecordView<'_>>, out: &mut Vec<u8>) {
    let Delivery { record, handle, .. } = delivery;
    let was_compressed = record.body_encoding == BodyEncoding::Gzip;
    // Client libraries compress without their users' knowledge, and unpack likewise.
    let content = if was_compressed { unpacked(record.body) } else { None };
    let compressed = was_compressed && content.is_none();
    let bytes = content.as_deref().unwrap_or(record.body);
    let text = str::from_utf8(bytes).ok().filter(|_| !compressed);
    let message = Message {
        message_id: record.message_id.as_str(),
        receipt: handle.encode(),
        attempt: handle.attempt.max(1),
        topic: record.topic,
        queue: handle.receipt.queue.number,
        offset: handle.receipt.offset.0,
        born_unix_ms: record.born_ms,
        stored_unix_ms: delivery.stored_ms,
        due_unix_ms: record.due_ms,
        tag: record.tag,
        message_group: record.message_group,
        lite_topic: record.lite_topic,
        queue_order: delivery.in_queue_order,
        priority: record.priority,
        trace_context: record.trace_context,
        earlier_attempts: delivery.earlier_attempts,
        keys: record.keys.collect(),
        properties: record.properties.pairs().filter(|(name, _)| !is_reserved(name)).collect(),
        body: text,
        body_base64: text.is_none().then(|| BASE64_STANDARD.encode(bytes)),
        compressed,
    };
    serde_json::to_writer(out, &message).expect("texts and numbers are written to memory");
}
