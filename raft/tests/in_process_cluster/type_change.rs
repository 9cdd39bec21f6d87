//! A topic's change to or from lite hides no acknowledged message, and never ends its sends for good.

use std::time::Duration;

use machine::catalog::{Topic, TopicType};
use machine::request::{Publish, PublishOptions, Published, Rejection, RequestError};
use raft::node::Node;
use testkit::{Cluster, test_deadline};
use tokio::time::Instant;

use crate::in_process_cluster::traffic::message;

fn of_type(topic: &Topic, kind: TopicType, queue: u32) -> Publish {
    let options =
        PublishOptions { lite_hash: (kind == TopicType::Lite).then_some(7), ..PublishOptions::default() };
    Publish { options, ..message(topic, queue, kind_name(kind), None) }
}

fn kind_name(kind: TopicType) -> &'static str {
    if kind == TopicType::Lite { "lite" } else { "ordinary" }
}

async fn send(node: &Node, message: Publish) -> Result<Published, RequestError> {
    node.messages().publish_to(vec![message], test_deadline()).await.remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn either_a_send_of_the_old_type_succeeds_or_the_change() {
    let cluster = Cluster::start(1, 2).await;
    let node = cluster.any();
    for (from, to) in [(TopicType::Normal, TopicType::Lite), (TopicType::Lite, TopicType::Normal)] {
        // The send comes after this number of steps of the change, and in the last round after its end.
        for steps in 0.. {
            let topic = cluster.topic(&format!("{}-{steps}", kind_name(from)), from, 2).await;
            let mut change =
                node.topics().update(&topic.name, Some(to), None, Default::default(), test_deadline());
            let mut changed = None;
            for _ in 0..steps {
                let polled = futures::poll!(&mut change);
                if let std::task::Poll::Ready(result) = polled {
                    changed = Some(result);
                    break;
                }
                is_closed(node, &topic).await;
            }
            let is_last = changed.is_some();
            let sent = send(node, of_type(&topic, from, 1)).await;
            let changed = match changed {
                Some(changed) => changed,
                None => change.await,
            };
            assert_ne!(sent.is_ok(), changed.is_ok(), "{steps} steps: {sent:?}, {changed:?}");
            let kind = node.catalog().topics[&topic.name].kind;
            for queue in [0, 1] {
                send(node, of_type(&topic, kind, queue)).await.expect("the topic is open");
            }
            if is_last {
                break;
            }
        }
    }
}

/// Sends a message that no topic takes. A closed topic gives another reason.
async fn is_closed(node: &Node, topic: &Topic) -> bool {
    let options = PublishOptions { lite_hash: Some(7), due_ms: Some(1), ..PublishOptions::default() };
    let refusal = send(node, Publish { options, ..message(topic, 0, "probe", None) }).await.unwrap_err();
    matches!(refusal, RequestError::Rejected(Rejection::Full(_)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_opens_after_an_interrupted_change_and_a_restart() {
    let mut cluster = Cluster::start(1, 1).await;
    let topic = cluster.topic("t", TopicType::Normal, 1).await;
    let mut change =
        cluster.any().topics().update("t", Some(TopicType::Lite), None, Default::default(), test_deadline());
    while !is_closed(cluster.any(), &topic).await {
        assert!(futures::poll!(&mut change).is_pending(), "the topic was never closed");
    }
    drop(change);
    cluster.stop(1).await;
    cluster.start_node(1).await;
    let (node, deadline) = (cluster.any(), test_deadline());
    while is_closed(node, &topic).await {
        assert!(Instant::now() < deadline, "the topic stays closed");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    send(node, of_type(&topic, node.catalog().topics["t"].kind, 0)).await.expect("the topic is open");
}
