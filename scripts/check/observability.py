#!/usr/bin/env python3
"""Checks the dashboards and alerts in deploy/ with a live cluster.

Starts three nodes and a real Prometheus, which scrapes them with deploy/prometheus/alerts.yaml, and sends and receives
messages. Then it checks with Prometheus that every series of a panel or rule exists, that every expression can be evaluated,
that no alert fires on a healthy cluster, and that each alert fires in its fault. To save time, the durations in the rules are
divided by --factor; thresholds are unchanged. Alerts that are not provoked here are listed, and need a unit test
(deploy/prometheus/alerts_test.yaml).

    scripts/check/observability.py --binary target/release/ledgermq
"""

import argparse
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path += [os.path.join(ROOT, "interop"), os.path.join(ROOT, "scripts")]
import cluster as local  # pylint: disable=wrong-import-position
import protection  # pylint: disable=wrong-import-position
from testbench.free_ports import PORTS_A_NODE, free_base_port

SLOW = float(os.environ.get("LEDGERMQ_SLOW", "1"))
RULES = os.path.join(ROOT, "deploy/prometheus/alerts.yaml")
UNIT_TESTS = os.path.join(ROOT, "deploy/prometheus/alerts_test.yaml")
DASHBOARDS = os.path.join(ROOT, "deploy/grafana")
NODES = 3
CLUSTER = "local"
MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}
# The minimum window of a query: it needs this many scrapes of one second each.
WINDOW_MS_MIN = 8_000
HEALTHY_SECONDS = 15
FIRES_WITHIN = 75 * SLOW
# Alerts that may fire on a healthy cluster if the machine is busy or slow. They are reported, but are no failure.
OF_THE_MACHINE = {"FsyncSlow", "DiskStalled", "ElectionStorm", "ApplyLag", "TimerLate"}
NAME = re.compile(r"\b((?:rocketmq|ledgermq|process)_[a-z0-9_]+|up)\b(?=\s*(?:\{|\[|\)|[<>=!+*/-]|offset|$))")


def say(text):
    print(text, flush=True)


def fail(text):
    say(f"FAILED: {text}")
    raise SystemExit(1)


def metric_names(expression):
    """The names of series in an expression, without labels. The result is approximate."""
    bare = re.sub(r"\{[^}]*\}", " ", expression)
    bare = re.sub(r"\b(?:by|on|without|ignoring)\s*\([^)]*\)", " ", bare)
    return set(NAME.findall(" ".join(bare.split())))


class Rules:
    """The alert rules, and a copy with shorter durations."""

    def __init__(self, factor):
        with open(RULES, encoding="utf-8") as file:
            self.text = file.read()
        self.names = re.findall(r"^ +- alert: (\w+)$", self.text, re.M)

        def divided(ms_min):
            def short(match):
                ms = int(match[2]) * MS[match[3]] / factor
                return f"{match[1]}{max(int(ms), ms_min)}ms"
            return short

        short = re.sub(r"(\bfor: )(\d+)(ms|s|m|h)\b", divided(1_000), self.text)
        self.short = re.sub(r"(\[|offset )(\d+)(ms|s|m|h)\b", divided(WINDOW_MS_MIN), short)
        for alert in self.names:
            if f"runbook_url: docs/operations.md#alert-{alert}\n" not in self.text:
                fail(f"{alert} has no runbook")


class Prometheus:
    """A Prometheus that scrapes the cluster, on its own port."""

    def __init__(self, directory, port, scraping, rules):
        self.url = f"http://127.0.0.1:{port}"
        with open(os.path.join(directory, "alerts.yaml"), "w", encoding="utf-8") as file:
            file.write(rules)
        with open(os.path.join(directory, "prometheus.yaml"), "w", encoding="utf-8") as file:
            file.write(
                "global: { scrape_interval: 1s, evaluation_interval: 1s, scrape_timeout: 1s }\n"
                "rule_files: [alerts.yaml]\n"
                f"scrape_configs: [{json.dumps(scraping)}]\n"
            )
        self.log = open(os.path.join(directory, "prometheus.log"), "wb")
        command = [
            "prometheus", f"--config.file={directory}/prometheus.yaml", f"--storage.tsdb.path={directory}/tsdb",
            f"--web.listen-address=127.0.0.1:{port}", "--log.level=warn",
        ]
        self.process = subprocess.Popen(command, stdout=self.log, stderr=self.log)
        deadline = time.monotonic() + 60 * SLOW
        while True:
            try:
                urllib.request.urlopen(self.url + "/-/ready", timeout=2).read()
                return
            except (urllib.error.URLError, OSError):
                if self.process.poll() is not None or time.monotonic() > deadline:
                    fail(f"Prometheus did not start: see {directory}/prometheus.log")
                time.sleep(0.2)

    def get(self, path, **parameters):
        query = urllib.parse.urlencode(parameters)
        try:
            with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{query}", timeout=20) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            fail(f"{path} {parameters}: {error.read().decode(errors='replace')}")

    def query(self, expression):
        return self.get("query", query=expression)["result"]

    def names(self):
        return set(self.get("label/__name__/values"))

    def firing(self):
        return {alert["labels"]["alertname"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"}

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait()
        self.log.close()


class Cluster(local.Cluster):
    """A cluster of `ledgermq local`, with settings that make faults visible quickly."""

    QUICK = {
        "LEDGERMQ_DISK__CHECK_INTERVAL_MS": "500",
        "LEDGERMQ_RETENTION__CHECK_INTERVAL_MS": "1000",
        "LEDGERMQ_LOG__SEGMENT_BYTES": "64MiB",
    }

    def __init__(self, binary, directory, base_port, protected):
        super().__init__(binary, directory, base_port, SLOW, protection=protected)
        # One of the faults is a full disk.
        self.environment.update(self.QUICK, LEDGERMQ_DISK__BOUNDS="true", LEDGERMQ_TIER__PLACE=f"file://{directory}-objects")
        # A disk of any size warns at 75 %, and that of the machine may be fuller.
        self.environment["LEDGERMQ_DISK__QUOTA_BYTES"] = "16GiB"
        os.makedirs(f"{directory}-objects")
        self.loads = []

    def grpc(self, node):
        return f"127.0.0.1:{self.base_port + PORTS_A_NODE * (node - 1)}"

    def http(self, node):
        return f"127.0.0.1:{self.base_port + PORTS_A_NODE * (node - 1) + 1}"

    def scraping(self):
        """The job of Prometheus as in docs/metrics.md, with a user that may only see the cluster."""
        job = {"job_name": "ledgermq", "static_configs": [{"targets": [self.http(node) for node in range(1, NODES + 1)]}]}
        if self.protection:
            secret = json.loads(self.ask("user", "create", "prometheus"))["secret_key"]
            self.allow("prometheus", f"cluster:{CLUSTER}", "get")
            job.update(scheme="https", tls_config={"ca_file": str(self.protection.authority)},
                       basic_auth={"username": "prometheus", "password": secret})
        return job

    def kill(self, node):
        self.run("local", "kill", node, "--data", self.data)

    def ask(self, *args, node=1, may_fail=False):
        arguments = (*args, "--endpoint", self.grpc(node), "-o", "json")
        return self.attempt(*arguments, timeout=120).stdout if may_fail else self.run(*arguments, timeout=120)

    def load(self, *args, node=1):
        """Starts a load that runs in the background until it is stopped."""
        load = self.spawn("bench", *args, "--endpoint", self.grpc(node), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.loads.append(load)
        return load

    def used_bytes(self, node):
        used = 0
        for path, _, files in os.walk(self.data / f"node{node}"):
            for file in files:
                try:
                    used += os.stat(os.path.join(path, file)).st_blocks * 512
                except FileNotFoundError:
                    pass
        return used

    def until_well(self):
        """Waits until all nodes are ready."""
        deadline = time.monotonic() + 90 * SLOW
        scheme, tls = ("https", self.protection.tls()) if self.protection else ("http", None)
        for node in range(1, NODES + 1):
            while True:
                try:
                    urllib.request.urlopen(f"{scheme}://{self.http(node)}/readyz", timeout=5, context=tls).read()
                    break
                except (urllib.error.URLError, OSError):
                    if time.monotonic() > deadline:
                        fail(f"node{node} is not ready")
                    time.sleep(0.3)

    def stop(self):
        for load in self.loads:
            if load.poll() is None:
                load.kill()
            load.wait()
        super().stop()


class Check:
    """The checks, and the alerts that have fired so far."""

    def __init__(self, cluster, prometheus, rules):
        self.cluster, self.prometheus, self.rules = cluster, prometheus, rules
        self.fired = {}

    def fires(self, *alerts, within=FIRES_WITHIN):
        """Waits until all these alerts have fired. Others that fire meanwhile are recorded too."""
        if missing := self.missing_after(within, *alerts):
            fail(f"{', '.join(missing)} did not fire within {within} s")

    def missing_after(self, within, *alerts):
        """Waits for these alerts. Returns those that have not fired within `within` seconds."""
        began = time.monotonic()
        while True:
            for alert in self.prometheus.firing():
                if alert not in self.fired:
                    self.fired[alert] = time.monotonic() - began
                    say(f"  {alert} fires after {self.fired[alert]:.0f} s")
            missing = [alert for alert in alerts if alert not in self.fired]
            if not missing or time.monotonic() - began > within:
                return missing
            time.sleep(0.5)

    def silent(self, seconds):
        """Checks that no alert fires on a healthy cluster."""
        until, of_the_machine = time.monotonic() + seconds, set()
        while time.monotonic() < until:
            firing = self.prometheus.firing()
            if firing - OF_THE_MACHINE:
                fail(f"{', '.join(sorted(firing - OF_THE_MACHINE))} fires on a healthy cluster")
            of_the_machine |= firing
            time.sleep(0.5)
        for alert in sorted(of_the_machine):
            say(f"  *** {alert} fires: this machine is too busy or too slow for a healthy cluster")

    def everything_exists(self):
        known = self.prometheus.names()
        expressions = [("rule", expression) for expression in rule_expressions(self.prometheus)]
        for file in sorted(os.listdir(DASHBOARDS)):
            expressions += panel_expressions(os.path.join(DASHBOARDS, file))
        missing, empty = [], []
        for where, expression in expressions:
            names = metric_names(expression)
            if not names:
                fail(f"{where}: no series in {expression}")
            missing += [f"{name} ({where})" for name in sorted(names - known)]
            result = self.prometheus.query(expression)
            if where != "rule" and not result:
                empty.append(f"{where}: {expression}")
        if missing:
            fail("series that do not exist: " + "; ".join(missing))
        if empty:
            fail("panels without data: " + "; ".join(empty))
        say(f"  {len(expressions)} expressions of rules and panels: every series exists, every panel has data")


def rule_expressions(prometheus):
    groups = prometheus.get("rules")["groups"]
    bad = [rule["name"] for group in groups for rule in group["rules"] if rule["health"] == "err"]
    if bad:
        fail(f"rules that cannot be evaluated: {bad}")
    return [rule["query"] for group in groups for rule in group["rules"]]


def panel_expressions(path):
    with open(path, encoding="utf-8") as file:
        dashboard = json.load(file)
    name = os.path.basename(path)
    found = []
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            expression = target["expr"].replace("$cluster", CLUSTER).replace("$__rate_interval", "60s")
            found.append((f"{name} '{panel['title']}'", expression.replace("$group", ".*")))
    return found


def has_everything(cluster, source):
    """Uses a little of every feature, so that every series exists."""
    source.ask("send", "elsewhere", "--body", "copied")
    secured = source.protection and ["--from-user", protection.ADMINISTRATOR, "--from-secret-file", source.protection.secret_file,
                                     "--from-tls-ca", source.protection.authority]
    cluster.ask("mirror", "create", "copies", "--from", source.endpoint, "--topics", "elsewhere", *(secured or []))
    cluster.ask("topic", "create", "old", "--tier")
    cluster.ask("send", "old", "--body", "tiered")
    cluster.ask("group", "create", "readers", "--from", "first")
    cluster.ask("group", "create", "dying", "--from", "first", "--max-attempts", "1")
    cluster.ask("topic", "create", "orders", "--type", "mixed", "--queues", "4")
    cluster.ask("topic", "create", "doomed", "--queues", "1")
    for end in ("commit", "rollback", "leave-open"):
        cluster.ask("send", "orders", "--body", end, "--transaction", end)
    cluster.ask("send", "orders", "--body", "later", "--delay", "2s", "--count", "5")
    cluster.ask("send", "orders", "--body", "{i}", "--count", "50", node=2)
    cluster.ask("receive", "orders", "--group", "readers", "--max", "20", "--wait", "5s", node=3)
    cluster.ask("receive", "orders", "--group", "readers", "--max", "5", "--no-ack", "--invisible", "12h")


def dead_letters(cluster):
    """Creates dead letters: a consumer group with a single attempt does not acknowledge its messages."""
    cluster.ask("send", "doomed", "--body", "poison", "--count", "3")
    cluster.ask("receive", "doomed", "--group", "dying", "--max", "3", "--wait", "5s", "--nack")
    time.sleep(10.5)
    cluster.ask("receive", "doomed", "--group", "dying", "--wait", "1s", may_fail=True)


def behind_and_given_up(check):
    """Provokes lag, open transactions, and retention that overtakes a consumer group."""
    cluster = check.cluster
    cluster.ask("topic", "create", "short", "--retention", "5s")
    cluster.ask("group", "create", "late", "--from", "first")
    cluster.ask("send", "short", "--body", "first", "--count", "10")
    cluster.ask("receive", "short", "--group", "late", "--max", "1", "--wait", "5s")
    cluster.ask("bench", "send", "--transaction", "--messages", "11000", "--batch", "32", "--in-flight", "64")
    growing = cluster.load("send", "--topic", "orders", "--rate", "400", "--seconds", "300", "--batch", "8")
    check.fires("HalfMessagesPileUp", "ConsumerLagGrowing", "MessagesSkipped")
    growing.kill()


def elections(check):
    """Transfers leaderships repeatedly."""
    for turn in range(9):
        check.cluster.ask("cluster", "transfer-leader", "g1", "--to", f"node{1 + turn % NODES}", may_fail=True)
    check.fires("ElectionStorm")


def lead_from(cluster, node):
    for group in ("meta", "g1"):
        cluster.ask("cluster", "transfer-leader", group, "--to", node)


def outages(check):
    """Stops one node, and then another one."""
    cluster = check.cluster
    cluster.ask("bench", "send", "--delay", "25s", "--messages", "200", "--topic", "later", "--batch", "8")
    # Node 1 remains in the end. It must not have been a leader: requests that wait for a leader wait at this node.
    lead_from(cluster, "node3")
    cluster.kill("node3")
    check.fires("NodeDown", "QuorumAtRisk", "NotScraped")
    lead_from(cluster, "node2")
    cluster.kill("node2")
    load = cluster.load("send", "--rate", "50", "--seconds", "300", "--direct", "--in-flight", "16", "--topic", "orders")
    check.fires("NoLeader", "Parking", "TimerLate")
    load.kill()
    for node in ("node2", "node3"):
        cluster.restart({"name": node})
    cluster.until_well()


def full_disks(check):
    """Restarts a node with disk quotas that are nearly used up."""
    cluster = check.cluster
    for alert, used in (("DiskFilling", 0.80), ("DiskCleaning", 0.875), ("DiskRefusing", 0.95)):
        # The start itself creates and deletes files, so the first quota may be inexact.
        for _ in range(4):
            quota = int(cluster.used_bytes(3) / used)
            cluster.restart({"name": "node3"}, environment={"LEDGERMQ_DISK__QUOTA_BYTES": str(quota)})
            cluster.until_well()
            if not check.missing_after(25, alert):
                break
            level = check.prometheus.query('max(ledgermq_disk_level{node_id="node3"})')
            level = level[0]["value"][1] if level else "unknown"
            say(f"  level {level} with {cluster.used_bytes(3)} of {quota} bytes: not yet {alert}")
        else:
            fail(f"{alert} did not fire")
    cluster.restart({"name": "node3"})
    cluster.until_well()


def install():
    if shutil.which("prometheus") and shutil.which("promtool"):
        return
    why = "to test alerts and dashboards; the test does not use its service"
    subprocess.run([os.path.join(ROOT, "scripts/install/apt.sh"), why, "prometheus"], check=True)


def promtool():
    for command in (["check", "rules", RULES], ["test", "rules", UNIT_TESTS]):
        done = subprocess.run(["promtool", *command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        say(f"  promtool {command[0]} {command[1]}: {'ok' if done.returncode == 0 else done.stdout}")
        if done.returncode != 0:
            fail("promtool")


def verdict(check):
    with open(UNIT_TESTS, encoding="utf-8") as file:
        tested = file.read()
    fired = [alert for alert in check.rules.names if alert in check.fired]
    unit = [alert for alert in check.rules.names if alert not in check.fired and re.search(rf"\b{alert}\b", tested)]
    neither = [alert for alert in check.rules.names if alert not in fired and alert not in unit]
    say(f"\nfired in their faults ({len(fired)}): {', '.join(fired)}")
    say(f"*** NOT PROVOKED, but unit tested with promtool ({len(unit)}): {', '.join(unit)}")
    if neither:
        fail(f"neither provoked nor unit tested: {', '.join(neither)}")


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--binary", required=True)
    arguments.add_argument("--factor", type=float, default=20, help="divisor for the durations in the rules")
    arguments.add_argument("--base-port", type=int, help="default: a free one")
    arguments.add_argument("--prometheus-port", type=int, help="default: a free one")
    protection.add_flag(arguments)
    arguments.add_argument("--keep", action="store_true", help="keep the data and the logs")
    options = arguments.parse_args()
    began = time.monotonic()
    install()
    promtool()
    rules = Rules(options.factor)
    directory = tempfile.mkdtemp(prefix="ledgermq-observability-")
    cluster = source = prometheus = None
    try:
        say(f"starting {NODES} nodes and a Prometheus in {directory}")
        binary, work = os.path.abspath(options.binary), pathlib.Path(directory)
        cluster = Cluster(binary, work / "cluster", options.base_port or free_base_port(NODES), protection.chosen(options, binary, work))
        cluster.start(NODES)
        prometheus = Prometheus(directory, options.prometheus_port or free_base_port(1), cluster.scraping(), rules.short)
        check = Check(cluster, prometheus, rules)
        source = Cluster(binary, work / "source", free_base_port(1), cluster.protection)
        source.start(1)
        has_everything(cluster, source)
        healthy = cluster.load("e2e", "--rate", "100", "--seconds", "300")
        say(f"a healthy cluster: no alert may fire for {HEALTHY_SECONDS} s")
        check.silent(HEALTHY_SECONDS)
        say("dead letters")
        dead_letters(cluster)
        check.fires("DeadLetters")
        say("every series of every rule and panel")
        check.everything_exists()
        healthy.kill()
        say("the source of a mirror ends")
        source.stop()
        check.fires("MirrorFailing")
        for what, provoke in (
            ("consumers, transactions and retention", behind_and_given_up),
            ("elections", elections),
            ("one node ends, then another one", outages),
            ("disks that fill up", full_disks),
        ):
            say(what)
            provoke(check)
        verdict(check)
        say(f"OK, in {time.monotonic() - began:.0f} s")
    except (local.ClusterError, subprocess.SubprocessError) as error:
        fail(str(error))
    finally:
        if prometheus:
            prometheus.stop()
        for started in filter(None, (cluster, source)):
            started.stop()
        if not options.keep:
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
