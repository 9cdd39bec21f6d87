"""Adds protection and faults to the cluster of the test bench.

The kill is sent directly, and only to processes that this cluster started.
"""

import json
import os
import pathlib
import shutil
import signal
import subprocess
import time

from checks import Kill, Restart
from protection import TLS_ONLY
from testbench import cluster as launcher
from testbench.cluster import ClusterError

POLL_SECONDS = 0.02


class Cluster(launcher.Cluster):
    """With `protection` it has access control, TLS and peer certificates. Then it refuses plaintext, unless `plaintext` allows that
    for a client without TLS. With `by_name`, a cluster that refuses plaintext has DNS names instead of IP addresses."""

    def __init__(self, binary, data, base_port, slow, access=False, protection=None, plaintext=False, by_name=False):
        super().__init__(binary, data, base_port, slow, access)
        self.access = access or protection is not None
        self.protection = protection
        self.tls_only = protection is not None and not plaintext
        self.by_name = by_name
        if protection:
            self.environment.update(protection.environment)
        if self.tls_only:
            self.environment.update(TLS_ONLY)

    def start(self, nodes, *flags):
        if self.protection:
            shutil.copytree(self.protection.access, self.data / "access", dirs_exist_ok=True)
        # `local start` waits for its nodes in plaintext. So they refuse that only from their second start on.
        self.start_detached(nodes, *flags, environment=dict.fromkeys(TLS_ONLY, "false"))
        if self.tls_only:
            self.stop()
            if self.by_name:
                self._advertise_names()
            for number in range(1, nodes + 1):
                self.restart({"name": f"node{number}"})
        return self.settle(60)

    def _advertise_names(self) -> None:
        for file in self.data.glob("node*/node.toml"):
            file.write_text(file.read_text(encoding="utf-8").replace('\ngrpc = "127.0.0.1:', '\ngrpc = "localhost:'), encoding="utf-8")
        self.endpoint = f"localhost:{self.base_port}"

    def create_topic(self, name, kind):
        self.run("topic", "create", name, "--type", kind, "--endpoint", self.endpoint)

    def create_group(self, name, fifo):
        flags = ["--fifo"] if fifo else []
        self.run("group", "create", name, "--from", "first", *flags, "--endpoint", self.endpoint)

    def client_environment(self, prefix):
        """Creates a user with access only to topics and consumer groups with this prefix. Returns its credentials, and what TLS
        needs, as environment variables for a client program."""
        if not self.access:
            return {}
        made = json.loads(self.run("user", "create", prefix, "--endpoint", self.endpoint, "-o", "json"))
        self.allow(prefix, f"topic:{prefix}-*", "publish,subscribe")
        self.allow(prefix, f"group:{prefix}-*", "subscribe")
        tls = self.protection.client_tls() if self.tls_only else {}
        return {**tls, "INTEROP_ACCESS_KEY": prefix, "INTEROP_SECRET_KEY": made["secret_key"]}

    def allow(self, user, resource, actions):
        if self.access:
            self.run("acl", "create", user, "--resource", resource, "--actions", actions, "--endpoint", self.endpoint)

    def status(self):
        status = json.loads(self.run("local", "status", "--data", self.data, "-o", "json"))
        alive = [node for node in status["nodes"] if node["alive"]]
        if self.tls_only and alive:
            # `local status` asks in plaintext, so it knows only the processes.
            status["groups"] = json.loads(self.run("cluster", "status", "--endpoint", alive[0]["grpc"], "-o", "json"))["groups"]
        return status

    @staticmethod
    def _settled(status):
        """Whether every node is alive, every group has a leader, and every replica has applied all committed entries."""
        if not status["nodes"] or not status["groups"] or not all(node["alive"] for node in status["nodes"]):
            return False
        for group in status["groups"]:
            if not group["leader"] or len(group["replicas"]) < len(status["nodes"]):
                return False
            if any(replica["applied_index"] < group["committed"] for replica in group["replicas"]):
                return False
        return True

    def settle(self, timeout=30):
        """Waits until the cluster is healthy, and returns its status.

        Under load the commit index always advances. So followers only have to reach the commit index of the first status.
        """
        deadline = time.monotonic() + timeout * self.slow
        floor = {}
        last = None
        while time.monotonic() < deadline:
            try:
                last = self.status()
            except (ClusterError, subprocess.TimeoutExpired, json.JSONDecodeError) as error:
                last = error
                time.sleep(POLL_SECONDS)
                continue
            for group in last["groups"]:
                group["committed"] = floor.setdefault(group["name"], group["committed"])
            if self._settled(last):
                return last
            time.sleep(POLL_SECONDS)
        raise ClusterError(f"cluster not healthy after {timeout * self.slow:.0f} s: {last}")

    def leader(self, status):
        """The node that leads the first broker group."""
        groups = [group for group in status["groups"] if group["name"] != "meta"] or status["groups"]
        leader = groups[0]["leader"]
        for node in status["nodes"]:
            if leader in (node["id"], node["name"]) or str(leader) == str(node["id"]):
                return node
        raise ClusterError(f"unknown leader {leader!r}; the nodes are {status['nodes']}")

    def kill_leader(self, status):
        """Kills the leader's process with SIGKILL. Returns its node and the time of the kill."""
        node = self.leader(status)
        self._assert_ours(node["pid"])
        at_ns = time.time_ns()
        os.kill(node["pid"], signal.SIGKILL)
        return node, at_ns

    def _assert_ours(self, pid):
        """Checks the process before a kill: the pid in a status may have been reused."""
        command = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace")
        if "ledgermq" not in command or str(self.data) not in command.replace("\0", " "):
            raise ClusterError(f"pid {pid} is not a node of {self.data}: {command!r}")

    def restart(self, node, environment=None):
        self.run("local", "restart", node["name"], "--data", self.data, timeout=60, environment=environment)

    def rolling_restart(self, status, between=lambda: None):
        """Stops every node with SIGTERM, as in an upgrade, and starts it again. Like Kubernetes it begins with the last node,
        and waits until the cluster is healthy before the next one, and for `between`. Returns the restarts."""
        restarts = []
        for node in reversed(status["nodes"]):
            from_ns = time.time_ns()
            self.restart(node)
            self.settle()
            restarts.append(Restart(node["name"], from_ns, time.time_ns()))
            between()
        return restarts

    def fail_over(self, status, down_seconds):
        """One complete fault: kills the leader, waits, starts it again, and waits until the cluster is healthy."""
        node, at_ns = self.kill_leader(status)
        time.sleep(down_seconds)
        self.restart(node)
        status = self.settle()
        return Kill(node["name"], at_ns, time.time_ns()), status
