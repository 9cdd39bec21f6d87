//! The commands of [`crate::features::FeatureLevel::WORK_QUEUES`].

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::decode::{lease, queue};
use super::encode::{begin, finish, put_lease, put_queue};
use super::{Command, Kind, LeaseRef, batch};
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::request::Receipt;

const RETRY: u8 = 1;
const NOTE_RETRIED: u8 = 2;
const DISCARD: u8 = 3;
const RETRY_OUTLIVING: u8 = 4;

/// What [`Command::HandleDeadLetters`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LetterAction {
    /// Makes each dead letter an unacked message of its consumer group again, at its original offset and without attempts.
    Retry {
        /// Whether the consumer group gets message groups in order.
        fifo: bool,
        /// Its topics with a time to live, each with that time in milliseconds.
        times_to_live: Vec<(TopicId, u64)>,
        /// Whether a [`Command::Commit`] makes them dead letters again, and they outlast the time to live. Needs
        /// [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
        outlives_commits: bool,
    },
    /// Marks them as retried: the edge has stored them in the topic of their consumer group's retries.
    NoteRetried,
    /// Marks them as discarded.
    Discard,
}

/// See [`Command::AcknowledgeAndPublish`]. `messages` are commands of [`super::encode_short_publish_in`].
pub fn encode_acknowledge_and_publish(receipts: &[Receipt], messages: &[Bytes]) -> Bytes {
    let bytes = receipts.len() * 16 + messages.iter().map(Bytes::len).sum::<usize>();
    let mut out = begin(Kind::AcknowledgeAndPublish, 2 + bytes);
    put_varint(&mut out, receipts.len() as u64);
    receipts.iter().for_each(|receipt| put_lease(&mut out, &LeaseRef::from(receipt)));
    messages.iter().for_each(|message| out.extend_from_slice(message));
    finish(out)
}

/// See [`Command::TrimAcknowledged`].
pub fn encode_trim_acknowledged(queue: QueueKey, first: u64) -> Bytes {
    encode_first(Kind::TrimAcknowledged, queue, first)
}

/// See [`Command::Purge`].
pub fn encode_purge(queue: QueueKey, first: u64) -> Bytes {
    encode_first(Kind::Purge, queue, first)
}

/// A command that gives a queue a new first offset.
pub(super) fn encode_first(kind: Kind, queue: QueueKey, first: u64) -> Bytes {
    let mut out = begin(kind, 20);
    put_queue(&mut out, queue);
    put_varint(&mut out, first);
    finish(out)
}

/// See [`Command::HandleDeadLetters`].
pub fn encode_handle_dead_letters(queue: QueueKey, offsets: &[u64], action: &LetterAction) -> Bytes {
    let mut out = begin(Kind::HandleDeadLetters, 16 + offsets.len() * 3);
    put_queue(&mut out, queue);
    put_varint(&mut out, offsets.len() as u64);
    offsets.iter().for_each(|offset| put_varint(&mut out, *offset));
    match action {
        LetterAction::Retry { fifo, times_to_live, outlives_commits } => {
            let how = if *outlives_commits { RETRY_OUTLIVING } else { RETRY };
            out.extend_from_slice(&[how, u8::from(*fifo)]);
            put_varint(&mut out, times_to_live.len() as u64);
            for (topic, ttl_ms) in times_to_live {
                put_varint(&mut out, u64::from(topic.0));
                put_varint(&mut out, *ttl_ms);
            }
        }
        LetterAction::NoteRetried => out.push(NOTE_RETRIED),
        LetterAction::Discard => out.push(DISCARD),
    }
    finish(out)
}

/// See [`Command::AllowDeliveries`].
pub fn encode_allow_deliveries(consumer: ConsumerGroupId, interval_ns: u64, count: u64) -> Bytes {
    let mut out = begin(Kind::AllowDeliveries, 20);
    for number in [u64::from(consumer.0), interval_ns, count] {
        put_varint(&mut out, number);
    }
    finish(out)
}

/// Decodes the payload of a command of this module, from `start` to `end` of a frame's body.
pub(super) fn payload(kind: Kind, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let reader = &mut Reader::new(&body[start..end]);
    let command = match kind {
        Kind::AcknowledgeAndPublish => acknowledge_and_publish(reader, body, start)?,
        Kind::TrimAcknowledged => {
            Command::TrimAcknowledged { queue: queue(reader)?, first: reader.varint()? }
        }
        Kind::Purge => Command::Purge { queue: queue(reader)?, first: reader.varint()? },
        Kind::HandleDeadLetters => Command::HandleDeadLetters {
            queue: queue(reader)?,
            offsets: (0..reader.varint()?).map(|_| reader.varint()).collect::<Option<_>>()?,
            action: action(reader)?,
        },
        Kind::AllowDeliveries => Command::AllowDeliveries {
            consumer: ConsumerGroupId(reader.varint32()?),
            interval_ns: reader.varint()?,
            count: reader.varint()?,
        },
        _ => return None,
    };
    reader.is_empty().then_some(command)
}

fn acknowledge_and_publish(reader: &mut Reader<'_>, body: &Bytes, start: usize) -> Option<Command> {
    let leases: Vec<_> = (0..reader.varint()?).map(|_| lease(reader)).collect::<Option<_>>()?;
    let messages = batch::inner_messages(reader, body, start)?;
    (!leases.is_empty()).then_some(Command::AcknowledgeAndPublish { leases, messages })
}

fn action(reader: &mut Reader<'_>) -> Option<LetterAction> {
    match reader.u8()? {
        how @ (RETRY | RETRY_OUTLIVING) => {
            let fifo = reader.u8()? != 0;
            let each = (0..reader.varint()?).map(|_| Some((TopicId(reader.varint32()?), reader.varint()?)));
            let times_to_live = each.collect::<Option<_>>()?;
            Some(LetterAction::Retry { fifo, times_to_live, outlives_commits: how == RETRY_OUTLIVING })
        }
        NOTE_RETRIED => Some(LetterAction::NoteRetried),
        DISCARD => Some(LetterAction::Discard),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use store::position::LogPosition;

    use super::*;
    use crate::command::{decode, encode_short_publish_in};
    use crate::names::{QueueOffset, RaftGroupId};
    use crate::request::{Publish, PublishOptions};

    const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 2 };

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn the_bytes_are_part_of_the_format() {
        let (queue, consumer) = (QUEUE, ConsumerGroupId(3));
        let retry = |outlives_commits| LetterAction::Retry {
            fifo: true,
            times_to_live: vec![(TopicId(4), 5)],
            outlives_commits,
        };
        let handle = |action: LetterAction| {
            let bytes = encode_handle_dead_letters(queue, &[7, 9], &action);
            (bytes, Command::HandleDeadLetters { queue, offsets: vec![7, 9], action })
        };
        let allow = Command::AllowDeliveries { consumer, interval_ns: 300, count: 6 };
        for ((bytes, command), expected) in [
            (
                (encode_trim_acknowledged(queue, 7), Command::TrimAcknowledged { queue, first: 7 }),
                "040000001b010207",
            ),
            ((encode_purge(queue, 7), Command::Purge { queue, first: 7 }), "040000001c010207"),
            (handle(retry(false)), "0b0000001d01020207090101010405"),
            (handle(retry(true)), "0b0000001d01020207090401010405"),
            (handle(LetterAction::NoteRetried), "070000001d010202070902"),
            (handle(LetterAction::Discard), "070000001d010202070903"),
            ((encode_allow_deliveries(consumer, 300, 6), allow), "050000002003ac0206"),
        ] {
            assert_eq!((hex(&bytes).as_str(), decode(&bytes)), (expected, Ok(command)));
        }
    }

    #[test]
    fn a_step_has_leases_and_whole_messages() {
        let group = RaftGroupId(1);
        let receipt = Receipt {
            consumer: ConsumerGroupId(3),
            queue: QUEUE,
            group,
            offset: QueueOffset(4),
            lease: 5,
            revision: 6,
        };
        let message = |record: &'static str, backlog_max| {
            let options = PublishOptions { backlog_max, ..PublishOptions::default() };
            let publish = Publish {
                queue: QUEUE,
                group,
                dedup: 7,
                tag_hash: 0,
                order_hash: 0,
                options,
                record: record.into(),
            };
            encode_short_publish_in(&mut BytesMut::new(), &publish)
        };
        let messages = [message("one", 0), message("another", 9)];
        let bytes = encode_acknowledge_and_publish(&[receipt], &messages);
        assert_eq!(hex(&bytes[4..]), format!("1a01030102040506{}", hex(&messages.concat())));
        let records = decode(&bytes).unwrap().into_placed_records(LogPosition(0));
        let found: Vec<_> =
            records.iter().map(|(_, at, record)| &bytes[at.0 as usize..][..record.len()]).collect();
        assert_eq!(found, [&b"one"[..], b"another"]);

        let cut = [messages[0].slice(..messages[0].len() - 1)];
        for (receipts, messages) in [
            (&[][..], &messages[..]),
            (&[receipt], &[]),
            (&[receipt], &cut),
            (&[receipt], &[encode_purge(QUEUE, 0)]),
        ] {
            assert!(decode(&encode_acknowledge_and_publish(receipts, messages)).is_err(), "{messages:?}");
        }
    }
}
