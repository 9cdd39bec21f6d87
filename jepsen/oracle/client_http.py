"""A producer and consumer that use only HTTP. They have no transactions, and receive from no lite topics."""

import json
import math
import time
from functools import cache
from typing import Any

from client5 import LEASE_SECONDS, POLL_SECONDS
from http_wire import HttpPort
from messages import Delivery, Message
from outcomes import Full, expect

# A time has whole seconds, so a message that is due sooner than this gets a delay.
DELAY_SECONDS_MAX = 60


class ClientHttp:
    def __init__(self, http: HttpPort) -> None:
        self._http = http
        # Whether the answer to the last send has called it a repeat.
        self.was_repeat = False

    def send(self, message: Message) -> str:
        """Every second message goes as a batch of one. Neither answer has a recall handle."""
        options = _given(message_id=message.id, tag=message.tag, message_group=message.message_group, timer_key=message.timer_key,
                         priority=message.priority, lite_topic=message.lite_topic, **_due(message.due))
        path, receipts = f"/topics/{message.topic}", [*message.receipts] or None
        if message.number % 2:
            batch = [_given(body=message.body, keys=message.key and [message.key], properties=message.own_properties, **options)]
            [answer] = self._http.change("POST", f"{path}/send-batch", **_given(messages=batch, acknowledge=receipts))["results"]
        else:
            options["property"] = [f"{name}={value}" for name, value in message.own_properties.items()]
            answer = self._http.submit("POST", f"{path}/send", message.body, **_given(key=message.key, acknowledge=receipts), **options)
        expect(answer["message_id"] == message.id, "changed", f"{message.body} has the id {message.id}, but the answer is {answer}")
        self.was_repeat = bool(answer.get("repeat"))
        return ""

    def send_batch(self, messages: list[Message]) -> list[tuple[int, int] | None]:
        """Returns the place of each message, or None if the backlog was full."""
        batch = [_given(body=message.body, message_id=message.id, tag=message.tag, message_group=message.message_group)
                 for message in messages]
        try:
            results = self._http.change("POST", f"/topics/{messages[0].topic}/send-batch", messages=batch)["results"]
        except Full as full:
            results = json.loads(full.answer).get("results", [{}] * len(messages))
        return [(result["queue"], result["offset"]) if "queue" in result else None for result in results]

    def timer_of(self, message: Message) -> Any:
        """Its item in the list of timers, or None. Messages can share an id, but then they have different times."""
        timers = self._http.get("/timers", topic=message.topic)["timers"]
        return next((timer for timer in timers
                     if timer["message_id"] == message.id and abs(timer["due_unix_ms"] / 1000 - (message.due or 0)) < 1), None)

    def recall(self, message: Message, handle: str) -> None:
        listed = (self.timer_of(message) or {}).get("recall_handle", handle)
        self._http.change("POST", "/timers/recall", topic=message.topic, recall_handle=listed)

    def cancel_timer(self, topic: str, key: str) -> str:
        """Returns the id of the cancelled message."""
        return str(self._http.change("POST", "/timers/cancel", topic=topic, key=key)["message_id"])

    def receive(self, group: str, topic: str, tag: str | None, most: int) -> list[Delivery]:
        answer = self._call(group, "receive", topic=topic, tags=tag, max=most, lease=f"{LEASE_SECONDS}s", wait=f"{POLL_SECONDS}s")
        return [Delivery(id=found["message_id"], body=found["body"], key=" ".join(found["keys"]) or None, tag=found.get("tag"),
                         place=(found["queue"], found["offset"]), attempt=found["attempt"], receipt=found["receipt"])
                for found in answer["messages"]]

    def acknowledge(self, group: str, topic: str, lease: Delivery) -> None:
        results = self._call(group, "acknowledge", topic=topic, receipts=[lease.receipt])["results"]
        expect(results == [{"acknowledged": True}], "refused", f"the acknowledgement of {lease.body} has the results {results}")

    def extend(self, group: str, topic: str, lease: Delivery) -> str:
        """Returns the new receipt."""
        return str(self._call(group, "extend", topic=topic, receipt=lease.receipt, lease=f"{LEASE_SECONDS}s")["receipt"])

    def give_back(self, group: str, topic: str, lease: Delivery, suspend: bool = False) -> None:
        self._call(group, "give-back", topic=topic, receipt=lease.receipt, delay="0", postpone=suspend)

    def give_back_for_pause(self, group: str, topic: str, lease: Delivery) -> None:
        """Leaves the pause to the retry policy."""
        self._call(group, "give-back", topic=topic, receipt=lease.receipt)

    def _call(self, group: str, verb: str, **fields: object) -> Any:
        return self._http.change("POST", f"/groups/{group}/{verb}", **_given(**fields))


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


@cache
def _due(due: float | None) -> dict[str, str]:
    """A repeat must name the delay of the first send."""
    if not due:
        return {}
    delay = due - time.time()
    return {"at": str(round(due))} if delay > DELAY_SECONDS_MAX else {"delay": f"{max(1, math.ceil(delay * 1000))}ms"}
