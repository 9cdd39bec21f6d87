//! Locked queues: a consumer that reads in order reads a queue only while it has the lock.
//!
//! The leader of a queue's broker group decides about its lock, and copies it to the other nodes. A node that has started asks them
//! for all locks. So the next leader knows them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::limits::{LOCK_TIME, LOCKS_MAX, LOCKS_TOLD_MAX};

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
    /// The queues: topic and number.
    pub queues: Vec<(String, u32)>,
}

/// Locks that a client has, for a node that has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    /// The locks.
    pub locks: Wish,
    /// How long they last, in milliseconds.
    pub left_ms: u64,
}

/// The queues that are locked by a consumer group, a client, its user and the end of the locks.
type LocksByClient<'a> = BTreeMap<(&'a str, &'a str, Option<&'a str>, Instant), Vec<(String, u32)>>;

struct Lock {
    client_id: String,
    user: Option<String>,
    until: Instant,
}

impl Lock {
    fn new(wish: &Wish, until: Instant) -> Lock {
        Lock { client_id: wish.client_id.clone(), user: wish.user.clone(), until }
    }

    /// Whether the client of a wish has it. Another user cannot renew or remove it by naming the same client id.
    fn is_of(&self, wish: &Wish) -> bool {
        let users = self.user.as_ref().zip(wish.user.as_ref());
        self.client_id == wish.client_id && users.is_none_or(|(one, other)| one == other)
    }
}

type Key = (String, String, u32);

/// The locks that this node knows, by consumer group, topic and queue.
#[derive(Default)]
pub struct Locks {
    // A mutex is enough: a client locks its queues every 20 s.
    locks: Mutex<HashMap<Key, Lock>>,
}

impl Locks {
    /// Locks those of the queues that no other client has, and returns them. A client renews its own locks.
    pub fn lock(&self, wish: &Wish, now: Instant) -> Vec<(String, u32)> {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        make_room(&mut locks, wish, now);
        let mut locked = Vec::new();
        for (topic, queue) in &wish.queues {
            let key = (wish.group.clone(), topic.clone(), *queue);
            let is_free = locks.get(&key).is_none_or(|lock| lock.until <= now || lock.is_of(wish));
            if is_free && put(&mut locks, key, Lock::new(wish, now + LOCK_TIME)) {
                locked.push((topic.clone(), *queue));
            }
        }
        locked
    }

    /// Notes locks that the leader has given.
    pub fn copy(&self, given: &Wish, now: Instant) {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        make_room(&mut locks, given, now);
        for (topic, queue) in &given.queues {
            put(&mut locks, (given.group.clone(), topic.clone(), *queue), Lock::new(given, now + LOCK_TIME));
        }
    }

    /// All locks, for a node that has started.
    pub fn given(&self, now: Instant) -> Vec<Given> {
        let locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        let mut given = LocksByClient::new();
        let valid = locks.iter().filter(|(_, lock)| lock.until > now);
        for ((group, topic, queue), lock) in valid.take(LOCKS_TOLD_MAX) {
            let of_client = given
                .entry((group.as_str(), lock.client_id.as_str(), lock.user.as_deref(), lock.until))
                .or_default();
            of_client.push((topic.clone(), *queue));
        }
        let given = given.into_iter().map(|((group, client_id, user, until), queues)| Given {
            locks: Wish {
                group: group.to_owned(),
                client_id: client_id.to_owned(),
                user: user.map(str::to_owned),
                queues,
            },
            left_ms: (until - now).as_millis() as u64,
        });
        given.collect()
    }

    /// Notes the locks that another node knows. Those that were given last count.
    pub fn learn(&self, given: Vec<Given>, now: Instant) {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        for Given { locks: wish, left_ms } in given {
            let until = now + Duration::from_millis(left_ms).min(LOCK_TIME);
            make_room(&mut locks, &wish, now);
            for (topic, queue) in &wish.queues {
                let key = (wish.group.clone(), topic.clone(), *queue);
                if locks.get(&key).is_none_or(|known| known.until < until) {
                    put(&mut locks, key, Lock::new(&wish, until));
                }
            }
        }
    }

    /// Removes the locks that the client has.
    pub fn unlock(&self, wish: &Wish) {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        for (topic, queue) in &wish.queues {
            let key = (wish.group.clone(), topic.clone(), *queue);
            if locks.get(&key).is_some_and(|lock| lock.is_of(wish)) {
                locks.remove(&key);
            }
        }
    }
}

/// Forgets the locks that have ended, if those of `wish` might not fit otherwise.
fn make_room(locks: &mut HashMap<Key, Lock>, wish: &Wish, now: Instant) {
    if locks.len() + wish.queues.len() > LOCKS_MAX {
        locks.retain(|_, lock| lock.until > now);
    }
}

/// Returns false at the limit. A known queue needs no room, so its lock is always renewed.
fn put(locks: &mut HashMap<Key, Lock>, key: Key, lock: Lock) -> bool {
    let has_room = locks.len() < LOCKS_MAX || locks.contains_key(&key);
    if has_room && locks.insert(key, lock).is_none() && locks.len() == LOCKS_MAX {
        tracing::warn!(limit = LOCKS_MAX, "too many locked queues: orderly consumers get no further ones");
    }
    has_room
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn wish(client_id: &str, queues: &[u32]) -> Wish {
        let queues = queues.iter().map(|queue| ("orders".to_owned(), *queue)).collect();
        Wish { group: "g".to_owned(), client_id: client_id.to_owned(), user: None, queues }
    }

    #[tokio::test]
    async fn a_queue_has_one_client_at_a_time() {
        let (locks, start) = (Locks::default(), Instant::now());
        assert_eq!(locks.lock(&wish("a", &[0, 1]), start).len(), 2);
        let later = start + Duration::from_secs(20);
        assert_eq!(locks.lock(&wish("b", &[1, 2]), later), [("orders".to_owned(), 2)]);
        assert_eq!(locks.lock(&wish("a", &[0]), later).len(), 1, "it renews its lock");
        locks.unlock(&wish("b", &[0]));
        assert!(
            locks.lock(&wish("b", &[0]), start + LOCK_TIME).is_empty(),
            "only its client unlocks a queue"
        );
        assert_eq!(locks.lock(&wish("b", &[1]), start + LOCK_TIME).len(), 1, "the lock was not renewed");
        locks.unlock(&wish("a", &[0]));
        assert_eq!(locks.lock(&wish("b", &[0]), start + LOCK_TIME).len(), 1);
    }

    #[tokio::test]
    async fn a_lock_above_the_limit_is_refused() {
        let (locks, now) = (Locks::default(), Instant::now());
        let all = Vec::from_iter(0..=LOCKS_MAX as u32);
        assert_eq!(locks.lock(&wish("a", &all), now).len(), LOCKS_MAX);
        assert_eq!(locks.lock(&wish("a", &[0]), now).len(), 1, "a renewal needs no room");
        assert_eq!(locks.lock(&wish("b", &all[LOCKS_MAX..]), now + LOCK_TIME).len(), 1);
    }

    #[tokio::test]
    async fn a_follower_at_the_limit_notes_renewals_and_forgets_ended_locks() {
        let (all, start) = (Vec::from_iter(0..LOCKS_MAX as u32), Instant::now());
        for (queue, copied) in [(0, start + LOCK_TIME / 2), (u32::MAX, start + LOCK_TIME)] {
            let next = Locks::default();
            next.copy(&wish("a", &all), start);
            next.copy(&wish("a", &[queue]), copied);
            assert!(next.lock(&wish("b", &[queue]), start + LOCK_TIME).is_empty(), "queue {queue}");
        }
    }

    #[tokio::test]
    async fn the_next_leader_knows_the_locks() {
        let (next, now) = (Locks::default(), Instant::now());
        next.copy(&wish("a", &[0]), now);
        assert!(next.lock(&wish("b", &[0]), now).is_empty());
        assert_eq!(next.lock(&wish("a", &[0]), now).len(), 1);
    }

    #[tokio::test]
    async fn a_node_that_has_started_knows_the_locks() {
        let (old, started, now) = (Locks::default(), Locks::default(), Instant::now());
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
}
