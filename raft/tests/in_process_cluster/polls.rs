//! The work for a message does not grow with the waiting polls, and no poll sleeps beside a message that it could get.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::catalog::{ConsumerGroup, Topic, TopicType};
use machine::limits::RECEIVE_SCAN_MAX;
use machine::names::RaftGroupId;
use machine::request::{BatchSize, Delivered, Filter, Isolation, Publish, Receive, TopicRules};
use machine::settings::{GroupChange, TopicSettings};
use raft::node::Node;
use store::record::MessageRecord;
use testkit::{Cluster, test_deadline};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout_at};

use crate::in_process_cluster::traffic::{id_of, message, publish, receive};

const GROUP: RaftGroupId = RaftGroupId(1);
const IDLE: u64 = 100;
/// For one message. A look by each idle poll is far above it.
const LOOKS_MAX: u64 = 25;

/// One node, and a consumer group with a cursor in the only queue of a topic.
struct Rig {
    cluster: Cluster,
    topic: Topic,
    consumer: ConsumerGroup,
    /// Each poll ends with its attempt and its messages.
    polls: JoinSet<(u64, Vec<Delivered>)>,
}

/// No test may pass by the last look of a poll.
fn never() -> Instant {
    test_deadline() + Duration::from_secs(3600)
}

impl Rig {
    async fn start(fifo: bool) -> Rig {
        let cluster = Cluster::start(1, 1).await;
        let topic = cluster.topic("orders", if fifo { TopicType::Fifo } else { TopicType::Normal }, 1).await;
        let consumer = cluster.consumer("workers", fifo).await;
        let rig = Rig { cluster, topic, consumer, polls: JoinSet::new() };
        assert!(rig.take(rig.one(u64::MAX)).await.is_empty());
        rig
    }

    fn node(&self) -> &Node {
        self.cluster.any()
    }

    fn looks(&self) -> u64 {
        self.node().messages().poll_counts().looks
    }

    /// A receive of one message, by a client of its own.
    fn one(&self, attempt: u64) -> Receive {
        Receive { max: 1, client: attempt, ..receive(&self.topic, &self.consumer, GROUP, attempt) }
    }

    async fn take(&self, request: Receive) -> Vec<Delivered> {
        self.node().messages().receive(request, Instant::now(), test_deadline()).await.expect("a batch")
    }

    async fn send(&self, messages: Vec<Publish>) {
        for sent in self.node().messages().publish_to(messages, test_deadline()).await {
            sent.expect("committed");
        }
    }

    async fn send_ids(&self, ids: &[&str]) {
        self.send(ids.iter().map(|id| message(&self.topic, 0, id, None)).collect()).await;
    }

    async fn acknowledge(&self, delivered: &Delivered) {
        let mut results = self.node().messages().acknowledge(vec![delivered.receipt], test_deadline()).await;
        results.remove(0).expect("the lease is live");
    }

    /// Starts a task, and returns when its poll has looked. On one thread, that poll is then in its line.
    async fn spawn(
        &mut self,
        poll: impl Future<Output = (u64, Vec<Delivered>)> + Send + 'static,
    ) -> AbortHandle {
        let looks = self.looks();
        let handle = self.polls.spawn(poll);
        while self.looks() == looks {
            tokio::task::yield_now().await;
        }
        handle
    }

    async fn wait(&mut self, request: Receive) -> AbortHandle {
        let node = self.node().clone();
        let attempt = request.attempt;
        self.spawn(async move {
            (attempt, node.messages().receive(request, never(), never()).await.expect("a batch"))
        })
        .await
    }

    /// As an edge with several broker groups. An edge that does not `come_back` has found messages in another one.
    async fn wait_ready(&mut self, request: Receive, come_back: bool) {
        let node = self.node().clone();
        self.spawn(async move {
            assert!(node.messages().wait_ready(&request, never(), never()).await.expect("an answer"));
            if !come_back {
                std::future::pending::<()>().await;
            }
            // The way to a follower and back.
            sleep(Duration::from_millis(1)).await;
            (request.attempt, node.messages().receive(request, never(), never()).await.expect("a batch"))
        })
        .await;
    }

    async fn next(&mut self) -> (u64, Delivered) {
        loop {
            let ended = timeout_at(test_deadline(), self.polls.join_next()).await.expect("a poll is woken");
            match ended.expect("a poll waits") {
                Ok((attempt, mut batch)) => return (attempt, batch.remove(0)),
                Err(error) => assert!(error.is_cancelled(), "{error}"),
            }
        }
    }

    fn assert_few_looks_since(&self, before: u64) {
        let looks = self.looks() - before;
        assert!(looks <= LOOKS_MAX, "{looks} looks");
    }
}

#[tokio::test]
async fn idle_polls_take_turns_and_the_others_sleep() {
    let mut rig = Rig::start(false).await;
    for attempt in 1..=IDLE {
        let rules = TopicRules { isolation: Isolation::Client, ..TopicRules::default() };
        rig.wait(Receive { rules, ..rig.one(attempt) }).await;
    }
    for turn in 1..=3 {
        let before = rig.looks();
        rig.send_ids(&[&format!("m{turn}")]).await;
        let (attempt, delivered) = rig.next().await;
        rig.acknowledge(&delivered).await;
        assert_eq!(attempt, turn);
        rig.assert_few_looks_since(before);
    }
}

#[tokio::test]
async fn the_end_of_a_lease_wakes_few_polls() {
    let mut rig = Rig::start(false).await;
    rig.wait(Receive { invisible_ms: 50, ..rig.one(1) }).await;
    for attempt in 2..=IDLE {
        rig.wait(rig.one(attempt)).await;
    }
    let before = rig.looks();
    rig.send_ids(&["m"]).await;
    assert_eq!([rig.next().await.1.attempt, rig.next().await.1.attempt], [1, 2]);
    rig.assert_few_looks_since(before);
}

#[tokio::test]
async fn an_acknowledgement_wakes_few_polls_at_an_in_flight_limit_or_behind_a_message_group() {
    for fifo in [false, true] {
        let mut rig = Rig::start(fifo).await;
        let in_flight_max = (!fifo).then_some(1);
        let order = fifo.then_some("order");
        rig.send((0..IDLE).map(|number| message(&rig.topic, 0, &format!("m{number}"), order)).collect())
            .await;
        let first = rig.take(Receive { in_flight_max, ..rig.one(1000) }).await.remove(0);
        assert!(rig.take(Receive { in_flight_max, ..rig.one(1001) }).await.is_empty());
        for attempt in 1..=IDLE {
            rig.wait(Receive { in_flight_max, ..rig.one(attempt) }).await;
        }
        let before = rig.looks();
        rig.acknowledge(&first).await;
        assert_eq!(id_of(&rig.next().await.1), "m1");
        rig.assert_few_looks_since(before);
    }
}

#[tokio::test]
async fn the_turn_passes_cancelled_polls_and_other_filters_until_all_messages_are_leased() {
    let mut rig = Rig::start(false).await;
    let cancelled = rig.wait(rig.one(1)).await;
    for attempt in 2..=4 {
        rig.wait(rig.one(attempt)).await;
    }
    rig.wait(Receive { filter: Filter::AnyOf(vec![7]), ..rig.one(5) }).await;
    cancelled.abort();
    rig.send_ids(&["a", "b", "c"]).await;
    let mut attempts = [rig.next().await.0, rig.next().await.0, rig.next().await.0];
    attempts.sort_unstable();
    assert_eq!(attempts, [2, 3, 4]);
    rig.send(vec![Publish { tag_hash: 7, ..message(&rig.topic, 0, "d", None) }]).await;
    assert_eq!(rig.next().await.0, 5);
}

#[tokio::test]
async fn a_client_with_an_isolated_retry_does_not_keep_the_next_retry_from_other_clients() {
    let mut rig = Rig::start(false).await;
    let rules = TopicRules { isolation: Isolation::Client, ..TopicRules::default() };
    rig.send_ids(&["a", "b"]).await;
    let batch = rig.take(Receive { max: 2, rules, ..rig.one(9) }).await;
    for (attempt, client) in [(1, 1), (2, 1), (3, 3)] {
        rig.wait(Receive { client, rules, ..rig.one(attempt) }).await;
    }
    for (delivered, attempt) in batch.iter().zip([1, 3]) {
        rig.node().messages().change_lease(delivered.receipt, 0, test_deadline()).await.expect("changed");
        assert_eq!(rig.next().await.0, attempt);
    }
}

#[tokio::test]
async fn a_repeated_attempt_gets_the_messages_of_its_first_poll_at_once() {
    let mut rig = Rig::start(false).await;
    for attempt in [1, 2, 1] {
        rig.wait(rig.one(attempt)).await;
    }
    rig.send_ids(&["m"]).await;
    assert_eq!([rig.next().await.0, rig.next().await.0], [1, 1]);
}

#[tokio::test]
async fn few_polls_of_several_broker_groups_are_called_and_one_that_stays_away_strands_nothing() {
    let mut rig = Rig::start(false).await;
    // Many, because a slow machine calls one more poll for each wait that ends.
    for attempt in 1..=10 * IDLE {
        rig.wait_ready(rig.one(attempt), attempt > 1).await;
    }
    let before = rig.looks();
    rig.send_ids(&["m"]).await;
    assert_eq!(id_of(&rig.next().await.1), "m");
    let looks = rig.looks() - before;
    assert!(looks < 5 * IDLE, "{looks} looks");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reads_applied_records_itself_and_gets_newer_ones_from_the_leader() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    let leader = cluster.leader(GROUP).await;
    let follower = leader % 3 + 1;
    let (at_leader, at_follower) = (cluster.node(leader).messages(), cluster.node(follower).messages());
    for id in ["a", "b"] {
        publish(cluster.node(leader), &topic, id, test_deadline()).await.expect("committed");
    }
    let applied = cluster.replica(leader, leader, GROUP).await.expect("it answers").applied_index;
    cluster.until("the messages", follower, GROUP, |replica| replica.applied_index >= applied).await;

    let first = Receive { auto_renew: true, ..receive(&topic, &consumer, GROUP, 2) };
    let batch = at_follower.receive(first, Instant::now(), test_deadline()).await.expect("a batch");
    assert_eq!(batch.iter().map(id_of).collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(at_follower.poll_counts().relayed_records, 0);

    // The poll waits at the limit until one command releases the leases of both topics. By then "c" is there, too.
    let other = cluster.topic("others", TopicType::Normal, 1).await;
    publish(cluster.node(leader), &other, "x", test_deadline()).await.expect("committed");
    let third = Receive { auto_renew: true, ..receive(&other, &consumer, GROUP, 4) };
    assert_eq!(at_leader.receive(third, Instant::now(), test_deadline()).await.expect("a batch").len(), 1);
    let limited = Receive { in_flight_max: Some(3), ..receive(&topic, &consumer, GROUP, 3) };
    let looks = at_leader.poll_counts().looks;
    let release = async {
        while at_leader.poll_counts().looks == looks {
            sleep(Duration::from_millis(1)).await;
        }
        publish(cluster.node(leader), &topic, "c", test_deadline()).await.expect("committed");
        at_leader.release_client(7, test_deadline()).await.expect("released");
    };
    let (mixed, ()) = tokio::join!(at_follower.receive(limited, never(), never()), release);
    assert_eq!(mixed.expect("a batch").iter().map(id_of).collect::<Vec<_>>(), ["a", "b", "c"]);
    assert_eq!(at_follower.poll_counts().relayed_records, 1);
}

/// Sends a message for each waiting poll, and returns their ids.
async fn send_to_all(rig: &Rig) -> BTreeSet<String> {
    let ids: BTreeSet<_> = (0..rig.polls.len()).map(|number| format!("m{number}")).collect();
    rig.send(ids.iter().map(|id| message(&rig.topic, 0, id, None)).collect()).await;
    ids
}

async fn assert_each_arrives_once(rig: &mut Rig, mut ids: BTreeSet<String>) {
    while !ids.is_empty() {
        let id = id_of(&rig.next().await.1);
        assert!(ids.remove(&id), "{id} came twice");
    }
}

#[tokio::test]
async fn all_waiting_polls_get_the_messages_of_a_pause_at_its_end() {
    let mut rig = Rig::start(false).await;
    for attempt in 1..=IDLE {
        rig.wait(rig.one(attempt)).await;
    }
    let pause = |paused| GroupChange { paused: Some(paused), ..GroupChange::default() };
    rig.node().topics().update_group("workers", pause(true), test_deadline()).await.expect("paused");
    let ids = send_to_all(&rig).await;
    assert!(rig.take(rig.one(1000)).await.is_empty());
    assert!(rig.polls.try_join_next().is_none(), "a poll has ended in the pause");
    rig.node().topics().update_group("workers", pause(false), test_deadline()).await.expect("resumed");
    assert_each_arrives_once(&mut rig, ids).await;
}

/// No edge restarts this poll, as if its node were paused.
#[tokio::test]
async fn a_waiting_poll_skips_no_message_by_a_time_to_live_that_was_raised() {
    let mut rig = Rig::start(false).await;
    let live = |ms| TopicSettings { ttl_ms: Some(ms), ..TopicSettings::default() };
    let pause = |paused| GroupChange { paused: Some(paused), ..GroupChange::default() };
    rig.node().topics().update("orders", None, None, live(1), test_deadline()).await.expect("set");
    rig.wait(Receive { rules: TopicRules { ttl_ms: 1, ..TopicRules::default() }, ..rig.one(1) }).await;
    rig.node().topics().update_group("workers", pause(true), test_deadline()).await.expect("paused");
    rig.node().topics().update("orders", None, None, live(3_600_000), test_deadline()).await.expect("raised");
    rig.send_ids(&["a"]).await;
    // The message must be older than the first time to live.
    sleep(Duration::from_millis(5)).await;
    rig.node().topics().update_group("workers", pause(false), test_deadline()).await.expect("resumed");
    assert_eq!(id_of(&rig.next().await.1), "a");
}

#[tokio::test]
async fn a_waiting_poll_makes_no_dead_letter_by_a_limit_that_was_raised() {
    let mut rig = Rig::start(false).await;
    rig.send_ids(&["a"]).await;
    let first = rig.take(rig.one(1)).await.remove(0);
    rig.wait(Receive { max_attempts: 1, ..rig.one(2) }).await;
    let raise = GroupChange { max_attempts: Some(77), ..GroupChange::default() };
    rig.node().topics().update_group("workers", raise, test_deadline()).await.expect("raised");
    rig.node().messages().change_lease(first.receipt, 0, test_deadline()).await.expect("nacked");
    assert_eq!(id_of(&rig.next().await.1), "a");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_waiting_polls_of_all_nodes_follow_a_new_leader() {
    const POLLS: u64 = 30;
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 1).await;
    let consumer = cluster.consumer("workers", false).await;
    let mut rig = Rig { cluster, topic, consumer, polls: JoinSet::new() };
    assert!(rig.take(rig.one(u64::MAX)).await.is_empty());
    let looks =
        |rig: &Rig| (1..=3).map(|id| rig.cluster.node(id).messages().poll_counts().looks).sum::<u64>();
    let deadline = test_deadline();
    for attempt in 1..=POLLS {
        let before = looks(&rig);
        let node = rig.cluster.node(attempt % 3 + 1).clone();
        let request = rig.one(attempt);
        rig.polls.spawn(async move {
            (attempt, node.messages().receive(request, never(), never()).await.expect("a batch"))
        });
        while looks(&rig) == before {
            assert!(Instant::now() < deadline, "poll {attempt} does not reach the leader");
            sleep(Duration::from_millis(1)).await;
        }
    }
    rig.node().cluster().transfer_leader(GROUP, None, test_deadline()).await.expect("transferred");
    let ids = send_to_all(&rig).await;
    assert_each_arrives_once(&mut rig, ids).await;
}

#[tokio::test]
async fn a_receive_without_a_wait_finds_a_message_behind_skipped_ones() {
    for filter in [Filter::AnyOf(vec![7]), Filter::Sql("TAGS = 'wanted'".to_owned())] {
        let rig = Rig::start(false).await;
        let skipped =
            (0..=RECEIVE_SCAN_MAX).map(|number| message(&rig.topic, 0, &format!("m{number}"), None));
        rig.send(skipped.collect()).await;
        let tag = Some("wanted".to_owned());
        let record =
            MessageRecord { message_id: "last".to_owned(), tag, ..MessageRecord::default() }.encode();
        rig.send(vec![Publish { tag_hash: 7, record, ..message(&rig.topic, 0, "last", None) }]).await;
        let request = Receive { filter, ..rig.one(1) };
        let ready = rig.node().messages().wait_ready(&request, Instant::now(), test_deadline()).await;
        assert_eq!(ready, Ok(true));
        assert_eq!(rig.take(request).await.iter().map(id_of).collect::<Vec<_>>(), ["last"]);
    }
}

#[tokio::test]
async fn a_receive_without_a_wait_gets_a_message_that_another_has_only_claimed() {
    let rig = Rig::start(false).await;
    rig.send_ids(&["a", "b"]).await;
    // Each receive claims both messages, and leases one.
    let size = BatchSize { bytes_max: Some(1), large: None };
    let rules = TopicRules { size, ..TopicRules::default() };
    let take = |attempt| rig.take(Receive { max: 2, rules, ..rig.one(attempt) });
    let (first, second) = tokio::join!(take(1), take(2));
    assert_eq!((first.len(), second.len()), (1, 1));
}
