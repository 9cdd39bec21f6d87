//! Recognizes the place of the objects by its marker, before a pack is written or an object deleted.
//!
//! The marker is written on the first use. Clusters of older versions have packs and no marker, and a restored cluster has those
//! of its original: then the place is the right one if it has their objects.

use std::time::Duration;

use tokio::time::Instant;

use super::{Pass, PassError, Work};
use crate::latest::Latest;

/// Maximum time to look for the objects of a broker group. That happens only without the marker.
const COMPARED_WITHIN: Duration = Duration::from_secs(2 * 60);

impl Pass<'_> {
    /// Fails if the place is not the one with the objects of this cluster.
    pub(super) async fn check_place(&self) -> Result<(), PassError> {
        let options = &self.tier.options;
        if options.has_marker(self.cluster).await? {
            return Ok(());
        }
        let own = format!("{}/", self.cluster);
        let (mut intact, mut missing, mut missing_own) = (0, 0, 0);
        for group in self.duties.router.broker_groups() {
            let deadline = Instant::now() + COMPARED_WITHIN;
            let found = Box::pin(self.duties.reports.compare_packs(group, deadline)).await?;
            intact += found.intact;
            missing += found.missing.len() as u64;
            missing_own += found.missing.iter().filter(|name| name.starts_with(&own)).count() as u64;
        }
        match (intact, missing) {
            (0, 0) if !self.is_first() => return Err(options.not_marked().into()),
            (0, 0) => {}
            (0, _) => return Err(options.not_here().into()),
            // An earlier version may have written some packs while the directory was not mounted. The original of a restored
            // cluster deletes its objects whenever it wants.
            _ if missing_own > intact => return Err(options.not_here().into()),
            _ => {}
        }
        Ok(options.put_marker(self.cluster).await?)
    }

    /// Writes the marker as soon as a topic is tiered, if this node leads the first broker group. No other leader does that while
    /// there are no packs: one without the mount would mark its own disk.
    pub(super) async fn mark_place(&self, work: &mut Work) -> Result<(), PassError> {
        let is_used =
            || self.duties.router.catalog.latest().topics.values().any(|topic| topic.settings.is_tiered());
        if !work.is_marked && self.is_first() && is_used() {
            self.check_place().await?;
            work.is_marked = true;
        }
        Ok(())
    }

    fn is_first(&self) -> bool {
        self.duties.router.broker_groups().next() == Some(self.group.id)
    }
}
