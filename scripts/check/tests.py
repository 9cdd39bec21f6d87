#!/usr/bin/env python3
"""Builds all tests of the workspace, and runs several test programs in parallel: most of them wait for clusters.

    scripts/check/tests.py [--jobs N] [--seconds-file FILE] [-- arguments for cargo test]

The output of a program is printed when it ends. Exit code 0: all tests passed. `cargo test --release` runs the same tests, one
program after the other.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Test programs that run in parallel. More would slow down each other's clusters beyond the time limits of the tests.
JOBS = 3
# A program without a measured time starts early, because it may take long.
UNKNOWN_SECONDS = 1e6
# A program that runs longer hangs: the slowest one takes ten minutes on a busy machine.
SECONDS_MAX = 1500


@dataclass(frozen=True)
class Program:
    """A compiled test program."""

    name: str
    path: Path
    directory: Path


@dataclass(frozen=True)
class Result:
    """The result of a program."""

    program: Program
    passed: bool
    seconds: float
    output: str


def build(arguments: list[str]) -> list[Program]:
    """Compiles the tests. Ends this process if that fails."""
    cargo = os.environ.get("CARGO", "cargo")
    command = [cargo, "test", "--no-run", "--message-format=json-render-diagnostics", *arguments]
    programs = []
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as building:
        assert building.stdout is not None
        for line in building.stdout:
            message = json.loads(line)
            if message["reason"] != "compiler-artifact" or not message.get("executable") or not message["profile"]["test"]:
                continue
            directory = Path(message["manifest_path"]).parent
            target = message["target"]
            kind = "" if "test" in target["kind"] else " (unit tests)"
            programs.append(Program(f"{directory.name}: {target['name']}{kind}", Path(message["executable"]), directory))
    if building.returncode:
        sys.exit(building.returncode)
    return programs


def run(program: Program) -> Result:
    """Runs a program until it ends. One that hangs fails, and its output names the tests that still run."""
    began = time.monotonic()
    environment = {**os.environ, "CARGO_MANIFEST_DIR": str(program.directory)}
    # A file, because a process that outlives the program would keep a pipe open.
    with tempfile.TemporaryFile("a+", errors="replace") as output:
        with subprocess.Popen(
            [program.path],
            cwd=program.directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        ) as running:
            try:
                running.wait(SECONDS_MAX)
            except subprocess.TimeoutExpired:
                running.kill()
                output.write(f"\nFAILED: the program has not ended after {SECONDS_MAX} s\n")
        output.seek(0)
        return Result(program, running.returncode == 0, time.monotonic() - began, output.read())


def read_seconds(file: Path) -> dict[str, float]:
    """The time of each program in the last run."""
    try:
        return {str(name): float(seconds) for name, seconds in json.loads(file.read_text()).items()}
    except (OSError, ValueError):
        return {}


def main() -> int:
    """Builds and runs the tests, and reports the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=JOBS, help=f"programs in parallel [{JOBS}]")
    parser.add_argument("--seconds-file", type=Path, help="file for the times of the programs, to start long ones first")
    parser.add_argument("cargo", nargs="*", help="arguments for cargo test, after --")
    arguments = parser.parse_args()

    began = time.monotonic()
    programs = build(arguments.cargo)
    built = time.monotonic() - began
    print(f"compiled {len(programs)} test programs in {built:.0f} s", flush=True)

    known = read_seconds(arguments.seconds_file) if arguments.seconds_file else {}
    programs.sort(key=lambda program: -known.get(program.name, UNKNOWN_SECONDS))
    results: list[Result] = []
    with ThreadPoolExecutor(max_workers=max(1, arguments.jobs)) as pool:
        for future in as_completed([pool.submit(run, program) for program in programs]):
            result = future.result()
            results.append(result)
            print(f"\n=== {result.program.name}: {result.seconds:.0f} s\n{result.output.strip()}", flush=True)
    if arguments.seconds_file:
        arguments.seconds_file.parent.mkdir(parents=True, exist_ok=True)
        seconds = known | {result.program.name: round(result.seconds, 1) for result in results}
        arguments.seconds_file.write_text(json.dumps(seconds, indent=1, sort_keys=True))

    failed = [result.program.name for result in results if not result.passed]
    print(f"\ntest programs: {len(results) - len(failed)} passed, {len(failed)} failed, in {time.monotonic() - began:.0f} s")
    for name in failed:
        print(f"FAILED: {name}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
