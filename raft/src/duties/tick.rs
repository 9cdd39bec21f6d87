//! Periodic tasks of a node: renew leases, flush tables, create snapshots.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use machine::access::{Action, Asked, Target};
use machine::catalog::Catalog;
use machine::command;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use tokio::time::Instant;

use crate::clock;
use crate::duties::{
    Duties, balance, compaction, exhausted, leftovers, lite_idle, retention, segments, space, spread_barrier,
    spread_driver, stall, timer_release,
};
use crate::group::Group;
use crate::latest::Latest;
use crate::requests::transactions;
use crate::{mirrors, tier};

/// How often the leader looks for leases to renew.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// Leases that end within this time are renewed.
const RENEW_AHEAD_MS: u64 = 30_000;
/// Length of a renewed lease.
const RENEWAL_MS: u64 = 60_000;
/// Maximum time between two flushes of the memtables. It limits the replay at a start.
const FLUSH_EVERY: Duration = Duration::from_secs(60);
/// Maximum bytes of log between two flushes.
const FLUSH_LOG_BYTES: u64 = 256 << 20;
const FLUSH_LOOK_EVERY: Duration = Duration::from_secs(2);
const SNAPSHOT_LOOK_EVERY: Duration = Duration::from_secs(1);

/// Starts the periodic tasks of the node. They end when the node stops.
pub(crate) fn start(duties: &Arc<Duties>) {
    duties.router.spawn(super::keep_time::keep_time(duties.clone()));
    duties.router.spawn(space::keep_looking(duties.clone()));
}

/// Starts the periodic tasks of one Raft group.
pub(crate) fn start_group(duties: &Arc<Duties>, group: &Group) {
    let router = &duties.router;
    router.spawn(keep_beating(duties.clone(), group.clone()));
    router.spawn(keep_flushing(duties.clone(), group.clone()));
    router.spawn(stall::keep_looking(router.clone(), group.clone(), duties.tuning.election_timeout));
    router.spawn(keep_snapshotting(duties.clone(), group.clone()));
    if group.id == RaftGroupId::META {
        router.spawn(balance::keep_balancing(duties.clone(), group.clone()));
        router.spawn(spread_driver::keep_spreading(router.clone(), group.clone()));
        router.spawn(mirrors::duties::links::keep_looking(duties.clone(), group.clone()));
        router.spawn(mirrors::duties::promote::keep_promoting(duties.clone(), group.clone()));
    } else {
        router.spawn(spread_barrier::keep_clearing(duties.clone(), group.clone()));
        router.spawn(keep_renewing(duties.clone(), group.clone()));
        super::undelivered_leases::start(duties, group.clone());
        router.spawn(timer_release::keep_releasing(router.clone(), group.clone()));
        router.spawn(lite_idle::keep_expiring(duties.clone(), group.clone()));
        router.spawn(leftovers::keep_deleting(duties.clone(), group.clone()));
        router.spawn(super::type_fences::keep_opening(duties.clone(), group.clone()));
        router.spawn(super::kept_starts::keep_updating(duties.clone(), group.clone()));
        router.spawn(mirrors::duties::pull::keep_pulling(duties.clone(), group.clone()));
        router.spawn(mirrors::duties::promote::keep_sealing(duties.clone(), group.clone()));
        router.spawn(compaction::keep_compacting(duties.clone(), group.clone()));
        router.spawn(tier::duties::keep_packing(duties.clone(), group.clone()));
        router.spawn(tier::duties::audit::keep_auditing(duties.clone(), group.clone()));
        router.spawn(exhausted::keep_dead_lettering(duties.clone(), group.clone()));
        router.spawn(transactions::keep_checking(duties.requests.clone(), group.clone()));
        // `meta` has no retention: its log grows by a few records a day.
        router.spawn(retention::keep_trimming(duties.clone(), group.clone()));
        router.spawn(segments::keep_deleting(duties.clone(), group.clone()));
    }
}

/// Sends the heartbeats of a healthy Raft group, and starts Raft's own timer when one is missed.
async fn keep_beating(duties: Arc<Duties>, group: Group) {
    let every = duties.tuning.resting_heartbeat();
    let mut ticks = duties.router.ticks(every);
    while ticks.next().await {
        duties.router.unless_stopped(group.beat(every)).await;
    }
}

async fn keep_renewing(duties: Arc<Duties>, group: Group) {
    duties.while_leading(&group, RENEW_EVERY, renew, || ()).await;
}

async fn renew(duties: &Duties, group: &Group, (): &mut ()) {
    let ending_by_ms = clock::now_ms() + RENEW_AHEAD_MS;
    let expiring = group.replica().broker().expiring_auto_leases(ending_by_ms);
    if expiring.is_empty() {
        return;
    }
    let catalog = duties.router.catalog.latest();
    let topics: BTreeMap<_, _> = catalog.topics.values().map(|it| (it.id, Target::topic(&it.name))).collect();
    let groups: BTreeMap<_, _> =
        catalog.consumers.values().map(|it| (it.id, Target::group(&it.name))).collect();
    let (mut clients, mut except) = (Vec::new(), Vec::new());
    for leases in expiring {
        let Some(user) = duties.router.presence.online_user(leases.client) else { continue };
        // A catalog that lags may lack a name. That must not end a lease.
        let mut targets = topics.get(&leases.topic).into_iter().chain(groups.get(&leases.consumer));
        if user.is_none_or(|user| targets.all(|target| may_read(&catalog, &user, *target))) {
            clients.push(leases.client);
        } else if duties.router.knows(FeatureLevel::PARTIAL_RENEWALS) {
            except.push(leases);
        }
    }
    clients.dedup();
    except.retain(|leases| clients.binary_search(&leases.client).is_ok());
    if !clients.is_empty() {
        let command = command::encode_renew_leases_except(&clients, &except, ending_by_ms, RENEWAL_MS);
        if let Err(error) = duties.router.submit_done(group.id, command, Instant::now() + RENEW_EVERY).await {
            tracing::warn!(group = %group.id, %error, "cannot renew leases");
        }
    }
}

fn may_read(catalog: &Catalog, (name, source): &(String, IpAddr), target: Target<'_>) -> bool {
    let asked = Asked { action: Action::Subscribe, target, source: *source };
    catalog.users.get(name).is_some_and(|user| user.may(asked).is_allowed())
}

async fn keep_flushing(duties: Arc<Duties>, group: Group) {
    let mut ticks = duties.router.ticks(FLUSH_LOOK_EVERY);
    let position = || group.store.log().pointers().next_position;
    let (mut flushed_at, mut flushed_to) = (Instant::now(), position());
    while ticks.next().await {
        let now = position();
        let grown = now.0.saturating_sub(flushed_to.0);
        if grown == 0 || (grown < FLUSH_LOG_BYTES && flushed_at.elapsed() < FLUSH_EVERY) {
            continue;
        }
        (flushed_at, flushed_to) = (Instant::now(), now);
        let durability = group.replica().durability();
        let flushed = crate::platform::spawn_blocking(move || durability.flush()).await;
        if let Ok(Err(error)) = flushed {
            duties.router.failure.tell(format!("the tables of {} failed: {error}", group.id));
        }
    }
}

/// Creates a snapshot after a number of log bytes, then purges the entries that it covers, as far as Raft allows.
async fn keep_snapshotting(duties: Arc<Duties>, group: Group) {
    let mut ticks = duties.router.ticks(SNAPSHOT_LOOK_EVERY);
    let mut not_due_at = None;
    while ticks.next().await {
        let (checked, log_bytes) = (group.clone(), duties.tuning.snapshot_log_bytes);
        // Handing the look to another thread costs more than the look, so a log at rest is skipped.
        let now = (group.store.log().pointers().next_position, group.raft_state().applied);
        let is_due = not_due_at != Some(now)
            && crate::platform::spawn_blocking(move || checked.snapshot_is_due(log_bytes))
                .await
                .unwrap_or(false);
        not_due_at = (!is_due).then_some(now);
        // The Raft group reports a fatal error itself. The node then stops.
        if is_due && group.start_snapshot().await.is_err() {
            return;
        }
        // Repeated until it is done: Raft ignores a purge up to a snapshot that it does not know yet.
        let reach = group.purge_limit(duties.tuning.snapshot_entries_kept);
        let purged = group.store.log().pointers().purged.map(|purged| purged.index);
        if let Some(last) = reach.filter(|_| reach > purged)
            && group.purge_log(last).await.is_err()
        {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::access::{Effect, Role, Rule, User};

    use super::*;

    #[test]
    fn a_renewal_needs_an_enabled_user_that_may_subscribe_from_its_address() {
        let allow = |action: Action, resource: &str| Rule {
            resource: resource.parse().expect("a resource"),
            actions: [action].into(),
            sources: ["10.0.0.0/8".parse().expect("a network")].into(),
            effect: Effect::Allow,
        };
        let user = |name: &str, enabled: bool| {
            let rules = vec![allow(Action::Subscribe, "topic:read"), allow(Action::Publish, "topic:written")];
            let user = User {
                name: name.into(),
                secret: Vec::new(),
                role: Role::Normal,
                enabled,
                created_ms: 0,
                revision: 0,
                rules,
            };
            (name.to_owned(), user)
        };
        let users = Arc::new([user("app", true), user("disabled", false)].into());
        let catalog = Catalog { users, ..Catalog::default() };
        let renews = |name: &str, source: [u8; 4], target: Target<'_>| {
            may_read(&catalog, &(name.to_owned(), IpAddr::from(source)), target)
        };
        let (inside, outside) = ([10, 0, 0, 1], [192, 0, 2, 1]);
        assert!(renews("app", inside, Target::topic("read")));
        assert!(!renews("app", outside, Target::topic("read")));
        assert!(!renews("app", inside, Target::topic("written")));
        assert!(!renews("app", inside, Target::group("read")));
        assert!(!renews("disabled", inside, Target::topic("read")));
        assert!(!renews("deleted", inside, Target::topic("read")));
    }
}
