//! The protection of a cluster: TLS on all ports, certificates for peers, and access control.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use ::client::credentials::Credentials;
use ::client::tls::ClientTls;
use anyhow::Context;
use credentials::secret::{self, FIRST_ADMINISTRATOR};
use credentials::secrets_key::SecretsKey;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

/// The machine of clones, and of the source of a mirror.
pub(crate) const HOST: &str = "host";

const AUTHORITY: &str = "authority.pem";
const SECRET: &str = "admin-secret";
const SECRETS_KEY: &str = "secrets-key";

/// Whether a cluster has TLS, certificates for peers, and access control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// All of them, as in production.
    On,
    /// None of them.
    Off,
}

impl Protection {
    /// The option of the command line that chooses it, after a blank.
    pub(crate) fn flag(self) -> &'static str {
        match self {
            Protection::On => "",
            Protection::Off => " --unprotected",
        }
    }
}

/// The certificates and secrets of one cluster. They are on no node's disk, so no fault damages them.
#[derive(Debug)]
pub(crate) struct Keys {
    directory: PathBuf,
    /// The authority's certificate, as PEM.
    pub authority: String,
    /// Trusts the authority.
    pub tls: ClientTls,
    /// The first administrator, who makes all calls.
    pub user: Credentials,
}

impl Keys {
    /// Creates a directory with the secrets, and with a certificate for each node and for this host.
    pub fn make(directory: &Path, nodes: &[IpAddr], host: IpAddr) -> anyhow::Result<Keys> {
        fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
        let write = |name: &str, text: &str| {
            fs::write(directory.join(name), text).with_context(|| format!("cannot write the file {name}"))
        };
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "jepsen");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let nodes = nodes.iter().enumerate().map(|(at, address)| (format!("node{}", at + 1), *address));
        for (machine, address) in nodes.chain([(HOST.to_owned(), host)]) {
            // It is valid for centuries, whatever a fault does to a clock.
            let (params, key) = (CertificateParams::new([address.to_string()])?, KeyPair::generate()?);
            write(&format!("{machine}.pem"), &params.signed_by(&key, &issuer)?.pem())?;
            write(&format!("{machine}.key"), &key.serialize_pem())?;
        }
        let authority = issuer.pem();
        let user = Credentials { access_key: FIRST_ADMINISTRATOR.to_owned(), secret: secret::new() };
        write(AUTHORITY, &authority)?;
        write(SECRET, &user.secret)?;
        write(SECRETS_KEY, &SecretsKey::text()?)?;
        let tls = ClientTls::trusting_text(&authority).map_err(anyhow::Error::msg)?;
        Ok(Keys { directory: directory.to_owned(), authority, tls, user })
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    /// The environment variables that protect a node on a machine: `node1`, `node2`, ... or [`HOST`].
    pub fn of_node(&self, machine: &str) -> [(&'static str, String); 10] {
        let [certificate, key] = ["pem", "key"].map(|kind| self.path(&format!("{machine}.{kind}")));
        [
            ("LEDGERMQ_GRPC__TLS_CERT", certificate.clone()),
            ("LEDGERMQ_GRPC__TLS_KEY", key.clone()),
            ("LEDGERMQ_GRPC__TLS_ONLY", "true".to_owned()),
            ("LEDGERMQ_HTTP__TLS_ONLY", "true".to_owned()),
            ("LEDGERMQ_PEER__TLS_AUTHORITY", self.path(AUTHORITY)),
            ("LEDGERMQ_PEER__TLS_CERT", certificate),
            ("LEDGERMQ_PEER__TLS_KEY", key),
            ("LEDGERMQ_ACCESS__ENABLED", "true".to_owned()),
            ("LEDGERMQ_ACCESS__SECRETS_KEY", self.path(SECRETS_KEY)),
            ("LEDGERMQ_ACCESS__ADMIN_SECRET", self.path(SECRET)),
        ]
    }

    /// The environment variables with which the broker's command line acts as the administrator.
    pub fn of_command(&self) -> [(&'static str, String); 3] {
        [
            ("LEDGERMQ_TLS_CA", self.path(AUTHORITY)),
            ("LEDGERMQ_ACCESS_KEY", self.user.access_key.clone()),
            ("LEDGERMQ_SECRET_KEY_FILE", self.path(SECRET)),
        ]
    }
}
