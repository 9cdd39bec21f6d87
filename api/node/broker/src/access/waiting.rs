//! Finds out whether a half message or a delayed message belongs to a topic.
//!
//! A permission is for a topic, but the state machine knows a waiting message by its number alone. The topic in a transaction id or
//! a recall handle is only a claim: anyone can write one. So the message is looked up in the topic before the command is sent.

use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::limits::TIMERS_LISTED_MAX;
use machine::names::RaftGroupId;
use machine::query::{By, TimersWanted};
use machine::request::{RequestError, Timer, Transaction};
use raft::limits::FIND_MESSAGES_MAX;
use raft::node::{FoundMessage, MessageQuery, Node};
use store::record::MessageRecord;
use tokio::time::Instant;

use crate::message::id::index_hash;

/// The result of a search for a message in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InTopic {
    /// The message itself. It still waits, or has entered its queue.
    Message,
    /// Only the commit of its transaction. The message was deleted since, or has repeated another one.
    Committed,
    /// Only other messages with its message id, or the search was not complete.
    Unclear,
    /// No message with its message id in its broker group.
    Nothing,
}

/// Looks for the half message of a transaction.
///
/// # Errors
/// If a broker group of the topic has no leader until the deadline.
pub async fn half_message(
    node: &Node,
    topic: &Topic,
    transaction: &Transaction,
    message_id: &str,
    deadline: Instant,
) -> Result<InTopic, RequestError> {
    let place = (transaction.group, transaction.number);
    let (found, _) = find(node, topic, place, (message_id, transaction.id), deadline).await?;
    Ok(found)
}

/// Whether a topic has a delayed message.
///
/// # Errors
/// If a broker group has no leader until the deadline.
pub async fn has_timer(
    node: &Node,
    topic: &Topic,
    timer: &Timer,
    message_id: &str,
    deadline: Instant,
) -> Result<bool, RequestError> {
    let (found, _) = find(node, topic, (timer.group, timer.number), (message_id, timer.id), deadline).await?;
    if found != InTopic::Unclear {
        return Ok(found == InTopic::Message);
    }
    // Producers of RocketMQ 4 can send one message id more often than a page has room.
    // The list begins at the timer, however many are due with it. Only a leader of an older version needs the others.
    let wanted = TimersWanted {
        topic: None,
        from_ms: timer.due_ms,
        from_number: timer.number,
        max: TIMERS_LISTED_MAX,
        key: None,
    };
    let listed = node.search().timers(wanted, deadline).await?.messages;
    let place = (topic.id, timer.group, timer.number);
    Ok(listed.iter().any(|it| (it.timer.topic, it.timer.group, it.timer.number) == place))
}

/// The record of a delayed message, if a search of the topic finds it.
pub async fn timer_record(
    node: &Node,
    topic: &Topic,
    timer: &Timer,
    message_id: &str,
    deadline: Instant,
) -> Option<MessageRecord> {
    let (_, found) =
        find(node, topic, (timer.group, timer.number), (message_id, timer.id), deadline).await.ok()?;
    MessageRecord::decode(&found?.record).ok()
}

async fn find(
    node: &Node,
    topic: &Topic,
    (group, number): (RaftGroupId, u64),
    (message_id, dedup): (&str, u128),
    deadline: Instant,
) -> Result<(InTopic, Option<FoundMessage>), RequestError> {
    let search = |from_replica| {
        let hash = index_hash(message_id, FeatureLevel::FIRST);
        // A delayed message is in the index. A half message leaves it when the topic's messages of the same hour are deleted.
        let by = By::Id { id: message_id.to_owned(), dedup, hash, born_ms: None, half: Some(number) };
        let query =
            MessageQuery { topic: topic.clone(), by, after: None, limit: FIND_MESSAGES_MAX, from_replica };
        node.search().messages_in(Some(group), query, deadline)
    };
    // The number of a waiting message is the first position of its record.
    let is_it = |found: &FoundMessage| {
        let own = if found.place.wait.is_some() { found.place.number } else { found.place.position.0 };
        (found.group, own) == (group, number)
    };
    // A message never changes its topic. So this node's replica can confirm it, without a quorum.
    if let Some(found) = search(true).await.ok().and_then(|page| page.messages.into_iter().find(is_it)) {
        return Ok((InTopic::Message, Some(found)));
    }
    let page = search(false).await?;
    let has_none = page.messages.is_empty() && !page.cut;
    Ok(match page.messages.into_iter().find(is_it) {
        Some(found) => (InTopic::Message, Some(found)),
        None if page.half_committed => (InTopic::Committed, None),
        None if has_none => (InTopic::Nothing, None),
        None => (InTopic::Unclear, None),
    })
}
