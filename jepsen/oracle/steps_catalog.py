"""Steps that create, change, purge and delete topics and consumer groups."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from acts import check_numbers
from levels import SUBSCRIPTIONS
from model import Group, State
from model_topic import CLOCK_SECONDS, Stage, Topic
from outcomes import Refused, expect, require
from settings import SHORT_MS
from world import World

# These always go together.
KEPT_SETTINGS = {"keep_unacknowledged", "retention_ms", "max_backlog"}


@contextmanager
def _refusable(world: World, may_refuse: bool = True) -> Iterator[None]:
    """The broker decides which combinations make sense. The comparisons after the step show whether a refusal changed anything."""
    try:
        yield
    except Refused as refusal:
        if not may_refuse:
            raise
        world.run.counts["refusals"] += 1
        if world.run.verbose:
            print(f"    # {refusal}")


def create_topic(world: World, topic: str, type: str = "mixed", queues: int = 1, **settings: Any) -> None:
    require(topic not in world.model.topics)
    is_plain = not settings or (settings.get("keep_unacknowledged") and settings.keys() <= KEPT_SETTINGS and type != "lite")
    with _refusable(world, may_refuse=not is_plain):
        answer = world.broker.change("POST", "/topics", name=topic, type=f"TOPIC_TYPE_{type.upper()}", queues=queues, settings=settings)
        world.model.topics[topic] = Topic(topic, type, answer["topic"]["queues"], settings,
                                          default_retention=world.model.default_retention)
        _check_together(world, topic, was_together=True)


def _check_together(world: World, topic: str, was_together: bool) -> None:
    """Only in one broker group can a message go to the queue of its producer's choice, and still meet its repeats."""
    if was_together and world.topic(topic).settings.get("dedup_property"):
        expect(len({*world.broker.broker_groups_of(topic)}) == 1, "chosen queue", f"{topic} is in several broker groups")


def update_topic(world: World, topic: str, **settings: Any) -> None:
    changed = world.topic(topic)
    require(settings)
    with _refusable(world):
        world.broker.change("PATCH", f"/topics/{topic}", settings=settings)
        note_update(world, changed, settings)


def _take_away(world: World, topic: Topic) -> None:
    """Subscribers that lose a topic which keeps messages still keep their retries and dead letters."""
    if topic.keeps and world.has_level(SUBSCRIPTIONS):
        for group in world.model.groups.values():
            group.has_kept |= topic in group.subscriptions


def note_update(world: World, topic: Topic, settings: dict[str, Any]) -> None:
    # A deletion that was decided by the old settings may still be under way.
    topic.age(time.time() + SHORT_MS / 1000, world.model.kept(topic))
    if not settings.get("keep_unacknowledged", True):
        _take_away(world, topic)
    topic.settings.update(settings)
    if "keep_unacknowledged" in settings:
        for group in world.model.groups.values():
            group.follow_keep(topic)
    topic.generation += "dedup_property" in settings


def change_type(world: World, topic: str, type: str) -> None:
    changed = world.topic(topic)
    # An empty topic can change to or from lite, and the model does not know what then becomes of its cursors.
    require((type == "lite") == (changed.type == "lite"))
    with _refusable(world):
        world.broker.change("PATCH", f"/topics/{topic}", type=f"TOPIC_TYPE_{type.upper()}")
        changed.type = type


def add_queue(world: World, topic: str) -> None:
    changed = world.topic(topic)
    was_together = len({*world.broker.broker_groups_of(topic)}) == 1
    with _refusable(world, may_refuse=changed.type in ("priority", "lite") or "compact" in changed.settings):
        world.broker.change("PATCH", f"/topics/{topic}", queues=changed.queues + 1)
        changed.queues += 1
        _check_together(world, topic, was_together)


def delete_topic(world: World, topic: str) -> None:
    # A mirror keeps the copy of a deleted topic, on purpose.
    require(not world.copy)
    check_numbers(world, "DELETE_TOPIC", topic=world.topic(topic))
    _take_away(world, world.topic(topic))
    world.model.delete_topic(world.topic(topic))
    for group in world.model.groups:
        world.broker.disconnect(group)
    world.broker.change("DELETE", f"/topics/{topic}")


def purge(world: World, topic: str) -> None:
    purged = world.topic(topic)
    check_numbers(world, "PURGE_TOPIC", topic=purged)
    world.await_due()
    with _refusable(world, may_refuse=purged.type == "lite"):
        answer = world.broker.change("POST", f"/topics/{topic}/purge")
        world.now()
        # A retried dead letter can be there again after an earlier purge.
        again = {entry for group in world.model.groups.values() for entry in purged.entries if entry.is_purged and group.needs(entry)}
        stored, delayed = purged.stored(), len(purged.at(Stage.DELAYED))
        expect(purged.type != "lite" and stored[0] <= answer["messages"] <= stored[-1] + len(again) and answer["delayed"] == delayed,
               "topic purge", f"{answer}, but {topic} had {stored[0]} to {stored[-1]} messages, and {delayed} delayed ones")
        world.model.purge(purged, is_mirrored=bool(world.copy))


def expire(world: World, topic: str) -> None:
    """Lets a short retention or time to live pass."""
    aged = world.topic(topic)
    require(aged.entries and SHORT_MS in (aged.settings.get("retention_ms"), aged.settings.get("ttl_ms")))
    world.await_due()
    time.sleep(SHORT_MS / 1000 + 2 * CLOCK_SECONDS)

    def check() -> None:
        queues = world.broker.queues(topic)
        expect(all(queue["first_offset"] == queue["next_offset"] for queue in queues), "retention", f"{topic} keeps messages: {queues}")

    is_held = any(group.progress[entry].is_held for group in world.model.groups.values() for entry in aged.entries)
    if aged.settings.get("retention_ms") == SHORT_MS and not is_held and (not aged.keeps or world.model.is_finished(aged)):
        world.eventually(check)


def _group_fields(settings: dict[str, Any]) -> dict[str, Any]:
    fields: dict[str, Any] = {name: {"levels_ms": [value]} if name == "retry" else value for name, value in settings.items()}
    if "max_rate" in fields:
        fields["max_rate"] = dict(zip(("count", "period_s"), map(int, settings["max_rate"].split("/")), strict=True))
    return fields


def _isolates_one_attempt(settings: dict[str, Any]) -> bool:
    """The broker refuses such a consumer group."""
    return bool(settings.get("isolate_retries")) and settings.get("max_attempts") == 1


def create_group(world: World, group: str, fifo: bool = False, start: str = "first", tag: str | None = None, **settings: Any) -> None:
    require(group not in world.model.groups)
    fields = _group_fields({"max_attempts": 16, **settings})
    if _isolates_one_attempt(fields):
        del fields["isolate_retries"]
    # Such a start is a time. No message may be so near to it that the clocks could disagree about its side.
    margin = 0 if start == "first" else CLOCK_SECONDS
    world.await_due()
    time.sleep(margin)
    world.broker.change("POST", "/groups", name=group, fifo=fifo, start_from=f"START_FROM_{start.upper()}",
                        start_unix_ms=int(time.time() * 1000) if start == "time" else 0, **fields)
    time.sleep(margin)
    world.now()
    world.model.add_group(Group(group, fifo, start, tag, fields))


def update_group(world: World, group: str, **settings: Any) -> None:
    require(settings)
    fields = _group_fields(settings)
    if _isolates_one_attempt({**world.group(group).settings, **fields}):
        fields["isolate_retries"] = False
    if changes_rate := "max_per_s" in fields or "max_rate" in fields:
        for either in ("max_per_s", "max_rate"):
            world.group(group).settings.pop(either, None)
    world.group(group).settings.update(fields)
    world.broker.change("PATCH", f"/groups/{group}", **fields)
    world.model.bury_exhausted(world.group(group))
    if changes_rate:
        world.group(group).deliveries.clear()


def delete_group(world: World, group: str) -> None:
    require(not world.copy)
    deleted = world.group(group)
    world.broker.disconnect(group)
    check_numbers(world, "DELETE_GROUP", deleted)
    world.broker.change("DELETE", f"/groups/{group}")
    world.now()
    world.model.delete_group(deleted)


def reset(world: World, group: str, topic: str, to: str = "first") -> None:
    reader, source = world.group(group), world.topic(topic)
    world.broker.disconnect(group)
    if to == "last" and source.type != "lite":
        check_numbers(world, "RESET_OFFSET", reader, source)
    world.await_due()
    with _refusable(world, may_refuse=source.type == "lite"):
        world.broker.change("POST", f"/groups/{group}/reset", topic=topic, to=f"START_FROM_{to.upper()}")
        world.now()
        world.model.dead_letters[group] += reader.reset(source, State.READY if to == "first" else State.PASSED)
        reader.skips.pop(source, None)


def subscribe(world: World, group: str, topic: str) -> None:
    """Before any consumer has run, or later: it moves no offset. From now on the group has a lag, and the topic keeps messages for it."""
    reader, source = world.group(group), world.topic(topic)
    require(source.type != "lite")
    world.broker.command("group", "subscribe", group, topic, "--yes")
    world.now()
    if source not in reader.subscriptions:
        reader.doubt_skip(source)
    reader.subscriptions.add(source)
    reader.visited.add(source)
    for letter in world.model.dead_letters[group]:
        letter.is_unsubscribed &= letter.entry not in source.entries or reader.has_pulled


def unsubscribe(world: World, group: str, topic: str) -> None:
    reader, source = world.group(group), world.topic(topic)
    require(source in reader.subscriptions)
    world.broker.disconnect(group)
    check_numbers(world, "DELETE_SUBSCRIPTION", reader, source)
    world.broker.command("group", "delete-subscription", group, topic, "--yes")
    world.now()
    _take_away(world, source)
    reader.begin(source)
    for letter in world.model.dead_letters[group]:
        letter.is_unsubscribed |= letter.entry in source.entries


STEPS = (create_topic, update_topic, change_type, add_queue, delete_topic, purge, expire, create_group, update_group, delete_group,
         reset, subscribe, unsubscribe)
