"""The signals that shut a worker down. They do so only in the process that asked for it."""

from __future__ import annotations

import functools
import os
import signal
import threading
from time import monotonic

from . import _limits as limits
from ._errors import Error

_STOPS = (signal.SIGINT, signal.SIGTERM)
# Windows has no SIGHUP.
_HANGUP = getattr(signal, "SIGHUP", None)
_SIGNALS = _STOPS if _HANGUP is None else (*_STOPS, _HANGUP)


def shutdown_signal() -> threading.Event:
    """An event that SIGINT or SIGTERM sets. A second signal has its earlier effect, unless it repeats the first within half a second.
    SIGHUP can be the first signal, unless it is ignored, as under `nohup`, or the program handles it. It is never the second.
    In a forked child, every signal has its earlier effect until a worker runs with the event. Call this in the main thread."""
    if hasattr(os, "register_at_fork"):
        _watch_forks()
    event = _SignalEvent()
    event.listen()
    return event


def listen_after_fork(shutdown: threading.Event | None) -> None:
    """Lets the signals of this process set an event that `shutdown_signal` made before a fork."""
    if not isinstance(shutdown, _SignalEvent) or shutdown.process == os.getpid():
        return
    if threading.current_thread() is not threading.main_thread():
        raise Error("config", "the shutdown event is from before a fork: call shutdown_signal() in the main thread of this process")
    shutdown.listen()


class _SignalEvent(threading.Event):
    # The process whose signals set the event.
    process: int | None = None

    def listen(self) -> None:
        handler = _Handler(self)
        for number in handler.earlier:
            signal.signal(number, handler)
        self.process = os.getpid()


class _Handler:
    def __init__(self, event: threading.Event) -> None:
        self.event = event
        self.earlier = {number: signal.getsignal(number) or signal.SIG_DFL for number in _STOPS}
        if _HANGUP is not None and ((earlier := signal.getsignal(_HANGUP)) == signal.SIG_DFL or isinstance(earlier, _Handler)):
            self.earlier[_HANGUP] = earlier
        self._first: tuple[int, float] | None = None

    def __call__(self, received: int, _: object) -> None:
        if self._first is None:
            self._first = received, monotonic()
            self.event.set()
        elif received == _HANGUP:
            # Both the shell and the kernel report a closed terminal.
            return
        elif received != self._first[0] or monotonic() > self._first[1] + limits.SIGNAL_COPY:
            for number, handler in self.earlier.items():
                signal.signal(number, handler)
            signal.raise_signal(received)


@functools.cache
def _watch_forks() -> None:
    """The signals are blocked during a fork, because Python drops a signal that reaches a child before its handlers are restored."""
    forking = threading.local()

    def block() -> None:
        forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, forking.mask)

    def restore() -> None:
        for number in _SIGNALS:
            while isinstance(handler := signal.getsignal(number), _Handler):
                signal.signal(number, handler.earlier[number])
        unblock()

    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=restore)
