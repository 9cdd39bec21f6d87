//! Commands of mirrors: see [`crate::mirrors`].

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish, put_queue};
use super::{COMMAND_HEADER_BYTES, Command, Kind};
use crate::features::FeatureLevel;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};
use crate::query::CursorPlace;
use crate::request::CompactedKey;

/// Bytes of a message in a [`MirrorAppend`], without its record and its keys.
const MESSAGE_BYTES: usize = 64;

/// Messages of another cluster, for one queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorAppend {
    /// The messages are appended only if the queue ends here.
    pub expected: u64,
    /// Where the queue ends afterwards. The source has no message at the offsets that are left out.
    pub end: u64,
    /// The messages, by ascending offset.
    pub messages: Vec<MirroredMessage>,
}

impl MirrorAppend {
    /// Leaves out the fields that the nodes of a cluster at this level may not know.
    pub fn within(mut self, level: FeatureLevel) -> MirrorAppend {
        if level < FeatureLevel::EXACT_REPEATS {
            for message in &mut self.messages {
                (message.content, message.other_content) = (0, 0);
                // Older nodes know a message by only one of the two.
                if message.business_key != 0 {
                    message.dedup = std::mem::take(&mut message.business_key);
                }
            }
        }
        self
    }
}

/// In the byte that says whether a message has a key: the hash of its content follows that key.
const HAS_CONTENT: u8 = 4;
/// In the same byte: the second hash of its content follows the first.
const HAS_OTHER_CONTENT: u8 = 8;
/// In the same byte: its business key follows those hashes.
const HAS_BUSINESS_KEY: u8 = 16;

/// A message of another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredMessage {
    /// Its offset, there and here.
    pub offset: u64,
    /// The message id as 128 bits, for deduplication after the promotion; 0 for none.
    pub dedup: u128,
    /// The hash of the business key that it takes; 0 for none.
    pub business_key: u128,
    /// See [`crate::request::PublishOptions::content`].
    pub content: u32,
    /// See [`crate::request::PublishOptions::other_content`].
    pub other_content: u32,
    /// Hash of the tag, 0 for none.
    pub tag_hash: u64,
    /// Hash of the message group, 0 for none.
    pub order_hash: u64,
    /// Hashes of the keys, for searches by key.
    pub key_hashes: Vec<u64>,
    /// Its key in a compacted topic. `None` in other topics.
    pub compacted: Option<CompactedKey>,
    /// The record, unchanged.
    pub record: Bytes,
}

/// The command that appends messages of another cluster to a queue.
pub fn encode_mirror_append(queue: QueueKey, append: &MirrorAppend) -> Bytes {
    encode_append(Kind::MirrorAppend, &[], queue, append)
}

/// A command whose payload is `head`, and then the messages.
pub(super) fn encode_append(kind: Kind, head: &[u8], queue: QueueKey, append: &MirrorAppend) -> Bytes {
    let bytes = |message: &MirroredMessage| {
        MESSAGE_BYTES + message.key_hashes.len() * size_of::<u64>() + message.record.len()
    };
    let mut out = begin(kind, 32 + head.len() + append.messages.iter().map(bytes).sum::<usize>());
    out.extend_from_slice(head);
    put_queue(&mut out, queue);
    put_varint(&mut out, append.expected);
    put_varint(&mut out, append.end);
    put_varint(&mut out, append.messages.len() as u64);
    let mut behind = append.expected;
    for message in &append.messages {
        put_varint(&mut out, message.offset - behind);
        behind = message.offset + 1;
        out.extend_from_slice(&message.dedup.to_le_bytes());
        out.extend_from_slice(&message.tag_hash.to_le_bytes());
        out.extend_from_slice(&message.order_hash.to_le_bytes());
        put_varint(&mut out, message.key_hashes.len() as u64);
        message.key_hashes.iter().for_each(|hash| out.extend_from_slice(&hash.to_le_bytes()));
        let kind = message.compacted.map_or(0, |key| 1 + u8::from(key.deletes));
        let kind = if message.business_key == 0 { kind } else { kind | HAS_BUSINESS_KEY };
        let contents = [(message.content, HAS_CONTENT), (message.other_content, HAS_OTHER_CONTENT)];
        let contents = contents.into_iter().filter(|(content, _)| *content != 0);
        out.push(contents.clone().fold(kind, |flags, (_, flag)| flags | flag));
        if let Some(key) = message.compacted {
            out.extend_from_slice(&key.hash.to_le_bytes());
        }
        contents.for_each(|(content, _)| out.extend_from_slice(&content.to_le_bytes()));
        if message.business_key != 0 {
            out.extend_from_slice(&message.business_key.to_le_bytes());
        }
        put_varint(&mut out, message.record.len() as u64);
    }
    append.messages.iter().for_each(|message| out.extend_from_slice(&message.record));
    finish(out)
}

/// The command that seals a copy: the topic takes sends, and nothing from its mirror.
pub fn encode_seal_mirrored(topic: TopicId) -> Bytes {
    let mut out = begin(Kind::SealMirrored, 5);
    put_varint(&mut out, u64::from(topic.0));
    finish(out)
}

/// See [`Command::MirrorLapsed`].
pub fn encode_mirror_lapsed(queue: QueueKey, below: u64) -> Bytes {
    let mut out = begin(Kind::MirrorLapsed, 20);
    put_queue(&mut out, queue);
    put_varint(&mut out, below);
    finish(out)
}

/// The command that moves the cursor of a consumer group in a copy to its place at the source. See
/// [`Command::MirrorCursor`].
pub fn encode_mirror_cursor(place: &CursorPlace, fifo: bool, level: FeatureLevel) -> Bytes {
    let is_noted = level >= FeatureLevel::HANDOVER;
    let has_retried = level >= FeatureLevel::WHOLE_CURSORS && !place.retried.is_empty();
    let mut out = begin(Kind::MirrorCursor, 24 + place.unacked.len() * 2);
    put_varint(&mut out, u64::from(place.consumer.0));
    put_queue(&mut out, place.queue);
    out.push(u8::from(fifo) | u8::from(is_noted) << 1 | u8::from(has_retried) << 2);
    if has_retried {
        put_offsets(&mut out, &place.retried);
    }
    put_varint(&mut out, place.next);
    put_offsets(&mut out, &place.unacked);
    finish(out)
}

/// Writes the number of ascending offsets, and then the offsets as [`offsets`] reads them.
fn put_offsets(out: &mut Vec<u8>, ascending: &[u64]) {
    put_varint(out, ascending.len() as u64);
    let mut behind = 0;
    for offset in ascending {
        put_varint(out, offset - behind);
        behind = offset + 1;
    }
}

/// Decodes the payload of a command of this module. `body` is the frame's, and the payload is from `start` to `end`.
pub(super) fn payload(kind: Kind, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let mut reader = Reader::new(&body[start..end]);
    match kind {
        Kind::MirrorAppend => append(&mut reader, body, start, end),
        Kind::SealMirrored => {
            let topic = TopicId(reader.varint32()?);
            reader.is_empty().then_some(Command::SealMirrored(topic))
        }
        Kind::MirrorLapsed => {
            let command = Command::MirrorLapsed { queue: queue(&mut reader)?, below: reader.varint()? };
            reader.is_empty().then_some(command)
        }
        Kind::MirrorCursor => {
            let consumer = ConsumerGroupId(reader.varint32()?);
            let (queue, flags) = (queue(&mut reader)?, reader.u8()?);
            let [fifo, is_noted, has_retried] = [1, 2, 4].map(|flag| flags & flag != 0);
            let retried_count = if has_retried { reader.varint()? } else { 0 };
            let retried = offsets(&mut reader, 0, retried_count)?;
            let (next, count) = (reader.varint()?, reader.varint()?);
            let unacked = offsets(&mut reader, 0, count)?;
            let fits = unacked.last().is_none_or(|last| *last < next);
            let place = CursorPlace { consumer, queue, next, unacked, retried };
            (fits && reader.is_empty()).then_some(Command::MirrorCursor { place, fifo, is_noted })
        }
        _ => None,
    }
}

pub(super) fn append(reader: &mut Reader<'_>, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let queue = queue(reader)?;
    let (expected, append_end, count) = (reader.varint()?, reader.varint()?, reader.varint()?);
    let (mut messages, mut lengths, mut behind) = (Vec::new(), Vec::new(), expected);
    for _ in 0..count {
        let offset = behind.checked_add(reader.varint()?)?;
        behind = offset.checked_add(1)?;
        let dedup = reader.u128()?;
        let (tag_hash, order_hash) = (reader.u64()?, reader.u64()?);
        let keys = reader.varint()?;
        let key_hashes = (0..keys).map(|_| reader.u64()).collect::<Option<_>>()?;
        let flags = reader.u8()?;
        let compacted = match flags & !(HAS_CONTENT | HAS_OTHER_CONTENT | HAS_BUSINESS_KEY) {
            0 => None,
            kind @ (1 | 2) => Some(CompactedKey { hash: reader.u128()?, deletes: kind == 2 }),
            _ => return None,
        };
        let content = if flags & HAS_CONTENT == 0 { 0 } else { reader.u32()? };
        let other_content = if flags & HAS_OTHER_CONTENT == 0 { 0 } else { reader.u32()? };
        let business_key = if flags & HAS_BUSINESS_KEY == 0 { 0 } else { reader.u128()? };
        lengths.push(usize::try_from(reader.varint()?).ok()?);
        messages.push(MirroredMessage {
            offset,
            dedup,
            business_key,
            content,
            other_content,
            tag_hash,
            order_hash,
            key_hashes,
            compacted,
            record: Bytes::new(),
        });
    }
    let records_at = (COMMAND_HEADER_BYTES + reader.at()) as u32;
    let mut at = start + reader.at();
    for (message, length) in messages.iter_mut().zip(lengths) {
        let to = at.checked_add(length).filter(|to| *to <= end)?;
        message.record = body.slice(at..to);
        at = to;
    }
    let append = MirrorAppend { expected, end: append_end, messages };
    (at == end && behind <= append_end).then_some(Command::MirrorAppend { queue, append, records_at })
}

pub(super) fn queue(reader: &mut Reader<'_>) -> Option<QueueKey> {
    Some(QueueKey { topic: TopicId(reader.varint32()?), number: reader.varint32()? })
}

/// Ascending offsets, each as its distance from the offset after the one before.
fn offsets(reader: &mut Reader<'_>, from: u64, count: u64) -> Option<Vec<u64>> {
    let mut behind = from;
    let mut offset = || {
        let offset = behind.checked_add(reader.varint()?)?;
        behind = offset.checked_add(1)?;
        Some(offset)
    };
    (0..count).map(|_| offset()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::decode;

    fn hex(bytes: &Bytes) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn messages_survive_their_encoding_byte_for_byte() {
        let queue = QueueKey { topic: TopicId(7), number: 1 };
        let message = |offset, key_hashes: Vec<u64>, compacted, record| MirroredMessage {
            offset,
            dedup: 2,
            business_key: 0,
            content: offset as u32 % 2,
            other_content: 0,
            tag_hash: 3,
            order_hash: 0,
            key_hashes,
            compacted,
            record: Bytes::from_static(record),
        };
        let deleted = Some(CompactedKey { hash: 5, deletes: true });
        let messages = vec![message(300, vec![4], None, b"ab"), message(302, vec![], deleted, b"c")];
        let append = MirrorAppend { expected: 300, end: 304, messages };
        let bytes = encode_mirror_append(queue, &append);
        let one = format!("{:0<32}{:0<16}{:0<16}", "02", "03", "00");
        let (keys, deleted) = (format!("01{:0<16}", "04"), format!("02{:0<32}", "05"));
        let expected = format!("6b000000300701ac02b0020200{one}{keys}000201{one}00{deleted}01616263");
        assert_eq!(hex(&bytes), expected);
        let records_at = (bytes.len() - 3) as u32;
        assert_eq!(decode(&bytes), Ok(Command::MirrorAppend { queue, append, records_at }));
        let keyed = MirroredMessage { business_key: 6, content: 1, ..message(0, vec![], None, b"") };
        let keyed = MirrorAppend { expected: 0, end: 1, messages: vec![keyed] };
        let with_key = encode_mirror_append(queue, &keyed);
        assert!(hex(&with_key).ends_with(&format!("1401000000{:0<32}00", "06")));
        assert!(matches!(decode(&with_key), Ok(Command::MirrorAppend { append, .. }) if append == keyed));
        let older = keyed.within(FeatureLevel::WORK_QUEUES).messages.remove(0);
        assert_eq!((older.dedup, older.business_key, older.content), (6, 0, 0));
        for end in 5..bytes.len() {
            // The length in the header is right, and the payload is cut.
            let mut cut = bytes[..end].to_vec();
            cut[..4].copy_from_slice(&(end as u32 - 4).to_le_bytes());
            assert!(decode(&cut.into()).is_err(), "cut at {end}");
        }
    }

    #[test]
    fn seals_and_cursors_survive_their_encoding_byte_for_byte() {
        let queue = QueueKey { topic: TopicId(7), number: 1 };
        let bytes = encode_seal_mirrored(queue.topic);
        assert_eq!(hex(&bytes), "020000003107");
        assert_eq!(decode(&bytes), Ok(Command::SealMirrored(queue.topic)));
        let bytes = encode_mirror_lapsed(queue, 300);
        assert_eq!(hex(&bytes), "05000000370701ac02");
        assert_eq!(decode(&bytes), Ok(Command::MirrorLapsed { queue, below: 300 }));
        let place = CursorPlace {
            consumer: ConsumerGroupId(9),
            queue,
            next: 300,
            unacked: vec![5, 6, 9],
            retried: Vec::new(),
        };
        let bytes = encode_mirror_cursor(&place, true, FeatureLevel::FIRST);
        assert_eq!(hex(&bytes), "0b0000003209070101ac0203050002");
        assert_eq!(
            decode(&bytes),
            Ok(Command::MirrorCursor { place: place.clone(), fifo: true, is_noted: false })
        );
        let noted = encode_mirror_cursor(&place, false, FeatureLevel::HANDOVER);
        assert_eq!(hex(&noted), "0b0000003209070102ac0203050002");
        assert_eq!(
            decode(&noted),
            Ok(Command::MirrorCursor { place: place.clone(), fifo: false, is_noted: true })
        );
        let retried = CursorPlace { retried: vec![6, 9], ..place.clone() };
        assert_eq!(encode_mirror_cursor(&retried, false, FeatureLevel::HANDOVER), noted);
        let bytes = encode_mirror_cursor(&retried, false, FeatureLevel::WHOLE_CURSORS);
        assert_eq!(hex(&bytes), "0e0000003209070106020602ac0203050002");
        assert_eq!(decode(&bytes), Ok(Command::MirrorCursor { place: retried, fifo: false, is_noted: true }));
        let beyond = encode_mirror_cursor(&CursorPlace { next: 9, ..place }, false, FeatureLevel::FIRST);
        assert!(decode(&beyond).is_err(), "an unread message cannot be unacked");
    }
}
