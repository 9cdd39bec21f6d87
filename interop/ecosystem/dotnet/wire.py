"""Writes requests and reads answers as the .NET client NewLife.RocketMQ 3.1 does."""

import base64
import dataclasses
import hmac
import itertools
import json
import os
import socket
import struct
from collections.abc import Mapping
from enum import IntEnum
from typing import Any

VERSION = 407
IS_ANSWER, IS_ONE_WAY = 1, 2
TIMEOUT_SECONDS = 90
# The client escapes only these. So the bytes 1 and 2 between properties stand raw in its headers, which strict JSON forbids.
ESCAPES = str.maketrans({"\t": "\\t", "\r": "\\r", "\n": "\\n", '"': '\\"', "\\": "\\\\"})
# From the size of a stored message to the length of its body, with IPv4 hosts.
MESSAGE_HEAD = struct.Struct(">i8xi4xqq4x32xi8xi")


class Request(IntEnum):
    """The client sends the name of a request as its remark."""

    PULL_MESSAGE = 11
    QUERY_CONSUMER_OFFSET = 14
    UPDATE_CONSUMER_OFFSET = 15
    UPDATE_AND_CREATE_TOPIC = 17
    GET_MIN_OFFSET = 31
    HEART_BEAT = 34
    CONSUMER_SEND_MSG_BACK = 36
    END_TRANSACTION = 37
    GET_CONSUMER_LIST_BY_GROUP = 38
    CHECK_TRANSACTION_STATE = 39
    LOCK_BATCH_MQ = 41
    UNLOCK_BATCH_MQ = 42
    GET_ROUTEINTO_BY_TOPIC = 105
    GET_CONSUME_STATS = 208
    SEND_MESSAGE_V2 = 310
    SEND_BATCH_MESSAGE = 320


@dataclasses.dataclass(frozen=True)
class Frame:
    code: int
    remark: str
    fields: dict[str, str]
    body: bytes


@dataclasses.dataclass(frozen=True)
class Message:
    queue_offset: int
    commit_log_offset: int
    retries: int
    body: str
    properties: dict[str, str]


def to_json(value: object) -> str:
    """Members with the default value of their type are left out: 0, false and the empty string."""
    if isinstance(value, dict):
        return "{" + ",".join(f'"{name}":{to_json(member)}' for name, member in value.items() if member not in (None, 0, "")) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(to_json, value)) + "]"
    return f'"{value.translate(ESCAPES)}"' if isinstance(value, str) else json.dumps(value)


def messages(body: bytes) -> list[Message]:
    found = []
    while body:
        size, _, queue_offset, commit_log_offset, retries, length = MESSAGE_HEAD.unpack_from(body)
        topic_at = MESSAGE_HEAD.size + length
        text = body[topic_at + 1 + body[topic_at] + 2 : size].decode()
        properties = dict(entry.split("\x01", 1) for entry in text.split("\x02") if entry)
        found.append(Message(queue_offset, commit_log_offset, retries, body[MESSAGE_HEAD.size : topic_at].decode(), properties))
        body = body[size:]
    return found


class Connection:
    """A connection to a name server or a broker. Requests are signed if the environment has credentials."""

    def __init__(self, address: str, is_admin: bool = False) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
        self.stream = self.socket.makefile("rb")
        self.numbers = itertools.count(1)
        # Requests of the broker that came while an answer was awaited.
        self.requests: list[Frame] = []
        names = ("INTEROP_ADMIN_KEY", "INTEROP_ADMIN_SECRET") if is_admin else ("INTEROP_ACCESS_KEY", "INTEROP_SECRET_KEY")
        self.access_key, self.secret = (os.environ.get(name, "") for name in names)

    def send(self, request: Request, fields: Mapping[str, object], body: bytes = b"", flag: int = 0) -> None:
        texts = {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in fields.items()}
        if self.access_key:
            texts.update(AccessKey=self.access_key, OnsChannel="LOCAL")
            signed = "".join(value for _, value in sorted(texts.items())).encode() + body
            texts["Signature"] = base64.b64encode(hmac.digest(self.secret.encode(), signed, "sha1")).decode()
        header = to_json({"code": request.value, "extFields": texts or None, "flag": flag, "language": "DOTNET",
                          "opaque": next(self.numbers), "serializeTypeCurrentRPC": "JSON", "version": VERSION,
                          "remark": request.name}).encode()
        self.socket.sendall(struct.pack(">II", 4 + len(header) + len(body), len(header)) + header + body)

    def read(self) -> Frame | None:
        """Reads a frame, and returns it if it is an answer."""
        prefix = self.stream.read(8)
        if not prefix:
            raise ConnectionError("the broker closed the connection")
        length, header_length = struct.unpack(">II", prefix)
        rest = self.stream.read(length - 4)
        header: dict[str, Any] = json.loads(rest[:header_length])
        frame = Frame(header["code"], header.get("remark", ""), header.get("extFields") or {}, rest[header_length:])
        if header.get("flag", 0) & IS_ANSWER:
            return frame
        self.requests.append(frame)
        return None

    def ask(self, request: Request, fields: Mapping[str, object], body: bytes = b"", accepted: tuple[int, ...] | None = (0,)) -> Frame:
        """Sends a request, and returns its answer, which must have an accepted code. `None` accepts all codes."""
        self.send(request, fields, body)
        while (answer := self.read()) is None:
            pass
        if accepted is not None and answer.code not in accepted:
            raise RuntimeError(f"{request.name}: code {answer.code}: {answer.remark}")
        return answer
