#!/usr/bin/env python3
"""Takes the figures of docs/internals/benchmarks.md in one run, with one binary. Examples:

    make benchmarks ARGS="--binary B --out DIR"
    make benchmarks ARGS="--binary B --out DIR --only reads --only mirror"
    make benchmarks ARGS="--list"

The parts run one after another, and each starts and stops its own clusters on loopback. The output of a part is in DIR/NAME.txt.
DIR/run.json describes the binary, the machine and the parts. DIR/peers.json is for peers/tables.py and peers/chart.py.
The run continues after a part that failed, and then exits with 1.
"""

import argparse
import hashlib
import json
import os
import platform
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Any, NamedTuple

ROOT = Path(__file__).resolve().parents[2]
# A part that hangs must not take the time of the others. It gets this many times its estimate, and at least the minimum.
PATIENCE, PATIENCE_MINUTES_MIN = 3, 5
CLEANUP_SECONDS = 60
INTERRUPTED = 130


class Part(NamedTuple):
    """A script of this directory with its arguments. `--quick` appends `quick`, whose options replace the earlier ones."""

    name: str
    # On two cores of 2 GHz.
    minutes: float
    script: str
    quick: str
    # Standard output goes to NAME.json, without the progress.
    is_json: bool = False


PARTS = (
    Part("throughput", 2.0, "loads.py throughput --rounds 3 --seconds 8", "--rounds 1 --seconds 1"),
    Part("reads", 1.3, "loads.py reads --rounds 3 --seconds 2 --backlog 1500000", "--rounds 1 --seconds 1 --backlog 5000"),
    Part("access-cost", 1.5, "access-cost.py --rounds 20 --seconds 2", "--rounds 2 --seconds 1"),
    Part("mirror", 0.9, "mirror.py", "--messages 2000 --rate 100 --seconds 1"),
    Part("written-bytes", 3.7, "written-bytes.py --size 1024", "--count 500"),
    Part("http-rate-256", 1.1, "http-rate.py --rounds 5 --seconds 2 --size 256", "--rounds 1 --seconds 1"),
    Part("http-rate-1024", 1.0, "http-rate.py --rounds 5 --seconds 2 --size 1024", "--rounds 1 --seconds 1"),
    Part("delayed", 1.3, "loads.py delayed --seconds 25 --messages 10000 --backlog 1000000", "--seconds 5 --messages 40 --backlog 2000"),
    Part("catch-up", 2.4, "catch_up.py --rounds 3 --seconds 4", "--rounds 1 --seconds 1 --backlog 5000"),
    Part("push-drain", 1.6, "push_drain.py", "--rounds 1 --seconds 2 --warm-up 3 --backlog 60000"),
    # The figure comes from the windows. The rounds only compare rates, whose noise is far above the cost of a scrape.
    Part("scrape-cost", 1.0, "scrape-cost.py --rounds 2 --seconds 1 --topics 20 --window 5", "--topics 1 --window 1"),
    Part("threads", 0.7, "threads.py --pinned", "--seconds 1"),
    # The rates would take 2.5 minutes for each kind.
    Part("scale", 2.5, "scale.py --data {temporary}/scale --no-rates half leases queues timers lite", "--count 500"),
    Part("cost-at-rate", 0.5, "cost.py --rate 1000", "--rate 100 --seconds 1"),
    Part("idle-polls", 0.8, "cost.py --only idle", "--rounds 1"),
    Part("peers", 39, "peers/run.py --main --one-start --jvm-warm-up-max 150 --jvm-steady 60 -o json",
         "--rounds 1 --seconds 1 --drain-seconds 1 --no-warm-up --backlog 100000", is_json=True),
)


def command(part: Part, binary: Path, temporary: str, quick: bool) -> list[str]:
    """The command line of a part, for the root of the checkout."""
    script, *arguments = f"{part.script} {part.quick if quick else ''}".split()
    return [f"scripts/measure/{script}", "--binary", str(binary), *(word.format(temporary=temporary) for word in arguments)]


def describe(binary: Path) -> dict[str, Any]:
    """The binary, this machine, and the time."""
    version = subprocess.run([binary, "--version"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    with binary.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(encoding="utf-8"), re.MULTILINE)
    return {
        "binary": {"path": str(binary), "version": version, "sha256": digest},
        "processor": model[1] if model else platform.machine(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_bytes": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
        "started": datetime.now(UTC).isoformat(timespec="seconds"),
    }


def stop(child: subprocess.Popen[bytes]) -> None:
    """Ends a part as Ctrl-C does, so that it stops its nodes."""
    os.killpg(child.pid, signal.SIGINT)
    try:
        child.wait(CLEANUP_SECONDS)
    except subprocess.TimeoutExpired:
        os.killpg(child.pid, signal.SIGKILL)
        child.wait()


def execute(words: list[str], temporary: str, minutes: float, output: IO[str], log: IO[str]) -> int:
    """Runs a script for at most this time, and returns its exit code."""
    environment = {**os.environ, "TMPDIR": temporary, "PYTHONUNBUFFERED": "1", "LEDGERMQ_PROFILES_FILE": os.devnull}
    # Scripts raise the priority of their session, which the later parts must not inherit.
    child = subprocess.Popen([sys.executable, "-B", *words], cwd=ROOT, env=environment, stdin=subprocess.DEVNULL, stdout=output,
                             stderr=log, start_new_session=True)
    try:
        return child.wait(60 * minutes)
    except subprocess.TimeoutExpired:
        print(f"stopped, because it did not end within {minutes:.0f} minutes", file=log, flush=True)
    finally:
        if child.poll() is None:
            stop(child)
    return child.returncode or 1


def measure(part: Part, options: argparse.Namespace) -> dict[str, Any]:
    """Runs a part, and deletes its data. Returns its entry in run.json."""
    # The writes of the part before must not slow this one down.
    os.sync()
    began = time.monotonic()
    log_path = options.out / f"{part.name}.txt"
    with (
        tempfile.TemporaryDirectory(prefix="ledgermq-benchmarks-", ignore_cleanup_errors=True) as temporary,
        log_path.open("w", encoding="utf-8") as log,
        log_path.with_suffix(".json").open("w", encoding="utf-8") if part.is_json else log as output,
    ):
        words = command(part, options.binary, temporary, options.quick)
        code = execute(words, temporary, max(PATIENCE * part.minutes, PATIENCE_MINUTES_MIN), output, log)
    return {"name": part.name, "command": shlex.join(words), "seconds": round(time.monotonic() - began, 1), "exit_code": code}


def run(parts: list[Part], options: argparse.Namespace) -> int:
    """Runs the parts, and renews run.json after each. Returns the exit code."""
    done: list[dict[str, Any]] = []
    record = {**describe(options.binary), "quick": options.quick, "parts": done}
    options.out.mkdir(parents=True, exist_ok=True)
    for at, part in enumerate(parts):
        left = sum(it.minutes for it in parts[at:])
        estimate = "" if options.quick else f" (about {part.minutes:g} of the remaining {left:.1f} minutes)"
        print(f"{at + 1}/{len(parts)} {part.name}{estimate}", flush=True)
        done.append(measure(part, options))
        (options.out / "run.json").write_text(json.dumps(record, indent=2) + "\n", encoding="utf-8")
        result = f"FAILED with exit code {done[-1]['exit_code']}" if done[-1]["exit_code"] else "ok"
        print(f"    {result} after {done[-1]['seconds']:.0f} s: {options.out / part.name}.txt", flush=True)
    failed = [it["name"] for it in done if it["exit_code"]]
    print(f"failed: {', '.join(failed)}" if failed else f"the results are in {options.out}")
    return 1 if failed else 0


def main() -> int:
    """Lists or runs the chosen parts."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, help="the ledgermq program")
    parser.add_argument("--out", type=Path, metavar="DIR", help="directory for the results of this run")
    parser.add_argument("--only", action="append", choices=[part.name for part in PARTS], metavar="NAME",
                        help="only this part; may be repeated")
    parser.add_argument("--list", action="store_true", help="print the parts with their minutes and commands, and run nothing")
    parser.add_argument("--quick", action="store_true", help="the smallest sizes, to test the scripts: the figures mean nothing")
    options = parser.parse_args()
    parts = [part for part in PARTS if not options.only or part.name in options.only]
    if options.list:
        for part in parts:
            print(f"{part.name:<15}{part.minutes:5.1f}  {shlex.join(command(part, Path('B'), 'D', options.quick))}")
        print(f"{'all':<15}{sum(part.minutes for part in parts):5.1f}  minutes on two cores")
        return 0
    if not options.binary or not options.out:
        parser.error("a run needs --binary and --out")
    options.binary = options.binary.resolve()
    if not options.binary.is_file() or not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is not a program")
    if (options.out / "run.json").exists():
        parser.error(f"{options.out} has the results of another run: name a new directory")
    # A part has a session of its own, so only this program can pass these signals on. `nohup` ignores the last one.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    try:
        return run(parts, options)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        return INTERRUPTED


if __name__ == "__main__":
    sys.exit(main())
