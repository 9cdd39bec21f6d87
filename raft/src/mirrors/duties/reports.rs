//! The state of the mirrors, as far as this node works for them. In memory only: a new leader finds it out again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use machine::names::{QueueKey, RaftGroupId, TopicId};
use serde::{Deserialize, Serialize};

use super::source::MirrorClient;
use crate::limits::{MIRROR_NODE_BYTES, MIRROR_READ_BYTES};

/// What the leader of `meta` found at the source of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// The name of the source.
    pub source: String,
    /// Why the source cannot be read, if so.
    pub error: Option<String>,
    /// Topics that match and are not copied, each with the reason.
    pub refused: Vec<(String, String)>,
    /// See [`super::source::SourceFacts`].
    pub waiting: Option<u64>,
    /// For each copy, by name, how many messages of the source it lacked.
    pub behind: BTreeMap<String, u64>,
    /// The end at the source of each queue that lacked messages. Only this node's promotions need it, so it is not sent.
    #[serde(skip)]
    pub ends: BTreeMap<QueueKey, u64>,
    /// When the source said all this, in milliseconds since 1970.
    pub read_ms: Option<u64>,
}

/// How far the queues of a copy are, as the leaders of their broker groups know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// Messages that the source has and the copy lacks; `None` if the source has not answered yet.
    pub behind: Option<u64>,
    /// How long the oldest of them has been waiting, in milliseconds.
    pub behind_ms: u64,
    /// When the source said so, in milliseconds since 1970.
    pub read_ms: Option<u64>,
    /// Messages that the source deleted before they were copied, since these leaders work for the mirror.
    pub missed: u64,
    /// Why nothing is copied, if so.
    pub error: Option<String>,
}

impl CopyReport {
    /// Adds other queues of the copy.
    pub fn add(&mut self, other: &CopyReport) {
        self.behind = self.behind.zip(other.behind).map(|(one, other)| one.saturating_add(other));
        self.behind_ms = self.behind_ms.max(other.behind_ms);
        self.read_ms = self.read_ms.zip(other.read_ms).map(|(one, other)| one.min(other));
        self.missed = self.missed.saturating_add(other.missed);
        if self.error.is_none() {
            self.error.clone_from(&other.error);
        }
    }
}

/// The reports of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorReports {
    /// By the name of the mirror. Only the leader of `meta` has them.
    pub links: BTreeMap<String, LinkReport>,
    /// For each mirror, each broker group that this node leads, and each copy.
    pub copies: Vec<(String, RaftGroupId, TopicId, CopyReport)>,
}

type Copies = BTreeMap<(String, RaftGroupId), BTreeMap<TopicId, CopyReport>>;

/// The mirrors of a node: how it reads their sources, and how far it is.
#[derive(Default)]
pub(crate) struct MirrorState {
    client: OnceLock<Arc<dyn MirrorClient>>,
    // Mutexes, because several tasks report. Never locked across an await.
    links: Mutex<BTreeMap<String, LinkReport>>,
    copies: Mutex<Copies>,
    cursor_errors: Mutex<BTreeMap<(String, RaftGroupId), String>>,
}

impl MirrorState {
    /// Sets how to read other clusters. Only the first call has an effect.
    pub(crate) fn set_client(&self, client: Arc<dyn MirrorClient>) {
        let _ = self.client.set(client);
    }

    /// How to read other clusters; `None` in programs without clients, such as tests.
    pub(crate) fn client(&self) -> Option<&Arc<dyn MirrorClient>> {
        self.client.get()
    }

    pub(crate) fn reports(&self) -> MirrorReports {
        let copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        let cursor_errors = self.cursor_errors.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let each = copies.iter().flat_map(|(key, topics)| {
            let of_cursors = cursor_errors.get(key);
            topics.iter().map(move |(topic, report)| {
                let error = report.error.as_ref().or(of_cursors).cloned();
                (key.0.clone(), key.1, *topic, CopyReport { error, ..report.clone() })
            })
        });
        let copies = each.collect();
        MirrorReports { links: self.links.lock().unwrap_or_else(PoisonError::into_inner).clone(), copies }
    }

    /// Changes the report on a mirror's source.
    pub(super) fn link(&self, mirror: &str, change: impl FnOnce(&mut LinkReport)) {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        change(links.entry(mirror.to_owned()).or_default());
    }

    /// Deletes the reports on the sources of mirrors that this node does not look at.
    pub(super) fn keep_links(&self, looks_at: impl Fn(&str) -> bool) {
        self.links.lock().unwrap_or_else(PoisonError::into_inner).retain(|mirror, _| looks_at(mirror));
    }

    /// Sets the reports on the copies of a mirror in a broker group.
    pub(super) fn set_copies(
        &self,
        mirror: &str,
        group: RaftGroupId,
        reports: BTreeMap<TopicId, CopyReport>,
    ) {
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        copies.insert((mirror.to_owned(), group), reports);
    }

    /// Notes why the cursors in a broker group were not copied; `None` if they were.
    pub(super) fn set_cursor_error(&self, mirror: &str, group: RaftGroupId, error: Option<String>) {
        let mut errors = self.cursor_errors.lock().unwrap_or_else(PoisonError::into_inner);
        match error {
            Some(error) => errors.insert((mirror.to_owned(), group), error),
            None => errors.remove(&(mirror.to_owned(), group)),
        };
    }

    /// Maximum bytes of records in the next read of a broker group. All reads of this node share a limit.
    pub(super) fn read_bytes(&self) -> u64 {
        let copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        let readers = copies.values().filter(|topics| !topics.is_empty()).count().max(1);
        (MIRROR_NODE_BYTES / readers as u64).min(MIRROR_READ_BYTES)
    }

    /// Deletes them: this node does not work for the mirror there.
    pub(super) fn forget_copies(&self, mirror: &str, group: RaftGroupId) {
        self.set_cursor_error(mirror, group, None);
        self.copies.lock().unwrap_or_else(PoisonError::into_inner).remove(&(mirror.to_owned(), group));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_as_far_as_its_last_queue() {
        let queue = |behind, behind_ms, read_ms| CopyReport {
            behind: Some(behind),
            behind_ms,
            read_ms: Some(read_ms),
            ..CopyReport::default()
        };
        let mut copy = queue(3, 10, 700);
        copy.add(&queue(4, 5, 600));
        assert_eq!(copy, queue(7, 10, 600));
        copy.add(&CopyReport { error: Some("lost".into()), ..CopyReport::default() });
        assert_eq!((copy.behind, copy.read_ms, copy.error.as_deref()), (None, None, Some("lost")));
    }

    #[test]
    fn all_reads_of_a_node_share_a_limit() {
        let state = MirrorState::default();
        assert_eq!(state.read_bytes(), MIRROR_READ_BYTES);
        for group in 0..64 {
            let copies = BTreeMap::from([(TopicId(1), CopyReport::default())]);
            state.set_copies("dr", RaftGroupId(group), copies);
        }
        assert_eq!(state.read_bytes(), MIRROR_NODE_BYTES / 64);
    }

    #[test]
    fn a_copy_fails_while_its_cursors_are_not_copied() {
        let (state, group) = (MirrorState::default(), RaftGroupId(1));
        for error in [Some("denied".to_owned()), None] {
            state.set_cursor_error("dr", group, error.clone());
            state.set_copies("dr", group, BTreeMap::from([(TopicId(1), CopyReport::default())]));
            assert_eq!(state.reports().copies[0].3.error, error);
        }
    }
}
