"""Checks the sidecar that the chart offers to applications: it must fit the nodes, and any pod that it is added to."""

from typing import Any

import objects
import yaml

Json = dict[str, Any]


def spec_of(made: list[Json]) -> Json:
    """The parts that the patch adds to a pod."""
    [patch] = [thing["data"]["patch"] for thing in objects.of_kind(made, "ConfigMap") if "patch" in thing["data"]]
    return dict(yaml.safe_load(patch)["spec"]["template"]["spec"])


def after(flag: str, command: list[str]) -> str:
    return command[command.index(flag) + 1]


def pod_complaints(spec: Json, sidecar: Json) -> list[str]:
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop"}, "spec": {**spec, "containers": [{"name": "shop"}]}}
    # Kubernetes 1.27 has no sidecars.
    complaints: list[str] = objects.schema_complaints(pod, objects.VERSIONS[1:])
    if sidecar.get("restartPolicy") != "Always":
        complaints.append("is no sidecar, so the application would wait for its end")
    bind, probe = after("--bind", sidecar["args"]), sidecar["startupProbe"].get("exec", {}).get("command", [])
    if objects.is_exposed(bind):
        complaints.append("other pods could reach the nodes through it, past the network policy")
    if probe[:1] != ["ledgermq"] or after("--endpoint", probe) != bind:
        complaints.append(f"its probe must be a command of ledgermq that asks {bind}: the image has no shell")
    security = sidecar["securityContext"]
    if not security.get("runAsNonRoot") or not security.get("seccompProfile") or security.get("capabilities") != {"drop": ["ALL"]}:
        complaints.append("relies on the application's pod for the restricted Pod Security Standard")
    return complaints


def name_complaints(made: list[Json], names: list[str], domain: str, ports: set[int]) -> list[str]:
    """`names`: those of --nodes. The gateway must find all pods, and some of them without a new answer of the DNS."""
    [nodes] = objects.of_kind(made, "StatefulSet")
    services = {f"{service['metadata']['name']}.{domain}:8081": service["spec"] for service in objects.of_kind(made, "Service")}
    complaints = []
    if names[0] != f"{nodes['spec']['serviceName']}.{domain}:8081":
        complaints.append("the first of --nodes is not the service with all pods")
    fixed = [spec for name, spec in services.items() if name in names and spec.get("clusterIP") != "None"
             and spec.get("publishNotReadyAddresses") and ports <= {port["port"] for port in spec["ports"]}]
    if len({spec["selector"].get(objects.POD_NAME) for spec in fixed} - {None}) < min(3, nodes["spec"]["replicas"]):
        complaints.append("after all pods were replaced, it would wait for the DNS")
    return complaints


def cluster_complaints(made: list[Json], spec: Json, sidecar: Json) -> list[str]:
    [nodes] = objects.of_kind(made, "StatefulSet")
    [node], config = nodes["spec"]["template"]["spec"]["containers"], objects.config_of(made)
    settings = {entry["name"]: entry.get("value") for entry in node["env"]}
    name = settings["LEDGERMQ_GRPC__ADVERTISE"].partition(":")[0]
    needed = {port["containerPort"] for port in node["ports"] if port["name"] in ("grpc", "broker")}
    complaints = name_complaints(made, after("--nodes", sidecar["args"]).split(","), name.partition(".")[2], needed)
    if node["readinessProbe"].get("initialDelaySeconds", 0) * 2 <= 32:
        complaints.append("three pods can be replaced before the DNS has told it one new address")
    # It uses TLS as soon as there is a certificate, so that plaintext can be refused later.
    grpc = {"tls_only": "tls_cert" in config["grpc"]}
    complaints += objects.client_complaints({**config, "grpc": grpc}, name, spec, sidecar)
    secrets = [{volume["secret"]["secretName"] for volume in pod.get("volumes", []) if "secret" in volume}
               for pod in (spec, nodes["spec"]["template"]["spec"])]
    if secrets[0] & secrets[1]:
        complaints.append("has a secret of the nodes")
    for policy in objects.of_kind(made, "NetworkPolicy"):
        # The rule after the one for the nodes.
        if closed := needed - {port["port"] for port in policy["spec"]["ingress"][1]["ports"]}:
            complaints.append(f"the network policy does not admit it to {sorted(closed)}")
    return complaints


def complaints_of(made: list[Json]) -> list[str]:
    spec = spec_of(made)
    [sidecar] = spec["initContainers"]
    return [f"gateway: {complaint}" for complaint in pod_complaints(spec, sidecar) + cluster_complaints(made, spec, sidecar)]


def commands_of(made: list[Json]) -> list[list[str]]:
    """The arguments of ledgermq in the sidecar and in its probe."""
    [sidecar] = spec_of(made)["initContainers"]
    return [sidecar["args"], sidecar["startupProbe"]["exec"]["command"][1:]]
