"""A Kubernetes cluster. The control plane, the DNS and the clients are in the caller's sandbox; each machine has its own."""

import json
import os
import pathlib
import socket
import ssl
import struct
import sys
import urllib.request
from typing import Any

import machine
import sandbox
import tools
from machine import CONTROL
from testbench.certificates import Authority
from testbench.commands import BenchError, run, until
from testbench.network import Switch, ip

Json = dict[str, Any]
API = f"https://{CONTROL}:6443"
# As kubeadm configures CoreDNS. A shorter time would hide the faults that stale addresses cause.
DNS_CACHE_SECONDS = 30
# A volume is used once.
VOLUMES_PER_MACHINE = 8


class Kubernetes:
    def __init__(self, work: pathlib.Path, images: list[pathlib.Path]) -> None:
        self.work = work
        self.running: dict[int, sandbox.Sandbox] = {}
        for directory in ("images", "volumes"):
            (work / directory).mkdir()
        (work / "images" / "pause.tar").write_bytes(tools.pause_image())
        for image in set(images):
            (work / "images" / image.name).symlink_to(image)
        os.environ.update(KUBECONFIG=str(work / "kubeconfig"), KUBECACHEDIR=str(work / "cache"))
        os.environ.update({f"HELM_{kind}_HOME": str(work / "cache") for kind in ("CACHE", "CONFIG", "DATA")})
        self.authority = Authority(work / "kubernetes-authority")
        # The API server and all its clients share it.
        self.certificate, self.key = self.authority.issue("kubernetes", f"IP:{CONTROL}", "system:masters")
        self.tls = ssl.create_default_context(cafile=self.authority.certificate)
        self.tls.load_cert_chain(self.certificate, self.key)
        self.make_network()
        self.start_control_plane()

    def make_network(self) -> None:
        """A switch for the machines. No route leads anywhere else."""
        sandbox.cover("/etc/resolv.conf", f"nameserver {CONTROL}\n")
        self.switch = Switch("switch", machine.SUBNET, machine.CONTROL_HOST)
        ip(*(f"route add {machine.pods_of(number)} via {machine.address_of(number)}" for number in machine.NUMBERS))

    def serve(self, *command: object) -> None:
        sandbox.serve(self.work / "logs" / f"{command[0]}.log", *command)

    def start_control_plane(self) -> None:
        kubeconfig, authority = self.work / "kubeconfig", self.authority.certificate
        kubeconfig.touch(mode=0o600)
        kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "bench",
            "clusters": [{"name": "bench", "cluster": {"server": API, "certificate-authority": str(authority)}}],
            "users": [{"name": "bench", "user": {"client-certificate": str(self.certificate), "client-key": str(self.key)}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench", "namespace": "ledgermq"}}],
        }), encoding="utf-8")
        self.serve("etcd", "--data-dir", self.work / "etcd", "--logger", "zap", "--listen-peer-urls", "http://127.0.0.1:2380",
                   *(f"--{kind}-client-urls=http://127.0.0.1:2379" for kind in ("listen", "advertise")))
        self.serve("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={CONTROL}",
                   f"--advertise-address={CONTROL}", f"--service-cluster-ip-range={machine.SERVICES}", "--authorization-mode=RBAC",
                   f"--client-ca-file={authority}", "--kubelet-preferred-address-types=InternalIP",
                   "--service-account-issuer=https://kubernetes.default.svc",
                   *(f"--{flag}={self.certificate}" for flag in ("tls-cert-file", "kubelet-client-certificate",
                                                                 "service-account-key-file")),
                   *(f"--{flag}={self.key}" for flag in ("tls-private-key-file", "kubelet-client-key",
                                                         "service-account-signing-key-file")))
        until("the API server", lambda: self.read("/readyz"))
        alone = (f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.serve("kube-controller-manager", *alone, f"--root-ca-file={authority}",
                   f"--service-account-private-key-file={self.key}", f"--flex-volume-plugin-dir={self.work}/plugins")
        self.serve("kube-scheduler", *alone)
        (self.work / "Corefile").write_text(f"""
            . {{
                bind {CONTROL}
                kubernetes cluster.local {{
                    kubeconfig {kubeconfig} bench
                    ttl {DNS_CACHE_SECONDS}
                }}
                cache {DNS_CACHE_SECONDS}
                loadbalance
            }}
        """, encoding="utf-8")
        self.serve("coredns", "-conf", self.work / "Corefile")
        self.apply({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
                    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
                    "volumeBindingMode": "WaitForFirstConsumer"})
        until("the DNS", lambda: socket.gethostbyname("kubernetes.default.svc.cluster.local"))

    def read(self, path: str) -> bytes:
        """Asks the API server. That is far cheaper than starting kubectl, so waiting takes no time from the nodes."""
        with urllib.request.urlopen(API + path, timeout=30, context=self.tls) as answer:
            return bytes(answer.read())

    def cached_for(self, name: str) -> int:
        """The seconds for which the DNS will repeat its present answer for a name."""
        labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
        with socket.socket(type=socket.SOCK_DGRAM) as resolver:
            resolver.settimeout(5)
            # One question, for addresses of IPv4.
            resolver.sendto(struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, 1, 1), (CONTROL, 53))
            # The last record ends with its time to live, the length of the address, and the address.
            return int.from_bytes(resolver.recv(4096)[-10:-6], "big")

    def get(self, path: str) -> Json:
        return dict(json.loads(self.read(path)))

    def apply(self, *things: Json) -> None:
        run("kubectl", "apply", "--validate=false", "--filename", "-",
            stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": things}))

    def power_on(self, *numbers: int) -> None:
        """Starts machines, new ones or with their old disks, and waits until Kubernetes can use them."""
        for number in numbers:
            name = machine.name_of(number)
            if not (self.work / name).exists():
                (self.work / name).mkdir()
                self.apply(*(self.volume(name, index) for index in range(VOLUMES_PER_MACHINE)))
            with (self.work / "logs" / f"{name}.log").open("ab") as log:
                self.running[number] = sandbox.Sandbox(name, sys.executable, "-B", machine.__file__, self.work, number, log=log)
            self.plug_in(number)
        names = {machine.name_of(number) for number in numbers}
        until("the machines", lambda: names <= {node["metadata"]["name"] for node in self.get("/api/v1/nodes")["items"]
                                                if is_ready(node)})

    def plug_in(self, number: int) -> None:
        name, pid = machine.name_of(number), self.running[number].process.pid
        until(f"the network of {name}", lambda: os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net"))
        self.switch.plug_in(machine.host_of(number), pid)

    def power_off(self, number: int) -> None:
        # The cable goes first. Otherwise the kernel would close the connections, which a machine without power cannot.
        ip(f"link delete cable{machine.host_of(number)}")
        self.running.pop(number).end()

    def add_machines(self, count: int) -> None:
        """Starts new machines until this many run for the nodes."""
        unused = [number for number in machine.NUMBERS if not (self.work / machine.name_of(number)).exists()]
        missing = max(0, count - len(self.running.keys() - {machine.APPLICATION}))
        if missing > len(unused):
            raise BenchError(f"the bench has only {len(machine.NUMBERS)} machines")
        self.power_on(*unused[:missing])

    def volume(self, host: str, index: int) -> Json:
        path = self.work / "volumes" / f"{host}-{index}"
        path.mkdir()
        there = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": {
            "storageClassName": "local", "capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(path)}, "nodeAffinity": {"required": {"nodeSelectorTerms": [there]}}}}


def is_ready(thing: Json) -> bool:
    """For a pod or a machine."""
    conditions = {condition["type"]: condition["status"] for condition in thing["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in thing["metadata"]
