//! A consumer could not process a message: its consumer group gets a copy later, or it becomes a dead letter.

use std::sync::Arc;

use broker::names::{DEAD_LETTERS, RETRIES};
use broker::operations::letter_copies::retry_topic;
use broker::{Caller, resolve};
use raft::clock;
use store::record::MessageRecord;

use super::own_topics::create_retry_topic;
use super::{Handler, originals};
use crate::commands::{Refusal, Reply, number, number_or, text};
use crate::frame::Fields;
use crate::message::number::{may_be_rounded, message_id, queued};
use crate::message::stored::{property, reconsume_times};
use crate::message::{names, sent};
use crate::server::client::Client;

/// The first retry has this level: 10 s.
pub(super) const FIRST_LEVEL: i64 = 3;

/// Stores a copy for the consumer group of the client. If this fails, a Java client sends the copy itself.
///
/// # Errors
/// If the message is not found, or the copy was not stored.
pub async fn send_back(
    handler: &Handler,
    client: &Arc<Client>,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let (broker, group) = (&handler.broker, text(fields, "group")?);
    let deadline = caller.deadline();
    let place: u64 = number(fields, "offset")?;
    let unknown = || Refusal::illegal("there is no such message");
    let found = broker.message_at(caller, queued(place).ok_or_else(unknown)?, deadline).await?;
    let record = MessageRecord::decode(&found.ok_or_else(unknown)?.2).map_err(Refusal::illegal)?;
    if may_be_rounded(place) && fields.get("originMsgId") != Some(&record.message_id) {
        return Err(Refusal::illegal(
            "the offset may be rounded, and its message has another id: send the copy yourself",
        ));
    }
    let consumer = resolve::consumer(broker, caller, group, false, deadline).await?;
    let level: i64 = number(fields, "delayLevel")?;
    let times = reconsume_times(&record);
    let most = number_or(fields, "maxReconsumeTimes", i32::from(consumer.max_attempts))?;
    let is_last = times >= most || level < 0;
    let first = property(&record, names::PLACE).and_then(|first| first.parse().ok()).unwrap_or(place);
    if is_last
        && originals::abandon(handler, caller, group, (&record, first), times.saturating_add(1), deadline)
            .await?
    {
        return Ok(Reply::done());
    }
    let name = if is_last { format!("{DEAD_LETTERS}{group}") } else { format!("{RETRIES}{group}") };
    if !is_last {
        create_retry_topic(handler, caller, group).await?;
    }

    let due_ms = (!is_last).then(|| {
        let level = if level == 0 { FIRST_LEVEL + i64::from(times) } else { level };
        clock::now_ms() + sent::delay_ms(level)
    });
    let id = message_id(handler.store_host(client), place);
    let copy = copy(record, &name, (id, first), due_ms);
    broker.producer_with_retries(caller, name.into())?.store_copy(copy, deadline).await?;
    Ok(Reply::done())
}

/// The copy of a message for the topic of a consumer group. `id`: names the original; `first`: the number of the first one.
fn copy(
    record: MessageRecord,
    topic: &str,
    (id, first): (String, u64),
    due_ms: Option<u64>,
) -> MessageRecord {
    let first_topic = retry_topic(&record).to_owned();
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
    MessageRecord { topic: topic.to_owned(), properties, due_ms, half: false, lite_topic: None, ..record }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_remembers_the_first_topic_and_counts_the_attempts() {
        let first = MessageRecord {
            topic: "orders".to_owned(),
            message_id: "ID".to_owned(),
            properties: vec![("RETRY_TOPIC".into(), "forwarded".into()), ("colour".into(), "red".into())],
            half: true,
            ..MessageRecord::default()
        };
        let once = copy(first, "%RETRY%g", ("A".to_owned(), 9), Some(5));
        assert_eq!((once.topic.as_str(), once.due_ms, once.half), ("%RETRY%g", Some(5), false));
        let twice = copy(once, "%RETRY%g", ("B".to_owned(), 9), None);
        assert_eq!(reconsume_times(&twice), 2);
        let of = |name| property(&twice, name);
        assert_eq!((of("RETRY_TOPIC"), of("ORIGIN_MESSAGE_ID")), (Some("orders"), Some("A")));
        assert_eq!((of("colour"), of("DUP_INFO"), twice.properties.len()), (Some("red"), Some("9"), 5));
    }
}
