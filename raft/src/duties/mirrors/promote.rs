//! Promotes copies. The leader of `meta` waits until nothing is missing, unless an operator does not want to wait. Then all
//! broker groups seal the copies, and `meta` notes it: from then on they take sends.
//!
//! Meanwhile the copies take no messages at all. So each step is made for all copies of a mirror at once, and a source that
//! is lost is asked once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use machine::MirrorAction;
use machine::catalog::{Catalog, Topic};
use machine::command::encode_seal_mirrored;
use machine::mirror::{CopyState, Mirror, SealedCopy};
use machine::names::{RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::query::Query;
use tokio::time::{Instant, timeout};

use super::links::{Behind, behind};
use super::source::MirrorClient;
use super::{cursors, queues_of};
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;

/// How often the leader of `meta` looks for copies to promote.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often the leader of a broker group looks for promoted copies that are not sealed.
const SEAL_EVERY: Duration = Duration::from_secs(1);
/// Timeout of a command.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a step of a promotion waits for the source.
const SOURCE_WAIT_MAX: Duration = Duration::from_secs(2);

/// A copy that is being promoted.
struct Promoting<'c> {
    topic: &'c Topic,
    /// The number of the original.
    original: u32,
    /// Whether to promote it although messages may be missing.
    now: bool,
}

/// Promotes copies while this node leads `meta`.
pub(crate) async fn keep_promoting(duties: Arc<Duties>, meta: Group) {
    duties.while_leading(&meta, LOOK_EVERY, promote_all, || ()).await;
}

async fn promote_all(duties: &Duties, _meta: &Group, (): &mut ()) {
    let catalog = duties.router.catalog.latest();
    let Some(client) = duties.mirrors.client() else { return };
    let each = catalog.mirrors.values().map(|mirror| promote(duties, &catalog, mirror, &**client));
    join_all(each.collect::<Vec<_>>()).await;
}

async fn promote(duties: &Duties, catalog: &Catalog, mirror: &Mirror, client: &dyn MirrorClient) {
    let name = &mirror.link.name;
    let copies = mirror.copies.iter().filter_map(|(topic, copy)| {
        let CopyState::Promoting { now } = copy.state else { return None };
        let topic = catalog.topics.get(topic).filter(|topic| topic.id == copy.topic)?;
        Some(Promoting { topic, original: copy.original, now })
    });
    let mut copies: Vec<Promoting<'_>> = copies.collect();
    if copies.is_empty() {
        return;
    }
    let before = missing(duties, mirror, &copies, client).await;
    let waiting = copies.iter().filter(|copy| is_ready(copy, &before) != Ok(true)).map(|copy| copy.topic);
    let sealed = sealed_copies(duties, waiting.collect()).await;
    let hindrance = keep_ready(&mut copies, &before, &sealed);
    duties.mirrors.link(name, |report| report.error = hindrance);
    if copies.is_empty() {
        return;
    }
    if before.is_ok() {
        // The last chance: after the seal, cursors do not follow the source. The ones that are here are some seconds old.
        let _ = timeout(SOURCE_WAIT_MAX, copy_cursors(duties, catalog, mirror, &copies, client)).await;
    }
    seal(duties, name, &mut copies).await;
    if copies.is_empty() {
        return;
    }
    // What came to the source in the last moment is missing, too.
    let after = match before.is_ok() {
        true => missing(duties, mirror, &copies, client).await,
        false => Err("the source does not answer".to_owned()),
    };
    let last = duties.mirrors.reports().links.remove(name).unwrap_or_default().behind;
    let sealed = copies.iter().map(|copy| {
        let found = after.as_ref().ok().and_then(|behind| behind.get(&copy.topic.id)?.as_ref().ok().copied());
        let missing = found.or_else(|| last.get(&copy.topic.name).copied());
        tracing::info!(mirror = name, topic = copy.topic.name, ?missing, "topic promoted");
        SealedCopy { topic: copy.topic.id, missing, answered: found.is_some() }
    });
    let promoted = MirrorAction::Promoted { name: name.clone(), copies: sealed.collect() };
    if let Err(error) = duties.requests.change_mirror(promoted, Instant::now() + WAIT_MAX).await {
        tracing::warn!(mirror = name, %error, "sealed copies are not promoted yet");
    }
}

/// Whether a copy lacks nothing, or is promoted anyway. An error if that is not known.
fn is_ready(copy: &Promoting<'_>, before: &Result<Behind, String>) -> Result<bool, String> {
    match before {
        _ if copy.now => Ok(true),
        Err(why) => Err(why.clone()),
        Ok(behind) => behind.get(&copy.topic.id).cloned().unwrap_or(Ok(u64::MAX)).map(|lacks| lacks == 0),
    }
}

/// Keeps the copies that can be promoted. Returns what hinders another one.
fn keep_ready(
    copies: &mut Vec<Promoting<'_>>,
    before: &Result<Behind, String>,
    sealed: &BTreeSet<TopicId>,
) -> Option<String> {
    let mut hindrance = None;
    copies.retain(|copy| {
        // An earlier attempt was interrupted after the seal. The copy takes nothing more from the source, so it must not wait
        // for messages.
        if sealed.contains(&copy.topic.id) {
            return true;
        }
        let ready = is_ready(copy, before);
        let stays = ready == Ok(true);
        hindrance = hindrance.take().or(ready.err());
        stays
    });
    hindrance
}

/// Which of these copies a broker group has sealed already.
async fn sealed_copies(duties: &Duties, copies: Vec<&Topic>) -> BTreeSet<TopicId> {
    let mut groups: BTreeMap<RaftGroupId, Vec<TopicId>> = BTreeMap::new();
    for copy in copies {
        for group in copy.groups() {
            groups.entry(group).or_default().push(copy.id);
        }
    }
    let deadline = Instant::now() + SOURCE_WAIT_MAX;
    let ask =
        |(group, topics)| duties.requests.ask::<Vec<TopicId>>(group, Query::Sealed { topics }, deadline);
    // After a failure the next look asks again.
    join_all(groups.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
}

/// How many messages of the source copies lack. An error if the source does not answer in time.
async fn missing(
    duties: &Duties,
    mirror: &Mirror,
    copies: &[Promoting<'_>],
    client: &dyn MirrorClient,
) -> Result<Behind, String> {
    let topics: Vec<(&Topic, u32)> = copies.iter().map(|copy| (copy.topic, copy.original)).collect();
    let found = timeout(SOURCE_WAIT_MAX, behind(duties, mirror, &topics, client)).await;
    found.unwrap_or_else(|_| Err("the source does not answer".to_owned()))
}

/// Copies the cursors of consumer groups in these copies.
async fn copy_cursors(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    copies: &[Promoting<'_>],
    client: &dyn MirrorClient,
) {
    let topics: BTreeSet<TopicId> = copies.iter().map(|copy| copy.topic.id).collect();
    let groups: BTreeSet<RaftGroupId> = copies.iter().flat_map(|copy| copy.topic.groups()).collect();
    let each = groups.into_iter().map(|group| {
        let mut queues = queues_of(catalog, mirror, group);
        queues.retain(|(key, _)| topics.contains(&key.topic));
        async move { cursors::copy(duties, catalog, mirror, (group, &queues), client, &|_| false).await }
    });
    for copied in join_all(each.collect::<Vec<_>>()).await {
        if let Err(why) = copied {
            tracing::info!(mirror = mirror.link.name, why, "cursors are as of some seconds ago");
        }
    }
}

/// Lets all broker groups seal the copies. Removes those that are not sealed everywhere: the next look repeats it.
async fn seal(duties: &Duties, mirror: &str, copies: &mut Vec<Promoting<'_>>) {
    let (mut topics, mut seals) = (Vec::new(), Vec::new());
    for copy in copies.iter() {
        let seal = encode_seal_mirrored(copy.topic.id);
        for group in copy.topic.groups() {
            topics.push(copy.topic.id);
            seals.push((group, seal.clone()));
        }
    }
    let outcomes = duties.router.submit_by_group(seals, Instant::now() + WAIT_MAX).await;
    let mut unsealed = BTreeSet::new();
    for (topic, outcome) in topics.into_iter().zip(outcomes) {
        if !matches!(outcome, Ok(Outcome::Done)) {
            tracing::warn!(mirror, topic = topic.0, ?outcome, "a copy is not sealed yet");
            unsealed.insert(topic);
        }
    }
    copies.retain(|copy| !unsealed.contains(&copy.topic.id));
}

/// Seals promoted copies in a broker group that has missed it, while this node leads the group. Backups copy `meta` last. So a
/// restored `meta` can know of a promotion that is later than the backup of a broker group.
pub(crate) async fn keep_sealing(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, SEAL_EVERY, seal_promoted, || ()).await;
}

async fn seal_promoted(duties: &Duties, group: &Group, (): &mut ()) {
    let unsealed = group.replica().broker().unsealed_copies();
    if unsealed.is_empty() {
        return;
    }
    let catalog = duties.router.catalog.latest();
    let promoted = catalog.topics.values().filter(|topic| {
        // A catalog that is not up to date has a later promotion as a copy that is still written.
        unsealed.contains(&topic.id) && catalog.mirror_of(topic).is_none()
    });
    let seals: Vec<_> = promoted.map(|topic| encode_seal_mirrored(topic.id)).collect();
    for outcome in duties.router.submit_all(group.id, seals, Instant::now() + WAIT_MAX).await {
        if let Err(error) = outcome {
            tracing::warn!(group = %group.id, %error, "a promoted copy is not sealed yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::{Mapping, TopicType};

    use super::*;

    #[test]
    fn a_copy_that_is_sealed_in_part_waits_for_no_message() {
        let topics = [1, 2, 3, 4].map(|id| Topic {
            id: TopicId(id),
            name: format!("t{id}"),
            kind: TopicType::Normal,
            queues: vec![RaftGroupId(1), RaftGroupId(2)],
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Mapping::default(),
        });
        let left = |before: &Result<Behind, String>, sealed: &[u32]| {
            let copy = |topic| Promoting { topic, original: 7, now: topic.id == TopicId(4) };
            let mut copies: Vec<Promoting<'_>> = topics.iter().map(copy).collect();
            let sealed = sealed.iter().copied().map(TopicId).collect();
            let hindrance = keep_ready(&mut copies, before, &sealed);
            (copies.iter().map(|copy| copy.topic.id.0).collect::<Vec<_>>(), hindrance)
        };
        // Producers still send to the source.
        let behind = Ok(Behind::from([(TopicId(1), Ok(0)), (TopicId(2), Ok(5)), (TopicId(3), Ok(5))]));
        assert_eq!(left(&behind, &[]), (vec![1, 4], None));
        assert_eq!(left(&behind, &[2]), (vec![1, 2, 4], None));
        let lost = Err("the source does not answer".to_owned());
        assert_eq!(left(&lost, &[2]), (vec![2, 4], lost.clone().err()));
    }
}
