//! Leases the messages of a topic for a consumer group.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto::v2;
use tokio::time::{Instant, sleep, timeout};
use wire::limits::WORKER_LEASE_MIN;

use crate::access::{Broker, ClientError, Headers};
use crate::consumer::{self, AttemptId, Poll};
use crate::joining::{Acks, Topic};
use crate::limits::{
    ATTEMPT_TIMEOUT, LEASE, LOOP_PAUSE, POLL_WAIT_MAX, READ_MESSAGES_MAX, RELEASED_LEASE_MIN, TIME_MAX,
};
use crate::session::{sql_filter, tag_filter};
use crate::{Client, Error, ErrorKind, Job, Received};

/// One client of a consumer group in a topic: the origin of its jobs.
pub(crate) struct Source {
    pub client: Client,
    pub topic: Arc<Topic>,
    pub group: String,
    /// With a client id of its own: the broker lists it, and isolates its retries.
    headers: Headers,
    pub acks: Acks,
    /// Whether a receive has been empty.
    was_empty: AtomicBool,
}

impl Source {
    /// The calls of this client at a node.
    pub fn at(&self, broker: &Broker) -> consumer::Consumer {
        self.filtering_at(broker, v2::FilterExpression::default())
    }

    /// Looks for a reason why no job can come. The first time it reads the route anew: a send may have created the topic since.
    async fn explain_empty(&self) -> Result<(), Error> {
        let router = &self.topic.router;
        if !self.was_empty.swap(true, Ordering::Relaxed) {
            let about_topic = router.learn(ATTEMPT_TIMEOUT).await.ok().flatten();
            for remark in [about_topic, self.remark_about_group().await].into_iter().flatten() {
                tracing::warn!("{remark}");
            }
        }
        if router.sole_type() == Some(v2::MessageType::Lite) {
            let text = format!("topic {} has lite topics, which a worker cannot read", router.topic);
            return Err(Error::new(ErrorKind::Invalid, text));
        }
        Ok(())
    }

    /// The broker's remark about the consumer group, such as that it is paused.
    async fn remark_about_group(&self) -> Option<String> {
        let router = &self.topic.router;
        let open = router.attempt(|broker: Arc<Broker>| async move {
            let filter = tag_filter("*");
            consumer::Consumer::open(Broker::clone(&broker), &self.group, &router.topic, &filter).await
        });
        timeout(ATTEMPT_TIMEOUT, open).await.ok()?.ok()?.remark
    }

    /// One receive, by the best call that the node has.
    async fn receive(
        &self,
        at: &Broker,
        filter: &v2::FilterExpression,
        poll: &Poll,
        attempt: AttemptId,
    ) -> Result<Vec<Received>, ClientError> {
        let consumer = self.filtering_at(at, filter.clone());
        match self
            .topic
            .router
            .cluster
            .older
            .unless_older(&at.endpoint, consumer.receive_packed(poll, attempt))
            .await
        {
            Some(received) => received,
            None => Ok(consumer.receive_as(poll, attempt).await?.into_iter().map(Received::of).collect()),
        }
    }

    fn filtering_at(&self, broker: &Broker, filter: v2::FilterExpression) -> consumer::Consumer {
        let (endpoint, channel) = (broker.endpoint.clone(), broker.channel.clone());
        let broker = Broker { endpoint, channel, headers: self.headers.clone() };
        consumer::Consumer::of(broker, &self.group, &self.topic.router.topic, filter)
    }
}

/// Receives jobs by hand. Unlike a [`Worker`](crate::Worker) it extends no lease by itself.
///
/// Its clones are the same client of the consumer group, and join their acknowledgements.
#[derive(Clone)]
#[must_use]
pub struct Consumer {
    pub(crate) source: Arc<Source>,
    lease: Duration,
    filter: v2::FilterExpression,
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group, topic) = (&self.source.group, &self.source.topic.router.topic);
        f.debug_struct("Consumer").field("group", group).field("topic", topic).finish_non_exhaustive()
    }
}

/// A receive. Its repeats get the jobs that it has leased, so they are not lost with an answer.
#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    id: AttemptId,
    /// Whether it was sent before. The age of its leases is then unknown.
    is_repeat: bool,
}

impl Attempt {
    pub fn new() -> Attempt {
        Attempt { id: AttemptId::default(), is_repeat: false }
    }

    pub fn again(self) -> Attempt {
        Attempt { is_repeat: true, ..self }
    }
}

impl Consumer {
    pub(crate) fn of(client: &Client, group: &str, topic: &str) -> Consumer {
        let topic = client.topic(topic);
        let headers = topic.router.cluster.headers.of_consumer();
        let source = Source {
            client: client.clone(),
            topic,
            group: group.to_owned(),
            headers,
            acks: Acks::new(),
            was_empty: AtomicBool::new(false),
        };
        Consumer { source: Arc::new(source), lease: LEASE, filter: tag_filter("*") }
    }

    /// How long no other client gets a job: from 1 s to 12 h. Older nodes give at least 10 s. Default: 30 s.
    pub fn lease(self, lease: Duration) -> Consumer {
        Consumer { lease: lease.min(TIME_MAX), ..self }
    }

    /// Gets only messages with one of these tags, such as `paid || sent`. The consumer group skips the others for good.
    pub fn tags(self, tags: &str) -> Consumer {
        Consumer { filter: tag_filter(tags), ..self }
    }

    /// The same with a SQL92 condition on the properties.
    pub fn sql(self, condition: &str) -> Consumer {
        Consumer { filter: sql_filter(condition), ..self }
    }

    /// Leases up to `max` jobs, and waits up to `wait` for the first one. Older nodes wait at least 5 s.
    ///
    /// Jobs that arrive for a dropped future come again when their leases end, and have used an attempt.
    ///
    /// # Errors
    /// See [`ErrorKind`]. A node that stops can give an empty result although jobs wait.
    pub async fn receive(&self, max: usize, wait: Duration) -> Result<Vec<Job>, Error> {
        let until = Instant::now() + wait.min(TIME_MAX);
        if max == 0 {
            return Ok(Vec::new());
        }
        loop {
            let jobs = self.poll(Attempt::new(), max, (until - Instant::now()).min(POLL_WAIT_MAX)).await?;
            if !jobs.is_empty() || Instant::now() >= until {
                return Ok(jobs);
            }
        }
    }

    /// Acknowledges jobs in as few calls as possible. Returns their results in order.
    pub async fn ack_all(&self, jobs: &[Job]) -> Vec<Result<(), Error>> {
        Job::ack_all(&self.source, jobs).await
    }

    /// One receive, with its repeats.
    pub(crate) async fn poll(&self, attempt: Attempt, max: usize, wait: Duration) -> Result<Vec<Job>, Error> {
        let (source, until, mut is_repeat) = (&self.source, Instant::now() + wait, attempt.is_repeat);
        let polled = source.topic.router.repeat(wait + source.topic.timeout, |broker| {
            let is_repeat = std::mem::replace(&mut is_repeat, true);
            let mut poll =
                Poll { max: max.min(READ_MESSAGES_MAX), wait: until - Instant::now(), invisible: self.lease };
            async move {
                let mut received = source.receive(&broker, &self.filter, &poll, attempt.id).await;
                if received.as_ref().is_err_and(|error| error.code() == Some(v2::Code::IllegalInvisibleTime))
                    && (WORKER_LEASE_MIN..RELEASED_LEASE_MIN).contains(&poll.invisible)
                {
                    poll.invisible = RELEASED_LEASE_MIN;
                    received = source.receive(&broker, &self.filter, &poll, attempt.id).await;
                }
                Ok((received?, poll.invisible, is_repeat))
            }
        });
        let (messages, lease, is_repeat) = polled.await?;
        if messages.is_empty() {
            source.explain_empty().await?;
        }
        if messages.is_empty() && until > Instant::now() + LOOP_PAUSE {
            // A node that stops answers at once.
            sleep(LOOP_PAUSE).await;
        }
        Ok(Job::all_of(source, messages, lease, is_repeat))
    }
}
