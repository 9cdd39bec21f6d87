//! The queries by which a leader decides what to propose: for polls, filters, retention and dead letters.

use machine::ExpiredScan;
use machine::catalog::StartFrom;
use machine::command::{
    ResentCopy, encode_fence_queues, encode_mirror_start, encode_note_resent, encode_publish, encode_resend,
    encode_subscribe, encode_trim,
};
use machine::names::{ConsumerGroupId, QueueKey, QueueOffset, TopicId};
use machine::outcome::Outcome;
use machine::request::{Publish, Receive, ResendResult};

use crate::rig::EPOCH_MS;
use crate::spread::{Broker, FIFO, TOPIC, publish, queue, receive, settle};

const CONSUMER: ConsumerGroupId = ConsumerGroupId(1);

/// Stores `count` messages in one frame. Then a second passes.
fn store(broker: &mut Broker, queue: QueueKey, count: usize) {
    let message = encode_publish(&Publish { queue, ..publish(0, 0, 0, 0) });
    broker.0.apply(&vec![message; count]).unwrap();
    broker.0.now_ms += 1000;
}

#[test]
fn a_time_gives_the_first_offset_that_is_not_older() {
    let mut broker = Broker::new();
    for count in [2, 3, 1] {
        store(&mut broker, queue(0), count);
    }
    let offsets = |broker: &Broker| {
        let view = broker.0.machine.view(queue(0), 0);
        [0, 1, 1000, 1001, 2000, 2001].map(|ms| view.first_stored_at(EPOCH_MS + ms).unwrap().unwrap())
    };
    assert_eq!(offsets(&broker), [0, 2, 2, 5, 5, 6]);
    broker.one(encode_trim(queue(0), 3));
    broker.reopen();
    assert_eq!(offsets(&broker), [3, 3, 3, 5, 5, 6]);
}

#[test]
fn a_filter_gets_the_entries_of_one_block_and_where_to_continue() {
    let mut broker = Broker::new();
    for count in [4, 2] {
        store(&mut broker, queue(0), count);
    }
    broker.one(encode_trim(queue(0), 1));
    for _ in ["from memory", "from the tables"] {
        let entries = |from, max| {
            let found = broker.0.machine.entries(queue(0), from, max).unwrap()?;
            Some((Vec::from_iter(found.entries.iter().map(|(offset, _)| *offset)), found.next))
        };
        assert_eq!(entries(1, 2), Some((vec![1, 2], 3)));
        assert_eq!(entries(3, 9), Some((vec![3], 4)));
        assert_eq!(entries(4, 9), Some((vec![4, 5], 6)));
        assert_eq!([entries(0, 9), entries(6, 9)], [None, None]);
        broker.reopen();
    }
}

#[test]
fn retention_finds_the_queues_with_expired_messages_from_the_oldest_on() {
    let mut broker = Broker::new();
    let other = QueueKey { topic: TopicId(2), number: 0 };
    for (queue, count) in [(queue(1), 2), (other, 1), (queue(0), 1), (queue(1), 1), (queue(2), 1)] {
        store(&mut broker, queue, count);
    }
    assert_eq!(broker.0.machine.topics(), [TOPIC, other.topic]);
    let mut expired = |after, looks| broker.0.machine.expired(TOPIC, EPOCH_MS + 3000, after, looks).unwrap();
    let first = expired(None, 1);
    assert_eq!(first.queues, [(queue(1), 2)]);
    assert_eq!(expired(first.next, 9), ExpiredScan { queues: vec![(queue(0), 1)], next: None });
}

#[test]
fn unread_messages_are_counted_only_for_a_receive_that_can_get_no_others() {
    let mut broker = Broker::new();
    store(&mut broker, queue(0), 3);
    let first = Receive { attempt: 1, ..receive(CONSUMER, false, &[0], 1) };
    let second = Receive { attempt: 2, ..first.clone() };
    let until_ms = broker.take(&first)[0].until_ms;
    let machine = &broker.0.machine;
    assert_eq!(machine.only_unread(&second, until_ms - 1), Some(vec![(queue(0), 2)]));
    assert_eq!(machine.only_unread(&first, until_ms - 1), None, "a repetition gets its batch again");
    assert_eq!(machine.only_unread(&second, until_ms), None, "a redelivery comes first");
}

#[test]
fn the_search_for_failed_last_attempts_continues_with_the_next_cursor() {
    let mut broker = Broker::new();
    (0..3).for_each(|number| store(&mut broker, queue(number), 1));
    let until_ms = broker.take(&receive(CONSUMER, false, &[0, 1, 2], 3))[0].until_ms;
    let search = |after, scan| {
        let (found, next) = broker.0.machine.exhausted(
            after,
            scan,
            |_| Some(machine::AttemptLimit { max: 1, isolates: false }),
            until_ms,
        );
        (Vec::from_iter(found.iter().map(|lease| lease.queue.number)), next)
    };
    let (found, next) = search(None, 1);
    assert_eq!(found, [0]);
    assert_eq!(search(next, 9), (vec![1, 2], None));
}

#[test]
fn a_subscription_is_listed_once_for_all_queues_of_its_topic() {
    let mut broker = Broker::new();
    let other = QueueKey { topic: TopicId(2), number: 0 };
    broker.take(&receive(CONSUMER, false, &[0, 1], 1));
    broker.take(&receive(FIFO, true, &[1], 1));
    broker.one(encode_subscribe(CONSUMER, other, StartFrom::First, 0, true));
    let machine = &broker.0.machine;
    let first = machine.subscriptions((ConsumerGroupId(0), TopicId(0)), 2);
    assert_eq!(first, [(CONSUMER, TOPIC), (CONSUMER, other.topic)]);
    assert_eq!(machine.subscriptions(first[1], 2), [(FIFO, TOPIC)]);
    let subscribes = |topics: &[u32]| {
        let topics = topics.iter().copied().map(TopicId).collect();
        [CONSUMER, FIFO].map(|consumer| machine.subscribes(consumer, Some(&topics)))
    };
    assert_eq!(
        [&[TOPIC.0][..], &[2, 3], &[3], &[]].map(subscribes),
        [[true; 2], [true, false], [false; 2], [false; 2]]
    );
    assert_eq!([FIFO, ConsumerGroupId(99)].map(|consumer| machine.subscribes(consumer, None)), [true, false]);
    let pulled = [other, queue(0), queue(2)].map(|queue| machine.is_pulled(CONSUMER, queue));
    assert_eq!(pulled, [Some(true), Some(false), None]);
}

#[test]
fn a_consumer_group_waits_for_its_clearance_only_if_messages_follow_the_fence() {
    let mut broker = Broker::new();
    broker.send(&publish(0, 1, 5, 0)).unwrap();
    broker.one(encode_fence_queues(TOPIC, 1, 1, 2));
    let leased = broker.take(&receive(FIFO, true, &[0], 1));
    broker.one(settle(FIFO, &leased[0]));
    let waits = |broker: &Broker| broker.0.machine.waits_for_clearance(TOPIC, FIFO, [queue(0)].into_iter());
    assert_eq!(waits(&broker), None);
    broker.send(&publish(0, 2, 5, 1)).unwrap();
    assert_eq!(waits(&broker), Some(1));
}

#[test]
fn a_message_is_before_the_start_only_below_the_offset_that_the_source_named() {
    let mut broker = Broker::new();
    store(&mut broker, queue(0), 3);
    let are_before = |broker: &Broker| {
        [0, 1, 2].map(|offset| broker.0.machine.delivery(CONSUMER, queue(0), offset, 0, 0).is_before_start)
    };
    assert_eq!(are_before(&broker), [None; 3]);
    broker.one(encode_mirror_start(CONSUMER, queue(0), 1, None));
    assert_eq!(are_before(&broker), [true, false, false].map(Some));
}

#[test]
fn a_copy_among_the_dead_letters_is_sent_again_only_once() {
    let mut broker = Broker::new();
    let letters = QueueKey { topic: TopicId(9), number: 0 };
    store(&mut broker, letters, 1);
    for offset in [7, 8] {
        let copy = ResentCopy { letter: (letters, 0), to: (queue(1), offset), attempts: 3 };
        assert_eq!(broker.one(encode_note_resent(&copy)), Outcome::Done);
        broker.reopen();
    }
    let already = ResendResult::Already { queue: queue(1), offset: QueueOffset(7) };
    assert_eq!(broker.one(encode_resend(letters, &[0])), Outcome::Resent(vec![already]));
    assert_eq!(broker.0.machine.dead_letters(letters, 0, 9).unwrap()[0].0.attempts, 3);
}
