//! Runs one seed, from an empty cluster to the result.

mod mirror;
mod tier;

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use raft::simulation;

use crate::cluster::{Cluster, End, Shape};
use crate::dice::Dice;
use crate::history::Ending;
use crate::invariants::Invariants;
use crate::plan::{self, Fault, Step};
use crate::properties;
use crate::workload::{Clients, INVISIBLE};

/// A healthy cluster creates a topic within this time.
const BEGUN_WITHIN: Duration = Duration::from_secs(30);
/// After all faults are healed, every node must accept a send within this time.
const ALIVE_WITHIN: Duration = Duration::from_secs(30);
/// After that, all messages must be delivered and acknowledged within this time.
const DRAINED_WITHIN: Duration = Duration::from_secs(60);
/// The same for a run with tiered topics, whose object store can be slow.
const TIER_DRAINED_WITHIN: Duration = Duration::from_secs(120);
/// One in this number of seeds also has stalled disks.
const STALLS_EVERY: u64 = 4;
/// Number of ticks between two comparisons of digests.
const DIGESTS_EVERY: u64 = 200;
/// Number of ticks between two flushes of tables, each on another node.
const FLUSH_EVERY: u64 = 700;

/// Seeds from this one on only disconnect leaders.
pub const LEADER_SEEDS_FROM: u64 = 1_000_000;
/// Seeds from this one on lose a disk while leaders are disconnected.
pub const DISK_SEEDS_FROM: u64 = 2_000_000;
/// Seeds from this one on have a tiered topic, and a simulated object store.
pub const TIER_SEEDS_FROM: u64 = 3_000_000;
pub const TIER_SEEDS: Range<u64> = TIER_SEEDS_FROM..MIRROR_SEEDS_FROM;
/// Seeds from this one on have a mirror, and a simulated source. Half of them only disconnect leaders.
pub const MIRROR_SEEDS_FROM: u64 = 4_000_000;

/// The settings of a run, derived from its seed.
#[derive(Clone, Debug)]
pub struct Settings {
    pub seed: u64,
    pub shape: Shape,
    pub load: Duration,
    pub plan: Vec<Step>,
    pub keep_trace: bool,
}

impl Settings {
    pub fn for_seed(seed: u64) -> Settings {
        let mut dice = Dice::of(seed, 1);
        let nodes = if dice.once_in(4) { 5 } else { 3 };
        let wall_ahead_ms = (0..nodes).map(|_| dice.within(0..800) as i64 - 400).collect();
        let slowest_ms = *dice.pick(&[1, 2, 10, 30]);
        let disk_delay_ms = 0..slowest_ms;
        let longest = if TIER_SEEDS.contains(&seed) { 9 } else { 16 };
        let load = Duration::from_secs(dice.within(6..longest));
        let mut plan = match seed {
            DISK_SEEDS_FROM..TIER_SEEDS_FROM => plan::disk_lost(&mut dice, nodes),
            LEADER_SEEDS_FROM..DISK_SEEDS_FROM => plan::leaders_cut_off(&mut dice, 300..1500, load),
            // By then the leader copies messages. Its successor must take none of them twice.
            MIRROR_SEEDS_FROM.. if seed.is_multiple_of(2) => {
                plan::leaders_cut_off(&mut dice, 2000..3000, load)
            }
            _ => plan::plan(&mut dice, nodes, load),
        };
        if seed < LEADER_SEEDS_FROM && seed.is_multiple_of(STALLS_EVERY) {
            plan::add_stalls(&mut plan, &mut Dice::of(seed, 2), nodes, load);
        }
        let shape = Shape { nodes, wall_ahead_ms, disk_delay_ms };
        Settings { seed, shape, load, plan, keep_trace: false }
    }
}

/// The report of a run without violations.
#[derive(Clone, Debug)]
pub struct Report {
    /// A hash of the trace, and the number of its events.
    pub trace: (u64, u64),
    /// The events, if they were kept.
    pub text: Vec<String>,
    pub simulated: Duration,
    pub nodes: usize,
    pub acked: usize,
    pub delivered: usize,
    pub faults: usize,
    pub entries: usize,
    pub digests_compared: usize,
    /// The longest time during the load without a successful send.
    pub longest_gap: Duration,
    /// Number of leadership transfers because of stalled disks, since the nodes last started.
    pub gave_way: u64,
    /// The newest term of the broker group at the end.
    pub term: u64,
    /// Number of reads from the simulated object store.
    pub old_reads: usize,
    /// The deliveries, by their time since the start of the load: how far the log time was ahead of the run's time, in ms.
    pub log_ahead_ms: Vec<(Duration, i64)>,
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Report { acked, delivered, faults, entries, digests_compared, nodes, old_reads, .. } = self;
        write!(
            f,
            "{:.1} s simulated, {nodes} nodes, {faults} faults, {acked} acked, {delivered} delivered, {entries} entries, \
             {digests_compared} digests compared, {old_reads} reads from the object store, trace {:016x}",
            self.simulated.as_secs_f64(),
            self.trace.0
        )
    }
}

/// A violation.
#[derive(Clone, Debug)]
pub struct Failure {
    pub at: Duration,
    pub what: String,
    pub text: Vec<String>,
}

struct Run<'a> {
    cluster: Cluster<'a>,
    clients: Rc<Clients>,
    invariants: Invariants,
    ticks: u64,
    injected: usize,
    /// The start of the load, and the time when all faults were healed.
    begun: Duration,
    healed: Duration,
    /// The ticks at which stopped nodes are started again.
    starts: Vec<(u64, usize)>,
}

/// Runs a seed.
pub fn run(settings: &Settings) -> Result<Report, Box<Failure>> {
    simulation::begin(settings.seed, settings.keep_trace);
    let clients = Clients::new(settings.seed);
    let mut run = Run {
        cluster: Cluster::start(settings.seed, &settings.shape, &clients),
        clients,
        invariants: Invariants::default(),
        ticks: 0,
        injected: 0,
        begun: Duration::ZERO,
        healed: Duration::ZERO,
        starts: Vec::new(),
    };
    let held = run.phases(settings);
    let at = run.cluster.sim.elapsed();
    match held {
        Ok(()) => Ok(run.report(at)),
        Err(what) => {
            let text = simulation::trace_text();
            Err(Box::new(Failure { at, what, text }))
        }
    }
}

impl Run<'_> {
    fn phases(&mut self, settings: &Settings) -> Result<(), String> {
        let begun = |run: &Self| run.clients.made.borrow().is_some();
        self.until("a topic is made", BEGUN_WITHIN, begun)?;
        self.load(settings)?;
        self.heal()?;
        self.clients.sending.set(true);
        self.alive()?;
        self.clients.sending.set(false);
        self.read_old()?;
        let drained = |run: &Self| run.is_drained() && run.has_read_old();
        let within = if self.cluster.bucket.is_some() { TIER_DRAINED_WITHIN } else { DRAINED_WITHIN };
        if let Err(late) = self.until("all messages are delivered", within, drained) {
            // A property names the message.
            properties::check(&self.clients.history.borrow())?;
            return Err(late);
        }
        let nodes = self.cluster.nodes();
        self.invariants.compare_digests(&nodes)?;
        properties::check(&self.clients.history.borrow())?;
        let (entries, digests_compared) = self.invariants.seen();
        if entries == 0 || (digests_compared == 0 && self.cluster.size() > 1) {
            return Err("no entries or rows were compared, so this run proves nothing".to_owned());
        }
        self.move_over()?;
        self.expire()
    }

    fn load(&mut self, settings: &Settings) -> Result<(), String> {
        self.begun = self.cluster.sim.elapsed();
        let begun = self.begun;
        let mut steps = settings.plan.iter().peekable();
        while self.cluster.sim.elapsed() < begun + settings.load {
            while let Some(step) = steps.next_if(|step| begun + step.at <= self.cluster.sim.elapsed()) {
                plan::inject(&mut self.cluster, &step.fault);
                self.injected += 1;
            }
            self.tick()?;
        }
        Ok(())
    }

    /// Ends all faults, and starts all nodes that are not running.
    fn heal(&mut self) -> Result<(), String> {
        simulation::note("heal");
        self.healed = self.cluster.sim.elapsed();
        plan::heal_links(&mut self.cluster);
        plan::inject(&mut self.cluster, &Fault::DisksGoOn);
        if let Some(bucket) = &self.cluster.bucket {
            bucket.heal();
        }
        if let Some(source) = &self.clients.source {
            source.heal();
        }
        for node in 0..self.cluster.size() {
            // A fault that is still planned for the disk must not happen later.
            if self.cluster.is_up(node) {
                self.cluster.slots[node].disk.disarm();
            }
            plan::inject(&mut self.cluster, &Fault::Start(node));
        }
        Ok(())
    }

    /// Every node must accept a send that starts after the faults are healed.
    fn alive(&mut self) -> Result<(), String> {
        let from = self.clients.history.borrow().sent.len();
        let nodes = self.cluster.size();
        let alive = move |run: &Self| {
            let history = run.clients.history.borrow();
            let done = history.sent[from..].iter().filter(|sent| matches!(sent.ending, Ending::Done(_)));
            done.map(|sent| sent.node).collect::<std::collections::BTreeSet<_>>().len() == nodes
        };
        self.until("every node accepts a send", ALIVE_WITHIN, alive)
    }

    /// No delivery for longer than a lease, and each message is acknowledged.
    fn is_drained(&self) -> bool {
        let history = self.clients.history.borrow();
        let last = history.got.last().map_or(self.healed, |got| got.at.max(self.healed));
        // A slow object store may delay a redelivery for longer.
        self.cluster.sim.elapsed() > last + 2 * INVISIBLE && properties::is_finished(&history)
    }

    fn until(&mut self, what: &str, within: Duration, holds: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.cluster.sim.elapsed() + within;
        while !holds(self) {
            if self.cluster.sim.elapsed() > deadline {
                return Err(format!("not within {within:?}: {what}"));
            }
            // Not after every tick, because this reads the whole history.
            for _ in 0..20 {
                self.tick()?;
            }
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), String> {
        self.cluster.sim.step().map_err(|error| format!("a host ended: {error}"))?;
        self.ticks += 1;
        simulation::passed(self.cluster.sim.elapsed());
        self.heed_ends()?;
        let nodes = self.cluster.nodes();
        self.invariants.look(&nodes)?;
        if self.ticks.is_multiple_of(DIGESTS_EVERY) {
            self.invariants.compare_digests(&nodes)?;
        }
        if self.ticks.is_multiple_of(FLUSH_EVERY) {
            let node = (self.ticks / FLUSH_EVERY) as usize % self.cluster.size();
            plan::flush(&self.cluster, node);
        }
        Ok(())
    }

    /// Restarts nodes that lost their power, or stopped because their disk failed.
    fn heed_ends(&mut self) -> Result<(), String> {
        for at in 0..self.cluster.size() {
            if !self.cluster.is_up(at) {
                continue;
            }
            if self.cluster.slots[at].disk.is_off() {
                simulation::note(format_args!("the power of {} went", self.cluster.slots[at].name));
                self.cluster.power_off(at);
                self.starts.push((self.ticks + 500, at));
                continue;
            }
            let end = self.cluster.slots[at].end.borrow().clone();
            match end {
                None => {}
                // The disk failed during the start.
                Some(End::Refused(why)) if why.contains("os error 5") => {
                    self.cluster.kill(at);
                    self.starts.push((self.ticks + 500, at));
                }
                Some(End::Refused(why)) => {
                    return Err(format!("{} does not start: {why}", self.cluster.slots[at].name));
                }
                Some(End::Failed(_)) => {
                    self.cluster.kill(at);
                    self.starts.push((self.ticks + 500, at));
                }
            }
        }
        let ticks = self.ticks;
        let due: Vec<usize> =
            self.starts.extract_if(.., |start| start.0 <= ticks).map(|start| start.1).collect();
        due.into_iter().for_each(|at| self.cluster.restart(at));
        Ok(())
    }

    fn report(&self, simulated: Duration) -> Report {
        let history = self.clients.history.borrow();
        for slot in &self.cluster.slots {
            for call in slot.disk.take_trace() {
                // The path of the files differs in every run.
                let call = call.rsplit('/').next().unwrap_or_default();
                simulation::note(format_args!("{} {call}", slot.name));
            }
        }
        let (entries, digests_compared) = self.invariants.seen();
        let log_ahead_ms = history.got.iter().map(|got| {
            (got.at.saturating_sub(self.begun), got.leased_ms.0 as i64 - got.at.as_millis() as i64)
        });
        Report {
            trace: simulation::trace_hash(),
            text: simulation::trace_text(),
            simulated,
            nodes: self.cluster.size(),
            acked: history.sent.iter().filter(|sent| matches!(sent.ending, Ending::Done(_))).count(),
            delivered: history.got.len(),
            faults: self.injected,
            entries,
            digests_compared,
            longest_gap: self.longest_gap(&history.acked),
            old_reads: self.cluster.bucket.as_ref().map_or(0, |bucket| bucket.reads()),
            gave_way: self.cluster.nodes().iter().map(|node| node.reports().stalls()).sum(),
            term: self.cluster.term(),
            log_ahead_ms: log_ahead_ms.collect(),
        }
    }

    fn longest_gap(&self, acked: &[Duration]) -> Duration {
        let within = acked.iter().copied().filter(|at| (self.begun..self.healed).contains(at));
        let ends: Vec<Duration> = [self.begun].into_iter().chain(within).chain([self.healed]).collect();
        ends.windows(2).map(|ends| ends[1] - ends[0]).max().unwrap_or_default()
    }
}
