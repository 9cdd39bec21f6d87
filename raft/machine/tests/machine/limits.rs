//! Limits that are reached, and the way back.

use bytes::Bytes;
use machine::access::Role;
use machine::catalog::{NodeInfo, StartFrom, Topic, TopicType};
use machine::command::{
    OffsetTarget, encode_acknowledge, encode_delete_topic, encode_deletion, encode_publish, encode_recall,
    encode_receive, encode_release_due, encode_resend, encode_set_offset,
};
use machine::features::FeatureLevel;
use machine::limits::*;
use machine::mirrors::{MirrorSource, NewMirror};
use machine::names::{ClusterId, ConsumerGroupId, NodeId, RaftGroupId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::query::TimersWanted;
use machine::request::{
    Filter, NewConsumerGroup, NewTopic, Publish, PublishOptions, Receipt, Receive, Rejection, Timer,
    TopicRules,
};
use machine::settings::{GroupChange, GroupSettings, TopicSettings};
use machine::{AccessAction, Keyed, MetaAction, MirrorAction, SpreadAction};
use store::tables::consumers::journal::{JournalChunk, chunk_of};
use store::tables::queues::deleted::Deleted;
use store::tables::{Batch, MemoryTables, TableStore};

use crate::metadata::Meta;
use crate::rig::{EPOCH_MS, Rig};
use crate::spread;
use crate::steps::{Author, Step, queue, receive};

const CONSUMER: ConsumerGroupId = ConsumerGroupId(2);

fn wanted(max: usize) -> Receive {
    let one = Step::Receive {
        consumer: CONSUMER.0,
        max: 1,
        invisible_ms: 30_000,
        renew: false,
        client: 1,
        attempt: 0,
        tag: 0,
        rules: TopicRules::default(),
    };
    Receive { max: max as u16, ..receive(&one) }
}

fn publish() -> Bytes {
    Author::default().command(&Step::Publish { queue: 0, id: 0, tag: 0, order: 0 }, 0)
}

#[test]
fn polls_wake_when_a_consumer_group_has_fewer_than_the_most_unacked_messages() {
    let mut rig = Rig::open(MemoryTables::new());
    rig.apply(&vec![publish(); UNACKED_MAX + 1]).unwrap();
    let wanted = wanted(RECEIVE_MESSAGES_MAX);
    let mut receipts: Vec<Receipt> = Vec::new();
    while rig.machine.would_deliver(&wanted, rig.now_ms) {
        let mut applied = rig.apply(&[encode_receive(&wanted)]).unwrap();
        let Outcome::Received { messages, .. } = applied.outcomes.remove(0) else { panic!("no messages") };
        receipts.extend(messages.iter().map(|it| it.receipt(CONSUMER, RaftGroupId(1))));
    }
    assert_eq!(receipts.len(), UNACKED_MAX);
    let applied = rig.apply(&[encode_acknowledge(&receipts[..1])]).unwrap();
    assert!(rig.machine.would_deliver(&wanted, rig.now_ms));
    assert_eq!(applied.effects.ready, [queue(0)]);
}

#[test]
fn polls_wake_when_a_consumer_group_loses_its_messages_in_flight() {
    let mut rig = Rig::open(MemoryTables::new());
    let ends =
        [encode_set_offset(CONSUMER, queue(0), OffsetTarget::Offset(0)), encode_delete_topic(queue(0).topic)];
    for end in ends {
        rig.apply(&[publish(), encode_receive(&wanted(1))]).unwrap();
        assert_eq!(rig.machine.in_flight(CONSUMER, rig.now_ms), 1);
        let applied = rig.apply(&[end]).unwrap();
        assert_eq!(rig.machine.in_flight(CONSUMER, rig.now_ms), 0);
        assert_eq!(applied.effects.freed, [CONSUMER], "its polls of other topics may have space now");
    }
}

#[test]
fn other_message_groups_continue_when_fewer_than_the_most_messages_are_parked() {
    let mut broker = spread::Broker::new();
    let in_group = |order| encode_publish(&spread::publish(0, 0, order, 0));
    broker.0.apply(&vec![in_group(5); PARKED_MAX + 2]).unwrap();
    broker.one(in_group(6));
    let one = spread::receive(spread::FIFO, true, &[0], 1);
    let first = broker.take(&one);
    for _ in 0..2 {
        assert_eq!(broker.take(&one), [], "the last message of the first group cannot be parked");
    }
    broker.one(spread::settle(spread::FIFO, &first[0]));
    for offset in [1, PARKED_MAX as u64 + 2] {
        assert_eq!(Vec::from_iter(broker.take(&one).iter().map(|it| it.offset.0)), [offset]);
    }
}

#[test]
fn the_oldest_block_leaves_the_memory_when_there_are_too_many_entries() {
    let mut rig = Rig::open(MemoryTables::new());
    let is_cold = |rig: &Rig<MemoryTables>, from| rig.machine.view(queue(0), from).is_cold(from);
    rig.apply(&[publish()]).unwrap();
    rig.apply(&vec![publish(); TAIL_ENTRIES_MAX - 1]).unwrap();
    assert!(!is_cold(&rig, 0));
    rig.apply(&[publish()]).unwrap();
    let end = TAIL_ENTRIES_MAX as u64 + 1;
    assert_eq!([0, 1, end].map(|from| is_cold(&rig, from)), [true, false, false]);
}

#[test]
fn the_journal_loses_a_young_chunk_only_above_its_most_runs() {
    let tables = MemoryTables::new();
    let mut rig = Rig::open(tables.clone());
    let lease = |rig: &mut Rig<MemoryTables>| {
        rig.apply(&[publish(), encode_receive(&wanted(1))]).unwrap();
        Vec::from_iter(rig.machine.journal().chunks().into_keys())
    };
    for number in 0..2 {
        rig.now_ms += JOURNAL_WINDOW_MS / 2;
        lease(&mut rig);
        while chunk_of(rig.frames.len() as u64) == number {
            rig.apply(&[]).unwrap();
        }
    }
    // Millions of real runs would take too long.
    let mut batch = Batch::default();
    JournalChunk { number: 1, newest_ms: rig.now_ms, runs: JOURNAL_RUNS_MAX - 1 }.put(&mut batch);
    tables.write(&batch).unwrap();
    rig.reopen(tables);
    rig.now_ms += JOURNAL_WINDOW_MS;
    assert_eq!(lease(&mut rig), [1, 2], "the runs of the chunk that was too old do not count");
    assert_eq!(lease(&mut rig), [2]);
}

/// A message for the first queue.
fn message(tag_hash: u64, order_hash: u64, options: PublishOptions) -> Publish {
    let record = Bytes::from_static(b"x");
    Publish { queue: queue(0), group: RaftGroupId(1), dedup: 0, tag_hash, order_hash, options, record }
}

/// A message that is due a second after the first frame.
fn delayed(key_hashes: Vec<u64>) -> Publish {
    message(0, 0, PublishOptions { due_ms: Some(EPOCH_MS + 1000), key_hashes, ..Default::default() })
}

/// A machine with these messages, and then one more.
fn filled(count: usize, each: &Publish, last: &Publish) -> Rig<MemoryTables> {
    let mut rig = Rig::open(MemoryTables::new());
    rig.apply(&vec![encode_publish(each); count]).unwrap();
    rig.apply(&[encode_publish(last)]).unwrap();
    rig
}

fn outcome(rig: &mut Rig<MemoryTables>, command: Bytes) -> Outcome {
    rig.apply(&[command]).unwrap().outcomes.remove(0)
}

fn leased(rig: &mut Rig<MemoryTables>, wanted: &Receive) -> Vec<LeasedMessage> {
    match outcome(rig, encode_receive(wanted)) {
        Outcome::Received { messages, .. } => messages,
        other => panic!("no messages: {other:?}"),
    }
}

#[test]
fn the_next_receive_or_pull_goes_on_where_one_stops_at_a_limit() {
    let plain = |tag_hash| message(tag_hash, 0, PublishOptions::default());
    let large = Publish { record: vec![0; PULL_BYTES_MAX / 2].into(), ..plain(1) };
    let filter = Filter::AnyOf(vec![1]);
    for (limit, before, each, counts) in [
        ("messages", RECEIVE_MESSAGES_MAX, plain(1), [RECEIVE_MESSAGES_MAX, 1]),
        ("scanned messages", RECEIVE_SCAN_MAX, plain(2), [0, 1]),
    ] {
        let mut rig = filled(before, &each, &plain(1));
        let wanted = Receive { filter: filter.clone(), ..wanted(u16::MAX.into()) };
        assert_eq!([(); 2].map(|()| leased(&mut rig, &wanted).len()), counts, "{limit}");
    }
    for (limit, before, each, counts) in [
        ("messages", PULL_MESSAGES_MAX, plain(1), [PULL_MESSAGES_MAX, 1]),
        ("scanned messages", PULL_SCAN_MAX, plain(2), [0, 1]),
        ("bytes", 1, Publish { record: vec![0; PULL_BYTES_MAX / 2 + 1].into(), ..plain(1) }, [1, 1]),
    ] {
        let rig = filled(before, &each, &large);
        let mut from = 0;
        let pulled = [(); 2].map(|()| {
            let found = rig.machine.view(queue(0), from).pull(from, usize::MAX, &filter).unwrap().unwrap();
            from = found.next;
            found.places.len()
        });
        assert_eq!(pulled, counts, "{limit}");
    }
}

#[test]
fn a_message_behind_the_most_parked_ones_comes_when_there_is_room() {
    let of_group = |order_hash| message(0, order_hash, PublishOptions::default());
    let mut rig = filled(PARKED_MAX + 2, &of_group(1), &of_group(2));
    let fifo = |max| Receive { fifo: true, ..wanted(max) };
    let first = leased(&mut rig, &fifo(1));
    for _ in 0..2 {
        assert_eq!(leased(&mut rig, &fifo(1)).len(), 0);
    }
    rig.apply(&[encode_acknowledge(&[first[0].receipt(CONSUMER, RaftGroupId(1))])]).unwrap();
    let offsets = [(); 2].map(|()| leased(&mut rig, &fifo(1))[0].offset.0);
    assert_eq!(offsets, [1, PARKED_MAX as u64 + 2]);
}

#[test]
fn a_repeated_acknowledgement_is_refused_after_its_window() {
    let mut rig = Rig::open(MemoryTables::new());
    rig.apply(&[publish()]).unwrap();
    let receipt = leased(&mut rig, &wanted(1))[0].receipt(CONSUMER, RaftGroupId(1));
    for (after_ms, result) in
        [(0, Ok(())), (ACKNOWLEDGED_WINDOW_MS, Ok(())), (1, Err(Rejection::InvalidReceipt))]
    {
        rig.now_ms += after_ms;
        assert_eq!(outcome(&mut rig, encode_acknowledge(&[receipt])), Outcome::Acknowledged(vec![result]));
    }
}

#[test]
fn a_resend_of_too_many_dead_letters_is_refused() {
    let mut rig = Rig::open(MemoryTables::new());
    let offsets: Vec<u64> = (0..=RESEND_MAX as u64).collect();
    let why = refusal(outcome(&mut rig, encode_resend(queue(0), &offsets)));
    assert!(why.contains(&format!("at most {RESEND_MAX}")), "{why}");
}

#[test]
fn a_list_of_delayed_messages_goes_on_within_one_due_time() {
    let rig = filled(TIMERS_LISTED_MAX, &delayed(vec![]), &delayed(vec![]));
    let list = |(from_ms, from_number)| {
        let wanted = TimersWanted { topic: None, from_ms, from_number, max: usize::MAX, key: None };
        rig.machine.timers(wanted).unwrap()
    };
    let first = list((0, 0));
    let second = list(first.next.expect("there are more"));
    assert_eq!((first.places.len(), second.places.len(), second.next), (TIMERS_LISTED_MAX, 1, None));
    assert!(!first.places.contains(&second.places[0]));
}

#[test]
fn a_search_says_that_a_released_message_may_follow_too_many_others() {
    const KEY: u64 = 7;
    for (before, expected) in [(FIND_RECORDS_MAX - 1, (true, false)), (FIND_RECORDS_MAX, (false, true))] {
        let mut rig = Rig::open(MemoryTables::new());
        rig.apply(&[encode_publish(&delayed(vec![KEY]))]).unwrap();
        rig.now_ms += 1000;
        rig.apply(&vec![publish(); before]).unwrap();
        rig.apply(&[encode_release_due(u64::MAX, 1)]).unwrap();
        let row = rig.machine.key_rows(queue(0).topic, KEY, None, 1).unwrap()[0];
        let Keyed::CameLater { queue, number, from_ms } = rig.machine.at_key(&row).unwrap() else {
            panic!("it is not released")
        };
        let (found, is_cut) = rig.machine.view(queue, 0).came_later(number, from_ms).unwrap().unwrap();
        assert_eq!((found.is_some(), is_cut), expected);
    }
}

#[test]
fn no_queue_is_searched_for_a_message_that_was_just_recalled() {
    let mut rig = Rig::open(MemoryTables::new());
    rig.apply(&[encode_publish(&Publish { dedup: 5, ..delayed(vec![7]) })]).unwrap();
    let topic = queue(0).topic;
    let row = rig.machine.key_rows(topic, 7, None, 1).unwrap()[0];
    let timer = Timer { group: RaftGroupId(1), topic, due_ms: row.ms, number: row.number, id: 5 };
    assert_eq!(outcome(&mut rig, encode_recall(&timer)), Outcome::Done);
    assert_eq!(rig.machine.at_key(&row).unwrap(), Keyed::Gone);
}

#[test]
fn a_release_says_that_more_messages_are_due() {
    let mut rig = filled(RELEASE_MAX, &delayed(vec![]), &delayed(vec![]));
    rig.now_ms += 1000;
    for (released, more) in [(RELEASE_MAX as u32, true), (1, false)] {
        assert_eq!(
            outcome(&mut rig, encode_release_due(u64::MAX, u32::MAX)),
            Outcome::Released { released, more }
        );
    }
}

#[test]
fn the_oldest_deletion_is_forgotten_first() {
    // The replicas of an older version must get the same rows (rule R4).
    for (level, is_remembered) in [(FeatureLevel::DELETION_TURNS, true), (FeatureLevel::WORK_QUEUES, false)] {
        let tables = MemoryTables::new();
        let mut rig = Rig::open(tables.clone());
        let consumers = (CONSUMER.0..).take(DELETED_MAX).map(Deleted::Consumer);
        rig.apply(&Vec::from_iter(consumers.map(|gone| encode_deletion(gone, level)))).unwrap();
        let is_refused = |rig: &mut Rig<_>, command| matches!(outcome(rig, command), Outcome::Rejected(_));
        assert!(is_refused(&mut rig, encode_receive(&wanted(1))));
        rig.apply(&[encode_deletion(Deleted::Topic(queue(0).topic.0), level)]).unwrap();
        rig.apply(&[encode_deletion(Deleted::Topic(u32::MAX), level)]).unwrap();
        assert_eq!(is_refused(&mut rig, publish()), is_remembered, "a late send at level {level}");
        rig.reopen(tables);
        rig.apply(&[encode_deletion(Deleted::Consumer(u32::MAX), level)]).unwrap();
        assert_eq!(is_refused(&mut rig, publish()), is_remembered, "after a start at level {level}");
    }
}

fn refusal(outcome: Outcome) -> String {
    match outcome {
        Outcome::Rejected(rejection) => rejection.to_string(),
        other => panic!("not refused: {other:?}"),
    }
}

fn topic_of(outcome: Outcome) -> Topic {
    match outcome {
        Outcome::Topic(topic) => *topic,
        other => panic!("no topic: {other:?}"),
    }
}

fn new_topic(name: String, queues: usize) -> MetaAction {
    let settings = TopicSettings::default();
    MetaAction::CreateTopic(NewTopic {
        name,
        kind: TopicType::Fifo,
        queues: queues as u32,
        if_not_exists: false,
        settings,
    })
}

fn widen(queues: usize) -> MetaAction {
    let settings = TopicSettings::default();
    MetaAction::UpdateTopic { name: "t".into(), kind: None, queues: Some(queues as u32), settings }
}

fn new_group(number: usize, settings: GroupSettings) -> MetaAction {
    MetaAction::CreateConsumer(NewConsumerGroup {
        name: format!("g{number}"),
        fifo: false,
        max_attempts: 1,
        start: StartFrom::First,
        if_not_exists: false,
        settings,
    })
}

fn new_mirror(number: usize, patterns: usize) -> MetaAction {
    MetaAction::Mirror(MirrorAction::Create(NewMirror {
        name: format!("m{number}"),
        source: MirrorSource::default(),
        cluster: ClusterId(7),
        topics: (0..patterns).map(|number| format!("t{number}")).collect(),
        groups: Vec::new(),
    }))
}

#[test]
fn the_catalog_takes_as_many_as_its_limit_and_refuses_one_more() {
    let node = |number: usize| {
        let name = format!("n{number}");
        let node = NodeInfo {
            id: NodeId(0),
            grpc: name.clone(),
            http: name.clone(),
            peer: name.clone(),
            name,
            incarnation: number as u64,
            zone: String::new(),
        };
        MetaAction::AdmitNode { node, above: NodeId(0) }
    };
    let popping = |count: usize| {
        let pop_topics = (0..count).map(|number| format!("t{number}")).collect();
        new_group(count, GroupSettings { pop_topics, ..Default::default() })
    };
    let with_rate =
        |rate: usize| new_group(rate, GroupSettings { max_per_s: Some(rate as u32), ..Default::default() });
    let user = |number: usize| {
        let (name, secret) = (format!("u{number}"), vec![1]);
        MetaAction::Access(AccessAction::CreateUser { name, secret, role: Role::Admin, first: false })
    };
    let tiered = |number: usize| {
        MetaAction::CreateTopic(NewTopic {
            name: format!("t{number}"),
            kind: TopicType::Normal,
            queues: 1,
            if_not_exists: false,
            settings: TopicSettings { tier: Some(true), ..Default::default() },
        })
    };
    // The first number that is tried, the limit, and the action for a number.
    type Case = (usize, usize, fn(usize) -> MetaAction);
    let cases: [Case; 8] = [
        (1, USERS_MAX, user),
        (1, TIERED_TOPICS_MAX, tiered),
        (1, NODES_MAX, node),
        (1, MIRRORS_MAX, |number| new_mirror(number, 1)),
        (MIRROR_PATTERNS_MAX, MIRROR_PATTERNS_MAX, |count| new_mirror(count, count)),
        (QUEUES_MAX as usize, QUEUES_MAX as usize, |queues| new_topic(format!("t{queues}"), queues)),
        (POP_TOPICS_MAX, POP_TOPICS_MAX, popping),
        (DELIVERIES_PER_S_MAX as usize, DELIVERIES_PER_S_MAX as usize, with_rate),
    ];
    for (first, limit, action) in cases {
        let mut meta = Meta::with_groups(&[1]);
        for number in first..=limit {
            let outcome = meta.act(action(number));
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{number} of {limit}: {outcome:?}");
        }
        let why = refusal(meta.act(action(limit + 1)));
        assert!(why.contains(&limit.to_string()) || why.contains("too many"), "{limit}: {why}");
    }
}

#[test]
fn a_spread_after_the_last_one_is_refused() {
    for (limit, finishes) in [(SPREAD_STEPS_MAX, true), (SPREADS_MAX as usize, false)] {
        let mut meta = Meta::with_groups(&[1]);
        let topic = topic_of(meta.act(new_topic("t".into(), 1))).id;
        let begin = MetaAction::Spread(SpreadAction::Begin { name: "t".into(), within_ms: 100 });
        for generation in 1..=limit as u32 {
            meta.act(widen(generation as usize + 1));
            assert!(topic_of(meta.act(begin.clone())).mapping.spreading.is_some());
            meta.act(MetaAction::Spread(match finishes {
                true => SpreadAction::Finish { topic, generation },
                false => SpreadAction::GiveUp { topic, generation, why: "late".into() },
            }));
        }
        meta.act(widen(limit + 2));
        assert!(matches!(meta.act(begin), Outcome::Rejected(Rejection::Full(_))), "{limit}");
    }
}

#[test]
fn a_topic_remembers_each_growth_for_which_a_send_can_be_repeated() {
    // The replicas of an older version must get the same rows (rule R4).
    for (level, oldest) in [(FeatureLevel::ALL_GROWTHS, 1), (FeatureLevel::GROWTHS, 2)] {
        let mut meta = Meta::with_groups(&[1, 2]);
        meta.act(MetaAction::RaiseFeatureLevel(level));
        meta.act(new_topic("t".into(), 1));
        let grown = (2..=GROWTHS_MAX + 2).map(|queues| topic_of(meta.act(widen(queues)))).collect::<Vec<_>>();
        assert_eq!(grown[GROWTHS_MAX].mapping.growths[0].from, oldest);
    }
}

#[test]
fn a_business_key_stays_in_its_broker_group_when_its_topic_gets_more_queues() {
    let with_property = |name: &str| {
        let settings = TopicSettings { dedup_property: Some(name.into()), ..TopicSettings::default() };
        MetaAction::UpdateTopic { name: "t".into(), kind: None, queues: None, settings }
    };
    let queues = |topic: &Topic| -> Vec<u32> {
        let keys = (0..1_000_u32).map(|number| machine::hash::hash128(&number.to_be_bytes()));
        keys.map(|key| topic.queue_of_key(key, topic.queues.len() as u32)).collect()
    };
    let groups =
        |topic: &Topic| queues(topic).iter().map(|it| topic.queues[*it as usize]).collect::<Vec<_>>();
    // The replicas of an older version must get the same rows (rule R4).
    for (level, stays) in [(FeatureLevel::KEYS_IN_PLACE, true), (FeatureLevel::WORK_QUEUES, false)] {
        let mut meta = Meta::with_groups(&[1, 2]);
        meta.act(MetaAction::RaiseFeatureLevel(level));
        meta.act(new_topic("t".into(), 2));
        let first = topic_of(meta.act(with_property("order")));
        for count in [3, 7] {
            meta.reopened();
            let grown = topic_of(meta.act(widen(count)));
            assert_eq!(groups(&grown) == groups(&first), stays, "{count} queues at level {level}");
            assert!((0..count as u32).all(|number| queues(&grown).contains(&number)), "a queue gets no keys");
        }
        assert_eq!(topic_of(meta.act(with_property(""))).mapping.keyed, 0);
    }
}

#[test]
fn pages_by_timer_key_have_a_timer_that_is_moved_between_them() {
    let timer = |key: usize, due_ms: u64| {
        let mut timer = Publish { dedup: u128::from(due_ms), ..delayed(vec![]) };
        (timer.options.timer_key, timer.options.due_ms) = ((key as u128) << 64, Some(due_ms));
        encode_publish(&timer)
    };
    let (mut rig, last, queue) =
        (Rig::open(MemoryTables::new()), TIMERS_LISTED_MAX + 1, delayed(vec![]).queue);
    let soon_ms = rig.now_ms + 60_000;
    rig.apply(&(1..=last).map(|key| timer(key, soon_ms + key as u64)).collect::<Vec<_>>()).unwrap();
    let first = rig.machine.delayed(queue, (machine::handover::BY_TIMER_KEY, 0)).unwrap();
    rig.apply(&[timer(last, soon_ms)]).unwrap();
    let second = rig.machine.delayed(queue, first.last).unwrap();
    assert_eq!((first.records.len(), second.records.len()), (TIMERS_LISTED_MAX, 1));
    assert_eq!(rig.machine.delayed(queue, second.last).unwrap().last, second.last);
    assert_eq!((first.is_last, second.is_last), (false, true));

    // By due time, too, a reader learns of the end without an empty page.
    let first = rig.machine.delayed(queue, (0, 0)).unwrap();
    let second = rig.machine.delayed(queue, first.last).unwrap();
    assert_eq!((first.is_last, second.is_last, second.records.len()), (false, true, 1));
}

#[test]
fn names_without_a_topic_make_room_for_another_topic_with_pop_consumers() {
    let mut meta = Meta::with_groups(&[1]);
    let (name, kind, settings) = ("t0".to_owned(), TopicType::Normal, TopicSettings::default());
    meta.act(MetaAction::CreateTopic(NewTopic { name, kind, queues: 1, if_not_exists: false, settings }));
    let pop_topics = (0..POP_TOPICS_MAX).map(|number| format!("t{number}")).collect();
    meta.act(new_group(0, GroupSettings { pop_topics, ..Default::default() }));
    let change = GroupChange { pop: Some(("new".into(), true)), ..GroupChange::default() };
    let pop = MetaAction::UpdateConsumer { name: "g0".into(), change };
    assert!(matches!(meta.act(pop.clone()), Outcome::Rejected(_)), "older nodes refuse it");
    meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::EXISTING_POP_TOPICS));
    meta.act(pop);
    let catalog = meta.machine.catalog();
    assert_eq!(catalog.consumers["g0"].settings.pop_topics.iter().collect::<Vec<_>>(), ["new", "t0"]);
}
