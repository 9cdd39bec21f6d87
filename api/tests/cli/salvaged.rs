//! The messages of a salvage arrive as their producers sent them, also by way of its file.

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;

use super::exports::{send_as_rocketmq_4, send_with_flags};
use super::shell::{Node, sorted};

/// Stops a node. Returns its directory, and the start of a command that salvages its data.
fn stopped(node: Node) -> (TempDir, String) {
    assert_eq!(node.process.end("TERM"), Some(0));
    let salvage = format!("ledgermq log salvage {}/data", node.scratch.path().display());
    (node.scratch, salvage)
}

fn rows(node: &Node, script: &str) -> Vec<Value> {
    node.run(script).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn the_rows_of_a_list_and_of_a_salvage_can_be_sent_with_system_properties_of_rocketmq_4() {
    let (old, node) = (Node::start(), Node::start());
    old.run("ledgermq topic create old --type mixed --queues 1");
    let properties = [("WAIT", "true"), ("BUYER_ID", "1"), ("colour", "red")];
    send_with_flags(&old, "old", "a", &properties, ("-7", "0"));
    node.write("listed", old.json("ledgermq message list old")["messages"].as_array().unwrap().clone());
    let (_data, salvage) = stopped(old);
    node.run(&format!("{salvage} --to salvaged"));
    for file in ["listed", "salvaged"] {
        let sent = node.ends(0, &format!("ledgermq send {file} --from-file {file}"));
        assert!(sent.err.contains("the property BUYER_ID is left out"), "{sent:?}");
        let rows = node.exported(file);
        let found: Vec<_> = rows.iter().map(|row| json!([row["rocketmq_flag"], row["properties"]])).collect();
        assert_eq!(found, [json!([-7, { "colour": "red" }])], "{file}");
    }
}

#[test]
fn an_import_of_the_file_keeps_a_chosen_queue_and_an_empty_body() {
    let (old, node) = (Node::start(), Node::start());
    let bodies: Vec<String> = (0..20).map(|number| number.to_string()).chain([String::new()]).collect();
    for node in [&old, &node] {
        node.run("ledgermq topic create orders --queues 4");
    }
    bodies
        .iter()
        .for_each(|body| send_as_rocketmq_4(&old, "orders", body, &[("KEYS", "k"), ("WAIT", "true")]));
    let (_data, salvage) = stopped(old);
    node.run(&format!("{salvage} --to file; ledgermq topic import orders --from-file file --new-ids"));
    let stored = rows(&node, "ledgermq topic export orders");
    assert_eq!(stored.iter().map(|row| row["body"].as_str().unwrap()).collect::<Vec<_>>(), bodies);
    assert!(stored.iter().all(|row| row["queue"] == 0 && row["queue_order"] == true), "{stored:?}");
}

#[test]
fn the_file_says_which_dead_letters_are_open() {
    let (old, node) = (Node::start(), Node::start());
    old.run("ledgermq group create once --max-attempts 1");
    for (body, then) in [("discarded", "ledgermq dlq discard once --all --yes"), ("open", "")] {
        old.run(&format!(
            "ledgermq send jobs --body {body}; ledgermq receive jobs -g once --wait 60s --nack"
        ));
        until("the dead letter", || old.json("ledgermq dlq list once")["dead_letters"] != json!([]));
        old.run(then);
    }
    let (_data, salvage) = stopped(old);
    let letters = rows(&node, &format!("{salvage} --to file >&2; grep '\"dead_letter\"' file | tee letters"));
    let states: Vec<_> = letters.iter().map(|row| json!([row["body"], row["is_open"]])).collect();
    assert_eq!(states, [json!(["discarded", false]), json!(["open", true])]);
    node.run("ledgermq send again --from-file letters");
    assert!(node.exported("again").iter().all(|row| row["properties"] == json!({})));
}

#[test]
fn a_salvage_copies_one_broker_group_or_also_creates_empty_work_queues() {
    let (old, node) = (Node::start(), Node::start());
    old.run(
        "ledgermq cluster add-groups; ledgermq topic create idle --keep unacknowledged
         for group in g1 g2; do ledgermq topic create $group --broker-group $group; ledgermq send $group --body $group; done",
    );
    let (_data, salvage) = stopped(old);
    let send = format!("{salvage} --endpoint $LEDGERMQ_ENDPOINT");
    let selected = rows(&node, &format!("{send} --group g2 --to file >&2; cat file"));
    assert_eq!(selected.iter().map(|row| &row["broker_group"]).collect::<Vec<_>>(), ["g2"]);
    assert_eq!(node.bodies("g2"), ["g2"]);
    assert_eq!(node.json("ledgermq topic list")["topics"].as_array().unwrap().len(), 1);
    node.fails(3, &format!("{send} --group g3"), &["no messages of g3"]);

    node.fails(0, &send, &["ledgermq group subscribe GROUP idle --from first"]);
    assert!(node.run("ledgermq topic describe idle").contains("keep unacknowledged"));
    assert_eq!((node.bodies("g1"), node.bodies("g2")), (vec!["g1".to_owned()], vec!["g2".to_owned()]));
}

#[test]
fn a_refused_work_queue_does_not_stop_the_others_even_without_any_message() {
    let (old, node) = (Node::start(), Node::start());
    old.run("for name in a b c; do ledgermq topic create $name --keep unacknowledged; done");
    node.run("ledgermq topic create b");
    let (_data, salvage) = stopped(old);
    let send = format!("{salvage} --endpoint $LEDGERMQ_ENDPOINT");
    node.fails(3, &send, &["topics at the target: b.", "ledgermq group subscribe GROUP c --from first"]);
    for name in ["a", "c"] {
        assert!(node.run(&format!("ledgermq topic describe {name}")).contains("keep unacknowledged"));
    }
}

#[test]
fn an_import_of_the_file_keeps_the_trace_context_and_the_host() {
    let (old, node) = (Node::start(), Node::start());
    node.run("ledgermq topic create orders");
    old.write("rows", vec![json!({ "body": "a", "trace_context": "00-1", "born_host": "till-7" })]);
    old.run("ledgermq topic import orders --from-file rows");
    let (_data, salvage) = stopped(old);
    node.run(&format!("{salvage} --to file; ledgermq topic import orders --from-file file --new-ids"));
    let stored = rows(&node, "ledgermq topic export orders");
    let found: Vec<_> = stored.iter().map(|row| json!([row["trace_context"], row["born_host"]])).collect();
    assert_eq!(found, [json!(["00-1", "till-7"])]);
}

#[test]
fn a_salvage_creates_the_topics_without_a_message() {
    let (old, node) = (Node::start(), Node::start());
    old.run(
        "ledgermq topic create prices --compact; ledgermq topic create steps --type fifo; ledgermq topic create small
         ledgermq send news --body news",
    );
    node.run("ledgermq topic create small --retention-bytes 1GiB");
    let (_data, salvage) = stopped(old);
    let salvaged = node.ends(0, &format!("{salvage} --endpoint $LEDGERMQ_ENDPOINT"));
    assert!(salvaged.out.contains("Nothing is lost") && !salvaged.err.contains("warning"), "{salvaged:?}");
    assert_eq!(node.json("ledgermq topic describe steps")["type"], "fifo");
    node.run("ledgermq send prices --key k --body 1; ledgermq topic get prices --key k");
}

#[test]
fn a_salvage_stores_messages_from_before_a_change_of_the_type_or_the_rate() {
    let (old, node) = (Node::start(), Node::start());
    old.run(
        "ledgermq topic create t --type priority --queues 1; ledgermq send t --body urgent --priority 1
         ledgermq topic update t --type mixed; ledgermq send t --body plain --count 100
         ledgermq send t --body later --delay 1h; ledgermq send t --body paid --transaction commit
         ledgermq topic update t --type fifo --max-bytes-per-second 1B; ledgermq send t --body step --message-group g",
    );
    let before = sorted(old.exported("t"));
    let (_data, salvage) = stopped(old);
    assert_eq!(node.json(&format!("{salvage} --to file --endpoint $LEDGERMQ_ENDPOINT"))["sent"], 104);
    assert_eq!(sorted(node.exported("t")), before);
    node.fails(1, "ledgermq send t --body new", &["accepts FIFO"]);

    node.run("ledgermq topic create copy --type fifo");
    assert_eq!(node.json("ledgermq topic import copy --from-file file --new-ids")["imported"], 104);
}

#[test]
fn a_salvage_keeps_the_order_of_transactions_among_other_messages() {
    let (old, node) = (Node::start(), Node::start());
    old.run(
        "ledgermq topic create t --type mixed --queues 1
         for body in 1 3; do
           ledgermq send t --message-group g --body $body --transaction commit
           ledgermq send t --message-group g --body $((body + 1))
         done",
    );
    let (_data, salvage) = stopped(old);
    node.run(&format!("{salvage} --endpoint $LEDGERMQ_ENDPOINT"));
    assert_eq!(node.bodies("t"), ["1", "2", "3", "4"]);
}

#[test]
fn message_groups_from_an_earlier_type_keep_their_queues_in_a_priority_topic() {
    let (old, node) = (Node::start(), Node::start());
    old.run(
        "ledgermq topic create t --type fifo --queues 4
         for group in a b c d e f; do ledgermq send t --message-group $group --body $group; done
         ledgermq topic update t --type priority",
    );
    let queues = |node: &Node| node.run("ledgermq topic export t | jq -c '[.body, .queue]' | sort");
    let before = queues(&old);
    let (_data, salvage) = stopped(old);
    node.run(&format!("{salvage} --endpoint $LEDGERMQ_ENDPOINT"));
    assert_eq!(queues(&node), before);
}

#[test]
fn a_salvage_warns_of_another_type_and_leaves_an_empty_copy_to_its_mirror() {
    let (old, node, source) = (Node::start(), Node::start(), Node::start());
    source.run("ledgermq topic create copied");
    let from = source.run("echo $LEDGERMQ_ENDPOINT");
    old.run(&format!("ledgermq mirror create dr --topics copied --from {from}"));
    until("the copy", || old.run("ledgermq topic list").contains("copied"));
    old.run("ledgermq send urgent --body fire --priority 1");
    node.run("ledgermq topic create urgent");
    let (_data, salvage) = stopped(old);
    let warning = "topic urgent had the type priority, and has the type normal at the target";
    node.fails(0, &format!("{salvage} --endpoint $LEDGERMQ_ENDPOINT"), &[warning]);
    assert!(!node.run("ledgermq topic list").contains("copied"));
}
