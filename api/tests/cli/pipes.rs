//! Pipes and files: `send`, `receive`, `topic export` and `topic import` in a shell, at one node.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::Instant;

use rustix::fs::{FlockOperation, fcntl_lock};
use serde_json::{Value, json};
use testkit::{PATIENCE, Process, until};

use super::shell::{Node, sorted};

fn numbers(count: u64) -> Vec<String> {
    (1..=count).map(|number| number.to_string()).collect()
}

#[test]
fn messages_go_through_pipes() {
    let node = Node::start();
    an_empty_pipe_sends_nothing(&node);
    a_line_is_sent_while_its_pipe_is_open(&node);
    a_table_is_loaded(&node);
    a_failed_send_says_how_to_continue(&node);
    only_what_arrived_is_acknowledged(&node);
}

#[test]
fn a_full_file_has_only_whole_messages() {
    let node = Node::start();
    let bodies = ["a", "b", "c"].map(|letter| letter.repeat(3_000));
    node.write("large.jsonl", bodies.iter().map(|body| json!({ "body": body })));
    node.run("ledgermq topic create large --queues 1; ledgermq send large --from-file large.jsonl");
    // As on a full disk, the write of the second message is short, and the next write fails.
    let limit = "trap '' XFSZ; ulimit -f 4";
    let receive = |group: &str| format!("ledgermq receive large -g {group} --wait 60s");
    for format in ["raw", "json"] {
        let append = format!("{} -o {format} >> {format}", receive(format));
        node.fails(1, &format!("{limit}; {append} --max 3"), &["cannot write to standard output"]);
        node.run(&format!("test -z \"$(tail -c 1 {format})\"; {append} --max 2"));
        assert_eq!(node.run(&format!("cat {format}")).lines().count(), 3);
    }
    assert_eq!(node.run("cat raw").lines().collect::<Vec<_>>(), bodies);
    node.fails(1, &format!("{limit}; {} --max 3 --out out > /dev/null", receive("out")), &["write a body"]);
    assert_eq!(node.run("cat out"), bodies[0]);
    let dash = format!("{limit}; {} --max 3 --out - > dash", receive("dash"));
    node.fails(1, &dash, &["cannot write to standard output"]);
    assert_eq!(node.run("cat dash"), bodies[0]);
}

#[test]
fn bodies_and_a_standard_stream_can_share_a_file() {
    let node = Node::start();
    node.run("ledgermq send jobs --body whole");
    let receive = "ledgermq receive jobs --wait 60s";
    let new = node.run(&format!("{receive} -g new --out /dev/stdout > new; cat new"));
    assert!(new.starts_with("wholewhole\n"), "the report follows the body: {new}");
    for (name, append) in [("stdout", ">>"), ("stderr", "2>>")] {
        node.run(&format!("echo earlier > log; {receive} -g {name} --out /dev/{name} {append} log"));
        let log = node.run("cat log");
        assert!(log.starts_with("earlier\n") && log.contains("whole"), "{log}");
    }
}

#[test]
fn bodies_are_appended_to_a_descriptor_of_the_shell() {
    let node = Node::start();
    node.run("ledgermq send jobs --body whole; echo earlier > log");
    node.run("ledgermq receive jobs -g g --wait 60s --out /dev/fd/3 3>> log");
    assert_eq!(node.run("cat log"), "earlier\nwhole");
}

#[test]
fn two_commands_cannot_write_bodies_to_one_file() {
    let node = Node::start();
    node.run("ledgermq send jobs --body whole; echo earlier > bodies");
    let other = fs::File::options().append(true).open(node.scratch.path().join("bodies")).unwrap();
    fcntl_lock(&other, FlockOperation::LockExclusive).unwrap();
    let receive = "ledgermq receive jobs -g g --wait 60s --out bodies";
    node.fails(1, receive, &["another command is using it"]);
    assert_eq!(node.run("cat bodies"), "earlier\n");
    fcntl_lock(&other, FlockOperation::Unlock).unwrap();
    node.run(&format!("flock bodies {receive}"));
    assert_eq!(node.run("cat bodies"), "whole");
}

#[test]
fn the_file_of_bodies_stays_locked_after_the_first_message() {
    let node = Node::start();
    let path = |name: &str| node.scratch.path().join(name);
    let has = |bodies: &str| fs::read_to_string(path("bodies")).is_ok_and(|it| it == bodies);
    node.run("ledgermq send jobs --body one");
    let follow = node.shell("exec ledgermq receive jobs -g first --follow --out bodies");
    let _first = Process::logged(follow, path("first.log"));
    until("the first body", || has("one"));
    // The second body shows that the first batch has ended.
    node.run("ledgermq send jobs --body two");
    until("the second body", || has("onetwo"));
    let second = "ledgermq receive jobs -g second --wait 60s --out bodies";
    node.fails(1, second, &["another command is using it"]);
    assert!(has("onetwo"));
}

/// What `script` prints if its pipe is read only after its end. The warning shows that `receive` has waited for the reader.
fn read_late(script: &str) -> String {
    let node = Node::start();
    node.run("ledgermq send jobs --body unread; mkfifo ended");
    let receive = "receive() { ledgermq receive jobs -g g --wait 60s --invisible 15s \"$@\"; }";
    let late =
        node.ends(0, &format!("{receive}; {{ {script} || true; : > ended; }} | {{ cat ended; cat; }}"));
    assert!(late.err.contains("the reader of the pipe is slow"), "{late:?}");
    late.out
}

#[test]
fn a_header_in_the_pipe_does_not_skip_the_wait_for_its_reader() {
    assert_eq!(read_late("echo header; receive -o raw"), "header\nunread\n");
}

#[test]
fn the_reader_of_a_pipe_for_bodies_is_waited_for() {
    assert_eq!(read_late("receive --out /dev/fd/3 3>&1 > /dev/null"), "unread");
}

#[test]
fn topics_are_exported_and_imported() {
    let node = Node::start();
    every_field_survives(&node);
    a_deleted_key_stays_deleted(&node);
    a_dead_letter_keeps_its_priority(&node);
    known_ids_lose_no_message(&node);
    a_killed_export_continues(&node);
    a_killed_import_continues(&node);
}

fn an_empty_pipe_sends_nothing(node: &Node) {
    node.run("ledgermq topic create prices --compact; ledgermq send prices --key EUR --body 1.08");
    node.fails(2, "true | ledgermq send prices --key EUR", &["standard input is empty"]);
    node.fails(2, "ledgermq send prices --key EUR < /dev/null", &["standard input has no body"]);
    node.fails(3, "echo | ledgermq send prices --key EUR --lines", &["no messages"]);
    assert_eq!(node.bodies("prices"), ["1.08"]);
    node.run("ledgermq send greetings < /dev/null; ledgermq send greetings <&-; true | ledgermq send greetings --body hello");
    assert_eq!(node.bodies("greetings"), ["hello"; 3]);
    node.fails(0, "ledgermq send greetings < /dev/null", &["warning: the body that was sent is `hello`"]);
    let meant = node.ends(0, "ledgermq send greetings --body hello; echo hello | ledgermq send greetings");
    assert!(!meant.err.contains("the body that was sent"), "{meant:?}");
}

fn a_line_is_sent_while_its_pipe_is_open(node: &Node) {
    let mut send = node.shell("exec ledgermq send log --lines --tag app -o json");
    let mut send = send.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut input, mut sent) =
        (send.stdin.take().unwrap(), BufReader::new(send.stdout.take().unwrap()).lines());
    for (text, line) in [("a\n", 1), ("\nb\r\n", 3)] {
        input.write_all(text.as_bytes()).unwrap();
        assert_eq!(serde_json::from_str::<Value>(&sent.next().unwrap().unwrap()).unwrap()["line"], line);
    }
    drop(input);
    assert!(send.wait().unwrap().success());
    let mut bodies = node.bodies("log");
    bodies.sort();
    assert_eq!(
        (bodies, &node.exported("log")[0]["tag"]),
        (vec!["a".to_owned(), "b".to_owned()], &json!("app"))
    );
}

fn a_table_is_loaded(node: &Node) {
    fs::write(
        node.scratch.path().join("people.csv"),
        b"sep=;\r\nid;city\r\n007;Z\xfcrich\r\n;\r\n8;Rome\r\n",
    )
    .unwrap();
    node.run("ledgermq topic create people --queues 1");
    let send = "ledgermq send people --from-file people.csv --key-column id";
    node.fails(2, send, &["line 3 of people.csv", "nothing was sent", "--encoding"]);
    assert_eq!(node.run(&format!("{send} --encoding windows-1252")), "sent 2 messages to people\n");
    let rows = node.run("ledgermq receive people -g report --max 2 -o raw");
    assert_eq!(rows, "{\"id\":\"007\",\"city\":\"Zürich\"}\n{\"id\":\"8\",\"city\":\"Rome\"}\n");
    assert_eq!(node.exported("people")[0]["keys"], json!(["007"]));
}

fn a_failed_send_says_how_to_continue(node: &Node) {
    node.run("ledgermq topic create rows --queues 1");
    let rows = |third: Value| [json!({ "body": 1 }), json!({ "body": 2 }), third, json!({ "body": 4 })];
    node.write("rows.jsonl", rows(json!({ "body": 3, "tag": "a|b" })));
    node.fails(
        1,
        "ledgermq send rows --from-file rows.jsonl",
        &["line 3 of", "2 messages were sent", "correct the line", "--skip-lines 1-2"],
    );
    node.write("rows.jsonl", rows(json!({ "body": 3 })));
    let piped = "(cat rows.jsonl; echo; echo nonsense) | ledgermq send rows --from-file - --skip-lines 1-2";
    node.fails(1, piped, &["line 5 of standard input", "2 messages were sent", "--skip-lines 1-4"]);
    assert_eq!(node.bodies("rows"), numbers(4));

    node.run("ledgermq topic create few --queues 1 --keep unacknowledged --max-backlog 3");
    node.fails(
        1,
        "seq 5 | ledgermq send few --lines --timeout 1s",
        &["3 messages were sent", "--skip-lines 1-3"],
    );
}

fn only_what_arrived_is_acknowledged(node: &Node) {
    // A delivery that counted would make dead letters.
    node.run("ledgermq topic create jobs --queues 1; ledgermq group create g --max-attempts 1");
    node.run("seq 20 | ledgermq send jobs --lines");
    let receive = "ledgermq receive jobs -g g --max 20";
    assert_eq!(node.run(&format!("{receive} -o raw | head -2")), "1\n2\n");
    assert_eq!(node.ends(0, &format!("{receive} -o json | head -1")).json()["body"], "3");
    assert_eq!(node.run(&format!("{receive} | head -1")), "4\n");
    node.fails(1, &format!("{receive} -o raw > /dev/full"), &["cannot write to standard output"]);
    node.fails(1, &format!("{receive} -o raw 1< /dev/null"), &["cannot write to standard output"]);
    let rest = node.run("ledgermq receive jobs -g g --max 16 -o raw > rest; cat rest");
    assert_eq!(rest.lines().collect::<Vec<_>>(), numbers(20)[4..]);

    // Only a message replaces the bodies of an earlier command.
    node.ends(3, "ledgermq receive jobs -g g --wait 1s --out rest");
    assert_eq!(node.run("cat rest"), rest);
    node.run("ledgermq send jobs --body last; ledgermq receive jobs -g g --wait 60s --max 1 --out rest");
    assert_eq!(node.run("cat rest"), "last");

    // This reader starts to read only when the command has ended.
    node.run("ledgermq send jobs --body unread; mkfifo ended");
    let receive = "ledgermq receive jobs -g g --wait 60s --invisible 15s -o raw";
    let late = node.ends(0, &format!("{{ {receive} || true; : > ended; }} | {{ cat ended; cat; }}"));
    assert!(late.out == "unread\n" && late.err.contains("the reader of the pipe is slow"), "{late:?}");
}

fn every_field_survives(node: &Node) {
    let messages = [
        json!({ "body_hex": "ff000a80", "tag": "t", "keys": ["a b", "c"], "properties": { "city": "订单", "none": "" } }),
        json!({ "body": "two\nlines", "message_group": "c7", "trace_context": "00-1", "born_host": "shop" }),
        json!({ "body": "was due", "due_unix_ms": 1_000_000, "born_unix_ms": 999, "message_id": "own" }),
        json!({ "body": "waits", "delay": "1h", "properties": { "LEDGERMQ_TIMER_KEY": "k" } }),
    ];
    node.write("all.jsonl", messages.clone());
    node.run("ledgermq topic import first --from-file all.jsonl");
    let first = node.exported("first");
    for message in &messages {
        let fields = || message.as_object().unwrap().iter().filter(|(name, _)| *name != "delay");
        assert!(
            first.iter().any(|it| fields().all(|(name, value)| &it[name] == value)),
            "{message} in {first:?}"
        );
    }
    let written = node.json("ledgermq topic export first --out first.jsonl");
    assert_eq!((&written["exported"], &written["delayed"]), (&json!(4), &json!(1)));
    node.fails(2, "ledgermq topic export first --out first.jsonl", &["exists"]);
    assert_eq!(node.json("ledgermq topic import second --from-file first.jsonl")["imported"], 4);
    assert_eq!((sorted(node.exported("second")), node.stored("second")), (sorted(first), 3));

    for (kind, option) in [("priority", "--priority 7"), ("transaction", "--transaction commit")] {
        node.run(&format!(
            "ledgermq send {kind} {option}; ledgermq topic create {kind}2 --type {kind}
             ledgermq topic export {kind} --out - | ledgermq topic import {kind}2 --from-file -"
        ));
        assert_eq!(node.exported(&format!("{kind}2")), node.exported(kind));
    }
}

fn a_dead_letter_keeps_its_priority(node: &Node) {
    node.run("ledgermq topic create alarms --type priority; ledgermq group create once --max-attempts 1");
    node.write("alarm.jsonl", [json!({ "body": "fire", "priority": 7, "trace_context": "00-1" })]);
    node.run(
        "ledgermq send alarms --from-file alarm.jsonl; ledgermq receive alarms -g once --wait 60s --nack",
    );
    node.run("ledgermq receive %DLQ%once -g inspectors --wait 60s");
    node.run("ledgermq dlq export once | ledgermq send alarms --from-file -");
    let again = node.json("ledgermq receive alarms -g once --wait 60s");
    assert_eq!((&again["body"], &again["priority"]), (&json!("fire"), &json!(7)));
}

fn a_deleted_key_stays_deleted(node: &Node) {
    node.write(
        "values.jsonl",
        [("a", "1"), ("b", "2"), ("a", "3"), ("b", "")]
            .map(|(key, body)| json!({ "key": key, "body": body })),
    );
    node.run(
        "ledgermq topic create values --compact; ledgermq topic create values2 --compact --queues 3
         ledgermq send values --from-file values.jsonl; ledgermq topic export values --out values.export",
    );
    node.fails(2, "ledgermq topic import plain --from-file values.export", &["--compact"]);
    node.run("ledgermq topic import values2 --from-file values.export");
    assert_eq!(node.run("ledgermq topic get values2 --key a"), "3\n");
    node.fails(3, "ledgermq topic get values2 --key b", &["was deleted"]);
}

fn known_ids_lose_no_message(node: &Node) {
    node.write("twice.jsonl", [1, 2].map(|body| json!({ "message_id": "same", "body": body })));
    node.run("ledgermq topic create twice --queues 1");
    let import = "ledgermq topic import twice --from-file twice.jsonl";
    assert_eq!(node.json(import), json!({ "topic": "twice", "imported": 2, "repeats": 0, "renamed": 1 }));
    assert_eq!(node.json(import), json!({ "topic": "twice", "imported": 0, "repeats": 2, "renamed": 1 }));
    node.run("ledgermq topic purge twice --yes");
    node.fails(1, import, &["line 1 of twice.jsonl is not stored", "--new-ids"]);
    node.run(&format!("{import} --new-ids"));
    assert_eq!(node.bodies("twice"), numbers(2));

    node.write("later.jsonl", [json!({ "message_id": "later", "body": 1, "delay": "1h" })]);
    let import = "ledgermq topic import later --from-file later.jsonl";
    assert_eq!((&node.json(import)["imported"], &node.json(import)["repeats"]), (&json!(1), &json!(1)));
}

fn a_killed_export_continues(node: &Node) {
    node.write(
        "many.jsonl",
        (1..=600).map(|body| json!({ "body": body, "message_group": format!("g{}", body % 7) })),
    );
    node.run("ledgermq send many --from-file many.jsonl; ledgermq send many --delay 1h");
    // The limit on the size of files kills the process in the middle of a line.
    node.ends(-1, "ulimit -c 0 -f 50; exec ledgermq topic export many --out many.export");
    node.run("test ! -e many.export; test -s many.export.*.partial");
    let continued = node.ends(0, "ledgermq topic export many --out many.export");
    assert!(continued.err.contains("continuing after"), "{continued:?}");
    assert_eq!(node.run("sort many.export"), node.run("ledgermq topic export many | sort"));
    assert_eq!(node.run("cat many.export*").lines().count(), 601);
}

fn a_killed_import_continues(node: &Node) {
    // The backlog stops the import within its second or a later call.
    node.run(
        "ledgermq topic create copy --type mixed --broker-group g1 --keep unacknowledged --max-backlog 400",
    );
    let import = "ledgermq topic import copy --from-file many.export";
    let mut killed = node.shell(&format!("exec {import} --timeout 5m")).spawn().unwrap();
    let deadline = Instant::now() + PATIENCE;
    while node.stored("copy") < 399 {
        assert!(Instant::now() < deadline, "the import does not fill the topic");
    }
    node.fails(2, import, &["another command"]);
    killed.kill().unwrap();
    killed.wait().unwrap();
    node.run("ledgermq topic update copy --max-backlog none");
    node.fails(
        1,
        "ledgermq topic import copy --from-file many.jsonl --state many.export.copy.import",
        &["other messages"],
    );
    // With other ids the broker recognizes no repeat, as after ten minutes.
    assert_eq!(node.json(&format!("{import} --new-ids"))["imported"], 601);
    node.run("test ! -e many.export.copy.import");

    let mut copy = node.exported("copy");
    assert_eq!(copy.remove(0)["body"], "hello");
    copy.sort_by_key(|message| message["message_group"].to_string());
    let mut expected: Vec<u64> = (1..=600).collect();
    expected.sort_by_key(|body| body % 7);
    assert_eq!(
        copy.iter().map(|it| it["body"].as_str().unwrap().parse().unwrap()).collect::<Vec<u64>>(),
        expected
    );
}
