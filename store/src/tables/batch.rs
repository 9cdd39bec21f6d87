//! A batch of changes, in one buffer.

use std::ops::Range;

/// One change of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Writes a row.
    Put(&'a [u8], &'a [u8]),
    /// Removes a row, if it is there.
    Delete(&'a [u8]),
    /// Removes the rows from the first key up to the second one, which stays.
    DeleteRange(&'a [u8], &'a [u8]),
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Put,
    Delete,
    DeleteRange,
}

#[derive(Clone, Debug)]
struct Entry {
    kind: Kind,
    first: Range<usize>,
    second: Range<usize>,
}

/// Changes that are written together or not at all. Later ones win. A batch can be reused: see [`Batch::clear`].
#[derive(Clone, Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
}

impl Batch {
    /// Writes a row.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.push(Kind::Put, key, value);
    }

    /// Writes a row. `write` appends its value to the buffer of the batch, and changes nothing else there.
    pub fn put_with(&mut self, key: &[u8], write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        let middle = self.bytes.len();
        write(&mut self.bytes);
        self.entries.push(Entry { kind: Kind::Put, first: start..middle, second: middle..self.bytes.len() });
    }

    /// Removes a row.
    pub fn delete(&mut self, key: &[u8]) {
        self.push(Kind::Delete, key, &[]);
    }

    /// Removes the rows with `from <= key < to`.
    pub fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        self.push(Kind::DeleteRange, from, to);
    }

    /// Adds the changes of a later batch.
    pub(crate) fn append(&mut self, later: &Batch) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&later.bytes);
        let moved = |range: &Range<usize>| start + range.start..start + range.end;
        let moved = |entry: &Entry| Entry {
            kind: entry.kind,
            first: moved(&entry.first),
            second: moved(&entry.second),
        };
        self.entries.extend(later.entries.iter().map(moved));
    }

    /// The number of changes.
    pub(crate) fn count(&self) -> usize {
        self.entries.len()
    }

    /// Removes the changes, but keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
    }

    /// The total length of its keys and values, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The changes, in the order in which they were made.
    pub fn operations(&self) -> impl Iterator<Item = Operation<'_>> {
        self.entries.iter().map(|entry| {
            let (first, second) = (&self.bytes[entry.first.clone()], &self.bytes[entry.second.clone()]);
            match entry.kind {
                Kind::Put => Operation::Put(first, second),
                Kind::Delete => Operation::Delete(first),
                Kind::DeleteRange => Operation::DeleteRange(first, second),
            }
        })
    }

    fn push(&mut self, kind: Kind, first: &[u8], second: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(first);
        let middle = self.bytes.len();
        self.bytes.extend_from_slice(second);
        self.entries.push(Entry { kind, first: start..middle, second: middle..self.bytes.len() });
    }
}
