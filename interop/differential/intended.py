"""Ties each row of the table in docs/moving.md to the differences that it allows."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from differences import Difference

HEADING = "\n## Different answers\n"
ROW = re.compile(r"^\| `([a-z0-9-]+)` \|", re.MULTILINE)
ANY = object()


class Allowed(NamedTuple):
    """Regular expressions for the whole of `case / step` and of the field, and the values that both sides must have."""

    steps: str
    field: str
    rocketmq: Any = ANY
    ledgermq: Any = ANY

    def covers(self, found: Difference) -> bool:
        has_values = self.rocketmq in (ANY, found.rocketmq) and self.ledgermq in (ANY, found.ledgermq)
        return has_values and bool(re.fullmatch(self.steps, f"{found.case} / {found.step}") and re.fullmatch(self.field, found.field))


Rules = Mapping[str, Sequence[Allowed]]

PROPERTY = r"messages\.properties\."
ALLOWED: Rules = {
    "added-properties": [Allowed(".*", PROPERTY + "DUP_INFO", rocketmq=None),
                         Allowed("(pop|light queues): .*", PROPERTY + "POP_CK", rocketmq=None),
                         Allowed("retry: .*", PROPERTY + "DLQ_ORIGIN_(TOPIC|MESSAGE_ID)", rocketmq=None)],
    "internal-properties": [Allowed("(delay|retry|transaction): .*", ledgermq=None,
                                    field=PROPERTY + "(REAL_TOPIC|REAL_QID|TIMER_(OUT|ENQUEUE|DEQUEUE)_MS|__transactionId__)")],
    "batch-ids": [Allowed("batch: an id of its own / pull", PROPERTY + "UNIQ_KEY", rocketmq="batch"),
                  Allowed("batch: messages without ids / pull", PROPERTY + "UNIQ_KEY", rocketmq=None),
                  Allowed("(batch: .*|generated sends .*) / send.*", "transactionId")],
    "sharding-key": [Allowed("send: one sharding key to four queues / .*", r"queueId|queueOffset|messages\.(queue|offset)")],
    "long-timers": [Allowed("send: a timer in 4 days / send", "code", 13, 0)],
    "recall": [Allowed("delay: .*", "recallHandle", False, True)],
    "empty-body": [Allowed("send: an empty body / send", "code", 1, 0)],
    "topic-types": [Allowed("topic: the type (FIFO|DELAY|TRANSACTION) / send|topic change: another type / send.*", "code", 0, 13),
                    Allowed("(topic|lists).*", r"body\.attributes\.message\.type", rocketmq=None)],
    "read-only": [Allowed("topic( change)?: read only / send", "code", 0, 16)],
    "permissions": [Allowed("topic: (write only|no permission|inheritable|an invalid permission) / create", "code", 0, 29)],
    "attributes": [Allowed("topic: (batch queues|a time to keep) / create", "code", 0, 29)],
    "fewer-queues": [Allowed("topic change: fewer queues / change", "code", rocketmq=0)],
    "names": [Allowed("group: deleted / a name with .*|send: an id of 300 bytes / send", "code", rocketmq=0),
              Allowed("send to a topic: the (default topic|prefix of system topics) / send", "code", 0, 13)],
    "missing-queues": [Allowed("offsets: ends of queues / .* no such (queue|topic)", "code", rocketmq=0)],
    "invalid-sql": [Allowed(r"pull: filters / SQL .(n >|n \+ 1 > 2|TAGS LIKE 'a%'|TAGS > 'a').", "code", ledgermq=23)],
    "name-server-keys": [Allowed("topic: the key for order / put another key", "code", 0, 3)],
    "malformed-requests": [Allowed(".*", "code", 1, 13), Allowed(".*", "code", 1, 29)],
}


def rows(page: str) -> list[str]:
    """The names of the rows in the table of differences."""
    return ROW.findall(page.partition(HEADING)[2].partition("\n## ")[0])


def mismatches(names: Sequence[str], rules: Rules = ALLOWED) -> list[str]:
    """Sentences about names that are only in the table, or only in the test."""
    return ([f"the row `{name}` of docs/moving.md has no case" for name in names if name not in rules]
            + [f"docs/moving.md has no row `{name}`" for name in rules if name not in names])


def judge(found: Iterable[Difference], names: Sequence[str], rules: Rules = ALLOWED) -> tuple[list[Difference], list[str]]:
    """Returns the differences that no row allows, and the rows of which a part allows nothing that was found."""
    parts = [(name, allowed) for name in names for allowed in rules.get(name, ())]
    unexpected, used = [], set()
    for difference in found:
        covering = {at for at, (_, allowed) in enumerate(parts) if allowed.covers(difference)}
        used |= covering
        if not covering:
            unexpected.append(difference)
    return unexpected, [f"{name}: {allowed.steps}" for at, (name, allowed) in enumerate(parts) if at not in used]
