//! Random commands for the machine of a broker group.

use bytes::{Bytes, BytesMut};
use machine::AppliedFrame;
use machine::catalog::StartFrom;
use machine::command::{
    OffsetTarget, Verdict, encode_acknowledge, encode_change_lease, encode_dead_letter,
    encode_delete_consumer, encode_delete_subscription, encode_delete_topic, encode_exact_change,
    encode_publish, encode_publish_all, encode_receive, encode_receive_with_verdicts, encode_release_client,
    encode_renew_leases, encode_resend, encode_set_offset, encode_short_publish_in, encode_shorten_leases,
    encode_subscribe, encode_trim,
};
use machine::names::{ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::request::{
    BatchSize, Filter, LargeBatch, Publish, PublishOptions, Receipt, Receive, TopicRules,
};
use proptest::prelude::*;

use crate::rig::EPOCH_MS;
use crate::waiting::{WaitAuthor, WaitStep, wait_step};
use crate::work_queue::{WorkStep, work_step};

pub const DEAD_LETTERS: QueueKey = QueueKey { topic: TopicId(9), number: 0 };
pub const MAX_ATTEMPTS: u16 = 4;

/// A command that names receipts by their age, because they are unknown until the earlier commands have run.
#[derive(Clone, Debug)]
pub enum Step {
    Publish {
        queue: u32,
        id: u128,
        tag: u64,
        order: u64,
    },
    /// A batch for one queue: the id and the message group of each message. The maximum backlog 0 means none.
    PublishAll {
        queue: u32,
        messages: Vec<(u128, u64)>,
        backlog_max: u64,
    },
    /// A pull from `offset`.
    Subscribe {
        consumer: u32,
        queue: u32,
        from_last: bool,
        offset: u64,
        commits: bool,
    },
    Receive {
        consumer: u32,
        max: u16,
        invisible_ms: u64,
        renew: bool,
        client: u64,
        attempt: u64,
        tag: u64,
        rules: TopicRules,
    },
    /// A receive with a SQL filter. In both queues the leader has evaluated `length` offsets from `from` on, and every
    /// offset that `every` divides matches.
    Judged {
        consumer: u32,
        max: u16,
        attempt: u64,
        from: u64,
        length: u64,
        every: u64,
    },
    Acknowledge(Vec<usize>),
    Change(usize, u64),
    ExactChange {
        back: usize,
        invisible_ms: u64,
        counts: bool,
    },
    Bury(usize),
    Release(u64),
    Renew(u64, u64),
    Doubt(u64, u64),
    Move(u32, u32, OffsetTarget),
    Wait(WaitStep),
    Resend(Vec<u64>),
    Trim(u32, u64),
    DeleteTopic(u32),
    DeleteConsumer(u32),
    Leave(u32),
    Work(WorkStep),
}

pub fn step() -> impl Strategy<Value = Step> {
    let target = prop_oneof![
        Just(OffsetTarget::Start(StartFrom::First)),
        Just(OffsetTarget::Start(StartFrom::Last)),
        (0u64..200_000).prop_map(|ms| OffsetTarget::Start(StartFrom::Time(EPOCH_MS + ms))),
        (0u64..30).prop_map(OffsetTarget::Offset),
    ];
    let large =
        (1u16..12, 0u32..60, 0u16..4).prop_map(|(max, bytes, one_in)| LargeBatch { max, bytes, one_in });
    let size = (proptest::option::weighted(0.2, 0u32..60), proptest::option::weighted(0.4, large))
        .prop_map(|(bytes_max, large)| BatchSize { bytes_max, large });
    let rules = (any::<bool>(), prop_oneof![2 => Just(0), 1 => 10_000u64..100_000], size);
    // Neighbours on both sides of a border between the blocks in which the machine keeps ids, and 0, which is none.
    let id = || prop_oneof![1 => Just(0u128), 19 => 55u128..74];
    let backlog_max = prop_oneof![1 => Just(0), 2 => 1u64..5, 2 => 5u64..30];
    let receive = (1u32..3, 1u16..6, 0u64..40, any::<bool>(), 1u64..3, 0u64..4, 0u64..3, rules);
    prop_oneof![
            10 => (0u32..2, id(), 0u64..3, 0u64..3)
                .prop_map(|(queue, id, tag, order)| Step::Publish { queue, id, tag, order }),
            3 => (0u32..2, proptest::collection::vec((id(), 0u64..3), 1..6), backlog_max)
                .prop_map(|(queue, messages, backlog_max)| Step::PublishAll { queue, messages, backlog_max }),
            2 => (1u32..3, 0u32..2, any::<bool>(), 0u64..12, any::<bool>()).prop_map(
                |(consumer, queue, from_last, offset, commits)| Step::Subscribe {
                    consumer, queue, from_last, offset, commits
                }
            ),
            8 => receive.prop_map(|(consumer, max, invisible, renew, client, attempt, tag, rules)| Step::Receive {
                consumer, max, invisible_ms: invisible * 1000, renew, client, attempt, tag,
                // The witness does not know which messages of a message group have expired.
                rules: TopicRules {
                    by_priority: rules.0,
                    ttl_ms: if consumer == 1 { 0 } else { rules.1 },
                    size: rules.2,
                    notes_read: attempt % 2 == 0,
    one_per_group: attempt % 5 == 0,
                    ..TopicRules::default()
                },
            }),
            4 => (1u32..3, 1u16..6, 0u64..4, 0u64..20, 0u64..20, 1u64..4).prop_map(
                |(consumer, max, attempt, from, length, every)| Step::Judged {
                    consumer, max, attempt, from, length, every
                }
            ),
            4 => proptest::collection::vec(0usize..8, 1..4).prop_map(Step::Acknowledge),
            // Whole batches, in any order: of several queues and consumer groups, and some receipts twice.
            2 => proptest::collection::vec(0usize..16, 4..20).prop_map(Step::Acknowledge),
            2 => (0usize..8, 0u64..40).prop_map(|(receipt, seconds)| Step::Change(receipt, seconds * 1000)),
            // Few values, so that some changes repeat the one before.
            4 => (0usize..3, 0u64..2, any::<bool>()).prop_map(|(back, long, counts)| Step::ExactChange {
                back, invisible_ms: long * 30_000, counts
            }),
            1 => (0usize..8).prop_map(Step::Bury),
            1 => proptest::collection::vec(0u64..12, 1..4).prop_map(Step::Resend),
            1 => (1u64..3).prop_map(Step::Release),
            1 => (1u64..3, 0u64..60).prop_map(|(client, seconds)| Step::Renew(client, seconds * 1000)),
            1 => (0u64..20, 0u64..30).prop_map(|(back, within)| Step::Doubt(back * 1000, within * 1000)),
            6 => wait_step().prop_map(Step::Wait),
            1 => (1u32..3).prop_map(Step::Leave),
            1 => (1u32..3, 0u32..2, target).prop_map(|(consumer, queue, to)| Step::Move(consumer, queue, to)),
        ]
}

pub fn rare_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        200 => step(),
        50 => work_step().prop_map(Step::Work),
        8 => (0u32..2, 0u64..40).prop_map(|(queue, first)| Step::Trim(queue, first)),
        1 => (1u32..3).prop_map(Step::DeleteTopic),
        1 => (2u32..3).prop_map(Step::DeleteConsumer),
    ]
}

pub type Frames = Vec<(u64, Vec<Step>)>;

/// Frames with at most `together` steps.
pub fn frames(step: impl Strategy<Value = Step>, together: usize) -> impl Strategy<Value = Frames> {
    let pause_ms =
        prop_oneof![12 => 0u64..15_000, 3 => 15_000u64..90_000, 3 => Just(601_000), 1 => Just(90_000_000)];
    proptest::collection::vec((pause_ms, proptest::collection::vec(step, 1..=together)), 1..60)
}

/// Turns steps into commands. Receipts are counted back from the newest one.
#[derive(Default)]
pub struct Author {
    pub receipts: Vec<Receipt>,
    pub waiting: WaitAuthor,
}

impl Author {
    pub fn receipt(&self, back: usize) -> Receipt {
        let nothing = Receipt {
            consumer: ConsumerGroupId(1),
            queue: queue(0),
            group: RaftGroupId(1),
            offset: QueueOffset(0),
            lease: 77,
            revision: 0,
        };
        self.receipts.iter().rev().nth(back).copied().unwrap_or(nothing)
    }

    pub fn command(&self, step: &Step, now_ms: u64) -> Bytes {
        match step {
            Step::Publish { queue: number, id, tag, order } => {
                encode_publish(&message(*number, *id, *tag, *order))
            }
            Step::PublishAll { queue: number, messages, backlog_max } => {
                let inner = |(id, order): &(u128, u64)| {
                    let mut message = message(*number, *id, 0, *order);
                    message.options.backlog_max = *backlog_max;
                    encode_short_publish_in(&mut BytesMut::new(), &message)
                };
                encode_publish_all(&messages.iter().map(inner).collect::<Vec<_>>())
            }
            Step::Subscribe { consumer, queue: number, from_last, offset, commits } => {
                let start = if *from_last { StartFrom::Last } else { StartFrom::First };
                encode_subscribe(ConsumerGroupId(*consumer), queue(*number), start, *offset, *commits)
            }
            Step::Receive { .. } => encode_receive(&receive(step)),
            Step::Judged { .. } => encode_receive_with_verdicts(&receive(step), &verdicts(step)),
            Step::Acknowledge(backs) => {
                encode_acknowledge(&backs.iter().map(|back| self.receipt(*back)).collect::<Vec<_>>())
            }
            Step::Change(back, invisible_ms) => encode_change_lease(&self.receipt(*back), *invisible_ms),
            Step::ExactChange { back, invisible_ms, counts } => encode_exact_change(
                &self.receipt(*back),
                *invisible_ms,
                if *counts {
                    machine::request::ChangeKind::Answers
                } else {
                    machine::request::ChangeKind::Postpones
                },
            ),
            Step::Bury(back) => encode_dead_letter(&self.receipt(*back), DEAD_LETTERS),
            Step::Wait(step) => self.waiting.command(step, now_ms),
            Step::Work(step) => step.command(self, now_ms),
            Step::Resend(offsets) => encode_resend(DEAD_LETTERS, offsets),
            Step::Release(client) => encode_release_client(*client),
            Step::Doubt(back_ms, within_ms) => {
                encode_shorten_leases(now_ms.saturating_sub(*back_ms), *within_ms)
            }
            Step::Renew(client, within_ms) => encode_renew_leases(&[*client], now_ms + within_ms, 60_000),
            Step::Move(consumer, number, to) => {
                encode_set_offset(ConsumerGroupId(*consumer), queue(*number), *to)
            }
            Step::Trim(number, first) => encode_trim(queue(*number), *first),
            Step::DeleteTopic(topic) => encode_delete_topic(TopicId(*topic)),
            Step::Leave(consumer) => encode_delete_subscription(ConsumerGroupId(*consumer), TopicId(1)),
            Step::DeleteConsumer(consumer) => encode_delete_consumer(ConsumerGroupId(*consumer)),
        }
    }

    /// Stores the receipts of the answers.
    pub fn note(&mut self, steps: &[Step], applied: &AppliedFrame, now_ms: u64) {
        for (step, outcome) in steps.iter().zip(&applied.outcomes) {
            match (step, outcome) {
                (
                    Step::Receive { consumer, .. } | Step::Judged { consumer, .. },
                    Outcome::Received { messages, .. },
                ) => {
                    let receipts =
                        messages.iter().map(|it| it.receipt(ConsumerGroupId(*consumer), RaftGroupId(1)));
                    self.receipts.extend(receipts);
                }
                (Step::Change(back, _) | Step::ExactChange { back, .. }, Outcome::Changed { revision }) => {
                    let changed = Receipt { revision: *revision, ..self.receipt(*back) };
                    self.receipts.push(changed);
                }
                (Step::Wait(step), outcome) => self.waiting.note(step, outcome, now_ms),
                _ => {}
            }
        }
    }
}

pub fn queue(number: u32) -> QueueKey {
    QueueKey { topic: TopicId(1), number }
}

fn message(number: u32, id: u128, tag: u64, order: u64) -> Publish {
    Publish {
        queue: queue(number),
        group: RaftGroupId(1),
        dedup: id,
        tag_hash: tag,
        order_hash: order,
        options: PublishOptions {
            key_hashes: vec![id as u64; usize::from(tag == 1)],
            ..PublishOptions::default()
        },
        record: Bytes::from_static(b"record"),
    }
}

pub fn verdicts(step: &Step) -> Vec<Verdict> {
    let Step::Judged { from, length, every, .. } = step else { panic!("no verdicts in: {step:?}") };
    let to = from + length;
    let matches: Vec<_> = (*from..to).filter(|offset| offset % every == 0).collect();
    [0, 1].map(|queue| Verdict { queue, from: *from, to, matches: matches.clone() }).into()
}

/// Consumer group 1 is FIFO, 2 is not.
pub fn receive(step: &Step) -> Receive {
    if let Step::Judged { consumer, max, attempt, .. } = step {
        let like = Step::Receive {
            consumer: *consumer,
            max: *max,
            invisible_ms: 20_000,
            renew: false,
            client: 1,
            attempt: *attempt,
            tag: 0,
            rules: TopicRules::default(),
        };
        return Receive { filter: Filter::Sql("TRUE".into()), ..receive(&like) };
    }
    let Step::Receive { consumer, max, invisible_ms, renew, client, attempt, tag, rules } = step else {
        panic!("not a receive: {step:?}");
    };
    Receive {
        consumer: ConsumerGroupId(*consumer),
        topic: TopicId(1),
        group: RaftGroupId(1),
        queues: vec![0, 1],
        max: *max,
        invisible_ms: *invisible_ms,
        fifo: *consumer == 1,
        auto_renew: *renew,
        client: *client,
        attempt: *attempt,
        filter: if *tag == 0 { Filter::All } else { Filter::AnyOf(vec![*tag]) },
        max_attempts: MAX_ATTEMPTS,
        start: StartFrom::First,
        dead_letters: DEAD_LETTERS,
        in_flight_max: None,
        interval_ns: 0,
        rules: *rules,
        lite: None,
    }
}
