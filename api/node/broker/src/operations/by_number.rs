//! Operations of clients without leases, which name a message by its numbers. The topic follows from the numbers, so each
//! function checks the permissions itself. A refusal does not name the topic: a user could list all topics by counting.

use bytes::Bytes;
use machine::access::Action::Subscribe;
use machine::access::Target;
use machine::catalog::Topic;
use machine::command::Abandoned;
use machine::features::FeatureLevel;
use machine::hash::hash64;
use machine::names::{QueueKey, QueueOffset, RaftGroupId};
use machine::query::{MessagePlace, Pull};
use machine::request::{Filter, Publish, PublishOptions, RequestError, Resolution, Transaction};
use store::record::MessageRecord;
use tokio::time::Instant;

use super::Producer;
use super::letter_copies::RETRY_TOPIC;
use super::waiting::ending;
use crate::access::permission::{self, sending};
use crate::access::waiting::{InTopic, half_message};
use crate::message::id::index_hash;
use crate::quota::Load;
use crate::traces::calls;
use crate::{Broker, Caller, Fault, check, resolve};

impl Broker {
    /// The message at an offset, with the name of its topic. `None` if there is none.
    ///
    /// # Errors
    /// If the caller may not read its topic, or the broker group has no leader.
    pub async fn message_at(
        &self,
        caller: &Caller,
        (queue, offset): (QueueKey, u64),
        deadline: Instant,
    ) -> Result<Option<(String, MessagePlace, Bytes)>, Fault> {
        let Some((topic, group)) = self.readable(caller, queue)? else { return Ok(None) };
        let found = self.first_from((group, queue), offset, deadline).await?;
        Ok(found.filter(|(place, _)| place.offset == offset).map(|(place, record)| (topic, place, record)))
    }

    /// Makes a message whose last attempt has failed a dead letter, so that operators find it and can send it again. Returns `false`
    /// if it was deleted meanwhile, or cannot be moved yet during an upgrade: then the caller stores a copy.
    ///
    /// # Errors
    /// If the caller may not read the message for this consumer group, or the cluster cannot move it now.
    pub async fn abandon(
        &self,
        caller: &Caller,
        group: &str,
        (queue, offset): (QueueKey, u64),
        attempts: i32,
        deadline: Instant,
    ) -> Result<bool, Fault> {
        self.access.admit(caller, &[permission::group(group, &[Subscribe])])?;
        let Some((_, holder)) = self.readable(caller, queue)? else { return Ok(false) };
        let consumer = resolve::known_consumer(&self.node, group, deadline).await?;
        let queues = resolve::dead_letter_queues(&self.node, &consumer, &[holder], deadline).await?;
        let message = Abandoned {
            consumer: consumer.id,
            queue,
            offset: QueueOffset(offset),
            attempts: u16::try_from(attempts).unwrap_or(u16::MAX),
            dead_letters: queues[0],
            while_open: self.node.catalog().feature_level >= FeatureLevel::OPEN_REPEATS,
        };
        match self.node.messages().abandon(holder, message, deadline).await {
            Ok(is_moved) => Ok(is_moved),
            Err(RequestError::Rejected(rejection)) => {
                tracing::debug!(group, %rejection, "storing a copy as a dead letter");
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// As [`Producer::end_transaction`], for a transaction whose id [has its topic](crate::handles::waiting::with_topic).
    ///
    /// # Errors
    /// If the caller may not send to its topic, or the transaction is unknown, or ended in another way.
    pub async fn end_transaction(
        &self,
        caller: &Caller,
        transaction: Transaction,
        message_id: &str,
        resolution: Resolution,
        deadline: Instant,
    ) -> Result<(), Fault> {
        if self.access.restricts(caller) {
            admit_ending(self, caller, &transaction, message_id, deadline).await?;
        }
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(transaction.topic);
        let call = calls::open(self, caller, &ending(topic.map_or("", |it| &it.name), message_id), None);
        let end = async {
            Ok(self.node.messages().end_transaction(transaction, resolution, topic, deadline).await?)
        };
        call.around(end).await.map(drop).inspect_err(|fault| {
            self.note_refused_read(topic.map_or("", |it| &it.name), "", fault);
        })
    }

    /// The name of a queue's topic and its broker group, if the caller may read it.
    fn readable(&self, caller: &Caller, queue: QueueKey) -> Result<Option<(String, RaftGroupId)>, Fault> {
        let catalog = self.node.catalog();
        let Some(topic) = catalog.topic_by_id(queue.topic) else { return Ok(None) };
        let why = "the user may not subscribe to the topic of this message";
        let admitted = self.access.admit(caller, &[permission::topic(&topic.name, &[Subscribe])]);
        admitted.map_err(|fault| without_topic(fault, why))?;
        Ok(topic.queues.get(queue.number as usize).map(|group| (topic.name.clone(), *group)))
    }

    pub(super) async fn first_from(
        &self,
        (group, queue): (RaftGroupId, QueueKey),
        offset: u64,
        deadline: Instant,
    ) -> Result<Option<(MessagePlace, Bytes)>, Fault> {
        let pull =
            Pull { queue, group, offset, max: 1, filter: Filter::All, from_replica: false, max_bytes: None };
        let pulled = self.node.messages().pull(pull, Instant::now(), deadline).await?;
        Ok(pulled.found.places.into_iter().zip(pulled.records).next())
    }
}

impl Producer<'_> {
    /// Stores the copy of a message in the retries or the dead letters of a consumer group. No limit or quota refuses it: the
    /// client would send it again, or lose its order. It counts against the client's quota, which holds back its next sends.
    pub async fn store_copy(&self, record: MessageRecord, deadline: Instant) -> Result<(), Fault> {
        assert!(check::name::is_system_topic(&self.topic), "{} belongs to no consumer group", self.topic);
        let (broker, caller) = (self.client.broker, self.client.caller);
        let topic = resolve::known_topic(&broker.node, &self.topic, deadline).await?;
        broker.quotas.charge(self.client_quota(), Load::of([&record]), Instant::now());
        let origin =
            record.properties.iter().find(|(name, _)| name == RETRY_TOPIC).map(|(_, value)| value.clone());
        let mut copy = publish(record, &topic);
        copy.keep_route(broker.node.catalog().feature_level);
        let group = copy.group;
        match broker.node.messages().publish(&topic, &mut [copy], deadline).await.remove(0) {
            Ok(_) => {
                broker.count_letter_copy(&self.topic, group, origin.as_deref());
                Ok(())
            }
            Err(error) => Err(broker.refused_copy(caller, &self.topic, error).await),
        }
    }
}

fn publish(record: MessageRecord, topic: &Topic) -> Publish {
    Publish {
        queue: QueueKey { topic: topic.id, number: 0 },
        group: topic.queues[0],
        dedup: rand::random::<u128>().max(1),
        tag_hash: record.tag.as_ref().map_or(0, |tag| hash64(tag.as_bytes())),
        order_hash: 0,
        options: PublishOptions {
            due_ms: record.due_ms,
            key_hashes: vec![index_hash(&record.message_id, FeatureLevel::FIRST)],
            ..PublishOptions::default()
        },
        record: record.encode(),
    }
}

/// Checks that the caller may send to the topic of a transaction.
async fn admit_ending(
    broker: &Broker,
    caller: &Caller,
    transaction: &Transaction,
    message_id: &str,
    deadline: Instant,
) -> Result<(), Fault> {
    let why = "the user may not publish to the topic of this transaction";
    let catalog = broker.node.catalog();
    if let Some(topic) = catalog.topic_by_id(transaction.topic) {
        let needs = [permission::topic(&topic.name, sending(&topic.name))];
        return broker.access.admit(caller, &needs).map_err(|fault| without_topic(fault, why));
    }
    // A node of version 0.2.0 has stored the message, with an id that names no topic.
    let _room = broker.search_turn(caller, "", deadline).await?;
    for topic in catalog.topics.values().filter(|topic| topic.queues.contains(&transaction.group)) {
        if broker.access.may(caller, sending(&topic.name)[0], Target::topic(&topic.name))
            && half_message(&broker.node, topic, transaction, message_id, deadline).await? == InTopic::Message
        {
            return Ok(());
        }
    }
    Err(Fault::Forbidden(why.into()))
}

/// Replaces a refusal that may name the topic. One that clients retry names none, and must stay retryable.
fn without_topic(fault: Fault, why: &'static str) -> Fault {
    match fault {
        Fault::TooManyRequests(_) => fault,
        _ => Fault::Forbidden(why.into()),
    }
}
