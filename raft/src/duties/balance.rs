//! Balances leaderships: after updates and failures some nodes lead many broker groups, and others none.
//!
//! Once the cluster has been quiet for a while, the leader of `meta` does what `ledgermq cluster rebalance --leaders-only`
//! would do, with one transfer at each check. Quiet means that no leader changes and [`is_calm`] holds.
//!
//! A node that fails again and again must not lead each time it is back. So after transfers the cluster must be quiet for much
//! longer before there are others. Leaders that an operator chose stay for [`crate::limits::LEADERS_CHOSEN_FOR`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use placement::leaders::{Led, balance};
use placement::zones::Located;
use tokio::time::Instant;

use crate::duties::Duties;
use crate::group::Group;
use crate::group::rejoin::ROLE_REJOINING;
use crate::membership::join::is_caught_up;
use crate::reports::status::{ClusterStatus, GroupStatus, NodeStatus};
use crate::routing::cluster::located;
use crate::space::DiskLevel;

/// Number of checks in a row that must find the cluster quiet before the first transfer.
const LOOKS: u32 = 10;
/// The same after earlier transfers: an hour by default.
const LOOKS_AFTER_TRANSFERS: u32 = 12 * LOOKS;
/// Timeout of a transfer.
const TRANSFER_WITHIN: Duration = Duration::from_secs(10);

/// A broker group and its new leader.
type Transfer = (RaftGroupId, NodeId);

/// The state between two checks.
#[derive(Default)]
struct Balancer {
    /// The expected leader of each Raft group.
    leaders: BTreeMap<RaftGroupId, Option<NodeId>>,
    /// Number of checks that found the cluster quiet, since the last one that did not, or since the last transfer.
    quiet: u32,
    /// The transfers that remain of a plan.
    plan: Vec<Transfer>,
    /// Whether there were transfers, and the cluster has not been quiet for [`LOOKS_AFTER_TRANSFERS`] since.
    has_transferred: bool,
}

/// Balances leaderships while this node leads `meta`.
pub(crate) async fn keep_balancing(duties: Arc<Duties>, meta: Group) {
    let quiet = duties.tuning.balance_leaders_after;
    if !quiet.is_zero() {
        duties.while_leading(&meta, quiet / LOOKS, check, || ()).await;
    }
}

async fn check(duties: &Duties, _meta: &Group, balancer: &mut Balancer) {
    // A single broker group can stay where it is.
    if duties.router.all_groups().len() <= 2 {
        *balancer = Balancer::default();
        return;
    }
    let status = duties.reports.status().await;
    let Some((group, to)) = balancer.next(&status) else { return };
    tracing::info!(%group, %to, "balancing the nodes: transferring leadership");
    let transfer = duties.membership.transfer_leadership(group, Some(to), Instant::now() + TRANSFER_WITHIN);
    if let Err(error) = transfer.await {
        tracing::warn!(%group, %to, %error, "leadership not transferred: balancing the nodes later");
    }
}

impl Balancer {
    /// Checks the cluster. Returns the transfer that is due, if there is one.
    fn next(&mut self, status: &ClusterStatus) -> Option<Transfer> {
        let leaders: BTreeMap<_, _> = status.groups.iter().map(|group| (group.group, group.leader)).collect();
        // After a transfer that failed, the leader is not the expected one.
        if leaders != self.leaders || !is_calm(status) {
            (self.leaders, self.quiet, self.plan) = (leaders, 0, Vec::new());
            return None;
        }
        self.quiet = (self.quiet + 1).min(LOOKS_AFTER_TRANSFERS);
        if self.quiet == LOOKS_AFTER_TRANSFERS {
            self.has_transferred = false;
        }
        // A plan is completed before the next one is made: plans for a state in between could alternate forever.
        if self.plan.is_empty() && !self.has_transferred && self.quiet >= LOOKS {
            self.plan = plan(status);
        }
        let (group, to) = self.plan.pop()?;
        self.leaders.insert(group, Some(to));
        (self.quiet, self.has_transferred) = (0, true);
        Some((group, to))
    }
}

/// Whether nothing speaks against a transfer: all nodes run, with one version; all voters can lead; no disk is full; and no
/// operator has recently chosen leaders.
fn is_calm(status: &ClusterStatus) -> bool {
    let runs = |node: &NodeStatus| node.alive && !node.joining && !node.draining;
    let can_lead = |group: &GroupStatus| {
        group.replicas.iter().all(|replica| replica.role != ROLE_REJOINING)
            && group.voters.iter().all(|id| is_caught_up(group, *id))
    };
    !status.leaders_chosen
        && status.nodes.iter().all(runs)
        && status.programs.iter().all(|(_, program)| program.version == env!("CARGO_PKG_VERSION"))
        && status.disks.iter().all(|(_, disk)| disk.level != DiskLevel::Refuse)
        && status.groups.iter().all(can_lead)
}

/// The transfers that balance the leaderships, if all voters can lead.
fn plan(status: &ClusterStatus) -> Vec<Transfer> {
    let nodes: Vec<Located<'_>> = status.nodes.iter().map(|node| located(&node.info)).collect();
    let brokers = status.groups.iter().filter(|group| group.group != RaftGroupId::META);
    let (groups, mut led): (Vec<RaftGroupId>, Vec<Led>) = brokers
        .filter_map(|group| {
            let voters = group.voters.iter().map(|id| id.0).collect();
            Some((group.group, Led::new(group.leader?.0, voters)))
        })
        .unzip();
    balance(&mut led, &nodes);
    let moving = groups.into_iter().zip(led).filter(|(_, led)| led.from != led.to);
    moving.map(|(group, led)| (group, NodeId(led.to))).collect()
}

#[cfg(test)]
mod tests {
    use machine::catalog::NodeInfo;
    use machine::features::FeatureLevel;

    use super::*;
    use crate::reports::status::{ProgramStatus, ReplicaStatus};
    use crate::space::DiskStatus;

    /// Three nodes with replicas of all Raft groups. `leaders` has the leaders of `meta`, `g1`, `g2`, ...
    fn status(leaders: &[u64]) -> ClusterStatus {
        let info = |id: u64| NodeInfo {
            id: NodeId(id),
            name: format!("node{id}"),
            grpc: String::new(),
            http: String::new(),
            peer: String::new(),
            incarnation: id,
            zone: String::new(),
        };
        let node =
            |id: u64| NodeStatus { info: info(id), alive: true, pid: 1, joining: false, draining: false };
        let program = ProgramStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            clock_ahead_ms: None,
            reads_up_to: FeatureLevel::NEWEST,
            settings: Default::default(),
            certificate: Default::default(),
            catalog_outdated: false,
        };
        let replica = |id: u64| ReplicaStatus {
            node: NodeId(id),
            role: "follower",
            term: 1,
            last_index: 5000,
            applied_index: 5000,
            last_term: 1,
            in_doubt: false,
            durable_index: 5000,
            first_index: 1,
            snapshot_index: 0,
        };
        let group = |(number, leader): (usize, &u64)| GroupStatus {
            group: RaftGroupId(number as u32),
            leader: Some(NodeId(*leader)),
            term: 1,
            committed: 5000,
            voters: (1..=3).map(NodeId).collect(),
            replicas: (1..=3).map(replica).collect(),
            moved: Vec::new(),
            placed: None,
        };
        ClusterStatus {
            nodes: (1..=3).map(node).collect(),
            disks: (1..=3).map(|id| (NodeId(id), DiskStatus::default())).collect(),
            programs: (1..=3).map(|id| (NodeId(id), program.clone())).collect(),
            groups: leaders.iter().enumerate().map(group).collect(),
            leaders_chosen: false,
        }
    }

    /// Checks a cluster for a day, and returns the numbers of the checks that led to a transfer.
    fn transfers(leaders: &mut [u64], change: impl Fn(usize, &mut ClusterStatus)) -> Vec<usize> {
        let (mut balancer, mut transfers) = (Balancer::default(), Vec::new());
        for look in 0..24 * LOOKS_AFTER_TRANSFERS as usize {
            let mut status = status(leaders);
            change(look, &mut status);
            if let Some((group, to)) = balancer.next(&status) {
                leaders[group.0 as usize] = to.0;
                transfers.push(look);
            }
        }
        transfers
    }

    #[test]
    fn leaderships_move_one_at_a_time_until_they_are_balanced() {
        let mut leaders = [1; 7];
        assert_eq!(transfers(&mut leaders, |_, _| {}), [10, 11, 12, 13]);
        let leads = |node| leaders[1..].iter().filter(|leader| **leader == node).count();
        assert_eq!([1, 2, 3].map(leads), [2, 2, 2]);
        assert_eq!(leaders[0], 1, "the leader of meta stays");
        assert!(transfers(&mut [1, 1, 3], |_, _| {}).is_empty());
    }

    #[test]
    fn a_plan_ends_when_a_node_fails() {
        let fails = |look: usize, status: &mut ClusterStatus| status.nodes[2].alive = look != 12;
        let first_after = 12 + LOOKS_AFTER_TRANSFERS as usize;
        assert_eq!(transfers(&mut [1; 7], fails), [10, 11, first_after, first_after + 1]);
    }

    #[test]
    fn a_node_that_fails_again_and_again_does_not_lead_each_time() {
        let (mut balancer, mut leaders, mut transfers) = (Balancer::default(), [1; 3], Vec::new());
        for look in 0..2000 {
            // Node 2 fails every twenty minutes. Later it is repaired.
            let fails = look < 1000 && look % 40 == 0;
            if fails {
                leaders = [1; 3];
            }
            let mut status = status(&leaders);
            status.nodes[1].alive = !fails;
            if let Some((group, to)) = balancer.next(&status) {
                leaders[group.0 as usize] = to.0;
                transfers.push(look);
            }
        }
        assert_eq!(transfers, [10, 1080]);
    }

    #[test]
    fn a_transfer_that_fails_is_not_repeated_soon() {
        let fails = |_: usize, status: &mut ClusterStatus| status.groups[1].leader = Some(NodeId(1));
        let looks = transfers(&mut [1; 3], fails);
        assert!(looks.windows(2).all(|two| two[1] - two[0] > LOOKS_AFTER_TRANSFERS as usize), "{looks:?}");
    }

    #[test]
    fn nothing_moves_while_something_speaks_against_it() {
        let changes: [fn(&mut ClusterStatus); 8] = [
            |status| status.nodes[2].alive = false,
            |status| status.nodes[2].joining = true,
            |status| status.nodes[2].draining = true,
            |status| status.programs[2].1.version = "another one".to_owned(),
            |status| status.disks[2].1.level = DiskLevel::Refuse,
            |status| status.groups[1].replicas[1].applied_index = 1,
            |status| status.groups[1].replicas[1].role = ROLE_REJOINING,
            |status| status.leaders_chosen = true,
        ];
        for (at, change) in changes.into_iter().enumerate() {
            assert!(transfers(&mut [1; 7], |_, status| change(status)).is_empty(), "change {at}");
        }
    }
}
