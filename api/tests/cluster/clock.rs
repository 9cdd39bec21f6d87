//! Wall clocks that jump while nodes run: no message may be early or late, and no lease may end early.
//!
//! libfaketime is loaded into one node's process. It adds the offset in a file to the wall clock, and does not change the
//! monotonic clock.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::v2::Message;
use serde_json::Value;
use testkit::{Local, PATIENCE, STEADY, skipped};
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

use crate::edge::client::{Client, body, message, message_with, ok, receive, seconds};

mod starts;

const HOUR: f64 = 3_600.0;
/// The longest poll that a node allows.
const POLL: Duration = Duration::from_secs(20);
/// Maximum delay on a busy machine, while the cluster can answer. It is shorter than the brief lease, so a lease that starts
/// again is late.
const LATE_MAX: Duration = Duration::from_secs(8);
/// The log time approaches the wall clock by 5 ms per second. So messages can be early by this much, compared with another
/// clock.
const LED: Duration = Duration::from_millis(100);
/// The message in the log of a node that has noticed the jump.
const SEEN: &str = "the wall clock of this machine has jumped";

/// The path of the library in Debian's package.
fn library() -> Option<PathBuf> {
    let dirs = std::fs::read_dir("/usr/lib").ok()?;
    let at = |dir: PathBuf| dir.join("faketime").join("libfaketimeMT.so.1");
    dirs.filter_map(|dir| Some(at(dir.ok()?.path()))).find(|path| path.exists())
}

/// The wall clock of a node.
struct WallClock {
    node: u64,
    file: PathBuf,
}

impl WallClock {
    /// Restarts a node with the library, and with its clock this far ahead.
    fn of(local: &Local, node: u64, library: &Path, ahead_seconds: f64) -> WallClock {
        let clock = WallClock { node, file: local.data.path().join(format!("clock-of-{node}")) };
        clock.set(ahead_seconds);
        let environment = [
            ("LD_PRELOAD", library.to_str().expect("UTF-8")),
            ("FAKETIME_TIMESTAMP_FILE", clock.file.to_str().expect("UTF-8")),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            // Otherwise the allocator's threads spin in their timed waits.
            ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
            ("NO_FAKE_STAT", "1"),
            ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "500"),
        ];
        local.restart_with(node, &environment);
        clock
    }

    fn set(&self, ahead_seconds: f64) {
        let next = self.file.with_extension("next");
        std::fs::write(&next, format!("{ahead_seconds:+}\n")).expect("written");
        std::fs::rename(&next, &self.file).expect("in place");
    }

    /// Changes the clock, and waits until the node has noticed. Otherwise the test would check nothing.
    async fn jump(&self, local: &Local, by_seconds: f64) {
        assert!(
            !local.log_of(self.node).contains(SEEN),
            "node {} reported a jump before there was one",
            self.node
        );
        self.set(by_seconds);
        let deadline = Instant::now() + PATIENCE;
        while !local.log_of(self.node).contains(SEEN) {
            assert!(Instant::now() < deadline, "node {} has not seen the jump", self.node);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970")
}

fn delayed(text: &str, due: Duration) -> Message {
    message_with("demo", text, |system| {
        let nanos = due.subsec_millis() as i32 * 1_000_000;
        system.delivery_timestamp = Some(prost_types::Timestamp { seconds: due.as_secs() as i64, nanos });
    })
}

/// Waits for the next message of a topic. It must be this one, and neither early nor late. The cluster must have just answered.
async fn comes(client: &Client, topic: &str, text: &str, earliest: Instant) {
    // The steps before this call can take any time, and are no delay of the message.
    let due = earliest.max(Instant::now());
    assert_in_time(text, arrival(client, topic, text, earliest).await, due);
}

/// Waits for the next message of a topic, and returns when it arrived. It must be this one, and not early.
async fn arrival(client: &Client, topic: &str, text: &str, earliest: Instant) -> Instant {
    let (status, batch) = client.receive(receive(topic, "g", POLL.as_millis() as i64)).await;
    let came = Instant::now();
    assert_eq!(batch.iter().map(body).collect::<Vec<_>>(), [text], "{status:?}");
    assert!(came >= earliest, "{text} arrived {:?} early", earliest - came);
    assert_eq!(client.ack(topic, "g", &batch).await.status, Some(ok()));
    came
}

#[track_caller]
fn assert_in_time(text: &str, came: Instant, due: Instant) {
    assert!(came <= due + LATE_MAX, "{text} arrived {:?} late", came - due);
}

/// Leases the only message of a topic.
async fn lease(client: &Client, topic: &str, time: i64) -> Vec<Message> {
    let mut request = receive(topic, "g", 10_000);
    request.invisible_duration = Some(seconds(time));
    let (status, leased) = client.receive(request).await;
    assert_eq!(leased.iter().map(body).collect::<Vec<_>>(), ["leased"], "{status:?}");
    leased
}

/// Checks that a message with a delay of two seconds arrives in time, that a normal one arrives at once, and that a
/// repeated id is detected.
async fn time_goes_on(client: &Client, local: &Local) {
    let due = Duration::from_secs(2);
    let began = Instant::now();
    client.send(delayed("due in two seconds", now() + due)).await;
    comes(client, "demo", "due in two seconds", began + due - LED).await;

    let began = Instant::now();
    let sent: Value = local.client(&["send", "demo", "--body", "of now", "-o", "json"]).code(0).json();
    comes(client, "demo", "of now", began).await;
    let id = sent["message_id"].as_str().expect("an id");
    let found = local.client(&["message", "query", "demo", "--id", id, "-o", "json"]).code(0).json();
    assert_eq!(found["messages"][0]["message_id"], id, "{found}");

    let began = Instant::now();
    let twice = message("demo", "twice");
    let offset = client.send(twice.clone()).await;
    assert_eq!(client.send(twice).await, offset, "a repeated id is detected");
    comes(client, "demo", "twice", began).await;
}

/// A client at the third node.
fn client(started: &Value) -> Client {
    client_at(started["nodes"][2]["grpc"].as_str().expect("an address"))
}

fn client_at(address: &str) -> Client {
    let channel: Channel = Endpoint::from_shared(format!("http://{address}")).expect("a URI").connect_lazy();
    Client::over(channel, "client")
}

fn no_library() {
    skipped("libfaketime is missing: apt-get install libfaketime");
}

/// The leader's clock jumps, then the clock of a follower, which becomes the leader.
async fn clocks_jump(leader_seconds: f64, follower_seconds: f64) {
    let Some(library) = library() else { return no_library() };
    let (local, started) = Local::start_with(3, 1, &[STEADY]);
    let first = WallClock::of(&local, 1, &library, 0.0);
    let second = WallClock::of(&local, 2, &library, 0.0);
    local.lead("g1", first.node);
    let client = client(&started);

    for topic in ["demo", "brief"] {
        client.send(message(topic, "leased")).await;
    }
    let long = lease(&client, "demo", 600).await;
    let leased_at = Instant::now();
    lease(&client, "brief", 10).await;
    let ended_by = Instant::now() + Duration::from_secs(10);
    let ends = tokio::spawn({
        let client = client.clone();
        async move { arrival(&client, "brief", "leased", leased_at + Duration::from_secs(10) - LED).await }
    });
    for minutes in [10, 30, 50] {
        client.send(delayed("waits", now() + Duration::from_secs(60 * minutes))).await;
    }
    let recalled = ["send", "demo", "--body", "recalled", "--delay", "1h", "-o", "json"];
    let waiting = local.client(&recalled).code(0).json();

    first.jump(&local, leader_seconds).await;
    assert_eq!(local.leader("g1"), first.node, "the leader is the one whose clock jumped");
    time_goes_on(&client, &local).await;

    second.jump(&local, follower_seconds).await;
    local.lead("g1", second.node);
    let led_at = Instant::now();
    time_goes_on(&client, &local).await;

    let recall = ["message", "recall", "demo", waiting["recall_handle"].as_str().expect("a handle")];
    local.client(&recall).code(0);
    // No lease ends during the transfer.
    assert_in_time("leased", ends.await.expect("the brief lease ended"), ended_by.max(led_at));
    // None of the waiting messages was delivered, or `comes` would have failed. And the long lease is still valid.
    assert_eq!(client.ack("demo", "g", &long).await.status, Some(ok()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clocks_that_jump_an_hour_ahead_release_nothing_early() {
    clocks_jump(HOUR, HOUR).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clocks_that_jump_an_hour_back_hold_nothing_up() {
    clocks_jump(-HOUR, -HOUR).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_with_a_wrong_clock_and_leads_at_once_takes_the_others() {
    let Some(library) = library() else { return no_library() };
    let (local, started) = Local::start(3, 1);
    let client = client(&started);
    client.send(delayed("waits", now() + Duration::from_secs(1_800))).await;
    for ahead_seconds in [HOUR, -HOUR] {
        let wrong = WallClock::of(&local, 1, &library, ahead_seconds);
        local.lead("g1", wrong.node);
        time_goes_on(&client, &local).await;
        // Another node leads while this one restarts.
        local.lead("g1", 2);
    }
}

/// The difference is smaller than the one that running nodes correct. And after a restart of the whole cluster, the nodes
/// only know their wall clocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_with_its_clock_nearly_a_second_ahead_cuts_no_lease() {
    const AHEAD_SECONDS: f64 = 0.9;
    /// Maximum difference to the peers' clocks when a node writes its first log time.
    const AT_START: Duration = Duration::from_millis(150);
    let Some(library) = library() else { return no_library() };
    let (local, started) = Local::start(3, 1);
    let client = client(&started);
    client.send(message("brief", "leased")).await;
    // The lease begins before its answer arrives, so only the time of the request is a lower bound.
    let leased_at = Instant::now();
    lease(&client, "brief", 10).await;
    for node in [1, 2, 3] {
        local.local(&["kill", &node.to_string()]).code(0);
    }
    let ahead = WallClock::of(&local, 1, &library, AHEAD_SECONDS);
    for node in [2, 3] {
        local.local(&["restart", &node.to_string()]).code(0);
    }
    local.lead("g1", ahead.node);
    client.send(message("demo", "with the log time of the node that is ahead")).await;
    comes(&client, "brief", "leased", leased_at + Duration::from_secs(10) - LED - AT_START).await;
}

/// Simulates that all machines sleep for an hour: their monotonic clocks stop, but their wall clocks continue.
async fn machines_sleep(nodes: u16) {
    const SLEPT: Duration = Duration::from_secs(HOUR as u64);
    /// The nodes observe their clocks for some seconds before the log time follows.
    const FOLLOWED_WITHIN: Duration = Duration::from_secs(6);
    let Some(library) = library() else { return no_library() };
    let (local, _) = Local::start(nodes, 1);
    let clocks: Vec<WallClock> =
        (1..=u64::from(nodes)).map(|node| WallClock::of(&local, node, &library, 0.0)).collect();
    local.leader("g1");
    let client = client_at(&local.endpoint);
    client.send(delayed("due while they sleep", now() + SLEPT / 2)).await;

    clocks.iter().for_each(|clock| clock.set(HOUR));
    let woke = Instant::now();
    let came = arrival(&client, "demo", "due while they sleep", woke).await;
    assert_in_time("due while they sleep", came, woke + FOLLOWED_WITHIN);

    let due = Duration::from_secs(2);
    let began = Instant::now();
    client.send(delayed("due in two seconds", now() + SLEPT + due)).await;
    comes(&client, "demo", "due in two seconds", began + due - LED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_slept_alone_releases_in_time() {
    machines_sleep(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_slept_together_release_in_time() {
    machines_sleep(3).await;
}
