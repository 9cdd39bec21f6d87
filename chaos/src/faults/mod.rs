//! Installs and removes faults.
//!
//! A fault is added to the state file before anything is done, and removed from it after all of it is undone. The state of a
//! node, a link or a clock follows from all active faults, so faults that overlap can be healed in any order.

pub(crate) mod compiled;
pub(crate) mod corruption;
pub(crate) mod delay;
pub(crate) mod disk;
mod hidden;
pub(crate) mod network;
pub(crate) mod power;
pub(crate) mod preload;
mod process;

use std::sync::Arc;

use crate::cluster::Inner;
use crate::cluster::state::{ActiveFault, Lock};
use crate::error::ChaosError;
use crate::fault::Fault;
use crate::injection::{Effect, Guard, Injected, wall_ns};
use crate::limits::ACTIVE_FAULTS_MAX;

/// Creates an effect without damage to a file.
fn effect(node: usize, what: String) -> Effect {
    Effect { node, what, damage: None }
}

/// Why a fault was not installed.
pub(crate) enum Refusal {
    /// It is not supported; nothing was done.
    Skipped(String),
    /// An error on the way.
    Failed(ChaosError),
}

impl From<ChaosError> for Refusal {
    fn from(error: ChaosError) -> Refusal {
        Refusal::Failed(error)
    }
}

/// Injects a fault into these nodes.
pub(crate) fn inject(cluster: &Arc<Inner>, fault: &Fault, nodes: &[usize]) -> Injected {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    nodes.dedup();
    match try_inject(cluster, fault, &nodes) {
        Ok((id, effects)) => Injected::Installed(Guard {
            cluster: Arc::clone(cluster),
            id: (!fault.is_one_shot()).then_some(id),
            fault: fault.clone(),
            nodes,
            effects,
            installed_ns: wall_ns(),
        }),
        Err((_, Refusal::Skipped(why))) => Injected::Skipped { why },
        Err((Some(id), Refusal::Failed(error))) => match cluster.remove_fault(id) {
            Ok(()) => Injected::Indeterminate { why: format!("{error}; the fault was removed") },
            Err(undo) => {
                Injected::Indeterminate { why: format!("{error}; and the fault cannot be removed: {undo}") }
            }
        },
        Err((None, Refusal::Failed(error))) => Injected::Skipped { why: error.to_string() },
    }
}

/// Returns the id of the fault with its effects. An error has the id if something may have been done.
fn try_inject(
    cluster: &Inner,
    fault: &Fault,
    nodes: &[usize],
) -> Result<(u64, Vec<Effect>), (Option<u64>, Refusal)> {
    let before = |error: ChaosError| (None, Refusal::Failed(error));
    if nodes.is_empty() {
        return Err((None, Refusal::Skipped("no nodes selected".into())));
    }
    let lock = cluster.file.lock().map_err(before)?;
    let state = cluster.file.read().map_err(before)?;
    if state.active.len() >= ACTIVE_FAULTS_MAX {
        let why = format!("the limit of {ACTIVE_FAULTS_MAX} active faults is reached: heal some");
        return Err((None, Refusal::Skipped(why)));
    }
    let active = ActiveFault {
        id: state.next_fault,
        fault: fault.clone(),
        nodes: nodes.to_vec(),
        since_ns: wall_ns(),
    };
    let record = |file: &crate::cluster::state::StateFile| {
        file.update(&lock, |state| {
            state.next_fault += 1;
            state.active.push(active.clone());
        })
    };
    record(&cluster.file).map_err(before)?;
    let ending = match fault {
        Fault::Terminate { .. } => process::terminate(cluster, &active),
        _ => Ok(Vec::new()),
    };
    let (ending, installed) = match ending {
        Ok(ending) => (ending, install(cluster, &lock, &active)),
        Err(refusal) => (Vec::new(), Err(refusal)),
    };
    if fault.is_one_shot() || matches!(installed, Err(Refusal::Skipped(_))) {
        forget(cluster, &lock, active.id).map_err(|error| (Some(active.id), Refusal::Failed(error)))?;
    }
    drop(lock);
    let complete = installed.and_then(|effects| match fault {
        Fault::Terminate { grace_ms } => Ok(process::ended(cluster, &ending, *grace_ms)?),
        _ => Ok(effects),
    });
    match complete {
        Ok(effects) => Ok((active.id, effects)),
        Err(refusal) => Err((Some(active.id), refusal)),
    }
}

/// Installs a fault. Checks all requirements before it changes anything.
fn install(cluster: &Inner, lock: &Lock, active: &ActiveFault) -> Result<Vec<Effect>, Refusal> {
    match &active.fault {
        Fault::Kill {} => process::kill(cluster, active),
        Fault::Pause {} => process::pause(cluster, active),
        // SIGTERM was sent before. The wait for the end follows without the lock.
        Fault::Terminate { .. } => Ok(Vec::new()),
        Fault::Restart {} => process::restart(cluster, lock, active),
        Fault::PowerFailure {} => power::fail(cluster, lock, active),
        Fault::Partition { .. } => network::partition(cluster, active),
        Fault::Loss { .. } => network::loss(cluster, active),
        Fault::Delay { .. } => delay::delay(cluster, lock, active),
        Fault::ClockJump { .. } | Fault::ClockDrift { .. } => preload::tamper_with_clock(cluster, active),
        Fault::DiskFull { leave_bytes } => disk::fill(cluster, active, *leave_bytes),
        Fault::DiskStall {} => disk::freeze(cluster, lock, active),
        Fault::DiskSlow { .. } => disk::slow(cluster, active),
        Fault::FsyncError {} => preload::fail_syncs(cluster, active),
        Fault::Corrupt { .. } => corruption::corrupt(cluster, active),
        Fault::Hide { path } => hidden::hide(cluster, active, path),
    }
}

/// Restores the nodes after the fault was removed from the state file.
fn uninstall(cluster: &Inner, lock: &Lock, active: &ActiveFault) -> Result<(), ChaosError> {
    match &active.fault {
        Fault::Kill {} | Fault::Terminate { .. } => process::start_again(cluster, lock, active),
        Fault::Pause {} => process::go_on(cluster, active),
        Fault::PowerFailure {} => {
            power::come_back(cluster, lock, active)?;
            process::start_again(cluster, lock, active)
        }
        Fault::Partition { .. } | Fault::Loss { .. } => network::apply(&cluster.file.read()?),
        Fault::Delay { .. } => delay::undelay(cluster, lock, active),
        Fault::ClockJump { .. } | Fault::ClockDrift { .. } => preload::set_clocks(cluster, active),
        Fault::DiskFull { .. } => disk::empty(cluster, active),
        Fault::DiskStall {} => disk::thaw(cluster, active),
        Fault::DiskSlow { .. } => disk::unslow(cluster, active),
        Fault::FsyncError {} => preload::let_syncs_succeed(cluster, active),
        Fault::Hide { path } => hidden::show(cluster, active, path),
        Fault::Restart {} | Fault::Corrupt { .. } => Ok(()),
    }
}

fn forget(cluster: &Inner, lock: &Lock, id: u64) -> Result<(), ChaosError> {
    cluster.file.update(lock, |state| state.active.retain(|active| active.id != id))
}

impl Inner {
    /// Heals a fault. Succeeds if the fault is already gone. If healing fails, the fault stays in the state file.
    pub(crate) fn remove_fault(&self, id: u64) -> Result<(), ChaosError> {
        if self.is_closed() {
            return Ok(());
        }
        let lock = self.file.lock()?;
        let state = self.file.read()?;
        let Some(active) = state.active.iter().find(|active| active.id == id) else {
            return Ok(());
        };
        forget(self, &lock, id)?;
        uninstall(self, &lock, active).inspect_err(|_| {
            let again = self.file.update(&lock, |state| state.active.push(active.clone()));
            debug_assert!(again.is_ok(), "cannot restore the fault in the state file: {again:?}");
        })
    }
}
