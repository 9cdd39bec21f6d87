#!/usr/bin/env python3
"""Checks this commit within a time budget: tests, lint and the released programs always, then the steps that can finish in time.

    scripts/check/commit.py [--minutes 60] [--only STEP]... [--list]

Steps that mostly wait (clusters under faults, clients, browsers) run in parallel with those that compute. Steps that are left
out for lack of time are listed at the end, and run first the next time. Exit code 0: all steps that ran have passed.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUDGET_MINUTES = 60
# Reserved for the summary and the end.
RESERVE_SECONDS = 60
# A required step may go beyond the budget, as on a machine without caches. This long after it, the step hangs.
OVERDUE_SECONDS = 25 * 60
CACHE = Path(os.environ.get("LEDGERMQ_CACHE", Path.home() / ".cache/ledgermq"))
MEMORY = CACHE / "checks.json"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
# Copies of the programs that `make test` built. Later builds do not replace them.
PROGRAMS = TARGET / "checked"
BINARY = PROGRAMS / "ledgermq"
JEPSEN = PROGRAMS / "jepsen"
PREVIOUS = CACHE / "previous/ledgermq"
SHOWN_LINES = 25


@dataclass(frozen=True)
class Step:
    """A step of the check. `seconds` is its time on a slow machine with two cores; it applies until a run has measured it
    here."""

    name: str
    command: str
    seconds: int
    # Whether it runs in any case.
    required: bool = False
    # Whether it runs before all others, alone.
    first: bool = False
    # Whether it keeps a core busy; other steps mostly wait.
    computes: bool = False
    environment: dict[str, str] = field(default_factory=dict)


RELEASED = "scripts/check/released.sh"
STEPS = [
    Step("install", "make install test-tools && scripts/install/interop-languages.sh", 60, required=True, first=True),
    Step("format", "make format", 10, required=True, first=True),
    Step("test", "make test", 2400, required=True, first=True),
    Step("lint", "make lint", 600, required=True, computes=True),
    Step("released", f"{RELEASED} {BINARY}", 220, required=True),
    # In the order of the number of faults that they find.
    # A large step back in the processor time of a message. The usual costs are in the script.
    Step("cost", f"python3 -B scripts/measure/cost.py --check --binary {BINARY}", 90),
    Step("clusters", f"{JEPSEN} suite --tier push --binary {BINARY} --out {TARGET}/jepsen", 460),
    # It exits with 3, and says so, where it may not create namespaces.
    Step("machines", f"python3 -B interop/machines/measure.py --rounds 1 --binary {BINARY} || [ $? -eq 3 ]", 200),
    Step("clients", f"python3 -B interop/run.py --binary {BINARY}", 900),
    Step("clients4", f"python3 -B interop/rocketmq4.py --quick --binary {BINARY}", 120),
    # It exits with 3 if a developer's broker uses the ports of the documents. That is reported, and no fault of the commit.
    Step("readme", f"python3 -B scripts/check/readme.py --binary {BINARY} || [ $? -eq 3 ]", 160),
    Step("planted", f"{JEPSEN} planted --push --jobs 3 --binary {BINARY}-planted --out {TARGET}/jepsen", 400),
    Step("backup", f"python3 -B scripts/check/backup.py --short --binary {BINARY} --tools {TARGET}/backup-tools", 300),
    Step("console", f"scripts/check/console.sh {BINARY}", 500),
    # It exits with 3, and says so, where Kubernetes cannot run.
    Step("kubernetes", f"python3 -B interop/kubernetes/bench.py --short --binary {BINARY} || [ $? -eq 3 ]", 500),
    Step("fixtures", f"python3 -B scripts/check/fixtures.py --binary {BINARY}", 120),
    Step("spring", f"python3 -B interop/spring.py --binary {BINARY}", 150),
    Step("mqadmin", f"python3 -B interop/rocketmq4_admin.py --version 5.3.3 --binary {BINARY}", 400),
    Step("differential", f"python3 -B interop/differential/compare.py --binary {BINARY}", 150),
    Step("ecosystem", f"python3 -B interop/ecosystem/run.py --binary {BINARY}", 400),
    Step("zones", f"python3 -B interop/zones.py --binary {BINARY}", 200),
    Step("moving", f"python3 -B interop/mirror_from_rocketmq.py --binary {BINARY}", 250),
    Step("tier", f"python3 -B interop/tier.py --gib 0.5 --kills 1 --recent-rate 0 --binary {BINARY}", 250),
    Step("observability", f"python3 -B scripts/check/observability.py --binary {BINARY}", 400),
    Step("release", f"scripts/check/release.sh {BINARY}", 120, computes=True),
    Step("simulation", "make simulate", 1240, computes=True),
    Step("model", "make model", 420, computes=True),
    Step("deploy", f"LEDGERMQ_BINARY={BINARY} scripts/check/deploy.sh", 300, computes=True),
    # `make test` builds with planted bugs that can be switched on. This is the build for users.
    Step("shipped", f"make build && {RELEASED} {TARGET}/release/ledgermq", 900, computes=True),
]


class Memory:
    """The times of earlier checks on this machine, and the steps that the last one left out."""

    def __init__(self, file: Path) -> None:
        self.file = file
        try:
            read = json.loads(file.read_text())
            self.seconds = {str(name): float(seconds) for name, seconds in read["seconds"].items()}
            self.left_out = [str(name) for name in read["left_out"]]
        except (OSError, ValueError, KeyError, AttributeError):
            self.seconds, self.left_out = {}, []

    def write(self) -> None:
        """Stores them for the next check, if possible."""
        try:
            self.file.parent.mkdir(parents=True, exist_ok=True)
            self.file.write_text(json.dumps({"seconds": self.seconds, "left_out": self.left_out}, indent=1))
        except OSError as error:
            print(f"cannot store the times for the next check: {error}")


@dataclass
class Ended:
    """A finished step."""

    step: Step
    began: float
    seconds: float
    passed: bool


def yield_cores(process: int) -> None:
    """Gives a step and its processes the lowest priority, because the clients in parallel steps have time limits."""
    os.setpriority(os.PRIO_PGRP, process, 19)
    # Linux may group processes by session, and then divides the processor time by group first.
    grouped = Path(f"/proc/{process}/autogroup")
    try:
        grouped.write_text("19")
    except OSError:
        pass


class Check:
    """A run of all steps."""

    def __init__(self, minutes: float, memory: Memory) -> None:
        self.began = time.monotonic()
        self.seconds = minutes * 60 - RESERVE_SECONDS
        self.memory = memory
        self.ended: list[Ended] = []
        self.lock = threading.Lock()

    def elapsed(self) -> float:
        """Seconds since the start."""
        return time.monotonic() - self.began

    def expected(self, step: Step) -> float:
        """The expected time of a step, with some reserve."""
        known = self.memory.seconds.get(step.name)
        return known * 1.25 + 15 if known else step.seconds

    def failed(self) -> bool:
        """Whether a step has failed."""
        return any(not ended.passed for ended in self.ended)

    def run(self, step: Step, streams: bool) -> bool:
        """Runs a step. Returns whether there was enough time for it. Without `streams` its output is printed at the end: the
        last lines, or everything if it failed."""
        began = self.elapsed()
        print(f"\n=== {step.name} ({began:.0f} s)", flush=True)
        with subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", step.command],
            cwd=ROOT,
            env={**os.environ, **step.environment},
            stdin=subprocess.DEVNULL,
            stdout=None if streams else subprocess.PIPE,
            stderr=None if streams else subprocess.STDOUT,
            start_new_session=True,
            text=True,
            errors="replace",
        ) as running:
            if not streams and step.computes:
                yield_cores(running.pid)
            try:
                output, _ = running.communicate(timeout=max(1.0, self.seconds + OVERDUE_SECONDS * step.required - began))
            except subprocess.TimeoutExpired:
                # Its output is not read to the end, because processes that it started may keep the pipe open.
                os.killpg(running.pid, signal.SIGKILL)
                print(f"\n--- {step.name}: stopped after {self.elapsed() - began:.0f} s: the time budget is used up", flush=True)
                if step.required:
                    self.ended.append(Ended(step, began, self.elapsed() - began, passed=False))
                return step.required
        passed, seconds = running.returncode == 0, self.elapsed() - began
        with self.lock:
            self.ended.append(Ended(step, began, seconds, passed))
            if passed:
                self.memory.seconds[step.name] = round(seconds)
            lines = (output or "").strip().splitlines()
            shown = lines if not passed else lines[-SHOWN_LINES:]
            word = "passed" if passed else f"FAILED with {running.returncode}"
            print("\n".join([f"\n--- {step.name}: {word} after {seconds:.0f} s", *shown]), flush=True)
        return True

    def lane(self, steps: list[Step], left_out: list[Step]) -> None:
        """Runs steps one after the other, as long as they can finish in time."""
        while True:
            with self.lock:
                if not steps or self.failed():
                    return
                step = steps.pop(0)
                if not step.required and self.elapsed() + self.expected(step) > self.seconds:
                    left_out.append(step)
                    continue
            if not self.run(step, streams=False):
                left_out.append(step)

    def side_by_side(self, steps: list[Step]) -> list[Step]:
        """Runs the steps that compute in parallel with those that wait. Returns the steps for which there was no time."""
        left_out: list[Step] = []
        computing = [step for step in steps if step.computes]
        waiting = [step for step in steps if not step.computes]
        lanes = [threading.Thread(target=self.lane, args=(lane, left_out)) for lane in (computing, waiting)]
        for thread in lanes:
            thread.start()
        for thread in lanes:
            thread.join()
        return left_out


def prepare(step_count: int) -> None:
    """Sets the environment for all steps."""
    # Steps share the cores, so time limits in tests are extended.
    os.environ.setdefault("LEDGERMQ_SLOW", "3" if step_count > 1 else "2")
    if PREVIOUS.exists():
        # The binary of the last successful check here. The test of a rolling upgrade starts with it.
        os.environ.setdefault("LEDGERMQ_PREVIOUS", str(PREVIOUS))


def set_aside() -> None:
    """Links the built programs to a directory where no later build replaces them."""
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    for name in ("ledgermq", "ledgermq-planted", "jepsen"):
        built, program = TARGET / "release" / name, PROGRAMS / name
        if built.exists():
            program.unlink(missing_ok=True)
            os.link(built, program)


def keep_binary() -> None:
    """Stores the binary for the upgrade test of the next check."""
    try:
        PREVIOUS.parent.mkdir(parents=True, exist_ok=True)
        new = PREVIOUS.with_suffix(".new")
        new.write_bytes(BINARY.read_bytes())
        new.chmod(0o755)
        new.replace(PREVIOUS)
    except OSError as error:
        print(f"cannot store the binary for the next upgrade test: {error}")


def main() -> int:
    """Runs the steps, and prints their times."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=float(os.environ.get("LEDGERMQ_CHECK_MINUTES", BUDGET_MINUTES)))
    parser.add_argument("--only", action="append", choices=[step.name for step in STEPS], help="run only this step; may be repeated")
    parser.add_argument("--list", action="store_true", help="list the steps")
    arguments = parser.parse_args()
    steps = [step for step in STEPS if not arguments.only or step.name in arguments.only]
    if arguments.list:
        for step in steps:
            print(f"{step.name:<12}{'always' if step.required else 'in time':<9}{step.command}")
        return 0

    memory = Memory(MEMORY)
    check = Check(arguments.minutes, memory)
    prepare(len(steps))
    for step in (step for step in steps if step.first):
        if not check.failed():
            check.run(step, streams=True)
    if not check.failed():
        set_aside()
    # The steps take turns: the one that has waited longest runs first.
    turn = {name: place for place, name in enumerate(memory.left_out)}
    others = sorted((step for step in steps if not step.first), key=lambda step: (not step.required, turn.get(step.name, len(turn))))
    left_out = [] if check.failed() else check.side_by_side(others)

    if not arguments.only:
        # After a failure, that includes the steps that were not reached.
        passed = {ended.step.name for ended in check.ended if ended.passed}
        memory.left_out = [step.name for step in others if step.name not in passed]
    memory.write()
    if not check.failed() and not arguments.only:
        keep_binary()
    print("\n| Step | Began | Seconds |\n|---|---|---|")
    for ended in sorted(check.ended, key=lambda ended: ended.began):
        print(f"| {ended.step.name}{'' if ended.passed else ' FAILED'} | {ended.began:.0f} | {ended.seconds:.0f} |")
    print(f"| all | 0 | {check.elapsed():.0f} |")
    for step in left_out:
        print(f"\n*** LEFT OUT for lack of time: {step.name} ({step.command}). It runs first the next time.")
    failed = sum(not ended.passed for ended in check.ended)
    print(f"\nsteps: {len(check.ended) - failed} passed, {failed} failed, {len(left_out)} skipped")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
