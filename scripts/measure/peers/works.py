"""The work that every broker gets, and what a load program reports about it."""

from __future__ import annotations

import dataclasses
import json

TOPIC = "bench"


@dataclasses.dataclass(frozen=True)
class Work:
    """Messages of one size. `calls` are in flight, with `batch` messages each. With a `rate` it measures latency, otherwise
    throughput."""

    name: str
    title: str
    size: int
    calls: int
    batch: int = 1
    rate: int = 0
    # Whether brokers with the protocol of RocketMQ 4 get the messages by that one.
    remoting: bool = False
    # Consumers run too, and at most this many messages are sent but not yet acknowledged by them. So the backlog cannot grow.
    window: int = 0
    # This many messages are sent first. Only receiving and acknowledging them is measured.
    backlog: int = 0
    # The messages have this many keys, and those of one key are delivered in order. It is a multiple of `calls`, so that each key
    # has one sender.
    keys: int = 0
    # Whether clients use TLS, and the broker checks their rights.
    secure: bool = False

    @property
    def receives(self) -> bool:
        """Whether the work has consumers."""
        return self.window > 0 or self.backlog > 0

    @property
    def in_flight(self) -> int:
        """The number of messages without an acknowledgement."""
        return self.calls * self.batch

    def with_backlog(self, messages: int) -> Work:
        """The work with another size of its backlog, if it has one."""
        return dataclasses.replace(self, backlog=messages) if self.backlog else self


SINGLE = Work("single", "single sends of 256 B, 256 in flight", size=256, calls=256)
BATCH = Work("batch", "1 KiB, 2,048 in flight", size=1024, calls=64, batch=32)
LATENCY = Work("latency", "256 B, 1,000 messages/s", size=256, calls=256, rate=1000)
REMOTING = Work("remoting", "the same, protocol of RocketMQ 4", size=256, calls=256, remoting=True)
PRODUCER = Work("producer", "RocketMQ's benchmark producer", size=128, calls=64, remoting=True)
SUSTAINED = Work("sustained", "send, receive and acknowledge 256 B", size=256, calls=256, window=2048)
JAVA = dataclasses.replace(SUSTAINED, name="java", title="send, receive and acknowledge, official clients (Java for LedgerMQ)")
SECURE = dataclasses.replace(SUSTAINED, name="secure", title="send, receive and acknowledge, TLS and access control", secure=True)
FIFO = dataclasses.replace(SUSTAINED, name="fifo", title="send, receive and acknowledge, in order by 1,024 keys", keys=1024)
DRAIN = Work("drain", "drain a backlog of 256 B messages", size=256, calls=64, batch=32, backlog=200_000)
WORKS = (SINGLE, REMOTING, PRODUCER, BATCH, LATENCY, SUSTAINED, JAVA, SECURE, FIFO, DRAIN)


@dataclasses.dataclass(frozen=True)
class Task:
    """One run of a load program. `reader` is the kind of consumer, if the broker has several."""

    work: Work
    warm_up: int
    seconds: int
    reader: str = ""
    topic: str = TOPIC

    def options(self) -> dict[str, object]:
        """The options of the load programs in Go and Java."""
        work = self.work
        return {"topic": self.topic, "size": work.size, "in-flight": work.in_flight, "rate": work.rate, "window": work.window,
                "backlog": work.backlog, "keys": work.keys, "warm-up": self.warm_up, "seconds": self.seconds}


class ReportError(Exception):
    """The output of a load program is not a report, or its figures are not valid."""


@dataclasses.dataclass(frozen=True)
class Report:
    """What a load program measured. In a work with a window, latency is from the start of a send to the arrival at a consumer."""

    messages_per_second: float
    p50_ms: float | None
    p99_ms: float | None
    errors: int
    last_error: str | None
    messages: int | None = None

    def check(self, work: Work, strictly: bool = False) -> None:
        """Raises an error if the figures say nothing about the work. After a failed call the number of messages in a window or a
        backlog is unknown, so works with consumers tolerate no errors. With `strictly` no work does."""
        if self.errors and (strictly or work.receives):
            raise ReportError(f"{self.errors:,} errors, the last one: {self.last_error}")
        if not self.messages_per_second > 0:
            raise ReportError(f"no message succeeded; the last error: {self.last_error}")
        if (self.messages or 0) < work.backlog:
            raise ReportError(f"only {self.messages or 0:,} of the {work.backlog:,} messages of the backlog arrived")

    @staticmethod
    def parse(output: str) -> Report:
        """Reads the last line of the output, which has the fields of `ledgermq bench send -o json`."""
        lines = output.strip().splitlines()
        try:
            fields = json.loads(lines[-1])
            latency = fields["latency_ms"]
            return Report(
                messages_per_second=float(fields["messages_per_second"]),
                p50_ms=float(latency["p50"]),
                p99_ms=float(latency["p99"]),
                errors=int(fields["errors"]),
                last_error=fields.get("last_error"),
                messages=fields.get("messages"),
            )
        except (IndexError, KeyError, TypeError, ValueError) as error:
            raise ReportError(f"expected a report in JSON, got {output.strip()[-500:]!r}") from error
