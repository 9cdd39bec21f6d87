//! Metrics of consumer groups: lag, readers, stuck messages, leases and dead letters.

use std::fmt;
use std::time::Duration;

use machine::names::{ConsumerGroupId, TopicId};
use raft::measure::tally;
use raft::node::Lag;

use super::names::{OTHER, Sum};
use super::page::Page;
use super::scrape::Scrape;

/// A consumer group counts as a reader for this long after a receive. Consumers without messages repeat it every 20 s.
const READS_WITHIN: Duration = Duration::from_secs(2 * 60);

/// A lag that can be summed. The latency of a sum is that of its oldest message.
#[derive(Clone, Copy, Debug, Default)]
struct Told(Lag);

impl Sum for Told {
    fn add(&mut self, other: Told) {
        let (sum, more) = (&mut self.0, other.0);
        sum.messages += more.messages;
        sum.in_flight += more.in_flight;
        sum.ready += more.ready;
        sum.oldest_ms = sum.oldest_ms.into_iter().chain(more.oldest_ms).min();
        sum.stuck += more.stuck;
        sum.blocked_groups += more.blocked_groups;
    }
}

pub(super) fn write(page: &mut Page<'_>, scrape: &Scrape) -> fmt::Result {
    let report = &scrape.measures.lag;
    let name = |(consumer, topic): (ConsumerGroupId, TopicId)| {
        Some((scrape.names.topic(topic)?, scrape.names.consumer(consumer)?))
    };
    let lags = report.lags.iter().map(|(pair, lag)| (name(*pair), Told(*lag)));
    let others = (report.others != Lag::default()).then_some((None, Told(report.others)));
    let lags = scrape.bounded(lags.chain(others), (OTHER, OTHER));
    let now_ms = raft::clock::now_ms();
    let latency_ms = |lag: &Lag| lag.oldest_ms.map_or(0, |oldest_ms| now_ms.saturating_sub(oldest_ms));
    let mut gauges = |name: &str, help: &str, value: &dyn Fn(&Lag) -> u64| {
        let label = |(topic, group)| [("topic", topic), ("consumer_group", group)];
        page.gauges(name, help, lags.rows.iter().map(|(labels, lag)| (label(*labels), value(&lag.0))))
    };
    gauges(
        "rocketmq_consumer_lag_messages",
        "Messages that the consumer group has not acknowledged.",
        &|lag| lag.messages,
    )?;
    gauges(
        "rocketmq_consumer_lag_latency",
        "Age of the oldest unacknowledged message, in milliseconds.",
        &latency_ms,
    )?;
    gauges(
        "rocketmq_consumer_inflight_messages",
        "Delivered messages that are neither acknowledged nor due for redelivery.",
        &|lag| lag.in_flight,
    )?;
    gauges(
        "rocketmq_consumer_ready_messages",
        "Messages that were never delivered, or are due for redelivery.",
        &|lag| lag.ready,
    )?;
    gauges(
        "ledgermq_consumer_stuck_messages",
        "Messages with four deliveries or more, or that a client has had or whose retry has delayed their message group for 15 minutes.",
        &|lag| lag.stuck,
    )?;
    gauges(
        "ledgermq_consumer_blocked_message_groups",
        "Message groups that wait for a stuck message.",
        &|lag| lag.blocked_groups,
    )?;
    readers(page, scrape)?;
    page.gauge(
        "ledgermq_lag_unchecked_queues",
        "Queues whose oldest unacknowledged message the last scan did not read: the latency may be too low.",
        report.unlooked,
    )?;
    dead_letters(page, scrape)
}

fn readers(page: &mut Page<'_>, scrape: &Scrape) -> fmt::Result {
    let Some(edge) = &scrape.edge else { return Ok(()) };
    let known = edge.readers.as_deref().unwrap_or_default().iter().filter_map(|((consumer, topic), idle)| {
        let name = (scrape.names.topic(*topic)?, scrape.names.consumer(*consumer)?);
        Some((Some(name), [u64::from(*idle < READS_WITHIN)]))
    });
    // With too many readers nobody knows who they are. An alert can tell by this label.
    let unknown = edge.readers.is_none().then_some((None, [1]));
    let readers = scrape.bounded(known.chain(unknown), (OTHER, OTHER));
    let label = |(topic, group)| [("topic", topic), ("consumer_group", group)];
    page.gauges(
        "ledgermq_consumer_readers",
        "Whether a consumer of the group has received from the topic through this node in the last two minutes.",
        readers.rows.iter().map(|(labels, [reads])| (label(*labels), *reads)),
    )
}

fn dead_letters(page: &mut Page<'_>, scrape: &Scrape) -> fmt::Result {
    let name = |key| {
        let (topic, consumer) = tally::pair(key);
        Some((scrape.names.topic(TopicId(topic))?, scrape.names.consumer(ConsumerGroupId(consumer))?))
    };
    let groups = &scrape.measures.groups;
    let all: Vec<_> =
        groups.iter().map(|group| &group.dead_letters).chain([&scrape.measures.letter_copies]).collect();
    let named = all.iter().flat_map(|counted| &counted.names);
    let named = named.map(|(key, counts)| (name(*key), *counts));
    let others = all.iter().map(|counted| (None, counted.others));
    let bounded = scrape.bounded(named.chain(others), (OTHER, OTHER)).without_nothing();
    let label = |(topic, group)| [("topic", topic), ("consumer_group", group)];
    page.counters(
        "rocketmq_send_to_dlq_messages",
        "Messages that became dead letters while this node led their broker group, and copies that it stored as dead letters.",
        bounded.rows.iter().map(|(labels, [count])| (label(*labels), *count)),
    )?;
    let mut sums = scrape.measures.letter_copies_by_group.clone();
    for group in groups.iter().filter(|group| group.broker.is_some()) {
        let named: u64 = group.dead_letters.names.iter().map(|(_, [count])| count).sum();
        *sums.entry(group.group).or_default() += named + group.dead_letters.others[0];
    }
    let sums = sums.into_iter().map(|(group, sum)| ([("group", group.to_string())], sum));
    page.counters("ledgermq_dead_letters", "Dead letters by broker group. Starts at 0.", sums)
}
