"""Starts and stops nodes on loopback, and runs commands against them. Everything uses the `ledgermq` binary, as a user would."""

import json
import os
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Self

from .free_ports import free_base_port

DISK_BOUNDS = "LEDGERMQ_DISK__BOUNDS"
ERROR_CHARS_MAX = 2000
Environment = Mapping[str, str] | None


class ClusterError(Exception):
    """The cluster did not reach the required state. This is no violation, but the run has no result."""


class Cluster:
    """Without `base_port` it reserves free ports for three nodes. `slow` multiplies all time limits. With `access` it has access
    control, and commands run as the administrator. A `with` block stops it at the end."""

    def __init__(self, binary: Path | str, data: Path | str, base_port: int | None = None, slow: float = 1, access: bool = False) -> None:
        self.binary, self.data, self.slow, self.access = str(binary), Path(data), slow, access
        self.base_port = base_port or free_base_port()
        self.endpoint = f"127.0.0.1:{self.base_port}"
        self.pids: list[int] = []
        # Detached nodes have none.
        self.child: subprocess.Popen[str] | None = None
        # Checks must also run on a machine with a full disk.
        self.environment = {DISK_BOUNDS: "false"}
        if access:
            self.environment.update(LEDGERMQ_ACCESS_KEY="admin", LEDGERMQ_SECRET_KEY_FILE=str(self.data / "access/admin-secret"))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # A failed stop must not hide the result or the error of the block.
        with suppress(ClusterError):
            self.stop()

    def attempt(self, *arguments: object, timeout: float | None = 30, environment: Environment = None) -> subprocess.CompletedProcess[str]:
        """Runs a command, whatever its exit code."""
        return subprocess.run([self.binary, *map(str, arguments)], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
                              timeout=timeout and timeout * self.slow, env=self._variables(environment))

    def run(self, *arguments: object, timeout: float | None = 30, environment: Environment = None) -> str:
        """Runs a command that must succeed, and returns its output."""
        done = self.attempt(*arguments, timeout=timeout, environment=environment)
        if done.returncode != 0:
            raise ClusterError(f"ledgermq {' '.join(map(str, arguments))}: exit {done.returncode}: {done.stderr.strip()}")
        return done.stdout

    def ask(self, *arguments: object) -> Any:
        """Runs a command against the first node, and returns its JSON. It has no time limit, because a load can take hours."""
        return json.loads(self.run(*arguments, "--endpoint", self.endpoint, "-o", "json", timeout=None).strip() or "null")

    def spawn(self, *arguments: object, environment: Environment = None, **how: Any) -> subprocess.Popen[Any]:
        """Starts a command, and returns its process."""
        return subprocess.Popen([self.binary, *map(str, arguments)], stdin=subprocess.DEVNULL, env=self._variables(environment), **how)

    def start_detached(self, nodes: int, *flags: object, environment: Environment = None) -> None:
        """Starts `ledgermq local` with nodes that outlive this program."""
        status = self.run(*self._local_start(nodes), "--detach", *flags, timeout=120, environment=environment)
        self.pids = [node["pid"] for node in json.loads(status)["nodes"]]

    def start_attached(self, nodes: int, *flags: object, **how: Any) -> None:
        """Starts `ledgermq local` in a session of its own. The nodes stop even if this program is killed."""
        command = ["setpriv", "--pdeathsig", "TERM", "--", self.binary, *self._local_start(nodes), *flags]
        with tempfile.TemporaryFile("w+") as log:
            status = self._start_child(command, "{", log, start_new_session=True, **how)
        self.pids = [node["pid"] for node in json.loads(status)["nodes"]]

    def start_dev(self) -> None:
        """Starts the single node of `ledgermq dev`, with its own disk settings. Its log is beside its data."""
        self.environment.pop(DISK_BOUNDS, None)
        with open(f"{self.data}.log", "a+", encoding="utf-8", errors="replace") as log:
            self._start_child([self.binary, "dev", "--data", self.data, "--bind", self.endpoint], "is ready", log)

    def stop(self) -> None:
        if self.child:
            self.child.terminate()
            self.child.wait()
        elif self.data.exists():
            self.run("local", "stop", "--data", self.data, timeout=60)

    def _variables(self, environment: Environment = None) -> dict[str, str]:
        return {**os.environ, **self.environment, **(environment or {})}

    def _local_start(self, nodes: int) -> list[object]:
        access = ["--access"] if self.access else []
        return ["local", "start", "--nodes", nodes, "--data", self.data, "--base-port", self.base_port, "-o", "json", *access]

    def _start_child(self, command: list[object], ready: str, log: IO[str], **how: Any) -> str:
        """Returns the first line of the child's output that contains `ready`."""
        self.child = subprocess.Popen([*map(str, command)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True,
                                      env=self._variables(), **how)
        self.pids = [self.child.pid]
        for line in self.child.stdout or ():
            if ready in line:
                return line
        log.seek(0)
        raise ClusterError(f"the nodes of {self.data} did not start: {log.read()[-ERROR_CHARS_MAX:].strip()}")
