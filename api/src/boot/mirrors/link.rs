//! The connections to the source of a mirror. If one of its nodes does not answer, another one gets the calls.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use admin::mirrors::secret_owner;
use client::access::{Broker, ClientError, Headers, HostPort, SIGN};
use client::credentials::Credentials;
use client::source_address::SourceAddress;
use client::tls::ClientTls;
use credentials::secrets_key::SecretsKey;
use machine::mirrors::{MirrorSource, NewMirror};
use machine::names::ClusterId;
use proto::admin::{DescribeSourceRequest, DescribeSourceResponse, ReadTopic};
use remoting::source::RocketMq;

use super::CALL_TIMEOUT;

/// A node of a source that sends nothing during a call gets a ping after this time, and has as long to answer it.
const SILENCE: Duration = Duration::from_secs(10);
/// How often a source is asked for its nodes. They can be replaced one by one, until none of the first ones is left.
const NODES_EVERY: Duration = Duration::from_secs(60);
/// Nodes of a source that are remembered.
const NODES_MAX: usize = machine::limits::NODES_MAX;

/// The connections to one source.
pub struct Link {
    pub source: MirrorSource,
    headers: Headers,
    /// Whether the source has never answered, and is called without TLS. A port for TLS only closes such a connection.
    may_need_tls: bool,
    /// The nodes that an operator has named.
    configured: Vec<HostPort>,
    /// The first one gets the calls. If it does not answer, the next one is tried.
    brokers: Mutex<Vec<Broker>>,
    /// When the source was last asked for its nodes.
    nodes_asked: Mutex<Option<Instant>>,
    /// The source, if it is Apache RocketMQ. Then there are no nodes.
    pub rocketmq: Option<RocketMq>,
}

impl Link {
    /// `key` decrypts the secret of the user who reads. Nothing connects before the first call.
    pub fn new(mirror: &NewMirror, key: Option<&SecretsKey>) -> Result<Link, String> {
        let source = &mirror.source;
        let tls = match source.tls_ca.as_str() {
            "" => None,
            text => Some(ClientTls::trusting_text(text)?),
        };
        let tls = match (tls, source.tls_server_name.as_str()) {
            (Some(tls), name) if !name.is_empty() => Some(tls.named(name)?),
            (tls, _) => tls,
        };
        let credentials = match source.access_key.as_str() {
            "" => None,
            access_key => {
                let key = key.ok_or("this node has no secrets key: set access.secrets_key")?;
                let secret = key.open(&secret_owner(&mirror.name), &source.secret);
                let secret = secret.map_err(|error| {
                    format!(
                        "{error}. If the key is lost, run `ledgermq mirror update {} --from-user {access_key} \
                         --from-secret-file FILE`",
                        mirror.name
                    )
                });
                let secret = String::from_utf8(secret?);
                let secret = secret.map_err(|_| "the secret of the mirror is not text".to_owned())?;
                Some(Credentials { access_key: access_key.to_owned(), secret })
            }
        };
        let (mut nodes, mut name_servers) = (Vec::new(), Vec::new());
        for endpoint in &source.endpoints {
            match endpoint.parse::<SourceAddress>()? {
                SourceAddress::Node(address) => nodes.push(address),
                SourceAddress::NameServer(address) => name_servers.push(address.to_string()),
            }
        }
        if !nodes.is_empty() && !name_servers.is_empty() {
            return Err(
                "a mirror has one source: name nodes of a cluster, or name servers of RocketMQ".to_owned()
            );
        }
        let headers = Headers::new(credentials.as_ref()).map_err(|error| sentence(&error))?.over(tls.clone());
        let brokers = nodes.iter().map(|node| connection(node, &headers)).collect();
        Ok(Link {
            source: source.clone(),
            configured: nodes,
            brokers: Mutex::new(brokers),
            headers,
            may_need_tls: tls.is_none() && mirror.cluster == ClusterId(0),
            nodes_asked: Mutex::default(),
            rocketmq: (!name_servers.is_empty()).then(|| RocketMq::new(name_servers, credentials, tls)),
        })
    }

    fn brokers(&self) -> MutexGuard<'_, Vec<Broker>> {
        self.brokers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls the source. Nodes that do not answer are passed over.
    pub async fn call<T, F>(&self, perform: impl Fn(Broker) -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut failure = "the mirror names no node of its source".to_owned();
        let count = self.brokers().len();
        for _ in 0..count {
            let Some(broker) = self.brokers().first().cloned() else { break };
            let endpoint = broker.endpoint.clone();
            match perform(broker).await {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_passing() => {
                    failure = sentence(&error);
                    if self.may_need_tls && matches!(error, ClientError::Unreachable { .. }) {
                        failure += ". If the source accepts only TLS, name the certificate of its authority with --from-tls-ca";
                    }
                    self.pass_over(&endpoint);
                }
                Err(error) => return Err(sentence(&error)),
            }
        }
        Err(failure)
    }

    /// Lets the next node answer from now on, unless another task has passed over this one already.
    fn pass_over(&self, endpoint: &HostPort) {
        let mut brokers = self.brokers();
        if brokers.first().is_some_and(|first| first.endpoint == *endpoint) {
            brokers.rotate_left(1);
        }
    }

    /// Passes over a node that has not reached the leaders of all queues: it can be cut off from the others.
    pub fn note_answer(&self, endpoint: &HostPort, topics: &[ReadTopic]) {
        if topics.iter().flat_map(|topic| &topic.queues).any(|queue| !queue.refusal.is_empty()) {
            self.pass_over(endpoint);
        }
    }

    /// Asks the source for its topics and consumer groups with these names, and for its nodes.
    pub async fn describe(
        &self,
        topics: &[String],
        groups: &[String],
    ) -> Result<DescribeSourceResponse, String> {
        let request = DescribeSourceRequest { topics: topics.to_vec(), groups: groups.to_vec() };
        let described = self.call(|broker| {
            let request = broker.headers.request(request.clone(), CALL_TIMEOUT);
            async move { broker.answer(broker.admin().describe_source(request).await) }
        });
        let described = described.await?;
        let named: Vec<HostPort> = described.nodes.iter().filter_map(|node| node.parse().ok()).collect();
        self.note_nodes(&named);
        Ok(described)
    }

    /// Notes the nodes that the source has now. Earlier ones are tried last, and forgotten when there are too many.
    fn note_nodes(&self, named: &[HostPort]) {
        let mut brokers = self.brokers();
        for node in named {
            if !brokers.iter().any(|broker| broker.endpoint == *node) {
                brokers.push(connection(node, &self.headers));
            }
        }
        brokers.sort_by_key(|Broker { endpoint, .. }| {
            !named.contains(endpoint) && !self.configured.contains(endpoint)
        });
        brokers.truncate(NODES_MAX);
    }

    /// Whether it is time to ask the source for its nodes. True for only one caller each time.
    pub fn must_ask_nodes(&self, now: Instant) -> bool {
        let mut asked = self.nodes_asked.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = asked.is_none_or(|at| now.duration_since(at) >= NODES_EVERY);
        if is_due {
            *asked = Some(now);
        }
        is_due
    }
}

fn connection(node: &HostPort, headers: &Headers) -> Broker {
    Broker::lazy_with_pings(node.clone(), headers.clone(), SILENCE)
}

/// The text of an error, with advice for the operator of a mirror instead of that for a client.
fn sentence(error: &ClientError) -> String {
    if error.is_unknown_call() {
        return "the source does not serve mirrors: it is no LedgerMQ, or an old version. For Apache RocketMQ, name a name \
                server, such as rocketmq://host:9876"
            .to_owned();
    }
    let text = error.to_string().replacen("the broker refused", "the source refused", 1);
    let advice = error.advice().unwrap_or_default();
    let text = text.strip_suffix(advice).unwrap_or(&text).trim_end_matches([':', ' ']);
    match advice {
        SIGN => format!(
            "{text}: name a user of the source with --from-user, and the file of its secret with --from-secret-file"
        ),
        _ => text.to_owned(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proto::admin::ReadQueue;
    use proto::v2::Code;

    use super::*;

    pub fn mirror() -> NewMirror {
        NewMirror {
            name: "dr".into(),
            source: MirrorSource { endpoints: vec!["a:1".into(), "b:2".into()], ..MirrorSource::default() },
            cluster: ClusterId(1),
            topics: Vec::new(),
            groups: Vec::new(),
        }
    }

    #[test]
    fn a_secret_under_a_lost_key_names_the_remedy() {
        let mut mirror = mirror();
        mirror.source.access_key = "reader".into();
        mirror.source.secret = SecretsKey::of_bytes(&[1; 32]).seal(&secret_owner("dr"), b"secret").unwrap();
        let why = Link::new(&mirror, Some(&SecretsKey::of_bytes(&[2; 32]))).err().unwrap();
        assert!(why.contains("mirror update dr --from-user reader --from-secret-file FILE"), "{why}");
    }

    #[tokio::test]
    async fn a_node_that_does_not_answer_is_passed_over() {
        let link = Link::new(&mirror(), None).unwrap();
        let answer = |broker: Broker| async move {
            match broker.endpoint.to_string().as_str() {
                "a:1" => Err(ClientError::NothingListens { endpoint: broker.endpoint }),
                endpoint => Ok(endpoint.to_owned()),
            }
        };
        for _ in 0..2 {
            assert_eq!(link.call(answer).await.as_deref(), Ok("b:2"));
        }
        let none = |broker: Broker| async move {
            Err::<(), _>(ClientError::NothingListens { endpoint: broker.endpoint })
        };
        let failure = link.call(none).await.unwrap_err();
        assert_eq!(failure, "nothing listens on a:1", "the advice is for the command line");
    }

    #[tokio::test]
    async fn a_protected_source_is_answered_with_the_flags_of_a_mirror() {
        let closed = |broker: Broker| async move {
            Err::<(), _>(ClientError::Unreachable {
                endpoint: broker.endpoint,
                reason: "connection closed".into(),
            })
        };
        for (cluster, is_new) in [(ClusterId(0), true), (ClusterId(1), false)] {
            let link = Link::new(&NewMirror { cluster, ..mirror() }, None).unwrap();
            assert_eq!(link.call(closed).await.unwrap_err().contains("--from-tls-ca"), is_new);
        }
        let said = sentence(&ClientError::Refused { code: Code::Unauthorized, message: "not signed".into() });
        assert!(said.starts_with("the source refused") && said.ends_with("--from-secret-file"), "{said}");
    }

    #[tokio::test]
    async fn a_node_that_reaches_no_leader_is_passed_over() {
        let link = Link::new(&mirror(), None).unwrap();
        let first = || link.brokers()[0].endpoint.clone();
        let node = first();
        let topic = |refusal: &str| {
            let queue = ReadQueue { refusal: refusal.to_owned(), ..ReadQueue::default() };
            ReadTopic { queues: vec![ReadQueue::default(), queue], ..ReadTopic::default() }
        };
        link.note_answer(&node, &[topic("")]);
        assert_eq!(first(), node);
        for _ in 0..2 {
            link.note_answer(&node, &[topic("the source cannot read g1: it has no leader")]);
            assert_eq!(first().to_string(), "b:2", "two tasks have asked the first one");
        }
    }

    #[tokio::test]
    async fn nodes_that_the_source_has_replaced_make_room_for_others() {
        let link = Link::new(&mirror(), None).unwrap();
        let now = Instant::now();
        assert!(link.must_ask_nodes(now) && !link.must_ask_nodes(now));
        assert!(link.must_ask_nodes(now + NODES_EVERY), "they can have changed");
        for number in 0..2 * NODES_MAX {
            link.note_nodes(&[format!("new-{number}:1").parse().unwrap()]);
        }
        let known: Vec<String> = link.brokers().iter().map(|broker| broker.endpoint.to_string()).collect();
        assert_eq!(known.len(), NODES_MAX);
        assert_eq!(known[..3], ["a:1", "b:2", "new-127:1"]);
    }
}
