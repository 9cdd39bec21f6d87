//! Looks at the sources of mirrors: the leader of `meta` creates copies, their queues and consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use machine::MirrorAction;
use machine::catalog::{Catalog, DEAD_LETTERS_PREFIX, RETRIES_PREFIX, Topic};
use machine::features::FeatureLevel;
use machine::mirrors::{CopyState, Mirror, NewMirror, Original};
use machine::names::{QueueKey, TopicId};
use machine::request::RequestError;
use tokio::time::{Instant, timeout};

use super::deleted::{self, Trimmed};
use super::outlived;
use super::pull::until_changed;
use super::reports::LinkReport;
use super::source::{MirrorClient, SourceFacts, SourceQueue};
use crate::clock;
use crate::duties::Duties;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::MIRROR_QUEUES_AT_ONCE;

/// How often the leader looks for new mirrors.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often it asks a source for new topics and consumer groups, and how long it waits for the answer.
const DESCRIBE_EVERY: Duration = Duration::from_secs(10);
/// Timeout of a command.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The last look at a source.
struct Look {
    at: Instant,
    link: NewMirror,
    refused: Refused,
}

/// Topics that `meta` refused to copy, each with the reason and the catalog's version at that time.
type Refused = BTreeMap<String, (u64, String)>;

/// Entries for [`LinkReport::refused`] that stop no promotion.
type Notices = Vec<(String, String)>;

/// For copies, how many messages of the source they lack, or why that is unknown.
type Behind = BTreeMap<TopicId, Result<u64, String>>;

/// Looks after all mirrors while this node leads `meta`.
pub(crate) async fn keep_looking(duties: Arc<Duties>, meta: Group) {
    duties.while_leading(&meta, LOOK_EVERY, look_at_all, || duties.mirrors.keep_links(|_| false)).await;
}

async fn look_at_all(duties: &Duties, _meta: &Group, looks: &mut BTreeMap<String, Look>) {
    let catalog = duties.router.catalog.latest();
    let Some(client) = duties.mirrors.client() else { return };
    let is_known = |name: &str| catalog.mirrors.contains_key(name);
    looks.retain(|name, _| is_known(name));
    duties.mirrors.keep_links(is_known);
    let mut due = Vec::new();
    for mirror in catalog.mirrors.values().filter(|mirror| !mirror.paused && !mirror.ended) {
        let before = looks.get(&mirror.link.name);
        if before.is_none_or(|look| look.link != mirror.link || look.at.elapsed() >= DESCRIBE_EVERY) {
            let refused = looks.remove(&mirror.link.name).map(|look| look.refused).unwrap_or_default();
            due.push(look_at(duties, &catalog, mirror, &**client, refused));
        }
    }
    looks.extend(join_all(due).await.into_iter().flatten());
}

/// Returns `None` if the mirror was changed or deleted meanwhile.
async fn look_at(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    client: &dyn MirrorClient,
    mut refused: Refused,
) -> Option<(String, Look)> {
    let (name, at) = (&mirror.link.name, Instant::now());
    let work = async {
        let (mut report, trimmed, mut absent) =
            describe(duties, catalog, mirror, client, &mut refused).await?;
        let deleted =
            super::in_time(Instant::now() + WAIT_MAX, deleted::look(mirror, client, &trimmed)).await?;
        report.refused.extend(deleted.into_iter().map(|item| (item.topic, item.text)));
        report.refused.append(&mut absent);
        let decisions = super::skips::follow_decisions(duties, catalog, mirror, client);
        let failure = super::in_time(Instant::now() + WAIT_MAX, Box::pin(decisions)).await.err();
        report.error = report.error.or(failure);
        Ok(report)
    };
    // Commands name a mirror, so a late answer of this source would reach a new mirror with the same name.
    let found = tokio::select! {
        biased;
        () = until_changed(duties, &mirror.link) => return None,
        found = Box::pin(work) => found,
    };
    duties.mirrors.link(&mirror.link, |report| match found {
        Ok(found) => *report = found,
        Err(why) => report.error = Some(why),
    });
    Some((name.clone(), Look { at, link: mirror.link.clone(), refused }))
}

/// Asks the source for topics and consumer groups, and creates what is missing here. Also returns the copies that may have deleted
/// too much, and the result of [`absent_groups`].
pub(super) async fn describe(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    client: &dyn MirrorClient,
    refused_before: &mut Refused,
) -> Result<(LinkReport, Vec<Trimmed>, Notices), String> {
    let link = &mirror.link;
    let facts = timeout(DESCRIBE_EVERY, client.describe(link)).await;
    let mut facts = facts.unwrap_or_else(|_| Err("the source does not answer".to_owned()))?;
    super::settings::within_level(&mut facts, catalog.feature_level);
    link.check_source(facts.cluster)?;
    let changed = forget_outlived(duties, catalog, mirror, &facts).await?;
    let catalog = changed.as_deref().unwrap_or(catalog);
    let mirror = catalog.mirrors.get(&link.name).unwrap_or(mirror);
    let described = facts.clone();
    let mut refused = facts.refused;
    refused.extend(outlived::hidden(catalog, mirror, &described));
    for name in link.topics.iter().filter(|name| !name.ends_with('*')) {
        let is_there = facts.topics.iter().any(|topic| topic.name == *name)
            || refused.iter().any(|(topic, _)| topic == name);
        if !is_there && !mirror.copies.contains_key(name) {
            let why = match name.starts_with(DEAD_LETTERS_PREFIX) || name.starts_with(RETRIES_PREFIX) {
                true => format!(
                    "topic {name}: a mirror cannot select the dead letters or the retries of a consumer group"
                ),
                false => format!("the source has no topic {name}, or the user of the mirror may not read it"),
            };
            refused.push((name.clone(), why));
        }
    }
    for original in facts.topics {
        if is_current(catalog, mirror, &original) {
            continue;
        }
        let name = original.name.clone();
        // A refused command changes nothing, so it is not repeated before something else has changed.
        let known = refused_before.get(&name).filter(|(version, _)| *version == catalog.version);
        if let Some((_, why)) = known {
            refused.push((name, why.clone()));
            continue;
        }
        let copy = MirrorAction::Copy { mirror: link.name.clone(), original };
        match duties.requests.change_mirror(copy, Instant::now() + WAIT_MAX).await {
            Ok(()) => _ = refused_before.remove(&name),
            Err(RequestError::Rejected(rejection)) => {
                refused_before.insert(name.clone(), (catalog.version, rejection.to_string()));
                refused.push((name, rejection.to_string()));
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    for group in facts.groups {
        if catalog.consumers.contains_key(&group.name) {
            continue;
        }
        let name = group.name.clone();
        let deadline = Instant::now() + WAIT_MAX;
        let created = if catalog.feature_level >= FeatureLevel::COPIED_GROUPS {
            let copy = MirrorAction::CopyGroup { mirror: link.name.clone(), group };
            duties.requests.change_mirror(copy, deadline).await
        } else {
            duties.requests.topics().create_group(group, deadline).await.map(|_| ())
        };
        match created {
            Ok(()) => {}
            Err(RequestError::Rejected(rejection)) => {
                let why = format!("consumer group {name}: {rejection}");
                refused.push((name, why));
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    refused.extend(Box::pin(super::settings::follow(duties, client, &link.name, &described)).await?);
    // With the copies and queues of this look.
    let catalog = duties.router.catalog.latest();
    let mirror = catalog.mirrors.get(&link.name).unwrap_or(mirror);
    let written = mirror.copies.iter().filter(|(_, copy)| copy.is_written()).filter_map(|(name, copy)| {
        let topic = catalog.topics.get(name).filter(|topic| topic.id == copy.topic)?;
        Some((topic, copy.original))
    });
    let written: Vec<(&Topic, u32)> = written.collect();
    let (behind, ends, mut trimmed) = behind(duties, mirror, &written, client).await?;
    // RocketMQ's inventory takes many requests, so only a promotion asks for it.
    trimmed.retain(|_| described.retentions.is_some());
    let mut error = None;
    for (topic, _) in &written {
        if let Some(Err(why)) = behind.get(&topic.id)
            && refused.iter().all(|(name, _)| *name != topic.name)
        {
            error = Some(why.clone());
        }
    }
    let known = written
        .iter()
        .filter_map(|(topic, _)| Some((topic.name.clone(), *behind.get(&topic.id)?.as_ref().ok()?)));
    let report = LinkReport {
        source: facts.name,
        error,
        refused,
        waiting: facts.waiting,
        behind: known.collect(),
        ends,
        read_ms: Some(clock::now_ms()),
    };
    Ok((report, trimmed, absent_groups(&link.groups, &described)))
}

/// Forgets the copies that have outlived their topics. Returns the catalog after that, or `None` if nothing was forgotten. A mirror
/// that has ended copies nothing more, and keeps the record of its promotion.
async fn forget_outlived(
    duties: &Duties,
    catalog: &Catalog,
    mirror: &Mirror,
    facts: &SourceFacts,
) -> Result<Option<Arc<Catalog>>, String> {
    let copies = outlived::copies(catalog, mirror, facts);
    if copies.is_empty() || mirror.ended || catalog.feature_level < FeatureLevel::FORGOTTEN_COPIES {
        return Ok(None);
    }
    let forget = MirrorAction::Forget { name: mirror.link.name.clone(), copies };
    let forgotten = Box::pin(duties.requests.change_mirror(forget, Instant::now() + WAIT_MAX)).await;
    forgotten.map_err(|error| error.to_string())?;
    Ok(Some(duties.router.catalog.latest()))
}

/// Reports the selected names of consumer groups that the source does not have. A notice names no topic, so it marks no copy.
fn absent_groups(selected: &[String], facts: &SourceFacts) -> Notices {
    let is_absent = |name: &&String| {
        !name.ends_with('*')
            && facts.groups.iter().all(|group| group.name != **name)
            && facts.refused.iter().all(|(refused, _)| refused != *name)
    };
    let notice = |name: &String| {
        let why =
            format!("the source has no consumer group {name}, or the user of the mirror may not read it");
        (String::new(), why)
    };
    selected.iter().filter(is_absent).map(notice).collect()
}

/// Whether nothing is to be done for the copy of a topic: it is as the original is now, or can no longer follow it.
fn is_current(catalog: &Catalog, mirror: &Mirror, original: &Original) -> bool {
    let Some(copy) = mirror.copies.get(&original.name) else { return false };
    let topic = catalog.topics.get(&original.name).filter(|topic| topic.id == copy.topic);
    let is_same = |topic: &Topic| {
        topic.queues.len() == original.queues as usize
            && topic.ordered().len() == original.ordered_queues as usize
            && topic.mapping.keyed == original.keyed_queues
            && (copy.original, &copy.via) == (original.id, &original.via)
    };
    match copy.state {
        CopyState::Copying => topic.is_some_and(is_same),
        _ => !original.has_outgrown(copy, catalog),
    }
}

/// How many messages of the source copies lack at their ends, [`LinkReport::ends`], and the copies that begin later than the source.
/// The topics have the numbers of their originals.
async fn behind(
    duties: &Duties,
    mirror: &Mirror,
    topics: &[(&Topic, u32)],
    client: &dyn MirrorClient,
) -> Result<(Behind, BTreeMap<QueueKey, u64>, Vec<Trimmed>), String> {
    let (mut queues, mut copies, mut firsts) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (topic, original) in topics {
        // A replica here may lag behind its leader. Then the copy lacks less than this says.
        let places = duties.requests.offsets().local_cursors(topic, None, Instant::now() + WAIT_MAX).await;
        let places = places.map_err(|error| error.to_string())?;
        for (place, queue) in places.iter().zip(0..) {
            let offset = place.state.end;
            queues.push(SourceQueue { topic: topic.name.clone(), original: *original, queue, offset });
            copies.push(*topic);
        }
        firsts.insert(topic.id, places.iter().map(|place| place.state.first).collect::<Vec<_>>());
    }
    let (mut behind, mut ends, mut later) = (Behind::new(), BTreeMap::new(), BTreeSet::new());
    for (queues, copies) in queues.chunks(MIRROR_QUEUES_AT_ONCE).zip(copies.chunks(MIRROR_QUEUES_AT_ONCE)) {
        let found = client.read(&mirror.link, queues, 0).await?;
        if found.len() != queues.len() {
            return Err("the source answered for other queues".to_owned());
        }
        for ((queue, copy), read) in queues.iter().zip(copies).zip(found) {
            if firsts[&copy.id][queue.queue as usize] > read.first {
                later.insert(copy.id);
            }
            if read.refusal.is_none() && read.end > queue.offset {
                ends.insert(QueueKey { topic: copy.id, number: queue.queue }, read.end);
            }
            let lacks = match read.refusal {
                Some(why) => Err(why),
                None if read.topic_queues as usize > copy.queues.len() => {
                    let (there, here) = (read.topic_queues, copy.queues.len());
                    Err(format!("topic {} has {there} queues at the source, and {here} here", copy.name))
                }
                None => Ok(read.end.saturating_sub(queue.offset)),
            };
            let sum = behind.entry(copy.id).or_insert(Ok(0));
            *sum = match (std::mem::replace(sum, Ok(0)), lacks) {
                (Ok(sum), Ok(more)) => Ok(sum.saturating_add(more)),
                (Err(why), _) | (_, Err(why)) => Err(why),
            };
        }
    }
    let trimmed = topics.iter().filter(|(copy, _)| later.contains(&copy.id) && behind[&copy.id].is_ok());
    let trimmed = trimmed
        .map(|(copy, original)| Trimmed {
            copy: (*copy).clone(),
            original: *original,
            firsts: firsts[&copy.id].clone(),
        })
        .collect();
    Ok((behind, ends, trimmed))
}
