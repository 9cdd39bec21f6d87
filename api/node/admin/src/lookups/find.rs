//! Finds messages by id, key, time or offset.

use broker::handles::mark::{mark_text, read_mark};
use broker::message::id::by_id;
use broker::names::{DEAD_LETTERS, RETRIES};
use broker::{Administrator, Caller, Fault};
use machine::access::{Action, Target};
use machine::catalog::{Topic, TopicType};
use machine::hash::hash64;
use machine::limits::LITE_QUEUES_FROM;
use machine::names::RaftGroupId;
use machine::query::{By, Wait};
use machine::request::Rejection;
use proto::admin::query_messages_request::By as Asked;
use proto::admin::{self, MessagePlace, QueryMessagesRequest, QueryMessagesResponse};
use raft::node::{FoundMessage, MessagePage, MessageQuery};
use store::record::{BodyEncoding, MessageRecord};
use tokio::time::Instant;
use wire::flags::Flags;
use wire::properties::WAIT;

use crate::limits::{FOUND_MESSAGES_DEFAULT, FOUND_MESSAGES_MAX, SEARCHED_TOPICS_MAX};

pub async fn query(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: QueryMessagesRequest,
    deadline: Instant,
) -> Result<QueryMessagesResponse, Fault> {
    let _room = broker.search_turn(caller, &request.topic, deadline).await?;
    let topic = known_topic(broker, &request.topic)?;
    let by = match request.by {
        None => {
            return Err(Fault::BadRequest(errors::look_for_what()));
        }
        Some(Asked::Id(id)) => by_id(&id),
        Some(Asked::Key(key)) => By::Key { hash: hash64(key.as_bytes()), key },
        Some(Asked::Time(time)) => {
            let to_ms = if time.to_unix_ms == 0 { u64::MAX } else { unix_ms(time.to_unix_ms)? };
            By::Time(unix_ms(time.from_unix_ms)?, to_ms)
        }
        Some(Asked::Offset(at)) => {
            check_queue(&topic, at.queue)?;
            By::Offset { queue: at.queue, offset: at.offset }
        }
    };
    let limit = match request.limit as usize {
        0 => FOUND_MESSAGES_DEFAULT,
        limit => limit.min(FOUND_MESSAGES_MAX),
    };
    let after = read_mark(&request.continuation)?;
    let query = MessageQuery { topic: topic.clone(), by, after, limit, from_replica: request.from_replica };
    let page = broker.node.search().messages(query, deadline).await?;
    let messages = page.messages.iter().filter_map(|found| wire_message(&topic, found)).collect();
    let continuation = page.next.map(mark_text).unwrap_or_default();
    Ok(QueryMessagesResponse { messages, continuation, incomplete: page.cut, ..Default::default() })
}

/// Rejects a queue that the topic does not have. Queues of lite topics are not counted.
pub(super) fn check_queue(topic: &Topic, queue: u32) -> Result<(), Fault> {
    let count = topic.queues.len();
    let is_lite = topic.kind == TopicType::Lite && queue >= LITE_QUEUES_FROM;
    match is_lite || (queue as usize) < count {
        true => Ok(()),
        false => Err(Fault::BadRequest(errors::queue_missing(count - 1, queue))),
    }
}

pub(super) fn unix_ms(ms: i64) -> Result<u64, Fault> {
    u64::try_from(ms).map_err(|_| Fault::BadRequest(errors::time_early(ms)))
}

pub(super) fn known_topic(broker: &Administrator<'_>, name: &str) -> Result<Topic, Fault> {
    let catalog = broker.node.catalog();
    let topic = catalog.topics.get(name).cloned();
    topic.ok_or_else(|| Rejection::TopicNotFound { name: name.to_owned() }.into())
}

/// Finds the copies of a message, in one topic or in all topics that the caller may receive from. The second value is true if
/// the search was incomplete. `only`: the one broker group to ask.
pub async fn copies(
    broker: &Administrator<'_>,
    caller: &Caller,
    id: &str,
    topic: &str,
    only: Option<RaftGroupId>,
    deadline: Instant,
) -> Result<(Vec<(Topic, FoundMessage)>, bool), Fault> {
    let _room = broker.search_turn(caller, topic, deadline).await?;
    let catalog = broker.node.catalog();
    let topics: Vec<Topic> = match topic {
        "" => {
            let may_see =
                |topic: &&Topic| broker.access.may(caller, Action::Subscribe, Target::topic(&topic.name));
            catalog.topics.values().filter(may_see).take(SEARCHED_TOPICS_MAX).cloned().collect()
        }
        name => vec![known_topic(broker, name)?],
    };
    let mut cut = topic.is_empty() && catalog.topics.len() > SEARCHED_TOPICS_MAX;
    let mut found = Vec::new();
    for topic in topics {
        let query = MessageQuery {
            topic: topic.clone(),
            by: by_id(id),
            after: None,
            limit: FOUND_MESSAGES_DEFAULT,
            from_replica: false,
        };
        let page: MessagePage = broker.node.search().messages_in(only, query, deadline).await?;
        cut |= page.cut || page.next.is_some();
        found.extend(page.messages.into_iter().map(|message| (topic.clone(), message)));
    }
    // The original message first, then its copies in topics for retries and dead letters.
    found.sort_by_key(|(topic, found)| (is_system(&topic.name), found.place.mark));
    Ok((found, cut))
}

/// As [`copies`] in all broker groups. With a place it finds only the message there: different messages can have one id.
pub async fn selected(
    broker: &Administrator<'_>,
    caller: &Caller,
    id: &str,
    topic: &str,
    place: Option<MessagePlace>,
    deadline: Instant,
) -> Result<(Vec<(Topic, FoundMessage)>, bool), Fault> {
    let Some(place) = place else { return copies(broker, caller, id, topic, None, deadline).await };
    if topic.is_empty() {
        return Err(Fault::BadRequest("a queue and an offset need their topic".into()));
    }
    let _room = broker.search_turn(caller, topic, deadline).await?;
    let topic = known_topic(broker, topic)?;
    let found = at_place(broker, &topic, id, place, deadline).await?;
    Ok((Vec::from_iter(found.map(|message| (topic, message))), false))
}

/// Reads the message at a place, if it has this id.
pub async fn at_place(
    broker: &Administrator<'_>,
    topic: &Topic,
    id: &str,
    place: MessagePlace,
    deadline: Instant,
) -> Result<Option<FoundMessage>, Fault> {
    let is_meant = |found: &FoundMessage| {
        is_at(found, place) && found_record(found).is_ok_and(|record| record.message_id == id)
    };
    // Each broker group numbers the queues of its lite topics separately. For other queues only their own broker group is asked.
    for group in topic.groups() {
        let by = By::Offset { queue: place.queue, offset: place.offset };
        let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 1, from_replica: false };
        let page = broker.node.search().messages_in(Some(group), query, deadline).await?;
        if let Some(found) = page.messages.into_iter().find(is_meant) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

pub(super) fn is_at(found: &FoundMessage, place: MessagePlace) -> bool {
    (found.place.queue.number, found.place.number) == (place.queue, place.offset)
}

fn is_system(topic: &str) -> bool {
    [DEAD_LETTERS, RETRIES].iter().any(|prefix| topic.starts_with(prefix))
}

/// Decodes the record of a message.
///
/// # Errors
/// [`Fault::Corrupted`] if the record cannot be decoded.
pub fn found_record(found: &FoundMessage) -> Result<MessageRecord, Fault> {
    MessageRecord::decode(&found.record).map_err(|error| Fault::Corrupted(errors::text!("{error}")))
}

/// The flags that a producer of RocketMQ 4 has given to a message.
pub(super) fn flags_of(record: &MessageRecord) -> Flags {
    Flags::among(record.properties.iter().map(|(name, value)| (name, value))).unwrap_or_default()
}

/// Converts a message for the admin API. `None` if its record cannot be decoded.
pub(super) fn wire_message(topic: &Topic, found: &FoundMessage) -> Option<admin::FoundMessage> {
    let record = MessageRecord::decode(&found.record)
        .inspect_err(|error| tracing::error!(place = ?found.place, %error, "cannot decode a message"))
        .ok()?;
    let place = &found.place;
    let due_ms = match place.wait {
        Some(Wait::Timer { due_ms }) => Some(due_ms as i64),
        _ => None,
    };
    let flags = flags_of(&record);
    Some(admin::FoundMessage {
        topic: topic.name.clone(),
        original_topic: record.topic,
        message_id: record.message_id,
        tag: record.tag,
        keys: record.keys,
        message_group: record.message_group,
        properties: record.properties.into_iter().filter(|(name, _)| name != WAIT).collect(),
        body_bytes: record.body.len() as u64,
        body_truncated: false,
        body: record.body,
        gzip: record.body_encoding == BodyEncoding::Gzip,
        born_host: record.born_host,
        born_unix_ms: record.born_ms as i64,
        store_host: record.store_host,
        stored_unix_ms: place.stored_ms as i64,
        broker_group: found.group.to_string(),
        queue: place.queue.number,
        offset: place.wait.is_none().then_some(place.number),
        due_unix_ms: due_ms,
        in_transaction: matches!(place.wait, Some(Wait::Transaction { .. })),
        given_up: matches!(place.wait, Some(Wait::GivenUp { .. })),
        priority: record.priority.map(|priority| priority as i32),
        lite_topic: record.lite_topic,
        trace_context: record.trace_context,
        rocketmq_flag: flags.flag_field(),
        rocketmq_compression: flags.compression_field(),
        ..Default::default()
    })
}
