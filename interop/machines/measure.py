#!/usr/bin/env python3
"""Measures what clients see when one of three machines fails. Needs root, for network namespaces.

The nodes have TLS, peer certificates and access control. The official clients of both protocols reach them through a gateway,
and the Rust library without one: its program is `jepsen`, which must be beside the binary. The leader and a follower fail in turn.
Exit code 0: no send failed, none paused longer than the limit, every acknowledged message arrived, and none of the library twice.
1: one of these did not hold. 2: no result. 3: this machine allows no namespaces.
"""

import argparse
import dataclasses
import itertools
import json
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "kubernetes"), str(HERE.parents[1] / "scripts")]

import builds
import checks
import clients
import lan
import programs
from lan import Json, Lan
from testbench.commands import SLOW, BenchError, say, within

FAULTS = ("kill", "power")
PAUSE_MAX_MS = 1000
# A restarted node catches up, and each client has a normal pace again.
REST_SECONDS = 1.5
SHOWN_VIOLATIONS = 10


@dataclasses.dataclass(frozen=True)
class Round:
    fault: str
    is_leader: bool
    from_ns: int
    until_ns: int


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target"))
    parser.add_argument("--binary", type=pathlib.Path, default=target / "release/ledgermq", help="default: the release build")
    parser.add_argument("--client", action="append", choices=programs.NAMES, help="only this one; may be repeated")
    parser.add_argument("--fault", action="append", choices=FAULTS, help="only this one")
    parser.add_argument("--rounds", type=int, default=3, help="failures of the leader, for each fault (default: 3)")
    parser.add_argument("--away", type=float, default=3, metavar="SECONDS", help="how long a machine stays away (default: 3)")
    parser.add_argument("--direct", action="store_true", help="without a gateway, and without TLS: for official clients only losses fail")
    parser.add_argument("--json", type=pathlib.Path, metavar="FILE", help="write the results to this file")
    builds.add_flag(parser)
    parser.add_argument("--inside", type=pathlib.Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.rounds < 1 or options.away <= 0:
        parser.error("--rounds and --away must be more than 0")
    options.client, options.fault = options.client or programs.NAMES, options.fault or FAULTS
    return options


def acknowledged_ns(program: clients.Program) -> list[list[int]]:
    """For each producer, when it got its acknowledgements."""
    sends = checks.acked(program.events())
    producers = [stream for stream in program.streams if stream.startswith("produce")]
    return [[send["end_ns"] for send in sends if send["stream"] == stream] for stream in producers]


def goes_on(program: clients.Program, since_ns: int) -> bool:
    """Whether each producer has got a later acknowledgement."""
    return {send["stream"] for send in checks.acked(program.events()) if send["end_ns"] > since_ns} == set(program.streams)


def pause_ms(times_ns: list[int], during: Round) -> int:
    """The longest time between two acknowledgements that overlaps a round. One that never ended counts up to now."""
    pairs = itertools.pairwise([*sorted(times_ns), time.time_ns()])
    overlapping = (later - earlier for earlier, later in pairs if later > during.from_ns and earlier < during.until_ns)
    return max(overlapping) // 1_000_000


def disturb(machines: Lan, fault: str, machine: int, away_seconds: float) -> None:
    (machines.power_off if fault == "power" else machines.kill)(machine)
    time.sleep(away_seconds)
    if fault == "power":
        machines.power_on(machine)
    machines.start(machine)
    machines.until_whole()


def play(options: argparse.Namespace, machines: Lan, running: list[clients.Program]) -> list[Round]:
    def all_go_on() -> None:
        since_ns = time.time_ns()

        def silent() -> list[str]:
            return [program.name for program in running if not goes_on(program, since_ns)]

        if not within(90, lambda: not silent()):
            raise BenchError(f"these programs get no acknowledgement: {', '.join(silent())}")

    rounds = []
    all_go_on()
    for fault, number in itertools.product(options.fault, range(options.rounds)):
        # Each third time, a follower fails, too: the first, because clients are given its address.
        for is_leader in (True, False)[:2 if number % 3 == 0 else 1]:
            leader = machines.leader()
            machine = leader if is_leader else min(set(lan.MACHINES) - {leader})
            time.sleep(REST_SECONDS)
            say(f"{fault}: machine {machine}, {'the leader' if is_leader else 'a follower'}")
            from_ns = time.time_ns()
            disturb(machines, fault, machine, options.away)
            rounds.append(Round(fault, is_leader, from_ns, time.time_ns()))
            all_go_on()
    return rounds


def results_of(program: clients.Program, rounds: list[Round]) -> list[Json]:
    sends, acknowledged = checks.of(program.events(), "send"), acknowledged_ns(program)
    results = []
    for (fault, is_leader) in dict.fromkeys((each.fault, each.is_leader) for each in rounds):
        own = [each for each in rounds if (each.fault, each.is_leader) == (fault, is_leader)]
        pauses = [max(pause_ms(times, each) for times in acknowledged) for each in own]
        failed = [send for send in sends for each in own if not send["ok"] and send["end_ns"] > each.from_ns
                  and send["start_ns"] < each.until_ns]
        results.append({"client": program.name.split()[0], "fault": fault, "machine": "leader" if is_leader else "follower",
                        "rounds": len(own), "failed_sends": len(failed), "pause_p50_ms": round(statistics.median(pauses)),
                        "pause_max_ms": max(pauses)})
    return results


def inside(options: argparse.Namespace) -> int:
    work: pathlib.Path = options.inside
    machines = Lan(options.binary, work, tls_only=not options.direct)
    if not options.direct:
        machines.start_gateway()
    user = programs.new_user(machines)
    pairs = [programs.start(name, machines, user, options.direct) for name in options.client]
    producers = [producer for producer, _ in pairs]
    rounds = play(options, machines, producers)
    is_warned = "failover" in machines.checks_of_doctor()

    violations: list[str] = []
    if is_warned != (options.direct and set(options.client) != {programs.LIBRARY}):
        violations.append(f"the doctor {'warns' if is_warned else 'does not warn'} of clients without a gateway")
    for producer in producers:
        producer.ask_to_end()
    for producer, consumer in pairs:
        sent = producer.close(30 * SLOW)
        # A message that was leased through a lost machine comes again when its lease ends.
        within(120, lambda: not any(checks.acked_is_delivered(sent + consumer.events())))  # noqa: B023
        events = sent + consumer.close(0)
        violations += [*checks.clients_lived(events, producer.streams + consumer.streams), *checks.acked_is_delivered(events),
                       *checks.order_holds(events)]
        is_library = isinstance(producer, programs.Library)
        if is_library:
            violations += checks.stored_once(events)
        if is_library or not options.direct:
            violations += [f"{send['key']} failed: {send['error']}" for send in checks.of(sent, "send") if not send["ok"]]

    results = [result for producer in producers for result in results_of(producer, rounds)]
    print("\n| Client | Fault | Machine | Rounds | Failed sends | Longest pause of a sender, ms: p50 | Maximum |" + "\n" + "|---" * 7 + "|")
    for result in results:
        print("| " + " | ".join(str(value) for value in result.values()) + " |")
        if (result["client"] == programs.LIBRARY or not options.direct) and result["pause_max_ms"] > PAUSE_MAX_MS * SLOW:
            violations.append(f"{result['client']}: a sender paused for {result['pause_max_ms']} ms after `{result['fault']}`")
    for violation in violations[:SHOWN_VIOLATIONS]:
        print(f"VIOLATED: {violation[:300]}")
    if options.json:
        options.json.write_text(json.dumps({"results": results, "violations": violations}, indent=2) + "\n", encoding="utf-8")
    count = sum(len(checks.acked(producer.events())) for producer in producers)
    say(f"machines: {len(violations)} violations" if violations else f"machines: all {count} acknowledged messages arrived")
    return 1 if violations else 0


def prepare(options: argparse.Namespace) -> int:
    builds.install("for the network and the certificates of the machines", ip="iproute2", openssl="openssl")
    for name in options.client:
        programs.prepare(name)
    return 0


def outside(options: argparse.Namespace) -> int:
    # Nothing outlives the first process of these namespaces.
    isolated = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    if subprocess.run([*isolated, "true"], check=False).returncode != 0:
        print("nothing was tested: this user may not create namespaces. Run it as root", file=sys.stderr)
        return 3
    prepare(options)
    work = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-machines-"))
    (work / "logs").mkdir()
    # The caller's proxies and settings are for other clusters.
    kept = {name: value for name, value in os.environ.items() if name in ("LEDGERMQ_SLOW", "LEDGERMQ_CACHE")
            or not (name.startswith("LEDGERMQ_") or name.lower().endswith("_proxy"))}
    code = 2
    try:
        command = [*isolated, sys.executable, "-B", __file__, *sys.argv[1:], "--inside", str(work)]
        code = subprocess.run(command, env=kept, check=False).returncode
    finally:
        if code:
            say(f"logs and histories are in {shutil.move(work / 'logs', f'{work}-logs')}")
        shutil.rmtree(work)
    return code


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        return (prepare if options.prepare_only else inside if options.inside else outside)(options)
    except (BenchError, OSError, subprocess.CalledProcessError) as error:
        print(f"the run has no result: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
