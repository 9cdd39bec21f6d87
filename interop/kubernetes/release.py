"""A release of the chart with all protections, operated with the commands of docs/kubernetes.md."""

import base64
import datetime
import json
import pathlib
import secrets
import ssl
import urllib.request

import machine
import sandbox
import tools
from kube import Json, Kubernetes, is_ready
from testbench.certificates import Authority
from testbench.commands import BenchError, attempt, run, until

NAME = "ledgermq"
HOST = f"{NAME}.{NAME}.svc.cluster.local"
PODS_HOST = f"{NAME}-headless.{NAME}.svc.cluster.local"
REMOTING_HOST = f"{NAME}-remoting.{NAME}.svc.cluster.local"
CHART = tools.ROOT / "deploy/helm/ledgermq"
BUCKET = "bench"
S3_PORT = 8333
S3 = f"http://{machine.CONTROL}:{S3_PORT}"
VALUES = (
    f"image.repository={tools.REPOSITORY}", "access.secretName=access", "tls.secretName=clients", "peerTls.secretName=peers",
    "tier.secretName=bucket", f"config.tier.place=s3://{BUCKET}/tier", "config.tier.local_ms=0s",
    "config.remoting.enabled=true",
    "networkPolicy.clientsFrom[0].namespaceSelector.matchLabels.kubernetes\\.io/metadata\\.name=shop",
    # All machines share the disk and the cores of the real one.
    "config.log.segment_bytes=64MiB", "resources.requests.cpu=100m",
    # Only whole segments below a snapshot leave the disks.
    "config.raft.snapshot_log_bytes=64MiB", "config.raft.snapshot_entries_kept=16",
)


def pod_name(ordinal: int) -> str:
    return f"{NAME}-{ordinal}"


class Release:
    def __init__(self, kubernetes: Kubernetes, binary: pathlib.Path) -> None:
        self.kubernetes, self.binary, self.work = kubernetes, binary, kubernetes.work
        self.replicas = 3
        self.admin_secret = secrets.token_hex(24)
        self.authority = Authority(self.work / "clients-authority")
        kubernetes.apply({"apiVersion": "v1", "kind": "Namespace",
                          "metadata": {"name": NAME, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.secret("access", {"seal-key": run(binary, "acl", "new-key").strip(), "admin-secret": self.admin_secret})
        self.tls_secret("clients", self.authority, HOST)
        self.tls_secret("peers", Authority(self.work / "peers-authority"), f"*.{PODS_HOST}")
        self.s3_secret = secrets.token_hex(16)
        self.secret("bucket", {"AWS_ENDPOINT_URL": S3, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "nodes",
                               "AWS_SECRET_ACCESS_KEY": self.s3_secret})

    def secret(self, name: str, entries: dict[str, str]) -> None:
        self.kubernetes.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": entries})

    def tls_secret(self, name: str, authority: Authority, host: str) -> None:
        files = zip(("ca.crt", "tls.crt", "tls.key"), (authority.certificate, *authority.issue(name, f"DNS:{host}")), strict=True)
        self.secret(name, {entry: path.read_text(encoding="utf-8") for entry, path in files})

    def start_object_store(self) -> None:
        objects = self.work / "objects"
        objects.mkdir()
        users = [{"name": "nodes", "credentials": [{"accessKey": "nodes", "secretKey": self.s3_secret}], "actions": ["Admin"]},
                 {"name": "anonymous", "actions": ["Admin"]}]
        (objects / "users.json").write_text(json.dumps({"identities": users}), encoding="utf-8")
        # The parts of SeaweedFS find each other at fixed paths in /tmp, where they would meet those of other servers. Its own
        # files may be below the real /tmp, so it gets them elsewhere.
        alone = ('mkdir -p /run/objects && touch /run/weed && mount --bind "$0" /run/objects && '
                 'mount --bind "$(command -v weed)" /run/weed && cd /run && mount -t tmpfs tmpfs /tmp && exec ./weed "$@"')
        sandbox.serve(self.work / "logs" / "weed.log", "unshare", "--mount", "sh", "-c", alone, objects, "server",
                      "-dir=/run/objects", f"-ip={machine.CONTROL}", "-master.telemetry=false", "-volume.max=0",
                      "-master.volumeSizeLimitMB=1024", "-s3", f"-s3.port={S3_PORT}", "-s3.config=/run/objects/users.json")
        until("the bucket", lambda: urllib.request.urlopen(urllib.request.Request(f"{S3}/{BUCKET}", method="PUT"), timeout=60))

    def install(self, *values: str, chart: pathlib.Path = CHART, definitions: pathlib.Path | None = None) -> None:
        job = ("--set-file", f"definitions.text={definitions}", "--set", "definitions.secretName=definitions") if definitions else ()
        run("helm", "install", NAME, chart, "--set", ",".join((*VALUES, *values)), *job)
        self.replicas = 3

    def upgrade(self, *values: str) -> None:
        run("helm", "upgrade", NAME, CHART, "--reuse-values", "--set", ",".join(values))

    def scale(self, replicas: int) -> None:
        self.upgrade(f"replicas={replicas}")
        self.replicas = replicas

    def refusal(self, replicas: int) -> str:
        """The message with which the chart refuses this number of replicas."""
        done = attempt("helm", "upgrade", NAME, CHART, "--reuse-values", "--set", f"replicas={replicas}")
        if done.returncode == 0:
            raise BenchError(f"the chart accepts replicas={replicas} for {self.replicas} nodes")
        return done.stderr

    def uninstall(self) -> None:
        """Deletes the volumes, too."""
        run("helm", "uninstall", NAME)
        run("kubectl", "delete", "persistentvolumeclaim", "--selector", f"app.kubernetes.io/instance={NAME}")

    def pod(self, ordinal: int) -> Json:
        return self.kubernetes.get(f"/api/v1/namespaces/{NAME}/pods/{pod_name(ordinal)}")

    def pods(self) -> list[Json]:
        return list(self.kubernetes.get(f"/api/v1/namespaces/{NAME}/pods?labelSelector=app.kubernetes.io/name%3D{NAME}")["items"])

    def majority_started_ns(self) -> int:
        """When most pods had their present process. Kubernetes rounds the times down to seconds."""
        starts = sorted(pod["status"]["containerStatuses"][0]["state"]["running"]["startedAt"] for pod in self.pods())
        return int(datetime.datetime.fromisoformat(starts[len(starts) // 2]).timestamp()) * 10**9

    def machine_of(self, ordinal: int) -> int:
        host = self.pod(ordinal)["spec"]["nodeName"]
        return next(number for number in machine.NUMBERS if machine.name_of(number) == host)

    def is_updated(self, pod: Json) -> bool:
        nodes = self.kubernetes.get(f"/apis/apps/v1/namespaces/{NAME}/statefulsets/{NAME}")
        return bool(nodes["status"].get("observedGeneration") == nodes["metadata"]["generation"]
                    and pod["metadata"]["labels"]["controller-revision-hash"] == nodes["status"]["updateRevision"])

    def in_pod(self, *arguments: object) -> str:
        return run("kubectl", "exec", pod_name(0), "--", "ledgermq", *arguments)

    def ledgermq(self, *arguments: object) -> str:
        """Runs the command line as the administrator, outside of the pods."""
        addresses = [pod["status"]["podIP"] for pod in self.pods() if is_ready(pod)]
        if not addresses:
            raise BenchError("no pod is ready")
        return run(self.binary, *arguments, "--endpoint", f"{addresses[0]}:8081", "--tls-ca", self.authority.certificate,
                   "--tls-server-name", HOST, "--access-key", "admin", environment={"LEDGERMQ_SECRET_KEY": self.admin_secret})

    def ask(self, *arguments: object) -> Json:
        return dict(json.loads(self.ledgermq(*arguments, "-o", "json")))

    def counter(self, name: str) -> float:
        """The sum of a metric over all pods."""
        login = base64.b64encode(f"admin:{self.admin_secret}".encode()).decode()
        tls = ssl.create_default_context(cafile=self.authority.certificate)
        # The certificate is for the service, not for the addresses of pods.
        tls.check_hostname = False
        lines = []
        for pod in self.pods():
            url = f"https://{pod['status']['podIP']}:8082/metrics"
            request = urllib.request.Request(url, headers={"Authorization": f"Basic {login}"})
            with urllib.request.urlopen(request, timeout=60, context=tls) as answer:
                lines += answer.read().decode().splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith(f"{name}{{")]
        if not values:
            raise BenchError(f"no pod has the metric {name}")
        return sum(values)

    def stored(self, topic: str) -> list[Json]:
        """Reads all queues of a topic from their start, without a consumer group."""
        count = sum(queue["messages"] for queue in self.ask("topic", "describe", topic)["queues"])
        if count == 0:
            return []
        lines = self.ledgermq("receive", topic, "--pull", "--max", count, "--wait", "2m", "-o", "json").splitlines()
        return [json.loads(line) for line in lines]

    def node_ids(self) -> dict[int, int]:
        """The id of the node of each pod."""
        return {int(node["name"].rpartition("-")[2]): node["id"] for node in self.ask("cluster", "status")["nodes"]}

    def leader(self) -> int:
        """The pod that leads the broker group."""
        leader = until("a leader", lambda: next(group["leader"] for group in self.ask("cluster", "status")["groups"]
                                                if group["name"] != "meta"))
        return next(ordinal for ordinal, node in self.node_ids().items() if node == leader)

    def check_whole(self) -> bool:
        """All pods are ready and up to date, they are the nodes of the cluster, and as many as possible vote."""
        names = sorted(pod_name(ordinal) for ordinal in range(self.replicas))
        pods = {pod["metadata"]["name"]: is_ready(pod) and self.is_updated(pod) for pod in self.pods()}
        if pods != dict.fromkeys(names, True):
            raise BenchError(f"pods that are ready and up to date: {pods}")
        status = self.ask("cluster", "status")
        nodes = sorted((node["name"], node["alive"] and not node["joining"]) for node in status["nodes"])
        voters = [len(group["voters"]) if group["leader"] else 0 for group in status["groups"]]
        if nodes != [(name, True) for name in names] or set(voters) != {5 if self.replicas >= 5 else 3}:
            raise BenchError(f"nodes that are alive: {nodes}; voters of the Raft groups: {voters}")
        return True

    def until_whole(self) -> None:
        until("a whole cluster", self.check_whole, 400)

    def save_logs(self) -> None:
        """The kubelet deletes the logs of a pod with it."""
        saved = self.work / "logs" / "pods"
        saved.mkdir(exist_ok=True)
        for log in self.work.glob("machine*/var/log/pods/*/*/*.log"):
            link = saved / "-".join(log.parts[-3:])
            if not link.exists():
                link.hardlink_to(log)
