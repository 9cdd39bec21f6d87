//! `RecallMessage`: recalls a delayed message before its due time.

use proto::v2::{RecallMessageRequest, RecallMessageResponse};
use raft::node::Node;
use tokio::time::Instant;

use crate::access::cluster::ClusterAccess;
use crate::access::waiting::has_timer;
use crate::caller::Caller;
use crate::convert::name::full_name;
use crate::convert::status::{Fault, ok};
use crate::convert::waiting::read_recall_handle;
use crate::messaging::resolve;

/// Returns the message's id once the message cannot be delivered.
pub async fn recall_message(
    access: &ClusterAccess,
    node: &Node,
    caller: &Caller,
    request: RecallMessageRequest,
) -> RecallMessageResponse {
    match recall(access, node, caller, request).await {
        Ok(message_id) => RecallMessageResponse { status: Some(ok()), message_id },
        Err(fault) => RecallMessageResponse {
            status: Some(fault.status(caller.language())),
            ..RecallMessageResponse::default()
        },
    }
}

async fn recall(
    access: &ClusterAccess,
    node: &Node,
    caller: &Caller,
    request: RecallMessageRequest,
) -> Result<String, Fault> {
    access.admit_client(caller, &request)?;
    let name = request.topic.unwrap_or_default();
    by_handle(
        access,
        node,
        caller,
        &full_name(&name, caller.namespace()),
        &request.recall_handle,
        caller.deadline(),
    )
    .await
}

/// Recalls the message of a handle. `topic`: the full name of its topic, to which the caller may publish.
/// Returns the message id.
///
/// # Errors
/// If the handle is invalid or belongs to another topic, and the cluster's errors.
pub async fn by_handle(
    access: &ClusterAccess,
    node: &Node,
    caller: &Caller,
    topic: &str,
    handle: &str,
    deadline: Instant,
) -> Result<String, Fault> {
    let (mut timer, message_id) = read_recall_handle(handle).ok_or_else(|| {
        Fault::BadRequest("the recall handle is damaged, or is from another cluster".into())
    })?;
    let topic = resolve::known_topic(node, topic, deadline).await?;
    if topic.id != timer.topic {
        let why = format!("the recall handle does not belong to topic {}", topic.name);
        return Err(Fault::BadRequest(why));
    }
    if access.restricts(caller) && !has_timer(node, &topic, &timer, &message_id, deadline).await? {
        // A recall of a due message changes nothing, but a repeated one still gets the answer of the first.
        timer.due_ms = 0;
    }
    node.messages().recall(timer, deadline).await?;
    Ok(message_id)
}
