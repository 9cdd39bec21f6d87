//! Changes mirrors, and reads the cursors that another cluster's mirror copies.

use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::limits::UNACKED_MAX;
use machine::mirrors::{Copied, CopyState, Mirror};
use machine::names::{ConsumerGroupId, QueueKey};
use machine::outcome::Outcome;
use machine::query::CursorPlace;
use machine::request::RequestError;
use machine::{MetaAction, MirrorAction};
use tokio::time::Instant;

use crate::group::Group;
use crate::limits::{MIRROR_UNACKED_AT_ONCE, MIRROR_UNACKED_CUT};
use crate::requests::Requests;
use crate::routing::submit::unexpected;

impl Requests {
    /// Changes a mirror. Returns when the change applies on this node.
    pub(crate) async fn change_mirror(
        &self,
        action: MirrorAction,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.router.needs(FeatureLevel::MIRRORS)?;
        match self.router.change(MetaAction::Mirror(action.clone()), deadline).await? {
            Outcome::Done | Outcome::Topic(_) => {}
            other => return Err(unexpected(other)),
        }
        // A timeout is no error: the change is made, and another change may have replaced it already.
        self.router.until_catalog(deadline, |catalog| is_done(&action, catalog)).await;
        Ok(())
    }
}

/// Answers [`machine::query::Query::Cursors`]. With fewer than [`MIRROR_UNACKED_AT_ONCE`] listed messages in all, no cursor is cut.
pub(crate) fn cursor_places(
    group: &Group,
    queues: &[QueueKey],
    consumers: &[ConsumerGroupId],
) -> Vec<CursorPlace> {
    let replica = group.replica();
    let machine = replica.broker();
    let mut places = Vec::new();
    let mut listed = 0;
    for queue in queues {
        for consumer in consumers {
            let max = if listed < MIRROR_UNACKED_AT_ONCE { UNACKED_MAX } else { MIRROR_UNACKED_CUT };
            let Some(place) = machine.cursor_place(*consumer, *queue, max) else { continue };
            listed += place.listed();
            places.push(place);
        }
    }
    places
}

/// Whether a catalog shows the effect of an action.
fn is_done(action: &MirrorAction, catalog: &Catalog) -> bool {
    let mirror = |name: &str| catalog.mirrors.get(name);
    let is_promoted = |mirror: &Mirror, topic: &Option<String>| {
        let mut copies = mirror.copies.iter().filter(|(name, _)| topic.as_ref().is_none_or(|it| it == *name));
        copies.all(|(_, copy)| copy.state != CopyState::Copying)
    };
    match action {
        MirrorAction::Create(new) => mirror(&new.name).is_some(),
        MirrorAction::Update(new) => mirror(&new.name).is_none_or(|mirror| mirror.link == *new),
        MirrorAction::Pause { name, paused } => mirror(name).is_none_or(|mirror| mirror.paused == *paused),
        MirrorAction::Delete { name } => mirror(name).is_none(),
        MirrorAction::Copy { mirror: name, original } => {
            mirror(name).is_none_or(|mirror| mirror.copies.contains_key(&original.name))
        }
        MirrorAction::CopyGroup { group, .. } => catalog.consumers.contains_key(&group.name),
        MirrorAction::Forget { name, copies } => {
            mirror(name).is_none_or(|mirror| mirror.copies.values().all(|copy| !copies.contains(&copy.topic)))
        }
        MirrorAction::Promote { name, topic, .. } => {
            mirror(name).is_none_or(|mirror| is_promoted(mirror, topic))
        }
        // It leaves out topics that were deleted or promoted meanwhile, so no catalog need show it.
        MirrorAction::Follow { .. } | MirrorAction::LeaveOut { .. } | MirrorAction::Gap { .. } => true,
        MirrorAction::Histories { name, queues } => mirror(name).is_none_or(|mirror| {
            !mirror.copies.values().any(|copy| queues.iter().any(|note| copy.takes_history(note)))
        }),
        MirrorAction::Promoted { name, copies, .. } => mirror(name).is_none_or(|mirror| {
            let is_sealed = |copy: &Copied| copies.iter().any(|sealed| sealed.topic == copy.topic);
            mirror.copies.values().all(|copy| !copy.is_written() || !is_sealed(copy))
        }),
    }
}
