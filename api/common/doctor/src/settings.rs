//! Compares the settings that must be equal on all nodes, because they delete messages or guard access.

use std::collections::BTreeSet;

use proto::admin::{ClusterStatusResponse, Node};
use wire::localized::LocalizedText;

use crate::cluster::{living, name};
use crate::{Finding, Level};

const CHECK: &str = "settings";

/// Compares each setting that a node reports.
pub(crate) fn findings(status: &ClusterStatusResponse) -> Vec<Finding> {
    let keys: BTreeSet<&String> = living(status).flat_map(|node| node.settings.keys()).collect();
    keys.into_iter().filter_map(|key| compare(status, key)).collect()
}

/// `None` if the known values are equal, but a node does not report its own. That is not known to be in order, and the level
/// `unknown` would fail the doctor in the middle of an upgrade.
fn compare(status: &ClusterStatusResponse, key: &str) -> Option<Finding> {
    let known: Vec<(&Node, &String)> =
        living(status).filter_map(|node| Some((node, node.settings.get(key)?))).collect();
    let (_, first) = *known.first()?;
    if known.iter().any(|(_, value)| *value != first) {
        let listed: Vec<String> =
            known.iter().map(|(node, value)| format!("{}: {value}", name(node))).collect();
        let what = LocalizedText::new("setting_differs", "the nodes differ in {key}: {listed}");
        let what = what.with("key", key).with("listed", listed.join(", "));
        let advice =
            LocalizedText::new("set_same", "set the same {key} on all nodes, and restart them one by one");
        return Some(Finding::new(Level::Warn, CHECK, "cluster", what, advice.with("key", key)));
    }
    let what = LocalizedText::new("setting_same", "{key} is {choice}").with("key", key).with("choice", first);
    (known.len() == living(status).count()).then(|| Finding::ok(CHECK, "cluster", what))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(values: &[Option<&str>]) -> Vec<Level> {
        let node = |value: &Option<&str>| {
            let setting = value.map(|value| ("access.enabled".to_owned(), value.to_owned()));
            Node { alive: true, settings: setting.into_iter().collect(), ..Node::default() }
        };
        let status = ClusterStatusResponse { nodes: values.iter().map(node).collect(), ..Default::default() };
        findings(&status).iter().map(|found| found.level).collect()
    }

    #[test]
    fn a_setting_is_in_order_only_if_all_nodes_report_the_same_value() {
        assert_eq!(levels(&[Some("true"), Some("true")]), [Level::Ok]);
        assert_eq!(levels(&[Some("true"), Some("false"), None]), [Level::Warn]);
        assert!(levels(&[Some("true"), None]).is_empty());
    }
}
