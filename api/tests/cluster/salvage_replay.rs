//! One damaged entry makes `log salvage` neither drop an intact message nor save one twice.

use std::path::PathBuf;

use serde_json::Value;
use store::limits::FRAME_HEADER_BYTES;
use testkit::{Local, ledgermq, until};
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
    let (segment, frame) = kill_and_find(local, text);
    flip(&segment, frame + FRAME_HEADER_BYTES - 10);
    let (data, saved) = (data_of(local, 1), local.data.path().join("saved.jsonl"));
    let report = ledgermq(&["log", "salvage", arg(&data), "--to", arg(&saved), "-o", "json"]).code(0).json();
    assert_eq!(report["more_may_be_lost"], true, "{report}");
    let body = |line: &str| {
        let line: Value = serde_json::from_str(line).expect("JSON");
        line["body"].as_str().expect("text").to_owned()
    };
    let lines = std::fs::read_to_string(&saved).expect("the file");
    lines.lines().map(body).collect()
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
