//! The LedgerMQ node process, and the command line.

mod boot;
pub mod cli;
