//! Commands for delayed messages and half messages.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::encode::{begin, finish};
use super::{Command, Kind};
use crate::features::FeatureLevel;
use crate::request::{BusinessKey, CompactedKey, KeyTimes, PublishOptions, Resolution, Timer, Transaction};

const HAS_DUE: u8 = 1;
const HAS_CHECK: u8 = 2;
const HAS_KEYS: u8 = 4;
const HAS_WINDOW: u8 = 8;
const HAS_LITE: u8 = 16;
const HAS_GENERATION: u8 = 32;
const IS_COMPACTED: u8 = 64;
const HAS_MORE: u8 = 128;
// The second byte of flags.
const HAS_BACKLOG_MAX: u8 = 1;
const HAS_TIMER_KEY: u8 = 2;
const MUST_BE_NEW: u8 = 4;
const HAS_CONTENT: u8 = 8;
const HAS_OTHER_CONTENT: u8 = 16;

const COMMIT: u8 = 1;
const ROLLBACK: u8 = 2;
const GIVE_UP: u8 = 3;
const COMMIT_AS_SEND: u8 = 4;

/// The options of a publish: `u8 flags | varint due_ms | varint check_after_ms | varint count, u64 key hashes | varint
/// dedup_window_ms | u64 lite hash | varint generation | u128 hash of the key, u8 deletes | u8 more flags |
/// varint backlog_max | u128 timer key, varint replaces | u32 content | u32 other content | business key`.
pub(super) fn encode_extras(options: &PublishOptions) -> Vec<u8> {
    let mut out = Vec::with_capacity(32);
    let flag = |present: bool, flag: u8| if present { flag } else { 0 };
    let more = flag(options.backlog_max != 0, HAS_BACKLOG_MAX)
        | flag(options.timer_key != 0, HAS_TIMER_KEY)
        | flag(options.must_be_new, MUST_BE_NEW)
        | flag(options.content != 0, HAS_CONTENT)
        | flag(options.other_content != 0, HAS_OTHER_CONTENT);
    out.push(
        flag(options.due_ms.is_some(), HAS_DUE)
            | flag(options.check_after_ms.is_some(), HAS_CHECK)
            | flag(!options.key_hashes.is_empty(), HAS_KEYS)
            | flag(options.dedup_window_ms.is_some(), HAS_WINDOW)
            | flag(options.lite_hash.is_some(), HAS_LITE)
            | flag(options.generation != 0, HAS_GENERATION)
            | flag(options.compacted.is_some(), IS_COMPACTED)
            | flag(more != 0, HAS_MORE),
    );
    for value in [options.due_ms, options.check_after_ms].into_iter().flatten() {
        put_varint(&mut out, value);
    }
    if !options.key_hashes.is_empty() {
        put_varint(&mut out, options.key_hashes.len() as u64);
        for hash in &options.key_hashes {
            out.extend_from_slice(&hash.to_le_bytes());
        }
    }
    if let Some(window_ms) = options.dedup_window_ms {
        put_varint(&mut out, window_ms);
    }
    if let Some(hash) = options.lite_hash {
        out.extend_from_slice(&hash.to_le_bytes());
    }
    if options.generation != 0 {
        put_varint(&mut out, u64::from(options.generation));
    }
    if let Some(CompactedKey { hash, deletes }) = options.compacted {
        out.extend_from_slice(&hash.to_le_bytes());
        out.push(u8::from(deletes));
    }
    out.extend((more != 0).then_some(more));
    if options.backlog_max != 0 {
        put_varint(&mut out, options.backlog_max);
    }
    if options.timer_key != 0 {
        out.extend_from_slice(&options.timer_key.to_le_bytes());
        put_varint(&mut out, options.replaces);
    }
    for content in [options.content, options.other_content].into_iter().filter(|content| *content != 0) {
        out.extend_from_slice(&content.to_le_bytes());
    }
    BusinessKey::put(options.business_key, &mut out);
    out
}

pub(super) fn decode_extras(bytes: &[u8]) -> Option<PublishOptions> {
    let mut reader = Reader::new(bytes);
    let flags = reader.u8()?;
    let mut options = PublishOptions::default();
    if flags & HAS_DUE != 0 {
        options.due_ms = Some(reader.varint()?);
    }
    if flags & HAS_CHECK != 0 {
        options.check_after_ms = Some(reader.varint()?);
    }
    if flags & HAS_KEYS != 0 {
        let count = reader.varint()?;
        options.key_hashes = (0..count).map(|_| reader.u64()).collect::<Option<_>>()?;
    }
    if flags & HAS_WINDOW != 0 {
        options.dedup_window_ms = Some(reader.varint()?);
    }
    if flags & HAS_LITE != 0 {
        options.lite_hash = Some(reader.u64()?);
    }
    if flags & HAS_GENERATION != 0 {
        options.generation = reader.varint32()?;
    }
    if flags & IS_COMPACTED != 0 {
        options.compacted = Some(CompactedKey { hash: reader.u128()?, deletes: reader.u8()? != 0 });
    }
    let more = if flags & HAS_MORE == 0 { 0 } else { reader.u8()? };
    if more & HAS_BACKLOG_MAX != 0 {
        options.backlog_max = reader.varint()?;
    }
    if more & HAS_TIMER_KEY != 0 {
        (options.timer_key, options.replaces) = (reader.u128()?, reader.varint()?);
    }
    if more & HAS_CONTENT != 0 {
        options.content = reader.u32()?;
    }
    if more & HAS_OTHER_CONTENT != 0 {
        options.other_content = reader.u32()?;
    }
    options.must_be_new = more & MUST_BE_NEW != 0;
    options.business_key = BusinessKey::read(&mut reader)?;
    reader.is_empty().then_some(options)
}

/// The command that releases delayed messages that are due at `up_to_ms` (log time) or earlier, at most `max`.
pub fn encode_release_due(up_to_ms: u64, max: u32) -> Bytes {
    let mut out = begin(Kind::ReleaseDue, 16);
    put_varint(&mut out, up_to_ms);
    put_varint(&mut out, u64::from(max));
    finish(out)
}

/// The command that recalls a delayed message.
pub fn encode_recall(timer: &Timer) -> Bytes {
    let mut out = begin(Kind::Recall, 36);
    put_varint(&mut out, timer.due_ms);
    put_varint(&mut out, timer.number);
    out.extend_from_slice(&timer.id.to_le_bytes());
    finish(out)
}

/// The command that ends a transaction at any feature level.
pub fn encode_end_transaction(transaction: &Transaction, resolution: Resolution) -> Bytes {
    encode_end_transaction_at(transaction, resolution, None, FeatureLevel::FIRST)
}

/// The command that ends a transaction in a cluster with this feature level. A commit without `key_times` is compared with the times
/// that its topic had at the send.
pub fn encode_end_transaction_at(
    transaction: &Transaction,
    resolution: Resolution,
    key_times: Option<KeyTimes>,
    level: FeatureLevel,
) -> Bytes {
    let mut out = begin(Kind::EndTransaction, 28);
    put_varint(&mut out, transaction.number);
    out.extend_from_slice(&transaction.id.to_le_bytes());
    let how = match resolution {
        Resolution::Commit if level >= FeatureLevel::COMMITS_AS_SENDS => COMMIT_AS_SEND,
        Resolution::Commit => COMMIT,
        Resolution::Rollback => ROLLBACK,
        Resolution::GiveUp => GIVE_UP,
    };
    out.push(how);
    if let Some(KeyTimes { window_ms, life_ms, expired_ms }) = key_times.filter(|_| how == COMMIT_AS_SEND) {
        put_varint(&mut out, window_ms);
        put_varint(&mut out, life_ms);
        if expired_ms != 0 {
            put_varint(&mut out, expired_ms);
        }
    }
    finish(out)
}

/// The command that records a transaction check of half messages: whether a producer was asked (then it counts), and
/// the time until the next check.
pub fn encode_note_checks(numbers: &[u64], again_after_ms: u64, counted: bool) -> Bytes {
    let mut out = begin(Kind::NoteChecks, 16 + numbers.len() * 8);
    put_varint(&mut out, again_after_ms);
    out.push(u8::from(counted));
    put_varint(&mut out, numbers.len() as u64);
    for number in numbers {
        put_varint(&mut out, *number);
    }
    finish(out)
}

/// Decodes the payload of a command of this module.
pub(super) fn payload(kind: Kind, reader: &mut Reader<'_>) -> Option<Command> {
    Some(match kind {
        Kind::ReleaseDue => Command::ReleaseDue { up_to_ms: reader.varint()?, max: reader.varint32()? },
        Kind::Recall => {
            Command::Recall { due_ms: reader.varint()?, number: reader.varint()?, id: reader.u128()? }
        }
        Kind::EndTransaction => {
            let number = reader.varint()?;
            let id = reader.u128()?;
            let how = reader.u8()?;
            let resolution = match how {
                COMMIT | COMMIT_AS_SEND => Resolution::Commit,
                ROLLBACK => Resolution::Rollback,
                GIVE_UP => Resolution::GiveUp,
                _ => return None,
            };
            let repeats_delayed = how == COMMIT_AS_SEND;
            let key_times = match repeats_delayed && !reader.is_empty() {
                true => Some(KeyTimes {
                    window_ms: reader.varint()?,
                    life_ms: reader.varint()?,
                    expired_ms: if reader.is_empty() { 0 } else { reader.varint().filter(|ms| *ms != 0)? },
                }),
                false => None,
            };
            Command::EndTransaction { number, id, resolution, repeats_delayed, key_times }
        }
        Kind::NoteChecks => {
            let again_after_ms = reader.varint()?;
            let counted = reader.u8()? != 0;
            let count = reader.varint()?;
            let numbers = (0..count).map(|_| reader.varint()).collect::<Option<_>>()?;
            Command::NoteChecks { numbers, again_after_ms, counted }
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::{RaftGroupId, TopicId};

    #[test]
    fn the_bytes_of_a_commit_are_part_of_the_format() {
        let transaction = Transaction { group: RaftGroupId(1), topic: TopicId(2), number: 3, id: 5 };
        let times = |expired_ms| Some(KeyTimes { window_ms: 7, life_ms: 6, expired_ms });
        for (level, times, end) in [
            (11, times(5), &[1][..]),
            (12, None, &[4]),
            (12, times(0), &[4, 7, 6]),
            (12, times(5), &[4, 7, 6, 5]),
        ] {
            let bytes =
                encode_end_transaction_at(&transaction, Resolution::Commit, times, FeatureLevel(level));
            let length = 18 + end.len() as u8;
            assert_eq!(bytes[..], [&[length, 0, 0, 0, 15, 3, 5][..], &[0; 15], end].concat());
        }
    }
}
