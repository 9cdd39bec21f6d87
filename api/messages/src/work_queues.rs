//! Finds out whether a node knows work queues.
//!
//! An older node ignores unknown fields and stores unknown properties. It would report success for a setting that it has dropped,
//! or for a receipt that it has not acknowledged. So commands ask before they change anything.

use client::access::{Broker, ClientError};
use proto::admin;
use terminal::exit::Failure;
use terminal::target::ADMIN_TIMEOUT;
use tonic::Code;

/// Fails if the node is older than work queues. `what`: the option or command that needs them.
pub async fn require(broker: &Broker, what: &str) -> Result<(), Failure> {
    // A node that knows timer keys refuses one without a topic. Unlike the cluster's status, this needs no permission.
    match ask_for_timer(broker, "").await {
        Err(error) if has_code(&error, Code::InvalidArgument) => Ok(()),
        Err(error) if !error.is_unknown_call() => Err(error.into()),
        Ok(()) | Err(_) => {
            Err(Failure::Failed(format!("the node at {} is too old for {what}", broker.endpoint))
                .advise("upgrade all nodes, then run `ledgermq cluster feature-level --raise`"))
        }
    }
}

/// As [`require`], and fails below the feature level. A send is repeated at other nodes, and only that level rules out old ones.
pub async fn require_everywhere(broker: &Broker, topic: &str, what: &str) -> Result<(), Failure> {
    require(broker, what).await?;
    match ask_for_timer(broker, topic).await {
        Err(error) if has_code(&error, Code::InvalidArgument) => Err(error.into()),
        // The send creates a missing topic, and waits for a leader.
        Ok(()) | Err(_) => Ok(()),
    }
}

async fn ask_for_timer(broker: &Broker, topic: &str) -> Result<(), ClientError> {
    let request =
        admin::ListTimersRequest { topic: topic.to_owned(), limit: 1, from_unix_ms: 0, key: "?".to_owned() };
    let request = broker.headers.request(request, ADMIN_TIMEOUT);
    broker.answer(broker.admin().list_timers(request).await).map(drop)
}

fn has_code(error: &ClientError, code: Code) -> bool {
    matches!(error, ClientError::Status(status) if status.code() == code)
}
