//! After a damaged frame, a salvage refuses no message for a state that the lost commands may have changed.

use std::ops::Range;

use bytes::Bytes;
use machine::command::{
    MirrorAppend, MirroredMessage, TakeOver, encode_end_transaction, encode_fence_queues,
    encode_mirror_append, encode_publish, encode_take_over,
};
use machine::handover::Lane;
use machine::names::RaftGroupId;
use machine::outcome::Outcome;
use machine::request::{MessageLocation, Rejection, Resolution, Transaction};
use store::tables::MemoryTables;

use crate::rig::Rig;
use crate::spread::{TOPIC, publish, queue};

fn after_damage() -> Rig<MemoryTables> {
    let mut rig = Rig::open(MemoryTables::new());
    rig.machine.accept_all();
    rig
}

fn apply(rig: &mut Rig<MemoryTables>, command: Bytes) -> Outcome {
    rig.apply(&[command]).unwrap().outcomes.remove(0)
}

/// Sends a message with a message group.
fn send(rig: &mut Rig<MemoryTables>, id: u128, generation: u32) -> Outcome {
    apply(rig, encode_publish(&publish(0, id, 7, generation)))
}

/// The messages of the source at these offsets.
fn of_source(offsets: Range<u64>) -> MirrorAppend {
    let message = |offset: u64| MirroredMessage {
        offset,
        dedup: u128::from(offset) + 100,
        business_key: 0,
        content: 1,
        other_content: 0,
        tag_hash: 0,
        order_hash: 0,
        key_hashes: Vec::new(),
        compacted: None,
        record: Bytes::from_static(b"record"),
    };
    MirrorAppend { expected: offsets.start, end: offsets.end, messages: offsets.map(message).collect() }
}

#[test]
fn a_lost_spread_refuses_nothing_and_an_intact_one_still_does() {
    let mut rig = after_damage();
    assert!(matches!(send(&mut rig, 1, 1), Outcome::Published(_)));
    apply(&mut rig, encode_fence_queues(TOPIC, 2, 2, 4));
    assert_eq!(send(&mut rig, 2, 1), Outcome::Rejected(Rejection::Respread));
}

#[test]
fn a_spread_that_a_lost_transaction_may_have_stopped_refuses_nothing() {
    let mut rig = after_damage();
    rig.machine.skip_spreads();
    apply(&mut rig, encode_fence_queues(TOPIC, 1, 1, 2));
    assert!(matches!(send(&mut rig, 1, 0), Outcome::Published(_)));
    assert!(matches!(send(&mut rig, 2, 1), Outcome::Published(_)));
}

#[test]
fn a_copy_gets_each_message_after_a_lost_one_once_and_needs_no_seal() {
    let mut rig = after_damage();
    let copy = |rig: &mut Rig<MemoryTables>, offsets: Range<u64>| {
        apply(rig, encode_mirror_append(queue(0), &of_source(offsets)))
    };
    assert_eq!(copy(&mut rig, 1..3), Outcome::Mirrored { end: 3 });
    assert_eq!(copy(&mut rig, 1..4), Outcome::Mirrored { end: 4 }, "two of them are repeats");
    assert!(matches!(send(&mut rig, 1, 0), Outcome::Published(_)));
    assert_eq!(copy(&mut rig, 4..5), Outcome::Mirrored { end: 6 }, "the send has taken its offset");
}

#[test]
fn a_promotion_takes_over_each_message_after_a_lost_one_once() {
    let mut rig = after_damage();
    let (lane, append) = (Lane::own(queue(0)), of_source(1..3));
    let command = encode_take_over(&TakeOver { lane, append, dues: vec![None; 2], timer: (0, 0) });
    for _ in 0..2 {
        apply(&mut rig, command.clone());
        assert_eq!(rig.machine.bounds(queue(0)), (0, 2));
    }
}

#[test]
fn a_commit_finds_its_message_although_the_cluster_had_refused_the_first_try() {
    let mut rig = after_damage();
    let mut half = publish(0, 1, 0, 0);
    half.options.check_after_ms = Some(60_000);
    let Outcome::Published(first) = apply(&mut rig, encode_publish(&half)) else { panic!("not stored") };
    let MessageLocation::Waiting(number) = first.place else { panic!("it does not wait") };
    apply(&mut rig, encode_publish(&half));
    let of_second = number + rig.frames[1].0.position.0 - rig.frames[0].0.position.0;
    let transaction = Transaction { group: RaftGroupId(1), topic: TOPIC, number: of_second, id: 1 };
    apply(&mut rig, encode_end_transaction(&transaction, Resolution::Commit));
    assert_eq!(rig.machine.bounds(queue(0)), (0, 1));
}
