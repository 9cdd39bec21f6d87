//! Where the queues of a topic are at the source, and which queues of the copy they become.
//!
//! Each broker of RocketMQ counts its own queues. With `n` brokers, in the order of their names, queue `q` of broker `b` becomes queue
//! `q * n + b`. So a topic may get more queues, but no other brokers.

use std::collections::BTreeMap;
use std::ops::Range;

use machine::hash::hash64;

use super::tables::{BrokerData, QueueData, Route};

/// The topic in which the proxies of RocketMQ 5 tell each other about their clients.
const PROXIES: &str = "DefaultHeartBeatSyncerTopic";
/// Bit of a permission.
const READABLE: u32 = 4;

/// The queues of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// Identifies the brokers by their names. Topics of RocketMQ have no number.
    pub id: u32,
    /// The number of queues of the copy.
    pub queues: u32,
    /// The name of the cluster.
    pub cluster: String,
    brokers: Vec<Queues>,
    /// The brokers with queues that consumers cannot read.
    closed: Vec<String>,
}

/// The queues of a topic on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Queues {
    broker: String,
    address: String,
    /// Whether the address is the master's.
    has_master: bool,
    count: u32,
}

impl Layout {
    /// The queues in a route. `None` if no broker lets consumers read the topic.
    pub fn of(route: Route) -> Option<Layout> {
        let cluster = route.broker_datas.first()?.cluster.clone();
        let is_closed = |it: &&QueueData| it.perm & READABLE == 0 || it.write_queue_nums > it.read_queue_nums;
        let closed = route.queue_datas.iter().filter(is_closed).map(|it| it.broker_name.clone()).collect();
        let readable = route.queue_datas.into_iter().filter(|queues| queues.perm & READABLE != 0);
        let mut counts: BTreeMap<String, u32> = readable
            .map(|QueueData { broker_name, read_queue_nums, .. }| (broker_name, read_queue_nums))
            .collect();
        counts.retain(|_, count| *count > 0);
        let mut brokers: Vec<Queues> = Vec::new();
        for BrokerData { broker_name: broker, broker_addrs, .. } in route.broker_datas {
            if let (Some(count), Some((replica, address))) =
                (counts.remove(&broker), broker_addrs.into_iter().next())
            {
                brokers.push(Queues { broker, address, has_master: replica == 0, count });
            }
        }
        brokers.sort_unstable_by(|one, other| one.broker.cmp(&other.broker));
        let longest = brokers.iter().map(|queues| queues.count).max()?;
        let names: Vec<&str> = brokers.iter().map(|queues| queues.broker.as_str()).collect();
        let id = hash64(names.join("\n").as_bytes()) as u32;
        Some(Layout { id, queues: longest.saturating_mul(brokers.len() as u32), cluster, brokers, closed })
    }

    /// The address of the broker with a queue of the copy, and the queue's number there. The flag says whether the route lists
    /// the queue. If not, the broker never had it, or `readQueueNums` was lowered: then the queue keeps its messages.
    pub fn place(&self, queue: u32) -> (&str, u32, bool) {
        let count = self.brokers.len() as u32;
        let (number, broker) = (queue / count, &self.brokers[(queue % count) as usize]);
        (broker.address.as_str(), number, number < broker.count)
    }

    /// Whether the master of the broker with a queue of the copy is there. Another replica may lack its last messages.
    pub fn has_master(&self, queue: u32) -> bool {
        self.brokers[queue as usize % self.brokers.len()].has_master
    }

    /// The addresses of the brokers.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.brokers.iter().map(|queues| queues.address.as_str())
    }

    /// The names of the brokers.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.brokers.iter().map(|queues| queues.broker.as_str())
    }

    /// Why a copy that began with the layout `original` does not get all queues of the topic, if so.
    pub fn uncopied(&self, topic: &str, original: u32) -> Option<String> {
        if self.id != original {
            return Some(self.has_changed(topic));
        }
        let brokers = self.closed.join(", ");
        (!brokers.is_empty()).then(|| format!("topic {topic} has queues on {brokers} that consumers cannot read: check `perm` and `readQueueNums` there"))
    }

    /// Why a copy does not continue whose original had other brokers.
    pub fn has_changed(&self, topic: &str) -> String {
        let brokers: Vec<&str> = self.names().collect();
        format!(
            "topic {topic} is on other brokers of the source than before, now on {}. If one is down, the copy continues when it is \
             back. Otherwise delete the topic here: the mirror then copies it again, from all brokers",
            brokers.join(", ")
        )
    }
}

/// All queues in a route, as the address of each broker and the numbers there. Consumers may be unable to read them: RocketMQ 4
/// can create topics of dead letters that only accept writes.
pub fn all_queues(route: &Route) -> Vec<(&str, Range<u32>)> {
    let of_broker = |queues: &QueueData| {
        let broker = route.broker_datas.iter().find(|it| it.broker_name == queues.broker_name)?;
        let address = broker.broker_addrs.values().next()?;
        Some((address.as_str(), 0..queues.read_queue_nums.max(queues.write_queue_nums)))
    };
    route.queue_datas.iter().filter_map(of_broker).collect()
}

/// Whether the topic belongs to RocketMQ itself: each cluster and each broker has topics with its name.
pub fn is_of_system(route: &Route, topic: &str) -> bool {
    let cluster = topic.strip_suffix("_REPLY_TOPIC").unwrap_or(topic);
    topic == PROXIES || route.broker_datas.iter().any(|it| it.cluster == cluster || it.broker_name == topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(brokers: &[(&str, u32, u32)]) -> Route {
        let broker_datas = brokers.iter().map(|(name, ..)| BrokerData {
            broker_addrs: [(0, format!("{name}:10911")), (1, format!("{name}-slave:10911"))].into(),
            broker_name: (*name).to_owned(),
            cluster: "c".to_owned(),
        });
        let queue_datas = brokers.iter().map(|(name, perm, count)| QueueData {
            broker_name: (*name).to_owned(),
            perm: *perm,
            read_queue_nums: *count,
            write_queue_nums: *count,
        });
        Route { broker_datas: broker_datas.collect(), queue_datas: queue_datas.collect() }
    }

    #[test]
    fn queues_keep_their_number_when_a_topic_gets_more() {
        let before = Layout::of(route(&[("b", 6, 2), ("a", 4, 2), ("closed", 2, 8)])).unwrap();
        let after = Layout::of(route(&[("a", 6, 3), ("b", 6, 2)])).unwrap();
        assert_eq!((before.queues, after.queues, before.id), (4, 6, after.id));
        let places = |layout: &Layout| (0..4).map(|at| format!("{:?}", layout.place(at))).collect::<Vec<_>>();
        assert_eq!(places(&before), places(&after));
        assert_eq!(before.place(3), ("b:10911", 1, true));
        assert_eq!((after.place(4), after.place(5)), (("a:10911", 2, true), ("b:10911", 2, false)));
    }

    #[test]
    fn other_brokers_are_another_layout() {
        let [one, two] = [&[("a", 6, 4)][..], &[("a", 6, 4), ("b", 6, 4)]]
            .map(|brokers| Layout::of(route(brokers)).unwrap());
        assert_ne!(one.id, two.id);
        assert_eq!(Layout::of(route(&[("a", 2, 4)])), None);
        let topics = ["c", "a", "c_REPLY_TOPIC", "orders"];
        assert_eq!(
            topics.map(|topic| is_of_system(&route(&[("a", 1, 4)]), topic)),
            [true, true, true, false]
        );
    }

    #[test]
    fn queues_that_consumers_cannot_read_are_named() {
        let uncopied = |route| Layout::of(route).and_then(|layout| layout.uncopied("orders", layout.id));
        let mut wider = route(&[("a", 6, 4)]);
        wider.queue_datas[0].write_queue_nums = 8;
        assert!(uncopied(wider).is_some_and(|why| why.contains("on a ")));
        assert!(uncopied(route(&[("a", 6, 4), ("b", 2, 4)])).is_some_and(|why| why.contains("on b ")));
        assert_eq!(uncopied(route(&[("a", 6, 4), ("b", 4, 4)])), None);
    }
}
