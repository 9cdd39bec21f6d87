#!/usr/bin/env python3
"""Measures the bytes that a replica writes to the disk for each byte of a body, from the send to the acknowledgement. Example:

    scripts/measure/written-bytes.py --binary target/release/ledgermq --size 4096 normal delayed transactional

Each kind of messages gets a new cluster of one node.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from pathlib import Path

from nodes import MeasuredCluster, cluster

KINDS = ("normal", "retried", "dead-lettered", "delayed", "transactional")
# Delay of messages, and the time of a lease. Sending all messages must take less.
WAIT_SECONDS = 15
# The tables are written every few seconds, later than the log.
FLUSH_SECONDS = 15
PATIENCE_SECONDS = 300


def pass_through(kind: str, node: MeasuredCluster, count: int, size: int) -> int:
    """Sends messages, and lets them pass all stages of their kind. Returns how many arrived."""
    topic, common = kind, (f"--topic={kind}", "--warm-up=0")
    sends = ("send", *common, f"--messages={count}", f"--size={size}")
    batches = (*sends, "--batch=32", "--in-flight=64")
    if kind == "transactional":
        node.bench(*sends, "--transaction", "--commit")
    else:
        node.bench(*batches, *([f"--delay={WAIT_SECONDS}s"] if kind == "delayed" else []))
    if kind == "dead-lettered":
        node.ask("group", "create", topic, "--max-attempts=1")
    if kind in ("retried", "dead-lettered"):
        node.bench("receive", *common, f"--lease={WAIT_SECONDS}s", f"--messages={count}")
    if kind == "dead-lettered":
        return dead_letters(node, topic, count)
    if kind != "normal" and kind != "transactional":
        time.sleep(WAIT_SECONDS)
    return int(node.bench("receive", *common, f"--seconds={PATIENCE_SECONDS}")["messages"])


def dead_letters(node: MeasuredCluster, group: str, count: int) -> int:
    """Waits until all messages are dead letters. Returns their number."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    found = 0
    while found < count and time.monotonic() < deadline:
        time.sleep(1)
        topics = {topic["name"] for topic in node.ask("topic", "list", "--all")["topics"]}
        if f"%DLQ%{group}" in topics:
            queues = node.ask("topic", "describe", f"%DLQ%{group}")["queues"]
            found = sum(queue["next_offset"] - queue["first_offset"] for queue in queues)
    return found


def main() -> None:
    """Prints a line for each kind."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kind", nargs="*", help=f"one of {', '.join(KINDS)} [all]")
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program")
    parser.add_argument("--data", type=Path, help="directory on the disk to use [the system's directory for temporary files]")
    parser.add_argument("--count", type=int, default=200_000, help="messages of each kind [%(default)s]")
    parser.add_argument("--size", type=int, default=1024, help="size of a body [%(default)s]")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    options = parser.parse_args()
    if unknown := set(options.kind) - set(KINDS):
        parser.error(f"unknown kind {', '.join(sorted(unknown))}: choose from {', '.join(KINDS)}")
    found = {}
    for kind in options.kind or KINDS:
        with cluster(options.binary, nodes=1, data=options.data) as node:
            before = node.written_bytes()
            arrived = pass_through(kind, node, options.count, options.size)
            time.sleep(FLUSH_SECONDS)
            found[kind] = round((node.written_bytes() - before) / (options.count * options.size), 3)
        if arrived < options.count:
            sys.exit(f"{kind}: only {arrived:,} of {options.count:,} messages arrived within {PATIENCE_SECONDS} s")
        if options.output == "text":
            print(f"{kind:<14}{found[kind]:.2f} bytes for each byte of a body of {options.size:,} B", flush=True)
    if options.output == "json":
        print(json.dumps({"size": options.size, "count": options.count, "written_per_body_byte": found}))


if __name__ == "__main__":
    main()
