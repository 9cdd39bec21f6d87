//! Tests one above the limits that are too large to reach. [`crate::limits`] has small values for them in this crate's own tests.

use bytes::Bytes;
use store::position::LogPosition;
use store::tables::consumers::dead_letter::DeadLetterRow;
use store::tables::{Batch, MemoryTables, TableStore};

use crate::catalog::TopicType;
use crate::command::{
    BeginPack, FrameBuilder, encode_begin_pack, encode_expire_lite, encode_publish, encode_tier_topic,
};
use crate::deliveries::acknowledged_window::AcknowledgedWindow;
use crate::deliveries::cursor::{Cursor, CursorKey};
use crate::deliveries::cursors::Cursors;
use crate::limits::{
    ACKNOWLEDGED_RUNS_MAX, DEAD_LETTER_ORIGINS_MAX, HALVES_MAX, LITE_TOPICS_MAX, MIRROR_COPIES_MAX, PACKS_MAX,
};
use crate::mirrors::{MirrorSource, NewMirror, Original};
use crate::names::{ClusterId, QueueKey, RaftGroupId, TopicId};
use crate::outcome::Outcome;
use crate::request::{Publish, PublishOptions, Rejection};
use crate::settings::TopicSettings;
use crate::{FrameContext, Machine, MetaAction, MetaCommand, MetaMachine, MirrorAction, StateMachine};

const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 0 };

/// Applies one command as the next frame. Frames are a second apart.
fn apply(machine: &mut impl StateMachine, command: &Bytes) -> Outcome {
    let index = machine.applied().map_or(1, |last| last.index + 1);
    let (position, log_time_ms) = (LogPosition(index * 4096), index * 1000);
    let mut builder = FrameBuilder::default();
    builder.push(command).unwrap();
    let frame = FrameContext { index, term: 1, leader: 1, position, log_time_ms };
    machine.apply(frame, &builder.finish().0).unwrap().outcomes.remove(0)
}

fn publish(id: usize, options: PublishOptions) -> Bytes {
    let (group, dedup, record) = (RaftGroupId(1), id as u128, Bytes::from_static(b"record"));
    encode_publish(&Publish { queue: QUEUE, group, dedup, tag_hash: 0, order_hash: 0, options, record })
}

fn assert_accepted(outcome: &Outcome) {
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

/// The commands with the numbers from 1 to `limit` are accepted. Returns the refusal of the next one.
fn refusal_above(
    machine: &mut impl StateMachine,
    limit: usize,
    command: impl Fn(usize) -> Bytes,
) -> Rejection {
    (1..=limit).for_each(|number| assert_accepted(&apply(machine, &command(number))));
    match apply(machine, &command(limit + 1)) {
        Outcome::Rejected(why) if why.to_string().contains(&limit.to_string()) => why,
        other => panic!("no refusal that names {limit}: {other:?}"),
    }
}

#[test]
fn one_more_transaction_is_refused_and_not_remembered_as_sent() {
    let mut machine = Machine::open(MemoryTables::new()).unwrap();
    let half = |id| publish(id, PublishOptions { check_after_ms: Some(6_000), ..Default::default() });
    assert!(matches!(refusal_above(&mut machine, HALVES_MAX, half), Rejection::Full(_)));
    assert!(matches!(apply(&mut machine, &half(HALVES_MAX + 1)), Outcome::Rejected(Rejection::Full(_))));
    assert!(matches!(apply(&mut machine, &half(1)), Outcome::Published(it) if it.duplicate));
}

#[test]
fn one_more_lite_topic_is_refused_until_another_has_ended() {
    let mut machine = Machine::open(MemoryTables::new()).unwrap();
    let lite = |id, name| publish(id, PublishOptions { lite_hash: Some(name as u64), ..Default::default() });
    let why = refusal_above(&mut machine, LITE_TOPICS_MAX, |number| lite(number, number));
    assert!(matches!(why, Rejection::LiteTopicQuota(_)));
    assert_accepted(&apply(&mut machine, &lite(100, 1)));
    assert_accepted(&apply(&mut machine, &encode_expire_lite(QUEUE.topic, 1_000, &[2])));
    let again = apply(&mut machine, &lite(LITE_TOPICS_MAX + 1, LITE_TOPICS_MAX + 1));
    assert!(matches!(again, Outcome::Published(it) if !it.duplicate));
}

#[test]
fn a_salvage_stores_transactions_and_lite_topics_above_their_limits() {
    let mut machine = Machine::open(MemoryTables::new()).unwrap();
    machine.accept_all();
    for _ in 0..=HALVES_MAX {
        let half = PublishOptions { check_after_ms: Some(6_000), ..Default::default() };
        assert_accepted(&apply(&mut machine, &publish(0, half)));
    }
    for name in 0..=LITE_TOPICS_MAX as u64 {
        let lite = PublishOptions { lite_hash: Some(name + 1), ..Default::default() };
        assert_accepted(&apply(&mut machine, &publish(0, lite)));
    }
    assert_accepted(&apply(&mut machine, &encode_expire_lite(QUEUE.topic, 1_000, &[1])));
    assert_eq!(machine.lite_topic_count(), LITE_TOPICS_MAX + 1);
}

#[test]
fn one_more_pack_is_refused() {
    let mut machine = Machine::open(MemoryTables::new()).unwrap();
    let (from, to) = (LogPosition(0), LogPosition(1));
    assert_accepted(&apply(&mut machine, &encode_tier_topic(QUEUE.topic, from)));
    let pack = |number| {
        let topics = vec![QUEUE.topic];
        encode_begin_pack(&BeginPack { number: number as u64, cluster: ClusterId(1), from, to, topics })
    };
    assert!(matches!(refusal_above(&mut machine, PACKS_MAX, pack), Rejection::Full(_)));
}

#[test]
fn one_more_run_of_acknowledgements_ends_only_the_oldest() {
    let (mut window, mut batch) = (AcknowledgedWindow::default(), Batch::default());
    let key = CursorKey::of((1, 1, 0));
    let mut cursors = Cursors::default();
    cursors.insert(key, Cursor::default());
    for lease in 0..=ACKNOWLEDGED_RUNS_MAX as u64 {
        assert!(lease == 0 || cursors[&key].was_acknowledged(0, 0));
        window.put(key, cursors.get_mut(&key).unwrap(), (lease, lease), 1);
        window.end_frame(lease, 0, &mut cursors, &mut batch);
    }
    assert_eq!([0, 1].map(|lease| cursors[&key].was_acknowledged(lease, lease)), [false, true]);
}

#[test]
fn one_more_dead_letter_is_counted_without_its_origin() {
    let mut machine = Machine::open(MemoryTables::new()).unwrap();
    for offset in 0..=DEAD_LETTER_ORIGINS_MAX {
        let row = DeadLetterRow {
            queue: QUEUE.numbers(),
            offset,
            consumer: 1,
            from: (2, 0),
            from_offset: offset,
            attempts: 1,
            dead_lettered_ms: 0,
            resent: None,
        };
        let mut batch = Batch::default();
        row.put(&mut batch);
        machine.progress.tables().write(&batch).unwrap();
        assert_accepted(&apply(&mut machine, &publish(0, PublishOptions::default())));
    }
    let counts = machine.dead_letter_counter(QUEUE)().unwrap();
    let counts = Vec::from_iter(counts.iter().map(|it| (it.from, it.count)));
    assert_eq!(counts, [(None, 1), (Some(TopicId(2)), DEAD_LETTER_ORIGINS_MAX)]);
}

#[test]
fn one_more_copy_is_refused_and_the_others_continue() {
    let mut meta = MetaMachine::open(MemoryTables::new()).unwrap();
    let command = |action| MetaCommand { request: 0, action }.encode();
    let mirror = NewMirror {
        name: "dr".into(),
        source: MirrorSource::default(),
        cluster: ClusterId(7),
        topics: vec!["*".into()],
        groups: Vec::new(),
    };
    for action in
        [MetaAction::SetGroups(vec![RaftGroupId(1)]), MetaAction::Mirror(MirrorAction::Create(mirror))]
    {
        assert_accepted(&apply(&mut meta, &command(action)));
    }
    let copy = |number: usize| {
        let original = Original {
            name: format!("t{number}"),
            id: number as u32,
            kind: TopicType::Normal,
            queues: 1,
            ordered_queues: 1,
            keyed_queues: 0,
            settings: TopicSettings::default(),
            via: vec![ClusterId(7)],
        };
        command(MetaAction::Mirror(MirrorAction::Copy { mirror: "dr".into(), original }))
    };
    assert!(matches!(refusal_above(&mut meta, MIRROR_COPIES_MAX, copy), Rejection::Full(_)));
    assert_accepted(&apply(&mut meta, &copy(1)));
}
