//! A consumer could not process a message: its consumer group gets a copy later, or it becomes a dead letter.

use std::sync::Arc;

use edge::caller::Caller;
use edge::convert::message_id::index_hash;
use edge::convert::name::{DEAD_LETTERS, RETRIES};
use edge::convert::status::Fault;
use edge::messaging::resolve;
use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::names::QueueKey;
use machine::query::Pull;
use machine::request::{Filter, Publish, PublishOptions};
use raft::clock;
use store::record::MessageRecord;
use tokio::time::Instant;

use super::Broker;
use super::dead_letters::abandon;
use super::own_topics::create_retry_topic;
use crate::commands::{Refusal, Reply, number, number_or, text};
use crate::frame::Fields;
use crate::message::number::{message_id, queued};
use crate::message::stored::{property, reconsume_times};
use crate::message::{names, sent};
use crate::server::client::Client;

/// The first retry has this level: 10 s.
const FIRST_LEVEL: i64 = 3;

/// Stores a copy for the consumer group of the client. If this fails, the client sends the copy itself.
///
/// # Errors
/// If the message is not found, or the copy was not stored.
pub async fn send_back(
    broker: &Broker,
    client: &Arc<Client>,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let (edge, group) = (&broker.edge, text(fields, "group")?);
    let deadline = caller.deadline();
    let place: u64 = number(fields, "offset")?;
    let record = find(broker, caller, place).await?;
    let consumer = resolve::known_consumer(&edge.node, group, deadline).await?;
    let level: i64 = number(fields, "delayLevel")?;
    let times = reconsume_times(&record);
    let most = number_or(fields, "maxReconsumeTimes", i32::from(consumer.max_attempts))?;
    let is_last = times >= most || level < 0;
    let first = property(&record, names::PLACE).and_then(|first| first.parse().ok()).unwrap_or(place);
    if is_last && abandon(broker, caller, group, first, times.saturating_add(1), deadline).await? {
        return Ok(Reply::done());
    }
    let name = if is_last { format!("{DEAD_LETTERS}{group}") } else { format!("{RETRIES}{group}") };
    if !is_last {
        create_retry_topic(broker, caller, group).await?;
    }
    let topic = resolve::known_topic(&edge.node, &name, deadline).await?;
    let due_ms = (!is_last).then(|| {
        let level = if level == 0 { FIRST_LEVEL + i64::from(times) } else { level };
        clock::now_ms() + sent::delay_ms(level)
    });
    let id = message_id(broker.store_host(client), place);
    let copy = copy(record, &topic, (id, first), due_ms);
    let mut copies = [publish(copy, &topic)];
    for result in edge.node.messages().publish(&topic, &mut copies, deadline).await {
        result.map_err(Fault::from)?;
    }
    Ok(Reply::done())
}

/// The message with a number, if the caller may read its topic.
async fn find(broker: &Broker, caller: &Caller, place: u64) -> Result<MessageRecord, Refusal> {
    let unknown = || Refusal::illegal("there is no such message");
    let (queue, offset) = queued(place).ok_or_else(unknown)?;
    let catalog = broker.edge.node.catalog();
    let topic = catalog.topic_by_id(queue.topic).ok_or_else(unknown)?;
    broker.admit_by_number(caller, &topic.name)?;
    let group = *topic.queues.get(queue.number as usize).ok_or_else(unknown)?;
    let pull =
        Pull { queue, group, offset, max: 1, filter: Filter::All, from_replica: false, max_bytes: None };
    let pulled = broker.edge.node.messages().pull(pull, Instant::now(), caller.deadline()).await;
    let pulled = pulled.map_err(Fault::from)?;
    let is_it = pulled.found.places.first().is_some_and(|found| found.offset == offset);
    let record = pulled.records.first().filter(|_| is_it).ok_or_else(unknown)?;
    MessageRecord::decode(record).map_err(Refusal::illegal)
}

/// The copy of a message for the topic of a consumer group. `id`: names the original; `first`: the number of the first one.
fn copy(
    record: MessageRecord,
    topic: &Topic,
    (id, first): (String, u64),
    due_ms: Option<u64>,
) -> MessageRecord {
    let first_topic = property(&record, names::RETRY_TOPIC).unwrap_or(&record.topic).to_owned();
    let times = reconsume_times(&record).saturating_add(1);
    let first_id = property(&record, names::ORIGIN_MESSAGE_ID).map_or(id, str::to_owned);
    let mut properties = record.properties;
    let changed = [
        (names::RETRY_TOPIC, first_topic),
        (names::ORIGIN_MESSAGE_ID, first_id),
        (names::RECONSUME_TIMES, times.to_string()),
        (names::PLACE, first.to_string()),
    ];
    properties.retain(|(name, _)| !changed.iter().any(|(changed, _)| changed == name));
    properties.extend(changed.map(|(name, value)| (name.to_owned(), value)));
    properties.sort_unstable();
    MessageRecord { topic: topic.name.clone(), properties, due_ms, half: false, lite_topic: None, ..record }
}

fn publish(record: MessageRecord, topic: &Topic) -> Publish {
    Publish {
        queue: QueueKey { topic: topic.id, number: 0 },
        group: topic.queues[0],
        dedup: rand::random::<u128>().max(1),
        tag_hash: record.tag.as_ref().map_or(0, |tag| hash64(tag.as_bytes())),
        order_hash: 0,
        options: PublishOptions {
            due_ms: record.due_ms,
            key_hashes: vec![index_hash(&record.message_id, FeatureLevel::FIRST)],
            ..PublishOptions::default()
        },
        record: record.encode(),
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::TopicType;
    use machine::names::{RaftGroupId, TopicId};

    use super::*;

    #[test]
    fn a_copy_remembers_the_first_topic_and_counts_the_attempts() {
        let topic = Topic {
            id: TopicId(4),
            name: "%RETRY%g".to_owned(),
            kind: TopicType::Mixed,
            queues: vec![RaftGroupId(1)],
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        };
        let first = MessageRecord {
            topic: "orders".to_owned(),
            message_id: "ID".to_owned(),
            properties: vec![("colour".to_owned(), "red".to_owned())],
            half: true,
            ..MessageRecord::default()
        };
        let once = copy(first, &topic, ("A".to_owned(), 9), Some(5));
        assert_eq!((once.topic.as_str(), once.due_ms, once.half), ("%RETRY%g", Some(5), false));
        let twice = copy(once, &topic, ("B".to_owned(), 9), None);
        assert_eq!(reconsume_times(&twice), 2);
        let of = |name| property(&twice, name);
        assert_eq!((of("RETRY_TOPIC"), of("ORIGIN_MESSAGE_ID")), (Some("orders"), Some("A")));
        assert_eq!((of("colour"), of("DUP_INFO"), twice.properties.len()), (Some("red"), Some("9"), 5));
        let published = publish(twice, &topic);
        assert_eq!((published.queue.topic, published.group), (TopicId(4), RaftGroupId(1)));
    }
}
