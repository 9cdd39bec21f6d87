//! The methods that tell a client where to call. They answer from this node's catalog.

use broker::operations::receive::reads_by_queue;
use broker::session::report::ClientType;
use broker::{Broker, Caller, Fault};
use proto::v2::{QueryAssignmentRequest, QueryAssignmentResponse, QueryRouteRequest, QueryRouteResponse};

use super::{consumer, remark};
use crate::convert::name::named;
use crate::convert::route::{assignments, message_queues};
use crate::dialled::nodes_for;

/// `QueryRoute`: the nodes that serve a topic.
pub async fn route(
    broker: &Broker,
    caller: &Caller,
    request: QueryRouteRequest,
) -> Result<QueryRouteResponse, Fault> {
    let topic = broker.route(caller, &named(&request.topic, caller)).await?;
    caller.client_id()?;
    let nodes = nodes_for(broker, caller, request.endpoints.as_ref());
    let message_queues = message_queues(&topic, &request.topic.unwrap_or_default(), &nodes);
    Ok(QueryRouteResponse { status: Some(remark::about_topic(caller, &topic)), message_queues })
}

/// `QueryAssignment`: the queues that a push consumer polls. Clients send it every 5 s.
pub async fn assign(
    broker: &Broker,
    caller: &Caller,
    request: QueryAssignmentRequest,
) -> Result<QueryAssignmentResponse, Fault> {
    let consumer = consumer(broker, caller, &request.topic, &request.group)?;
    let (topic, group) = consumer.subscribe(caller.deadline()).await?;
    // A pull consumer stores an offset for each queue, so it needs all queues by number.
    let by_queue = consumer.client().kind() == ClientType::PullConsumer
        || reads_by_queue(&topic, group.as_ref().is_some_and(|group| group.fifo));
    let nodes = nodes_for(broker, caller, request.endpoints.as_ref());
    let assignments = assignments(&topic, &request.topic.unwrap_or_default(), &nodes, by_queue);
    if assignments.is_empty() {
        return Err(Fault::Forbidden(errors::text!("no node can serve topic {}", topic.name)));
    }
    let status = Some(remark::about_group(caller, &topic, group.as_ref()));
    Ok(QueryAssignmentResponse { status, assignments })
}
