"""Steps of an operator who works with files: exports, imports and definitions."""

import json
import time
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

from messages import LIGHT_QUEUE, Message
from model_topic import Entry, Stage, Topic
from outcomes import expect, require
from settings import DEFINED_SETTINGS, SHORT_MS, TOPIC_TYPES, YEAR_MS
from steps_catalog import note_update
from steps_producer import LATE_SECONDS
from world import World

# The topic of an import. It exists only during its step, so the model does not know it.
COPY = "imported"
# The exit code of an export without messages.
NOTHING = 3
KEPT_FIELDS = ("body", "keys", "tag", "message_group", "priority", "due_unix_ms", "born_unix_ms", "born_host")
KEPT_PROPERTIES = ("note", "LEDGERMQ_TIMER_KEY")


def _write(world: World, *values: object) -> Path:
    path = world.new_path().with_suffix(".json")
    path.write_text("".join(json.dumps(value) + "\n" for value in values), encoding="utf-8")
    return path


def _rows(world: World, *command: object) -> list[Any]:
    done = world.broker.attempt(*command)
    expect(done.returncode in (0, NOTHING), "export", f"it exits with {done.returncode}: {done.stderr}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def _checked_export(world: World, topic: Topic, *flags: str) -> list[Any]:
    def as_row(entry: Entry) -> tuple[Any, ...]:
        message = entry.message
        return message.body, message.id, message.key or "", message.tag, message.message_group, message.own_properties.get("note")

    require(topic.type != "lite")
    world.await_due()
    rows = _rows(world, "topic", "export", topic.name, *flags)
    world.now()
    said: Counter[tuple[Any, ...]] = Counter(
        (row["body"], row["message_id"], " ".join(row["keys"]), row["tag"], row["message_group"], row["properties"].get("note"))
        for row in rows)
    possible = [entry for entry in topic.at(Stage.QUEUED, Stage.DELAYED) if not entry.is_purged]
    missing = Counter(as_row(entry) for entry in possible if not entry.may_be_deleted and not entry.may_be_expired) - said
    extra = said - Counter(map(as_row, possible))
    expect(not missing and not extra, "export",
           f"{topic.name}: missing {[row[0] for row in missing]}, unexpected {[row[0] for row in extra]}")
    expect(not any("LEDGERMQ_ACK" in row["properties"] for row in rows), "changed", f"{topic.name} has stored the receipts of a step")
    return rows


def export(world: World, topic: str, reader: str | None = None) -> None:
    """It only looks, also in the name of the consumer group `reader`: no pause or rate applies, and no progress changes."""
    _checked_export(world, world.topic(topic), *(["--group", reader] if reader else []))


def copy_topic(world: World, topic: str, new_ids: bool = False) -> None:
    """An import stores every exported message again, and changes no other topic."""
    broker = world.broker
    # A mirror would keep the copy.
    require(not world.copy)
    rows = _checked_export(world, world.topic(topic))
    # No topic takes messages with and without a priority.
    priorities = {row["priority"] is not None for row in rows}
    require(len(priorities) == 1)
    kind = "TOPIC_TYPE_PRIORITY" if True in priorities else "TOPIC_TYPE_MIXED"
    broker.change("POST", "/topics", name=COPY, type=kind, queues=3, settings={"retention_ms": YEAR_MS})
    lights = _light_messages(world)
    done = broker.attempt("topic", "import", COPY, "--from-file", _write(world, *rows), *(["--new-ids"] if new_ids else []))
    expect(done.returncode == 0, "import", f"it refuses an export of {topic}: {done.stderr}")
    expect(_light_messages(world) == lights, "import", f"it sends messages of {topic} to {LIGHT_QUEUE} again")
    _compare_copy(rows, _rows(world, "topic", "export", COPY), new_ids)
    broker.change("DELETE", f"/topics/{COPY}")
    world.run.counts["imports"] += 1


def _light_messages(world: World) -> int:
    return world.broker.queues(LIGHT_QUEUE)[0]["next_offset"] if world.broker.has_topic(LIGHT_QUEUE) else 0


def _compare_copy(rows: list[Any], copied: list[Any], new_ids: bool) -> None:
    def contents(lines: list[Any]) -> Counter[str]:
        return Counter(json.dumps([*map(line.get, KEPT_FIELDS), *map(line["properties"].get, KEPT_PROPERTIES)]) for line in lines)

    def ordered(lines: list[Any]) -> list[str]:
        return [line["body"] for line in sorted((line for line in lines if line["message_group"]), key=lambda line: line["message_group"])]

    differences = [text[:200] for text in (contents(rows) - contents(copied)) + (contents(copied) - contents(rows))]
    expect(not differences, "import", f"only one of the topic and its copy has {differences}")
    expect(ordered(rows) == ordered(copied), "import", f"message groups have the order {ordered(copied)}, not {ordered(rows)}")
    lost = {row["message_id"] for row in rows} - {row["message_id"] for row in copied}
    expect(new_ids or not lost, "import", f"the copy lacks the ids {lost}")


def send_letter(world: World, group: str, number: int) -> None:
    """The operator exports the dead letters, corrects the body of the last one, and sends it to its topic with a delay. It is a new
    message, even with the dedup property of its original, and its old timer key replaces no timer."""
    letters, broker = [letter for letter in world.model.dead_letters[world.group(group).name] if not letter.is_optional], world.broker
    require(letters)
    old = letters[-1].entry.message
    target = world.topic(old.topic)
    require("delay" in TOPIC_TYPES[target.type] and old.kind in ("normal", "delay"))
    # `send` waits for room.
    require(not target.settings.get("read_only") and not target.settings.get("max_backlog"))
    message = Message(old.topic, number, "delay", key=old.key, tag=old.tag, extra=old.extra)
    rows = [row for row in _rows(world, "dlq", "export", group) if row["body"] == old.body]
    expect(rows, "export", f"the dead letters of {group} lack {old.body}")
    has_key = target.settings.get("dedup_property") and old.key
    require(not has_key or (rows[0]["topic"] == old.topic and rows[0]["message_id"] not in target.sent_letters))
    target.sent_letters.add(rows[0]["message_id"])
    before, sent = {timer["recall_handle"] for timer in broker.get("/timers")["timers"]}, time.time()
    done = broker.attempt("send", old.topic, "--from-file", _write(world, rows[0] | {"body": message.body}), "--delay", f"{LATE_SECONDS}s")
    new = [timer for timer in broker.get("/timers", topic=old.topic)["timers"] if timer["recall_handle"] not in before]
    expect(done.returncode == 0 and len(new) == 1, "import", f"the dead letter {old.body} makes the timers {new}: {done.stderr}")
    message = replace(message, given_id=new[0]["message_id"], due=new[0]["due_unix_ms"] / 1000)
    # It does not take the key of its original, so no later message must be its repeat.
    generation = -1 if has_key else target.generation
    target.add(Entry(message, Stage.DELAYED, sent, handle=new[0]["recall_handle"], generation=generation))


def apply(world: World, topic: str | None = None, group: str | None = None, yes: bool = False, **settings: Any) -> None:
    """Exports the definitions, changes settings of a topic or of a group's dead letters, and applies them all. The broker may refuse
    that. Without `yes` it must refuse a change that can end a message."""
    # A mirror does not copy the settings of dead letters.
    require(settings and (topic or not world.copy))
    changed = world.topic(topic) if topic else world.group(group or "")
    definitions = json.loads(world.broker.command("definitions", "export", "-o", "json"))
    defined = definitions["topics"].setdefault(topic or f"%DLQ%{group}", {})
    if isinstance(changed, Topic):
        ended = _endangered(world, changed, settings)
    else:
        letters = [letter.entry for letter in world.model.dead_letters[changed.name] if not letter.is_optional]
        is_shorter = settings["retention_ms"] == SHORT_MS or (changed.keeps_letters() and "retention" not in defined)
        ended = letters if is_shorter else []
    for name, value in settings.items():
        defined.pop(DEFINED_SETTINGS[name], None)
        if value:
            defined[DEFINED_SETTINGS[name]] = "unacknowledged" if value is True else f"{value}ms" if name.endswith("_ms") else value
    done = world.broker.attempt("apply", "-f", _write(world, definitions), *(["--yes"] if yes else []))
    if done.returncode != 0:
        # Only a topic has settings that can conflict.
        expect(topic or (not yes and "--yes" in done.stderr), "apply", f"it exits with {done.returncode}: {done.stdout} {done.stderr}")
        world.run.counts["refusals"] += 1
        return
    world.run.counts["applied"] += 1
    expect(yes or not ended, "apply", f"it does not ask before a change that can end {[entry.message.body for entry in ended]}")
    if isinstance(changed, Topic):
        note_update(world, changed, settings)
    else:
        changed.has_short_letters |= settings["retention_ms"] == SHORT_MS


def _endangered(world: World, topic: Topic, settings: dict[str, Any]) -> list[Entry]:
    """The messages that these settings can end sooner than the present ones."""
    after = replace(topic, settings=topic.settings | settings)
    # The model takes the usual retention of the nodes for endless, so it cannot compare long times.
    lives = [min(it.retention, it.seconds("ttl_ms"), LATE_SECONDS) for it in (topic, after)]
    ended = [] if after.keeps else topic.at(Stage.QUEUED) if lives[1] < lives[0] else world.model.kept(topic)
    return [entry for entry in ended if not entry.may_be_deleted and not entry.may_be_expired]


STEPS = (export, copy_topic, send_letter, apply)
