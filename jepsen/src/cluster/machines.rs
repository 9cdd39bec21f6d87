//! What an operator does with the machines of a cluster: asks `/readyz`, runs commands, copies disks, and starts clones.

use std::fs::{self, File};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use ::client::tls::ByteStream;
use anyhow::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::settings::{CLONE_PORTS_ABOVE, HTTP_PORT, clone_settings};
use super::{Brokers, HOST, Keys, last_words};
use crate::limits::{ADMIN_TIMEOUT, COMMAND_TIMEOUT};

/// The answer of `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    Ready,
    /// With the reason that the node gave.
    NotReady(String),
    Silent,
}

/// A second process with the data of a node. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct NodeClone {
    pub process: Child,
    host: IpAddr,
    output: PathBuf,
    keys: Option<Arc<Keys>>,
}

impl NodeClone {
    pub async fn readiness(&self) -> Readiness {
        readiness(self.keys.as_deref(), self.host, HTTP_PORT + CLONE_PORTS_ABOVE).await
    }

    pub fn last_words(&self) -> String {
        last_words(&self.output)
    }
}

impl Brokers {
    /// A path in the directory of the cluster, on no node's disk.
    pub(crate) fn scratch(&self, name: &str) -> PathBuf {
        self.cluster.state_file().with_file_name(name)
    }

    pub(crate) async fn readiness(&self, node: usize) -> Readiness {
        readiness(self.keys.as_deref(), self.cluster.node(node).address(), HTTP_PORT).await
    }

    /// Runs a command of the broker's binary against a node.
    pub(crate) async fn command(&self, node: usize, arguments: &[&str]) -> anyhow::Result<()> {
        let mut command = Command::new(self.binary.path());
        command.args(arguments).args(["--endpoint", &self.addresses()[node - 1]]);
        command.envs(self.keys.iter().flat_map(|keys| keys.of_command()));
        let what = format!("`ledgermq {}`", arguments.join(" "));
        timeout(COMMAND_TIMEOUT, run(command)).await.context("no end in time").flatten().context(what)
    }

    /// Starts a clone of a node from an image, on this host's address. It keeps the node's name unless it is `renamed`.
    pub(crate) async fn start_clone(
        &self,
        node: usize,
        image: &Path,
        renamed: bool,
    ) -> anyhow::Result<NodeClone> {
        let [data, settings, output] = ["clone", "clone.toml", "clone.log"].map(|name| self.scratch(name));
        copy_directory(image, &data).await?;
        keep_birth(&data)?;
        let host = self.cluster.host_address();
        let addresses: Vec<IpAddr> = self.cluster.nodes().iter().map(chaos::Node::address).collect();
        let name = if renamed { "clone".to_owned() } else { format!("node{node}") };
        fs::write(
            &settings,
            clone_settings(self.shape.broker_groups, &addresses, (node, &name), host, &data),
        )?;
        let log = File::create(&output)?;
        let process = Command::new(self.binary.path())
            .args(["serve", "--config"])
            .arg(settings)
            .envs(&self.template.environment)
            .envs(self.keys.iter().flat_map(|keys| keys.of_node(HOST)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?;
        Ok(NodeClone { process, host, output, keys: self.keys() })
    }
}

async fn readiness(keys: Option<&Keys>, host: IpAddr, port: u16) -> Readiness {
    let ask = async {
        let mut stream: Box<dyn ByteStream> = match keys {
            None => Box::new(TcpStream::connect((host, port)).await?),
            Some(keys) => {
                let uri = format!("https://{host}:{port}").parse().map_err(std::io::Error::other)?;
                Box::new(keys.tls.dial_http(&uri).await?)
            }
        };
        let request = format!("GET /readyz HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.map(|_| answer)
    };
    match timeout(ADMIN_TIMEOUT, ask).await {
        Ok(Ok(answer)) if answer.starts_with("HTTP/1.1 200") => Readiness::Ready,
        Ok(Ok(answer)) => answer
            .split_once("\r\n\r\n")
            .map_or(Readiness::Silent, |(_, body)| Readiness::NotReady(body.trim().to_owned())),
        _ => Readiness::Silent,
    }
}

async fn run(mut command: Command) -> anyhow::Result<()> {
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Removes a directory, if it exists.
pub(crate) async fn remove_directory(path: &Path) -> anyhow::Result<()> {
    match tokio::fs::remove_dir_all(path).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", path.display())),
    }
}

/// Replaces a directory by a copy of another one. The unused part of a segment takes no space in the copy.
pub(crate) async fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    remove_directory(to).await?;
    let mut command = Command::new("cp");
    command.args(["-a", "--sparse=always"]).arg(from).arg(to);
    run(command).await.with_context(|| format!("cannot copy {}", from.display()))
}

/// Makes a copied data directory look like the image of a whole disk, on which files keep their times of creation. A node
/// recognizes a copy by that time of `run.json`, which the file contains.
pub(crate) fn keep_birth(data: &Path) -> anyhow::Result<()> {
    let path = data.join("run.json");
    let text = match fs::read(&path) {
        // Older versions have no such file.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        read => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let mut run: serde_json::Value = serde_json::from_slice(&text)?;
    let created = fs::metadata(&path)?.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    run["birth"] = created.map_or(0, |since| since.as_nanos() as u64).into();
    Ok(fs::write(&path, run.to_string())?)
}
