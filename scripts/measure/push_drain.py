#!/usr/bin/env python3
"""Measures how fast the push consumer of RocketMQ's Java client drains a long backlog. Example:

    scripts/measure/push_drain.py --binary OLDER --binary target/release/ledgermq

Each binary gets three local nodes of its own, one binary after the other. The listener does no work. It needs Java 25 and Maven.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from nodes import MeasuredCluster, cluster, prefer
from peers import install

TOPIC = "backlog"
GROUP = "late"
COUNT = "consumed "


class Reading(NamedTuple):
    """The counters at one moment."""

    messages: int
    node_seconds: float
    at_seconds: float


def read(consumer: subprocess.Popen[str], nodes: MeasuredCluster) -> Reading:
    """Asks the consumer for its count. The client's log may write to the same output."""
    assert consumer.stdin and consumer.stdout
    print(file=consumer.stdin, flush=True)
    for line in consumer.stdout:
        if line.startswith(COUNT):
            return Reading(int(line.removeprefix(COUNT)), nodes.cpu_seconds(), time.monotonic())
    sys.exit("the push consumer has ended: see its error above")


def measure(binary: Path, options: argparse.Namespace) -> dict[str, float]:
    """The medians of the rounds: messages a second, and the processor time of the nodes for a message."""
    with cluster(binary) as nodes:
        endpoint = f"127.0.0.1:{nodes.base_port}"
        print(f"{binary}: sending {options.backlog:,} messages, then warming up for {options.warm_up} s", file=sys.stderr, flush=True)
        nodes.bench("send", f"--topic={TOPIC}", "--batch=32", "--in-flight=64", f"--messages={options.backlog}")
        nodes.run("group", "create", GROUP, "--from=first", f"--endpoint={endpoint}")
        java = ["java", f"-Duser.home={nodes.data}", "-cp", f"{install.CACHE}/javaclient/lib/*"]
        command = [*java, str(Path(__file__).with_name("PushDrain.java")), endpoint, TOPIC, GROUP]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as consumer:
            read(consumer, nodes)
            readings = []
            for seconds in [options.warm_up, *[options.seconds] * options.rounds]:
                time.sleep(seconds)
                readings.append(read(consumer, nodes))
    if readings[-1].messages >= options.backlog:
        sys.exit("the backlog ended during the measurement: raise --backlog")
    rounds = [(after.messages - before.messages, before, after) for before, after in zip(readings, readings[1:], strict=False)]
    if not all(count for count, _, _ in rounds):
        sys.exit(f"{binary}: the push consumer got no message in a round")
    return {
        "messages_per_second": statistics.median(count / (after.at_seconds - before.at_seconds) for count, before, after in rounds),
        "node_us": statistics.median(1e6 * (after.node_seconds - before.node_seconds) / count for count, before, after in rounds),
    }


def main() -> None:
    """Measures and prints."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, action="append", required=True, help="a ledgermq program; may be repeated")
    parser.add_argument("--backlog", type=int, default=800_000, help="messages of 256 B [%(default)s]")
    parser.add_argument("--warm-up", type=int, default=50, help="seconds before the first round [%(default)s]")
    parser.add_argument("--rounds", type=int, default=3, help="[%(default)s]")
    parser.add_argument("--seconds", type=int, default=8, help="length of a round [%(default)s]")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    options = parser.parse_args()
    if min(options.backlog, options.warm_up, options.rounds, options.seconds) < 1:
        parser.error("--backlog, --warm-up, --rounds and --seconds must be at least 1")
    install.install("javaclient")
    prefer(os.getpid())
    results = {str(binary): measure(binary, options) for binary in options.binary}
    if options.output == "json":
        print(json.dumps(results))
        return
    for binary, found in results.items():
        print(f"{binary}: {found['messages_per_second']:,.0f} messages/s, nodes {found['node_us']:.0f} µs a message")


if __name__ == "__main__":
    main()
