//! The messages and bytes of topics, over the broker groups that this node leads.
//!
//! The tables have the length of each record, but no sums. So the bytes follow from a sample of the messages. It has all
//! messages of a small topic, and then the sum is exact. It is taken again when the topic has changed by an eighth.

use std::collections::{BTreeMap, HashMap};
use std::sync::Once;

use machine::QueueUsage;
use machine::names::{RaftGroupId, TopicId};

use crate::group::Group;
use crate::limits::{
    LAG_KNOWN_MAX, QUEUES_AT_ONCE, USAGE_BLOCKS_SAMPLED, USAGE_QUEUES_SAMPLED, USAGE_TOPICS_MAX,
};

/// The messages in the queues of a topic, over the broker groups that this node leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicUsage {
    /// Their number.
    pub messages: u64,
    /// The bytes of their records. An estimate, if there are many messages.
    pub bytes: u64,
    /// When the newest one was stored, in milliseconds since 1970.
    pub newest_ms: Option<u64>,
}

/// The samples of the last walk, by broker group and topic.
pub(crate) type SizeSamples = HashMap<(RaftGroupId, TopicId), SizeSample>;

/// Some messages of a topic, and their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SizeSample {
    /// The number of messages in the topic when the sample was taken.
    of: u64,
    messages: u64,
    bytes: u64,
}

impl SizeSample {
    /// Whether the sample can be used for this number of messages.
    fn fits(&self, messages: u64) -> bool {
        self.of.abs_diff(messages) <= self.of / 8
    }

    /// The bytes of this number of messages.
    fn bytes_of(&self, messages: u64) -> u64 {
        let bytes = u128::from(self.bytes) * u128::from(messages) / u128::from(self.messages.max(1));
        u64::try_from(bytes).unwrap_or(u64::MAX)
    }
}

/// The messages of a topic in one broker group.
#[derive(Default)]
struct Content {
    messages: u64,
    newest_ms: Option<u64>,
    /// The first queues with messages.
    queues: Vec<QueueUsage>,
}

impl Content {
    fn add(&mut self, queue: &QueueUsage) {
        self.messages += queue.messages;
        self.newest_ms = self.newest_ms.max(queue.newest_ms);
        if self.queues.len() < USAGE_QUEUES_SAMPLED {
            self.queues.push(*queue);
        }
    }

    /// Reads blocks of the first queues: all of them, or evenly spaced ones. May block on the disk, and unlocks the state
    /// machine between the steps.
    fn sample(&self, group: &Group) -> SizeSample {
        let mut sample = SizeSample { of: self.messages, ..SizeSample::default() };
        for queue in &self.queues {
            let stride = queue.end.saturating_sub(queue.first) / USAGE_BLOCKS_SAMPLED;
            let mut at = queue.first;
            for step in 0..USAGE_BLOCKS_SAMPLED {
                let (from, read) = {
                    let replica = group.replica();
                    let (first, _) = replica.broker().bounds(queue.queue);
                    let from = at.max(queue.first + step * stride).max(first);
                    (from, replica.broker().add_up(queue.queue, from, 1))
                };
                // An error of the tables is reported elsewhere, by tasks that need the rows.
                let Ok((next, bytes, messages)) = read else { break };
                if next <= from {
                    break;
                }
                sample.messages += messages;
                sample.bytes += bytes;
                at = next;
            }
        }
        sample
    }
}

/// Adds the topics of a broker group to the sums, and passes the number of messages in each to `stored`. May block on the disk.
pub(crate) fn add(
    group: &Group,
    known: &SizeSamples,
    found: &mut SizeSamples,
    topics: &mut BTreeMap<TopicId, TopicUsage>,
    stops: impl Fn() -> bool,
    mut stored: impl FnMut(TopicId, u64),
) {
    let mut contents: BTreeMap<TopicId, Content> = BTreeMap::new();
    let mut after = None;
    while !stops() {
        let queues = group.replica().broker().queue_usage(after, QUEUES_AT_ONCE);
        for queue in queues.iter().filter(|queue| queue.first < queue.end) {
            contents.entry(queue.queue.topic).or_default().add(queue);
        }
        after = queues.last().map(|last| last.queue);
        if queues.len() < QUEUES_AT_ONCE {
            break;
        }
        std::thread::yield_now();
    }
    for (topic, content) in contents {
        stored(topic, content.messages);
        if !topics.contains_key(&topic) && topics.len() >= USAGE_TOPICS_MAX {
            static SAID: Once = Once::new();
            SAID.call_once(|| {
                tracing::warn!(
                    limit = USAGE_TOPICS_MAX,
                    "too many topics: the others have no size in reports"
                )
            });
            continue;
        }
        if stops() {
            continue;
        }
        let place = (group.id, topic);
        let sample = known.get(&place).filter(|sample| sample.fits(content.messages)).copied();
        let sample = sample.unwrap_or_else(|| content.sample(group));
        if found.len() < LAG_KNOWN_MAX {
            found.insert(place, sample);
        }
        let usage = topics.entry(topic).or_default();
        usage.messages += content.messages;
        usage.bytes += sample.bytes_of(content.messages);
        usage.newest_ms = usage.newest_ms.max(content.newest_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_of_all_messages_gives_their_bytes_and_a_part_an_estimate() {
        let all = SizeSample { of: 3, messages: 3, bytes: 1_000 };
        assert_eq!(all.bytes_of(3), 1_000);
        let part = SizeSample { of: 1 << 40, messages: 100, bytes: 25_600 };
        assert_eq!(part.bytes_of(1 << 40), 256 << 40);
        assert_eq!(SizeSample::default().bytes_of(5), 0);
    }

    #[test]
    fn a_sample_is_taken_again_when_the_topic_has_changed_by_an_eighth() {
        let sample = SizeSample { of: 800, messages: 100, bytes: 1 };
        assert_eq!([699, 700, 900, 901].map(|messages| sample.fits(messages)), [false, true, true, false]);
        assert!(!SizeSample { of: 3, messages: 3, bytes: 1 }.fits(4), "small topics are read whole");
    }
}
