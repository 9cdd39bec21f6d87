//! A TLS connection that ends when the authority of the peer's certificate is removed.
//!
//! After a reload of the files, the next read or write checks the certificate again. An idle connection needs no signal: it
//! is checked before it carries anything, and its pings make that happen within seconds.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use credentials::pem::Trust;
use rustls::Error;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::Shared;
use super::own::OwnCertificate;

/// A connection with a peer whose certificate was accepted.
pub struct Secured {
    stream: TlsStream<TcpStream>,
    shared: Arc<Shared>,
    /// The name that this node has connected to. `None` if the peer has connected.
    dialled: Option<ServerName<'static>>,
    /// The time of the handshake. Later checks use it too, so that a reload does not end a connection whose certificate has
    /// been renewed and has expired since.
    begun: UnixTime,
    /// [`Shared::reloads`] before the last check.
    checked: u64,
}

impl std::fmt::Debug for Secured {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Secured").field(self.stream.get_ref().0).finish()
    }
}

impl Secured {
    /// Runs the handshake: as the client of `dialled`, or else as the server.
    pub(super) async fn open(
        shared: &Arc<Shared>,
        stream: TcpStream,
        dialled: Option<ServerName<'static>>,
    ) -> io::Result<Secured> {
        // Read before the settings, so that a reload during the handshake leads to another check.
        let checked = shared.reloads();
        let current = shared.current();
        let stream: TlsStream<TcpStream> = match dialled.clone() {
            Some(name) => TlsConnector::from(current.client).connect(name, stream).await?.into(),
            None => TlsAcceptor::from(current.server).accept(stream).await?.into(),
        };
        shared.check_name(stream.get_ref().1.peer_certificates())?;
        Ok(Secured { stream, shared: shared.clone(), dialled, begun: UnixTime::now(), checked })
    }

    /// The stream, unless the current authorities refuse the peer's certificate and accept this node's own. A node whose new
    /// authority came before its new certificate cannot connect again, so the whole cluster would stop if it ended its connections.
    pub(super) fn trusted(&mut self) -> io::Result<Pin<&mut TlsStream<TcpStream>>> {
        let reloads = self.shared.reloads();
        if reloads != self.checked {
            let current = self.shared.current();
            if let Err(error) = self.verify(&current.trust)
                && OwnCertificate::check(&current.chain, &current.trust).refusal.is_none()
            {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, error));
            }
            self.checked = reloads;
        }
        Ok(Pin::new(&mut self.stream))
    }

    pub(super) fn is_write_vectored(&self) -> bool {
        tokio::io::AsyncWrite::is_write_vectored(&self.stream)
    }

    fn verify(&self, trust: &Trust) -> Result<(), Error> {
        let chain = self.stream.get_ref().1.peer_certificates().unwrap_or_default();
        let (peer, between) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        match &self.dialled {
            Some(name) => trust.verify_server_cert(peer, between, name, &[], self.begun).map(drop),
            None => trust.verify_client_cert(peer, between, self.begun).map(drop),
        }
    }
}
