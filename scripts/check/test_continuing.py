"""Runs commit.py in a repository of its own, with short steps, and looks at what one run takes over from an earlier one."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
LISTS = """
from .step import Lane, Step

WORK = 'mkdir -p "$PROGRESS" && echo $RUN >> "$PROGRESS/runs" && cp "$PROGRESS/runs" "$CARGO_TARGET_DIR" && exit $CODE'
EVERY_COMMIT = [Step("build", Lane.MAIN, "eval $BUILD", 1)]
BEFORE_RELEASE = [Step("long", Lane.ONLINE, WORK, 1, needs=("build",))]
"""


class Continuing(unittest.TestCase):
    def setUp(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.root, self.target = directory / "clone", directory / "target"
        self.check = self.root / "scripts/check"
        shutil.copytree(HERE / "runner", self.check / "runner")
        shutil.copy(HERE / "commit.py", self.check)
        (self.check / "runner/lists.py").write_text(LISTS)
        self.environment = {"PATH": os.environ["PATH"], "CARGO_TARGET_DIR": str(self.target)}
        for arguments in (["init"], ["add", "."], ["-c", "user.name=test", "-c", "user.email=", "commit", "-m", "first"]):
            subprocess.run(["git", *arguments], cwd=self.root, env=self.environment, capture_output=True, check=True)

    def start(self, run, *arguments, code=0, build="true"):
        """Returns the runs whose progress the step had when it last ran."""
        environment = self.environment | {"RUN": run, "CODE": str(code), "BUILD": build}
        command = [sys.executable, "-B", self.check / "commit.py", *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return (self.target / "runs").read_text().split()

    def test_a_step_that_has_passed_is_repeated_only_on_request(self):
        self.start("first", "--before-release")
        self.assertEqual(self.start("second", "--before-release"), ["first"])
        self.assertEqual(self.start("third", "--before-release", "--again"), ["third"])

    def test_a_later_failure_cancels_a_pass(self):
        self.start("passes", "--before-release")
        self.start("fails", "--only", "long", code=1)
        self.assertIn("repeats", self.start("repeats", "--before-release"))

    def test_progress_outlasts_the_run_of_another_step(self):
        self.start("first", "--before-release", code=1)
        self.start("other", "--only", "build", "--again")
        self.assertEqual(self.start("second", "--before-release"), ["first", "second"])

    def test_progress_with_an_earlier_build_does_not_count(self):
        self.start("earlier", "--before-release", "--without", "build")
        self.assertEqual(self.start("commit", "--before-release"), ["commit"])

    def test_progress_with_uncommitted_changes_does_not_count(self):
        (self.root / "edit").touch()
        self.start("edited", "--only", "long")
        (self.root / "edit").unlink()
        self.assertEqual(self.start("commit", "--before-release"), ["commit"])

    def test_an_edit_during_a_run_cancels_its_results(self):
        self.start("edited", "--before-release", build="touch edit")
        (self.root / "edit").unlink()
        self.assertEqual(self.start("commit", "--before-release"), ["commit"])

    def test_a_needed_step_that_failed_later_runs_again(self):
        self.start("first", "--before-release")
        self.start("other", "--only", "build", code=1, build="false")
        self.assertEqual(self.start("second", "--before-release", code=1, build="false"), ["first"])
