//! The certificate of the gRPC and the HTTP port: the configured one, or a self-signed one.
//!
//! The Java and Go clients use TLS by default and accept any certificate, so a node must support TLS without configuration.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use broker::options::TlsOptions;
use credentials::pem::{PemError, certified_key};
use raft::tls::{Stamp, stamp};
use rustls::ServerConfig;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use crate::EdgeError;
use crate::limits::CERTIFICATES_LOOK_EVERY;
use crate::tls_clients::ClientCertificates;

const CERT_FILE: &str = "self-signed.cert.pem";
const KEY_FILE: &str = "self-signed.key.pem";

/// The certificate of a port. It can be replaced at runtime: a new connection gets the current one.
#[derive(Debug)]
pub struct PortTls {
    cert: PathBuf,
    key: PathBuf,
    served: Arc<Served>,
    clients: Option<Arc<ClientCertificates>>,
    stamps: Mutex<[Stamp; 2]>,
}

#[derive(Debug)]
struct Served(RwLock<Arc<CertifiedKey>>);

impl ResolvesServerCert for Served {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().unwrap_or_else(PoisonError::into_inner).clone())
    }
}

impl PortTls {
    /// Reads the configured certificate. Without one, uses the node's self-signed certificate, and creates it if it is missing.
    ///
    /// # Errors
    /// When a certificate or key cannot be read, created or used.
    pub fn read(options: &TlsOptions) -> Result<PortTls, EdgeError> {
        let (cert, key) = match (&options.cert, &options.key) {
            (Some(cert), Some(key)) => (cert.clone(), key.clone()),
            _ => self_signed(&options.directory)?,
        };
        let stamps = Mutex::new(stamps(&cert, &key));
        let served = Arc::new(Served(RwLock::new(Arc::new(certified_key(&cert, &key)?))));
        let clients = options.client_authority.as_deref().map(ClientCertificates::read).transpose()?;
        Ok(PortTls { cert, key, served, clients, stamps })
    }

    /// Creates an acceptor for TLS 1.2 and 1.3 that offers these protocols.
    ///
    /// # Errors
    /// When no version of TLS is supported.
    pub fn acceptor(&self, protocols: &[&[u8]]) -> Result<TlsAcceptor, EdgeError> {
        let provider = Arc::new(credentials::crypto::provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| failure(&self.cert, error))?;
        let config = match &self.clients {
            Some(clients) => config.with_client_cert_verifier(clients.clone()),
            None => config.with_no_client_auth(),
        };
        let mut config = config.with_cert_resolver(self.served.clone());
        if self.clients.is_some() {
            // A resumed session keeps the client's certificate without a check of its authority or its dates.
            config.session_storage = Arc::new(NoServerSessionStorage {});
        }
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        Ok(TlsAcceptor::from(Arc::new(config)))
    }

    /// Reads the files again if they have changed. Returns whether they had.
    ///
    /// # Errors
    /// When one of them cannot be used. Its old content stays in use.
    pub fn reload(&self) -> Result<bool, EdgeError> {
        // Both are tried before an error is returned: an unusable authority must not keep a certificate until it expires.
        let certificate = self.reload_certificate();
        let authority = self.clients.as_ref().map_or(Ok(false), |clients| clients.reload());
        let (certificate, authority) = (certificate?, authority?);
        Ok(certificate || authority)
    }

    fn reload_certificate(&self) -> Result<bool, EdgeError> {
        let now = stamps(&self.cert, &self.key);
        if now == *self.stamps.lock().unwrap_or_else(PoisonError::into_inner) {
            return Ok(false);
        }
        let new = Arc::new(certified_key(&self.cert, &self.key)?);
        *self.served.0.write().unwrap_or_else(PoisonError::into_inner) = new;
        *self.stamps.lock().unwrap_or_else(PoisonError::into_inner) = now;
        Ok(true)
    }

    /// Reloads changed files until `stopping` is cancelled.
    pub async fn keep_fresh(self: Arc<PortTls>, stopping: CancellationToken) {
        keep_fresh("port", || self.reload(), stopping).await;
    }
}

impl From<PemError> for EdgeError {
    fn from(PemError { path, reason }: PemError) -> EdgeError {
        EdgeError::Certificate { path, reason }
    }
}

fn stamps(cert: &Path, key: &Path) -> [Stamp; 2] {
    [stamp(cert), stamp(key)]
}

/// Reloads changed files until `stopping` is cancelled. `what` names them in the log.
pub async fn keep_fresh<E: ToString>(
    what: &str,
    reload: impl Fn() -> Result<bool, E>,
    stopping: CancellationToken,
) {
    let mut told = String::new();
    while stopping.run_until_cancelled(sleep(CERTIFICATES_LOOK_EVERY)).await.is_some() {
        match reload().map_err(|error| error.to_string()) {
            Ok(false) => {}
            Ok(true) => {
                told.clear();
                tracing::info!(what, "certificates reloaded");
            }
            // The files are rarely written at the same moment, so this is retried. The same error is logged once.
            Err(error) if told != error => {
                tracing::error!(what, error, "cannot use the changed certificates: keeping the old ones");
                told = error;
            }
            Err(_) => {}
        }
    }
}

/// The node's self-signed certificate. It is created only if both files are missing. If one of them is missing, reading it
/// fails later and reports the mistake.
fn self_signed(directory: &Path) -> Result<(PathBuf, PathBuf), EdgeError> {
    let (cert, key) = (directory.join(CERT_FILE), directory.join(KEY_FILE));
    if cert.exists() || key.exists() {
        return Ok((cert, key));
    }
    fs::create_dir_all(directory).map_err(|error| failure(directory, error))?;
    let names = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let made = rcgen::generate_simple_self_signed(names).map_err(|error| failure(&cert, error))?;
    // Write the certificate last, so that it never exists without its key.
    write_private(&key, &made.signing_key.serialize_pem())?;
    write_private(&cert, &made.cert.pem())?;
    Ok((cert, key))
}

/// Writes a file atomically, readable only by its owner.
fn write_private(path: &Path, text: &str) -> Result<(), EdgeError> {
    let unfinished = path.with_extension("new");
    let write = || {
        let mut options = fs::OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, path)
    };
    write().map_err(|error| failure(path, error))
}

fn failure(path: &Path, reason: impl ToString) -> EdgeError {
    EdgeError::Certificate { path: path.to_owned(), reason: reason.to_string() }
}

#[cfg(test)]
mod tests {
    use credentials::pem::Trust;
    use rustls::ClientConfig;
    use rustls::sign::SingleCertAndKey;
    use rustls::version::{TLS12, TLS13};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::TlsConnector;

    use super::*;

    fn options(directory: &Path) -> TlsOptions {
        TlsOptions { directory: directory.join("tls"), ..TlsOptions::default() }
    }

    #[test]
    fn a_certificate_is_made_once_and_its_key_is_private() {
        use std::os::unix::fs::PermissionsExt;
        let data = tempfile::tempdir().unwrap();
        let options = options(data.path());
        PortTls::read(&options).unwrap();
        let key = options.directory.join(KEY_FILE);
        let first = fs::read(&key).unwrap();
        assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        PortTls::read(&options).unwrap();
        assert_eq!(fs::read(&key).unwrap(), first);
    }

    #[test]
    fn a_certificate_that_cannot_be_used_is_named() {
        let data = tempfile::tempdir().unwrap();
        let (cert, key) = (data.path().join("a.pem"), data.path().join("b.pem"));
        let configured = |cert: &Path, key: &Path| TlsOptions {
            cert: Some(cert.to_owned()),
            key: Some(key.to_owned()),
            directory: data.path().to_owned(),
            ..TlsOptions::default()
        };
        let error = PortTls::read(&configured(&cert, &key)).err().unwrap().to_string();
        assert!(error.contains("a.pem"), "{error}");
        fs::write(&cert, "no certificate").unwrap();
        let error = PortTls::read(&configured(&cert, &key)).err().unwrap().to_string();
        assert!(error.contains("a.pem") && error.contains("no certificate"), "{error}");
    }

    #[test]
    fn a_changed_certificate_is_taken_and_a_broken_one_is_not() {
        let data = tempfile::tempdir().unwrap();
        let (cert, key) = (data.path().join("a.pem"), data.path().join("b.pem"));
        let write = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let made = rcgen::generate_simple_self_signed(names).unwrap();
            fs::write(&cert, made.cert.pem()).unwrap();
            fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        };
        write(&["one.test"]);
        let options = TlsOptions { cert: Some(cert.clone()), key: Some(key.clone()), ..options(data.path()) };
        let tls = PortTls::read(&options).unwrap();
        let served = || tls.served.0.read().unwrap().cert[0].clone();
        let first = served();
        assert!(!tls.reload().unwrap());
        write(&["another.test", "and-one-more.test"]);
        assert!(tls.reload().unwrap() && served() != first);
        let second = served();
        fs::write(&key, "no key").unwrap();
        assert!(tls.reload().unwrap_err().to_string().contains("b.pem"));
        // A key that belongs to another certificate is refused too.
        fs::write(
            &key,
            rcgen::generate_simple_self_signed(["x".to_owned()]).unwrap().signing_key.serialize_pem(),
        )
        .unwrap();
        assert!(tls.reload().is_err());
        assert_eq!(served(), second);
    }

    #[test]
    fn a_certificate_is_renewed_although_the_authority_of_clients_is_unusable() {
        let data = tempfile::tempdir().unwrap();
        let [cert, key, authority] = ["a.pem", "b.pem", "c.pem"].map(|name| data.path().join(name));
        let write = |name: &str| {
            let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
            fs::write(&cert, made.cert.pem()).unwrap();
            fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        };
        write("one.test");
        fs::copy(&cert, &authority).unwrap();
        let options = TlsOptions {
            cert: Some(cert.clone()),
            key: Some(key.clone()),
            client_authority: Some(authority.clone()),
            ..options(data.path())
        };
        let tls = PortTls::read(&options).unwrap();
        let served = || tls.served.0.read().unwrap().cert[0].clone();
        let first = served();
        fs::write(&authority, "no certificate").unwrap();
        write("a-much-longer-name.test");
        assert!(tls.reload().unwrap_err().to_string().contains("c.pem"));
        assert!(served() != first, "the old certificate is served until it expires");
    }

    /// Whether the server accepts the client. The client reads a byte, and with it any tickets for a resumption.
    async fn is_accepted(server: &TlsAcceptor, client: &TlsConnector) -> bool {
        let (near, far) = tokio::io::duplex(1 << 16);
        let serve = async {
            let mut stream = server.accept(far).await?;
            stream.write_u8(1).await?;
            stream.flush().await.map(|()| stream)
        };
        let name = rustls_pki_types::ServerName::try_from("localhost").unwrap();
        let read = async { client.connect(name, near).await?.read_u8().await };
        let (served, read) = tokio::join!(serve, read);
        served.is_ok() && read.is_ok()
    }

    #[tokio::test]
    async fn a_client_of_a_replaced_authority_cannot_resume_its_session() {
        for version in [&TLS12, &TLS13] {
            let data = tempfile::tempdir().unwrap();
            let (cert, key) = self_signed(&data.path().join("tls")).unwrap();
            let authority = data.path().join("users.pem");
            fs::copy(&cert, &authority).unwrap();
            let options = TlsOptions { client_authority: Some(authority.clone()), ..options(data.path()) };
            let tls = PortTls::read(&options).unwrap();
            let own = SingleCertAndKey::from(certified_key(&cert, &key).unwrap());
            let config = ClientConfig::builder_with_provider(Arc::new(credentials::crypto::provider()))
                .with_protocol_versions(&[version])
                .unwrap()
                .dangerous()
                .with_custom_certificate_verifier(Trust::read(&cert).unwrap())
                .with_client_cert_resolver(Arc::new(own));
            let (server, client) = (tls.acceptor(&[]).unwrap(), TlsConnector::from(Arc::new(config)));
            assert!(is_accepted(&server, &client).await, "{version:?}");
            let other = rcgen::generate_simple_self_signed(["x".to_owned()]).unwrap();
            fs::write(&authority, other.cert.pem()).unwrap();
            assert!(tls.reload().unwrap());
            assert!(!is_accepted(&server, &client).await, "{version:?}");
        }
    }
}
