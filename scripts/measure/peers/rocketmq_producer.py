#!/usr/bin/env python3
"""Runs RocketMQ's own benchmark producer for a time, and prints a report as the other load programs do. It has no percentiles.

    rocketmq_producer.py --warm-up 15 --seconds 10 -- java ... org.apache.rocketmq.example.benchmark.Producer -ri 1000 ...
"""

from __future__ import annotations

import argparse
import itertools
import json
import re
import statistics
import subprocess
import sys
from collections.abc import Iterable

# The producer prints this once in each report interval. The failures are sums since its start.
LINE = re.compile(r"Send TPS: (\d+) .*Send Failed: (\d+) \| Response Failed: (\d+)")


def report(output: Iterable[str], warm_up: int, seconds: int) -> dict[str, object] | None:
    """Reads a line for each second until the time is up. `None` if the output ends before."""
    lines = filter(None, map(LINE.search, output))
    read = [(int(line[1]), int(line[2]) + int(line[3])) for line in itertools.islice(lines, warm_up + seconds)]
    if len(read) < warm_up + seconds:
        return None
    errors = read[-1][1] - (read[warm_up - 1][1] if warm_up else 0)
    return {"messages_per_second": statistics.mean(rate for rate, _ in read[warm_up:]), "latency_ms": {"p50": 0, "p99": 0},
            "errors": errors, "last_error": "the producer does not say why" if errors else None}


def main() -> None:
    """The entry point."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--warm-up", type=int, required=True)
    parser.add_argument("--seconds", type=int, required=True)
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    # The producer never ends by itself. It gets the signal even if this program is killed.
    command = ["setpriv", "--pdeathsig", "KILL", "--", *options.command]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as producer:
        assert producer.stdout is not None
        found = report(producer.stdout, options.warm_up, options.seconds)
        producer.kill()
    if found is None:
        sys.exit("the producer ended early")
    print(json.dumps(found))


if __name__ == "__main__":
    main()
