"""Just enough of Protocol Buffers and HTTP/2 for one small gRPC call at a time, so that the oracle needs no package."""

import select
import socket
import struct
from collections.abc import Mapping
from io import BytesIO
from typing import Any

from outcomes import Unknown

DATA, HEADERS, RESET, SETTINGS, PING, GO_AWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE, CANCEL = 4, 8
# More than a program ever receives, so no window is renewed.
WINDOW_BYTES = 1 << 30
VARINT, LENGTH_PREFIXED = 0, 2
# Values by field number.
Fields = Mapping[int, Any]


def encode(fields: Fields) -> bytes:
    """A value is a number, a text, a nested message, a list of these, or None for an unset field."""
    data = b""
    for number, values in fields.items():
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                data += _varint(number << 3 | VARINT) + _varint(value)
            elif value is not None:
                content = value.encode() if isinstance(value, str) else encode(value)
                data += _varint(number << 3 | LENGTH_PREFIXED) + _varint(len(content)) + content
    return data


def decode(data: bytes) -> Fields:
    """Texts and nested messages stay bytes. A repeated field has its last value."""
    fields: dict[int, Any] = {}
    source = BytesIO(data)
    while source.tell() < len(data):
        number, form = divmod(_read_varint(source), 8)
        if form not in (VARINT, LENGTH_PREFIXED):
            raise ValueError(f"field {number} has the unsupported wire type {form}")
        value = _read_varint(source)
        fields[number] = value if form == VARINT else source.read(value)
    return fields


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _varint(value >> 7)


def _read_varint(source: BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | _read_varint(source) << 7


class Channel:
    """It does not decode the headers of answers: RocketMQ has the status in its messages."""

    def __init__(self, port: int, metadata: Mapping[str, str], timeout: float) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._headers = {":method": "POST", ":scheme": "http", ":authority": f"127.0.0.1:{port}",
                         "content-type": "application/grpc", "te": "trailers", **metadata}
        self._stream = -1
        self._socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self._write(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, WINDOW_BYTES))
        self._write(WINDOW_UPDATE, 0, 0, WINDOW_BYTES.to_bytes(4))

    def close(self) -> None:
        self._socket.close()

    def call(self, path: str, request: Fields, cancel_after: float | None = None) -> list[Fields]:
        """Returns no answers if the call was cancelled, after a silence of `cancel_after` seconds."""
        self._stream += 2
        # Literal headers. Each length must be below 127, to fit into one byte.
        headers = {":path": path, **self._headers}
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items())
        self._write(HEADERS, END_HEADERS, self._stream, block.encode("ascii"))
        body = encode(request)
        self._write(DATA, END_STREAM, self._stream, struct.pack(">BI", 0, len(body)) + body)
        source, answers = BytesIO(self._read_stream(cancel_after)), []
        while prefix := source.read(5):
            answers.append(decode(source.read(int.from_bytes(prefix[1:]))))
        return answers

    def _write(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self._socket.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def _read(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            if not (more := self._socket.recv(count - len(data))):
                raise Unknown("the node closed a gRPC connection")
            data += more
        return data

    def _read_stream(self, cancel_after: float | None) -> bytes:
        data, has_begun = b"", False
        while True:
            if cancel_after and has_begun and not data and not select.select([self._socket], [], [], cancel_after)[0]:
                # The answer to the ping shows that the node knows of the cancellation.
                self._write(RESET, 0, self._stream, CANCEL.to_bytes(4))
                self._write(PING, 0, 0, bytes(8))
                cancel_after = None
            head = self._read(9)
            kind, flags, stream = struct.unpack(">BBI", head[3:])
            payload = self._read(int.from_bytes(head[:3]))
            if kind in (SETTINGS, PING) and not flags & ACK:
                self._write(kind, ACK, 0, payload if kind == PING else b"")
            elif kind == PING:
                return data
            elif kind == GO_AWAY or (kind, stream) == (RESET, self._stream):
                break
            elif kind in (DATA, HEADERS) and stream == self._stream:
                data += payload if kind == DATA else b""
                has_begun = True
                if flags & END_STREAM:
                    if not data:
                        break
                    return data
        raise Unknown("the node ended a gRPC call without an answer")
