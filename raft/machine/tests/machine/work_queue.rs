//! The commands and settings of work queues. Their scripts are in `scripts/work_queues`.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use machine::MetaAction;
use machine::catalog::TopicType;
use machine::command::{
    LetterAction, OffsetTarget, encode_acknowledge_and_publish, encode_allow_deliveries,
    encode_handle_dead_letters, encode_purge, encode_recall, encode_receive, encode_release_due,
    encode_reset, encode_short_publish_in, encode_trim_acknowledged,
};
use machine::names::{ConsumerGroupId, RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::query::{TimerPlace, TimersWanted};
use machine::request::{NewTopic, Publish, PublishOptions, Receive, Rejection, Timer, TopicRules};
use machine::settings::TopicSettings;
use proptest::prelude::*;
use store::tables::{MemoryTables, RowKind, TableStore};

use crate::compaction::read;
use crate::metadata::Meta;
use crate::rig::Rig;
use crate::steps::{Author, DEAD_LETTERS, Step, queue, receive};

/// A random command. Receipts are counted back from the newest one.
#[derive(Clone, Debug)]
pub enum WorkStep {
    Publish(Sent),
    Finish(Vec<usize>, Vec<Sent>),
    TrimAcknowledged(u32, u64),
    Purge(u32, u64),
    Handle(Vec<u64>, LetterAction),
    /// A reset of a consumer group in the first queue that spares retried messages.
    Reset(u32, u64),
    Allow(u64),
    ReceiveWithinRate(u32),
}

/// A message. The timer key 0 and the backlog 0 mean none.
#[derive(Clone, Debug)]
pub struct Sent {
    id: u128,
    timer_key: u128,
    delay_ms: u64,
    backlog_max: u64,
}

const INTERVAL_NS: u64 = 7_000_000_000;

pub fn work_step() -> impl Strategy<Value = WorkStep> {
    use proptest::collection::vec;
    let sent = || {
        (200u128..230, 0u128..3, 0u64..40_000, 0u64..30)
            .prop_map(|(id, timer_key, delay_ms, backlog_max)| Sent { id, timer_key, delay_ms, backlog_max })
    };
    let action = prop_oneof![
        4 => any::<bool>().prop_map(|fifo| LetterAction::Retry { fifo, times_to_live: Vec::new(), outlives_commits: true }),
        1 => Just(LetterAction::Discard),
        1 => Just(LetterAction::NoteRetried),
    ];
    prop_oneof![
        5 => sent().prop_map(WorkStep::Publish),
        5 => (vec(0usize..4, 1..3), vec(sent(), 1..4)).prop_map(|(backs, sent)| WorkStep::Finish(backs, sent)),
        2 => (0u32..2, 0u64..40).prop_map(|(queue, first)| WorkStep::TrimAcknowledged(queue, first)),
        1 => (0u32..2, 0u64..20).prop_map(|(queue, first)| WorkStep::Purge(queue, first)),
        4 => (vec(0u64..6, 1..4), action).prop_map(|(offsets, action)| WorkStep::Handle(offsets, action)),
        2 => (1u32..3, 0u64..4).prop_map(|(consumer, offset)| WorkStep::Reset(consumer, offset)),
        1 => (1u64..4).prop_map(WorkStep::Allow),
        3 => (1u32..3).prop_map(WorkStep::ReceiveWithinRate),
    ]
}

impl WorkStep {
    pub fn command(&self, author: &Author, now_ms: u64) -> Bytes {
        match self {
            WorkStep::Publish(sent) => sent.command(now_ms),
            WorkStep::Finish(backs, sent) => {
                let receipts: Vec<_> = backs.iter().map(|back| author.receipt(*back)).collect();
                let messages: Vec<_> = sent.iter().map(|sent| sent.command(now_ms)).collect();
                encode_acknowledge_and_publish(&receipts, &messages)
            }
            WorkStep::TrimAcknowledged(number, first) => encode_trim_acknowledged(queue(*number), *first),
            WorkStep::Purge(number, first) => encode_purge(queue(*number), *first),
            WorkStep::Handle(offsets, action) => encode_handle_dead_letters(DEAD_LETTERS, offsets, action),
            WorkStep::Reset(consumer, offset) => encode_reset(
                ConsumerGroupId(*consumer),
                queue(0),
                OffsetTarget::Offset(*offset),
                Some(DEAD_LETTERS),
            ),
            WorkStep::Allow(count) => encode_allow_deliveries(ConsumerGroupId(1), INTERVAL_NS, *count),
            WorkStep::ReceiveWithinRate(consumer) => {
                let step = Step::Receive {
                    consumer: *consumer,
                    max: 4,
                    invisible_ms: 0,
                    renew: false,
                    client: 1,
                    attempt: 0,
                    tag: 0,
                    rules: TopicRules::default(),
                };
                // With one attempt there are soon dead letters to retry.
                encode_receive(&Receive { interval_ns: INTERVAL_NS, max_attempts: 1, ..receive(&step) })
            }
        }
    }
}

impl Sent {
    fn command(&self, now_ms: u64) -> Bytes {
        let Sent { id, timer_key, delay_ms, backlog_max } = *self;
        let due_ms = (timer_key != 0).then_some(now_ms + delay_ms);
        let message = Publish {
            queue: queue(0),
            group: RaftGroupId(1),
            dedup: id,
            tag_hash: 0,
            order_hash: 0,
            options: PublishOptions { due_ms, timer_key, backlog_max, ..PublishOptions::default() },
            record: id.to_string().into(),
        };
        encode_short_publish_in(&mut BytesMut::new(), &message)
    }
}

/// The delayed message with this hash of a timer key.
pub fn timer_with_key(rig: &Rig<MemoryTables>, topic: TopicId, key: u128) -> Option<TimerPlace> {
    let wanted = TimersWanted { topic: Some(topic), from_ms: 0, from_number: 0, max: 1, key: Some(key) };
    rig.machine.timers(wanted).unwrap().places.pop()
}

/// The number of rows of a kind.
pub fn rows(tables: &MemoryTables, kind: RowKind) -> usize {
    let mut count = 0;
    let mut add = |_: &[u8], _: &[u8]| {
        count += 1;
        ControlFlow::Continue(())
    };
    tables.scan(&kind.first_key(), Some(&kind.end_key()), &mut add).unwrap();
    count
}

#[derive(Clone, Debug)]
enum TimerStep {
    Set { key: u128, delay_ms: u64 },
    Cancel(u128),
    Release,
    Relocate,
}

/// The messages that must be delivered, by id: each with its timer key and its due time.
#[derive(Default)]
struct TimerModel {
    messages: BTreeMap<u128, (u128, u64)>,
    last_id: u128,
}

impl TimerModel {
    fn waiting(&self, key: u128, now_ms: u64) -> Option<u128> {
        self.messages.iter().find(|(_, (of, due_ms))| *of == key && *due_ms > now_ms).map(|(id, _)| *id)
    }

    /// The commands of a step. They see only the earlier frames, as those of a real node do.
    fn commands(&mut self, step: &TimerStep, rig: &mut Rig<MemoryTables>) -> Vec<Bytes> {
        let (topic, now_ms) = (queue(0).topic, rig.now_ms);
        match *step {
            TimerStep::Set { key, delay_ms } => {
                if let Some(replaced) = self.waiting(key, now_ms) {
                    self.messages.remove(&replaced);
                }
                self.last_id += 1;
                self.messages.insert(self.last_id, (key, now_ms + delay_ms));
                vec![Sent { id: self.last_id, timer_key: key, delay_ms, backlog_max: 0 }.command(now_ms)]
            }
            TimerStep::Cancel(key) => {
                let Some(TimerPlace { due_ms, number, id, .. }) = timer_with_key(rig, topic, key) else {
                    return Vec::new();
                };
                if self.waiting(key, now_ms) == Some(id) {
                    self.messages.remove(&id);
                }
                vec![encode_recall(&Timer { group: RaftGroupId(1), topic, due_ms, number, id })]
            }
            TimerStep::Release => vec![encode_release_due(now_ms, 2)],
            TimerStep::Relocate => rig.carries(rig.end(), 3),
        }
    }
}

fn timer_frames() -> impl Strategy<Value = Vec<(u64, Vec<TimerStep>)>> {
    let step = prop_oneof![
        5 => (1u128..4, 0u64..8).prop_map(|(key, delay)| TimerStep::Set { key, delay_ms: delay * 1000 }),
        2 => (1u128..4).prop_map(TimerStep::Cancel),
        2 => Just(TimerStep::Release),
        1 => Just(TimerStep::Relocate),
    ];
    proptest::collection::vec((0u64..4, proptest::collection::vec(step, 1..6)), 1..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn each_message_that_was_neither_replaced_nor_cancelled_comes_once(frames in timer_frames(), every in 1usize..6) {
        let tables = MemoryTables::new();
        let (mut rig, mut model) = (Rig::open(tables.clone()), TimerModel::default());
        for (number, (pause_s, steps)) in frames.iter().enumerate() {
            rig.now_ms += pause_s * 1000;
            let commands: Vec<_> = steps.iter().flat_map(|step| model.commands(step, &mut rig)).collect();
            rig.apply(&commands).unwrap();
            if number % every == 0 {
                rig.reopen(tables.clone());
            }
            for key in 1..4 {
                let found = timer_with_key(&rig, queue(0).topic, key).map(|timer| timer.id);
                prop_assert_eq!(found, model.waiting(key, rig.now_ms));
            }
        }
        rig.now_ms += 60_000;
        rig.apply(&[encode_release_due(rig.now_ms, 1000)]).unwrap();
        let id = |(_, body): (u64, Bytes)| String::from_utf8_lossy(&body).parse::<u128>().unwrap();
        let mut came: Vec<_> = read(&rig, queue(0), 0).into_iter().map(id).collect();
        came.sort_unstable();
        prop_assert_eq!(came, model.messages.into_keys().collect::<Vec<_>>());
        prop_assert_eq!((rows(&tables, RowKind::KeyedTimer), rig.machine.timer_count()), (0, 0));
    }
}

fn create(kind: TopicType, settings: TopicSettings) -> MetaAction {
    MetaAction::CreateTopic(NewTopic { name: "jobs".into(), kind, queues: 3, if_not_exists: true, settings })
}

fn update(queues: Option<u32>, settings: TopicSettings) -> MetaAction {
    MetaAction::UpdateTopic { name: "jobs".into(), kind: None, queues, settings }
}

#[track_caller]
fn assert_refused(meta: &mut Meta, action: MetaAction, advice: &str) {
    let before = meta.machine.catalog().topics.clone();
    let outcome = meta.act(action);
    assert!(
        matches!(&outcome, Outcome::Rejected(Rejection::Invalid(why)) if why.to_string().contains(advice)),
        "{outcome:?}"
    );
    assert_eq!(meta.machine.catalog().topics, before);
}

#[test]
fn a_topic_that_keeps_its_messages_has_no_setting_that_deletes_them() {
    let (mut meta, none) = (Meta::with_groups(&[1, 2]), TopicSettings::default);
    let keep = || TopicSettings { keep_unacknowledged: Some(true), ..none() };
    assert_refused(&mut meta, create(TopicType::Lite, keep()), "keeps unacknowledged");
    assert_refused(
        &mut meta,
        create(TopicType::Normal, TopicSettings { compact: Some(true), ..keep() }),
        "keeps unacknowledged",
    );
    assert_refused(
        &mut meta,
        create(TopicType::Normal, TopicSettings { max_backlog: Some(9), ..none() }),
        "add --keep",
    );
    meta.act(create(TopicType::Normal, none()));
    assert_refused(&mut meta, create(TopicType::Normal, keep()), "--keep unacknowledged`");

    meta.act(update(None, TopicSettings { max_backlog: Some(10), ..keep() }));
    meta.reopened();
    let topic = meta.machine.catalog().topics["jobs"].clone();
    assert_eq!([1, 2].map(|group| topic.backlog_max_in(RaftGroupId(group))), [4, 7]);
    assert_refused(
        &mut meta,
        update(None, TopicSettings { ttl_ms: Some(5), ..none() }),
        "keeps unacknowledged",
    );
    assert_refused(
        &mut meta,
        update(None, TopicSettings { retention_bytes: Some(5), ..none() }),
        "keeps unacknowledged",
    );
    assert_refused(
        &mut meta,
        update(None, TopicSettings { keep_unacknowledged: Some(false), ..none() }),
        "add --keep",
    );
}

#[test]
fn a_topic_with_a_broker_group_has_all_its_queues_there() {
    let mut meta = Meta::with_groups(&[1, 2]);
    let within = |number| TopicSettings { broker_group: Some(number), ..TopicSettings::default() };
    assert_refused(&mut meta, create(TopicType::Normal, within(3)), "g3");
    meta.act(create(TopicType::Normal, within(2)));
    meta.act(update(Some(5), TopicSettings::default()));
    meta.reopened();
    assert_eq!(meta.machine.catalog().topics["jobs"].queues, [RaftGroupId(2); 5]);
    assert_refused(&mut meta, update(None, within(1)), "cannot move");
}
