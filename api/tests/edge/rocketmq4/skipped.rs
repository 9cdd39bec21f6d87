//! The commits of lite pull consumers, whose filters skip messages in a topic with a maximum backlog.

use std::net::SocketAddr;

use proto::admin::TopicSettings;
use remoting::Remoting;
use testkit::{LOOK_EVERY, test_deadline};
use tokio::time::{Instant, sleep};

use super::client::*;
use crate::edge::operator::{Operator, keeping};
use crate::edge::support::Server;

const QUEUE: [(&str, &str); 3] = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];

/// A topic, and a lite pull consumer that wants the tag `wanted`.
struct Orders {
    _server: Server,
    _remoting: Remoting,
    address: SocketAddr,
    producer: Older,
    consumer: Older,
}

impl Orders {
    async fn with_max_backlog(max: u64) -> Orders {
        let server = Server::start().await;
        let remoting = serve(&server).await;
        let address = remoting.broker;
        let settings = TopicSettings { max_backlog: Some(max), ..keeping() };
        Operator::at(server.address).topic("orders", 1, settings).await;
        let producer = Older::connect(address, "producer").await;
        let mut consumer = Older::connect(address, "consumer").await;
        consumer.joins("g", "orders", "wanted").await.ok();
        Orders { _server: server, _remoting: remoting, address, producer, consumer }
    }

    async fn send(&mut self, tags: &[&str]) {
        for tag in tags {
            self.producer.sends("orders", tag, &[("TAGS", tag)]).await.ok();
        }
    }

    async fn ask(&mut self, offset: u64, tag: &str, wait_ms: &str) -> i64 {
        let offset = offset.to_string();
        let lite =
            [("sysFlag", "22"), ("commitOffset", "0"), ("maxMsgNums", "32"), ("expressionType", "TAG")];
        let own =
            [("queueOffset", offset.as_str()), ("subscription", tag), ("suspendTimeoutMillis", wait_ms)];
        self.consumer.ask(code::PULL, &[&QUEUE[..], &lite, &own].concat(), b"").await
    }

    /// Pulls without a wait. Returns the next offset.
    async fn pull(&mut self, offset: u64, tag: &str) -> u64 {
        let asked = self.ask(offset, tag, "0").await;
        self.consumer.answer(asked).await.field("nextBeginOffset").parse().expect("an offset")
    }

    /// Commits as the client does, without an answer. Returns the consumer group's offset after that.
    async fn commit(&mut self, offset: u64) -> u64 {
        let offset = offset.to_string();
        self.consumer
            .tell(code::COMMIT, &[&QUEUE[..], &[("commitOffset", offset.as_str())]].concat(), b"")
            .await;
        // The node notes a commit before it begins the next request of the connection.
        self.consumer.call(code::END, &QUEUE, b"").await.ok();
        self.committed().await
    }

    async fn committed(&mut self) -> u64 {
        self.producer
            .call(code::COMMITTED, &QUEUE, b"")
            .await
            .ok()
            .field("offset")
            .parse()
            .expect("an offset")
    }

    async fn reconnect(&mut self) {
        self.consumer = Older::connect(self.address, "consumer").await;
    }
}

#[tokio::test]
async fn a_repeated_commit_passes_skipped_messages_so_that_they_do_not_fill_the_backlog() {
    let mut orders = Orders::with_max_backlog(2).await;
    for offset in [0, 2, 4] {
        orders.send(&["other", "other"]).await;
        assert_eq!(orders.pull(offset, "wanted").await, offset + 2);
        assert_eq!(orders.committed().await, offset, "a pull alone moves nothing");
        assert_eq!(orders.commit(0).await, offset + 2);
    }
}

#[tokio::test]
async fn no_commit_passes_a_wanted_message_that_is_not_finished() {
    let mut orders = Orders::with_max_backlog(100).await;
    orders.send(&["wanted", "other", "wanted", "other"]).await;
    assert_eq!(orders.pull(0, "wanted").await, 4);
    orders.send(&["other"]).await;
    // The new filter does not want the message that the client still works on.
    assert_eq!(orders.pull(4, "new").await, 5);
    for commit in [0, 1, 2] {
        assert_eq!(orders.commit(commit).await, commit);
        assert_eq!(orders.pull(5, "new").await, 5);
        assert_eq!(orders.committed().await, commit);
    }
    assert_eq!(orders.commit(3).await, 5);
    orders.send(&["other"]).await;
    assert_eq!(orders.commit(3).await, 5, "the client has not pulled that message");
}

#[tokio::test]
async fn a_client_that_begins_again_gets_the_messages_that_its_earlier_filter_has_skipped() {
    let mut orders = Orders::with_max_backlog(100).await;
    orders.send(&["other", "other"]).await;
    assert_eq!(orders.pull(0, "wanted").await, 2);
    assert_eq!(orders.consumer.call(code::COMMITTED, &QUEUE, b"").await.ok().field("offset"), "0");
    assert_eq!(orders.commit(0).await, 0);

    // After a seek, the client asks for no offset.
    assert_eq!(orders.pull(0, "wanted").await, 2);
    assert_eq!(orders.pull(0, "other").await, 2);
    assert_eq!(orders.commit(0).await, 0);
}

#[tokio::test]
async fn a_new_connection_finds_out_which_messages_were_skipped() {
    let mut orders = Orders::with_max_backlog(100).await;
    orders.send(&["other", "wanted", "other", "other"]).await;
    assert_eq!(orders.pull(0, "wanted").await, 4);
    orders.reconnect().await;
    assert_eq!(orders.pull(4, "wanted").await, 4);
    assert_eq!(orders.commit(0).await, 0);
    assert_eq!(orders.pull(4, "wanted").await, 4);
    assert_eq!(orders.commit(0).await, 0, "the wanted message is not finished");

    assert_eq!(orders.commit(2).await, 2);
    assert_eq!(orders.pull(4, "wanted").await, 4);
    assert_eq!(orders.committed().await, 4);
    assert_eq!(orders.commit(2).await, 4);
}

#[tokio::test]
async fn a_waiting_pull_does_not_delay_the_search_for_skipped_messages() {
    let mut orders = Orders::with_max_backlog(2).await;
    orders.send(&["other", "other"]).await;
    assert_eq!(orders.pull(2, "wanted").await, 2);
    let began = Instant::now();
    let waiting = orders.ask(2, "wanted", "60000").await;
    orders.commit(0).await;
    orders.consumer.answer(waiting).await;
    assert!(began.elapsed().as_secs() < 20, "the pull has waited to its end");
    orders.ask(2, "wanted", "60000").await;
    let deadline = test_deadline();
    while orders.committed().await != 2 {
        assert!(Instant::now() < deadline, "the skipped messages still count");
        sleep(LOOK_EVERY).await;
    }
}
