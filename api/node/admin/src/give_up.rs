//! Gives up a lost broker group, and lists what is lost with it.

use broker::{Administrator, Fault};
use machine::catalog::{Catalog, DEAD_LETTERS_PREFIX, Topic};
use machine::names::{NodeId, RaftGroupId};
use proto::admin::{GiveUpBrokerGroupRequest, GiveUpBrokerGroupResponse, LostQueues, SurvivingReplica};
use tokio::time::Instant;

use crate::cluster::parse_group;
use crate::subscriptions::{extend, soon};

pub(super) async fn give_up(
    broker: &Administrator<'_>,
    request: GiveUpBrokerGroupRequest,
    deadline: Instant,
) -> Result<GiveUpBrokerGroupResponse, Fault> {
    let group = parse_group(&request.group)?;
    let (cluster, catalog) = (broker.node.cluster(), broker.node.catalog());
    let mut answer = losses(&catalog, group);
    if !request.dry_run {
        answer.successor = cluster.give_up_group(group, deadline).await?.to_string();
        restore_cursors(broker, &answer.topics, soon(deadline)).await;
    } else if let Some(successor) = catalog.successor_of(group) {
        answer.successor = successor.to_string();
    } else {
        let remains = cluster.remains(group, deadline).await?;
        let wire = |(node, last_index): (NodeId, u64)| SurvivingReplica { node: node.0, last_index };
        answer.survivors = remains.survivors.into_iter().map(wire).collect();
        answer.moved = remains.moved.into_iter().map(wire).collect();
        answer.silent_nodes = remains.silent.iter().map(|node| node.0).collect();
        answer.raises_feature_level = remains.raises_level.map_or(0, |level| level.0);
    }
    Ok(answer)
}

/// The catalog keeps the jobs for the subscribers anyway, but a cursor counts for the backlog at once.
async fn restore_cursors(broker: &Administrator<'_>, lost: &[LostQueues], deadline: Instant) {
    let catalog = broker.node.catalog();
    for topic in lost.iter().filter_map(|lost| catalog.topics.get(&lost.topic)) {
        if let Err(error) = extend(broker, topic, deadline).await {
            tracing::debug!(topic = topic.name, %error, "the backlog of new queues counts their subscribers a moment later");
        }
    }
}

/// What the catalog knows of the contents of a broker group. Only the group itself knew how many messages it had.
fn losses(catalog: &Catalog, group: RaftGroupId) -> GiveUpBrokerGroupResponse {
    let mut answer = GiveUpBrokerGroupResponse::default();
    for topic in catalog.topics.values().filter(|topic| topic.queues.contains(&group)) {
        match topic.name.strip_prefix(DEAD_LETTERS_PREFIX) {
            Some(consumer) => answer.dead_letters.push(consumer.to_owned()),
            None => answer.topics.push(lost_queues(catalog, topic, group)),
        }
    }
    if !answer.topics.is_empty() {
        answer.consumer_groups = catalog.consumers.keys().cloned().collect();
    }
    if let Some(cluster) = catalog.cluster_id.filter(|_| answer.topics.iter().any(|topic| topic.tiered)) {
        answer.packs = format!("{cluster}/{group}/");
    }
    answer
}

fn lost_queues(catalog: &Catalog, topic: &Topic, group: RaftGroupId) -> LostQueues {
    LostQueues {
        topic: topic.name.clone(),
        queues: topic.queues_of(group).map(|queue| queue.number).collect(),
        all_queues: topic.queues.len() as u32,
        tiered: topic.settings.is_tiered(),
        compacted: topic.settings.is_compacted(),
        work_queue: topic.settings.keeps_unacknowledged(),
        mirror: catalog.mirror_of(topic).map(|mirror| mirror.link.name.clone()).unwrap_or_default(),
    }
}
