//! How the machine applies the log after a damaged frame. Only a salvage does that: a running node stops at the damage.

use std::collections::BTreeMap;

use store::position::LogPosition;
use store::tables::TableStore;
use store::tables::waiting::pending::Pending;

use crate::Machine;
use crate::limits::REPEATS_AFTER_DAMAGE_MAX;
use crate::request::{MessageLocation, Published};

/// The way in which a waiting message ends without reaching its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discard {
    /// Another message has taken its timer key.
    Replaced,
    /// Its transaction was rolled back, or has expired.
    Uncommitted,
}

/// The state that the machine keeps only after [`Machine::accept_all`].
#[derive(Default)]
pub(crate) struct AfterDamage {
    /// See [`Machine::accept_all`].
    pub(crate) accepts_all: bool,
    /// See [`Machine::skip_spreads`].
    pub(crate) skips_spreads: bool,
    /// See [`Machine::take_discarded`].
    discarded: Vec<(Pending, Discard)>,
    /// The number of a waiting message, by the number that its repeat would have got.
    first_numbers: BTreeMap<u64, u64>,
}

impl AfterDamage {
    /// The number under which the machine has stored the waiting message that a commit, a rollback or a recall names.
    pub(crate) fn stored_number(&self, number: u64) -> u64 {
        self.first_numbers.get(&number).copied().unwrap_or(number)
    }
}

impl<T: TableStore> Machine<T> {
    /// Only for a salvage that has skipped a damaged frame. From now on no message is refused for a state that the lost commands may
    /// have changed. The remaining refusals do not depend on them: a malformed command, a repeat, a deleted topic, a generation from
    /// before a spread, a mirror's messages after a promotion, and a step whose job was acknowledged with a later lease.
    ///
    /// No message is deleted by its offset, because later messages take the offsets of lost ones. No lite topic expires, because a
    /// lost command may have used it.
    pub fn accept_all(&mut self) {
        self.after_damage.accepts_all = true;
    }

    /// Only after [`Machine::accept_all`], if a half message may be lost. Its transaction may have kept a spread from starting, so
    /// from now on none starts.
    pub fn skip_spreads(&mut self) {
        self.after_damage.skips_spreads = true;
    }

    /// The timers that were replaced, and the half messages that ended without a commit, since [`Machine::accept_all`]. The cluster
    /// may have refused those commands, so the salvage must take the messages after each frame, and save them.
    pub fn take_discarded(&mut self) -> Vec<(Pending, Discard)> {
        std::mem::take(&mut self.after_damage.discarded)
    }

    pub(crate) fn note_discarded(&mut self, message: Pending, discard: Discard) {
        let state = &mut self.after_damage;
        state.discarded.extend(state.accepts_all.then_some((message, discard)));
    }

    /// False after [`Machine::accept_all`]: an acknowledgement may then name another message.
    pub fn are_offsets_exact(&self) -> bool {
        !self.after_damage.accepts_all
    }

    /// Notes that the record at `position` repeats `first`. If the cluster had refused `first`, it has stored the repeat, and later
    /// commands name the message by the repeat's number.
    pub(crate) fn note_repeat(&mut self, position: LogPosition, first: &Published) {
        let numbers = &mut self.after_damage.first_numbers;
        if self.after_damage.accepts_all
            && let MessageLocation::Waiting(number) = first.place
        {
            numbers.insert(position.0, number);
            if numbers.len() > REPEATS_AFTER_DAMAGE_MAX {
                numbers.pop_first();
            }
        }
    }
}
