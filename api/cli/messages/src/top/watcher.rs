//! Asks a node for the reports of `top`, and changes to another node if that one fails.

use std::collections::BTreeSet;

use client::access::{Broker, ClientError, HostPort};
use proto::admin;
use terminal::ask;
use terminal::exit::Failure;
use terminal::target::TargetArgs;
use tokio::task::JoinSet;
use tokio::time::timeout;
use wire::moment::now_unix_ms;

use super::sample::{Cluster, GroupRow, Sample, Selection};
use crate::figures::{self, Figures};
use crate::limits::{FIGURES_TIMEOUT, TOP_GROUP_RATES_MAX, TOP_RATE_AGE_MS_MAX};

/// The connection of `top`, and what it has learned about the cluster.
pub struct Watcher<'a> {
    target: &'a TargetArgs,
    selection: Selection,
    broker: Broker,
    /// The addresses of the nodes, as the cluster has named them.
    nodes: Vec<HostPort>,
    /// The number of attempts to change the node.
    turn: usize,
    /// Empty: unknown.
    cluster_id: String,
    /// False after a refusal: the node would log each further one.
    may_read_cluster: bool,
    last: Sample,
}

/// The topics and consumer groups that the user may list.
struct Names {
    topics: Vec<admin::Topic>,
    groups: Vec<admin::Group>,
}

/// The answers that need the permission to read the cluster's state.
struct ClusterState {
    status: admin::ClusterStatusResponse,
    traffic: Vec<admin::NodeTraffic>,
    copies: BTreeSet<String>,
}

impl<'a> Watcher<'a> {
    /// Connects, and makes the first report. Only here does an error end the command: it is probably a mistake in the arguments.
    pub async fn start(
        target: &'a TargetArgs,
        selection: Selection,
    ) -> Result<(Watcher<'a>, Sample), Failure> {
        let broker = target.connect().await?;
        let names = Names::ask(&broker).await?;
        names.check(&selection)?;
        let mut watcher = Watcher {
            target,
            selection,
            broker: broker.clone(),
            nodes: Vec::new(),
            turn: 0,
            cluster_id: String::new(),
            may_read_cluster: true,
            last: Sample::default(),
        };
        let first = watcher.measure(&broker, &names).await.map_err(Failure::Failed)?;
        watcher.last = first.clone();
        Ok((watcher, first))
    }

    /// The next report. If the node cannot give all numbers, one other node is asked, too.
    pub async fn sample(&mut self) -> Sample {
        let mut result = self.sample_at(&self.broker.clone()).await;
        if !result.as_ref().is_ok_and(|sample| sample.unknown.is_none())
            && let Some(other) = self.next_node().await
            && let Ok(sample) = self.sample_at(&other).await
            && (result.is_err() || sample.unknown.is_none())
        {
            (self.broker, result) = (other, Ok(sample));
        }
        match result {
            Ok(sample) => self.last = sample,
            Err(why) => self.last.forget(why),
        }
        self.last.clone()
    }

    /// Each other node in turn, and then the endpoints of the command line.
    async fn next_node(&mut self) -> Option<Broker> {
        let others: Vec<&HostPort> =
            self.nodes.iter().filter(|node| **node != self.broker.endpoint).collect();
        let next = others.get(self.turn % (others.len() + 1));
        self.turn += 1;
        match next {
            Some(node) => Some(Broker::lazy((*node).clone(), self.broker.headers.clone())),
            None => timeout(FIGURES_TIMEOUT, self.target.connect()).await.ok()?.ok(),
        }
    }

    async fn sample_at(&mut self, broker: &Broker) -> Result<Sample, String> {
        let names = timeout(FIGURES_TIMEOUT, Names::ask(broker)).await.map_err(|_| figures::late(broker))?;
        let names = names.map_err(|error| match error {
            // Its advice is for a command that ends.
            ClientError::NothingListens { endpoint } => format!("nothing listens on {endpoint}"),
            error => error.to_string(),
        })?;
        self.measure(broker, &names).await
    }

    async fn measure(&mut self, broker: &Broker, names: &Names) -> Result<Sample, String> {
        let (mut figures, state) = tokio::join!(Figures::ask(broker), self.cluster_state(broker));
        self.learn_nodes(broker, names, state.as_ref()).await?;
        // Nodes of version 0.2.0 do not name the broker groups that their figures lack.
        let mut groups = state.iter().flat_map(|state| &state.status.groups);
        if let Some(group) = groups.find(|group| group.leader == 0 && group.name != "meta") {
            figures = figures.and(Err(format!("{} has no leader", group.name)));
        }
        let (known, no_copies) = (figures.as_ref().ok(), BTreeSet::new());
        let mut groups = self.selection.groups(&names.groups, known);
        if let Some(figures) = known {
            add_rates(broker, figures, &mut groups).await;
        }
        let copies = state.as_ref().map_or(&no_copies, |state| &state.copies);
        Ok(Sample {
            unix_ms: now_unix_ms(),
            endpoint: broker.endpoint.to_string(),
            cluster: state.as_ref().map(|state| Cluster::of(&state.status, &state.traffic, known.is_some())),
            topics: self.selection.topics(&names.topics, &groups, known, copies),
            groups,
            unknown: figures.err(),
        })
    }

    async fn cluster_state(&mut self, broker: &Broker) -> Option<ClusterState> {
        if !self.may_read_cluster {
            return None;
        }
        let asked = timeout(FIGURES_TIMEOUT, ClusterState::ask(broker)).await.ok()?;
        self.may_read_cluster = !matches!(&asked, Err(ClientError::Status(status)) if status.code() == tonic::Code::PermissionDenied);
        asked.ok()
    }

    /// Remembers the addresses of the nodes. A user who may not read the cluster's state gets them from the route of a topic.
    async fn learn_nodes(
        &mut self,
        broker: &Broker,
        names: &Names,
        state: Option<&ClusterState>,
    ) -> Result<(), String> {
        if let Some(ClusterState { status, .. }) = state {
            if self.cluster_id.is_empty() {
                self.cluster_id.clone_from(&status.cluster_id);
            }
            // Behind a tunnel, the address that a node names can lead to another cluster.
            let is_named = broker.endpoint != self.broker.endpoint && self.nodes.contains(&broker.endpoint);
            if is_named && self.cluster_id != status.cluster_id {
                return Err(format!("{} belongs to another cluster", broker.endpoint));
            }
            self.nodes = status.nodes.iter().filter_map(|node| node.grpc.parse().ok()).collect();
        } else if self.nodes.is_empty()
            && let Some(topic) = names.topics.first()
        {
            let route = broker.route(&topic.name, FIGURES_TIMEOUT).await;
            self.nodes = route.map_or_else(|_| vec![broker.endpoint.clone()], |route| route.nodes);
        }
        Ok(())
    }
}

impl Names {
    async fn ask(broker: &Broker) -> Result<Names, ClientError> {
        let topics = ask!(broker.list_topics(admin::ListTopicsRequest::default()))?.topics;
        Ok(Names { topics, groups: ask!(broker.list_groups(admin::ListGroupsRequest {}))?.groups })
    }

    /// A misspelled name would look like an idle cluster.
    fn check(&self, selection: &Selection) -> Result<(), Failure> {
        let missing = |what: &str, name: &str, command: &str| {
            Err(Failure::Failed(format!("{what} {name} does not exist, or this user may not list it"))
                .advise(format!("`ledgermq {command} list` shows the names")))
        };
        match (&selection.topic, &selection.group) {
            (Some(name), _) if self.topics.iter().all(|it| it.name != *name) => {
                missing("topic", name, "topic")
            }
            (_, Some(name)) if self.groups.iter().all(|it| it.name != *name) => {
                missing("consumer group", name, "group")
            }
            _ => Ok(()),
        }
    }
}

impl ClusterState {
    async fn ask(broker: &Broker) -> Result<ClusterState, ClientError> {
        let status = async { ask!(broker.cluster_status(admin::ClusterStatusRequest {}), FIGURES_TIMEOUT) };
        let traffic = async {
            // Only the present rates, without the samples of the last hour.
            ask!(broker.traffic(admin::TrafficRequest { since_unix_ms: i64::MAX }), FIGURES_TIMEOUT)
        };
        let (status, traffic, copies) = tokio::try_join!(status, traffic, figures::copies(broker))?;
        Ok(ClusterState { status, traffic: traffic.nodes, copies })
    }
}

/// Adds the delivery rates of consumer groups. Each needs a call, so only the first rows of topics with deliveries get one.
async fn add_rates(broker: &Broker, figures: &Figures, rows: &mut [GroupRow]) {
    let mut calls = JoinSet::new();
    for (index, row) in rows.iter_mut().enumerate() {
        let Some(topic) = row.topic.clone() else { continue };
        if figures.of(&topic).messages_out_per_s == Some(0.0) {
            row.messages_out_per_s = Some(0.0);
        } else if calls.len() < TOP_GROUP_RATES_MAX {
            let since_unix_ms = now_unix_ms() - TOP_RATE_AGE_MS_MAX;
            let (broker, asked) =
                (broker.clone(), admin::HistoryRequest { topic, group: row.name.clone(), since_unix_ms });
            calls.spawn(async move {
                let answer = broker.admin().history(broker.headers.request(asked, FIGURES_TIMEOUT)).await;
                Some((index, broker.answer(answer).ok()?.samples.last()?.messages_out_per_s))
            });
        }
    }
    for (index, rate) in calls.join_all().await.into_iter().flatten() {
        rows[index].messages_out_per_s = Some(rate);
    }
}
