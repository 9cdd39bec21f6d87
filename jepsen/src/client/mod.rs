//! A client of the public protocol that reports the true outcome of each request.
//!
//! A client is one process of a history: it makes one request at a time. It tries a request at one node after the other with
//! the same identity (message id, attempt id, receipt), until the outcome is known or the time is over.

mod admin;
mod attempt;
mod message_id;
mod orphans;
mod pull;
mod receive;
mod send;
mod settle;
mod value;
mod votes;
mod work_queue;

use std::sync::Arc;
use std::time::Duration;

use proto::admin::admin_client::AdminClient;
use proto::v2;
use proto::v2::messaging_service_client::MessagingServiceClient;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

pub use admin::{AdminError, ClusterView, GroupSpec, GroupView, TopicSpec};
pub use attempt::{Attempt, Ended};
pub use message_id::MessageIds;
pub use orphans::{Answers, Orphans};
pub use pull::Pulled;
pub use receive::{Poll, Received};
pub use send::{Outgoing, Sent};
pub use settle::Resolution;
pub use value::Compaction;
pub use votes::{Changed, VoteChange};

use crate::cluster::Keys;
use crate::limits::{ATTEMPT_TIMEOUT, BACKOFF_MAX, BACKOFF_MIN, CONNECT_TIMEOUT};

/// A connection to one node, opened on first use.
#[derive(Clone, Debug)]
struct Link {
    address: String,
    channel: Channel,
}

impl Link {
    fn new(address: &str, keys: Option<&Keys>) -> Link {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .expect("host:port makes a URI")
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true);
        let channel = keys.map_or_else(|| endpoint.connect_lazy(), |keys| keys.tls.connect_lazy(&endpoint));
        Link { address: address.to_owned(), channel }
    }
}

/// A client with a connection to every node. A clone shares the connections.
#[derive(Clone, Debug)]
pub struct Client {
    id: String,
    headers: MetadataMap,
    /// Those of a protected cluster.
    keys: Option<Arc<Keys>>,
    links: Vec<Link>,
    /// The node for the next request.
    next: usize,
    attempt_timeout: Duration,
    /// The number of attempts of the last request.
    attempts: u32,
}

impl Client {
    /// Creates a client with this id for the nodes at these addresses (`host:port`). The first request goes to the node with
    /// index `first`.
    ///
    /// # Panics
    /// If there is no address, or the id is not ASCII.
    pub fn new(id: &str, addresses: &[String], first: usize) -> Client {
        Client::with(None, id, addresses, first)
    }

    /// As [`Client::new`]. With the keys of a protected cluster it uses TLS, and signs its requests.
    pub(crate) fn with(keys: Option<Arc<Keys>>, id: &str, addresses: &[String], first: usize) -> Client {
        assert!(!addresses.is_empty(), "a client needs a node");
        let ascii = |text: &str| -> MetadataValue<Ascii> { text.parse().expect("plain ASCII") };
        let mut headers = MetadataMap::new();
        headers.insert("x-mq-client-id", ascii(id));
        headers.insert("x-mq-client-version", ascii(env!("CARGO_PKG_VERSION")));
        headers.insert("x-mq-language", ascii("JAVA"));
        headers.insert("x-mq-protocol", ascii("v2"));
        if let Some(keys) = &keys {
            keys.user.sign(&mut headers).expect("the administrator's name is ASCII");
        }
        let links: Vec<Link> = addresses.iter().map(|address| Link::new(address, keys.as_deref())).collect();
        let next = first % links.len();
        Client {
            id: id.to_owned(),
            headers,
            keys,
            links,
            next,
            attempt_timeout: ATTEMPT_TIMEOUT,
            attempts: 0,
        }
    }

    /// A client with the same id and keys for another node.
    pub(crate) fn at(&self, address: &str) -> Client {
        Client::with(self.keys.clone(), &self.id, &[address.to_owned()], 0)
    }

    /// Whether its node refuses a request without a signature.
    pub(crate) async fn needs_signature(&self) -> bool {
        let answer = self.admin().cluster_status(proto::admin::ClusterStatusRequest {}).await;
        answer.is_err_and(|status| status.code() == tonic::Code::Unauthenticated)
    }

    /// The client's id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The number of attempts of the last request, over all nodes.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }

    /// The index of the node for the next request.
    pub fn next_node(&self) -> usize {
        self.next
    }

    /// Sends the next request to this node.
    pub fn prefer(&mut self, node: usize) {
        self.next = node % self.links.len();
    }

    fn request<T>(&self, message: T, timeout: Duration) -> Request<T> {
        let mut request = Request::from_parts(self.headers.clone(), Default::default(), message);
        request.set_timeout(timeout);
        request
    }

    fn messaging(&self) -> MessagingServiceClient<Channel> {
        MessagingServiceClient::new(self.links[self.next].channel.clone())
            .max_decoding_message_size(crate::limits::ANSWER_BYTES_MAX)
    }

    fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.links[self.next].channel.clone())
            .max_decoding_message_size(crate::limits::ANSWER_BYTES_MAX)
    }

    /// Switches to the next node. If an answer did not arrive, the connection may be a black hole without an error, so it is
    /// replaced.
    fn turn(&mut self, silent: bool) {
        if silent {
            let address = self.links[self.next].address.clone();
            self.links[self.next] = Link::new(&address, self.keys.as_deref());
        }
        self.next = (self.next + 1) % self.links.len();
    }

    /// Repeats `call` until it is answered or `total` is over. After an attempt with an unknown outcome the whole request stays
    /// unknown, unless a later attempt is answered: it has the same identity.
    async fn persist<T>(
        &mut self,
        total: Duration,
        call: impl AsyncFnMut(&Client, Duration) -> Attempt<T>,
    ) -> Ended<T> {
        self.try_on(total, true, call).await
    }

    /// As [`Client::persist`], for requests without an identity. It ends after an attempt with an unknown outcome, which may
    /// still arrive and take effect after a later one.
    async fn persist_until_in_doubt<T>(
        &mut self,
        total: Duration,
        call: impl AsyncFnMut(&Client, Duration) -> Attempt<T>,
    ) -> Ended<T> {
        self.try_on(total, false, call).await
    }

    async fn try_on<T>(
        &mut self,
        total: Duration,
        repeats_in_doubt: bool,
        mut call: impl AsyncFnMut(&Client, Duration) -> Attempt<T>,
    ) -> Ended<T> {
        let deadline = Instant::now() + total;
        let mut backoff = BACKOFF_MIN;
        let mut doubt = None;
        self.attempts = 0;
        loop {
            self.attempts += 1;
            let left = deadline.saturating_duration_since(Instant::now());
            let timeout = self.attempt_timeout.min(left.max(BACKOFF_MIN));
            // The server answers shortly before the deadline in the request; a dead peer never does.
            let attempt = match tokio::time::timeout(timeout, call(self, timeout)).await {
                Ok(attempt) => attempt,
                Err(_) => Attempt::Unknown { why: "no answer in time".to_owned(), silent: true },
            };
            let (why, definite) = match attempt {
                Attempt::Answer(answer) => return Ended::Ok(answer),
                Attempt::Refused { code, message } => {
                    return match doubt {
                        None => Ended::Fail { code: Some(code), why: message },
                        Some(why) => Ended::Info { why },
                    };
                }
                Attempt::NotNow { why } | Attempt::Unsent { why } => {
                    self.turn(false);
                    (why, true)
                }
                Attempt::Unknown { why, silent } => {
                    self.turn(silent);
                    (why, false)
                }
            };
            if !definite {
                doubt = Some(why.clone());
            }
            let is_over = doubt.is_some() && !repeats_in_doubt;
            if is_over || Instant::now() + backoff >= deadline {
                return match doubt {
                    None => Ended::Fail { code: None, why },
                    Some(why) => Ended::Info { why },
                };
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }
}

/// Creates the resource for a name without a namespace.
fn resource(name: &str) -> v2::Resource {
    v2::Resource { resource_namespace: String::new(), name: name.to_owned() }
}

/// Converts a duration to the protocol's format.
fn wire_duration(duration: Duration) -> prost_types::Duration {
    prost_types::Duration { seconds: duration.as_secs() as i64, nanos: duration.subsec_nanos() as i32 }
}

/// Creates the message queue for a topic; -1 means any queue.
fn message_queue(topic: &str, queue: i32) -> Option<v2::MessageQueue> {
    Some(v2::MessageQueue { topic: Some(resource(topic)), id: queue, ..Default::default() })
}

/// Classifies the result of a unary call whose answer contains a status.
fn judged<T>(
    result: Result<tonic::Response<T>, Status>,
    status: impl FnOnce(&T) -> Option<v2::Status>,
) -> Attempt<T> {
    match result {
        Err(status) => Attempt::of_grpc(&status),
        Ok(answer) => {
            let answer = answer.into_inner();
            match Attempt::of_status(status(&answer)) {
                Attempt::Answer(()) => Attempt::Answer(answer),
                other => other.without_answer(),
            }
        }
    }
}
