"""Moves topics and a consumer group from Apache RocketMQ 5 to LedgerMQ with a mirror, and compares each message.

    python3 mirror_from_rocketmq.py [--binary PATH] [--seconds N] [--unprotected] [--keep]

An official client sends to RocketMQ, and reads a part of the messages. The mirror copies them meanwhile. After the promotion both
sides are read again through the protocol of RocketMQ 4, which both speak, and the consumer group continues at LedgerMQ.

RocketMQ has a name server, two brokers and a proxy. All of it runs in a network namespace, because some of its ports listen on all
addresses.

Exit codes: 0: everything held. 1: a check found a violation. 2: the run could not start or finish.
"""

import argparse
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "scripts"))
import checks
import clients
import protection
from cluster import Cluster, ClusterError
from run import default_binary, is_ready, say, wait_until
from testbench.free_ports import free_base_port
from testbench.network import enable_loopback, private_network
from testbench.remoting import Connection
from testbench.stored import decode

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path.append(str(ROOT / "scripts/measure/peers"))
from install import CACHE, install  # pylint: disable=wrong-import-position
from processes import BrokerError, Processes, listens  # pylint: disable=wrong-import-position

NODES = 3
NAME_SERVER, PROXY = 9876, 8081
# The brokers by name, with their ports.
BROKERS = {"broker-a": 10911, "broker-b": 10921}
# Queues of a topic on each broker.
QUEUES = 4
TOPICS = {"orders": "normal", "payments": "fifo"}
GROUP = "billing"
# Its pauses between retries.
PAUSES_MS = [2000, 7000]
RATE = 50
START_SECONDS = 120
SETTLED_SECONDS = 5
SHOWN = 5
# The distance of a node's broker for clients of RocketMQ 4 from its first port, in `ledgermq local`.
BROKER_PORT = 6
# Requests of the protocol of RocketMQ 4, and results.
PULL, COMMITTED, END, FIRST, CLUSTER_INFO = 11, 14, 30, 31, 106
SUCCESS, NOT_FOUND, NO_OFFSET = 0, 19, 22
# Each broker sets these itself.
OWN_PROPERTIES = {"CLUSTER", "DUP_INFO", "MSG_REGION", "RECONSUME_TIME", "TRACE_ON", "WAIT"}
JAVA = ("java", "-server", "-XX:+UseSerialGC", "-XX:-OmitStackTraceInFastThrow")


class Server:
    """A server that speaks the protocol of RocketMQ 4. With `protected`, a protection, it is asked with TLS as the administrator."""

    def __init__(self, port, protected=None):
        if protected:
            user = protected.administrator()
            self.connection = Connection(port, 10, tls=protected.tls(), user=(user["INTEROP_ACCESS_KEY"], user["INTEROP_SECRET_KEY"]))
        else:
            self.connection = Connection(port, 10)

    def ask(self, code, **fields):
        """Sends a request. Returns the code, the fields and the body of the answer."""
        answer = self.connection.ask(code, fields)
        return answer.code, answer.fields, answer.body

    def offset(self, code, topic, queue):
        """The first or the last offset of a queue."""
        result, fields, _ = self.ask(code, topic=topic, queueId=queue)
        if result != SUCCESS:
            raise BrokerError(f"no offset of {topic}: code {result}")
        return max(0, int(fields["offset"]))

    def committed(self, topic, queue):
        """The next offset of the consumer group; None if it has not read the queue."""
        result, fields, _ = self.ask(COMMITTED, consumerGroup=GROUP, topic=topic, queueId=queue, setZeroIfNotFound="false")
        return None if result == NO_OFFSET else int(fields["offset"])

    def messages(self, topic, queue):
        """All messages of a queue by offset."""
        found, at, end = {}, self.offset(FIRST, topic, queue), self.offset(END, topic, queue)
        while at < end:
            code, fields, body = self.ask(
                PULL, consumerGroup="TOOLS_CONSUMER", topic=topic, queueId=queue, queueOffset=at, maxMsgNums=32, sysFlag=4,
                commitOffset=0, suspendTimeoutMillis=0, subscription="*", subVersion=0, expressionType="TAG")
            if code != SUCCESS:
                raise BrokerError(f"no message at offset {at} of queue {queue} of {topic}: code {code}, {fields}")
            found |= {message.offset: copied(message) for message in decode(body)}
            at = max(found) + 1
        return found


def copied(message):
    """All that the copy of a message must have."""
    kept = {name: value for name, value in message.properties.items() if name not in OWN_PROPERTIES}
    return {"body": message.body, "flag": message.flag, "compressed": message.sys_flag & 1, "born": (message.born_ms, message.born_host),
            "properties": kept}


class RocketMq:
    """Apache RocketMQ with two brokers."""

    def __init__(self, work):
        self.work = work
        self.processes = Processes(work)
        self.endpoint = f"127.0.0.1:{PROXY}"

    def spawn(self, name, heap, main, *arguments):
        command = [*JAVA, f"-Xmx{heap}", f"-Duser.home={self.work / name}", "-cp", f"{CACHE}/rocketmq/lib/*",
                   f"org.apache.rocketmq.{main}", *arguments]
        self.processes.start(name, command, {"ROCKETMQ_HOME": str(self.work), "RMQ_PROXY_HOME": str(self.work)})

    def start(self):
        """Starts everything, and waits until the proxy serves clients."""
        self.spawn("namesrv", "256m", "namesrv.NamesrvStartup")
        self.processes.wait("the name server does not listen", START_SECONDS, lambda: listens(NAME_SERVER))
        for name, port in BROKERS.items():
            self.start_broker(name, port)
        self.processes.wait("the brokers are not registered", START_SECONDS, self.is_complete)
        settings = self.work / "proxy.json"
        settings.write_text(json.dumps({"rocketMQClusterName": "old", "namesrvAddr": f"127.0.0.1:{NAME_SERVER}", "proxyMode": "cluster",
                                        "localServeAddr": "127.0.0.1", "grpcServerPort": PROXY, "remotingListenPort": 8080}))
        self.spawn("proxy", "512m", "proxy.ProxyStartup", "-pc", settings)
        self.processes.wait("the proxy does not listen", START_SECONDS, lambda: listens(PROXY))

    def start_broker(self, name, port):
        data = self.work / name / "store"
        (data / "config").mkdir(parents=True)
        table = {topic: {"topicName": topic, "attributes": {"message.type": kind.upper()}, "order": False, "perm": 6,
                         "readQueueNums": QUEUES, "writeQueueNums": QUEUES, "topicFilterType": "SINGLE_TAG", "topicSysFlag": 0}
                 for topic, kind in TOPICS.items()}
        version = {"counter": 1, "stateVersion": 0, "timestamp": 1}
        (data / "config/topics.json").write_text(json.dumps({"dataVersion": version, "topicConfigTable": table}))
        policy = {"type": "CUSTOMIZED", "customizedRetryPolicy": {"next": PAUSES_MS}}
        groups = {GROUP: {"groupName": GROUP, "groupRetryPolicy": policy}}
        (data / "config/subscriptionGroup.json").write_text(json.dumps({"dataVersion": version, "subscriptionGroupTable": groups}))
        settings = {"brokerClusterName": "old", "brokerName": name, "brokerId": 0, "listenPort": port, "brokerIP1": "127.0.0.1",
                    "namesrvAddr": f"127.0.0.1:{NAME_SERVER}", "storePathRootDir": data, "storePathCommitLog": data / "commitlog",
                    "mappedFileSizeCommitLog": 64 << 20, "waitTimeMillsInSendQueue": 3000}
        path = self.work / f"{name}.conf"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.spawn(name, "1g", "broker.BrokerStartup", "-c", path)

    @staticmethod
    def is_complete():
        """Whether the name server knows all brokers."""
        body = Server(NAME_SERVER).ask(CLUSTER_INFO)[2]
        return all(f"127.0.0.1:{port}".encode() in body for port in BROKERS.values())


def queues(brokers):
    """The queues of a copy by number: each with its broker of RocketMQ and its number there."""
    return {queue * len(brokers) + at: (broker, queue) for queue in range(QUEUES) for at, broker in enumerate(brokers)}


def progress(brokers):
    """The next offset of the consumer group in all queues of RocketMQ."""
    return {(topic, number): broker.committed(topic, queue)
            for topic in TOPICS for number, (broker, queue) in queues(brokers).items()}


def settled_progress(brokers, slow):
    """The progress, once it has not changed for a while: RocketMQ notes acknowledgements some seconds later."""
    known, since, deadline = progress(brokers), time.monotonic(), time.monotonic() + 60 * slow
    while time.monotonic() < min(since + SETTLED_SECONDS, deadline):
        time.sleep(0.5)
        now = progress(brokers)
        if now != known:
            known, since = now, time.monotonic()
    return known


def differences(brokers, copy):
    """Sentences about all messages that differ between both sides."""
    for topic in TOPICS:
        for number, (broker, queue) in queues(brokers).items():
            there, here = broker.messages(topic, queue), copy.messages(topic, number)
            for offset in sorted(there.keys() | here.keys()):
                if there.get(offset) != here.get(offset):
                    yield f"{topic}, queue {number}, offset {offset}: {there.get(offset)} at RocketMQ, {here.get(offset)} here"


def start(language, name, work, endpoint, streams, slow, programs, user=None):
    """Starts a client program."""
    programs.append(clients.Program(language, name, work, endpoint, RATE, streams, user or {}))
    wait_until(lambda: is_ready(programs[-1]), 30 * slow)
    return programs[-1]


def move(rocketmq, cluster, work, seconds, slow, programs):
    """Moves everything. Returns the violations."""
    python = next(language for language in clients.LANGUAGES if language.name == "python")
    producing = [f"produce:sync:{kind}:{topic}" for topic, kind in TOPICS.items()]
    consuming = [f"simple:{kind}:{topic}:{GROUP}:*" for topic, kind in list(TOPICS.items())[:1]]
    producers = start(python, "producers", work, rocketmq.endpoint, producing, slow, programs)
    before = start(python, "before", work, rocketmq.endpoint, consuming, slow, programs)
    time.sleep(seconds)
    command = ("mirror", "create", "old", "--from", f"rocketmq://127.0.0.1:{NAME_SERVER}", "--topics", "*", "--groups", "*")
    cluster.run(*command, "--endpoint", cluster.endpoint)
    say("the mirror copies; the old cluster still gets messages")
    events = before.close(60 * slow)
    time.sleep(seconds)
    events += producers.close(60 * slow)

    brokers = [Server(port) for port in BROKERS.values()]
    expected = settled_progress(brokers, slow)
    cluster.run("mirror", "promote", "old", "--yes", "--endpoint", cluster.endpoint, timeout=120)
    copy = Server(cluster.base_port + BROKER_PORT, cluster.protection)
    found = list(differences(brokers, copy))
    for (topic, number), offset in expected.items():
        here = copy.committed(topic, number)
        if offset is not None and here != offset:
            found.append(f"{GROUP} is at offset {offset} of queue {number} of {topic} at RocketMQ, and at {here} here")
    pauses = cluster.ask("group", "describe", GROUP)["retry"]
    if pauses != ",".join(f"{ms // 1000}s" for ms in PAUSES_MS):
        found.append(f"{GROUP} has the pauses {PAUSES_MS} at RocketMQ, and {pauses} here")
    read = sum(offset or 0 for offset in expected.values())
    acked = len(checks.acked(events))
    say(f"{acked} messages were sent, of which {GROUP} has read {read}: it continues here")
    if not 0 < read < acked:
        found.append("the consumer group should have read some messages, and not all")

    user = cluster.client_environment(GROUP)
    for resource in (f"group:{GROUP}", *(f"topic:{topic}" for topic in TOPICS)):
        cluster.allow(GROUP, resource, "subscribe")
    after = start(python, "after", work, cluster.endpoint, consuming, slow, programs, user)
    wait_until(lambda: not any(checks.acked_is_delivered(events + after.events())), 60 * slow)
    events += after.close(60 * slow)
    for check in (checks.acked_is_delivered, checks.nothing_else_is_delivered, checks.content_is_intact):
        found += check(events)
    return found


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", help="the ledgermq binary (default: the release build)")
    parser.add_argument("--seconds", type=float, default=10, help="how long messages are sent before the mirror, and after [%(default)s]")
    protection.add_flag(parser)
    parser.add_argument("--keep", action="store_true", help="keep histories, logs and data even if everything held")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def main():
    options = parse()
    slow = float(os.environ.get("LEDGERMQ_SLOW", "1"))
    binary = pathlib.Path(options.binary or default_binary()).resolve()
    if not binary.exists():
        print(f"{binary} does not exist: run `make build` first", file=sys.stderr)
        return 2
    if not options.inside:
        install("rocketmq")
        clients.prepare_python()
        command = private_network([sys.executable, "-B", __file__, *sys.argv[1:], "--inside"])
        os.execvp(command[0], command)
    enable_loopback()
    work = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-moving-"))
    rocketmq = RocketMq(work)
    cluster = Cluster(binary, work / "data", free_base_port(NODES), slow, protection=protection.chosen(options, binary, work))
    programs, found = [], ["not run to its end"]
    try:
        say("starting RocketMQ, which has neither TLS nor access control here")
        rocketmq.start()
        cluster.start(NODES)
        found = move(rocketmq, cluster, work, options.seconds, slow, programs)
        for sentence in found[:SHOWN]:
            print(f"VIOLATED: {sentence}")
        print(f"moving from RocketMQ: {f'{len(found)} violations' if found else 'everything held'}")
        return 1 if found else 0
    except (BrokerError, ClusterError, OSError, subprocess.SubprocessError) as error:
        print(f"cannot finish the run: {error}", file=sys.stderr)
        return 2
    finally:
        for program in programs:
            if program.process.poll() is None:
                program.process.kill()
                program.process.wait()
        cluster.stop()
        rocketmq.processes.stop()
        if found or options.keep:
            print(f"histories, logs and data are in {work}")
        else:
            subprocess.run(["rm", "-rf", "--", str(work)], check=False)


if __name__ == "__main__":
    sys.exit(main())
