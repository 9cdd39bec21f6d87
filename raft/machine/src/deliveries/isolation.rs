//! Keeps a message that crashes its worker from using up the attempts of the messages beside it: see [`Isolation`].

use store::tables::TableStore;
use store::tables::consumers::lease::UnackedMessage;

use super::lease::was_changed_by;
use crate::Machine;
use crate::limits::{RENEWAL_MS_MAX, RETRY_ALONE_MS};
use crate::names::ConsumerGroupId;
use crate::request::{ChangeKind, Isolation, Receive};

/// When a message of a consumer group becomes a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptLimit {
    /// After this many failed attempts.
    pub max: u16,
    /// Whether the consumer group isolates its retries.
    pub isolates: bool,
}

impl AttemptLimit {
    pub(super) fn of(receive: &Receive) -> AttemptLimit {
        AttemptLimit { max: receive.max_attempts, isolates: receive.rules.isolation != Isolation::None }
    }

    /// Whether a lease that has ended was the last one. If a first delivery got no answer, the message may never have run.
    pub(super) fn is_reached(self, slot: &UnackedMessage) -> bool {
        // A postponed second delivery has the attempt 1 again.
        let has_not_failed = is_unanswered(slot) || was_changed_by(slot.revision, ChangeKind::Postpones);
        let may_not_have_run = self.isolates && slot.attempt == 1 && has_not_failed;
        slot.is_leased() && slot.attempt >= self.max.max(1) && !may_not_have_run
    }
}

pub(super) fn is_unanswered(slot: &UnackedMessage) -> bool {
    slot.revision == 0 || was_changed_by(slot.revision, ChangeKind::Extends)
}

/// Whether a lease is a retry that its client has not answered. After an answer the lease is the pause before the next retry.
pub(super) fn is_open_retry(slot: &UnackedMessage) -> bool {
    slot.is_leased() && slot.attempt > 1 && is_unanswered(slot)
}

/// Whether the client of an open retry gets no other message. Only a lease that the leader renews tells when it began.
fn is_alone(retry: &UnackedMessage, now_ms: u64) -> bool {
    now_ms < alone_until_ms(retry)
}

fn alone_until_ms(retry: &UnackedMessage) -> u64 {
    retry.renew_until_ms.saturating_sub(RENEWAL_MS_MAX - RETRY_ALONE_MS)
}

impl<T: TableStore> Machine<T> {
    /// Whether an open retry keeps a waiting message from its client, if the consumer group isolates its retries. `is_retry`:
    /// whether that message is a retry, too. For reports.
    pub fn is_behind_retry(&self, consumer: ConsumerGroupId, is_retry: bool, now_ms: u64) -> bool {
        self.cursors_with_unacked_of(consumer).any(|cursor| {
            let mut retries = cursor.open_retries.iter().map(|(_, offset)| cursor.unacked.at(*offset));
            retries.any(|slot| slot.until_ms > now_ms && (is_retry || is_alone(&slot, now_ms)))
        })
    }

    /// Whether the client of a receive must finish a retry before it gets another one.
    pub fn has_open_retry(&self, receive: &Receive, now_ms: u64) -> bool {
        self.open_retries_of(receive, now_ms).next().is_some()
    }

    /// Whether the client of a receive gets no message at all. A push consumer would otherwise prefetch beside its retry.
    pub(crate) fn is_busy_with_retry(&self, receive: &Receive, now_ms: u64) -> bool {
        self.busy_until_ms(receive, now_ms).is_some()
    }

    /// The log time at which the client of a receive gets messages beside its open retry. `None` if it does at `now_ms`.
    pub fn busy_until_ms(&self, receive: &Receive, now_ms: u64) -> Option<u64> {
        let ends = self.open_retries_of(receive, now_ms).map(|slot| alone_until_ms(&slot));
        ends.filter(|until_ms| now_ms < *until_ms).max()
    }

    fn open_retries_of(&self, receive: &Receive, now_ms: u64) -> impl Iterator<Item = UnackedMessage> {
        let own = (receive.client, 0)..=(receive.client, u64::MAX);
        let isolates = receive.rules.isolation == Isolation::Client;
        let cursors = isolates.then(|| self.cursors_with_unacked_of(receive.consumer)).into_iter().flatten();
        let retries = cursors.flat_map(move |cursor| {
            cursor.open_retries.range(own.clone()).map(move |(_, offset)| cursor.unacked.at(*offset))
        });
        retries.filter(move |slot| slot.until_ms > now_ms)
    }
}
