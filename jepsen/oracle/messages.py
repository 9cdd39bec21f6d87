"""What a producer sends and what a consumer gets, in all protocols."""

import hashlib
from dataclasses import dataclass

# The version of RocketMQ, or HTTP.
Protocol = int | str
HTTP = "http"


@dataclass(frozen=True)
class Message:
    topic: str
    # Unique in its program.
    number: int
    # The type of topic that takes it.
    kind: str = "normal"
    protocol: Protocol = 5
    key: str | None = None
    tag: str | None = None
    message_group: str | None = None
    lite_topic: str | None = None
    priority: int | None = None
    due: float | None = None
    # Only producers of RocketMQ 4 choose it.
    queue: int = 0
    timer_key: str | None = None
    # The leases that its send acknowledges.
    receipts: tuple[str, ...] = ()

    @property
    def properties(self) -> dict[str, str]:
        """Clients of RocketMQ have no fields for these."""
        properties = {"LEDGERMQ_TIMER_KEY": self.timer_key, "LEDGERMQ_ACK": ",".join(self.receipts)}
        return {name: value for name, value in properties.items() if value}

    @property
    def body(self) -> str:
        return f"m{self.number}"

    @property
    def id(self) -> str:
        """The id decides the queue, so it must be the same in every replay."""
        return "01" + hashlib.sha256(self.body.encode()).hexdigest()[:32].upper()


@dataclass(frozen=True)
class Delivery:
    id: str
    body: str
    key: str | None
    tag: str | None
    # Queue and offset.
    place: tuple[int, int]
    attempt: int
    # Names the delivery in an acknowledgement or a retry.
    receipt: str
    lite_topic: str | None = None
