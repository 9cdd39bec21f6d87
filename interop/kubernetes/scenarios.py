"""What happens to the release while clients work. After each scenario the cluster must become whole again."""

import dataclasses
import functools
import time
from collections.abc import Callable

import machine
from application import Application
from kube import DNS_CACHE_SECONDS, is_ready
from release import BUCKET, NAME, PODS_HOST, Release, pod_name
from testbench.commands import BenchError, run, until
from traffic import KINDS

BACKUP = f"s3://{BUCKET}/backup"
# Several uploads of 64 MiB.
FILLER_MIB = 200


@dataclasses.dataclass
class Stage:
    release: Release
    application: Application
    # The tag of the image under test.
    tag: str
    # When the backup began.
    backup_ns: int = 0


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise BenchError(otherwise)


def replace_pod(release: Release, ordinal: int, *options: str) -> None:
    """Deletes a pod, and waits until its successor exists."""
    old = release.pod(ordinal)["metadata"]["uid"]
    run("kubectl", "delete", "pod", pod_name(ordinal), "--wait=false", *options)
    until(f"a new {pod_name(ordinal)}", lambda: release.pod(ordinal)["metadata"]["uid"] != old)


def delete_claim(ordinal: int, *options: str) -> None:
    run("kubectl", "delete", "persistentvolumeclaim", f"data-{pod_name(ordinal)}", *options)


def until_new_node(release: Release, ordinal: int, old_id: int) -> None:
    until(f"{pod_name(ordinal)} to be a new node", lambda: release.node_ids().get(ordinal, old_id) != old_id, 400)


def upgrade(stage: Stage) -> None:
    """To this chart and image. The changed setting replaces the pods also if the image is the same."""
    stage.release.upgrade(f"image.tag={stage.tag}", "config.retention.max_age_ms=7d")
    stage.release.until_whole()
    stage.release.in_pod("cluster", "feature-level", "--raise", "--yes")


def drain(stage: Stage) -> None:
    """Every machine, as fast as the disruption budget allows."""
    for host in sorted(pod["spec"]["nodeName"] for pod in stage.release.pods()):
        run("kubectl", "drain", host, "--ignore-daemonsets", seconds=400)
        run("kubectl", "uncordon", host)


def force_delete(stage: Stage) -> None:
    replace_pod(stage.release, stage.release.leader(), "--force", "--grace-period=0")


def delete_all(stage: Stage) -> None:
    """Every pod at once, just after the DNS has cached their addresses."""
    release = stage.release
    until("a new answer of the DNS", lambda: release.kubernetes.cached_for(PODS_HOST) >= DNS_CACHE_SECONDS - 2)
    old = {pod["metadata"]["uid"] for pod in release.pods()}
    run("kubectl", "delete", "pod", "--selector", f"app.kubernetes.io/name={NAME}", "--now", "--wait=false")
    until("new pods", lambda: old.isdisjoint(pod["metadata"]["uid"] for pod in release.pods()))


def lose_volume_of(release: Release, ordinal: int) -> None:
    old_id = release.node_ids()[ordinal]
    delete_claim(ordinal, "--wait=false")
    replace_pod(release, ordinal, "--force", "--grace-period=0")
    until_new_node(release, ordinal, old_id)


def lose_volume(stage: Stage) -> None:
    lose_volume_of(stage.release, 2)


def lose_first_volume(stage: Stage) -> None:
    """The first seed founded the cluster, and must not do that again."""
    lose_volume_of(stage.release, 0)


def power_off(release: Release, ordinal: int) -> int:
    """Cuts the power of a pod's machine, and returns that when Kubernetes has noticed it."""
    number = release.machine_of(ordinal)
    release.kubernetes.power_off(number)
    until("Kubernetes to miss the machine", lambda: not is_ready(release.pod(ordinal)))
    return number


def power(stage: Stage) -> None:
    """The leader's machine, which also has connections of clients. Meanwhile the application's pod could start."""
    moved = stage.application.moved_clients()
    number = power_off(stage.release, stage.release.leader())
    stage.application.probe()
    require(stage.application.moved_clients() > moved, "the gateway moved no client from the lost machine")
    stage.release.kubernetes.power_on(number)


def dead_machine(stage: Stage) -> None:
    """The leader's machine never returns, and its volume is lost with it."""
    release = stage.release
    release.kubernetes.add_machines(release.replicas + 1)
    ordinal = release.leader()
    old_id = release.node_ids()[ordinal]
    run("kubectl", "delete", "node", machine.name_of(power_off(release, ordinal)))
    delete_claim(ordinal, "--wait=false")
    replace_pod(release, ordinal, "--force", "--grace-period=0")
    until_new_node(release, ordinal, old_id)


def scale(stage: Stage) -> None:
    """From three to five, and back with the steps that the refusal names."""
    release = stage.release
    require("has no leader" in release.refusal(1), "the refusal of one replica does not say why")
    release.kubernetes.add_machines(5)
    release.scale(5)
    release.until_whole()
    require(f"remove-node {pod_name(4)}" in release.refusal(3), "the refusal of three replicas lacks the steps")
    for ordinal in (4, 3):
        release.scale(ordinal)
        release.refusal(ordinal - 1)
        run("kubectl", "wait", "--for=delete", f"pod/{pod_name(ordinal)}", "--timeout=5m")
        release.in_pod("cluster", "remove-node", pod_name(ordinal), "--yes")
        delete_claim(ordinal)
        release.until_whole()


def evict_in_update(stage: Stage) -> None:
    """A pod that ends before its turn in an update must return with the new template: it reads the new configuration."""
    release = stage.release
    # Holds the update after its first pod.
    release.upgrade("config.retention.max_age_ms=8d", "minReadySeconds=3600")
    until("the first updated pod", lambda: release.is_updated(release.pod(2)) and is_ready(release.pod(2)))
    require(not release.is_updated(release.pod(0)), "the update was not held")
    run("kubectl", "drain", release.pod(0)["spec"]["nodeName"], "--pod-selector", f"app.kubernetes.io/name={NAME}", seconds=400)
    run("kubectl", "uncordon", *(machine.name_of(number) for number in release.kubernetes.running))
    until("the evicted pod", lambda: is_ready(release.pod(0)))
    require(release.is_updated(release.pod(0)), "the evicted pod has returned with the old template")
    release.upgrade("minReadySeconds=35")


def tier(stage: Stage) -> None:
    """Fills the log until the first messages of the clients are uploaded, and reading them needs the object store."""
    release = stage.release
    release.ledgermq("topic", "create", "filler", "--tier")
    release.ledgermq("bench", "send", "--topic", "filler", "--size", "64KiB", "--messages", FILLER_MIB * 16, "--rate", 100)

    def uploaded() -> set[str]:
        groups = release.ask("tier", "status")["groups"]
        return {topic["topic"] for group in groups for topic in group["topics"] if topic["objects"]}

    def is_read_from_objects(topic: str) -> bool:
        before = release.counter("ledgermq_tier_read_bytes_total")
        release.stored(topic)
        return release.counter("ledgermq_tier_read_bytes_total") > before

    topics = {f"tier-{kind}" for kind in KINDS}
    until("the uploads", lambda: topics <= uploaded())
    for topic in topics:
        until(f"{topic} to leave the disks", functools.partial(is_read_from_objects, topic), 400)
    require(release.counter("ledgermq_tier_fetched_bytes_total"), "no node has read from the object store")
    release.in_pod("tier", "check")


def backup(stage: Stage) -> None:
    stage.backup_ns = time.time_ns()
    stage.release.in_pod("cluster", "backup", BACKUP)


def restore(stage: Stage) -> None:
    """Into a new release with new volumes. No client runs meanwhile."""
    release = stage.release
    release.uninstall()
    release.install(f"image.tag={stage.tag}", f"restore.from={BACKUP}")
    until("the restored pods", lambda: sum(map(is_ready, release.pods())) == release.replicas, 400)
    for node in release.ask("cluster", "status")["nodes"]:
        if not node["alive"]:
            release.in_pod("cluster", "remove-node", node["id"], "--yes")
    release.until_whole()


SCENARIOS: dict[str, Callable[[Stage], None]] = {
    action.__name__.replace("_", "-"): action
    for action in (upgrade, drain, force_delete, delete_all, lose_volume, lose_first_volume, power, dead_machine, scale,
                   evict_in_update, tier, backup)
}
# In all other scenarios a majority runs at all times.
OUTAGES = {"delete-all"}
