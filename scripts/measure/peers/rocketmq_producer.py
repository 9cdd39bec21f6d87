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
from collections.abc import Iterable, Iterator

# The producer prints this once in each report interval. The failures are sums since its start.
LINE = re.compile(r"Send TPS: (\d+) .*Send Failed: (\d+) \| Response Failed: (\d+)")


def reports(output: Iterable[str], warm_up: int, seconds: int) -> Iterator[dict[str, object]]:
    """Reads a line for each second. After the warm-up it yields a report every `seconds`, until the output ends."""
    read = ((int(line[1]), int(line[2]) + int(line[3])) for line in filter(None, map(LINE.search, output)))
    failed_before = max((failed for _, failed in itertools.islice(read, warm_up)), default=0)
    while len(part := list(itertools.islice(read, seconds))) == seconds:
        errors, failed_before = part[-1][1] - failed_before, part[-1][1]
        yield {"messages_per_second": statistics.mean(rate for rate, _ in part), "latency_ms": {"p50": 0, "p99": 0},
               "errors": errors, "last_error": "the producer does not say why" if errors else None}


def main() -> None:
    """The entry point."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--warm-up", type=int, required=True)
    parser.add_argument("--seconds", type=int, required=True)
    parser.add_argument("--repeat", action="store_true", help="print one report after the other, until this program is ended")
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    # The producer never ends by itself. It gets the signal even if this program is killed.
    command = ["setpriv", "--pdeathsig", "KILL", "--", *options.command]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as producer:
        assert producer.stdout is not None
        for report in reports(producer.stdout, options.warm_up, options.seconds):
            print(json.dumps(report), flush=True)
            if not options.repeat:
                producer.kill()
                return
    sys.exit("the producer ended early")


if __name__ == "__main__":
    main()
