//! Deletes idle lite topics. The leader of a broker group looks for them, a bounded number at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use machine::command::encode_expire_lite;
use machine::names::TopicId;
use machine::outcome::Outcome;
use tokio::time::Instant;

use crate::clock;
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{LITE_LOOKS_A_TICK, LITE_LOOKS_AT_ONCE};

/// How often the leader checks some of them.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout for a proposed command.
const DECISION_WAIT_MAX: Duration = Duration::from_secs(10);

/// Deletes the broker group's idle lite topics until the node stops.
pub(crate) async fn keep_expiring(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, LOOK_EVERY, expire, || ()).await;
}

async fn expire(duties: &Duties, group: &Group, looked_to: &mut Option<(TopicId, u64)>) {
    for _ in 0..LITE_LOOKS_A_TICK / LITE_LOOKS_AT_ONCE {
        *looked_to = look(duties, group, *looked_to).await;
        if looked_to.is_none() {
            break;
        }
    }
}

/// Checks some lite topics after `after`, and proposes to delete the idle ones. Returns the last one checked.
async fn look(duties: &Duties, group: &Group, after: Option<(TopicId, u64)>) -> Option<(TopicId, u64)> {
    let (catalog, now_ms) = (duties.router.catalog.latest(), clock::sure_ms());
    let idle_ms: BTreeMap<TopicId, u64> = catalog
        .topics
        .values()
        .map(|topic| (topic.id, topic.settings.lite_idle_ms.unwrap_or_default()))
        .collect();
    let look = {
        let replica = group.replica();
        let idle_of = |topic| idle_ms.get(&topic).copied();
        replica.broker().idle_lite_topics(after, LITE_LOOKS_AT_ONCE, idle_of, now_ms)
    };
    let mut by_topic: BTreeMap<TopicId, Vec<u64>> = BTreeMap::new();
    for (topic, name_hash) in look.idle {
        by_topic.entry(topic).or_default().push(name_hash);
    }
    for (topic, name_hashes) in by_topic {
        let Some(known) = catalog.topic_by_id(topic) else { continue };
        // The state machine decides by the log time of the command. So the command follows its confirmation at once, or never.
        let deadline = Instant::now() + DECISION_WAIT_MAX;
        match duties.requests.catalog_for_deletion().await {
            Ok(confirmed) if confirmed.allows(known, now_ms) && Instant::now() < deadline => {}
            Ok(_) => continue,
            Err(error) => {
                tracing::warn!(group = %group.id, %error, "idle lite topics are kept until meta confirms their settings");
                return None;
            }
        }
        let command = encode_expire_lite(topic, idle_ms[&topic], &name_hashes);
        match duties.router.submit(group.id, command, deadline).await {
            Ok(Outcome::LiteGone { lite_topics, unread }) => {
                tracing::info!(topic = known.name, lite_topics, unacked = unread, "idle lite topics deleted");
                duties.reports.count_skipped(unread);
            }
            Ok(other) => tracing::debug!(?topic, ?other, "idle lite topics not deleted"),
            Err(error) => tracing::warn!(group = %group.id, %error, "cannot delete idle lite topics"),
        }
    }
    look.looked_to
}
