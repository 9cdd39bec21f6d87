//! Repeats a request at the leader of a Raft group, through elections (rule R7). Batches of commands have their own loop:
//! [`Router::submit_within`].

use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use tokio::time::{Instant, timeout_at};

use crate::group::propose::ProposeError;
use crate::routing::Router;
use crate::routing::route::{Leader, LeaderError, SUPERSEDED, invalid, overloaded};

/// Extra time for the answer of a peer to travel back.
pub(crate) const ANSWER_MARGIN: Duration = Duration::from_millis(500);

/// The reason why an attempt has no result.
pub(crate) enum AttemptError {
    /// No leader has executed the request. It is repeated.
    NotLeader,
    /// A leader may have executed the request. It is repeated, and its outcome is unknown if no repeat succeeds.
    Doubt(String),
    /// Too many commands wait at the leader. The request ends.
    Overloaded,
    /// The request ends with this error.
    Final(RequestError),
}

impl From<RequestError> for AttemptError {
    fn from(error: RequestError) -> AttemptError {
        AttemptError::Final(error)
    }
}

impl From<LeaderError> for AttemptError {
    fn from(error: LeaderError) -> AttemptError {
        match error {
            LeaderError::NotLeader => AttemptError::NotLeader,
            LeaderError::Refused(why) => AttemptError::Final(invalid(why)),
        }
    }
}

impl From<ProposeError> for AttemptError {
    fn from(error: ProposeError) -> AttemptError {
        match error {
            ProposeError::NotLeader(_) | ProposeError::Stopped => AttemptError::NotLeader,
            ProposeError::Unknown(reason) => AttemptError::Doubt(reason),
            ProposeError::Overloaded => AttemptError::Overloaded,
        }
    }
}

/// Whether the metrics count a request while it waits for a leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    Counted,
    Uncounted,
}

impl Router {
    /// Calls `attempt` with the known leader of `group` until it succeeds, the deadline passes or the node stops. It is called at
    /// least once, and must be safe to repeat.
    pub(crate) async fn on_leader<T, F: Future<Output = Result<T, AttemptError>>>(
        &self,
        group: RaftGroupId,
        deadline: Instant,
        wait: Wait,
        attempt: impl Fn(Leader) -> F,
    ) -> Result<T, RequestError> {
        let (mut doubt, mut waited) = (None, None);
        loop {
            match attempt(self.leader(group)).await {
                Ok(done) => return Ok(done),
                Err(AttemptError::Final(error)) => return Err(error),
                Err(AttemptError::Overloaded) => return Err(overloaded(doubt)),
                Err(AttemptError::Doubt(reason)) => doubt = Some(reason),
                Err(AttemptError::NotLeader) => {}
            }
            if self.is_stopping() {
                return Err(RequestError::Stopping);
            }
            if Instant::now() >= deadline {
                return Err(self.error_without_outcome(group, doubt));
            }
            if wait == Wait::Counted {
                waited.get_or_insert_with(|| self.counters.wait_for_leader());
            }
            self.wait_for_leader_change(group, deadline).await;
        }
    }

    /// The answer to a call to the leader of `group`, or why there is none. The wait ends when another node leads.
    pub(crate) async fn answer_of<T>(
        &self,
        (group, leader): (RaftGroupId, NodeId),
        deadline: Instant,
        call: impl Future<Output = tonic::Result<tonic::Response<T>>>,
    ) -> Result<T, String> {
        tokio::select! {
            biased;
            response = timeout_at(deadline + ANSWER_MARGIN, call) => match response {
                Ok(Ok(response)) => Ok(response.into_inner()),
                Ok(Err(status)) => Err(status.message().to_owned()),
                Err(_) => Err("the leader does not answer".to_owned()),
            },
            () = self.superseded(group, leader) => Err(SUPERSEDED.to_owned()),
        }
    }
}
