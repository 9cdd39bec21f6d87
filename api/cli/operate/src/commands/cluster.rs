//! `ledgermq cluster`

use clap::Subcommand;
use proto::admin;
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;
use terminal::{CommonArgs, Running, ask};

use super::backup::{BackupArgs, RestoreArgs};
use super::digest::DigestArgs;
use super::doctor::DoctorArgs;
use super::feature_level::FeatureLevelArgs;
use super::give_up::GiveUpArgs;
use super::log_time::LogTimeArgs;
use super::move_replica::MoveArgs;
use super::nodes::{self, WaitArgs};
use super::rebalance::RebalanceArgs;
use super::recover::RecoverArgs;
use super::repair::RepairArgs;
use super::spread_zones::SpreadZonesArgs;
use super::voters::VoterArgs;

/// `ledgermq cluster ...`
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show all nodes, and all groups with their leaders and replicas
    #[command(after_help = "Example:
  ledgermq cluster status --endpoint 127.0.0.1:8091 -o json")]
    Status {
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Find problems of the cluster, and show how to fix them
    #[command(
        after_help = "Checks the cluster: nodes, disks, equal settings for retention, full disks and access, versions, the \
feature level, clocks, certificates, leaders and their balance, voters, replication, zones, and clients without a gateway. \
Checks the messages: stuck and kept messages, refused requests, slow spreads, consumer groups that read a FIFO topic without \
order, the window for repeated sends, tiered topics and mirrors. On a node's machine, --data also checks the machine, even if no \
node runs: fsync (with 50 small writes), file system, open files and memory.

Examples:
  ledgermq cluster doctor
  ledgermq cluster doctor --data /var/lib/ledgermq --config node.toml --all
  ledgermq cluster doctor -o json

Exits with 1 if a finding is bad or unknown, with 0 if there are only warnings or none."
    )]
    Doctor(DoctorArgs),
    /// Transfer all leaderships of the node at --endpoint, before you stop it
    #[command(after_help = "Example:
  ledgermq cluster drain --endpoint 127.0.0.1:8081 --wait 20s

The node is not elected for a minute. SIGTERM does the same when it stops a node.")]
    Drain {
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Transfer the leadership of a group to another node, without errors for clients
    #[command(after_help = "Examples:
  ledgermq cluster transfer-leader g1
  ledgermq cluster transfer-leader g1 --to node2")]
    TransferLeader {
        /// The group: g1, g2, ..., meta
        #[arg(value_name = "RAFT_GROUP")]
        group: String,
        /// The new leader, by id or name [default: the node with the smallest lag]
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Spread replicas and leaders of the broker groups evenly over the nodes
    #[command(
        after_help = "Shows the plan and asks first. Replicas of groups on chosen nodes move first, then leaderships, one at \
a time. A node gets a leadership only if it is a voter, has caught up, and is not drained. Requests in progress are \
completed, and the next move waits until all replicas have caught up. If the command is interrupted, completed moves are \
kept: repeat it to continue. After a move, the automatic balancing of leaders pauses for an hour, or until the node that ran \
the command restarts.

Examples:
  ledgermq cluster rebalance --dry-run
  ledgermq cluster rebalance
  ledgermq cluster rebalance --leaders-only
  ledgermq cluster rebalance --yes -o json

Exits with 0 if there is nothing to do."
    )]
    Rebalance(RebalanceArgs),
    /// Back up the whole cluster to a directory or a bucket, while it serves or from a stopped node
    #[command(
        after_help = "The backup has everything that was acknowledged before the command started. The command copies the \
data itself, from followers if possible. If it is interrupted, repeat it to continue. For s3://, set AWS_ENDPOINT_URL, \
AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

Examples:
  ledgermq cluster backup /backups/2026-11-29 --rate 50MiB
  ledgermq cluster backup s3://backups/orders/2026-11-29 -o json
  ledgermq cluster backup /backups/last-node --data /var/lib/ledgermq"
    )]
    Backup(BackupArgs),
    /// Create the data directories of a new cluster from a backup
    #[command(
        after_help = "First stop all consumers: new messages reuse offsets, so a consumer that keeps running can skip messages.

Run the command for every node of the new cluster, on the node's machine, before you start any \
node. The whole backup is checked before anything is written. The original cluster must not run with the same name and \
addresses. With cluster.seeds, run the command for all seeds at the same time: each command waits at its node's peer port until \
all seeds have the data.

Examples:
  ledgermq cluster restore /backups/2026-11-29 --config /etc/ledgermq/node.toml
  ledgermq cluster restore s3://backups/orders/2026-11-29 --data restored --base-port 9081"
    )]
    Restore(RestoreArgs),
    /// Wait until a new node has joined, with its replicas and votes
    #[command(
        after_help = "Start the node with cluster.seeds in its configuration: it then joins on its own. A group has one, \
three or five voters, so a fourth node gets its votes only when a fifth joins, or a voter is removed.

Examples:
  ledgermq cluster add-node node4
  ledgermq cluster add-node node4 --wait 1h -o json"
    )]
    AddNode {
        /// The node's name
        node: String,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Replace a node by a new node that has joined, and remove the old node
    #[command(after_help = "Example:
  ledgermq cluster replace-node node2 node6")]
    ReplaceNode {
        /// The node to remove, by id or name
        old: String,
        /// The node that replaces it, by id or name
        new: String,
        #[command(flatten)]
        args: WaitArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Remove a node from the cluster, even if it does not run
    #[command(
        after_help = "Other nodes get its votes, and its replicas of groups on chosen nodes, if they can. New replicas first \
copy all data. If the command is interrupted, repeat it to continue.

Examples:
  ledgermq cluster remove-node node5
  ledgermq cluster remove-node 5 --yes --wait 1h"
    )]
    RemoveNode {
        /// The node, by id or name
        node: String,
        #[command(flatten)]
        args: WaitArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Give a node its votes again, after it has caught up
    #[command(
        after_help = "With --group, a placed broker group that has fewer than three replicas first gets one on the node.

Examples:
  ledgermq cluster add-voter node3
  ledgermq cluster add-voter 3 --group g1 --wait 1h"
    )]
    AddVoter(VoterArgs),
    /// Take a node's votes: it keeps its replicas, but does not count for a majority
    #[command(
        after_help = "If the node is a leader, it transfers its leadership first, without errors for clients. The node still \
gets all data, and serves clients through the other nodes. If two voters remain, both must run.

Examples:
  ledgermq cluster remove-voter node3
  ledgermq cluster remove-voter 3 --group g1 --yes"
    )]
    RemoveVoter {
        #[command(flatten)]
        args: VoterArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Add broker groups, on all nodes or on some, for more leaders and logs
    #[command(
        after_help = "A node without a replica of a group still accepts its messages, and forwards them. A group on one node \
survives no node failure, a group on three nodes one, and a group on five nodes two. The command is refused if \
a disk has no room for the new logs. For groups on all nodes, at least as many nodes must run as `meta` has voters.

Examples:
  ledgermq cluster add-groups
  ledgermq cluster add-groups 2
  ledgermq cluster add-groups 4 --replicas 3
  ledgermq cluster add-groups 2 --nodes broker1,broker4,broker5"
    )]
    AddGroups {
        /// Number of groups to add
        #[arg(default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=63))]
        count: u32,
        /// The nodes that get replicas, by id or name: one, three or five [default: all nodes]
        #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
        nodes: Vec<String>,
        /// Replicas of each group: 1, 3 or 5, on nodes in different zones if possible [default: all nodes]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=5), conflicts_with = "nodes")]
        replicas: Option<u32>,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Move a replica of a broker group from one node to another, while clients work
    #[command(
        after_help = "Only for broker groups that are on chosen nodes, not on all. The new node first copies all data, then \
becomes a voter in place of the old node. The old node deletes its replica at its next start. If the command is interrupted, \
repeat it to continue.

Examples:
  ledgermq cluster move-replica g2 --from broker1 --to broker4
  ledgermq cluster move-replica g2 --from 1 --to 4 --yes --wait 1h"
    )]
    MoveReplica(MoveArgs),
    /// Give up a broker group that is lost for good, with its messages
    #[command(
        after_help = "Lists what is lost, and asks. A new broker group gets the same queues, empty. The command is refused while \
the group has a leader, or enough of its voters run to elect one. If a replica is left, `ledgermq cluster recover` keeps its \
messages instead.

Examples:
  ledgermq cluster give-up g2 --dry-run
  ledgermq cluster give-up g2 --yes -o json"
    )]
    GiveUp(GiveUpArgs),
    /// Move replicas and votes so that the loss of one zone stops no group
    #[command(
        after_help = "Shows the moves, and does them with --yes, one at a time, while clients work. Nodes get their zones from \
node.zone in their configuration. A group is left alone if it survives the loss of any zone already, or if no distribution would. \
If a group must wait, for example for a voter that is down, --yes exits with 1. Then, or after an interruption, repeat the command.

Examples:
  ledgermq cluster spread-zones
  ledgermq cluster spread-zones --yes -o json"
    )]
    SpreadZones(SpreadZonesArgs),
    /// Check that the replicas of each group have the same data
    #[command(
        after_help = "Every node reads all its tables once, without using its caches, while it continues to serve. For each \
GiB of tables this takes some seconds of disk reads and of one CPU core. Replicas can only be compared at the same entry. If \
messages arrive all the time, try again when the cluster is less busy.

Examples:
  ledgermq cluster digest
  ledgermq cluster digest --group g1 --wait 30s -o json

Exits with 1 if replicas differ, with 3 if some could not be compared."
    )]
    Digest(DigestArgs),
    /// Rebuild a node's damaged replicas from the other nodes
    #[command(after_help = "Stop the node, run this command on its machine, then start the node again.

Examples:
  ledgermq cluster repair 3 --data /var/lib/ledgermq
  ledgermq cluster repair node3 --data ledgermq-data/local --yes
  ledgermq cluster repair 3 --data /var/lib/ledgermq --group g1
  ledgermq cluster repair 3 --data /var/lib/ledgermq --without 1

With --without the node keeps its data and becomes the only voter. Exits with 3 if there is nothing to do.")]
    Repair(RepairArgs),
    /// Continue from one stopped node, after a majority was lost for good
    #[command(
        after_help = "The node keeps its whole log, and becomes the only voter of a new cluster with the same topics, offsets \
and users. What only other nodes have is lost. Stop all survivors, compare them with --dry-run, and recover one of them. The \
others then join with empty data directories. If the command is interrupted, repeat it.

Examples:
  ledgermq cluster recover --data /var/lib/ledgermq --dry-run
  ledgermq cluster recover --data /var/lib/ledgermq
  ledgermq cluster recover --data /var/lib/ledgermq --group g2 --endpoint broker2:8081"
    )]
    Recover(RecoverArgs),
    /// Show the newest data format that the cluster may write, and raise it after an upgrade
    #[command(
        after_help = "Until the feature level is raised, nodes write only data that the older version can read, so you can \
still go back to it. After that you cannot. A new cluster starts at the highest level that all its nodes support.

Examples:
  ledgermq cluster feature-level
  ledgermq cluster feature-level --raise
  ledgermq cluster feature-level --raise --yes"
    )]
    FeatureLevel(FeatureLevelArgs),
    /// Show the log time beside the wall clocks, and set it to them
    #[command(
        after_help = "Delays, leases and retention follow the log time. It does not follow wall clocks that are behind, or more \
than 90 days ahead. Set it if the cluster was off for longer, or if it ran ahead. A step back needs an answer from every \
node.

Examples:
  ledgermq cluster log-time
  ledgermq cluster log-time --set"
    )]
    LogTime(LogTimeArgs),
}

impl ClusterCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            // The command only reads and locks files, and nothing else runs meanwhile.
            ClusterCommand::Repair(args) => args.run(),
            ClusterCommand::Recover(args) => args.run().await,
            ClusterCommand::Digest(args) => args.run().await,
            ClusterCommand::AddNode { node, args } => nodes::add(&node, args).await,
            ClusterCommand::RemoveNode { node, args, confirm } => nodes::remove(&node, args, confirm).await,
            ClusterCommand::ReplaceNode { old, new, args, confirm } => {
                nodes::replace(&old, &new, args, confirm).await
            }
            ClusterCommand::FeatureLevel(args) => args.run().await,
            ClusterCommand::LogTime(args) => args.run().await,
            ClusterCommand::AddGroups { count, nodes, replicas, args } => {
                nodes::add_groups(count, nodes, replicas, args).await
            }
            ClusterCommand::MoveReplica(args) => args.run().await,
            ClusterCommand::GiveUp(args) => args.run().await,
            ClusterCommand::Rebalance(args) => args.run().await,
            ClusterCommand::SpreadZones(args) => args.run().await,
            ClusterCommand::Drain { args } => nodes::drain(args).await,
            ClusterCommand::AddVoter(args) => args.add().await,
            ClusterCommand::RemoveVoter { args, confirm } => args.remove(confirm).await,
            ClusterCommand::Backup(args) => args.run().await,
            ClusterCommand::Restore(args) => args.run().await,
            ClusterCommand::Doctor(args) => args.run().await,
            ClusterCommand::Status { common } => {
                let broker = common.target.connect().await?;
                let view = nodes::view(&broker).await?;
                common.output.print(&view, || view.text());
                Ok(())
            }
            ClusterCommand::TransferLeader { group, to, common } => {
                let broker = common.target.connect().await?;
                let request =
                    admin::TransferLeaderRequest { group: group.clone(), to: to.unwrap_or_default() };
                let answer = ask!(broker.transfer_leader(request))?;
                let value = json!({ "group": group, "leader": answer.leader, "took_ms": answer.took_ms });
                common.output.print(&value, || {
                    format!(
                        "node {} now leads {group}; the transfer took {} ms",
                        answer.leader, answer.took_ms
                    )
                });
                Ok(())
            }
        }
    }
}
