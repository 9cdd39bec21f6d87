//! The settings that must be equal on all nodes. A node reports them in its status, and the doctor compares them.

use std::collections::HashMap;

use config::Options;
use credentials::secrets_key::SecretsKey;

/// The values by their keys. Every user who may see the cluster's status can read them, so none may be a secret.
pub(super) fn of(options: &Options, key: Option<&SecretsKey>) -> HashMap<String, String> {
    let key = key.map_or_else(
        || "not set".to_owned(),
        |key| format!("the key with fingerprint {}", key.fingerprint()),
    );
    let settings = [
        ("retention.max_age_ms", options.retention.max_age_ms.to_string()),
        ("retention.log_bytes", options.retention.log_bytes.to_string()),
        ("access.enabled", options.access.enabled.to_string()),
        ("access.secrets_key", key),
    ];
    settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
