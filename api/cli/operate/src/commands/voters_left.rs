//! Reports the voters that `remove-node` and `replace-node` have left.

use std::collections::BTreeSet;

use doctor::cluster_view::{ClusterView, GroupView};
use serde::Serialize;

/// The voters of a Raft group after the removal of a node.
#[derive(Debug, Serialize)]
pub(super) struct GroupVoters {
    group: String,
    voters: Vec<u64>,
    /// Those that had no vote before.
    added: Vec<u64>,
}

pub(super) fn voters_after(before: &ClusterView, after: &ClusterView) -> Vec<GroupVoters> {
    let of = |group: &GroupView| {
        let old = before.groups.iter().find(|old| old.name == group.name);
        let is_new = |id: &u64| old.is_some_and(|old| !old.voters.contains(id));
        let added = group.voters.iter().copied().filter(is_new).collect();
        GroupVoters { group: group.name.clone(), voters: group.voters.clone(), added }
    };
    after.groups.iter().filter(|group| !group.voters.is_empty()).map(of).collect()
}

/// A line for each node that got votes, and one for the Raft groups that tolerate no failure. A node that has just been removed may
/// not know the voters: a last line names those Raft groups.
pub(super) fn votes_text(before: &ClusterView, groups: &[GroupVoters]) -> String {
    let names = |fits: &dyn Fn(&GroupVoters) -> bool| {
        let names = groups.iter().filter(|group| fits(group)).map(|group| group.group.as_str());
        names.collect::<Vec<_>>().join(", ")
    };
    let mut text = String::new();
    let added: BTreeSet<u64> = groups.iter().flat_map(|group| group.added.iter().copied()).collect();
    for node in added {
        let names = names(&|group| group.added.contains(&node));
        text.push_str(&format!("\nnode {node} is now a voter in {names}"));
    }
    let weak = names(&|group| group.voters.len() == 2);
    if !weak.is_empty() {
        text.push_str(&format!(
            "\nonly two voters are left in {weak}: both must run. Add a node, or give another one a vote with `ledgermq \
             cluster add-voter NODE --group GROUP`"
        ));
    }
    let all = before.groups.iter().map(|group| group.name.as_str());
    let unknown: Vec<&str> = all.filter(|name| groups.iter().all(|known| known.group != *name)).collect();
    if !unknown.is_empty() {
        text.push_str(&format!(
            "\nthe remaining voters of {} are unknown: check them with `ledgermq cluster status` at another node",
            unknown.join(", ")
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use proto::admin;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_removal_names_the_new_voters_and_the_groups_at_risk() {
        let view = |groups: &[(&str, &[u64])]| {
            let group = |(name, voters): &(&str, &[u64])| admin::BrokerGroup {
                name: name.to_string(),
                voters: voters.to_vec(),
                ..Default::default()
            };
            let groups = groups.iter().map(group).collect();
            ClusterView::from(admin::ClusterStatusResponse { groups, ..Default::default() })
        };
        let before = view(&[("meta", &[1, 2, 3]), ("g1", &[1, 2, 3]), ("g2", &[1, 2, 3])]);
        let after = view(&[("meta", &[1, 2, 4]), ("g1", &[1, 2, 4]), ("g2", &[1, 2])]);
        let groups = voters_after(&before, &after);
        let text = votes_text(&before, &groups);
        let expected = "\nnode 4 is now a voter in meta, g1\nonly two voters are left in g2: both must run.";
        assert!(text.starts_with(expected), "{text}");
        let value = json!({ "group": "g1", "voters": [1, 2, 4], "added": [4] });
        assert_eq!(serde_json::to_value(&groups[1]).expect("JSON"), value);
        assert!(!text.contains("unknown"), "{text}");
        let text = votes_text(&before, &voters_after(&before, &view(&[("meta", &[1, 2, 3]), ("g1", &[])])));
        assert!(text.starts_with("\nthe remaining voters of g1, g2 are unknown"), "{text}");
    }
}
