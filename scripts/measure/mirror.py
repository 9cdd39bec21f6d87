#!/usr/bin/env python3
"""Measures how fast a mirror copies from one local cluster to another, and what it costs the source. Example:

    scripts/measure/mirror.py --binary target/release/ledgermq

It fills a topic of the source, then creates the mirror, and takes the time until nothing is missing. Machines differ, so the result
is also a ratio: the rate of the mirror, divided by the rate at which `ledgermq bench` filled the source in the same run. The cost is
the processor time of the source's nodes for a message that is sent at a fixed rate, without the mirror and with it.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from nodes import MeasuredCluster, cluster, prefer

TOPIC = "mirrored"
SIZE = 1024
LOOK_SECONDS = 0.1
# Below this rate the mirror is not of use.
RATE_MIN = 500


@dataclass(frozen=True)
class Sends:
    """Sends at a fixed rate: the processor time of the source's nodes, and the latency."""

    nodes_us: float
    p50_ms: float
    p99_ms: float


@dataclass(frozen=True)
class Result:
    """All figures."""

    messages: int
    bench_per_second: float
    mirror_seconds: float
    mirror_per_second: float
    without: Sends
    with_mirror: Sends

    @property
    def ratio(self) -> float:
        """The figure to compare between machines."""
        return self.mirror_per_second / self.bench_per_second


def send_paced(source: MeasuredCluster, rate: int, seconds: int) -> tuple[int, Sends]:
    """Sends at a fixed rate. Returns the number of messages, and their cost."""
    used = source.cpu_seconds()
    report = source.bench("send", f"--topic={TOPIC}", f"--size={SIZE}", f"--rate={rate}", f"--seconds={seconds}", "--warm-up=0")
    used = source.cpu_seconds() - used
    latency = report["latency_ms"]
    return report["messages"], Sends(1e6 * used / report["messages"], latency["p50"], latency["p99"])


def wait_for_copy(target: MeasuredCluster, messages: int) -> float:
    """Waits until the mirror has copied everything. Returns the seconds since the start of the wait."""
    began = time.monotonic()
    while True:
        # It exits with 1 until the source has answered.
        done = target.attempt("mirror", "status", "measured", "--endpoint", target.endpoint, "-o", "json")
        mirror: dict[str, Any] = json.loads(done.stdout)
        elapsed = time.monotonic() - began
        copies = mirror["copies"]
        if copies and copies[0]["behind"] == 0:
            return elapsed
        if elapsed > 60 + messages / RATE_MIN:
            sys.exit(f"the mirror is not done after {elapsed:.0f} s: {json.dumps(mirror)}")
        time.sleep(LOOK_SECONDS)


def measure(options: argparse.Namespace) -> Result:
    """Measures with new clusters."""
    def new() -> Any:
        return cluster(options.binary, groups=options.groups, data=options.data)

    with new() as source, new() as target:
        fill = source.bench("send", f"--topic={TOPIC}", f"--size={SIZE}", "--batch=32", "--in-flight=64", "--warm-up=0",
                            f"--messages={options.messages}")
        sent, without = send_paced(source, options.rate, options.seconds)
        messages = fill["messages"] + sent
        target.ask("mirror", "create", "measured", f"--from={source.endpoint}", f"--topics={TOPIC}")
        seconds = wait_for_copy(target, messages)
        _, with_mirror = send_paced(source, options.rate, options.seconds)
        return Result(messages, fill["messages_per_second"], seconds, messages / seconds, without, with_mirror)


def text(result: Result, rate: int) -> str:
    """The result for people."""
    def sends(cost: Sends) -> str:
        return f"{cost.nodes_us:.0f} us a message, latency p50 {cost.p50_ms:.1f} ms, p99 {cost.p99_ms:.1f} ms"

    return (f"mirror: {result.messages:,} messages of {SIZE} B in {result.mirror_seconds:.1f} s: {result.mirror_per_second:,.0f} a second, "
            f"{result.ratio:.2f} times the rate of bench ({result.bench_per_second:,.0f})\n"
            f"source at {rate:,} sends a second: without the mirror {sends(result.without)}; with it {sends(result.with_mirror)}")


def main() -> int:
    """Measures and prints."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program")
    parser.add_argument("--messages", type=int, default=500_000, help="messages to copy; each needs 6 KiB of disk [%(default)s]")
    parser.add_argument("--groups", type=int, default=1, help="broker groups of each cluster [%(default)s]")
    parser.add_argument("--rate", type=int, default=1000, help="sends a second, for the cost to the source [%(default)s]")
    parser.add_argument("--seconds", type=int, default=10, help="length of the measurement at that rate [%(default)s]")
    parser.add_argument("--data", type=Path, help="directory for the data [the one for temporary files]")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    options = parser.parse_args()
    prefer(os.getpid())
    result = measure(options)
    print(json.dumps({**asdict(result), "ratio": result.ratio}) if options.output == "json" else text(result, options.rate))
    return 0


if __name__ == "__main__":
    sys.exit(main())
