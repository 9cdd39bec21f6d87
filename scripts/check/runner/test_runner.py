"""Runs real commands through the schedule, and checks the two lists."""

import os
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from . import process
from .choice import touched, with_needs
from .journal import Journal
from .lists import BEFORE_RELEASE, EVERY_COMMIT
from .schedule import Schedule
from .step import Lane, Step


class Scheduling(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.events = []
        self.schedule = Schedule(self.directory, lambda step: self.events.append(f"+{step.name}"),
                                 lambda ending: self.events.append(f"-{ending.step.name}"))

    def failures(self, *steps):
        self.schedule.run(steps)
        return {name: ending.failure for name, ending in self.schedule.endings.items()}

    def test_a_failure_fails_the_steps_that_need_it_and_no_others(self):
        failures = self.failures(
            Step("cannot-run", Lane.ONLINE, "exit 3", 1),
            Step("needs", Lane.TOOLS, "true", 1, needs=("cannot-run",)),
            Step("after", Lane.COMPUTE, "true", 1, after=("cannot-run", "not-chosen")),
        )
        self.assertEqual(failures, {"cannot-run": "exit code 3", "needs": "it needs cannot-run, which failed", "after": None})
        self.assertEqual(self.events, ["+cannot-run", "-cannot-run", "-needs", "+after", "-after"])

    def test_lanes_run_side_by_side(self):
        pipe = self.directory / "pipe"
        os.mkfifo(pipe)
        failures = self.failures(Step("reads", Lane.ONLINE, f"cat {pipe}", 1), Step("writes", Lane.TOOLS, f"echo met > {pipe}", 1))
        self.assertEqual(failures, {"reads": None, "writes": None})
        self.assertEqual((self.directory / "reads.log").read_text(), "met\n")

    def test_a_full_lane_waits(self):
        self.failures(Step("a", Lane.TOOLS, "true", 1), Step("b", Lane.TOOLS, "true", 1))
        self.assertEqual(self.events, ["+a", "-a", "+b", "-b"])

    def test_a_hanging_step_fails_even_if_it_ignores_the_request_to_end(self):
        with mock.patch.multiple(process, HANGING_MINUTES=0.005, GRACE_SECONDS=0.1):
            self.assertEqual(self.failures(Step("hangs", Lane.ONLINE, "trap '' INT; sleep 600", 0)), {"hangs": "it hangs"})

    def test_an_interruption_stops_the_running_step_and_starts_no_other(self):
        def interrupt_at_second(step):
            if step.name == "second":
                raise KeyboardInterrupt

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        self.schedule.on_start = interrupt_at_second
        with self.assertRaises(KeyboardInterrupt), mock.patch.object(process, "GRACE_SECONDS", 1):
            self.failures(Step("first", Lane.ONLINE, "sleep 600", 1), Step("second", Lane.TOOLS, "true", 1))
        self.assertEqual({name: ending.failure for name, ending in self.schedule.endings.items()}, {"first": "interrupted"})

    def test_the_journal_has_the_whole_lines_of_its_own_commit(self):
        file = self.directory / "journal"
        Journal(file, "old").add("backup")
        Journal(file, "new").add("zones")
        with file.open("a") as lines:
            lines.write("\nnew clients")
        Journal(file, "new").add("tier")
        self.assertEqual(Journal(file, "new").passed(), {"zones", "tier"})


class Lists(unittest.TestCase):
    def test_names_are_unique_and_steps_wait_only_for_earlier_ones(self):
        seen = set()
        for step in EVERY_COMMIT + BEFORE_RELEASE:
            self.assertNotIn(step.name, seen)
            self.assertLessEqual(set(step.needs + step.after), seen, step.name)
            seen.add(step.name)

    def test_a_step_brings_the_steps_that_it_needs_but_not_the_tests(self):
        chosen = [step.name for step in with_needs(["released"], EVERY_COMMIT)]
        self.assertEqual(chosen, ["install", "broker", "build", "released-tools", "released"])

    def test_a_changed_file_adds_its_steps(self):
        self.assertEqual([step.name for step in touched(BEFORE_RELEASE, ["deploy/helm/ledgermq/values.yaml"])], ["deploy", "kubernetes"])
        self.assertEqual(touched(BEFORE_RELEASE, ["README.md"]), [])

    def test_a_step_with_paths_runs_when_its_own_script_changes(self):
        for step in (step for step in BEFORE_RELEASE if step.paths):
            scripts = [word for word in step.command.split() if (process.ROOT / word).is_file()]
            # The first list runs its own scripts for every commit.
            for script in (script for script in scripts if not any(script in first.command for first in EVERY_COMMIT)):
                with self.subTest(script):
                    self.assertIn(step.name, [chosen.name for chosen in touched(BEFORE_RELEASE, [script])])

    def test_each_path_of_a_step_exists(self):
        for step in BEFORE_RELEASE:
            for path in step.paths:
                self.assertTrue(any(process.ROOT.glob(f"{path}*")), f"{step.name}: {path}")

    def test_each_command_is_valid_shell(self):
        for step in EVERY_COMMIT + BEFORE_RELEASE:
            self.assertEqual(subprocess.run(["bash", "-n", "-c", step.command], check=False).returncode, 0, step.name)
