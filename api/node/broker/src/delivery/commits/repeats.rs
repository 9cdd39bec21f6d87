//! Commits that repeat the last written offset. A late commit through another node may have moved the cursor back, so a repeat is
//! compared with the cursor, and written if the cursor is behind it. A repeat never moves a cursor back: its client may have lost the
//! queue to one that has read further.
//!
//! A check can wait for a leader. So it runs beside the writes, and each broker group has its own share of the checks that run at once.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, join_all};
use futures::stream::{self, StreamExt};
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::request::RequestError;
use tokio::time::{Instant, timeout};

use super::{Commit, Commits, Key, holder_of};
use crate::Broker;
use crate::limits::{COMMIT_INTERVAL, COMMITS_AT_ONCE};

impl Commit {
    fn is_unchecked_repeat(&self) -> bool {
        self.needs_check && !self.waits()
    }
}

impl Commits {
    /// Marks the one-way commit that was just noted. `level` is that of its arrival: below level 12 the state machine does not date
    /// resets, so it could not reject this commit after one, not even when the level has been raised.
    pub(crate) fn ask_for_check(&self, key: &Key, level: FeatureLevel) {
        if level >= FeatureLevel::PULL_SUBSCRIPTIONS
            && let Some(commit) = self.lock().get_mut(key)
        {
            commit.needs_check = true;
            self.repeated.notify_one();
        }
    }

    /// Checks each repeat when it arrives, and again until its broker group answers. The writer of [`Commits::run`] does the rest.
    pub(super) async fn watch_repeats(&self, broker: &Broker) {
        loop {
            let _ = timeout(COMMIT_INTERVAL, self.repeated.notified()).await;
            join_all(self.checks(broker, None, Instant::now() + COMMIT_INTERVAL)).await;
        }
    }

    /// Checks the repeat of one queue. A rebalance asks for each of its queues, so this must not read the commits of the others.
    pub(super) async fn check_queue(&self, broker: &Broker, key: &Key, deadline: Instant) {
        let Some(commit) = self.lock().get(key).copied().filter(Commit::is_unchecked_repeat) else { return };
        let catalog = broker.node.catalog();
        self.check(broker, &catalog, key, commit, deadline).await;
    }

    /// One future for each broker group with repeats of the consumer group `of`, or of all. It returns whether a repeat now waits to be
    /// written.
    pub(super) fn checks<'a>(
        &'a self,
        broker: &'a Broker,
        of: Option<&str>,
        deadline: Instant,
    ) -> Vec<BoxFuture<'a, bool>> {
        let catalog = broker.node.catalog();
        let mut by_broker_group: BTreeMap<Option<RaftGroupId>, Vec<BoxFuture<'a, bool>>> = BTreeMap::new();
        for (key, commit) in self.lock().iter() {
            if commit.is_unchecked_repeat() && of.is_none_or(|of| of == key.0) {
                let (holder, catalog, key, commit) =
                    (holder_of(&catalog, key), catalog.clone(), key.clone(), *commit);
                let check = async move { self.check(broker, &catalog, &key, commit, deadline).await };
                by_broker_group.entry(holder).or_default().push(Box::pin(check));
            }
        }
        let run = |checks: Vec<BoxFuture<'a, bool>>| -> BoxFuture<'a, bool> {
            Box::pin(
                stream::iter(checks)
                    .buffer_unordered(COMMITS_AT_ONCE)
                    .fold(false, |any, one| std::future::ready(any | one)),
            )
        };
        by_broker_group.into_values().map(run).collect()
    }

    async fn check(
        &self,
        broker: &Broker,
        catalog: &Catalog,
        key: &Key,
        commit: Commit,
        deadline: Instant,
    ) -> bool {
        let mut is_behind = false;
        if let Some((group, topic)) = commit.find(catalog, key) {
            match broker.node.offsets().cursor(topic, key.2, Some(group.id), deadline).await {
                Ok(place) => is_behind = place.state.next < commit.offset && commit.offset <= place.state.end,
                Err(RequestError::Rejected(_)) => {}
                // The client may have stopped, and would not repeat the commit again.
                Err(_) => return false,
            }
        }
        if let Some(latest) = self.lock().get_mut(key).filter(|it| it.offset == commit.offset) {
            // The mark stays until now, so that a handover during this check makes a check of its own.
            latest.needs_check &= latest.at != commit.at;
            if is_behind {
                latest.written = None;
                self.hurry.notify_one();
            }
        }
        is_behind
    }
}
