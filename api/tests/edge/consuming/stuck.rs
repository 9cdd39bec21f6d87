//! What holds up messages: each cause is named while it lasts, with the next command.

use std::time::{Duration, SystemTime};

use machine::catalog::TopicType;
use machine::names::{QueueKey, RaftGroupId};
use machine::request::ChangeKind;
use proto::admin::admin_client::AdminClient;
use proto::admin::{
    CreateGroupRequest, DeadLetterPlace, DoctorRequest, ListDeadLettersRequest, ListStuckRequest,
    ResendDeadLettersRequest, Stuck, UpdateGroupRequest,
};
use proto::v2::{
    EndTransactionRequest, MessageQueue, MessageType, ReceiveMessageRequest, TransactionResolution,
    UpdateOffsetRequest,
};
use testkit::{PATIENCE, test_deadline};
use tokio::time::Instant;
use tonic::Code;
use tonic::transport::Channel;

use super::dead_letters::bury;
use crate::edge::support::*;

/// Everything that lasts longer than a moment. The default waits some minutes.
pub(super) fn at_once() -> ListStuckRequest {
    ListStuckRequest { longer_than_ms: 1, ..ListStuckRequest::default() }
}

async fn admin(server: &Server) -> AdminClient<Channel> {
    AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection")
}

async fn listed(admin: &mut AdminClient<Channel>, request: &ListStuckRequest) -> Vec<Stuck> {
    admin.list_stuck(request.clone()).await.expect("an answer").into_inner().stuck
}

/// Waits until a cause that fits is listed.
pub(super) async fn found(
    admin: &mut AdminClient<Channel>,
    request: &ListStuckRequest,
    reason: &str,
    fits: impl Fn(&Stuck) -> bool,
) -> Stuck {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let stuck = listed(admin, request).await;
        if let Some(found) = stuck.iter().find(|stuck| stuck.reason == reason && fits(stuck)) {
            assert!(!found.cause.contains('{') && found.next.starts_with("ledgermq "), "{found:?}");
            return found.clone();
        }
        assert!(Instant::now() < deadline, "no such {reason}: {stuck:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until a node leads the broker group.
async fn leader_now(servers: &[Server]) -> &Server {
    let leads = |server: &&Server| server.node.leader_of(RaftGroupId(1)) == Some(server.node.id());
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(leader) = servers.iter().find(leads) {
            return leader;
        }
        assert!(Instant::now() < deadline, "no leader");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until a cause is gone.
pub(super) async fn mended(admin: &mut AdminClient<Channel>, request: &ListStuckRequest, reason: &str) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let stuck = listed(admin, request).await;
        if stuck.iter().all(|stuck| stuck.reason != reason) {
            return;
        }
        assert!(Instant::now() < deadline, "{reason} remains: {stuck:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn a_lag_without_a_consumer_is_stuck_until_one_reads() {
    let server = Server::start().await;
    server.topic("orders", TopicType::Normal, 1).await;
    let (client, mut admin) = (server.client("c1").await, admin(&server).await);
    client.send(message("orders", "first")).await;
    let (_, first) = client.receive(receive("orders", "billing", 5_000)).await;
    client.ack("orders", "billing", &first).await;
    for text in ["second", "third"] {
        client.send(message("orders", text)).await;
    }
    let stuck = found(&mut admin, &at_once(), "no_consumer", |stuck| stuck.messages == 2).await;
    assert_eq!((stuck.group.as_str(), stuck.topic.as_str(), stuck.urgent), ("billing", "orders", true));
    assert_eq!(stuck.next, "ledgermq group describe billing");
    let young = admin.list_stuck(ListStuckRequest::default()).await.unwrap().into_inner();
    assert_eq!(young.stuck, [], "consumers may be away for a moment");
    let lag = young.lags.first().expect("a lag is listed at once");
    assert_eq!((lag.group.as_str(), lag.topic.as_str(), lag.messages), ("billing", "orders", 2));
    assert!(lag.idle_ms.is_some_and(|idle_ms| idle_ms > 0), "no consumer receives: {lag:?}");

    let pause =
        |paused| UpdateGroupRequest { name: "billing".into(), paused: Some(paused), ..Default::default() };
    admin.update_group(pause(true)).await.unwrap();
    let paused = found(&mut admin, &at_once(), "group_paused", |_| true).await;
    assert_eq!((paused.next.as_str(), paused.urgent), ("ledgermq group resume billing", false));
    admin.update_group(pause(false)).await.unwrap();
    mended(&mut admin, &at_once(), "group_paused").await;

    let (_, rest) = client.receive(receive("orders", "billing", 5_000)).await;
    client.ack("orders", "billing", &rest).await;
    mended(&mut admin, &at_once(), "no_consumer").await;
}

#[tokio::test]
async fn a_message_is_stuck_that_a_client_keeps() {
    let server = Server::start().await;
    server.topic("orders", TopicType::Normal, 1).await;
    let (client, mut admin) = (server.client("host@1").await, admin(&server).await);
    client.send(message("orders", "slow")).await;
    let (_, received) = client.receive(push("orders", "billing", 5_000)).await;
    let stuck = found(&mut admin, &at_once(), "message_unfinished", |_| true).await;
    assert_eq!((&stuck.message_id, stuck.client.as_str()), (&system(&received[0]).message_id, "host@1"));
    assert_eq!(stuck.next, format!("ledgermq message trace {} --topic orders", stuck.message_id));
    assert_eq!(listed(&mut admin, &ListStuckRequest::default()).await, [], "a busy consumer is not stuck");
    client.ack("orders", "billing", &received).await;
    mended(&mut admin, &at_once(), "message_unfinished").await;
}

#[tokio::test]
async fn a_message_group_is_blocked_by_a_message_that_fails() {
    let server = Server::start().await;
    server.topic("orders", TopicType::Fifo, 1).await;
    let (client, mut admin) = (server.client("host@1").await, admin(&server).await);
    for text in ["0", "1", "2"] {
        let ordered = message_with("orders", text, |system| system.message_group = Some("customer-7".into()));
        client.send(ordered).await;
    }
    let one = ReceiveMessageRequest { batch_size: 1, ..receive("orders", "billing", 5_000) };
    let (_, mut failing) = client.receive(one.clone()).await;
    // The others are read, and wait.
    assert_eq!(client.bodies(receive("orders", "billing", 100)).await, [""; 0]);
    for _ in 0..3 {
        client.nack("orders", "billing", &failing[0]).await;
        (_, failing) = client.receive(one.clone()).await;
        assert_eq!(failing.iter().map(body).collect::<Vec<_>>(), ["0"]);
    }
    let default = ListStuckRequest::default();
    let stuck = found(&mut admin, &default, "message_group_blocked", |_| true).await;
    assert_eq!((stuck.messages, stuck.attempt, stuck.client.as_str()), (3, 4, "host@1"));
    assert_eq!(stuck.message_id, system(&failing[0]).message_id);
    assert!(stuck.cause.contains("customer-7"), "{}", stuck.cause);
    let findings = admin.doctor(DoctorRequest {}).await.unwrap().into_inner().findings;
    let finding = findings.iter().find(|finding| finding.check == "stuck").expect("a finding");
    assert_eq!((finding.level.as_str(), finding.place.as_str()), ("warn", "consumer group billing"));

    client.ack("orders", "billing", &failing).await;
    mended(&mut admin, &default, "message_group_blocked").await;
}

#[tokio::test]
async fn a_first_delivery_blocks_its_message_group_by_an_extension_or_by_a_long_pause() {
    let server = Server::start().await;
    let (client, mut admin) = (server.client("host@1").await, admin(&server).await);
    for (topic, kind, says) in [
        ("extended", ChangeKind::Extends, "has had it since"),
        ("failed", ChangeKind::Answers, "The last client was"),
    ] {
        server.topic(topic, TopicType::Fifo, 1).await;
        for text in ["0", "1"] {
            client
                .send(message_with(topic, text, |system| system.message_group = Some("customer-7".into())))
                .await;
        }
        assert_eq!(client.bodies(receive(topic, "billing", 5_000)).await, ["0", "1"]);
        let (catalog, messages) = (server.node.catalog(), server.node.messages());
        let (consumer, read) = (catalog.consumers["billing"].id, &catalog.topics[topic]);
        let queue = (read.queues[0], QueueKey { topic: read.id, number: 0 });
        let first = messages.receipt(consumer, queue, 0, test_deadline()).await.expect("a lease");
        messages.change_lease_as(first, 3_600_000, kind, "", test_deadline()).await.expect("changed");
        let stuck = found(&mut admin, &at_once(), "message_group_blocked", |it| it.topic == topic).await;
        assert!(stuck.attempt == 1 && stuck.cause.contains(says), "{stuck:?}");
    }
    assert_eq!(listed(&mut admin, &ListStuckRequest::default()).await, [], "both began a moment ago");
}

#[tokio::test]
async fn new_dead_letters_are_listed_until_they_are_sent_again() {
    let server = Server::start().await;
    server.topic("orders", TopicType::Normal, 1).await;
    let (client, mut admin) = (server.client("c1").await, admin(&server).await);
    bury(&client, "orders", "billing", &["a", "b"]).await;
    let default = ListStuckRequest::default();
    let stuck = found(&mut admin, &default, "dead_letters", |stuck| stuck.messages == 2).await;
    assert_eq!((stuck.group.as_str(), stuck.topic.as_str()), ("billing", "orders"));
    assert_eq!(stuck.next, "ledgermq dlq list billing");

    let list = ListDeadLettersRequest { group: "billing".into(), ..Default::default() };
    let letters = admin.list_dead_letters(list).await.unwrap().into_inner().dead_letters;
    let places = letters
        .iter()
        .map(|it| DeadLetterPlace { queue: it.queue, offset: it.offset, ..Default::default() })
        .collect();
    let resend = ResendDeadLettersRequest { group: "billing".into(), places, ..Default::default() };
    admin.resend_dead_letters(resend).await.unwrap();
    mended(&mut admin, &default, "dead_letters").await;
}

#[tokio::test]
async fn an_open_transaction_is_listed_until_its_producer_ends_it() {
    let server = Server::start().await;
    let (client, mut admin) = (server.client("c1").await, admin(&server).await);
    let half = message_with("orders", "half", |system| {
        system.message_type = MessageType::Transaction as i32;
        system.born_host = "shop-1".into();
    });
    let sent = client.send_all(vec![half]).await.entries.remove(0);
    let stuck = found(&mut admin, &at_once(), "transaction_open", |_| true).await;
    assert_eq!((stuck.topic.as_str(), stuck.messages), ("orders", 1));
    assert!(stuck.cause.contains("shop-1"), "{}", stuck.cause);
    assert_eq!(listed(&mut admin, &ListStuckRequest::default()).await, [], "it was opened a moment ago");
    let end = EndTransactionRequest {
        topic: Some(resource("orders")),
        message_id: sent.message_id.clone(),
        transaction_id: sent.transaction_id.clone(),
        resolution: TransactionResolution::Rollback as i32,
        ..Default::default()
    };
    client.stub.clone().end_transaction(client.request(end)).await.unwrap();
    mended(&mut admin, &at_once(), "transaction_open").await;
}

/// Sends a delayed message to a new cluster, and stops the followers. Returns the nodes and the leader's place among them, unless
/// the message became due before that.
async fn leader_alone_with_a_timer(delay: Duration) -> Option<(Vec<Server>, usize)> {
    let servers = Server::cluster(3).await;
    servers[0].topic("later", TopicType::Delay, 1).await;
    let (client, mut first) = (servers[0].client("c1").await, admin(&servers[0]).await);
    first.create_group(CreateGroupRequest { name: "billing".into(), ..Default::default() }).await.unwrap();
    share_catalog(&servers).await;
    let due = SystemTime::now() + delay;
    let delayed = message_with("later", "x", |system| system.delivery_timestamp = Some(due.into()));
    client.send(delayed).await;
    let early = listed(&mut first, &ListStuckRequest::default()).await;
    // Only a leader reports, and the first leader of a busy machine may not stay. So the followers are chosen last, and stop together.
    let leader = leader_now(&servers).await.node.id();
    let followers = servers.iter().filter(|server| server.node.id() != leader);
    futures::future::join_all(
        followers.map(|server| server.node.drain(Instant::now() + Duration::from_secs(1))),
    )
    .await;
    // The log time may be a little ahead.
    if SystemTime::now() + Duration::from_secs(1) >= due {
        return None;
    }
    assert_eq!(early, [], "it waits for its time");
    let place = servers.iter().position(|server| server.node.id() == leader).expect("the leader");
    Some((servers, place))
}

#[tokio::test]
async fn delayed_messages_are_overdue_if_no_quorum_releases_them() {
    // No command can bring the due time nearer without a quorum.
    let mut delay = Duration::from_secs(8);
    let (servers, place) = loop {
        match leader_alone_with_a_timer(delay).await {
            Some(scene) => break scene,
            None => delay *= 2,
        }
    };
    let leader = &servers[place];
    let mut admin = admin(leader).await;
    let stuck = found(&mut admin, &ListStuckRequest::default(), "timers_overdue", |_| true).await;
    assert_eq!((stuck.topic.as_str(), stuck.messages), ("later", 1));

    let queue = MessageQueue { topic: Some(resource("later")), ..Default::default() };
    let commit =
        UpdateOffsetRequest { group: Some(resource("billing")), message_queue: Some(queue), offset: 0 };
    let client = Client { is_patient: false, ..leader.client("c2").await };
    let answer = client.stub.clone().update_offset(client.request(commit)).await.expect("an answer");
    assert_ne!(answer.into_inner().status, Some(ok()));
    found(&mut admin, &at_once(), "no_leader", |it| it.topic == "later" && it.group == "billing").await;
}

#[tokio::test]
async fn a_misspelled_name_is_refused() {
    let server = Server::start().await;
    let mut admin = admin(&server).await;
    for request in [
        ListStuckRequest { group: "nobody".into(), ..Default::default() },
        ListStuckRequest { topic: "nothing".into(), ..Default::default() },
    ] {
        assert_eq!(admin.list_stuck(request).await.unwrap_err().code(), Code::NotFound);
    }
}
