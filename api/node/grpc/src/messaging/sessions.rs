//! The methods that keep a client's session.

use broker::caller::ClientLanguage;
use broker::session::lite::Change;
use broker::{Broker, Caller, Fault};
use machine::catalog::StartFrom;
use proto::v2::offset_option::{OffsetType, Policy};
use proto::v2::{
    ClientType, HeartbeatRequest, HeartbeatResponse, LiteSubscriptionAction, NotifyClientTerminationRequest,
    NotifyClientTerminationResponse, OffsetOption, SyncLiteSubscriptionRequest, SyncLiteSubscriptionResponse,
};

use super::{client, consumer};

/// `Heartbeat`: a client is alive. Most clients send it every 10 s, the Rust client every 30 s.
pub async fn heartbeat(
    broker: &Broker,
    caller: &Caller,
    request: HeartbeatRequest,
) -> Result<HeartbeatResponse, Fault> {
    if request.client_type() == ClientType::Unspecified {
        let number = request.client_type;
        return Err(Fault::UnrecognizedClientType(errors::text!("the client type {number} is unknown")));
    }
    // The Go client's heartbeat after an outage has no client id. Then nothing is recorded.
    if !caller.client_id.is_empty() {
        client(broker, caller, &request.group)?.seen();
    }
    Ok(Default::default())
}

/// `NotifyClientTermination`: a client disconnects.
pub async fn leave(
    broker: &Broker,
    caller: &Caller,
    request: NotifyClientTerminationRequest,
) -> Result<NotifyClientTerminationResponse, Fault> {
    client(broker, caller, &request.group)?.leave().await;
    Ok(Default::default())
}

/// `SyncLiteSubscription`: the lite topics that a client reads. Clients send it at their start, after changes, and every 30 s.
/// Some send it to every node; others send it to one node.
pub async fn subscribe_lite(
    broker: &Broker,
    caller: &Caller,
    request: SyncLiteSubscriptionRequest,
) -> Result<SyncLiteSubscriptionResponse, Fault> {
    let consumer = consumer(broker, caller, &request.topic, &request.group)?;
    let change = match (request.action(), request.lite_topic_set) {
        (LiteSubscriptionAction::PartialAdd, names) => Change::Add(added_names(caller.language, names)),
        (LiteSubscriptionAction::PartialRemove, names) => Change::Remove(names),
        (LiteSubscriptionAction::CompleteAdd, names) => Change::Replace(names),
        (LiteSubscriptionAction::CompleteRemove, _) => Change::Replace(Vec::new()),
    };
    consumer.subscribe_lite(change, start(request.offset_option.as_ref())).await?;
    Ok(Default::default())
}

/// The lite topics that a client means to add. The Python client adds one at a time, and version 5.1.2 sends each letter of its
/// name as a name. Taken literally, a subscription to `12` would read the lite topics `1` and `2` until the next whole list.
fn added_names(language: ClientLanguage, names: Vec<String>) -> Vec<String> {
    let is_spelled = names.len() > 1 && names.iter().all(|name| name.chars().count() == 1);
    if language == ClientLanguage::Python && is_spelled { vec![names.concat()] } else { names }
}

/// The start in a lite topic that the consumer group has not read yet.
fn start(option: Option<&OffsetOption>) -> StartFrom {
    match option.and_then(|option| option.offset_type.as_ref()) {
        // Start at the current time. This also applies to lite topics that are created later.
        Some(OffsetType::Policy(policy)) if *policy == Policy::Max as i32 => {
            StartFrom::Time(raft::clock::now_ms())
        }
        Some(OffsetType::Timestamp(at_ms)) => StartFrom::Time((*at_ms).max(0) as u64),
        _ => StartFrom::First,
    }
}
