//! Recognizes the place of the objects by its marker, before a pack is written or an object deleted.
//!
//! A cluster marks an empty place only once, on the first use: a place that is empty later is probably not mounted. Clusters of
//! older versions have packs and no marker, and a restored cluster has those of its original: then the place is the right one if
//! it has their objects.

use std::sync::atomic::Ordering;
use std::time::Duration;

use machine::MetaAction;
use machine::features::FeatureLevel;
use machine::hash::hash64;
use tokio::time::Instant;

use super::{DECISION_WAIT_MAX, Pass, PassError};
use crate::latest::Latest;

/// Maximum time to look for the objects of a broker group. That happens only without the marker.
const COMPARED_WITHIN: Duration = Duration::from_secs(2 * 60);

impl Pass<'_> {
    /// Fails if the place is not the one with the objects of this cluster.
    pub(super) async fn check_place(&self) -> Result<(), PassError> {
        let options = &self.tier.options;
        if !options.has_marker(self.cluster).await? {
            self.check_unmarked_place().await?;
            options.put_marker(self.cluster).await?;
        }
        self.saw_marker.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Fails if a place without the marker must not get one.
    async fn check_unmarked_place(&self) -> Result<(), PassError> {
        let options = &self.tier.options;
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
            (0, 0) if self.is_first() && !self.was_marked().await? => Ok(()),
            (0, 0) => Err(options.not_marked(self.cluster).into()),
            (0, _) => Err(options.not_here().into()),
            // An earlier version may have written some packs while the directory was not mounted. The original of a restored
            // cluster deletes its objects whenever it wants.
            _ if missing_own > intact => Err(options.not_here().into()),
            _ => Ok(()),
        }
    }

    /// Whether this cluster is known to have marked this place. This node's own catalog may lack the note of an earlier leader.
    async fn was_marked(&self) -> Result<bool, PassError> {
        if self.saw_marker.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        let confirmed = Box::pin(self.duties.requests.confirmed_catalog(deadline)).await?;
        Ok(confirmed.catalog.marked_place == Some(self.place_hash()))
    }

    /// The hash includes `tier.place`, so that an operator can correct that key while there are no packs.
    fn place_hash(&self) -> u64 {
        hash64(format!("{}/{}", self.cluster, self.tier.options.place.trim_end_matches('/')).as_bytes())
    }

    /// Writes the marker as soon as a topic is tiered, if this node leads the first broker group. No other leader does that while
    /// there are no packs: one without the mount would mark its own disk.
    pub(super) async fn mark_place(&self) -> Result<(), PassError> {
        let is_used =
            || self.duties.router.catalog.latest().topics.values().any(|topic| topic.settings.is_tiered());
        if !self.saw_marker.load(Ordering::Relaxed) && self.is_first() && is_used() {
            self.check_place().await?;
        }
        self.note_marker().await;
        Ok(())
    }

    /// Tells later leaders of a marker that this replica has seen. After a failure the next pass tries again, and uploads continue.
    async fn note_marker(&self) {
        let router = &self.duties.router;
        let is_news = self.saw_marker.load(Ordering::Relaxed)
            && self.is_first()
            && router.knows(FeatureLevel::MARKED_PLACE)
            && router.catalog.latest().marked_place != Some(self.place_hash());
        if !is_news {
            return;
        }
        let note = MetaAction::NoteMarkedPlace(self.place_hash());
        if let Err(error) = Box::pin(router.change(note, Instant::now() + DECISION_WAIT_MAX)).await {
            tracing::debug!(%error, "the catalog has no note of the marked place yet");
        }
    }

    fn is_first(&self) -> bool {
        self.duties.router.broker_groups().next() == Some(self.group.id)
    }
}
