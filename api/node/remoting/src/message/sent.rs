//! Converts the message of a producer.

use std::str::FromStr;
use std::time::Duration;

use broker::check::Rules;
use broker::check::name::is_timer_key;
use broker::message::new::NewMessage;
use broker::names::{DEAD_LETTERS, RETRIES};
use bytes::Bytes;
use machine::catalog::TopicType;
use machine::settings::RETRY_LEVELS_MS;
use store::record::{BodyEncoding, MessageRecord};
use wire::properties::{LIGHT_QUEUES, SHARDING_KEY, TIMER_KEY, is_reserved};

use super::{bits, names};
use crate::commands::Refusal;

/// Properties that are not stored: this broker sets them for its consumers.
const NOT_STORED: [&str; 8] = [
    "1ST_POP_TIME",
    names::LEASE,
    names::RECONSUME_TIMES,
    names::CLUSTER,
    names::REGION,
    names::TRACE_ON,
    names::FLAGS,
    names::PLACE,
];

/// A message of a producer, without its properties.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The topic.
    pub topic: String,
    /// The type of that topic, if it exists.
    pub topic_type: Option<TopicType>,
    /// A number of the program.
    pub flag: i32,
    /// See [`bits`].
    pub sys_flag: i32,
    /// When it was created, in milliseconds since 1970.
    pub born_ms: u64,
    /// How often a consumer group has failed to process it.
    pub reconsume_times: i32,
    /// The body.
    pub body: Bytes,
}

/// Converts a message.  `properties`: of two with the same name, the last one counts; `from`: the address of the producer;
/// `new_id`: creates the message id, if the message has none.
///
/// # Errors
/// If a delay is not a number.
pub fn convert<'p>(
    sent: Sent,
    properties: impl Iterator<Item = (&'p str, &'p str)>,
    from: String,
    now_ms: u64,
    new_id: impl FnOnce() -> String,
) -> Result<NewMessage, Refusal> {
    let Sent { topic, topic_type, flag, sys_flag, born_ms, reconsume_times, body } = sent;
    let mut delays = Delays::default();
    let (mut message_id, mut keys, mut check_after, mut is_half) = (None, "", None, false);
    let mut record = MessageRecord::default();
    let mut reserved = Vec::new();
    // A copy for the consumer group keeps the first place of its message.
    let is_kept =
        |name: &str| name == names::PLACE && (topic.starts_with(RETRIES) || topic.starts_with(DEAD_LETTERS));
    for (name, value) in properties {
        match name {
            names::UNIQUE_KEY => message_id = Some(value.to_owned()),
            names::TAGS => record.tag = Some(value.to_owned()),
            names::KEYS => keys = value,
            SHARDING_KEY => record.message_group = Some(value.to_owned()),
            names::TRACE_CONTEXT => record.trace_context = Some(value.to_owned()),
            // A copy of a message that a consumer group failed to process is no half message.
            names::HALF if value.eq_ignore_ascii_case("true") => is_half = reconsume_times == 0,
            names::CHECK_AFTER_SECONDS => {
                // -1 means the default, and so does every other text that is no time.
                check_after = value.parse::<u32>().ok();
                record.properties.push((name.to_owned(), value.to_owned()));
            }
            names::DELAY_LEVEL => delays.level = Some(value),
            names::DELAY_SECONDS => delays.seconds = Some(value),
            names::DELAY_MS => delays.ms = Some(value),
            names::DUE_MS => delays.due_ms = Some(value),
            names::WAS_DUE_MS => delays.was_due_ms = Some(value),
            name if NOT_STORED.contains(&name) && !is_kept(name) => {}
            name if is_reserved(name) => replace(&mut reserved, name, value),
            name => record.properties.push((name.to_owned(), value.to_owned())),
        }
    }
    // As in RocketMQ, a time that has passed is no delay. But the type `delay` and a timer key work only with a due time.
    let needs_time = topic_type == Some(TopicType::Delay)
        || topic_type == Some(TopicType::Mixed) && can_replace_timer(&record);
    let due_ms = delays.settle(now_ms, needs_time, &mut reserved)?;
    record.keys = keys.split(' ').filter(|key| !key.is_empty()).map(str::to_owned).collect();
    if keys.starts_with(' ') || keys.ends_with(' ') || keys.contains("  ") {
        // Consumers get the text as it was sent.
        replace(&mut reserved, names::KEYS, keys);
    }
    if due_ms.is_some() && !is_half {
        // A delayed message has no order, so its sharding key is a property like others.
        reserved.extend(record.message_group.take().map(|key| (SHARDING_KEY.to_owned(), key)));
    }
    let is_gzip = sys_flag & bits::COMPRESSED != 0 && is_zlib(sys_flag);
    // The sort is stable, so the last of two properties with the same name stays.
    record.properties.reverse();
    record.properties.sort_by(|(one, _), (other, _)| one.cmp(other));
    record.properties.dedup_by(|(later, _), (first, _)| later == first);
    let record = MessageRecord {
        message_id: message_id.unwrap_or_else(new_id),
        half: is_half,
        in_queue_order: record.message_group.as_ref().is_none_or(String::is_empty)
            && !is_half
            && due_ms.is_none()
            && delays.due_ms.is_none(),
        body_encoding: if is_gzip { BodyEncoding::Gzip } else { BodyEncoding::Identity },
        born_ms,
        born_host: from,
        // Old producers leave a delay in a half message.
        due_ms: due_ms.filter(|_| !is_half),
        body,
        ..record
    };
    // Consumers get this bit with every half message.
    let sys_flag = if is_half { sys_flag & !bits::COMMITTED } else { sys_flag };
    reserved.extend(fields(flag, sys_flag, reconsume_times));
    let check_after = check_after.filter(|_| is_half).map(|seconds| Duration::from_secs(seconds.into()));
    Ok(NewMessage { record, reserved, check_after, rules: Rules::Broker, ..NewMessage::default() })
}

/// Whether a message has a timer key, and nothing that a delayed message with that key would lose or be refused for.
fn can_replace_timer(record: &MessageRecord) -> bool {
    let value =
        |wanted: &str| record.properties.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value);
    value(TIMER_KEY).is_some_and(|key| is_timer_key(key))
        && value(LIGHT_QUEUES).is_none_or(String::is_empty)
        && record.message_group.as_ref().is_none_or(String::is_empty)
}

/// Adds a property, or replaces the one of the same name.
fn replace(properties: &mut Vec<(String, String)>, name: &str, value: &str) {
    match properties.iter_mut().find(|(known, _)| known == name) {
        Some((_, known)) => value.clone_into(known),
        None => properties.push((name.to_owned(), value.to_owned())),
    }
}

/// The fields of a message that only the older protocol has, as properties.
fn fields(flag: i32, sys_flag: i32, reconsume_times: i32) -> impl Iterator<Item = (String, String)> {
    // The record has a field for zlib, the only compression that the newer protocol knows.
    let compressed = if is_zlib(sys_flag) { 0 } else { bits::COMPRESSED };
    let others = sys_flag & (bits::SEVERAL_TAGS | bits::COMMITTED | bits::COMPRESSION | compressed);
    let flags = (flag != 0 || others != 0).then(|| (names::FLAGS.to_owned(), format!("{flag} {others}")));
    let times =
        (reconsume_times > 0).then(|| (names::RECONSUME_TIMES.to_owned(), reconsume_times.to_string()));
    flags.into_iter().chain(times)
}

fn is_zlib(sys_flag: i32) -> bool {
    matches!(sys_flag & bits::COMPRESSION, 0 | bits::ZLIB)
}

/// The properties that delay a message.
#[derive(Default)]
struct Delays<'p> {
    level: Option<&'p str>,
    seconds: Option<&'p str>,
    ms: Option<&'p str>,
    due_ms: Option<&'p str>,
    was_due_ms: Option<&'p str>,
}

impl Delays<'_> {
    /// Returns the due time, in milliseconds since 1970, and adds the properties that consumers get to `kept`. A level replaces the
    /// other properties, which only newer clients set. A time that has passed is none, or `now_ms` if the message `needs_time`.
    fn settle(
        &self,
        now_ms: u64,
        needs_time: bool,
        kept: &mut Vec<(String, String)>,
    ) -> Result<Option<u64>, Refusal> {
        let mut keep = |name: &str, value: Option<&str>| {
            kept.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        };
        keep(names::DELAY_LEVEL, self.level);
        let level: Option<i64> = number(names::DELAY_LEVEL, self.level)?;
        if let Some(level) = level.filter(|level| *level > 0) {
            return Ok(Some(now_ms + delay_ms(level)));
        }
        keep(names::DELAY_SECONDS, self.seconds);
        keep(names::DELAY_MS, self.ms);
        keep(names::DUE_MS, self.due_ms);
        if self.was_due_ms.is_some() {
            keep(names::WAS_DUE_MS, self.was_due_ms);
            return Ok(None);
        }
        let seconds: Option<u64> = number(names::DELAY_SECONDS, self.seconds)?;
        let ms: Option<u64> = number(names::DELAY_MS, self.ms)?;
        let due_ms: Option<u64> = number(names::DUE_MS, self.due_ms)?;
        let delay_ms = seconds.map(|seconds| seconds.saturating_mul(1_000)).or(ms);
        let due_ms = delay_ms.map(|delay_ms| now_ms.saturating_add(delay_ms)).or(due_ms);
        let due_ms = due_ms.filter(|due_ms| needs_time || *due_ms > now_ms).map(|due_ms| due_ms.max(now_ms));
        keep(names::WAS_DUE_MS, due_ms.map(|due_ms| due_ms.to_string()).as_deref());
        Ok(due_ms)
    }
}

/// The delay of a level, from 1. A higher level counts as the highest one.
pub fn delay_ms(level: i64) -> u64 {
    let last = RETRY_LEVELS_MS.len() - 1;
    let at = usize::try_from(level.saturating_sub(1)).unwrap_or(0);
    RETRY_LEVELS_MS[at.min(last)]
}

fn number<T: FromStr>(name: &str, text: Option<&str>) -> Result<Option<T>, Refusal> {
    let Some(text) = text else { return Ok(None) };
    let number = text.trim().parse();
    number
        .map(Some)
        .map_err(|_| Refusal::illegal(format!("the property {name} is {text:?}, which is not valid")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_700_000_000_000;

    fn sent() -> Sent {
        Sent {
            topic: "orders".to_owned(),
            topic_type: None,
            flag: 0,
            sys_flag: 0,
            born_ms: NOW_MS - 5,
            reconsume_times: 0,
            body: Bytes::from_static(b"hello"),
        }
    }

    fn converted(sent: Sent, properties: &[(&str, &str)]) -> NewMessage {
        let properties = properties.iter().copied();
        convert(sent, properties, "10.0.0.9:4711".to_owned(), NOW_MS, || "new".to_owned()).unwrap()
    }

    #[test]
    fn each_property_gets_its_place() {
        let all = [
            ("UNIQ_KEY", "ID1"),
            ("KEYS", "k1 k2"),
            ("TAGS", "red"),
            ("colour", "replaced"),
            ("WAIT", "true"),
            ("colour", "red"),
            ("RETRY_TOPIC", "first"),
            ("CLUSTER", "other"),
            ("__SHARDINGKEY", "customer-7"),
        ];
        let NewMessage { record, reserved, .. } = converted(Sent { flag: 7, ..sent() }, &all);

        assert_eq!((record.message_id.as_str(), record.tag.as_deref()), ("ID1", Some("red")));
        assert_eq!(record.keys, ["k1", "k2"]);
        assert_eq!(record.message_group.as_deref(), Some("customer-7"));
        assert_eq!((record.born_host.as_str(), record.due_ms), ("10.0.0.9:4711", None));
        assert_eq!(record.properties, [("colour".to_owned(), "red".to_owned())]);
        let expected = [("WAIT", "true"), ("RETRY_TOPIC", "first"), ("MQ2_FLAG", "7 0")];
        assert_eq!(reserved, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(converted(sent(), &[]).record.message_id, "new");
    }

    #[test]
    fn a_copy_for_a_consumer_group_keeps_the_place_of_its_message() {
        let reserved = |topic: &str| {
            converted(Sent { topic: topic.to_owned(), ..sent() }, &[("DUP_INFO", "77")]).reserved
        };
        assert_eq!(reserved("%RETRY%g"), [("DUP_INFO".to_owned(), "77".to_owned())]);
        assert_eq!(reserved("orders"), []);
    }

    #[test]
    fn a_delay_is_a_level_or_a_time() {
        let due = |properties: &[(&str, &str)]| {
            let due = converted(sent(), properties).record.due_ms;
            due.map(|due| due as i64 - NOW_MS as i64)
        };
        assert_eq!(due(&[("DELAY", "3")]), Some(10_000));
        assert_eq!(due(&[("DELAY", "99"), ("TIMER_DELAY_MS", "1")]), Some(7_200_000));
        assert_eq!(due(&[("DELAY", "0")]), None);
        assert_eq!(due(&[("TIMER_DELAY_SEC", "2"), ("TIMER_DELAY_MS", "1")]), Some(2_000));
        assert_eq!(due(&[("TIMER_DELIVER_MS", "1700000000500")]), Some(500));
        assert_eq!(due(&[("TIMER_DELIVER_MS", "1600000000000")]), None, "the time has passed");
        assert_eq!(due(&[("DELAY", "3"), ("TRAN_MSG", "true")]), None, "a half message is not delayed");
        let wrong = convert(sent(), [("DELAY", "soon")].into_iter(), String::new(), NOW_MS, String::new);
        assert!(matches!(wrong, Err(Refusal::Error(crate::commands::Code::MessageIllegal, _))));
    }

    #[test]
    fn only_a_first_send_is_a_half_message() {
        let half = [("TRAN_MSG", "true"), ("PGROUP", "p"), ("CHECK_IMMUNITY_TIME_IN_SECONDS", "9")];
        let NewMessage { record, reserved, check_after, .. } = converted(sent(), &half);

        assert_eq!((record.half, check_after), (true, Some(Duration::from_secs(9))));
        assert_eq!(reserved, [("PGROUP".to_owned(), "p".to_owned())]);
        let NewMessage { record: copy, reserved, .. } =
            converted(Sent { reconsume_times: 2, ..sent() }, &half);
        assert!(!copy.half);
        assert!(reserved.contains(&("RECONSUME_TIME".to_owned(), "2".to_owned())));
    }

    #[test]
    fn only_zlib_is_known_to_newer_clients() {
        let encoding = |flags: i32| {
            let NewMessage { record, reserved, .. } = converted(Sent { sys_flag: flags, ..sent() }, &[]);
            (record.body_encoding, reserved)
        };
        assert_eq!(encoding(1), (BodyEncoding::Gzip, Vec::new()));
        let flags = |flags: &str| vec![("MQ2_FLAG".to_owned(), flags.to_owned())];
        assert_eq!(encoding(0x301), (BodyEncoding::Gzip, flags("0 768")));
        assert_eq!(encoding(0x101), (BodyEncoding::Identity, flags("0 257")));
    }
}
