//! Compares sealed copies with the layout of their originals, and with the progress of consumer groups at the source.
//!
//! A sealed copy gets no more messages and no more progress. So the source now shows every spread that a copied message has followed,
//! and every acknowledgement or reset that came too late. Nothing here depends on an earlier attempt, or on the node that made it.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::handover::{Cause, HandoverQuery, LastPlace, LeftBehind};
use machine::limits::MIRROR_PATTERNS_MAX;
use machine::mirrors::{NewMirror, Original, matches};
use machine::names::QueueKey;

use super::cursors::Queues;
use super::inventory::{Comparison, Promotion};
use super::source::{SourceCursor, SourceProgress};
use super::{in_time, sentence, settings};

/// Numbers of messages, by the names of a topic and a consumer group.
#[derive(Default)]
struct Sums(BTreeMap<(String, String), u64>);

impl Sums {
    fn add(&mut self, cursor: &SourceCursor, count: u64) {
        if count > 0 {
            let sum = self.0.entry((cursor.topic.clone(), cursor.group.clone())).or_default();
            *sum = sum.saturating_add(count);
        }
    }

    fn items(self, cause: fn(u64) -> Cause) -> impl Iterator<Item = LeftBehind> {
        self.0.into_iter().map(move |((topic, group), count)| LeftBehind::new(&topic, &group, cause(count)))
    }
}

/// The messages that are finished only at the source, and those that are finished only here.
#[derive(Default)]
struct Differences {
    repeated: Sums,
    skipped: Sums,
}

impl Promotion<'_> {
    /// Returns the differences between the sealed copies and the source that `inventory` does not show.
    pub async fn look_last(&self, inventory: &Comparison) -> Vec<LeftBehind> {
        if self.copies.iter().all(|copy| !inventory.queues.contains_key(&copy.id)) {
            // An item already says that the source has not answered.
            return Vec::new();
        }
        let mut found = self.outgrown().await.unwrap_or_else(|why| vec![LeftBehind::unknown("", why)]);
        let mut differences = Differences::default();
        let failure = self.compare_progress(inventory, &mut differences).await.err();
        found.extend(differences.skipped.items(Cause::SkippedAfterSeal));
        match failure {
            Some(why) => found.push(LeftBehind::new("", "", Cause::UncountedRepeats(why))),
            None => found.extend(differences.repeated.items(Cause::Repeats)),
        }
        found
    }

    /// Compares the consumer groups in all copies. After a failure, `found` has the differences up to that point.
    async fn compare_progress(&self, inventory: &Comparison, found: &mut Differences) -> Result<(), String> {
        let Promotion { duties, catalog, mirror, client, .. } = *self;
        if catalog.feature_level < FeatureLevel::LAST_PROGRESS || mirror.link.groups.is_empty() {
            return Ok(());
        }
        // Offsets of two histories name different messages.
        let uncounted = inventory.left_behind.iter().filter(|item| item.is_uncounted());
        let uncounted: BTreeSet<&String> = uncounted.map(|item| &item.topic).collect();
        for (group, mut some) in self.parts() {
            some.retain(|(key, it)| {
                inventory.queues.contains_key(&key.topic) && !uncounted.contains(&it.topic)
            });
            if !some.is_empty() {
                let queues = Queues { duties, catalog, mirror, client, group, queues: &some };
                in_time(self.deadline(), self.add_differences(&queues, found)).await?;
            }
        }
        Ok(())
    }

    async fn add_differences(&self, queues: &Queues<'_>, found: &mut Differences) -> Result<(), String> {
        let progress = read_whole(queues, &[]).await?;
        let mut known = Vec::new();
        let mut places = Vec::new();
        for cursor in &progress.cursors {
            if let Some((place, _)) = queues.here(std::slice::from_ref(cursor)).next() {
                known.push(cursor);
                places.push(place);
            } else if progress.exact.contains(&cursor.group) {
                // The consumer group is new at the source, so none of its progress is copied.
                found.repeated.add(cursor, cursor.next.saturating_sub(cursor.unacked.len() as u64));
            }
        }
        let mirrors = self.duties.mirrors();
        let counts = mirrors.ask_each(queues.group, places, HandoverQuery::Repeated, self.deadline());
        for (cursor, count) in known.into_iter().zip(counts.await.map_err(sentence)?) {
            found.repeated.add(cursor, count);
        }
        let restarts = restarts(queues, &progress).await?;
        let lapsed = self.lapsed(queues).await?;
        let all = progress.cursors.iter().map(|it| (it, true)).chain(restarts.iter().map(|it| (it, false)));
        let last = |(cursor, is_cursor)| Some((cursor, last_place(queues, &lapsed, cursor, is_cursor)?));
        let (known, places): (Vec<_>, Vec<_>) = all.filter_map(last).unzip();
        let counts = mirrors.ask_each(queues.group, places, HandoverQuery::SkippedAfterSeal, self.deadline());
        for (cursor, count) in known.into_iter().zip(counts.await.map_err(sentence)?) {
            found.skipped.add(cursor, count);
        }
        Ok(())
    }

    /// The offsets below which the messages have expired or are deleted here. A source of an older version does not report its own.
    async fn lapsed(&self, queues: &Queues<'_>) -> Result<BTreeMap<QueueKey, u64>, String> {
        let asked: Vec<_> =
            queues.queues.iter().map(|(key, it)| (*key, &self.catalog.topics[&it.topic])).collect();
        let offsets = self.duties.mirrors().lapsed(queues.group, &asked, self.deadline());
        Ok(asked.iter().map(|(key, _)| *key).zip(offsets.await.map_err(sentence)?).collect())
    }

    /// An item for each copy that lacks queues or a spread. It keeps its layout: a copy has no fences, so a spread here could reorder
    /// message groups that are still in order.
    async fn outgrown(&self) -> Result<Vec<LeftBehind>, String> {
        let originals = in_time(self.deadline(), self.originals()).await?;
        let is_outgrown = |copy: &Topic, original: &Original| {
            self.mirror.copies[&copy.name].original == original.id && !settings::has_queues_of(copy, original)
        };
        let outgrown = self
            .copies
            .iter()
            .filter(|copy| originals.get(&copy.name).is_some_and(|it| is_outgrown(copy, it)));
        Ok(outgrown.map(|copy| LeftBehind::new(&copy.name, "", Cause::Outgrown)).collect())
    }

    /// The topics of the source by name. They include the originals that an update of the mirror has deselected.
    async fn originals(&self) -> Result<BTreeMap<String, Original>, String> {
        let link = &self.mirror.link;
        let deselected = self.copies.iter().map(|copy| &copy.name).filter(|it| !matches(&link.topics, it));
        let patterns: Vec<String> = link.topics.iter().chain(deselected).cloned().collect();
        let mut originals = BTreeMap::new();
        for some in patterns.chunks(MIRROR_PATTERNS_MAX) {
            let only_topics = NewMirror { topics: some.to_vec(), groups: Vec::new(), ..link.clone() };
            let mut facts = self.client.describe(&only_topics).await?;
            link.check_source(facts.cluster)?;
            settings::within_level(&mut facts, self.catalog.feature_level);
            originals.extend(facts.topics.into_iter().map(|it| (it.name.clone(), it)));
        }
        Ok(originals)
    }
}

async fn read_whole(queues: &Queues<'_>, starts_of: &[String]) -> Result<SourceProgress, String> {
    let progress = queues.read(starts_of).await?;
    if progress.is_partial {
        return Err("the source has not reported the last progress of consumer groups".to_owned());
    }
    Ok(progress)
}

/// The starts at the source of the consumer groups that have a cursor only here, as after the deletion of a subscription there.
async fn restarts(queues: &Queues<'_>, progress: &SourceProgress) -> Result<Vec<SourceCursor>, String> {
    let only_here: BTreeSet<_> = queues.only_here(progress).await?.into_iter().collect();
    if only_here.is_empty() {
        return Ok(Vec::new());
    }
    let ids: BTreeSet<_> = only_here.iter().map(|(consumer, _)| *consumer).collect();
    let groups = queues.catalog.consumers.values().filter(|group| ids.contains(&group.id));
    let names: Vec<String> = groups.map(|group| group.name.clone()).collect();
    let mut starts = read_whole(queues, &names).await?.starts;
    starts.retain(|start| {
        queues.here(std::slice::from_ref(start)).any(|(it, _)| only_here.contains(&(it.consumer, it.queue)))
    });
    Ok(starts)
}

/// Leaves out the messages that have lapsed: a receive drops them without any change at the source.
fn last_place(
    queues: &Queues<'_>,
    lapsed: &BTreeMap<QueueKey, u64>,
    cursor: &SourceCursor,
    is_cursor: bool,
) -> Option<LastPlace> {
    let (mut place, _) = queues.here(std::slice::from_ref(cursor)).next()?;
    let lapsed = lapsed.get(&place.queue).copied().unwrap_or(0);
    // A retried message does not lapse, even if it is unread.
    place.unacked.extend(cursor.retried.iter().filter(|offset| (place.next..lapsed).contains(*offset)));
    place.next = place.next.max(lapsed);
    place.unacked.retain(|offset| *offset >= lapsed || cursor.retried.binary_search(offset).is_ok());
    let catalog = queues.catalog;
    let start_here = catalog.start_of(&catalog.consumers[&cursor.group], &catalog.topics[&cursor.topic]);
    Some(LastPlace { place, is_cursor, start_here })
}
