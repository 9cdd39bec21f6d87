//! The nodes reach each other when a firewall forgets connections, and a node that no peer reaches admits no clients.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use testkit::{
    BROKER, Ended, HTTP, Machines, NAME_SERVER, PATIENCE, Process, Relay, command, ledgermq, until,
};

use crate::edge::rocketmq4::client::Older;

/// The first byte of a framed connection.
const FRAMED: u8 = 0xf6;
/// The same of HTTP/2.
const HTTP2: u8 = b'P';
const SECRET: &str = "correct-horse-battery-staple";

#[test]
fn appends_and_forwards_leave_a_forgotten_connection() {
    let mut machines = Machines::with_seeds(&[1, 2, 3]);
    let relays = [1, 2, 3].map(|node| Relay::before(&machines, node));
    (1..=3).for_each(|node| machines.start_with(node, &relays[node - 1].settings, &[]));
    machines.until_ready(&[1, 2, 3]);
    machines.cli(1, &["topic", "create", "orders", "--queues", "1"]).code(0);
    let is_logged = |words: &str, purpose: &str| {
        let has = |line: &str| line.contains(words) && line.contains(purpose);
        (1..=3).any(|node| machines.log(node).lines().any(has))
    };
    let mut sent = 0;
    let mut send_until = |words: &str, before: &dyn Fn()| {
        until(words, || {
            before();
            for node in 1..=3 {
                machines.cli(node, &["send", "orders", "--body", "x", "--timeout", "2m"]).code(0);
                sent += 1;
            }
            is_logged(words, "Appends") && is_logged(words, "Forwards")
        });
    };
    send_until("peer opened a framed connection", &|| ());
    let forget = || relays.iter().for_each(|relay| relay.forget(FRAMED));
    send_until("a connection is silent although its peer answers", &forget);
    let described = machines.cli(1, &["topic", "describe", "orders", "-o", "json"]);
    assert_eq!(super::recover::stored(described), sent);
}

#[test]
fn a_waiting_receive_leaves_a_forgotten_connection() {
    let mut machines = Machines::with_seeds(&[1, 2, 3]);
    let relay = Relay::before(&machines, 1);
    machines.start_with(1, &relay.settings, &[]);
    machines.start_all(&[2, 3]);
    machines.cli(2, &["topic", "create", "orders", "--queues", "1"]).code(0);
    machines.cli(2, &["group", "create", "readers", "--from", "first"]).code(0);
    let (endpoint, output) = (machines.address(2, 0), machines.file("received"));
    let args = ["receive", "orders", "--group", "readers", "--follow", "--endpoint", &endpoint];
    let reader = Process::logged(command(&args), output);
    let is_cut = |line: &str| line.contains("although its peer answers") && line.contains("lane=Requests");
    let mut sent = 0;
    // On a busy machine a ping of HTTP/2 may be first.
    until("a cut", || {
        machines.lead("g1", 1);
        for forgets in [false, true] {
            if forgets {
                relay.forget(HTTP2);
            }
            sent += 1;
            let body = format!("message-{sent}-");
            machines.cli(1, &["send", "orders", "--body", &body, "--timeout", "2m"]).code(0);
            reader.until_logged(&body);
        }
        machines.log(2).lines().any(is_cut)
    });
}

/// Three nodes with access control, led by n1.
fn guarded_with_relay_before_n3() -> (Machines, Relay) {
    let mut machines = Machines::with_seeds(&[1, 2, 3]).steady();
    let (key, secret) = (machines.file("key"), machines.file("secret"));
    ledgermq(&["acl", "new-key", "--out", &key]).code(0);
    std::fs::write(&secret, SECRET).expect("written");
    let access =
        format!("access.enabled = true\naccess.secrets_key = {key:?}\naccess.admin_secret = {secret:?}\n");
    let relay = Relay::before(&machines, 3);
    (1..=2).for_each(|node| machines.start_with(node, &access, &[]));
    let [name_server, broker] = [NAME_SERVER, BROKER].map(|distance| machines.address(3, distance));
    let remoting = format!(
        "remoting.enabled = true\nremoting.name_server_bind = {name_server:?}\nremoting.broker_bind = {broker:?}\n"
    );
    machines.start_with(3, &format!("{access}{remoting}{}", relay.settings), &[]);
    machines.until_ready(&[1, 2, 3]);
    for group in ["meta", "g1"] {
        let transfer = ["cluster", "transfer-leader", group, "--to", "n1"];
        until("n1 leads", || as_admin(&machines, 1, &transfer).code == 0);
    }
    (machines, relay)
}

fn as_admin(machines: &Machines, node: usize, args: &[&str]) -> Ended {
    let secret = machines.file("secret");
    machines.cli(node, &[args, &["--access-key", "admin", "--secret-key-file", &secret]].concat())
}

#[tokio::test]
async fn a_node_that_lacks_a_rule_does_not_report_all_rules_as_deleted() {
    const DELETE_ACL: i32 = 3008;
    let (machines, relay) = guarded_with_relay_before_n3();
    as_admin(&machines, 1, &["user", "create", "shop"]).code(0);
    until("n3 knows the user", || as_admin(&machines, 3, &["user", "list"]).out.contains("shop"));
    let address = machines.address(3, BROKER).parse().expect("an address");
    let mut tool = Older::connect_as(address, "tool", "admin").await;
    tool.call(DELETE_ACL, &[("subject", "User:shop")], b"").await.ok();

    relay.cut();
    as_admin(&machines, 1, &["acl", "create", "shop", "--resource", "topic:pay", "--actions", "publish"])
        .code(0);
    let deleted = tool.call(DELETE_ACL, &[("subject", "User:shop")], b"").await;
    assert_ne!(deleted.code, 0, "{deleted:?}");
}

#[tokio::test]
async fn a_node_that_has_missed_a_deletion_does_not_skip_a_denial_of_an_account() {
    const UPDATE_ACCOUNT: i32 = 50;
    let (machines, relay) = guarded_with_relay_before_n3();
    let address = machines.address(3, BROKER).parse().expect("an address");
    let mut tool = Older::connect_as(address, "tool", "admin").await;
    as_admin(&machines, 1, &["user", "create", "shop"]).code(0);
    until("n3 knows the user", || as_admin(&machines, 3, &["user", "list"]).out.contains("shop"));
    let account = [("accessKey", "shop"), ("topicPerms", "pay=DENY")];
    tool.call(UPDATE_ACCOUNT, &account, b"").await.ok();

    relay.cut();
    as_admin(&machines, 1, &["acl", "delete", "shop", "--resource", "topic:pay", "--yes"]).code(0);
    // n3 still has the denial when the request arrives, and catches up while it serves the request.
    let asked = tool.ask(UPDATE_ACCOUNT, &account, b"").await;
    relay.mend();
    let updated = tool.answer(asked).await;
    let rules = as_admin(&machines, 1, &["acl", "list"]).out;
    assert!(updated.code != 0 || rules.contains("topic:pay"), "{updated:?}: {rules}");
}

#[test]
fn a_node_that_only_calls_out_refuses_a_disabled_user_and_can_be_examined() {
    let (machines, relay) = guarded_with_relay_before_n3();
    let admin = |node: usize, args: &[&str]| as_admin(&machines, node, args);
    let secret = machines.file("secret");
    admin(1, &["topic", "create", "orders", "--queues", "1"]).code(0);
    admin(1, &["user", "create", "op", "--admin", "--secret-file", &secret]).code(0);
    admin(1, &["user", "create", "other", "--secret-file", &secret]).code(0);
    let ask = |user: &str, route: &str| {
        let basic = BASE64_STANDARD.encode(format!("{user}:{SECRET}"));
        ask_n3(&machines, route, &format!("authorization: Basic {basic}\r\n"))
    };
    let send = "POST /api/v1/topics/orders/send";
    until("a send through n3", || is_ok(&ask("op", send)));

    relay.cut();
    admin(1, &["user", "update", "op", "--disable"]).code(0);
    // n3 does not know yet that it is cut off.
    let changed = ask("op", "DELETE /api/v1/users/other");
    assert!(changed.starts_with("HTTP/1.0 503"), "{changed}");
    until("a refusal", || ask("op", send).contains("has missed changes"));
    let deleted = ask("op", "DELETE /api/v1/topics/orders");
    assert!(deleted.starts_with("HTTP/1.0 503"), "{deleted}");
    for route in ["GET /api/v1/cluster", "GET /api/v1/groups"] {
        let answer = ask("admin", route);
        assert!(is_ok(&answer), "{route}: {answer}");
    }

    relay.mend();
    until("n3 serves again", || is_ok(&ask("admin", send)));
    assert!(ask("op", send).starts_with("HTTP/1.0 401"));
}

#[test]
fn a_node_that_only_calls_out_decides_nothing_by_old_settings() {
    let mut machines = Machines::with_seeds(&[1, 2, 3]).steady();
    let relay = Relay::before(&machines, 3);
    (1..=2).for_each(|node| machines.start_with(node, "", &[]));
    machines.start_with(3, &relay.settings, &[]);
    machines.until_ready(&[1, 2, 3]);
    ["meta", "g1"].iter().for_each(|group| machines.lead(group, 1));
    machines.cli(1, &["topic", "create", "orders", "--queues", "1"]).code(0);
    let ask = |route: &str| ask_n3(&machines, route, "");
    let send = "POST /api/v1/topics/orders/send";
    until("a send through n3", || is_ok(&ask(send)));

    relay.cut();
    machines.cli(1, &["topic", "update", "orders", "--queues", "4"]).code(0);
    let described = ask("GET /api/v1/topics/orders");
    assert!(described.contains("has missed changes"), "{described}");
    until("a refusal", || ask(send).contains("has missed changes"));
    assert!(is_ok(&ask("GET /api/v1/cluster")));
    let examined = ask("GET /api/v1/doctor");
    assert!(examined.contains("it refuses clients"), "{examined}");

    relay.mend();
    until("n3 serves again", || is_ok(&ask(send)));
}

/// Asks over HTTP, because the command line could move to another node. Each of the `headers` ends with a line break.
fn ask_n3(machines: &Machines, route: &str, headers: &str) -> String {
    let body = if route.starts_with("POST") { "x" } else { "" };
    let request = format!(
        "{route} HTTP/1.0\r\nhost: localhost\r\n{headers}content-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(machines.address(3, HTTP)).expect("a connection");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

fn is_ok(answer: &str) -> bool {
    answer.starts_with("HTTP/1.0 200")
}
