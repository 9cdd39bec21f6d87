//! Checks that a full disk deletes unread messages only if an operator has chosen that.

use proto::admin::{ClusterStatusResponse, Disk};
use wire::localized::LocalizedText;

use crate::cluster::living;
use crate::{Finding, Level};

const CHECK: &str = "when_full";

/// Runs the check. `None` if there is no problem, but a node does not report the setting.
pub(crate) fn finding(status: &ClusterStatusResponse) -> Option<Finding> {
    let disks =
        living(status).filter_map(|node| node.disk.as_ref()).filter(|disk| !disk.when_full.is_empty());
    let (deleting, refusing): (Vec<&Disk>, Vec<&Disk>) = disks.partition(|disk| disk.when_full == "delete");
    let problem = if deleting.iter().any(|disk| !disk.when_full_is_set) {
        LocalizedText::new(
            "when_full_inherited",
            "a full disk deletes unread messages: disk.when_full is not set, and the cluster was founded below feature level 9",
        )
    } else if !deleting.is_empty() && !refusing.is_empty() {
        LocalizedText::new(
            "when_full_differs",
            "the nodes differ in disk.when_full: a full disk deletes unread messages on some of them",
        )
    } else if deleting.len() + refusing.len() < living(status).count() {
        return None;
    } else {
        let choice = &deleting.first().or(refusing.first())?.when_full;
        let what = LocalizedText::new("when_full_same", "disk.when_full is {choice}").with("choice", choice);
        return Some(Finding::ok(CHECK, "cluster", what));
    };
    let advice = LocalizedText::new(
        "set_when_full",
        "set disk.when_full on all nodes: `refuse` keeps unread messages and stops producers, `delete` deletes the oldest ones",
    );
    Some(Finding::new(Level::Warn, CHECK, "cluster", problem, advice))
}

#[cfg(test)]
mod tests {
    use proto::admin::Node;

    use super::*;

    fn level(choices: [(&str, bool); 2]) -> Option<Level> {
        let nodes = choices.map(|(choice, when_full_is_set)| {
            let disk = Disk { when_full: choice.to_owned(), when_full_is_set, ..Disk::default() };
            Node { alive: true, disk: Some(disk), ..Node::default() }
        });
        finding(&ClusterStatusResponse { nodes: nodes.into(), ..Default::default() }).map(|found| found.level)
    }

    #[test]
    fn deleting_unread_messages_is_a_warning_unless_all_nodes_have_chosen_it() {
        assert_eq!(level([("refuse", false), ("refuse", true)]), Some(Level::Ok));
        assert_eq!(level([("delete", true), ("delete", true)]), Some(Level::Ok));
        assert_eq!(level([("delete", true), ("delete", false)]), Some(Level::Warn));
        assert_eq!(level([("delete", true), ("refuse", false)]), Some(Level::Warn));
        assert_eq!(level([("", false), ("", false)]), None);
        assert_eq!(level([("refuse", true), ("", false)]), None);
    }
}
