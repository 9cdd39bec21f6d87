//! Lists, recalls and moves delayed messages.

use broker::handles::waiting::recall_handle;
use broker::message::publish::{stored_timer_key, timer_hash};
use broker::{Administrator, Caller, Fault};

use machine::access::{Action, Target};
use machine::query::{TimersWanted, Wait};
use proto::admin::{
    CancelTimerRequest, ListTimersRequest, ListTimersResponse, MoveTimerRequest, MoveTimerResponse,
    RecallTimerRequest, RecallTimerResponse, Timer,
};
use raft::node::{Waiting, WaitingMessage};
use store::record::MessageRecord;
use tokio::time::Instant;

use super::find::{copies, known_topic};

/// Timers to list for each broker group, if the request specifies no number.
const LISTED: usize = 100;
/// Maximum number of timers to list for each broker group.
const LISTED_MAX: usize = 1_000;

/// Lists the delayed messages of topics that the caller may list.
pub async fn list(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ListTimersRequest,
    deadline: Instant,
) -> Result<ListTimersResponse, Fault> {
    let topic = match request.topic.as_str() {
        "" => None,
        // The same answer whether the topic exists or not.
        name if !broker.access.may(caller, Action::List, Target::topic(name)) => {
            return Ok(ListTimersResponse::default());
        }
        name => Some(known_topic(broker, name)?.id),
    };
    let max = match request.limit as usize {
        0 => LISTED,
        limit => limit.min(LISTED_MAX),
    };
    let from_ms = u64::try_from(request.from_unix_ms).unwrap_or(0);
    let waiting = match request.key.as_str() {
        "" if !request.message_id.is_empty() => with_id(broker, caller, &request, deadline).await?,
        "" => {
            let wanted = TimersWanted { topic, from_ms, from_number: 0, max, key: None };
            broker.node.search().timers(wanted, deadline).await?
        }
        _ if topic.is_none() => return Err(Fault::BadRequest("a timer key needs its topic".into())),
        key => {
            let topic = known_topic(broker, &request.topic)?;
            let found = broker.node.messages().timer_with_key(&topic, timer_hash(key), deadline).await?;
            Waiting { total: found.iter().count() as u64, messages: Vec::from_iter(found), more: false }
        }
    };
    let may_be_listed = |timer: &Timer| broker.access.may(caller, Action::List, Target::topic(&timer.topic));
    let timers = waiting.messages.iter().map(wire).filter(may_be_listed).collect();
    // Only a caller who may list all topics may list the empty name.
    let all = broker.access.may(caller, Action::List, Target::topic(""));
    Ok(ListTimersResponse { timers, total: all.then_some(waiting.total), more: waiting.more })
}

/// Finds the timers of a message id, however many others are due at the same time.
async fn with_id(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: &ListTimersRequest,
    deadline: Instant,
) -> Result<Waiting, Fault> {
    if request.topic.is_empty() {
        return Err(Fault::BadRequest("a message id needs its topic".into()));
    }
    let (found, cut) = copies(broker, caller, &request.message_id, &request.topic, None, deadline).await?;
    let mut waiting = Waiting { more: cut, ..Waiting::default() };
    for (topic, message) in found {
        let Some(Wait::Timer { due_ms }) = message.place.wait else { continue };
        let (group, number) = (message.group, message.place.number);
        let wanted =
            TimersWanted { topic: Some(topic.id), from_ms: due_ms, from_number: number, max: 1, key: None };
        let listed = broker.node.search().timers(wanted, deadline).await?;
        let own = listed.messages.into_iter().find(|it| (it.timer.group, it.timer.number) == (group, number));
        // A leader of an older version ignores the number, so a miss does not prove that the timer is gone.
        waiting.more |= own.is_none();
        waiting.total += u64::from(own.is_some());
        waiting.messages.extend(own);
    }
    Ok(waiting)
}

fn wire(waiting: &WaitingMessage) -> Timer {
    // List the timer even if its record cannot be decoded, without topic and message id.
    let record = MessageRecord::decode(&waiting.record).unwrap_or_default();
    Timer {
        recall_handle: recall_handle(&waiting.timer, &record.message_id),
        key: stored_timer_key(&record).unwrap_or_default().to_owned(),
        topic: record.topic,
        message_id: record.message_id,
        born_unix_ms: record.born_ms as i64,
        due_unix_ms: waiting.timer.due_ms as i64,
    }
}

/// Recalls a delayed message, so that it is never delivered.
pub async fn recall(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: RecallTimerRequest,
    deadline: Instant,
) -> Result<RecallTimerResponse, Fault> {
    let message_id =
        broker.producer(caller, request.topic.into())?.recall(&request.recall_handle, deadline).await?;
    Ok(RecallTimerResponse { message_id })
}

/// Cancels the delayed message that has a timer key.
pub async fn cancel(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: CancelTimerRequest,
    deadline: Instant,
) -> Result<RecallTimerResponse, Fault> {
    let message_id =
        broker.producer(caller, request.topic.into())?.cancel_timer(&request.key, deadline).await?;
    Ok(RecallTimerResponse { message_id })
}

/// Gives the delayed message that has a timer key another due time.
pub async fn move_to(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: MoveTimerRequest,
    deadline: Instant,
) -> Result<MoveTimerResponse, Fault> {
    let producer = broker.producer(caller, request.topic.into())?;
    let due_ms = match (request.due_unix_ms, request.delay_ms) {
        (Some(due_ms @ 1..), None) => due_ms as u64,
        (None, Some(delay_ms)) => raft::clock::now_ms().saturating_add(delay_ms),
        _ => return Err(Fault::BadRequest("give either a due time after 1970, or a delay".into())),
    };
    let message_id = producer.move_timer(&request.key, due_ms, deadline).await?;
    Ok(MoveTimerResponse { message_id, due_unix_ms: due_ms as i64 })
}
