//! Whether a node without data founds a cluster, or joins one.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use machine::catalog::NodeInfo;
use machine::names::NodeId;
use store::planted::{PlantedBug, planted};

/// How long a node listens for calls. A peer tries to connect every 100 ms, with a timeout of 500 ms.
const LISTEN: Duration = Duration::from_secs(2);
/// The same if peers know the node by a name. The DNS of Kubernetes may keep a pod's old address for 30 s.
const LISTEN_FOR_NAME: Duration = Duration::from_secs(35);
/// The same if nodes without data ask to join. A cluster that they belonged to would call them, too.
const LISTEN_WITH_NEWCOMERS: Duration = Duration::from_secs(10);

/// The answer of another node to an introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The address that was asked.
    pub address: String,
    /// The reply, or the reason why there is none.
    pub said: Result<Reply, String>,
}

/// What a node says about itself and its cluster: see `IntroduceResponse` in `peer.proto`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The node. Its id is 0 until it has one.
    pub member: NodeInfo,
    /// Whether it belongs to a cluster that was founded.
    pub begun: bool,
    /// The cluster's tag, or before the founding a hash of the node's options. 0: unknown.
    pub tag: u64,
    /// Whether the cluster has a member with the caller's id at the caller's address.
    pub expects_caller: bool,
    /// The incarnations of the founders that have not registered with the cluster yet.
    pub unregistered: Vec<u64>,
    /// Number of broker groups. 0: unknown.
    pub broker_groups: u32,
    /// The founders of the cluster, if it was restored from a backup and the caller is one of them.
    pub founders: Vec<NodeInfo>,
    /// In a restored cluster: the nodes of the cluster that was backed up.
    pub original: Vec<NodeId>,
    /// The highest feature level that all founders could read, or before the founding that of this node. 0: unknown.
    pub founders_level: u32,
}

impl Reply {
    /// The reply of a node without an id.
    pub fn of_newcomer(member: NodeInfo) -> Reply {
        let (unregistered, founders) = (Vec::new(), Vec::new());
        Reply {
            member,
            begun: false,
            tag: 0,
            expects_caller: false,
            unregistered,
            broker_groups: 0,
            founders,
            original: Vec::new(),
            founders_level: 0,
        }
    }
}

/// The cluster that has removed a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerCluster {
    /// Its tag. 0: unknown.
    pub tag: u64,
    /// The answers of its other members, as far as they are neither seeds nor callers.
    pub members: Vec<Answer>,
}

/// Where a node without data gets its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirstStart {
    /// From the cluster that the nodes at these addresses belong to.
    Join(Vec<String>),
    /// From its place among the seeds, none of which has a cluster. These are the seeds, in the order of their ids.
    New(Vec<NodeInfo>),
    /// Not decided yet. The reason, as an object of "waits for".
    Wait(String),
    /// The configuration contradicts itself, or that of other nodes.
    Wrong(String),
}

/// What a node does that has an id, but no cluster yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Founding {
    /// It founds the cluster, for the founders with these incarnations.
    Found(Vec<u64>),
    /// The cluster exists. The node is a founder if its incarnation is among these. If not, it has lost its disk.
    Enter {
        /// The cluster's tag.
        tag: u64,
        /// See [`Reply::unregistered`].
        unregistered: Vec<u64>,
    },
    /// Not decided yet. The reason, as an object of "waits for".
    Wait(String),
}

/// How long a node that can ask no peer listens for calls before it continues alone. `address` is its own.
pub fn listen_time(address: &str, is_only_seed: bool, has_newcomers: bool) -> Duration {
    let is_name = address.parse::<SocketAddr>().is_err() && !address.starts_with("localhost:");
    match is_name && is_only_seed && !planted(PlantedBug::SeedFoundsEarly) {
        true if has_newcomers => LISTEN_WITH_NEWCOMERS,
        true => LISTEN_FOR_NAME,
        false => LISTEN,
    }
}

/// The tag of a new cluster: no other cluster has it, whatever its `options`. It is never 0, which stands for an unknown one.
pub fn new_tag(options: u64, random: u64) -> u64 {
    if planted(PlantedBug::TagFromConfiguration) { options } else { random.max(1) }
}

/// The seeds with the ids that they get when they found a cluster.
pub fn seed_ids(seeds: &[String]) -> Vec<(NodeId, String)> {
    let mut seeds = seeds.to_vec();
    seeds.sort_by(|one, other| id_order(one, other));
    (1..).map(NodeId).zip(seeds).collect()
}

/// The order of the seeds' ids. By length first: node-10 comes after node-9.
fn id_order(one: &str, other: &str) -> Ordering {
    (one.len(), one).cmp(&(other.len(), other))
}

fn replies(answers: &[Answer]) -> impl Iterator<Item = (&String, &Reply)> {
    answers.iter().filter_map(|answer| Some((&answer.address, answer.said.as_ref().ok()?)))
}

/// The nodes without a reply, with the reasons. `None` if all have replied.
fn silent(answers: &[Answer]) -> Option<String> {
    let named = |answer: &Answer| Some(format!("{} ({})", answer.address, answer.said.as_ref().err()?));
    let silent: Vec<String> = answers.iter().filter_map(named).collect();
    (!silent.is_empty()).then(|| silent.join(", "))
}

/// The nodes to ask for an id, those of the cluster with the most answers first. The seeds say which cluster is meant, or else the
/// former cluster does. Any cluster can call, and a stored address can belong to another one by now.
fn nodes_to_join(seeds: &[Answer], callers: &[Answer], former: Option<&FormerCluster>) -> Vec<String> {
    let mut meant: Vec<u64> =
        replies(seeds).filter(|(_, reply)| reply.begun).map(|(_, reply)| reply.tag).collect();
    if meant.is_empty() {
        meant.extend(former.map(|former| former.tag));
    }
    let is_meant = |tag: u64| tag == 0 || meant.is_empty() || meant.iter().any(|it| [0, tag].contains(it));
    let stored = former.into_iter().flat_map(|former| replies(&former.members));
    let all = replies(seeds).chain(replies(callers)).chain(stored);
    let mut begun: Vec<_> = all.filter(|(_, reply)| reply.begun && is_meant(reply.tag)).collect();
    let tags: Vec<u64> = begun.iter().map(|(_, reply)| reply.tag).collect();
    begun.sort_by_key(|(_, reply)| Reverse(tags.iter().filter(|tag| **tag == reply.tag).count()));
    begun.into_iter().map(|(address, _)| address.clone()).collect()
}

/// Decides from the answers of all seeds, and of the nodes that have called this one as their peer. A majority of the seeds is
/// not enough for a new cluster, because the others may have the data. A node with a `former` cluster never founds one: that
/// cluster runs on, and does not call it.
pub fn first_start(
    own: &NodeInfo,
    seeds: &[Answer],
    callers: &[Answer],
    former: Option<&FormerCluster>,
    has_listened: bool,
) -> FirstStart {
    let former = former.filter(|_| !planted(PlantedBug::RemovedSeedFounds));
    let is_itself = |reply: &Reply| reply.member.incarnation == own.incarnation;
    if let Some((seed, _)) = replies(seeds).find(|(seed, reply)| **seed != own.peer && is_itself(reply)) {
        return FirstStart::Wrong(format!(
            "cluster.seeds: {seed} is this node itself, which advertises {}: peer.advertise must be the same as \
             in cluster.seeds",
            own.peer
        ));
    }
    let mut incarnations = BTreeSet::new();
    if let Some((seed, _)) = replies(seeds).find(|(_, reply)| !incarnations.insert(reply.member.incarnation))
    {
        return FirstStart::Wrong(format!("cluster.seeds: the node at {seed} is named twice"));
    }
    let begun = nodes_to_join(seeds, callers, former);
    if !begun.is_empty() {
        return FirstStart::Join(begun);
    }
    if former.is_some() {
        return FirstStart::Wait(
            "a node of the cluster that removed it. Start one, or name one in cluster.seeds. To found a new cluster instead, \
             move the data directory of this node away"
                .to_owned(),
        );
    }
    if !seeds.iter().any(|seed| seed.address == own.peer) {
        let peer = &own.peer;
        let errors = silent(seeds).map(|silent| format!(". No answer from {silent}")).unwrap_or_default();
        return FirstStart::Wait(format!(
            "the cluster to start: {peer} is not in cluster.seeds, so this node cannot found it{errors}"
        ));
    }
    if let Some(silent) = silent(seeds) {
        return FirstStart::Wait(format!("{silent}: a cluster begins when all of its seeds answer"));
    }
    let mut names = BTreeSet::new();
    if let Some((seed, reply)) = replies(seeds).find(|(_, reply)| !names.insert(&reply.member.name)) {
        return FirstStart::Wrong(format!(
            "two seeds are called {}, one of them {seed}: every node needs a node.name of its own",
            reply.member.name
        ));
    }
    if let Some(silent) = silent(callers) {
        return FirstStart::Wait(format!(
            "{silent}: it called as a node of a running cluster. Start it. To found a new cluster instead, stop this node and \
             empty its data directory"
        ));
    }
    if !has_listened {
        return FirstStart::Wait(format!("calls of running nodes to its address {}", own.peer));
    }
    let founder = |(seed, reply): (&String, &Reply)| NodeInfo { peer: seed.clone(), ..reply.member.clone() };
    let mut founders: Vec<NodeInfo> = replies(seeds).map(founder).collect();
    founders.sort_by(|one, other| id_order(&one.peer, &other.peer));
    FirstStart::New((1..).zip(founders).map(|(id, info)| NodeInfo { id: NodeId(id), ..info }).collect())
}

/// Decides from the answers of all other founders. Only the one with the lowest id founds the cluster, so that happens once.
/// `options` is the hash of this node's options.
pub fn founding(own: &NodeInfo, options: u64, broker_groups: u32, others: &[Answer]) -> Founding {
    let begun = || replies(others).filter(|(_, reply)| reply.begun);
    if let Some((address, reply)) = begun().next() {
        let rejected = |why: &str| Founding::Wait(format!("{address} (a peer rejects this node: {why})"));
        return match reply.tag {
            // Older versions made the tag from the options, and check it themselves.
            0 => Founding::Enter { tag: options, unregistered: Vec::new() },
            tag if begun().any(|(_, other)| ![0, tag].contains(&other.tag)) => {
                rejected("its peers belong to different clusters")
            }
            _ if !reply.expects_caller => rejected("its cluster has no member with this id at this address"),
            _ if reply.broker_groups < broker_groups => rejected("its cluster has fewer broker groups"),
            tag => Founding::Enter { tag, unregistered: reply.unregistered.clone() },
        };
    }
    if let Some(silent) = silent(others) {
        return Founding::Wait(format!("{silent}: a cluster begins when all of its founders answer"));
    }
    if let Some((address, reply)) = replies(others).find(|(_, reply)| reply.tag != options) {
        return Founding::Wait(match reply.tag {
            0 => format!(
                "{address}, which has no id yet, or runs an older version: all founders need this one"
            ),
            _ => format!(
                "{address} (a peer rejects this node: it was first started with other cluster.broker_groups, cluster.members \
                 or cluster.seeds). Correct them, and empty the data directory of that node"
            ),
        });
    }
    let members = || replies(others).map(|(_, reply)| &reply.member);
    match members().find(|member| member.id <= own.id) {
        Some(first) => Founding::Wait(format!("node {} to found the cluster", first.id)),
        None => Founding::Found(members().chain([own]).map(|member| member.incarnation).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: u64 = 77;

    fn info(name: &str, incarnation: u64) -> NodeInfo {
        let (name, peer) = (name.to_owned(), format!("{name}:8083"));
        let (grpc, http, zone) = Default::default();
        NodeInfo { id: NodeId(0), name, grpc, http, peer, incarnation, zone }
    }

    fn answer(reply: Reply) -> Answer {
        Answer { address: reply.member.peer.clone(), said: Ok(reply) }
    }

    fn said(name: &str, incarnation: u64, begun: bool) -> Answer {
        answer(Reply { begun, ..Reply::of_newcomer(info(name, incarnation)) })
    }

    fn silent(name: &str) -> Answer {
        Answer { address: format!("{name}:8083"), said: Err("refused".into()) }
    }

    /// The reply of a founder, before the founding.
    fn founder(id: u64) -> Reply {
        let member = NodeInfo { id: NodeId(id), ..info(&format!("n-{id}"), 10 * id) };
        Reply { tag: OPTIONS, broker_groups: 1, ..Reply::of_newcomer(member) }
    }

    fn says(decision: &impl std::fmt::Debug, words: &str) {
        assert!(format!("{decision:?}").contains(words), "{decision:?}");
    }

    #[test]
    fn all_seeds_number_themselves_alike() {
        let answers = [said("n-10", 10, false), said("n-9", 9, false), said("n-1", 1, false)];
        let by_address = seed_ids(&answers.clone().map(|answer| answer.address));
        for own in [info("n-10", 10), info("n-9", 9), info("n-1", 1)] {
            let FirstStart::New(founders) = first_start(&own, &answers, &[], None, true) else {
                panic!("not new")
            };
            let order: Vec<_> = founders.iter().map(|info| (info.id.0, info.name.as_str())).collect();
            assert_eq!(order, [(1, "n-1"), (2, "n-9"), (3, "n-10")]);
            assert!(founders.into_iter().map(|info| (info.id, info.peer)).eq(by_address.clone()));
        }
    }

    #[test]
    fn any_sign_of_a_cluster_prevents_a_new_one() {
        let (own, itself) = (info("n-1", 1), [said("n-1", 1, false)]);
        let joins = FirstStart::Join(vec!["n-2:8083".into()]);
        assert_eq!(
            first_start(&own, &[said("n-1", 1, false), said("n-2", 2, true), silent("n-3")], &[], None, true),
            joins
        );
        assert_eq!(first_start(&own, &itself, &[silent("n-3"), said("n-2", 2, true)], None, true), joins);
        says(
            &first_start(&own, &[said("n-1", 1, false), silent("n-3")], &[], None, true),
            "Wait(\"n-3:8083 (refused)",
        );
        says(&first_start(&own, &itself, &[silent("n-3")], None, true), "Wait(\"n-3:8083 (refused)");
        says(&first_start(&own, &itself, &[], None, false), "Wait(\"calls");
        says(&first_start(&info("n-4", 4), &itself, &[], None, true), "not in cluster.seeds");
        says(
            &first_start(&info("n-4", 4), &[silent("n-3")], &[], None, true),
            "No answer from n-3:8083 (refused)",
        );
    }

    fn member_of(tag: u64, number: u64) -> Answer {
        answer(Reply { begun: true, tag, ..Reply::of_newcomer(info(&format!("n-{number}"), number)) })
    }

    fn joins(numbers: &[u64]) -> FirstStart {
        FirstStart::Join(numbers.iter().map(|number| format!("n-{number}:8083")).collect())
    }

    #[test]
    fn a_removed_seed_joins_its_cluster_or_waits() {
        let decide = |members: Vec<Answer>| {
            let former = FormerCluster { tag: 5, members };
            first_start(&info("n-1", 1), &[said("n-1", 1, false)], &[], Some(&former), true)
        };
        assert_eq!(decide(vec![member_of(6, 2), member_of(5, 3), silent("n-4")]), joins(&[3]));
        for members in [vec![], vec![silent("n-2")], vec![said("n-2", 2, false)], vec![member_of(6, 2)]] {
            says(&decide(members), "the cluster that removed it");
        }
    }

    #[test]
    fn the_cluster_of_most_seeds_outranks_the_first_answer_and_a_caller() {
        let seeds = [member_of(6, 1), member_of(5, 2), member_of(5, 3)];
        let callers = [member_of(7, 4), member_of(5, 5)];
        assert_eq!(first_start(&info("n-9", 9), &seeds, &callers, None, true), joins(&[2, 3, 5, 1]));
    }

    #[test]
    fn a_configuration_that_contradicts_itself_is_refused() {
        let wrong =
            |answers: &[Answer], words| says(&first_start(&info("n-1", 1), answers, &[], None, true), words);
        wrong(&[said("n-1", 1, false), said("alias", 1, false)], "this node itself");
        wrong(&[said("n-1", 1, false), said("n-2", 2, false), said("alias", 2, false)], "named twice");
        let namesake = Answer { address: "n-2:8083".into(), ..said("n-1", 2, false) };
        wrong(&[said("n-1", 1, false), namesake], "two seeds are called n-1");
    }

    #[test]
    fn the_only_seed_outlasts_a_cached_address_of_its_name() {
        assert!(listen_time("mq-0.mq:8083", true, false) > Duration::from_secs(30));
        for address in ["127.0.0.1:8083", "[::1]:8083", "localhost:8083"] {
            assert_eq!(listen_time(address, true, false), LISTEN);
        }
    }

    #[test]
    fn only_the_first_founder_founds_and_only_with_all_others() {
        let decide = |own, others: &[Answer]| founding(&founder(own).member, OPTIONS, 1, others);
        assert_eq!(decide(1, &[2, 3].map(founder).map(answer)), Founding::Found(vec![20, 30, 10]));
        says(&decide(2, &[1, 3].map(founder).map(answer)), "node 1 to found");
        says(&decide(1, &[answer(founder(2)), silent("n-3")]), "Wait(\"n-3:8083");
        says(&decide(1, &[answer(Reply { tag: 1, ..founder(2) })]), "other cluster.broker_groups");
    }

    #[test]
    fn a_founder_enters_only_the_one_cluster_that_expects_it() {
        let decide = |others: &[Answer]| founding(&founder(1).member, OPTIONS, 1, others);
        let of = |id, tag| Reply { begun: true, tag, expects_caller: true, ..founder(id) };
        let enters = |tag| Founding::Enter { tag, unregistered: Vec::new() };
        assert_eq!(decide(&[answer(of(2, 5)), silent("n-3")]), enters(5));
        assert_eq!(decide(&[answer(of(2, 0))]), enters(OPTIONS), "a cluster of an older version");
        says(&decide(&[answer(of(2, 5)), answer(of(3, 6))]), "different clusters");
        says(&decide(&[answer(Reply { expects_caller: false, ..of(2, 5) })]), "no member with this id");
    }
}
