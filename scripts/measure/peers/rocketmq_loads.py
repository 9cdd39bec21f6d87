"""The load programs for RocketMQ's protocols, which LedgerMQ speaks too."""

import abc
import sys
from collections.abc import Generator
from pathlib import Path

from clusters import Cluster, flags
from install import CACHE, HERE
from processes import Command
from works import BATCH, JAVA, PRODUCER, Report, Task, Work


class RocketMqProtocols(Cluster):
    """A cluster that `ledgermq bench` and the clients of RocketMQ can load."""

    grpc_port: int
    name_server_port: int

    def __init__(self, binary: Path, fsync: bool = False, secure: bool = False) -> None:
        super().__init__(fsync, secure)
        self.binary = binary

    @abc.abstractmethod
    def create(self, task: Task) -> None:
        """Creates the topic of a work with consumers, and a consumer group of the same name that starts with the first message."""

    def equivalent(self, work: Work) -> Work:
        return work

    def has_jvm_client(self, work: Work) -> bool:
        return work in (PRODUCER, JAVA)

    def reports(self, task: Task) -> Generator[Report, None, None]:
        if task.work == JAVA:
            task = self.with_topic(task)
            self.create(task)
            return self.stream(task)
        return super().reports(task)

    def measure(self, task: Task) -> Report:
        if task.work.receives:
            self.create(task)
        if task.work.backlog:
            fill = self.bench("send", task, {"batch": BATCH.batch, "in-flight": BATCH.calls, "messages": task.work.backlog})
            self.report_of(fill, task).check(task.work)
        return super().measure(task)

    def load(self, task: Task) -> Command:
        work = task.work
        if work == PRODUCER:
            return self.benchmark_producer(task)
        if work == JAVA:
            return ["java", f"-Duser.home={self.logs}/javaclient", "-cp", f"{CACHE}/javaclient/classes:{CACHE}/javaclient/lib/*",
                    "JavaClientLoad", *flags({"servers": f"127.0.0.1:{self.grpc_port}", **task.options()})]
        if work.backlog:
            return self.bench("receive", task, {"messages": work.backlog})
        options = {"batch": work.batch, "in-flight": work.calls, "rate": work.rate, "warm-up": task.warm_up, "seconds": task.seconds}
        if work.window:
            return self.bench("e2e", task, {**options, "window": work.window, "message-groups": work.keys})
        return [*self.bench("send", task, {**options}), *["--remoting"] * work.remoting]

    def bench(self, command: str, task: Task, options: dict[str, object]) -> Command:
        """A command of `ledgermq bench`."""
        port = self.name_server_port if task.work.remoting else self.grpc_port
        common = {"endpoint": f"127.0.0.1:{port}", "topic": task.topic, "size": task.work.size, "output": "json"}
        user = self.credentials
        login = {"tls-ca": user.certificate, "access-key": user.user, "secret-key-file": user.password_file} if self.secure else {}
        return [self.binary, "bench", command, *flags({**common, **login, **options})]

    def benchmark_producer(self, task: Task) -> Command:
        """RocketMQ's own load program."""
        producer = ["java", f"-Duser.home={CACHE}/logs/producer", "-cp", f"{CACHE}/rocketmq/lib/*",
                    "org.apache.rocketmq.example.benchmark.Producer", "-n", f"127.0.0.1:{self.name_server_port}", "-t", task.topic,
                    "-w", str(task.work.calls), "-s", str(task.work.size), "-ri", "1000"]
        times = flags({"warm-up": task.warm_up, "seconds": task.seconds})
        return [sys.executable, "-B", HERE / "rocketmq_producer.py", "--repeat", *times, "--", *producer]
