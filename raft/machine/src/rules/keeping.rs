//! Decides which messages stay, whatever their age.
//!
//! A topic with `keep` keeps its messages for the consumer groups that subscribe to it: those with a cursor in one of its queues, in
//! any broker group, or with a note in the catalog, which outlasts a lost broker group. If there is none, everything stays. A
//! consumer group that has never read may be meant for this topic, so it counts, too.
//!
//! A message that failed is not done. So a consumer group that subscribes to such a topic keeps its retries, and its dead letters
//! until an operator handles them. It still does when it has lost that topic. A reader of the dead letters ends none, unless their
//! topic has `keep` itself.
//!
//! No client can confirm anything. So the messages that the first subscriber's first read skips stay, until an operator decides.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, ConsumerGroup, RETRIES_PREFIX, StartFrom, Topic, TopicType};
use crate::features::FeatureLevel;
use crate::names::{ConsumerGroupId, TopicId};
use crate::settings::TopicSettings;

/// Pairs of a consumer group and a topic to which it subscribes.
pub type Subscriptions = BTreeSet<(ConsumerGroupId, TopicId)>;

/// A consumer group, and its start in queues where it has no cursor.
pub type Reader = (ConsumerGroupId, StartFrom);

/// The messages that a topic keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// Those that one of these consumer groups has not acknowledged. Without any: all messages.
    Unacknowledged(Vec<Reader>),
    /// Dead letters that no operator has handled.
    DeadLetters,
}

/// A change of [`ConsumerGroup::skips`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipNote {
    /// Before a read: whether it skips messages of a topic without a subscriber. Only the first note counts.
    Read(bool),
    /// An operator has decided about the skipped messages.
    Decided,
    /// The subscription is deleted, so the next read is a first one again. In a copy also: the source keeps no skipped messages.
    Unsubscribed,
}

impl SkipNote {
    pub(crate) fn apply(self, group: &mut ConsumerGroup, topic: TopicId) {
        match self {
            SkipNote::Read(skips) => _ = group.skips.entry(topic).or_insert(skips),
            SkipNote::Decided => _ = group.skips.insert(topic, false),
            SkipNote::Unsubscribed => _ = group.skips.remove(&topic),
        }
    }
}

/// A change of [`ConsumerGroup::subscribed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SubscriptionNote {
    /// A client or an operator subscribes, or moves the subscription, with this [`start_ms`]. The earliest start stays.
    Made(u64),
    /// A cursor has no note. It may have been deleted since, so this changes no existing note. The start is that of the consumer group.
    Found,
    /// The cursors are deleted next.
    Deleted,
}

impl SubscriptionNote {
    pub(crate) fn apply(self, group: &mut ConsumerGroup, topic: TopicId) {
        let known_ms = group.or_noted(group.first_start(topic), topic).time_ms();
        match self {
            SubscriptionNote::Made(ms) => _ = group.subscribed.insert(topic, Some(ms.min(known_ms))),
            SubscriptionNote::Found => _ = group.subscribed.entry(topic).or_insert(Some(known_ms)),
            SubscriptionNote::Deleted => _ = group.subscribed.insert(topic, None),
        }
    }
}

/// Whether the catalog can note a subscription to a topic. In a copy it cannot, because the mirror creates and deletes the cursors.
fn can_note(catalog: &Catalog, topic: &Topic) -> bool {
    topic.kind != TopicType::Lite
        && catalog.feature_level >= FeatureLevel::LASTING_KEEPING
        && catalog.mirror_of(topic).is_none()
}

/// Whether the catalog notes all subscriptions to a topic.
pub fn notes_subscriptions(catalog: &Catalog, topic: &Topic) -> bool {
    topic.settings.keeps_unacknowledged() && can_note(catalog, topic)
}

/// Whether a pull that creates no cursor needs a [`SubscriptionNote::Made`]. The note counts once the topic has `keep`. Every consumer
/// of RocketMQ 4 pulls its own retries, which [`needs`] keeps without a note.
pub fn needs_pull_note(catalog: &Catalog, group: &ConsumerGroup, topic: &Topic) -> bool {
    group.noted_start_ms(topic.id) != Some(0)
        && topic.name.strip_prefix(RETRIES_PREFIX) != Some(group.name.as_str())
        && can_note(catalog, topic)
}

/// The start to note for a cursor that is set to `from` after `now_ms`. "Last" and a time in the future both mean the present end of
/// the queue. A clock that is behind must not move that before the creation of the consumer group.
pub fn start_ms(group: &ConsumerGroup, from: StartFrom, now_ms: u64) -> u64 {
    from.time_ms().min(now_ms.max(group.created_ms))
}

/// Whether a subscription needs a [`SubscriptionNote::Made`] with this start. Without `keep` it never does, even if a pull has left a
/// note: reads and resets in such a topic must not depend on `meta`.
pub fn needs_subscription_note(
    catalog: &Catalog,
    group: &ConsumerGroup,
    topic: &Topic,
    start_ms: u64,
) -> bool {
    match group.subscribed.get(&topic.id) {
        None => notes_subscriptions(catalog, topic),
        Some(noted) => {
            topic.settings.keeps_unacknowledged() && noted.is_none_or(|noted_ms| start_ms < noted_ms)
        }
    }
}

/// Whether a consumer group subscribes to a topic even without a cursor.
pub fn is_noted(group: &ConsumerGroup, topic: &Topic) -> bool {
    topic.settings.keeps_unacknowledged() && group.noted_start_ms(topic.id).is_some()
}

/// The subscriptions for which [`is_noted`] holds, of one consumer group or of all, in the topics that `is_wanted` selects.
pub fn noted(
    catalog: &Catalog,
    only: Option<ConsumerGroupId>,
    is_wanted: impl Fn(&Topic) -> bool,
) -> Subscriptions {
    let kept = catalog.topics.values().filter(|it| it.settings.keeps_unacknowledged() && is_wanted(it));
    let kept: BTreeSet<TopicId> = kept.map(|topic| topic.id).collect();
    let mut found = Subscriptions::new();
    if kept.is_empty() {
        return found;
    }
    for group in catalog.consumers.values().filter(|it| only.is_none_or(|only| only == it.id)) {
        let own = group.subscribed.iter().filter(|&(topic, start)| start.is_some() && kept.contains(topic));
        found.extend(own.map(|(topic, _)| (group.id, *topic)));
    }
    found
}

/// The subscriptions that need a [`SubscriptionNote::Found`]: they are older than the feature level, than their topic's `keep`, or
/// than the promotion of its copy.
pub fn unnoted(catalog: &Catalog, subscriptions: &Subscriptions) -> Subscriptions {
    let topics = catalog.topics.values().filter(|topic| notes_subscriptions(catalog, topic));
    let topics: BTreeSet<TopicId> = topics.map(|topic| topic.id).collect();
    let mut found = Subscriptions::new();
    for group in catalog.consumers.values() {
        let own = subscriptions.range((group.id, TopicId(0))..=(group.id, TopicId(u32::MAX)));
        found.extend(own.filter(|(_, it)| topics.contains(it) && !group.subscribed.contains_key(it)));
    }
    found
}

/// Whether a read needs a [`SkipNote::Read`] before it may create a cursor.
pub fn needs_skip_note(catalog: &Catalog, group: &ConsumerGroup, topic: &Topic) -> bool {
    group.start_in(topic.id) != StartFrom::First
        && topic.settings.keeps_unacknowledged()
        && !group.skips.contains_key(&topic.id)
        && catalog.feature_level >= FeatureLevel::LASTING_KEEPING
}

/// The start before which a consumer group has skipped the messages of a topic. A mirror can move a start to the first message after
/// the skip. The copied offsets then still name the skipped messages, and a queue without such an offset keeps all messages.
pub fn skip_start(group: &ConsumerGroup, topic: TopicId) -> StartFrom {
    match group.first_start(topic) {
        start if start.time_ms() == 0 && has_skipped(group, topic) => StartFrom::Last,
        start => start,
    }
}

/// Whether the messages that a consumer group has skipped in a topic wait for an operator.
pub fn has_skipped(group: &ConsumerGroup, topic: TopicId) -> bool {
    group.skips.get(&topic) == Some(&true)
}

/// The topics that keep the messages before the start of all their subscribers. Each has the consumer group whose first read has
/// skipped them, and the subscribers. A subscriber that starts at the first message keeps them in the usual way.
///
/// Only a queue knows the earliest start: a mirror copies starts as offsets, see [`crate::Machine::copied_start`].
pub fn skipped(
    catalog: &Catalog,
    subscriptions: &Subscriptions,
) -> BTreeMap<TopicId, (ConsumerGroupId, Vec<Reader>)> {
    let mut found = BTreeMap::new();
    for group in catalog.consumers.values() {
        for (&topic, _) in group.skips.iter().filter(|(_, is_kept)| **is_kept) {
            let keeps = catalog.topic_by_id(topic).is_some_and(|it| it.settings.keeps_unacknowledged());
            if !keeps || !subscriptions.contains(&(group.id, topic)) {
                continue;
            }
            let subscribers = catalog.consumers.values().filter(|it| subscriptions.contains(&(it.id, topic)));
            let readers: Vec<Reader> = subscribers.map(|it| (it.id, skip_start(it, topic))).collect();
            if readers.iter().all(|(_, start)| start.time_ms() > 0) {
                found.insert(topic, (group.id, readers));
            }
        }
    }
    found
}

/// Whether [`needs`] can find anything. Otherwise nobody has to ask for the subscriptions.
pub fn applies(catalog: &Catalog) -> bool {
    catalog.topics.values().any(|topic| topic.settings.keeps_unacknowledged())
        || catalog.consumers.values().any(|group| group.keeps_failures)
}

/// The topics that keep messages. If the subscriptions are not known, all messages stay that could be needed.
pub fn needs(catalog: &Catalog, subscriptions: Option<&Subscriptions>) -> BTreeMap<TopicId, Need> {
    let (mut subscribers, mut waiting) = (BTreeMap::<TopicId, Vec<&ConsumerGroup>>::new(), Vec::new());
    for group in catalog.consumers.values() {
        let own = (group.id, TopicId(0))..=(group.id, TopicId(u32::MAX));
        let mut topics = subscriptions.into_iter().flat_map(|all| all.range(own.clone())).peekable();
        if topics.peek().is_none() && !group.is_in_use() {
            waiting.push(group);
        }
        for (_, topic) in topics {
            subscribers.entry(*topic).or_default().push(group);
        }
    }

    let (mut needs, mut workers) = (BTreeMap::new(), BTreeSet::new());
    for topic in catalog.topics.values().filter(|topic| topic.settings.keeps_unacknowledged()) {
        let mut groups = subscribers.remove(&topic.id).unwrap_or_default();
        workers.extend(groups.iter().map(|group| group.id));
        if !groups.is_empty() {
            groups.extend_from_slice(&waiting);
        }
        let readers = groups.into_iter().map(|group| (group.id, catalog.start_of(group, topic))).collect();
        needs.insert(topic.id, Need::Unacknowledged(readers));
    }
    let is_worker = |group: &&ConsumerGroup| {
        group.keeps_failures || subscriptions.is_none() || workers.contains(&group.id)
    };
    for group in catalog.consumers.values().filter(is_worker) {
        let [dead_letters, retries] = group
            .own_topics()
            .map(|name| catalog.topics.get(&name).filter(|topic| !has_own_limit(&topic.settings)));
        if let Some(topic) = dead_letters {
            needs.entry(topic.id).or_insert(Need::DeadLetters);
        }
        if let Some(topic) = retries {
            needs
                .entry(topic.id)
                .or_insert(Need::Unacknowledged(vec![(group.id, group.first_start(topic.id))]));
        }
    }
    needs
}

/// Whether an operator has chosen when retention deletes the retries or the dead letters of a topic with these settings.
pub fn has_own_limit(settings: &TopicSettings) -> bool {
    settings.retention_ms.is_some() || settings.retention_bytes.is_some()
}
