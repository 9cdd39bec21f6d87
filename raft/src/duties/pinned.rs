//! Finds pinned records, and makes the commands that relocate them.

use bytes::Bytes;
use machine::command::encode_relocate;
use store::commit_log::CommitLog;
use store::position::LogPosition;
use store::tables::pinned::PinKey;

use crate::duties::retention::RetentionError;
use crate::group::Group;
use crate::limits::PINNED_AT_ONCE;

/// A pinned record and one of its owners.
pub(crate) struct PinnedRecord {
    pub key: PinKey,
    pub length: u32,
    pub in_use: bool,
}

/// Some pinned records from `from` on and before `end`, by ascending position, and where to continue. There can be millions:
/// compacted topics pin all of their messages.
pub(crate) fn pinned_page(
    group: &Group,
    from: LogPosition,
    end: LogPosition,
) -> Result<(Vec<PinnedRecord>, Option<LogPosition>), RetentionError> {
    let some = group.replica().broker_mut().pinned_between(from, end, PINNED_AT_ONCE)?;
    let is_last = some.len() < PINNED_AT_ONCE;
    let mut page: Vec<_> =
        some.into_iter().map(|(key, length, in_use)| PinnedRecord { key, length, in_use }).collect();
    let Some(last) = page.last().map(|record| record.key.position).filter(|_| !is_last) else {
        return Ok((page, None));
    };
    if page[0].key.position == last {
        return Ok((page, Some(last + 1)));
    }
    // The owners of a record belong together, and the next page may have more of them.
    page.retain(|record| record.key.position < last);
    Ok((page, Some(last)))
}

/// The commands that relocate records: one for all owners of a record.
pub(crate) fn relocate_commands(
    log: &CommitLog,
    records: &[PinnedRecord],
) -> Result<Vec<Bytes>, RetentionError> {
    let mut commands = Vec::with_capacity(records.len());
    for same in records.chunk_by(|a, b| a.key.position == b.key.position) {
        let position = same[0].key.position;
        commands.push(match same.iter().find(|record| record.in_use) {
            Some(record) => encode_relocate(position, &log.read_record(position, record.length)?),
            None => encode_relocate(position, &[]),
        });
    }
    Ok(commands)
}
