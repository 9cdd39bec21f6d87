//! Reads a topic without a consumer group: `ledgermq receive` with `--broadcast`, `--pull` or `--follow`, and
//! `ledgermq message list --follow`. Every such client gets all messages, and keeps track of its offsets itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use client::access::{Broker, ClientError};
use client::puller::{Begin, Puller};
use client::router::Router;
use proto::{admin, v2};
use terminal::ask;
use terminal::exit::Failure;
use terminal::target::ADMIN_TIMEOUT;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::group::From;
use super::limits::{READ_BATCH_FIRST, READ_BATCH_MAX};
use super::outage::Outage;

/// Maximum time that one pull waits for messages.
const PULL_WAIT_MAX: Duration = Duration::from_secs(20);
/// Maximum concurrent pulls. With more queues, each worker reads several in turn.
const WORKERS_MAX: usize = 64;
/// Maximum wait at each queue, for a worker that reads several in turn.
const ROUND_WAIT: Duration = Duration::from_millis(100);
/// Pause between a failure and the next attempt.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);
/// Maximum messages waiting to be printed.
const PRINT_QUEUE_MAX: usize = 256;

/// Options for reading without a consumer group.
#[derive(Debug, Args)]
pub struct PullArgs {
    /// Get every message of the topic, without a consumer group; other clients get them too
    #[arg(long, group = "pulling")]
    pub broadcast: bool,
    /// Read queues from a given position on, without a consumer group
    #[arg(long, group = "pulling")]
    pub pull: bool,
    /// Read only this queue
    #[arg(long, value_name = "N", conflicts_with = "group",
        value_parser = clap::value_parser!(u32).range(0..=65_535))]
    pub queue: Option<u32>,
    /// Start at this offset of the queue
    #[arg(long, value_name = "N", requires = "queue", conflicts_with = "from",
        value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: Option<i64>,
    /// Where to start: first, last, or a time (2h: two hours ago) [default: first; with --follow alone: last]
    #[arg(long, value_name = "first|last|TIME", conflicts_with = "group")]
    pub from: Option<From>,
    /// Read only from the node at --endpoint, even if it is not the leader; its data may be slightly out of date
    #[arg(long, conflicts_with = "group")]
    pub from_replica: bool,
}

impl PullArgs {
    /// Whether to read without a consumer group.
    pub fn is_asked(&self) -> bool {
        self.broadcast || self.pull
    }

    fn begin(&self) -> Begin {
        match (self.offset, self.from) {
            (Some(offset), _) => Begin::Offset(offset),
            // Without --broadcast or --pull the command follows the topic.
            (None, None) if !self.is_asked() => Begin::Last,
            (None, None | Some(From::First)) => Begin::First,
            (None, Some(From::Last)) => Begin::Last,
            (None, Some(From::Time(unix_ms))) => Begin::Time(unix_ms),
        }
    }

    /// Reads until there were `max` messages, or none for `wait`.
    pub async fn run(
        &self,
        broker: Broker,
        (topic, filter): (&str, &v2::FilterExpression),
        until: (u64, Duration),
        print: impl FnMut(&v2::Message) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let begin = self.begin();
        let queues = match self.queue {
            Some(queue) => vec![(queue as i32, begin)],
            None => {
                let queues = queue_ends(&broker, topic).await?.into_iter();
                // All ends are of the same moment, also those of queues that are read later.
                let begin = |end| if begin == Begin::Last { Begin::Offset(end) } else { begin };
                queues.map(|end| (end.queue, begin(end.offset))).collect()
            }
        };
        let reader = Reader { topic, puller: Puller::new(topic, filter, self.from_replica) };
        reader.read(broker, &queues, until, print).await
    }
}

/// The end of a queue.
#[derive(Clone, Debug)]
pub struct QueueEnd {
    pub queue: i32,
    /// The offset of the next message.
    pub offset: i64,
    pub broker_group: String,
}

/// The ends of a topic's queues. A route does not have all queues: it lists a few, from which clients choose a node.
pub async fn queue_ends(broker: &Broker, topic: &str) -> Result<Vec<QueueEnd>, Failure> {
    let answer = ask!(broker.describe_topic(admin::DescribeTopicRequest { name: topic.to_owned() }));
    let answer = answer.map_err(|error| Failure::topic_error(error, topic))?;
    if answer.topic.unwrap_or_default().r#type() == admin::TopicType::Lite {
        return Err(Failure::Failed(format!(
            "topic {topic} has lite topics, which are read with a consumer group: \
             `ledgermq receive {topic} --group G --lite NAME`"
        )));
    }
    let end = |queue: admin::QueueStatus| QueueEnd {
        queue: queue.queue as i32,
        offset: queue.next_offset as i64,
        broker_group: queue.broker_group,
    };
    Ok(answer.queues.into_iter().map(end).collect())
}

/// Reads queues of a topic.
pub struct Reader<'a> {
    pub topic: &'a str,
    pub puller: Puller,
}

impl Reader<'_> {
    /// Reads each queue from its start on, until there were `max` messages, or none for `wait`. However short `wait` is, each queue
    /// is read to its end, or the read fails.
    pub async fn read(
        self,
        broker: Broker,
        queues: &[(i32, Begin)],
        until: (u64, Duration),
        print: impl FnMut(&v2::Message) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.read_wanted(broker, queues, until, |_| true, print).await
    }

    /// As [`Reader::read`], but only the wanted messages count.
    pub async fn read_wanted(
        self,
        broker: Broker,
        queues: &[(i32, Begin)],
        (max, wait): (u64, Duration),
        is_wanted: impl Fn(&v2::Message) -> bool,
        mut print: impl FnMut(&v2::Message) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let nodes = match self.puller.reads_replica() {
            true => Nodes::One(Arc::new(broker)),
            false => {
                let router = Router::of_command(&broker, &[], self.topic);
                router.learn(ADMIN_TIMEOUT).await.map_err(|error| Failure::topic_error(error, self.topic))?;
                Nodes::All(router)
            }
        };
        let (found, mut arrived) = mpsc::channel(PRINT_QUEUE_MAX);
        let mut workers = JoinSet::new();
        let (outage, failing) = (Arc::new(Outage::default()), Arc::new(Failing::default()));
        let count = queues.len().min(WORKERS_MAX);
        for worker in 0..count {
            let own = queues.iter().skip(worker).step_by(count).map(Position::new).collect();
            let (puller, nodes) = (self.puller.clone(), nodes.clone());
            let (outage, failing) = (outage.clone(), failing.clone());
            let worker = Worker { puller, nodes, wait, outage, number: worker, failing };
            workers.spawn(worker.run(own, found.clone()));
        }
        drop(found);
        let mut received = 0;
        let mut quiet_since = Instant::now();
        let mut behind: BTreeSet<usize> = (0..count).collect();
        while received < max {
            let left = wait.saturating_sub(quiet_since.elapsed());
            let patience = if behind.is_empty() { left } else { left.max(PAUSE_AFTER_FAILURE) };
            match timeout(patience, arrived.recv()).await {
                Ok(Some(Found::Message(message))) if !is_wanted(&message) => {}
                Ok(Some(Found::Message(message))) => {
                    print(&message)?;
                    received += 1;
                    quiet_since = Instant::now();
                }
                Ok(Some(Found::End(worker))) => {
                    behind.remove(&worker);
                }
                Ok(Some(Found::Failure(error))) => return Err(Failure::topic_error(error, self.topic)),
                Ok(None) => break,
                Err(_) => {
                    let mut failing = failing.lock().await;
                    if behind.iter().all(|worker| failing.contains_key(worker)) {
                        // Without an answer it is unknown whether there are messages, or more of them in an unfinished queue.
                        let error = failing.pop_first().filter(|_| received == 0 || !behind.is_empty());
                        return error
                            .map_or(Ok(()), |(_, error)| Err(Failure::topic_error(error, self.topic)));
                    }
                }
            }
        }
        Ok(())
    }
}

/// A report of a worker.
enum Found {
    Message(Box<v2::Message>),
    /// The worker with this number has been at the end of each of its queues.
    End(usize),
    Failure(ClientError),
}

/// The progress in one queue.
struct Position {
    queue: i32,
    at: Begin,
    /// The end of the queue, once a pull has only skipped messages. New ones that the filter skips must not prolong the command.
    end: Option<i64>,
    has_reached_end: bool,
}

impl Position {
    fn new(&(queue, at): &(i32, Begin)) -> Position {
        Position { queue, at, end: None, has_reached_end: false }
    }
}

/// The last errors of the workers that have had no answer since, by their number.
type Failing = Mutex<BTreeMap<usize, ClientError>>;

/// The nodes that a reader may ask.
#[derive(Clone)]
enum Nodes {
    One(Arc<Broker>),
    All(Arc<Router>),
}

/// Pulls from some of the queues, one after the other.
struct Worker {
    puller: Puller,
    nodes: Nodes,
    wait: Duration,
    outage: Arc<Outage>,
    number: usize,
    failing: Arc<Failing>,
}

impl Worker {
    async fn run(self, mut queues: Vec<Position>, found: mpsc::Sender<Found>) {
        let longest = if queues.len() == 1 { PULL_WAIT_MAX } else { ROUND_WAIT };
        let mut failing_since = None;
        let mut batch = READ_BATCH_FIRST;
        let mut is_behind = true;
        loop {
            if is_behind && queues.iter().all(|position| position.has_reached_end) {
                is_behind = false;
                let _ = found.send(Found::End(self.number)).await;
            }
            for position in &mut queues {
                let wait = match (is_behind, failing_since) {
                    (true, _) => Duration::ZERO,
                    // After a failure, a quick answer shows that the broker works again, even if there are no messages.
                    (false, Some(_)) => ROUND_WAIT,
                    (false, None) => longest,
                };
                match self.step(position, (&mut batch, wait), &found).await {
                    Ok(true) => {
                        failing_since = None;
                        self.outage.is_over();
                        self.failing.lock().await.remove(&self.number);
                    }
                    Ok(false) => return,
                    Err(error) => {
                        let since = *failing_since.get_or_insert_with(Instant::now);
                        if !error.is_passing() || since.elapsed() >= self.wait {
                            let _ = found.send(Found::Failure(error)).await;
                            return;
                        }
                        self.outage.lasts(since, &error);
                        self.failing.lock().await.insert(self.number, error);
                        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                    }
                }
            }
        }
    }

    /// Pulls once from one queue. Returns whether the receiver still wants messages. `batch` grows with the answers, so a
    /// command that wants few messages does not read many.
    async fn step(
        &self,
        position: &mut Position,
        (batch, wait): (&mut usize, Duration),
        found: &mpsc::Sender<Found>,
    ) -> Result<bool, ClientError> {
        let (queue, is_behind) = (position.queue, !position.has_reached_end);
        let (start, end) = (&mut position.at, &mut position.end);
        let most = *batch;
        let pull = |broker: Arc<Broker>| async move {
            let offset = self.puller.offset(&broker, queue, *start).await?;
            *start = Begin::Offset(offset);
            let answer = self.puller.pull(&broker, queue, offset, most, wait).await?;
            // An empty answer that advances has skipped expired or filtered messages, and more can follow.
            let is_at_end = answer.messages.is_empty() && answer.next_offset <= offset;
            if is_behind && answer.messages.is_empty() && !is_at_end && end.is_none() {
                *end = Some(self.puller.offset(&broker, queue, Begin::Last).await?);
            }
            Ok::<_, ClientError>((answer, is_at_end))
        };
        let (answer, is_at_end) = match &self.nodes {
            Nodes::One(broker) => pull(broker.clone()).await?,
            Nodes::All(router) => router.attempt(pull).await?,
        };
        position.at = Begin::Offset(answer.next_offset);
        position.has_reached_end |= is_at_end || position.end.is_some_and(|end| answer.next_offset >= end);
        *batch = (2 * answer.messages.len()).clamp(most, READ_BATCH_MAX);
        for message in answer.messages {
            if found.send(Found::Message(Box::new(message))).await.is_err() {
                return Ok(false);
            }
        }
        Ok(!found.is_closed())
    }
}

#[cfg(test)]
mod tests {
    use client::access::Headers;
    use client::session::tag_filter;
    use tokio::net::TcpSocket;

    use super::*;

    #[test]
    fn a_broker_that_is_gone_is_not_a_topic_without_messages() {
        // No other program can listen on the port of this socket, which does not listen either.
        let silent = TcpSocket::new_v4().unwrap();
        silent.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let gone = silent.local_addr().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let read = runtime.block_on(async {
            let headers = Headers::new(None).unwrap();
            let broker = Broker::lazy(gone.to_string().parse().unwrap(), headers);
            let puller = Puller::new("demo", &tag_filter("*"), true);
            let until = (1, Duration::from_secs(3));
            Reader { topic: "demo", puller }.read(broker, &[(0, Begin::First)], until, |_| Ok(())).await
        });
        assert_eq!(read.unwrap_err().json()["code"], "unreachable");
    }
}
