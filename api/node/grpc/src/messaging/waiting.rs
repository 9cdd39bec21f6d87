//! The methods that end the wait of a message.

use broker::{Broker, Caller, Fault};
use machine::request::Resolution;
use proto::v2::{
    EndTransactionRequest, EndTransactionResponse, RecallMessageRequest, RecallMessageResponse, Status,
    TransactionResolution,
};
use raft::spans::SpanContext;

use crate::convert::name::named;
use crate::convert::status::ok;

/// `EndTransaction`: a producer commits a half message, or rolls it back.
pub async fn end_transaction(
    broker: &Broker,
    caller: &Caller,
    request: EndTransactionRequest,
) -> Result<EndTransactionResponse, Fault> {
    let producer = broker.producer(caller, named(&request.topic, caller))?;
    caller.client_id()?;
    let resolution = match request.resolution() {
        TransactionResolution::Commit => Resolution::Commit,
        TransactionResolution::Rollback => Resolution::Rollback,
        // The producer does not know the result yet: another transaction check follows.
        TransactionResolution::Unspecified => return Ok(Default::default()),
    };
    let (trace, deadline) = (SpanContext::parse(&request.trace_context), caller.deadline());
    producer
        .end_transaction(&request.transaction_id, &request.message_id, resolution, trace, deadline)
        .await?;
    Ok(Default::default())
}

/// `RecallMessage`: recalls a delayed message before its due time.
pub async fn recall(
    broker: &Broker,
    caller: &Caller,
    request: RecallMessageRequest,
) -> Result<RecallMessageResponse, Fault> {
    let producer = broker.producer(caller, named(&request.topic, caller))?;
    caller.client_id()?;
    let deadline = caller.deadline();
    let warning = Box::pin(producer.recall_warning(&request.recall_handle, deadline)).await;
    let message_id = producer.recall(&request.recall_handle, deadline).await?;
    Ok(RecallMessageResponse { status: warning.map(|message| Status { message, ..ok() }), message_id })
}
