"""One kind of worker with its user, its topics and its processes, as the scenarios see it."""

import contextlib
import json
import os
import signal
import subprocess
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster import Cluster
from testbench.cluster import ClusterError
from testbench.commands import SLOW, until

PATIENCE_SECONDS = 90
# An exit code of `ledgermq`.
NOTHING_TO_EXPORT = 3


class Wrong(Exception):
    """A worker has broken a promise."""


class Team:
    def __init__(self, name: str, command: list[str], cluster: Cluster, directory: Path, environment: dict[str, str]) -> None:
        self.name, self.command, self.cluster, self.directory = name, command, cluster, directory
        self.group, self.jobs, self.results = f"{name}-workers", f"{name}-jobs", f"{name}-results"
        self.process: subprocess.Popen[bytes] | None = None
        # The jobs that must have a result.
        self.expected: list[str] = []
        directory.mkdir()
        (directory / "started").touch()
        user = cluster.client_environment(name)
        self.environment = {**environment, "LEDGERMQ_ACCESS_KEY": name, "LEDGERMQ_SECRET_KEY": user["INTEROP_SECRET_KEY"]}
        cluster.ask("topic", "create", self.jobs, "--type", "mixed", "--keep", "unacknowledged")
        cluster.ask("topic", "create", self.results, "--keep", "unacknowledged")
        # Being FIFO matters only to the jobs with a message group.
        cluster.ask("group", "create", self.group, "--max-attempts", 3, "--retry", "1s", "--fifo")
        cluster.ask("group", "subscribe", self.group, self.jobs)

    def send(self, *jobs: str, flags: tuple[str, ...] = ()) -> None:
        self.expected += [job.split()[1] for job in jobs if job.startswith(("ok", "hold"))]
        file = self.directory / "jobs"
        file.write_text("\n".join(jobs), encoding="ascii")
        self.cluster.run("send", self.jobs, "--lines", "--from-file", file, *flags, "--endpoint", self.cluster.endpoint)

    def start(self, concurrency: int, lease: int, nodes: list[dict[str, Any]], ignores_hangup: bool = False) -> None:
        addresses = {"LEDGERMQ_ENDPOINT": ",".join(node["grpc"] for node in nodes),
                     "LEDGERMQ_URL": ",".join(f"https://{node['http']}" for node in nodes)}
        arguments = [self.group, self.jobs, self.results, str(concurrency), str(lease), str(self.directory)]
        # The suite itself may run under `nohup`.
        command = ["env", "--ignore-signal=HUP" if ignores_hangup else "--default-signal=HUP", *self.command]
        with (self.directory / "output").open("ab") as output:
            self.process = subprocess.Popen([*command, *arguments], env=self.environment | addresses, stdin=subprocess.DEVNULL,
                                            stdout=output, stderr=output, start_new_session=True)

    def terminate(self) -> None:
        assert self.process, "no worker runs"
        self.process.terminate()

    def hang_up(self) -> None:
        assert self.process, "no worker runs"
        self.process.send_signal(signal.SIGHUP)

    def await_end(self) -> None:
        assert self.process, "no worker runs"
        code = self.process.wait(PATIENCE_SECONDS * SLOW)
        self.kill()
        self.require("the exit code after the signal", code, 0)

    def kill(self) -> None:
        """Kills the worker and its handlers, as the loss of their machine would."""
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            self.process = None

    def release(self, name: str) -> None:
        (self.directory / f"go-{name}").touch()

    def started(self) -> str:
        return (self.directory / "started").read_text(encoding="ascii")

    def attempts(self, name: str) -> list[int]:
        """The attempts in which a handler has started a job."""
        return [int(attempt) for job, attempt in map(str.split, self.started().split("\n")[:-1]) if job == name]

    def await_start(self, name: str, times: int = 1) -> None:
        self.wait(f"start {times} of {name}", lambda: len(self.attempts(name)) >= times)

    def stored(self) -> Counter[str]:
        """The results so far. A look can come before the first result."""
        done = self.cluster.attempt("topic", "export", self.results, "--endpoint", self.cluster.endpoint)
        if done.returncode not in (0, NOTHING_TO_EXPORT):
            raise ClusterError(f"ledgermq topic export {self.results}: exit {done.returncode}: {done.stderr.strip()}")
        return Counter(json.loads(line)["body"].strip() for line in done.stdout.splitlines())

    def await_results(self) -> None:
        self.wait("all results", lambda: self.stored().keys() >= set(self.expected))

    def dead_letters(self) -> dict[str, list[str]]:
        """The reasons of each dead letter."""
        letters = self.cluster.ask("dlq", "list", self.group)["dead_letters"]
        return {letter["body"]: [failure["reason"] for failure in letter["failures"]] for letter in letters}

    def await_dead_letters(self, count: int) -> None:
        self.wait(f"{count} dead letters", lambda: len(self.dead_letters()) >= count)

    def count(self, name: str) -> int:
        """One of the broker's counts of the jobs."""
        return sum(queue[name] for queue in self.cluster.ask("group", "describe", self.group)["queues"])

    def wait(self, what: str, look: Callable[[], bool]) -> None:
        def while_alive() -> bool:
            self.require(f"the exit code while the scenario waits for {what}", self.process and self.process.poll(), None)
            return look()

        until(f"{what} of {self.name}", while_alive, PATIENCE_SECONDS)

    def require(self, what: str, found: object, wanted: object) -> None:
        if found != wanted:
            raise Wrong(f"{self.name}: {what}: {found!r} instead of {wanted!r}")
