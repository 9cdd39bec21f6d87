//! Messages whose last attempt has failed become dead letters like those of gRPC consumers, so that operators find them, and can
//! send them again.

use edge::caller::Caller;
use edge::convert::status::Fault;
use edge::messaging::resolve;
use machine::command::Abandoned;
use machine::names::QueueOffset;
use machine::request::RequestError;
use tokio::time::Instant;

use super::Broker;
use crate::commands::Refusal;
use crate::message::number::queued;

/// Moves a message to the dead letters of a consumer group. `place`: its first [number](crate::message::number). Returns `false` if
/// it was deleted meanwhile, or cannot be moved yet during an upgrade: then the caller stores a copy.
///
/// # Errors
/// If the caller may not read the message, or the cluster cannot move it now.
pub async fn abandon(
    broker: &Broker,
    caller: &Caller,
    group: &str,
    place: u64,
    attempts: i32,
    deadline: Instant,
) -> Result<bool, Refusal> {
    let edge = &broker.edge;
    let catalog = edge.node.catalog();
    let found = queued(place).and_then(|(queue, offset)| {
        let topic = catalog.topic_by_id(queue.topic)?;
        Some((queue, offset, topic, *topic.queues.get(queue.number as usize)?))
    });
    let Some((queue, offset, topic, holder)) = found else { return Ok(false) };
    broker.admit_by_number(caller, &topic.name)?;
    let consumer = resolve::known_consumer(&edge.node, group, deadline).await?;
    let queues = resolve::dead_letter_queues(&edge.node, &consumer, &[holder], deadline).await?;
    let message = Abandoned {
        consumer: consumer.id,
        queue,
        offset: QueueOffset(offset),
        attempts: u16::try_from(attempts).unwrap_or(u16::MAX),
        dead_letters: queues[0],
    };
    match edge.node.messages().abandon(holder, message, deadline).await {
        Ok(is_moved) => Ok(is_moved),
        Err(RequestError::Rejected(rejection)) => {
            tracing::debug!(group, %rejection, "storing a copy as a dead letter");
            Ok(false)
        }
        Err(error) => Err(Fault::from(error).into()),
    }
}
