"""An official client that sends and receives during a scenario, with TLS and a user of its own, and what it saw."""

import dataclasses
import itertools
import time
from collections.abc import Callable, Iterable

import checks
import clients
from commands import SLOW, BenchError, run, until, within
from kube import Json
from release import HOST, Release

# Messages a second of each producer. An audit acknowledges them one by one.
RATE = 10
USER = "shop"
KINDS = ("normal", "fifo")
# How long clients may take to go on, after the cluster is whole again.
RESUME_SECONDS = 60


@dataclasses.dataclass
class Outcome:
    scenario: str
    seconds: float
    acknowledged: int = 0
    failed_sends: int = 0
    # The longest times in which one producer got no acknowledgement, and one consumer no message.
    send_pause_seconds: float | None = None
    delivery_pause_seconds: float | None = None
    # Producers and consumers that had not gone on at the end. Their pauses are longer than measured.
    stuck: list[str] = dataclasses.field(default_factory=list)
    first_error: str | None = None
    violations: list[str] = dataclasses.field(default_factory=list)


def longest_pause(times_ns: Iterable[int], from_ns: int, until_ns: int) -> float:
    """In seconds. A pause that has not ended counts up to `until_ns`."""
    times = [from_ns, *sorted(at for at in times_ns if from_ns < at < until_ns), until_ns]
    return round(max(later - earlier for earlier, later in itertools.pairwise(times)) / 1e9, 1)


def progress_of(stream: str, events: list[Json]) -> list[int]:
    """When a producer got its acknowledgements, or a consumer its messages."""
    return [event.get("end_ns") or event["start_ns"] for event in events
            if event.get("stream") == stream and (event["op"] == "deliver" or event["op"] == "send" and event["ok"])]


class Traffic:
    def __init__(self, release: Release, language: clients.Language) -> None:
        self.release, self.language = release, language
        self.producers: clients.Program | None = None
        # The sends of all scenarios so far.
        self.sends: list[Json] = []
        secret = release.ask("user", "create", USER)["secret_key"]
        release.ledgermq("acl", "create", USER, "--resource", "topic:*", "--actions", "publish,subscribe")
        release.ledgermq("acl", "create", USER, "--resource", "group:*", "--actions", "subscribe")
        self.environment = {"INTEROP_ACCESS_KEY": USER, "INTEROP_SECRET_KEY": secret, "INTEROP_TLS": "1",
                            "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH": str(release.authority.certificate)}

    def start(self, name: str, streams: list[str]) -> clients.Program:
        return clients.Program(self.language, name, self.release.work / "logs", f"{HOST}:8081", RATE, streams, self.environment)

    def consumer(self, how: str, kind: str, topic: str, group: str) -> str:
        self.release.ledgermq("group", "create", group, "--from", "first", *(["--fifo"] if kind == "fifo" else []))
        return f"{how}:{kind}:{topic}:{group}:*"

    def during(self, name: str, action: Callable[[], None], is_tiered: bool) -> Outcome:
        """Each scenario has new clients and topics, so a client that hangs does not spoil the next one."""
        for kind in KINDS:
            self.release.ledgermq("topic", "create", f"{name}-{kind}", "--type", kind, *(["--tier"] if is_tiered else []))
        consuming = [self.consumer("push", kind, f"{name}-{kind}", f"{name}-{kind}") for kind in KINDS]
        self.producers = self.start(f"{name}-producers", [f"produce:sync:{kind}:{name}-{kind}" for kind in KINDS])
        programs = [self.producers, self.start(f"{name}-consumers", consuming)]

        def silent_since(at_ns: int) -> list[str]:
            return [stream for program in programs for events in [program.events()] for stream in program.streams
                    if max(progress_of(stream, events), default=0) <= at_ns]

        if not within(120, lambda: not silent_since(0)):
            raise BenchError(f"these clients did not begin: {silent_since(0)}")
        from_ns = time.time_ns()
        action()
        self.release.until_whole()
        whole_ns = time.time_ns()
        within(RESUME_SECONDS, lambda: not silent_since(whole_ns))
        until_ns, stuck = time.time_ns(), silent_since(whole_ns)
        events = [event for program in programs for event in program.close(10 * SLOW)]

        sends = checks.of(events, "send")
        self.sends += sends
        failed = [send["error"] for send in sends if not send["ok"]]
        pauses = [max(longest_pause(progress_of(stream, events), from_ns, until_ns) for stream in program.streams)
                  for program in programs]
        violations = [*checks.clients_lived(events, []), *checks.order_holds(events), *self.audit(f"{name}-audit", sends)]
        return Outcome(name, round((whole_ns - from_ns) / 1e9), len(sends) - len(failed), len(failed), pauses[0], pauses[1], stuck,
                       failed[0] if failed else None, violations)

    def audit(self, name: str, sends: list[Json]) -> list[str]:
        """Reads the topics from their start, with new consumer groups. Each acknowledged message must be there once, unchanged."""
        topics = sorted({send["topic"] for send in sends})
        streams = [self.consumer("simple", "normal", topic, f"{name}-{topic}") for topic in topics]
        auditor = self.start(name, streams)

        def missing() -> list[str]:
            events = sends + auditor.events()
            return [*checks.clients_lived(events, streams), *checks.acked_is_delivered(events)]

        within(120 + len(sends) / 50, lambda: not missing())
        auditor.close(0)
        violations, events = missing(), sends + auditor.events()
        # The keys of messages are the same in all scenarios.
        for topic in topics:
            own = [event for event in events if event.get("topic") == topic]
            violations += [*checks.content_is_intact(own), *checks.stored_once(own), *checks.offsets_are_not_shared(own)]
        return violations

    def pod_of_producers(self) -> int:
        """A pod to which a producer is connected."""
        assert self.producers
        owner = f"pid={self.producers.process.pid},"

        def connected() -> list[int]:
            lines = [line for line in run("ss", "--tcp", "--numeric", "--processes").splitlines() if owner in line]
            return [ordinal for ordinal in range(self.release.replicas)
                    if any(f"{self.release.pod(ordinal)['status']['podIP']}:8081" in line.replace("]", "") for line in lines)]

        return until("a connection of the producers", connected)[0]
