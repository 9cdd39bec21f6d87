//! Sends salvaged messages to a running broker, in their original order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::access::{Broker, ClientError};
use client::router::Tries;
use machine::by_name::ByName;
use machine::catalog::{Catalog, Topic, TopicType};
use machine::rules::names::owner;
use proto::admin::{self, SalvagedMessage, StoreSalvagedRequest};
use raft::salvage::{MessageState, Salvaged, fingerprint};
use store::record::MessageRecord;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::note;
use terminal::target::ADMIN_TIMEOUT;
use tonic::Code;
use wire::properties::TIMER_KEY;

use super::REPEAT_DOUBLES;
use super::keys::{KeyChecks, key_hash};
use super::not_sent::NotSent;
use super::twins::Twins;

/// Maximum messages in one call, and maximum bytes of their records. A larger record is sent alone.
const BATCH_MAX: usize = 32;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Queues of a topic that is not in the catalog.
const QUEUES: u32 = 8;
/// Maximum rejected messages that are listed.
const REFUSALS_SHOWN_MAX: usize = 100;

/// Sends messages, and creates their topics with the original settings: see [`settings`].
pub(super) struct Sender {
    broker: Broker,
    topics: ByName<Topic>,
    /// The names of those that a mirror writes.
    copies: BTreeSet<String>,
    /// The topics that exist at the broker.
    created: BTreeSet<String>,
    /// Those that are compacted there.
    compacted: BTreeSet<String>,
    /// Those that keep only unacknowledged messages there.
    work_queues: BTreeSet<String>,
    /// Those that have a size limit there, and got messages.
    limited: BTreeSet<String>,
    /// Those that had a size limit and have none there, each with that limit.
    unlimited: BTreeMap<String, u64>,
    timeout: Duration,
    /// Whether the values of compacted topics replace those at the broker, whatever their times are.
    overwrites: bool,
    /// The start of this run.
    began_ms: u64,
    /// Messages of one topic for the next call, each with its id.
    batch: Vec<(String, SalvagedMessage)>,
    batch_topic: String,
    batch_bytes: usize,
    /// The fingerprint of the last message of each key, by the hash of its topic and the key.
    last_of_key: BTreeMap<u128, u64>,
    /// The predecessor of each rejected message, by its fingerprint. The next message of its key follows that one.
    before_refused: BTreeMap<u64, u64>,
    twins: Twins,
    pub(super) sent: u64,
    /// Sent delayed messages whose timer keys the broker could not register.
    pub(super) without_timer_key: u64,
    pub(super) not_sent: NotSent,
    /// Topics without a message that the broker may lack, or has without their compaction or `keep`.
    pub(super) missing_topics: Vec<String>,
    pub(super) keys: KeyChecks,
}

impl Sender {
    pub(super) fn new(broker: Broker, catalog: &Catalog, timeout: Duration, overwrites: bool) -> Sender {
        let copies = catalog.topics.values().filter(|topic| catalog.mirror_of(topic).is_some());
        Sender {
            broker,
            topics: catalog.topics.clone(),
            copies: copies.map(|topic| topic.name.clone()).collect(),
            created: BTreeSet::new(),
            compacted: BTreeSet::new(),
            work_queues: BTreeSet::new(),
            limited: BTreeSet::new(),
            unlimited: BTreeMap::new(),
            timeout,
            overwrites,
            began_ms: raft::clock::now_ms(),
            batch: Vec::new(),
            batch_topic: String::new(),
            batch_bytes: 0,
            last_of_key: BTreeMap::new(),
            before_refused: BTreeMap::new(),
            twins: Twins::default(),
            sent: 0,
            without_timer_key: 0,
            not_sent: NotSent::default(),
            missing_topics: Vec::new(),
            keys: KeyChecks::default(),
        }
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let of_work_queue = |topic: &String| {
            format!(
                "topic {topic} deletes a message when its subscribers have acknowledged it, and a salvage copies no consumer groups. \
                 Before any consumer starts, run `ledgermq group create GROUP` and `ledgermq group subscribe GROUP {topic} --from first` \
                 at the target, for each consumer group that is missing there"
            )
        };
        let of_limited = |topic: &String| {
            format!(
                "topic {topic} has --retention-bytes at the target, which can delete salvaged messages before a consumer reads them. \
                 Check its first offsets with `ledgermq topic describe {topic}`. If messages are missing and the topic has only salvaged \
                 ones, delete it, and repeat the command. {REPEAT_DOUBLES}"
            )
        };
        let of_unlimited = |(topic, bytes): (&String, &u64)| {
            format!(
                "topic {topic} has no size limit at the target, because the limit could delete salvaged messages. When its consumers \
                 have caught up, run `ledgermq topic update {topic} --retention-bytes {bytes}B`"
            )
        };
        let warnings = self.work_queues.iter().map(of_work_queue).chain(self.limited.iter().map(of_limited));
        warnings.chain(self.unlimited.iter().map(of_unlimited)).chain(self.keys.warnings()).collect()
    }

    /// Whether a size limit at the broker may have deleted sent messages.
    pub(super) fn may_be_trimmed(&self) -> bool {
        !self.limited.is_empty()
    }

    /// Sends a message, or keeps it for the next call.
    ///
    /// # Errors
    /// The broker cannot be reached, or accepts no messages.
    pub(super) async fn send(&mut self, message: Salvaged) -> Result<(), Failure> {
        let Ok(record) = message.record else { return Ok(()) };
        let topic = self.topics.get(&record.topic);
        if let Some(count) = self.not_sent.counter(&message.state, &record, topic) {
            *count += 1;
            return Ok(());
        }
        if self.batch_topic != record.topic {
            self.flush().await?;
            self.create_topic(&record.topic, Some(&record)).await?;
            self.batch_topic.clone_from(&record.topic);
        }
        let is_compacted = self.compacted.contains(&record.topic);
        let follows = replacing_key(&message.state, &record, is_compacted)
            .and_then(|key| self.last_of_key.insert(key, fingerprint(&record)));
        // Without the tables, the time may be that of a record's relocation.
        let known_ms = message.stored_ms.filter(|_| message.state != MessageState::Unknown);
        let overwrites = self.overwrites && is_compacted;
        let stored_unix_ms = (!overwrites).then_some(known_ms.unwrap_or(0));
        let Salvaged { group, queue, offset, stored_ms, .. } = message;
        // No value of a compacted topic may count as a repeat of an earlier run: its key may have an older value again, which would
        // then win. The broker's lookup of the key finds the values that it has already.
        let run = if is_compacted { format!(" run {}", self.began_ms) } else { String::new() };
        let place = format!("{group} {queue} {offset:?} {stored_ms:?}{run}");
        let encoded = record.encode();
        let place = self.twins.place(place, &encoded, &message.state, stored_ms, record.due_ms);
        let salvaged = SalvagedMessage { record: encoded, queue, place, stored_unix_ms, follows };
        let bytes = salvaged.record.len();
        let is_full = self.batch.len() >= BATCH_MAX || self.batch_bytes + bytes > BATCH_BYTES_MAX;
        if is_full {
            self.flush().await?;
        }
        self.batch_bytes += bytes;
        self.batch.push((record.message_id, salvaged));
        Ok(())
    }

    /// Sends the last messages, and completes the counts.
    ///
    /// # Errors
    /// The broker cannot be reached, or accepts no messages.
    pub(super) async fn finish(&mut self) -> Result<(), Failure> {
        self.flush().await?;
        // The order of a value stays unknown only if the broker has no later value of the salvaged log.
        let confirmed = self.not_sent.order_unknown.saturating_sub(self.keys.left_out_by_time());
        self.not_sent.order_unknown -= confirmed;
        self.not_sent.outdated += confirmed;
        Ok(())
    }

    /// Sends the waiting messages. If the broker rejects one of several, they are sent one by one.
    async fn flush(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        if batch.is_empty() {
            return Ok(());
        }
        match self.send_all(batch.iter().map(|(_, message)| message.clone()).collect()).await {
            Ok(()) => return Ok(()),
            Err(error) if !is_about_message(&error) => return Err(failure(error)),
            Err(_) => {}
        }
        for (id, message) in batch {
            match self.send_all(vec![message.clone()]).await {
                Ok(()) => {}
                Err(error) if is_about_message(&error) => {
                    self.not_sent.refused += 1;
                    if let Some(follows) = self.predecessor(&message)
                        && let Ok(record) = MessageRecord::decode(&message.record)
                    {
                        self.before_refused.insert(fingerprint(&record), follows);
                    }
                    if self.not_sent.refusals.len() < REFUSALS_SHOWN_MAX {
                        self.not_sent.refusals.insert(id, error.to_string());
                    }
                }
                Err(error) => return Err(failure(error)),
            }
        }
        Ok(())
    }

    /// The fingerprint of the last earlier message of its key that was not rejected.
    fn predecessor(&self, message: &SalvagedMessage) -> Option<u64> {
        message.follows.map(|follows| self.before_refused.get(&follows).copied().unwrap_or(follows))
    }

    /// Repeats the call until its outcome is known, or the time is over. Counts the messages.
    async fn send_all(&mut self, mut messages: Vec<SalvagedMessage>) -> Result<(), ClientError> {
        for message in &mut messages {
            message.follows = self.predecessor(message);
        }
        let mut tries = Tries::within(self.timeout);
        let asked = StoreSalvagedRequest { topic: self.batch_topic.clone(), messages };
        let broker = &self.broker;
        let answer = loop {
            match ask!(broker.store_salvaged(asked.clone()), ADMIN_TIMEOUT.min(self.timeout)) {
                Ok(answer) => break answer,
                Err(error) => tries.after(error).await?,
            }
        };
        let confirmed = self.keys.add(&asked, &answer, self.compacted.contains(&asked.topic));
        let left_out = answer.outdated + answer.order_unknown + answer.timer_key_taken;
        self.sent += (asked.messages.len() as u64).saturating_sub(left_out);
        self.without_timer_key += answer.without_timer_key;
        self.not_sent.outdated += answer.outdated + confirmed;
        self.not_sent.order_unknown =
            (self.not_sent.order_unknown + answer.order_unknown).saturating_sub(confirmed);
        self.not_sent.timer_key_taken += answer.timer_key_taken;
        Ok(())
    }

    /// Creates the topics that got no message. Otherwise their first producer would create them without their settings. All
    /// messages are stored by now, so a failure is only a warning.
    pub(super) async fn create_other_topics(&mut self) {
        // A new mirror would not copy a topic that exists.
        let is_wanted = |name: &String| {
            owner(name).is_none() && !self.created.contains(name) && !self.copies.contains(name)
        };
        let others: Vec<_> = self.topics.values().map(|topic| topic.name.clone()).filter(is_wanted).collect();
        let mut others = others.into_iter();
        while let Some(name) = others.next() {
            let Err(failure) = self.create_topic(&name, None).await else { continue };
            let mut names = vec![name];
            if matches!(failure.itself(), Failure::Unreachable(_)) {
                // Each further call would wait for its timeout.
                names.extend(others.by_ref());
            }
            note(&format!(
                "warning: before the producers start, create or correct these topics at the target: {}. The cause: {failure}",
                names.join(", ")
            ));
            self.missing_topics.extend(names);
        }
    }

    /// Creates a topic. `first`: its first message, which decides the type if the catalog lacks it. An existing topic is not changed.
    async fn create_topic(&mut self, name: &str, first: Option<&MessageRecord>) -> Result<(), Failure> {
        if self.created.contains(name) {
            return Ok(());
        }
        let request = match self.topics.get(name) {
            Some(topic) => admin::CreateTopicRequest {
                name: topic.name.clone(),
                r#type: topic.kind as i32,
                queues: topic.queues.len() as u32,
                if_not_exists: true,
                settings: Some(settings(topic)),
            },
            None => admin::CreateTopicRequest {
                name: name.to_owned(),
                r#type: first.map_or(TopicType::Mixed, kind_for) as i32,
                queues: QUEUES,
                if_not_exists: true,
                settings: None,
            },
        };
        let (broker, wanted) = (&self.broker, request.r#type());
        let found = ask!(broker.create_topic(request))?.topic.unwrap_or_default();
        if first.is_some() && self.topics.contains_key(name) && !accepts_all_of(found.r#type(), wanted) {
            let [found, wanted] = [found.r#type(), wanted].map(|kind| format!("{kind:?}").to_lowercase());
            note(&format!(
                "warning: topic {name} had the type {wanted}, and has the type {found} at the target. Its consumers there can get kinds \
                 of messages that they do not expect"
            ));
        }
        let settings = found.settings;
        if settings.as_ref().is_some_and(|settings| settings.keep_unacknowledged()) {
            self.work_queues.insert(name.to_owned());
        }
        let old_limit = self.topics.get(name).and_then(|topic| topic.settings.retention_bytes);
        if settings.as_ref().is_some_and(|settings| settings.retention_bytes() > 0) {
            self.limited.extend(first.map(|_| name.to_owned()));
        } else if let Some(bytes) = old_limit.filter(|bytes| *bytes > 0) {
            self.unlimited.insert(name.to_owned(), bytes);
        }
        if settings.is_some_and(|settings| settings.compact()) {
            self.compacted.insert(name.to_owned());
        }
        self.created.insert(name.to_owned());
        Ok(())
    }

    /// Adds to a failure of the run what the operator must know before a repeat.
    pub(super) fn interrupted_by(&self, failure: Failure) -> Failure {
        let sent = self.sent;
        failure.reworded(|text| format!("{text} ({sent} messages were sent before this. {REPEAT_DOUBLES})"))
    }
}

fn failure(error: ClientError) -> Failure {
    if has_code(&error, Code::Unimplemented) {
        return Failure::Failed("the broker is too old for salvaged messages".to_owned())
            .advise("upgrade it, or run this command with the broker's version of ledgermq");
    }
    error.into()
}

/// The hash of the topic and the key by which a message may replace an earlier one of the salvaged log. That log has replaced
/// timers only if its tables are lost.
fn replacing_key(state: &MessageState, record: &MessageRecord, is_compacted: bool) -> Option<u128> {
    let key = if record.due_ms.is_some() {
        let timer_key = record.properties.iter().find(|(name, _)| name == TIMER_KEY);
        timer_key.map(|(_, key)| key).filter(|_| *state == MessageState::Unknown)
    } else {
        record.keys.first().filter(|_| is_compacted)
    };
    key.map(|key| key_hash(&record.topic, key))
}

/// Whether the broker rejects only this message, because a part of it is invalid or too large.
fn is_about_message(error: &ClientError) -> bool {
    has_code(error, Code::InvalidArgument)
}

fn has_code(error: &ClientError, code: Code) -> bool {
    matches!(error, ClientError::Status(status) if status.code() == code)
}

/// The type of topic that accepts such a message.
fn kind_for(record: &MessageRecord) -> TopicType {
    match (&record.lite_topic, record.priority) {
        (Some(_), _) => TopicType::Lite,
        (None, Some(_)) => TopicType::Priority,
        (None, None) => TopicType::Mixed,
    }
}

/// Whether a topic of the type `target` accepts every message that one of the type `source` does.
fn accepts_all_of(target: admin::TopicType, source: admin::TopicType) -> bool {
    use admin::TopicType::{Lite, Mixed, Priority};
    target == source || target == Mixed && !matches!(source, Lite | Priority)
}

/// A size limit is left out. The salvage adds trimmed messages that consumers still need, and can change the queues of messages.
fn settings(topic: &Topic) -> admin::TopicSettings {
    let copied = topic.settings.clone().for_copy();
    let settings = machine::settings::TopicSettings { broker_group: None, retention_bytes: None, ..copied };
    machine::convert_topic_settings!(settings => admin::TopicSettings)
}
