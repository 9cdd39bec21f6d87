//! An operator who does what the documents allow: one action after the other, each when all nodes are ready.
//!
//! A node that does not become ready again, and a command that keeps failing, are defects of the broker. After a defect the
//! operator does nothing more, because the next action could destroy the last copy.

mod commands;
mod disks;

use std::collections::BTreeSet;

use anyhow::bail;
use chaos::Target;
use checkers::history::{Fault as FaultLine, FaultStatus};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep};

use super::{Conductor, Nemesis};
use crate::cluster::machines::Readiness;
use crate::limits::{CONVERGENCE_MAX, POLL_INTERVAL};

pub(crate) use commands::OPERATOR_TOPIC;

/// An action of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Replaces a node's disk by an empty one.
    EmptyDisk,
    /// Starts a node with an earlier copy of the files of its data directory.
    EarlierCopy,
    /// Starts a node with an earlier image of its whole disk.
    EarlierImage,
    /// Starts a clone of a node beside it.
    StartClone,
    /// Takes the votes of a node, and gives them back.
    Votes,
    /// Moves the only replica of a placed broker group to another node, and back. The first time it adds that group.
    MoveReplica,
    /// Raises the retention of a topic.
    RaiseRetention,
    /// Takes a backup.
    Backup,
}

impl Action {
    /// All actions.
    pub const ALL: [Action; 8] = [
        Action::EmptyDisk,
        Action::EarlierCopy,
        Action::EarlierImage,
        Action::StartClone,
        Action::Votes,
        Action::MoveReplica,
        Action::RaiseRetention,
        Action::Backup,
    ];

    /// Its name among the faults of a history.
    pub fn name(self) -> &'static str {
        match self {
            Action::EmptyDisk => "empty-disk",
            Action::EarlierCopy => "earlier-copy",
            Action::EarlierImage => "earlier-image",
            Action::StartClone => "clone",
            Action::Votes => super::script::VOTES_TAKEN,
            Action::MoveReplica => "move-replica",
            Action::RaiseRetention => "raise-retention",
            Action::Backup => "backup",
        }
    }

    /// Whether a run proves nothing without it. It is then done once, even if the time is over. A short run has no time for all
    /// of the others.
    pub fn is_required(self) -> bool {
        matches!(self, Action::EmptyDisk | Action::EarlierCopy | Action::EarlierImage)
    }
}

/// What the operator knows.
#[derive(Debug, Default)]
pub(super) struct Notebook {
    /// The topics whose retention it may raise.
    pub topics: Vec<String>,
    /// The actions that it has begun.
    begun: BTreeSet<Action>,
    /// The nodes of whose disks it has an image.
    images: BTreeSet<usize>,
    /// The node with the only replica of the placed broker group, once that exists.
    holder: Option<usize>,
    /// The number of acknowledged messages in [`OPERATOR_TOPIC`].
    sent: u64,
    /// How often it has raised a retention.
    raises: u64,
    has_given_up: bool,
}

/// Why an action ended early.
#[derive(Debug)]
enum Setback {
    /// The broker did not do what its documents say.
    Defect(anyhow::Error),
    /// The test could not do its part.
    Obstacle(anyhow::Error),
}

impl Setback {
    fn why(&self) -> String {
        let (Setback::Defect(error) | Setback::Obstacle(error)) = self;
        format!("{error:#}")
    }
}

/// The operator during one action.
struct Operator<'a> {
    conductor: &'a Conductor,
    notebook: &'a mut Notebook,
    choices: &'a mut StdRng,
}

impl Conductor {
    /// Does an action, unless the time is over, and waits until all nodes are ready again.
    pub(super) async fn operate(&self, action: Action, choices: &mut StdRng, until: Instant) {
        let mut notebook = self.notebook.lock().await;
        let is_owed = action.is_required() && !notebook.begun.contains(&action);
        if notebook.has_given_up || (Instant::now() >= until && !is_owed) {
            return;
        }
        notebook.begun.insert(action);
        let Err(setback) = Operator { conductor: self, notebook: &mut notebook, choices }.act(action).await
        else {
            return;
        };
        notebook.has_given_up = true;
        let sentence = format!("the operator gave up at {}: {}", action.name(), setback.why());
        let mut troubles = self.troubles.borrow_mut();
        match setback {
            Setback::Defect(_) => troubles.defects.push(sentence),
            Setback::Obstacle(_) => troubles.unhealed.push(sentence),
        }
    }
}

impl Operator<'_> {
    async fn act(&mut self, action: Action) -> Result<(), Setback> {
        self.until_ready().await.map_err(Setback::Defect)?;
        match action {
            Action::EmptyDisk | Action::EarlierCopy | Action::EarlierImage => {
                self.change_disk(action).await?
            }
            Action::StartClone => self.clone_node().await?,
            Action::Votes => self.take_and_give_votes().await?,
            Action::MoveReplica => self.move_replica().await?,
            Action::RaiseRetention => self.raise_retention().await?,
            Action::Backup => self.back_up().await?,
        }
        self.until_ready().await.map_err(Setback::Defect)?;
        self.count_messages().await.map_err(Setback::Defect)
    }

    /// Waits until every node answers `/readyz` with 200.
    async fn until_ready(&self) -> anyhow::Result<()> {
        let (brokers, deadline) = (&self.conductor.brokers, Instant::now() + CONVERGENCE_MAX);
        for node in 1..=brokers.size() {
            loop {
                let why = match brokers.readiness(node).await {
                    Readiness::Ready => break,
                    Readiness::NotReady(why) => why,
                    Readiness::Silent => "it does not answer".to_owned(),
                };
                if let Some(death) = brokers.dead().await.first() {
                    bail!("node {} ended: {}", death.node, death.how);
                }
                if Instant::now() >= deadline {
                    bail!("node {node} is not ready after {} s: {why}", CONVERGENCE_MAX.as_secs());
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// A random node, but not this one.
    fn node_except(&mut self, spared: Option<usize>) -> usize {
        let nodes: Vec<usize> =
            (1..=self.conductor.brokers.size()).filter(|node| Some(*node) != spared).collect();
        nodes[self.choices.random_range(0..nodes.len())]
    }

    /// Does a step at a node, and records it as a fault. `is_missing`: whether the node cannot count for a quorum meanwhile.
    async fn recorded<T>(
        &self,
        fault: &str,
        (node, is_missing): (usize, bool),
        step: impl Future<Output = Result<T, Setback>>,
    ) -> Result<T, Setback> {
        let recorder = &self.conductor.arena.recorder;
        let from_ns = recorder.now_ns();
        let ended = step.await;
        let line = FaultLine {
            fault: fault.to_owned(),
            target: Target::Nodes(vec![node]).to_string(),
            nodes: is_missing.then_some(node as u32).into_iter().collect(),
            status: match &ended {
                Ok(_) => FaultStatus::Installed,
                Err(setback) => FaultStatus::Indeterminate { why: setback.why() },
            },
            from_ns,
            to_ns: recorder.now_ns(),
        };
        tracing::info!(?line, "operator");
        self.conductor.troubles.borrow_mut().faults.push((Nemesis::Operator, line));
        ended
    }
}
