//! Reports on the old messages of tiered topics, which are in an object store.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::limits::EDGE_ANSWER_WAIT;
use broker::reports::tier::TierReport;
use broker::{Administrator, Fault, remote};
use futures::future::join_all;
use machine::catalog::{Catalog, NodeInfo};
use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use machine::tier::{TierFault, TierGroup};
use proto::admin::{self, CompareTierRequest, CompareTierResponse, GetTierResponse};
use raft::node::{TierComparison, TierGaps};
use tokio::time::Instant;

use super::cluster::parse_group;
use crate::limits::{COMPARE_TIME_MAX, COMPARE_TIMEOUT, COMPARED_OBJECTS_MAX};

/// The state of all broker groups and nodes that answer. It never fails: it is needed most when something is wrong.
pub(super) async fn get(broker: &Administrator<'_>, deadline: Instant) -> GetTierResponse {
    let until = deadline.min(Instant::now() + EDGE_ANSWER_WAIT);
    let catalog = broker.node.catalog();
    let asked = catalog.groups.iter().map(|group| broker.node.tier().status(*group, until));
    let (answers, nodes) = tokio::join!(join_all(asked), remote::tier(broker, until));
    let tiered = catalog.topics.values().filter(|topic| topic.settings.is_tiered());
    let mut expected: BTreeSet<RaftGroupId> = tiered.flat_map(|topic| topic.groups()).collect();
    let place = broker.node.tier().place();
    if place.is_some() {
        // Dead letters keep objects after their topic is deleted, and only the broker group knows of them.
        let failed = catalog.groups.iter().zip(&answers).filter(|(_, answer)| answer.is_err());
        expected.extend(failed.map(|(group, _)| *group));
    }
    let groups: Vec<TierGroup> = answers.into_iter().flatten().flatten().collect();
    let silent = expected.iter().filter(|id| groups.iter().all(|it| it.group != **id));
    let silent_groups = silent.map(ToString::to_string).collect();
    let members = broker.node.cluster().members();
    GetTierResponse {
        silent_groups,
        place: place.unwrap_or_default(),
        groups: groups.into_iter().map(|group| wire_group(&catalog, group)).collect(),
        nodes: nodes.into_iter().map(|(id, report)| wire_node(&members, id, report)).collect(),
    }
}

fn wire_group(catalog: &Catalog, group: TierGroup) -> admin::TierGroup {
    // A topic that is being deleted has no name.
    let topics = group.topics.into_iter().filter_map(|it| {
        let topic = catalog.topic_by_id(it.topic)?.name.clone();
        Some(admin::TierTopic { topic, objects: it.objects, bytes: it.bytes, behind_bytes: it.behind_bytes })
    });
    admin::TierGroup {
        group: group.group.to_string(),
        node: group.node.0,
        objects: group.objects,
        bytes: group.bytes,
        ending: group.ending,
        behind_bytes: group.behind_bytes,
        waiting_since_unix_ms: group.waiting_since_ms.map(|ms| ms as i64),
        overdue_ms: group.overdue_ms,
        uploaded_unix_ms: group.uploaded_ms.map(|ms| ms as i64),
        fault: group.fault.map(wire_fault),
        unchecked: group.objects > 0 && group.audit.as_ref().is_some_and(|audit| audit.checked_ms.is_none()),
        checked_unix_ms: group.audit.as_ref().and_then(|audit| audit.checked_ms).map(|ms| ms as i64),
        unreadable: group.audit.and_then(|audit| audit.unreadable).map(wire_fault),
        topics: topics.collect(),
        shared_notice: group.shared_notice,
    }
}

fn wire_fault(fault: TierFault) -> admin::TierFault {
    admin::TierFault { since_unix_ms: fault.since_ms as i64, text: fault.text }
}

fn wire_node(members: &[NodeInfo], id: NodeId, report: TierReport) -> admin::TierNode {
    let known = members.iter().find(|node| node.id == id);
    admin::TierNode {
        node: id.0,
        name: known.map(|node| node.name.clone()).unwrap_or_default(),
        place: report.place.unwrap_or_default(),
        cache_bytes: report.cache_bytes,
        read_bytes: report.read_bytes,
        fetched_bytes: report.fetched_bytes,
        failures: report.failures,
    }
}

pub(super) async fn compare(
    broker: &Administrator<'_>,
    request: &CompareTierRequest,
) -> Result<CompareTierResponse, Fault> {
    let name = &request.group;
    let group = parse_group(name)?;
    if group == RaftGroupId::META || !broker.node.groups().contains(&group) {
        return Err(Fault::BadRequest(errors::broker_group_missing(name)));
    }
    let timeout = match request.timeout_ms {
        0 => COMPARE_TIMEOUT,
        timeout_ms => Duration::from_millis(timeout_ms).min(COMPARE_TIME_MAX),
    };
    let deadline = Instant::now() + timeout;
    match broker.node.tier().compare(group, deadline).await {
        Ok(found) => {
            let gaps = broker.node.tier().gaps(group, &found.missing, deadline).await;
            Ok(wire_comparison(found, gaps))
        }
        // It only reads, so nothing has an unknown outcome.
        Err(RequestError::Unknown { reason }) => {
            Err(Fault::TooManyRequests(errors::tier_not_compared(name, reason)))
        }
        Err(error) => Err(error.into()),
    }
}

fn wire_comparison(mut found: TierComparison, gaps: TierGaps) -> CompareTierResponse {
    let more = |count: usize| count.saturating_sub(COMPARED_OBJECTS_MAX) as u64;
    let (more_missing, more_unknown) = (more(found.missing.len()), more(found.unknown.len()));
    found.missing.truncate(COMPARED_OBJECTS_MAX);
    found.unknown.truncate(COMPARED_OBJECTS_MAX);
    let unknown = found.unknown.into_iter().map(|it| admin::StoredObject { name: it.name, bytes: it.bytes });
    let ranges = gaps.found.into_iter().map(|it| admin::TierGap {
        topic: it.topic,
        queue: it.queue,
        first: it.offsets.start,
        end: it.offsets.end,
        consumer_groups: it.consumers,
    });
    CompareTierResponse {
        intact: found.intact,
        missing: found.missing,
        unknown: unknown.collect(),
        more_missing,
        more_unknown,
        gaps: ranges.collect(),
        gaps_complete: gaps.is_complete,
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::{Topic, TopicType};
    use machine::names::TopicId;
    use machine::tier::TierTopic;
    use raft::node::StoredObject;

    use super::*;

    #[test]
    fn topics_have_names_and_times_their_unit() {
        let topic = |topic| TierTopic { topic: TopicId(topic), objects: 2, bytes: 30, behind_bytes: 4 };
        let group = TierGroup {
            group: RaftGroupId(3),
            node: NodeId(1),
            objects: 5,
            bytes: 60,
            ending: 1,
            behind_bytes: 7,
            waiting_since_ms: Some(8),
            overdue_ms: 9,
            uploaded_ms: None,
            fault: Some(TierFault { since_ms: 10, text: "the bucket is away".into() }),
            shared_notice: None,
            audit: None,
            topics: vec![topic(4), topic(6)],
        };
        let mut catalog = Catalog::default();
        let orders = Topic {
            id: TopicId(4),
            name: "orders".into(),
            kind: TopicType::Normal,
            queues: vec![RaftGroupId(3)],
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        };
        catalog.topics.insert("orders".into(), orders);
        let wire = wire_group(&catalog, group);
        assert_eq!((wire.group.as_str(), wire.node, wire.objects, wire.ending), ("g3", 1, 5, 1));
        assert_eq!((wire.waiting_since_unix_ms, wire.uploaded_unix_ms, wire.overdue_ms), (Some(8), None, 9));
        assert_eq!(wire.fault.map(|fault| fault.since_unix_ms), Some(10));
        let topics: Vec<_> = wire.topics.iter().map(|it| (it.topic.as_str(), it.bytes)).collect();
        assert_eq!(topics, [("orders", 30)], "the other one is being deleted");
    }

    #[test]
    fn a_long_list_of_objects_is_cut_and_counted() {
        let object = |number: usize| StoredObject { name: format!("a/g1/{number:020}"), bytes: 1 };
        let found = TierComparison {
            intact: 7,
            missing: vec!["a/g1/1".into()],
            unknown: (0..COMPARED_OBJECTS_MAX + 2).map(object).collect(),
        };
        let wire = wire_comparison(found, TierGaps::default());
        assert_eq!((wire.intact, wire.missing.len(), wire.more_missing), (7, 1, 0));
        assert_eq!((wire.unknown.len(), wire.more_unknown), (COMPARED_OBJECTS_MAX, 2));
    }
}
