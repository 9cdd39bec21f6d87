//! Nodes that come back with an earlier state, while the nodes that know better are silent.

use std::time::Duration;

use machine::catalog::Topic;
use machine::names::{NodeId, RaftGroupId};
use raft::repair::Repair;
use raft::simulation;

use super::health::PATIENCE;
use super::images::Medium;
use super::liveness::AFTER_ELECTION;
use super::{Operator, Played};
use crate::invariants::Held;

impl Operator {
    /// The only seed is removed, and its supervisor starts it again with the same configuration. It must join as a new node.
    pub(super) fn restart_removed_seed(&mut self) -> Played {
        let seed = self.site.seeds()[0];
        if !self.dispensable()?.contains(&seed) {
            return Ok(false);
        }
        let (id, others) = (self.site.machines[seed].id, self.others(&[seed]));
        if self.dice.once_in(2) {
            self.site.stop(seed);
        }
        self.command_through(&others, &format!("remove-node {id}"), async move |node, deadline| {
            Ok(node.cluster().remove_node(id, deadline).await?.done.then_some(()))
        })?;
        self.site.start(seed);
        self.perhaps_disturb();
        self.site.until(PATIENCE, |site| site.machines[seed].id != id)?;
        Ok(true)
    }

    /// A placed broker group is given up while most of its machines are down. Then all machines stop, and boot in any order. The
    /// clients of those machines still have the old routes.
    pub(super) fn boot_after_give_up(&mut self) -> Played {
        let Some((group, holders)) = self.losable_majority()? else { return Ok(false) };
        let old_routes = self.site.ledger.borrow().topics[0].clone();
        holders.iter().for_each(|at| self.site.stop(*at));
        self.give_up(group)?;
        self.wait(0..500)?;
        let mut order = self.shuffled(self.site.in_service());
        order.iter().for_each(|at| self.site.stop(*at));
        if self.dice.once_in(2) {
            order.sort_by_key(|at| !holders.contains(at));
        }
        for at in order {
            self.site.start(at);
            for _ in 0..self.dice.within(1..5) {
                self.wait(300..700)?;
                holders.iter().for_each(|holder| self.send_to_group(*holder, &old_routes, group));
            }
        }
        Ok(true)
    }

    /// A broker group of three voters, and the machines of two of them. Each other Raft group has a majority without these.
    fn losable_majority(&mut self) -> Result<Option<(RaftGroupId, Vec<usize>)>, String> {
        let status = self.status()?;
        let Some(lost) = status.groups.iter().find(|group| group.placed.is_some()) else { return Ok(None) };
        let mut choices = Vec::new();
        for survivor in &lost.voters {
            let down: Vec<NodeId> = lost.voters.iter().copied().filter(|id| id != survivor).collect();
            let keeps_majority =
                |voters: &[NodeId]| 2 * voters.iter().filter(|id| !down.contains(id)).count() > voters.len();
            if status.groups.iter().all(|group| group.group == lost.group || keeps_majority(&group.voters)) {
                choices.push((lost.group, down.iter().filter_map(|id| self.site.machine_of(*id)).collect()));
            }
        }
        Ok(self.one_of(&choices))
    }

    /// Sends one message through a machine, if it runs. The node may refuse.
    fn send_to_group(&mut self, at: usize, topic: &Topic, group: RaftGroupId) {
        let Some(process) = &self.site.machines[at].process else { return };
        let queue = topic.queues.iter().position(|of| *of == group).expect("a queue in each broker group");
        let (sender, ledger, topic) = (process.clone(), self.site.ledger.clone(), topic.clone());
        process.submit(Box::new(move |node| {
            Box::pin(async move { _ = sender.send_new(&node, &ledger, &topic, queue as u32).await })
        }));
    }

    /// Vouches for the directory of a stopped machine.
    pub(super) fn trust(&self, at: usize) -> Held {
        let machine = &self.site.machines[at];
        simulation::note(format_args!("on {}: cluster repair --trust", machine.name));
        let trusted = Repair::begin(&machine.data, machine.id).and_then(|repair| repair.trust());
        trusted.map(drop).map_err(|error| format!("cluster repair refuses an intact node: {error}"))
    }

    /// A directory gets `repair --trust`, and is copied. The copy comes back later, and only a machine that lags runs beside it.
    pub(super) fn return_trusted_copy(&mut self) -> Played {
        let &[copied, lagging, witness] = &self.shuffled(self.site.in_service())[..] else {
            return Ok(false);
        };
        // Then the lagging machine knows no later run than that of the copy.
        if !self.dice.once_in(3) {
            self.site.stop(lagging);
        }
        self.site.stop(copied);
        self.trust(copied)?;
        let copy = self.take_image(copied);
        self.site.start(copied);
        self.await_ready(copied)?;
        self.site.stop(lagging);
        self.expect_service(&[copied, witness], AFTER_ELECTION)?;
        self.site.stop(witness);
        self.put_image(copied, &copy, Medium::Files);
        self.site.start(copied);
        self.site.start(lagging);
        self.site.pass(Duration::from_secs(3))?;
        self.site.start(witness);
        Ok(true)
    }
}
