//! Plants bugs in the nodes, which the simulation must find. A simulation that never fails proves nothing.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use store::planted::PlantedBug;

use crate::operator::Episode;
use crate::process;
use crate::run::{DISK_SEEDS_FROM, LEADER_SEEDS_FROM, MIRROR_SEEDS_FROM, TIER_SEEDS_FROM};

/// The bugs that the simulation must find, each with the maximum number of seeds.
///
/// Some bugs are missing. `corrupt-frame-skipped` and `metadata-loss-deletes-data` need faults that damage or delete
/// data on disk, which no plan has. `replica-diverges` needs several processes, but all nodes of a simulation are in
/// one. No client here makes the calls that `result-without-lease` and `replaced-timer-stays` break.
const REACHED: &[(PlantedBug, u64)] = &[
    (PlantedBug::AckBeforeFsync, 40),
    (PlantedBug::AckBeforeQuorum, 40),
    (PlantedBug::VoteNotPersisted, 40),
    (PlantedBug::EmptyReplicaFollowsAnyone, 60),
    (PlantedBug::LogNotTruncated, 60),
    (PlantedBug::DeposedLeaderServes, 40),
    (PlantedBug::ApplyBeforeDurable, 5),
    (PlantedBug::HalfMessageIndexed, 5),
    (PlantedBug::TimerOnLocalClock, 5),
    (PlantedBug::ReceiptValidAfterExpiry, 120),
    (PlantedBug::FifoLockLostOnFailover, 20),
    (PlantedBug::DedupWindowMissingFromSnapshot, 20),
    (PlantedBug::PurgeAboveSnapshot, 20),
    (PlantedBug::CompactionDropsNewest, 30),
    (PlantedBug::MarkerGoesFirst, 30),
    (PlantedBug::UnfinishedPackCounts, 20),
    (PlantedBug::PackDroppedWhilePinned, 10),
    (PlantedBug::CancelledPackForgottenAtOnce, 20),
    (PlantedBug::MirrorIgnoresExpectedOffset, 20),
    (PlantedBug::PromotedWithoutSeal, 5),
    (PlantedBug::EmptyReplicaFounds, 10),
    (PlantedBug::TagFromConfiguration, 10),
    (PlantedBug::CopyIsTrusted, 10),
    (PlantedBug::CommittedIsTruncated, 10),
    (PlantedBug::ReadyWithoutVote, 10),
    (PlantedBug::AddressNotLearned, 10),
    (PlantedBug::RetentionFromStaleCatalog, 10),
    (PlantedBug::ConnectionAwaitsLookup, 10),
    (PlantedBug::HalfOpenGoesUnnoticed, 20),
    (PlantedBug::RemovedSeedFounds, 10),
    (PlantedBug::GivenUpGroupServes, 20),
    (PlantedBug::TrustIsCopied, 20),
    (PlantedBug::RestoredCallsOriginal, 10),
    (PlantedBug::CallerOutranksLeader, 10),
];

/// `SIMULATION_BUG=<name>` selects one bug. It need not be in the list above.
fn wanted() -> Vec<(PlantedBug, u64)> {
    let Ok(name) = std::env::var("SIMULATION_BUG") else { return REACHED.to_vec() };
    let bug = PlantedBug::ALL.iter().find(|bug| bug.name() == name);
    let bug = bug.unwrap_or_else(|| panic!("SIMULATION_BUG: there is no planted bug {name:?}"));
    vec![(*bug, 200)]
}

/// The seeds whose faults can show the bug.
fn seeds(bug: PlantedBug) -> Box<dyn Iterator<Item = u64>> {
    let episode = match bug {
        PlantedBug::EmptyReplicaFounds => Episode::MoveReplicaBack,
        PlantedBug::TagFromConfiguration => Episode::InstallAnew,
        PlantedBug::CopyIsTrusted => Episode::RollBackMost,
        PlantedBug::CommittedIsTruncated => Episode::RollBackUnseen,
        PlantedBug::ReadyWithoutVote => Episode::ReplaceDisks,
        PlantedBug::AddressNotLearned => Episode::ChangeAddress,
        PlantedBug::RetentionFromStaleCatalog => Episode::RaiseRetention,
        PlantedBug::ConnectionAwaitsLookup => Episode::SlowLookups,
        PlantedBug::HalfOpenGoesUnnoticed => Episode::HalfOpenFramed,
        PlantedBug::RemovedSeedFounds => Episode::RestartRemovedSeed,
        PlantedBug::GivenUpGroupServes => Episode::BootAfterGiveUp,
        PlantedBug::TrustIsCopied => Episode::ReturnTrustedCopy,
        PlantedBug::RestoredCallsOriginal => Episode::RestoreBeside,
        PlantedBug::CallerOutranksLeader => Episode::RecoverBeside,
        _ => return Box::new(first_seed(bug)..),
    };
    Box::new(episode.seeds())
}

fn first_seed(bug: PlantedBug) -> u64 {
    match bug {
        PlantedBug::DeposedLeaderServes => LEADER_SEEDS_FROM,
        PlantedBug::EmptyReplicaFollowsAnyone => DISK_SEEDS_FROM,
        PlantedBug::UnfinishedPackCounts
        | PlantedBug::PackDroppedWhilePinned
        | PlantedBug::CancelledPackForgottenAtOnce => TIER_SEEDS_FROM,
        PlantedBug::MirrorIgnoresExpectedOffset | PlantedBug::PromotedWithoutSeal => MIRROR_SEEDS_FROM,
        _ => 1,
    }
}

/// Tries one seed after the other, and prints the first one that finds the bug. Returns whether there is one.
fn is_found(bug: PlantedBug, most: u64) -> bool {
    let (begun, name) = (Instant::now(), bug.name());
    let found = seeds(bug)
        .take(most as usize)
        .find_map(|seed| process::start(seed, false, Some(name)).outcome().violated.map(|what| (seed, what)));
    let seconds = begun.elapsed().as_secs_f64();
    match &found {
        Some((seed, what)) => {
            let what = what.lines().next().unwrap_or_default();
            println!("{name}: found by seed {seed} in {seconds:.1} s: {what}");
        }
        None => println!("{name}: MISSED by {most} seeds in {seconds:.1} s"),
    }
    found.is_some()
}

#[test]
fn every_planted_bug_is_found() {
    // Each core searches for a bug of its own. Most bugs need one seed, and a second seed beside it would be wasted.
    let (wanted, next) = (wanted(), AtomicUsize::new(0));
    let search = || -> Vec<&str> {
        let taken = std::iter::from_fn(|| wanted.get(next.fetch_add(1, Ordering::Relaxed)));
        taken.filter(|(bug, most)| !is_found(*bug, *most)).map(|(bug, _)| bug.name()).collect()
    };
    let missed: Vec<&str> = std::thread::scope(|scope| {
        let searches: Vec<_> = (0..process::cores()).map(|_| scope.spawn(search)).collect();
        searches.into_iter().flat_map(|search| search.join().expect("a search does not panic")).collect()
    });
    assert!(missed.is_empty(), "planted and not found: {missed:?}");
}
