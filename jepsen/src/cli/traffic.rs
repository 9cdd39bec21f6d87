//! `jepsen traffic`: the Rust library as a client of `interop/machines`, with the streams and the history of `interop/README.md`.
//! It ends with its standard input.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ::client::{Client, Job, Message};
use anyhow::bail;
use clap::Args;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

const MESSAGE_GROUPS: u64 = 4;
const CONCURRENCY: usize = 16;

#[derive(Debug, Args)]
pub struct TrafficArgs {
    history: PathBuf,
    /// Messages a second of each producer
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rate: u32,
    /// `produce:sync:KIND:TOPIC` or `push:KIND:TOPIC:GROUP:*`
    streams: Vec<String>,
}

impl TrafficArgs {
    pub async fn run(self) -> anyhow::Result<ExitCode> {
        let client = Client::from_env().await?;
        let history = Arc::new(File::options().append(true).create(true).open(self.history)?);
        // Nothing is sent on it: the streams see that it closes.
        let (open, input) = watch::channel(());
        std::thread::spawn(move || {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            drop(open);
        });
        let (mut streams, pause) = (JoinSet::new(), Duration::from_secs(1) / self.rate);
        for name in self.streams {
            let stream =
                Stream { name, client: client.clone(), history: history.clone(), input: input.clone() };
            streams.spawn(async move {
                stream.record("ready", json!({}))?;
                let ended = stream.run(pause).await;
                ended.or_else(|error| stream.record("died", json!({ "error": error.to_string() })))
            });
        }
        streams.join_all().await.into_iter().collect::<io::Result<()>>()?;
        Ok(ExitCode::SUCCESS)
    }
}

#[derive(Clone)]
struct Stream {
    name: String,
    client: Client,
    history: Arc<File>,
    input: watch::Receiver<()>,
}

impl Stream {
    async fn run(&self, pause: Duration) -> anyhow::Result<()> {
        let parts: Vec<&str> = self.name.split(':').collect();
        match parts[..] {
            ["produce", "sync", kind, topic] => self.produce(kind, topic, pause).await,
            ["push", _, topic, group, "*"] => self.work(topic, group).await,
            _ => bail!("there is no such stream"),
        }
    }

    async fn produce(&self, kind: &str, topic: &str, pause: Duration) -> anyhow::Result<()> {
        let (mut ticks, mut number) = (interval(pause), 0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.input.has_changed().is_ok() {
            ticks.tick().await;
            let key = format!("library-sync-{kind}-{number}");
            let mut message = Message::new(topic, format!("body of {key}")).key(&key);
            if kind == "fifo" {
                message = message.message_group(format!("group-{}", number % MESSAGE_GROUPS));
            }
            let start_ns = now_ns();
            let error = self.client.send(message).await.err().map(|error| error.to_string());
            let event = json!({
                "topic": topic, "key": key, "tag": null,
                "start_ns": start_ns, "end_ns": now_ns(), "ok": error.is_none(), "error": error,
            });
            self.record("send", event)?;
            number += 1;
        }
        Ok(())
    }

    async fn work(&self, topic: &str, group: &str) -> anyhow::Result<()> {
        let (stream, mut input) = (self.clone(), self.input.clone());
        let worker = self.client.worker(group, topic).concurrency(CONCURRENCY);
        let worker = worker.shutdown(async move { input.changed().await.unwrap_or_default() });
        let handler = move |job: Job| {
            let event = json!({
                "start_ns": now_ns(), "keys": job.keys(), "message_group": job.message_group(),
                "message_id": job.id(), "attempt": job.attempt(),
            });
            std::future::ready(stream.record("deliver", event).map_err(::client::Failure::from))
        };
        worker.run(handler).await?;
        Ok(())
    }

    /// One write for each line, so that the lines of the streams do not mix.
    fn record(&self, op: &str, mut event: Value) -> io::Result<()> {
        event["op"] = op.into();
        event["stream"] = self.name.as_str().into();
        (&*self.history).write_all(format!("{event}\n").as_bytes())
    }
}

fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64
}
