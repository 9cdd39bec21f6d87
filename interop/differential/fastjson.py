"""Reads the JSON that RocketMQ writes, in which numbers and objects can be keys."""

import json
from typing import Any

DECODER = json.JSONDecoder(strict=False)


def loads(body: bytes) -> Any:
    """A key that is an object becomes its values, in the order of their names: `broker 0 topic` for a queue."""
    return _value(body.decode(), 0)[0]


def _value(text: str, at: int) -> tuple[Any, int]:
    at = _skip(text, at, "")
    if text[at] not in "{[":
        return DECODER.raw_decode(text, at)
    is_list, items = text[at] == "[", []
    at += 1
    while text[at := _skip(text, at, ",:")] not in "}]":
        item, at = _value(text, at)
        items.append(item)
    return items if is_list else dict(zip(map(_key, items[::2]), items[1::2], strict=True)), at + 1


def _key(key: Any) -> str:
    return " ".join(str(key[name]) for name in sorted(key)) if isinstance(key, dict) else str(key)


def _skip(text: str, at: int, separators: str) -> int:
    while text[at].isspace() or text[at] in separators:
        at += 1
    return at
