//! Unacked messages of a consumer group. A row covers 64 offsets; if all are acked, there is no row.
//!
//! ```text
//! key: 21 | u32 consumer | u32 topic | u32 queue | u64 block       (big endian; block = offset / 64)
//! value: for each unacked offset, ascending:
//!   u8 offset within the block
//!   u8 flags: 1 order hash, 2 the same order hash as before, 4 leased, 8 like the lease before, 16 retried,
//!             32 sender, 64 changed
//!   u64 order hash if flag 1
//!   if flag 4: zigzag distance of the lease from the one before (from 0 for the first), and, without
//!     flag 8: varint revision | varint attempt | varint until_ms | varint renew_until_ms
//!             | u64 client | u64 request | varint sender if flag 32 | varint changed_ms if flag 64
//! ```
//! Without flag 4, the message was never delivered: it waits for others of its message group. The flags from 16 on need feature level 12.

use super::cursor::{CursorNumbers, cursor_key, cursor_numbers};
use crate::coding::{Reader, put_varint, put_zigzag};
use crate::tables::row_kind::key_u64;
use crate::tables::{Batch, RowKind};

/// The number of offsets that share a row.
pub const OFFSETS_PER_ROW: u64 = 64;

const HAS_ORDER: u8 = 1;
const SAME_ORDER: u8 = 2;
const LEASED: u8 = 4;
const LIKE_BEFORE: u8 = 8;
const RETRIED: u8 = 16;
const HAS_SENDER: u8 = 32;
const WAS_CHANGED: u8 = 64;

/// An unacked message. It was delivered, or it waits for its message group: then all fields except the order hash and
/// `is_retried` are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnackedMessage {
    /// Hash of its message group, 0 if order does not matter.
    pub order_hash: u64,
    /// The number of its lease, from 1; 0 if it was never delivered.
    pub lease: u64,
    /// How often a client changed the end of the lease.
    pub revision: u32,
    /// The number of deliveries.
    pub attempt: u16,
    /// When the lease ends, in log time, in milliseconds since 1970.
    pub until_ms: u64,
    /// The leader may renew the lease up to this time; 0 if it does not renew the lease.
    pub renew_until_ms: u64,
    /// Hash of the client that has the lease.
    pub client: u64,
    /// Hash of the attempt id of the receive request.
    pub request: u64,
    /// The latest call that has got this lease for its client, with the highest bit set if several have. 0: no receive named a call.
    pub sender: u64,
    /// When its client first changed the end of this lease, in log time. 0: never, or below feature level 12.
    pub changed_ms: u64,
    /// Whether it is a retried dead letter, which no reset or commit may erase.
    pub is_retried: bool,
}

impl UnackedMessage {
    /// Whether it was delivered at least once.
    pub fn is_leased(&self) -> bool {
        self.lease != 0
    }

    /// Whether everything except the lease, the order hash and `is_retried` equals `other`.
    fn is_like(&self, other: &UnackedMessage) -> bool {
        let like = UnackedMessage {
            order_hash: other.order_hash,
            lease: other.lease,
            is_retried: other.is_retried,
            ..*self
        };
        like == *other
    }
}

/// Writes the row of a block, or removes it if `slots` is empty. `slots` has the unacked offsets of the block,
/// ascending.
///
/// # Panics
/// If an offset does not belong to the block.
pub fn put_row(
    cursor: CursorNumbers,
    block: u64,
    slots: impl Iterator<Item = (u64, UnackedMessage)>,
    batch: &mut Batch,
) {
    let (key, mut slots) = (row_key(cursor, block), slots.peekable());
    match slots.peek() {
        None => batch.delete(&key),
        Some(_) => batch.put_with(&key, |value| put_slots(block, slots, value)),
    }
}

fn put_slots(block: u64, slots: impl Iterator<Item = (u64, UnackedMessage)>, value: &mut Vec<u8>) {
    let mut before = UnackedMessage::default();
    for (offset, slot) in slots {
        assert_eq!(offset / OFFSETS_PER_ROW, block, "offset {offset} is not of block {block}");
        value.push((offset % OFFSETS_PER_ROW) as u8);
        let order = match slot.order_hash {
            0 => 0,
            hash if hash == before.order_hash => SAME_ORDER,
            _ => HAS_ORDER,
        };
        let like = if slot.is_like(&before) { LIKE_BEFORE } else { 0 };
        let leased = if slot.is_leased() { LEASED | like } else { 0 };
        let retried = if slot.is_retried { RETRIED } else { 0 };
        let sender = if slot.sender != 0 { HAS_SENDER } else { 0 };
        let changed = if slot.changed_ms != 0 { WAS_CHANGED } else { 0 };
        value.push(order | leased | retried | sender | changed);
        if order == HAS_ORDER {
            value.extend_from_slice(&slot.order_hash.to_le_bytes());
        }
        if leased != 0 {
            put_lease(&slot, &before, like != 0, value);
            before = slot;
        }
        before.order_hash = slot.order_hash;
    }
}

fn put_lease(slot: &UnackedMessage, before: &UnackedMessage, like_before: bool, value: &mut Vec<u8>) {
    put_zigzag(value, slot.lease.wrapping_sub(before.lease) as i64);
    if like_before {
        return;
    }
    put_varint(value, u64::from(slot.revision));
    put_varint(value, u64::from(slot.attempt));
    put_varint(value, slot.until_ms);
    put_varint(value, slot.renew_until_ms);
    value.extend_from_slice(&slot.client.to_le_bytes());
    value.extend_from_slice(&slot.request.to_le_bytes());
    for number in [slot.sender, slot.changed_ms].into_iter().filter(|number| *number != 0) {
        put_varint(value, number);
    }
}

/// Decodes a row: its cursor and the unacked offsets. `None` if it is malformed.
pub fn read_row(key: &[u8], value: &[u8]) -> Option<(CursorNumbers, Vec<(u64, UnackedMessage)>)> {
    let cursor = cursor_numbers(key)?;
    let first = key_u64(key, 13)?.checked_mul(OFFSETS_PER_ROW)?;
    let mut reader = Reader::new(value);
    let mut slots = Vec::new();
    let mut before = UnackedMessage::default();
    while !reader.is_empty() {
        let offset = first + u64::from(reader.u8()?);
        let flags = reader.u8()?;
        let order_hash = match flags & (HAS_ORDER | SAME_ORDER) {
            0 => 0,
            SAME_ORDER => before.order_hash,
            _ => reader.u64()?,
        };
        before.order_hash = order_hash;
        let is_retried = flags & RETRIED != 0;
        if flags & LEASED == 0 {
            slots.push((offset, UnackedMessage { order_hash, is_retried, ..UnackedMessage::default() }));
            continue;
        }
        before.lease = before.lease.wrapping_add(reader.zigzag()? as u64);
        if flags & LIKE_BEFORE == 0 {
            before.revision = reader.varint32()?;
            before.attempt = reader.varint()?.try_into().ok()?;
            before.until_ms = reader.varint()?;
            before.renew_until_ms = reader.varint()?;
            before.client = reader.u64()?;
            before.request = reader.u64()?;
            before.sender = if flags & HAS_SENDER == 0 { 0 } else { reader.varint()? };
            before.changed_ms = if flags & WAS_CHANGED == 0 { 0 } else { reader.varint()? };
        }
        slots.push((offset, UnackedMessage { is_retried, ..before }));
    }
    Some((cursor, slots))
}

/// Removes the row of a block.
pub fn delete_row(cursor: CursorNumbers, block: u64, batch: &mut Batch) {
    batch.delete(&row_key(cursor, block));
}

/// Removes every row of a consumer group in a queue.
pub fn delete_rows(cursor: CursorNumbers, batch: &mut Batch) {
    let end = [&row_key(cursor, u64::MAX)[..], &[0]].concat();
    batch.delete_range(&row_key(cursor, 0), &end);
}

fn row_key(cursor: CursorNumbers, block: u64) -> [u8; 21] {
    let mut key = [0; 21];
    key[..13].copy_from_slice(&cursor_key(RowKind::Leases, cursor));
    key[13..].copy_from_slice(&block.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{UnackedMessage, put_row, read_row};
    use crate::tables::{Batch, Operation};

    fn slot() -> impl Strategy<Value = UnackedMessage> {
        let hashes = (0u64..3, 0u64..3, 0u64..3, 0u64..2, 0u64..2);
        (hashes, 0u64..9, 0u32..2, 0u16..3, 0u64..3, 0u64..2, any::<bool>()).prop_map(
            |(
                (order_hash, client, request, sender, changed_ms),
                lease,
                revision,
                attempt,
                until_ms,
                renew_until_ms,
                is_retried,
            )| match lease {
                0 => UnackedMessage { order_hash, is_retried, ..UnackedMessage::default() },
                _ => UnackedMessage {
                    order_hash,
                    lease,
                    revision,
                    attempt,
                    until_ms,
                    renew_until_ms,
                    client,
                    request,
                    sender,
                    changed_ms,
                    is_retried,
                },
            },
        )
    }

    proptest! {
        #[test]
        fn a_row_survives_its_encoding(slots in proptest::collection::btree_map(640u64..704, slot(), 1..64)) {
            let mut batch = Batch::default();
            put_row((1, 2, 3), 10, slots.clone().into_iter(), &mut batch);
            let Some(Operation::Put(key, value)) = batch.operations().next() else { panic!("no put") };
            let expected = slots.into_iter().collect::<Vec<_>>();
            prop_assert_eq!(read_row(key, value), Some(((1, 2, 3), expected)));
        }
    }

    #[test]
    fn the_bytes_of_a_row_are_part_of_the_format() {
        let lease = UnackedMessage {
            order_hash: 5,
            lease: 8,
            revision: 1,
            attempt: 2,
            until_ms: 300,
            renew_until_ms: 0,
            client: 6,
            request: 7,
            sender: 0,
            changed_ms: 0,
            is_retried: false,
        };
        let next = UnackedMessage { lease: 9, ..lease };
        let waits = UnackedMessage { order_hash: 5, ..UnackedMessage::default() };
        let slots = [(64, lease), (65, next), (127, waits)];
        let mut batch = Batch::default();
        put_row((1, 2, 3), 1, slots.into_iter(), &mut batch);
        let Some(Operation::Put(key, value)) = batch.operations().next() else { panic!("no put") };
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(hex(key), "210000000100000002000000030000000000000001");
        assert_eq!(
            hex(value),
            "00050500000000000000100102ac0200060000000000000007000000000000000\
             10e023f02"
        );
    }

    #[test]
    fn the_flag_of_a_retried_message_is_part_of_the_format() {
        let retried = UnackedMessage { is_retried: true, ..UnackedMessage::default() };
        let mut batch = Batch::default();
        put_row((1, 2, 3), 1, [(65, retried)].into_iter(), &mut batch);
        let Some(Operation::Put(_, value)) = batch.operations().next() else { panic!("no put") };
        assert_eq!(value.to_vec(), [1, 16]);
    }

    #[test]
    fn a_row_without_slots_is_removed() {
        let mut batch = Batch::default();
        put_row((1, 2, 3), 1, std::iter::empty(), &mut batch);
        assert!(matches!(batch.operations().next(), Some(Operation::Delete(_))));
    }
}
