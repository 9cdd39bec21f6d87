//! Finds out whether a node knows work queues.
//!
//! An older node ignores unknown fields and stores unknown properties. It would report success for a setting that it has dropped,
//! or for a receipt that it has not acknowledged. So clients ask before they change anything.

use proto::admin;
use tonic::Code;

use crate::access::{Broker, ClientError};
use crate::limits::PROBE_TIMEOUT;

/// The feature level of steps and timer keys.
pub(crate) const LEVEL: u32 = 11;

/// Whether the node's version has work queues.
pub async fn are_known(broker: &Broker) -> Result<bool, ClientError> {
    // A node that knows timer keys refuses one without a topic. Unlike the cluster's status, this needs no permission.
    match ask_for_timer(broker, "").await {
        Err(error) if is_invalid(&error) => Ok(true),
        Err(error) if !error.is_unknown_call() => Err(error),
        Ok(()) | Err(_) => Ok(false),
    }
}

/// The refusal of such a node below the feature level. A send is repeated at other nodes, and only that level rules out old ones.
pub async fn refusal(broker: &Broker, topic: &str) -> Option<ClientError> {
    // Other errors do not count: the send creates a missing topic, and waits for a leader.
    ask_for_timer(broker, topic).await.err().filter(is_invalid)
}

async fn ask_for_timer(broker: &Broker, topic: &str) -> Result<(), ClientError> {
    let request = admin::ListTimersRequest {
        topic: topic.to_owned(),
        limit: 1,
        key: "?".to_owned(),
        ..Default::default()
    };
    let answer =
        broker.call_admin("list_timers", request, PROBE_TIMEOUT, |mut service, request| async move {
            service.list_timers(request).await
        });
    answer.await.map(drop)
}

fn is_invalid(error: &ClientError) -> bool {
    matches!(error, ClientError::Status(status) if status.code() == Code::InvalidArgument)
}
