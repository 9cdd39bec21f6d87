//! One damaged entry makes `log salvage` neither drop an intact message nor save one twice.

use std::path::PathBuf;

use serde_json::Value;
use store::limits::FRAME_HEADER_BYTES;
use testkit::{Ended, Local, ledgermq, until};
use tonic::transport::Endpoint;

use crate::cluster::damage::{FIRST_SEGMENT, flip, group_dir, written};
use crate::cluster::recover::{arg, data_of};
use crate::edge::client::{Client, message};

/// Kills the only node, and removes the tables of its broker group. Returns the segment, and the start of the frame with the last
/// `text` in it.
fn kill_and_find(local: &Local, text: &[u8]) -> (PathBuf, u64) {
    local.local(&["kill", "1"]).code(0);
    let dir = group_dir(local, 1, "g1");
    std::fs::remove_dir_all(dir.join("tables")).expect("removed");
    let segment = dir.join("log").join(FIRST_SEGMENT);
    let bytes = written(&segment);
    let at = bytes.windows(text.len()).rposition(|bytes| bytes == text).expect("the text");
    let frame = bytes[..at].windows(4).rposition(|bytes| bytes == b"LMQF").expect("its frame");
    (segment, frame as u64)
}

/// The bodies that a salvage saves, after it has found a damaged header in the frame with the last `text`.
fn salvaged_with_damaged_header(local: &Local, text: &[u8]) -> Vec<String> {
    lines_with_damaged_header(local, text).into_iter().map(|(body, _)| body).collect()
}

/// The same messages, each with its body and its state.
fn lines_with_damaged_header(local: &Local, text: &[u8]) -> Vec<(String, String)> {
    let (segment, frame) = kill_and_find(local, text);
    flip(&segment, frame + FRAME_HEADER_BYTES - 10);
    salvaged_lines(local)
}

/// The body and the state of each message that a salvage of a damaged log saves.
fn salvaged_lines(local: &Local) -> Vec<(String, String)> {
    let (data, saved) = (data_of(local, 1), local.data.path().join("saved.jsonl"));
    let report = ledgermq(&["log", "salvage", arg(&data), "--to", arg(&saved), "-o", "json"]).code(0).json();
    assert_eq!(report["more_may_be_lost"], true, "{report}");
    assert_eq!(report["may_have_refused_messages"], true, "{report}");
    let read = |line: &str| {
        let line: Value = serde_json::from_str(line).expect("JSON");
        let text = |field: &str| line[field].as_str().expect("text").to_owned();
        (text("body"), text("state"))
    };
    let lines = std::fs::read_to_string(&saved).expect("the file");
    lines.lines().map(read).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn salvage_omits_a_repeat_in_a_damaged_frame() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    let endpoint = Endpoint::from_shared(format!("http://{}", local.endpoint_of(1))).expect("a URI");
    let (client, payment) = (Client::over(endpoint.connect_lazy(), "sender"), message("orders", "payment"));
    for _ in 0..2 {
        assert_eq!(client.send(payment.clone()).await, 0);
    }
    local.client(&["send", "orders", "--body", "later"]).code(0);
    assert_eq!(salvaged_with_damaged_header(&local, b"payment"), ["payment", "later"]);
}

#[test]
fn salvage_saves_the_mirrored_messages_of_a_damaged_frame_and_all_later_ones() {
    let ((source, _), (copy, _)) = (Local::start(1, 1), Local::start(1, 1));
    source.client(&["topic", "create", "orders", "--queues", "1"]).code(0);
    let from = source.endpoint_of(1);
    copy.client(&["mirror", "create", "dr", "--from", &from, "--topics", "orders"]).code(0);
    for body in ["first-copy", "second-copy"] {
        source.client(&["send", "orders", "--body", body]).code(0);
        until("the message is copied", || copy.client(&["topic", "export", "orders"]).out.contains(body));
    }
    copy.client(&["mirror", "promote", "dr", "--yes"]).code(0);
    copy.client(&["send", "orders", "--body", "own"]).code(0);
    assert_eq!(salvaged_with_damaged_header(&copy, b"first-copy"), ["first-copy", "second-copy", "own"]);
}

fn run(local: &Local, command: &str) -> Ended {
    local.client(&command.split(' ').collect::<Vec<_>>())
}

/// A node with a message to damage, a job, and a topic for timers.
fn with_job() -> Local {
    let (local, _) = Local::start(1, 1);
    for topic in ["other", "jobs", "timers --type delay"] {
        run(&local, &format!("topic create {topic} --queues 1")).code(0);
    }
    run(&local, "send other --body unrelated").code(0);
    run(&local, "send jobs --body job").code(0);
    local
}

fn lease_job(local: &Local, lease: &str) -> String {
    let receive = format!("receive jobs -g workers --wait 60s --receipts --lease {lease} -o json");
    run(local, &receive).code(0).json()["receipt"].as_str().expect("a receipt").to_owned()
}

fn set_timer(local: &Local, body: &str, receipt: &str) -> Ended {
    run(local, &format!("send timers --delay 1h --timer-key k --body {body} --acknowledge {receipt}"))
}

/// The timers that a salvage saves.
fn salvaged_timers(local: &Local) -> Vec<String> {
    let lines = lines_with_damaged_header(local, b"unrelated").into_iter();
    let timers = lines.filter(|(_, state)| state == "delayed" || state == "replaced");
    timers.map(|(body, state)| format!("{body} {state}")).collect()
}

#[test]
fn salvage_omits_the_step_of_a_worker_whose_job_another_has_finished() {
    let local = with_job();
    let (ended, valid) = (lease_job(&local, "1s"), lease_job(&local, "1h"));
    set_timer(&local, "accepted", &valid).code(0);
    set_timer(&local, "refused", &ended).code(1);
    assert_eq!(salvaged_timers(&local), ["accepted delayed"]);
}

#[test]
fn salvage_saves_a_timer_that_a_refused_step_may_have_replaced() {
    let local = with_job();
    run(&local, "send timers --delay 1h --timer-key k --body accepted").code(0);
    let ended = lease_job(&local, "1s");
    lease_job(&local, "1h");
    set_timer(&local, "refused", &ended).code(1);
    assert_eq!(salvaged_timers(&local), ["accepted replaced", "refused delayed"]);
}

#[test]
fn salvage_saves_a_message_whose_commit_is_damaged_although_a_rollback_follows() {
    let (local, _) = Local::start(1, 1);
    run(&local, "topic create payments --type transaction --queues 1").code(0);
    let sent = run(&local, "send payments --body paid --transaction leave-open -o json").code(0).json();
    let text = |field: &str| sent[field].as_str().expect("text").to_owned();
    let named = format!("payments {} --id {} --yes", text("transaction_id"), text("message_id"));
    let segment = group_dir(&local, 1, "g1").join("log").join(FIRST_SEGMENT);
    let frames = || -> Vec<usize> {
        let bytes = written(&segment);
        (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"LMQF")).collect()
    };
    let before = frames().len();
    run(&local, &format!("transaction commit {named}")).code(0);
    let committing = frames().split_off(before);
    run(&local, &format!("transaction rollback {named}")).code(1);

    kill_and_find(&local, b"paid");
    for frame in committing {
        flip(&segment, frame as u64 + FRAME_HEADER_BYTES - 10);
    }
    assert_eq!(salvaged_lines(&local), [("paid".to_owned(), "in_transaction".to_owned())]);
}
