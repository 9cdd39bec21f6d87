//! Commands of a handover: see [`crate::mirrors::handover`]. They need [`crate::features::FeatureLevel::HANDOVER`].

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish, put_queue};
use super::{Command, Kind, MirrorAppend, mirror};
use crate::mirrors::handover::Lane;
use crate::names::{ConsumerGroupId, QueueKey, TopicId};

/// Messages that a promotion takes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakeOver {
    /// Their queue here.
    pub lane: Lane,
    /// The messages, with the offsets that they have or will get at the source. Here they get the next free ones.
    pub append: MirrorAppend,
    /// One for each message. `None`: it is visible.
    pub dues: Vec<Option<Due>>,
    /// See [`crate::mirrors::handover::Taken::timer`].
    pub timer: (u64, u64),
}

/// The timer of a message that is taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// Its due time, in milliseconds since 1970.
    pub due_ms: u64,
    /// The message id as 128 bits, for a recall.
    pub id: u128,
    /// The hash of its timer key, 0 for none. Needs [`crate::features::FeatureLevel::WORK_QUEUES`].
    pub timer_key: u128,
}

/// See [`Command::TakeOver`].
pub fn encode_take_over(command: &TakeOver) -> Bytes {
    let TakeOver { lane, append, dues, timer } = command;
    let mut head = Vec::new();
    for number in [u64::from(lane.copy.0), timer.0, timer.1, dues.len() as u64] {
        put_varint(&mut head, number);
    }
    for due in dues {
        head.push(due.map_or(0, |due| if due.timer_key == 0 { 1 } else { 2 }));
        if let Some(Due { due_ms, id, timer_key }) = due {
            put_varint(&mut head, *due_ms);
            head.extend_from_slice(&id.to_le_bytes());
            if *timer_key != 0 {
                head.extend_from_slice(&timer_key.to_le_bytes());
            }
        }
    }
    mirror::encode_append(Kind::TakeOver, &head, lane.queue, append)
}

/// See [`Command::MirrorStart`].
pub fn encode_mirror_start(
    consumer: ConsumerGroupId,
    queue: QueueKey,
    offset: u64,
    for_ms: Option<u64>,
) -> Bytes {
    let mut out = begin(Kind::MirrorStart, 35);
    put_varint(&mut out, u64::from(consumer.0));
    put_queue(&mut out, queue);
    put_varint(&mut out, offset);
    if let Some(for_ms) = for_ms {
        put_varint(&mut out, for_ms);
    }
    finish(out)
}

/// See [`Command::MirrorNoCursor`].
pub fn encode_mirror_no_cursor(consumer: ConsumerGroupId, queue: QueueKey) -> Bytes {
    let mut out = begin(Kind::MirrorNoCursor, 15);
    put_varint(&mut out, u64::from(consumer.0));
    put_queue(&mut out, queue);
    finish(out)
}

/// Decodes the payload of a command of this module. `body` is the frame's, and the payload is from `start` to `end`.
pub(super) fn payload(kind: Kind, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let mut reader = Reader::new(&body[start..end]);
    if kind == Kind::TakeOver {
        return take_over(&mut reader, body, start, end);
    }
    let (consumer, queue) = (ConsumerGroupId(reader.varint32()?), mirror::queue(&mut reader)?);
    let command = match kind {
        Kind::MirrorStart => {
            let offset = reader.varint()?;
            let for_ms = if reader.is_empty() { None } else { Some(reader.varint()?) };
            Command::MirrorStart { consumer, queue, offset, for_ms }
        }
        _ => Command::MirrorNoCursor { consumer, queue },
    };
    reader.is_empty().then_some(command)
}

fn take_over(reader: &mut Reader<'_>, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let (copy, timer) = (TopicId(reader.varint32()?), (reader.varint()?, reader.varint()?));
    let mut dues = Vec::new();
    for _ in 0..reader.varint()? {
        dues.push(match reader.u8()? {
            0 => None,
            1 => Some(Due { due_ms: reader.varint()?, id: reader.u128()?, timer_key: 0 }),
            _ => Some(Due { due_ms: reader.varint()?, id: reader.u128()?, timer_key: reader.u128()? }),
        });
    }
    match mirror::append(reader, body, start, end)? {
        Command::MirrorAppend { queue, append, records_at } if append.messages.len() == dues.len() => {
            let command = TakeOver { lane: Lane { copy, queue }, append, dues, timer };
            Some(Command::TakeOver { command, records_at })
        }
        _ => None,
    }
}
