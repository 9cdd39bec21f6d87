//! The actions that are commands of `ledgermq`, or admin calls.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use chaos::Target;
use rand::RngExt;
use rand::seq::IndexedRandom;
use tokio::time::{Instant, sleep};

use super::{Action, Operator, Setback};
use crate::cluster::machines::remove_directory;
use crate::limits::{ADMIN_PATIENCE, OPERATOR_MESSAGES, POLL_INTERVAL, RETENTION_RAISED_HOURS};
use crate::nemesis::Nemesis;

/// The topic with queues in the placed broker group. Its messages are not part of the history: the operator counts them itself.
pub(crate) const OPERATOR_TOPIC: &str = "jepsen-operator";

impl Operator<'_> {
    /// Runs a command against a node, and repeats it after a failure, as the documents say.
    async fn command(&self, node: usize, arguments: &[&str]) -> Result<(), Setback> {
        let deadline = Instant::now() + ADMIN_PATIENCE;
        loop {
            match self.conductor.brokers.command(node, arguments).await {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() >= deadline => return Err(Setback::Defect(error)),
                Err(error) => tracing::info!("repeating a command: {error:#}"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn take_and_give_votes(&mut self) -> Result<(), Setback> {
        let target = Target::Nodes(vec![self.node_except(None)]);
        let lasting = Duration::from_millis(self.choices.random_range(200..=1_000));
        if let Some(voteless) = self.conductor.take_votes(Nemesis::Operator, &target, (0, &[])).await {
            sleep(lasting).await;
            self.conductor.give_votes(voteless).await;
        }
        // A learner is ready, but the two other voters of three nodes could not spare a disk.
        self.conductor.all_vote().await.map_err(|why| Setback::Defect(anyhow!(why)))
    }

    /// Moves the replica there and back, with new messages before each move.
    pub(super) async fn move_replica(&mut self) -> Result<(), Setback> {
        let group = format!("g{}", self.conductor.brokers.shape().broker_groups + 1);
        let home = match self.notebook.holder {
            Some(holder) => holder,
            None => self.add_group().await?,
        };
        let away = self.node_except(Some(home));
        for (from, to) in [(home, away), (away, home)] {
            let through = self.node_except(None);
            let [from_id, to_id, count] = [from, to, OPERATOR_MESSAGES].map(|number| number.to_string());
            self.command(through, &["send", OPERATOR_TOPIC, "--count", &count]).await?;
            self.notebook.sent += OPERATOR_MESSAGES as u64;
            let arguments = ["cluster", "move-replica", &group, "--from", &from_id, "--to", &to_id, "--yes"];
            let fault = format!("{}:from={from}", Action::MoveReplica.name());
            self.recorded(&fault, (to, false), self.command(through, &arguments)).await?;
            self.until_ready().await.map_err(Setback::Defect)?;
        }
        Ok(())
    }

    /// Adds the placed broker group and its topic. Returns its node.
    async fn add_group(&mut self) -> Result<usize, Setback> {
        let (node, brokers) = (self.node_except(None), &self.conductor.brokers);
        // One for each broker group.
        let queues = (brokers.shape().broker_groups + 1).to_string();
        let step = async {
            // Not repeated: that could add a second group.
            let added = brokers.command(node, &["cluster", "add-groups", "--nodes", &node.to_string()]).await;
            added.map_err(Setback::Defect)?;
            self.command(node, &["topic", "create", OPERATOR_TOPIC, "--queues", &queues, "--if-not-exists"])
                .await
        };
        self.recorded("add-group", (node, false), step).await?;
        self.notebook.holder = Some(node);
        Ok(node)
    }

    /// Checks that the operator's topic has all of its messages. A repeated send may have added more.
    pub(super) async fn count_messages(&self) -> anyhow::Result<()> {
        let sent = self.notebook.sent;
        if sent > 0 {
            let mut client = self.conductor.arena.client("jepsen-operator", 0);
            let queues = client.queues(OPERATOR_TOPIC).await?;
            let kept: u64 = queues.iter().map(|queue| queue.next_offset - queue.first_offset).sum();
            ensure!(kept >= sent, "topic {OPERATOR_TOPIC} has {kept} of {sent} acknowledged messages");
        }
        Ok(())
    }

    pub(super) async fn raise_retention(&mut self) -> Result<(), Setback> {
        let Some(topic) = self.notebook.topics.choose(self.choices).cloned() else { return Ok(()) };
        let node = self.node_except(None);
        self.notebook.raises += 1;
        let retention = format!("{}h", RETENTION_RAISED_HOURS + self.notebook.raises);
        let arguments = ["topic", "update", &topic, "--retention", &retention];
        self.recorded(Action::RaiseRetention.name(), (node, false), self.command(node, &arguments)).await
    }

    pub(super) async fn back_up(&mut self) -> Result<(), Setback> {
        let (node, directory) = (self.node_except(None), self.conductor.brokers.scratch("backup"));
        remove_directory(&directory).await.map_err(Setback::Obstacle)?;
        let to = directory.display().to_string();
        self.recorded(Action::Backup.name(), (node, false), self.command(node, &["cluster", "backup", &to]))
            .await
    }
}
