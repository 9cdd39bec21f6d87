//! SQL filters of receives. The leader reads the next messages and decides which of them match. Its verdicts are part of the
//! command, so that all replicas lease the same messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use machine::command::{self, Verdict};
use machine::filter::SqlFilter;
use machine::request::{Filter, Receive};
use store::position::LogPosition;
use tokio::time::{Instant, timeout_at};

use crate::group::Group;
use crate::group::propose::ProposeError;
use crate::group::sql_verdicts::{self, Scan};
use crate::limits::{OLD_AHEAD_BYTES_MAX, SQL_SCAN_BYTES_MAX};
use crate::requests::Requests;
use crate::requests::ask::{AskError, Source};
use crate::requests::old_messages::{OldRecords, RETRY_PAUSE, within_limit};

/// A SQL filter that the leader applies to messages.
pub(crate) struct LeaderFilter {
    text: Arc<str>,
    filter: Arc<SqlFilter>,
    /// It waits for old messages until then.
    old_until: Instant,
    /// The number of its failed reads of old messages. Each one makes the next read begin with another queue.
    failures: AtomicUsize,
}

impl LeaderFilter {
    /// The SQL filter of a receive, if it has one. The edge has parsed the text already, but it may run another
    /// version of this program.
    pub fn of(receive: &Receive, old_until: Instant) -> Result<Option<LeaderFilter>, ProposeError> {
        let Filter::Sql(text) = &receive.filter else { return Ok(None) };
        let filter = SqlFilter::parse(text)
            .map_err(|error| ProposeError::Unknown(format!("the leader cannot read the filter: {error}")))?;
        let failures = AtomicUsize::new(0);
        Ok(Some(LeaderFilter { text: text.as_str().into(), filter: Arc::new(filter), old_until, failures }))
    }

    /// Filters messages. Reads the next old ones from packs first. If these do not come, it filters only the others.
    pub async fn scan(
        &self,
        requests: &Requests,
        group: &Group,
        receive: &Receive,
    ) -> Result<Scan, AskError> {
        let mut scan = self.scan_with(requests, group, receive, OldRecords::new()).await?;
        if scan.old.is_empty() || scan.due {
            return Ok(scan);
        }
        // A queue that waits at an unreadable message must not hide the old messages of the other queues.
        let turn = self.failures.load(Ordering::Relaxed) % receive.queues.len().max(1);
        if turn > 0 {
            let mut turned = receive.clone();
            turned.queues.rotate_left(turn);
            scan = self.scan_with(requests, group, &turned, OldRecords::new()).await?;
        }
        let places = within_limit(scan.old, OLD_AHEAD_BYTES_MAX);
        let positions: Vec<LogPosition> = places.iter().map(|(position, _)| *position).collect();
        let mut old = OldRecords::new();
        match timeout_at(self.old_until, requests.read_first(group, Source::Leader, places)).await {
            Ok(Ok(records)) => old.extend(positions.into_iter().zip(records)),
            Ok(Err(error)) => {
                tracing::debug!(group = %group.id, %error, "waiting");
                self.failures.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep_until(self.old_until.min(Instant::now() + RETRY_PAUSE)).await;
            }
            Err(_) => tracing::debug!(group = %group.id, "the object store does not answer in time"),
        }
        // New messages may have come meanwhile.
        self.scan_with(requests, group, receive, old).await
    }

    /// Filters messages, with some old ones. Reads the others from the log.
    pub async fn scan_with(
        &self,
        requests: &Requests,
        group: &Group,
        receive: &Receive,
        old: OldRecords,
    ) -> Result<Scan, AskError> {
        let (held, receive) = (group.clone(), receive.clone());
        let (text, filter) = (self.text.clone(), self.filter.clone());
        let read = requests.read_log((group.id, Source::Leader), SQL_SCAN_BYTES_MAX as u64, move || {
            let scan = sql_verdicts::scan(&held, &receive, (&*filter, &*text), &old);
            scan.map_err(|error| AskError::Failed(format!("cannot filter messages: {error}")))
        });
        Ok(read.await?.0)
    }
}

/// The command of a receive. Only one with a SQL filter has verdicts.
pub(crate) fn command_of(receive: &Receive, verdicts: &[Verdict]) -> Bytes {
    match receive.filter {
        Filter::Sql(_) => command::encode_receive_with_verdicts(receive, verdicts),
        Filter::All | Filter::AnyOf(_) => command::encode_receive(receive),
    }
}
