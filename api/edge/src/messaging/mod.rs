//! `MessagingService` of the public protocol: one file for each method.
//!
//! Each method parses, calls and converts. Errors are statuses inside the response. Only gRPC itself uses gRPC's statuses, and
//! never UNAVAILABLE: the Go client closes the connection on it.

pub mod ack_message;
pub mod change_invisible_duration;
pub mod dead_letter_origin;
pub(crate) mod direct;
pub mod end_transaction;
pub mod forward_to_dead_letters;
pub mod heartbeat;
pub mod lease_requests;
pub mod notify_client_termination;
pub mod offsets;
pub mod pull_message;
pub mod query_assignment;
pub mod query_route;
pub mod recall_message;
pub mod receive_message;
pub mod remark;
pub mod resolve;
pub mod send_message;
pub mod sync_lite_subscription;
pub mod telemetry;

use std::pin::pin;
use std::sync::Arc;

use proto::v2::messaging_service_server::MessagingService;
use proto::v2::{
    AckMessageRequest, AckMessageResponse, ChangeInvisibleDurationRequest, ChangeInvisibleDurationResponse,
    EndTransactionRequest, EndTransactionResponse, ForwardMessageToDeadLetterQueueRequest,
    ForwardMessageToDeadLetterQueueResponse, GetOffsetRequest, GetOffsetResponse, HeartbeatRequest,
    HeartbeatResponse, NotifyClientTerminationRequest, NotifyClientTerminationResponse, PullMessageRequest,
    QueryAssignmentRequest, QueryAssignmentResponse, QueryOffsetRequest, QueryOffsetResponse,
    QueryRouteRequest, QueryRouteResponse, RecallMessageRequest, RecallMessageResponse,
    ReceiveMessageRequest, SendMessageRequest, SendMessageResponse, SyncLiteSubscriptionRequest,
    SyncLiteSubscriptionResponse, TelemetryCommand, UpdateOffsetRequest, UpdateOffsetResponse,
};
use raft::spans::within;
use tonic::{Request, Response, Status, Streaming};

use crate::caller::Caller;
use crate::state::EdgeState;
use crate::traces::{Traces, calls};

/// The messaging service of this node.
#[derive(Clone)]
pub struct Messaging {
    edge: Arc<EdgeState>,
}

impl Messaging {
    /// Creates the service.
    pub fn new(edge: Arc<EdgeState>) -> Messaging {
        Messaging { edge }
    }

    fn traces(&self) -> Option<&Arc<Traces>> {
        self.edge.options.traces.as_ref()
    }
}

#[tonic::async_trait]
impl MessagingService for Messaging {
    type ReceiveMessageStream = receive_message::ReceiveStream;
    type PullMessageStream = pull_message::PullStream;
    type TelemetryStream = telemetry::TelemetryStream;

    async fn query_route(
        &self,
        request: Request<QueryRouteRequest>,
    ) -> Result<Response<QueryRouteResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(query_route::query_route(&self.edge, &caller, request).await))
    }

    async fn send_message(
        &self,
        request: Request<SendMessageRequest>,
    ) -> Result<Response<SendMessageResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(send_message::send_message(&self.edge, &caller, request).await)
    }

    async fn query_assignment(
        &self,
        request: Request<QueryAssignmentRequest>,
    ) -> Result<Response<QueryAssignmentResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(query_assignment::query_assignment(&self.edge, &caller, request).await))
    }

    async fn ack_message(
        &self,
        request: Request<AckMessageRequest>,
    ) -> Result<Response<AckMessageResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let call = calls::acknowledge(self.traces(), &caller, &request);
        let answer = pin!(ack_message::ack_message(&self.edge.access, &self.edge.node, &caller, request));
        let answer = within(call.trace_scope(), answer).await;
        call.ended(answer.status.as_ref());
        Ok(Response::new(answer))
    }

    async fn change_invisible_duration(
        &self,
        request: Request<ChangeInvisibleDurationRequest>,
    ) -> Result<Response<ChangeInvisibleDurationResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let call = calls::change(self.traces(), &caller, &request);
        let EdgeState { access, clients, node, .. } = &*self.edge;
        let answer =
            change_invisible_duration::change_invisible_duration(access, clients, node, &caller, request);
        let answer = within(call.trace_scope(), answer).await;
        call.ended(answer.status.as_ref());
        Ok(Response::new(answer))
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        request: Request<ForwardMessageToDeadLetterQueueRequest>,
    ) -> Result<Response<ForwardMessageToDeadLetterQueueResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let call = calls::give_up(self.traces(), &caller, &request);
        let answer = forward_to_dead_letters::forward_to_dead_letters(
            &self.edge.access,
            &self.edge.node,
            &caller,
            request,
        );
        let answer = within(call.trace_scope(), answer).await;
        call.ended(answer.status.as_ref());
        Ok(Response::new(answer))
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let EdgeState { access, clients, .. } = &*self.edge;
        Ok(Response::new(heartbeat::heartbeat(access, clients, &caller, &request)))
    }

    async fn notify_client_termination(
        &self,
        request: Request<NotifyClientTerminationRequest>,
    ) -> Result<Response<NotifyClientTerminationResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let EdgeState { access, clients, .. } = &*self.edge;
        let answer = notify_client_termination::notify_client_termination(access, clients, &caller, &request);
        Ok(Response::new(answer.await))
    }

    async fn receive_message(
        &self,
        request: Request<ReceiveMessageRequest>,
    ) -> Result<Response<Self::ReceiveMessageStream>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(receive_message::receive_message(self.edge.clone(), caller, request)))
    }

    async fn telemetry(
        &self,
        request: Request<Streaming<TelemetryCommand>>,
    ) -> Result<Response<Self::TelemetryStream>, Status> {
        let (caller, inbound) = Caller::of(request);
        Ok(Response::new(telemetry::telemetry(self.edge.clone(), caller, inbound)))
    }

    async fn pull_message(
        &self,
        request: Request<PullMessageRequest>,
    ) -> Result<Response<Self::PullMessageStream>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(pull_message::pull_message(self.edge.clone(), caller, request)))
    }

    async fn update_offset(
        &self,
        request: Request<UpdateOffsetRequest>,
    ) -> Result<Response<UpdateOffsetResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(offsets::update_offset::update_offset(&self.edge, &caller, request).await))
    }

    async fn get_offset(
        &self,
        request: Request<GetOffsetRequest>,
    ) -> Result<Response<GetOffsetResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(offsets::get_offset::get_offset(&self.edge, &caller, request).await))
    }

    async fn query_offset(
        &self,
        request: Request<QueryOffsetRequest>,
    ) -> Result<Response<QueryOffsetResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(offsets::query_offset::query_offset(&self.edge, &caller, request).await))
    }

    async fn end_transaction(
        &self,
        request: Request<EndTransactionRequest>,
    ) -> Result<Response<EndTransactionResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let call = calls::end_transaction(self.traces(), &caller, &request);
        let answer = end_transaction::end_transaction(&self.edge.access, &self.edge.node, &caller, request);
        let answer = within(call.trace_scope(), answer).await;
        call.ended(answer.status.as_ref());
        Ok(Response::new(answer))
    }

    async fn recall_message(
        &self,
        request: Request<RecallMessageRequest>,
    ) -> Result<Response<RecallMessageResponse>, Status> {
        let (caller, request) = Caller::of(request);
        let call = calls::recall(self.traces(), &caller, &request);
        let answer = recall_message::recall_message(&self.edge.access, &self.edge.node, &caller, request);
        let answer = within(call.trace_scope(), answer).await;
        call.ended(answer.status.as_ref());
        Ok(Response::new(answer))
    }

    async fn sync_lite_subscription(
        &self,
        request: Request<SyncLiteSubscriptionRequest>,
    ) -> Result<Response<SyncLiteSubscriptionResponse>, Status> {
        let (caller, request) = Caller::of(request);
        Ok(Response::new(sync_lite_subscription::sync_lite_subscription(&self.edge, &caller, request).await))
    }
}
