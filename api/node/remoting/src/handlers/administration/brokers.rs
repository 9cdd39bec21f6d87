//! The brokers of the cluster, and the configuration of a node.
//!
//! All nodes are addresses of one broker with the cluster's name. So the tools list each node once, and send a change to one of them.
//! Routes list the nodes as brokers of their own, too, for producers: see [`crate::names`]. The tools look up their addresses.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Call, Handler, fastjson};
use crate::commands::{Refusal, Reply};

/// Answers with all brokers and their addresses.
pub fn all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let cluster = call.broker().options.cluster.as_str();
    let mut living: Vec<String> =
        call.handler.brokers.living().into_iter().map(|(_, address)| address).collect();
    // All nodes may be behind one address.
    living.dedup();
    let nodes = in_routes(call.handler);
    Ok(Reply::body(fastjson::json(&listed(cluster, &living, &nodes)).into_bytes()))
}

/// The brokers that every route has beside that of the cluster, with their addresses.
pub(super) fn in_routes(handler: &Handler) -> Vec<(String, String)> {
    let broker = &handler.broker;
    let nodes = handler.brokers.by_name(broker);
    let others: Vec<_> = nodes.into_iter().filter(|(name, _)| *name != broker.options.cluster).collect();
    if others.len() > 1 { others } else { Vec::new() }
}

fn listed(cluster: &str, living: &[String], nodes: &[(String, String)]) -> Value {
    let broker = |name: &str, addresses: &[&String]| {
        let addresses = addresses.iter().enumerate().map(|(id, address)| (id.to_string(), *address));
        let addresses: BTreeMap<String, &String> = addresses.collect();
        json!({ "brokerAddrs": addresses, "brokerName": name, "cluster": cluster })
    };
    let all: Vec<&String> = living.iter().collect();
    let whole = (cluster.to_owned(), broker(cluster, &all));
    let single = nodes.iter().map(|(name, address)| (name.clone(), broker(name, &[address])));
    let brokers: BTreeMap<String, Value> = single.chain([whole]).collect();
    json!({ "brokerAddrTable": brokers, "clusterAddrTable": { cluster: [cluster] } })
}

/// Answers with the configuration of this node, as properties. It has those of RocketMQ that have a meaning here.
pub fn configuration(call: &Call<'_>) -> Result<Reply, Refusal> {
    let broker = call.broker();
    let options = &broker.options;
    let kept = broker.facts.retention().keep;
    let properties = [
        ("aclEnable", broker.access.authorizer.is_closed().to_string()),
        ("autoCreateSubscriptionGroup", options.auto_create_groups.to_string()),
        ("autoCreateTopicEnable", options.auto_create_topics.to_string()),
        ("brokerClusterName", options.cluster.clone()),
        ("brokerName", options.cluster.clone()),
        ("defaultTopicQueueNums", options.default_queues.to_string()),
        ("fileReservedTime", (kept.as_secs() / 3_600).to_string()),
        ("flushDiskType", "SYNC_FLUSH".to_owned()),
        ("maxMessageSize", options.limits.body_bytes.to_string()),
    ];
    let lines = properties.map(|(name, value)| format!("{name}={value}\n"));
    Ok(Reply::body(lines.concat().into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_is_an_address_of_the_broker() {
        let living = ["a:1", "b:1"].map(str::to_owned);
        let one = r#"{"brokerAddrTable":{"c":{"brokerAddrs":{"0":"a:1"},"brokerName":"c","cluster":"c"}},"clusterAddrTable":{"c":["c"]}}"#;
        assert_eq!(fastjson::json(&listed("c", &living[..1], &[])), one);
        let nodes =
            [("n1", "a:1"), ("n2", "b:1")].map(|(name, address)| (name.to_owned(), address.to_owned()));
        let two = concat!(
            r#"{"brokerAddrTable":{"c":{"brokerAddrs":{"0":"a:1","1":"b:1"},"brokerName":"c","cluster":"c"},"#,
            r#""n1":{"brokerAddrs":{"0":"a:1"},"brokerName":"n1","cluster":"c"},"#,
            r#""n2":{"brokerAddrs":{"0":"b:1"},"brokerName":"n2","cluster":"c"}},"clusterAddrTable":{"c":["c"]}}"#
        );
        assert_eq!(fastjson::json(&listed("c", &living, &nodes)), two);
    }
}
