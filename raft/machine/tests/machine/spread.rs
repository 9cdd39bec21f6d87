//! Message groups that are spread over more queues: fences and clearances in one broker group.

use bytes::{Bytes, BytesMut};
use machine::StateMachine;
use machine::catalog::StartFrom;
use machine::command::{
    MirrorAppend, OffsetTarget, encode_acknowledge, encode_clear_spread, encode_delete_consumer,
    encode_delete_subscription, encode_delete_topic, encode_end_transaction, encode_fence_growth,
    encode_fence_queues, encode_mirror_append, encode_postpone, encode_publish, encode_receive,
    encode_seal_mirrored, encode_set_back, encode_set_offset, encode_short_publish_in, encode_trim,
};
use machine::limits::{CLEARED_AFTER_OFFSET_SET_MS, DEDUP_WINDOW_MS};
use machine::names::{ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::request::{
    BusinessKey, Filter, MessageLocation, Publish, PublishOptions, Receipt, Receive, Rejection, Resolution,
    TopicRules, Transaction,
};
use store::tables::MemoryTables;

use crate::rig::Rig;

pub const TOPIC: TopicId = TopicId(1);
pub const FIFO: ConsumerGroupId = ConsumerGroupId(3);

pub fn queue(number: u32) -> QueueKey {
    QueueKey { topic: TOPIC, number }
}

pub fn publish(number: u32, id: u128, order: u64, generation: u32) -> Publish {
    Publish {
        queue: queue(number),
        group: RaftGroupId(1),
        dedup: id,
        tag_hash: 0,
        order_hash: order,
        options: PublishOptions { generation, ..PublishOptions::default() },
        record: Bytes::from(id.to_le_bytes().to_vec()),
    }
}

pub fn receive(consumer: ConsumerGroupId, fifo: bool, queues: &[u32], max: u16) -> Receive {
    Receive {
        consumer,
        topic: TOPIC,
        group: RaftGroupId(1),
        queues: queues.to_vec(),
        max,
        invisible_ms: 3_000,
        fifo,
        auto_renew: false,
        client: 1,
        attempt: 0,
        filter: Filter::All,
        max_attempts: 1_000,
        start: StartFrom::First,
        dead_letters: QueueKey { topic: TopicId(9), number: 0 },
        in_flight_max: None,
        interval_ns: 0,
        rules: TopicRules::default(),
        lite: None,
    }
}

pub fn settle(consumer: ConsumerGroupId, message: &LeasedMessage) -> Bytes {
    encode_acknowledge(&[Receipt {
        consumer,
        queue: message.queue,
        group: RaftGroupId(1),
        offset: message.offset,
        lease: message.lease,
        revision: message.revision,
    }])
}

/// One broker group.
pub struct Broker(pub Rig<MemoryTables>, MemoryTables);

impl Broker {
    pub fn new() -> Broker {
        let tables = MemoryTables::new();
        Broker(Rig::open(tables.clone()), tables)
    }

    pub fn one(&mut self, command: Bytes) -> Outcome {
        self.0.apply(&[command]).unwrap().outcomes.remove(0)
    }

    pub fn take(&mut self, receive: &Receive) -> Vec<LeasedMessage> {
        let would = self.0.machine.would_deliver(receive, self.0.now_ms);
        let outcome = self.one(encode_receive(receive));
        let Outcome::Received { messages, .. } = outcome else { panic!("{outcome:?}") };
        assert!(would || messages.is_empty(), "a long poll would have missed {messages:?}");
        messages
    }

    fn offsets(&mut self, receive: &Receive) -> Vec<(u32, u64)> {
        self.take(receive).iter().map(|message| (message.queue.number, message.offset.0)).collect()
    }

    pub fn send(&mut self, message: &Publish) -> Result<bool, Rejection> {
        match self.one(encode_publish(message)) {
            Outcome::Published(published) => Ok(published.duplicate),
            Outcome::Rejected(rejection) => Err(rejection),
            other => panic!("{other:?}"),
        }
    }

    /// Opens the machine again, and checks that it is unchanged.
    pub fn reopen(&mut self) {
        let digest = self.0.machine.digest().unwrap();
        assert_eq!(self.0.reopen(self.1.clone()), 0);
        assert_eq!(self.0.machine.digest().unwrap(), digest);
    }
}

#[test]
fn from_a_fence_on_only_what_was_sent_under_it_is_accepted() {
    let mut broker = Broker::new();
    assert_eq!(broker.send(&publish(0, 1, 5, 0)), Ok(false));
    assert_eq!(broker.send(&publish(0, 2, 5, 1)), Err(Rejection::Respread), "not started here");
    let fence = encode_fence_queues(TOPIC, 2, 1, 4);
    for _ in 0..2 {
        assert_eq!(broker.one(fence.clone()), Outcome::Done);
        broker.reopen();
    }
    assert_eq!(broker.one(encode_fence_queues(TOPIC, 1, 1, 2)), Outcome::Done, "an older one has no effect");
    assert_eq!(broker.0.machine.spread_generation(TOPIC), 2);
    assert_eq!(broker.send(&publish(0, 1, 5, 0)), Ok(true), "a stored message is a duplicate");
    for generation in [0, 1, 3] {
        assert_eq!(broker.send(&publish(0, 2, 5, generation)), Err(Rejection::Respread));
    }
    assert_eq!(broker.send(&publish(3, 2, 5, 2)), Ok(false));
    assert_eq!(broker.send(&publish(3, 3, 0, 0)), Ok(false), "without a message group it is accepted");
    let mut lite = publish(0, 4, 5, 0);
    lite.options.lite_hash = Some(5);
    assert_eq!(broker.send(&lite), Ok(false), "a lite topic has no mapping");
    let known = broker.0.machine.known(TOPIC, 2, None, 0).expect("it came a moment ago");
    assert_eq!((known.queue, known.place), (queue(3), MessageLocation::Queued(QueueOffset(0))));
    assert_eq!(broker.0.machine.known(TOPIC, 9, None, 0), None);
}

#[test]
fn no_other_broker_group_is_told_of_a_key_after_a_step_back_or_a_trim() {
    for (back_ms, command) in [(8_000_000, encode_set_back()), (0, encode_trim(queue(0), 1))] {
        let mut broker = Broker::new();
        broker.0.now_ms += 9_000_000;
        let mut keyed = publish(0, 1, 5, 0);
        keyed.options.business_key = Some(BusinessKey::within(2, DEDUP_WINDOW_MS));
        assert_eq!(broker.send(&keyed), Ok(false));
        // The same id without a key, and another id with the key.
        let repeats = [publish(0, 1, 5, 1), Publish { dedup: 3, ..keyed }];
        let keys: Vec<_> = repeats.iter().flat_map(Publish::lookup_keys).collect();
        let held = repeats.iter().filter_map(Publish::held_key).collect();
        let found = |broker: &Broker| -> Vec<bool> {
            broker.0.machine.known_messages(TOPIC, &keys, &held, 0).iter().map(Option::is_some).collect()
        };
        assert_eq!(found(&broker), [true, false, true, false, false, true]);
        broker.0.now_ms -= back_ms;
        broker.one(command);
        assert_eq!(found(&broker), [true, false, true, false, false, false], "{back_ms} ms back");
    }
}

#[test]
fn another_broker_group_is_told_of_a_key_by_the_time_of_the_answer() {
    let mut broker = Broker::new();
    let mut keyed = publish(0, 1, 5, 0);
    keyed.options.business_key = Some(BusinessKey::within(2, DEDUP_WINDOW_MS));
    assert_eq!(broker.send(&keyed), Ok(false));
    let sent_ms = broker.0.now_ms;
    let is_known = |life_ms, expired_ms, age_ms| {
        let held =
            [(2, machine::request::KeyTimes { window_ms: DEDUP_WINDOW_MS, life_ms, expired_ms })].into();
        broker.0.machine.known_messages(TOPIC, &[(2, None)], &held, sent_ms + age_ms)[0].is_some()
    };
    // No entry advances the log time here.
    assert_eq!([99, 100].map(|age_ms| is_known(100, 0, age_ms)), [true, false]);
    // However long the question has waited for a leader.
    assert_eq!([sent_ms - 1, sent_ms].map(|expired_ms| is_known(0, expired_ms, 60_000)), [true, false]);
}

#[test]
fn open_transactions_with_a_message_group_delay_a_fence() {
    let mut broker = Broker::new();
    let mut half = publish(0, 1, 5, 0);
    half.options.check_after_ms = Some(1000);
    let Outcome::Published(begun) = broker.one(encode_publish(&half)) else { panic!("it is refused") };
    let MessageLocation::Waiting(number) = begun.place else { panic!("{begun:?}") };
    let fence = encode_fence_queues(TOPIC, 1, 1, 4);
    assert!(matches!(broker.one(fence.clone()), Outcome::Rejected(Rejection::Full(_))));
    assert_eq!(broker.send(&publish(0, 2, 5, 0)), Ok(false), "the spread has not started");
    // A cancelled spread keeps the old mapping, under its own generation.
    assert_eq!(broker.one(encode_fence_queues(TOPIC, 1, 1, 1)), Outcome::Done);
    assert_eq!(broker.send(&publish(0, 3, 5, 1)), Ok(false));
    let fence = encode_fence_queues(TOPIC, 2, 1, 4);
    assert!(matches!(broker.one(fence.clone()), Outcome::Rejected(Rejection::Full(_))));
    let transaction = Transaction { group: RaftGroupId(1), topic: TOPIC, number, id: 1 };
    broker.one(encode_end_transaction(&transaction, Resolution::Commit));
    assert_eq!(broker.one(fence), Outcome::Done);
}

#[test]
fn a_fifo_consumer_group_gets_nothing_from_behind_a_fence_before_it_is_cleared() {
    let mut broker = Broker::new();
    for id in 1..=2 {
        broker.send(&publish(0, id, 5, 0)).unwrap();
    }
    broker.one(encode_fence_queues(TOPIC, 1, 1, 2));
    for (number, id) in [(0, 3), (1, 4)] {
        broker.send(&publish(number, id, 5 + u64::from(number), 1)).unwrap();
    }
    let others = receive(ConsumerGroupId(4), false, &[0, 1], 32);
    assert_eq!(broker.offsets(&others).len(), 4, "without FIFO it does not wait");
    let all = receive(FIFO, true, &[0, 1], 32);
    let unsettled = |broker: &Broker| broker.0.machine.unacked_before(TOPIC, 1, FIFO).unwrap();
    let waits =
        |broker: &Broker| broker.0.machine.waits_for_clearance(TOPIC, FIFO, [0, 1].map(queue).into_iter());
    assert_eq!((unsettled(&broker).messages, unsettled(&broker).begun), (2, false));
    for left in [1, 0] {
        let leased = broker.take(&receive(FIFO, true, &[0, 1], 1));
        assert_eq!(
            leased.iter().map(|it| it.queue.number).collect::<Vec<_>>(),
            [0],
            "one old message at a time"
        );
        broker.one(settle(FIFO, &leased[0]));
        assert_eq!(unsettled(&broker).messages, left);
    }
    assert!(broker.offsets(&all).is_empty());
    assert!(!broker.0.machine.would_deliver(&all, broker.0.now_ms), "the long poll waits");
    assert_eq!(waits(&broker), Some(1));
    let now_ms = broker.0.now_ms;
    assert!(matches!(broker.one(encode_clear_spread(TOPIC, FIFO, 2, now_ms)), Outcome::Rejected(_)));
    for _ in 0..2 {
        assert_eq!(broker.one(encode_clear_spread(TOPIC, FIFO, 1, now_ms)), Outcome::Done);
        broker.reopen();
    }
    assert_eq!(waits(&broker), None);
    assert_eq!(broker.offsets(&all), [(0, 2), (1, 0)]);
}

#[test]
fn who_is_moved_is_cleared_anew() {
    let mut broker = Broker::new();
    broker.send(&publish(0, 1, 5, 0)).unwrap();
    broker.one(encode_fence_queues(TOPIC, 1, 1, 2));
    broker.send(&publish(1, 2, 5, 1)).unwrap();
    let all = receive(FIFO, true, &[0, 1], 32);
    let moves = [
        encode_set_offset(FIFO, queue(1), OffsetTarget::Start(StartFrom::First)),
        encode_clear_spread(TOPIC, FIFO, 0, 0),
        encode_delete_subscription(FIFO, TOPIC),
    ];
    broker.one(encode_clear_spread(TOPIC, FIFO, 1, broker.0.now_ms));
    for moved in moves {
        broker.one(moved);
        broker.one(encode_set_offset(FIFO, queue(0), OffsetTarget::Start(StartFrom::First)));
        broker.one(encode_set_offset(FIFO, queue(1), OffsetTarget::Start(StartFrom::First)));
        let leased = broker.take(&all);
        assert_eq!(leased.len(), 1, "the old message is first: {leased:?}");
        broker.one(settle(FIFO, &leased[0]));
        let asked_ms = broker.0.now_ms;
        broker.0.now_ms += CLEARED_AFTER_OFFSET_SET_MS;
        let early = broker.one(encode_clear_spread(TOPIC, FIFO, 1, asked_ms));
        assert!(matches!(early, Outcome::Rejected(_)), "its offset may not be set everywhere: {early:?}");
        assert!(broker.offsets(&all).is_empty());
        assert_eq!(broker.one(encode_clear_spread(TOPIC, FIFO, 1, broker.0.now_ms)), Outcome::Done);
        assert_eq!(broker.offsets(&all), [(1, 0)]);
        broker.reopen();
    }
}

#[test]
fn what_retention_took_need_not_be_settled_and_what_is_gone_leaves_no_rows() {
    let mut broker = Broker::new();
    for id in 1..=3 {
        broker.send(&publish(0, id, 5, 0)).unwrap();
    }
    broker.one(encode_fence_queues(TOPIC, 1, 1, 2));
    let messages =
        |broker: &Broker, consumer| broker.0.machine.unacked_before(TOPIC, 1, consumer).unwrap().messages;
    let leased = broker.take(&receive(FIFO, true, &[0], 1));
    broker.one(encode_trim(queue(0), 2));
    assert_eq!(messages(&broker, FIFO), 3, "it must acknowledge its lease");
    assert_eq!(messages(&broker, ConsumerGroupId(8)), 1, "without a cursor, only the rest counts");
    broker.one(settle(FIFO, &leased[0]));
    assert_eq!(messages(&broker, FIFO), 1);
    broker.one(encode_clear_spread(TOPIC, FIFO, 1, broker.0.now_ms));
    broker.one(encode_delete_consumer(FIFO));
    broker.one(encode_delete_topic(TOPIC));
    broker.reopen();
    assert_eq!(broker.0.machine.spread_generation(TOPIC), 0);
    assert!(matches!(broker.one(encode_fence_queues(TOPIC, 2, 1, 2)), Outcome::Rejected(_)));
}

#[test]
fn a_repeated_attempt_waits_behind_a_returned_message() {
    let mut broker = Broker::new();
    for id in 1..=3 {
        broker.send(&publish(0, id, 7, 0)).unwrap();
    }
    let again = Receive { attempt: 5, ..receive(FIFO, true, &[0], 3) };
    let leased = broker.take(&again);
    assert_eq!((leased.len(), broker.take(&again).len()), (3, 3));
    let LeasedMessage { queue, offset, lease, revision, .. } = leased[0];
    let receipt = Receipt { consumer: FIFO, queue, group: RaftGroupId(1), offset, lease, revision };
    broker.one(encode_postpone(&receipt, 60_000));
    assert!(broker.take(&again).is_empty());
    assert!(!broker.0.machine.would_deliver(&again, broker.0.now_ms), "the long poll waits");
}

#[test]
fn a_late_attempt_that_was_routed_among_fewer_queues_is_refused_until_the_fence_ends() {
    let mut broker = Broker::new();
    assert_eq!(broker.send(&publish(0, 1, 0, 0)), Ok(false));
    let until_ms = broker.0.now_ms + 60_000;
    // The second command is late.
    for queues in [3, 2] {
        assert_eq!(broker.one(encode_fence_growth(TOPIC, queues, until_ms)), Outcome::Done);
        broker.reopen();
    }
    assert_eq!(broker.send(&publish(0, 1, 0, 0)), Ok(true), "a stored message is a repeat");
    for queues in [0, 2] {
        let late = publish(0, 2, 0, queues);
        for command in [encode_publish(&late), encode_short_publish_in(&mut BytesMut::new(), &late)] {
            assert_eq!(broker.one(command), Outcome::Rejected(Rejection::Respread), "{queues} queues");
        }
    }
    assert_eq!(broker.send(&publish(0, 2, 0, 3)), Ok(false));
    assert_eq!(broker.send(&publish(0, 3, 5, 0)), Ok(false), "a message group keeps its queue");
    broker.0.now_ms = until_ms + 1;
    assert_eq!(broker.send(&publish(0, 4, 0, 0)), Ok(false));
    broker.one(encode_delete_topic(TOPIC));
    broker.reopen();
    assert_eq!(broker.0.machine.fenced_queues(TOPIC), 0);
}

#[test]
fn a_gap_before_a_fence_does_not_stop_a_consumer_group() {
    let mut broker = Broker::new();
    let next = receive(FIFO, true, &[0], 1);
    assert_eq!(broker.send(&publish(0, 1, 5, 0)), Ok(false));
    let gap = MirrorAppend { expected: 1, end: 3, messages: Vec::new() };
    assert_eq!(broker.one(encode_mirror_append(queue(0), &gap)), Outcome::Mirrored { end: 3 });
    broker.one(encode_seal_mirrored(TOPIC));
    assert_eq!(broker.one(encode_fence_queues(TOPIC, 1, 1, 2)), Outcome::Done);
    assert_eq!(broker.send(&publish(0, 2, 5, 1)), Ok(false));
    let unacked = |broker: &Broker| broker.0.machine.unacked_before(TOPIC, 1, FIFO).unwrap().messages;
    assert_eq!(unacked(&broker), 1);
    let first = broker.take(&next).remove(0);
    assert_ne!(unacked(&broker), 0);
    broker.one(settle(FIFO, &first));
    for _ in 0..2 {
        assert_eq!(unacked(&broker), 0);
        assert_eq!(broker.0.machine.waits_for_clearance(TOPIC, FIFO, [queue(0)].into_iter()), Some(1));
        assert!(!broker.0.machine.is_before_fence(&next));
        broker.reopen();
    }
    assert_eq!(broker.one(encode_clear_spread(TOPIC, FIFO, 1, 0)), Outcome::Done);
    assert_eq!(broker.offsets(&next), [(0, 3)]);
}

#[test]
fn a_poll_crosses_a_final_gap_once_and_so_empties_the_backlog() {
    let mut broker = Broker::new();
    let next = receive(FIFO, true, &[0], 1);
    assert_eq!(broker.send(&publish(0, 1, 5, 0)), Ok(false));
    let first = broker.take(&next).remove(0);
    broker.one(settle(FIFO, &first));
    let gap = MirrorAppend { expected: 1, end: 16, messages: Vec::new() };
    assert_eq!(broker.one(encode_mirror_append(queue(0), &gap)), Outcome::Mirrored { end: 16 });
    broker.one(encode_seal_mirrored(TOPIC));
    assert!(broker.0.machine.would_deliver(&next, broker.0.now_ms));
    assert!(broker.take(&next).is_empty());
    assert_eq!(broker.0.machine.backlog(TOPIC).messages, 0);
    assert!(!broker.0.machine.would_deliver(&next, broker.0.now_ms), "the long poll waits");
}

#[test]
fn a_poll_waits_before_a_gap_whose_block_continues_behind_a_fence() {
    let mut broker = Broker::new();
    let next = receive(FIFO, true, &[0], 1);
    assert_eq!(broker.send(&publish(0, 1, 5, 0)), Ok(false));
    let first = broker.take(&next).remove(0);
    broker.one(settle(FIFO, &first));
    let gap = MirrorAppend { expected: 1, end: 3, messages: Vec::new() };
    let frame = [
        encode_mirror_append(queue(0), &gap),
        encode_seal_mirrored(TOPIC),
        encode_fence_queues(TOPIC, 1, 1, 2),
        encode_publish(&publish(0, 2, 5, 1)),
    ];
    broker.0.apply(&frame).unwrap();
    assert!(broker.take(&next).is_empty());
    assert!(!broker.0.machine.would_deliver(&next, broker.0.now_ms), "the long poll waits");
    assert_eq!(broker.one(encode_clear_spread(TOPIC, FIFO, 1, 0)), Outcome::Done);
    assert_eq!(broker.offsets(&next), [(0, 3)]);
}
