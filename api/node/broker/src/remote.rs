//! Queries between the edges of nodes: clients may be connected to any node.
//!
//! The query and its response are JSON.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use machine::names::{ConsumerGroupId, NodeId, RaftGroupId, TopicId};
use raft::node::{ClockReport, JobReport, MirrorReports};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::connections::usage::LimitedResource;
use crate::limits::{CLIENT_ANSWER_WAIT, EDGE_ANSWER_WAIT};
use crate::meters::history::{HistorySample, Subject};
use crate::meters::traffic::Sample;
use crate::reports::lags::{ClusterLags, NodeLags, own_lags};
use crate::reports::stuck::{StuckReport, own_stuck};
use crate::reports::tier::{TierReport, own_tier};
use crate::reports::usage::{self, ClusterUsage, NodeUsage, TopicTotals};
use crate::session::command::execute;
use crate::session::lite::LiteSubscription;
use crate::session::report::ClientReport;
use crate::{Administrator, Broker, Caller};

pub use crate::reports::lags::LagTotals;
pub use crate::session::command::{ClientCommand, ClientCommandError, Done};

/// Time for the response of another node's edge to arrive.
const ANSWER_MARGIN: Duration = Duration::from_millis(200);

/// The message traffic of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeRates {
    /// One sample for each ten seconds.
    pub history: Vec<Sample>,
    /// The rates of about the last two seconds.
    pub now: Sample,
    /// See [`crate::meters::traffic::Traffic::sync_us`].
    pub sync_p50_us: u64,
    /// The same, for 99 % of the syncs.
    pub sync_p99_us: u64,
    /// Clients that called recently.
    pub clients: u64,
    /// Connections of clients.
    pub connections: u64,
}

/// A query to another node's edge.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Question {
    Clients {
        group: String,
        /// Whether to include clients without a consumer group.
        #[serde(default)]
        producers: bool,
    },
    /// Of version 0.2.0.
    Lags,
    NodeLags,
    Stuck,
    Traffic {
        since_unix_ms: u64,
    },
    History {
        of: Subject,
        since_unix_ms: u64,
    },
    /// Of released versions.
    Usage,
    NodeUsage,
    Mirrors,
    Tier,
    Clocks,
    /// Not a query: sets the clock of the node.
    TakeWallClock,
    Command {
        client_id: String,
        command: ClientCommand,
        wait_ms: u64,
        /// The address that asks for it. Older versions send none.
        #[serde(default)]
        source: Option<IpAddr>,
    },
    /// A query of a [`crate::protocol::Protocol`].
    #[serde(rename = "Remoting")]
    Protocol(String),
    /// Not a query: forwards a client's subscription.
    LiteSubscription {
        client_id: String,
        topic: u32,
        consumer: u32,
        subscription: LiteSubscription,
    },
}

/// The response to a query.
#[derive(Debug, Serialize, Deserialize)]
enum Answer {
    Clients(Vec<ClientReport>),
    Lags(Vec<LagTotals>),
    NodeLags(NodeLags),
    Stuck(StuckReport),
    Traffic(NodeRates),
    History(Vec<HistorySample>),
    Usage(Vec<(TopicId, TopicTotals)>),
    NodeUsage(NodeUsage),
    Mirrors(MirrorReports),
    Tier(TierReport),
    Clocks(ClockReport),
    TookWallClock(Result<(), String>),
    Command(Result<Done, ClientCommandError>),
    #[serde(rename = "Remoting")]
    Protocol(String),
    Noted,
    Malformed,
}

/// Takes the content of one kind of [`Answer`].
macro_rules! content {
    ($kind:ident) => {
        |answer| if let Answer::$kind(content) = answer { Some(content) } else { None }
    };
}

/// Starts to answer queries of other nodes' edges.
pub fn answer_others(broker: &Arc<Broker>) {
    let weak = Arc::downgrade(broker);
    broker.node.answer_edges(Arc::new(move |question: Bytes| {
        let broker = weak.upgrade();
        Box::pin(async move {
            let answer = match (broker, serde_json::from_slice(&question)) {
                (Some(broker), Ok(question)) => answer(&broker, question).await,
                _ => Answer::Malformed,
            };
            serde_json::to_vec(&answer).expect("an answer has no map with odd keys").into()
        })
    }));
}

async fn answer(broker: &Broker, question: Question) -> Answer {
    match question {
        Question::Clients { group, producers } => {
            let mut reports = broker.clients.sessions.reports_of(&group, producers);
            if producers && group.is_empty() {
                reports.extend(broker.clients.protocols.all().iter().flat_map(|it| it.reports()));
            }
            Answer::Clients(reports)
        }
        Question::Lags => Answer::Lags(own_lags(broker).await.lags),
        Question::NodeLags => Answer::NodeLags(own_lags(broker).await),
        Question::Stuck => Answer::Stuck(own_stuck(broker).await),
        Question::Traffic { since_unix_ms } => Answer::Traffic(own_traffic(broker, since_unix_ms)),
        Question::History { of, since_unix_ms } => Answer::History(broker.history.samples(of, since_unix_ms)),
        Question::Usage => Answer::Usage(usage::own(broker).await.topics),
        Question::NodeUsage => Answer::NodeUsage(usage::own(broker).await),
        Question::Mirrors => Answer::Mirrors(broker.node.mirrors().reports()),
        Question::Tier => Answer::Tier(own_tier(broker)),
        Question::Clocks => Answer::Clocks(broker.node.cluster().clocks()),
        Question::TakeWallClock => Answer::TookWallClock(broker.node.cluster().take_wall_clock().await),
        Question::Command { client_id, command, wait_ms, source } => {
            let wait = Duration::from_millis(wait_ms).min(CLIENT_ANSWER_WAIT);
            Answer::Command(execute(broker, source, &client_id, command, Instant::now() + wait).await)
        }
        Question::Protocol(question) => {
            match broker.clients.protocols.all().into_iter().find_map(|it| it.answer(&question)) {
                Some(answer) => Answer::Protocol(answer.await),
                None => Answer::Malformed,
            }
        }
        Question::LiteSubscription { client_id, topic, consumer, subscription } => {
            broker.clients.lite.take(&client_id, TopicId(topic), ConsumerGroupId(consumer), subscription);
            Answer::Noted
        }
    }
}

/// The clients of a consumer group on all nodes that answer, sorted by id, without duplicates. An empty `group` means all
/// groups.
pub async fn clients_of(broker: &Broker, group: &str, deadline: Instant) -> Vec<ClientReport> {
    let mut found = BTreeMap::new();
    for report in clients(broker, group, false, deadline).await.into_iter().flat_map(|(_, reports)| reports) {
        // A client connects to every node, but some nodes may not have its settings.
        let known = found.entry(report.key()).or_insert_with(|| report.clone());
        if known.filters.len() < report.filters.len() {
            *known = report;
        }
    }
    found.into_values().collect()
}

/// As [`clients_of`], but with producers, and separately for each node.
pub async fn clients_by_node(
    broker: &Broker,
    group: &str,
    deadline: Instant,
) -> Vec<(NodeId, Vec<ClientReport>)> {
    clients(broker, group, true, deadline).await
}

async fn clients(
    broker: &Broker,
    group: &str,
    producers: bool,
    deadline: Instant,
) -> Vec<(NodeId, Vec<ClientReport>)> {
    let question = Question::Clients { group: group.to_owned(), producers };
    ask_all(broker, deadline, question, content!(Clients)).await
}

/// The lags of all consumer groups, summed over the nodes that answer. Each node reports the broker groups that it leads.
pub async fn lags(broker: &Broker, deadline: Instant) -> ClusterLags {
    let until = deadline.min(Instant::now() + EDGE_ANSWER_WAIT);
    let answers = join_all(broker.live_nodes().iter().map(|node| lags_at(broker, node.id, until))).await;
    ClusterLags::of(answers.into_iter().flatten().collect(), broker.node.groups())
}

async fn lags_at(broker: &Broker, node: NodeId, deadline: Instant) -> Option<NodeLags> {
    if let Answer::NodeLags(lags) = ask(broker, node, Question::NodeLags, deadline).await? {
        return Some(lags);
    }
    let lags = ask(broker, node, Question::Lags, deadline).await.and_then(content!(Lags))?;
    Some(NodeLags { groups: led_by(broker, node), lags, is_cut: false })
}

/// The Raft groups that a node leads, for an older version that does not name them in its answer.
fn led_by(broker: &Broker, node: NodeId) -> Vec<RaftGroupId> {
    let mut groups = broker.node.groups();
    groups.retain(|group| broker.node.leader_of(*group) == Some(node));
    groups
}

/// What holds up messages, as each node that answers knows it. Nodes of older versions do not answer.
pub async fn stuck(broker: &Broker, deadline: Instant) -> Vec<StuckReport> {
    let reports = ask_all(broker, deadline, Question::Stuck, content!(Stuck));
    reports.await.into_iter().map(|(_, report)| report).collect()
}

/// The message traffic of each node that answers.
pub async fn traffic(broker: &Broker, since_unix_ms: u64, deadline: Instant) -> Vec<(NodeId, NodeRates)> {
    ask_all(broker, deadline, Question::Traffic { since_unix_ms }, content!(Traffic)).await
}

/// The history of a topic or a consumer group at each node that answers.
pub async fn history(
    broker: &Broker,
    of: Subject,
    since_unix_ms: u64,
    deadline: Instant,
) -> Vec<Vec<HistorySample>> {
    let histories = ask_all(broker, deadline, Question::History { of, since_unix_ms }, content!(History));
    histories.await.into_iter().map(|(_, samples)| samples).collect()
}

/// The messages, jobs and rates of all topics, summed over the nodes that answer.
pub async fn usage(broker: &Broker, deadline: Instant) -> ClusterUsage {
    let until = deadline.min(Instant::now() + EDGE_ANSWER_WAIT);
    let answers = join_all(broker.live_nodes().iter().map(|node| usage_at(broker, node.id, until))).await;
    ClusterUsage::of(answers.into_iter().flatten().collect(), broker.node.groups())
}

async fn usage_at(broker: &Broker, node: NodeId, deadline: Instant) -> Option<NodeUsage> {
    if let Answer::NodeUsage(usage) = ask(broker, node, Question::NodeUsage, deadline).await? {
        return Some(usage);
    }
    let topics = ask(broker, node, Question::Usage, deadline).await.and_then(content!(Usage))?;
    Some(NodeUsage { groups: led_by(broker, node), topics, jobs: JobReport::default() })
}

/// The state of the mirrors on each node. Nodes that do not answer are left out.
pub async fn mirrors(broker: &Broker, deadline: Instant) -> Vec<(NodeId, MirrorReports)> {
    ask_all(broker, deadline, Question::Mirrors, content!(Mirrors)).await
}

/// Tiered storage on each node. Nodes that do not answer are left out, and those of older versions.
pub async fn tier(broker: &Broker, deadline: Instant) -> Vec<(NodeId, TierReport)> {
    ask_all(broker, deadline, Question::Tier, content!(Tier)).await
}

/// The clocks of each node. Nodes that do not answer are left out, and those of older versions.
pub async fn clocks(broker: &Broker, deadline: Instant) -> Vec<(NodeId, ClockReport)> {
    ask_all(broker, deadline, Question::Clocks, content!(Clocks)).await
}

/// Sets the clock of each node to its wall clock. Nodes that do not answer are left out.
pub async fn take_wall_clocks(
    broker: &Administrator<'_>,
    deadline: Instant,
) -> Vec<(NodeId, Result<(), String>)> {
    ask_all(broker, deadline, Question::TakeWallClock, content!(TookWallClock)).await
}

fn own_traffic(broker: &Broker, since_unix_ms: u64) -> NodeRates {
    let (sync_p50_us, sync_p99_us) = broker.traffic.sync_us();
    NodeRates {
        history: broker.traffic.history(since_unix_ms),
        now: broker.traffic.now(),
        sync_p50_us,
        sync_p99_us,
        clients: broker.clients.sessions.len() as u64,
        connections: broker.usage.held(LimitedResource::Connections) as u64,
    }
}

/// Queries every live node. `report` returns the wanted part of an answer. The result lacks nodes that do not answer.
async fn ask_all<T>(
    broker: &Broker,
    deadline: Instant,
    question: Question,
    report: impl Fn(Answer) -> Option<T>,
) -> Vec<(NodeId, T)> {
    let until = deadline.min(Instant::now() + EDGE_ANSWER_WAIT);
    let nodes = broker.live_nodes();
    let asked = nodes.iter().map(|node| ask(broker, node.id, question.clone(), until));
    let answers = join_all(asked).await;
    let reports = nodes.iter().zip(answers).filter_map(|(node, answer)| Some((node.id, report(answer?)?)));
    reports.collect()
}

/// The answer of a node to [`ask_protocol`].
pub enum ProtocolAnswer {
    /// The text of the protocol that knows the question.
    Told(String),
    /// None of the node's protocols knows the question.
    Unknown,
}

/// Asks the protocols of a node. `None` if the node does not answer.
pub async fn ask_protocol(
    broker: &Broker,
    node: NodeId,
    question: String,
    deadline: Instant,
) -> Option<ProtocolAnswer> {
    match ask(broker, node, Question::Protocol(question), deadline).await? {
        Answer::Protocol(answer) => Some(ProtocolAnswer::Told(answer)),
        _ => Some(ProtocolAnswer::Unknown),
    }
}

/// Forwards a client's lite subscription to the other nodes. Nodes that do not answer get it the next time.
pub(crate) async fn share_lite(
    broker: &Broker,
    client_id: &str,
    (topic, consumer): (TopicId, ConsumerGroupId),
    subscription: LiteSubscription,
    deadline: Instant,
) {
    let until = deadline.min(Instant::now() + EDGE_ANSWER_WAIT);
    let own = broker.node.id();
    let nodes = broker.live_nodes();
    let (client_id, topic, consumer) = (client_id.to_owned(), topic.0, consumer.0);
    let question = Question::LiteSubscription { client_id, topic, consumer, subscription };
    let others = nodes.iter().filter(|node| node.id != own);
    join_all(others.map(|node| ask(broker, node.id, question.clone(), until))).await;
}

/// Sends a command to a client, on whichever node it is connected. Tries this node first.
///
/// # Errors
/// If the client did not execute the command.
pub async fn command(
    broker: &Administrator<'_>,
    caller: &Caller,
    client_id: &str,
    command: ClientCommand,
    deadline: Instant,
) -> Result<Done, ClientCommandError> {
    let until = deadline.min(Instant::now() + CLIENT_ANSWER_WAIT);
    let nodes = broker.live_nodes();
    let own = broker.node.id();
    let others = nodes.iter().map(|node| node.id).filter(|id| *id != own);
    for node in std::iter::once(own).chain(others) {
        let question = Question::Command {
            client_id: client_id.to_owned(),
            command: command.clone(),
            wait_ms: until.saturating_duration_since(Instant::now()).as_millis() as u64,
            source: caller.source(),
        };
        // The wait limits the client's response, so the query itself gets some more time.
        match ask(broker, node, question, until + ANSWER_MARGIN).await {
            Some(Answer::Command(Err(ClientCommandError::NotConnected))) => {}
            Some(Answer::Command(result)) => return result,
            _ => {}
        }
    }
    Err(ClientCommandError::NotConnected)
}

async fn ask(broker: &Broker, node: NodeId, question: Question, deadline: Instant) -> Option<Answer> {
    if node == broker.node.id() {
        return Some(answer(broker, question).await);
    }
    let bytes = serde_json::to_vec(&question).expect("a question has no map with odd keys");
    match broker.node.ask_edge(node, bytes.into(), deadline).await {
        Ok(answer) => serde_json::from_slice(&answer).ok(),
        Err(error) => {
            tracing::debug!(%error, "cannot query the edge of another node");
            None
        }
    }
}
