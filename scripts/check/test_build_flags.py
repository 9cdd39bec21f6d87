"""Compiles a tiny program with the profiles and the wrapper of the workspace, and looks at the checks that it has."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = """
fn main() {
    let overflows = std::panic::catch_unwind(|| std::hint::black_box(0u64) - 1).is_err();
    let asserts = std::panic::catch_unwind(|| debug_assert!(false)).is_err();
    print!("overflow checks: {overflows}, debug assertions: {asserts}");
}
"""


class Flags(unittest.TestCase):
    def checks_of(self, profile):
        crate = Path(self.enterContext(tempfile.TemporaryDirectory()))
        manifest = (ROOT / "Cargo.toml").read_text()
        package = '[package]\nname = "tiny"\nedition = "2024"\n[[bin]]\nname = "tiny"\npath = "main.rs"\n[workspace]\n'
        (crate / "Cargo.toml").write_text(package + manifest[manifest.index("[profile.release]"):])
        (crate / "main.rs").write_text(PROGRAM)
        # Cargo reads .cargo/config.toml of its working directory.
        command = [os.environ.get("CARGO", "cargo"), "run", "--profile", profile, "--manifest-path", crate / "Cargo.toml"]
        done = subprocess.run([*command, "--target-dir", crate / "target"], cwd=ROOT, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def test_the_everyday_build_has_both_checks(self):
        self.assertEqual(self.checks_of("release"), "overflow checks: true, debug assertions: true")

    def test_a_crate_without_optimization_has_both_checks(self):
        self.assertEqual(self.checks_of("dev"), "overflow checks: true, debug assertions: true")

    def test_a_release_checks_overflows_only(self):
        self.assertEqual(self.checks_of("dist"), "overflow checks: true, debug assertions: false")
