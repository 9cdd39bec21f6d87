//! Leads a repeated send to its first queue after the topic got more queues, or was promoted.
//!
//! A message without a message group gets its queue by a hash. With more queues that can be in another broker group, which does
//! not know the first send. So the earlier broker group is asked, for as long as it remembers. If it does not answer, the send
//! fails, as it would have without the new queues: only that broker group can tell a repeat from a new message. It answers behind a
//! fence, so it refuses a first attempt that is still on its way. A business key moves only below feature level 12: see
//! [`machine::catalog::Mapping::keyed`].
//!
//! An id that was made after the change is mostly new, but its client's clock may be ahead. Its first send is then a minute old. So this
//! node's replica knows it, and new messages need not wait for the leader.

use std::collections::{BTreeMap, BTreeSet};

use machine::catalog::{AskedReplica, Growth, Topic};
use machine::limits::DEDUP_WINDOW_MS;
use machine::names::RaftGroupId;
use machine::request::{Publish, RequestError};
use raft::clock;
use raft::node::Node;
use tokio::time::Instant;

use super::id::{born_ms, tells_when_it_came};
use super::new::NewMessage;
use super::publish::{business_key_of_new, queue_by_hash};
use crate::limits::CLOCKS_APART_MS;

/// Broker groups, each with the indexes of the messages that it may have from an earlier send.
pub(crate) type Candidates = BTreeMap<(RaftGroupId, Lookup), BTreeSet<usize>>;

/// How a broker group is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lookup {
    AtReplica,
    AtLeader,
    BehindFence,
}

/// The time until which repeats ask about sends from before a growth.
fn asked_until_ms(growth: &Growth) -> u64 {
    growth.at_ms + CLOCKS_APART_MS + DEDUP_WINDOW_MS
}

/// Whether a broker group may have a fence for the topic's last growth, even if its clock is behind.
pub(super) fn may_be_fenced(topic: &Topic, now_ms: u64) -> bool {
    topic.mapping.growths.last().is_some_and(|growth| now_ms <= asked_until_ms(growth) + CLOCKS_APART_MS)
}

/// Empty, unless the topic got queues or was promoted in the last minutes.
pub(crate) fn candidates(topic: &Topic, messages: &[NewMessage]) -> Candidates {
    let mut found = Candidates::new();
    if topic.mapping.growths.is_empty() && topic.mapping.promoted_ms == 0 {
        return found;
    }
    let now_ms = clock::now_ms();
    // The messages whose queue depends on a hash that a repeat has, too, each with its business key.
    let hashed = || {
        messages.iter().enumerate().filter_map(|(at, message)| {
            let (record, key) = (&message.record, business_key_of_new(message, &topic.settings));
            let is_hashed = record.message_group.is_none()
                && record.lite_topic.is_none()
                && super::publish::stored_timer_key(record).is_none()
                && (key.is_some() || message.send_id.is_none());
            is_hashed.then_some((at, record, key))
        })
    };
    for growth in topic.mapping.growths.iter().filter(|growth| now_ms <= asked_until_ms(growth)) {
        let known_ms = growth.at_ms + CLOCKS_APART_MS;
        for (at, record, key) in hashed() {
            let id = &record.message_id;
            let looks_new = key.is_none() && born_ms(id) > Some(known_ms) && tells_when_it_came(id, now_ms);
            let lookup = if looks_new { Lookup::AtReplica } else { Lookup::BehindFence };
            let group = |queues| topic.queues[queue_by_hash(record, key, topic, queues) as usize];
            if group(growth.from) != group(topic.queues.len() as u32) {
                found.entry((group(growth.from), lookup)).or_default().insert(at);
            }
        }
    }
    if let Some(asked) = topic.mapping.after_promotion(now_ms) {
        // No send to the source can still arrive here, so this needs no fence.
        let lookup = if asked == AskedReplica::Any { Lookup::AtReplica } else { Lookup::AtLeader };
        // A business key leads to its own broker group. Another one may know an earlier use of the key, which no longer counts.
        let all: BTreeSet<usize> = hashed().filter(|(.., key)| key.is_none()).map(|(at, ..)| at).collect();
        for group in topic.groups().into_iter().filter(|_| !all.is_empty()) {
            found.entry((group, lookup)).or_default().extend(&all);
        }
    }
    found
}

/// Gives each message that a candidate knows its queue there. The state machine then decides whether it is a repeat.
///
/// # Errors
/// If a candidate does not answer until the deadline.
pub(crate) async fn lead_back(
    node: &Node,
    topic: &Topic,
    candidates: Candidates,
    messages: &mut [Publish],
    deadline: Instant,
) -> Result<(), RequestError> {
    let sent = &*messages;
    let until_ms = topic.mapping.growths.iter().map(asked_until_ms).max().unwrap_or(0);
    let asked = candidates.into_iter().map(|((group, lookup), indexes)| async move {
        let ids = indexes.iter().flat_map(|at| sent[*at].lookup_keys()).collect();
        let known = match lookup {
            Lookup::AtReplica => node.messages().known(group, topic.id, ids, deadline).await,
            Lookup::AtLeader => node.messages().known_at_leader(group, topic.id, ids, deadline).await,
            Lookup::BehindFence => {
                node.messages().known_behind_fence(group, topic, until_ms, ids, deadline).await
            }
        };
        known.map(|known| (group, indexes, known))
    });
    for (group, indexes, answers) in futures::future::try_join_all(asked).await? {
        for (at, found) in indexes.into_iter().zip(answers.chunks(Publish::LOOKUP_KEYS)) {
            if let Some(known) = messages[at].repeated_among(found) {
                (messages[at].group, messages[at].queue) = (group, known.queue);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wire::message_id::MessageIds;

    use super::*;
    use crate::message::publish::tests::{sent, topic};

    #[test]
    fn an_id_from_a_clock_that_is_ahead_is_looked_up_in_the_earlier_broker_group() {
        let mut topic = Topic { queues: [1, 2, 2, 2].map(RaftGroupId).into(), ..topic() };
        topic.mapping.growths.push(Growth { from: 1, at_ms: clock::now_ms() - 3 * CLOCKS_APART_MS });
        let (ids, mut messages) = (MessageIds::new(), vec![sent(); 64]);
        for message in &mut messages {
            (message.record.message_id, message.record.message_group) = (ids.next(), None);
        }
        let moved =
            (0..messages.len()).filter(|at| queue_by_hash(&messages[*at].record, None, &topic, 4) > 0);
        assert_eq!(
            candidates(&topic, &messages),
            Candidates::from([((RaftGroupId(1), Lookup::AtReplica), moved.collect())])
        );
    }

    #[test]
    fn a_promoted_copy_asks_its_leaders_then_its_replicas_and_then_nobody() {
        let mut message = sent();
        message.record.message_group = None;
        let asked = |since_ms: u64| {
            let mut topic = Topic { queues: [1, 2].map(RaftGroupId).into(), ..topic() };
            topic.mapping.promoted_ms = clock::now_ms() - since_ms;
            candidates(&topic, std::slice::from_ref(&message)).into_keys().collect::<Vec<_>>()
        };
        assert_eq!(asked(0), [1, 2].map(|group| (RaftGroupId(group), Lookup::AtLeader)));
        assert_eq!(asked(DEDUP_WINDOW_MS / 2), [1, 2].map(|group| (RaftGroupId(group), Lookup::AtReplica)));
        assert_eq!(asked(2 * DEDUP_WINDOW_MS), []);
    }

    #[test]
    fn a_business_key_is_not_looked_up_after_a_promotion() {
        let mut topic = Topic { queues: [1, 2].map(RaftGroupId).into(), ..topic() };
        topic.mapping.promoted_ms = clock::now_ms();
        topic.settings.dedup_property = Some("order".to_owned());
        let mut message = sent();
        (message.record.message_group, message.record.properties) =
            (None, vec![("order".into(), "7".into())]);
        assert_eq!(candidates(&topic, &[message]), Candidates::new());
    }
}
