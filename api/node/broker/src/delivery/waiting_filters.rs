//! Tells a waiting receive that its filter is outdated. It would skip messages that the consumer group wants now.
//!
//! Each entry belongs to a running receive, so the limit of long polls bounds them.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use machine::hash::hash64;
use machine::request::Filter;
use tokio_util::sync::CancellationToken;

/// The hashes of a client id, a consumer group and a topic. A collision only ends a wait early.
type Key = [u64; 3];

/// The receives of one key. The token is cancelled only under the lock, as the entry leaves the map.
struct Entry {
    filter: Filter,
    outdated: CancellationToken,
    receives: usize,
}

/// The filters of the receives that wait at this node.
#[derive(Default)]
pub struct WaitingFilters(Mutex<HashMap<Key, Entry>>);

impl WaitingFilters {
    /// Notes a receive. It outdates the earlier receives of its client that have another filter.
    pub fn begin(&self, client_id: &str, group: &str, topic: &str, filter: &Filter) -> WaitingFilter<'_> {
        let key = [client_id, group, topic].map(hash);
        let new = || Entry { filter: filter.clone(), outdated: CancellationToken::new(), receives: 0 };
        let mut entries = self.lock();
        let entry = entries.entry(key).or_insert_with(new);
        if entry.filter != *filter {
            std::mem::replace(entry, new()).outdated.cancel();
        }
        entry.receives += 1;
        WaitingFilter { all: self, key, outdated: entry.outdated.clone() }
    }

    /// Outdates the receives of a consumer group that have other filters for these topics. Their clients may be gone without
    /// notice. A client that is still there asks again.
    pub fn subscribed(&self, group: &str, filters: &[(&str, Filter)]) {
        if filters.is_empty() {
            return;
        }
        let group = hash(group);
        let filters: HashMap<u64, &Filter> = filters.iter().map(|(topic, it)| (hash(topic), it)).collect();
        self.outdate(|[_, of_group, topic], filter| {
            of_group == group && filters.get(&topic).is_some_and(|new| *new != filter)
        });
    }

    /// Outdates all receives of a client.
    pub fn left(&self, client_id: &str) {
        let client = hash(client_id);
        self.outdate(|[of_client, ..], _| of_client == client);
    }

    fn outdate(&self, is_outdated: impl Fn(Key, &Filter) -> bool) {
        for (_, entry) in self.lock().extract_if(|key, entry| is_outdated(*key, &entry.filter)) {
            entry.outdated.cancel();
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn hash(name: &str) -> u64 {
    hash64(name.as_bytes())
}

/// The filter of one receive. It is noted until this is dropped.
pub struct WaitingFilter<'a> {
    all: &'a WaitingFilters,
    key: Key,
    outdated: CancellationToken,
}

impl WaitingFilter<'_> {
    /// Whether the receive must end.
    pub fn is_outdated(&self) -> bool {
        self.outdated.is_cancelled()
    }
}

impl Drop for WaitingFilter<'_> {
    fn drop(&mut self) {
        let mut entries = self.all.lock();
        // The entry with the key of an outdated receive belongs to later receives.
        if !self.is_outdated()
            && let Some(entry) = entries.get_mut(&self.key)
        {
            entry.receives -= 1;
            if entry.receives == 0 {
                entries.remove(&self.key);
            }
        }
    }
}

/// Resolves when `changed` does, or when the filter is outdated.
pub async fn outdated_or(waiting: Option<&WaitingFilter<'_>>, changed: impl Future<Output = ()>) {
    match waiting {
        Some(waiting) => waiting.outdated.run_until_cancelled(changed).await.unwrap_or_default(),
        None => changed.await,
    }
}
