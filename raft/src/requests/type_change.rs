//! Changes the type of a topic to or from lite, behind the fences of `raft/machine/src/lite/fence.rs`. If a change is interrupted,
//! `duties/type_fences.rs` opens the topic again.

use machine::MetaAction;
use machine::catalog::{DEAD_LETTERS_PREFIX, Topic, TopicType};
use machine::command::{FenceStep, TypeFence, encode_fence_type};
use machine::features::FeatureLevel;
use machine::handover::{DeadLetterCount, HandoverQuery};
use machine::names::{RaftGroupId, TopicId};
use machine::query::Query;
use machine::request::{Rejection, RequestError};
use machine::rules::names;
use machine::settings::TopicSettings;
use tokio::time::Instant;

use crate::limits::MIRROR_CURSOR_QUEUES;
use crate::requests::Topics;
use crate::routing::route::invalid;

impl Topics<'_> {
    /// Changes a topic of a confirmed catalog, unless consumers would not get one of its messages afterwards.
    pub(super) async fn change_type(
        self,
        topic: &Topic,
        kind: TopicType,
        queues: Option<u32>,
        settings: TopicSettings,
        deadline: Instant,
    ) -> Result<Topic, RequestError> {
        // Consumer groups put their dead letters and retries into ordinary queues.
        if names::owner(&topic.name).is_some() {
            return Err(invalid(errors::lite_type_stays(&topic.name)));
        }
        self.router.needs(FeatureLevel::TYPE_FENCES)?;
        // A topic in use must not refuse sends for a change that cannot succeed.
        self.find_empty(topic, FenceStep::Check, deadline).await?;
        let closed = (topic.id, topic.revision);
        let change = MetaAction::ChangeType { name: topic.name.clone(), kind, queues, settings, closed };
        let changed = match self.find_empty(topic, FenceStep::Close, deadline).await {
            Ok(()) => self.change_topic(change, deadline).await,
            Err(error) => Err(error),
        };
        if let Err(error) = self.open_fences(closed, topic.groups(), deadline).await {
            tracing::warn!(topic = topic.name, %error, "a broker group will open the topic later");
        }
        changed
    }

    /// Ends the change that began at this revision of a topic, whether it has succeeded or not. These broker groups then take the
    /// messages of the topic's type. Any node may do that at any time.
    pub(crate) async fn open_fences(
        self,
        (topic, revision): (TopicId, u64),
        groups: Vec<RaftGroupId>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let topic = self.change_topic(MetaAction::EndTypeChange { topic, revision }, deadline).await?;
        let open = encode_fence_type(TypeFence::of(&topic, FenceStep::Open));
        self.router.submit_to_each(groups, open, deadline).await
    }

    /// Takes a step in all broker groups of a topic. Fails if the topic has messages or open dead letters.
    async fn find_empty(self, topic: &Topic, step: FenceStep, deadline: Instant) -> Result<(), RequestError> {
        let command = encode_fence_type(TypeFence::of(topic, step));
        let is_empty = match self.router.submit_to_each(topic.groups(), command, deadline).await {
            // A closed topic gets no new dead letters, and none returns to it. So this answer lasts.
            Ok(()) => !self.has_dead_letters(topic, deadline).await?,
            Err(RequestError::Rejected(Rejection::Invalid(_))) => false,
            Err(error) => return Err(error),
        };
        is_empty.then_some(()).ok_or_else(|| invalid(errors::lite_type_stays(&topic.name)))
    }

    async fn has_dead_letters(self, topic: &Topic, deadline: Instant) -> Result<bool, RequestError> {
        let catalog = self.requests.confirmed_catalog(deadline).await?.catalog;
        for group in catalog.groups.iter().copied() {
            let queues: Vec<_> = catalog
                .topics
                .values()
                .filter(|letters| letters.name.starts_with(DEAD_LETTERS_PREFIX))
                .flat_map(|letters| letters.queues_of(group))
                .collect();
            for some in queues.chunks(MIRROR_CURSOR_QUEUES) {
                let query = Query::Handover(HandoverQuery::DeadLetters(some.to_vec()));
                let counts = self.requests.ask::<Vec<DeadLetterCount>>(group, query, deadline).await?;
                if counts.iter().any(|letters| letters.from == Some(topic.id)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
