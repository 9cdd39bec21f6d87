//! Plays the scripts of nemeses on a cluster, and records the faults that happened.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use chaos::{Fault, Guard, Injected, Target};
use checkers::history::{Call, Fault as FaultLine, FaultStatus};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::operator::Notebook;
use super::votes::Voteless;
use super::{Move, Nemesis, Script, kind_of};
use crate::client::Ended;
use crate::cluster::{BROKER_GROUP, Brokers, Death};
use crate::limits::{
    NEMESIS_OVERTIME_MAX, NEMESIS_PAUSE_MAX_MS, NEMESIS_PAUSE_MIN_MS, NEMESIS_START, STOP_PATIENCE,
};
use crate::workload::Arena;

/// The exit code of a node that stops because its disk failed.
const DISK_EXIT_CODE: i32 = 74;

/// The faults of a run and their unplanned effects.
#[derive(Debug, Default)]
pub struct Troubles {
    /// The faults, each with its nemesis.
    pub faults: Vec<(Nemesis, FaultLine)>,
    /// The nodes that ended although no fault ends nodes.
    pub deaths: Vec<Death>,
    /// The number of nodes that stopped because of their disk, as intended ([`DISK_EXIT_CODE`]).
    pub stopped_by_disk: u64,
    /// Defects of the broker that the operator met.
    pub defects: Vec<String>,
    /// Errors of the healing.
    pub unhealed: Vec<String>,
    /// Clients that ended with a panic.
    pub failed_clients: Vec<String>,
}

impl Troubles {
    /// Each kind of fault that a nemesis must install, and how often it did. All kinds are required: a node that was killed,
    /// but could not be damaged, does not count.
    pub(crate) fn installed_kinds(&self, nemesis: Nemesis, nodes: usize) -> Vec<(String, u64)> {
        let count = |kind: String| {
            let faults = self.faults.iter().filter(|(by, fault)| {
                *by == nemesis && fault.status == FaultStatus::Installed && kind_of(&fault.fault) == kind
            });
            let seen = faults.count() as u64;
            (kind, seen)
        };
        Script::of(nemesis, nodes, &mut StdRng::seed_from_u64(0)).kinds().into_iter().map(count).collect()
    }
}

/// How often a repair checks for ended nodes while it waits for the cluster to recover.
const LOOK_FOR_DEAD_EVERY: Duration = Duration::from_secs(1);

/// Plays scripts on a cluster.
#[derive(Debug)]
pub struct Conductor {
    pub(super) brokers: Rc<Brokers>,
    pub(super) arena: Rc<Arena>,
    pub(super) troubles: RefCell<Troubles>,
    /// Locked while processes are stopped or started: a search for ended nodes must not find one that is about to start.
    hands: tokio::sync::Mutex<()>,
    pub(super) notebook: tokio::sync::Mutex<Notebook>,
    /// Whether a planned fault makes nodes end.
    ends_nodes: bool,
    /// The nemeses of the run.
    nemeses: Vec<Nemesis>,
}

/// An active fault.
struct Active {
    guard: Option<Guard>,
    /// Whether healing starts processes.
    holds_down: bool,
    line: usize,
    nodes: Vec<usize>,
}

impl Conductor {
    /// Creates a conductor for a run with these nemeses.
    pub fn new(brokers: Rc<Brokers>, arena: Rc<Arena>, nemeses: &[Nemesis]) -> Rc<Conductor> {
        let ends_nodes = nemeses.iter().any(|nemesis| nemesis.ends_nodes());
        let (troubles, hands, notebook) = Default::default();
        Rc::new(Conductor {
            brokers,
            arena,
            troubles,
            hands,
            notebook,
            ends_nodes,
            nemeses: nemeses.to_vec(),
        })
    }

    /// Names the topics whose retention the operator may raise.
    pub async fn entrust(&self, topics: Vec<String>) {
        self.notebook.lock().await.topics = topics;
    }

    /// Plays nemeses until `until`: one after the other, each at least once. With `overlap` all run at the same time, each on
    /// its own. If a fault has not happened by then, the nemeses continue for a limited time. Heals everything at the end.
    pub async fn play(self: &Rc<Self>, nemeses: &[Nemesis], overlap: bool, until: Instant) {
        tokio::time::sleep(NEMESIS_START).await;
        let tracks: Vec<Vec<Nemesis>> = match overlap {
            true => nemeses.iter().map(|nemesis| vec![*nemesis]).collect(),
            false => vec![nemeses.to_vec()],
        };
        let tracks =
            tracks.into_iter().filter(|track| !track.is_empty()).enumerate().map(|(number, track)| {
                let conductor = self.clone();
                tokio::task::spawn_local(async move { conductor.track(number as u64, &track, until).await })
            });
        for track in tracks.collect::<Vec<_>>() {
            track.await.expect("a nemesis does not panic");
        }
        if let Err(error) = self.brokers.heal().await {
            self.troubles.borrow_mut().unhealed.push(format!("{error:#}"));
        }
        if nemeses.contains(&Nemesis::Membership) {
            self.restore_votes().await;
        }
    }

    /// Returns the faults and their effects.
    pub fn take(&self) -> Troubles {
        self.troubles.take()
    }

    /// Whether a nemesis has not installed all its faults yet. A fault is skipped if it finds no leader, no running node or no
    /// file, and a later try usually succeeds. The operator does its required actions itself, also after the end.
    fn owes(&self, nemesis: Nemesis) -> bool {
        let installed = self.troubles.borrow().installed_kinds(nemesis, self.brokers.size());
        nemesis != Nemesis::Operator && installed.iter().any(|(_, seen)| *seen == 0)
    }

    /// Whether the time for new faults is over. The answer is the same for all nemeses: with `overlap`, a late fault must still
    /// happen while the other nemeses run.
    fn is_over(&self, until: Instant) -> bool {
        let now = Instant::now();
        let is_owed = || self.nemeses.iter().any(|nemesis| self.owes(*nemesis));
        now >= until && (now >= until + NEMESIS_OVERTIME_MAX || !is_owed())
    }

    async fn track(&self, number: u64, nemeses: &[Nemesis], until: Instant) {
        let mut choices = StdRng::seed_from_u64(self.arena.seed ^ (0x6e65_6d65 + number));
        let mut played = 0;
        while !self.is_over(until) {
            // Each once in the given order, then at random. After the planned end, a nemesis with a missing fault is first.
            let owing = || nemeses.iter().find(|nemesis| Instant::now() >= until && self.owes(**nemesis));
            let next = match nemeses.get(played).or_else(owing) {
                Some(next) => *next,
                None => nemeses[choices.random_range(0..nemeses.len())],
            };
            let script = Script::of(next, self.brokers.size(), &mut choices);
            self.script(&script, &mut choices, until).await;
            self.bury(next).await;
            played += 1;
            let pause = choices.random_range(NEMESIS_PAUSE_MIN_MS..=NEMESIS_PAUSE_MAX_MS);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Plays one script. Once the time is over, it only heals.
    async fn script(&self, script: &Script, choices: &mut StdRng, until: Instant) {
        let mut active: BTreeMap<usize, Active> = BTreeMap::new();
        let mut voteless: BTreeMap<usize, Voteless> = BTreeMap::new();
        let (mut touched, mut damaged): (Vec<usize>, Vec<usize>) = Default::default();
        for step in &script.moves {
            match step {
                Move::Wait(pause) => tokio::time::sleep(*pause).await,
                Move::Transfer => self.transfer(script.nemesis).await,
                Move::Operate(action) => self.operate(*action, choices, until).await,
                Move::Repair => self.repair(script.nemesis, &damaged).await,
                Move::TakeVotes { slot, target } => {
                    if self.is_over(until) {
                        return;
                    }
                    let taken = self.take_votes(script.nemesis, target, (choices.random(), &touched)).await;
                    voteless.extend(taken.map(|taken| (*slot, taken)));
                }
                Move::GiveVotes { slot } => {
                    if let Some(taken) = voteless.remove(slot) {
                        self.give_votes(taken).await;
                    }
                }
                Move::Inject { slot, fault, target } => {
                    if active.is_empty() && self.is_over(until) {
                        return;
                    }
                    let seed = choices.random();
                    let installed = self.inject(script.nemesis, fault, target, seed, &touched).await;
                    touched.extend(&installed.nodes);
                    if matches!(fault, Fault::Corrupt { .. }) {
                        damaged.extend(&installed.nodes);
                    }
                    active.insert(*slot, installed);
                }
                Move::Heal { slot } => {
                    if let Some(fault) = active.remove(slot) {
                        self.heal(fault).await;
                    }
                }
            }
        }
        for fault in active.into_values() {
            self.heal(fault).await;
        }
    }

    async fn inject(
        &self,
        nemesis: Nemesis,
        fault: &Fault,
        target: &Target,
        seed: u64,
        touched: &[usize],
    ) -> Active {
        let from_ns = self.arena.recorder.now_ns();
        let (nodes, guard, status) = match self.whom(target, seed, touched).await {
            Err(why) => (Vec::new(), None, FaultStatus::Skipped { why }),
            Ok(nodes) => match self.install(fault, &nodes).await {
                Injected::Installed(guard) => (nodes, Some(guard), FaultStatus::Installed),
                Injected::Skipped { why } => (nodes, None, FaultStatus::Skipped { why }),
                Injected::Indeterminate { why } => (nodes, None, FaultStatus::Indeterminate { why }),
            },
        };
        tracing::info!(%fault, ?nodes, ?status, "fault");
        let line = FaultLine {
            fault: fault.to_string(),
            target: target.to_string(),
            nodes: nodes.iter().map(|node| *node as u32).collect(),
            status,
            from_ns,
            to_ns: self.arena.recorder.now_ns(),
        };
        let mut troubles = self.troubles.borrow_mut();
        troubles.faults.push((nemesis, line));
        Active { guard, holds_down: fault.holds_down(), line: troubles.faults.len() - 1, nodes }
    }

    async fn install(&self, fault: &Fault, nodes: &[usize]) -> Injected {
        let _hands = self.hands.lock().await;
        self.brokers.inject(fault, nodes).await
    }

    /// Resolves a target to nodes. In addition to the roles of [`Brokers::resolve`], scripts have roles of their own: `last` is
    /// the node of the last fault, `untouched` one node without a fault so far, and `rest` all such nodes.
    pub(super) async fn whom(
        &self,
        target: &Target,
        seed: u64,
        touched: &[usize],
    ) -> Result<Vec<usize>, String> {
        match target {
            Target::Role(name) if name == "last" => {
                touched.last().map(|node| vec![*node]).ok_or_else(|| "no node has had a fault yet".to_owned())
            }
            Target::Role(name) if name == "untouched" => {
                let rest = (1..=self.brokers.size()).find(|node| !touched.contains(node));
                rest.map(|node| vec![node]).ok_or_else(|| "every node has had a fault".to_owned())
            }
            Target::Role(name) if name == "rest" => {
                let rest = (1..=self.brokers.size()).filter(|node| !touched.contains(node));
                let rest: Vec<usize> = rest.collect();
                if rest.is_empty() { Err("every node has had a fault".to_owned()) } else { Ok(rest) }
            }
            target => self.brokers.resolve(target, seed).await.map_err(|error| format!("{error:#}")),
        }
    }

    async fn heal(&self, active: Active) {
        if let Some(guard) = active.guard {
            // A repair may hold the lock while it waits for this healing, for example of a stalled disk.
            let _hands = match active.holds_down {
                true => Some(self.hands.lock().await),
                false => None,
            };
            let healed = self.brokers.blocking(move |_| guard.heal()).await;
            if let Err(error) = healed {
                self.troubles.borrow_mut().unhealed.push(error.to_string());
            }
        }
        let now_ns = self.arena.recorder.now_ns();
        self.troubles.borrow_mut().faults[active.line].1.to_ns = now_ns;
    }

    async fn transfer(&self, nemesis: Nemesis) {
        let mut client = self.arena.client("jepsen-transfer", 0);
        let process = self.arena.recorder.process();
        let begun = self.arena.recorder.begin(process);
        let from_ns = self.arena.recorder.now_ns();
        let (ended, status) = match client.transfer_leader(BROKER_GROUP, "").await {
            Ok(_) => (Ended::Ok(()), FaultStatus::Installed),
            Err(status) => {
                let why = status.message().to_owned();
                (Ended::Info { why: why.clone() }, FaultStatus::Indeterminate { why })
            }
        };
        let what = format!("leadership transfer of {BROKER_GROUP}");
        self.arena.recorder.end(begun, &ended, Call::Administer { what });
        let line = FaultLine {
            fault: "transfer".to_owned(),
            target: "role:leader".to_owned(),
            nodes: Vec::new(),
            status,
            from_ns,
            to_ns: self.arena.recorder.now_ns(),
        };
        self.troubles.borrow_mut().faults.push((nemesis, line));
    }

    /// Checks the nodes with damaged files, rebuilds damaged replicas from the other nodes, and starts the nodes. Waits until
    /// the cluster has recovered, because further damage before that would be too much. A node may start without noticing
    /// damage inside an old frame, so running nodes are stopped for the check.
    async fn repair(&self, nemesis: Nemesis, damaged: &[usize]) {
        let nodes: std::collections::BTreeSet<usize> = damaged.iter().copied().collect();
        let hands = self.hands.lock().await;
        for node in nodes {
            let stopped = self.brokers.blocking(move |cluster| cluster.stop(node, STOP_PATIENCE)).await;
            tracing::info!(node, ?stopped, "looking for damage");
            if let Err(error) = self.brokers.repair(node).await {
                self.troubles.borrow_mut().unhealed.push(format!("{error:#}"));
            }
        }
        if let Err(error) = self.brokers.start_stopped().await {
            self.troubles.borrow_mut().unhealed.push(format!("{error:#}"));
        }
        drop(hands);
        // A missing recovery is reported at the end of the run. It may need a node that another fault ended meanwhile, so this
        // loop restarts ended nodes. The node's own nemesis may have checked for it just before it ended.
        let whole = self.brokers.converged_after_healing();
        tokio::pin!(whole);
        loop {
            tokio::select! {
                _ = &mut whole => return,
                () = tokio::time::sleep(LOOK_FOR_DEAD_EVERY) => self.bury(nemesis).await,
            }
        }
    }

    /// Restarts nodes that ended on their own, and records those that should not have ended.
    async fn bury(&self, nemesis: Nemesis) {
        let _hands = self.hands.lock().await;
        let dead = self.brokers.dead().await;
        if dead.is_empty() {
            return;
        }
        let by_disk = dead.iter().filter(|death| death.code == Some(DISK_EXIT_CODE)).count();
        self.troubles.borrow_mut().stopped_by_disk += by_disk as u64;
        if !(nemesis.ends_nodes() || self.ends_nodes) {
            self.troubles.borrow_mut().deaths.extend(dead);
        }
        if let Err(error) = self.brokers.start_stopped().await {
            self.troubles.borrow_mut().unhealed.push(format!("{error:#}"));
        }
    }
}
