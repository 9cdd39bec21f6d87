//! The command for the offset of a client that pulls.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::decode::queue;
use super::encode::{begin, finish, put_queue};
use super::{Command, Kind};
use crate::names::{ConsumerGroupId, QueueKey};

/// An offset that a client commits. Needs [`crate::features::FeatureLevel::PULL_SUBSCRIPTIONS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// The consumer group continues here.
    pub offset: u64,
    /// The queue of its dead letters, in the same broker group.
    pub dead_letters: QueueKey,
    /// When and how it reached a node.
    pub arrival: Arrival,
}

/// The arrival of a commit at a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Arrival {
    /// The log time, by that node's clock.
    pub at_ms: u64,
    /// Whether it is written in the background.
    pub is_deferred: bool,
    /// Whether the node has read it just after a freeze. It may have waited in a socket, so `at_ms` is the start of the freeze.
    pub follows_freeze: bool,
}

impl Arrival {
    /// Whether the commit may have waited for long. Then it is rejected if it would undo a later change.
    pub(crate) fn may_be_late(self) -> bool {
        self.is_deferred || self.follows_freeze
    }
}

/// See [`Command::Commit`].
pub fn encode_commit(commit: Commit) -> Bytes {
    let mut out = begin(Kind::Commit, 32);
    put_varint(&mut out, u64::from(commit.consumer.0));
    put_queue(&mut out, commit.queue);
    put_varint(&mut out, commit.offset);
    put_queue(&mut out, commit.dead_letters);
    put_varint(&mut out, commit.arrival.at_ms);
    out.push(u8::from(commit.arrival.is_deferred));
    out.push(u8::from(commit.arrival.follows_freeze));
    finish(out)
}

/// Decodes the payload of the command.
pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    Some(Command::Commit(Commit {
        consumer: ConsumerGroupId(reader.varint32()?),
        queue: queue(reader)?,
        offset: reader.varint()?,
        dead_letters: queue(reader)?,
        arrival: Arrival {
            at_ms: reader.varint()?,
            is_deferred: reader.u8()? != 0,
            follows_freeze: reader.u8()? != 0,
        },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::decode;
    use crate::names::TopicId;

    #[test]
    fn the_bytes_are_part_of_the_format() {
        let commit = Commit {
            consumer: ConsumerGroupId(1),
            queue: QueueKey { topic: TopicId(2), number: 3 },
            offset: 300,
            dead_letters: QueueKey { topic: TopicId(4), number: 5 },
            arrival: Arrival { at_ms: 6, is_deferred: true, follows_freeze: false },
        };
        let bytes = encode_commit(commit);
        assert_eq!(bytes[..], [11, 0, 0, 0, 42, 1, 2, 3, 0xac, 2, 4, 5, 6, 1, 0]);
        assert_eq!(decode(&bytes), Ok(Command::Commit(commit)));
    }
}
