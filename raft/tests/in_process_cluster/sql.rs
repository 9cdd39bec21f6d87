//! SQL filters while the leader changes, and while a queue is blocked.

use machine::catalog::{StartFrom, TopicType};
use machine::command::LetterAction;
use machine::limits::PARKED_MAX;
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{Filter, Publish, Receive};
use store::record::MessageRecord;
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::{id_of, message, receive};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sql_filter_goes_on_where_the_leader_before_stopped() {
    let cluster = Cluster::start(3, 1).await;
    let topic = cluster.topic("orders", TopicType::Normal, 2).await;
    let consumer = cluster.consumer("workers", false).await;
    let filter = Filter::Sql("number IN ('7', '57', '107', '157', '207') AND number > 5".to_owned());
    let mut wanted = Vec::new();
    let mut came = Vec::new();
    for round in 0..5u32 {
        for number in round * 50..(round + 1) * 50 {
            let id = format!("m{number}");
            let properties = vec![("number".to_owned(), number.to_string())];
            let record =
                MessageRecord { message_id: id.clone(), properties, ..MessageRecord::default() }.encode();
            let publish = Publish { record, ..message(&topic, number % 2, &id, None) };
            cluster.any().messages().publish_to(vec![publish], test_deadline()).await[0]
                .clone()
                .expect("committed");
        }
        wanted.push(format!("m{}", round * 50 + 7));
        // The receive goes to the leader, which has none of the previous leader's verdicts.
        let node = cluster.node(u64::from(round) % 3 + 1);
        let request = receive(&topic, &consumer, RaftGroupId(1), u64::from(round) + 1);
        let request = Receive { filter: filter.clone(), ..request };
        let batch =
            node.messages().receive(request, test_deadline(), test_deadline()).await.expect("a batch");
        came.extend(batch.iter().map(id_of));
        let receipts = batch.iter().map(|delivered| delivered.receipt).collect();
        cluster
            .any()
            .cluster()
            .transfer_leader(RaftGroupId(1), None, test_deadline())
            .await
            .expect("transferred");
        for settled in node.messages().acknowledge(receipts, test_deadline()).await {
            settled.expect("the lease is live");
        }
    }
    assert_eq!(came, wanted, "expected each matching message once, and no others");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn matches_that_wait_for_their_message_group_hold_up_no_other_queue() {
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Fifo, 2).await;
    let consumer = cluster.consumer("workers", true).await;
    let messages = cluster.node(1).messages();
    let publish = async |publishes| {
        for published in messages.publish_to(publishes, test_deadline()).await {
            published.expect("committed");
        }
    };
    let receive_by = async |attempt, max, wait_until| {
        let filter = Filter::Sql("missing IS NULL".to_owned());
        let request = Receive { filter, max, ..receive(&topic, &consumer, RaftGroupId(1), attempt) };
        let batch = messages.receive(request, wait_until, test_deadline()).await.expect("an answer");
        batch.iter().map(id_of).collect::<Vec<_>>()
    };
    publish((0..PARKED_MAX + 100).map(|n| message(&topic, 0, &format!("a{n}"), Some("a"))).collect()).await;
    assert_eq!(receive_by(1, 1, test_deadline()).await, ["a0"]);
    // The later messages of the message group must wait for the leased one. This receive fills the limit of waiting messages.
    assert_eq!(receive_by(2, 32, Instant::now()).await, [""; 0]);
    publish(vec![message(&topic, 1, "b", Some("b"))]).await;
    assert_eq!(receive_by(3, 32, test_deadline()).await, ["b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receive_that_ends_at_a_blocked_retry_writes_nothing() {
    const GROUP: RaftGroupId = RaftGroupId(1);
    let cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("orders", TopicType::Fifo, 1).await;
    let consumer = cluster.consumer("workers", true).await;
    let node = cluster.node(1);
    let receive_by = async |attempt, max, sql: &str, wait_until| {
        let filter = Filter::Sql(sql.to_owned());
        let request = Receive { filter, max, ..receive(&topic, &consumer, GROUP, attempt) };
        node.messages().receive(request, wait_until, test_deadline()).await.expect("an answer")
    };
    let followers = (0..=PARKED_MAX).map(|n| message(&topic, 0, &format!("a{n}"), Some("a")));
    let publishes = followers.chain([message(&topic, 0, "failed", Some("a"))]).collect();
    for published in node.messages().publish_to(publishes, test_deadline()).await {
        published.expect("committed");
    }
    let failed = receive_by(1, 1, "UNIQ_KEY = 'failed'", test_deadline()).await;
    let letters = QueueKey { topic: consumer.dead_letters, number: 0 };
    node.messages().dead_letter(failed[0].receipt, letters, test_deadline()).await.expect("a dead letter");
    let retry = LetterAction::Retry { fifo: true, times_to_live: Vec::new(), outlives_commits: true };
    node.search()
        .handle_dead_letters((GROUP, letters), &[0], &retry, test_deadline())
        .await
        .expect("retried");
    node.offsets().reset(&consumer, &topic, StartFrom::First, test_deadline()).await.expect("reset");

    // The messages that wait for the first one fill the limit of waiting messages, so a receive cannot add the retry to them.
    let others = "UNIQ_KEY <> 'failed'";
    assert_eq!(receive_by(2, 1, others, test_deadline()).await.len(), 1);
    assert!(receive_by(3, 32, others, Instant::now()).await.is_empty());
    let behind = vec![message(&topic, 0, "b", Some("b"))];
    node.messages().publish_to(behind, test_deadline()).await[0].clone().expect("committed");
    let committed = async || {
        let groups = node.reports().status().await.groups;
        groups.iter().find(|it| it.group == GROUP).expect("the broker group").committed
    };
    let before = committed().await;
    assert!(receive_by(4, 32, others, Instant::now()).await.is_empty());
    // Background tasks can write a few entries.
    let written = committed().await - before;
    assert!(written < 10, "{written} entries");
}
