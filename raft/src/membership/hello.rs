//! The hello by which nodes find each other: it tells a peer who calls, and from which address.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{join, join_all};
use machine::catalog::NodeInfo;
use machine::names::{NodeId, RaftGroupId};
use proto::peer::HelloRequest;
use store::planted::{PlantedBug, planted};
use tokio::time::timeout;

use crate::latest::Latest;
use crate::limits::GREETINGS_OF_ANY_NODE_MAX;
use crate::membership::Membership;
use crate::membership::bootstrap::{from_member, stranger, to_member};
use crate::peers::pool::FORMAT_VERSION;
use crate::peers::runs::{Pass, Rejection};
use crate::peers::watch::{Hello, PeerWatch, learn_address};

/// How often unknown addresses are greeted while a peer does not answer, and the timeout of a greeting.
const GREET_EVERY: Duration = Duration::from_secs(1);

/// The reason why a hello is refused.
pub(crate) enum Refusal {
    /// The caller has another cluster name or protocol version.
    Stranger(String),
    /// The caller belongs to another cluster, or is not the admitted process of its node.
    Rejected(Rejection),
}

/// Makes the hellos of a node. It does not keep the node alive.
pub(crate) fn of(node: Weak<Membership>) -> Hello {
    Arc::new(move || node.upgrade().map(|node| node.hello()).unwrap_or_default())
}

impl Membership {
    fn hello(&self) -> HelloRequest {
        let meta = self.router.groups.get(RaftGroupId::META);
        HelloRequest {
            cluster: self.setup.cluster.clone(),
            options_fingerprint: self.router.peers.runs().tag().unwrap_or(0),
            node: self.router.id.0,
            format_version: FORMAT_VERSION,
            from: Some(to_member(&self.for_catalog(self.router.own()))),
            called_name: String::new(),
            listens_at: String::new(),
            has_leader: meta.is_some_and(|meta| self.router.hears_leader(meta)),
        }
    }

    /// Checks the hello of a peer, and learns its address. Older versions send no pass.
    pub(crate) fn take_hello(&self, hello: &HelloRequest, pass: Option<Pass>) -> Result<(), Refusal> {
        if let Some(why) = stranger(&self.setup.cluster, &hello.cluster, hello.format_version) {
            return Err(Refusal::Stranger(why));
        }
        let runs = self.router.peers.runs();
        let checked = match runs.tag() == Some(hello.options_fingerprint) {
            true => pass.map_or(Ok(()), |pass| runs.check(pass)),
            false => Err(Rejection::OtherCluster),
        };
        match (&checked, hello.from.clone().map(from_member)) {
            (Ok(()), Some(caller))
                if caller.id == NodeId(hello.node) && !planted(PlantedBug::AddressNotLearned) =>
            {
                learn_address(hello);
                self.addresses.heard_from(caller, &self.router.catalog.latest());
            }
            // A node that was left over from an earlier cluster has no leader.
            (Err(Rejection::OtherCluster), Some(caller))
                if runs.tag().is_some()
                    && hello.has_leader
                    && hello.called_name == self.router.own().name =>
            {
                self.rival.heard_from(caller.peer);
            }
            _ => {}
        }
        checked.map_err(Refusal::Rejected)
    }

    /// While a peer does not answer, greets the seeds and the peers of peers that are at no known address. If this node and a peer
    /// both have new addresses, neither can call the other. The same holds for new IP addresses that the DNS does not have yet, so
    /// this node also greets `any_node`.
    pub(super) async fn greet_new_addresses(self: Arc<Self>, watch: PeerWatch, any_node: Option<String>) {
        let mut ticks = self.router.ticks(GREET_EVERY);
        let mut turn = 0;
        while ticks.next().await {
            let members = self.router.nodes();
            let others = members.iter().map(|info| info.id).filter(|id| *id != self.router.id);
            let (up, down): (Vec<NodeId>, Vec<NodeId>) =
                others.partition(|id| self.router.presence.is_up(*id));
            if down.is_empty() {
                continue;
            }
            turn += 1;
            let greet = async {
                let mut unknown = self.seeds.clone();
                if !up.is_empty() {
                    let status = self.router.status_of_peer(up[turn % up.len()], GREET_EVERY).await;
                    unknown.extend(status.unwrap_or_default().peer_addresses);
                }
                unknown.retain(|address| members.iter().all(|info| info.peer != *address));
                join_all(unknown.iter().map(|address| timeout(GREET_EVERY, watch.greet(address)))).await;
            };
            let greet_any = async {
                let Some(any_node) = &any_node else { return };
                let called = self.router.peers.ids();
                let missed =
                    members.iter().filter(|info| down.contains(&info.id) && called.contains(&info.id));
                // Chance decides which node gets a greeting.
                let count = (2 * members.len()).min(GREETINGS_OF_ANY_NODE_MAX);
                let wanted: Vec<&NodeInfo> = missed.cycle().skip(turn % members.len()).take(count).collect();
                join_all(
                    wanted
                        .into_iter()
                        .map(|info| timeout(GREET_EVERY, watch.greet_any(any_node, &info.peer))),
                )
                .await;
            };
            self.router.unless_stopped(join(greet, greet_any)).await;
        }
    }
}
