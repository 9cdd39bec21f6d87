//! Copies the cursors of consumer groups. Offsets are equal here and at the source, so a cursor needs no translation.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::Catalog;
use machine::command::encode_mirror_cursor;
use machine::mirror::Mirror;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId};
use machine::outcome::Outcome;
use machine::query::CursorPlace;
use tokio::time::{Instant, sleep};

use super::pull::active;
use super::queues_of;
use super::source::{MirrorClient, SourceCursor, SourceQueue};
use crate::duties::Duties;
use crate::group::Group;
use crate::limits::MIRROR_CURSOR_QUEUES;

/// How often the cursors are copied.
const COPY_EVERY: Duration = Duration::from_secs(10);
/// Timeout of the commands.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The cursors as they were last copied.
type Copied = BTreeMap<(ConsumerGroupId, QueueKey), CursorPlace>;

/// Copies the cursors of a mirror's consumer groups, again and again.
pub(super) async fn follow(duties: &Duties, group: &Group, name: &str, client: &dyn MirrorClient) {
    let mut copied = Copied::new();
    loop {
        let catalog = active(duties, group, name);
        if let Some(catalog) = &catalog
            && let Some(mirror) = catalog.mirrors.get(name)
        {
            let is_copied = |place: &CursorPlace| {
                // Without a cursor here, its subscription was deleted: it follows the source again.
                copied.get(&(place.consumer, place.queue)) == Some(place)
                    && group.replica().broker().cursor_place(place.consumer, place.queue, 0).is_some()
            };
            let queues = queues_of(catalog, mirror, group.id);
            let sent = copy(duties, catalog, mirror, (group.id, &queues), client, &is_copied).await;
            match sent {
                Err(why) => tracing::debug!(mirror = name, group = %group.id, why, "no cursors copied"),
                Ok(places) => {
                    // A cursor stops at the end of the copy. It moves on when more has been copied.
                    let is_whole =
                        |place: &CursorPlace| place.next <= group.replica().broker().bounds(place.queue).1;
                    let whole = places.into_iter().filter(is_whole);
                    copied.extend(whole.map(|place| ((place.consumer, place.queue), place)));
                }
            }
        }
        sleep(COPY_EVERY).await;
    }
}

/// Copies the cursors in queues of a broker group once, without those that are copied already. Returns what it has copied.
pub(super) async fn copy(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    (group, queues): (RaftGroupId, &[(QueueKey, SourceQueue)]),
    client: &dyn MirrorClient,
    is_copied: &(dyn Fn(&CursorPlace) -> bool + Sync),
) -> Result<Vec<CursorPlace>, String> {
    let mut copied = Vec::new();
    if mirror.link.groups.is_empty() {
        return Ok(copied);
    }
    for queues in queues.chunks(MIRROR_CURSOR_QUEUES) {
        let wanted: Vec<_> = queues.iter().map(|(_, wanted)| wanted.clone()).collect();
        let found = client.cursors(&mirror.link, &wanted).await?;
        // The leader of `meta` creates missing consumer groups in a moment.
        let found = found.into_iter().filter_map(|cursor| here(catalog, cursor));
        let (places, commands): (Vec<CursorPlace>, Vec<Bytes>) = found
            .filter(|(place, _)| !is_copied(place))
            .map(|(place, fifo)| {
                let command = encode_mirror_cursor(&place, fifo);
                (place, command)
            })
            .unzip();
        let outcomes = duties.router.submit_all(group, commands, Instant::now() + WAIT_MAX).await;
        let done = places.into_iter().zip(outcomes);
        copied
            .extend(done.filter(|(_, outcome)| matches!(outcome, Ok(Outcome::Done))).map(|(place, _)| place));
    }
    Ok(copied)
}

/// A cursor with the numbers that its consumer group and queue have here, and whether the consumer group is FIFO.
fn here(catalog: &Catalog, cursor: SourceCursor) -> Option<(CursorPlace, bool)> {
    let SourceCursor { group, topic, queue, next, unacked } = cursor;
    let consumer = catalog.consumers.get(&group)?;
    let queue = QueueKey { topic: catalog.topics.get(&topic)?.id, number: queue };
    Some((CursorPlace { consumer: consumer.id, queue, next, unacked }, consumer.fifo))
}
