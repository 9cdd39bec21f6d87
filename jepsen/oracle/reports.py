"""Compares what the broker tells operators with the model. The HTTP API has the same answers as the commands that the rules name.

A report may be a moment old, so it only has to become right."""

import base64
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

from messages import LIGHT_QUEUE
from model import Group, State
from model_topic import Entry, Stage, Topic
from outcomes import expect
from world import World

FINISHED = {"acknowledged", "dead_lettered", "filtered", "before_start", "passed_over", "expired"}
WAITING = {"ready", "consumer_offline", "not_subscribed"}


def compare_state(world: World) -> None:
    """The reports that are read from the leaders, and are quick enough to follow every step."""
    world.await_due()
    for check in (_catalog, _waiting):
        _compare(world, check)
    for topic in world.model.topics.values():
        _compare(world, _values, topic=topic)
        if topic.keeps or topic.settings.get("broker_group") or any(entry.is_purged for entry in topic.entries):
            _compare(world, _queues, topic=topic)
        if any(entry.message.timer_key for entry in topic.entries):
            _compare(world, _timer_keys, topic=topic)
    for group in world.model.groups.values():
        _compare(world, _dead_letters, group=group)
        if group.retries:
            _compare(world, _lag_of_retries, group=group)
    for group, topic in _subscriptions(world):
        _compare(world, _described_lag, group=group, topic=topic)


def inspect(world: World) -> None:
    """A step: the reports that nodes measure from time to time, and those about single messages."""
    world.await_due()
    _compare(world, _waiting_metrics)
    for topic in world.model.topics.values():
        _compare(world, _query, topic=topic)
    for group, topic in world.model.pairs():
        _compare(world, _why, group=group, topic=topic)
    for group, topic in _subscriptions(world):
        _compare(world, _measured_lag, group=group, topic=topic)
        _compare(world, _stuck_queues, group=group, topic=topic)
    _compare(world, _stuck_elsewhere)


def _subscriptions(world: World) -> list[tuple[Group, Topic]]:
    return [(group, topic) for group, topic in world.model.pairs() if topic in group.subscriptions]


def _compare(world: World, check: Callable[..., None], **subjects: Group | Topic) -> None:
    world.eventually(partial(check, world, **subjects))
    world.run.counts["reports"] += 1


def _same(rule: str, subject: str, said: object, expected: object) -> None:
    expect(said == expected, rule, f"{subject}: {said}, and should be {expected}")


def _given(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}


def _catalog(world: World) -> None:
    topics = {topic["name"]: topic for topic in world.broker.get("/topics")["topics"] if not topic["name"].startswith("%")}
    _same("topic list", "topics", sorted(topics), sorted(world.model.topics))
    for name, topic in world.model.topics.items():
        said = topics[name]
        _same("topic describe", name, (said["type"], said["queues"]), (f"TOPIC_TYPE_{topic.type.upper()}", topic.queues))
        _same("topic settings", name, _given(said.get("settings") or {}), _given(topic.settings))
        expect(not topic.has_conflict(), "topic settings", f"{name} has the type {topic.type} and {topic.settings}")
    groups = {group["name"]: group for group in world.broker.get("/groups")["groups"]}
    _same("group list", "groups", sorted(groups), sorted(world.model.groups))
    owned = [topic["name"] for topic in world.broker.get("/topics", all="true")["topics"] if topic["name"].startswith("%")]
    orphans = [name for name in owned if name.split("%")[-1] not in groups and name != LIGHT_QUEUE]
    _same("topic list", "topics of deleted groups", orphans, [])
    for name, group in world.model.groups.items():
        expected = {"fifo": group.fifo, **group.settings}
        _same("group settings", name, {setting: groups[name][setting] for setting in expected}, expected)


def _waiting(world: World) -> None:
    # Messages that share an id have the name of the first one.
    bodies = {entry.message.id: entry.message.body for entry in reversed(world.model.at(*Stage))}
    for rule, name, stage in (("timer list", "timers", Stage.DELAYED), ("transaction list", "transactions", Stage.HALF)):
        ids = [listed["message_id"] for listed in world.broker.get(f"/{name}")[name] if not listed["topic"].startswith("%RETRY%")]
        _same(rule, name, sorted(bodies.get(id, id) for id in ids), sorted(bodies[entry.message.id] for entry in world.model.at(stage)))


def _queues(world: World, topic: Topic) -> None:
    queues = world.broker.queues(topic.name)
    world.now()
    said, stored = sum(queue["messages"] for queue in queues), topic.stored()
    expect(said in stored or topic.type == "lite", "topic describe", f"{topic.name} has {said} messages, not {stored[0]} to {stored[-1]}")
    if number := topic.settings.get("broker_group"):
        _same("topic describe", f"the broker groups of {topic.name}", {queue["broker_group"] for queue in queues}, {f"g{number}"})


def _timer_keys(world: World, topic: Topic) -> None:
    for key in {entry.message.timer_key for entry in topic.entries} - {None}:
        timers, entry = world.broker.get("/timers", topic=topic.name, key=key)["timers"], topic.timer(key)
        _same("timer list", f"{key} in {topic.name}", [(timer["message_id"], timer["key"]) for timer in timers],
              [(entry.message.id, key)] if entry else [])


def body_of(found: dict[str, Any]) -> str:
    return base64.b64decode(found.get("body", "")).decode()


def _values(world: World, topic: Topic) -> None:
    for key, entry in topic.newest().items():
        if topic.settings.get("compact") and (entry.is_purged or not entry.may_be_deleted):
            found = world.broker.get(f"/topics/{topic.name}/value", key=key).get("message") or {}
            _same("topic get", f"{key} in {topic.name}", body_of(found), "" if entry.is_purged else entry.message.body)


def _dead_letters(world: World, group: Group) -> None:
    letters = world.model.dead_letters[group.name]
    said = Counter(map(body_of, world.broker.get(f"/groups/{group.name}/dead-letters")["dead_letters"]))
    missing = Counter(letter.entry.message.body for letter in letters if not letter.is_optional) - said
    extra = said - Counter(letter.entry.message.body for letter in letters)
    expect(not missing and not extra, "dlq list", f"{group.name}: missing {list(missing)}, unexpected {list(extra)}")


def _lag(rule: str, said: int, group: Group, topic: Topic) -> None:
    lag = group.lag(topic)
    expect(said in lag, rule, f"{group.name} in {topic.name}: {said}, but {lag[0]} to {lag[-1]} messages are not acknowledged")


def _described_lag(world: World, group: Group, topic: Topic) -> None:
    described = world.broker.get(f"/groups/{group.name}")
    queues = described["queues"] + described["lite_queues"]
    _lag("lag of group describe", sum(queue["lag"] for queue in queues if queue["topic"] == topic.name), group, topic)


def _lag_of_retries(world: World, group: Group) -> None:
    queues = world.broker.get(f"/groups/{group.name}")["queues"]
    said = sum(queue["lag"] for queue in queues if queue["topic"] == f"%RETRY%{group.name}")
    least, most = sum(not retry.is_optional for retry in group.retries), len(group.retries)
    expect(least <= said <= most, "lag of group describe", f"{group.name}: {said} in its retries, but {least} to {most} are not finished")


def _total(lines: list[str], metric: str, **labels: str) -> int:
    samples = [line for line in lines if line.startswith(metric + "{")]
    return round(sum(float(line.split()[-1]) for line in samples if all(f'{name}="{value}"' in line for name, value in labels.items())))


def _measured_lag(world: World, group: Group, topic: Topic) -> None:
    listed = world.broker.get("/lags", group=group.name, topic=topic.name)
    _same("lag of group list", "silent broker groups", listed.get("silent_groups", []), [])
    _lag("lag of group list", sum(lag["messages"] for lag in listed["lags"]), group, topic)
    measured = _total(world.broker.metrics(), "rocketmq_consumer_lag_messages", consumer_group=group.name, topic=topic.name)
    _lag("lag of metrics", measured, group, topic)


def _waiting_metrics(world: World) -> None:
    lines = world.broker.metrics()
    for metric, stage in (("ledgermq_timers_waiting", Stage.DELAYED), ("rocketmq_half_messages", Stage.HALF)):
        _same("metrics", metric, _total(lines, metric), len(world.model.at(stage)))


def _query(world: World, topic: Topic) -> None:
    # An id leads only to the first place of its message, and not to that of a dead letter that was sent again.
    deleted = {entry.message.id for entry in topic.entries if entry.may_be_deleted}
    for entry in topic.at(Stage.QUEUED, Stage.DELAYED, Stage.HALF):
        if entry.message.id not in deleted:
            found = world.broker.get("/messages", topic=topic.name, id=entry.message.id)["messages"]
            expect(entry.message.body in map(body_of, found), "message query", f"{entry.message.body} is not found in {topic.name}")


def _reasons(group: Group, entry: Entry) -> set[str]:
    """What `message why` may say. The broker need not remember how a message was finished."""
    if entry.stage is not Stage.QUEUED:
        return {"not_due" if entry.stage is Stage.DELAYED else "in_transaction"}
    state = group.progress[entry].state
    if state is not State.READY:
        return {"leased"} if state is State.LEASED else FINISHED
    causes = {"group_paused": group.settings.get("paused"), "in_flight_limit": group.settings.get("in_flight_max"),
              "behind_predecessor": group.fifo and entry.order,
              # An HTTP worker stays listed with its filter for a while, also one of a deleted consumer group with this name.
              "filtered": entry.message.tag != "red"}
    return WAITING | {*_given(causes)}


def _why(world: World, group: Group, topic: Topic) -> None:
    # An id with several entries has several answers.
    uses = Counter(entry.message.id for entry in topic.entries)
    for entry in topic.at(Stage.QUEUED, Stage.DELAYED, Stage.HALF):
        if group.is_certain(entry) and not entry.may_be_deleted and uses[entry.message.id] == 1:
            said = world.broker.get(f"/messages/{entry.message.id}/why", group=group.name, topic=topic.name)["reason"]
            reasons = _reasons(group, entry)
            expect(said in reasons, "message why", f"{entry.message.body} for {group.name} is {said}, not one of {sorted(reasons)}")


def _stuck(world: World, **subjects: str) -> list[Any]:
    return list(world.broker.get("/stuck", longer_than_ms=1, limit=100, **subjects)["stuck"])


def _stuck_queues(world: World, group: Group, topic: Topic) -> None:
    # A refusal is listed for a minute, and so is a receive during a pause, also if the consumer group has no messages.
    listed = _stuck(world, group=group.name, topic=topic.name)
    causes = [cause for cause in listed if cause.get("effect") != "refuses" and (cause["messages"] or cause["reason"] != "group_paused")]
    reasons = {cause["reason"] for cause in causes} - {"dead_letters", "transaction_open"}
    subject = f"{group.name} in {topic.name}"
    if world.model.waits_for_operator(topic) and topic in group.subscriptions:
        expect("skipped_at_start" in reasons, "stuck", f"{subject} has skipped kept messages, but is listed with {reasons}")
    reasons -= {"skipped_at_start"} if topic in group.skips else set()
    expect(group.lag(topic)[-1] or not reasons, "stuck", f"{subject} has no messages, but is listed with {reasons}")
    is_unread = any(group.is_counted(topic, entry) and not group.progress[entry].lease for entry in group.having(topic, State.READY))
    if is_unread and group.settings.get("paused") and not group.fifo:
        expect("group_paused" in reasons, "stuck", f"{subject} is paused with messages, but is listed with {reasons}")


def _stuck_elsewhere(world: World) -> None:
    causes, model = _stuck(world), world.model
    _same("stuck", "topics with open transactions", {cause["topic"] for cause in causes if cause["reason"] == "transaction_open"},
          {entry.message.topic for entry in model.at(Stage.HALF)})
    for name in model.groups:
        if not any(letter.is_optional for letter in model.dead_letters[name]):
            said = sum(cause["messages"] for cause in causes if (cause["reason"], cause["group"]) == ("dead_letters", name))
            _same("stuck", f"dead letters of {name}", said, len(model.dead_letters[name]))
