//! Delayed messages: due at once, soon, at the same time as many others, or in the past. Some are recalled.

use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use checkers::history::{Call, Recall};
use proto::admin::TopicType;
use rand::RngExt;
use tokio::task::JoinSet;

use super::consumer::acknowledge_all;
use super::producer::{Producer, unix_ms};
use super::{Arena, Needs, staff};
use crate::client::{Ended, GroupSpec, Outgoing, Sent, TopicSpec};
use crate::limits::{DELAYED_FAR, POLL_INTERVAL, REQUEST_PATIENCE};

/// The topic of delayed messages.
pub const TOPIC: &str = "jepsen-delay";
const GROUP: &str = "jepsen-delay-readers";
/// The longest delay: longer than a fault.
const DELAY_MS_MAX: u64 = 6_000;
/// Messages per request when many must wait.
const BATCH: usize = 100;

pub(super) fn needs() -> Needs {
    let needs = Needs::simple(
        TopicSpec {
            name: TOPIC.into(),
            kind: TopicType::Delay,
            queues: 4,
            retention: None,
            compaction: None,
        },
        GroupSpec { name: GROUP.into(), fifo: false, max_attempts: 16, retry_ms: vec![1_000] },
    );
    Needs { settle: Duration::from_millis(DELAY_MS_MAX + 1_000), ..needs }
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    staff(arena, tasks, arena.load.senders, |arena| async move { send(&arena).await });
    staff(
        arena,
        tasks,
        arena.load.receivers,
        |arena| async move { acknowledge_all(&arena, GROUP, TOPIC).await },
    );
}

async fn send(arena: &Arena) {
    let mut producer = Producer::new(arena, TOPIC);
    while arena.goes_on() {
        let mut message = producer.message();
        message.due = Some(due(&mut producer));
        let ended = producer.send(&message).await;
        if let (Ended::Ok(sent), true) = (ended, producer.process.chance(10)) {
            let nap = producer.process.between_ms(0, 500);
            tokio::time::sleep(nap).await;
            recall(arena, &mut producer, &message, &sent).await;
        }
        producer.pause().await;
    }
}

async fn recall(arena: &Arena, producer: &mut Producer<'_>, message: &Outgoing, sent: &Sent) {
    let begun = arena.recorder.begin(producer.process.number);
    let ended = producer.process.client.recall(TOPIC, &sent.recall_handle, REQUEST_PATIENCE).await;
    let call = Call::Recall(Recall { message: message.message_id.clone() });
    arena.recorder.end(begun, &ended, call);
}

/// Sends `count` messages that are due at the same time, `after` from now, and one that is due much later. Returns when they
/// are due and `meanwhile` has ended. Then the last message is recalled.
pub async fn wait_through(arena: &Arena, count: usize, after: Duration, meanwhile: impl Future<Output = ()>) {
    let mut producer = Producer::new(arena, TOPIC);
    let due = UNIX_EPOCH + Duration::from_millis(unix_ms(SystemTime::now() + after));
    let last = Outgoing { due: Some(due + DELAYED_FAR), ..producer.message() };
    let last_sent = producer.send(&last).await;
    for first in (0..count).step_by(BATCH) {
        let batch = (first..count.min(first + BATCH)).map(|_| producer.message());
        let batch: Vec<Outgoing> = batch.map(|message| Outgoing { due: Some(due), ..message }).collect();
        producer.send_batch(&batch).await;
    }
    meanwhile.await;
    while SystemTime::now() < due {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if let Ended::Ok(sent) = last_sent {
        recall(arena, &mut producer, &last, &sent).await;
    }
}

/// Chooses when a message is due, in whole milliseconds.
fn due(producer: &mut Producer<'_>) -> SystemTime {
    let now_ms = unix_ms(SystemTime::now());
    let due_ms = match producer.process.choices.random_range(0..100) {
        0..5 => now_ms - producer.process.choices.random_range(0..2_000),
        5..25 => now_ms + producer.process.choices.random_range(1..400),
        // The start of the second after next: many messages become due at the same time.
        25..45 => (now_ms / 1_000 + 2) * 1_000,
        _ => now_ms + producer.process.choices.random_range(400..DELAY_MS_MAX),
    };
    UNIX_EPOCH + Duration::from_millis(due_ms)
}
