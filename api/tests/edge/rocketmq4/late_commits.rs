//! Commits that wait in a node or in a client while their topic or their consumer group is replaced, or that a later commit overtakes.

use machine::catalog::{StartFrom, TopicType};
use testkit::{LOOK_EVERY, test_deadline};
use tokio::time::{Instant, sleep};

use super::client::*;
use crate::edge::support::*;

async fn create_orders(server: &Server, client: &mut Older) {
    server.topic("orders", TopicType::Mixed, 1).await;
    client.sends("orders", "one", &[]).await.ok();
    client.sends("orders", "two", &[]).await.ok();
}

/// The Java client 4.4 pulls on one connection and commits on another, so its last pull can arrive after its last commit.
#[tokio::test]
async fn the_offset_of_a_late_pull_does_not_undo_a_commit_from_another_connection() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut pulling = Older::connect(remoting.broker, "c").await;
    let mut committing = Older::connect(remoting.broker, "c").await;
    create_orders(&server, &mut pulling).await;
    for (group, is_awaited) in [("one-way", false), ("awaited", true)] {
        pulling.joins(group, "orders", "*").await.ok();
        let place = [("consumerGroup", group), ("topic", "orders"), ("queueId", "0")];
        let commit = [&place[..], &[("commitOffset", "2")]].concat();
        let pull = [("queueOffset", "1"), ("maxMsgNums", "32"), ("sysFlag", "1"), ("commitOffset", "1")];
        let pull = [&place[..], &pull].concat();

        if is_awaited {
            committing.call(code::COMMIT, &commit, b"").await.ok();
        } else {
            committing.tell(code::COMMIT, &commit, b"").await;
            // With this answer, the node has read the commit.
            committing.call(code::END, &place, b"").await.ok();
        }
        pulling.call(code::PULL, &pull, b"").await.ok();
        assert_eq!(committing.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "2", "{group}");

        pulling.call(code::PULL, &pull, b"").await.ok();
        let after_lookup = committing.call(code::COMMITTED, &place, b"").await.ok();
        assert_eq!(after_lookup.field("offset"), "1", "{group}: a client that starts anew may go back");
    }
}

#[tokio::test]
async fn a_waiting_commit_does_not_reach_a_new_topic_or_group_with_the_same_name() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    create_orders(&server, &mut client).await;
    client.joins("g", "orders", "*").await.ok();
    let place = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    let pull = [("queueOffset", "1"), ("maxMsgNums", "32"), ("sysFlag", "1"), ("commitOffset", "1")];
    let pull = [&place[..], &pull].concat();

    client.call(code::PULL, &pull, b"").await.ok();
    server.node.topics().delete("orders", test_deadline()).await.expect("deleted");
    create_orders(&server, &mut client).await;
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "0");

    assert_eq!(client.pulls("g", "orders", 0).await.len(), 2);
    client.call(code::PULL, &pull, b"").await.ok();
    server.node.topics().delete_group("g", test_deadline()).await.expect("deleted");
    client.joins("g", "orders", "*").await.ok();
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "0");
}

#[tokio::test]
async fn the_offset_of_a_running_consumer_skips_nothing_in_a_new_topic_with_the_same_name() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    create_orders(&server, &mut client).await;
    client.joins("g", "orders", "*").await.ok();
    assert_eq!(client.pulls("g", "orders", 0).await.len(), 2);
    server.node.topics().delete("orders", test_deadline()).await.expect("deleted");

    let place = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    let commit = [&place[..], &[("commitOffset", "2")]].concat();
    let pull = [&commit[..], &[("queueOffset", "2"), ("maxMsgNums", "32"), ("sysFlag", "1")]].concat();
    assert_eq!(client.call(code::COMMIT, &commit, b"").await.code, 17);
    create_orders(&server, &mut client).await;
    assert_eq!(client.call(code::COMMIT, &commit, b"").await.code, 29);
    let moved = client.call(code::PULL, &pull, b"").await;
    assert_eq!((moved.code, moved.field("nextBeginOffset")), (21, "0"));
    client.tell(code::COMMIT, &commit, b"").await;
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "0");

    assert_eq!(client.pulls("g", "orders", 0).await.len(), 2);
    client.call(code::COMMIT, &commit, b"").await.ok();
    assert_eq!(client.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "2");
}

#[tokio::test]
async fn a_repeated_commit_moves_a_cursor_forward_but_not_back() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    create_orders(&server, &mut client).await;
    for (name, moved_to) in [("ahead", StartFrom::Last), ("behind", StartFrom::First)] {
        client.joins(name, "orders", "*").await.ok();
        let place = [("consumerGroup", name), ("topic", "orders"), ("queueId", "0")];
        let commit = [&place[..], &[("commitOffset", "1")]].concat();
        client.call(code::COMMIT, &commit, b"").await.ok();

        // The edge does not see this change, as if another node had made it.
        let catalog = server.node.catalog();
        let (topic, group) = (&catalog.topics["orders"], &catalog.consumers[name]);
        server.node.offsets().reset(group, topic, moved_to, test_deadline()).await.expect("reset");
        // In the millisecond of the reset, a commit is still late.
        let reset_ms = raft::clock::now_ms();
        while raft::clock::now_ms() == reset_ms {
            tokio::task::yield_now().await;
        }
        client.tell_together(&[(code::COMMIT, &commit)]).await;
    }
    let catalog = server.node.catalog();
    let next_of = async |name: &str| {
        let (topic, group) = (&catalog.topics["orders"], Some(catalog.consumers[name].id));
        server.node.offsets().cursor(topic, 0, group, test_deadline()).await.expect("a cursor").state.next
    };
    let deadline = test_deadline();
    while next_of("behind").await != 1 {
        assert!(Instant::now() < deadline, "the repeat was not written");
        sleep(LOOK_EVERY).await;
    }
    assert_eq!(next_of("ahead").await, 2);
}

#[tokio::test]
async fn a_repeated_commit_is_written_before_a_handover() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    create_orders(&server, &mut client).await;
    for name in ["leaves", "unlocks", "asks"] {
        client.joins(name, "orders", "*").await.ok();
        let place = [("consumerGroup", name), ("topic", "orders"), ("queueId", "0")];
        let commit = [&place[..], &[("commitOffset", "1")]].concat();
        client.call(code::COMMIT, &commit, b"").await.ok();
        let catalog = server.node.catalog();
        let (topic, group) = (&catalog.topics["orders"], &catalog.consumers[name]);
        server.node.offsets().reset(group, topic, StartFrom::First, test_deadline()).await.expect("reset");
        // In the millisecond of the reset, a commit is still late.
        let reset_ms = raft::clock::now_ms();
        while raft::clock::now_ms() == reset_ms {
            tokio::task::yield_now().await;
        }

        client.tell_together(&[(code::COMMIT, &commit)]).await;
        let unlock = format!(r#"{{"consumerGroup":"{name}","clientId":"c","mqSet":[]}}"#);
        let answer = match name {
            "leaves" => client.call(code::UNREGISTER, &[("clientID", "c"), place[0]], b"").await,
            "unlocks" => client.call(code::UNLOCK, &[], unlock.as_bytes()).await,
            _ => client.call(code::COMMITTED, &place, b"").await,
        };
        answer.ok();
        let cursor = server.node.offsets().cursor(topic, 0, Some(group.id), test_deadline()).await;
        assert_eq!(cursor.expect("a cursor").state.next, 1, "the client {name}");
    }
}
