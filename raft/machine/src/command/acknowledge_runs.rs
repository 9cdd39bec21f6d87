//! The command that acknowledges leases, in its short form: leases with consecutive numbers and offsets are one run.

use bytes::Bytes;
use store::coding::{Reader, put_varint};

use super::decode::lease;
use super::encode::{begin, finish, put_lease};
use super::{Command, Kind, LeaseRef};
use crate::limits::ACKNOWLEDGED_AT_ONCE_MAX;
use crate::request::Receipt;

/// As [`super::encode_acknowledge`], for at most [`ACKNOWLEDGED_AT_ONCE_MAX`] receipts. Needs
/// [`crate::features::FeatureLevel::SHORT_FORMATS`].
pub fn encode_acknowledge_runs(receipts: &[Receipt]) -> Bytes {
    let mut out = begin(Kind::AcknowledgeRuns, 32);
    for run in receipts.chunk_by(|one, next| LeaseRef::from(one).is_followed_by(&next.into())) {
        put_lease(&mut out, &LeaseRef::from(&run[0]));
        put_varint(&mut out, run.len() as u64);
    }
    finish(out)
}

pub(super) fn payload(reader: &mut Reader<'_>) -> Option<Command> {
    let mut leases = Vec::new();
    while !reader.is_empty() {
        let room = (ACKNOWLEDGED_AT_ONCE_MAX - leases.len()) as u64;
        let (first, count) = (lease(reader)?, reader.varint().filter(|count| *count <= room)?);
        leases.reserve(count as usize);
        for step in 0..count {
            leases.push(first.after(step)?);
        }
    }
    Some(Command::Acknowledge(leases))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::command::{decode, encode_acknowledge};
    use crate::names::{ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};

    fn receipt(number: u32, offset: u64, lease: u64, revision: u32) -> Receipt {
        let (consumer, queue) = (ConsumerGroupId(1), QueueKey { topic: TopicId(2), number });
        Receipt { consumer, queue, group: RaftGroupId(1), offset: QueueOffset(offset), lease, revision }
    }

    fn batch(count: usize) -> Vec<Receipt> {
        (0..count as u64).map(|step| receipt(3, 4 + step, 5 + step, 0)).collect()
    }

    #[test]
    fn a_batch_is_one_run() {
        assert_eq!(encode_acknowledge_runs(&batch(32))[..], [8, 0, 0, 0, 24, 1, 2, 3, 4, 5, 0, 32]);
    }

    #[test]
    fn a_command_cannot_name_more_leases_than_the_limit() {
        let decoded = |count| decode(&encode_acknowledge_runs(&batch(count)));
        assert!(decoded(ACKNOWLEDGED_AT_ONCE_MAX).is_ok());
        assert!(decoded(ACKNOWLEDGED_AT_ONCE_MAX + 1).is_err());
    }

    proptest! {
        #[test]
        fn it_says_the_same_as_the_long_form(fields in prop::collection::vec((0u32..2, 0u64..3, 0u64..3, 0u32..2), 0..60)) {
            // The numbers wrap around.
            let near_end = |number: u64| number.wrapping_sub(2);
            let receipts = fields.into_iter().map(|(queue, offset, lease, revision)| {
                receipt(queue, near_end(offset), near_end(lease), revision)
            });
            let receipts: Vec<_> = receipts.collect();
            prop_assert_eq!(decode(&encode_acknowledge_runs(&receipts)), decode(&encode_acknowledge(&receipts)));
        }
    }
}
