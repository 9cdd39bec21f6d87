//! Copies messages: the leader of a broker group reads them from the source, for the queues that it has.
//!
//! While it appends what it has read, it reads on: the source, the network and the disks here work at the same time. If a
//! queue does not end where it should, because another node led meanwhile, it drops what it has read and starts again at the
//! end of the queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::catalog::Catalog;
use machine::command::{MirrorAppend, encode_mirror_append};
use machine::mirrors::NewMirror;
use machine::names::{QueueKey, RaftGroupId};
use machine::outcome::Outcome;
use tokio::time::{Instant, sleep, timeout_at};

use super::copying::{Appended, Appends, Copying, Failed, REST, ReadMessages};
use super::histories::Continuity;
use super::{cursors, is_followed, left_out, queues_of};
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{MIRROR_APPENDS_AT_ONCE, MIRROR_COMMAND_BYTES};
use crate::routing::submit::unexpected;

/// How often the leader looks for new mirrors, if no change of the catalog reports one.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Timeout of an append.
const APPEND_WAIT_MAX: Duration = Duration::from_secs(10);

/// Works for all mirrors with queues in a broker group while this node leads it.
pub(crate) async fn keep_pulling(duties: Arc<Duties>, group: Group) {
    let mut catalog = duties.router.catalog.clone();
    let work = async {
        let (mut running, mut names) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let known = duties.router.catalog.latest();
            for name in known.mirrors.keys() {
                if !names.contains(name) && active(&duties, &group, name).is_some() {
                    names.insert(name.clone());
                    running.push(follow(&duties, &group, name.clone()));
                }
            }
            tokio::select! {
                Some(name) = running.next(), if !running.is_empty() => { names.remove(&name); }
                changed = timeout_at(duties.router.rhythm.next(LOOK_EVERY), catalog.changed()) => if let Ok(Err(_)) = changed {
                    // `meta` has stopped. The node is about to stop, too.
                    return;
                },
            }
        }
    };
    duties.router.unless_stopped(work).await;
}

/// The catalog, if this node must work for the mirror.
pub(super) fn active(duties: &Duties, group: &Group, name: &str) -> Option<Arc<Catalog>> {
    duties.mirrors.client()?;
    let catalog = duties.router.catalog.latest();
    let mirror = catalog.mirrors.get(name).filter(|mirror| !mirror.paused)?;
    let works = mirror.copies.values().any(is_followed) && group.serves(duties.router.id);
    works.then_some(catalog)
}

/// Works for a mirror until it is paused, it has nothing to copy, or this node does not lead the broker group. Returns the
/// mirror's name.
async fn follow(duties: &Duties, group: &Group, name: String) -> String {
    while let Some(link) =
        active(duties, group, &name).and_then(|it| Some(it.mirrors.get(&name)?.link.clone()))
    {
        duties.mirrors.begin_copies(&link, group.id);
        // New settings apply at once, and no call with the earlier ones reports an error after that.
        tokio::select! {
            () = copy(duties, group, &name) => break,
            () = until_changed(duties, &link) => {}
        }
    }
    duties.mirrors.forget_copies(&name, group.id);
    name
}

/// Waits until a mirror has other settings, or is deleted.
pub(super) async fn until_changed(duties: &Duties, link: &NewMirror) {
    let mut changes = duties.router.catalog.clone();
    while duties.router.catalog.latest().mirrors.get(&link.name).is_some_and(|it| it.link == *link) {
        if changes.changed().await.is_err() {
            // `meta` has stopped, so no change can follow.
            std::future::pending::<()>().await;
        }
    }
}

/// Copies messages and cursors while the mirror is [`active`].
async fn copy(duties: &Duties, group: &Group, name: &str) {
    let Some(client) = duties.mirrors.client() else { return };
    let messages = async {
        let (mut copying, mut appends) = (Copying::default(), Appends::new());
        let mut continuity = Continuity::default();
        let report = |copying: &Copying| duties.mirrors.set_copies(name, group.id, copying.by_topic());
        while let Some(catalog) = active(duties, group, name) {
            let Some(mirror) = catalog.mirrors.get(name) else { break };
            while appends.len() >= MIRROR_APPENDS_AT_ONCE
                && let Some(done) = appends.next().await
            {
                copying.appended(done);
                report(&copying);
            }
            let queues = copying.next_queues(queues_of(&catalog, mirror, group.id));
            let full = duties.requests.space.refusal(duties.router.id).map(|refusal| refusal.to_string());
            // For 0 bytes the source only says where its queues end.
            let max_bytes = if full.is_some() { 0 } else { duties.mirrors.read_bytes() };
            let (keys, wanted) = {
                let replica = group.replica();
                copying.wanted(queues, |key| replica.broker().bounds(key).1)
            };
            let found = match wanted.is_empty() {
                true => Ok(Vec::new()),
                false => {
                    let read = async {
                        let places: Vec<_> = keys.iter().map(|key| (group.id, *key)).collect();
                        let read = continuity.read(duties, &**client, mirror, &places, &wanted, max_bytes);
                        let (mut found, _) = Box::pin(read).await?;
                        for ((key, queue), read) in keys.iter().zip(&wanted).zip(&mut found) {
                            left_out::note(duties, name, *key, queue.offset, read).await;
                        }
                        Ok::<_, String>(found)
                    };
                    copying.meanwhile(&mut appends, &report, read).await
                }
            };
            let done = copying.take_all(&keys, &wanted, found).and_then(|()| full.map_or(Ok(()), Err));
            if let Err(why) = &done {
                copying.note_error(&keys, why);
            }
            report(&copying);
            let read = copying.next_append();
            if !read.is_empty() {
                appends.push(Box::pin(append(duties, group.id, read)));
            }
            if let Err(why) = &done {
                tracing::debug!(mirror = name, group = %group.id, why, "nothing copied");
            }
            if done.is_err() || wanted.is_empty() {
                copying.meanwhile(&mut appends, &report, sleep(REST)).await;
            }
        }
    };
    tokio::select! {
        () = messages => {}
        () = cursors::follow(duties, group, name, &**client) => {}
    }
}

/// Appends messages to the queues of a broker group.
async fn append(duties: &Duties, group: RaftGroupId, read: BTreeMap<QueueKey, ReadMessages>) -> Appended {
    let (mut commands, mut ends, mut queues) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (queue, read) in read {
        queues.insert(queue, (read.append.end - read.append.expected, read.missed));
        for part in parts(read.append.within(duties.router.catalog.latest().feature_level)) {
            ends.push((queue, part.end));
            commands.push(encode_mirror_append(queue, &part));
        }
    }
    let mut failed = Failed::new();
    let outcomes = duties.router.submit_all(group, commands, Instant::now() + APPEND_WAIT_MAX).await;
    for ((queue, expected), outcome) in ends.into_iter().zip(outcomes) {
        let why = match outcome {
            Ok(Outcome::Mirrored { end }) if end == expected => continue,
            // Another leader has appended to the queue, or this one has repeated a command: the next read looks where it ends.
            Ok(Outcome::Mirrored { .. }) => None,
            Ok(other) => Some(unexpected(other).to_string()),
            Err(error) => Some(error.to_string()),
        };
        let known = failed.entry(queue).or_default();
        *known = known.take().or(why);
    }
    Appended { queues, failed }
}

/// Splits messages into commands of a bounded size. A longer message is alone in its command.
fn parts(append: MirrorAppend) -> Vec<MirrorAppend> {
    let MirrorAppend { expected, end, messages } = append;
    let mut parts = vec![MirrorAppend { expected, end, messages: Vec::new() }];
    let mut bytes = 0;
    for message in messages {
        let part = parts.last_mut().expect("there is one");
        if bytes + message.record.len() > MIRROR_COMMAND_BYTES && !part.messages.is_empty() {
            part.end = message.offset;
            bytes = 0;
            parts.push(MirrorAppend { expected: message.offset, end, messages: Vec::new() });
        }
        bytes += message.record.len();
        parts.last_mut().expect("there is one").messages.push(message);
    }
    parts
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use machine::command::MirroredMessage;

    use super::*;

    fn message(offset: u64, bytes: usize) -> MirroredMessage {
        MirroredMessage {
            offset,
            dedup: 0,
            business_key: 0,
            content: 0,
            other_content: 0,
            tag_hash: 0,
            order_hash: 0,
            key_hashes: Vec::new(),
            compacted: None,
            record: Bytes::from(vec![0; bytes]),
        }
    }

    #[test]
    fn messages_are_split_without_a_gap_or_an_overlap() {
        let half = MIRROR_COMMAND_BYTES / 2;
        let sizes = [half, half, 1, 3 * MIRROR_COMMAND_BYTES, 1];
        let messages = (0..).zip(sizes).map(|(at, bytes)| message(10 + 2 * at, bytes)).collect();
        let parts = parts(MirrorAppend { expected: 7, end: 30, messages });
        let ranges = parts.iter().map(|part| (part.expected, part.end, part.messages.len()));
        assert_eq!(ranges.collect::<Vec<_>>(), [(7, 14, 2), (14, 16, 1), (16, 18, 1), (18, 30, 1)]);
        let gap = parts_of_nothing();
        assert_eq!(
            (gap.len(), gap[0].expected, gap[0].end),
            (1, 3, 9),
            "a gap without messages is appended, too"
        );
    }

    fn parts_of_nothing() -> Vec<MirrorAppend> {
        parts(MirrorAppend { expected: 3, end: 9, messages: Vec::new() })
    }
}
