//! Connects to peers, and accepts their connections.
//!
//! Each step of a connection has its own timeout. `wait` is that of one round trip, for each address of the peer.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use proto::joined_writes::JoinedWrites;
use rustls::pki_types::ServerName;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint, Error};

use super::secured::Secured;
use super::{PeerTls, Shared, Transport};
use crate::limits::{PEER_ACCEPT_RETRY_PAUSE, PEER_HANDSHAKE_WAIT_MAX, PEER_HANDSHAKES_MAX};
use crate::peers::names::NAMES;

/// Opens a connection.
///
/// # Errors
/// If the peer does not accept it.
#[inline(never)]
pub fn connect<'a>(endpoint: &'a Endpoint, tls: &PeerTls) -> BoxFuture<'a, Result<Channel, Error>> {
    connect_within(endpoint, tls, PEER_HANDSHAKE_WAIT_MAX)
}

/// Opens a connection. The peer's machine must accept it within `wait`.
pub(crate) fn connect_within<'a>(
    endpoint: &'a Endpoint,
    tls: &PeerTls,
    wait: Duration,
) -> BoxFuture<'a, Result<Channel, Error>> {
    Box::pin(endpoint.connect_with_connector(connector(tls, wait, None)))
}

/// As [`connect_within`], at the address `via`. The certificate must still be for the host of the endpoint.
pub(crate) fn connect_via<'a>(
    endpoint: &'a Endpoint,
    via: &str,
    tls: &PeerTls,
    wait: Duration,
) -> BoxFuture<'a, Result<Channel, Error>> {
    Box::pin(endpoint.connect_with_connector(connector(tls, wait, Some(via.to_owned()))))
}

type PeerStream = JoinedWrites<Transport>;
type Dialled = Pin<Box<dyn Future<Output = io::Result<TokioIo<PeerStream>>> + Send>>;

fn connector(
    tls: &PeerTls,
    wait: Duration,
    via: Option<String>,
) -> impl tower::Service<Uri, Response = TokioIo<PeerStream>, Error = io::Error, Future = Dialled>
+ Clone
+ Send
+ 'static
+ use<> {
    let shared = tls.0.clone();
    tower::service_fn(move |uri: Uri| -> Dialled {
        let (shared, via) = (shared.clone(), via.clone());
        Box::pin(async move {
            Ok(TokioIo::new(JoinedWrites::new(transport_to(&uri, via, shared.as_ref(), wait).await?)))
        })
    })
}

/// Opens a connection to `host:port` without HTTP/2.
pub(crate) async fn connect_plain(address: &str, tls: &PeerTls, wait: Duration) -> io::Result<Transport> {
    transport_to(&format!("http://{address}").parse().map_err(io::Error::other)?, None, tls.0.as_ref(), wait)
        .await
}

async fn transport_to(
    uri: &Uri,
    via: Option<String>,
    tls: Option<&Arc<Shared>>,
    wait: Duration,
) -> io::Result<Transport> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, format!("no host and port in {uri}"));
    let (host, port) = uri.host().zip(uri.port_u16()).ok_or_else(invalid)?;
    let stream = dial(&via.unwrap_or_else(|| format!("{host}:{port}")), wait).await?;
    match tls {
        None => Ok(Transport::Plain(stream)),
        Some(shared) => timeout(wait.max(PEER_HANDSHAKE_WAIT_MAX), shared.secure(stream, uri)).await?,
    }
}

/// Tries the addresses of `host:port` in turn. The error is that of the last one.
async fn dial(name: &str, wait: Duration) -> io::Result<TcpStream> {
    let mut failure = io::Error::from(io::ErrorKind::NotFound);
    for address in NAMES.addresses(name).await? {
        match timeout(wait, TcpStream::connect(address)).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

impl Shared {
    /// The other side's certificate must be for the host of the URI.
    async fn secure(self: &Arc<Self>, stream: TcpStream, uri: &Uri) -> io::Result<Transport> {
        let secured = async {
            let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
            let name = ServerName::try_from(host.to_owned()).map_err(|_| {
                io::Error::new(io::ErrorKind::InvalidInput, format!("{host} is not a host name"))
            })?;
            Ok(Transport::Peer(Box::new(Secured::open(self, stream, Some(name)).await?)))
        };
        secured.await.inspect_err(|error: &io::Error| {
            // If the peer is down, the watch over it reports that.
            use io::ErrorKind::{InvalidData, InvalidInput, PermissionDenied, UnexpectedEof};
            if matches!(error.kind(), InvalidData | InvalidInput | PermissionDenied | UnexpectedEof) {
                self.tell(uri.authority().map_or("", |authority| authority.as_str()), error);
            }
        })
    }

    async fn take(self: &Arc<Self>, stream: TcpStream) -> io::Result<Transport> {
        stream.set_nodelay(true)?;
        Ok(Transport::Peer(Box::new(Secured::open(self, stream, None).await?)))
    }
}

/// The accepted connections of peers.
pub fn incoming(
    listener: TcpListener,
    tls: &PeerTls,
) -> Pin<Box<dyn Stream<Item = io::Result<PeerStream>> + Send>> {
    let Some(shared) = tls.0.clone() else {
        return Box::pin(futures::stream::unfold(listener, |listener| async move {
            let (stream, _) = accept(&listener).await;
            let next = stream.set_nodelay(true).map(|()| JoinedWrites::new(Transport::Plain(stream)));
            Some((next, listener))
        }));
    };
    let begun = Taking { listener, shared, handshakes: JoinSet::new(), order: VecDeque::new() };
    Box::pin(futures::stream::unfold(begun, |mut taking| async move {
        let next = JoinedWrites::new(taking.next().await);
        Some((Ok(next), taking))
    }))
}

/// Accepts a connection. While no file descriptors are left, it tries again after a pause. The server would do that at once, and
/// use a whole core.
async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection from a peer");
                sleep(PEER_ACCEPT_RETRY_PAUSE).await;
            }
        }
    }
}

/// Runs the handshakes of new connections, a limited number at a time. Beyond the limit, the oldest handshake is
/// cancelled, so that silent connections do not keep peers out. Dropping this cancels all of them.
struct Taking {
    listener: TcpListener,
    shared: Arc<Shared>,
    handshakes: JoinSet<Option<Transport>>,
    /// The handshakes that may still run, the oldest first.
    order: VecDeque<AbortHandle>,
}

impl Taking {
    async fn next(&mut self) -> Transport {
        loop {
            tokio::select! {
                Some(done) = self.handshakes.join_next(), if !self.handshakes.is_empty() => {
                    if let Ok(Some(transport)) = done {
                        return transport;
                    }
                }
                (stream, from) = accept(&self.listener) => self.begin(stream, from),
            }
        }
    }

    fn begin(&mut self, stream: TcpStream, from: SocketAddr) {
        self.order.retain(|handshake| !handshake.is_finished());
        if self.order.len() >= PEER_HANDSHAKES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            oldest.abort();
        }
        let shared = self.shared.clone();
        self.order.push_back(self.handshakes.spawn(async move {
            let take = async {
                // A peer that only knocks sends no byte. That is no failure of TLS.
                let is_knock = matches!(stream.peek(&mut [0]).await, Ok(0) | Err(_));
                if is_knock { Ok(None) } else { shared.take(stream).await.map(Some) }
            };
            let taken = timeout(PEER_HANDSHAKE_WAIT_MAX, take).await;
            let taken = taken.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            taken.inspect_err(|error| shared.tell(&from.to_string(), error)).ok().flatten()
        }));
    }
}

#[cfg(test)]
mod tests {
    use std::net::Shutdown;
    use std::os::fd::OwnedFd;

    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn a_port_that_cannot_accept_pauses() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a socket");
        // After that, every accept fails at once, as without file descriptors.
        let same = OwnedFd::from(listener.try_clone().expect("another handle"));
        std::net::TcpStream::from(same).shutdown(Shutdown::Both).expect("a socket that listens");
        let listener = TcpListener::from_std(listener).expect("a runtime");
        let failed = listener.accept().await;
        assert!(failed.is_err(), "{failed:?}");

        let mut incoming = incoming(listener, &PeerTls::off());
        let next = timeout(2 * PEER_ACCEPT_RETRY_PAUSE, incoming.next()).await;
        assert!(next.is_err(), "the server gets the error, and tries again at once");
    }
}
