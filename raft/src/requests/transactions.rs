//! Ends transactions: when their producers say so, after a transaction check, or when they expire.
//!
//! Only a check that reached a producer counts towards the limit. If none of the topic's producers is connected, for
//! example during their upgrade, a transaction stays open, but at most for `open_max`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use machine::catalog::Topic;
use machine::names::{NodeId, RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::query::{MessagePlace, Query, TransactionPlace};
use machine::request::{KeyTimes, Published, Resolution, Transaction};
use machine::{End, HalfRow, Machine, command};
use proto::peer;
use store::record::MessageRecord;
use store::tables::GroupTables;
use store::tables::waiting::pending::Pending;
use tokio::time::{Instant, timeout};

use crate::clock;
use crate::group::Group;
use crate::latest::Latest;
use crate::limits::{CHECKS_MAX, TRANSACTIONS_LISTED_MAX};
use crate::peers::pool::Lane;
use crate::requests::ask::{AskError, Source, cannot_read};
use crate::requests::{Messages, Requests, Search};
use crate::routing::Reply;
use crate::routing::submit::unexpected;

/// Interval at which a node checks whether it leads the broker group.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// If no producer is connected, the next search for one follows after this time. For an older transaction it follows
/// after a quarter of the transaction's age.
const UNHEARD_AGAIN_MIN: Duration = Duration::from_secs(5);
const UNHEARD_AGE_SHARE: u32 = 4;
const PEER_ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);
const LOG_ANSWER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Checks the broker group's transactions until the node stops.
pub(crate) async fn keep_checking(requests: Arc<Requests>, group: Group) {
    requests.router.when_due(&group, LOOK_EVERY, || async { Some(check_due(&requests, &group).await) }).await;
}

/// Checks all transactions that are due. Returns the time of the next check.
async fn check_due(requests: &Requests, group: &Group) -> Instant {
    loop {
        let now_ms = clock::now_ms();
        let (due, next_ms) = {
            let replica = group.replica();
            let machine = replica.broker();
            (machine.checks_due(now_ms, CHECKS_MAX), machine.next_check_ms())
        };
        if due.is_empty() {
            let wait =
                next_ms.map_or(LOOK_EVERY, |next| Duration::from_millis(next.saturating_sub(now_ms) + 1));
            return (Instant::now() + wait).min(requests.router.rhythm.next(LOOK_EVERY));
        }
        let Asked { notes, all_expired } = ask_all(requests, group, due, now_ms).await;
        for ((counted, again), numbers) in notes {
            let command = command::encode_note_checks(&numbers, again.as_millis() as u64, counted);
            if let Err(error) =
                requests.router.submit_done(group.id, command, Instant::now() + LOG_ANSWER_WAIT_MAX).await
            {
                tracing::warn!(group = %group.id, %error, "cannot record transaction checks");
                return Instant::now() + LOOK_EVERY;
            }
        }
        if !all_expired {
            // An overloaded log refuses a command at once. Without a pause, this loop would keep a processor from the work
            // that ends the overload.
            return Instant::now() + LOOK_EVERY;
        }
    }
}

/// The result of checking transactions.
struct Asked {
    /// The numbers of those that remain open, by whether a producer was asked, and by the time until the next check.
    notes: BTreeMap<(bool, Duration), Vec<u64>>,
    /// Whether the log has ended all those that were to expire.
    all_expired: bool,
}

/// Checks each transaction, or expires it.
async fn ask_all(requests: &Requests, group: &Group, due: Vec<HalfRow>, now_ms: u64) -> Asked {
    let checks = requests.transaction_checks;
    let mut notes: BTreeMap<(bool, Duration), Vec<u64>> = BTreeMap::new();
    let mut all_expired = true;
    let expired_before_ms = clock::stored_before_ms(checks.open_max.as_millis() as u64);
    let mut silent = BTreeSet::new();
    for half in due {
        let open = Duration::from_millis(now_ms.saturating_sub(half.stored_ms));
        if half.checks >= checks.limit || half.stored_ms < expired_before_ms {
            all_expired &= give_up(requests, group, &half).await;
        } else if ask(requests, group, &half, &mut silent).await {
            notes.entry((true, checks.interval)).or_default().push(half.number);
        } else {
            notes.entry((false, unheard_again(open, checks.interval))).or_default().push(half.number);
        }
    }
    Asked { notes, all_expired }
}

/// Time until the next search for a producer if none was connected. In whole seconds if possible, so that
/// transactions of about the same age are recorded together.
fn unheard_again(open: Duration, interval: Duration) -> Duration {
    let wait = Duration::from_secs((open / UNHEARD_AGE_SHARE).as_secs());
    wait.max(UNHEARD_AGAIN_MIN).min(interval)
}

/// Expires a transaction. Returns whether the log has answered.
async fn give_up(requests: &Requests, group: &Group, half: &HalfRow) -> bool {
    let transaction = transaction_of(group.id, half);
    let command = command::encode_end_transaction(&transaction, Resolution::GiveUp);
    let deadline = Instant::now() + LOG_ANSWER_WAIT_MAX;
    let ended = requests.router.submit(group.id, command, deadline).await;
    match &ended {
        Ok(_) => tracing::warn!(
            group = %group.id,
            topic = half.message.queue.0,
            checks = half.checks,
            "transaction expired; its message can be inspected for up to a day"
        ),
        Err(error) => tracing::warn!(group = %group.id, %error, "cannot expire a transaction"),
    }
    ended.is_ok()
}

/// The producers that can get a check: those of a topic, and over the protocol of RocketMQ 4 those of one producer group.
type Audience = (TopicId, Option<String>);

/// Sends the transaction check to a producer, on this node or another one. Returns whether a producer was connected. `silent`
/// collects the audiences without one, so that all their transactions together cost only one search.
async fn ask(requests: &Requests, group: &Group, half: &HalfRow, silent: &mut BTreeSet<Audience>) -> bool {
    let entry = half.message.entry;
    let log = group.store.log().clone();
    let work = move || log.read_record(entry.position, entry.length).map_err(cannot_read);
    let record = match requests.read_log((group.id, Source::Leader), entry.length.into(), work).await {
        Ok((record, _room)) => record,
        Err(AskError::Failed(error)) => {
            tracing::error!(group = %group.id, %error, "cannot read a half message");
            return false;
        }
        Err(AskError::NotLeader) => return false,
    };
    let transaction = transaction_of(group.id, half);
    let message = MessageRecord::decode(&record).unwrap_or_default();
    let audience = (transaction.topic, message.producer_group().map(str::to_owned));
    if silent.contains(&audience) {
        return false;
    }
    if requests.check_transaction_here(&transaction, &record) {
        return true;
    }
    for peer in requests.router.peers.ids().into_iter().filter(|peer| requests.router.presence.is_up(*peer)) {
        if requests.check_transaction_at(peer, &transaction, &record).await {
            return true;
        }
    }
    silent.insert(audience);
    false
}

fn transaction_of(group: RaftGroupId, half: &HalfRow) -> Transaction {
    Transaction { group, topic: TopicId(half.message.queue.0), number: half.number, id: half.message.id }
}

/// Open transactions, and those that expired recently, at most `max` of each, the oldest first.
pub(crate) fn places(machine: &Machine<GroupTables>, max: usize) -> Vec<TransactionPlace> {
    let place = |message: &Pending, stored_ms: u64| MessagePlace {
        offset: 0,
        stored_ms,
        position: message.entry.position,
        length: message.entry.length,
    };
    let open = machine.half_messages().take(max).map(|half| TransactionPlace {
        number: half.number,
        topic: half.message.queue.0,
        id: Some(half.message.id),
        message: place(&half.message, half.stored_ms),
        checks: half.checks,
        next_check_ms: Some(half.next_check_ms),
        given_up_ms: None,
    });
    let given_up = machine.given_up().filter_map(|ended| match &ended.end {
        // Its record is not pinned.
        End::GivenUp { message, stored_ms, checks } if message.entry.position >= machine.floor() => {
            Some(TransactionPlace {
                number: ended.number,
                topic: message.queue.0,
                id: Some(message.id),
                message: place(message, *stored_ms),
                checks: *checks,
                next_check_ms: None,
                given_up_ms: Some(ended.ended_ms),
            })
        }
        _ => None,
    });
    open.chain(given_up.take(max)).collect()
}

/// A list of transactions.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// Their half messages.
    pub messages: Vec<HalfMessage>,
    /// A broker group has more open transactions than the list.
    pub more_open: bool,
    /// A broker group has more expired ones.
    pub more_expired: bool,
}

/// A half message with its record.
#[derive(Clone, Debug)]
pub struct HalfMessage {
    /// The broker group that has it.
    pub group: RaftGroupId,
    /// Its transaction, and the location of its record.
    pub place: TransactionPlace,
    /// The record, without its body.
    pub record: Bytes,
}

impl<'a> Messages<'a> {
    /// Ends a transaction. A repeated call gets the same result. `Some` is the location of the committed message. A commit
    /// needs its `topic`: without it, a business key is compared with the times from the start of the transaction.
    ///
    /// # Errors
    /// [`machine::request::Rejection::TransactionOver`] if the transaction ended in another way, or never existed.
    #[inline(never)]
    pub fn end_transaction(
        self,
        transaction: Transaction,
        resolution: Resolution,
        topic: Option<&Topic>,
        deadline: Instant,
    ) -> Reply<'a, Option<Published>> {
        let key_times = topic.map(KeyTimes::of);
        Box::pin(async move {
            let level = self.router.catalog.latest().feature_level;
            let command = command::encode_end_transaction_at(&transaction, resolution, key_times, level);
            match self.router.submit(transaction.group, command, deadline).await? {
                Outcome::Published(published) => Ok(Some(published)),
                Outcome::Done => Ok(None),
                other => Err(unexpected(other)),
            }
        })
    }
}

impl<'a> Search<'a> {
    /// Open transactions, and those that expired within the last day and are still in the log. At most `max` of both
    /// kinds from each broker group, the oldest first.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if a broker group had no leader until the deadline.
    #[inline(never)]
    pub fn transactions(self, max: usize, deadline: Instant) -> Reply<'a, Transactions> {
        Box::pin(async move {
            let max = max.min(TRANSACTIONS_LISTED_MAX);
            let mut found = Transactions::default();
            for group in self.router.broker_groups() {
                // One more than the limit, to see whether there are more.
                let question = Query::Transactions { max: max + 1 };
                let (places, records): (Vec<TransactionPlace>, _) =
                    self.requests.ask_records(group, question, Source::Leader, deadline, deadline).await?;
                let half = |(place, record)| HalfMessage { group, place, record };
                let (open, expired): (Vec<_>, Vec<_>) =
                    places.into_iter().zip(records).map(half).partition(|it| it.place.given_up_ms.is_none());
                found.more_open |= open.len() > max;
                found.more_expired |= expired.len() > max;
                found.messages.extend(open.into_iter().take(max).chain(expired.into_iter().take(max)));
            }
            Ok(found)
        })
    }
}

impl Requests {
    /// Asks a producer that is connected to this node. Returns whether there is one.
    fn check_transaction_here(&self, transaction: &Transaction, record: &Bytes) -> bool {
        let Some(clients) = self.clients.get().and_then(Weak::upgrade) else { return false };
        match MessageRecord::decode(record) {
            Ok(message) => clients.check_transaction(&message.topic, transaction, record),
            Err(error) => {
                tracing::error!(?transaction, %error, "cannot read a half message");
                false
            }
        }
    }

    async fn check_transaction_at(&self, peer: NodeId, transaction: &Transaction, record: &Bytes) -> bool {
        let Ok(mut client) = self.router.peers.client(peer, Lane::Requests) else { return false };
        let request = peer::CheckTransactionRequest {
            group: transaction.group.0,
            number: transaction.number,
            id: Bytes::copy_from_slice(&transaction.id.to_le_bytes()),
            topic: transaction.topic.0,
            record: record.clone(),
        };
        let answer = timeout(PEER_ANSWER_WAIT_MAX, client.check_transaction(request)).await;
        matches!(answer, Ok(Ok(response)) if response.get_ref().asked)
    }

    /// Answers a peer that has no connected producer of the topic.
    pub(crate) fn check_transaction_for_peer(
        &self,
        request: &peer::CheckTransactionRequest,
    ) -> peer::CheckTransactionResponse {
        let Ok(id) = <[u8; 16]>::try_from(&request.id[..]) else {
            return peer::CheckTransactionResponse { asked: false };
        };
        let transaction = Transaction {
            group: RaftGroupId(request.group),
            topic: TopicId(request.topic),
            number: request.number,
            id: u128::from_le_bytes(id),
        };
        peer::CheckTransactionResponse { asked: self.check_transaction_here(&transaction, &request.record) }
    }
}

/// The clients that are connected to this node.
pub trait Clients: Send + Sync + 'static {
    /// Asks a producer of `topic` how a transaction ended. `record` is the half message. Returns whether a producer
    /// was connected. Its reply arrives as the end of the transaction.
    fn check_transaction(&self, topic: &str, transaction: &Transaction, record: &Bytes) -> bool;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_that_is_away_is_looked_for_less_and_less_often() {
        let seconds = Duration::from_secs;
        let again = |open_s| unheard_again(seconds(open_s), seconds(30)).as_secs();
        assert_eq!([6, 20, 40, 41, 90, 120, 72 * 3600].map(again), [5, 5, 10, 10, 22, 30, 30]);
        assert_eq!(
            unheard_again(seconds(6), seconds(1)),
            seconds(1),
            "the wait is longer than the check interval"
        );
    }
}
