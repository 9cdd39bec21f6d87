//! Gives dead letters to their own consumer group again, and to no other.
//!
//! A consumer group with leases gets them back in its cursor. Consumers of RocketMQ 4 read by offset, so they get a copy in the topic
//! of their group's retries. The cursor knows how its consumer group reads.

use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::command::LetterAction;
use machine::features::FeatureLevel;
use machine::hash::hash128;
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{DeadLettersWanted, Handling, ResendResult};
use store::record::MessageRecord;
use tokio::time::Instant;

use super::letter_copies::{PLACE, RECONSUME_TIMES, name_first_topic};
use super::letter_marks::{Mark, MarkKind};
use crate::message::new::NewMessage;
use crate::message::publish::{Accepting, publish};
use crate::{Administrator, Caller, Fault};

/// A queue of dead letters, and its broker group.
type Letters = (RaftGroupId, QueueKey);

impl Administrator<'_> {
    /// Retries dead letters of one queue, each once. Returns a result for each, and whether the message went to the topic of retries.
    /// The caller has checked the permission to change the consumer group.
    ///
    /// # Errors
    /// Below the feature level, and if the cluster cannot store the change now.
    pub async fn retry_dead_letters(
        &self,
        caller: &Caller,
        consumer: &ConsumerGroup,
        letters: Letters,
        offsets: &[u64],
        deadline: Instant,
    ) -> Result<Vec<(ResendResult, bool)>, Fault> {
        let catalog = self.node.catalog();
        if catalog.feature_level < FeatureLevel::WORK_QUEUES {
            return Err(Fault::BadRequest(errors::needs_level(
                FeatureLevel::WORK_QUEUES,
                catalog.feature_level,
            )));
        }
        // Until the cursors know it, the connections of this node are the only sign.
        let is_older = catalog.feature_level < FeatureLevel::PULL_SUBSCRIPTIONS
            && self.clients.protocols.all().iter().any(|protocol| protocol.reads(&consumer.name));
        let results = if is_older && consumer.settings.pop_topics.is_empty() {
            vec![ResendResult::NotLeasing; offsets.len()]
        } else {
            let read = self.node.offsets().topics_read(consumer.id, deadline).await?;
            let topics = catalog.topics.values().filter(|topic| read.contains(&topic.id));
            let times_to_live = topics.filter_map(|topic| Some((topic.id, topic.settings.ttl_ms?))).collect();
            let outlives_commits = catalog.feature_level >= FeatureLevel::PULL_SUBSCRIPTIONS;
            let action = LetterAction::Retry { fifo: consumer.fifo, times_to_live, outlives_commits };
            self.node.search().handle_dead_letters(letters, offsets, &action, deadline).await?
        };
        let mut results: Vec<_> = results.into_iter().map(|result| (result, false)).collect();
        if let Some(retries) = consumer.retries_in(&catalog) {
            for ((result, is_copy), offset) in results.iter_mut().zip(offsets) {
                if *result == ResendResult::NotLeasing {
                    let copied = self.retry_as_copy(caller, retries, letters, *offset, deadline).await;
                    *result = copied
                        .inspect_err(|fault| self.note_refused_read(&retries.name, &consumer.name, fault))?;
                    *is_copy = matches!(result, ResendResult::Resent { .. });
                }
            }
        }
        Ok(results)
    }

    /// Publishes the copy, then marks the dead letter.
    async fn retry_as_copy(
        &self,
        caller: &Caller,
        retries: &Topic,
        (group, queue): Letters,
        offset: u64,
        deadline: Instant,
    ) -> Result<ResendResult, Fault> {
        let wanted = DeadLettersWanted { group, queue, from: offset, max: 1, with_records: true };
        let letter = self.node.search().dead_letters(&wanted, deadline).await?.pop();
        let Some(letter) = letter.filter(|letter| letter.offset.0 == offset) else {
            return Ok(ResendResult::Unknown);
        };
        match (letter.handling, letter.resent) {
            (Some(Handling::Discarded), _) => return Ok(ResendResult::Discarded),
            (_, Some((offset, _))) => return Ok(ResendResult::Already { queue: letter.from, offset }),
            _ => {}
        }
        let Ok(record) = MessageRecord::decode(&letter.record) else { return Ok(ResendResult::Unknown) };
        let record = fresh_retry(record, &self.node.catalog());
        let place = [group.0.into(), queue.topic.0.into(), queue.number.into(), offset].map(u64::to_be_bytes);
        let send_id = Some(hash128(&place.concat()));
        let message = NewMessage {
            queue: Some(0),
            send_id,
            was_accepted: true,
            has_spent_timer_key: true,
            ..record.into()
        };
        let level = self.node.catalog().feature_level;
        let node = Accepting { store_host: self.store_host(), level, ..Accepting::default() };
        let copy = publish(message, retries, node);
        let mark = Mark { group, queue, offset, kind: MarkKind::Retried };
        Ok(self.publish_and_mark(caller, retries, copy, mark, deadline).await?)
    }
}

/// A retry without attempts. It does not name its original either: the copy can fail before its dead letter is marked, and that
/// failure would count as a repeat.
fn fresh_retry(mut record: MessageRecord, catalog: &Catalog) -> MessageRecord {
    name_first_topic(&mut record, |name| Some(catalog.topics.get(name)?.id));
    record.properties.retain(|(name, _)| name != RECONSUME_TIMES && name != PLACE);
    MessageRecord { due_ms: None, half: false, lite_topic: None, ..record }
}
