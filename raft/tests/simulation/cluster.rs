//! The simulated hosts of a run: starts, crashes, restarts and disconnects them.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use raft::node::{Node, NodeOptions, Retention, Tuning};
use raft::simulation::{self, Host};
use store::disk::simulated::SimulatedDisk;
use turmoil::Sim;

use crate::bucket::Bucket;
use crate::workload::{self, Clients};

/// Duration of one step of the simulation.
pub const TICK: Duration = Duration::from_millis(1);
const PORT: u16 = 9000;
/// Longer than all sleeps of a run with tiered topics.
const DEAD_LETTERS_KEPT: Duration = Duration::from_secs(30 * 24 * 3600);

/// The reason why a node is not running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It did not start.
    Refused(String),
    /// It stopped because of a failure.
    Failed(String),
}

/// The state of a host that the test can see.
pub struct Slot {
    pub name: String,
    pub disk: SimulatedDisk,
    pub node: RefCell<Option<Node>>,
    pub end: RefCell<Option<End>>,
    pub wall_ahead_ms: Cell<i64>,
    options: NodeOptions,
}

/// The size of a simulated cluster, its clock differences and its disk delays.
#[derive(Clone, Debug)]
pub struct Shape {
    pub nodes: u64,
    pub wall_ahead_ms: Vec<i64>,
    pub disk_delay_ms: std::ops::Range<u64>,
}

pub struct Cluster<'a> {
    pub sim: Sim<'a>,
    pub slots: Vec<Rc<Slot>>,
    /// The object store of a run with tiered topics.
    pub bucket: Option<Arc<Bucket>>,
    up: Vec<bool>,
    // Has the tables and snapshots. Removed when the run ends.
    _dir: tempfile::TempDir,
}

/// In memory if possible: the simulation does not test this machine's disk.
pub fn directory() -> tempfile::TempDir {
    let memory = std::path::Path::new("/dev/shm");
    let made = match memory.is_dir() {
        true => tempfile::tempdir_in(memory),
        false => tempfile::tempdir(),
    };
    made.expect("a directory")
}

fn options(id: u64, members: &[NodeInfo], data: PathBuf, bucket: Option<&Arc<Bucket>>) -> NodeOptions {
    let retention = match bucket {
        Some(_) => Retention {
            look_every: Duration::from_millis(500),
            keep: DEAD_LETTERS_KEPT,
            ..Retention::default()
        },
        None => Retention { look_every: Duration::from_secs(600), ..Retention::default() },
    };
    NodeOptions {
        cluster: "simulated".to_owned(),
        id: NodeId(id),
        members: members.to_vec(),
        seeds: Vec::new(),
        peer_bind: format!("0.0.0.0:{PORT}").parse().expect("an address"),
        data,
        broker_groups: 1,
        tuning: Tuning {
            segment_bytes: 1 << 20,
            tail_cache_bytes: 64 << 10,
            table_memory_bytes: 1 << 20,
            snapshot_log_bytes: 32 << 10,
            snapshot_entries_kept: 16,
            retention,
            tier: bucket.map(Bucket::options),
            ..Tuning::default()
        },
        transaction_checks: Default::default(),
        reads_up_to: FeatureLevel::NEWEST,
        tls: Default::default(),
    }
}

impl Cluster<'_> {
    pub fn start(seed: u64, shape: &Shape, clients: &Rc<Clients>) -> Cluster<'static> {
        let mut builder = turmoil::Builder::new();
        builder
            .rng_seed(seed)
            .tick_duration(TICK)
            .simulation_duration(Duration::from_secs(3600))
            .min_message_latency(Duration::from_micros(200))
            .max_message_latency(Duration::from_millis(3))
            .tcp_capacity(1 << 16)
            .enable_random_order();
        let mut sim = builder.build();
        let dir = directory();
        let names: Vec<String> = (1..=shape.nodes).map(|id| format!("node{id}")).collect();
        let members: Vec<NodeInfo> = names
            .iter()
            .zip(1..)
            .map(|(name, id)| NodeInfo {
                id: NodeId(id),
                name: name.clone(),
                grpc: format!("{name}:1"),
                http: String::new(),
                peer: format!("{name}:{PORT}"),
                incarnation: 0,
                zone: String::new(),
            })
            .collect();
        let bucket = Bucket::for_seed(seed);
        let mut slots = Vec::new();
        for (name, id) in names.into_iter().zip(1..=shape.nodes) {
            let slot = Rc::new(Slot {
                options: options(id, &members, dir.path().join(&name), bucket.as_ref()),
                name: name.clone(),
                disk: SimulatedDisk::new(seed.wrapping_mul(31).wrapping_add(id)),
                node: RefCell::default(),
                end: RefCell::default(),
                wall_ahead_ms: Cell::new(shape.wall_ahead_ms[id as usize - 1]),
            });
            slots.push(slot.clone());
            let (clients, delay_ms) = (clients.clone(), shape.disk_delay_ms.clone());
            sim.host(name, move || live(slot.clone(), clients.clone(), delay_ms.clone()));
        }
        let up = vec![true; slots.len()];
        Cluster { sim, slots, bucket, up, _dir: dir }
    }

    pub fn size(&self) -> usize {
        self.slots.len()
    }

    pub fn is_up(&self, at: usize) -> bool {
        self.up[at]
    }

    /// The running nodes.
    pub fn nodes(&self) -> Vec<Node> {
        self.slots.iter().filter_map(|slot| slot.node.borrow().clone()).collect()
    }

    /// Kills a node's process. All that it wrote remains, synced or not.
    pub fn kill(&mut self, at: usize) {
        self.slots[at].disk.end_process();
        self.drop_host(at);
    }

    /// Cuts the power of a node. Unsynced data may remain, be lost, or remain in part.
    pub fn power_off(&mut self, at: usize) {
        self.slots[at].disk.power_off();
        self.drop_host(at);
        self.slots[at].disk.restart();
    }

    /// Replaces the disk of a node by an empty one.
    pub fn lose_disk(&mut self, at: usize) {
        self.kill(at);
        self.slots[at].disk.lose();
        let data = &self.slots[at].options.data;
        std::fs::remove_dir_all(data).expect("the node had a directory");
    }

    fn drop_host(&mut self, at: usize) {
        if std::mem::replace(&mut self.up[at], false) {
            // The process and all of its objects end with its runtime.
            self.slots[at].node.take();
            self.slots[at].end.take();
            // A restarted node gets a disk that works.
            self.stall_disk(at, false);
            self.sim.crash(self.slots[at].name.as_str());
        }
    }

    /// Stalls the disk of a node, or ends the stall.
    pub fn stall_disk(&self, at: usize, stalls: bool) {
        simulation::stall_disk(self.slots[at].options.id, stalls);
    }

    /// Lets the machines of some nodes sleep, while the others continue.
    pub fn sleep(&self, asleep: &[usize], lasts: Duration) {
        let asleep: Vec<NodeId> = asleep.iter().map(|at| self.slots[*at].options.id).collect();
        for slot in &self.slots {
            slot.wall_ahead_ms.set(slot.wall_ahead_ms.get() + lasts.as_millis() as i64);
        }
        simulation::sleep(&asleep, lasts);
    }

    /// Makes the wall clock of one node jump.
    pub fn jump_clock(&self, at: usize, by_ms: i64) {
        let slot = &self.slots[at];
        slot.wall_ahead_ms.set(slot.wall_ahead_ms.get() + by_ms);
        simulation::jump_clock(slot.options.id, by_ms);
    }

    /// The node that considers itself the leader of the broker group. If there are several, the one with the newest term.
    pub fn leader(&self) -> Option<usize> {
        let replicas = self.nodes().into_iter().flat_map(|node| simulation::view::replicas(&node));
        let leaders = replicas.filter(|replica| replica.group == RaftGroupId(1) && replica.leads);
        leaders.max_by_key(|replica| replica.term).map(|replica| replica.node.0 as usize - 1)
    }

    /// The newest term of the broker group.
    pub fn term(&self) -> u64 {
        let replicas = self.nodes().into_iter().flat_map(|node| simulation::view::replicas(&node));
        replicas
            .filter(|replica| replica.group == RaftGroupId(1))
            .map(|replica| replica.term)
            .max()
            .unwrap_or(0)
    }

    /// Starts a node that is not running.
    pub fn restart(&mut self, at: usize) {
        if !std::mem::replace(&mut self.up[at], true) {
            self.sim.bounce(self.slots[at].name.as_str());
        }
    }
}

/// Runs a process: a node and its clients.
async fn live(
    slot: Rc<Slot>,
    clients: Rc<Clients>,
    disk_delay_ms: std::ops::Range<u64>,
) -> Result<(), Box<dyn std::error::Error>> {
    simulation::enter(Host {
        node: slot.options.id,
        disk: Arc::new(slot.disk.clone()),
        wall_ahead_ms: slot.wall_ahead_ms.get(),
        disk_delay_ms,
    });
    let end = match Node::start(slot.options.clone()).await {
        Err(error) => End::Refused(error.to_string()),
        Ok(node) => {
            slot.node.replace(Some(node.clone()));
            if let Some(source) = &clients.source {
                node.mirrors().set_client(source.clone());
            }
            workload::start(&clients, &node);
            End::Failed(node.failed().await)
        }
    };
    // The path of the files differs in every run.
    let text = format!("{end:?}").replace(&slot.options.data.display().to_string(), "");
    simulation::note(format_args!("{} ended: {text}", slot.name));
    slot.end.replace(Some(end));
    // The run ends this process after it has read the slot.
    std::future::pending().await
}
