"""Messages as they are sent, stored and delivered, and their JSON."""

from __future__ import annotations

import base64
import itertools
import math
import os
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any

Duration = float | timedelta
"""A number counts as seconds."""

Json = dict[str, Any]

# 2021-01-01T00:00:00Z, from which message ids count their seconds.
_ID_EPOCH = 1_609_459_200


def seconds(duration: Duration) -> float:
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not 0 <= value < math.inf:
        raise ValueError(f"a duration must be finite and not negative, but is {duration!r}")
    return value


def duration_text(duration: Duration) -> str:
    return f"{round(seconds(duration) * 1000)}ms"


def unix_ms(moment: datetime) -> int:
    if moment.utcoffset() is None:
        raise ValueError(f"{moment} has no time zone: use datetime.now(timezone.utc), or astimezone() for a local time")
    return round(moment.timestamp() * 1000)


class _Ids:
    """Message ids in the format of the official clients, of which the broker remembers the most."""

    def __init__(self) -> None:
        self._begin()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self._begin)

    def _begin(self) -> None:
        self._head = f"01{os.urandom(8).hex().upper()}"
        self._sequence = itertools.count()
        self._lock = threading.Lock()

    def next(self) -> str:
        with self._lock:
            return f"{self._head}{max(0, int(time.time()) - _ID_EPOCH):08X}{next(self._sequence) % 2**32:08X}"


_IDS = _Ids()
_NEW_ID: Any = object()


@dataclass(frozen=True)
class Message:
    """A message to send, with copies of its keys and properties.

    It gets its id here, so a second send of the same object is a repeat, and is stored once. As the result of a handler it gets a
    new id for each job, unless you chose the id.
    """

    topic: str
    body: bytes | str
    """Text is sent as UTF-8."""
    _: KW_ONLY
    id: str = _NEW_ID
    tag: str | None = None
    keys: Sequence[str] = ()
    properties: Mapping[str, str] = field(default_factory=dict)
    message_group: str | None = None
    priority: int | None = None
    lite_topic: str | None = None
    delay: Duration | None = None
    deliver_at: datetime | None = None
    timer_key: str | None = None
    """Replaces the waiting message of the topic that has this key. Needs `delay` or `deliver_at`."""
    # An argument, so that `dataclasses.replace` passes it on with the id.
    _generated_id: str | None = field(default=None, repr=False, compare=False)

    def __post_init__(self) -> None:
        if not isinstance(self.body, (bytes, str)):
            raise TypeError(f"a body must be bytes or str, not {type(self.body).__name__}")
        if isinstance(self.keys, str):
            raise TypeError("keys must be a list of texts, not one text")
        object.__setattr__(self, "keys", tuple(self.keys))
        object.__setattr__(self, "properties", {**self.properties})
        if self.id is _NEW_ID:
            object.__setattr__(self, "id", _IDS.next())
            object.__setattr__(self, "_generated_id", self.id)
        # Otherwise a send would find this out after it has stored other messages.
        options = (self.tag, self.message_group, self.lite_topic, self.timer_key)
        texts = [self.topic, self.id, *self.keys, *self.properties, *self.properties.values(), *(it for it in options if it is not None)]
        if not all(isinstance(text, str) for text in texts) or not isinstance(self.priority or 0, int):
            raise TypeError("the priority must be an int, and the topic, the id, keys, properties and other names must be str")
        for text in [*texts, self.body]:
            if isinstance(text, str) and not text.isascii():
                text.encode()
        if self.delay is not None:
            seconds(self.delay)
        if self.deliver_at is not None:
            unix_ms(self.deliver_at)


def message_json(message: Message) -> Json:
    body = message.body.encode() if isinstance(message.body, str) else message.body
    fields = {
        "body_base64": base64.b64encode(body).decode(), "message_id": message.id, "tag": message.tag, "keys": list(message.keys),
        "properties": dict(message.properties), "message_group": message.message_group, "priority": message.priority,
        "lite_topic": message.lite_topic, "timer_key": message.timer_key,
        "delay": None if message.delay is None else duration_text(message.delay),
        "at": None if message.deliver_at is None else str(unix_ms(message.deliver_at)),
    }
    return {name: value for name, value in fields.items() if value is not None}


def result_json(message: Message) -> Json:
    """A handler can return one object for many jobs. With one id, the broker would store only the first of these results."""
    is_generated = message.id == message._generated_id  # pylint: disable=protected-access
    return {**message_json(message), "message_id": _IDS.next() if is_generated else message.id}


@dataclass(frozen=True)
class Sent:
    """A stored message."""

    id: str
    queue: int
    offset: int | None
    """None for a delayed message."""
    is_repeat: bool
    """The message was stored before, perhaps by an earlier try of this send."""


def sent_of(entry: Json) -> Sent:
    return Sent(entry["message_id"], entry["queue"], entry["offset"], entry.get("repeat", False))


@dataclass(frozen=True)
class Job:
    """One delivery of a message."""

    id: str
    topic: str
    body: bytes
    attempt: int = 1
    """Counts from 1."""
    _: KW_ONLY
    tag: str | None = None
    keys: Sequence[str] = ()
    properties: Mapping[str, str] = field(default_factory=dict)
    message_group: str | None = None
    queue: int = 0
    offset: int = 0
    stored_at: datetime | None = None
    is_compressed: bool = False
    """The producer compressed the body, and the broker could not unpack it."""
    lease_lost: threading.Event = field(default_factory=threading.Event, repr=False, compare=False)
    """Set when the worker no longer has the job. The handler should then stop: its results will not be stored."""

    @property
    def text(self) -> str:
        """The body as UTF-8. Raises UnicodeDecodeError for other bytes."""
        return self.body.decode()

    @property
    def is_lease_lost(self) -> bool:
        return self.lease_lost.is_set()


def job_of(delivered: Json) -> Job:
    body = delivered["body"].encode() if "body" in delivered else base64.b64decode(delivered["body_base64"])
    return Job(
        delivered["message_id"], delivered["topic"], body, delivered["attempt"], tag=delivered.get("tag"), keys=delivered["keys"],
        properties=delivered["properties"], message_group=delivered.get("message_group"), queue=delivered["queue"],
        offset=delivered["offset"], stored_at=datetime.fromtimestamp(delivered["stored_unix_ms"] / 1000, timezone.utc),
        is_compressed=delivered.get("compressed", False),
    )
