//! A reader of a backlog that needs many reads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use client::{Client, Message, Reader};
use testkit::{Machines, PATIENCE, until};
use tokio::io::{AsyncReadExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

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

/// Starts a proxy in front of a node, and returns the proxy's address. The proxy stalls the first connection on which the node has
/// sent 1 MB, and sends the client's socket to `stalled`. Drop that socket to close the connection.
async fn proxy(node: String, stalled: oneshot::Sender<TcpStream>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let stalled = Arc::new(Mutex::new(Some(stalled)));
    let pass = async move |mut client: TcpStream| {
        let mut node = TcpStream::connect(node).await.unwrap();
        let (mut from_client, mut to_client) = client.split();
        let (mut from_node, mut to_node) = node.split();
        let answers = async {
            let passed = copy(&mut (&mut from_node).take(1_000_000), &mut to_client).await.ok()?;
            let first = stalled.lock().unwrap().take_if(|_| passed == 1_000_000);
            if first.is_none() {
                copy(&mut from_node, &mut to_client).await.ok()?;
            }
            first
        };
        let first = tokio::select! {
            first = answers => first,
            _ = copy(&mut from_client, &mut to_node) => None,
        };
        if let Some(stalled) = first {
            stalled.send(client).unwrap();
        }
    };
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(pass.clone()(client));
        }
    });
    address
}

#[tokio::test]
async fn a_repeated_read_that_gets_more_than_its_first_attempt_doubles_no_message() {
    let machines = node(&["topic create orders --queues 1"]);
    let direct = connect(&machines, 1).await;
    let message = |number: usize| Message::new("orders", format!("{number:050000}"));
    assert!(soon(direct.send_all((0..40).map(message))).await.iter().all(Result::is_ok));
    let (stalled, connection) = oneshot::channel();
    let address = proxy(machines.address(1, 0), stalled).await;
    let client = Client::builder().endpoints(&address).timeout(PATIENCE).connect().await.unwrap();
    let mut reader = client.reader("orders").open().await.unwrap();
    let mut numbers = Numbers::new();
    let cut = async {
        // The first piece has come through, so the next read starts at offset 40.
        let _connection = soon(connection).await.unwrap();
        direct.send(message(40)).await.unwrap();
    };
    tokio::join!(read(&mut reader, 41, &mut numbers), cut);
    direct.send(message(41)).await.unwrap();
    read(&mut reader, 1, &mut numbers).await;
    // The first 40 were sent in two calls, which have no order.
    let mut numbers: Vec<_> = numbers.into_values().collect();
    numbers[..40].sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..42));
}

#[tokio::test]
async fn a_waiting_reader_finds_new_queues() {
    let machines = node(&["topic create orders --queues 1"]);
    let client = connect(&machines, 1).await;
    let mut reader = client.reader("orders").open().await.unwrap();
    client.send(Message::new("orders", "first")).await.unwrap();
    assert_eq!(soon(reader.next()).await.unwrap().unwrap().text(), Ok("first"));
    run(&machines, "topic update orders --queues 4");
    let sent = soon(client.send_all((0..100).map(|_| Message::new("orders", "later")))).await;
    let mut places: Vec<_> = sent.into_iter().map(Result::unwrap).map(|it| (it.queue, it.offset)).collect();
    while !places.is_empty() {
        let message = soon(reader.next()).await.unwrap().unwrap();
        let at = places.iter().position(|it| *it == (Some(message.queue()), Some(message.offset())));
        places.swap_remove(at.expect("a message that was not read before"));
    }
    assert_eq!(reader.positions().len(), 4);
}
