//! Converts an inventory to and from the messages of the admin service.

use machine::catalog::Topic;
use machine::handover::{LeftBehind, QueueOwed};
use proto::admin::{self, OwedQueue, ReadInventoryResponse};

pub(super) fn wire_queue(topic: &Topic, owed: &QueueOwed, first_offset: u64) -> OwedQueue {
    OwedQueue {
        topic: topic.name.clone(),
        id: topic.id.0,
        queue: owed.queue.number,
        first_offset,
        end_offset: owed.end,
        delayed: owed.delayed,
        unexpired_offset: owed.first,
        timers_changed_at: owed.timers_changed_at,
        position: owed.position,
        ..OwedQueue::default()
    }
}

pub(super) fn wire_item(LeftBehind { kind, topic, group, messages, text }: LeftBehind) -> admin::LeftBehind {
    admin::LeftBehind { kind, topic, group, messages, text }
}

/// The inventory of a source, for the cluster that promotes its copies.
pub fn inventory(answer: ReadInventoryResponse) -> raft::node::Inventory {
    let source = |it: &OwedQueue| raft::node::SourceQueue {
        topic: it.topic.clone(),
        original: it.id,
        queue: it.queue,
        offset: it.first_offset,
    };
    let retries = |it: OwedQueue| raft::node::OwedRetries {
        queue: source(&it),
        unread: it.unread_offset.min(it.end_offset),
        unacked: it.unacked.into_iter().collect(),
    };
    let queue = |it: OwedQueue| raft::node::OwedQueue {
        queue: source(&it),
        end: it.end_offset,
        delayed: it.delayed,
        timers_changed_at: it.timers_changed_at,
        position: it.position,
        kept_from: Some(it.unexpired_offset),
    };
    let item = |admin::LeftBehind { kind, topic, group, messages, text }| LeftBehind {
        kind,
        topic,
        group,
        messages,
        text,
    };
    raft::node::Inventory {
        queues: answer.queues.into_iter().map(queue).collect(),
        retries: answer.retries.into_iter().map(retries).collect(),
        left_behind: answer.left_behind.into_iter().map(item).collect(),
    }
}
