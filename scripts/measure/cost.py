#!/usr/bin/env python3
"""Measures the processor time that the nodes use for a message. Examples:

    scripts/measure/cost.py --binary target/release/ledgermq
    scripts/measure/cost.py --binary target/release/ledgermq --rate 1000

Machines differ, and other programs use them too. So each result is a ratio within one run. Mostly it is the processor time of three
nodes, divided by that of the load generator, which does the same work for each message at the same time. A drain in large batches
would slow down both alike, so their sum is divided by the nodes' time for sending the same backlog. With --check the program fails
if a ratio is far above USUAL in two measurements, or if idle polls make a message dearer. --record writes USUAL. --prove shows that
the check notices more replicas, which do twice the work.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import statistics
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import idle_polls
from nodes import MeasuredCluster, cluster, prefer

# The usual ratios. A change that makes messages cheaper lowers them here, with --record.
# That of batches varies most: a virtual machine can take long to provide the new pages of the logs.
USUAL = {"single": 2.15, "receive": 3.81, "batch": 5.87, "leases": 0.4, "offset": 0.13}
# The check fails above this many times the usual ratio.
TOLERANCE = 1.5
# A ratio this far below the usual one is a reason to lower it.
CHEAPER = 0.8
# Many idle polls may make a message this many times as dear as few do.
IDLE_POLLS_MAX = 1.2

NODES = 3
# With this many nodes a message costs at least twice as much.
NODES_FOR_PROOF = 9
MEMORY = Path("/dev/shm")
# All nodes need less than this.
MEMORY_BYTES = 6 << 30


@dataclass(frozen=True)
class Load:
    """A fixed number of messages."""

    title: str
    messages: int
    command: tuple[str, ...]


# `receive` gets the messages of `single`, so it comes after it.
LOADS = {
    "single": Load("single sends of 256 B", 20_000, ("send", "--topic=single")),
    "receive": Load("receive and acknowledge in batches", 20_000, ("receive", "--topic=single")),
    "batch": Load("sends of 32 x 1 KiB", 64_000, ("send", "--topic=batch", "--batch=32", "--size=1024", "--in-flight=64")),
}
# The backlog is larger than the cache of the log's tail. Each round has its own topic, which both drains read.
FILL = Load("sends of 32 x 256 B", 300_000, ("send", "--batch=32", "--in-flight=64"))
DRAINS = {
    "leases": Load("drain by leases with the library, batches of 1,024", FILL.messages,
                   ("receive", "--library", "--batch=1024", "--in-flight=4")),
    "offset": Load("drain by offset with the library", FILL.messages, ("receive", "--library", "--by-offset")),
}
IDLE = "idle"
TITLES = {name: load.title for name, load in (LOADS | DRAINS).items()}
TITLES[IDLE] = f"one node with {idle_polls.MANY} idle polls, beside one with {idle_polls.FEW}"


@dataclass(frozen=True)
class Cost:
    """Processor time for a message, in microseconds."""

    nodes: float
    load_generator: float
    # The nodes' time for another work. Without it, the load generator's time is the measure.
    beside: float | None = None

    @property
    def ratio(self) -> float:
        """The figure to compare."""
        return self.nodes / self.load_generator if self.beside is None else (self.nodes + self.load_generator) / self.beside


def children_seconds() -> float:
    """The processor time of all ended child processes."""
    times = os.times()
    return times.children_user + times.children_system


def measure(nodes: MeasuredCluster, load: Load, *options: str, beside: float | None = None) -> Cost:
    """Runs a load."""
    own, theirs = children_seconds(), nodes.cpu_seconds()
    messages = nodes.bench(*load.command, *options, f"--messages={load.messages}")["messages"]
    theirs, own = nodes.cpu_seconds() - theirs, children_seconds() - own
    return Cost(1e6 * theirs / messages, 1e6 * own / messages, beside)


def data_directory() -> Path | None:
    """In memory the load does not wait for other programs that write to the disk."""
    return MEMORY if MEMORY.is_dir() and shutil.disk_usage(MEMORY).free > MEMORY_BYTES else None


def measure_loads(binary: Path, rounds: int, nodes: int) -> dict[str, list[Cost]]:
    """Measures LOADS in each round."""
    found: dict[str, list[Cost]] = {name: [] for name in LOADS}
    with cluster(binary, nodes, data=data_directory()) as measured:
        # These create the topic. Later, `receive` always finds enough messages.
        measured.bench(*LOADS["single"].command, "--messages=5000")
        for _ in range(rounds):
            for name, load in LOADS.items():
                found[name].append(measure(measured, load))
    return found


def measure_drains(binary: Path, rounds: int, nodes: int) -> dict[str, list[Cost]]:
    """Measures DRAINS in each round."""
    found: dict[str, list[Cost]] = {name: [] for name in DRAINS}
    with cluster(binary, nodes, data=data_directory()) as measured:
        for number in range(rounds):
            topic = f"--topic=backlog-{number}"
            sends = measure(measured, FILL, topic)
            for name, load in DRAINS.items():
                found[name].append(measure(measured, load, topic, beside=sends.nodes))
    return found


def measure_rounds(binary: Path, rounds: int, nodes: int, names: Sequence[str]) -> dict[str, list[Cost]]:
    """Measures the named works. Those that share a cluster with one of them run, too."""
    found: dict[str, list[Cost]] = {}
    if LOADS.keys() & names:
        found |= measure_loads(binary, rounds, nodes)
    if DRAINS.keys() & names:
        found |= measure_drains(binary, rounds, nodes)
    if IDLE in names:
        found[IDLE] = [Cost(many, 0, few) for few, many in idle_polls.measure(binary, rounds, data_directory())]
    return {name: costs for name, costs in found.items() if name in names}


def ratio(costs: Sequence[Cost]) -> float:
    """The median ratio of some rounds."""
    return statistics.median(cost.ratio for cost in costs)


def limit(name: str) -> float:
    """The highest ratio that passes. A work without a usual ratio never does."""
    return IDLE_POLLS_MAX if name == IDLE else USUAL.get(name, 0) * TOLERANCE


def too_expensive(found: Mapping[str, Sequence[Cost]]) -> list[str]:
    """The works above their limit."""
    return [name for name, costs in found.items() if ratio(costs) > limit(name)]


def report(found: Mapping[str, Sequence[Cost]]) -> str:
    """The results as text."""
    lines = []
    for name, costs in found.items():
        parts = {"nodes": [cost.nodes for cost in costs], "load generator": [cost.load_generator for cost in costs],
                 "beside": [cost.beside or 0 for cost in costs]}
        times = ", ".join(f"{part} {statistics.median(values):.1f} us" for part, values in parts.items() if any(values))
        usual = f"usual {USUAL[name]:.2f}, " if name in USUAL else ""
        lines.append(f"{name:<8} ratio {ratio(costs):5.2f} ({usual}limit {limit(name):.2f}): {times} a message; {TITLES[name]}")
    return "\n".join(lines)


def record(found: Mapping[str, Sequence[Cost]]) -> None:
    """Writes the measured ratios into this file."""
    usual = USUAL | {name: round(ratio(costs), 2) for name, costs in found.items() if name != IDLE}
    script = Path(__file__)
    script.write_text(re.sub(r"(?m)^USUAL = .*$", f"USUAL = {json.dumps(usual)}", script.read_text(encoding="utf-8")), encoding="utf-8")


def check(binary: Path, found: Mapping[str, Sequence[Cost]]) -> int:
    """Compares the ratios with their limits. Returns the exit code."""
    here = "USUAL in scripts/measure/cost.py"
    if names := [name for name in found if not limit(name)]:
        print(f"{here} lacks {', '.join(names)}: run this program with --record on an idle machine.", file=sys.stderr)
        return 1
    if names := too_expensive(found):
        # Another program may have disturbed one of the two sides.
        again = measure_rounds(binary, 2 * len(found[names[0]]), NODES, names)
        print(f"Measured again:\n{report(again)}")
        names = too_expensive(again)
    if names:
        print(f"A message costs more processor time than its limit: {', '.join(names)}. Find the change that does it, for example "
              f"with `perf record`. If the cost is intended, raise {here}.", file=sys.stderr)
        return 1
    if names := [name for name, costs in found.items() if ratio(costs) < USUAL.get(name, 0) * CHEAPER]:
        print(f"Messages have become cheaper: {', '.join(names)}. Lower {here} with --record, so that a step back is noticed.")
    return 0


def prove(binary: Path) -> int:
    """Checks that the limits of LOADS notice twice the work. Returns the exit code."""
    doubled = measure_loads(binary, 1, NODES_FOR_PROOF)
    if missed := set(LOADS) - set(too_expensive(doubled)):
        print(f"{report(doubled)}\nThe check does not notice that {NODES_FOR_PROOF} nodes do twice the work of {NODES}: "
              f"{', '.join(sorted(missed))}. Lower USUAL in scripts/measure/cost.py.", file=sys.stderr)
        return 1
    print(f"{NODES_FOR_PROOF} nodes, which do twice the work, are above all limits.")
    return 0


def at_rate(binary: Path, rate: int, seconds: int) -> dict[str, float]:
    """The processor time of all nodes in percent of a core: idle, and while messages are sent, received and acknowledged."""
    with cluster(binary) as nodes:
        load = ("e2e", f"--rate={rate}", "--warm-up=0")
        nodes.bench(*load, "--seconds=2")
        used, began = nodes.cpu_seconds(), time.monotonic()
        time.sleep(seconds)
        idle = (nodes.cpu_seconds() - used) / (time.monotonic() - began)
        used, began = nodes.cpu_seconds(), time.monotonic()
        reached = nodes.bench(*load, f"--seconds={seconds}")["messages_per_second"]
        busy = (nodes.cpu_seconds() - used) / (time.monotonic() - began)
    return {"messages_per_second": round(reached), "idle_core_percent": round(100 * idle, 1), "busy_core_percent": round(100 * busy, 1)}


def main() -> int:
    """Measures, prints, and perhaps checks the ratios."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program")
    parser.add_argument("--rounds", type=int, default=3, help="[%(default)s]")
    parser.add_argument("--nodes", type=int, default=NODES, help="[%(default)s]")
    parser.add_argument("--rate", type=int, help="instead, measure the nodes at this many messages a second")
    parser.add_argument("--seconds", type=int, default=10, help="length of the measurement at a rate [%(default)s]")
    parser.add_argument("--check", action="store_true", help="fail if a message costs much more than usual")
    parser.add_argument("--only", action="append", choices=TITLES, help="only this work; may be repeated")
    parser.add_argument("--record", action="store_true", help="write the ratios into this script as the usual ones")
    parser.add_argument("--prove", action="store_true", help="instead, check that the limits notice twice the work")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    options = parser.parse_args()
    prefer(os.getpid())
    if options.prove:
        return prove(options.binary)
    if options.rate:
        shares = at_rate(options.binary, options.rate, options.seconds)
        print(json.dumps(shares) if options.output == "json" else
              f"All nodes use {shares['busy_core_percent']} % of a core at {shares['messages_per_second']:,} messages a second, and "
              f"{shares['idle_core_percent']} % without messages.")
        return 0
    found = measure_rounds(options.binary, options.rounds, options.nodes, options.only or list(TITLES))
    if options.output == "json":
        rounds = {name: [{"ratio": cost.ratio, "nodes_us": cost.nodes, "load_generator_us": cost.load_generator, "beside_us": cost.beside}
                         for cost in costs] for name, costs in found.items()}
        print(json.dumps({name: {"ratio": ratio(costs), "usual": USUAL.get(name), "limit": limit(name), "rounds": rounds[name]}
                          for name, costs in found.items()}))
    else:
        print(report(found), flush=True)
    if options.record:
        record(found)
    return check(options.binary, found) if options.check else 0


if __name__ == "__main__":
    sys.exit(main())
