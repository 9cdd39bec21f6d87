"""Backs up a cluster of three real nodes under load, restores the backups, and compares them message by message.

The backups go to a directory and to an S3 server. Each is restored into a new cluster.

    scripts/check/backup.py --binary PATH [--tools DIR] [--short] [--unprotected] [--keep]

`make check-backup` runs it. If necessary, it installs moto's S3 server in a Python environment in DIR. Exit codes: 0:
everything held. 1: a check failed. 2: the run could not start or finish.
"""

import argparse
import hashlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import venv
from concurrent.futures import ThreadPoolExecutor

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / directory) for directory in ("interop", "scripts")]
import cluster as local  # pylint: disable=wrong-import-position
import protection  # pylint: disable=wrong-import-position
from clients import CACHE  # pylint: disable=wrong-import-position
from testbench.free_ports import free_base_port

BEGAN = time.monotonic()
S3_PACKAGE = "moto[s3,server]==5.2.5"
BUCKET = "backups"
SLOW = float(os.environ.get("LEDGERMQ_SLOW", "1"))
COMMAND_SECONDS = 300
QUEUES = 4
BULK_BYTES, BULK_LOG_BYTES = 65536, 140 << 20
# Long enough that a message still waits when the backups are made, even on a busy machine with two cores.
DUE_SECONDS = 200
# The rate at which a part of 8 MiB takes 40 s.
SLOW_BYTES = (8 << 20) // 40


class Failed(Exception):
    """A check failed."""


def say(text):
    print(f"{time.monotonic() - BEGAN:6.1f} s  {text}", flush=True)


def check(holds, what):
    if not holds:
        raise Failed(what)


class Cluster(local.Cluster):
    """A cluster whose messages are compared."""

    def another(self, data, nodes=3):
        """A cluster with the same protection, on other ports."""
        return Cluster(self.binary, data, free_base_port(nodes), self.slow, protection=self.protection)

    def run(self, *arguments, code=0, timeout=COMMAND_SECONDS, environment=None):
        """Runs a command, and returns its output. The exit code must be `code`."""
        done = self.attempt(*arguments, timeout=timeout, environment=environment)
        if done.returncode != code:
            raise Failed(f"{' '.join(done.args)} failed: expected exit code {code}, got {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout if code == 0 else done.stderr

    def ask(self, *arguments, **how):
        """As `run`, against this cluster, with JSON output. Several lines are returned as a list."""
        said = self.run(*arguments, "--endpoint", self.endpoint, "-o", "json", **how)
        values = [json.loads(line) for line in said.splitlines()]
        return values[0] if len(values) == 1 else values

    def restore(self, place, nodes, environment=None):
        """Restores a backup into this cluster, and starts it."""
        self.run("cluster", "restore", place, "--data", self.data, "--nodes", nodes, "--base-port", self.base_port,
                 environment=environment)
        self.start(nodes)

    def stop(self):
        # A failed restore leaves no cluster.
        self.attempt("local", "stop", "--data", self.data, timeout=60)

    def messages(self, topic):
        """Every message of every queue: {queue: [(offset, id, body), ...]}."""
        found = {}
        for state in self.ask("topic", "describe", topic)["queues"]:
            queue, offset, end = state["queue"], state["first_offset"], state["next_offset"]
            listed = []
            while offset < end:
                page = self.ask("message", "query", topic, "--queue", queue, "--offset", offset, "--limit", 500)
                listed += [(it["offset"], it["message_id"], it["body"]) for it in page["messages"]]
                check(listed and listed[-1][0] >= offset, f"{topic}: no message in queue {queue} at offset {offset}")
                offset = listed[-1][0] + 1
            found[queue] = listed
        return found

    def progress(self, group):
        """The cursors of a consumer group: {(topic, queue): (acknowledged, next, in flight)}."""
        queues = self.ask("group", "describe", group)["queues"]
        return {
            (it["topic"], it["queue"]): (it["acked_offset"], it["next_offset"], it["in_flight"]) for it in queues
        }

    def timers(self):
        """The delayed messages that outlast the run, with their times."""
        return [(it["message_id"], it["due_unix_ms"]) for it in self.ask("timer", "list", "--from", "12h")["timers"]]

    def transactions(self):
        return sorted(it["message_id"] for it in self.ask("transaction", "list")["transactions"])


class Load:
    """Sends and receives in the background, and records the answers to the sends."""

    def __init__(self, cluster):
        self.cluster, self.stopping, self.sent, self.failure = cluster, threading.Event(), {}, None
        self.threads = [threading.Thread(target=self.keep, args=(work,)) for work in (self.send, self.receive)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def keep(self, work):
        round_ = 0
        while not self.stopping.is_set():
            round_ += 1
            try:
                work(round_)
            except (Failed, subprocess.TimeoutExpired) as error:
                self.failure = error
                return

    def send(self, round_):
        # Topics are created all the time: if a backup has messages of a topic, it must have the topic too.
        self.cluster.ask("topic", "create", f"made-{round_}", "--queues", 1)
        self.cluster.ask("send", f"made-{round_}", "--body", f"of made-{round_}")
        answer = self.cluster.ask("send", "orders", "--body", f"load {round_} of {{i}}", "--count", 40)
        self.sent[round_] = answer

    def receive(self, _):
        arguments = ("receive", "orders", "--group", "loaded", "--max", 50, "--wait", "1s", "--endpoint", self.cluster.endpoint)
        done = self.cluster.attempt(*arguments)
        # With 3 it has found no message.
        check(done.returncode in (0, 3), f"a receive failed: {done.stderr}")


class S3Server:
    """moto's S3 server, as a separate process."""

    def __init__(self, tools):
        self.python = tools / "bin" / "python"
        if not (tools / "bin" / "moto_server").exists():
            say("installing an S3 server")
            venv.create(tools, with_pip=True)
            subprocess.run([self.python, "-m", "pip", "install", "-q", S3_PACKAGE], check=True)
        self.port = free_base_port(1)
        self.process = subprocess.Popen(
            [tools / "bin" / "moto_server", "-H", "127.0.0.1", "-p", str(self.port)],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )
        self.environment = {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}", "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "check", "AWS_SECRET_ACCESS_KEY": "check",
        }
        for _ in range(300):
            try:
                with socket.create_connection(("127.0.0.1", self.port), timeout=1):
                    break
            except OSError:
                time.sleep(0.1)
        self.ask(f"s3.create_bucket(Bucket='{BUCKET}')")

    def ask(self, expression):
        """Evaluates an expression in which `s3` is boto3's client."""
        client = f"boto3.client('s3', endpoint_url='http://127.0.0.1:{self.port}')"
        script = f"import boto3, json\ns3 = {client}\nprint(json.dumps({expression}, default=str))"
        environment = {**os.environ, **self.environment, "AWS_DEFAULT_REGION": "us-east-1"}
        done = subprocess.run([self.python, "-c", script], check=True, env=environment, stdout=subprocess.PIPE)
        return json.loads(done.stdout)

    def unfinished(self):
        return self.ask(f"s3.list_multipart_uploads(Bucket='{BUCKET}').get('Uploads', [])")

    def stop(self):
        self.process.terminate()
        self.process.wait()


class SlowLine(threading.Thread):
    """A proxy for a port that limits the rate of each connection, in bytes per second: to the port, and back."""

    def __init__(self, port, rate, rate_back=None):
        super().__init__(daemon=True)
        self.rate_back = rate_back
        self.to, self.rate, self.listener = port, rate, socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]

    def run(self):
        while True:
            try:
                near, _ = self.listener.accept()
            except OSError:
                return
            far = socket.create_connection(("127.0.0.1", self.to))
            threading.Thread(target=self.pass_on, args=(near, far, self.rate), daemon=True).start()
            threading.Thread(target=self.pass_on, args=(far, near, self.rate_back), daemon=True).start()

    @staticmethod
    def pass_on(one, other, rate):
        try:
            # The bytes of a hundredth of a second.
            while came := one.recv(max(16384, int(rate) // 100) if rate else 1 << 20):
                other.sendall(came)
                time.sleep(len(came) / rate if rate else 0)
            other.shutdown(socket.SHUT_WR)
        except OSError:
            one.close()
            other.close()


def hold(source):
    """Leases some messages for an hour with a client that is killed, so that it neither acknowledges nor nacks them."""
    process = source.spawn("receive", "orders", "--group", "holder", "--max", 1000, "--invisible", "1h", "--no-ack", "--wait", "60s",
                           "--endpoint", source.endpoint, stdout=subprocess.DEVNULL)
    deadline = time.time() + 30 * SLOW
    while time.time() < deadline and not any(it[2] for it in source.progress("holder").values()):
        time.sleep(0.1)
    process.kill()
    process.wait()


def fill(source):
    """Sends enough that the log has several segments, and that files go to a bucket in several parts."""
    source.ask("topic", "create", "bulk", "--queues", 1)
    while (missing := BULK_LOG_BYTES // BULK_BYTES - end_of(source, "bulk")) > 0:
        source.ask("bench", "send", "--topic", "bulk", "--size", BULK_BYTES, "--in-flight", 16, "--messages", missing)


def end_of(cluster, topic):
    return sum(it["next_offset"] for it in cluster.ask("topic", "describe", topic)["queues"])


def prepare(source, is_short):
    """Creates messages of every kind, also some in flight."""
    fill(source)
    for topic, kind in (("orders", "mixed"), ("later", "delay"), ("halves", "transaction")):
        source.ask("topic", "create", topic, "--queues", QUEUES, "--type", kind)
    for group in ("reader", "loaded", "holder"):
        source.ask("group", "create", group)
    source.ask("send", "orders", "--body", "first {i}", "--count", 300)
    source.run("receive", "orders", "--group", "reader", "--max", 120, "--wait", "5s", "--endpoint", source.endpoint)
    hold(source)
    source.ask("send", "later", "--body", "due tomorrow", "--delay", "24h")
    timers, due = source.timers(), None
    if not is_short:
        due = time.time() + DUE_SECONDS
        source.ask("send", "later", "--body", "due soon", "--delay", f"{DUE_SECONDS}s")
    source.ask("send", "halves", "--body", "undecided", "--transaction", "leave-open")
    return {"due": due, "timers": timers, "holder": source.progress("holder"), "reader": source.progress("reader"),
            "transactions": source.transactions(), "bulk": end_of(source, "bulk")}


def compare(name, source_messages, before, restored, known):
    """Checks that the restored cluster has all messages from before the backup, and after them only messages that were sent
    next."""
    found = restored.messages("orders")
    check(found.keys() == source_messages.keys(), f"{name}: queues {sorted(found)}")
    more = 0
    for queue, listed in found.items():
        source = source_messages[queue]
        check(listed == source[: len(listed)], f"{name}: queue {queue} differs from the source")
        check(len(listed) >= before[queue], f"{name}: queue {queue} has {len(listed)} of {before[queue]} messages")
        more += len(listed) - before[queue]
    check(restored.progress("reader") == known["reader"], f"{name}: the cursors of the consumer group reader differ")
    holder = restored.progress("holder")
    check(holder == known["holder"], f"{name}: expected leases {known['holder']}, got {holder}")
    check(any(flight for _, _, flight in holder.values()), f"{name}: there are no leases")
    check(end_of(restored, "bulk") == known["bulk"], f"{name}: bulk ends at {end_of(restored, 'bulk')}")
    check(restored.transactions() == known["transactions"], f"{name}: half messages {restored.transactions()}")
    check(known["timers"] and restored.timers() == known["timers"], f"{name}: delayed messages {restored.timers()}")
    total = sum(map(len, found.values()))
    say(f"{name}: {total} messages are equal, {more} of them sent during the backup")


def on_time(name, restored, known):
    """Checks that delayed messages arrive on time."""
    early = time.time() < known["due"] - 1
    states = {it["queue"]: it["next_offset"] for it in restored.ask("topic", "describe", "later")["queues"]}
    check(not (early and any(states.values())), f"{name}: a delayed message is early")
    deadline = time.time() + max(0, known["due"] - time.time()) + 60
    while time.time() < deadline:
        bodies = [body for listed in restored.messages("later").values() for _, _, body in listed]
        if bodies:
            break
        time.sleep(0.5)
    check(bodies == ["due soon"], f"{name}: these delayed messages arrived: {bodies}")


def goes_on(name, restored):
    """Checks that new messages follow the restored ones."""
    ends = {it["queue"]: it["next_offset"] for it in restored.ask("topic", "describe", "orders")["queues"]}
    restored.ask("send", "orders", "--body", "after the restore", "--count", 8)
    restored.ask("topic", "create", "made-afterwards")
    after = {it["queue"]: it["next_offset"] for it in restored.ask("topic", "describe", "orders")["queues"]}
    check(sum(after.values()) == sum(ends.values()) + 8, f"{name}: 8 messages went from {ends} to {after}")
    digest = restored.ask("cluster", "digest", "--wait", "30s")
    check(all(it["verdict"] == "equal" for it in digest["groups"]), f"{name}: {digest}")
    say(f"{name}: the cluster works, and its replicas are equal")


def ids_are_fresh(name, restored, made):
    """Checks that no new topic gets an id that messages in the backup have."""
    for topic in (f"fresh-{number}" for number in range(made + 2)):
        restored.ask("topic", "create", topic, "--queues", 1)
        ends = restored.ask("topic", "describe", topic)["queues"]
        check(not any(it["next_offset"] for it in ends), f"{name}: the new topic {topic} has messages: {ends}")


def made_topics(name, restored, made):
    """Checks that every topic created under load has its message, or none yet."""
    known = {it["name"] for it in restored.ask("topic", "list")["topics"]}
    held = 0
    for topic in (f"made-{round_}" for round_ in range(1, made + 2)):
        bodies = [it[2] for listed in restored.messages(topic).values() for it in listed] if topic in known else []
        check(bodies in ([], [f"of {topic}"]), f"{name}: {topic} has {bodies}")
        held += len(bodies)
    say(f"{name}: {held} topics created under load have their message")


def with_older_meta(early, late, to):
    """Creates a backup in which meta is older than the messages, as a wrong order of the Raft groups would."""
    shutil.copytree(late, to)
    shutil.rmtree(to / "groups" / "meta")
    shutil.copytree(early / "groups" / "meta", to / "groups" / "meta")

    def manifest(of):
        return json.loads((of / "manifest.json").read_text().splitlines()[0])

    mixed = manifest(late)
    mixed["groups"][-1] = manifest(early)["groups"][-1]
    first = json.dumps(mixed)
    seal = json.dumps({"sha256": hashlib.sha256(first.encode()).hexdigest()})
    (to / "manifest.json").write_text(f"{first}\n{seal}\n")
    return to


def wrong_order_is_found(source, scratch, early, late, made):
    """Checks that the comparison finds a wrong order of the Raft groups."""
    mixed = with_older_meta(early, late, scratch / "mixed")
    restored = source.another(scratch / "restored-mixed")
    restored.restore(mixed, 1)
    try:
        ids_are_fresh("wrong order", restored, made)
    except Failed as found:
        say(f"found, as expected: {found}")
        return
    finally:
        restored.stop()
    raise Failed("a backup with an old meta group was not recognized")


def flip(path):
    with open(path, "r+b") as file:
        file.seek(os.path.getsize(path) // 2)
        byte = file.read(1)
        file.seek(-1, os.SEEK_CUR)
        file.write(bytes([byte[0] ^ 1]))


def refusals(source, scratch, backup):
    """Checks that unsuitable backups and directories are refused with a clear message, and that nothing is changed."""
    target = scratch / "refused"

    def refused(from_, words, code=1):
        said = source.run("cluster", "restore", from_, "--data", target, code=code)
        check(words in said, f"expected {words!r} in {said!r}")
        check(not any(target.glob("*/data/groups")), f"{words}: something was restored")
        say(f"refused: {said.strip()[:150]}")

    cut = scratch / "cut"
    shutil.copytree(backup, cut)
    (cut / "manifest.json").unlink()
    refused(cut, "is incomplete")
    for pattern in ("groups/g1/log/*", "groups/g1/tables/*.sst", "groups/meta/tables/MANIFEST*", "manifest.json"):
        flipped = scratch / "flipped"
        shutil.rmtree(flipped, ignore_errors=True)
        shutil.copytree(backup, flipped)
        flip(sorted(flipped.glob(pattern))[0])
        refused(flipped, "is damaged")
    old = scratch / "old"
    shutil.copytree(backup, old)
    text = (old / "manifest.json").read_text().replace('"format":2', '"format":0', 1)
    (old / "manifest.json").write_text(text)
    refused(old, "has format 0, and this build reads the formats 1 and 2 only")
    (scratch / "nothing").mkdir()
    refused(scratch / "nothing", "there is no backup", code=3)

    said = source.run("cluster", "restore", backup, "--data", source.data, code=2)
    check("a cluster runs in" in said, said)
    config = source.data / "node1" / "node.toml"
    said = source.run("cluster", "restore", backup, "--config", config, code=1)
    check("is in use by another process" in said, said)
    (target / "node1" / "data" / "groups").mkdir(parents=True)
    said = source.run("cluster", "restore", backup, "--data", target, code=2)
    check("is not empty" in said, said)
    say("refused: a live cluster, and a directory that is not empty")
    said = source.run("cluster", "backup", backup, "--endpoint", source.endpoint, code=2)
    check("contains a complete backup already" in said, said)


def cut_short_and_go_on(source, scratch):
    """Checks that the same command continues a backup that was killed."""
    to = scratch / "resumed"
    process = source.spawn("cluster", "backup", to, "--rate", "20MiB", "--endpoint", source.endpoint,
                           stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    deadline = time.time() + 60 * SLOW
    while time.time() < deadline and len([it for it in to.glob("groups/*/log/*") if it.suffix == ""]) < 2:
        check(process.poll() is None, "the slow backup ended before it could be killed")
        time.sleep(0.02)
    process.kill()
    process.wait()
    check(not (to / "manifest.json").exists(), "a killed backup has a manifest")
    saved = source.ask("cluster", "backup", to)
    check(saved["kept_bytes"] > 0, f"no file of the first attempt was reused: {saved}")
    check((to / "manifest.json").exists(), "no manifest")
    say(f"killed and continued: {saved['kept_bytes']} bytes were reused, {saved['sent_bytes']} were sent")


def interrupted(source, server):
    """Checks that a backup stopped with SIGTERM leaves no unfinished upload in a bucket."""
    process = source.spawn("cluster", "backup", f"s3://{BUCKET}/interrupted", "--rate", "20MiB", "--endpoint", source.endpoint,
                           environment=server.environment, stderr=subprocess.PIPE, text=True)
    while not server.unfinished():
        check(process.poll() is None, "the slow backup ended before it could be interrupted")
    process.terminate()
    said = process.communicate()[1]
    check(process.returncode == 1 and "repeat the command to continue" in said, f"{process.returncode}: {said}")
    left = server.unfinished()
    check(not left, f"an interrupted backup left {left}")
    say("interrupted: no unfinished upload is left")


def slow_line(source, server, scratch):
    """Checks that the upload of a part may take any time, as long as its bytes move."""
    small = source.another(scratch / "small")
    try:
        small.start(1)
        small.ask("topic", "create", "orders", "--queues", 1)
        small.ask("send", "orders", "--body", "x" * 65000, "--count", 140)
        line = SlowLine(server.port, SLOW_BYTES)
        line.start()
        environment = {**server.environment, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{line.port}"}
        saved = small.ask("cluster", "backup", f"s3://{BUCKET}/slow", environment=environment)
        line.listener.close()
        check(saved["took_ms"] > 30_000, f"the connection was not slow: {saved}")
        say(f"a slow connection: {saved['bytes']} bytes in {saved['took_ms']} ms")
    finally:
        small.stop()


def old_messages(source, server, scratch):
    """Checks that a restored cluster reads the old messages of the original from S3, and never changes its objects, while both
    write to one place."""
    environment = {
        **server.environment, "LEDGERMQ_TIER__PLACE": f"s3://{BUCKET}/old", "LEDGERMQ_TIER__LOCAL_MS": "0",
        "LEDGERMQ_RETENTION__CHECK_INTERVAL_MS": "1s",
        # Only whole segments below a snapshot leave the disk.
        "LEDGERMQ_LOG__SEGMENT_BYTES": "64MiB", "LEDGERMQ_RAFT__SNAPSHOT_LOG_BYTES": "8MiB",
        "LEDGERMQ_RAFT__SNAPSHOT_ENTRIES_KEPT": "1",
    }
    original, restored = source.another(scratch / "old-original"), source.another(scratch / "old-restored")
    for cluster in (original, restored):
        cluster.environment.update(environment)
    backup = scratch / "old-backup"

    def objects():
        listed = f"s3.list_objects_v2(Bucket='{BUCKET}', Prefix='old/').get('Contents', [])"
        return dict(server.ask(f"[(it['Key'], it['ETag']) for it in {listed} if not it['Key'].endswith('/place')]"))

    def send(cluster):
        cluster.ask("send", "old", "--body", "{i} " + "x" * 65000, "--count", 1300)

    def send_until_uploaded(*clusters):
        """Lets the clusters send at the same time, until each has written an object."""
        before = objects()
        with ThreadPoolExecutor() as pool:
            list(pool.map(send, clusters))
        deadline = time.time() + 120 * SLOW
        # The name of an object contains the id of its cluster.
        while len({name.split("/")[1] for name in objects().keys() - before.keys()}) < len(clusters):
            check(time.time() < deadline, "old messages are not uploaded")
            time.sleep(0.5)

    try:
        original.start(1)
        original.ask("topic", "create", "old", "--tier", "--queues", 1)
        send_until_uploaded(original)
        first, deadline = original.data / "node1/data/groups/g1/log/00000000000000000000.log", time.time() + 60 * SLOW
        while first.exists():
            check(time.time() < deadline, "old messages stay on the disk")
            time.sleep(0.5)
        sent = original.messages("old")
        original.ask("cluster", "backup", backup)
        of_original = objects()
        restored.restore(backup, 1)
        check(restored.messages("old") == sent, "the restored cluster has other old messages")
        send_until_uploaded(original, restored)
        changed = of_original.items() - objects().items()
        check(not changed, f"the restored cluster has changed objects of the original: {changed}")
        for cluster in (original, restored):
            cluster.run("tier", "check", "--endpoint", cluster.endpoint)
    finally:
        original.stop()
        restored.stop()
    say(f"old messages: beside the original, the restored cluster reads {len(of_original)} of its objects, and writes its own")


def by_configuration(source, scratch, backup):
    """Checks that a node with the same configuration finds the restored data: on a new volume that only an environment variable
    names."""
    data, config = scratch / "volume", scratch / "one.toml"
    (data / "lost+found").mkdir(parents=True)
    node = source.another(data)
    ports = zip(("grpc", "http", "peer"), range(node.base_port, node.base_port + 3), strict=True)
    sections = [f'[{name}]\nbind = "127.0.0.1:{port}"' for name, port in ports]
    config.write_text("\n".join(["[cluster]", "broker_groups = 2", *sections, ""]))
    node.environment["LEDGERMQ_NODE__DATA"] = str(data)
    node.run("cluster", "restore", backup, "--config", config)
    process = node.spawn("serve", "--config", config, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        deadline = time.time() + 60 * SLOW
        while True:
            try:
                topics = {it["name"] for it in node.ask("topic", "list")["topics"]}
                break
            except Failed:
                check(process.poll() is None and time.time() < deadline, "the restored node did not start")
                time.sleep(0.1)
        check("orders" in topics, f"the node did not find the restored data: it has the topics {topics}")
    finally:
        process.terminate()
        process.wait()
    say("by configuration: the node serves the restored data")


def by_seeds(source, scratch, backup):
    """Checks that nodes without ids restore a backup together, as the pods of the chart do. One is interrupted, and one loses its
    data later: it must join the running cluster, even if the backup is gone."""
    processes, node = {}, source.another(scratch)
    ports = [node.base_port + 10 * number for number in range(3)]
    seeds = [f"127.0.0.1:{port + 2}" for port in ports]
    datas, configs = ([scratch / f"pod-{number}{end}" for number in range(3)] for end in ("", ".toml"))
    for number, port in enumerate(ports):
        binds = zip(("grpc", "http", "peer"), range(port, port + 3), strict=True)
        sections = [f'[{name}]\nbind = "127.0.0.1:{at}"' for name, at in binds]
        own = f'[node]\nname = "pod-{number}"\ndata = "{datas[number]}"'
        # The number of broker groups comes from the backup.
        lines = [f"[cluster]\nseeds = {json.dumps(seeds)}", own, '[log]\nsegment_bytes = "128MiB"', *sections, ""]
        configs[number].write_text("\n".join(lines))

    def begin(number, *command, **output):
        processes[number] = node.spawn(*command, "--config", configs[number], **output)

    def restore(number, place=backup):
        begin(number, "cluster", "restore", place, "--if-new", stdout=subprocess.PIPE, text=True)

    def ended(number):
        said = processes[number].communicate(timeout=300)[0]
        check(processes[number].returncode == 0, f"pod-{number}: exit code {processes[number].returncode}: {said}")
        return said

    def serve(number):
        begin(number, "serve", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def joined(number):
        deadline = time.time() + 60 * SLOW
        while True:
            try:
                return node.ask("cluster", "add-node", f"pod-{number}", "--wait", "60s")
            except Failed:
                # The first node may not listen yet.
                if time.time() > deadline:
                    raise
                time.sleep(0.2)

    try:
        restore(0)
        deadline = time.time() + 60 * SLOW
        while not (datas[0] / "restoring").exists():
            check(processes[0].poll() is None and time.time() < deadline, "the first restore does not begin")
            time.sleep(0.05)
        processes[0].kill()
        processes[0].communicate()
        for number in range(3):
            restore(number)
        for number in range(3):
            check("restored the backup" in ended(number), f"pod-{number} was not restored")
            serve(number)
        for number in range(3):
            joined(number)
        topics = {it["name"] for it in node.ask("topic", "list")["topics"]}
        check("orders" in topics, f"the restored cluster has the topics {topics}")

        processes[2].terminate()
        processes[2].wait()
        shutil.rmtree(datas[2])
        restore(2, scratch / "deleted-backup")
        said = ended(2)
        check("nothing was restored" in said and not (datas[2] / "groups").exists(), f"a running cluster got old data: {said}")
        serve(2)
        check(joined(2)["node"]["id"] > 3, "the node has its old id, and so its old votes")
    finally:
        for process in processes.values():
            process.terminate()
            process.wait()
    say("by seeds: three nodes restored the backup together, and one that lost its data joined them")


def run(source, tools, scratch, is_short):
    clusters = [source]
    server = S3Server(tools)
    try:
        source.start(3, "--groups", 2)
        known = prepare(source, is_short)
        say("the source cluster runs, with messages of every kind")
        directory, bucket, early = scratch / "backup", f"s3://{BUCKET}/nightly/one", scratch / "early"
        source.ask("cluster", "backup", early)
        # Objects that a new volume or a console creates must not disturb the backup.
        (directory / "lost+found").mkdir(parents=True)
        (directory / "lost+found" / "#12").write_text("found by fsck")
        server.ask(f"s3.put_object(Bucket='{BUCKET}', Key='nightly/one/')")
        with Load(source) as load:
            while len(load.sent) < 2 and not load.failure:
                time.sleep(0.1)
            before = {queue: len(listed) for queue, listed in source.messages("orders").items()}
            for place in (directory, bucket):
                saved = source.ask("cluster", "backup", place, "--rate", "40MiB", environment=server.environment)
                check([it["name"] for it in saved["groups"]][-1] == "meta", f"meta is not last: {saved}")
                check(all(it["node"] for it in saved["groups"]), f"{saved}")
                check(saved["bytes"] > BULK_LOG_BYTES, f"{place}: only {saved['bytes']} bytes")
                say(f"{place}: {saved['files']} files, {saved['bytes']} bytes in {saved['took_ms']} ms under load")
            rounds = len(load.sent)
        check(is_short or time.time() < known["due"], "the backups took too long: the delayed message is already due")
        check(load.failure is None, f"the load failed: {load.failure}")
        check(rounds > 2, "there was no load during the backup")
        source_messages = source.messages("orders")
        cut_short_and_go_on(source, scratch)
        interrupted(source, server)
        if not is_short:
            slow_line(source, server, scratch)
        old_messages(source, server, scratch)
        refusals(source, scratch, directory)
        source.stop()
        restores = [("bucket", bucket, 3), ("directory", directory, 3), ("one node", directory, 1)]
        for name, place, nodes in restores[:1] if is_short else restores:
            restored = source.another(scratch / f"restored-{len(clusters)}")
            clusters.append(restored)
            restored.restore(place, nodes, server.environment)
            # docs/backup.md asks for this. Otherwise these nodes of the original count as dead, and their replicas cannot be compared.
            for lacking in range(nodes + 1, 4):
                restored.ask("cluster", "remove-node", lacking, "--yes")
            compare(name, source_messages, before, restored, known)
            made_topics(name, restored, rounds)
            ids_are_fresh(name, restored, rounds)
            if not is_short:
                on_time(name, restored, known)
            goes_on(name, restored)
            restored.stop()
            for node in range(1, nodes + 1):
                restored.run("log", "check", restored.data / f"node{node}" / "data")
            say(f"{name}: its logs are undamaged")
        by_configuration(source, scratch, directory)
        by_seeds(source, scratch, directory)
        wrong_order_is_found(source, scratch, early, directory, rounds)
    finally:
        server.stop()
        for cluster in clusters:
            cluster.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=pathlib.Path, required=True)
    parser.add_argument("--tools", type=pathlib.Path, default=CACHE / "backup-tools")
    parser.add_argument("--short", action="store_true", help="leave out the slow connection, the wait for a delayed message, "
                        "and two of three comparisons")
    protection.add_flag(parser)
    parser.add_argument("--keep", action="store_true", help="keep the directories")
    arguments = parser.parse_args()
    scratch = pathlib.Path(tempfile.mkdtemp(prefix="ledgermq-check-backup-"))
    try:
        binary = arguments.binary.absolute()
        source = Cluster(binary, scratch / "source", free_base_port(), SLOW, protection=protection.chosen(arguments, binary, scratch))
        run(source, arguments.tools.absolute(), scratch, arguments.short)
    except Failed as error:
        print(f"FAILED: {error}", file=sys.stderr)
        return 1
    except (local.ClusterError, OSError, subprocess.SubprocessError) as error:
        print(f"cannot finish the run: {error}", file=sys.stderr)
        return 2
    finally:
        if not arguments.keep:
            shutil.rmtree(scratch, ignore_errors=True)
    say("everything held")
    return 0


if __name__ == "__main__":
    sys.exit(main())
