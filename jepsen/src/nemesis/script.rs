//! The script of each nemesis, as a series of moves.

use std::collections::BTreeSet;
use std::time::Duration;

use chaos::{Corruption, Fault, Shape, Target};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::{Action, Nemesis};

/// The name of a membership change among the faults of a history.
pub(super) const VOTES_TAKEN: &str = "membership";

/// The number of zones. The nodes are in them in turn: of five nodes, two zones have two.
const ZONES: usize = 3;

/// A move of a script.
#[derive(Clone, Debug, PartialEq)]
pub enum Move {
    /// Installs a fault.
    Inject {
        /// The number by which the script heals it.
        slot: usize,
        /// The fault.
        fault: Fault,
        /// The target, resolved when the move begins.
        target: Target,
    },
    /// Heals the fault of a slot.
    Heal {
        /// The number of the fault.
        slot: usize,
    },
    /// Waits.
    Wait(Duration),
    /// Transfers the leadership of the broker group.
    Transfer,
    /// Makes nodes learners of all Raft groups.
    TakeVotes {
        /// The number by which the script makes them voters again.
        slot: usize,
        /// The target, resolved when the move begins.
        target: Target,
    },
    /// Makes the nodes of a slot voters again.
    GiveVotes {
        /// The number of the change.
        slot: usize,
    },
    /// Rebuilds damaged replicas from the other nodes, and starts their nodes.
    Repair,
    /// Lets the operator do an action.
    Operate(Action),
}

/// The moves of a nemesis, in order.
#[derive(Clone, Debug, PartialEq)]
pub struct Script {
    /// The nemesis.
    pub nemesis: Nemesis,
    /// The moves. The last one leaves no fault.
    pub moves: Vec<Move>,
}

/// Writes scripts.
struct Author<'a> {
    choices: &'a mut StdRng,
    moves: Vec<Move>,
}

impl Author<'_> {
    fn inject(&mut self, slot: usize, fault: Fault, target: Target) {
        self.moves.push(Move::Inject { slot, fault, target });
    }

    fn heal(&mut self, slot: usize) {
        self.moves.push(Move::Heal { slot });
    }

    fn wait_ms(&mut self, low: u64, high: u64) {
        self.moves.push(Move::Wait(Duration::from_millis(self.choices.random_range(low..=high))));
    }

    /// One fault for a while.
    fn simple(&mut self, fault: Fault, target: Target, (low, high): (u64, u64)) {
        self.inject(0, fault, target);
        self.wait_ms(low, high);
        self.heal(0);
    }

    /// The leader in 7 of 10 cases, otherwise a random node.
    fn mostly_leader(&mut self) -> Target {
        match self.choices.random_range(0..10) {
            0..7 => leader(),
            _ => Target::One,
        }
    }
}

fn leader() -> Target {
    Target::Role("leader".to_owned())
}

fn partition(shape: Shape, clients: bool) -> Fault {
    Fault::Partition { shape, clients }
}

/// The kind of a fault in text form: the part before its parameters.
pub fn kind_of(fault: &str) -> &str {
    fault.split(':').next().unwrap_or(fault)
}

impl Script {
    /// Creates the next script of a nemesis, for a cluster with this number of nodes.
    pub fn of(nemesis: Nemesis, nodes: usize, choices: &mut StdRng) -> Script {
        let mut author = Author { choices, moves: Vec::new() };
        author.write(nemesis, nodes);
        Script { nemesis, moves: author.moves }
    }

    /// The kinds of faults that a run with this script must have, in the form of [`kind_of`]. They do not depend on random choices.
    pub fn kinds(&self) -> BTreeSet<String> {
        let kind = |step: &Move| match step {
            Move::Inject { fault, .. } => Some(kind_of(&fault.to_string()).to_owned()),
            Move::Transfer => Some("transfer".to_owned()),
            Move::TakeVotes { .. } => Some(VOTES_TAKEN.to_owned()),
            Move::Operate(action) => action.is_required().then(|| action.name().to_owned()),
            Move::Heal { .. } | Move::GiveVotes { .. } | Move::Wait(_) | Move::Repair => None,
        };
        self.moves.iter().filter_map(kind).collect()
    }
}

impl Author<'_> {
    fn write(&mut self, nemesis: Nemesis, nodes: usize) {
        /// The length of a fault, in milliseconds: long enough for an election, and for clients to notice.
        const LASTING: (u64, u64) = (1_500, 4_000);
        let term = Fault::Terminate { grace_ms: 20_000 };
        let chance = self.mostly_leader();
        match nemesis {
            Nemesis::Kill => self.simple(Fault::Kill {}, chance, LASTING),
            Nemesis::Pause => self.simple(Fault::Pause {}, chance, LASTING),
            Nemesis::Terminate => self.simple(term, chance, (300, 1_500)),
            Nemesis::Restart => self.simple(Fault::Restart {}, chance, (500, 1_500)),
            Nemesis::PowerFailure => self.simple(Fault::PowerFailure {}, chance, LASTING),
            Nemesis::Partition => self.simple(partition(Shape::Isolate, false), chance, LASTING),
            Nemesis::Halves => self.simple(partition(Shape::Split, false), Target::Minority, LASTING),
            Nemesis::OneWayOut => self.simple(partition(Shape::OneWayOut, false), leader(), LASTING),
            Nemesis::OneWayIn => self.simple(partition(Shape::OneWayIn, false), leader(), LASTING),
            Nemesis::Bridge => self.simple(partition(Shape::Bridge, false), Target::One, LASTING),
            Nemesis::Ring => self.simple(partition(Shape::MajoritiesRing, false), Target::All, LASTING),
            Nemesis::BlackHole => self.simple(partition(Shape::Isolate, true), leader(), LASTING),
            Nemesis::Loss => {
                let percent = self.choices.random_range(5..=30);
                self.simple(Fault::Loss { percent }, Target::Minority, LASTING);
            }
            Nemesis::Delay => {
                let delay_ms = self.choices.random_range(20..=250);
                self.simple(Fault::Delay { delay_ms, jitter_ms: delay_ms / 3 }, chance, LASTING);
            }
            Nemesis::ClockJump => {
                let by_ms = *[-3_600_000, -2_000, 2_000, 3_600_000]
                    .get(self.choices.random_range(0..4usize))
                    .expect("one of four");
                self.simple(Fault::ClockJump { by_ms }, chance, LASTING);
            }
            Nemesis::ClockDrift => {
                let ppm = self.choices.random_range(-200_000..=200_000);
                self.simple(Fault::ClockDrift { ppm }, chance, LASTING);
            }
            Nemesis::DiskFull => self.simple(Fault::DiskFull { leave_bytes: 0 }, chance, LASTING),
            Nemesis::DiskStall => self.simple(Fault::DiskStall {}, chance, LASTING),
            Nemesis::DiskSlow => {
                let bytes_per_second = self.choices.random_range(200_000..=2_000_000);
                self.simple(Fault::DiskSlow { bytes_per_second }, chance, LASTING);
            }
            Nemesis::FsyncError => self.simple(Fault::FsyncError {}, chance, (500, 1_500)),
            Nemesis::KillZone => {
                let zone = self.choices.random_range(0..ZONES);
                let of_zone = (1..=nodes).filter(|node| (node - 1) % ZONES == zone).collect();
                self.simple(Fault::Kill {}, Target::Nodes(of_zone), LASTING);
            }
            Nemesis::KillAll => self.simple(Fault::Kill {}, Target::All, (200, 1_500)),
            Nemesis::PowerAll => self.simple(Fault::PowerFailure {}, Target::All, (200, 1_500)),
            Nemesis::Transfer => {
                for _ in 0..3 {
                    self.moves.push(Move::Transfer);
                    self.wait_ms(300, 900);
                }
            }
            Nemesis::Membership => {
                let target = match self.choices.random_range(0..6) {
                    0..3 => leader(),
                    // Two of five: a quorum of the remaining voters is two.
                    3..5 if nodes >= 5 => Target::Minority,
                    _ => Target::One,
                };
                self.moves.push(Move::TakeVotes { slot: 0, target });
                self.wait_ms(300, 4_000);
                self.moves.push(Move::GiveVotes { slot: 0 });
            }
            Nemesis::RollingRestart
            | Nemesis::PauseThenKill
            | Nemesis::PauseThenPower
            | Nemesis::KillDuringRestart
            | Nemesis::DoubleKill
            | Nemesis::LeaderLast
            | Nemesis::LeaderAlone
            | Nemesis::LostTail
            | Nemesis::LostMetadata => self.choreograph(nemesis, nodes),
            Nemesis::Operator => {
                let mut actions = Action::ALL;
                actions.shuffle(self.choices);
                self.moves.extend(actions.map(Move::Operate));
            }
            Nemesis::CorruptLog => self.corrupt("data/groups/g1/log/*.log"),
            Nemesis::CorruptTables => self.corrupt("data/groups/g1/tables/*.sst"),
        }
    }

    fn choreograph(&mut self, nemesis: Nemesis, nodes: usize) {
        match nemesis {
            Nemesis::RollingRestart => {
                for node in 1..=nodes {
                    self.inject(node, Fault::Terminate { grace_ms: 20_000 }, Target::Nodes(vec![node]));
                    self.wait_ms(100, 400);
                    self.heal(node);
                    self.wait_ms(800, 1_800);
                }
            }
            Nemesis::PauseThenKill => self.pause_then(Fault::Kill {}),
            Nemesis::PauseThenPower => self.pause_then(Fault::PowerFailure {}),
            Nemesis::KillDuringRestart => {
                let target = self.mostly_leader();
                self.inject(0, Fault::Kill {}, target);
                self.wait_ms(100, 1_000);
                self.heal(0);
                for slot in 1..=3 {
                    // By now it reads its log, votes, or follows a leader.
                    self.wait_ms(5, 400);
                    self.inject(slot, Fault::Restart {}, Target::Role("last".to_owned()));
                    self.heal(slot);
                }
                self.wait_ms(500, 1_500);
            }
            Nemesis::DoubleKill => {
                self.inject(0, Fault::Kill {}, leader());
                self.wait_ms(50, 1_500);
                self.inject(1, Fault::Kill {}, leader());
                self.wait_ms(300, 2_000);
                // The first one to end has the shorter log, and restarts first.
                self.heal(0);
                self.wait_ms(300, 2_000);
                self.heal(1);
            }
            Nemesis::LeaderLast => {
                self.inject(0, Fault::Kill {}, Target::Role("followers".to_owned()));
                // No other node has the entries that it acknowledges now.
                self.wait_ms(1_000, 2_500);
                self.inject(1, Fault::Kill {}, Target::Role("untouched".to_owned()));
                self.heal(0);
                self.wait_ms(2_000, 3_500);
                self.heal(1);
            }
            Nemesis::LeaderAlone => {
                self.inject(0, partition(Shape::OneWayOut, false), leader());
                self.wait_ms(1_500, 3_000);
                self.inject(1, Fault::Kill {}, Target::Role("last".to_owned()));
                self.wait_ms(100, 1_000);
                self.heal(0);
                self.heal(1);
            }
            Nemesis::LostTail => self.lose_tail(),
            Nemesis::LostMetadata => {
                self.inject(0, Fault::Kill {}, Target::All);
                self.inject(1, Fault::Hide { path: "data/groups/meta".to_owned() }, Target::All);
                self.heal(0);
                // `meta` stays empty and without a leader. Broker groups that do not wait for it have time for an
                // election, and for several retention passes.
                self.wait_ms(4_000, 6_000);
                self.inject(2, Fault::Kill {}, Target::All);
                self.heal(1);
                self.heal(2);
                self.wait_ms(1_000, 2_000);
            }
            other => unreachable!("{other:?} is no choreography"),
        }
    }

    /// Kills a node, damages one of its files, and starts it. The node runs if the damaged part is unused, and refuses to start
    /// otherwise.
    fn corrupt(&mut self, files: &str) {
        let how = match self.choices.random_range(0..3) {
            0 => Corruption::Truncate,
            _ => Corruption::BitFlip,
        };
        let seed = self.choices.random();
        let files = files.to_owned();
        self.inject(0, Fault::Kill {}, Target::One);
        self.wait_ms(300, 1_000);
        let fault = Fault::Corrupt { how, files, seed, running: false };
        self.inject(1, fault, Target::Role("last".to_owned()));
        self.heal(1);
        self.heal(0);
        self.wait_ms(2_000, 3_000);
        self.moves.push(Move::Repair);
        self.wait_ms(1_000, 3_000);
    }

    /// Removes the end of one node's log, with entries that were acknowledged while a minority was down. The node must not
    /// start: otherwise it could form a quorum with the minority, and the entries would be lost.
    fn lose_tail(&mut self) {
        self.inject(0, Fault::Kill {}, Target::Minority);
        self.wait_ms(2_000, 3_500);
        self.inject(1, Fault::Kill {}, Target::Role("untouched".to_owned()));
        let (how, files) = (Corruption::LostTail, "data/groups/g1/log/*.log".to_owned());
        let fault = Fault::Corrupt { how, files, seed: 0, running: false };
        self.inject(2, fault, Target::Role("last".to_owned()));
        self.inject(3, Fault::Kill {}, Target::Role("rest".to_owned()));
        self.heal(0);
        self.heal(1);
        self.wait_ms(3_000, 4_500);
        self.heal(3);
        self.wait_ms(2_000, 3_000);
        self.moves.push(Move::Repair);
        // The node has the lost entries again only after the repair.
        self.heal(2);
        self.wait_ms(1_000, 2_000);
    }

    /// Pauses a follower, so that it lags. The leader crashes and restarts; then another node crashes. The remaining quorum is
    /// the lagging node and the one that restarted.
    fn pause_then(&mut self, crash: Fault) {
        self.inject(0, Fault::Pause {}, Target::Role("follower".to_owned()));
        self.wait_ms(800, 2_000);
        self.inject(1, crash.clone(), leader());
        self.wait_ms(50, 600);
        self.heal(1);
        self.wait_ms(200, 1_200);
        self.inject(2, crash, Target::Role("untouched".to_owned()));
        self.heal(0);
        self.wait_ms(1_500, 3_500);
        self.heal(2);
    }
}
