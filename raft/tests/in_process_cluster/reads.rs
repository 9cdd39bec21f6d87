//! Reads of several queues by offset, from any node.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::catalog::{Topic, TopicType};
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::query::{Pulled, Read};
use machine::request::Filter;
use raft::node::{Node, Reading};
use store::record::MessageRecord;
use testkit::{Cluster, LOOK_EVERY, test_deadline};
use tokio::runtime::Builder;
use tokio::time::Instant;

use crate::in_process_cluster::traffic::message;

fn wanted(topic: &Topic, offsets: &[u64], max: usize, max_bytes: usize) -> Read {
    let from = (0..).zip(offsets.iter().copied()).collect();
    Read { topic: topic.id, from, max, max_bytes, filter: Filter::All }
}

async fn read(node: &Node, topic: &Topic, read: Read, wait_until: Instant) -> Vec<(u32, Pulled)> {
    node.messages().read(topic, read, Reading::Whole, (wait_until, test_deadline())).await.expect("answered")
}

/// Sends the message of an offset in a frame of its own.
async fn send(node: &Node, topic: &Topic, queue: u32, offset: u64) {
    let sent = vec![message(topic, queue, &format!("{queue}-{offset}"), None)];
    for outcome in node.messages().publish_to(sent, test_deadline()).await {
        outcome.expect("committed");
    }
}

fn count(results: &[(u32, Pulled)]) -> usize {
    results.iter().map(|(_, pulled)| pulled.records.len()).sum()
}

async fn reads_all_queues_within_the_limits(cluster: &Cluster) {
    let topic = cluster.topic("orders", TopicType::Normal, 4).await;
    for offset in 0..5 {
        for queue in 0..4 {
            send(cluster.any(), &topic, queue, offset).await;
        }
    }
    for (node, max, max_bytes, most) in [(1, 100, 1 << 20, 20), (2, 3, 1 << 20, 3), (3, 100, 1, 1)] {
        let mut offsets = [0; 4];
        while offsets != [5; 4] {
            let asked = wanted(&topic, &offsets, max, max_bytes);
            let results = read(cluster.node(node), &topic, asked, test_deadline()).await;
            assert!((1..=most).contains(&count(&results)), "{results:?}");
            for (queue, pulled) in results {
                let offset = &mut offsets[queue as usize];
                for record in &pulled.records {
                    assert_eq!(
                        MessageRecord::decode(record).unwrap().message_id,
                        format!("{queue}-{offset}")
                    );
                    *offset += 1;
                }
                assert_eq!(pulled.found.next, *offset);
            }
        }
    }
    let mut served = BTreeSet::new();
    for _ in 0..64 {
        let results = read(cluster.any(), &topic, wanted(&topic, &[0; 4], 1, 1), test_deadline()).await;
        served
            .extend(results.iter().filter(|(_, pulled)| !pulled.records.is_empty()).map(|(queue, _)| *queue));
    }
    assert_eq!(served.len(), 4, "a queue starves");

    let at_ends = wanted(&topic, &[5; 4], 100, 1 << 20);
    let idle = read(cluster.node(2), &topic, at_ends.clone(), Instant::now()).await;
    assert_eq!((idle.len(), count(&idle)), (4, 0));
    let waiting = read(cluster.node(2), &topic, at_ends, test_deadline());
    let (woken, ()) = tokio::join!(waiting, send(cluster.node(3), &topic, 3, 5));
    assert_eq!(count(&woken), 1);
    let beyond = read(cluster.node(2), &topic, wanted(&topic, &[5, 9, 5, 6], 1, 1), test_deadline()).await;
    assert!(beyond.iter().any(|(queue, pulled)| (*queue, pulled.found.end) == (1, 5)), "{beyond:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_read_serves_the_queues_of_several_broker_groups() {
    reads_all_queues_within_the_limits(&Cluster::start(3, 2).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_read_serves_several_queues_before_an_upgrade_is_complete() {
    let mut cluster = Cluster::of(3, 2);
    cluster.reads_up_to = FeatureLevel::WORK_QUEUES;
    cluster.start_all().await;
    reads_all_queues_within_the_limits(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn places_that_come_first_get_their_records_from_each_broker_group() {
    let cluster = Cluster::start(1, 2).await;
    let topic = cluster.topic("orders", TopicType::Normal, 4).await;
    for (queue, offset) in (0..4).flat_map(|queue| (0..3).map(move |offset| (queue, offset))) {
        send(cluster.any(), &topic, queue, offset).await;
    }
    let (messages, deadline) = (cluster.any().messages(), test_deadline());
    // A turn on a busy machine can leave out a broker group, or get its records from the leader.
    let mut results = Vec::new();
    while results.len() < 4 || count(&results) > 0 {
        assert!(Instant::now() < deadline, "{results:?}");
        let asked = wanted(&topic, &[1; 4], 100, 1 << 20);
        results = messages.read(&topic, asked, Reading::PlacesFirst, (deadline, deadline)).await.unwrap();
    }
    let with_groups = results.iter_mut().map(|(queue, pulled)| (topic.queues[*queue as usize], pulled));
    assert!(messages.load(with_groups.collect()).await);
    for (queue, pulled) in results {
        let ids = pulled.records.iter().map(|record| MessageRecord::decode(record).unwrap().message_id);
        assert_eq!(Vec::from_iter(ids), [1, 2].map(|offset| format!("{queue}-{offset}")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_queues_of_a_broker_group_get_equal_shares() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 3).await;
    for offset in 0..6 {
        send(cluster.any(), &topic, 0, offset).await;
        send(cluster.any(), &topic, 2, offset).await;
    }
    let results = read(cluster.any(), &topic, wanted(&topic, &[0; 3], 6, 1 << 20), test_deadline()).await;
    assert_eq!(results.iter().map(|(_, pulled)| pulled.records.len()).collect::<Vec<_>>(), [3, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_without_a_leader_serves_no_read_after_a_purge_could_have_been_answered() {
    let mut cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let other = cluster.topic("other", TopicType::Normal, 1).await;
    send(cluster.any(), &topic, 0, 0).await;
    send(cluster.any(), &other, 0, 0).await;
    let leader = cluster.leader(RaftGroupId(1)).await;
    let follower = cluster.node(leader % 3 + 1).clone();
    let first = |topic| wanted(topic, &[0], 1, 1);
    assert_eq!(count(&read(&follower, &other, first(&other), test_deadline()).await), 1);
    cluster.node(leader).topics().purge(&other, test_deadline()).await.expect("purged");
    let purged = read(&follower, &other, first(&other), Instant::now()).await;
    assert_eq!((count(&purged), purged[0].1.found.first), (0, 1));

    assert_eq!(count(&read(&follower, &topic, first(&topic), test_deadline()).await), 1);
    for id in (1..=3).filter(|id| *id != leader % 3 + 1) {
        cluster.stop(id).await;
    }
    // For all that this replica knows, the others go on without it. A purge there takes this long.
    tokio::time::sleep(raft::limits::READ_GRANT_END).await;
    let soon = Instant::now() + Duration::from_millis(300);
    let refused = follower.messages().read(&topic, first(&topic), Reading::Whole, (soon, soon)).await;
    assert!(refused.is_err(), "{refused:?}");
}

/// The follower has a runtime of its own, which runs only during its reads. So the follower hears nothing of a purge, and its next
/// read begins before it can apply one.
#[test]
fn a_follower_that_has_missed_a_purge_serves_no_purged_message() {
    let running = Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
    let halting = Builder::new_current_thread().enable_all().build().expect("a runtime");
    // The cluster is dropped within a runtime, as in the other tests.
    let _entered = running.enter();
    let mut cluster = running.block_on(Cluster::start(3, 1));
    let topic = running.block_on(cluster.topic("orders", TopicType::Normal, 1));
    running.block_on(cluster.stop(3));
    halting.block_on(async {
        cluster.start_node(3).await;
        cluster.node(3).ready(test_deadline()).await.expect("a leader for each group");
    });
    let (other, follower) = (cluster.node(1), cluster.node(3));
    // Several rounds, because a slow purge outlasts a grant even without a wait.
    for offset in 0..8 {
        let asked = || wanted(&topic, &[offset], 1, 1);
        running.block_on(send(other, &topic, 0, offset));
        halting.block_on(async {
            let deadline = test_deadline();
            let own = || {
                follower.messages().read(&topic, asked(), Reading::FromReplica, (Instant::now(), deadline))
            };
            while count(&own().await.expect("answered")) == 0 {
                assert!(Instant::now() < deadline, "the follower lacks offset {offset}");
                tokio::time::sleep(LOOK_EVERY).await;
            }
            // The next read gets a new grant.
            tokio::time::sleep(raft::limits::READ_GRANT_END).await;
            assert_eq!(count(&read(follower, &topic, asked(), test_deadline()).await), 1);
        });
        running.block_on(async { other.topics().purge(&topic, test_deadline()).await }).expect("purged");
        let purged = halting.block_on(read(follower, &topic, asked(), Instant::now()));
        assert_eq!((count(&purged), purged[0].1.found.first), (0, offset + 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_records_of_a_large_send_lie_in_the_log_by_queue() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 4).await;
    let sent = (0..1_000).map(|number| message(&topic, number % 4, &format!("message {number}"), None));
    let results = cluster.any().messages().publish_to(sent.collect(), test_deadline()).await;
    assert!(
        results.into_iter().map(|it| it.unwrap().offset().unwrap().0).eq((0..1_000).map(|number| number / 4))
    );
    let mut results =
        read(cluster.any(), &topic, wanted(&topic, &[0; 4], 1_000, 1 << 20), test_deadline()).await;
    results.sort_by_key(|(queue, _)| *queue);
    assert_eq!(count(&results), 1_000);
    assert!(results.iter().flat_map(|(_, pulled)| &pulled.found.places).is_sorted_by_key(|it| it.position));
}
