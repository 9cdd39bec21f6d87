//! Describes the packs of a broker group, for reports.

use machine::PackHead;
use machine::names::{NodeId, RaftGroupId};
use machine::tier::{PackObject, TierGroup, TierTopic};
use store::position::LogPosition;
use store::tables::packs::PackState;

use crate::group::Group;
use crate::tier::reader::object_name;

/// The packs of a broker group, without the state of the uploads. `None` if there are neither packs nor tiered topics.
pub(crate) fn packs_of(group: &Group, node: NodeId) -> Option<TierGroup> {
    let end = group.store.log().pointers().next_position;
    let replica = group.replica();
    let machine = replica.broker();
    let behind = |covered: LogPosition| end.0.saturating_sub(covered.0);
    let topics = machine.tiered_topics().iter().map(|(topic, it)| TierTopic {
        topic: *topic,
        objects: it.objects,
        bytes: it.bytes,
        behind_bytes: behind(it.covered),
    });
    let topics: Vec<TierTopic> = topics.collect();
    let (objects, bytes) = machine.stored_packs();
    let ending = machine.other_packs().iter().filter(|pack| pack.state.has_ended()).count() as u64;
    let behind_bytes = topics.iter().map(|topic| topic.behind_bytes).max().unwrap_or(0);
    (!topics.is_empty() || objects + ending > 0).then_some(TierGroup {
        group: group.id,
        node,
        objects,
        bytes,
        ending,
        behind_bytes,
        waiting_since_ms: None,
        overdue_ms: 0,
        uploaded_ms: None,
        fault: None,
        shared_notice: None,
        audit: None,
        topics,
    })
}

/// A pack and the name of its object.
pub(crate) fn pack_object(group: RaftGroupId, pack: &PackHead) -> PackObject {
    PackObject {
        number: pack.number,
        name: object_name(pack.cluster, group, pack.number),
        bytes: pack.length,
        is_stored: pack.state == PackState::Stored,
    }
}
