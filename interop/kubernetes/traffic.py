"""Runs official clients of both protocols during a scenario, and checks their histories."""

import collections
import dataclasses
import itertools
import time
from collections.abc import Callable, Iterable, Iterator

import checks
import clients
import older
from application import Application
from kube import Json
from testbench.commands import SLOW, BenchError, until, within

# Messages a second of each producer.
RATE = 10
# The topics of a scenario, and their types. The last one is for RocketMQ 4.
KINDS = {"normal": "normal", "fifo": "fifo", "older": "normal"}
# How long clients may take to go on, after the cluster is whole again.
RESUME_SECONDS = 60
# How long the last message may take. One that was on its way over a lost connection waits for the end of its lease.
DELIVERY_SECONDS = 120


@dataclasses.dataclass
class Outcome:
    scenario: str
    seconds: float
    acknowledged: int = 0
    failed_sends: int = 0
    # The longest times in which one producer got no acknowledgement, and one consumer no message.
    send_pause_seconds: float | None = None
    delivery_pause_seconds: float | None = None
    # After an outage: the time from the start of most pods until the last producer got an acknowledgement.
    resume_seconds: float | None = None
    violations: list[str] = dataclasses.field(default_factory=list)


def longest_pause(times_ns: Iterable[int], from_ns: int, until_ns: int) -> float:
    """In seconds. A pause that has not ended counts up to `until_ns`."""
    times = [from_ns, *sorted(at for at in times_ns if from_ns < at < until_ns), until_ns]
    return round(max(later - earlier for earlier, later in itertools.pairwise(times)) / 1e9, 1)


def progress_of(stream: str, events: list[Json]) -> list[int]:
    """When a producer got its acknowledgements, or a consumer its messages."""
    return [event.get("end_ns") or event["start_ns"] for event in events
            if event.get("stream") == stream and (event["op"] == "deliver" or event["op"] == "send" and event["ok"])]


def stored_violations(topic: str, sends: list[Json], stored: list[Json]) -> Iterator[str]:
    """Each acknowledged message is stored, unchanged and once. One of RocketMQ 4 may be stored twice after a failover."""
    copies = collections.Counter(checks.key_of(message) for message in stored)
    for send in sends:
        if send["ok"] and not copies[send["key"]]:
            yield f"{send['key']} was acknowledged, but is not in {topic}"
        if copies[send["key"]] > 1 and not topic.endswith("-older"):
            yield f"{send['key']} is in {topic} {copies[send['key']]} times"
    yield from checks.content_is_intact(sends + [{**message, "op": "deliver"} for message in stored])


def has_started(program: clients.Program) -> bool:
    return len([event for event in program.events() if event["op"] in ("ready", "died")]) >= len(program.streams)


class Traffic:
    def __init__(self, application: Application) -> None:
        self.application, self.release = application, application.release
        # The sends of all scenarios so far.
        self.sends: list[Json] = []

    def start(self, name: str, newer_streams: list[str], older_streams: list[str]) -> list[clients.Program]:
        work, environment = self.release.work, self.application.environment()
        endpoint, name_server = self.application.addresses()
        programs: list[clients.Program] = []
        # One after the other: the first request of a client has a short timeout, and is not repeated.
        for start in (lambda: clients.Program(clients.LANGUAGES[0], name, work / "logs", endpoint, RATE, newer_streams, environment),
                      lambda: older.Program(name, work, name_server, RATE, older_streams, environment)):
            with self.application.network():
                programs.append(start())
            until(f"{programs[-1].name} to start", lambda: has_started(programs[-1]))
            if deaths := list(checks.clients_lived(programs[-1].events(), [])):
                raise BenchError(f"a client could not start: {deaths[0]}")
        return programs

    def during(self, name: str, action: Callable[[], None], is_tiered: bool, is_outage: bool) -> Outcome:
        """Each scenario has new clients and topics, so a client that hangs does not spoil the next one."""
        for kind, type_ in KINDS.items():
            self.release.ledgermq("topic", "create", f"{name}-{kind}", "--type", type_, *(["--tier"] if is_tiered else []))
            self.release.ledgermq("group", "create", f"{name}-{kind}", "--from", "first", *(["--fifo"] if kind == "fifo" else []))
        consuming = [f"push:{type_}:{name}-{kind}:{name}-{kind}:*" for kind, type_ in KINDS.items()]
        consumers = self.start(f"{name}-consumers", consuming[:-1], consuming[-1:])
        producers = self.start(f"{name}-producers", [f"produce:sync:{kind}:{name}-{kind}" for kind in ("normal", "fifo")],
                               [f"produce:{mode}:normal:{name}-older" for mode in ("sync", "chosen")])

        def silent_since(at_ns: int) -> list[str]:
            return [stream for program in producers + consumers for events in [program.events()] for stream in program.streams
                    if max(progress_of(stream, events), default=0) <= at_ns]

        if not within(120, lambda: not silent_since(0)):
            raise BenchError(f"these clients did not begin: {silent_since(0)}")
        from_ns = time.time_ns()
        action()
        self.release.until_whole()
        whole_ns = time.time_ns()
        within(RESUME_SECONDS, lambda: not silent_since(whole_ns))
        until_ns, stuck = time.time_ns(), silent_since(whole_ns)
        sent = [event for program in producers for event in program.close(20 * SLOW)]

        def undelivered() -> list[str]:
            return list(checks.acked_is_delivered(sent + [event for program in consumers for event in program.events()]))

        within(DELIVERY_SECONDS, lambda: not undelivered())
        events = sent + [event for program in consumers for event in program.close(0)]
        sends = checks.of(events, "send")
        self.sends += sends
        pauses = [max(longest_pause(progress_of(stream, events), from_ns, until_ns) for program in programs
                      for stream in program.streams) for programs in (producers, consumers)]
        failed = [send for send in sends if not send["ok"]]
        resumed_ns, resume_seconds = 0, None
        if is_outage:
            started_ns = self.release.majority_started_ns()
            resumed_ns = max(min((at for at in progress_of(stream, events) if at > started_ns), default=until_ns)
                             for program in producers for stream in program.streams)
            resume_seconds = round((resumed_ns - started_ns) / 1e9, 1)
        # Only a gateway can hide the end of a node from a client that tries once.
        avoidable = [f"the send of {send['key']} failed: {' '.join(send['error'].split())}" for send in failed
                     if send["start_ns"] > resumed_ns
                     and (self.application.has_gateway or not send["stream"].startswith("produce:chosen:"))]
        violations = [*self.audit(sends), *(f"{stream} has not gone on" for stream in stuck), *avoidable, *undelivered(),
                      *checks.clients_lived(events, []), *checks.order_holds(events)]
        return Outcome(name, round((whole_ns - from_ns) / 1e9), len(sends) - len(failed), len(failed), pauses[0], pauses[1],
                       resume_seconds, violations)

    def audit(self, sends: list[Json]) -> list[str]:
        """Compares what the topics have with these sends."""
        violations: list[str] = []
        # The keys of messages are the same in all scenarios.
        for topic in sorted({send["topic"] for send in sends}):
            violations += stored_violations(topic, [send for send in sends if send["topic"] == topic], self.release.stored(topic))
        return violations
