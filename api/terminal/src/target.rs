//! The broker that a command connects to, and the credentials it uses.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use client::access::{Broker, Headers, HostPort};
use client::credentials::Credentials;
use client::tls::ClientTls;

use super::CONNECTION;
use super::exit::Failure;

/// Timeout of an admin call. It is longer than any election.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The broker of a command without `--endpoint`, and the variable with another one.
pub const DEFAULT_ENDPOINT: &str = "127.0.0.1:8081";
const ENDPOINT_VARIABLE: &str = "LEDGERMQ_ENDPOINT";

/// The variable with the secret itself. There is no argument for it: arguments are visible in the list of processes.
const SECRET_VARIABLE: &str = "LEDGERMQ_SECRET_KEY";

/// `--endpoint`
#[derive(Clone, Debug, Args)]
pub struct TargetArgs {
    /// The broker to connect to; any node of the cluster
    #[arg(
        long,
        env = ENDPOINT_VARIABLE,
        default_value = DEFAULT_ENDPOINT,
        value_name = "HOST:PORT",
        help_heading = CONNECTION
    )]
    pub endpoint: HostPort,
    #[command(flatten)]
    /// Credentials and TLS.
    pub credentials: CredentialArgs,
}

impl TargetArgs {
    /// The flags that a printed command needs to reach the same broker, after a blank. Empty if it needs none.
    pub fn flags(&self) -> String {
        let usual = std::env::var(ENDPOINT_VARIABLE).unwrap_or_else(|_| DEFAULT_ENDPOINT.to_owned());
        match self.endpoint.to_string() {
            endpoint if endpoint == usual => String::new(),
            endpoint => format!(" --endpoint {endpoint}"),
        }
    }

    /// Connects to the broker.
    pub async fn connect(&self) -> Result<Broker, Failure> {
        Ok(Broker::connect(self.endpoint.clone(), self.credentials.headers()?).await?)
    }
}

/// `--access-key`
#[derive(Clone, Debug, Default, Args)]
pub struct CredentialArgs {
    /// The user who signs the requests, if the cluster has access control
    #[arg(long, env = "LEDGERMQ_ACCESS_KEY", value_name = "USER", help_heading = CONNECTION)]
    access_key: Option<String>,
    /// The file with the user's secret [default: the secret itself is read from LEDGERMQ_SECRET_KEY]
    #[arg(long, env = "LEDGERMQ_SECRET_KEY_FILE", value_name = "FILE", help_heading = CONNECTION)]
    secret_key_file: Option<PathBuf>,
    /// Use TLS, and trust the certificates (PEM) in this file: of authorities, or of the brokers themselves
    #[arg(long, env = "LEDGERMQ_TLS_CA", value_name = "FILE", help_heading = CONNECTION)]
    tls_ca: Option<PathBuf>,
    /// The name in the broker's certificate, if it differs from the host of the endpoint
    #[arg(long, env = "LEDGERMQ_TLS_SERVER_NAME", value_name = "NAME", help_heading = CONNECTION)]
    tls_server_name: Option<String>,
    /// The user's certificate (PEM), instead of a secret, if the brokers accept certificates
    #[arg(
        long,
        env = "LEDGERMQ_TLS_CERT",
        value_name = "FILE",
        requires_all = ["tls_key", "access_key"],
        help_heading = CONNECTION
    )]
    tls_cert: Option<PathBuf>,
    /// The private key (PEM) of the user's certificate
    #[arg(
        long,
        env = "LEDGERMQ_TLS_KEY",
        value_name = "FILE",
        requires = "tls_cert",
        help_heading = CONNECTION
    )]
    tls_key: Option<PathBuf>,
}

impl CredentialArgs {
    /// Headers and TLS for all calls of this user. Without a user the requests are not signed.
    pub fn headers(&self) -> Result<Headers, Failure> {
        let has_proof =
            self.secret_key_file.is_some() || self.tls_cert.is_some() || secret_of_variable().is_some();
        if has_proof && self.access_key.as_deref() == Some("") {
            return Err(Failure::Usage("LEDGERMQ_ACCESS_KEY is empty".to_owned())
                .advise("name the user of the secret or certificate, or unset the variable"));
        }
        let tls = self.tls(self.tls_cert.as_deref().zip(self.tls_key.as_deref())).map_err(Failure::Usage)?;
        let headers = match (self.access_key.as_deref(), &self.tls_cert) {
            (Some(user), Some(_)) => Headers::of_certificate(user)?,
            _ => Headers::new(self.read()?.as_ref())?,
        };
        Ok(headers.over(tls))
    }

    /// The same TLS for connections of other users: it proves nothing about this one.
    pub fn tls_without_certificate(&self) -> Result<Option<ClientTls>, Failure> {
        self.tls(None).map_err(Failure::Usage)
    }

    /// The files that the user and the TLS come from.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.secret_key_file, &self.tls_ca, &self.tls_cert, &self.tls_key].into_iter().flatten()
    }

    /// Whether the user has a certificate.
    pub(crate) fn has_certificate(&self) -> bool {
        self.tls_cert.is_some()
    }

    /// `own`: the files with the user's certificate and its key.
    fn tls(&self, own: Option<(&Path, &Path)>) -> Result<Option<ClientTls>, String> {
        let Some(file) = &self.tls_ca else {
            return match own {
                None => Ok(None),
                Some(_) => {
                    Err("--tls-cert needs --tls-ca: the file with the certificates to trust".to_owned())
                }
            };
        };
        let trusting = ClientTls::trusting(file, own)?;
        match self.tls_server_name.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => trusting.named(name).map(Some),
            None => Ok(Some(trusting)),
        }
    }

    fn read(&self) -> Result<Option<Credentials>, Failure> {
        let Some(access_key) = self.access_key.as_deref().filter(|key| !key.is_empty()) else {
            return Ok(None);
        };
        if let Some(file) = &self.secret_key_file {
            return Credentials::with_secret_of(access_key, file).map(Some).map_err(Failure::Usage);
        }
        match secret_of_variable() {
            Some(secret) => Ok(Some(Credentials { access_key: access_key.to_owned(), secret })),
            None => Err(Failure::Usage(format!("access key {access_key} has no secret"))
                .advise(format!("name its file with --secret-key-file, or set {SECRET_VARIABLE}"))),
        }
    }
}

fn secret_of_variable() -> Option<String> {
    std::env::var(SECRET_VARIABLE).ok().filter(|secret| !secret.trim().is_empty())
}
