//! Finds a *cut*: the last committed entry of every Raft group at one moment.
//!
//! All leaders are asked for that entry, and when all have answered, again. If no answer has changed, each was true between the
//! two rounds. This depends on no clock. The leaders pause only so that it also succeeds under load.

use std::collections::BTreeMap;

use futures::future::join_all;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::query::Query;
use machine::request::RequestError;
use tokio::time::Instant;

use crate::group::Group;
use crate::limits::{CUT_PAUSE_MAX, CUT_ROUNDS_MAX};
use crate::requests::ask::{AskError, Source, failed};
use crate::requests::{Requests, Search};
use crate::routing::Reply;

impl<'a> Search<'a> {
    /// The index of the last committed entry of each Raft group, all at one moment during this call. Commands wait meanwhile.
    ///
    /// # Errors
    /// If the feature level is too low, or a Raft group had no leader until the deadline.
    #[inline(never)]
    pub fn cut(self, groups: &'a [RaftGroupId], deadline: Instant) -> Reply<'a, BTreeMap<RaftGroupId, u64>> {
        Box::pin(async move {
            self.router.needs(FeatureLevel::BACKUP_CUT)?;
            // No leader pauses while another one is missing.
            self.requests.ask_each(groups, Query::Resume, deadline).await?;
            let ends = self.requests.ends_at_rest(groups, deadline).await;
            // A pause also ends by itself.
            let _ = self.requests.ask_each(groups, Query::Resume, Instant::now() + CUT_PAUSE_MAX).await;
            Ok(groups.iter().copied().zip(ends?).collect())
        })
    }
}

impl Requests {
    async fn ends_at_rest(
        &self,
        groups: &[RaftGroupId],
        deadline: Instant,
    ) -> Result<Vec<u64>, RequestError> {
        let mut before = None;
        for _ in 0..CUT_ROUNDS_MAX {
            let ends = self.ask_each(groups, Query::Pause, deadline).await?;
            if before.as_ref() == Some(&ends) {
                return Ok(ends);
            }
            before = Some(ends);
        }
        Err(RequestError::Unknown { reason: "the leaders answer too slowly to pause together".to_owned() })
    }

    async fn ask_each(
        &self,
        groups: &[RaftGroupId],
        query: Query,
        deadline: Instant,
    ) -> Result<Vec<u64>, RequestError> {
        let asked: Vec<_> = groups.iter().map(|group| self.ask(*group, query.clone(), deadline)).collect();
        join_all(asked).await.into_iter().collect()
    }

    /// Answers [`Query::Pause`].
    pub(super) async fn pause_here(&self, group: &Group, wait_until: Instant) -> Result<u64, AskError> {
        let term = self.until_serving(group, Source::Leader, wait_until).await?;
        let last = group.pause(Instant::now() + CUT_PAUSE_MAX).await;
        let last = last.ok_or_else(|| failed("the leader does not commit its last entries in time"))?;
        self.confirmed(group, term, last).await
    }
}
