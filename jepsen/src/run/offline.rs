//! Reads the log of every replica with `ledgermq log` while no node runs.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use checkers::history::{BytesDigest, Line, Record, Replica};
use serde::Deserialize;
use tokio::process::Command;

use super::final_reads::FinalReads;
use crate::cluster::{Binary, Brokers, broker_groups};
use crate::nemesis::OPERATOR_TOPIC;

/// The part of the output of `ledgermq log inspect -o json` that is used here.
#[derive(Debug, Deserialize)]
struct Inspected {
    logs: Vec<InspectedLog>,
}

#[derive(Debug, Deserialize)]
struct InspectedLog {
    group: u32,
    committed: Option<Mark>,
}

#[derive(Debug, Deserialize)]
struct Mark {
    index: u64,
}

/// A line of `ledgermq log messages -o jsonl`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Said {
    Log(SaidLog),
    Record(SaidRecord),
    Digest(BytesDigest),
}

#[derive(Debug, Deserialize)]
struct SaidLog {
    first_index: u64,
    last_index: u64,
    committed_index: u64,
}

#[derive(Debug, Deserialize)]
struct SaidRecord {
    index: u64,
    topic: String,
    message: String,
    body: u64,
    message_group: Option<String>,
    relocated: bool,
}

/// The key of a record that several replicas have: index, message id, body, relocated, and number within the entry.
type Shared = (u64, String, u64, bool, u32);

/// Reads the logs of all broker groups on all nodes, and adds their lines.
pub async fn read(binary: &Binary, brokers: &Brokers, reads: &mut FinalReads) {
    for group in broker_groups(brokers.shape().broker_groups) {
        read_group(binary, brokers, &group, reads).await;
    }
}

async fn read_group(binary: &Binary, brokers: &Brokers, group: &str, reads: &mut FinalReads) {
    let mut committed = Vec::new();
    for node in 1..=brokers.size() {
        match inspect(binary, &brokers.data(node), group).await {
            Ok(index) => committed.push(index),
            // Errors are reported when the log is read.
            Err(error) => tracing::debug!(node, "{error:#}"),
        }
    }
    // All digests end at the lowest known commit index.
    let up_to = committed.into_iter().min().unwrap_or(0);
    let mut records: HashMap<Shared, Record> = HashMap::new();
    for node in 1..=brokers.size() {
        let log = brokers.data(node).join("groups").join(group).join("log");
        let replica = match messages(binary, group, &log, up_to).await {
            Ok((replica, said)) => {
                share(group, node as u32, said, &mut records);
                Replica { node: node as u32, ..replica }
            }
            Err(error) => Replica {
                node: node as u32,
                group: group.to_owned(),
                first_index: 0,
                last_index: 0,
                committed_index: 0,
                bytes: Vec::new(),
                unreadable: Some(format!("{error:#}")),
            },
        };
        match &replica.unreadable {
            // Whatever faults it had, a node that serves must have an undamaged log, or must have rebuilt it.
            Some(why) if why.contains("is damaged") => {
                reads.defects.push(format!("node {node} served with a damaged log of {group}: {why}"));
            }
            Some(why) => reads.failures.push(format!("log of {group} on node {node}: {why}")),
            None => {}
        }
        reads.lines.push(Line::Replica(replica));
    }
    let sorted: BTreeMap<Shared, Record> = records.into_iter().collect();
    reads.lines.extend(sorted.into_values().map(Line::Record));
}

/// Records which nodes have which records. Copies within one entry are counted.
fn share(group: &str, node: u32, said: Vec<SaidRecord>, records: &mut HashMap<Shared, Record>) {
    let mut counts: HashMap<(u64, String, u64, bool), u32> = HashMap::new();
    for one in said.into_iter().filter(|one| one.topic != OPERATOR_TOPIC) {
        let count = counts.entry((one.index, one.message.clone(), one.body, one.relocated)).or_default();
        *count += 1;
        let record = records
            .entry((one.index, one.message.clone(), one.body, one.relocated, *count))
            .or_insert_with(|| Record {
                nodes: Vec::new(),
                group: group.to_owned(),
                index: one.index,
                topic: one.topic,
                message: one.message,
                body: one.body,
                message_group: one.message_group,
                place: None,
                carried: one.relocated,
            });
        record.nodes.push(node);
    }
}

async fn inspect(binary: &Binary, data: &Path, group: &str) -> anyhow::Result<u64> {
    let text = said(binary, &["log", "inspect", &data.display().to_string(), "-o", "json"]).await?;
    let inspected: Inspected =
        serde_json::from_str(&text).context("`ledgermq log inspect` did not print JSON")?;
    let log = inspected.logs.iter().find(|log| format!("g{}", log.group) == group);
    let log = log.with_context(|| format!("{} has no log of {group}", data.display()))?;
    Ok(log.committed.as_ref().map_or(0, |entry| entry.index))
}

async fn messages(
    binary: &Binary,
    group: &str,
    log: &Path,
    up_to: u64,
) -> anyhow::Result<(Replica, Vec<SaidRecord>)> {
    let (log, up_to) = (log.display().to_string(), up_to.to_string());
    let text = said(binary, &["log", "messages", &log, "--digest-up-to", &up_to, "-o", "jsonl"]).await?;
    let (mut head, mut records, mut bytes) = (None, Vec::new(), Vec::new());
    for line in text.lines() {
        match serde_json::from_str(line)
            .with_context(|| format!("unexpected line from `ledgermq log messages`: {line}"))?
        {
            Said::Log(log) => head = Some(log),
            Said::Record(record) => records.push(record),
            Said::Digest(digest) => bytes.push(digest),
        }
    }
    let head = head.context("`ledgermq log messages` printed no log")?;
    let replica = Replica {
        node: 0,
        group: group.to_owned(),
        first_index: head.first_index,
        last_index: head.last_index,
        committed_index: head.committed_index,
        bytes,
        unreadable: None,
    };
    Ok((replica, records))
}

/// Runs a command of the broker's binary, and returns its output.
async fn said(binary: &Binary, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(binary.path())
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .await
        .with_context(|| format!("cannot run {}", binary.path().display()))?;
    anyhow::ensure!(
        output.status.success(),
        "`ledgermq {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8(output.stdout)?)
}
