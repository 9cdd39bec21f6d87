//! Opens the topics that an interrupted change to or from lite has left closed in a broker group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use machine::names::TopicId;
use tokio::time::Instant;

use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;

/// How often the leader looks at the fences.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A change has this time to finish. An election takes less.
const CLOSED_MAX: Duration = Duration::from_secs(10);
/// Timeout for opening a topic.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);

/// The fences that stop messages, by topic and revision, each with the time when the leader first saw it.
type Seen = BTreeMap<(TopicId, u64), Instant>;

/// Opens topics in the broker group until the node stops.
pub(crate) async fn keep_opening(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, LOOK_EVERY, open_overdue, || ()).await;
}

async fn open_overdue(duties: &Duties, group: &Group, seen: &mut Seen) {
    let catalog = duties.router.catalog.latest();
    let fences = group.replica().broker().fenced_topics(&catalog);
    let since = |fence| seen.get(&fence).copied().unwrap_or_else(Instant::now);
    *seen = fences.into_iter().map(|fence| (fence, since(fence))).collect();
    let overdue: Vec<_> =
        seen.iter().filter(|(_, since)| since.elapsed() >= CLOSED_MAX).map(|(fence, _)| *fence).collect();
    for fence in overdue {
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        let topic = fence.0.0;
        match duties.requests.topics().open_fences(fence, vec![group.id], deadline).await {
            Ok(()) => {
                tracing::info!(group = %group.id, topic, "topic opened after an interrupted change of its type")
            }
            Err(error) => {
                tracing::warn!(group = %group.id, topic, %error, "a topic stays closed after an interrupted change of its type")
            }
        }
    }
}
