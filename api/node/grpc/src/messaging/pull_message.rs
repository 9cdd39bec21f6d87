//! `PullMessage`: reads messages of one queue from an offset on, without leases. The client stores the offset.
//!
//! The stream has one status, the messages, the next offset, and the end. The next offset is sent even without messages, so
//! that the client skips messages that the filter excluded.

use std::iter::Zip;
use std::sync::Arc;
use std::vec::IntoIter;

use broker::connections::usage::Reservation;
use broker::operations::offsets::{MissingTopic, asked_offset, wire_offset, within};
use broker::operations::pull::{PullRequest, Reader, viewed};
use broker::{Broker, Caller, Fault};
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use machine::names::{QueueKey, QueueOffset};
use machine::query::{MessagePlace, Pulled};
use prost::Message;
use proto::framing::put_header;
use proto::messages::Messages;
use proto::unary::Pieces;
use proto::v2::pull_message_response::Content;
use proto::v2::{MessageType, PullMessageRequest, PullMessageResponse, Status};
use wire::flags::Flags;

use super::{Frames, reader};
use crate::convert::assembled::Assembler;
use crate::convert::delivered::{AskedTopic, queued};
use crate::convert::digests::Digests;
use crate::convert::filter::expression;
use crate::convert::name::topic_and_number;
use crate::convert::status::{ToStatus, ok};
use crate::convert::time;
use crate::limits::{ANSWER_PIECE_BYTES, OUTBOUND_MESSAGE_BYTES_MAX};

/// About the bytes that an answer has beside each record.
const MESSAGE_BYTES: usize = 192;

/// For the unusual requests that do not take the [short way](super::direct).
pub fn pull_message(
    broker: Arc<Broker>,
    caller: Caller,
    request: PullMessageRequest,
) -> Frames<PullMessageResponse> {
    let body = Pieces::new(encoded_answer(broker, Arc::default(), caller, request));
    Box::pin(Messages::<PullMessageResponse, Pieces>::of(body, OUTBOUND_MESSAGE_BYTES_MAX))
}

/// The bytes of the answer. Returns at once, so that the headers are sent; the wait happens inside the stream.
pub fn encoded_answer(
    broker: Arc<Broker>,
    digests: Arc<Digests>,
    caller: Caller,
    request: PullMessageRequest,
) -> BoxStream<'static, Bytes> {
    let answer = async move {
        match pull(&broker, digests, &caller, request).await {
            Ok(answer) => stream::iter(answer).left_stream(),
            Err(fault) => {
                let mut out = Vec::new();
                put(Content::Status(fault.status(caller.language)), &mut out);
                stream::iter([Bytes::from(out)]).right_stream()
            }
        }
    };
    Box::pin(stream::once(answer).flatten())
}

/// The rest of an answer. Each piece is made when the client reads it, so a slow client keeps only records in memory.
struct Answer {
    status: Option<Status>,
    messages: Zip<IntoIter<MessagePlace>, IntoIter<Bytes>>,
    /// See [`Pulled::is_checked`].
    is_checked: bool,
    /// Whether a message has what an export needs, in forms that only LedgerMQ's own commands know: its [`Flags`] as a property, and
    /// the type FIFO without a message group if it is in the order of its queue.
    is_for_export: bool,
    /// The offset that ends the answer; `None` once it is written.
    next: Option<u64>,
    /// Counts the records that are not written yet.
    unread: Reservation,
    queue: QueueKey,
    asked: AskedTopic,
    assembler: Assembler,
    digests: Arc<Digests>,
}

impl Iterator for Answer {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let next = self.next?;
        let count = self.messages.len();
        let expected = self.unread.amount() + (count + 1) * MESSAGE_BYTES;
        // The last message ends after the size of a piece.
        let mut out = Vec::with_capacity(expected.min(ANSWER_PIECE_BYTES + expected / count.max(1)));
        if let Some(status) = self.status.take() {
            put(Content::Status(status), &mut out);
        }
        let mut written = 0;
        while out.len() < ANSWER_PIECE_BYTES
            && let Some((place, stored)) = self.messages.next()
        {
            self.put_message(&place, &stored, &mut out);
            written += stored.len();
        }
        self.unread.shrink(written);
        if self.messages.len() == 0 {
            put(Content::NextOffset(wire_offset(next)), &mut out);
            self.next = None;
        }
        Some(out.into())
    }
}

impl Answer {
    fn put_message(&mut self, place: &MessagePlace, stored: &Bytes, out: &mut Vec<u8>) {
        let Some(record) = viewed(self.queue, place.offset, stored, self.is_checked) else { return };
        let number = self.queue.number;
        let is_in_order = self.is_for_export && record.in_queue_order;
        let flags = self.is_for_export.then(|| Flags::among(record.properties.pairs())).flatten();
        if record.topic == self.asked.full_name && !is_in_order && flags.is_none() {
            let checksum = self.digests.of((self.queue, QueueOffset(place.offset)), stored, record.body);
            return self.assembler.put_pulled(&record, (number, place), &checksum, out);
        }
        let mut message =
            queued(record.to_record(stored), (number, place.offset), place.stored_ms, &self.asked);
        message.user_properties.extend(flags.map(Flags::property));
        let system = message.system_properties.get_or_insert_default();
        if is_in_order && system.message_type() == MessageType::Normal {
            system.message_type = MessageType::Fifo as i32;
        }
        put(Content::Message(message), out);
    }
}

fn put(content: Content, out: &mut Vec<u8>) {
    let response = PullMessageResponse { content: Some(content) };
    put_header(response.encoded_len(), out);
    response.encode_raw(out);
}

async fn pull(
    broker: &Broker,
    digests: Arc<Digests>,
    caller: &Caller,
    request: PullMessageRequest,
) -> Result<Answer, Fault> {
    let (topic, number) = topic_and_number(&request.message_queue);
    let consumer = reader(broker, caller, topic, &request.group)?;
    consumer.client().seen();
    let offset = asked_offset(request.offset)?;
    let queue = consumer.queue(number, MissingTopic::Create).await?;
    let wait = request.long_polling_timeout.as_ref().and_then(time::duration);
    let wanted = PullRequest {
        offset,
        max: request.batch_size,
        filter: expression(request.filter_expression),
        wait,
        // The command line never commits, and its earlier versions do not say that they only look.
        reader: if caller.wants_remarks { Reader::Apart } else { Reader::Subscribes },
    };
    let (Pulled { found, records, is_checked }, unread) = consumer.pull(&queue, wanted).await?;
    let (queue, asked) = (queue.key(), AskedTopic::of(topic, caller));
    // A replica may lack the newest messages; the leader has them all.
    if !caller.reads_replica {
        within(offset, queue.number, found.end)?;
    }
    let status = status(offset, found.first, records.len()).unwrap_or_else(|it| it.status(caller.language));
    Ok(Answer {
        status: Some(status),
        messages: found.places.into_iter().zip(records),
        is_checked,
        is_for_export: caller.wants_remarks && caller.only_looks,
        next: Some(found.next),
        unread,
        queue,
        assembler: Assembler::new(&asked),
        asked,
        digests,
    })
}

/// The status of a pull. It names the first offset if the requested one was deleted.
fn status(asked: u64, first: u64, messages: usize) -> Result<Status, Fault> {
    let deleted = || format!("OK, but the offset {asked} was deleted: reading from the first offset {first}");
    match messages {
        0 => Err(Fault::NoMessage),
        _ if asked < first => Ok(Status { message: deleted(), ..ok() }),
        _ => Ok(ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_that_is_gone_is_said_to_be_and_is_no_error() {
        assert_eq!(status(5, 5, 2), Ok(ok()));
        let gone = status(3, 5, 2).unwrap();
        assert_eq!(
            (gone.code, gone.message.as_str()),
            (ok().code, "OK, but the offset 3 was deleted: reading from the first offset 5")
        );
        assert_eq!(status(9, 5, 0), Err(Fault::NoMessage));
    }
}
