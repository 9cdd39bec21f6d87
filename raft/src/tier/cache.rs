//! A cache on disk for parts of objects.
//!
//! It reads an object in chunks of [`OLD_CHUNK_BYTES`], each in a file of its own. All readers of a chunk share one request,
//! which ends even if they have left. A reader that goes straight on finds the next chunks there already (`readers.rs`). The
//! oldest chunks go first, and never one that is being read.
//!
//! The list of chunks is only in memory, with checksums. So files of an earlier process are deleted, and a damaged one is
//! fetched again.

mod chunks;
mod readers;

use std::collections::HashMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use store::disk::Disk;
use store::pack::crc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

use self::chunks::{Chunk, ChunkFile, Chunks, Fetched};
use self::readers::Readers;
use crate::condition_log::ConditionLog;
use crate::limits::{
    OLD_AHEAD_AT_ONCE, OLD_CACHE_BYTES_MIN, OLD_CACHE_LIMITED_FOR, OLD_CACHE_REST, OLD_CHUNK_BYTES,
    OLD_CHUNKS_AT_ONCE, OLD_DAMAGED_REST,
};
use crate::platform;
use crate::tier::options::TierOptions;
use crate::tier::store::TierError;

/// Bytes of a file with one checksum. A short read checks only its own part of the file.
const BLOCK_BYTES: u64 = 64 << 10;

/// A cache for the objects of tiered topics.
pub(crate) struct ChunkCache {
    tier: TierOptions,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    bytes_max: u64,
    // A mutex, because all readers share it. Never locked across an await.
    state: Mutex<State>,
    /// Limits the memory of chunks that a reader waits for.
    room: Arc<Semaphore>,
    /// The same for chunks that are read ahead.
    room_ahead: Arc<Semaphore>,
    read_bytes: AtomicU64,
    fetched_bytes: AtomicU64,
    failures: AtomicU64,
}

#[derive(Default)]
struct State {
    chunks: Chunks,
    readers: Readers,
    /// A lower limit than the configured one, and its end.
    limited: Option<(u64, Instant)>,
    /// When damaged chunks were deleted to fetch them again.
    damaged: HashMap<(String, u64), Instant>,
    log: ConditionLog,
}

/// What the cache has done since the node's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierCacheCounts {
    /// Its size on disk.
    pub bytes: u64,
    /// Bytes that readers got.
    pub read_bytes: u64,
    /// Bytes that came from the object store.
    pub fetched_bytes: u64,
    /// Requests to the object store that failed.
    pub failures: u64,
}

impl ChunkCache {
    /// A cache in the directory `dir`, which only it uses. Without a usable directory it reads the store directly.
    pub(crate) fn new(dir: PathBuf, options: &TierOptions) -> Arc<ChunkCache> {
        let disk = platform::disk();
        let usable = disk.create_dir_all(&dir).and_then(|()| delete_leftovers(&*disk, &dir));
        let bytes_max = match usable {
            Ok(()) => options.cache_bytes,
            Err(error) => {
                tracing::warn!(dir = %dir.display(), %error, "tiered messages are read without a cache");
                0
            }
        };
        Arc::new(ChunkCache {
            tier: options.clone(),
            disk,
            dir,
            bytes_max,
            state: Mutex::default(),
            room: Arc::new(Semaphore::new(OLD_CHUNKS_AT_ONCE)),
            room_ahead: Arc::new(Semaphore::new(OLD_AHEAD_AT_ONCE)),
            read_bytes: AtomicU64::new(0),
            fetched_bytes: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The limit for its size on disk.
    fn limit(&self, state: &State) -> u64 {
        let limited = state.limited.filter(|(_, until)| Instant::now() < *until);
        limited.map_or(self.bytes_max, |(bytes, _)| bytes.min(self.bytes_max))
    }

    /// Reads a range of the object `name`, which has `length` bytes.
    pub(crate) async fn read(
        self: &Arc<Self>,
        name: &str,
        length: u64,
        range: Range<u64>,
    ) -> Result<Bytes, TierError> {
        if range.end > length {
            let why = format!("object {name} has {length} bytes, and is too short for this read");
            return Err(TierError::Failed(why));
        }
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let ahead = {
            let mut state = self.state();
            let limit = self.limit(&state);
            (limit >= OLD_CHUNK_BYTES).then(|| state.readers.note(name, &range).min(limit / 4))
        };
        let read = match ahead {
            Some(ahead) => self.read_chunks(name, length, &range, ahead).await?,
            None => self.request(name, range).await?,
        };
        self.read_bytes.fetch_add(read.len() as u64, Ordering::Relaxed);
        Ok(read)
    }

    async fn read_chunks(
        self: &Arc<Self>,
        name: &str,
        length: u64,
        range: &Range<u64>,
        ahead: u64,
    ) -> Result<Bytes, TierError> {
        let chunks = range.start / OLD_CHUNK_BYTES..range.end.div_ceil(OLD_CHUNK_BYTES);
        self.read_ahead(name, length, chunks.end..chunks.end + ahead / OLD_CHUNK_BYTES);
        let parts: Vec<_> = chunks
            .map(|chunk| {
                let start = chunk * OLD_CHUNK_BYTES;
                let part = range.start.max(start) - start..range.end.min(start + OLD_CHUNK_BYTES) - start;
                self.read_chunk(name, length, chunk, part)
            })
            .collect();
        let mut parts = futures::future::try_join_all(parts).await?;
        if parts.len() == 1 {
            return Ok(parts.swap_remove(0));
        }
        let mut whole = Vec::with_capacity((range.end - range.start) as usize);
        parts.iter().for_each(|part| whole.extend_from_slice(part));
        Ok(whole.into())
    }

    /// Reads a part of a chunk.
    async fn read_chunk(
        self: &Arc<Self>,
        name: &str,
        length: u64,
        chunk: u64,
        part: Range<u64>,
    ) -> Result<Bytes, TierError> {
        loop {
            let known = self.state().chunks.find(name, chunk);
            let mut coming = match known {
                Some(Chunk::Stored(file)) => match self.read_file(file.clone(), part.clone()).await {
                    Some(bytes) => return Ok(bytes),
                    None => {
                        self.state().chunks.remove(name, chunk, &file);
                        self.delete_soon(vec![file.number]);
                        continue;
                    }
                },
                Some(Chunk::Coming(coming)) => coming,
                None => {
                    let room = self.room.clone().acquire_owned().await;
                    let room = room.map_err(|_| TierError::Failed(errors::node_stops().to_string()))?;
                    self.fetch(name, length, chunk, room);
                    continue;
                }
            };
            let fetched = coming.wait_for(Option::is_some).await.map(|fetched| (*fetched).clone());
            match fetched {
                // A slice would keep the whole chunk in memory.
                Ok(Some(Ok(bytes))) => {
                    let part = part.start as usize..part.end as usize;
                    return Ok(Bytes::copy_from_slice(&bytes[part]));
                }
                Ok(Some(Err(error))) => return Err(error),
                Ok(None) | Err(_) => {
                    self.state().chunks.cancel(name, chunk);
                    return Err(TierError::Failed(format!("the read of object {name} was interrupted")));
                }
            }
        }
    }

    /// Starts to fetch the chunks that a reader needs next, as far as there is room.
    fn read_ahead(self: &Arc<Self>, name: &str, length: u64, chunks: Range<u64>) {
        for chunk in chunks {
            if chunk * OLD_CHUNK_BYTES >= length {
                return;
            }
            let Ok(room) = self.room_ahead.clone().try_acquire_owned() else { return };
            self.fetch(name, length, chunk, room);
        }
    }

    /// Starts to fetch a chunk, unless the cache has it, or will have it soon. `room` is for its memory.
    fn fetch(self: &Arc<Self>, name: &str, length: u64, chunk: u64, room: OwnedSemaphorePermit) {
        let Some((name, coming)) = self.state().chunks.begin(name, chunk) else { return };
        let start = chunk * OLD_CHUNK_BYTES;
        let cache = self.clone();
        tokio::spawn(async move {
            match cache.request(&name, start..length.min(start + OLD_CHUNK_BYTES)).await {
                // Whoever asks from now on starts a new request.
                Err(error) => {
                    cache.state().chunks.cancel(&name, chunk);
                    coming.send_replace(Some(Err(error)));
                }
                Ok(bytes) => {
                    coming.send_replace(Some(Ok(bytes.clone())));
                    match cache.write_file(bytes).await {
                        Some(file) => cache.keep(&name, chunk, file, &coming.subscribe()),
                        None => cache.state().chunks.cancel(&name, chunk),
                    }
                }
            }
            drop(room);
        });
    }

    /// Asks the object store.
    async fn request(&self, name: &str, range: Range<u64>) -> Result<Bytes, TierError> {
        let wanted = range.end - range.start;
        let read = match self.tier.get_range(name, range).await {
            Ok(bytes) if bytes.len() as u64 != wanted => {
                let sent = bytes.len();
                Err(TierError::Failed(format!(
                    "object {name}: the object store sent {sent} of {wanted} bytes"
                )))
            }
            Err(TierError::Missing(_)) => Err(self.tier.missing(name).await),
            read => read,
        };
        match &read {
            Ok(_) => self.fetched_bytes.fetch_add(wanted, Ordering::Relaxed),
            Err(_) => self.failures.fetch_add(1, Ordering::Relaxed),
        };
        read
    }

    /// Writes a chunk to a new file. `None` if there is no space.
    async fn write_file(&self, bytes: Bytes) -> Option<ChunkFile> {
        let length = bytes.len() as u64;
        let (number, evicted) = {
            let mut state = self.state();
            let limit = self.limit(&state);
            state.chunks.reserve(length, limit)
        };
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        let written = platform::spawn_blocking(move || -> io::Result<Option<ChunkFile>> {
            delete_files(&*disk, &dir, &evicted);
            let Some(number) = number else { return Ok(None) };
            let path = dir.join(file_name(number));
            let write = || disk.create(&path)?.write_at(0, &mut [IoSlice::new(&bytes)]);
            write().inspect_err(|_| _ = disk.remove(&path))?;
            let checksums = bytes.chunks(BLOCK_BYTES as usize).map(crc).collect();
            Ok(Some(ChunkFile { number, length, checksums }))
        });
        let written = written.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        let error = match written {
            Ok(file) => return file,
            Err(error) => error,
        };
        let mut state = self.state();
        state.chunks.release(length);
        // Readers do without it for a while.
        state.limited = Some((0, Instant::now() + OLD_CACHE_REST));
        if state.log.holds(Instant::now()) {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot write to the cache for tiered messages");
        }
        None
    }

    /// Notes the file of a chunk that was fetched.
    fn keep(&self, name: &str, chunk: u64, file: ChunkFile, coming: &watch::Receiver<Fetched>) {
        let number = file.number;
        let is_needed = self.state().chunks.store(name, chunk, file, coming);
        if !is_needed {
            self.delete_soon(vec![number]);
        }
    }

    /// Reads a part of a file. `None` if the file is missing or damaged.
    async fn read_file(&self, file: Arc<ChunkFile>, part: Range<u64>) -> Option<Bytes> {
        let (disk, path) = (self.disk.clone(), self.dir.join(file_name(file.number)));
        let read = platform::spawn_blocking(move || {
            let first = part.start / BLOCK_BYTES;
            let start = first * BLOCK_BYTES;
            let end = part.end.next_multiple_of(BLOCK_BYTES).min(file.length);
            let bytes = disk.open_read(&path).ok()?.read_at(start, (end - start) as usize).ok()?;
            let found: Vec<u32> = bytes.chunks(BLOCK_BYTES as usize).map(crc).collect();
            let is_intact = bytes.len() as u64 == end - start
                && file.checksums.get(first as usize..).is_some_and(|known| known.starts_with(&found));
            // A slice would keep whole blocks in memory for a short record.
            let part = (part.start - start) as usize..(part.end - start) as usize;
            is_intact.then(|| Bytes::copy_from_slice(&bytes[part]))
        });
        read.await.ok().flatten()
    }

    /// Deletes files in the background.
    fn delete_soon(&self, files: Vec<u64>) {
        let (disk, dir) = (self.disk.clone(), self.dir.clone());
        platform::spawn_blocking(move || delete_files(&*disk, &dir, &files));
    }

    /// Deletes what it has of an object.
    pub(crate) fn forget(&self, name: &str) {
        let files = self.state().chunks.forget(name, ..);
        if !files.is_empty() {
            self.delete_soon(files);
        }
    }

    /// Deletes what it has of a part of an object that is damaged. The next reader fetches it again: the object may be sound, and
    /// only the answer of the object store was damaged. Readers of a damaged object ask again and again, so this happens at most
    /// once in [`OLD_DAMAGED_REST`].
    pub(crate) fn forget_damaged(&self, name: &str, part: Range<u64>) {
        let chunks = part.start / OLD_CHUNK_BYTES..part.end.div_ceil(OLD_CHUNK_BYTES);
        let (key, now) = ((name.to_owned(), chunks.start), Instant::now());
        let files = {
            let mut state = self.state();
            state.damaged.retain(|_, deleted| now.duration_since(*deleted) < OLD_DAMAGED_REST);
            if state.damaged.contains_key(&key) {
                return;
            }
            state.damaged.insert(key, now);
            state.chunks.forget(name, chunks)
        };
        if !files.is_empty() {
            self.delete_soon(files);
        }
    }

    /// Deletes everything that no reader needs at this moment: the disk is too full. The cache stays smaller for some time. Blocks
    /// on the disk.
    pub(crate) fn clear(&self) {
        let files = {
            let mut state = self.state();
            let smaller = (state.chunks.bytes() / 2).max(OLD_CACHE_BYTES_MIN);
            state.limited = Some((smaller, Instant::now() + OLD_CACHE_LIMITED_FOR));
            state.chunks.evict(0)
        };
        delete_files(&*self.disk, &self.dir, &files);
    }

    /// What it has done since the node's start.
    pub(crate) fn counts(&self) -> TierCacheCounts {
        TierCacheCounts {
            bytes: self.state().chunks.bytes(),
            read_bytes: self.read_bytes.load(Ordering::Relaxed),
            fetched_bytes: self.fetched_bytes.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }
}

fn file_name(number: u64) -> String {
    format!("{number:020}")
}

/// Deletes the files of an earlier process.
pub(crate) fn delete_leftovers(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    // The space is needed: a failure shows when the disk fills up.
    disk.list(dir)?.iter().for_each(|name| _ = disk.remove(&dir.join(name)));
    Ok(())
}

/// Deletes files that no chunk has. What stays is deleted at the next start.
fn delete_files(disk: &dyn Disk, dir: &Path, files: &[u64]) {
    files.iter().for_each(|number| _ = disk.remove(&dir.join(file_name(*number))));
}

#[cfg(test)]
mod tests;
