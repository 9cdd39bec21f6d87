//! Promotes copies. The leader of `meta` makes these steps, each for all copies of a mirror at once:
//!
//! 1. It takes the inventory ([`super::inventory`]), until the mirror has caught up and nothing would stay behind.
//! 2. It copies the progress of consumer groups, and takes over the delayed messages ([`super::take_over`]).
//! 3. All broker groups seal the copies.
//! 4. It takes the inventory again, and takes over the retries. No cursor moves after the seal, so none has passed a later retry.
//! 5. It looks for the changes at the source that no inventory shows ([`super::last_look`]).
//! 6. `meta` notes the promotion, with everything that stayed behind. From then on the copies take sends.
//!
//! A planned promotion repeats a step that fails. One with `now` notes the failure, and asks a lost source only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use machine::MirrorAction;
use machine::catalog::{Catalog, Topic};
use machine::command::encode_seal_mirrored;
use machine::features::FeatureLevel;
use machine::handover::{Cause, LeftBehind};
use machine::mirrors::{Compared, CopyState, Mirror, QueueHistory, SealedCopy};
use machine::names::{RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::query::Query;
use machine::request::RequestError;
use tokio::time::Instant;

use super::changes::{Seen, changed_timers, has_caught_up, keep_first_timers};
use super::in_time;
use super::inventory::{Comparison, Promotion, look};
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::LEFT_BEHIND_NAMED_MAX;
use crate::routing::route::invalid;

/// How often the leader of `meta` looks for copies to promote.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often the leader of a broker group looks for promoted copies that are not sealed.
const SEAL_EVERY: Duration = Duration::from_secs(1);
/// Timeout of a command, and of a step of a planned promotion.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Timeout of a step of a promotion with `now`. It is longer than a source waits for a leader.
const NOW_WAIT_MAX: Duration = Duration::from_secs(5);
/// Timeout of a question that a later step asks again.
const SHORT_WAIT_MAX: Duration = Duration::from_secs(2);

/// Refuses a planned promotion that would leave something behind. The mirror then continues as before.
pub(super) async fn admit(
    duties: &Duties,
    name: &str,
    topic: Option<&str>,
    now: bool,
    deadline: Instant,
) -> Result<(), RequestError> {
    let catalog = duties.router.catalog.latest();
    // `meta` refuses the others, or their promotion has begun.
    let Some(mirror) = catalog.mirrors.get(name).filter(|it| !it.paused && !it.ended) else { return Ok(()) };
    let copy = topic.and_then(|topic| mirror.copies.get(topic).filter(|it| it.exists(&catalog, topic)));
    if copy.is_some_and(|copy| copy.state != CopyState::Copying) {
        return Ok(());
    }
    if now {
        // The last chance for new topics to get a copy. The promotion lists those without one.
        if let Some(client) = duties.mirrors.client() {
            let _ = look(duties, &catalog, mirror, &**client, Instant::now() + SHORT_WAIT_MAX).await;
        }
        return Ok(());
    }
    let mut items = check(duties, name, topic, deadline).await;
    items.retain(|item| !item.is_warning());
    match summary(&items) {
        Some(list) => Err(invalid(errors::promotion_incomplete(name, list))),
        None => Ok(()),
    }
}

/// See [`super::Mirrors::check_promotion`].
pub(super) async fn check(
    duties: &Duties,
    name: &str,
    topic: Option<&str>,
    deadline: Instant,
) -> Vec<LeftBehind> {
    let deadline = deadline.min(Instant::now() + WAIT_MAX);
    let work = async {
        let client = &**duties.mirrors.client().ok_or("this program cannot read other clusters")?;
        let catalog = duties.router.catalog.latest();
        let mirror = catalog.mirrors.get(name).filter(|it| !it.paused).ok_or("the mirror is paused")?;
        let mut found = look(duties, &catalog, mirror, client, deadline).await?;
        let catalog = &*duties.router.catalog.latest();
        let mirror = catalog.mirrors.get(name).ok_or("the mirror was deleted")?;
        let mut copies: Vec<&Topic> = catalog.topics.values().filter(|it| mirror.writes(it)).collect();
        copies.retain(|copy| topic.is_none_or(|topic| topic == copy.name));
        if let Some(topic) = topic.filter(|topic| !mirror.copies.contains_key(*topic)) {
            let text = format!("mirror {name} does not copy a topic {topic}");
            return Ok(vec![LeftBehind::new(topic, "", Cause::Topic(text))]);
        }
        let promotion = Promotion {
            duties,
            catalog,
            mirror,
            client,
            copies,
            is_whole: topic.is_none(),
            now: false,
            patience: WAIT_MAX,
        };
        found.extend(promotion.compare().await.left_behind);
        found.extend(promotion.progress(false).await);
        found.extend(promotion.old_retries(true).await);
        Ok(promotion.relevant(found))
    };
    in_time(deadline, work).await.unwrap_or_else(|why| vec![LeftBehind::unknown("", why)])
}

/// The first items as one text; `None` if there are none.
fn summary(items: &[LeftBehind]) -> Option<String> {
    let mut texts: Vec<String> = items.iter().take(LEFT_BEHIND_NAMED_MAX).map(|it| it.text.clone()).collect();
    if items.len() > texts.len() {
        texts.push(format!("{} more, which --dry-run lists", items.len() - texts.len()));
    }
    (!texts.is_empty()).then(|| texts.join("; "))
}

/// Promotes copies while this node leads `meta`.
pub(crate) async fn keep_promoting(duties: Arc<Duties>, meta: Group) {
    duties.while_leading(&meta, LOOK_EVERY, promote_all, || ()).await;
}

async fn promote_all(duties: &Duties, _meta: &Group, seen: &mut Seen) {
    let (catalog, mut each) = (duties.router.catalog.latest(), Vec::new());
    for mirror in catalog.mirrors.values() {
        for now in [true, false] {
            if !promoting(&catalog, mirror, now).is_empty() {
                each.push(promote(duties, &catalog, mirror, now, seen));
            }
        }
    }
    let found = join_all(each).await;
    *seen = found.into_iter().flatten().flatten().collect();
}

fn promoting<'c>(catalog: &'c Catalog, mirror: &Mirror, now: bool) -> Vec<&'c Topic> {
    let copies = mirror.copies.iter().filter(|(_, copy)| copy.state == CopyState::Promoting { now });
    copies.filter_map(|(name, copy)| catalog.topics.get(name).filter(|it| it.id == copy.topic)).collect()
}

/// Makes one attempt. `seen` is the result of the previous one.
async fn promote(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    now: bool,
    seen: &Seen,
) -> Option<Seen> {
    let (name, client) = (&mirror.link.name, &**duties.mirrors.client()?);
    let patience = if now { NOW_WAIT_MAX } else { WAIT_MAX };
    let looked = match mirror.paused {
        true => Ok(vec![LeftBehind::new(
            "",
            "",
            Cause::Settings("the mirror is paused, so new topics and settings are not copied".to_owned()),
        )]),
        false => look(duties, catalog, mirror, client, Instant::now() + patience).await,
    };
    let catalog = &*duties.router.catalog.latest();
    let mirror = catalog.mirrors.get(name)?;
    let copies = promoting(catalog, mirror, now);
    let promotion =
        Promotion { duties, catalog, mirror, client, copies, is_whole: mirror.ended, now, patience };
    let mut before = match &looked {
        Ok(_) => promotion.compare().await,
        Err(why) => Comparison::unknown(why),
    };
    keep_first_timers(&mut before.queues, seen);
    // An attempt without an answer must not lose the state of the timers.
    let mut latest: Seen =
        promotion.copies.iter().filter_map(|copy| Some((copy.id, seen.get(&copy.id)?.clone()))).collect();
    let mut attempt = Attempt { promotion, found: looked.unwrap_or_default(), hindrances: Vec::new() };
    attempt.run(&before, seen).await;
    duties.mirrors.link(&mirror.link, |report| report.error = summary(&attempt.hindrances));
    latest.extend(before.queues);
    Some(latest)
}

/// The steps of a promotion. Each removes the copies that must wait for the next attempt.
struct Attempt<'a> {
    promotion: Promotion<'a>,
    /// The items that the last inventory does not have.
    found: Vec<LeftBehind>,
    /// The items that made copies wait.
    hindrances: Vec<LeftBehind>,
}

impl Attempt<'_> {
    async fn run(&mut self, before: &Comparison, seen: &Seen) {
        let Promotion { duties, mirror, now, .. } = self.promotion;
        let sealed = sealed_copies(duties, self.promotion.copies.clone()).await;
        // An earlier attempt was interrupted. The mirror brings nothing more for these copies, so waiting would not help.
        let mut begun = sealed.clone();
        begun.extend(
            before.queues.iter().filter(|(_, pairs)| pairs.iter().any(|it| it.has_begun)).map(|it| *it.0),
        );
        self.wait_for([&self.found[..], &before.left_behind].concat(), &begun);
        self.promotion.copies.retain(|copy| {
            let pairs = before.queues.get(&copy.id);
            now || begun.contains(&copy.id)
                || pairs.is_some_and(|pairs| has_caught_up(pairs, seen.get(&copy.id).map(Vec::as_slice)))
        });
        let answers = !before.queues.is_empty();
        if answers {
            let lacking = self.promotion.progress(true).await;
            self.wait_for(lacking.clone(), &begun);
            self.found.extend(lacking);
            self.follow_decisions().await;
            // The last inventory counts the messages that this leaves.
            let mut failures = self.promotion.take_delayed(before).await;
            failures.retain(|it| !sealed.contains(&mirror.copies[&it.topic].topic));
            self.wait_for(failures, &begun);
        }
        self.promotion.start_early().await;
        seal(duties, &mirror.link.name, &mut self.promotion.copies).await;
        if self.promotion.copies.is_empty() {
            return;
        }
        let mut after = match answers {
            true => self.promotion.compare().await,
            false => Comparison { left_behind: before.left_behind.clone(), ..Comparison::default() },
        };
        self.found.extend(self.promotion.old_retries(false).await);
        let retries = self.promotion.take_retries(&after).await;
        after.left_behind.extend(retries);
        self.found.extend(changed_timers(&before.queues, &after.queues));
        begun.extend(self.promotion.copies.iter().map(|copy| copy.id));
        self.wait_for(after.left_behind.clone(), &begun);
        let late = Box::pin(self.promotion.look_last(&after)).await;
        self.wait_for(late.clone(), &begun);
        // The later count has the remedy that still works after the promotion.
        self.found.retain(|earlier| !late.iter().any(|item| item.is_same_skip(earlier)));
        self.found.extend(late);
        if !self.promotion.copies.is_empty() {
            self.finish(&after).await;
        }
    }

    /// A failure stops no promotion: the skipped messages then wait for an operator here.
    async fn follow_decisions(&self) {
        let Promotion { duties, catalog, mirror, client, .. } = self.promotion;
        let decisions = super::skips::follow_decisions(duties, catalog, mirror, client);
        if let Err(why) = in_time(self.promotion.deadline(), Box::pin(decisions)).await {
            tracing::warn!(
                mirror = mirror.link.name,
                why,
                "copies may keep messages that the source has given up"
            );
        }
    }

    /// Lets the copies of a planned promotion wait that the items concern. Those in `begun` wait only for answers.
    fn wait_for(&mut self, items: Vec<LeftBehind>, begun: &BTreeSet<TopicId>) {
        if self.promotion.now {
            return;
        }
        let (promotion, mut waiting) = (&self.promotion, BTreeSet::new());
        for item in promotion.relevant(items).into_iter().filter(|item| !item.is_warning()) {
            let concerned = promotion.copies.iter().filter(|copy| promotion.concerns(&item, &copy.name));
            let stopped: Vec<_> =
                concerned.map(|copy| copy.id).filter(|id| item.is_unknown() || !begun.contains(id)).collect();
            self.hindrances.extend((!stopped.is_empty()).then_some(item));
            waiting.extend(stopped);
        }
        self.promotion.copies.retain(|copy| !waiting.contains(&copy.id));
    }

    /// Notes the promotion of the sealed copies.
    async fn finish(&self, after: &Comparison) {
        let promotion = &self.promotion;
        let (duties, name) = (promotion.duties, &promotion.mirror.link.name);
        // A failure stops no promotion: an item already says that these copies may lack messages.
        let last = promotion.last_known_lacks(after).await.unwrap_or_default();
        let mut items = [&after.left_behind[..], &self.found].concat();
        items.retain(|item| !item.is_for_dry_run());
        for copy in &promotion.copies {
            let noted = &promotion.mirror.copies[&copy.name];
            let is_stopped = (0..copy.queues.len() as u32).any(|it| noted.history(it) == QueueHistory::LOST);
            let (visible, delayed) = match after.queues.contains_key(&copy.id) {
                true => after.lacks(copy),
                false if is_stopped => {
                    items.push(LeftBehind::new(&copy.name, "", Cause::Uncounted));
                    continue;
                }
                false => (last.get(&copy.id).copied().unwrap_or(0), 0),
            };
            let lacking = [Cause::Messages(visible), Cause::Delayed(delayed)]
                .map(|it| LeftBehind::new(&copy.name, "", it));
            items.extend(lacking.into_iter().filter(|item| item.messages > Some(0)));
        }
        let mut left_behind = promotion.relevant(items);
        for item in &left_behind {
            tracing::warn!(mirror = name, text = item.text, "a promotion leaves something at the source");
        }
        let sealed = |copy: &&Topic| {
            let items: Vec<_> = left_behind
                .iter()
                .filter(|it| !it.is_warning() && promotion.concerns(it, &copy.name))
                .collect();
            let own = items.iter().filter(|it| it.topic == copy.name).filter_map(|it| it.messages);
            let is_counted = !items.iter().any(|it| it.is_uncounted());
            let missing = Some(own.fold(0, u64::saturating_add))
                .filter(|count| is_counted && (*count > 0 || items.is_empty()));
            tracing::info!(mirror = name, topic = copy.name, ?missing, "topic promoted");
            let answered = !items.iter().any(|it| it.is_unknown());
            let queues = copy.queues.len() as u32;
            let ordered_queues = copy.ordered().len() as u32;
            SealedCopy { topic: copy.id, missing, answered, queues, ordered_queues }
        };
        let copies = promotion.copies.iter().map(sealed).collect();
        LeftBehind::cut(&mut left_behind);
        if promotion.catalog.feature_level < FeatureLevel::HANDOVER {
            left_behind.clear();
        }
        let compared = Compared::of(&after.left_behind)
            .filter(|_| promotion.catalog.feature_level >= FeatureLevel::COMPARED_BROKERS);
        let promoted = MirrorAction::Promoted { name: name.clone(), copies, left_behind, compared };
        if let Err(error) = duties.requests.change_mirror(promoted, Instant::now() + WAIT_MAX).await {
            tracing::warn!(mirror = name, %error, "sealed copies are not promoted yet");
        }
    }
}

/// Which of these copies a broker group has sealed already.
async fn sealed_copies(duties: &Duties, copies: Vec<&Topic>) -> BTreeSet<TopicId> {
    let mut groups: BTreeMap<RaftGroupId, Vec<TopicId>> = BTreeMap::new();
    for copy in copies {
        for group in copy.groups() {
            groups.entry(group).or_default().push(copy.id);
        }
    }
    let deadline = Instant::now() + SHORT_WAIT_MAX;
    let ask =
        |(group, topics)| duties.requests.ask::<Vec<TopicId>>(group, Query::Sealed { topics }, deadline);
    // After a failure the next look asks again.
    join_all(groups.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
}

/// Lets all broker groups seal the copies. Removes those that are not sealed everywhere: the next look repeats it.
async fn seal(duties: &Duties, mirror: &str, copies: &mut Vec<&Topic>) {
    let (mut topics, mut seals) = (Vec::new(), Vec::new());
    for copy in copies.iter() {
        let seal = encode_seal_mirrored(copy.id);
        for group in copy.groups() {
            topics.push(copy.id);
            seals.push((group, seal.clone()));
        }
    }
    let outcomes = duties.router.submit_by_group(seals, Instant::now() + WAIT_MAX).await;
    let mut unsealed = BTreeSet::new();
    for (topic, outcome) in topics.into_iter().zip(outcomes) {
        if !matches!(outcome, Ok(Outcome::Done)) {
            tracing::warn!(mirror, topic = topic.0, ?outcome, "a copy is not sealed yet");
            unsealed.insert(topic);
        }
    }
    copies.retain(|copy| !unsealed.contains(&copy.id));
}

/// Seals promoted copies in a broker group that has missed it, while this node leads the group. Backups copy `meta` last. So a
/// restored `meta` can know of a promotion that is later than the backup of a broker group.
pub(crate) async fn keep_sealing(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, SEAL_EVERY, seal_promoted, || ()).await;
}

async fn seal_promoted(duties: &Duties, group: &Group, (): &mut ()) {
    let unsealed = group.replica().broker().unsealed_copies();
    if unsealed.is_empty() {
        return;
    }
    let catalog = duties.router.catalog.latest();
    let promoted = catalog.topics.values().filter(|topic| {
        // A catalog that is not up to date has a later promotion as a copy that is still written.
        unsealed.contains(&topic.id) && catalog.mirror_of(topic).is_none()
    });
    let seals: Vec<_> = promoted.map(|topic| encode_seal_mirrored(topic.id)).collect();
    for outcome in duties.router.submit_all(group.id, seals, Instant::now() + WAIT_MAX).await {
        if let Err(error) = outcome {
            tracing::warn!(group = %group.id, %error, "a promoted copy is not sealed yet");
        }
    }
}
