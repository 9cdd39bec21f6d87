//! The delivery rate of a consumer group. Each broker group that it reads from gets an equal share, and keeps to that share alone.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use machine::catalog::{ConsumerGroup, Topic};
use machine::command::encode_allow_deliveries;
use machine::names::{ConsumerGroupId, RaftGroupId};
use machine::outcome::Outcome;
use machine::settings::Rate;
use tokio::time::{Instant, timeout_at};

use crate::latest::Latest;
use crate::requests::Messages;
use crate::routing::Reply;
use crate::routing::submit::unexpected;

/// Broker groups that do not name their topics within this time get a share.
const TOPICS_WAIT_MAX: Duration = Duration::from_millis(200);
/// Each request for deliveries is a command, so a reader that got none waits at least this long.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// The time between two deliveries of a broker group, if so many share the rate.
pub(crate) fn interval_of_share_ns(rate: Rate, shares: usize) -> u64 {
    (shares as u64 * u64::from(rate.period_s) * 1_000_000_000).div_ceil(u64::from(rate.count))
}

impl<'a> Messages<'a> {
    /// The value of [`machine::request::Receive::interval_ns`] for a consumer group that reads this topic.
    #[inline(never)]
    pub fn interval_ns(self, consumer: &'a ConsumerGroup, topic: &'a Topic) -> BoxFuture<'a, u64> {
        Box::pin(async move {
            let Some(rate) = consumer.settings.rate() else { return 0 };
            let catalog = self.router.catalog.latest();
            let mut groups: BTreeSet<RaftGroupId> = topic.queues.iter().copied().collect();
            if groups.len() < catalog.groups.len() {
                let until = Instant::now() + TOPICS_WAIT_MAX;
                match timeout_at(until, self.requests.offsets().topics_read(consumer.id, until)).await {
                    Ok(Ok(read)) => {
                        let topics = catalog.topics.values().filter(|other| read.contains(&other.id));
                        groups.extend(topics.flat_map(|other| &other.queues));
                    }
                    Ok(Err(_)) | Err(_) => groups.extend(&catalog.groups),
                }
            }
            interval_of_share_ns(rate, groups.len())
        })
    }

    /// Waits until the rate allows some of `count` deliveries without leases, and returns how many. 0 after `wait_until`.
    ///
    /// # Errors
    /// If the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn allow_deliveries(
        self,
        (group, consumer): (RaftGroupId, ConsumerGroupId),
        interval_ns: u64,
        count: usize,
        (wait_until, deadline): (Instant, Instant),
    ) -> Reply<'a, usize> {
        Box::pin(async move {
            let command = encode_allow_deliveries(consumer, interval_ns, count as u64);
            loop {
                let wait = match self.router.submit(group, command.clone(), deadline).await? {
                    Outcome::Allowed { count: 0, wait_ms } => Duration::from_millis(wait_ms),
                    Outcome::Allowed { count, .. } => return Ok(count as usize),
                    other => return Err(unexpected(other)),
                };
                let again = Instant::now() + wait.max(ASK_AGAIN_AFTER);
                tokio::time::sleep_until(again.min(wait_until)).await;
                if again >= wait_until {
                    return Ok(0);
                }
            }
        })
    }
}
