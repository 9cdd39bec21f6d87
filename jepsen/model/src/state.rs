//! The state of the model. Fields marked as *ghost* are known only to the checker: no decision reads them.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::NodeInfo;
use machine::names::NodeId;

pub const MACHINES: usize = 4;
/// The hash of the configuration, which is the same for every installation.
pub const OPTIONS: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Group {
    Meta,
    Placed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Violation {
    SecondCluster,
    FoundedTwice,
    Loss,
}

/// The log of a Raft group, and what its entries say.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    /// Number of entries.
    pub length: u8,
    pub voters: BTreeSet<NodeId>,
    /// In `meta`: the machine of each node.
    pub members: BTreeMap<NodeId, usize>,
    /// In `meta`: the founder of the broker group, once that is added.
    pub founder: Option<NodeId>,
    /// In `meta`: the nodes of the broker group.
    pub placement: BTreeSet<NodeId>,
    /// In the broker group: whether it has the message.
    pub has_message: bool,
}

/// Why a replica does not vote, and what its peers have permitted since its process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Barred {
    pub in_doubt: bool,
    pub follows: bool,
    /// It may elect a log of this length.
    pub longest: Option<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub log: Log,
    pub barred: Option<Barred>,
}

impl Replica {
    pub fn empty() -> Replica {
        Replica { log: Log::default(), barred: Some(Barred::default()) }
    }
}

/// A data directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Disk {
    pub id: NodeId,
    /// `None` until the node belongs to a cluster.
    pub tag: Option<u64>,
    /// Ghost: the number of the founding that it belongs to.
    pub cluster: u8,
    pub incarnation: u64,
    pub unregistered: Vec<u64>,
    /// The members that it knew when it got its id.
    pub first_members: BTreeMap<NodeId, usize>,
    pub has_seen_group: bool,
    pub has_ticket: bool,
    pub replicas: BTreeMap<Group, Replica>,
}

impl Disk {
    pub fn catalog(&self) -> &Log {
        &self.replicas[&Group::Meta].log
    }

    /// Whether it calls this machine as a peer.
    pub fn calls(&self, machine: usize) -> bool {
        let members = if self.catalog().length > 0 { &self.catalog().members } else { &self.first_members };
        self.tag.is_some() && members.values().any(|at| *at == machine)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Machine {
    pub runs: bool,
    pub disk: Option<Disk>,
    /// The incarnation of a process without data: a new one for each empty disk.
    pub incarnation: u64,
    /// Seconds since a process without data started.
    pub listened: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub machines: [Machine; MACHINES],
    /// An earlier copy of the files of a machine.
    pub image: Option<(usize, Disk)>,
    pub faults_left: u8,
    /// Number of moves of the broker group that have begun.
    pub moves: u8,
    /// Ghost: number of clusters so far. It also stands for their random tags.
    pub foundings: u8,
    /// Ghost: the clusters whose broker group was founded.
    pub with_group: BTreeSet<u8>,
    pub violation: Option<Violation>,
}

impl State {
    /// Three empty machines run. The fourth one can be added.
    pub fn new(faults: u8) -> State {
        let machine = |at| Machine { runs: at < 3, disk: None, incarnation: at as u64 + 1, listened: 0 };
        State {
            machines: std::array::from_fn(machine),
            image: None,
            faults_left: faults,
            moves: 0,
            foundings: 0,
            with_group: BTreeSet::new(),
            violation: None,
        }
    }

    /// The running nodes that have an id, with their machines.
    pub fn nodes(&self) -> impl Iterator<Item = (usize, &Disk)> {
        let running = self.machines.iter().enumerate().filter(|(_, machine)| machine.runs);
        running.filter_map(|(at, machine)| Some((at, machine.disk.as_ref()?)))
    }

    /// The running nodes that serve the calls of this machine, including itself.
    pub fn peers(&self, at: usize) -> impl Iterator<Item = (usize, &Disk)> {
        let tag = self.machines[at].disk.as_ref().and_then(|disk| disk.tag);
        self.nodes().filter(move |(_, disk)| tag.is_some() && disk.tag == tag)
    }

    pub fn mixes_clusters(&self) -> bool {
        self.nodes().any(|(at, disk)| self.peers(at).any(|(_, peer)| peer.cluster != disk.cluster))
    }

    pub fn has_moved_back(&self) -> bool {
        let is_back = |disk: &Disk| {
            let only = BTreeSet::from([disk.id]);
            let replica = disk.replicas.get(&Group::Placed);
            replica.is_some_and(|it| it.log.has_message && it.log.voters == only)
                && disk.catalog().founder == Some(disk.id)
        };
        self.moves == 2 && self.nodes().any(|(_, disk)| is_back(disk) && disk.catalog().placement.len() == 1)
    }

    /// The node on a machine, as it introduces itself.
    pub fn info(&self, at: usize) -> NodeInfo {
        let machine = &self.machines[at];
        let (id, incarnation) =
            machine.disk.as_ref().map_or((NodeId(0), machine.incarnation), |it| (it.id, it.incarnation));
        let (grpc, http, zone) = Default::default();
        NodeInfo { id, name: format!("n{at}"), grpc, http, peer: address(at), incarnation, zone }
    }
}

pub fn address(machine: usize) -> String {
    format!("n{machine}:8083")
}
