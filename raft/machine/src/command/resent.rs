//! The command that marks a dead letter as sent again, if the edge has done that.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish};
use super::{Command, Kind};
use crate::names::{QueueKey, TopicId};

/// A [copy](crate::request::DeadLetter::is_copy) among the dead letters that was published to its topic again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResentCopy {
    /// Its queue and its offset.
    pub letter: (QueueKey, u64),
    /// Those of the new message, which can be in another broker group.
    pub to: (QueueKey, u64),
    /// Number of attempts before it became a dead letter.
    pub attempts: u16,
}

/// See [`Command::NoteResent`].
pub fn encode_note_resent(copy: &ResentCopy) -> Bytes {
    let mut out = begin(Kind::NoteResent, 32);
    for (queue, offset) in [copy.letter, copy.to] {
        for number in [queue.topic.0.into(), queue.number.into(), offset] {
            put_varint(&mut out, number);
        }
    }
    put_varint(&mut out, copy.attempts.into());
    finish(out)
}

/// Decodes the payload of the command.
pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    let mut place = || {
        Some((QueueKey { topic: TopicId(reader.varint32()?), number: reader.varint32()? }, reader.varint()?))
    };
    let (letter, to) = (place()?, place()?);
    Some(Command::NoteResent(ResentCopy { letter, to, attempts: reader.varint()?.try_into().ok()? }))
}
