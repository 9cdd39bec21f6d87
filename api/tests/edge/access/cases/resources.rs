//! The admin methods for topics, consumer groups and their messages.

use proto::admin;
use proto::admin::act::Kind;

use super::{
    AS_GROUP, Case, GET_CLUSTER, GET_GROUP, GET_TOPIC, PUBLISH, SUBSCRIBE, UPDATE_CLUSTER, UPDATE_GROUP, case,
};

pub fn topics_and_groups() -> Vec<Case> {
    let (topic, group) = ("orders".to_owned(), "workers".to_owned());
    vec![
        case(
            path!(own "CreateTopic"),
            admin::CreateTopicRequest { name: "made".into(), if_not_exists: true, ..Default::default() },
            &[&[("create", "topic:made")]],
        ),
        case(
            path!(own "UpdateTopic"),
            admin::UpdateTopicRequest { name: topic.clone(), ..Default::default() },
            &[&[("update", "topic:orders")]],
        ),
        case(
            path!(own "DeleteTopic"),
            admin::DeleteTopicRequest { name: "none".into() },
            &[&[("delete", "topic:none")]],
        ),
        case(
            path!(own "PurgeTopic"),
            admin::PurgeTopicRequest { name: "none".into() },
            &[&[("delete", "topic:none")]],
        ),
        case(
            path!(own "DescribeTopic"),
            admin::DescribeTopicRequest { name: topic.clone() },
            &[&[GET_TOPIC]],
        ),
        case(path!(own "ListTopics"), admin::ListTopicsRequest { all: true, confirmed: false }, &[]),
        case(
            path!(own "SpreadTopic"),
            admin::SpreadTopicRequest { name: topic.clone(), ..Default::default() },
            &[&[("update", "topic:orders")]],
        ),
        case(
            path!(own "CreateGroup"),
            admin::CreateGroupRequest { name: "made".into(), if_not_exists: true, ..Default::default() },
            &[&[("create", "group:made")]],
        ),
        case(
            path!(own "UpdateGroup"),
            admin::UpdateGroupRequest { name: group.clone(), ..Default::default() },
            &[&[UPDATE_GROUP]],
        ),
        case(
            path!(own "DeleteGroup"),
            admin::DeleteGroupRequest { name: "none".into() },
            &[&[("delete", "group:none")]],
        ),
        case(
            path!(own "DescribeGroup"),
            admin::DescribeGroupRequest { name: group.clone() },
            &[&[GET_GROUP]],
        ),
        case(path!(own "ListGroups"), admin::ListGroupsRequest {}, &[]),
        case(
            path!(own "ResetOffset"),
            admin::ResetOffsetRequest { group: group.clone(), topic: topic.clone(), ..Default::default() },
            &[&[SUBSCRIBE], &[UPDATE_GROUP]],
        ),
        case(
            path!(own "SubscribeGroup"),
            admin::SubscribeGroupRequest { group: group.clone(), topic: topic.clone(), ..Default::default() },
            &[
                &[SUBSCRIBE, ("update", "topic:orders"), ("create", "topic:orders")],
                &[UPDATE_GROUP, ("create", "group:workers")],
            ],
        ),
        case(path!(own "ListSubscriptions"), admin::ListSubscriptionsRequest::default(), &[]),
        case(
            path!(own "PlanLook"),
            admin::PlanLookRequest { group: group.clone(), topic: topic.clone() },
            &[&[SUBSCRIBE], &[AS_GROUP]],
        ),
        // Each list contains all rights with which a user may perform the act.
        case(path!(own "PreviewActs"), preview(Kind::CreateTopic, "", &topic), &[PREVIEW_TOPIC]),
        case(path!(own "PreviewActs"), preview(Kind::UpdateTopic, "", &topic), &[PREVIEW_TOPIC]),
        case(path!(own "PreviewActs"), preview(Kind::PurgeTopic, "", &topic), &[PREVIEW_TOPIC]),
        case(path!(own "PreviewActs"), preview(Kind::DeleteTopic, "", &topic), &[PREVIEW_TOPIC]),
        case(path!(own "PreviewActs"), preview(Kind::CreateGroup, &group, ""), &[PREVIEW_NEW_GROUP]),
        case(path!(own "PreviewActs"), preview(Kind::DeleteGroup, &group, ""), &[PREVIEW_GROUP]),
        case(
            path!(own "PreviewActs"),
            preview(Kind::SubscribeGroup, &group, &topic),
            &[PREVIEW_TOPIC, PREVIEW_NEW_GROUP],
        ),
        case(
            path!(own "PreviewActs"),
            preview(Kind::ResetOffset, &group, &topic),
            &[PREVIEW_TOPIC, PREVIEW_GROUP],
        ),
        case(
            path!(own "PreviewActs"),
            preview(Kind::DeleteSubscription, &group, &topic),
            &[PREVIEW_TOPIC, PREVIEW_GROUP],
        ),
        case(
            path!(own "GroupOffsets"),
            admin::GroupOffsetsRequest { group, topic },
            &[&[GET_TOPIC, SUBSCRIBE], &[GET_GROUP]],
        ),
    ]
}

const PREVIEW_TOPIC: &[(&str, &str)] = &[
    GET_TOPIC,
    SUBSCRIBE,
    ("list", "topic:orders"),
    ("create", "topic:orders"),
    ("update", "topic:orders"),
    ("delete", "topic:orders"),
];
const PREVIEW_GROUP: &[(&str, &str)] =
    &[GET_GROUP, UPDATE_GROUP, ("list", "group:workers"), ("delete", "group:workers")];
const PREVIEW_NEW_GROUP: &[(&str, &str)] = &[
    GET_GROUP,
    UPDATE_GROUP,
    ("list", "group:workers"),
    ("delete", "group:workers"),
    ("create", "group:workers"),
];

fn preview(kind: Kind, group: &str, topic: &str) -> admin::PreviewActsRequest {
    let (group, topic, to) = (group.to_owned(), topic.to_owned(), admin::StartFrom::First as i32);
    admin::PreviewActsRequest {
        acts: vec![admin::Act { kind: kind as i32, group, topic, to, ..Default::default() }],
    }
}

pub fn messages() -> Vec<Case> {
    let (topic, group, id) = ("orders".to_owned(), "workers".to_owned(), "00".to_owned());
    let letters =
        admin::ResendDeadLettersRequest { group: group.clone(), places: Vec::new(), ..Default::default() };
    vec![
        case(
            path!(own "QueryMessages"),
            admin::QueryMessagesRequest { topic: topic.clone(), ..Default::default() },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(own "ListMessages"),
            admin::ListMessagesRequest { topic: topic.clone(), ..Default::default() },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(own "ReadDelayed"),
            admin::ReadDelayedRequest { topic: topic.clone(), ..Default::default() },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(own "GetByKey"),
            admin::GetByKeyRequest { topic: topic.clone(), key: "k".into() },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(own "TraceMessage"),
            admin::TraceMessageRequest { id: id.clone(), topic: topic.clone(), place: None },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(own "ExplainDelivery"),
            admin::ExplainDeliveryRequest { id, group: group.clone(), topic, place: None },
            &[&[SUBSCRIBE], &[GET_GROUP]],
        ),
        case(
            path!(own "ListDeadLetters"),
            admin::ListDeadLettersRequest { group: group.clone(), ..Default::default() },
            &[&[AS_GROUP]],
        ),
        case(path!(own "ResendDeadLetters"), letters.clone(), &[&[UPDATE_GROUP]]),
        case(path!(own "RetryDeadLetters"), letters.clone(), &[&[UPDATE_GROUP]]),
        case(path!(own "DiscardDeadLetters"), letters, &[&[UPDATE_GROUP]]),
        case(path!(own "ListTransactions"), admin::ListTransactionsRequest { limit: 1 }, &[&[GET_CLUSTER]]),
        case(
            path!(own "EndTransaction"),
            admin::EndTransactionRequest { topic: "orders".into(), ..Default::default() },
            &[&[PUBLISH]],
        ),
    ]
}

pub fn trying() -> Vec<Case> {
    let (topic, group, id) = ("orders".to_owned(), "workers".to_owned(), "00".to_owned());
    vec![
        case(
            path!(own "SendMessage"),
            admin::SendMessageRequest { topic: topic.clone(), body: "x".into(), ..Default::default() },
            &[&[PUBLISH]],
        ),
        case(
            path!(own "ResendMessage"),
            admin::ResendMessageRequest { id: id.clone(), topic: topic.clone(), place: None },
            &[&[SUBSCRIBE]],
        ),
        case(
            path!(own "StoreSalvaged"),
            admin::StoreSalvagedRequest { topic: topic.clone(), messages: Vec::new() },
            &[&[PUBLISH]],
        ),
        case(
            path!(own "VerifyMessage"),
            admin::VerifyMessageRequest {
                id,
                topic: topic.clone(),
                group,
                client_id: "none".into(),
                place: None,
            },
            &[&[SUBSCRIBE], &[UPDATE_GROUP], &[UPDATE_CLUSTER]],
        ),
        case(
            path!(own "History"),
            admin::HistoryRequest { topic: topic.clone(), group: "workers".into(), since_unix_ms: 0 },
            &[&[GET_TOPIC], &[GET_GROUP]],
        ),
        case(
            path!(own "CountJobs"),
            admin::CountJobsRequest { topic: topic.clone(), group: "workers".into() },
            &[&[GET_TOPIC], &[GET_GROUP]],
        ),
        // These methods return only items that the caller may list.
        case(path!(own "ListUsage"), admin::ListUsageRequest::default(), &[]),
        case(path!(own "ListLags"), admin::ListLagsRequest::default(), &[]),
        case(path!(own "ListStuck"), admin::ListStuckRequest::default(), &[]),
        case(path!(own "ListClients"), admin::ListClientsRequest::default(), &[]),
        case(path!(own "ListTimers"), admin::ListTimersRequest::default(), &[]),
        case(
            path!(own "CancelTimer"),
            admin::CancelTimerRequest { topic: topic.clone(), key: "none".into() },
            &[&[PUBLISH]],
        ),
        case(
            path!(own "MoveTimer"),
            admin::MoveTimerRequest {
                topic: topic.clone(),
                key: "none".into(),
                delay_ms: Some(1),
                due_unix_ms: None,
            },
            &[&[PUBLISH]],
        ),
        case(
            path!(own "RecallTimer"),
            admin::RecallTimerRequest { topic, recall_handle: "none".into() },
            &[&[PUBLISH]],
        ),
    ]
}
