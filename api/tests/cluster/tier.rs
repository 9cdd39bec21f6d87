//! Tiered topics: their messages leave the disks of real nodes, and are read back from a directory that was away. The leader is
//! killed while it uploads them.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use proto::v2::Code;
use testkit::{Local, PATIENCE};
use tokio::task::JoinSet;

use crate::cluster::kill::{Load, channels, read_all};
use crate::edge::client::{Client, body, message, receive, system};

/// More than a segment of the log.
const MESSAGES: usize = 1_300;
const SENDERS: usize = 8;

fn content(number: usize) -> String {
    format!("{number:05} ").repeat(10_000)
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    // After several failures, the next upload waits for up to a minute.
    let deadline = Instant::now() + PATIENCE + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The settings of nodes whose messages leave the disks for this place as early as possible.
fn tiering(url: &str) -> [(&str, &str); 6] {
    [
        ("LEDGERMQ_TIER__PLACE", url),
        ("LEDGERMQ_TIER__LOCAL_MS", "0"),
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "1s"),
        ("LEDGERMQ_LOG__SEGMENT_BYTES", "64MiB"),
        // The log goes only below a snapshot.
        ("LEDGERMQ_RAFT__SNAPSHOT_LOG_BYTES", "8MiB"),
        ("LEDGERMQ_RAFT__SNAPSHOT_ENTRIES_KEPT", "1"),
    ]
}

/// Whether there is a pack below a directory, or a part of one.
fn has_pack(dir: &Path) -> bool {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).any(|path| (path.is_file() && dir.ends_with("g1")) || has_pack(&path))
}

/// Sends all messages. Returns their numbers and offsets by id.
async fn send(load: &std::sync::Arc<Load>) -> BTreeMap<String, (usize, i64)> {
    let mut senders = JoinSet::new();
    for first in 0..SENDERS {
        let load = load.clone();
        senders.spawn(async move {
            let (mut turn, mut sent) = (first, Vec::new());
            for number in (first..MESSAGES).step_by(SENDERS) {
                let message = message("orders", &content(number));
                let offset = load.until_acked(&message, &mut turn).await;
                sent.push((system(&message).message_id.clone(), (number, offset)));
            }
            sent
        });
    }
    senders.join_all().await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_messages_leave_the_disks_and_are_read_from_a_directory_that_was_away() {
    let dir = tempfile::tempdir().expect("a directory");
    let (place, away) = (dir.path().join("old"), dir.path().join("away"));
    let url = format!("file://{}", place.display());
    let environment = tiering(&url);
    let (local, started) = Local::start_with(3, 1, &environment);
    local.client(&["topic", "create", "orders", "--queues", "1", "--tier"]).code(0);
    local.client(&["group", "create", "audit"]).code(0);
    let endpoints = channels(&started);

    // Without the directory, every message is accepted and none leaves the disks.
    let (load, _stop) = Load::over(endpoints.clone());
    let sent = send(&load).await;
    let first_segment =
        |node: u64| local.data.path().join(format!("node{node}/data/groups/g1/log/00000000000000000000.log"));
    let status = || local.client(&["tier", "status"]).out;
    until("the error is shown", || status().contains("does not exist: mount it, or create it")).await;
    assert!((1..=3).all(|node| first_segment(node).exists()), "{}", status());
    assert!(!place.exists(), "a node has created the directory on its own disk");

    // The next leader continues after an upload that was interrupted.
    std::fs::create_dir(&place).expect("created");
    until("an upload", || has_pack(&place)).await;
    let leader = local.leader("g1");
    local.local(&["kill", &leader.to_string()]).code(0);
    local.restart_with(leader, &environment);
    until("the messages leave the disks", || (1..=3).all(|node| !first_segment(node).exists())).await;

    // While the directory is not mounted, consumers wait, and use no attempts. There is an empty one below the mount point.
    std::fs::rename(&place, &away).expect("renamed");
    std::fs::create_dir(&place).expect("created");
    let check = local.client(&["tier", "check"]);
    assert!(check.err.contains("does not have the objects of this cluster: is it mounted?"), "{check:?}");
    let client = Client::over(endpoints[0].clone(), "early");
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (waited, batch) = client.receive(receive("orders", "audit", 2_000)).await;
        assert_eq!(batch.len(), 0);
        if waited.code() == Code::MessageNotFound {
            break;
        }
        // During an election the answer is an error.
        assert!(Instant::now() < deadline, "{waited:?}");
    }
    std::fs::remove_dir(&place).expect("no node writes below the mount point");
    std::fs::rename(&away, &place).expect("renamed");
    let found = read_all(endpoints[1].clone(), MESSAGES).await;
    assert_eq!((sent.len(), found.len()), (MESSAGES, MESSAGES));
    for message in &found {
        let system = system(message);
        let (number, offset) = sent[&system.message_id];
        assert!(body(message) == content(number), "other bytes in message {number}");
        assert_eq!((system.queue_offset, system.delivery_attempt), (Some(offset), Some(1)));
    }
    local.client(&["tier", "check"]).code(0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_copies_other_topics_while_the_object_store_of_its_source_hangs() {
    let place = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}", place.path().display());
    let (source, started) = Local::start_with(1, 1, &tiering(&url));
    source.client(&["topic", "create", "orders", "--queues", "1", "--tier"]).code(0);
    let (load, _stop) = Load::over(channels(&started));
    send(&load).await;
    let first_segment = source.data.path().join("node1/data/groups/g1/log/00000000000000000000.log");
    until("the messages leave the disk", || !first_segment.exists()).await;

    // A named pipe without a writer never opens, like a file on a mount that hangs.
    let entries = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    let packs: Vec<_> = entries(place.path()).flat_map(|cluster| entries(&cluster.join("g1"))).collect();
    assert!(!packs.is_empty());
    for pack in packs {
        std::fs::remove_file(&pack).expect("removed");
        assert!(Command::new("mkfifo").arg(&pack).status().expect("mkfifo runs").success());
    }

    let (target, _) = Local::start(1, 1);
    source.client(&["topic", "create", "plain", "--queues", "1"]).code(0);
    target
        .client(&["mirror", "create", "dr", "--from", &source.endpoint, "--topics", "orders,plain"])
        .code(0);
    let status = || target.client(&["mirror", "status", "dr"]).out;
    until("the cause is shown", || status().contains("check its object store")).await;
    source.client(&["send", "plain", "--body", "x"]).code(0);
    until("the copy has it", || target.client(&["topic", "export", "plain"]).out.lines().count() == 1).await;
    // A kill does not wait for the reads that hang.
    source.local(&["kill", "1"]).code(0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_shows_an_error_while_its_source_lacks_an_object() {
    let dir = tempfile::tempdir().expect("a directory");
    let (place, away) = (dir.path().join("old"), dir.path().join("away"));
    std::fs::create_dir(&place).expect("created");
    let url = format!("file://{}", place.display());
    let (source, started) = Local::start_with(1, 1, &tiering(&url));
    source.client(&["topic", "create", "orders", "--queues", "1", "--tier"]).code(0);
    let (load, _stop) = Load::over(channels(&started));
    send(&load).await;
    let first_segment = source.data.path().join("node1/data/groups/g1/log/00000000000000000000.log");
    until("the messages leave the disk", || !first_segment.exists()).await;
    std::fs::rename(&place, &away).expect("renamed");

    let (target, _) = Local::start(1, 1);
    target.client(&["mirror", "create", "dr", "--from", &source.endpoint, "--topics", "orders"]).code(0);
    let status = || target.client(&["mirror", "status", "dr"]).out;
    until("the cause is shown", || status().contains("check its object store")).await;
}

#[test]
fn a_broker_group_without_a_leader_may_have_objects_although_no_topic_is_tiered() {
    let place = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}", place.path().display());
    let (local, _) = Local::start_with(3, 1, &tiering(&url));
    let follower = local.leader("g1") % 3 + 1;
    local.client_of(follower, &["topic", "create", "orders", "--queues", "1", "--tier"]).code(0);
    local.client_of(follower, &["topic", "delete", "orders", "--yes"]).code(0);
    for node in (1..=3_u64).filter(|node| *node != follower) {
        local.local(&["kill", &node.to_string()]).code(0);
    }
    let status = local.client_of(follower, &["tier", "status"]);
    assert!(status.err.contains("no report on the objects of g1"), "{status:?}");
}
