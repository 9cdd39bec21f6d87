//! An entry that a request repeats is refused, or costs about as much as one entry.

use ::admin::limits::{SOURCE_CURSORS_MAX, SOURCE_PATTERNS_MAX, SOURCE_REPEATS_MAX, SOURCE_TOPICS_MAX};
use machine::catalog::TopicType;
use machine::limits::QUEUES_MAX;
use proto::admin::{
    DescribeSourceRequest, ReadCursorsRequest, ReadInventoryRequest, ReadQueuesRequest, SourceQueues,
};
use proto::v2::{DescribeGroupAccumulationRequest, QueryTimeSpanRequest};
use serde_json::json;
use tonic::{Code, Response, Status};

use crate::edge::operator::Operator;
use crate::edge::rocketmq_admin;
use crate::edge::rocketmq4::client::{Older, code, serve};
use crate::edge::support::*;

/// A topic `jobs` with one queue, and a message in it that `workers` has leased.
async fn with_a_leased_job() -> (Server, Operator) {
    let server = Server::start().await;
    server.topic("jobs", TopicType::Mixed, 1).await;
    let operator = Operator::at(server.address);
    operator.send("jobs", &["job"]).await;
    operator.lease("jobs", "workers", 1).await;
    (server, operator)
}

fn first_queue(server: &Server, times: usize) -> SourceQueues {
    let id = server.node.catalog().topics["jobs"].id.0;
    SourceQueues { topic: "jobs".into(), id, queues: vec![0; times], ..Default::default() }
}

fn code_of<T>(answer: Result<Response<T>, Status>) -> Code {
    answer.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// The codes of the three requests that name queues: for messages, for cursors and for an inventory.
async fn codes_for(operator: &Operator, topics: Vec<SourceQueues>) -> [Code; 3] {
    let mut admin = operator.admin();
    let queues = ReadQueuesRequest { topics: topics.clone(), ..Default::default() };
    let cursors = ReadCursorsRequest { topics: topics.clone(), ..Default::default() };
    let inventory = ReadInventoryRequest { topics, ..Default::default() };
    [
        code_of(admin.read_queues(queues).await),
        code_of(admin.read_cursors(cursors).await),
        code_of(admin.read_inventory(inventory).await),
    ]
}

#[tokio::test]
async fn a_repeated_queue_has_one_cursor() {
    let (server, operator) = with_a_leased_job().await;
    let request = ReadCursorsRequest {
        topics: vec![first_queue(&server, 3); 2],
        groups: vec!["workers".into()],
        starts_of: vec!["workers".into(); 2],
    };
    let answer = operator.admin().read_cursors(request).await.expect("read").into_inner();
    assert_eq!((answer.cursors.len(), answer.starts.len(), answer.complete), (1, 1, true), "{answer:?}");
}

#[tokio::test]
async fn a_source_limits_the_topics_and_the_repeated_queues_of_a_request() {
    let (server, operator) = with_a_leased_job().await;
    for (above, expected) in [(0, Code::Ok), (1, Code::InvalidArgument)] {
        let repeats = vec![first_queue(&server, 1), first_queue(&server, SOURCE_REPEATS_MAX + above)];
        assert_eq!(codes_for(&operator, repeats).await, [expected; 3], "repeats");
        let topics = vec![SourceQueues::default(); SOURCE_TOPICS_MAX + above];
        assert_eq!(codes_for(&operator, topics).await, [expected; 3], "topics");
    }
}

#[tokio::test]
async fn a_source_limits_the_cursors_of_a_request() {
    let server = Server::start().await;
    server.topic("jobs", TopicType::Mixed, QUEUES_MAX).await;
    let operator = Operator::at(server.address);
    let topics = vec![SourceQueues { queues: (0..QUEUES_MAX).collect(), ..first_queue(&server, 0) }];
    let request = ReadCursorsRequest { topics, groups: vec!["*".into()], ..Default::default() };
    for number in 0..SOURCE_CURSORS_MAX / QUEUES_MAX as usize {
        operator.group(&format!("g{number}"), 0).await;
    }
    assert_eq!(code_of(operator.admin().read_cursors(request.clone()).await), Code::Ok);
    operator.group("another", 0).await;
    assert_eq!(code_of(operator.admin().read_cursors(request).await), Code::InvalidArgument);
}

#[tokio::test]
async fn a_source_limits_the_patterns_of_a_request() {
    let server = Server::start().await;
    let mut admin = Operator::at(server.address).admin();
    for (above, expected) in [(0, Code::Ok), (1, Code::InvalidArgument)] {
        let patterns = || vec!["*".to_owned(); SOURCE_PATTERNS_MAX + above];
        let topics = DescribeSourceRequest { topics: patterns(), ..Default::default() };
        let groups = DescribeSourceRequest { groups: patterns(), ..Default::default() };
        let cursors = ReadCursorsRequest { groups: patterns(), ..Default::default() };
        let inventory = ReadInventoryRequest { group_patterns: patterns(), ..Default::default() };
        let codes = [
            code_of(admin.describe_source(topics).await),
            code_of(admin.describe_source(groups).await),
            code_of(admin.read_cursors(cursors).await),
            code_of(admin.read_inventory(inventory).await),
        ];
        assert_eq!(codes, [expected; 4]);
    }
}

#[tokio::test]
async fn a_repeated_topic_counts_once_in_the_progress_of_a_consumer_group() {
    let (server, _operator) = with_a_leased_job().await;
    let mut admin = rocketmq_admin::admin(&server).await;
    let (group, topics) = (Some(resource("workers")), vec![resource("jobs"); 2]);
    let lag = DescribeGroupAccumulationRequest {
        group: group.clone(),
        topics: topics.clone(),
        ..Default::default()
    };
    let lag = admin.describe_group_accumulation(lag).await.expect("an answer").into_inner();
    assert_eq!(lag.accumulation.expect("a total").accumulation, 1);
    let spans = QueryTimeSpanRequest { group, topics, ..Default::default() };
    let spans = admin.query_time_span(spans).await.expect("an answer").into_inner();
    assert_eq!(spans.queue_time_span_list.len(), 1);
}

#[tokio::test]
async fn the_lists_of_rocketmq_4_are_refused_before_they_are_copied() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    let queue = json!({"brokerName": "test", "queueId": 0, "topic": "jobs"});
    let body = json!({"consumerGroup": "g".repeat(513), "clientId": "c", "mqSet": [queue]}).to_string();
    for request in [code::LOCK, code::UNLOCK] {
        let refused = client.call(request, &[], body.as_bytes()).await;
        assert_eq!(refused.remark, "the field consumerGroup has 513 bytes; at most 512 are allowed");
    }
    let names = ",".repeat(SOURCE_TOPICS_MAX);
    let refused = client.call(code::LEFT_BEHIND, &[("topic", names.as_str())], b"").await;
    assert!(refused.remark.contains(&format!("at most {SOURCE_TOPICS_MAX} topics")), "{}", refused.remark);
}
