//! Power failures of a node.
//!
//! The node's file system is shut down without a flush of its journal, so unsynced data is lost. Peers receive nothing more,
//! not even the end of a connection.

use std::time::Duration;

use rustix::process::Signal;

use super::process::{gone, running};
use super::{Refusal, disk, effect, network};
use crate::cluster::Inner;
use crate::cluster::state::{ActiveFault, Lock, State};
use crate::cluster::volume::Volume;
use crate::error::ChaosError;
use crate::injection::Effect;
use crate::tool;

/// Shuts ext4 file systems down with the ioctl EXT4_IOC_SHUTDOWN, `_IOR('X', 125, __u32)`, and EXT4_GOING_FLAGS_NOLOGFLUSH, 2
/// (Linux, `fs/ext4/ext4.h`). It uses Python because an ioctl needs unsafe code in Rust.
const SHUTDOWN: &str = "\
import fcntl, os, struct, sys
for path in sys.argv[1:]:
    directory = os.open(path, os.O_RDONLY)
    fcntl.ioctl(directory, 0x8004587d, struct.pack('I', 2))
    os.close(directory)
";

/// How long a process may take to stop, unless a disk blocks it.
const STOPS_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn fail(cluster: &Inner, lock: &Lock, active: &ActiveFault) -> Result<Vec<Effect>, Refusal> {
    let state = cluster.file.read()?;
    disk::refused(&state, active)?;
    network::refused(&state)?;
    python().map_err(Refusal::Skipped)?;
    let processes = running(cluster, active)?;
    let volumes: Vec<Volume> = active.nodes.iter().map(|node| Volume::of(&cluster.file, *node)).collect();
    // The ioctl would otherwise shut down the file system that has the mount point.
    if let Some(volume) = volumes.iter().find(|volume| volume.mounted().is_none()) {
        return Err(Refusal::Skipped(format!("{} is not mounted", volume.mount.display())));
    }
    // The network first, so that peers notice nothing of the next steps.
    network::apply(&state)?;
    for (_, process) in &processes {
        process.signal(Signal::STOP)?;
    }
    for (_, process) in &processes {
        // The process must not notice that its disk fails.
        process.wait_stopped(STOPS_WITHIN);
    }
    let mounts: Vec<String> = volumes.iter().map(|volume| volume.mount.display().to_string()).collect();
    let arguments: Vec<&str> =
        ["-I", "-c", SHUTDOWN].into_iter().chain(mounts.iter().map(String::as_str)).collect();
    tool::run(&python().map_err(Refusal::Skipped)?, &arguments)?;
    for (_, process) in &processes {
        process.signal(Signal::KILL)?;
    }
    for (node, process) in &processes {
        gone(cluster, *node, *process)?;
    }
    for (node, volume) in active.nodes.iter().zip(&volumes) {
        remount(cluster, lock, &state, *node, volume)?;
    }
    let what = |(node, process): &(usize, crate::cluster::process::ProcessId)| {
        effect(*node, format!("process {} and all unsynced data are lost", process.pid))
    };
    Ok(processes.iter().map(what).collect())
}

fn remount(
    cluster: &Inner,
    lock: &Lock,
    state: &State,
    node: usize,
    volume: &Volume,
) -> Result<(), ChaosError> {
    // The throttle belongs to the loop device, which may change.
    disk::set_throttle(volume, 0)?;
    if volume.mounted().is_some() {
        volume.unmount()?;
    }
    volume.unmount_copies()?;
    volume.mount(lock)?;
    disk::throttle(cluster, state, node).map(|_| ())
}

/// Restores the network after a power failure. The caller starts the nodes.
pub(super) fn come_back(cluster: &Inner, lock: &Lock, active: &ActiveFault) -> Result<(), ChaosError> {
    let state = cluster.file.read()?;
    for &node in &active.nodes {
        let volume = Volume::of(&cluster.file, node);
        if volume.takes_files() {
            continue;
        }
        // The injection was interrupted.
        if let Some(process) = state.node(node).process {
            process.signal(Signal::KILL)?;
            gone(cluster, node, process)?;
        }
        remount(cluster, lock, &state, node, &volume)?;
    }
    network::apply(&state)
}

/// Prefers the system's Python: one in PATH may be a slow wrapper.
pub(crate) fn python() -> Result<String, String> {
    ["/usr/bin/python3", "python3"]
        .into_iter()
        .find(|name| tool::find(name).is_some())
        .map(str::to_owned)
        .ok_or_else(|| "python3 is not installed; it sends the ioctl".into())
}
