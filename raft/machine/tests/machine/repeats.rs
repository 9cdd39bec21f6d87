//! The deduplication windows at their limits.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use machine::command::{
    MirrorAppend, MirroredMessage, encode_mirror_append, encode_seal_mirrored, encode_short_publish_in,
};
use machine::limits::{DEDUP_IDS_MAX, DEDUP_WINDOW_MS};
use machine::names::{QueueOffset, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::{MessageLocation, Publish, PublishOptions};
use machine::{DedupWindows, StateMachine};
use store::tables::MemoryTables;

use crate::rig::Rig;
use crate::steps::queue;

/// 2021-01-01, the second 0 of official ids.
const BEGIN_MS: u64 = 1_609_459_200_000;
/// Not a multiple of a block of neighbouring ids.
const IN_A_FRAME: u64 = 50_001;
/// One frame more than the window has space for.
const FRAMES: u64 = DEDUP_IDS_MAX as u64 / IN_A_FRAME + 1;

fn official(counter: u64) -> u128 {
    0xaabb_ccdd_eeff_0001 << 64 | u128::from(counter)
}

/// Its seconds are far from the log time.
fn chosen(counter: u64) -> u128 {
    official(counter) | 1 << 63
}

fn publish(dedup: u128) -> Bytes {
    let options = PublishOptions { content: 7, ..PublishOptions::default() };
    let (queue, group, record) = (queue(0), RaftGroupId(1), Bytes::from_static(b"x"));
    encode_short_publish_in(
        &mut BytesMut::new(),
        &Publish { queue, group, dedup, tag_hash: 0, order_hash: 0, options, record },
    )
}

/// Returns the answer to a repeat; `None` if the message was stored.
fn send(rig: &mut Rig<MemoryTables>, id: u128) -> Option<MessageLocation> {
    match rig.apply(&[publish(id)]).unwrap().outcomes.remove(0) {
        Outcome::Published(published) => published.duplicate.then_some(published.place),
        other => panic!("{other:?}"),
    }
}

/// Stores `first`, then a frame each second until the window has overflowed, and restarts the machine. The counters are even.
fn flooded(first: u128, id: fn(u64) -> u128) -> Rig<MemoryTables> {
    let tables = MemoryTables::new();
    let mut rig = Rig::open(tables.clone());
    rig.now_ms = BEGIN_MS;
    assert_eq!(send(&mut rig, first), None);
    for frame in 0..FRAMES {
        let numbers: Range<u64> = frame * IN_A_FRAME..(frame + 1) * IN_A_FRAME;
        rig.now_ms += 1_000;
        rig.apply(&numbers.map(|number| publish(id(2 * number))).collect::<Vec<_>>()).unwrap();
    }
    let before = rig.machine.sizes().dedup;
    rig.machine.durability().flush().unwrap();
    assert_eq!((rig.reopen(tables), rig.machine.sizes().dedup), (0, before));
    rig
}

fn queued(offset: u64) -> Option<MessageLocation> {
    Some(MessageLocation::Queued(QueueOffset(offset)))
}

#[test]
fn ids_of_official_clients_are_known_for_ten_minutes_and_evict_no_others() {
    let mut rig = flooded(chosen(1), official);
    assert_eq!(
        rig.machine.sizes().dedup,
        DedupWindows { official_ms: DEDUP_WINDOW_MS, other_ms: DEDUP_WINDOW_MS }
    );
    assert_eq!(send(&mut rig, chosen(1)), queued(0));
    assert_eq!(send(&mut rig, official(2 * IN_A_FRAME)), queued(IN_A_FRAME + 1));
    assert_eq!(send(&mut rig, official(3)), None, "its neighbours are known, and it is not");
    rig.now_ms = BEGIN_MS + 1_000 + DEDUP_WINDOW_MS;
    for counter in [0, 2 * (IN_A_FRAME - 1)] {
        assert_eq!(send(&mut rig, official(counter)), Some(MessageLocation::FORGOTTEN));
    }
    rig.now_ms += 1;
    assert_eq!(send(&mut rig, official(0)), None);
}

#[test]
fn a_flood_of_other_ids_evicts_the_oldest_frame_and_shows_the_shorter_window() {
    let mut rig = flooded(official(1), chosen);
    let other_ms = (FRAMES - 2) * 1_000;
    assert_eq!(rig.machine.sizes().dedup, DedupWindows { official_ms: DEDUP_WINDOW_MS, other_ms });
    assert_eq!(send(&mut rig, official(1)), queued(0));
    assert_eq!(send(&mut rig, chosen(2 * IN_A_FRAME)), queued(IN_A_FRAME + 1));
    assert_eq!(send(&mut rig, chosen(2 * (IN_A_FRAME - 1))), None);
}

#[test]
fn after_a_promotion_only_the_content_of_a_copied_message_repeats_it() {
    let copied = |(offset, dedup, content)| MirroredMessage {
        offset,
        dedup,
        business_key: 0,
        content,
        other_content: if dedup == 4 { 7 } else { 0 },
        tag_hash: 0,
        order_hash: 0,
        key_hashes: Vec::new(),
        compacted: None,
        record: Bytes::from_static(b"x"),
    };
    let messages = [(0, 1, 7), (1, 1, 8), (2, 2, 8), (3, 2, 7), (4, 3, 8), (5, 4, 8)].map(copied).to_vec();
    let mut rig = Rig::open(MemoryTables::new());
    let append = encode_mirror_append(queue(0), &MirrorAppend { expected: 0, end: 6, messages });
    rig.apply(&[append, encode_seal_mirrored(queue(0).topic)]).unwrap();
    assert_eq!([1, 2, 3, 4].map(|id| send(&mut rig, id)), [queued(0), queued(3), None, queued(5)]);
}
