//! Converts the message of a producer.

use std::time::Duration;

use broker::message::new::NewMessage;
use broker::{Fault, check};
use bytes::Bytes;
use proto::v2::{Encoding, Message, MessageType, SystemProperties};
use raft::clock;
use store::record::{BodyEncoding, MessageRecord};
use wire::flags::Flags;
use wire::properties::TIMER_KEY;

use super::time;
use crate::limits::ORIGIN_BYTES_MAX;

/// Converts a message, without its topic. The type that the client declares counts only for transactions.
///
/// # Errors
/// If it has no system properties, or a negative priority.
pub fn new_message(message: Message) -> Result<NewMessage, Fault> {
    let Some(system) = message.system_properties else {
        return Err(Fault::IllegalMessageId("the message has no id".into()));
    };
    of_parts(system, message.user_properties.into_iter().collect(), message.body)
}

/// As [`new_message`], for the fields of a message. No two properties may have the same name.
pub(super) fn of_parts(
    system: SystemProperties,
    properties: Vec<(String, String)>,
    body: Bytes,
) -> Result<NewMessage, Fault> {
    // The broker refuses a malformed duration as one that is out of range.
    let check_after = system
        .orphaned_transaction_recovery_duration
        .map(|wire| time::duration(&wire).unwrap_or(Duration::MAX));
    // The protocol has no field for a delay. LedgerMQ's own commands use this one, which otherwise only a received message has.
    let delay = system
        .invisible_duration
        .filter(|_| system.receipt_handle.is_none())
        .and_then(|wire| time::duration(&wire));
    let is_bounded = |text: &String| text.len() <= ORIGIN_BYTES_MAX;
    let record = MessageRecord {
        half: system.message_type() == MessageType::Transaction,
        body_encoding: match system.body_encoding() {
            Encoding::Gzip => BodyEncoding::Gzip,
            Encoding::Identity | Encoding::Unspecified => BodyEncoding::Identity,
        },
        message_id: system.message_id,
        tag: system.tag,
        keys: system.keys,
        message_group: system.message_group,
        properties,
        trace_context: system.trace_context.filter(is_bounded),
        due_ms: system.delivery_timestamp.as_ref().map(time::unix_ms),
        priority: check::message::priority(system.priority)?,
        lite_topic: system.lite_topic,
        born_host: Some(system.born_host).filter(is_bounded).unwrap_or_default(),
        born_ms: system.born_timestamp.as_ref().map_or_else(clock::now_ms, time::unix_ms),
        body,
        ..MessageRecord::default()
    };
    Ok(NewMessage { record, check_after, delay, ..NewMessage::default() })
}

/// As [`new_message`], for a message from a file. LedgerMQ's own commands describe it with fields that otherwise only a received
/// message has. Older nodes ignore them.
///
/// # Errors
/// As [`new_message`].
pub fn exported_message(mut message: Message) -> Result<NewMessage, Fault> {
    let system = message.system_properties.as_ref();
    let dead_letter_id = system.and_then(|it| it.dead_letter_queue.as_ref()).map(|it| it.message_id.clone());
    let is_committed = system.is_some_and(|it| it.queue_offset.is_some());
    let may_have_other_type = system.is_some_and(|it| it.store_timestamp.is_some());
    let spent_key = system.and_then(|it| it.receipt_handle.clone());
    let has_spent_timer_key = spent_key.is_some();
    let queue = system.and_then(ordered_queue);
    let flags = system.and_then(|it| Flags::parse(&it.store_host)?.for_body(&message.body));
    message.user_properties.extend(spent_key.map(|key| (TIMER_KEY.to_owned(), key)));
    let mut new = new_message(message)?;
    new.record.in_queue_order = queue.is_some();
    if let Some(id) = dead_letter_id {
        new = new.with_own_key(&id);
    }
    Ok(NewMessage {
        queue,
        reserved: flags.map(Flags::property).into_iter().collect(),
        rules: check::Rules::Exported,
        is_committed,
        may_have_other_type,
        has_spent_timer_key,
        ..new
    })
}

/// The queue by which a producer of RocketMQ 4 has kept an order. Such a message has the type FIFO, and no message group.
fn ordered_queue(system: &SystemProperties) -> Option<u32> {
    let is_plain = system.message_group.is_none() && system.delivery_timestamp.is_none();
    u32::try_from(system.queue_id).ok().filter(|_| is_plain && system.message_type() == MessageType::Fifo)
}

#[cfg(test)]
mod tests {
    use broker::caller::ClientLanguage;
    use broker::check::message::MessageLimits;
    use broker::meters::counts::MessageKind;

    use super::*;
    use crate::convert::status::ToStatus;

    fn message(sent: &Message, limits: MessageLimits) -> Result<MessageKind, Fault> {
        check::message::message(&new_message(sent.clone())?, limits)
    }

    const LIMITS: MessageLimits = MessageLimits {
        body_bytes: 4_194_304,
        max_delay: Duration::from_secs(365 * 24 * 3600),
        empty_body: false,
    };

    fn good() -> Message {
        Message {
            body: Bytes::from_static(b"hello"),
            system_properties: Some(SystemProperties { message_id: "id".into(), ..Default::default() }),
            ..Default::default()
        }
    }

    fn system(change: impl FnOnce(&mut SystemProperties)) -> Message {
        let mut message = good();
        change(message.system_properties.as_mut().unwrap());
        message
    }

    fn code(bad: &Message) -> i32 {
        message(bad, LIMITS).expect_err("a limit is broken").status(ClientLanguage::Java).code
    }

    #[test]
    fn a_trace_context_or_a_host_above_the_limit_is_not_stored() {
        for (sent, stored) in [(ORIGIN_BYTES_MAX, ORIGIN_BYTES_MAX), (ORIGIN_BYTES_MAX + 1, 0)] {
            let text = "x".repeat(sent);
            let sent = system(|it| (it.trace_context, it.born_host) = (Some(text.clone()), text));
            let record = new_message(sent).unwrap().record;
            assert_eq!([record.trace_context.unwrap_or_default().len(), record.born_host.len()], [stored; 2]);
        }
    }

    #[test]
    fn each_limit_has_its_code() {
        let body = |bytes: usize| Message { body: vec![0; bytes].into(), ..good() };
        assert_eq!(message(&body(4_194_304), LIMITS), Ok(MessageKind::Normal));
        assert_eq!(code(&body(4_194_305)), 41301);
        assert_eq!(code(&body(0)), 41302);
        assert!(message(&body(0), MessageLimits { empty_body: true, ..LIMITS }).is_ok());
        assert_eq!(code(&system(|system| system.message_id = " ".into())), 40009);
        for tag in ["", " ", "a|b", "a\u{7}"] {
            assert_eq!(code(&system(|system| system.tag = Some(tag.into()))), 40004, "{tag:?}");
        }
        for key in ["", " ", "a\nb"] {
            assert_eq!(code(&system(|system| system.keys = vec!["k".into(), key.into()])), 40005, "{key:?}");
        }
        for group in ["", " ", "a\tb", &"g".repeat(64)] {
            assert_eq!(code(&system(|system| system.message_group = Some(group.into()))), 40006, "{group:?}");
        }
    }

    #[test]
    fn properties_are_bounded_together_with_tag_and_keys() {
        let with = |properties: Vec<(String, String)>| Message {
            user_properties: properties.into_iter().collect(),
            ..system(|system| {
                system.tag = Some("t".repeat(100));
                system.keys = vec!["k".repeat(100)];
            })
        };
        let many = |count: usize| (0..count).map(|number| (format!("p{number}"), String::new())).collect();
        assert!(message(&with(many(128)), LIMITS).is_ok());
        assert_eq!(code(&with(many(129))), 43101);
        assert!(message(&with(vec![("p".into(), "v".repeat(16_383 - 200))]), LIMITS).is_ok());
        assert_eq!(code(&with(vec![("p".into(), "v".repeat(16_384 - 200))])), 43101);
        assert_eq!(code(&with(vec![("KEYS".into(), "v".into())])), 40007);
        assert_eq!(code(&with(vec![("p".into(), "a\u{0}".into())])), 40007);
    }

    #[test]
    fn an_exported_message_has_wider_limits_and_no_reserved_property() {
        let checked = |name: &str| {
            let sent = Message { user_properties: [(name.to_owned(), "a\nb".to_owned())].into(), ..good() };
            let exported = NewMessage { rules: check::Rules::Exported, ..new_message(sent).unwrap() };
            check::message::message(&exported, LIMITS).map_err(|fault| fault.code().0)
        };
        assert_eq!(checked("error"), Ok(MessageKind::Normal));
        assert_eq!(checked("RETRY_TOPIC"), Err(40007));
    }

    #[test]
    fn times_are_bounded() {
        let due = |ahead_ms: u64| {
            let timestamp = time::wire_timestamp(clock::now_ms() + ahead_ms);
            system(|system| system.delivery_timestamp = Some(timestamp))
        };
        const DAY_MS: u64 = 24 * 3600 * 1000;
        assert_eq!(message(&due(364 * DAY_MS), LIMITS), Ok(MessageKind::Delay));
        assert_eq!(code(&due(366 * DAY_MS)), 40012);
        let recovery = |seconds| {
            let duration = prost_types::Duration { seconds, nanos: 0 };
            system(|system| system.orphaned_transaction_recovery_duration = Some(duration))
        };
        assert!(message(&recovery(3600), LIMITS).is_ok());
        assert_eq!(code(&recovery(3601)), 40000);
        assert_eq!(code(&recovery(-1)), 40000);
    }

    #[test]
    fn the_type_is_derived_from_what_is_there() {
        let of = |change: fn(&mut SystemProperties)| message(&system(change), LIMITS).unwrap();
        let now = prost_types::Timestamp { seconds: 1, nanos: 0 };
        assert_eq!(of(|system| system.message_type = MessageType::Fifo as i32), MessageKind::Normal);
        assert_eq!(of(|system| system.message_group = Some("g".into())), MessageKind::Fifo);
        let mut both = system(|system| system.message_group = Some("g".into()));
        both.system_properties.as_mut().unwrap().delivery_timestamp = Some(now);
        assert_eq!(code(&both), 40014);
        let properties = both.system_properties.as_mut().unwrap();
        properties.message_type = MessageType::Transaction as i32;
        properties.message_group = None;
        assert_eq!(code(&both), 40014);
        both.system_properties.as_mut().unwrap().delivery_timestamp = None;
        assert_eq!(message(&both, LIMITS), Ok(MessageKind::Transaction));
        assert_eq!(of(|system| system.priority = Some(0)), MessageKind::Priority);
        assert_eq!(of(|system| system.lite_topic = Some("l".into())), MessageKind::Lite);
        assert_eq!(code(&system(|system| system.lite_topic = Some("l%".into()))), 40020);
        assert_eq!(code(&system(|system| system.priority = Some(-1))), 40000);
        let crossed = system(|system| {
            system.priority = Some(1);
            system.message_group = Some("g".into());
        });
        assert_eq!(code(&crossed), 40014);
    }
}
