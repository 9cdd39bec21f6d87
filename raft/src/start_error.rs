//! The reasons why a node does not start.

use std::path::PathBuf;

use thiserror::Error;

use crate::group::GroupOpenError;

/// The reason why a node does not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("cannot use the data directory {path}: {source}")]
    Data {
        /// The directory.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// Another process has the data open.
    #[error("the data directory {path} is in use by another process{}", .holder.map(|id| format!(" (process {id})")).unwrap_or_default())]
    InUse {
        /// The directory.
        path: PathBuf,
        /// Its process id, if that is known.
        holder: Option<u32>,
    },
    /// The peer port is not available.
    #[error("cannot listen on the peer port {address}: {source}")]
    PeerPort {
        /// The configured address.
        address: std::net::SocketAddr,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// A Raft group cannot be opened.
    #[error(transparent)]
    Group(#[from] GroupOpenError),
}
