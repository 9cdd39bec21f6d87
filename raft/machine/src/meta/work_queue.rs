//! Topics that have all their queues in one broker group.

use crate::catalog::{Catalog, DEAD_LETTERS_PREFIX, Topic};
use crate::features::FeatureLevel;
use crate::names::RaftGroupId;
use crate::request::Rejection;

/// Whether a topic can be in the broker group that its settings name: that group exists, and no queue would have to move.
pub(crate) fn check_broker_group(topic: &Topic, catalog: &Catalog) -> Result<(), Rejection> {
    let Some(group) = topic.settings.broker_group.map(RaftGroupId) else { return Ok(()) };
    if !catalog.groups.contains(&group) {
        return Err(Rejection::Invalid(errors::broker_group_missing(group)));
    }
    match catalog.topics.get(&topic.name).is_none_or(|before| before.groups() == [group]) {
        true => Ok(()),
        false => Err(Rejection::Invalid(errors::broker_group_stays(&topic.name))),
    }
}

/// Puts the new queues of a topic with a broker group into that group, and keeps the setting true: the group may have got a
/// successor, and the setting of a copy names a broker group of its source.
pub(crate) fn confine(topic: &mut Topic, catalog: &Catalog) {
    if topic.name.starts_with(DEAD_LETTERS_PREFIX) && catalog.feature_level >= FeatureLevel::EXACT_REPEATS {
        // It needs a queue in every broker group: without one, its consumer group cannot receive there.
        let groups = topic.groups();
        topic.settings.broker_group =
            topic.settings.broker_group.filter(|number| groups == [RaftGroupId(*number)]);
        return;
    }
    let placed = catalog.topics.get(&topic.name).map_or(0, |before| before.queues.len());
    let Some(number) = topic.settings.broker_group else { return keep_together(topic, placed, catalog) };
    let group = match topic.queues[..placed] {
        [] if catalog.groups.contains(&RaftGroupId(number)) => Some(RaftGroupId(number)),
        // Topics that are together at the source are together here.
        [] => catalog.groups.get(number as usize % catalog.groups.len().max(1)).copied(),
        [first, ..] => topic.queues[..placed].iter().all(|other| *other == first).then_some(first),
    };
    if let Some(group) = group {
        topic.queues[placed..].fill(group);
    }
    topic.settings.broker_group = group.map(|group| group.0);
}

/// Keeps a topic with a dedup property in one broker group, unless its `placed` queues are apart already. One broker group compares
/// a value, so only then can a message go to the queue of its producer's choice or of its message group, and still meet its repeat.
fn keep_together(topic: &mut Topic, placed: usize, catalog: &Catalog) {
    if topic.settings.dedup_property.is_some()
        && catalog.feature_level >= FeatureLevel::EXACT_REPEATS
        && let Some(first) = topic.queues.first().copied()
        && topic.queues[..placed].iter().all(|other| *other == first)
    {
        topic.queues.fill(first);
    }
}

/// Keeps each business key in its broker group when a topic in several gets more queues: see [`crate::catalog::Mapping::keyed`]. A new
/// queue joins the earlier one whose keys it shares.
pub(crate) fn keep_keys_in_place(topic: &mut Topic, catalog: &Catalog) {
    let Some(before) = catalog.topics.get(&topic.name) else { return };
    let (placed, has_keys) = (before.queues.len(), |topic: &Topic| topic.settings.dedup_property.is_some());
    if catalog.mirror_of(topic).is_none() && catalog.feature_level >= FeatureLevel::KEYS_IN_PLACE {
        let moves_keys = has_keys(before) && placed < topic.queues.len() && topic.groups().len() > 1;
        if !has_keys(topic) {
            topic.mapping.keyed = 0;
        } else if moves_keys && topic.mapping.keyed == 0 {
            topic.mapping.keyed = placed as u32;
        }
    }
    let keyed = topic.mapping.keyed as usize;
    // A topic of dead letters needs a queue in every broker group.
    if keyed != 0 && !topic.name.starts_with(DEAD_LETTERS_PREFIX) {
        for number in placed..topic.queues.len() {
            topic.queues[number] = topic.queues[number % keyed];
        }
    }
}
