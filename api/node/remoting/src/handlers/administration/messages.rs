//! Finds messages by key, by the id that their producer made, or by their number in the cluster.

use std::net::SocketAddr;

use broker::message::id::by_id;
use bytes::Bytes;
use machine::catalog::Topic;
use machine::hash::hash64;
use machine::names::QueueKey;
use machine::query::By;
use raft::clock;
use raft::node::MessageQuery;
use store::record::MessageRecord;
use tokio::time::Instant;

use super::{Call, codes, errands, once};
use crate::commands::{Code, Refusal, Reply, number};
use crate::handlers::BY_MESSAGE_ID;
use crate::limits::{FOUND_BYTES_MAX, FOUND_MESSAGES_MAX, SEARCH_ONCE_IN};
use crate::message::number::{of_queued, queued};
use crate::message::stored::{self, Place};

/// Answers with the messages that have a key, or a message id. A key that no message has may be an id.
pub async fn search(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name, key) = (call.broker(), call.text("topic")?, call.text("key")?);
    let topic = broker.facts.known_topic(name, call.deadline).await?;
    let by_key = (call.fields.get(BY_MESSAGE_ID) != Some("true"))
        .then(|| By::Key { hash: hash64(key.as_bytes()), key: key.to_owned() });
    let none = || Err(Refusal::Error(Code::QueryNotFound, format!("topic {name} has no message {key}")));
    let ways: Vec<By> = by_key.into_iter().chain([by_id(key)]).collect();
    if !once::is_first(call, &["search", &once::asker(call), name, &format!("{:?}", ways[0])], SEARCH_ONCE_IN)
        .await
    {
        return none();
    }
    let _room = broker.search_turn(call.caller, name, call.deadline).await?;
    let mut is_cut = false;
    for by in ways {
        let body = found(call, &topic, by, &mut is_cut).await?;
        if !body.is_empty() {
            // The index has every message that can be read.
            let index = [("indexLastUpdatePhyoffset", 0), ("indexLastUpdateTimestamp", clock::now_ms())];
            let reply = Reply::with(index.map(|(name, value)| (name, value.to_string())));
            return Ok(Reply { body: body.into(), ..reply });
        }
    }
    if is_cut {
        let why = format!("the search for {key} stopped at a limit: topic {name} may still have the message");
        return Err(Refusal::Error(Code::QueryNotFound, why));
    }
    none()
}

/// The messages of a search in the asked time, as clients read them. Sets `is_cut` if the search stops at a limit.
async fn found(call: &Call<'_>, topic: &Topic, by: By, is_cut: &mut bool) -> Result<Vec<u8>, Refusal> {
    let (from_ms, to_ms): (i64, i64) =
        (number(call.fields, "beginTimestamp")?, number(call.fields, "endTimestamp")?);
    let max = number::<usize>(call.fields, "maxNum")?.clamp(1, FOUND_MESSAGES_MAX);
    let in_time = |stored_ms: u64| (from_ms..=to_ms).contains(&i64::try_from(stored_ms).unwrap_or(i64::MAX));
    let mut body = Vec::new();
    let (mut count, mut after) = (0, None);
    loop {
        let query =
            MessageQuery { topic: topic.clone(), by: by.clone(), after, limit: max, from_replica: false };
        let page = call.broker().search(call.caller, query, call.deadline).await?;
        // Others are not in their queue yet.
        let visible = page.messages.iter().filter(|found| found.place.wait.is_none());
        for found in visible.filter(|found| in_time(found.place.stored_ms)) {
            let has_room = body.is_empty() || body.len() + found.record.len() <= FOUND_BYTES_MAX;
            if count < max && has_room {
                let at = (found.place.queue, found.place.number, found.place.stored_ms);
                put(call, &mut body, &topic.name, at, &found.record)?;
                count += 1;
            }
        }
        after = page.next;
        *is_cut |= page.cut;
        if after.is_none() || count >= max || Instant::now() >= call.deadline {
            *is_cut |= after.is_some();
            return Ok(body);
        }
    }
}

/// Appends a message as clients read it. The place is its queue, its offset there, and when it was stored.
fn put(
    call: &Call<'_>,
    body: &mut Vec<u8>,
    topic: &str,
    (queue, offset, stored_ms): (QueueKey, u64, u64),
    record: &Bytes,
) -> Result<(), Refusal> {
    let record = MessageRecord::decode(record).map_err(Refusal::illegal)?;
    let place = Place {
        topic,
        queue: queue.number,
        offset,
        number: of_queued(queue, offset),
        stored_ms,
        store_host: first_host(call),
        cluster: &call.broker().options.cluster,
    };
    stored::put(body, &record, &place);
    Ok(())
}

/// The first address of the cluster's broker. Tools compare it with that of a message, to see whether a consumer group has read it.
fn first_host(call: &Call<'_>) -> SocketAddr {
    let first = call.handler.brokers.living().into_iter().next();
    let address = first.and_then(|(_, address)| address.parse().ok());
    let address = address.filter(|address: &SocketAddr| !address.ip().is_unspecified());
    address.unwrap_or_else(|| call.handler.store_host(call.client))
}

/// The message with a number as clients read it, and its topic.
async fn find(call: &Call<'_>, number: u64) -> Result<(Vec<u8>, String), Refusal> {
    let unknown = || {
        let why = "there is no such message in a queue: search by the message id of its producer";
        Refusal::Error(Code::SystemError, why.to_owned())
    };
    let (queue, offset) = queued(number).ok_or_else(unknown)?;
    let found = call.broker().message_at(call.caller, (queue, offset), call.deadline).await?;
    let (topic, place, record) = found.ok_or_else(unknown)?;
    let mut body = Vec::new();
    put(call, &mut body, &topic, (queue, offset, place.stored_ms), &record)?;
    Ok((body, topic))
}

/// Answers with the message that has a number.
pub async fn view(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (body, _) = find(call, number(call.fields, "offset")?).await?;
    Ok(Reply::body(body))
}

/// The number at the end of a message id that a broker made.
fn number_in(id: &str) -> Option<u64> {
    u64::from_str_radix(id.get(id.len().checked_sub(16)?..)?, 16).ok()
}

/// Makes a client process a message now, and answers with the result.
pub async fn consume(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (group, client_id, id) = (call.text("consumerGroup")?, call.text("clientId")?, call.text("msgId")?);
    let number = number_in(id).ok_or_else(|| Refusal::parameter(format!("{id:?} is no message id")))?;
    let (body, topic) = find(call, number).await?;
    let cluster = call.broker().options.cluster.as_str();
    let fields = [("brokerName", cluster), ("clientId", client_id), ("consumerGroup", group), ("msgId", id)];
    errands::ask(call, (group, client_id), Some(topic), codes::CONSUME_MESSAGE_DIRECTLY, fields.into(), &body)
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_id_ends_with_the_number() {
        assert_eq!(number_in("0A00000100002A9F0000000000001234"), Some(0x1234));
        for bad in ["", "1234", "0A00000100002A9F00000000000012G4", "ééééééééé"] {
            assert_eq!(number_in(bad), None, "{bad}");
        }
    }
}
