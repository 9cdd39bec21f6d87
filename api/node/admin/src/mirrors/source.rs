//! Serves the mirrors of other clusters: topics and consumer groups to copy, and messages as they are stored.
//!
//! The answer has the queues that the caller may read, and an error for each of the others.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use broker::connections::usage::LimitedResource;
use broker::names::RETRIES;
use broker::operations::letter_copies::name_first_topic;
use broker::{Administrator, Caller, Fault};
use bytes::Bytes;
use futures::future::join_all;
use machine::access::{Action, Target};
use machine::catalog::{Catalog, Topic, TopicType};
use machine::features::FeatureLevel;
use machine::mirrors::{Original, matches, prefix_of};
use machine::names::{ClusterId, QueueKey, RaftGroupId};
use machine::query::{Pull, Pulled, QueuePlace, TimersWanted};
use machine::request::{Filter, NewConsumerGroup, RequestError};
use machine::settings::{GroupSettings, Rate, TopicSettings};
use proto::admin::{
    self, DescribeSourceRequest, DescribeSourceResponse, ReadQueue, ReadQueuesRequest, ReadQueuesResponse,
    ReadTopic, RefusedTopic, SourceQueues, SourceTopic,
};
use store::record::MessageRecord;
use tokio::time::{Instant, timeout_at};

use crate::convert::{start_from, topic_type, wire_group, wire_topic};
use crate::limits::{
    RECORD_OVERHEAD, SOURCE_BYTES_MAX, SOURCE_ELECTION_WAIT_MAX, SOURCE_LEADER_WAIT_MAX,
    SOURCE_LOOK_EVERY_MAX, SOURCE_LOOK_EVERY_MIN, SOURCE_QUEUE_MESSAGES_MAX, SOURCE_READS_AT_ONCE,
    SOURCE_TIER_WAIT_MAX, SOURCE_WAIT_MAX,
};
use crate::mirrors::bounds::{check_patterns, check_queues};
use crate::mirrors::keeping;
use crate::settings::{rate, retry_policy, topic_settings};

/// A requested queue that exists.
pub(super) struct Wanted {
    /// The places of its topic and of the queue in the request.
    pub place: (usize, usize),
    group: RaftGroupId,
    pub queue: QueueKey,
    offset: u64,
    is_tiered: bool,
}

pub(crate) async fn describe(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: DescribeSourceRequest,
    deadline: Instant,
) -> Result<DescribeSourceResponse, Fault> {
    check_patterns(&request.topics)?;
    check_patterns(&request.groups)?;
    let id = id(broker, deadline).await?;
    let catalog = match request.topics.is_empty() {
        true => broker.node.catalog(),
        // Copies follow these settings, and delete messages by them (rule R6).
        false => {
            broker
                .node
                .mirrors()
                .confirmed_catalog(deadline.min(Instant::now() + SOURCE_ELECTION_WAIT_MAX))
                .await?
        }
    };
    let is_wanted = |topic: &&Topic| {
        matches(&request.topics, &topic.name)
            && broker.access.may(caller, Action::Subscribe, Target::topic(&topic.name))
    };
    let (mut topics, mut refused) = (Vec::new(), Vec::new());
    for topic in catalog.topics.values().filter(is_wanted) {
        if topic.kind == TopicType::Lite {
            let why = format!("topic {}: lite topics cannot be copied", topic.name);
            refused.push(RefusedTopic { topic: topic.name.clone(), why });
            continue;
        }
        let copied = catalog.mirror_of(topic).and_then(|mirror| mirror.copies.get(&topic.name));
        let via = copied.map(|copy| copy.via.as_slice()).unwrap_or_default().iter().chain([&id]);
        let via = via.map(|id| id.to_string()).collect();
        topics.push(SourceTopic { topic: Some(wire_topic(topic)), via, keyed_queues: topic.mapping.keyed });
    }
    for pattern in &request.topics {
        if prefix_of(pattern)
            .is_some_and(|it| !broker.access.may_on_all_topics(caller, Action::Subscribe, it))
        {
            let why = format!(
                "the user of the mirror may not read all topics that match {pattern}, so some may not be copied: allow them at the \
                 source, or name the topics"
            );
            refused.push(RefusedTopic { topic: pattern.clone(), why });
        }
    }
    let groups = catalog.consumers.values().filter(|group| {
        matches(&request.groups, &group.name)
            && broker.access.may(caller, Action::Get, Target::group(&group.name))
    });
    let groups: Vec<_> = groups.collect();
    let soon = deadline.min(Instant::now() + SOURCE_LEADER_WAIT_MAX);
    let copied: Vec<_> = catalog.topics.values().filter(is_wanted).collect();
    let keeping = Box::pin(keeping::of_groups(broker, &catalog, &groups, &copied, soon)).await;
    Ok(DescribeSourceResponse {
        cluster_id: id.to_string(),
        cluster: broker.options.cluster.clone(),
        nodes: broker.live_nodes().iter().map(|node| node.grpc.clone()).collect(),
        topics,
        groups: groups.into_iter().map(wire_group).collect(),
        keeping,
        refused,
        waiting: waiting(broker, caller, soon).await,
        default_retention_ms: Some(broker.node.reports().retention().keep.as_millis() as u64),
    })
}

/// The id of this cluster. Mirrors check it in each answer: a cluster that was restored from a backup has the same addresses
/// and topics, and other messages.
pub(super) async fn id(broker: &Administrator<'_>, deadline: Instant) -> Result<ClusterId, Fault> {
    match broker.node.cluster().known_id(deadline).await {
        Err(RequestError::Rejected(_)) => Err(Fault::BadRequest(
            "the source has no cluster id, which mirrors need: run `ledgermq cluster feature-level --raise` there".into(),
        )),
        known => Ok(known?),
    }
}

/// The number of delayed messages and open transactions, if the caller may list all topics and one list has all
/// transactions.
async fn waiting(broker: &Administrator<'_>, caller: &Caller, deadline: Instant) -> Option<u64> {
    if !broker.access.may(caller, Action::List, Target::topic("")) {
        return None;
    }
    let wanted = TimersWanted { topic: None, from_ms: 0, from_number: 0, max: 1, key: None };
    let timers = broker.node.search().timers(wanted, deadline).await.ok()?.total;
    let open =
        broker.node.search().transactions(raft::limits::TRANSACTIONS_LISTED_MAX, deadline).await.ok()?;
    let listed = open.messages.iter().filter(|half| half.place.given_up_ms.is_none()).count();
    (!open.more_open).then_some(timers + listed as u64)
}

pub(crate) async fn read(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ReadQueuesRequest,
    deadline: Instant,
) -> Result<ReadQueuesResponse, Fault> {
    check_queues(&request.topics)?;
    let cluster_id = id(broker, deadline).await?.to_string();
    let wait = Duration::from_millis(u64::from(request.wait_ms)).min(SOURCE_WAIT_MAX);
    let until = (Instant::now() + wait).min(deadline);
    let max_bytes = request.max_bytes.min(SOURCE_BYTES_MAX);
    let mut pause = SOURCE_LOOK_EVERY_MIN;
    loop {
        let (topics, is_new) = look(broker, caller, &request, max_bytes, deadline).await?;
        let answer = ReadQueuesResponse { topics, cluster_id: cluster_id.clone() };
        if is_new || max_bytes == 0 || Instant::now() >= until {
            return Ok(answer);
        }
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = broker.stopping.cancelled() => return Ok(answer),
        }
        pause = (pause * 2).min(SOURCE_LOOK_EVERY_MAX);
    }
}

/// Reads the queues once. Also returns whether there was something to read.
async fn look(
    broker: &Administrator<'_>,
    caller: &Caller,
    asked: &ReadQueuesRequest,
    max_bytes: u64,
    deadline: Instant,
) -> Result<(Vec<ReadTopic>, bool), Fault> {
    let catalog = broker.node.catalog();
    let (mut topics, wanted) = resolve(broker, caller, &catalog, &asked.topics);
    let ends = ends(broker, &wanted, deadline).await;
    let mut behind = VecDeque::new();
    for it in wanted {
        let queue = &mut topics[it.place.0].queues[it.place.1];
        queue.next_offset = it.offset;
        match &ends[&it.group] {
            Err(why) => queue.refusal.clone_from(why),
            Ok(ends) => {
                let state = ends.get(&it.queue).map(|place| place.state).unwrap_or_default();
                (queue.first_offset, queue.end_offset) = (state.first, state.end);
                queue.history = history(broker, it.group);
                if state.end > it.offset && max_bytes > 0 {
                    behind.push_back(it);
                }
            }
        }
    }
    if behind.is_empty() {
        return Ok((topics, false));
    }
    let room = usize::try_from(max_bytes).unwrap_or(usize::MAX);
    let _reserved = broker.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, room)?;
    // A queue that still has messages after its turn gets another one, so one queue alone can fill the answer.
    let (mut room, mut is_new) = (max_bytes, false);
    let tier_until = Instant::now() + SOURCE_TIER_WAIT_MAX;
    while room > 0 && !behind.is_empty() {
        let some: Vec<Wanted> = behind.drain(..behind.len().min(SOURCE_READS_AT_ONCE)).collect();
        let share = (room / some.len() as u64).max(1);
        let found =
            join_all(some.iter().map(|it| pull_in_time(broker, it, share, tier_until, deadline))).await;
        for (mut it, found) in some.into_iter().zip(found) {
            let Ok(found) = found else {
                let queue = &mut topics[it.place.0].queues[it.place.1];
                // A mirror drops the messages of a refused queue, so those of an earlier turn would never arrive.
                if queue.records.is_empty() {
                    queue.refusal =
                        "the source cannot read tiered messages in time: check its object store".to_owned();
                }
                continue;
            };
            let Some(mut found) = found.filter(|found| found.found.next > it.offset) else { continue };
            // A replica can apply entries before its leader. A copy must not pass the leader's end: it would stop for good.
            let end = topics[it.place.0].queues[it.place.1].end_offset;
            found.found.next = found.found.next.min(end);
            found.found.places.retain(|place| place.offset < end);
            found.records.truncate(found.found.places.len());
            let records = for_reader(broker, it.queue, found.records, asked.record_version);
            let bytes: u64 = records.iter().map(|record| record.len() as u64 + RECORD_OVERHEAD).sum();
            if is_new && bytes > room {
                // Long messages: the next request begins with another queue.
                room = 0;
                continue;
            }
            (room, is_new) = (room.saturating_sub(bytes), true);
            let queue = &mut topics[it.place.0].queues[it.place.1];
            if let Some(oldest) = found.found.places.first().filter(|_| queue.records.is_empty()) {
                queue.age_ms = raft::clock::now_ms().saturating_sub(oldest.stored_ms);
            }
            queue.first_offset = queue.first_offset.max(found.found.first);
            queue.next_offset = found.found.next;
            queue.offsets.extend(found.found.places.iter().map(|place| place.offset));
            queue.records.extend(records);
            it.offset = found.found.next;
            if it.offset < queue.end_offset {
                behind.push_back(it);
            }
        }
    }
    Ok((topics, is_new))
}

/// See [`machine::mirrors::QueueHistory::history`]. Call it after the leader has answered: only then does this node know its term.
fn history(broker: &Administrator<'_>, group: RaftGroupId) -> u64 {
    // An older node can send records beyond its leader's end. The next read would then show a shorter queue, which stops a copy.
    if broker.node.catalog().feature_level < FeatureLevel::MIRROR_HISTORIES {
        return 0;
    }
    broker.node.recoveries_of(group).map_or(0, |recoveries| (u64::from(group.0) << 32) + recoveries)
}

/// Records for a mirror whose cluster stores versions up to `newest`. A retry gets the full name of its first topic, because the
/// mirror does not know all topics of this cluster.
pub(crate) fn for_reader(
    broker: &Administrator<'_>,
    queue: QueueKey,
    records: Vec<Bytes>,
    newest: u32,
) -> Vec<Bytes> {
    let catalog = broker.node.catalog();
    let has_retries = catalog.topic_by_id(queue.topic).is_some_and(|topic| topic.name.starts_with(RETRIES));
    let named = |record: Bytes| match has_retries.then(|| MessageRecord::decode(&record)) {
        Some(Ok(mut retry)) => {
            name_first_topic(&mut retry, |name| Some(catalog.topics.get(name)?.id));
            retry.encode()
        }
        _ => record,
    };
    records.into_iter().map(|record| MessageRecord::for_reader(named(record), newest)).collect()
}

/// Where the queues of a broker group end, or why that is unknown.
type Ends = Result<BTreeMap<QueueKey, QueuePlace>, String>;

/// Asks the leaders of all broker groups where the queues end. One without a leader does not hold up the others.
async fn ends(
    broker: &Administrator<'_>,
    wanted: &[Wanted],
    deadline: Instant,
) -> BTreeMap<RaftGroupId, Ends> {
    let groups = by_group(wanted);
    let deadline = deadline.min(Instant::now() + SOURCE_LEADER_WAIT_MAX);
    let asked = groups.iter().map(|(group, queues)| async move {
        let found = broker.node.mirrors().ends(queues, deadline).await;
        (*group, found.map_err(|error| format!("the source cannot read {group}: {error}")))
    });
    join_all(asked.collect::<Vec<_>>()).await.into_iter().collect()
}

pub(super) fn by_group(wanted: &[Wanted]) -> BTreeMap<RaftGroupId, Vec<(RaftGroupId, QueueKey)>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for it in wanted {
        groups.entry(it.group).or_default().push((it.group, it.queue));
    }
    groups
}

/// A tiered topic was not read: its time has ended, or the read has failed.
struct Late;

/// As [`pull`], but reads a tiered topic only until `tier_until`. A failed read of such a topic is an error, too: an object can
/// be lost for good, and the mirror must show why its copy does not advance.
async fn pull_in_time(
    broker: &Administrator<'_>,
    wanted: &Wanted,
    max_bytes: u64,
    tier_until: Instant,
    deadline: Instant,
) -> Result<Option<Pulled>, Late> {
    let pulled = pull(broker, wanted, max_bytes, deadline);
    if !wanted.is_tiered {
        Ok(pulled.await)
    } else if Instant::now() < tier_until {
        timeout_at(tier_until, pulled).await.ok().flatten().map(Some).ok_or(Late)
    } else {
        Err(Late)
    }
}

/// Reads a queue: from this node's replica, or from the leader if the replica lacks the messages. Without an answer, the next
/// request reads it.
async fn pull(
    broker: &Administrator<'_>,
    wanted: &Wanted,
    max_bytes: u64,
    deadline: Instant,
) -> Option<Pulled> {
    for from_replica in [true, false] {
        let pull = Pull {
            queue: wanted.queue,
            group: wanted.group,
            offset: wanted.offset,
            max: SOURCE_QUEUE_MESSAGES_MAX,
            filter: Filter::All,
            from_replica,
            max_bytes: Some(max_bytes),
        };
        let deadline = deadline.min(Instant::now() + SOURCE_LEADER_WAIT_MAX);
        match broker.node.messages().pull(pull, Instant::now(), deadline).await {
            Ok(pulled) if pulled.found.next > wanted.offset => return Some(pulled),
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "a queue cannot be read for a mirror"),
        }
    }
    None
}

/// An answer with a place for each requested queue, and the queues that can be read.
pub(super) fn resolve(
    broker: &Administrator<'_>,
    caller: &Caller,
    catalog: &Catalog,
    asked: &[SourceQueues],
) -> (Vec<ReadTopic>, Vec<Wanted>) {
    let (mut topics, mut wanted) = (Vec::new(), Vec::new());
    for (at, asked) in asked.iter().enumerate() {
        let queues = vec![ReadQueue::default(); asked.queues.len()];
        let (refusal, queue_count) = match readable(broker, caller, catalog, asked) {
            Err(refusal) => (refusal, 0),
            Ok(topic) => {
                let offsets = asked.offsets.iter().copied().chain(std::iter::repeat(0));
                for (place, (number, offset)) in asked.queues.iter().zip(offsets).enumerate() {
                    let group = topic.queues[*number as usize];
                    let queue = QueueKey { topic: topic.id, number: *number };
                    let is_tiered = topic.settings.is_tiered();
                    wanted.push(Wanted { place: (at, place), group, queue, offset, is_tiered });
                }
                (String::new(), topic.queues.len() as u32)
            }
        };
        topics.push(ReadTopic { refusal, queues, queue_count });
    }
    (topics, wanted)
}

/// The topic of the queues, if all of them exist and the caller may read it; or else the reason.
pub(super) fn readable<'c>(
    broker: &Administrator<'_>,
    caller: &Caller,
    catalog: &'c Catalog,
    asked: &SourceQueues,
) -> Result<&'c Topic, String> {
    let name = &asked.topic;
    if !broker.access.may(caller, Action::Subscribe, Target::topic(name)) {
        return Err(format!("the user of the mirror may not read topic {name} at the source"));
    }
    let topic = catalog.topics.get(name).ok_or_else(|| format!("topic {name} was deleted at the source"))?;
    if topic.id.0 != asked.id {
        return Err(format!("topic {name} was deleted at the source, and created again"));
    }
    match asked.queues.iter().find(|number| **number as usize >= topic.queues.len()) {
        Some(number) => Err(format!("topic {name} has no queue {number} at the source")),
        None => Ok(topic),
    }
}

/// A topic of a source, for the cluster that copies it.
///
/// # Errors
/// The source has a newer version, and the topic a type that this one does not know.
pub fn original(source: SourceTopic) -> Result<Original, String> {
    let topic = source.topic.unwrap_or_default();
    let refused = |why: String| format!("topic {}: {why}", topic.name);
    let kind = topic_type(topic.r#type).map_err(|fault| refused(fault.to_string()))?;
    let settings = topic_settings(topic.settings.clone()).map_err(|fault| refused(fault.to_string()))?;
    let via: Option<Vec<_>> = source.via.iter().map(|id| ClusterId::parse(id)).collect();
    Ok(Original {
        id: topic.id,
        kind: kind.ok_or_else(|| refused("it has no type".to_owned()))?,
        queues: topic.queues,
        ordered_queues: topic.ordered_queues,
        keyed_queues: source.keyed_queues,
        // The retention follows by its own rules. The place for old messages is a matter of each cluster.
        settings: TopicSettings { retention_ms: None, retention_bytes: None, ..settings.for_copy() },
        via: via.ok_or_else(|| refused("the source names clusters without ids".to_owned()))?,
        name: topic.name,
    })
}

/// A consumer group of a source, for the cluster that copies its cursors.
///
/// # Errors
/// The source has a newer version, and the consumer group settings that this one does not know.
pub fn consumer_group(group: admin::Group) -> Result<NewConsumerGroup, String> {
    let refused = |why: String| format!("consumer group {}: {why}", group.name);
    let retry =
        group.retry.clone().map(retry_policy).transpose().map_err(|fault| refused(fault.to_string()))?;
    let start =
        start_from(group.start_from, group.start_unix_ms).map_err(|fault| refused(fault.to_string()))?;
    let rate = rate(Some(group.max_per_s), group.max_rate).map_err(|fault| refused(fault.to_string()))?;
    let (max_per_s, max_rate) = Rate::fields(rate);
    Ok(NewConsumerGroup {
        fifo: group.fifo,
        max_attempts: u16::try_from(group.max_attempts).unwrap_or(u16::MAX),
        start: start.ok_or_else(|| refused("it has no start".to_owned()))?,
        if_not_exists: true,
        settings: GroupSettings {
            retry: retry.unwrap_or_default(),
            paused: group.paused,
            in_flight_max: (group.in_flight_max > 0).then_some(group.in_flight_max),
            max_per_s,
            max_rate,
            isolate_retries: group.isolate_retries,
            ..GroupSettings::default()
        },
        name: group.name,
    })
}
