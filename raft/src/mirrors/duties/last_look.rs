//! Compares sealed copies with the layout of their originals, and with the progress of consumer groups at the source.
//!
//! A sealed copy gets no more messages and no more progress. So the source now shows every spread that a copied message has followed,
//! and every acknowledgement that came too late. Nothing here depends on an earlier attempt, or on the node that made it.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::handover::{Cause, HandoverQuery, LeftBehind};
use machine::limits::MIRROR_PATTERNS_MAX;
use machine::mirrors::{NewMirror, Original, matches};

use super::cursors::Queues;
use super::inventory::{Comparison, Promotion};
use super::{in_time, sentence, settings};

/// Numbers of messages, by the names of a topic and a consumer group.
type Repeats = BTreeMap<(String, String), u64>;

impl Promotion<'_> {
    /// Returns the differences between the sealed copies and the source that `inventory` does not show.
    pub async fn look_last(&self, inventory: &Comparison) -> Vec<LeftBehind> {
        if self.copies.iter().all(|copy| !inventory.queues.contains_key(&copy.id)) {
            // An item already says that the source has not answered.
            return Vec::new();
        }
        let mut found = self.outgrown().await.unwrap_or_else(|why| vec![LeftBehind::unknown("", why)]);
        let uncounted = |why| vec![LeftBehind::new("", "", Cause::UncountedRepeats(why))];
        found.extend(self.repeats(inventory).await.unwrap_or_else(uncounted));
        found
    }

    /// A warning for each consumer group and copy with messages that are finished only at the source.
    async fn repeats(&self, inventory: &Comparison) -> Result<Vec<LeftBehind>, String> {
        let Promotion { duties, catalog, mirror, client, .. } = *self;
        if catalog.feature_level < FeatureLevel::COUNTED_REPEATS || mirror.link.groups.is_empty() {
            return Ok(Vec::new());
        }
        // Offsets of two histories name different messages.
        let uncounted = inventory.left_behind.iter().filter(|item| item.is_uncounted());
        let uncounted: BTreeSet<&String> = uncounted.map(|item| &item.topic).collect();
        let mut sums = Repeats::new();
        for (group, mut some) in self.parts() {
            some.retain(|(key, it)| {
                inventory.queues.contains_key(&key.topic) && !uncounted.contains(&it.topic)
            });
            if !some.is_empty() {
                let queues = Queues { duties, catalog, mirror, client, group, queues: &some };
                in_time(self.deadline(), self.add_repeats(&queues, &mut sums)).await?;
            }
        }
        sums.retain(|_, count| *count > 0);
        let warning = |((topic, group), count): ((String, String), u64)| {
            LeftBehind::new(&topic, &group, Cause::Repeats(count))
        };
        Ok(sums.into_iter().map(warning).collect())
    }

    async fn add_repeats(&self, queues: &Queues<'_>, sums: &mut Repeats) -> Result<(), String> {
        let progress = queues.read(&[]).await?;
        if progress.is_partial {
            return Err("the source has not reported the last progress of consumer groups".to_owned());
        }
        let mut add = |topic: &str, group: &str, count: u64| {
            let sum = sums.entry((topic.to_owned(), group.to_owned())).or_default();
            *sum = sum.saturating_add(count);
        };
        let mut known = Vec::new();
        let mut places = Vec::new();
        for cursor in &progress.cursors {
            if let Some((place, _)) = queues.here(std::slice::from_ref(cursor)).next() {
                known.push(cursor);
                places.push(place);
            } else if progress.exact.contains(&cursor.group) {
                // The consumer group is new at the source, so none of its progress is copied.
                add(&cursor.topic, &cursor.group, cursor.next.saturating_sub(cursor.unacked.len() as u64));
            }
        }
        let mirrors = self.duties.mirrors();
        let counts = mirrors.ask_each(queues.group, places, HandoverQuery::Repeated, self.deadline());
        for (cursor, count) in known.into_iter().zip(counts.await.map_err(sentence)?) {
            add(&cursor.topic, &cursor.group, count);
        }
        Ok(())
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
