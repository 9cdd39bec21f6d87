//! The settings that a topic can have together, and the settings that cannot change.
//!
//! `meta` applies these rules, and stores its refusals. Replicas of two versions have the same digest only if both refuse the same
//! requests with the same text (R4), so keep the order of the rules.

use errors::ErrorText;

use crate::catalog::{DEAD_LETTERS_PREFIX, TopicType};
use crate::limits::TIERED_TOPICS_MAX;
use crate::settings::TopicSettings;

/// A topic that is to be created or changed.
#[derive(Clone, Copy, Debug)]
pub struct WantedTopic<'a> {
    /// Its name.
    pub name: &'a str,
    /// The type that it would have.
    pub kind: TopicType,
    /// The settings that it would have.
    pub settings: &'a TopicSettings,
    /// Its present settings, if it exists.
    pub before: Option<&'a TopicSettings>,
}

impl WantedTopic<'_> {
    /// Why the topic cannot be as wanted. `tiered_topics` counts the topics of the cluster that are tiered already.
    pub fn problem(self, tiered_topics: impl FnOnce() -> usize) -> Option<ErrorText> {
        self.compaction().or_else(|| self.tier(tiered_topics)).or_else(|| self.keeping())
    }

    fn compaction(self) -> Option<ErrorText> {
        let WantedTopic { name, kind, settings, before } = self;
        match (before.map(TopicSettings::is_compacted), settings.is_compacted()) {
            (Some(false), true) => Some(errors::compacted_later(name)),
            (Some(true), false) => Some(errors::compacted_before(name)),
            (_, false) => {
                settings.compact_after_ms.or(settings.deletes_kept_ms).map(|_| errors::compacted_not(name))
            }
            _ if !matches!(kind, TopicType::Normal | TopicType::Fifo) => Some(errors::compacted_type(name)),
            _ if settings.ttl_ms.is_some() => Some(errors::compacted_ttl(name)),
            _ => settings.dedup_property.is_some().then(|| errors::compacted_dedup(name)),
        }
    }

    fn tier(self, tiered_topics: impl FnOnce() -> usize) -> Option<ErrorText> {
        let WantedTopic { name, kind, settings, before } = self;
        let was_tiered = before.is_some_and(TopicSettings::is_tiered);
        if !settings.is_tiered() {
            was_tiered.then(|| errors::tier_stays(name))
        } else if settings.is_compacted() {
            Some(errors::tier_compacted(name))
        } else if kind == TopicType::Lite {
            Some(errors::tier_lite(name))
        } else if name.starts_with(DEAD_LETTERS_PREFIX) {
            Some(errors::tier_dead_letters(name))
        } else {
            (!was_tiered && tiered_topics() >= TIERED_TOPICS_MAX)
                .then(|| errors::tier_many(TIERED_TOPICS_MAX))
        }
    }

    /// Only a consumer or an operator may end a message that the topic keeps.
    fn keeping(self) -> Option<ErrorText> {
        let WantedTopic { name, kind, settings, .. } = self;
        let deletes = settings.is_compacted()
            || settings.ttl_ms.is_some()
            || settings.retention_bytes.is_some()
            || kind == TopicType::Lite;
        match settings.keeps_unacknowledged() {
            true => deletes.then(|| errors::keep_conflict(name)),
            false => settings.max_backlog.map(|_| errors::backlog_needs_keep(name)),
        }
    }
}
