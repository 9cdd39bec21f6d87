//! Commands that a client of this node executes. It gets them over its telemetry stream.

use std::net::IpAddr;

use bytes::Bytes;
use machine::request::Transaction;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::Broker;
use crate::connections::usage::LimitedResource;

/// A request of the broker to a connected client. The client's protocol encodes it.
#[derive(Debug)]
pub enum ToClient {
    /// A command, with the nonce that its answer must have.
    Command(String, ClientCommand),
    /// Asks a producer how a transaction ended. It gets the record of the half message.
    CheckTransaction(Transaction, Bytes),
}

/// A command to a client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ClientCommand {
    /// Return the stack traces of its threads.
    StackTrace,
    /// Consume this message, encoded as in the protocol.
    Verify(Vec<u8>),
}

/// Why a client did not execute a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientCommandError {
    /// It is not connected to any node.
    NotConnected,
    /// It disconnected before it responded.
    WentAway,
    /// It did not answer in time.
    Silent,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The stack traces of its threads.
    StackTrace(String),
    /// The status of the consumed message.
    Verified {
        /// Its code.
        code: i32,
        /// Its text.
        message: String,
    },
}

/// Sends a command to a client of this node, and waits for its response. `source` is the address that asks for it.
///
/// # Errors
/// If the client did not execute the command.
pub(crate) async fn execute(
    broker: &Broker,
    source: Option<IpAddr>,
    client_id: &str,
    command: ClientCommand,
    until: Instant,
) -> Result<Done, ClientCommandError> {
    let way = broker.clients.sessions.way_to(client_id).ok_or(ClientCommandError::NotConnected)?;
    let _place = broker
        .usage
        .take_for(source, LimitedResource::ClientCommands, 1)
        .ok_or(ClientCommandError::Silent)?;
    let (nonce, answer) = broker.clients.pending.ask(client_id);

    // `None`: the client disconnected.
    let answered = async {
        way.send(ToClient::Command(nonce, command)).await.ok()?;
        tokio::select! {
            answer = answer => answer.ok(),
            () = way.closed() => None,
        }
    };
    match timeout_at(until, answered).await {
        Ok(Some(done)) => Ok(done),
        Ok(None) => Err(ClientCommandError::WentAway),
        Err(_) => Err(ClientCommandError::Silent),
    }
}
