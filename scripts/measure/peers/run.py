#!/usr/bin/env python3
"""Measures Kafka, NATS and RocketMQ beside LedgerMQ, with the same work, on this machine. Example:

    scripts/measure/peers/run.py --binary target/release/ledgermq --peer nats --rounds 5

Each broker is a cluster of three replicas on loopback, and only one runs at a time. In each round every peer is measured as it
comes, then LedgerMQ, then the peer with fsync before each acknowledgement; every second round in reverse. So other load on the
machine affects both sides of a ratio. Downloads, logs and data are in ~/.cache/ledgermq/peers.
"""

from __future__ import annotations

import argparse
import dataclasses
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from clusters import PEERS, Cluster, LedgerMQ, peer
from install import CACHE, install
from processes import BrokerError, enable_loopback, private_network
from results import Result, compare, document, milliseconds, table
from works import BATCH, PRODUCER, REMOTING, SINGLE, WORKS, Report, Work

WARM_UP_SECONDS = 5
JVM_WARM_UP_SECONDS = 15
# RocketMQ's producer shares the cores with the compiler of its JVM.
PRODUCER_WARM_UP_SECONDS = 40
START_SECONDS = 15
# The fastest brokers write less than this to the disk, for all replicas.
BYTES_PER_SECOND_MAX = 1 << 30
INTERRUPTED = 130


def say(text: str) -> None:
    """Reports progress. Standard output has only the results."""
    print(text, file=sys.stderr, flush=True)


def positive(text: str) -> int:
    """A number of at least 1."""
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError(f"{text} is less than 1")
    return number


def parse(arguments: list[str]) -> argparse.Namespace:
    """The options."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq program: also the load program for RocketMQ")
    parser.add_argument("--peer", action="append", choices=PEERS, help="only this peer; may be repeated")
    parser.add_argument("--rounds", type=positive, default=3)
    parser.add_argument("--seconds", type=positive, default=10, help="length of a measurement (default: 10)")
    parser.add_argument("--jvm-warm-up", type=int, default=90, metavar="SECONDS",
                        help="load before the first measurement of a broker on the JVM (default: 90)")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args(arguments)


def enter_private_network() -> None:
    """Replaces this process by one in a network namespace, where `--inside` is set."""
    if subprocess.run(private_network(["true"]), capture_output=True, check=False).returncode != 0:
        sys.exit("cannot create a network namespace: run this as root, or allow user namespaces. Without one, ports of RocketMQ would "
                 "listen on the network")
    command = private_network([sys.executable, "-B", __file__, *sys.argv[1:], "--inside"])
    os.execvp(command[0], command)


def turns(options: argparse.Namespace) -> Iterator[tuple[int, str, Cluster]]:
    """The clusters in the order of their measurement, each with its round and the peer whose turn it is."""
    for number in range(1, options.rounds + 1):
        for name in options.peer or PEERS:
            order = [peer(name, False, options.binary), LedgerMQ(options.binary), peer(name, True, options.binary)]
            for cluster in order if number % 2 else reversed(order):
                yield number, name, cluster


def works(name: str) -> list[Work]:
    """The work in the turn of a peer. LedgerMQ's older protocol is compared with RocketMQ, and with the fastest single sends."""
    left_out = {"kafka": (REMOTING, PRODUCER), "nats": (PRODUCER,), "rocketmq": ()}[name]
    return [work for work in WORKS if work not in left_out]


def warm_up_seconds(cluster: Cluster, work: Work) -> int:
    """The unmeasured seconds at the start of each measurement. The load program for Kafka runs on the JVM, too."""
    if work == PRODUCER:
        return PRODUCER_WARM_UP_SECONDS
    return JVM_WARM_UP_SECONDS if cluster.jvm else WARM_UP_SECONDS


def minutes(options: argparse.Namespace) -> float:
    """The expected time of the whole run."""
    seconds = 0
    for _, name, cluster in turns(options):
        seconds += START_SECONDS + cluster.jvm * options.jvm_warm_up
        seconds += sum(warm_up_seconds(cluster, work) + options.seconds for work in works(name))
    return seconds / 60


def warm_jvm(cluster: Cluster, options: argparse.Namespace) -> None:
    """Runs the code that the JVM has to compile. Small messages use the same code as large ones, and spare the disk."""
    if cluster.jvm and options.jvm_warm_up > 1:
        for work in (SINGLE, dataclasses.replace(BATCH, size=SINGLE.size)):
            cluster.measure(work, 0, options.jvm_warm_up // 2)


def measure(cluster: Cluster, work: Work, options: argparse.Namespace) -> Report:
    """Measures one work, and reports it as progress."""
    # Otherwise the disk would still write the messages of the work before.
    os.sync()
    report = cluster.measure(work, warm_up_seconds(cluster, work), options.seconds)
    say(f"  {cluster.name}: {work.title}: {report.messages_per_second:,.0f}/s, p50 {milliseconds(report.p50_ms)}, "
        f"p99 {milliseconds(report.p99_ms)}")
    if report.errors:
        say(f"  {cluster.name}: {report.errors:,} sends failed: {report.last_error}")
    return report


def run(options: argparse.Namespace) -> int:
    """Measures everything and prints the results. Returns the exit code. After an interruption it prints the results so far."""
    found: list[Result] = []
    code = 0
    try:
        for number, name, cluster in turns(options):
            say(f"round {number} of {options.rounds}: {cluster.name}")
            try:
                with cluster:
                    warm_jvm(cluster, options)
                    for work in works(name):
                        report = measure(cluster, work, options)
                        found.append(Result(number, name, cluster.name, work.name, report))
            except BrokerError as error:
                say(f"  {cluster.name} failed: {error}")
                code = 1
    except KeyboardInterrupt:
        say("interrupted")
        code = INTERRUPTED
    if found:
        lines = compare(found, LedgerMQ.title)
        print(json.dumps(document(lines, found), indent=2) if options.output == "json" else table(lines))
    return code


def interrupt(*_: object) -> None:
    """Ends the run as Ctrl-C does."""
    raise KeyboardInterrupt


def main() -> None:
    """The entry point."""
    options = parse(sys.argv[1:])
    options.binary = options.binary.resolve()
    if not os.access(options.binary, os.X_OK):
        sys.exit(f"{options.binary} is not a program: build it with `make build`, or name another one with --binary")
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "lock", "w", encoding="utf-8") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("another run measures on this machine: wait for its end")
        if not options.inside:
            for name in options.peer or PEERS:
                install(name)
            lock.close()
            enter_private_network()
        enable_loopback()
        free, needed = shutil.disk_usage(CACHE).free, BYTES_PER_SECOND_MAX * (JVM_WARM_UP_SECONDS + options.seconds)
        if free < needed:
            sys.exit(f"{CACHE} has {free >> 30} GiB free, and the run can need {needed >> 30}")
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, interrupt)
        say(f"this takes about {minutes(options):.0f} minutes; other programs on this machine change the results")
        code = run(options)
    sys.exit(code)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
