#!/usr/bin/env python3
"""Measures the cost of access control: processor time per send, and sends per second.

Two clusters of one node run side by side, one with access control. They are loaded in turn, in short rounds. The user has
--rules access rules, of which the last one applies. Examples:

    scripts/measure/access-cost.py --binary target/release/ledgermq --rounds 20
    scripts/measure/access-cost.py --binary target/release/ledgermq --rounds 6 --seconds 6 --perf

Results vary with the load of the machine. With --perf (Linux perf, as root) the script also prints the processor time per send
for headers and for access rules, which varies less.
"""

import argparse
import contextlib
import os
import re
import statistics
import subprocess
import sys
import tempfile

from nodes import MeasuredCluster

# The nodes and the client use different processors, so that neither gets more time when the other is busy.
PROCESSORS = sorted(os.sched_getaffinity(0))
NODES, CLIENT = {PROCESSORS[0]}, {PROCESSORS[-1]}

# The functions that check signatures and access rules, and those that read headers.
GATE = re.compile(r"broker::access|machine::access|ring::|Caller::source|Broker>?::admit")
HEADERS = re.compile(r"as_header_name|MetadataValue|hpack|header::map|header::name")
PERF_HZ = 999


class Profile:
    """Profiles a process with `perf` over several rounds."""

    def __init__(self, pid, directory):
        self.pid, self.directory, self.files, self.sends = pid, directory, [], 0

    def record(self, seconds):
        self.files.append(f"{self.directory}/perf-{self.pid}-{len(self.files)}")
        command = ["perf", "record", "-q", "-F", str(PERF_HZ), "-p", str(self.pid), "-o", self.files[-1], "--", "sleep", str(seconds)]
        return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def per_send(self, pattern):
        """Microseconds of processor time per send in functions whose names match."""
        samples = 0
        for file in self.files:
            command = ["perf", "report", "-i", file, "--stdio", "-F", "sample,sym", "--percent-limit", "0"]
            told = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, check=True, text=True).stdout
            rows = re.findall(r"^\s*(\d+)\s+\[.\]\s+(.*)$", told, re.MULTILINE)
            samples += sum(int(count) for count, name in rows if pattern.search(name))
        return samples * 1e6 / PERF_HZ / self.sends


@contextlib.contextmanager
def only_on(processors):
    """Commands that start in this block, and their child processes, run on these processors only."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, processors)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def prepare(node, rules):
    """Starts the node. With access control, later commands run as a user with this many rules."""
    with only_on(NODES):
        node.start_detached(1)
    node.ask("topic", "create", "bench")
    if node.access:
        secret = node.ask("user", "create", "sender")["secret_key"]
        for number in range(rules - 1):
            node.ask("acl", "create", "sender", "--resource", f"topic:other-{number}*", "--actions", "publish")
        node.ask("acl", "create", "sender", "--resource", "topic:bench", "--actions", "publish,create")
        node.environment |= {"LEDGERMQ_ACCESS_KEY": "sender", "LEDGERMQ_SECRET_KEY": secret}
        del node.environment["LEDGERMQ_SECRET_KEY_FILE"]


def round_of(node, seconds, profile=None):
    """The node's processor time per send in microseconds, and the sends per second."""
    recording = profile.record(seconds) if profile else None
    used = node.cpu_seconds()
    with only_on(CLIENT):
        report = node.ask("bench", "send", "--topic", "bench", "--seconds", seconds, "--warm-up", "0")
    used = node.cpu_seconds() - used
    if recording:
        recording.wait()
        profile.sends += report["messages"]
    return used * 1e6 / report["messages"], report["messages"] / seconds


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--binary", required=True)
    arguments.add_argument("--rounds", type=int, default=20)
    arguments.add_argument("--seconds", type=int, default=5, help="length of a round")
    arguments.add_argument("--rules", type=int, default=20, help="access rules of the sending user")
    arguments.add_argument("--port", type=int, help="port of the first node; that of the second is 100 higher [default: free ones]")
    arguments.add_argument("--perf", action="store_true", help="also profile the processor time of a send")
    options = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="ledgermq-access-cost-") as data:
        nodes = []
        with contextlib.ExitStack() as running:
            for access in (False, True):
                port = options.port and options.port + 100 * len(nodes)
                nodes.append(running.enter_context(MeasuredCluster(options.binary, f"{data}/{len(nodes)}", port, access=access)))
                prepare(nodes[-1], options.rules)
                round_of(nodes[-1], options.seconds)
            found = ([], [])
            profiles = [Profile(node.pids[0], data) if options.perf else None for node in nodes]
            for number in range(options.rounds):
                for which in (0, 1) if number % 2 else (1, 0):
                    found[which].append(round_of(nodes[which], options.seconds, profiles[which]))
                print(f"round {number + 1}: {found[0][-1][0]:.1f} and {found[1][-1][0]:.1f} us per send", file=sys.stderr, flush=True)
            for name, pattern in (("signature and rules", GATE), ("headers", HEADERS), ("all", re.compile(""))) if options.perf else ():
                without, with_it = (profile.per_send(pattern) for profile in profiles)
                print(f"perf, {name}: {without:.2f} us per send without, {with_it:.2f} with")
    for what, name in enumerate(("processor time per send", "sends per second")):
        ratios = [with_it[what] / without[what] for without, with_it in zip(*found)]
        low, median, high = statistics.quantiles(ratios, n=4)
        print(f"{name}, with access control relative to without: median {median:.4f}, quartiles {low:.4f} to {high:.4f}, of {len(ratios)} pairs")
    for which, name in enumerate(("without", "with")):
        print(f"{name}: {statistics.median(it[0] for it in found[which]):.2f} us and {statistics.median(it[1] for it in found[which]):.0f} sends per second")


if __name__ == "__main__":
    main()
