//! TLS between the nodes: both sides of a connection prove their identity with a certificate.
//!
//! All nodes trust one authority, which must not sign any other certificates. A node accepts a peer if the authority
//! signed its certificate, and if the certificate is valid for one of the allowed names. Without a list any name is
//! allowed. The connecting node also checks the name that it connects to. The hello checks later whether the peer
//! belongs to the same cluster.
//!
//! Certificates can be replaced while they are in use: [`PeerTls::reload`] reads the files again, and new connections
//! use the new content. An open connection ends if the new authorities refuse its peer's certificate, but not the node's own.

// A simulation has only nodes of one cluster, and uses nothing of this module.
#![cfg_attr(feature = "simulation", allow(dead_code, unused_imports))]

pub(crate) mod accept;
mod own;
mod secured;
mod stream;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Instant, SystemTime};

use credentials::pem::{PemError, Trust, certified_key};
use rustls::client::{Resumption, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use thiserror::Error;

pub use own::OwnCertificate;
pub use stream::Transport;

use crate::limits::PEER_REFUSAL_TOLD_EVERY;

/// The files with certificates and the key, in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsFiles {
    /// The certificates of the authority that signs those of the nodes.
    pub authority: PathBuf,
    /// This node's certificate, followed by intermediate ones.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The reason why TLS between the nodes cannot be used.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{path}: {reason}")]
pub struct TlsError {
    /// The file.
    pub path: String,
    /// The error.
    pub reason: String,
}

impl From<PemError> for TlsError {
    fn from(PemError { path, reason }: PemError) -> TlsError {
        wrong(&path, reason)
    }
}

/// The TLS settings for connections between nodes, or plaintext. Cheap to clone.
#[derive(Clone, Default)]
pub struct PeerTls(Option<Arc<Shared>>);

struct Shared {
    files: PeerTlsFiles,
    names: Vec<ServerName<'static>>,
    current: RwLock<Current>,
    /// Counts the changes of `current`, each after it is made.
    reloads: AtomicU64,
    told: Mutex<Option<Instant>>,
}

#[derive(Clone)]
struct Current {
    stamps: [Stamp; 3],
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    chain: Arc<[CertificateDer<'static>]>,
    trust: Arc<Trust>,
}

impl std::fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "PeerTls(on)" } else { "PeerTls(off)" })
    }
}

impl PeerTls {
    /// Plaintext: every process that reaches the peer port counts as a peer.
    pub fn off() -> PeerTls {
        PeerTls(None)
    }

    /// TLS with these files. `names`: a peer's certificate must be valid for one of them. If there are none, any name
    /// is allowed.
    ///
    /// # Errors
    /// [`TlsError`] for a file that cannot be read or used, or for an invalid name.
    pub fn of_files(files: PeerTlsFiles, names: &[String]) -> Result<PeerTls, TlsError> {
        let names = names_of_hosts(names)?;
        let current = RwLock::new(Current::read(&files)?);
        Ok(PeerTls(Some(Arc::new(Shared {
            files,
            names,
            current,
            reloads: AtomicU64::new(0),
            told: Mutex::default(),
        }))))
    }

    /// Whether TLS is on.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Checks this node's certificate against its own authority, at the current time.
    pub fn own_certificate(&self) -> OwnCertificate {
        let Some(shared) = &self.0 else { return OwnCertificate::default() };
        let current = shared.current();
        OwnCertificate::check(&current.chain, &current.trust)
    }

    /// Reads the files again if they have changed. Returns whether they had.
    ///
    /// # Errors
    /// [`TlsError`]. The old content stays in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let Some(shared) = &self.0 else { return Ok(false) };
        if shared.files.stamps() == shared.current().stamps {
            return Ok(false);
        }
        let new = Current::read(&shared.files)?;
        *shared.current.write().unwrap_or_else(PoisonError::into_inner) = new;
        shared.reloads.fetch_add(1, Ordering::Release);
        Ok(true)
    }
}

impl Shared {
    fn current(&self) -> Current {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn reloads(&self) -> u64 {
        self.reloads.load(Ordering::Acquire)
    }

    fn check_name(&self, presented: Option<&[CertificateDer<'_>]>) -> io::Result<()> {
        check_name(&self.names, presented)
    }

    /// Logs that a peer was rejected. Repeated attempts are not logged each time.
    fn tell(&self, who: &str, error: &io::Error) {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        if told.is_none_or(|told| told.elapsed() >= PEER_REFUSAL_TOLD_EVERY) {
            *told = Some(Instant::now());
            tracing::warn!(peer = who, %error, "TLS connection to a peer failed");
        }
    }
}

pub(crate) fn names_of_hosts(names: &[String]) -> Result<Vec<ServerName<'static>>, TlsError> {
    let name = |name: &String| {
        let wrong = |_| TlsError { path: name.clone(), reason: "not a host name".to_owned() };
        ServerName::try_from(name.clone()).map_err(wrong)
    };
    names.iter().map(name).collect()
}

/// Checks that a peer's certificate, which the authority has signed, is valid for an allowed name. Without a list any
/// name is allowed.
pub(crate) fn check_name(
    allowed: &[ServerName<'_>],
    presented: Option<&[CertificateDer<'_>]>,
) -> io::Result<()> {
    if allowed.is_empty() {
        return Ok(());
    }
    let refused = |why: &str| io::Error::new(io::ErrorKind::PermissionDenied, why.to_owned());
    let certificate =
        presented.and_then(<[_]>::first).ok_or_else(|| refused("the peer has no certificate"))?;
    let parsed = ParsedCertificate::try_from(certificate).map_err(|error| refused(&error.to_string()))?;
    match allowed.iter().any(|name| verify_server_name(&parsed, name).is_ok()) {
        true => Ok(()),
        false => Err(refused("the peer's certificate is for none of the names in peer.tls_names")),
    }
}

impl Current {
    fn read(files: &PeerTlsFiles) -> Result<Current, TlsError> {
        // Taken before the files are read, so that a change in between is noticed.
        let stamps = files.stamps();
        let trust = Trust::read(&files.authority)?;
        let own = certified_key(&files.certificate, &files.key)?;
        let chain: Arc<[CertificateDer<'static>]> = own.cert.clone().into();
        // The certificate is used anyway: the peers may trust another authority, or the file of this one may follow.
        if let Some(error) = OwnCertificate::check(&chain, &trust).refusal {
            let file = files.certificate.display();
            tracing::error!(%file, %error, "peers with this node's authority refuse its certificate: replace peer.tls_cert");
        }
        let own = Arc::new(SingleCertAndKey::from(own));
        let provider = Arc::new(credentials::crypto::provider());
        let unusable = |error: rustls::Error| wrong(&files.certificate, error);
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(trust.clone())
            .with_cert_resolver(own.clone());
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable)?
            .dangerous()
            .with_custom_certificate_verifier(trust.clone())
            .with_client_cert_resolver(own);
        server.alpn_protocols = vec![b"h2".to_vec()];
        client.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would skip the check of the certificate's dates.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        client.resumption = Resumption::disabled();
        Ok(Current { stamps, server: Arc::new(server), client: Arc::new(client), chain, trust })
    }
}

/// Identifies the version of a file. `None` if there is no file.
///
/// The time of modification and the length are not enough: archives and package stores set that time, and certificates often
/// have the same length. So the stamp also has the inode and the time of its last change, which no program can choose.
pub type Stamp = Option<(SystemTime, u64, u64, (i64, i64))>;

/// The version of a file.
pub fn stamp(path: &Path) -> Stamp {
    let found = std::fs::metadata(path).ok()?;
    Some((found.modified().ok()?, found.len(), found.ino(), (found.ctime(), found.ctime_nsec())))
}

impl PeerTlsFiles {
    fn stamps(&self) -> [Stamp; 3] {
        [&self.authority, &self.certificate, &self.key].map(|path| stamp(path))
    }
}

fn wrong(path: &Path, reason: impl ToString) -> TlsError {
    TlsError { path: path.display().to_string(), reason: reason.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_file_is_noticed_although_its_time_and_length_are_the_same() {
        let directory = tempfile::tempdir().expect("a directory");
        let [used, new] = ["old", "new"].map(|text| {
            let path = directory.path().join(text);
            std::fs::write(&path, text).expect("written");
            let file = std::fs::OpenOptions::new().write(true).open(&path).expect("a file");
            file.set_modified(SystemTime::UNIX_EPOCH).expect("a time");
            path
        });
        let before = stamp(&used);
        assert_eq!(stamp(&used), before);
        std::fs::rename(&new, &used).expect("replaced");
        assert_ne!(stamp(&used), before);
    }
}
