//! The command that moves a message to the dead letters without a lease.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish};
use super::{Command, Kind};
use crate::hash::hash128;
use crate::names::{ConsumerGroupId, QueueKey, QueueOffset, TopicId};

/// A message that a consumer group cannot process. Its clients read by offset, so they have no lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Abandoned {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// The message.
    pub offset: QueueOffset,
    /// Number of attempts.
    pub attempts: u16,
    /// The queue of dead letters, in the same broker group.
    pub dead_letters: QueueKey,
    /// Whether the command is a repeat only while the earlier dead letter is open. Needs
    /// [`crate::features::FeatureLevel::OPEN_REPEATS`].
    pub while_open: bool,
}

impl Abandoned {
    /// Identifies the command for deduplication: a client may repeat it.
    pub(crate) fn id(&self) -> u128 {
        let place = [self.consumer.0, self.queue.topic.0, self.queue.number].map(u32::to_be_bytes);
        hash128(&[&place.concat()[..], &self.offset.0.to_be_bytes()].concat())
    }
}

/// The command that moves such a message to the dead letters.
pub fn encode_abandon(message: &Abandoned) -> Bytes {
    let Abandoned { consumer, queue, offset, attempts, dead_letters, while_open } = *message;
    let mut out = begin(Kind::Abandon, 32);
    for number in [consumer.0, queue.topic.0, queue.number] {
        put_varint(&mut out, u64::from(number));
    }
    put_varint(&mut out, offset.0);
    put_varint(&mut out, u64::from(attempts));
    put_varint(&mut out, u64::from(dead_letters.topic.0));
    put_varint(&mut out, u64::from(dead_letters.number));
    if while_open {
        put_varint(&mut out, 1);
    }
    finish(out)
}

/// Decodes the payload of the command.
pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    Some(Command::Abandon(Abandoned {
        consumer: ConsumerGroupId(reader.varint32()?),
        queue: QueueKey { topic: TopicId(reader.varint32()?), number: reader.varint32()? },
        offset: QueueOffset(reader.varint()?),
        attempts: reader.varint()?.try_into().ok()?,
        dead_letters: QueueKey { topic: TopicId(reader.varint32()?), number: reader.varint32()? },
        while_open: if reader.is_empty() { false } else { (reader.varint()? == 1).then_some(true)? },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::decode;

    #[test]
    fn it_survives_its_encoding_byte_for_byte() {
        let message = Abandoned {
            consumer: ConsumerGroupId(1),
            queue: QueueKey { topic: TopicId(2), number: 3 },
            offset: QueueOffset(300),
            attempts: 16,
            dead_letters: QueueKey { topic: TopicId(4), number: 5 },
            while_open: false,
        };
        let bytes = encode_abandon(&message);
        let hex = bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex, "0900000034010203ac02100405");
        assert_eq!(decode(&bytes), Ok(Command::Abandon(message)));

        let message = Abandoned { while_open: true, ..message };
        let newer = encode_abandon(&message);
        assert_eq!(newer[4..], [&bytes[4..], &[1]].concat());
        assert_eq!(decode(&newer), Ok(Command::Abandon(message)));
    }
}
