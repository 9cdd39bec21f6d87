//! The brokers of the cluster, the figures of a node and its configuration.
//!
//! All nodes are addresses of one broker with the cluster's name. So the tools list each node once, and send a change to one of them.
//! Routes list the nodes as brokers of their own, too, for producers: see [`crate::names`]. The tools look up their addresses.

use std::collections::BTreeMap;

use admin::limits::DESCRIBED_TOPICS_MAX;
use broker::meters::traffic::Sample;
use machine::query::By;
use raft::node::MessageQuery;
use serde_json::{Value, json};

use super::days::totals;
use super::statistics::sum;
use super::{Call, Handler, fastjson};
use crate::commands::{Refusal, Reply};

/// The release whose protocol this node speaks, as tools number it.
const VERSION: i32 = 479;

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

/// Answers with the figures of this node.
pub async fn figures(call: &Call<'_>) -> Result<Reply, Refusal> {
    let broker = call.broker();
    let [got, delivered] = totals(broker);
    let midnights = call.handler.administration.days.midnights();
    let disk = broker.node.reports().disk();
    let used = disk.total_bytes.saturating_sub(disk.free_bytes) as f64 / disk.total_bytes.max(1) as f64;
    let history = broker.traffic.history(0);
    let rates = |rate: fn(&Sample) -> f64| averages(&history.iter().map(rate).collect::<Vec<_>>());
    let (taken, sent) =
        (rates(|sample| sample.per_second.messages_in), rates(|sample| sample.per_second.messages_out));
    let mut table = BTreeMap::from([
        ("brokerActive", "true".to_owned()),
        ("brokerVersion", VERSION.to_string()),
        ("brokerVersionDesc", format!("LedgerMQ {}", env!("CARGO_PKG_VERSION"))),
        ("commitLogDiskRatio", format!("{used:.4}")),
        ("getFoundTps", sent.clone()),
        ("getTotalTps", sent.clone()),
        // RocketMQ 4 and 5 spell it differently.
        ("getTransferedTps", sent.clone()),
        ("getTransferredTps", sent),
        ("msgGetTotalTodayMorning", midnights.last[1].to_string()),
        ("msgGetTotalTodayNow", delivered.to_string()),
        ("msgGetTotalYesterdayMorning", midnights.before[1].to_string()),
        ("msgPutTotalTodayMorning", midnights.last[0].to_string()),
        ("msgPutTotalTodayNow", got.to_string()),
        ("msgPutTotalYesterdayMorning", midnights.before[0].to_string()),
        ("putTps", taken),
    ]);
    // Requests do not queue for threads, and writes do not lock the page cache.
    for none in [
        "pageCacheLockTimeMills",
        "pullThreadPoolQueueHeadWaitTimeMills",
        "pullThreadPoolQueueSize",
        "sendThreadPoolQueueHeadWaitTimeMills",
        "sendThreadPoolQueueSize",
    ] {
        table.insert(none, "0".to_owned());
    }
    if let Some(oldest_ms) = oldest_ms(call).await {
        table.insert("earliestMessageTimeStamp", oldest_ms.to_string());
    }
    Ok(Reply::body(fastjson::json(&json!({ "table": table })).into_bytes()))
}

/// The averages of the last ten seconds, the last minute and the last ten minutes. A value covers ten seconds.
fn averages(values: &[f64]) -> String {
    let average = |count: usize| {
        let last = &values[values.len().saturating_sub(count)..];
        format!("{:.2}", sum(last) / last.len().max(1) as f64)
    };
    [1, 6, 60].map(average).join(" ")
}

/// When the oldest message on this node was stored.
async fn oldest_ms(call: &Call<'_>) -> Option<u64> {
    let broker = call.broker();
    let mut oldest_ms: Option<u64> = None;
    for topic in broker.node.catalog().topics.values().take(DESCRIBED_TOPICS_MAX) {
        let query = MessageQuery {
            topic: topic.clone(),
            by: By::Time(0, u64::MAX),
            after: None,
            limit: 1,
            from_replica: true,
        };
        // Some broker groups may have no replica here.
        let Ok(page) = broker.node.search().messages(query, call.deadline).await else { continue };
        let first = page.messages.iter().find(|found| found.place.wait.is_none());
        oldest_ms = oldest_ms.into_iter().chain(first.map(|found| found.place.stored_ms)).min();
    }
    oldest_ms
}

/// Answers with the configuration of this node, as properties. It has those of RocketMQ that have a meaning here.
pub fn configuration(call: &Call<'_>) -> Result<Reply, Refusal> {
    let broker = call.broker();
    let options = &broker.options;
    let kept = broker.node.reports().retention().keep;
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

    #[test]
    fn rates_cover_three_periods() {
        let values: Vec<f64> = (1..=60).map(f64::from).collect();
        assert_eq!(averages(&values), "60.00 57.50 30.50");
        assert_eq!(averages(&[4.0]), "4.00 4.00 4.00");
        assert_eq!(averages(&[]), "0.00 0.00 0.00");
    }
}
