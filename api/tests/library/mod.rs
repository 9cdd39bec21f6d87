//! The client library with real processes.

mod failover;
mod reads;
mod sends;
mod upgrade;
mod workers;

use std::time::Duration;

use client::{Client, Received};
use serde_json::Value;
use testkit::{Machines, PATIENCE};
use tokio::time::timeout;

/// One node, after these commands.
fn node(commands: &[&str]) -> Machines {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    commands.iter().for_each(|line| drop(run(&machines, line)));
    machines
}

fn run(machines: &Machines, line: &str) -> Value {
    machines.cli(1, &line.split(' ').chain(["-o", "json"]).collect::<Vec<_>>()).code(0).json()
}

/// The number of calls with sends that a node has got.
fn calls(machines: &Machines, machine: usize) -> usize {
    let metrics = machines.probe(machine, "/metrics");
    let line = metrics.lines().find(|line| line.starts_with("ledgermq_send_seconds_count")).expect(&metrics);
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

async fn connect(machines: &Machines, machine: usize) -> Client {
    Client::builder().endpoints(&machines.address(machine, 0)).timeout(PATIENCE).connect().await.unwrap()
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(PATIENCE * 2, future).await.expect("in time")
}

async fn stored(client: &Client, topic: &str) -> Vec<Received> {
    let (mut reader, mut all) = (client.reader(topic).to_end().open().await.unwrap(), Vec::new());
    while let Some(message) = soon(reader.next()).await.unwrap() {
        all.push(message);
    }
    all
}

fn bodies<'a>(messages: impl IntoIterator<Item = &'a Received>) -> Vec<&'a str> {
    messages.into_iter().map(|message| message.text().unwrap()).collect()
}

const HOUR: Duration = Duration::from_secs(3_600);
