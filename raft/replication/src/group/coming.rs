//! The messages that a leader has accepted for its log, and has not applied yet.
//!
//! A poll need not wait until such a message is applied. Its receive can follow the message into the log at once, mostly in the
//! same frame. Then the consumer has the message after one commit instead of two. The counts are only a guess: the state machine
//! decides about each receive, and one that finds nothing costs only its place in the log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use machine::command::QueuedMessage;
use machine::names::QueueKey;
use machine::request::Filter;

/// The coming messages of a broker group, for the topics with waiting polls. The frames in flight limit their number.
#[derive(Default)]
pub struct Coming {
    /// Counts by queue and hash of the tag; never zero. A mutex, because the packer, apply and the polls run on different tasks.
    counts: Mutex<BTreeMap<(QueueKey, u64), u64>>,
}

/// Messages that count as coming until this is dropped.
pub(crate) struct Announced {
    coming: Arc<Coming>,
    messages: Vec<QueuedMessage>,
}

impl Coming {
    /// The number of coming messages in a queue whose tags a filter accepts.
    pub fn count(&self, queue: QueueKey, filter: &Filter) -> u64 {
        let counts = self.lock();
        let wanted = counts.range((queue, 0)..=(queue, u64::MAX)).filter(|((_, tag), _)| filter.wants(*tag));
        wanted.map(|(_, count)| count).sum()
    }

    /// Counts messages as coming.
    pub(crate) fn announce(self: &Arc<Self>, messages: Vec<QueuedMessage>) -> Announced {
        let mut counts = self.lock();
        for message in &messages {
            *counts.entry((message.queue, message.tag_hash)).or_default() += 1;
        }
        Announced { coming: self.clone(), messages }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(QueueKey, u64), u64>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Announced {
    fn drop(&mut self) {
        let mut counts = self.coming.lock();
        for message in &self.messages {
            let key = (message.queue, message.tag_hash);
            match counts.get_mut(&key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(counts.remove(&key)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::names::TopicId;

    use super::*;

    #[test]
    fn a_message_is_coming_for_the_filters_of_its_tag_until_its_frame_ends() {
        let queue = |number| QueueKey { topic: TopicId(1), number };
        let message = |number, tag_hash| QueuedMessage { queue: queue(number), tag_hash };
        let coming = Arc::<Coming>::default();
        let counts = || [Filter::All, Filter::AnyOf(vec![7])].map(|filter| coming.count(queue(0), &filter));
        let first = coming.announce(vec![message(0, 7), message(0, 8), message(1, 7)]);
        let second = coming.announce(vec![message(0, 7)]);
        assert_eq!(counts(), [3, 2]);
        drop(first);
        assert_eq!(counts(), [1, 1]);
        drop(second);
        assert!(coming.lock().is_empty());
    }
}
