//! Checks the settings of compacted topics.

use crate::catalog::{Topic, TopicType};
use crate::request::Rejection;
use crate::settings::TopicSettings;

/// Whether a topic can have its settings. `before` are those that it had, if it exists.
pub(crate) fn check(topic: &Topic, before: Option<&TopicSettings>) -> Result<(), Rejection> {
    let (name, settings) = (&topic.name, &topic.settings);
    let refused = |why| Err(Rejection::Invalid(why));
    match before.map(TopicSettings::is_compacted) {
        Some(false) if settings.is_compacted() => {
            return refused(errors::compacted_later(name));
        }
        Some(true) if !settings.is_compacted() => {
            return refused(errors::compacted_before(name));
        }
        _ => {}
    }
    if !settings.is_compacted() {
        return match settings.compact_after_ms.or(settings.deletes_kept_ms) {
            Some(_) => refused(errors::compacted_not(name)),
            None => Ok(()),
        };
    }
    if !matches!(topic.kind, TopicType::Normal | TopicType::Fifo) {
        return refused(errors::compacted_type(name));
    }
    if settings.ttl_ms.is_some() {
        return refused(errors::compacted_ttl(name));
    }
    if settings.dedup_property.is_some() {
        return refused(errors::compacted_dedup(name));
    }
    Ok(())
}
