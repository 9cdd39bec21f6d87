"""Ties each row of the table in docs/reference/rocketmq4.md to the differences that it allows."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from differences import Difference

PAGE = "docs/reference/rocketmq4.md"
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
GROUP_SETTINGS = "2 retry queues|no retry queue|no notifications|a timeout|another broker when slow"
ALLOWED: Rules = {
    # Messages.
    "added-properties": [Allowed(".*", PROPERTY + "DUP_INFO", rocketmq=None),
                         Allowed("(pop|light queues): .*", PROPERTY + "POP_CK", rocketmq=None),
                         Allowed("send: names of a request / pull", PROPERTY + "REPLY_TO_CLIENT", "someone", "someone#asker=0"),
                         Allowed("retry: .*", PROPERTY + "DLQ_ORIGIN_(TOPIC|MESSAGE_ID)", rocketmq=None)],
    "internal-properties": [Allowed("(delay|retry|transaction): .*", ledgermq=None,
                                    field=PROPERTY + "(REAL_TOPIC|REAL_QID|TIMER_(ENQUEUE|DEQUEUE)_MS|__transactionId__)"),
                            Allowed("retry: .*", PROPERTY + "(DELAY|WAIT)"),
                            Allowed("send: names of a consumed message / pull", PROPERTY + "RECONSUME_TIME", ledgermq=None)],
    "born-time": [Allowed("send: born before 1970 / pull", r"messages\.born", -1, 0)],
    "batch-properties": [Allowed("batch: an id of its own / pull", PROPERTY + "UNIQ_KEY", rocketmq="batch"),
                         Allowed("batch: properties of its own / pull", PROPERTY + "TAGS", rocketmq="z"),
                         Allowed("batch: messages without ids / pull", PROPERTY + "UNIQ_KEY", rocketmq=None),
                         Allowed("(batch: .*|generated sends .*) / send.*", "transactionId")],
    "batch-mark": [Allowed("batch: the batch field as 1 / .*", "ids|messages"),
                   Allowed("send: code 320 without the batch field / send", "code", 0, 13)],
    "sharding-key": [Allowed("send: one sharding key to four queues / .*", r"queueId|queueOffset|messages\.(queue|offset)")],
    "delays": [Allowed("(send: a timer in 4 days|batch: a delay level) / send", "code", 13, 0),
               Allowed("(batch: a delay level in a message|transaction: a delay level) / pull", "messages")],
    "recall": [Allowed("(delay|retry|batch): .*", "recallHandle", False, True)],
    "producer-group": [Allowed("transaction: committed by another group / pull", "messages", rocketmq=[])],
    "empty-body": [Allowed("send: an empty body / send", "code", 1, 0)],
    "light-queues": [Allowed("light queues: .*", PROPERTY + "INNER_MULTI_(DISPATCH|QUEUE_OFFSET)", ledgermq=None),
                     Allowed("light queues: .*", r"messages\.(topic|offset)")],
    # Consumers.
    "odd-offsets": [Allowed("pull: odd requests / (one|far) behind the end", "nextBeginOffset", ledgermq="0"),
                    Allowed("pull: odd requests / a negative offset", "code", 21, 0),
                    Allowed("offsets: commits / commit a negative offset", "code", 0, 29),
                    Allowed("offsets: commits / after (behind the end|a negative offset)", "offset", ledgermq="6")],
    "large-pulls": [Allowed("pull: a long queue / 100 wanted", "nextBeginOffset", "32", "50"),
                    Allowed("pull: a long queue / 100 wanted", "messages")],
    "next-offset": [Allowed("pull: a long queue / two of a tag", "nextBeginOffset", "5", "7")],
    "early-requests": [Allowed("pull: odd requests / (no subscription|a group with a blank)|clients: members / a newer subscription"
                               "|offsets: commits / an empty queue|offsets: commits elsewhere / commit no such group"
                               "|routes / retries of no group", "code", ledgermq=0),
                       Allowed("pop: odd requests / no such topic", "code", 17, 210)],
    "paused-groups": [Allowed("group: no consumption / pull", "code", 16, 19)],
    "pop-retries": [Allowed("pop: .* / pop again", r"messages\.offset"),
                    Allowed("pop: .* / pop again", PROPERTY + "1ST_POP_TIME", ledgermq=None)],
    "pop-order": [Allowed("pop: odd requests / an order that the group lacks", "code", 0, 29)],
    "odd-tag-filters": [Allowed(r"pull: filters / tags ' (\* )?'", "code", 20, 0),
                        Allowed(r"clients: filter checks / TAG '\|\|'", "code", 0, 23),
                        Allowed("clients: filter checks / REGEX 'a'|pull: odd requests / an unknown type of expression", "code")],
    "invalid-sql": [Allowed(r"pull: filters / SQL .(n >|n \+ 1 > 2|TAGS LIKE 'a%'|TAGS > 'a').", "code", ledgermq=23)],
    "missing-in-sql": [Allowed(r"pull: filters / SQL .NOT \(missing CONTAINS 'x'\).", "code", 0, 20)],
    # Topics and consumer groups.
    "topic-types": [Allowed("topic: the type (FIFO|DELAY|TRANSACTION) / send|topic change: another type / send.*", "code", 0, 13),
                    Allowed("(topic|lists).*", r"body\.attributes\.message\.type", rocketmq=None)],
    "read-only": [Allowed("topic( change)?: read only / send", "code", 0, 16)],
    "permissions": [Allowed("topic: (write only|no permission|an invalid permission) / create", "code", 0, 29),
                    Allowed("(routes|topic: inheritable) / .*", r"body\.(queueDatas\.)?perm", 7, 6)],
    "queue-numbers": [Allowed("topic change: fewer queues / change|topic: (fewer queues to read|no queues) / create", "code", rocketmq=0),
                      Allowed("topic: fewer queues to write / .*", r"body\.(queueDatas\.)?readQueueNums", 4, 2),
                      Allowed("routes / traces", r"body\.queueDatas\.(read|write)QueueNums", 1, 8)],
    "refused-settings": [Allowed("topic: (batch queues|a time to keep|several tags|a system flag) / create", "code", 0, 29),
                         Allowed(f"group: ({GROUP_SETTINGS}) / create", "code", 0, 29),
                         Allowed("topic: the key for order / put another key", "code", 0, 3)],
    "fixed-settings": [Allowed("topic: ordered / settings", r"body\.order", True, False),
                       Allowed("topic: the key for order / get afterwards", "code", 22, 0),
                       Allowed("group: (no broadcast|not from the start) / settings", r"body\.consume\w+Enable", False, True)],
    "retry-settings": [Allowed("(group|lists).*", r"body\.groupRetryPolicy\.customizedRetryPolicy", rocketmq=None),
                       Allowed("group: no retries / settings", r"body\.retryMaxTimes", 0, 1)],
    "names": [Allowed("group: deleted / a name with .*|send: an id of 300 bytes / send", "code", rocketmq=0),
              Allowed("send to a topic: the (default topic|prefix of system topics) / send", "code", 0, 13)],
    "missing-objects": [Allowed("offsets: ends of queues / .* no such (queue|topic)|offsets: commits elsewhere / commit no such queue",
                                "code", rocketmq=0),
                        Allowed("send to a topic: (dead letters|retries) of no group / send", "code", 0, 17),
                        Allowed("group: deleted / settings of no group|statistics: progress / no such group", "code", 0, 26)],
    # Answers.
    "harmless-requests": [Allowed("pop: odd requests / (no such queue|33 messages|an old request)|send: a queue behind the last / send"
                                  "|first send: no such default topic / send|topic: an attribute without a sign / create"
                                  "|topic: names / the broker's name", "code", ledgermq=0)],
    "refusal-codes": [Allowed(".*", "code", 1, 13), Allowed(".*", "code", 1, 29),
                      Allowed("send to a topic: .*", "code", 29, 13), Allowed("send to a topic: the topic of .*", "code", 16, 13),
                      Allowed("topic: names / .*", "code", 29, 1),
                      Allowed("delay: far ahead / recall with a wrong handle", "code", 604, 13),
                      Allowed("pop: acknowledgements / ack behind the end", "code", 208, 13),
                      Allowed("pop: acknowledgements / ack in no queue", "code", 13, 29)],
    "reports": [Allowed(".*", r"body\..*\.enableActingMaster", False, None),
                Allowed("topic: (deletion|simple queues) / settings", r"body\.attributes\.(cleanup\.policy|queue\.type)", ledgermq=None),
                Allowed("statistics: .*", r"body\.(topicPutTps|putMessageFailedTimes|timer\w+|stats\w+\.avgpt)", ledgermq=None),
                Allowed("statistics: figures / runtime", r"body\.getTransferedTps", rocketmq=None),
                Allowed("statistics: progress / (a group|all groups)", r"body\.offsetTable\..*\.pullOffset", ledgermq=2)],
}


def rows(page: str) -> list[str]:
    """The names of the rows in the table of differences."""
    return ROW.findall(page.partition(HEADING)[2].partition("\n## ")[0])


def mismatches(names: Sequence[str], rules: Rules = ALLOWED) -> list[str]:
    """Sentences about names that are only in the table, or only in the test."""
    return ([f"the row `{name}` of {PAGE} has no case" for name in names if name not in rules]
            + [f"{PAGE} has no row `{name}`" for name in rules if name not in names])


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
