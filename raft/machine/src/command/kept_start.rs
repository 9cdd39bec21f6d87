//! The command that lets the backlog count a subscriber without a cursor.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::decode::queue;
use super::encode::{begin, finish, put_queue};
use super::{Command, Kind};
use crate::names::{ConsumerGroupId, QueueKey};

/// Sets or removes the start of a subscriber in a queue. Needs [`crate::features::FeatureLevel::LASTING_KEEPING`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptStart {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// The time of the start in milliseconds since 1970, and its offset. `None` removes the start.
    pub start: Option<(u64, u64)>,
}

/// See [`Command::KeptStart`].
pub fn encode_kept_start(kept: KeptStart) -> Bytes {
    let mut out = begin(Kind::KeptStart, 32);
    put_varint(&mut out, u64::from(kept.consumer.0));
    put_queue(&mut out, kept.queue);
    if let Some((start_ms, offset)) = kept.start {
        put_varint(&mut out, start_ms);
        put_varint(&mut out, offset);
    }
    finish(out)
}

/// Decodes the payload of the command.
pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    let (consumer, queue) = (ConsumerGroupId(reader.varint32()?), queue(reader)?);
    let start = if reader.is_empty() { None } else { Some((reader.varint()?, reader.varint()?)) };
    Some(Command::KeptStart(KeptStart { consumer, queue, start }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::decode;
    use crate::names::TopicId;

    #[test]
    fn the_bytes_are_part_of_the_format() {
        let queue = QueueKey { topic: TopicId(2), number: 3 };
        let kept = KeptStart { consumer: ConsumerGroupId(1), queue, start: Some((300, 4)) };
        let bytes = encode_kept_start(kept);
        assert_eq!(bytes[..], [7, 0, 0, 0, 53, 1, 2, 3, 0xac, 2, 4]);
        assert_eq!(decode(&bytes), Ok(Command::KeptStart(kept)));
    }
}
