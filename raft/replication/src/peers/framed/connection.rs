//! Moves messages over an open connection in both directions, and notices when the other side is gone.

use std::io::{self, IoSlice};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::{FutureExt, Stream, StreamExt};
use proto::appends::{Append, Encoded};
use proto::peer::{AppendResponse, ForwardRequest, ForwardResponse};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::ALIVE;
use crate::limits::{
    FRAMED_ALIVE_EVERY, FRAMED_SILENT_TICKS_MAX, FRAMED_WRITTEN_AT_ONCE_MAX, PEER_MESSAGE_BYTES_MAX,
};

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A message that a connection can send.
pub trait Outgoing: Send {
    /// Encodes it.
    fn add_to(self, out: &mut Encoded);
}

impl Outgoing for Append {
    fn add_to(self, out: &mut Encoded) {
        out.add_append(self);
    }
}

macro_rules! outgoing {
    ($($message:ty),*) => {
        $(impl Outgoing for $message {
            fn add_to(self, out: &mut Encoded) {
                out.add_message(&self);
            }
        })*
    };
}

outgoing!(AppendResponse, ForwardRequest, ForwardResponse);

/// A connection after its hello.
pub struct Connection(pub(super) Box<dyn Io>);

/// How long the peer has been silent. `read_all` resets the count, and `until_silent` checks it. Both run in one task.
#[derive(Default)]
struct Silence {
    /// Ticks since bytes last arrived.
    ticks: AtomicU32,
    /// Whether the reader waits for its own node. Then silence says nothing about the peer.
    is_held_up: AtomicBool,
}

impl Connection {
    /// Sends `outgoing`, and passes each received message to `incoming`. Returns when `outgoing` has ended and is written.
    ///
    /// # Errors
    /// If the peer closes the connection, is silent for too long, or sends something else than messages.
    pub async fn run(
        self,
        outgoing: impl Stream<Item: Outgoing>,
        incoming: mpsc::Sender<Bytes>,
    ) -> io::Result<()> {
        self.run_ticking(FRAMED_ALIVE_EVERY, outgoing, incoming).await
    }

    pub(super) async fn run_ticking(
        self,
        every: Duration,
        outgoing: impl Stream<Item: Outgoing>,
        incoming: mpsc::Sender<Bytes>,
    ) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(self.0);
        let silence = Silence::default();
        tokio::select! {
            biased;
            ended = read_all(BufReader::new(reader), incoming, &silence) => ended,
            ended = write_all(writer, outgoing, ticks(every)) => ended,
            () = until_silent(&silence, ticks(every)) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Ticks at once, and then regularly. A pause of this process counts as one tick.
fn ticks(every: Duration) -> Interval {
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

async fn until_silent(silence: &Silence, mut ticks: Interval) {
    loop {
        ticks.tick().await;
        let is_silent = !silence.is_held_up.load(Ordering::Relaxed);
        if is_silent && silence.ticks.fetch_add(1, Ordering::Relaxed) >= FRAMED_SILENT_TICKS_MAX {
            return;
        }
    }
}

async fn read_all(
    mut reader: impl AsyncRead + Unpin,
    incoming: mpsc::Sender<Bytes>,
    silence: &Silence,
) -> io::Result<()> {
    loop {
        let heard = || silence.ticks.store(0, Ordering::Relaxed);
        let message = read_message(&mut reader, PEER_MESSAGE_BYTES_MAX, heard).await?;
        silence.is_held_up.store(true, Ordering::Relaxed);
        // Without a receiver the last answers may still be on their way out.
        let _ = incoming.send(message).await;
        silence.is_held_up.store(false, Ordering::Relaxed);
    }
}

/// Reads the next message into memory of its own: the log may keep a frame in memory for hours. Calls `heard` whenever bytes
/// arrive.
pub(super) async fn read_message(
    reader: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
    heard: impl Fn(),
) -> io::Result<Bytes> {
    let flag = loop {
        let flag = reader.read_u8().await?;
        heard();
        if flag != ALIVE {
            break flag;
        }
    };
    let length = reader.read_u32().await? as usize;
    if flag != 0 || length > bytes_max {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "these bytes are no message of a peer"));
    }
    let mut message = BytesMut::with_capacity(length);
    while let missing @ 1.. = length - message.len() {
        if reader.read_buf(&mut (&mut message).limit(missing)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        heard();
    }
    Ok(message.freeze())
}

async fn write_all(
    mut writer: impl AsyncWrite + Unpin,
    outgoing: impl Stream<Item: Outgoing>,
    mut ticks: Interval,
) -> io::Result<()> {
    let (mut outgoing, mut encoded) = (pin!(outgoing.fuse()), Encoded::default());
    loop {
        let pieces = tokio::select! {
            biased;
            _ = ticks.tick() => vec![Bytes::from_static(&[ALIVE])],
            next = outgoing.next() => {
                let Some(first) = next else { return writer.shutdown().await };
                first.add_to(&mut encoded);
                let ready = std::iter::from_fn(|| outgoing.next().now_or_never().flatten());
                ready.take(FRAMED_WRITTEN_AT_ONCE_MAX - 1).for_each(|message| message.add_to(&mut encoded));
                encoded.take()
            }
        };
        let mut slices: Vec<IoSlice<'_>> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match writer.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
        }
        writer.flush().await?;
    }
}
