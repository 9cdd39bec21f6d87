//! The figures of a node. The exporter for Prometheus drops all of them if one is missing, so those without a meaning here are listed,
//! too.

use std::collections::BTreeMap;

use broker::meters::traffic::Sample;
use raft::clock;
use serde_json::json;
use tokio::time::Instant;

use super::days::totals;
use super::statistics::sum;
use super::{Call, fastjson};
use crate::commands::{Refusal, Reply};

/// The release whose protocol this node speaks, as tools number it.
const VERSION: i32 = 479;

/// Always 0: requests do not queue for threads, writes lock no page cache, and an acknowledged message is in its queue.
const NONE: [&str; 22] = [
    "EndTransactionQueueSize",
    "EndTransactionThreadPoolQueueCapacity",
    "ackThreadPoolQueueCapacity",
    "ackThreadPoolQueueHeadWaitTimeMills",
    "ackThreadPoolQueueSize",
    "dispatchBehindBytes",
    "dispatchMaxBuffer",
    "litePullThreadPoolQueueCapacity",
    "litePullThreadPoolQueueHeadWaitTimeMills",
    "litePullThreadPoolQueueSize",
    "pageCacheLockTimeMills",
    "pullThreadPoolQueueCapacity",
    "pullThreadPoolQueueHeadWaitTimeMills",
    "pullThreadPoolQueueSize",
    "queryThreadPoolQueueCapacity",
    "queryThreadPoolQueueHeadWaitTimeMills",
    "queryThreadPoolQueueSize",
    "remainTransientStoreBufferNumbs",
    "sendThreadPoolQueueCapacity",
    "sendThreadPoolQueueHeadWaitTimeMills",
    "sendThreadPoolQueueSize",
    "startAcceptSendRequestTimeStamp",
];
/// Always -1: a node has several logs, and does not time its reads.
const UNKNOWN: [&str; 3] = ["commitLogMaxOffset", "commitLogMinOffset", "getMessageEntireTimeMax"];

/// The ranges in which tools expect the times of sends, each with its end in milliseconds.
const TIME_RANGES: [(&str, u64); 13] = [
    ("<=0ms", 0),
    ("0~10ms", 10),
    ("10~50ms", 50),
    ("50~100ms", 100),
    ("100~200ms", 200),
    ("200~500ms", 500),
    ("500ms~1s", 1_000),
    ("1~2s", 2_000),
    ("2~3s", 3_000),
    ("3~4s", 4_000),
    ("4~5s", 5_000),
    ("5~10s", 10_000),
    ("10s~", u64::MAX),
];

/// Answers with the figures of this node.
pub async fn of_node(call: &Call<'_>) -> Result<Reply, Refusal> {
    let broker = call.broker();
    let [got, delivered] = totals(broker);
    let midnights = call.handler.administration.days.midnights();
    let disk = broker.facts.disk();
    let used = disk.total_bytes.saturating_sub(disk.free_bytes) as f64 / disk.total_bytes.max(1) as f64;
    let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let history = broker.traffic.history(0);
    let rates = |rate: fn(&Sample) -> f64| averages(&history.iter().map(rate).collect::<Vec<_>>());
    let (taken, sent) =
        (rates(|sample| sample.per_second.messages_in), rates(|sample| sample.per_second.messages_out));
    let mut table = BTreeMap::from([
        ("brokerActive", "true".to_owned()),
        ("brokerVersion", VERSION.to_string()),
        ("brokerVersionDesc", format!("LedgerMQ {}", env!("CARGO_PKG_VERSION"))),
        ("bootTimestamp", call.handler.started_ms.to_string()),
        (
            "commitLogDirCapacity",
            format!("Total : {:.3} GiB, Free : {:.3} GiB.", gib(disk.total_bytes), gib(disk.free_bytes)),
        ),
        ("commitLogDiskRatio", format!("{used:.4}")),
        ("consumeQueueDiskRatio", format!("{used:.4}")),
        // A read of a replica finds every message that exists.
        ("getMissTps", averages(&[])),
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
        // An acknowledged message is on the disks.
        ("remainHowManyDataToFlush", "0 B".to_owned()),
        (
            "runtime",
            format!("[ {} seconds ]", clock::now_ms().saturating_sub(call.handler.started_ms) / 1_000),
        ),
    ]);
    table.extend(of_sends(call));
    table.extend(NONE.map(|name| (name, "0".to_owned())));
    table.extend(UNKNOWN.map(|name| (name, "-1".to_owned())));
    table.insert(
        "earliestMessageTimeStamp",
        oldest_ms(call).await.map_or("-1".to_owned(), |ms| ms.to_string()),
    );
    Ok(Reply::body(fastjson::json(&json!({ "table": table })).into_bytes()))
}

/// The figures of all sends since the start. A time is the upper bound of its range, in milliseconds.
fn of_sends(call: &Call<'_>) -> [(&'static str, String); 7] {
    let (incoming, _, times) = call.broker().counts.read();
    let [messages, bytes] = incoming
        .names
        .iter()
        .fold(incoming.others, |[messages, bytes], (_, more)| [messages + more[0], bytes + more[1]]);
    let time = |share| times.quantile(share).div_ceil(1_000).to_string();
    [
        ("putLatency99", time(0.99)),
        ("putLatency999", time(0.999)),
        ("putMessageAverageSize", format!("{:.2}", bytes as f64 / messages.max(1) as f64)),
        ("putMessageDistributeTime", by_time(times.bounds, &times.counts)),
        ("putMessageEntireTimeMax", time(1.0)),
        ("putMessageSizeTotal", bytes.to_string()),
        ("putMessageTimesTotal", messages.to_string()),
    ]
}

/// The numbers of sends in [`TIME_RANGES`]. Each count has the times up to its bound, in microseconds, and goes to the range of that
/// bound. The last count has no bound.
fn by_time(bounds: &[u64], counts: &[u64]) -> String {
    let mut sums = [0; TIME_RANGES.len()];
    for (at, count) in counts.iter().enumerate() {
        let ms = bounds.get(at).map_or(u64::MAX, |micros| micros.div_ceil(1_000));
        sums[TIME_RANGES.partition_point(|(_, end_ms)| *end_ms < ms)] += count;
    }
    let ranges = TIME_RANGES.iter().zip(sums).map(|((name, _), sum)| format!("[{name}]:{sum} "));
    ranges.collect::<Vec<_>>().concat()
}

/// The averages of the last ten seconds, the last minute and the last ten minutes. A value covers ten seconds.
fn averages(values: &[f64]) -> String {
    let average = |count: usize| {
        let last = &values[values.len().saturating_sub(count)..];
        format!("{:.2}", sum(last) / last.len().max(1) as f64)
    };
    [1, 6, 60].map(average).join(" ")
}

/// When the oldest message on this node was stored. `None` also if the search needs more than half of the time for the answer.
async fn oldest_ms(call: &Call<'_>) -> Option<u64> {
    let broker = call.broker();
    let mut oldest_ms: Option<u64> = None;
    let until = call.deadline - call.deadline.saturating_duration_since(Instant::now()) / 2;
    for topic in broker.facts.catalog().topics.values() {
        if Instant::now() >= until {
            return None;
        }
        oldest_ms = oldest_ms.into_iter().chain(broker.oldest_ms(topic, call.deadline).await).min();
    }
    oldest_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_send_counts_in_the_range_of_its_bound() {
        let text = by_time(&[500, 10_000, 25_000], &[1, 2, 4, 8]);
        assert!(text.starts_with("[<=0ms]:0 [0~10ms]:3 [10~50ms]:4 [50~100ms]:0 "), "{text}");
        assert!(text.ends_with("[10s~]:8 "), "{text}");
    }

    #[test]
    fn rates_cover_three_periods() {
        let values: Vec<f64> = (1..=60).map(f64::from).collect();
        assert_eq!(averages(&values), "60.00 57.50 30.50");
        assert_eq!(averages(&[4.0]), "4.00 4.00 4.00");
        assert_eq!(averages(&[]), "0.00 0.00 0.00");
    }
}
