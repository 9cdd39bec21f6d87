//! `ReceiveMessage`. The stream has one status, the messages, one delivery timestamp, and the end.

use std::sync::Arc;

use broker::caller::ClientLanguage;
use broker::operations::receive::ReceiveRequest;
use broker::operations::received::Received;
use broker::{Broker, Caller, Fault};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use prost::Message;
use proto::framing::put_header;
use proto::messages::Messages;
use proto::unary::Pieces;
use proto::v2::receive_message_response::Content;
use proto::v2::{ReceiveMessageRequest, ReceiveMessageResponse, Status};
use raft::clock;
use store::record::BodyEncoding;

use super::{Frames, consumer};
use crate::convert::assembled::Assembler;
use crate::convert::delivered::{AskedTopic, delivered};
use crate::convert::digests::Digests;
use crate::convert::filter::expression;
use crate::convert::name::topic_and_number;
use crate::convert::plain_body::{cannot_read_zlib, unpack_for};
use crate::convert::status::{ToStatus, ok};
use crate::convert::time;
use crate::limits::{ANSWER_PIECE_BYTES, OUTBOUND_MESSAGE_BYTES_MAX, RECEIVE_ERROR_PAUSE};

/// About the bytes that an answer has beside each record.
const DELIVERY_BYTES: usize = 256;

/// For the unusual requests that do not take the [short way](super::direct).
pub fn receive_message(
    broker: Arc<Broker>,
    caller: Caller,
    request: ReceiveMessageRequest,
) -> Frames<ReceiveMessageResponse> {
    let body = Pieces::new(encoded_answer(broker, Arc::default(), caller, request));
    Box::pin(Messages::<ReceiveMessageResponse, Pieces>::of(body, OUTBOUND_MESSAGE_BYTES_MAX))
}

/// The bytes of the answer. Returns at once, so that the headers are sent; the wait happens inside the stream.
pub fn encoded_answer(
    broker: Arc<Broker>,
    digests: Arc<Digests>,
    caller: Caller,
    request: ReceiveMessageRequest,
) -> BoxStream<'static, Bytes> {
    let answer = async move {
        let (asked, language) =
            (AskedTopic::of(topic_and_number(&request.message_queue).0, &caller), caller.language);
        let (status, received, has_time) = match receive(&broker, &caller, request).await {
            Ok(received) => (ok(), Some(received), true),
            Err(fault) => {
                pace(&broker, &fault, language).await;
                (fault.status(language), None, fault == Fault::NoMessage)
            }
        };
        let assembler = Assembler::new(&asked);
        let answer = Answer { status: Some(status), received, has_time, asked, language, assembler, digests };
        stream::unfold(Box::new(answer), Answer::next_within_limit)
    };
    Box::pin(stream::once(answer).flatten())
}

/// The rest of an answer. Each piece is made when the client reads it.
struct Answer {
    status: Option<Status>,
    received: Option<Received>,
    /// Whether the delivery timestamp has yet to follow.
    has_time: bool,
    asked: AskedTopic,
    language: ClientLanguage,
    assembler: Assembler,
    digests: Arc<Digests>,
}

impl Iterator for Answer {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let expected = self
            .received
            .as_ref()
            .map_or(0, |received| received.bytes_within(ANSWER_PIECE_BYTES, DELIVERY_BYTES));
        let mut out = Vec::with_capacity(expected);
        if let Some(status) = self.status.take() {
            put(Content::Status(status), &mut out);
        }
        while out.len() < ANSWER_PIECE_BYTES && self.put_next_message(&mut out) {}
        if self.received.is_none() && std::mem::take(&mut self.has_time) {
            put(Content::DeliveryTimestamp(time::wire_timestamp(clock::now_ms())), &mut out);
        }
        (!out.is_empty()).then(|| out.into())
    }
}

impl Answer {
    /// The next piece, and the rest. The first one does not wait: the receive has just found room.
    async fn next_within_limit(mut self: Box<Self>) -> Option<(Bytes, Box<Answer>)> {
        if self.status.is_none()
            && let Some(received) = &mut self.received
        {
            received.until_room().await;
        }
        Some((self.next()?, self))
    }

    /// Returns whether there was one.
    fn put_next_message(&mut self, out: &mut Vec<u8>) -> bool {
        let Answer { received, asked, language, assembler, digests, .. } = self;
        let taken = received.as_mut().and_then(|received| {
            received.next_with(|delivery, stored| {
                let (record, receipt) = (&delivery.record, &delivery.handle.receipt);
                let may_unpack = record.body_encoding == BodyEncoding::Gzip && cannot_read_zlib(*language);
                if record.topic == asked.full_name && !may_unpack {
                    let checksum = digests.of((receipt.queue, receipt.offset), stored, record.body);
                    return assembler.put(&delivery, &checksum, out);
                }
                let mut message = delivered(delivery.with(record.to_record(stored)), asked);
                unpack_for(*language, &mut message);
                put(Content::Message(message), out);
            })
        });
        if taken.is_none() {
            *received = None;
        }
        taken.is_some()
    }
}

fn put(content: Content, out: &mut Vec<u8>) {
    let response = ReceiveMessageResponse { content: Some(content) };
    put_header(response.encoded_len(), out);
    response.encode_raw(out);
}

pub(super) async fn receive(
    broker: &Broker,
    caller: &Caller,
    request: ReceiveMessageRequest,
) -> Result<Received, Fault> {
    let (topic, number) = topic_and_number(&request.message_queue);
    let lease = request.invisible_duration.as_ref().and_then(time::duration).unwrap_or_default();
    let wanted = ReceiveRequest {
        queue: number.try_into().ok(),
        max: request.batch_size,
        lease: (!request.auto_renew).then_some(lease),
        attempt_id: request.attempt_id,
        filter: expression(request.filter_expression),
        wait: request.long_polling_timeout.as_ref().and_then(time::duration),
        ..ReceiveRequest::default()
    };
    consumer(broker, caller, topic, &request.group)?.receive(wanted).await
}

/// Delays an error: the Go client retries 20 ms after any error except a temporary refusal, and other clients after a temporary
/// refusal.
async fn pace(broker: &Broker, fault: &Fault, language: ClientLanguage) {
    let paced = match fault {
        Fault::NoMessage => false,
        Fault::Request(_) => true,
        _ => language == ClientLanguage::Go,
    };
    if paced {
        tokio::select! {
            () = tokio::time::sleep(RECEIVE_ERROR_PAUSE) => {}
            // Not `stopping`, which waits for connections that have sent nothing yet. A failed node has little time for its last answers.
            () = broker.closing.cancelled() => {}
        }
    }
}
