//! The `Admin` service of RocketMQ 5's protocol, for RocketMQ's consoles.
//!
//! Errors are statuses inside the answers, as in `MessagingService`. LedgerMQ's own admin service ([`crate`]) can do more.

mod clients;
mod messages;
mod node;
mod progress;
mod subscriptions;
mod topics;

use std::sync::Arc;

use broker::access::permission::RequiredPermission::{self, Cluster};
use broker::access::permission::{group, route, topic};
use broker::{Administrator, Broker, Caller, Fault};
use grpc::caller::split;
use grpc::convert::name::{full_name, named};
use grpc::convert::status::{ToStatus, ok};
use machine::access::Action::{Get, Subscribe, Update};
use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::request::Rejection;
use proto::admin::MessagePlace;
use proto::v2::admin_server::Admin;
use proto::v2::{self, Resource, Status, VerifyMessageRequest};
use raft::node::Node;
use tokio::time::Instant;
use tonic::{Request, Response};

/// The admin service of RocketMQ's protocol.
#[derive(Clone)]
pub struct RocketmqAdmin {
    broker: Arc<Broker>,
    node: Node,
    change_level: ChangeLevel,
}

/// Sets the log level of this process: `trace`, `debug`, `info`, `warn` or `error`. The error is a message for people.
pub type ChangeLevel = fn(&str) -> Result<(), String>;

impl RocketmqAdmin {
    /// The service of this node.
    pub(crate) fn new(broker: Arc<Broker>, node: Node, change_level: ChangeLevel) -> RocketmqAdmin {
        RocketmqAdmin { broker, node, change_level }
    }
}

/// The context of a request.
struct Call<'a> {
    broker: &'a Administrator<'a>,
    caller: &'a Caller,
    catalog: Arc<Catalog>,
    deadline: Instant,
}

impl<'a> Call<'a> {
    fn new(broker: &'a Administrator<'a>, caller: &'a Caller) -> Call<'a> {
        let deadline = crate::service::deadline(caller);
        Call { broker, caller, catalog: broker.node.catalog(), deadline }
    }

    /// The same call with a confirmed catalog, for an act on all queues of a topic.
    async fn confirmed(&self) -> Result<Call<'a>, Fault> {
        broker::resolve::confirm_catalog(self.broker.node, self.deadline).await?;
        Ok(Call { catalog: self.broker.node.catalog(), ..*self })
    }

    /// The resource's name in the catalog.
    fn name(&self, resource: &Resource) -> String {
        full_name(resource, &self.caller.namespace).into_owned()
    }

    fn topic(&self, resource: Option<&Resource>) -> Result<&Topic, Fault> {
        let resource = resource.ok_or_else(|| Fault::IllegalTopic("specify a topic".into()))?;
        let name = self.name(resource);
        let found = self.catalog.topics.get(&name);
        found.ok_or_else(|| Rejection::TopicNotFound { name }.into())
    }

    fn group(&self, resource: Option<&Resource>) -> Result<&ConsumerGroup, Fault> {
        let resource = resource.ok_or_else(|| Fault::IllegalGroup("specify a consumer group".into()))?;
        let name = self.name(resource);
        let found = self.catalog.consumers.get(&name);
        found.ok_or_else(|| Rejection::ConsumerNotFound { name }.into())
    }
}

/// Makes a connected consumer consume a message now, and returns the consumer's status.
///
/// # Errors
/// [`Fault`] if the consumer did not try the message.
pub(crate) async fn verify_message(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: VerifyMessageRequest,
    place: Option<MessagePlace>,
) -> Result<Status, Fault> {
    clients::verify(&Call::new(broker, caller), request, place).await
}

type Answer<T> = Result<Response<T>, tonic::Status>;

/// Rows of `method(Request) -> Response: permissions => answer;`, after the names that they use. An answer without a status is OK.
macro_rules! methods {
    (|$call:ident, $caller:ident, $it:ident| $($method:ident($request:ident) -> $response:ident: $needs:expr => $answer:expr;)*) => {
        #[tonic::async_trait]
        #[allow(unused_variables, reason = "a row uses only some of the names")]
        impl Admin for RocketmqAdmin {
            $(async fn $method(&self, request: Request<v2::$request>) -> Answer<v2::$response> {
                let (ref $caller, $it) = split(request);
                let admitted = self.broker.admit_request($caller, &$needs);
                let answered = match admitted {
                    Ok(admitted) => {
                        let permit = self.broker.administrator(admitted, &self.node);
                        let $call = &Call::new(&permit, $caller);
                        $answer
                    }
                    Err(fault) => Err(fault),
                };
                let refusal = answered.as_ref().err().map(|fault| fault.status($caller.language));
                let mut response = answered.unwrap_or_default();
                response.status.get_or_insert_with(|| refusal.unwrap_or_else(ok));
                Ok(Response::new(response))
            })*

            async fn change_log_level(&self, request: Request<v2::ChangeLogLevelRequest>) -> Answer<v2::ChangeLogLevelResponse> {
                let (caller, request) = split(request);
                Ok(Response::new(match self.broker.access.admit(&caller, &[Cluster(Update)]) {
                    Ok(()) => node::change_log_level(&request, self.change_level),
                    // This answer has no status field.
                    Err(fault) => v2::ChangeLogLevelResponse { remark: format!("the log level was not changed: {fault}") },
                }))
            }

            async fn admin_send_message(&self, request: Request<v2::AdminSendMessageRequest>) -> Answer<v2::AdminSendMessageResponse> {
                let (caller, request) = split(request);
                // The broker checks the permissions, as for any message.
                Ok(Response::new(topics::send(&self.broker, &caller, request).await))
            }
        }
    };
}

methods! {
    |call, caller, it|

    describe_topic_status(DescribeTopicStatusRequest) -> DescribeTopicStatusResponse: [topic(named(&it.topic, caller), &[Get])]
        => topics::status(call, it).await;
    list_subscription(ListSubscriptionRequest) -> ListSubscriptionResponse: of_subscriptions(&it.topic, &it.group, caller)
        => subscriptions::list(call, it).await;
    describe_subscription(DescribeSubscriptionRequest) -> DescribeSubscriptionResponse:
        of_subscriptions(&it.topic, &it.group, caller)
        => subscriptions::describe(call, it).await;
    delete_subscription(DeleteSubscriptionRequest) -> DeleteSubscriptionResponse:
        [topic(named(&it.topic, caller), &[Subscribe]), group(named(&it.group, caller), &[Update])]
        => subscriptions::delete(call, it).await;
    describe_group_accumulation(DescribeGroupAccumulationRequest) -> DescribeGroupAccumulationResponse:
        [group(named(&it.group, caller), &[Get])]
        => progress::accumulation(call, it).await;
    list_consumer_connection(ListConsumerConnectionRequest) -> ListConsumerConnectionResponse:
        [group(named(&it.group, caller), &[Get])]
        => clients::connections(call, it).await;
    reset_group_offset(ResetGroupOffsetRequest) -> ResetGroupOffsetResponse:
        [topic(named(&it.topic, caller), &[Subscribe]), group(named(&it.group, caller), &[Update])]
        => progress::reset(call, it).await;
    query_message(ListMessageRequest) -> ListMessageResponse: [topic(named(&it.topic, caller), &[Subscribe])]
        => messages::query(call, it).await;
    // It reaches any connected client.
    print_thread_stack_trace(PrintThreadStackTraceRequest) -> PrintThreadStackTraceResponse: [Cluster(Get)]
        => clients::stack_trace(call, it).await;
    get_consumer_running_info(GetConsumerRunningInfoRequest) -> GetConsumerRunningInfoResponse:
        [group(named(&it.group, caller), &[Get])]
        => clients::running_info(call, it).await;
    get_topic_route(GetTopicRouteRequest) -> GetTopicRouteResponse: [route(named(&it.topic, caller))]
        => topics::route(call, it).await;
    query_time_span(QueryTimeSpanRequest) -> QueryTimeSpanResponse: [group(named(&it.group, caller), &[Get])]
        => progress::time_span(call, it).await;
    get_proxy_runtime_stats(GetProxyRuntimeStatsRequest) -> GetProxyRuntimeStatsResponse: [Cluster(Get)]
        => Ok(node::stats(call.broker));
    // It sends a message of the topic to a client of any consumer group.
    verify_message(VerifyMessageRequest) -> VerifyMessageResponse:
        [topic(named(&it.topic, caller), &[Subscribe]), group(named(&it.group, caller), &[Update]), Cluster(Update)]
        => clients::verify(call, it, None).await.map(|status| v2::VerifyMessageResponse { status: Some(status) });
}

/// Subscriptions of a topic, of a consumer group, or of both. All subscriptions need a permission on the cluster.
fn of_subscriptions<'a>(
    read: &'a Option<Resource>,
    reader: &'a Option<Resource>,
    caller: &Caller,
) -> Vec<RequiredPermission<'a>> {
    let of_topic = read.is_some().then(|| topic(named(read, caller), &[Get]));
    let of_group = reader.is_some().then(|| group(named(reader, caller), &[Get]));
    let of_all = (read.is_none() && reader.is_none()).then_some(Cluster(Get));
    [of_topic, of_group, of_all].into_iter().flatten().collect()
}
