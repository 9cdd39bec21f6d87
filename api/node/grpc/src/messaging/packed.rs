//! The service `Packed`. Its errors are statuses inside the response, as those of `MessagingService` are.
//!
//! Each piece of an answer is made when the client reads it, so a slow client keeps only records in memory.

use std::sync::Arc;
use std::time::Duration;

use broker::connections::usage::Reservation;
use broker::operations::leases::PackedLease;
use broker::operations::offsets::{MissingTopic, within};
use broker::operations::pull::{QueueRead, ReadRequest, Reader, is_intact, load};
use broker::operations::received::Received;
use broker::{Broker, Caller, Fault};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use machine::features::FeatureLevel;
use machine::query::Pulled;
use proto::framing::encoded;
use proto::messages::Messages;
use proto::packed::packed_server::Packed;
use proto::packed::{self, AcknowledgeRequest, AcknowledgeResponse, Failure, Piece, QueueResult};
use proto::unary::Pieces;
use proto::v2::{ReceiveMessageRequest, Status};
use raft::node::Reading;
use tokio::time::Instant;
use tonic::{Request, Response};
use wire::packed_message::HEAD_BYTES;

use super::{Answer, Frames, Messaging, consumer, reader, receive_message};
use crate::caller::split;
use crate::convert::filter::expression;
use crate::convert::packed::PieceWriter;
use crate::convert::status::{ToStatus, ok};
use crate::limits::{ANSWER_PIECE_BYTES, OUTBOUND_MESSAGE_BYTES_MAX};

/// The bytes that a leased message has more than its record, unless it is traced.
const PACKING_BYTES: usize = HEAD_BYTES + 44;

/// The pieces of an answer, each with its gRPC header.
type Encoded = BoxStream<'static, Bytes>;

/// The streams are for the unusual requests that do not take the [short way](super::direct).
#[tonic::async_trait]
impl Packed for Messaging {
    type ReceivePackedStream = Frames<Piece>;
    type ReadPackedStream = Frames<Piece>;

    async fn receive_packed(&self, request: Request<ReceiveMessageRequest>) -> Answer<Frames<Piece>> {
        Ok(decoded(encoded_receive(self.0.clone(), request)))
    }

    async fn read_packed(&self, request: Request<packed::ReadRequest>) -> Answer<Frames<Piece>> {
        encoded_read(self.0.clone(), request).map(decoded)
    }

    async fn acknowledge_packed(&self, request: Request<AcknowledgeRequest>) -> Answer<AcknowledgeResponse> {
        let (caller, request) = split(request);
        let (status, failures) = match acknowledge(&self.0, &caller, &request).await {
            Ok(failures) => (ok(), failures),
            Err(fault) => (fault.status(caller.language), Vec::new()),
        };
        Ok(Response::new(AcknowledgeResponse { status: Some(status), failures }))
    }
}

fn decoded(body: Pieces) -> Response<Frames<Piece>> {
    Response::new(Box::pin(Messages::<Piece, Pieces>::of(body, OUTBOUND_MESSAGE_BYTES_MAX)))
}

/// The answer to `ReceivePacked`.
pub fn encoded_receive(broker: Arc<Broker>, request: Request<ReceiveMessageRequest>) -> Pieces {
    let (caller, request) = split(request);
    Pieces::new(later(async move {
        match receive_message::receive(&broker, &caller, request).await {
            Ok(received) => delivered(received),
            Err(Fault::NoMessage) => only(ok(), Vec::new()),
            Err(fault) => only(fault.status(caller.language), Vec::new()),
        }
    }))
}

/// The answer to `ReadPacked`.
pub fn encoded_read(
    broker: Arc<Broker>,
    request: Request<packed::ReadRequest>,
) -> Result<Pieces, tonic::Status> {
    // Below that level each queue would be asked again and again at its leader. The client's pulls wait there instead.
    if broker.facts.catalog().feature_level < FeatureLevel::SHARED_READS {
        return Err(tonic::Status::unimplemented("ReadPacked needs feature level 12"));
    }
    let (caller, request) = split(request);
    Ok(Pieces::new(later(answer_read(broker, caller, request))))
}

/// The wait happens inside the stream, so the headers and the pieces before it are sent at once.
fn later(answer: impl Future<Output = Encoded> + Send + 'static) -> Encoded {
    stream::once(answer).flatten().boxed()
}

/// A first piece without messages.
fn only(status: Status, queues: Vec<QueueResult>) -> Encoded {
    stream::iter([encoded(&Piece { status: Some(status), messages: Bytes::new(), queues }).into()]).boxed()
}

fn delivered(received: Received) -> Encoded {
    let pieces = stream::unfold((received, Some(ok())), |(mut received, status)| async move {
        // The first piece does not wait: the receive has just found room.
        if status.is_none() {
            received.until_room().await;
        }
        let mut piece = PieceWriter::with_capacity(received.bytes_within(ANSWER_PIECE_BYTES, PACKING_BYTES));
        while !piece.is_full()
            && let Some(delivery) = received.next_stored()
        {
            piece.put_delivered(delivery);
        }
        (status.is_some() || !piece.is_empty()).then(|| (piece.finish(status), (received, None)))
    });
    pieces.boxed()
}

/// Sends the offsets before it loads the records, so the client's next read overlaps this one.
async fn answer_read(broker: Arc<Broker>, caller: Caller, request: packed::ReadRequest) -> Encoded {
    let began = Instant::now();
    let (mut reads, unread) = match read(&broker, &caller, &request, Reading::PlacesFirst).await {
        Ok(found) => found,
        Err(fault) => return only(fault.status(caller.language), Vec::new()),
    };
    let first = first_piece(&reads, &caller);
    let rest = later(async move {
        if load(&broker, &mut reads).await {
            return queued(reads, unread);
        }
        drop((reads, unread));
        // The rest of the wait can cover an election.
        let waited_ms = u32::try_from(began.elapsed().as_millis()).unwrap_or(u32::MAX);
        let again = packed::ReadRequest { wait_ms: request.wait_ms.saturating_sub(waited_ms), ..request };
        match Box::pin(read(&broker, &caller, &again, Reading::FromLeader)).await {
            Ok((reads, unread)) => first_piece(&reads, &caller).chain(queued(reads, unread)).boxed(),
            Err(fault) => only(fault.status(caller.language), Vec::new()),
        }
    });
    first.chain(rest).boxed()
}

async fn read(
    broker: &Broker,
    caller: &Caller,
    request: &packed::ReadRequest,
    how: Reading,
) -> Result<(Vec<QueueRead>, Reservation), Fault> {
    let consumer = reader(broker, caller, &request.topic, &request.group)?;
    consumer.client().seen();
    let queue =
        consumer.queue(request.from.first().map_or(-1, |it| it.queue.into()), MissingTopic::Create).await?;
    let wanted = ReadRequest {
        from: request.from.iter().map(|it| (it.queue, it.offset)).collect(),
        max: request.max_messages as usize,
        max_bytes: request.max_bytes as usize,
        filter: expression(request.filter.clone()),
        wait: Some(Duration::from_millis(request.wait_ms.into())),
        reader: Reader::Apart,
    };
    consumer.read_as(&queue, wanted, how).await
}

fn first_piece(reads: &[QueueRead], caller: &Caller) -> Encoded {
    only(ok(), reads.iter().map(|read| result_of(read, caller)).collect())
}

/// The pieces with the messages of a read.
fn queued(reads: Vec<QueueRead>, mut unread: Reservation) -> Encoded {
    let mut records = reads.into_iter().flat_map(|QueueRead { queue, pulled, .. }| {
        let Pulled { found, records, is_checked } = pulled;
        assert_eq!(found.places.len(), records.len(), "the records of {queue:?} are loaded");
        found.places.into_iter().zip(records).map(move |(place, record)| (queue, place, record, is_checked))
    });
    promptly(std::iter::from_fn(move || {
        let mut piece = PieceWriter::with_capacity(unread.amount().min(ANSWER_PIECE_BYTES) * 5 / 4);
        let mut taken = 0;
        while !piece.is_full()
            && let Some((queue, place, record, is_checked)) = records.next()
        {
            taken += record.len();
            if is_intact(queue, place.offset, &record, is_checked) {
                piece.put_queued(record, queue.number, &place);
            }
        }
        unread.shrink(taken);
        (!piece.is_empty()).then(|| piece.finish(None))
    }))
}

/// Lets the connection write after each full piece. Otherwise the first piece of the next read, and the other tasks of this thread,
/// would wait until the stream's buffer is full.
fn promptly(pieces: impl Iterator<Item = Bytes> + Send + 'static) -> Encoded {
    let paced = stream::unfold((pieces, false), |(mut pieces, was_full)| async move {
        if was_full {
            tokio::task::yield_now().await;
        }
        let piece = pieces.next()?;
        let is_full = piece.len() >= ANSWER_PIECE_BYTES;
        Some((piece, (pieces, is_full)))
    });
    paced.boxed()
}

fn result_of(read: &QueueRead, caller: &Caller) -> QueueResult {
    let queue = read.queue.number;
    let found = &read.pulled.found;
    // A replica may lack the newest messages; the leader has them all.
    let refusal = within(read.offset, queue, found.end).err().filter(|_| !caller.reads_replica);
    QueueResult {
        queue,
        next_offset: if refusal.is_some() { read.offset } else { found.next },
        refusal: refusal.map(|fault| fault.status(caller.language)),
    }
}

async fn acknowledge(
    broker: &Broker,
    caller: &Caller,
    request: &AcknowledgeRequest,
) -> Result<Vec<Failure>, Fault> {
    let consumer = consumer(broker, caller, &request.topic, &request.group)?;
    let leases: Vec<_> = request
        .leases
        .iter()
        .map(|it| PackedLease { handle: &it.receipt, message_id: &it.message_id, following: it.following })
        .collect();
    let results = consumer.acknowledge(&leases).await?;
    let failures = (0..).zip(results).filter_map(|(index, result)| {
        Some(Failure { index, status: Some(result.err()?.status(caller.language)) })
    });
    Ok(failures.collect())
}
