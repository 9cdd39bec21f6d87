"""The part of the model that producers change: topics and their messages."""

import math
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from messages import Delivery, Message
from outcomes import expect

# How far the broker's time may be from that of the oracle.
CLOCK_SECONDS = 0.25
# Well within the shortest `dedup_window_ms` of a program.
REPEAT_SECONDS = 150
# The default retention of a topic that keeps unacknowledged messages.
ACKNOWLEDGED_SECONDS = 60


class Stage(Enum):
    # Also a delayed message that becomes due during the program.
    QUEUED = "in a queue"
    DELAYED = "delayed"
    HALF = "in an open transaction"
    CANCELLED = "recalled or rolled back"
    REPLACED = "replaced by a message with its timer key"


@dataclass(eq=False)
class Entry:
    """A message in a topic. A dead letter that is sent again is another entry for the same message."""

    message: Message
    stage: Stage
    # Not later than the broker stored it, and not earlier than it reached its queue.
    sent: float
    queued: float = math.inf
    handle: str = ""
    # The `generation` of its topic at the send.
    generation: int = 0
    has_business_key: bool = False
    # Known from the first delivery or the resend on.
    place: tuple[int, int] | None = None
    is_resent: bool = False
    may_be_deleted: bool = False
    may_be_expired: bool = False
    # It stays QUEUED, because its dead letters can still be retried.
    is_purged: bool = False
    # A mirror ran during its purge.
    may_be_in_copy: bool = False

    @property
    def order(self) -> str | None:
        """FIFO consumer groups get entries with the same value in order."""
        message = self.message
        if message.protocol == 4 and message.kind == "normal":
            return f"queue {self.place[0] if self.place else self.handle}"
        return message.message_group or message.lite_topic


@dataclass(eq=False)
class Topic:
    name: str
    type: str
    queues: int
    settings: dict[str, Any]
    entries: list[Entry] = field(default_factory=list)
    # Counts the changes after which a repeated send need not be recognized.
    generation: int = 0
    # The retention of the nodes, in seconds.
    default_retention: float = math.inf
    # The ids of the dead letters that were sent to it from a file.
    sent_letters: set[str] = field(default_factory=set)
    # A first read may have skipped kept messages.
    was_skipped: bool = False

    def at(self, *stages: Stage) -> list[Entry]:
        return [entry for entry in self.entries if entry.stage in stages]

    def seconds(self, setting: str) -> float:
        return float(self.settings.get(setting) or math.inf) / 1000

    @property
    def keeps(self) -> bool:
        return bool(self.settings.get("keep_unacknowledged"))

    @property
    def retention(self) -> float:
        """In seconds."""
        if self.settings.get("retention_ms") or self.settings.get("compact"):
            return self.seconds("retention_ms")
        return ACKNOWLEDGED_SECONDS if self.keeps else self.default_retention

    def has_conflict(self) -> bool:
        """Whether its settings would let something else than a consumer end a kept message, or limit a backlog that is not kept."""
        if self.keeps:
            return self.type == "lite" or any(map(self.settings.get, ("compact", "ttl_ms", "retention_bytes")))
        return bool(self.settings.get("max_backlog"))

    def stored(self) -> range:
        """The possible numbers of messages in its queues."""
        queued = self.at(Stage.QUEUED)
        return range(sum(not entry.may_be_deleted for entry in queued), sum(not entry.is_purged for entry in queued) + 1)

    def timer(self, key: str | None) -> Entry | None:
        """The delayed message with this timer key."""
        return next((entry for entry in self.at(Stage.DELAYED) if key and entry.message.timer_key == key), None)

    def add(self, entry: Entry) -> None:
        if replaced := self.timer(entry.message.timer_key):
            replaced.stage = Stage.REPLACED
        self.entries.append(entry)

    def twins(self, key: str | None) -> list[Entry]:
        """The entries of which a new message with this key may count as a repeat."""
        live = self.at(Stage.QUEUED, Stage.DELAYED) if key and self.settings.get("dedup_property") else []
        return [entry for entry in live if entry.message.key == key and not entry.message.timer_key]

    def remembers(self, entry: Entry, now: float) -> bool:
        """Whether a repeat of the entry must be recognized."""
        is_kept = not (entry.is_resent or entry.may_be_deleted or entry.may_be_expired)
        window = min(REPEAT_SECONDS, self.seconds("ttl_ms"), self.seconds("retention_ms")) - CLOCK_SECONDS
        return is_kept and entry.generation == self.generation and now - entry.sent < window

    def newest(self) -> dict[str | None, Entry]:
        return {entry.message.key: entry for entry in self.entries}

    def age(self, now: float, kept: Collection[Entry] = ()) -> None:
        """The marks stay: a longer retention brings nothing back. No age deletes an entry of `kept`."""
        compacts, newest = self.settings.get("compact") and not self.settings.get("compact_after_ms"), self.newest()
        for entry in self.at(Stage.QUEUED):
            age = now + CLOCK_SECONDS - entry.sent
            entry.may_be_deleted |= age >= self.retention and entry not in kept
            entry.may_be_deleted |= bool(compacts and newest[entry.message.key] is not entry)
            entry.may_be_expired |= age >= self.seconds("ttl_ms")

    def identify(self, delivery: Delivery) -> Entry:
        """The entry of a delivery, which must be in its queue, unchanged, and where it always was."""
        entries = [entry for entry in self.entries if entry.message.body == delivery.body]
        expect(entries, "phantom", f"{self.name} delivers {delivery.body}, which it should not have")
        # A rescheduled message has the body of its first send, which may have been purged unread.
        entry = min(entries, key=lambda it: (it.place != delivery.place, it.stage is not Stage.QUEUED, bool(it.place), it.is_purged))
        message = entry.message
        expect(entry.stage is Stage.QUEUED, "phantom", f"{message.body} is delivered, but is {entry.stage.value}")
        expect(entry.place in (None, delivery.place), "stored twice", f"{message.body} is at {entry.place} and at {delivery.place}")
        expect((delivery.id, delivery.key, delivery.tag) == (message.id, message.key, message.tag), "changed", f"{message} is {delivery}")
        entry.place = delivery.place
        expect(not message.timer_key or entry.place[0] == 0, "timer key", f"{message.body} is in queue {entry.place[0]}, not in the first")
        self._check_offset(entry, *entry.place)
        return entry

    def _check_offset(self, entry: Entry, queue: int, offset: int) -> None:
        """Of two messages that went straight into one queue, the later one has the higher offset."""
        bodies = Counter(other.message.body for other in self.entries)
        direct = [it for it in self.entries if it.message.kind in ("normal", "fifo", "priority") and bodies[it.message.body] == 1]
        if entry not in direct:
            return
        position = direct.index(entry)
        for index, other in enumerate(direct):
            if other is not entry and other.place and other.place[0] == queue:
                is_in_order = other.place[1] < offset if index < position else other.place[1] > offset
                expect(is_in_order, "offsets", f"{entry.message.body} is at {entry.place}, and {other.message.body} at {other.place}")
