//! Lite topics that are created and deleted. After any commands, a machine that is opened from its rows continues like
//! the one that wrote them, and no queue ever belongs to two lite topics.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use machine::StateMachine;
use machine::catalog::StartFrom;
use machine::command::{
    encode_acknowledge, encode_expire_lite, encode_publish, encode_receive, encode_release_client,
    encode_renew_leases, encode_trim,
};
use machine::hash::hash64;
use machine::limits::LITE_QUEUES_FROM;
use machine::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
use machine::outcome::Outcome;
use machine::request::{Filter, MessageLocation, Publish, PublishOptions, Receipt, Receive, TopicRules};
use proptest::prelude::*;
use store::tables::MemoryTables;

use crate::rig::Rig;

const TOPIC: TopicId = TopicId(1);
const CLIENT: u64 = 7;

#[derive(Clone, Debug)]
enum Step {
    Publish(u64),
    /// From these queues of lite topics, whether they exist or not.
    Receive(u32, Vec<u32>, u64),
    Acknowledge,
    Trim(u32, u64),
    Expire(u64, u64),
    Release,
    Renew,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0u64..4).prop_map(Step::Publish),
        4 => (1u32..3, proptest::collection::vec(0u32..8, 1..4), 0u64..30)
            .prop_map(|(consumer, queues, seconds)| Step::Receive(consumer, queues, seconds * 1000)),
        3 => Just(Step::Acknowledge),
        2 => (0u32..8, 0u64..4).prop_map(|(queue, first)| Step::Trim(queue, first)),
        3 => (0u64..4, 0u64..20).prop_map(|(name, seconds)| Step::Expire(name, seconds * 1000)),
        1 => Just(Step::Release),
        1 => Just(Step::Renew),
    ]
}

fn queue(number: u32) -> QueueKey {
    QueueKey { topic: TOPIC, number: LITE_QUEUES_FROM + number }
}

fn receive(consumer: u32, queues: Vec<u32>, invisible_ms: u64) -> Receive {
    Receive {
        consumer: ConsumerGroupId(consumer),
        topic: TOPIC,
        group: RaftGroupId(1),
        queues,
        max: 2,
        invisible_ms,
        fifo: false,
        auto_renew: true,
        client: CLIENT,
        attempt: 0,
        filter: Filter::All,
        max_attempts: 3,
        start: StartFrom::First,
        dead_letters: QueueKey { topic: TopicId(9), number: 0 },
        in_flight_max: None,
        interval_ns: 0,
        rules: TopicRules::default(),
        lite: None,
    }
}

fn command(step: &Step, receipts: &[Receipt], now_ms: u64) -> Bytes {
    match step {
        Step::Publish(name) => encode_publish(&Publish {
            queue: QueueKey { topic: TOPIC, number: 0 },
            group: RaftGroupId(1),
            dedup: 0,
            tag_hash: 0,
            order_hash: 0,
            options: PublishOptions {
                lite_hash: Some(*name),
                key_hashes: vec![*name],
                ..PublishOptions::default()
            },
            record: Bytes::from_static(b"record"),
        }),
        Step::Receive(consumer, queues, invisible_ms) => {
            let queues = queues.iter().map(|number| queue(*number).number).collect();
            encode_receive(&receive(*consumer, queues, *invisible_ms))
        }
        Step::Acknowledge => encode_acknowledge(receipts),
        Step::Trim(number, first) => encode_trim(queue(*number), *first),
        Step::Expire(name, idle_ms) => encode_expire_lite(TOPIC, *idle_ms, &[*name]),
        Step::Release => encode_release_client(CLIENT),
        Step::Renew => encode_renew_leases(&[CLIENT], now_ms + 60_000, 60_000),
    }
}

#[test]
fn a_lite_topic_with_a_backlog_keeps_no_other_waiting() {
    let mut rig = Rig::open(MemoryTables::new());
    let publish = |names: std::ops::Range<u64>| {
        names.map(|name| command(&Step::Publish(name), &[], 0)).collect::<Vec<_>>()
    };
    rig.apply(&publish(0..100)).unwrap();
    let attempt = |number: u64| Receive {
        attempt: hash64(&number.to_le_bytes()),
        lite: Some((0..120).collect()),
        ..receive(1, Vec::new(), 30_000)
    };
    let firsts = (0..2000).map(|number| rig.machine.lite_queues(&attempt(number), rig.now_ms)[0]);
    assert_eq!(firsts.collect::<BTreeSet<_>>().len(), 100, "some lite topics are never the first");
    // A repeated attempt reads those with its messages, although there are more lite topics now.
    for number in 0..20 {
        let queues = rig.machine.lite_queues(&attempt(number), rig.now_ms);
        let command = encode_receive(&Receive { queues: queues.clone(), lite: None, ..attempt(number) });
        rig.apply(&[command]).unwrap();
        rig.apply(&publish(100 + number..101 + number)).unwrap();
        let again = rig.machine.lite_queues(&attempt(number), rig.now_ms);
        assert_eq!(BTreeSet::from_iter(again), BTreeSet::from_iter(queues[..2].iter().copied()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn a_machine_goes_on_from_its_rows(
        frames in proptest::collection::vec((0u64..12_000, proptest::collection::vec(step(), 1..4)), 1..60)
    ) {
        let (tables, reopened) = (MemoryTables::new(), MemoryTables::new());
        let (mut whole, mut again) = (Rig::open(tables.clone()), Rig::open(reopened.clone()));
        // `names` has the lite topic of each queue. `receipts` has the receipts of leased messages, with the end of
        // their leases.
        let mut names: BTreeMap<u32, u64> = BTreeMap::new();
        let mut receipts: Vec<(u64, Receipt)> = Vec::new();
        for (pause_ms, steps) in &frames {
            whole.now_ms += pause_ms;
            again.now_ms = whole.now_ms;
            let now_ms = whole.now_ms;
            let known: Vec<Receipt> = receipts.iter().map(|(_, receipt)| *receipt).collect();
            let commands: Vec<Bytes> = steps.iter().map(|step| command(step, &known, now_ms)).collect();
            again.reopen(reopened.clone());
            let applied = whole.apply(&commands).unwrap();
            prop_assert_eq!(&applied, &again.apply(&commands).unwrap());
            prop_assert_eq!(whole.machine.digest().unwrap(), again.machine.digest().unwrap());
            for (step, outcome) in steps.iter().zip(&applied.outcomes) {
                match (step, outcome) {
                    (Step::Publish(name), Outcome::Published(it)) => {
                        let before = names.insert(it.queue.number, *name);
                        prop_assert!(before.is_none_or(|before| before == *name), "{:?} was {:?}", it, before);
                        let MessageLocation::Queued(offset) = it.place else { panic!("{it:?} waits") };
                        prop_assert!(before.is_some() || offset.0 == 0, "{:?} has old messages", it);
                    }
                    (Step::Receive(consumer, ..), Outcome::Received { messages, .. }) => receipts.extend(
                        messages.iter().map(|it| (it.until_ms, it.receipt(ConsumerGroupId(*consumer), RaftGroupId(1)))),
                    ),
                    (Step::Acknowledge, Outcome::Acknowledged(results)) => {
                        let acknowledged = known.iter().zip(results);
                        for (receipt, result) in acknowledged {
                            // A lite topic with a leased message is not deleted.
                            let held = receipts.iter().any(|(end, it)| it == receipt && *end > now_ms);
                            let released = steps.iter().any(|step| matches!(step, Step::Release));
                            prop_assert!(result.is_ok() || !held || released, "{:?} is lost", receipt);
                        }
                        receipts.clear();
                    }
                    (Step::Release, _) => receipts.clear(),
                    _ => {}
                }
            }
        }
    }
}
