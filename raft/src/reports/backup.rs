//! Copies this node's replica of a Raft group for a backup. The replica continues to serve.
//!
//! The frames of the log are copied first, from the oldest on, then the snapshot. Retention may delete frames that
//! are already copied, but none that the snapshot needs, because the floor of the log only rises. The frames between
//! the last copied one and the snapshot's last entry are copied after it. They are new, so retention does not delete
//! them yet.
//!
//! A copy must have all that was acknowledged before it was requested. Neither this replica nor a leader knows that by itself:
//! both may be cut off. So the members are asked. If a majority of the voters still follows one leader, no newer leader had
//! acknowledged anything before, and the log of this one has everything. Nodes of all versions answer these calls.

use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use machine::names::RaftGroupId;
use proto::peer;
use store::commit_log::{EntryId, Frame, ReadError};
use store::position::LogPosition;
use store::snapshot::{Snapshot, SnapshotError};
use thiserror::Error;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::group::Group;
use crate::group::rejoin::ROLE_REJOINING;
use crate::group::snapshot::rebuild;
use crate::limits::COPY_PART_BYTES_MAX;
use crate::platform;
use crate::reports::Reports;

/// How often a replica that is behind is checked.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Pause before the members are asked again.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// Timeout of a member's answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The reason why a replica cannot be copied.
#[derive(Debug, Error)]
pub enum CopyError {
    /// This node has no replica of the group.
    #[error("this node has no replica of {0}")]
    NotHere(RaftGroupId),
    /// Another copy is running.
    #[error("another backup copies {0} from this node: wait for it, or take the backup from another node")]
    Busy(RaftGroupId),
    /// The replica is not complete, or lacks the newest entries.
    #[error(
        "expected entry {wanted} in this replica of {group}, got only {applied} before the timeout: {why}"
    )]
    Behind {
        /// The Raft group.
        group: RaftGroupId,
        /// The last entry that the replica has applied.
        applied: u64,
        /// The entry that it must have.
        wanted: u64,
        /// The reason for the delay.
        why: &'static str,
    },
    /// It is unknown what the replica must have.
    #[error("no quorum confirms a leader of {0} to this node, so its replica may lack acknowledged entries")]
    Unconfirmed(RaftGroupId),
    /// The replica has no entries.
    #[error("{0} has no entry yet: there is nothing to copy")]
    Empty(RaftGroupId),
    /// The log cannot be read.
    #[error("the log of {group}: {source}")]
    Log {
        /// The Raft group.
        group: RaftGroupId,
        /// The error of the log.
        source: ReadError,
    },
    /// A snapshot cannot be created.
    #[error("a snapshot of {group}: {source}")]
    Snapshot {
        /// The Raft group.
        group: RaftGroupId,
        /// The error.
        source: std::io::Error,
    },
    /// A file of the snapshot cannot be read.
    #[error(transparent)]
    File(#[from] SnapshotError),
    /// The node stops.
    #[error("{}", errors::node_stops())]
    Stopping,
}

/// The part of a log that can be copied: committed, applied on this node, and without a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRange {
    /// The entry before the first one. `None` if the range starts with the very first entry.
    pub behind: Option<EntryId>,
    /// The position of its first entry.
    pub at: LogPosition,
    /// Its last entry.
    pub last: EntryId,
    /// The position after its last entry.
    pub end: LogPosition,
}

/// A replica that is being copied. It continues to serve. Other copies of it must wait.
pub struct ReplicaCopy {
    group: Group,
    _alone: OwnedMutexGuard<()>,
}

impl Reports {
    /// Starts to copy this node's replica of a Raft group, after it has applied the entry `at_least`.
    ///
    /// # Errors
    /// [`CopyError::NotHere`], [`CopyError::Busy`], or [`CopyError::Behind`] at the deadline.
    #[inline(never)]
    pub fn copy_replica(
        &self,
        group: RaftGroupId,
        at_least: u64,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<ReplicaCopy, CopyError>> {
        Box::pin(async move {
            let group = self.router.groups.get(group).ok_or(CopyError::NotHere(group))?.clone();
            let alone = group.copying.clone().try_lock_owned().map_err(|_| CopyError::Busy(group.id))?;
            let at_least = at_least.max(self.acknowledged_up_to(group.id, deadline).await?);
            loop {
                let applied = group.replica().applied().map_or(0, |entry| entry.index);
                let why = match group.recovery.bars_votes() || group.store.is_rebuilding() {
                    true => "it is being rebuilt from its peers",
                    false if applied >= at_least => return Ok(ReplicaCopy { group, _alone: alone }),
                    false => "it lags behind its leader",
                };
                if self.router.is_stopping() {
                    return Err(CopyError::Stopping);
                }
                if Instant::now() >= deadline {
                    return Err(CopyError::Behind { group: group.id, applied, wanted: at_least, why });
                }
                tokio::time::sleep(LOOK_EVERY).await;
            }
        })
    }

    /// An index above which the Raft group had acknowledged nothing before this call.
    pub(crate) async fn acknowledged_up_to(
        &self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<u64, CopyError> {
        loop {
            let members = self.router.nodes();
            let mut asked: FuturesUnordered<_> =
                members.iter().map(|info| self.status_of_node(info.id, ANSWER_WITHIN)).collect();
            let mut replicas = Vec::new();
            while let Some(answer) = asked.next().await {
                let Some(peer::StatusResponse { node, replicas: all, .. }) = answer else { continue };
                replicas.extend(all.into_iter().filter(|it| it.group == group.0).map(|it| (node, it)));
                if let Some(index) = confirmed_end(&replicas) {
                    return Ok(index);
                }
            }
            if Instant::now() >= deadline {
                return Err(CopyError::Unconfirmed(group));
            }
            self.router.unless_stopped(tokio::time::sleep(ASK_EVERY)).await.ok_or(CopyError::Stopping)?;
        }
    }
}

/// The end of the log of the leader that a majority of its voters follows. `replicas` are the answers, each with its node.
fn confirmed_end(replicas: &[(u64, peer::ReplicaStatus)]) -> Option<u64> {
    let mut leaders = replicas.iter().filter(|(node, replica)| replica.leader == *node);
    let (_, leader) = leaders.find(|(_, leader)| {
        // A replica that lost its data may have forgotten a newer leader.
        let follows = |(node, replica): &&(u64, peer::ReplicaStatus)| {
            (replica.term, replica.leader) == (leader.term, leader.leader)
                && replica.role != ROLE_REJOINING
                && leader.voters.contains(node)
        };
        2 * replicas.iter().filter(follows).count() > leader.voters.len()
    })?;
    // Raft reports its indexes a moment late. The log does not, and a leader acknowledges only what it has (rule R1).
    Some(leader.last_index.max(leader.durable_index))
}

impl ReplicaCopy {
    /// The Raft group of the replica.
    pub fn group(&self) -> RaftGroupId {
        self.group.id
    }

    /// The range of the log that can be copied at this moment.
    ///
    /// # Errors
    /// If the log is empty or cannot be read.
    pub async fn range(&self) -> Result<LogRange, CopyError> {
        let applied = self.group.replica().applied().ok_or(CopyError::Empty(self.group.id))?;
        self.applied_range(applied.index).await
    }

    /// The range of the log up to a committed entry, as soon as this replica has applied it.
    ///
    /// # Errors
    /// [`CopyError::Behind`] at the deadline, or if the log cannot be read.
    pub async fn range_to(&self, wanted: u64, deadline: Instant) -> Result<LogRange, CopyError> {
        if !self.group.until_applied(wanted, deadline).await {
            let (group, applied) = (self.group.id, self.group.raft_state().applied);
            return Err(CopyError::Behind { group, applied, wanted, why: "it lags behind its leader" });
        }
        self.applied_range(wanted).await
    }

    async fn applied_range(&self, index: u64) -> Result<LogRange, CopyError> {
        self.blocking(move |group| {
            let log = group.store.log();
            let beginning = rebuild::beginning(log);
            let frames = log.frames(index..index + 1, 0);
            let frames = frames.map_err(|source| CopyError::Log { group: group.id, source })?;
            let last = frames.first().ok_or(CopyError::Empty(group.id))?;
            let position = last.position().expect("a frame of the log has its position");
            Ok(LogRange {
                behind: beginning.map(|beginning| beginning.behind),
                at: beginning.map_or(LogPosition::default(), |beginning| beginning.at),
                last: last.entry_id(),
                end: position + last.encoded_len(),
            })
        })
        .await
    }

    /// Frames from index `from` to `to`, checked against their checksums: at least one, but perhaps not all.
    ///
    /// # Errors
    /// [`CopyError::Log`] if they were deleted or are damaged.
    pub async fn frames(&self, from: u64, to: u64) -> Result<Vec<Frame>, CopyError> {
        self.blocking(move |group| {
            let frames = group.store.log().frames(from..to + 1, COPY_PART_BYTES_MAX);
            frames.map_err(|source| CopyError::Log { group: group.id, source })
        })
        .await
    }

    /// Creates a snapshot, and reads every row of it. It is deleted with its last handle.
    ///
    /// # Errors
    /// If the disk fails or the tables are damaged.
    pub async fn snapshot(&self) -> Result<Snapshot, CopyError> {
        self.blocking(|group| {
            group.snapshot_apart().map_err(|source| CopyError::Snapshot { group: group.id, source })
        })
        .await
    }

    /// A part of a file of a snapshot.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn file_part(
        &self,
        snapshot: &Snapshot,
        name: &str,
        offset: u64,
        length: usize,
    ) -> Result<Vec<u8>, CopyError> {
        let (snapshot, name) = (snapshot.clone(), name.to_owned());
        self.blocking(move |_| Ok(snapshot.read(&name, offset, length)?)).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Group) -> Result<T, CopyError> + Send + 'static,
    ) -> Result<T, CopyError> {
        let group = self.group.clone();
        platform::spawn_blocking(move || work(&group)).await.map_err(|_| CopyError::Stopping)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u64, term: u64, leader: u64) -> (u64, peer::ReplicaStatus) {
        let (voters, last_index) = (vec![1, 2, 3], 10 * node);
        (node, peer::ReplicaStatus { term, leader, voters, last_index, ..Default::default() })
    }

    #[test]
    fn only_a_leader_that_a_majority_of_voters_follows_knows_the_end() {
        assert_eq!(confirmed_end(&[replica(1, 4, 1), replica(2, 4, 1)]), Some(10));
        assert_eq!(confirmed_end(&[replica(1, 4, 1), replica(2, 5, 3), replica(3, 5, 3)]), Some(30));
        assert_eq!(confirmed_end(&[replica(1, 4, 1), replica(2, 4, 3)]), None, "the term has a newer leader");
        assert_eq!(confirmed_end(&[replica(1, 4, 1), replica(4, 4, 1)]), None, "node 4 is a learner");
        assert_eq!(confirmed_end(&[replica(2, 4, 1), replica(3, 4, 1)]), None, "the leader is silent");
        let mut empty = replica(2, 4, 1);
        empty.1.role = ROLE_REJOINING.to_owned();
        assert_eq!(confirmed_end(&[replica(1, 4, 1), empty]), None);
    }
}
