//! Finds the results of a step that have the identity of one of its jobs. Such a result must not count as a repeat: the step would end
//! the job and store nothing.
//!
//! A job's place says nothing about its identity: it may have been delayed, committed, resent or mirrored, or be a dead letter. Only its
//! record stays the same.

use std::collections::BTreeSet;

use machine::catalog::Topic;
use machine::features::FeatureLevel;
use machine::request::{Publish, Receipt};
use raft::node::Node;
use store::record::MessageRecord;
use tokio::time::Instant;

use super::letter_copies::original;
use crate::Fault;
use crate::check::name::is_system_topic;
use crate::message::id::dedup_key;
use crate::message::publish::business_key_of;

/// Sets [`machine::request::PublishOptions::must_be_new`] in the results for `topic`.
///
/// # Errors
/// If the broker group of the receipts had no leader until the deadline.
pub(super) async fn mark(
    node: &Node,
    receipts: &[Receipt],
    topic: &Topic,
    results: &mut [Publish],
    deadline: Instant,
) -> Result<(), Fault> {
    let catalog = node.catalog();
    if catalog.feature_level < FeatureLevel::OWN_JOBS {
        return Ok(());
    }
    // A message repeats only messages of its own topic. Retries and dead letters can come from there.
    let may_be_own = |same: &&[Receipt]| {
        let from = same[0].queue.topic;
        from == topic.id || catalog.topic_by_id(from).is_some_and(|from| is_system_topic(&from.name))
    };
    let by_topic = receipts.chunk_by(|one, next| one.queue.topic == next.queue.topic);
    let jobs: Vec<Receipt> = by_topic.filter(may_be_own).flatten().copied().collect();
    let mut identities = BTreeSet::new();
    let mut rest = &jobs[..];
    while !rest.is_empty() {
        let offsets = rest.iter().map(|job| (job.queue, job.offset.0)).collect();
        let records = node.messages().records(rest[0].group, offsets, deadline).await?;
        let read;
        (read, rest) = rest.split_at(records.len());
        for (job, record) in read.iter().zip(records) {
            // No client has a lease on a message without a readable record.
            let Some(record) = record.and_then(|record| MessageRecord::decode(&record).ok()) else {
                continue;
            };
            let own = [Some(dedup_key(&record.message_id)), business_key_of(&record, &topic.settings)];
            if job.queue.topic == topic.id || original(record).0.topic == topic.name {
                identities.extend(own.into_iter().flatten());
            }
        }
    }
    for result in results {
        result.options.must_be_new =
            identities.contains(&result.dedup) || identities.contains(&result.repeat_key().0);
    }
    Ok(())
}
