//! Commands that spread a topic's messages and message groups over more queues.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish};
use super::{Command, Kind};
use crate::names::{ConsumerGroupId, TopicId};

/// The bytes of a [`Command::FenceGrowth`].
pub fn encode_fence_growth(topic: TopicId, queues: u32, until_ms: u64) -> Bytes {
    let mut out = begin(Kind::FenceGrowth, 20);
    for number in [topic.0.into(), queues.into(), until_ms] {
        put_varint(&mut out, number);
    }
    finish(out)
}

/// The command that starts a spread in a broker group: see [`Command::FenceQueues`].
pub fn encode_fence_queues(topic: TopicId, generation: u32, from: u32, to: u32) -> Bytes {
    let mut out = begin(Kind::FenceQueues, 16);
    for number in [topic.0, generation, from, to] {
        put_varint(&mut out, u64::from(number));
    }
    finish(out)
}

/// The command that clears a consumer group for a spread, or makes earlier clearances void: see
/// [`Command::ClearSpread`].
pub fn encode_clear_spread(
    topic: TopicId,
    consumer: ConsumerGroupId,
    generation: u32,
    asked_ms: u64,
) -> Bytes {
    let mut out = begin(Kind::ClearSpread, 24);
    for number in [topic.0, consumer.0, generation] {
        put_varint(&mut out, u64::from(number));
    }
    put_varint(&mut out, asked_ms);
    finish(out)
}

/// Decodes the payload of a command of this module.
pub(super) fn payload(kind: Kind, reader: &mut Reader<'_>) -> Option<Command> {
    let topic = TopicId(reader.varint32()?);
    match kind {
        Kind::FenceGrowth => {
            Some(Command::FenceGrowth { topic, queues: reader.varint32()?, until_ms: reader.varint()? })
        }
        Kind::FenceQueues => {
            let (generation, from, to) = (reader.varint32()?, reader.varint32()?, reader.varint32()?);
            Some(Command::FenceQueues { topic, generation, from, to })
        }
        Kind::ClearSpread => {
            let (consumer, generation) = (ConsumerGroupId(reader.varint32()?), reader.varint32()?);
            Some(Command::ClearSpread { topic, consumer, generation, asked_ms: reader.varint()? })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::decode;

    #[test]
    fn they_survive_their_encoding_byte_for_byte() {
        let hex = |bytes: &Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let bytes = encode_fence_queues(TopicId(7), 1, 4, 300);
        assert_eq!(hex(&bytes), "0600000023070104ac02");
        let topic = TopicId(7);
        assert_eq!(decode(&bytes), Ok(Command::FenceQueues { topic, generation: 1, from: 4, to: 300 }));
        let bytes = encode_fence_growth(topic, 4, 300);
        assert_eq!(hex(&bytes), "050000002c0704ac02");
        assert_eq!(decode(&bytes), Ok(Command::FenceGrowth { topic, queues: 4, until_ms: 300 }));
        let bytes = encode_clear_spread(topic, ConsumerGroupId(9), 1, 300);
        assert_eq!(hex(&bytes), "0600000024070901ac02");
        let consumer = ConsumerGroupId(9);
        assert_eq!(
            decode(&bytes),
            Ok(Command::ClearSpread { topic, consumer, generation: 1, asked_ms: 300 })
        );
    }
}
