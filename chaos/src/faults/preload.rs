//! The libraries that are loaded into the processes of nodes: libfaketime for wall clocks, and a library for failing syncs.
//!
//! Both are loaded when a process starts, and do nothing until a file enables them.

use std::path::{Path, PathBuf};

use super::compiled::{compiled, compiler};
use super::{Refusal, effect};
use crate::cluster::Inner;
use crate::cluster::process::ProcessId;
use crate::cluster::state::{ActiveFault, NodeState, State, StateFile};
use crate::error::ChaosError;
use crate::fault::{Fault, FaultKind};
use crate::injection::{Effect, wall_ns};

/// The source of the library for failing syncs.
const FSYNC_SOURCE: &str = include_str!("fsync_error.c");
const FSYNC_LIBRARY: &str = "libchaos_fsync_error.so";
const CLOCK_LIBRARY: &str = "libfaketimeMT.so.1";
/// The directory for shared memory, and the prefixes of libfaketime's files there. The process id follows.
const SHARED_MEMORY: &str = "/dev/shm";
const LEFT_BY_CLOCKS: [&str; 2] = ["faketime_shm_", "sem.faketime_sem_"];
/// Ticks per second in proc(5), on every supported architecture.
const TICKS_PER_SECOND: u64 = 100;
const NS_PER_SECOND: i128 = 1_000_000_000;

/// Returns the path of libfaketime, as Debian's package installs it.
pub(crate) fn clock_library() -> Result<PathBuf, String> {
    let dirs = std::fs::read_dir("/usr/lib").map_err(|error| format!("cannot read /usr/lib: {error}"))?;
    dirs.filter_map(|dir| Some(dir.ok()?.path().join("faketime").join(CLOCK_LIBRARY)))
        .find(|path| path.exists())
        .ok_or_else(|| "libfaketime is not installed (apt-get install libfaketime)".into())
}

/// The environment variables that load the libraries into a node's process. Empty if this machine has neither library; the
/// faults are then skipped.
pub(crate) fn environment(
    file: &StateFile,
    state: &State,
    node: &NodeState,
) -> Result<Vec<(String, String)>, ChaosError> {
    let mut libraries = Vec::new();
    let mut environment = Vec::new();
    let mut set = |name: &str, value: String| environment.push((name.to_owned(), value));
    if compiler().is_ok() {
        let library = compiled(file, FSYNC_LIBRARY, FSYNC_SOURCE, &["-shared", "-fPIC"])?;
        libraries.push(library.display().to_string());
        set("CHAOS_FSYNC_SWITCH", fsync_switch(file, node.index).display().to_string());
    }
    if let Ok(library) = clock_library() {
        sweep_shared_memory();
        libraries.push(library.display().to_string());
        // The drift counts from the start of the new process.
        write_clock(file, state, node.index, wall_ns())?;
        set("FAKETIME_TIMESTAMP_FILE", clock_file(file, node.index).display().to_string());
        // The library reads the file once a second. Reading it for every query of the time would be too slow.
        set("FAKETIME_CACHE_DURATION", "0".into());
        set("FAKETIME_DONT_FAKE_MONOTONIC", "1".into());
        // Otherwise timed waits on the monotonic clock end at once, and the allocator's threads use whole cores.
        set("FAKETIME_FORCE_MONOTONIC_FIX", "0".into());
        set("NO_FAKE_STAT", "1".into());
    }
    if !libraries.is_empty() {
        set("LD_PRELOAD", libraries.join(" "));
    }
    Ok(environment)
}

/// Removes shared memory that libfaketime left behind for ended processes.
///
/// Its names contain the process id, and it removes them only at a normal exit. After a kill, another process with the same id
/// would find them and end at once.
pub(crate) fn sweep_shared_memory() {
    sweep(Path::new(SHARED_MEMORY));
}

fn sweep(directory: &Path) {
    let Ok(entries) = std::fs::read_dir(directory) else { return };
    for entry in entries.flatten() {
        let name = entry.file_name();
        let pid = LEFT_BY_CLOCKS.iter().find_map(|prefix| name.to_str()?.strip_prefix(prefix)?.parse().ok());
        if pid.is_some_and(|pid: u32| !Path::new(&format!("/proc/{pid}")).exists()) {
            // Another process may have removed it.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

fn fsync_switch(file: &StateFile, node: usize) -> PathBuf {
    file.root().join(format!("fsync-fails-{node}"))
}

fn clock_file(file: &StateFile, node: usize) -> PathBuf {
    file.root().join(format!("clock-{node}"))
}

/// Returns the processes of the nodes. Skips the fault unless all of them have loaded the library.
fn loaded(cluster: &Inner, active: &ActiveFault, library: &str) -> Result<Vec<(usize, ProcessId)>, Refusal> {
    let processes = super::process::running(cluster, active)?;
    for (node, process) in &processes {
        let maps = std::fs::read_to_string(format!("/proc/{}/maps", process.pid)).unwrap_or_default();
        if !maps.contains(library) {
            return Err(Refusal::Skipped(format!(
                "node {node} was started without {library}: its template needs with_faults, and its program must not be static"
            )));
        }
    }
    Ok(processes)
}

pub(super) fn fail_syncs(cluster: &Inner, active: &ActiveFault) -> Result<Vec<Effect>, Refusal> {
    compiler().map_err(Refusal::Skipped)?;
    loaded(cluster, active, FSYNC_LIBRARY)?;
    let mut effects = Vec::new();
    for &node in &active.nodes {
        let path = fsync_switch(&cluster.file, node);
        std::fs::write(&path, "").map_err(ChaosError::io(format!("write {}", path.display())))?;
        effects.push(effect(node, "fsync and fdatasync fail with EIO".into()));
    }
    Ok(effects)
}

/// Stops the failures on nodes where no other fault needs them.
pub(super) fn let_syncs_succeed(cluster: &Inner, active: &ActiveFault) -> Result<(), ChaosError> {
    let state = cluster.file.read()?;
    for &node in &active.nodes {
        let path = fsync_switch(&cluster.file, node);
        let wanted = state.faults_of(node).any(|other| other.fault.kind() == FaultKind::FsyncError);
        if !wanted && path.exists() {
            std::fs::remove_file(&path).map_err(ChaosError::io(format!("remove {}", path.display())))?;
        }
    }
    Ok(())
}

/// The number of a node's syncs that failed since the fault was installed.
pub(crate) fn failed_syncs(file: &StateFile, node: usize) -> u64 {
    std::fs::metadata(fsync_switch(file, node)).map_or(0, |metadata| metadata.len())
}

pub(super) fn tamper_with_clock(cluster: &Inner, active: &ActiveFault) -> Result<Vec<Effect>, Refusal> {
    clock_library().map_err(Refusal::Skipped)?;
    loaded(cluster, active, CLOCK_LIBRARY)?;
    set_clocks(cluster, active)?;
    let what = match active.fault {
        Fault::ClockJump { by_ms } => format!("the wall clock jumps by {by_ms:+} ms within a second"),
        Fault::ClockDrift { ppm } => format!("the wall clock drifts by {ppm} ppm"),
        _ => String::new(),
    };
    Ok(active.nodes.iter().map(|node| effect(*node, what.clone())).collect())
}

/// Sets the wall clocks of the nodes according to all their faults.
pub(super) fn set_clocks(cluster: &Inner, active: &ActiveFault) -> Result<(), ChaosError> {
    let state = cluster.file.read()?;
    for &node in &active.nodes {
        if let Some(process) = state.node(node).process.filter(|process| process.is_alive()) {
            write_clock(&cluster.file, &state, node, born_ns(process)?)?;
        }
    }
    Ok(())
}

/// The start time of a process, in nanoseconds since the Unix epoch.
fn born_ns(process: ProcessId) -> Result<u64, ChaosError> {
    let text = std::fs::read_to_string("/proc/uptime").map_err(ChaosError::io("read /proc/uptime"))?;
    let uptime: f64 = text.split(' ').next().and_then(|seconds| seconds.parse().ok()).unwrap_or(0.0);
    let age = uptime - process.born_ticks as f64 / TICKS_PER_SECOND as f64;
    Ok(wall_ns().saturating_sub((age.max(0.0) * 1e9) as u64))
}

fn write_clock(file: &StateFile, state: &State, node: usize, born_ns: u64) -> Result<(), ChaosError> {
    let path = clock_file(file, node);
    let faults: Vec<&ActiveFault> = state.faults_of(node).collect();
    // Once a rate has been set, it remains until another one replaces it.
    let had_rate = std::fs::read_to_string(&path).is_ok_and(|before| before.contains('x'));
    replace(&path, &clock_line(&faults, born_ns, had_rate))
}

fn replace(path: &Path, content: &str) -> Result<(), ChaosError> {
    let next = path.with_extension("next");
    let written = std::fs::write(&next, content).and_then(|()| std::fs::rename(&next, path));
    written.map_err(ChaosError::io(format!("write {}", path.display())))
}

/// The configuration of libfaketime: an offset, and a rate that counts from the start of the process.
///
/// A drift with rate r that began at t0 must change the clock by r (t - t0). libfaketime adds offset + r (t - start).
fn clock_line(faults: &[&ActiveFault], born_ns: u64, had_rate: bool) -> String {
    let (mut offset_ns, mut ppm_total) = (0_i128, 0_i64);
    for active in faults {
        match active.fault {
            Fault::ClockJump { by_ms } => offset_ns += i128::from(by_ms) * 1_000_000,
            Fault::ClockDrift { ppm } => {
                ppm_total += ppm;
                offset_ns +=
                    i128::from(ppm) * (i128::from(born_ns) - i128::from(active.since_ns)) / 1_000_000;
            }
            _ => {}
        }
    }
    let sign = if offset_ns < 0 { '-' } else { '+' };
    let (seconds, rest) = (offset_ns.abs() / NS_PER_SECOND, offset_ns.abs() % NS_PER_SECOND);
    let rate = match ppm_total {
        0 if !had_rate => String::new(),
        ppm => format!(" x{:.6}", 1.0 + ppm as f64 / 1e6),
    };
    format!("{sign}{seconds}.{:06}{rate}\n", rest / 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn active(fault: Fault, since_s: u64) -> ActiveFault {
        ActiveFault { id: 1, fault, nodes: vec![1], since_ns: since_s * 1_000_000_000 }
    }

    #[test]
    fn only_what_belongs_to_nobody_is_swept() {
        let directory = tempfile::tempdir().unwrap();
        // Process ids are always smaller.
        let (mine, nobody) = (std::process::id(), 1_u32 << 30);
        let names = |pid: u32| [format!("faketime_shm_{pid}"), format!("sem.faketime_sem_{pid}")];
        let others = ["faketime_shm_x".to_owned(), format!("other_{nobody}")];
        let kept: Vec<String> = names(mine).into_iter().chain(others).collect();
        for name in kept.iter().chain(&names(nobody)) {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        sweep(directory.path());
        let left = |name: &String| directory.path().join(name).exists();
        assert!(kept.iter().all(left), "files of others were removed");
        assert!(!names(nobody).iter().any(left), "some files remain");
    }

    #[test]
    fn jumps_add_up_and_a_drift_begins_at_nothing() {
        let jump = |by_ms| active(Fault::ClockJump { by_ms }, 100);
        assert_eq!(clock_line(&[], 0, false), "+0.000000\n");
        assert_eq!(clock_line(&[&jump(1500), &jump(-3_600_000)], 0, false), "-3598.500000\n");
        assert_eq!(clock_line(&[], 0, true), "+0.000000 x1.000000\n");
        // The process started 20 s before the drift of 5%: without the offset, libfaketime would add 1 s at once.
        let drift = active(Fault::ClockDrift { ppm: 50_000 }, 100);
        assert_eq!(clock_line(&[&drift], 80_000_000_000, false), "-1.000000 x1.050000\n");
        // The clock of a process that starts 20 s after the drift began is 1 s ahead.
        assert_eq!(clock_line(&[&drift], 120_000_000_000, false), "+1.000000 x1.050000\n");
    }
}
