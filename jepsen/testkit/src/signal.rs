//! Sends signals.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use crate::wait::until;

/// Sends `INT`, `TERM`, `KILL`, `STOP` or `CONT` to a process. After `STOP` none of its threads runs.
#[track_caller]
pub fn signal(process: u32, name: &str) {
    let signal = match name {
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "TERM" => Signal::TERM,
        "KILL" => Signal::KILL,
        "STOP" => Signal::STOP,
        "CONT" => Signal::CONT,
        _ => panic!("unknown signal {name}"),
    };
    let id = i32::try_from(process).ok().and_then(Pid::from_raw).expect("a process id");
    kill_process(id, signal).expect("the process exists");
    // One thread gets the signal, and then stops the others. On a busy machine they can work for a while.
    if signal == Signal::STOP {
        until("all threads have stopped", || is_stopped(process));
    }
}

fn is_stopped(process: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let mut states = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    // The state follows the thread's name, which is in brackets. Z and X: the thread has ended.
    states.all(|stat| stat.rsplit_once(") ").is_none_or(|(_, state)| state.starts_with(['T', 't', 'Z', 'X'])))
}
