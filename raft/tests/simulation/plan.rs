//! The faults of a run, and their times.

use std::ops::Range;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::dice::Dice;

/// A fault. Nodes are counted from 0.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// A process is killed.
    Kill(usize),
    /// A node loses its power. Unsynced data is lost, completely or in part.
    PowerOff(usize),
    /// A node loses its power in the middle of the n-th call to its disk from this moment.
    PowerOffAt(usize, u64),
    /// All nodes lose their power at the same time.
    PowerOffAll,
    /// The n-th call to a disk from this moment fails: the node must stop.
    DiskFails(usize, u64),
    /// A node's disk stalls: it stores nothing, and reports no error.
    DiskStalls(usize),
    /// The disk of the broker group's leader stalls.
    LeadersDiskStalls,
    /// All stalls end.
    DisksGoOn,
    /// The disk of a node is replaced by an empty one.
    LosesDisk(usize),
    /// A node is disconnected from all others. New connections are refused.
    CutOff(usize),
    /// The leader of the broker group, if there is one, is disconnected from all others.
    CutOffLeader,
    /// Two nodes are disconnected from each other.
    CutPair(usize, usize),
    /// Messages from the first node to the second are lost, but not those in the other direction.
    CutOneWay(usize, usize),
    /// Messages between two nodes are held back, and arrive later.
    Hold(usize, usize),
    /// The same between the leader of the broker group and this many other nodes.
    HoldLeader(usize),
    /// Messages take up to this time.
    Slow(Duration),
    /// A link sometimes loses messages.
    Lossy(usize, usize),
    /// The machines of these nodes sleep for this time, while the others continue.
    Sleep(Vec<usize>, Duration),
    /// A wall clock jumps by this number of milliseconds.
    ClockJumps(usize, i64),
    /// A node flushes its tables.
    Flush(usize),
    /// Starts a node that is not running.
    Start(usize),
    /// Heals all links.
    HealLinks,
}

/// A fault and its time since the start of the load.
#[derive(Clone, Debug)]
pub struct Step {
    pub at: Duration,
    pub fault: Fault,
}

/// A random plan for this duration and number of nodes.
pub fn plan(dice: &mut Dice, nodes: u64, lasting: Duration) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = dice.within(100..1000);
    let end = lasting.as_millis() as u64;
    let mut put = |at: u64, fault: Fault| steps.push(Step { at: Duration::from_millis(at), fault });
    while at < end {
        let (one, other) = two(dice, nodes);
        let lasts = *dice.pick(&[200, 700, 1500, 3000]) + dice.within(0..500);
        let fault = match dice.within(0..16) {
            0 | 1 => Fault::Kill(one),
            2 => Fault::PowerOff(one),
            3..=5 => Fault::PowerOffAt(one, dice.within(1..30)),
            6 => Fault::PowerOffAll,
            7 => Fault::DiskFails(one, dice.within(1..30)),
            8 | 9 => Fault::CutOff(one),
            10 => Fault::CutPair(one, other),
            11 => Fault::CutOneWay(one, other),
            12 => Fault::Hold(one, other),
            13 => Fault::Slow(Duration::from_millis(dice.within(10..200))),
            14 => Fault::Lossy(one, other),
            _ => Fault::Flush(one),
        };
        match &fault {
            Fault::Kill(node) | Fault::PowerOff(node) => put(at + lasts, Fault::Start(*node)),
            Fault::PowerOffAt(node, _) | Fault::DiskFails(node, _) => {
                put(at + lasts + 500, Fault::Start(*node))
            }
            Fault::PowerOffAll => {
                for node in 0..nodes as usize {
                    put(at + lasts + dice.within(0..1000), Fault::Start(node));
                }
            }
            Fault::Flush(_) | Fault::Start(_) | Fault::HealLinks => {}
            // They have random numbers of their own.
            Fault::DiskStalls(_) | Fault::LeadersDiskStalls | Fault::DisksGoOn => {}
            // Not in random plans: a second fault at the same time may lose messages.
            Fault::LosesDisk(_) => {}
            _ => put(at + lasts, Fault::HealLinks),
        }
        put(at, fault);
        at += *dice.pick(&[50, 300, 900, 2000]) + dice.within(0..300);
    }
    steps.sort_by_key(|step| step.at);
    steps
}

/// Adds stalled disks to a plan, one at a time. Uses separate random numbers, so that the rest of the plan does not change.
pub fn add_stalls(steps: &mut Vec<Step>, dice: &mut Dice, nodes: u64, lasting: Duration) {
    let end = lasting.as_millis() as u64;
    let mut at = dice.within(500..2500);
    while at < end {
        let fault = match dice.once_in(2) {
            true => Fault::LeadersDiskStalls,
            false => Fault::DiskStalls(dice.within(0..nodes) as usize),
        };
        let lasts = *dice.pick(&[150, 600, 1500, 4000]);
        steps.push(Step { at: Duration::from_millis(at), fault });
        steps.push(Step { at: Duration::from_millis(at + lasts), fault: Fault::DisksGoOn });
        at += lasts + dice.within(300..3000);
    }
    steps.sort_by_key(|step| step.at);
}

/// A plan that only disconnects leaders. Each is disconnected for longer than an election, so its peers acknowledge messages
/// without it. Random plans rarely do that. `first`: the time of the first one, in milliseconds.
pub fn leaders_cut_off(dice: &mut Dice, first: Range<u64>, lasting: Duration) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = dice.within(first);
    while at < lasting.as_millis() as u64 {
        let heals = at + dice.within(1500..4000);
        steps.push(Step { at: Duration::from_millis(at), fault: Fault::CutOffLeader });
        steps.push(Step { at: Duration::from_millis(heals), fault: Fault::HealLinks });
        at = heals + dice.within(300..1500);
    }
    steps
}

/// A plan in which a node loses its disk. Before, the leader is disconnected, and another one is elected. At the moment of the
/// loss they change places. So the empty node may hear only the old leader, which does not know that it was replaced.
pub fn disk_lost(dice: &mut Dice, nodes: u64) -> Vec<Step> {
    let at = dice.within(300..1500);
    let lost = at + dice.within(1500..4000);
    let healed = lost + dice.within(500..4000);
    let at_lost = [Fault::HealLinks, Fault::CutOffLeader, Fault::LosesDisk(dice.within(0..nodes) as usize)];
    let steps = [(at, Fault::CutOffLeader)].into_iter().chain(at_lost.map(|fault| (lost, fault)));
    let steps = steps.chain([(healed, Fault::HealLinks)]);
    steps.map(|(at, fault)| Step { at: Duration::from_millis(at), fault }).collect()
}

fn two(dice: &mut Dice, nodes: u64) -> (usize, usize) {
    let one = dice.within(0..nodes);
    let other = (one + dice.within(1..nodes)) % nodes;
    (one as usize, other as usize)
}

/// Injects a fault.
pub fn inject(cluster: &mut Cluster<'_>, fault: &Fault) {
    raft::simulation::note(format_args!("fault: {fault:?}"));
    let name = |cluster: &Cluster<'_>, at: usize| cluster.slots[at].name.clone();
    match fault {
        Fault::Kill(node) => cluster.kill(*node),
        Fault::PowerOff(node) => cluster.power_off(*node),
        Fault::PowerOffAt(node, calls) => cluster.slots[*node].disk.power_off_at(*calls),
        Fault::PowerOffAll => (0..cluster.size()).for_each(|node| cluster.power_off(node)),
        Fault::DiskFails(node, calls) => cluster.slots[*node].disk.fail_at(*calls),
        Fault::LosesDisk(node) => {
            cluster.lose_disk(*node);
            cluster.restart(*node);
        }
        Fault::DiskStalls(node) => cluster.stall_disk(*node, true),
        Fault::LeadersDiskStalls => {
            if let Some(leader) = cluster.leader() {
                cluster.stall_disk(leader, true);
            }
        }
        Fault::DisksGoOn => (0..cluster.size()).for_each(|node| cluster.stall_disk(node, false)),
        Fault::CutOff(node) => cut_off(cluster, *node),
        Fault::CutOffLeader => {
            if let Some(node) = cluster.leader() {
                cut_off(cluster, node);
            }
        }
        Fault::CutPair(one, other) => cluster.sim.partition(name(cluster, *one), name(cluster, *other)),
        Fault::CutOneWay(from, to) => {
            cluster.sim.partition_oneway(name(cluster, *from), name(cluster, *to));
        }
        Fault::Hold(one, other) => cluster.sim.hold(name(cluster, *one), name(cluster, *other)),
        Fault::HoldLeader(count) => {
            let leader = cluster.leader().expect("the broker group has a leader");
            for other in (0..cluster.size()).filter(|other| *other != leader).take(*count) {
                cluster.sim.hold(name(cluster, leader), name(cluster, other));
            }
        }
        Fault::Slow(most) => cluster.sim.set_max_message_latency(*most),
        Fault::Lossy(one, other) => {
            let (one, other) = (name(cluster, *one), name(cluster, *other));
            cluster.sim.set_link_fail_rate(one, other, 0.02);
        }
        Fault::Sleep(asleep, lasts) => cluster.sleep(asleep, *lasts),
        Fault::ClockJumps(node, by_ms) => cluster.jump_clock(*node, *by_ms),
        Fault::Flush(node) => flush(cluster, *node),
        Fault::Start(node) => cluster.restart(*node),
        Fault::HealLinks => heal_links(cluster),
    }
}

fn cut_off(cluster: &mut Cluster<'_>, node: usize) {
    for other in (0..cluster.size()).filter(|other| *other != node) {
        let (node, other) = (cluster.slots[node].name.clone(), cluster.slots[other].name.clone());
        cluster.sim.partition(node, other);
    }
}

/// Flushes a node's tables, as RocksDB does at any time.
pub fn flush(cluster: &Cluster<'_>, at: usize) {
    let Some(node) = cluster.slots[at].node.borrow().clone() else { return };
    for replica in raft::simulation::view::replicas(&node) {
        // It fails if the disk has failed. Then the node stops anyway.
        _ = raft::simulation::view::flush(&node, replica.group);
    }
}

/// Repairs all links: every message arrives, and soon.
pub fn heal_links(cluster: &mut Cluster<'_>) {
    cluster.sim.set_max_message_latency(Duration::from_millis(3));
    for one in 0..cluster.size() {
        for other in 0..one {
            let (one, other) = (cluster.slots[one].name.clone(), cluster.slots[other].name.clone());
            cluster.sim.set_link_fail_rate(one.clone(), other.clone(), 0.0);
            cluster.sim.repair(one.clone(), other.clone());
            cluster.sim.release(one, other);
        }
    }
}
