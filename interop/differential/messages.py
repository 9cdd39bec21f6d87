"""Messages as a producer writes them and as a consumer reads them."""

import hashlib
import re
import struct
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from io import BytesIO
from typing import Any

from codes import BORN_IPV6, STORE_IPV6
from wire import prefixed, with_length

LONG_TOPIC_MAGIC = 0xDAA320AB
BODY_SHOWN_BYTES = 60
# A broker chooses the values of these properties. Only their presence is compared.
CHOSEN = {"ORIGIN_MESSAGE_ID", "TIMER_ENQUEUE_MS", "TIMER_DEQUEUE_MS", "TIMER_OUT_MS", "POP_CK", "1ST_POP_TIME", "DUP_INFO"}
GENERATED_ID = re.compile(r"[0-9A-F]{32,}")


@dataclass(frozen=True)
class Stored:
    """A message in the answer to a pull. `number` is its `commitLogOffset`."""

    topic: str
    queue: int
    offset: int
    number: int
    flag: int
    sys_flag: int
    born_ms: int
    stored_ms: int
    retries: int
    has_right_crc: bool
    body: bytes
    properties: dict[str, str]

    def facts(self) -> dict[str, Any]:
        """All that two brokers can agree on. The ids of the test itself never look like those that a broker generates."""
        properties = {name: "<chosen>" if name in CHOSEN or name == "UNIQ_KEY" and GENERATED_ID.fullmatch(value) else value
                      for name, value in self.properties.items()}
        body = repr(self.body) if len(self.body) <= BODY_SHOWN_BYTES else f"{len(self.body)} bytes, {hashlib.sha1(self.body).hexdigest()}"
        return {"topic": self.topic, "queue": self.queue, "offset": self.offset, "flag": self.flag, "sysFlag": self.sys_flag,
                "born": self.born_ms, "retries": self.retries, "crc": self.has_right_crc, "body": body, "properties": properties,
                "number fits a double": 0 <= self.number < 2**53}


def encode_properties(properties: Mapping[str, object]) -> str:
    return "".join(f"{name}\1{value}\2" for name, value in properties.items())


def encode_batch(entries: Iterable[tuple[int, bytes, Mapping[str, object]]]) -> bytes:
    """The body of a batch, from the flag, the body and the properties of each message."""
    parts = (struct.pack(">8xi", flag) + with_length(body, 4) + with_length(encode_properties(properties).encode(), 2)
             for flag, body, properties in entries)
    return b"".join((4 + len(part)).to_bytes(4) + part for part in parts)


def decode(data: bytes) -> Iterator[Stored]:
    source = BytesIO(data)
    while size := source.read(4):
        yield _decode_one(BytesIO(source.read(int.from_bytes(size) - 4)))


def _decode_one(source: BytesIO) -> Stored:
    magic, crc, queue, flag, offset, number, sys_flag, born_ms = struct.unpack(">IIiiqqiq", source.read(44))
    source.read(20 if sys_flag & BORN_IPV6 else 8)
    stored_ms = int.from_bytes(source.read(8))
    source.read(20 if sys_flag & STORE_IPV6 else 8)
    (retries,) = struct.unpack(">i8x", source.read(12))
    body, topic = prefixed(source, 4), prefixed(source, 2 if magic == LONG_TOPIC_MAGIC else 1).decode()
    # As in the Java client, an entry needs a name and a value, and the last entry of a name wins.
    entries = (entry.partition("\1") for entry in prefixed(source, 2).decode(errors="replace").split("\2"))
    properties = {name: value for name, _, value in entries if name and value}
    has_right_crc = crc == zlib.crc32(body) & 0x7FFFFFFF
    return Stored(topic, queue, offset, number, flag, sys_flag, born_ms, stored_ms, retries, has_right_crc, body, properties)
