//! Messages are sent to any node, and received, pulled and searched on any other.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::TopicType;
use machine::hash::id_hash;
use machine::names::{NodeId, QueueKey, RaftGroupId};
use machine::query::{By, Pull};
use machine::request::{
    ChangeKind, Filter, MessageLocation, Publish, PublishOptions, Published, Receive, RequestError,
    TopicRules,
};
use raft::node::MessageQuery;
use store::record::MessageRecord;
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::{drain, id_of, message, publish, receive};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_comes_back_on_any_node_and_a_retry_is_stored_once() {
    let cluster = Cluster::start(3, 2).await;
    let topic = cluster.topic("orders", TopicType::Normal, 4).await;
    let consumer = cluster.consumer("workers", false).await;
    assert_eq!(topic.groups(), vec![RaftGroupId(1), RaftGroupId(2)], "the queues are in both broker groups");

    let first =
        cluster.node(1).messages().publish_to(vec![message(&topic, 0, "a", None)], test_deadline()).await;
    let again =
        cluster.node(2).messages().publish_to(vec![message(&topic, 0, "a", None)], test_deadline()).await;
    let (first, again) = (first[0].clone().unwrap(), again[0].clone().unwrap());
    assert!(!first.duplicate && again.duplicate);
    assert_eq!((first.queue, first.place), (again.queue, again.place));

    let batch = (1..4).map(|number| message(&topic, number, &format!("b{number}"), None)).collect();
    for published in cluster.node(3).messages().publish_to(batch, test_deadline()).await {
        published.expect("committed");
    }
    let mut ids = drain(cluster.node(3), &topic, &consumer, 4).await;
    ids.sort();
    assert_eq!(ids, ["a", "b1", "b2", "b3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_poll_that_waits_is_woken_by_the_commit() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    let waiting: Vec<_> = (1..=3u64)
        .map(|id| {
            let node = cluster.node(id).clone();
            let request = receive(&topic, &consumer, RaftGroupId(1), 100 + id);
            tokio::spawn(
                async move { node.messages().receive(request, test_deadline(), test_deadline()).await },
            )
        })
        .collect();
    let sends = (0..3).map(|i| message(&topic, 0, &format!("m{i}"), None));
    for send in sends {
        cluster.node(2).messages().publish_to(vec![send], test_deadline()).await[0]
            .clone()
            .expect("committed");
    }
    let mut seen = BTreeSet::new();
    let mut taken = 0;
    for poll in waiting {
        // One poll may get several messages, and another one then continues to wait. Three messages are enough for all.
        if taken == 3 {
            poll.abort();
            continue;
        }
        let batch = poll.await.expect("no panic").expect("a batch");
        taken += batch.len();
        seen.extend(batch.iter().map(id_of));
    }
    assert_eq!(seen.len(), 3, "a message went to two polls");
}

/// With one thread, the order of the tasks is known.
#[tokio::test]
async fn a_waiting_poll_joins_the_frame_of_its_message() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let (workers, others) =
        (cluster.consumer("workers", false).await, cluster.consumer("others", false).await);
    let node = cluster.any();
    let poll = async |request| node.messages().receive(request, test_deadline(), test_deadline()).await;
    let of = |consumer, attempt| receive(&topic, consumer, RaftGroupId(1), attempt);
    publish(node, &topic, "first", test_deadline()).await.expect("committed");
    for consumer in [&workers, &others] {
        poll(of(consumer, 1)).await.expect("the first message");
    }
    let polls =
        [of(&workers, 2), of(&workers, 3), Receive { filter: Filter::AnyOf(vec![99]), ..of(&others, 4) }];
    let polls = futures::future::select_all(polls.map(|request| Box::pin(poll(request))));
    let ((batch, ..), sent) = tokio::join!(biased; polls, publish(node, &topic, "m", test_deadline()));
    assert_eq!(sent, Ok(1));
    assert_eq!(batch.expect("a batch").iter().map(id_of).collect::<Vec<_>>(), ["m"]);

    publish(node, &topic, "next", test_deadline()).await.expect("committed");
    let by = By::Offset { queue: 0, offset: 1 };
    let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 2, from_replica: false };
    let mut indexes = Vec::new();
    for found in node.search().messages(query, test_deadline()).await.expect("found").messages {
        let frame = node.search().frame_of(found.group, found.place.position, test_deadline()).await;
        indexes.push(frame.expect("answered").expect("in the log").index);
    }
    assert_eq!(indexes[1], indexes[0] + 1, "a receive had a frame of its own");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_is_found_by_its_hash_of_any_feature_level() {
    const EARLIER_HASH: u64 = 77;
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    for (id, hash) in [("A00001", EARLIER_HASH), ("A00002", id_hash("A00002"))] {
        let options = PublishOptions { key_hashes: vec![hash], ..PublishOptions::default() };
        let send = Publish { dedup: 0, options, ..message(&topic, 0, id, None) };
        cluster.any().messages().publish_to(vec![send], test_deadline()).await.remove(0).expect("committed");
        let by = By::Id { id: id.to_owned(), dedup: 1, hash: EARLIER_HASH, born_ms: None, half: None };
        let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 10, from_replica: false };
        let page = cluster.any().search().messages(query, test_deadline()).await.expect("answered");
        let found: Vec<_> =
            page.messages.iter().map(|message| MessageRecord::peek_id(&message.record)).collect();
        assert!(matches!(found[..], [Some(found)] if found.as_str() == id), "{found:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_half_message_without_index_rows_is_found_by_its_number_in_its_own_topic() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Mixed, 1).await;
    let other = cluster.topic("other", TopicType::Mixed, 1).await;
    let options = PublishOptions { check_after_ms: Some(3_600_000), ..PublishOptions::default() };
    let send = Publish { options, ..message(&topic, 0, "open", None) };
    let stored = cluster.any().messages().publish_to(vec![send], test_deadline()).await.remove(0);
    let MessageLocation::Waiting(number) = stored.expect("committed").place else {
        panic!("a half message waits");
    };
    for (topic, half, count) in [(&topic, None, 0), (&topic, Some(number), 1), (&other, Some(number), 0)] {
        let by = By::Id { id: "open".to_owned(), dedup: 1, hash: 1, born_ms: None, half };
        let query = MessageQuery { topic: topic.clone(), by, after: None, limit: 10, from_replica: false };
        let page = cluster.any().search().messages(query, test_deadline()).await.expect("answered");
        assert_eq!(page.messages.len(), count, "{} {half:?}", topic.name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_batch_keeps_its_order_on_the_way_to_the_leader() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Fifo, 1).await;
    let leader = NodeId(cluster.leader(RaftGroupId(1)).await);
    let follower = (1..=3).find(|id| NodeId(*id) != leader).expect("two nodes follow");
    let long = |id: String| {
        let record = MessageRecord {
            topic: topic.name.clone(),
            message_id: id.clone(),
            message_group: Some("customer-7".to_owned()),
            body: Bytes::from(vec![7; 100_000]),
            ..MessageRecord::default()
        };
        Publish { record: record.encode(), ..message(&topic, 0, &id, Some("customer-7")) }
    };
    let waits = async || cluster.node(follower).reports().metrics().await.routed.leader_waits_us.count();
    let (mut round, mut compared, deadline) = (0, 0, test_deadline());
    while compared < 10 {
        assert!(Instant::now() < deadline, "only {compared} batches had a leader all the time");
        round += 1;
        let before = waits().await;
        // Each message is longer than the room that the one before it leaves in a piece.
        let batch = (0..20).map(|number| long(format!("m{round}-{number}"))).collect();
        let answers = cluster.node(follower).messages().publish_to(batch, test_deadline()).await;
        let offset = |answer: Result<Published, RequestError>| answer.expect("committed").offset();
        let offsets: Vec<_> = answers.into_iter().map(|answer| offset(answer).expect("visible").0).collect();
        // A leader that loses its leadership in between can refuse a part of the batch, which is then sent again.
        if waits().await == before {
            assert!(offsets.is_sorted(), "round {round}: {offsets:?}");
            compared += 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_messages_of_an_unanswered_receive_are_released_and_no_others_are_leased() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    for id in ["a", "b", "c"] {
        publish(cluster.any(), &topic, id, test_deadline()).await.expect("committed");
    }
    let unanswered = Receive { max: 2, ..receive(&topic, &consumer, RaftGroupId(1), 1) };
    let leased =
        cluster.node(1).messages().receive(unanswered.clone(), test_deadline(), test_deadline()).await;
    assert_eq!(leased.expect("a batch").len(), 2);
    for node in [2, 3] {
        // The second time there is nothing to release.
        let released = cluster.node(node).messages().release_unanswered(
            unanswered.clone(),
            false,
            ChangeKind::Postpones,
            test_deadline(),
        );
        released.await.expect("released");
    }
    let next = receive(&topic, &consumer, RaftGroupId(1), 2);
    let batch = cluster.node(1).messages().receive(next, test_deadline(), test_deadline()).await;
    let batch = batch.expect("a batch");
    let attempts: Vec<_> = batch.iter().map(|delivered| (id_of(delivered), delivered.attempt)).collect();
    assert_eq!(attempts, ["a", "b", "c"].map(|id| (id.to_owned(), 1)), "a lost delivery counts as none");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receive_that_arrives_after_the_release_of_its_call_leases_nothing() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    publish(cluster.any(), &topic, "a", test_deadline()).await.expect("committed");
    let call = |sender| Receive {
        rules: TopicRules { sender, ..TopicRules::default() },
        ..receive(&topic, &consumer, RaftGroupId(1), 1)
    };
    for (node, sender) in [(1, 1), (2, 2), (3, 3)] {
        let messages = cluster.node(node).messages();
        let released =
            messages.release_unanswered(call(sender), true, ChangeKind::Withdraws, test_deadline());
        released.await.expect("released");
        let late = messages.receive(call(sender), Instant::now(), test_deadline()).await;
        assert!(late.expect("an answer").is_empty(), "through node {node}");
    }
    let repeat = cluster.node(1).messages().receive(call(4), test_deadline(), test_deadline()).await;
    assert_eq!(repeat.expect("a batch").len(), 1, "a repeat of the attempt is another call");

    let messages = || cluster.node(1).messages();
    let released = messages().release_unanswered(call(0), true, ChangeKind::Postpones, test_deadline());
    released.await.expect("released");
    let repeat = messages().receive(call(0), test_deadline(), test_deadline()).await;
    assert_eq!(repeat.expect("a batch").len(), 1, "a call without a sender does not end its repeat");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_release_of_a_receive_that_has_read_nothing_creates_no_cursor() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    let (node, idle) = (cluster.node(1), receive(&topic, &consumer, RaftGroupId(1), 1));
    node.messages()
        .release_unanswered(idle, true, ChangeKind::Withdraws, test_deadline())
        .await
        .expect("released");
    let places = node.offsets().cursors(&topic, Some(consumer.id), test_deadline()).await.expect("an answer");
    assert!(!places[0].begun, "{places:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_withdraws_no_message_that_another_node_has_got_for_the_same_attempt() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    for id in ["at 2", "at 1"] {
        publish(cluster.any(), &topic, id, test_deadline()).await.expect("committed");
    }
    let call = |attempt, sender| Receive {
        max: 1,
        rules: TopicRules { sender, ..TopicRules::default() },
        ..receive(&topic, &consumer, RaftGroupId(1), attempt)
    };
    let batch = |request| cluster.node(1).messages().receive(request, test_deadline(), test_deadline());
    for (attempt, sender) in [(1, 2), (2, 1)] {
        assert_eq!(batch(call(attempt, sender)).await.expect("a batch").len(), 1);
        let messages = cluster.node(1).messages();
        let withdrawn =
            messages.release_unanswered(call(attempt, 1), true, ChangeKind::Withdraws, test_deadline());
        withdrawn.await.expect("an answer");
    }
    let next = batch(call(3, 1)).await.expect("a batch");
    assert_eq!((id_of(&next[0]).as_str(), next[0].attempt), ("at 1", 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_messages_of_an_unanswered_receive_from_lite_topics_are_released() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("devices", TopicType::Lite, 1).await;
    let consumer = cluster.consumer("listeners", false).await;
    let options = PublishOptions { lite_hash: Some(7), ..PublishOptions::default() };
    let sent = Publish { options, ..message(&topic, 0, "a", None) };
    cluster.any().messages().publish_to(vec![sent], test_deadline()).await[0].clone().expect("committed");
    let of_attempt = |attempt| Receive {
        queues: Vec::new(),
        lite: Some(vec![7, 8]),
        ..receive(&topic, &consumer, RaftGroupId(1), attempt)
    };
    let batch =
        |attempt| cluster.node(1).messages().receive(of_attempt(attempt), test_deadline(), test_deadline());
    assert_eq!(batch(1).await.expect("a batch").len(), 1);
    for node in [2, 3] {
        // The second time there is nothing to release.
        let released = cluster.node(node).messages().release_unanswered(
            of_attempt(1),
            false,
            ChangeKind::Postpones,
            test_deadline(),
        );
        released.await.expect("released");
    }
    let next = batch(2).await.expect("a batch");
    let attempts: Vec<_> = next.iter().map(|delivered| (id_of(delivered), delivered.attempt)).collect();
    assert_eq!(attempts, [("a".to_owned(), 1)], "it was not released");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_election_at_the_end_of_a_poll_is_no_error() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("shop", false).await;
    publish(cluster.any(), &topic, "a", test_deadline()).await.expect("committed");
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    cluster.start_node(1).await;
    let node = cluster.node(1).clone();
    let wanted = receive(&topic, &consumer, RaftGroupId(1), 1);
    // One of three nodes elects no leader.
    let ready = node.messages().wait_ready(&wanted, Instant::now(), test_deadline());
    let (ready, ()) = tokio::join!(ready, cluster.start_node(2));
    assert_eq!(ready, Ok(true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_serves_pulls_of_what_it_has_applied_and_of_nothing_else() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    for i in 0..3 {
        publish(cluster.any(), &topic, &format!("m{i}"), test_deadline()).await.expect("committed");
    }
    let queue = QueueKey { topic: topic.id, number: 0 };
    let pull = |offset, from_replica| Pull {
        queue,
        group: RaftGroupId(1),
        offset,
        max: 32,
        filter: Filter::All,
        from_replica,
        max_bytes: None,
    };
    for id in 1..=3 {
        let mut ids = Vec::new();
        while ids.len() < 3 {
            let found = cluster
                .node(id)
                .messages()
                .pull(pull(ids.len() as u64, true), test_deadline(), test_deadline())
                .await
                .expect("served");
            ids.extend(
                found
                    .records
                    .iter()
                    .map(|record| MessageRecord::decode(record).expect("a record").message_id),
            );
        }
        assert_eq!(ids, ["m0", "m1", "m2"], "node {id}");
        let led = cluster
            .node(id)
            .messages()
            .pull(pull(0, false), test_deadline(), test_deadline())
            .await
            .expect("the leader answers");
        assert_eq!((led.found.next, led.records.len()), (3, 3), "through node {id}");
    }
    let leader = cluster.leader(RaftGroupId(1)).await;
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.stop(id).await;
    }
    let soon_over = Instant::now() + Duration::from_millis(300);
    publish(cluster.node(leader), &topic, "doubtful", soon_over).await.expect_err("no quorum");
    // The message is in this node's log, but not committed.
    let soon_over = Instant::now() + Duration::from_millis(200);
    let found = cluster
        .node(leader)
        .messages()
        .pull(pull(3, true), soon_over, test_deadline())
        .await
        .expect("served");
    assert_eq!((found.found.end, found.records.len()), (3, 0));

    // The other nodes may have elected another leader, so this node must answer only as a replica.
    let (soon_over, led) = (Instant::now() + Duration::from_secs(1), pull(0, false));
    let refused = cluster.node(leader).messages().pull(led.clone(), soon_over, soon_over).await;
    assert!(refused.is_err(), "a leader without a quorum answered: {refused:?}");
    let back = (1..=3).find(|id| *id != leader).expect("a follower");
    cluster.start_node(back).await;
    let led = cluster
        .node(leader)
        .messages()
        .pull(led, test_deadline(), test_deadline())
        .await
        .expect("a quorum is enough");
    assert!(led.records.len() >= 3, "{} of 3 messages", led.records.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_that_tells_when_it_was_made_is_found_by_the_time_of_storage() {
    let cluster = Cluster::start(1, 2).await;
    let topic = cluster.topic("orders", TopicType::Normal, 4).await;
    // An id is made before its send. A search does not find a message that was stored seconds before that time.
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    let born_ms = now.as_secs() * 1000 - 2000;
    for i in 0..40 {
        // Without an id for deduplication, the deduplication window does not know the message.
        let unknown = Publish { dedup: 0, ..message(&topic, i % 4, &format!("m{i}"), None) };
        cluster.any().messages().publish_to(vec![unknown], test_deadline()).await[0]
            .clone()
            .expect("committed");
    }
    let query = |id: &str, born_ms| MessageQuery {
        topic: topic.clone(),
        by: By::Id { id: id.to_owned(), dedup: 1, hash: 1, born_ms, half: None },
        after: None,
        limit: 10,
        from_replica: false,
    };
    for i in 0..40 {
        let id = format!("m{i}");
        let page =
            cluster.any().search().messages(query(&id, Some(born_ms)), test_deadline()).await.expect("found");
        assert_eq!((page.messages.len(), page.cut), (1, false), "{id}");
        assert_eq!(page.messages[0].place.queue.number, i % 4);
        assert_eq!(MessageRecord::peek_id(&page.messages[0].record).expect("an id").as_str(), id);
    }
    for (id, born_ms) in [("m3", None), ("m3", Some(born_ms - 3_600_000)), ("m99", Some(born_ms))] {
        let page =
            cluster.any().search().messages(query(id, born_ms), test_deadline()).await.expect("answered");
        assert_eq!((page.messages.len(), page.cut), (0, false), "{id} {born_ms:?}");
    }
    let at = cluster
        .any()
        .search()
        .messages(query("m3", Some(born_ms)), test_deadline())
        .await
        .expect("found")
        .messages
        .remove(0);
    let frame = cluster
        .any()
        .search()
        .frame_of(at.group, at.place.position, test_deadline())
        .await
        .expect("answered")
        .expect("held");
    assert_eq!((frame.leader, frame.log_time_ms), (1, at.place.stored_ms));
}
