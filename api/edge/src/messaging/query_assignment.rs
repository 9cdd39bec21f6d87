//! `QueryAssignment`: the queues that a push consumer polls. Clients send it every 5 s.

use machine::catalog::TopicType;
use proto::v2::{Assignment, ClientType, QueryAssignmentRequest, QueryAssignmentResponse, Status};

use crate::caller::Caller;
use crate::convert::name::full_name;
use crate::convert::route::assignments;
use crate::convert::status::Fault;
use crate::messaging::remark;
use crate::messaging::resolve;
use crate::state::EdgeState;

/// Answers from this node's catalog. Creates the consumer group if that is allowed. A topic that its first message may create
/// already has assignments.
pub async fn query_assignment(
    edge: &EdgeState,
    caller: &Caller,
    request: QueryAssignmentRequest,
) -> QueryAssignmentResponse {
    match assign(edge, caller, request).await {
        Ok((status, assignments)) => QueryAssignmentResponse { status: Some(status), assignments },
        Err(fault) => {
            QueryAssignmentResponse { status: Some(fault.status(caller.language())), assignments: Vec::new() }
        }
    }
}

async fn assign(
    edge: &EdgeState,
    caller: &Caller,
    request: QueryAssignmentRequest,
) -> Result<(Status, Vec<Assignment>), Fault> {
    let client_id = &*edge.access.admit_client(caller, &request)?;
    let deadline = caller.deadline();
    let resource = request.topic.unwrap_or_default();
    let group = request.group.unwrap_or_default();
    let topic = full_name(&resource, caller.namespace());
    let topic = resolve::topic_or_plan(edge, caller, &topic, deadline).await?;
    let group = full_name(&group, caller.namespace());
    let consumer = match resolve::is_planned(&topic) {
        true => resolve::waiting_consumer(edge, caller, &group, deadline).await?,
        false => {
            Some(resolve::consumer(edge, caller, &group, topic.kind == TopicType::Fifo, deadline).await?)
        }
    };
    let nodes = edge.nodes_for(caller, request.endpoints.as_ref());
    // A pull consumer stores an offset for each queue, so it needs all queues by number.
    let pulls = edge.clients.sessions.kind(client_id) == Some(ClientType::PullConsumer);
    // The queues of a priority topic are read together, and so are lite topics.
    let fifo = consumer.as_ref().is_some_and(|consumer| consumer.fifo);
    let by_queue = fifo && !matches!(topic.kind, TopicType::Priority | TopicType::Lite);
    let assigned = assignments(&topic, &resource, &nodes, by_queue || pulls);
    if assigned.is_empty() {
        return Err(Fault::Forbidden(format!("no node can serve topic {}", topic.name)));
    }
    Ok((remark::about_group(caller, &topic, consumer.as_ref()), assigned))
}
