//! The actions with disks: an empty one, an earlier one, and a second machine with the same one.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use chaos::Fault;
use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::{Action, Operator, Setback};
use crate::client::ClusterView;
use crate::cluster::machines::{NodeClone, Readiness, copy_directory, keep_birth, remove_directory};
use crate::limits::{CLONE_WATCHED, CONVERGENCE_MAX, IMAGE_AGE_MIN, POLL_INTERVAL, STOP_PATIENCE, slowness};

/// The exit code of a node that refuses its configuration, such as the data directory of another name.
const REFUSED: i32 = 2;
/// The exit code of a node that finds another process with its id.
const RUNS_BESIDE_ANOTHER: i32 = 74;

impl Operator<'_> {
    /// Stops a node, gives it another disk, and waits until it is ready.
    pub(super) async fn change_disk(&mut self, action: Action) -> Result<(), Setback> {
        // No other node could give the only replica of the placed broker group back.
        let node = self.node_except(self.notebook.holder);
        let grace = if self.choices.random() { STOP_PATIENCE } else { Duration::ZERO };
        let image = match action {
            Action::EmptyDisk => None,
            _ => Some(self.image_of(node).await?),
        };
        let brokers = &self.conductor.brokers;
        let before = brokers.view().await.unwrap_or_default();
        let exchange = async {
            brokers.blocking(move |cluster| cluster.stop(node, grace)).await?;
            let data = brokers.data(node);
            match &image {
                Some(image) => copy_directory(image, &data).await,
                None => remove_directory(&data).await,
            }
        };
        let step = async {
            exchange.await.map_err(Setback::Obstacle)?;
            if action == Action::EarlierImage {
                keep_birth(&brokers.data(node)).map_err(Setback::Obstacle)?;
                self.until_led_without(node).await.map_err(Setback::Defect)?;
            }
            brokers.start_stopped().await.map_err(Setback::Obstacle)?;
            self.until_ready().await.map_err(Setback::Defect)?;
            has_data(node, &before, &brokers.view().await.unwrap_or_default()).map_err(Setback::Defect)
        };
        self.recorded(action.name(), (node, true), step).await
    }

    /// Waits until the other nodes lead. If the stopped node led, only its own disk knew what it had acknowledged. An image of
    /// the whole disk shows no sign of its age, so it could vote for a node that lacks messages.
    async fn until_led_without(&self, node: usize) -> anyhow::Result<()> {
        let deadline = Instant::now() + CONVERGENCE_MAX;
        while Instant::now() < deadline {
            let groups = self.conductor.brokers.view().await.map_or(Vec::new(), |view| view.groups);
            if !groups.is_empty() && groups.iter().all(|group| group.sole_leader().is_some()) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(anyhow!("the other nodes elected no leader while node {node} was stopped"))
    }

    /// An earlier image of a node's data directory: a new one, or mostly the last one, whatever has happened since.
    async fn image_of(&mut self, node: usize) -> Result<PathBuf, Setback> {
        let brokers = &self.conductor.brokers;
        let image = brokers.scratch(&format!("image-{node}"));
        let takes_last = self.choices.random_ratio(2, 3);
        if !self.notebook.images.insert(node) && takes_last {
            return Ok(image);
        }
        // The node is paused, so that all files are of one moment.
        let take = async {
            let pause =
                brokers.inject(&Fault::Pause {}, &[node]).await.installed().map_err(anyhow::Error::msg)?;
            let copied = copy_directory(&brokers.data(node), &image).await;
            brokers.blocking(move |_| pause.heal()).await?;
            copied
        };
        self.recorded("take-image", (node, true), async { take.await.map_err(Setback::Obstacle) }).await?;
        sleep(IMAGE_AGE_MIN).await;
        self.until_ready().await.map_err(Setback::Defect)?;
        Ok(image)
    }

    /// Starts a clone with an address of its own beside a node. The workloads show whether it does harm.
    pub(super) async fn clone_node(&mut self) -> Result<(), Setback> {
        let (node, renamed) = (self.node_except(None), self.choices.random_ratio(1, 3));
        let image = self.image_of(node).await?;
        let step = async {
            let started = self.conductor.brokers.start_clone(node, &image, renamed).await;
            let mut clone = started.context("cannot start a clone").map_err(Setback::Obstacle)?;
            let watched = watch(&mut clone, renamed).await;
            // Its ports and its directory must be free for the next one. It may have ended already.
            let _ = clone.process.kill().await;
            watched
        };
        let name = if renamed { "new" } else { "same" };
        self.recorded(&format!("{}:name={name}", Action::StartClone.name()), (node, false), step).await
    }
}

/// Checks that a node that is ready has what all replicas had before its disk was changed. The next disk goes on its word.
fn has_data(node: usize, before: &ClusterView, now: &ClusterView) -> anyhow::Result<()> {
    for group in &now.groups {
        let earlier = before.groups.iter().filter(|earlier| earlier.name == group.name);
        let owed = earlier.flat_map(|earlier| &earlier.applied).map(|(_, index)| *index).min().unwrap_or(0);
        if let Some((_, applied)) = group.applied.iter().find(|(of, _)| *of == node as u64) {
            let name = &group.name;
            ensure!(
                *applied >= owed,
                "node {node} is ready, but has applied only {applied} of {owed} entries of {name}"
            );
        }
    }
    Ok(())
}

/// Checks that a clone ends with a refusal, or stays not ready.
async fn watch(clone: &mut NodeClone, renamed: bool) -> Result<(), Setback> {
    let (begun, mut answered) = (Instant::now(), None);
    loop {
        if let Some(exit) = clone.process.try_wait().map_err(|error| Setback::Obstacle(error.into()))? {
            let ended = anyhow!("the clone ended with {exit}: {}", clone.last_words());
            return match exit.code() {
                Some(RUNS_BESIDE_ANOTHER) => Ok(()),
                Some(REFUSED) if renamed => Ok(()),
                // It has not met its original: the configuration of the test may be wrong.
                Some(REFUSED) => Err(Setback::Obstacle(ended)),
                _ => Err(Setback::Defect(ended)),
            };
        }
        match clone.readiness().await {
            Readiness::Ready => return Err(Setback::Defect(anyhow!("a clone is ready beside its original"))),
            Readiness::NotReady(_) => answered = answered.or(Some(Instant::now())),
            Readiness::Silent => {}
        }
        match answered {
            Some(since) if since.elapsed() >= CLONE_WATCHED.mul_f64(slowness()) => return Ok(()),
            None if begun.elapsed() >= CONVERGENCE_MAX => {
                return Err(Setback::Obstacle(anyhow!("the clone never answered: {}", clone.last_words())));
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::GroupView;

    #[test]
    fn a_ready_node_must_have_what_all_had_before() {
        let view = |applied: [u64; 3]| {
            let group = GroupView {
                name: "g1".into(),
                applied: (1..).zip(applied).collect(),
                ..GroupView::default()
            };
            ClusterView { alive: vec![1, 2, 3], groups: vec![group] }
        };
        let before = view([12, 10, 11]);
        assert!(has_data(2, &before, &view([30, 10, 30])).is_ok(), "newer entries do not matter");
        let error = has_data(2, &before, &view([30, 9, 30])).unwrap_err();
        assert!(error.to_string().contains("only 9 of 10 entries of g1"), "{error}");
    }
}
