"""Steps that must change nothing for users: restarts, failovers, moves, backups and mirrors."""

import signal
import subprocess
import time
from itertools import takewhile
from pathlib import Path

from broker import REQUEST_SECONDS
from model import State
from model_topic import Stage
from outcomes import Unknown, eventually, expect, require
from program import Program
from settings import SHORT_MS, SMALL_LIMITS
from steps_consumer import pull, pull_queue, pull_retries
from steps_timers import renew_handles
from world import World

MIRROR = "oracle"
# More than the ten seconds in which a mirror looks at its source.
MIRROR_ROUND_SECONDS = 15
UPDATES = ("update-topic", "apply")


def cluster(world: World, nodes: int = 1, broker_groups: int = 1, small: str | None = None) -> None:
    """The first step of every program."""
    world.model.broker_groups = broker_groups
    world.configuration |= SMALL_LIMITS[small] if small else {}
    if small == "retention":
        world.model.default_retention = SHORT_MS / 1000
    world.broker = world.new_broker(nodes)
    world.broker.start("--groups", broker_groups)


def use_node(world: World, node: int = 2) -> None:
    """The next requests go to this node. It may learn of changed settings a moment later than the last one."""
    broker = world.broker
    require(1 < broker.nodes >= node)
    topics = broker.get("/topics", all="true")
    broker.use(node)
    world.eventually(lambda: expect(broker.get("/topics", all="true") == topics, "topic list", f"node {node} has other topics"))


def restart(world: World, kill: bool = False) -> None:
    """Stops or kills all nodes."""
    for node in range(world.broker.nodes if kill else 0):
        world.broker.local("kill", node + 1)
    world.broker.stop()
    world.broker.start()


def failover(world: World, raft_group: str = "g1") -> None:
    broker = world.broker
    require(broker.nodes > 1)
    leader = next((group["leader"] for group in broker.get("/cluster")["groups"] if group["name"] == raft_group), 0)
    require(leader)
    broker.local("kill", leader)
    broker.local("restart", leader)
    broker.await_leaders()


def add_broker_group(world: World) -> None:
    """It has one replica, which `move-replica` can move."""
    world.broker.command("cluster", "add-groups", 1, "--nodes", 1)
    world.broker.await_leaders()
    world.model.broker_groups += 1


def move_replica(world: World) -> None:
    broker = world.broker
    placed = [group for group in broker.get("/cluster")["groups"] if len(group["placement"]) == 1]
    require(placed and broker.nodes > 1)
    [node] = placed[0]["placement"]
    broker.command("cluster", "move-replica", placed[0]["name"], "--from", node, "--to", node % broker.nodes + 1, "--yes")
    broker.await_leaders()


def restore(world: World) -> None:
    """Makes a backup, and continues with a cluster that is restored from it."""
    # A mirror refuses a restored source.
    require(not world.copy)
    backup = world.new_path()
    world.broker.command("cluster", "backup", backup)
    _continue_from(world, backup)


def restore_busy(world: World, group: str, topic: str) -> None:
    """In the middle of a backup, a consumer of RocketMQ 4 fails on all its messages. After the restore each of them
    must come again: from the topic, as a retry, or both."""
    reader, source = world.group(group), world.topic(topic)
    require(not world.copy and world.model.broker_groups > 1 and source.type != "lite" and reader.owed(source))
    # Whole segments would take too long at this rate.
    require(not any(past.name in ("churn", "fill-disk") for past in world.history))
    pull_retries(world, group)
    backup, nodes = world.new_path(), world.broker.cluster
    with nodes.spawn("cluster", "backup", backup, "--rate", "64KiB", "--endpoint", nodes.endpoint, stdout=subprocess.DEVNULL,
                     stderr=subprocess.DEVNULL) as process:
        try:
            end = time.monotonic() + REQUEST_SECONDS
            while process.poll() is None and time.monotonic() < end and not any(backup.glob("groups/g1/log/*")):
                time.sleep(0.002)
            process.send_signal(signal.SIGSTOP)
            pull(world, group, topic, then="fail")
            process.send_signal(signal.SIGCONT)
            if process.wait(REQUEST_SECONDS) != 0:
                raise Unknown(f"the backup exits with {process.returncode}")
        finally:
            process.kill()
    _continue_from(world, backup)
    # A message that became due during the backup can be delayed again.
    world.await_due()
    repeated = []
    for queue in range(source.queues):
        deliveries, offset = pull_queue(world, reader, topic, queue, reader.tag)
        repeated += [source.identify(delivery) for delivery in deliveries]
        world.broker.client4.commit(group, topic, queue, offset)
    world.now()
    for retry in reader.retries:
        retry.is_optional |= retry.entry in repeated or retry.entry.may_be_deleted or retry.entry.may_be_expired
    pull_retries(world, group)


def _continue_from(world: World, backup: Path) -> None:
    world.discard(world.broker)
    broker = world.broker = world.new_broker(world.broker.nodes)
    broker.cluster.run("cluster", "restore", backup, "--data", broker.cluster.data, "--base-port", broker.port)
    broker.start()


def mirror(world: World) -> None:
    """Starts a second cluster, which copies everything during the next steps."""
    require(not world.copy)
    world.copy = world.new_broker(nodes=1)
    world.copy.start("--groups", world.model.broker_groups)
    world.copy.command("mirror", "create", MIRROR, "--from", world.broker.cluster.endpoint, "--topics", "*", "--groups", "*")
    world.eventually(lambda: _has_begun(world))


def _has_begun(world: World) -> None:
    """Later changes at the source must find copies that exist already."""
    assert world.copy
    [status] = world.copy.get("/mirrors")["mirrors"]
    seen = [copy["topic"] for copy in status["copies"] if copy.get("behind") == 0] + [topic["topic"] for topic in status["refused"]]
    expect(world.model.topics.keys() <= {*seen}, "mirror", f"a topic is neither copied nor listed as refused: {status}")


def promote(world: World) -> None:
    """A planned switch. If it is refused, the clients stay at the source."""
    model = world.model
    require(model.topics)
    world.await_due()
    changes = list(takewhile(lambda past: past.name != "mirror", reversed(world.history))) if world.copy else []
    if not world.copy:
        mirror(world)
    copy, world.copy = world.copy, None
    assert copy
    must_refuse = (model.at(Stage.HALF) or any(topic.type == "lite" or model.waits_for_operator(topic) for topic in model.topics.values())
                   or any(not letter.is_optional for letters in model.dead_letters.values() for letter in letters))
    seconds = MIRROR_ROUND_SECONDS + (0 if _may_refuse(world, changes) else world.run.patience)
    done = copy.attempt("mirror", "promote", MIRROR, "--yes", "--wait", f"{seconds:.0f}s")
    if done.returncode == 0:
        expect(not must_refuse, "promotion", f"something stays behind, but it succeeds: {done.stdout}")
        world.discard(world.broker)
        world.broker = copy
        _switch(world, changes)
        world.run.counts["promotions"] += 1
    else:
        world.now()
        has_gap = "before they were copied" in done.stderr and any(entry.may_be_deleted for entry in model.at(Stage.QUEUED))
        expect((must_refuse or _may_refuse(world, changes) or has_gap) and done.stderr, "promotion",
               f"nothing would stay behind, but it fails: {done.stderr}")
        world.run.counts["refusals"] += 1
        world.discard(copy)


def _may_refuse(world: World, changes: Program) -> bool:
    """`changes` are the steps since the start of the mirror."""
    model = world.model
    world.now()
    has_retried = any(past.name == "retry" for past in world.history)
    is_held_only = any((group.progress[entry].is_held or has_retried) and (entry.may_be_deleted or topic.settings.get("compact"))
                       # A FIFO group also holds the messages that wait for a predecessor.
                       or entry.may_be_deleted and group.fifo and topic in group.subscriptions
                       for group, topic in model.pairs() for entry in group.having(topic, State.READY, State.LEASED))
    # The queues of the copy can be in several broker groups.
    is_apart = model.broker_groups > 1 and any(past.name == "change-type" and past["type"] == "priority" for past in changes)
    # A copy deletes acknowledged messages by the settings and cursors that it has, which are some seconds old.
    is_needed_again = (any(topic.keeps and topic.settings.get("retention_ms") == SHORT_MS for topic in model.topics.values())
                       and any(past.name in (*UPDATES, "create-group", "reset", "unsubscribe", "retry") for past in changes))
    may_skip = any(map(model.may_skip, model.topics.values()))
    return is_held_only or is_apart or is_needed_again or may_skip or any(model.dead_letters.values())


def _switch(world: World, changes: Program) -> None:
    model = world.model
    model.switch()
    for listed in world.broker.get("/topics")["topics"]:
        if topic := model.topics.get(listed["name"]):
            # A mirror does not copy these settings.
            topic.settings.update({name: (listed.get("settings") or {}).get(name) for name in ("tier", "read_only")})
            # For some seconds after a change, the copy has treated messages by the old settings.
            updates = [past for past in changes if past.name in UPDATES and past["topic"] == topic.name]
            topic.generation += any(past["dedup_property"] is not None for past in updates)
            # The queues of the copy do not move for a later setting.
            if any(past["broker_group"] for past in updates):
                topic.settings["broker_group"] = (listed.get("settings") or {}).get("broker_group")
            # The copy does not know how many queues the topic had before the mirror saw it.
            topic.generation += any(past.name == "add-queue" and past["topic"] == topic.name for past in world.history)
            if topic.settings.get("compact") and any(past["compact_after_ms"] for past in updates):
                for entry in topic.entries:
                    entry.may_be_deleted |= topic.newest()[entry.message.key] is not entry
    renew_handles(world, model.at(Stage.DELAYED))


def lose_source(world: World) -> None:
    """The source of the mirror is down for a while. The mirror must not look well."""
    copy = world.copy
    require(copy)

    def check() -> None:
        assert copy
        done = copy.attempt("mirror", "status", MIRROR)
        expect(done.returncode != 0, "mirror status", f"it exits with 0 while the source is down: {done.stdout[:200]}")
        levels = [found["level"] for found in copy.get("/doctor")["findings"] if found["check"] == "mirrors"]
        expect(levels == ["unknown"], "doctor", f"the source is down, and the mirror is {levels}")

    world.broker.stop()
    eventually(check, 2 * MIRROR_ROUND_SECONDS + world.run.patience)
    world.broker.start()


STEPS = (cluster, use_node, restart, failover, add_broker_group, move_replica, restore, restore_busy, mirror, promote, lose_source)
