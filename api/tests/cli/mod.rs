//! The command line, with real processes.

mod absent;
mod access;
mod bench;
mod definitions;
mod dev;
mod exec;
mod exports;
mod flow;
mod gauges;
mod interrupted;
mod keeping;
mod local;
mod pipes;
mod printers;
mod profiles;
mod readers;
mod reference;
mod released;
mod shell;
mod temporary;
mod tls;
mod top;
mod usage;
mod verify;
mod waiting;
mod work_queue;
