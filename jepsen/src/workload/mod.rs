//! The workloads of the clients, one kind per file. All random choices come from the seed.

mod any;
mod consumer;
mod deduplication;
mod delay;
mod fifo;
mod leases;
pub(crate) mod library;
mod membership;
mod mirror;
mod pipeline;
mod priority;
mod producer;
mod pull;
mod queue;
mod registers;
mod short_lived;
mod timer_keys;
mod transactions;
mod work;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use checkers::Property;
use checkers::history::Subscription;
use clap::ValueEnum;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::client::{Client, GroupSpec, TopicSpec};
use crate::cluster::Keys;
use crate::recorder::Recorder;

pub use any::AnyWorkload;
pub use consumer::{drain, is_drained};
pub use delay::{TOPIC as DELAY_TOPIC, wait_through};
pub(crate) use mirror::begin_by as begin_mirror_by;
pub use mirror::{PROMOTION, begin as begin_mirror, source as mirror_source};
pub(crate) use pipeline::{TOPICS as PIPELINE_TOPICS, create_topics as create_pipeline_topics};
pub use registers::read_all as read_registers;
pub(crate) use timer_keys::TOPIC as TIMER_KEYS_TOPIC;
pub use work::Work;

/// A basic kind of workload. [`AnyWorkload`] has all kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Sends, single and in batches, and consumers that acknowledge everything
    Queue,
    /// Ordered message groups, and consumers that nack messages or let leases expire
    Fifo,
    /// Leases that expire, are changed, nacked and acknowledged too late; dead letters
    Leases,
    /// Delayed messages, some of them recalled
    Delay,
    /// Half messages: committed, rolled back, left open
    Transactions,
    /// Reading by offset, without leases
    Pull,
    /// Message ids sent repeatedly, through several nodes
    Deduplication,
    /// Messages of four priorities
    Priority,
    /// As queue, while nodes become learners and voters again, the voters are read from every node, and topics are deleted
    /// during use
    Membership,
    /// Messages that a mirror copies from another cluster, until the copy is promoted
    Mirror,
    /// Values and deletions of keys in a compacted topic
    Registers,
}

impl Workload {
    /// All kinds.
    pub const ALL: [Workload; 11] = [
        Workload::Queue,
        Workload::Fifo,
        Workload::Leases,
        Workload::Delay,
        Workload::Transactions,
        Workload::Pull,
        Workload::Deduplication,
        Workload::Priority,
        Workload::Membership,
        Workload::Mirror,
        Workload::Registers,
    ];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Queue => "queue",
            Workload::Fifo => "fifo",
            Workload::Leases => "leases",
            Workload::Delay => "delay",
            Workload::Transactions => "transactions",
            Workload::Pull => "pull",
            Workload::Deduplication => "deduplication",
            Workload::Priority => "priority",
            Workload::Membership => "membership",
            Workload::Mirror => "mirror",
            Workload::Registers => "registers",
        }
    }

    /// The property that the workload is made for. A run that could not check it proves nothing.
    pub fn property(self) -> Property {
        match self {
            Workload::Queue | Workload::Priority | Workload::Mirror => Property::Conservation,
            Workload::Fifo => Property::Fifo,
            Workload::Leases => Property::Acknowledgement,
            Workload::Delay => Property::Delay,
            Workload::Transactions => Property::Transactions,
            Workload::Pull => Property::ProducerOrder,
            Workload::Deduplication => Property::Idempotence,
            Workload::Membership => Property::Membership,
            Workload::Registers => Property::Registers,
        }
    }

    /// The topics and consumer groups of the workload.
    pub fn needs(self) -> Needs {
        match self {
            Workload::Queue => queue::needs(),
            Workload::Fifo => fifo::needs(),
            Workload::Leases => leases::needs(),
            Workload::Delay => delay::needs(),
            Workload::Transactions => transactions::needs(),
            Workload::Pull => pull::needs(),
            Workload::Deduplication => deduplication::needs(),
            Workload::Priority => priority::needs(),
            Workload::Membership => membership::needs(),
            Workload::Mirror => mirror::needs(),
            Workload::Registers => registers::needs(),
        }
    }

    /// Starts its processes. They end when the arena does.
    pub fn start(self, arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
        match self {
            Workload::Queue => queue::start(arena, tasks),
            Workload::Fifo => fifo::start(arena, tasks),
            Workload::Leases => leases::start(arena, tasks),
            Workload::Delay => delay::start(arena, tasks),
            Workload::Transactions => transactions::start(arena, tasks),
            Workload::Pull => pull::start(arena, tasks),
            Workload::Deduplication => deduplication::start(arena, tasks),
            Workload::Priority => priority::start(arena, tasks),
            Workload::Membership => membership::start(arena, tasks),
            Workload::Mirror => mirror::start(arena, tasks),
            Workload::Registers => registers::start(arena, tasks),
        }
    }
}

/// The topics and consumer groups that a workload needs.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    /// Topics to create.
    pub topics: Vec<TopicSpec>,
    /// Consumer groups to create.
    pub groups: Vec<GroupSpec>,
    /// The subscriptions that are read to their end.
    pub subscriptions: Vec<Subscription>,
    /// How long after the last send messages may still become visible.
    pub settle: Duration,
}

impl Needs {
    fn add(&mut self, more: Needs) {
        self.topics.extend(more.topics);
        self.groups.extend(more.groups);
        self.subscriptions.extend(more.subscriptions);
        self.settle = self.settle.max(more.settle);
    }

    /// Creates the needs for one topic with one consumer group.
    fn simple(topic: TopicSpec, group: GroupSpec) -> Needs {
        let subscription = Subscription {
            group: group.name.clone(),
            topic: topic.name.clone(),
            fifo: group.fifo,
            max_attempts: group.max_attempts,
            from_first: true,
        };
        Needs {
            topics: vec![topic],
            groups: vec![group],
            subscriptions: vec![subscription],
            settle: Duration::ZERO,
        }
    }
}

/// Starts `count` processes that do the same work.
fn staff<W>(arena: &Rc<Arena>, tasks: &mut JoinSet<()>, count: u32, work: impl Fn(Rc<Arena>) -> W)
where
    W: Future<Output = ()> + 'static,
{
    for _ in 0..count {
        tasks.spawn_local(work(arena.clone()));
    }
}

/// The state that the processes of a run share.
#[derive(Debug)]
pub struct Arena {
    /// `host:port` of every node.
    pub addresses: Vec<String>,
    /// Records the history.
    pub recorder: Recorder,
    /// The seed of all random choices.
    pub seed: u64,
    /// Distinguishes the ids of this run from those of other runs.
    pub run: u64,
    /// The number of processes, and the pauses of the senders.
    pub load: Load,
    /// Locked while nodes are learners because of a test.
    pub votes: Arc<Mutex<()>>,
    keys: Option<Arc<Keys>>,
    ended: Cell<bool>,
}

/// The load of the clients.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The number of senders.
    pub senders: u32,
    /// The number of receivers.
    pub receivers: u32,
    /// The mean pause of a sender between two requests.
    pub pause: Duration,
}

impl Default for Load {
    fn default() -> Load {
        Load { senders: 5, receivers: 4, pause: Duration::from_millis(15) }
    }
}

impl Load {
    /// The load of each workload when several share it: at least one process each.
    pub fn shared_by(self, kinds: usize) -> Load {
        let part = |processes: u32| processes.div_ceil(kinds.max(1) as u32);
        Load { senders: part(self.senders), receivers: part(self.receivers), ..self }
    }
}

impl Arena {
    /// Creates an arena without operations.
    pub fn new(addresses: Vec<String>, seed: u64, run: u64, load: Load) -> Rc<Arena> {
        Arena::with(None, addresses, seed, run, load)
    }

    /// The same for a cluster that may be protected.
    pub(crate) fn with(
        keys: Option<Arc<Keys>>,
        addresses: Vec<String>,
        seed: u64,
        run: u64,
        load: Load,
    ) -> Rc<Arena> {
        let recorder = Recorder::new();
        let (votes, ended) = (Arc::default(), Cell::new(false));
        Rc::new(Arena { addresses, recorder, seed, run, load, votes, keys, ended })
    }

    /// Creates a client of all nodes. Its first request goes to the node with index `first`.
    pub(crate) fn client(&self, id: &str, first: usize) -> Client {
        Client::with(self.keys.clone(), id, &self.addresses, first)
    }

    /// Asks all processes to end after their current call.
    pub fn end(&self) {
        self.ended.set(true);
    }

    /// Whether the processes should continue.
    pub fn goes_on(&self) -> bool {
        !self.ended.get()
    }

    /// Creates a process with its own number, client and random choices.
    pub fn process(&self, role: &str) -> Process {
        let number = self.recorder.process();
        let id = format!("jepsen-{:x}-{role}-{number}", self.run);
        let client = self.client(&id, number as usize);
        let choices =
            StdRng::seed_from_u64(self.seed.wrapping_mul(1_000_003).wrapping_add(u64::from(number)));
        Process { number, client, choices }
    }
}

/// One process of the history.
#[derive(Debug)]
pub struct Process {
    /// Its number in the history.
    pub number: u32,
    /// Its client.
    pub client: Client,
    /// Its random choices.
    pub choices: StdRng,
}

impl Process {
    /// Returns true with this probability in percent.
    pub fn chance(&mut self, percent: u32) -> bool {
        self.choices.random_range(0..100) < percent
    }

    /// A random duration from `low` to `high` milliseconds.
    pub fn between_ms(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.choices.random_range(low..=high))
    }

    /// Pauses for a random time with this mean: mostly shorter, sometimes several times as long.
    pub async fn pause(&mut self, mean: Duration) {
        let uniform: f64 = self.choices.random_range(0.001..1.0);
        let pause = mean.mul_f64((-uniform.ln()).min(6.0));
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_workload_reads_it_makes() {
        for workload in AnyWorkload::value_variants() {
            let needs = workload.needs();
            assert!(!needs.topics.is_empty(), "{workload:?} needs no topic");
            for subscription in &needs.subscriptions {
                assert!(
                    needs.topics.iter().any(|topic| topic.name == subscription.topic)
                        && needs.groups.iter().any(|group| group.name == subscription.group),
                    "{workload:?} reads {subscription:?}, which it does not create"
                );
            }
        }
    }

    #[tokio::test]
    async fn the_same_seed_makes_the_same_choices() {
        let choices = |seed| {
            let arena = Arena::new(vec!["127.0.0.1:1".into()], seed, 1, Load::default());
            let mut process = arena.process("x");
            (0..8).map(|_| process.choices.random::<u32>()).collect::<Vec<_>>()
        };
        assert_eq!(choices(7), choices(7));
        assert_ne!(choices(7), choices(8));
    }
}
