"""Compares the steps that a case recorded on both sides, and describes the differences."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from side import Step

VALUE_CHARS_MAX = 200
REMARK_CHARS_MAX = 200
OTHERS_SHOWN = 8
KINDS = ("Lost or changed messages", "OK from LedgerMQ, but not from RocketMQ", "OK from RocketMQ, but not from LedgerMQ",
         "Other values in answers", "Other result codes")


class Difference(NamedTuple):
    """`field` is a path such as `messages.properties.KEYS`, without the positions in lists. None is an absent value."""

    case: str
    step: str
    field: str
    rocketmq: Any
    ledgermq: Any
    request: str = ""
    remarks: tuple[str, str] = ("", "")

    @property
    def kind(self) -> int:
        """The position in `KINDS`: the worst come first."""
        if self.field != "code":
            return 0 if self.field.startswith("messages") else 3
        return 1 if self.ledgermq == 0 else 2 if self.rocketmq == 0 else 4


def compare(case: str, rocketmq: Mapping[str, Step], ledgermq: Mapping[str, Step]) -> Iterator[Difference]:
    for name in {**rocketmq, **ledgermq}:
        there, here = rocketmq.get(name), ledgermq.get(name)
        if there is None or here is None:
            yield Difference(case, name, "step", there and "ran", here and "ran")
            continue
        same_code = there.facts["code"] == here.facts["code"]
        found = _compare("", there.facts, here.facts) if same_code else [("code", there.facts["code"], here.facts["code"])]
        for field, expected, actual in found:
            yield Difference(case, name, field, expected, actual, here.request, (there.remark, here.remark))
        if there.decisive and not same_code:
            return


def _compare(path: str, there: Any, here: Any) -> Iterator[tuple[str, Any, Any]]:
    if isinstance(there, dict) and isinstance(here, dict):
        for key in {**there, **here}:
            yield from _compare(f"{path}.{key}" if path else key, there.get(key), here.get(key))
    elif isinstance(there, list) and isinstance(here, list) and len(there) == len(here):
        for pair in zip(there, here, strict=True):
            yield from _compare(path, *pair)
    elif path == "messages" and there != here:
        yield path, [message["body"] for message in there or ()], [message["body"] for message in here or ()]
    elif there != here:
        yield path, there, here


def describe(differences: Iterable[Difference]) -> Iterator[str]:
    """Lines of Markdown, worst first. A field that differs in the same way in many steps has one example."""
    alike: dict[tuple[object, ...], list[Difference]] = {}
    for found in differences:
        is_own = found.field in ("code", "messages", "step")
        key = (found.case, found.step) if is_own else (found.rocketmq is None, found.ledgermq is None)
        alike.setdefault((found.kind, found.field, *key), []).append(found)
    for kind, heading in enumerate(KINDS):
        groups = [group for group in alike.values() if group[0].kind == kind]
        if groups:
            yield f"\n## {heading}\n"
        for first, *others in groups:
            yield f"- **{first.case} / {first.step}**: `{first.field}`"
            yield f"  - request: `{first.request}`"
            for server, value, remark in zip(("RocketMQ", "LedgerMQ"), (first.rocketmq, first.ledgermq), first.remarks, strict=True):
                yield f"  - {server}: {_shown(value)} {' '.join(remark.split())[:REMARK_CHARS_MAX]}".rstrip()
            by_step = {(other.case, other.step): other for other in others if other[:2] != first[:2]}
            for other in list(by_step.values())[:OTHERS_SHOWN]:
                yield f"  - also {other.case} / {other.step}: {_shown(other.rocketmq)} and {_shown(other.ledgermq)}"
            if len(by_step) > OTHERS_SHOWN:
                yield f"  - and {len(by_step) - OTHERS_SHOWN} more steps"


def _shown(value: object) -> str:
    text = repr(value)
    return "absent" if value is None else f"`{text[:VALUE_CHARS_MAX]}{'...' if len(text) > VALUE_CHARS_MAX else ''}`"
