//! Dead letters that are [copies](machine::request::DeadLetter::is_copy): their origin, and sending them again.

use std::collections::BTreeMap;

use machine::access::{Action, Target};
use machine::catalog::{Topic, TopicType};
use machine::features::FeatureLevel;
use machine::hash::hash128;
use machine::names::{QueueKey, RaftGroupId, TopicId};
use machine::request::{DeadLettersWanted, RequestError, ResendResult};
use machine::rules::names::owner;
use store::record::MessageRecord;
use tokio::time::{Instant, sleep};
use wire::properties::SHARDING_KEY;

use super::Producer;
use super::letter_marks::{Mark, MarkKind};
use super::send::check_writable;
use crate::limits::COPY_QUOTA_POLL;
use crate::message::new::NewMessage;
use crate::message::number::queued;
use crate::message::publish::{Accepting, publish};
use crate::meters::counts::MessageKind;
use crate::names::DEAD_LETTERS;
use crate::quota::Load;
use crate::{Administrator, Broker, Caller, Fault, check};

/// The property of a retry with the topic of its original.
pub const RETRY_TOPIC: &str = "RETRY_TOPIC";
/// The one with the id of the original.
pub const ORIGIN_MESSAGE_ID: &str = "ORIGIN_MESSAGE_ID";
/// The one with the number of the original, which names its queue and offset.
pub const PLACE: &str = "DUP_INFO";
/// The one with the number of failed attempts.
pub const RECONSUME_TIMES: &str = "RECONSUME_TIME";

/// The message of a copy as its producer sent it, and its attempts: 0 if they are unknown.
pub fn original(mut copy: MessageRecord) -> (MessageRecord, u16) {
    let mut attempts = 0;
    for (name, value) in std::mem::take(&mut copy.properties) {
        match name.as_str() {
            RETRY_TOPIC => copy.topic = value,
            RECONSUME_TIMES => attempts = value.parse().unwrap_or(0),
            SHARDING_KEY => copy.message_group = Some(value),
            ORIGIN_MESSAGE_ID | PLACE => {}
            _ => copy.properties.push((name, value)),
        }
    }
    (MessageRecord { due_ms: None, half: false, ..copy }, attempts)
}

/// The [`RETRY_TOPIC`] for a retry of this record. Only a record that was written for a consumer group passes its own on: an
/// application can forward a retry with its properties to another topic.
pub fn retry_topic(record: &MessageRecord) -> &str {
    let named = record.properties.iter().find(|(name, _)| name == RETRY_TOPIC);
    named.filter(|_| owner(&record.topic).is_some()).map_or(&record.topic, |(_, topic)| topic)
}

/// The name of `topic` in the namespace of the consumer group that owns `own_topic`, if that group has one.
pub fn in_namespace(own_topic: &str, topic: &str) -> Option<String> {
    let (namespace, _) = owner(own_topic)?.split_once('%')?;
    Some(format!("{namespace}%{topic}"))
}

/// The topic that a retry or a dead letter was first sent to.
#[derive(Debug, PartialEq, Eq)]
pub struct FirstTopic {
    /// Its name.
    pub name: String,
    /// Whether the record can also mean the topic of that name in the namespace of its consumer group.
    pub is_ambiguous: bool,
}

/// The first topic of a record, or `None` if the record names none. `id_of` must know all topics of the record's cluster.
///
/// A node stores the full name. Older versions stored the name that a Java client had written without its namespace. So the topic in
/// that namespace is meant if the original was there, or if only that topic exists.
pub fn first_topic(record: &MessageRecord, id_of: impl Fn(&str) -> Option<TopicId>) -> Option<FirstTopic> {
    let written = Some(retry_topic(record)).filter(|topic| !topic.is_empty() && owner(topic).is_none())?;
    let twin = in_namespace(&record.topic, written).and_then(|name| Some((id_of(&name)?, name)));
    let (name, is_ambiguous) = match (twin, original_queue(record)) {
        (Some((id, name)), Some(queue)) if queue.topic == id => (name, false),
        (Some((_, name)), _) if id_of(written).is_none() => (name, false),
        (twin, queue) => (written.to_owned(), twin.is_some() && queue.is_none()),
    };
    Some(FirstTopic { name, is_ambiguous })
}

/// Writes the name of its [`first_topic`] into a retry. That must happen before the retry loses its [`PLACE`], or leaves its cluster.
pub fn name_first_topic(record: &mut MessageRecord, id_of: impl Fn(&str) -> Option<TopicId>) {
    let first = first_topic(record, id_of).map_or_else(|| retry_topic(record).to_owned(), |it| it.name);
    record.properties.retain(|(name, _)| name != RETRY_TOPIC);
    record.properties.push((RETRY_TOPIC.to_owned(), first));
    record.properties.sort_unstable();
}

/// The queue in which the original of a copy was.
fn original_queue(copy: &MessageRecord) -> Option<QueueKey> {
    let (_, place) = copy.properties.iter().find(|(name, _)| name == PLACE)?;
    queued(place.parse().ok()?).map(|(queue, _)| queue)
}

/// Admits a copy as a send. A refusal leaves its dead letter open, so the call can be repeated.
fn admit(producer: &Producer<'_>, topic: &Topic, record: &MessageRecord) -> Result<(), Fault> {
    check_writable(topic)?;
    // The delay or the transaction of a real dead letter has ended, and a client's copy need not have the priority.
    if !matches!(topic.kind, TopicType::Delay | TopicType::Transaction | TopicType::Priority) {
        check::message::fits(MessageKind::of(record), topic.kind, &topic.name)?;
    }
    producer.take_quota([(topic, Load::of([record]))])
}

/// The result of resending one copy.
#[derive(Debug)]
pub enum CopyResult {
    /// It has a result that any dead letter can have.
    Ended(ResendResult),
    /// The caller may not send it to its topic. A consumer can write a copy that names any topic.
    Refused(Fault),
    /// A quota is still used up after the [`QuotaWait`].
    Throttled(Fault),
}

/// The wait for quotas that the copies of one request share.
#[derive(Debug)]
pub struct QuotaWait {
    until: Instant,
    /// The topics with a throttled copy. Their later copies must not overtake it.
    throttled: BTreeMap<String, Fault>,
}

impl QuotaWait {
    /// Takes half of the time, so the other dead letters are handled before the deadline.
    pub fn before(deadline: Instant) -> QuotaWait {
        let now = Instant::now();
        QuotaWait { until: now + deadline.saturating_duration_since(now) / 2, throttled: BTreeMap::new() }
    }

    async fn admit(
        &mut self,
        producer: &Producer<'_>,
        topic: &Topic,
        record: &MessageRecord,
    ) -> Result<(), Fault> {
        loop {
            if let Some(fault) = self.throttled.get(&topic.name) {
                return Err(fault.clone());
            }
            match admit(producer, topic, record) {
                Err(Fault::TooManyRequests(_)) if Instant::now() < self.until => sleep(COPY_QUOTA_POLL).await,
                Err(fault @ Fault::TooManyRequests(_)) => {
                    self.throttled.insert(topic.name.clone(), fault);
                }
                admitted => return admitted,
            }
        }
    }
}

impl Broker {
    /// Counts a stored copy for the metrics, if `topic` is a topic of dead letters. `origin`: its [`RETRY_TOPIC`]. A copy without a
    /// known origin counts under `topic`, so that the metric still names its consumer group.
    pub fn count_letter_copy(&self, topic: &str, group: RaftGroupId, origin: Option<&str>) {
        let Some(consumer) = topic.strip_prefix(DEAD_LETTERS) else { return };
        let catalog = self.node.catalog();
        let Some(consumer) = catalog.consumers.get(consumer) else { return };
        let origin =
            origin.and_then(|name| catalog.topics.get(name)).map_or(consumer.dead_letters, |it| it.id);
        self.node.reports().count_letter_copy(group, origin, consumer.id);
    }
}

impl Administrator<'_> {
    /// Publishes a copy to the queue of its original, then marks it as sent again.
    ///
    /// # Errors
    /// If the cluster cannot read or store the message now.
    pub async fn resend_copy(
        &self,
        caller: &Caller,
        (group, queue): (RaftGroupId, QueueKey),
        offset: u64,
        wait: &mut QuotaWait,
        deadline: Instant,
    ) -> Result<CopyResult, Fault> {
        let wanted = DeadLettersWanted { group, queue, from: offset, max: 1, with_records: true };
        let letter = self.node.search().dead_letters(&wanted, deadline).await?.pop();
        let letter = letter.filter(|letter| letter.offset.0 == offset && letter.is_copy());
        let stored = letter.and_then(|letter| MessageRecord::decode(&letter.record).ok());
        let first_queue = stored.as_ref().and_then(original_queue).map(|queue| queue.number);
        let catalog = self.node.catalog();
        let first = stored.as_ref().and_then(|it| first_topic(it, |name| Some(catalog.topics.get(name)?.id)));
        let Some((mut record, attempts)) = stored.map(original) else {
            return Ok(CopyResult::Ended(ResendResult::Unknown));
        };
        // A refusal must not show that a topic exists, so a caller without the right gets the name in the record. That name is not
        // used if it is a topic, too: the message would go to the wrong one.
        let may_use = |name: &str| {
            self.access.may(caller, Action::Publish, Target::topic(name))
                || catalog.topics.contains_key(&record.topic)
        };
        if let Some(first) = first.filter(|it| may_use(&it.name)) {
            record.topic = first.name;
        }
        if record.topic.starts_with(DEAD_LETTERS) {
            // It names no original topic. A refusal would stop an older command before the other dead letters.
            return Ok(CopyResult::Ended(ResendResult::TopicGone));
        }
        let producer = match self.producer(caller, record.topic.clone().into()) {
            Ok(producer) => producer,
            Err(fault) => return Ok(CopyResult::Refused(fault)),
        };
        let level = catalog.feature_level;
        if level < FeatureLevel::RESENT_COPIES {
            let why = errors::needs_level(FeatureLevel::RESENT_COPIES, level);
            return Ok(CopyResult::Refused(Fault::BadRequest(why)));
        }
        let topic = match catalog.topics.get(&record.topic) {
            Some(topic) if (topic.kind == TopicType::Lite) == record.lite_topic.is_some() => topic,
            _ => return Ok(CopyResult::Ended(ResendResult::TopicGone)),
        };
        // With its dedup property the topic could take the message for a repeat of the original.
        let mut plain = Topic { settings: Default::default(), ..topic.clone() };
        // A consumer can write a copy itself, so a copy does not prove that the topic has accepted its message.
        if !self.may_pass_limits(caller, &topic.name) {
            plain.settings.max_backlog = topic.settings.max_backlog;
            if let Err(fault) = wait.admit(&producer, topic, &record).await {
                let is_quota = matches!(fault, Fault::TooManyRequests(_));
                let fault = self.refused_copy(caller, &topic.name, fault).await;
                return Ok(if is_quota { CopyResult::Throttled(fault) } else { CopyResult::Refused(fault) });
            }
        }
        let place = [group.0.into(), queue.topic.0.into(), queue.number.into(), offset].map(u64::to_be_bytes);
        // An older node chooses another queue, whose broker group would not recognize a repeated call.
        let chosen = first_queue.filter(|_| level >= FeatureLevel::PULL_SUBSCRIPTIONS);
        let message = NewMessage { queue: chosen, send_id: Some(hash128(&place.concat())), ..record.into() };
        let node = Accepting { store_host: self.store_host(), level, ..Accepting::default() };
        let copy = publish(message, &plain, node);
        let mark = Mark { group, queue, offset, kind: MarkKind::Resent { attempts } };
        match self.publish_and_mark(caller, topic, copy, mark, deadline).await {
            Ok(result) => Ok(CopyResult::Ended(result)),
            Err(error @ RequestError::Rejected(_)) => {
                Ok(CopyResult::Refused(self.refused_copy(caller, &topic.name, error).await))
            }
            Err(error) => Err(self.refused_copy(caller, &topic.name, error).await),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::number::of_queued;

    fn copy(topic: &str, named: Option<&str>, original_in: Option<u32>) -> MessageRecord {
        let place =
            original_in.map(|id| of_queued(QueueKey { topic: TopicId(id), number: 0 }, 5).to_string());
        let properties = [(RETRY_TOPIC, named.map(str::to_owned)), (PLACE, place)];
        let properties =
            properties.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        MessageRecord { topic: topic.to_owned(), properties, ..MessageRecord::default() }
    }

    fn id_of(name: &str) -> Option<TopicId> {
        (1..).zip(["shop%jobs", "shop%mail", "mail"]).find(|it| it.1 == name).map(|it| TopicId(it.0))
    }

    #[test]
    fn only_the_record_of_a_consumer_group_names_another_first_topic() {
        let first = |topic, named| first_topic(&copy(topic, named, None), id_of).map(|it| it.name);
        assert_eq!(first("jobs", Some("forwarded")).as_deref(), Some("jobs"));
        assert_eq!(first("%RETRY%g", Some("jobs")).as_deref(), Some("jobs"));
        assert_eq!(first("%RETRY%g", None), None);
        assert_eq!(first("%RETRY%g", Some("%DLQ%g")), None);
    }

    #[test]
    fn the_original_decides_between_a_topic_and_its_twin_in_the_namespace() {
        for (named, original_in, name, is_ambiguous) in [
            ("jobs", None, "shop%jobs", false),
            ("jobs", Some(9), "shop%jobs", false),
            ("shop%jobs", None, "shop%jobs", false),
            ("mail", Some(2), "shop%mail", false),
            ("mail", Some(3), "mail", false),
            ("mail", None, "mail", true),
        ] {
            let mut record = copy("%DLQ%shop%g", Some(named), original_in);
            assert_eq!(first_topic(&record, id_of), Some(FirstTopic { name: name.into(), is_ambiguous }));
            name_first_topic(&mut record, id_of);
            assert_eq!(retry_topic(&record), name);
        }
    }
}
