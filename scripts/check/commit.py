#!/usr/bin/env python3
"""Runs one of two fixed lists of steps: the list for every commit, or the list before a release.

A step that cannot run on this machine fails: leave it out with --without. Exit codes: 0: all chosen steps passed; 1: a step
failed; 130: interrupted.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from runner.choice import changed_files, touched, with_needs
from runner.journal import Journal
from runner.lists import BEFORE_RELEASE, EVERY_COMMIT
from runner.process import ROOT, Ending
from runner.report import Report
from runner.schedule import Schedule

ALL = EVERY_COMMIT + BEFORE_RELEASE
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()
# A step of the list before a release joins a commit's run only if it usually ends within this time.
COMMIT_MINUTES = 45
INTERRUPTED = 130


def parse() -> argparse.Namespace:
    names = [step.name for step in ALL]
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--before-release", action="store_true", help="run the list before a release; continues after an interruption")
    which.add_argument("--only", action="append", choices=names, metavar="STEP", help="run this step and those that it needs; repeatable")
    parser.add_argument("--without", action="append", default=[], choices=names, metavar="STEP", help="leave this step out; repeatable")
    parser.add_argument("--again", action="store_true", help="start from the beginning, and do not continue an earlier run")
    parser.add_argument("--since", default="HEAD^", metavar="COMMIT",
                        help="the changes since this commit add steps of the list before a release [HEAD^]")
    parser.add_argument("--minutes", type=float, default=os.environ.get("LEDGERMQ_CHECK_MINUTES", COMMIT_MINUTES),
                        help=f"add such a step only if it usually ends within this time from the start [{COMMIT_MINUTES}]")
    parser.add_argument("--list", action="store_true", help="print both lists")
    return parser.parse_args()


def print_lists() -> None:
    # A reader such as `head` may end early.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    for title, steps in (("Every commit", EVERY_COMMIT), ("Before a release", BEFORE_RELEASE)):
        print(f"{title}:")
        for step in steps:
            print(f"  {step.name:<16}{step.minutes:>4.0f} min  {step.command}")


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def is_checked_out(commit: str) -> bool:
    return git("rev-parse", "HEAD") == commit and not git("status", "--porcelain")


class Check:
    """One run."""

    def __init__(self, without: list[str], journal: Journal | None) -> None:
        self.without = without
        self.journal = journal
        self.not_run: dict[str, str] = {}
        self.report = Report()
        self.schedule = Schedule(TARGET / "check", self.report.started, self.ended)

    def ended(self, ending: Ending) -> None:
        self.report.ended(ending)
        if self.journal:
            self.journal.add(ending.step.name, has_passed=not ending.failure and is_checked_out(self.journal.commit))

    def run(self, names: list[str]) -> None:
        """Runs the steps, and those that they need and that have not run yet."""
        wanted = with_needs([name for name in names if name not in self.without], ALL)
        left_out = [name for name in self.without if name in names or any(step.name == name for step in wanted)]
        self.not_run.update(dict.fromkeys(left_out, "left out with --without"))
        self.schedule.run([step for step in wanted if step.name not in left_out and step.name not in self.schedule.endings])

    def run_touched(self, since: str, minutes: float) -> None:
        for step in touched(BEFORE_RELEASE, changed_files(ROOT, since)):
            if self.report.minutes() + step.minutes <= minutes:
                self.run([step.name])
            else:
                self.not_run[step.name] = f"its files changed, but it does not fit into {minutes:g} minutes: .ci/run --only {step.name}"


def main() -> int:
    arguments = parse()
    if arguments.list:
        print_lists()
        return 0
    commit = git("rev-parse", "HEAD")
    (TARGET / "check").mkdir(parents=True, exist_ok=True)
    os.environ.update(CARGO_TARGET_DIR=str(TARGET), PROGRAMS=str(TARGET / "check/programs"))
    # Checks must not reach the clusters of the developer.
    os.environ["LEDGERMQ_PROFILES_FILE"] = os.devnull
    os.environ.pop("LEDGERMQ_PROFILE", None)
    # Steps share the cores, so time limits in tests are extended.
    os.environ.setdefault("LEDGERMQ_SLOW", "3")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)

    # A result with uncommitted changes, or with the programs of an earlier build, says nothing about the commit.
    is_of_commit = "build" not in arguments.without and is_checked_out(commit)
    print(f"Checking {commit[:8]}{'' if is_of_commit else ' with uncommitted changes or an earlier build'} in {ROOT}", flush=True)
    journal = Journal(TARGET / "check/before-release", commit) if is_of_commit else None
    continues = journal if arguments.before_release else None
    if continues and arguments.again:
        continues.clear()
    progress = TARGET / "jepsen" / (commit if is_of_commit else "uncommitted")
    os.environ["PROGRESS"] = str(progress)
    names = arguments.only or [step.name for step in (BEFORE_RELEASE if arguments.before_release else EVERY_COMMIT)]
    steps = with_needs([name for name in names if name not in arguments.without], ALL)
    if not is_of_commit or (arguments.again and any("$PROGRESS" in step.command for step in steps)):
        shutil.rmtree(progress, ignore_errors=True)
    passed = continues.passed() if continues else set()
    earlier = passed.intersection(names)
    check = Check(arguments.without, journal)
    check.not_run.update(dict.fromkeys(sorted(earlier), "this commit has passed it in an earlier run"))
    try:
        check.run([name for name in (*names, *(step.name for step in steps)) if name not in passed])
        if not arguments.only and not arguments.before_release:
            check.run_touched(arguments.since, arguments.minutes)
    except KeyboardInterrupt:
        print(f"\nInterrupted.{' The same command continues.' if continues else ''}", file=sys.stderr)
        return INTERRUPTED
    finally:
        # The files changed during the run, so a step may have seen them.
        if not is_checked_out(commit) and is_of_commit:
            shutil.rmtree(progress, ignore_errors=True)
    check.report.summary(check.schedule.endings.values(), check.not_run)
    return int(any(ending.failure for ending in check.schedule.endings.values()))


if __name__ == "__main__":
    sys.exit(main())
