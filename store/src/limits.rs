//! All limits of this crate (rule R9). The assertions below check how they relate.

/// Length of a frame's header, in bytes.
pub const FRAME_HEADER_BYTES: u64 = 64;
/// The longest frame, header included. A batch of messages has at most 8 MiB; the rest is room for the commands around
/// it.
pub const FRAME_BYTES_MAX: u64 = 9 << 20;
/// The longest body of a frame.
pub const FRAME_BODY_BYTES_MAX: u64 = FRAME_BYTES_MAX - FRAME_HEADER_BYTES;

/// Offset of a segment's first frame: after the header's page and the two watermark pages.
pub const SEGMENT_DATA_START: u64 = 3 * 4096;
/// Length of the footer that seals a segment.
pub const SEGMENT_FOOTER_BYTES: u64 = 64;
/// The smallest segment size that can be configured.
pub const SEGMENT_BYTES_MIN: u64 = 64 << 20;
/// The smallest segment size that works at all, for tests. Then a frame may fill at most half of the space for frames.
pub const SEGMENT_BYTES_FLOOR: u64 = 16 << 10;
/// The largest segment: frame offsets in the index file have 32 bits.
pub const SEGMENT_BYTES_MAX: u64 = u32::MAX as u64;
/// The default segment size.
pub const SEGMENT_BYTES_DEFAULT: u64 = 1 << 30;

/// The default size of the tail cache, which has recent frames in memory.
pub const TAIL_CACHE_BYTES_DEFAULT: usize = 64 << 20;
/// Bytes of frames that may wait for the writer thread. While more are waiting, an append blocks.
pub const QUEUE_BYTES_MAX: u64 = 256 << 20;
/// The writer thread takes tasks from its queue until they have this many bytes. One sync covers them.
pub const WRITE_BATCH_BYTES_MAX: u64 = 32 << 20;
/// Bytes at the log's end that stay in the page cache of the operating system. There may be up to twice as many.
pub const CACHED_BEHIND_BYTES: u64 = 8 << 20;
/// Slices in one vectored write (Linux `IOV_MAX`).
pub const WRITE_SLICES_MAX: usize = 1024;
/// Maximum number of sealed segments whose files stay open for readers.
pub const OPEN_SEGMENT_FILES_MAX: usize = 64;
/// Index entries read at once to find frames of a sealed segment.
pub const INDEX_ENTRIES_READ_MAX: u64 = 4096;
/// Bytes read at once when the headers of a segment are scanned.
pub const SCAN_WINDOW_BYTES: u64 = 256 << 10;
/// Records that are at most this far apart are read with one call: to copy the bytes between them costs about as much as another
/// call.
pub const RANGE_GAP_BYTES_MAX: u64 = 16 << 10;
/// Bytes of such a call, unless it has a single record. One record can keep that much memory alive.
pub const RANGE_BYTES_MAX: u64 = 128 << 10;
/// A larger gap between two records ends a stretch of the log. The log decides for each stretch whether to read ahead.
pub const STRETCH_GAP_BYTES_MAX: u64 = 1 << 20;
/// Fewer records in a stretch are no sign of a reader that catches up.
pub const STRETCH_RECORDS_MIN: usize = 8;
/// A stretch is read ahead only if it is at most this many times as long as its records. That covers a topic with 16 queues.
pub const STRETCH_SPREAD_MAX: u64 = 20;
/// Bytes that are read ahead after a stretch.
pub const AHEAD_BYTES_MAX: u64 = 4 << 20;
/// Bytes of one advice to read ahead. With its default settings, Linux may ignore the rest of a longer one.
pub const ADVICE_BYTES_MAX: u64 = 128 << 10;
/// Records that are taken from the tail cache under one lock. Appends wait meanwhile.
pub const CACHED_AT_ONCE_MAX: usize = 1024;
/// Changes of the tables that may wait for their write to RocksDB. Apply pauses for that write, so it must be short.
pub const PENDING_CHANGES_MAX: usize = 512;
/// Bytes of such changes.
pub const PENDING_BYTES_MAX: usize = 256 << 10;

const _: () = assert!(FRAME_BYTES_MAX <= SEGMENT_BYTES_MIN / 4);
const _: () = assert!(SEGMENT_BYTES_FLOOR > SEGMENT_DATA_START + SEGMENT_FOOTER_BYTES);
const _: () = assert!(SEGMENT_BYTES_DEFAULT <= SEGMENT_BYTES_MAX);
const _: () = assert!(SEGMENT_BYTES_DEFAULT >= SEGMENT_BYTES_MIN);
const _: () = assert!(WRITE_BATCH_BYTES_MAX >= FRAME_BYTES_MAX);
const _: () = assert!(QUEUE_BYTES_MAX >= WRITE_BATCH_BYTES_MAX);
const _: () = assert!(SCAN_WINDOW_BYTES >= FRAME_HEADER_BYTES);

/// The space that stays free when a log reserves its next segment in advance. The tables need it to open and to flush.
pub const fn free_bytes_beside_spare(segment_bytes: u64) -> u64 {
    if segment_bytes >= SEGMENT_BYTES_MIN { SEGMENT_BYTES_MIN / 4 } else { segment_bytes / 4 }
}

/// The longest frame that a log with segments of `segment_bytes` accepts.
pub const fn frame_bytes_max(segment_bytes: u64) -> u64 {
    if segment_bytes >= SEGMENT_BYTES_MIN {
        return FRAME_BYTES_MAX;
    }
    (segment_bytes - SEGMENT_DATA_START - SEGMENT_FOOTER_BYTES) / 2
}
