#!/usr/bin/env python3
"""Runs the fixtures of docs/testing.md with pytest and with JUnit 5, as they are printed there.

    scripts/check/fixtures.py --binary FILE [--only pytest|junit]

It installs pytest with pip, and JUnit and the Java client with Maven. Each run must leave no directory of a broker behind.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "interop"))
import clients  # noqa: E402 pylint: disable=wrong-import-position

JUNIT = "<dependency><groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter</artifactId><version>5.11.4</version></dependency>"
# Older versions of Maven have a default that finds no tests of JUnit 5.
SUREFIRE = "<plugin><artifactId>maven-surefire-plugin</artifactId><version>3.5.2</version></plugin>"


def write(directory: Path, language: str, names: list[str]) -> None:
    """Writes the page's blocks of a language to files with these names."""
    page = (ROOT / "docs/testing.md").read_text(encoding="utf-8")
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in zip(names, re.findall(rf"^```{language}\n(.*?)^```$", page, re.MULTILINE | re.DOTALL), strict=True):
        (directory / name).write_text(text, encoding="utf-8")


def with_pytest(project: Path, environment: dict[str, str]) -> None:
    """Runs the test in Python."""
    write(project, "py", ["conftest.py", "test_orders.py"])
    clients.prepare_python()
    libraries = project.parent / "libraries"
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--target", libraries, "pytest==8.3.4"], check=True)
    # The client writes logs to the home directory.
    own = {"PYTHONPATH": str(libraries), "HOME": str(project)}
    subprocess.run([clients.PYTHON, "-m", "pytest", "--quiet"], cwd=project, env=environment | own, check=True)


def with_junit(project: Path, environment: dict[str, str]) -> None:
    """Runs the test in Java, with the client's version of interop/java."""
    write(project / "src/test/java", "java", ["LedgerMq.java", "OrdersTest.java"])
    pom = (ROOT / "interop/java/pom.xml").read_text(encoding="utf-8")
    pom = pom.replace("<dependencies>", f"<dependencies>{JUNIT}").replace("<plugins>", f"<plugins>{SUREFIRE}")
    (project / "pom.xml").write_text(pom, encoding="utf-8")
    properties = [f"-Dinterop.build={project}/target", "-DfailIfNoTests", "-Dmdep.skip", f"-DargLine=-Xmx256m -Duser.home={project}"]
    subprocess.run(["mvn", "--batch-mode", "--no-transfer-progress", *properties, "test"], cwd=project, env=environment, check=True)


def main() -> int:
    """Runs the fixtures."""
    runs = {"pytest": with_pytest, "junit": with_junit}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq binary")
    parser.add_argument("--only", choices=runs, help="run only this fixture")
    options = parser.parse_args()
    for name in [options.only] if options.only else runs:
        with tempfile.TemporaryDirectory(prefix="ledgermq-fixtures-") as scratch:
            directory = Path(scratch)
            (directory / "ledgermq").symlink_to(options.binary.resolve(strict=True))
            own = {name: value for name, value in os.environ.items() if not name.startswith("LEDGERMQ_")}
            runs[name](directory / "project", own | {"PATH": f"{directory}:{own['PATH']}", "TMPDIR": scratch})
            if left := list(directory.glob("ledgermq-temporary-*")):
                print(f"WRONG {name} has left {left[0].name} behind", file=sys.stderr)
                return 1
        print(f"ok    {name}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
