//! Reads a log that no process has open. Changes nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::scan::Scanner;
use crate::commit_log::frame::{FrameError, FrameHeader};
use crate::commit_log::identity::IDENTITY_NAME;
use crate::commit_log::prepare::index_bytes;
use crate::commit_log::recovery::{check_chain, load_segments, read_watermark, scan_open, tried};
use crate::commit_log::segment::segment_name;
use crate::commit_log::state::SegmentEntry;
use crate::commit_log::superblock::{SUPERBLOCK_NAME, Superblock, SuperblockFields};
use crate::commit_log::{Damage, EntryId, LogIdentity, OpenError, TornTail};
use crate::disk::{Disk, DiskFile};
use crate::position::LogPosition;
use crate::saved_vote::SavedVote;

/// A segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentLine {
    /// The file's name.
    pub name: String,
    /// The position of its first frame.
    pub base: LogPosition,
    /// The index of its first frame.
    pub base_index: u64,
    /// The entry before it.
    pub previous: Option<EntryId>,
    /// Whether it was started after a snapshot.
    pub after_reset: bool,
    /// The position after its last frame.
    pub end: LogPosition,
    /// Whether it has a footer.
    pub sealed: bool,
}

/// A frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameLine {
    /// The segment's file name.
    pub segment: String,
    /// The frame's header: index, term, leader, position, kind, length, number of commands.
    pub header: FrameHeader,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// The number of segments that were read.
    pub segments: u64,
    /// The number of intact frames.
    pub frames: u64,
    /// The total length of these frames, in bytes.
    pub bytes: u64,
    /// The last entry.
    pub last: Option<EntryId>,
    /// The damage that was found; empty if the log is intact.
    pub damages: Vec<Damage>,
    /// The torn tail that the next start will remove: it was never synced.
    pub torn: Option<TornTail>,
}

/// The identity and the vote of a log. They can be read even if its frames are damaged.
///
/// # Errors
/// One of them cannot be read.
pub fn read_vote(disk: &dyn Disk, dir: &Path) -> Result<(LogIdentity, Option<SavedVote>), OpenError> {
    read_fields(disk, dir).map(|(identity, fields)| (identity, fields.saved_vote))
}

fn read_fields(disk: &dyn Disk, dir: &Path) -> Result<(LogIdentity, SuperblockFields), OpenError> {
    let path = dir.join(IDENTITY_NAME);
    let identity = tried(LogIdentity::read(disk, dir), "read", &path)?
        .unwrap_or_else(|| Err("it is missing: this is not the directory of a log".into()))
        .map_err(|reason| OpenError::Unreadable { path, reason })?;
    let path = dir.join(SUPERBLOCK_NAME);
    let file = match disk.open_read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return Err(OpenError::Unreadable { path, reason: "it is missing".into() });
        }
        other => tried(other, "open", &path)?,
    };
    let fields = match tried(Superblock::read(&*file), "read", &path)? {
        (Ok(a), Ok(b)) if a.0 >= b.0 => a.1,
        (Ok(_), Ok(b)) => b.1,
        (Ok(one), Err(_)) | (Err(_), Ok(one)) => one.1,
        (Err(a), Err(b)) => {
            return Err(OpenError::Unreadable { path, reason: format!("copy A: {a}; copy B: {b}") });
        }
    };
    Ok((identity, fields))
}

/// A log on disk, read from outside. Each call reads the disk, so a log in use can change between calls.
#[derive(Debug)]
pub struct Inspection {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The identity of the log.
    pub identity: LogIdentity,
    /// The saved vote.
    pub saved_vote: Option<SavedVote>,
    /// The last purged entry.
    pub purged: Option<EntryId>,
    /// The last entry known to be committed.
    pub committed: Option<EntryId>,
    /// The log is known to be durable up to this position.
    pub durable: LogPosition,
    /// The torn tail that the next start will remove.
    pub torn: Option<TornTail>,
    /// The segments, ascending.
    pub segments: Vec<SegmentLine>,
    entries: Vec<SegmentEntry>,
    /// The first missing segment, by the rule of a start.
    missing: Option<Damage>,
}

impl Inspection {
    /// Reads everything except the frames of sealed segments.
    ///
    /// # Errors
    /// The log could not be opened either. A wrong identity and a log in use are no errors here.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Inspection, OpenError> {
        let (identity, fields) = read_fields(&*disk, dir)?;
        let entries = load_segments(&*disk, dir, Some(&identity))?;
        // A running node moves a bound before it deletes a segment, and after it creates one. So a segment is missing
        // only if the bounds from both before and after the listing include it.
        let (_, later) = read_fields(&*disk, dir)?;
        let bounds = SuperblockFields { newest: fields.newest.min(later.newest), ..later };
        let last = entries.last().ok_or_else(|| Damage {
            segment: segment_name(fields.newest),
            position: fields.newest,
            reason: "there are no segments".into(),
        })?;
        let path = last.header.path(dir);
        let file = tried(disk.open_read(&path), "open", &path)?;
        let watermark = read_watermark(&*file, last, &path)?;
        let (end, torn) = match last.footer {
            Some(footer) => (footer.end, None),
            None => {
                let tail = scan_open(&*file, last, &watermark, &path)?;
                (tail.end, tail.torn)
            }
        };
        let line = |entry: &SegmentEntry| SegmentLine {
            name: entry.name(),
            base: entry.header.base,
            base_index: entry.header.base_index,
            previous: entry.header.previous,
            after_reset: entry.header.after_reset,
            end: entry.footer.map_or(end, |footer| footer.end),
            sealed: entry.footer.is_some(),
        };
        Ok(Inspection {
            dir: dir.to_owned(),
            identity,
            saved_vote: fields.saved_vote,
            purged: fields.purged,
            committed: watermark.committed,
            durable: last.footer.map_or(watermark.position, |footer| footer.end),
            torn,
            segments: entries.iter().map(line).collect(),
            missing: check_chain(&entries, &bounds).err(),
            entries,
            disk,
        })
    }

    /// Calls `visit` with the header of every frame, in order, until `visit` returns false. Does not read bodies.
    ///
    /// # Errors
    /// The log is damaged, or the disk fails.
    pub fn for_each_frame(&self, mut visit: impl FnMut(FrameLine) -> bool) -> Result<(), OpenError> {
        for (line, entry) in self.segments.iter().zip(&self.entries) {
            let file = self.file(entry)?;
            let mut scanner = Scanner::new(&*file, &entry.header, line.end);
            while scanner.position() < line.end {
                let (position, index) = (scanner.position(), scanner.index());
                let header =
                    tried(scanner.peek(), "read", &entry.header.path(&self.dir))?.map_err(|error| {
                        Damage { segment: line.name.clone(), position, reason: error.at(index) }
                    })?;
                scanner.advance(&header);
                if !visit(FrameLine { segment: line.name.clone(), header }) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Calls `visit` with every frame and its body, in order, until `visit` returns false. Checks both checksums.
    ///
    /// # Errors
    /// The log is damaged, or the disk fails.
    pub fn for_each_body(&self, mut visit: impl FnMut(FrameLine, Bytes) -> bool) -> Result<(), OpenError> {
        for (line, entry) in self.segments.iter().zip(&self.entries) {
            let file = self.file(entry)?;
            let path = entry.header.path(&self.dir);
            let mut scanner = Scanner::new(&*file, &entry.header, line.end);
            while scanner.position() < line.end {
                let (position, index) = (scanner.position(), scanner.index());
                let damage = |error: FrameError| Damage {
                    segment: line.name.clone(),
                    position,
                    reason: error.at(index),
                };
                let header = tried(scanner.peek(), "read", &path)?.map_err(damage)?;
                let body = tried(scanner.body(&header), "read", &path)?.map_err(damage)?;
                scanner.advance(&header);
                if !visit(FrameLine { segment: line.name.clone(), header }, body) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Reads every byte of every frame, the footers and the index files. Calls `progress` with the length of each
    /// frame.
    ///
    /// # Errors
    /// The disk fails. Damage is in the report.
    pub fn check(&self, mut progress: impl FnMut(u64)) -> Result<CheckReport, OpenError> {
        let mut report = CheckReport { torn: self.torn.clone(), ..CheckReport::default() };
        for (line, entry) in self.segments.iter().zip(&self.entries) {
            report.segments += 1;
            if let Err(damage) = self.check_segment(line, entry, &mut report, &mut progress)? {
                report.damages.push(damage);
            }
        }
        report.damages.extend(self.missing.clone());
        Ok(report)
    }

    fn check_segment(
        &self,
        line: &SegmentLine,
        entry: &SegmentEntry,
        report: &mut CheckReport,
        progress: &mut impl FnMut(u64),
    ) -> Result<Result<(), Damage>, OpenError> {
        let path = entry.header.path(&self.dir);
        let damage = |position, reason| Damage { segment: line.name.clone(), position, reason };
        let file = self.file(entry)?;
        let mut scanner = Scanner::new(&*file, &entry.header, line.end);
        let (mut offsets, mut last) = (Vec::new(), entry.header.previous);
        while scanner.position() < line.end {
            let (position, index) = (scanner.position(), scanner.index());
            let header = match tried(scanner.peek(), "read", &path)? {
                Ok(header) => header,
                Err(error) => return Ok(Err(damage(position, error.at(index)))),
            };
            if let Err(error) = tried(scanner.check_body(&header), "read", &path)? {
                // The header is intact, so the next frame can be found.
                report.damages.push(damage(position, error.at(index)));
            } else {
                report.frames += 1;
                report.bytes += header.encoded_len();
            }
            progress(header.encoded_len());
            offsets.push(entry.header.offset(position) as u32);
            last = Some(header.entry_id());
            scanner.advance(&header);
        }
        report.last = last;
        let Some(footer) = entry.footer else { return Ok(Ok(())) };
        if footer.last != last || u64::from(footer.frames) != scanner.index() - entry.header.base_index {
            return Ok(Err(damage(
                footer.end,
                format!("the footer says that {:?} is the last entry, but it is {last:?}", footer.last),
            )));
        }
        let index = index_bytes(&offsets);
        if crate::commit_log::field::crc32c(&index) != footer.index_crc {
            return Ok(Err(damage(footer.end, "the footer does not match the offsets of the frames".into())));
        }
        Ok(self.check_index(entry, &index, line))
    }

    /// A missing index file is no damage, because it is rebuilt when it is needed. A wrong one is reported.
    fn check_index(&self, entry: &SegmentEntry, expected: &[u8], line: &SegmentLine) -> Result<(), Damage> {
        let path = entry.header.index_path(&self.dir);
        match self.disk.open_read(&path).and_then(|file| file.read_at(0, expected.len() + 1)) {
            Ok(found) if found != expected => Err(Damage {
                segment: crate::commit_log::segment::index_name(line.base),
                position: line.base,
                reason: "the index file does not match its segment; it can be removed".into(),
            }),
            _ => Ok(()),
        }
    }

    fn file(&self, entry: &SegmentEntry) -> Result<Arc<dyn DiskFile>, OpenError> {
        let path = entry.header.path(&self.dir);
        tried(self.disk.open_read(&path), "open", &path)
    }
}
