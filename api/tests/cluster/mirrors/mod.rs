//! Two clusters: a mirror copies while the leaders on both sides are killed, and then the copies take over.

mod growth;
mod histories;
mod last_step;

use std::collections::BTreeSet;
use std::time::Instant;

use proto::v2::ReceiveMessageRequest;
use serde_json::Value;
use testkit::{Local, PATIENCE};
use tokio::task::JoinSet;

use crate::cluster::kill::{ACKS_BETWEEN, Acked, Load, channels, check, read_all, until};
use crate::cluster::placement::receive_all;
use crate::edge::client::{message_with, receive, seconds};
use crate::edge::operator::Operator;

const SENDERS: usize = 8;
/// Kills on each side.
const KILLS: usize = 2;
/// The distance of a node's name server from its first port, in `ledgermq local`.
const NAME_SERVER: u16 = 3;

/// The address at which a cluster is a source of the kind Apache RocketMQ.
fn name_server(source: &Local) -> String {
    let (host, port) = source.endpoint.rsplit_once(':').expect("a port");
    format!("rocketmq://{host}:{}", port.parse::<u16>().expect("a port") + NAME_SERVER)
}

/// The places of a consumer group in the queues of the topic.
fn places(local: &Local, group: &str) -> Vec<[Value; 4]> {
    let offsets = local.client(&["group", "offsets", group, "orders", "-o", "json"]).code(0).json();
    let queues = offsets["queues"].as_array().expect("queues").iter();
    queues
        .map(|queue| ["queue", "acked_offset", "next_offset", "end_offset"].map(|name| queue[name].clone()))
        .collect()
}

fn copy(mirror: &Value) -> &Value {
    mirror["copies"].as_array().and_then(|copies| copies.first()).unwrap_or(&Value::Null)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_copies_each_message_once_and_takes_over() {
    let (source, started) = Local::start(3, 1);
    let (target, copying) = Local::start(3, 2);
    source.client(&["topic", "create", "orders", "--type", "fifo"]).code(0);
    for group in ["billing", "audit"] {
        source.client(&["group", "create", group]).code(0);
    }
    let create = ["mirror", "create", "dr", "--from", &source.endpoint, "--topics", "ord*", "--groups", "*"];
    target.client(&create).code(0);

    let (load, stop) = Load::over(channels(&started));
    let mut senders = JoinSet::new();
    for number in 0..SENDERS {
        let load = load.clone();
        senders.spawn(async move { (number, load.send(number).await) });
    }
    for _ in 0..KILLS {
        for side in [&source, &target] {
            until(&load.acks, ACKS_BETWEEN).await;
            let leader = side.leader("g1").to_string();
            side.local(&["kill", &leader]).code(0);
            until(&load.acks, ACKS_BETWEEN).await;
            side.local(&["restart", &leader]).code(0);
        }
    }
    source.client(&["receive", "orders", "-g", "billing", "--max", "32", "--wait", "20s"]).code(0);
    stop.send_replace(true);
    let mut acked: Vec<(usize, Vec<Acked>)> = senders.join_all().await;
    acked.sort_unstable_by_key(|(number, _)| *number);
    let acked: Vec<Vec<Acked>> = acked.into_iter().map(|(_, acked)| acked).collect();

    let wanted = places(&source, "billing");
    let deadline = Instant::now() + PATIENCE;
    while places(&target, "billing") != wanted {
        assert!(Instant::now() < deadline, "{wanted:?} at the source, here {:?}", places(&target, "billing"));
    }
    let refused = target.client(&["send", "orders", "--body", "early", "--message-group", "order-0"]);
    assert!(refused.code != 0 && refused.err.contains("ledgermq mirror promote"), "{refused:?}");

    let promoted = target.client(&["mirror", "promote", "dr", "--yes", "-o", "json"]).code(0).json();
    let (state, missing) = (&copy(&promoted)["state"], &copy(&promoted)["missing"]);
    assert_eq!((state, missing), (&"promoted".into(), &0.into()), "{promoted}");
    let channels = channels(&copying);
    let found = read_all(channels[0].clone(), acked.iter().map(Vec::len).sum()).await;
    check(&acked, &found);

    // A producer that moves over repeats its last send, and goes on.
    let (load, _stop) = Load::over(channels);
    let last = acked[0].last().expect("an ack");
    let message = |body: &str, id: Option<&str>| {
        message_with("orders", body, |system| {
            system.message_group = Some("order-0".into());
            if let Some(id) = id {
                system.message_id = id.to_owned();
            }
        })
    };
    let body = format!("order-0:{}", acked[0].len() - 1);
    let repeated = load.until_acked(&message(&body, Some(&last.id)), &mut 0).await;
    assert_eq!(repeated, last.offset, "the message has come over already");
    let next = load.until_acked(&message("next", None), &mut 0).await;
    assert!(next > last.offset, "the message group goes on at {next}, after {}", last.offset);
    source.client(&["send", "orders", "--body", "late", "--message-group", "order-0"]).code(0);
    let status = target.client(&["mirror", "status", "dr", "-o", "json"]).code(0).json();
    assert_eq!(copy(&status)["state"], "promoted", "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_copies_the_progress_behind_many_unacknowledged_messages() {
    let leased = raft::limits::MIRROR_UNACKED_CUT + 32;
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    source.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    source.client(&["send", "orders", "--body", "job", "--count", &(leased + 2).to_string()]).code(0);
    let operator = Operator::at(&source.endpoint);
    let for_an_hour = ReceiveMessageRequest {
        invisible_duration: Some(seconds(3_600)),
        ..receive("orders", "billing", 20_000)
    };
    for _ in 0..leased / 32 {
        assert_eq!(operator.client.receive(for_an_hour.clone()).await.1.len(), 32);
    }
    operator.consume("orders", "billing", 2).await;

    target
        .client(&[
            "mirror",
            "create",
            "dr",
            "--from",
            &source.endpoint,
            "--topics",
            "orders",
            "--groups",
            "*",
        ])
        .code(0);
    target.client(&["mirror", "promote", "dr", "--yes"]).code(0);
    assert_eq!(places(&target, "billing"), places(&source, "billing"));
}

#[test]
fn a_topic_moves_over_from_rocketmq() {
    // A node answers clients of RocketMQ 4 as RocketMQ does, so it is a source of this kind, too.
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    source.client(&["topic", "create", "orders", "--type", "mixed", "--queues", "2"]).code(0);
    let mut sent = BTreeSet::new();
    for number in 0..5 {
        let body = number.to_string();
        source.client(&["send", "orders", "--body", &body]).code(0);
        sent.insert(body);
    }
    let refused =
        target.client(&["mirror", "create", "old", "--from", "rocketmq://127.0.0.1", "--topics", "*"]);
    assert_eq!(refused.code, 2, "{refused:?}");
    let name_server = name_server(&source);
    target.client(&["mirror", "create", "old", "--from", &name_server, "--topics", "orders"]).code(0);
    let promoted = target.client(&["mirror", "promote", "old", "--yes", "-o", "json"]).code(0).json();
    assert_eq!(copy(&promoted)["missing"], 0, "{promoted}");
    target.client(&["group", "create", "readers", "--from", "first"]).code(0);
    receive_all(&target, 1, &sent);
}

#[test]
fn a_promotion_over_rocketmq_lists_what_stays_at_ledgermq() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>());
    for line in [
        "topic create orders --type mixed --queues 2",
        "topic create plain --type mixed --queues 1",
        "send plain --body now",
        "send orders --body now",
        "send orders --body later --count 3 --delay 1h",
        "receive orders --group audit --wait 1m",
    ] {
        run(&source, line).code(0);
    }
    let name_server = name_server(&source);
    run(&target, &format!("mirror create old --from {name_server} --topics *")).code(0);
    let refused = run(&target, "mirror promote old --yes");
    assert!(refused.code == 1 && refused.err.contains("without rocketmq://"), "{refused:?}");
    let listed = run(&target, "mirror promote old --dry-run -o json").code(1).json();
    let items = listed["left_behind"].as_array().expect("items").iter();
    let items: BTreeSet<String> =
        items.map(|it| format!("{} {} {}", it["kind"], it["topic"], it["messages"])).collect();
    let expected = [r#""delayed" "orders" 3"#, r#""group" "orders" null"#];
    assert_eq!(items, BTreeSet::from(expected.map(str::to_owned)), "{listed}");
    run(&target, "mirror promote old --topic plain --yes").code(0);
    run(&target, "mirror promote old --yes --now").code(0);
}

#[test]
fn a_promotion_copies_or_lists_everything() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 2);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>());
    for line in [
        "topic create orders --type mixed --queues 2",
        "topic create chats --type lite",
        "send orders --body now",
        "send orders --body later --count 3 --delay 1h",
        "receive orders --group audit --wait 1m",
    ] {
        run(&source, line).code(0);
    }
    run(&target, &format!("mirror create dr --from {} --topics * --groups billing", source.endpoint)).code(0);
    let refused = run(&target, "mirror promote dr --yes");
    assert!(
        refused.code == 1 && refused.err.contains("audit") && refused.err.contains("chats"),
        "{refused:?}"
    );
    let listed = run(&target, "mirror promote dr --topic orders --dry-run -o json").code(1).json();
    assert_eq!(
        (&listed["left_behind"][0]["kind"], &listed["left_behind"][1]),
        (&"group".into(), &Value::Null)
    );
    let promoted = run(&target, "mirror promote dr --yes --now -o json").code(0).json();
    assert_eq!(promoted["left_behind"].as_array().map(Vec::len), Some(2), "{promoted}");
    assert_eq!(copy(&promoted)["missing"], Value::Null, "{promoted}");
    let timers = |local: &Local| -> BTreeSet<String> {
        let listed = run(local, "timer list -o json").code(0).json();
        let timers = listed["timers"].as_array().expect("timers").iter();
        timers.map(|it| format!("{} {}", it["message_id"], it["due_unix_ms"])).collect()
    };
    assert_eq!((timers(&target).len(), timers(&target)), (3, timers(&source)));
}

#[test]
fn a_topic_that_the_promotion_has_copied_is_not_listed_as_refused() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>());
    for side in [&source, &target] {
        run(side, "topic create orders").code(0);
    }
    run(&target, &format!("mirror create dr --from {} --topics *", source.endpoint)).code(0);
    testkit::until("the topic here is in the way", || {
        run(&target, "mirror status dr").out.contains("exists here already")
    });
    run(&target, "topic delete orders --yes").code(0);

    let promoted = run(&target, "mirror promote dr --yes -o json").code(0).json();
    assert_eq!(copy(&promoted)["state"], "promoted", "{promoted}");
    assert_eq!(promoted["refused"][0], Value::Null, "{promoted}");
}

#[test]
fn a_promotion_without_its_source_counts_no_copied_message_as_missing() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>());
    run(&source, "topic create orders --queues 2").code(0);
    run(&source, "send orders --body early --count 5").code(0);
    // The look at the source that creates the copy finds it empty.
    run(&target, &format!("mirror create dr --from {} --topics orders", source.endpoint)).code(0);
    testkit::until("the copy has all messages", || {
        run(&target, "topic export orders").out.lines().count() == 5
    });
    source.local(&["kill", "1"]).code(0);

    let promoted = run(&target, "mirror promote dr --yes --now -o json").code(0).json();
    let items = promoted["left_behind"].as_array().expect("items");
    assert!(!items.is_empty() && items.iter().all(|it| it["kind"] == "unknown"), "{promoted}");
    assert_eq!(copy(&promoted)["missing"], Value::Null, "{promoted}");
}

#[test]
fn a_value_counts_after_a_promotion_unless_its_message_has_lapsed_at_the_source() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    let run = |local: &Local, line: &str| local.client(&line.split(' ').collect::<Vec<_>>());
    let topics = ["read", "purged", "expired", "raised"];
    run(&source, "group create g --from first").code(0);
    for topic in topics {
        run(&source, &format!("topic create {topic} --queues 1 --dedup-property KEYS --ttl 9m")).code(0);
        run(&source, &format!("send {topic} --key order-7 --body first")).code(0);
    }
    run(&target, &format!("mirror create dr --from {} --topics *", source.endpoint)).code(0);
    for topic in topics {
        testkit::until("the copy has the message", || {
            run(&target, &format!("topic export {topic}")).code == 0
        });
        // The copy keeps this value, so only the source knows that a message has expired.
        run(&target, &format!("topic update {topic} --ttl 2h")).code(0);
    }
    run(&source, "receive read --group g --max 1").code(0);
    run(&source, "topic purge purged --yes").code(0);
    for topic in ["expired", "raised"] {
        run(&source, &format!("topic update {topic} --ttl 1ms --yes")).code(0);
    }
    run(&source, "topic update raised --ttl 1h").code(0);
    run(&target, "mirror promote dr --yes").code(0);
    let is_stored = topics.map(|topic| {
        run(&target, &format!("send {topic} --key order-7 --body second")).code(0);
        run(&target, &format!("topic export {topic}")).code(0).out.contains("second")
    });
    assert_eq!(is_stored, [false, true, true, true]);
}

#[test]
fn a_star_takes_light_queues_along() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    source.client(&["send", "%LMQ%phone-7", "--body", "unread"]).code(0);
    target
        .client(&["mirror", "create", "dr", "--from", &source.endpoint, "--topics", "*", "--groups", "*"])
        .code(0);
    let deadline = Instant::now() + PATIENCE;
    while target.client(&["topic", "describe", "%LMQ%phone-7"]).code != 0 {
        assert!(Instant::now() < deadline, "the light queue has no copy");
    }
    target.client(&["mirror", "promote", "dr", "--yes"]).code(0);
    let received = target.client(&["receive", "%LMQ%phone-7", "--group", "g", "-o", "json"]).code(0).json();
    assert_eq!(received["body"], "unread");
}

#[test]
fn a_send_for_a_mirrored_light_queue_stores_nothing() {
    let (source, _) = Local::start(1, 1);
    let (target, _) = Local::start(1, 1);
    source.client(&["send", "%LMQ%phone-7", "--body", "unread"]).code(0);
    target.client(&["topic", "create", "commands", "--queues", "1"]).code(0);
    target.client(&["mirror", "create", "dr", "--from", &source.endpoint, "--topics", "*"]).code(0);
    testkit::until("the copy", || target.client(&["topic", "describe", "%LMQ%phone-7"]).code == 0);

    let refused = target.client(&[
        "send",
        "commands",
        "--body",
        "x",
        "--property",
        "INNER_MULTI_DISPATCH=%LMQ%phone-7",
    ]);
    assert!(refused.code != 0 && refused.err.contains("ledgermq mirror promote"), "{refused:?}");
    let topic = target.client(&["topic", "describe", "commands", "-o", "json"]).code(0).json();
    assert_eq!(topic["queues"][0]["next_offset"], 0, "{topic}");
}
