//! Keeps the unsent messages of a push consumer's broken call, until its next receive shows whether it repeats the attempt.
//!
//! The official clients differ. Those for Python, Node.js and C++ repeat an attempt id after any error. Those for C#, and for Java
//! up to 5.2.1, repeat it only after their own timeout. That for Go makes a new id for every call, and that for Rust sends none. But
//! each makes one receive at a time for an assignment. So a receive with another id shows that the earlier attempt is over.
//!
//! The client may have repeated that attempt at another node in between. Only the state machine knows that, so it decides: see
//! [`machine::request::ChangeKind::Withdraws`].

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use machine::names::{ConsumerGroupId, TopicId};
use machine::request::{Receipt, Receive};
use tokio::time::Instant;

use crate::limits::{BROKEN_ATTEMPT_KEPT, BROKEN_ATTEMPTS_MAX};

/// One of the queues that a push consumer polls side by side.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Assignment {
    /// The hash of the client's id.
    pub client: u64,
    /// Its consumer group.
    pub consumer: ConsumerGroupId,
    /// The topic.
    pub topic: TopicId,
    /// The queue that the client asks for.
    pub queue: Option<u32>,
    /// The hash of the node's name in the assignment. Behind a gateway, the assignments of several nodes arrive at one.
    pub node: u64,
}

/// The leases of a call whose messages were not sent.
pub enum Undelivered {
    /// The call has got these leases.
    Unsent(Vec<Receipt>),
    /// These receives may have leased messages.
    Unanswered(Vec<Receive>),
}

/// An assignment and an attempt.
type Key = (Assignment, u64);

/// One call with an attempt. Pass it to [`PushAttempts::end`] at last.
pub struct Call {
    key: Key,
    number: u64,
}

/// The attempts of the push consumers at this node.
#[derive(Default)]
pub struct PushAttempts(Mutex<State>);

#[derive(Default)]
struct State {
    calls: u64,
    /// The number of the newest call of each attempt, while that call is open.
    open: BTreeMap<Key, u64>,
    broken: BTreeMap<Key, (Undelivered, Instant)>,
}

impl State {
    fn is_newest(&self, call: &Call) -> bool {
        self.open.get(&call.key) == Some(&call.number)
    }
}

impl PushAttempts {
    /// Begins a call. Also returns the leases of the assignment's other broken attempts, which the caller must release. The call gets
    /// those of its own attempt again.
    pub fn begin(&self, assignment: Assignment, attempt: u64) -> (Call, Vec<Undelivered>) {
        let mut state = self.state();
        state.calls += 1;
        let call = Call { key: (assignment, attempt), number: state.calls };
        state.open.insert(call.key, call.number);
        state.broken.remove(&call.key);
        let others = state.broken.range((assignment, 0)..=(assignment, u64::MAX));
        let others: Vec<Key> = others.map(|(key, _)| *key).collect();
        let over =
            others.iter().filter_map(|key| state.broken.remove(key)).map(|(leases, _)| leases).collect();
        (call, over)
    }

    /// Keeps the leases of a call that broke off. A node can notice that after the repeat has begun, which then delivers them.
    pub fn keep(&self, call: &Call, leases: Undelivered) {
        let mut state = self.state();
        if state.is_newest(call) && state.broken.len() < BROKEN_ATTEMPTS_MAX {
            state.broken.insert(call.key, (leases, Instant::now()));
        }
    }

    /// Ends a call, whether it broke off or not.
    pub fn end(&self, call: &Call) {
        let mut state = self.state();
        if state.is_newest(call) {
            state.open.remove(&call.key);
        }
    }

    /// Forgets the attempts of clients that have not returned. Their leases stay: another node may have answered a repeat.
    pub fn expire(&self, now: Instant) {
        self.state().broken.retain(|_, (_, since)| now < *since + BROKEN_ATTEMPT_KEPT);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLLED: Assignment =
        Assignment { client: 7, consumer: ConsumerGroupId(1), topic: TopicId(1), queue: None, node: 1 };

    fn break_off(attempts: &PushAttempts, call: &Call) {
        attempts.keep(call, Undelivered::Unsent(Vec::new()));
        attempts.end(call);
    }

    /// Makes a whole call, and returns the number of attempts that it releases.
    fn released_by(attempts: &PushAttempts, assignment: Assignment, attempt: u64) -> usize {
        let (call, over) = attempts.begin(assignment, attempt);
        attempts.end(&call);
        over.len()
    }

    #[test]
    fn only_another_attempt_for_the_same_assignment_releases_a_broken_one() {
        let attempts = PushAttempts::default();
        break_off(&attempts, &attempts.begin(POLLED, 1).0);
        assert_eq!(released_by(&attempts, Assignment { node: 2, ..POLLED }, 2), 0);
        assert_eq!(released_by(&attempts, Assignment { queue: Some(0), ..POLLED }, 3), 0);
        assert_eq!(released_by(&attempts, POLLED, 4), 1);
        assert_eq!(released_by(&attempts, POLLED, 5), 0);
        assert!(attempts.state().open.is_empty());
    }

    #[test]
    fn a_repeated_attempt_keeps_its_leases_whenever_the_first_call_ends() {
        let attempts = PushAttempts::default();
        break_off(&attempts, &attempts.begin(POLLED, 1).0);
        assert_eq!(released_by(&attempts, POLLED, 1), 0);
        let (late, over) = attempts.begin(POLLED, 2);
        assert!(over.is_empty());
        assert_eq!(released_by(&attempts, POLLED, 2), 0);
        break_off(&attempts, &late);
        assert_eq!(released_by(&attempts, POLLED, 3), 0);
    }

    #[test]
    fn the_attempt_of_a_client_that_does_not_return_is_forgotten() {
        let attempts = PushAttempts::default();
        break_off(&attempts, &attempts.begin(POLLED, 1).0);
        attempts.expire(Instant::now() + BROKEN_ATTEMPT_KEPT);
        assert_eq!(released_by(&attempts, POLLED, 2), 0);
    }
}
