//! A backup of a running cluster, and its restore on the seeds of a new one. It takes the steps of `ledgermq backup`, but keeps
//! the parts in memory.

use std::rc::Rc;

use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::request::RequestError;
use raft::node::{ClusterStatus, CopyError, LogRange, Node, NodeOptions};
use raft::restore::{RestoreError, has_node};
use raft::restore_seed::SeedRestore;
use tokio::time::Instant;

use super::{Operator, Played};

pub struct Backup {
    /// Stands for the checksum of the manifest.
    name: String,
    groups: Vec<GroupCopy>,
}

struct GroupCopy {
    group: RaftGroupId,
    range: LogRange,
    log: Vec<u8>,
    snapshot: Vec<u8>,
    files: Vec<(String, Vec<u8>)>,
}

impl Operator {
    /// Saves a backup, gives up all disks, and restores it. The new cluster must have the messages from before the backup.
    pub(super) fn restore_backup(&mut self) -> Played {
        let saved = self.site.ledger.borrow().acked.len();
        let status = self.status()?;
        self.perhaps_disturb();
        let backup = self.back_up(status)?;
        self.wait(0..500)?;
        self.site.ledger.borrow_mut().continue_with(saved);
        for at in self.site.in_service() {
            self.site.empty_disk(at);
        }
        for at in self.site.seeds() {
            self.site.machines[at].restores = Some(backup.clone());
        }
        self.perhaps_disturb();
        for at in self.shuffled(self.site.in_service()) {
            self.site.start(at);
            self.wait(0..500)?;
        }
        self.remove_dead_nodes()?;
        Ok(true)
    }

    /// Copies each Raft group, with at least the entries that were committed in `status`.
    pub(super) fn back_up(&mut self, status: ClusterStatus) -> Result<Rc<Backup>, String> {
        let mut groups = Vec::new();
        for of in status.groups {
            let holders: Vec<usize> =
                of.replicas.iter().filter_map(|replica| self.site.machine_of(replica.node)).collect();
            let (group, at_least) = (of.group, of.committed);
            groups.push(self.command_through(
                &holders,
                &format!("back up {group}"),
                async move |node, deadline| {
                    let copied = copy(&node, group, at_least, deadline).await;
                    copied.map(Some).map_err(|error| RequestError::Unknown { reason: error.to_string() })
                },
            )?);
        }
        Ok(Rc::new(Backup { name: format!("backup {}", self.played.len()), groups }))
    }
}

async fn copy(
    node: &Node,
    group: RaftGroupId,
    at_least: u64,
    deadline: Instant,
) -> Result<GroupCopy, CopyError> {
    let replica = node.reports().copy_replica(group, at_least, deadline).await?;
    let range = replica.range().await?;
    let snapshot = replica.snapshot().await?;
    let (mut next, last) = (range.behind.map_or(0, |behind| behind.index + 1), snapshot.meta().last.index);
    let mut log = Vec::new();
    while next <= last {
        let frames = replica.frames(next, last).await?;
        next = frames.last().expect("at least one frame").index + 1;
        frames.iter().for_each(|frame| log.extend_from_slice(&frame.to_wire()));
    }
    let mut files = Vec::new();
    for (name, length) in snapshot.files()? {
        let bytes = replica.file_part(&snapshot, &name, 0, length as usize).await?;
        files.push((name, bytes));
    }
    Ok(GroupCopy { group, range, log, snapshot: snapshot.meta().encode(), files })
}

impl Backup {
    /// Runs before each start of a seed, as the init container of the chart does.
    pub async fn restore(&self, options: &NodeOptions) -> Result<(), RestoreError> {
        let mut seed = match SeedRestore::begin(options.clone()) {
            Err(RestoreError::NotEmpty { dir, .. }) if has_node(&dir) => return Ok(()),
            begun => begun?,
        };
        if seed.find_cluster().await?.is_some() {
            return Ok(());
        }
        if !seed.has_restored(&self.name) {
            seed.data().clear()?;
            for copy in &self.groups {
                let mut group = seed.data().group(copy.group, copy.range.behind, copy.range.at)?;
                group.log_bytes(&copy.log)?;
                copy.files.iter().try_for_each(|(name, bytes)| group.file_part(name, 0, bytes))?;
                group.finish(&copy.snapshot, FeatureLevel::NEWEST)?;
            }
            seed.complete(&self.name, &self.groups.iter().map(|copy| copy.group).collect())?;
        }
        seed.wait_for_seeds().await.map(|_| ())
    }
}
