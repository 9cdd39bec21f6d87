"""The lines in which a program reports its cases, and the verdict on them.

    expected CASE TEXT    a message with this description must be delivered once
    sent CASE             the case expects nothing more
    delivered CASE TEXT   a consumer got a message with this description
    failed CASE TEXT      the client returned an error

Programs only report, so a program that ends early or prints nothing cannot pass.
"""

import collections
import dataclasses
import sys
from collections.abc import Callable, Iterable

SHOWN_MESSAGES = 3


def write(event: str, case: str, text: object = "") -> None:
    """Reports an event of a Python program. One write keeps the lines of threads apart."""
    escaped = str(text).replace("\n", "\\n")
    sys.stdout.write(f"{event} {case} {escaped}\n")
    sys.stdout.flush()


def attempt(case: str, steps: Callable[[str], None]) -> None:
    """Runs a case of a Python program. Its error does not stop the other cases."""
    try:
        steps(case)
        write("sent", case)
    except Exception as error:
        write("failed", case, repr(error))


@dataclasses.dataclass
class Case:
    """All that a program has reported about one case."""

    expected: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    delivered: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    errors: list[str] = dataclasses.field(default_factory=list)
    is_sent: bool = False

    def is_decided(self) -> bool:
        """Whether there is nothing more to wait for."""
        return bool(self.errors) or (self.is_sent and not self.expected - self.delivered)

    def violations(self) -> list[str]:
        if self.errors:
            return self.errors[:SHOWN_MESSAGES]
        found = [] if self.is_sent and self.expected else ["the program did not finish its sends"]
        for what, messages in (("missing", self.expected - self.delivered), ("unexpected", self.delivered - self.expected)):
            if messages:
                found.append(f"{messages.total()} {what}, of {self.expected.total()} expected: {list(messages)[:SHOWN_MESSAGES]}")
        return found


def read(names: Iterable[str], lines: Iterable[str]) -> dict[str, Case]:
    """The cases with these names. Other lines are the client's own log."""
    cases = {name: Case() for name in names}
    for line in lines:
        event, name, text, *_ = *line.split(" ", 2), "", ""
        if name not in cases:
            continue
        if event == "expected":
            cases[name].expected[text] += 1
        elif event == "delivered":
            cases[name].delivered[text] += 1
        elif event == "failed":
            cases[name].errors.append(text)
        elif event == "sent":
            cases[name].is_sent = True
    return cases
