//! `QueryRoute`: the nodes that serve a topic.

use proto::v2::{MessageQueue, QueryRouteRequest, QueryRouteResponse, Status};

use crate::caller::Caller;
use crate::convert::name::full_name;
use crate::convert::route::message_queues;
use crate::convert::status::Fault;
use crate::messaging::remark;
use crate::messaging::resolve;
use crate::state::EdgeState;

/// Answers from this node's catalog. A topic that its first message may create already has a route.
pub async fn query_route(
    edge: &EdgeState,
    caller: &Caller,
    request: QueryRouteRequest,
) -> QueryRouteResponse {
    match queues(edge, caller, request).await {
        Ok((status, message_queues)) => QueryRouteResponse { status: Some(status), message_queues },
        Err(fault) => {
            QueryRouteResponse { status: Some(fault.status(caller.language())), message_queues: Vec::new() }
        }
    }
}

async fn queues(
    edge: &EdgeState,
    caller: &Caller,
    request: QueryRouteRequest,
) -> Result<(Status, Vec<MessageQueue>), Fault> {
    edge.access.admit_client(caller, &request)?;
    let resource = request.topic.unwrap_or_default();
    let name = full_name(&resource, caller.namespace());
    let topic = resolve::topic_or_plan(edge, caller, &name, caller.deadline()).await?;
    let nodes = edge.nodes_for(caller, request.endpoints.as_ref());
    Ok((remark::about_topic(caller, &topic), message_queues(&topic, &resource, &nodes)))
}
