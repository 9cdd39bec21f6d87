//! Compares copies with everything that their source owes. A question without an answer is an item of the result, like a message
//! that cannot be copied.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use machine::catalog::{Catalog, Topic};
use machine::features::FeatureLevel;
use machine::handover::{Cause, HandoverQuery, Lane, LeftBehind, Taken};
use machine::mirrors::Mirror;
use machine::names::{QueueKey, RaftGroupId, TopicId};
use tokio::time::Instant;

use super::cursors::{Copied, Queues};
use super::source::{MirrorClient, OwedQueue, OwedRetries, SourceQueue};
use super::{by_group, deleted, histories, in_time, links, outlived, queues_of, sentence, settings};
use crate::duties::Duties;
use crate::limits::{MIRROR_CURSOR_QUEUES, MIRROR_QUEUES_AT_ONCE};

/// Copies of one mirror that are promoted together.
pub(super) struct Promotion<'a> {
    pub duties: &'a Duties,
    pub catalog: &'a Catalog,
    pub mirror: &'a Mirror,
    pub client: &'a dyn MirrorClient,
    pub copies: Vec<&'a Topic>,
    /// Whether the mirror ends with it. Then selected topics without a copy count, too.
    pub is_whole: bool,
    /// Whether to promote them although messages may be missing.
    pub now: bool,
    /// Timeout of a step.
    pub patience: Duration,
}

/// The inventory of the source, beside the state of the copies.
#[derive(Default)]
pub(super) struct Comparison {
    /// The queues of each copy by number, if all of them are known.
    pub queues: BTreeMap<TopicId, Vec<QueuePair>>,
    /// The further queues of their originals. Only a promotion with `now` goes on without them.
    pub further: BTreeMap<TopicId, Vec<OwedQueue>>,
    /// See [`super::source::Inventory::retries`].
    pub retries: Vec<OwedRetries>,
    /// Everything that neither the mirror nor the promotion can copy.
    pub left_behind: Vec<LeftBehind>,
    /// The queues that the source does not continue.
    pub changed: histories::Changed,
}

/// A queue here and at the source.
#[derive(Clone, Debug)]
pub(super) struct QueuePair {
    pub there: OwedQueue,
    /// The first offset of the source that the copy lacks.
    pub next: u64,
    /// Whether a promotion has begun to take it over.
    pub has_begun: bool,
}

impl Comparison {
    /// The result without an answer of the source.
    pub fn unknown(why: &str) -> Comparison {
        Comparison { left_behind: vec![LeftBehind::unknown("", why)], ..Comparison::default() }
    }

    /// Whether the source has another history of this queue than the copy. Then nothing of it may be appended.
    pub fn has_other_history(&self, pair: &QueuePair) -> bool {
        self.changed.contains(&(pair.there.queue.topic.clone(), pair.there.queue.queue))
    }

    /// The numbers of visible and of delayed messages that a copy lacks, without [`Cause::Uncounted`].
    pub fn lacks(&self, copy: &Topic) -> (u64, u64) {
        // The end of the copy says nothing about the messages of another history.
        let next = |it: &QueuePair| if self.has_other_history(it) { it.there.end } else { it.next };
        let copied = self.queues.get(&copy.id).into_iter().flatten().map(|it| (&it.there, next(it)));
        let further = self.further.get(&copy.id).into_iter().flatten().map(|it| (it, it.queue.offset));
        copied.chain(further).fold((0, 0), |(visible, delayed), (there, next)| {
            (
                visible.saturating_add(there.end.saturating_sub(next)),
                delayed.saturating_add(there.final_end().saturating_sub(next.max(there.end))),
            )
        })
    }
}

/// Creates the copies, queues and consumer groups that the source has now, with their settings. Returns those that it cannot.
pub(super) async fn look(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    client: &dyn MirrorClient,
    deadline: Instant,
) -> Result<Vec<LeftBehind>, String> {
    let work = async {
        let refused = links::describe(duties, catalog, mirror, client, &mut BTreeMap::new()).await?.0.refused;
        let facts = client.describe(&mirror.link).await?;
        let catalog = duties.requests.confirmed_catalog(deadline).await.map_err(sentence)?.catalog;
        let mirror = catalog.mirrors.get(&mirror.link.name).unwrap_or(mirror);
        let mut found = settings::differences(duties, &catalog, mirror, &facts);
        for (name, mut why) in refused {
            if name.is_empty() {
                found.push(LeftBehind::new("", "", Cause::Settings(why)));
                continue;
            }
            if outlived::may_be_promoted(&catalog, mirror, &facts, &name) {
                found.push(LeftBehind::new(&name, "", Cause::PromotedName(why)));
                continue;
            }
            if !mirror.copies.contains_key(&name) {
                let is_in_the_way =
                    catalog.topics.contains_key(&name) && facts.topics.iter().any(|it| it.name == name);
                let first = match is_in_the_way {
                    true => {
                        "if the topic here is empty, delete it, and the mirror copies the original; otherwise "
                    }
                    false => "",
                };
                why += &format!(" ({first}leave {name} out with `ledgermq mirror update`)");
            }
            found.push(LeftBehind::new(&name, "", Cause::Topic(why)));
        }
        Ok(found)
    };
    in_time(deadline, Box::pin(work)).await
}

/// The queues that a promotion has begun to take over, each with its progress.
pub(super) async fn taken(
    duties: &Duties,
    queues: &[(RaftGroupId, QueueKey)],
    deadline: Instant,
) -> Result<BTreeMap<QueueKey, Taken>, String> {
    let mut all = BTreeMap::new();
    if !duties.router.knows(FeatureLevel::HANDOVER) {
        return Ok(all);
    }
    for (group, queues) in by_group(queues) {
        let lanes: Vec<Lane> = queues.iter().copied().map(Lane::own).collect();
        let found: Vec<Option<Taken>> = duties
            .mirrors()
            .ask_each(group, lanes, HandoverQuery::Taken, deadline)
            .await
            .map_err(sentence)?;
        all.extend(queues.into_iter().zip(found).filter_map(|(queue, taken)| Some((queue, taken?))));
    }
    Ok(all)
}

impl Promotion<'_> {
    /// The end of a step that begins now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.patience
    }

    /// Whether an item stops the planned promotion of a copy.
    pub fn concerns(&self, item: &LeftBehind, copy: &str) -> bool {
        let has_no_copy = match self.mirror.copies.get(&item.topic) {
            Some(noted) => item.is_uncopied_topic() && !noted.exists(self.catalog, &item.topic),
            None => true,
        };
        item.topic.is_empty() || item.topic == copy || (self.is_whole && has_no_copy)
    }

    /// The items that concern this promotion, each once.
    pub fn relevant(&self, mut items: Vec<LeftBehind>) -> Vec<LeftBehind> {
        let mut seen = BTreeSet::new();
        items.retain(|item| {
            let concerns = self.concerns(item, "") || self.copies.iter().any(|copy| copy.name == item.topic);
            concerns && seen.insert(item.text.clone())
        });
        items
    }

    /// Takes the inventory.
    pub async fn compare(&self) -> Comparison {
        self.try_compare().await.unwrap_or_else(|why| Comparison::unknown(&why))
    }

    async fn try_compare(&self) -> Result<Comparison, String> {
        let (mut keys, mut wanted) = (Vec::new(), Vec::new());
        for copy in &self.copies {
            let original = self.mirror.copies[&copy.name].original;
            for (queue, group) in (0..).zip(&copy.queues) {
                keys.push((*group, QueueKey { topic: copy.id, number: queue }));
                wanted.push(SourceQueue { topic: copy.name.clone(), original, queue, offset: 0 });
            }
        }
        // The copies come first, so they are ahead only of a source that has lost messages.
        let ends = self.duties.mirrors().ends(&keys, self.deadline()).await.map_err(sentence)?;
        let taken = taken(self.duties, &keys, self.deadline()).await?;
        let inventory = in_time(self.deadline(), self.client.inventory(&self.mirror.link, &wanted)).await?;
        let mut found = Comparison {
            retries: inventory.retries,
            left_behind: inventory.left_behind,
            ..Comparison::default()
        };
        // A gap is noted before its queue passes it, so this catalog has all gaps below `ends`.
        let catalog =
            self.duties.requests.confirmed_catalog(self.deadline()).await.map_err(sentence)?.catalog;
        let mirror = catalog.mirrors.get(&self.mirror.link.name).unwrap_or(self.mirror);
        for ((_, key), queue) in keys.iter().zip(&mut wanted) {
            queue.offset = ends.get(key).map_or(0, |place| place.state.end);
        }
        for (keys, wanted) in keys.chunks(MIRROR_QUEUES_AT_ONCE).zip(wanted.chunks(MIRROR_QUEUES_AT_ONCE)) {
            let check =
                histories::check(self.duties, self.client, mirror, keys, wanted, &mut found.left_behind);
            let changed = in_time(self.deadline(), check).await?;
            found.changed.extend(changed);
        }
        let noted = &mirror.copies;
        for (name, copy) in self.copies.iter().filter_map(|it| noted.get_key_value(&it.name)) {
            found.left_behind.extend(copy.left_out.iter().map(|it| LeftBehind {
                messages: Some(it.messages),
                ..LeftBehind::new(name, "", Cause::Topic(it.text(name)))
            }));
            found
                .left_behind
                .extend((copy.missed() > 0).then(|| LeftBehind::new(name, "", Cause::Missed(copy.missed()))));
        }
        let owed: BTreeMap<_, _> =
            inventory.queues.iter().map(|it| ((&it.queue.topic, it.queue.queue), it)).collect();
        for copy in &self.copies {
            let (name, count) = (&copy.name, copy.queues.len() as u32);
            let pair = |number| {
                let key = QueueKey { topic: copy.id, number };
                let next = taken.get(&key).map_or(ends.get(&key)?.state.end, |taken| taken.next);
                Some(QueuePair {
                    there: (*owed.get(&(name, number))?).clone(),
                    next,
                    has_begun: taken.contains_key(&key),
                })
            };
            let pairs: Option<Vec<QueuePair>> = (0..count).map(pair).collect();
            let further = owed.range((name, count)..=(name, u32::MAX));
            let further: Vec<OwedQueue> = further.map(|(_, it)| (*it).clone()).collect();
            let Some(pairs) = pairs.filter(|_| self.now || further.is_empty()) else {
                if !found.left_behind.iter().any(|item| item.is_unknown() && item.topic == *name) {
                    found.left_behind.push(LeftBehind::unknown(name, "the source has reported other queues"));
                }
                continue;
            };
            let is_ahead = pairs
                .iter()
                .any(|it| it.next > if it.has_begun { it.there.final_end() } else { it.there.end });
            if is_ahead {
                let text = format!(
                    "the copy of topic {name} has messages that the source has lost or recalled, and may lack others"
                );
                found.left_behind.push(LeftBehind::new(name, "", Cause::Topic(text)));
            }
            if is_ahead || pairs.iter().any(|it| found.has_other_history(it)) {
                found.left_behind.push(LeftBehind::new(name, "", Cause::Uncounted));
            }
            let firsts = pairs.iter().map(|it| {
                (ends[&QueueKey { topic: copy.id, number: it.there.queue.queue }].state.first, &it.there)
            });
            found.left_behind.extend(deleted::item(copy, firsts));
            found.queues.insert(copy.id, pairs);
            found.further.insert(copy.id, further);
        }
        if let Err(error) = self.duties.router.needs(FeatureLevel::HANDOVER)
            && (!found.retries.is_empty() || inventory.queues.iter().any(|it| it.delayed > 0))
        {
            let text = format!("delayed messages and retries of RocketMQ 4 are not copied: {error}");
            found.left_behind.push(LeftBehind::new("", "", Cause::Settings(text)));
        }
        Ok(found)
    }

    /// For the copies that `comparison` lacks, the number of messages between their ends and the last known ends of the source.
    /// The lag of that time would be too high: the mirror can have copied more before it lost the source.
    pub async fn last_known_lacks(&self, comparison: &Comparison) -> Result<BTreeMap<TopicId, u64>, String> {
        let there =
            self.duties.mirrors.reports().links.remove(&self.mirror.link.name).unwrap_or_default().ends;
        let mut keys = Vec::new();
        for copy in self.copies.iter().filter(|copy| !comparison.queues.contains_key(&copy.id)) {
            for (number, group) in (0..).zip(&copy.queues) {
                keys.push((*group, QueueKey { topic: copy.id, number }));
            }
        }
        keys.retain(|(_, key)| there.contains_key(key));
        let here = self.duties.mirrors().ends(&keys, self.deadline()).await.map_err(sentence)?;
        let mut lacks = BTreeMap::<TopicId, u64>::new();
        for (key, place) in here {
            let sum = lacks.entry(key.topic).or_default();
            *sum = sum.saturating_add(there[&key].saturating_sub(place.state.end));
        }
        Ok(lacks)
    }

    /// The queues of the copies, in the parts that [`Queues`] takes.
    pub fn parts(&self) -> Vec<(RaftGroupId, Vec<(QueueKey, SourceQueue)>)> {
        let topics: BTreeSet<TopicId> = self.copies.iter().map(|copy| copy.id).collect();
        let mut parts = Vec::new();
        for group in &self.catalog.groups {
            let mut all = queues_of(self.catalog, self.mirror, *group);
            all.retain(|(key, _)| topics.contains(&key.topic));
            parts.extend(all.chunks(MIRROR_CURSOR_QUEUES).map(|some| (*group, some.to_vec())));
        }
        parts
    }

    /// The progress of consumer groups that the copies cannot get. `copies_rest`: whether to copy all other progress.
    pub async fn progress(&self, copies_rest: bool) -> Vec<LeftBehind> {
        let Promotion { duties, catalog, mirror, client, .. } = *self;
        let mut found = Vec::new();
        for (group, some) in self.parts() {
            let queues = Queues { duties, catalog, mirror, client, group, queues: &some };
            let work = async {
                let (progress, postponed) = match copies_rest {
                    true => queues.copy(&mut Copied::default()).await?,
                    false => (queues.read(&[]).await?, Vec::new()),
                };
                let mut items: Vec<_> =
                    postponed.into_iter().map(|it| LeftBehind::unknown(&it.topic, it.why)).collect();
                items.extend(queues.left_behind(&progress).await?);
                Ok::<_, String>(items)
            };
            match in_time(self.deadline(), work).await {
                Ok(items) => found.extend(items),
                Err(why) => found.extend(some.iter().map(|(_, it)| LeftBehind::unknown(&it.topic, &why))),
            }
        }
        found
    }

    /// Calls [`Queues::start_early`] for all queues, without a question to the source. Removes the copies for which that fails: the
    /// next attempt repeats it.
    pub async fn start_early(&mut self) {
        let Promotion { duties, catalog, mirror, client, .. } = *self;
        for (group, some) in self.parts() {
            let queues = Queues { duties, catalog, mirror, client, group, queues: &some };
            let keys: Vec<QueueKey> = some.iter().map(|(key, _)| *key).collect();
            if let Err(why) = Box::pin(queues.start_early(keys)).await {
                tracing::warn!(mirror = mirror.link.name, why, "copies lack the starts of consumer groups");
                self.copies.retain(|copy| some.iter().all(|(key, _)| key.topic != copy.id));
            }
        }
    }
}
