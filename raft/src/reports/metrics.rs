//! Collects the metrics of a node: its counters, and the state of its Raft groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use machine::catalog::NodeInfo;
use machine::names::{ConsumerGroupId, NodeId, RaftGroupId, TopicId};
use machine::{MachineSizes, Replica};
use placement::zones::{Located, change};

use crate::group::Group;
use crate::group::counters::{FINISH_BOUNDS_MS, TRANSACTION_FIELDS};
use crate::latest::Latest;
use crate::measure::{Counted, Distribution, tally};
use crate::options::Retention;
use crate::reports::Reports;
use crate::reports::lag::LagReport;
use crate::routing::cluster::located;
use crate::routing::counters::RoutingCounts;
use crate::routing::route::Leader;
use crate::space::DiskStatus;

/// The ended transactions of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionMetrics {
    /// Committed transactions.
    pub committed: u64,
    /// Rolled back transactions.
    pub rolled_back: u64,
    /// Expired transactions.
    pub given_up: u64,
    /// Time from the half message to the commit, in milliseconds.
    pub commit_ms: Distribution,
}

/// The state of a broker group.
#[derive(Clone, Debug, Default)]
pub struct BrokerMetrics {
    /// The sizes of its state machine.
    pub sizes: MachineSizes,
    /// How long the oldest due timer has waited for its release, in milliseconds; 0 if none is due, or if another node leads.
    pub overdue_ms: u64,
    /// Half messages by topic.
    pub halves: Vec<(TopicId, u64)>,
    /// Messages that compaction removed while this node led the broker group.
    pub compacted: u64,
    /// How long compaction has failed or stood still, in milliseconds; 0 if it works, or another node leads.
    pub compaction_overdue_ms: u64,
}

/// The state of this node's replica of a Raft group.
#[derive(Clone, Debug)]
pub struct GroupMetrics {
    /// The Raft group.
    pub group: RaftGroupId,
    /// Whether this node is the leader.
    pub leads: bool,
    /// Whether the Raft group has a leader that answers and has a quorum, as far as this node knows.
    pub is_led: bool,
    /// The term.
    pub term: u64,
    /// Number of terms that have begun since this process opened the replica. A new replica counts from its first leader.
    pub elections: u64,
    /// Number of voters.
    pub voters: usize,
    /// Number of voters that this node reaches, including itself.
    pub live_voters: usize,
    /// Whether the loss of one zone would stop the Raft group, although other voters would prevent that.
    pub zone_risk: bool,
    /// Index of the last entry of the log.
    pub last: u64,
    /// Index of the last committed entry that this node knows of.
    pub committed: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last durable entry.
    pub durable: u64,
    /// Index of the last entry in the snapshot.
    pub snapshot: u64,
    /// Number of entries that each follower lacks, if this node is the leader.
    pub followers: Vec<(NodeId, u64)>,
    /// Bytes of log on disk.
    pub log_bytes: u64,
    /// Bytes of log in memory.
    pub cached_bytes: u64,
    /// Commands that wait for a frame.
    pub proposals: u64,
    /// Durations of syncs, in microseconds.
    pub sync_us: Distribution,
    /// Frames in each sync.
    pub sync_frames: Distribution,
    /// Bytes in each sync.
    pub sync_bytes: Distribution,
    /// The state of a broker group. `None` for `meta`.
    pub broker: Option<BrokerMetrics>,
    /// How late timers were released, in milliseconds.
    pub timer_lateness_ms: Distribution,
    /// Dead letters by topic and consumer group (see [`tally::pair`]).
    pub dead_letters: Counted<1>,
    /// Transactions by topic. The last item has no topic: it is the sum of all topics without a counter of their own.
    pub transactions: Vec<(Option<TopicId>, TransactionMetrics)>,
}

/// The metrics of a node at one moment.
#[derive(Clone, Debug)]
pub struct NodeMetrics {
    /// Number of nodes in the cluster, alive or not.
    pub members: usize,
    /// Counts of commands and requests on their way to the leaders.
    pub routed: RoutingCounts,
    /// The Raft groups with a replica on this node.
    pub groups: Vec<GroupMetrics>,
    /// The Raft groups whose replicas are all on nodes that this one cannot reach.
    pub unreachable_groups: Vec<RaftGroupId>,
    /// The lag of consumer groups in the broker groups that this node leads.
    pub lag: Arc<LagReport>,
    /// Dead letters that this node stored as copies, by topic and consumer group (see [`tally::pair`]).
    pub letter_copies: Counted<1>,
    /// The same copies, for each broker group of the cluster.
    pub letter_copies_by_group: BTreeMap<RaftGroupId, u64>,
}

fn transactions(counted: Counted<TRANSACTION_FIELDS>) -> Vec<(Option<TopicId>, TransactionMetrics)> {
    let measures = |fields: [u64; TRANSACTION_FIELDS]| TransactionMetrics {
        committed: fields[0],
        rolled_back: fields[1],
        given_up: fields[2],
        commit_ms: Distribution {
            bounds: &FINISH_BOUNDS_MS,
            counts: fields[3..TRANSACTION_FIELDS - 1].to_vec(),
            sum: fields[TRANSACTION_FIELDS - 1],
        },
    };
    let topic = |key| Some(TopicId(tally::pair(key).0));
    let mut all: Vec<_> =
        counted.names.into_iter().map(|(key, fields)| (topic(key), measures(fields))).collect();
    all.push((None, measures(counted.others)));
    all
}

/// Whether a replica reports its due timers. One that lags behind its leader still has those that were released long ago. So only
/// the leader reports them, and every replica if there is none.
fn reports_timers(leads: bool, is_led: bool) -> bool {
    leads || !is_led
}

fn broker_measures(group: &Group, reports_timers: bool) -> Option<BrokerMetrics> {
    let replica = group.replica();
    let Replica::Broker(machine) = &*replica else { return None };
    let now_ms = crate::clock::now_ms();
    Some(BrokerMetrics {
        sizes: machine.sizes(),
        overdue_ms: machine
            .next_due_ms()
            .filter(|_| reports_timers)
            .map_or(0, |due_ms| now_ms.saturating_sub(due_ms)),
        halves: machine.half_counts().iter().map(|(topic, count)| (*topic, *count)).collect(),
        compacted: group.counters.compaction.removed(),
        compaction_overdue_ms: group.counters.compaction.overdue_ms(now_ms),
    })
}

impl Reports {
    fn group_measures(&self, group: &Group) -> GroupMetrics {
        let pointers = group.store.log().pointers();
        let counters = &group.counters;
        let state = group.raft_state();
        let voters: Vec<u64> = state.voters.iter().map(|id| id.0).collect();
        let is_led = match self.router.leader(group.id) {
            Leader::Here => self.router.hears_a_quorum(&state),
            // A leader without a quorum keeps the followers that it still reaches.
            Leader::At(_) => self.router.seems_led(group.id),
            Leader::Unknown => false,
        };
        let broker = broker_measures(group, reports_timers(state.leads(), is_led));
        let followers = state.matched.iter().filter(|(node, _)| state.leads() && *node != self.router.id);
        let behind = |matched: Option<u64>| state.last_index.saturating_sub(matched.unwrap_or(0));
        GroupMetrics {
            group: group.id,
            leads: state.leads(),
            is_led,
            term: state.term,
            elections: counters.elections(state.term),
            voters: state.voters.len(),
            live_voters: state.voters.iter().filter(|id| self.router.presence.is_up(**id)).count(),
            zone_risk: self.zone_risk(group.id, &voters),
            last: state.last_index,
            committed: state.committed,
            applied: state.applied,
            durable: pointers.durable_index.unwrap_or(0),
            snapshot: group.dirs.current().map_or(0, |snapshot| snapshot.meta().last.index),
            followers: followers.map(|(node, matched)| (*node, behind(*matched))).collect(),
            log_bytes: pointers.next_position.0.saturating_sub(pointers.oldest_position.0),
            cached_bytes: group.store.log().cached_bytes(),
            proposals: group.proposer.waiting() as u64,
            sync_us: counters.syncs.time.read(),
            sync_frames: counters.syncs.frames.read(),
            sync_bytes: counters.syncs.bytes.read(),
            broker,
            timer_lateness_ms: counters.timer_lateness.read(),
            dead_letters: counters.dead_letters.read(),
            transactions: transactions(counters.transactions.read()),
        }
    }

    /// See [`GroupMetrics::zone_risk`].
    fn zone_risk(&self, group: RaftGroupId, voters: &[u64]) -> bool {
        let members = self.router.nodes();
        let placement = self.router.placement(group);
        let (replicas, others): (Vec<&NodeInfo>, Vec<&NodeInfo>) =
            members.iter().partition(|info| placement.contains(&info.id));
        let replicas: Vec<Located<'_>> = replicas.into_iter().map(located).collect();
        let others = others.into_iter().filter(|info| self.router.presence.is_up(info.id));
        let others: Vec<Located<'_>> = others.map(located).collect();
        change(&replicas, voters, &others).is_some()
    }

    /// See [`NodeMetrics::unreachable_groups`].
    fn unreachable_groups(&self) -> Vec<RaftGroupId> {
        let is_reached =
            |group| self.router.placement(group).into_iter().any(|node| self.router.presence.is_up(node));
        let mut groups = self.router.all_groups();
        groups.retain(|group| self.router.groups.get(*group).is_none() && !is_reached(*group));
        groups
    }

    /// The counters of this node and the state of its Raft groups.
    #[inline(never)]
    pub fn metrics(&self) -> BoxFuture<'_, NodeMetrics> {
        Box::pin(async move {
            let lag = self.lags().await;
            let broker_groups = self.router.catalog.peek(|catalog| catalog.groups.clone());
            NodeMetrics {
                members: self.router.nodes().len(),
                routed: self.router.counters.read(),
                groups: self.router.groups.values().map(|group| self.group_measures(group)).collect(),
                unreachable_groups: self.unreachable_groups(),
                lag,
                letter_copies: self.letter_copies.by_origin.read(),
                letter_copies_by_group: self.letter_copies.of_groups(&broker_groups),
            }
        })
    }

    /// Durations of log syncs on this node, over all of its Raft groups, in microseconds.
    pub fn sync_times(&self) -> Distribution {
        let groups = self.router.groups.values();
        groups.fold(Distribution::default(), |sum, group| sum.with(&group.counters.syncs.time.read()))
    }

    /// Frees counters of deleted topics and consumer groups if many counters are in use.
    pub fn forget_counts(&self, gone: impl Fn(TopicId, Option<ConsumerGroupId>) -> bool) {
        let pair_is_gone = |key: u64| {
            let (topic, consumer) = tally::pair(key);
            gone(TopicId(topic), Some(ConsumerGroupId(consumer)))
        };
        self.letter_copies.by_origin.forget(pair_is_gone);
        for group in self.router.groups.values() {
            group.counters.dead_letters.forget(pair_is_gone);
            group.counters.transactions.forget(|key| gone(TopicId(tally::pair(key).0), None));
        }
    }

    /// Counts messages for [`Reports::messages_skipped`].
    pub(crate) fn count_skipped(&self, messages: u64) {
        self.messages_skipped.fetch_add(messages, Ordering::Relaxed);
    }

    /// How often this node transferred a leadership because its disk had stalled.
    pub fn stalls(&self) -> u64 {
        self.router.groups.values().map(|group| group.stall.transfer_count()).sum()
    }

    /// The disk usage of this node at the last check.
    pub fn disk(&self) -> DiskStatus {
        self.requests.space.own()
    }

    /// How long messages are kept, as this node is configured.
    pub fn retention(&self) -> &Retention {
        &self.retention
    }

    /// Number of messages that retention deleted before a consumer group had read them, as far as this node proposed it.
    pub fn messages_skipped(&self) -> u64 {
        self.messages_skipped.load(Ordering::Relaxed)
    }

    /// Number of messages that were skipped because their time to live had ended, in broker groups that this node led.
    pub fn messages_expired(&self) -> u64 {
        self.router.groups.values().map(|group| group.counters.expired()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_lags_behind_its_leader_reports_no_late_timers() {
        assert!(!reports_timers(false, true), "an old timer of a follower");
        assert!(reports_timers(true, true), "the leader does not release it");
        assert!(reports_timers(false, false), "there is no leader that could release it");
    }
}
