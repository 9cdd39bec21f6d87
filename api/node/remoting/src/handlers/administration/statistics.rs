//! How many messages topics get and consumer groups receive.
//!
//! The tools ask every broker of a topic's route, and add up the answers. Each node knows the sum of all of them, so it answers
//! with one share of it.

use std::collections::BTreeMap;

use broker::meters::traffic::{HISTORY_INTERVAL_MS, Rates};
use broker::remote;
use proto::admin::admin_server::Admin;
use proto::admin::{HistoryRequest, HistorySample};
use serde_json::{Value, json};

use super::{Call, brokers, fastjson};
use crate::commands::{Code, Refusal, Reply};

/// A sample of the history covers ten seconds.
const SAMPLE_SECONDS: f64 = 10.0;
const SAMPLES_A_MINUTE: usize = 6;

/// The statistics whose key is the cluster's name begin with this.
pub const OF_BROKER: &str = "BROKER_";

/// One of the shares whose sum a tool computes.
#[derive(Clone, Copy, Debug)]
struct Share {
    /// How many there are.
    of: usize,
    /// Which one this is: the first one is 0.
    number: usize,
}

impl Share {
    /// That of this node. The first one belongs to the broker with the cluster's name. Its address is one of the nodes, which cannot
    /// tell the two requests apart, and returns its own share again. So a sum can be too high by one.
    fn own(call: &Call<'_>) -> Share {
        let nodes = brokers::in_routes(call.handler).len();
        let living = call.handler.brokers.living();
        let own = call.broker().facts.id();
        let place = living.iter().position(|(node, _)| *node == own).unwrap_or(0);
        Share { of: nodes + 1, number: if nodes == 0 { 0 } else { place + 1 } }
    }

    /// That of this node, where a tool asks each living node once: it has them from the list of brokers, not from a route.
    fn of_node(call: &Call<'_>) -> Share {
        let living = call.handler.brokers.living();
        let number = living.iter().position(|(node, _)| *node == call.broker().facts.id()).unwrap_or(0);
        Share { of: living.len().max(1), number }
    }

    /// The share of a count. The shares differ by one at most, and have the right sum.
    fn count(self, count: u64) -> u64 {
        (count + self.number as u64) / self.of as u64
    }
}

/// Answers with the messages of the last minute and the last hour. Those of the last day are not known; the tools then show the hour.
pub async fn view(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (kind, key) = (call.text("statsName")?, call.text("statsKey")?);
    let of = async |topic, group, rate: fn(&HistorySample) -> f64| {
        Ok::<Vec<f64>, Refusal>(history(call, topic, group).await?.iter().map(rate).collect())
    };
    let rates = match (kind, key.rsplit_once('@')) {
        ("TOPIC_PUT_NUMS", _) => of(key, "", |it| it.messages_in_per_s).await?,
        ("TOPIC_PUT_SIZE", _) => of(key, "", |it| it.bytes_in_per_s).await?,
        ("GROUP_GET_NUMS", Some((topic, group))) => of(topic, group, |it| it.messages_out_per_s).await?,
        ("GROUP_GET_SIZE", Some((topic, group))) => of(topic, group, |it| it.bytes_out_per_s).await?,
        ("BROKER_PUT_NUMS", _) => of_cluster(call, |it| it.messages_in).await,
        ("BROKER_GET_NUMS", _) => of_cluster(call, |it| it.messages_out).await,
        _ => {
            let why =
                format!("LedgerMQ has no statistics {kind} for {key}: its own metrics have more figures");
            return Err(Refusal::Error(Code::SystemError, why));
        }
    };
    let share = if kind.starts_with(OF_BROKER) { Share::of_node(call) } else { Share::own(call) };
    let body = json!({
        "statsDay": item(&[], share),
        "statsHour": item(&rates, share),
        "statsMinute": item(&rates[rates.len().saturating_sub(SAMPLES_A_MINUTE)..], share),
    });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// A rate of all nodes together, for each ten seconds.
async fn of_cluster(call: &Call<'_>, rate: fn(&Rates) -> f64) -> Vec<f64> {
    let mut sums: BTreeMap<u64, f64> = BTreeMap::new();
    for (_, node) in remote::traffic(call.broker(), 0, call.deadline).await {
        for sample in &node.history {
            *sums.entry(sample.unix_ms / HISTORY_INTERVAL_MS).or_default() += rate(&sample.per_second);
        }
    }
    sums.into_values().collect()
}

async fn history(call: &Call<'_>, topic: &str, group: &str) -> Result<Vec<HistorySample>, Refusal> {
    let asked = HistoryRequest { topic: topic.to_owned(), group: group.to_owned(), since_unix_ms: 0 };
    Ok(call.service().history(call.request(asked)).await?.into_inner().samples)
}

/// The sum of some rates. Rust's sum of no numbers is -0.0, which clients would see.
pub(super) fn sum(rates: &[f64]) -> f64 {
    0.0 + rates.iter().sum::<f64>()
}

/// The statistics of some samples.
fn item(rates: &[f64], share: Share) -> Value {
    let sum = sum(rates);
    let rate = sum / rates.len().max(1) as f64 / share.of as f64;
    json!({ "sum": share.count((sum * SAMPLE_SECONDS).round() as u64), "tps": rate })
}

/// The messages per second that a consumer group received in the last minute: the share of this node.
pub(super) async fn group_rate(call: &Call<'_>, group: &str) -> Result<f64, Refusal> {
    Ok(delivery_rate(call, "", group).await? / Share::own(call).of as f64)
}

/// The same of all nodes together, from one topic or from all.
pub(super) async fn delivery_rate(call: &Call<'_>, topic: &str, group: &str) -> Result<f64, Refusal> {
    let samples = history(call, topic, group).await?;
    let last = &samples[samples.len().saturating_sub(SAMPLES_A_MINUTE)..];
    let rates: Vec<f64> = last.iter().map(|sample| sample.messages_out_per_s).collect();
    Ok(sum(&rates) / last.len().max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_of_all_brokers_have_the_right_sum() {
        for count in [0, 1, 10, 1_001] {
            let shares = (0..4).map(|number| Share { of: 4, number }.count(count));
            assert_eq!(shares.sum::<u64>(), count);
        }
    }

    #[test]
    fn a_sample_covers_ten_seconds() {
        let single = Share { of: 1, number: 0 };
        assert_eq!(fastjson::json(&item(&[0.5, 1.5], single)), r#"{"sum":20,"tps":1.0}"#);
        assert_eq!(fastjson::json(&item(&[], single)), r#"{"sum":0,"tps":0.0}"#);
    }
}
