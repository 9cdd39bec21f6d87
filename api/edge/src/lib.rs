//! The client edge of a node: the gRPC port, the messaging service, client sessions, access control.
//!
//! It does not know how bytes are stored or how replicas agree: it sees the cluster as a [`raft::node::Node`]. Types generated
//! from .proto files are used only in [`convert`] and in the service files.

pub mod access;
pub mod caller;
pub mod check;
pub mod client_port;
pub mod convert;
pub mod counts;
pub mod creating;
pub mod delivery;
mod dialled;
pub mod error;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod history;
pub mod lags;
pub mod limits;
pub mod messaging;
pub mod options;
pub mod port;
pub mod quota;
pub mod remote;
pub mod remoting;
pub mod server;
pub mod session;
pub mod stand_in;
pub mod start;
pub mod state;
pub mod tier;
pub mod tls;
pub mod tls_clients;
pub mod traces;
pub mod traffic;
pub mod transaction_checks;
pub mod usage;

pub use error::EdgeError;
pub use options::{EdgeOptions, TlsOptions};
pub use start::{Edge, serve};
pub use wire::edge_limits::EdgeLimits;
