//! Metrics of delayed messages and transactions.

use std::collections::BTreeMap;
use std::fmt;

use machine::names::TopicId;
use raft::measure::Distribution;
use raft::node::{GroupMetrics, TransactionMetrics};

use super::groups::label;
use super::names::{OTHER, Sum};
use super::page::Page;
use super::scrape::{MILLISECONDS, Scrape};

/// The summed counts of finished transactions.
#[derive(Debug, Default)]
struct Ended(TransactionMetrics);

impl Sum for Ended {
    fn add(&mut self, other: Ended) {
        let (sum, more) = (&mut self.0, other.0);
        sum.committed += more.committed;
        sum.rolled_back += more.rolled_back;
        sum.given_up += more.given_up;
        if sum.commit_ms.counts.is_empty() {
            sum.commit_ms = Distribution { sum: sum.commit_ms.sum, ..more.commit_ms.clone() };
        } else {
            let counts = sum.commit_ms.counts.iter_mut().zip(&more.commit_ms.counts);
            counts.for_each(|(count, more)| *count += more);
        }
        sum.commit_ms.sum += more.commit_ms.sum;
    }
}

pub(super) fn write(page: &mut Page<'_>, scrape: &Scrape) -> fmt::Result {
    timers(page, scrape)?;
    halves(page, scrape)?;
    let groups = &scrape.measures.groups;
    let name = |topic: TopicId| scrape.names.topic(topic);
    let ended = groups.iter().flat_map(|group| &group.transactions);
    let ended = ended.map(|(topic, measures)| (topic.and_then(name), Ended(measures.clone())));
    let mut ended = scrape.bounded(ended, OTHER).rows;
    ended.retain(|_, ended| {
        ended.0 != TransactionMetrics { commit_ms: ended.0.commit_ms.clone(), ..Default::default() }
    });
    let rows = |value: fn(&TransactionMetrics) -> u64| {
        ended.iter().map(move |(topic, ended)| ([("topic", *topic)], value(&ended.0)))
    };
    page.counters(
        "rocketmq_commit_messages",
        "Transactions that were committed while this node led their broker group.",
        rows(|ended| ended.committed),
    )?;
    page.counters(
        "rocketmq_rollback_messages",
        "Transactions that were rolled back while this node led their broker group.",
        rows(|ended| ended.rolled_back),
    )?;
    let given_up = |group: &GroupMetrics| group.transactions.iter().map(|(_, ended)| ended.given_up).sum();
    let brokers = groups.iter().filter(|group| group.broker.is_some());
    page.counters(
        "ledgermq_transactions_expired",
        "Transactions that expired while this node led their broker group. Starts at 0.",
        brokers.map(|group| (label(group), given_up(group))),
    )?;
    page.histograms(
        "rocketmq_finish_message_latency",
        "Time from a half message to its commit, in seconds.",
        MILLISECONDS,
        ended.iter().map(|(topic, ended)| ([("topic", *topic)], &ended.0.commit_ms)),
    )
}

/// Every replica has the timers and the half messages. Only the leader reports them, so that sums over nodes are right. A leader
/// without a quorum may have a successor.
fn led(scrape: &Scrape) -> impl Iterator<Item = &GroupMetrics> {
    scrape.measures.groups.iter().filter(|group| group.leads && group.is_led)
}

fn halves(page: &mut Page<'_>, scrape: &Scrape) -> fmt::Result {
    let halves = led(scrape).filter_map(|group| group.broker.as_ref()).flat_map(|broker| &broker.halves);
    let mut by_topic: BTreeMap<TopicId, u64> = BTreeMap::new();
    halves.for_each(|(topic, count)| *by_topic.entry(*topic).or_default() += count);
    let named = by_topic.into_iter().map(|(topic, count)| (scrape.names.topic(topic), [count]));
    let bounded = scrape.bounded(named, OTHER);
    page.gauges(
        "rocketmq_half_messages",
        "Half messages of open transactions, in broker groups that this node leads.",
        bounded.rows.iter().map(|(topic, [count])| ([("topic", *topic)], *count)),
    )
}

fn timers(page: &mut Page<'_>, scrape: &Scrape) -> fmt::Result {
    let brokers = || led(scrape).filter_map(|group| Some((label(group), group.broker.as_ref()?)));
    page.gauges(
        "ledgermq_timers_waiting",
        "Delayed messages before their due time, in broker groups that this node leads.",
        brokers().map(|(label, broker)| (label, broker.sizes.timers)),
    )?;
    page.gauges(
        "ledgermq_dedup_window_seconds",
        "For how long a repeated send is recognized, in broker groups that this node leads.",
        brokers().flat_map(|([group], broker)| {
            let windows =
                [("official", broker.sizes.dedup.official_ms), ("other", broker.sizes.dedup.other_ms)];
            windows.map(|(ids, ms)| ([group.clone(), ("ids", ids.to_owned())], ms as f64 / MILLISECONDS))
        }),
    )?;
    let groups = || scrape.measures.groups.iter().filter(|group| group.broker.is_some());
    let overdue_ms = |group: &GroupMetrics| group.broker.as_ref().map_or(0, |broker| broker.overdue_ms);
    page.gauges(
        "ledgermq_timer_overdue_seconds",
        "How long the oldest due message has waited for its release. 0 if none is due, or if another node leads.",
        groups().map(|group| (label(group), overdue_ms(group) as f64 / MILLISECONDS)),
    )?;
    page.histograms(
        "ledgermq_timer_lateness_seconds",
        "Time from a message's due time to its release, in log time.",
        MILLISECONDS,
        groups().map(|group| (label(group), &group.timer_lateness_ms)),
    )
}
