//! The part of a change of settings that ends no messages. It needs no comparison with the source: a guard against loss never holds
//! back a change that keeps more.

use machine::catalog::StartFrom;
use machine::handover::{Followed, FollowedGroup, FollowedTopic};
use machine::settings::{ACKNOWLEDGED_KEPT_MS, DELETES_KEPT_MS, GroupSettings, TopicSettings};

/// The `changed` settings, with the `noted` value of each field that would keep less. `default_ms` is the retention of this cluster.
pub(super) fn safer(noted: &Followed, changed: &Followed, default_ms: u64) -> Followed {
    let mut safe = Followed::default();
    for (name, new) in &changed.topics {
        let old = noted.topics.get(name).filter(|old| old.id == new.id);
        // A copy is created with the keep mode of its original.
        let unset = TopicSettings {
            keep_unacknowledged: new.copying.keep_unacknowledged,
            ..TopicSettings::default()
        };
        let copying = of_topic(old.map_or(&unset, |old| &old.copying), &new.copying, default_ms);
        let promoted = of_topic(old.map_or(&unset, |old| &old.promoted), &new.promoted, default_ms);
        safe.topics.insert(name.clone(), FollowedTopic { id: new.id, kind: new.kind, copying, promoted });
    }
    for (name, new) in &changed.groups {
        let group = match noted.groups.get(name).filter(|old| old.id == new.id) {
            Some(old) => of_group(old, new),
            // The first note changes no setting.
            None => FollowedGroup { reads_elsewhere: false, ..new.clone() },
        };
        safe.groups.insert(name.clone(), group);
    }
    safe
}

fn of_topic(old: &TopicSettings, new: &TopicSettings, default_ms: u64) -> TopicSettings {
    let keeping = if old.keeps_unacknowledged() { old } else { new };
    let unset_ms = |mode: &TopicSettings| {
        if new.is_compacted() {
            u64::MAX
        } else if mode.keeps_unacknowledged() {
            ACKNOWLEDGED_KEPT_MS
        } else {
            default_ms
        }
    };
    // An unset retention can be shorter in the new keep mode, so its old value becomes explicit.
    let old_ms = old.retention_ms.or(Some(unset_ms(old)).filter(|ms| *ms > unset_ms(keeping)));
    TopicSettings {
        retention_ms: larger(old_ms, new.retention_ms, unset_ms(keeping)),
        retention_bytes: larger(old.retention_bytes, new.retention_bytes, u64::MAX),
        ttl_ms: larger(old.ttl_ms, new.ttl_ms, u64::MAX),
        lite_idle_ms: larger(old.lite_idle_ms, new.lite_idle_ms, u64::MAX),
        compact_after_ms: larger(old.compact_after_ms, new.compact_after_ms, 0),
        deletes_kept_ms: larger(old.deletes_kept_ms, new.deletes_kept_ms, DELETES_KEPT_MS),
        keep_unacknowledged: keeping.keep_unacknowledged,
        ..new.clone()
    }
}

fn of_group(old: &FollowedGroup, new: &FollowedGroup) -> FollowedGroup {
    let start = match (old.start, new.start) {
        (_, StartFrom::First) => StartFrom::First,
        (StartFrom::Time(old_ms), StartFrom::Time(new_ms)) => StartFrom::Time(old_ms.min(new_ms)),
        (StartFrom::Time(old_ms), StartFrom::Last) if old_ms > crate::clock::now_ms() => StartFrom::Last,
        // The other pairs have no order. The copies get the offsets of the new start all the same.
        (start, _) => start,
    };
    let isolate_retries = old.settings.isolate_retries || new.settings.isolate_retries;
    FollowedGroup {
        id: new.id,
        max_attempts: old.max_attempts.max(new.max_attempts),
        start,
        settings: GroupSettings { isolate_retries, ..new.settings.clone() },
        reads_elsewhere: old.reads_elsewhere && new.reads_elsewhere,
    }
}

/// The larger of two limits. A limit that is not set counts as `unset`.
fn larger(old: Option<u64>, new: Option<u64>, unset: u64) -> Option<u64> {
    if old.unwrap_or(unset) > new.unwrap_or(unset) { old } else { new }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_keep_mode_does_not_shorten_an_unset_retention() {
        let (unset, default_ms) = (TopicSettings::default(), 100 * ACKNOWLEDGED_KEPT_MS);
        let keeping = TopicSettings { keep_unacknowledged: Some(true), ..TopicSettings::default() };
        let safe = of_topic(&unset, &keeping, default_ms);
        assert_eq!(safe, TopicSettings { retention_ms: Some(default_ms), ..keeping.clone() });
        assert_eq!(of_topic(&safe, &keeping, default_ms), safe);
        assert_eq!(of_topic(&keeping, &keeping, default_ms), keeping);
    }
}
