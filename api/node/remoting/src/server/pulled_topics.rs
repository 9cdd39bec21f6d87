//! The topic to which the offsets of a client belong.
//!
//! Requests name a topic, and a client keeps its offsets when that topic is deleted and created again. An offset of one topic must
//! not move a cursor of another. So a connection remembers the id of the topic that it has pulled from.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard, PoisonError};

use machine::names::TopicId;

use crate::limits::PULLED_QUEUES_MAX;

/// A consumer group in a queue: the names of group and topic, and the queue's number.
pub type Key<'a> = (&'a str, &'a str, u32);

#[derive(Clone, Copy, Debug)]
struct PulledTopic {
    id: TopicId,
    /// A later topic with this name, and the offset in it at which the client must continue.
    moved_to: Option<(TopicId, u64)>,
}

impl PulledTopic {
    fn owns(self, topic: TopicId, offset: u64) -> bool {
        self.id == topic || self.moved_to == Some((topic, offset))
    }
}

/// The topics of the pulls on one connection, by the hash of their [`Key`].
// A mutex is enough: only the requests of one connection lock it, and never across an await.
#[derive(Debug, Default)]
pub struct PulledTopics(Mutex<HashMap<u64, PulledTopic>>);

impl PulledTopics {
    /// Whether an offset of the client can be one of `topic`, which has the name now. `None`: no topic has it.
    pub fn is_current(&self, key: Key<'_>, topic: Option<TopicId>, offset: u64) -> bool {
        let (pulled, hash) = self.lock(key);
        pulled.get(&hash).is_none_or(|it| topic.is_some_and(|topic| it.owns(topic, offset)))
    }

    /// Notes that the client's offsets belong to this topic from now on.
    pub fn note(&self, key: Key<'_>, id: TopicId) {
        let (mut pulled, hash) = self.lock(key);
        if pulled.len() < PULLED_QUEUES_MAX || pulled.contains_key(&hash) {
            pulled.insert(hash, PulledTopic { id, moved_to: None });
        }
    }

    /// Notes that the client must continue at an offset of a later topic.
    pub fn note_move(&self, key: Key<'_>, topic: TopicId, offset: u64) {
        let (mut pulled, hash) = self.lock(key);
        if let Some(earlier) = pulled.get_mut(&hash) {
            earlier.moved_to = Some((topic, offset));
        }
    }

    fn lock(&self, key: Key<'_>) -> (MutexGuard<'_, HashMap<u64, PulledTopic>>, u64) {
        let pulled = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let hash = pulled.hasher().hash_one(key);
        (pulled, hash)
    }
}
