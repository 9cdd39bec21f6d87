//! Reads records from packs.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use machine::PackHead;
use machine::names::{ClusterId, RaftGroupId};
use machine::tier::TierGroup;
use store::pack::{PackError, PackFooter, PackIndex, PackedRecord};
use store::position::LogPosition;
use tokio::sync::Semaphore;

use crate::group::Group;
use crate::group::snapshot::pace::Pace;
use crate::limits::{
    OLD_READING_KIB_MAX, PACK_INDEX_RECORDS_MAX, PACK_INDEXES_AT_ONCE, PACK_READ_BYTES, PACK_READS_AT_ONCE,
    PACKS_AT_ONCE,
};
use crate::platform;
use crate::tier::audits::Audits;
use crate::tier::cache::{ChunkCache, delete_leftovers};
use crate::tier::options::TierOptions;
use crate::tier::store::TierError;

/// The directory of the cache, in the data directory.
const CACHE_DIR: &str = "tier";

/// The name of a pack's object. It is never used for another one.
pub(crate) fn object_name(cluster: ClusterId, group: RaftGroupId, number: u64) -> String {
    format!("{}{number:020}", object_prefix(cluster, group))
}

/// The start of the names of all objects of a broker group.
pub(crate) fn object_prefix(cluster: ClusterId, group: RaftGroupId) -> String {
    format!("{cluster}/{group}/")
}

/// This node's access to the object store.
pub(crate) struct TierReader {
    pub(crate) options: TierOptions,
    pub(crate) cache: Arc<ChunkCache>,
    pub(crate) audits: Audits,
    /// Limits the memory of records that are being read, in KiB.
    reading: Semaphore,
    /// Limits the memory of indexes that are being read.
    indexing: Semaphore,
    /// Limits the packs that are being written.
    pub(crate) packing: Semaphore,
    /// The rate limit for uploads.
    pub(crate) pace: Pace,
    // Mutexes, because the tasks of all broker groups share them. Never locked across an await.
    indexes: Mutex<Indexes>,
    reports: Mutex<BTreeMap<RaftGroupId, TierGroup>>,
}

/// The indexes of packs that were read last.
#[derive(Default)]
struct Indexes {
    known: BTreeMap<(RaftGroupId, String), Arc<PackIndex>>,
    order: VecDeque<(RaftGroupId, String)>,
    records: usize,
}

impl Indexes {
    fn put(&mut self, key: (RaftGroupId, String), index: Arc<PackIndex>) {
        if self.known.contains_key(&key) {
            return;
        }
        self.records += index.len();
        self.known.insert(key.clone(), index);
        self.order.push_back(key);
        while self.records > PACK_INDEX_RECORDS_MAX && self.order.len() > 1 {
            let Some(oldest) = self.order.pop_front() else { break };
            let gone = self.known.remove(&oldest);
            self.records -= gone.map_or(0, |index| index.len());
        }
    }
}

/// A record and its object.
struct Located {
    object: Arc<Object>,
    record: PackedRecord,
}

struct Object {
    name: String,
    length: u64,
    index: Arc<PackIndex>,
}

/// Neighbouring records of an object that are read together. It does not keep the index in memory: the records of one request
/// can be in many packs.
struct Joined {
    name: String,
    length: u64,
    records: Vec<PackedRecord>,
}

impl Joined {
    /// Adds a record that follows the last one in the same object, if there is room.
    fn add(&mut self, located: &Located) -> bool {
        let (Some(first), Some(last)) = (self.records.first(), self.records.last()) else { return false };
        let end = located.record.range().end;
        let fits = last.range().end == located.record.at && end - first.at <= PACK_READ_BYTES;
        let is_next = fits && self.name == located.object.name;
        if is_next {
            self.records.push(located.record);
        }
        is_next
    }
}

impl TierReader {
    /// The access that is configured. A node without one deletes the cache of an earlier start: nothing else frees its space.
    pub(crate) fn configured(tier: Option<TierOptions>, data: &Path) -> Option<Arc<TierReader>> {
        if tier.is_none() {
            // Most nodes have no such directory.
            let _ = delete_leftovers(&*platform::disk(), &data.join(CACHE_DIR));
        }
        Some(Arc::new(TierReader::new(tier?, data)))
    }

    fn new(options: TierOptions, data: &Path) -> TierReader {
        TierReader {
            cache: ChunkCache::new(data.join(CACHE_DIR), &options),
            reading: Semaphore::new(OLD_READING_KIB_MAX as usize),
            indexing: Semaphore::new(PACK_INDEXES_AT_ONCE),
            packing: Semaphore::new(PACKS_AT_ONCE),
            pace: Pace::new(options.upload_bytes_per_s),
            audits: Audits::default(),
            indexes: Mutex::default(),
            reports: Mutex::default(),
            options,
        }
    }

    /// Reads records that the log does not have any longer, in the order of `places`.
    pub(crate) async fn read(
        &self,
        group: &Group,
        places: &[(LogPosition, u32)],
    ) -> Result<Vec<Bytes>, TierError> {
        let mut records = Vec::with_capacity(places.len());
        while records.len() < places.len() {
            let some = self.read_first(group, &places[records.len()..]).await?;
            records.extend(some);
        }
        Ok(records)
    }

    /// As [`TierReader::read`], up to the first record that cannot be read. Fails only if that is the first one.
    pub(crate) async fn read_first(
        &self,
        group: &Group,
        places: &[(LogPosition, u32)],
    ) -> Result<Vec<Bytes>, TierError> {
        let bytes: u64 = places.iter().map(|(_, length)| u64::from(*length)).sum();
        let kib = u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX).min(OLD_READING_KIB_MAX);
        let room = self.reading.acquire_many(kib).await;
        let _room = room.map_err(|_| TierError::Failed(errors::node_stops().to_string()))?;
        let mut joined: Vec<Joined> = Vec::new();
        let mut last: Option<Located> = None;
        for (position, length) in places {
            let located = match last.take().and_then(|last| last.object.find(*position, *length)) {
                Some(located) => located,
                None => match self.locate(group, *position, *length).await {
                    Ok(located) => located,
                    Err(error) if joined.is_empty() => return Err(error),
                    Err(_) => break,
                },
            };
            if !joined.last_mut().is_some_and(|joined| joined.add(&located)) {
                let (name, length) = (located.object.name.clone(), located.object.length);
                joined.push(Joined { name, length, records: vec![located.record] });
            }
            last = Some(located);
        }
        let mut records = Vec::with_capacity(places.len());
        for some in joined.chunks(PACK_READS_AT_ONCE) {
            let reads: Vec<_> = some.iter().map(|joined| self.read_joined(joined)).collect();
            for (read, joined) in futures::future::join_all(reads).await.into_iter().zip(some) {
                let read = match read {
                    Err(error) if records.is_empty() => return Err(error),
                    read => read.unwrap_or_default(),
                };
                let is_short = read.len() < joined.records.len();
                records.extend(read);
                if is_short {
                    return Ok(records);
                }
            }
        }
        Ok(records)
    }

    /// Whether a pack has a record. Reads only indexes. Returns the number of the pack.
    pub(crate) async fn pack_with(
        &self,
        group: &Group,
        position: LogPosition,
        length: u32,
    ) -> Result<Option<u64>, TierError> {
        let packs = group.replica().broker().packs_at(position);
        for pack in packs {
            if self.object(group.id, &pack).await?.index.find(position, length).is_some() {
                return Ok(Some(pack.number));
            }
        }
        Ok(None)
    }

    async fn locate(&self, group: &Group, position: LogPosition, length: u32) -> Result<Located, TierError> {
        let packs = group.replica().broker().packs_at(position);
        for pack in packs {
            if let Some(located) = self.object(group.id, &pack).await?.find(position, length) {
                return Ok(located);
            }
        }
        // Retention has deleted or relocated it a moment ago.
        Err(TierError::Missing(format!("with the record at {position} of {}", group.id)))
    }

    async fn object(&self, group: RaftGroupId, pack: &PackHead) -> Result<Arc<Object>, TierError> {
        let name = object_name(pack.cluster, group, pack.number);
        let key = (group, name.clone());
        let known = self.known_index(&key);
        let index = match known {
            Some(index) => index,
            None => self.new_index(key, pack.length).await?,
        };
        Ok(Arc::new(Object { name, length: pack.length, index }))
    }

    fn known_index(&self, key: &(RaftGroupId, String)) -> Option<Arc<PackIndex>> {
        self.indexes().known.get(key).cloned()
    }

    /// Reads an index, unless another reader has done so while this one waited.
    async fn new_index(&self, key: (RaftGroupId, String), length: u64) -> Result<Arc<PackIndex>, TierError> {
        let room = self.indexing.acquire().await;
        let _room = room.map_err(|_| TierError::Failed(errors::node_stops().to_string()))?;
        if let Some(index) = self.known_index(&key) {
            return Ok(index);
        }
        let index = Arc::new(self.read_index(&key.1, length).await?);
        self.indexes().put(key, index.clone());
        Ok(index)
    }

    async fn read_index(&self, name: &str, length: u64) -> Result<PackIndex, TierError> {
        let damaged = |part: Range<u64>, error: PackError| {
            self.cache.forget_damaged(name, part);
            TierError::Failed(format!("object {name}: {error}"))
        };
        let end = PackFooter::range(length).map_err(|error| damaged(0..length, error))?;
        let footer = self.cache.read(name, length, end.clone()).await?;
        let footer = PackFooter::read(&footer, length).map_err(|error| damaged(end, error))?;
        let index = self.cache.read(name, length, footer.index_range()).await?;
        // It sorts up to half a million records.
        let read = platform::spawn_blocking(move || PackIndex::read(&index, &footer)).await;
        let read = read.map_err(|error| TierError::Failed(format!("object {name}: {error}")))?;
        read.map_err(|error| damaged(footer.index_range(), error))
    }

    /// Reads the records before the first damaged one. Fails if there are none.
    async fn read_joined(&self, joined: &Joined) -> Result<Vec<Bytes>, TierError> {
        let Joined { name, length, records } = joined;
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(Vec::new()) };
        let from = first.at;
        let bytes = self.cache.read(name, *length, from..last.range().end).await?;
        let mut found = Vec::with_capacity(records.len());
        for record in records {
            let range = record.range();
            let part = (range.start - from) as usize..(range.end - from) as usize;
            match bytes.get(part.clone()).filter(|part| record.is_intact(part)) {
                Some(_) => found.push(bytes.slice(part)),
                None => {
                    let why = format!("object {name}: the record at byte {} is damaged", range.start);
                    self.cache.forget_damaged(name, range);
                    return if found.is_empty() { Err(TierError::Failed(why)) } else { Ok(found) };
                }
            }
        }
        Ok(found)
    }

    fn indexes(&self) -> MutexGuard<'_, Indexes> {
        self.indexes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reports(&self) -> MutexGuard<'_, BTreeMap<RaftGroupId, TierGroup>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the state of a broker group that this node leads; `None` if it does not.
    pub(crate) fn report(&self, group: RaftGroupId, report: Option<TierGroup>) {
        match report {
            Some(report) => self.reports().insert(group, report),
            None => self.reports().remove(&group),
        };
    }

    /// The last report of a broker group that this node leads.
    pub(crate) fn report_of(&self, group: RaftGroupId) -> Option<TierGroup> {
        self.reports().get(&group).cloned()
    }

    /// All of them.
    pub(crate) fn all_reports(&self) -> Vec<TierGroup> {
        let reports: Vec<TierGroup> = self.reports().values().cloned().collect();
        reports.into_iter().map(|report| self.with_audit(report)).collect()
    }

    /// Adds whether the objects can be read.
    pub(crate) fn with_audit(&self, report: TierGroup) -> TierGroup {
        TierGroup { audit: Some(self.audits.result(report.group)), ..report }
    }
}

impl Object {
    fn find(self: &Arc<Object>, position: LogPosition, length: u32) -> Option<Located> {
        let record = *self.index.find(position, length)?;
        Some(Located { object: self.clone(), record })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures::future::BoxFuture;
    use store::pack::PackBuilder;
    use store::tables::packs::PackState;

    use super::*;
    use crate::tier::store::{StoredObject, TierStore};

    /// A store in which every object has the same bytes.
    #[derive(Debug)]
    struct Same {
        object: Bytes,
        /// Number of next answers in which the first record is damaged.
        damages: AtomicU32,
    }

    impl TierStore for Same {
        fn get_range<'a>(&'a self, _: &'a str, range: Range<u64>) -> BoxFuture<'a, Result<Bytes, TierError>> {
            let mut bytes = self.object[range.start as usize..range.end as usize].to_vec();
            let left = self.damages.load(Ordering::Relaxed);
            if left > 0 {
                self.damages.store(left - 1, Ordering::Relaxed);
                bytes[8] ^= 1;
            }
            Box::pin(async move { Ok(bytes.into()) })
        }

        fn put<'a>(&'a self, _: &'a str, _: Bytes) -> BoxFuture<'a, Result<(), TierError>> {
            unreachable!("a reader only reads")
        }

        fn delete<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), TierError>> {
            unreachable!("a reader only reads")
        }

        fn list<'a>(
            &'a self,
            _: &'a str,
            _: Option<&'a str>,
            _: usize,
        ) -> BoxFuture<'a, Result<Vec<StoredObject>, TierError>> {
            unreachable!("a reader only reads")
        }
    }

    /// A reader, and a pack with one record.
    fn reader(dir: &Path, damages: u32) -> (TierReader, PackHead) {
        let mut builder = PackBuilder::default();
        builder.add((1, 0), LogPosition(7), b"record");
        let object = Bytes::from(builder.finish());
        let pack = PackHead {
            number: 1,
            state: PackState::Stored,
            cluster: ClusterId(10),
            from: LogPosition(0),
            to: LogPosition(100),
            length: object.len() as u64,
            changed_ms: 0,
        };
        let store = Same { object, damages: AtomicU32::new(damages) };
        (TierReader::new(TierOptions::new(Arc::new(store), "memory".to_owned()), dir), pack)
    }

    #[tokio::test]
    async fn many_readers_of_a_pack_have_few_copies_of_its_index() {
        let dir = tempfile::tempdir().unwrap();
        let (reader, pack) = reader(dir.path(), 0);
        let reads = (0..10 * PACK_INDEXES_AT_ONCE).map(|_| reader.object(RaftGroupId(1), &pack));
        let objects = futures::future::try_join_all(reads).await.unwrap();
        assert!(objects.iter().all(|object| object.find(LogPosition(7), 6).is_some()));
        let mut indexes: Vec<_> = objects.iter().map(|object| Arc::as_ptr(&object.index)).collect();
        indexes.sort_unstable();
        indexes.dedup();
        assert!(indexes.len() <= PACK_INDEXES_AT_ONCE, "{} copies", indexes.len());
    }

    #[tokio::test]
    async fn a_record_that_came_damaged_is_fetched_again_once() {
        for (damages, is_sound) in [(1, true), (2, false)] {
            let dir = tempfile::tempdir().unwrap();
            let (reader, pack) = reader(dir.path(), damages);
            let object = reader.object(RaftGroupId(1), &pack).await.unwrap();
            let record = object.find(LogPosition(7), 6).unwrap().record;
            let joined = Joined { name: object.name.clone(), length: object.length, records: vec![record] };
            let damage = reader.read_joined(&joined).await.unwrap_err().to_string();
            assert!(damage.contains("the record at byte 8 is damaged"), "{damage}");
            // If it is damaged again, the object itself probably is.
            for _ in 0..2 {
                let read = reader.read_joined(&joined).await;
                assert_eq!(read.ok(), is_sound.then(|| vec![Bytes::from_static(b"record")]));
            }
        }
    }

    #[test]
    fn a_node_without_a_place_deletes_its_old_cache() {
        let dir = tempfile::tempdir().unwrap();
        assert!(TierReader::configured(None, dir.path()).is_none());
        let cache = dir.path().join(CACHE_DIR);
        std::fs::create_dir(&cache).unwrap();
        std::fs::write(cache.join("00000000000000000001"), "old").unwrap();
        assert!(TierReader::configured(None, dir.path()).is_none());
        assert_eq!(std::fs::read_dir(&cache).unwrap().count(), 0);
    }

    #[test]
    fn names_sort_like_numbers() {
        let name = |number| object_name(ClusterId(10), RaftGroupId(1), number);
        assert_eq!(name(42), "0000000000000000000000000000000a/g1/00000000000000000042");
        assert!(name(9) < name(10) && name(10) < name(u64::MAX));
    }
}
