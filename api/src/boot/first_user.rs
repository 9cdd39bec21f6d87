//! The first administrator. The first node that finds no users creates it, once.

use std::path::Path;
use std::time::Duration;

use credentials::secret::{self, FIRST_ADMINISTRATOR};
use credentials::secrets_key::{SecretsKey, SecretsKeyError};
use machine::AccessAction;
use machine::access::{Role, Users};
use machine::request::{Rejection, RequestError};
use raft::node::Node;
use thiserror::Error;
use tokio::time::{Instant, sleep};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// After this time without success, the reason is logged.
const PATIENCE: Duration = Duration::from_secs(10);

/// The first administrator cannot be created.
#[derive(Debug, Error)]
pub enum FirstError {
    /// The file with the secret cannot be read.
    #[error("cannot read access.admin_secret {path}: {source}")]
    Read {
        /// The file.
        path: String,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The secret in the file is invalid.
    #[error("access.admin_secret {path}: {reason}")]
    Secret {
        /// The file.
        path: String,
        /// The reason.
        reason: String,
    },
    /// The secret cannot be encrypted.
    #[error(transparent)]
    Seal(#[from] SecretsKeyError),
}

/// Reads the configured secret.
///
/// # Errors
/// [`FirstError::Read`], [`FirstError::Secret`].
pub fn chosen(path: &Path) -> Result<String, FirstError> {
    let named = || path.display().to_string();
    let text = secret::read(path).map_err(|source| FirstError::Read { path: named(), source })?;
    secret::check(&text).map_err(|why| FirstError::Secret { path: named(), reason: why.to_string() })?;
    Ok(text)
}

/// Creates the first administrator if there are no users, and tries until it succeeds. Returns the secret if it was
/// generated here: it cannot be shown later.
///
/// # Errors
/// [`FirstError::Seal`].
pub async fn make(node: &Node, key: &SecretsKey, chosen: Option<&str>) -> Result<Option<String>, FirstError> {
    let secret = chosen.map_or_else(secret::new, str::to_owned);
    let sealed = key.seal(FIRST_ADMINISTRATOR, secret.as_bytes())?;
    // The founding raises the feature level, and ends with the broker groups. Until then the node logs the founders it waits for.
    if node.catalog_changes().wait_for(|catalog| !catalog.groups.is_empty()).await.is_err() {
        return Ok(None);
    }
    let began = Instant::now();
    let mut said = false;
    loop {
        // This node may not know the newest users. With `first`, the command fails if there are any.
        let catalog = node.catalog();
        if let Some(user) = catalog.users.values().next() {
            if is_own(&catalog.users, &sealed) {
                return Ok(chosen.is_none().then_some(secret));
            }
            if let Err(error) = key.open(&user.name, &user.secret) {
                tracing::error!(user = user.name, %error, "cannot decrypt the secret of a user: all access is denied");
            }
            return Ok(None);
        }
        let (name, role) = (FIRST_ADMINISTRATOR.to_owned(), Role::Admin);
        let action = AccessAction::CreateUser { name, secret: sealed.clone(), role, first: true };
        match node.topics().change_access(action, Instant::now() + ATTEMPT_TIMEOUT).await {
            Ok(()) => return Ok(chosen.is_none().then_some(secret)),
            Err(RequestError::Rejected(Rejection::AlreadyExists { .. })) => {
                // Perhaps by an earlier attempt of this node. Its catalog will show that.
                if node.catalog_changes().wait_for(|catalog| !catalog.users.is_empty()).await.is_err() {
                    return Ok(None);
                }
            }
            Err(RequestError::Stopping) => return Ok(None),
            Err(error) => {
                if began.elapsed() > PATIENCE && !std::mem::replace(&mut said, true) {
                    tracing::warn!(%error, "cannot create the first administrator yet: all access is denied");
                }
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Whether the first administrator has this encrypted secret. The command of an attempt can be committed after the attempt
/// has timed out. Then only this node knows the secret.
fn is_own(users: &Users, sealed: &[u8]) -> bool {
    users.get(FIRST_ADMINISTRATOR).is_some_and(|user| user.secret == sealed)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use machine::access::User;

    use super::*;

    #[test]
    fn an_attempt_that_timed_out_may_have_created_the_administrator() {
        let user = |name: &str, secret: &[u8]| User {
            name: name.to_owned(),
            secret: secret.to_owned(),
            role: Role::Admin,
            enabled: true,
            created_ms: 0,
            revision: 0,
            rules: Vec::new(),
        };
        let users = |user: User| -> Users { Arc::new([(user.name.clone(), user)].into()) };
        assert!(is_own(&users(user(FIRST_ADMINISTRATOR, b"own")), b"own"), "its secret would be lost");
        assert!(!is_own(&users(user(FIRST_ADMINISTRATOR, b"of another node")), b"own"));
        assert!(!is_own(&users(user("other", b"own")), b"own"));
    }
}
