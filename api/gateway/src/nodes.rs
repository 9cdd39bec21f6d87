//! The nodes as the gateway sees them, and the choice of one for a client.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use client::access::HostPort;
use greeting::{Health, Report};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The protocol of a client.
#[derive(Clone, Debug)]
pub enum Protocol {
    /// That of RocketMQ 5.
    Grpc,
    /// That of RocketMQ 4. Its requests do not say which address the client has dialled.
    Older {
        /// The gateway's port that routes name.
        broker_port: u16,
        /// The whole address for routes, if it is configured.
        advertise: Option<HostPort>,
    },
}

/// An address that may lead to a node.
#[derive(Debug)]
pub struct Node {
    /// The address of its client port.
    pub address: SocketAddr,
    /// The name that has this address. The node's certificate must be for it.
    pub name: HostPort,
    clients: AtomicUsize,
    // A mutex is enough: it is never held across an await.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Its last report; `None` while it does not answer.
    report: Option<Report>,
    /// Whether a name in `--nodes` has this address now.
    is_given: bool,
    /// Whether it has ever reported the cluster that clients get.
    has_served: bool,
    /// Whether its next report is late.
    is_late: bool,
    /// When it last sent something, to the gateway or to a client.
    heard: Instant,
    /// Ends the connections that it has now.
    cut: CancellationToken,
}

impl Node {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its last report; `None` while it does not answer.
    pub fn report(&self) -> Option<Report> {
        self.state().report
    }

    /// Notes a report, or that there is none.
    pub fn set_report(&self, report: Option<Report>) {
        let mut state = self.state();
        (state.report, state.is_late) = (report, false);
    }

    /// Notes whether a name in `--nodes` has this address.
    pub fn set_given(&self, is_given: bool) {
        self.state().is_given = is_given;
    }

    /// Notes that its report is late. New clients get other nodes until it comes.
    pub fn set_late(&self) {
        self.state().is_late = true;
    }

    /// Notes that it has sent something.
    pub fn heard(&self) {
        self.state().heard = Instant::now();
    }

    /// Whether it has sent nothing since that moment.
    pub fn is_silent_since(&self, moment: Instant) -> bool {
        self.state().heard <= moment
    }

    /// Ends the connections of its clients. Returns their number.
    pub fn cut(&self) -> usize {
        let clients = self.clients.load(Ordering::Relaxed);
        std::mem::take(&mut self.state().cut).cancel();
        clients
    }
}

/// A node that was chosen for a client. The client counts until this is dropped.
#[derive(Debug)]
pub struct Choice {
    /// The node.
    pub node: Arc<Node>,
    /// Its port for the client's protocol.
    pub address: SocketAddr,
    /// The process that is watched there.
    pub run: u64,
    /// Cancelled when the client must leave the node.
    pub cut: CancellationToken,
}

impl Drop for Choice {
    fn drop(&mut self) {
        self.node.clients.fetch_sub(1, Ordering::Relaxed);
    }
}

/// All known addresses.
#[derive(Debug, Default)]
pub struct Nodes(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    nodes: BTreeMap<SocketAddr, Arc<Node>>,
    /// The cluster that clients get; 0 until a node has reported an id.
    cluster: u64,
}

impl Known {
    /// The cluster that `--nodes` now leads to, if clients must change to it.
    ///
    /// Only `--nodes` can name another cluster: an address that was learned, or has left the DNS, may lead to the original of a
    /// restored one. And the address of a lost node may be given to a node of another cluster. So the first cluster stays while it
    /// answers anywhere, unless all given addresses are new and answer for another one.
    fn successor(&self, answering: &[(Arc<Node>, Report)]) -> Option<u64> {
        let is_named = self.nodes.values().any(|node| {
            let state = node.state();
            state.is_given && (state.has_served || state.report.is_none_or(|report| report.cluster == 0))
        });
        if is_named && answering.iter().any(|(_, report)| report.cluster == self.cluster) {
            return None;
        }
        let eligible = answering.iter().filter(|(node, _)| self.cluster == 0 || node.state().is_given);
        eligible.map(|(_, report)| report.cluster).find(|cluster| ![0, self.cluster].contains(cluster))
    }

    /// Gives clients this cluster from now on. Those that are still connected to the last one must leave it.
    fn change_to(&mut self, cluster: u64) {
        if std::mem::replace(&mut self.cluster, cluster) == 0 {
            return;
        }
        let mut clients_moved = 0;
        for node in self.nodes.values() {
            node.state().has_served = false;
            clients_moved += node.cut();
        }
        tracing::warn!(
            clients_moved,
            "--nodes leads to another cluster now: all clients change to it, and their earlier messages stay in the first one"
        );
    }
}

impl Nodes {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an address, which does not answer yet.
    pub fn add(&self, address: SocketAddr, name: HostPort) -> Arc<Node> {
        let (heard, cut) = (Instant::now(), CancellationToken::new());
        let state = State { report: None, is_given: false, has_served: false, is_late: false, heard, cut };
        let node = Arc::new(Node { address, name, clients: AtomicUsize::new(0), state: Mutex::new(state) });
        self.known().nodes.insert(address, node.clone());
        node
    }

    /// Removes an address that does not answer and has no clients. Returns whether it is gone.
    pub fn remove_if_unused(&self, address: SocketAddr) -> bool {
        let mut known = self.known();
        let is_used = |node: &Arc<Node>| node.report().is_some() || node.clients.load(Ordering::Relaxed) > 0;
        let is_unused = !known.nodes.get(&address).is_some_and(is_used);
        if is_unused {
            known.nodes.remove(&address);
        }
        is_unused
    }

    /// The nodes of the cluster that answer, with their reports.
    pub fn answering(&self) -> Vec<(Arc<Node>, Report)> {
        let mut known = self.known();
        let mut all: Vec<_> =
            known.nodes.values().filter_map(|node| Some((node.clone(), node.report()?))).collect();
        let note_served = |cluster: u64| {
            let own = all.iter().filter(|(_, report)| cluster != 0 && report.cluster == cluster);
            own.for_each(|(node, _)| node.state().has_served = true);
        };
        note_served(known.cluster);
        if let Some(cluster) = known.successor(&all) {
            known.change_to(cluster);
            note_served(cluster);
        }
        // A node reports no id in its first moments, or below the feature level for ids.
        match all.iter().any(|(_, report)| report.cluster == known.cluster) {
            true => all.retain(|(_, report)| report.cluster == known.cluster),
            false => all.retain(|(node, report)| report.cluster == 0 && node.state().is_given),
        }
        all
    }

    /// The number of processes that answer, and the number of live nodes that they report.
    pub fn coverage(&self) -> (usize, usize) {
        let answering = self.answering();
        let runs: BTreeSet<u64> = answering.iter().map(|(_, report)| report.run).collect();
        let live = answering.iter().map(|(_, report)| usize::from(report.live_nodes)).max();
        (runs.len(), live.unwrap_or(0))
    }

    /// Whether another address answers in time, with at least this health.
    pub fn has_other(&self, than: &Node, health: Health) -> bool {
        let is_other = |(node, report): &(Arc<Node>, Report)| {
            node.address != than.address && report.health <= health && !node.state().is_late
        };
        self.answering().iter().any(is_other)
    }

    /// The best node for a client, except those that were `tried`: on time, healthy, and with few clients.
    pub fn choose(&self, protocol: &Protocol, tried: &[SocketAddr]) -> Option<Choice> {
        let candidates = self.answering().into_iter().filter_map(|(node, report)| {
            let port = match protocol {
                Protocol::Grpc => node.address.port(),
                Protocol::Older { .. } => report.broker_port,
            };
            (port != 0 && !tried.contains(&node.address)).then_some((node, report, port))
        });
        // By chance among equals: otherwise all gateways with one client would choose the same node.
        let (node, report, port) = candidates.min_by_key(|(node, report, _)| {
            (node.state().is_late, report.health, node.clients.load(Ordering::Relaxed), rand::random::<u32>())
        })?;
        node.clients.fetch_add(1, Ordering::Relaxed);
        let (mut address, cut) = (node.address, node.state().cut.clone());
        address.set_port(port);
        Some(Choice { node, address, run: report.run, cut })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READY: Report =
        Report { cluster: 7, run: 0, live_nodes: 3, health: Health::Ready, client_port: 0, broker_port: 0 };

    fn three() -> (Nodes, [Arc<Node>; 3]) {
        let nodes = Nodes::default();
        let all = [1, 2, 3].map(|port| {
            let node = nodes.add(([127, 0, 0, 1], port).into(), "mq:1".parse().unwrap());
            node.set_given(true);
            node.set_report(Some(Report { run: port.into(), ..READY }));
            node
        });
        (nodes, all)
    }

    fn chosen(nodes: &Nodes) -> Option<u16> {
        nodes.choose(&Protocol::Grpc, &[]).map(|choice| choice.address.port())
    }

    #[test]
    fn clients_are_spread_over_the_best_nodes() {
        let (nodes, [first, second, third]) = three();
        let choices: Vec<Choice> = (0..6).filter_map(|_| nodes.choose(&Protocol::Grpc, &[])).collect();
        assert_eq!(first.cut(), 2);
        assert_eq!(choices.iter().filter(|choice| choice.cut.is_cancelled()).count(), 2);
        first.set_late();
        second.set_report(Some(Report { health: Health::Isolated, ..READY }));
        assert_eq!(chosen(&nodes), Some(3));
        assert!(!nodes.has_other(&third, Health::Unready) && nodes.has_other(&second, Health::Ready));
        third.set_report(None);
        assert_eq!(chosen(&nodes), Some(2));
        assert!(nodes.choose(&Protocol::Older { broker_port: 1, advertise: None }, &[]).is_none());
    }

    #[test]
    fn another_cluster_gets_no_client_while_a_node_of_the_first_one_answers() {
        let (nodes, [first, second, third]) = three();
        assert_eq!(nodes.coverage(), (3, 3));
        first.set_report(Some(Report { cluster: 8, ..READY }));
        second.set_report(Some(Report { cluster: 0, ..READY }));
        third.set_late();
        assert_eq!((chosen(&nodes), nodes.coverage()), (Some(3), (1, 3)));
        third.set_report(None);
        assert_eq!(chosen(&nodes), Some(1));
    }

    #[test]
    fn a_stale_name_gets_no_clients_while_the_other_name_has_a_new_address() {
        let (nodes, own) = three();
        assert!(chosen(&nodes).is_some());
        let [stale, moved] =
            [4, 5].map(|port| nodes.add(([127, 0, 0, 1], port).into(), "mq:1".parse().unwrap()));
        stale.set_report(Some(Report { cluster: 8, ..READY }));
        [stale, moved].iter().for_each(|node| node.set_given(true));
        own.iter().for_each(|node| node.set_given(false));
        assert!(matches!(chosen(&nodes), Some(1..=3)));
    }

    #[test]
    fn clients_follow_the_given_names_to_a_restored_cluster_and_never_return() {
        let (nodes, old) = three();
        let connected = nodes.choose(&Protocol::Grpc, &[]).unwrap();
        old.iter().for_each(|node| node.set_given(false));
        assert!(chosen(&nodes).is_some(), "the names lead nowhere for a moment");
        let restored = nodes.add(([127, 0, 0, 1], 4).into(), "mq:1".parse().unwrap());
        restored.set_given(true);
        restored.set_report(Some(Report { cluster: 8, ..READY }));
        assert_eq!(chosen(&nodes), Some(4));
        assert!(connected.cut.is_cancelled());
        restored.set_report(None);
        assert_eq!(chosen(&nodes), None);
    }
}
