//! Releases the leases of messages that do not reach their client.
//!
//! A lease is committed before its message is sent. The client may disconnect in between, or a broker group may answer only when
//! the poll is over. Then no client has the message, but the leader would renew its lease for hours while the client is online,
//! and the rest of its message group would wait.
//!
//! [`Call::change`] decides which of these leases end.

use std::sync::Arc;

use machine::names::RaftGroupId;
use machine::request::{ChangeKind, Delivered, Receipt, Receive, RequestError};
use raft::node::Node;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::connections::usage::{AddressUsage, LimitedResource, Reservation, ResourceUsage};
use crate::delivery::call::{Call, Ending};
use crate::delivery::release_pool::ReleasePool;
use crate::{Broker, Caller};

/// The client of a poll.
pub struct Poller {
    node: Node,
    usage: Arc<ResourceUsage>,
    address: Arc<AddressUsage>,
    leaderless: Arc<ReleasePool>,
    stopping: CancellationToken,
    call: Call,
}

impl Poller {
    /// The receives must have the sender of `call`.
    pub fn new(broker: &Broker, caller: &Caller, call: Call) -> Arc<Poller> {
        let address = broker.usage.holder_of(caller.peer());
        Arc::new(Poller {
            node: broker.node.clone(),
            usage: broker.usage.clone(),
            address,
            leaderless: broker.clients.leaderless_releases.clone(),
            stopping: broker.stopping.clone(),
            call,
        })
    }

    fn release_unsent(&self, messages: impl Iterator<Item = Delivered>, ending: Ending) {
        let Some(kind) = self.call.change(ending) else { return };
        let receipts: Vec<Receipt> = messages.map(|delivered| delivered.receipt).collect();
        // The messages of one answer are in one broker group.
        let Some(group) = receipts.first().map(|receipt| receipt.group) else { return };
        self.in_background(
            self.request(),
            group,
            kind,
            move |node: Node, kind: ChangeKind, deadline: Instant| {
                let receipts = receipts.clone();
                async move { node.messages().release(receipts, kind, deadline).await }
            },
        );
    }

    fn release_unanswered(&self, receive: Receive, ending: Ending) {
        let Some(kind) = self.call.change(ending) else { return };
        let (group, can_repeat) = (receive.group, self.call.can_repeat);
        let release = move |node: Node, kind: ChangeKind, deadline: Instant| {
            let receive = receive.clone();
            async move { node.messages().release_unanswered(receive, can_repeat, kind, deadline).await }
        };
        // A node without a replica of a leaderless broker group has such a release after each poll. As requests, they would
        // keep the client from the other broker groups.
        if self.node.seems_led(group) {
            self.in_background(self.request(), group, kind, release);
        } else if let Some(place) = self.leaderless.place(self.call.is_renewed) {
            self.in_background(place, group, kind, release);
        }
    }

    /// Counts a release as a request of the client's address. It is not refused, because its leases would be renewed. Instead, an
    /// address with too many releases can begin no further call.
    fn request(&self) -> Reservation {
        self.usage.keep(&self.address, LimitedResource::Requests, 1)
    }

    /// Runs a release, and keeps its `place` during the first try.
    fn in_background<F: Future<Output = Result<(), RequestError>> + Send + 'static>(
        &self,
        place: impl Send + 'static,
        group: RaftGroupId,
        kind: ChangeKind,
        release: impl Fn(Node, ChangeKind, Instant) -> F + Send + Sync + 'static,
    ) {
        // A request can be dropped together with its runtime.
        let Ok(runtime) = Handle::try_current() else { return };
        let (node, pool) = (self.node.clone(), self.leaderless.clone());
        let (stopping, later) = (self.stopping.clone(), self.call.later_change());
        runtime.spawn(async move {
            // A try at a node that has stopped ends the release.
            let is_due = || node.seems_led(group) || stopping.is_cancelled();
            let release = |kind: ChangeKind, deadline: Instant| release(node.clone(), kind, deadline);
            if let Err(error) = pool.run(place, kind, later, is_due, release).await {
                tracing::debug!(%error, "cannot release the leases of undelivered messages");
            }
        });
    }
}

/// Leased messages that were not sent yet. When this is dropped, the rest is released, unless it stays for a repeat.
pub struct Unsent {
    poller: Arc<Poller>,
    messages: std::vec::IntoIter<Delivered>,
}

impl Unsent {
    /// All of these messages have yet to be sent.
    pub fn new(poller: Arc<Poller>, messages: Vec<Delivered>) -> Unsent {
        Unsent { poller, messages: messages.into_iter() }
    }

    /// The messages.
    pub fn as_slice(&self) -> &[Delivered] {
        self.messages.as_slice()
    }

    /// The bytes of their records.
    pub fn bytes(&self) -> usize {
        self.as_slice().iter().map(|delivered| delivered.record.len()).sum()
    }

    /// Releases the messages: the client gets an error instead.
    pub fn release(mut self) {
        self.release_rest();
    }

    /// Releases the messages that were not taken: the answer ends without them.
    pub fn release_rest(&mut self) {
        self.release_after(0);
    }

    /// Releases all but the next `count` messages.
    pub fn release_after(&mut self, count: usize) {
        let kept: Vec<_> = self.messages.by_ref().take(count).collect();
        let rest = std::mem::replace(&mut self.messages, kept.into_iter());
        self.poller.release_unsent(rest, Ending::NoRoom);
    }
}

impl Iterator for Unsent {
    type Item = Delivered;

    fn next(&mut self) -> Option<Delivered> {
        self.messages.next()
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.poller.release_unsent(self.messages.by_ref(), Ending::Break);
    }
}

/// The receives of a poll that may have leased messages without an answer. When this is dropped, these messages are released,
/// unless they stay for a repeat.
pub struct Unanswered {
    poller: Arc<Poller>,
    receives: Doubtful,
}

impl Unanswered {
    /// No receive has begun yet.
    pub fn new(poller: Arc<Poller>) -> Unanswered {
        Unanswered { poller, receives: Doubtful::default() }
    }

    /// Whether the client can repeat the attempt.
    pub fn can_repeat(&self) -> bool {
        self.poller.call.can_repeat
    }

    /// Notes a receive that may have leases from now on.
    pub fn begin(&mut self, receive: &Receive) {
        self.receives.begin(receive);
    }

    /// The client gets an answer without these messages. Releases them, unless they stay for a repeat.
    pub fn answered(mut self, is_success: bool) {
        self.release(if is_success { Ending::Success } else { Ending::Error });
    }

    fn release(&mut self, ending: Ending) {
        for (receive, _) in self.receives.0.drain(..) {
            self.poller.release_unanswered(receive, ending);
        }
    }

    /// Notes the answer to a receive.
    pub fn end(&mut self, receive: &Receive, answer: &Result<Vec<Delivered>, RequestError>) {
        self.receives.end(receive, answer);
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        self.release(Ending::Break);
    }
}

/// Receives of one attempt, and whether an earlier try has an unknown outcome. There is one for each broker group, or one for
/// each list of lite topics in it.
#[derive(Default)]
struct Doubtful(Vec<(Receive, bool)>);

impl Doubtful {
    fn begin(&mut self, receive: &Receive) {
        if self.place(receive).is_none() {
            self.0.push((receive.clone(), false));
        }
    }

    fn end(&mut self, receive: &Receive, answer: &Result<Vec<Delivered>, RequestError>) {
        let Some(at) = self.place(receive) else { return };
        match answer {
            Err(RequestError::Unknown { .. }) => self.0[at].1 = true,
            // The same attempt gets all of its messages again, so these include those of an earlier try. That one can have had
            // another list of lite topics.
            Ok(messages) if !messages.is_empty() => self.0.retain(|(known, _)| known.group != receive.group),
            // The log may still lease messages for the earlier try.
            Ok(_) | Err(_) if self.0[at].1 => {}
            Ok(_) | Err(_) => drop(self.0.swap_remove(at)),
        }
    }

    fn place(&self, receive: &Receive) -> Option<usize> {
        self.0.iter().position(|(known, _)| (known.group, &known.lite) == (receive.group, &receive.lite))
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::StartFrom;
    use machine::names::{ConsumerGroupId, QueueKey, QueueOffset, TopicId};
    use machine::request::{Filter, Receipt, TopicRules};

    use super::*;

    fn receive(group: u32) -> Receive {
        Receive {
            consumer: ConsumerGroupId(1),
            topic: TopicId(1),
            group: RaftGroupId(group),
            queues: vec![0],
            max: 1,
            invisible_ms: 60_000,
            fifo: false,
            auto_renew: true,
            client: 7,
            attempt: 9,
            filter: Filter::All,
            max_attempts: 16,
            start: StartFrom::First,
            dead_letters: QueueKey { topic: TopicId(2), number: 0 },
            in_flight_max: None,
            interval_ns: 0,
            rules: TopicRules::default(),
            lite: None,
        }
    }

    fn one_message(receive: &Receive) -> Vec<Delivered> {
        let receipt = Receipt {
            consumer: receive.consumer,
            queue: QueueKey { topic: receive.topic, number: 0 },
            group: receive.group,
            offset: QueueOffset(0),
            lease: 1,
            revision: 0,
        };
        vec![Delivered {
            receipt,
            attempt: 1,
            lease_until_ms: 0,
            stored_ms: 0,
            record: Default::default(),
            is_checked: false,
        }]
    }

    #[test]
    fn a_broker_group_is_in_doubt_until_it_returns_the_messages_of_the_attempt() {
        let (slow, fast) = (receive(1), receive(2));
        let mut receives = Doubtful::default();
        let in_doubt = |receives: &Doubtful| receives.0.iter().map(|(it, _)| it.group.0).collect::<Vec<_>>();
        receives.begin(&slow);
        assert_eq!(in_doubt(&receives), [1], "the poll may end now");
        receives.end(&slow, &Err(RequestError::Unknown { reason: "the log did not answer in time".into() }));
        receives.begin(&fast);
        receives.end(&fast, &Ok(one_message(&fast)));
        assert_eq!(in_doubt(&receives), [1]);
        receives.begin(&slow);
        receives.end(&slow, &Ok(Vec::new()));
        assert_eq!(in_doubt(&receives), [1], "the first try may still lease messages");
        receives.end(&slow, &Ok(one_message(&slow)));
        assert!(in_doubt(&receives).is_empty());
        receives.begin(&fast);
        receives.end(&fast, &Err(RequestError::NoLeader { group: fast.group }));
        assert!(in_doubt(&receives).is_empty(), "nothing was proposed");
    }

    #[test]
    fn receives_from_lite_topics_are_in_doubt_one_by_one() {
        let lite = |topics: &[u64]| Receive { queues: Vec::new(), lite: Some(topics.to_vec()), ..receive(1) };
        let (first, second) = (lite(&[5, 6]), lite(&[7]));
        let mut receives = Doubtful::default();
        let in_doubt = |receives: &Doubtful| receives.0.len();
        receives.begin(&first);
        receives.end(&first, &Err(RequestError::Unknown { reason: "the log did not answer in time".into() }));
        receives.begin(&second);
        assert_eq!(in_doubt(&receives), 2);
        receives.end(&second, &Ok(Vec::new()));
        assert_eq!(in_doubt(&receives), 1, "the first one may have leased messages");
        // The client subscribes to another topic before it tries again.
        let changed = lite(&[5, 6, 8]);
        receives.begin(&changed);
        receives.end(&changed, &Ok(one_message(&changed)));
        assert_eq!(in_doubt(&receives), 0, "a delivered message would be released");
    }
}
