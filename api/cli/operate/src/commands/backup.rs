//! `ledgermq cluster backup` and `ledgermq cluster restore`

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use config::{Options, OptionsError, environment};
use indicatif::ProgressBar;
use serde_json::json;
use terminal::CommonArgs;
use terminal::exit::Failure;
use terminal::output::{OutputArgs, byte_progress, note};
use terminal::signals::Signals;
use wire::moment::print_unix_ms;
use wire::values::{ByteCount, parse_bytes};

use crate::backup::{
    Destination, Pace, Restored, Saved, SeedRestored, Target, restore, restore_seed, save, save_stopped,
    shape,
};
use crate::local::state::{BASE_PORT, LocalCluster, LocalDirectory, NODES_MAX, base_port};

/// Maximum time to abort unfinished uploads to a bucket.
const CLEAN_UP: Duration = Duration::from_secs(30);

/// Arguments of `cluster backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The destination: an empty directory, or s3://BUCKET/PREFIX
    to: String,
    /// Maximum bytes per second, such as 50MiB [default: unlimited]
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    rate: Option<u64>,
    /// Back up the stopped node with this data directory, instead of a running cluster
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Back up the stopped node even if it lacks broker groups: they are empty after a restore
    #[arg(long, requires = "data")]
    allow_missing: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `cluster restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The location of the backup: a directory, or s3://BUCKET/PREFIX
    from: String,
    /// The configuration file of a node of the new cluster, whose data directory is on this machine; may be repeated
    #[arg(long = "config", short = 'c', value_name = "FILE", required_unless_present = "data")]
    configs: Vec<PathBuf>,
    /// Succeed without a change if the node has data, or its cluster runs already; needs cluster.seeds
    #[arg(long, conflicts_with = "data")]
    if_new: bool,
    /// Create a cluster of `ledgermq local` in this directory, with all its nodes
    #[arg(long, value_name = "DIR", conflicts_with = "configs")]
    data: Option<PathBuf>,
    /// Number of nodes in the local cluster [default: as in the backup]
    #[arg(long, requires = "data", value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,
    /// The first node's port for clients, in the local cluster
    #[arg(long, requires = "data", value_name = "PORT", default_value_t = BASE_PORT, value_parser = base_port())]
    base_port: u16,
    #[command(flatten)]
    output: OutputArgs,
}

impl BackupArgs {
    /// Takes the backup.
    pub async fn run(self) -> Result<(), Failure> {
        // Report an unusable destination before the cluster is asked.
        let place = Destination::at(&self.to, true)?;
        let mut signals = Signals::listen()?;
        let bar = byte_progress(0, "backup");
        let saving = async {
            let (place, pace) = (place.clone(), Pace::new(self.rate));
            match &self.data {
                Some(data) => save_stopped(data, self.allow_missing, place, pace, &bar).await,
                None => save(&self.common.target.connect().await?, place, pace, &bar).await,
            }
        };
        let saved = tokio::select! {
            saved = saving => saved,
            name = signals.next() => Err(Failure::Failed(format!("{name} interrupted the backup in {place}"))
                .advise("repeat the command to continue")),
        };
        bar.finish_and_clear();
        clean_up(&place, &mut signals).await;
        let saved = saved?;
        warn_of(&saved.missing);
        self.common.output.print(&saved, || saved_text(&saved));
        Ok(())
    }
}

fn warn_of(missing: &[String]) {
    missing.iter().for_each(|gap| note(&format!("warning: the backup lacks {gap}")));
}

/// Aborts unfinished uploads, however the backup ended. A second signal interrupts this.
async fn clean_up(place: &Destination, signals: &mut Signals) {
    let left = tokio::select! {
        ended = tokio::time::timeout(CLEAN_UP, place.end_uploads()) => match ended {
            Ok(Ok(())) => return,
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => format!("no answer from {place} within {} s", CLEAN_UP.as_secs()),
        },
        name = signals.next() => format!("interrupted by a second {name}"),
    };
    note(&format!(
        "warning: {left}. Unfinished uploads may remain, and cost money until a lifecycle rule of the bucket deletes them"
    ));
}

fn saved_text(saved: &Saved) -> String {
    let groups: Vec<String> = saved
        .groups
        .iter()
        .map(|it| format!("{} up to entry {} from node {}", it.name, it.applied, it.node))
        .collect();
    let kept = match saved.kept_bytes {
        0 => String::new(),
        kept => format!(", {} of them from an earlier attempt", size(kept)),
    };
    format!(
        "backed up cluster {} to {} in {:.1} s: {} files, {}{kept}\n{}\nTo make a new cluster of it:\n  \
         ledgermq cluster restore {} --config FILE     (on each new node's machine)",
        saved.cluster,
        saved.to,
        saved.took_ms as f64 / 1000.0,
        saved.files,
        size(saved.bytes),
        groups.join("\n"),
        saved.to,
    )
}

fn size(bytes: u64) -> String {
    match bytes {
        0..1_048_576 => ByteCount(bytes).to_string(),
        _ => format!("{:.1} MiB", bytes as f64 / 1_048_576.0),
    }
}

impl RestoreArgs {
    /// Creates the data directories.
    pub async fn run(self) -> Result<(), Failure> {
        if let Some(data) = &self.data {
            return self.restore_local(&Destination::at(&self.from, false)?, data).await;
        }
        let options = self.configs.iter().map(|path| load(path, environment()));
        let options = options.collect::<Result<Vec<_>, _>>()?;
        if options.iter().any(|options| !options.cluster.seeds.is_empty()) {
            return self.restore_seed(&options).await;
        }
        if self.if_new {
            return Err(Failure::Usage(
                "--if-new needs cluster.seeds: without them this command cannot find out whether the cluster runs".to_owned(),
            ));
        }
        check_together(&options)?;
        let restored = restore_all(&Destination::at(&self.from, false)?, &options).await?;
        self.print(&restored, &next_step(&self.configs))
    }

    /// Restores a node that finds its cluster by `cluster.seeds`.
    async fn restore_seed(&self, options: &[Options]) -> Result<(), Failure> {
        let [node] = options else {
            return Err(Failure::Usage("with cluster.seeds a command restores one node".to_owned())
                .advise("run it for all nodes at the same time: they wait for each other"));
        };
        let mut signals = Signals::listen()?;
        let ended = tokio::select! {
            ended = restore_seed(&self.from, node, &byte_progress) => ended?,
            name = signals.next() => {
                return Err(Failure::Failed(format!("{name} interrupted the restore"))
                    .advise("repeat the command to continue"));
            }
        };
        let unchanged = match ended {
            SeedRestored::Done(restored) => {
                return self.print(&restored, &next_step(&self.configs));
            }
            SeedRestored::Continued => {
                "an earlier attempt had restored this node: its data is in place now".to_owned()
            }
            SeedRestored::NotNew(reason) if self.if_new => format!("nothing was restored: {reason}"),
            SeedRestored::NotNew(reason) => {
                return Err(Failure::Usage(format!("nothing was restored: {reason}")));
            }
        };
        self.output.print(&json!({ "note": unchanged }), || unchanged.clone());
        Ok(())
    }

    async fn restore_local(&self, place: &Destination, data: &Path) -> Result<(), Failure> {
        let directory = LocalDirectory::new(data)?;
        if let Some(cluster) = directory.read()? {
            let state = match cluster.nodes.iter().find(|node| node.is_alive()) {
                Some(node) => format!("a cluster runs in {} ({} is running)", directory.display(), node.name),
                None => format!("{} already contains a cluster", directory.display()),
            };
            return Err(
                Failure::Usage(format!("{state}. Nothing was changed")).advise("use another directory")
            );
        }
        let (nodes, groups) = shape(place).await?;
        let nodes = self.nodes.unwrap_or_else(|| u16::try_from(nodes).unwrap_or(NODES_MAX).min(NODES_MAX));
        let cluster = LocalCluster::new(nodes, groups, self.base_port);
        let options = cluster.nodes.iter().map(|node| {
            // The node's process gets this environment too.
            let written = directory.options(&cluster, node).to_toml();
            Options::parse(&written, &node.name, environment()).map_err(|error| wrong(&node.name, &error))
        });
        let options = options.collect::<Result<Vec<_>, _>>()?;
        check_together(&options)?;
        let restored = restore_all(place, &options).await?;
        directory.write(&cluster)?;
        let next = format!("ledgermq local start --data {}", data.display());
        self.print(&restored, &next)
    }

    fn print(&self, restored: &Restored, next: &str) -> Result<(), Failure> {
        warn_of(&restored.missing);
        self.output.print(restored, || restored_text(restored, next));
        Ok(())
    }
}

fn wrong(origin: impl std::fmt::Display, error: &OptionsError) -> Failure {
    Failure::Usage(format!("{origin}:\n{error}"))
}

/// Loads the configuration as `serve` does. The environment can have settings too, such as the data directory.
fn load(path: &Path, environment: impl IntoIterator<Item = (String, String)>) -> Result<Options, Failure> {
    Options::load(path, environment).map_err(|error| wrong(path.display(), &error))
}

fn next_step(configs: &[PathBuf]) -> String {
    let shown = configs.first().map_or_else(String::new, |path| path.display().to_string());
    format!("ledgermq serve --config {shown}     (after all nodes are restored from this backup)")
}

/// All nodes must have the same members in their configuration, or their logs would differ. They must also have different
/// ids and directories: an environment variable applies to all nodes that are restored together.
fn check_together(options: &[Options]) -> Result<(), Failure> {
    let Some((first, others)) = options.split_first() else { return Ok(()) };
    let differs =
        |other: &&Options| other.cluster.name != first.cluster.name || other.members() != first.members();
    if let Some(other) = others.iter().find(differs) {
        return Err(Failure::Usage(format!(
            "the configurations of node {} and node {} have different clusters or members: nothing was changed",
            first.node_id(),
            other.node_id()
        )));
    }
    let (mut ids, mut places) = (BTreeSet::new(), BTreeSet::new());
    match options.iter().find(|it| !ids.insert(it.node_id()) || !places.insert(&it.node.data)) {
        None => Ok(()),
        Some(other) => Err(Failure::Usage(format!(
            "two nodes have the id {} or the data directory {}: nothing was changed.",
            other.node_id(),
            other.node.data.display()
        ))
        .advise(
            "If this comes from a variable LEDGERMQ_NODE__..., restore one node at a time, each with its own environment",
        )),
    }
}

async fn restore_all(place: &Destination, options: &[Options]) -> Result<Restored, Failure> {
    let targets: Vec<Target<'_>> = options.iter().map(Target).collect();
    let bar = |total: u64, what: &str| -> ProgressBar { byte_progress(total, what) };
    restore(place, &targets, &bar).await
}

fn restored_text(restored: &Restored, next: &str) -> String {
    let groups: Vec<String> =
        restored.groups.iter().map(|(name, index)| format!("{name} up to entry {index}")).collect();
    format!(
        "restored the backup of cluster {} from {} into {} in {:.1} s: {}, {}\nTo start it:\n  {next}",
        restored.of_cluster,
        print_unix_ms(restored.taken_unix_ms as i64),
        restored.data.join(", "),
        restored.took_ms as f64 / 1000.0,
        size(restored.bytes),
        groups.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_looks_for_data_where_the_node_will() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("node.toml");
        std::fs::write(&path, "[node]\ndata = \"/of/the/file\"\n").unwrap();
        let variable = |name: &str, value: &str| [(name.to_owned(), value.to_owned())];
        let options = load(&path, variable("LEDGERMQ_NODE__DATA", "/of/the/environment")).unwrap();
        assert_eq!(options.node.data, Path::new("/of/the/environment"));
        let refused = load(&path, variable("LEDGERMQ_NODE__DATE", "/x")).unwrap_err().to_string();
        assert!(refused.contains("did you mean `LEDGERMQ_NODE__DATA`?"), "{refused}");
    }

    #[test]
    fn two_nodes_have_two_directories() {
        let cluster = LocalCluster::new(2, 1, 8081);
        let directory = LocalDirectory::new(Path::new("/cluster")).unwrap();
        let mut options: Vec<Options> =
            cluster.nodes.iter().map(|node| directory.options(&cluster, node)).collect();
        check_together(&options).unwrap();
        options[1].node.data = options[0].node.data.clone();
        let refused = check_together(&options).unwrap_err().to_string();
        assert!(refused.contains("the data directory /cluster/node1/data"), "{refused}");
    }
}
