//! `ledgermq debug`

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use client::access::Broker;
use config::Options;
use doctor::cluster_view::ClusterView;
use proto::admin;
use raft::node::DataLock;
use serde_json::{Value, json};
use terminal::exit::Failure;
use terminal::output::{self, Format, note, spinner};
use terminal::{CommonArgs, Running, ask};

use super::doctor::{examine, status};
use super::log;
use crate::bundle::{Bundle, Redacted, fetch, last_lines, system};
use crate::machine;

const DIGEST_TIMEOUT: Duration = Duration::from_secs(120);

/// `ledgermq debug ...`
#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Collect information for troubleshooting in one file, without secrets
    #[command(
        after_help = "The file contains the status and metrics of every node that answers, the findings of `cluster doctor`, \
and the versions, limits and system information of this machine. Options add the configuration, the ends of log files, \
digests of all replicas, and the heads of a stopped node's logs. It contains no messages. Values of the configuration that \
could be secret are removed from all files. Check the file before you share it.

Examples:
  ledgermq debug bundle --out bundle.tar.gz
  ledgermq debug bundle --out bundle.tar.gz --config node.toml --log-file node.log
  ledgermq debug bundle --out bundle.tar.gz --data /var/lib/ledgermq --digest"
    )]
    Bundle(BundleArgs),
}

/// Arguments of `debug bundle`.
#[derive(Debug, Args)]
pub struct BundleArgs {
    /// The file to write, or `-` for standard output
    #[arg(long, value_name = "FILE.tar.gz")]
    out: PathBuf,
    /// Add the configuration of a node
    #[arg(long, short = 'c', value_name = "FILE")]
    config: Option<PathBuf>,
    /// Add the last lines of this log file of a node; may be repeated
    #[arg(long = "log-file", value_name = "FILE")]
    log_files: Vec<PathBuf>,
    /// Number of lines from each log file
    #[arg(long, default_value_t = 2000, value_name = "N")]
    lines: usize,
    /// Add information about this data directory: its disk, and the heads of its logs if the node does not run
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Add digests of all replicas: every node reads all its tables
    #[arg(long)]
    digest: bool,
    #[command(flatten)]
    common: CommonArgs,
}

impl DebugCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            DebugCommand::Bundle(args) => args.run().await,
        }
    }
}

impl BundleArgs {
    async fn run(self) -> Result<(), Failure> {
        let bar = spinner("collecting");
        let mut bundle = Bundle::default();
        let unix_s = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let (redacted, options) = self.configuration(&mut bundle);
        bundle.add_json("about.json", &json!({ "version": env!("CARGO_PKG_VERSION"), "unix_s": unix_s }));
        bundle.add("system.txt", system());
        let machine = machine::findings("this machine", self.data.as_deref(), options.as_ref());
        bundle.add_json("machine.json", &json!(machine));
        // A bundle is often needed because the cluster does not answer.
        if let Err(failure) = self.ask_cluster(&mut bundle).await {
            bundle.add("cluster-error.txt", format!("{failure}\n"));
            bar.suspend(|| note(&format!("warning: the bundle has nothing from the cluster: {failure}")));
        }
        for (number, path) in self.log_files.iter().enumerate() {
            let said = last_lines(path, self.lines).unwrap_or_else(|error| format!("{error}\n"));
            bundle.add(format!("logs/{}-{}", number + 1, file_name(path)), said);
        }
        if let Some(data) = &self.data {
            bundle.add_json("log-heads.json", &log_heads(data));
        }
        bar.finish_and_clear();
        let is_free = self.common.output.output == Format::Text && !io::stdout().is_terminal();
        if output::is_named_by(&self.out, is_free) {
            let printed = bundle.packed(&redacted, unix_s).and_then(|packed| output::try_bytes(&packed));
            printed.unwrap_or_else(|error| output::lost(&error));
            note("note: check the bundle before you share it");
            return Ok(());
        }
        let written = bundle.write(&self.out, &redacted, unix_s);
        let out = self.out.display();
        let bytes = written.map_err(|error| Failure::io(format!("write {out}"), &error))?;
        let value = json!({ "out": self.out, "bytes": bytes, "files": bundle.names() });
        self.common.output.print(&value, || {
            let names = bundle.names().join("\n  ");
            format!("{out} ({bytes} bytes) contains:\n  {names}\nCheck the file before you share it.")
        });
        Ok(())
    }

    fn configuration(&self, bundle: &mut Bundle) -> (Redacted, Option<Options>) {
        let Some(path) = &self.config else { return (Redacted::default(), None) };
        let redacted = match (Options::load(path, config::environment()), credentials::text::read(path)) {
            (Ok(options), _) => (Redacted::of(&options.to_toml()), Some(options)),
            // The configuration is invalid. The error can quote secrets, so it is left out.
            (Err(_), Ok(text)) => (Redacted::of(&text), None),
            (Err(_), Err(error)) => {
                bundle.add("config-error.txt", format!("{error}\n"));
                return (Redacted::default(), None);
            }
        };
        bundle.add("config.toml", redacted.0.config());
        redacted
    }

    async fn ask_cluster(&self, bundle: &mut Bundle) -> Result<(), Failure> {
        let broker = &self.common.target.connect().await?;
        let status = status(broker).await?;
        let nodes: Vec<(String, String)> =
            status.nodes.iter().map(|node| (node.name.clone(), node.http.clone())).collect();
        bundle.add_json("cluster-status.json", &json!(ClusterView::from(status)));
        match examine(broker).await {
            Ok(findings) => bundle.add_json("doctor.json", &json!(findings)),
            Err(failure) => bundle.add("doctor-error.txt", format!("{failure}\n")),
        }
        for (name, http) in nodes {
            match fetch(&http, "/metrics", &broker.headers).await {
                Ok(metrics) => bundle.add(format!("metrics/{name}.txt"), metrics),
                Err(error) => bundle.add(format!("metrics/{name}-error.txt"), format!("{error}\n")),
            }
        }
        if self.digest {
            bundle.add_json("digest.json", &digests(broker).await);
        }
        Ok(())
    }
}

fn file_name(path: &Path) -> String {
    path.file_name().map_or_else(|| "log".to_owned(), |name| name.to_string_lossy().into_owned())
}

/// The heads of the logs, if the node does not run. A running node writes to them.
fn log_heads(data: &Path) -> Value {
    // Taking the lock would create a missing directory.
    if !data.is_dir() {
        return json!({ "error": "the directory does not exist" });
    }
    let heads = DataLock::take(data)
        .map_err(|error| Failure::Failed(error.to_string()))
        .and_then(|_lock| log::heads(data, 0));
    match heads {
        Ok(heads) => json!(heads),
        Err(failure) => json!({ "error": failure.to_string() }),
    }
}

async fn digests(broker: &Broker) -> Value {
    let timeout_ms = DIGEST_TIMEOUT.as_millis() as u64;
    let request = admin::DigestReplicasRequest { group: String::new(), timeout_ms };
    match ask!(broker.digest_replicas(request), DIGEST_TIMEOUT * 2) {
        Err(error) => json!({ "error": error.to_string() }),
        Ok(answer) => {
            let replica = |it: &admin::ReplicaDigest| {
                json!({
                    "group": it.group, "node": it.node, "applied_index": it.applied_index,
                    "digest": format!("{:016x}", it.checksum), "rows": it.rows, "took_ms": it.took_ms,
                    "error": it.error,
                })
            };
            json!(answer.replicas.iter().map(replica).collect::<Vec<_>>())
        }
    }
}
