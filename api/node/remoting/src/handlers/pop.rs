//! Pop consumers: they lease messages, as the simple consumers of gRPC do, and acknowledge each one.
//!
//! A client names a lease by a text of eight parts, separated by blanks: the first offset of the answer, its time, the time of the
//! lease, its tag, a number without a meaning here, the broker, the queue and the offset. This broker adds its own handle as a ninth
//! part. Where a client composes the text itself, it copies the tag from the field `reviveQid` of an answer. The broker then looks the
//! lease up by the offset, and the tag shows whether that is still the client's lease.

use std::collections::BTreeMap;
use std::time::Duration;

use broker::check::Rules;
use broker::delivery::filter::Expression;
use broker::handles::receipt::Handle;
use broker::operations::Consumer;
use broker::operations::leases::{LeaseChange, Leased};
use broker::operations::offsets::MissingTopic;
use broker::operations::receive::ReceiveRequest;
use broker::operations::received::Delivery;
use broker::{Caller, Fault};
use machine::request::Rejection;
use raft::clock;

use super::{Handler, gzip, offsets};
use crate::commands::pull::filter;
use crate::commands::{Code, Refusal, Reply, is_true, number, offset, text};
use crate::frame::Fields;
use crate::limits::{POP_BYTES_MAX, POP_FAILURES_SHOWN_MAX, POP_TAG_MAX, POP_TAG_MIN, SQL_POP_WAIT_MIN};
use crate::message::names::{LEASE, RECONSUME_TIMES};
use crate::message::number::of_queued;
use crate::message::stored::{self, Place};
use crate::server::client::Client;

/// The places of the time, the tag and the handle in the text of a lease.
const TIME_PART: usize = 1;
const TAG_PART: usize = 3;
const HANDLE_PART: usize = 8;
/// The tag in an answer that is not about one lease.
const NO_TAG: u64 = 0;

/// Leases messages, after a wait if there are none.
///
/// # Errors
/// If the caller may not read, or asks for an order that its consumer group does not keep.
pub async fn pop(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let consumer = offsets::consumer(handler, caller, fields)?;
    if is_true(fields, "order") && !consumer.group(true, caller.deadline()).await?.fifo {
        return Err(Refusal::parameter(format!(
            "consumer group {} keeps no order: use one that `ledgermq group create --fifo` has created",
            text(fields, "consumerGroup")?
        )));
    }
    let field = |name| fields.get(name).unwrap_or_default();
    let lease_ms = number(fields, "invisibleTime")?;
    let filter = filter(field("expType"), field("exp"));
    let wait = Duration::from_millis(number::<i64>(fields, "pollTime")?.try_into().unwrap_or(0));
    let request = ReceiveRequest {
        queue: number::<i32>(fields, "queueId")?.try_into().ok(),
        max: number(fields, "maxMsgNums")?,
        bytes_max: Some(POP_BYTES_MAX),
        lease: Some(Duration::from_millis(lease_ms)),
        attempt_id: fields.get("attemptId").map(str::to_owned),
        wait: Some(if filter.is_sql { wait.max(SQL_POP_WAIT_MIN) } else { wait }),
        filter: filter.clone(),
        rules: Rules::Broker,
        shares_id: false,
        hides_outage: true,
    };
    let (group, topic) = (field("consumerGroup"), field("topic"));
    let received = tokio::select! {
        biased;
        received = consumer.receive(request) => received,
        // The old filter would skip messages that the client wants now. The client asks again with the new one.
        () = replaced(handler, client, caller, (group, topic), &filter) => Err(Fault::NoMessage),
        () = client.gone.cancelled() => return Err(Refusal::Silence),
    };
    match received {
        Ok(received) => {
            let mut messages: Vec<Delivery> = received.collect();
            for message in &mut messages {
                gzip::replace(handler, caller, &mut message.record).await;
            }
            Ok(popped(handler, client, text(fields, "topic")?, lease_ms, messages))
        }
        // As an empty topic: clients ask again, wherever the leader is then.
        Err(fault) if matches!(fault, Fault::NoMessage) || fault.is_outage() => {
            Ok(Reply { code: Code::PollingTimeout, ..leased(clock::now_ms(), lease_ms, NO_TAG) })
        }
        Err(fault) => Err(fault.into()),
    }
}

/// Waits until a heartbeat of the client has replaced its filter for a topic.
async fn replaced(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    (group, topic): (&str, &str),
    filter: &Expression,
) {
    client.resubscribed.notified().await;
    let user = handler.broker.access.user_of(caller);
    loop {
        let resubscribed = client.resubscribed.notified();
        let own = handler.members.own_subscription(group, topic, client, user.as_ref());
        if own.is_some_and(|it| it.filter() != *filter) {
            return;
        }
        resubscribed.await;
    }
}

/// The answer with messages.
fn popped(
    handler: &Handler,
    client: &Client,
    topic: &str,
    lease_ms: u64,
    mut messages: Vec<Delivery>,
) -> Reply {
    let (cluster, now_ms) = (handler.broker.options.cluster.as_str(), clock::now_ms());
    // Clients sort the offsets of a queue, and pair them with the listed ones.
    messages.sort_by_key(|it| (it.handle.receipt.queue.number, it.handle.receipt.offset.0));
    let (mut body, mut by_queue) = (Vec::new(), BTreeMap::<u32, Vec<String>>::new());
    for Delivery { mut record, handle, stored_ms, .. } in messages {
        let (key, offset) = (handle.receipt.queue, handle.receipt.offset.0);
        let (queue, offsets) = (key.number, by_queue.entry(key.number).or_default());
        offsets.push(offset.to_string());
        let (tag, own) = (tag_of(&handle), handle.encode());
        let lease = format!("{} {now_ms} {lease_ms} {tag} 0 {cluster} {queue} {offset} {own}", offsets[0]);
        let failures = handle.attempt.saturating_sub(1).min(POP_FAILURES_SHOWN_MAX);
        let added = [(LEASE, lease), (RECONSUME_TIMES, failures.to_string())];
        record.properties.retain(|(name, _)| name != LEASE && name != RECONSUME_TIMES);
        record.properties.extend(added.map(|(name, value)| (name.to_owned(), value)));
        let (number, store_host) = (of_queued(key, offset), handler.store_host(client));
        stored::put(
            &mut body,
            &record,
            &Place { topic, queue, offset, number, stored_ms, store_host, cluster },
        );
    }
    let listed = |count: usize| {
        let queues = by_queue
            .iter()
            .map(|(queue, all)| format!("0 {queue} {}", all[..count.min(all.len())].join(",")));
        queues.collect::<Vec<_>>().join(";")
    };
    let mut reply = Reply { body: body.into(), ..leased(now_ms, lease_ms, NO_TAG) };
    reply.fields.extend([("startOffsetInfo", listed(1)), ("msgOffsetInfo", listed(usize::MAX))]);
    reply
}

/// Tells the leases of one message apart. A change of the lease keeps its tag, so a client can repeat a change whose answer was lost.
fn tag_of(handle: &Handle) -> u64 {
    POP_TAG_MIN + handle.receipt.lease % (POP_TAG_MAX - POP_TAG_MIN + 1)
}

/// The fields about a lease. The number of remaining messages is not known.
fn leased(now_ms: u64, lease_ms: u64, tag: u64) -> Reply {
    let fields = [("popTime", now_ms), ("invisibleTime", lease_ms), ("reviveQid", tag), ("restNum", 0)];
    Reply::with(fields.map(|(name, value)| (name, value.to_string())))
}

/// Acknowledges a message.
///
/// # Errors
/// If its lease has ended: then it is delivered again.
pub async fn acknowledge(handler: &Handler, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    let consumer = offsets::consumer(handler, caller, fields)?;
    let handle = handle(&consumer, fields).await?;
    consumer.acknowledge(&[Leased { handle: &handle, message_id: "" }]).await?.remove(0)?;
    Ok(Reply::done())
}

/// Changes the end of a lease. Push consumers do that with a message that they have failed to process.
///
/// # Errors
/// As [`acknowledge`].
pub async fn change_lease(handler: &Handler, caller: &Caller, fields: &Fields) -> Result<Reply, Refusal> {
    let consumer = offsets::consumer(handler, caller, fields)?;
    let (handle, lease_ms) = (handle(&consumer, fields).await?, number(fields, "invisibleTime")?);
    let change = LeaseChange { duration: Duration::from_millis(lease_ms), ..LeaseChange::default() };
    let changed = consumer.change_lease(Leased { handle: &handle, message_id: "" }, change).await?;
    Ok(leased(clock::now_ms(), lease_ms, tag_of(&changed)))
}

/// The handle of the lease that a request names.
async fn handle(consumer: &Consumer<'_>, fields: &Fields) -> Result<String, Refusal> {
    let (lease, queue, offset) =
        (text(fields, "extraInfo")?, number::<u32>(fields, "queueId")?, offset(fields, "offset")?);
    let part = |at: usize| lease.split(' ').nth(at);
    let is_meant =
        |Handle { receipt, .. }: &Handle| (receipt.queue.number, receipt.offset.0) == (queue, offset);
    if let Some(own) = part(HANDLE_PART).filter(|own| Handle::decode(own).as_ref().is_ok_and(is_meant)) {
        return Ok(own.to_owned());
    }
    let got_ms = part(TIME_PART).and_then(|time| time.parse().ok());
    let got_ms = got_ms
        .ok_or_else(|| Refusal::parameter(format!("the field extraInfo is {lease:?}, which is not valid")))?;
    let queue = consumer.queue(queue.into(), MissingTopic::Refuse).await?;
    let latest = consumer.handle_at(&queue, offset, got_ms).await?;
    // A lower number is no tag: older nodes answer with 0.
    let tag = part(TAG_PART).and_then(|tag| tag.parse::<u64>().ok());
    if tag.is_some_and(|tag| tag >= POP_TAG_MIN && tag != tag_of(&latest)) {
        return Err(Fault::from(Rejection::InvalidReceipt).into());
    }
    Ok(latest.encode())
}
