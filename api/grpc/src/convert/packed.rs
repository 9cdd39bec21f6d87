//! Writes records as packed messages. They have the content of [`super::delivered`], without the digest and the time of the lease.

use broker::handles::receipt::later_in_run;
use broker::message::new::{ORIGIN_ATTEMPTS, ORIGIN_MESSAGE_ID, ORIGIN_TOPIC};
use broker::names::client_name;
use broker::operations::receive::Delivery;
use machine::request::Receipt;
use store::record::{Host, RecordView};
use wire::packed_message::{self, FieldWriter, Head, Kind};
use wire::properties::{SHARDING_KEY, TRANSACTION_ID, is_reserved};

use super::delivered::{AskedTopic, encoding, type_of_stored};

/// Appends a leased message to a piece. `last` is the receipt of the piece's last message.
pub fn put_delivered(
    delivery: &Delivery<RecordView<'_>>,
    asked: &AskedTopic,
    last: &mut Option<Receipt>,
    piece: &mut Vec<u8>,
) {
    let Delivery { record, handle, stored_ms, earlier_attempts, .. } = delivery;
    let place = (handle.receipt.queue.number, handle.receipt.offset.0);
    let head = Head { attempt: handle.attempt.max(1), ..head(record, place, *stored_ms) };
    let follows = last.replace(handle.receipt).is_some_and(|it| later_in_run(&it, 1) == handle.receipt);
    packed_message::put(piece, &head, record.body, |fields| {
        // The trace of an acknowledgement needs the message's own receipt.
        if follows && handle.trace.is_none() {
            fields.put(Kind::Follows, &[]);
        }
        handle.with_bytes(|bytes| fields.put(Kind::Receipt, bytes));
        put_record(fields, record);
        if record.topic != asked.full_name {
            let origin = client_name(record.topic, &asked.resource.resource_namespace);
            fields.put(Kind::OriginTopic, origin.as_bytes());
            put_property(fields, ORIGIN_TOPIC, origin.as_bytes());
            put_property(fields, ORIGIN_MESSAGE_ID, record.message_id.as_bytes());
            if let Some(attempts) = earlier_attempts {
                put_property(fields, ORIGIN_ATTEMPTS, attempts.to_string().as_bytes());
            }
        }
    });
}

/// Appends the message at an offset of a queue, without a lease.
pub fn put_queued(
    record: &RecordView<'_>,
    place: (u32, u64),
    stored_ms: u64,
    asked: &AskedTopic,
    piece: &mut Vec<u8>,
) {
    packed_message::put(piece, &head(record, place, stored_ms), record.body, |fields| {
        put_record(fields, record);
        if record.topic != asked.full_name {
            fields.put(
                Kind::OriginTopic,
                client_name(record.topic, &asked.resource.resource_namespace).as_bytes(),
            );
        }
    });
}

fn head(record: &RecordView<'_>, (queue, offset): (u32, u64), stored_ms: u64) -> Head {
    Head {
        queue,
        offset,
        stored_ms,
        born_ms: record.born_ms,
        attempt: 1,
        message_type: type_of_stored(record) as u8,
        body_encoding: encoding(record.body_encoding) as u8,
    }
}

fn put_record(fields: &mut FieldWriter<'_>, record: &RecordView<'_>) {
    fields.put(Kind::Id, record.message_id.as_bytes());
    for (kind, text) in [
        (Kind::MessageGroup, record.message_group),
        (Kind::Tag, record.tag),
        (Kind::TraceContext, record.trace_context),
        (Kind::LiteTopic, record.lite_topic),
    ] {
        if let Some(text) = text {
            fields.put(kind, text.as_bytes());
        }
    }
    put_host(fields, &record.born_host, Kind::BornHost, Kind::BornAddress);
    put_host(fields, &record.store_host, Kind::StoreHost, Kind::StoreAddress);
    if let Some(due_ms) = record.due_ms {
        fields.put(Kind::DueMs, &due_ms.to_le_bytes());
    }
    if let Some(priority) = record.priority {
        fields.put(Kind::Priority, &priority.to_le_bytes());
    }
    record.keys.for_each(|key| fields.put(Kind::Key, key.as_bytes()));
    for (name, value) in record.properties.pairs().filter(|(name, _)| !is_reserved(name)) {
        put_property(fields, name, value.as_bytes());
    }
    if let Some(group) = record.message_group {
        put_property(fields, SHARDING_KEY, group.as_bytes());
    }
    if record.half {
        put_property(fields, TRANSACTION_ID, record.message_id.as_bytes());
    }
}

fn put_host(fields: &mut FieldWriter<'_>, host: &Host<'_>, as_text: Kind, as_address: Kind) {
    match host {
        Host::Plain(text) => fields.put(as_text, text.as_bytes()),
        Host::Address(address) => fields.put(as_address, address),
    }
}

fn put_property(fields: &mut FieldWriter<'_>, name: &str, value: &[u8]) {
    fields.put(Kind::PropertyName, name.as_bytes());
    fields.put(Kind::PropertyValue, value);
}
