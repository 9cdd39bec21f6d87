//! Finds the entries of [`Mirror::copies`] that have outlived their topics. Such an entry would count against the mirror's limit,
//! and hide a new topic with its name.
//!
//! The entry of a promoted topic stays while the source lists its original, even if the topic is deleted here. Otherwise the
//! mirror would copy the finished messages again.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::Catalog;
use machine::mirrors::{Copied, CopyState, Mirror, Original, matches};
use machine::names::TopicId;

use super::source::SourceFacts;

/// The copies that the mirror must forget. `facts` must be newer than `mirror`.
pub(super) fn copies(catalog: &Catalog, mirror: &Mirror, facts: &SourceFacts) -> BTreeSet<TopicId> {
    let originals: BTreeMap<&String, &Original> = facts.topics.iter().map(|it| (&it.name, it)).collect();
    let refused: BTreeSet<&String> = facts.refused.iter().map(|(name, _)| name).collect();
    let is_outlived = |name: &String, copy: &Copied| {
        let is_deleted = !copy.exists(catalog, name);
        match originals.get(name) {
            // Without its entry, a selected name that the source lacks would stop a planned promotion.
            None if mirror.link.topics.contains(name) => false,
            _ if copy.is_written() => is_deleted,
            Some(original) => is_replaced(catalog, facts, copy, original),
            // Apache RocketMQ does not list a topic while its brokers are down.
            None if !numbers_topics(facts) && matches(&mirror.link.topics, name) => false,
            // The original of a name that is not selected may still exist, and be selected again.
            None if numbers_topics(facts) && !matches(&mirror.link.topics, name) => false,
            None => is_deleted && !refused.contains(name),
        }
    };
    mirror.copies.iter().filter(|(name, copy)| is_outlived(name, copy)).map(|(_, copy)| copy.topic).collect()
}

/// The topics of the source that an entry hides, each with a sentence for people. The mirror keeps such an entry if it has ended,
/// if the feature level is too low, or if the source cannot tell a new topic from the promoted one.
pub(super) fn hidden(catalog: &Catalog, mirror: &Mirror, facts: &SourceFacts) -> Vec<(String, String)> {
    let is_hidden = |original: &&Original| {
        let Some(copy) = mirror.copies.get(&original.name) else { return false };
        let is_deleted = !copy.exists(catalog, &original.name);
        match copy.state {
            CopyState::Copying => false,
            // An operator can delete a copy, so that the promotion of the whole mirror does not wait for it.
            CopyState::Promoting { .. } => is_deleted && !mirror.ended,
            CopyState::Promoted { .. } => {
                is_replaced(catalog, facts, copy, original) || (is_deleted && !numbers_topics(facts))
            }
        }
    };
    let report = |Original { name, .. }: &Original| {
        let why = format!(
            "topic {name} is not copied, because this mirror has promoted a topic with that name: leave it out with \
             `ledgermq mirror update`. Another mirror can copy it"
        );
        (name.clone(), why)
    };
    facts.topics.iter().filter(is_hidden).map(report).collect()
}

/// Whether this is the name of a promoted topic that was deleted here, and the source cannot tell its original from a new topic.
pub(super) fn may_be_promoted(catalog: &Catalog, mirror: &Mirror, facts: &SourceFacts, name: &str) -> bool {
    let is_gone = |copy: &Copied| !copy.is_written() && !copy.exists(catalog, name);
    !numbers_topics(facts) && mirror.copies.get(name).is_some_and(is_gone)
}

/// Whether the source has another topic in the place of a promoted one's original. During a failback it has a copy of the promoted
/// topic itself, and nothing is missing here.
fn is_replaced(catalog: &Catalog, facts: &SourceFacts, copy: &Copied, original: &Original) -> bool {
    let is_failback = copy.exists(catalog, &original.name)
        && catalog.cluster_id.is_some_and(|own| original.via.contains(&own));
    numbers_topics(facts) && original.id != copy.original && !is_failback
}

/// Whether [`Original::id`] identifies a topic. For Apache RocketMQ it only stands for the topic's brokers.
fn numbers_topics(facts: &SourceFacts) -> bool {
    facts.retentions.is_some()
}
