//! Changes of the voters while messages are sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use machine::catalog::{StartFrom, TopicType};
use machine::names::{NodeId, RaftGroupId};
use machine::request::{Rejection, RequestError};
use raft::node::{ClusterStatus, Node};
use raft::repair::{Repair, RepairError};
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::{MostVoters, drain, message, publish};

const GROUP: RaftGroupId = RaftGroupId(1);

/// Repeats the change until it is done. A step fails during an election, and while the leader does not reach the node yet.
async fn change(node: &Node, of: u64, votes: bool) -> Vec<u64> {
    let deadline = test_deadline();
    loop {
        let step = Instant::now() + Duration::from_secs(2);
        let change = node.cluster().change_voters(GROUP, NodeId(of), votes, step).await;
        match change {
            Ok(change) if change.done => return change.voters.iter().map(|id| id.0).collect(),
            unfinished => assert!(Instant::now() < deadline, "node {of}: {unfinished:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn refusal<T: std::fmt::Debug>(result: Result<T, RequestError>) -> String {
    match result {
        Err(RequestError::Rejected(Rejection::Invalid(why))) => why.to_string(),
        other => panic!("not refused: {other:?}"),
    }
}

async fn voters_seen(node: &Node) -> Vec<u64> {
    let status = node.reports().status().await;
    let group = status.groups.iter().find(|group| group.group == GROUP).expect("the group");
    group.voters.iter().map(|id| id.0).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_come_and_go_under_load_and_nothing_acknowledged_is_lost() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Fifo, 1).await;
    let consumer = cluster.consumer("workers", true).await;
    let ended = Arc::new(AtomicBool::new(false));
    let (node, topic_, ended_) = (cluster.node(2).clone(), topic.clone(), ended.clone());
    let sender = tokio::spawn(async move {
        let mut ids = Vec::new();
        while !ended_.load(Ordering::Relaxed) {
            let id = format!("m{}", ids.len());
            let sent =
                node.messages().publish_to(vec![message(&topic_, 0, &id, Some("g"))], test_deadline()).await;
            sent[0].clone().expect("no error reaches the sender");
            ids.push(id);
        }
        ids
    });
    for round in 0..3 {
        let leader = cluster.leader(GROUP).await;
        // Includes the leader's own vote, requested through the leader and through another node.
        let through = cluster.node(1 + (leader + round) % 3);
        let left = change(through, leader, false).await;
        assert_eq!(left, (1..=3).filter(|id| *id != leader).collect::<Vec<_>>());
        assert_eq!(voters_seen(cluster.any()).await, left);
        let again = change(cluster.node(leader), leader, false).await;
        assert_eq!(again, left, "a repeated change had an effect");
        assert_ne!(cluster.node(left[0]).leader_of(GROUP), Some(NodeId(leader)), "it leads without a vote");
        assert_eq!(change(cluster.any(), leader, true).await, [1, 2, 3]);
    }
    ended.store(true, Ordering::Relaxed);
    let sent = sender.await.expect("no panic");
    assert!(sent.len() > 10, "only {} messages were sent", sent.len());
    let ids = drain(cluster.node(3), &topic, &consumer, sent.len()).await;
    assert_eq!(ids, sent, "messages of a message group are out of order");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_has_no_vote_counts_for_nothing_until_it_has_everything() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let send = async |cluster: &Cluster, id: &str, within: Duration| {
        let sent = cluster
            .node(1)
            .messages()
            .publish_to(vec![message(&topic, 0, id, None)], Instant::now() + within)
            .await;
        sent[0].clone()
    };
    let long = Duration::from_secs(30);
    assert_eq!(change(cluster.node(1), 3, false).await, [1, 2]);

    // Without a vote, node 3 is not needed for a quorum.
    cluster.stop(3).await;
    for number in 0..20 {
        send(&cluster, &format!("without3-{number}"), long).await.expect("two of two voters are there");
    }
    let gone =
        refusal(cluster.node(1).cluster().change_voters(GROUP, NodeId(3), true, test_deadline()).await);
    assert!(gone.contains("node 3 does not answer"), "{gone}");
    cluster.start_node(3).await;
    assert_eq!(change(cluster.node(2), 3, true).await, [1, 2, 3]);
    let replica = cluster.node(3).reports().status().await;
    let group = replica.groups.iter().find(|group| group.group == GROUP).expect("the group");
    let own = group.replicas.iter().find(|replica| replica.node == NodeId(3)).expect("its replica");
    assert!(own.last_index >= 20, "it votes with a log that ends at {}", own.last_index);

    // With two voters and a learner, both voters are needed.
    assert_eq!(change(cluster.node(1), 3, false).await, [1, 2]);
    cluster.stop(2).await;
    let refused =
        refusal(cluster.node(1).cluster().change_voters(GROUP, NodeId(1), false, test_deadline()).await);
    assert!(refused.contains("would have 1 voters without node 1, of which 0 answer"), "{refused}");
    let lonely = send(&cluster, "lonely", Duration::from_millis(1500)).await;
    assert!(lonely.is_err(), "a node without a vote made a quorum: {lonely:?}");
    cluster.start_node(2).await;
    send(&cluster, "lonely", long).await.expect("the quorum is back");

    assert_eq!(change(cluster.node(1), 2, false).await, [1]);
    let last =
        refusal(cluster.node(2).cluster().change_voters(GROUP, NodeId(1), false, test_deadline()).await);
    assert!(last.contains("node 1 is the only voter of g1"), "{last}");
    send(&cluster, "alone", long).await.expect("one of one");
    let nobody =
        refusal(cluster.node(1).cluster().change_voters(GROUP, NodeId(7), true, test_deadline()).await);
    assert!(nobody.contains("no replica at node 7"), "{nobody}");
}

/// Adds a broker group on nodes 1, 2 and 3.
async fn placed(cluster: &Cluster) -> RaftGroupId {
    let nodes = [1, 2, 3].map(NodeId).to_vec();
    let added = cluster.node(1).cluster().add_groups(1, Some(nodes), test_deadline()).await;
    added.expect("a broker group with a leader")[0]
}

/// Removes a node, and waits until the status fits. A step fails during an election, and can be repeated.
async fn remove(cluster: &Cluster, node: u64, fits: impl Fn(&ClusterStatus) -> bool) {
    let deadline = test_deadline();
    loop {
        let removal = cluster.node(1).cluster().remove_node(NodeId(node), test_deadline()).await;
        let status = cluster.node(1).reports().status().await;
        assert!(status.leaders_chosen, "leaderships may move to a node that is being removed");
        if fits(&status) && removal.as_ref().is_ok_and(|removal| removal.done) {
            return;
        }
        assert!(Instant::now() < deadline, "{removal:?}: {:?}", status.groups);
    }
}

/// Whether a placed broker group is on these nodes, and all of them vote.
fn is_on(status: &ClusterStatus, group: RaftGroupId, nodes: &[u64]) -> bool {
    let nodes: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
    let found = status.groups.iter().find(|status| status.group == group).expect("the group");
    found.voters == nodes && found.placed.as_ref() == Some(&nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_a_broker_group_refuses_takes_no_vote_in_meta() {
    let mut cluster = Cluster::start(3, 1).await;
    let deadline = test_deadline();
    // Then `meta` can lose node 2 while node 3 is down, but the broker group cannot.
    loop {
        let change =
            cluster.node(1).cluster().change_voters(RaftGroupId::META, NodeId(3), false, deadline).await;
        if change.as_ref().is_ok_and(|change| change.done) {
            break;
        }
        assert!(Instant::now() < deadline, "{change:?}");
    }
    cluster.stop(3).await;
    let deadline = test_deadline();
    let refused = loop {
        // A step fails during an election, and can be repeated.
        let removal = cluster.node(1).cluster().remove_node(NodeId(2), test_deadline()).await;
        if matches!(removal, Err(RequestError::Rejected(Rejection::Invalid(_)))) {
            break refusal(removal);
        }
        assert!(Instant::now() < deadline, "{removal:?}");
    };
    assert!(refused.contains("g1 would have 2 voters without node 2"), "{refused}");
    let status = cluster.node(1).reports().status().await;
    let meta = status.groups.iter().find(|group| group.group == RaftGroupId::META).expect("meta");
    assert_eq!(meta.voters, [NodeId(1), NodeId(2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_without_space_for_the_only_replica_says_so_and_takes_no_vote() {
    const SEGMENT_BYTES: u64 = 16 << 20;
    let cluster = Cluster::of(3, 1);
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let mut options = cluster.options(id);
        options.tuning.segment_bytes = SEGMENT_BYTES;
        if id != 3 {
            // Each log reserves two segments, so a third log does not fit.
            (options.tuning.disk.quota_bytes, options.tuning.disk.spare_bytes) = (6 * SEGMENT_BYTES, 0);
        }
        nodes.push(Node::start(options).await.expect("the node starts"));
    }
    let deadline = test_deadline();
    for node in &nodes {
        node.ready(deadline).await.expect("a leader for each group");
    }
    let node = &nodes[0];
    node.cluster().add_groups(1, Some(vec![NodeId(3)]), deadline).await.expect("a broker group");
    let (refused, status) = loop {
        let status = node.reports().status().await;
        let mut disks = status.disks.iter().filter(|(id, disk)| *id != NodeId(3) && disk.total_bytes > 0);
        let is_measured =
            disks.clone().count() == 2 && disks.all(|(_, disk)| disk.free_bytes < 2 * SEGMENT_BYTES);
        // A step fails during an election, and can be repeated.
        if is_measured
            && let removal @ (Ok(_) | Err(RequestError::Rejected(_))) =
                node.cluster().remove_node(NodeId(3), deadline).await
        {
            break (refusal(removal), node.reports().status().await);
        }
        assert!(Instant::now() < deadline, "{status:?}");
    };
    assert!(refused.contains("MiB of free space"), "{refused}");
    assert!(status.groups.iter().all(|group| group.voters.contains(&NodeId(3))), "{:?}", status.groups);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_of_a_removed_node_moves_to_a_free_one() {
    let mut cluster = Cluster::start(4, 1).await;
    let group = placed(&cluster).await;
    cluster.stop(3).await;
    let most = MostVoters::watch(cluster.node(1), group);
    remove(&cluster, 3, |status| is_on(status, group, &[1, 2, 4])).await;
    assert_eq!(most.end().await, 3, "with the vote of node 3, three of four nodes had to run");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_waits_for_a_founder_that_the_quorum_needs() {
    let mut cluster = Cluster::start(5, 1).await;
    let founders = [3, 4, 5].map(NodeId);
    let added = cluster.node(1).cluster().add_groups(1, Some(founders.to_vec()), test_deadline()).await;
    let group = added.expect("a broker group with a leader")[0];
    for id in [3, 4, 5] {
        cluster.until("it has the first entries", id, group, |replica| replica.applied_index > 0).await;
    }
    let leader = cluster.node(3).leader_of(group).unwrap_or(NodeId(3));
    let followers: Vec<u64> = founders.iter().filter(|id| **id != leader).map(|id| id.0).collect();
    let (slow, gone) = (followers[0], followers[1]);

    // This founder gets the data of a node that stopped before it used its ticket.
    cluster.stop(slow).await;
    std::fs::remove_dir_all(cluster.group_dir(slow, group)).expect("removed");
    let file = cluster.options(slow).data.join("node.json");
    let mut identity: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&file).expect("read")).expect("JSON");
    identity["tickets"] = serde_json::json!({ group.0.to_string(): [3, 4, 5] });
    std::fs::write(&file, identity.to_string()).expect("written");

    // The leader keeps its lease for a moment, so the broker group does not count as lost yet.
    cluster.stop(gone).await;
    let step = || Instant::now() + Duration::from_secs(2);
    let early = cluster.node(1).cluster().move_replica(group, NodeId(gone), NodeId(1), step()).await;
    assert_eq!(cluster.node(1).catalog().placements[&group], founders.into(), "{early:?}");

    cluster.start_node(slow).await;
    let deadline = test_deadline();
    loop {
        match cluster.node(1).cluster().move_replica(group, NodeId(gone), NodeId(1), step()).await {
            Ok(progress) if progress.done => break,
            unfinished => assert!(Instant::now() < deadline, "{unfinished:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_voters_is_replaced_when_it_is_removed() {
    let mut cluster = Cluster::start(4, 1).await;
    let group = placed(&cluster).await;
    // No node is free.
    cluster.stop(4).await;
    remove(&cluster, 3, |status| is_on(status, group, &[1, 2])).await;
    cluster.start_node(4).await;
    assert_eq!(change(cluster.node(1), 4, false).await, [1, 2]);
    let is_replaced = |status: &ClusterStatus| {
        let pair = [1, 4].map(NodeId);
        is_on(status, group, &[1, 4]) && status.groups.iter().all(|group| group.voters == pair)
    };
    remove(&cluster, 2, is_replaced).await;
}

/// Repeats a call while a request of a peer still uses the data of the stopped node.
async fn unlocked<T>(mut call: impl FnMut() -> Result<T, RepairError>) -> Result<T, RepairError> {
    let deadline = test_deadline();
    loop {
        match call() {
            Err(error) if error.to_string().contains("in use") && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            result => return result,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_of_two_voters_can_continue_when_the_other_one_has_lost_its_disk() {
    let mut cluster = Cluster::start(2, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    publish(cluster.node(1), &topic, "before", test_deadline()).await.expect("committed");
    for id in [2, 1] {
        cluster.stop(id).await;
    }
    std::fs::remove_dir_all(cluster.options(1).data).expect("its disk is lost");

    let data = cluster.options(2).data;
    let repair = unlocked(|| Repair::begin(&data, NodeId(2))).await.expect("the node does not run");
    let nothing = unlocked(|| repair.continue_without(NodeId(3))).await;
    assert_eq!(nothing.expect("no error"), [], "node 3 has no vote");
    let is_only = || [RaftGroupId::META, GROUP].map(|group| repair.look(group, |_| ()).is_only);
    assert_eq!(is_only(), [false, false]);
    assert_eq!(repair.continue_without(NodeId(1)).expect("changed"), [RaftGroupId::META, GROUP]);
    assert_eq!(is_only(), [true, true], "a repair would discard the replica of the only voter");
    assert_eq!(repair.continue_without(NodeId(1)).expect("again"), [], "a repeated change had an effect");
    drop(repair);
    cluster.start_node(2).await;
    cluster.node(2).ready(test_deadline()).await.expect("it leads alone");
    publish(cluster.node(2), &topic, "alone", test_deadline()).await.expect("one of one");

    // The other node gets all data, and its vote again.
    cluster.start_node(1).await;
    assert_eq!(change(cluster.node(2), 1, true).await, [1, 2]);
    let mut ids = drain(cluster.node(1), &topic, &consumer, 2).await;
    ids.sort();
    assert_eq!(ids, ["alone", "before"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_voters_cannot_continue_alone() {
    let mut cluster = Cluster::start(3, 1).await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    let data = cluster.options(2).data;
    let repair = unlocked(|| Repair::begin(&data, NodeId(2))).await.expect("the node does not run");
    let refused = unlocked(|| repair.continue_without(NodeId(1))).await;
    let refused = refused.expect_err("node 3 may have more entries").to_string();
    assert!(refused.contains("its voters are nodes 1, 2, 3, not 2 and 1"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_does_not_discard_the_only_replica_of_a_group() {
    let mut cluster = Cluster::start(3, 1).await;
    let added = cluster.node(3).cluster().add_groups(1, Some(vec![NodeId(3)]), test_deadline()).await;
    let group = added.expect("a broker group with a leader")[0];
    cluster.stop(3).await;
    let data = cluster.options(3).data;
    let repair = unlocked(|| Repair::begin(&data, NodeId(3))).await.expect("the node does not run");
    let refused = repair.rejoin(&[GROUP, group]).expect_err("no other node has the data").to_string();
    assert!(refused.contains("node 3 has the only replica of g2"), "{refused}");
    let is_only = [GROUP, group].map(|group| repair.look(group, |_| ()).is_only);
    assert_eq!(is_only, [false, true]);
    repair.rejoin(&[GROUP]).expect("nodes 1 and 2 have the data");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_believes_the_voters_of_a_group_rather_than_an_outdated_placement() {
    let mut cluster = Cluster::start(3, 1).await;
    let added = cluster.node(3).cluster().add_groups(1, Some(vec![NodeId(3)]), test_deadline()).await;
    let group = added.expect("a broker group with a leader")[0];
    cluster.stop(3).await;
    let data = cluster.options(3).data;
    let repair = unlocked(|| Repair::begin(&data, NodeId(3))).await.expect("the node does not run");
    repair.check_others(&[group]).expect_err("g2 is placed on node 3 alone");
    // The replica of g1 stands for one of g2 that got two more voters just before a crash.
    std::fs::rename(data.join("groups/g2"), data.join("earlier")).expect("moved");
    std::fs::rename(data.join("groups/g1"), data.join("groups/g2")).expect("moved");
    drop(repair);
    let repair = unlocked(|| Repair::begin(&data, NodeId(3))).await.expect("the node does not run");
    repair.check_others(&[group]).expect("its log names three voters");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_knows_that_a_node_whose_log_is_lost_may_be_the_only_voter() {
    let mut cluster = Cluster::start(1, 1).await;
    cluster.stop(1).await;
    let data = cluster.options(1).data;
    let repair = unlocked(|| Repair::begin(&data, NodeId(1))).await.expect("the node does not run");
    let intact = repair.look(GROUP, |_| ());
    assert!(intact.is_only && !intact.may_be_only, "{intact:?}");
    for entry in std::fs::read_dir(data.join("groups/g1/log")).expect("a log") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "log") {
            std::fs::remove_file(path).expect("removed");
        }
    }
    let damaged = repair.look(GROUP, |_| ());
    assert!(!damaged.is_only && damaged.may_be_only, "{damaged:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_moves_no_cursor_while_one_broker_group_has_no_quorum() {
    let mut cluster = Cluster::start(3, 2).await;
    let topic = cluster.topic("orders", TopicType::Normal, 2).await;
    let consumer = cluster.consumer("workers", false).await;
    let lost = topic.queues.iter().position(|group| *group == GROUP).expect("a queue in g1") as u32;
    let led = topic.queues.iter().position(|group| *group != GROUP).expect("a queue in g2") as u32;
    assert_eq!(change(cluster.node(1), 3, false).await, [1, 2]);
    cluster.stop(2).await;

    let node = cluster.node(1);
    let soon = || Instant::now() + testkit::STEADY_ELECTION_TIMEOUT;
    // A leader answers until its lease ends.
    let deadline = test_deadline();
    while node.offsets().cursor(&topic, lost, None, soon()).await.is_ok() {
        assert!(Instant::now() < deadline, "g1 answers without a quorum");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    node.offsets().reset(&consumer, &topic, StartFrom::Last, soon()).await.expect_err("g1 has no quorum");
    let place = node.offsets().cursor(&topic, led, Some(consumer.id), test_deadline()).await;
    assert!(!place.expect("g2 has a quorum").begun, "the reset is half done");
}

async fn term_seen(node: &Node) -> u64 {
    let status = node.reports().status().await;
    status.groups.iter().find(|group| group.group == GROUP).expect("the group").term
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_node_that_has_just_lost_its_vote_ends() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let (node, deadline) = (cluster.node(1), test_deadline());
    let send = async |id: String| {
        let sent = node.messages().publish_to(vec![message(&topic, 0, &id, None)], test_deadline()).await;
        sent[0].clone().expect("no error reaches the sender");
    };
    let senders = (0..4).map(async |sender| {
        for number in 0..u32::MAX {
            send(format!("m{sender}-{number}")).await;
        }
    });
    let race = async {
        change(node, 3, false).await;
        loop {
            assert!(Instant::now() < deadline, "no transfer has waited for entries");
            change(node, 2, true).await;
            node.cluster().transfer_leader(GROUP, Some(NodeId(1)), deadline).await.expect("transferred");
            let term = term_seen(node).await;
            // The transfer pauses here if node 2 lacks an entry. Otherwise it begins a new term, and the race is repeated.
            let mut transfer = node.cluster().transfer_leader(GROUP, Some(NodeId(2)), deadline);
            let is_paused = futures::poll!(&mut transfer).is_pending();
            assert_eq!(change(node, 2, false).await, [1]);
            if !is_paused || term_seen(node).await != term {
                continue;
            }
            let next_term = cluster.until("a later term", 1, GROUP, |replica| replica.term > term);
            tokio::select! {
                ended = transfer => assert!(ended.is_err(), "a node without a vote leads"),
                _ = next_term => return,
            }
        }
    };
    tokio::select! {
        () = race => {}
        _ = futures::future::join_all(senders) => unreachable!("the senders never end"),
    }
    send("last".to_owned()).await;
}
