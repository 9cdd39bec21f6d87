//! Warns if the first start of a restored cluster would delete messages, or lock its users out.

use config::Options;
use credentials::secrets_key::SecretsKey;
use machine::catalog::Catalog;
use machine::settings::{DELETES_KEPT_MS, TopicSettings};
use terminal::output::note;

use super::restore::Target;

const HOUR_MS: u64 = 3_600_000;

/// Prints the warnings for a backup that was completed at `taken_ms`.
pub(super) fn warn(catalog: &Catalog, taken_ms: u64, targets: &[Target<'_>]) {
    let now_ms = raft::clock::now_ms();
    let backup_ms = now_ms.saturating_sub(taken_ms);
    let keys = exceeded_keys(targets, backup_ms);
    if !keys.is_empty() {
        note(&format!(
            "warning: the backup is {} h old, so restored data can expire by {}. That age counts from one day after the start. \
             To keep the data, raise each named key in every node's configuration first",
            backup_ms / HOUR_MS,
            keys.join(" and ")
        ));
    }
    let expiring: Vec<String> = catalog
        .topics
        .values()
        .filter_map(|topic| {
            let flags = exceeded_flags(&topic.settings, now_ms.saturating_sub(topic.created_ms), backup_ms);
            (!flags.is_empty()).then(|| format!("{} ({})", topic.name, flags.join(", ")))
        })
        .collect();
    if !expiring.is_empty() {
        note(&format!(
            "warning: restored messages can expire by the limits of these topics: {}. The age of the backup counts at once for \
             --ttl, and from one day after the start for the others. To keep the messages, raise the limits with `topic update` \
             right after the start, before any consumer runs",
            expiring.join(", ")
        ));
    }
    if targets.iter().any(|Target(options)| has_other_key(catalog, options)) {
        note(
            "warning: access.secrets_key is not the key of the cluster in the backup, so no signature of a user will match. \
             Give every node the original's file before the start",
        );
    }
}

/// Whether a backup of this age is near a limit, or beyond it. The age counts twice, because time passes until the start.
fn outlives(backup_ms: u64, limit_ms: u64) -> bool {
    backup_ms.saturating_mul(2) > limit_ms
}

/// The keys of the limits by age that the backup outlives on any node.
fn exceeded_keys(targets: &[Target<'_>], backup_ms: u64) -> Vec<&'static str> {
    let exceeded = |key: &'static str, limit_ms: fn(&Options) -> u64| {
        targets.iter().any(|Target(options)| outlives(backup_ms, limit_ms(options))).then_some(key)
    };
    let retention = exceeded("retention.max_age_ms", |it| it.retention.max_age_ms.0);
    let open =
        exceeded("transactions.open_max_hours", |it| u64::from(it.transactions.open_max_hours) * HOUR_MS);
    retention.into_iter().chain(open).collect()
}

/// The flags of a topic's limits by age that its messages can exceed. Only the age of the topic, `topic_ms`, bounds theirs.
fn exceeded_flags(settings: &TopicSettings, topic_ms: u64, backup_ms: u64) -> Vec<&'static str> {
    let deletes_kept_ms =
        settings.is_compacted().then_some(settings.deletes_kept_ms.unwrap_or(DELETES_KEPT_MS));
    let limits = [
        ("--retention", settings.retention_ms),
        ("--ttl", settings.ttl_ms),
        ("--lite-idle", settings.lite_idle_ms),
        ("--compact-after", settings.compact_after_ms),
        ("--deletes-kept", deletes_kept_ms),
    ];
    let is_exceeded = |limit_ms: u64| limit_ms > 0 && (limit_ms < topic_ms || outlives(backup_ms, limit_ms));
    limits
        .into_iter()
        .filter(|(_, limit_ms)| limit_ms.is_some_and(is_exceeded))
        .map(|(flag, _)| flag)
        .collect()
}

/// Whether the node cannot decrypt the secrets of the users. A file that this command cannot read may still be right for the node.
fn has_other_key(catalog: &Catalog, options: &Options) -> bool {
    let Some(user) = catalog.users.values().next() else { return false };
    match options.access.makes_key() {
        true => options.access.enabled,
        false => SecretsKey::read(&options.access.secrets_key)
            .is_ok_and(|key| key.open(&user.name, &user.secret).is_err()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use machine::access::{Role, User};

    use super::*;

    #[test]
    fn an_old_backup_names_each_key_that_it_outlives() {
        let mut options = Options::default();
        assert!(exceeded_keys(&[Target(&options)], HOUR_MS).is_empty());
        let keys = exceeded_keys(&[Target(&options)], 96 * HOUR_MS);
        assert_eq!(keys, ["retention.max_age_ms", "transactions.open_max_hours"]);
        options.retention.max_age_ms.0 = 1_000 * HOUR_MS;
        assert_eq!(exceeded_keys(&[Target(&options)], 96 * HOUR_MS), ["transactions.open_max_hours"]);
    }

    #[test]
    fn a_topic_names_each_limit_that_its_messages_can_exceed() {
        let settings = TopicSettings {
            retention_ms: Some(HOUR_MS),
            ttl_ms: Some(HOUR_MS),
            lite_idle_ms: Some(HOUR_MS),
            compact: Some(true),
            compact_after_ms: Some(HOUR_MS),
            ..TopicSettings::default()
        };
        let all = ["--retention", "--ttl", "--lite-idle", "--compact-after", "--deletes-kept"];
        assert_eq!(exceeded_flags(&settings, 96 * HOUR_MS, 0), all);
        assert_eq!(exceeded_flags(&settings, HOUR_MS, HOUR_MS), all[..4]);
        assert!(exceeded_flags(&settings, 1_000, 1_000).is_empty());
        assert!(exceeded_flags(&TopicSettings::default(), 96 * HOUR_MS, 96 * HOUR_MS).is_empty());
    }

    #[test]
    fn only_the_key_of_the_original_fits() {
        let dir = tempfile::tempdir().unwrap();
        let [original, other] = ["original", "other"].map(|name| dir.path().join(name));
        for file in [&original, &other] {
            SecretsKey::make(file).unwrap();
        }
        let user = User {
            name: "admin".to_owned(),
            secret: SecretsKey::read(&original).unwrap().seal("admin", b"secret").unwrap(),
            role: Role::Admin,
            enabled: true,
            created_ms: 0,
            revision: 0,
            rules: Vec::new(),
        };
        let catalog = Catalog { users: Arc::new([(user.name.clone(), user)].into()), ..Catalog::default() };
        let mut options = Options::default();
        for (file, is_other) in [(original, false), (other, true)] {
            options.access.secrets_key = file;
            assert_eq!(has_other_key(&catalog, &options), is_other);
        }
    }
}
