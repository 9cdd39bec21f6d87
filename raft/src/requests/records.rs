//! Reads the records of leased messages. A leased message can be older than the start of its queue, so a pull may not find it.

use bytes::Bytes;
use machine::MachineFailure;
use machine::limits::PULL_BYTES_MAX;
use machine::names::{QueueKey, RaftGroupId};
use machine::query::{MessagePlace, Query};
use tokio::time::Instant;

use crate::group::Group;
use crate::requests::Messages;
use crate::requests::ask::Source;
use crate::routing::Reply;

impl<'a> Messages<'a> {
    /// The records at the first offsets, which are all of one broker group: at least one, and as many as fit into an answer. `None`
    /// for a message that is gone. Needs [`machine::features::FeatureLevel::OWN_JOBS`].
    ///
    /// # Errors
    /// If the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn records(
        self,
        group: RaftGroupId,
        offsets: Vec<(QueueKey, u64)>,
        deadline: Instant,
    ) -> Reply<'a, Vec<Option<Bytes>>> {
        Box::pin(async move {
            let (places, records): (Vec<Option<MessagePlace>>, _) = self
                .requests
                .ask_records(group, Query::Records(offsets), Source::Leader, deadline, deadline)
                .await?;
            let mut records = records.into_iter();
            Ok(places.into_iter().map(|place| place.and_then(|_| records.next())).collect())
        })
    }
}

/// Answers [`Query::Records`]. May block on the disk.
pub(super) fn places(
    group: &Group,
    offsets: &[(QueueKey, u64)],
) -> Result<Vec<Option<MessagePlace>>, MachineFailure> {
    let mut places = Vec::new();
    let mut bytes = 0;
    for (queue, offset) in offsets {
        if bytes >= PULL_BYTES_MAX {
            break;
        }
        let place = group.replica().broker().place_of(*queue, *offset)?;
        bytes += place.map_or(0, |place| place.length as usize);
        places.push(place);
    }
    Ok(places)
}
