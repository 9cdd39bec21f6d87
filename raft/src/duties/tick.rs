//! Periodic tasks of a node: renew leases, flush tables, create snapshots.

use std::sync::Arc;
use std::time::Duration;

use machine::command;
use machine::names::RaftGroupId;
use tokio::time::Instant;

use crate::clock;
use crate::duties::{
    balance, compaction, exhausted, leftovers, lite_idle, mirrors, spread_barrier, spread_driver, tier,
    timer_release,
};
use crate::duties::{retention, space, stall};
use crate::group::Group;
use crate::node::NodeInner;
use crate::requests::transactions;
use crate::routing::route::Leader;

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
pub(crate) fn start(node: &Arc<NodeInner>) {
    node.spawn(super::keep_time::keep_time(node.clone()));
    node.spawn(space::keep_looking(node.clone()));
}

/// Starts the periodic tasks of one Raft group.
pub(crate) fn start_group(node: &Arc<NodeInner>, group: &Group) {
    node.spawn(keep_beating(node.clone(), group.clone()));
    node.spawn(keep_flushing(node.clone(), group.clone()));
    node.spawn(stall::keep_looking(node.clone(), group.clone()));
    node.spawn(keep_snapshotting(node.clone(), group.clone()));
    if group.id == RaftGroupId::META {
        node.spawn(balance::keep_balancing(node.clone()));
        node.spawn(spread_driver::keep_spreading(node.clone(), group.clone()));
        node.spawn(mirrors::links::keep_looking(node.clone(), group.clone()));
        node.spawn(mirrors::promote::keep_promoting(node.clone(), group.clone()));
    } else {
        node.spawn(spread_barrier::keep_clearing(node.clone(), group.clone()));
        node.spawn(keep_renewing(node.clone(), group.clone()));
        node.spawn(timer_release::keep_releasing(node.clone(), group.clone()));
        node.spawn(lite_idle::keep_expiring(node.clone(), group.clone()));
        node.spawn(leftovers::keep_deleting(node.clone(), group.clone()));
        node.spawn(mirrors::pull::keep_pulling(node.clone(), group.clone()));
        node.spawn(mirrors::promote::keep_sealing(node.clone(), group.clone()));
        node.spawn(compaction::keep_compacting(node.clone(), group.clone()));
        node.spawn(tier::keep_packing(node.clone(), group.clone()));
        node.spawn(exhausted::keep_dead_lettering(node.clone(), group.clone()));
        node.spawn(transactions::keep_checking(node.clone(), group.clone()));
        // `meta` has no retention: its log grows by a few records a day.
        retention::start(node, group);
    }
}

/// Sends the heartbeats of a healthy Raft group, and starts Raft's own timer when one is missed.
async fn keep_beating(node: Arc<NodeInner>, group: Group) {
    let every = node.options.tuning.resting_heartbeat();
    let mut ticks = node.ticks(every);
    while ticks.next().await {
        node.unless_stopped(group.beat(every)).await;
    }
}

async fn keep_renewing(node: Arc<NodeInner>, group: Group) {
    let mut ticks = node.ticks(RENEW_EVERY);
    while ticks.next().await {
        if !matches!(node.leader(group.id), Leader::Here) {
            continue;
        }
        let ending_by_ms = clock::now_ms() + RENEW_AHEAD_MS;
        let clients: Vec<u64> = {
            let replica = group.replica();
            let clients = replica.broker().expiring_auto_leases(ending_by_ms);
            clients.into_iter().filter(|client| node.presence.client_online(*client)).collect()
        };
        if !clients.is_empty() {
            let command = command::encode_renew_leases(&clients, ending_by_ms, RENEWAL_MS);
            if let Err(error) = node.submit_done(group.id, command, Instant::now() + RENEW_EVERY).await {
                tracing::warn!(group = %group.id, %error, "cannot renew leases");
            }
        }
    }
}

async fn keep_flushing(node: Arc<NodeInner>, group: Group) {
    let mut ticks = node.ticks(FLUSH_LOOK_EVERY);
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
            node.failure.tell(format!("the tables of {} failed: {error}", group.id));
        }
    }
}

/// Creates a snapshot after a number of log bytes, then purges the entries that it covers, as far as Raft allows.
async fn keep_snapshotting(node: Arc<NodeInner>, group: Group) {
    let mut ticks = node.ticks(SNAPSHOT_LOOK_EVERY);
    let mut not_due_at = None;
    while ticks.next().await {
        let (checked, log_bytes) = (group.clone(), node.options.tuning.snapshot_log_bytes);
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
        let reach = group.purge_limit(node.options.tuning.snapshot_entries_kept);
        let purged = group.store.log().pointers().purged.map(|purged| purged.index);
        if let Some(last) = reach.filter(|_| reach > purged)
            && group.purge_log(last).await.is_err()
        {
            return;
        }
    }
}
