//! The [`Identity`] of a running node. Each change also goes into `node.json`.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError, RwLock};

use machine::names::NodeId;

use crate::membership::identity::Identity;

/// The identity, and the data directory that stores it.
pub(super) struct IdentityFile {
    // Locks for data that is seldom read and rarely changes. Never locked across an await.
    identity: RwLock<Identity>,
    /// Locked while the identity is changed and written, so that the last change is also the last one on disk.
    writing: Mutex<()>,
    data: PathBuf,
}

impl IdentityFile {
    pub(super) fn new(identity: Identity, data: PathBuf) -> IdentityFile {
        IdentityFile { identity: RwLock::new(identity), writing: Mutex::default(), data }
    }

    pub(super) fn get(&self) -> Identity {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// See [`Identity::original`].
    pub(super) fn original(&self) -> BTreeSet<NodeId> {
        self.identity.read().unwrap_or_else(PoisonError::into_inner).original.clone()
    }

    /// As [`IdentityFile::try_note`], but only logs a failure.
    pub(super) fn note(&self, change: impl FnOnce(&mut Identity)) {
        if let Err(error) = self.try_note(change) {
            tracing::error!(target: "raft::membership::members", %error, "cannot write node.json");
        }
    }

    /// Changes the identity, and writes it. If the write fails, the change still applies to this process, and the next change
    /// writes it, too.
    pub(super) fn try_note(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let _one = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = {
            let mut identity = self.identity.write().unwrap_or_else(PoisonError::into_inner);
            change(&mut identity);
            identity.clone()
        };
        changed.write(&self.data)
    }

    /// Changes the identity only if the change can be written.
    pub(super) fn note_durably(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let _one = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut changed = self.get();
        change(&mut changed);
        changed.write(&self.data)?;
        *self.identity.write().unwrap_or_else(PoisonError::into_inner) = changed;
        Ok(())
    }
}
