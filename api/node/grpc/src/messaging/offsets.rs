//! The offsets of pull consumers.

use broker::operations::offsets::{MissingTopic, Progress, asked_offset, committed, wire_offset, within};
use broker::{Broker, Caller, Fault};
use machine::catalog::TopicType;
use proto::v2::{
    GetOffsetRequest, GetOffsetResponse, QueryOffsetPolicy, QueryOffsetRequest, QueryOffsetResponse,
    UpdateOffsetRequest, UpdateOffsetResponse,
};

use super::{client, consumer};
use crate::convert::name::{named, topic_and_number};
use crate::convert::time;

/// `GetOffset`: the committed offset of a consumer group in one queue.
pub async fn get(
    broker: &Broker,
    caller: &Caller,
    request: GetOffsetRequest,
) -> Result<GetOffsetResponse, Fault> {
    let ((topic, number), deadline) = (topic_and_number(&request.message_queue), caller.deadline());
    let consumer = consumer(broker, caller, topic, &request.group)?;
    consumer.client().seen();
    match consumer.progress(&consumer.queue(number, MissingTopic::Create).await?, deadline).await? {
        Progress { no_group: Some(fault), .. } => Err(fault),
        Progress { place, .. } if place.begun => {
            Ok(GetOffsetResponse { status: None, offset: wire_offset(committed(&place.state)) })
        }
        _ => Err(Fault::OffsetNotFound(errors::text!(
            "consumer group {} has no offset in queue {number} of topic {}: it has received nothing from it, \
             and committed no offset",
            named(&request.group, caller),
            named(topic, caller)
        ))),
    }
}

/// `UpdateOffset`: commits the offset of a consumer group in one queue.
pub async fn update(
    broker: &Broker,
    caller: &Caller,
    request: UpdateOffsetRequest,
) -> Result<UpdateOffsetResponse, Fault> {
    let ((topic, number), deadline) = (topic_and_number(&request.message_queue), caller.deadline());
    let consumer = consumer(broker, caller, topic, &request.group)?;
    consumer.client().seen();
    let (offset, arrival) = (asked_offset(request.offset)?, consumer.arrival());
    let queue = consumer.queue(number, MissingTopic::Create).await?;
    consumer.group(queue.topic().kind == TopicType::Fifo, deadline).await?;
    within(offset, queue.key().number, queue.bounds(deadline).await?.end)?;
    consumer.commit(queue.key().number, offset, arrival, deadline).await?;
    Ok(Default::default())
}

/// `QueryOffset`: the first offset of a queue, its end, or the offset at a time.
pub async fn query(
    broker: &Broker,
    caller: &Caller,
    request: QueryOffsetRequest,
) -> Result<QueryOffsetResponse, Fault> {
    let ((topic, number), deadline) = (topic_and_number(&request.message_queue), caller.deadline());
    client(broker, caller, &None)?.seen();
    let unknown =
        |_| Fault::BadRequest(errors::text!("the offset policy {} is unknown", request.query_offset_policy));
    let policy = QueryOffsetPolicy::try_from(request.query_offset_policy).map_err(unknown)?;
    let queue = broker.queue(caller, &named(topic, caller), number, MissingTopic::Create).await?;
    let offset = match (policy, request.timestamp) {
        (QueryOffsetPolicy::Beginning, _) => queue.bounds(deadline).await?.first,
        (QueryOffsetPolicy::End, _) => queue.bounds(deadline).await?.end,
        (QueryOffsetPolicy::Timestamp, Some(at)) => queue.offset_at(time::unix_ms(&at), deadline).await?,
        (_, None) => return Err(Fault::BadRequest("the policy TIMESTAMP needs a timestamp".into())),
    };
    Ok(QueryOffsetResponse { status: None, offset: wire_offset(offset) })
}
