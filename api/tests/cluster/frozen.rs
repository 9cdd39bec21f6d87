//! Followers are frozen: they hold their connections, and do not answer.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use proto::admin::SubscribeGroupRequest;
use proto::admin::admin_client::AdminClient;
use proto::v2::ReceiveMessageRequest;
use testkit::{BROKER, Local, Machines, PATIENCE, Printing, Relay, STEADY, command};
use tonic::transport::Endpoint;

use crate::edge::client::{Client, message, ok, push, system};
use crate::edge::rocketmq4::client::{Older, code, messages};

/// A log file has no event for a new line.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// Returns a function that sends a signal to all nodes except one.
fn signal_others(local: &Local, spared: u64) -> impl Fn(&str) + use<> {
    let status = local.status();
    let nodes = status["nodes"].as_array().expect("nodes");
    let followers: Vec<u32> = nodes
        .iter()
        .filter(|node| node["id"] != spared)
        .map(|node| node["pid"].as_u64().expect("a process") as u32)
        .collect();
    move |name| followers.iter().for_each(|pid| testkit::signal(*pid, name))
}

/// Three nodes, of which n3 has just stopped getting entries. Like a node after a pause, it still trusts its last heartbeat. The topic
/// `orders` has one queue and these settings, and `g` is a consumer group.
fn with_unreached_n3(settings: &[&str]) -> (Machines, Relay) {
    let mut machines = Machines::with_seeds(&[1, 2, 3]).steady();
    let relay = Relay::before(&machines, 3);
    (1..=2).for_each(|node| machines.start_with(node, "", &[]));
    machines.start_with(3, &relay.settings, &[]);
    machines.until_ready(&[1, 2, 3]);
    ["meta", "g1"].iter().for_each(|group| machines.lead(group, 1));
    machines.cli(1, &[&["topic", "create", "orders", "--queues", "1"][..], settings].concat()).code(0);
    machines.cli(1, &["group", "create", "g", "--from", "first"]).code(0);
    machines.until_applied("meta", 3);
    relay.cut();
    (machines, relay)
}

#[tokio::test]
async fn a_node_that_has_missed_a_longer_time_to_live_skips_no_message() {
    let (machines, _relay) = with_unreached_n3(&["--ttl", "1ms"]);
    machines.cli(1, &["topic", "update", "orders", "--ttl", "1h"]).code(0);
    machines.cli(1, &["send", "orders", "--body", "one"]).code(0);
    let endpoint = Endpoint::from_shared(format!("http://{}", machines.address(3, 0))).expect("a URI");
    let client = Client::over(endpoint.connect().await.expect("the node listens"), "client");
    assert!(client.receive(push("orders", "g", 1_000)).await.1.is_empty());
    let received = machines.cli(1, &["receive", "orders", "-g", "g", "--wait", "15s", "-o", "json"]);
    assert_eq!(received.code(0).json()["body"], "one");
}

#[tokio::test]
async fn a_node_that_has_missed_more_queues_refuses_a_subscription() {
    let (machines, _relay) = with_unreached_n3(&[]);
    machines.cli(1, &["topic", "update", "orders", "--queues", "4"]).code(0);
    let mut admin =
        AdminClient::connect(format!("http://{}", machines.address(3, 0))).await.expect("a connection");
    let request = SubscribeGroupRequest { group: "g".into(), topic: "orders".into(), ..Default::default() };
    let refusal = admin.subscribe_group(request).await.expect_err("n3 knows only one queue");
    assert!(refusal.message().contains("has missed changes"), "{refusal}");
}

/// The leader runs, but its followers do not answer. So the outcome of the send is unknown.
#[test]
fn a_send_without_an_outcome_is_repeated_until_it_is_stored_once() {
    let (local, _) = Local::start_with(3, 1, &[STEADY]);
    local.client(&["topic", "create", "orders"]).code(0);
    let leader = local.leader("g1");
    let signal = signal_others(&local, leader);
    signal("STOP");
    let endpoint = local.endpoint_of(leader);
    let args = ["send", "orders", "--body", "one", "--timeout", "2m", "--log", "client=debug"];
    let mut send = command(&[&args[..], &["--endpoint", &endpoint]].concat());
    let mut send = send.stderr(Stdio::piped()).spawn().expect("the binary runs");
    let mut log = BufReader::new(send.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let seen = log.find(|line| line.contains("outcome is unknown"));
    signal("CONT");
    assert!(seen.is_some(), "the send ended before the leader gave up");
    assert!(send.wait().expect("a child").success(), "{:?}", log.collect::<Vec<_>>());
    let stored = local.client(&["message", "list", "orders", "-o", "json"]).code(0).json();
    assert_eq!(stored["messages"].as_array().map(Vec::len), Some(1), "{stored}");
}

/// With the new queues, about half of the messages belong to a broker group that does not know their first send.
#[tokio::test]
async fn a_repeat_after_more_queues_is_stored_once_while_its_first_broker_group_is_silent() {
    let (local, _) = Local::start_with(3, 2, &[STEADY]);
    let at_first = |args: &[&str]| local.client_of(1, args).code(0);
    at_first(&["topic", "create", "orders", "--queues", "1"]);
    let topic = at_first(&["topic", "describe", "orders", "-o", "json"]).json();
    let earlier = topic["queues"][0]["broker_group"].as_str().expect("a broker group");
    for group in ["meta", "g1", "g2"] {
        local.lead(group, if group == earlier { 3 } else { 1 });
    }
    let endpoint = Endpoint::from_shared(format!("http://{}", local.endpoint_of(1))).expect("a URI");
    let client = Client::over(endpoint.connect().await.expect("the node listens"), "client");
    let messages: Vec<_> = (0..16).map(|_| message("orders", "once")).collect();
    for message in &messages {
        client.send(message.clone()).await;
    }
    at_first(&["topic", "update", "orders", "--queues", "2"]);

    let pid = local.status()["nodes"][2]["pid"].as_u64().expect("a process") as u32;
    testkit::signal(pid, "STOP");
    client.send_all(messages.clone()).await;
    testkit::signal(pid, "CONT");
    for message in &messages {
        client.send(message.clone()).await;
    }
    let stored = at_first(&["message", "list", "orders", "-o", "json"]).json();
    assert_eq!(stored["messages"].as_array().map(Vec::len), Some(messages.len()), "{stored}");
}

/// The connection of a frozen node stays open for seconds after the leader has given the node up.
#[test]
fn the_poll_of_a_lost_node_leases_no_message() {
    let (local, _) = Local::start_with(3, 1, &[STEADY]);
    local.client(&["topic", "create", "orders"]).code(0);
    let leader = local.leader("g1");
    let follower = leader % 3 + 1;
    let at_leader = |args: &[&str]| local.client_of(leader, args);
    let until = |what: &str, holds: &dyn Fn() -> bool| {
        let deadline = Instant::now() + PATIENCE;
        while !holds() {
            assert!(Instant::now() < deadline, "{what}: {}", local.log_of(leader));
            std::thread::sleep(POLL_PAUSE);
        }
    };
    at_leader(&["send", "orders", "--body", "first"]).code(0);
    let endpoint = local.endpoint_of(follower);
    let polling = Printing::start(&["receive", "orders", "-g", "g", "--follow", "--endpoint", &endpoint]);
    polling.line();
    until("the acknowledgement", &|| {
        at_leader(&["group", "describe", "g", "-o", "json"]).code(0).json()["lag"] == 0
    });

    let pid = local.status()["nodes"][follower as usize - 1]["pid"].as_u64().expect("a process");
    let signal = |name| testkit::signal(pid as u32, name);
    let losses =
        || local.log_of(leader).matches(&format!("connection to a peer lost node={follower}")).count();
    let before = losses();
    signal("STOP");
    // The command would move to another node, and get the message there. The frozen node cannot pass the end of its poll on.
    drop(polling);
    until("the loss of the follower", &|| losses() > before);
    let sent = at_leader(&["send", "orders", "--body", "second"]);
    let received = at_leader(&["receive", "orders", "-g", "g", "--wait", "15s", "-o", "json"]);
    signal("CONT");
    sent.code(0);
    let received = received.code(0).json();
    assert_eq!((&received["body"], &received["attempt"]), (&"second".into(), &1.into()), "{received}");
}

/// The log leases the message after the client has got an error. The leader would renew that lease for hours.
#[tokio::test]
async fn a_receive_that_ends_with_an_error_keeps_no_lease() {
    let (local, _) = Local::start(3, 1);
    local.client(&["group", "create", "g", "--from", "first"]).code(0);
    local.client(&["send", "orders", "--body", "one"]).code(0);
    let leader = local.leader("g1");
    let endpoint = Endpoint::from_shared(format!("http://{}", local.endpoint_of(leader))).expect("a URI");
    let client = Client::over(endpoint.connect().await.expect("the leader listens"), "client");
    let attempt =
        |id: u32| ReceiveMessageRequest { attempt_id: Some(id.to_string()), ..push("orders", "g", 1_000) };

    let signal = signal_others(&local, leader);
    signal("STOP");
    let (status, _) = client.receive(attempt(0)).await;
    signal("CONT");
    assert_ne!(status, ok());
    let deadline = Instant::now() + PATIENCE;
    for id in 1.. {
        if let [message] = &client.receive(attempt(id)).await.1[..] {
            assert_eq!(system(message).delivery_attempt, Some(1), "its lease ran out, and was not released");
            break;
        }
        assert!(Instant::now() < deadline, "the message stays leased");
    }
}

/// The log leases the message after the client got an empty answer. That lease would use an attempt.
#[tokio::test]
async fn a_pop_that_is_told_no_message_keeps_no_lease() {
    let (local, _) = Local::start(3, 1);
    local.client(&["group", "create", "g", "--from", "first"]).code(0);
    local.client(&["send", "orders", "--body", "one"]).code(0);
    let leader = local.leader("g1");
    let mut address: SocketAddr = local.endpoint_of(leader).parse().expect("an address");
    address.set_port(address.port() + BROKER);
    let mut client = Older::connect(address, "client").await;
    let pop = [
        ("consumerGroup", "g"),
        ("topic", "orders"),
        ("queueId", "-1"),
        ("maxMsgNums", "1"),
        ("invisibleTime", "3600000"),
        ("pollTime", "1000"),
        ("attemptId", "first"),
    ];

    let signal = signal_others(&local, leader);
    signal("STOP");
    let answer = client.call(code::POP, &pop, b"").await;
    signal("CONT");
    assert_eq!(answer.code, 210, "{}", answer.remark);
    let deadline = Instant::now() + PATIENCE;
    while messages(client.pops("g", "orders", "3600000", "1000").await.body).is_empty() {
        assert!(Instant::now() < deadline, "the message stays leased");
    }
}

/// The client has missed an answer, and repeats its attempt while the broker group with its lease has no leader.
#[tokio::test]
async fn a_repeated_receive_without_a_leader_keeps_no_lease() {
    let (local, _) = Local::start(3, 2);
    local.client(&["group", "create", "g", "--from", "first"]).code(0);
    local.client(&["send", "orders", "--body", "one"]).code(0);
    let leaders = [local.leader("g1"), local.leader("g2")];
    let follower = (1..=3).find(|node| !leaders.contains(node)).expect("three nodes");
    let endpoint = Endpoint::from_shared(format!("http://{}", local.endpoint_of(follower))).expect("a URI");
    let client = Client::over(endpoint.connect().await.expect("the node listens"), "client");
    let attempt =
        |id: u32| ReceiveMessageRequest { attempt_id: Some(id.to_string()), ..push("orders", "g", 1_000) };
    assert_eq!(client.receive(attempt(0)).await.1.len(), 1);
    assert!(client.receive(attempt(1)).await.1.is_empty());

    let signal = signal_others(&local, follower);
    signal("STOP");
    // The node gives its leaders up during the first one.
    let answers = [client.receive(attempt(2)).await.0, client.receive(attempt(0)).await.0];
    signal("CONT");
    assert!(!answers.contains(&ok()), "{answers:?}");
    let deadline = Instant::now() + PATIENCE;
    for id in 3.. {
        if let [message] = &client.receive(attempt(id)).await.1[..] {
            assert_eq!(system(message).delivery_attempt, Some(1), "its lease ran out, and was not released");
            break;
        }
        assert!(Instant::now() < deadline, "the message stays leased");
    }
}

/// A commit through another node has moved the cursor back. The consumer repeats its offset, and leaves while the leader is frozen.
#[tokio::test]
async fn the_last_repeat_of_a_commit_waits_for_a_leader() {
    let (local, _) = Local::start_with(3, 1, &[STEADY]);
    local.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    local.client(&["send", "orders", "--count", "2"]).code(0);
    let leader = local.leader("g1");
    let follower = leader % 3 + 1;
    let join = async |node: u64, id: &str| {
        let mut address: SocketAddr = local.endpoint_of(node).parse().expect("an address");
        address.set_port(address.port() + BROKER);
        let mut client = Older::connect(address, id).await;
        client.joins("g", "orders", "*").await.ok();
        client.pulls("g", "orders", 0).await;
        client
    };
    let (mut late, mut owner) = (join(leader, "late").await, join(follower, "owner").await);
    let place = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0")];
    let commit = |offset| [&place[..], &[("commitOffset", offset)]].concat();
    owner.call(code::COMMIT, &commit("2"), b"").await.ok();
    late.call(code::COMMIT, &commit("1"), b"").await.ok();
    assert_eq!(late.call(code::COMMITTED, &place, b"").await.ok().field("offset"), "1");

    let signal = signal_others(&local, follower);
    signal("STOP");
    owner.tell(code::COMMIT, &commit("2"), b"").await;
    let left = owner.call(code::UNREGISTER, &[("clientID", "owner"), place[0]], b"").await;
    signal("CONT");
    left.ok();
    let deadline = Instant::now() + PATIENCE;
    while late.call(code::COMMITTED, &place, b"").await.ok().field("offset") != "2" {
        assert!(Instant::now() < deadline, "the repeat was dropped");
        tokio::time::sleep(POLL_PAUSE).await;
    }
}
