//! Deletes the data that a node had before the cluster removed it, once it has joined again.
//!
//! The cluster has all of it, except the replicas of broker groups that were given up. They stay, and with them `meta`, from
//! which `ledgermq log salvage` takes the names of topics and consumer groups.

use std::fs;
use std::io;
use std::path::Path;

use machine::catalog::Catalog;
use machine::names::RaftGroupId;

/// Deletes what the cluster has, too, from the directory with the data of removed nodes.
pub(crate) fn delete_replaced(former: &Path, catalog: &Catalog) -> io::Result<()> {
    if !former.exists() {
        return Ok(());
    }
    let mut keeps = false;
    for node in fs::read_dir(former)? {
        let node = node?.path();
        let replica = |group: &RaftGroupId| node.join("groups").join(group.to_string());
        if !catalog.retired.keys().any(|group| replica(group).exists()) {
            fs::remove_dir_all(&node)?;
            continue;
        }
        for replica in catalog.groups.iter().map(replica).filter(|replica| replica.exists()) {
            fs::remove_dir_all(replica)?;
        }
        tracing::warn!(data = %node.display(), "keeping the replica of a broker group that was given up, for `ledgermq log salvage`");
        keeps = true;
    }
    if keeps { Ok(()) } else { fs::remove_dir(former) }
}
