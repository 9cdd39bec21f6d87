//! Founds the cluster, or enters it, once the node has its id.
//!
//! The founder with the lowest id waits until all others have answered that they have no cluster. Then it stores a random tag,
//! with the incarnations of the founders. The others take that from it, or from each other. Each founder stores a ticket for
//! each of the first Raft groups ([`crate::membership::replica_start`]). A node whose incarnation is not listed has a fixed id and
//! has lost its disk: it gets no ticket.

use std::sync::Arc;
use std::time::Duration;

use decisions::{Founding, founding, new_tag};
use futures::future::join_all;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use tokio::time::sleep;

use super::{NO_DATA, Reminder, ask};
use crate::membership::identity_file::IdentityFile;
use crate::options::NodeOptions;
use crate::platform;
use crate::routing::Router;

/// How often the other founders are asked.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// Resolves when this node belongs to a cluster. Until then it serves no call of a peer, and makes none.
pub(in crate::membership) async fn until_founded(router: &Router) {
    let _ = router.peers.runs().changes().wait_for(|known| known.tag.is_some()).await;
}

/// Founds the cluster or enters it, unless this node belongs to it already.
pub(in crate::membership) async fn found_cluster(
    options: NodeOptions,
    router: Arc<Router>,
    file: Arc<IdentityFile>,
) {
    let (own, identity) = (router.own(), file.get());
    if !identity.unfounded {
        return;
    }
    let members = router.nodes();
    let mut reminder = Reminder::new();
    let (tag, unregistered, answers) = loop {
        let others = members.iter().filter(|info| info.id != own.id);
        let cluster = (options.cluster.as_str(), &options.tls);
        let answers = join_all(others.map(|info| ask(cluster, &own, &info.peer, NO_DATA))).await;
        match founding(&own, identity.tag, identity.broker_groups, &answers) {
            Founding::Found(founders) => {
                break (new_tag(identity.tag, platform::random() as u64), founders, answers);
            }
            Founding::Enter { tag, unregistered } => break (tag, unregistered, answers),
            Founding::Wait(what) => reminder.waits_for(&what),
        }
        sleep(ASK_EVERY).await;
    };
    let is_founder = unregistered.contains(&own.incarnation);
    let founders: Vec<_> = members.iter().map(|info| info.id).collect();
    let groups = (0..=identity.broker_groups).map(RaftGroupId).filter(|_| is_founder);
    let tickets = groups.map(|group| (group, founders.clone())).collect();
    // Either all founders have answered, or a node that has their lowest level.
    let levels = answers.iter().filter_map(|answer| Some(answer.said.as_ref().ok()?.founders_level));
    let level = levels.fold(options.reads_up_to.0, u32::min);
    let original = answers.into_iter().filter_map(|answer| answer.said.ok()).flat_map(|reply| reply.original);
    // No other node may hear of a founding that this one could forget.
    let noted = file.note_durably(|identity| {
        (identity.unfounded, identity.tag) = (false, tag);
        (identity.unregistered, identity.tickets) = (unregistered, tickets);
        identity.founders_level = (level > 0).then_some(FeatureLevel(level));
        identity.original = original.filter(|id| !founders.contains(id)).collect();
    });
    match noted {
        Ok(()) => router.peers.runs().set_tag(tag),
        Err(error) => return router.failure.tell(format!("cannot write node.json: {error}")),
    }
    match is_founder {
        true => tracing::info!(node = %own.id, founders = founders.len(), "founding a new cluster"),
        false => {
            tracing::warn!(node = %own.id, "the cluster exists, but this node has no data: getting it from the peers")
        }
    }
}
