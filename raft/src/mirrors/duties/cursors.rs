//! Copies the progress of consumer groups: their cursors, the deletions of cursors, and their starts. Offsets are equal here and at
//! the source, so they need no translation.
//!
//! The starts keep the rule of [`Catalog::start_of`] true: never later than at the source. A namesake that does not follow the source
//! never starts later than its own start, either. A mirror stores offsets only in its own copies: for other topics, see
//! [`machine::handover::FormerStarts`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use machine::catalog::{Catalog, ConsumerGroup, StartFrom};
use machine::command::{
    encode_mirror_cursor, encode_mirror_lapsed, encode_mirror_no_cursor, encode_mirror_start,
};
use machine::features::FeatureLevel;
use machine::handover::{Cause, HandoverQuery, LeftBehind, NO_COPIED_START};
use machine::mirrors::{Mirror, QueueHistory, matches};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::{CursorPlace, Query};
use machine::rules::keeping::{Reader, has_skipped};
use tokio::time::{Instant, sleep};

use super::guard::{self, Withheld};
use super::pull::active;
use super::settings::was_equal;
use super::skips::acked_below;
use super::source::{MirrorClient, SourceCursor, SourceProgress, SourceQueue};
use super::{queues_of, sentence};
use crate::clock;
use crate::duties::Duties;
use crate::group::Group;
use crate::limits::{MIRROR_CURSOR_QUEUES, MIRROR_UNACKED_CUT};
use crate::routing::submit::done;

/// How often the cursors are copied.
const COPY_EVERY: Duration = Duration::from_secs(10);
/// Timeout of the commands.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(10);

/// The progress as it was last copied.
#[derive(Default)]
pub(super) struct Copied {
    /// `None`: the source has no cursor.
    cursors: BTreeMap<(ConsumerGroupId, QueueKey), Option<CursorPlace>>,
    /// The start of the consumer group at that time, whether it followed the source, and the offset.
    starts: BTreeMap<(ConsumerGroupId, QueueKey), (StartFrom, bool, u64)>,
    /// See [`SourceProgress::lapsed`].
    lapsed: BTreeMap<QueueKey, u64>,
}

/// A queue whose progress must wait for a comparison.
pub(super) struct Postponed {
    pub topic: String,
    pub why: String,
}

/// At most [`MIRROR_CURSOR_QUEUES`] queues of a mirror's copies in one broker group.
pub(super) struct Queues<'a> {
    pub duties: &'a Duties,
    pub catalog: &'a Catalog,
    pub mirror: &'a Mirror,
    pub client: &'a dyn MirrorClient,
    pub group: RaftGroupId,
    pub queues: &'a [(QueueKey, SourceQueue)],
}

/// Copies the progress of a mirror's consumer groups, again and again.
pub(super) async fn follow(duties: &Duties, group: &Group, name: &str, client: &dyn MirrorClient) {
    let mut copied = Copied::default();
    let mut level = FeatureLevel::FIRST;
    loop {
        let catalog = active(duties, group, name);
        if let Some(catalog) = &catalog
            && let Some(mirror) = catalog.mirrors.get(name)
        {
            // A higher level stores more of a cursor.
            if std::mem::replace(&mut level, catalog.feature_level) != catalog.feature_level {
                copied = Copied::default();
            }
            copied.cursors.retain(|(consumer, queue), place| {
                group.replica().broker().has_reached(*consumer, *queue, place.as_ref())
            });
            let mut reason = None;
            for queues in queues_of(catalog, mirror, group.id).chunks(MIRROR_CURSOR_QUEUES) {
                let queues = Queues { duties, catalog, mirror, client, group: group.id, queues };
                match queues.copy(&mut copied).await {
                    // The other queues need not wait for a postponed one.
                    Ok((_, postponed)) => reason = reason.or(postponed.into_iter().next().map(|it| it.why)),
                    Err(why) => {
                        reason = Some(why);
                        break;
                    }
                }
            }
            let error = reason.map(|why| format!("the progress of consumer groups is not copied: {why}"));
            duties.mirrors.set_cursor_error(name, group.id, error);
        }
        sleep(COPY_EVERY).await;
    }
}

impl Queues<'_> {
    /// Copies the progress once, as far as it is not in `copied`. Returns it, with the queues that must wait.
    pub async fn copy(&self, copied: &mut Copied) -> Result<(SourceProgress, Vec<Postponed>), String> {
        let is_whole = self.catalog.feature_level >= FeatureLevel::HANDOVER;
        // A stopped copy holds back the settings of consumer groups, so they do not show that a start has changed at the source.
        let is_held = self
            .mirror
            .copies
            .values()
            .any(|it| it.is_written() && it.histories.contains(&QueueHistory::LOST));
        let is_copied = |group: &ConsumerGroup, queue| {
            let now = (group.start, was_equal(self.mirror, group));
            let before = copied.starts.get(&(group.id, queue)).filter(|it| it.2 != NO_COPIED_START);
            !is_held && before.is_some_and(|(start, follows, _)| (*start, *follows) == now)
        };
        let starts_of = if is_whole { self.without_start(is_copied) } else { Vec::new() };
        let progress = self.read(&starts_of).await?;
        Box::pin(self.note_lapsed(&progress, &mut copied.lapsed)).await?;
        let (mut commands, mut new) = (Vec::new(), Copied::default());
        let floors = self.starts_after_skips(&progress).await?;
        let own = if is_whole { self.own_starts(&progress).await? } else { BTreeMap::new() };
        let future = self.future_starts(&starts_of, &progress);
        for start in progress.starts.iter().chain(&future).filter(|_| is_whole) {
            let Some((place, _)) = place_here(self.catalog, start) else { continue };
            let key = (place.consumer, place.queue);
            let group = &self.catalog.consumers[&start.group];
            let offset = own.get(&key).map_or(place.next, |own| place.next.min(*own));
            let value = (group.start, was_equal(self.mirror, group), offset);
            if copied.starts.get(&key) != Some(&value) && floors.get(&key).is_none_or(|it| *it <= offset) {
                let for_ms = self.catalog.copied_for_ms(group);
                commands.push((key.1, encode_mirror_start(place.consumer, place.queue, offset, for_ms)));
                new.starts.insert(key, value);
            }
        }
        for (place, fifo) in self.here(&progress.cursors) {
            let key = (place.consumer, place.queue);
            if copied.cursors.get(&key).and_then(Option::as_ref) != Some(&place) {
                commands.push((key.1, encode_mirror_cursor(&place, fifo, self.catalog.feature_level)));
                new.cursors.insert(key, Some(place));
            }
        }
        for key in self.only_here(&progress).await? {
            if is_whole && copied.cursors.get(&key) != Some(&None) {
                commands.push((key.1, encode_mirror_no_cursor(key.0, key.1)));
                new.cursors.insert(key, None);
            }
        }
        Box::pin(self.mark_copies(&new)).await?;
        let withheld = Box::pin(self.apply(&progress, commands)).await?;
        let mut limits = BTreeMap::new();
        for (key, (start, _, offset)) in &new.starts {
            if withheld.contains_key(&key.1) && *start != StartFrom::First {
                limits.insert(*key, *offset);
            }
        }
        Box::pin(self.lower_starts(limits)).await?;
        copied.cursors.extend(new.cursors.into_iter().filter(|(key, _)| !withheld.contains_key(&key.1)));
        copied.starts.extend(new.starts.into_iter().filter(|(key, _)| !withheld.contains_key(&key.1)));
        let postponed = self.queues.iter().filter_map(|(key, queue)| match withheld.get(key)? {
            Withheld::Stopped => None,
            Withheld::Postponed(why) => Some(Postponed { topic: queue.topic.clone(), why: why.clone() }),
        });
        Ok((progress, postponed.collect()))
    }

    /// Ends the business keys of the messages that have lapsed at the source. This must precede the cursors and starts that pass those
    /// messages. It ends no message, so it needs no comparison with the source.
    async fn note_lapsed(
        &self,
        progress: &SourceProgress,
        noted: &mut BTreeMap<QueueKey, u64>,
    ) -> Result<(), String> {
        let below = |(key, source): &(QueueKey, SourceQueue)| {
            let below = *progress.lapsed.get(&(source.topic.clone(), source.queue))?;
            (noted.get(key) != Some(&below)).then_some((*key, below))
        };
        let new: Vec<_> = self.with_keys().filter_map(below).collect();
        self.submit(new.iter().map(|(queue, below)| encode_mirror_lapsed(*queue, *below)).collect()).await?;
        noted.extend(new);
        Ok(())
    }

    /// The queues that need [`SourceProgress::lapsed`].
    fn with_keys(&self) -> impl Iterator<Item = &(QueueKey, SourceQueue)> {
        self.queues.iter().filter(|(_, source)| {
            // An operator can turn the property of a copy off, and on again after the promotion.
            let there = self.mirror.followed.topics.get(&source.topic).map(|it| &it.copying);
            let mut settings = there.into_iter().chain([&self.catalog.topics[&source.topic].settings]);
            self.catalog.feature_level >= FeatureLevel::KEY_LIVES
                && settings.any(|it| it.dedup_property.is_some())
        })
    }

    /// A broker group ignores the cursors of a topic until it knows that the topic is a copy. A subscription to an empty topic must
    /// be copied too, because it keeps later messages. Its cursors are at offset 0.
    async fn mark_copies(&self, new: &Copied) -> Result<(), String> {
        let unread = new.cursors.values().flatten().filter(|place| place.next == 0);
        let ids: BTreeSet<TopicId> = unread.map(|place| place.queue.topic).collect();
        let (deadline, mut each) = (Instant::now() + WAIT_MAX, Vec::new());
        for topic in self.catalog.topics.values().filter(|topic| ids.contains(&topic.id)) {
            each.push(self.duties.requests.offsets().mark_copy(topic, vec![self.group], deadline));
        }
        join_all(each).await.into_iter().try_for_each(|marked| marked.map_err(sentence))
    }

    /// Writes the new skip notes, and the commands for the queues that the source continues. Returns the other queues. The guard
    /// withholds only facts that can end messages, so those queues still get their notes and their subscribers.
    async fn apply(
        &self,
        progress: &SourceProgress,
        mut commands: Vec<(QueueKey, Bytes)>,
    ) -> Result<BTreeMap<QueueKey, Withheld>, String> {
        self.note_skips(self.new_skips(progress)).await?;
        let keys: BTreeSet<QueueKey> = commands.iter().map(|(key, _)| *key).collect();
        let mut changing = self.queues.to_vec();
        changing.retain(|(key, _)| keys.contains(key));
        let withheld = guard::withheld(self.duties, self.client, self.mirror, self.group, &changing).await?;
        commands.retain(|(key, _)| !withheld.contains_key(key));
        commands.extend(self.first_cursors(progress, &withheld).await?);
        self.submit(commands.into_iter().map(|(_, command)| command).collect()).await?;
        Ok(withheld)
    }

    /// Lets each consumer group of [`Mirror::starts_early`] start at the first message of these queues, where it has neither a
    /// cursor nor a copied start. This preserves the result of [`Catalog::start_of`] beyond a promotion.
    pub async fn start_early(&self, queues: Vec<QueueKey>) -> Result<(), String> {
        let mut limits = BTreeMap::new();
        for group in self.catalog.consumers.values().filter(|group| self.mirror.starts_early(group)) {
            limits.extend(queues.iter().map(|queue| ((group.id, *queue), u64::MAX)));
        }
        self.lower_starts(limits).await
    }

    /// Stores the present start of each consumer group without a cursor, or its limit if that is lower. No start moves forward, so
    /// this ends no messages, and needs no comparison with the source.
    async fn lower_starts(
        &self,
        mut limits: BTreeMap<(ConsumerGroupId, QueueKey), u64>,
    ) -> Result<(), String> {
        let consumers: BTreeSet<_> = limits.keys().map(|(consumer, _)| *consumer).collect();
        for place in self.cursors_here(consumers.iter().copied().collect()).await? {
            limits.remove(&(place.consumer, place.queue));
        }
        let (mut at_end, mut at_start, mut for_ms) = (Vec::new(), Vec::new(), BTreeMap::new());
        for group in self.catalog.consumers.values().filter(|it| consumers.contains(&it.id)) {
            for_ms.insert(group.id, self.catalog.copied_for_ms(group));
            for (queue, source) in self.queues {
                if limits.contains_key(&(group.id, *queue)) {
                    let start = self.catalog.start_of(group, &self.catalog.topics[&source.topic]);
                    at_end.push(((group.id, StartFrom::Last), *queue));
                    at_start.push(((group.id, start), *queue));
                }
            }
        }
        // A copied start limits the answers to both questions. It grows with its queue, so the end is asked for first.
        let latest = self.starts_here(at_end).await?;
        let mut commands = Vec::new();
        for (key, present) in self.starts_here(at_start).await? {
            let offset = present.min(limits[&key]);
            if latest.get(&key).is_some_and(|latest| offset < *latest) {
                commands.push(encode_mirror_start(key.0, key.1, offset, for_ms[&key.0]));
            }
        }
        self.submit(commands).await
    }

    /// The followed starts that were `asked` for, and have no offset because they lie in the future. An offset in this cluster is then
    /// that of a deleted consumer group. It is deleted, unless it names skipped messages that the copy keeps.
    fn future_starts(&self, asked: &[String], progress: &SourceProgress) -> Vec<SourceCursor> {
        let mut found = Vec::new();
        if progress.is_partial || self.catalog.feature_level < FeatureLevel::BOUND_STARTS {
            return found;
        }
        let named: BTreeSet<_> = progress.starts.iter().map(|start| (&start.group, &start.topic)).collect();
        let groups = progress.exact.iter().filter(|name| asked.contains(name));
        let groups = groups.filter_map(|name| self.catalog.consumers.get(name));
        for group in groups.filter(|it| it.start.is_after(clock::now_ms()) && was_equal(self.mirror, it)) {
            for (queue, source) in self.queues.iter().filter(|it| !progress.refused.contains_key(&it.1.topic))
            {
                if !named.contains(&(&group.name, &source.topic)) && !has_skipped(group, queue.topic) {
                    found.push(SourceCursor {
                        group: group.name.clone(),
                        topic: source.topic.clone(),
                        queue: queue.number,
                        next: NO_COPIED_START,
                        unacked: Vec::new(),
                        retried: Vec::new(),
                    });
                }
            }
        }
        found
    }

    /// The present starts of the namesakes that do not follow the source. Skipped messages are kept only below the source's start, so
    /// a consumer group with a skip note is left out. One that starts early has no start of its own.
    async fn own_starts(
        &self,
        progress: &SourceProgress,
    ) -> Result<BTreeMap<(ConsumerGroupId, QueueKey), u64>, String> {
        let mut wanted = Vec::new();
        for start in &progress.starts {
            let Some((place, _)) = place_here(self.catalog, start) else { continue };
            let group = &self.catalog.consumers[&start.group];
            let has_skipped = progress.skips.contains(&(start.group.clone(), start.topic.clone()));
            if !was_equal(self.mirror, group) && !self.mirror.starts_early(group) && !has_skipped {
                let own = self.catalog.first_start_of(group, &self.catalog.topics[&start.topic]);
                wanted.push(((group.id, own), place.queue));
            }
        }
        self.starts_here(wanted).await
    }

    /// The offsets at which consumer groups start in queues of this cluster.
    async fn starts_here(
        &self,
        wanted: Vec<(Reader, QueueKey)>,
    ) -> Result<BTreeMap<(ConsumerGroupId, QueueKey), u64>, String> {
        let mut by_reader: HashMap<Reader, Vec<QueueKey>> = HashMap::new();
        for (reader, queue) in wanted {
            by_reader.entry(reader).or_default().push(queue);
        }
        let mut starts = BTreeMap::new();
        for ((consumer, start), queues) in by_reader {
            let asked = self.duties.mirrors().starts(
                (consumer, start),
                self.group,
                queues.clone(),
                Instant::now() + WAIT_MAX,
            );
            let offsets = asked.await.map_err(sentence)?;
            starts.extend(queues.into_iter().map(|queue| (consumer, queue)).zip(offsets));
        }
        Ok(starts)
    }

    /// The commands that create a cursor for each subscriber that has none in a withheld queue. It is at the start that was copied
    /// before, or else at the first message, and never beyond the cursor of the source.
    async fn first_cursors(
        &self,
        progress: &SourceProgress,
        withheld: &BTreeMap<QueueKey, Withheld>,
    ) -> Result<Vec<(QueueKey, Bytes)>, String> {
        let mut missing: BTreeMap<_, _> = self
            .here(&progress.cursors)
            .filter(|(place, _)| withheld.contains_key(&place.queue))
            .map(|(place, fifo)| ((place.consumer, place.queue), (acked_below(&place), fifo)))
            .collect();
        let consumers: BTreeSet<_> = missing.keys().map(|(consumer, _)| *consumer).collect();
        for place in self.cursors_here(consumers.into_iter().collect()).await? {
            missing.remove(&(place.consumer, place.queue));
        }
        let has_starts = self.catalog.feature_level >= FeatureLevel::HANDOVER;
        let mut wanted = Vec::new();
        for group in self.catalog.consumers.values().filter(|it| has_starts && it.start != StartFrom::First) {
            // Every message is later than this time, so only a copied start gives an offset after the first one.
            let reader = (group.id, StartFrom::Time(0));
            wanted.extend(missing.keys().filter(|key| key.0 == group.id).map(|key| (reader, key.1)));
        }
        let starts = self.starts_here(wanted).await?;
        let commands = missing.into_iter().map(|((consumer, queue), (there, fifo))| {
            let next = starts.get(&(consumer, queue)).map_or(0, |start| there.min(*start));
            let place = CursorPlace { consumer, queue, next, unacked: Vec::new(), retried: Vec::new() };
            (queue, encode_mirror_cursor(&place, fifo, self.catalog.feature_level))
        });
        Ok(commands.collect())
    }

    /// Reads the progress at the source.
    pub async fn read(&self, starts_of: &[String]) -> Result<SourceProgress, String> {
        if self.mirror.link.groups.is_empty() && self.with_keys().next().is_none() {
            return Ok(SourceProgress::default());
        }
        let wanted: Vec<_> = self.queues.iter().map(|(_, wanted)| wanted.clone()).collect();
        self.client.cursors(&self.mirror.link, &wanted, starts_of).await
    }

    /// The copies whose progress the source refuses to report. A cursor or a note that is missing for them is not deleted.
    pub fn refused(&self, progress: &SourceProgress) -> BTreeSet<TopicId> {
        progress.refused.keys().filter_map(|name| Some(self.catalog.topics.get(name)?.id)).collect()
    }

    /// The parts of the progress that the copies cannot get.
    pub async fn left_behind(&self, progress: &SourceProgress) -> Result<Vec<LeftBehind>, String> {
        if progress.is_partial {
            return Err(
                "the source has not reported the progress of consumer groups in all queues".to_owned()
            );
        }
        let mut found: Vec<_> =
            progress.refused.iter().map(|(topic, why)| LeftBehind::unknown(topic, why)).collect();
        let mut places = Vec::new();
        for cursor in progress.cursors.iter().filter(|cursor| progress.exact.contains(&cursor.group)) {
            let Some((mut place, _)) = place_here(self.catalog, cursor) else {
                found.push(LeftBehind::new(&cursor.topic, &cursor.group, Cause::Group));
                continue;
            };
            if progress.may_be_cut && cursor.unacked.len() == MIRROR_UNACKED_CUT {
                found.push(LeftBehind::new(&cursor.topic, &cursor.group, Cause::Unacked));
            }
            if self.catalog.topics[&cursor.topic].settings.is_compacted() {
                // Unread offsets may have no message at the source, either.
                place.next = u64::MAX;
            }
            places.push((cursor, place));
        }
        found.extend(self.count(places, HandoverQuery::Lacking, Cause::Deleted).await?);
        if let Err(error) = self.duties.router.needs(FeatureLevel::HANDOVER) {
            let begun: BTreeSet<_> =
                self.here(&progress.cursors).map(|(it, _)| (it.consumer, it.queue)).collect();
            let refused = self.refused(progress);
            let late = self.without_start(|group, queue| {
                refused.contains(&queue.topic) || begun.contains(&(group.id, queue))
            });
            if late.iter().any(|name| progress.exact.contains(name))
                || !self.only_here(progress).await?.is_empty()
            {
                let text =
                    format!("starts and deleted subscriptions of consumer groups are not copied: {error}");
                found.push(LeftBehind::new("", "", Cause::Settings(text)));
            }
            return Ok(found);
        }
        let places = progress.cursors.iter().filter_map(|it| Some((it, place_here(self.catalog, it)?.0)));
        found.extend(self.count(places.collect(), HandoverQuery::Skipped, Cause::Skipped).await?);
        Ok(found)
    }

    /// Asks for a number of messages at each place. Returns an item for each consumer group and topic with some.
    async fn count(
        &self,
        places: Vec<(&SourceCursor, CursorPlace)>,
        query: fn(Vec<CursorPlace>) -> HandoverQuery,
        cause: fn(u64) -> Cause,
    ) -> Result<Vec<LeftBehind>, String> {
        let (cursors, places): (Vec<_>, Vec<_>) = places.into_iter().unzip();
        let counts =
            self.duties.mirrors().ask_each::<_, u64>(self.group, places, query, Instant::now() + WAIT_MAX);
        let mut sums: BTreeMap<_, u64> = BTreeMap::new();
        for (cursor, count) in cursors.into_iter().zip(counts.await.map_err(sentence)?) {
            *sums.entry((&cursor.topic, &cursor.group)).or_default() += count;
        }
        sums.retain(|_, count| *count > 0);
        Ok(sums
            .into_iter()
            .map(|((topic, group), count)| LeftBehind::new(topic, group, cause(count)))
            .collect())
    }

    /// The consumer groups that need a start from the source in one of the queues.
    fn without_start(&self, has_start: impl Fn(&ConsumerGroup, QueueKey) -> bool) -> Vec<String> {
        let groups = self.catalog.consumers.values().filter(|group| {
            group.start != StartFrom::First
                && matches(&self.mirror.link.groups, &group.name)
                && self.queues.iter().any(|(queue, _)| !has_start(group, *queue))
        });
        groups.map(|group| group.name.clone()).collect()
    }

    /// The cursors here that the source does not have.
    pub async fn only_here(
        &self,
        progress: &SourceProgress,
    ) -> Result<Vec<(ConsumerGroupId, QueueKey)>, String> {
        let consumers: Vec<_> =
            progress.exact.iter().filter_map(|name| Some(self.catalog.consumers.get(name)?.id)).collect();
        let refused = self.refused(progress);
        let mut here = self.cursors_here(consumers).await?;
        here.retain(|it| !refused.contains(&it.queue.topic));
        let there: BTreeSet<_> =
            self.here(&progress.cursors).map(|(it, _)| (it.consumer, it.queue)).collect();
        Ok(here.iter().map(|it| (it.consumer, it.queue)).filter(|key| !there.contains(key)).collect())
    }

    /// The cursors of consumer groups in the queues of this cluster.
    pub async fn cursors_here(&self, consumers: Vec<ConsumerGroupId>) -> Result<Vec<CursorPlace>, String> {
        if consumers.is_empty() {
            return Ok(Vec::new());
        }
        let query = Query::Cursors { queues: self.queues.iter().map(|(key, _)| *key).collect(), consumers };
        self.duties.requests.ask(self.group, query, Instant::now() + WAIT_MAX).await.map_err(sentence)
    }

    /// Leaves out missing consumer groups: the leader of `meta` creates them in a moment.
    pub fn here(&self, cursors: &[SourceCursor]) -> impl Iterator<Item = (CursorPlace, bool)> {
        cursors.iter().filter_map(|cursor| place_here(self.catalog, cursor))
    }

    async fn submit(&self, commands: Vec<Bytes>) -> Result<(), String> {
        let outcomes = self.duties.router.submit_all(self.group, commands, Instant::now() + WAIT_MAX).await;
        outcomes.into_iter().try_for_each(|outcome| done(outcome?)).map_err(sentence)
    }
}

/// A cursor with the numbers that its consumer group and queue have here, and whether the consumer group is FIFO.
fn place_here(catalog: &Catalog, cursor: &SourceCursor) -> Option<(CursorPlace, bool)> {
    let SourceCursor { group, topic, queue, next, unacked, retried } = cursor.clone();
    let consumer = catalog.consumers.get(&group)?;
    let queue = QueueKey { topic: catalog.topics.get(&topic)?.id, number: queue };
    Some((CursorPlace { consumer: consumer.id, queue, next, unacked, retried }, consumer.fifo))
}
