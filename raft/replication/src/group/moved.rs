//! Replicas that moved to another node, and perhaps back.
//!
//! A replica that moved away stays open until its node stops: it gets no requests and never campaigns. If it moves
//! back, it continues with its log and vote, like a replica that was disconnected for a while. Opened anew, it would
//! have lost its vote.

use std::sync::atomic::Ordering;

use crate::group::Group;

impl Group {
    /// Whether the replica has moved to another node.
    pub fn has_moved(&self) -> bool {
        self.moved.load(Ordering::Acquire)
    }

    /// Marks the replica as moved to another node, or back.
    pub fn set_moved(&self, moved: bool) {
        self.moved.store(moved, Ordering::Release);
        self.campaign_if_allowed();
    }

    /// Allows the replica to campaign if it may vote and is still on this node.
    pub fn campaign_if_allowed(&self) {
        self.raft.runtime_config().elect(self.may_campaign());
    }

    pub(super) fn may_campaign(&self) -> bool {
        self.recovery.may_elect(self.store.log().pointers().last) && !self.has_moved()
    }

    /// Makes the replica stop campaigning, until [`Group::campaign_if_allowed`] is called.
    pub fn stop_campaigning(&self) {
        self.raft.runtime_config().elect(false);
    }
}
