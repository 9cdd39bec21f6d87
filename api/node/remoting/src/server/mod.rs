//! Connections: a task for each reads its frames and answers them side by side, because a long poll must not delay the rest. Small
//! sends run in that task, all other requests in tasks of their own.

pub mod client;
pub mod pulled_topics;
mod requests;
mod sends;
mod signers;
pub mod skipped_runs;

use std::sync::Arc;
use std::time::Duration;

use broker::connections::usage::Reservation;
use bytes::Bytes;
use futures::future::BoxFuture;
use port::accept::{Accepting, Connection};
use port::limits::READY_CONNECTIONS_MAX;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::commands::request;
use crate::frame::Frame;
use crate::handlers::Handler;
use crate::limits;
use client::{Client, Outgoing};
use requests::Requests;
use sends::Sends;

/// Serves the connections of a listener until the edge stops, and answers their last requests.
pub async fn serve(listener: TcpListener, acceptor: TlsAcceptor, handler: Arc<Handler>) {
    let broker = &handler.broker;
    let (ready, mut connections) = mpsc::channel(READY_CONNECTIONS_MAX);
    let accepting = Accepting {
        listener,
        acceptor,
        tls_only: broker.options.tls.only,
        ready,
        usage: broker.usage.clone(),
        cuts: broker.cuts.clone(),
        is_http2: false,
        idle_max: Duration::ZERO,
        gateways: Some(broker.gateways.clone()),
        closing: broker.closing.clone(),
    };
    let accepting = tokio::spawn(accepting.run());
    let mut serving = JoinSet::new();
    // The channel ends with the listener.
    while let Some(connection) = connections.recv().await {
        while serving.try_join_next().is_some() {}
        if let Ok(connection) = connection {
            serving.spawn(serve_one(connection, handler.clone()));
        }
    }
    // The task never fails: it only ends.
    let _ = accepting.await;
    let answered = async { while serving.join_next().await.is_some() {} };
    let _ = timeout(limits::CLOSING_WAIT_MAX, answered).await;
}

async fn serve_one(connection: Connection, handler: Arc<Handler>) {
    let (peer, usage) = (connection.peer(), &handler.broker.usage);
    let (read, write) = tokio::io::split(connection);
    let mut requests = Requests::new(read, usage.clone(), peer.holder.clone());
    let (outgoing, queue) = mpsc::channel(limits::ANSWERS_QUEUED_MAX);
    let writing = tokio::spawn(write_all(write, queue));
    let client = Arc::new(Client::new(peer, usage.clone(), outgoing));
    answer_all(&mut requests, &client, &handler).await;
    drop(client);
    let mut read = requests.into_read();
    // The task reports nothing: it ends once everything is written, or cannot be.
    let _ = writing.await;
    // The end of the connection discards what the client has not received yet.
    let _ = timeout(limits::LAST_BYTES_WAIT, read.read_u8()).await;
}

/// Answers requests until the connection ends.
async fn answer_all(
    requests: &mut Requests<impl AsyncRead + Unpin>,
    client: &Arc<Client>,
    handler: &Arc<Handler>,
) {
    let (mut sends, mut others) = (Sends::new(), JoinSet::new());
    let going_away = async {
        handler.broker.stopping.cancelled().await;
        // Long polls end.
        client.gone.cancel();
        sleep(limits::GOING_AWAY_WAIT).await;
    };
    let closed = client.closed();
    let outdated = client.signers.until_outdated(&handler.broker);
    tokio::pin!(going_away, closed, outdated);
    'connected: loop {
        let has_slot = sends.count() + others.len() < limits::REQUESTS_PER_CONNECTION_MAX;
        let mut next = tokio::select! {
            next = requests.next(), if has_slot => next.map(Some),
            () = sends.ended() => continue,
            Some(_) = others.join_next() => continue,
            () = &mut going_away => break,
            () = &mut closed => break,
            () = &mut outdated => {
                tracing::debug!(client = client.address, "a secret of an older client is outdated: closing");
                break;
            }
        };
        // Requests that have come together begin together.
        loop {
            let (frame, room) = match next {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(error) => {
                    tracing::debug!(%error, "connection of an older client ended");
                    break 'connected;
                }
            };
            if frame.is_answer() {
                client.answered(frame);
            } else if request::is_send(frame.code) && frame.body.len() <= limits::SEND_HERE_BYTES_MAX {
                client.note_program(&frame);
                sends.push(answer_send(handler.clone(), client.clone(), frame, room));
            } else {
                client.note_program(&frame);
                // Called here, not in the task: commits of an offset take effect in the order of the connection.
                let answer = handler.clone().respond(client.clone(), frame);
                let client = client.clone();
                others.spawn(async move {
                    let _room = room;
                    if let Some(outgoing) = answer.await {
                        client.send(outgoing).await;
                    }
                });
            }
            let has_slot = sends.count() + others.len() < limits::REQUESTS_PER_CONNECTION_MAX;
            next = if has_slot { requests.ready() } else { Ok(None) };
        }
    }
    // Sends go on: a producer may close its connection right after a send without an answer.
    client.gone.cancel();
    handler.disconnected(client);
    while sends.count() > 0 {
        sends.ended().await;
    }
    while others.join_next().await.is_some() {}
}

/// Answers a request that stores messages. `room` counts its bytes.
fn answer_send(
    handler: Arc<Handler>,
    client: Arc<Client>,
    frame: Frame,
    room: Reservation,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let _room = room;
        if let Some(outgoing) = handler.respond_to_send(&client, frame).await {
            client.send(outgoing).await;
        }
    })
}

/// Writes frames until no task can send another one, or the client does not read them.
async fn write_all(mut write: impl AsyncWrite + Unpin, mut queue: mpsc::Receiver<Outgoing>) {
    while let Some(first) = queue.recv().await {
        let mut joined = Vec::with_capacity(limits::JOINED_ANSWERS_BYTES_USUAL);
        let (last, _unread) = join(first, &mut queue, &mut joined);
        let writing = async {
            write.write_all(&joined).await?;
            write.write_all(&last).await?;
            // One flush for all answers that are ready.
            if queue.is_empty() { write.flush().await } else { Ok(()) }
        };
        if let Err(error) = writing.await {
            tracing::debug!(%error, "cannot write to an older client");
            return;
        }
    }
}

/// Encodes a frame, and those that wait behind it, while they are small together. Returns the body of the last one if it does not
/// fit, and the reservations of all.
fn join(
    first: Outgoing,
    queue: &mut mpsc::Receiver<Outgoing>,
    joined: &mut Vec<u8>,
) -> (Bytes, Vec<Reservation>) {
    let (mut next, mut unread) = (Some(first), Vec::new());
    while let Some(Outgoing { frame, unread: counted }) = next {
        unread.extend(counted);
        frame.put_head(joined);
        if joined.len() + frame.body.len() > limits::JOINED_ANSWERS_BYTES_MAX {
            return (frame.body, unread);
        }
        joined.extend_from_slice(&frame.body);
        next = queue.try_recv().ok();
    }
    (Bytes::new(), unread)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{self, LENGTH_BYTES};

    #[test]
    fn small_answers_are_written_together() {
        let answer = |opaque: i32, bytes: usize| {
            let frame = Frame { opaque, body: vec![7; bytes].into(), ..Frame::default() };
            Outgoing { frame, unread: None }
        };
        let (sender, mut queue) = mpsc::channel(8);
        for (opaque, bytes) in [(1, 0), (2, 100), (3, limits::JOINED_ANSWERS_BYTES_MAX), (4, 0)] {
            sender.try_send(answer(opaque, bytes)).unwrap();
        }
        let mut written = Vec::new();
        let first = queue.try_recv().unwrap();
        let (last, _) = join(first, &mut queue, &mut written);
        assert_eq!(last.len(), limits::JOINED_ANSWERS_BYTES_MAX);
        written.extend_from_slice(&last);
        let mut rest = Bytes::from(written);
        for opaque in 1..=3 {
            let length = frame::length(*rest.first_chunk().unwrap()).unwrap();
            let bytes = rest.split_to(LENGTH_BYTES + length).slice(LENGTH_BYTES..);
            assert_eq!(Frame::decode(&bytes).unwrap().opaque, opaque);
        }
        assert!(rest.is_empty());
        assert_eq!(queue.try_recv().unwrap().frame.opaque, 4);
    }
}
