//! A reader of a backlog that needs many reads.

use std::collections::BTreeMap;

use client::{Client, Message, Reader};
use testkit::{Machines, until};
use tokio::runtime::Runtime;

use super::{connect, node, run, soon};

const MESSAGES: usize = 6_000;

/// The number in the body of each message, by its queue and its offset.
type Numbers = BTreeMap<(u32, u64), usize>;

/// Sends 24 MB: more than a reader holds.
async fn fill(client: &Client) -> Numbers {
    let messages = (0..MESSAGES).map(|number| Message::new("orders", format!("{number:04000}")));
    let sent = soon(client.send_all(messages)).await.into_iter().map(Result::unwrap);
    sent.map(|sent| (sent.queue.unwrap(), sent.offset.unwrap())).zip(0..).collect()
}

/// Reads up to `count` messages. Each must be the next one of its queue.
async fn read(reader: &mut Reader, count: usize, numbers: &mut Numbers) {
    for _ in 0..count {
        let positions = reader.positions();
        let Some(message) = soon(reader.next()).await.unwrap() else { return };
        assert_eq!(message.offset(), positions[&message.queue()]);
        numbers.insert((message.queue(), message.offset()), message.text().unwrap().parse().unwrap());
    }
}

#[test]
fn each_message_of_a_large_send_is_at_the_place_that_its_result_names() {
    let machines = node(&["topic create orders --queues 8"]);
    Runtime::new().unwrap().block_on(async {
        let client = connect(&machines, 1).await;
        let sent = fill(&client).await;
        let mut numbers = Numbers::new();
        let mut first = client.reader("orders").open().await.unwrap();
        read(&mut first, MESSAGES / 3, &mut numbers).await;
        let mut second = client.reader("orders").resume(first.positions()).to_end().open().await.unwrap();
        read(&mut second, usize::MAX, &mut numbers).await;
        assert_eq!((numbers.len(), numbers), (MESSAGES, sent));
    });
}

#[test]
fn a_reader_whose_node_dies_gets_each_message_once() {
    let mut machines = Machines::founded();
    let runtime = Runtime::new().unwrap();
    run(&machines, "topic create orders --queues 8");
    machines.lead("g1", 2);
    let client = runtime.block_on(connect(&machines, 2));
    let sent = runtime.block_on(fill(&client));
    let mut reader = runtime.block_on(client.reader("orders").to_end().open()).unwrap();
    until("the client knows all nodes", || {
        // Only a call renews the route.
        runtime.block_on(client.reader("orders").open()).unwrap();
        (1..=3).all(|it| format!("{client:?}").contains(&machines.address(it, 0)))
    });
    let mut numbers = Numbers::new();
    runtime.block_on(read(&mut reader, 1, &mut numbers));
    machines.kill(2);
    runtime.block_on(read(&mut reader, usize::MAX, &mut numbers));
    assert_eq!((numbers.len(), numbers), (MESSAGES, sent));
}
