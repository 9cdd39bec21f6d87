//! Deletes what an interrupted deletion has left in a broker group: rows of topics and consumer groups that `meta` has
//! deleted.
//!
//! The leader searches for them after each change of the catalog, a bounded number at a time. It also does so now and then,
//! because a delayed message of a deleted topic can become visible much later.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use machine::InUse;
use machine::command::{encode_delete_consumer, encode_delete_topic};
use machine::names::RaftGroupId;
use machine::outcome::Outcome;
use tokio::time::Instant;

use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{LEFTOVER_IDS_AT_ONCE, LEFTOVERS_DELETED_AT_ONCE};
use crate::node::{NodeInner, unexpected};
use crate::routing::route::Leader;

/// How often the leader checks whether to search. Most deletions are complete before the next check.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Time between two searches if the catalog does not change.
const SEARCH_EVERY: Duration = Duration::from_secs(600);
/// Timeout for the proposed commands.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);

/// Deletes leftovers in the broker group until the node stops.
pub(crate) async fn keep_deleting(node: Arc<NodeInner>, group: Group) {
    let mut ticks = node.ticks(LOOK_EVERY);
    let mut search = Search::default();
    while ticks.next().await {
        if !matches!(node.leader(group.id), Leader::Here) || !group.serves(node.id) {
            search = Search::default();
            continue;
        }
        if node.unless_stopped(search.step(&node, &group)).await.is_none() {
            return;
        }
    }
}

/// A search through the topics and subscriptions of a broker group, in steps.
#[derive(Default)]
struct Search {
    /// The version of the catalog when it started, and that time. `None`: another search must follow.
    started: Option<(u64, Instant)>,
    /// Where the next step continues. `None`: the search is complete.
    reached: Option<InUse>,
}

impl Search {
    async fn step(&mut self, node: &NodeInner, group: &Group) {
        let Some(meta) = node.groups.get(RaftGroupId::META) else { return };
        if self.reached.is_none() {
            let version = node.catalog.latest().version;
            if self.started.is_some_and(|(seen, at)| seen == version && at.elapsed() < SEARCH_EVERY) {
                return;
            }
            self.started = Some((version, Instant::now()));
        }
        let from = self.reached;
        let (ids, reached) = group.replica().broker().ids_in_use(from, LEFTOVER_IDS_AT_ONCE);
        self.reached = reached;
        let deleted = meta.replica().deleted_among(ids);
        let topics = deleted.topics.iter().map(|topic| encode_delete_topic(*topic));
        let consumers = deleted.consumers.iter().map(|consumer| encode_delete_consumer(*consumer));
        let commands: Vec<Bytes> = topics.chain(consumers).take(LEFTOVERS_DELETED_AT_ONCE).collect();
        if commands.is_empty() {
            return;
        }
        // There may be more of them in this part, and a command may fail.
        *self = Search { started: None, reached: from };
        // Ids are never reused, so no later entry revokes a deletion. But only a quorum shows that this `meta` is the cluster's.
        if let Err(error) = node.catalog_for_deletion().await {
            tracing::warn!(group = %group.id, %error, "cannot complete interrupted deletions yet");
            return;
        }
        let deletions = commands.len();
        let results = node.submit_all(group.id, commands, Instant::now() + DECISION_WAIT_MAX).await;
        let failed = results.into_iter().find_map(|result| match result {
            Ok(Outcome::Done) => None,
            Ok(other) => Some(unexpected(other)),
            Err(error) => Some(error),
        });
        match failed {
            None => tracing::info!(group = %group.id, deletions, "interrupted deletions completed"),
            Some(error) => {
                tracing::warn!(group = %group.id, %error, "cannot complete interrupted deletions yet")
            }
        }
    }
}
