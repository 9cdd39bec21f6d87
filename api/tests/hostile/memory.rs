//! Measures the memory of a process, and lets the kernel limit it.

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use testkit::Process;

/// The peak of its resident memory. A later reading can be lower: the kernel does not note the peak when it reclaims pages.
pub fn peak_mib(process: &Process) -> u64 {
    status_mib(process, "VmHWM:")
}

/// Makes a process abort when it allocates this much more than it has now. Any user may lower the limits of its own processes.
///
/// The kernel counts private writable mappings: the heaps of jemalloc and of RocksDB, and stacks, but not the program or cached files.
/// It counts pages that were never used, too. A node has up to three times its resident memory, so give it room. The limit is set
/// after the start, when the threads exist, whose number depends on the machine.
pub fn cap(process: &Process, more_mib: u64) {
    let bytes = (status_mib(process, "VmData:") + more_mib) << 20;
    for (resource, most) in [(Resource::Core, 0), (Resource::Data, bytes)] {
        let limit = Rlimit { current: Some(most), maximum: Some(most) };
        prlimit(Some(Pid::from_child(&process.child)), resource, limit).expect("a lower limit");
    }
}

fn status_mib(process: &Process, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.child.id())).expect("on Linux");
    let kib = status.lines().find_map(|line| line.strip_prefix(name)).expect("the process runs");
    kib.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
}
