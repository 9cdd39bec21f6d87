//! A send that also acknowledges leases, in one command. So the leases and the messages must be in one broker group.

use machine::catalog::{Catalog, Topic, TopicType};
use machine::hash::{QUEUE_ORDER, is_named_order};
use machine::names::RaftGroupId;
use machine::request::{Publish, Published, Receipt, Rejection, RequestError};
use tokio::time::Instant;
use wire::properties::ACKNOWLEDGE;

use super::{Producer, own_jobs};
use crate::Fault;
use crate::handles::receipt::Handle;
use crate::limits::{ACK_ENTRIES_MAX, SEND_BATCH_MAX};
use crate::message::new::NewMessage;

impl Producer<'_> {
    /// Takes the receipt handles out of the messages of a send. A message that a broker has accepted before acknowledges nothing.
    ///
    /// # Errors
    /// If a handle is invalid, the caller may not read its topic for its consumer group, or the send cannot be one step.
    pub(super) fn take_receipts(&self, messages: &mut [NewMessage]) -> Result<Vec<Receipt>, Fault> {
        let mut receipts = Vec::new();
        for message in messages.iter_mut().filter(|message| !message.was_accepted) {
            let properties = &mut message.record.properties;
            let Some(at) = properties.iter().position(|(name, _)| name == ACKNOWLEDGE) else { continue };
            for handle in properties.remove(at).1.split(',') {
                receipts.push(Handle::decode(handle.trim())?.receipt);
            }
        }
        if !receipts.is_empty() {
            // Each result of a batch may name the same lease.
            receipts.sort_unstable_by_key(|it| (it.consumer, it.queue, it.lease, it.revision));
            receipts.dedup();
            self.check_step(&receipts, messages)?;
        }
        Ok(receipts)
    }

    fn check_step(&self, receipts: &[Receipt], messages: &[NewMessage]) -> Result<(), Fault> {
        let (broker, caller) = (self.client.broker, self.client.caller);
        if receipts.len() > ACK_ENTRIES_MAX || messages.len() > SEND_BATCH_MAX {
            return Err(Fault::BadRequest(errors::text!(
                "one send can acknowledge at most {ACK_ENTRIES_MAX} messages, and then store at most {SEND_BATCH_MAX}"
            )));
        }
        if messages.iter().any(|message| message.record.half || message.record.lite_topic.is_some()) {
            return Err(Fault::TypeConflict(errors::acknowledging_kind()));
        }
        let catalog = broker.node.catalog();
        for same in receipts
            .chunk_by(|one, next| (one.consumer, one.queue.topic) == (next.consumer, next.queue.topic))
        {
            let group = catalog.consumers.values().find(|group| group.id == same[0].consumer);
            let (topic, group) = origin(&catalog, &same[0]).zip(group).ok_or(Rejection::InvalidReceipt)?;
            broker.consumer(caller, topic.name.as_str().into(), group.name.as_str().into())?;
        }
        match receipts.iter().all(|receipt| receipt.group == receipts[0].group) {
            true => Ok(()),
            false => Err(Fault::BadRequest(errors::receipts_apart())),
        }
    }

    /// Moves the messages to queues in the broker group of the leases, and stores them there.
    ///
    /// # Errors
    /// If that would fail for any message of the leases' topics, so that a pipeline never works for some messages only. Also the
    /// errors of the cluster.
    pub(super) async fn acknowledge_and_publish(
        &self,
        receipts: &[Receipt],
        topic: &Topic,
        messages: &mut [Publish],
        deadline: Instant,
    ) -> Result<Vec<Published>, Fault> {
        let (node, group) = (&self.client.broker.node, receipts[0].group);
        let (catalog, own) = (node.catalog(), topic.groups());
        let is_free = |message: &Publish| topic.kind != TopicType::Priority && !has_fixed_queue(message);
        let can_follow = own.len() == 1 || messages.iter().all(is_free);
        for same in receipts.chunk_by(|one, next| one.queue.topic == next.queue.topic) {
            let from = origin(&catalog, &same[0]).ok_or(Rejection::InvalidReceipt)?;
            if !can_follow || !from.queues.iter().all(|other| own.contains(other)) {
                return Err(Fault::BadRequest(errors::topics_apart(&from.name, &topic.name, group)));
            }
        }
        move_to(group, topic, messages);
        own_jobs::mark(node, receipts, topic, messages, deadline).await?;
        let most = topic.backlog_max_in(group);
        match node.messages().acknowledge_and_publish(receipts, topic, messages, deadline).await {
            // No repeat could succeed.
            Err(RequestError::Rejected(Rejection::Full(_))) if most != 0 && messages.len() as u64 > most => {
                Err(Fault::BadRequest(errors::step_above_backlog(messages.len(), most)))
            }
            published => Ok(published?),
        }
    }
}

/// The topic of a receipt. `None` if it was deleted, or has no queue in the broker group that the receipt names.
fn origin<'c>(catalog: &'c Catalog, receipt: &Receipt) -> Option<&'c Topic> {
    catalog.topic_by_id(receipt.queue.topic).filter(|topic| topic.queues.contains(&receipt.group))
}

/// Whether order or a key needs the message in the queue that it has.
fn has_fixed_queue(Publish { order_hash, options, .. }: &Publish) -> bool {
    is_named_order(*order_hash)
        || options.compacted.is_some()
        || options.business_key.is_some()
        || options.timer_key != 0
}

fn move_to(group: RaftGroupId, topic: &Topic, messages: &mut [Publish]) {
    let queues: Vec<_> = topic.queues_of(group).collect();
    for message in messages.iter_mut().filter(|message| message.group != group) {
        let at = match message.order_hash == QUEUE_ORDER {
            // The messages of a chosen queue stay together, and so in order. Added queues do not change the one before it.
            true => queues.iter().rposition(|queue| queue.number < message.queue.number).unwrap_or(0),
            // A repeated send gets the same queue.
            false => (message.dedup % queues.len() as u128) as usize,
        };
        message.queue = queues[at];
        message.group = group;
        message.options.backlog_max = topic.backlog_max_in(group);
    }
}

#[cfg(test)]
mod tests {
    use machine::features::FeatureLevel;
    use store::record::MessageRecord;

    use super::*;
    use crate::message::publish::tests::topic;
    use crate::message::publish::{Accepting, publish};

    #[test]
    fn the_results_for_a_chosen_queue_move_to_one_queue_also_after_a_growth() {
        for queues in [4, 6, 8] {
            let queues = (0..queues).map(|number| RaftGroupId(1 + number % 2)).collect();
            let topic = Topic { queues, ..topic() };
            let result = |send_id| {
                let record = MessageRecord { in_queue_order: true, ..MessageRecord::default() };
                let message = NewMessage { queue: Some(3), send_id: Some(send_id), ..record.into() };
                publish(message, &topic, Accepting { level: FeatureLevel::NEWEST, ..Accepting::default() })
            };
            let mut results: Vec<Publish> = (1..=16).map(result).collect();
            move_to(RaftGroupId(1), &topic, &mut results);
            assert!(results.iter().all(|it| (it.group, it.queue.number) == (RaftGroupId(1), 2)));
        }
    }
}
