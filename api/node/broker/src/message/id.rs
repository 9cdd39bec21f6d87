//! Message ids as keys: for deduplication, for the index and for searches.

use machine::features::FeatureLevel;
use machine::hash::{hash64, hash128, id_hash};
use machine::query::By;
use raft::limits::{FIND_AFTER_BIRTH_MS, FIND_BEFORE_BIRTH_MS};
use wire::hex::unhex_exact;

/// An id that was older than this when its message arrived does not help to find the message.
const AGE_MS_MAX: u64 = 60_000;
/// An id further ahead of the node's clock does not help either: the client's clock is ahead.
const AHEAD_MS_MAX: u64 = 1_000;
// A search by id covers twice these times, so it also finds a message that is stored a little later, or by a leader whose clock
// differs slightly.
const _: () = assert!(AHEAD_MS_MAX * 2 <= FIND_BEFORE_BIRTH_MS && AGE_MS_MAX * 2 <= FIND_AFTER_BIRTH_MS);

/// The key of a message id in the deduplication window: 128 bits, never 0.
///
/// An official id is 17 bytes in hex: version 1, then MAC, process, second and sequence. Those 16
/// bytes are already unique; an id of any other shape is hashed.
pub fn dedup_key(message_id: &str) -> u128 {
    match official(message_id.as_bytes()) {
        Some(0) | None => hash128(message_id.as_bytes()),
        Some(bytes) => bytes,
    }
}

/// The deduplication key for the value of a message's property.
pub fn business_key(property: &str, value: &str) -> u128 {
    // The length separates the name from the value.
    let text = format!("{}\0{property}\0{value}", property.len());
    hash128(text.as_bytes())
}

/// The second in which an official id was made, in milliseconds since 1970.
pub fn born_ms(message_id: &str) -> Option<u64> {
    official(message_id.as_bytes()).map(machine::hash::born_ms)
}

/// The hash that finds a message by its id, if the time in the id does not help. It differs from the hash of a message key with
/// the same text. A search finds the hashes of all levels up to the cluster's.
pub fn index_hash(message_id: &str, level: FeatureLevel) -> u64 {
    match level >= FeatureLevel::ID_HASH {
        true => id_hash(message_id),
        false => hash64(&[b"\0id\0", message_id.as_bytes()].concat()),
    }
}

/// Whether the birth second in the id is enough to find a message that arrives at `now_ms` in log time.
pub fn tells_when_it_came(message_id: &str, now_ms: u64) -> bool {
    let fits = |born_ms: u64| born_ms <= now_ms + AHEAD_MS_MAX && now_ms <= born_ms + AGE_MS_MAX;
    born_ms(message_id).is_some_and(fits)
}

/// A search by message id.
pub fn by_id(message_id: &str) -> By {
    By::Id {
        id: message_id.to_owned(),
        dedup: dedup_key(message_id),
        hash: index_hash(message_id, FeatureLevel::FIRST),
        born_ms: born_ms(message_id),
        half: None,
    }
}

fn official(id: &[u8]) -> Option<u128> {
    unhex_exact(id.strip_prefix(b"01")?).map(u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2021-01-01.
    const ID_EPOCH_MS: u64 = 1_609_459_200_000;

    #[test]
    fn an_official_id_is_its_own_key() {
        let key = dedup_key("01FFEEDDCCBBAA00112233445566778899");
        assert_eq!(key, 0xFFEE_DDCC_BBAA_0011_2233_4455_6677_8899);
        assert_eq!(key, dedup_key("01ffeeddccbbaa00112233445566778899"));
    }

    #[test]
    fn a_business_key_counts_with_its_property() {
        let key = business_key("order", "7");
        assert_eq!(key, business_key("order", "7"));
        for (property, value) in [("order", "8"), ("orde", "r7"), ("customer", "7")] {
            assert_ne!(key, business_key(property, value), "{property}={value}");
        }
    }

    #[test]
    fn an_official_id_tells_its_second_of_birth() {
        let id = "01FFEEDDCCBBAA00110000000500000001";
        assert_eq!(born_ms(id), Some(ID_EPOCH_MS + 5_000));
        for (came_ms, tells) in [(3_900, false), (4_000, true), (64_000, true), (66_000, false)] {
            assert_eq!(tells_when_it_came(id, ID_EPOCH_MS + came_ms), tells, "at {came_ms}");
        }
        assert_eq!(born_ms("order-7"), None);
        for level in [FeatureLevel::FIRST, FeatureLevel::ID_HASH] {
            assert_ne!(
                index_hash("order-7", level),
                hash64(b"order-7"),
                "the hash of a message key with the same text"
            );
        }
    }

    #[test]
    fn any_other_shape_is_hashed() {
        for id in ["a", "02FFEEDDCCBBAA00112233445566778899", "01FFEEDDCCBBAA0011223344556677889G", "é"] {
            assert_eq!(dedup_key(id), hash128(id.as_bytes()), "{id}");
        }
    }
}
