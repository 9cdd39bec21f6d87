//! Compares the settings that must be equal on all nodes, because they delete messages or guard access.

use std::collections::BTreeSet;

use proto::admin::{ClusterStatusResponse, Node};
use wire::localized::LocalizedText;

use crate::cluster::{living, name};
use crate::{Finding, Level};

const CHECK: &str = "settings";
/// Nodes report this setting with their disk, and scripts know its check by a name of its own.
const WHEN_FULL: &str = "disk.when_full";
const WHEN_FULL_CHECK: &str = "when_full";

/// One finding for each setting that a node reports.
pub(crate) fn findings(status: &ClusterStatusResponse, found: &mut Vec<Finding>) {
    found.extend(inherited_deletion(status).or_else(|| compare(status, WHEN_FULL_CHECK, WHEN_FULL)));
    let keys: BTreeSet<&String> = living(status).flat_map(|node| node.settings.keys()).collect();
    found.extend(keys.into_iter().filter_map(|key| compare(status, CHECK, key)));
}

/// `None` if the node's version does not report the setting.
fn value<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    let value = match key {
        WHEN_FULL => &node.disk.as_ref()?.when_full,
        _ => node.settings.get(key)?,
    };
    (!value.is_empty()).then_some(value.as_str())
}

/// An unknown value is no problem: the doctor must be able to succeed in the middle of an upgrade.
fn compare(status: &ClusterStatusResponse, check: &'static str, key: &str) -> Option<Finding> {
    let known: Vec<(&Node, &str)> =
        living(status).filter_map(|node| Some((node, value(node, key)?))).collect();
    let (_, first) = *known.first()?;
    if known.iter().any(|(_, value)| *value != first) {
        let listed: Vec<String> =
            known.iter().map(|(node, value)| format!("{}: {value}", name(node))).collect();
        let what = LocalizedText::new("setting_differs", "the nodes differ in {key}: {listed}");
        let what = what.with("key", key).with("listed", listed.join(", "));
        let advice =
            LocalizedText::new("set_same", "set the same {key} on all nodes, and restart them one by one");
        return Some(Finding::new(Level::Warn, check, "cluster", what, advice.with("key", key)));
    }
    let unknown: Vec<String> = living(status).filter(|node| value(node, key).is_none()).map(name).collect();
    let what = match unknown.is_empty() {
        true => LocalizedText::new("setting_same", "{key} is {choice}"),
        false => LocalizedText::new(
            "setting_unknown",
            "{key} is {choice}, but unknown for the older version on {nodes}",
        )
        .with("nodes", unknown.join(", ")),
    };
    Some(Finding::ok(check, "cluster", what.with("key", key).with("choice", first)))
}

/// A full disk may delete unread messages only if an operator has chosen that.
fn inherited_deletion(status: &ClusterStatusResponse) -> Option<Finding> {
    let mut disks = living(status).filter_map(|node| node.disk.as_ref());
    let is_inherited = disks.any(|disk| disk.when_full == "delete" && !disk.when_full_is_set);
    let what = LocalizedText::new(
        "when_full_inherited",
        "a full disk deletes unread messages: disk.when_full is not set, and the cluster was founded below feature level 9",
    );
    let advice = LocalizedText::new(
        "set_when_full",
        "set disk.when_full on all nodes: `refuse` keeps unread messages and stops producers, `delete` deletes the oldest ones",
    );
    is_inherited.then(|| Finding::new(Level::Warn, WHEN_FULL_CHECK, "cluster", what, advice))
}

#[cfg(test)]
mod tests {
    use proto::admin::Disk;

    use super::*;

    fn finding(nodes: [Node; 2]) -> Option<Finding> {
        let mut found = Vec::new();
        findings(&ClusterStatusResponse { nodes: nodes.into(), ..Default::default() }, &mut found);
        assert!(found.len() <= 1, "{found:?}");
        found.pop()
    }

    fn level(choices: [(&str, bool); 2]) -> Option<Level> {
        let nodes = choices.map(|(choice, when_full_is_set)| {
            let disk = Disk { when_full: choice.to_owned(), when_full_is_set, ..Disk::default() };
            Node { alive: true, disk: Some(disk), ..Node::default() }
        });
        finding(nodes).map(|found| found.level)
    }

    #[test]
    fn deleting_unread_messages_is_a_warning_unless_all_nodes_have_chosen_it() {
        assert_eq!(level([("refuse", false), ("refuse", true)]), Some(Level::Ok));
        assert_eq!(level([("delete", true), ("delete", true)]), Some(Level::Ok));
        assert_eq!(level([("delete", true), ("delete", false)]), Some(Level::Warn));
        assert_eq!(level([("delete", true), ("refuse", false)]), Some(Level::Warn));
        assert_eq!(level([("", false), ("", false)]), None);
    }

    #[test]
    fn a_setting_differs_only_between_nodes_that_report_it() {
        let node = |value: Option<&str>| {
            let setting = value.map(|value| ("access.enabled".to_owned(), value.to_owned()));
            Node { alive: true, settings: setting.into_iter().collect(), ..Node::default() }
        };
        for (other, level, text) in [
            (Some("true"), Level::Ok, "access.enabled is true"),
            (Some("false"), Level::Warn, "the nodes differ in access.enabled"),
            (None, Level::Ok, "unknown for the older version"),
        ] {
            let found = finding([node(Some("true")), node(other)]).unwrap();
            assert!(found.level == level && found.found.to_string().contains(text), "{found:?}");
        }
    }
}
