//! Nemeses: the faults of a run. Some are single faults, others are sequences that random faults would hardly produce.

mod conductor;
mod operator;
mod script;
mod votes;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

pub use conductor::{Conductor, Troubles};
pub use operator::Action;
pub(crate) use operator::OPERATOR_TOPIC;
pub use script::{Move, Script, kind_of};

/// A kind of fault, or a sequence of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Nemesis {
    /// SIGKILL, mostly the leader
    Kill,
    /// SIGSTOP, and SIGCONT after a while
    Pause,
    /// SIGTERM, and a new start
    Terminate,
    /// SIGKILL, and a new start at once
    Restart,
    /// Stop and start every node, one after the other
    RollingRestart,
    /// Several leadership transfers
    Transfer,
    /// Make one node a learner for a while, often the leader; sometimes two of five nodes
    Membership,
    /// Power failure: unsynced data is lost
    PowerFailure,
    /// Cut one node off from its peers, mostly the leader; clients still reach it
    Partition,
    /// Cut a minority off from the majority
    Halves,
    /// Nothing that the leader sends arrives, but it receives everything
    OneWayOut,
    /// Nothing reaches the leader, but everything that it sends arrives
    OneWayIn,
    /// Two halves that are connected only through one node in the middle
    Bridge,
    /// A ring in which every node reaches a majority, each a different one (five nodes)
    Ring,
    /// Cut the leader off from peers and clients
    BlackHole,
    /// Packet loss
    Loss,
    /// Network delay
    Delay,
    /// A wall clock jumps by up to an hour
    ClockJump,
    /// A wall clock is too fast or too slow
    ClockDrift,
    /// A full disk
    DiskFull,
    /// A disk blocks all writes
    DiskStall,
    /// A slow disk
    DiskSlow,
    /// fsync fails with EIO
    FsyncError,
    /// Pause a follower and crash the other nodes one after the other, so that the lagging node joins the next quorum
    PauseThenKill,
    /// The same with power failures instead of kills
    PauseThenPower,
    /// Kill a node again while it starts
    KillDuringRestart,
    /// Kill the leader, and then its successor
    DoubleKill,
    /// Kill the followers, then the leader that is left alone; the followers restart first
    LeaderLast,
    /// Kill all nodes of one of three zones at the same time, as if a data centre failed (five nodes)
    KillZone,
    /// Kill all nodes at the same time
    KillAll,
    /// Power failure of all nodes at the same time
    PowerAll,
    /// Block everything that the leader sends, and kill it while its successor leads
    LeaderAlone,
    /// Damage the log of a stopped node: it must refuse to start, and is rebuilt from the other nodes
    CorruptLog,
    /// The same with its tables
    CorruptTables,
    /// A minority lags, and a stopped node loses the end of its log. These nodes start first and try to elect a leader:
    /// acknowledged messages must survive
    LostTail,
    /// Start all nodes without the files of the meta group, and then with them again: no message may be lost
    LostMetadata,
    /// Do what the documents allow, each when all nodes are ready: replace a disk, bring an earlier copy or image back, start a
    /// clone, change votes, move a replica, raise a retention, take a backup
    Operator,
}

impl Nemesis {
    /// All nemeses.
    pub fn all() -> &'static [Nemesis] {
        Nemesis::value_variants()
    }

    /// The name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().expect("no kind is hidden").get_name().to_owned()
    }

    /// Whether each node needs its own network namespace and file system.
    pub fn needs_namespaces(self) -> bool {
        use Nemesis::{
            BlackHole, Bridge, Delay, DiskFull, DiskSlow, DiskStall, Halves, LeaderAlone, Loss, OneWayIn,
            OneWayOut, Partition, PauseThenPower, PowerAll, PowerFailure, Ring,
        };
        matches!(
            self,
            PowerFailure
                | Partition
                | Halves
                | OneWayOut
                | OneWayIn
                | Bridge
                | Ring
                | BlackHole
                | Loss
                | Delay
                | DiskFull
                | DiskStall
                | DiskSlow
                | PauseThenPower
                | PowerAll
                | LeaderAlone
        )
    }

    /// Whether the nodes need the libraries for clock and fsync faults.
    pub fn needs_libraries(self) -> bool {
        matches!(self, Nemesis::ClockJump | Nemesis::ClockDrift | Nemesis::FsyncError)
    }

    /// Whether a node with this fault ends on its own, as intended.
    pub fn ends_nodes(self) -> bool {
        matches!(
            self,
            Nemesis::FsyncError
                | Nemesis::DiskFull
                | Nemesis::CorruptLog
                | Nemesis::CorruptTables
                | Nemesis::LostTail
        )
    }

    /// Whether no other fault may happen at the same time: it needs all nodes unchanged, or already causes the maximum loss.
    pub fn stands_alone(self) -> bool {
        matches!(self, Nemesis::LostTail | Nemesis::LostMetadata | Nemesis::Operator)
    }

    /// Whether it destroys a replica, which must be rebuilt from a quorum of the others, or the list of voters. Voters must not
    /// change at the same time: three nodes without one voter and one replica have no quorum for the rebuild.
    pub fn loses_replicas(self) -> bool {
        use Nemesis::{CorruptLog, CorruptTables, LostMetadata, LostTail, Operator};
        matches!(self, CorruptLog | CorruptTables | LostTail | LostMetadata | Operator)
    }

    /// Whether the two faults must not happen at the same time.
    pub fn clashes_with(self, other: Nemesis) -> bool {
        let votes_go_and_replicas =
            |one: Nemesis, other: Nemesis| one == Nemesis::Membership && other.loses_replicas();
        votes_go_and_replicas(self, other) || votes_go_and_replicas(other, self)
    }

    /// Why a cluster with this number of nodes cannot have the fault.
    pub fn unfit_for(self, nodes: usize) -> Option<&'static str> {
        match self {
            Nemesis::Ring if nodes < 5 => Some("different majorities need five nodes"),
            Nemesis::KillZone if nodes < 5 => Some("zones of more than one node need five nodes"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn every_nemesis_has_a_script_that_installs_something_and_leaves_nothing() {
        for &nemesis in Nemesis::all() {
            for seed in 0..20 {
                let script = Script::of(nemesis, 3, &mut StdRng::seed_from_u64(seed));
                let mut open = std::collections::BTreeSet::new();
                let mut installs = 0;
                for step in &script.moves {
                    match step {
                        Move::Inject { slot, .. } | Move::TakeVotes { slot, .. } => {
                            installs += 1;
                            assert!(open.insert(*slot), "{nemesis:?} fills slot {slot} twice: {script:?}");
                        }
                        Move::Heal { slot } | Move::GiveVotes { slot } => {
                            assert!(
                                open.remove(slot),
                                "{nemesis:?} heals slot {slot}, which is empty: {script:?}"
                            );
                        }
                        Move::Transfer | Move::Operate(_) => installs += 1,
                        Move::Wait(_) | Move::Repair => {}
                    }
                }
                let first = Script::of(nemesis, 3, &mut StdRng::seed_from_u64(0));
                assert_eq!(script.kinds(), first.kinds(), "{nemesis:?}");
                assert!(installs > 0 && open.is_empty(), "{nemesis:?} leaves {open:?}: {script:?}");
            }
        }
    }

    #[test]
    fn the_same_seed_makes_the_same_trouble() {
        for &nemesis in Nemesis::all() {
            let script = |seed| format!("{:?}", Script::of(nemesis, 3, &mut StdRng::seed_from_u64(seed)));
            assert_eq!(script(3), script(3));
        }
    }
}
