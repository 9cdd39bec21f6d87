"""Runs the official clients of RocketMQ 4, unchanged, against three nodes: Java in version 4 and in version 5 for the same protocol,
and Go. First each feature once, and all versions together. Then sends and receives while leaders are killed and nodes restarted.

    python3 rocketmq4.py [--binary PATH] [--quick] [--only VERSION] [--kills N] [--keep]

Exit codes: 0: everything held. 1: a client program found a violation. 2: the run could not start or finish.
"""

import argparse
import os
import pathlib
import subprocess
import sys
import tempfile
import time

import clients
import rocketmq4_clients as older
import rocketmq4_together as together
from cluster import Cluster, ClusterError
from run import BETWEEN_KILLS_SECONDS, DOWN_SECONDS, NODES, default_binary, free_base_port, say, wait_until

KILLS = 4
TIMEOUT_SECONDS = 300


def load(running, cluster, kills):
    """Kills leaders and restarts nodes while a program sends and receives. Returns whether everything held."""
    try:
        wait_until(lambda: "ready" in running.lines() or running.has_ended(), TIMEOUT_SECONDS * cluster.slow)
        if "ready" not in running.lines():
            return running.held(0)
        status = cluster.settle()
        for _ in range(kills):
            time.sleep(BETWEEN_KILLS_SECONDS)
            node, _ = cluster.kill_leader(status)
            running.tell("killed")
            say(f"killed {node['name']}")
            time.sleep(DOWN_SECONDS)
            cluster.restart(node)
            status = cluster.settle()
        restarts = cluster.rolling_restart(status)
        say(f"restarted {', '.join(restart.node for restart in restarts)}")
        running.stop()
        return running.held(TIMEOUT_SECONDS * cluster.slow)
    finally:
        running.kill()


def features(versions, cluster, work):
    """Runs each feature once. Two versions run at the same time, because the programs mostly wait."""
    held = True
    for some in (versions[:2], versions[2:]):
        running = [older.java("features", version, cluster, work) for version in some]
        # Each one must end, whatever the others found.
        held = all([each.held(TIMEOUT_SECONDS * cluster.slow) for each in running]) and held
    return held


def run_together(cluster, work):
    found = together.problems(cluster, work)
    for sentence in found:
        print(f"VIOLATED: {sentence}", flush=True)
    print(f"all versions and both protocols together: {'FAILED' if found else 'held'}", flush=True)
    return not found


def run_long(versions, cluster, work, kills):
    """The parts that need minutes."""
    held = load(older.go(cluster, work), cluster, kills)
    for version in versions:
        patient = older.java("patience", version, cluster, work)
        held = load(older.java("load", version, cluster, work), cluster, kills) and held
        held = patient.held(TIMEOUT_SECONDS * cluster.slow) and held
    return held


def run_open(versions, binary, work, slow, options):
    """Everything but access control."""
    cluster = Cluster(binary, work / "data", free_base_port(NODES), slow)
    # Older binaries need it.
    cluster.environment["LEDGERMQ_REMOTING__ENABLED"] = "true"
    try:
        cluster.start(NODES)
        say("the cluster runs")
        held = features(versions, cluster, work)
        say("the features have ended")
        if not options.only:
            held = run_together(cluster, work) and held
        if not options.quick:
            held = run_long(versions, cluster, work, options.kills) and held
        return held
    finally:
        cluster.stop()


def run_access(versions, binary, work, slow):
    """Access control needs a cluster of its own."""
    cluster = Cluster(binary, work / "access", free_base_port(NODES), slow, access=True)
    try:
        cluster.start(NODES)
        # The user may not create them.
        for name in ("older-access", "older-go"):
            cluster.create_topic(name, "mixed")
            cluster.create_group(name, False)
        user = cluster.client_environment("older")
        cluster.run("acl", "create", "older", "--resource", "topic:RMQ_SYS_TRACE_TOPIC", "--actions", "publish,subscribe",
                    "--endpoint", cluster.endpoint)
        held = [older.java("access", version, cluster, work, user).held(TIMEOUT_SECONDS * slow) for version in versions]
        return all([*held, older.go(cluster, work, user).held(TIMEOUT_SECONDS * slow)])
    finally:
        cluster.stop()


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="the ledgermq binary (default: the release build)")
    parser.add_argument("--quick", action="store_true", help="only the features, without kills: less than two minutes")
    parser.add_argument("--only", choices=older.VERSIONS, help="only this version of the Java client")
    parser.add_argument("--kills", type=int, default=KILLS, help="leader kills during the load")
    parser.add_argument("--keep", action="store_true", help="keep logs and data even if everything held")
    return parser.parse_args()


def prepare(versions, is_quick):
    clients.prepare(together.NEWER)
    for version in versions:
        say(f"preparing the official Java client {version} of RocketMQ 4")
        older.prepare(version)
    if not is_quick:
        say("preparing the official Go client of RocketMQ 4")
        older.prepare_go()


def main():
    options = parse()
    slow = float(os.environ.get("LEDGERMQ_SLOW", "1"))
    binary = pathlib.Path(options.binary or default_binary()).resolve()
    if not binary.exists():
        print(f"{binary} does not exist: run `make build` first", file=sys.stderr)
        return 2
    missing = clients.missing(next(language for language in clients.LANGUAGES if language.name == "java"))
    if missing:
        required = os.environ.get("CI") == "true"
        print(f"{'MISSING' if required else 'SKIPPED'}: not installed: {', '.join(missing)}")
        return 2 if required else 0
    versions = [options.only] if options.only else list(older.VERSIONS)
    prepare(versions, options.quick)
    work = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-rocketmq4-"))
    held = False
    try:
        held = run_open(versions, binary, work, slow, options)
        if not options.quick:
            held = run_access(versions, binary, work, slow) and held
        say("everything held" if held else "FAILED")
        return 0 if held else 1
    except (ClusterError, subprocess.SubprocessError) as error:
        held = False
        print(f"cannot finish the run: {error}", file=sys.stderr)
        return 2
    finally:
        if options.keep or not held:
            print(f"logs and data are in {work}")
        else:
            subprocess.run(["rm", "-rf", "--", str(work)], check=False)


if __name__ == "__main__":
    sys.exit(main())
