//! The methods of RocketMQ's own services.

use std::time::Duration;

use proto::v2;

use super::{
    AS_GROUP, Case, GET_CLUSTER, GET_GROUP, GET_TOPIC, PUBLISH, Right, SUBSCRIBE, UPDATE_CLUSTER,
    UPDATE_GROUP, case,
};
use crate::edge::support::{message, resource};

pub fn messaging() -> Vec<Case> {
    let topic = || Some(resource("orders"));
    let group = || Some(resource("workers"));
    let queue = || Some(v2::MessageQueue { topic: topic(), id: 0, ..Default::default() });
    let consumer: &[&[Right]] = &[&[SUBSCRIBE], &[AS_GROUP]];
    let subscription = v2::Subscription {
        group: group(),
        subscriptions: vec![v2::SubscriptionEntry { topic: topic(), expression: None }],
        ..Default::default()
    };
    let settings = v2::Settings {
        client_type: Some(v2::ClientType::PushConsumer as i32),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    };
    let telemetry = v2::TelemetryCommand {
        command: Some(v2::telemetry_command::Command::Settings(settings)),
        ..Default::default()
    };
    let receive = v2::ReceiveMessageRequest {
        group: group(),
        message_queue: queue(),
        batch_size: 1,
        auto_renew: true,
        long_polling_timeout: Some(Duration::from_millis(100).try_into().expect("short")),
        ..Default::default()
    };
    vec![
        case(
            path!(messaging "QueryRoute"),
            v2::QueryRouteRequest { topic: topic(), endpoints: None },
            &[&[PUBLISH, SUBSCRIBE, GET_TOPIC]],
        ),
        case(
            path!(messaging "Heartbeat"),
            v2::HeartbeatRequest { group: group(), client_type: v2::ClientType::PushConsumer as i32 },
            &[&[AS_GROUP]],
        ),
        case(
            path!(messaging "SendMessage"),
            v2::SendMessageRequest { messages: vec![message("orders", "one")] },
            &[&[PUBLISH]],
        ),
        case(
            path!(messaging "QueryAssignment"),
            v2::QueryAssignmentRequest { topic: topic(), group: group(), endpoints: None },
            consumer,
        ),
        case(path!(messaging "ReceiveMessage"), receive, consumer),
        case(
            path!(messaging "AckMessage"),
            v2::AckMessageRequest { group: group(), topic: topic(), entries: vec![Default::default()] },
            consumer,
        ),
        case(
            path!(messaging "ForwardMessageToDeadLetterQueue"),
            v2::ForwardMessageToDeadLetterQueueRequest {
                group: group(),
                topic: topic(),
                ..Default::default()
            },
            consumer,
        ),
        case(
            path!(messaging "PullMessage"),
            v2::PullMessageRequest { group: group(), message_queue: queue(), ..Default::default() },
            consumer,
        ),
        case(
            path!(messaging "UpdateOffset"),
            v2::UpdateOffsetRequest { group: group(), message_queue: queue(), offset: 0 },
            consumer,
        ),
        case(
            path!(messaging "GetOffset"),
            v2::GetOffsetRequest { group: group(), message_queue: queue() },
            consumer,
        ),
        case(
            path!(messaging "QueryOffset"),
            v2::QueryOffsetRequest { message_queue: queue(), ..Default::default() },
            &[&[SUBSCRIBE, GET_TOPIC]],
        ),
        case(
            path!(messaging "EndTransaction"),
            v2::EndTransactionRequest { topic: topic(), ..Default::default() },
            &[&[PUBLISH]],
        ),
        case(path!(messaging "Telemetry"), telemetry, consumer),
        case(
            path!(messaging "NotifyClientTermination"),
            v2::NotifyClientTerminationRequest { group: group() },
            &[&[AS_GROUP]],
        ),
        case(
            path!(messaging "ChangeInvisibleDuration"),
            v2::ChangeInvisibleDurationRequest { group: group(), topic: topic(), ..Default::default() },
            consumer,
        ),
        case(
            path!(messaging "RecallMessage"),
            v2::RecallMessageRequest { topic: topic(), ..Default::default() },
            &[&[PUBLISH]],
        ),
        case(
            path!(messaging "SyncLiteSubscription"),
            v2::SyncLiteSubscriptionRequest { topic: topic(), group: group(), ..Default::default() },
            consumer,
        ),
    ]
}

pub fn public_admin() -> Vec<Case> {
    let topic = || Some(resource("orders"));
    let group = || Some(resource("workers"));
    vec![
        case(path!(public "ChangeLogLevel"), v2::ChangeLogLevelRequest { level: 77 }, &[&[UPDATE_CLUSTER]]),
        case(
            path!(public "DescribeTopicStatus"),
            v2::DescribeTopicStatusRequest { topic: topic(), ..Default::default() },
            &[&[GET_TOPIC]],
        ),
        case(path!(public "ListSubscription"), v2::ListSubscriptionRequest::default(), &[&[GET_CLUSTER]]),
        case(
            path!(public "DescribeSubscription"),
            v2::DescribeSubscriptionRequest { topic: topic(), group: group(), ..Default::default() },
            &[&[GET_TOPIC], &[GET_GROUP]],
        ),
        case(
            path!(public "DeleteSubscription"),
            v2::DeleteSubscriptionRequest { topic: topic(), group: group(), ..Default::default() },
            &[&[SUBSCRIBE], &[UPDATE_GROUP]],
        ),
        case(
            path!(public "DescribeGroupAccumulation"),
            v2::DescribeGroupAccumulationRequest { group: group(), ..Default::default() },
            &[&[GET_GROUP]],
        ),
        case(
            path!(public "ListConsumerConnection"),
            v2::ListConsumerConnectionRequest { group: group(), ..Default::default() },
            &[&[GET_GROUP]],
        ),
        case(
            path!(public "ResetGroupOffset"),
            v2::ResetGroupOffsetRequest { topic: topic(), group: group(), ..Default::default() },
            &[&[SUBSCRIBE], &[UPDATE_GROUP]],
        ),
        case(
            path!(public "QueryMessage"),
            v2::ListMessageRequest { topic: topic(), ..Default::default() },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(public "PrintThreadStackTrace"),
            v2::PrintThreadStackTraceRequest { client_id: "none".into(), ..Default::default() },
            &[&[GET_CLUSTER]],
        ),
        case(
            path!(public "VerifyMessage"),
            v2::VerifyMessageRequest { topic: topic(), group: group(), ..Default::default() },
            &[&[SUBSCRIBE], &[UPDATE_GROUP], &[UPDATE_CLUSTER]],
        ),
        case(
            path!(public "AdminSendMessage"),
            v2::AdminSendMessageRequest { topic: topic(), body: "x".into(), ..Default::default() },
            &[&[PUBLISH]],
        ),
        case(
            path!(public "GetConsumerRunningInfo"),
            v2::GetConsumerRunningInfoRequest { group: group(), ..Default::default() },
            &[&[GET_GROUP]],
        ),
        case(
            path!(public "GetTopicRoute"),
            v2::GetTopicRouteRequest { topic: topic(), ..Default::default() },
            &[&[PUBLISH, SUBSCRIBE, GET_TOPIC]],
        ),
        case(
            path!(public "QueryTimeSpan"),
            v2::QueryTimeSpanRequest { group: group(), ..Default::default() },
            &[&[GET_GROUP]],
        ),
        case(path!(public "GetProxyRuntimeStats"), v2::GetProxyRuntimeStatsRequest {}, &[&[GET_CLUSTER]]),
    ]
}
