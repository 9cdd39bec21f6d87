"""The state of one running program: the model beside the real clusters."""

import functools
import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from broker import Broker
from model import Group, Model
from model_topic import Stage, Topic
from outcomes import Violation, eventually, expect, require
from program import Program
from settings import HOUR_MS
from testbench.free_ports import free_base_port


@dataclass
class Run:
    """What all programs of a run share."""

    binary: Path
    # How long the broker has for what it must do, in seconds. Only a failure waits that long.
    patience: float
    verbose: bool = False
    # The rules of reports that may be wrong. A wrong report does not change the model, so the program can go on.
    ignored: tuple[str, ...] = ()
    counts: Counter[str] = field(default_factory=Counter)


@functools.cache
def _ports() -> list[int]:
    """For a source and its copy. Ports stay reserved until the process ends, so all programs use the same."""
    return [free_base_port(), free_base_port()]


class World:
    broker: Broker

    def __init__(self, run: Run) -> None:
        self.run, self.model = run, Model()
        self.directory = Path(tempfile.mkdtemp(prefix="ledgermq-oracle-"))
        self.objects = self.directory / "objects"
        self.objects.mkdir()
        self.configuration = {"LEDGERMQ_TIER__PLACE": self.objects.as_uri()}
        # The steps that were not skipped.
        self.history: Program = []
        # The cluster with a mirror of `broker`.
        self.copy: Broker | None = None
        self._brokers: list[Broker] = []

    def close(self) -> None:
        for broker in list(self._brokers):
            self.discard(broker)
        shutil.rmtree(self.directory)

    def new_path(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.directory)) / "data"

    def new_broker(self, nodes: int) -> Broker:
        port = next(port for port in _ports() if all(broker.port != port for broker in self._brokers))
        self._brokers.append(Broker(self.run.binary, self.new_path(), port, nodes, self.configuration))
        return self._brokers[-1]

    def discard(self, broker: Broker) -> None:
        self._brokers.remove(broker)
        if broker.cluster.child:
            broker.stop()
        shutil.rmtree(broker.cluster.data.parent)

    def has_level(self, level: int) -> bool:
        return bool(self.broker.get("/cluster")["feature_level"] >= level)

    def topic(self, name: str) -> Topic:
        require(name in self.model.topics)
        return self.model.topics[name]

    def group(self, name: str) -> Group:
        require(name in self.model.groups)
        return self.model.groups[name]

    def now(self) -> float:
        """Lets the model age. Call it between an answer and its judgement: messages can expire while a request is under way."""
        now = time.time()
        self.model.age(now)
        return now

    def eventually(self, check: Callable[[], object]) -> None:
        def attempt() -> None:
            self.now()
            try:
                check()
            except Violation as violation:
                if violation.rule not in self.run.ignored:
                    raise

        eventually(attempt, self.run.patience)

    def await_due(self) -> None:
        """Waits until messages with a short delay are in their queues, as the model has them."""
        soon = {entry.message.id for entry in self.model.at(Stage.QUEUED) if entry.message.due}
        # A message that is due after the program can have the same id.
        horizon_ms = time.time() * 1000 + HOUR_MS

        def check() -> None:
            timers = self.broker.get("/timers")["timers"]
            late = [timer for timer in timers if timer["message_id"] in soon and timer["due_unix_ms"] < horizon_ms]
            expect(not late, "late", f"still delayed: {late}")

        if soon:
            self.eventually(check)
