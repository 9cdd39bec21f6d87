//! Learns the locks that this node has missed while it was down, frozen or cut off: see [`super::locks`].

use std::collections::{BTreeMap, BTreeSet};

use broker::remote::{ProtocolAnswer, ask_protocol};
use futures::future::join_all;
use machine::names::{NodeId, RaftGroupId};
use raft::latest::TakeLatest;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::Handler;
use super::neighbours::{Question, Told};
use crate::limits::{ADDRESSES_LOOK_EVERY, ADDRESSES_LOOK_SOON, LOCK_LEARN_WAIT, NEIGHBOUR_WAIT};

/// For each broker group, the last term in which this node led it, and the nodes whose locks it has learned in that term.
/// It stays locked while nodes are asked, so that requests at the same time share the answers.
pub type Heard = Mutex<BTreeMap<RaftGroupId, (u64, BTreeSet<NodeId>)>>;

fn has_quorum(voters: &[NodeId], heard: &BTreeSet<NodeId>) -> bool {
    voters.iter().filter(|voter| heard.contains(*voter)).count() > voters.len() / 2
}

impl Handler {
    /// Learns the locks of each living node, once in each term. Returns whether this node may grant locks in these broker groups:
    /// it still leads them, and a quorum of their voters has answered. A dead leader is not needed for that.
    pub(super) async fn learn_as_leader(&self, groups: &[RaftGroupId]) -> bool {
        let (node, begun) = (&self.broker.facts, Instant::now());
        let mut all = self.heard.lock().await;
        let mut led = Vec::new();
        for group in groups {
            let Some((term, voters)) = node.leadership(*group) else { return false };
            if all.get(group).is_none_or(|(known, _)| *known != term) {
                all.insert(*group, (term, BTreeSet::from([node.id()])));
            }
            led.push((*group, term, voters));
        }

        let live: Vec<NodeId> = self.broker.live_nodes().iter().map(|live| live.id).collect();
        // The second round is for voters that are slow, or that do not count as living yet after a partition.
        for (asks_voters, wait) in [(false, LOCK_LEARN_WAIT), (true, NEIGHBOUR_WAIT)] {
            let mut unheard: BTreeSet<NodeId> = BTreeSet::new();
            for (group, _, voters) in &led {
                let heard = &all[group].1;
                if !(asks_voters && has_quorum(voters, heard)) {
                    let nodes = if asks_voters { voters } else { &live };
                    unheard.extend(nodes.iter().copied().filter(|id| !heard.contains(id)));
                }
            }
            let asked = unheard
                .into_iter()
                .map(|id| async move { self.learn_from(id, begun + wait).await.then_some(id) });
            let answered: Vec<NodeId> = join_all(asked).await.into_iter().flatten().collect();
            for group in groups {
                all.entry(*group).or_default().1.extend(&answered);
            }
        }
        led.iter().all(|(group, term, voters)| {
            has_quorum(voters, &all[group].1) && node.leadership(*group).is_some_and(|(now, _)| now == *term)
        })
    }

    /// Asks each other node for its locks, once, as soon as it can be reached. Otherwise nodes that restart in turn would lose them.
    pub async fn learn_locks(&self) {
        let broker = &self.broker;
        let mut live = broker.facts.live_nodes();
        let mut asked = BTreeSet::from([broker.facts.id()]);
        loop {
            let nodes: Vec<NodeId> = live.take_latest().iter().map(|node| node.id).collect();
            let mut is_complete = true;
            for node in nodes {
                if asked.contains(&node) {
                    continue;
                }
                if self.learn_from(node, Instant::now() + NEIGHBOUR_WAIT).await {
                    asked.insert(node);
                } else {
                    is_complete = false;
                }
            }
            let pause = if is_complete { ADDRESSES_LOOK_EVERY } else { ADDRESSES_LOOK_SOON };
            match broker.stopping.run_until_cancelled(timeout(pause, live.changed())).await {
                // The node has stopped.
                None | Some(Ok(Err(_))) => return,
                Some(_) => {}
            }
        }
    }

    /// Returns whether the node has answered. One that does not serve this protocol, or does not know the question, has no locks to tell.
    async fn learn_from(&self, node: NodeId, deadline: Instant) -> bool {
        let question = serde_json::to_string(&Question::Locks).expect("the question has no fields");
        let Some(answer) = ask_protocol(&self.broker, node, question, deadline).await else { return false };
        if let ProtocolAnswer::Told(text) = answer
            && let Ok(Told::Locks(given)) = serde_json::from_str(&text)
        {
            self.locks.learn(given, Instant::now());
        }
        true
    }
}
