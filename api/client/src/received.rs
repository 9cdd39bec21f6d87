//! A message from the broker.

use std::collections::HashMap;
use std::str::Utf8Error;
use std::sync::LazyLock;
use std::time::SystemTime;

use bytes::Bytes;
use proto::v2;

use crate::limits::UNPACKED_BYTES_MAX;

static NO_PROPERTIES: LazyLock<v2::SystemProperties> = LazyLock::new(Default::default);

/// A stored message, as a [`Reader`](crate::Reader) or a [`Job`](crate::Job) has it.
#[derive(Clone, Debug)]
pub struct Received {
    raw: v2::Message,
    /// The content of a body that the producer's client has compressed.
    unpacked: Option<Bytes>,
}

impl Received {
    pub(crate) fn of(raw: v2::Message) -> Received {
        let is_packed =
            raw.system_properties.as_ref().is_some_and(|it| it.body_encoding() == v2::Encoding::Gzip);
        let unpacked = is_packed.then(|| wire::packed::whole(&raw.body, UNPACKED_BYTES_MAX)).flatten();
        Received { raw, unpacked: unpacked.map(Bytes::from) }
    }

    pub(crate) fn system(&self) -> &v2::SystemProperties {
        self.raw.system_properties.as_ref().unwrap_or(&NO_PROPERTIES)
    }

    /// The id that its producer gave it.
    pub fn id(&self) -> &str {
        &self.system().message_id
    }

    /// Its topic.
    pub fn topic(&self) -> &str {
        self.raw.topic.as_ref().map_or("", |topic| &topic.name)
    }

    /// Its body. The compression by an official client is undone, unless [`Received::is_compressed`] says otherwise.
    pub fn body(&self) -> &Bytes {
        self.unpacked.as_ref().unwrap_or(&self.raw.body)
    }

    /// Whether the body is still compressed: it is damaged, or its content has more than 64 MiB.
    pub fn is_compressed(&self) -> bool {
        self.unpacked.is_none() && self.system().body_encoding() == v2::Encoding::Gzip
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
        self.system().tag.as_deref()
    }

    /// Its keys.
    pub fn keys(&self) -> &[String] {
        &self.system().keys
    }

    /// The value of a property.
    pub fn property(&self, name: &str) -> Option<&str> {
        self.raw.user_properties.get(name).map(String::as_str)
    }

    /// All its properties.
    pub fn properties(&self) -> &HashMap<String, String> {
        &self.raw.user_properties
    }

    /// Its message group.
    pub fn message_group(&self) -> Option<&str> {
        self.system().message_group.as_deref()
    }

    /// Its queue.
    pub fn queue(&self) -> u32 {
        self.system().queue_id.try_into().unwrap_or_default()
    }

    /// Its offset in the queue.
    pub fn offset(&self) -> u64 {
        self.system().queue_offset().try_into().unwrap_or_default()
    }

    /// When the broker stored it in its queue.
    pub fn stored_at(&self) -> Option<SystemTime> {
        self.system().store_timestamp?.try_into().ok()
    }

    /// The message as it came.
    #[doc(hidden)]
    pub fn raw(&self) -> &v2::Message {
        &self.raw
    }
}
