use std::fs;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::Notify;

use super::*;
use crate::tier::store::{StoredObject, TierStore};

const MIB: u64 = 1 << 20;
const LENGTH: u64 = 40 * MIB;

/// A store in which every object has the same bytes.
#[derive(Debug)]
struct Store {
    requests: Mutex<Vec<Range<u64>>>,
    requested: Notify,
    /// A request takes one of them.
    answers: Semaphore,
    is_away: AtomicBool,
}

fn bytes(range: Range<u64>) -> Vec<u8> {
    range.map(|at| (at % 251) as u8).collect()
}

impl TierStore for Store {
    fn get_range<'a>(&'a self, name: &'a str, range: Range<u64>) -> BoxFuture<'a, Result<Bytes, TierError>> {
        Box::pin(async move {
            self.requests.lock().unwrap().push(range.clone());
            self.requested.notify_one();
            self.answers.acquire().await.unwrap().forget();
            match self.is_away.load(Ordering::Relaxed) {
                true => Err(TierError::Failed(format!("{name} is away"))),
                false => Ok(bytes(range).into()),
            }
        })
    }

    fn put<'a>(&'a self, _: &'a str, _: Bytes) -> BoxFuture<'a, Result<(), TierError>> {
        unreachable!("a cache only reads")
    }

    fn delete<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), TierError>> {
        unreachable!("a cache only reads")
    }

    fn list<'a>(
        &'a self,
        _: &'a str,
        _: Option<&'a str>,
        _: usize,
    ) -> BoxFuture<'a, Result<Vec<StoredObject>, TierError>> {
        unreachable!("a cache only reads")
    }
}

fn cache(dir: &Path, cache_bytes: u64, answers: usize) -> (Arc<Store>, Arc<ChunkCache>) {
    let store = Arc::new(Store {
        requests: Mutex::default(),
        requested: Notify::new(),
        answers: Semaphore::new(answers),
        is_away: AtomicBool::new(false),
    });
    let options = TierOptions { cache_bytes, ..TierOptions::new(store.clone(), "memory".to_owned()) };
    (store, ChunkCache::new(dir.to_owned(), &options))
}

async fn assert_reads(cache: &Arc<ChunkCache>, range: Range<u64>) {
    let read = cache.read("a", LENGTH, range.clone()).await.unwrap();
    assert!(read == bytes(range.clone()), "other bytes at {range:?}");
}

async fn until<T>(mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(Instant::now() < deadline, "it takes too long");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Waits until a chunk is on disk. Returns its file.
async fn stored(cache: &Arc<ChunkCache>, chunk: u64) -> PathBuf {
    let file = until(|| match cache.state().chunks.find("a", chunk) {
        Some(Chunk::Stored(file)) => Some(file.number),
        _ => None,
    });
    cache.dir.join(file_name(file.await))
}

#[tokio::test]
async fn readers_of_a_chunk_share_one_request_which_ends_without_them() {
    let dir = tempfile::tempdir().unwrap();
    let (store, cache) = cache(dir.path(), 1 << 30, 0);
    let reader = |range| {
        let cache = cache.clone();
        tokio::spawn(async move { cache.read("a", LENGTH, range).await })
    };
    let readers = [reader(0..10), reader(7..MIB)];
    store.requested.notified().await;
    for reader in readers {
        reader.abort();
        assert!(reader.await.unwrap_err().is_cancelled());
    }
    store.answers.add_permits(1);
    stored(&cache, 0).await;
    store.is_away.store(true, Ordering::Relaxed);
    assert_reads(&cache, 0..5).await;
    let short = cache.read("a", LENGTH, 0..5).await.unwrap().try_into_mut().unwrap();
    assert!(short.capacity() < BLOCK_BYTES as usize, "a short read keeps {} bytes", short.capacity());
    assert_eq!(store.requests.lock().unwrap().as_slice(), std::slice::from_ref(&(0..4 * MIB)));
    cache.forget("a");
    assert_eq!(cache.counts().bytes, 0);
}

#[tokio::test]
async fn damaged_files_are_fetched_again() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("of an earlier process"), "bytes").unwrap();
    let (store, cache) = cache(dir.path(), 1 << 30, 9);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    let last = LENGTH / OLD_CHUNK_BYTES - 1;
    let range = LENGTH - 9..LENGTH;
    assert_reads(&cache, range.clone()).await;
    let mut damaged = bytes(LENGTH - OLD_CHUNK_BYTES..LENGTH);
    damaged[OLD_CHUNK_BYTES as usize - 3] ^= 1;
    fs::write(stored(&cache, last).await, damaged).unwrap();
    assert_reads(&cache, range.clone()).await;
    fs::write(stored(&cache, last).await, "short").unwrap();
    assert_reads(&cache, range.clone()).await;
    fs::remove_file(stored(&cache, last).await).unwrap();
    assert_reads(&cache, range).await;
    assert_eq!(store.requests.lock().unwrap().len(), 4);
}

#[tokio::test]
async fn a_reader_that_goes_straight_on_fetches_each_chunk_once() {
    let dir = tempfile::tempdir().unwrap();
    let (store, cache) = cache(dir.path(), 24 * MIB, 99);
    for start in 0..LENGTH / MIB {
        assert_reads(&cache, start * MIB..(start + 1) * MIB).await;
        // A reader that outruns a slow disk finds the cache full of unfinished writes, and may fetch a chunk again.
        stored(&cache, start * MIB / OLD_CHUNK_BYTES).await;
        assert!(cache.counts().bytes <= 24 * MIB);
    }
    assert_eq!(store.requests.lock().unwrap().len() as u64, LENGTH / OLD_CHUNK_BYTES);
    let counts = cache.counts();
    assert_eq!((counts.read_bytes, counts.fetched_bytes, counts.failures), (LENGTH, LENGTH, 0));
    // Several chunks in one read.
    assert_reads(&cache, MIB + 5..11 * MIB + 7).await;
    cache.clear();
    let files = || fs::read_dir(dir.path()).unwrap().count() as u64;
    // Some may still be written or deleted.
    until(|| (files() * OLD_CHUNK_BYTES == cache.counts().bytes).then_some(())).await;
}

#[tokio::test]
async fn a_store_that_fails_is_asked_again() {
    let dir = tempfile::tempdir().unwrap();
    let (store, cache) = cache(dir.path(), 1 << 30, 9);
    store.is_away.store(true, Ordering::Relaxed);
    let failed = cache.read("a", LENGTH, 0..5).await;
    assert_eq!(failed, Err(TierError::Failed("a is away".to_owned())));
    store.is_away.store(false, Ordering::Relaxed);
    assert_reads(&cache, 0..5).await;
    assert_eq!(cache.counts().failures, 1);
}

#[tokio::test]
async fn without_a_usable_directory_the_store_is_read_directly() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "not a directory").unwrap();
    let (store, cache) = cache(&file.join("tier"), 1 << 30, 9);
    assert_reads(&cache, 3..9).await;
    assert_reads(&cache, 3..9).await;
    assert_eq!(*store.requests.lock().unwrap(), [3..9, 3..9]);
}
