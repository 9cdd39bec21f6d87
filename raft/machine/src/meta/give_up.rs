//! Gives up a broker group that is lost: its number is retired, and a successor gets its queues, without their messages.
//!
//! One entry does both, so no catalog has a queue without a broker group. The retired group keeps an empty placement: no node
//! should have a replica of it, and none creates one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use store::tables::TableStore;
use store::tables::catalog::CatalogKey;

use crate::catalog::{RetiredGroup, Topic, distinct};
use crate::meta::machine::MetaMachine;
use crate::names::{NodeId, RaftGroupId};
use crate::outcome::Outcome;
use crate::request::Rejection;

/// The broker group that gets the queues of one that is given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Successor {
    /// A new one, with the next free number.
    New {
        /// Its first voters.
        founders: Vec<NodeId>,
        /// The nodes with a replica besides the founders. `None`: all nodes.
        others: Option<Vec<NodeId>>,
    },
    /// One that exists: for a cluster without a free number.
    Existing(RaftGroupId),
}

impl<T: TableStore> MetaMachine<T> {
    /// Gives up a broker group. If it was given up before, nothing changes: this is no error.
    pub(crate) fn give_up_group(
        &mut self,
        group: RaftGroupId,
        successor: Successor,
    ) -> Result<Outcome, Rejection> {
        if self.catalog.retired.contains_key(&group) {
            return Ok(Outcome::Done);
        }
        let mut groups = self.catalog.groups.clone();
        if !groups.contains(&group) {
            return Err(no_such_group(group));
        }
        groups.retain(|other| *other != group);
        let successor = match successor {
            Successor::Existing(heir) if groups.contains(&heir) => heir,
            Successor::Existing(heir) => return Err(no_such_group(heir)),
            Successor::New { founders, others } => {
                let new = self.number_groups(1, founders, others.is_some())?[0];
                let others = others.into_iter().flatten().filter(|id| self.catalog.nodes.contains_key(id));
                if let Some(placement) = self.counters.placements.get_mut(&new) {
                    placement.extend(others);
                }
                groups.push(new);
                new
            }
        };
        let retired = RetiredGroup { successor, at_ms: self.progress.log_time_ms() };
        self.counters.retired.insert(group, retired);
        self.counters.placements.insert(group, BTreeSet::new());
        self.counters.founders.remove(&group);
        self.put(CatalogKey::Groups, &groups);
        let placements = self.counters.placements.clone();
        let catalog = self.change();
        catalog.retired.insert(group, retired);
        catalog.placements = placements;
        catalog.founders.remove(&group);
        catalog.groups = groups;
        let topics = self.catalog.topics.values().filter(|topic| topic.queues.contains(&group));
        for topic in topics.cloned().collect::<Vec<_>>() {
            self.put_topic(with_successor(topic, group, successor));
        }
        Ok(Outcome::Done)
    }
}

/// The topic with the queues of `group` in `successor`. All other queues, message groups and lite topics stay where they are.
fn with_successor(mut topic: Topic, group: RaftGroupId, successor: RaftGroupId) -> Topic {
    let mut lite = topic.lite_groups();
    for holder in topic.queues.iter_mut().chain(&mut lite).filter(|holder| **holder == group) {
        *holder = successor;
    }
    topic.mapping.lite = if lite == distinct(&lite) { Vec::new() } else { lite };
    topic.revision += 1;
    topic
}

fn no_such_group(id: RaftGroupId) -> Rejection {
    Rejection::Invalid(errors::broker_group_missing(id))
}
