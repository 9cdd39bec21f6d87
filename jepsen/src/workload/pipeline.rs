//! A pipeline: producers, three stages of workers, and readers of the last results. A worker acknowledges its input and sends its
//! result in one step. Some workers outlast their leases, so that two of them have the same input.
//!
//! Each try has a new message id. Otherwise deduplication would hide a second result.

use std::rc::Rc;
use std::time::Duration;

use checkers::history::Subscription;
use proto::admin::TopicType;
use rand::RngExt;
use tokio::task::JoinSet;

use super::consumer::{Consumer, acknowledge_all};
use super::producer::{Producer, send_plainly};
use super::{Arena, Needs, staff};
use crate::client::{AdminError, Client, GroupSpec, Received, TopicSpec};
use crate::limits::LEASE_MIN;

const STAGES: usize = 3;
/// Stage `n` reads topic `n`, and sends to the next one.
pub(crate) const TOPICS: [&str; STAGES + 1] =
    ["jepsen-pipeline-0", "jepsen-pipeline-1", "jepsen-pipeline-2", "jepsen-pipeline-3"];
/// The consumer group of each topic.
const GROUPS: [&str; STAGES + 1] =
    ["jepsen-pipeline-first", "jepsen-pipeline-second", "jepsen-pipeline-third", "jepsen-pipeline-readers"];
/// Shorter than a fault: an input must stay only because it is not acknowledged.
const INPUTS_RETENTION: Duration = Duration::from_secs(1);
/// Longer than any run, because the final reads count the results.
const RESULTS_RETENTION: Duration = Duration::from_secs(72 * 60 * 60);

pub(super) fn needs() -> Needs {
    let mut all = Needs::default();
    for (topic, group) in TOPICS.into_iter().zip(GROUPS) {
        let retention = (topic == TOPICS[0]).then_some(INPUTS_RETENTION);
        all.add(Needs::simple(
            TopicSpec { name: topic.into(), kind: TopicType::Normal, queues: 4, retention, compaction: None },
            GroupSpec { name: group.into(), fifo: false, max_attempts: 1_000, retry_ms: vec![100] },
        ));
    }
    all
}

/// Creates the topics, which keep unacknowledged messages.
pub(crate) async fn create_topics(client: &mut Client) -> Result<(), AdminError> {
    for topic in needs().topics {
        let retention = topic.retention.or(Some(RESULTS_RETENTION));
        client.create_keeping_topic(&TopicSpec { retention, ..topic }).await?;
    }
    Ok(())
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    // Each input causes a send in each stage.
    let producers = arena.load.senders.div_ceil(STAGES as u32 + 1);
    staff(arena, tasks, producers, |arena| async move { send_plainly(&arena, TOPICS[0]).await });
    for stage in 0..STAGES {
        staff(arena, tasks, arena.load.receivers, |arena| async move { work(&arena, stage).await });
        staff(arena, tasks, 1, |arena| async move { outlast_leases(&arena, stage).await });
    }
    let (group, topic) = (GROUPS[STAGES], TOPICS[STAGES]);
    staff(arena, tasks, 1, |arena| async move { acknowledge_all(&arena, group, topic).await });
}

/// The stage that has this subscription.
pub(super) fn stage_of(subscription: &Subscription) -> Option<usize> {
    GROUPS[..STAGES].iter().position(|group| *group == subscription.group)
}

/// The subscriptions of the stages that can still cause messages for this one, from the first stage on.
pub(super) fn stages_before(subscription: &Subscription) -> Vec<Subscription> {
    let mut stages = needs().subscriptions;
    stages.truncate(stages.iter().position(|stage| stage == subscription).unwrap_or(0));
    stages
}

/// Makes the results of a stage until a poll stays empty.
pub(super) async fn drain_round(arena: &Arena, stage: usize) {
    let mut worker = Worker::new(arena, stage);
    loop {
        let inputs = worker.consumer.receive(32, LEASE_MIN).await;
        if inputs.is_empty() {
            return;
        }
        for input in &inputs {
            worker.finish(input).await;
        }
    }
}

async fn work(arena: &Arena, stage: usize) {
    let mut worker = Worker::new(arena, stage);
    while arena.goes_on() {
        for input in worker.consumer.receive(8, LEASE_MIN).await {
            worker.finish_somehow(input).await;
        }
    }
}

/// Sends each result well after the end of its lease.
async fn outlast_leases(arena: &Arena, stage: usize) {
    let mut worker = Worker::new(arena, stage);
    while arena.goes_on() {
        for input in worker.consumer.receive(1, LEASE_MIN).await {
            let lease = worker.consumer.process.between_ms(100, 400);
            let late = worker.consumer.process.between_ms(600, 1_200);
            worker.finish_after(input, lease, lease + late).await;
        }
    }
}

struct Worker<'a> {
    consumer: Consumer<'a>,
    producer: Producer<'a>,
}

impl<'a> Worker<'a> {
    fn new(arena: &'a Arena, stage: usize) -> Worker<'a> {
        let consumer = Consumer::new(arena, GROUPS[stage], TOPICS[stage]);
        Worker { consumer, producer: Producer::new(arena, TOPICS[stage + 1]) }
    }

    async fn finish(&mut self, input: &Received) {
        let result = self.producer.message();
        self.producer.send_acknowledging(&result, self.consumer.lease(input)).await;
    }

    /// Shortens the lease, which a receive cannot make that short, and sends the result after a time.
    async fn finish_after(&mut self, mut input: Received, lease: Duration, after: Duration) {
        let _ = self.consumer.change_invisible(&mut input, lease).await;
        tokio::time::sleep(after).await;
        self.finish(&input).await;
    }

    async fn finish_somehow(&mut self, input: Received) {
        match self.consumer.process.choices.random_range(0..100) {
            0..10 => {
                // The result arrives at about the end of the lease.
                let lease = self.consumer.process.between_ms(10, 60);
                let after = self.consumer.process.between_ms(0, 60);
                self.finish_after(input, lease, after).await;
            }
            10..15 => {
                // The same step twice, as after a lost answer.
                let result = self.producer.message();
                self.producer.send_acknowledging(&result, self.consumer.lease(&input)).await;
                self.producer.send_acknowledging(&result, self.consumer.lease(&input)).await;
            }
            15..18 => {
                // Another result for the same lease, which must be refused.
                self.finish(&input).await;
                self.finish(&input).await;
            }
            _ => self.finish(&input).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    #[test]
    fn a_subscription_waits_for_the_stages_before_it() {
        let own = needs().subscriptions;
        assert_eq!(own.iter().map(stage_of).collect::<Vec<_>>(), [Some(0), Some(1), Some(2), None]);
        for (at, subscription) in own.iter().enumerate() {
            assert_eq!(stages_before(subscription), own[..at]);
        }
        let other = &Workload::Queue.needs().subscriptions[0];
        assert!(stage_of(other).is_none() && stages_before(other).is_empty());
    }
}
