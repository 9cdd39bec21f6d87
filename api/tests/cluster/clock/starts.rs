//! Wall clocks that are wrong at a start, and the correction of the log time.

use testkit::PATIENCE;

use super::*;

const DAY: f64 = 24.0 * HOUR;
const HOUR_MS: u64 = 3_600_000;

/// Runs a command until it succeeds. Leaders may be changing.
fn at_last(local: &Local, args: &[&str]) -> Value {
    let deadline = std::time::Instant::now() + PATIENCE;
    loop {
        let ended = local.client(&[args, &["-o", "json"]].concat());
        if ended.code == 0 || std::time::Instant::now() > deadline {
            return ended.code(0).json();
        }
    }
}

/// Waits until all nodes answer, and the log time is this many hours ahead of the wall clocks (negative: behind).
fn until_ahead(local: &Local, hours: i64) {
    let deadline = std::time::Instant::now() + PATIENCE;
    loop {
        let times = at_last(local, &["cluster", "log-time"]);
        let in_hours =
            |name: &str| ((times[name].as_u64().expect("a number") + HOUR_MS / 2) / HOUR_MS) as i64;
        let all = times["nodes"].as_array().expect("nodes").iter().all(|node| node["wall_unix_ms"].is_i64());
        if all && (in_hours("ahead_ms"), in_hours("behind_ms")) == (hours.max(0), (-hours).max(0)) {
            return;
        }
        assert!(std::time::Instant::now() < deadline, "not {hours} hours ahead: {times}");
    }
}

/// Kills all nodes, and starts them with wall clocks that are this far ahead. `forgets`: as data of version 0.2.0.
fn start_all(local: &Local, nodes: u64, library: &Path, ahead_seconds: f64, forgets: bool) -> Vec<WallClock> {
    for node in 1..=nodes {
        local.local(&["kill", &node.to_string()]).code(0);
        if forgets {
            let data = local.data.path().join(format!("node{node}")).join("data");
            std::fs::remove_file(data.join("clock.json")).expect("the node has saved its time");
        }
    }
    (1..=nodes).map(|node| WallClock::of(local, node, library, ahead_seconds)).collect()
}

/// Waits until retention has looked at all topics: it deletes a message that is sent now.
fn until_retention_ran(local: &Local, topic: &str) {
    at_last(local, &["topic", "create", topic, "--retention", "1s", "--queues", "1"]);
    let sent = at_last(local, &["send", topic, "--body", "brief"]);
    let query = ["message", "query", topic, "--id", sent["message_id"].as_str().expect("an id")];
    let deadline = std::time::Instant::now() + PATIENCE;
    while local.client(&query).code == 0 {
        assert!(std::time::Instant::now() < deadline, "retention deletes nothing");
    }
}

fn cluster(nodes: u16) -> Local {
    let (local, _) = Local::start(nodes, 1);
    at_last(&local, &["send", "kept", "--body", "unread"]);
    local
}

fn doctor_names_the_command(local: &Local) -> bool {
    local.client(&["cluster", "doctor", "-o", "json"]).json().to_string().contains("cluster log-time --set")
}

async fn all_is_well(local: &Local) {
    until_ahead(local, 0);
    assert!(!doctor_names_the_command(local));
    let client = client_at(&local.endpoint);
    let (status, batch) = client.receive(receive("kept", "g", 20_000)).await;
    assert_eq!(batch.iter().map(body).collect::<Vec<_>>(), ["unread"], "{status:?}");
    let (due, began) = (Duration::from_secs(2), Instant::now());
    client.send(delayed("due in two seconds", now() + due)).await;
    comes(&client, "demo", "due in two seconds", began + due - LED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_all_start_400_days_ahead_keep_their_time() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(3);
    let clocks = start_all(&local, 3, &library, 400.0 * DAY, false);
    at_last(&local, &["send", "other", "--body", "stamped"]);
    until_ahead(&local, -400 * 24);
    assert!(doctor_names_the_command(&local));
    clocks.iter().for_each(|clock| clock.set(0.0));
    // The log time has lost the seconds of the restart, and makes up for them as for a sleep.
    at_last(&local, &["cluster", "log-time", "--set", "--yes"]);
    all_is_well(&local).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_30_days_ahead_deletes_nothing_and_is_taken_back() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(1);
    start_all(&local, 1, &library, 30.0 * DAY, false);
    until_retention_ran(&local, "brief");
    start_all(&local, 1, &library, 0.0, false);
    all_is_well(&local).await;
}

#[test]
fn a_node_that_joins_after_a_start_30_days_ahead_deletes_nothing() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(3);
    start_all(&local, 3, &library, 30.0 * DAY, false);
    local.local(&["kill", "3"]).code(0);
    std::fs::remove_dir_all(local.data.path().join("node3").join("data")).expect("the node has data");
    WallClock::of(&local, 3, &library, 30.0 * DAY);
    testkit::until("the new node doubts the jump", || {
        let times = at_last(&local, &["cluster", "log-time"]);
        times["nodes"][2]["doubted_ms"].as_u64().is_some_and(|ms| ms > 29 * 24 * HOUR_MS)
    });
    local.lead("g1", 3);
    until_retention_ran(&local, "brief");
    local.client(&["receive", "kept", "--group", "g", "--wait", "10s"]).code(0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_does_not_count_the_days_of_a_start_ahead() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(1);
    let run = |line: &str| at_last(&local, &line.split(' ').collect::<Vec<_>>());
    let stored = |topic: &str| run(&format!("topic describe {topic}"))["queues"][0]["messages"].take();
    let write = |topic: &str, flags: &str, newest: &str| {
        run(&format!("topic create {topic} --compact --queues 1{flags}"));
        for value in ["old", newest] {
            at_last(&local, &["send", topic, "--key", "k", "--body", value]);
        }
    };
    write("young", " --compact-after 1d", "new");
    write("deleted", "", "");
    testkit::until("the marker is alone", || stored("deleted") == 1);
    start_all(&local, 1, &library, 2.0 * DAY, false);
    // Compaction looks at the newest topic last.
    write("newest", "", "new");
    testkit::until("the compaction", || stored("newest") == 1);
    assert_eq!([stored("young"), stored("deleted")], [2, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_come_back_with_their_wall_clocks() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(3);
    let clocks = start_all(&local, 3, &library, 30.0 * DAY, false);
    at_last(&local, &["send", "other", "--body", "stamped"]);
    clocks.iter().for_each(|clock| clock.set(0.0));
    all_is_well(&local).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_sets_the_log_time_forward_after_months() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(1);
    start_all(&local, 1, &library, 200.0 * DAY, false);
    until_ahead(&local, -200 * 24);
    assert_ne!(local.client(&["cluster", "log-time", "--set"]).code, 0, "it needs a confirmation");
    at_last(&local, &["cluster", "log-time", "--set", "--yes"]);
    start_all(&local, 1, &library, 200.0 * DAY, false);
    until_ahead(&local, 0);
    until_retention_ran(&local, "brief");
    local.client(&["receive", "kept", "--group", "g", "--wait", "10s"]).code(0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_sets_back_a_log_time_that_ran_ahead() {
    let Some(library) = library() else { return no_library() };
    let local = cluster(3);
    start_all(&local, 3, &library, 400.0 * DAY, true);
    at_last(&local, &["send", "other", "--body", "stamped"]);
    start_all(&local, 3, &library, 0.0, true);
    until_ahead(&local, 400 * 24);
    assert!(doctor_names_the_command(&local));
    at_last(&local, &["send", "work", "--body", "leased"]);
    let client = client_at(&local.endpoint);
    lease(&client, "work", 10).await;

    local.local(&["kill", "3"]).code(0);
    let refused = local.client(&["cluster", "log-time", "--set", "--yes"]);
    assert!(refused.code != 0 && refused.err.contains("remove-node 3"), "{}", refused.err);
    local.local(&["restart", "3"]).code(0);
    let began = Instant::now();
    at_last(&local, &["cluster", "log-time", "--set", "--yes"]);
    // No log time has passed since the lease began.
    let (status, again) = client.receive(receive("work", "g", 20_000)).await;
    assert_eq!(again.iter().map(body).collect::<Vec<_>>(), ["leased"], "{status:?}");
    assert!(began.elapsed() >= Duration::from_secs(10) - LED, "the lease ended early");

    // These two have started with the old log time in their tables.
    for node in [1, 2] {
        local.lead("g1", node);
        at_last(&local, &["send", "other", "--body", "of now"]);
    }
    until_retention_ran(&local, "brief");
    start_all(&local, 3, &library, 0.0, false);
    at_last(&local, &["cluster", "digest"]);
    all_is_well(&local).await;
}

/// A node that counts as new would not doubt a step to the time of nodes that join it.
#[test]
fn the_only_node_of_a_new_cluster_does_not_take_its_steps_from_later_nodes() {
    let local = cluster(1);
    let file = local.data.path().join("node1").join("data").join("clock.json");
    testkit::until("the node no longer counts as new", || {
        !std::fs::read_to_string(&file).expect("the node has saved its time").contains("is_new")
    });
}
