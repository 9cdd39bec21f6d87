//! The command line, with real processes.

mod access;
#[path = "../cli_process/mod.rs"]
mod cli_process;
mod dev;
mod flow;
mod local;
mod tls;
mod usage;
mod verify;
mod waiting;
mod work_queue;
