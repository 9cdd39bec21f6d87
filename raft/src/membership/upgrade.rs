//! Raises the feature level of the cluster: see [`machine::features`].
//!
//! A replica can get entries of the new level before its node knows of the raise. So every node notes the level in `node.json` before
//! the raise is proposed, and an empty node does at its first start. A node takes its note back if the cluster stays below that level.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use machine::MetaAction;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use proto::peer::{AskRequest, AskResponse, ask_response::Kind};
use tokio::time::{Instant, sleep, timeout_at};

use crate::latest::Latest;
use crate::limits::{RAISE_AWAITED, RAISE_WAIT_MAX};
use crate::membership::identity_file::IdentityFile;
use crate::peers::pool::Lane;
use crate::reports::Reports;
use crate::requests::Requests;
use crate::routing::route::invalid;
use crate::routing::submit::done;
use crate::routing::{Reply, Router};

/// The question to a node's replica of `meta` that announces a raise. The level follows as a decimal number.
const ANNOUNCEMENT: &str = "prepare level ";

/// The feature levels of this node and of its cluster.
pub struct Upgrades {
    reads_up_to: FeatureLevel,
    /// The number of raises that were announced to this process.
    announcements: AtomicU64,
    identity: Arc<IdentityFile>,
    router: Arc<Router>,
    requests: Arc<Requests>,
    reports: Arc<Reports>,
}

impl Upgrades {
    pub(super) fn new(reads_up_to: FeatureLevel, identity: Arc<IdentityFile>, reports: Arc<Reports>) -> Self {
        let (router, requests) = (reports.router.clone(), reports.requests.clone());
        Upgrades { reads_up_to, announcements: AtomicU64::new(0), identity, router, requests, reports }
    }

    /// The highest feature level that this node can read.
    pub(super) fn reads_up_to(&self) -> FeatureLevel {
        self.reads_up_to
    }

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
            let to = match (to, self.read_by_all(to, None).await) {
                (_, Err(why)) => return Err(invalid(why.into())),
                (to, Ok(all)) => to.unwrap_or(all.max(now)),
            };
            if to < now {
                return Err(invalid(errors::level_back(now, to)));
            }
            let proposed_until = deadline.min(Instant::now() + RAISE_WAIT_MAX);
            if now < to && FeatureLevel::GUARDED_DATA <= to {
                for node in self.router.nodes().iter() {
                    self.announce(node.id, to, proposed_until).await.map_err(|why| {
                        invalid(
                            format!(
                                "node {} ({}) has not noted the new feature level: {why}",
                                node.id, node.name
                            )
                            .into(),
                        )
                    })?;
                }
            }
            done(self.router.change(MetaAction::RaiseFeatureLevel(to), proposed_until).await?)?;
            // After the deadline the level is still raised.
            let seen = self.router.until_catalog(deadline, |catalog| catalog.feature_level >= to).await;
            Ok(seen.map_or(to, |catalog| catalog.feature_level))
        })
    }

    /// Lets a node note a level that the cluster is about to reach.
    async fn announce(&self, node: NodeId, level: FeatureLevel, deadline: Instant) -> Result<(), String> {
        if node == self.router.id {
            return self.prepare(level);
        }
        let question = format!("{ANNOUNCEMENT}{level}").into_bytes().into();
        let request = AskRequest { group: RaftGroupId::META.0, question, wait_ms: 0, target: node.0 };
        let mut client =
            self.router.peers.client(node, Lane::Requests).map_err(|_| "it has no address".to_owned())?;
        let answer =
            timeout_at(deadline, client.ask(request)).await.map_err(|_| "it does not answer".to_owned())?;
        let answer = answer.map_err(|status| status.message().to_owned())?.into_inner();
        if answer.kind() == Kind::Answered { Ok(()) } else { Err(answer.reason) }
    }

    /// Answers a peer's question, if it announces a raise.
    pub(crate) fn answer_announcement(&self, question: &[u8]) -> Option<AskResponse> {
        let level =
            std::str::from_utf8(question.strip_prefix(ANNOUNCEMENT.as_bytes())?).ok()?.parse().ok()?;
        let (kind, reason) = match self.prepare(FeatureLevel(level)) {
            Ok(()) => (Kind::Answered, String::new()),
            Err(reason) => (Kind::Failed, reason),
        };
        Some(AskResponse { kind: kind as i32, reason, ..AskResponse::default() })
    }

    fn prepare(&self, level: FeatureLevel) -> Result<(), String> {
        if self.reads_up_to < level {
            return Err(format!("it reads up to feature level {}", self.reads_up_to));
        }
        self.announcements.fetch_add(1, Ordering::SeqCst);
        let noted = self.identity.note_durably(|identity| identity.note_level(level));
        noted.map_err(|error| format!("cannot write node.json: {error}"))
    }

    /// Takes back the note of a level that the cluster has not reached, so that the older version can start again.
    pub(super) async fn forget_failed_raises(self: Arc<Self>) {
        while !self.router.knows(self.reads_up_to) {
            let announcements = self.announcements.load(Ordering::SeqCst);
            if self.router.unless_stopped(sleep(RAISE_AWAITED)).await.is_none() {
                return;
            }
            if !self.identity.get().is_above(self.router.catalog.latest().feature_level) {
                continue;
            }
            // A cluster without broker groups is new, and raises its level without an announcement.
            let confirmed = self.router.unless_stopped(self.requests.catalog_for_deletion()).await;
            if matches!(confirmed, Some(Ok(confirmed)) if !confirmed.catalog.groups.is_empty()) {
                self.identity.note(|identity| {
                    if self.announcements.load(Ordering::SeqCst) == announcements {
                        identity.lower_to(self.router.catalog.latest().feature_level);
                    }
                });
            }
        }
    }

    /// The highest level that all nodes can read, or the reason why it cannot be `wanted`. `of_silent`: the level of nodes that do
    /// not answer, if it is known.
    async fn read_by_all(
        &self,
        wanted: Option<FeatureLevel>,
        of_silent: Option<FeatureLevel>,
    ) -> Result<FeatureLevel, String> {
        let status = self.reports.status().await;
        let mut all = self.reads_up_to;
        for node in &status.nodes {
            let (id, name) = (node.info.id, &node.info.name);
            let Some((_, program)) = status.programs.iter().find(|(of, _)| *of == id) else {
                if let Some(level) = of_silent {
                    all = all.min(level);
                    continue;
                }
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
    /// Returns whether the founding can go on. After `has_waited`, a node that does not answer counts with the level that the founders
    /// named at the founding. If an older version named none, the cluster stays at the first level.
    pub(super) async fn begin_at_newest_level(&self, has_waited: bool, deadline: Instant) -> bool {
        let now = self.router.catalog.latest().feature_level;
        if self.reads_up_to <= now {
            return true;
        }
        let of_silent = self.identity.get().founders_level.filter(|_| has_waited);
        let Ok(level) = self.read_by_all(None, of_silent).await else { return has_waited };
        if level <= now {
            return true;
        }
        let raised = self.router.change(MetaAction::RaiseFeatureLevel(level), deadline).await;
        raised.inspect_err(|error| tracing::debug!(%error, %level, "feature level not raised yet")).is_ok()
    }

    /// Stops the node when the cluster has reached a feature level that it cannot read.
    pub(super) async fn stop_if_outdated(self: Arc<Self>) {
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
