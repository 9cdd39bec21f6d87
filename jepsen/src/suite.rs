//! The runs of each tier, and the progress of a suite.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::ValueEnum;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::nemesis::Nemesis;
use crate::recorder::digest;
use crate::run::{Report, unfit};
use crate::workload::{AnyWorkload, Work, Workload};

/// The tiers of the suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tier {
    /// Twelve runs of 20 s, most with one fault, and shorter ones with the operator and the client library: for every push
    Push,
    /// Every workload under every fault, alone and in pairs: an hour or more
    Long,
}

impl Tier {
    /// Whether this run has no protection even if the others have. The push tier has one: its workload and its fault are in
    /// other runs, too.
    pub fn leaves_unprotected(self, entry: &Entry) -> bool {
        self == Tier::Push && entry.work == Workload::Queue.into() && entry.nemeses == [Nemesis::PowerAll]
    }
}

/// One run of a suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The workloads.
    pub work: Work,
    /// The faults.
    pub nemeses: Vec<Nemesis>,
    /// Whether all faults run at the same time.
    pub overlap: bool,
    /// The number of broker groups.
    pub broker_groups: usize,
    /// The length of the run, in seconds.
    pub seconds: u64,
    /// Its seed.
    pub seed: u64,
}

impl Entry {
    /// The name of the run, unique within a suite.
    pub fn name(&self) -> String {
        format!("{}-{}", self.title(), self.seed)
    }

    fn title(&self) -> String {
        let names: Vec<String> = self.nemeses.iter().map(|nemesis| nemesis.name()).collect();
        let mark = if self.overlap { "-overlap" } else { "" };
        format!("{}-{}{mark}", self.work, names.join("+"))
    }

    /// The faults, for people.
    pub fn trouble(&self) -> String {
        let names: Vec<String> = self.nemeses.iter().map(|nemesis| nemesis.name()).collect();
        names.join(if self.overlap { " over " } else { ", " })
    }
}

/// The length of a run of the push tier, in seconds.
const PUSH_SECONDS: u64 = 20;
/// The length of the operator's run in the push tier, in seconds. Its required actions may take longer.
const PUSH_OPERATOR_SECONDS: u64 = 10;
/// The length of the client library's run in the push tier, in seconds.
const PUSH_LIBRARY_SECONDS: u64 = 10;
/// The length of a run of the long tier, in seconds.
const LONG_SECONDS: u64 = 30;
/// The number of pairs of faults in the long tier.
const PAIRS: usize = 12;
/// The number of runs over which the basic workloads are distributed, for each fault of the long tier.
const DEALT: usize = 3;

/// The runs of a tier in order, for a cluster with this number of nodes.
pub fn entries(tier: Tier, nodes: usize, seed: u64) -> Vec<Entry> {
    match tier {
        Tier::Push => push(seed),
        Tier::Long => long(nodes, seed),
    }
}

fn push(seed: u64) -> Vec<Entry> {
    use Nemesis::{BlackHole, ClockJump, Kill, OneWayOut, Operator, Partition, Pause, PowerAll, Terminate};
    let pairs = [
        (Workload::Fifo, Kill),
        (Workload::Queue, PowerAll),
        (Workload::Transactions, Partition),
        (Workload::Leases, Pause),
        (Workload::Delay, ClockJump),
        (Workload::Pull, OneWayOut),
        (Workload::Deduplication, BlackHole),
        (Workload::Registers, Terminate),
        (Workload::Membership, Kill),
        (Workload::Priority, PowerAll),
        (Workload::Mirror, Kill),
        (Workload::Queue, Operator),
    ];
    let entry = |(number, (workload, nemesis)): (usize, (Workload, Nemesis))| Entry {
        work: workload.into(),
        nemeses: vec![nemesis],
        overlap: false,
        // With two broker groups, usually two nodes lead.
        broker_groups: 1 + number % 2,
        seconds: if nemesis == Operator { PUSH_OPERATOR_SECONDS } else { PUSH_SECONDS },
        seed: seed.wrapping_add(number as u64),
    };
    let of_work_queues = Entry {
        work: work_queues(),
        nemeses: vec![Kill, Pause, Partition],
        overlap: false,
        broker_groups: 2,
        seconds: PUSH_SECONDS,
        seed: seed.wrapping_add(pairs.len() as u64),
    };
    let of_library = Entry {
        work: AnyWorkload::Library.into(),
        nemeses: vec![Nemesis::PowerFailure],
        seconds: PUSH_LIBRARY_SECONDS,
        seed: of_work_queues.seed.wrapping_add(1),
        ..of_work_queues.clone()
    };
    pairs.into_iter().enumerate().map(entry).chain([of_work_queues, of_library]).collect()
}

/// The workloads of work queues. They share a run, which can have any fault.
fn work_queues() -> Work {
    Work::of_any(vec![AnyWorkload::Pipeline, AnyWorkload::TimerKeys]).expect("they have their own topics")
}

/// Every workload under every fault, and under pairs of faults, in random order, so that a short suite covers all kinds too.
/// Workloads share runs and are distributed anew for each fault, so that they meet every fault and each other. A run depends
/// only on the seed and its own name: a new fault does not change the other runs.
fn long(nodes: usize, seed: u64) -> Vec<Entry> {
    let is_possible = |nemesis: &Nemesis| nemesis.unfit_for(nodes).is_none();
    let alone = Nemesis::all().iter().copied().filter(is_possible).map(|nemesis| vec![nemesis]);
    let troubles: Vec<Vec<Nemesis>> = alone.chain(pairs(nodes, seed)).collect();
    let entries = troubles.into_iter().flat_map(|nemeses| {
        let name: Vec<String> = nemeses.iter().map(|nemesis| nemesis.name()).collect();
        let works = dealt(&nemeses, nodes, &mut choices(seed, &name.join("+")));
        let works = works.into_iter().chain([work_queues(), AnyWorkload::Library.into()]);
        works.map(move |work| entry(work, nemeses.clone(), seed))
    });
    let mut entries: Vec<Entry> = entries.collect();
    entries.sort_by_key(|entry| choices(seed, &entry.name()).random::<u64>());
    entries
}

fn entry(work: Work, nemeses: Vec<Nemesis>, seed: u64) -> Entry {
    let overlap = nemeses.len() > 1;
    let entry = Entry { work, nemeses, overlap, broker_groups: 1, seconds: LONG_SECONDS, seed: 0 };
    let mut choices = choices(seed, &entry.title());
    let seed = u64::from(choices.random::<u32>());
    Entry { broker_groups: choices.random_range(1..=2), seed, ..entry }
}

/// The random choices for a name.
fn choices(seed: u64, name: &str) -> StdRng {
    StdRng::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ digest(name.as_bytes()))
}

/// Random pairs of faults.
fn pairs(nodes: usize, seed: u64) -> Vec<Vec<Nemesis>> {
    let is_fit = |nemesis: &Nemesis| nemesis.unfit_for(nodes).is_none() && !nemesis.stands_alone();
    let fit: Vec<Nemesis> = Nemesis::all().iter().copied().filter(is_fit).collect();
    let mut pairs = Vec::new();
    for (at, &one) in fit.iter().enumerate() {
        let others = fit[at + 1..].iter().filter(|other| !one.clashes_with(**other));
        pairs.extend(others.map(|other| vec![one, *other]));
    }
    let rank = |pair: &Vec<Nemesis>| {
        choices(seed, &format!("{}+{}", pair[0].name(), pair[1].name())).random::<u64>()
    };
    pairs.sort_by_cached_key(rank);
    pairs.truncate(PAIRS);
    pairs
}

/// Distributes all basic workloads that can run under these faults over a few runs.
fn dealt(nemeses: &[Nemesis], nodes: usize, choices: &mut StdRng) -> Vec<Work> {
    let is_fit = |kind: &Workload| nemeses.iter().all(|nemesis| unfit(*kind, *nemesis, nodes).is_none());
    let mut kinds: Vec<Workload> = Workload::ALL.into_iter().filter(is_fit).collect();
    kinds.shuffle(choices);
    // These two use the same topic. Adjacent workloads get different runs.
    kinds.sort_by_key(|kind| !matches!(kind, Workload::Queue | Workload::Membership));
    let hand = |number: usize| kinds.iter().copied().skip(number).step_by(DEALT).collect();
    (0..DEALT).map(|number| Work::of(hand(number)).expect("distributed workloads are compatible")).collect()
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// It finished.
    Report(Box<Report>),
    /// It could not start or finish.
    NotRun {
        /// The reason.
        why: String,
    },
}

impl Ending {
    /// The result in one word.
    pub fn word(&self) -> &'static str {
        match self {
            Ending::Report(report) => report.word(),
            Ending::NotRun { .. } => "not run",
        }
    }
}

/// The finished runs of a suite; saved after every run, so that the suite can be continued.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The tier.
    pub tier: Tier,
    /// The number of nodes.
    pub nodes: usize,
    /// The seed.
    pub seed: u64,
    /// The results, by the name of the run.
    pub done: BTreeMap<String, Ending>,
}

impl Progress {
    /// Reads the progress of an earlier suite with the same settings, or starts a new one.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn open(directory: &Path, tier: Tier, nodes: usize, seed: u64) -> anyhow::Result<Progress> {
        let path = Progress::path(directory);
        let fresh = Progress { tier, nodes, seed, done: BTreeMap::new() };
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(fresh),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
        };
        let found: Progress =
            serde_json::from_str(&text).with_context(|| format!("{} is damaged", path.display()))?;
        let same = (found.tier, found.nodes, found.seed) == (tier, nodes, seed);
        anyhow::ensure!(
            same,
            "{} belongs to another suite: choose another directory with --out",
            path.display()
        );
        Ok(found)
    }

    fn path(directory: &Path) -> PathBuf {
        directory.join("suite.json")
    }

    /// Saves the progress atomically.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, directory: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(directory)?;
        let path = Progress::path(directory);
        let next = path.with_extension("json.new");
        std::fs::write(&next, serde_json::to_vec_pretty(self)?)
            .and_then(|()| std::fs::rename(&next, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

/// The time budget of a suite.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    begun: std::time::Instant,
    total: Option<Duration>,
}

impl Budget {
    /// Creates a budget that starts now; `None`: unlimited.
    pub fn new(total: Option<Duration>) -> Budget {
        Budget { begun: std::time::Instant::now(), total }
    }

    /// Whether there is time for another run.
    pub fn is_left(&self) -> bool {
        self.total.is_none_or(|total| self.begun.elapsed() < total)
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn the_push_tier_is_fourteen_short_runs_with_every_workload() {
        let entries = entries(Tier::Push, 3, 1);
        assert_eq!(entries.len(), 14);
        let kinds: HashSet<&AnyWorkload> = entries.iter().flat_map(|entry| entry.work.all()).collect();
        assert_eq!(kinds.len(), AnyWorkload::value_variants().len(), "{kinds:?}");
        assert!(entries.iter().all(|entry| !entry.overlap && entry.seconds <= PUSH_SECONDS));
        assert!(entries.iter().any(|entry| entry.nemeses == [Nemesis::Operator]));
        assert!(entries.iter().any(|entry| entry.broker_groups == 2));
    }

    #[test]
    fn one_run_of_the_push_tier_is_unprotected_and_the_others_cover_it() {
        let (without, with): (Vec<Entry>, Vec<Entry>) =
            entries(Tier::Push, 3, 1).into_iter().partition(|entry| Tier::Push.leaves_unprotected(entry));
        let [without] = &without[..] else { panic!("{without:?}") };
        assert!(with.iter().any(|entry| entry.work == without.work));
        assert!(with.iter().any(|entry| entry.nemeses == without.nemeses));
        assert!(!Tier::Long.leaves_unprotected(without));
    }

    #[test]
    fn the_long_tier_has_every_workload_under_every_fault() {
        for nodes in [3, 5] {
            let entries = entries(Tier::Long, nodes, 1);
            for workload in Workload::ALL {
                for nemesis in Nemesis::all() {
                    let is_it = |entry: &&Entry| entry.work.has(workload) && entry.nemeses == [*nemesis];
                    assert_eq!(
                        entries.iter().filter(is_it).count(),
                        usize::from(unfit(workload, *nemesis, nodes).is_none()),
                        "{workload:?} {nemesis:?} on {nodes}"
                    );
                }
                let overlaps =
                    entries.iter().filter(|entry| entry.overlap && entry.work.has(workload)).count();
                assert!(overlaps >= PAIRS / 2, "{workload:?} runs under {overlaps} pairs");
            }
            for entry in entries.iter().filter(|entry| entry.overlap) {
                let [one, other] = entry.nemeses[..] else { panic!("{entry:?} has no pair of faults") };
                assert!(!one.clashes_with(other), "{entry:?}");
            }
            let names: HashSet<String> = entries.iter().map(Entry::name).collect();
            assert_eq!(names.len(), entries.len(), "two entries have the same name");
            let two = entries.iter().filter(|entry| entry.broker_groups == 2).count();
            assert!(two > entries.len() / 4, "{two} of {} have two broker groups", entries.len());
        }
    }

    #[test]
    fn the_long_tier_has_work_queues_under_every_fault_with_one_and_two_broker_groups() {
        assert_under_every_fault(&work_queues());
        assert_under_every_fault(&AnyWorkload::Library.into());
    }

    fn assert_under_every_fault(work: &Work) {
        let mut entries = entries(Tier::Long, 3, 1);
        entries.retain(|entry| entry.work == *work);
        for nemesis in Nemesis::all().iter().filter(|nemesis| nemesis.unfit_for(3).is_none()) {
            assert!(entries.iter().any(|entry| entry.nemeses == [*nemesis]), "{nemesis:?}");
        }
        let groups: HashSet<usize> = entries.iter().map(|entry| entry.broker_groups).collect();
        assert_eq!(groups, HashSet::from([1, 2]));
    }

    #[test]
    fn what_a_run_is_does_not_depend_on_the_other_runs() {
        let [few, many] = [3, 5].map(|nodes| entries(Tier::Long, nodes, 1));
        // Five nodes support more faults; all others are the same.
        let alone = |entries: Vec<Entry>| entries.into_iter().filter(|entry| !entry.overlap);
        let of_many: HashSet<String> = alone(many).map(|entry| format!("{entry:?}")).collect();
        for entry in alone(few) {
            assert!(of_many.contains(&format!("{entry:?}")), "{entry:?}");
        }
    }

    #[test]
    fn a_suite_goes_on_where_it_was_and_does_not_take_another_ones_progress() {
        let scratch = tempfile::tempdir().unwrap();
        let mut progress = Progress::open(scratch.path(), Tier::Long, 3, 7).unwrap();
        progress.done.insert("a".into(), Ending::NotRun { why: "no".into() });
        progress.save(scratch.path()).unwrap();
        let found = Progress::open(scratch.path(), Tier::Long, 3, 7).unwrap();
        assert!(found.done.contains_key("a"));
        assert!(Progress::open(scratch.path(), Tier::Long, 5, 7).is_err());
    }
}
