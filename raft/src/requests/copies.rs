//! Stores the retries and dead letters of consumers that read by offset.

use machine::catalog::Topic;
use machine::command::encode_publish;
use machine::outcome::Outcome;
use machine::request::{Publish, RequestError};
use tokio::time::Instant;

use crate::latest::Latest;
use crate::limits::COPIES_REFUSED_PERCENT;
use crate::requests::Messages;
use crate::routing::Reply;
use crate::routing::submit::unexpected;
use crate::space::{DiskLevel, DiskStatus};

impl<'a> Messages<'a> {
    /// Publishes the copy of a message, also while a disk is too full for new messages. Its consumer cannot commit a later
    /// offset without that, so the disk would stay full.
    ///
    /// # Errors
    /// [`RequestError::DiskFull`] if a disk has nearly no space at all, and the other errors of [`Messages::publish`].
    #[inline(never)]
    pub fn publish_copy(self, topic: &'a Topic, copy: Publish, deadline: Instant) -> Reply<'a, ()> {
        Box::pin(async move {
            let mut copies = [copy];
            copies[0].keep_route(self.router.catalog.latest().feature_level);
            let published = self.publish(topic, &mut copies, deadline).await.remove(0);
            if !matches!(published, Err(RequestError::DiskFull { .. })) || !self.has_reserve() {
                return published.map(drop);
            }
            match self.router.submit(copies[0].group, encode_publish(&copies[0]), deadline).await? {
                Outcome::Published(_) => Ok(()),
                other => Err(unexpected(other)),
            }
        })
    }

    /// Whether all disks have room for the messages that consumers must store to make progress.
    pub(super) fn has_reserve(&self) -> bool {
        let has_reserve = |disk: DiskStatus| {
            disk.level < DiskLevel::Refuse
                || (!disk.lacks_segment && disk.used_percent() < COPIES_REFUSED_PERCENT)
        };
        self.requests.space.all(self.router.id).into_values().all(has_reserve)
    }
}
