//! Sends messages to one topic. The results come when the messages are fsynced on a quorum.

use std::borrow::Cow;
use std::iter::once;
use std::pin::pin;

use bytes::Bytes;
use machine::catalog::{Catalog, Topic, TopicType};
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{
    MessageLocation, Publish, Published, Receipt, Rejection, RequestError, Timer, Transaction,
};
use raft::spans::within;
use tokio::time::Instant;

use super::{Client, Producer, light_queues};
use crate::check::Rules;
use crate::check::message::MessageLimits;
use crate::connections::usage::LimitedResource;
use crate::limits::{BROKER_BATCH_MAX, SEND_BATCH_MAX};
use crate::message::earlier_queue;
use crate::message::new::NewMessage;
use crate::message::publish::{Accepting, publish_all, route_again};
use crate::meters::counts::{Batch, MessageKind};
use crate::quota::{ClientQuota, Load};
use crate::traces::calls::{self, About};
use crate::{Broker, Fault, check, resolve};

type Answered = Result<Published, RequestError>;

/// The result for one message of a send.
pub struct SendResult {
    /// The id that its producer gave it.
    pub message_id: String,
    /// Where it is stored, or why it is not.
    pub outcome: Result<Accepted, Fault>,
}

/// A stored message.
pub struct Accepted {
    /// Its queue.
    pub queue: QueueKey,
    /// The broker group that stores it.
    pub group: RaftGroupId,
    /// Its offset, or the number under which it waits.
    pub place: MessageLocation,
    /// Whether it was stored before. That can have been an earlier attempt of this send.
    pub is_repeat: bool,
    /// Its key in the deduplication window.
    id: u128,
    /// The hash of its business key, if it has one beside its id. That needs a feature level.
    pub(super) business_key: Option<u128>,
    due_ms: Option<u64>,
    is_half: bool,
}

impl Accepted {
    fn of(publish: &Publish, published: &Published, kind: MessageKind) -> Result<Accepted, Fault> {
        let Publish { group, dedup, ref options, .. } = *publish;
        // To return the result of a message in another topic would hide the loss of this one.
        if published.queue.topic != publish.queue.topic {
            return Err(Fault::IllegalMessageId(
                "the message id was used in another topic a moment ago".into(),
            ));
        }
        // A message that is committed with its send can repeat one whose transaction is still open.
        let (due_ms, is_half) = (options.due_ms, kind == MessageKind::Transaction);
        // The first message may have another id.
        let id = if published.duplicate && !is_half { publish.repeat_key().0 } else { dedup };
        Ok(Accepted {
            queue: published.queue,
            group,
            place: published.place,
            is_repeat: published.duplicate,
            id,
            business_key: options.business_key.map(|key| key.hash),
            due_ms,
            is_half,
        })
    }

    /// The transaction of a half message.
    pub fn transaction(&self) -> Option<Transaction> {
        let Accepted { queue, group, place: MessageLocation::Waiting(number), id, .. } = *self else {
            return None;
        };
        self.is_half.then_some(Transaction { group, topic: queue.topic, number, id })
    }

    /// The timer of a delayed message that is not due yet.
    pub fn timer(&self) -> Option<Timer> {
        let Accepted { queue, group, place: MessageLocation::Waiting(number), id, .. } = *self else {
            return None;
        };
        Some(Timer { group, topic: queue.topic, due_ms: self.due_ms?, number, id })
    }
}

impl Broker {
    /// Counts messages that did not reach [`Producer::send`]: their request was unreadable, or got no permit.
    pub fn count_refused(&self, messages: usize) {
        self.traffic.failed(messages);
    }
}

impl Producer<'_> {
    /// Stores messages, and returns a result for each, in order. If they create the topic, it gets `queues`, or the default.
    ///
    /// # Errors
    /// If one of them exceeds a limit, or all of them a quota. Then none is stored.
    pub async fn send(
        &self,
        messages: Vec<NewMessage>,
        queues: Option<u32>,
    ) -> Result<Vec<SendResult>, Fault> {
        let (Client { broker, caller, .. }, count) = (&self.client, messages.len());
        let _timed = broker.counts.send_begins();
        let id = messages.first().map_or("", |first| &first.record.message_id);
        let about = About { operation: "send", topic: &self.topic, group: None, count, id };
        let brought =
            messages.iter().filter_map(|it| Some((calls::context(&it.record)?, &*it.record.message_id)));
        let call = calls::open(broker, caller, &about, brought);
        // Pinned here, because `within` would move a future of some kilobytes.
        let mut sent = within(call.trace_scope(), pin!(self.check_and_store(messages, queues))).await;
        let faults: Vec<(&mut Fault, usize)> = match &mut sent {
            Ok(results) => {
                results.iter_mut().filter_map(|it| Some((it.outcome.as_mut().err()?, 1))).collect()
            }
            Err(fault) => vec![(fault, count)],
        };
        if !faults.is_empty() {
            Box::pin(broker.note_refused_send(caller, &self.topic, faults)).await;
        }
        match &sent {
            Ok(results) => call.ended(results.iter().map(|result| result.outcome.as_ref().err())),
            Err(fault) => {
                broker.count_refused(count);
                call.ended([Some(fault)]);
            }
        }
        sent
    }

    async fn check_and_store(
        &self,
        mut messages: Vec<NewMessage>,
        queues: Option<u32>,
    ) -> Result<Vec<SendResult>, Fault> {
        check_count(messages.len(), messages.first().map(|first| first.rules).unwrap_or_default())?;
        messages.iter_mut().for_each(NewMessage::tidy);
        let Client { broker, caller, .. } = self.client;
        if messages.iter().any(|it| it.may_have_other_type) && !broker.may_pass_limits(caller, &self.topic) {
            messages.iter_mut().for_each(|it| it.may_have_other_type = false);
        }
        let receipts = self.take_receipts(&mut messages)?;
        let copies = self.copies(&messages)?;
        if !copies.is_empty() && !receipts.is_empty() {
            return Err(Fault::TypeConflict(errors::acknowledging_kind()));
        }
        self.check_timer_keys(&messages, !copies.is_empty())?;
        let planned = match copies.is_empty() {
            true => Vec::new(),
            false => Box::pin(light_queues::plan(&copies)).await?,
        };

        // The send is admitted once, with its copies, so that a refusal stores nothing.
        let load = Load::of(messages.iter().map(|message| &message.record));
        let bytes = load.bytes.max(light_queues::bytes_at_once(&planned)) as usize;
        // Rule R9: the bodies count until they are stored.
        let _room = broker.usage.reserve(caller.peer(), LimitedResource::SendBytes, bytes)?;
        let (catalog, deadline) = (broker.node.catalog(), caller.deadline());
        let topic = self.checked_topic(&catalog, &messages, queues, deadline).await?;
        // The rates of a topic have counted such messages once. The quota of the client protects the node, so it still applies.
        let rated = match messages.iter().all(|it| it.was_accepted) {
            true => Cow::Owned(Topic { settings: Default::default(), ..Topic::clone(&topic) }),
            false => Cow::Borrowed(&*topic),
        };
        self.take_quota(once((&*rated, load)).chain(planned.iter().map(|(queue, load)| (queue, *load))))?;
        let (light, deadline) = match copies.is_empty() {
            true => (Vec::new(), deadline),
            false => {
                // A send that its own topic refuses must not create light queues.
                broker.node.messages().check_no_copy(&topic)?;
                // The creation of many light queues must not use up the time for the write.
                (Box::pin(light_queues::create(&copies)).await?, caller.deadline())
            }
        };

        let mut results = self.store(&topic, messages, &receipts, deadline).await?;
        // No message may be acknowledged without its copies.
        if !copies.is_empty() {
            Box::pin(light_queues::store(copies, light, &results)).await?;
            // A recall would leave the copies.
            results.iter_mut().flat_map(|result| &mut result.outcome).for_each(|stored| stored.due_ms = None);
        }
        Ok(results)
    }

    /// Finds or creates the topic, and checks that it accepts these messages.
    pub(super) async fn checked_topic<'c>(
        &self,
        catalog: &'c Catalog,
        messages: &[NewMessage],
        queues: Option<u32>,
        deadline: Instant,
    ) -> Result<Cow<'c, Topic>, Fault> {
        let Client { broker, caller, .. } = self.client;
        let topic = match catalog.topics.get(&self.topic) {
            Some(topic) => Cow::Borrowed(topic),
            None => {
                let kind = type_of_new(broker, &self.topic, messages)?;
                Cow::Owned(
                    Box::pin(resolve::create_topic(broker, caller, &self.topic, kind, queues, deadline))
                        .await?,
                )
            }
        };
        check_all(broker, &topic, messages)?;
        Ok(topic)
    }

    /// Stores admitted messages, and acknowledges the receipts in the same step.
    pub(super) async fn store(
        &self,
        topic: &Topic,
        mut messages: Vec<NewMessage>,
        receipts: &[Receipt],
        deadline: Instant,
    ) -> Result<Vec<SendResult>, Fault> {
        let broker = self.client.broker;
        let node = Accepting {
            store_host: broker.store_host(),
            check_after: broker.options.transaction_check_after,
            level: broker.node.catalog().feature_level,
        };
        let earlier = earlier_queue::candidates(topic, &messages);
        let mut publishes = publish_all(&mut messages, topic, node);
        // This drops the bodies, and with them the request's buffer.
        messages.iter_mut().for_each(|message| message.record.body = Bytes::new());
        if !earlier.is_empty() && receipts.is_empty() {
            Box::pin(earlier_queue::lead_back(&broker.node, topic, earlier, &mut publishes, deadline))
                .await?;
        }
        let mut results: Vec<Answered> = match publishes.len() {
            _ if !receipts.is_empty() => {
                let step = self.acknowledge_and_publish(receipts, topic, &mut publishes, deadline);
                Box::pin(step).await?.into_iter().map(Ok).collect()
            }
            ..=SEND_BATCH_MAX => broker.node.messages().publish(topic, &mut publishes, deadline).await,
            _ => Box::pin(publish_in_parts(broker, topic, &mut publishes, deadline)).await,
        };
        assert_eq!(results.len(), messages.len(), "publish answers each message");
        if results.iter().any(has_stale_route) {
            Box::pin(publish_again(broker, topic, node, &messages, &mut publishes, &mut results, deadline))
                .await;
        }

        // The rates count every accepted message. The totals count a repeated one once.
        let (mut sent, mut new, mut accepted, mut accepted_bytes) =
            (Vec::with_capacity(messages.len()), Batch::default(), 0, 0);
        for ((message, publish), result) in messages.into_iter().zip(&publishes).zip(results) {
            let (kind, message_id) = (MessageKind::of(&message.record), message.record.message_id);
            if result.as_ref().is_ok_and(|published| !published.duplicate) {
                new.add(kind, publish.record.len() as u64);
            }
            let outcome =
                result.map_err(Fault::from).and_then(|published| Accepted::of(publish, &published, kind));
            match outcome {
                Ok(_) => (accepted, accepted_bytes) = (accepted + 1, accepted_bytes + publish.record.len()),
                Err(_) => broker.count_refused(1),
            }
            sent.push(SendResult { message_id, outcome });
        }
        broker.traffic.took(accepted, accepted_bytes);
        broker.counts.took(topic.id, &new);
        Ok(sent)
    }

    /// Takes a request from the quotas of its client and of all its topics, or from none.
    pub(super) fn take_quota<'t>(
        &self,
        loads: impl IntoIterator<Item = (&'t Topic, Load)>,
    ) -> Result<(), Fault> {
        let broker = self.client.broker;
        broker.quotas.take(loads, broker.live_nodes().len(), self.client_quota(), Instant::now())
    }

    pub(super) fn client_quota(&self) -> (&str, ClientQuota) {
        let limits = &self.client.broker.options.limits;
        let quota = ClientQuota {
            messages_per_s: limits.client_messages_per_s,
            bytes_per_s: limits.client_bytes_per_s,
        };
        (&*self.client.id, quota)
    }
}

fn has_stale_route(result: &Answered) -> bool {
    matches!(result, Err(RequestError::Rejected(Rejection::Respread)))
}

/// Publishes the messages with a stale route in the queues that the topic has now, and replaces their results. Such a refusal is
/// final, so none of them is stored twice.
async fn publish_again(
    broker: &Broker,
    topic: &Topic,
    node: Accepting<'_>,
    messages: &[NewMessage],
    publishes: &mut [Publish],
    results: &mut [Answered],
    deadline: Instant,
) {
    let mut topic = topic.clone();
    // This node may be cut off from the catalog. The client then needs the rest of its time for another node.
    let now = Instant::now();
    let until = (now + deadline.saturating_duration_since(now) / 2, deadline);
    while results.iter().any(has_stale_route) {
        let stale: Vec<usize> = (0..results.len()).filter(|at| has_stale_route(&results[*at])).collect();
        let refused: Vec<NewMessage> = stale.iter().map(|at| messages[*at].clone()).collect();
        let mut again: Vec<Publish> = stale.iter().map(|at| publishes[*at].clone()).collect();
        topic = match route_by_newer(broker, &topic, node, &refused, &mut again, until).await {
            Ok(newer) => newer,
            Err(error) => {
                stale.into_iter().for_each(|at| results[at] = Err(error.clone()));
                return;
            }
        };
        let answers = publish_in_parts(broker, &topic, &mut again, deadline).await;
        for ((at, publish), answer) in stale.into_iter().zip(again).zip(answers) {
            (publishes[at], results[at]) = (publish, answer);
        }
    }
}

/// Routes messages as a repeat of their send would be routed now. Returns the topic that it has used.
async fn route_by_newer(
    broker: &Broker,
    before: &Topic,
    node: Accepting<'_>,
    messages: &[NewMessage],
    publishes: &mut [Publish],
    (wait_until, deadline): (Instant, Instant),
) -> Result<Topic, RequestError> {
    let topic = match broker.node.messages().newer_routes(before, wait_until).await {
        // The fence of a growth has the same rejection as a spread, which does not concern these messages.
        Err(RequestError::Rejected(Rejection::Respread))
            if publishes.iter().all(|it| it.options.moves_with_growth(it.order_hash)) =>
        {
            return Err(Rejection::Full(errors::queues_unknown(&before.name)).into());
        }
        newer => newer?,
    };
    for (publish, message) in publishes.iter_mut().zip(messages) {
        route_again(publish, message, &topic, node);
    }
    let earlier = earlier_queue::candidates(&topic, messages);
    earlier_queue::lead_back(&broker.node, &topic, earlier, publishes, deadline).await?;
    Ok(topic)
}

/// Publishes a large batch in parts of [`SEND_BATCH_MAX`] messages, so that it cannot fill the node's queues. After a failed part
/// the rest is not published: later messages must not overtake the failed ones.
async fn publish_in_parts(
    broker: &Broker,
    topic: &Topic,
    publishes: &mut [Publish],
    deadline: Instant,
) -> Vec<Answered> {
    let (count, mut results) = (publishes.len(), Vec::new());
    for part in publishes.chunks_mut(SEND_BATCH_MAX) {
        let published = broker.node.messages().publish(topic, part, deadline).await;
        let failed = failure_of_rest(&published).cloned();
        results.extend(published);
        if let Some(failed) = failed {
            results.resize(count, failed);
            break;
        }
    }
    results
}

/// The result for the messages after a part that has failed. With a stale route they are sent again, so any other failure comes first.
fn failure_of_rest(part: &[Answered]) -> Option<&Answered> {
    part.iter().filter(|result| result.is_err()).min_by_key(|result| has_stale_route(result))
}

/// The most messages in a send.
pub fn count_max(rules: Rules) -> usize {
    if rules == Rules::Broker { BROKER_BATCH_MAX } else { SEND_BATCH_MAX }
}

/// Checks the number of messages in a send. A protocol can do that before it converts them.
///
/// # Errors
/// [`Fault::Corrupted`].
pub fn check_count(count: usize, rules: Rules) -> Result<(), Fault> {
    let max = count_max(rules);
    match count {
        0 => Err(Fault::Corrupted("the request has no message".into())),
        count if count <= max => Ok(()),
        _ => Err(Fault::Corrupted(errors::text!(
            "the request has {count} messages; at most {max} are allowed"
        ))),
    }
}

fn limits(broker: &Broker) -> MessageLimits {
    let body_bytes = broker.options.limits.body_bytes;
    MessageLimits { body_bytes, max_delay: broker.options.max_delay(), empty_body: false }
}

/// The type of the topic that these messages create. They are checked first: a send that exceeds a limit must not create a
/// topic.
fn type_of_new(broker: &Broker, name: &str, messages: &[NewMessage]) -> Result<TopicType, Fault> {
    let mut found = None;
    for message in messages {
        let kind = check::message::message(message, limits(broker))?;
        let topic =
            *found.get_or_insert_with(|| check::message::topic_type(kind, broker.options.default_topic_type));
        check::message::fits(kind, topic, name)?;
    }
    Ok(found.unwrap_or(broker.options.default_topic_type))
}

pub(super) fn check_writable(topic: &Topic) -> Result<(), Fault> {
    match topic.settings.is_read_only() {
        true => Err(Fault::Forbidden(errors::topic_read_only(&topic.name))),
        false => Ok(()),
    }
}

/// Whether a message can be a copy that [`Producer::store_copy`] has stored before. A copy has a delay of its own beside the
/// message group or the priority of its original, so it is of no kind that a producer can send.
fn is_stored_copy(message: &NewMessage, topic: &Topic) -> bool {
    let record = &message.record;
    message.was_accepted
        && check::name::is_system_topic(&topic.name)
        && !record.half
        && record.lite_topic.is_none()
}

/// Whether a topic can have messages of this kind from an earlier type. Only an empty topic changes to or from `lite`, and a compacted
/// one has the type `normal` or `fifo`.
fn can_hold(topic: &Topic, kind: MessageKind) -> bool {
    match kind {
        _ if topic.kind == TopicType::Lite => false,
        MessageKind::Lite => false,
        MessageKind::Normal | MessageKind::Fifo => true,
        MessageKind::Delay | MessageKind::Transaction | MessageKind::Priority => {
            !topic.settings.is_compacted()
        }
    }
}

pub(super) fn check_all(broker: &Broker, topic: &Topic, messages: &[NewMessage]) -> Result<(), Fault> {
    check_writable(topic)?;
    let limits = MessageLimits { empty_body: topic.settings.is_compacted(), ..limits(broker) };
    for message in messages {
        if is_stored_copy(message, topic) {
            check::message::within_limits(message, limits)?;
        } else {
            let kind = check::message::message(message, limits)?;
            if !(message.may_have_other_type && can_hold(topic, kind)) {
                check::message::fits(kind, topic.kind, &topic.name)?;
            }
        }
        check::compacted::message(&message.record, topic)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_a_batch_is_not_sent_again_behind_a_message_that_has_failed() {
        let part: [Answered; 2] =
            [Err(Rejection::Respread.into()), Err(RequestError::Unknown { reason: "no answer".into() })];
        assert_eq!(failure_of_rest(&part), Some(&part[1]));
        assert_eq!(failure_of_rest(&part[..1]), Some(&part[0]));
    }
}
