//! The LedgerMQ admin service.

use machine::features::FeatureLevel;
use proto::admin::admin_client::AdminClient;
use proto::admin::{
    ClusterStatusRequest, CompareTierRequest, CreateGroupRequest, CreateTopicRequest, DeleteGroupRequest,
    DeleteTopicRequest, DescribeGroupRequest, DescribeSourceRequest, DescribeTopicRequest, DoctorRequest,
    GetTierRequest, ListGroupsRequest, ListTopicsRequest, ReadQueuesRequest, ResetOffsetRequest, RetryPolicy,
    SourceQueues, StartFrom, TopicSettings, TopicType, UpdateGroupRequest, UpdateTopicRequest,
};
use testkit::test_deadline;
use tonic::Code;
use tonic::transport::Channel;

use crate::edge::support::*;

async fn admin(server: &Server) -> AdminClient<Channel> {
    AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection")
}

#[tokio::test]
async fn topics_are_made_changed_listed_and_deleted() {
    let server = Server::start().await;
    let mut admin = admin(&server).await;
    let create = CreateTopicRequest {
        name: "orders".into(),
        r#type: TopicType::Fifo as i32,
        queues: 4,
        ..CreateTopicRequest::default()
    };
    let made = admin.create_topic(create.clone()).await.unwrap().into_inner().topic.unwrap();
    assert_eq!((made.name.as_str(), made.r#type(), made.queues), ("orders", TopicType::Fifo, 4));
    assert_eq!(admin.create_topic(create.clone()).await.unwrap_err().code(), Code::AlreadyExists);
    admin.create_topic(CreateTopicRequest { if_not_exists: true, ..create.clone() }).await.unwrap();
    let bad = CreateTopicRequest { name: "or ders".into(), ..create };
    assert_eq!(admin.create_topic(bad).await.unwrap_err().code(), Code::InvalidArgument);

    let update = UpdateTopicRequest { name: "orders".into(), queues: Some(6), ..Default::default() };
    assert_eq!(admin.update_topic(update).await.unwrap().into_inner().topic.unwrap().queues, 6);
    let described =
        admin.describe_topic(DescribeTopicRequest { name: "orders".into() }).await.unwrap().into_inner();
    assert_eq!(described.queues.len(), 6);
    assert!(described.queues.iter().all(|queue| queue.leader_node == 1 && queue.broker_group == "g1"));
    let listed = admin
        .list_topics(ListTopicsRequest { all: false, confirmed: false })
        .await
        .unwrap()
        .into_inner()
        .topics;
    assert_eq!(listed.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["orders"]);

    let delete = DeleteTopicRequest { name: "orders".into() };
    admin.delete_topic(delete.clone()).await.unwrap();
    assert_eq!(admin.delete_topic(delete).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn groups_are_made_described_reset_and_deleted() {
    let server = Server::start().await;
    let mut admin = admin(&server).await;
    let create = CreateGroupRequest { name: "g".into(), ..CreateGroupRequest::default() };
    let made = admin.create_group(create.clone()).await.unwrap().into_inner().group.unwrap();
    assert_eq!((made.max_attempts, made.fifo, made.start_from()), (16, false, StartFrom::First));
    assert_eq!(admin.create_group(create).await.unwrap_err().code(), Code::AlreadyExists);

    let client = server.client("c1").await;
    client.send(message("demo", "x")).await;
    let (_, received) = client.receive(receive("demo", "g", 5_000)).await;
    let describe = DescribeGroupRequest { name: "g".into() };
    let described = admin.describe_group(describe.clone()).await.unwrap().into_inner();
    assert_eq!(described.queues.iter().map(|queue| queue.in_flight).sum::<u64>(), 1);
    assert_eq!(described.queues.iter().map(|queue| queue.lag).sum::<u64>(), 1);
    client.ack("demo", "g", &received).await;
    let described = admin.describe_group(describe.clone()).await.unwrap().into_inner();
    assert_eq!(described.queues.iter().map(|queue| queue.lag).sum::<u64>(), 0);

    let reset = ResetOffsetRequest {
        group: "g".into(),
        topic: "demo".into(),
        to: StartFrom::First as i32,
        ..ResetOffsetRequest::default()
    };
    admin.reset_offset(reset).await.unwrap();
    assert_eq!(client.bodies(receive("demo", "g", 5_000)).await, ["x"]);

    let listed = admin.list_groups(ListGroupsRequest {}).await.unwrap().into_inner().groups;
    assert_eq!(listed.len(), 1);
    admin.delete_group(DeleteGroupRequest { name: "g".into() }).await.unwrap();
    assert_eq!(admin.describe_group(describe).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn the_cluster_says_where_it_stands() {
    let server = Server::start_with(2, |_| {}).await;
    let status = admin(&server).await.cluster_status(ClusterStatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.cluster.as_str(), status.nodes.len()), ("test", 1));
    assert!(status.nodes[0].alive && status.nodes[0].pid == u64::from(std::process::id()));
    let names: Vec<_> = status.groups.iter().map(|group| group.name.as_str()).collect();
    assert_eq!(names, ["meta", "g1", "g2"]);
    assert!(status.groups.iter().all(|group| group.leader == 1 && group.replicas.len() == 1));
    let deadline = test_deadline();
    let mut id = status.cluster_id;
    while id.is_empty() {
        assert!(tokio::time::Instant::now() < deadline, "the cluster has no id");
        id = admin(&server)
            .await
            .cluster_status(ClusterStatusRequest {})
            .await
            .unwrap()
            .into_inner()
            .cluster_id;
    }
    assert_eq!(server.node.catalog().cluster_id.map(|id| id.to_string()), Some(id));
}

#[tokio::test]
async fn settings_are_set_shown_and_taken_away() {
    let server = Server::start().await;
    let mut admin = admin(&server).await;
    let settings =
        TopicSettings { ttl_ms: Some(3_600_000), max_messages_per_s: Some(7), ..Default::default() };
    let create =
        CreateTopicRequest { name: "t".into(), settings: Some(settings.clone()), ..Default::default() };
    admin.create_topic(create).await.unwrap();
    let describe = DescribeTopicRequest { name: "t".into() };
    let shown = admin.describe_topic(describe).await.unwrap().into_inner().topic.unwrap();
    assert_eq!(shown.settings, Some(settings));
    let change = TopicSettings { ttl_ms: Some(0), retention_ms: Some(5), ..Default::default() };
    let update = UpdateTopicRequest { name: "t".into(), settings: Some(change), ..Default::default() };
    let changed = admin.update_topic(update).await.unwrap().into_inner().topic.unwrap();
    let wanted = TopicSettings { retention_ms: Some(5), max_messages_per_s: Some(7), ..Default::default() };
    assert_eq!(changed.settings, Some(wanted));

    let create = CreateGroupRequest { name: "g".into(), in_flight_max: 3, ..Default::default() };
    let made = admin.create_group(create).await.unwrap().into_inner().group.unwrap();
    assert_eq!((made.in_flight_max, made.retry.unwrap().levels_ms.len()), (3, 18));
    let retry = RetryPolicy { levels_ms: vec![50], exponential: None };
    let update = UpdateGroupRequest {
        name: "g".into(),
        paused: Some(true),
        retry: Some(retry.clone()),
        ..Default::default()
    };
    let changed = admin.update_group(update.clone()).await.unwrap().into_inner().group.unwrap();
    assert_eq!((changed.paused, changed.in_flight_max, changed.retry), (true, 3, Some(retry)));
    let nonsense = UpdateGroupRequest { retry: Some(RetryPolicy::default()), ..update };
    assert_eq!(admin.update_group(nonsense).await.unwrap_err().code(), Code::InvalidArgument);
    let missing = UpdateGroupRequest { name: "nobody".into(), ..Default::default() };
    assert_eq!(admin.update_group(missing).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn a_cluster_without_an_object_store_says_so() {
    let server = Server::start().await;
    let mut admin = admin(&server).await;
    let settings = TopicSettings { tier: Some(true), ..Default::default() };
    let create = CreateTopicRequest { name: "old".into(), settings: Some(settings), ..Default::default() };
    let refused = admin.create_topic(create).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains("set `tier.place` on every node"), "{refused}");

    let tier = admin.get_tier(GetTierRequest {}).await.unwrap().into_inner();
    assert_eq!((tier.place.as_str(), tier.groups.len()), ("", 0));
    let nodes: Vec<_> = tier.nodes.iter().map(|it| (it.node, it.place.as_str(), it.failures)).collect();
    assert_eq!(nodes, [(1, "", 0)]);
    let findings = admin.doctor(DoctorRequest {}).await.unwrap().into_inner().findings;
    assert!(findings.iter().all(|finding| finding.check != "old messages"), "{findings:?}");

    for (group, reason) in [
        ("g1", "this node has no object store"),
        ("g7", "there is no broker group g7 in this cluster"),
        ("meta", "there is no broker group meta in this cluster"),
        ("", "is not the name of a Raft group"),
    ] {
        let compare = CompareTierRequest { group: group.into(), timeout_ms: 0 };
        let refused = admin.compare_tier(compare).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
        assert!(refused.message().contains(reason), "{refused}");
    }
}

#[tokio::test]
async fn a_mirror_gets_no_more_bytes_and_no_newer_records_than_it_wants() {
    let server = Server::start().await;
    let mut admin = admin(&server).await;
    let create = CreateTopicRequest {
        name: "long".into(),
        r#type: TopicType::Normal as i32,
        queues: 1,
        ..CreateTopicRequest::default()
    };
    admin.create_topic(create).await.unwrap();
    let client = server.client("c1").await;
    for _ in 0..5 {
        client.send(message("long", &"x".repeat(1 << 20))).await;
    }
    let describe = DescribeSourceRequest { topics: vec!["long".into()], groups: Vec::new() };
    let source = admin.describe_source(describe).await.unwrap().into_inner();
    let id = source.topics[0].topic.as_ref().unwrap().id;
    let mut from = 0;
    while from < 5 {
        let queue = SourceQueues { topic: "long".into(), id, queues: vec![0], offsets: vec![from] };
        // A mirror of an older version names no version of records, and can store only the first one.
        let (record_version, expected_version) = if from == 0 { (0, 1) } else { (2, 2) };
        let read =
            ReadQueuesRequest { topics: vec![queue], max_bytes: 3 << 20, wait_ms: 5_000, record_version };
        let read = admin.read_queues(read).await.unwrap().into_inner();
        assert_eq!(read.cluster_id, source.cluster_id);
        let queue = &read.topics[0].queues[0];
        let bytes: usize = queue.records.iter().map(|record| record.len()).sum();
        assert!((1 << 20..=3 << 20).contains(&bytes), "{bytes} bytes");
        assert_eq!((queue.end_offset, queue.next_offset), (5, from + queue.records.len() as u64));
        assert!(queue.records.iter().all(|record| record[0] == expected_version), "from {from}");
        from = queue.next_offset;
    }
}

#[tokio::test]
async fn a_source_names_no_history_while_older_nodes_can_send_records_beyond_its_end() {
    for (level, has_history) in [(FeatureLevel(11), false), (FeatureLevel::MIRROR_HISTORIES, true)] {
        let server = Server::start_at(level).await;
        let mut admin = admin(&server).await;
        let (name, r#type) = ("events".to_owned(), TopicType::Normal as i32);
        let create = CreateTopicRequest { name, r#type, queues: 1, ..CreateTopicRequest::default() };
        admin.create_topic(create).await.unwrap();
        server.client("c1").await.send(message("events", "first")).await;
        let id = server.node.catalog().topics["events"].id.0;
        let queue = SourceQueues { topic: "events".into(), id, queues: vec![0], offsets: vec![0] };
        let read = ReadQueuesRequest { topics: vec![queue], ..ReadQueuesRequest::default() };
        let read = admin.read_queues(read).await.unwrap().into_inner();
        let queue = &read.topics[0].queues[0];
        assert_eq!((queue.end_offset, queue.history != 0), (1, has_history), "{queue:?}");
    }
}
