//! Shares of the queues that this node computes, for consumers of version 5 that do not do so themselves.

use std::ops::Range;

use broker::names::RETRIES;
use broker::{Broker, Caller, check, resolve};
use serde_json::json;

use super::Handler;
use super::heartbeat::member_ids;
use crate::commands::consumers::{self, AssignmentRequest, ModeRequest};
use crate::commands::{Refusal, Reply};
use crate::names;
use crate::server::client::Client;

/// The consumer reads all queues.
const BROADCASTING: &str = "BROADCASTING";
/// The consumer reads its queues by offset.
const PULL: &str = "PULL";
/// The consumer leases messages.
const POP: &str = "POP";
/// The queue that a pop consumer names to get messages of all.
const ALL_QUEUES: i64 = -1;

/// Answers with the queues that a client reads. All clients get contiguous shares of nearly the same size, as if they computed them.
/// Pop consumers all read all queues.
///
/// # Errors
/// If the topic does not exist, or a client of the consumer group may be missing.
pub async fn assign(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    body: &[u8],
) -> Result<Reply, Refusal> {
    let asked: AssignmentRequest = consumers::read(body)?;
    let AssignmentRequest { topic, consumer_group: group, client_id, message_model } = &asked;
    let queues = names::queues(&handler.broker, caller, topic).await?;
    let name = &handler.broker.options.cluster;
    let assignment = |queue: i64, mode: &str| json!({ "messageQueue": { "brokerName": name, "queueId": queue, "topic": topic }, "mode": mode });
    let answer = |assignments: Vec<_>| {
        Reply::body(json!({ "messageQueueAssignments": assignments }).to_string().into_bytes())
    };
    let pops = handler
        .broker
        .facts
        .catalog()
        .consumers
        .get(group)
        .is_some_and(|it| it.settings.pop_topics.contains(topic));
    let own = match message_model == BROADCASTING {
        true => 0..queues,
        false if pops => return Ok(answer(vec![assignment(ALL_QUEUES, POP)])),
        false => {
            let members = member_ids(handler, client, group, std::slice::from_ref(topic)).await?;
            let at = members.iter().position(|member| member == client_id);
            at.map_or(0..0, |at| share(queues, at as u32, members.len() as u32))
        }
    };
    Ok(answer(own.map(|queue| assignment(queue.into(), PULL)).collect()))
}

/// Decides whether the clients of a consumer group pop a topic, or pull it. They learn it when they ask for their queues.
///
/// # Errors
/// If the mode is unknown, or the consumer group is missing and may not be created.
pub async fn set_mode(broker: &Broker, caller: &Caller, body: &[u8]) -> Result<Reply, Refusal> {
    let ModeRequest { topic, consumer_group: group, mode } = consumers::read(body)?;
    check::name::topic(&topic)?;
    let pops = match mode.as_str() {
        POP if topic.starts_with(RETRIES) => {
            return Err(Refusal::parameter("the topic of retries is always pulled"));
        }
        POP => true,
        PULL | "" => false,
        _ => return Err(Refusal::parameter(format!("the mode is {mode:?}; it must be {POP} or {PULL}"))),
    };
    let deadline = caller.deadline();
    resolve::consumer(broker, caller, &group, false, deadline).await?;
    broker.set_pops(caller, &group, (topic, pops), deadline).await?;
    Ok(Reply::done())
}

/// The queues of client `at` of `clients`.
fn share(queues: u32, at: u32, clients: u32) -> Range<u32> {
    let (size, more) = (queues / clients, queues % clients);
    let start = at * size + at.min(more);
    start..start + size + u32::from(at < more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_queue_has_one_client() {
        let shares = |queues, clients| (0..clients).map(|at| share(queues, at, clients)).collect::<Vec<_>>();
        assert_eq!(shares(8, 3), [0..3, 3..6, 6..8]);
        assert_eq!(shares(4, 2), [0..2, 2..4]);
        assert_eq!(shares(1, 3), [0..1, 1..1, 1..1]);
    }
}
