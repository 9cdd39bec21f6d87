#!/usr/bin/env python3
"""Runs the workers for Rust, Python, TypeScript and the shell through the same scenarios, on three protected nodes.

Exit codes: 0: all kept their promises. 1: one did not, or the run has no result.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parents[1] / "scripts")]
import builds
import own_packages
import protection
from cluster import Cluster
from scenarios import WITH_ALL_NODES, WITH_KILLED_NODES
from team import Team, Wrong
from testbench.cluster import ClusterError
from testbench.commands import SLOW, BenchError, say

KINDS = ("rust", "python", "typescript", "shell")
OUTPUT_CHARS_MAX = 3000


def test_package(kind: str, command: list[str], cluster: Cluster, environment: dict[str, str]) -> None:
    """Runs the tests of what only a package has: its sends, its timers and its errors."""
    cluster.ask("group", "create", f"{kind}-package", "--from", "first", "--retry", "1h")
    for name in ("full", "tight"):
        cluster.ask("topic", "create", f"{kind}-{name}", "--keep", "unacknowledged", "--max-backlog", 1)
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                          timeout=300 * SLOW)
    if done.returncode != 0:
        raise Wrong(f"the tests of the package for {kind}:\n{done.stdout}")
    say(f"ok    the tests of the package for {kind}")


def play(scenarios: Iterable[Callable[[Cluster, list[Team]], None]], cluster: Cluster, teams: list[Team]) -> None:
    for scenario in scenarios:
        scenario(cluster, teams)
        say(f"ok    {scenario.__name__.replace('_', ' ')}: {', '.join(team.name for team in teams)}")


def run(binary: Path, kinds: list[str], work: Path, teams: list[Team]) -> None:
    sources = {name: (HERE / name).read_text(encoding="utf-8") for name in ("driver.ts", "package.test.ts")}
    driver, tests = own_packages.compiled(sources, work / "compiled")
    python = [str(own_packages.PYTHON), "-B"]
    drivers = {"rust": [str(binary.with_name("jepsen")), "worker"], "python": [*python, str(HERE / "driver.py")],
               "typescript": ["node", str(driver)], "shell": [str(HERE / "shell.sh")]}
    of_packages = {"python": [*python, "-m", "unittest", "discover", "--start-directory", str(HERE)], "typescript": ["node", str(tests)]}
    (work / "bin").mkdir()
    (work / "bin/ledgermq").symlink_to(binary)
    secrets = protection.Protection(binary, work / "protection")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LEDGERMQ_")}
    environment |= {"PATH": f"{work}/bin:{os.environ['PATH']}", "LEDGERMQ_TLS_CA": str(secrets.authority),
                    "LEDGERMQ_PROFILES_FILE": os.devnull}
    with Cluster(binary, work / "cluster", None, 3 * SLOW, protection=secrets) as cluster:
        nodes = cluster.start(3)["nodes"]
        teams += [Team(kind, drivers[kind], cluster, work / kind, environment) for kind in kinds]
        administrator = environment | {
            "LEDGERMQ_URL": ",".join(f"https://{node['http']}" for node in nodes), "LEDGERMQ_ACCESS_KEY": protection.ADMINISTRATOR,
            "LEDGERMQ_SECRET_KEY": secrets.secret_file.read_text(encoding="utf-8"),
            # It is reserved, and no node uses it.
            "CLOSED_URL": f"https://127.0.0.1:{cluster.base_port + 9}",
        }
        with ThreadPoolExecutor() as pool:
            # They mostly wait, as the first scenarios do, and must end before a node is killed.
            tested = [pool.submit(test_package, kind, of_packages[kind], cluster, administrator) for kind in of_packages.keys() & kinds]
            play(WITH_ALL_NODES, cluster, teams)
            for test in tested:
                test.result()
        play(WITH_KILLED_NODES, cluster, teams)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, help="the ledgermq binary; jepsen, which has the worker for Rust, must be beside it")
    parser.add_argument("--worker", action="append", choices=KINDS, help="only this worker; may be repeated")
    builds.add_flag(parser)
    options = parser.parse_args()
    if not options.binary and not options.prepare_only:
        parser.error("--binary is required")
    protection.prepare()
    own_packages.prepare()
    if options.prepare_only:
        return 0
    teams: list[Team] = []
    with tempfile.TemporaryDirectory(prefix="ledgermq-workers-") as work:
        try:
            run(options.binary.absolute(), options.worker or list(KINDS), Path(work), teams)
        except (Wrong, BenchError, ClusterError, subprocess.SubprocessError) as error:
            for output in sorted(Path(work).glob("*/output")):
                print(f"--- {output.parent.name}\n{output.read_text(errors='replace')[-OUTPUT_CHARS_MAX:]}", file=sys.stderr)
            print(f"WRONG {error}", file=sys.stderr)
            return 1
        finally:
            for team in teams:
                team.kill()
    return 0


if __name__ == "__main__":
    sys.exit(main())
