//! What holds up messages: one list with the causes, for the command line, the doctor, the console and the HTTP API.
//!
//! Each node reports the broker groups that it leads, from its last walk over all cursors (see `raft/src/reports/lag.rs`), and
//! the consumer groups that read through it. So a call reads no tables, however many consumer groups there are.

mod causes;
mod holds;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use self::causes::{Patience, Rate, Subscriber};
use broker::remote::{self, LagTotals};
use broker::reports::stuck::{DeadLetters, HeldMessage, Overdue, StuckReport, Transactions};
use broker::{Administrator, Caller, Fault};
use futures::future::join_all;
use machine::access::{Action, Target};
use machine::hash::hash64;
use machine::names::RaftGroupId;
use machine::request::Rejection;
use proto::admin::{Lag, ListStuckRequest, ListStuckResponse, Stuck, TierFault};
use raft::clock;
use raft::limits::STUCK_ATTEMPTS;
use raft::node::{Cause, Effect};
use tokio::time::Instant;

use crate::limits::{STUCK_LISTED_DEFAULT, STUCK_LISTED_MAX};
use crate::lookups::trace::client_name;
use crate::{lags, tier};

/// Lists the causes in consumer groups and topics that the caller may list.
///
/// # Errors
/// The consumer group or the topic of the request does not exist.
pub(super) async fn list(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: &ListStuckRequest,
    deadline: Instant,
) -> Result<ListStuckResponse, Fault> {
    let (catalog, group, topic) = (broker.node.catalog(), &request.group, &request.topic);
    let may_list = |target: Target<'_>| broker.access.may(caller, Action::List, target);
    // A misspelled name would otherwise look as if nothing were stuck.
    let knows_group = catalog.consumers.contains_key(group) && may_list(Target::group(group));
    if !group.is_empty() && !knows_group {
        return Err(Rejection::ConsumerNotFound { name: group.clone() }.into());
    }
    let knows_topic = catalog.topics.contains_key(topic) && may_list(Target::topic(topic));
    if !topic.is_empty() && !knows_topic {
        return Err(Rejection::TopicNotFound { name: topic.clone() }.into());
    }
    let is_wanted = |asked: &str, name: &str, target: Target<'_>| {
        (asked.is_empty() || asked == name) && (name.is_empty() || may_list(target))
    };
    let wanted = |group: &str, topic: &str| {
        is_wanted(&request.group, group, Target::group(group))
            && is_wanted(&request.topic, topic, Target::topic(topic))
    };
    // Only a caller who may list all topics may list the empty name.
    let sees_all = may_list(Target::topic(""));
    let is_whole = group.is_empty() && topic.is_empty();
    let mut answer = find(broker, request, wanted, sees_all && is_whole, deadline).await;
    answer.timers = answer.timers.filter(|_| sees_all && answer.silent_groups.is_empty());
    // No name has a `*`, so only a rule for all consumer groups allows this one.
    answer.filtered = (topic.is_empty() && !sees_all) || (group.is_empty() && !may_list(Target::group("*")));
    Ok(answer)
}

/// All causes, for the doctor. It does not check permissions.
pub(super) async fn all(broker: &Administrator<'_>, deadline: Instant) -> ListStuckResponse {
    find(broker, &ListStuckRequest::default(), |_, _| true, true, deadline).await
}

/// `wanted`: whether to list causes of a consumer group and a topic; both may be empty. `counts_all`: whether to count messages
/// that the nodes did not name.
async fn find(
    broker: &Administrator<'_>,
    request: &ListStuckRequest,
    wanted: impl Fn(&str, &str) -> bool,
    counts_all: bool,
    deadline: Instant,
) -> ListStuckResponse {
    let (lags, reports, faults, skipped) = tokio::join!(
        async { remote::lags(broker, deadline).await.lags },
        remote::stuck(broker, deadline),
        store_faults(broker, deadline),
        Box::pin(broker::ended::skipped(broker, deadline))
    );
    let (catalog, now_ms) = (broker.node.catalog(), clock::now_ms());
    let is_full =
        reports.iter().filter_map(|it| it.holds.as_ref()).flatten().any(|it| it.cause == Cause::DiskFull);
    let fills_disk = if is_full { broker.most_unacked().await } else { None };
    let patience = Patience::of(request.longer_than_ms);
    // A node that does not answer may serve consumers.
    let all_answered = reports.len() >= broker.live_nodes().len();
    let idle = Idle::of(&reports).filter(|_| all_answered);
    let limit = match request.limit as usize {
        0 => STUCK_LISTED_DEFAULT,
        limit => limit.min(STUCK_LISTED_MAX),
    };
    let mut found = Found { limit, ..Found::default() };

    let messages = reports.iter().flat_map(|report| &report.messages);
    let is_stuck = |message: &&HeldMessage| {
        let since_ms = message.held_since_ms.or(message.blocked_since_ms);
        let held_ms = since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        message.attempt >= STUCK_ATTEMPTS || held_ms >= patience.lease_ms
    };
    let mut held: Vec<&HeldMessage> =
        messages.filter(is_stuck).filter(|message| wanted(&message.group, &message.topic)).collect();
    held.sort_by_key(|message| (Reverse(message.behind), Reverse(message.attempt), message.held_since_ms));
    found.left_out += held.len().saturating_sub(limit) as u64;
    held.truncate(limit);
    let clients = clients_of(broker, &held, deadline).await;
    let held = held.into_iter().zip(&clients).map(|(message, client)| causes::held(message, client));
    found.add(held.collect());
    if counts_all {
        found.left_out += reports.iter().map(|report| report.more_messages).sum::<u64>();
    }

    let behind = lags.iter().filter(|lag| lag.messages.max(lag.ready) > 0 && wanted(&lag.group, &lag.topic));
    let mut behind: Vec<&LagTotals> = behind.collect();
    behind.sort_by(|one, other| other.messages.cmp(&one.messages).then_with(|| one.group.cmp(&other.group)));
    let mut ready = HashMap::<&str, u64>::new();
    lags.iter().for_each(|lag| *ready.entry(&lag.group).or_default() += lag.ready);
    let waiting = behind.iter().filter_map(|&lag| {
        let settings = &catalog.consumers.get(&lag.group)?.settings;
        let (ready, shares) = (ready[lag.group.as_str()], catalog.groups.len() as u64);
        let subscriber = Subscriber {
            lag,
            is_paused: settings.paused,
            rate: settings.rate().map(|rate| Rate {
                count: rate.count,
                period_s: rate.period_s,
                shares,
                ready,
            }),
            queues: catalog.topics.get(&lag.topic)?.queues.len(),
            idle_ms: idle.as_ref().map_or(0, |idle| idle.ms(&lag.group, &lag.topic)),
            store_fault: faults.uploads.get(&lag.topic).map(String::as_str),
        };
        causes::waiting(subscriber, patience, now_ms)
    });
    let holds = holds::causes(&reports, &lags, fills_disk.as_ref(), &wanted, patience, now_ms);
    by_reason(waiting.collect(), holds).into_values().for_each(|causes| found.add(causes));
    let largest = behind.iter().take(limit).map(|&lag| Lag {
        idle_ms: idle.as_ref().map(|idle| idle.ms(&lag.group, &lag.topic)),
        ..lags::wire(&catalog, lag.clone())
    });
    let largest: Vec<Lag> = largest.collect();

    // A consumer group that cannot get its first message has no cursor, and so no lag.
    let unreadable = faults.reads.iter().filter(|(topic, _)| {
        let group = &request.group;
        wanted(group, topic)
            && (group.is_empty()
                || has_read(&reports, group, topic)
                || behind.iter().any(|lag| lag.topic == **topic))
    });
    found.add(unreadable.map(|(topic, fault)| causes::unreadable(topic, fault)).collect());

    let differing = differing_subscriptions(&reports, &lags).into_values();
    found.add(differing.filter(|cause| wanted(&cause.group, &cause.topic)).collect());

    // A broker group that does not answer is listed as silent.
    let skipped = skipped.unwrap_or_default().into_iter().filter(|it| wanted(&it.group, &it.topic));
    found.add(skipped.map(causes::skipped).collect());

    let letters = dead_letters(&reports).into_values();
    let letters = letters.filter(|letters| wanted(&letters.group, &letters.topic));
    found.add(letters.map(|letters| causes::dead_letters(&letters)).collect());

    let has_producers = |topic: &str| reports.iter().any(|report| report.producers.contains_key(topic));
    let open = transactions(&reports).into_values().filter(|open| wanted("", &open.topic));
    let open =
        open.filter_map(|open| causes::transactions(&open, has_producers(&open.topic), patience, now_ms));
    found.add(open.collect());

    let overdue = overdue(&reports).into_values().filter(|timers| wanted("", &timers.topic));
    found.add(overdue.map(|timers| causes::overdue(&timers)).collect());

    found.stuck.sort_by_key(worst_first);
    ListStuckResponse {
        stuck: found.stuck,
        left_out: found.left_out,
        silent_groups: silent_groups(broker, &reports, &faults.unknown_groups),
        readers_unknown: idle.is_none() && behind.iter().any(|lag| lag.ready > 0),
        timers: Some(reports.iter().map(|report| report.timers).sum()),
        lags: largest,
        holds_known: all_answered && reports.iter().all(|report| report.holds.is_some()),
        filtered: false,
    }
}

/// Both lists by reason, without a cause twice. Consumers that a limit holds back are not slow.
fn by_reason(mut waiting: Vec<Stuck>, holds: Vec<Stuck>) -> BTreeMap<String, Vec<Stuck>> {
    let held = holds.iter().filter(|it| it.effect == Effect::HoldsBack.name());
    let held: BTreeSet<(&String, &String)> = held.map(|it| (&it.group, &it.topic)).collect();
    waiting.retain(|it| it.reason != Cause::SlowConsumers.code() || !held.contains(&(&it.group, &it.topic)));
    let mut seen = BTreeSet::new();
    let mut by_reason: BTreeMap<String, Vec<Stuck>> = BTreeMap::new();
    for cause in waiting.into_iter().chain(holds) {
        if seen.insert((cause.reason.clone(), cause.group.clone(), cause.topic.clone())) {
            by_reason.entry(cause.reason.clone()).or_default().push(cause);
        }
    }
    by_reason
}

/// The problems of the object store, by tiered topic with old messages there.
#[derive(Default)]
struct StoreFaults {
    uploads: BTreeMap<String, String>,
    reads: BTreeMap<String, TierFault>,
    unknown_groups: Vec<String>,
}

async fn store_faults(broker: &Administrator<'_>, deadline: Instant) -> StoreFaults {
    if !broker.node.catalog().topics.values().any(|topic| topic.settings.is_tiered()) {
        return StoreFaults::default();
    }
    let tier = tier::get(broker, deadline).await;
    let mut faults =
        StoreFaults { unknown_groups: doctor::tier::unknown_groups(&tier), ..StoreFaults::default() };
    for group in tier.groups {
        for topic in group.topics.into_iter().filter(|it| it.objects > 0) {
            match (&group.unreadable, &group.fault) {
                (Some(fault), _) => _ = faults.reads.insert(topic.topic, fault.clone()),
                (None, Some(fault)) => _ = faults.uploads.insert(topic.topic, fault.text.clone()),
                (None, None) => {}
            }
        }
    }
    faults
}

/// Whether a consumer group has tried to read a topic recently.
fn has_read(reports: &[StuckReport], group: &str, topic: &str) -> bool {
    let mut readers = reports.iter().filter_map(|report| report.readers.as_ref()).flatten();
    readers.any(|it| it.group == group && it.topic == topic)
}

/// The causes of all kinds, at most `limit` of each.
#[derive(Default)]
struct Found {
    stuck: Vec<Stuck>,
    left_out: u64,
    limit: usize,
}

impl Found {
    /// Adds the causes of one kind.
    fn add(&mut self, mut causes: Vec<Stuck>) {
        causes.sort_by_key(worst_first);
        self.left_out += causes.len().saturating_sub(self.limit) as u64;
        causes.truncate(self.limit);
        self.stuck.append(&mut causes);
    }
}

/// Urgent causes first, and those that hold up the most messages.
fn worst_first(stuck: &Stuck) -> (bool, Reverse<u64>, i64) {
    (!stuck.urgent, Reverse(stuck.messages), stuck.since_unix_ms)
}

/// How long nobody has read, by consumer group and topic.
type IdleMs<'a> = HashMap<(&'a str, &'a str), u64>;

/// The idle times as each node knows them, and since when it knows them.
struct Idle<'a>(Vec<(IdleMs<'a>, u64)>);

impl<'a> Idle<'a> {
    /// `None` if a node cannot tell.
    fn of(reports: &'a [StuckReport]) -> Option<Idle<'a>> {
        let of_node = |report: &'a StuckReport| {
            let readers = report.readers.as_ref()?.iter();
            let idle = readers.map(|it| ((it.group.as_str(), it.topic.as_str()), it.idle_ms));
            let idle: IdleMs<'_> = idle.collect();
            Some((idle, report.readers_known_ms))
        };
        reports.iter().map(of_node).collect::<Option<Vec<_>>>().map(Idle)
    }

    fn ms(&self, group: &str, topic: &str) -> u64 {
        let idle =
            self.0.iter().map(|(idle, known_ms)| idle.get(&(group, topic)).copied().unwrap_or(*known_ms));
        idle.min().unwrap_or(0)
    }
}

/// The names of the clients that got these messages last.
async fn clients_of(broker: &Administrator<'_>, held: &[&HeldMessage], deadline: Instant) -> Vec<String> {
    let groups: BTreeSet<&str> = held.iter().map(|message| message.group.as_str()).collect();
    let asked = groups.into_iter().map(|group| remote::clients_of(broker, group, deadline));
    let known: HashMap<u64, String> = join_all(asked)
        .await
        .into_iter()
        .flatten()
        .map(|client| (hash64(client.client_id.as_bytes()), client.client_id))
        .collect();
    let name = |message: &&HeldMessage| match known.get(&message.client) {
        Some(name) => name.clone(),
        None => client_name(broker, message.client),
    };
    held.iter().map(name).collect()
}

/// The consumer groups whose clients have different subscriptions, over all nodes.
fn differing_subscriptions<'r>(reports: &'r [StuckReport], lags: &[LagTotals]) -> BTreeMap<&'r str, Stuck> {
    let (mut firsts, mut found) = (HashMap::new(), BTreeMap::new());
    for client in reports.iter().flat_map(|report| &report.subscribed) {
        let first = *firsts.entry(client.group.as_str()).or_insert(client);
        // The heartbeat of a client with new subscriptions reaches one node after the other.
        if first.client != client.client {
            found.extend(
                causes::subscriptions(first, client, lags).map(|cause| (client.group.as_str(), cause)),
            );
        }
    }
    found
}

/// The new dead letters by consumer group, over all nodes.
fn dead_letters(reports: &[StuckReport]) -> BTreeMap<&str, DeadLetters> {
    let mut sums: BTreeMap<&str, DeadLetters> = BTreeMap::new();
    for letters in reports.iter().flat_map(|report| &report.dead_letters) {
        let first = || DeadLetters { messages: 0, ..letters.clone() };
        let sum = sums.entry(letters.group.as_str()).or_insert_with(first);
        sum.messages += letters.messages;
        sum.is_cut |= letters.is_cut;
        sum.since_ms = sum.since_ms.min(letters.since_ms);
    }
    sums
}

/// The open transactions by topic, over all nodes, with the oldest one.
fn transactions(reports: &[StuckReport]) -> BTreeMap<&str, Transactions> {
    let mut sums: BTreeMap<&str, Transactions> = BTreeMap::new();
    for open in reports.iter().flat_map(|report| &report.transactions) {
        let first = || Transactions { messages: 0, ..open.clone() };
        let sum = sums.entry(open.topic.as_str()).or_insert_with(first);
        let messages = sum.messages + open.messages;
        if open.since_ms < sum.since_ms {
            sum.clone_from(open);
        }
        sum.messages = messages;
    }
    sums
}

/// The overdue timers by topic, over all nodes.
fn overdue(reports: &[StuckReport]) -> BTreeMap<&str, Overdue> {
    let mut sums: BTreeMap<&str, Overdue> = BTreeMap::new();
    for timers in reports.iter().flat_map(|report| &report.overdue) {
        let first = || Overdue { messages: 0, ..timers.clone() };
        let sum = sums.entry(timers.topic.as_str()).or_insert_with(first);
        sum.messages += timers.messages;
        sum.is_cut |= timers.is_cut;
        sum.since_ms = sum.since_ms.min(timers.since_ms);
    }
    sums
}

/// The broker groups that no report covers, and those in `unknown`.
fn silent_groups(broker: &Administrator<'_>, reports: &[StuckReport], unknown: &[String]) -> Vec<String> {
    let covered: BTreeSet<u32> = reports.iter().flat_map(|report| &report.groups).copied().collect();
    let groups = broker.node.groups().into_iter().filter(|group| *group != RaftGroupId::META);
    groups
        .filter(|group| !covered.contains(&group.0) || unknown.contains(&group.to_string()))
        .map(|group| group.to_string())
        .collect()
}
