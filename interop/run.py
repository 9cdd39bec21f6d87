"""Runs the five official clients against three nodes with TLS, peer certificates and access control, while the leader is killed
repeatedly. Then tests their other features, with this protection and without it.

    python3 run.py [--binary PATH] [--quick] [--language NAME]... [--kills N] [--rolling-restarts N] [--unprotected] [--keep]
    python3 run.py --prepare-only

Exit codes: 0: everything held. 1: a check found a violation. 2: the run could not start or finish.
"""

import argparse
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "scripts"))
import builds
import checks
import clients
import features
import protection
from cluster import Cluster, ClusterError
from testbench.free_ports import free_base_port

BEGAN = time.monotonic()
NODES = 3
# Low enough for nodes and clients on two cores, high enough to measure gaps.
RATE = 40
KILLS_PER_LANGUAGE = 6
# The second kill meets clients that have lost a leader before.
QUICK_KILLS = 2
# Reading all messages again takes as long as sending them, because each is acknowledged by a call of its own.
QUICK_RATE = 20
# Every node in turn is stopped with SIGTERM and started again, as in an upgrade. No client may notice it.
ROLLING_RESTARTS_PER_LANGUAGE = 1
DOWN_SECONDS = 1.5
BETWEEN_KILLS_SECONDS = 1.5
SHOWN_PER_CHECK = 5
SHOWN_CHARACTERS = 300


def streams(language):
    """The streams of a language: (topics, groups, producing streams, consuming streams, audit streams)."""
    name = language.name
    normal, fifo = f"{name}-normal", f"{name}-fifo"
    topics = {normal: "normal", fifo: "fifo"}
    producing = [f"produce:{mode}:normal:{normal}" for mode in language.modes] + [f"produce:sync:fifo:{fifo}"]
    groups = {}
    consuming = []

    def consumer(how, kind, topic, suffix, filter_="*"):
        group = f"{name}-{suffix}"
        groups[group] = kind == "fifo"
        return f"{how}:{kind}:{topic}:{group}:{filter_}"

    for how in language.consumers:
        consuming.append(consumer(how, "normal", normal, how))
        consuming.append(consumer(how, "fifo", fifo, f"fifo-{how}"))
    consuming.append(consumer(language.consumers[0], "normal", normal, "filter", checks.TAG_FILTER))
    for how in language.consumers:
        consuming.append(consumer(how, "normal", normal, f"sql-{how}", checks.SQL_FILTER))
    if language.priorities:
        priority = f"{name}-priority"
        topics[priority] = "priority"
        producing.append(f"produce:sync:priority:{priority}")
        for how in language.consumers:
            consuming.append(consumer(how, "priority", priority, f"priority-{how}"))
    audit = [consumer("simple", "normal", topic, f"audit-{kind}") for topic, kind in topics.items()]
    return topics, groups, producing, consuming, audit


def wait_until(condition, timeout):
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(0.1)
    return False


def is_ready(program):
    settled = {event["stream"] for event in program.events() if event["op"] in ("ready", "died")}
    return settled.issuperset(program.streams) or program.process.poll() is not None


def until_sending(producers, kills, restarts, producing, slow):
    """Waits until all producers continue after the last fault. On a busy machine that can take some seconds."""
    wait_until(lambda: not checks.hanging_producers(producers.events(), kills, restarts, producing), 30 * slow)


def say(text):
    print(f"[{time.monotonic() - BEGAN:4.0f} s] {text}", flush=True)


def run_language(language, cluster, work, options, slow, user):
    """Returns (events, kills, restarts, expected streams)."""
    topics, groups, producing, consuming, audit = streams(language)
    for topic, kind in topics.items():
        cluster.create_topic(topic, kind)
    for group, fifo in groups.items():
        cluster.create_group(group, fifo)

    programs = []

    def start(name, specs):
        programs.append(clients.Program(language, name, work, cluster.endpoint, QUICK_RATE if options.quick else RATE, specs, user))
        wait_until(lambda: is_ready(programs[-1]), 30 * slow)
        return programs[-1]

    def until_recovered():
        # The Node.js client needs seconds for the TLS handshakes of nine consumers. The next fault must not cut them.
        since_ns = time.time_ns()
        time.sleep(BETWEEN_KILLS_SECONDS)
        wait_until(lambda: not checks.silent_consumers(consumers.events(), consuming, since_ns), 2 * slow)

    try:
        consumers = start("consumers", consuming)
        producers = start("producers", producing)
        kills, restarts = [], []
        status = cluster.settle()
        say(f"{language.name}: {len(producing)} producers and {len(consuming)} consumers run")
        for number in range(options.kills):
            until_recovered()
            kill, status = cluster.fail_over(status, DOWN_SECONDS)
            kills.append(kill)
            gap = max(checks.gaps_ms(producers.events(), [kill])[0].values(), default=float("nan"))
            say(f"{language.name}: kill {number + 1} of {options.kills}: {kill.node}, longest gap {gap:.0f} ms")
        for _ in range(options.rolling_restarts):
            until_recovered()
            restarts += cluster.rolling_restart(status, until_recovered)
            names = ", ".join(restart.node for restart in restarts)
            say(f"{language.name}: restarted {names}")
        time.sleep(BETWEEN_KILLS_SECONDS)
        until_sending(producers, kills, restarts, producing, slow)
        sent = producers.close(60 * slow)
        auditors = start("audit", audit)
        say(f"{language.name}: reading all messages again")

        def missing():
            return any(checks.acked_is_delivered(sent + consumers.events() + auditors.events()))

        wait_until(lambda: not missing(), 60 * slow)
        # Both wait for their last polls, at the same time.
        auditors.ask_to_end()
        events = sent + consumers.close(60 * slow) + auditors.close(60 * slow)
    finally:
        for program in programs:
            if program.process.poll() is None:
                program.process.kill()
                program.process.wait()
    return events, kills, restarts, producing + consuming + audit


def report(language, events, kills, found):
    gaps = [max(gap.values()) for gap in checks.gaps_ms(events, kills) if gap]
    sends, delivered = checks.of(events, "send"), checks.of(events, "deliver")
    failed = sum(not event["ok"] for event in sends)
    polls = sum(not event.get("ok", True) for op in ("receive", "ack") for event in checks.of(events, op))
    figures = f"p50 {statistics.median(gaps):.0f} ms, max {max(gaps):.0f} ms" if gaps else "none measured"
    print(f"{language.name}: {len(kills)} kills, {len(sends)} sends ({failed} failed), {len(delivered)} deliveries, "
          f"{polls} polls or acks failed; longest gap between acks: {figures}")
    for name, sentences in found.items():
        print(f"  VIOLATED: {name}: {len(sentences)}")
        for sentence in sentences[:SHOWN_PER_CHECK]:
            print(f"    {sentence[:400]}")


def prepare(languages):
    protection.prepare()
    # It also has the descriptors of the protocol.
    clients.prepare_python()
    for language in languages:
        say(f"preparing the official {language.name} client")
        clients.prepare(language)


def compare_descriptors():
    """Checks that the recorded facts of the protocol match the installed package."""
    here = pathlib.Path(__file__).resolve().parent
    facts = here.parent / "proto" / "tests" / "official_client.facts"
    return subprocess.run([clients.PYTHON, here / "descriptors.py", "--check", facts], check=False).returncode == 0


def run_faults(languages, cluster, users, work, options, slow):
    """Runs the languages one after the other. Returns the number that passed, and a sentence for each failure."""
    passed, failures, gaps = 0, [], []
    for language in languages:
        directory = work / language.name
        directory.mkdir()
        user = users[language.name]
        events, kills, restarts, expected = run_language(language, cluster, directory, options, slow, user)
        found = checks.violations(events, kills, restarts, expected, language.never_retries, options.kills)
        report(language, events, kills, found)
        gaps += checks.gaps_ms(events, kills)
        if found:
            sentences = [f"{name}: {each[0]}" for name, each in found.items()]
            failures.append(f"{language.name}: {'; '.join(sentence[:SHOWN_CHARACTERS] for sentence in sentences)}")
        else:
            passed += 1
    sentences = list(checks.gaps_are_short(gaps, slow)) if options.kills else []
    for sentence in sentences:
        print(f"VIOLATED: gaps are short: {sentence}")
    worst = sorted(max(gap.values()) for gap in gaps if gap)
    if worst:
        print(f"all languages: {len(worst)} kills, longest gap between acks: p50 {statistics.median(worst):.0f} ms, "
              f"max {worst[-1]:.0f} ms")
    if sentences:
        failures.append(f"gaps are short: {sentences[0]}")
    else:
        passed += 1
    return passed, failures


def run_features(languages, clusters, users, work, slow):
    """Tests the features of all languages on all clusters at the same time, because the programs mostly wait for delays and for the
    checks of transactions. Returns a sentence for each failure."""

    def problems(language, cluster):
        name = f"{language.name} {'with' if cluster.access else 'without'} protection"
        directory = work / name.replace(" ", "-")
        directory.mkdir()
        began = time.monotonic()
        lacking = features.problems(language, cluster, directory, slow, users[language.name] if cluster.access else {})
        say(f"{name}: the features took {time.monotonic() - began:.0f} s")
        for sentence in lacking:
            print(f"VIOLATED: {sentence}")
        return [f"{name}: {sentence[:SHOWN_CHARACTERS]}" for sentence in lacking]

    with ThreadPoolExecutor(len(languages) * len(clusters)) as threads:
        runs = [threads.submit(problems, language, cluster) for language in languages for cluster in clusters]
        return [failure for run in runs for failure in run.result()]


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="the ledgermq binary (default: the release build)")
    parser.add_argument("--language", action="append", choices=[language.name for language in clients.LANGUAGES],
                        help="test only this language; may be repeated")
    parser.add_argument("--quick", action="store_true", help=f"{QUICK_KILLS} kills for each language, and fewer messages")
    parser.add_argument("--kills", type=int, help=f"leader kills for each language (default: {KILLS_PER_LANGUAGE})")
    parser.add_argument("--rolling-restarts", type=int, default=ROLLING_RESTARTS_PER_LANGUAGE,
                        help="restarts of every node for each language")
    protection.add_flag(parser)
    parser.add_argument("--keep", action="store_true", help="keep histories and data even if everything held")
    builds.add_flag(parser)
    options = parser.parse_args()
    if options.kills is None:
        options.kills = QUICK_KILLS if options.quick else KILLS_PER_LANGUAGE
    return options


def default_binary():
    target = os.environ.get("CARGO_TARGET_DIR") or pathlib.Path(__file__).resolve().parent.parent / "target"
    return pathlib.Path(target) / "release" / "ledgermq"


def main():
    options = parse()
    slow = float(os.environ.get("LEDGERMQ_SLOW", "1"))
    languages = [language for language in clients.LANGUAGES if not options.language or language.name in options.language]
    try:
        prepare(languages)
    except (OSError, subprocess.SubprocessError) as error:
        print(f"cannot prepare the run: {error}", file=sys.stderr)
        return 2
    if options.prepare_only:
        return 0
    if not compare_descriptors():
        return 1

    binary = pathlib.Path(options.binary or default_binary()).resolve()
    if not binary.exists():
        print(f"{binary} does not exist: run `make build` first", file=sys.stderr)
        return 2
    work = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-interop-"))
    # The Node.js client cannot use TLS with an IP address.
    first = Cluster(binary, work / "data", free_base_port(NODES), slow, protection=protection.chosen(options, binary, work), by_name=True)
    clusters = [first]
    failures = ["not run to its end"]
    try:
        first.start(NODES)
        users = {language.name: first.client_environment(language.name) for language in languages}
        passed, violated = run_faults(languages, first, users, work, options, slow)
        if first.protection:
            clusters.append(Cluster(binary, work / "open", free_base_port(NODES), slow))
            clusters[-1].start(NODES)
        lacking = run_features(languages, clusters, users, work, slow)
        passed, failures = passed + (not lacking), violated + lacking
        # Repeated at the end, so that the last lines of a log show the failures.
        for failure in failures:
            print(f"FAILED: {failure}")
        print(f"interop: {passed} passed, {len(failures)} failed")
        return 1 if failures else 0
    except (ClusterError, subprocess.SubprocessError) as error:
        print(f"cannot finish the run: {error}", file=sys.stderr)
        return 2
    finally:
        for cluster in clusters:
            cluster.stop()
        if failures or options.keep:
            print(f"histories and data are in {work}")
        else:
            subprocess.run(["rm", "-rf", "--", str(work)], check=False)


if __name__ == "__main__":
    sys.exit(main())
