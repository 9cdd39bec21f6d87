//! Checks the settings of tiered topics.

use std::collections::BTreeMap;

use crate::catalog::{DEAD_LETTERS_PREFIX, Topic, TopicType};
use crate::limits::TIERED_TOPICS_MAX;
use crate::request::Rejection;
use crate::settings::TopicSettings;

/// Whether a topic can have its settings, beside the others in the catalog. `before` are those that it had, if it exists.
pub(crate) fn check(
    topic: &Topic,
    before: Option<&TopicSettings>,
    others: &BTreeMap<String, Topic>,
) -> Result<(), Rejection> {
    let name = &topic.name;
    let refused = |why| Err(Rejection::Invalid(why));
    let was_tiered = before.is_some_and(TopicSettings::is_tiered);
    if !topic.settings.is_tiered() {
        return match was_tiered {
            true => refused(errors::tier_stays(name)),
            false => Ok(()),
        };
    }
    if topic.settings.is_compacted() {
        return refused(errors::tier_compacted(name));
    }
    if topic.kind == TopicType::Lite {
        return refused(errors::tier_lite(name));
    }
    if name.starts_with(DEAD_LETTERS_PREFIX) {
        return refused(errors::tier_dead_letters(name));
    }
    let tiered = || others.values().filter(|other| other.settings.is_tiered()).count();
    if !was_tiered && tiered() >= TIERED_TOPICS_MAX {
        return refused(errors::tier_many(TIERED_TOPICS_MAX));
    }
    Ok(())
}
