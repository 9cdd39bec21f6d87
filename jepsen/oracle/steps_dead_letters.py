"""Steps of an operator who handles the dead letters of a consumer group: all of them, or the first `most`."""

import math
import time
from collections.abc import Iterator
from itertools import islice
from typing import Any

from levels import SUBSCRIPTIONS
from model import Copy, Group
from model_topic import Entry, Stage, Topic
from outcomes import expect, require
from reports import body_of
from steps_consumer import await_retries
from world import World


def _letters(world: World, group: str, most: int | None = None) -> Iterator[tuple[Copy, Any]]:
    """The dead letters that must be there, each with its item in the list. The caller removes those that it has handled."""
    letters = [letter for letter in world.model.dead_letters[world.group(group).name] if not letter.is_optional]
    require(world.model.dead_letters[group])

    def pairs() -> Iterator[tuple[Copy, Any]]:
        for listed in world.broker.get(f"/groups/{group}/dead-letters")["dead_letters"]:
            # A message that was sent again has several places.
            same = [letter for letter in letters if letter.entry.message.body == body_of(listed)]
            same.sort(key=lambda letter: letter.entry.place != (listed["topic_queue"], listed["topic_offset"]))
            if same:
                letters.remove(same[0])
                yield same[0], listed

    return islice(pairs(), most)


def _handle(world: World, group: str, verb: str, listed: Any, *expected: str) -> Any:
    place = {"queue": listed["queue"], "offset": listed["offset"]}
    [result] = world.broker.change("POST", f"/groups/{group}/dead-letters/{verb}", places=[place])["results"]
    expect(not expected or result["kind"] in expected, f"dlq {verb}", f"{listed['message_id']} ends as {result['kind']}, not {expected}")
    return result


def _repeat(world: World, group: str, verb: str, listed: Any, expected: str) -> None:
    """A short retention of the nodes can delete a dead letter as soon as it is handled."""
    _handle(world, group, verb, listed, expected, *(["KIND_UNKNOWN"] if world.model.default_retention < math.inf else []))


def resend(world: World, group: str) -> None:
    """Every consumer group of the topic gets them. For a retried dead letter that has failed among the retries, that is one group."""
    for letter, listed in _letters(world, group):
        if listed["topic"] == f"%RETRY%{group}":
            _resend_as_retry(world, group, letter, listed)
            continue
        message, now = letter.entry.message, time.time()
        topic = world.model.topics[message.topic]
        gone = ["KIND_TOPIC_GONE"] if _may_lack_lite_topic(letter) else []
        result = _handle(world, group, "resend", listed, "KIND_COMPACTED" if topic.settings.get("compact") else "KIND_RESENT", *gone)
        if result["kind"] == "KIND_RESENT":
            world.model.dead_letters[group].remove(letter)
            topic.entries.append(Entry(message, Stage.QUEUED, now, time.time(), place=(result["queue"], result["offset"]), is_resent=True))


def _resend_as_retry(world: World, group: str, letter: Copy, listed: Any) -> None:
    expect(any(step.name == "retry" for step in world.history), "dlq list", f"{listed['message_id']} has the topic {listed['topic']}")
    _handle(world, group, "resend", listed, "KIND_RESENT")
    world.model.dead_letters[group].remove(letter)
    world.group(group).retries.append(Copy(letter.entry, is_fresh=True))


def retry(world: World, group: str, most: int | None = None) -> None:
    """Only their own group gets them: with a lease, or as a retry of RocketMQ 4. A repeated request does nothing."""
    letters, reader = _letters(world, group, most), world.group(group)
    await_retries(world, group)
    for letter, listed in letters:
        topic, before = world.model.topics[letter.entry.message.topic], _copies(world, reader)
        kind = _handle(world, group, "retry", listed)["kind"]
        world.now()
        if kind != "KIND_RESENT":
            # A heartbeat of RocketMQ 4 creates the topic for retries, and the oracle sends none.
            has_no_way = reader.has_pulled and before is None
            expect(kind in _refusals(topic, letter, has_no_way), "dlq retry", f"{letter.entry.message.body} ends as {kind}")
            continue
        world.model.dead_letters[group].remove(letter)
        if _copies(world, reader) != before:
            reader.retries.append(Copy(letter.entry, is_fresh=True))
        else:
            has_received = reader.receipts[topic] or (topic in reader.polled and world.has_level(SUBSCRIPTIONS))
            expect(has_received, "dlq retry", f"{group} has never received, but gets no copy of {letter.entry.message.body}")
            reader.retry(topic, letter.entry)
        _repeat(world, group, "retry", listed, "KIND_ALREADY")
        world.run.counts["retried letters"] += 1


def _copies(world: World, group: Group) -> int | None:
    """The number of retries of RocketMQ 4 that a group has ever got. None if it has no topic for them."""
    topic = f"%RETRY%{group.name}"
    return sum(queue["next_offset"] for queue in world.broker.queues(topic)) if world.broker.has_topic(topic) else None


def _refusals(topic: Topic, letter: Copy, has_no_way: bool) -> set[str]:
    reasons = {"KIND_COMPACTED": topic.settings.get("compact"), "KIND_EXPIRED": letter.entry.may_be_expired,
               "KIND_NOT_SUBSCRIBED": letter.is_unsubscribed or has_no_way, "KIND_TOPIC_GONE": _may_lack_lite_topic(letter)}
    return {kind for kind, applies in reasons.items() if applies}


def _may_lack_lite_topic(letter: Copy) -> bool:
    """A lite topic ends with its last message. A kept dead letter outlives it."""
    return bool(letter.entry.message.lite_topic) and letter.entry.may_be_deleted


def discard(world: World, group: str, most: int | None = None) -> None:
    """No later request brings them back."""
    for letter, listed in _letters(world, group, most):
        _handle(world, group, "discard", listed, "KIND_DISCARDED")
        for verb in ("retry", "resend"):
            _repeat(world, group, verb, listed, "KIND_DISCARDED")
        world.model.dead_letters[group].remove(letter)


STEPS = (resend, retry, discard)
