//! Leaders that stop, and nodes that restart.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::catalog::{ConsumerGroup, Topic, TopicType};
use machine::names::{NodeId, QueueKey, RaftGroupId};
use machine::request::{DeadLettersWanted, ResendResult};
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::{drain, message, receive};

const LOOK_EVERY: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Fifo, 2).await;
    let consumer = cluster.consumer("workers", true).await;
    let mut sent = Vec::new();
    for round in 0..4u64 {
        // The restarted node may not have heard from the leader yet.
        cluster.any().ready(test_deadline()).await.expect("leaders");
        let leader = NodeId(cluster.leader(RaftGroupId(1)).await);
        let from =
            cluster.nodes.iter().flatten().find(|node| node.id() != leader).expect("a follower").clone();
        let topic_ = topic.clone();
        let sender = tokio::spawn(async move {
            let mut ids = Vec::new();
            for i in 0..25 {
                let id = format!("r{round}m{i}");
                from.messages().publish_to(vec![message(&topic_, 0, &id, Some("g"))], test_deadline()).await
                    [0]
                .clone()
                .expect("no error reaches the sender");
                ids.push(id);
            }
            ids
        });
        match round % 2 {
            0 => {
                cluster.stop(leader.0).await;
                sent.extend(sender.await.expect("no panic"));
                cluster.start_node(leader.0).await;
            }
            _ => {
                let next = cluster
                    .any()
                    .cluster()
                    .transfer_leader(RaftGroupId(1), None, test_deadline())
                    .await
                    .expect("transferred");
                assert_ne!(next, leader);
                sent.extend(sender.await.expect("no panic"));
            }
        }
    }
    let ids = drain(cluster.node(2), &topic, &consumer, sent.len()).await;
    assert_eq!(ids, sent, "messages of a message group are out of order");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaderships_return_to_restarted_nodes_without_an_error() {
    let mut cluster = Cluster::start(3, 3).await;
    let topic = cluster.topic("orders", TopicType::Normal, 3).await;
    cluster.tuning.balance_leaders_after = Duration::from_millis(100);
    for id in 1..=3 {
        cluster.stop(id).await;
        cluster.start_node(id).await;
        cluster.node(id).ready(test_deadline()).await.expect("leaders");
    }
    // The last node to restart leads nothing. No election would change that while all nodes run.
    let deadline = test_deadline();
    for round in 0.. {
        let messages = (0..3).map(|queue| message(&topic, queue, &format!("{round}-{queue}"), None));
        for sent in cluster.node(1).messages().publish_to(messages.collect(), test_deadline()).await {
            sent.expect("no error reaches the sender");
        }
        let status = cluster.node(1).reports().status().await;
        let brokers = status.groups.iter().filter(|it| it.group != RaftGroupId::META);
        let leaders: BTreeSet<NodeId> = brokers.filter_map(|it| it.leader).collect();
        if leaders.len() == 3 {
            break;
        }
        assert!(Instant::now() < deadline, "not every node leads a broker group: {status:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_has_lost_its_quorum_is_not_told_as_a_leader() {
    let mut cluster = Cluster::start(3, 1).await;
    let leader = NodeId(cluster.leader(RaftGroupId(1)).await);
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader.0).collect();
    for id in &others {
        cluster.stop(*id).await;
    }
    let told = async |cluster: &Cluster| {
        let status = cluster.node(leader.0).reports().status().await;
        status.groups.into_iter().find(|it| it.group == RaftGroupId(1)).expect("the group").leader
    };
    let deadline = test_deadline();
    while let Some(id) = told(&cluster).await {
        assert!(Instant::now() < deadline, "{id} counts as leader without a quorum");
        tokio::time::sleep(LOOK_EVERY).await;
    }
    for id in others {
        cluster.start_node(id).await;
    }
    while told(&cluster).await.is_none() {
        assert!(Instant::now() < deadline, "no leader, although all nodes are back");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_is_there_after_a_restart_of_everything() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    for i in 0..10 {
        let sent = cluster
            .any()
            .messages()
            .publish_to(vec![message(&topic, 0, &format!("m{i}"), None)], test_deadline())
            .await;
        sent[0].clone().expect("committed");
    }
    drain(cluster.node(1), &topic, &consumer, 4).await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.start_node(id).await;
    }
    cluster.node(1).ready(test_deadline()).await.expect("leaders");
    let states =
        cluster.node(1).offsets().cursors(&topic, Some(consumer.id), test_deadline()).await.expect("states");
    assert_eq!(states[0].state.end, 10);
    let again =
        cluster.any().messages().publish_to(vec![message(&topic, 0, "m3", None)], test_deadline()).await;
    assert!(again[0].clone().expect("answered").duplicate, "the deduplication window was lost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_go_back_once_while_the_leader_leaves() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 2).await;
    let consumer = cluster.consumer("workers", false).await;
    let sent: Vec<String> = (0..200).map(|number| format!("m{number}")).collect();
    let messages = sent.iter().enumerate().map(|(at, id)| message(&topic, at as u32 % 2, id, None));
    for published in cluster.node(1).messages().publish_to(messages.collect(), test_deadline()).await {
        published.expect("committed");
    }
    let graves = QueueKey { topic: consumer.dead_letters, number: 0 };
    let mut buried = 0;
    while buried < sent.len() {
        let request = receive(&topic, &consumer, RaftGroupId(1), 1_000 + buried as u64);
        for delivered in cluster
            .node(2)
            .messages()
            .receive(request, test_deadline(), test_deadline())
            .await
            .expect("a batch")
        {
            cluster
                .node(2)
                .messages()
                .dead_letter(delivered.receipt, graves, test_deadline())
                .await
                .expect("a dead letter");
            buried += 1;
        }
    }

    let leader = NodeId(cluster.leader(RaftGroupId(1)).await);
    let from = cluster.nodes.iter().flatten().find(|node| node.id() != leader).expect("a follower").clone();
    let resending = tokio::spawn(async move {
        let mut results = Vec::new();
        for first in (0..200u64).step_by(10) {
            let offsets: Vec<u64> = (first..first + 10).collect();
            // Each request is repeated, as if the first answer had been lost.
            for _ in 0..2 {
                let resent = from
                    .search()
                    .resend_dead_letters(RaftGroupId(1), graves, &offsets, test_deadline())
                    .await;
                results.extend(resent.expect("no error reaches the sender"));
            }
        }
        results
    });
    cluster.stop(leader.0).await;
    let results = resending.await.expect("no panic");
    cluster.start_node(leader.0).await;
    let resent = results.iter().filter(|result| matches!(result, ResendResult::Resent { .. })).count();
    let already = results.iter().filter(|result| matches!(result, ResendResult::Already { .. })).count();
    // If an election leaves the outcome of a command unknown, it is repeated. Then even its first answer is "already".
    assert_eq!((resent + already, already >= 200), (400, true), "{resent} resent, {already} already");

    let mut ids = drain(cluster.any(), &topic, &consumer, sent.len()).await;
    ids.sort();
    let mut wanted = sent.clone();
    wanted.sort();
    assert_eq!(ids, wanted, "each message once");
    cluster.any().ready(test_deadline()).await.expect("leaders");
    let states =
        cluster.any().offsets().cursors(&topic, Some(consumer.id), test_deadline()).await.expect("states");
    assert_eq!(states.iter().map(|place| place.state.end).sum::<u64>(), 400, "a message was sent back twice");
    let wanted =
        DeadLettersWanted { group: RaftGroupId(1), queue: graves, from: 0, max: 1_000, with_records: true };
    let letters = cluster.any().search().dead_letters(&wanted, test_deadline()).await.expect("dead letters");
    assert_eq!(letters.len(), 200);
    assert!(letters.iter().all(|letter| letter.resent.is_some() && letter.attempts == 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_replica_names_no_leader_that_is_down() {
    let mut cluster = Cluster::start(3, 1).await;
    let added = cluster.node(3).cluster().add_groups(1, Some(vec![NodeId(3)]), test_deadline()).await;
    let group = added.expect("a broker group with a leader")[0];
    let until_known = async |node: &raft::node::Node, leader: Option<NodeId>| {
        let deadline = test_deadline();
        while (node.leader_of(group), node.seems_led(group)) != (leader, leader.is_some()) {
            assert!(Instant::now() < deadline, "the known leader is not {leader:?}");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    until_known(cluster.node(1), Some(NodeId(3))).await;
    cluster.stop(3).await;
    until_known(cluster.node(1), None).await;
    cluster.start_node(3).await;
    until_known(cluster.node(1), Some(NodeId(3))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_follower_of_a_leader_without_a_quorum_reports_no_leader_and_is_not_ready() {
    let mut cluster = Cluster::start(5, 1).await;
    let group = RaftGroupId(1);
    let leader = cluster.leader(group).await;
    let follower = leader % 5 + 1;
    let until_led_is = async |node: &raft::node::Node, wanted: bool| {
        let deadline = test_deadline();
        loop {
            let metrics = node.reports().metrics().await;
            if metrics.groups.iter().any(|it| it.group == group && it.is_led == wanted) {
                break;
            }
            assert!(Instant::now() < deadline, "the metric does not become {wanted}");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    until_led_is(cluster.node(follower), true).await;
    for id in (1..=5).filter(|id| *id != leader && *id != follower) {
        cluster.stop(id).await;
    }
    until_led_is(cluster.node(follower), false).await;
    let deadline = test_deadline();
    while cluster.node(follower).ready(Instant::now()).await.is_ok() {
        assert!(Instant::now() < deadline, "the follower stays ready");
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let third = follower % 5 + 1;
    cluster.start_node(third).await;
    cluster.node(follower).ready(test_deadline()).await.expect("three of five nodes are a quorum");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_group_without_a_leader_completes_deletions_later() {
    let mut cluster = Cluster::start(3, 1).await;
    let added = cluster.node(3).cluster().add_groups(1, Some(vec![NodeId(3)]), test_deadline()).await;
    let group = added.expect("a broker group with a leader")[0];
    let orders = cluster.topic("orders", TopicType::Normal, 2).await;
    let doomed = cluster.topic("doomed", TopicType::Normal, 2).await;
    let (gone, stays) = (cluster.consumer("gone", false).await, cluster.consumer("stays", false).await);
    let here = |topic: &Topic| topic.queues_of(group).next().expect("each broker group has a queue");
    for topic in [&orders, &doomed] {
        let sent = vec![message(topic, here(topic).number, "m", None)];
        cluster.node(3).messages().publish_to(sent, test_deadline()).await[0].clone().expect("committed");
    }
    for (consumer, attempt) in [(&gone, 1), (&stays, 2)] {
        let request = receive(&orders, consumer, group, attempt);
        let batch = cluster.node(3).messages().receive(request, test_deadline(), test_deadline()).await;
        assert_eq!(batch.expect("a batch").len(), 1);
    }

    cluster.stop(3).await;
    let topics = cluster.node(1).topics();
    // Each waits a while for the leader.
    let deletions =
        tokio::join!(topics.delete_group("gone", test_deadline()), topics.delete("doomed", test_deadline()));
    assert_eq!(deletions, (Ok(()), Ok(raft::node::Deletion::Deleted)), "the catalog still has them");
    cluster.start_node(3).await;
    cluster.node(3).ready(test_deadline()).await.expect("leaders");

    let place = async |topic: &Topic, consumer: &ConsumerGroup| {
        let offsets = cluster.node(3).offsets();
        offsets.cursor_in(group, here(topic), Some(consumer.id), test_deadline()).await.expect("answered")
    };
    let deadline = test_deadline();
    while place(&orders, &gone).await.begun || place(&doomed, &stays).await.state.end > 0 {
        assert!(Instant::now() < deadline, "the broker group still has rows of what was deleted");
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let left = place(&orders, &stays).await;
    assert_eq!((left.begun, left.state.end, left.state.unsettled), (true, 1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_while_it_opens_new_replicas_stops_them_too() {
    const ADDED: u32 = 8;
    let mut cluster = Cluster::start(1, 1).await;
    let mut catalog = cluster.node(1).catalog_changes();
    // The node opens the replicas one after the other, as soon as its catalog lists them.
    tokio::select! {
        biased;
        _ = catalog.wait_for(|catalog| catalog.last_group() > ADDED) => {}
        added = cluster.node(1).cluster().add_groups(ADDED, None, test_deadline()) => drop(added.expect("added")),
    }
    // A replica that still runs keeps its files open, and this call fails.
    cluster.stop(1).await;
    cluster.start_all().await;
    assert_eq!(cluster.node(1).catalog().last_group(), 1 + ADDED);
}
