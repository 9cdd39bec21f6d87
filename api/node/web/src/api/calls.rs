//! The calls of the HTTP API: one line with verb and path for each method of the admin service.

use admin::AdminService;
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use proto::admin::admin_server::Admin;
use tonic::{Request, Status};
use web_port::asking::Asking;

/// The HTTP method of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Reads, and changes nothing.
    Get,
    /// Creates something, or runs an action.
    Post,
    /// Creates or replaces.
    Put,
    /// Changes some settings.
    Patch,
    /// Deletes.
    Delete,
}

impl Verb {
    /// The name in OpenAPI.
    pub fn name(self) -> &'static str {
        match self {
            Verb::Get => "get",
            Verb::Post => "post",
            Verb::Put => "put",
            Verb::Patch => "patch",
            Verb::Delete => "delete",
        }
    }

    /// Whether the request has a body.
    pub fn has_body(self) -> bool {
        matches!(self, Verb::Post | Verb::Put | Verb::Patch)
    }
}

/// Calls a method with an encoded request, and returns the encoded answer.
type Perform = fn(AdminService, Asking, Bytes) -> BoxFuture<'static, Result<Vec<u8>, Status>>;

/// A call of the HTTP API.
pub struct Call {
    /// The HTTP method.
    pub verb: Verb,
    /// The path after `/api/v1`. Names in braces are fields of the request.
    pub path: &'static str,
    /// The method of the admin service.
    pub method: &'static str,
    /// Runs the call.
    pub perform: Perform,
}

impl std::fmt::Debug for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} ({})", self.verb.name(), self.path, self.method)
    }
}

/// `Verb "path" => Method method;`
macro_rules! calls {
    ($($verb:ident $path:literal => $name:literal $method:ident;)*) => {
        &[$(Call {
            verb: Verb::$verb,
            path: $path,
            method: $name,
            perform: |service, asking, body| Box::pin(async move {
                let message = Message::decode(body).map_err(|error| Status::invalid_argument(error.to_string()))?;
                let request = Request::from_parts(asking.headers, asking.extensions, message);
                let answer = Admin::$method(&service, request).await?;
                Ok(answer.into_inner().encode_to_vec())
            }),
        }),*]
    };
}

/// All calls.
pub const CALLS: &[Call] = calls! {
    Get "/topics" => "ListTopics" list_topics;
    Post "/topics" => "CreateTopic" create_topic;
    Get "/topics/{name}" => "DescribeTopic" describe_topic;
    Patch "/topics/{name}" => "UpdateTopic" update_topic;
    Delete "/topics/{name}" => "DeleteTopic" delete_topic;
    Post "/topics/{name}/purge" => "PurgeTopic" purge_topic;
    Post "/topics/{name}/spread" => "SpreadTopic" spread_topic;
    Get "/topics/{topic}/messages" => "ListMessages" list_messages;
    Get "/topics/{topic}/value" => "GetByKey" get_by_key;
    Post "/topics/{topic}/messages" => "SendMessage" send_message;

    Get "/groups" => "ListGroups" list_groups;
    Post "/groups" => "CreateGroup" create_group;
    Get "/groups/{name}" => "DescribeGroup" describe_group;
    Patch "/groups/{name}" => "UpdateGroup" update_group;
    Delete "/groups/{name}" => "DeleteGroup" delete_group;
    Post "/groups/{group}/reset" => "ResetOffset" reset_offset;
    Get "/groups/{group}/offsets" => "GroupOffsets" group_offsets;
    Get "/groups/{group}/jobs" => "CountJobs" count_jobs;
    Post "/groups/{group}/subscribe" => "SubscribeGroup" subscribe_group;
    Post "/groups/{group}/look" => "PlanLook" plan_look;
    Get "/subscriptions" => "ListSubscriptions" list_subscriptions;
    Post "/acts/preview" => "PreviewActs" preview_acts;
    Get "/groups/{group}/dead-letters" => "ListDeadLetters" list_dead_letters;
    Post "/groups/{group}/dead-letters/resend" => "ResendDeadLetters" resend_dead_letters;
    Post "/groups/{group}/dead-letters/retry" => "RetryDeadLetters" retry_dead_letters;
    Post "/groups/{group}/dead-letters/discard" => "DiscardDeadLetters" discard_dead_letters;
    Get "/lags" => "ListLags" list_lags;
    Get "/stuck" => "ListStuck" list_stuck;
    Get "/clients" => "ListClients" list_clients;

    Get "/messages" => "QueryMessages" query_messages;
    Get "/messages/{id}/trace" => "TraceMessage" trace_message;
    Get "/messages/{id}/why" => "ExplainDelivery" explain_delivery;
    Post "/messages/{id}/resend" => "ResendMessage" resend_message;
    Post "/messages/{id}/verify" => "VerifyMessage" verify_message;
    Get "/timers" => "ListTimers" list_timers;
    Post "/timers/recall" => "RecallTimer" recall_timer;
    Post "/timers/cancel" => "CancelTimer" cancel_timer;
    Post "/timers/move" => "MoveTimer" move_timer;
    Get "/transactions" => "ListTransactions" list_transactions;
    Post "/transactions/end" => "EndTransaction" end_transaction;

    Get "/cluster" => "ClusterStatus" cluster_status;
    Get "/cluster/digest" => "DigestReplicas" digest_replicas;
    Get "/cluster/rebalance" => "PlanRebalance" plan_rebalance;
    Post "/cluster/groups" => "AddBrokerGroups" add_broker_groups;
    Post "/cluster/groups/{group}/transfer" => "TransferLeader" transfer_leader;
    Post "/cluster/groups/{group}/voters" => "ChangeVoters" change_voters;
    Post "/cluster/groups/{group}/move" => "MoveReplica" move_replica;
    Post "/cluster/groups/{group}/give-up" => "GiveUpBrokerGroup" give_up_broker_group;
    Delete "/cluster/nodes/{node}" => "RemoveNode" remove_node;
    Post "/cluster/feature-level" => "RaiseFeatureLevel" raise_feature_level;
    Get "/cluster/log-time" => "GetLogTime" get_log_time;
    Post "/cluster/log-time" => "SetLogTime" set_log_time;
    Get "/traffic" => "Traffic" traffic;
    Get "/history" => "History" history;
    Get "/usage" => "ListUsage" list_usage;
    Get "/doctor" => "Doctor" doctor;

    Get "/mirrors" => "ListMirrors" list_mirrors;
    Post "/mirrors" => "CreateMirror" create_mirror;
    Patch "/mirrors/{name}" => "UpdateMirror" update_mirror;
    Delete "/mirrors/{name}" => "DeleteMirror" delete_mirror;
    Post "/mirrors/{name}/pause" => "PauseMirror" pause_mirror;
    Post "/mirrors/{name}/promote" => "PromoteMirror" promote_mirror;
    Get "/mirrors/{name}/inventory" => "CheckPromotion" check_promotion;

    Get "/tier" => "GetTier" get_tier;
    Get "/tier/objects" => "CompareTier" compare_tier;

    Get "/users" => "ListUsers" list_users;
    Post "/users" => "CreateUser" create_user;
    Patch "/users/{name}" => "UpdateUser" update_user;
    Delete "/users/{name}" => "DeleteUser" delete_user;
    Put "/users/{user}/rules" => "SetRule" set_rule;
    Delete "/users/{user}/rules" => "DeleteRules" delete_rules;
    Post "/users/{user}/test" => "TestAccess" test_access;
};

#[cfg(test)]
mod tests {
    use web_port::queue::{ROUTES, has_path};

    use super::CALLS;

    #[test]
    fn no_call_counts_as_a_route_of_producers_and_consumers() {
        for call in CALLS {
            for (path, _) in ROUTES {
                let last = path.rsplit('/').next().unwrap();
                let steps = call.path.split('/').map(|step| if step.starts_with('{') { last } else { step });
                assert!(!has_path(&steps.collect::<Vec<_>>().join("/")), "{call:?}");
            }
        }
    }
}
