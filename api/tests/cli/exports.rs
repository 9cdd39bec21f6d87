//! An export has every message, and a message from a file is stored again without changing anything else.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use testkit::{BROKER, PATIENCE, until};
use wire::moment::now_unix_ms;
use wire::properties::{ACKNOWLEDGE, LIGHT_QUEUES, TIMER_KEY};

use super::shell::{Node, sorted};

/// Sends a message to queue 0 with the protocol of RocketMQ 4.
pub(super) fn send_as_rocketmq_4(node: &Node, topic: &str, body: &str, properties: &[(&str, &str)]) {
    send_with_flags(node, topic, body, properties, ("0", "0"));
}

/// Returns the id that the broker gives the message.
pub(super) fn send_with_flags(
    node: &Node,
    topic: &str,
    body: &str,
    properties: &[(&str, &str)],
    (flag, sys_flag): (&str, &str),
) -> String {
    let properties: String =
        properties.iter().map(|(name, value)| format!("{name}\u{1}{value}\u{2}")).collect();
    let fields = json!({
        "producerGroup": "p", "topic": topic, "defaultTopic": "TBW102", "defaultTopicQueueNums": "1", "queueId": "0",
        "sysFlag": sys_flag, "bornTimestamp": "1700000000123", "flag": flag, "properties": properties, "reconsumeTimes": "0",
    });
    let header = json!({ "code": 10, "flag": 0, "language": "JAVA", "opaque": 1, "version": 409, "extFields": fields });
    let header = header.to_string();
    let lengths = [4 + header.len() + body.len(), header.len()].map(|length| (length as u32).to_be_bytes());
    let mut stream = TcpStream::connect(("127.0.0.1", node.port + BROKER)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(&[lengths.as_flattened(), header.as_bytes(), body.as_bytes()].concat()).unwrap();

    let mut lengths = [0; 8];
    stream.read_exact(&mut lengths).unwrap();
    let mut answer = vec![0; u16::from_be_bytes([lengths[6], lengths[7]]).into()];
    stream.read_exact(&mut answer).unwrap();
    let answer: Value = serde_json::from_slice(&answer).unwrap();
    assert_eq!(answer["code"], 0, "{answer}");
    answer["extFields"]["msgId"].as_str().expect("an id").to_owned()
}

fn sorted_bodies(node: &Node, topic: &str) -> Vec<String> {
    let mut bodies = node.bodies(topic);
    bodies.sort();
    bodies
}

#[test]
fn messages_that_share_an_id_are_all_exported() {
    let node = Node::start();
    node.run("ledgermq topic create reminders --type delay --queues 1");
    let remind = |body: &str, due: (&str, &str)| {
        send_as_rocketmq_4(&node, "reminders", body, &[("UNIQ_KEY", "ID"), due])
    };
    remind("soon", ("TIMER_DELAY_MS", "100"));
    remind("later", ("DELAY", "17"));
    // These differ in nothing. They are long enough to fill the file below.
    let (same, due) = ("x".repeat(700), (now_unix_ms() + 7_200_000).to_string());
    for _ in 0..3 {
        remind(&same, ("TIMER_DELIVER_MS", &due));
    }
    until("the first reminder", || node.stored("reminders") == 1);
    let all = ["later", "soon", &same, &same, &same];
    assert_eq!(sorted_bodies(&node, "reminders"), all);

    // The limit on the size of files kills the process between equal messages.
    node.ends(-1, "ulimit -c 0 -f 2; exec ledgermq topic export reminders --out file");
    node.fails(0, "ledgermq topic export reminders --out file", &["continuing after the 2 messages"]);
    assert_eq!(node.json("ledgermq topic import copy --from-file file")["imported"], 5);
    assert_eq!(sorted_bodies(&node, "copy"), all);
}

#[test]
fn a_timer_that_becomes_due_during_an_export_is_exported_once() {
    let node = Node::start();
    node.run("ledgermq topic create reminders --type delay --queues 1");
    for body in ["first", "second"] {
        send_as_rocketmq_4(
            &node,
            "reminders",
            body,
            &[("UNIQ_KEY", "ID"), ("TIMER_DELAY_MS", "100"), ("TAGS", "t")],
        );
    }
    until("both reminders", || node.stored("reminders") == 2);
    // An unfinished file from the time when the first one still waited.
    node.ends(-1, "ulimit -c 0 -f 0; exec ledgermq topic export reminders --out file");
    let mut waiting = node.ends(0, "ledgermq topic export reminders | grep first").json();
    (waiting["offset"], waiting["stored_unix_ms"]) = (Value::Null, Value::Null);
    node.write("waiting", [waiting]);
    node.run("(cat waiting; echo) > $(echo file.*.partial)");

    let written = node.json("ledgermq topic export reminders --out file");
    assert_eq!((&written["exported"], &written["delayed"]), (&json!(2), &json!(1)));
    assert_eq!(node.run("grep -c second file"), "1\n");
}

#[test]
fn a_timer_that_is_moved_during_an_export_is_exported_once() {
    let node = Node::start();
    node.run(
        "ledgermq topic create timeouts --type delay
         for key in later due; do ledgermq send timeouts --body $key --timer-key $key --delay 1h; done",
    );
    // An unfinished file with both timers.
    node.ends(-1, "ulimit -c 0 -f 0; exec ledgermq topic export timeouts --out file");
    node.run(
        "ledgermq topic export timeouts > $(echo file.*.partial)
         ledgermq timer move timeouts --key later --delay 2h; ledgermq timer move timeouts --key due --delay 1s",
    );
    until("the moved timer", || node.stored("timeouts") == 1);
    assert_eq!(node.json("ledgermq topic export timeouts --out file")["exported"], 2);

    // This row differs from the message in the queue only in its time, and is another message.
    let mut row = node.ends(0, r#"grep '"body":"due"' file"#).json();
    row["due_unix_ms"] = json!(now_unix_ms() + 10_800_000);
    node.write("row", [row]);
    node.run("ledgermq topic import timeouts --from-file row");
    assert_eq!(sorted_bodies(&node, "timeouts"), ["due", "due", "later"]);
}

#[test]
fn a_dead_letter_from_a_file_is_no_repeat_of_its_original() {
    let node = Node::start();
    node.run(
        "for topic in jobs other; do
             ledgermq topic create $topic --dedup-property KEYS; ledgermq send $topic --key k --body job
         done
         ledgermq group create once --max-attempts 1; ledgermq receive jobs -g once --wait 60s --nack",
    );
    until("the dead letter", || node.stored("%DLQ%once") == 1);
    node.run("ledgermq dlq export once > letters; ledgermq send jobs --from-file letters");
    assert_eq!(node.stored("jobs"), 2);
    for command in ["jobs --from-file letters", "jobs --key k --body job", "other --from-file letters"] {
        node.fails(0, &format!("ledgermq send {command}"), &["1 repeat,"]);
    }
    assert_eq!((node.stored("jobs"), node.stored("other")), (2, 1));

    node.run("sed 's/\"job\"/\"corrected\"/' letters > corrected; ledgermq send jobs --from-file corrected");
    assert_eq!(sorted_bodies(&node, "jobs"), ["corrected", "job", "job"]);

    // Further dead letters of this message: one more in its topic, and one that has failed as a retry.
    let letter: Value = serde_json::from_str(&node.run("cat letters")).unwrap();
    let further = [(1, "jobs"), (2, "%RETRY%once")].map(|(offset, topic)| {
        let mut line = letter.clone();
        (line["dead_letter_offset"], line["topic"]) = (json!(offset), json!(topic));
        line
    });
    node.write("further", further);
    node.run("ledgermq send jobs --from-file further");
    assert_eq!(node.stored("jobs"), 5);
}

#[test]
fn an_import_that_fails_leaves_no_open_transaction() {
    let node = Node::start();
    let open = || node.json("ledgermq transaction list")["transactions"].as_array().unwrap().len();
    node.run("ledgermq topic create payments --type transaction");
    // No message of a transaction can have a delay.
    node.write("rows", [json!({ "body": "paid" }), json!({ "body": "later", "delay": "1h" })]);
    node.fails(1, "ledgermq topic import payments --from-file rows", &["line 2 "]);
    assert_eq!((open(), node.stored("payments")), (0, 1));

    // The import of a message whose transaction is open commits that transaction.
    let sent = node.json("ledgermq send payments --body open --transaction leave-open");
    node.write("again", [json!({ "body": "open", "message_id": sent["message_id"] })]);
    node.run("ledgermq topic import payments --from-file again");
    assert_eq!((open(), sorted_bodies(&node, "payments")), (0, vec!["open".to_owned(), "paid".to_owned()]));
}

#[test]
fn a_delivered_message_does_not_bring_its_timer_key_back() {
    let node = Node::start();
    node.run(
        "ledgermq topic create timeouts --type delay; ledgermq group create shop --max-attempts 1
         ledgermq send timeouts --body old --timer-key order-1 --delay 100ms
         ledgermq receive timeouts -g shop --wait 60s --nack -o json > received
         ledgermq send timeouts --body waits --timer-key order-1 --delay 1h",
    );
    until("the dead letter", || node.json("ledgermq dlq list shop")["dead_letters"] != json!([]));
    node.run(
        "ledgermq dlq export shop > letters; ledgermq topic export timeouts --no-delayed > queued
         sed 's/^{/{\"delay\": \"2h\", /' letters > postponed",
    );
    let commands = [
        "send timeouts --from-file letters --delay 2h",
        "send timeouts --from-file received --delay 2h",
        "send timeouts --from-file queued",
        "topic import timeouts --from-file postponed --new-ids",
    ];
    for command in commands {
        node.fails(0, &format!("ledgermq {command}"), &["LEDGERMQ_TIMER_KEY is left out"]);
    }
    assert_eq!(sorted_bodies(&node, "timeouts"), ["old", "old", "old", "old", "old", "waits"]);

    // A row that a user has written names its timer.
    node.write("new", [json!({ "body": "new", "properties": { TIMER_KEY: "order-1" } })]);
    node.run("ledgermq send timeouts --from-file new --delay 1h");
    assert_eq!(sorted_bodies(&node, "timeouts"), ["new", "old", "old", "old", "old", "old"]);

    // An import keeps the key of a message that was due, and replaces no timer.
    node.run(
        "ledgermq send copy --body waits --timer-key order-1 --delay 1h; ledgermq topic import copy --from-file queued",
    );
    let keys: Vec<_> = node.exported("copy").iter().map(|row| row["properties"][TIMER_KEY].clone()).collect();
    assert_eq!(keys, ["order-1", "order-1"]);
}

#[test]
fn an_import_changes_only_its_topic() {
    let node = Node::start();
    node.write("open", [json!({ "body": "open", "properties": { LIGHT_QUEUES: "%LMQ%door" } })]);
    node.run("ledgermq send commands --from-file open; ledgermq topic export commands --out exported");
    for command in [
        "topic import archive --from-file exported --new-ids",
        "topic import archive --from-file open",
        "send archive --from-file exported",
    ] {
        node.fails(0, &format!("ledgermq {command}"), &["light queues get no copies"]);
    }
    assert_eq!((node.stored("archive"), node.stored("%LMQ%door")), (3, 1));

    node.run("ledgermq topic create jobs --broker-group g1; ledgermq topic create results --broker-group g1");
    let job = node
        .json("ledgermq send jobs --body job > sent; ledgermq receive jobs -g workers --wait 60s --receipts");
    node.write("result", [json!({ "body": "done", "properties": { ACKNOWLEDGE: job["receipt"] } })]);
    node.fails(0, "ledgermq topic import results --from-file result", &["an import acknowledges nothing"]);
    let lit = json!({ ACKNOWLEDGE: job["receipt"], LIGHT_QUEUES: "%LMQ%door" });
    node.write("lit", [json!({ "body": "done", "properties": lit })]);
    node.fails(1, "ledgermq send results --from-file lit", &["or a light queue"]);
    // The lease is still there.
    node.run("ledgermq send results --from-file result");
    assert_eq!(node.stored("results"), 2);
}

#[test]
fn a_repeat_of_a_delayed_message_that_is_due_adds_only_the_missing_copies() {
    let node = Node::start();
    node.run("ledgermq topic create commands --type mixed --queues 1 --dedup-property KEYS");
    let send = |key: &str, queues: &str| {
        node.run(&format!(
            "ledgermq send commands --body {key} --key {key} --delay 2s --property {LIGHT_QUEUES}={queues}"
        ))
    };
    send("open", "%LMQ%door");
    testkit::until("it is due", || node.stored("commands") == 1);
    send("open", "%LMQ%door,%LMQ%window");
    send("close", "%LMQ%door");
    testkit::until("all are due", || node.json("ledgermq timer list")["total"] == 0);
    assert_eq!(node.bodies("%LMQ%door"), ["open", "close"]);
    assert_eq!(node.bodies("%LMQ%window"), ["open"]);
}

#[test]
fn a_recall_names_the_light_queues_whose_copies_stay() {
    let node = Node::start();
    node.write("open", [json!({ "body": "open", "properties": { LIGHT_QUEUES: "%LMQ%door" } })]);
    node.run("ledgermq send commands --from-file open --delay 1h");
    let recall = |topic: &str| {
        let listed = node.json(&format!("ledgermq timer list {topic}"));
        let handle = listed["timers"][0]["recall_handle"].as_str().unwrap();
        node.ends(0, &format!("ledgermq message recall {topic} {handle}")).err
    };
    assert!(recall("commands").contains("still delivered: %LMQ%door"));
    assert!(!recall("%LMQ%door").contains("still delivered"));
    assert_eq!(node.json("ledgermq timer list")["total"], 0);
}

#[test]
fn everything_that_rocketmq_4_can_send_is_imported() {
    let node = Node::start();
    let (long, longest) = ("g".repeat(200), "x".repeat(32_500));
    let names: Vec<String> = (0..200).map(|number| format!("p{number}")).collect();
    let many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "v")).collect();
    let messages: [(&str, &[(&str, &str)]); 9] = [
        ("trace", &[("error", "failed\n\tat Shop.pay(Shop.java:7)\0\u{1}"), ("a\tb", "1"), (" ", "1")]),
        ("large", &[("error", &longest)]),
        ("many", &many),
        ("labels", &[("TAGS", "a||b\n"), ("KEYS", "a\tb \t"), ("__SHARDINGKEY", &long)]),
        ("blank", &[("TAGS", " "), ("__SHARDINGKEY", " ")]),
        ("waits", &[("DELAY", "18"), ("error", "a\nb")]),
        ("", &[]),
        ("", &[("KEYS", "k")]),
        ("plain", &[]),
    ];
    for (body, properties) in messages {
        send_as_rocketmq_4(&node, "old", body, properties);
    }
    node.run(
        "ledgermq topic export old --out old; ledgermq topic import copy --from-file old
         cat old | ledgermq topic import piped --from-file -; ledgermq send sent --from-file old",
    );
    let old = sorted(node.exported("old"));
    assert_eq!(old.len(), messages.len());
    assert_eq!((&sorted(node.exported("copy")), &sorted(node.exported("piped"))), (&old, &old));
    assert_eq!(sorted_bodies(&node, "sent"), sorted_bodies(&node, "old"));

    // The wider limits are those of RocketMQ 4, whose properties are one text with separators.
    let refused = [
        json!({ "properties": { "a": "1\u{2}RETRY_TOPIC\u{1}other" } }),
        json!({ "properties": { "RETRY_TOPIC\u{1}other": "1" } }),
        json!({ "tag": "t\u{2}RETRY_TOPIC\u{1}other" }),
        json!({ "message_group": "x".repeat(33_000) }),
    ];
    for mut row in refused {
        (row["topic"], row["offset"], row["body"]) = (json!("old"), json!(0), json!("refused"));
        node.write("refused", [row]);
        node.fails(
            1,
            "cat refused | ledgermq topic import copy --from-file -",
            &["refused: ", "--skip-lines"],
        );
    }
    // The deletion of a key does not become an empty message.
    node.write("deletion", [json!({ "topic": "prices", "offset": 0, "keys": ["k"], "body": "" })]);
    node.fails(1, "cat deletion | ledgermq topic import copy --from-file -", &["--compact"]);
    node.fails(1, "ledgermq send copy --from-file deletion", &["the body is empty"]);
    assert_eq!(sorted(node.exported("copy")), old);
}

#[test]
fn an_import_keeps_the_order_of_a_queue_that_rocketmq_4_has_chosen() {
    let node = Node::start();
    node.run("ledgermq topic create old --queues 4; ledgermq topic create copy --queues 3");
    let bodies: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    bodies.iter().for_each(|body| send_as_rocketmq_4(&node, "old", body, &[]));
    node.run("ledgermq send old --body free; ledgermq topic export old --out old");
    // The topic has fewer queues than this one needs.
    node.run(r#"sed 's/"queue":0/"queue":4/' old > moved"#);
    for (topic, file, queue) in [("created", "old", 0), ("copy", "moved", 1)] {
        let import = format!("ledgermq topic import {topic} --from-file {file} --new-ids");
        assert_eq!(node.json(&import)["imported"], 21);
        let lines = node.run(&format!("ledgermq topic export {topic}"));
        let rows = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let ordered: Vec<Value> = rows.filter(|row| row["queue_order"] == true).collect();
        assert_eq!(ordered.iter().map(|row| row["body"].as_str().unwrap()).collect::<Vec<_>>(), bodies);
        assert!(ordered.iter().all(|row| row["queue"] == queue && row["properties"] == json!({})), "{lines}");
    }
}

#[test]
fn an_import_keeps_the_flag_and_the_compression_of_rocketmq_4() {
    let node = Node::start();
    node.run(
        "ledgermq topic create old --type mixed --queues 1; ledgermq group create once --max-attempts 1",
    );
    // The broker cannot convert these bodies, so it stores them as it does those with too large a content.
    send_with_flags(&node, "old", "\u{4}\"M\u{18}", &[], ("-7", "257"));
    send_with_flags(&node, "old", "b", &[("__SHARDINGKEY", "k")], ("0", "513"));
    send_with_flags(&node, "old", "c", &[("DELAY", "18")], ("9", "0"));
    send_with_flags(&node, "old", "d", &[], ("0", "0"));
    let flags = |export: &str| {
        let rows = node.run(export);
        let rows = rows.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let fields = ["body", "rocketmq_flag", "rocketmq_compression", "properties"];
        let mut found: Vec<String> =
            rows.map(|row| json!(fields.map(|name| &row[name])).to_string()).collect();
        found.sort();
        found
    };
    let a = r#"["\u0004\"M\u0018",-7,"lz4",{}]"#;
    let [b, c, d] = [r#"["b",null,"zstd",{}]"#, r#"["c",9,null,{}]"#, r#"["d",null,null,{}]"#];
    // Only the first body begins like a frame. The second is what an edit of a row leaves, and must not get the mark again.
    let plain_b = r#"["b",null,null,{}]"#;
    assert_eq!(flags("ledgermq topic export old | tee rows"), [a, b, c, d]);
    node.run("ledgermq topic import imported --from-file rows; ledgermq send sent --from-file rows");
    for topic in ["imported", "sent"] {
        assert_eq!(flags(&format!("ledgermq topic export {topic}")), [a, plain_b, c, d], "{topic}");
    }
    let looked = node.run("ledgermq receive old --pull --max 3 --wait 60s -o json");
    assert!(!looked.contains("MQ2_FLAG"), "{looked}");

    node.run("ledgermq receive old -g once --max 3 --wait 60s --nack");
    until("the dead letters", || node.stored("%DLQ%once") == 3);
    assert_eq!(flags("ledgermq topic export %DLQ%once"), [a, b, d]);
    assert_eq!(flags("ledgermq dlq export once | tee letters"), [a, b, d]);
    node.run("ledgermq send repaired --from-file letters");
    assert_eq!(flags("ledgermq topic export repaired"), [a, plain_b, d]);
    node.run("sed s/lz4/rar/ rows > wrong");
    node.fails(1, "cat wrong | ledgermq topic import other --from-file -", &["lz4 or zstd"]);
}

#[test]
fn a_worker_keeps_the_order_of_a_queue_that_rocketmq_4_has_chosen() {
    let node = Node::start();
    node.run("ledgermq topic create old --queues 1; ledgermq group create g --fifo --retry 100ms");
    ["1", "2", "3"].iter().for_each(|body| send_as_rocketmq_4(&node, "old", body, &[]));
    // The first attempt at the first message fails.
    let job = "b=$(cat); [ $b$LEDGERMQ_JOB_ATTEMPT != 11 ] && echo $b >> finished";
    node.run(&format!("ledgermq receive old -g g --exec '{job}' --concurrency 4 --max 4"));
    assert_eq!(node.run("cat finished").split_whitespace().collect::<Vec<_>>(), ["1", "2", "3"]);
}

#[test]
fn an_export_with_and_without_priorities_names_the_topic_that_accepts_it() {
    let node = Node::start();
    node.run(
        "ledgermq group create once --max-attempts 1
         ledgermq send alarms --body fire --priority 7; ledgermq receive alarms -g once --wait 60s --nack
         ledgermq send news --body news; ledgermq receive news -g once --wait 60s --nack",
    );
    until("both dead letters", || node.stored("%DLQ%once") == 2);
    node.fails(
        0,
        "ledgermq topic export %DLQ%once > rows",
        &["warning: only 1 of the 2 messages", "with the type of this one"],
    );
    node.run(
        "ledgermq topic create copy --type mixed; ledgermq topic import copy --from-file rows --new-ids",
    );
    assert_eq!(sorted_bodies(&node, "copy"), ["fire", "news"]);
}

#[test]
fn an_export_warns_of_leased_messages_past_the_retention() {
    let node = Node::logged_with(&[("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200")]);
    node.run(
        "ledgermq topic create jobs --queues 1; ledgermq group create g --from first; ledgermq send jobs --body x --count 3
         ledgermq receive jobs -g g --max 1 --wait 60s --receipts --lease 1h
         ledgermq topic update jobs --retention 1s --yes",
    );
    until("the trim", || node.stored("jobs") == 0);
    node.fails(3, "ledgermq topic export jobs", &["has 1 unacknowledged message past its retention"]);
}

#[test]
fn a_dash_after_out_means_standard_output() {
    let node = Node::start();
    node.run("ledgermq send demo --body x --count 2");
    assert_eq!(node.run("ledgermq receive demo -g g --max 2 --out -"), "xx");
    let names = node.run("ledgermq debug bundle --out - > bundle && tar -tzf bundle");
    assert!(names.contains("about.json"), "{names}");
    node.run("test ! -e ./-");

    node.run("ledgermq send demo --body y");
    node.fails(0, "ledgermq receive demo -g g --out - -o json", &["a file named `-`"]);
    assert_eq!(node.run("cat ./-"), "y");
}
