//! Retention never loses an unacked message: random commands, trims, relocations and floors, and a model of the
//! messages that each consumer group must still get.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use machine::catalog::StartFrom;
use machine::command::{
    LetterAction, encode_acknowledge, encode_acknowledge_and_publish, encode_dead_letter,
    encode_handle_dead_letters, encode_publish, encode_raise_floor, encode_receive, encode_short_publish_in,
    encode_trim, encode_trim_acknowledged,
};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::request::{Filter, Publish, PublishOptions, Receipt, Receive, ResendResult, TopicRules};
use machine::{AppliedFrame, StateMachine};
use proptest::prelude::*;
use store::tables::{MemoryTables, TableStore};

use crate::rig::Rig;

const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 0 };
const DEAD_LETTERS: QueueKey = QueueKey { topic: TopicId(9), number: 0 };
/// The consumer group that reads the dead letters.
const UNDERTAKER: u32 = 3;

#[derive(Clone, Debug)]
enum Step {
    Publish {
        order: u64,
    },
    Receive {
        consumer: u32,
        max: u16,
        invisible_ms: u64,
        max_attempts: u16,
    },
    Acknowledge(usize),
    Bury(usize),
    /// Acknowledges a message, and publishes another one in the same step.
    Finish(usize),
    /// Retries a dead letter, which is counted back from the newest one.
    Retry(usize),
    /// Trims all acknowledged messages.
    TrimAcknowledged,
    /// Trims this many messages.
    Trim {
        dead_letters: bool,
        messages: u64,
    },
    Relocate {
        max: usize,
    },
    /// Raises the floor to the start of a frame, which is counted back from the end.
    Floor {
        back: usize,
    },
    Pause(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0u64..3).prop_map(|order| Step::Publish { order }),
        6 => (1u32..4, 1u16..5, 0u64..30, 1u16..4).prop_map(|(consumer, max, invisible, max_attempts)| {
            Step::Receive { consumer, max, invisible_ms: invisible * 1000, max_attempts }
        }),
        3 => (0usize..8).prop_map(Step::Acknowledge),
        2 => (0usize..8).prop_map(Step::Bury),
        2 => (0usize..8).prop_map(Step::Finish),
        2 => (0usize..4).prop_map(Step::Retry),
        1 => Just(Step::TrimAcknowledged),
        3 => (any::<bool>(), 0u64..6).prop_map(|(dead_letters, messages)| Step::Trim { dead_letters, messages }),
        2 => (1usize..6).prop_map(|max| Step::Relocate { max }),
        3 => (0usize..6).prop_map(|back| Step::Floor { back }),
        2 => (0u64..20_000).prop_map(Step::Pause),
    ]
}

fn queue_of(consumer: u32) -> QueueKey {
    if consumer == UNDERTAKER { DEAD_LETTERS } else { QUEUE }
}

fn receive(consumer: u32, max: u16, invisible_ms: u64, max_attempts: u16) -> Receive {
    Receive {
        consumer: ConsumerGroupId(consumer),
        topic: queue_of(consumer).topic,
        group: RaftGroupId(1),
        queues: vec![0],
        max,
        invisible_ms,
        fifo: consumer == 1,
        auto_renew: false,
        client: 1,
        attempt: 0,
        filter: Filter::All,
        max_attempts,
        start: StartFrom::First,
        // A dead letter that fails again is appended to the same queue.
        dead_letters: DEAD_LETTERS,
        in_flight_max: None,
        interval_ns: 0,
        rules: TopicRules::default(),
        lite: None,
    }
}

/// The stored messages, and the state of each consumer group.
#[derive(Default)]
struct Model {
    /// The bodies of messages, by queue and offset.
    bodies: BTreeMap<(QueueKey, u64), Bytes>,
    firsts: BTreeMap<QueueKey, u64>,
    ends: BTreeMap<QueueKey, u64>,
    /// Delivered messages by consumer group, queue and offset; `true` if acknowledged.
    got: BTreeMap<(u32, QueueKey, u64), bool>,
    /// Offsets that a consumer group has missed: a trim reported them, or they were trimmed before its first receive.
    missed: BTreeMap<u32, BTreeSet<u64>>,
    receipts: Vec<Receipt>,
    /// The consumer group of each dead letter.
    letters: Vec<u32>,
}

impl Model {
    fn receipt(&self, back: usize) -> Option<Receipt> {
        self.receipts.iter().rev().nth(back).copied()
    }

    /// The offset of a dead letter, and its consumer group.
    fn letter(&self, back: usize) -> Option<(usize, u32)> {
        self.letters.iter().copied().enumerate().rev().nth(back)
    }

    /// The commands of a step; empty if the step is not possible now.
    fn commands<T: TableStore>(&self, step: &Step, rig: &mut Rig<T>) -> Vec<Bytes> {
        let one = |command| vec![command];
        let record = Bytes::from(format!("message {}", rig.frames.len()));
        let message = |order| Publish {
            queue: QUEUE,
            group: RaftGroupId(1),
            dedup: 0,
            tag_hash: 0,
            order_hash: order,
            options: PublishOptions { key_hashes: vec![order], ..PublishOptions::default() },
            record: record.clone(),
        };
        match step {
            Step::Publish { order } => one(encode_publish(&message(*order))),
            Step::Finish(back) => {
                let result = [encode_short_publish_in(&mut BytesMut::new(), &message(0))];
                Vec::from_iter(self.receipt(*back).map(|it| encode_acknowledge_and_publish(&[it], &result)))
            }
            Step::Retry(back) => Vec::from_iter(self.letter(*back).map(|(offset, consumer)| {
                let action = LetterAction::Retry {
                    fifo: consumer == 1,
                    times_to_live: Vec::new(),
                    outlives_commits: true,
                };
                encode_handle_dead_letters(DEAD_LETTERS, &[offset as u64], &action)
            })),
            Step::TrimAcknowledged => one(encode_trim_acknowledged(QUEUE, u64::MAX)),
            Step::Receive { consumer, max, invisible_ms, max_attempts } => {
                one(encode_receive(&receive(*consumer, *max, *invisible_ms, *max_attempts)))
            }
            Step::Acknowledge(back) => {
                self.receipt(*back).map(|it| encode_acknowledge(&[it])).into_iter().collect()
            }
            Step::Bury(back) => {
                self.receipt(*back).map(|it| encode_dead_letter(&it, DEAD_LETTERS)).into_iter().collect()
            }
            Step::Trim { dead_letters, messages } => {
                let queue = if *dead_letters { DEAD_LETTERS } else { QUEUE };
                one(encode_trim(queue, self.firsts.get(&queue).unwrap_or(&0) + messages))
            }
            Step::Relocate { max } => rig.carries(rig.end(), *max),
            Step::Floor { back } => {
                let frame = rig.frames.iter().rev().nth(*back);
                frame.map(|(frame, _)| encode_raise_floor(frame.position)).into_iter().collect()
            }
            Step::Pause(ms) => {
                rig.now_ms += ms;
                vec![]
            }
        }
    }

    fn append(&mut self, queue: QueueKey, offset: u64, body: Bytes) {
        assert_eq!(offset, *self.ends.entry(queue).or_default(), "a gap in {queue:?}");
        self.ends.insert(queue, offset + 1);
        self.bodies.insert((queue, offset), body);
    }

    fn follow<T: TableStore>(&mut self, step: &Step, applied: &AppliedFrame, rig: &Rig<T>) {
        for dead in &applied.effects.dead_lettered {
            let before = self.got.insert((dead.consumer.0, dead.from.0, dead.from.1), true);
            assert_eq!(before, Some(false), "{dead:?}");
            let body = self.bodies[&dead.from].clone();
            self.append(dead.to.0, dead.to.1, body);
            self.letters.push(dead.consumer.0);
        }
        for outcome in &applied.outcomes {
            match (step, outcome) {
                (Step::Publish { .. }, Outcome::Published(published)) => {
                    let body = Bytes::from(format!("message {}", rig.frames.len() - 1));
                    self.append(QUEUE, published.offset().expect("it is in a queue").0, body);
                }
                (Step::Receive { consumer, .. }, Outcome::Received { messages, .. }) => {
                    let queue = queue_of(*consumer);
                    let first = self.firsts.get(&queue).copied().unwrap_or(0);
                    self.missed.entry(*consumer).or_insert_with(|| (0..first).collect());
                    messages.iter().for_each(|message| self.delivered(*consumer, message, rig));
                }
                (Step::Acknowledge(back), Outcome::Acknowledged(entries)) if entries[0].is_ok() => {
                    let receipt = self.receipt(*back).unwrap();
                    self.got.insert((receipt.consumer.0, receipt.queue, receipt.offset.0), true);
                }
                (Step::Finish(back), Outcome::AllPublished(all)) if !all[0].duplicate => {
                    let receipt = self.receipt(*back).unwrap();
                    let before = self.got.insert((receipt.consumer.0, receipt.queue, receipt.offset.0), true);
                    assert_eq!(before, Some(false), "a second result for {receipt:?}");
                    let body = Bytes::from(format!("message {}", rig.frames.len() - 1));
                    self.append(QUEUE, all[0].offset().expect("it is in a queue").0, body);
                }
                (Step::Retry(back), Outcome::Resent(results)) => {
                    let ResendResult::Resent { queue, offset } = results[0] else { continue };
                    let (_, consumer) = self.letter(*back).unwrap();
                    assert_eq!(self.got.insert((consumer, queue, offset.0), false), Some(true));
                    // Its old receipt is answered as a repeated acknowledgement, and acknowledges nothing.
                    self.receipts
                        .retain(|it| (it.consumer.0, it.queue, it.offset) != (consumer, queue, offset));
                }
                (Step::TrimAcknowledged, Outcome::Trimmed { first, skipped }) => {
                    let before = self.firsts.insert(QUEUE, *first).unwrap_or(0);
                    let is_unacked = |(&(_, queue, offset), acked): (&(u32, QueueKey, u64), &bool)| {
                        queue == QUEUE && (before..*first).contains(&offset) && !acked
                    };
                    assert!(skipped.is_empty() && !self.got.iter().any(is_unacked), "trimmed to {first}");
                }
                (Step::Trim { dead_letters, .. }, Outcome::Trimmed { first, skipped }) => {
                    let queue = if *dead_letters { DEAD_LETTERS } else { QUEUE };
                    self.firsts.insert(queue, *first);
                    for (consumer, messages) in skipped {
                        let missed = self.missed.get_mut(&consumer.0).expect("it has begun");
                        missed.extend(first - messages..*first);
                    }
                }
                _ => {}
            }
        }
    }

    fn delivered<T: TableStore>(&mut self, consumer: u32, message: &LeasedMessage, rig: &Rig<T>) {
        let place = (message.queue, message.offset.0);
        assert_eq!(rig.record(message), self.bodies[&place], "another body at {place:?}");
        let settled = self.got.insert((consumer, place.0, place.1), false);
        assert_ne!(settled, Some(true), "acknowledged, but delivered again: {message:?}");
        self.receipts.push(message.receipt(ConsumerGroupId(consumer), RaftGroupId(1)));
    }

    /// All consumer groups read to the end. Each one must get exactly its unacked and its unread messages.
    fn read_to_the_end<T: TableStore>(&mut self, rig: &mut Rig<T>) {
        for consumer in 1..=UNDERTAKER {
            let queue = queue_of(consumer);
            let first = self.firsts.get(&queue).copied().unwrap_or(0);
            let missed = self.missed.entry(consumer).or_insert_with(|| (0..first).collect());
            let all = 0..self.ends.get(&queue).copied().unwrap_or(0);
            let settled = |offset: &u64| self.got.get(&(consumer, queue, *offset)) == Some(&true);
            let due = all.filter(|offset| !missed.contains(offset) && !settled(offset));
            let due = due.collect::<BTreeSet<_>>();
            let mut came = BTreeSet::new();
            for _ in 0..200 {
                rig.now_ms += 60_000;
                let applied = rig.apply(&[encode_receive(&receive(consumer, 16, 30_000, u16::MAX))]).unwrap();
                let Outcome::Received { messages, .. } = &applied.outcomes[0] else { panic!("{applied:?}") };
                if messages.is_empty() {
                    break;
                }
                let receipts = messages.iter().map(|message| {
                    assert_eq!(rig.record(message), self.bodies[&(queue, message.offset.0)]);
                    came.insert(message.offset.0);
                    message.receipt(ConsumerGroupId(consumer), RaftGroupId(1))
                });
                let settled = encode_acknowledge(&receipts.collect::<Vec<_>>());
                rig.apply(&[settled]).unwrap();
            }
            assert_eq!(came, due, "received by consumer group {consumer}, and expected");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn nothing_pending_is_ever_lost(steps in proptest::collection::vec(step(), 1..120), every in 1usize..9) {
        let tables = MemoryTables::new();
        let (mut steady, mut reopened) = (Rig::open(MemoryTables::new()), Rig::open(tables.clone()));
        let mut model = Model::default();
        for (number, step) in steps.iter().enumerate() {
            let commands = model.commands(step, &mut steady);
            prop_assert_eq!(&model.commands(step, &mut reopened), &commands);
            if commands.is_empty() {
                continue;
            }
            let applied = steady.apply(&commands).unwrap();
            // R4: a machine that was opened again gives the same answers, and has the same rows.
            prop_assert_eq!(&reopened.apply(&commands).unwrap(), &applied);
            if number % every == 0 {
                reopened.reopen(tables.clone());
                prop_assert_eq!(reopened.machine.digest().unwrap(), steady.machine.digest().unwrap());
            }
            model.follow(step, &applied, &steady);
        }
        model.read_to_the_end(&mut steady);
        // Everything is acknowledged. After the queues are trimmed, nothing needs the log.
        for queue in [QUEUE, DEAD_LETTERS] {
            steady.apply(&[encode_trim(queue, u64::MAX)]).unwrap();
        }
        for command in steady.carries(steady.end(), usize::MAX) {
            let applied = steady.apply(&[command]).unwrap();
            prop_assert_eq!(&applied.outcomes[0], &Outcome::Relocated { owners: 0 });
        }
        let end = steady.end();
        let applied = steady.apply(&[encode_raise_floor(end)]).unwrap();
        prop_assert_eq!(&applied.outcomes[0], &Outcome::Floor(end));
    }
}
