//! Finds the messages of a key in a compacted topic. They are not in the index of keys by hour, which would grow for ever.

use std::ops::ControlFlow;

use machine::hash::hash128;
use machine::names::QueueKey;
use machine::query::{FoundPlace, Search};
use store::tables::queues::compaction::KeyedMessage;

use crate::group::Group;
use crate::requests::ask::{AskError, failed};

/// The messages with this key that compaction has left, up to `room`. May block on the disk.
pub(crate) fn all(
    group: &Group,
    search: &Search,
    key: &str,
    room: usize,
) -> Result<Vec<FoundPlace>, AskError> {
    let Some(topic) = search.queues.first().map(|queue| queue.topic) else { return Ok(Vec::new()) };
    if !group.replica().broker().is_compacted(topic).map_err(failed)? {
        return Ok(Vec::new());
    }
    let (hash, tables) = (hash128(key.as_bytes()), group.replica().tables().clone());
    let mut places = Vec::new();
    for queue in &search.queues {
        // Rows below the first offset are left from messages that retention has deleted.
        let (first, _) = group.replica().broker().bounds(*queue);
        let after = search.after.filter(|after| after.queue == queue.number);
        let from = after.map_or(first, |after| first.max(after.number + 1));
        let mut offsets = Vec::new();
        KeyedMessage::scan(&tables, (queue.topic.0, queue.number), (hash, from), |message| {
            if message.hash != hash || offsets.len() >= room {
                return ControlFlow::Break(());
            }
            offsets.push(message.offset);
            ControlFlow::Continue(())
        })
        .map_err(failed)?;
        for offset in offsets {
            // Each message locks the state machine anew, so that others can use it between two messages.
            let found = group.replica().broker().message_at(*queue, offset).map_err(failed)?;
            places.extend(found);
        }
    }
    Ok(places)
}

/// The newest message of a key, in the queue that has the key.
pub(crate) fn newest(group: &Group, queues: &[QueueKey], hash: u128) -> Result<Vec<FoundPlace>, AskError> {
    let mut places = Vec::new();
    for queue in queues {
        let newest = group.replica().broker().newest_of_key(*queue, hash).map_err(failed)?;
        places.extend(newest.map(|newest| newest.place));
    }
    Ok(places)
}
