"""Cases for sends: single messages and batches, and what a pull returns of them."""

import zlib
from collections.abc import Mapping
from functools import partial
from typing import Any

import codes
import generate
from messages import encode_batch
from side import Case, Side

MIB = 1 << 20
GENERATED_CASES = 40

PROPERTIES: dict[str, Mapping[str, object] | str] = {
    "no properties": "",
    "no id": "TAGS\1a\2",
    "an id with blanks": {"UNIQ_KEY": "my id 7"},
    "an id of 300 bytes": {"UNIQ_KEY": "i" * 300},
    "no last separator": "UNIQ_KEY\1id\2last\1value",
    "a property twice": "UNIQ_KEY\1id\2twice\1first\2twice\1second\2TAGS\1a\2TAGS\1b\2",
    "entries without a name or a value": "UNIQ_KEY\1id\2\2alone\2\1nameless\2empty\1\2kept\1yes\2",
    "a separator in a value": {"pair": "left\1right"},
    "empty tag and keys": {"TAGS": "", "KEYS": "", "__SHARDINGKEY": ""},
    "a tag with a bar": {"TAGS": "order|paid"},
    "a tag with two bars": {"TAGS": "a||b"},
    "a tag of one blank": {"TAGS": " "},
    "a tag between blanks": {"TAGS": " a "},
    "a tag with a line break": {"TAGS": "a\nb"},
    "a tag of 1000 bytes": {"TAGS": "t" * 1000},
    "keys with more blanks": {"KEYS": " one  two "},
    "keys of one blank": {"KEYS": " "},
    "a key twice": {"KEYS": "b a b"},
    "keys with control characters": {"KEYS": "a\tb c\nd"},
    "500 keys": {"KEYS": " ".join(f"k{number}" for number in range(500))},
    "a key of 5000 bytes": {"KEYS": "k" * 5000},
    "control characters in properties": {"trace": "Error\r\n\tat Main", "zero": "a\0b", "na\nme": "\x7f", "blank": " ", " ": "x"},
    "1000 properties": {f"p{number}": number for number in range(1000)},
    "a property of 32000 bytes": {"large": "v" * 32_000},
    "a property of 33000 bytes": {"large": "v" * 33_000},
    "a name of 2000 bytes": {"n" * 2000: "v"},
    "a sharding key": {"__SHARDINGKEY": "customer-7"},
    "a sharding key of 300 bytes": {"__SHARDINGKEY": "s" * 300},
    "a sharding key with a line break": {"__SHARDINGKEY": "a\nb"},
    "a sharding key of one blank": {"__SHARDINGKEY": " "},
    "WAIT is true": {"WAIT": "true"},
    "WAIT is false": {"WAIT": "false"},
    "names that the broker sets": {"CLUSTER": "other", "MSG_REGION": "north", "TRACE_ON": "false"},
    "names of a consumed message": {"MIN_OFFSET": 0, "MAX_OFFSET": 9, "CONSUME_START_TIME": 5, "RETRY_TOPIC": "first", "REAL_TOPIC": "x",
                                    "REAL_QID": 3, "ORIGIN_MESSAGE_ID": "origin", "RECONSUME_TIME": 2, "MAX_RECONSUME_TIMES": 5},
    "a receipt of a pop": {"POP_CK": "0 1 2 3 0 b 0 0"},
    "names of a request": {"CORRELATION_ID": "c", "REPLY_TO_CLIENT": "someone", "TTL": 3000},
    "names of newer clients": {"TRACE_CONTEXT": "00-ab", "__BORNHOST": "laptop", "BORN_TIMESTAMP": 5, "INSTANCE_ID": "i", "PGROUP": "p"},
    "TRAN_MSG is false": {"TRAN_MSG": "false"},
    "delay level 0": {"DELAY": 0},
    "a negative delay level": {"DELAY": -1},
    "a delay level that is no number": {"DELAY": "soon"},
    "a timer in the past": {"TIMER_DELIVER_MS": 1000},
    "a timer that is no number": {"TIMER_DELAY_SEC": "soon"},
    "a timer in 4 days": {"TIMER_DELAY_SEC": 4 * 86_400},
}

HEADERS: dict[str, dict[str, Any]] = {
    "full names": {"code": codes.SEND},
    "a compact header": {"form": "compact"},
    "numbers without quotes": {"form": "bare", "code": codes.SEND},
    "code 320 without the batch field": {"code": codes.SEND_BATCH},
    "only the required fields": {"reconsumeTimes": None, "unitMode": None, "batch": None},
    "booleans as 0": {"unitMode": 0, "batch": 0},
    "a negative flag": {"flag": -2**31},
    "the flag for several tags": {"sysFlag": codes.SEVERAL_TAGS},
    "the flag of a commit": {"sysFlag": codes.COMMIT},
    "born at time 0": {"bornTimestamp": 0},
    "born before 1970": {"bornTimestamp": -1},
    "born in the year 2200": {"bornTimestamp": 7_258_118_400_000},
    "earlier retries": {"reconsumeTimes": 3},
    "an empty body": {"body": b""},
    "a body of 4 MiB": {"body": bytes(4 * MIB)},
    "a body over 4 MiB": {"body": bytes(4 * MIB + 1)},
    "a compressed body": {"body": zlib.compress(b"text" * 2000), "sysFlag": codes.COMPRESSED},
    "a compressed body with its type": {"body": zlib.compress(b"text" * 2000), "sysFlag": codes.COMPRESSED | codes.ZLIB},
    "a compressed body that is broken": {"body": b"no zlib", "sysFlag": codes.COMPRESSED},
    "a compressed body of 8 MiB": {"body": zlib.compress(bytes(8 * MIB)), "sysFlag": codes.COMPRESSED},
    "a negative queue": {"queueId": -1},
    "a queue behind the last": {"queueId": 1},
    "a queue that is no number": {"queueId": "first"},
    "no queue": {"queueId": None},
    "no producer group": {"producerGroup": None},
    "an odd producer group": {"producerGroup": "my group.1"},
}

TOPICS = {
    "an empty name": "", "a blank": "a b", "a dot": "a.b", "Chinese": "订单", "a bar and a percent sign": "ns%a|b", "127 bytes": "t" * 127,
    "128 bytes": "t" * 128, "the topic of delay levels": "SCHEDULE_TOPIC_XXXX", "the topic of half messages": "RMQ_SYS_TRANS_HALF_TOPIC",
    "the default topic": "TBW102", "the topic of traces": "RMQ_SYS_TRACE_TOPIC", "the prefix of system topics": "rmq_sys_mine",
    "dead letters of no group": "%DLQ%nobody", "retries of no group": "%RETRY%nobody",
}

THREE = encode_batch((number, b"body %d" % number, {"UNIQ_KEY": f"id{number}", "TAGS": "abc"[number]}) for number in range(3))
BATCH: dict[str, Any] = {"properties": "", "body": THREE, "code": codes.SEND_BATCH, "batch": True}
BATCHES: dict[str, dict[str, Any]] = {
    "code 320": {},
    "code 310": {"code": codes.SEND_SHORT},
    "code 10": {"code": codes.SEND},
    "the batch field as 1": {"code": codes.SEND, "batch": 1},
    "the batch field as True": {"code": codes.SEND_SHORT, "batch": "True"},
    "an id of its own": {"properties": {"UNIQ_KEY": "batch"}},
    "properties of its own": {"properties": "shared\1yes\2TAGS\1z\2"},
    "messages without ids": {"body": encode_batch([(0, b"same", {})] * 3)},
    "one id three times": {"body": encode_batch((0, b"body %d" % number, {"UNIQ_KEY": "same"}) for number in range(3))},
    "an empty body in it": {"body": encode_batch([(0, b"", {"UNIQ_KEY": "a"}), (0, b"full", {"UNIQ_KEY": "b"})])},
    "sharding keys": {"body": encode_batch((0, b"body", {"UNIQ_KEY": key, "__SHARDINGKEY": key}) for key in "ab")},
    "a delay level": {"properties": "DELAY\0011\2"},
    "a delay level in a message": {"body": encode_batch([(0, b"body", {"UNIQ_KEY": "a", "DELAY": 18})])},
    "5000 messages": {"body": encode_batch((0, b"%d" % number, {"UNIQ_KEY": f"id{number}"}) for number in range(5000))},
    "a truncated body": {"body": THREE[:-5]},
    "no messages": {"body": b""},
}


def one_send(side: Side, **request: Any) -> None:
    """A refused send must leave nothing in the queue."""
    side.prepare()
    side.note_send("send", side.send(**request))
    side.note_messages("pull", side.read_all())


def to_topic(side: Side, topic: str) -> None:
    if side.note_send("send", side.send(topic=topic, defaultTopicQueueNums=1)).code == codes.SUCCESS:
        side.note_messages("pull", side.read(1, topic=topic))


def same_request_twice(side: Side) -> None:
    side.prepare()
    for step in ("send", "send again"):
        side.note_send(step, side.send({"UNIQ_KEY": "same"}))
    side.note_messages("pull", side.read_all())


def same_id_twice(side: Side) -> None:
    """A program can send one message object twice, with or without changes."""
    side.prepare()
    side.note_send("send", side.send({"UNIQ_KEY": "same"}))
    side.note_send("another body", side.send({"UNIQ_KEY": "same"}, b"other"))
    side.note_send("another tag", side.send({"UNIQ_KEY": "same", "TAGS": "a"}))
    side.note_messages("pull", side.read_all())


def sharding_keys_and_queues(side: Side) -> None:
    side.prepare(queues=4)
    for queue in range(4):
        side.note_send(f"send to {queue}", side.send({"__SHARDINGKEY": "one"}, queueId=queue))
    side.note_messages("pull", (message for queue in range(4) for message in side.read_all(queueId=queue)))


def generated(side: Side) -> None:
    random = side.random
    side.prepare(queues=2)
    for number in range(5):
        header: dict[str, Any] = {"queueId": random.randrange(2), "form": random.choice(("json", "compact"))}
        if random.random() < 0.25:
            entries = [(generate.flag(random), generate.body(random), {"UNIQ_KEY": side.new_id(), **generate.properties(random)})
                       for _ in range(random.randint(1, 5))]
            answer = side.send("", encode_batch(entries), random.choice((codes.SEND_BATCH, codes.SEND_SHORT)), batch=True, **header)
        else:
            code = random.choice((codes.SEND, codes.SEND_SHORT))
            answer = side.send(generate.properties(random), generate.body(random), code, flag=generate.flag(random), **header)
        side.note_send(f"send {number}", answer)
    for queue in range(2):
        side.note_messages(f"pull {queue}", side.read_all(queueId=queue))


CASES: dict[str, Case] = {
    **{f"send: {name}": partial(one_send, properties=properties) for name, properties in PROPERTIES.items()},
    **{f"send: {name}": partial(one_send, **header) for name, header in HEADERS.items()},
    **{f"send to a topic: {name}": partial(to_topic, topic=topic) for name, topic in TOPICS.items()},
    **{f"batch: {name}": partial(one_send, **BATCH | request) for name, request in BATCHES.items()},
    "send: the same request twice": same_request_twice,
    "send: the same id twice": same_id_twice,
    "send: one sharding key to four queues": sharding_keys_and_queues,
    **{f"generated sends {number}": generated for number in range(GENERATED_CASES)},
}
