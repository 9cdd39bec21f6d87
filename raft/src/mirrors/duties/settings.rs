//! Lets copies and consumer groups follow the settings of the source, and lists those that cannot.

use std::collections::BTreeSet;
use std::time::Duration;

use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::features::FeatureLevel;
use machine::handover::{Cause, Followed, FollowedGroup, FollowedTopic, LeftBehind};
use machine::mirrors::{Mirror, Original};
use machine::request::{NewConsumerGroup, RequestError};
use machine::settings::{Rate, TopicSettings};
use machine::{MetaAction, MirrorAction};
use tokio::time::Instant;

use super::safer::safer;
use super::source::{MirrorClient, Retentions, SourceFacts};
use super::{guard, sentence};
use crate::duties::Duties;
use crate::limits::MIRROR_SETTINGS_AT_ONCE;
use crate::routing::submit::done;

/// Timeout of a command.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Removes the settings that the nodes of this cluster may not know. [`differences`] reports those of topics.
pub(super) fn within_level(facts: &mut SourceFacts, level: FeatureLevel) {
    facts.topics.iter_mut().for_each(|topic| topic.settings.remove_above(level));
    if level < FeatureLevel::RATE_PERIODS {
        for settings in facts.groups.iter_mut().map(|group| &mut group.settings) {
            settings.max_per_s = settings.max_rate.take().map(Rate::per_s).or(settings.max_per_s);
        }
    }
    if level < FeatureLevel::WORK_QUEUES {
        facts.groups.iter_mut().for_each(|group| group.settings.max_per_s = None);
    }
    if level < FeatureLevel::ISOLATED_RETRIES {
        facts.groups.iter_mut().for_each(|group| group.settings.isolate_retries = false);
    }
    if level < FeatureLevel::KEYS_IN_PLACE {
        facts.topics.iter_mut().for_each(|topic| topic.keyed_queues = 0);
    }
    if level < FeatureLevel::LASTING_KEEPING {
        facts.keeping.clear();
    }
}

/// Applies the changes of the source's settings. Returns a reason for each one that must wait, with the name of the copy that
/// holds it back. The name is empty for a consumer group's start, because every copy would deliver more with the old start.
pub(super) async fn follow(
    duties: &Duties,
    client: &dyn MirrorClient,
    name: &str,
    facts: &SourceFacts,
) -> Result<Vec<(String, String)>, String> {
    let catalog =
        duties.requests.confirmed_catalog(Instant::now() + WAIT_MAX).await.map_err(sentence)?.catalog;
    let Some(mirror) = catalog.mirrors.get(name) else { return Ok(Vec::new()) };
    let mut changed = changes(duties, &catalog, mirror, facts).await.map_err(sentence)?;
    if catalog.feature_level < FeatureLevel::HANDOVER {
        return Ok(Vec::new());
    }
    let mut safe = safer(&mirror.followed, &changed, duties.mirrors().default_retention_ms());
    changed.topics.retain(|topic, source| safe.topics.get(topic) != Some(&*source));
    changed.groups.retain(|group, source| safe.groups.get(group) != Some(&*source));
    let old_starts: BTreeSet<String> = changed
        .groups
        .iter()
        .filter(|(group, source)| safe.groups.get(*group).is_some_and(|kept| kept.start != source.start))
        .map(|(group, _)| group.clone())
        .collect();
    safe.topics.retain(|topic, source| mirror.followed.topics.get(topic) != Some(&*source));
    safe.groups.retain(|group, source| mirror.followed.groups.get(group) != Some(&*source));
    note(duties, name, safe).await?;

    // The rest can end messages, so the source must continue the copies that it concerns. A consumer group concerns all of them.
    let mut copies: Vec<&Topic> =
        facts.topics.iter().filter_map(|it| copy_of(&catalog, mirror, it)).collect();
    copies.retain(|copy| !changed.groups.is_empty() || changed.topics.contains_key(&copy.name));
    let ids: BTreeSet<_> = copies.iter().map(|copy| copy.id).collect();
    let withheld = guard::withheld_in(duties, client, &catalog, mirror, &ids).await?;
    let mut waiting = Vec::new();
    for copy in copies {
        let Some((_, why)) = withheld.iter().find(|(key, _)| key.topic == copy.id) else { continue };
        let why = why.text(&copy.name);
        if changed.topics.remove(&copy.name).is_some() {
            waiting.push((copy.name.clone(), format!("settings that keep less are not copied: {why}")));
        }
        for group in std::mem::take(&mut changed.groups).into_keys() {
            let text = format!("settings of consumer group {group} that keep less are not copied: {why}");
            let topic = if old_starts.contains(&group) { String::new() } else { copy.name.clone() };
            waiting.push((topic, text));
        }
    }
    note(duties, name, changed).await?;
    Ok(waiting)
}

/// The settings of the source that have changed. Those that only keep more messages are applied at once.
async fn changes(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    facts: &SourceFacts,
) -> Result<Followed, RequestError> {
    let keeping = facts.keeping.iter().filter(|(_, it)| it.keeps_failures);
    let keeping = keeping.filter_map(|(name, _)| catalog.consumers.get(name));
    let unmarked: Vec<_> = keeping.filter(|here| !here.keeps_failures).map(|here| here.id).collect();
    if !unmarked.is_empty() {
        done(duties.router.change(MetaAction::KeepFailures(unmarked), Instant::now() + WAIT_MAX).await?)?;
    }
    let follows = catalog.feature_level >= FeatureLevel::HANDOVER;
    let mut changed = Followed::default();
    for original in &facts.topics {
        let Some(retentions) = &facts.retentions else { break };
        let Some(copy) = copy_of(catalog, mirror, original) else { continue };
        let source = topic_at_source(duties, copy, original, retentions);
        let retention_ms = source.copying.retention_ms;
        if !follows && retention_ms.is_some() && copy.settings.retention_ms.is_none() {
            // A long retention must not wait for the feature level.
            let settings = TopicSettings { retention_ms, ..TopicSettings::default() };
            duties
                .requests
                .topics()
                .update(&copy.name, None, None, settings, Instant::now() + WAIT_MAX)
                .await?;
        }
        if mirror.followed.topics.get(&copy.name) != Some(&source) {
            changed.topics.insert(copy.name.clone(), source);
        }
    }
    for group in &facts.groups {
        let Some(here) = catalog.consumers.get(&group.name) else { continue };
        // The first note changes no setting. It lets a consumer group that was created by a guess follow later.
        if facts.guessed_groups.contains(&group.name) && was_equal(mirror, here) {
            continue;
        }
        let reads_elsewhere = reads_elsewhere(mirror, here, facts);
        let source = FollowedGroup { reads_elsewhere, ..group_at_source(here, group) };
        if is_followed(mirror, here, group) && mirror.followed.groups.get(&group.name) != Some(&source) {
            changed.groups.insert(group.name.clone(), source);
        }
    }
    Ok(changed)
}

async fn note(duties: &Duties, name: &str, mut changed: Followed) -> Result<(), String> {
    while !changed.is_empty() {
        let source = Followed {
            topics: std::iter::from_fn(|| changed.topics.pop_first()).take(MIRROR_SETTINGS_AT_ONCE).collect(),
            groups: std::iter::from_fn(|| changed.groups.pop_first()).take(MIRROR_SETTINGS_AT_ONCE).collect(),
        };
        let action = MirrorAction::Follow { name: name.to_owned(), source };
        duties.requests.change_mirror(action, Instant::now() + WAIT_MAX).await.map_err(sentence)?;
    }
    Ok(())
}

/// The copies and consumer groups that differ from the source, other than by an operator's change here.
pub(super) fn differences(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    facts: &SourceFacts,
) -> Vec<LeftBehind> {
    let mut found = Vec::new();
    for original in &facts.topics {
        let Some(copy) = copy_of(catalog, mirror, original) else { continue };
        let name = &copy.name;
        let needed = original.settings.level();
        let is_equal = |retentions| {
            topic_at_source(duties, copy, original, retentions).promoted == copy.settings.clone().for_copy()
        };
        let has_only_grown = copy.kind == original.kind && !has_layout_of(copy, original);
        let text = if has_only_grown && catalog.feature_level >= FeatureLevel::LATE_GROWTH {
            format!(
                "topic {name} has more queues or a later spread at the source: until its promotion, the copy gets them within ten \
                 seconds"
            )
        } else if !has_layout_of(copy, original) {
            // A mirror that has ended creates no copies.
            let again = match mirror.ended {
                true => "create a new mirror for this topic",
                false => "let the mirror copy it again",
            };
            format!(
                "topic {name} has another type, more queues or a later spread at the source, and its copy cannot follow: delete the \
                 copy, and {again}"
            )
        } else if catalog.feature_level < needed {
            format!(
                "topic {name} has settings at the source that need feature level {needed}: raise the feature level of this cluster"
            )
        } else if catalog.feature_level < FeatureLevel::HANDOVER
            && !facts.retentions.as_ref().is_none_or(is_equal)
        {
            format!(
                "topic {name} has other settings at the source: set them here with `ledgermq topic update`"
            )
        } else {
            continue;
        };
        found.push(LeftBehind::new(name, "", Cause::Settings(text)));
    }
    for group in &facts.groups {
        let name = &group.name;
        // RocketMQ knows few settings of a consumer group. So an operator may have created it here with better ones.
        let must_follow = |here: &&ConsumerGroup| facts.retentions.is_some() || was_equal(mirror, here);
        let Some(here) = catalog.consumers.get(name).filter(must_follow) else { continue };
        // A guess is FIFO only if a broker says so. That order must not be lost, whatever else is unknown.
        let loses_order = group.fifo && !here.fifo;
        if facts.guessed_groups.contains(name) && !loses_order {
            continue;
        }
        let text = if here.fifo != group.fifo {
            format!(
                "consumer group {name} is FIFO in only one of the clusters: delete the consumer group here, and the mirror \
                 creates it again"
            )
        } else if !was_equal(mirror, here) && here.start != group.start {
            format!(
                "consumer group {name} has another --from at the source: delete the consumer group here, and the mirror creates \
                 it again"
            )
        } else if !is_followed(mirror, here, group) {
            format!(
                "consumer group {name} has other settings at the source: set them here with `ledgermq group update`, or delete the \
                 consumer group here, and the mirror creates it again"
            )
        } else {
            continue;
        };
        found.push(LeftBehind::new("", name, Cause::Settings(text)));
    }
    found
}

/// Whether a copy has the type and all queues of its original, also for message groups. It cannot always follow during a promotion:
/// see [`Original::has_outgrown`]. If it missed a spread, a message group would continue in another queue, and overtake its copied
/// messages.
fn has_layout_of(copy: &Topic, original: &Original) -> bool {
    copy.kind == original.kind && has_queues_of(copy, original)
}

/// As [`has_layout_of`], whatever the types are.
pub(super) fn has_queues_of(copy: &Topic, original: &Original) -> bool {
    copy.queues.len() >= original.queues as usize && copy.ordered().len() >= original.ordered_queues as usize
}

fn copy_of<'c>(catalog: &'c Catalog, mirror: &Mirror, original: &Original) -> Option<&'c Topic> {
    mirror.copies.get(&original.name).filter(|copy| copy.original == original.id)?;
    catalog.topics.get(&original.name).filter(|topic| mirror.writes(topic))
}

fn topic_at_source(
    duties: &Duties,
    copy: &Topic,
    original: &Original,
    retentions: &Retentions,
) -> FollowedTopic {
    let (default_ms, expires) = (duties.mirrors().default_retention_ms(), !original.settings.is_compacted());
    let (own_ms, retention_bytes) = retentions.topics.get(&original.name).copied().unwrap_or_default();
    let inherits = expires && !original.settings.keeps_unacknowledged();
    let retention_ms = own_ms.or(retentions.default_ms.filter(|ms| inherits && *ms != default_ms));
    let long_ms = retention_ms.filter(|ms| expires && *ms >= default_ms);
    FollowedTopic {
        id: copy.id,
        kind: original.kind,
        copying: TopicSettings { retention_ms: long_ms, ..original.settings.clone() },
        promoted: TopicSettings { retention_ms, retention_bytes, ..original.settings.clone() },
    }
}

fn group_at_source(here: &ConsumerGroup, group: &NewConsumerGroup) -> FollowedGroup {
    FollowedGroup {
        id: here.id,
        max_attempts: group.max_attempts,
        start: group.start,
        settings: group.settings.clone(),
        reads_elsewhere: false,
    }
}

/// Whether a consumer group stops to count as new. One that is older than the mirror may wait for a topic of this cluster.
fn reads_elsewhere(mirror: &Mirror, here: &ConsumerGroup, facts: &SourceFacts) -> bool {
    let before = mirror.followed.groups.get(&here.name).filter(|before| before.id == here.id);
    match facts.keeping.get(&here.name).and_then(|keeping| keeping.reads_elsewhere) {
        Some(reads_elsewhere) => reads_elsewhere && here.created_ms >= mirror.created_ms,
        None => before.is_some_and(|before| before.reads_elsewhere),
    }
}

/// A consumer group follows the source once both were equal. One that existed here before may serve other topics.
fn is_followed(mirror: &Mirror, here: &ConsumerGroup, group: &NewConsumerGroup) -> bool {
    here.fifo == group.fifo
        && (was_equal(mirror, here) || FollowedGroup::of(here) == group_at_source(here, group))
}

/// Whether a consumer group has had the settings of the source, and follows them.
pub(super) fn was_equal(mirror: &Mirror, here: &ConsumerGroup) -> bool {
    mirror.followed.groups.get(&here.name).is_some_and(|before| before.id == here.id)
}

#[cfg(test)]
mod tests {
    use machine::catalog::{Mapping, TopicType};
    use machine::names::{RaftGroupId, TopicId};

    use super::*;

    #[test]
    fn a_copy_that_has_missed_a_spread_differs_from_its_original() {
        let copy = Topic {
            id: TopicId(1),
            name: "orders".into(),
            kind: TopicType::Fifo,
            queues: vec![RaftGroupId(1); 4],
            created_ms: 0,
            revision: 0,
            settings: TopicSettings::default(),
            spread: 1,
            mapping: Mapping::default(),
        };
        let original = |queues, ordered_queues| Original {
            name: "orders".into(),
            id: 7,
            kind: TopicType::Fifo,
            queues,
            ordered_queues,
            keyed_queues: 0,
            settings: TopicSettings::default(),
            via: Vec::new(),
        };
        assert!(has_layout_of(&copy, &original(4, 1)));
        assert!(!has_layout_of(&copy, &original(8, 1)), "the original has got queues");
        assert!(!has_layout_of(&copy, &original(4, 4)), "the original was spread");
    }
}
