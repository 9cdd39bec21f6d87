//! Disks that return wrong data. A replica with damaged files stops or does not start, reports what to do, and is rebuilt
//! from the other nodes. No acknowledged message is lost. From a single node, every message but the damaged one is
//! salvaged.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde_json::Value;
use store::limits::SEGMENT_DATA_START;
use testkit::{Local, PATIENCE, Process, STEADY, command, free_base_port, ledgermq, signal};

use crate::cluster::repair::{MESSAGES, repair, send, until};

/// The body of every message from [`send`].
pub(crate) const BODY: &[u8] = b"what must not be lost";
/// The smallest segments that a node allows.
const SMALL_SEGMENTS: [(&str, &str); 1] = [("LEDGERMQ_LOG__SEGMENT_BYTES", "64MiB")];
/// The size of messages that fill a segment.
pub(crate) const FILLER_BYTES: usize = 100 << 10;
const FILLERS: usize = 700;

pub(crate) const FIRST_SEGMENT: &str = "00000000000000000000.log";

pub(crate) fn group_dir(local: &Local, node: u64, group: &str) -> PathBuf {
    local.data.path().join(format!("node{node}/data/groups/{group}"))
}

/// Sends SIGTERM: the node writes everything to disk, and ends.
pub(crate) fn stop(local: &Local, node: u64) {
    let pid = view(&local.status(), node)["pid"].as_u64().expect("it runs");
    signal(pid as u32, "TERM");
    ended(local, node);
}

/// Waits until the node's process has ended.
pub(crate) fn ended(local: &Local, node: u64) {
    until(local, "the node ends", |status| view(status, node)["alive"] == false);
}

fn view(status: &Value, node: u64) -> Value {
    let nodes = status["nodes"].as_array().expect("nodes");
    nodes.iter().find(|view| view["id"] == node).cloned().expect("the node")
}

/// Checks that a node does not start, and that the error contains these parts and the repair command.
pub(crate) fn refuses(local: &Local, node: u64, parts: &[&str]) {
    let refused = local.local(&["restart", &node.to_string()]).code(1);
    for part in parts.iter().chain(&["ledgermq cluster repair"]) {
        assert!(refused.err.contains(part), "no {part:?} in: {}", refused.err);
    }
}

pub(crate) fn flip(path: &Path, at: u64) {
    let file = OpenOptions::new().read(true).write(true).open(path).expect("a file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("a byte");
    file.write_all_at(&[byte[0] ^ 1], at).expect("written");
}

/// A segment without most of the zeros at its end. Tests are not optimized, and would search those for many seconds.
pub(crate) fn written(segment: &Path) -> Vec<u8> {
    const EMPTY: [u8; 4096] = [0; 4096];
    let mut bytes = std::fs::read(segment).expect("a segment");
    let last = bytes.chunks(EMPTY.len()).rposition(|page| page != EMPTY).expect("a header");
    bytes.truncate((last + 1) * EMPTY.len());
    bytes
}

/// The positions of the message bodies in the log's first segment, in ascending order.
fn bodies(segment: &Path) -> Vec<u64> {
    let bytes = written(segment);
    let starts = bytes.windows(BODY.len()).enumerate().filter(|(_, window)| *window == BODY);
    starts.map(|(at, _)| at as u64).collect()
}

/// Starts a node as a child of this process, to get its exit code.
fn serve(local: &Local, node: u64, log: &Path) -> Process {
    let config = local.data.path().join(format!("node{node}/node.toml"));
    let mut serve = command(&["serve", "--config", config.to_str().expect("UTF-8")]);
    serve.envs(SMALL_SEGMENTS);
    Process::logged(serve, log)
}

/// Receives messages at this node until none arrives within `wait`. Returns their offsets, and the highest attempt number.
pub(crate) fn receive(local: &Local, node: u64, group: &str, wait: &str) -> (BTreeSet<u64>, u64) {
    let max = MESSAGES.to_string();
    let args = ["receive", "orders", "--group", group, "--max", &max, "--invisible", "10s", "--wait", wait];
    let ended = local.client_of(node, &[&args[..], &["-o", "json"]].concat());
    let got = ended.out.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let (mut offsets, mut attempts) = (BTreeSet::new(), 0);
    for message in got {
        offsets.extend(message["offset"].as_u64());
        attempts = attempts.max(message["attempt"].as_u64().unwrap_or(0));
    }
    (offsets, attempts)
}

/// Waits until the node's replicas are complete, and compares the replicas of all nodes.
pub(crate) fn whole_and_equal(local: &Local, node: u64) {
    until(local, "the replica is complete", |status| {
        let groups = status["groups"].as_array().expect("groups");
        let replicas = |group: &Value| group["replicas"].as_array().expect("replicas").clone();
        let mut own = groups.iter().flat_map(replicas).filter(|replica| replica["node"] == node);
        let whole = |replica: Value| replica["role"] == "follower" || replica["role"] == "leader";
        own.clone().count() == groups.len() && own.all(whole)
    });
    let compared = local.client(&["cluster", "digest", "--wait", "60s", "-o", "json"]).code(0);
    assert!(!compared.out.contains("not-compared") && !compared.out.contains("different"), "{compared:?}");
}

#[test]
fn a_leader_that_cannot_read_what_it_has_stops_before_anything_is_buried() {
    let (local, _) = Local::start_with(3, 1, &[SMALL_SEGMENTS[0], STEADY]);
    local.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    local.client(&["topic", "create", "filler", "--queues", "1"]).code(0);
    send(&local, MESSAGES);
    let filler = "x".repeat(FILLER_BYTES);
    local.client(&["send", "filler", "--body", &filler, "--count", &FILLERS.to_string()]).code(0);
    let damaged = local.leader("g1");
    let other = damaged % 3 + 1;
    local.local(&["kill", &damaged.to_string()]).code(0);
    let segment = group_dir(&local, damaged, "g1").join("log").join(FIRST_SEGMENT);
    assert!(segment.with_extension("idx").exists(), "the segment is sealed");
    let found = bodies(&segment);
    assert_eq!(found.len(), MESSAGES);
    let at = found[MESSAGES / 2] + 3;

    // After a kill, the start reads the entries that are missing in the tables.
    flip(&segment, at);
    refuses(&local, damaged, &["segment 00000000000000000000.log", "position", "checksum"]);
    flip(&segment, at);
    local.restart_with(damaged, &SMALL_SEGMENTS);
    assert!(local.log_of(damaged).contains("no damage found"), "the log was not checked");
    stop(&local, damaged);

    // Entries that are in the tables are not read: a start trusts sealed segments.
    flip(&segment, at);
    let said = local.data.path().join("said");
    let mut child = serve(&local, damaged, &said);
    local.lead("g1", damaged);
    let deadline = Instant::now() + PATIENCE;
    // A follower would deliver from its own log, so only a receive at the leader reads the damaged record.
    let (mut got, mut attempts) = receive(&local, damaged, "audit", "3s");
    while got.len() < MESSAGES {
        let (offsets, most) = receive(&local, other, "audit", "3s");
        got.extend(offsets);
        attempts = attempts.max(most);
        assert!(Instant::now() < deadline, "{} of {MESSAGES}", got.len());
    }
    assert!(attempts <= 2, "the leader redelivered a message that it cannot read: attempt {attempts}");
    let dead = local.client_of(other, &["dlq", "list", "audit", "-o", "json"]);
    assert!(!dead.out.contains("offset"), "there are dead letters: {dead:?}");

    let ended = child.exit_code();
    let said = std::fs::read_to_string(&said).expect("what it said");
    assert_eq!(ended, Some(74), "{said}");
    let sentence = said.lines().find(|line| line.starts_with("error: the node stopped: g1: ")).expect(&said);
    let todo = format!("ledgermq cluster repair {damaged} --data ");
    for part in ["segment 00000000000000000000.log, position ", "checksum", &todo, " --group g1`"] {
        assert!(sentence.contains(part), "no {part:?} in: {sentence}");
    }
    // The node does not start until it is repaired, and systemd does not try again.
    let refused = serve(&local, damaged, &local.data.path().join("again")).exit_code();
    assert_eq!(refused, Some(74));
    refuses(&local, damaged, &["segment 00000000000000000000.log", "position", "checksum"]);
    let repaired = repair(&local, damaged, 0);
    assert!(repaired["groups"].to_string().contains("checksum"), "{repaired}");
    local.restart_with(damaged, &SMALL_SEGMENTS);
    whole_and_equal(&local, damaged);
}

/// Number of messages for a single node. Each has a frame of its own.
const SINGLE: u64 = 12;

/// Finds an entry of g1's log with one message that is not read at a start: the message's number, and the entry's position.
/// openraft reads some entries to find the terms of a log, by binary search.
fn unread_at_start(data: &str) -> (u64, u64) {
    let inspected = ledgermq(&["log", "inspect", data, "--frames", "1000", "-o", "json"]).code(0).json();
    let logs = inspected["logs"].as_array().expect("logs");
    let log = logs.iter().find(|log| log["group"] == 1).expect("g1");
    let number = |frame: &Value, name: &str| frame[name].as_u64().expect("a number");
    let frames = log["frames"].as_array().expect("frames");
    let last = frames.iter().map(|frame| number(frame, "index")).max().expect("a frame");
    let mut messages = frames.iter().filter(|frame| number(frame, "records") == 1).zip(0..SINGLE);
    let is_read = |frame: &Value| (0..64).any(|halves| last >> halves == number(frame, "index"));
    let (frame, message) = messages.find(|(frame, _)| !is_read(frame)).expect("a message that is not read");
    (message, number(frame, "position"))
}

#[test]
fn of_a_single_node_all_but_the_damaged_message_is_salvaged() {
    let scratch = tempfile::tempdir().expect("a directory");
    let (data, other_data) = (scratch.path().join("data"), scratch.path().join("other"));
    // A new volume has such a directory.
    std::fs::create_dir_all(data.join("lost+found")).expect("made");
    let (endpoint, other) =
        (format!("127.0.0.1:{}", free_base_port(1)), format!("127.0.0.1:{}", free_base_port(1)));
    let (data, other_data) = (data.to_str().expect("UTF-8"), other_data.to_str().expect("UTF-8"));
    let at = |endpoint: &str, args: &[&str]| ledgermq(&[args, &["--endpoint", endpoint]].concat());
    let dev = ["dev", "--bind", &endpoint, "--data", data];

    let node = Process::start(&dev, "Ctrl-C stops it");
    at(&endpoint, &["topic", "create", "orders", "--queues", "1"]).code(0);
    at(&endpoint, &["topic", "create", "later", "--queues", "1", "--type", "delay"]).code(0);
    let body = std::str::from_utf8(BODY).expect("text");
    for number in 0..SINGLE {
        at(&endpoint, &["send", "orders", "--body", body, "--key", &number.to_string()]).code(0);
    }
    at(&endpoint, &["send", "later", "--body", "tomorrow", "--delay", "24h"]).code(0);
    assert_eq!(node.end("TERM"), Some(0));
    let segment = Path::new(data).join("groups/g1/log").join(FIRST_SEGMENT);
    let (lost, position) = unread_at_start(data);
    let damaged = bodies(&segment).into_iter().find(|at| *at > position + SEGMENT_DATA_START);

    // Clients learn that the node has failed, and the node reports the damage and what to do.
    let said = scratch.path().join("said");
    let mut child = Process::logged(command(&dev), &said);
    let deadline = Instant::now() + PATIENCE;
    while at(&endpoint, &["topic", "describe", "orders"]).code != 0 {
        assert!(Instant::now() < deadline, "{}", std::fs::read_to_string(&said).unwrap_or_default());
    }
    // The node runs already, so it cannot find the damage before the client does.
    flip(&segment, damaged.expect("the message") + 3);
    let max = SINGLE.to_string();
    // A node that stops waits for the first bytes of this connection. That must not cost the consumer its answer.
    let _silent = TcpStream::connect(&endpoint).expect("connected");
    let received =
        at(&endpoint, &["receive", "orders", "--group", "g", "--max", &max, "--wait", "20s"]).code(1);
    assert!(received.err.contains("the broker failed and stops"), "{received:?}");
    assert_eq!(child.exit_code(), Some(74));
    let said = std::fs::read_to_string(&said).expect("what it said");
    let sentence = said.lines().find(|line| line.starts_with("error: the node stopped: g1: ")).expect(&said);
    let todo = format!("`ledgermq log salvage {data} ");
    for part in ["segment 00000000000000000000.log, position ", " of the file): entry ", "checksum", &todo] {
        assert!(sentence.contains(part), "no {part:?} in: {sentence}");
    }
    for part in ["cluster repair", "Nothing acknowledged is lost"] {
        assert!(!sentence.contains(part), "{part:?} in: {sentence}");
    }
    let refused = ledgermq(&["cluster", "repair", "1", "--data", data, "--yes"]).code(1);
    assert!(refused.err.contains(&todo), "{refused:?}");

    let another = Process::start(&["dev", "--bind", &other, "--data", other_data], "Ctrl-C stops it");
    let file = scratch.path().join("messages.jsonl");
    let to = ["--to", file.to_str().expect("UTF-8"), "-o", "json"];
    let salvaged = at(&other, &[&["log", "salvage", data], &to[..]].concat()).code(0).json();
    assert_eq!((&salvaged["messages"], &salvaged["sent"]), (&SINGLE.into(), &SINGLE.into()), "{salvaged}");
    assert_eq!(salvaged["lost_messages"], 1, "{salvaged}");
    let (place, offset) = (&salvaged["lost"][0], &salvaged["lost"][0]["first_offset"]);
    assert_eq!((&place["topic"], offset), (&"orders".into(), &lost.into()), "{salvaged}");
    let lines = std::fs::read_to_string(&file).expect("the file");
    let lines: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let keys = |lines: &[Value]| -> Vec<u64> {
        let orders = lines.iter().filter(|line| line["topic"] == "orders" && line["body"] == body);
        orders.map(|line| line["keys"][0].as_str().expect("a key").parse().expect("a number")).collect()
    };
    let expected: Vec<u64> = (0..SINGLE).filter(|number| *number != lost).collect();
    assert_eq!(keys(&lines), expected);
    let delayed = lines.iter().find(|line| line["topic"] == "later").expect("the delayed message");
    assert_eq!((&delayed["state"], &delayed["body"]), (&"delayed".into(), &"tomorrow".into()), "{delayed}");

    // The new broker has the messages in order, and the original topics.
    let later = at(&other, &["topic", "describe", "later", "-o", "json"]).code(0).json();
    assert_eq!(later["type"], "delay", "{later}");
    let max = expected.len().to_string();
    let args = ["receive", "orders", "--group", "g", "--max", &max, "--wait", "20s", "-o", "json"];
    let received = at(&other, &args).code(0).out;
    let received: Vec<Value> =
        received.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!(keys(&received), expected);

    // After a crash, the tables lack the newest entries of the log. One of those is damaged now.
    another.kill();
    let segment = Path::new(other_data).join("groups/g1/log").join(FIRST_SEGMENT);
    flip(&segment, bodies(&segment)[4] + 3);
    let file = scratch.path().join("unacked.jsonl");
    let to = ["--to", file.to_str().expect("UTF-8"), "--unacked", "-o", "json"];
    let salvaged = ledgermq(&[&["log", "salvage", other_data], &to[..]].concat()).code(0).json();
    assert_eq!(
        (&salvaged["messages"], &salvaged["lost_messages"]),
        (&(SINGLE - 1).into(), &1.into()),
        "{salvaged}"
    );
    // The later messages have other offsets now, so the acknowledgements prove nothing.
    assert_eq!(
        (&salvaged["left_out"], &salvaged["written"]),
        (&0.into(), &(SINGLE - 1).into()),
        "{salvaged}"
    );
    assert!(!Path::new(other_data).join("salvaging").exists(), "the copies of the tables are deleted");
    assert_eq!(salvaged["more_may_be_lost"], false, "{salvaged}");

    let salvage = |name: &str| {
        let file = scratch.path().join(name);
        ledgermq(&["log", "salvage", other_data, "--to", file.to_str().expect("UTF-8")])
    };
    std::fs::remove_file(&segment).expect("removed");
    let without_log = salvage("without-log.jsonl");
    assert!(without_log.out.contains("unknown number of"), "{without_log:?}");
    std::fs::remove_dir_all(Path::new(other_data).join("groups/g1")).expect("removed");
    let without_group = salvage("without-group.jsonl").code(3);
    assert!(without_group.err.contains("The data of g1 is missing"), "{without_group:?}");
    std::fs::remove_dir_all(Path::new(other_data).join("groups/meta")).expect("removed");
    let without_meta = salvage("without-meta.jsonl").code(3);
    assert!(without_meta.err.contains("The data of g1 is missing"), "{without_meta:?}");
    std::fs::remove_file(Path::new(other_data).join("node.json")).expect("removed");
    let without_list = salvage("without-list.jsonl").code(3);
    assert!(
        without_list.err.contains("The data of meta is missing: it is unknown whether"),
        "{without_list:?}"
    );
}
