//! The last recovery or restore of a broker group.
//!
//! ```text
//! key: 04      value: varint time of the first frame after it, ms; 0 until there is such a frame
//! ```

use super::{Batch, RowKind, TableError, TableStore};
use crate::coding::{Reader, put_varint};

/// When a broker group continued with a log that may be shorter than the one that clients have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveredRow {
    /// The time of the first frame that a leader wrote after the recovery. It is 0 until there is one.
    pub resumed_ms: u64,
}

impl RecoveredRow {
    /// Writes the row.
    pub fn put(self, batch: &mut Batch) {
        let mut value = Vec::with_capacity(10);
        put_varint(&mut value, self.resumed_ms);
        batch.put(&RowKind::Recovered.first_key(), &value);
    }

    /// Reads the row; `None` if the broker group was never recovered.
    ///
    /// # Errors
    /// The disk fails, or the row is malformed.
    pub fn get(tables: &impl TableStore) -> Result<Option<RecoveredRow>, TableError> {
        let key = RowKind::Recovered.first_key();
        let Some(value) = tables.get(&key)? else { return Ok(None) };
        let resumed_ms = Reader::new(&value).varint().ok_or_else(|| RowKind::Recovered.malformed(&key))?;
        Ok(Some(RecoveredRow { resumed_ms }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::MemoryTables;

    #[test]
    fn the_bytes_are_part_of_the_format() {
        let (tables, mut batch) = (MemoryTables::new(), Batch::default());
        assert_eq!(RecoveredRow::get(&tables).unwrap(), None);
        let row = RecoveredRow { resumed_ms: 300 };
        row.put(&mut batch);
        tables.write(&batch).unwrap();
        assert_eq!(tables.get(&[4]).unwrap(), Some(vec![0xac, 2]));
        assert_eq!(RecoveredRow::get(&tables).unwrap(), Some(row));
    }
}
