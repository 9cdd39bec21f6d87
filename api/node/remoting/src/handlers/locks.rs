//! Locked queues: a consumer that reads in order reads a queue only while it has the lock.
//!
//! The leader of a queue's broker group decides about its lock, and copies it to the other nodes. A node can miss a copy, so it asks
//! them for all locks after its start, and before its first grant as a leader: see [`super::learning`].

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker::connections::usage::{LimitedResource, Reservation, ResourceUsage};
use broker::limits::QUEUE_LOCKS_MAX;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{LOCK_TIME, LOCKS_RELEASED_MAX, LOCKS_TOLD_MAX};

/// Queues that a client wants to lock or to unlock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wish {
    /// The consumer group.
    pub group: String,
    /// The client.
    pub client_id: String,
    /// The name of its user. `None` from a node without access control, or of version 0.2.0.
    #[serde(default)]
    pub user: Option<String>,
    /// Its address, for which new locks count. Older versions send none.
    #[serde(default)]
    pub source: Option<IpAddr>,
    /// The number that the leader has given to the grant: a later grant has a higher one. Older versions send none.
    #[serde(default)]
    pub serial: Option<u64>,
    /// The queues: topic and number.
    pub queues: Vec<(String, u32)>,
}

/// Locks that a client has, for a node that may have missed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    /// The locks.
    pub locks: Wish,
    /// How long they last, in milliseconds.
    pub left_ms: u64,
}

/// The queues that are locked by a consumer group, a client, its user, the serial of the grant and the end of the locks.
type LocksByClient<'a> =
    BTreeMap<(&'a str, &'a str, Option<&'a str>, Option<u64>, Instant), Vec<(String, u32)>>;

struct Lock {
    client_id: String,
    user: Option<String>,
    serial: Option<u64>,
    until: Instant,
    place: Reservation,
}

impl Lock {
    /// Whether the client of a wish has it. Another user cannot renew or remove it by naming the same client id.
    fn is_of(&self, wish: &Wish) -> bool {
        let users = self.user.as_ref().zip(wish.user.as_ref());
        self.client_id == wish.client_id && users.is_none_or(|(one, other)| one == other)
    }
}

type Key = (String, String, u32);

/// The locks that this node knows, by consumer group, topic and queue.
pub struct Locks {
    // A mutex is enough: a client locks its queues every 20 s.
    locks: Mutex<HashMap<Key, Lock>>,
    /// The serial and the end of each queue's last released lock, which a node that missed the release still tells. Lock `locks` first.
    released: Mutex<HashMap<Key, (u64, Instant)>>,
    /// The highest serial that this node has seen.
    serial: AtomicU64,
    usage: Arc<ResourceUsage>,
}

impl Locks {
    /// No queue is locked yet.
    pub fn new(usage: Arc<ResourceUsage>) -> Locks {
        Locks { locks: Mutex::default(), released: Mutex::default(), serial: AtomicU64::new(0), usage }
    }

    /// The serial for a new grant. The clock puts it after the grants that this node has missed.
    pub fn next_serial(&self, now_ms: u64) -> u64 {
        self.serial.fetch_max(now_ms, Ordering::Relaxed);
        self.serial.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Locks those of the queues that no other client has, and returns them. A client renews its own locks.
    pub fn lock(&self, wish: &Wish, now: Instant) -> Vec<(String, u32)> {
        let mut locks = self.with_room_for(wish, now);
        let mut locked = Vec::new();
        for (topic, queue) in &wish.queues {
            let key = (wish.group.clone(), topic.clone(), *queue);
            let is_free = locks.get(&key).is_none_or(|lock| lock.until <= now || lock.is_of(wish));
            if is_free && self.put(&mut locks, key, wish, now + LOCK_TIME) {
                locked.push((topic.clone(), *queue));
            }
        }
        locked
    }

    /// Notes locks that the leader has given.
    pub fn copy(&self, given: &Wish, now: Instant) {
        let mut locks = self.with_room_for(given, now);
        for (topic, queue) in &given.queues {
            self.put(&mut locks, (given.group.clone(), topic.clone(), *queue), given, now + LOCK_TIME);
        }
    }

    /// All locks, for a node that may have missed some.
    pub fn given(&self, now: Instant) -> Vec<Given> {
        let locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        let mut given = LocksByClient::new();
        let valid = locks.iter().filter(|(_, lock)| lock.until > now);
        for ((group, topic, queue), lock) in valid.take(LOCKS_TOLD_MAX) {
            let of_client = given
                .entry((
                    group.as_str(),
                    lock.client_id.as_str(),
                    lock.user.as_deref(),
                    lock.serial,
                    lock.until,
                ))
                .or_default();
            of_client.push((topic.clone(), *queue));
        }
        let given = given.into_iter().map(|((group, client_id, user, serial, until), queues)| Given {
            locks: Wish {
                group: group.to_owned(),
                client_id: client_id.to_owned(),
                user: user.map(str::to_owned),
                source: None,
                serial,
                queues,
            },
            left_ms: (until - now).as_millis() as u64,
        });
        given.collect()
    }

    /// Notes the locks that another node knows. Those that were given last count, unless this node has seen their release.
    pub fn learn(&self, given: Vec<Given>, now: Instant) {
        for Given { locks: wish, left_ms } in given {
            let mut locks = self.with_room_for(&wish, now);
            let released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
            let until = now + Duration::from_millis(left_ms).min(LOCK_TIME);
            for (topic, queue) in &wish.queues {
                let key = (wish.group.clone(), topic.clone(), *queue);
                let is_released =
                    released.get(&key).zip(wish.serial).is_some_and(|((last, _), told)| told <= *last);
                let is_newer = locks.get(&key).is_none_or(|known| match known.serial.zip(wish.serial) {
                    Some((own, told)) => own < told,
                    None => known.until < until,
                });
                if is_newer && !is_released {
                    self.put(&mut locks, key, &wish, until);
                }
            }
        }
    }

    /// Removes the locks that the client has.
    pub fn unlock(&self, wish: &Wish, now: Instant) {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        let mut released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        released.retain(|_, (_, until)| *until > now);
        for (topic, queue) in &wish.queues {
            let key = (wish.group.clone(), topic.clone(), *queue);
            if locks.get(&key).is_some_and(|lock| lock.is_of(wish))
                && let Some(Lock { serial: Some(serial), until, .. }) = locks.remove(&key)
                && released.len() < LOCKS_RELEASED_MAX
            {
                released.insert(key, (serial, until));
            }
        }
    }

    /// The locks, without those that have ended if the wish might not fit otherwise.
    fn with_room_for(&self, wish: &Wish, now: Instant) -> MutexGuard<'_, HashMap<Key, Lock>> {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        if self.usage.held(LimitedResource::QueueLocks) + wish.queues.len() > QUEUE_LOCKS_MAX {
            locks.retain(|_, lock| lock.until > now);
        }
        locks
    }

    /// Gives a queue to the client of a wish. Returns whether that had room; a renewal always has.
    fn put(&self, locks: &mut HashMap<Key, Lock>, key: Key, wish: &Wish, until: Instant) -> bool {
        let renewed = locks.remove(&key).filter(|lock| lock.is_of(wish)).map(|lock| lock.place);
        let place = renewed.or_else(|| self.usage.take_for(wish.source, LimitedResource::QueueLocks, 1));
        let Some(place) = place else { return false };
        self.serial.fetch_max(wish.serial.unwrap_or(0), Ordering::Relaxed);
        let (client_id, user) = (wish.client_id.clone(), wish.user.clone());
        locks.insert(key, Lock { client_id, user, serial: wish.serial, until, place });
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use wire::edge_limits::EdgeLimits;

    use super::*;

    fn no_locks() -> Locks {
        Locks::new(ResourceUsage::new(&EdgeLimits::default()))
    }

    fn wish(client_id: &str, queues: &[u32]) -> Wish {
        let queues = queues.iter().map(|queue| ("orders".to_owned(), *queue)).collect();
        Wish {
            group: "g".to_owned(),
            client_id: client_id.to_owned(),
            user: None,
            source: None,
            serial: None,
            queues,
        }
    }

    #[tokio::test]
    async fn a_queue_has_one_client_at_a_time() {
        let (locks, start) = (no_locks(), Instant::now());
        assert_eq!(locks.lock(&wish("a", &[0, 1]), start).len(), 2);
        let later = start + Duration::from_secs(20);
        assert_eq!(locks.lock(&wish("b", &[1, 2]), later), [("orders".to_owned(), 2)]);
        assert_eq!(locks.lock(&wish("a", &[0]), later).len(), 1, "it renews its lock");
        locks.unlock(&wish("b", &[0]), later);
        assert!(
            locks.lock(&wish("b", &[0]), start + LOCK_TIME).is_empty(),
            "only its client unlocks a queue"
        );
        assert_eq!(locks.lock(&wish("b", &[1]), start + LOCK_TIME).len(), 1, "the lock was not renewed");
        locks.unlock(&wish("a", &[0]), later);
        assert_eq!(locks.lock(&wish("b", &[0]), start + LOCK_TIME).len(), 1);
    }

    #[tokio::test]
    async fn a_follower_at_the_limit_notes_renewals_and_forgets_ended_locks() {
        let start = Instant::now();
        for (queue, copied) in [(0, start + LOCK_TIME / 2), (1, start + LOCK_TIME)] {
            let next = no_locks();
            let _rest = next.usage.take_for(None, LimitedResource::QueueLocks, QUEUE_LOCKS_MAX - 1).unwrap();
            next.copy(&wish("a", &[0]), start);
            next.copy(&wish("a", &[queue]), copied);
            let other = Wish { source: Some([10, 0, 0, 2].into()), ..wish("b", &[queue]) };
            assert!(next.lock(&other, start + LOCK_TIME).is_empty(), "queue {queue}");
        }
    }

    #[tokio::test]
    async fn the_next_leader_knows_the_locks() {
        let (next, now) = (no_locks(), Instant::now());
        next.copy(&wish("a", &[0]), now);
        assert!(next.lock(&wish("b", &[0]), now).is_empty());
        assert_eq!(next.lock(&wish("a", &[0]), now).len(), 1);
    }

    #[tokio::test]
    async fn a_node_that_has_started_knows_the_locks() {
        let (old, started, now) = (no_locks(), no_locks(), Instant::now());
        old.lock(&wish("a", &[0, 1]), now);
        let later = now + Duration::from_secs(20);
        old.lock(&wish("b", &[2]), later);
        started.learn(old.given(later), later);
        assert_eq!(started.lock(&wish("b", &[0, 1, 2]), later), [("orders".to_owned(), 2)]);
        assert_eq!(
            started.lock(&wish("b", &[0, 1]), now + LOCK_TIME).len(),
            2,
            "they last no longer than before"
        );
        started.learn(old.given(later), later);
        assert!(started.lock(&wish("a", &[0]), later).is_empty(), "the newest lock counts");
        assert!(old.given(later + LOCK_TIME).is_empty());
    }

    #[tokio::test]
    async fn a_released_lock_is_not_learned_again_but_a_later_one_is() {
        let (next, other, now) = (no_locks(), no_locks(), Instant::now());
        let grant = |serial, queues| Wish { serial: Some(serial), ..wish("a", queues) };
        next.copy(&grant(2, &[0, 1]), now);
        next.unlock(&wish("a", &[0, 1]), now);
        other.copy(&grant(2, &[0]), now);
        other.copy(&grant(3, &[1]), now);
        next.learn(other.given(now), now);
        assert_eq!(next.lock(&wish("b", &[0, 1]), now), [("orders".to_owned(), 0)]);
        assert!(next.next_serial(0) > 3, "the clock of a leader can be behind");
    }

    #[tokio::test]
    async fn an_address_that_has_all_places_renews_its_locks_and_others_get_theirs() {
        let (locks, now) = (no_locks(), Instant::now());
        let from = |last: u8, queues| Wish {
            source: Some([10, 0, 0, last].into()),
            ..wish(&last.to_string(), queues)
        };
        let _rest = locks
            .usage
            .take_for(from(1, &[]).source, LimitedResource::QueueLocks, QUEUE_LOCKS_MAX - 1)
            .unwrap();
        for _ in 0..2 {
            assert_eq!(locks.lock(&from(1, &[0, 1]), now), [("orders".to_owned(), 0)]);
        }
        assert_eq!(locks.lock(&from(2, &[1]), now).len(), 1);
        assert_eq!(locks.lock(&from(1, &[2]), now + LOCK_TIME).len(), 1, "ended locks leave their places");
    }
}
