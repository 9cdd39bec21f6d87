//! Reports about tiered storage, and a comparison of the packs with the objects that are there.

pub(crate) mod gaps;

use std::collections::{BTreeSet, VecDeque};

use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::query::Query;
use machine::request::RequestError;
use machine::tier::{PackObject, TierGroup};
use tokio::time::{Instant, timeout_at};

use crate::limits::PACKS_LISTED_AT_ONCE;
use crate::reports::Reports;
use crate::requests::Requests;
use crate::routing::route::invalid;
use crate::routing::{Reply, Router};
use crate::tier::cache::TierCacheCounts;
use crate::tier::reader::{TierReader, object_prefix};
use crate::tier::store::{StoredObject, TierError};

/// Tiered storage, as the edge and operators see it.
#[derive(Clone, Copy)]
pub struct Tier<'a> {
    router: &'a Router,
    requests: &'a Requests,
    reports: &'a Reports,
}

/// The objects with a prefix, ascending by name.
struct Objects<'a> {
    tier: &'a TierReader,
    prefix: String,
    next: VecDeque<StoredObject>,
    after: Option<String>,
    is_over: bool,
}

impl<'a> Objects<'a> {
    fn new(tier: &'a TierReader, prefix: String) -> Objects<'a> {
        Objects { tier, prefix, next: VecDeque::new(), after: None, is_over: false }
    }

    /// The next object. It stays the next one until it is taken.
    async fn peek(&mut self, deadline: Instant) -> Result<Option<&StoredObject>, RequestError> {
        if self.next.is_empty() && !self.is_over {
            let store = &self.tier.options.store;
            let list = store.list(&self.prefix, self.after.as_deref(), PACKS_LISTED_AT_ONCE);
            let unknown = |reason: String| RequestError::Unknown { reason };
            let listed = timeout_at(deadline, list).await;
            let listed =
                listed.map_err(|_| unknown("the object store does not answer in time".to_owned()))?;
            let listed = listed.map_err(|error| unknown(error.to_string()))?;
            self.is_over = listed.len() < PACKS_LISTED_AT_ONCE;
            self.after = listed.last().map(|last| last.name.clone());
            self.next = listed.into();
        }
        Ok(self.next.front())
    }

    /// Takes the objects before `name`, or all of them.
    async fn before(
        &mut self,
        name: Option<&str>,
        deadline: Instant,
    ) -> Result<Vec<StoredObject>, RequestError> {
        let mut found = Vec::new();
        while self
            .peek(deadline)
            .await?
            .is_some_and(|object| name.is_none_or(|name| object.name.as_str() < name))
        {
            found.extend(self.next.pop_front());
        }
        Ok(found)
    }
}

impl<'a> Tier<'a> {
    /// The packs of a broker group, as its leader knows them. `None` if it has neither packs nor tiered topics.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if it had no leader until the deadline.
    #[inline(never)]
    pub fn status(self, group: RaftGroupId, deadline: Instant) -> Reply<'a, Option<TierGroup>> {
        Box::pin(async move {
            if !self.router.knows(FeatureLevel::TIER) {
                return Ok(None);
            }
            self.requests.ask::<Option<TierGroup>>(group, Query::Tier, deadline).await
        })
    }

    /// Compares the packs of a broker group with the objects in the store. Changes nothing.
    ///
    /// # Errors
    /// As [`Tier::status`], and if this node has no place for old messages, or the store does not answer.
    #[inline(never)]
    pub fn compare(self, group: RaftGroupId, deadline: Instant) -> Reply<'a, TierComparison> {
        Box::pin(async move {
            let found = self.reports.compare_packs(group, deadline).await?;
            if let (false, Some(tier), Some(cluster)) =
                (found.missing.is_empty(), &self.requests.tier, self.router.cluster_id.get())
            {
                // In a place that is not mounted, nothing is lost.
                let unknown = |error: TierError| RequestError::Unknown { reason: error.to_string() };
                if !tier.options.has_marker(cluster).await.map_err(unknown)? {
                    // A restored cluster writes no marker if all objects of its original are gone. The original's marker counts.
                    let writers: BTreeSet<String> = found
                        .missing
                        .iter()
                        .filter_map(|name| Some(name.split_once('/')?.0.to_owned()))
                        .collect();
                    for writer in writers {
                        if !tier.options.has_marker(writer).await.map_err(unknown)? {
                            return Err(unknown(tier.options.not_here()));
                        }
                    }
                }
            }
            Ok(found)
        })
    }

    /// Where old messages are, for people. `None`: this node has no place for them.
    pub fn place(self) -> Option<String> {
        self.requests.tier.as_ref().map(|tier| tier.options.place.clone())
    }

    /// The packs of the broker groups that this node leads. Asks no other node: for metrics.
    pub fn own(self) -> Vec<TierGroup> {
        self.requests.tier.as_ref().map(|tier| tier.all_reports()).unwrap_or_default()
    }

    /// What this node's cache has done. `None`: this node has no place for old messages.
    pub fn cache(self) -> Option<TierCacheCounts> {
        self.requests.tier.as_ref().map(|tier| tier.cache.counts())
    }
}

impl Reports {
    pub(crate) fn tier(&self) -> Tier<'_> {
        Tier { router: &self.router, requests: &self.requests, reports: self }
    }

    /// The comparison, wherever the objects are.
    pub(super) async fn compare_packs(
        &self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<TierComparison, RequestError> {
        self.router.needs(FeatureLevel::TIER)?;
        let Some(tier) = &self.requests.tier else { return Err(invalid(errors::tier_unreadable())) };
        let own = object_prefix(self.router.known_cluster_id(deadline).await?, group);
        let mut found = TierComparison::default();
        // Own packs and others can alternate. The own objects are listed once, or those of earlier packs would seem unknown.
        let (mut of_own, mut of_other) = (Objects::new(tier, own.clone()), Objects::new(tier, own.clone()));
        let query = |after| Query::Packs { after, max: PACKS_LISTED_AT_ONCE };
        let packs_after = |after| self.requests.ask::<Vec<PackObject>>(group, query(after), deadline);
        let mut after = 0;
        loop {
            let packs = packs_after(after).await?;
            for pack in &packs {
                let prefix = pack.name.get(..own.len()).unwrap_or_default();
                let is_own = prefix == own;
                if !is_own && of_other.prefix != prefix {
                    of_other = Objects::new(tier, prefix.to_owned());
                }
                let objects = if is_own { &mut of_own } else { &mut of_other };
                let others = objects.before(Some(&pack.name), deadline).await?;
                if is_own {
                    // Other objects of the original of a restored cluster do not matter.
                    found.unknown.extend(others);
                }
                let object = objects.peek(deadline).await?.filter(|object| object.name == pack.name);
                let is_intact = object.is_some_and(|object| object.bytes == pack.bytes);
                if object.is_some() {
                    objects.next.pop_front();
                }
                match (pack.is_stored, is_intact) {
                    (true, true) => found.intact += 1,
                    (true, false) => found.missing.push(pack.name.clone()),
                    (false, _) => {}
                }
                after = pack.number;
            }
            if packs.len() < PACKS_LISTED_AT_ONCE {
                break;
            }
        }
        // Later objects belong to packs that were begun meanwhile, or a copy of this cluster has written them.
        let mut later = of_own.before(None, deadline).await?;
        let begun = packs_after(after).await?;
        later.retain(|object| begun.iter().all(|pack| pack.name != object.name));
        found.unknown.extend(later);
        Ok(found)
    }
}

/// How the packs of a broker group and the objects compare. Nothing was changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierComparison {
    /// Packs whose objects are there, with the right length.
    pub intact: u64,
    /// Objects that messages need, and that are missing or have another length.
    pub missing: Vec<String>,
    /// Objects that no pack has. An upload that was interrupted can leave one for a day.
    pub unknown: Vec<StoredObject>,
}
