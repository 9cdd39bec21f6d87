//! The encoding of outcomes for other nodes.
//!
//! ```text
//! u8 kind | payload
//! 1 published     varint topic, queue, offset | u8 duplicate
//! 2 received      u64 log_time_ms | varint count | for each: varint topic, queue, offset, lease,
//!                 revision, attempt, until_ms, stored_ms, position, length
//! 3 acknowledged  varint count | for each: u8 0 ok, 1 invalid receipt
//! 4 changed       varint revision
//! 5 done
//! 6 rejected      u8 which | varint-length strings
//! 7 topic         JSON
//! 8 consumer      JSON
//! 9 released      varint count | u8 more
//! 10 waiting      varint topic, queue, number | u8 duplicate
//! 15 trimmed      varint first | varint count | for each: varint consumer, messages skipped
//! 16 relocated    varint owners
//! 17 floor        varint position
//! 18 resent       varint count | for each: u8 0 resent, 1 repeat, 2 unknown, 3 topic gone, 4 compacted,
//!                 5 discarded, 6 not leasing, 7 full, 8 expired
//!                 | 0, 1: varint topic, queue, offset
//! 24 lite gone    varint count, messages
//! 30 compacted    varint reached, removed
//! 31 mirrored     varint end
//! 32 all published  varint count | for each: u8 1 or 10, and that payload
//! 33 allowed      varint count, wait_ms
//! 34 purged       varint messages, delayed
//! ```

use errors::ErrorText;
use store::coding::{Reader, put_bytes, put_varint};
use store::position::LogPosition;

use super::{LeasedMessage, Outcome};
use crate::names::{ConsumerGroupId, QueueKey, QueueOffset, TopicId};
use crate::request::{MessageLocation, Published, Rejection, ResendResult};

impl Outcome {
    /// The encoded outcome: see the module's documentation.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        self.encode_to(&mut out);
        out
    }

    /// Appends the encoded outcome to `out`.
    pub fn encode_to(&self, out: &mut Vec<u8>) {
        match self {
            Outcome::Published(published) => put_published(out, published),
            Outcome::AllPublished(all) => {
                out.push(32);
                put_varint(out, all.len() as u64);
                all.iter().for_each(|published| put_published(out, published));
            }
            Outcome::Allowed { count, wait_ms } => {
                out.push(33);
                put_varint(out, *count);
                put_varint(out, *wait_ms);
            }
            Outcome::Purged { messages, delayed } => {
                out.push(34);
                put_varint(out, *messages);
                put_varint(out, *delayed);
            }
            Outcome::Received { log_time_ms, messages } => {
                out.push(2);
                out.extend_from_slice(&log_time_ms.to_le_bytes());
                put_varint(out, messages.len() as u64);
                for message in messages {
                    put_message(out, message);
                }
            }
            Outcome::Acknowledged(entries) => {
                out.push(3);
                put_varint(out, entries.len() as u64);
                out.extend(entries.iter().map(|entry| u8::from(entry.is_err())));
            }
            Outcome::Changed { revision } => {
                out.push(4);
                put_varint(out, u64::from(*revision));
            }
            Outcome::Resent(results) => {
                out.push(18);
                put_varint(out, results.len() as u64);
                results.iter().for_each(|result| put_resend(out, result));
            }
            Outcome::Done => out.push(5),
            Outcome::Rejected(rejection) => {
                out.push(6);
                put_rejection(out, rejection);
            }
            Outcome::Topic(topic) => {
                out.push(7);
                out.extend(serde_json::to_vec(topic).expect("a topic has no map with odd keys"));
            }
            Outcome::Consumer(consumer) => {
                out.push(8);
                out.extend(serde_json::to_vec(consumer).expect("a consumer group has no map with odd keys"));
            }
            Outcome::Trimmed { first, skipped } => {
                out.push(15);
                put_varint(out, *first);
                put_varint(out, skipped.len() as u64);
                for (consumer, messages) in skipped {
                    put_varint(out, u64::from(consumer.0));
                    put_varint(out, *messages);
                }
            }
            Outcome::Relocated { owners } => {
                out.push(16);
                put_varint(out, *owners);
            }
            Outcome::Floor(position) => {
                out.push(17);
                put_varint(out, position.0);
            }
            Outcome::LiteGone { lite_topics, unread } => {
                out.push(24);
                put_varint(out, *lite_topics);
                put_varint(out, *unread);
            }
            Outcome::Mirrored { end } => {
                out.push(31);
                put_varint(out, *end);
            }
            Outcome::Compacted { reached, removed } => {
                out.push(30);
                put_varint(out, *reached);
                put_varint(out, *removed);
            }
            Outcome::Released { released, more } => {
                out.push(9);
                put_varint(out, u64::from(*released));
                out.push(u8::from(*more));
            }
        }
    }

    /// Decodes the bytes of [`Outcome::encode`]; `None` if they are not an outcome.
    pub fn decode(bytes: &[u8]) -> Option<Outcome> {
        let mut reader = Reader::new(bytes);
        let outcome = match reader.u8()? {
            kind @ (1 | 10) => Outcome::Published(published(kind, &mut reader)?),
            32 => {
                let all = (0..reader.varint()?).map(|_| published(reader.u8()?, &mut reader));
                Outcome::AllPublished(all.collect::<Option<_>>()?)
            }
            33 => Outcome::Allowed { count: reader.varint()?, wait_ms: reader.varint()? },
            34 => Outcome::Purged { messages: reader.varint()?, delayed: reader.varint()? },
            2 => {
                let log_time_ms = reader.u64()?;
                let count = reader.varint()?;
                let messages = (0..count).map(|_| message(&mut reader)).collect::<Option<_>>()?;
                Outcome::Received { log_time_ms, messages }
            }
            3 => {
                let count = reader.varint()?;
                let entry = |byte: u8| if byte == 0 { Ok(()) } else { Err(Rejection::InvalidReceipt) };
                let entries = (0..count).map(|_| reader.u8().map(entry)).collect::<Option<_>>()?;
                Outcome::Acknowledged(entries)
            }
            4 => Outcome::Changed { revision: reader.varint32()? },
            18 => {
                let count = reader.varint()?;
                Outcome::Resent((0..count).map(|_| resend(&mut reader)).collect::<Option<_>>()?)
            }
            5 => Outcome::Done,
            6 => Outcome::Rejected(rejection(&mut reader)?),
            7 => return serde_json::from_slice(reader.rest()).ok().map(Outcome::Topic),
            8 => return serde_json::from_slice(reader.rest()).ok().map(Outcome::Consumer),
            15 => {
                let (first, count) = (reader.varint()?, reader.varint()?);
                let mut one = || Some((ConsumerGroupId(reader.varint32()?), reader.varint()?));
                Outcome::Trimmed { first, skipped: (0..count).map(|_| one()).collect::<Option<_>>()? }
            }
            16 => Outcome::Relocated { owners: reader.varint()? },
            17 => Outcome::Floor(LogPosition(reader.varint()?)),
            24 => Outcome::LiteGone { lite_topics: reader.varint()?, unread: reader.varint()? },
            30 => Outcome::Compacted { reached: reader.varint()?, removed: reader.varint()? },
            31 => Outcome::Mirrored { end: reader.varint()? },
            9 => Outcome::Released { released: reader.varint32()?, more: reader.u8()? != 0 },
            _ => return None,
        };
        reader.is_empty().then_some(outcome)
    }
}

fn put_published(out: &mut Vec<u8>, published: &Published) {
    let (kind, number) = match published.place {
        MessageLocation::Queued(offset) => (1, offset.0),
        MessageLocation::Waiting(number) => (10, number),
    };
    out.push(kind);
    put_place(out, published.queue, QueueOffset(number));
    out.push(u8::from(published.duplicate));
}

fn published(kind: u8, reader: &mut Reader<'_>) -> Option<Published> {
    let (queue, number) = place(reader)?;
    let place = if kind == 1 { MessageLocation::Queued(number) } else { MessageLocation::Waiting(number.0) };
    Some(Published { queue, place, duplicate: reader.u8()? != 0 })
}

fn put_place(out: &mut Vec<u8>, queue: QueueKey, offset: QueueOffset) {
    put_varint(out, u64::from(queue.topic.0));
    put_varint(out, u64::from(queue.number));
    put_varint(out, offset.0);
}

fn place(reader: &mut Reader<'_>) -> Option<(QueueKey, QueueOffset)> {
    let queue = QueueKey { topic: TopicId(reader.varint32()?), number: reader.varint32()? };
    Some((queue, QueueOffset(reader.varint()?)))
}

fn put_resend(out: &mut Vec<u8>, result: &ResendResult) {
    match result {
        ResendResult::Resent { queue, offset } => {
            out.push(0);
            put_place(out, *queue, *offset);
        }
        ResendResult::Already { queue, offset } => {
            out.push(1);
            put_place(out, *queue, *offset);
        }
        ResendResult::Unknown => out.push(2),
        ResendResult::TopicGone => out.push(3),
        ResendResult::Compacted => out.push(4),
        ResendResult::Discarded => out.push(5),
        ResendResult::NotLeasing => out.push(6),
        ResendResult::Full => out.push(7),
        ResendResult::Expired => out.push(8),
        ResendResult::Unsubscribed => out.push(9),
    }
}

fn resend(reader: &mut Reader<'_>) -> Option<ResendResult> {
    Some(match reader.u8()? {
        0 => {
            let (queue, offset) = place(reader)?;
            ResendResult::Resent { queue, offset }
        }
        1 => {
            let (queue, offset) = place(reader)?;
            ResendResult::Already { queue, offset }
        }
        2 => ResendResult::Unknown,
        3 => ResendResult::TopicGone,
        4 => ResendResult::Compacted,
        5 => ResendResult::Discarded,
        6 => ResendResult::NotLeasing,
        7 => ResendResult::Full,
        8 => ResendResult::Expired,
        9 => ResendResult::Unsubscribed,
        _ => return None,
    })
}

fn put_message(out: &mut Vec<u8>, message: &LeasedMessage) {
    put_place(out, message.queue, message.offset);
    put_varint(out, message.lease);
    put_varint(out, u64::from(message.revision));
    put_varint(out, u64::from(message.attempt));
    put_varint(out, message.until_ms);
    put_varint(out, message.stored_ms);
    put_varint(out, message.position.0);
    put_varint(out, u64::from(message.length));
}

fn message(reader: &mut Reader<'_>) -> Option<LeasedMessage> {
    let (queue, offset) = place(reader)?;
    Some(LeasedMessage {
        queue,
        offset,
        lease: reader.varint()?,
        revision: reader.varint32()?,
        attempt: reader.varint()?.try_into().ok()?,
        until_ms: reader.varint()?,
        stored_ms: reader.varint()?,
        position: LogPosition(reader.varint()?),
        length: reader.varint32()?,
    })
}

fn put_rejection(out: &mut Vec<u8>, rejection: &Rejection) {
    let (which, texts): (u8, Vec<&str>) = match rejection {
        Rejection::TopicNotFound { name } => (1, vec![name]),
        Rejection::AlreadyExists { what, name } => (2, vec![what, name]),
        Rejection::ConsumerNotFound { name } => (3, vec![name]),
        Rejection::InvalidReceipt => (4, vec![]),
        Rejection::Invalid(why) => (5, vec![why]),
        Rejection::NotWaiting => (6, vec![]),
        Rejection::TransactionOver(why) => (7, vec![why]),
        Rejection::Full(why) => (8, vec![why]),
        Rejection::LiteTopicQuota(why) => (9, vec![why]),
        Rejection::Respread => (20, vec![]),
    };
    out.push(which);
    for text in texts {
        put_bytes(out, text.as_bytes());
    }
}

fn rejection(reader: &mut Reader<'_>) -> Option<Rejection> {
    let which = reader.u8()?;
    let mut text = || String::from_utf8(reader.bytes()?.to_vec()).ok();
    Some(match which {
        1 => Rejection::TopicNotFound { name: text()? },
        2 => Rejection::AlreadyExists { what: text()?, name: text()? },
        3 => Rejection::ConsumerNotFound { name: text()? },
        4 => Rejection::InvalidReceipt,
        5 => Rejection::Invalid(ErrorText::bare(text()?)),
        6 => Rejection::NotWaiting,
        7 => Rejection::TransactionOver(ErrorText::bare(text()?)),
        8 => Rejection::Full(ErrorText::bare(text()?)),
        9 => Rejection::LiteTopicQuota(ErrorText::bare(text()?)),
        20 => Rejection::Respread,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use store::position::LogPosition;

    use super::{LeasedMessage, Outcome};
    use crate::catalog::{Topic, TopicType};
    use crate::names::{ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
    use crate::request::{MessageLocation, Published, Rejection, ResendResult};

    #[test]
    fn every_outcome_survives_its_encoding() {
        let queue = QueueKey { topic: TopicId(300), number: 2 };
        let message = LeasedMessage {
            queue,
            offset: QueueOffset(7),
            lease: 8,
            revision: 1,
            attempt: 3,
            until_ms: 1 << 40,
            stored_ms: 9,
            position: LogPosition(1 << 50),
            length: 4 << 20,
        };
        let topic = Topic {
            id: TopicId(1),
            name: "t".into(),
            kind: TopicType::Fifo,
            queues: vec![RaftGroupId(1); 2],
            created_ms: 5,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        };
        let name = || "n".to_string();
        let outcomes = [
            Outcome::Published(Published {
                queue,
                place: MessageLocation::Queued(QueueOffset(5)),
                duplicate: true,
            }),
            Outcome::Published(Published {
                queue,
                place: MessageLocation::Waiting(1 << 40),
                duplicate: false,
            }),
            Outcome::Released { released: 300, more: true },
            Outcome::Rejected(Rejection::NotWaiting),
            Outcome::Rejected(Rejection::TransactionOver("why".into())),
            Outcome::Rejected(Rejection::Full("why".into())),
            Outcome::Rejected(Rejection::LiteTopicQuota("why".into())),
            Outcome::Rejected(Rejection::Respread),
            Outcome::Received { log_time_ms: 6, messages: vec![message; 3] },
            Outcome::Acknowledged(vec![Ok(()), Err(Rejection::InvalidReceipt)]),
            Outcome::Changed { revision: 3 },
            Outcome::Done,
            Outcome::Resent(vec![
                ResendResult::Resent { queue, offset: QueueOffset(5) },
                ResendResult::Already { queue, offset: QueueOffset(6) },
                ResendResult::Unknown,
                ResendResult::TopicGone,
                ResendResult::Compacted,
                ResendResult::Discarded,
                ResendResult::NotLeasing,
                ResendResult::Full,
                ResendResult::Expired,
                ResendResult::Unsubscribed,
            ]),
            Outcome::AllPublished(vec![
                Published { queue, place: MessageLocation::Queued(QueueOffset(5)), duplicate: false },
                Published { queue, place: MessageLocation::Waiting(1 << 40), duplicate: true },
            ]),
            Outcome::Allowed { count: 300, wait_ms: 7 },
            Outcome::Purged { messages: 300, delayed: 7 },
            Outcome::Rejected(Rejection::InvalidReceipt),
            Outcome::Rejected(Rejection::TopicNotFound { name: name() }),
            Outcome::Rejected(Rejection::ConsumerNotFound { name: name() }),
            Outcome::Rejected(Rejection::AlreadyExists { what: "topic".into(), name: name() }),
            Outcome::Rejected(Rejection::Invalid("why".into())),
            Outcome::Topic(topic.into()),
            Outcome::Trimmed {
                first: 300,
                skipped: vec![(ConsumerGroupId(4), 1 << 40), (ConsumerGroupId(5), 1)],
            },
            Outcome::Relocated { owners: 2 },
            Outcome::Floor(LogPosition(1 << 50)),
            Outcome::LiteGone { lite_topics: 300, unread: 5 },
            Outcome::Compacted { reached: 300, removed: 5 },
            Outcome::Mirrored { end: 300 },
        ];
        for outcome in outcomes {
            assert_eq!(Outcome::decode(&outcome.encode()), Some(outcome));
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_without_panic(bytes in any::<Vec<u8>>()) {
            let _ = Outcome::decode(&bytes);
        }
    }
}
