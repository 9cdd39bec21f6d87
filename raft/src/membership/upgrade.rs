//! Raises the feature level of the cluster: see [`machine::features`].

use std::sync::Arc;

use machine::MetaAction;
use machine::features::FeatureLevel;
use tokio::time::Instant;

use crate::latest::Latest;
use crate::membership::Membership;
use crate::routing::Reply;
use crate::routing::route::invalid;
use crate::routing::submit::done;

impl Membership {
    /// Whether the cluster has reached a feature level that this node cannot read.
    pub fn is_outdated(&self) -> bool {
        let level = self.router.catalog.latest().feature_level;
        self.reads_up_to.falls_short_of(level).is_some()
    }

    /// Raises the feature level of the cluster to `to`, or to the highest that all nodes can read. Returns the new level.
    ///
    /// # Errors
    /// [`machine::request::Rejection::Invalid`] if a node does not answer, or cannot read the level.
    #[inline(never)]
    pub fn raise_feature_level(
        &self,
        to: Option<FeatureLevel>,
        deadline: Instant,
    ) -> Reply<'_, FeatureLevel> {
        Box::pin(async move {
            let now = self.router.catalog.latest().feature_level;
            let to = match (to, self.read_by_all(to).await) {
                (_, Err(why)) => return Err(invalid(why.into())),
                (to, Ok(all)) => to.unwrap_or(all.max(now)),
            };
            if to < now {
                return Err(invalid(errors::level_back(now, to)));
            }
            done(self.router.change(MetaAction::RaiseFeatureLevel(to), deadline).await?)?;
            // After the deadline the level is still raised.
            let seen = self.router.until_catalog(deadline, |catalog| catalog.feature_level >= to).await;
            Ok(seen.map_or(to, |catalog| catalog.feature_level))
        })
    }

    /// The highest level that all nodes can read, or the reason why it cannot be `wanted`.
    async fn read_by_all(&self, wanted: Option<FeatureLevel>) -> Result<FeatureLevel, String> {
        let status = self.reports.status().await;
        let mut all = self.reads_up_to;
        for node in &status.nodes {
            let (id, name) = (node.info.id, &node.info.name);
            let Some((_, program)) = status.programs.iter().find(|(of, _)| *of == id) else {
                return Err(format!(
                    "node {id} ({name}) does not answer, so its feature level is unknown: start it, or remove it \
                     with `ledgermq cluster remove-node {id}`"
                ));
            };
            all = all.min(program.reads_up_to);
            if let Some(wanted) = wanted.filter(|wanted| program.reads_up_to < *wanted) {
                let version = if program.version.is_empty() { "an older version" } else { &program.version };
                return Err(format!(
                    "node {id} ({name}) runs {version} and reads up to feature level {}, not {wanted}: upgrade it first",
                    program.reads_up_to
                ));
            }
        }
        Ok(all)
    }

    /// Raises a new cluster to the highest level that all nodes can read, because it has no data for older versions.
    /// Returns whether it is at that level. It is not while a node does not answer.
    pub(super) async fn begin_at_newest_level(&self, deadline: Instant) -> bool {
        let now = self.router.catalog.latest().feature_level;
        if self.reads_up_to <= now {
            return true;
        }
        let Ok(level) = self.read_by_all(None).await else { return false };
        if level <= now {
            return true;
        }
        let raised = self.router.change(MetaAction::RaiseFeatureLevel(level), deadline).await;
        raised.inspect_err(|error| tracing::debug!(%error, %level, "feature level not raised yet")).is_ok()
    }

    /// Stops the node when the cluster has reached a feature level that it cannot read.
    pub(crate) async fn stop_if_outdated(self: Arc<Self>) {
        let mut catalog = self.router.catalog.clone();
        let known = self.reads_up_to;
        let beyond = catalog.wait_for(|catalog| known < catalog.feature_level);
        let why = tokio::select! {
            () = self.router.stopped() => None,
            beyond = beyond => beyond.ok().and_then(|catalog| known.falls_short_of(catalog.feature_level)),
        };
        if let Some(why) = why {
            self.router.failure.tell(why);
        }
    }
}
