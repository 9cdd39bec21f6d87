//! What holds up messages in the broker groups that this node leads: consumers that do not finish them, dead letters,
//! transactions that nothing ends, overdue timers. Part of the walk for lags: see [`crate::reports::lag`].

use std::collections::{BTreeMap, HashMap};

use machine::Unfinished;
use machine::catalog::{Catalog, Topic};
use machine::limits::TIMERS_LISTED_MAX;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::query::{MessagePlace, TimersWanted};
use store::record::RecordHead;
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::waiting::half::HalfRow;

use crate::group::Group;
use crate::limits::{
    DEAD_LETTER_NEW, DEAD_LETTER_ROWS_MAX, HALVES_AT_ONCE, LEASES_AT_ONCE, NEW_DEAD_LETTERS_MAX,
    NEW_DEAD_LETTERS_MIN, QUEUES_AT_ONCE, RECORD_HEAD_BYTES, STUCK_ATTEMPTS, STUCK_LEASE, STUCK_MESSAGES_MAX,
    TIMER_LATE,
};
use crate::routing::Router;

/// A message that a consumer group does not finish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckMessage {
    /// The broker group of its queue.
    pub group: RaftGroupId,
    /// The message, and its last delivery.
    pub message: Unfinished,
    /// Since when a client has had it, in milliseconds since 1970. `None` if no client has it, or if the lease is neither
    /// renewed nor extended: then it ends by itself.
    pub held_since_ms: Option<u64>,
    /// The first fields of its record; empty if the record cannot be read.
    pub head: RecordHead,
}

impl StuckMessage {
    /// Whether it was delivered [`STUCK_ATTEMPTS`] times, or has been with a client or delayed its message group for `long_ms`.
    pub fn is_stuck(&self, now_ms: u64, long_ms: u64) -> bool {
        let since_ms = self.held_since_ms.or(self.message.blocked_ms);
        self.message.attempt >= STUCK_ATTEMPTS
            || since_ms.is_some_and(|since_ms| since_ms.saturating_add(long_ms) <= now_ms)
    }
}

/// Dead letters of a consumer group that are new (see [`DEAD_LETTER_NEW`]) and were not sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewDeadLetters {
    /// Their number. Only the last [`NEW_DEAD_LETTERS_MAX`] of each queue are counted.
    pub messages: u64,
    /// There may be more.
    pub is_cut: bool,
    /// When the first of them became a dead letter, in milliseconds since 1970.
    pub since_ms: u64,
    /// The original topic of the last one.
    pub topic: TopicId,
}

/// The open transactions of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransactions {
    /// Their number.
    pub messages: u64,
    /// The broker group of the oldest one.
    pub group: RaftGroupId,
    /// The half message of the oldest one. The offset has no meaning.
    pub place: MessagePlace,
    /// How often the broker asked a producer to end the oldest one.
    pub checks: u32,
    /// The first fields of its record. Only for the topics with the oldest transactions, else empty.
    pub head: RecordHead,
}

/// Delayed messages of a topic that should have been released [`TIMER_LATE`] ago.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverdueTimers {
    /// Their number, at most [`TIMERS_LISTED_MAX`] for each broker group.
    pub messages: u64,
    /// There may be more.
    pub is_cut: bool,
    /// When the first of them was due, in milliseconds since 1970.
    pub since_ms: u64,
}

/// What holds up messages in the broker groups that a node leads.
#[derive(Clone, Debug, Default)]
pub struct Stuck {
    /// The messages with the most deliveries, and those that a client has had for the longest time. Some of them may
    /// not be stuck: see [`StuckMessage::is_stuck`].
    pub messages: Vec<StuckMessage>,
    /// Number of stuck messages that are not in `messages`.
    pub more_messages: u64,
    /// New dead letters by consumer group.
    pub dead_letters: BTreeMap<ConsumerGroupId, NewDeadLetters>,
    /// Open transactions by topic.
    pub transactions: BTreeMap<TopicId, OpenTransactions>,
    /// Overdue timers by topic.
    pub overdue: BTreeMap<TopicId, OverdueTimers>,
    /// Number of all delayed messages.
    pub timers: u64,
}

/// The messages with the lowest ranks, at most [`STUCK_MESSAGES_MAX`], by rank and place.
#[derive(Debug, Default)]
struct Worst(BTreeMap<(u64, RaftGroupId, ConsumerGroupId, QueueKey, u64), StuckMessage>);

impl Worst {
    fn put(&mut self, rank: u64, found: StuckMessage) {
        let Unfinished { consumer, queue, offset, .. } = found.message;
        let key = (rank, found.group, consumer, queue, offset);
        let is_full = self.0.len() >= STUCK_MESSAGES_MAX;
        if is_full && self.0.last_key_value().is_some_and(|(last, _)| *last < key) {
            return;
        }
        self.0.insert(key, found);
        if is_full {
            self.0.pop_last();
        }
    }
}

/// Collects a [`Stuck`] from one broker group after the other.
#[derive(Debug, Default)]
pub(crate) struct StuckSearch {
    now_ms: u64,
    /// The dead-letter queues of each broker group, with their consumer groups.
    letter_queues: HashMap<RaftGroupId, Vec<(ConsumerGroupId, QueueKey)>>,
    found: Stuck,
    failing: Worst,
    held: Worst,
    /// Number of all stuck messages.
    messages: u64,
    /// Number of dead letters that were scanned.
    letters_read: usize,
}

impl StuckSearch {
    pub(crate) fn new(now_ms: u64, catalog: &Catalog) -> StuckSearch {
        let topics: HashMap<TopicId, &Topic> =
            catalog.topics.values().map(|topic| (topic.id, topic)).collect();
        let mut search = StuckSearch { now_ms, ..StuckSearch::default() };
        for consumer in catalog.consumers.values() {
            let Some(topic) = topics.get(&consumer.dead_letters) else { continue };
            for (number, group) in (0..).zip(&topic.queues) {
                let queue = QueueKey { topic: topic.id, number };
                search.letter_queues.entry(*group).or_default().push((consumer.id, queue));
            }
        }
        search
    }

    /// Scans a limited number of leases after `after`, and passes the stuck messages to `count`. Returns where to
    /// continue.
    pub(crate) fn messages(
        &mut self,
        group: &Group,
        after: Option<(ConsumerGroupId, QueueKey)>,
        mut count: impl FnMut(&StuckMessage),
    ) -> Option<(ConsumerGroupId, QueueKey)> {
        let now_ms = self.now_ms;
        group.replica().broker().unfinished(after, LEASES_AT_ONCE, |message| {
            let held_since_ms = message.leased_ms.filter(|_| message.until_ms > now_ms);
            let head = RecordHead::default();
            let found = StuckMessage { group: group.id, message, held_since_ms, head };
            if found.is_stuck(now_ms, STUCK_LEASE.as_millis() as u64) {
                self.messages += 1;
                count(&found);
            }
            match (message.attempt, held_since_ms.or(message.blocked_ms)) {
                (2.., _) => self.failing.put(u64::from(u16::MAX - message.attempt), found),
                (_, Some(since_ms)) => self.held.put(since_ms, found),
                (_, None) => {}
            }
        })
    }

    /// Adds the dead letters of a broker group.
    pub(crate) fn dead_letters(&mut self, group: &Group) {
        let since_ms = self.now_ms.saturating_sub(DEAD_LETTER_NEW.as_millis() as u64);
        let queues = self.letter_queues.remove(&group.id).unwrap_or_default();
        for some in queues.chunks(QUEUES_AT_ONCE) {
            let mut recent = Vec::new();
            {
                let replica = group.replica();
                let machine = replica.broker();
                let is_recent = |queue| machine.newest_ms(queue).is_some_and(|at_ms| at_ms >= since_ms);
                for (consumer, queue) in some.iter().filter(|(_, queue)| is_recent(*queue)) {
                    recent.push((*consumer, *queue, machine.queue_state(*queue, None).end));
                }
            }
            for (consumer, queue, end) in recent {
                let room = DEAD_LETTER_ROWS_MAX.saturating_sub(self.letters_read) as u64;
                let count = room.clamp(NEW_DEAD_LETTERS_MIN, NEW_DEAD_LETTERS_MAX);
                let from = end.saturating_sub(count);
                let view = group.replica().broker().view(queue, from);
                // A read error is reported elsewhere, by tasks that need the row.
                let rows = view.dead_letters(from, count as usize).unwrap_or_default();
                self.letters_read += rows.len();
                let is_cut = view.first < from
                    && rows.first().is_some_and(|(row, _)| row.dead_lettered_ms >= since_ms);
                for (row, _) in rows {
                    if row.dead_lettered_ms >= since_ms && row.resent.is_none() {
                        self.found.add_dead_letter(consumer, &row);
                    }
                }
                self.found.dead_letters.entry(consumer).and_modify(|letters| letters.is_cut |= is_cut);
            }
        }
    }

    /// Adds the open transactions and the timers of a broker group.
    pub(crate) fn waiting(&mut self, group: &Group) {
        let oldest = oldest_halves(group);
        let replica = group.replica();
        let machine = replica.broker();
        for (topic, half) in oldest {
            let Some(messages) = machine.half_counts().get(&topic).copied() else { continue };
            let entry = &half.message.entry;
            let (stored_ms, position, length) = (half.stored_ms, entry.position, entry.length);
            let open = OpenTransactions {
                messages,
                group: group.id,
                place: MessagePlace { offset: 0, stored_ms, position, length },
                checks: half.checks,
                head: RecordHead::default(),
            };
            self.found.add_transactions(topic, open);
        }
        self.found.timers += machine.timer_count();
        let late_ms = self.now_ms.saturating_sub(TIMER_LATE.as_millis() as u64);
        if machine.next_due_ms().is_none_or(|due_ms| due_ms > late_ms) {
            return;
        }
        let wanted =
            TimersWanted { topic: None, from_ms: 0, from_number: 0, max: TIMERS_LISTED_MAX, key: None };
        let Ok(timers) = machine.timers(wanted) else { return };
        let is_cut = timers.next.is_some_and(|(due_ms, _)| due_ms <= late_ms);
        for timer in timers.places.iter().take_while(|timer| timer.due_ms <= late_ms) {
            let first = OverdueTimers { messages: 0, is_cut, since_ms: timer.due_ms };
            let overdue = self.found.overdue.entry(TopicId(timer.topic)).or_insert(first);
            overdue.messages += 1;
            overdue.is_cut |= is_cut;
            overdue.since_ms = overdue.since_ms.min(timer.due_ms);
        }
    }

    /// Ends the search, and reads which messages were found. May block on the disk.
    pub(crate) fn done(self, router: &Router) -> Stuck {
        let StuckSearch { now_ms, mut found, failing, held, messages, .. } = self;
        found.messages = failing.0.into_values().chain(held.0.into_values()).collect();
        for message in &mut found.messages {
            let Some(group) = router.groups.get(message.group) else { continue };
            let Unfinished { queue, offset, .. } = message.message;
            let place = group.replica().broker().place_of(queue, offset).ok().flatten();
            message.head = place.map(|place| head_of(group, &place)).unwrap_or_default();
        }
        let mut open: Vec<&mut OpenTransactions> = found.transactions.values_mut().collect();
        open.sort_by_key(|open| open.place.stored_ms);
        for open in open.into_iter().take(STUCK_MESSAGES_MAX) {
            let group = router.groups.get(open.group);
            open.head = group.map(|group| head_of(group, &open.place)).unwrap_or_default();
        }
        let long_ms = STUCK_LEASE.as_millis() as u64;
        let listed = found.messages.iter().filter(|message| message.is_stuck(now_ms, long_ms)).count();
        found.more_messages = messages.saturating_sub(listed as u64);
        found
    }
}

/// The first fields of a record. Retention may have deleted or relocated it meanwhile.
fn head_of(group: &Group, place: &MessagePlace) -> RecordHead {
    let read = group.store.log().read_at(place.position, place.length.min(RECORD_HEAD_BYTES));
    read.ok().and_then(|bytes| RecordHead::peek(&bytes)).unwrap_or_default()
}

/// The oldest half message of each topic. The state machine is locked for [`HALVES_AT_ONCE`] at a time.
fn oldest_halves(group: &Group) -> BTreeMap<TopicId, HalfRow> {
    let mut oldest = BTreeMap::new();
    let mut from = Some(0);
    while let Some(number) = from {
        let replica = group.replica();
        let machine = replica.broker();
        let mut halves = machine.half_messages_from(number);
        for half in halves.by_ref().take(HALVES_AT_ONCE) {
            oldest.entry(TopicId(half.message.queue.0)).or_insert(*half);
        }
        let lacks_topics = machine.half_counts().keys().any(|topic| !oldest.contains_key(topic));
        from = halves.next().filter(|_| lacks_topics).map(|half| half.number);
    }
    oldest
}

impl Stuck {
    fn add_dead_letter(&mut self, consumer: ConsumerGroupId, row: &DeadLetterRow) {
        let topic = TopicId(row.from.0);
        let first = NewDeadLetters { messages: 0, is_cut: false, since_ms: row.dead_lettered_ms, topic };
        let letters = self.dead_letters.entry(consumer).or_insert(first);
        letters.messages += 1;
        letters.since_ms = letters.since_ms.min(row.dead_lettered_ms);
        letters.topic = topic;
    }

    fn add_transactions(&mut self, topic: TopicId, open: OpenTransactions) {
        let first = || OpenTransactions { messages: 0, ..open.clone() };
        let known = self.transactions.entry(topic).or_insert_with(first);
        let messages = known.messages + open.messages;
        if open.place.stored_ms < known.place.stored_ms {
            *known = open;
        }
        known.messages = messages;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(offset: u64, attempt: u16, held_since_ms: Option<u64>) -> StuckMessage {
        let message = Unfinished {
            consumer: ConsumerGroupId(1),
            queue: QueueKey { topic: TopicId(1), number: 0 },
            offset,
            attempt,
            client: 7,
            until_ms: 90_000,
            leased_ms: held_since_ms,
            blocked_ms: None,
            behind: 0,
        };
        StuckMessage { group: RaftGroupId(1), message, held_since_ms, head: RecordHead::default() }
    }

    #[test]
    fn a_message_is_stuck_after_many_deliveries_or_a_long_lease() {
        let is_stuck = |attempt, held_since_ms| found(0, attempt, held_since_ms).is_stuck(60_000, 50_000);
        assert!(is_stuck(STUCK_ATTEMPTS, None) && is_stuck(1, Some(10_000)));
        assert!(!is_stuck(STUCK_ATTEMPTS - 1, None) && !is_stuck(1, Some(10_001)));
    }

    #[test]
    fn only_the_worst_messages_are_remembered() {
        let mut worst = Worst::default();
        let many = 3 * STUCK_MESSAGES_MAX as u64;
        // In an order without a pattern: 7 and the number have no common factor.
        (0..many)
            .map(|number| number * 7 % many)
            .for_each(|rank| worst.put(rank, found(rank, 1, Some(rank))));
        let offsets: Vec<u64> = worst.0.values().map(|found| found.message.offset).collect();
        assert_eq!(offsets, (0..STUCK_MESSAGES_MAX as u64).collect::<Vec<_>>());
    }
}
