//! Copies of another cluster's topics: in a broker group, and in the catalog.

mod catalog;
mod handover;

use bytes::Bytes;
use machine::catalog::{StartFrom, TopicType};
use machine::command::{
    Commit, MirrorAppend, MirroredMessage, OffsetTarget, encode_acknowledge, encode_commit,
    encode_delete_topic, encode_mirror_append, encode_mirror_cursor, encode_publish, encode_receive,
    encode_resend, encode_seal_mirrored, encode_set_offset, encode_subscribe, encode_trim,
};
use machine::features::FeatureLevel;
use machine::mirrors::{MirrorSource, NewMirror, Original, SealedCopy};
use machine::names::{ClusterId, ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::query::CursorPlace;
use machine::request::{
    CompactedKey, Filter, MessageLocation, Publish, PublishOptions, Published, Receipt, Receive, Rejection,
    TopicRules,
};
use machine::settings::TopicSettings;
use machine::{MetaAction, MirrorAction, StateMachine};
use store::tables::MemoryTables;

use crate::metadata::Meta;
use crate::rig::Rig;

const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 0 };
const CONSUMER: ConsumerGroupId = ConsumerGroupId(3);

struct Target(Rig<MemoryTables>, MemoryTables);

impl Target {
    fn new() -> Target {
        let tables = MemoryTables::new();
        Target(Rig::open(tables.clone()), tables)
    }

    fn one(&mut self, command: Bytes) -> Outcome {
        self.0.apply(&[command]).unwrap().outcomes.remove(0)
    }

    /// Appends messages at these offsets. The record of a message is its offset.
    fn append(&mut self, expected: u64, offsets: &[u64], end: u64) -> Outcome {
        self.append_in(0, expected, offsets, end)
    }

    /// Appends messages of a message group.
    fn append_in(&mut self, order_hash: u64, expected: u64, offsets: &[u64], end: u64) -> Outcome {
        let messages = offsets.iter().map(|offset| MirroredMessage {
            offset: *offset,
            dedup: u128::from(*offset) + 1000,
            business_key: 0,
            content: 0,
            other_content: 0,
            tag_hash: 0,
            order_hash,
            key_hashes: vec![*offset + 1],
            compacted: None,
            record: Bytes::from(offset.to_string()),
        });
        let append = MirrorAppend { expected, end, messages: messages.collect() };
        self.one(encode_mirror_append(QUEUE, &append))
    }

    fn send(&mut self, dedup: u128) -> Outcome {
        self.one(encode_publish(&Publish {
            queue: QUEUE,
            group: RaftGroupId(1),
            dedup,
            tag_hash: 0,
            order_hash: 0,
            options: PublishOptions::default(),
            record: Bytes::from_static(b"sent here"),
        }))
    }

    /// The offsets and records from an offset on, after the machine was opened again.
    fn stored(&mut self, from: u64) -> Vec<(u64, Bytes)> {
        let digest = self.0.machine.digest().unwrap();
        self.0.reopen(self.1.clone());
        assert_eq!(self.0.machine.digest().unwrap(), digest);
        let found = self.0.machine.view(QUEUE, from).pull(from, 1000, &Filter::All).unwrap().unwrap();
        found.places.iter().map(|at| (at.offset, self.0.bytes_at(at.position, at.length))).collect()
    }

    fn receive(&mut self) -> Vec<LeasedMessage> {
        self.receive_from(StartFrom::First)
    }

    /// Receives as a consumer group that starts there, if it has no place yet.
    fn receive_from(&mut self, start: StartFrom) -> Vec<LeasedMessage> {
        self.receive_as(start, false)
    }

    fn receive_as(&mut self, start: StartFrom, fifo: bool) -> Vec<LeasedMessage> {
        let receive = Receive {
            consumer: CONSUMER,
            topic: QUEUE.topic,
            group: RaftGroupId(1),
            queues: vec![QUEUE.number],
            max: 32,
            invisible_ms: 30_000,
            fifo,
            auto_renew: false,
            client: 7,
            attempt: 1 + self.0.frames.len() as u64,
            filter: Filter::All,
            max_attempts: 16,
            start,
            dead_letters: QueueKey { topic: TopicId(99), number: 0 },
            in_flight_max: None,
            interval_ns: 0,
            rules: TopicRules::default(),
            lite: None,
        };
        match self.one(encode_receive(&receive)) {
            Outcome::Received { messages, .. } => messages,
            other => panic!("{other:?}"),
        }
    }
}

fn plain(offsets: &[u64]) -> Vec<(u64, Bytes)> {
    offsets.iter().map(|offset| (*offset, Bytes::from(offset.to_string()))).collect()
}

fn offsets(messages: &[LeasedMessage]) -> Vec<u64> {
    messages.iter().map(|message| message.offset.0).collect()
}

fn place(next: u64, unacked: &[u64]) -> Bytes {
    let place = CursorPlace {
        consumer: CONSUMER,
        queue: QUEUE,
        next,
        unacked: unacked.to_vec(),
        retried: Vec::new(),
    };
    encode_mirror_cursor(&place, false, FeatureLevel::NEWEST)
}

#[test]
fn a_copy_has_each_message_once_at_the_offset_of_the_original() {
    let mut target = Target::new();
    assert_eq!(
        target.append(0, &[40, 41], 42),
        Outcome::Mirrored { end: 42 },
        "it starts where the source does"
    );
    assert_eq!(target.0.machine.bounds(QUEUE), (40, 42));
    for repeated in [target.append(0, &[40, 41], 42), target.append(41, &[41, 42], 43)] {
        assert_eq!(repeated, Outcome::Mirrored { end: 42 }, "an earlier leader brought it once more");
    }
    assert_eq!(target.append(44, &[44], 45), Outcome::Mirrored { end: 42 }, "messages before it are missing");
    assert_eq!(target.append(42, &[42, 45], 48), Outcome::Mirrored { end: 48 }, "with offsets left out");
    assert_eq!(target.append(48, &[], 50), Outcome::Mirrored { end: 50 });
    assert_eq!(target.append(50, &[50], 51), Outcome::Mirrored { end: 51 });
    assert_eq!(target.stored(0), plain(&[40, 41, 42, 45, 50]));
    let found = target.receive();
    assert_eq!(offsets(&found), [40, 41, 42, 45, 50]);
    assert_eq!(target.0.record(&found[3]), "45");
    // Retention takes the whole copy, and the next message still gets its offset.
    target.one(encode_trim(QUEUE, 51));
    assert_eq!(target.append(51, &[60], 61), Outcome::Mirrored { end: 61 });
    assert_eq!((target.stored(0), target.0.machine.bounds(QUEUE)), (plain(&[60]), (60, 61)));
}

#[test]
fn a_compacted_copy_knows_the_newest_value_of_each_key() {
    let mut target = Target::new();
    let messages = [(3, false), (5, true)].map(|(offset, deletes)| MirroredMessage {
        offset,
        dedup: 0,
        business_key: 0,
        content: 0,
        other_content: 0,
        tag_hash: 0,
        order_hash: 0,
        key_hashes: Vec::new(),
        compacted: Some(CompactedKey { hash: 7, deletes }),
        record: Bytes::from_static(b"value"),
    });
    let append = MirrorAppend { expected: 0, end: 6, messages: messages.to_vec() };
    target.one(encode_mirror_append(QUEUE, &append));
    let newest = target.0.machine.newest_of_key(QUEUE, 7).unwrap().unwrap();
    assert_eq!((newest.place.number, newest.deletes), (5, true));
}

#[test]
fn a_copy_takes_sends_after_its_seal_and_nothing_from_the_mirror() {
    let mut target = Target::new();
    target.append(0, &[0, 1], 2);
    let refused = target.send(7);
    assert!(matches!(refused, Outcome::Rejected(Rejection::Invalid(_))));
    assert!(
        refusal(refused).contains("is a copy of another cluster's"),
        "workers know it only by these words"
    );
    assert!(!target.0.machine.is_sealed(QUEUE.topic));
    assert_eq!(target.one(encode_seal_mirrored(QUEUE.topic)), Outcome::Done);
    for _ in 0..2 {
        assert!(target.0.machine.is_sealed(QUEUE.topic));
        let late = target.append(2, &[2], 3);
        assert!(matches!(late, Outcome::Rejected(Rejection::Invalid(_))), "a frozen puller: {late:?}");
        assert_eq!(target.stored(0), plain(&[0, 1]));
    }
    let sent = |offset, duplicate| {
        let place = MessageLocation::Queued(QueueOffset(offset));
        Outcome::Published(Published { queue: QUEUE, place, duplicate })
    };
    assert_eq!(target.send(7), sent(2, false));
    assert_eq!(target.send(1001), sent(1, true), "the producer repeats a send that the source has answered");
    // A broker group without a message of the copy is sealed, too.
    let other = QueueKey { topic: TopicId(2), number: 0 };
    target.one(encode_seal_mirrored(other.topic));
    let append = MirrorAppend { expected: 0, end: 1, messages: Vec::new() };
    assert!(matches!(target.one(encode_mirror_append(other, &append)), Outcome::Rejected(_)));
    target.one(encode_delete_topic(other.topic));
    target.stored(0);
}

#[test]
fn a_cursor_follows_the_source_until_the_consumer_group_receives_here() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2, 3, 4, 5], 6);
    let at = |target: &Target| {
        let place = target.0.machine.cursor_place(CONSUMER, QUEUE, 9).unwrap();
        (place.next, place.unacked)
    };
    assert_eq!(target.one(place(4, &[1, 3])), Outcome::Done);
    assert_eq!(at(&target), (4, vec![1, 3]));
    target.one(place(2, &[]));
    assert_eq!(at(&target), (2, vec![]), "its offset was set at the source");
    target.one(place(9, &[3, 5, 7]));
    assert_eq!(at(&target), (6, vec![3, 5]), "it never moves beyond the copied messages");
    target.append(6, &[6, 7, 8], 9);
    target.one(place(9, &[5, 7]));
    assert_eq!(at(&target), (9, vec![5, 7]));
    assert_eq!(
        target.0.machine.cursor_place(CONSUMER, QUEUE, 1).map(|it| (it.next, it.unacked)),
        Some((7, vec![5]))
    );
    target.stored(0);
    // After a switch, the consumer group gets what it had not acknowledged there.
    let received = target.receive();
    assert_eq!(offsets(&received), [5, 7]);
    target.append(9, &[9], 10);
    target.one(place(10, &[]));
    assert_eq!(at(&target), (9, vec![5, 7]), "it has a place of its own now");
    let receipts: Vec<Receipt> = received.iter().map(|it| it.receipt(CONSUMER, RaftGroupId(1))).collect();
    target.one(encode_acknowledge(&receipts));
    assert_eq!(offsets(&target.receive()), [9]);
    target.one(encode_seal_mirrored(QUEUE.topic));
    target.one(encode_set_offset(CONSUMER, QUEUE, OffsetTarget::Offset(1)));
    target.one(place(10, &[]));
    assert_eq!(at(&target).0, 1, "a promoted topic does not follow the source");
}

#[test]
fn r4_a_message_group_of_a_copy_is_delivered_alike_after_a_restart() {
    let [steady, reopened] = [false, true].map(|is_reopened| {
        let mut target = Target::new();
        target.append_in(7, 0, &[0, 1, 2, 3], 4);
        // Between two copies of the cursor, the offset was set back at the source, and the messages were received again.
        for unacked in [vec![2], vec![0, 1, 2]] {
            let place =
                CursorPlace { consumer: CONSUMER, queue: QUEUE, next: 3, unacked, retried: Vec::new() };
            target.one(encode_mirror_cursor(&place, true, FeatureLevel::NEWEST));
        }
        target.one(encode_seal_mirrored(QUEUE.topic));
        if is_reopened {
            target.0.reopen(target.1.clone());
        }
        let received = target.receive_as(StartFrom::First, true);
        (offsets(&received), target.0.machine.digest().unwrap())
    });
    assert_eq!(steady, reopened);
}

#[test]
fn a_receive_that_got_nothing_skips_no_message_after_the_switch() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2], 3);
    // A consumer waits here for the switch. Its consumer group starts with new messages.
    assert!(target.receive_from(StartFrom::Last).is_empty());
    target.one(place(2, &[1]));
    target.stored(0);
    target.one(encode_seal_mirrored(QUEUE.topic));
    assert_eq!(offsets(&target.receive_from(StartFrom::Last)), [1, 2]);
}

#[test]
fn a_copy_follows_the_retried_messages_of_the_source_and_a_cut_cursor_has_them_too() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2], 3);
    for retried in [vec![0, 2], vec![1, 2], vec![]] {
        let place =
            CursorPlace { consumer: CONSUMER, queue: QUEUE, next: 3, unacked: vec![0, 1, 2], retried };
        target.one(encode_mirror_cursor(&place, false, FeatureLevel::NEWEST));
        let read = |max| target.0.machine.cursor_place(CONSUMER, QUEUE, max).unwrap();
        assert_eq!(read(3), place);
        assert_eq!((read(2).next, read(2).retried), (2, place.retried));
    }
}

#[test]
fn a_copy_keeps_a_retried_message_that_is_unread_at_the_source() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2], 3);
    let place =
        |next, unacked, retried| CursorPlace { consumer: CONSUMER, queue: QUEUE, next, unacked, retried };
    let follow = |target: &mut Target, place: CursorPlace| {
        target.one(encode_mirror_cursor(&place, false, FeatureLevel::NEWEST));
        target.0.machine.cursor_place(CONSUMER, QUEUE, 9).unwrap()
    };
    assert_eq!(follow(&mut target, place(3, vec![2], vec![2])), place(3, vec![2], vec![2]));
    assert_eq!(follow(&mut target, place(0, vec![], vec![1, 7])), place(0, vec![], vec![1]));
    target.one(machine::command::encode_trim(QUEUE, 3));
    assert_eq!(follow(&mut target, place(0, vec![], vec![1])), place(3, vec![1], vec![1]));
    target.one(encode_seal_mirrored(QUEUE.topic));
    assert_eq!(offsets(&target.receive_from(StartFrom::First)), [1]);
}

#[test]
fn a_place_is_copied_again_until_the_copy_has_its_unread_retries() {
    let mut target = Target::new();
    target.append(0, &[0], 1);
    let place = CursorPlace { consumer: CONSUMER, queue: QUEUE, next: 0, unacked: vec![], retried: vec![2] };
    let has_reached = |target: &Target| target.0.machine.has_reached(CONSUMER, QUEUE, Some(&place));
    target.one(encode_mirror_cursor(&place, false, FeatureLevel::NEWEST));
    target.append(1, &[1, 2], 3);
    assert!(!has_reached(&target), "the message came after the place");
    target.one(encode_mirror_cursor(&place, false, FeatureLevel::NEWEST));
    assert!(has_reached(&target));
}

#[test]
fn after_a_promotion_no_commit_erases_a_retried_message_of_the_source() {
    let dead_letters = QueueKey { topic: TopicId(99), number: 0 };
    for (retried, pulled_from, buried) in [(vec![1], 1, 0), (vec![1], 3, 1), (vec![], 3, 0)] {
        let mut target = Target::new();
        target.append(0, &[0, 1, 2], 3);
        let place = CursorPlace { consumer: CONSUMER, queue: QUEUE, next: 3, unacked: vec![1], retried };
        target.one(encode_mirror_cursor(&place, false, FeatureLevel::NEWEST));
        assert_eq!(target.0.machine.cursor_place(CONSUMER, QUEUE, 9), Some(place));
        target.one(encode_seal_mirrored(QUEUE.topic));
        target.one(encode_subscribe(CONSUMER, QUEUE, StartFrom::First, pulled_from, true));
        let arrival = machine::command::Arrival::default();
        target.one(encode_commit(Commit {
            consumer: CONSUMER,
            queue: QUEUE,
            offset: 3,
            dead_letters,
            arrival,
        }));
        assert_eq!(target.0.machine.bounds(dead_letters), (0, buried), "after a pull from {pulled_from}");
    }
}

#[test]
fn a_cursor_that_was_set_here_does_not_follow_the_source() {
    let mut target = Target::new();
    target.append(0, &[0, 1, 2], 3);
    // Clients that pull store their offsets so.
    target.one(encode_set_offset(CONSUMER, QUEUE, OffsetTarget::Offset(1)));
    target.one(place(3, &[]));
    assert_eq!(offsets(&target.receive()), [1, 2]);
}

#[test]
fn a_broker_group_knows_the_copies_that_it_must_seal() {
    let mut target = Target::new();
    target.append(0, &[0], 1);
    assert_eq!(target.0.machine.unsealed_copies(), [QUEUE.topic]);
    target.one(encode_seal_mirrored(QUEUE.topic));
    assert!(target.0.machine.unsealed_copies().is_empty());
}

#[test]
fn dead_letters_of_a_copy_go_back_after_the_promotion() {
    let mut target = Target::new();
    target.append(0, &[0], 1);
    let letters = QueueKey { topic: TopicId(99), number: 0 };
    let receipt = target.receive()[0].receipt(CONSUMER, RaftGroupId(1));
    target.one(machine::command::encode_dead_letter(&receipt, letters));
    assert!(matches!(target.one(encode_resend(letters, &[0])), Outcome::Rejected(_)));
    assert_eq!(target.0.machine.bounds(QUEUE), (0, 1));
    target.one(encode_seal_mirrored(QUEUE.topic));
    assert!(matches!(target.one(encode_resend(letters, &[0])), Outcome::Resent(_)));
    assert_eq!(target.0.machine.bounds(QUEUE), (0, 2));
}

const SOURCE: ClusterId = ClusterId(7);

fn mirror() -> MetaAction {
    MetaAction::Mirror(MirrorAction::Create(NewMirror {
        name: "dr".into(),
        source: MirrorSource { endpoints: vec!["eu:8081".into()], ..MirrorSource::default() },
        cluster: SOURCE,
        topics: vec!["*".into()],
        groups: Vec::new(),
    }))
}

fn original(name: &str, id: u32, queues: u32) -> Original {
    Original {
        name: name.into(),
        id,
        kind: TopicType::Fifo,
        queues,
        ordered_queues: 2,
        keyed_queues: 0,
        settings: TopicSettings::default(),
        via: vec![SOURCE],
    }
}

fn copy(original: Original) -> MetaAction {
    MetaAction::Mirror(MirrorAction::Copy { mirror: "dr".into(), original })
}

fn refusal(outcome: Outcome) -> String {
    match outcome {
        Outcome::Rejected(rejection) => rejection.to_string(),
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn a_message_that_has_lapsed_at_the_source_holds_no_key_in_the_copy() {
    let mut target = Target::new();
    let copied = |offset: u64| MirroredMessage {
        offset,
        dedup: u128::from(offset) + 1000,
        business_key: u128::from(offset) + 2000,
        content: 0,
        other_content: 0,
        tag_hash: 0,
        order_hash: 0,
        key_hashes: Vec::new(),
        compacted: None,
        record: Bytes::from_static(b"copied"),
    };
    let lapsed = machine::command::encode_mirror_lapsed;
    // The note can come before the messages. A second queue never gets its messages.
    let other = QueueKey { number: QUEUE.number + 1, ..QUEUE };
    for (queue, below) in [(QUEUE, 1), (QUEUE, 0), (other, 9)] {
        assert_eq!(target.one(lapsed(queue, below)), Outcome::Done);
    }
    target.one(encode_mirror_append(
        QUEUE,
        &MirrorAppend { expected: 0, end: 2, messages: [0, 1].map(copied).into() },
    ));
    target.one(machine::command::encode_seal_mirrored(QUEUE.topic));
    target.one(lapsed(QUEUE, 2));
    assert_eq!([QUEUE, other].map(|queue| target.0.machine.first_with_key(queue)), [1, 0]);
    target.stored(0);
    let mut is_repeat = |dedup, key| {
        let business_key = Some(machine::request::BusinessKey::within(key, machine::limits::DEDUP_WINDOW_MS));
        let options = PublishOptions { business_key, ..PublishOptions::default() };
        let (group, record) = (RaftGroupId(1), Bytes::from_static(b"sent here"));
        let sent = Publish { queue: QUEUE, group, dedup, tag_hash: 0, order_hash: 0, options, record };
        matches!(target.one(encode_publish(&sent)), Outcome::Published(it) if it.duplicate)
    };
    assert!(is_repeat(1000, 2000), "the id still counts");
    assert!(is_repeat(1, 2001), "this message has not lapsed");
    assert_eq!([is_repeat(2, 2000), is_repeat(3, 2000)], [false, true]);
    target.one(machine::command::encode_delete_topic(QUEUE.topic));
    assert_eq!(store::tables::TableStore::last(&target.1, &[0x7c], &[0x7c, 0xff]).unwrap(), None);
}
