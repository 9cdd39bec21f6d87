//! Deletes what an interrupted deletion has left in a broker group: rows of topics and consumer groups that `meta` has
//! deleted.
//!
//! The leader searches for them after each change of the catalog, a bounded number at a time. It also does so now and then,
//! because a node with an old catalog can still write. It deletes the delayed messages of every deleted topic, too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use machine::InUse;
use machine::command::{encode_deletion, encode_drop_timers};
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use store::tables::queues::deleted::Deleted;
use store::tables::waiting::timer::TimerKey;
use tokio::time::Instant;

use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{LEFTOVER_IDS_AT_ONCE, LEFTOVERS_DELETED_AT_ONCE};
use crate::routing::submit::done;

/// How often the leader checks whether to search. Most deletions are complete before the next check.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Time between two searches if the catalog does not change.
const SEARCH_EVERY: Duration = Duration::from_secs(600);
/// Timeout for the proposed commands.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);

/// Deletes leftovers in the broker group until the node stops.
pub(crate) async fn keep_deleting(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, LOOK_EVERY, search_on, || ()).await;
}

/// A search through the topics and subscriptions of a broker group, in steps.
#[derive(Default)]
struct Search {
    /// The version of the catalog when it started, and that time. `None`: another search must follow.
    started: Option<(u64, Instant)>,
    /// Where the next step continues. `None`: the search is complete.
    reached: Option<InUse>,
}

async fn search_on(duties: &Duties, group: &Group, search: &mut Search) {
    drop_timers(duties, group).await;
    let Some(meta) = duties.router.groups.get(RaftGroupId::META) else { return };
    if search.reached.is_none() {
        let version = duties.router.catalog.latest().version;
        if search.started.is_some_and(|(seen, at)| seen == version && at.elapsed() < SEARCH_EVERY) {
            return;
        }
        search.started = Some((version, Instant::now()));
    }
    let from = search.reached;
    let (ids, reached) = group.replica().broker().ids_in_use(from, LEFTOVER_IDS_AT_ONCE);
    search.reached = reached;
    let deleted = meta.replica().deleted_among(ids);
    let topics = deleted.topics.iter().map(|topic| Deleted::Topic(topic.0));
    let consumers = deleted.consumers.iter().map(|consumer| Deleted::Consumer(consumer.0));
    let level = duties.router.catalog.latest().feature_level;
    let gone = topics.chain(consumers).take(LEFTOVERS_DELETED_AT_ONCE);
    let commands: Vec<Bytes> = gone.map(|gone| encode_deletion(gone, level)).collect();
    if commands.is_empty() {
        return;
    }
    // There may be more of them in this part, and a command may fail.
    *search = Search { started: None, reached: from };
    // Ids are never reused, so no later entry revokes a deletion. But only a quorum shows that this `meta` is the cluster's.
    if let Err(error) = duties.requests.catalog_for_deletion().await {
        tracing::warn!(group = %group.id, %error, "cannot complete interrupted deletions yet");
        return;
    }
    let deletions = commands.len();
    let results = duties.router.submit_all(group.id, commands, Instant::now() + DECISION_WAIT_MAX).await;
    match results.into_iter().find_map(|result| result.and_then(done).err()) {
        None => tracing::info!(group = %group.id, deletions, "interrupted deletions completed"),
        Some(error) => {
            tracing::warn!(group = %group.id, %error, "cannot complete interrupted deletions yet")
        }
    }
}

/// Deletes the delayed messages of topics that this broker group has deleted.
async fn drop_timers(duties: &Duties, group: &Group) {
    let mut next = duties.router.knows(FeatureLevel::OWNERS).then(TimerKey::default);
    while let Some(from) = next {
        // A read error is reported elsewhere, by tasks that need the row.
        let (keys, reached) = group.replica().broker().leftover_timers(from).unwrap_or_default();
        next = reached;
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        if keys.is_empty() {
            tokio::task::yield_now().await;
        } else if let Err(error) =
            duties.router.submit_done(group.id, encode_drop_timers(&keys), deadline).await
        {
            tracing::warn!(group = %group.id, %error, "cannot delete the delayed messages of a deleted topic yet");
            return;
        }
    }
}
