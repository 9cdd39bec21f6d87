//! Changes that wait for their write to RocksDB.
//!
//! A row costs RocksDB much more than it costs the state machine, and most rows of an entry replace those of the entry before: the
//! applied entry, cursors, leases. So the batches of several entries are written as one, with only the last change of each row, and
//! in the order of the keys, in which RocksDB finds their places fastest.

use crate::limits::{PENDING_BYTES_MAX, PENDING_CHANGES_MAX};
use crate::tables::{Batch, Operation};

/// The batches since the last write.
#[derive(Default)]
pub(super) struct PendingChanges {
    changes: Batch,
}

impl PendingChanges {
    pub(super) fn add(&mut self, batch: &Batch) {
        self.changes.append(batch);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.count() == 0
    }

    /// Whether the changes must be written now.
    pub(super) fn is_full(&self) -> bool {
        self.changes.count() >= PENDING_CHANGES_MAX || self.size_bytes() >= PENDING_BYTES_MAX
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.changes.size_bytes()
    }

    /// Changes with the same result as all batches, one after the other.
    pub(super) fn merged(&self) -> Vec<Operation<'_>> {
        let mut operations: Vec<_> = self.changes.operations().collect();
        // No change may pass the deletion of a range.
        for rows in operations.split_mut(|operation| key_of(operation).is_none()) {
            // The sort is stable, so the last change of a row stays the last.
            rows.sort_by_key(key_of);
        }
        operations.dedup_by(|later, earlier| {
            let replaces = key_of(later).is_some() && key_of(later) == key_of(earlier);
            if replaces {
                *earlier = *later;
            }
            replaces
        });
        operations
    }

    /// Removes the changes. The memory of an unusually large batch is freed.
    pub(super) fn clear(&mut self) {
        match self.size_bytes() > 2 * PENDING_BYTES_MAX {
            true => self.changes = Batch::default(),
            false => self.changes.clear(),
        }
    }
}

/// The key of a change to a single row.
fn key_of<'a>(operation: &Operation<'a>) -> Option<&'a [u8]> {
    match operation {
        Operation::Put(key, _) | Operation::Delete(key) => Some(key),
        Operation::DeleteRange(..) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_change_of_a_row_is_written_and_none_passes_a_range() {
        let (mut first, mut second) = (Batch::default(), Batch::default());
        first.put(b"b", b"1");
        first.put(b"a", b"1");
        first.put(b"c", b"1");
        second.put(b"b", b"2");
        second.delete(b"a");
        second.delete_range(b"c", b"d");
        second.put(b"c", b"2");
        let mut pending = PendingChanges::default();
        pending.add(&first);
        pending.add(&second);
        let expected = [
            Operation::Delete(b"a"),
            Operation::Put(b"b", b"2"),
            Operation::Put(b"c", b"1"),
            Operation::DeleteRange(b"c", b"d"),
            Operation::Put(b"c", b"2"),
        ];
        assert_eq!(pending.merged(), expected);
    }

    #[test]
    fn many_changes_or_large_ones_are_due() {
        for (count, bytes) in [(PENDING_CHANGES_MAX, 0), (2, PENDING_BYTES_MAX / 2)] {
            let (mut pending, mut batch) = (PendingChanges::default(), Batch::default());
            batch.put(b"a", &vec![0; bytes]);
            for _ in 0..count {
                assert!(!pending.is_full());
                pending.add(&batch);
            }
            assert!(pending.is_full());
            pending.clear();
            assert!(pending.is_empty());
        }
    }
}
