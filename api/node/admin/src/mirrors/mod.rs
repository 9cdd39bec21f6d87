//! Creates, pauses, promotes, deletes and lists mirrors: copies of other clusters' topics. The modules below serve the mirrors
//! of other clusters.

mod bounds;
mod certificates;
pub(crate) mod cursors;
mod dead_letters;
pub(crate) mod inventory;
pub mod inventory_wire;
pub mod keeping;
mod origins;
mod retries;
pub mod source;

use std::collections::{BTreeMap, BTreeSet};

use broker::{Administrator, Caller, Fault, check, remote};
use errors::ErrorText;
use machine::MirrorAction;
use machine::catalog::Catalog;
use machine::mirrors::{CopyState, Mirror, MirrorSource, NewMirror};
use machine::names::{ClusterId, NodeId, RaftGroupId, TopicId};
use proto::admin::{
    self, CreateMirrorRequest, DeleteMirrorRequest, DeleteMirrorResponse, ListMirrorsRequest,
    ListMirrorsResponse, MirrorResponse, MirroredTopic, PauseMirrorRequest, PromoteMirrorRequest,
    RefusedTopic, UpdateMirrorRequest,
};
use raft::node::{CopyReport, LinkReport, MirrorReports};
use tokio::time::Instant;

use crate::mirrors::inventory_wire::wire_item;
use crate::users::{audit, key};

/// The data that an encrypted secret of a mirror is bound to. No user has a name with a blank.
pub fn secret_owner(mirror: &str) -> String {
    format!("mirror {mirror}")
}

pub(super) async fn create(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: CreateMirrorRequest,
    deadline: Instant,
) -> Result<MirrorResponse, Fault> {
    let name = request.name;
    check::name::mirror(&name)?;
    if request.from.is_empty() || request.topics.is_empty() {
        let why =
            errors::text!("mirror {name} needs the address of its source, and the names of topics to copy");
        return Err(Fault::BadRequest(why));
    }
    check_patterns(&request.topics, &request.groups)?;
    let source = MirrorSource {
        endpoints: request.from,
        access_key: request.access_key,
        secret: encrypted(broker, &name, &request.secret)?,
        tls_ca: certificates::only(&request.tls_ca),
        tls_server_name: request.tls_server_name,
    };
    check_access(&source)?;
    let (topics, groups) = (request.topics, request.groups);
    let mut link = NewMirror { name: name.clone(), source, cluster: ClusterId(0), topics, groups };
    let facts =
        broker.node.mirrors().describe(&link).await.map_err(ErrorText::bare).map_err(Fault::BadRequest)?;
    let own = broker.node.cluster().known_id(deadline).await?;
    if let Some(topic) = facts.topics.iter().find(|topic| topic.via.contains(&own)) {
        return Err(Fault::BadRequest(errors::text!(
            "topic {} of {} came from this cluster: a mirror back would be a loop. Leave it out of --topics",
            topic.name,
            facts.name
        )));
    }
    link.cluster = facts.cluster;
    broker.node.mirrors().change(MirrorAction::Create(link), deadline).await?;
    audit(broker, caller, format!("created mirror {name} of {}", facts.name));
    response(broker, &name, deadline).await
}

pub(super) async fn update(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: UpdateMirrorRequest,
    deadline: Instant,
) -> Result<MirrorResponse, Fault> {
    let name = known(broker, &request.name)?.link.name;
    check_patterns(&request.topics, &request.groups)?;
    check_user(&request.access_key, request.secret.as_bytes())?;
    // A request that sets the present values succeeds, so that a script can repeat it.
    if request == (UpdateMirrorRequest { name: request.name.clone(), ..UpdateMirrorRequest::default() }) {
        return Err(Fault::BadRequest(errors::text!("specify what to change of mirror {name}")));
    }
    let request = &request;
    let check = |before: NewMirror| async move {
        let mut link = with_changes(broker, before, request)?;
        if !request.tls_server_name.is_empty() {
            check_access(&link.source)?;
        }
        // A wrong address or secret would stop the mirror.
        link.cluster = broker
            .node
            .mirrors()
            .describe(&link)
            .await
            .map_err(ErrorText::bare)
            .map_err(Fault::BadRequest)?
            .cluster;
        Ok::<_, Fault>(link)
    };
    let link = based_on_latest(|| Ok(known(broker, &request.name)?.link), check).await?;
    broker.node.mirrors().change(MirrorAction::Update(link), deadline).await?;
    audit(broker, caller, format!("changed mirror {name}"));
    response(broker, &name, deadline).await
}

/// Makes a change and checks it at the source, which can take seconds. If another operator has changed the mirror meanwhile,
/// both changes must apply: then this one is made again.
async fn based_on_latest<C>(
    latest: impl Fn() -> Result<NewMirror, Fault>,
    change: impl Fn(NewMirror) -> C,
) -> Result<NewMirror, Fault>
where
    C: Future<Output = Result<NewMirror, Fault>>,
{
    let mut before = latest()?;
    loop {
        let changed = change(before.clone()).await?;
        let now = latest()?;
        if now == before {
            return Ok(changed);
        }
        before = now;
    }
}

/// A mirror with the values that a request sets.
fn with_changes(
    broker: &Administrator<'_>,
    mut link: NewMirror,
    request: &UpdateMirrorRequest,
) -> Result<NewMirror, Fault> {
    let source = &mut link.source;
    if !request.secret.is_empty() {
        source.secret = encrypted(broker, &link.name, &request.secret)?;
    }
    replace(&mut source.access_key, &request.access_key, String::is_empty);
    replace(&mut source.endpoints, &request.from, Vec::is_empty);
    replace(&mut source.tls_ca, &certificates::only(&request.tls_ca), String::is_empty);
    replace(&mut source.tls_server_name, &request.tls_server_name, String::is_empty);
    replace(&mut link.topics, &request.topics, Vec::is_empty);
    replace(&mut link.groups, &request.groups, Vec::is_empty);
    Ok(link)
}

/// Sets a value, unless the new one is empty.
fn replace<T: Clone>(value: &mut T, new: &T, is_empty: impl Fn(&T) -> bool) {
    if !is_empty(new) {
        value.clone_from(new);
    }
}

/// The secret of a mirror's user, encrypted with this cluster's key.
fn encrypted(broker: &Administrator<'_>, mirror: &str, secret: &str) -> Result<Vec<u8>, Fault> {
    if secret.is_empty() {
        return Ok(Vec::new());
    }
    let sealed = key(broker)?.seal(&secret_owner(mirror), secret.as_bytes());
    sealed.map_err(|error| Fault::BadRequest(errors::text!("{error}")))
}

/// Refuses half of a user or of the TLS settings. The mirror would read without them.
fn check_access(source: &MirrorSource) -> Result<(), Fault> {
    check_user(&source.access_key, &source.secret)?;
    if source.tls_ca.is_empty() && !source.tls_server_name.is_empty() {
        return Err(Fault::BadRequest("tls_server_name needs tls_ca: the certificates to trust".into()));
    }
    Ok(())
}

fn check_user(access_key: &str, secret: &[u8]) -> Result<(), Fault> {
    if access_key.is_empty() != secret.is_empty() {
        let why = "a user at the source has a name and a secret: set access_key and secret, or neither";
        return Err(Fault::BadRequest(why.into()));
    }
    Ok(())
}

fn check_patterns(topics: &[String], groups: &[String]) -> Result<(), Fault> {
    let is_wrong = |name: &&String| name.is_empty() || name.strip_suffix('*').unwrap_or(name).contains('*');
    match topics.iter().chain(groups).find(is_wrong) {
        None => Ok(()),
        Some(name) => {
            let why = errors::text!(
                "{name:?} names no topic or consumer group: write a name, or its beginning and a *"
            );
            Err(Fault::BadRequest(why))
        }
    }
}

pub(super) async fn pause(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: PauseMirrorRequest,
    deadline: Instant,
) -> Result<MirrorResponse, Fault> {
    let (name, paused) = (known(broker, &request.name)?.link.name, !request.resume);
    broker.node.mirrors().change(MirrorAction::Pause { name: name.clone(), paused }, deadline).await?;
    audit(broker, caller, format!("{} mirror {name}", if paused { "paused" } else { "resumed" }));
    response(broker, &name, deadline).await
}

pub(super) async fn promote(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: PromoteMirrorRequest,
    deadline: Instant,
) -> Result<MirrorResponse, Fault> {
    let name = known(broker, &request.name)?.link.name;
    let topic = (!request.topic.is_empty()).then_some(request.topic);
    let what = topic.clone().map_or_else(|| "all topics".to_owned(), |topic| format!("topic {topic}"));
    let action = MirrorAction::Promote { name: name.clone(), topic, now: request.now };
    broker.node.mirrors().change(action, deadline).await?;
    audit(broker, caller, format!("promoted {what} of mirror {name}"));
    response(broker, &name, deadline).await
}

pub(super) async fn check_promotion(
    broker: &Administrator<'_>,
    request: &admin::CheckPromotionRequest,
    deadline: Instant,
) -> Result<admin::CheckPromotionResponse, Fault> {
    let name = known(broker, &request.name)?.link.name;
    let topic = Some(request.topic.as_str()).filter(|topic| !topic.is_empty());
    let found = broker.node.mirrors().check_promotion(&name, topic, deadline).await;
    let items =
        |warns| found.iter().filter(|item| item.is_warning() == warns).cloned().map(wire_item).collect();
    Ok(admin::CheckPromotionResponse { left_behind: items(false), warnings: items(true) })
}

pub(super) async fn delete(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: DeleteMirrorRequest,
    deadline: Instant,
) -> Result<DeleteMirrorResponse, Fault> {
    let name = known(broker, &request.name)?.link.name;
    broker.node.mirrors().change(MirrorAction::Delete { name: name.clone() }, deadline).await?;
    audit(broker, caller, format!("deleted mirror {name}"));
    Ok(DeleteMirrorResponse {})
}

pub(super) async fn list(
    broker: &Administrator<'_>,
    request: &ListMirrorsRequest,
    deadline: Instant,
) -> Result<ListMirrorsResponse, Fault> {
    let mirrors = match request.name.as_str() {
        "" => all(broker, deadline).await,
        name => described(broker, vec![known(broker, name)?], deadline).await,
    };
    Ok(ListMirrorsResponse { mirrors })
}

/// The state of all mirrors.
pub(super) async fn all(broker: &Administrator<'_>, deadline: Instant) -> Vec<admin::Mirror> {
    let mirrors = broker.node.catalog().mirrors.values().cloned().collect();
    described(broker, mirrors, deadline).await
}

async fn described(
    broker: &Administrator<'_>,
    mirrors: Vec<Mirror>,
    deadline: Instant,
) -> Vec<admin::Mirror> {
    if mirrors.is_empty() {
        return Vec::new();
    }
    let catalog = broker.node.catalog();
    let reports = remote::mirrors(broker, deadline).await;
    mirrors.iter().map(|mirror| wire_mirror(&catalog, mirror, &reports)).collect()
}

async fn response(
    broker: &Administrator<'_>,
    name: &str,
    deadline: Instant,
) -> Result<MirrorResponse, Fault> {
    let found = list(broker, &ListMirrorsRequest { name: name.to_owned() }, deadline).await?;
    Ok(MirrorResponse { mirror: found.mirrors.into_iter().next() })
}

fn known(broker: &Administrator<'_>, name: &str) -> Result<Mirror, Fault> {
    let mirror = broker.node.catalog().mirrors.get(name).cloned();
    mirror.ok_or_else(|| Fault::NotFound(errors::text!("there is no mirror {name}")))
}

fn wire_mirror(catalog: &Catalog, mirror: &Mirror, reports: &[(NodeId, MirrorReports)]) -> admin::Mirror {
    let link = &mirror.link;
    let report = reports.iter().filter_map(|(_, report)| report.links.get(&link.name));
    let mut report = report.max_by_key(|report| report.read_ms).cloned().unwrap_or_default();
    // A promotion can create a copy after the last report, and a mirror that has ended makes no further report.
    let read_ms = report.read_ms.unwrap_or(u64::MAX);
    report.refused.retain(|(name, _)| {
        let copied = mirror.copies.get(name).zip(catalog.topics.get(name));
        copied.is_none_or(|(copy, topic)| {
            copy.is_written() || copy.topic != topic.id || topic.created_ms <= read_ms
        })
    });
    for (name, copy) in mirror.copies.iter().filter(|(_, copy)| copy.is_written()) {
        report.refused.extend(copy.left_out.iter().map(|it| (name.clone(), it.text(name))));
    }
    let copies = wire_copies(catalog, mirror, &report, reports);
    let written = copies.iter().filter(|copy| is_written(copy)).map(|copy| copy.read_unix_ms);
    // `None` is lower than all times.
    let read_unix_ms = written.min().flatten();
    let state = match (mirror.paused, mirror.ended) {
        (_, true) if copies.iter().any(is_written) => "promoting",
        (_, true) => "promoted",
        (true, _) => "paused",
        (false, false) => "copying",
    };
    let mut wire = admin::Mirror {
        name: link.name.clone(),
        from: link.source.endpoints.clone(),
        source_id: link.cluster.to_string(),
        source: report.source,
        topics: link.topics.clone(),
        groups: link.groups.clone(),
        left_behind: mirror.left_behind.iter().cloned().map(wire_item).collect(),
        access_key: link.source.access_key.clone(),
        state: state.to_owned(),
        created_unix_ms: mirror.created_ms as i64,
        error: report.error.unwrap_or_default(),
        waiting: report.waiting,
        behind: copies.iter().filter_map(|copy| copy.behind).sum(),
        behind_ms: copies.iter().map(|copy| copy.behind_ms).max().unwrap_or(0),
        read_unix_ms,
        copies,
        refused: report.refused.into_iter().map(|(topic, why)| RefusedTopic { topic, why }).collect(),
        ..admin::Mirror::default()
    };
    doctor::mirrors::assess(&mut wire, report.read_ms, raft::clock::now_ms());
    wire
}

/// Whether the mirror still writes a copy.
fn is_written(copy: &MirroredTopic) -> bool {
    matches!(copy.state.as_str(), "copying" | "promoting")
}

fn wire_copies(
    catalog: &Catalog,
    mirror: &Mirror,
    link: &LinkReport,
    reports: &[(NodeId, MirrorReports)],
) -> Vec<MirroredTopic> {
    // After an election, two nodes can report on a broker group for a moment.
    let mut found: BTreeMap<TopicId, BTreeMap<RaftGroupId, (NodeId, &CopyReport)>> = BTreeMap::new();
    for (node, report) in reports {
        for (_, group, topic, copy) in report.copies.iter().filter(|(name, ..)| *name == mirror.link.name) {
            found.entry(*topic).or_default().insert(*group, (*node, copy));
        }
    }
    let copies = mirror.copies.iter().map(|(name, copy)| {
        let topic = catalog.topics.get(name).filter(|topic| topic.id == copy.topic);
        let mut wire = MirroredTopic { topic: name.clone(), ..MirroredTopic::default() };
        if let CopyState::Promoted { at_ms, missing, answered } = copy.state {
            wire.state = "promoted".to_owned();
            (wire.promoted_unix_ms, wire.missing) = (Some(at_ms as i64), missing);
            wire.source_answered = answered;
            if let Some(compared) = &copy.compared {
                (wire.compared_brokers, wire.timers_compared) = (compared.brokers.clone(), compared.timers);
            }
            return wire;
        }
        let Some(topic) = topic else {
            wire.state = "deleted".to_owned();
            return wire;
        };
        let is_promoting = copy.state != CopyState::Copying;
        wire.state = if is_promoting { "promoting" } else { "copying" }.to_owned();
        let groups = found.remove(&copy.topic).unwrap_or_default();
        let mut each = groups.values().map(|(_, report)| *report);
        let mut sum = each.next().cloned().unwrap_or_default();
        each.for_each(|report| sum.add(report));
        let is_whole = groups.len() >= topic.groups().len();
        if let Some(lag) = measured_lag(is_whole.then_some(&sum), link, name) {
            (wire.behind, wire.behind_ms) = (Some(lag.messages), lag.oldest_ms);
            wire.read_unix_ms = Some(lag.read_ms as i64);
        }
        if !is_whole && !mirror.paused && !is_promoting {
            sum.error.get_or_insert_with(|| format!("no leader reports on some queues of topic {name}"));
        }
        wire.nodes = groups.values().map(|(node, _)| node.0).collect::<BTreeSet<_>>().into_iter().collect();
        wire.missed = sum.missed.max(copy.missed());
        wire.error = sum.error.unwrap_or_default();
        wire
    });
    copies.collect()
}

/// The lag of a copy, with the time of the answer that it was measured from.
#[derive(Debug, PartialEq, Eq)]
struct Lag {
    messages: u64,
    /// The age of the oldest of them; 0 if the answer has none.
    oldest_ms: u64,
    read_ms: u64,
}

/// Takes all numbers from one report, and none from a report without a time. `queues` is the sum of all queues of the copy, or
/// `None` if some have no report.
fn measured_lag(queues: Option<&CopyReport>, link: &LinkReport, topic: &str) -> Option<Lag> {
    match queues {
        Some(&CopyReport { behind: Some(messages), behind_ms, read_ms, .. }) => {
            Some(Lag { messages, oldest_ms: behind_ms, read_ms: read_ms? })
        }
        // Some broker group has no leader that reads. The leader of `meta` has looked at all queues, some time ago.
        _ => Some(Lag { messages: *link.behind.get(topic)?, oldest_ms: 0, read_ms: link.read_ms? }),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[tokio::test]
    async fn two_operators_change_a_mirror_at_once() {
        let stored = Mutex::new(NewMirror {
            name: "dr".into(),
            source: MirrorSource::default(),
            cluster: ClusterId(7),
            topics: vec!["orders".into()],
            groups: Vec::new(),
        });
        let stored = &stored;
        let latest = || Ok(stored.lock().unwrap().clone());
        let change = |before: NewMirror| async move {
            // The other operator's change comes while the source answers.
            stored.lock().unwrap().groups = vec!["billing".into()];
            Ok(NewMirror { topics: vec!["prices".into()], ..before })
        };
        let changed = based_on_latest(latest, change).await.unwrap();
        assert_eq!((changed.topics, changed.groups), (vec!["prices".into()], vec!["billing".into()]));
    }

    #[test]
    fn a_lag_is_shown_only_with_its_own_answer() {
        let link =
            LinkReport { behind: [("orders".into(), 9)].into(), read_ms: Some(100), ..LinkReport::default() };
        let queues =
            CopyReport { behind: Some(3), behind_ms: 7, read_ms: Some(200), ..CopyReport::default() };
        let lag = |queues: CopyReport| measured_lag(Some(&queues), &link, "orders");
        assert_eq!(lag(queues.clone()), Some(Lag { messages: 3, oldest_ms: 7, read_ms: 200 }));
        assert_eq!(lag(CopyReport { read_ms: None, ..queues.clone() }), None);
        assert_eq!(
            lag(CopyReport { behind: None, ..queues }),
            Some(Lag { messages: 9, oldest_ms: 0, read_ms: 100 })
        );
        assert_eq!(measured_lag(None, &LinkReport { read_ms: None, ..link }, "orders"), None);
    }

    #[test]
    fn only_the_end_of_a_name_may_be_open() {
        let check = |topics: &[&str]| {
            check_patterns(&topics.iter().map(ToString::to_string).collect::<Vec<_>>(), &[])
        };
        assert!(check(&["orders", "stock-*", "stock.*", "*"]).is_ok());
        for wrong in ["", "*orders", "or*ers*"] {
            assert!(check(&["orders", wrong]).is_err(), "{wrong}");
        }
    }

    #[test]
    fn half_of_a_protection_is_refused() {
        let open = MirrorSource::default;
        assert!(check_access(&open()).is_ok());
        assert!(check_access(&MirrorSource { secret: vec![1], ..open() }).is_err());
        assert!(check_access(&MirrorSource { tls_server_name: "eu".into(), ..open() }).is_err());
    }
}
