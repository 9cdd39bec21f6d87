"""Repeats a call at one node after the other. Every call of this package is safe to repeat: its ids are in its body."""

from __future__ import annotations

import http.client
import json
import random
import ssl
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from time import monotonic, sleep
from urllib.parse import quote

from . import _limits as limits
from ._errors import Error, ErrorKind
from ._messages import Json
from ._node import Node, NotSent, Silent

_KINDS: dict[str, ErrorKind] = {
    "INVALID_RECEIPT_HANDLE": "lease_lost", "UNAUTHENTICATED": "denied", "PERMISSION_DENIED": "denied", "NOT_FOUND": "not_found",
    "RESOURCE_EXHAUSTED": "busy", "UNAVAILABLE": "unavailable", "DEADLINE_EXCEEDED": "unavailable", "UNIMPLEMENTED": "unsupported",
    "INTERNAL": "broker",
}


class Refusal(Error):
    """An error that a node has answered."""

    def __init__(self, details: Json, results: Sequence[Json] = ()) -> None:
        code: str = details.get("reason") or details["code"]
        kind = _KINDS.get(code) or _KINDS.get(details["code"], "invalid")
        super().__init__(kind, details["message"], details["code"] in ("DEADLINE_EXCEEDED", "INTERNAL"), code)
        self.sentence: str | None = details.get("localized", {}).get("code")
        self.results = results
        # Whether another try of the call may have done what `results` or this error deny.
        self.has_unknown_try = False

    def __reduce__(self) -> tuple[type[Error], tuple[object, ...]]:
        return Error, (self.kind, self.message, self.outcome_unknown, self.code)


def route(kind: str, name: str, verb: str) -> str:
    return f"/{kind}/{quote(name, safe='')}/{verb}"


class Nodes:
    """The nodes of a cluster. Calls stay with one node until it fails."""

    def __init__(self, nodes: Sequence[Node], headers: Mapping[str, str], timeout: float) -> None:
        self.timeout = timeout
        self._nodes, self._headers = nodes, headers
        self._current = nodes[0]

    def call(self, path: str, request: Json, *, timeout: float | None = None, wait: float = 0, client_id: str | None = None,
             goes_on: Callable[[], bool] = lambda: True, slots: AbstractContextManager[object] | None = None) -> Json:
        """Returns the answer, or raises the last error. `wait` is the time that the node may take by design. `timeout` ends the call
        at once, and `goes_on` only between two tries. Each try takes one of the `slots`. The pauses take none, so calls that are
        refused again and again do not hold up the others."""
        body = json.dumps(request).encode()
        headers = {**self._headers, "x-mq-client-id": client_id} if client_id else self._headers
        deadline = monotonic() + wait + (self.timeout if timeout is None else timeout)
        patience, pause, is_unknown = limits.PATIENCE, limits.PAUSE_MIN, False
        # The entries of a batch that a try has stored, by their place. A later refusal does not undo them.
        stored: dict[int, Json] = {}
        tried: set[Node] = set()
        distrusted: set[Node] = set()
        denying: set[Node] = set()
        found_ready: set[Node] = set()
        answered: Error | None = None
        while True:
            try:
                with slots or nullcontext():
                    node = self._current
                    # Each node is left only once for not being ready: perhaps none is, and the call can still succeed.
                    needs_ready = node not in tried
                    tried.add(node)
                    return self._try(node, f"/api/v1{path}", body, headers, wait, patience, deadline, needs_ready)
            except (NotSent, OSError, http.client.HTTPException) as problem:
                cause = problem.__cause__ if isinstance(problem, NotSent) else problem
                if isinstance(cause, (Silent, TimeoutError)):
                    node.avoid()
                    patience *= 2
                if isinstance(cause, ssl.SSLCertVerificationError):
                    distrusted.add(node)
                kind: ErrorKind = "config" if len(distrusted) == len(self._nodes) else "unavailable"
                is_unknown |= not isinstance(problem, NotSent)
                # "The backlog is full" helps more than "the last node is down".
                error = answered or Error(kind, f"{node.url}: {_described(cause, node)}")
                if isinstance(error, Refusal):
                    error.has_unknown_try |= not isinstance(problem, NotSent)
            except Error as refusal:
                error = refusal
                # A node that is not ready may lack the user, or have a wrong secrets key. So the other nodes decide.
                if refusal.code in ("UNAUTHORIZED", "UNAUTHENTICATED"):
                    denying.add(node)
                    if len(denying) < len(self._nodes) and node not in found_ready:
                        if not _is_unready(node, min(patience, deadline - monotonic())):
                            # The node may have caught up after its denial, so only its next denial counts.
                            found_ready.add(node)
                            continue
                        error = Error("unavailable", f"{node.url}: the node is not ready, and answers: {refusal.message}")
                answered = error
                if isinstance(refusal, Refusal):
                    refusal.has_unknown_try = is_unknown
                    is_unknown |= any("error" in entry and Refusal(entry["error"]).outcome_unknown for entry in refusal.results)
                    refusal.results = [stored.get(place, entry) for place, entry in enumerate(refusal.results)]
                    stored |= {place: entry for place, entry in enumerate(refusal.results) if "error" not in entry}
                is_unknown |= refusal.outcome_unknown
            error.outcome_unknown = is_unknown or bool(stored)
            if not error.is_transient:
                raise error
            if self._leave(node) in tried:
                sleep(max(0, min(pause * random.uniform(0.5, 1), deadline - monotonic())))
                pause = min(2 * pause, limits.PAUSE_MAX)
            if monotonic() + limits.PAUSE_MIN >= deadline or not goes_on():
                raise error

    def close(self) -> None:
        for node in self._nodes:
            node.close()

    def _try(self, node: Node, path: str, body: bytes, headers: Mapping[str, str], wait: float, patience: float, deadline: float,
             needs_ready: bool) -> Json:
        began = monotonic()

        def watch(uploaded: float) -> None:
            now = monotonic()
            if now >= deadline or now - uploaded > wait + limits.REQUEST_MAX + patience:
                raise OSError("no answer in time")
            if len(self._nodes) > 1 and now - began >= wait + limits.QUIET:
                node.probe(min(patience, deadline - now))
                if needs_ready and node.is_unready:
                    raise Silent("the node is not ready")

        status, content = node.post(path, body, headers, max(limits.PAUSE_MIN, min(patience, deadline - began)), watch)
        try:
            answer = json.loads(content)
            if status == 200 and isinstance(answer, dict):
                return answer
            refusal = Refusal(answer["error"], answer.get("results", ()))
            # A proxy can answer in the same form. With these statuses a node never calls a request invalid.
            if refusal.kind != "invalid" or (status < 500 and status != 429):
                raise refusal
        except (ValueError, LookupError, TypeError, AttributeError):
            pass
        # A proxy has answered, or another program.
        kind: ErrorKind = "unavailable" if status >= 500 or status in (408, 429) else "invalid" if status in (413, 431) else "config"
        said = content[:200].decode(errors="replace").strip()
        raise Error(kind, f"{node.url} answers with status {status}, and not as LedgerMQ's API: {said}", status >= 500)

    def _leave(self, failed: Node) -> Node:
        """Chooses the next node, unless another call has done that."""
        if self._current is failed:
            after, now = self._nodes.index(failed) + 1, monotonic()
            self._current = min([*self._nodes[after:], *self._nodes[:after]], key=lambda node: max(node.avoided_until, now))
        return self._current


def _is_unready(node: Node, patience: float) -> bool:
    try:
        node.probe(max(limits.PAUSE_MIN, patience), asks_readiness=True)
    except Silent:
        return True
    return node.is_unready


def _described(cause: BaseException | None, node: Node) -> str:
    if isinstance(cause, ConnectionResetError) and node.url.startswith("http:"):
        return "the connection was closed: the node has stopped, or accepts only https://"
    if isinstance(cause, http.client.BadStatusLine):
        return "the connection ended without an HTTP answer: the node has stopped, or this is not its HTTP port"
    return str(cause) or type(cause).__name__
