//! Imports and exports that continue after the topic or the options have changed.

use std::fs;

use serde_json::{Value, json};
use testkit::until;
use wire::moment::now_unix_ms;
use wire::properties::TIMER_KEY;

use super::shell::Node;

const IMPORT: &str = "ledgermq topic import t --from-file - --state state";

/// Leaves the state of an import whose only call had all lines of the file `rows`, and has stored the first `stored` of them.
fn interrupt_import(node: &Node, rows: Vec<Value>, stored: usize) {
    let count = rows.len();
    node.write("rows", rows);
    node.ends(1, &format!("(head -n {stored} rows; echo nonsense) | {IMPORT}"));
    let mut state: Value =
        serde_json::from_slice(&fs::read(node.scratch.path().join("state")).unwrap()).unwrap();
    (state["done"], state["digest"], state["in_doubt"]) = (json!(0), json!(0), json!(count));
    (state["ends"], state["last"]) = (json!([0]), json!({}));
    node.write("state", [state]);
}

#[test]
fn a_continued_import_keeps_later_writes() {
    let node = Node::start();
    node.run("ledgermq topic create t --compact --queues 1");
    let rows = ["stored", "written", "deleted", "unsent"].map(|key| json!({ "key": key, "body": "old" }));
    interrupt_import(&node, rows.to_vec(), 1);
    node.run("ledgermq send t --key written --body new; ledgermq send t --key deleted --body ''");

    let continued = node.ends(0, &format!("cat rows | {IMPORT} -o json"));
    assert!(continued.err.contains("input: 2-3)"), "{continued:?}");
    let result = continued.json();
    assert_eq!((&result["imported"], &result["left_out"]), (&json!(2), &json!(2)));
    assert_eq!(node.run("for key in written unsent; do ledgermq topic get t --key $key; done"), "new\nold\n");
    node.fails(3, "ledgermq topic get t --key deleted", &["was deleted"]);
}

#[test]
fn a_continued_import_sends_the_last_row_of_a_key_that_it_wrote_last() {
    let node = Node::start();
    node.run("ledgermq topic create t --compact --queues 1; ledgermq send t --key k --body other");
    let rows = ["first", "last"].map(|body| json!({ "key": "k", "body": body }));
    interrupt_import(&node, rows.to_vec(), 1);
    node.run(&format!("cat rows | {IMPORT}"));
    assert_eq!(node.run("ledgermq topic get t --key k"), "last\n");
}

#[test]
fn an_import_that_has_stored_nothing_continues_with_other_options() {
    let node = Node::start();
    node.run("ledgermq topic create t --compact");
    node.write("rows", [json!({ "body": "b", "name": "k" })]);
    node.fails(1, &format!("cat rows | {IMPORT}"), &["up to 1 more"]);
    node.run(&format!("cat rows | {IMPORT} --key-column name"));
    assert_eq!(node.stored("t"), 1);
}

#[test]
fn a_continued_import_keeps_changed_timers_and_warns_of_missing_ones() {
    let node = Node::start();
    node.run("ledgermq topic create t --type delay --queues 1");
    let due = now_unix_ms() + 3_600_000;
    let rows = ["moved", "cancelled", "replaced", "unsent"]
        .map(|key| json!({ "body": key, "due_unix_ms": due, "properties": { TIMER_KEY: key } }));
    interrupt_import(&node, rows.to_vec(), 3);
    node.run(
        "ledgermq timer move t --key moved --delay 2h; ledgermq timer cancel t --key cancelled
         ledgermq send t --body new --timer-key replaced --delay 3h",
    );
    let warnings = ["input: 1)", "another time", "input: 3)", "left out", "input: 2,4)", "cancel any"];
    node.fails(0, &format!("cat rows | {IMPORT}"), &warnings);
    // The deduplication window still has the cancelled timer.
    assert_eq!(node.bodies("t"), ["unsent", "moved", "new"]);
}

#[test]
fn an_import_continues_only_with_options_that_make_the_same_messages() {
    let node = Node::start();
    node.write("rows", [json!({ "body": "b", "kind": "k" })]);
    node.ends(1, &format!("(cat rows; echo; echo nonsense) | {IMPORT}"));
    node.fails(1, &format!("cat rows | {IMPORT} --tag-column kind"), &["other options"]);
    node.run(&format!("cat rows | {IMPORT} --encoding utf-8"));
    assert_eq!(node.stored("t"), 1);
}

#[test]
fn an_export_starts_again_after_its_delete_markers_or_with_other_options() {
    let node = Node::start();
    node.run(
        "ledgermq topic create values --compact --deletes-kept 1s; ledgermq send values --key k --body v
         ledgermq topic create t --type mixed; ledgermq send t --body now; ledgermq send t --body later --delay 1h",
    );
    for (export, file) in [("values", "a"), ("t --no-delayed", "b")] {
        // The limit on the size of files kills the export.
        node.ends(-1, &format!("ulimit -c 0 -f 0; exec ledgermq topic export {export} --out {file}"));
        node.run(&format!("ledgermq topic export {export} > $(echo {file}.*.partial)"));
    }
    let stopped = now_unix_ms();
    assert_eq!(node.json("ledgermq topic export t --out b")["delayed"], 1);

    until("the end of --deletes-kept", || now_unix_ms() > stopped + 1_000);
    node.fails(0, "ledgermq topic export values --out a", &["starting again"]);
    assert_eq!(node.run("cat a*").lines().count(), 1);
}

#[test]
fn an_import_continues_only_if_nothing_has_changed_above_a_refused_line() {
    let node = Node::start();
    let write = |first: &str, tags: [&str; 2]| {
        let tagged = tags.map(|tag| json!({ "body": tag, "tag": tag }));
        node.write("rows", [json!({ "body": first }), json!({ "body": "2" })].into_iter().chain(tagged));
    };
    let import = "ledgermq topic import t --from-file rows";
    node.run("ledgermq topic create t --queues 1");
    write("1", ["3|", "4|"]);
    node.fails(1, import, &["line 3 "]);
    write("changed", ["3", "4"]);
    node.fails(1, import, &["begins with other messages"]);

    // The run that continues is refused, too.
    write("1", ["3", "4|"]);
    node.fails(1, import, &["line 4 "]);
    write("1", ["changed", "4"]);
    node.fails(1, import, &["begins with other messages"]);

    write("1", ["3", "4"]);
    node.run(import);
    assert_eq!(node.bodies("t"), ["1", "2", "3", "4"]);
}
