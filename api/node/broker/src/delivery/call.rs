//! Chooses the change for the leases that a call does not deliver.
//!
//! A client can repeat an attempt that has an id, at any node, if the answer does not arrive. It then gets the same messages. A
//! release can reach the log after that repeat, and must not end its leases. The log orders the two: either the repeat gets new
//! leases, or the withdrawal is refused.
//!
//! A client that gets an answer may take a new id. So a call that answers also withdraws the renewed leases of earlier calls. That
//! relies on the clocks of the nodes, and a fixed lease is not worth the risk, because it ends by itself. After an error it stays for
//! the repeat. After a success it is withdrawn if no other call has got it, because its end would use an attempt.
//!
//! Not every push consumer repeats a call that breaks off, so its leases are withdrawn at once. But a node that has stood still can
//! begin such a call after its repeat. So it withdraws only the leases that no other call has got.

use machine::request::ChangeKind;

/// One call of a client for an attempt.
#[derive(Clone, Copy)]
pub struct Call {
    /// Whether the client can repeat the attempt.
    pub can_repeat: bool,
    /// Its number: see [`next_sender`]. 0 if the client cannot repeat it, or the feature level has no withdrawals.
    pub sender: u64,
    /// Whether the leader renews the leases.
    pub is_renewed: bool,
}

/// Why a call does not deliver a lease.
#[derive(Clone, Copy)]
pub enum Ending {
    /// The client gets no complete answer.
    Break,
    /// The client gets an error.
    Error,
    /// The client gets other messages, or an empty answer.
    Success,
    /// The node has the message, but no room to send it.
    NoRoom,
}

/// The number of a call that begins now. The clocks of the nodes order the calls of an attempt, and the random bits tell apart
/// those of one millisecond.
pub fn next_sender() -> u64 {
    (raft::clock::now_ms() << 16) | u64::from(rand::random::<u16>())
}

impl Call {
    /// The change for its undelivered leases. `None`: they stay for a repeat.
    pub fn change(self, ending: Ending) -> Option<ChangeKind> {
        let Call { can_repeat, sender, is_renewed } = self;
        match ending {
            _ if !can_repeat => Some(ChangeKind::Postpones),
            Ending::Break => (is_renewed && sender != 0).then_some(ChangeKind::Withdraws),
            Ending::Error if !is_renewed => None,
            Ending::Success if !is_renewed => (sender != 0).then_some(ChangeKind::Withdraws),
            _ if sender != 0 => Some(ChangeKind::WithdrawsUpTo(sender)),
            _ => Some(ChangeKind::Postpones),
        }
    }

    /// The change for the later tries of a failed release. `None`: there are none. They can come hours after the call, so they
    /// must spare the leases of a repeat whatever the clocks say.
    pub fn later_change(self) -> Option<ChangeKind> {
        match self.can_repeat {
            _ if !self.is_renewed => None,
            true => (self.sender != 0).then_some(ChangeKind::Withdraws),
            false => Some(ChangeKind::Postpones),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(can_repeat: bool, sender: u64, is_renewed: bool) -> [Option<ChangeKind>; 4] {
        let call = Call { can_repeat, sender, is_renewed };
        [Ending::Break, Ending::Error, Ending::Success, Ending::NoRoom].map(|ending| call.change(ending))
    }

    #[test]
    fn a_call_with_a_sender_spares_the_leases_of_later_calls() {
        let up_to = Some(ChangeKind::WithdrawsUpTo(5));
        assert_eq!(changes(true, 5, true), [Some(ChangeKind::Withdraws), up_to, up_to, up_to]);
        assert_eq!(changes(true, 5, false), [None, None, Some(ChangeKind::Withdraws), up_to]);
    }

    #[test]
    fn a_call_without_a_sender_postpones_unless_the_leases_stay_for_a_repeat() {
        let postpones = Some(ChangeKind::Postpones);
        assert_eq!(changes(false, 0, false), [postpones; 4]);
        assert_eq!(changes(true, 0, true), [None, postpones, postpones, postpones]);
        assert_eq!(changes(true, 0, false), [None, None, None, postpones]);
    }

    #[test]
    fn a_release_is_repeated_only_if_it_cannot_end_the_lease_of_another_call() {
        let later = |can_repeat, sender, is_renewed| Call { can_repeat, sender, is_renewed }.later_change();
        assert_eq!(later(true, 5, true), Some(ChangeKind::Withdraws));
        assert_eq!(later(false, 0, true), Some(ChangeKind::Postpones));
        assert_eq!(later(true, 0, true), None);
        assert_eq!(later(true, 5, false), None, "a fixed lease ends by itself");
    }
}
