//! Checks a message against the limits and against its topic's type.

use std::time::Duration;

use machine::catalog::TopicType;
use raft::clock;
use store::record::MessageRecord;
use wire::properties::is_reserved;

use crate::Fault;
use crate::check::Rules;
use crate::limits::{
    BROKER_PROPERTIES_BYTES_MAX, LITE_TOPIC_BYTES_MAX, MESSAGE_GROUP_BYTES_END, MESSAGE_ID_BYTES_MAX,
    ORPHAN_RECOVERY_MAX, PROPERTIES_BYTES_MAX, PROPERTIES_MAX,
};
use crate::message::new::NewMessage;
use crate::meters::counts::MessageKind;

/// The configurable limits.
#[derive(Clone, Copy, Debug)]
pub struct MessageLimits {
    /// Longest body, in bytes.
    pub body_bytes: usize,
    /// Longest delay of a message.
    pub max_delay: Duration,
    /// Whether a body can be empty: in a compacted topic such a message deletes its key.
    pub empty_body: bool,
}

/// Checks a message and returns its kind.
///
/// # Errors
/// The first limit that the message exceeds.
pub fn message(message: &NewMessage, limits: MessageLimits) -> Result<MessageKind, Fault> {
    within_limits(message, limits)?;
    kind(&message.record)
}

/// Checks the body, the labels and the times of a message, but not whether they make one kind of message.
pub(crate) fn within_limits(message: &NewMessage, limits: MessageLimits) -> Result<(), Fault> {
    let record = &message.record;
    let empty_body = limits.empty_body || message.rules != Rules::Proxy;
    body(record.body.len(), MessageLimits { empty_body, ..limits })?;
    message_id(&record.message_id)?;
    match message.rules {
        Rules::Proxy => labels_of_proxy(record)?,
        Rules::Broker => properties_size(record, &message.reserved, BROKER_PROPERTIES_BYTES_MAX)?,
        Rules::Exported => labels_of_proxy(record).or_else(|_| labels_of_rocketmq_4(record))?,
    }
    times(message, limits.max_delay)
}

/// Checks the tag, the keys, the properties and the message group as RocketMQ's gRPC proxy does.
fn labels_of_proxy(record: &MessageRecord) -> Result<(), Fault> {
    tag(record)?;
    keys(record)?;
    properties(record)?;
    properties_size(record, &[], PROPERTIES_BYTES_MAX)?;
    message_group(record)
}

/// Checks that the protocol of RocketMQ 4 could have brought these labels. It joins them into one text, with two control
/// characters as separators. Its consumers would read a label with a separator as a further property, of any name.
fn labels_of_rocketmq_4(record: &MessageRecord) -> Result<(), Fault> {
    const NAME_ENDS: char = '\u{1}';
    const VALUE_ENDS: char = '\u{2}';
    let names = || record.properties.iter().map(|(name, _)| name);
    if let Some(name) = names().find(|name| is_reserved(name)) {
        return Err(Fault::IllegalProperty(errors::property_reserved(name)));
    }
    let values = record.properties.iter().map(|(_, value)| value);
    let labels = names().chain(values).chain(&record.tag).chain(&record.keys).chain(&record.message_group);
    if names().any(|name| name.contains(NAME_ENDS)) || labels.clone().any(|text| text.contains(VALUE_ENDS)) {
        return Err(Fault::IllegalProperty(errors::property_control()));
    }
    match labels.chain([&record.message_id]).map(|text| text.len() + 1).sum() {
        ..=BROKER_PROPERTIES_BYTES_MAX => Ok(()),
        bytes => Err(Fault::PropertiesTooLarge(errors::properties_long(bytes, BROKER_PROPERTIES_BYTES_MAX))),
    }
}

fn body(bytes: usize, limits: MessageLimits) -> Result<(), Fault> {
    let max = limits.body_bytes;
    match bytes {
        0 if !limits.empty_body => Err(Fault::BodyEmpty),
        bytes if bytes > max => Err(Fault::BodyTooLarge { bytes, max }),
        _ => Ok(()),
    }
}

fn message_id(id: &str) -> Result<(), Fault> {
    if id.trim().is_empty() {
        return Err(Fault::IllegalMessageId("the message id is blank".into()));
    }
    if id.len() > MESSAGE_ID_BYTES_MAX {
        let length = id.len();
        return Err(Fault::IllegalMessageId(errors::text!(
            "the message id has {length} bytes; at most {MESSAGE_ID_BYTES_MAX} are allowed"
        )));
    }
    Ok(())
}

fn tag(record: &MessageRecord) -> Result<(), Fault> {
    let Some(tag) = &record.tag else { return Ok(()) };
    if tag.trim().is_empty() {
        return Err(Fault::IllegalTag(errors::tag_blank()));
    }
    if tag.contains('|') {
        return Err(Fault::IllegalTag(errors::tag_separator()));
    }
    if has_control(tag) {
        return Err(Fault::IllegalTag(errors::tag_control()));
    }
    Ok(())
}

fn keys(record: &MessageRecord) -> Result<(), Fault> {
    for key in &record.keys {
        if key.trim().is_empty() {
            return Err(Fault::IllegalKey(errors::key_blank()));
        }
        if has_control(key) {
            return Err(Fault::IllegalKey(errors::key_control()));
        }
    }
    Ok(())
}

fn properties(record: &MessageRecord) -> Result<(), Fault> {
    let count = record.properties.len();
    if count > PROPERTIES_MAX {
        return Err(Fault::PropertiesTooLarge(errors::properties_many(count, PROPERTIES_MAX)));
    }
    for (key, value) in &record.properties {
        if key.trim().is_empty() {
            return Err(Fault::IllegalProperty(errors::property_blank()));
        }
        if is_reserved(key) {
            return Err(Fault::IllegalProperty(errors::property_reserved(key)));
        }
        if has_control(key) || has_control(value) {
            return Err(Fault::IllegalProperty(errors::property_control()));
        }
    }
    Ok(())
}

fn properties_size(record: &MessageRecord, more: &[(String, String)], max: usize) -> Result<(), Fault> {
    let named = record.properties.iter().chain(more).map(|(name, value)| name.len() + value.len());
    match record.tag.iter().chain(&record.keys).map(String::len).chain(named).sum::<usize>() {
        bytes if bytes > max => Err(Fault::PropertiesTooLarge(errors::properties_long(bytes, max))),
        _ => Ok(()),
    }
}

fn message_group(record: &MessageRecord) -> Result<(), Fault> {
    let Some(group) = &record.message_group else { return Ok(()) };
    let illegal = |why| Err(Fault::IllegalMessageGroup(why));
    if group.trim().is_empty() {
        return illegal(errors::message_group_blank());
    }
    if group.len() >= MESSAGE_GROUP_BYTES_END {
        let length = group.len();
        return illegal(errors::message_group_long(length, MESSAGE_GROUP_BYTES_END));
    }
    if has_control(group) {
        return illegal(errors::message_group_control());
    }
    Ok(())
}

fn times(message: &NewMessage, max_delay: Duration) -> Result<(), Fault> {
    if let Some(due_ms) = message.record.due_ms {
        let ahead_ms = due_ms.saturating_sub(clock::now_ms());
        if Duration::from_millis(ahead_ms) > max_delay {
            let (hours, most) = (ahead_ms / 3_600_000, max_delay.as_secs() / 3_600);
            return Err(Fault::IllegalDeliveryTime(errors::delay_long(hours, most)));
        }
    }
    if message.rules != Rules::Broker && message.check_after.is_some_and(|after| after > ORPHAN_RECOVERY_MAX)
    {
        return Err(Fault::BadRequest(errors::text!(
            "the recovery time of an orphaned transaction must be between 0 and {} s",
            ORPHAN_RECOVERY_MAX.as_secs()
        )));
    }
    Ok(())
}

fn kind(record: &MessageRecord) -> Result<MessageKind, Fault> {
    let delayed = record.due_ms.is_some();
    let ordered = record.message_group.is_some();
    let conflict = |why| Err(Fault::TypeConflict(why));
    if let Some(lite) = &record.lite_topic {
        lite_topic(lite)?;
    }
    if record.priority.is_some() && (delayed || ordered || record.lite_topic.is_some()) {
        return conflict(errors::priority_alone());
    }
    let transaction = record.half;
    if delayed && ordered {
        return conflict(errors::delay_unordered());
    }
    if transaction && delayed {
        return conflict("a message of a transaction cannot have a delivery time".into());
    }
    if record.lite_topic.is_some() && (delayed || ordered || transaction) {
        return conflict(errors::lite_alone());
    }
    Ok(MessageKind::of(record))
}

/// Reads a priority that a protocol has as a signed number.
///
/// # Errors
/// [`Fault::BadRequest`] for a negative one.
pub fn priority(priority: Option<i32>) -> Result<Option<u32>, Fault> {
    let negative = |priority| Fault::BadRequest(errors::priority_negative(priority));
    priority.map(|priority| u32::try_from(priority).map_err(|_| negative(priority))).transpose()
}

/// Whether a lite topic may have this name.
///
/// # Errors
/// [`Fault::IllegalLiteTopic`] with the reason.
pub fn lite_topic(name: &str) -> Result<(), Fault> {
    let letters = name.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-'));
    if name.is_empty() || name.len() > LITE_TOPIC_BYTES_MAX || !letters {
        return Err(Fault::IllegalLiteTopic(errors::lite_name(LITE_TOPIC_BYTES_MAX)));
    }
    Ok(())
}

/// Whether a topic accepts messages of this type.
///
/// # Errors
/// [`Fault::TypeConflict`] with the reason.
pub fn fits(kind: MessageKind, topic: TopicType, topic_name: &str) -> Result<(), Fault> {
    if takes(topic, kind) {
        return Ok(());
    }
    let (is, wants) = (kind.name().to_uppercase(), format!("{topic:?}").to_uppercase());
    let refusal = errors::topic_takes(topic_name, wants, is);
    // A mixed topic would refuse the messages of these two types.
    if matches!(topic, TopicType::Priority | TopicType::Lite) || !takes(TopicType::Mixed, kind) {
        return Err(Fault::TypeConflict(refusal));
    }
    let hint = match (topic, kind) {
        (TopicType::Fifo, MessageKind::Normal) => "Give the message a message group".to_owned(),
        _ => format!(
            "Unless the topic is compacted, `ledgermq topic update {topic_name} --type mixed` lets it accept both"
        ),
    };
    Err(Fault::TypeConflict(refusal.followed_by(&hint)))
}

/// The type of the topic that a message creates: the default if it accepts the message, else the message's own type.
pub fn topic_type(kind: MessageKind, default: TopicType) -> TopicType {
    if takes(default, kind) {
        return default;
    }
    match kind {
        MessageKind::Fifo => TopicType::Fifo,
        MessageKind::Delay => TopicType::Delay,
        MessageKind::Transaction => TopicType::Transaction,
        MessageKind::Priority => TopicType::Priority,
        MessageKind::Lite => TopicType::Lite,
        MessageKind::Normal => TopicType::Normal,
    }
}

fn takes(topic: TopicType, kind: MessageKind) -> bool {
    match topic {
        TopicType::Normal => kind == MessageKind::Normal,
        TopicType::Fifo => kind == MessageKind::Fifo,
        TopicType::Delay => kind == MessageKind::Delay,
        TopicType::Transaction => kind == MessageKind::Transaction,
        TopicType::Priority => kind == MessageKind::Priority,
        TopicType::Lite => kind == MessageKind::Lite,
        TopicType::Mixed => matches!(
            kind,
            MessageKind::Normal | MessageKind::Fifo | MessageKind::Delay | MessageKind::Transaction
        ),
    }
}

fn has_control(text: &str) -> bool {
    text.chars().any(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_decides_the_type_where_the_default_does_not_take_it() {
        assert_eq!(topic_type(MessageKind::Fifo, TopicType::Mixed), TopicType::Mixed);
        assert_eq!(topic_type(MessageKind::Priority, TopicType::Mixed), TopicType::Priority);
        assert_eq!(topic_type(MessageKind::Lite, TopicType::Mixed), TopicType::Lite);
        assert_eq!(topic_type(MessageKind::Delay, TopicType::Normal), TopicType::Delay);
    }

    #[test]
    fn a_topic_takes_only_its_type_unless_it_is_mixed() {
        assert_eq!(fits(MessageKind::Fifo, TopicType::Fifo, "t"), Ok(()));
        assert_eq!(fits(MessageKind::Fifo, TopicType::Mixed, "t"), Ok(()));
        let refused = fits(MessageKind::Normal, TopicType::Fifo, "orders").unwrap_err();
        assert_eq!(
            refused.to_string(),
            "topic orders accepts FIFO messages; this one is NORMAL. \
             Give the message a message group"
        );
        let delayed = fits(MessageKind::Delay, TopicType::Normal, "orders").unwrap_err();
        assert!(delayed.to_string().contains("`ledgermq topic update orders --type mixed`"), "{delayed}");
        let priority = fits(MessageKind::Priority, TopicType::Fifo, "orders").unwrap_err();
        assert!(priority.to_string().ends_with("this one is PRIORITY"), "{priority}");
        assert_eq!(refused.code().0, 40014);
        assert!(fits(MessageKind::Priority, TopicType::Mixed, "t").is_err());
    }
}
