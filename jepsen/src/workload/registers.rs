//! Keys of a compacted topic as registers: values, deletions, and reads of the newest value, while the broker compacts.

use std::rc::Rc;
use std::time::Duration;

use checkers::history::{Call, FoundValue, KeyRead, Kind, Place, Send};
use proto::admin::TopicType;
use rand::RngExt;
use tokio::task::JoinSet;

use super::producer::Producer;
use super::{Arena, Needs, staff};
use crate::client::{Compaction, Ended, Outgoing, Received, TopicSpec};
use crate::limits::{PULL_WAIT, RECEIVE_PATIENCE, REQUEST_PATIENCE};
use crate::recorder::digest;

/// The topic of the workload. Its only queue makes the offsets of all messages comparable.
pub const TOPIC: &str = "jepsen-registers";
const KEYS: u32 = 24;
/// Delete markers must go within a run.
const DELETES_KEPT: Duration = Duration::from_secs(1);

pub(super) fn needs() -> Needs {
    let compaction = Some(Compaction { deletes_kept: DELETES_KEPT });
    let topic =
        TopicSpec { name: TOPIC.into(), kind: TopicType::Fifo, queues: 1, retention: None, compaction };
    Needs { topics: vec![topic], ..Needs::default() }
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    staff(arena, tasks, arena.load.senders, |arena| async move { write(&arena).await });
    staff(arena, tasks, arena.load.receivers, |arena| async move { read(&arena).await });
}

fn key(number: u32) -> String {
    format!("key-{number}")
}

async fn write(arena: &Arena) {
    let mut producer = Producer::new(arena, TOPIC);
    while arena.goes_on() {
        let key = key(producer.process.choices.random_range(0..KEYS));
        let mut message = Outgoing { message_group: Some(key.clone()), key: Some(key), ..producer.message() };
        if producer.process.chance(25) {
            message.body.clear();
        }
        let begun = arena.recorder.begin(producer.process.number);
        let ended = producer.process.client.send(&message, REQUEST_PATIENCE).await;
        let offset = match &ended {
            Ended::Ok(sent) => Some(sent.offset),
            _ => None,
        };
        let call = Call::Send(Send {
            topic: message.topic.clone(),
            message: message.message_id.clone(),
            body: digest(&message.body),
            message_group: message.message_group.clone(),
            kind: Kind::Normal,
            attempts: producer.process.client.attempts(),
            place: offset.map(|offset| Place { queue: 0, offset }),
            transaction: None,
            deletes: message.body.is_empty(),
        });
        arena.recorder.end(begun, &ended, call);
        producer.pause().await;
    }
}

async fn read(arena: &Arena) {
    let mut process = arena.process("register-reader");
    while arena.goes_on() {
        let next = process.choices.random_range(0..arena.addresses.len());
        process.client.prefer(next);
        let key = key(process.choices.random_range(0..KEYS));
        let begun = arena.recorder.begin(process.number);
        let ended = process.client.value(TOPIC, &key).await;
        let found = match &ended {
            Ended::Ok(found) => found.clone(),
            _ => None,
        };
        arena.recorder.end(begun, &ended, Call::ReadKey(KeyRead { topic: TOPIC.to_owned(), key, found }));
        let nap = process.between_ms(0, 20);
        tokio::time::sleep(nap).await;
    }
}

/// Reads the topic from its first message to its end, and records the last message of each key: a reader that starts now must
/// end with the newest values.
///
/// # Errors
/// The reason why the topic could not be read.
pub async fn read_all(arena: &Rc<Arena>) -> Result<(), String> {
    let number = arena.recorder.process();
    let mut client = arena.client("jepsen-register-reader", 0);
    let begun = arena.recorder.begin(number);
    let queues = client.queues(TOPIC).await.map_err(|error| error.to_string())?;
    let (mut at, end) = queues.first().map_or((0, 0), |queue| (queue.first_offset, queue.next_offset));
    let mut last: Vec<Option<Received>> = vec![None; KEYS as usize];
    while at < end {
        match client.pull(TOPIC, 0, at, 32, PULL_WAIT, RECEIVE_PATIENCE).await {
            Ended::Ok(pulled) if pulled.next_offset > at => {
                at = pulled.next_offset;
                for message in pulled.messages {
                    let number = (0..KEYS).find(|number| message.message_group == Some(key(*number)));
                    let number = number.ok_or_else(|| format!("{} has no key", message.message_id))?;
                    last[number as usize] = Some(message);
                }
            }
            Ended::Ok(_) => return Err(format!("no message at offset {at}, but the queue ends at {end}")),
            Ended::Fail { why, .. } | Ended::Info { why } => return Err(format!("at offset {at}: {why}")),
        }
    }
    for (number, last) in (0..).zip(last) {
        let found = last.map(|message| FoundValue {
            message: message.message_id,
            offset: message.offset,
            deletes: message.body.is_empty(),
        });
        let call = Call::ReadKey(KeyRead { topic: TOPIC.to_owned(), key: key(number), found });
        arena.recorder.end(begun, &Ended::Ok(()), call);
    }
    Ok(())
}
