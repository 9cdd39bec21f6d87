"""One node: its connections, and one request that notices when the node falls silent."""

from __future__ import annotations

import http.client
import io
import math
import os
import selectors
import socket
import ssl
import threading
import weakref
from collections.abc import Callable, Mapping
from time import monotonic
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from . import _limits as limits
from ._errors import Error

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

Watch = Callable[[float], None]
"""Is called while nothing moves on a connection, with the time of the upload's last progress. It raises an OSError to end the request."""


class Silent(OSError):
    """The node does not answer. Its machine may be lost."""


class NotSent(Exception):
    """No connection could be opened. The cause says why."""


class _Watched(io.RawIOBase):
    """A socket for `http.client`, whose own sockets cannot be used again after a timeout."""

    def __init__(self, stream: socket.socket, watch: Watch) -> None:
        self._stream, self._watch = stream, watch
        self._uploaded = monotonic()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        return self._patiently(self._stream.recv_into, memoryview(buffer))

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._patiently(self._stream.send, rest):]
            self._uploaded = monotonic()

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(_Watched(self._stream, self._watch))

    def _patiently(self, move: Callable[[memoryview], int], data: memoryview) -> int:
        while True:
            try:
                return move(data)
            except TimeoutError as error:
                # With a number, the kernel has given the connection up.
                if error.errno is not None:
                    raise
            self._watch(self._uploaded)


class Node:
    """Safe to share between threads, and to inherit through a fork."""

    def __init__(self, url: str, tls: ssl.SSLContext | None, server_name: str | None) -> None:
        try:
            parts = urlsplit(url)
            port = parts.port
        except ValueError as error:
            raise Error("config", f"a URL of the nodes is invalid: {error}") from None
        if parts.username is not None:
            raise Error("config", "a URL cannot have a user: give an access key and a secret key")
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.fragment:
            raise Error("config", f"{url!r} is not the URL of a node, such as http://127.0.0.1:8082")
        if tls and parts.scheme == "http":
            raise Error("config", f"{url} has no TLS, but other settings ask for it: write https://")
        self.url = url
        self._address = (parts.hostname, port or (443 if tls else 80))
        self._prefix = parts.path.rstrip("/")
        self._tls, self._server_name = tls, server_name or parts.hostname
        self._heard = self._missed = self._unready = -math.inf
        self._begin()

    def _begin(self) -> None:
        self._process = os.getpid()
        self._lock, self._probing = threading.Lock(), threading.Lock()
        self._idle: list[tuple[socket.socket, float]] = []
        weakref.finalize(self, _close_all, self._idle)

    def post(self, path: str, body: bytes, headers: Mapping[str, str], patience: float, watch: Watch) -> tuple[int, bytes]:
        """The status and the body of the answer. Raises NotSent, OSError or HTTPException."""
        return self._exchange(self._take(patience), "POST", path, body, headers, watch)

    def probe(self, patience: float, *, asks_readiness: bool = False) -> None:
        """Raises Silent unless the node shows that it lives. Requests that wait at the same time share one probe. A recent answer
        shows that the node lives, but not that it is ready."""
        asked = monotonic()

        def watch(_uploaded: float) -> None:
            if monotonic() > asked + patience:
                raise Silent

        with self._probing:
            if self.is_unready if asks_readiness else self._heard > asked - limits.QUIET:
                return
            if self._missed > asked:
                raise Silent("the node is silent")
            try:
                status, _ = self._exchange(self._take(patience), "GET", "/readyz", None, {}, watch)
                self._unready = monotonic() if status == 503 else -math.inf
            except (NotSent, OSError, http.client.HTTPException) as error:
                # A node at its limit of connections closes new ones, and still answers the waiting requests.
                closed = (ConnectionResetError, BrokenPipeError, ssl.SSLError, http.client.HTTPException)
                if not isinstance(error.__cause__ or error, closed):
                    self.avoid()
                    raise Silent("the node is silent") from None

    @property
    def is_unready(self) -> bool:
        """Whether a recent probe has found that the node lacks a leader or entries, as when it is cut off from its peers."""
        return monotonic() - self._unready < 2 * limits.QUIET

    def avoid(self) -> None:
        self._missed = monotonic()

    @property
    def avoided_until(self) -> float:
        return self._missed + limits.AVOID

    def close(self) -> None:
        """Closes the idle connections."""
        with self._lock:
            _close_all(self._idle)

    def _take(self, patience: float) -> socket.socket:
        if self._process != os.getpid():
            self._begin()
        with self._lock:
            if self._idle and monotonic() - self._idle[-1][1] < limits.IDLE_MAX and not _has_ended(self._idle[-1][0]):
                return self._idle.pop()[0]
            _close_all(self._idle)
        try:
            stream = socket.create_connection(self._address, patience)
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls:
                stream = self._tls.wrap_socket(stream, server_hostname=self._server_name)
        except OSError as error:
            raise NotSent(error) from error
        stream.settimeout(limits.QUIET)
        return stream

    def _exchange(self, stream: socket.socket, method: str, path: str, body: bytes | None, headers: Mapping[str, str],
                  watch: Watch) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection(*self._address)
        connection.default_port = 443 if self._tls else 80
        connection.sock = _Watched(stream, watch)
        try:
            connection.request(method, self._prefix + path, body, dict(headers))
            answer = connection.getresponse()
            content = answer.read()
        except BaseException:
            stream.close()
            # The other connections to this node have mostly met the same fate.
            self.close()
            raise
        self._heard, self._missed = monotonic(), -math.inf
        with self._lock:
            if answer.will_close or len(self._idle) >= limits.IDLE_CONNECTIONS_MAX:
                stream.close()
            else:
                self._idle.append((stream, self._heard))
        return answer.status, content


def _has_ended(idle: socket.socket) -> bool:
    """A request on a connection that the node has closed would get an unknown outcome without need."""
    with selectors.DefaultSelector() as selector:
        selector.register(idle, selectors.EVENT_READ)
        return bool(selector.select(0))


def _close_all(idle: list[tuple[socket.socket, float]]) -> None:
    while idle:
        idle.pop()[0].close()
