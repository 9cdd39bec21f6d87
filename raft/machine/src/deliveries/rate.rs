//! The delivery rate of a consumer group in this broker group.
//!
//! Each delivery uses up one interval of log time, and only time that has passed can be used. The used time is in a row, so a new
//! leader continues where the old one was.

use std::collections::BTreeMap;

use store::tables::consumers::rate::RateRow;
use store::tables::{Batch, RowKind, TableStore};

use crate::broker::each_row;
use crate::limits::{RATE_BURST_MS, RATE_HOLD_MS};
use crate::names::ConsumerGroupId;
use crate::outcome::Outcome;
use crate::{Machine, MachineFailure};

const NS_PER_MS: u64 = 1_000_000;

/// The rows of [`RateRow`].
pub(crate) struct Rates {
    used_until_ns: BTreeMap<ConsumerGroupId, u64>,
    /// See [`Machine::is_at_rate`]. In memory only: no command reads it.
    held_until_ms: BTreeMap<ConsumerGroupId, u64>,
}

impl Rates {
    pub(crate) fn open(tables: &impl TableStore) -> Result<Rates, MachineFailure> {
        let mut used_until_ns = BTreeMap::new();
        each_row(tables, RowKind::Rate, |key, value| {
            let row = RateRow::read(key, value)?;
            used_until_ns.insert(ConsumerGroupId(row.consumer), row.used_until_ns);
            Some(())
        })?;
        Ok(Rates { used_until_ns, held_until_ms: BTreeMap::new() })
    }

    /// Deletes the row of a deleted consumer group.
    pub(crate) fn forget(&mut self, consumer: ConsumerGroupId, batch: &mut Batch) {
        self.held_until_ms.remove(&consumer);
        if self.used_until_ns.remove(&consumer).is_some() {
            RateRow::delete(consumer.0, batch);
        }
    }
}

impl<T: TableStore> Machine<T> {
    /// The number of deliveries that a rate allows at `now_ms`. An interval of 0 allows all.
    pub fn room_in_rate(&self, consumer: ConsumerGroupId, interval_ns: u64, now_ms: u64) -> u64 {
        if interval_ns == 0 {
            return u64::MAX;
        }
        let (from_ns, now_ns) = self.unused_ns(consumer, interval_ns, now_ms);
        (now_ns - from_ns) / interval_ns
    }

    /// The log time at which a rate allows the next delivery. `None` if it allows one at `now_ms`.
    pub fn next_in_rate_ms(&self, consumer: ConsumerGroupId, interval_ns: u64, now_ms: u64) -> Option<u64> {
        let next_ns = || self.unused_ns(consumer, interval_ns, now_ms).0.saturating_add(interval_ns);
        (self.room_in_rate(consumer, interval_ns, now_ms) == 0).then(|| next_ns().div_ceil(NS_PER_MS))
    }

    /// Whether the last delivery to a consumer group has used up its rate, which still holds it back at `now_ms`.
    pub fn is_at_rate(&self, consumer: ConsumerGroupId, now_ms: u64) -> bool {
        self.rates.held_until_ms.get(&consumer).is_some_and(|until_ms| now_ms < *until_ms)
    }

    /// Uses the time of `count` deliveries that the rate allows.
    pub(crate) fn use_rate(&mut self, consumer: ConsumerGroupId, interval_ns: u64, count: u64) {
        if interval_ns == 0 {
            self.rates.held_until_ms.remove(&consumer);
        } else if count != 0 {
            let from_ns = self.unused_ns(consumer, interval_ns, 0).0;
            let used_until_ns = from_ns + count * interval_ns;
            // Consumers that are slower than their rate leave some of its time unused.
            let is_prompt = self.rates.used_until_ns.insert(consumer, used_until_ns) == Some(from_ns);
            RateRow { consumer: consumer.0, used_until_ns }.put(self.progress.batch());
            if let Some(next_ms) = self.next_in_rate_ms(consumer, interval_ns, 0) {
                let longer_ms = if is_prompt { RATE_HOLD_MS } else { 0 };
                self.rates.held_until_ms.insert(consumer, next_ms.saturating_add(longer_ms));
            }
        }
    }

    /// See [`crate::command::Command::AllowDeliveries`]. A repetition uses more of the rate, and delivers nothing more.
    pub(crate) fn allow_deliveries(
        &mut self,
        consumer: ConsumerGroupId,
        interval_ns: u64,
        count: u64,
    ) -> Outcome {
        if let Some(rejected) = self.consumer_is_gone(consumer) {
            return rejected;
        }
        let now_ms = self.progress.log_time_ms();
        let count = count.min(self.room_in_rate(consumer, interval_ns, now_ms));
        self.use_rate(consumer, interval_ns, count);
        let next_ms = self.next_in_rate_ms(consumer, interval_ns, now_ms);
        Outcome::Allowed { count, wait_ms: next_ms.map_or(0, |next_ms| next_ms.saturating_sub(now_ms)) }
    }

    /// The start and the end of the time that a consumer group can use, at `now_ms` or the log time, whichever is later.
    fn unused_ns(&self, consumer: ConsumerGroupId, interval_ns: u64, now_ms: u64) -> (u64, u64) {
        let now_ns = now_ms.max(self.progress.log_time_ms()).saturating_mul(NS_PER_MS);
        let earliest_ns = now_ns.saturating_sub(interval_ns.saturating_add(RATE_BURST_MS * NS_PER_MS));
        // A later time is from before the log time was set back.
        let used_ns = self.rates.used_until_ns.get(&consumer).filter(|used_ns| **used_ns <= now_ns);
        (used_ns.map_or(earliest_ns, |used_ns| earliest_ns.max(*used_ns)), now_ns)
    }
}
