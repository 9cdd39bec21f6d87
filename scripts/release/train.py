#!/usr/bin/env python3
"""Runs a binary under the loads for which a release is optimized. The compiler makes all other code small instead of fast, so a
path that many messages take belongs here."""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "measure"))
# pylint: disable=wrong-import-position
from mirror import TOPIC as MIRRORED, wait_for_copy  # noqa: E402
from nodes import MeasuredCluster, cluster  # noqa: E402

TIME = ("--seconds=5", "--warm-up=0")
# Each is sent to a topic of its own, and received.
SENDS = {
    "fifo": ("--message-groups=1000", "--batch=8"),
    "delayed": ("--delay=1s", "--batch=8"),
    "transactions": ("--transaction", "--commit"),
    "large": ("--size=64KiB", "--in-flight=16", "--rate=500"),
}
MIRRORED_MESSAGES = 100_000
NAME_SERVER_OFFSET = 3


def usual_loads(nodes: MeasuredCluster, directory: str) -> None:
    """Sends and receives with both protocols, at a high and at a low rate."""
    # This also trains the server with which `bench ceiling` compares a broker.
    nodes.bench("ceiling", f"--data={directory}", *TIME)
    nodes.bench("e2e", "--topic=slow", "--rate=300", "--seconds=15")
    nodes.bench("e2e", "--topic=sustained", "--window=2048", *TIME)
    for batch in (1, 16):
        nodes.bench("send", "--remoting", "--topic=older", f"--batch={batch}", *TIME, port=nodes.base_port + NAME_SERVER_OFFSET)


def other_loads(nodes: MeasuredCluster) -> None:
    """The other types of messages, and a mirror."""
    for topic, options in SENDS.items():
        nodes.bench("send", f"--topic={topic}", *options, *TIME)
        nodes.bench("receive", f"--topic={topic}", *TIME)
    nodes.bench("send", "--topic=lite", "--lite-topics=1000", "--batch=8", *TIME)
    nodes.bench("send", f"--topic={MIRRORED}", "--batch=32", "--in-flight=16", f"--messages={MIRRORED_MESSAGES}")
    with cluster(Path(nodes.binary), nodes=1) as copy:
        copy.ask("mirror", "create", "measured", f"--from={nodes.endpoint}", f"--topics={MIRRORED}")
        wait_for_copy(copy, MIRRORED_MESSAGES)


def main() -> None:
    """Runs all loads. The processes write their counts when they end."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program")
    binary = parser.parse_args().binary
    with tempfile.TemporaryDirectory() as directory:
        print("sends and receives", flush=True)
        with cluster(binary) as nodes:
            usual_loads(nodes, directory)
        print("other types of messages, and a mirror", flush=True)
        with cluster(binary, groups=2) as nodes:
            other_loads(nodes)
        print("access control", flush=True)
        with cluster(binary, access=True) as nodes:
            nodes.bench("send", *TIME)
            nodes.bench("receive", *TIME)


if __name__ == "__main__":
    main()
