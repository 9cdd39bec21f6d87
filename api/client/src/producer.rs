//! Sends messages. A send is retried with the same message ids until its outcome is known.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proto::v2;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use wire::QUEUES_HEADER;

use super::access::{Broker, ClientError, Route};

/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// Shortest and longest wait between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Sends to the brokers of one topic.
#[derive(Debug)]
pub struct Producer {
    brokers: Vec<Broker>,
    next: AtomicUsize,
}

/// A message that was sent.
#[derive(Debug)]
pub struct Sent {
    /// The broker's result.
    pub entry: v2::SendResultEntry,
    /// Its queue, if the broker returns it.
    pub queue: Option<u32>,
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
    /// Asks `broker` for the topic's route.
    pub async fn open(broker: &Broker, topic: &str, timeout: Duration) -> Result<Producer, ClientError> {
        let began = Instant::now();
        let mut backoff = BACKOFF_MIN;
        loop {
            match broker.route(topic, ATTEMPT_TIMEOUT).await {
                Ok(Route { brokers, .. }) => return Ok(Producer { brokers, next: AtomicUsize::new(0) }),
                // Without a connection, the user wants to know at once.
                Err(error) if error.is_passing() && !error.is_connection() && began.elapsed() < timeout => {
                    tracing::debug!(endpoint = %broker.endpoint, %error, "no route yet: retrying");
                    wait(&mut backoff).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The brokers that serve the topic.
    pub fn into_brokers(self) -> Vec<Broker> {
        self.brokers
    }

    /// The brokers that serve the topic.
    pub fn brokers(&self) -> &[Broker] {
        &self.brokers
    }

    /// Sends messages in one call. Returns a result for each message. After a lost connection, or if the broker is busy or does
    /// not know the outcome, it retries with the same ids at the next broker, until no message was stored for `timeout`.
    pub async fn send(
        &self,
        messages: Vec<v2::Message>,
        timeout: Duration,
    ) -> Result<Vec<Sent>, ClientError> {
        self.send_each(messages, timeout).await.map_err(|unsent| unsent.error)
    }

    /// As [`Producer::send`]. Its failure says which messages are stored.
    pub async fn send_each(
        &self,
        messages: Vec<v2::Message>,
        timeout: Duration,
    ) -> Result<Vec<Sent>, Unsent> {
        let mut stored: Vec<Option<Sent>> = messages.iter().map(|_| None).collect();
        let (mut deadline, mut backoff, mut is_unknown) = (Instant::now() + timeout, BACKOFF_MIN, false);
        loop {
            let turn = self.next.fetch_add(1, Ordering::Relaxed);
            let broker = &self.brokers[turn % self.brokers.len()];
            let open: Vec<usize> = (0..messages.len()).filter(|at| stored[*at].is_none()).collect();
            let results = attempt(broker, open.iter().map(|at| messages[*at].clone()).collect()).await;
            let mut first = None;
            for (at, result) in open.into_iter().zip(results.unwrap_or_else(|error| vec![Err(error)])) {
                match result {
                    Ok(sent) => (stored[at], deadline) = (Some(sent), Instant::now() + timeout),
                    Err(error) => {
                        is_unknown |= may_be_stored(&error);
                        first.get_or_insert(error);
                    }
                }
            }
            let Some(error) = first else { return Ok(stored.into_iter().flatten().collect()) };
            if !error.is_passing() {
                return Err(Unsent { error, stored, is_unknown });
            }
            tracing::debug!(endpoint = %broker.endpoint, %error, "send failed: retrying");
            if Instant::now() + backoff >= deadline {
                let error = ClientError::OutOfTime { after: timeout, last: Box::new(error) };
                return Err(Unsent { error, stored, is_unknown });
            }
            wait(&mut backoff).await;
        }
    }
}

/// One call. Returns a result for each message.
async fn attempt(
    broker: &Broker,
    messages: Vec<v2::Message>,
) -> Result<Vec<Result<Sent, ClientError>>, ClientError> {
    let (count, message) = (messages.len(), v2::SendMessageRequest { messages });
    let result = broker.messaging().send_message(broker.headers.request(message, ATTEMPT_TIMEOUT)).await;
    let queues = result.as_ref().map_or_else(|_| Vec::new(), |response| queues(response.metadata()));
    let answer = broker.answer(result)?;
    if answer.entries.len() != count {
        ClientError::of_answer(answer.status)?;
        return Err(ClientError::Refused {
            code: v2::Code::InternalServerError,
            message: "the broker's answer does not have one result per message".to_owned(),
        });
    }
    let queues = queues.into_iter().map(Some).chain(std::iter::repeat(None));
    let result = |(entry, queue): (v2::SendResultEntry, _)| {
        ClientError::of_answer(entry.status.clone()).map(|()| Sent { entry, queue })
    };
    Ok(answer.entries.into_iter().zip(queues).map(result).collect())
}

/// Whether a message may be stored in spite of this failure. As in HTTP, codes from 50000 on are failures of the broker.
fn may_be_stored(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { code, .. } => *code as i32 >= v2::Code::InternalError as i32,
        ClientError::NothingListens { .. } => false,
        _ => true,
    }
}

fn queues(headers: &MetadataMap) -> Vec<u32> {
    let told = headers.get(QUEUES_HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default();
    told.split(',').map_while(|queue| queue.parse().ok()).collect()
}

async fn wait(backoff: &mut Duration) {
    tokio::time::sleep(*backoff).await;
    *backoff = (*backoff * 2).min(BACKOFF_MAX);
}
