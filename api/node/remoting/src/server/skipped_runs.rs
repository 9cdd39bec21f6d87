//! The messages that the pulls of a lite pull consumer have skipped since its last wanted message.
//!
//! Such a client repeats the offset after its last wanted message as its commit, however far it has pulled. The skipped messages would
//! count as backlog for ever. So a commit within a run of skipped messages stands for the end of that run.
//!
//! A run has no wanted message, and ends where its client pulls. Only that client's own commit uses it: a pull alone moves no cursor.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker::delivery::filter::Expression;
use machine::catalog::Topic;
use machine::query::PulledPlaces;
use tokio::sync::Notify;

use super::pulled_topics::{Key, Origin};
use crate::limits::PULLED_QUEUES_MAX;

/// A pull that has begun.
pub struct BegunPull {
    key: u64,
    origin: Origin,
    filter: u64,
    offset: u64,
    /// Messages between a commit and the run, which this connection has not pulled. Search them for a wanted one.
    pub gap: Option<Range<u64>>,
    /// Notifies of a new gap, which the next pull searches.
    pub new_gap: Arc<Notify>,
}

/// The part of a queue that a connection knows to be skipped.
#[derive(Debug)]
struct Run {
    origin: Origin,
    /// The hash of the latest pull's filter.
    filter: u64,
    skipped: Range<u64>,
    /// The last known message before the run that the client wants. No commit up to here is extended.
    wanted: Option<u64>,
    /// The latest commit if it is before the run, and the offset up to which no wanted message follows it.
    searched: Option<Range<u64>>,
    new_gap: Arc<Notify>,
}

impl Run {
    fn at(origin: Origin, filter: u64, offset: u64) -> Run {
        Run { origin, filter, skipped: offset..offset, wanted: None, searched: None, new_gap: Arc::default() }
    }

    fn gap(&self) -> Option<Range<u64>> {
        self.searched.as_ref().map(|searched| searched.end..self.skipped.start)
    }

    /// `last`: the last message of the answer; `next`: where the client continues.
    fn note_answer(&mut self, offset: u64, last: Option<u64>, next: u64) {
        match last {
            Some(last) => {
                self.skipped = last + 1..next;
                self.wanted = Some(last);
                self.searched = None;
            }
            None if offset == self.skipped.end => self.skipped.end = next,
            None => {}
        }
    }

    fn extend(&mut self, commit: u64) -> u64 {
        let is_before_gap = commit < self.skipped.start && self.wanted.is_none_or(|wanted| wanted < commit);
        if !is_before_gap {
            self.searched = None;
        } else if self.searched.as_ref().is_none_or(|searched| searched.start != commit) {
            self.searched = Some(commit..commit);
            self.new_gap.notify_one();
        }
        if self.skipped.contains(&commit) { self.skipped.end } else { commit }
    }

    /// Returns the offset for which the latest commit stands, if the gap has turned out to be a part of the run.
    fn note_search(&mut self, gap: &Range<u64>, found: Search) -> Option<u64> {
        if self.gap().as_ref() != Some(gap) {
            return None;
        }
        let commit = self.searched.take()?.start;
        match found {
            Search::Wanted(offset) => self.wanted = Some(offset),
            Search::SkippedTo(next) if next < gap.end => self.searched = Some(commit..next),
            Search::SkippedTo(_) => {
                self.skipped.start = commit;
                return Some(self.skipped.end);
            }
            // The next commit begins a new search.
            Search::Failed => {}
        }
        None
    }
}

/// The result of a search in a gap.
#[derive(Clone, Copy, Debug)]
pub enum Search {
    /// The filter wants the message at this offset.
    Wanted(u64),
    /// The filter wants no message before this offset.
    SkippedTo(u64),
    /// The queue could not be read.
    Failed,
}

/// The runs of one connection, by the hash of their [`Key`].
// A mutex is enough: only the requests of one connection lock it, and never across an await.
#[derive(Debug, Default)]
pub struct SkippedRuns(Mutex<HashMap<u64, Run>>);

impl SkippedRuns {
    /// Notes that a pull begins. Unless it continues the run of its queue, it begins a new one. `None` if there are too many.
    pub fn begin(&self, key: Key<'_>, topic: &Topic, filter: &Expression, offset: u64) -> Option<BegunPull> {
        let mut runs = self.lock();
        let origin = Origin::of(topic, key);
        let key = runs.hasher().hash_one(key);
        let filter = runs.hasher().hash_one((filter.is_sql, &filter.text));
        if runs.len() >= PULLED_QUEUES_MAX && !runs.contains_key(&key) {
            return None;
        }
        let run = runs.entry(key).or_insert_with(|| Run::at(origin, filter, offset));
        if run.origin != origin || run.skipped.end != offset {
            *run = Run::at(origin, filter, offset);
        }
        run.filter = filter;
        // This pull knows every earlier gap, so an earlier notice must not end it.
        run.new_gap = Arc::default();
        Some(BegunPull { key, origin, filter, offset, gap: run.gap(), new_gap: run.new_gap.clone() })
    }

    /// Notes the answer to a pull, before the client gets it.
    pub fn note_answer(&self, pull: &BegunPull, found: &PulledPlaces) {
        let last = found.places.last().map(|place| place.offset);
        self.with_run(pull, |run| run.note_answer(pull.offset, last, found.next));
    }

    /// Notes the result of a search in the gap of a pull. If the latest commit now stands for a later offset, calls `commit` with
    /// that offset, before any later commit of the client.
    pub fn note_search(&self, pull: &BegunPull, found: Search, commit: impl FnOnce(u64)) {
        self.with_run(pull, |run| {
            if let Some(offset) = pull.gap.as_ref().and_then(|gap| run.note_search(gap, found)) {
                commit(offset);
            }
        });
    }

    /// Calls `commit` with the offset for which a commit of the client stands, and returns the result.
    pub fn extend<T>(
        &self,
        key: Key<'_>,
        topic: Option<&Topic>,
        offset: u64,
        commit: impl FnOnce(u64) -> T,
    ) -> T {
        let mut runs = self.lock();
        let origin = topic.map(|topic| Origin::of(topic, key));
        let key = runs.hasher().hash_one(key);
        let run = runs.get_mut(&key).filter(|run| Some(run.origin) == origin);
        commit(run.map_or(offset, |run| run.extend(offset)))
    }

    /// Forgets the run of a queue. A client that begins to read the queue again may have another filter.
    pub fn forget(&self, key: Key<'_>) {
        let mut runs = self.lock();
        let key = runs.hasher().hash_one(key);
        runs.remove(&key);
    }

    /// Changes the run of a pull, unless a pull with another filter or of another topic has followed.
    fn with_run(&self, pull: &BegunPull, change: impl FnOnce(&mut Run)) {
        let mut runs = self.lock();
        if let Some(run) =
            runs.get_mut(&pull.key).filter(|run| run.origin == pull.origin && run.filter == pull.filter)
        {
            change(run);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Run>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
