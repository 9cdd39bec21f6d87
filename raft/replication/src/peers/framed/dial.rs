//! Opens framed connections in the background.

use std::io;

use bytes::Bytes;
use machine::names::NodeId;
use proto::framing::encoded;
use proto::peer::FramedHello;
use proto::peer::framed_hello::Purpose;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::{ALIVE, Connection, Outgoing, PREFACE};
use crate::limits::{FRAMED_DIAL_EVERY, FRAMED_QUEUED_MAX, PEER_HANDSHAKE_WAIT_MAX};
use crate::peers::pool::PeerPool;
use crate::platform;

/// The caller's end of a connection. Dropping `requests` closes the connection; `answers` ends with it.
pub struct Open<Q> {
    /// Takes the requests.
    pub requests: mpsc::Sender<Q>,
    /// The encoded answers, in the order of the requests.
    pub answers: mpsc::Receiver<Bytes>,
}

/// Gets a framed connection to one peer, for a caller that uses gRPC meanwhile.
pub struct Dialler<Q> {
    peers: PeerPool,
    target: NodeId,
    purpose: Purpose,
    /// The attempt that runs, or its connection until it is taken.
    attempt: Option<oneshot::Receiver<Open<Q>>>,
    next_attempt: Instant,
}

impl<Q: Outgoing + 'static> Dialler<Q> {
    /// Connects to nothing yet.
    pub fn new(peers: PeerPool, target: NodeId, purpose: Purpose) -> Dialler<Q> {
        Dialler { peers, target, purpose, attempt: None, next_attempt: Instant::now() }
    }

    /// Starts an attempt, unless one runs, the last one was a moment ago, or some nodes do not know framed connections.
    pub fn dial(&mut self) {
        if self.attempt.is_some() || !self.peers.may_use_framed() || Instant::now() < self.next_attempt {
            return;
        }
        self.next_attempt = Instant::now() + FRAMED_DIAL_EVERY;
        let (opened, attempt) = oneshot::channel();
        self.attempt = Some(attempt);
        let (peers, node, purpose) = (self.peers.clone(), self.target, self.purpose);
        tokio::spawn(async move {
            if let Err(error) = connect_and_run(peers, node, purpose, opened).await {
                tracing::debug!(%node, ?purpose, %error, "no framed connection to a peer: using gRPC");
            }
        });
    }

    /// The connection, once it is open.
    pub fn take(&mut self) -> Option<Open<Q>> {
        let ended = match self.attempt.as_mut()?.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => return None,
            ended => ended.ok(),
        };
        self.attempt = None;
        ended.filter(|open| !open.requests.is_closed())
    }
}

async fn connect_and_run<Q: Outgoing>(
    peers: PeerPool,
    target: NodeId,
    purpose: Purpose,
    opened: oneshot::Sender<Open<Q>>,
) -> io::Result<()> {
    let connection = timeout(PEER_HANDSHAKE_WAIT_MAX, connect(peers, target, purpose)).await??;
    let (requests, mut outgoing) = mpsc::channel(FRAMED_QUEUED_MAX);
    let (incoming, answers) = mpsc::channel(FRAMED_QUEUED_MAX);
    // If the caller is gone, `outgoing` ends at once.
    let _ = opened.send(Open { requests, answers });
    connection.run(futures::stream::poll_fn(move |context| outgoing.poll_recv(context)), incoming).await
}

async fn connect(peers: PeerPool, target: NodeId, purpose: Purpose) -> io::Result<Connection> {
    let (info, tag) = peers.info(target).zip(peers.runs().tag()).ok_or(io::ErrorKind::NotFound)?;
    let mut stream = platform::connect_plain(&info.peer, peers.tls()).await?;
    let hello = FramedHello { purpose: purpose as i32, tag, pass: peers.runs().pass(target).to_string() };
    stream.write_all(&[&PREFACE[..], &encoded(&hello)].concat()).await?;
    stream.flush().await?;
    match stream.read_u8().await? {
        ALIVE => Ok(Connection(Box::new(stream))),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the peer port answers with HTTP/2")),
    }
}
