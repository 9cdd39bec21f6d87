//! Counts the timers of Apache RocketMQ that its own count hides. A broker subtracts every recall from the count of a topic, also a
//! recall that cancels nothing, and counts a timer only after it has scheduled the timer. Its log of timers has all timers and recalls.

use std::collections::{BTreeMap, BTreeSet};

use raft::clock;

use super::RocketMq;
use super::reading::{offset, queue_fields};
use crate::commands::request;
use crate::limits::{SOURCE_TIMERS_LATE_MS, SOURCE_TIMERS_MAX, SOURCE_TIMERS_PAGE_BYTES};
use crate::message::{names, properties};

/// The topic in which a broker logs its timers and recalls.
const LOG: &str = "rmq_sys_wheel_timer";
/// The property with the topic of a timer or a recall.
const TOPIC: &str = "REAL_TOPIC";
/// The property of a recall: the message id of the timer, in some versions after the topic and a `+`.
const RECALLS: &str = "TIMER_DEL_UNIQKEY";

/// Whether a broker with this configuration ignores a recall that lacks the topic. The versions with a request for recalls do, unless
/// they have a setting for it.
fn needs_topic(config: &str) -> bool {
    config.contains("allowRecallWhenBrokerNotWriteable=")
        && !config.contains("appendTopicForTimerDeleteKey=false")
}

/// The message id of the timer that a recall cancels. `None`: the broker ignores the recall.
fn recalled<'a>(key: &'a str, topic: &str, needs_topic: bool) -> Option<&'a str> {
    let id = key.strip_prefix(topic).and_then(|rest| rest.strip_prefix('+'));
    id.or((!needs_topic).then_some(key))
}

/// The timers and the recalls of a topic, each as a due time and a message id. A recall cancels only a timer with the same two.
#[derive(Default)]
struct Logged {
    /// A broker logs a long timer again every few days.
    timers: BTreeSet<(u64, String)>,
    recalls: Vec<(u64, String)>,
    /// Whether the broker has subtracted a recall that it ignores.
    has_ignored_recall: bool,
}

impl Logged {
    /// The timers that wait. Only the broker knows which timers it has just released, so due timers count only if a recall has made
    /// the broker's count too low.
    fn waiting(mut self, now_ms: u64) -> u64 {
        let cancelled = self.recalls.iter().filter(|recall| self.timers.remove(*recall)).count();
        let is_count_low = self.has_ignored_recall || cancelled < self.recalls.len();
        self.timers.iter().filter(|(due_ms, _)| is_count_low || *due_ms > now_ms).count() as u64
    }
}

impl RocketMq {
    /// The number of waiting timers of each topic in the log of a broker.
    pub(super) async fn hidden_timers(
        &self,
        broker: &str,
        config: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, u64>, String> {
        let answers =
            self.connections.ask(broker, vec![(request::GET_MAX_OFFSET, queue_fields(LOG, 0))]).await?;
        let end = offset(answers.first().ok_or("it has not answered")?)?;
        let released_ms = clock::now_ms().saturating_sub(SOURCE_TIMERS_LATE_MS);
        let mut logged: BTreeMap<String, Logged> =
            topics.iter().map(|topic| (topic.clone(), Logged::default())).collect();
        let needs_topic = needs_topic(config);
        let mut next = 0;
        while next < end {
            // The first read only shows how long the log is.
            let max_bytes = if next == 0 { 1 } else { SOURCE_TIMERS_PAGE_BYTES };
            let page = self.pull_own(broker, LOG, next..end, max_bytes).await?;
            let Some(last) = page.last() else { break };
            next = last.offset + 1;
            if end.saturating_sub(next) > SOURCE_TIMERS_MAX {
                return Err(format!("its log has more than {SOURCE_TIMERS_MAX} timers"));
            }
            for message in &page {
                let text = message.properties();
                let topic = properties::get(&text, TOPIC).unwrap_or_default();
                let Some(of_topic) = logged.get_mut(topic) else { continue };
                let due_ms = properties::get(&text, names::WAS_DUE_MS).and_then(|ms| ms.parse::<u64>().ok());
                let due_ms = due_ms.ok_or("a timer has no due time")?;
                if due_ms < released_ms {
                    continue;
                }
                if let Some(key) = properties::get(&text, RECALLS) {
                    match recalled(key, topic, needs_topic) {
                        Some(id) => of_topic.recalls.push((due_ms, id.to_owned())),
                        None => of_topic.has_ignored_recall = true,
                    }
                } else {
                    let id = properties::get(&text, names::UNIQUE_KEY);
                    of_topic
                        .timers
                        .insert((due_ms, id.map_or_else(|| message.offset.to_string(), str::to_owned)));
                }
            }
        }
        let now_ms = clock::now_ms();
        Ok(logged.into_iter().map(|(topic, logged)| (topic, logged.waiting(now_ms))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recall_that_cancels_nothing_hides_no_timer() {
        let waiting = |recalls: &[(u64, &str)]| {
            let timers = BTreeSet::from([(9, "a".to_owned()), (9, "b".to_owned())]);
            let recalls = recalls.iter().map(|(ms, id)| (*ms, (*id).to_owned())).collect();
            Logged { timers, recalls, has_ignored_recall: false }.waiting(9)
        };
        assert_eq!(waiting(&[(9, "b"), (9, "b")]), 1, "a repeated recall");
        assert_eq!(waiting(&[(8, "a"), (9, "c")]), 2, "recalls of other timers");
        assert_eq!(waiting(&[(9, "a"), (9, "b"), (9, "b")]), 0);
        assert_eq!(waiting(&[(9, "a")]), 0, "the broker's own count is right");
    }

    #[test]
    fn a_timer_that_is_not_due_counts_without_a_recall() {
        let timers = BTreeSet::from([(8, "a".to_owned()), (9, "b".to_owned())]);
        assert_eq!(Logged { timers, ..Logged::default() }.waiting(8), 1);
    }

    #[test]
    fn a_recall_without_the_topic_cancels_only_where_the_broker_accepts_it() {
        let recalls = "allowRecallWhenBrokerNotWriteable=true\n";
        for (config, expected) in [
            ("timerWheelEnable=true".to_owned(), Some("a")),
            (recalls.to_owned(), None),
            (format!("{recalls}appendTopicForTimerDeleteKey=true"), None),
            (format!("{recalls}appendTopicForTimerDeleteKey=false"), Some("a")),
        ] {
            assert_eq!(recalled("a", "orders", needs_topic(&config)), expected, "{config}");
            assert_eq!(recalled("orders+a", "orders", needs_topic(&config)), Some("a"), "{config}");
        }
    }
}
