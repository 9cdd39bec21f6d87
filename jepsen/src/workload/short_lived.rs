//! Topics and consumer groups that are deleted during use: with leased messages, with delayed ones, with ones that wait for
//! their message group, and with open transactions.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::admin::TopicType;

use super::consumer::Consumer;
use super::producer::{Producer, unix_ms};
use super::{Arena, Process};
use crate::client::{GroupSpec, TopicSpec};
use crate::limits::LEASE_MIN;

/// Maximum messages for a topic.
const MESSAGES: u32 = 60;

/// Creates topics with a consumer group each, uses them, and deletes both during use, one after the other.
pub async fn come_and_go(arena: &Arena) {
    let mut process = arena.process("deleter");
    for number in 1.. {
        let nap = process.between_ms(500, 2_000);
        tokio::time::sleep(nap).await;
        if !arena.goes_on() {
            return;
        }
        let name = format!("jepsen-short-lived-{number}");
        let group = format!("{name}-readers");
        if create(&mut process, &name, &group).await {
            tokio::join!(
                send(arena, &name),
                receive(arena, &name, &group),
                delete(&mut process, &name, &group)
            );
        }
    }
}

async fn create(process: &mut Process, topic: &str, group: &str) -> bool {
    let topic = TopicSpec {
        name: topic.to_owned(),
        kind: TopicType::Mixed,
        queues: 2,
        retention: None,
        compaction: None,
    };
    let fifo = process.chance(50);
    let group = GroupSpec { name: group.to_owned(), fifo, max_attempts: 2, retry_ms: vec![200] };
    process.client.create_topic(&topic).await.is_ok() && process.client.create_group(&group).await.is_ok()
}

/// Deletes a topic and its consumer group, in random order. A call without an answer may have succeeded.
async fn delete(process: &mut Process, topic: &str, group: &str) {
    let nap = process.between_ms(200, 1_200);
    tokio::time::sleep(nap).await;
    let group_first = process.chance(50);
    if group_first {
        let _ = process.client.delete_group(group).await;
    }
    let _ = process.client.delete_topic(topic).await;
    if !group_first {
        let _ = process.client.delete_group(group).await;
    }
}

/// Ends with the other producers. Sends to a deleted topic are refused, and on their own they would look like a cluster that
/// acknowledges nothing.
async fn send(arena: &Arena, topic: &str) {
    let mut producer = Producer::new(arena, topic);
    for number in (0..MESSAGES).take_while(|_| arena.goes_on()) {
        let mut message = producer.message();
        match number % 4 {
            0 => {}
            1 => message.message_group = Some("ordered".to_owned()),
            2 => {
                let due_ms = unix_ms(SystemTime::now() + producer.process.between_ms(100, 4_000));
                message.due = Some(UNIX_EPOCH + Duration::from_millis(due_ms));
            }
            _ => message.half = true,
        }
        let _ = producer.send(&message).await;
        producer.pause().await;
    }
}

/// Acknowledges every second message. The other leases are still active when the topic is deleted.
async fn receive(arena: &Arena, topic: &str, group: &str) {
    let mut consumer = Consumer::new(arena, group, topic);
    loop {
        let messages = consumer.receive(8, LEASE_MIN).await;
        if messages.is_empty() {
            return;
        }
        for message in messages.iter().step_by(2) {
            let _ = consumer.acknowledge(message).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Load;

    #[tokio::test]
    async fn nothing_is_sent_after_the_end_of_the_load() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let arena = Arena::new(vec![silent.local_addr().unwrap().to_string()], 1, 1, Load::default());
        arena.end();
        let sent = tokio::time::timeout(Duration::from_secs(1), send(&arena, "deleted")).await;
        assert!(sent.is_ok(), "the producer waits for an answer");
        assert_eq!(arena.recorder.count(), 0);
    }
}
