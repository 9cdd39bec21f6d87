"""Sends the same requests of RocketMQ 4 to Apache RocketMQ and to LedgerMQ, and compares the answers and the delivered messages.

    python3 compare.py [--binary PATH] [--seed N] [--only TEXT] [--all] [--keep]

Each difference must be in the table of docs/reference/rocketmq4.md, and each row of that table must still differ. Both servers run
in a network namespace, because some ports of RocketMQ listen on all addresses.

Exit codes: 0: only the intended differences. 1: another difference, or a row without one. 2: the run could not start or finish.
"""

import argparse
import os
import shutil
import struct
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "scripts"))
import cases_admin
import cases_clients
import cases_later
import cases_pop
import cases_pull
import cases_send
import intended
import servers
from differences import Difference, compare, describe
from install import install
from processes import BrokerError
from run import default_binary
from side import Case, Server, Side, Step
from testbench.cluster import ClusterError
from testbench.network import enable_loopback, private_network

# The cases that wait for timers start first.
CASES = cases_pop.CASES | cases_later.CASES | cases_send.CASES | cases_pull.CASES | cases_clients.CASES | cases_admin.CASES
PARALLEL_CASES = 16


def record(case: Case, side: Side) -> dict[str, Step]:
    """An answer that the case cannot work with ends it, and is its last step."""
    failure = None
    with closing(side):
        try:
            case(side)
        except (OSError, LookupError, ValueError, TypeError, struct.error) as error:
            failure = repr(error)
    return side.steps | {"end": Step("", "", {"code": 0, "failure": failure})}


def run_case(name: str, seed: int, pair: tuple[Server, Server]) -> tuple[int, list[Difference]]:
    """Runs a case on both servers at once. Returns the number of its steps, and their differences."""
    started_ms = time.time_ns() // 1_000_000
    with ThreadPoolExecutor(len(pair)) as pool:
        rocketmq, ledgermq = pool.map(lambda server: record(CASES[name], Side(server, name, seed, started_ms)), pair)
    # A case that fails on both sides in the same way has compared nothing.
    if failure := rocketmq["end"].facts["failure"]:
        return 0, [Difference(name, "end", "failure with RocketMQ", failure, ledgermq["end"].facts["failure"])]
    return len(rocketmq) - 1, list(compare(name, rocketmq, ledgermq))


def check(options: argparse.Namespace, pair: tuple[Server, Server]) -> bool:
    """Runs the cases, and prints the result. Returns whether the servers differ just as the table says."""
    names = [name for name in CASES if options.only in name]
    with ThreadPoolExecutor(PARALLEL_CASES) as pool:
        results = list(pool.map(lambda name: run_case(name, options.seed, pair), names))
    found = [difference for _, differences in results for difference in differences]
    rows = intended.rows((servers.ROOT / intended.PAGE).read_text(encoding="utf-8"))
    unexpected, stale = intended.judge(found, rows)
    problems = intended.mismatches(rows) + [f"the row `{row}` no longer differs" for row in stale if not options.only]
    for line in (*describe(found if options.all else unexpected), "", *problems):
        print(line)
    print(f"seed {options.seed}: {len(names)} cases with {sum(steps for steps, _ in results)} steps; "
          f"{len(found) - len(unexpected)} differences are in the {len(rows)} rows of {intended.PAGE}, {len(unexpected)} are not")
    return bool(names) and not unexpected and not problems


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="the ledgermq binary (default: the release build)")
    parser.add_argument("--seed", type=int, default=1, help="decides the generated requests [%(default)s]")
    parser.add_argument("--only", default="", metavar="TEXT", help="run only the cases with this text in their name")
    parser.add_argument("--all", action="store_true", help="also print the intended differences")
    parser.add_argument("--keep", action="store_true", help="keep the logs and the data of both servers")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def main() -> int:
    options = parse()
    binary = Path(options.binary or default_binary()).resolve()
    if not binary.exists():
        print(f"{binary} does not exist: run `make build` first", file=sys.stderr)
        return 2
    if not options.inside:
        install("rocketmq")
        command = private_network([sys.executable, "-B", __file__, *sys.argv[1:], "--inside"])
        os.execvp(command[0], command)
    enable_loopback()
    work = Path(tempfile.mkdtemp(prefix="ledgermq-differential-"))
    try:
        with servers.both(binary, work, float(os.environ.get("LEDGERMQ_SLOW", "1"))) as pair:
            has_passed = check(options, pair)
    except (BrokerError, ClusterError, OSError, subprocess.SubprocessError) as error:
        print(f"cannot finish the run: {error}\nlogs and data are in {work}", file=sys.stderr)
        return 2
    if options.keep:
        print(f"logs and data are in {work}")
    else:
        shutil.rmtree(work)
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
