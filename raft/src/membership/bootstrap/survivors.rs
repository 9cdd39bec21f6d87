//! Keeps seeds that have all lost their data from founding a cluster while other nodes of their old one run.
//!
//! These survivors are in no configuration, so a seed cannot ask them. But they keep calling the addresses of their members,
//! and introduce themselves to a node without an id there ([`crate::peers::pool::PeerWatch`]).

use std::time::Duration;

use futures::future::join_all;
use machine::catalog::NodeInfo;
use tokio::time::Instant;

use super::{Answer, BootstrapDecision, JoiningNode, NO_DATA, introduce};
use crate::node::options::NodeOptions;

/// How long a seed listens before it founds a cluster. A survivor tries to connect every 100 ms, with a timeout of 500 ms.
const LISTEN: Duration = Duration::from_secs(2);
/// How long the only seed waits for its address to lead to it. The DNS of Kubernetes may keep a pod's old address that long.
const OWN_ADDRESS_WITHIN: Duration = Duration::from_secs(30);

/// The search of a seed for survivors.
pub(super) struct Survivors<'a> {
    options: &'a NodeOptions,
    own: &'a NodeInfo,
    newcomer: &'a JoiningNode,
    began: Instant,
    /// Since when a survivor can reach this node.
    reachable: Option<Instant>,
}

impl<'a> Survivors<'a> {
    pub(super) fn new(options: &'a NodeOptions, own: &'a NodeInfo, newcomer: &'a JoiningNode) -> Self {
        Survivors { options, own, newcomer, began: Instant::now(), reachable: None }
    }

    /// The decision that replaces the founding of a cluster, if there is one. All seeds have answered, and none has data.
    pub(super) async fn objection(&mut self) -> Option<BootstrapDecision> {
        let is_alone = self.options.seeds.len() == 1;
        // Several seeds have shown that the addresses work.
        if self.reachable.is_none() && (!is_alone || self.has_waited_for_own_address().await) {
            self.reachable = Some(Instant::now());
        }
        // Read before the callers, so that the last list has all callers of that time.
        let has_listened = self.reachable.is_some_and(|since| since.elapsed() >= LISTEN);
        let callers =
            self.newcomer.callers().into_iter().filter(|caller| !self.options.seeds.contains(caller));
        let asked = callers.map(async |caller| {
            let said = introduce(self.options, self.own, &caller, NO_DATA).await;
            Answer { seed: caller, said }
        });
        let listening =
            || BootstrapDecision::Wait(format!("calls of running nodes to its address {}", self.own.peer));
        decide(is_alone, &join_all(asked).await).or_else(|| (!has_listened).then(listening))
    }

    /// Whether this node's address leads to it, or has not for too long. Behind some routers it never does from the inside.
    async fn has_waited_for_own_address(&self) -> bool {
        let reply = introduce(self.options, self.own, &self.own.peer, NO_DATA).await;
        reply.is_ok_and(|reply| reply.member.incarnation == self.own.incarnation)
            || self.began.elapsed() >= OWN_ADDRESS_WITHIN
    }
}

/// Decides from the answers of the callers. `None`: none of them belongs to a cluster that has started.
fn decide(is_alone: bool, answers: &[Answer]) -> Option<BootstrapDecision> {
    let begun = answers.iter().filter(|answer| answer.said.as_ref().is_ok_and(|said| said.begun));
    let begun: Vec<String> = begun.map(|answer| answer.seed.clone()).collect();
    if is_alone && !begun.is_empty() {
        return Some(BootstrapDecision::Exists(begun));
    }
    // Several seeds do not join. They may be a new cluster with one machine of an old one, and all would follow that machine.
    if !begun.is_empty() {
        return Some(BootstrapDecision::Wait(format!(
            "a decision: a cluster of this name runs at {}, and expects a member at this node's address. To join it, add one \
             of these addresses to cluster.seeds. To found a new one, change cluster.name",
            begun.join(", ")
        )));
    }
    answers.iter().find_map(|answer| {
        let (caller, why) = (&answer.seed, answer.said.as_ref().err()?);
        Some(BootstrapDecision::Wait(format!(
            "{caller} ({why}): it called as a node of a running cluster. Start it, or restart this node to found a new cluster"
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{said, silent};
    use super::*;

    #[test]
    fn only_a_lone_seed_joins_the_cluster_of_a_caller() {
        let answers = [silent("n-2"), said("n-3", 3, true)];
        assert_eq!(decide(true, &answers), Some(BootstrapDecision::Exists(vec!["n-3:8083".into()])));
        let waits = decide(false, &answers);
        assert!(
            matches!(&waits, Some(BootstrapDecision::Wait(what)) if what.contains("runs at n-3:8083")),
            "{waits:?}"
        );
    }

    #[test]
    fn a_caller_that_fell_silent_prevents_a_new_cluster() {
        for is_alone in [true, false] {
            let waits = decide(is_alone, &[said("n-2", 2, false), silent("n-3")]);
            assert!(
                matches!(&waits, Some(BootstrapDecision::Wait(what)) if what.contains("n-3:8083 (refused)")),
                "{waits:?}"
            );
            assert_eq!(decide(is_alone, &[said("n-2", 2, false)]), None);
        }
    }
}
