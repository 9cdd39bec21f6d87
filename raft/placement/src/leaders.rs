//! Plans leadership transfers so that all nodes lead equally many broker groups, with a difference of at most one.
//!
//! Leaderships move along chains. If the node with the fewest leaderships cannot take one from the node with the most, a third
//! node takes one from the busiest and passes one of its own on. Such a chain exists until the distribution is as even as
//! possible, and the shortest chain is used.
//!
//! Then leaderships move to other zones, as long as that makes the zones more even and the nodes not less: a lost zone then
//! interrupts as few broker groups as possible.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::zones::Located;

/// A broker group with a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Led {
    /// The node of the current leader.
    pub from: u64,
    /// The node of the planned leader.
    pub to: u64,
    /// The nodes that can lead it.
    pub candidates: BTreeSet<u64>,
}

impl Led {
    /// A group whose leader stays, until [`balance`] plans another one.
    pub fn new(leader: u64, candidates: BTreeSet<u64>) -> Led {
        Led { from: leader, to: leader, candidates }
    }
}

/// Plans the leaders of all broker groups: changes [`Led::to`] where a leadership should move. `nodes` are all nodes.
pub fn balance(led: &mut [Led], nodes: &[Located<'_>]) {
    leave_unsound(led);
    while shift(led) {}
    while shift_zone(led, nodes) {}
}

/// The planned number of leaderships for each node that can lead any group.
fn loads(led: &[Led]) -> BTreeMap<u64, usize> {
    let mut loads: BTreeMap<u64, usize> =
        led.iter().flat_map(|group| &group.candidates).map(|id| (*id, 0)).collect();
    for group in led {
        // Also count a leader that cannot lead, if there is no other candidate.
        *loads.entry(group.to).or_default() += 1;
    }
    loads
}

/// Moves leaderships away from nodes that should not lead, to the candidate with the fewest leaderships.
fn leave_unsound(led: &mut [Led]) {
    for at in 0..led.len() {
        let group = &led[at];
        if group.candidates.contains(&group.to) {
            continue;
        }
        let loads = loads(led);
        let fewest = group.candidates.iter().copied().min_by_key(|id| loads.get(id));
        led[at].to = fewest.unwrap_or(group.to);
    }
}

/// Makes the loads of two nodes more even. Returns false if there is nothing to improve.
fn shift(led: &mut [Led]) -> bool {
    let loads = loads(led);
    let mut nodes: Vec<(u64, usize)> = loads.iter().map(|(id, load)| (*id, *load)).collect();
    nodes.sort_by_key(|(id, load)| (Reverse(*load), *id));
    for (start, load) in nodes {
        let came_by = reachable(led, start);
        let lighter = came_by.iter().filter(|(id, _)| loads[*id] + 2 <= load);
        let Some((end, _)) = lighter.min_by_key(|(id, step)| (loads[*id], step.length, **id)) else {
            continue;
        };
        move_along(led, &came_by, *end, start);
        return true;
    }
    false
}

/// Makes the loads of two zones more even, without a change of how even the nodes are. Returns false if that is impossible.
fn shift_zone(led: &mut [Led], nodes: &[Located<'_>]) -> bool {
    let zone_of = |id: u64| {
        let node = nodes.iter().copied().find(|node| node.node == id);
        node.unwrap_or(Located { node: id, zone: "" }).place()
    };
    let loads = loads(led);
    let mut zones: BTreeMap<(&str, u64), usize> = BTreeMap::new();
    for (id, load) in &loads {
        *zones.entry(zone_of(*id)).or_default() += load;
    }
    let mut nodes: Vec<u64> = loads.keys().copied().collect();
    nodes.sort_by_key(|id| (Reverse(zones[&zone_of(*id)]), *id));
    for start in nodes {
        let came_by = reachable(led, start);
        let lighter = came_by.iter().filter(|(id, _)| {
            loads[*id] + 1 == loads[&start] && zones[&zone_of(**id)] + 2 <= zones[&zone_of(start)]
        });
        if let Some((end, _)) = lighter.min_by_key(|(id, step)| (zones[&zone_of(**id)], step.length, **id)) {
            move_along(led, &came_by, *end, start);
            return true;
        }
    }
    false
}

/// Does the transfers of the chain that leads from `start` to `end`.
fn move_along(led: &mut [Led], came_by: &BTreeMap<u64, Step>, end: u64, start: u64) {
    let mut at = end;
    while at != start {
        let step = &came_by[&at];
        at = std::mem::replace(&mut led[step.group].to, at);
    }
}

/// The last step of a chain of transfers that ends at a node.
struct Step {
    /// The broker group: its index in the list.
    group: usize,
    /// The length of the chain, in transfers.
    length: usize,
}

/// The nodes that chains of transfers from `start` can reach, each with the shortest chain.
fn reachable(led: &[Led], start: u64) -> BTreeMap<u64, Step> {
    let mut came_by = BTreeMap::new();
    let mut open = VecDeque::from([(start, 0)]);
    while let Some((at, length)) = open.pop_front() {
        for (place, group) in led.iter().enumerate().filter(|(_, group)| group.to == at) {
            for to in group.candidates.iter().filter(|to| **to != start) {
                if !came_by.contains_key(to) {
                    came_by.insert(*to, Step { group: place, length: length + 1 });
                    open.push_back((*to, length + 1));
                }
            }
        }
    }
    came_by
}
