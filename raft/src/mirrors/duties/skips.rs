//! Lets a copy keep the messages that a first read has skipped at the source: see [`machine::rules::keeping::skipped`].
//!
//! A cursor without its note would end these messages. So the note is written before the first cursor of its topic. It is removed
//! only when the source keeps no skipped messages, and no cursor here is ahead of the source.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::mirrors::{Mirror, matches};
use machine::names::{ConsumerGroupId, QueueKey, TopicId};
use machine::query::CursorPlace;
use machine::rules::keeping::{SkipNote, has_skipped, skip_start};
use tokio::time::Instant;

use super::cursors::{Queues, WAIT_MAX};
use super::source::{MirrorClient, SourceProgress};
use super::{guard, queues_of, sentence};
use crate::duties::Duties;
use crate::limits::MIRROR_CURSOR_QUEUES;

/// Pairs of a consumer group and a copy.
pub(super) type Notes = BTreeSet<(ConsumerGroupId, TopicId)>;

impl Queues<'_> {
    /// The notes of the source that are missing here. The decision of an operator here stays.
    pub fn new_skips(&self, progress: &SourceProgress) -> Notes {
        if self.catalog.feature_level < FeatureLevel::LASTING_KEEPING {
            return Notes::new();
        }
        let new = progress.skips.iter().filter_map(|(group, topic)| {
            let (group, topic) = (self.catalog.consumers.get(group)?, self.catalog.topics.get(topic)?);
            (!group.skips.contains_key(&topic.id)).then_some((group.id, topic.id))
        });
        new.collect()
    }

    /// Writes notes of the source.
    pub async fn note_skips(&self, skips: Notes) -> Result<(), String> {
        for pair in skips {
            note(self.duties, pair, SkipNote::Read(true)).await?;
        }
        Ok(())
    }

    /// The present starts of the cursors that have skipped messages. An earlier start would end those messages, because the cursor
    /// can stay where it is.
    pub async fn starts_after_skips(
        &self,
        progress: &SourceProgress,
    ) -> Result<BTreeMap<(ConsumerGroupId, QueueKey), u64>, String> {
        let named: BTreeSet<_> = progress.starts.iter().map(|start| (&start.group, &start.topic)).collect();
        let mut starts = BTreeMap::new();
        for (group, topic) in named {
            let found = self.catalog.consumers.get(group).zip(self.catalog.topics.get(topic));
            let Some((group, topic)) = found.filter(|(group, topic)| has_skipped(group, topic.id)) else {
                continue;
            };
            let places = self.cursors_here(vec![group.id]).await?;
            let queues: Vec<_> = places.iter().map(|it| it.queue).filter(|it| it.topic == topic.id).collect();
            let reader = (group.id, skip_start(group, topic.id));
            let asked =
                self.duties.mirrors().starts(reader, self.group, queues.clone(), Instant::now() + WAIT_MAX);
            let offsets = asked.await.map_err(sentence)?;
            starts.extend(queues.into_iter().map(|queue| (group.id, queue)).zip(offsets));
        }
        Ok(starts)
    }

    /// Removes those from `ended` whose messages must stay in these queues. Returns the subscriptions that the source has in them.
    async fn retain_ended(&self, ended: &mut Notes) -> Result<Notes, String> {
        let consumers: BTreeSet<_> = ended.iter().map(|(consumer, _)| *consumer).collect();
        // These come first, so a cursor that follows the source is not ahead of its answer.
        let here = self.cursors_here(consumers.into_iter().collect()).await?;
        let progress = self.read(&[]).await?;
        let refused = self.refused(&progress);
        ended.retain(|(_, topic)| !progress.is_partial && !refused.contains(topic));
        for (group, topic) in &progress.skips {
            if let Some((group, topic)) =
                self.catalog.consumers.get(group).zip(self.catalog.topics.get(topic))
            {
                ended.remove(&(group.id, topic.id));
            }
        }
        let there: BTreeMap<_, _> =
            self.here(&progress.cursors).map(|(it, _)| ((it.consumer, it.queue), acked_below(&it))).collect();
        for place in here {
            if there.get(&(place.consumer, place.queue)).is_none_or(|there| *there < acked_below(&place)) {
                ended.remove(&(place.consumer, place.queue.topic));
            }
        }
        Ok(there.into_keys().map(|(consumer, queue)| (consumer, queue.topic)).collect())
    }
}

/// Removes a skip note once the source no longer keeps the skipped messages. Without notes, this does not call the source.
pub(super) async fn follow_decisions(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    client: &dyn MirrorClient,
) -> Result<(), String> {
    let mut ended = Notes::new();
    for group in catalog.consumers.values().filter(|it| matches(&mirror.link.groups, &it.name)) {
        ended.extend(group.skips.keys().filter(|it| has_skipped(group, **it)).map(|it| (group.id, *it)));
    }
    let topics: BTreeSet<_> = ended.iter().map(|(_, topic)| *topic).collect();
    if topics.is_empty() {
        return Ok(());
    }
    let mut subscribed = Notes::new();
    for group in &catalog.groups {
        let mut all = queues_of(catalog, mirror, *group);
        all.retain(|(key, _)| topics.contains(&key.topic));
        for queues in all.chunks(MIRROR_CURSOR_QUEUES) {
            let queues = Queues { duties, catalog, mirror, client, group: *group, queues };
            subscribed.append(&mut queues.retain_ended(&mut ended).await?);
        }
    }
    // Without a subscription the source has decided nothing, and the note can be that of a read here.
    ended.retain(|pair| subscribed.contains(pair));
    // A decision ends messages in all queues of its topic, so the source must continue each of them.
    let decided: BTreeSet<_> = ended.iter().map(|(_, topic)| *topic).collect();
    let withheld = guard::withheld_in(duties, client, catalog, mirror, &decided).await?;
    ended.retain(|(_, topic)| withheld.keys().all(|key| key.topic != *topic));
    for pair in ended {
        note(duties, pair, SkipNote::Unsubscribed).await?;
    }
    Ok(())
}

async fn note(
    duties: &Duties,
    (consumer, topic): (ConsumerGroupId, TopicId),
    note: SkipNote,
) -> Result<(), String> {
    let deadline = Instant::now() + WAIT_MAX;
    duties.requests.offsets().note_skip((consumer, topic, note), deadline).await.map_err(sentence)
}

/// The first unfinished offset of a cursor.
pub(super) fn acked_below(place: &CursorPlace) -> u64 {
    place.unacked.first().map_or(place.next, |first| place.next.min(*first))
}
