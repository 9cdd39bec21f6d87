//! Keeps the state of a source from copies that have other messages at the offsets which it names.
//!
//! A source that has lost messages uses their offsets again. So a task first reads the state, then calls [`withheld`] for the queues
//! that would change, and then changes only the others. An earlier comparison proves nothing: the loss can follow it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use machine::catalog::Catalog;
use machine::mirrors::Mirror;
use machine::names::{QueueKey, RaftGroupId, TopicId};
use tokio::time::Instant;

use super::histories::{differs, noted, refusal};
use super::inventory::taken;
use super::source::{MirrorClient, SourceQueue};
use super::tails::{self, Tail, Verdict};
use super::{queues_of, sentence};
use crate::duties::Duties;
use crate::latest::Latest;
use crate::limits::MIRROR_CURSOR_QUEUES;

/// Timeout of the questions to this cluster.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The reason why a queue must not get the state of its source.
pub(super) enum Withheld {
    /// The source does not continue the queue.
    Stopped,
    /// The comparison has failed with this error, and a later one can succeed.
    Postponed(String),
}

impl Withheld {
    /// The reason as a sentence for people.
    pub fn text(&self, topic: &str) -> String {
        match self {
            Withheld::Stopped => refusal(topic),
            Withheld::Postponed(why) => why.clone(),
        }
    }
}

/// Compares the last message of each queue with the source, and returns the queues that must not change. If one side lacks that
/// message, the history decides.
pub(super) async fn withheld(
    duties: &Duties,
    client: &dyn MirrorClient,
    mirror: &Mirror,
    group: RaftGroupId,
    queues: &[(QueueKey, SourceQueue)],
) -> Result<BTreeMap<QueueKey, Withheld>, String> {
    let mut withheld = BTreeMap::new();
    if queues.is_empty() {
        return Ok(withheld);
    }
    // The copies come first, so they are ahead only of a source that lacks messages.
    let wanted = at_ends(duties, group, queues).await?;
    let found = client.read(&mirror.link, &wanted, 0).await?;
    if found.len() != wanted.len() {
        return Err("the source answered for other queues".to_owned());
    }
    // A promotion notes the histories after it has taken its own catalog.
    let catalog = duties.router.catalog.latest();
    let mirror = catalog.mirrors.get(&mirror.link.name).unwrap_or(mirror);
    let mut asked = Vec::new();
    for ((&(key, _), queue), read) in queues.iter().zip(&wanted).zip(found) {
        let (known, end) = (noted(mirror, queue), queue.offset);
        let tail = Tail { group, key, queue, from: end.saturating_sub(1), last: None, history: 0 };
        if let Some(why) = read.refusal {
            withheld.insert(key, Withheld::Postponed(why));
            // Apache RocketMQ names no end while a master is down, but its replica can still prove the last message.
            if known == 0 && end > 0 {
                asked.push(tail);
            }
        } else if read.end < end || (known != 0 && differs(&read, known)) {
            withheld.insert(key, Withheld::Stopped);
        } else if read.first < end {
            asked.push(tail);
        }
    }
    for (key, verdict) in Box::pin(tails::compare(duties, client, &mirror.link, &asked)).await {
        match verdict {
            Verdict::Same => _ = withheld.remove(&key),
            Verdict::Unknown => {}
            Verdict::Other => _ = withheld.insert(key, Withheld::Stopped),
            Verdict::Failed(why) => _ = withheld.insert(key, Withheld::Postponed(why)),
        }
    }
    Ok(withheld)
}

/// As [`withheld`], for all queues of these copies.
pub(super) async fn withheld_in(
    duties: &Duties,
    client: &dyn MirrorClient,
    catalog: &Catalog,
    mirror: &Mirror,
    copies: &BTreeSet<TopicId>,
) -> Result<BTreeMap<QueueKey, Withheld>, String> {
    let mut found = BTreeMap::new();
    for group in &catalog.groups {
        let mut all = queues_of(catalog, mirror, *group);
        all.retain(|(key, _)| copies.contains(&key.topic));
        for queues in all.chunks(MIRROR_CURSOR_QUEUES) {
            found.append(&mut Box::pin(withheld(duties, client, mirror, *group, queues)).await?);
        }
    }
    Ok(found)
}

/// The queues at the source, each with the offset after the message to compare. It is 0 for a queue that has taken over timers:
/// their messages may be in no queue of the source.
async fn at_ends(
    duties: &Duties,
    group: RaftGroupId,
    queues: &[(QueueKey, SourceQueue)],
) -> Result<Vec<SourceQueue>, String> {
    let keys: Vec<_> = queues.iter().map(|(key, _)| (group, *key)).collect();
    let deadline = Instant::now() + WAIT_MAX;
    let mut ends = duties.mirrors().ends(&keys, deadline).await.map_err(sentence)?;
    let begun = Box::pin(taken(duties, &keys, deadline)).await?;
    ends.retain(|key, _| begun.get(key).is_none_or(|taken| taken.timer == (0, 0)));
    let end = |key: &QueueKey| ends.get(key).map_or(0, |place| place.state.end);
    Ok(queues.iter().map(|(key, queue)| SourceQueue { offset: end(key), ..queue.clone() }).collect())
}
