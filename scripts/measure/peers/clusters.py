"""The brokers, each as a cluster of three replicas on loopback. Their configuration is in the folders beside this file."""

from __future__ import annotations

import abc
import json
import shutil
import socket
import string
import struct
import sys
import urllib.request
from pathlib import Path

from install import CACHE, HERE, version
from processes import BrokerError, Command, Processes, listens, run
from testbench import cluster as testbench
from works import LATENCY, PRODUCER, TOPIC, Report, ReportError, Work

NODES = (1, 2, 3)
START_SECONDS = 180
# A load program ends this long after its time at the latest.
LOAD_PATIENCE_SECONDS = 60
KAFKA_CLUSTER_ID = "bGVkZ2VybXEtcGVlcnMtMQ"
KAFKA_FLUSH_DEFAULT = (1 << 63) - 1
ROCKETMQ_GET_BROKER_CLUSTER_INFO = 106


def render(target: Path, *templates: str, **values: object) -> Path:
    """Writes a file from templates beside this file."""
    text = "".join((HERE / template).read_text(encoding="utf-8") for template in templates)
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(string.Template(text).substitute({name: str(value) for name, value in values.items()}), encoding="utf-8")
    return target


class Cluster(abc.ABC):
    """A running cluster. With `fsync` the peer has the setting that calls fsync before an acknowledgement."""

    peer: str
    title: str
    # Whether the JVM must first compile the code that the load uses.
    jvm = False

    def __init__(self, fsync: bool) -> None:
        self.fsync = fsync
        self.data = CACHE / "data"
        self.logs = CACHE / "logs" / (f"{self.peer}-fsync" if fsync else self.peer)
        self.processes = Processes(self.logs)

    @property
    def name(self) -> str:
        """The name in the table."""
        return f"{self.title} {version(self.peer)}{' with fsync' if self.fsync else ''}"

    @abc.abstractmethod
    def launch(self) -> None:
        """Starts the processes."""

    @abc.abstractmethod
    def load(self, work: Work, warm_up: int, seconds: int) -> Command:
        """The load program for this work. It creates the topic if it can, and prints a report."""

    def __enter__(self) -> Cluster:
        for directory in (self.data, self.logs):
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir(parents=True)
        try:
            self.launch()
            self.processes.wait(f"{self.name} acknowledges no messages", START_SECONDS, self.acknowledges)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.processes.stop()
        shutil.rmtree(self.data, ignore_errors=True)

    def acknowledges(self) -> bool:
        """Whether sends succeed."""
        try:
            report = self.measure(LATENCY, 0, 1)
        except BrokerError:
            return False
        return report.messages_per_second > 0 and report.errors == 0

    def measure(self, work: Work, warm_up: int, seconds: int) -> Report:
        """Runs the load program."""
        output = run(self.load(work, warm_up, seconds), warm_up + seconds + LOAD_PATIENCE_SECONDS)
        try:
            return Report.parse(output)
        except ReportError as error:
            raise BrokerError(f"the load program of {self.name}: {error}") from error


def bench(binary: Path, ports: tuple[int, int], work: Work, warm_up: int, seconds: int) -> Command:
    """The load program for RocketMQ's protocols, which LedgerMQ speaks too. `ports`: for gRPC, and of the name server."""
    port = ports[work.remoting]
    if work == PRODUCER:
        producer = ["java", f"-Duser.home={CACHE}/logs/producer", "-cp", f"{CACHE}/rocketmq/lib/*",
                    "org.apache.rocketmq.example.benchmark.Producer", "-n", f"127.0.0.1:{port}", "-t", TOPIC, "-w", str(work.calls),
                    "-s", str(work.size), "-ri", "1000"]
        return [sys.executable, "-B", HERE / "rocketmq_producer.py", f"--warm-up={warm_up}", f"--seconds={seconds}", "--", *producer]
    options = {"endpoint": f"127.0.0.1:{port}", "topic": TOPIC, "size": work.size, "batch": work.batch, "in-flight": work.calls,
               "rate": work.rate, "warm-up": warm_up, "seconds": seconds, "output": "json"}
    return [binary, "bench", "send", *["--remoting"] * work.remoting, *(f"--{name}={value}" for name, value in options.items())]


class LedgerMQ(Cluster):
    """`ledgermq local` with its defaults. It always calls fsync on a quorum before it acknowledges."""

    peer, title = "ledgermq", "LedgerMQ"
    PORT = 19600

    def __init__(self, binary: Path) -> None:
        super().__init__(fsync=False)
        self.binary = binary
        self.nodes = testbench.Cluster(binary, self.data / "local", self.PORT)
        self.nodes.environment.pop(testbench.DISK_BOUNDS)

    @property
    def name(self) -> str:
        return self.title

    def launch(self) -> None:
        try:
            self.nodes.start_attached(len(NODES))
        except testbench.ClusterError as error:
            raise BrokerError(str(error)) from error
        self.processes.wait("LedgerMQ is not ready", START_SECONDS, lambda: all(map(self.is_ready, NODES)))

    def __exit__(self, *_: object) -> None:
        self.nodes.__exit__()
        super().__exit__()

    def is_ready(self, number: int) -> bool:
        """Whether a node is ready for clients."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.PORT + 10 * (number - 1) + 1}/readyz", timeout=1) as answer:
                return bool(answer.status == 200)
        except OSError:
            return False

    def load(self, work: Work, warm_up: int, seconds: int) -> Command:
        return bench(self.binary, (self.PORT, self.PORT + 3), work, warm_up, seconds)


class Kafka(Cluster):
    """Kafka in KRaft mode, with the JVM options of its start scripts."""

    peer, title, jvm = "kafka", "Kafka", True
    SERVERS = "127.0.0.1:19001,127.0.0.1:19002,127.0.0.1:19003"
    JAVA = ("java", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
            "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true", "-Xms1g", "-Xmx1g",
            f"-Dlog4j2.configurationFile={HERE / 'kafka/log4j2.xml'}", "-cp", f"{CACHE}/kafka/classes:{CACHE}/kafka/lib/*")
    # Single sends do not wait for others. Batches may have the 32 messages that a call has for the other brokers.
    CLIENT = {1: ("linger.ms=0",), 32: ("linger.ms=5", f"batch.size={34 * 1024}")}

    def launch(self) -> None:
        for number in NODES:
            flush = 1 if self.fsync else KAFKA_FLUSH_DEFAULT
            settings = render(self.data / f"{number}.properties", "kafka/server.properties", number=number, data=self.data,
                              flush_messages=flush)
            run([*self.JAVA, "kafka.tools.StorageTool", "format", "-t", KAFKA_CLUSTER_ID, "-c", settings], START_SECONDS)
            self.processes.start(f"node{number}", [*self.JAVA, "kafka.Kafka", settings])

    def load(self, work: Work, warm_up: int, seconds: int) -> Command:
        options = {"topic": TOPIC, "size": work.size, "in-flight": work.in_flight, "rate": work.rate, "warm-up": warm_up,
                   "seconds": seconds}
        return [*self.JAVA, "Load", *(f"--{name}={value}" for name, value in options.items()), f"bootstrap.servers={self.SERVERS}",
                *self.CLIENT[work.batch]]


class Nats(Cluster):
    """NATS with JetStream: one stream with three replicas in files."""

    peer, title = "nats", "NATS"
    SERVERS = "127.0.0.1:19201,127.0.0.1:19202,127.0.0.1:19203"

    def launch(self) -> None:
        for number in NODES:
            settings = render(self.data / f"{number}.conf", "nats/server.conf", number=number, data=self.data,
                              sync_interval="always" if self.fsync else "2m")
            self.processes.start(f"node{number}", [CACHE / "nats/nats-server", "-c", settings])

    def load(self, work: Work, warm_up: int, seconds: int) -> Command:
        options = {"servers": self.SERVERS, "topic": TOPIC, "size": work.size, "in-flight": work.in_flight, "rate": work.rate,
                   "warm-up": warm_up, "seconds": seconds}
        return [CACHE / "nats/load", *(f"-{name}={value}" for name, value in options.items())]


class RocketMQ(Cluster):
    """RocketMQ with a name server and the gRPC proxy. Its replicas use DLedger, and with fsync a master with two slaves."""

    peer, title, jvm = "rocketmq", "RocketMQ", True
    NAME_SERVER, PROXY = 19400, 19481
    JAVA = ("java", "-server", "-XX:+UseG1GC", "-XX:G1HeapRegionSize=16m", "-XX:G1ReservePercent=25",
            "-XX:InitiatingHeapOccupancyPercent=30", "-XX:SoftRefLRUPolicyMSPerMB=0", "-XX:-OmitStackTraceInFastThrow")

    def __init__(self, fsync: bool, binary: Path) -> None:
        super().__init__(fsync)
        self.binary = binary

    def spawn(self, name: str, heap: str, main: str, *arguments: str | Path) -> None:
        """Starts one of the programs. It writes more logs to its home directory."""
        # The start scripts give a broker 8 GiB, which three of them rarely have beside each other.
        command = [*self.JAVA, f"-Xms{heap}", f"-Xmx{heap}", f"-Duser.home={self.logs / name}", "-cp", f"{CACHE}/rocketmq/lib/*",
                   f"org.apache.rocketmq.{main}", *arguments]
        self.processes.start(name, command, {"ROCKETMQ_HOME": str(self.data), "RMQ_PROXY_HOME": str(self.data)})

    def launch(self) -> None:
        self.spawn("namesrv", "256m", "namesrv.NamesrvStartup", "-c", HERE / "rocketmq/namesrv.conf")
        self.processes.wait("the name server does not listen", START_SECONDS, lambda: listens(self.NAME_SERVER))
        for number in NODES:
            # Creating the topic with an administrator's command would need a leader first.
            render(self.data / f"node{number}/config/topics.json", "rocketmq/topics.json", topic=TOPIC)
            replication = "rocketmq/sync-flush.conf" if self.fsync else "rocketmq/dledger.conf"
            settings = render(self.data / f"{number}.conf", "rocketmq/broker.conf", replication, number=number, data=self.data,
                              id=number - 1, role="SYNC_MASTER" if number == 1 else "SLAVE")
            self.spawn(f"node{number}", "2g", "broker.BrokerStartup", "-c", settings)
        # The proxy creates a topic when it starts, and ends if it cannot.
        self.processes.wait("RocketMQ has no leader", START_SECONDS, self.has_leader)
        self.spawn("proxy", "1g", "proxy.ProxyStartup", "-pc", HERE / "rocketmq/proxy.json")
        self.processes.wait("the proxy does not listen", START_SECONDS, lambda: listens(self.PROXY))

    def has_leader(self) -> bool:
        """Asks the name server whether a broker has registered as the leader, which has the id 0."""
        request = {"code": ROCKETMQ_GET_BROKER_CLUSTER_INFO, "language": "OTHER", "version": 0, "opaque": 1, "flag": 0}
        header = json.dumps(request).encode()
        with socket.create_connection(("127.0.0.1", self.NAME_SERVER), START_SECONDS) as connection:
            connection.sendall(struct.pack(">II", 4 + len(header), len(header)) + header)
            with connection.makefile("rb") as stream:
                (length,) = struct.unpack(">I", stream.read(4))
                return b'"brokerAddrs":{0:' in stream.read(length).replace(b'"0"', b"0")

    def load(self, work: Work, warm_up: int, seconds: int) -> Command:
        return bench(self.binary, (self.PROXY, self.NAME_SERVER), work, warm_up, seconds)


PEERS = ("kafka", "nats", "rocketmq")


def peer(name: str, fsync: bool, binary: Path) -> Cluster:
    """The cluster of a peer."""
    if name == "rocketmq":
        return RocketMQ(fsync, binary)
    return {"kafka": Kafka, "nats": Nats}[name](fsync)
