//! Leases in every way: acknowledged in time or too late, prolonged, nacked, or left to expire; messages moved to the dead
//! letters; and leases that last longer than the retention of their topic.

use std::rc::Rc;
use std::time::Duration;

use proto::admin::TopicType;
use rand::RngExt;
use tokio::task::JoinSet;

use super::consumer::Consumer;
use super::producer::send_plainly;
use super::{Arena, Needs, staff};
use crate::client::{GroupSpec, Received, TopicSpec};
use crate::limits::LEASE_MIN;

const TOPIC: &str = "jepsen-leases";
const GROUP: &str = "jepsen-leases-readers";
const MAX_ATTEMPTS: u32 = 4;
/// A topic whose retention is shorter than the leases.
const BRIEF_TOPIC: &str = "jepsen-leases-brief";
const BRIEF_GROUP: &str = "jepsen-leases-brief-readers";
const BRIEF_RETENTION: Duration = Duration::from_secs(3);
/// Processes that read it.
const BRIEF_RECEIVERS: u32 = 2;

pub(super) fn needs() -> Needs {
    let mut needs = Needs::simple(
        TopicSpec {
            name: TOPIC.into(),
            kind: TopicType::Normal,
            queues: 4,
            retention: None,
            compaction: None,
        },
        GroupSpec {
            name: GROUP.into(),
            fifo: false,
            max_attempts: MAX_ATTEMPTS,
            retry_ms: vec![200, 500, 1_000],
        },
    );
    let retention = Some(BRIEF_RETENTION);
    let brief = Needs::simple(
        TopicSpec {
            name: BRIEF_TOPIC.into(),
            kind: TopicType::Normal,
            queues: 2,
            retention,
            compaction: None,
        },
        GroupSpec { name: BRIEF_GROUP.into(), fifo: false, max_attempts: 16, retry_ms: vec![1_000] },
    );
    needs.topics.extend(brief.topics);
    needs.groups.extend(brief.groups);
    needs.subscriptions.extend(brief.subscriptions);
    needs
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    staff(
        arena,
        tasks,
        arena.load.senders.div_ceil(2),
        |arena| async move { send_plainly(&arena, TOPIC).await },
    );
    // They wait for leases to expire, so there are more of them.
    for _ in 0..arena.load.receivers * 3 {
        let arena = arena.clone();
        tasks.spawn_local(async move { receive(&arena).await });
    }
    staff(arena, tasks, 1, |arena| async move { send_plainly(&arena, BRIEF_TOPIC).await });
    staff(arena, tasks, BRIEF_RECEIVERS, |arena| async move { outlast_retention(&arena).await });
}

/// Leases messages until retention has trimmed their queue. Then it acknowledges most of them. The others are delivered again,
/// from pinned records.
async fn outlast_retention(arena: &Arena) {
    let mut consumer = Consumer::new(arena, BRIEF_GROUP, BRIEF_TOPIC);
    while arena.goes_on() {
        let messages = consumer.receive(16, LEASE_MIN).await;
        if !messages.is_empty() {
            let longer = consumer.process.between_ms(1_000, 2_000);
            tokio::time::sleep(BRIEF_RETENTION + longer).await;
        }
        for message in &messages {
            if consumer.process.chance(70) {
                let _ = consumer.acknowledge(message).await;
            }
        }
    }
}

async fn receive(arena: &Arena) {
    let mut consumer = Consumer::new(arena, GROUP, TOPIC);
    while arena.goes_on() {
        let max = consumer.process.choices.random_range(1..=6);
        let lease = LEASE_MIN + consumer.process.between_ms(0, 2_000);
        for message in consumer.receive(max, lease).await {
            settle(&mut consumer, message).await;
        }
        if consumer.process.chance(2) {
            consumer.farewell().await;
        }
    }
}

async fn settle(consumer: &mut Consumer<'_>, mut message: Received) {
    match consumer.process.choices.random_range(0..100) {
        0..60 => {
            let _ = consumer.acknowledge(&message).await;
        }
        60..68 => {
            // Prolongs the lease, and acknowledges with the new receipt. Sometimes it tries the old receipt first, which is
            // invalid.
            let old = message.clone();
            let longer = consumer.process.between_ms(2_000, 6_000);
            let _ = consumer.change_invisible(&mut message, longer).await;
            if consumer.process.chance(40) {
                let _ = consumer.acknowledge(&old).await;
            }
            let _ = consumer.acknowledge(&message).await;
        }
        68..78 => {
            let pause = consumer.process.between_ms(0, 1_500);
            let _ = consumer.change_invisible(&mut message, pause).await;
        }
        78..86 => {
            // Shortens the lease, and acknowledges after its end, which must be rejected. A move to the dead letters is
            // accepted late too, unless another client has leased the message.
            let short = consumer.process.between_ms(100, 600);
            let _ = consumer.change_invisible(&mut message, short).await;
            tokio::time::sleep(short + consumer.process.between_ms(700, 1_500)).await;
            match consumer.process.chance(25) {
                true => consumer.dead_letter(&message, MAX_ATTEMPTS).await,
                false => drop(consumer.acknowledge(&message).await),
            }
        }
        86..89 => consumer.dead_letter(&message, MAX_ATTEMPTS).await,
        89..93 => {
            // Acknowledges twice.
            let _ = consumer.acknowledge(&message).await;
            let _ = consumer.acknowledge(&message).await;
        }
        93..96 => {
            let nap: Duration = consumer.process.between_ms(10, 800);
            tokio::time::sleep(nap).await;
            let _ = consumer.acknowledge(&message).await;
        }
        // The lease expires after ten seconds or more.
        _ => {}
    }
}
