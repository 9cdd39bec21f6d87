//! `receive --group`: polls the brokers, acknowledges the messages that were written, and gives the others back.

use std::sync::Arc;
use std::time::Duration;

use client::access::{Broker, ClientError};
use client::consumer::{AttemptId, Consumer, POLL_MARGIN, POLL_WAIT_MIN, Poll};
use client::router::{Router, Tries, first_passing};
use client::session::{Role, Session};
use proto::v2;
use terminal::exit::Failure;
use terminal::output::note;
use tokio::time::Instant;
use tonic::Status;

use super::handover::output_is_file;
use super::held::{Held, at_any_node};
use super::interrupt::Interrupt;
use super::{ReceiveArgs, Stop, watchdog};
use crate::limits::{
    INTERRUPTED_CALL_WAIT, INTERRUPTED_POLL_WAIT, LOST_POLL_REPEATS_MAX, PAUSE_AFTER_FAILURE, PROMPT_REFUSAL,
    QUICK_PART_OF_LEASE, READ_BATCH_FIRST, READ_BATCH_MAX, RECEIVE_GRACE, UNFINISHED_POLL_REPEATED_WITHIN,
};
use crate::outage::Outage;

/// Brokers wait for messages for up to 20 s before they answer a poll.
const POLL_WAIT_MAX: Duration = Duration::from_secs(20);
/// How late the answer to a short poll may arrive. Older nodes wait for 5 s, whatever the poll asks for.
const SHORT_POLL_MARGIN: Duration = Duration::from_secs(2);

/// The state of a receive.
struct Progress {
    received: u64,
    /// Whether a message was printed. It is not received before it is acknowledged.
    has_printed: bool,
    /// Messages without an acknowledgement. At its end the command releases them for other consumers.
    held: Held,
    /// It stays until a poll has an answer: the repeat gets the messages that a lost answer had.
    attempt: AttemptId,
    /// The last poll of `attempt`, if there was one. It may have leased messages.
    unanswered: Option<(Arc<Consumer>, Poll)>,
    /// Whether that poll timed out. Without a signal, only such a poll is repeated at the end: after a refusal or a connection
    /// error, a repeat would only delay the failure.
    has_timed_out: bool,
    /// The number of messages in the last answer, if they were written to a file and acknowledged quickly. The next poll asks for
    /// twice as many. A large batch for a reader that stalls would outlast its leases.
    quick: usize,
}

impl Progress {
    fn new(held: Held) -> Progress {
        Progress {
            received: 0,
            has_printed: false,
            held,
            attempt: AttemptId::default(),
            unanswered: None,
            has_timed_out: false,
            quick: 0,
        }
    }

    /// Repeats a poll that has no answer, to learn its leases. The end of the session would count them as attempts.
    async fn hold_unanswered(&mut self, router: &Arc<Router>) {
        let Some((consumer, poll)) = self.unanswered.take() else { return };
        let (consumer, poll, attempt) = (&consumer, &Poll { wait: Duration::ZERO, ..poll }, self.attempt);
        let repeat =
            |broker: Arc<Broker>| async move { consumer.at(&broker).receive_as(poll, attempt).await };
        match tokio::time::timeout(INTERRUPTED_CALL_WAIT, at_any_node(router, repeat)).await {
            Ok(Ok(messages)) => self.held.add(consumer, &messages, false),
            Ok(Err(_)) | Err(_) => note(
                "warning: the last receive has no answer. If it has leased messages, they use an attempt, and are \
                 redelivered later",
            ),
        }
    }
}

impl ReceiveArgs {
    /// Receives as a member of the consumer group.
    pub(super) async fn consume(
        self: &Arc<Self>,
        broker: Broker,
        filter: v2::FilterExpression,
    ) -> Result<(), Failure> {
        let router = Router::of_command(&broker, &[], &self.topic);
        let remark = router.learn(POLL_WAIT_MAX).await;
        self.tell(remark.map_err(|error| Failure::topic_error(error, &self.topic))?);
        let role = Role::SimpleConsumer {
            group: self.group.clone(),
            topic: self.topic.clone(),
            filter: filter.clone(),
        };
        let mut signals = watchdog::listen(RECEIVE_GRACE)?;
        let session = Session::begin(broker, role).await;
        let mut progress = Progress::new(Held::new(router.clone(), self.invisible));
        let interrupt = Interrupt::new();
        let mut result = Ok(());
        let work = async {
            result = self.receive(&router, &filter, &interrupt, &mut progress).await;
            if interrupt.has_come() || progress.has_timed_out {
                progress.hold_unanswered(&router).await;
            }
            progress.held.release().await;
        };
        tokio::select! {
            biased;
            name = interrupt.listen(&mut signals) => note(&format!(
                "warning: interrupted by {name}: unacknowledged messages use an attempt, and are redelivered even if they \
                 were written"
            )),
            () = work => {}
        }
        // The broker releases the leases of a client that ends its session.
        if !self.receipts {
            session.end().await;
        }
        match result {
            Ok(()) if !progress.has_printed && !self.follow => Err(self.nothing(interrupt.has_come())),
            Ok(()) => Ok(()),
            Err(stop) => Err(self.failure(stop)),
        }
    }

    /// Prints the broker's remark about the topic or the consumer group, once.
    fn tell(&self, remark: Option<String>) {
        if let Some(remark) = remark
            && self.told.set(()).is_ok()
        {
            note(&format!("note: {remark}"));
        }
    }

    /// As [`ReceiveArgs::until_silence`], but warns if a broker group does not answer at the end. A long poll ends without an error
    /// while one broker group answers, and only a poll without a wait needs them all.
    async fn receive(
        self: &Arc<Self>,
        router: &Arc<Router>,
        filter: &v2::FilterExpression,
        interrupt: &Interrupt,
        progress: &mut Progress,
    ) -> Result<(), Stop> {
        loop {
            self.until_silence(router, filter, interrupt, progress).await?;
            let is_silent = progress.received < self.most() && !interrupt.has_come();
            // With `--wait 0s` no poll has waited. An older node, which names no level, waits in every poll.
            if !is_silent || self.patience().is_zero() || router.level().is_none() {
                return Ok(());
            }
            match self.poll_without_wait(router, filter, interrupt, progress).await {
                Ok(None | Some(0)) => return Ok(()),
                Ok(Some(messages)) => progress.received += messages,
                Err(Stop::Broker(error)) if error.is_passing() => {
                    note(&format!("warning: it is unknown whether messages are waiting: {error}"));
                    // No further poll would learn the leases of an answer that was lost with its connection.
                    progress.has_timed_out |= error.is_connection();
                    return Ok(());
                }
                Err(stop) => return Err(stop),
            }
        }
    }

    /// Polls until there are enough messages, none for `--wait`, or a signal.
    async fn until_silence(
        self: &Arc<Self>,
        router: &Arc<Router>,
        filter: &v2::FilterExpression,
        interrupt: &Interrupt,
        progress: &mut Progress,
    ) -> Result<(), Stop> {
        let mut has_polled = false;
        let mut quiet_since = Instant::now();
        let (mut lost, outage): (Option<(Instant, ClientError)>, _) = (None, Outage::default());
        while progress.received < self.most() {
            if interrupt.has_come() {
                return Ok(());
            }
            let left = self.patience().saturating_sub(quiet_since.elapsed());
            if left.is_zero() && has_polled {
                break;
            }
            has_polled = true;
            let polled = match left.is_zero() {
                true => self.poll_without_wait(router, filter, interrupt, progress).await,
                false => self.poll(router, filter, left, interrupt, progress).await,
            };
            match polled {
                // The rest of the wait was too short for an answer. A lasting failure is still the last that is known.
                Ok(None) => lost = lost.filter(|(since, _)| since.elapsed() >= POLL_WAIT_MIN),
                Ok(Some(messages)) => {
                    lost = None;
                    outage.is_over();
                    if messages > 0 {
                        progress.received += messages;
                        quiet_since = Instant::now();
                        // Even without a wait, ask until there are no more.
                        has_polled = false;
                    }
                }
                Err(Stop::Broker(error)) if error.is_passing() && !left.is_zero() => {
                    tracing::debug!(%error, "receive failed: trying again");
                    let since = lost.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                    outage.lasts(since, &error);
                    // A broker that ends says why. After that nothing listens.
                    lost = match lost {
                        Some((since, reason)) if error.is_connection() && !reason.is_connection() => {
                            Some((since, reason))
                        }
                        _ => Some((since, error)),
                    };
                    tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                }
                // Without a wait, the broker's time can end while it skips unwanted or expired messages. A repeat continues there.
                Err(Stop::Broker(error))
                    if error.code() == Some(v2::Code::ProxyTimeout)
                        && quiet_since.elapsed() < UNFINISHED_POLL_REPEATED_WITHIN =>
                {
                    has_polled = false;
                    tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                }
                Err(stop) => return Err(stop),
            }
        }
        match lost {
            // Without an answer it is unknown whether there are messages. A short wait may fall into an election.
            Some((_, error))
                if progress.received == 0 && (!error.is_transient() || self.patience() >= POLL_WAIT_MIN) =>
            {
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// Such a poll has no time left for repeats, so it gets a few if it loses its node. If all fail, the first failure says why.
    async fn poll_without_wait(
        self: &Arc<Self>,
        router: &Arc<Router>,
        filter: &v2::FilterExpression,
        interrupt: &Interrupt,
        progress: &mut Progress,
    ) -> Result<Option<u64>, Stop> {
        let began = Instant::now();
        let is_lost = |error: &ClientError| {
            error.is_connection() || error.is_transient() && began.elapsed() < PROMPT_REFUSAL
        };
        let lost = match self.poll(router, filter, Duration::ZERO, interrupt, progress).await {
            Err(Stop::Broker(error)) if is_lost(&error) => error,
            polled => return polled,
        };
        for _ in 0..LOST_POLL_REPEATS_MAX {
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            if interrupt.has_come() {
                break;
            }
            match self.poll(router, filter, Duration::ZERO, interrupt, progress).await {
                Err(Stop::Broker(error)) if is_lost(&error) => {}
                polled => return polled,
            }
        }
        Err(lost.into())
    }

    /// Prepares a poll at this broker. It leases nothing.
    async fn open(&self, broker: &Broker, filter: &v2::FilterExpression) -> Result<Consumer, ClientError> {
        let mut consumer = Consumer::open(broker.clone(), &self.group, &self.topic, filter).await?;
        self.tell(consumer.remark.take());
        if !self.lite.is_empty() {
            consumer.subscribe_lite(&self.lite).await?;
        }
        Ok(consumer)
    }

    /// Polls a broker once, and prints and acknowledges the messages. Returns their number, or `None` without an answer in time.
    /// Those that it does not acknowledge are added to `progress`.
    async fn poll(
        self: &Arc<Self>,
        router: &Arc<Router>,
        filter: &v2::FilterExpression,
        left: Duration,
        interrupt: &Interrupt,
        progress: &mut Progress,
    ) -> Result<Option<u64>, Stop> {
        let link = router.link()?;
        let open = link.run(self.open(link.broker(), filter));
        let Some(consumer) = interrupt.allow(Duration::ZERO, open).await else { return Ok(None) };
        let consumer = Arc::new(consumer?);
        let batch = (2 * progress.quick).clamp(READ_BATCH_FIRST, READ_BATCH_MAX);
        let max = (self.most() - progress.received).min(batch as u64) as usize;
        let poll = Poll { max, wait: left.min(POLL_WAIT_MAX), invisible: self.invisible };
        // An older node waits longer than requested if that is too short for it. Otherwise a late answer says why there are no messages.
        // Scripts use `--wait 0s` to test for an empty queue, so a poll without a wait needs that answer.
        let needs_answer = left.is_zero();
        let is_short = !needs_answer && left + PAUSE_AFTER_FAILURE < POLL_WAIT_MIN;
        let patience = left + if is_short { SHORT_POLL_MARGIN } else { POLL_MARGIN };
        progress.unanswered = Some((consumer.clone(), poll.clone()));
        let received = link.run(consumer.receive_as(&poll, progress.attempt));
        let received = tokio::time::timeout(patience, received);
        let Some(received) = interrupt.allow(INTERRUPTED_POLL_WAIT, received).await else { return Ok(None) };
        progress.has_timed_out = match &received {
            Ok(Ok(_)) => false,
            Ok(Err(error)) => error.is_passing() && !error.is_connection() && !error.is_transient(),
            // An older node names no level. Each empty short poll ends like this there, and its repeat would take 5 s.
            Err(_) => !is_short || router.level().is_some(),
        };
        let received = match received {
            Ok(received) => received,
            Err(_) if needs_answer => {
                Err(ClientError::Status(Box::new(Status::deadline_exceeded("a receive"))))
            }
            Err(_) => return Ok(None),
        };
        let messages = received?;
        let arrived = Instant::now();
        progress.quick = 0;
        progress.attempt = AttemptId::default();
        progress.unanswered = None;
        if interrupt.has_come() {
            progress.held.add(&consumer, &messages, false);
            return Ok(Some(0));
        }
        progress.has_printed |= !messages.is_empty();
        if self.no_ack {
            // The output can block for longer than a lease.
            progress.held.add(&consumer, &messages, false);
            self.print_until_signal(&messages, interrupt).await?;
            return Ok(Some(messages.len() as u64));
        }
        let (written, printed) = match self.nack || self.receipts {
            true => (0, messages.iter().try_for_each(|message| self.print(message))),
            false => self.hand_over(&messages),
        };
        let (written, others) = messages.split_at(written);
        if printed.is_err() || !self.receipts {
            // After an error, some messages were not printed. Then no delivery counts as an attempt.
            progress.held.add(&consumer, others, self.nack && printed.is_ok());
        }
        if !written.is_empty() {
            match interrupt.allow(INTERRUPTED_CALL_WAIT, self.acknowledge(&consumer, router, written)).await {
                Some(Ok(results)) => {
                    for error in results.into_iter().filter_map(Result::err) {
                        note(&format!(
                            "warning: a message was not acknowledged and will be redelivered: {error}"
                        ));
                    }
                }
                Some(Err(error)) if !interrupt.has_come() => return Err(error.into()),
                Some(Err(_)) | None => note(
                    "warning: the last messages were written, but may be redelivered: no broker has confirmed their \
                     acknowledgement",
                ),
            }
        }
        let is_quick = arrived.elapsed() < self.invisible / QUICK_PART_OF_LEASE;
        if is_quick && self.out.is_none() && output_is_file() {
            progress.quick = written.len();
        }
        printed.map(|()| Some(messages.len() as u64))
    }

    /// Acknowledges messages. After a failure it tries again until the lease expires, at other brokers: the one that
    /// delivered the messages may be gone.
    async fn acknowledge(
        &self,
        consumer: &Consumer,
        router: &Arc<Router>,
        messages: &[v2::Message],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let mut tries = Tries::within(self.invisible);
        loop {
            let link = router.link()?;
            let result = link.run_each(consumer.at(link.broker()).acknowledge(messages)).await;
            let failure = result.as_ref().map_or_else(Some, |each| first_passing(each));
            let Some(error) = failure.cloned() else { return result };
            if tries.after(error).await.is_err() {
                return result;
            }
        }
    }
}
