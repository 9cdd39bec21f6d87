"""Cases for heartbeats, members and locks, with JSON in the forms that RocketMQ's reader accepts."""

import json
import re
from collections.abc import Callable
from functools import partial
from typing import Any

import codes
from side import Case, Side

Rewrite = Callable[[str], str]
ORDINALS = {"CONSUME_PASSIVELY": "1", "CLUSTERING": "1", "CONSUME_FROM_FIRST_OFFSET": "4"}
ENUMS = re.compile(f'"({"|".join(ORDINALS)})"')
KEY = re.compile(r'"(\w+)":')
# Each rewrites a body in standard JSON.
FORMS: dict[str, Rewrite] = {
    "standard JSON": lambda text: text,
    "numbers as strings": lambda text: re.sub(r"(: \[?)(\d+)", r'\1"\2"', text),
    "booleans as strings": lambda text: re.sub(r": (true|false)", r': "\1"', text),
    "booleans as numbers": lambda text: text.replace(": true", ": 1").replace(": false", ": 0"),
    "keys without quotes": lambda text: KEY.sub(r"\1:", text),
    "single quotes": lambda text: text.replace('"', "'"),
    "keys with a capital": lambda text: KEY.sub(lambda key: f'"{key[1][0].upper()}{key[1][1:]}":', text),
    "keys with underscores": lambda text: KEY.sub(lambda key: re.sub(r"(?<=[a-z])([A-Z])", r"_\1", key[0]).lower(), text),
    "unknown keys": lambda text: text.replace("{", '{"other": [{"x": null}], '),
    "commas at the ends": lambda text: text.replace("}", ",}"),
    "a comment": lambda text: text.replace("{", "{/* a comment */", 1),
    "a line break at the end": lambda text: text + "\n",
    "a zero byte at the end": lambda text: text + "\0",
    "a truncated body": lambda text: text[:len(text) // 2],
}
HEARTBEAT_FORMS = FORMS | {
    "enums as ordinals": lambda text: ENUMS.sub(lambda name: ORDINALS[name[1]], text),
    "enums in lower case": lambda text: ENUMS.sub(lambda name: name[0].lower(), text),
    "an unknown enum": lambda text: text.replace("CONSUME_FROM_FIRST_OFFSET", "CONSUME_FROM_ELSEWHERE"),
    "nulls": lambda text: re.sub(r'"(unitMode|classFilterMode|expressionType|consumeFromWhere)": [^,}]+', r'"\1": null', text),
    "a version with a fraction": lambda text: text.replace("1700000000000", "1700000000000.0"),
    "no producers": lambda text: re.sub(r'"producerDataSet": \[.*?\], ', "", text),
    "a key twice": lambda text: text.replace("{", '{"clientID": "first", ', 1),
}
# Forms that can be combined in any order.
MIXED = ("numbers as strings", "booleans as numbers", "enums as ordinals", "unknown keys", "a line break at the end")


def heartbeat_body(side: Side, client: str = "client@1", **consumer: object) -> dict[str, Any]:
    subscription = {"topic": side.topic, "subString": "a", "tagsSet": ["a"], "codeSet": [ord("a")], "subVersion": 1_700_000_000_000,
                    "expressionType": "TAG", "classFilterMode": False}
    usual = {"groupName": side.group, "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING",
             "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "subscriptionDataSet": [subscription], "unitMode": False}
    return {"clientID": f"{client}-{side.topic}", "producerDataSet": [{"groupName": f"p-{side.topic}"}],
            "consumerDataSet": [usual | consumer]}


def note_members(side: Side, step: str) -> None:
    side.note_json(step, side.ask(codes.MEMBERS, consumerGroup=side.group), lambda body: sorted(body["consumerIdList"]))


def heartbeat(side: Side, rewrite: Rewrite) -> None:
    """The pull has no subscription of its own, so it shows how the broker has read the heartbeat."""
    side.prepare(bodies=3)
    answer = side.note("heartbeat", side.ask(codes.HEARTBEAT, rewrite(json.dumps(heartbeat_body(side))).encode()), decisive=True)
    if answer.code == codes.SUCCESS:
        note_members(side, "members")
        side.note_pull("pull", side.pull(sysFlag=0, subscription=None, subVersion=1_700_000_000_000))


def generated_heartbeat(side: Side) -> None:
    def rewrite(text: str) -> str:
        for name in [*side.random.sample(MIXED, 3), side.random.choice(("standard JSON", "keys without quotes", "single quotes"))]:
            text = HEARTBEAT_FORMS[name](text)
        return text

    heartbeat(side, rewrite)


def members(side: Side) -> None:
    side.prepare(bodies=3)
    note_members(side, "no members")
    side.note("no consumers", side.ask(codes.CONSUMERS, consumerGroup=side.group))
    side.note("no producers", side.ask(codes.PRODUCERS, producerGroup="never-seen"))
    body = heartbeat_body(side)
    side.note("heartbeat", side.ask(codes.HEARTBEAT, body), decisive=True)
    side.note_json("consumers", side.ask(codes.CONSUMERS, consumerGroup=side.group))
    side.note_json("producers", side.ask(codes.PRODUCERS, producerGroup=f"p-{side.topic}"))
    side.note_json("route of the retries", side.until(lambda: side.ask(codes.ROUTE, topic=f"%RETRY%{side.group}")))
    side.note_pull("a newer subscription", side.pull(sysFlag=0, subscription=None, subVersion=1_800_000_000_000))
    side.note("unregister", side.ask(codes.UNREGISTER, clientID=body["clientID"], consumerGroup=side.group))
    note_members(side, "after the last member")
    side.note("unregister a stranger", side.ask(codes.UNREGISTER, clientID="stranger", consumerGroup="never-seen"))


def broadcast(side: Side) -> None:
    side.prepare(bodies=3)
    side.note("heartbeat", side.ask(codes.HEARTBEAT, heartbeat_body(side, messageModel="BROADCASTING")), decisive=True)
    note_members(side, "members")
    side.note_pull("pull", side.pull(sysFlag=0, subscription=None))


def lock_body(side: Side, client: str, *queues: int) -> dict[str, object]:
    wanted = [{"topic": side.topic, "brokerName": side.server.broker, "queueId": queue} for queue in queues]
    return {"consumerGroup": side.group, "clientId": client, "onlyThisBroker": False, "mqSet": wanted}


def locked(body: Any) -> list[Any]:
    return sorted(body["lockOKMQSet"], key=lambda queue: queue["queueId"])


def lock_in_form(side: Side, rewrite: Rewrite) -> None:
    side.prepare(queues=2)
    side.note_json("lock", side.ask(codes.LOCK, rewrite(json.dumps(lock_body(side, "one", 0, 1))).encode()), locked)


def generated_locks(side: Side) -> None:
    side.prepare(queues=4)
    for number in range(20):
        body = lock_body(side, side.random.choice(("one", "two")), *side.random.sample(range(4), side.random.randint(0, 3)))
        if side.random.random() < 0.6:
            side.note_json(f"lock {number}", side.ask(codes.LOCK, body), locked)
        else:
            side.note(f"unlock {number}", side.ask(codes.UNLOCK, body))


def filter_checks(side: Side) -> None:
    side.prepare()
    for kind, expression in (("SQL92", "n > 1"), ("SQL92", "n >"), ("SQL92", ""), ("TAG", "||"), ("REGEX", "a")):
        subscription = {"topic": side.topic, "subString": expression, "expressionType": kind, "subVersion": "7"}
        body = {"clientId": "one", "group": side.group, "subscriptionData": subscription}
        side.note(f"{kind} {expression!r}", side.ask(codes.CHECK_FILTER, body))


CASES: dict[str, Case] = {
    **{f"heartbeat: {name}": partial(heartbeat, rewrite=rewrite) for name, rewrite in HEARTBEAT_FORMS.items()},
    **{f"generated heartbeat {number}": generated_heartbeat for number in range(5)},
    **{f"lock: {name}": partial(lock_in_form, rewrite=rewrite) for name, rewrite in FORMS.items()},
    "generated locks": generated_locks,
    "clients: members": members,
    "clients: broadcast": broadcast,
    "clients: filter checks": filter_checks,
}
