//! Changes the end of leases.

use store::planted::{PlantedBug, planted};
use store::tables::TableStore;
use store::tables::consumers::journal::JournalEventKind;

use super::acknowledge::LeaseStatus;
use super::cursor::CursorKey;
use crate::command::LeaseRef;
use crate::hash::hash64;
use crate::limits::RENEWAL_MS_MAX;
use crate::names::ClientLeases;
use crate::outcome::Outcome;
use crate::request::{ChangeKind, Rejection};
use crate::{Machine, MachineFailure};

/// The revision after a change: a hash of the change, so the lease itself tells which request has changed it. Its lowest two bits have
/// the kind of the change. It is never 0.
fn exact_revision(before: u32, invisible_ms: u64, kind: ChangeKind) -> u32 {
    let change = [u64::from(before), invisible_ms].map(u64::to_be_bytes);
    ((hash64(change.as_flattened()) >> 35) as u32) << 2 | (u32::from(kind.code()) + 1)
}

/// Whether the last change of a lease was of this kind. Only exact changes tell that.
pub(super) fn was_changed_by(revision: u32, kind: ChangeKind) -> bool {
    revision % 4 == u32::from(kind.code()) + 1
}

/// The bit in the sender of a lease that several calls have got. The other bits name the latest of them.
const SHARED: u64 = 1 << 63;

/// The sender of a lease after a receive of `call` has got it again.
pub(super) fn sender_after_repeat(sender: u64, call: u64) -> u64 {
    if sender == call { sender } else { (sender & !SHARED).max(call) | SHARED }
}

impl<T: TableStore> Machine<T> {
    /// Changes the end of a lease to `invisible_ms` from now. A repetition finds the revision that it would give, and gets the same
    /// answer. If the delivery does not count, its attempt is subtracted once.
    pub(crate) fn change_lease(
        &mut self,
        lease: &LeaseRef,
        invisible_ms: u64,
        kind: ChangeKind,
        is_exact: bool,
        reason: String,
    ) -> Result<Outcome, MachineFailure> {
        let log_time_ms = self.progress.log_time_ms();
        let length_ms = invisible_ms.min(self.pause_ms_max(lease, kind)?);
        let until_ms = log_time_ms.saturating_add(length_ms);
        let key = lease.cursor();
        let invalid = Outcome::Rejected(Rejection::InvalidReceipt);
        let Some(cursor) = self.cursors.get_mut(&key) else { return Ok(invalid) };
        let is_first = cursor.status_of(lease, log_time_ms) == LeaseStatus::Leased;
        let slot = cursor.unacked.get(lease.offset.0);
        // A node learns of a new feature level late. Counting up from an exact revision would give that of another exact change.
        let is_exact = is_exact || slot.is_some_and(|slot| slot.changed_ms != 0);
        let extends = slot.is_some_and(|slot| match is_first {
            true => until_ms >= slot.until_ms,
            // The end has moved already, so a repeat must take the meaning of the first call.
            false => was_changed_by(slot.revision, ChangeKind::Extends),
        });
        let sender = slot.map_or(0, |slot| slot.sender);
        let kind = match kind {
            ChangeKind::Moves if extends => ChangeKind::Extends,
            ChangeKind::Moves | ChangeKind::FailsWithin(_) => ChangeKind::Answers,
            ChangeKind::PostponesWithin(_) => ChangeKind::Postpones,
            ChangeKind::Withdraws if (1..SHARED).contains(&sender) => ChangeKind::Postpones,
            ChangeKind::WithdrawsUpTo(call) if (sender & !SHARED) <= call => ChangeKind::Postpones,
            ChangeKind::Withdraws | ChangeKind::WithdrawsUpTo(_) => return Ok(invalid),
            known => known,
        };
        let revision = match is_exact {
            true => exact_revision(lease.revision, invisible_ms, kind),
            false => lease.revision.saturating_add(1),
        };
        if !is_first {
            let is_repeat = slot.is_some_and(|slot| {
                slot.is_leased() && (slot.lease, slot.revision) == (lease.lease, revision)
            });
            // An exact repeat is done again: a worker that extends with one receipt twice relies on the second answer.
            if !is_repeat || !is_exact {
                return Ok(if is_repeat { Outcome::Changed { revision } } else { invalid });
            }
        }
        let attempt = cursor.unacked.at(lease.offset.0).attempt;
        cursor.change(lease.offset.0, |slot| {
            slot.revision = revision;
            slot.until_ms = until_ms;
            if is_exact && slot.changed_ms == 0 {
                slot.changed_ms = log_time_ms;
            }
            // From now on the client decides when the lease ends, so the leader does not renew it.
            slot.renew_until_ms = 0;
            slot.attempt -= u16::from(is_first && kind == ChangeKind::Postpones && slot.attempt > 0);
        });
        let slot = cursor.unacked.at(lease.offset.0);
        let about = (slot.attempt, slot.client, length_ms);
        self.journal.note(JournalEventKind::Changed, key, lease.offset.0, about);
        self.changed_cursors.insert(key);
        self.free(key.consumer);
        self.wake(key.queue);
        if is_first {
            self.note_failure(key, lease.offset.0, attempt, reason)?;
        }
        Ok(Outcome::Changed { revision })
    }

    /// The longest pause that a change can start. No delivery follows the expiry of a message, so a longer pause would only block its
    /// message group and keep it in flight.
    fn pause_ms_max(&mut self, lease: &LeaseRef, kind: ChangeKind) -> Result<u64, MachineFailure> {
        let (ChangeKind::PostponesWithin(ttl_ms) | ChangeKind::FailsWithin(ttl_ms)) = kind else {
            return Ok(u64::MAX);
        };
        let slot = self.cursors.get(&lease.cursor()).and_then(|cursor| cursor.unacked.get(lease.offset.0));
        // A retried dead letter outlasts the time to live.
        if slot.is_none_or(|slot| slot.is_retried) {
            return Ok(u64::MAX);
        }
        let entry = self.queues.entry(self.progress.tables(), lease.queue, lease.offset.0)?;
        let expires_ms = entry.map_or(u64::MAX, |(_, stored_ms)| stored_ms.saturating_add(ttl_ms));
        Ok(expires_ms.saturating_sub(self.progress.log_time_ms()))
    }

    /// Ends all leases of a client now.
    pub(crate) fn release_client(&mut self, client: u64) -> Outcome {
        let log_time_ms = self.progress.log_time_ms();
        let mut released = Vec::new();
        for key in self.keys_with_unacked() {
            let cursor = self.cursors.get_mut(&key).expect("a cursor with unacked messages");
            let leased = cursor.deadlines.ending_after(log_time_ms);
            let offsets = leased.filter(|at| cursor.unacked.at(*at).client == client);
            for offset in offsets.collect::<Vec<_>>() {
                let attempt = cursor.unacked.at(offset).attempt;
                self.journal.note(JournalEventKind::Released, key, offset, (attempt, client, 0));
                cursor.change(offset, |slot| slot.until_ms = log_time_ms);
                released.push(key);
            }
        }
        self.note(released);
        Outcome::Done
    }

    /// Renews those automatically renewed leases of `clients` that would end by `ending_by_ms`, and are not in `except`.
    pub(crate) fn renew_leases(
        &mut self,
        mut clients: Vec<u64>,
        mut except: Vec<ClientLeases>,
        ending_by_ms: u64,
        extend_ms: u64,
    ) -> Outcome {
        let log_time_ms = self.progress.log_time_ms();
        clients.sort_unstable();
        except.sort_unstable();
        for key in self.keys_with_unacked() {
            let cursor = self.cursors.get_mut(&key).expect("a cursor with unacked messages");
            if cursor.renewed == 0 || ending_by_ms <= log_time_ms {
                continue;
            }
            let ending = cursor.deadlines.ending(log_time_ms + 1..=ending_by_ms);
            let offsets = ending.filter(|at| {
                let slot = cursor.unacked.at(*at);
                let leases =
                    ClientLeases { client: slot.client, consumer: key.consumer, topic: key.queue.topic };
                slot.renew_until_ms > slot.until_ms
                    && clients.binary_search(&slot.client).is_ok()
                    && except.binary_search(&leases).is_err()
            });
            for offset in offsets.collect::<Vec<_>>() {
                cursor.change(offset, |slot| {
                    let extended = log_time_ms.saturating_add(extend_ms).min(slot.renew_until_ms);
                    slot.until_ms = slot.until_ms.max(extended);
                });
                self.changed_cursors.insert(key);
            }
        }
        Outcome::Done
    }

    /// Shortens automatically renewed leases that started at `given_from_ms` or later. A node has failed, and their
    /// messages may have been lost with it on the way to the client. Otherwise the leases would be renewed for hours
    /// while the client is online, and would block their message groups.
    pub(crate) fn shorten_leases(&mut self, given_from_ms: u64, end_within_ms: u64) -> Outcome {
        let log_time_ms = self.progress.log_time_ms();
        let end_ms = log_time_ms.saturating_add(end_within_ms);
        if planted(PlantedBug::FifoLockLostOnFailover) {
            self.end_fifo_leases(log_time_ms);
        }
        let mut doubted = Vec::new();
        for key in self.keys_with_unacked() {
            let cursor = self.cursors.get_mut(&key).expect("a cursor with unacked messages");
            if cursor.renewed == 0 {
                continue;
            }
            let leased = cursor.deadlines.ending_after(log_time_ms);
            let offsets = leased.filter(|at| {
                let renew_until_ms = cursor.unacked.at(*at).renew_until_ms;
                renew_until_ms >= given_from_ms.saturating_add(RENEWAL_MS_MAX)
            });
            for offset in offsets.collect::<Vec<_>>() {
                cursor.change(offset, |slot| {
                    slot.until_ms = slot.until_ms.min(end_ms);
                    slot.renew_until_ms = 0;
                });
                doubted.push(key);
            }
        }
        self.note(doubted);
        Outcome::Done
    }

    /// A planted bug: an election ends all leases of message groups.
    fn end_fifo_leases(&mut self, log_time_ms: u64) {
        let keys: Vec<CursorKey> = self.keys_with_unacked().into_iter().collect();
        for key in &keys {
            let cursor = self.cursors.get_mut(key).expect("a cursor with unacked messages");
            let leased = cursor.unacked.iter().filter(|(_, slot)| slot.order_hash != 0 && slot.is_leased());
            for offset in leased.map(|(offset, _)| offset).collect::<Vec<_>>() {
                cursor.change(offset, |slot| slot.until_ms = log_time_ms);
            }
        }
        self.note(keys);
    }

    fn note(&mut self, changed: Vec<CursorKey>) {
        for key in changed {
            self.changed_cursors.insert(key);
            self.free(key.consumer);
            self.wake(key.queue);
        }
    }
}
