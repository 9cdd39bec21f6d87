//! Moves a retry of another LedgerMQ cluster here. A retry has the number of its first message, which becomes the dead letter after
//! the last attempt. That number contains the id of the topic, and the copy has another id.

use broker::operations::letter_copies::{first_topic, name_first_topic};
use bytes::Bytes;
use machine::catalog::Catalog;
use machine::mirrors::Mirror;
use machine::names::{QueueKey, TopicId};
use store::record::{MessageRecord, RecordError};

use crate::message::names;
use crate::message::number::{of_queued, queued};
use crate::message::stored::property;

/// See [`raft::node::MirrorClient::adopt_retry`].
///
/// # Errors
/// The record is damaged.
pub fn adopt(mirror: &Mirror, shared: &[(QueueKey, u64)], record: &mut Bytes) -> Result<String, RecordError> {
    let mut message = MessageRecord::decode(record)?;
    // The source can have a topic of any name. It completes the name itself, unless it has an older version.
    let id_of = |name: &str| Some(TopicId(mirror.copies.get(name).map_or(u32::MAX, |copy| copy.original)));
    let (topic, first) = first_message(&message, id_of);
    name_first_topic(&mut message, id_of);
    message.properties.retain(|(name, _)| name != names::PLACE);
    if let Some((queue, offset)) = first
        && let Some(copy) = mirror.copies.get(&topic).filter(|copy| copy.original == queue.topic.0)
        && let Some(number) = number_here(shared, QueueKey { topic: copy.topic, ..queue }, offset)
    {
        message.properties.push((names::PLACE.to_owned(), number.to_string()));
        message.properties.sort_unstable();
    }
    *record = message.encode();
    Ok(topic)
}

/// See [`raft::node::MirrorClient::retry_origin`].
///
/// # Errors
/// The record is damaged.
pub fn origin(catalog: &Catalog, record: &Bytes) -> Result<(String, Option<TopicId>), RecordError> {
    let (topic, first) =
        first_message(&MessageRecord::decode(record)?, |name| Some(catalog.topics.get(name)?.id));
    Ok((topic, first.map(|(queue, _)| queue.topic)))
}

/// The name of the topic of a retry's first message, and its place if the retry has one.
fn first_message(
    retry: &MessageRecord,
    id_of: impl Fn(&str) -> Option<TopicId>,
) -> (String, Option<(QueueKey, u64)>) {
    let topic = first_topic(retry, id_of).map(|it| it.name).unwrap_or_default();
    (topic, property(retry, names::PLACE).and_then(|number| queued(number.parse().ok()?)))
}

/// The number of a message, if the copy has the source's message at its offset. A retry without one becomes the dead letter itself.
fn number_here(shared: &[(QueueKey, u64)], queue: QueueKey, offset: u64) -> Option<u64> {
    shared.iter().any(|(key, end)| *key == queue && offset < *end).then(|| of_queued(queue, offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_names_only_a_message_that_both_clusters_have() {
        let [continued, stopped] = [0, 1].map(|number| QueueKey { topic: TopicId(7), number });
        let shared = [(continued, 5)];
        assert_eq!(number_here(&shared, continued, 4).and_then(queued), Some((continued, 4)));
        assert_eq!(number_here(&shared, continued, 5), None);
        assert_eq!(number_here(&shared, stopped, 4), None);
    }
}
