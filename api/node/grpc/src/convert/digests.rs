//! The digests of bodies: MD5 in uppercase hex, the only digest that all official clients compute in the same way.
//!
//! A node remembers the latest ones, so a message that several consumer groups get there is digested once. A digest in the record
//! would cost every send its time, and 16 bytes.

use std::sync::{Mutex, PoisonError};

use machine::names::{QueueKey, QueueOffset};
use md5::{Digest as _, Md5};
use store::record::HEADER_BYTES;

use crate::limits::{DIGESTED_AGAIN_BYTES_MAX, DIGESTS_KEPT_MAX};

/// The digits of a digest.
pub type Checksum = [u8; 32];

/// A message: its place, and the header of its record with the record's checksum. A deleted lite topic can leave its place to
/// another message.
type Key = (QueueKey, QueueOffset, [u8; HEADER_BYTES]);

/// The digest of a body.
pub fn checksum(body: &[u8]) -> Checksum {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let mut digits = Checksum::default();
    for (byte, pair) in Md5::digest(body).into_iter().zip(digits.as_chunks_mut::<2>().0) {
        pair.copy_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
    digits
}

/// The latest digests. Each message has one slot, and replaces the message that was there.
#[derive(Default)]
pub struct Digests(Mutex<Vec<Option<(Key, Checksum)>>>);

impl Digests {
    /// The digest of the `body` of a `record`, whose checksum is right.
    pub fn of(&self, (queue, offset): (QueueKey, QueueOffset), record: &[u8], body: &[u8]) -> Checksum {
        let Some(header) = record.first_chunk().filter(|_| body.len() > DIGESTED_AGAIN_BYTES_MAX) else {
            return checksum(body);
        };
        let key = (queue, offset, *header);
        // The messages of a queue lie side by side, and the queues far apart.
        let queue_at = (u64::from(queue.topic.0) << 32 | u64::from(queue.number))
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            >> 32;
        let slot = (queue_at.wrapping_add(offset.0) % DIGESTS_KEPT_MAX as u64) as usize;
        let slots = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = slots().get(slot).copied().flatten();
        if let Some((_, digits)) = known.filter(|(known, _)| *known == key) {
            return digits;
        }
        let digits = checksum(body);
        let mut slots = slots();
        slots.resize(DIGESTS_KEPT_MAX, None);
        slots[slot] = Some((key, digits));
        digits
    }
}

#[cfg(test)]
mod tests {
    use machine::names::TopicId;

    use super::*;

    #[test]
    fn only_the_same_record_at_the_same_place_gets_a_remembered_digest() {
        let (digests, queue) = (Digests::default(), QueueKey { topic: TopicId(1), number: 2 });
        let [first, second] = [1, 2].map(|byte| vec![byte; DIGESTED_AGAIN_BYTES_MAX + 1]);
        let of = |offset, header: &[u8], body| digests.of((queue, QueueOffset(offset)), header, body);
        assert_eq!(of(5, b"header 1", &first), checksum(&first));
        assert_eq!(of(5, b"header 1", &second), checksum(&first), "it is computed again");
        assert_eq!(of(5, b"header 2", &second), checksum(&second));
        assert_eq!(of(5 + DIGESTS_KEPT_MAX as u64, b"header 2", &first), checksum(&first));
    }
}
