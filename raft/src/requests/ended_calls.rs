//! Keeps a late receive from leasing messages after the release of its call.
//!
//! A receive and its release reach the leader on different ways, and the receive may wait there. So the release can come first,
//! for example when a leader resumes after a hang. Therefore a release ends its call at the leader before it looks for leases. Each
//! receive of that call is then either proposed before that lookup, or never.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{PoisonError, RwLock};

use machine::request::Receive;

use crate::limits::ENDED_CALLS_MAX;

/// The attempt and the sender. A repeat of an attempt has another sender, so it is another call.
type Call = (u64, u64);

fn call_of(receive: &Receive) -> Call {
    (receive.attempt, receive.rules.sender)
}

/// The latest calls that have ended without the answer of this leader.
#[derive(Default)]
pub(super) struct EndedCalls {
    // A lock, because receives run on different tasks. Never locked across an await.
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    calls: BTreeSet<Call>,
    /// The same calls, the oldest one first.
    by_age: VecDeque<Call>,
}

impl EndedCalls {
    /// Ends the call of a receive.
    pub(super) fn end(&self, receive: &Receive) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        if state.calls.insert(call_of(receive)) {
            state.by_age.push_back(call_of(receive));
        }
        if state.by_age.len() > ENDED_CALLS_MAX {
            let oldest = state.by_age.pop_front().expect("more calls than the limit");
            state.calls.remove(&oldest);
        }
    }

    /// Runs `propose`, unless the call of the receive has ended. The call cannot end meanwhile.
    pub(super) fn unless_ended<T>(&self, receive: &Receive, propose: impl FnOnce() -> T) -> Option<T> {
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        // A receive without room leases nothing new. The release uses one to find the leases in lite topics.
        let is_allowed = receive.in_flight_max == Some(0) || !state.calls.contains(&call_of(receive));
        is_allowed.then(propose)
    }
}
