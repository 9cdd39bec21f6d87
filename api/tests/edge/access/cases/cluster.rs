//! The admin methods for nodes, mirrors and users.

use proto::admin;

use super::{Case, GET_CLUSTER, UPDATE_CLUSTER, admins, case};

pub fn cluster() -> Vec<Case> {
    let none = "none".to_owned();
    vec![
        case(path!(own "ClusterStatus"), admin::ClusterStatusRequest {}, &[&[GET_CLUSTER]]),
        case(path!(own "Traffic"), admin::TrafficRequest::default(), &[&[GET_CLUSTER]]),
        case(path!(own "Doctor"), admin::DoctorRequest {}, &[&[GET_CLUSTER]]),
        case(path!(own "PlanRebalance"), admin::PlanRebalanceRequest::default(), &[&[GET_CLUSTER]]),
        case(path!(own "DigestReplicas"), admin::DigestReplicasRequest::default(), &[&[GET_CLUSTER]]),
        case(path!(own "GetLogTime"), admin::GetLogTimeRequest {}, &[&[GET_CLUSTER]]),
        case(path!(own "SetLogTime"), admin::SetLogTimeRequest {}, &[&[UPDATE_CLUSTER]]),
        // The next calls pass access control, and then fail because the node or the group does not exist.
        case(
            path!(own "TransferLeader"),
            admin::TransferLeaderRequest { group: none.clone(), ..Default::default() },
            &[&[UPDATE_CLUSTER]],
        ),
        case(
            path!(own "ChangeVoters"),
            admin::ChangeVotersRequest { group: none.clone(), ..Default::default() },
            &[&[UPDATE_CLUSTER]],
        ),
        case(path!(own "RemoveNode"), admin::RemoveNodeRequest { node: none.clone() }, &[&[UPDATE_CLUSTER]]),
        case(path!(own "DrainNode"), admin::DrainNodeRequest {}, &[&[UPDATE_CLUSTER]]),
        case(path!(own "StepAside"), admin::StepAsideRequest {}, &[&[UPDATE_CLUSTER]]),
        case(
            path!(own "RaiseFeatureLevel"),
            admin::RaiseFeatureLevelRequest::default(),
            &[&[UPDATE_CLUSTER]],
        ),
        case(path!(own "AddBrokerGroups"), admin::AddBrokerGroupsRequest::default(), &[&[UPDATE_CLUSTER]]),
        case(
            path!(own "MoveReplica"),
            admin::MoveReplicaRequest { group: none.clone(), ..Default::default() },
            &[&[UPDATE_CLUSTER]],
        ),
        case(
            path!(own "GiveUpBrokerGroup"),
            admin::GiveUpBrokerGroupRequest { group: none.clone(), dry_run: true },
            &[&[UPDATE_CLUSTER]],
        ),
        case(path!(own "ListMirrors"), admin::ListMirrorsRequest::default(), &[&[GET_CLUSTER]]),
        case(path!(own "GetTier"), admin::GetTierRequest {}, &[&[GET_CLUSTER]]),
        case(path!(own "CompareTier"), admin::CompareTierRequest::default(), &[&[GET_CLUSTER]]),
        case(path!(own "CreateMirror"), admin::CreateMirrorRequest::default(), &[&[UPDATE_CLUSTER]]),
        case(path!(own "UpdateMirror"), admin::UpdateMirrorRequest::default(), &[&[UPDATE_CLUSTER]]),
        case(
            path!(own "PauseMirror"),
            admin::PauseMirrorRequest { name: none.clone(), resume: false },
            &[&[UPDATE_CLUSTER]],
        ),
        case(
            path!(own "PromoteMirror"),
            admin::PromoteMirrorRequest { name: none.clone(), ..Default::default() },
            &[&[UPDATE_CLUSTER]],
        ),
        case(
            path!(own "DeleteMirror"),
            admin::DeleteMirrorRequest { name: none.clone() },
            &[&[UPDATE_CLUSTER]],
        ),
        // These methods return only topics and consumer groups that the caller may read.
        case(path!(own "DescribeSource"), admin::DescribeSourceRequest::default(), &[]),
        case(path!(own "ReadQueues"), admin::ReadQueuesRequest::default(), &[]),
        case(path!(own "ReadCursors"), admin::ReadCursorsRequest::default(), &[]),
        case(path!(own "ReadInventory"), admin::ReadInventoryRequest::default(), &[]),
        case(path!(own "CheckPromotion"), admin::CheckPromotionRequest::default(), &[&[GET_CLUSTER]]),
        admins(path!(own "CopyReplica"), admin::CopyRequest::default()),
        admins(path!(own "CreateUser"), admin::CreateUserRequest::default()),
        admins(
            path!(own "UpdateUser"),
            admin::UpdateUserRequest { name: none.clone(), ..Default::default() },
        ),
        admins(path!(own "DeleteUser"), admin::DeleteUserRequest { name: none.clone() }),
        admins(path!(own "ListUsers"), admin::ListUsersRequest::default()),
        admins(path!(own "SetRule"), admin::SetRuleRequest { user: none.clone(), ..Default::default() }),
        admins(
            path!(own "DeleteRules"),
            admin::DeleteRulesRequest { user: none.clone(), ..Default::default() },
        ),
        admins(path!(own "TestAccess"), admin::TestAccessRequest { user: none, ..Default::default() }),
    ]
}
