//! Ends the wait of a message: a producer ends a transaction, or recalls a delayed message.

use machine::request::{Resolution, Transaction};
use raft::spans::SpanContext;
use tokio::time::Instant;

use super::{Client, Producer};
use crate::access::waiting::{InTopic, half_message, has_timer};
use crate::handles::waiting::{read_recall_handle, read_transaction_id};
use crate::message::id::dedup_key;
use crate::traces::calls::{self, About};
use crate::{Fault, resolve};

impl Producer<'_> {
    /// Ends a transaction. A repeated request gets the same answer as the first. `trace`: the context of the half message.
    ///
    /// # Errors
    /// [`Fault::InvalidTransaction`] if there is no such transaction, or it ended in another way.
    pub async fn end_transaction(
        &self,
        transaction_id: &str,
        message_id: &str,
        resolution: Resolution,
        trace: Option<SpanContext>,
        deadline: Instant,
    ) -> Result<(), Fault> {
        let Client { broker, caller, .. } = self.client;
        let end = async {
            let transaction = transaction(transaction_id)?;
            let topic = resolve::known_topic(&broker.node, &self.topic, deadline).await?;
            if topic.id != transaction.topic {
                let why = errors::text!("the transaction does not belong to topic {}", topic.name);
                return Err(Fault::InvalidTransaction(why));
            }
            // Not so for a half message of RocketMQ 4, or one that version 0.2.0 has deduplicated by a property.
            let has_message_id = dedup_key(message_id) == transaction.id;
            if broker.access.restricts(caller) || !has_message_id {
                match half_message(&broker.node, &topic, &transaction, message_id, deadline).await? {
                    InTopic::Message => {}
                    _ if !has_message_id => {
                        return Err(Fault::InvalidTransaction(
                            "the transaction belongs to another message, or has ended".into(),
                        ));
                    }
                    InTopic::Committed => {}
                    // A rollback leaves nothing of its message, and may be repeated.
                    InTopic::Nothing if resolution == Resolution::Rollback => return Ok(()),
                    InTopic::Nothing | InTopic::Unclear => {
                        let why = errors::text!("topic {} has no open transaction of this id", topic.name);
                        return Err(Fault::InvalidTransaction(why));
                    }
                }
            }
            let ended =
                broker.node.messages().end_transaction(transaction, resolution, Some(&topic), deadline);
            Ok(ended.await.map(drop)?)
        };
        calls::open(broker, caller, &ending(&self.topic, message_id), trace.zip(Some(message_id)))
            .around(end)
            .await
            .inspect_err(|fault| broker.note_refused_read(&self.topic, "", fault))
    }

    /// Recalls a delayed message before its due time, by its handle or by `key:` and its timer key.
    /// Returns its message id once it cannot be delivered.
    ///
    /// # Errors
    /// If the handle is invalid or belongs to another topic, and the cluster's errors.
    pub async fn recall(&self, handle: &str, deadline: Instant) -> Result<String, Fault> {
        let (Client { broker, caller, .. }, topic) = (&self.client, &*self.topic);
        let (access, node) = (&broker.access, &broker.node);
        let recall = async {
            if let Some(key) = handle.strip_prefix(wire::properties::TIMER_KEY_HANDLE) {
                return self.recall_by_key(key, deadline).await;
            }
            let (mut timer, message_id) = read_recall_handle(handle).ok_or_else(|| {
                Fault::BadRequest("the recall handle is damaged, or is from another cluster".into())
            })?;
            let topic = resolve::known_topic(node, topic, deadline).await?;
            if topic.id != timer.topic {
                let why = errors::text!("the recall handle does not belong to topic {}", topic.name);
                return Err(Fault::BadRequest(why));
            }
            if access.restricts(caller) && !has_timer(node, &topic, &timer, &message_id, deadline).await? {
                // A recall of a due message changes nothing, but a repeated one still gets the answer of the first.
                timer.due_ms = 0;
            }
            node.messages().recall(timer, deadline).await?;
            Ok(message_id)
        };
        let about = About { operation: "recall", topic, ..About::default() };
        let recalled = calls::open(broker, caller, &about, None).around(recall).await;
        recalled.inspect_err(|fault| self.note_refused(fault))
    }
}

pub(super) fn ending<'a>(topic: &'a str, id: &'a str) -> About<'a> {
    About { operation: "end_transaction", topic, group: None, count: 1, id }
}

fn transaction(transaction_id: &str) -> Result<Transaction, Fault> {
    let invalid = |why: &str| Fault::InvalidTransaction(why.into());
    if transaction_id.trim().is_empty() {
        return Err(invalid("the transaction id is blank"));
    }
    read_transaction_id(transaction_id)
        .ok_or_else(|| invalid("the transaction id is damaged, or from another cluster"))
}
