//! Connections of a port: TLS and plaintext, distinguished by their first byte, and the resources that callers use.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use broker::connections::Peer;
use broker::connections::disconnects::{DisconnectCounts, DisconnectReason};
use broker::connections::gateways::Gateways;
use broker::connections::usage::{AddressUsage, Reservation, ResourceUsage};
use greeting::{Dialled, Greeting, Purpose};
use proto::joined_writes::JoinedWrites;
use raft::tls::Transport;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::server::Connected;

use crate::frames::FrameWatch;
use crate::limits;
use crate::writes::{TimedWrites, WindowWatch};

/// The first byte of every TLS connection: the content type "handshake". HTTP/2 starts with `P`.
const TLS_HANDSHAKE: u8 = 0x16;

/// The task that accepts connections. It alone owns the listener.
pub struct Accepting {
    /// The listening socket.
    pub listener: TcpListener,
    /// Performs the TLS handshakes.
    pub acceptor: TlsAcceptor,
    /// Whether connections without TLS are refused.
    pub tls_only: bool,
    /// Gets the connections that have sent their first bytes.
    pub ready: mpsc::Sender<io::Result<Connection>>,
    /// The resources that callers use.
    pub usage: Arc<ResourceUsage>,
    /// Counts closed connections.
    pub cuts: Arc<DisconnectCounts>,
    /// Whether the port accepts only HTTP/2.
    pub is_http2: bool,
    /// Time for a new connection to stay silent, beyond that for its first bytes.
    pub idle_max: Duration,
    /// Answers gateways. `None`: their connections are closed.
    pub gateways: Option<Arc<Gateways>>,
    /// Cancelled when the task must end.
    pub closing: CancellationToken,
}

impl Accepting {
    /// Accepts connections until `closing` is cancelled.
    pub async fn run(self) {
        let mut opening = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                biased;
                // First, because closing a listener resets the connections in its queue.
                accepted = self.listener.accept() => accepted,
                () = self.closing.cancelled() => break,
                Some(_) = opening.join_next(), if !opening.is_empty() => continue,
            };
            let (stream, address) = match accepted {
                Ok((stream, remote)) => (stream, remote.ip()),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(limits::ACCEPT_RETRY_PAUSE).await;
                    continue;
                }
            };
            // Beyond the limit a connection is closed at once, so that its client tries another node.
            let holder = self.usage.holder(address);
            let Some(taken) = self.usage.take_connection(&holder) else {
                if let Some(suppressed) = holder.may_log() {
                    let suppressed = (suppressed > 0).then_some(suppressed);
                    tracing::warn!(%address, suppressed, "connection closed: too many connections in all or from its address");
                }
                continue;
            };
            let opened = Opening {
                stream,
                holder,
                taken,
                acceptor: self.acceptor.clone(),
                tls_only: self.tls_only,
                cuts: self.cuts.clone(),
                is_http2: self.is_http2,
                gateways: self.gateways.clone(),
            };
            opening.spawn(open(opened, self.idle_max, self.ready.clone(), self.closing.clone()));
        }
        drop(self.listener);
        // Connections accepted at the last moment are served, and then closed like the others.
        let opened = async { while opening.join_next().await.is_some() {} };
        let _ = timeout(limits::CLOSING_GRACE, opened).await;
    }
}

/// A connection before its first byte.
struct Opening {
    stream: TcpStream,
    holder: Arc<AddressUsage>,
    taken: Reservation,
    acceptor: TlsAcceptor,
    tls_only: bool,
    cuts: Arc<DisconnectCounts>,
    is_http2: bool,
    gateways: Option<Arc<Gateways>>,
}

/// Waits for the first bytes of a connection, and passes it to the server. A gateway that only watches this node is served here.
async fn open(
    mut opening: Opening,
    idle_max: Duration,
    ready: mpsc::Sender<io::Result<Connection>>,
    closing: CancellationToken,
) {
    if !idle_max.is_zero() {
        let _ = timeout(idle_max, opening.stream.peek(&mut [0])).await;
    }
    let (cuts, deadline) = (opening.cuts.clone(), tokio::time::Instant::now() + limits::FIRST_BYTES_TIMEOUT);
    let opened = match timeout_at(deadline, opening.greeting()).await {
        Ok(Ok(Some(greeting))) if greeting.purpose == Purpose::Watch => {
            closing.run_until_cancelled(opening.keep_reporting(&greeting)).await;
            return;
        }
        Ok(Ok(greeting)) => timeout_at(deadline, opening.connection(greeting.map(|it| it.dialled))).await,
        Ok(Err(error)) => Ok(Err(error)),
        Err(late) => Err(late),
    };
    match opened {
        // A send fails only when the server has ended.
        Ok(Ok(connection)) => drop(ready.send(Ok(connection)).await),
        Ok(Err(error)) => tracing::debug!(%error, "connection closed during its first bytes"),
        Err(_) => cuts.count(DisconnectReason::Silence),
    }
}

impl Opening {
    /// Answers the greeting of a gateway, if the connection starts with one.
    async fn greeting(&mut self) -> io::Result<Option<Greeting>> {
        self.stream.set_nodelay(true)?;
        let mut first = [0u8; 1];
        self.stream.peek(&mut first).await?;
        match &self.gateways {
            _ if first[0] != greeting::FIRST_BYTE => Ok(None),
            Some(gateways) => gateways.greet(&mut self.stream, self.is_http2).await.map(Some),
            None => Err(io::Error::new(io::ErrorKind::Unsupported, "this port serves no gateway")),
        }
    }

    async fn keep_reporting(self, greeting: &Greeting) {
        let Some(gateways) = &self.gateways else { return };
        if let Err(error) = gateways.keep_reporting(self.stream, greeting, self.is_http2).await {
            tracing::debug!(%error, "a gateway no longer watches this node");
        }
    }

    /// `gateway`: the address at which the client has reached a gateway.
    async fn connection(self, gateway: Option<Dialled>) -> io::Result<Connection> {
        let Opening { stream, holder, taken, acceptor, tls_only, cuts, is_http2, .. } = self;
        let (address, local_address) = (stream.peer_addr()?, stream.local_addr().ok());
        let mut first = [0u8; 1];
        let io = match stream.peek(&mut first).await? {
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            _ if first[0] == TLS_HANDSHAKE => Transport::Tls(Box::new(acceptor.accept(stream).await?.into())),
            _ if tls_only => {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "this port accepts only TLS"));
            }
            _ => Transport::Plain(stream),
        };
        let cuts = is_http2.then_some(cuts);
        let certificate = match &io {
            Transport::Tls(stream) => stream.get_ref().1.peer_certificates().and_then(<[_]>::first).cloned(),
            Transport::Plain(_) | Transport::Peer(_) => None,
        };
        let is_tls = matches!(io, Transport::Tls(_));
        let certificate = certificate.map(Arc::new);
        let (proof, gateway) = (Arc::default(), gateway.map(Arc::new));
        let answers = Arc::default();
        let peer = Peer { address, local_address, holder, certificate, is_tls, proof, answers, gateway };
        Ok(Connection::over(io, peer, taken, cuts))
    }
}

/// A connection with or without TLS. It counts as open until it is dropped.
pub struct Connection<T = Transport> {
    io: JoinedWrites<TimedWrites<T>>,
    peer: Peer,
    watch: Option<Watch>,
    taken: Option<Reservation>,
    ended: DropGuard,
}

/// Watches an HTTP/2 connection.
struct Watch {
    frames: FrameWatch,
    window: WindowWatch,
    /// Time left for the start of HTTP/2; `None` after it.
    patience: Option<Pin<Box<Sleep>>>,
    cuts: Arc<DisconnectCounts>,
    holder: Arc<AddressUsage>,
}

impl Watch {
    fn received(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.frames.received(bytes, Instant::now()).map_err(|why| self.cut(why))?;
        if self.frames.has_begun() {
            self.patience = None;
        }
        Ok(())
    }

    /// Whether the client has not started HTTP/2 in time.
    fn is_silent(&mut self, context: &mut Context<'_>) -> bool {
        self.patience.as_mut().is_some_and(|patience| patience.as_mut().poll(context).is_ready())
    }

    fn cut(&self, why: DisconnectReason) -> io::Error {
        self.cuts.count(why);
        if why != DisconnectReason::Silence {
            self.holder.misbehaved();
        }
        io::Error::new(io::ErrorKind::ConnectionAborted, format!("closed connection: {}", why.name()))
    }
}

impl<T> Connection<T> {
    /// Wraps an open connection. `cuts`: it must be HTTP/2, and is closed and counted if it misbehaves.
    pub fn over(io: T, peer: Peer, taken: Reservation, cuts: Option<Arc<DisconnectCounts>>) -> Connection<T> {
        let watch = cuts.map(|cuts| Watch {
            frames: FrameWatch::new(),
            window: WindowWatch::new(peer.answers.clone()),
            patience: Some(Box::pin(sleep(limits::FIRST_BYTES_TIMEOUT))),
            cuts,
            holder: peer.holder.clone(),
        });
        Connection {
            io: JoinedWrites::new(TimedWrites::new(io)),
            peer,
            watch,
            taken: Some(taken),
            ended: CancellationToken::new().drop_guard(),
        }
    }

    /// The other end of the connection.
    pub fn peer(&self) -> Peer {
        self.peer.clone()
    }

    /// Takes the reservation that counts this connection as open. The caller keeps it, or another one, until the connection ends.
    pub fn take_reservation(&mut self) -> Option<Reservation> {
        self.taken.take()
    }

    fn wrote(&mut self, written: &io::Result<usize>) {
        if let (Some(watch), Ok(bytes)) = (&mut self.watch, written) {
            watch.frames.sent(*bytes);
            watch.window.sent(*bytes);
        }
    }

    /// Cancelled when the connection ends.
    pub fn ended(&self) -> CancellationToken {
        self.ended.token().clone()
    }
}

impl<T> Connected for Connection<T> {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Connection<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let this = &mut *self;
        let read = Pin::new(&mut this.io).poll_read(context, buffer);
        let Some(watch) = &mut this.watch else { return read };
        if read.is_pending() && watch.is_silent(context) {
            return Poll::Ready(Err(watch.cut(DisconnectReason::Silence)));
        }
        if read.is_pending() {
            watch.window.check(context)?;
        }
        ready!(read)?;
        Poll::Ready(watch.received(&buffer.filled()[before..]))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Connection<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.io).poll_write(context, bytes));
        self.wrote(&written);
        Poll::Ready(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.io).poll_write_vectored(context, slices));
        self.wrote(&written);
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
