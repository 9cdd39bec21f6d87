//! The commands of [`crate::features::FeatureLevel::FAILURE_REASONS`]: two older ones, with a reason at their end.

use bytes::Bytes;
use store::coding::{Reader, put_bytes};

use super::encode::finish;
use super::{encode_dead_letter, encode_exact_change};
use crate::limits::REASON_BYTES_MAX;
use crate::names::QueueKey;
use crate::request::{ChangeKind, Receipt};

/// As [`encode_exact_change`], with the beginning of the reason why the attempt has failed.
pub fn encode_failure(receipt: &Receipt, invisible_ms: u64, kind: ChangeKind, reason: &str) -> Bytes {
    with_reason(encode_exact_change(receipt, invisible_ms, kind), reason)
}

/// As [`encode_dead_letter`], with the beginning of the reason why the attempt has failed.
pub fn encode_last_failure(receipt: &Receipt, dead_letters: QueueKey, reason: &str) -> Bytes {
    with_reason(encode_dead_letter(receipt, dead_letters), reason)
}

/// Without a reason the command keeps the bytes of the older level.
fn with_reason(command: Bytes, reason: &str) -> Bytes {
    let Some(end) = (1..=reason.len().min(REASON_BYTES_MAX)).rfind(|end| reason.is_char_boundary(*end))
    else {
        return command;
    };
    let mut out = command.to_vec();
    put_bytes(&mut out, &reason.as_bytes()[..end]);
    finish(out)
}

/// Decodes the rest of a command.
pub(super) fn reason(reader: &mut Reader<'_>) -> Option<String> {
    if reader.is_empty() {
        return Some(String::new());
    }
    let bytes = reader.bytes().filter(|bytes| (1..=REASON_BYTES_MAX).contains(&bytes.len()))?;
    str::from_utf8(bytes).ok().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, decode};
    use crate::names::{ConsumerGroupId, QueueOffset, RaftGroupId, TopicId};

    const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 2 };
    const RECEIPT: Receipt = Receipt {
        consumer: ConsumerGroupId(3),
        queue: QUEUE,
        group: RaftGroupId(1),
        offset: QueueOffset(4),
        lease: 5,
        revision: 6,
    };

    #[test]
    fn the_bytes_are_part_of_the_format() {
        let change = encode_failure(&RECEIPT, 7, ChangeKind::Answers, "no");
        assert_eq!(change[..], [12, 0, 0, 0, 39, 3, 1, 2, 4, 5, 6, 7, 1, 2, b'n', b'o']);
        let withdrawal = encode_exact_change(&RECEIPT, 0, ChangeKind::WithdrawsUpTo(9));
        assert_eq!(withdrawal[..], [10, 0, 0, 0, 39, 3, 1, 2, 4, 5, 6, 0, 5, 9]);
        for (kind, code) in [(ChangeKind::PostponesWithin(9), 6), (ChangeKind::FailsWithin(9), 7)] {
            let pause = encode_exact_change(&RECEIPT, 7, kind);
            assert_eq!(pause[..], [10, 0, 0, 0, 39, 3, 1, 2, 4, 5, 6, 7, code, 9]);
        }
        let last = encode_last_failure(&RECEIPT, QUEUE, "no");
        assert_eq!(last[..], [12, 0, 0, 0, 5, 3, 1, 2, 4, 5, 6, 1, 2, 2, b'n', b'o']);
        assert_eq!(encode_last_failure(&RECEIPT, QUEUE, ""), encode_dead_letter(&RECEIPT, QUEUE));
    }

    #[test]
    fn a_long_reason_is_cut_between_letters() {
        let stored = |reason: &str| match decode(&encode_last_failure(&RECEIPT, QUEUE, reason)) {
            Ok(Command::DeadLetter { reason, .. }) => reason,
            other => panic!("{other:?}"),
        };
        assert_eq!(stored(&"x".repeat(REASON_BYTES_MAX + 1)), "x".repeat(REASON_BYTES_MAX));
        assert_eq!(stored(&"€".repeat(REASON_BYTES_MAX)), "€".repeat(REASON_BYTES_MAX / 3));
    }
}
