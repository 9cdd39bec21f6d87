#!/usr/bin/env python3
"""Measures three local nodes with the commands of `ledgermq` itself, and prints each command with its result. Examples:

    scripts/measure/loads.py --binary target/release/ledgermq throughput --seconds 8    # `bench e2e`, `bench ceiling`, and the memory
    scripts/measure/loads.py --binary target/release/ledgermq reads --seconds 2         # the ways to drain a backlog
    scripts/measure/loads.py --binary target/release/ledgermq delayed --seconds 25      # the lateness of delayed messages
"""

import argparse
import json
import math
import os
import re
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from nodes import MeasuredCluster, cluster, prefer
from peers import page_cache

NODES = 3
# `ledgermq local` gives each node ten ports. The seventh one is that of its broker for RocketMQ 4.
PORTS_A_NODE, REMOTING_PORT = 10, 6
IDLE_SECONDS = 5
FILL = ("--batch=32", "--in-flight=64")
DELAYED_SENDERS = 4
# Receives must not compete with the timers that they measure.
AFTER_DUE_SECONDS = 2


class Read(NamedTuple):
    """Options of `bench receive`, and the node that gets the calls."""

    options: str
    node: str = "leader"


READS = (
    Read("--batch 32"),
    Read("--batch 1024 --direct"),
    Read("--batch 1024 --direct", "follower"),
    Read("--library --batch 1024 --in-flight 4"),
    Read("--by-offset --remoting --batch 32 --direct", "follower"),
    Read("--by-offset --remoting --direct", "follower"),
    Read("--by-offset --library"),
)


def bench(nodes: MeasuredCluster, *arguments: str, port: int | None = None) -> Any:
    """Runs a benchmark, and prints its command and its main figures."""
    report = nodes.bench(*arguments, port=port)
    latency = report["latency_ms"]
    print(f"ledgermq bench {' '.join(arguments)}: {report['messages']:,} messages, {report['messages_per_second']:,.0f} a second, "
          f"p50 {latency['p50']:.1f} ms, p99 {latency['p99']:.1f} ms")
    return report


def memory(nodes: MeasuredCluster) -> str:
    """The resident memory of each node."""
    statuses = "".join(Path(f"/proc/{pid}/status").read_text(encoding="utf-8") for pid in nodes.pids)
    mib = [int(kib) // 1024 for kib in re.findall(r"^VmRSS:\s*(\d+) kB", statuses, re.MULTILINE)]
    return f"median {statistics.median(mib)} MiB (VmRSS of the nodes: {', '.join(map(str, mib))})"


def throughput(nodes: MeasuredCluster, options: argparse.Namespace) -> None:
    """The latency at a fixed rate comes first, before full load leaves work for the disk."""
    time.sleep(IDLE_SECONDS)
    print(f"memory when idle: {memory(nodes)}")
    seconds = f"--seconds={options.seconds}"
    runs = [bench(nodes, "e2e", "--topic=e2e", "--rate=1000", seconds)["latency_ms"] for _ in range(options.rounds)]
    p50, p99 = (statistics.median(run[figure] for run in runs) for figure in ("p50", "p99"))
    print(f"end to end, medians of {options.rounds} runs: p50 {p50:.1f} ms, p99 {p99:.1f} ms")
    print(f"ledgermq bench ceiling {seconds}:")
    print(nodes.run("bench", "ceiling", f"--endpoint={nodes.endpoint}", f"--data={nodes.data}", seconds, timeout=None))
    print(f"memory after these loads: {memory(nodes)}")


def port_of(nodes: MeasuredCluster, read: Read) -> int:
    """Asks for the leader each time, because load can change it. The nodes have the ids 1, 2, 3."""
    leader: int = next(group["leader"] for group in nodes.ask("cluster", "status")["groups"] if group["name"] == "g1")
    index = leader - 1 if read.node == "leader" else leader % NODES
    return nodes.base_port + index * PORTS_A_NODE + (REMOTING_PORT if "--remoting" in read.options else 0)


def reads(nodes: MeasuredCluster, options: argparse.Namespace) -> None:
    """Each round has all rows, so that a slow minute of the machine affects all alike."""
    backlog = ("--topic=b", f"--messages={options.backlog}")
    bench(nodes, "send", *backlog, *FILL)
    page_cache.load(nodes.data, 0)
    rates: dict[Read, list[float]] = {read: [] for read in READS}
    costs: dict[Read, list[float]] = {read: [] for read in READS}
    for number in range(options.rounds):
        for row, read in enumerate(READS):
            port, used = port_of(nodes, read), nodes.exact_cpu_seconds()
            report = bench(nodes, "receive", *backlog, f"--group=g-{number}-{row}", f"--seconds={options.seconds}", *read.options.split(),
                           port=port)
            if not report["messages"]:
                sys.exit(f"`bench receive {read.options}` got no message")
            costs[read].append(1e6 * (nodes.exact_cpu_seconds() - used) / report["messages"])
            rates[read].append(report["messages_per_second"])
    print(f"\nMedians of {options.rounds} runs:\n\n| Options | At | Messages/s | Nodes, µs a message |\n|---|---|--:|--:|")
    for read in READS:
        print(f"| `{read.options}` | {read.node} | {statistics.median(rates[read]):,.0f} | {statistics.median(costs[read]):.1f} |")


def lateness(nodes: MeasuredCluster, topic: str, options: argparse.Namespace) -> str:
    """Sends messages with one due time. A message's `stored_unix_ms` is the time at which it became visible."""
    nodes.ask("topic", "create", topic, "--type=delay")
    each = math.ceil(options.messages / DELAYED_SENDERS)
    due_seconds = math.ceil(time.time()) + options.seconds
    common = (topic, f"--endpoint={nodes.endpoint}", "--output=json")
    send = ("send", *common, "--body=hello", f"--count={each}", f"--at={1000 * due_seconds}")
    with ThreadPoolExecutor(DELAYED_SENDERS) as pool:
        list(pool.map(lambda _: nodes.run(*send, timeout=None), range(DELAYED_SENDERS)))
    if time.time() >= due_seconds:
        sys.exit("the sends ended after their due time: raise --seconds")
    time.sleep(due_seconds + AFTER_DUE_SECONDS - time.time())
    count = each * DELAYED_SENDERS
    lines = nodes.run("receive", *common, "--group=g", f"--max={count}", timeout=None).splitlines()
    late = sorted(json.loads(line)["stored_unix_ms"] - 1000 * due_seconds for line in lines)
    if len(late) != count:
        sys.exit(f"only {len(late):,} of {count:,} delayed messages arrived")
    return (f"{count:,} messages with one due time are late by p50 {late[count // 2]} ms, p99 {late[count * 99 // 100]} ms, "
            f"at most {late[-1]} ms; {sum(ms < 0 for ms in late)} are early")


def delayed(nodes: MeasuredCluster, options: argparse.Namespace) -> None:
    """The lateness on empty nodes, and beside many messages that are not yet due."""
    print(f"alone: {lateness(nodes, 'late', options)}")
    others = bench(nodes, "send", "--topic=far", "--delay=1h", "--size=100", *FILL, f"--messages={options.backlog}")["messages"]
    print(f"beside {others:,} other delayed messages: {lateness(nodes, 'late-beside', options)}")


def main() -> None:
    """Measures with a new cluster."""
    loads = {"throughput": throughput, "reads": reads, "delayed": delayed}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("load", choices=loads)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program")
    parser.add_argument("--seconds", type=int, required=True, help="length of a run; for `delayed`, the time until the messages are due")
    parser.add_argument("--rounds", type=int, default=3, help="runs of `bench e2e`, or of each read [%(default)s]")
    parser.add_argument("--backlog", type=int, default=1_500_000, help="messages to drain, or other delayed messages [%(default)s]")
    parser.add_argument("--messages", type=int, default=10_000, help="delayed messages with one due time [%(default)s]")
    options = parser.parse_args()
    if min(options.seconds, options.rounds, options.backlog, options.messages) < 1:
        parser.error("--seconds, --rounds, --backlog and --messages must be at least 1")
    prefer(os.getpid())
    with cluster(options.binary, NODES) as nodes:
        loads[options.load](nodes, options)


if __name__ == "__main__":
    main()
