//! Reports about tiered storage, and a comparison of the packs with the objects that are there.

use std::collections::VecDeque;

use machine::PackHead;
use machine::features::FeatureLevel;
use machine::names::{NodeId, RaftGroupId};
use machine::query::{Answer, Query};
use machine::request::RequestError;
use machine::tier::{PackObject, TierFault, TierGroup, TierTopic};
use store::position::LogPosition;
use store::tables::packs::PackState;
use tokio::time::{Instant, timeout_at};

use crate::clock;
use crate::group::Group;
use crate::limits::PACKS_LISTED_AT_ONCE;
use crate::node::{NodeInner, StoredObject, TierComparison};
use crate::requests::ask::{NO_PLACE, Source};
use crate::routing::route::invalid;
use crate::tier::reader::{TierReader, object_name, object_prefix};
use crate::tier::store::TierError;

/// The packs of a broker group, without the state of the uploads. `None` if there are neither packs nor tiered topics.
pub(crate) fn packs_of(group: &Group, node: NodeId) -> Option<TierGroup> {
    let end = group.store.log().pointers().next_position;
    let replica = group.replica();
    let machine = replica.broker();
    let behind = |covered: LogPosition| end.0.saturating_sub(covered.0);
    let topics = machine.tiered_topics().iter().map(|(topic, it)| TierTopic {
        topic: *topic,
        objects: it.objects,
        bytes: it.bytes,
        behind_bytes: behind(it.covered),
    });
    let topics: Vec<TierTopic> = topics.collect();
    let (objects, bytes) = machine.stored_packs();
    let ending = machine.other_packs().iter().filter(|pack| pack.state.has_ended()).count() as u64;
    let behind_bytes = topics.iter().map(|topic| topic.behind_bytes).max().unwrap_or(0);
    (!topics.is_empty() || objects + ending > 0).then_some(TierGroup {
        group: group.id,
        node,
        objects,
        bytes,
        ending,
        behind_bytes,
        waiting_since_ms: None,
        overdue_ms: 0,
        uploaded_ms: None,
        fault: None,
        shared_notice: None,
        topics,
    })
}

/// A pack and the name of its object.
pub(crate) fn pack_object(group: RaftGroupId, pack: &PackHead) -> PackObject {
    PackObject {
        number: pack.number,
        name: object_name(pack.cluster, group, pack.number),
        bytes: pack.length,
        is_stored: pack.state == PackState::Stored,
    }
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

impl NodeInner {
    /// The state of tiered storage in a broker group that this node leads.
    pub(crate) fn tier_report(&self, group: &Group) -> Option<TierGroup> {
        match &self.tier {
            Some(tier) => tier.report_of(group.id),
            None => {
                let fault = TierFault { since_ms: clock::now_ms(), text: NO_PLACE.to_owned() };
                Some(TierGroup { fault: Some(fault), ..packs_of(group, self.id)? })
            }
        }
    }

    /// See [`crate::node::Tier::status`].
    pub(crate) async fn tier_status(&self, deadline: Instant) -> Result<Vec<TierGroup>, RequestError> {
        let mut found = Vec::new();
        if !self.knows(FeatureLevel::TIER) {
            return Ok(found);
        }
        for group in self.all_groups() {
            if group == RaftGroupId::META {
                continue;
            }
            match self.ask(group, Query::Tier, Source::Leader, deadline, deadline).await?.0 {
                Answer::Tier(report) => found.extend(report),
                other => return Err(unexpected_answer(&other)),
            }
        }
        Ok(found)
    }

    /// See [`crate::node::Tier::compare`].
    pub(crate) async fn compare_tier(
        &self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<TierComparison, RequestError> {
        let found = self.compare_packs(group, deadline).await?;
        if let (false, Some(tier), Some(cluster)) =
            (found.missing.is_empty(), &self.tier, self.cluster_id.get())
        {
            // In a place that is not mounted, nothing is lost.
            let unknown = |error: TierError| RequestError::Unknown { reason: error.to_string() };
            if !tier.options.has_marker(cluster).await.map_err(unknown)? {
                return Err(unknown(tier.options.not_here()));
            }
        }
        Ok(found)
    }

    /// The comparison, wherever the objects are.
    pub(crate) async fn compare_packs(
        &self,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<TierComparison, RequestError> {
        self.needs(FeatureLevel::TIER)?;
        let Some(tier) = &self.tier else { return Err(invalid(NO_PLACE.to_owned())) };
        let own = object_prefix(self.known_cluster_id(deadline).await?, group);
        let mut found = TierComparison::default();
        // Own packs and others can alternate. The own objects are listed once, or those of earlier packs would seem unknown.
        let (mut of_own, mut of_other) = (Objects::new(tier, own.clone()), Objects::new(tier, own.clone()));
        let mut after = 0;
        loop {
            let packs = self.packs_after(group, after, deadline).await?;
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
        let begun = self.packs_after(group, after, deadline).await?;
        later.retain(|object| begun.iter().all(|pack| pack.name != object.name));
        found.unknown.extend(later);
        Ok(found)
    }

    /// The next packs of a broker group after a number, as its leader knows them.
    async fn packs_after(
        &self,
        group: RaftGroupId,
        after: u64,
        deadline: Instant,
    ) -> Result<Vec<PackObject>, RequestError> {
        let query = Query::Packs { after, max: PACKS_LISTED_AT_ONCE };
        match self.ask(group, query, Source::Leader, deadline, deadline).await?.0 {
            Answer::Packs(packs) => Ok(packs),
            other => Err(unexpected_answer(&other)),
        }
    }
}

fn unexpected_answer(answer: &Answer) -> RequestError {
    RequestError::Unknown { reason: format!("expected the state of tiered storage, got {answer:?}") }
}
