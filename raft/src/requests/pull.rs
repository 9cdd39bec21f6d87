//! Reads messages of one queue from an offset on, without leases, at once or after a wait.

use bytes::Bytes;
use machine::filter::SqlFilter;
use machine::names::QueueKey;
use machine::query::{Pull, Pulled, PulledPlaces, Query};
use machine::request::Filter;
use machine::{MachineFailure, QueueView, Trimmed};
use store::position::LogPosition;
use store::tables::GroupTables;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::limits::LOOKS_MAX;
use crate::requests::ask::{AskError, Source, blocking, failed};
use crate::requests::{Messages, Requests};
use crate::routing::Reply;

impl<'a> Messages<'a> {
    /// Reads messages of a queue from an offset on, without leases. Returns at once if there are some, else waits for
    /// one until `wait_until`. The result is then empty, but may name a higher offset to continue from. An offset
    /// after the end of the queue is answered at once. An offset before the first message counts as the first.
    ///
    /// A pull from a replica returns what this node has applied: never uncommitted messages, but perhaps fewer than
    /// the leader has.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn pull(self, pull: Pull, wait_until: Instant, deadline: Instant) -> Reply<'a, Pulled> {
        Box::pin(async move {
            let group = pull.group;
            let source = if pull.from_replica { Source::Replica } else { Source::Leader };
            let (found, records) =
                self.requests.ask_records(group, Query::Pull(pull), source, wait_until, deadline).await?;
            Ok(Pulled { found, records })
        })
    }
}

impl Requests {
    /// See [`crate::node::Messages::pull`]. Waiting writes nothing to the log.
    pub(super) async fn pull_here(
        &self,
        group: &Group,
        mut pull: Pull,
        source: Source,
        wait_until: Instant,
    ) -> Result<(PulledPlaces, Vec<Bytes>), AskError> {
        let filter = match &pull.filter {
            Filter::Sql(text) => Some(SqlFilter::parse(text).map_err(failed)?),
            Filter::All | Filter::AnyOf(_) => None,
        };
        loop {
            let notify = group.wakers.of(pull.queue.topic);
            let notified = notify.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if self.router.is_stopping() {
                return Err(AskError::NotLeader);
            }
            let term = self.until_serving(group, source, wait_until).await?;
            let mut found = look_for(group, &pull).await?;
            if let Some(max_bytes) = pull.max_bytes {
                found.shorten(max_bytes);
            }
            let mut records = match &filter {
                Some(filter) => only_matching(self, group, filter, &mut found).await?,
                None => Vec::new(),
            };
            let beyond = source == Source::Leader && pull.offset > found.end;
            if !found.places.is_empty() || beyond || Instant::now() >= wait_until {
                if filter.is_none() {
                    records = self.read_records(group, whole(&found)).await?;
                }
                return self.confirmed(group, term, (found, records)).await;
            }
            pull.offset = pull.offset.max(found.next);
            if found.next >= found.end {
                let _ = timeout_at(wait_until, notified).await;
            }
        }
    }
}

fn whole(found: &PulledPlaces) -> Vec<(LogPosition, u32)> {
    found.places.iter().map(|place| (place.position, place.length)).collect()
}

/// Removes the messages that do not match a SQL filter. Returns the records of the others.
async fn only_matching(
    requests: &Requests,
    group: &Group,
    filter: &SqlFilter,
    found: &mut PulledPlaces,
) -> Result<Vec<Bytes>, AskError> {
    let mut records = requests.read_records(group, whole(found)).await?;
    let wanted: Vec<bool> = records.iter().map(|record| filter.wants(record)).collect();
    let mut each = wanted.iter();
    found.places.retain(|_| *each.next().expect("a verdict for each record"));
    let mut each = wanted.iter();
    records.retain(|_| *each.next().expect("a verdict for each record"));
    Ok(records)
}

/// Reads a queue once. Reads it on this thread if its rows are in memory.
async fn look_for(group: &Group, pull: &Pull) -> Result<PulledPlaces, AskError> {
    let (queue, from, max) = (pull.queue, pull.offset, usize::from(pull.max));
    let view = group.replica().broker().view(queue, from);
    if !view.is_cold(from.max(view.first))
        && let Ok(Ok(found)) = view.pull(from, max, &pull.filter)
    {
        return Ok(found);
    }
    let (group, filter) = (group.clone(), pull.filter.clone());
    blocking(move || look(&group, queue, from, |view| view.pull(from, max, &filter))).await
}

/// Reads a queue, and repeats that if retention deleted its messages meanwhile. May block on the disk.
pub(crate) fn look<F>(
    group: &Group,
    queue: QueueKey,
    from: u64,
    mut read: impl FnMut(&QueueView<GroupTables>) -> Result<Result<F, Trimmed>, MachineFailure>,
) -> Result<F, AskError> {
    for _ in 0..LOOKS_MAX {
        let view = group.replica().broker().view(queue, from);
        match read(&view) {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(Trimmed)) => {}
            Err(failure) => return Err(AskError::Failed(failure.to_string())),
        }
    }
    Err(AskError::Failed("retention is deleting these messages".to_owned()))
}
