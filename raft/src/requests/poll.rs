//! Waits at the leader until a receive would find messages. Waiting writes nothing to the log.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use machine::names::{QueueKey, TopicId};
use machine::request::{Filter, Isolation, Receive};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;
use tokio::time::{Instant, sleep_until};

use crate::clock;
use crate::group::Group;
use crate::group::propose::ProposeError;
use crate::group::sql_verdicts::Scan;
use crate::group::wakers::LiteWait;
use crate::latest::Latest;
use crate::limits::CLAIMED_POLL_WAIT;
use crate::requests::Requests;
use crate::requests::ask::SERVES_SOON;
use crate::requests::claims::Claim;
use crate::requests::leader_filter::{LeaderFilter, command_of};
use crate::requests::lines::Place;
use crate::requests::receive::unknown;
use crate::routing::route::Leader;

/// The next step of a poll that has found messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Then {
    /// It proposes its receive. `is_first`: it has not proposed that receive yet.
    Lease { is_first: bool },
    /// It tells its edge, which waits for several broker groups and sends a receive to one of them.
    Call,
}

/// A receive that would find messages.
pub(super) struct Due<'a> {
    pub command: Bytes,
    /// Whether the messages can be in packs.
    pub is_old: bool,
    /// Kept until the log has answered. `None`: the receive finds others than unread messages, or old ones.
    pub claim: Option<Claim<'a>>,
    /// Kept as long, instead of a claim. Otherwise every poll of the line would propose a receive for the same message.
    pub turn: Option<Place<'a>>,
}

/// The messages that a poll has found.
pub(super) enum Seen<'a> {
    /// The receive would lease some.
    Due(Due<'a>),
    /// Other receives have claimed them all. The future resolves when such a claim ends.
    Claimed(OwnedNotified),
    /// None yet, and the filter has not read them all.
    Unfiltered,
    /// The leader does not serve yet. Its log may have leases of this attempt, which no other poll would see.
    Elected,
    /// None.
    Nothing,
}

/// The state machine's view of a receive, at one moment.
struct View {
    is_due: bool,
    has_room: bool,
    has_retry: bool,
    is_old: bool,
    /// The amounts from which the receive claims.
    claimable: Option<Vec<(QueueKey, u64)>>,
}

/// The notifications for the poll that has the turn.
struct Signals<'a> {
    messages: Arc<Notify>,
    room: Option<Arc<Notify>>,
    _lite: Option<LiteWait<'a>>,
}

impl<'a> Signals<'a> {
    fn of(group: &'a Group, receive: &Receive) -> Signals<'a> {
        let lite = receive.lite.as_ref().map(|hashes| group.wakers.of_lite(receive.topic, hashes));
        Signals {
            messages: lite.as_ref().map_or_else(|| group.wakers.of(receive.topic), |it| it.notify.clone()),
            room: needs_room(receive).then(|| group.wakers.of_consumer(receive.consumer)),
            _lite: lite,
        }
    }

    /// Resolves at the first notification after this call.
    fn next(&self) -> impl Future<Output = ()> + use<> {
        let messages = self.messages.clone().notified_owned();
        let room = self.room.clone().map(Notify::notified_owned);
        async move {
            tokio::select! {
                biased;
                () = messages => {}
                () = or_never(room) => {}
            }
        }
    }
}

async fn or_never(notified: Option<OwnedNotified>) {
    match notified {
        Some(notified) => notified.await,
        None => std::future::pending().await,
    }
}

/// Whether a poll also waits for the end of other leases of its consumer group. Other polls wait only for messages.
fn needs_room(receive: &Receive) -> bool {
    receive.in_flight_max.is_some() || receive.rules.isolation == Isolation::Client
}

impl Requests {
    /// Waits until a receive would find messages. Returns false only if it would find none: messages that are claimed or
    /// unfiltered at `wait_until` may be for it.
    pub(super) async fn until_ready(
        &self,
        group: &Group,
        receive: &Receive,
        wait_until: Instant,
    ) -> Result<bool, ProposeError> {
        let filter = LeaderFilter::of(receive, wait_until)?;
        let seen = self.until_due(group, receive, filter.as_ref(), wait_until, Then::Call).await?;
        Ok(!matches!(seen, Seen::Nothing))
    }

    /// As [`Requests::until_ready`], but returns the result of its last look.
    pub(super) async fn until_due(
        &self,
        group: &Group,
        receive: &Receive,
        filter: Option<&LeaderFilter>,
        wait_until: Instant,
        then: Then,
    ) -> Result<Seen<'_>, ProposeError> {
        self.subscribe_if_paused(group, receive)?;
        // Messages are announced only while their topic has a handle, which must also hold while the turn passes.
        let _polled = receive.lite.is_none().then(|| group.wakers.of(receive.topic));
        let mut signals = None;
        let mut place: Option<Place<'_>> = None;
        while self.until_resumed(receive.consumer, wait_until).await {
            let signalled = signals.get_or_insert_with(|| Signals::of(group, receive)).next();
            let resolved = with_queues(group, receive);
            let looked_ms = clock::now_ms();
            // Unwanted messages may never stop arriving. So after its wait a receive skips them only to reach a wanted one.
            let may_skip = then == (Then::Lease { is_first: true }) || Instant::now() < wait_until;
            let (seen, has_retry) = self.look(group, &resolved, filter, wait_until, may_skip).await?;
            let now = Instant::now();
            let mut claimed = None;
            let mut check_by = wait_until;
            match seen {
                Seen::Due(mut due) => {
                    let unclaimed = due.claim.as_ref().map_or(1, Claim::available);
                    let caller = place.as_ref().filter(|_| then == Then::Call && now < wait_until);
                    let Some(Err(later)) = caller.map(|place| place.call(unclaimed, receive.max, now)) else {
                        // The object store can take long, and must not delay the line.
                        due.turn = place.filter(|_| due.claim.is_none() && !due.is_old);
                        return Ok(Seen::Due(due));
                    };
                    check_by = later.min(wait_until);
                }
                last if now >= wait_until => return Ok(last),
                Seen::Claimed(ended) => claimed = Some(ended),
                Seen::Unfiltered => continue,
                Seen::Elected => {
                    sleep_until((now + SERVES_SOON).min(wait_until)).await;
                    continue;
                }
                Seen::Nothing => {}
            }
            place.take_if(|place| place.has_retry() != has_retry);
            let place = place.get_or_insert_with(|| self.lines.join(receive, has_retry));
            let has_turn = place.has_turn();
            if has_turn {
                check_by = self.next_check(group, &resolved, looked_ms, check_by);
            } else {
                signals = None;
                if claimed.is_some() {
                    check_by = check_by.min(now + CLAIMED_POLL_WAIT);
                }
            }
            tokio::select! {
                biased;
                () = place.woken() => {}
                () = signalled, if has_turn => {}
                () = or_never(claimed), if has_turn => {}
                () = sleep_until(check_by) => {}
            }
        }
        Ok(Seen::Nothing)
    }

    /// Looks for messages of a receive, and claims them. Also returns whether its client has an isolated retry.
    async fn look(
        &self,
        group: &Group,
        receive: &Receive,
        filter: Option<&LeaderFilter>,
        wait_until: Instant,
        may_skip: bool,
    ) -> Result<(Seen<'_>, bool), ProposeError> {
        self.looks.fetch_add(1, Ordering::Relaxed);
        if !group.serves(self.router.id) {
            return match self.router.leader(group.id) {
                // Elected, but it has not applied an entry of its own term yet (rule R8): it cannot know whether
                // there are messages.
                Leader::Here if Instant::now() < wait_until => Ok((Seen::Elected, false)),
                _ => Err(ProposeError::NotLeader(group.leader())),
            };
        }
        // Unwanted messages count as unacknowledged until they are skipped. The backlog of a keeping topic and the clearance for
        // a spread depend on that count, so there they are skipped at once.
        let skips = may_skip
            && receive.filter != Filter::All
            && (self.keeping.contains(&self.router.catalog.latest(), receive.topic)
                || receive.fifo && is_before_fence(group, receive));
        let view = view(group, receive, skips);
        let scan = match filter {
            Some(filter) if view.has_room => filter.scan(self, group, receive).await.map_err(unknown)?,
            _ => Scan::default(),
        };
        let has_skipped = skips && scan.verdicts.iter().any(|it| it.matches.first() != Some(&it.from));
        if !view.is_due && !scan.due && !has_skipped {
            return Ok((if scan.more { Seen::Unfiltered } else { Seen::Nothing }, view.has_retry));
        }
        // A push consumer gets a large batch only from a backlog that is enough for all.
        let large = receive.rules.size.large.filter(|large| large.one_in == 0);
        let max = large.map_or(receive.max, |large| large.max);
        let claim = view.claimable.map(|it| self.claims.claim(receive.consumer, &it, max.into()));
        let seen = match claim.transpose() {
            Err(ended) => Seen::Claimed(ended),
            Ok(claim) => Seen::Due(Due {
                command: command_of(receive, &scan.verdicts),
                is_old: view.is_old,
                claim: claim.filter(|claim| claim.available() > 0),
                turn: None,
            }),
        };
        Ok((seen, view.has_retry))
    }

    /// The time of the next check if nothing wakes the poll: when the next lease ends, when a retry is no longer alone, or
    /// soon after an election. The last check was at `looked_ms` or later.
    fn next_check(&self, group: &Group, receive: &Receive, looked_ms: u64, latest: Instant) -> Instant {
        if !group.serves(self.router.id) {
            return (Instant::now() + SERVES_SOON).min(latest);
        }
        let next_ms = {
            let replica = group.replica();
            let machine = replica.broker();
            let by_leases = || match needs_room(receive) {
                true => machine.next_end_ms(receive.consumer, looked_ms),
                false => machine.next_wake_ms(receive.consumer, receive.topic, &receive.queues),
            };
            let in_rate_ms = machine.next_in_rate_ms(receive.consumer, receive.interval_ns, looked_ms);
            in_rate_ms.or_else(by_leases).into_iter().chain(machine.busy_until_ms(receive, looked_ms)).min()
        };
        match next_ms {
            None => latest,
            Some(at_ms) => {
                let wait = Duration::from_millis(at_ms.saturating_sub(clock::now_ms()).max(1));
                (Instant::now() + wait).min(latest)
            }
        }
    }
}

/// The receive with the present queues of its lite topics, if it reads any.
fn with_queues<'a>(group: &Group, receive: &'a Receive) -> Cow<'a, Receive> {
    if receive.lite.is_none() {
        return Cow::Borrowed(receive);
    }
    let queues = group.replica().broker().lite_queues(receive, clock::now_ms());
    Cow::Owned(Receive { queues, lite: None, ..receive.clone() })
}

/// Whether a receive has unread messages from before a spread.
fn is_before_fence(group: &Group, receive: &Receive) -> bool {
    let replica = group.replica();
    replica.broker().is_before_fence(receive)
}

/// `skips`: whether a receive is also due for messages that its tags do not accept.
fn view(group: &Group, receive: &Receive, skips: bool) -> View {
    let now_ms = clock::now_ms();
    let is_sql = matches!(receive.filter, Filter::Sql(_));
    let unfiltered = (skips && !is_sql).then(|| Receive { filter: Filter::All, ..receive.clone() });
    let replica = group.replica();
    let machine = replica.broker();
    let is_there = machine.would_deliver(unfiltered.as_ref().unwrap_or(receive), now_ms);
    let has_room = machine.has_room(receive, now_ms);
    // A SQL filter must read a message before the receive is proposed.
    let coming = |queue| match has_room && !is_sql && machine.would_take_next(receive, queue) {
        true => group.wakers.coming.count(queue, &receive.filter),
        false => 0,
    };
    let mut claimable = machine.only_unread(receive, now_ms);
    let mut messages = 0;
    for (queue, count) in claimable.iter_mut().flatten() {
        // Otherwise the receive wants none of the unread messages.
        let wanted = if is_there || is_sql { *count } else { 0 };
        *count = wanted + coming(*queue);
        messages += *count;
    }
    let in_flight = || machine.in_flight(receive.consumer, now_ms);
    let room = receive.in_flight_max.map_or(u64::MAX, |max| max.saturating_sub(in_flight()));
    let room = room.min(machine.room_in_rate(receive.consumer, receive.interval_ns, now_ms));
    if has_room && room < messages {
        // The room is scarcer than the messages, so the receives claim room. Ids of topics start at 1.
        claimable = Some(vec![(QueueKey { topic: TopicId(0), number: group.id.0 }, room)]);
    }
    View {
        is_due: is_there || !is_sql && messages > 0,
        has_room,
        has_retry: machine.has_open_retry(receive, now_ms),
        is_old: machine.may_lease_old(receive, now_ms),
        claimable,
    }
}
