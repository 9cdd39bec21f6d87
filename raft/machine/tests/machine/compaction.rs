//! Compacted topics: the newest value of each key stays for ever, and a deleted key never comes back. Random messages,
//! compactions, deliveries, relocations and floors, and a model of the keys.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use machine::catalog::{StartFrom, TopicType};
use machine::command::{
    encode_acknowledge, encode_compact, encode_publish, encode_raise_floor, encode_receive, encode_trim,
};
use machine::hash::hash128;
use machine::limits::{PARKED_MAX, SPARSE_ENTRIES};
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::request::{
    CompactedKey, Filter, NewTopic, Publish, PublishOptions, Receipt, Receive, Rejection, TopicRules,
};
use machine::settings::TopicSettings;
use machine::{CompactionPlan, MetaAction, OutdatedSearch, StateMachine};
use proptest::prelude::*;
use store::tables::queues::compaction::KeyedMessage;
use store::tables::queues::consume_queue::Block;
use store::tables::{MemoryTables, TableStore};

use crate::metadata::Meta;
use crate::rig::Rig;

const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 0 };
const KEYS: u8 = 4;

/// A pass over a queue.
pub struct Cleaned {
    pub commands: Vec<Bytes>,
    pub removed: u64,
    /// When the leader starts the next pass, if the queue gets no message.
    pub next_ms: Option<u64>,
}

/// Removes the outdated messages of a queue, as a leader does.
pub fn clean<T: TableStore>(rig: &mut Rig<T>, queue: QueueKey, kept_ms: u64) -> Cleaned {
    let mut search = OutdatedSearch::new(queue, rig.machine.bounds(queue), kept_ms, rig.now_ms);
    let tables = rig.machine.progress().tables().clone();
    let mut outdated = Vec::new();
    while !search.is_over() {
        outdated.extend(search.step(&tables, 2).unwrap());
    }
    let mut plan = CompactionPlan::new(&search, outdated, rig.machine.compacted_to(queue));
    let mut cleaned = Cleaned { commands: Vec::new(), removed: 0, next_ms: search.next_marker_ms };
    while let Some(command) = plan.command() {
        let bytes = encode_compact(&command);
        let applied = rig.apply(std::slice::from_ref(&bytes)).unwrap();
        cleaned.commands.push(bytes);
        let Outcome::Compacted { reached, removed } = applied.outcomes[0] else { panic!("{applied:?}") };
        plan.reached(command, reached);
        cleaned.removed += removed;
    }
    cleaned
}

/// A command that publishes a message in order with others of the same `order_hash`.
fn publish(key: &[u8], deletes: bool, order_hash: u64, record: String) -> Bytes {
    encode_publish(&Publish {
        queue: QUEUE,
        group: RaftGroupId(1),
        dedup: 0,
        tag_hash: 0,
        order_hash,
        options: PublishOptions {
            compacted: Some(CompactedKey { hash: hash128(key), deletes }),
            ..PublishOptions::default()
        },
        record: record.into(),
    })
}

/// The messages of a queue from an offset on.
pub fn read<T: TableStore>(rig: &Rig<T>, queue: QueueKey, from: u64) -> Vec<(u64, Bytes)> {
    let mut found = Vec::new();
    let walked = rig.machine.view(queue, from).walk(from, |place, _| {
        found.push((place.offset, rig.bytes_at(place.position, place.length)));
        ControlFlow::Continue(())
    });
    walked.unwrap().unwrap();
    found
}

#[derive(Clone, Debug)]
enum Step {
    Publish { key: u8, deletes: bool },
    Clean { kept_ms: u64 },
    Receive { consumer: u32, max: u16 },
    Acknowledge(usize),
    Relocate { max: usize },
    Floor { back: usize },
    Pause(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..KEYS, 0u8..4).prop_map(|(key, of_four)| Step::Publish { key, deletes: of_four == 0 }),
        5 => (0u64..20_000).prop_map(|kept_ms| Step::Clean { kept_ms }),
        4 => (1u32..3, 1u16..5).prop_map(|(consumer, max)| Step::Receive { consumer, max }),
        3 => (0usize..8).prop_map(Step::Acknowledge),
        2 => (1usize..6).prop_map(|max| Step::Relocate { max }),
        2 => (0usize..6).prop_map(|back| Step::Floor { back }),
        2 => (0u64..40_000).prop_map(Step::Pause),
    ]
}

fn receive(consumer: u32, max: u16) -> Receive {
    Receive {
        consumer: ConsumerGroupId(consumer),
        topic: QUEUE.topic,
        group: RaftGroupId(1),
        queues: vec![0],
        max,
        invisible_ms: 20_000,
        fifo: false,
        auto_renew: false,
        client: 1,
        attempt: 0,
        filter: Filter::All,
        max_attempts: u16::MAX,
        start: StartFrom::First,
        dead_letters: QueueKey { topic: TopicId(9), number: 0 },
        in_flight_max: None,
        interval_ns: 0,
        rules: TopicRules::default(),
        lite: None,
    }
}

/// The key of a message, whether it deletes it, and its body.
type Sent = (u8, bool, Bytes);

#[derive(Default)]
struct Model {
    sent: Vec<Sent>,
    receipts: Vec<Receipt>,
}

impl Model {
    fn commands<T: TableStore>(&self, step: &Step, rig: &mut Rig<T>) -> Vec<Bytes> {
        match step {
            Step::Publish { key, deletes } => {
                vec![publish(&[*key], *deletes, 0, format!("message {}", self.sent.len()))]
            }
            Step::Clean { kept_ms } => clean(rig, QUEUE, *kept_ms).commands,
            Step::Receive { consumer, max } => vec![encode_receive(&receive(*consumer, *max))],
            Step::Acknowledge(back) => {
                let receipt = self.receipts.iter().rev().nth(*back);
                receipt.map(|it| encode_acknowledge(&[*it])).into_iter().collect()
            }
            Step::Relocate { max } => rig.carries(rig.end(), *max),
            Step::Floor { back } => {
                let frame = rig.frames.iter().rev().nth(*back);
                frame.map(|(frame, _)| encode_raise_floor(frame.position)).into_iter().collect()
            }
            Step::Pause(ms) => {
                rig.now_ms += ms;
                Vec::new()
            }
        }
    }

    /// A reader from the start ends with the newest value of each key, and without the deleted ones.
    fn check<T: TableStore>(&self, rig: &Rig<T>) {
        let mut expected: BTreeMap<u8, (u64, bool)> = BTreeMap::new();
        for (offset, (key, deletes, _)) in (0..).zip(&self.sent) {
            expected.insert(*key, (offset, *deletes));
        }
        let mut state = BTreeMap::new();
        for (offset, body) in read(rig, QUEUE, 0) {
            let (key, _, sent) = &self.sent[offset as usize];
            assert_eq!(&body, sent, "another message at offset {offset}");
            state.insert(*key, offset);
        }
        for (key, (offset, deletes)) in expected {
            let found = state.get(&key).copied();
            assert!(
                found == Some(offset) || deletes && found.is_none(),
                "key {key}: {found:?}, not {offset}"
            );
            let newest = rig.machine.newest_of_key(QUEUE, hash128(&[key])).unwrap();
            assert_eq!(
                newest.map(|newest| (newest.place.number, newest.deletes)),
                found.map(|it| (it, deletes))
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn the_newest_value_stays_and_a_deleted_key_does_not_come_back(
        steps in proptest::collection::vec(step(), 1..100),
        every in 1usize..9,
    ) {
        let tables = MemoryTables::new();
        let (mut steady, mut reopened) = (Rig::open(MemoryTables::new()), Rig::open(tables.clone()));
        let mut model = Model::default();
        for (number, step) in steps.iter().enumerate() {
            let commands = model.commands(step, &mut steady);
            reopened.now_ms = steady.now_ms;
            // The commands of a compaction are applied one by one, because each follows from the answer before it.
            let is_clean = matches!(step, Step::Clean { .. });
            let applied = match is_clean || commands.is_empty() {
                true => None,
                false => Some(steady.apply(&commands).unwrap()),
            };
            if is_clean {
                commands.iter().for_each(|command| drop(reopened.apply(std::slice::from_ref(command)).unwrap()));
            } else if let Some(applied) = &applied {
                prop_assert_eq!(&reopened.apply(&commands).unwrap(), applied);
            }
            if number % every == 0 {
                reopened.reopen(tables.clone());
            }
            prop_assert_eq!(reopened.machine.digest().unwrap(), steady.machine.digest().unwrap());
            match (step, applied.as_ref().map(|applied| &applied.outcomes[0])) {
                (Step::Publish { key, deletes }, Some(Outcome::Published(_))) => {
                    let body = Bytes::from(format!("message {}", model.sent.len()));
                    model.sent.push((*key, *deletes, body));
                }
                (Step::Receive { consumer, .. }, Some(Outcome::Received { messages, .. })) => {
                    for message in messages {
                        prop_assert_eq!(&steady.record(message), &model.sent[message.offset.0 as usize].2);
                        model.receipts.push(message.receipt(ConsumerGroupId(*consumer), RaftGroupId(1)));
                    }
                }
                _ => {}
            }
            model.check(&steady);
        }
        // After a trim, the search removes the rows that are left.
        steady.apply(&[encode_trim(QUEUE, u64::MAX)]).unwrap();
        clean(&mut steady, QUEUE, 0);
        let mut left = 0;
        KeyedMessage::scan(steady.machine.progress().tables(), (1, 0), (1, 0), |_| {
            left += 1;
            ControlFlow::Continue(())
        })
        .unwrap();
        prop_assert_eq!(left, 0);
        prop_assert_eq!(steady.machine.is_compacted(QUEUE.topic).unwrap(), !model.sent.is_empty());
    }
}

#[test]
fn a_quiet_topic_loses_its_delete_markers() {
    let mut rig = Rig::open(MemoryTables::new());
    rig.apply(&[publish(b"eur", false, 0, "1".into()), publish(b"eur", true, 0, "deleted".into())]).unwrap();
    let mut passes = 1;
    while let Some(next_ms) = clean(&mut rig, QUEUE, 10_000).next_ms {
        passes += 1;
        assert!(passes < 5, "the leader never stops");
        rig.now_ms = rig.now_ms.max(next_ms);
    }
    assert!(read(&rig, QUEUE, 0).is_empty(), "the marker stays");
}

#[test]
fn a_large_frame_is_divided_into_blocks() {
    let mut rig = Rig::open(MemoryTables::new());
    let count = 3 * SPARSE_ENTRIES as u64 + 1;
    let messages = (0..count).map(|number| publish(&number.to_be_bytes(), false, 0, number.to_string()));
    rig.apply(&messages.collect::<Vec<_>>()).unwrap();
    clean(&mut rig, QUEUE, 0);
    let (mut blocks, mut end) = (0, 0);
    while end < count {
        let block = Block::at_or_before(rig.machine.progress().tables(), (1, 0), end).unwrap().unwrap();
        assert!(
            block.first == end && block.entries.len() <= SPARSE_ENTRIES,
            "{} at {end}",
            block.entries.len()
        );
        (blocks, end) = (blocks + 1, block.end());
    }
    assert_eq!((blocks, end), (4, count));
    let expected = (0..count).map(|number| (number, Bytes::from(number.to_string())));
    assert_eq!(read(&rig, QUEUE, 0), expected.collect::<Vec<_>>());
}

/// A consumer group has a message of a key, and as many as it can of those that follow it. Its next poll must wait. A command for
/// each look would fill the log.
#[test]
fn a_poll_behind_a_stuck_key_waits() {
    let mut rig = Rig::open(MemoryTables::new());
    let messages = (0..PARKED_MAX + 9).map(|number| publish(b"eur", false, 7, number.to_string()));
    rig.apply(&messages.collect::<Vec<_>>()).unwrap();
    let poll = Receive { fifo: true, ..receive(1, 1) };
    for _ in 0..2 {
        rig.apply(&[encode_receive(&poll)]).unwrap();
    }
    assert!(clean(&mut rig, QUEUE, 0).removed > 0);
    let mut commands = 0;
    while rig.machine.would_deliver(&poll, rig.now_ms) {
        commands += 1;
        assert!(commands < 3, "the poll does not wait");
        rig.apply(&[encode_receive(&poll)]).unwrap();
    }
}

#[test]
fn the_place_for_a_mirror_stays_before_an_unread_value_that_was_replaced() {
    let mut rig = Rig::open(MemoryTables::new());
    rig.apply(&[encode_receive(&receive(1, 1))]).unwrap();
    rig.apply(&["old", "new"].map(|value| publish(b"eur", false, 0, value.to_owned()))).unwrap();
    assert_eq!(clean(&mut rig, QUEUE, 0).removed, 1);
    assert_eq!(rig.machine.cursor_place(ConsumerGroupId(1), QUEUE, 9).unwrap().next, 0);
}

#[test]
fn a_topic_is_compacted_from_its_start_or_never() {
    let mut meta = Meta::with_groups(&[1]);
    let is_refused = |outcome: Outcome| matches!(outcome, Outcome::Rejected(Rejection::Invalid(_)));
    let compact = || TopicSettings { compact: Some(true), ..TopicSettings::default() };
    let create = |name: &str, kind, settings| {
        MetaAction::CreateTopic(NewTopic {
            name: name.into(),
            kind,
            queues: 2,
            if_not_exists: false,
            settings,
        })
    };
    for (kind, settings) in [
        (TopicType::Delay, compact()),
        (TopicType::Mixed, compact()),
        (TopicType::Normal, TopicSettings { ttl_ms: Some(5), ..compact() }),
        (TopicType::Normal, TopicSettings { dedup_property: Some("p".into()), ..compact() }),
        (TopicType::Normal, TopicSettings { deletes_kept_ms: Some(5), ..TopicSettings::default() }),
    ] {
        assert!(is_refused(meta.act(create("a", kind, settings.clone()))), "{kind:?} {settings:?}");
    }
    let Outcome::Topic(made) = meta.act(create("a", TopicType::Fifo, compact())) else { panic!("refused") };
    assert_eq!(
        (made.id, made.settings.is_compacted()),
        (TopicId(1), true),
        "a refused topic takes no number"
    );
    meta.act(create("b", TopicType::Normal, TopicSettings::default()));
    let again = |name: &str| {
        let (name, kind) = (name.into(), TopicType::Normal);
        MetaAction::CreateTopic(NewTopic { name, kind, queues: 2, if_not_exists: true, settings: compact() })
    };
    assert!(matches!(meta.act(again("a")), Outcome::Topic(_)));
    assert!(is_refused(meta.act(again("b"))), "its values would be deleted");
    let update = |name: &str, settings| MetaAction::UpdateTopic {
        name: name.into(),
        kind: None,
        queues: None,
        settings,
    };
    for (name, settings) in [
        ("a", TopicSettings { compact: Some(false), ..TopicSettings::default() }),
        ("a", TopicSettings { ttl_ms: Some(5), ..TopicSettings::default() }),
        ("b", compact()),
    ] {
        assert!(is_refused(meta.act(update(name, settings.clone()))), "{name} {settings:?}");
    }
    let widen = |queues| MetaAction::UpdateTopic {
        name: "a".into(),
        kind: None,
        queues: Some(queues),
        settings: TopicSettings::default(),
    };
    assert!(is_refused(meta.act(widen(3))), "the new queue would stay empty");
    assert!(matches!(meta.act(widen(2)), Outcome::Topic(_)), "it has two queues");
    let later = TopicSettings { compact_after_ms: Some(5), ..TopicSettings::default() };
    assert!(matches!(meta.act(update("a", later)), Outcome::Topic(_)));
    meta.reopened();
}
