#!/usr/bin/env python3
"""Builds the Rust tests, and runs each test in a process of its own, several at a time: most of them wait for clusters.

    scripts/check/tests.py [--jobs N] [--only TEXT] [--without TEXT] [-- arguments for cargo test]

Shows the output of failed tests, and names the tests that were not run. Exit code 0: no test failed. If the environment has CI, a
test that cannot run on this machine fails, unless --without leaves it out. The tests of a module `alone` run beside no other test.
"""

import argparse
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

ROOT = Path(__file__).resolve().parents[2]
# More would slow down each other's clusters beyond the time limits of the tests.
JOBS_A_CORE = 4
# All tests share one disk, however many cores there are.
JOBS_MAX = 16
# A test that runs longer hangs.
TEST_SECONDS_MAX = 600
PROGRESS_SECONDS = 30
SLOWEST_SHOWN = 10
# `testkit::skipped` prints this line.
SKIPPED = re.compile(r"^SKIPPED, NOTHING WAS TESTED: (.*)$", re.MULTILINE)
# The processes of a test inherit this variable, even those that leave its process group.
MARK = "TEST_OF_RUN"
RUN = uuid.uuid4().hex


@dataclass(frozen=True)
class Program:
    """A compiled test program."""

    path: Path
    directory: Path
    environment: dict[str, str]


@dataclass(frozen=True)
class Test:
    """A function in a test program."""

    program: Program
    function: str

    @property
    def name(self) -> str:
        return f"{self.program.directory.relative_to(ROOT)} {self.function}"


@dataclass(frozen=True)
class Result:
    """How a test ended. `text` is its output, or the reason why it was skipped."""

    test: Test
    outcome: Literal["passed", "failed", "skipped"]
    seconds: float
    text: str


def build(arguments: list[str]) -> list[Program]:
    """Compiles the tests. Ends this process if that fails."""
    command = [os.environ.get("CARGO", "cargo"), "test", "--no-run", "--message-format=json-render-diagnostics", *arguments]
    if not any(argument.startswith(("--lib", "--bin", "--test")) for argument in arguments):
        # Otherwise cargo also compiles the examples, with optimization.
        command.append("--tests")
    built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode:
        sys.exit(built.returncode)
    executables = [message for message in map(json.loads, built.stdout.splitlines()) if message.get("executable")]
    binaries = {f"CARGO_BIN_EXE_{it['target']['name']}": it["executable"] for it in executables if not it["profile"]["test"]}
    programs = []
    for message in executables:
        if message["profile"]["test"]:
            directory = Path(message["manifest_path"]).parent
            environment = {**os.environ, **binaries, "CARGO_MANIFEST_DIR": str(directory)}
            programs.append(Program(Path(message["executable"]), directory, environment))
    return programs


def tests_of(program: Program) -> list[Test]:
    """Asks a program for its tests."""
    command = [str(program.path), "--list", "--format=terse"]
    listed = subprocess.run(command, cwd=program.directory, env=program.environment, stdout=subprocess.PIPE, text=True, check=True)
    return [Test(program, line.removesuffix(": test")) for line in listed.stdout.splitlines() if line.endswith(": test")]


def mixed(tests: list[Test]) -> list[Test]:
    """Spreads the tests of each top module over the whole run, so that tests that wait run beside tests that compute."""
    modules: dict[tuple[Path, str], list[Test]] = {}
    for test in sorted(tests, key=lambda test: test.name):
        modules.setdefault((test.program.path, test.function.partition("::")[0]), []).append(test)
    places = [(index / len(module), test) for module in modules.values() for index, test in enumerate(module)]
    return [test for _, test in sorted(places, key=lambda place: place[0])]


def kill_marked(mark: str) -> None:
    """Kills the processes whose mark begins with this text. The nodes of `ledgermq local` outlive a test that is killed."""
    for environment in Path("/proc").glob("[0-9]*/environ"):
        with contextlib.suppress(OSError):
            if f"\0{MARK}={mark}".encode() in b"\0" + environment.read_bytes():
                os.kill(int(environment.parent.name), signal.SIGKILL)


def run(test: Test) -> Result:
    """Runs a test until it ends or hangs."""
    began = time.monotonic()
    mark = f"{RUN}-{uuid.uuid4().hex}"
    # A file, because a process that outlives the test would keep a pipe open.
    with tempfile.TemporaryFile("a+", errors="replace") as output:
        try:
            code = subprocess.run(
                [str(test.program.path), "--exact", test.function, "--include-ignored", "--nocapture", "--color=never"],
                cwd=test.program.directory,
                env=test.program.environment | {MARK: mark},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=TEST_SECONDS_MAX,
                check=False,
            ).returncode
            ending = f"the test ended with code {code}"
        except subprocess.TimeoutExpired:
            code, ending = 1, f"the test has not ended after {TEST_SECONDS_MAX} s"
        output.seek(0)
        text = output.read()
    seconds = time.monotonic() - began
    if code or "test result: ok. 1 passed" not in text:
        kill_marked(mark)
        return Result(test, "failed", seconds, f"{text.strip()}\n{ending}")
    if reasons := SKIPPED.findall(text):
        return Result(test, "skipped", seconds, "; ".join(dict.fromkeys(reasons)))
    return Result(test, "passed", seconds, "")


def run_all(tests: list[Test], jobs: int) -> Iterator[Result]:
    """The results, in the order in which the tests end."""
    alone = [test for test in tests if "alone" in test.function.split("::")[:-1]]
    pool = ThreadPoolExecutor(max_workers=jobs)
    try:
        for future in as_completed([pool.submit(run, test) for test in mixed(tests) if test not in alone]):
            yield future.result()
        yield from map(run, alone)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        kill_marked(RUN)


def summarize(results: list[Result], seconds: float) -> None:
    """Prints the last lines of a run."""
    print(f"\nthe slowest tests of {seconds:.0f} s:")
    for result in sorted(results, key=lambda result: -result.seconds)[:SLOWEST_SHOWN]:
        print(f"{result.seconds:6.1f} s  {result.test.name}")
    print()
    for result in sorted(results, key=lambda result: (result.outcome == "failed", result.test.name)):
        if result.outcome == "skipped":
            print(f"NOT RUN: {result.test.name}: {result.text}")
        elif result.outcome == "failed":
            print(f"FAILED: {result.test.name}")
    counts = Counter(result.outcome for result in results)
    print(f"tests: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped", flush=True)


def main() -> int:
    """Builds and runs the tests, and reports the results."""
    jobs = min(JOBS_MAX, JOBS_A_CORE * len(os.sched_getaffinity(0)))
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=jobs, help=f"tests at the same time [{jobs}]")
    parser.add_argument("--only", action="append", default=[], metavar="TEXT", help="run the tests with this in their names")
    parser.add_argument("--without", action="append", default=[], metavar="TEXT", help="skip the tests with this in their names")
    parser.add_argument("cargo", nargs="*", help="arguments for cargo test, after --")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    tests = [test for program in build(arguments.cargo) for test in tests_of(program)]
    tests = [test for test in tests if any(text in test.name for text in arguments.only or [""])]
    if not tests:
        sys.exit("error: there is no such test")
    left_out = [test for test in tests if any(text in test.name for text in arguments.without)]
    results = [Result(test, "skipped", 0, "left out by --without") for test in left_out]
    print(f"running {len(tests) - len(left_out)} tests", flush=True)

    began = shown = time.monotonic()
    for result in run_all([test for test in tests if test not in left_out], max(1, arguments.jobs)):
        results.append(result)
        if result.outcome == "failed":
            print(f"\n=== FAILED after {result.seconds:.0f} s: {result.test.name}\n{result.text}\n", flush=True)
        if time.monotonic() - shown >= PROGRESS_SECONDS:
            shown = time.monotonic()
            print(f"{len(results)} of {len(tests)} tests have ended after {shown - began:.0f} s", flush=True)
    summarize(results, time.monotonic() - began)
    return int(any(result.outcome == "failed" for result in results))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
