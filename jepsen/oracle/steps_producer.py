"""Steps that add messages to topics, or take them back."""

import math
import time
from contextlib import suppress

from messages import Message
from model import Entry, Stage, Topic
from outcomes import Refused, Violation, expect, require
from settings import LITE_TOPICS, TOPIC_TYPES
from world import World

SOON_SECONDS, LATE_SECONDS = 0.7, 86_400


def send(world: World, topic: str, number: int, kind: str = "normal", protocol: int = 5, key: str | None = None, tag: str | None = None,
         lane: int = 0, soon: bool = False) -> None:
    """`lane` chooses the message group, lite topic, priority or queue. A delayed message is due `soon`, or after the program."""
    target, now = world.topic(topic), world.now()
    is_compacted = target.settings.get("compact")
    require(kind in TOPIC_TYPES[target.type] and (key or not is_compacted))
    require(protocol == 5 or kind in TOPIC_TYPES["mixed"])
    twins = [] if kind == "transaction" else target.twins(key)
    message = Message(
        topic, number, kind, protocol, key, tag, queue=lane % target.queues,
        message_group=(key if is_compacted else f"o{lane}") if kind == "fifo" else None,
        lite_topic=LITE_TOPICS[lane % len(LITE_TOPICS)] if kind == "lite" else None,
        priority=lane % target.queues if kind == "priority" else None,
        due=now + (SOON_SECONDS if soon else LATE_SECONDS) if kind == "delay" else None)
    if target.settings.get("read_only"):
        with suppress(Refused):
            world.broker.producer(protocol).send(message)
            raise Violation("read-only", f"{topic} has accepted {message.body}")
        return
    handle = world.broker.producer(protocol).send(message)
    stage = Stage.HALF if kind == "transaction" else Stage.DELAYED if kind == "delay" and not soon else Stage.QUEUED
    entry = Entry(message, stage, now, math.inf if message.due else time.time(), handle, target.generation)
    entry.has_business_key = bool(key and target.settings.get("dedup_property"))
    if not twins or _may_be_stored(world, target, entry, twins):
        target.entries.append(entry)


def _may_be_stored(world: World, topic: Topic, entry: Entry, twins: list[Entry]) -> bool:
    """Asks what became of a possible repeat. It must be recognized only within a broker group."""
    message = entry.message
    is_stored = bool(world.broker.get("/messages", topic=topic.name, id=message.id)["messages"])
    now = world.now()
    if world.model.broker_groups == 1 and entry.generation == topic.generation:
        # A commit gives way to no delayed message, which could still be recalled.
        rivals = [] if message.kind == "transaction" and any(twin.message.due for twin in twins) else twins
        known = [twin.message.body for twin in rivals if topic.remembers(twin, now)]
        expect(not (is_stored and known), "stored twice", f"{message.body} has the key of {known}")
    return is_stored


def _entry(world: World, topic: str, number: int, *stages: Stage) -> Entry:
    entries = [entry for entry in world.topic(topic).at(*stages) if entry.message.number == number]
    require(entries)
    return entries[0]


def repeat(world: World, topic: str, number: int) -> None:
    """The producer has missed the answer, and sends the same message again. Nothing changes."""
    entry, target = _entry(world, topic, number, Stage.QUEUED, Stage.DELAYED), world.topic(topic)
    message = entry.message
    require(target.remembers(entry, world.now()) and message.kind in TOPIC_TYPES[target.type] and message.kind != "transaction")
    # As in RocketMQ 4 itself, its message ids do not make a send a repeat.
    require((message.protocol == 5 or target.twins(message.key)) and not target.settings.get("read_only"))
    world.broker.producer(message.protocol).send(message)


def recall(world: World, topic: str, number: int) -> None:
    entry = _entry(world, topic, number, Stage.DELAYED)
    world.broker.producer(entry.message.protocol).recall(entry.message, entry.handle)
    entry.stage = Stage.CANCELLED


def commit(world: World, topic: str, number: int) -> None:
    entry = _entry(world, topic, number, Stage.HALF)
    world.broker.producer(entry.message.protocol).end_transaction(entry.message, entry.handle, commit=True)
    target = world.topic(topic)
    twins = [other for other in target.at(Stage.QUEUED) if entry.has_business_key and other.message.key == entry.message.key]
    entry.stage, entry.queued = Stage.QUEUED, time.time()
    if twins and not _may_be_stored(world, target, entry, twins):
        target.entries.remove(entry)


def roll_back(world: World, topic: str, number: int) -> None:
    entry = _entry(world, topic, number, Stage.HALF)
    world.broker.producer(entry.message.protocol).end_transaction(entry.message, entry.handle, commit=False)
    entry.stage = Stage.CANCELLED


def resend(world: World, group: str) -> None:
    """Sends the dead letters of a consumer group again."""
    letters, path = world.model.dead_letters[world.group(group).name], f"/groups/{group}/dead-letters"
    require(letters)
    for listed in world.broker.get(path)["dead_letters"]:
        letter = next((letter for letter in letters if letter.entry.message.id == listed["message_id"] and not letter.is_optional), None)
        if not letter:
            continue
        message, now = letter.entry.message, time.time()
        topic = world.model.topics[message.topic]
        [result] = world.broker.change("POST", f"{path}/resend", places=[{"queue": listed["queue"], "offset": listed["offset"]}])["results"]
        expected = "KIND_COMPACTED" if topic.settings.get("compact") else "KIND_RESENT"
        expect(result["kind"] == expected, "dlq resend", f"{message.body} ends as {result['kind']}")
        if expected == "KIND_RESENT":
            letters.remove(letter)
            topic.entries.append(Entry(message, Stage.QUEUED, now, time.time(), place=(result["queue"], result["offset"]), is_resent=True))


STEPS = (send, repeat, recall, commit, roll_back, resend)
