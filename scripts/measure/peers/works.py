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

    @property
    def in_flight(self) -> int:
        """The number of messages without an acknowledgement."""
        return self.calls * self.batch


SINGLE = Work("single", "single sends of 256 B, 256 in flight", size=256, calls=256)
BATCH = Work("batch", "1 KiB, 2,048 in flight", size=1024, calls=64, batch=32)
LATENCY = Work("latency", "256 B, 1,000 messages/s", size=256, calls=256, rate=1000)
REMOTING = Work("remoting", "the same, protocol of RocketMQ 4", size=256, calls=256, remoting=True)
PRODUCER = Work("producer", "RocketMQ's benchmark producer", size=128, calls=64, remoting=True)
WORKS = (SINGLE, REMOTING, PRODUCER, BATCH, LATENCY)


class ReportError(Exception):
    """The output of a load program is not a report."""


@dataclasses.dataclass(frozen=True)
class Report:
    """What a load program measured."""

    messages_per_second: float
    p50_ms: float
    p99_ms: float
    errors: int
    last_error: str | None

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
            )
        except (IndexError, KeyError, TypeError, ValueError) as error:
            raise ReportError(f"expected a report in JSON, got {output.strip()[-500:]!r}") from error
