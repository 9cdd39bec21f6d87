//! Access control at the start of a node: the key for secrets, and the first administrator.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker::access::authorizer::AccessControl;
use config::Options;
use credentials::secret::FIRST_ADMINISTRATOR;
use credentials::secrets_key::SecretsKey;
use raft::node::Node;
use terminal::exit::Failure;
use terminal::output::try_line;
use tokio_util::sync::CancellationToken;

use crate::boot::first_user;

/// The file for the first administrator's secret, if standard output cannot be written.
const SECRET_FILE: &str = "first-administrator-secret";

/// Access control of a node, as configured.
pub struct Access {
    /// Whether access control is on, and the key.
    pub control: AccessControl,
    key: Arc<SecretsKey>,
    /// The first administrator's secret, if it is configured.
    secret: Option<String>,
    /// The data directory, for a secret that cannot be printed.
    data: PathBuf,
}

impl Access {
    /// The key that encrypts secrets.
    pub fn key(&self) -> Arc<SecretsKey> {
        self.key.clone()
    }
}

/// Reads the configured key and secret; creates the key if it belongs to the data directory. `None` if neither access
/// control nor a key is configured.
pub fn prepare(options: &Options) -> Result<Option<Access>, Failure> {
    let section = &options.access;
    if !section.enabled && section.makes_key() {
        return Ok(None);
    }
    let unusable = |error: &dyn std::fmt::Display| Failure::Usage(error.to_string());
    let path = section.key_file(&options.node.data);
    if section.makes_key() && !path.exists() {
        SecretsKey::make(&path).map_err(|error| unusable(&error))?;
    }
    let key = Arc::new(SecretsKey::read(&path).map_err(|error| unusable(&error))?);
    let control = match section.enabled {
        true => AccessControl::On(key.clone()),
        false => AccessControl::Prepared(key.clone()),
    };
    let secret = match section.admin_secret.as_os_str().is_empty() {
        true => None,
        false => Some(first_user::chosen(&section.admin_secret).map_err(|error| unusable(&error))?),
    };
    Ok(Some(Access { control, key, secret, data: options.node.data.clone() }))
}

/// Creates the first administrator in the background.
pub fn begin(access: Access, node: Node, stopping: CancellationToken) {
    tokio::spawn(async move {
        let made = tokio::select! {
            made = first_user::make(&node, &access.key, access.secret.as_deref()) => made,
            () = stopping.cancelled() => return,
        };
        match made {
            Ok(Some(secret)) => hand_over(&secret, &access.data),
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "cannot create the first administrator: access is denied"),
        }
    });
}

/// Prints the secret to standard output, never to the log. If that fails, the secret is written to a file that only this
/// user can read, because it cannot be recovered.
fn hand_over(secret: &str, data: &Path) {
    let printed = try_line(&format!(
        "The first administrator was created. Its secret is not shown again:
  access key  {FIRST_ADMINISTRATOR}
  secret key  {secret}
Clients need both keys. For this command line:
  export LEDGERMQ_ACCESS_KEY={FIRST_ADMINISTRATOR} LEDGERMQ_SECRET_KEY={secret}"
    ));
    let Err(error) = printed else { return };
    let path = data.join(SECRET_FILE);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    match file.and_then(|mut file| writeln!(file, "{secret}").and_then(|()| file.sync_all())) {
        Ok(()) => {
            tracing::warn!(%error, file = %path.display(), "cannot print the first administrator's secret: it is in a file")
        }
        Err(also) => {
            tracing::error!(%error, %also, "cannot write the first administrator's secret anywhere")
        }
    }
}
