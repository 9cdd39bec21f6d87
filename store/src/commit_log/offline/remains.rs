//! Reads the intact parts of a damaged log that no process has open. Changes nothing.
//!
//! [`crate::commit_log::Inspection`] ends at the first header that cannot be read, because only that header says where the next frame
//! starts. Here the next frame is searched for. A header contains the position that it was written for, so bytes of a
//! message that look like a frame are not taken for one.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::commit_log::Damage;
use crate::commit_log::field::crc32c;
use crate::commit_log::frame::{FRAME_MAGIC, FrameError, FrameHeader};
use crate::commit_log::identity::INITIALIZING_NAME;
use crate::commit_log::segment::{Footer, SegmentHeader, Watermark, parse_segment_name, segment_name};
use crate::commit_log::superblock::{SUPERBLOCK_NAME, Superblock, SuperblockFields};
use crate::disk::{Disk, DiskFile};
use crate::limits::{
    FRAME_BODY_BYTES_MAX, FRAME_HEADER_BYTES, OPEN_SEGMENT_FILES_MAX, SCAN_WINDOW_BYTES, SEGMENT_DATA_START,
};
use crate::position::LogPosition;

/// A disk error makes a whole page unreadable.
const PAGE_BYTES: u64 = 4096;

/// A frame, damaged bytes up to the next frame, or a missing part of the log, which has no header and no bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Its position in the log.
    pub position: LogPosition,
    /// The frame's header; none if it cannot be read.
    pub header: Option<FrameHeader>,
    /// The bytes after the header, in their present state.
    pub body: Bytes,
    /// The damage; none if the frame is intact.
    pub damage: Option<Damage>,
}

impl Piece {
    /// The log is missing from `position` on. That position belongs to the segment that starts at `base`.
    fn missing(base: LogPosition, position: LogPosition, next: Option<&Part>) -> Piece {
        let reason = match next {
            Some(next) => format!("the log is missing from here to {}", segment_name(next.base)),
            None => "the end of the log is missing".to_owned(),
        };
        let damage = Damage { segment: segment_name(base), position, reason };
        Piece { position, header: None, body: Bytes::new(), damage: Some(damage) }
    }
}

/// What [`Remains::walk`] calls with each piece.
pub type PieceVisitor<'a> = dyn FnMut(Piece) -> ControlFlow<()> + 'a;

/// A segment file. Its header may be damaged: the file's name says where the segment starts.
#[derive(Clone, Copy, Debug)]
struct Part {
    base: LogPosition,
    /// The index of its first frame, if its header can be read.
    first: Option<u64>,
    /// No frame ends after this position.
    end: LogPosition,
    /// Before this position, a bad frame is damage. After it, the log may simply end there. None if the watermark
    /// cannot be read. It lies after `end` if the file was cut.
    durable: Option<LogPosition>,
    /// Whether its footer can be read.
    has_footer: bool,
    /// Whether the file ends before the place of its first frame.
    is_stub: bool,
    /// Whether it was started after a snapshot, and so need not continue the segment before it.
    after_reset: bool,
}

/// A log of which parts may be damaged or missing.
#[derive(Debug)]
pub struct Remains {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    parts: Vec<Part>,
    /// They name the first and the last segment. None if the superblock cannot be read.
    floors: Option<SuperblockFields>,
    /// Whether the creation of the log was interrupted. Such a log never had an entry.
    is_new: bool,
    /// The least recently opened file is closed first.
    open: VecDeque<(LogPosition, Arc<dyn DiskFile>)>,
}

impl Remains {
    /// Finds the segments in `dir`. There may be none, and the directory may be missing.
    ///
    /// # Errors
    /// The directory or a segment cannot be opened.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<Remains> {
        let names = match disk.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            other => other?,
        };
        let bases: Vec<LogPosition> = names.iter().filter_map(|name| parse_segment_name(name)).collect();
        let mut parts = Vec::with_capacity(bases.len());
        for (at, base) in bases.iter().enumerate() {
            let file = disk.open_read(&dir.join(segment_name(*base)))?;
            parts.push(Part::read(&*file, *base, bases.get(at + 1).copied())?);
        }
        let floors = read_floors(&*disk, dir);
        let is_new = names.iter().any(|name| name == INITIALIZING_NAME);
        Ok(Remains { disk, dir: dir.to_owned(), parts, floors, is_new, open: VecDeque::new() })
    }

    /// Whether the log still starts with its first entry.
    pub fn is_complete(&self) -> bool {
        self.parts.first().is_some_and(|part| part.base == LogPosition(0))
    }

    /// Describes damage at `position`, with the name of the segment that the position belongs to.
    pub fn damage(&self, position: LogPosition, reason: String) -> Damage {
        let behind = self.parts.partition_point(|part| part.base <= position);
        let base = behind.checked_sub(1).map_or(position, |at| self.parts[at].base);
        Damage { segment: segment_name(base), position, reason }
    }

    /// `len` bytes at `position`, in their present state: the caller must check them.
    ///
    /// # Errors
    /// No segment contains them, or its file cannot be opened.
    pub fn read_at(&mut self, position: LogPosition, len: u32) -> Result<Bytes, Damage> {
        let end = position + u64::from(len);
        let part = self.parts.iter().rfind(|part| part.base <= position).copied();
        let Some(part) = part.filter(|part| end <= part.end) else {
            return Err(self.damage(position, "this part of the log is missing".into()));
        };
        match self.file(part.base) {
            Ok(file) => Ok(read(&*file, part.offset(position), len as usize)),
            Err(error) => Err(self.damage(position, error.to_string())),
        }
    }

    /// Visits the frames in order, starting with index `from`, until the visitor breaks. It also visits every damaged
    /// or missing part that can have entries from that index on.
    ///
    /// # Errors
    /// A segment's file cannot be opened.
    pub fn walk(&mut self, from: u64, visit: &mut PieceVisitor<'_>) -> io::Result<()> {
        let first = self.parts.iter().rposition(|part| part.first.is_some_and(|first| first <= from));
        if first.is_none() && self.missing_start().is_some_and(|piece| visit(piece).is_break()) {
            return Ok(());
        }
        for at in first.unwrap_or(0)..self.parts.len() {
            let part = self.parts[at];
            let file = self.file(part.base)?;
            let ControlFlow::Continue(reached) = part.walk(&*file, from, visit) else { break };
            if self.missing_after(at, reached).is_some_and(|piece| visit(piece).is_break()) {
                break;
            }
        }
        Ok(())
    }

    /// The missing part before the first segment. Segments that the log has deleted itself are not missing.
    fn missing_start(&self) -> Option<Piece> {
        let oldest = self.floors.unwrap_or_default().oldest;
        let first = self.parts.first();
        let is_missing = first.map_or(!self.is_new, |first| first.base > oldest);
        is_missing.then(|| Piece::missing(oldest, oldest, first))
    }

    /// The missing part after segment number `at`, whose frames end at `reached`.
    fn missing_after(&self, at: usize, reached: LogPosition) -> Option<Piece> {
        let (part, next) = (&self.parts[at], self.parts.get(at + 1));
        let is_missing = match next {
            Some(next) => reached < next.base && !(part.has_footer && next.after_reset),
            None => {
                // A crash can leave a sealed segment as the last one. Only the superblock proves that it is the last.
                let had_next = self.floors.map_or(part.has_footer, |floors| floors.newest > part.base);
                had_next || part.is_stub || part.durable.is_some_and(|durable| reached < durable)
            }
        };
        let base = if part.has_footer { reached } else { part.base };
        is_missing.then(|| Piece::missing(base, reached, next))
    }

    fn file(&mut self, base: LogPosition) -> io::Result<Arc<dyn DiskFile>> {
        if let Some((_, file)) = self.open.iter().find(|(open, _)| *open == base) {
            return Ok(file.clone());
        }
        let file = self.disk.open_read(&self.dir.join(segment_name(base)))?;
        self.open.push_back((base, file.clone()));
        if self.open.len() > OPEN_SEGMENT_FILES_MAX {
            self.open.pop_front();
        }
        Ok(file)
    }
}

impl Part {
    /// `next` is the position of the next segment.
    fn read(file: &dyn DiskFile, base: LogPosition, next: Option<LogPosition>) -> io::Result<Part> {
        let header = SegmentHeader::read(file).ok().and_then(Result::ok).filter(|header| header.base == base);
        let first = header.map(|header| header.base_index);
        // The footer can be found with the base alone.
        let header = header.unwrap_or(SegmentHeader {
            base,
            base_index: 0,
            previous: None,
            after_reset: false,
            node: 0,
            group: 0,
        });
        let len = file.len()?;
        let whole = base + len.saturating_sub(SEGMENT_DATA_START);
        let footer = Footer::read(file, &header).ok().and_then(Result::ok);
        let sealed = footer.map(|footer| footer.end).or(next.map(|next| next.min(whole)));
        let durable = sealed.or_else(|| {
            let watermark = Watermark::read(file).ok().and_then(Result::ok);
            watermark.map(|watermark| watermark.position.max(base))
        });
        Ok(Part {
            base,
            first,
            end: sealed.unwrap_or(whole),
            durable,
            has_footer: footer.is_some(),
            is_stub: len < SEGMENT_DATA_START,
            after_reset: header.after_reset,
        })
    }

    fn offset(&self, position: LogPosition) -> u64 {
        SEGMENT_DATA_START + position.bytes_since(self.base)
    }

    /// Continues with the position after the last piece.
    fn walk(
        &self,
        file: &dyn DiskFile,
        from: u64,
        visit: &mut PieceVisitor<'_>,
    ) -> ControlFlow<(), LogPosition> {
        let (mut position, mut due) = (self.base, self.first);
        while position + FRAME_HEADER_BYTES <= self.end {
            let head = read(file, self.offset(position), FRAME_HEADER_BYTES as usize);
            let was_durable = self.durable.is_none_or(|durable| position < durable);
            let damage = move |reason: String| Damage { segment: segment_name(self.base), position, reason };
            let piece = match header_at(&head, position) {
                Ok(header) if header.index < from => {
                    (position, due) = (header.end(), Some(header.index + 1));
                    continue;
                }
                Ok(header) => {
                    let body =
                        read(file, self.offset(position) + FRAME_HEADER_BYTES, header.body_len as usize);
                    let is_intact =
                        body.len() == header.body_len as usize && crc32c(&body) == header.body_crc;
                    if !is_intact && !was_durable {
                        break;
                    }
                    let error = FrameError::BodyChecksum { index: header.index };
                    let damage = (!is_intact).then(|| damage(error.at(header.index)));
                    let piece = Piece { position, header: Some(header), body, damage };
                    (position, due) = (header.end(), Some(header.index + 1));
                    piece
                }
                Err(_) if !was_durable => break,
                Err(error) => {
                    let next = self.next_frame(file, position + 1);
                    // The damaged bytes can only have entries before `from`.
                    if let Some((at, index)) = next.filter(|(_, index)| *index <= from) {
                        (position, due) = (at, Some(index));
                        continue;
                    }
                    let next = next.map(|(at, _)| at);
                    // Without a watermark, the zeros after the last frame look like damage.
                    if next.is_none() && self.durable.is_none() && error == FrameError::Empty {
                        break;
                    }
                    let end = next.or(self.durable).unwrap_or(self.end).min(self.end);
                    let at = position + FRAME_HEADER_BYTES;
                    let len = end.0.saturating_sub(at.0).min(FRAME_BODY_BYTES_MAX);
                    let body = read(file, self.offset(at), len as usize);
                    let reason = due.take().map_or_else(|| error.to_string(), |due| error.at(due));
                    let piece = Piece { position, header: None, body, damage: Some(damage(reason)) };
                    position = end;
                    piece
                }
            };
            visit(piece)?;
        }
        ControlFlow::Continue(position)
    }

    /// The position and the index of the next frame, at `from` or after it.
    fn next_frame(&self, file: &dyn DiskFile, from: LogPosition) -> Option<(LogPosition, u64)> {
        let mut at = from;
        while at + FRAME_HEADER_BYTES <= self.end {
            let left = self.end.bytes_since(at);
            let window = read(file, self.offset(at), SCAN_WINDOW_BYTES.min(left) as usize);
            let last = window.len().checked_sub(FRAME_HEADER_BYTES as usize)?;
            for start in (0..=last).filter(|start| window[*start..].starts_with(&FRAME_MAGIC)) {
                let position = at + start as u64;
                if let Ok(header) = header_at(&window[start..], position) {
                    return Some((position, header.index));
                }
            }
            // A header that starts after `last` is complete in the next window.
            at = at + (last as u64 + 1);
        }
        None
    }
}

/// The newer one of the superblock's readable copies.
fn read_floors(disk: &dyn Disk, dir: &Path) -> Option<SuperblockFields> {
    let file = disk.open_read(&dir.join(SUPERBLOCK_NAME)).ok()?;
    let (a, b) = Superblock::read(&*file).ok()?;
    a.into_iter().chain(b).max_by_key(|(sequence, _)| *sequence).map(|(_, fields)| fields)
}

/// The header of the frame that was written for `position`.
fn header_at(bytes: &[u8], position: LogPosition) -> Result<FrameHeader, FrameError> {
    let header = FrameHeader::decode(bytes)?;
    header.expect(position, header.index)?;
    Ok(header)
}

/// Reads up to `len` bytes, fewer only at the file's end. Pages that cannot be read are replaced by zeros: their
/// content fails its checksum, and the rest can be used.
fn read(file: &dyn DiskFile, offset: u64, len: usize) -> Bytes {
    if let Ok(bytes) = file.read_at(offset, len) {
        return bytes;
    }
    let (mut bytes, mut at, end) = (BytesMut::with_capacity(len), offset, offset + len as u64);
    while at < end {
        let part = (PAGE_BYTES - at % PAGE_BYTES).min(end - at) as usize;
        match file.read_at(at, part) {
            Ok(found) => {
                bytes.extend_from_slice(&found);
                if found.len() < part {
                    break;
                }
            }
            Err(_) => bytes.resize(bytes.len() + part, 0),
        }
        at += part as u64;
    }
    bytes.freeze()
}
