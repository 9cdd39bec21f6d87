//! Keeps the output of a job in one piece: concurrent jobs take turns at the outlet.
//!
//! A job takes its turn when its command has ended, so a slow command holds back no other job. Only an output that is too large
//! for memory takes the turn earlier, and keeps it to its end.

use std::io;
use std::sync::Arc;

use super::outlet::{Outlet, Passed, Turn};
use crate::limits::EXEC_HELD_BYTES_MAX;

/// The output of one job on its way to an outlet.
#[derive(Default)]
pub struct JobOutput {
    /// The bytes that are not passed on yet.
    held: Vec<u8>,
    turn: Option<Turn>,
    passed: Passed,
}

impl JobOutput {
    /// Adds the next bytes of the command.
    pub async fn add(&mut self, outlet: &Arc<Outlet>, chunk: &[u8]) -> io::Result<()> {
        self.held.extend_from_slice(chunk);
        if outlet.is_shared() && self.turn.is_none() && self.held.len() <= EXEC_HELD_BYTES_MAX {
            return Ok(());
        }
        self.pass_on(outlet).await
    }

    /// Lets other jobs write. Call it when the command has closed its output.
    pub fn end_turn(&mut self) {
        self.turn = None;
    }

    /// Passes on the rest.
    pub async fn finish(mut self, outlet: &Arc<Outlet>) -> io::Result<Passed> {
        if !self.held.is_empty() {
            self.pass_on(outlet).await?;
        }
        Ok(self.passed)
    }

    async fn pass_on(&mut self, outlet: &Arc<Outlet>) -> io::Result<()> {
        let turn = match self.turn.take() {
            Some(turn) => turn,
            None => outlet.turn().await,
        };
        let (passed, turn) = outlet.pass_on(std::mem::take(&mut self.held), self.passed, turn).await?;
        (self.passed, self.turn) = (passed, Some(turn));
        Ok(())
    }
}
