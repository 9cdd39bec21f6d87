//! Lists dead letters, and resends, retries or discards them.

use std::collections::{BTreeMap, BTreeSet};

use broker::names::{DEAD_LETTERS, RETRIES};
use broker::operations::letter_copies::{CopyResult, QuotaWait, first_topic, original};
use broker::{Administrator, Caller, Fault};
use machine::catalog::{Catalog, Topic};
use machine::command::LetterAction;
use machine::limits::{DEAD_LETTERS_PAGE_MAX, RESEND_MAX};
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{self, DeadLettersWanted, Handling, Rejection};
use proto::admin::{
    DeadLetter, DeadLetterPlace, ListDeadLettersRequest, ListDeadLettersResponse, ResendDeadLettersRequest,
    ResendDeadLettersResponse, ResendResult, resend_result,
};
use store::record::{BodyEncoding, MessageRecord};
use tokio::time::Instant;
use wire::properties::is_reserved;

use super::failures;
use super::find::flags_of;
use crate::limits::DEAD_LETTERS_BYTES_MAX;

/// The topic of a consumer group's dead letters. It outlives a group that was deleted below feature level 9.
fn dead_letters_of<'a>(catalog: &'a Catalog, group: &str) -> Result<&'a Topic, Fault> {
    let topic = catalog.topics.get(&format!("{DEAD_LETTERS}{group}"));
    topic.ok_or_else(|| Rejection::ConsumerNotFound { name: group.to_owned() }.into())
}

/// Returns one page of dead letters, starting at the page token. The page ends when it is full or has
/// [`DEAD_LETTERS_BYTES_MAX`], or after [`DEAD_LETTERS_PAGE_MAX`] dead letters have been scanned.
pub async fn list(
    broker: &Administrator<'_>,
    mut request: ListDeadLettersRequest,
    deadline: Instant,
) -> Result<ListDeadLettersResponse, Fault> {
    let catalog = broker.node.catalog();
    let topic = dead_letters_of(&catalog, &request.group)?;
    let (mut queue, mut from) = read_cursor(&request.cursor)?;
    let limit = match request.limit as usize {
        0 => DEAD_LETTERS_PAGE_MAX,
        limit => limit.min(DEAD_LETTERS_PAGE_MAX),
    };
    request.message_ids.sort_unstable();
    let by_record = !request.message_ids.is_empty();
    let mut letters = Vec::new();
    let (mut looked, mut bytes) = (0, 0);
    while letters.len() < limit && looked < DEAD_LETTERS_PAGE_MAX && bytes < DEAD_LETTERS_BYTES_MAX {
        let Some(group) = topic.queues.get(queue as usize) else { break };
        let wanted = DeadLettersWanted {
            group: *group,
            queue: QueueKey { topic: topic.id, number: queue },
            from,
            max: if by_record { DEAD_LETTERS_PAGE_MAX } else { limit - letters.len() },
            with_records: by_record || !request.places_only,
        };
        let page = broker.node.search().dead_letters(&wanted, deadline).await?;
        let Some(last) = page.last() else {
            (queue, from) = (queue + 1, 0);
            continue;
        };
        looked += page.len();
        from = last.offset.0 + 1;
        let asked = page.iter().filter_map(|letter| asked_for(&request, &catalog, letter));
        let mut found: Vec<_> = asked.take(limit - letters.len()).collect();
        let count = found.len();
        if !request.places_only {
            let room = DEAD_LETTERS_BYTES_MAX - bytes;
            bytes +=
                failures::add_to_letters(broker, (*group, wanted.queue), &mut found, room, deadline).await?;
        }
        if let Some(last) = found.last().filter(|_| found.len() < count || letters.len() + count == limit) {
            from = last.offset + 1;
        }
        bytes += found.iter().map(|letter| letter.body.len()).sum::<usize>();
        letters.extend(found);
    }
    let cursor = match (queue as usize) < topic.queues.len() {
        true => format!("{queue}:{from}"),
        false => String::new(),
    };
    Ok(ListDeadLettersResponse { dead_letters: letters, cursor, ..Default::default() })
}

/// Converts a dead letter. `None` if the filters of the request exclude it. The ids in the request must be sorted.
fn asked_for(
    request: &ListDeadLettersRequest,
    catalog: &Catalog,
    letter: &request::DeadLetter,
) -> Option<DeadLetter> {
    let dead_lettered_ms = letter.dead_lettered_ms as i64;
    let in_time = (request.from_unix_ms == 0 || dead_lettered_ms >= request.from_unix_ms)
        && (request.to_unix_ms == 0 || dead_lettered_ms < request.to_unix_ms);
    if !in_time || (letter.resent.is_some() && !request.resent) {
        return None;
    }
    let record = match letter.record.is_empty() {
        true => None,
        false => MessageRecord::decode(&letter.record).ok(),
    };
    let message_id = record.as_ref().map(|record| record.message_id.clone()).unwrap_or_default();
    if !request.message_ids.is_empty() && request.message_ids.binary_search(&message_id).is_err() {
        return None;
    }
    let (record, attempts) = match record {
        Some(copy) if letter.is_copy() => Some(original(copy)).unzip(),
        record => (record, None),
    };
    let from = catalog.topic_by_id(letter.from.topic).filter(|_| !letter.is_copy());
    let record_topic = record.as_ref().map(|record| record.topic.clone());
    let discarded = letter.handling == Some(Handling::Discarded);
    let flags = record.as_ref().map(flags_of).unwrap_or_default();
    Some(DeadLetter {
        queue: letter.queue.number,
        offset: letter.offset.0,
        message_id,
        topic: from.map(|topic| topic.name.clone()).or(record_topic).unwrap_or_default(),
        topic_queue: letter.from.number,
        topic_offset: letter.from_offset.0,
        attempts: u32::from(attempts.unwrap_or(letter.attempts)),
        is_copy: letter.is_copy(),
        dead_lettered_unix_ms: dead_lettered_ms,
        resent_offset: letter.resent.filter(|_| !discarded).map(|(offset, _)| offset.0),
        retried: letter.handling == Some(Handling::Retried),
        discarded,
        message_group: record.as_ref().and_then(|record| record.message_group.clone()).unwrap_or_default(),
        priority: record
            .as_ref()
            .and_then(|record| record.priority)
            .map(|it| i32::try_from(it).unwrap_or(i32::MAX)),
        lite_topic: record.as_ref().and_then(|record| record.lite_topic.clone()),
        trace_context: record.as_ref().and_then(|record| record.trace_context.clone()),
        properties: record
            .iter()
            .flat_map(|record| record.properties.clone())
            .filter(|(name, _)| !is_reserved(name))
            .collect(),
        resent_unix_ms: letter.resent.map_or(0, |(_, resent_ms)| resent_ms as i64),
        tag: record.as_ref().and_then(|record| record.tag.clone()).unwrap_or_default(),
        keys: record.as_ref().map(|record| record.keys.clone()).unwrap_or_default(),
        gzip: record.as_ref().is_some_and(|record| record.body_encoding == BodyEncoding::Gzip),
        rocketmq_flag: flags.flag_field(),
        rocketmq_compression: flags.compression_field(),
        body: record.map(|record| record.body).unwrap_or_default(),
        ..DeadLetter::default()
    })
}

/// Parses a page token, `queue:offset`. An empty one means the start.
fn read_cursor(cursor: &str) -> Result<(u32, u64), Fault> {
    if cursor.is_empty() {
        return Ok((0, 0));
    }
    let place =
        cursor.split_once(':').and_then(|(queue, from)| Some((queue.parse().ok()?, from.parse().ok()?)));
    place.ok_or_else(|| Fault::BadRequest(errors::cursor_unknown(format_args!("{cursor:?}"))))
}

/// Resends, retries or discards dead letters. A dead letter is handled only once, even if the request is repeated.
pub async fn handle(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ResendDeadLettersRequest,
    handling: Handling,
    deadline: Instant,
) -> Result<ResendDeadLettersResponse, Fault> {
    let catalog = broker.node.catalog();
    let topic = dead_letters_of(&catalog, &request.group)?;
    if request.places.len() > RESEND_MAX {
        let count = request.places.len();
        return Err(Fault::BadRequest(errors::text!(
            "at most {RESEND_MAX} dead letters can be resent at once, not {count}"
        )));
    }
    let mut results = vec![wire_result(request::ResendResult::Unknown); request.places.len()];
    let mut wait = QuotaWait::before(deadline);
    let mut first_refusal = None;
    let retries = catalog.consumers.get(&request.group).and_then(|consumer| consumer.retries_in(&catalog));
    let as_they_are =
        |results: Vec<request::ResendResult>| results.into_iter().map(|result| (result, false)).collect();
    for (number, group) in topic.queues.iter().enumerate() {
        let queue = QueueKey { topic: topic.id, number: number as u32 };
        let mut at = as_expected(broker, (*group, queue), &request.places, deadline).await?;
        if handling != Handling::Discarded {
            let offsets = at.iter().map(|at| request.places[*at].offset).collect();
            let outdated = of_compacted_topics(broker, &catalog, (*group, queue), offsets, deadline).await?;
            for at in at.extract_if(.., |at| outdated.contains(&request.places[*at].offset)) {
                results[at] = wire_result(request::ResendResult::Compacted);
            }
        }
        let offsets: Vec<u64> = at.iter().map(|at| request.places[*at].offset).collect();
        if offsets.is_empty() {
            continue;
        }
        let (search, letters) = (broker.node.search(), (*group, queue));
        let outcomes: Vec<_> = match handling {
            Handling::Resent => {
                as_they_are(search.resend_dead_letters(*group, queue, &offsets, deadline).await?)
            }
            Handling::Discarded => as_they_are(
                search.handle_dead_letters(letters, &offsets, &LetterAction::Discard, deadline).await?,
            ),
            Handling::Retried => {
                let consumer = crate::group::known(catalog.consumers.get(&request.group), &request.group)?;
                broker.retry_dead_letters(caller, consumer, letters, &offsets, deadline).await?
            }
        };
        for (at, (outcome, is_copy)) in at.into_iter().zip(outcomes) {
            results[at] = if outcome == request::ResendResult::Unknown && handling == Handling::Resent {
                let offset = request.places[at].offset;
                let result = broker.resend_copy(caller, letters, offset, &mut wait, deadline).await?;
                if let CopyResult::Refused(fault) | CopyResult::Throttled(fault) = &result {
                    first_refusal.get_or_insert_with(|| fault.clone());
                }
                copy_result(result, retries)
            } else if let Some(retries) = retries.filter(|retries| is_copy || is_in(retries, outcome)) {
                in_retries(retries, outcome)
            } else {
                wire_result(outcome)
            };
        }
    }
    // An older command would take the refusal for a dead letter that no longer exists, and report success.
    match first_refusal {
        Some(fault) if !request.refusals_as_results => Err(fault),
        _ => Ok(ResendDeadLettersResponse { results }),
    }
}

/// The indexes of the places in a queue, except those that expect another dead letter than the queue has. The result stays true
/// until the command is applied: the id of a topic is never reused (rule R10).
async fn as_expected(
    broker: &Administrator<'_>,
    letters: (RaftGroupId, QueueKey),
    places: &[DeadLetterPlace],
    deadline: Instant,
) -> Result<Vec<usize>, Fault> {
    let mut kept = Vec::new();
    let mut unchecked = BTreeMap::<u64, Vec<usize>>::new();
    for (at, place) in places.iter().enumerate().filter(|(_, place)| place.queue == letters.1.number) {
        match place.message_id.is_some() || place.dead_lettered_unix_ms.is_some() {
            true => unchecked.entry(place.offset).or_default().push(at),
            false => kept.push(at),
        }
    }
    let with_records = places.iter().any(|place| place.message_id.is_some());
    let offsets = unchecked.keys().copied().collect();
    each_letter(broker, letters, (offsets, with_records), deadline, |letter| {
        kept.extend(unchecked[&letter.offset.0].iter().filter(|at| is_expected(&places[**at], letter)));
    })
    .await?;
    kept.sort_unstable();
    Ok(kept)
}

/// Those of the offsets with an open dead letter whose old value must not follow newer ones. The state machine refuses the dead
/// letters that have failed in a compacted topic. It does not know the first topic of a copy, or of a retry.
async fn of_compacted_topics(
    broker: &Administrator<'_>,
    catalog: &Catalog,
    letters: (RaftGroupId, QueueKey),
    offsets: BTreeSet<u64>,
    deadline: Instant,
) -> Result<BTreeSet<u64>, Fault> {
    let mut found = BTreeSet::new();
    if !catalog.topics.values().any(|topic| topic.settings.is_compacted()) {
        return Ok(found);
    }
    let retries: BTreeSet<_> =
        catalog.topics.values().filter(|it| it.name.starts_with(RETRIES)).map(|it| it.id).collect();
    each_letter(broker, letters, (offsets, true), deadline, |letter| {
        if letter.resent.is_none()
            && (letter.is_copy() || retries.contains(&letter.from.topic))
            && let Ok(record) = MessageRecord::decode(&letter.record)
            && let Some(first) = first_topic(&record, |name| Some(catalog.topics.get(name)?.id))
            && catalog.topics.get(&first.name).is_some_and(|topic| topic.settings.is_compacted())
        {
            found.insert(letter.offset.0);
        }
    })
    .await?;
    Ok(found)
}

/// Calls `each` with the dead letters that a queue has at these offsets.
async fn each_letter(
    broker: &Administrator<'_>,
    (group, queue): (RaftGroupId, QueueKey),
    (mut offsets, with_records): (BTreeSet<u64>, bool),
    deadline: Instant,
    mut each: impl FnMut(&request::DeadLetter),
) -> Result<(), Fault> {
    while let Some(from) = offsets.first().copied() {
        let max = offsets.len().min(DEAD_LETTERS_PAGE_MAX);
        let wanted = DeadLettersWanted { group, queue, from, max, with_records };
        let page = broker.node.search().dead_letters(&wanted, deadline).await?;
        let Some(last) = page.last().map(|letter| letter.offset.0.max(from)) else { break };
        page.iter().filter(|letter| offsets.contains(&letter.offset.0)).for_each(&mut each);
        offsets.retain(|offset| *offset > last);
    }
    Ok(())
}

fn is_expected(place: &DeadLetterPlace, letter: &request::DeadLetter) -> bool {
    let has_id = |id: &str| MessageRecord::decode(&letter.record).is_ok_and(|record| record.message_id == id);
    place.dead_lettered_unix_ms.is_none_or(|ms| ms == letter.dead_lettered_ms as i64)
        && place.message_id.as_deref().is_none_or(has_id)
}

fn is_in(topic: &Topic, result: request::ResendResult) -> bool {
    matches!(result, request::ResendResult::Resent { queue, .. } if queue.topic == topic.id)
}

/// The result for a message that now waits in the topic of retries. Its dead letter is closed, and after a change of clients nobody
/// may read that topic. So the operator must learn where the message is.
fn in_retries(retries: &Topic, result: request::ResendResult) -> ResendResult {
    let name = &retries.name;
    let reason = format!(
        "only clients of RocketMQ 4 read topic {name} by themselves: subscribe other clients of this consumer group to it"
    );
    ResendResult { reason, ..wire_result(result) }
}

fn copy_result(result: CopyResult, retries: Option<&Topic>) -> ResendResult {
    let (kind, fault) = match result {
        CopyResult::Ended(result) => {
            let retries = retries.filter(|retries| is_in(retries, result));
            return retries.map_or_else(|| wire_result(result), |retries| in_retries(retries, result));
        }
        CopyResult::Refused(fault) => (resend_result::Kind::Refused, fault),
        CopyResult::Throttled(fault) => (resend_result::Kind::Throttled, fault),
    };
    ResendResult { kind: kind as i32, reason: fault.to_string(), ..ResendResult::default() }
}

fn wire_result(result: request::ResendResult) -> ResendResult {
    use request::ResendResult as Known;
    let (kind, place) = match result {
        Known::Resent { queue, offset } => (resend_result::Kind::Resent, Some((queue, offset))),
        Known::Already { queue, offset } => (resend_result::Kind::Already, Some((queue, offset))),
        Known::Unknown => (resend_result::Kind::Unknown, None),
        Known::TopicGone => (resend_result::Kind::TopicGone, None),
        Known::Compacted => (resend_result::Kind::Compacted, None),
        Known::Discarded => (resend_result::Kind::Discarded, None),
        Known::NotLeasing | Known::Unsubscribed => (resend_result::Kind::NotSubscribed, None),
        Known::Full => (resend_result::Kind::Full, None),
        Known::Expired => (resend_result::Kind::Expired, None),
    };
    ResendResult {
        kind: kind as i32,
        queue: place.map_or(0, |(queue, _)| queue.number),
        offset: place.map_or(0, |(_, offset)| offset.0),
        reason: String::new(),
    }
}
