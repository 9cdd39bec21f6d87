//! Reads queues of one broker group from their offsets on, without leases, at once or after a wait.

use bytes::Bytes;
use machine::filter::SqlFilter;
use machine::names::QueueKey;
use machine::query::{Pull, Pulled, PulledPlaces, Query, Read};
use machine::request::Filter;
use machine::{MachineFailure, QueueView, Trimmed};
use store::position::LogPosition;
use store::tables::GroupTables;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::limits::LOOKS_MAX;
use crate::requests::ask::{AskError, Source, blocking, failed};
use crate::requests::load::complete;
use crate::requests::read::Reading;
use crate::requests::{Messages, Requests};
use crate::routing::Reply;

/// The messages of a read, by the number of the queue.
type Places = Vec<(u32, PulledPlaces)>;

/// Messages, and their records in the same order.
pub(super) type Found = (Places, Vec<Bytes>);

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
            Ok(Pulled { found, records, is_checked: false })
        })
    }
}

impl Requests {
    /// See [`crate::node::Messages::pull`], which is the case with one queue. Waiting writes nothing to the log.
    pub(super) async fn read_here(
        &self,
        group: &Group,
        mut read: Read,
        source: Source,
        wait_until: Instant,
    ) -> Result<Found, AskError> {
        if read.from.is_empty() {
            return Err(failed("expected a queue to read"));
        }
        let filter = sql_filter(&read)?;
        loop {
            let notify = group.wakers.of(read.topic);
            let notified = notify.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if self.router.is_stopping() {
                return Err(AskError::NotLeader);
            }
            let term = self.until_serving(group, source, wait_until).await?;
            let mut places = look_for(group, &read).await?;
            let records = self.read_first(group, source, whole(&places)).await?;
            keep_first(&mut places, records.len());
            let (places, records) = only_matching(filter.as_ref(), (places, records));
            // The scan continues at `next`, which is beyond the end only if the offset is.
            let beyond = source == Source::Leader && places.iter().any(|(_, found)| found.next > found.end);
            if !records.is_empty() || beyond || Instant::now() >= wait_until {
                return self.confirmed(group, term, (places, records)).await;
            }
            if advance(&mut read, &places) {
                let _ = timeout_at(wait_until, notified).await;
            }
        }
    }

    /// Reads this node's replica once, whether it leads or not. Fails for tiered messages that only the object store has.
    /// The flag is [`Pulled::is_checked`]. With [`Reading::PlacesFirst`] it may leave out all records.
    pub(super) async fn read_replica(
        &self,
        group: &Group,
        read: &Read,
        reading: Reading,
    ) -> Result<(Found, bool), AskError> {
        let filter = sql_filter(read)?;
        let places = look_for(group, read).await?;
        if reading == Reading::PlacesFirst && filter.is_none() && are_logged(group, &places) {
            return Ok(((places, Vec::new()), false));
        }
        let (logged, is_checked) = self.read_logged(group, Source::Replica, whole(&places)).await?;
        Ok((only_matching(filter.as_ref(), (places, complete(logged)?)), is_checked))
    }

    /// Adds the records to results from this node's replica.
    pub(super) async fn load_replica(
        &self,
        group: &Group,
        results: Vec<&mut Pulled>,
    ) -> Result<(), AskError> {
        let places = positions(results.iter().map(|pulled| &pulled.found));
        // A follower waits for one turn. No other disk would answer in place of the leader's.
        let (logged, is_checked) = self.read_logged(group, Source::Leader, places).await?;
        let mut records = complete(logged)?.into_iter();
        for pulled in results {
            pulled.records = records.by_ref().take(pulled.found.places.len()).collect();
            pulled.is_checked = is_checked;
        }
        Ok(())
    }
}

/// Whether the log of this replica has not deleted any of the records.
fn are_logged(group: &Group, places: &Places) -> bool {
    let oldest = group.store.log().pointers().oldest_position;
    places.iter().flat_map(|(_, found)| &found.places).all(|place| place.position >= oldest)
}

fn sql_filter(read: &Read) -> Result<Option<SqlFilter>, AskError> {
    match &read.filter {
        Filter::Sql(text) => SqlFilter::parse(text).map(Some).map_err(failed),
        Filter::All | Filter::AnyOf(_) => Ok(None),
    }
}

/// Moves a read past the messages that it has scanned in vain. Returns whether all its queues are at their ends.
fn advance(read: &mut Read, places: &Places) -> bool {
    // The places are in the order of the read.
    let mut from = read.from.iter_mut();
    for (number, found) in places {
        let (_, offset) = from.find(|(asked, _)| asked == number).expect("a queue of the read");
        *offset = found.next;
    }
    read.from.rotate_left(1);
    places.len() == read.from.len() && places.iter().all(|(_, found)| found.next >= found.end)
}

/// Ends a result after `count` messages. The next read then starts at the first message that is left out.
fn keep_first(places: &mut Places, mut count: usize) {
    let mut is_cut = false;
    places.retain_mut(|(_, found)| {
        if is_cut {
            return false;
        }
        if let Some(left_out) = found.places.get(count) {
            found.next = left_out.offset;
            found.places.truncate(count);
            is_cut = true;
        }
        count -= found.places.len();
        true
    });
}

fn whole(places: &Places) -> Vec<(LogPosition, u32)> {
    positions(places.iter().map(|(_, found)| found))
}

fn positions<'a>(queues: impl Iterator<Item = &'a PulledPlaces> + Clone) -> Vec<(LogPosition, u32)> {
    let mut all = Vec::with_capacity(queues.clone().map(|found| found.places.len()).sum());
    for found in queues {
        all.extend(found.places.iter().map(|place| (place.position, place.length)));
    }
    all
}

/// Removes the messages that do not match a SQL filter.
fn only_matching(filter: Option<&SqlFilter>, (mut places, records): Found) -> Found {
    let Some(filter) = filter else { return (places, records) };
    let mut records = records.into_iter();
    let mut matching = Vec::new();
    for (_, found) in &mut places {
        found.places.retain(|_| {
            let record = records.next().expect("a record for each place");
            let is_wanted = filter.wants(&record);
            // A slice would keep the other records in memory, where no limit counts them.
            matching.extend(is_wanted.then(|| Bytes::copy_from_slice(&record)));
            is_wanted
        });
    }
    (places, matching)
}

/// Reads the queues once. Reads them on this thread if their rows are in memory.
async fn look_for(group: &Group, read: &Read) -> Result<Places, AskError> {
    let views = group.replica().broker().views(read);
    let is_cold = views.iter().zip(&read.from).any(|(view, (_, from))| view.is_cold(view.first.max(*from)));
    if !is_cold && let Ok(Ok(found)) = QueueView::read_all(&views, read) {
        return Ok(found);
    }
    let (group, read) = (group.clone(), read.clone());
    blocking(move || {
        until_untrimmed(|| {
            let views = group.replica().broker().views(&read);
            QueueView::read_all(&views, &read)
        })
    })
    .await
}

/// Reads a queue, and repeats that if retention deleted its messages meanwhile. May block on the disk.
pub(crate) fn look<F>(
    group: &Group,
    queue: QueueKey,
    from: u64,
    mut read: impl FnMut(&QueueView<GroupTables>) -> Result<Result<F, Trimmed>, MachineFailure>,
) -> Result<F, AskError> {
    until_untrimmed(|| {
        let view = group.replica().broker().view(queue, from);
        read(&view)
    })
}

fn until_untrimmed<F>(
    mut read: impl FnMut() -> Result<Result<F, Trimmed>, MachineFailure>,
) -> Result<F, AskError> {
    for _ in 0..LOOKS_MAX {
        match read() {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(Trimmed)) => {}
            Err(failure) => return Err(AskError::Failed(failure.to_string())),
        }
    }
    Err(AskError::Failed("retention is deleting these messages".to_owned()))
}
