//! Restarts all nodes while delayed messages wait and there are no calls.
//!
//! A starting node reads from its tables which messages wait, and until when. Load would hide errors in that, because the
//! leader checks the timers again after each new message. Here there are no new messages, and the waiting ones become due at
//! the same time, more than one release can deliver.

use std::time::Duration;

use anyhow::Context;
use checkers::history::Call;

use super::final_reads::FinalReads;
use crate::client::Ended;
use crate::cluster::Brokers;
use crate::limits::{ALL_STOPPED_WITHIN, CONVERGENCE_MAX, STOP_PATIENCE, WAITING_PER_GROUP};
use crate::workload::{Arena, DELAY_TOPIC, wait_through};

/// The description of the restart in the history.
pub const RESTART: &str = "restart of all nodes during delays";

/// Restarts all nodes after `settle`, when all earlier delayed messages are due.
pub async fn while_messages_wait(brokers: &Brokers, arena: &Arena, settle: Duration, reads: &mut FinalReads) {
    let restarted = async {
        tokio::time::sleep(settle).await;
        let begun = arena.recorder.begin(arena.recorder.process());
        let ended = restart(brokers, reads).await;
        arena.recorder.end(begun, &ended, Call::Administer { what: RESTART.to_owned() });
    };
    let count = WAITING_PER_GROUP * brokers.shape().broker_groups;
    wait_through(arena, count, settle + ALL_STOPPED_WITHIN, restarted).await;
}

async fn restart(brokers: &Brokers, reads: &mut FinalReads) -> Ended<()> {
    if let Err(error) = stop_and_start(brokers).await {
        let why = format!("cannot restart the nodes: {error:#}");
        reads.failures.push(why.clone());
        return Ended::Info { why };
    }
    match serve(brokers).await {
        Ok(()) => Ended::Ok(()),
        Err(error) => {
            let why = format!("after a restart of all nodes: {error:#}");
            reads.defects.push(why.clone());
            Ended::Info { why }
        }
    }
}

async fn stop_and_start(brokers: &Brokers) -> anyhow::Result<()> {
    // A starting replica reads unapplied entries from its log, which would hide errors in its tables.
    brokers.converged(CONVERGENCE_MAX).await.context("the replicas did not catch up")?;
    for node in 1..=brokers.size() {
        brokers.blocking(move |cluster| cluster.stop(node, STOP_PATIENCE)).await?;
    }
    brokers.start_stopped().await
}

/// Waits until the leader of each broker group answers.
async fn serve(brokers: &Brokers) -> anyhow::Result<()> {
    brokers.ready().await?;
    brokers.client("jepsen-restart").queues(DELAY_TOPIC).await?;
    Ok(())
}
