//! A broker group that is lost for good: it blocks nothing else, and can be given up.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};
use testkit::{BROKER, Ended, Image, Local, Machines, PATIENCE, ledgermq, until};

use crate::cluster::placement::group_at;
use crate::edge::rocketmq4::client::{Frame, Older, code, messages};

/// Three nodes. `g2` is only on the third, and has queue 0 of the topic `orders`.
fn with_a_group_on_one_node() -> Machines {
    let machines = Machines::founded();
    machines.cli(1, &["cluster", "add-groups", "--nodes", "n3"]).code(0);
    machines.cli(1, &["topic", "create", "orders", "--type", "fifo", "--queues", "2"]).code(0);
    machines.cli(1, &["group", "create", "readers", "--fifo"]).code(0);
    assert_eq!(groups_of(&machines, "orders"), ["g2", "g1"]);
    machines
}

/// The broker group of each queue.
fn groups_of(machines: &Machines, topic: &str) -> Vec<Value> {
    let described = machines.cli(1, &["topic", "describe", topic, "-o", "json"]).code(0).json();
    described["queues"]
        .as_array()
        .expect("queues")
        .iter()
        .map(|queue| queue["broker_group"].clone())
        .collect()
}

/// Sends messages to both queues of `orders`, and returns their bodies.
fn send(machines: &Machines, node: usize, prefix: &str) -> BTreeSet<String> {
    let bodies: BTreeSet<String> = (0..6).map(|number| format!("{prefix} {number}")).collect();
    for (number, body) in bodies.iter().enumerate() {
        let group = format!("customer{number}");
        machines
            .cli(node, &["send", "orders", "--body", body, "--message-group", &group, "--timeout", "60s"])
            .code(0);
    }
    bodies
}

fn receive(machines: &Machines, node: usize, mut missing: BTreeSet<String>) {
    let deadline = Instant::now() + PATIENCE;
    while !missing.is_empty() {
        assert!(Instant::now() < deadline, "these messages do not arrive: {missing:?}");
        let receive = ["receive", "orders", "--group", "readers", "--max", "6", "--wait", "2s", "-o", "json"];
        for line in machines.cli(node, &receive).out.lines() {
            let message: Value = serde_json::from_str(line).expect("JSON");
            missing.remove(message["body"].as_str().expect("a body"));
        }
    }
}

fn id_of(machines: &Machines, name: &str) -> u64 {
    let status = machines.status(1);
    let named = status["nodes"].as_array().expect("nodes").iter().filter(|node| node["name"] == name);
    named.filter_map(|node| node["id"].as_u64()).max().expect("the node")
}

fn assert_names_the_way_out(refused: Ended) {
    let refused = refused.code(1);
    assert!(
        refused.err.contains("cluster give-up") && refused.err.contains("cluster recover"),
        "{refused:?}"
    );
}

#[test]
fn a_lost_group_blocks_nothing_else_and_is_given_up() {
    let mut machines = with_a_group_on_one_node();
    let refused = machines.cli(1, &["cluster", "give-up", "g2", "--yes"]).code(1);
    assert!(refused.err.contains("g2 is not lost"), "{refused:?}");
    let old = id_of(&machines, "n3");
    machines.wipe(3);
    machines.start(3);

    let deadline = Instant::now() + PATIENCE;
    while !machines.voters(1)[..2].iter().all(|voters| voters.len() == 3 && !voters.contains(&old)) {
        assert!(Instant::now() < deadline, "the new node gets no votes: {}", machines.log(3));
    }
    let old = old.to_string();
    assert_names_the_way_out(machines.cli(1, &["cluster", "add-node", "n3", "--wait", "1s"]));
    assert_names_the_way_out(machines.cli(1, &["cluster", "replace-node", &old, "n3", "--yes"]));
    assert_names_the_way_out(machines.cli(1, &["cluster", "remove-node", &old, "--yes"]));
    assert_names_the_way_out(
        machines.cli(1, &["cluster", "move-replica", "g2", "--from", &old, "--to", "n1", "--yes"]),
    );
    let doctor = machines.cli(1, &["cluster", "doctor"]);
    assert!(doctor.out.contains("cluster give-up g2"), "{doctor:?}");
    let joining = id_of(&machines, "n3").to_string();
    let refused = machines.cli(1, &["cluster", "add-groups", "--nodes", &joining]).code(1);
    assert!(refused.err.contains("is still joining"), "{refused:?}");
    machines.cli(1, &["topic", "create", "fresh", "--queues", "2"]).code(0);
    assert_eq!(groups_of(&machines, "fresh"), ["g1", "g1"]);

    let listed = machines.cli(2, &["cluster", "give-up", "g2", "--dry-run", "-o", "json"]).code(0).json();
    assert_eq!(
        (&listed["topics"][0]["topic"], &listed["topics"][0]["queues"]),
        (&json!("orders"), &json!([0]))
    );
    assert_eq!((&listed["dead_letters"], &listed["given_up"]), (&json!(["readers"]), &json!(false)));
    let unasked = machines.cli(2, &["cluster", "give-up", "g2"]).code(2);
    assert!(unasked.err.contains("orders") && unasked.err.contains("--yes"), "{unasked:?}");
    for node in [2, 1] {
        let done = machines.cli(node, &["cluster", "give-up", "g2", "--yes", "-o", "json"]).code(0).json();
        assert_eq!(done["successor"], "g3");
    }

    machines.cli(1, &["cluster", "add-node", "n3", "--wait", "2m"]).code(0);
    machines.until_ready(&[3]);
    assert_eq!(groups_of(&machines, "orders"), ["g3", "g1"]);
    receive(&machines, 2, send(&machines, 3, "after"));
    let status = machines.status(3);
    let names: Vec<&Value> =
        status["groups"].as_array().expect("groups").iter().map(|group| &group["name"]).collect();
    assert_eq!(names, ["meta", "g1", "g3"]);
    assert_eq!((status["nodes"].as_array().map(Vec::len), &status["given_up"]), (Some(3), &json!(["g2"])));
}

#[test]
fn the_successor_of_a_placed_group_begins_while_a_node_is_still_joining() {
    let mut machines = Machines::founded();
    machines.cli(1, &["cluster", "add-groups", "--nodes", "n1,n2,n3"]).code(0);
    machines.cli(1, &["topic", "create", "orders", "--broker-group", "g2"]).code(0);
    machines.cli(1, &["cluster", "remove-voter", "n1", "--group", "g2", "--yes"]).code(0);
    let old = id_of(&machines, "n3");
    machines.wipe(3);
    machines.start(3);
    until("the new node has the votes of meta and g1", || {
        machines.voters(1)[..2].iter().all(|voters| voters.len() == 3 && !voters.contains(&old))
    });
    until("g2 is lost", || machines.cli(1, &["cluster", "give-up", "g2", "--dry-run"]).code == 0);

    machines.cli(1, &["cluster", "give-up", "g2", "--yes", "--wait", "2m"]).code(0);
    machines.cli(1, &["send", "orders", "--timeout", "60s"]).code(0);
    machines.until_ready(&[1, 2, 3]);
}

#[test]
fn a_successor_with_fewer_replicas_grows_to_three() {
    let (local, _) = Local::start(5, 1);
    local.client(&["cluster", "add-groups", "--nodes", "3,4,5"]).code(0);
    local.client(&["topic", "create", "orders", "--broker-group", "g2"]).code(0);
    // Two nodes can then keep `meta` running, and only those two can begin the successor.
    for node in ["3", "4", "5"] {
        local.client(&["cluster", "remove-voter", node, "--group", "meta", "--yes"]).code(0);
    }
    for node in ["3", "4", "5"] {
        local.local(&["kill", node]).code(0);
    }
    until("g2 is lost", || local.client(&["cluster", "give-up", "g2", "--dry-run"]).code == 0);
    let given_up = local.client(&["cluster", "give-up", "g2", "--yes", "--wait", "2m"]).code(0);
    assert!(given_up.err.contains("cluster add-voter NODE --group g3"), "{given_up:?}");
    local.client(&["send", "orders", "--timeout", "60s"]).code(0);

    for node in ["3", "4"] {
        local.local(&["restart", node]).code(0);
    }
    until("node 3 votes", || local.client(&["cluster", "add-voter", "3", "--group", "g3"]).code == 0);
    until("three voters", || group_at(&local, 1, "g3")["voters"] == json!([1, 2, 3]));
    let refused = local.client(&["cluster", "add-voter", "4", "--group", "g3"]).code(1);
    assert!(refused.err.contains("g3 has no replica at node 4"), "{refused:?}");
    assert_eq!(group_at(&local, 1, "g3")["placement"], json!([1, 2, 3]));
}

#[test]
fn a_broker_group_on_one_node_grows_and_survives_the_loss_of_that_node() {
    let mut machines = with_a_group_on_one_node();
    let sent = send(&machines, 1, "before");
    for node in ["n1", "n2"] {
        machines.cli(1, &["cluster", "add-voter", node, "--group", "g2"]).code(0);
    }
    machines.wipe(3);
    receive(&machines, 1, sent);
}

#[test]
fn r6_the_replica_of_a_group_that_was_given_up_is_not_served_and_not_deleted() {
    let mut machines = with_a_group_on_one_node();
    let before = send(&machines, 1, "before");
    machines.kill(3);
    machines.cli(1, &["cluster", "give-up", "g2", "--yes"]).code(0);

    // Its catalog is old, and its replica of g2 needs no other vote.
    machines.start(3);
    machines.until_ready(&[3]);
    receive(&machines, 1, send(&machines, 3, "after"));

    let removed = machines.cli(1, &["cluster", "remove-node", "n3", "--yes"]).code(0);
    assert!(removed.out.contains("except a replica of g2"), "{removed:?}");
    machines.exit_code(3);
    machines.start(3);
    machines.cli(1, &["cluster", "add-node", "n3", "--wait", "2m"]).code(0);
    let mut former =
        std::fs::read_dir(Path::new(&machines.data(3)).join("former")).expect("the old data is kept");
    let former = former.next().expect("a node").expect("readable").path();
    let file = machines.path("salvaged");
    ledgermq(&["log", "salvage", former.to_str().expect("UTF-8"), "--to", file.to_str().expect("UTF-8")])
        .code(0);
    let salvaged = std::fs::read_to_string(file).expect("written");
    assert!(before.iter().any(|body| salvaged.contains(body)) && !salvaged.contains("after"), "{salvaged}");
}

#[test]
fn a_mirror_does_not_continue_in_offsets_that_its_source_uses_again() {
    let mut machines = Machines::founded();
    machines.cli(1, &["cluster", "add-groups", "--nodes", "n3"]).code(0);
    machines
        .cli(1, &["topic", "create", "events", "--type", "mixed", "--queues", "1", "--broker-group", "g2"])
        .code(0);
    machines.cli(1, &["send", "events", "--body", "old"]).code(0);
    let (target, _) = Local::start(1, 1);
    target
        .client(&["mirror", "create", "dr", "--from", &machines.address(1, 0), "--topics", "events"])
        .code(0);
    let until_shown = |command: &[&str], text: &str| {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let shown = target.client(command);
            if shown.out.contains(text) {
                return;
            }
            assert!(Instant::now() < deadline, "{shown:?}");
        }
    };
    until_shown(&["topic", "export", "events"], "\"old\"");

    // The mirror must not see the queue while it is shorter than the copy.
    target.client(&["mirror", "pause", "dr"]).code(0);
    machines.kill(3);
    machines.cli(1, &["cluster", "give-up", "g2", "--yes"]).code(0);
    machines.cli(1, &["send", "events", "--body", "new", "--count", "2", "--timeout", "60s"]).code(0);
    target.client(&["mirror", "resume", "dr"]).code(0);

    until_shown(&["mirror", "status", "dr"], "may be the only one with the lost messages");
    let refused = target.client(&["mirror", "promote", "dr", "--yes"]).code(1);
    assert!(refused.err.contains("`cluster give-up` at the source"), "{refused:?}");
    until_shown(&["mirror", "promote", "dr", "--dry-run"], "an unknown number of messages of topic events");
    assert_eq!(target.client(&["topic", "export", "events"]).code(0).out.lines().count(), 1);

    // A delayed message makes a promotion read the rest of its queue.
    machines.cli(1, &["send", "events", "--body", "later", "--delay", "1h"]).code(0);
    let promoted = target.client(&["mirror", "promote", "dr", "--yes", "--now", "-o", "json"]).code(0).json();
    let items = promoted["left_behind"].as_array().expect("items");
    assert!(items.iter().any(|it| it["kind"] == "delayed" && it["messages"] == 1), "{promoted}");
    assert!(items.iter().any(|it| it["kind"] == "messages" && it["messages"].is_null()), "{promoted}");
    assert!(promoted["copies"][0]["missing"].is_null(), "{promoted}");
    assert_eq!(target.client(&["topic", "export", "events"]).code(0).out.lines().count(), 1);
}

#[test]
fn a_mirror_does_not_continue_after_its_source_was_shorter() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    machines.cli(1, &["topic", "create", "events", "--queues", "1"]).code(0);
    machines.save(1, "image");
    machines.cli(1, &["send", "events", "--body", "lost"]).code(0);
    let (target, _) = Local::start(1, 1);
    target
        .client(&["mirror", "create", "dr", "--from", &machines.address(1, 0), "--topics", "events"])
        .code(0);
    let export = ["topic", "export", "events"];
    until("the copy has the message", || target.client(&export).out.contains("\"lost\""));

    machines.kill(1);
    machines.load(1, "image", Image::Disk);
    machines.start_all(&[1]);
    until("the mirror notices", || {
        target.client(&["mirror", "status", "dr"]).out.contains("may have lost messages")
    });
    machines.cli(1, &["send", "events", "--body", "new", "--count", "2", "--timeout", "60s"]).code(0);

    let refused = target.client(&["mirror", "promote", "dr", "--yes"]).code(1);
    assert!(refused.err.contains("may have lost messages"), "{refused:?}");
    assert_eq!(target.client(&export).code(0).out.lines().count(), 1);
}

#[test]
fn the_subscriptions_to_a_work_queue_outlast_their_broker_group() {
    let mut machines = with_a_group_on_one_node();
    let run = |machines: &Machines, line: &str| machines.cli(1, &line.split(' ').collect::<Vec<_>>());
    run(&machines, "topic create jobs --keep unacknowledged --broker-group g2").code(0);
    for group in ["named", "gone"] {
        run(&machines, &format!("group create {group}")).code(0);
        run(&machines, &format!("group subscribe {group} jobs")).code(0);
    }
    run(&machines, "group delete-subscription gone jobs --yes").code(0);
    run(&machines, "send jobs --body old --timeout 60s").code(0);
    run(&machines, "receive jobs --group reader --wait 60s").code(0);
    machines.kill(3);
    run(&machines, "cluster give-up g2 --yes").code(0);

    run(&machines, "send jobs --body new --timeout 60s").code(0);
    for (group, is_new, lag) in [("named", false, 1), ("reader", false, 1), ("gone", true, 0)] {
        let answer =
            run(&machines, &format!("group subscribe {group} jobs --from last -o json")).code(0).json();
        assert_eq!((&answer["created"], &answer["lag"]), (&json!(is_new), &json!(lag)), "{group}");
    }
}

/// Pulls queue 0 of `orders` and commits the same offset, until the answer is not "no new message".
async fn pull_and_commit(client: &mut Older, offset: &str) -> Frame {
    let fields = [
        ("consumerGroup", "readers"),
        ("topic", "orders"),
        ("queueId", "0"),
        ("queueOffset", offset),
        ("maxMsgNums", "32"),
        ("sysFlag", "7"),
        ("commitOffset", offset),
        ("suspendTimeoutMillis", "1000"),
        ("subscription", "*"),
        ("subVersion", "1"),
        ("expressionType", "TAG"),
    ];
    let deadline = Instant::now() + PATIENCE;
    loop {
        let answer = client.call(code::PULL, &fields, b"").await;
        if answer.code != 19 {
            return answer;
        }
        assert!(Instant::now() < deadline, "no message at offset {offset}");
    }
}

#[tokio::test]
async fn a_running_consumer_of_rocketmq_4_skips_no_message_of_the_successor() {
    let (local, _) = Local::start(3, 1);
    local.client(&["cluster", "add-groups", "--nodes", "3"]).code(0);
    local.client(&["topic", "create", "orders", "--queues", "1", "--broker-group", "g2"]).code(0);
    local.client(&["group", "create", "readers"]).code(0);
    local.client(&["send", "orders", "--body", "old", "--timeout", "60s"]).code(0);
    let mut address: SocketAddr = local.endpoint_of(1).parse().expect("an address");
    address.set_port(address.port() + BROKER);
    let mut client = Older::connect(address, "client").await;
    assert_eq!(pull_and_commit(&mut client, "0").await.ok().field("nextBeginOffset"), "1");

    local.local(&["kill", "3"]).code(0);
    until("g2 is lost", || local.client(&["cluster", "give-up", "g2", "--dry-run"]).code == 0);
    local.client(&["cluster", "give-up", "g2", "--yes", "--wait", "2m"]).code(0);
    local.client(&["send", "orders", "--body", "new", "--count", "2", "--timeout", "60s"]).code(0);

    let moved = pull_and_commit(&mut client, "1").await;
    assert_eq!((moved.code, moved.field("nextBeginOffset")), (21, "0"), "{moved:?}");
    let pulled = messages(pull_and_commit(&mut client, "0").await.ok().body);
    assert_eq!((pulled[0].offset, pulled[0].body.as_str()), (0, "new"));
}
