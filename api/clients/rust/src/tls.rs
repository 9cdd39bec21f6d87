//! TLS connections to brokers.

use std::io;
use std::path::Path;
use std::sync::Arc;

use credentials::pem::{Trust, certified_key};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::access::HostPort;
use crate::dial::{self, Dialler, Way};
use crate::probe::{Mistake, of_certificate};

/// TLS settings of a client: the certificates it trusts, and its own. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientTls {
    grpc: Arc<ClientConfig>,
    http: Arc<ClientConfig>,
    name: Option<ServerName<'static>>,
}

impl ClientTls {
    /// Trusts the certificates in a PEM file: of authorities, or of the brokers themselves. `own` is the client's certificate
    /// and its key.
    ///
    /// # Errors
    /// A message for people.
    pub fn trusting(file: &Path, own: Option<(&Path, &Path)>) -> Result<ClientTls, String> {
        let trust = Trust::read(file).map_err(|error| format!("cannot use the certificates in {error}"))?;
        ClientTls::of(trust, own)
    }

    /// Trusts the authorities of this machine, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. `own` is the client's
    /// certificate and its key.
    ///
    /// # Errors
    /// A message for people.
    pub fn trusting_machine(own: Option<(&Path, &Path)>) -> Result<ClientTls, String> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        // One unreadable certificate among a machine's many must not prevent every connection.
        roots.add_parsable_certificates(found.certs);
        if roots.is_empty() {
            let reason = found.errors.first().map_or_else(String::new, |error| format!(" ({error})"));
            return Err(format!(
                "found no trusted authorities on this machine{reason}: install the package ca-certificates, correct \
                 SSL_CERT_FILE, or name a file with --tls-ca"
            ));
        }
        let provider = Arc::new(credentials::crypto::provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
        let verifier: Arc<WebPkiServerVerifier> = verifier.map_err(|error| error.to_string())?;
        ClientTls::of(verifier, own)
    }

    /// Trusts the certificates in a PEM text.
    ///
    /// # Errors
    /// A message for people.
    pub fn trusting_text(text: &str) -> Result<ClientTls, String> {
        let trust =
            Trust::of_text(text).map_err(|reason| format!("cannot use the certificates: {reason}"))?;
        ClientTls::of(trust, None)
    }

    fn of(trust: Arc<dyn ServerCertVerifier>, own: Option<(&Path, &Path)>) -> Result<ClientTls, String> {
        let own = own.map(|(certificate, key)| certified_key(certificate, key));
        let own = own.transpose().map_err(|error| format!("cannot use {error}"))?;
        let provider = Arc::new(credentials::crypto::provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(trust);
        let mut config = match own {
            None => config.with_no_client_auth(),
            Some(own) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        };
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let http = Arc::new(config.clone());
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(ClientTls { grpc: Arc::new(config), http, name: None })
    }

    /// The same settings, but the certificates of brokers must be for this name instead of the host in the address.
    ///
    /// # Errors
    /// A message for people.
    pub fn named(self, name: &str) -> Result<ClientTls, String> {
        let parsed = ServerName::try_from(name.to_owned());
        Ok(ClientTls { name: Some(parsed.map_err(|_| format!("`{name}` is not a host name"))?), ..self })
    }

    /// Opens a connection for HTTP/1.1.
    ///
    /// # Errors
    /// The connection failed, or the broker's certificate is not trusted.
    pub async fn dial_http(&self, uri: &Uri) -> io::Result<TlsStream<TcpStream>> {
        handshake(self.http.clone(), dial::tcp(uri).await?, uri, self.name.clone()).await
    }

    /// Starts TLS on an open connection to a port for clients of `broker`.
    ///
    /// # Errors
    /// The connection failed, or the broker's certificate is not trusted.
    pub async fn encrypt(&self, stream: TcpStream, broker: &HostPort) -> io::Result<TlsStream<TcpStream>> {
        self.encrypt_for(stream, &broker.uri()).await
    }

    pub(crate) async fn encrypt_for(&self, stream: TcpStream, uri: &Uri) -> io::Result<TlsStream<TcpStream>> {
        handshake(self.grpc.clone(), stream, uri, self.name.clone()).await
    }

    /// A connection for gRPC that is opened when it is first used.
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(Dialler::new(Some(self), Way::Named))
    }
}

/// A connection with or without TLS.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// Whether a server speaks TLS. No certificate is trusted, so the handshake ends when the server has shown its own.
pub(crate) async fn is_spoken_at(uri: &Uri) -> bool {
    let provider = Arc::new(credentials::crypto::provider());
    let Ok(config) = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()
    else {
        return false;
    };
    let config = config.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let Ok(stream) = dial::tcp(uri).await else { return false };
    let refused = handshake(Arc::new(config), stream, uri, None).await.err();
    matches!(refused.as_ref().and_then(cause), Some(rustls::Error::InvalidCertificate(_)))
}

/// The error of TLS inside that of a connection.
pub(crate) fn cause(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// An error of TLS, for people.
pub(crate) fn described(error: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(reason) = error else { return format!("TLS failed: {error}") };
    match of_certificate(reason) {
        Some(Mistake::Authority) => "TLS failed: no trusted authority has signed its certificate".to_owned(),
        _ => format!("TLS failed: {reason}"),
    }
}

/// The broker's certificate must be for `name`, or else for the host of the URI.
async fn handshake(
    config: Arc<ClientConfig>,
    stream: TcpStream,
    uri: &Uri,
    name: Option<ServerName<'static>>,
) -> io::Result<TlsStream<TcpStream>> {
    let (host, _) = dial::host_and_port(uri)?;
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidInput, format!("{host} is not a host name"));
    let name = name.map_or_else(|| ServerName::try_from(host.to_owned()), Ok).map_err(invalid)?;
    TlsConnector::from(config).connect(name, stream).await
}
