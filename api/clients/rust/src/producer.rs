//! Sends messages. A send is retried with the same message ids until its outcome is known.

use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use proto::v2;
use tokio::time::Instant;
use tonic::metadata::{MetadataMap, MetadataValue};
use wire::properties::ACKNOWLEDGE;
use wire::{EXPORTED_HEADER, QUEUES_HEADER, REPEATS_HEADER};

use super::access::{Broker, ClientError};
use super::limits::{ATTEMPT_TIMEOUT, BUSY_BACKOFF_MAX, SLOW_BYTES_PER_SECOND};
use super::router::{Router, Tries};

/// Gets the place and the result of each message as soon as it is stored.
pub(crate) type OnStored<'a> = &'a mut (dyn FnMut(usize, Sent) + Send);

/// Sends to one topic.
#[derive(Debug)]
pub struct Producer {
    router: Arc<Router>,
    /// See [`Producer::repeating_within`].
    window: Duration,
}

/// The kind of messages in a call. It selects the broker's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The limits of the protocol apply.
    New,
    /// A broker has stored them before, maybe within the wider limits of RocketMQ 4. Older brokers treat them as new ones.
    Exported,
}

/// A message that was sent.
#[derive(Debug)]
pub struct Sent {
    /// The broker's result.
    pub entry: v2::SendResultEntry,
    /// Its queue, if the broker returns it.
    pub queue: Option<u32>,
    /// The time since the first attempt that may have stored it, too. Zero without such an attempt.
    pub in_doubt_for: Duration,
    /// Whether the broker took it for a repeat of another send, and did not store it. Older brokers do not say.
    pub is_repeat: bool,
}

/// A send that has failed, at least for one of its messages.
#[derive(Debug)]
pub struct Unsent {
    /// The failure of the first message that is not stored.
    pub error: ClientError,
    /// For each message its result, if it is stored.
    pub stored: Vec<Option<Sent>>,
    /// Whether the other messages may be stored, too.
    pub is_unknown: bool,
}

impl Producer {
    /// Makes no call, so it needs no node that answers.
    pub fn new(router: Arc<Router>) -> Producer {
        Producer { router, window: Duration::MAX }
    }

    /// Asks `broker` for the topic's route.
    pub async fn open(broker: &Broker, topic: &str, timeout: Duration) -> Result<Producer, ClientError> {
        Producer::through(Router::of_command(broker, &[], topic), timeout).await
    }

    /// As [`Producer::open`], for a command that makes other calls about the topic, too.
    pub async fn through(router: Arc<Router>, timeout: Duration) -> Result<Producer, ClientError> {
        let mut tries = Tries::within(timeout);
        while let Err(error) = router.learn(ATTEMPT_TIMEOUT).await {
            // Without a connection, the user wants to know at once.
            if error.is_connection() || tries.after(error.clone()).await.is_err() {
                return Err(error);
            }
        }
        Ok(Producer::new(router))
    }

    /// Fails instead of repeating a send with an unknown outcome too late: the broker recognizes a repeat only for `window`.
    #[must_use]
    pub fn repeating_within(self, window: Duration) -> Producer {
        Producer { window, ..self }
    }

    /// The router, for other calls about the topic.
    pub fn router(&self) -> &Arc<Router> {
        &self.router
    }

    /// A new connection to each broker that serves the topic.
    pub fn into_brokers(self) -> Vec<Broker> {
        let connect = |name| Broker::lazy(name, self.router.cluster.headers.clone());
        self.router.names().into_iter().map(connect).collect()
    }

    /// Sends messages in one call. Returns a result for each message. After a lost connection, or if the broker is busy or does
    /// not know the outcome, it retries with the same ids at the next broker, until no message was stored for `timeout`.
    ///
    /// A topic near its maximum backlog refuses a whole call, and slow consumers may not make that much room in time. So the
    /// messages then go in smaller calls, in order, unless they acknowledge a lease.
    pub async fn send(
        &self,
        messages: Vec<v2::Message>,
        timeout: Duration,
    ) -> Result<Vec<Sent>, ClientError> {
        self.send_each(messages, Content::New, timeout).await.map_err(|unsent| unsent.error)
    }

    /// As [`Producer::send`]. Its failure says which messages are stored.
    pub async fn send_each(
        &self,
        messages: Vec<v2::Message>,
        content: Content,
        timeout: Duration,
    ) -> Result<Vec<Sent>, Unsent> {
        let all: Vec<&v2::Message> = messages.iter().collect();
        let mut stored: Vec<Option<Sent>> = messages.iter().map(|_| None).collect();
        let delivered = self.deliver(&all, content, timeout, &mut |at, sent| stored[at] = Some(sent)).await;
        match delivered {
            Ok(()) => Ok(stored.into_iter().flatten().collect()),
            Err((error, is_unknown)) => Err(Unsent { error, stored, is_unknown }),
        }
    }

    /// The error is that of the first message that is not stored, and whether such messages may be stored after all.
    pub(crate) async fn deliver(
        &self,
        messages: &[&v2::Message],
        content: Content,
        timeout: Duration,
        on_stored: OnStored<'_>,
    ) -> Result<(), (ClientError, bool)> {
        let mut is_stored = vec![false; messages.len()];
        let mut tries = Tries::within(timeout);
        // For each message, the start of the first attempt that may have stored it.
        let mut doubts: Vec<Option<Instant>> = vec![None; messages.len()];
        let is_step = messages.iter().any(|message| message.user_properties.contains_key(ACKNOWLEDGE));
        let (mut most, mut patience) = (messages.len(), ATTEMPT_TIMEOUT);
        loop {
            let open: Vec<usize> = (0..messages.len()).filter(|at| !is_stored[*at]).take(most).collect();
            let tried = open.len();
            let began = Instant::now();
            let part: Vec<v2::Message> = open.iter().map(|at| messages[*at].clone()).collect();
            let results = self.attempt(part, content, patience).await;
            if began.elapsed() >= patience {
                patience = longer(patience, open.iter().map(|at| messages[*at].encoded_len()).sum());
            }
            patience = patience.min(tries.left()).max(ATTEMPT_TIMEOUT);
            let mut first = None;
            let results = results.unwrap_or_else(|error| {
                for at in open.iter().filter(|_| error.leaves_doubt()) {
                    doubts[*at].get_or_insert(began);
                }
                first = Some(error);
                Vec::new()
            });
            for (at, result) in open.into_iter().zip(results) {
                match result {
                    Ok(sent) => {
                        let in_doubt_for = doubts[at].map_or(Duration::ZERO, |since| since.elapsed());
                        let is_repeat = sent.is_repeat && doubts[at].is_none();
                        on_stored(at, Sent { in_doubt_for, is_repeat, ..sent });
                        is_stored[at] = true;
                        doubts[at] = None;
                        tries.progress();
                    }
                    Err(error) => {
                        if error.leaves_doubt() {
                            doubts[at].get_or_insert(began);
                        }
                        first.get_or_insert(error);
                    }
                }
            }
            let Some(error) = first else {
                if !is_stored.contains(&false) {
                    return Ok(());
                }
                most = tried * 2;
                continue;
            };
            let in_doubt_for = doubts.iter().flatten().min().map(Instant::elapsed);
            let is_unknown = in_doubt_for.is_some();
            if !error.is_passing() {
                return Err((error, is_unknown));
            }
            tracing::debug!(%error, "send failed: retrying");
            if in_doubt_for.is_some_and(|time| time + BUSY_BACKOFF_MAX + patience >= self.window) {
                let error = ClientError::OutOfTime { after: timeout.min(self.window), last: Box::new(error) };
                return Err((error, is_unknown));
            }
            // Also with doubts: the broker knows each message of a late call by its id. A node without a leader has the same code,
            // but is slow to give it, so those attempts must end at the timeout.
            let is_refused = error.code() == Some(v2::Code::TooManyRequests);
            if is_refused
                && tried > 1
                && !is_step
                && (!tries.left().is_zero() || began.elapsed() < BUSY_BACKOFF_MAX)
            {
                most = tried / 2;
            } else if let Err(error) = tries.after(error).await {
                return Err((error, is_unknown));
            }
        }
    }

    /// One call at the best node.
    async fn attempt(
        &self,
        messages: Vec<v2::Message>,
        content: Content,
        timeout: Duration,
    ) -> Result<Vec<Result<Sent, ClientError>>, ClientError> {
        let link = self.router.link()?;
        link.run_each(call(link.broker(), messages, content, timeout)).await
    }
}

/// The timeout after an attempt that has used all of its own. It includes the upload, so a large call on a slow network would
/// otherwise never succeed.
fn longer(timeout: Duration, bytes: usize) -> Duration {
    (timeout * 2).min(ATTEMPT_TIMEOUT + Duration::from_secs((bytes / SLOW_BYTES_PER_SECOND) as u64))
}

/// One call. Returns a result for each message.
async fn call(
    broker: &Broker,
    messages: Vec<v2::Message>,
    content: Content,
    timeout: Duration,
) -> Result<Vec<Result<Sent, ClientError>>, ClientError> {
    let (count, message) = (messages.len(), v2::SendMessageRequest { messages });
    let mut request = broker.headers.request(message, timeout);
    if content == Content::Exported {
        request.metadata_mut().insert(EXPORTED_HEADER, MetadataValue::from_static("1"));
    }
    let result = broker.messaging().send_message(request).await;
    let told = |name| result.as_ref().map_or("", |response| header(response.metadata(), name));
    let queues: Vec<u32> = told(QUEUES_HEADER).split(',').map_while(|number| number.parse().ok()).collect();
    let repeats = wire::ranges::parse(told(REPEATS_HEADER));
    let answer = broker.answer(result)?;
    if answer.entries.len() != count {
        ClientError::of_answer(answer.status)?;
        return Err(ClientError::Refused {
            code: v2::Code::InternalServerError,
            message: "the broker's answer does not have one result per message".to_owned(),
        });
    }
    let result = |(at, entry): (usize, v2::SendResultEntry)| {
        if entry.status.as_ref().is_none_or(|status| status.code != v2::Code::Ok as i32) {
            ClientError::of_answer(entry.status.clone())?;
        }
        let (queue, is_repeat) = (queues.get(at).copied(), repeats.iter().any(|range| range.contains(&at)));
        Ok(Sent { entry, queue, in_doubt_for: Duration::ZERO, is_repeat })
    };
    Ok((0..).zip(answer.entries).map(result).collect())
}

fn header<'a>(headers: &'a MetadataMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_call_gets_more_time_after_a_timeout() {
        let seconds = |bytes| {
            let timeouts = std::iter::successors(Some(ATTEMPT_TIMEOUT), |last| Some(longer(*last, bytes)));
            timeouts.take(4).map(|timeout| timeout.as_secs()).collect::<Vec<_>>()
        };
        assert_eq!([1 << 10, 4 << 20].map(seconds), [[3, 3, 3, 3], [3, 6, 12, 24]]);
    }
}
