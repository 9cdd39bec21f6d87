//! When delayed messages are due, and which of them a later message with the same timer key has replaced.

use super::{Evidence, MessageNumber, SentAs, ns};
use crate::history::{Kind, Outcome, Symbol};

/// When a delayed message is due, in milliseconds since 1970. The times differ only if it has a timer key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due {
    pub earliest_unix_ms: u64,
    pub latest_unix_ms: u64,
}

/// Whether another message with its timer key has replaced a delayed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replaced {
    No,
    /// An outcome is unknown, two sends overlap, or it was about to become due.
    Perhaps,
    /// The send of another message was confirmed at this time, while this one waited.
    At(u64),
}

/// A message with a timer key that was stored, or may have been.
struct Keyed {
    topic: Symbol,
    key: Symbol,
    number: MessageNumber,
    due: Due,
    began_ns: u64,
    /// `u64::MAX` if no send of it was confirmed: it may be stored at any later time.
    acked_ns: u64,
}

impl Evidence<'_> {
    /// The timer key of a message.
    pub(crate) fn timer_key(&self, number: MessageNumber) -> Option<Symbol> {
        let first = self.first_send(number)?;
        due_of(&first).and(first.call.message_group)
    }

    /// When a message is due; `None` if it is not delayed. A confirmed move ends the times of all earlier confirmed sends.
    pub(crate) fn due(&self, number: MessageNumber) -> Option<Due> {
        let first = due_of(&self.first_send(number)?)?;
        let unmoved = Due { earliest_unix_ms: first, latest_unix_ms: first };
        if self.timer_key(number).is_none() {
            return Some(unmoved);
        }
        let is_confirmed = |send: &SentAs<'_>| send.outcome == Outcome::Ok;
        let last_ns =
            self.sends_of(number).filter(is_confirmed).map(|send| send.invoke_ns).max().unwrap_or(0);
        let is_ended = |send: &SentAs<'_>| is_confirmed(send) && send.return_ns < last_ns;
        let possible =
            self.sends_of(number).filter(|send| send.outcome.may_have_happened() && !is_ended(send));
        let times = possible.filter_map(|send| {
            let due = due_of(&send)?;
            // A slow move can take effect after the time that it names.
            let returned = self.history.header.started_unix_ms + send.return_ns / 1_000_000;
            Some(Due { earliest_unix_ms: due, latest_unix_ms: due.max(returned) })
        });
        let widest = times.reduce(|one, other| Due {
            earliest_unix_ms: one.earliest_unix_ms.min(other.earliest_unix_ms),
            latest_unix_ms: one.latest_unix_ms.max(other.latest_unix_ms),
        });
        Some(widest.unwrap_or(unmoved))
    }

    /// Whether a delayed message may have been recalled or replaced. Then it need not be delivered.
    pub(crate) fn may_be_cancelled(&self, number: MessageNumber) -> bool {
        let message = &self.messages[number as usize];
        message.recalled.is_some() || message.replaced != Replaced::No
    }

    /// Converts a time of the wall clock to a time of the run.
    pub(crate) fn run_ns(&self, unix_ms: u64) -> u64 {
        ns(unix_ms.saturating_sub(self.history.header.started_unix_ms))
    }

    pub(super) fn find_replaced(&mut self) {
        let mut all: Vec<Keyed> =
            (0..self.messages.len() as MessageNumber).filter_map(|number| self.keyed(number)).collect();
        all.sort_unstable_by_key(|one| (one.topic, one.key, one.began_ns));
        for same in all.chunk_by(|one, next| (one.topic, one.key) == (next.topic, next.key)) {
            self.find_replaced_among(same);
        }
    }

    fn keyed(&self, number: MessageNumber) -> Option<Keyed> {
        let key = self.timer_key(number)?;
        let send = self.sends_of(number).find(|send| send.outcome.may_have_happened())?;
        let (due, acked_ns) = (self.due(number)?, self.acked_ns(number).unwrap_or(u64::MAX));
        Some(Keyed { topic: send.call.topic, key, number, due, began_ns: send.invoke_ns, acked_ns })
    }

    /// `same`: the messages of one timer key, in the order in which their sends began.
    fn find_replaced_among(&mut self, same: &[Keyed]) {
        let tolerance_ns = ns(self.history.header.rules.clock_tolerance_ms);
        // For each index, the first confirmation of a message from there on.
        let mut first_acked_ns = vec![u64::MAX; same.len() + 1];
        for (at, one) in same.iter().enumerate().rev() {
            first_acked_ns[at] = one.acked_ns.min(first_acked_ns[at + 1]);
        }
        let mut earlier_acked_ns = None;
        for (at, one) in same.iter().enumerate() {
            let replaced_ns = first_acked_ns[same.partition_point(|other| other.began_ns <= one.acked_ns)];
            let waits_until_ns = self.run_ns(one.due.earliest_unix_ms).saturating_sub(tolerance_ns);
            let released_ns = self.run_ns(one.due.latest_unix_ms).saturating_add(tolerance_ns);
            let has_rival = earlier_acked_ns.is_some_and(|acked_ns| acked_ns >= one.began_ns)
                || same.get(at + 1).is_some_and(|next| next.began_ns <= released_ns);
            self.messages[one.number as usize].replaced = match (replaced_ns < waits_until_ns, has_rival) {
                (true, _) => Replaced::At(replaced_ns),
                (false, true) => Replaced::Perhaps,
                (false, false) => Replaced::No,
            };
            earlier_acked_ns = earlier_acked_ns.max(Some(one.acked_ns));
        }
    }
}

fn due_of(send: &SentAs<'_>) -> Option<u64> {
    match send.call.kind {
        Kind::Delay { due_unix_ms } => Some(due_unix_ms),
        Kind::Normal | Kind::Transaction => None,
    }
}
