//! Decides whether a salvaged message may take its key: a key of a compacted topic, or a timer key.
//!
//! The lookup and the send are two steps, so a producer that writes the key between them is not seen.

use std::collections::{BTreeMap, BTreeSet};

use broker::Fault;
use broker::check::name::is_timer_key;
use broker::message::new::NewMessage;
use broker::message::publish::{timer_hash, timer_key_of};
use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::hash::hash128;
use machine::query::By;
use proto::admin::{SalvagedMessage, StoreSalvagedResponse};
use raft::clock;
use raft::node::{MessageQuery, Node};
use raft::salvage::fingerprint;
use store::record::MessageRecord;
use tokio::time::Instant;
use wire::properties::is_reserved;

use crate::lookups::find::found_record;

/// The keys of one topic, during one call.
pub(super) struct Keys<'a> {
    node: &'a Node,
    topic: &'a Topic,
    deadline: Instant,
    /// The last admitted message of each key. No lookup finds it yet.
    admitted: BTreeMap<String, MessageRecord>,
    pub(super) counts: StoreSalvagedResponse,
}

impl<'a> Keys<'a> {
    pub(super) fn new(node: &'a Node, topic: &'a Topic, deadline: Instant) -> Keys<'a> {
        let counts = StoreSalvagedResponse { keys_checked: true, ..StoreSalvagedResponse::default() };
        Keys { node, topic, deadline, admitted: BTreeMap::new(), counts }
    }

    /// Whether the message is to be stored. If the topic has it already, it is neither stored nor counted. `index`: its place in
    /// the call.
    pub(super) async fn admit(
        &mut self,
        index: u32,
        salvaged: &SalvagedMessage,
        message: &mut NewMessage,
    ) -> Result<bool, Fault> {
        if self.topic.settings.is_compacted() {
            return self.admit_value(index, salvaged, &message.record).await;
        }
        let Some(key) = timer_key_of(message, &self.topic.name).map(str::to_owned) else { return Ok(true) };
        let waits = message.record.due_ms.is_some_and(|due_ms| due_ms > clock::now_ms());
        let has_timer_keys = self.node.catalog().feature_level >= FeatureLevel::WORK_QUEUES;
        if waits && has_timer_keys && is_timer_key(&key) {
            return self.admit_timer(salvaged, &message.record, key).await;
        }
        message.has_spent_timer_key = true;
        self.counts.without_timer_key += u64::from(waits);
        Ok(true)
    }

    async fn admit_timer(
        &mut self,
        salvaged: &SalvagedMessage,
        record: &MessageRecord,
        key: String,
    ) -> Result<bool, Fault> {
        let holder = match self.admitted.get(&key).cloned() {
            Some(holder) => Some(holder),
            None => {
                let messages = self.node.messages();
                let found = messages.timer_with_key(self.topic, timer_hash(&key), self.deadline).await?;
                // A record that cannot be decoded holds its key, too.
                found.map(|found| MessageRecord::decode(&found.record).unwrap_or_default())
            }
        };
        if let Some(holder) = holder.filter(|holder| Some(fingerprint(holder)) != salvaged.follows) {
            // A timer that was moved is still the same message, and keeps its new time.
            let unmoved = MessageRecord { due_ms: record.due_ms, ..holder };
            self.counts.timer_key_taken += u64::from(fingerprint(&unmoved) != fingerprint(record));
            return Ok(false);
        }
        self.admitted.insert(key, record.clone());
        Ok(true)
    }

    async fn admit_value(
        &mut self,
        index: u32,
        salvaged: &SalvagedMessage,
        record: &MessageRecord,
    ) -> Result<bool, Fault> {
        let (Some(key), Some(stored_ms)) = (record.keys.first(), salvaged.stored_unix_ms) else {
            return Ok(true);
        };
        let own = fingerprint(record);
        if !self.admitted.contains_key(key)
            && let Some((held, held_ms)) = self.newest(key).await?
        {
            let holder = fingerprint(&held);
            if holder == own {
                return Ok(false);
            }
            // A copy is stored later than its original, and a producer's clock can be wrong. So both times must agree.
            let is_newer = stored_ms > held_ms && record.born_ms >= held.born_ms;
            // The order within the salvaged log needs no clock.
            if !is_newer && salvaged.follows != Some(holder) {
                if is_same_value(&held, record) {
                    self.counts.outdated += 1;
                    return Ok(false);
                }
                self.counts.left_out_by_time.push(index);
                // A lost time is 0, and proves nothing.
                if (1..=held_ms).contains(&stored_ms) && record.born_ms < held.born_ms {
                    self.counts.outdated += 1;
                } else {
                    self.counts.order_unknown += 1;
                }
                return Ok(false);
            }
        }
        self.admitted.insert(key.clone(), record.clone());
        Ok(true)
    }

    /// The value or the delete marker of a key, and when it was stored.
    async fn newest(&self, key: &str) -> Result<Option<(MessageRecord, u64)>, Fault> {
        let by = By::NewestOfKey { hash: hash128(key.as_bytes()), key: key.to_owned() };
        let query =
            MessageQuery { topic: self.topic.clone(), by, after: None, limit: 1, from_replica: false };
        let page = self.node.search().messages(query, self.deadline).await?;
        let Some(found) = page.messages.first() else { return Ok(None) };
        Ok(Some((found_record(found)?, found.place.stored_ms)))
    }
}

/// Whether two messages give their key the same value. A value that was sent again has another id and other times.
fn is_same_value(one: &MessageRecord, other: &MessageRecord) -> bool {
    let properties = |record: &MessageRecord| -> BTreeSet<(String, String)> {
        record.properties.iter().filter(|(name, _)| !is_reserved(name)).cloned().collect()
    };
    one.body == other.body
        && one.body_encoding == other.body_encoding
        && one.tag == other.tag
        && properties(one) == properties(other)
}
