//! Exported messages are stored again, without options and whatever the topic's settings.

use serde_json::json;
use testkit::until;

use super::shell::{Node, sorted};

#[test]
fn exported_dead_letters_return_to_a_topic_of_delays_or_of_transactions() {
    let node = Node::start();
    for (kind, option) in [("delay", "--delay 100ms"), ("transaction", "--transaction commit")] {
        node.run(&format!(
            "for topic in {kind} {kind}-copy; do ledgermq topic create $topic --type {kind}; done
             ledgermq group create {kind} --max-attempts 1; ledgermq send {kind} --body job --count 2 {option}
             ledgermq receive {kind} -g {kind} --max 2 --wait 60s --nack"
        ));
        until("both dead letters", || node.stored(&format!("%DLQ%{kind}")) == 2);
        node.run(&format!(
            "ledgermq dlq export {kind} > letters
             ledgermq send {kind} --from-file letters; ledgermq topic import {kind}-copy --from-file letters"
        ));
        for topic in [kind.to_owned(), format!("{kind}-copy")] {
            let receive = format!("ledgermq receive {topic} -g {kind} --max 2 --wait 60s -o raw");
            assert_eq!(node.run(&receive), "job\njob\n", "{topic}");
        }
        // A new message must still have the type of its topic.
        node.write("new", [json!({ "body": "new" })]);
        node.fails(1, &format!("ledgermq send {kind} --from-file new"), &["--type mixed"]);
    }
    assert_eq!(node.json("ledgermq transaction list")["transactions"], json!([]));

    // The user's own options count.
    node.run("ledgermq send transaction --from-file letters --transaction leave-open");
    node.run("ledgermq send delay --from-file letters --delay 1h");
    assert_eq!(node.json("ledgermq transaction list")["transactions"].as_array().unwrap().len(), 2);
    assert_eq!(node.json("ledgermq timer list delay")["total"], 2);
}

#[test]
fn exported_messages_that_share_the_value_of_a_dedup_property_are_all_imported() {
    let node = Node::start();
    node.run(
        "ledgermq send old --body '{i}' --count 3 --key 7 --property order=7; ledgermq topic export old --out rows",
    );
    for property in ["order", "KEYS"] {
        node.run(&format!("ledgermq topic create {property} --dedup-property {property}"));
        let import = format!("ledgermq topic import {property} --from-file rows");
        assert_eq!(node.json(&import)["imported"], 3);
        // The property still recognizes each of them, and a later send.
        assert_eq!(node.json(&format!("{import} --new-ids"))["repeats"], 3);
        node.run(&format!("ledgermq send {property} --body later --key 7 --property order=7"));
        assert_eq!(node.stored(property), 3);
    }

    // The import knows the values that it had before an interruption.
    let import = "ledgermq topic import continued --from-file - --state state";
    node.run("ledgermq topic create continued --dedup-property order");
    node.ends(1, &format!("(head -n 1 rows; echo nonsense) | {import}"));
    node.run(&format!("cat rows | {import}"));
    assert_eq!(node.stored("continued"), 3);

    // Exports that overlap have some messages twice.
    node.run("ledgermq topic create twice --dedup-property order; cat rows rows > both");
    assert_eq!(node.json("ledgermq topic import twice --from-file both")["repeats"], 3);
    assert_eq!(node.stored("twice"), 3);

    // A producer can use an id again for another message.
    for body in ["created", "paid"] {
        node.write(body, [json!({ "body": body, "message_id": "7", "order": "7" })]);
        node.run(&format!("ledgermq topic import reused --from-file {body}"));
    }
    node.run("ledgermq topic export reused --out same; ledgermq topic create again --dedup-property order");
    assert_eq!(node.json("ledgermq topic import again --from-file same")["imported"], 2);

    let row = |due: i64| {
        let (id, properties) = ("8", json!({ "order": "8" }));
        json!({ "topic": "old", "stored_unix_ms": 1, "body": "a", "message_id": id, "properties": properties, "due_unix_ms": due })
    };
    let in_an_hour = wire::moment::now_unix_ms() + 3_600_000;
    node.write("timers", [row(in_an_hour), row(in_an_hour + 1)]);
    node.run("ledgermq topic create timers --type mixed --dedup-property order");
    assert_eq!(node.json("ledgermq topic import timers --from-file timers")["imported"], 2);

    // A row with a timer key does not hold its value, so the next row is the first one, also if it comes twice.
    let mut timer = row(in_an_hour);
    timer["properties"] = json!({ "order": "7", "LEDGERMQ_TIMER_KEY": "k" });
    node.write("keyed", [timer]);
    node.run("head -n 1 rows > first; (cat keyed; echo; cat first first) > overlap");
    node.run("ledgermq topic create keyed --type mixed --dedup-property order");
    assert_eq!(node.json("ledgermq topic import keyed --from-file overlap")["repeats"], 1);
    node.run("ledgermq send keyed --body later --property order=7");
    assert_eq!(node.stored("keyed"), 1);

    // Rows that a user has written are repeats of each other.
    node.write("written", ["a", "b"].map(|body| json!({ "body": body, "order": "8" })));
    assert_eq!(node.json("ledgermq topic import order --from-file written")["repeats"], 1);
}

#[test]
fn an_export_returns_to_a_topic_of_its_type_with_the_messages_of_earlier_types() {
    let node = Node::start();
    node.run(
        "ledgermq topic create t --type priority --queues 1; ledgermq send t --body urgent --priority 1
         ledgermq topic update t --type mixed; ledgermq send t --body plain; ledgermq send t --body step --message-group g
         ledgermq send t --body later --delay 1h; ledgermq send t --body paid --transaction commit",
    );
    for kind in ["normal", "fifo", "delay", "transaction", "priority", "mixed"] {
        node.run(&format!(
            "ledgermq topic update t --type {kind}; ledgermq topic export t > rows
             ledgermq topic create {kind} --type {kind}; ledgermq topic import {kind} --from-file rows --new-ids"
        ));
        let [original, copy] = ["t", kind].map(|topic| {
            let mut rows = node.exported(topic);
            rows.iter_mut().for_each(|row| row["message_id"] = json!(null));
            sorted(rows)
        });
        assert_eq!((copy.len(), copy), (5, original), "{kind}");
    }
    assert_eq!(node.json("ledgermq transaction list")["transactions"], json!([]));

    // The type still refuses a message that its old topic would accept, and each new one.
    node.run("grep plain rows > plain; ledgermq topic update t --type fifo; ledgermq topic export t | grep plain > old");
    node.fails(1, "ledgermq topic import fifo --from-file plain --new-ids", &["accepts FIFO"]);
    node.fails(1, "ledgermq send fifo --from-file old", &["accepts FIFO"]);
    node.run(
        "ledgermq topic create compacted --compact; grep urgent rows | jq -c '.keys = [\"k\"]' > urgent",
    );
    node.fails(
        1,
        "ledgermq topic import compacted --from-file urgent",
        &["from an earlier type of its topic"],
    );
}

#[test]
fn imported_messages_from_before_a_topic_had_priorities_get_the_lowest_one() {
    let node = Node::start();
    node.run(
        "ledgermq topic create t --queues 1; ledgermq send t --body old --count 8; ledgermq topic update t --type priority
         ledgermq topic export t > rows; ledgermq topic create copy --type priority
         ledgermq topic import copy --from-file rows --new-ids",
    );
    assert_eq!(node.json("ledgermq topic describe copy")["queues"][0]["messages"], 8);
}
