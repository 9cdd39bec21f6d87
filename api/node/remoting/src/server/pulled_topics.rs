//! The topic to which the offsets of a client belong.
//!
//! A queue starts at offset 0 again when its topic is deleted and created again, or after `cluster give-up` of its broker group. A client
//! keeps its offsets through both, and they must not move a cursor of the new queue. So a connection remembers the [`Origin`] of
//! each queue that it has pulled from.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard, PoisonError};

use machine::catalog::Topic;
use machine::names::{RaftGroupId, TopicId};

use crate::limits::PULLED_QUEUES_MAX;

/// A consumer group in a queue: the names of group and topic, and the queue's number.
pub type Key<'a> = (&'a str, &'a str, u32);

/// The topic and the broker group of a queue. Offsets of different origins name different messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin(TopicId, Option<RaftGroupId>);

impl Origin {
    pub(super) fn of(topic: &Topic, (_, _, queue): Key<'_>) -> Origin {
        Origin(topic.id, topic.queues.get(queue as usize).copied())
    }
}

#[derive(Clone, Copy, Debug)]
struct PulledTopic {
    origin: Origin,
    /// A later origin of the queue, and the offset in it at which the client must continue.
    moved_to: Option<(Origin, u64)>,
}

impl PulledTopic {
    fn owns(self, origin: Origin, offset: u64) -> bool {
        self.origin == origin || self.moved_to == Some((origin, offset))
    }
}

/// The topics of the pulls on one connection, by the hash of their [`Key`].
// A mutex is enough: only the requests of one connection lock it, and never across an await.
#[derive(Debug, Default)]
pub struct PulledTopics(Mutex<HashMap<u64, PulledTopic>>);

impl PulledTopics {
    /// Whether an offset of the client can be one of `topic`, which has the name now. `None`: no topic has it.
    pub fn is_current(&self, key: Key<'_>, topic: Option<&Topic>, offset: u64) -> bool {
        let (pulled, hash) = self.lock(key);
        pulled.get(&hash).is_none_or(|it| topic.is_some_and(|topic| it.owns(Origin::of(topic, key), offset)))
    }

    /// Notes that the client's offsets belong to this topic from now on.
    pub fn note(&self, key: Key<'_>, topic: &Topic) {
        let (mut pulled, hash) = self.lock(key);
        if pulled.len() < PULLED_QUEUES_MAX || pulled.contains_key(&hash) {
            pulled.insert(hash, PulledTopic { origin: Origin::of(topic, key), moved_to: None });
        }
    }

    /// Notes that the client must continue at an offset of a later origin.
    pub fn note_move(&self, key: Key<'_>, topic: &Topic, offset: u64) {
        let (mut pulled, hash) = self.lock(key);
        if let Some(earlier) = pulled.get_mut(&hash) {
            earlier.moved_to = Some((Origin::of(topic, key), offset));
        }
    }

    fn lock(&self, key: Key<'_>) -> (MutexGuard<'_, HashMap<u64, PulledTopic>>, u64) {
        let pulled = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let hash = pulled.hasher().hash_one(key);
        (pulled, hash)
    }
}
