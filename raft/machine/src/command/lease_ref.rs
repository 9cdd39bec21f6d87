//! How a command names a lease.

use crate::names::{ConsumerGroupId, QueueKey, QueueOffset};

/// The fields that identify a lease in a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRef {
    /// The consumer group.
    pub consumer: ConsumerGroupId,
    /// The queue.
    pub queue: QueueKey,
    /// The message.
    pub offset: QueueOffset,
    /// The lease.
    pub lease: u64,
    /// Its revision.
    pub revision: u32,
}

impl LeaseRef {
    /// The lease that the same receive gave to the message `steps` offsets later, if it skipped none.
    pub(super) fn after(&self, steps: u64) -> Option<LeaseRef> {
        let (offset, lease) = (self.offset.0.checked_add(steps)?, self.lease.checked_add(steps)?);
        Some(LeaseRef { offset: QueueOffset(offset), lease, ..*self })
    }

    /// Whether the two leases are neighbours in a run.
    pub(crate) fn is_followed_by(&self, next: &LeaseRef) -> bool {
        self.after(1).as_ref() == Some(next)
    }
}
