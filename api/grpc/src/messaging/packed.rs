//! The service `Packed`. Its errors are statuses inside the response, as those of `MessagingService` are.
//!
//! Each piece of an answer is made when the client reads it, so a slow client keeps only records in memory.

use std::iter::once;
use std::time::Duration;

use broker::operations::leases::PackedLease;
use broker::operations::offsets::{MissingTopic, within};
use broker::operations::pull::{QueueRead, ReadRequest, Reader, viewed};
use broker::operations::receive::Received;
use broker::{Broker, Caller, Fault};
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use machine::features::FeatureLevel;
use machine::query::Pulled;
use proto::packed::packed_server::Packed;
use proto::packed::{self, AcknowledgeRequest, AcknowledgeResponse, Failure, Piece, QueueResult};
use proto::v2::{ReceiveMessageRequest, Status};
use tonic::{Request, Response};

use super::{Answer, Frames, Messaging, consumer, receive_message};
use crate::caller::split;
use crate::convert::delivered::AskedTopic;
use crate::convert::filter::expression;
use crate::convert::name::topic_and_number;
use crate::convert::packed::{put_delivered, put_queued};
use crate::convert::status::{ToStatus, ok};
use crate::limits::ANSWER_PIECE_BYTES;

/// About the bytes that a packed message has more than its record.
const PACKING_BYTES: usize = 160;

#[tonic::async_trait]
impl Packed for Messaging {
    type ReceivePackedStream = Frames<Piece>;
    type ReadPackedStream = Frames<Piece>;

    async fn receive_packed(&self, request: Request<ReceiveMessageRequest>) -> Answer<Frames<Piece>> {
        let broker = self.0.clone();
        let (caller, request) = split(request);
        Ok(later(async move {
            let asked = AskedTopic::of(topic_and_number(&request.message_queue).0, &caller);
            match receive_message::receive(&broker, &caller, request).await {
                Ok(received) => delivered(received, asked),
                Err(Fault::NoMessage) => only(ok()),
                Err(fault) => only(fault.status(caller.language)),
            }
        }))
    }

    async fn read_packed(&self, request: Request<packed::ReadRequest>) -> Answer<Frames<Piece>> {
        // Below that level each queue would be asked again and again at its leader. The client's pulls wait there instead.
        if self.0.node.catalog().feature_level < FeatureLevel::SHARED_READS {
            return Err(tonic::Status::unimplemented("ReadPacked needs feature level 12"));
        }
        let broker = self.0.clone();
        let (caller, request) = split(request);
        Ok(later(async move {
            read(&broker, &caller, request).await.unwrap_or_else(|fault| only(fault.status(caller.language)))
        }))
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

/// Responds at once, so that the headers are sent; the wait happens inside the stream.
fn later(answer: impl Future<Output = Frames<Piece>> + Send + 'static) -> Response<Frames<Piece>> {
    Response::new(stream::once(answer).flatten().boxed())
}

fn only(status: Status) -> Frames<Piece> {
    stream::iter([Ok(Piece { status: Some(status), ..Piece::default() })]).boxed()
}

fn delivered(received: Received, asked: AskedTopic) -> Frames<Piece> {
    let pieces = stream::unfold((received, asked, Some(ok())), |(mut received, asked, status)| async move {
        // The first piece does not wait: the receive has just found room.
        if status.is_none() {
            received.until_room().await;
        }
        let mut out = Vec::with_capacity(received.bytes_within(ANSWER_PIECE_BYTES, PACKING_BYTES));
        let mut last = None;
        while out.len() < ANSWER_PIECE_BYTES
            && received
                .next_with(|delivery, _| put_delivered(&delivery, &asked, &mut last, &mut out))
                .is_some()
        {}
        let has_content = status.is_some() || !out.is_empty();
        let piece = Piece { status, messages: out.into(), queues: Vec::new() };
        has_content.then_some((Ok(piece), (received, asked, None)))
    });
    pieces.boxed()
}

async fn read(
    broker: &Broker,
    caller: &Caller,
    request: packed::ReadRequest,
) -> Result<Frames<Piece>, Fault> {
    let consumer = consumer(broker, caller, &request.topic, &request.group)?;
    consumer.client().seen();
    let queue =
        consumer.queue(request.from.first().map_or(-1, |it| it.queue.into()), MissingTopic::Create).await?;
    let wanted = ReadRequest {
        from: request.from.iter().map(|it| (it.queue, it.offset)).collect(),
        max: request.max_messages as usize,
        max_bytes: request.max_bytes as usize,
        filter: expression(request.filter),
        wait: Some(Duration::from_millis(request.wait_ms.into())),
        reader: Reader::Apart,
    };
    let (reads, mut unread) = consumer.read(&queue, wanted).await?;
    let queues = reads.iter().map(|read| result_of(read, caller)).collect();
    let asked = AskedTopic::of(&request.topic, caller);
    let mut records = reads.into_iter().flat_map(|QueueRead { queue, pulled, .. }| {
        let Pulled { found, records, is_checked } = pulled;
        found.places.into_iter().zip(records).map(move |(place, record)| (queue, place, record, is_checked))
    });
    let pieces = std::iter::from_fn(move || {
        let mut out = Vec::with_capacity(unread.amount().min(ANSWER_PIECE_BYTES) * 5 / 4);
        let mut taken = 0;
        while out.len() < ANSWER_PIECE_BYTES
            && let Some((queue, place, record, is_checked)) = records.next()
        {
            taken += record.len();
            if let Some(record) = &viewed(queue, place.offset, &record, is_checked) {
                put_queued(record, (queue.number, place.offset), place.stored_ms, &asked, &mut out);
            }
        }
        unread.shrink(taken);
        (!out.is_empty()).then(|| Piece { messages: out.into(), ..Piece::default() })
    });
    let first = Piece { status: Some(ok()), messages: Bytes::new(), queues };
    Ok(promptly(once(first).chain(pieces)))
}

/// Lets the connection write after each full piece. Otherwise the first piece, which starts the client's next read, would wait
/// until the stream's buffer is full, and so would the other tasks of this thread.
fn promptly(pieces: impl Iterator<Item = Piece> + Send + 'static) -> Frames<Piece> {
    let paced = stream::unfold((pieces, false), |(mut pieces, was_full)| async move {
        if was_full {
            tokio::task::yield_now().await;
        }
        let piece = pieces.next()?;
        let is_full = piece.messages.len() >= ANSWER_PIECE_BYTES;
        Some((Ok(piece), (pieces, is_full)))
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
