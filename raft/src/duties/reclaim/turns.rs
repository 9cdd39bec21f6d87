//! The broker groups of a node share its disk. So none deletes messages while another one can free bytes of an earlier class.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use machine::names::RaftGroupId;

use super::plan::Class;

/// The first class that each broker group can free on a full disk. Until a group has looked, it may have dead bytes.
#[derive(Default)]
pub(crate) struct Turns {
    // A mutex, because each broker group has its own task. Locked for one line at a time.
    offers: Mutex<BTreeMap<RaftGroupId, Class>>,
}

impl Turns {
    /// [`Class::Kept`]: the group can free nothing.
    pub(super) fn offer(&self, group: RaftGroupId, class: Class) {
        self.offers.lock().unwrap_or_else(PoisonError::into_inner).insert(group, class);
    }

    /// Whether none of these Raft groups offers an earlier class.
    pub(super) fn allows(&self, class: Class, groups: impl Iterator<Item = RaftGroupId>) -> bool {
        let offers = self.offers.lock().unwrap_or_else(PoisonError::into_inner);
        let mut brokers = groups.filter(|group| *group != RaftGroupId::META);
        brokers.all(|group| offers.get(&group).copied().unwrap_or(Class::Dead) >= class)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_group_deletes_only_after_all_have_freed_the_earlier_classes() {
        let turns = Turns::default();
        let allowed =
            || [Class::Finished, Class::Unread].map(|class| turns.allows(class, (0..3).map(RaftGroupId)));
        turns.offer(RaftGroupId(1), Class::Unread);
        assert_eq!(allowed(), [false, false]);
        turns.offer(RaftGroupId(2), Class::Finished);
        assert_eq!(allowed(), [true, false]);
        turns.offer(RaftGroupId(2), Class::Kept);
        assert_eq!(allowed(), [true, true]);
    }
}
