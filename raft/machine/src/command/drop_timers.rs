//! The command that deletes delayed messages of deleted topics.

use bytes::Bytes;
use store::coding::{Reader, put_varint};
use store::tables::waiting::timer::TimerKey;

use super::encode::{begin, finish};
use super::{Command, Kind};

/// See [`Command::DropTimers`].
pub fn encode_drop_timers(keys: &[TimerKey]) -> Bytes {
    let mut out = begin(Kind::DropTimers, 4 + keys.len() * 12);
    put_varint(&mut out, keys.len() as u64);
    for key in keys {
        put_varint(&mut out, key.due_ms);
        put_varint(&mut out, key.number);
    }
    finish(out)
}

/// Decodes the payload of the command.
pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    let count = reader.varint()?;
    let keys = (0..count).map(|_| Some(TimerKey { due_ms: reader.varint()?, number: reader.varint()? }));
    Some(Command::DropTimers(keys.collect::<Option<_>>()?))
}
