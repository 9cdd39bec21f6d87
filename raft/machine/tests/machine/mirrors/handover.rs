//! Delayed messages, starts and settings come over from the source.

use std::sync::Arc;

use machine::catalog::{Catalog, ConsumerGroup};
use machine::command::{
    Due, TakeOver, encode_mirror_no_cursor, encode_mirror_start, encode_recall, encode_release_due,
    encode_take_over,
};
use machine::handover::{Followed, FollowedGroup, FollowedTopic, Lane, LastPlace, NO_COPIED_START, Taken};
use machine::request::{NewConsumerGroup, Timer};

use super::*;
use crate::rig::EPOCH_MS;

/// Takes over the message with this future offset.
fn take(offset: u64, due_ms: u64) -> Bytes {
    let id = u128::from(offset) + 1000;
    let message = MirroredMessage {
        offset,
        dedup: id,
        business_key: 0,
        content: 0,
        other_content: 0,
        tag_hash: 0,
        order_hash: 0,
        key_hashes: Vec::new(),
        compacted: None,
        record: offset.to_string().into(),
    };
    let append = MirrorAppend { expected: offset, end: offset + 1, messages: vec![message] };
    encode_take_over(&TakeOver {
        lane: Lane::own(QUEUE),
        append,
        dues: vec![Some(Due { due_ms, id, timer_key: 0 })],
        timer: (due_ms, 9),
    })
}

#[test]
fn a_delayed_message_is_taken_over_once_and_keeps_its_time() {
    let (mut target, due_ms) = (Target::new(), EPOCH_MS + 500);
    target.append(0, &[0], 1);
    assert_eq!(target.one(take(0, due_ms)), Outcome::Mirrored { end: 1 }, "the mirror was first");
    assert!(matches!(target.append(1, &[1], 2), Outcome::Rejected(_)), "now the promotion is");
    target.one(take(1, EPOCH_MS));
    for _ in 0..2 {
        assert_eq!(target.one(take(2, due_ms)), Outcome::Mirrored { end: 3 });
        target.one(encode_release_due(due_ms, 9));
        assert_eq!(target.stored(0), plain(&[0, 1]));
    }
    let machine = &target.0.machine;
    assert_eq!(machine.taken(Lane::own(QUEUE)), Some(Taken { next: 3, timer: (due_ms, 9) }));
    let page = machine.delayed(QUEUE, (0, 0)).unwrap();
    assert_eq!((page.end, page.delayed, page.records.len()), (2, 1, 1));
    assert!(machine.delayed(QUEUE, page.last).unwrap().records.is_empty());
    target.one(encode_seal_mirrored(QUEUE.topic));
    assert!(matches!(target.one(take(3, due_ms)), Outcome::Rejected(_)));
    target.0.now_ms = due_ms;
    target.one(encode_release_due(due_ms, 9));
    assert_eq!((target.0.machine.owed(QUEUE).delayed, target.stored(0)), (0, plain(&[0, 1, 2])));
    target.one(encode_delete_topic(QUEUE.topic));
    target.stored(0);
    assert_eq!(target.0.machine.taken(Lane::own(QUEUE)), None);
}

#[test]
fn an_inventory_shows_each_change_of_the_timers_and_no_release() {
    let (mut target, due_ms) = (Target::new(), EPOCH_MS + 500);
    let changed_at = |target: &Target| target.0.machine.owed(QUEUE).timers_changed_at.unwrap();
    target.one(take(0, due_ms));
    let first = changed_at(&target);
    target.one(take(1, due_ms + 1));
    let second = changed_at(&target);
    assert!(second > first && target.0.machine.owed(QUEUE).position >= first);
    target.stored(0);
    assert_eq!(changed_at(&target), second, "after a restart");
    let (_, number) = target.0.machine.delayed(QUEUE, (0, 0)).unwrap().last;
    let timer = Timer { group: RaftGroupId(1), topic: QUEUE.topic, due_ms: due_ms + 1, number, id: 1001 };
    assert_eq!(target.one(encode_recall(&timer)), Outcome::Done);
    let recalled = changed_at(&target);
    assert!(recalled > second);
    target.0.now_ms = due_ms;
    target.one(encode_release_due(due_ms, 9));
    assert_eq!((target.0.machine.owed(QUEUE).delayed, changed_at(&target)), (0, recalled));
}

#[test]
fn a_message_that_is_due_passes_no_earlier_one() {
    let mut target = Target::new();
    target.one(take(0, EPOCH_MS + 1));
    target.0.now_ms += 5;
    target.one(take(1, EPOCH_MS + 2));
    target.0.now_ms += 1;
    target.one(encode_release_due(u64::MAX, 9));
    assert_eq!(target.stored(0), plain(&[0, 1]));
}

#[test]
fn without_a_cursor_at_the_source_a_group_starts_where_it_would_there() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2], 3);
    target.one(place(3, &[]));
    target.one(encode_mirror_start(CONSUMER, QUEUE, 1, None));
    target.one(encode_mirror_no_cursor(CONSUMER, QUEUE));
    target.stored(0);
    assert!(target.0.machine.owed(QUEUE).readers.is_empty());
    assert_eq!(offsets(&target.receive_from(StartFrom::Time(EPOCH_MS + 1))), [1, 2]);
    target.one(encode_mirror_no_cursor(CONSUMER, QUEUE));
    assert_eq!(target.0.machine.owed(QUEUE).readers, [(CONSUMER, 1)], "it has received here");
}

#[test]
fn a_copied_start_holds_only_for_the_time_that_it_was_copied_for() {
    let (copied_ms, second_ms) = (EPOCH_MS - 1, EPOCH_MS + 1000);
    for (time_ms, first) in [(copied_ms, 2), (0, 2), (copied_ms - 1, 0), (second_ms, 1), (second_ms + 1, 2)] {
        let (mut target, start) = (Target::new(), StartFrom::Time(time_ms));
        target.append(0, &[0], 1);
        target.0.now_ms = second_ms;
        target.append(1, &[1, 2], 3);
        target.one(encode_mirror_start(CONSUMER, QUEUE, 2, Some(copied_ms)));
        target.one(encode_seal_mirrored(QUEUE.topic));
        target.stored(0);
        let lag = target.0.machine.lag(CONSUMER, QUEUE, start, false, 0).unwrap();
        assert_eq!(lag.place.state.settled, first, "the retention keeps the messages from {start:?} on");
        assert_eq!(offsets(&target.receive_from(start)), (first..3).collect::<Vec<u64>>(), "{start:?}");
        assert_eq!(
            target.0.machine.copied_start(CONSUMER, QUEUE, start),
            Some(2),
            "it names the skipped messages"
        );
    }
}

#[test]
fn unacked_messages_that_the_copy_never_got_are_counted() {
    let mut target = Target::new();
    target.append(0, &[3, 5], 6);
    let place = CursorPlace {
        consumer: CONSUMER,
        queue: QUEUE,
        next: 9,
        unacked: vec![1, 3, 4, 7],
        retried: Vec::new(),
    };
    assert_eq!(target.0.machine.lacking(&place).unwrap(), 2);
}

#[test]
fn settings_follow_the_source_unless_an_operator_has_changed_them() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    let Outcome::Topic(made) = meta.act(copy(original("orders", 5, 3))) else { panic!("no copy") };
    let follow = |value| {
        let copying =
            TopicSettings { ttl_ms: Some(value), max_bytes_per_s: Some(value), ..Default::default() };
        let promoted = TopicSettings { retention_ms: Some(value), ..copying.clone() };
        let topic = FollowedTopic { id: made.id, kind: TopicType::Mixed, copying, promoted };
        let source = Followed { topics: [("orders".into(), topic)].into(), ..Followed::default() };
        MetaAction::Mirror(MirrorAction::Follow { name: "dr".into(), source })
    };
    let state = |meta: &Meta| {
        let topic = &meta.machine.catalog().topics["orders"];
        (topic.kind, topic.settings.ttl_ms, topic.settings.max_bytes_per_s, topic.settings.retention_ms)
    };
    meta.act(follow(1));
    let settings = TopicSettings { max_bytes_per_s: Some(7), ..TopicSettings::default() };
    meta.act(MetaAction::UpdateTopic { name: "orders".into(), kind: None, queues: None, settings });
    meta.reopened();
    meta.act(follow(2));
    assert_eq!(state(&meta), (TopicType::Mixed, Some(2), Some(7), None));
    let copies =
        vec![SealedCopy { topic: made.id, missing: Some(0), answered: true, queues: 0, ordered_queues: 0 }];
    meta.act(MetaAction::Mirror(MirrorAction::Promoted {
        name: "dr".into(),
        copies,
        left_behind: Vec::new(),
        compared: None,
    }));
    meta.act(follow(3));
    assert_eq!(state(&meta), (TopicType::Mixed, Some(2), Some(7), Some(2)));
}

#[test]
fn messages_that_are_finished_only_at_the_source_are_counted() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2, 3, 4, 5], 6);
    let repeated = |target: &Target, next, unacked: &[u64]| {
        let unacked = unacked.to_vec();
        let place = CursorPlace { consumer: CONSUMER, queue: QUEUE, next, unacked, retried: Vec::new() };
        target.0.machine.repeated(&place)
    };
    assert_eq!(repeated(&target, 3, &[1]), 2, "no cursor is copied");
    target.one(place(4, &[2]));
    assert_eq!(repeated(&target, 4, &[2]), 0, "nothing has changed at the source");
    assert_eq!(repeated(&target, 6, &[2, 4, 5]), 0, "a lease finishes nothing");
    assert_eq!(repeated(&target, 6, &[4]), 2, "2 and 5");
    assert_eq!(repeated(&target, 9, &[7]), 3, "the copy ends before 6");
    assert_eq!(repeated(&target, 1, &[]), 0, "a reset");
    target.one(take(6, EPOCH_MS + 500));
    assert_eq!(repeated(&target, 9, &[7]), 4, "6 waits here");
    target.receive();
    assert_eq!(repeated(&target, 9, &[]), 0, "the consumer group has its own progress");
}

#[test]
fn messages_that_are_finished_only_in_a_sealed_copy_are_counted() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2, 3, 4, 5], 6);
    let count = |target: &Target, is_cursor, next, unacked: &[u64]| {
        let unacked = unacked.to_vec();
        let place = CursorPlace { consumer: CONSUMER, queue: QUEUE, next, unacked, retried: Vec::new() };
        let last = LastPlace { place, is_cursor, start_here: machine::catalog::StartFrom::Last };
        target.0.machine.skipped_after_seal(&last, 2).unwrap()
    };
    let skipped = |target: &Target, next, unacked: &[u64]| count(target, true, next, unacked);
    assert_eq!((skipped(&target, 2, &[]), skipped(&target, 0, &[])), (0, 2), "a reset before the start");
    target.one(place(4, &[2]));
    assert_eq!(skipped(&target, 4, &[2]), 0, "nothing has changed at the source");
    assert_eq!(skipped(&target, 6, &[5]), 0, "the source has read on");
    assert_eq!(skipped(&target, 0, &[]), 3, "0, 1 and 3");
    assert_eq!(skipped(&target, 6, &[2, 3, 5]), 1, "the source has read on after its reset");
    assert_eq!(count(&target, false, 0, &[]), 3, "the source has deleted the subscription");
    assert_eq!(offsets(&target.receive()), [2, 4, 5]);
    assert_eq!(count(&target, false, 0, &[]), 0, "the consumers have moved");
    assert_eq!((skipped(&target, 4, &[2]), skipped(&target, 0, &[])), (0, 3), "with its own progress");
}

#[test]
fn a_reset_at_the_source_is_found_after_the_group_has_received_here() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2, 3, 4, 5], 6);
    let skipped = |target: &Target, next, unacked: &[u64]| {
        let place = CursorPlace {
            consumer: CONSUMER,
            queue: QUEUE,
            next,
            unacked: unacked.to_vec(),
            retried: Vec::new(),
        };
        target.0.machine.skipped_by_own_progress(&place)
    };
    target.one(place(4, &[2]));
    assert_eq!(skipped(&target, 0, &[]), 0, "the cursor still follows the source");
    assert_eq!(offsets(&target.receive()), [2, 4, 5]);
    target.one(place(0, &[]));
    target.stored(0);
    assert_eq!(skipped(&target, 4, &[2]), 0, "nothing has changed at the source");
    assert_eq!(skipped(&target, 0, &[]), 3, "0, 1 and 3");
    assert_eq!(skipped(&target, 6, &[1, 5]), 1, "the source has read on after its reset");
    target.one(encode_set_offset(CONSUMER, QUEUE, OffsetTarget::Offset(1)));
    assert_eq!((skipped(&target, 0, &[]), skipped(&target, 1, &[])), (1, 0));
    target.one(encode_delete_topic(QUEUE.topic));
    target.stored(0);
    assert_eq!(skipped(&target, 0, &[]), 0);
}

#[test]
fn a_followed_group_without_a_copied_start_reads_a_copy_from_its_first_message() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    meta.act(copy(original("orders", 5, 3)));
    let mut catalog = Catalog::clone(&meta.machine.catalog());
    let topic = catalog.topics["orders"].clone();
    let group = ConsumerGroup {
        id: ConsumerGroupId(1),
        name: "late".into(),
        fifo: false,
        max_attempts: 3,
        start: StartFrom::Last,
        dead_letters: TopicId(99),
        created_ms: 7,
        revision: 0,
        settings: Default::default(),
        has_read: false,
        skips: Default::default(),
        keeps_failures: false,
        is_copied: false,
        former_starts: Default::default(),
        subscribed: Default::default(),
    };
    assert_eq!(catalog.start_of(&group, &topic), StartFrom::Time(7), "a local group keeps its start");
    Arc::make_mut(&mut catalog.mirrors)
        .get_mut("dr")
        .unwrap()
        .followed
        .groups
        .insert("late".into(), FollowedGroup::of(&group));
    assert_eq!(catalog.start_of(&group, &topic), StartFrom::Time(0));
    Arc::make_mut(&mut catalog.mirrors).get_mut("dr").unwrap().copies.clear();
    assert_eq!(catalog.start_of(&group, &topic), StartFrom::Time(7), "the topic is no copy");
}

fn from_last(name: &str) -> NewConsumerGroup {
    NewConsumerGroup {
        name: name.into(),
        fifo: false,
        max_attempts: 3,
        start: StartFrom::Last,
        if_not_exists: true,
        settings: Default::default(),
    }
}

#[test]
fn a_copied_group_starts_early_from_its_creation_on() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    meta.act(copy(original("orders", 5, 3)));
    meta.act(MetaAction::CreateConsumer(from_last("local")));
    for name in ["local", "copied"] {
        let action = MirrorAction::CopyGroup { mirror: "dr".into(), group: from_last(name) };
        assert_eq!(meta.act(MetaAction::Mirror(action)), Outcome::Done);
    }
    let catalog = meta.machine.catalog();
    let followed: Vec<_> = catalog.mirrors["dr"].followed.groups.keys().collect();
    assert_eq!(followed, ["copied"]);
    assert_eq!(catalog.start_of(&catalog.consumers["copied"], &catalog.topics["orders"]), StartFrom::Time(0));
}

#[test]
fn a_copied_group_starts_early_in_the_copies_of_every_mirror_that_selects_it() {
    let mut meta = Meta::with_groups(&[1]);
    let MetaAction::Mirror(MirrorAction::Create(link)) = mirror() else { panic!("no mirror") };
    for (name, groups) in [("creates", "*"), ("selects", "*"), ("omits", "other")] {
        let link = NewMirror { name: name.into(), groups: vec![groups.into()], ..link.clone() };
        meta.act(MetaAction::Mirror(MirrorAction::Create(link)));
    }
    for (name, id) in [("selects", 5), ("omits", 6)] {
        let action = MirrorAction::Copy { mirror: name.into(), original: original(name, id, 3) };
        meta.act(MetaAction::Mirror(action));
    }
    meta.act(MetaAction::CreateConsumer(from_last("local")));
    for name in ["local", "copied"] {
        let action = MirrorAction::CopyGroup { mirror: "creates".into(), group: from_last(name) };
        meta.act(MetaAction::Mirror(action));
    }
    assert_eq!(meta.act(MetaAction::Mirror(MirrorAction::Delete { name: "creates".into() })), Outcome::Done);
    meta.reopened();

    let catalog = meta.machine.catalog();
    let start =
        |group: &str, topic: &str| catalog.start_of(&catalog.consumers[group], &catalog.topics[topic]);
    let creation = |group: &str| StartFrom::Time(catalog.consumers[group].created_ms);
    assert_ne!(creation("copied"), StartFrom::Time(0));
    assert_eq!(start("copied", "selects"), StartFrom::Time(0));
    assert_eq!(start("copied", "omits"), creation("copied"));
    assert_eq!(start("local", "selects"), creation("local"));
}

#[test]
fn a_followed_start_moves_forward_only_in_the_copies_that_follow_and_in_later_topics() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::BOUND_STARTS));
    let MetaAction::Mirror(MirrorAction::Create(link)) = mirror() else { panic!("no mirror") };
    for (name, groups) in [("dr", "*"), ("selects", "*"), ("omits", "other")] {
        let link = NewMirror { name: name.into(), groups: vec![groups.into()], ..link.clone() };
        meta.act(MetaAction::Mirror(MirrorAction::Create(link)));
    }
    let link = NewMirror { name: "foreign".into(), cluster: ClusterId(77), groups: vec!["*".into()], ..link };
    meta.act(MetaAction::Mirror(MirrorAction::Create(link)));
    let group = NewConsumerGroup { start: StartFrom::First, ..from_last("g") };
    meta.act(MetaAction::Mirror(MirrorAction::CopyGroup { mirror: "dr".into(), group }));
    let add = |meta: &mut Meta, mirror: &str, topic: &str| {
        meta.act(MetaAction::Mirror(MirrorAction::Copy {
            mirror: mirror.into(),
            original: original(topic, 5, 3),
        }));
    };
    let promote = |meta: &mut Meta, topic: &str| {
        let topic = meta.machine.catalog().topics[topic].id;
        let copies =
            vec![SealedCopy { topic, missing: Some(0), answered: true, queues: 0, ordered_queues: 0 }];
        meta.act(MetaAction::Mirror(MirrorAction::Promoted {
            name: "dr".into(),
            copies,
            left_behind: Vec::new(),
            compared: None,
        }));
    };
    let follow = |meta: &mut Meta, time_ms| {
        let here = FollowedGroup::of(&meta.machine.catalog().consumers["g"]);
        let group = FollowedGroup { start: StartFrom::Time(time_ms), ..here };
        let source = Followed { groups: [("g".into(), group)].into(), ..Followed::default() };
        meta.act(MetaAction::Mirror(MirrorAction::Follow { name: "dr".into(), source }));
    };
    let topics = ["first", "second", "copy", "selected", "omitted", "foreign", "later"];
    for (mirror, topic) in ["dr", "dr", "dr", "selects", "omits", "foreign"].into_iter().zip(topics) {
        add(&mut meta, mirror, topic);
    }
    promote(&mut meta, "first");
    follow(&mut meta, 100);
    promote(&mut meta, "second");
    follow(&mut meta, 200);
    add(&mut meta, "omits", "later");
    meta.reopened();

    let starts = |meta: &Meta| {
        let catalog = meta.machine.catalog();
        topics.map(|topic| catalog.start_of(&catalog.consumers["g"], &catalog.topics[topic]).time_ms())
    };
    assert_eq!(starts(&meta), [0, 100, 200, 200, 0, 0, 200]);
    assert_eq!(meta.machine.catalog().consumers["g"].earliest_start_ms(), 0, "a full disk must not end them");
    let catalog = meta.machine.catalog();
    let named = ["first", "copy"].map(|topic| catalog.consumers["g"].start_in(catalog.topics[topic].id));
    assert_eq!(named, [StartFrom::First, StartFrom::Time(200)]);
    follow(&mut meta, 50);
    assert_eq!(starts(&meta), [0, 50, 50, 50, 0, 0, 50], "an earlier start applies everywhere");
}

#[test]
fn a_deleted_copied_start_no_longer_limits_a_start() {
    let mut target = Target::new();
    target.append(0, &[0, 1], 2);
    target.one(encode_mirror_start(CONSUMER, QUEUE, 0, Some(1)));
    assert_eq!(target.0.machine.latest_start(CONSUMER, QUEUE), 0);
    target.one(encode_mirror_start(CONSUMER, QUEUE, NO_COPIED_START, Some(2)));
    target.stored(0);
    assert_eq!(target.0.machine.copied_start(CONSUMER, QUEUE, StartFrom::Last), None);
}
