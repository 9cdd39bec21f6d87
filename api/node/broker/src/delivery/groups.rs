//! Receives from a topic whose queues are in several broker groups.

use std::future::pending;

use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use machine::features::FeatureLevel;
use machine::names::QueueKey;
use machine::request::{Delivered, Receive, RequestError};
use raft::limits::RECEIVE_LAST_STEP;
use raft::node::Node;
use tokio::time::Instant;

use crate::delivery::undelivered::Unanswered;
use crate::limits::{GROUP_DOUBT_TIMEOUT, GROUP_TRY_TIMEOUT};

/// Leases messages from the first of `receives` that has some. Tries them in order, then waits for all of them until
/// `wait_until`. Returns an empty list if no message arrived. `is_short`: the wait may not outlast an election. Then the list is empty
/// only if every broker group has answered, with a leader that its quorum follows. Returns `None` if `changed` resolves during the
/// wait: the receives are then outdated.
///
/// # Errors
/// When no broker group answers. A group without a leader does not block the messages of the others. With `is_short`, also when
/// the time ends before the receive knows whether a message is ready.
pub async fn receive(
    node: &Node,
    unanswered: &mut Unanswered,
    receives: &[Receive],
    (wait_until, deadline): (Instant, Instant),
    is_short: bool,
    changed: impl Future<Output = ()>,
) -> Result<Option<Vec<Delivered>>, RequestError> {
    let until = (wait_until, deadline);
    let found = match receives {
        [only] if only.interval_ns == 0 => lease_unless(node, unanswered, only, until, changed).await?,
        _ => receive_unless(node, unanswered, receives, until, is_short, changed).await?,
    };
    if !is_short || found.as_ref().is_none_or(|found| !found.is_empty()) {
        return Ok(found);
    }
    // A caller takes this answer for the end of its work. But a leader that is cut off finds nothing, however many messages its
    // successor has. Only a query is confirmed by a quorum, and the successor may be the one that answers it: so look again.
    let confirmations = receives.iter().filter_map(|receive| {
        let queue = QueueKey { topic: receive.topic, number: *receive.queues.first()? };
        Some(node.offsets().cursor_in(receive.group, queue, None, deadline))
    });
    try_join_all(confirmations).await?;
    Box::pin(lease_when_ready(node, unanswered, receives, until, is_short, pending())).await
}

/// As [`receive`], but returns `None` as soon as `changed` resolves: the receives are then outdated. Only the wait is
/// cancelled, never a receive that may have leased messages.
///
/// # Errors
/// As for [`receive`].
pub async fn receive_unless(
    node: &Node,
    unanswered: &mut Unanswered,
    receives: &[Receive],
    (wait_until, deadline): (Instant, Instant),
    is_short: bool,
    changed: impl Future<Output = ()>,
) -> Result<Option<Vec<Delivered>>, RequestError> {
    // A repeated attempt gets its earlier messages, also if a group before theirs has new ones. Otherwise no client would have
    // them, and their leases would be renewed.
    let others = if unanswered.can_repeat() { receives.get(1..).unwrap_or_default() } else { &[] };
    let earlier: Vec<Receive> =
        others.iter().filter_map(|other| node.messages().earlier_leases(other)).collect();
    for receive in earlier.iter().chain(receives) {
        if node.leader_of(receive.group).is_none() {
            // The wait below covers its other messages.
            note_silence(node, unanswered, receive);
        } else if let Ok(found) = try_group(node, unanswered, receive, deadline).await
            && !found.is_empty()
        {
            return Ok(Some(found));
        }
    }
    lease_when_ready(node, unanswered, receives, (wait_until, deadline), is_short, changed).await
}

/// The wait of [`receive_unless`]. It outlasts `wait_until` while a broker group may have messages and the deadline allows it.
async fn lease_when_ready(
    node: &Node,
    unanswered: &mut Unanswered,
    receives: &[Receive],
    (wait_until, deadline): (Instant, Instant),
    is_short: bool,
    changed: impl Future<Output = ()>,
) -> Result<Option<Vec<Delivered>>, RequestError> {
    tokio::pin!(changed);
    let is_over = || Instant::now() >= wait_until;
    let is_late = || is_over() && Instant::now() + RECEIVE_LAST_STEP >= deadline;
    loop {
        let wait = async {
            match receives {
                [] => {
                    tokio::time::sleep_until(wait_until).await;
                    Ok(None)
                }
                _ => first_ready(node, receives, (wait_until, deadline), is_short).await,
            }
        };
        let ready = tokio::select! {
            biased;
            () = &mut changed => return Ok(None),
            ready = wait => ready?,
        };
        // A late lease could miss the deadline, and a long poll must end without an error.
        let Some(ready) = ready.filter(|_| is_short || !is_late()) else { return Ok(Some(Vec::new())) };
        let found = match is_over() {
            // A try is too short for the leader to await claims, or to skip many messages.
            true => lease(node, unanswered, &receives[ready], (wait_until, deadline)).await?,
            false => try_group(node, unanswered, &receives[ready], deadline).await?,
        };
        if found.is_empty() && !is_late() {
            // Another consumer may have been faster: wait again.
            continue;
        }
        if found.is_empty() && is_short {
            let reason = "the time ended before the receive had looked at all messages".to_owned();
            return Err(RequestError::Unknown { reason });
        }
        return Ok(Some(found));
    }
}

async fn try_group(
    node: &Node,
    unanswered: &mut Unanswered,
    receive: &Receive,
    deadline: Instant,
) -> Result<Vec<Delivered>, RequestError> {
    let now = Instant::now();
    let answer = lease(node, unanswered, receive, (now, deadline.min(now + GROUP_TRY_TIMEOUT))).await;
    if !matches!(answer, Err(RequestError::Unknown { .. })) {
        return answer;
    }
    // The log may lease messages later. If the poll went on without them, no client would have them.
    lease(node, unanswered, receive, (now, deadline.min(now + GROUP_DOUBT_TIMEOUT))).await
}

async fn lease(
    node: &Node,
    unanswered: &mut Unanswered,
    receive: &Receive,
    (wait_until, deadline): (Instant, Instant),
) -> Result<Vec<Delivered>, RequestError> {
    unanswered.begin(receive);
    let answer = node.messages().receive(receive.clone(), wait_until, deadline).await;
    unanswered.end(receive, &answer);
    if answer.is_err() {
        note_silence(node, unanswered, receive);
    }
    answer
}

/// As [`lease`], but returns `None` as soon as `changed` resolves. The leader may be leasing messages at that moment, so the outcome
/// is unknown: a repeat of the attempt gets these messages, or they are released at the end of the poll. That release needs
/// [`FeatureLevel::WITHDRAWALS`], so below that level the wait keeps its settings.
async fn lease_unless(
    node: &Node,
    unanswered: &mut Unanswered,
    receive: &Receive,
    until: (Instant, Instant),
    changed: impl Future<Output = ()>,
) -> Result<Option<Vec<Delivered>>, RequestError> {
    let can_cancel = node.catalog().feature_level >= FeatureLevel::WITHDRAWALS;
    tokio::select! {
        biased;
        found = lease(node, unanswered, receive, until) => return found.map(Some),
        () = changed, if can_cancel => {}
    }
    unanswered.end(receive, &Err(RequestError::Unknown { reason: "the settings have changed".to_owned() }));
    // Under stricter settings the repeat proposes nothing, and nothing would wake it when the log leases these messages.
    let deadline = until.1.min(Instant::now() + GROUP_DOUBT_TIMEOUT);
    if let Err(error) = node.messages().until_applied(receive, deadline).await {
        tracing::debug!(%error, "cannot await the leases of a cancelled receive");
    }
    Ok(None)
}

/// A broker group that does not answer may have leases from an earlier call with this attempt.
fn note_silence(node: &Node, unanswered: &mut Unanswered, receive: &Receive) {
    if unanswered.can_repeat() && node.messages().earlier_leases(receive).is_some() {
        unanswered.begin(receive);
    }
}

/// The index of the first receive that has messages, or `None` if none has some by `wait_until`. An election at the end of a poll
/// is no error: this fails only if no group has a leader that answers by `deadline`, or with `needs_all` if one has none.
async fn first_ready(
    node: &Node,
    receives: &[Receive],
    (wait_until, deadline): (Instant, Instant),
    needs_all: bool,
) -> Result<Option<usize>, RequestError> {
    let wait =
        |(at, receive)| async move { (at, node.messages().wait_ready(receive, wait_until, deadline).await) };
    let mut waits: FuturesUnordered<_> = receives.iter().enumerate().map(wait).collect();
    let mut failure = None;
    while let Some((at, ready)) = waits.next().await {
        match ready {
            Ok(true) => return Ok(Some(at)),
            Ok(false) if needs_all => {}
            // The wait is over. Groups without a leader would take until the deadline.
            Ok(false) => return Ok(None),
            Err(error) => failure = Some(error),
        }
    }
    failure.map_or(Ok(None), Err)
}
