//! A message for the broker, and the answer to its send.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message as _;
use proto::v2;
use wire::message_id::MessageIds;
use wire::properties::{ACKNOWLEDGE, TIMER_KEY};

use crate::access::duration;
use crate::limits::{MESSAGE_BYTES_MAX, TIME_MAX};
use crate::{Error, ErrorKind, producer};

/// The broker remembers the ids of one generator in runs, so a process has only one.
static IDS: LazyLock<MessageIds> = LazyLock::new(MessageIds::new);

/// A message to send.
///
/// It gets its id when it is made. So a clone is a repeat, which the broker stores only once within ten minutes. As the result
/// of a worker's handler it gets a new id for each job, unless you chose one with [`Message::id`].
///
/// ```
/// use std::time::Duration;
///
/// let timeout = ledgermq_client::Message::new("timeouts", "cancel order 4711")
///     .timer_key("order-4711")
///     .delay(Duration::from_secs(30 * 60));
/// assert_eq!(timeout.clone().message_id(), timeout.message_id());
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Message {
    pub(crate) topic: String,
    body: Bytes,
    properties: HashMap<String, String>,
    system: Box<v2::SystemProperties>,
    delay: Option<Duration>,
    is_id_chosen: bool,
}

impl Message {
    /// A message with a new id. An empty body is only for a compacted topic, where it deletes the key.
    pub fn new(topic: impl Into<String>, body: impl Into<Bytes>) -> Message {
        let system = Box::new(v2::SystemProperties { message_id: IDS.next(), ..Default::default() });
        Message {
            topic: topic.into(),
            body: body.into(),
            properties: HashMap::new(),
            system,
            delay: None,
            is_id_chosen: false,
        }
    }

    /// Replaces the id, so that another process can repeat the send. A used id with another content is a new message.
    pub fn id(mut self, id: impl Into<String>) -> Message {
        self.system.message_id = id.into();
        self.is_id_chosen = true;
        self
    }

    /// Sets the tag, by which consumers can filter.
    pub fn tag(mut self, tag: impl Into<String>) -> Message {
        self.system.tag = Some(tag.into());
        self
    }

    /// Adds a key, by which a search finds the message. A compacted topic keeps the newest message of each first key.
    pub fn key(mut self, key: impl Into<String>) -> Message {
        self.system.keys.push(key.into());
        self
    }

    /// Sets a property.
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Message {
        self.properties.insert(name.into(), value.into());
        self
    }

    /// Sets the message group. Its messages are stored in the order of their sends, and FIFO consumer groups get them so.
    pub fn message_group(mut self, group: impl Into<String>) -> Message {
        self.system.message_group = Some(group.into());
        self
    }

    /// Sets the priority, for a priority topic. Higher ones are delivered first.
    pub fn priority(mut self, priority: u8) -> Message {
        self.system.priority = Some(priority.into());
        self
    }

    /// Sets the lite topic, for a topic that has such.
    pub fn lite_topic(mut self, name: impl Into<String>) -> Message {
        self.system.lite_topic = Some(name.into());
        self
    }

    /// Delivers the message this long after its send.
    pub fn delay(mut self, delay: Duration) -> Message {
        (self.delay, self.system.delivery_timestamp) = (Some(delay.min(TIME_MAX)), None);
        self
    }

    /// Delivers the message at this time.
    pub fn deliver_at(mut self, time: SystemTime) -> Message {
        (self.delay, self.system.delivery_timestamp) = (None, Some(time.into()));
        self
    }

    /// Names a delayed message. It replaces the waiting message of its topic with the same key, and
    /// [`Client::cancel_timer`](crate::Client::cancel_timer) and [`Client::move_timer`](crate::Client::move_timer) find it.
    pub fn timer_key(self, key: impl Into<String>) -> Message {
        self.property(TIMER_KEY, key)
    }

    /// The id of the message.
    pub fn message_id(&self) -> &str {
        &self.system.message_id
    }

    /// A handler can return clones of one message for many jobs. With one id, the broker would store only the first of these results.
    pub(crate) fn into_result(mut self) -> Message {
        if !self.is_id_chosen {
            self.system.message_id = IDS.next();
        }
        self
    }

    /// The message of the protocol, as it is sent now. `is_half`: whether it begins a transaction.
    ///
    /// # Errors
    /// For the mistakes that the broker would not refuse, or not for this message alone.
    pub(crate) fn into_wire(self, is_half: bool) -> Result<v2::Message, Error> {
        let (mut system, now) = (*self.system, SystemTime::now());
        if let Some(delay) = self.delay {
            // The second field tells the broker that a repeat has the same delay, and not the same time.
            (system.delivery_timestamp, system.invisible_duration) =
                (Some((now + delay).into()), Some(duration(delay)));
        }
        let kind = match &system {
            _ if is_half => v2::MessageType::Transaction,
            v2::SystemProperties { delivery_timestamp: Some(_), .. } => v2::MessageType::Delay,
            v2::SystemProperties { message_group: Some(_), .. } => v2::MessageType::Fifo,
            v2::SystemProperties { priority: Some(_), .. } => v2::MessageType::Priority,
            v2::SystemProperties { lite_topic: Some(_), .. } => v2::MessageType::Lite,
            _ => v2::MessageType::Normal,
        };
        (system.message_type, system.born_timestamp) = (kind as i32, Some(now.into()));
        let invalid = |text: String| Err(Error::new(ErrorKind::Invalid, text));
        if self.properties.contains_key(TIMER_KEY) && system.delivery_timestamp.is_none() {
            return invalid("a timer key needs `delay` or `deliver_at`".to_owned());
        }
        // It would make one step of all the messages that are joined with this one.
        if self.properties.contains_key(ACKNOWLEDGE) {
            return invalid(format!("use `Job::ack_and_send` instead of the property {ACKNOWLEDGE}"));
        }
        let message = v2::Message {
            topic: Some(v2::Resource { name: self.topic, ..Default::default() }),
            user_properties: self.properties,
            system_properties: Some(system),
            body: self.body,
        };
        match message.encoded_len() {
            bytes if bytes > MESSAGE_BYTES_MAX => invalid(format!(
                "the message has {bytes} bytes; a body may have at most {}",
                wire::limits::BODY_BYTES_MAX
            )),
            _ => Ok(message),
        }
    }
}

/// A message that is fsynced on a majority of the replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sent {
    /// Its id.
    pub id: String,
    /// Its queue. `None` from older nodes, in a step with more than 256 results, and if another message of its call was refused.
    pub queue: Option<u32>,
    /// Its offset in the queue. `None` for a delayed message, for that of a transaction, and for a very late repeat.
    pub offset: Option<u64>,
    /// Whether the broker had the message already, by its id or by the topic's dedup property, and did not store it again. A node
    /// can also have sent it twice itself, during a failover. Older nodes do not say.
    pub is_repeat: bool,
}

impl Sent {
    pub(crate) fn of(message: &v2::Message, sent: producer::Sent) -> Sent {
        let waits = message.system_properties.as_ref().is_some_and(|system| {
            matches!(system.message_type(), v2::MessageType::Delay | v2::MessageType::Transaction)
        });
        let offset = u64::try_from(sent.entry.offset).ok().filter(|_| !waits);
        Sent { id: sent.entry.message_id, queue: sent.queue, offset, is_repeat: sent.is_repeat }
    }
}
