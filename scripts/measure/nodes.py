"""Clusters for measurements, and what their processes have used."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "check"))
from free_ports import free_base_port  # noqa: E402 pylint: disable=wrong-import-position

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
# The end of a failed program's errors that is shown.
ERROR_CHARS = 2000
PREFERRED = -10


def seconds_of(stat: str) -> float:
    """The processor time in a `stat` file of /proc."""
    # The name of the program is in parentheses, and can contain any character.
    fields = stat.rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def cpu_seconds(pid: int) -> float:
    """The processor time that a process has used, with its ended threads."""
    return seconds_of(Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace"))


def thread_seconds(pid: int) -> dict[str, float]:
    """The processor time that the threads of a process have used, by their names."""
    found: dict[str, float] = {}
    for thread in Path(f"/proc/{pid}/task").iterdir():
        try:
            stat = (thread / "stat").read_text(encoding="utf-8", errors="replace")
        except OSError:
            # It has ended.
            continue
        name = stat[stat.index("(") + 1 : stat.rindex(")")]
        found[name] = found.get(name, 0.0) + seconds_of(stat)
    return found


def written_bytes(pid: int) -> int:
    """The bytes that a process has written to the disk."""
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/io").read_text(encoding="ascii").splitlines())
    return int(fields["write_bytes"])


@dataclass(frozen=True)
class Cluster:
    """A running cluster of `ledgermq local`."""

    binary: Path
    endpoint: str
    pids: tuple[int, ...]
    data: Path

    @property
    def name_server(self) -> str:
        """The first node's address for clients of RocketMQ 4."""
        host, port = self.endpoint.split(":")
        return f"{host}:{int(port) + 3}"

    def cpu_seconds(self) -> float:
        """The processor time that all nodes have used."""
        return sum(map(cpu_seconds, self.pids))

    def written_bytes(self) -> int:
        """The bytes that all nodes have written to the disk."""
        return sum(map(written_bytes, self.pids))

    def run(self, *arguments: str) -> Any:
        """Runs a command against the cluster. Returns its output."""
        return run(self.binary, *arguments, f"--endpoint={self.endpoint}")

    def bench(self, *arguments: str) -> Any:
        """Runs a benchmark against the cluster. Returns its report."""
        return bench(self.binary, self.endpoint, *arguments)


def run(binary: Path, *arguments: str) -> Any:
    """Runs a command of `ledgermq`. Returns its output. If it fails, this program ends."""
    command = [str(binary), *arguments, "-o", "json"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} failed with exit code {done.returncode}: {done.stderr.strip()}")
    return json.loads(done.stdout)


def bench(binary: Path, endpoint: str, *arguments: str) -> Any:
    """Runs a benchmark. Returns its report. If a message fails, this program ends."""
    report = run(binary, "bench", *arguments, f"--endpoint={endpoint}")
    if report["errors"]:
        sys.exit(f"bench {' '.join(arguments)}: {report['errors']:,} messages failed: {report['last_error']}")
    return report


def prefer(pid: int) -> None:
    """Gives the session of a process more processor time than other programs get, if this user may do that."""
    try:
        os.setpriority(os.PRIO_PROCESS, pid, PREFERRED)
        # Linux may divide the processor time by session first.
        Path(f"/proc/{pid}/autogroup").write_text(str(PREFERRED), encoding="ascii")
    except OSError:
        pass


@contextmanager
def first_line(*command: str | Path) -> Iterator[tuple[int, str]]:
    """Starts a program that serves until SIGTERM, and stops it at the end. Returns its process id, and the first line that it
    prints."""
    # It gets the signal even if this program is killed.
    guarded = ["setpriv", "--pdeathsig", "TERM", "--", *map(str, command)]
    with tempfile.TemporaryFile("w+") as errors, subprocess.Popen(
        guarded, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors, text=True, start_new_session=True
    ) as running:
        prefer(running.pid)
        try:
            assert running.stdout is not None
            line = running.stdout.readline().strip()
            if not line:
                errors.seek(0)
                sys.exit(f"{' '.join(map(str, command))} failed: {errors.read()[-ERROR_CHARS:].strip()}")
            yield running.pid, line
        finally:
            running.terminate()


@contextmanager
def cluster(binary: Path, nodes: int = 3, groups: int = 1, data: Path | None = None, access: bool = False) -> Iterator[Cluster]:
    """Starts a cluster on free ports, and stops it at the end. Its data is deleted."""
    with tempfile.TemporaryDirectory(prefix="ledgermq-measure-", dir=data) as directory:
        port = free_base_port(nodes)
        # A measurement must not depend on the free space of the disk.
        os.environ.setdefault("LEDGERMQ_DISK__BOUNDS", "false")
        options = (f"--nodes={nodes}", f"--groups={groups}", f"--base-port={port}", f"--data={directory}/cluster", "--output=json")
        with first_line(binary, "local", "start", *options, *["--access"] * access) as (_, status):
            pids = tuple(node["pid"] for node in json.loads(status)["nodes"])
            yield Cluster(binary, f"127.0.0.1:{port}", pids, Path(directory, "cluster"))


def echo_server(binary: Path) -> AbstractContextManager[tuple[int, str]]:
    """Starts the server of `bench ceiling` that only answers OK. Returns its process id and its endpoint."""
    return first_line(binary, "bench", "echo-server")
