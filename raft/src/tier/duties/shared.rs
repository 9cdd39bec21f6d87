//! Protects the objects in a place that two clusters with the same id use: an original, and a copy of its data directories.
//!
//! Nothing shows which of them is the original, and either may be stopped for a year. So both follow the same two rules.
//!
//! **No name is used twice.** The number of a pack is a random step after the last one. Below
//! [`FeatureLevel::LIFE_CYCLE`] it must be the next one; in a shared place the pack then has an alias of the cluster's id.
//!
//! **No object is deleted while the place has the notice** `CLUSTER_ID/shared`. A node writes it if its directory is a copy
//! ([`crate::tier::stamp`]), or if the place has a pack after the last one of its log. Only an operator deletes it.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use machine::features::FeatureLevel;
use machine::limits::PACK_NUMBER_STEP_MAX;
use machine::names::ClusterId;

use super::{Pass, PassError};
use crate::group::Group;
use crate::platform;
use crate::requests::ask::{AskError, blocking};
use crate::tier::reader::{object_name, object_prefix};
use crate::tier::stamp;

/// An alias differs from the cluster's id in this many of the last bits.
const ALIAS_BITS: u32 = 32;

/// What a replica knows about copies of itself.
pub(super) struct Origin {
    /// Its directory is a copy, and the place has not been told.
    is_unannounced: AtomicBool,
    /// The last bits of its alias. Never 0.
    alias: u128,
}

impl Origin {
    /// Reads the stamp of a replica.
    pub(super) async fn of(group: &Group) -> Origin {
        let dir = group.dir.clone();
        let is_copy = blocking(move || stamp::is_copy(&dir).map_err(cannot_stamp)).await;
        let is_copy = is_copy.unwrap_or_else(|error| {
            tracing::warn!(group = %group.id, %error, "this data directory counts as a copy");
            true
        });
        Origin {
            is_unannounced: AtomicBool::new(is_copy),
            alias: (platform::random() % (1 << ALIAS_BITS)) | 1,
        }
    }

    /// Whether [`Pass::announce_copy`] has work to do.
    pub(super) fn is_unannounced(&self) -> bool {
        self.is_unannounced.load(Ordering::Relaxed)
    }
}

impl Pass<'_> {
    /// Whether a pack with this id in its name is of this cluster, and not of the original of a restored one.
    pub(super) fn is_own(&self, id: ClusterId) -> bool {
        is_of_cluster(id, self.cluster)
    }

    /// An id for the names of packs that no other process uses.
    pub(super) fn alias(&self) -> ClusterId {
        ClusterId(self.cluster.0 ^ self.origin.alias)
    }

    /// The id and the number for the name of the next pack. The caller has checked the place.
    pub(super) async fn next_name(&self) -> Result<(ClusterId, u64), PassError> {
        let is_shared = self.is_shared().await?;
        let next = self.group.replica().broker().next_pack();
        if !self.duties.router.knows(FeatureLevel::LIFE_CYCLE) {
            return Ok((if is_shared { self.alias() } else { self.cluster }, next));
        }
        let half = PACK_NUMBER_STEP_MAX / 2;
        Ok((self.cluster, next + half + platform::random() as u64 % half))
    }

    /// Whether a copy of this cluster, or its original, may need objects in the place. The caller has checked the place.
    pub(super) async fn is_shared(&self) -> Result<bool, PassError> {
        self.announce_copy().await?;
        if self.has_notice().await? {
            return Ok(true);
        }
        let term = self.group.serving_term(self.duties.router.id).ok_or(PassError::NotLeader)?;
        let next = self.group.replica().broker().next_pack();
        let last = object_name(self.cluster, self.group.id, next - 1);
        let prefix = object_prefix(self.cluster, self.group.id);
        let later = self.tier.options.first_after(&prefix, &last).await?;
        let Some(later) = later.filter(|name| is_pack(&prefix, name)) else { return Ok(false) };
        // Or a later leader of this broker group has written it.
        if !self.group.still_leads(term).await || self.group.replica().broker().next_pack() != next {
            return Err(PassError::NotLeader);
        }
        self.put_notice(&format!("another cluster with this id has written {later}")).await?;
        Ok(true)
    }

    /// Writes the notice if this replica's directory is a copy. Every replica does that, because the only one that knows it may
    /// never lead.
    pub(super) async fn announce_copy(&self) -> Result<(), PassError> {
        if !self.origin.is_unannounced() {
            return Ok(());
        }
        let state = self.group.raft_state();
        let (has_packs, is_tiered) = {
            let replica = self.group.replica();
            (!replica.broker().packs_after(0, 1).is_empty(), !replica.broker().tiered_topics().is_empty())
        };
        let is_current = state.leader.is_some() && state.applied >= state.last_index;
        let shares_nothing = is_current && !has_packs && self.duties.router.knows(FeatureLevel::LIFE_CYCLE);
        if !shares_nothing {
            if !has_packs && !is_tiered {
                return Ok(());
            }
            // Below a mount point the notice would disappear.
            if !self.tier.options.has_marker(self.cluster).await? {
                return Err(self.tier.options.not_marked(self.cluster).into());
            }
            if !self.has_notice().await? {
                self.put_notice(&format!(
                    "the data directory of node {} was copied or moved",
                    self.duties.router.id
                ))
                .await?;
            }
        }
        let dir = self.group.dir.clone();
        blocking(move || stamp::renew(&dir).map_err(cannot_stamp)).await?;
        self.origin.is_unannounced.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// The address of the notice, for people.
    pub(super) fn notice_address(&self) -> String {
        format!("{}/{}", self.tier.options.place.trim_end_matches('/'), self.notice_name())
    }

    fn notice_name(&self) -> String {
        format!("{}/shared", self.cluster)
    }

    async fn has_notice(&self) -> Result<bool, PassError> {
        // Listed, because an operator may have created it without content. Stores refuse to read a byte of that.
        let (name, prefix) = (self.notice_name(), format!("{}/", self.cluster));
        Ok(self.tier.options.first_after(&prefix, &name[..name.len() - 1]).await? == Some(name))
    }

    async fn put_notice(&self, reason: &str) -> Result<(), PassError> {
        let text = format!(
            "LedgerMQ deletes no object of this cluster while this file exists: {reason}.\n\
             Delete this file when only one cluster with this id uses this place.\n"
        );
        self.tier.options.put(&self.notice_name(), Bytes::from(text)).await?;
        tracing::warn!(group = %self.group.id, reason, notice = self.notice_address(),
            "two clusters may share the object store, so no object is deleted: delete the notice when only one uses it");
        Ok(())
    }
}

/// Whether the id in the name of a pack is that of `cluster`, or an alias of it.
pub(super) fn is_of_cluster(id: ClusterId, cluster: ClusterId) -> bool {
    id.0 >> ALIAS_BITS == cluster.0 >> ALIAS_BITS
}

/// Whether an object with this prefix is named like a pack. Other programs leave files in directories, too.
fn is_pack(prefix: &str, name: &str) -> bool {
    name.strip_prefix(prefix).is_some_and(|number| number.parse::<u64>().is_ok())
}

fn cannot_stamp(error: std::io::Error) -> AskError {
    AskError::Failed(format!("cannot read or write the file tier-stamp: {error}"))
}
