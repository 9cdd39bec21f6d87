//! The tables in answers of RocketMQ.

use std::collections::BTreeMap;

use serde::Deserialize;

/// All topics.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicNames {
    /// Their names.
    pub topic_list: Vec<String>,
}

/// The brokers of a topic.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Route {
    /// The brokers.
    pub broker_datas: Vec<BrokerData>,
    /// The queues of each broker.
    pub queue_datas: Vec<QueueData>,
}

/// A broker.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BrokerData {
    /// The addresses of its replicas by number. The lowest one is the master's.
    pub broker_addrs: BTreeMap<u64, String>,
    /// Its name.
    pub broker_name: String,
    /// The name of its cluster.
    pub cluster: String,
}

/// The queues of a topic on a broker.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct QueueData {
    /// The broker's name.
    pub broker_name: String,
    /// Bits: 4 readable, 2 writable.
    pub perm: u32,
    /// The number of queues that consumers read.
    pub read_queue_nums: u32,
    /// The number of queues that producers fill.
    pub write_queue_nums: u32,
}

/// The progress of all consumer groups on a broker.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Offsets {
    /// For each `topic@group`, the next offset in each queue.
    offset_table: BTreeMap<String, BTreeMap<u32, i64>>,
}

impl Offsets {
    /// The consumer groups that have read a topic, with their next offsets by queue.
    pub fn of_topic<'o>(
        &'o self,
        topic: &str,
    ) -> impl Iterator<Item = (&'o str, &'o BTreeMap<u32, i64>)> + use<'o> {
        let start = format!("{topic}@");
        let from = self.offset_table.range(start.clone()..);
        from.map_while(move |(key, offsets)| Some((key.strip_prefix(&start)?, offsets)))
    }
}

/// The settings of all consumer groups on a broker.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Groups {
    /// By name.
    pub subscription_group_table: BTreeMap<String, GroupConfig>,
}

/// The settings of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupConfig {
    /// Whether clients of RocketMQ 5 get the messages in order.
    pub consume_message_orderly: bool,
    /// Attempts before a message becomes a dead letter.
    pub retry_max_times: i64,
    /// The pauses between them: a [`crate::retry_policy::Policy`]. An unknown form must not make the whole table unreadable.
    pub group_retry_policy: serde_json::Value,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::lenient::read;

    #[test]
    fn numbers_are_keys() {
        let body = br#"{"a":{0:"x",12:[1,2,{3:4}]},"text":"{5:\",6:7","n":8}"#;
        let expected = json!({ "a": { "0": "x", "12": [1, 2, { "3": 4 }] }, "text": "{5:\",6:7", "n": 8 });
        assert_eq!(read::<Value>(body).unwrap(), expected);
        assert!(read::<Value>(br#"{"a":"\"#).is_err() && read::<Value>(b"").is_err());
    }

    #[test]
    fn the_progress_is_found_by_topic() {
        let body =
            br#"{"dataVersion":{"counter":3},"offsetTable":{"%RETRY%g@g":{0:1},"orders@billing":{0:5,1:7},
            "orders@audit":{0:9},"orders2@billing":{0:1}}}"#;
        let offsets: Offsets = read(body).unwrap();
        let found: Vec<_> = offsets.of_topic("orders").map(|(group, queues)| (group, queues.len())).collect();
        assert_eq!(found, [("audit", 1), ("billing", 2)]);
        assert_eq!(offsets.of_topic("order").count(), 0);
    }
}
