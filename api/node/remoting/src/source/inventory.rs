//! The inventory of Apache RocketMQ. It keeps retries, dead letters, delayed and half messages in topics of its own. None of them is
//! copied, and RocketMQ counts most of them only for a consumer group or for a whole broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::names::{DEAD_LETTERS, RETRIES};
use machine::catalog::Catalog;
use machine::handover::{Cause, LeftBehind};
use machine::mirrors::{NewMirror, matches};
use machine::settings::RETRY_LEVELS_MS;
use raft::node::{Inventory, OwedQueue, SourceQueue};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::layout::all_queues;
use super::reading::{READER, offset, queue_fields};
use super::tables::{Offsets, Route};
use super::{GET_ALL_CONSUMER_OFFSET, RocketMq, fields, succeeded, table};
use crate::commands::{Code, request};
use crate::limits::{SOURCE_TIMERS_WAIT, SOURCE_TOPICS_AT_ONCE};

/// Asks a broker for its configuration.
const GET_BROKER_CONFIG: i32 = 26;
/// Asks a broker how far it has released the messages of each delay level.
const GET_ALL_DELAY_OFFSET: i32 = 45;
/// Asks a broker of version 5 for the number of timers in each topic.
const GET_TIMER_METRICS: i32 = 61;
/// It has a queue for each delay level.
const DELAYED: &str = "SCHEDULE_TOPIC_XXXX";
/// The topic of half messages, and the consumer group that checks their transactions.
const HALVES: (&str, &str) = ("RMQ_SYS_TRANS_HALF_TOPIC", "CID_RMQ_SYS_TRANS");

/// The next offset of each delay level, from 1.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DelayOffsets {
    offset_table: BTreeMap<u32, u64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TimerMetrics {
    timing_count: BTreeMap<String, TimerCount>,
}

#[derive(Deserialize)]
struct TimerCount {
    count: i64,
}

impl RocketMq {
    /// See [`raft::node::MirrorClient::inventory`].
    ///
    /// # Errors
    /// A sentence for people.
    pub async fn inventory(
        &self,
        link: &NewMirror,
        queues: &[SourceQueue],
        catalog: Arc<Catalog>,
    ) -> Result<Inventory, String> {
        let topics: BTreeSet<String> = queues.iter().map(|queue| queue.topic.clone()).collect();
        // The ends come last: a delayed message that is released meanwhile is in one of both.
        let waiting = self.left_behind(link, &Vec::from_iter(topics)).await;
        let unlisted = self.unlisted(link).await?;
        let (_, mut reads) = self.exact_ends(queues).await?;
        for (queue, read) in queues.iter().zip(&mut reads) {
            if catalog
                .topics
                .get(&queue.topic)
                .is_some_and(|copy| copy.queues.len() < read.topic_queues as usize)
            {
                read.refusal = Some(format!("topic {} has more queues at the source", queue.topic));
            }
        }
        let mut inventory = Inventory::of_ends(queues, reads);
        self.add_kept_from(link, &mut inventory.queues).await?;
        inventory.left_behind.extend(waiting.unwrap_or_else(|why| vec![LeftBehind::unknown("", why)]));
        inventory.left_behind.extend(unlisted);
        Ok(inventory)
    }

    /// RocketMQ keeps messages for up to a day beyond its retention. So a copy needs only those that a consumer group has not
    /// finished, and all of a queue without one.
    async fn add_kept_from(&self, link: &NewMirror, owed: &mut [OwedQueue]) -> Result<(), String> {
        let queues: Vec<SourceQueue> = owed.iter().map(|it| it.queue.clone()).collect();
        let mut unread_from: BTreeMap<(String, u32), u64> = BTreeMap::new();
        for cursor in self.cursors(link, &queues).await? {
            let lowest = unread_from.entry((cursor.topic, cursor.queue)).or_insert(u64::MAX);
            *lowest = cursor.next.min(*lowest);
        }
        let mut brokers: BTreeMap<String, Vec<(&mut OwedQueue, u32)>> = BTreeMap::new();
        for (it, place) in owed.iter_mut().zip(self.exact_places(&queues).await?) {
            let place = place?;
            brokers.entry(place.address).or_default().push((it, place.queue));
        }
        for (broker, there) in brokers {
            let first = |(it, queue): &(&mut OwedQueue, u32)| {
                (request::GET_MIN_OFFSET, queue_fields(&it.queue.topic, *queue))
            };
            let requests = there.iter().map(first).collect();
            for ((it, _), answer) in there.into_iter().zip(self.connections.ask(&broker, requests).await?) {
                let unread = unread_from.get(&(it.queue.topic.clone(), it.queue.queue)).copied();
                it.kept_from = Some(offset(&answer)?.max(unread.unwrap_or(0)));
            }
        }
        Ok(())
    }

    async fn left_behind(&self, link: &NewMirror, topics: &[String]) -> Result<Vec<LeftBehind>, String> {
        let layouts = self.look_up(topics).await?;
        let brokers: BTreeSet<&str> = layouts.iter().flatten().flat_map(|it| it.addresses()).collect();
        let (mut found, mut readers, mut tables) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
        let until = Instant::now() + SOURCE_TIMERS_WAIT;
        for &broker in &brokers {
            let Some(offsets) = self.table_if_served::<Offsets>(broker, GET_ALL_CONSUMER_OFFSET).await?
            else {
                found.extend(self.left_at_ledgermq(broker, topics).await?);
                continue;
            };
            for topic in topics {
                readers.extend(offsets.of_topic(topic).map(|(group, _)| (group.to_owned(), topic.as_str())));
            }
            for mut item in self.waiting(broker, &offsets, topics, until).await? {
                item.text = format!("broker {broker}: {}", item.text);
                found.push(item);
            }
            tables.insert(broker.to_owned(), offsets);
        }
        // A cluster of LedgerMQ has no tables, and answers for all its nodes.
        if !tables.is_empty() {
            let names: BTreeSet<&str> = layouts.iter().flatten().flat_map(|it| it.names()).collect();
            let names = names.into_iter().map(str::to_owned).collect();
            found.push(LeftBehind::new("", "", Cause::ComparedBrokers(names)));
        }
        // The topics of consumer groups, each with its consumer group and with the topic that its messages came from.
        let mut own = BTreeMap::new();
        for (group, topic) in readers.iter().filter(|(group, _)| group != READER) {
            if !matches(&link.groups, group) {
                found.push(LeftBehind::new(topic, group, Cause::Group));
            }
            own.extend([RETRIES, DEAD_LETTERS].map(|prefix| (format!("{prefix}{group}"), (group, ""))));
            // Consumers of version 5 have retries for each topic.
            own.extend(['_', '+'].map(|mark| (format!("{RETRIES}{group}{mark}{topic}"), (group, *topic))));
        }
        let names: Vec<String> = own.keys().cloned().collect();
        for (name, route) in names.iter().zip(self.routes_of(&names).await?) {
            let ((group, topic), mut count) = (own[name], 0);
            for (broker, queue) in own_queues(route.as_ref(), &tables, name) {
                if !tables.contains_key(&broker) {
                    tables.insert(broker.clone(), self.offsets(&broker).await?);
                }
                let next = committed(&tables[&broker], (name, group), queue);
                count += self.unread(&broker, name, &[(queue, next)]).await?;
            }
            let cause = if name.starts_with(RETRIES) {
                Cause::Retries(count)
            } else {
                Cause::RocketMqDeadLetters(count)
            };
            found.push(LeftBehind::new(topic, group, cause));
        }
        // A consumer can send a retry to any broker that has its group's topic. The delayed messages there may belong to other topics.
        for broker in tables.keys().filter(|broker| !brokers.contains(broker.as_str())) {
            let why = match self.in_delay_levels(broker).await {
                Ok(0) => continue,
                Ok(count) => format!("broker {broker} has {count} delayed messages that may be retries"),
                Err(why) => format!("broker {broker} may have retries that are not due: {why}"),
            };
            found.push(LeftBehind::new("", "", Cause::UncheckedTimers(why)));
        }
        found.retain(|item| item.messages != Some(0));
        Ok(found)
    }

    /// Asks a server without the tables of RocketMQ for its own list. Older versions of LedgerMQ have none.
    async fn left_at_ledgermq(&self, broker: &str, topics: &[String]) -> Result<Vec<LeftBehind>, String> {
        let mut found = Vec::new();
        for some in topics.chunks(SOURCE_TOPICS_AT_ONCE) {
            let asked = (request::GET_LEFT_BEHIND, fields([("topic", some.join(","))]));
            let answers = self.connections.ask(broker, vec![asked]).await?;
            for answer in answers.iter().filter(|answer| answer.code != Code::NotSupported as i32) {
                found.extend(table::<Vec<LeftBehind>>(answer)?);
            }
        }
        Ok(found)
    }

    /// The delayed and half messages of a broker. Retries that are not due are delayed messages. `until` is the deadline for reading
    /// its log of timers.
    async fn waiting(
        &self,
        broker: &str,
        offsets: &Offsets,
        topics: &[String],
        until: Instant,
    ) -> Result<Vec<LeftBehind>, String> {
        let halves = self.unread(broker, HALVES.0, &[(0, committed(offsets, HALVES, 0))]).await?;
        let mut open = LeftBehind::new("", "", Cause::Transactions(halves));
        open.text += " (RocketMQ counts ended ones until its next check, for about a minute)";
        let delayed = self.in_delay_levels(broker).await?;
        let mut found = vec![open, LeftBehind::new("", "", Cause::Delayed(delayed))];
        let config = self.ask(broker, GET_BROKER_CONFIG).await?;
        succeeded(&config)?;
        let config = String::from_utf8_lossy(&config.body);
        // They are no topics there, so the name server does not list them.
        if config.contains("enableLmq=true") {
            found.push(LeftBehind::unknown(
                "",
                "it may have light queues, which are not copied: let their consumers finish",
            ));
        }
        // A running broker that is switched to `false` refuses new timers, and still releases the old ones.
        if config.contains("timerWheelEnable=") {
            let timers = match table::<TimerMetrics>(&self.ask(broker, GET_TIMER_METRICS).await?) {
                // A broker that has started with `false` has no count.
                Err(_) if config.contains("timerWheelEnable=false") => TimerMetrics::default(),
                counted => counted?,
            };
            let mut hidden = BTreeMap::new();
            let read = timeout_at(until, Box::pin(self.hidden_timers(broker, &config, topics))).await;
            match read.unwrap_or_else(|_| Err("its log of timers was not read in time".to_owned())) {
                Ok(counts) => hidden = counts,
                Err(why) => found.push(LeftBehind::new("", "", Cause::UncheckedTimers(why))),
            }
            for topic in topics {
                let count = timers.timing_count.get(topic).and_then(|it| u64::try_from(it.count).ok());
                let count = count.max(hidden.get(topic).copied());
                found.extend(count.map(|count| LeftBehind::new(topic, "", Cause::Delayed(count))));
            }
        }
        Ok(found)
    }

    /// The number of messages that wait in the delay levels of a broker, whatever their topics.
    async fn in_delay_levels(&self, broker: &str) -> Result<u64, String> {
        let released = table::<DelayOffsets>(&self.ask(broker, GET_ALL_DELAY_OFFSET).await?)?.offset_table;
        let mut levels: BTreeMap<u32, u64> =
            (0..RETRY_LEVELS_MS.len() as u32).map(|queue| (queue, 0)).collect();
        levels.extend(released.into_iter().map(|(level, next)| (level.saturating_sub(1), next)));
        self.unread(broker, DELAYED, &Vec::from_iter(levels)).await
    }

    /// The number of messages in queues of a broker, each from an offset on.
    async fn unread(&self, broker: &str, topic: &str, queues: &[(u32, u64)]) -> Result<u64, String> {
        let bounds = |(queue, _): &(u32, u64)| {
            [request::GET_MIN_OFFSET, request::GET_MAX_OFFSET].map(|code| (code, queue_fields(topic, *queue)))
        };
        let requests = queues.iter().flat_map(bounds).collect();
        let answers = self.connections.ask(broker, requests).await?;
        answers.as_chunks::<2>().0.iter().zip(queues).try_fold(0u64, |sum, (bounds, (_, next))| {
            Ok(sum.saturating_add(offset(&bounds[1])?.saturating_sub(offset(&bounds[0])?.max(*next))))
        })
    }

    /// `None` from a server that speaks the protocol, but does not have the tables of RocketMQ.
    async fn table_if_served<T: DeserializeOwned>(
        &self,
        broker: &str,
        code: i32,
    ) -> Result<Option<T>, String> {
        let answer = self.ask(broker, code).await?;
        (answer.code != Code::NotSupported as i32).then(|| table(&answer)).transpose()
    }
}

/// The queues of a consumer group's own topic, each as the address of its broker and its number there. A broker creates a topic for
/// retries of version 5 with an offset, but the name server lists that topic only after the broker's next registration.
fn own_queues(
    route: Option<&Route>,
    tables: &BTreeMap<String, Offsets>,
    topic: &str,
) -> BTreeSet<(String, u32)> {
    let mut found = BTreeSet::new();
    for (broker, queues) in route.map(all_queues).unwrap_or_default() {
        found.extend(queues.map(|queue| (broker.to_owned(), queue)));
    }
    for (broker, offsets) in tables {
        for (_, queues) in offsets.of_topic(topic) {
            found.extend(queues.keys().map(|queue| (broker.clone(), *queue)));
        }
    }
    found
}

/// The next offset of a consumer group in a queue; 0 if it has none.
fn committed(offsets: &Offsets, (topic, group): (&str, &str), queue: u32) -> u64 {
    let queues = offsets.of_topic(topic).find(|(name, _)| *name == group);
    queues.and_then(|(_, queues)| u64::try_from(*queues.get(&queue)?).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lenient::read;

    #[test]
    fn retries_count_before_the_name_server_lists_their_topic() {
        let offsets: Offsets =
            read(br#"{"offsetTable":{"orders@billing":{0:1,1:1},"%RETRY%billing_orders@billing":{0:0}}}"#)
                .unwrap();
        let tables = BTreeMap::from([("a:10911".to_owned(), offsets)]);
        let route: Route = read(
            br#"{"brokerDatas":[{"brokerAddrs":{0:"b:10911"},"brokerName":"b"}],
            "queueDatas":[{"brokerName":"b","perm":6,"readQueueNums":1}]}"#,
        )
        .unwrap();
        let [a, b] = ["a:10911", "b:10911"].map(|broker| (broker.to_owned(), 0u32));
        let retries = "%RETRY%billing_orders";
        assert_eq!(own_queues(None, &tables, retries), BTreeSet::from([a.clone()]));
        assert_eq!(own_queues(Some(&route), &tables, retries), BTreeSet::from([a, b]));
        assert!(own_queues(None, &tables, "%DLQ%billing").is_empty());
    }
}
