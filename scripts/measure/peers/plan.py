"""The order of a run: which cluster gets which works, and how long that takes."""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from clusters import Cluster
from kafka_cluster import Kafka
from ledgermq_cluster import LedgerMQ
from nats_cluster import Nats
from rabbitmq_cluster import RabbitMQ
from rocketmq_cluster import RocketMQ
from works import JAVA, PRODUCER, REMOTING, WORKS, Work

PEERS = ("kafka", "nats", "rabbitmq", "rocketmq")
# LedgerMQ's older protocol is compared with RocketMQ, and with the peers that have the fastest single sends.
LEFT_OUT = {"kafka": (PRODUCER,), "nats": (PRODUCER,), "rabbitmq": (REMOTING, PRODUCER), "rocketmq": ()}
# The unmeasured start of each load program.
WARM_UP_SECONDS = 5
# Guesses for the expected time: to start and stop a cluster, and until the rate on a JVM is steady.
START_SECONDS = 20
JVM_SECONDS = 75


class Turn(NamedTuple):
    """A cluster with its works. `peer` is the peer that is compared at this point of the round."""

    round: int
    peer: str
    cluster: Cluster
    works: list[Work]

    def measurable(self) -> list[tuple[Work, str]]:
        """The works that the cluster can do, each with a kind of consumer."""
        cluster = self.cluster
        return [(work, reader) for work in self.works for reader in cluster.readers(work) if not cluster.obstacle(work, reader)]


def peer(name: str, binary: Path, fsync: bool = False, secure: bool = False) -> Cluster:
    """The cluster of a peer."""
    if name == "rocketmq":
        return RocketMQ(binary, fsync, secure)
    kinds: dict[str, type[Cluster]] = {"kafka": Kafka, "nats": Nats, "rabbitmq": RabbitMQ}
    return kinds[name](fsync, secure)


def clusters(name: str, binary: Path, without_fsync: bool = False) -> list[Cluster]:
    """The clusters in the turn of a peer. Each of LedgerMQ's is next to those that it is compared with."""
    plain = peer(name, binary)
    with_fsync = [peer(name, binary, fsync=True)] if plain.has_fsync_setting and not without_fsync else []
    return [plain, LedgerMQ(binary), *with_fsync, peer(name, binary, secure=True), LedgerMQ(binary, secure=True)]


def turns(options: argparse.Namespace) -> Iterator[Turn]:
    """The clusters in the order of their measurement."""
    wanted = [work.with_backlog(options.backlog) for work in WORKS if not options.work or work.name in options.work]
    for number in range(1, options.rounds + 1):
        for name in options.peer or PEERS:
            order = clusters(name, options.binary, options.without_fsync)
            for cluster in order if number % 2 else reversed(order):
                if works := [work for work in wanted if work.secure == cluster.secure and work not in LEFT_OUT[name]]:
                    yield Turn(number, name, cluster, works)


def installed(options: argparse.Namespace) -> list[str]:
    """The folders whose programs a run needs."""
    return [*(options.peer or PEERS), *["javaclient"] * any(JAVA in turn.works for turn in turns(options))]


def needs_warm_up(cluster: Cluster, work: Work, options: argparse.Namespace) -> bool:
    """Whether a work must run until its rate has stopped rising, because the broker or the load program is on the JVM."""
    return not options.no_warm_up and (cluster.jvm or cluster.has_jvm_client(work))


def minutes(options: argparse.Namespace) -> float:
    """The expected time of the whole run."""
    seconds = 0
    warms = not options.no_warm_up
    for turn in turns(options):
        cluster = turn.cluster
        if works := {(cluster.equivalent(work), reader) for work, reader in turn.measurable()}:
            seconds += START_SECONDS + warms * cluster.jvm * options.jvm_warm_up
            for work, _ in works:
                seconds += options.seconds + warms * WARM_UP_SECONDS + needs_warm_up(cluster, work, options) * JVM_SECONDS
    return seconds / 60
