//! The Rust client library, as an application uses it. Producers send bursts of ordered jobs through one client, which joins them.
//! Workers send a result for each job in one step. Some handlers fail or outlast a lease, and workers shut down and start again.
//!
//! The library hides its receives and its repeats, so the history has only sends: of jobs, and of results. Each try has a result with
//! a new id, so deduplication hides no second result. That id also names the job, and the handler's time in milliseconds: `JOB-NEW-MS`.
//! `run/library.rs` checks the promises of the library.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::Duration;

use ::client::access::Headers;
use ::client::{Builder, Failure, Job, Message, Outcome};
use checkers::history::{Call, Subscription};
use proto::admin::TopicType;
use rand::RngExt;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::producer::Producer;
use super::{Arena, Needs, is_drained, staff};
use crate::client::{AdminError, Client, Ended, GroupSpec, Outgoing, Sent, TopicSpec};
use crate::limits::{LIBRARY_BACKLOG_MAX, LIBRARY_PATIENCE, POLL_INTERVAL};
use crate::recorder::Begun;

pub(crate) const JOBS: &str = "jepsen-library-jobs";
pub(crate) const RESULTS: &str = "jepsen-library-results";
/// The step in the history after which every job must have its result.
pub(crate) const FINISHED: &str = "the library's workers finish all jobs";
const GROUP: &str = "jepsen-library-workers";
const ATTEMPTS: u32 = 1_000;
/// Message groups of each producer. A burst has several jobs of each.
const MESSAGE_GROUPS: u32 = 4;
const BURST_MAX: u32 = 12;
const CONCURRENCY: usize = 8;
const LEASE: Duration = Duration::from_secs(2);
/// Longer than any run, because the final reads compare jobs and results.
const RETENTION: Duration = Duration::from_secs(72 * 60 * 60);

pub(super) fn needs() -> Needs {
    let topic = |name: &str, kind| TopicSpec {
        name: name.into(),
        kind,
        queues: 4,
        retention: None,
        compaction: None,
    };
    Needs {
        topics: vec![topic(JOBS, TopicType::Fifo), topic(RESULTS, TopicType::Normal)],
        groups: vec![GroupSpec {
            name: GROUP.into(),
            fifo: true,
            max_attempts: ATTEMPTS,
            retry_ms: vec![100],
        }],
        // A subscription would need the deliveries in the history.
        ..Needs::default()
    }
}

/// Creates the topics. They keep unacknowledged messages, so a full disk excuses no loss.
pub(crate) async fn create_topics(client: &mut Client) -> Result<(), AdminError> {
    for topic in needs().topics {
        client.create_keeping_topic(&TopicSpec { retention: Some(RETENTION), ..topic }).await?;
    }
    Ok(())
}

/// The id of the job that a result belongs to.
pub(crate) fn job_of(result: &str) -> &str {
    result.split_once('-').map_or("", |(job, _)| job)
}

/// The shortest time for which the handler of a result ran.
pub(crate) fn lasted(result: &str) -> Duration {
    Duration::from_millis(result.rsplit_once('-').and_then(|(_, ms)| ms.parse().ok()).unwrap_or(0))
}

/// The state that producers and workers share.
#[derive(Default)]
struct Progress {
    /// The ids of the jobs that no handler has started.
    waiting: RefCell<HashSet<String>>,
    is_finished: Cell<bool>,
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    let progress = Rc::new(Progress::default());
    staff(arena, tasks, arena.load.receivers.div_ceil(2), |arena| work(arena, progress.clone()));
    let arena = arena.clone();
    tasks.spawn_local(async move {
        let library = connect(&arena).await;
        let mut producers = JoinSet::new();
        let producer = |arena| send(arena, library.clone(), progress.clone());
        staff(&arena, &mut producers, arena.load.senders.div_ceil(2), producer);
        producers.join_all().await;
        until_all_are_done(&arena).await;
        progress.is_finished.set(true);
    });
}

async fn connect(arena: &Arena) -> ::client::Client {
    let keys = arena.keys.as_deref();
    let headers = Headers::new(keys.map(|keys| &keys.user)).expect("the administrator's name is ASCII");
    let endpoints = arena.addresses.join(",").parse().expect("the addresses of nodes");
    let builder = Builder::of(endpoints, headers.over(keys.map(|keys| keys.tls.clone())));
    builder.timeout(LIBRARY_PATIENCE).connect().await.expect("the cluster is ready")
}

/// Sends bursts. No job of a burst waits for the answer to the one before it.
async fn send(arena: Rc<Arena>, library: ::client::Client, progress: Rc<Progress>) {
    let mut producer = Producer::new(&arena, JOBS);
    while arena.goes_on() {
        if progress.waiting.borrow().len() >= LIBRARY_BACKLOG_MAX {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let begun = arena.recorder.begin(producer.process.number);
        let jobs = producer.process.choices.random_range(1..=BURST_MAX);
        let mut burst = Vec::new();
        for _ in 0..jobs {
            let number = producer.process.choices.random_range(0..MESSAGE_GROUPS);
            let message_group = format!("{}-{number}", producer.process.number);
            let job = Outgoing { message_group: Some(message_group.clone()), ..producer.message() };
            progress.waiting.borrow_mut().insert(job.message_id.clone());
            burst.push((library.enqueue(message(&job).message_group(message_group)).await, job));
            // The rest of the burst then meets a call in progress.
            if producer.process.chance(30) {
                sleep(producer.process.between_ms(0, 3)).await;
            }
        }
        for (sending, job) in burst {
            let ended = match sending.await {
                Ok(sent) => stored(&sent),
                Err(error) if error.is_outcome_unknown() => Ended::Info { why: error.to_string() },
                Err(error) => Ended::Fail { code: None, why: error.to_string() },
            };
            producer.record(begun, &job, &ended, 1);
        }
        producer.process.pause(arena.load.pause * jobs * 2).await;
    }
}

fn message(outgoing: &Outgoing) -> Message {
    Message::new(&outgoing.topic, outgoing.body.clone()).id(&outgoing.message_id)
}

fn stored(sent: &::client::Sent) -> Ended<Sent> {
    let offset = sent.offset.unwrap_or(u64::MAX);
    Ended::Ok(Sent { message_id: sent.id.clone(), offset, ..Sent::default() })
}

async fn until_all_are_done(arena: &Arena) {
    let mut process = arena.process("looker");
    let (group, topic) = (GROUP.to_owned(), JOBS.to_owned());
    let subscription = Subscription { group, topic, fifo: true, max_attempts: ATTEMPTS, from_first: true };
    let begun = arena.recorder.begin(process.number);
    while !matches!(is_drained(&mut process.client, &subscription).await, Ok(true)) {
        sleep(POLL_INTERVAL).await;
    }
    arena.recorder.end(begun, &Ended::Ok(()), Call::Administer { what: FINISHED.to_owned() });
}

/// Names one delivery of a job: its first receipt.
fn delivery(job: &Job) -> String {
    let system = job.raw().system_properties.as_ref();
    system.and_then(|system| system.receipt_handle.clone()).expect("a job has a receipt")
}

/// The behaviour of a handler for one delivery.
struct Plan {
    lasts: Duration,
    result: Result<Message, Failure>,
}

/// A report of the library's tasks. They must be `Send`, so they cannot use the arena.
enum Event {
    Started(Job, oneshot::Sender<Plan>),
    Ended(Job, Ended<Sent>),
}

/// Runs one worker after the other, each for a few seconds.
async fn work(arena: Rc<Arena>, progress: Rc<Progress>) {
    let library = connect(&arena).await;
    let mut tries = Tries { arena: &arena, producer: Producer::new(&arena, RESULTS), open: HashMap::new() };
    while !progress.is_finished.get() {
        // No more than two events wait for each handler: the next one waits for its plan.
        let (events, mut reported) = mpsc::unbounded_channel();
        let (shut_down, shutdown) = oneshot::channel::<()>();
        let until = tokio::time::Instant::now() + tries.producer.process.between_ms(2_000, 6_000);
        let lifetime = async {
            while tokio::time::Instant::now() < until && !progress.is_finished.get() {
                sleep(POLL_INTERVAL).await;
            }
            drop(shut_down);
        };
        let recording = async {
            while let Some(event) = reported.recv().await {
                if let Event::Started(job, _) = &event {
                    progress.waiting.borrow_mut().remove(job.id());
                }
                tries.note(event);
            }
        };
        tokio::join!(run_worker(&library, events, shutdown), lifetime, recording);
        assert!(tries.open.is_empty(), "a worker has ended without the outcomes of {:?}", tries.open.keys());
    }
}

async fn run_worker(
    library: &::client::Client,
    events: mpsc::UnboundedSender<Event>,
    shutdown: oneshot::Receiver<()>,
) {
    let outcomes = events.clone();
    let handler = move |job: Job| {
        let (answer, plan) = oneshot::channel();
        let _ = events.send(Event::Started(job, answer));
        async move {
            let Plan { lasts, result } = plan.await?;
            sleep(lasts).await;
            result
        }
    };
    let worker = library
        .worker(GROUP, JOBS)
        .concurrency(CONCURRENCY)
        .lease(LEASE)
        .shutdown(async { shutdown.await.unwrap_or_default() })
        .on_outcome(move |job, outcome| drop(outcomes.send(Event::Ended(job.clone(), ended(outcome)))));
    worker.run(handler).await.expect("a worker outlives every fault");
}

/// The fate of a try's result, as the library reports it.
fn ended(outcome: &Outcome) -> Ended<Sent> {
    match outcome {
        Outcome::Done(sent) => stored(&sent[0]),
        Outcome::Unknown(error) => Ended::Info { why: error.to_string() },
        other => Ended::Fail { code: None, why: format!("{other:?}") },
    }
}

/// The results that handlers have got, by delivery, until their outcomes are recorded.
struct Tries<'a> {
    arena: &'a Arena,
    producer: Producer<'a>,
    open: HashMap<String, (Begun, Outgoing)>,
}

impl Tries<'_> {
    fn note(&mut self, event: Event) {
        match event {
            Event::Started(job, answer) => drop(answer.send(self.plan(&job))),
            // A job that was given back before its start has no try.
            Event::Ended(job, ended) => {
                if let Some((begun, result)) = self.open.remove(&delivery(&job)) {
                    self.producer.record(begun, &result, &ended, 1);
                }
            }
        }
    }

    fn plan(&mut self, job: &Job) -> Plan {
        let mut result = self.producer.message();
        let process = &mut self.producer.process;
        let is_slow = process.choices.random_ratio(1, 200);
        let lasts = if is_slow { LEASE + process.between_ms(100, 500) } else { process.between_ms(0, 3) };
        result.message_id = format!("{}-{}-{}", job.id(), result.message_id, lasts.as_millis());
        let answer = if process.chance(2) { Err(Failure::retry("planned")) } else { Ok(message(&result)) };
        let plan = Plan { lasts, result: answer };
        let earlier = self.open.insert(delivery(job), (self.arena.recorder.begin(process.number), result));
        assert!(earlier.is_none(), "two handlers run for one delivery of job {}", job.id());
        plan
    }
}

/// The results of a worker that was aborted may be stored.
impl Drop for Tries<'_> {
    fn drop(&mut self) {
        for (begun, result) in self.open.values() {
            self.producer.record(
                *begun,
                result,
                &Ended::Info { why: "the worker was aborted".to_owned() },
                1,
            );
        }
    }
}
