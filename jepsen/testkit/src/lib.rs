//! Starts nodes and clusters for the tests of the workspace.
//!
//! | A test needs | It uses |
//! |---|---|
//! | a command that ends | [`ledgermq`], or [`command`] and [`ended`] |
//! | a node or another command in the background | [`Process`], or [`Printing`] to read its lines |
//! | the cluster of `ledgermq local` | [`Local`] |
//! | nodes that it configures, starts and kills one by one | [`Machines`] |
//! | connections to a node that fall silent | [`Relay`] |
//! | nodes in its own process | [`Cluster`] |
//! | a leader that stays, even on a busy machine | [`STEADY`] or [`Machines::steady`], then `lead` |
//!
//! Ports and directories stay reserved until the thread of the test ends. So ask for them on that thread.

mod cluster;
mod command;
mod data_dir;
mod leaders;
mod local;
mod logs;
mod machines;
mod ports;
mod printing;
mod process;
mod relay;
mod signal;
mod skip;
mod wait;

pub use cluster::{Cluster, members, node_options, show_logs};
pub use command::{Ended, binary, by, command, ended, ledgermq};
pub use data_dir::{DataDir, until_closed};
pub use leaders::{STEADY, STEADY_ELECTION_TIMEOUT};
pub use local::Local;
pub use machines::{Image, Machines};
pub use ports::{BROKER, HTTP, NAME_SERVER, PEER, free_base_port};
pub use printing::Printing;
pub use process::Process;
pub use relay::Relay;
pub use signal::signal;
pub use skip::{may_mount, skipped};
pub use wait::{BEFORE_TIMERS, LOOK_EVERY, PATIENCE, test_deadline, until, until_more, until_ok};
