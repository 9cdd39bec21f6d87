//! Gives a node without data its id: the node founds a cluster or joins one.
//!
//! The node asks all nodes in `cluster.seeds`. If one of them knows the cluster, the node asks it for an id. `meta`
//! assigns the next one, once for each incarnation, so a repeated request gets the same id. If all seeds answer and
//! none knows the cluster, they found it: each of them numbers the seeds in the same order. A majority of answers is
//! not enough for that, because the others may have the data (R10).
//!
//! Seeds that have all lost their data look like new ones. So they first listen for the other nodes of their old cluster
//! ([`survivors`]).
//!
//! The cluster starts later, when all of its founders run ([`crate::membership::rejoin`]).
//!
//! Seeds that were restored from a backup found their cluster in the same way ([`restored`]).

mod newcomer;
pub(crate) mod restored;
mod service;
mod survivors;

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use proto::peer;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use service::serve;

use machine::catalog::NodeInfo;
use machine::names::{NodeId, RaftGroupId};

use crate::membership::identity::AssignedIdentity;
use crate::node::lifecycle::StartError;
use crate::node::options::NodeOptions;
use crate::peers::pool::FORMAT_VERSION;
use crate::tls::PeerTls;
use newcomer::JoiningNode;
use survivors::Survivors;

/// How often the seeds are asked.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// Timeout of an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Timeout of a request for an id, which an election may delay.
const ID_WITHIN: Duration = Duration::from_secs(10);
/// How often the node logs what it is waiting for.
const LOG_EVERY: Duration = Duration::from_secs(10);
/// The `restored_tag` of a node without data.
const NO_DATA: u64 = 0;

/// The answer of a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Answer {
    seed: String,
    said: Result<SeedReply, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SeedReply {
    member: NodeInfo,
    /// Whether the seed knows an existing cluster.
    begun: bool,
    /// The founders of that cluster, if it was restored from a backup and this node is one of them.
    founders: Vec<NodeInfo>,
}

/// The decision that follows from the answers of all seeds.
#[derive(Clone, Debug, PartialEq, Eq)]
enum BootstrapDecision {
    /// The cluster exists. These seeds know it.
    Exists(Vec<String>),
    /// The cluster is new. Its founders, in the order of their ids.
    New(Vec<NodeInfo>),
    /// Not decided yet. The reason, as an object of "waits for".
    Wait(String),
    /// The configuration contradicts itself, or that of other nodes.
    Wrong(String),
}

/// Asks the seeds until this node's identity is clear. Meanwhile it answers other nodes that ask.
///
/// # Errors
/// If the peer port is not available, or the answers show that the configuration is wrong.
pub(crate) async fn identify(
    options: &NodeOptions,
    incarnation: u64,
) -> Result<AssignedIdentity, StartError> {
    let own = NodeInfo { id: NodeId(0), incarnation, ..options.own() };
    let newcomer = JoiningNode::start(options, own.clone(), NO_DATA).await?;
    let found = ask_until_clear(options, &own, &newcomer).await;
    newcomer.end().await;
    found
}

async fn ask_until_clear(
    options: &NodeOptions,
    own: &NodeInfo,
    newcomer: &JoiningNode,
) -> Result<AssignedIdentity, StartError> {
    let mut survivors = Survivors::new(options, own, newcomer);
    let mut logged = Instant::now();
    let mut waits_for = String::new();
    tracing::info!(seeds = ?options.seeds, "no data: asking the seeds whether they know the cluster");
    loop {
        let mut decision = decide(&options.seeds, own, &ask_all(options, own, NO_DATA).await);
        if matches!(decision, BootstrapDecision::New(_)) {
            decision = survivors.objection().await.unwrap_or(decision);
        }
        match decision {
            BootstrapDecision::Wrong(why) => return Err(StartError::Options(why)),
            BootstrapDecision::New(founders) => return Ok(founder(options, own, founders)),
            BootstrapDecision::Wait(what) => waits_for = what,
            BootstrapDecision::Exists(seeds) => {
                for seed in seeds {
                    match join(options, own, &seed).await {
                        Ok(found) => {
                            tracing::info!(node = %found.node, %seed, "joining the cluster");
                            return Ok(found);
                        }
                        Err(why) => waits_for = format!("an id from {seed}: {why}"),
                    }
                }
            }
        }
        if logged.elapsed() >= LOG_EVERY {
            logged = Instant::now();
            tracing::warn!("this node waits for {waits_for}");
        }
        sleep(ASK_EVERY).await;
    }
}

fn founder(options: &NodeOptions, own: &NodeInfo, founders: Vec<NodeInfo>) -> AssignedIdentity {
    let node = founders.iter().find(|info| info.incarnation == own.incarnation).map(|info| info.id);
    let node = node.expect("this node is among the founders");
    tracing::info!(%node, founders = founders.len(), "founding a new cluster with the other seeds");
    // The same on all founders, because it uses the addresses in `cluster.seeds`.
    let tag = NodeOptions { members: founders.clone(), ..options.clone() }.founding_tag(own.incarnation);
    let (broker_groups, remote_groups) = (options.broker_groups, BTreeSet::new());
    AssignedIdentity { node, tag, founder: true, broker_groups, remote_groups, members: founders }
}

/// The seeds with the ids that they get when they found a cluster.
pub(crate) fn seed_ids(seeds: &[String]) -> Vec<(NodeId, String)> {
    let mut seeds = seeds.to_vec();
    seeds.sort_by(|one, other| id_order(one, other));
    (1..).map(NodeId).zip(seeds).collect()
}

/// The order of the seeds' ids. By length first: node-10 comes after node-9.
fn id_order(one: &str, other: &str) -> Ordering {
    (one.len(), one).cmp(&(other.len(), other))
}

async fn ask_all(options: &NodeOptions, own: &NodeInfo, restored_tag: u64) -> Vec<Answer> {
    let asked = options.seeds.iter().map(|seed| async {
        let said = match *seed == own.peer {
            true => Ok(SeedReply { member: own.clone(), begun: false, founders: Vec::new() }),
            false => introduce(options, own, seed, restored_tag).await,
        };
        Answer { seed: seed.clone(), said }
    });
    futures::future::join_all(asked).await
}

async fn introduce(
    options: &NodeOptions,
    own: &NodeInfo,
    seed: &str,
    restored_tag: u64,
) -> Result<SeedReply, String> {
    let request = peer::IntroduceRequest {
        cluster: options.cluster.clone(),
        format_version: FORMAT_VERSION,
        from: Some(to_member(own)),
        restored_tag,
    };
    let mut client = client(seed, &options.tls).await?;
    let answer = timeout(ANSWER_WITHIN, client.introduce(request)).await.map_err(|_| "it does not answer")?;
    reply(answer.map_err(|status| status.message().to_owned())?.into_inner(), restored_tag)
}

/// The reply of a seed to a node with this `restored_tag`, or the reason why the two cannot found a cluster together.
fn reply(answer: peer::IntroduceResponse, restored_tag: u64) -> Result<SeedReply, String> {
    if !answer.refusal.is_empty() {
        return Err(answer.refusal);
    }
    // Older versions do not know restored nodes, so they reject none.
    if !answer.begun
        && let Some(reason) = other_data(answer.restored_tag, restored_tag)
    {
        return Err(reason);
    }
    Ok(SeedReply {
        member: from_member(answer.member.ok_or("its answer names no node")?),
        begun: answer.begun,
        founders: answer.founders.into_iter().map(from_member).collect(),
    })
}

async fn join(options: &NodeOptions, own: &NodeInfo, seed: &str) -> Result<AssignedIdentity, String> {
    let request = peer::JoinRequest {
        cluster: options.cluster.clone(),
        format_version: FORMAT_VERSION,
        from: Some(to_member(own)),
        reads_up_to: options.reads_up_to.0,
    };
    let mut client = client(seed, &options.tls).await?;
    let answer = timeout(ID_WITHIN, client.join(request)).await.map_err(|_| "it does not answer")?;
    let answer = answer.map_err(|status| status.message().to_owned())?.into_inner();
    if !answer.refusal.is_empty() {
        return Err(answer.refusal);
    }
    Ok(AssignedIdentity {
        node: NodeId(answer.node),
        tag: answer.tag,
        founder: false,
        broker_groups: answer.broker_groups,
        remote_groups: answer.not_held.into_iter().map(RaftGroupId).collect(),
        members: answer.members.into_iter().map(from_member).collect(),
    })
}

async fn client(
    seed: &str,
    tls: &PeerTls,
) -> Result<peer::entrance_client::EntranceClient<tonic::transport::Channel>, String> {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{seed}"));
    let endpoint = endpoint.map_err(|error| error.to_string())?.connect_timeout(ANSWER_WITHIN);
    let channel = crate::platform::connect(&endpoint, tls).await.map_err(|error| reason(&error))?;
    Ok(peer::entrance_client::EntranceClient::new(channel))
}

/// The root cause of an error, for example that a name does not resolve, or that no process listens.
fn reason(error: &(dyn std::error::Error + 'static)) -> String {
    match error.source() {
        Some(source) => reason(source),
        None => error.to_string(),
    }
}

/// Decides from the answers. Has no side effects, so that tests can try every combination.
fn decide(seeds: &[String], own: &NodeInfo, answers: &[Answer]) -> BootstrapDecision {
    let said = || answers.iter().filter_map(|answer| Some((&answer.seed, answer.said.as_ref().ok()?)));
    if let Some((seed, _)) =
        said().find(|(seed, said)| **seed != own.peer && said.member.incarnation == own.incarnation)
    {
        return BootstrapDecision::Wrong(format!(
            "cluster.seeds: {seed} is this node itself, which advertises {}: peer.advertise must be the same as \
             in cluster.seeds",
            own.peer
        ));
    }
    let mut incarnations = BTreeSet::new();
    if let Some((seed, _)) = said().find(|(_, said)| !incarnations.insert(said.member.incarnation)) {
        return BootstrapDecision::Wrong(format!("cluster.seeds: the node at {seed} is named twice"));
    }
    let begun: Vec<String> = said().filter(|(_, said)| said.begun).map(|(seed, _)| seed.clone()).collect();
    if !begun.is_empty() {
        return BootstrapDecision::Exists(begun);
    }
    if !seeds.contains(&own.peer) {
        return BootstrapDecision::Wait(format!(
            "the cluster to start: {} is not in cluster.seeds, so this node cannot found it",
            own.peer
        ));
    }
    let missing: Vec<String> = answers
        .iter()
        .filter_map(|answer| Some(format!("{} ({})", answer.seed, answer.said.as_ref().err()?)))
        .collect();
    if !missing.is_empty() {
        return BootstrapDecision::Wait(format!(
            "{}: a cluster begins when all of its seeds answer",
            missing.join(", ")
        ));
    }
    let mut names = BTreeSet::new();
    if let Some((seed, said)) = said().find(|(_, said)| !names.insert(said.member.name.clone())) {
        return BootstrapDecision::Wrong(format!(
            "two seeds are called {}, one of them {seed}: every node needs a node.name of its own",
            said.member.name
        ));
    }
    let mut founders: Vec<NodeInfo> =
        said().map(|(seed, said)| NodeInfo { peer: seed.clone(), ..said.member.clone() }).collect();
    founders.sort_by(|one, other| id_order(&one.peer, &other.peer));
    for (number, info) in founders.iter_mut().enumerate() {
        info.id = NodeId(number as u64 + 1);
    }
    BootstrapDecision::New(founders)
}

/// A node in the type of the peer protocol.
pub(crate) fn to_member(info: &NodeInfo) -> peer::Member {
    peer::Member {
        id: info.id.0,
        name: info.name.clone(),
        grpc: info.grpc.clone(),
        http: info.http.clone(),
        peer: info.peer.clone(),
        incarnation: info.incarnation,
        zone: info.zone.clone(),
    }
}

/// The inverse of [`to_member`].
pub(crate) fn from_member(member: peer::Member) -> NodeInfo {
    NodeInfo {
        id: NodeId(member.id),
        name: member.name,
        grpc: member.grpc,
        http: member.http,
        peer: member.peer,
        incarnation: member.incarnation,
        zone: member.zone,
    }
}

/// The reason to reject a call from another cluster or with another protocol version.
fn stranger(cluster: &str, called: &str, version: u32) -> Option<String> {
    if cluster != called {
        return Some(format!("this node is of cluster {cluster:?}, not {called:?}"));
    }
    let other = version != FORMAT_VERSION;
    other.then(|| format!("this node speaks version {FORMAT_VERSION} of the peer protocol, not {version}"))
}

/// The reason why two seeds found no cluster together: they need the same data, either none or that of one backup. The
/// arguments are the `restored_tag` of the called node and of the caller.
fn other_data(called: u64, caller: u64) -> Option<String> {
    let reason = match (called, caller) {
        _ if called == caller => return None,
        (NO_DATA, _) => "it founds a cluster without a backup",
        (_, NO_DATA) => "it has the data of a backup, and waits for the other seeds to restore it, too",
        _ => "it restored another backup, or has other seeds",
    };
    Some(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(name: &str, incarnation: u64) -> NodeInfo {
        let peer = format!("{name}:8083");
        NodeInfo {
            id: NodeId(0),
            name: name.into(),
            grpc: String::new(),
            http: String::new(),
            peer,
            incarnation,
            zone: String::new(),
        }
    }

    pub(super) fn said(name: &str, incarnation: u64, begun: bool) -> Answer {
        let member = info(name, incarnation);
        Answer { seed: member.peer.clone(), said: Ok(SeedReply { member, begun, founders: Vec::new() }) }
    }

    pub(super) fn silent(name: &str) -> Answer {
        Answer { seed: format!("{name}:8083"), said: Err("refused".into()) }
    }

    fn decide_for(own: &NodeInfo, answers: &[Answer]) -> BootstrapDecision {
        let seeds: Vec<String> = answers.iter().map(|answer| answer.seed.clone()).collect();
        decide(&seeds, own, answers)
    }

    #[test]
    fn all_seeds_number_themselves_alike() {
        let answers = [said("n-10", 10, false), said("n-9", 9, false), said("n-1", 1, false)];
        for own in [info("n-10", 10), info("n-9", 9), info("n-1", 1)] {
            let BootstrapDecision::New(founders) = decide_for(&own, &answers) else { panic!("not new") };
            let order: Vec<_> = founders.iter().map(|info| (info.id.0, info.name.as_str())).collect();
            assert_eq!(order, [(1, "n-1"), (2, "n-9"), (3, "n-10")]);
        }
    }

    #[test]
    fn seeds_know_their_ids_without_asking() {
        let seeds = ["n-10:8083", "n-9:8083", "n-1:8083"].map(str::to_owned);
        let order: Vec<_> = seed_ids(&seeds).into_iter().map(|(id, peer)| (id.0, peer)).collect();
        let [tenth, ninth, first] = seeds;
        assert_eq!(order, [(1, first), (2, ninth), (3, tenth)]);
    }

    #[test]
    fn seeds_with_other_data_found_no_cluster_together() {
        assert_eq!((other_data(NO_DATA, NO_DATA), other_data(7, 7)), (None, None));
        for (called, caller, word) in
            [(NO_DATA, 7, "without"), (7, NO_DATA, "waits"), (7, 8, "another backup")]
        {
            let reason = other_data(called, caller).unwrap();
            assert!(reason.contains(word), "{reason}");
        }
    }

    #[test]
    fn a_seed_of_an_older_version_does_not_count_as_restored() {
        let older =
            peer::IntroduceResponse { member: Some(to_member(&info("n-2", 2))), ..Default::default() };
        assert!(reply(older.clone(), NO_DATA).is_ok());
        assert!(reply(older.clone(), 7).unwrap_err().contains("without a backup"));
        assert!(reply(peer::IntroduceResponse { begun: true, ..older }, 7).unwrap().begun);
    }

    #[test]
    fn nobody_founds_while_a_seed_is_silent_or_knows_the_cluster() {
        let own = info("n-1", 1);
        let waits = decide_for(&own, &[said("n-1", 1, false), said("n-2", 2, false), silent("n-3")]);
        assert!(
            matches!(&waits, BootstrapDecision::Wait(what) if what.contains("n-3:8083 (refused)")),
            "{waits:?}"
        );
        let joins = decide_for(&own, &[said("n-1", 1, false), said("n-2", 2, true), silent("n-3")]);
        assert_eq!(joins, BootstrapDecision::Exists(vec!["n-2:8083".into()]));
        let guest = info("n-4", 4);
        let waits = decide_for(&guest, &[said("n-1", 1, false), said("n-2", 2, false)]);
        assert!(matches!(waits, BootstrapDecision::Wait(_)), "{waits:?}");
    }

    #[test]
    fn a_configuration_that_contradicts_itself_is_refused() {
        let own = info("n-1", 1);
        let wrong = |answers: &[Answer], word: &str| {
            let conclusion = decide_for(&own, answers);
            assert!(
                matches!(&conclusion, BootstrapDecision::Wrong(why) if why.contains(word)),
                "{conclusion:?}"
            );
        };
        let mut alias = said("alias", 1, false);
        wrong(&[said("n-1", 1, false), alias.clone()], "this node itself");
        alias = said("alias", 2, false);
        wrong(&[said("n-1", 1, false), said("n-2", 2, false), alias], "named twice");
        let mut namesake = said("n-2", 2, false);
        namesake.said.as_mut().unwrap().member.name = "n-1".into();
        wrong(&[said("n-1", 1, false), namesake], "two seeds are called n-1");
    }
}
