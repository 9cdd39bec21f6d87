//! The additional phases of a run with tiered topics: old messages are read from the object store, and then expire.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::names::RaftGroupId;
use raft::simulation::view;

use super::Run;
use crate::bucket::Bucket;
use crate::plan::{self, Fault};
use crate::workload::old::{LATE, Stage};

const GROUP: RaftGroupId = RaftGroupId(1);
/// A shorter log may have no segment that can leave the disk.
const LOG_BYTES_MIN: u64 = 3 << 20;
/// The first segment must leave all disks within this time. After several failures, the next upload waits.
const LEFT_WITHIN: Duration = Duration::from_secs(120);
/// Longer than the messages are kept, and longer than the object of a pack can return.
const SLEEP: Duration = Duration::from_secs(26 * 3600);
/// The messages expire during the first sleep, which retention counts a day later. Their objects are deleted during
/// the next one. More are needed if the object store is slow.
const SLEEPS: std::ops::RangeInclusive<u32> = 2..=7;
/// The log time follows a sleep within this time, and then the nodes do their work.
const AWAKE: Duration = Duration::from_secs(12);
/// A dead letter must be found within this time.
const FOUND_WITHIN: Duration = Duration::from_secs(60);

impl Run<'_> {
    /// Waits until messages have left all disks, and then lets a consumer group read them.
    pub(super) fn read_old(&mut self) -> Result<(), String> {
        if self.cluster.bucket.is_some() {
            self.until("old messages leave the disks", LEFT_WITHIN, |run| run.have_left())?;
            self.clients.stage.set(Stage::Reads);
        }
        Ok(())
    }

    fn have_left(&self) -> bool {
        let replicas = self.cluster.nodes().iter().flat_map(view::replicas).collect::<Vec<_>>();
        replicas
            .iter()
            .filter(|replica| replica.group == GROUP)
            .all(|replica| replica.log.oldest_position.0 > 0 || replica.log.next_position.0 < LOG_BYTES_MIN)
    }

    /// Whether each consumer group has received each message.
    pub(super) fn has_read_old(&self) -> bool {
        self.cluster.bucket.is_none() || self.clients.history.borrow().is_read_by(1..=LATE)
    }

    /// Lets all messages expire. In the end the bucket has the objects of packs, and no others. A dead letter can still be read.
    pub(super) fn expire(&mut self) -> Result<(), String> {
        let Some(bucket) = self.cluster.bucket.clone() else { return Ok(()) };
        self.clients.stage.set(Stage::Rests);
        for sleep in 1.. {
            let all = (0..self.cluster.size()).collect();
            plan::inject(&mut self.cluster, &Fault::Sleep(all, SLEEP));
            let awake = self.cluster.sim.elapsed() + AWAKE + 6 * bucket.slowest();
            while self.cluster.sim.elapsed() < awake {
                self.tick()?;
            }
            match self.compare(&bucket) {
                Ok(()) if SLEEPS.contains(&sleep) => break,
                Err(difference) if sleep == *SLEEPS.end() => return Err(difference),
                _ => {}
            }
        }
        self.clients.stage.set(Stage::Searches);
        let is_found = |run: &Self| run.clients.stage.get() == Stage::Found;
        self.until("a dead letter keeps its message", FOUND_WITHIN, is_found)
    }

    /// Compares the objects with the packs that the leader knows.
    fn compare(&self, bucket: &Bucket) -> Result<(), String> {
        let leader = self.cluster.leader().and_then(|at| self.cluster.slots[at].node.borrow().clone());
        let packs =
            leader.map(|leader| view::packs(&leader, GROUP)).ok_or("the broker group has no leader")?;
        if let Some(ended) = packs.iter().find(|pack| !pack.is_stored) {
            return Err(format!("a pack is not forgotten: {ended:?}"));
        }
        // A pack without records has no object.
        let packs = packs.into_iter().filter(|pack| pack.bytes > 0).map(|pack| pack.name);
        let (packs, objects) = (packs.collect::<BTreeSet<_>>(), bucket.names(self.cluster.sim.elapsed()));
        match packs == objects {
            true => Ok(()),
            false => Err(format!("the packs are {packs:?}, but the bucket has {objects:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::run::{self, Settings, TIER_SEEDS_FROM};

    #[test]
    fn an_object_store_that_answers_late_ends_no_lease() {
        // With this seed, an answer takes longer than a lease.
        let settings = Settings { plan: Vec::new(), ..Settings::for_seed(TIER_SEEDS_FROM + 3) };
        let report =
            run::run(&settings).unwrap_or_else(|failure| panic!("at {:?}: {}", failure.at, failure.what));
        assert!(report.old_reads > 0, "no message was old, so this proves nothing");
    }
}
