//! Messages that a mirror copies from another cluster, and a promotion in the middle of the run.
//!
//! Producers send to the source first, and to the tested cluster after the promotion. The history has one topic: what the
//! source acknowledged must be in the tested cluster, at the acknowledged offset. What reaches the source after the promotion
//! counts as rejected, so it must not be there.

use std::cell::Cell;
use std::rc::Rc;

use checkers::history::Call;
use proto::admin::TopicType;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::consumer::acknowledge_all;
use super::producer::Producer;
use super::{Arena, Needs, staff};
use crate::client::{AdminError, Client, Ended, GroupSpec, TopicSpec};
use crate::cluster::GRPC_PORT;
use crate::limits::{CONVERGENCE_MAX, POLL_INTERVAL, READY_PATIENCE, REQUEST_PATIENCE};

/// The description of the promotion in the history.
pub const PROMOTION: &str = "promotion of a copy";
const TOPIC: &str = "jepsen-mirror";
const GROUP: &str = "jepsen-mirror-readers";
const MIRROR: &str = "jepsen";

/// Where the producers send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    ToSource,
    Nowhere,
    Here,
}

#[derive(Debug, Default)]
struct Course {
    stage: Cell<Stage>,
    /// Number of unanswered sends.
    sending: Cell<u32>,
}

pub(super) fn needs() -> Needs {
    Needs::simple(
        topic(),
        GroupSpec { name: GROUP.into(), fifo: false, max_attempts: 16, retry_ms: vec![1_000] },
    )
}

fn topic() -> TopicSpec {
    TopicSpec { name: TOPIC.into(), kind: TopicType::Normal, queues: 4, retention: None, compaction: None }
}

/// The address of the source for clients and nodes: that of this host in the network of the nodes.
pub fn source(nodes: &[String]) -> String {
    let (network, _) = nodes[0].rsplit_once('.').expect("an IPv4 address");
    format!("{network}.254:{GRPC_PORT}")
}

/// Creates the topic at the source, and lets the nodes copy it.
///
/// # Errors
/// If a cluster rejects it, or does not do it in time.
pub async fn begin(nodes: &[String]) -> Result<(), AdminError> {
    begin_by(Client::new("jepsen-setup", nodes, 0), &source(nodes)).await
}

/// The same with a client of the nodes.
pub(crate) async fn begin_by(mut client: Client, source: &str) -> Result<(), AdminError> {
    client.at(source).create_topic(&topic()).await?;
    client.create_mirror(MIRROR, source, TOPIC).await?;
    let begun = Instant::now();
    loop {
        match client.queues(TOPIC).await {
            Ok(_) => return Ok(()),
            Err(error) if begun.elapsed() >= READY_PATIENCE => return Err(error),
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

pub(super) fn start(arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
    let course = Rc::new(Course::default());
    staff(arena, tasks, arena.load.senders, |arena| {
        let course = course.clone();
        async move { send(&arena, &course).await }
    });
    staff(arena, tasks, arena.load.receivers, |arena| async move {
        acknowledge_all(&arena, GROUP, TOPIC).await;
    });
    staff(arena, tasks, 1, |arena| {
        let course = course.clone();
        async move { promote(&arena, &course).await }
    });
}

async fn send(arena: &Arena, course: &Course) {
    let mut producer = Producer::new(arena, TOPIC);
    let to_source = producer.process.client.at(&source(&arena.addresses));
    let mut here = Some(std::mem::replace(&mut producer.process.client, to_source));
    while arena.goes_on() {
        match course.stage.get() {
            Stage::ToSource => {}
            Stage::Nowhere => {
                sleep(POLL_INTERVAL).await;
                continue;
            }
            Stage::Here => {
                if let Some(here) = here.take() {
                    producer.process.client = here;
                }
            }
        }
        let message = producer.message();
        course.sending.set(course.sending.get() + 1);
        let _ = producer.send(&message).await;
        course.sending.set(course.sending.get() - 1);
        producer.pause().await;
    }
}

async fn promote(arena: &Arena, course: &Course) {
    let mut process = arena.process("operator");
    let wait = process.between_ms(5_000, 8_000);
    sleep(wait).await;
    course.stage.set(Stage::Nowhere);
    while course.sending.get() > 0 {
        sleep(POLL_INTERVAL).await;
    }
    let begun = arena.recorder.begin(process.number);
    let ended = match promoted(&mut process.client).await {
        Ok(()) => Ended::Ok(()),
        Err(error) => Ended::Info { why: error.to_string() },
    };
    arena.recorder.end(begun, &ended, Call::Administer { what: PROMOTION.to_owned() });
    if ended.ok().is_some() {
        course.stage.set(Stage::Here);
        send_too_late(arena).await;
    }
}

/// Promotes the copy, and waits until it takes messages.
async fn promoted(client: &mut Client) -> Result<(), AdminError> {
    let begun = Instant::now();
    loop {
        // A repeated promotion changes nothing.
        let result = client.promote_mirror(MIRROR).await;
        if let Ok(true) = result {
            return Ok(());
        }
        if begun.elapsed() >= CONVERGENCE_MAX {
            let why = "the source has messages that are missing here".to_owned();
            return Err(result.err().unwrap_or(AdminError::Refused { what: PROMOTION.to_owned(), why }));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Sends to the source what must not come over.
async fn send_too_late(arena: &Arena) {
    let mut producer = Producer::new(arena, TOPIC);
    let mut to_source = producer.process.client.at(&source(&arena.addresses));
    while arena.goes_on() {
        let message = producer.message();
        let begun = arena.recorder.begin(producer.process.number);
        let _ = to_source.send(&message, REQUEST_PATIENCE).await;
        let ended = Ended::Fail { code: None, why: "the copy was promoted before".to_owned() };
        producer.record(begun, &message, &ended, 1);
        producer.pause().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_is_in_the_network_of_the_nodes() {
        assert_eq!(source(&["127.65.3.1:8081".to_owned()]), "127.65.3.254:8081");
    }
}
