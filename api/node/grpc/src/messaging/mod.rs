//! `MessagingService` of the public protocol.
//!
//! Each method parses, calls and converts. Errors are statuses inside the response. Only gRPC itself uses gRPC's statuses, and
//! never UNAVAILABLE: the Go client closes the connection on it.

pub(crate) mod direct;
mod leases;
mod offsets;
mod packed;
mod pull_message;
mod receive_message;
pub mod remark;
mod routes;
pub mod send_message;
mod sessions;
mod telemetry;
mod told;
mod waiting;

use std::sync::Arc;

use broker::operations::{Client, Consumer};
use broker::{Broker, Caller, Fault};
use futures::stream::BoxStream;
use proto::v2::messaging_service_server::MessagingService;
use proto::v2::{self, Resource};
use tonic::{Request, Response, Status, Streaming};

use self::told::Told;
use crate::caller::split;
use crate::convert::name::{named, optional_name};
use crate::convert::status::{ToStatus, ok};

/// The messaging service of this node.
#[derive(Clone)]
pub(crate) struct Messaging(pub Arc<Broker>);

type Answer<T> = Result<Response<T>, Status>;
/// The frames of a response that is a stream.
type Frames<T> = BoxStream<'static, Result<T, Status>>;

/// The permit for the session of a request. A producer has no consumer group; that for Java sends one with an empty name.
fn client<'a>(broker: &'a Broker, caller: &'a Caller, group: &Option<Resource>) -> Result<Client<'a>, Fault> {
    let client = broker.client(caller, &optional_name(group, &caller.namespace))?;
    caller.client_id().and(Ok(client))
}

/// The permit for the topic and the consumer group of a request.
fn consumer<'a>(
    broker: &'a Broker,
    caller: &'a Caller,
    topic: &'a Option<Resource>,
    group: &'a Option<Resource>,
) -> Result<Consumer<'a>, Fault> {
    let consumer = broker.consumer(caller, named(topic, caller), named(group, caller))?;
    caller.client_id().and(Ok(consumer))
}

/// As [`consumer`], for a read by offset.
fn reader<'a>(
    broker: &'a Broker,
    caller: &'a Caller,
    topic: &'a Option<Resource>,
    group: &'a Option<Resource>,
) -> Result<Consumer<'a>, Fault> {
    let group = match caller.only_looks {
        true => optional_name(group, &caller.namespace),
        false => named(group, caller),
    };
    let consumer = broker.reader(caller, named(topic, caller), group)?;
    caller.client_id().and(Ok(consumer))
}

/// Implements the service. The error of a unary method becomes the status of an empty response; a response without a status is OK.
macro_rules! service {
    (
        unary { $($method:ident($request:ident $(, $told:ident = $read:path)?) -> $response:ident = $call:path;)* }
        streams { $($streaming:ident($inbound:ty) -> $stream:ident<$frame:ident>;)* }
    ) => {
        #[tonic::async_trait]
        impl MessagingService for Messaging {
            async fn send_message(&self, request: Request<v2::SendMessageRequest>) -> Answer<v2::SendMessageResponse> {
                let rules = send_message::rules_of(request.metadata().as_ref());
                let (caller, request) = split(request);
                Ok(send_message::send_by_rules(&self.0, &caller, request, rules).await)
            }

            async fn query_route(&self, request: Request<v2::QueryRouteRequest>) -> Answer<v2::QueryRouteResponse> {
                let (caller, request) = split(request);
                Ok(routes::answer_route(&self.0, &caller, request).await)
            }

            $(async fn $method(&self, request: Request<v2::$request>) -> Answer<v2::$response> {
                $(let $told = $read(request.metadata());)?
                let (caller, request) = split(request);
                let answered = $call(&self.0, &caller, request $(, $told)?).await;
                let refusal = answered.as_ref().err().map(|fault| fault.status(caller.language));
                let mut response = answered.unwrap_or_default();
                response.status.get_or_insert_with(|| refusal.unwrap_or_else(ok));
                Ok(Response::new(response))
            })*

            $(type $stream = Frames<v2::$frame>;

            async fn $streaming(&self, request: Request<$inbound>) -> Answer<Self::$stream> {
                let (caller, request) = split(request);
                Ok(Response::new($streaming::$streaming(self.0.clone(), caller, request)))
            })*
        }
    };
}

service! {
    unary {
        query_assignment(QueryAssignmentRequest) -> QueryAssignmentResponse = routes::assign;
        ack_message(AckMessageRequest) -> AckMessageResponse = leases::acknowledge;
        change_invisible_duration(ChangeInvisibleDurationRequest, told = Told::of)
            -> ChangeInvisibleDurationResponse = leases::change;
        forward_message_to_dead_letter_queue(ForwardMessageToDeadLetterQueueRequest, told = Told::of)
            -> ForwardMessageToDeadLetterQueueResponse = leases::dead_letter;
        end_transaction(EndTransactionRequest) -> EndTransactionResponse = waiting::end_transaction;
        recall_message(RecallMessageRequest) -> RecallMessageResponse = waiting::recall;
        get_offset(GetOffsetRequest) -> GetOffsetResponse = offsets::get;
        update_offset(UpdateOffsetRequest) -> UpdateOffsetResponse = offsets::update;
        query_offset(QueryOffsetRequest) -> QueryOffsetResponse = offsets::query;
        heartbeat(HeartbeatRequest) -> HeartbeatResponse = sessions::heartbeat;
        notify_client_termination(NotifyClientTerminationRequest) -> NotifyClientTerminationResponse = sessions::leave;
        sync_lite_subscription(SyncLiteSubscriptionRequest) -> SyncLiteSubscriptionResponse = sessions::subscribe_lite;
    }
    streams {
        receive_message(v2::ReceiveMessageRequest) -> ReceiveMessageStream<ReceiveMessageResponse>;
        pull_message(v2::PullMessageRequest) -> PullMessageStream<PullMessageResponse>;
        telemetry(Streaming<v2::TelemetryCommand>) -> TelemetryStream<TelemetryCommand>;
    }
}
