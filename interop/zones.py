"""Kills each of three zones under an official client: all nodes of the zone at once, with SIGKILL. Then it starts them again.

    python3 zones.py [--binary PATH] [--language NAME] [--rounds N] [--unprotected] [--keep]

Six nodes are in three zones, and every node has a replica of all four broker groups. So the loss of one zone must stop nothing.

Exit codes: 0: everything held. 1: a check found a violation. 2: the run could not start or finish.
"""

import argparse
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "scripts"))
import checks
import clients
import protection
from cluster import POLL_SECONDS, Cluster, ClusterError
from run import default_binary, is_ready, report, say, until_sending, wait_until
from testbench.free_ports import free_base_port

NODES, ZONES, GROUPS = 6, 3, 4
# Each broker group has queues of each topic.
QUEUES = 2 * GROUPS
# Messages a second of each producer: six nodes and the client share the machine.
RATE = 20
DOWN_SECONDS = 5
BETWEEN_KILLS_SECONDS = 2
# The topics by name, with their types.
TOPICS = {"zones-normal": "normal", "zones-fifo": "fifo"}


class ZonedCluster(Cluster):
    """A cluster whose nodes are in zones."""

    def create_topic(self, name, kind):
        self.run("topic", "create", name, "--type", kind, "--queues", QUEUES, "--endpoint", self.endpoint)

    def zones(self):
        """The ids of the nodes of each zone, once the loss of any one zone would stop nothing."""
        deadline, found = time.monotonic() + 60 * self.slow, []
        while time.monotonic() < deadline:
            self.settle(60)
            found = json.loads(self.run("cluster", "status", "--endpoint", self.endpoint, "-o", "json"))["zones"]
            if len(found) == ZONES and not any(zone["stops"] for zone in found):
                return {zone["name"]: zone["nodes"] for zone in found}
            time.sleep(POLL_SECONDS)
        raise ClusterError(f"the loss of a zone would stop something: {found}")

    def lose_zone(self, name, members):
        """Kills all nodes of a zone, starts them again, and waits until the cluster is as safe as before. Returns the kill."""
        nodes = [node for node in self.status()["nodes"] if node["id"] in members]
        for node in nodes:
            self._assert_ours(node["pid"])
        at_ns = time.time_ns()
        for node in nodes:
            os.kill(node["pid"], signal.SIGKILL)
        time.sleep(DOWN_SECONDS)
        for node in nodes:
            self.restart(node)
        self.zones()
        return checks.Kill(name, at_ns, time.time_ns())


def streams(language):
    """The streams of the client: those that produce, those that consume meanwhile, and those that read everything again."""
    producing = [f"produce:{mode}:normal:zones-normal" for mode in language.modes] + ["produce:sync:fifo:zones-fifo"]
    consuming = [f"{how}:{kind}:{topic}:zones-{how}-{kind}:*" for how in language.consumers for topic, kind in TOPICS.items()]
    audit = [f"simple:normal:{topic}:zones-audit-{kind}:*" for topic, kind in TOPICS.items()]
    return producing, consuming, audit


def run_clients(language, cluster, work, rounds, slow):
    """Sends and receives while each zone is lost in turn. Returns the events, the kills and the expected streams."""
    producing, consuming, audit = streams(language)
    for topic, kind in TOPICS.items():
        cluster.create_topic(topic, kind)
    for stream in consuming + audit:
        _, kind, _, group, _ = stream.split(":")
        cluster.create_group(group, kind == "fifo")
    user = cluster.client_environment("zones")
    programs = []

    def start(name, specs):
        programs.append(clients.Program(language, name, work, cluster.endpoint, RATE, specs, user))
        wait_until(lambda: is_ready(programs[-1]), 30 * slow)
        return programs[-1]

    try:
        consumers, producers = start("consumers", consuming), start("producers", producing)
        kills = []
        for name, members in list(cluster.zones().items()) * rounds:
            time.sleep(BETWEEN_KILLS_SECONDS)
            kills.append(cluster.lose_zone(name, members))
            gap = max(checks.gaps_ms(producers.events(), kills[-1:])[0].values(), default=float("nan"))
            say(f"lost {name} with the nodes {', '.join(map(str, members))}, and got it back: longest gap {gap:.0f} ms")
        time.sleep(BETWEEN_KILLS_SECONDS)
        until_sending(producers, kills, [], producing, slow)
        sent = producers.close(60 * slow)
        auditors = start("audit", audit)
        say("reading all messages again")
        wait_until(lambda: not any(checks.acked_is_delivered(sent + consumers.events() + auditors.events())), 60 * slow)
        return sent + consumers.close(60 * slow) + auditors.close(60 * slow), kills, producing + consuming + audit
    finally:
        for program in programs:
            if program.process.poll() is None:
                program.process.kill()
                program.process.wait()


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="the ledgermq binary (default: the release build)")
    parser.add_argument("--language", choices=[language.name for language in clients.LANGUAGES], default="python",
                        help="the official client to use [%(default)s]")
    parser.add_argument("--rounds", type=int, default=1, help="how often each zone is lost [%(default)s]")
    protection.add_flag(parser)
    parser.add_argument("--keep", action="store_true", help="keep histories and data even if everything held")
    return parser.parse_args()


def main():
    options = parse()
    slow = float(os.environ.get("LEDGERMQ_SLOW", "1"))
    binary = pathlib.Path(options.binary or default_binary()).resolve()
    if not binary.exists():
        print(f"{binary} does not exist: run `make build` first", file=sys.stderr)
        return 2
    language = next(language for language in clients.LANGUAGES if language.name == options.language)
    work = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-zones-"))
    cluster = ZonedCluster(binary, work / "data", free_base_port(NODES), slow, protection=protection.chosen(options, binary, work),
                           by_name=options.language == "node")
    held = False
    try:
        say(f"preparing the official {language.name} client")
        clients.prepare(language)
        cluster.start(NODES, "--zones", ZONES, "--groups", GROUPS)
        events, kills, expected = run_clients(language, cluster, work, options.rounds, slow)
        found = checks.violations(events, kills, [], expected, language.never_retries, ZONES * options.rounds)
        report(language, events, kills, found)
        held = not found
        return 0 if held else 1
    except (ClusterError, subprocess.SubprocessError) as error:
        print(f"cannot finish the run: {error}", file=sys.stderr)
        return 2
    finally:
        cluster.stop()
        if options.keep or not held:
            print(f"histories and data are in {work}")
        else:
            subprocess.run(["rm", "-rf", "--", str(work)], check=False)


if __name__ == "__main__":
    sys.exit(main())
