//! Hashes in tables and commands. They are part of the format: never change one.

/// The order hash of messages that keep the order of their queue. They are like one message group in each queue, but the hash
/// does not choose the queue, so a spread does not move them.
pub const QUEUE_ORDER: u64 = u64::MAX;

/// Stands in the index of keys for all keys of a message that have no row of their own.
pub const UNINDEXED_KEYS: u64 = u64::MAX;

/// Whether an order hash is that of a name: of a message group, or of a lite topic.
pub fn is_named_order(order_hash: u64) -> bool {
    !matches!(order_hash, 0 | QUEUE_ORDER)
}

/// A 64-bit hash (FNV-1a with a final mix), never 0: the formats use 0 for "none".
pub fn hash64(bytes: &[u8]) -> u64 {
    let mut state: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in bytes {
        state ^= u64::from(*byte);
        state = state.wrapping_mul(0x0000_0100_0000_01b3);
    }
    match mix(state) {
        0 => 1,
        hash => hash,
    }
}

/// The hash of a message id in the index of keys. The ids of a producer end with a counter in hex digits, and the hash ends with
/// the same six digits. So their rows lie side by side, where RocksDB adds them several times faster than scattered ones.
pub fn id_hash(id: &str) -> u64 {
    const DIGITS: usize = 6;
    let (head, tail) = id.as_bytes().split_at(id.len().saturating_sub(DIGITS));
    let add = |counter: u64, digit: &u8| Some(counter << 4 | u64::from(char::from(*digit).to_digit(16)?));
    match tail.iter().try_fold(0, add) {
        Some(counter) => mix(hash64(head)) << (4 * DIGITS) | counter,
        // Mixed once more, so that a key with the same text has another hash.
        None => mix(hash64(id.as_bytes())),
    }
}

/// The hash that the index of keys has for a message whose id belongs to an earlier message with another content.
pub fn reused_id_hash(id: u128) -> u64 {
    mix(mix((id >> 64) as u64) ^ id as u64)
}

/// The second in which an official client made this id, in milliseconds since 1970. Such ids count their seconds from 2021-01-01.
pub fn born_ms(id: u128) -> u64 {
    1_609_459_200_000 + u64::from((id >> 32) as u32) * 1_000
}

/// A 128-bit hash (FNV-1a, both halves mixed), never 0. For message ids that do not have 128 bits themselves.
pub fn hash128(bytes: &[u8]) -> u128 {
    let mut state: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    for byte in bytes {
        state ^= u128::from(*byte);
        state = state.wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b);
    }
    let (high, low) = ((state >> 64) as u64, state as u64);
    // Mix each half with the other: FNV leaves the halves of short inputs alike.
    let hash = u128::from(mix(high ^ low.rotate_left(32))) << 64 | u128::from(mix(low));
    hash.max(1)
}

/// A 64-bit hash that is fast for long inputs. A CRC would not do: it is equal for all inputs that end with their own CRC.
pub fn hash_of_long(bytes: &[u8]) -> u64 {
    let (blocks, rest) = bytes.as_chunks::<32>();
    let mut last = [0; 32];
    last[..rest.len()].copy_from_slice(rest);
    // Four lanes, so that the processor can work on four multiplications at once.
    let mut lanes = [1, 2, 3, 4].map(mix);
    for block in blocks.iter().chain([&last]) {
        for (lane, word) in lanes.iter_mut().zip(block.as_chunks::<8>().0) {
            let product = u128::from(*lane ^ u64::from_le_bytes(*word)) * 0x9e37_79b9_7f4a_7c15;
            *lane = product as u64 ^ (product >> 64) as u64;
        }
    }
    lanes.into_iter().fold(bytes.len() as u64, |hash, lane| mix(hash ^ lane))
}

/// The finalizer of SplitMix64 (Steele, Lea, Flood 2014): spreads FNV's weak upper bits.
pub fn mix(mut state: u64) -> u64 {
    state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ (state >> 31)
}

/// The id under which the deduplication window has the offset of a released message with a business key, by its timer's number.
pub fn release_id(number: u64) -> u128 {
    hash128(&[*b"\0release", number.to_be_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::{hash64, hash128, id_hash};

    #[test]
    fn the_ids_of_a_producer_have_neighbouring_hashes() {
        let first = id_hash("7F0000012A1C18B4AAC21F3E5D7700FF");
        assert_eq!(first, 0xfd1301334f7700ff);
        assert_eq!(id_hash("7F0000012A1C18B4AAC21F3E5D770100"), first + 1);
        assert_ne!(id_hash("7F0000022A1C18B4AAC21F3E5D7700FF") >> 24, first >> 24);
        let others = ["", "7", "order-7", "order-8", "Bestellung-ä12345", "+00001"].map(id_hash);
        assert_eq!(std::collections::BTreeSet::from(others).len(), others.len());
    }

    #[test]
    fn the_hash_is_part_of_the_format() {
        assert_eq!(hash64(b""), 0xf52a15e9a9b5e89b);
        assert_ne!(hash64(b"tag-a"), hash64(b"tag-b"));
        assert_eq!(hash128(b"id-1"), 0x8c92_7046_0faf_32d5_2207_4d08_f51c_fd98);
        assert_ne!(hash128(b"id-1"), hash128(b"id-2"));
    }
}
