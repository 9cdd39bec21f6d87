//! A message from the broker.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::str::Utf8Error;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use proto::packed::Lease;
use proto::v2;
use wire::hex::hex;
use wire::packed_message::{self, Fields, Head, Kind, Located, Unreadable};

use crate::access::resource;
use crate::limits::UNPACKED_BYTES_MAX;

static NO_PROPERTIES: LazyLock<v2::SystemProperties> = LazyLock::new(Default::default);

/// A stored message, as a [`Reader`](crate::Reader) or a [`Job`](crate::Job) has it.
///
/// It shares a buffer of about 50 KiB with its neighbours, and so does its body. To keep few of many messages, copy their contents.
#[derive(Clone)]
pub struct Received {
    form: Form,
    /// As it came.
    body: Bytes,
    /// The content of a body that the producer's client has compressed.
    content: OnceLock<Option<Box<Bytes>>>,
}

#[derive(Clone)]
enum Form {
    Packed(Packed),
    /// From a call of RocketMQ's protocol.
    Decoded(Box<v2::Message>),
}

/// A part of an answer, which its messages share.
struct Piece {
    bytes: Bytes,
    topic: Arc<str>,
}

#[derive(Clone)]
struct Packed {
    piece: Arc<Piece>,
    head: Head,
    fields: Range<usize>,
    /// For the methods that return a collection.
    decoded: OnceLock<Box<v2::Message>>,
}

/// The lease that came with a packed message.
pub(crate) struct PackedLease {
    piece: Arc<Piece>,
    fields: Range<usize>,
}

impl PackedLease {
    fn field(&self, kind: Kind) -> Option<&[u8]> {
        Fields(&self.piece.bytes[self.fields.clone()]).bytes(kind)
    }

    /// The lease for a request.
    pub fn named(&self) -> Lease {
        let slice = |kind| self.piece.bytes.slice_ref(self.field(kind).unwrap_or_default());
        Lease { receipt: slice(Kind::Receipt), message_id: slice(Kind::Id), following: 0 }
    }

    /// Whether it follows the lease of the message before it in its queue. Another answer can have that message with another lease.
    pub fn follows(&self, before: &PackedLease) -> bool {
        Arc::ptr_eq(&self.piece, &before.piece) && self.field(Kind::Follows).is_some()
    }
}

impl fmt::Debug for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Received").field(self.raw()).finish()
    }
}

impl Received {
    pub(crate) fn of(raw: v2::Message) -> Received {
        Received { body: raw.body.clone(), form: Form::Decoded(Box::new(raw)), content: OnceLock::new() }
    }

    /// Adds the messages of a piece, without copying them.
    pub(crate) fn unpack(bytes: Bytes, topic: &Arc<str>, to: &mut Vec<Received>) -> Result<(), Unreadable> {
        let piece = Arc::new(Piece { bytes, topic: topic.clone() });
        packed_message::read(&piece.bytes, |Located { head, fields, body }| {
            let form = Form::Packed(Packed { piece: piece.clone(), head, fields, decoded: OnceLock::new() });
            to.push(Received { form, body: piece.bytes.slice(body), content: OnceLock::new() });
        })
    }

    fn system(&self) -> &v2::SystemProperties {
        self.raw().system_properties.as_ref().unwrap_or(&NO_PROPERTIES)
    }

    /// The number of this delivery.
    pub(crate) fn delivery(&self) -> u32 {
        match &self.form {
            Form::Packed(packed) => packed.head.attempt.into(),
            Form::Decoded(_) => self.system().delivery_attempt().try_into().unwrap_or_default(),
        }
    }

    /// The receipt handle that came with it.
    pub(crate) fn handle(&self) -> String {
        match &self.form {
            Form::Packed(packed) => hex(packed.fields().bytes(Kind::Receipt).unwrap_or_default()),
            Form::Decoded(_) => self.system().receipt_handle().to_owned(),
        }
    }

    /// The same without a copy, if the message is packed.
    pub(crate) fn packed_lease(&self) -> Option<PackedLease> {
        let Form::Packed(packed) = &self.form else { return None };
        Some(PackedLease { piece: packed.piece.clone(), fields: packed.fields.clone() })
    }

    /// The id that its producer gave it.
    pub fn id(&self) -> &str {
        match &self.form {
            Form::Packed(packed) => packed.fields().text(Kind::Id).unwrap_or_default(),
            Form::Decoded(_) => &self.system().message_id,
        }
    }

    /// Its topic.
    pub fn topic(&self) -> &str {
        match &self.form {
            Form::Packed(packed) => &packed.piece.topic,
            Form::Decoded(raw) => raw.topic.as_ref().map_or("", |topic| &topic.name),
        }
    }

    /// Its body. The compression by an official client is undone, unless [`Received::is_compressed`] says otherwise.
    pub fn body(&self) -> &Bytes {
        self.content().unwrap_or(&self.body)
    }

    /// Whether the body is still compressed: it is damaged, or its content has more than 64 MiB.
    pub fn is_compressed(&self) -> bool {
        self.came_compressed() && self.content().is_none()
    }

    fn came_compressed(&self) -> bool {
        match &self.form {
            Form::Packed(packed) => packed.head.body_encoding == v2::Encoding::Gzip as u8,
            Form::Decoded(_) => self.system().body_encoding() == v2::Encoding::Gzip,
        }
    }

    /// Decompresses at the first use: the messages that wait in a reader must stay within its limit of bytes.
    fn content(&self) -> Option<&Bytes> {
        let whole = || wire::packed::whole(&self.body, UNPACKED_BYTES_MAX).map(|it| Box::new(it.into()));
        self.came_compressed().then(|| self.content.get_or_init(whole).as_deref())?
    }

    /// Its body as text.
    ///
    /// # Errors
    /// If the body is not UTF-8.
    pub fn text(&self) -> Result<&str, Utf8Error> {
        std::str::from_utf8(self.body())
    }

    /// Its tag.
    pub fn tag(&self) -> Option<&str> {
        match &self.form {
            Form::Packed(packed) => packed.fields().text(Kind::Tag),
            Form::Decoded(_) => self.system().tag.as_deref(),
        }
    }

    /// Its keys.
    pub fn keys(&self) -> &[String] {
        &self.system().keys
    }

    /// The value of a property.
    pub fn property(&self, name: &str) -> Option<&str> {
        match &self.form {
            Form::Packed(packed) => {
                packed.fields().properties().filter(|it| it.0 == name).last().map(|it| it.1)
            }
            Form::Decoded(raw) => raw.user_properties.get(name).map(String::as_str),
        }
    }

    /// All its properties.
    pub fn properties(&self) -> &HashMap<String, String> {
        &self.raw().user_properties
    }

    /// Its message group.
    pub fn message_group(&self) -> Option<&str> {
        match &self.form {
            Form::Packed(packed) => packed.fields().text(Kind::MessageGroup),
            Form::Decoded(_) => self.system().message_group.as_deref(),
        }
    }

    /// Its queue.
    pub fn queue(&self) -> u32 {
        match &self.form {
            Form::Packed(packed) => packed.head.queue,
            Form::Decoded(_) => self.system().queue_id.try_into().unwrap_or_default(),
        }
    }

    /// Its offset in the queue.
    pub fn offset(&self) -> u64 {
        match &self.form {
            Form::Packed(packed) => packed.head.offset,
            Form::Decoded(_) => self.system().queue_offset().try_into().unwrap_or_default(),
        }
    }

    /// When the broker stored it in its queue.
    pub fn stored_at(&self) -> Option<SystemTime> {
        match &self.form {
            Form::Packed(packed) => UNIX_EPOCH.checked_add(Duration::from_millis(packed.head.stored_ms)),
            Form::Decoded(_) => self.system().store_timestamp?.try_into().ok(),
        }
    }

    /// The message in RocketMQ's protocol. One that came packed has no digest, and no time of its lease.
    #[doc(hidden)]
    pub fn raw(&self) -> &v2::Message {
        match &self.form {
            Form::Packed(packed) => packed.decoded.get_or_init(|| Box::new(packed.decode(self.body.clone()))),
            Form::Decoded(raw) => raw,
        }
    }
}

impl Packed {
    fn fields(&self) -> Fields<'_> {
        Fields(&self.piece.bytes[self.fields.clone()])
    }

    fn decode(&self, body: Bytes) -> v2::Message {
        let head = &self.head;
        let text = |kind| self.fields().text(kind).map(str::to_owned);
        let bytes = |kind| self.fields().bytes(kind);
        let id = || text(Kind::Id).unwrap_or_default();
        let due_ms = bytes(Kind::DueMs).and_then(|it| it.try_into().ok()).map(u64::from_le_bytes);
        let priority = bytes(Kind::Priority).and_then(|it| it.try_into().ok()).map(u32::from_le_bytes);
        let system = v2::SystemProperties {
            tag: text(Kind::Tag),
            keys: self.fields().texts(Kind::Key).map(str::to_owned).collect(),
            message_id: id(),
            body_encoding: head.body_encoding.into(),
            message_type: head.message_type.into(),
            born_timestamp: Some(timestamp(head.born_ms)),
            born_host: self.fields().host(Kind::BornHost, Kind::BornAddress).unwrap_or_default(),
            store_timestamp: Some(timestamp(head.stored_ms)),
            store_host: self.fields().host(Kind::StoreHost, Kind::StoreAddress).unwrap_or_default(),
            delivery_timestamp: due_ms.map(timestamp),
            receipt_handle: bytes(Kind::Receipt).map(hex),
            queue_id: head.queue as i32,
            queue_offset: Some(head.offset as i64),
            delivery_attempt: Some(head.attempt.into()),
            message_group: text(Kind::MessageGroup),
            trace_context: text(Kind::TraceContext),
            dead_letter_queue: text(Kind::OriginTopic)
                .map(|topic| v2::DeadLetterQueue { topic, message_id: id() }),
            lite_topic: text(Kind::LiteTopic),
            priority: priority.map(|priority| priority.try_into().unwrap_or(i32::MAX)),
            ..Default::default()
        };
        let properties = self.fields().properties().map(|(name, value)| (name.to_owned(), value.to_owned()));
        v2::Message {
            topic: Some(resource(&self.piece.topic)),
            user_properties: properties.collect(),
            system_properties: Some(system),
            body,
        }
    }
}

fn timestamp(unix_ms: u64) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: (unix_ms / 1_000) as i64, nanos: (unix_ms % 1_000) as i32 * 1_000_000 }
}
