//! Delayed messages that are replaced, moved and cancelled by their timer keys, also when they are due or cancelled already.
//!
//! Each key belongs to one process, which leaves it after a call with an unknown outcome. So the process always knows which
//! message a move or a cancellation means.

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
use crate::limits::POLL_WAIT_MIN;

pub(crate) const TOPIC: &str = "jepsen-timer-keys";
const GROUP: &str = "jepsen-timer-keys-readers";
/// The keys that a process uses at a time. It comes back to each after a second or two.
const KEYS: usize = 48;
/// The longest delay: longer than a fault.
const DELAY_MS_MAX: u64 = 4_400;
// The last, empty poll of the final reads outlasts every delay, so a run need not wait before it.
const _: () = assert!((DELAY_MS_MAX as u128) < POLL_WAIT_MIN.as_millis());

pub(super) fn needs() -> Needs {
    Needs::simple(
        TopicSpec {
            name: TOPIC.into(),
            kind: TopicType::Delay,
            queues: 4,
            retention: None,
            compaction: None,
        },
        GroupSpec { name: GROUP.into(), fifo: false, max_attempts: 16, retry_ms: vec![1_000] },
    )
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    staff(arena, tasks, arena.load.senders, |arena| async move { use_keys(&arena).await });
    staff(
        arena,
        tasks,
        arena.load.receivers,
        |arena| async move { acknowledge_all(&arena, GROUP, TOPIC).await },
    );
}

/// A timer key, and the last message that got it.
#[derive(Clone)]
struct Timer {
    key: String,
    message: Outgoing,
}

async fn use_keys(arena: &Arena) {
    let mut owner = Owner { arena, producer: Producer::new(arena, TOPIC) };
    let mut timers: Vec<Option<Timer>> = vec![None; KEYS];
    let mut slot = 0;
    while arena.goes_on() {
        // On a slow machine the other keys are due before the process comes back to them.
        if owner.producer.process.chance(50) {
            slot = owner.producer.process.choices.random_range(0..KEYS);
        }
        timers[slot] = match (timers[slot].take(), owner.producer.process.choices.random_range(0..100)) {
            (Some(timer), 0..35) => owner.set(Some(timer)).await,
            (Some(timer), 35..60) => owner.move_it(timer).await,
            (Some(timer), 60..75) => owner.cancel(timer).await,
            // The message of the earlier key is left to become due.
            _ => owner.set(None).await,
        };
        owner.producer.pause().await;
    }
}

/// A process with timer keys. Each call returns the timer as it is afterwards, or `None` if that is unknown.
struct Owner<'a> {
    arena: &'a Arena,
    producer: Producer<'a>,
}

impl Owner<'_> {
    /// Sends a message with the key of an earlier timer, or with a new key.
    async fn set(&mut self, earlier: Option<Timer>) -> Option<Timer> {
        let message = Outgoing { due: Some(self.due()), ..self.producer.message() };
        let key = earlier.as_ref().map_or_else(|| format!("key-{}", message.message_id), |it| it.key.clone());
        let timer = Timer { key, message };
        let begun = self.arena.recorder.begin(self.producer.process.number);
        let ended = self.producer.process.client.set_timer(&timer.message, &timer.key).await;
        self.producer.record(begun, &timer.in_history(), &ended, self.producer.process.client.attempts());
        match ended {
            Ended::Ok(_) => Some(timer),
            Ended::Fail { .. } => earlier,
            Ended::Info { .. } => None,
        }
    }

    async fn move_it(&mut self, timer: Timer) -> Option<Timer> {
        let due = self.due();
        let begun = self.arena.recorder.begin(self.producer.process.number);
        let ended = self.producer.process.client.move_timer(TOPIC, &timer.key, due).await;
        let moved = Outgoing { message_id: timer.meant_by(&ended), due: Some(due), ..timer.in_history() };
        self.producer.record(begun, &moved, &ended.clone().map(|_| Sent::default()), 1);
        timer.after(&ended)
    }

    async fn cancel(&mut self, timer: Timer) -> Option<Timer> {
        let begun = self.arena.recorder.begin(self.producer.process.number);
        let ended = self.producer.process.client.cancel_timer(TOPIC, &timer.key).await;
        self.arena.recorder.end(begun, &ended, Call::Recall(Recall { message: timer.meant_by(&ended) }));
        timer.after(&ended)
    }

    /// Chooses when a message is due, in whole milliseconds.
    fn due(&mut self) -> SystemTime {
        let process = &mut self.producer.process;
        let delay = match process.chance(15) {
            true => process.between_ms(0, 1_000),
            false => process.between_ms(1_000, DELAY_MS_MAX),
        };
        UNIX_EPOCH + Duration::from_millis(unix_ms(SystemTime::now() + delay))
    }
}

impl Timer {
    /// A history has the timer key as the message group.
    fn in_history(&self) -> Outgoing {
        Outgoing { message_group: Some(self.key.clone()), ..self.message.clone() }
    }

    /// The id of the message that a call changed, or would have changed.
    fn meant_by(&self, ended: &Ended<String>) -> String {
        ended.clone().ok().unwrap_or_else(|| self.message.message_id.clone())
    }

    fn after(self, ended: &Ended<String>) -> Option<Timer> {
        (!matches!(ended, Ended::Info { .. })).then_some(self)
    }
}
