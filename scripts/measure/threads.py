#!/usr/bin/env python3
"""Shows which thread of a node limits the messages per second on more cores, and what more broker groups bring. Example:

    scripts/measure/threads.py --binary target/release/ledgermq --cores 16

It measures the processor time of each thread for a message, on the leader and on a follower of three nodes. A thread with one job
can use one core. So can a task of a broker group that runs in the shared threads: `perf` finds these, if it is installed. From
this follows how many messages per second larger machines can reach, if neither disk nor network limits them.

With --pinned it measures instead two nodes, each on a core of its own, with one and with two broker groups.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from nodes import MeasuredCluster, cluster, cpu_seconds, prefer, thread_seconds

LOADS = {"single": ("--size=256", "--in-flight=256"), "batch": ("--batch=32", "--size=1024", "--in-flight=64")}
NODES = 3
# All threads of this name share their work.
SHARED = "ledgermq"
# Tasks in the shared threads of which a broker group has one, by a function on their stack.
TASKS = {
    "consensus::applier::Applier": "apply",
    "openraft::core::sm": "apply",
    "openraft::core::raft_core": "Raft core",
    "propose::Packer": "pack frames",
}
SAMPLES_PER_SECOND = 997
STACK_BYTES = 24_576


class Profile:
    """The shares of the tasks in the processor time of a process, while this is open."""

    def __init__(self, pid: int, directory: str) -> None:
        self.file = f"{directory}/{pid}.perf"
        self.command = ["perf", "record", "-q", "-F", str(SAMPLES_PER_SECOND), "--call-graph", f"dwarf,{STACK_BYTES}", "-o", self.file,
                        "-p", str(pid)]

    def __enter__(self) -> Profile:
        self.running = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        return self

    def __exit__(self, *_: object) -> None:
        self.running.terminate()
        self.running.wait()

    def shares(self) -> dict[str, float]:
        """The share of each task in the samples of the shared threads."""
        command = ["perf", "script", "--no-inline", "-i", self.file, "-F", "comm,tid,ip,sym"]
        stacks = subprocess.run(command, capture_output=True, text=True, check=False).stdout.split("\n\n")
        shared = [stack for stack in stacks if stack.strip().startswith(SHARED)]
        found = Counter(next((task for function, task in TASKS.items() if function in stack), None) for stack in shared)
        return {task: found[task] / len(shared) for task in dict.fromkeys(TASKS.values())} if shared else {}


def measure(nodes: MeasuredCluster, load: str, seconds: int) -> dict[str, dict[str, float]]:
    """The microseconds for a message of each thread and task, on the leader and on a follower."""
    command = ("send", f"--topic={load}", *LOADS[load], "--warm-up=0")
    nodes.bench(*command, "--seconds=1")
    leader = next(group["leader"] for group in nodes.ask("cluster", "status")["groups"] if group["name"] == "g1")
    # Nodes of `ledgermq local` have the ids 1, 2, 3.
    roles = {"leader": nodes.pids[leader - 1], "follower": nodes.pids[leader % NODES]}
    before = {role: thread_seconds(pid) for role, pid in roles.items()}
    messages = nodes.bench(*command, f"--seconds={seconds}")["messages"]
    found = {}
    for role, pid in roles.items():
        used = {name: total - before[role].get(name, 0) for name, total in thread_seconds(pid).items()}
        found[role] = {name: 1e6 * spent / messages for name, spent in used.items() if spent > 0}
    if shutil.which("perf"):
        # In a run of its own, because it takes processor time.
        with tempfile.TemporaryDirectory(prefix="ledgermq-perf-") as directory:
            profiles = {role: Profile(pid, directory) for role, pid in roles.items()}
            with profiles["leader"], profiles["follower"]:
                nodes.bench(*command, f"--seconds={seconds}")
            for role, profile in profiles.items():
                found[role] |= {task: share * found[role][SHARED] for task, share in profile.shares().items()}
    return found


def limits(found: Mapping[str, Mapping[str, float]], cores: int, groups: int) -> dict[str, float]:
    """Messages per second at which each thread or task is busy all the time. Leaders are spread over the nodes."""
    most_led = -(-groups // NODES) / groups
    tasks = set(TASKS.values())
    result = {name: groups * 1e6 / spent for name, spent in found["leader"].items() if name != SHARED and spent > 0}
    everything = {role: sum(spent for name, spent in of.items() if name not in tasks) for role, of in found.items()}
    result["all cores"] = cores * 1e6 / (most_led * everything["leader"] + (1 - most_led) * everything["follower"])
    return result


def pin(pid: int, core: int) -> None:
    """Restricts all threads of a process to one core."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        os.sched_setaffinity(int(thread.name), {core})


def pinned(binary: Path, load: str, groups: int, seconds: int) -> dict[str, float | list[float]]:
    """Measures two nodes, each on its own core. The load generator uses both cores."""
    cores = sorted(os.sched_getaffinity(0))[:2]
    if len(cores) < 2:
        sys.exit("--pinned needs two cores")
    with cluster(binary, nodes=2, groups=groups) as nodes:
        for pid, core in zip(nodes.pids, cores):
            pin(pid, core)
        command = ("send", f"--topic={load}", *LOADS[load], "--warm-up=0")
        nodes.bench(*command, "--seconds=1")
        before = [cpu_seconds(pid) for pid in nodes.pids]
        report = nodes.bench(*command, f"--seconds={seconds}")
        used = [cpu_seconds(pid) - earlier for pid, earlier in zip(nodes.pids, before)]
    return {"messages_per_second": round(report["messages_per_second"]), "node_core_percent": [round(100 * it / seconds) for it in used]}


def table(found: Mapping[str, Mapping[str, float]], cores: int) -> str:
    """The threads and tasks of a load in Markdown, the busiest first, and the limits for some numbers of broker groups."""
    tasks = set(TASKS.values())
    one = limits(found, cores, 1)
    lines = ["| Thread | Leader, us a message | Follower | Messages/s when it is full |", "|---|--:|--:|--:|"]
    for name, spent in sorted(found["leader"].items(), key=lambda it: -it[1]):
        title = f"{SHARED}: {name}" if name in tasks else name
        full = f"{one[name]:,.0f}" if name in one else ""
        lines.append(f"| {title} | {spent:.2f} | {found['follower'].get(name, 0):.2f} | {full} |")
    lines += [f"| all {cores} cores | | | {one['all cores']:,.0f} |", "", "| Broker groups | Messages/s at most | Full |", "|--:|--:|---|"]
    for groups in range(1, 7):
        full, rate = min(limits(found, cores, groups).items(), key=lambda it: it[1])
        lines.append(f"| {groups} | {rate:,.0f} | {full} |")
    return "\n".join(lines)


def main() -> None:
    """Prints a table for each load."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program")
    parser.add_argument("--cores", type=int, default=16, help="cores of each node to compute for [%(default)s]")
    parser.add_argument("--seconds", type=int, default=5, help="length of a measurement [%(default)s]")
    parser.add_argument("--pinned", action="store_true", help="measure two nodes on a core each")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    options = parser.parse_args()
    prefer(os.getpid())
    if options.pinned:
        result = {load: {groups: pinned(options.binary, load, groups, options.seconds) for groups in (1, 2)} for load in LOADS}
        if options.output == "json":
            print(json.dumps(result))
            return
        print("| Load | Broker groups | Messages/s | Cores of the two nodes |\n|---|--:|--:|---|")
        for load, by_groups in result.items():
            for groups, it in by_groups.items():
                print(f"| {load} | {groups} | {it['messages_per_second']:,} | {' and '.join(f'{share} %' for share in it['node_core_percent'])} |")
        return
    with cluster(options.binary, NODES) as nodes:
        found = {load: measure(nodes, load, options.seconds) for load in LOADS}
    if options.output == "json":
        computed = {load: {groups: limits(it, options.cores, groups) for groups in range(1, 7)} for load, it in found.items()}
        print(json.dumps({"microseconds": found, "cores": options.cores, "limits": computed}))
        return
    for load, it in found.items():
        print(f"\n{load}: {' '.join(LOADS[load])}\n\n{table(it, options.cores)}")


if __name__ == "__main__":
    main()
