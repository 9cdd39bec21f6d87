//! Messages that a copy will never have: this cluster cannot store them, or the source has deleted them. `meta` notes them before
//! their queue continues, so no election or restart hides the gap from the status and from a promotion.

use std::ops::Range;
use std::time::Duration;

use machine::MirrorAction;
use machine::features::FeatureLevel;
use machine::names::QueueKey;
use tokio::time::Instant;

use super::source::QueueRead;
use crate::duties::Duties;
use crate::limits::MIRROR_RECORD_BYTES_MAX;

/// Timeout of a command.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Why a copy lacks some offsets.
#[derive(Debug, PartialEq, Eq)]
enum Loss {
    /// The source has deleted them.
    Gap(Range<u64>),
    /// This cluster cannot store the message, for this reason.
    LeftOut(String),
}

/// Removes such messages from a read that began at `from`, and notes them. The read ends before one that cannot be noted.
pub(super) async fn note(duties: &Duties, mirror: &str, key: QueueKey, from: u64, read: &mut QueueRead) {
    let (topic, queue) = (key.topic, key.number);
    for (offset, loss) in losses(read, from) {
        match loss {
            // Below the feature level only the report of this leader has the gap.
            Loss::Gap(_) if !duties.router.knows(FeatureLevel::LEFT_OUT) => {}
            Loss::Gap(offsets) => {
                let action = MirrorAction::Gap { name: mirror.to_owned(), topic, queue, offsets };
                if let Err(error) =
                    Box::pin(duties.requests.change_mirror(action, Instant::now() + WAIT_MAX)).await
                {
                    let why = format!(
                        "the source has deleted messages of queue {queue}, and that cannot be noted: {error}"
                    );
                    return end_before(read, offset, why);
                }
            }
            Loss::LeftOut(why) => {
                let action = MirrorAction::LeaveOut {
                    name: mirror.to_owned(),
                    topic,
                    queue,
                    offset,
                    why: why.clone(),
                };
                let noted = async {
                    duties.router.needs(FeatureLevel::LEFT_OUT)?;
                    duties.requests.change_mirror(action, Instant::now() + WAIT_MAX).await
                };
                if let Err(error) = Box::pin(noted).await {
                    let why = format!(
                        "the message at offset {offset} of queue {queue} cannot be copied ({why}), nor left out: {error}"
                    );
                    return end_before(read, offset, why);
                }
                tracing::warn!(mirror, topic = topic.0, queue, offset, why, "message not copied");
            }
        }
    }
}

/// Moves large messages to [`QueueRead::left_out`], where they count as no gap, and returns all losses with their first offsets.
/// They ascend, because `meta` ignores a gap before one that it knows.
fn losses(read: &mut QueueRead, from: u64) -> Vec<(u64, Loss)> {
    let left_out = &mut read.left_out;
    read.messages.retain(|message| {
        let bytes = message.record.len();
        let fits = bytes <= MIRROR_RECORD_BYTES_MAX;
        if !fits {
            left_out.push((
                message.offset,
                format!("it has {bytes} bytes; the limit is {MIRROR_RECORD_BYTES_MAX}"),
            ));
        }
        fits
    });
    let mut found: Vec<_> = read.gaps(from).into_iter().map(|gap| (gap.start, Loss::Gap(gap))).collect();
    found.extend(read.left_out.iter().map(|(offset, why)| (*offset, Loss::LeftOut(why.clone()))));
    found.sort_unstable_by_key(|(offset, _)| *offset);
    found
}

fn end_before(read: &mut QueueRead, offset: u64, why: String) {
    read.messages.retain(|message| message.offset < offset);
    read.next = offset;
    if read.messages.is_empty() {
        read.refusal = Some(why);
    }
}

#[cfg(test)]
mod tests {
    use machine::command::MirroredMessage;

    use super::*;

    fn message((offset, bytes): (u64, usize)) -> MirroredMessage {
        MirroredMessage {
            offset,
            dedup: 0,
            business_key: 0,
            content: 0,
            other_content: 0,
            tag_hash: 0,
            order_hash: 0,
            key_hashes: Vec::new(),
            compacted: None,
            record: vec![0; bytes].into(),
        }
    }

    #[test]
    fn each_offset_is_copied_left_out_or_missed() {
        let messages = [(6, 1), (7, MIRROR_RECORD_BYTES_MAX + 1), (12, 1)].map(message).to_vec();
        let left_out = vec![(9, "odd".into())];
        let mut read = QueueRead { first: 12, next: 13, messages, left_out, ..QueueRead::default() };
        let found = losses(&mut read, 5);
        assert_eq!(found.iter().map(|it| it.0).collect::<Vec<_>>(), [5, 7, 8, 9, 10]);
        assert_eq!(found[3..], [(9, Loss::LeftOut("odd".into())), (10, Loss::Gap(10..12))]);
        assert_eq!(read.gaps(5), [5..6, 8..9, 10..12], "the report counts the same gaps as `meta`");
        end_before(&mut read, 10, "no leader".into());
        assert_eq!(read.gaps(5), [5..6, 8..9]);
    }

    #[test]
    fn a_queue_passes_a_large_message_only_once_that_is_noted() {
        let messages =
            [(0, 1), (1, MIRROR_RECORD_BYTES_MAX + 1), (3, MIRROR_RECORD_BYTES_MAX)].map(message).to_vec();
        let mut read =
            QueueRead { next: 4, messages, left_out: vec![(2, "odd".into())], ..QueueRead::default() };
        let state = |read: &QueueRead| (read.messages.len(), read.next, read.refusal.is_some());
        assert_eq!(losses(&mut read, 0).iter().map(|it| it.0).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(state(&read), (2, 4, false));
        end_before(&mut read, 1, "no leader".into());
        assert_eq!(state(&read), (1, 1, false));
        end_before(&mut read, 0, "no leader".into());
        assert_eq!(state(&read), (0, 0, true));
    }
}
