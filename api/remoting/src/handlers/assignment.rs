//! Shares of the queues that this node computes, for consumers of version 5 that do not do so themselves.

use std::ops::Range;

use broker::Caller;
use serde_json::json;

use super::Handler;
use super::heartbeat::member_ids;
use crate::commands::consumers::{self, AssignmentRequest};
use crate::commands::{Refusal, Reply};
use crate::names;
use crate::server::client::Client;

/// The consumer reads all queues.
const BROADCASTING: &str = "BROADCASTING";

/// Answers with the queues that a client reads. All clients get contiguous shares of nearly the same size, as if they computed them.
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
    let own = match message_model == BROADCASTING {
        true => 0..queues,
        false => {
            let members = member_ids(handler, client, group, std::slice::from_ref(topic)).await?;
            let at = members.iter().position(|member| member == client_id);
            at.map_or(0..0, |at| share(queues, at as u32, members.len() as u32))
        }
    };
    let name = &handler.broker.options.cluster;
    let assignment = |queue: u32| json!({ "messageQueue": { "brokerName": name, "queueId": queue, "topic": topic }, "mode": "PULL" });
    let assignments = own.map(assignment).collect::<Vec<_>>();
    Ok(Reply::body(json!({ "messageQueueAssignments": assignments }).to_string().into_bytes()))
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
