//! Tests that partitions cut exactly their connections, in one or both directions, and heal.

use std::time::{Duration, Instant};

use chaos::{Cluster, ClusterOptions, Injected};
use testkit::{PATIENCE, skipped};

use crate::faults::probe::{MACHINES, answers, ask_within, cluster, installed, machines, template, until};

/// The wait for an answer that must not come. One that must come gets [`PATIENCE`]: a busy machine can take longer than this.
const SILENCE: Duration = Duration::from_secs(1);

/// Whether a node, or this host (0), can connect to another one, send a query and get the answer.
fn talks(cluster: &Cluster, from: usize, to: usize, within: Duration) -> bool {
    let address = cluster.node(to).address();
    match from {
        0 => ask_within(address, "pid", within).is_some(),
        from => {
            let asker = cluster.node(from).address();
            let answer =
                ask_within(asker, &format!("dial {address} {}", within.as_secs()), within + PATIENCE);
            answer.unwrap_or_else(|| panic!("this host does not reach node {from}")).starts_with("ok")
        }
    }
}

/// Asserts that these pairs can communicate, and no others. A connection needs both directions.
#[track_caller]
fn assert_pairs(cluster: &Cluster, expected: &[(usize, usize)], when: &str) {
    let nodes = cluster.nodes().len();
    let reached: Vec<(usize, usize)> = (1..=nodes)
        .flat_map(|one| (one + 1..=nodes).map(move |other| (one, other)))
        .filter(|pair| {
            talks(cluster, pair.0, pair.1, if expected.contains(pair) { PATIENCE } else { SILENCE })
        })
        .collect();
    assert_eq!(reached, expected, "{when}");
}

const ALL: [(usize, usize); 3] = [(1, 2), (1, 3), (2, 3)];

#[test]
fn partitions_cut_what_they_say_and_nothing_else() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    assert_pairs(&cluster, &ALL, "at the start");
    for (fault, nodes, left) in [
        ("partition:shape=isolate", &[2][..], &[(1, 3)][..]),
        ("partition:shape=split", &[1, 3], &[(1, 3)]),
        ("partition:shape=bridge", &[2], &[(1, 2), (2, 3)]),
    ] {
        let Some(guard) = installed(&cluster, fault, nodes) else { return };
        assert_pairs(&cluster, left, fault);
        assert!((1..=3).all(|node| talks(&cluster, 0, node, PATIENCE)), "clients are not cut off");
        guard.heal().expect("healed");
        assert_pairs(&cluster, &ALL, &format!("after {fault}"));
    }
}

#[test]
fn partitions_that_overlap_heal_in_any_order() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let Some(first) = installed(&cluster, "partition:shape=isolate", &[1]) else { return };
    let second = installed(&cluster, "partition:shape=bridge", &[3]).expect("the first was");
    assert_pairs(&cluster, &[(2, 3)], "both partitions");
    drop(first);
    assert_pairs(&cluster, &[(1, 3), (2, 3)], "the bridge");
    drop(second);
    assert_pairs(&cluster, &ALL, "all is healed");
}

/// A cut of one direction is only visible with datagrams: a connection needs both.
#[test]
fn one_way_cuts_one_way() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let comes = |from: usize, to: usize, within: Duration| {
        let address = cluster.node(to).address();
        let ask = |node: usize, line: &str| {
            ask_within(cluster.node(node).address(), line, Duration::from_secs(5))
                .expect("the host is not cut off")
        };
        let before: u64 = ask(to, "datagrams").parse().unwrap();
        assert_eq!(ask(from, &format!("shout {address}")), "ok");
        let deadline = Instant::now() + within;
        loop {
            let is_late = Instant::now() >= deadline;
            if ask(to, "datagrams").parse::<u64>().unwrap() > before {
                return true;
            }
            if is_late {
                return false;
            }
        }
    };
    let got = |from, to| comes(from, to, PATIENCE);
    // A datagram crosses a bridge in microseconds.
    let lost = |from, to| !comes(from, to, Duration::from_millis(500));
    assert!(got(1, 2) && got(2, 1) && got(3, 2));
    let Some(guard) = installed(&cluster, "partition:shape=one-way-in", &[2]) else { return };
    assert_eq!([lost(1, 2), lost(3, 2), got(2, 1), got(2, 3), got(1, 3)], [true; 5]);
    drop(guard);
    let guard = installed(&cluster, "partition:shape=one-way-out", &[2]).expect("the other way was");
    assert_eq!([got(1, 2), got(3, 2), lost(2, 1), lost(2, 3), got(3, 1)], [true; 5]);
    drop(guard);
    assert!(got(2, 1) && got(1, 2));
}

#[test]
fn a_black_hole_swallows_clients_too() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let Some(guard) = installed(&cluster, "partition:shape=isolate,clients=true", &[3]) else { return };
    let waits = [(1, PATIENCE), (2, PATIENCE), (3, SILENCE)];
    assert_eq!(waits.map(|(node, within)| talks(&cluster, 0, node, within)), [true, true, false]);
    drop(guard);
    until("the host reaches node 3 again", || talks(&cluster, 0, 3, SILENCE).then_some(()));
}

#[test]
fn loss_loses_some_of_many() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let node = cluster.node(2).address();
    let socket = std::net::UdpSocket::bind((cluster.host_address(), 0)).unwrap();
    let send = |datagram: &[u8]| socket.send_to(datagram, (node, 7100)).unwrap();
    let count = |what: &str| ask_within(node, what, Duration::from_secs(5))?.parse::<u64>().ok();
    // Only as many at once as fit into the probe's socket buffer while the probe does not run. Others would be lost there.
    for _ in 0..5 {
        let Some(guard) = installed(&cluster, "loss:percent=50", &[2]) else { return };
        for _ in 0..200 {
            send(b"x");
        }
        drop(guard);
        let before = until("the probe answers", || count("marks"));
        until("it has taken all that came", || {
            send(b".");
            count("marks").filter(|marks| *marks > before)
        });
    }
    let came = until("the probe answers", || count("datagrams"));
    assert!((300..700).contains(&came), "{came} of 1000 came with a loss of 50%");
}

/// The time for a new connection, a query and its answer: the shortest of several, because the machine has other load.
fn round_trips(cluster: &Cluster, node: usize) -> Duration {
    let once = || {
        let began = Instant::now();
        talks(cluster, 0, node, PATIENCE).then(|| began.elapsed())
    };
    (0..6).filter_map(|_| once()).min().unwrap_or_else(|| panic!("node {node} does not answer"))
}

/// Measures until the round trips take less than `limit`, and returns their time. Other load can only add time.
fn until_quicker(cluster: &Cluster, node: usize, limit: Duration) -> Duration {
    until(&format!("node {node} answers within {limit:?}"), || {
        Some(round_trips(cluster, node)).filter(|took| *took < limit)
    })
}

#[test]
fn delays_add_up_and_heal_one_by_one() {
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let Some(first) = installed(&cluster, "delay:delay_ms=100,jitter_ms=0", &[2]) else { return };
    let once = round_trips(&cluster, 2);
    assert!(once >= Duration::from_millis(200), "a connection and an answer: {once:?}");
    let second = installed(&cluster, "delay:delay_ms=100,jitter_ms=10", &[2, 3]).expect("the first was");
    let twice = round_trips(&cluster, 2);
    assert!(twice >= Duration::from_millis(360), "{twice:?}");
    until_quicker(&cluster, 1, Duration::from_millis(100));
    // Partitions must also affect delayed nodes.
    let cut = installed(&cluster, "partition:shape=bridge", &[3]).expect("partitions work where delays do");
    assert_pairs(&cluster, &[(1, 3), (2, 3)], "the bridge");
    drop(cut);
    drop(first);
    let once = until_quicker(&cluster, 2, Duration::from_millis(360));
    assert!(once >= Duration::from_millis(180), "{once:?}");
    drop(second);
    until_quicker(&cluster, 2, Duration::from_millis(100));
    assert_pairs(&cluster, &ALL, "all is healed");
}

/// Tests that large segments and checksums that the kernel leaves to the network card arrive intact.
#[test]
fn much_goes_through_a_delay_both_ways() {
    const BYTES: usize = 8 << 20;
    let root = tempfile::tempdir().unwrap();
    let Some(cluster) = machines(root.path(), &template()) else { return };
    let Some(guard) = installed(&cluster, "delay:delay_ms=20,jitter_ms=5", &[1]) else { return };
    let ask =
        |line: &str| ask_within(cluster.node(1).address(), line, Duration::from_secs(60)).expect("an answer");
    let began = Instant::now();
    assert_eq!(ask(&format!("blob {BYTES}")).len(), BYTES);
    assert_eq!(ask(&format!("count {}", "y".repeat(BYTES))), BYTES.to_string());
    let took = began.elapsed();
    assert!(took < Duration::from_secs(20), "16 MiB took {took:?}");
    eprintln!("16 MiB through a delay of 20 ms took {took:?}");
    drop(guard);
}

#[test]
fn on_loopback_networks_are_left_alone_and_it_says_so() {
    let root = tempfile::tempdir().unwrap();
    let cluster = cluster(root.path(), chaos::Backend::Loopback);
    for fault in ["partition", "loss", "delay", "power-failure", "disk-full", "disk-stall", "disk-slow"] {
        match cluster.inject(&fault.parse().unwrap(), &[1]) {
            Injected::Skipped { why } => assert!(why.contains("use namespaces"), "{fault}: {why}"),
            other => panic!("{fault}: {other:?}"),
        }
        assert_eq!(cluster.status().unwrap()[0].faults, [], "{fault}");
    }
}

#[test]
fn on_a_ring_of_five_everybody_reaches_two_others() {
    let root = tempfile::tempdir().unwrap();
    if let Err(why) = chaos::machines() {
        return skipped(&why);
    }
    let options = ClusterOptions { nodes: 5, root: root.path().join("cluster"), backend: MACHINES };
    let cluster = Cluster::create(&options).expect("a cluster");
    cluster.start_all(&template()).expect("five probes");
    for node in cluster.nodes() {
        answers(node.address());
    }
    let Some(guard) = installed(&cluster, "partition:shape=majorities-ring", &[1]) else { return };
    assert_pairs(&cluster, &[(1, 2), (1, 5), (2, 3), (3, 4), (4, 5)], "the ring");
    drop(guard);
    assert!(talks(&cluster, 1, 3, PATIENCE));
}
