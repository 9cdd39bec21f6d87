"""The requests of a producer and a consumer of NewLife.RocketMQ 3.1 for one topic, with the fields that this client sends."""

import json
import os
import struct
import time
from collections.abc import Mapping
from typing import Any, NamedTuple

import wire
from wire import Connection, Frame, Message, Request, to_json

NOTHING_NEW, NOTHING_MATCHED = 19, 20
READABLE, WRITABLE = 4, 2
# A pull may wait, and carries its subscription.
PULL_FLAGS = 6
SETTLE_SECONDS = 0.2
# .NET counts time in ticks of 100 ns since the year 1.
TICKS_AT_EPOCH = 621_355_968_000_000_000


class Queue(NamedTuple):
    topic: str
    broker: str
    id: int


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def joined(properties: Mapping[str, str]) -> str:
    return "".join(f"{name}\x01{value}\x02" for name, value in properties.items())


def route(topic: str) -> Any:
    name_server = Connection(os.environ["NAMESRV_ADDR"].split(";")[0])
    return json.loads(name_server.ask(Request.GET_ROUTEINTO_BY_TOPIC, {"topic": topic}).body)


def addresses(topic: str) -> dict[str, str]:
    return {broker["brokerName"]: broker["brokerAddrs"]["0"] for broker in route(topic)["brokerDatas"]}


def queues(topic: str, permission: int = READABLE) -> list[Queue]:
    allowed = [data for data in route(topic)["queueDatas"] if data["perm"] & permission]
    return [Queue(topic, data["brokerName"], number) for data in allowed for number in range(data["readQueueNums"])]


class Session:
    """A client with a connection to each broker of a topic. Its producer group and consumer group have the name of the topic."""

    def __init__(self, topic: str, instance: str = "1") -> None:
        self.topic, self.group, self.client_id = topic, topic, f"127.0.0.1@{topic}-{instance}"
        self.brokers = {name: Connection(address) for name, address in addresses(topic).items()}
        self.queues = queues(topic)
        # LedgerMQ offers a queue under one broker name for reading, and under others for writing.
        self.writer = queues(topic, WRITABLE)[-1].broker
        self.started_ms = now_ms()

    def first_broker(self) -> Connection:
        """Gets retries and the answers to checks, whichever broker has the message."""
        return next(iter(self.brokers.values()))

    def heartbeat(self, is_consumer: bool) -> None:
        subscription = {"Topic": self.topic, "ExpressionType": "TAG", "SubString": "*", "SubVersion": TICKS_AT_EPOCH + now_ms() * 10_000}
        consumer = {"ConsumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "ConsumeType": "CONSUME_PASSIVELY", "GroupName": self.group,
                    "MessageModel": "CLUSTERING", "SubscriptionDataSet": [subscription]}
        producers = ["CLIENT_INNER_PRODUCER"] if is_consumer else [self.group, "CLIENT_INNER_PRODUCER"]
        body = {"ClientID": self.client_id, "ConsumerDataSet": [consumer] if is_consumer else [],
                "ProducerDataSet": [{"GroupName": name} for name in producers]}
        for broker in self.brokers.values():
            broker.ask(Request.HEART_BEAT, {}, to_json(body).encode())

    def join(self) -> None:
        """Starts to consume. A client that is not in the list of members takes no queue."""
        self.heartbeat(is_consumer=True)
        for broker in self.brokers.values():
            members = json.loads(broker.ask(Request.GET_CONSUMER_LIST_BY_GROUP, {"consumerGroup": self.group}).body)["consumerIdList"]
            if self.client_id not in members:
                raise RuntimeError(f"the members {members} do not include {self.client_id}")

    def send_fields(self, queue: Queue, properties: Mapping[str, str], **changed: object) -> dict[str, object]:
        return {"a": self.group, "b": self.topic, "c": "TBW102", "d": 4, "e": queue.id, "f": 0, "g": now_ms(), "h": 0,
                "i": joined(properties), "j": 0, "k": False, "l": 0, "m": False, "n": self.writer, **changed}

    def publish(self, queue: Queue, body: str, properties: Mapping[str, str], **changed: object) -> Frame:
        return self.brokers[self.writer].ask(Request.SEND_MESSAGE_V2, self.send_fields(queue, properties, **changed), body.encode())

    def publish_one_way(self, queue: Queue, body: str, properties: Mapping[str, str]) -> None:
        self.brokers[self.writer].send(Request.SEND_MESSAGE_V2, self.send_fields(queue, properties, n=""), body.encode(), wire.IS_ONE_WAY)

    def publish_batch(self, queue: Queue, batch: list[tuple[str, dict[str, str]]]) -> None:
        body = b""
        for text, properties in batch:
            content, tail = text.encode(), joined(properties).encode()
            rest = struct.pack(">12xi", len(content)) + content + struct.pack(">h", len(tail)) + tail
            body += struct.pack(">i", 4 + len(rest)) + rest
        self.brokers[self.writer].ask(Request.SEND_BATCH_MESSAGE, self.send_fields(queue, batch[0][1], m=True), body)

    def about(self, request: Request, queue: Queue, **more: object) -> Frame:
        return self.brokers[queue.broker].ask(request, {"consumerGroup": self.group, "topic": queue.topic, "queueId": queue.id, **more})

    def pull(self, queue: Queue, offset: int, wait_ms: int = 15_000) -> list[Message]:
        # RocketMQ lists a message in its queue a moment after the answer to the send.
        time.sleep(SETTLE_SECONDS)
        fields = {"commitOffset": offset, "consumerGroup": self.group, "expressionType": "TAG", "maxMsgNums": 32, "queueId": queue.id,
                  "queueOffset": offset, "subVersion": self.started_ms, "subscription": "*", "suspendTimeoutMillis": wait_ms,
                  "sysFlag": PULL_FLAGS, "topic": queue.topic}
        return wire.messages(self.brokers[queue.broker].ask(Request.PULL_MESSAGE, fields, accepted=(0, NOTHING_NEW, NOTHING_MATCHED)).body)

    def consumer_offset(self, queue: Queue) -> int:
        """The client does not parse this answer. It cuts the text at its braces, so the table must be the only object inside."""
        text = self.brokers[queue.broker].ask(Request.GET_CONSUME_STATS, {"consumerGroup": self.group, "topic": self.topic}).body.decode()
        inside = text[text.index("{", 1) + 1 : text.rindex("}", 0, -1)]
        parts = [json.loads(part.lstrip(",:") + "}") for part in inside.split("}") if part.strip()]
        table = {(key["brokerName"], key["queueId"]): value["consumerOffset"] for key, value in zip(parts[::2], parts[1::2], strict=True)}
        return int(table[queue.broker, queue.id])

    def lock(self, request: Request, queue: Queue) -> Frame:
        body = {"consumerGroup": self.group, "clientId": self.client_id,
                "mqSet": [{"topic": queue.topic, "brokerName": queue.broker, "queueId": queue.id}]}
        return self.brokers[queue.broker].ask(request, {}, to_json(body).encode())
