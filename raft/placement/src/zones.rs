//! Zones: nodes that fail together, such as those of one data centre. Chooses nodes so that the loss of a zone stops no Raft
//! group, if that is possible.
//!
//! A group stops when it has no majority of its voters. So no zone may have half of them or more. More voters are not always
//! better: in zones of three, one and one nodes, three voters survive the loss of any zone, and five do not.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of voters of a Raft group.
pub const VOTERS_MAX: usize = 5;

/// A node in its zone. Without a zone it counts as a zone of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located<'z> {
    /// The node's id.
    pub node: u64,
    /// The name of its zone; empty: none.
    pub zone: &'z str,
}

impl<'z> Located<'z> {
    /// Equal for nodes that fail together.
    pub(crate) fn place(&self) -> (&'z str, u64) {
        (self.zone, if self.zone.is_empty() { self.node } else { 0 })
    }
}

/// The number of nodes in each zone.
fn sizes(nodes: &[Located<'_>]) -> Vec<usize> {
    let mut sizes = BTreeMap::new();
    for node in nodes {
        *sizes.entry(node.place()).or_insert(0) += 1;
    }
    sizes.into_values().collect()
}

/// Whether `left` of `voters` nodes are a majority.
fn is_majority(left: usize, voters: usize) -> bool {
    left > voters / 2
}

/// Whether a majority of these voters is left, whichever zone fails.
pub fn survives(voters: &[Located<'_>]) -> bool {
    let fullest = sizes(voters).into_iter().max().unwrap_or(0);
    is_majority(voters.len() - fullest, voters.len())
}

/// Chooses `count` nodes, so that the zone with the most of them has as few as possible. Earlier nodes are preferred. If there
/// are fewer nodes, it chooses all.
pub fn spread<'z>(nodes: &[Located<'z>], count: usize) -> Vec<Located<'z>> {
    let sizes = sizes(nodes);
    let is_enough = |most: &usize| sizes.iter().map(|size| *size.min(most)).sum::<usize>() >= count;
    let most = (1..=nodes.len()).find(is_enough).unwrap_or(nodes.len());
    let mut taken = BTreeMap::new();
    let mut chosen = Vec::with_capacity(count);
    for node in nodes {
        let in_zone = taken.entry(node.place()).or_insert(0);
        if chosen.len() < count && *in_zone < most {
            *in_zone += 1;
            chosen.push(*node);
        }
    }
    chosen
}

/// Chooses the voters of a Raft group: five, three or one, but at most `max`. It is the highest number with which the group
/// survives the loss of any zone. If no number does, it is the highest one. Earlier nodes are preferred.
pub fn choose_voters<'z>(nodes: &[Located<'z>], max: usize) -> Vec<Located<'z>> {
    let max = nodes.len().min(max).min(VOTERS_MAX);
    let counts: Vec<usize> = (1..=max).rev().filter(|count| count % 2 == 1).collect();
    let safe = counts.iter().map(|count| spread(nodes, *count)).find(|chosen| survives(chosen));
    safe.unwrap_or_else(|| spread(nodes, counts.first().copied().unwrap_or(0)))
}

/// The zones whose loss would stop a Raft group that has a majority now. `runs`: whether the node of a voter runs.
pub fn fatal<'z>(voters: &[Located<'z>], runs: impl Fn(u64) -> bool) -> BTreeSet<&'z str> {
    let running: Vec<&Located<'z>> = voters.iter().filter(|voter| runs(voter.node)).collect();
    if !is_majority(running.len(), voters.len()) {
        return BTreeSet::new();
    }
    let stops = |zone: &str| {
        let left = running.iter().filter(|voter| voter.zone != zone).count();
        !is_majority(left, voters.len())
    };
    voters.iter().map(|voter| voter.zone).filter(|zone| !zone.is_empty() && stops(zone)).collect()
}

/// Orders nodes so that neighbours are in different zones, if possible: first one of each zone, then the second ones. Nodes
/// without a zone keep their order.
pub fn alternate(nodes: &mut [Located<'_>]) {
    let mut seen = BTreeMap::new();
    let turns: BTreeMap<u64, usize> = nodes
        .iter()
        .map(|node| {
            let turn = seen.entry(node.place()).or_insert(0);
            *turn += 1;
            (node.node, *turn)
        })
        .collect();
    nodes.sort_by_key(|node| turns.get(&node.node).copied());
}

/// A change of a group's replicas and votes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Replicas that move with their votes: from the first node to the second.
    pub moves: Vec<(u64, u64)>,
    /// Nodes that get a vote.
    pub give: Vec<u64>,
    /// Nodes that lose their vote.
    pub take: Vec<u64>,
}

/// The change after which the loss of no zone stops a group. `None` if no zone does that already, or no change helps.
///
/// `replicas` are the nodes with a replica, and some of them are `voters`. `others` are nodes that can get a replica, the best
/// first.
pub fn change(replicas: &[Located<'_>], voters: &[u64], others: &[Located<'_>]) -> Option<Change> {
    let votes = |node: &Located<'_>| voters.contains(&node.node);
    let current: Vec<Located<'_>> = replicas.iter().copied().filter(votes).collect();
    if fatal(&current, |_| true).is_empty() {
        return None;
    }
    // Voters come first, so that as many as possible stay.
    let mut nodes = replicas.to_vec();
    nodes.sort_by_key(|node| Reverse(votes(node)));
    nodes.extend_from_slice(others);
    let target = choose_voters(&nodes, replicas.len());
    if !survives(&target) {
        return None;
    }
    let has_replica = |id: &u64| replicas.iter().any(|node| node.node == *id);
    let wanted: Vec<u64> = target.iter().map(|node| node.node).collect();
    let free = nodes.iter().map(|node| node.node).filter(|id| has_replica(id) && !wanted.contains(id));
    let moves: Vec<(u64, u64)> = free.zip(wanted.iter().copied().filter(|id| !has_replica(id))).collect();
    let is_moved = |id: &u64| moves.iter().any(|(from, _)| from == id);
    let take = voters.iter().copied().filter(|id| !wanted.contains(id) && !is_moved(id)).collect();
    let give = wanted.iter().copied().filter(|id| has_replica(id) && !voters.contains(id)).collect();
    Some(Change { moves, give, take })
}

/// The next change of a Raft group's voters: a node, and whether it gets a vote or loses it. `None` if they can stay.
///
/// Votes leave a zone whose loss would stop the group, but only while all voters run: if one is down, its whole zone may be,
/// and the other votes are needed. Else nodes get votes until there are as many as [`choose_voters`] wants. A surplus stays:
/// operators may want it. `nodes` have a replica, the best first. Only nodes that run get votes.
///
/// Each change follows from the current voters alone. So nodes with different preferences can take turns, and they come to an
/// end.
pub fn next_vote(nodes: &[Located<'_>], voters: &[u64], runs: impl Fn(u64) -> bool) -> Option<(u64, bool)> {
    let votes = |node: &Located<'_>| voters.contains(&node.node);
    let mut able: Vec<Located<'_>> =
        nodes.iter().copied().filter(|node| votes(node) || runs(node.node)).collect();
    // Voters come first, so that as many as possible stay.
    able.sort_by_key(|node| Reverse(votes(node)));
    if voters.iter().all(|id| runs(*id))
        && let Some(change) = change(&able, voters, &[])
    {
        let taken = || change.take.first().map(|id| (*id, false));
        return change.give.first().map(|id| (*id, true)).or_else(taken);
    }
    let wanted = choose_voters(&able, VOTERS_MAX);
    let next = wanted.iter().find(|node| !votes(node)).filter(|_| voters.len() < wanted.len());
    next.map(|node| (node.node, true))
}

/// The next change of a Raft group's voters after one of them was removed. The arguments and the result are those of
/// [`next_vote`], which chooses the nodes.
///
/// An odd number of voters does not change, unless a zone has too many of them. An even number gets one more. If no node can
/// get a vote, a voter loses it: one that is down, if there is any, whatever its zone. But two voters stay: a single one would
/// have the only copy of new messages.
pub fn next_vote_after_removal(
    nodes: &[Located<'_>],
    voters: &[u64],
    runs: impl Fn(u64) -> bool,
) -> Option<(u64, bool)> {
    let votes = |node: &Located<'_>| voters.contains(&node.node);
    let current: Vec<Located<'_>> = nodes.iter().copied().filter(votes).collect();
    let is_odd = voters.len() % 2 == 1;
    if is_odd && fatal(&current, |_| true).is_empty() {
        return None;
    }
    let next = next_vote(nodes, voters, &runs);
    if next.is_some() || is_odd || voters.len() <= 2 {
        return next;
    }
    let kept = spread(&current, voters.len() - 1);
    let down = voters.iter().find(|id| !runs(**id));
    let surplus = down.or_else(|| voters.iter().find(|id| kept.iter().all(|node| node.node != **id)));
    surplus.map(|id| (*id, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 8] = ["", "a", "b", "c", "d", "e", "f", "g"];

    fn located(zones: &[usize]) -> Vec<Located<'static>> {
        let nodes = zones.iter().enumerate();
        nodes.map(|(at, zone)| Located { node: at as u64 + 1, zone: NAMES[*zone] }).collect()
    }

    fn ids(nodes: &[Located<'_>]) -> Vec<u64> {
        nodes.iter().map(|node| node.node).collect()
    }

    /// All ways to distribute one to seven nodes over zones, with and without nodes that have none. A new zone is always the
    /// next one, because the names do not matter.
    fn layouts() -> Vec<Vec<usize>> {
        let mut all = vec![vec![]];
        let mut from = 0;
        for _ in 0..7 {
            let end = all.len();
            for at in from..end {
                let next = all[at].iter().max().map_or(1, |max| max + 1);
                for zone in 0..=next {
                    let longer = [&all[at][..], &[zone]].concat();
                    all.push(longer);
                }
            }
            from = end;
        }
        all.split_off(1)
    }

    /// All choices of some of these nodes.
    fn subsets(nodes: &[Located<'static>]) -> impl Iterator<Item = Vec<Located<'static>>> {
        (1..1_u32 << nodes.len()).map(move |bits| {
            let chosen = nodes.iter().enumerate().filter(|(at, _)| (bits >> at) & 1 == 1);
            chosen.map(|(_, node)| *node).collect()
        })
    }

    fn fullest(nodes: &[Located<'_>]) -> usize {
        sizes(nodes).into_iter().max().unwrap_or(0)
    }

    #[test]
    fn no_other_choice_of_voters_is_safer() {
        for layout in layouts() {
            let nodes = located(&layout);
            let chosen = choose_voters(&nodes, nodes.len());
            assert!([1, 3, 5].contains(&chosen.len()), "{layout:?}: {chosen:?}");
            let possible = subsets(&nodes).filter(|some| [1, 3, 5].contains(&some.len()));
            let possible: Vec<_> = possible.collect();
            let safe = possible.iter().filter(|some| survives(some)).map(Vec::len).max();
            let most = possible.iter().map(Vec::len).max();
            assert_eq!(survives(&chosen), safe.is_some(), "{layout:?}: {chosen:?}");
            assert_eq!(Some(chosen.len()), safe.or(most), "{layout:?}: {chosen:?}");
            let alike = possible.iter().filter(|some| some.len() == chosen.len());
            assert_eq!(
                alike.map(|some| fullest(some)).min(),
                Some(fullest(&chosen)),
                "{layout:?}: {chosen:?}"
            );
        }
    }

    #[test]
    fn a_change_helps_wherever_a_zone_can_stop_a_group() {
        for layout in layouts().into_iter().filter(|layout| layout.len() <= 6) {
            let nodes = located(&layout);
            // The first nodes have replicas, the others can get some.
            for count in 1..=nodes.len() {
                let (replicas, others) = nodes.split_at(count);
                let possible = survives(&choose_voters(&nodes, count));
                for voters in subsets(replicas) {
                    let is_safe = fatal(&voters, |_| true).is_empty();
                    let Some(change) = change(replicas, &ids(&voters), others) else {
                        assert!(is_safe || !possible, "{layout:?}: {voters:?} of {count} stay");
                        continue;
                    };
                    assert!(!is_safe, "{layout:?}: {voters:?} need not change");
                    let mut after = ids(&voters);
                    after.retain(|id| !change.take.contains(id));
                    for (from, to) in &change.moves {
                        assert!(*from <= count as u64 && *to > count as u64, "{layout:?}: {change:?}");
                        after.retain(|id| id != from);
                        after.push(*to);
                    }
                    after.extend(&change.give);
                    let after: Vec<_> = after.iter().map(|id| nodes[*id as usize - 1]).collect();
                    assert!(survives(&after), "{layout:?}: {voters:?} of {count}: {change:?}");
                }
            }
        }
    }

    #[test]
    fn nodes_that_change_votes_in_turn_come_to_a_safe_end() {
        for layout in layouts().into_iter().filter(|layout| layout.len() <= 5) {
            let nodes = located(&layout);
            let best = choose_voters(&nodes, VOTERS_MAX);
            for first in subsets(&nodes) {
                let mut voters = ids(&first);
                let (mut turn, mut steps, mut content) = (0, 0, 0);
                while content < nodes.len() {
                    // Each node has another preference.
                    let mut preferred = nodes.clone();
                    preferred.rotate_left(turn % nodes.len());
                    turn += 1;
                    let Some((id, votes)) = next_vote(&preferred, &voters, |_| true) else {
                        content += 1;
                        continue;
                    };
                    (content, steps) = (0, steps + 1);
                    assert!(steps < 6, "{layout:?}: {first:?}: votes move to and fro: {voters:?}");
                    assert_ne!(voters.contains(&id), votes, "{layout:?}: {voters:?}: no change for {id}");
                    voters.retain(|voter| *voter != id);
                    voters.extend(votes.then_some(id));
                }
                let last: Vec<_> = nodes.iter().copied().filter(|node| voters.contains(&node.node)).collect();
                assert!(survives(&last) || !survives(&best), "{layout:?}: {first:?} became {voters:?}");
                assert!(last.len() >= best.len(), "{layout:?}: {first:?} became {voters:?}");
                assert!(
                    last.len() % 2 == 1 || first.len() % 2 == 0,
                    "{layout:?}: {first:?} became {voters:?}"
                );
            }
        }
    }

    #[test]
    fn a_removed_voter_leaves_an_odd_number_and_a_majority() {
        for layout in layouts().into_iter().filter(|layout| layout.len() <= 5) {
            let nodes = located(&layout);
            let is_safe_possible = survives(&choose_voters(&nodes, VOTERS_MAX));
            for first in subsets(&nodes) {
                // With 0, all nodes run.
                for down in 0..=nodes.len() as u64 {
                    let runs = |id: u64| id != down;
                    let has_majority = |voters: &[u64]| {
                        is_majority(voters.iter().filter(|id| runs(**id)).count(), voters.len())
                    };
                    let (mut voters, mut steps) = (ids(&first), 0);
                    if !has_majority(&voters) {
                        continue;
                    }
                    while let Some((id, votes)) = next_vote_after_removal(&nodes, &voters, runs) {
                        steps += 1;
                        assert!(steps < 6, "{layout:?}: {first:?}: votes move to and fro: {voters:?}");
                        voters.retain(|voter| *voter != id);
                        voters.extend(votes.then_some(id));
                        assert!(has_majority(&voters), "{layout:?}: {first:?} without {down}: {voters:?}");
                    }
                    let can_vote = nodes.iter().filter(|node| runs(node.node) || first.contains(node));
                    let is_odd = voters.len() % 2 == 1 || (voters.len() == 2 && can_vote.count() == 2);
                    assert!(is_odd, "{layout:?}: {first:?} without {down} became {voters:?}");
                    let last: Vec<_> =
                        nodes.iter().copied().filter(|node| voters.contains(&node.node)).collect();
                    let is_safe = down != 0 || !is_safe_possible || fatal(&last, |_| true).is_empty();
                    assert!(is_safe, "{layout:?}: {first:?} became {voters:?}");
                }
            }
        }
    }

    #[test]
    fn a_removal_changes_no_more_votes_than_needed() {
        let nodes = located(&[0; 7]);
        assert_eq!(next_vote_after_removal(&nodes, &[1, 2], |_| true), Some((3, true)));
        assert_eq!(next_vote_after_removal(&nodes, &[1, 2, 3], |_| true), None);
        assert_eq!(next_vote_after_removal(&nodes[..4], &[1, 2, 3, 4], |_| true), Some((4, false)));
        assert_eq!(next_vote_after_removal(&nodes[..4], &[1, 2, 3, 4], |id| id != 2), Some((2, false)));
        assert_eq!(next_vote_after_removal(&nodes[..2], &[1, 2], |_| true), None);
        // With nodes 1, 2 and 3 as voters, one more failure would stop the group.
        let zones = located(&[0, 0, 1, 1]);
        assert_eq!(next_vote_after_removal(&zones, &[1, 2, 3, 4], |id| id != 1), Some((1, false)));
    }

    #[test]
    fn no_vote_moves_while_a_voter_is_down_and_a_surplus_stays() {
        let nodes = located(&[1, 1, 2, 3]);
        assert_eq!(next_vote(&nodes, &[1, 2, 3], |_| true), Some((4, true)));
        assert_eq!(next_vote(&nodes, &[1, 2, 3, 4], |_| true), Some((2, false)));
        assert_eq!(next_vote(&nodes, &[1, 2, 3], |id| id != 3), None);
        assert_eq!(next_vote(&nodes, &[1, 2, 3], |id| id != 4), None, "a node that is down gets a vote");
        // All four founders vote, and all seven: they have no zones.
        assert_eq!(next_vote(&located(&[0; 4]), &[1, 2, 3, 4], |_| true), None);
        assert_eq!(next_vote(&located(&[0; 7]), &[1, 2, 3, 4, 5, 6, 7], |_| true), None);
        // A fourth vote would not help until the fifth node has all data.
        assert_eq!(next_vote(&located(&[0; 5]), &[1, 2, 3], |id| id != 5), None);
        assert_eq!(next_vote(&located(&[0; 5]), &[1, 2, 3], |_| true), Some((4, true)));
    }

    #[test]
    fn voters_stay_where_they_are_if_that_is_safe() {
        // Three zones of two nodes, and one node more.
        let nodes = located(&[1, 1, 2, 2, 3, 3, 1]);
        assert_eq!(ids(&choose_voters(&nodes, 7)), [1, 2, 3, 4, 5]);
        assert_eq!(change(&nodes, &[1, 3, 4, 6, 7], &[]), None);
        // Three of five votes in one zone: one of them moves.
        let moved = change(&nodes, &[1, 2, 3, 5, 7], &[]).expect("a change");
        assert_eq!(moved, Change { moves: vec![], give: vec![4], take: vec![7] });
    }

    #[test]
    fn fewer_votes_can_be_safer() {
        let nodes = located(&[1, 1, 1, 2, 3]);
        assert_eq!(ids(&choose_voters(&nodes, 5)), [1, 4, 5]);
        assert_eq!(
            ids(&choose_voters(&located(&[1, 1, 1, 2, 2]), 5)).len(),
            5,
            "fewer votes do not help here"
        );
    }

    #[test]
    fn a_node_without_a_zone_fails_alone() {
        let nodes = located(&[0, 0, 0, 1, 1]);
        assert!(survives(&nodes));
        assert!(fatal(&nodes[..1], |_| true).is_empty(), "a node without a zone is reported as a zone");
        assert!(fatal(&nodes, |_| true).is_empty());
        // While node 1 is down, the two nodes of zone a are needed.
        assert_eq!(fatal(&nodes, |id| id != 1), BTreeSet::from(["a"]));
        assert!(fatal(&nodes, |id| id > 3).is_empty(), "there is no majority that the zone could take");
    }

    #[test]
    fn neighbours_are_in_different_zones() {
        let mut nodes = located(&[1, 1, 2, 2, 3, 3]);
        alternate(&mut nodes);
        assert_eq!(ids(&nodes), [1, 3, 5, 2, 4, 6]);
        let mut nodes = located(&[0, 0, 0]);
        alternate(&mut nodes);
        assert_eq!(ids(&nodes), [1, 2, 3]);
    }
}
