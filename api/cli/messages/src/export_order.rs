//! Notices if an export writes the messages of a message group out of order.
//!
//! A spread moves a message group to another queue, and an export merges the queues by the times at which they stored their messages.
//! In a mirror's copy those are the times of arrival, which say nothing about the order across queues.

use std::collections::HashMap;

use machine::hash::hash64;

use crate::limits::EXPORT_MESSAGE_GROUPS_MAX;
use crate::record::Record;

/// The last exported message of each recent message group.
#[derive(Default)]
pub struct ExportOrder {
    /// By the hash of the message group: the queue, and the producer's time.
    last: HashMap<u64, (u32, i64)>,
    /// The first message group whose messages seem to be out of order.
    doubted: Option<String>,
}

impl ExportOrder {
    /// Notes the next message of the export.
    pub fn add(&mut self, queue: u32, record: &Record) {
        let Some((group, born_unix_ms)) = record.message_group.as_ref().zip(record.born_unix_ms) else {
            return;
        };
        if self.last.len() >= EXPORT_MESSAGE_GROUPS_MAX {
            self.last.clear();
        }
        let before = self.last.insert(hash64(group.as_bytes()), (queue, born_unix_ms));
        if before.is_some_and(|(other, before_unix_ms)| other != queue && before_unix_ms > born_unix_ms) {
            self.doubted.get_or_insert_with(|| group.clone());
        }
    }

    /// The warning, if a message came after a newer one of its message group from another queue.
    pub fn warning(&self) -> Option<String> {
        self.doubted.as_ref().map(|group| {
            format!(
                "warning: the message group {group:?} is in several queues, and seems to be out of order in this export, as in a \
                 mirror's copy of a topic that was spread. Export the original instead, or sort the rows by born_unix_ms"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_message_from_another_queue_is_a_reason_to_warn() {
        let warns = |messages: &[(u32, &str, i64)]| {
            let mut order = ExportOrder::default();
            for (queue, group, born) in messages {
                let message_group = Some((*group).to_owned());
                order.add(*queue, &Record { message_group, born_unix_ms: Some(*born), ..Record::default() });
            }
            order.warning().is_some()
        };
        assert!(!warns(&[(0, "a", 5), (0, "a", 4), (1, "a", 6), (2, "b", 1)]));
        assert!(warns(&[(1, "a", 6), (2, "b", 1), (0, "a", 5)]));
    }
}
