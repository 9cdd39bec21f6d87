//! `--library`: measures the Rust client as an application uses it. Each task sends one message at a time, and the library joins
//! these sends into few calls. One worker receives.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::access::ClientError;
use client::{Client, Failure, Job, Message, Outcome};
use tokio::task::JoinSet;

use super::meter::Meter;
use super::pace::Pace;
use super::receive::{INVISIBLE, until_drained};
use super::report::Report;
use super::send::finish;
use super::target::Target;
use super::template::{Stamp, name_mark};
use super::window::Window;
use super::{Kind, Load};

/// Pause of a task after a send that has failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(20);

/// `bench send`
pub async fn send(client: Client, load: &Load, show: impl Fn(&Meter)) -> Result<Report, ClientError> {
    Target::open(load).await?;
    let run = Run::begin(client, load, None, Window::default());
    finish(&mut run.spawn_senders(), &run.meter, show, |_| false).await;
    Ok(run.meter.report(false))
}

/// `bench receive`. Latency is from the start of a handler to the answer to its acknowledgement.
pub async fn receive(client: Client, load: &Load, show: impl Fn(&Meter)) -> Result<Report, ClientError> {
    Target::open(load).await?.make_group(load).await?;
    let run = Run::begin(client, load, None, Window::default());
    Ok(until_drained(run.spawn_worker(), &run.meter, show).await)
}

/// `bench e2e`. Latency is from the planned start of a send to the start of its handler.
pub async fn e2e(
    client: Client,
    load: &Load,
    window: Window,
    show: impl Fn(&Meter),
) -> Result<Report, ClientError> {
    let target = Target::open(load).await?;
    target.make_group(load).await?;
    target.skip_backlog(load).await;
    let run = Run::begin(client, load, Some(rand::random()), window);
    let _worker = run.spawn_worker();
    finish(&mut run.spawn_senders(), &run.meter, show, |_| false).await;
    Ok(run.meter.report(false))
}

/// The state that the tasks of a run share.
struct Run {
    client: Client,
    load: Load,
    meter: Arc<Meter>,
    /// Set if bodies have a time stamp with this id. Then their arrival counts, and not the answer to their send.
    stamped: Option<u64>,
    window: Window,
    body: Bytes,
    began: SystemTime,
    /// The starts of running handlers, by queue and offset. A handler cannot pass a value to its outcome.
    started_ns: Mutex<HashMap<(u32, u64), u64>>,
}

impl Run {
    fn begin(client: Client, load: &Load, stamped: Option<u64>, window: Window) -> Arc<Run> {
        Arc::new(Run {
            client,
            load: load.clone(),
            meter: Arc::new(Meter::begin(load)),
            stamped,
            window,
            body: vec![b'x'; load.size].into(),
            began: SystemTime::now(),
            started_ns: Mutex::default(),
        })
    }

    fn spawn_senders(self: &Arc<Run>) -> JoinSet<()> {
        let pace = Pace::begin(&self.load, &self.meter);
        (0..self.load.in_flight).map(|task| self.clone().keep_sending(task, pace.clone())).collect()
    }

    async fn keep_sending(self: Arc<Run>, task: usize, pace: Pace) {
        for number in (task..).step_by(self.load.in_flight) {
            let Some(intended_ns) = pace.next_within(&self.window, 1, &self.meter).await else { return };
            match self.client.send(self.message(number, intended_ns)).await {
                Ok(_) if self.stamped.is_some() => {}
                Ok(_) => self.meter.success(task, 1, intended_ns),
                Err(error) => {
                    self.window.release(1);
                    self.meter.failure(1, || error.to_string());
                    tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                }
            }
        }
    }

    fn message(&self, number: usize, at_ns: u64) -> Message {
        let body = self.stamped.map_or_else(
            || self.body.clone(),
            |run| {
                let mut body = self.body.to_vec();
                Stamp { run, at_ns }.write(&mut body);
                body.into()
            },
        );
        let message = Message::new(&self.load.topic, body);
        match self.load.kind {
            Kind::Normal => message,
            Kind::Fifo { message_groups } => {
                message.message_group(name_mark(number % message_groups as usize))
            }
            Kind::Lite { topics } => message.lite_topic(name_mark(number % topics as usize)),
            Kind::Delayed(delay) => message.deliver_at(self.began + delay),
            Kind::Half { .. } => unreachable!("--library excludes --transaction"),
        }
    }

    fn spawn_worker(self: &Arc<Run>) -> JoinSet<()> {
        let run = self.clone();
        let of_outcomes = self.clone();
        let of_handlers = self.clone();
        let worker = self
            .client
            .worker(&self.load.group, &self.load.topic)
            .concurrency(self.load.in_flight)
            .lease(INVISIBLE)
            .on_outcome(move |job, outcome| of_outcomes.ended(job, outcome));
        let handler = move |job: Job| {
            of_handlers.started(&job);
            std::future::ready(Ok::<(), Failure>(()))
        };
        JoinSet::from_iter([async move {
            if let Err(error) = worker.run(handler).await {
                run.meter.failure(1, || error.to_string());
            }
        }])
    }

    /// The time stamp of a job, if this run sent it.
    fn stamp(&self, job: &Job) -> Option<Stamp> {
        Stamp::read(job.body()).filter(|stamp| Some(stamp.run) == self.stamped)
    }

    fn started(&self, job: &Job) {
        self.meter.received(1, job.body().len() as u64);
        if let Some(stamp) = self.stamp(job) {
            self.meter.success(job.offset() as usize, 1, stamp.at_ns);
        } else if self.stamped.is_none() {
            let mut started_ns = self.started_ns.lock().expect("no panic while recording");
            started_ns.insert((job.queue(), job.offset()), self.meter.now_ns());
        }
    }

    fn ended(&self, job: &Job, outcome: &Outcome) {
        let place = (job.queue(), job.offset());
        let started_ns = self.started_ns.lock().expect("no panic while recording").remove(&place);
        match (outcome, started_ns) {
            (Outcome::Done(_), Some(started_ns)) => self.meter.success(job.offset() as usize, 1, started_ns),
            (Outcome::Done(_), None) => self.window.release(u64::from(self.stamp(job).is_some())),
            (other, _) => self.meter.failure(1, || format!("a job was not acknowledged: {other:?}")),
        }
    }
}
