//! Finds, cancels and moves a delayed message by its timer key.

use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::hash::hash128;
use machine::request::{Rejection, RequestError, Timer};
use store::record::MessageRecord;
use tokio::time::Instant;

use super::Producer;
use super::send::check_all;
use crate::check::Rules;
use crate::check::name::is_timer_key;
use crate::limits::TIMER_KEY_BYTES_MAX;
use crate::message::new::NewMessage;
use crate::message::publish::{Accepting, publish, timer_hash, timer_key_of};
use crate::quota::Load;
use crate::{Fault, resolve};

const NOT_WAITING: RequestError = RequestError::Rejected(Rejection::NotWaiting);

impl Producer<'_> {
    /// Checks the timer keys of a send. A cancelled message would leave its copies for light queues.
    pub(super) fn check_timer_keys(&self, messages: &[NewMessage], has_copies: bool) -> Result<(), Fault> {
        for key in messages.iter().filter_map(|message| timer_key_of(message, &self.topic)) {
            if !is_timer_key(key) || has_copies {
                return Err(Fault::IllegalProperty(errors::timer_key_invalid(TIMER_KEY_BYTES_MAX)));
            }
            let level = self.client.broker.node.catalog().feature_level;
            if level < FeatureLevel::WORK_QUEUES {
                return Err(Fault::BadRequest(errors::needs_level(FeatureLevel::WORK_QUEUES, level)));
            }
        }
        Ok(())
    }

    /// Cancels the delayed message with a timer key. Returns its message id once it cannot be delivered.
    ///
    /// # Errors
    /// [`Fault::NotFound`] if no message with that key waits, and the cluster's errors.
    pub async fn cancel_timer(&self, key: &str, deadline: Instant) -> Result<String, Fault> {
        self.recall_by_key(key, deadline).await.inspect_err(|fault| self.note_refused(fault))
    }

    pub(super) fn note_refused(&self, fault: &Fault) {
        self.client.broker.note_refused_read(&self.topic, "", fault);
    }

    /// As [`Producer::cancel_timer`], but the caller notes a refusal.
    pub(super) async fn recall_by_key(&self, key: &str, deadline: Instant) -> Result<String, Fault> {
        let node = &self.client.broker.node;
        let topic = resolve::known_topic(node, &self.topic, deadline).await?;
        loop {
            let (timer, record) = self.timer_with_key(&topic, key, deadline).await?;
            match node.messages().recall(timer, deadline).await {
                // It was replaced or has become due since.
                Err(error) if error == NOT_WAITING && Instant::now() < deadline => {}
                recalled => return Ok(recalled.map(|()| record.message_id)?),
            }
        }
    }

    /// Gives the delayed message with a timer key another due time, and returns its message id. The record has the time, so the
    /// message is stored again, and replaces itself.
    ///
    /// # Errors
    /// As [`Producer::cancel_timer`], if a new message could not have that time, and if a quota is used up.
    pub async fn move_timer(&self, key: &str, due_ms: u64, deadline: Instant) -> Result<String, Fault> {
        let broker = self.client.broker;
        let topic = resolve::known_topic(&broker.node, &self.topic, deadline).await?;
        let mut is_admitted = false;
        loop {
            let found = self.timer_with_key(&topic, key, deadline).await;
            let (timer, record) = found.inspect_err(|fault| self.note_refused(fault))?;
            let message_id = record.message_id.clone();
            let message = NewMessage {
                send_id: Some(hash128(&[timer.number, due_ms].map(u64::to_be_bytes).concat())),
                // The protocol of its producer has checked it, and may have added reserved properties.
                rules: Rules::Broker,
                ..MessageRecord { due_ms: Some(due_ms), ..record }.into()
            };
            check_all(broker, &topic, std::slice::from_ref(&message))?;
            if !is_admitted {
                let taken = self.take_quota([(&topic, Load::of([&message.record]))]);
                if let Err(fault) = taken {
                    return Err(broker.refused_copy(self.client.caller, &self.topic, fault).await);
                }
                is_admitted = true;
            }
            let level = broker.node.catalog().feature_level;
            let node = Accepting { store_host: broker.store_host(), level, ..Accepting::default() };
            let mut moved = [publish(message, &topic, node)];
            moved[0].options.replaces = timer.number;
            match broker.node.messages().publish(&topic, &mut moved, deadline).await.remove(0) {
                Err(error) if error == NOT_WAITING && Instant::now() < deadline => {}
                Err(error) => return Err(broker.refused_copy(self.client.caller, &self.topic, error).await),
                Ok(_) => return Ok(message_id),
            }
        }
    }

    async fn timer_with_key(
        &self,
        topic: &Topic,
        key: &str,
        deadline: Instant,
    ) -> Result<(Timer, MessageRecord), Fault> {
        let messages = self.client.broker.node.messages();
        // The timers of a copy still wait at the source, so "not found" would be wrong.
        messages.check_no_copy(topic)?;
        let found = messages.timer_with_key(topic, timer_hash(key), deadline).await?;
        let found = found
            .ok_or_else(|| Fault::NotFound(errors::timer_missing(&topic.name, format_args!("{key:?}"))))?;
        let record = MessageRecord::decode(&found.record)
            .map_err(|error| Fault::Corrupted(errors::text!("cannot read the delayed message: {error}")))?;
        Ok((found.timer, record))
    }
}
