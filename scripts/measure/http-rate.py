#!/usr/bin/env python3
"""Compares the rate of the HTTP API with that of gRPC, for batches of 32: sends, and receives with their acknowledgements.

Three local nodes are loaded by both protocols in turn, in short rounds, so that other load on the machine hits both alike. Each
turn sends to a topic of its own, receives these messages, and deletes the topic. The exit code is 1 if the median rate of HTTP is
less than half of that of gRPC. Examples:

    scripts/measure/http-rate.py --binary target/release/ledgermq
    scripts/measure/http-rate.py --binary target/release/ledgermq --size 256 --rounds 6
"""

import argparse
import statistics
import sys
from pathlib import Path

from nodes import MeasuredCluster, cluster

NODES = 3
BATCH = 32
SENDS_IN_FLIGHT = 64
# `ledgermq local` gives each node ten ports. The second one is for HTTP.
PORTS_A_NODE, HTTP_PORT = 10, 1
LOADS = ("send", "receive and acknowledge")
GOAL = 0.5


def turn(nodes: MeasuredCluster, topic: str, over_http: bool, options: argparse.Namespace) -> tuple[float, float]:
    """The messages per second of one protocol, for each of LOADS."""
    urls = ",".join(f"http://127.0.0.1:{nodes.base_port + node * PORTS_A_NODE + HTTP_PORT}" for node in range(NODES))
    shared = [f"--topic={topic}", f"--batch={BATCH}", "--warm-up=0", *([f"--http={urls}"] if over_http else [])]
    sent = nodes.bench("send", *shared, f"--size={options.size}", f"--in-flight={SENDS_IN_FLIGHT}", f"--seconds={options.seconds}")
    received = nodes.bench("receive", *shared, f"--messages={sent['messages']}")
    nodes.run("topic", "delete", topic, "--yes", "--endpoint", nodes.endpoint)
    return sent["messages_per_second"], received["messages_per_second"]


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--binary", type=Path, required=True)
    arguments.add_argument("--rounds", type=int, default=4)
    arguments.add_argument("--seconds", type=int, default=3, help="length of the sends of a turn")
    arguments.add_argument("--size", type=int, default=1024, help="bytes of a body")
    arguments.add_argument("--data", type=Path, help="where the data of the nodes is created [default: the temporary directory]")
    options = arguments.parse_args()
    if options.rounds < 1:
        arguments.error("--rounds must be at least 1")
    grpc: list[tuple[float, float]] = []
    http: list[tuple[float, float]] = []
    with cluster(options.binary, NODES, data=options.data) as nodes:
        # The first load of a cluster is slower, whatever its protocol.
        nodes.bench("send", "--topic=warm-up", f"--batch={BATCH}", f"--in-flight={SENDS_IN_FLIGHT}", "--seconds=1", "--warm-up=0")
        for number in range(options.rounds):
            for rates in (grpc, http) if number % 2 else (http, grpc):
                rates.append(turn(nodes, f"turn-{len(grpc) + len(http)}", rates is http, options))
            pairs = (f"{load}: gRPC {grpc[-1][at]:,.0f}, HTTP {http[-1][at]:,.0f}" for at, load in enumerate(LOADS))
            print(f"round {number + 1}, messages/s; {'; '.join(pairs)}", file=sys.stderr, flush=True)
    print(f"{NODES} nodes, batches of {BATCH} x {options.size} B, medians of {options.rounds} rounds")
    is_reached = True
    for at, load in enumerate(LOADS):
        ratios = [over_http[at] / over_grpc[at] for over_grpc, over_http in zip(grpc, http, strict=True)]
        of_grpc, of_http = (statistics.median(rates[at] for rates in protocol) for protocol in (grpc, http))
        ratio = statistics.median(ratios)
        print(f"{load}: gRPC {of_grpc:,.0f}/s, HTTP {of_http:,.0f}/s, ratio {ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
        is_reached &= ratio >= GOAL
    sys.exit(0 if is_reached else 1)


if __name__ == "__main__":
    main()
