//! `EndTransaction`: a producer commits a half message, or rolls it back.

use machine::request::{Resolution, Transaction};
use proto::v2::{EndTransactionRequest, EndTransactionResponse, TransactionResolution};
use raft::node::Node;
use tokio::time::Instant;

use crate::access::cluster::ClusterAccess;
use crate::access::waiting::{self, InTopic};
use crate::caller::Caller;
use crate::convert::message_id::dedup_key;
use crate::convert::name::full_name;
use crate::convert::status::{Fault, ok};
use crate::convert::waiting::read_transaction_id;
use crate::messaging::resolve;

/// Ends a transaction. A repeated request gets the same response as the first.
pub async fn end_transaction(
    access: &ClusterAccess,
    node: &Node,
    caller: &Caller,
    request: EndTransactionRequest,
) -> EndTransactionResponse {
    let status = match end(access, node, caller, request).await {
        Ok(()) => ok(),
        Err(fault) => fault.status(caller.language()),
    };
    EndTransactionResponse { status: Some(status) }
}

async fn end(
    access: &ClusterAccess,
    node: &Node,
    caller: &Caller,
    request: EndTransactionRequest,
) -> Result<(), Fault> {
    access.admit_client(caller, &request)?;
    end_admitted(access, node, caller, request, caller.deadline()).await
}

/// Ends a transaction for a caller that has the permission.
///
/// # Errors
/// [`Fault::InvalidTransaction`] if there is no such transaction, or it ended in another way.
pub async fn end_admitted(
    access: &ClusterAccess,
    node: &Node,
    caller: &Caller,
    request: EndTransactionRequest,
    deadline: Instant,
) -> Result<(), Fault> {
    let resolution = match request.resolution() {
        TransactionResolution::Commit => Resolution::Commit,
        TransactionResolution::Rollback => Resolution::Rollback,
        // The producer does not know the result yet: another transaction check follows.
        TransactionResolution::Unspecified => return Ok(()),
    };
    let transaction = transaction(&request)?;
    let name = request.topic.unwrap_or_default();
    let topic = resolve::known_topic(node, &full_name(&name, caller.namespace()), deadline).await?;
    if topic.id != transaction.topic {
        let why = format!("the transaction does not belong to topic {}", topic.name);
        return Err(Fault::InvalidTransaction(why));
    }
    if access.restricts(caller) {
        match waiting::half_message(node, &topic, &transaction, &request.message_id, deadline).await? {
            InTopic::Message => {}
            // A rollback leaves nothing of its message, and may be repeated.
            InTopic::Nothing if resolution == Resolution::Rollback => return Ok(()),
            InTopic::Nothing | InTopic::Unclear => {
                let why = format!("topic {} has no open transaction of this id", topic.name);
                return Err(Fault::InvalidTransaction(why));
            }
        }
    }
    node.messages().end_transaction(transaction, resolution, deadline).await?;
    Ok(())
}

fn transaction(request: &EndTransactionRequest) -> Result<Transaction, Fault> {
    let invalid = |why: &str| Fault::InvalidTransaction(why.into());
    if request.transaction_id.trim().is_empty() {
        return Err(invalid("the transaction id is blank"));
    }
    let transaction = read_transaction_id(&request.transaction_id)
        .ok_or_else(|| invalid("the transaction id is damaged, or from another cluster"))?;
    if dedup_key(&request.message_id) != transaction.id {
        return Err(invalid("the transaction belongs to another message"));
    }
    Ok(transaction)
}
