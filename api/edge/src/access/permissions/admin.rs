//! Permissions for `ledgermq.admin.v1.Admin`, LedgerMQ's own admin service.

use machine::access::Action::{Create, Delete, Get, Publish, Subscribe, Update};
use proto::admin::{
    AddBrokerGroupsRequest, ChangeVotersRequest, ClusterStatusRequest, CreateGroupRequest,
    CreateMirrorRequest, CreateTopicRequest, CreateUserRequest, DeleteGroupRequest, DeleteMirrorRequest,
    DeleteRulesRequest, DeleteTopicRequest, DeleteUserRequest, DescribeGroupRequest, DescribeSourceRequest,
    DescribeTopicRequest, DigestReplicasRequest, DoctorRequest, DrainNodeRequest, EndTransactionRequest,
    ExplainDeliveryRequest, GroupOffsetsRequest, HistoryRequest, ListClientsRequest, ListDeadLettersRequest,
    ListGroupsRequest, ListLagsRequest, ListMirrorsRequest, ListStuckRequest, ListTimersRequest,
    ListTopicsRequest, ListTransactionsRequest, ListUsageRequest, ListUsersRequest, MoveReplicaRequest,
    PauseMirrorRequest, PlanRebalanceRequest, PromoteMirrorRequest, QueryMessagesRequest,
    RaiseFeatureLevelRequest, ReadCursorsRequest, ReadQueuesRequest, RecallTimerRequest, RemoveNodeRequest,
    ResendDeadLettersRequest, ResendMessageRequest, ResetOffsetRequest, SendMessageRequest, SetRuleRequest,
    SpreadTopicRequest, TestAccessRequest, TraceMessageRequest, TrafficRequest, TransferLeaderRequest,
    UpdateGroupRequest, UpdateMirrorRequest, UpdateTopicRequest, UpdateUserRequest, VerifyMessageRequest,
};

use super::permissions;
use crate::access::permission::{Names, NeedsPermission, RequiredPermission, group, topic};

permissions! {
    CreateTopicRequest => |it, _| [topic(&it.name, &[Create])];
    UpdateTopicRequest => |it, _| [topic(&it.name, &[Update])];
    SpreadTopicRequest => |it, _| [topic(&it.name, &[Update])];
    DeleteTopicRequest => |it, _| [topic(&it.name, &[Delete])];
    DescribeTopicRequest => |it, _| [topic(&it.name, &[Get])];
    // The result has only entries that the caller may see.
    ListTopicsRequest => |_, _| [];
    ListGroupsRequest => |_, _| [];

    CreateGroupRequest => |it, _| [group(&it.name, &[Create])];
    UpdateGroupRequest => |it, _| [group(&it.name, &[Update])];
    DeleteGroupRequest => |it, _| [group(&it.name, &[Delete])];
    DescribeGroupRequest => |it, _| [group(&it.name, &[Get])];
    ResetOffsetRequest => |it, _| [topic(&it.topic, &[Subscribe]), group(&it.group, &[Update])];
    GroupOffsetsRequest => |it, _| [topic(&it.topic, &[Get, Subscribe]), group(&it.group, &[Get])];

    // Message contents need the permission to receive them.
    QueryMessagesRequest => |it, _| [topic(&it.topic, &[Subscribe])];
    proto::admin::ListMessagesRequest => |it, _| [topic(&it.topic, &[Subscribe])];
    proto::admin::GetByKeyRequest => |it, _| [topic(&it.topic, &[Subscribe])];
    ListDeadLettersRequest => |it, _| [group(&it.group, &[Subscribe])];
    ResendDeadLettersRequest => |it, _| [group(&it.group, &[Update])];
    ListTransactionsRequest => |_, _| [RequiredPermission::Cluster(Get)];
    EndTransactionRequest => |it, _| [topic(&it.topic, &[Publish])];

    ClusterStatusRequest => |_, _| [RequiredPermission::Cluster(Get)];
    DigestReplicasRequest => |_, _| [RequiredPermission::Cluster(Get)];
    TransferLeaderRequest => |_, _| [RequiredPermission::Cluster(Update)];
    ChangeVotersRequest => |_, _| [RequiredPermission::Cluster(Update)];
    RemoveNodeRequest => |_, _| [RequiredPermission::Cluster(Update)];
    DrainNodeRequest => |_, _| [RequiredPermission::Cluster(Update)];
    RaiseFeatureLevelRequest => |_, _| [RequiredPermission::Cluster(Update)];
    proto::admin::GetLogTimeRequest => |_, _| [RequiredPermission::Cluster(Get)];
    proto::admin::SetLogTimeRequest => |_, _| [RequiredPermission::Cluster(Update)];
    AddBrokerGroupsRequest => |_, _| [RequiredPermission::Cluster(Update)];
    MoveReplicaRequest => |_, _| [RequiredPermission::Cluster(Update)];
    proto::admin::GiveUpBrokerGroupRequest => |_, _| [RequiredPermission::Cluster(Update)];

    TrafficRequest => |_, _| [RequiredPermission::Cluster(Get)];
    DoctorRequest => |_, _| [RequiredPermission::Cluster(Get)];
    PlanRebalanceRequest => |_, _| [RequiredPermission::Cluster(Get)];
    // The result has only entries that the caller may see.
    ListLagsRequest => |_, _| [];
    ListStuckRequest => |_, _| [];
    ListClientsRequest => |_, _| [];
    ListTimersRequest => |_, _| [];
    ListUsageRequest => |_, _| [];

    SendMessageRequest => |it, _| [topic(&it.topic, &[Publish])];
    VerifyMessageRequest => |it, _| [
        topic(&it.topic, &[Subscribe]),
        group(&it.group, &[Update]),
        RequiredPermission::Cluster(Update),
    ];
    RecallTimerRequest => |it, _| [topic(&it.topic, &[Publish])];

    ListMirrorsRequest => |_, _| [RequiredPermission::Cluster(Get)];
    CreateMirrorRequest => |_, _| [RequiredPermission::Cluster(Update)];
    UpdateMirrorRequest => |_, _| [RequiredPermission::Cluster(Update)];
    PauseMirrorRequest => |_, _| [RequiredPermission::Cluster(Update)];
    PromoteMirrorRequest => |_, _| [RequiredPermission::Cluster(Update)];
    DeleteMirrorRequest => |_, _| [RequiredPermission::Cluster(Update)];
    // The result has only topics that the caller may subscribe to, and consumer groups that it may get.
    DescribeSourceRequest => |_, _| [];
    ReadQueuesRequest => |_, _| [];
    ReadCursorsRequest => |_, _| [];

    proto::admin::GetTierRequest => |_, _| [RequiredPermission::Cluster(Get)];
    proto::admin::CompareTierRequest => |_, _| [RequiredPermission::Cluster(Get)];

    // A user that may grant permissions has every permission.
    CreateUserRequest => |_, _| [RequiredPermission::Admin];
    UpdateUserRequest => |_, _| [RequiredPermission::Admin];
    DeleteUserRequest => |_, _| [RequiredPermission::Admin];
    ListUsersRequest => |_, _| [RequiredPermission::Admin];
    SetRuleRequest => |_, _| [RequiredPermission::Admin];
    DeleteRulesRequest => |_, _| [RequiredPermission::Admin];
    TestAccessRequest => |_, _| [RequiredPermission::Admin];
}

impl NeedsPermission for TraceMessageRequest {
    /// Without a topic nothing is required here: the result has only messages of topics that the caller may read.
    fn permissions<'a>(&'a self, _: &Names<'a>) -> Vec<RequiredPermission<'a>> {
        of_topic(&self.topic)
    }
}

impl NeedsPermission for ExplainDeliveryRequest {
    /// As [`TraceMessageRequest`].
    fn permissions<'a>(&'a self, _: &Names<'a>) -> Vec<RequiredPermission<'a>> {
        let mut permissions = of_topic(&self.topic);
        permissions.push(group(&self.group, &[Get]));
        permissions
    }
}

impl NeedsPermission for HistoryRequest {
    fn permissions<'a>(&'a self, _: &Names<'a>) -> Vec<RequiredPermission<'a>> {
        let of_topic = (!self.topic.is_empty()).then(|| topic(&self.topic, &[Get]));
        let of_group = (!self.group.is_empty()).then(|| group(&self.group, &[Get]));
        match (of_topic, of_group) {
            (None, None) => vec![RequiredPermission::Cluster(Get)],
            (of_topic, of_group) => of_topic.into_iter().chain(of_group).collect(),
        }
    }
}

impl NeedsPermission for ResendMessageRequest {
    /// As [`TraceMessageRequest`]. The permission to publish is checked when the message is sent.
    fn permissions<'a>(&'a self, _: &Names<'a>) -> Vec<RequiredPermission<'a>> {
        of_topic(&self.topic)
    }
}

fn of_topic(name: &str) -> Vec<RequiredPermission<'_>> {
    if name.is_empty() { Vec::new() } else { vec![topic(name, &[Subscribe])] }
}

/// `CopyReplica`: copies all data of a replica.
pub struct WholeReplica;

impl NeedsPermission for WholeReplica {
    fn permissions<'a>(&'a self, _: &Names<'a>) -> Vec<RequiredPermission<'a>> {
        vec![RequiredPermission::Admin]
    }
}
