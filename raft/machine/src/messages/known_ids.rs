//! Message ids with the locations of their messages.
//!
//! The ids of one producer differ only in a counter at their end. Neighbours lie together here, so the next id of a producer
//! finds its block in the processor's cache.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};

use smallvec::SmallVec;

use crate::names::QueueKey;

/// Ids that differ only in this number of lowest bits are in one block.
const BLOCK_BITS: u32 = 6;

/// The queue of a message, its place there, the hash of its content, and the number of the last frame that stored its id.
type Location = (QueueKey, u64, u32, u32);

/// A map of ids. It cannot be iterated: its order differs between replicas (rule R4).
#[derive(Default)]
pub(super) struct KnownIds {
    blocks: HashMap<u128, Block, IdHashing>,
    len: usize,
}

/// The ids of a block: a bit for each, by its lowest bits.
#[derive(Default)]
struct Block {
    /// The known ids.
    known: u64,
    /// The ids with a location: the known ones, and some that were removed. Neighbours leave the window together, so their
    /// locations are freed together.
    located: u64,
    /// The locations, in the order of the ids. An id that has no neighbours needs no memory beyond the map's.
    locations: SmallVec<Location, 1>,
}

impl Block {
    /// The index of an id's location.
    fn index_of(&self, bit: u64) -> usize {
        (self.located & (bit - 1)).count_ones() as usize
    }

    /// Frees the locations of removed ids if they are most of the block: a few known ids must not keep much memory.
    fn shrink(&mut self) {
        if self.known.count_ones() * 8 > self.located.count_ones() {
            return;
        }
        let (mut located, known) = (self.located, self.known);
        self.locations.retain(|_| {
            let bit = located.isolate_lowest_one();
            located ^= bit;
            known & bit != 0
        });
        self.locations.shrink_to_fit();
        self.located = known;
    }
}

/// The number of an id's block, and the id's bit there.
fn split(id: u128) -> (u128, u64) {
    (id >> BLOCK_BITS, 1u64 << (id & ((1 << BLOCK_BITS) - 1)))
}

impl KnownIds {
    /// How many ids there are.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The location of an id.
    pub(super) fn get(&self, id: u128) -> Option<Location> {
        let (number, bit) = split(id);
        let block = self.blocks.get(&number)?;
        (block.known & bit != 0).then(|| block.locations[block.index_of(bit)])
    }

    /// Adds an id, or replaces its location. Returns whether it was known.
    pub(super) fn insert(&mut self, id: u128, location: Location) -> bool {
        let (number, bit) = split(id);
        let block = self.blocks.entry(number).or_default();
        let at = block.index_of(bit);
        match block.located & bit {
            0 => block.locations.insert(at, location),
            _ => block.locations[at] = location,
        }
        let was_known = block.known & bit != 0;
        block.located |= bit;
        block.known |= bit;
        self.len += usize::from(!was_known);
        was_known
    }

    /// Removes an id, if `frame` was the last to store it.
    pub(super) fn remove(&mut self, id: u128, frame: u32) {
        let (number, bit) = split(id);
        let Some(block) = self.blocks.get_mut(&number) else { return };
        if block.known & bit == 0 || block.locations[block.index_of(bit)].3 != frame {
            return;
        }
        block.known &= !bit;
        self.len -= 1;
        match block.known {
            0 => drop(self.blocks.remove(&number)),
            _ => block.shrink(),
        }
    }
}

/// Hashes ids with random keys: clients choose the ids, and must not be able to choose many with the same hash. The keys
/// differ between replicas, but decide nothing: no map with them is iterated (rule R4).
#[derive(Clone)]
pub(super) struct IdHashing {
    keys: [u64; 2],
}

impl Default for IdHashing {
    fn default() -> IdHashing {
        let random = RandomState::new();
        IdHashing { keys: [random.hash_one(0u8), random.hash_one(1u8)] }
    }
}

impl BuildHasher for IdHashing {
    type Hasher = IdHasher;

    fn build_hasher(&self) -> IdHasher {
        IdHasher { keys: self.keys, hash: 0 }
    }
}

/// Multiplies the halves of an id, each mixed with a key, and folds the product: much cheaper than the standard hash.
pub(super) struct IdHasher {
    keys: [u64; 2],
    hash: u64,
}

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.hash
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u128(u128::from(self.hash) << 8 | u128::from(*byte));
        }
    }

    fn write_u128(&mut self, id: u128) {
        let (low, high) = (id as u64 ^ self.keys[0], (id >> 64) as u64 ^ self.keys[1]);
        let product = u128::from(low) * u128::from(high);
        self.hash = product as u64 ^ (product >> 64) as u64;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use std::collections::HashSet;

    use super::*;
    use crate::names::TopicId;

    #[test]
    fn a_client_cannot_choose_ids_with_the_same_hash() {
        let hashing = IdHashing::default();
        // The halves of each id cancel each other out if they are only folded.
        let chosen = (1..=10_000u64).map(|high| u128::from(high) << 64 | u128::from(high.rotate_left(29)));
        let hashes = chosen.map(|id| hashing.hash_one(id)).collect::<HashSet<_>>();
        assert!(hashes.len() > 9_990, "{} hashes", hashes.len());
    }

    #[test]
    fn the_last_known_id_of_a_block_frees_it() {
        let (mut ids, queue) = (KnownIds::default(), QueueKey { topic: TopicId(1), number: 0 });
        (0..64).for_each(|id| assert!(!ids.insert(id, (queue, id as u64, 0, 0))));
        (0..63).for_each(|id| ids.remove(id, 0));
        assert_eq!((ids.get(62), ids.get(63), ids.len()), (None, Some((queue, 63, 0, 0)), 1));
        assert!(ids.blocks.values().all(|block| !block.locations.spilled()), "one id keeps the memory of 64");
        // An id that comes back gets its new location.
        assert!(!ids.insert(5, (queue, 100, 0, 0)));
        assert_eq!((ids.get(5), ids.get(63)), (Some((queue, 100, 0, 0)), Some((queue, 63, 0, 0))));
        [5, 63].into_iter().for_each(|id| ids.remove(id, 0));
        assert_eq!((ids.len(), ids.blocks.len()), (0, 0));
    }

    proptest! {
        #[test]
        fn it_knows_what_a_plain_map_knows(steps in prop::collection::vec((0u8..3, 0u128..300, any::<u64>()), 0..400)) {
            let (mut ids, mut plain) = (KnownIds::default(), HashMap::new());
            for (step, id, place) in steps {
                // Neighbours, and ids that are far apart.
                let id = if id % 3 == 0 { id << 100 } else { id };
                let queue = QueueKey { topic: TopicId(1), number: place as u32 };
                match step {
                    0 | 1 => prop_assert_eq!(ids.insert(id, (queue, place, 1, 0)), plain.insert(id, (queue, place, 1, 0)).is_some()),
                    _ => {
                        ids.remove(id, 0);
                        plain.remove(&id);
                    }
                }
                prop_assert_eq!(ids.get(id), plain.get(&id).copied());
                prop_assert_eq!(ids.len(), plain.len());
            }
            prop_assert!(plain.iter().all(|(id, location)| ids.get(*id) == Some(*location)));
            plain.keys().for_each(|id| ids.remove(*id, 0));
            prop_assert_eq!((ids.len(), ids.blocks.len()), (0, 0));
        }
    }
}
