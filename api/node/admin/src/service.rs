//! Every method of LedgerMQ's admin service: the permissions that it needs, and its answer. The HTTP API calls the same methods.

use std::sync::Arc;

use broker::access::permission::RequiredPermission::{self, Admin, Cluster, Listing, MoveLeaders};
use broker::access::permission::{group, topic};
use broker::{Administrator, Broker, Caller, Fault};
use grpc::convert::status::ToStatus;
use machine::access::Action::{Create, Delete, Get, Subscribe, Update};
use machine::request::Handling;
use proto::admin as api;
use raft::node::Node;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};
use wire::old_names;

use crate::limits::ADMIN_TIMEOUT;
use crate::{
    acts, clients, cluster, copy, digest, doctor, give_up, group, history, jobs, lags, log_time, lookups,
    mirrors, offsets, salvaged, stuck, subscriptions, test_messages, tier, topic, traffic, usage, users,
};

/// The request must be signed, and the answer has only the entries that its user may see.
const FILTERED: [RequiredPermission<'static>; 1] = [Listing];
/// The request must be signed, and the broker checks the rest: the answer calls one of [`broker::operations`].
const BY_PERMIT: [RequiredPermission<'static>; 0] = [];

/// The admin service of LedgerMQ.
#[derive(Clone)]
pub struct AdminService {
    broker: Arc<Broker>,
    node: Node,
}

impl AdminService {
    pub(crate) fn new(broker: Arc<Broker>, node: Node) -> AdminService {
        AdminService { broker, node }
    }

    /// The permit for a caller with these permissions.
    pub(crate) fn permit(
        &self,
        caller: &Caller,
        needs: &[RequiredPermission<'_>],
    ) -> Result<Administrator<'_>, Status> {
        let admitted = self.broker.admit_request(caller, needs).map_err(|fault| fault.grpc())?;
        Ok(self.broker.administrator(admitted, &self.node))
    }
}

/// The deadline of a request: the client's own, or [`ADMIN_TIMEOUT`].
pub(crate) fn deadline(caller: &Caller) -> Instant {
    match caller.timeout {
        Some(_) => caller.deadline(),
        None => Instant::now() + ADMIN_TIMEOUT,
    }
}

/// Rows of `method(Request) -> Response: permissions => answer;`, after the names that they use. A function after the answer adds
/// headers to the response.
macro_rules! methods {
    (
        |$broker:ident, $caller:ident, $it:ident, $deadline:ident|
        $($method:ident($request:ident) -> $response:ident: $needs:expr => $answer:expr $(, $with_headers:path)?;)*
    ) => {
        #[tonic::async_trait]
        #[allow(unused_variables, reason = "a row uses only some of the names")]
        impl api::admin_server::Admin for AdminService {
            $(async fn $method(&self, request: Request<api::$request>) -> Result<Response<api::$response>, Status> {
                let (mut caller, $it) = grpc::caller::split(request);
                // Permissions are checked for the names in the request. With a namespace, it could reach another topic.
                caller.namespace.clear();
                let ($caller, $deadline) = (&caller, deadline(&caller));
                let permit = self.permit($caller, &Vec::from_iter($needs))?;
                let $broker = &permit;
                let mut answer = $answer.map_err(|fault: Fault| fault.grpc())?;
                old_names::fill(&mut answer);
                let response = Response::new(answer);
                $(let response = $with_headers($broker, response);)?
                Ok(response)
            })*

            type CopyReplicaStream = copy::Answers;

            async fn copy_replica(&self, request: Request<Streaming<api::CopyRequest>>) -> Result<Response<copy::Answers>, Status> {
                let (caller, steps) = grpc::caller::split(request);
                let admitted = self.broker.admit_request(&caller, &[Admin]).map_err(|fault| fault.grpc())?;
                Ok(Response::new(copy::answer(self.broker.clone(), self.node.clone(), admitted, caller, steps)))
            }
        }
    };
}

methods! {
    |broker, caller, it, deadline|

    create_topic(CreateTopicRequest) -> TopicResponse: [topic(&it.name, &[Create])]
        => topic::create(broker, it, deadline).await;
    update_topic(UpdateTopicRequest) -> TopicResponse: [topic(&it.name, &[Update])]
        => topic::update(broker, it, deadline).await;
    delete_topic(DeleteTopicRequest) -> DeleteTopicResponse: [topic(&it.name, &[Delete])]
        => topic::delete(broker, it, deadline).await;
    purge_topic(PurgeTopicRequest) -> PurgeTopicResponse: [topic(&it.name, &[Delete])]
        => topic::purge(broker, it, deadline).await;
    describe_topic(DescribeTopicRequest) -> DescribeTopicResponse: [topic(&it.name, &[Get])]
        => topic::describe(broker, it, deadline).await, topic::with_recoveries;
    spread_topic(SpreadTopicRequest) -> TopicResponse: [topic(&it.name, &[Update])]
        => topic::spread(broker, it, deadline).await;
    create_group(CreateGroupRequest) -> GroupResponse: [group(&it.name, &[Create])]
        => group::create(broker, it, deadline).await;
    update_group(UpdateGroupRequest) -> GroupResponse: [group(&it.name, &[Update])]
        => group::update(broker, it, deadline).await;
    delete_group(DeleteGroupRequest) -> DeleteGroupResponse: [group(&it.name, &[Delete])]
        => group::delete(broker, it, deadline).await;
    describe_group(DescribeGroupRequest) -> DescribeGroupResponse: [group(&it.name, &[Get])]
        => group::describe(broker, &it, deadline).await;
    reset_offset(ResetOffsetRequest) -> ResetOffsetResponse: [topic(&it.topic, &[Subscribe]), group(&it.group, &[Update])]
        => offsets::reset_offset(broker, it, deadline).await;
    group_offsets(GroupOffsetsRequest) -> GroupOffsetsResponse: [topic(&it.topic, &[Get, Subscribe]), group(&it.group, &[Get])]
        => offsets::group_offsets(broker, it, deadline).await;
    subscribe_group(SubscribeGroupRequest) -> SubscribeGroupResponse: [topic(&it.topic, &[Subscribe, Update, Create]), group(&it.group, &[Update, Create])]
        => subscriptions::subscribe(broker, caller, it, deadline).await;
    list_subscriptions(ListSubscriptionsRequest) -> ListSubscriptionsResponse: FILTERED
        => subscriptions::list(broker, caller, it.kept_only, deadline).await;
    plan_look(PlanLookRequest) -> PlanLookResponse: [topic(&it.topic, &[Subscribe]), group(&it.group, &[Subscribe])]
        => subscriptions::plan_look(broker, caller, &it, deadline).await;
    preview_acts(PreviewActsRequest) -> PreviewActsResponse: it.acts.iter().flat_map(acts::permissions)
        => acts::preview(broker, caller, &it, deadline).await;
    // Message contents need the permission to receive them.
    query_messages(QueryMessagesRequest) -> QueryMessagesResponse: [topic(&it.topic, &[Subscribe])]
        => lookups::find::query(broker, caller, it, deadline).await;
    list_messages(ListMessagesRequest) -> ListMessagesResponse: [topic(&it.topic, &[Subscribe])]
        => lookups::newest::list(broker, caller, it, deadline).await;
    get_by_key(GetByKeyRequest) -> GetByKeyResponse: [topic(&it.topic, &[Subscribe])]
        => lookups::value::get(broker, it, deadline).await;
    trace_message(TraceMessageRequest) -> TraceMessageResponse: of_topic(&it.topic)
        => lookups::trace::trace(broker, caller, it, deadline).await;
    explain_delivery(ExplainDeliveryRequest) -> ExplainDeliveryResponse:
        of_topic(&it.topic).into_iter().chain([group(&it.group, &[Get])])
        => lookups::why::explain(broker, caller, it, deadline).await;
    list_transactions(ListTransactionsRequest) -> ListTransactionsResponse: [Cluster(Get)]
        => lookups::transactions::list(broker, it, deadline).await;
    end_transaction(EndTransactionRequest) -> EndTransactionResponse: BY_PERMIT
        => lookups::transactions::end(broker, caller, it, deadline).await;
    list_dead_letters(ListDeadLettersRequest) -> ListDeadLettersResponse: [group(&it.group, &[Subscribe])]
        => lookups::dead_letters::list(broker, it, deadline).await;
    resend_dead_letters(ResendDeadLettersRequest) -> ResendDeadLettersResponse: [group(&it.group, &[Update])]
        => lookups::dead_letters::handle(broker, caller, it, Handling::Resent, deadline).await;
    retry_dead_letters(ResendDeadLettersRequest) -> ResendDeadLettersResponse: [group(&it.group, &[Update])]
        => lookups::dead_letters::handle(broker, caller, it, Handling::Retried, deadline).await;
    discard_dead_letters(ResendDeadLettersRequest) -> ResendDeadLettersResponse: [group(&it.group, &[Update])]
        => lookups::dead_letters::handle(broker, caller, it, Handling::Discarded, deadline).await;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse: [MoveLeaders]
        => cluster::transfer_leader(broker, it, deadline).await;
    change_voters(ChangeVotersRequest) -> ChangeVotersResponse: [Cluster(Update)]
        => cluster::change_voters(broker, it, deadline).await;
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse: [Cluster(Update)]
        => cluster::remove_node(broker, it, deadline).await;
    drain_node(DrainNodeRequest) -> DrainNodeResponse: [MoveLeaders]
        => cluster::drain(broker, deadline).await;
    step_aside(StepAsideRequest) -> StepAsideResponse: [MoveLeaders]
        => cluster::drain(broker, deadline).await.map(|drained| api::StepAsideResponse { groups: drained.groups });
    raise_feature_level(RaiseFeatureLevelRequest) -> RaiseFeatureLevelResponse: [Cluster(Update)]
        => cluster::raise_feature_level(broker, it, deadline).await;
    get_log_time(GetLogTimeRequest) -> GetLogTimeResponse: [Cluster(Get)]
        => Ok(log_time::get(broker, deadline).await);
    set_log_time(SetLogTimeRequest) -> SetLogTimeResponse: [Cluster(Update)]
        => log_time::set(broker, deadline).await;
    add_broker_groups(AddBrokerGroupsRequest) -> AddBrokerGroupsResponse: [Cluster(Update)]
        => cluster::add_broker_groups(broker, it, deadline).await;
    move_replica(MoveReplicaRequest) -> MoveReplicaResponse: [Cluster(Update)]
        => cluster::move_replica(broker, it, deadline).await;
    give_up_broker_group(GiveUpBrokerGroupRequest) -> GiveUpBrokerGroupResponse: [Cluster(Update)]
        => give_up::give_up(broker, it, deadline).await;
    digest_replicas(DigestReplicasRequest) -> DigestReplicasResponse: [Cluster(Get)]
        => digest::digest(broker, &it).await;
    list_topics(ListTopicsRequest) -> ListTopicsResponse: FILTERED
        => topic::list(broker, caller, it, deadline).await;
    list_groups(ListGroupsRequest) -> ListGroupsResponse: FILTERED
        => Ok(group::list(broker, caller));
    cluster_status(ClusterStatusRequest) -> ClusterStatusResponse: [Cluster(Get)]
        => Ok(cluster::status(broker).await);
    list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse: [Cluster(Get)]
        => mirrors::list(broker, &it, deadline).await;
    create_mirror(CreateMirrorRequest) -> MirrorResponse: [Cluster(Update)]
        => mirrors::create(broker, caller, it, deadline).await;
    update_mirror(UpdateMirrorRequest) -> MirrorResponse: [Cluster(Update)]
        => mirrors::update(broker, caller, it, deadline).await;
    pause_mirror(PauseMirrorRequest) -> MirrorResponse: [Cluster(Update)]
        => mirrors::pause(broker, caller, it, deadline).await;
    promote_mirror(PromoteMirrorRequest) -> MirrorResponse: [Cluster(Update)]
        => mirrors::promote(broker, caller, it, deadline).await;
    check_promotion(CheckPromotionRequest) -> CheckPromotionResponse: [Cluster(Get)]
        => mirrors::check_promotion(broker, &it, deadline).await;
    delete_mirror(DeleteMirrorRequest) -> DeleteMirrorResponse: [Cluster(Update)]
        => mirrors::delete(broker, caller, it, deadline).await;
    describe_source(DescribeSourceRequest) -> DescribeSourceResponse: it.topics.iter().map(|name| filtered(name))
        => mirrors::source::describe(broker, caller, it, deadline).await;
    read_queues(ReadQueuesRequest) -> ReadQueuesResponse: it.topics.iter().map(|asked| filtered(&asked.topic))
        => mirrors::source::read(broker, caller, it, deadline).await;
    read_cursors(ReadCursorsRequest) -> ReadCursorsResponse: it.topics.iter().map(|asked| filtered(&asked.topic))
        => mirrors::cursors::cursors(broker, caller, it, deadline).await;
    read_inventory(ReadInventoryRequest) -> ReadInventoryResponse: it.topics.iter().map(|asked| filtered(&asked.topic))
        => mirrors::inventory::read(broker, caller, &it, deadline).await;
    read_delayed(ReadDelayedRequest) -> ReadDelayedResponse: [topic(&it.topic, &[Subscribe])]
        => mirrors::inventory::delayed(broker, caller, it, deadline).await;
    get_tier(GetTierRequest) -> GetTierResponse: [Cluster(Get)]
        => Ok(tier::get(broker, deadline).await);
    compare_tier(CompareTierRequest) -> CompareTierResponse: [Cluster(Get)]
        => tier::compare(broker, &it).await;
    // A user that may grant permissions has every permission.
    create_user(CreateUserRequest) -> UserResponse: [Admin]
        => users::create(broker, caller, it, deadline).await;
    update_user(UpdateUserRequest) -> UserResponse: [Admin]
        => users::update(broker, caller, it, deadline).await;
    delete_user(DeleteUserRequest) -> DeleteUserResponse: [Admin]
        => users::delete(broker, caller, it, deadline).await;
    list_users(ListUsersRequest) -> ListUsersResponse: [Admin]
        => users::list(broker, &it);
    set_rule(SetRuleRequest) -> SetRuleResponse: [Admin]
        => users::set_rule(broker, caller, it, deadline).await;
    delete_rules(DeleteRulesRequest) -> DeleteRulesResponse: [Admin]
        => users::delete_rules(broker, caller, it, deadline).await;
    test_access(TestAccessRequest) -> TestAccessResponse: [Admin]
        => users::test(broker, &it);
    traffic(TrafficRequest) -> TrafficResponse: [Cluster(Get)]
        => Ok(traffic::traffic(broker, it, deadline).await);
    history(HistoryRequest) -> HistoryResponse: of_history(&it)
        => history::history(broker, it, deadline).await;
    list_usage(ListUsageRequest) -> ListUsageResponse: FILTERED
        => Ok(usage::list(broker, caller, &it, deadline).await);
    list_lags(ListLagsRequest) -> ListLagsResponse: FILTERED
        => Ok(lags::list(broker, caller, it, deadline).await);
    count_jobs(CountJobsRequest) -> CountJobsResponse: [group(&it.group, &[Get]), topic(&it.topic, &[Get])]
        => jobs::count(broker, &it, deadline).await;
    list_stuck(ListStuckRequest) -> ListStuckResponse: FILTERED
        => stuck::list(broker, caller, &it, deadline).await;
    list_clients(ListClientsRequest) -> ListClientsResponse: FILTERED
        => Ok(clients::list(broker, caller, it, deadline).await);
    doctor(DoctorRequest) -> DoctorResponse: [Cluster(Get)]
        => Ok(doctor::examine(broker, caller, deadline).await);
    plan_rebalance(PlanRebalanceRequest) -> PlanRebalanceResponse: [Cluster(Get)]
        => Ok(doctor::plan(broker, it).await);
    send_message(SendMessageRequest) -> SendMessageResponse: BY_PERMIT
        => test_messages::send(broker, caller, it).await;
    // The broker checks the permission to publish.
    resend_message(ResendMessageRequest) -> SendMessageResponse: of_topic(&it.topic)
        => test_messages::resend(broker, caller, it, deadline).await;
    store_salvaged(StoreSalvagedRequest) -> StoreSalvagedResponse: BY_PERMIT
        => salvaged::store(broker, caller, it, deadline).await;
    verify_message(VerifyMessageRequest) -> VerifyMessageResponse:
        [topic(&it.topic, &[Subscribe]), group(&it.group, &[Update]), Cluster(Update)]
        => test_messages::verify(broker, caller, it).await;
    list_timers(ListTimersRequest) -> ListTimersResponse: FILTERED
        => lookups::timers::list(broker, caller, it, deadline).await;
    recall_timer(RecallTimerRequest) -> RecallTimerResponse: BY_PERMIT
        => lookups::timers::recall(broker, caller, it, deadline).await;
    cancel_timer(CancelTimerRequest) -> RecallTimerResponse: BY_PERMIT
        => lookups::timers::cancel(broker, caller, it, deadline).await;
    move_timer(MoveTimerRequest) -> MoveTimerResponse: BY_PERMIT
        => lookups::timers::move_to(broker, caller, it, deadline).await;
}

/// As [`FILTERED`], for a topic that the answer repeats. It needs no action, but the size of its name is checked.
fn filtered(name: &str) -> RequiredPermission<'_> {
    topic(name, &[])
}

/// Without a topic nothing is required here: the result has only messages of topics that the caller may read.
fn of_topic(name: &str) -> Option<RequiredPermission<'_>> {
    (!name.is_empty()).then(|| topic(name, &[Subscribe]))
}

fn of_history(request: &api::HistoryRequest) -> impl Iterator<Item = RequiredPermission<'_>> {
    let of_topic = (!request.topic.is_empty()).then(|| topic(&request.topic, &[Get]));
    let of_group = (!request.group.is_empty()).then(|| group(&request.group, &[Get]));
    let of_all = (of_topic.is_none() && of_group.is_none()).then_some(Cluster(Get));
    [of_topic, of_group, of_all].into_iter().flatten()
}
