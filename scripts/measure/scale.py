#!/usr/bin/env python3
"""Measures the cost of many queues, timers, leases and others: rates relative to an empty broker, memory, start time.

Two clusters of one node run side by side: one empty, one with the data. Their rates are measured in turn, so that other load on
the machine affects both. Example:

    scripts/measure/scale.py --binary target/release/ledgermq --data /var/tmp/scale timers leases
"""

import argparse
import json
import os
import shutil
import statistics
import sys
import time

from nodes import MeasuredCluster

ROUNDS = 5
SECONDS = 5
START_SECONDS_MAX = 600
MIB = 1 << 20


class Node(MeasuredCluster):
    """A node of `ledgermq dev` with its own data directory."""

    def stop(self):
        """Kills the process, as a crash would."""
        if self.child:
            self.child.kill()
            self.child.wait()

    def restart(self):
        """Returns the seconds from the new start until the node served."""
        self.stop()
        began = time.monotonic()
        self.start_dev()
        return time.monotonic() - began

    def memory_mib(self):
        """Resident memory without mapped files."""
        with open(f"/proc/{self.pids[0]}/status", encoding="ascii") as status:
            fields = dict(line.split(":", 1) for line in status)
        return int(fields["RssAnon"].split()[0]) / 1024

    def bench(self, what, *args):
        report = self.ask("bench", what, *args)
        if report["errors"]:
            print(f"  {report['errors']} errors: {report.get('last_error')}", file=sys.stderr)
        return report

    def send_many(self, count, *args):
        """Sends messages at full speed."""
        say(f"  filling with {count:,} ...")
        began = time.monotonic()
        self.bench("send", "--messages", str(count), "--warm-up", "0", "--batch", "32", "--in-flight", "64", "--size", "100", *args)
        say(f"  filled in {time.monotonic() - began:.0f} s")


def say(text):
    print(text, file=sys.stderr, flush=True)


def rates(node, tag):
    """Single sends, batched sends, and receives with acknowledgements: for each the messages per second, and the node's
    processor time per message in microseconds."""
    common = ["--topic", f"hot-{tag}", "--seconds", str(SECONDS), "--warm-up", "0"]
    runs = [["send"], ["send", "--batch", "32", "--size", "100", "--in-flight", "64"], ["receive"]]
    found = []
    for run in runs:
        used = node.cpu_seconds()
        report = node.bench(*run, *common)
        used = node.cpu_seconds() - used
        found.append((report["messages_per_second"], 1e6 * used / report["messages"]))
    return found


def compare(empty, full):
    """Measures the rates of both nodes in turn. Returns the means of each, and their ratio."""
    pairs = []
    for number in range(ROUNDS):
        order = [empty, full] if number % 2 == 0 else [full, empty]
        found = {id(node): rates(node, number) for node in order}
        pairs.append((found[id(empty)], found[id(full)]))
        show = lambda found: ", ".join(f"{rate:.0f}/s {cpu:.1f} us" for rate, cpu in found)
        say(f"  round {number + 1} of {ROUNDS}: empty {show(pairs[-1][0])}; full {show(pairs[-1][1])}")
    result = {}
    for at, name in enumerate(("single_send", "batched_send", "receive_ack")):
        mean = lambda side, figure: statistics.mean(pair[side][at][figure] for pair in pairs)
        result[name] = {
            "empty_per_second": round(mean(0, 0)),
            "full_per_second": round(mean(1, 0)),
            "share": round(mean(1, 0) / mean(0, 0), 3),
            "empty_cpu_us": round(mean(0, 1), 2),
            "full_cpu_us": round(mean(1, 1), 2),
        }
    return result


def queues(node, count):
    """Creates queues, most of them with messages."""
    each = 4096
    topics = -(-count // each)
    for number in range(topics):
        node.ask("topic", "create", f"wide-{number}", "--queues", str(each))
    for number in range(topics):
        node.bench("send", "--topic", f"wide-{number}", "--messages", str(4 * each), "--warm-up", "0", "--batch", "1", "--size", "100")


FILLS = {
    "queues": (100_000, queues),
    "backlog": (100_000_000, lambda node, count: node.send_many(count, "--topic", "backlog")),
    "timers": (1_000_000, lambda node, count: node.send_many(count, "--topic", "far", "--delay", "12h")),
    "half": (100_000, lambda node, count: node.send_many(count, "--transaction", "--topic", "half")),
    "lite": (1_000_000, lambda node, count: node.send_many(count, "--lite-topics", str(count), "--topic", "lite")),
    "leases": (100_000, lambda node, count: leases(node, count)),
}


def leases(node, count):
    """Leases messages for an hour."""
    node.send_many(count, "--topic", "leased")
    node.bench("receive", "--topic", "leased", "--lease", "1h", "--messages", str(count), "--warm-up", "0")


def measure(args, name):
    count, fill = FILLS[name]
    count = args.count or count
    say(f"{name}: {count:,}")
    shutil.rmtree(args.data, ignore_errors=True)
    os.makedirs(args.data)
    empty = Node(args.binary, os.path.join(args.data, "empty"), args.port)
    full = Node(args.binary, os.path.join(args.data, "full"), args.port and args.port + 10)
    with empty, full:
        empty.start_dev()
        full.start_dev()
        began, before = time.monotonic(), full.memory_mib()
        fill(full, count)
        filled = time.monotonic() - began
        after = full.memory_mib()
        result = {"what": name, "count": count, "fill_seconds": round(filled), "memory_before_mib": round(before), "memory_mib": round(after)}
        result["start_after_kill_seconds"] = round(full.restart(), 2)
        result["memory_after_start_mib"] = round(full.memory_mib())
        if not args.no_rates:
            result |= compare(empty, full)
            result["memory_under_load_mib"] = {"empty": round(empty.memory_mib()), "full": round(full.memory_mib())}
    shutil.rmtree(args.data)
    return result


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", nargs="+", choices=sorted(FILLS), help="the kind of data")
    parser.add_argument("--binary", required=True, help="path of ledgermq")
    parser.add_argument("--data", required=True, help="directory for the data; deleted before and after the run")
    parser.add_argument("--port", type=int, help="port of the first node; that of the second is 10 higher [default: free ones]")
    parser.add_argument("--count", type=int, help="number of items, instead of the default")
    parser.add_argument("--no-rates", action="store_true", help="measure only memory and start time")
    args = parser.parse_args()
    for name in args.what:
        print(json.dumps(measure(args, name)), flush=True)


if __name__ == "__main__":
    main()
