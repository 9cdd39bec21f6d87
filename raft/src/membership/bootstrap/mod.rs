//! Gives a node without data its id, and its cluster.
//!
//! The node asks all nodes in `cluster.seeds`, and listens for nodes that call it as their peer. If one of them knows the
//! cluster, the node asks it for an id. `meta` assigns the next one, once for each incarnation, so a repeated request gets the
//! same id. If all seeds answer and nothing shows a cluster, each seed takes its place among them as its id
//! ([`decisions::first_start`]). A node with `cluster.members` has its id from there. These nodes then found
//! the cluster ([`founding`]).
//!
//! A node that a cluster has removed also asks the members that it knew. It founds nothing, and helps no other seed to.
//!
//! Seeds that were restored from a backup wait for each other in the same way ([`restored`]).

pub(crate) mod callers;
pub(crate) mod founding;
mod newcomer;
pub(crate) mod restored;
mod service;

use std::collections::BTreeSet;
use std::time::Duration;

use decisions::{Answer, FirstStart, FormerCluster, Reply, first_start, listen_time};
use futures::future::join_all;
use machine::catalog::NodeInfo;
use machine::limits::NODES_MAX;
use machine::names::{NodeId, RaftGroupId};
use newcomer::JoiningNode;
use proto::peer;
use tokio::time::{Instant, sleep, timeout};

use crate::membership::former::Former;
use crate::membership::identity::AssignedIdentity;
use crate::options::NodeOptions;
use crate::peers::pool::FORMAT_VERSION;
use crate::start_error::StartError;
use crate::tls::PeerTls;

pub(crate) use decisions::seed_ids;
pub(crate) use service::serve;

/// How often the seeds are asked.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// Timeout of an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Timeout of a request for an id, which an election may delay.
const ID_WITHIN: Duration = Duration::from_secs(10);
/// When the node first logs what it is waiting for, and how often after that.
const LOG_AFTER: Duration = Duration::from_secs(3);
const LOG_EVERY: Duration = Duration::from_secs(10);
/// The `restored_tag` of a node without data.
const NO_DATA: u64 = 0;

/// Logs from time to time what a node is waiting for. Short waits are normal, and are not logged.
pub(crate) struct Reminder {
    due: Instant,
}

impl Reminder {
    pub(crate) fn new() -> Reminder {
        Reminder { due: Instant::now() + LOG_AFTER }
    }

    pub(crate) fn waits_for(&mut self, what: &str) {
        if Instant::now() >= self.due {
            self.due = Instant::now() + LOG_EVERY;
            tracing::warn!("this node waits for {what}");
        }
    }
}

/// Asks the seeds until this node's identity is clear. Meanwhile it answers other nodes that ask.
///
/// # Errors
/// If the peer port is not available, or the answers show that the configuration is wrong.
pub(crate) async fn identify(
    options: &NodeOptions,
    incarnation: u64,
    former: Option<&Former>,
) -> Result<AssignedIdentity, StartError> {
    let own = NodeInfo { id: NodeId(0), incarnation, ..options.own() };
    let newcomer = JoiningNode::start(options, own.clone(), NO_DATA, former.is_some()).await?;
    let found = ask_until_clear(options, &own, former, &newcomer).await;
    newcomer.end().await;
    found
}

async fn ask_until_clear(
    options: &NodeOptions,
    own: &NodeInfo,
    former: Option<&Former>,
    newcomer: &JoiningNode,
) -> Result<AssignedIdentity, StartError> {
    let (began, mut reminder) = (Instant::now(), Reminder::new());
    let failed = |source| StartError::Data { path: options.data.join(callers::FILE), source };
    let mut called_by = callers::read(&options.data).map_err(failed)?;
    tracing::info!(seeds = ?options.seeds, "no data: asking the seeds whether they know the cluster");
    loop {
        // Read before the callers, so that their list has all calls of that time.
        let listen = listen_time(&own.peer, options.seeds.len() == 1, newcomer.has_newcomers());
        let has_listened = began.elapsed() >= listen;
        let mut new = &newcomer.callers() - &called_by;
        new.retain(|caller| !options.seeds.contains(caller));
        if !new.is_empty() && called_by.len() < NODES_MAX {
            called_by.append(&mut new);
            callers::write(&options.data, &called_by).map_err(failed)?;
        }
        let stored = former.map(|former| &former.addresses - &called_by).unwrap_or_default();
        let (seeds, callers, members) = futures::join!(
            ask_seeds(options, own, NO_DATA),
            ask_others(options, own, &called_by),
            ask_others(options, own, &stored)
        );
        let former = former.map(|former| FormerCluster { tag: former.tag, members });
        match first_start(own, &seeds, &callers, former.as_ref(), has_listened) {
            FirstStart::Wrong(why) => return Err(StartError::Options(why)),
            FirstStart::New(founders) => return Ok(founder(options, own, founders)),
            FirstStart::Wait(what) => reminder.waits_for(&what),
            FirstStart::Join(peers) => {
                for peer in peers {
                    match join(options, own, &peer).await {
                        Ok(found) => {
                            tracing::info!(node = %found.node, %peer, "joining the cluster");
                            return Ok(found);
                        }
                        Err(why) => reminder.waits_for(&format!(
                            "an id from {peer}: {why}. If a majority of that cluster is lost, run `ledgermq cluster recover` on \
                             a node with its data. To found a new cluster instead, stop all nodes of that one"
                        )),
                    }
                }
            }
        }
        sleep(ASK_EVERY).await;
    }
}

fn founder(options: &NodeOptions, own: &NodeInfo, founders: Vec<NodeInfo>) -> AssignedIdentity {
    let node = founders.iter().find(|info| info.incarnation == own.incarnation).map(|info| info.id);
    let id = node.expect("this node is among the founders");
    AssignedIdentity::of_founder(&NodeOptions { id, members: founders, ..options.clone() })
}

async fn ask_seeds(options: &NodeOptions, own: &NodeInfo, restored_tag: u64) -> Vec<Answer> {
    join_all(options.seeds.iter().map(|seed| ask((&options.cluster, &options.tls), own, seed, restored_tag)))
        .await
}

/// Asks those of these nodes that are no seeds.
async fn ask_others(options: &NodeOptions, own: &NodeInfo, addresses: &BTreeSet<String>) -> Vec<Answer> {
    let others = addresses.iter().filter(|address| !options.seeds.contains(address));
    join_all(others.map(|address| ask((&options.cluster, &options.tls), own, address, NO_DATA))).await
}

async fn ask(cluster: (&str, &PeerTls), own: &NodeInfo, address: &str, restored_tag: u64) -> Answer {
    let said = match address == own.peer {
        true => Ok(Reply::of_newcomer(own.clone())),
        false => introduce(cluster, own, address, restored_tag).await,
    };
    Answer { address: address.to_owned(), said }
}

async fn introduce(
    (cluster, tls): (&str, &PeerTls),
    own: &NodeInfo,
    seed: &str,
    restored_tag: u64,
) -> Result<Reply, String> {
    let request = peer::IntroduceRequest {
        cluster: cluster.to_owned(),
        format_version: FORMAT_VERSION,
        from: Some(to_member(own)),
        restored_tag,
    };
    let mut client = client(seed, tls).await?;
    let answer = timeout(ANSWER_WITHIN, client.introduce(request)).await.map_err(|_| "it does not answer")?;
    reply(answer.map_err(|status| status.message().to_owned())?.into_inner(), restored_tag)
}

/// The reply of a seed to a node with this `restored_tag`, or the reason why the two cannot found a cluster together.
fn reply(answer: peer::IntroduceResponse, restored_tag: u64) -> Result<Reply, String> {
    if !answer.refusal.is_empty() {
        return Err(format!("a peer rejects this node: {}", answer.refusal));
    }
    // Older versions do not know restored nodes, so they reject none.
    if !answer.begun
        && let Some(reason) = other_data(answer.restored_tag, restored_tag)
    {
        return Err(reason);
    }
    Ok(Reply {
        member: from_member(answer.member.ok_or("its answer names no node")?),
        begun: answer.begun,
        tag: answer.tag,
        expects_caller: answer.expects_caller,
        unregistered: answer.unregistered,
        broker_groups: answer.broker_groups,
        founders: answer.founders.into_iter().map(from_member).collect(),
        original: answer.original.into_iter().map(NodeId).collect(),
        founders_level: answer.founders_level,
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
        original: answer.original.into_iter().map(NodeId).collect(),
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

/// The reason to reject a call from another cluster or with another protocol version. Both nodes log it, so it names their roles.
pub(crate) fn stranger(cluster: &str, called: &str, version: u32) -> Option<String> {
    if cluster != called {
        return Some(format!(
            "the calling node has cluster.name {called:?}, and the called node {cluster:?}"
        ));
    }
    let other = version != FORMAT_VERSION;
    other.then(|| format!("the calling node speaks version {version} of the peer protocol, and the called node {FORMAT_VERSION}"))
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
        let older = peer::IntroduceResponse { member: Some(peer::Member::default()), ..Default::default() };
        assert!(reply(older.clone(), NO_DATA).is_ok());
        assert!(reply(older.clone(), 7).unwrap_err().contains("without a backup"));
        assert!(reply(peer::IntroduceResponse { begun: true, ..older }, 7).unwrap().begun);
    }
}
