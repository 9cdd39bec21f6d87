//! The service `ledgermq.admin.v1.Admin`, for the command line, the HTTP API and the console.
//!
//! Errors are gRPC statuses.

use std::any::Any;
use std::sync::Arc;

use edge::access::permission::NeedsPermission;
use edge::access::permissions::WholeReplica;
use edge::caller::Caller;
use edge::convert::status::Fault;
use edge::state::EdgeState;
use proto::admin::admin_server::Admin;
use proto::admin::{
    AddBrokerGroupsRequest, AddBrokerGroupsResponse, ChangeVotersRequest, ChangeVotersResponse,
    ClusterStatusRequest, ClusterStatusResponse, CompareTierRequest, CompareTierResponse, CopyRequest,
    CreateGroupRequest, CreateMirrorRequest, CreateTopicRequest, CreateUserRequest, DeleteGroupRequest,
    DeleteGroupResponse, DeleteMirrorRequest, DeleteMirrorResponse, DeleteRulesRequest, DeleteRulesResponse,
    DeleteTopicRequest, DeleteTopicResponse, DeleteUserRequest, DeleteUserResponse, DescribeGroupRequest,
    DescribeGroupResponse, DescribeSourceRequest, DescribeSourceResponse, DescribeTopicRequest,
    DescribeTopicResponse, DigestReplicasRequest, DigestReplicasResponse, DoctorRequest, DoctorResponse,
    DrainNodeRequest, DrainNodeResponse, EndTransactionRequest, EndTransactionResponse,
    ExplainDeliveryRequest, ExplainDeliveryResponse, GetByKeyRequest, GetByKeyResponse, GetTierRequest,
    GetTierResponse, GroupOffsetsRequest, GroupOffsetsResponse, GroupResponse, HistoryRequest,
    HistoryResponse, ListClientsRequest, ListClientsResponse, ListDeadLettersRequest,
    ListDeadLettersResponse, ListGroupsRequest, ListGroupsResponse, ListLagsRequest, ListLagsResponse,
    ListMessagesRequest, ListMessagesResponse, ListMirrorsRequest, ListMirrorsResponse, ListStuckRequest,
    ListStuckResponse, ListTimersRequest, ListTimersResponse, ListTopicsRequest, ListTopicsResponse,
    ListTransactionsRequest, ListTransactionsResponse, ListUsageRequest, ListUsageResponse, ListUsersRequest,
    ListUsersResponse, MirrorResponse, MoveReplicaRequest, MoveReplicaResponse, PauseMirrorRequest,
    PlanRebalanceRequest, PlanRebalanceResponse, PromoteMirrorRequest, QueryMessagesRequest,
    QueryMessagesResponse, RaiseFeatureLevelRequest, RaiseFeatureLevelResponse, ReadCursorsRequest,
    ReadCursorsResponse, ReadQueuesRequest, ReadQueuesResponse, RecallTimerRequest, RecallTimerResponse,
    RemoveNodeRequest, RemoveNodeResponse, ResendDeadLettersRequest, ResendDeadLettersResponse,
    ResendMessageRequest, ResetOffsetRequest, ResetOffsetResponse, SendMessageRequest, SendMessageResponse,
    SetRuleRequest, SetRuleResponse, SpreadTopicRequest, StepAsideRequest, StepAsideResponse,
    TestAccessRequest, TestAccessResponse, TopicResponse, TraceMessageRequest, TraceMessageResponse,
    TrafficRequest, TrafficResponse, TransferLeaderRequest, TransferLeaderResponse, UpdateGroupRequest,
    UpdateMirrorRequest, UpdateTopicRequest, UpdateUserRequest, UserResponse, VerifyMessageRequest,
    VerifyMessageResponse,
};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};
use wire::old_names;

use crate::limits::ADMIN_TIMEOUT;
use crate::{
    clients, cluster, copy, digest, doctor, group, history, lags, lookups, mirror_source, mirrors, offsets,
    stuck, test_messages, tier, topic, traffic, usage, users,
};

/// The admin service of LedgerMQ.
#[derive(Clone)]
pub struct AdminService {
    edge: Arc<EdgeState>,
}

impl AdminService {
    /// The service of this node.
    pub fn new(edge: Arc<EdgeState>) -> AdminService {
        AdminService { edge }
    }

    /// Splits a request into caller and message, after checking the caller's permissions.
    fn admitted<R: NeedsPermission>(&self, request: Request<R>) -> Result<(Caller, R), Status> {
        let (caller, request) = Caller::of(request);
        // Permissions are checked for the names in the request. With a namespace, it could reach another topic.
        let caller = caller.with_full_names();
        self.edge.access.admit(&caller, &request).map_err(|fault| fault.grpc())?;
        Ok((caller, request))
    }
}

/// The deadline of a request: the client's own, or [`ADMIN_TIMEOUT`].
fn deadline(caller: &Caller) -> Instant {
    match caller.timeout() {
        Some(_) => caller.deadline(),
        None => Instant::now() + ADMIN_TIMEOUT,
    }
}

type Answer<T> = Result<Response<T>, Status>;

fn answer<T: Any>(result: Result<T, Fault>) -> Answer<T> {
    let mut answer = result.map_err(|fault| fault.grpc())?;
    old_names::fill(&mut answer);
    Ok(Response::new(answer))
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn create_topic(&self, request: Request<CreateTopicRequest>) -> Answer<TopicResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(topic::create(&self.edge, request, deadline(&caller)).await)
    }

    async fn update_topic(&self, request: Request<UpdateTopicRequest>) -> Answer<TopicResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(topic::update(&self.edge, request, deadline(&caller)).await)
    }

    async fn delete_topic(&self, request: Request<DeleteTopicRequest>) -> Answer<DeleteTopicResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(topic::delete(&self.edge, request, deadline(&caller)).await)
    }

    async fn describe_topic(&self, request: Request<DescribeTopicRequest>) -> Answer<DescribeTopicResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(topic::describe(&self.edge, request, deadline(&caller)).await)
    }

    async fn spread_topic(&self, request: Request<SpreadTopicRequest>) -> Answer<TopicResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(topic::spread(&self.edge, request, deadline(&caller)).await)
    }

    async fn create_group(&self, request: Request<CreateGroupRequest>) -> Answer<GroupResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(group::create(&self.edge, request, deadline(&caller)).await)
    }

    async fn update_group(&self, request: Request<UpdateGroupRequest>) -> Answer<GroupResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(group::update(&self.edge, request, deadline(&caller)).await)
    }

    async fn delete_group(&self, request: Request<DeleteGroupRequest>) -> Answer<DeleteGroupResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(group::delete(&self.edge, request, deadline(&caller)).await)
    }

    async fn describe_group(&self, request: Request<DescribeGroupRequest>) -> Answer<DescribeGroupResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(group::describe(&self.edge, &request, deadline(&caller)).await)
    }

    async fn reset_offset(&self, request: Request<ResetOffsetRequest>) -> Answer<ResetOffsetResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(offsets::reset_offset(&self.edge, request, deadline(&caller)).await)
    }

    async fn group_offsets(&self, request: Request<GroupOffsetsRequest>) -> Answer<GroupOffsetsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(offsets::group_offsets(&self.edge, request, deadline(&caller)).await)
    }

    async fn query_messages(&self, request: Request<QueryMessagesRequest>) -> Answer<QueryMessagesResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::find::query(&self.edge, request, deadline(&caller)).await)
    }

    async fn list_messages(&self, request: Request<ListMessagesRequest>) -> Answer<ListMessagesResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::newest::list(&self.edge, request, deadline(&caller)).await)
    }

    async fn get_by_key(&self, request: Request<GetByKeyRequest>) -> Answer<GetByKeyResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::value::get(&self.edge, request, deadline(&caller)).await)
    }

    async fn trace_message(&self, request: Request<TraceMessageRequest>) -> Answer<TraceMessageResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::trace::trace(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn explain_delivery(
        &self,
        request: Request<ExplainDeliveryRequest>,
    ) -> Answer<ExplainDeliveryResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::why::explain(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn list_transactions(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Answer<ListTransactionsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::transactions::list(&self.edge, request, deadline(&caller)).await)
    }

    async fn end_transaction(
        &self,
        request: Request<EndTransactionRequest>,
    ) -> Answer<EndTransactionResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::transactions::end(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn list_dead_letters(
        &self,
        request: Request<ListDeadLettersRequest>,
    ) -> Answer<ListDeadLettersResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::dead_letters::list(&self.edge, request, deadline(&caller)).await)
    }

    async fn resend_dead_letters(
        &self,
        request: Request<ResendDeadLettersRequest>,
    ) -> Answer<ResendDeadLettersResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::dead_letters::resend(&self.edge, request, deadline(&caller)).await)
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Answer<TransferLeaderResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(cluster::transfer_leader(&self.edge, request, deadline(&caller)).await)
    }

    async fn change_voters(&self, request: Request<ChangeVotersRequest>) -> Answer<ChangeVotersResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(cluster::change_voters(&self.edge, request, deadline(&caller)).await)
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Answer<RemoveNodeResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(cluster::remove_node(&self.edge, request, deadline(&caller)).await)
    }

    async fn drain_node(&self, request: Request<DrainNodeRequest>) -> Answer<DrainNodeResponse> {
        let (caller, _) = self.admitted(request)?;
        answer(cluster::drain(&self.edge, deadline(&caller)).await)
    }

    async fn step_aside(&self, request: Request<StepAsideRequest>) -> Answer<StepAsideResponse> {
        let drained = self.drain_node(request.map(|_| DrainNodeRequest {})).await?;
        Ok(drained.map(|DrainNodeResponse { groups }| StepAsideResponse { groups }))
    }

    async fn raise_feature_level(
        &self,
        request: Request<RaiseFeatureLevelRequest>,
    ) -> Answer<RaiseFeatureLevelResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(cluster::raise_feature_level(&self.edge, request, deadline(&caller)).await)
    }

    async fn get_log_time(
        &self,
        request: Request<proto::admin::GetLogTimeRequest>,
    ) -> Answer<proto::admin::GetLogTimeResponse> {
        let (caller, _) = self.admitted(request)?;
        answer(Ok(crate::log_time::get(&self.edge, deadline(&caller)).await))
    }

    async fn set_log_time(
        &self,
        request: Request<proto::admin::SetLogTimeRequest>,
    ) -> Answer<proto::admin::SetLogTimeResponse> {
        let (caller, _) = self.admitted(request)?;
        answer(crate::log_time::set(&self.edge, deadline(&caller)).await)
    }

    async fn add_broker_groups(
        &self,
        request: Request<AddBrokerGroupsRequest>,
    ) -> Answer<AddBrokerGroupsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(cluster::add_broker_groups(&self.edge, request, deadline(&caller)).await)
    }

    async fn move_replica(&self, request: Request<MoveReplicaRequest>) -> Answer<MoveReplicaResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(cluster::move_replica(&self.edge, request, deadline(&caller)).await)
    }

    async fn give_up_broker_group(
        &self,
        request: Request<proto::admin::GiveUpBrokerGroupRequest>,
    ) -> Answer<proto::admin::GiveUpBrokerGroupResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(crate::give_up::give_up(&self.edge, request, deadline(&caller)).await)
    }

    async fn digest_replicas(
        &self,
        request: Request<DigestReplicasRequest>,
    ) -> Answer<DigestReplicasResponse> {
        let (_, request) = self.admitted(request)?;
        answer(digest::digest(&self.edge, &request).await)
    }

    async fn list_topics(&self, request: Request<ListTopicsRequest>) -> Answer<ListTopicsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(Ok(topic::list(&self.edge, &caller, &request)))
    }

    async fn list_groups(&self, request: Request<ListGroupsRequest>) -> Answer<ListGroupsResponse> {
        let (caller, _) = self.admitted(request)?;
        answer(Ok(group::list(&self.edge, &caller)))
    }

    async fn cluster_status(&self, request: Request<ClusterStatusRequest>) -> Answer<ClusterStatusResponse> {
        self.admitted(request)?;
        answer(Ok(cluster::status(&self.edge).await))
    }

    async fn list_mirrors(&self, request: Request<ListMirrorsRequest>) -> Answer<ListMirrorsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirrors::list(&self.edge, &request, deadline(&caller)).await)
    }

    async fn create_mirror(&self, request: Request<CreateMirrorRequest>) -> Answer<MirrorResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirrors::create(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn update_mirror(&self, request: Request<UpdateMirrorRequest>) -> Answer<MirrorResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirrors::update(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn pause_mirror(&self, request: Request<PauseMirrorRequest>) -> Answer<MirrorResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirrors::pause(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn promote_mirror(&self, request: Request<PromoteMirrorRequest>) -> Answer<MirrorResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirrors::promote(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn delete_mirror(&self, request: Request<DeleteMirrorRequest>) -> Answer<DeleteMirrorResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirrors::delete(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn describe_source(
        &self,
        request: Request<DescribeSourceRequest>,
    ) -> Answer<DescribeSourceResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirror_source::describe(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn read_queues(&self, request: Request<ReadQueuesRequest>) -> Answer<ReadQueuesResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirror_source::read(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn read_cursors(&self, request: Request<ReadCursorsRequest>) -> Answer<ReadCursorsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(mirror_source::cursors(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn get_tier(&self, request: Request<GetTierRequest>) -> Answer<GetTierResponse> {
        let (caller, _) = self.admitted(request)?;
        answer(Ok(tier::get(&self.edge, deadline(&caller)).await))
    }

    async fn compare_tier(&self, request: Request<CompareTierRequest>) -> Answer<CompareTierResponse> {
        let (_, request) = self.admitted(request)?;
        answer(tier::compare(&self.edge, &request).await)
    }

    async fn create_user(&self, request: Request<CreateUserRequest>) -> Answer<UserResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(users::create(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn update_user(&self, request: Request<UpdateUserRequest>) -> Answer<UserResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(users::update(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn delete_user(&self, request: Request<DeleteUserRequest>) -> Answer<DeleteUserResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(users::delete(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn list_users(&self, request: Request<ListUsersRequest>) -> Answer<ListUsersResponse> {
        let (_, request) = self.admitted(request)?;
        answer(users::list(&self.edge, &request))
    }

    async fn set_rule(&self, request: Request<SetRuleRequest>) -> Answer<SetRuleResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(users::set_rule(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn delete_rules(&self, request: Request<DeleteRulesRequest>) -> Answer<DeleteRulesResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(users::delete_rules(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn test_access(&self, request: Request<TestAccessRequest>) -> Answer<TestAccessResponse> {
        let (_, request) = self.admitted(request)?;
        answer(users::test(&self.edge, &request))
    }

    async fn traffic(&self, request: Request<TrafficRequest>) -> Answer<TrafficResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(Ok(traffic::traffic(&self.edge, request, deadline(&caller)).await))
    }

    async fn history(&self, request: Request<HistoryRequest>) -> Answer<HistoryResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(history::history(&self.edge, request, deadline(&caller)).await)
    }

    async fn list_usage(&self, request: Request<ListUsageRequest>) -> Answer<ListUsageResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(Ok(usage::list(&self.edge, &caller, &request, deadline(&caller)).await))
    }

    async fn list_lags(&self, request: Request<ListLagsRequest>) -> Answer<ListLagsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(Ok(lags::list(&self.edge, &caller, request, deadline(&caller)).await))
    }

    async fn list_stuck(&self, request: Request<ListStuckRequest>) -> Answer<ListStuckResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(stuck::list(&self.edge, &caller, &request, deadline(&caller)).await)
    }

    async fn list_clients(&self, request: Request<ListClientsRequest>) -> Answer<ListClientsResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(Ok(clients::list(&self.edge, &caller, request, deadline(&caller)).await))
    }

    async fn doctor(&self, request: Request<DoctorRequest>) -> Answer<DoctorResponse> {
        let (caller, _) = self.admitted(request)?;
        answer(Ok(doctor::examine(&self.edge, &caller, deadline(&caller)).await))
    }

    async fn plan_rebalance(&self, request: Request<PlanRebalanceRequest>) -> Answer<PlanRebalanceResponse> {
        let (_, request) = self.admitted(request)?;
        answer(Ok(doctor::plan(&self.edge, request).await))
    }

    async fn send_message(&self, request: Request<SendMessageRequest>) -> Answer<SendMessageResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(test_messages::send(&self.edge, &caller, request).await)
    }

    async fn resend_message(&self, request: Request<ResendMessageRequest>) -> Answer<SendMessageResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(test_messages::resend(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn verify_message(&self, request: Request<VerifyMessageRequest>) -> Answer<VerifyMessageResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(test_messages::verify(&self.edge, &caller, request).await)
    }

    async fn list_timers(&self, request: Request<ListTimersRequest>) -> Answer<ListTimersResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::timers::list(&self.edge, &caller, request, deadline(&caller)).await)
    }

    async fn recall_timer(&self, request: Request<RecallTimerRequest>) -> Answer<RecallTimerResponse> {
        let (caller, request) = self.admitted(request)?;
        answer(lookups::timers::recall(&self.edge, &caller, request, deadline(&caller)).await)
    }

    type CopyReplicaStream = copy::Answers;

    async fn copy_replica(&self, request: Request<Streaming<CopyRequest>>) -> Answer<copy::Answers> {
        let (caller, steps) = Caller::of(request);
        self.edge.access.admit(&caller, &WholeReplica).map_err(|fault| fault.grpc())?;
        Ok(Response::new(copy::answer(self.edge.clone(), caller, steps)))
    }
}
