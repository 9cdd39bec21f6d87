//! How a read divides its limits between queues.

use machine::QueueView;
use machine::command::encode_publish;
use machine::limits::{READ_SHARES_MAX, READ_UNCUT_MESSAGES};
use machine::query::Read;
use machine::request::Filter;

use crate::spread::{Broker, TOPIC, publish};

/// Stores a message in each of these queues, in this order.
fn store(broker: &mut Broker, queues: impl Iterator<Item = u32>) {
    let commands: Vec<_> = queues.map(|number| encode_publish(&publish(number, 0, 0, 0))).collect();
    broker.0.apply(&commands).unwrap();
}

/// Reads once, and returns the next offsets. No message may be skipped.
fn read(broker: &Broker, offsets: &[u64], max: usize) -> Vec<u64> {
    let from = (0..).zip(offsets.iter().copied()).collect();
    let read = Read { topic: TOPIC, from, max, max_bytes: 1 << 20, filter: Filter::All };
    let mut next = offsets.to_vec();
    for (number, found) in QueueView::read_all(&broker.0.machine.views(&read), &read).unwrap().unwrap() {
        assert!(found.places.iter().map(|place| place.offset).eq(offsets[number as usize]..found.next));
        next[number as usize] = found.next;
    }
    next
}

#[test]
fn a_queue_that_is_ahead_in_the_log_gets_less_until_the_others_have_reached_it() {
    let mut broker = Broker::new();
    store(&mut broker, (0..4_000).map(|number| number % 2));
    let mut offsets = vec![0, 300];
    for expected in [[200, 400], [400, 500], [600, 600], [800, 799]] {
        offsets = read(&broker, &offsets, 400);
        assert_eq!(offsets, expected);
    }
    assert_eq!(read(&broker, &[0, 300], 2 * READ_UNCUT_MESSAGES), [64, 364], "a small read");
}

#[test]
fn a_queue_at_its_end_holds_back_no_other_queue() {
    let mut broker = Broker::new();
    store(&mut broker, (0..1_000).map(|number| u32::from(number >= 10)));
    assert_eq!(read(&broker, &[0, 0], 400), [10, 390]);
}

#[test]
fn very_many_queues_take_turns() {
    let queues = 2 * READ_SHARES_MAX;
    let mut broker = Broker::new();
    store(&mut broker, (0..queues as u32).cycle().take(10 * queues));
    let offsets = read(&broker, &vec![0; queues], 4 * READ_SHARES_MAX);
    assert_eq!(offsets, [[4; READ_SHARES_MAX], [0; READ_SHARES_MAX]].concat());
}
