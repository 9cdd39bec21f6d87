"""The lease of one job: extends it, and ends it. One thread makes all calls, because each extension replaces the receipt."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from time import monotonic
from typing import Literal

from . import _limits as limits
from ._errors import Error, Failure
from ._messages import Job, Json, Message, Sent, duration_text, result_json, sent_of
from ._nodes import Nodes, Refusal, route

log = logging.getLogger("ledgermq")


@dataclass(frozen=True)
class Outcome:
    """The end of one delivery. After `lease_lost` and `unknown` the job comes again, unless it is done or has no attempt left."""

    kind: Literal["done", "failed", "given_back", "lease_lost", "unknown"]
    sent: Sequence[Sent] = ()
    """For `done`: the results."""
    failure: Failure | None = None
    """For `failed`."""
    error: Error | None = None
    """For `unknown`."""


@dataclass(frozen=True)
class Source:
    """The facts that the leases of one run of a worker share."""

    nodes: Nodes
    group: str
    topic: str
    client_id: str
    lease: float
    grace_ended: threading.Event
    # Shuts the worker down, and makes its run raise the error.
    stop: Callable[[Error], None]
    slots: threading.Semaphore


class Lease:
    def __init__(self, source: Source, job: Job, receipt: str, asked: float) -> None:
        """The lease began between the time `asked` and now."""
        self.job = job
        self._source, self._receipt = source, receipt
        self._began(asked)

    def keep_until(self, event: threading.Event) -> None:
        while not event.wait(None if self.job.is_lease_lost else max(0, self._due - monotonic())):
            self._extend()

    def acknowledge(self, results: Sequence[Message]) -> Outcome:
        """Stores the results in the same step. While their topic is full, the job waits with its lease, and uses no attempt."""
        if self.job.is_lease_lost:
            return Outcome("lease_lost")
        if any(result.topic != results[0].topic for result in results):
            return self._fail_for_results("the results of a job must have one topic")
        messages = [result_json(result) for result in results]
        is_unknown = False
        while True:
            try:
                if not results:
                    self._call("acknowledge", {"receipts": [self._receipt]}, self._source.nodes.timeout, until_due=True)
                    return Outcome("done")
                answer = self._post(route("topics", results[0].topic, "send-batch"), {"messages": messages, "acknowledge": [self._receipt]},
                                    self._source.nodes.timeout, until_due=True)
                return Outcome("done", [sent_of(entry) for entry in answer["results"]])
            except Error as refused:
                error = refused
            is_unknown = error.outcome_unknown = is_unknown or error.outcome_unknown
            if self.job.is_lease_lost or self._source.grace_ended.is_set() or not error.is_transient:
                return self._give_up(error)
            step = f"send its results to {results[0].topic}" if results else "be acknowledged"
            log.warning("job %s cannot %s yet: %s", self.job.id, step, error.message)
            # An extension proves that no try was stored. Without one, a last try finds out.
            if self._extend():
                is_unknown = False

    def _give_up(self, error: Error) -> Outcome:
        hits_all = _hits_every_job(error)
        if hits_all:
            self._source.stop(Error(error.kind, f"cannot finish job {self.job.id}: {error.message}", error.outcome_unknown, error.code))
        if error.outcome_unknown:
            return Outcome("unknown", error=error)
        if error.kind == "lease_lost":
            return self._lose()
        return self.give_back() if hits_all or error.is_transient else self._fail_for_results(f"cannot store the results: {error}")

    def _fail_for_results(self, reason: str) -> Outcome:
        """The handler has succeeded, so nothing else logs this failure."""
        log.warning("attempt %d of job %s has failed: %s", self.job.attempt, self.job.id, reason)
        return self.fail(Failure.retry(reason))

    def fail(self, failure: Failure) -> Outcome:
        if not failure.uses_attempt:
            return self.give_back()
        plain = {} if failure.after is None else {"delay": duration_text(min(failure.after, limits.LEASE_MAX))}
        reason = failure.reason[:limits.REASON_CHARS_MAX].encode(errors="replace").decode()
        fields: Json = {"retry": False} if failure.is_final else plain
        outcome = self._end({**fields, "reason": reason}, Outcome("failed", failure=failure))
        if outcome.error and outcome.error.code == "BAD_REQUEST":
            # Older nodes know neither field.
            return self._end(plain, Outcome("failed", failure=failure))
        return outcome

    def give_back(self) -> Outcome:
        """Uses no attempt."""
        return self._end({"postpone": True, "delay": "0s"}, Outcome("given_back"))

    def _end(self, fields: Json, outcome: Outcome) -> Outcome:
        if self.job.is_lease_lost:
            return Outcome("lease_lost")
        try:
            self._call("give-back", {"receipt": self._receipt, **fields}, min(self._rest(), self._source.nodes.timeout))
        except Error as error:
            if error.kind != "lease_lost":
                return Outcome("unknown", error=error)
            # After an unanswered try, the job may have been delivered again because of that try.
            if not error.outcome_unknown:
                return self._lose()
        return outcome

    def _extend(self) -> bool:
        """After a failure the valid receipt is not known, so the lease counts as lost."""
        asked = monotonic()
        fields = {"receipt": self._receipt, "lease": duration_text(self._source.lease)}
        try:
            self._receipt = self._call("extend", fields, self._rest())["receipt"]
        except Error as error:
            log.warning("the lease of job %s cannot be extended: %s", self.job.id, error)
            self._lose()
            return False
        self._began(asked)
        return True

    def _began(self, asked: float) -> None:
        self._due = asked + self._source.lease / 3
        self._ends = monotonic() + self._source.lease

    def _rest(self) -> float:
        return max(self._ends - monotonic(), limits.LEASE_CALL_MIN)

    def _lose(self) -> Outcome:
        self.job.lease_lost.set()
        return Outcome("lease_lost")

    def _call(self, verb: str, fields: Json, timeout: float, until_due: bool = False) -> Json:
        return self._post(route("groups", self._source.group, verb), {"topic": self._source.topic, **fields}, timeout, until_due)

    def _post(self, path: str, request: Json, timeout: float, until_due: bool) -> Json:
        """Repeats stop soon after the grace, and with `until_due` when the next extension is due."""
        source, began = self._source, monotonic()

        def goes_on() -> bool:
            if until_due and not self.job.is_lease_lost and monotonic() >= self._due:
                return False
            return not source.grace_ended.is_set() or monotonic() < began + limits.LEASE_CALL_MIN

        return source.nodes.call(path, request, timeout=timeout, client_id=source.client_id, goes_on=goes_on, slots=source.slots)


def _hits_every_job(error: Error) -> bool:
    """Whether the setup is wrong, and not one result. To fail each job for that would turn the whole queue into dead letters."""
    if error.kind in ("config", "not_found", "denied", "unsupported"):
        return True
    if error.code in ("ILLEGAL_TOPIC", "MESSAGE_PROPERTY_CONFLICT_WITH_TYPE"):
        return True
    if not isinstance(error, Refusal):
        return False
    # Released nodes have no code for the copy of a mirror. Their text cannot change any more.
    return error.sentence in ("topics_apart", "topic_is_copy", "needs_level") or "is a copy of another" in error.message
