"""Runs the chart on a real Kubernetes, with all protections, while official clients of both protocols send and receive.

Exit codes: 0: everything held. 1: a check found a violation. 2: the run could not start or finish.
3: this machine cannot run Kubernetes, so nothing was tested.
"""

import argparse
import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / directory) for directory in ("interop", "scripts")]

import clients
import definitions
import machine
import older
import sandbox
import scenarios
import tools
from application import Application
from kube import Kubernetes
from release import CHART, Release
from testbench.commands import BenchError, attempt, say
from traffic import Outcome, Traffic

NAMES = [*scenarios.SCENARIOS, "restore"]
SHORT = ["lose-first-volume", "power"]
SHOWN_VIOLATIONS = 5


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=f"default: all of {', '.join(NAMES)}")
    parser.add_argument("--short", action="store_true", help=f"only {', '.join(SHORT)}")
    parser.add_argument("--binary", type=pathlib.Path, help="the ledgermq binary (default: the release build)",
                        default=pathlib.Path(os.environ.get("CARGO_TARGET_DIR", tools.ROOT / "target")) / "release/ledgermq")
    parser.add_argument("--previous", type=pathlib.Path, metavar="BINARY", help="install this binary, and upgrade from it")
    parser.add_argument("--previous-chart", type=pathlib.Path, metavar="DIRECTORY", help="install this chart, and upgrade from it")
    parser.add_argument("--seeds", type=int, choices=(1, 3), default=3, help="the value cluster.seedReplicas (default: 3)")
    parser.add_argument("--json", type=pathlib.Path, metavar="FILE", help="write the results to this file")
    parser.add_argument("--keep", action="store_true", help="keep logs and histories even if everything held")
    # The directory of the run, and the archives of the first and the last image.
    parser.add_argument("--inside", type=pathlib.Path, nargs=3, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if unknown := set(options.scenarios) - set(NAMES):
        parser.error(f"no such scenario: {', '.join(sorted(unknown))}. Choose from {', '.join(NAMES)}")
    options.scenarios = set(options.scenarios + SHORT * options.short or NAMES)
    if options.previous or options.previous_chart:
        options.scenarios.add("upgrade")
    if "restore" in options.scenarios:
        options.scenarios.add("backup")
    return options


def report(outcome: Outcome) -> Outcome:
    text = f"{outcome.scenario}: {outcome.seconds:.0f} s"
    if outcome.send_pause_seconds is not None:
        text += (f"; {outcome.acknowledged} sends acknowledged, {outcome.failed_sends} failed; longest pause of a producer "
                 f"{outcome.send_pause_seconds} s, of a consumer {outcome.delivery_pause_seconds} s")
    elif outcome.acknowledged:
        text += f"; {outcome.acknowledged} acknowledged messages checked"
    if outcome.resume_seconds is not None:
        text += f"; all producers went on {outcome.resume_seconds} s after most pods had started"
    say(text)
    for violation in outcome.violations[:SHOWN_VIOLATIONS]:
        say(f"  VIOLATED: {violation[:300]}")
    if len(outcome.violations) > SHOWN_VIOLATIONS:
        say(f"  and {len(outcome.violations) - SHOWN_VIOLATIONS} more violations")
    return outcome


def play(options: argparse.Namespace, release: Release, outcomes: list[Outcome]) -> None:
    _, first, last = options.inside
    if options.scenarios & {"tier", "backup"}:
        release.start_object_store()
    began = time.monotonic()
    # Version 0.2.0 has no `apply`.
    file = None if options.previous or options.previous_chart else definitions.prepare(release)
    release.install(f"image.tag={first.stem}", f"cluster.seedReplicas={options.seeds}", chart=options.previous_chart or CHART,
                    definitions=file)
    release.until_whole()
    violations = definitions.violations(release) if file else []
    outcomes.append(report(Outcome("install", round(time.monotonic() - began), violations=violations)))
    application = Application(release)
    traffic, stage = Traffic(application), scenarios.Stage(release, application, last.stem)
    for name, action in scenarios.SCENARIOS.items():
        if name in options.scenarios:
            # Nodes of 0.2.0 do not understand a gateway, and their chart has none.
            is_older = name == "upgrade" and (options.previous or options.previous_chart)
            if not is_older and not application.has_gateway:
                application.add_gateway()
            # All topics share the log: one that is not tiered would keep it on the disks.
            outcome = traffic.during(name, functools.partial(action, stage), "tier" in options.scenarios, name in scenarios.OUTAGES)
            outcomes.append(report(outcome))

    began, name, sends = time.monotonic(), "all messages", traffic.sends
    if "restore" in options.scenarios:
        scenarios.restore(stage)
        name, sends = "restore", [send for send in sends if send["end_ns"] < stage.backup_ns]
    violations = traffic.audit(sends)
    outcomes.append(report(Outcome(name, round(time.monotonic() - began), sum(send["ok"] for send in sends), violations=violations)))


def keep_saving_logs(release: Release) -> None:
    while True:
        with contextlib.suppress(OSError):
            release.save_logs()
        time.sleep(2)


def inside(options: argparse.Namespace) -> int:
    work, *images = options.inside
    outcomes: list[Outcome] = []
    error = None
    try:
        sandbox.furnish("control")
        kubernetes = Kubernetes(work, images)
        kubernetes.power_on(1, 2, 3, machine.APPLICATION)
        release = Release(kubernetes, options.binary)
        threading.Thread(target=keep_saving_logs, args=(release,), daemon=True).start()
        say(f"Kubernetes {tools.VERSION} runs on four machines")
        play(options, release, outcomes)
    except (BenchError, OSError) as failure:
        error = str(failure)
        print(f"cannot finish the run: {error}", file=sys.stderr)
        state = attempt("kubectl", "get", "nodes,pods,persistentvolumeclaims,events", "--output=wide", "--request-timeout=20s")
        (work / "logs" / "objects.txt").write_text(state.stdout, encoding="utf-8")
    if options.json:
        results = {"scenarios": [dataclasses.asdict(outcome) for outcome in outcomes], "error": error}
        options.json.write_text(json.dumps(results, indent=2) + "\n", encoding="utf-8")
    violated = [outcome.scenario for outcome in outcomes if outcome.violations]
    if violated:
        say(f"kubernetes: violations in {', '.join(violated)}")
    elif not error:
        say(f"kubernetes: no acknowledged message is lost; failed sends: {sum(outcome.failed_sends for outcome in outcomes)}")
    return 1 if violated else 2 if error else 0


def outside(options: argparse.Namespace) -> int:
    if obstacle := tools.obstacle():
        print(f"cannot run Kubernetes here: {obstacle}", file=sys.stderr)
        return 3
    tools.install()
    clients.prepare(clients.LANGUAGES[0])
    older.prepare()
    images = [tools.image_of(binary) for binary in (options.previous or options.binary, options.binary)]
    for path in (tools.CACHE, tools.ROOT, pathlib.Path(tempfile.gettempdir()).resolve()):
        if path.parts[1] in ("var", "run"):
            raise BenchError(f"{path} must not be below /var or /run: each machine has its own")
    work = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-kubernetes-"))
    (work / "logs").mkdir()
    os.environ["PATH"] = tools.PATH
    # The caller's proxies and settings are for other clusters.
    for variable in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith(("LEDGERMQ_TLS", "HELM_"))]:
        del os.environ[variable]
    code = 2
    try:
        older.compile_into(work)
        everything = sandbox.Sandbox(work.name, sys.executable, "-B", __file__, *sys.argv[1:], "--inside", work, *images)
        try:
            code = everything.process.wait()
        finally:
            everything.end()
    finally:
        if code or options.keep:
            say(f"logs and histories are in {shutil.move(work / 'logs', f'{work}-logs')}")
        shutil.rmtree(work)
    return code


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        return inside(options) if options.inside else outside(options)
    except (BenchError, subprocess.CalledProcessError) as error:
        print(f"cannot start the run: {error}", file=sys.stderr)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main())
