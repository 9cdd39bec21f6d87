#!/usr/bin/env python3
"""Checks the chart and the other files under deploy/. scripts/check/deploy.sh runs it.

    check.py --helm HELM [--compose COMPOSE-GO] [--binary LEDGERMQ]

Prints a line for each check. The exit code is 1 if one has failed.
"""

import argparse
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib

import yaml

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "scripts"))
import definitions
import gateway
import objects
import pods
import shrinking

HERE = pathlib.Path(__file__).resolve().parent
DEPLOY = HERE.parent
CHART = DEPLOY / "helm" / "ledgermq"
# A cluster for tests: it is allowed to go without any protection.
PLAYGROUND = ("--set", "insecure={plaintext,access,peers}")
PROTECTED = ("--set", "access.secretName=mq-access,tls.secretName=mq-tls,peerTls.secretName=mq-peers")
# Sections of the configuration that the chart writes itself.
OWN_SECTIONS = {"cluster", "node", "grpc", "http", "peer", "access"}


class Checks:
    def __init__(self):
        self.wrong = 0

    def part(self, what, complaints):
        for complaint in complaints:
            print(f"WRONG: {complaint}", file=sys.stderr)
        self.wrong += len(complaints)
        print(f"{'wrong' if complaints else 'ok':5} {what}", flush=True)


def run(*command, cwd=None, env=None):
    command = list(map(str, command))
    done = subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    # Helm logs every symbolic link that it follows.
    noise = [line for line in done.stderr.splitlines() if "found symbolic link" not in line]
    return done.returncode, done.stdout, "\n".join(noise)


def render(helm, *arguments):
    """Renders the objects of the chart."""
    code, out, error = run(helm, "template", "ledgermq", CHART, "--namespace", "mq", *arguments)
    if code != 0:
        raise ValueError(error)
    return [thing for thing in yaml.safe_load_all(out) if thing]


def notes_of(helm, *arguments):
    """Renders the notes that are shown after an installation. Helm prints them only with a cluster, so this renders a copy of
    the chart in which they are an object."""
    with tempfile.TemporaryDirectory() as directory:
        copy = pathlib.Path(directory) / "ledgermq"
        shutil.copytree(CHART, copy)
        (copy / "templates" / "NOTES.txt").rename(copy / "notes.txt")
        (copy / "templates" / "notes.yaml").write_text('notes: {{ tpl (.Files.Get "notes.txt") . | toJson }}\n')
        show = ("--show-only", "templates/notes.yaml")
        code, out, error = run(helm, "template", "ledgermq", copy, "--namespace", "mq", *show, *arguments)
    if code != 0:
        raise ValueError(error)
    return yaml.safe_load(out)["notes"]


def value_sets():
    files = [DEPLOY / "helm" / "protected.yaml", *sorted((HERE / "values").glob("*.yaml"))]
    return [("playground", list(PLAYGROUND))] + [(path.stem, ["--values", path]) for path in files]


def notes_complaints(notes, exposures):
    """Checks that the notes name each missing protection, and no other."""
    words = {"helm test ledgermq --namespace mq": True, "statefulset/": True, "INSECURE: ": bool(exposures)}
    words["--patch-file gateway.yaml"] = True
    words["PLAINTEXT IS ACCEPTED"] = words["TLS and plaintext on one port"] = "plaintext" in exposures
    words["EVERY PEER IS ACCEPTED"] = "peers" in exposures
    words["Access control is on"] = "access" not in exposures
    complaints = [
        f"{word!r} is {'not ' if wanted else ''}in the notes" for word, wanted in words.items() if (word in notes) != wanted
    ]
    if any(word in notes for word in ("NO ACCESS CONTROL", "ACCESS CONTROL IS NOT ON")) != ("access" in exposures):
        complaints.append("the notes are wrong about access control")
    return complaints


def check_set(checks, helm, name, arguments):
    code, out, error = run(helm, "lint", "--strict", CHART, *arguments)
    checks.part(f"{name}: helm lint --strict", [] if code == 0 else [f"{out}\n{error}"])
    try:
        made, notes = render(helm, *arguments), notes_of(helm, *arguments)
    except ValueError as error:
        checks.part(f"{name}: helm template", [str(error)])
        return
    kinds = ", ".join(sorted({thing["kind"] for thing in made}))
    checks.part(
        f"{name}: {len(made)} objects, valid for Kubernetes {', '.join(objects.VERSIONS)}, and consistent "
        f"({kinds})",
        objects.complaints_of(made),
    )
    checks.part(f"{name}: the gateway for applications", gateway.complaints_of(made))
    if objects.of_kind(made, "Job"):
        checks.part(f"{name}: the Job for definitions", definitions.complaints_of(made))
    missing = notes_complaints(notes, objects.exposures_of(objects.config_of(made)))
    wide = [f"the notes are too wide for a terminal: {line}" for line in notes.splitlines() if len(line) > 130]
    checks.part(f"{name}: notes", missing + wide)


def paths_of(values, schema, shared, before=""):
    """All keys of the schema as a.b.c, each with whether the values have it."""
    schema = shared.get(schema.get("$ref", "").removeprefix("#/definitions/"), schema)
    for key, inner in schema.get("properties", {}).items():
        path = f"{before}.{key}".lstrip(".")
        yield path, key in values
        if path != "config" and isinstance(values.get(key), dict):
            yield from paths_of(values[key], inner, shared, path)


def check_values(checks):
    """Checks that values.yaml, its schema and the templates have the same keys. A misspelled key in a template has no value."""
    values = yaml.safe_load((CHART / "values.yaml").read_text(encoding="utf-8"))
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))
    known = dict(paths_of(values, schema, schema["definitions"]))
    # Helm sets `global`.
    complaints = [f"values.yaml has no {path}" for path, there in known.items() if not there and path != "global"]
    for template in sorted((CHART / "templates").rglob("*.*")):
        for path in re.findall(r"\.Values\.([A-Za-z.]+)", template.read_text(encoding="utf-8")):
            # Kubernetes defines the keys below these.
            if path not in known and not path.startswith(("scheduling.affinity.", "resources.")):
                complaints.append(f"{template.name}: the chart has no value {path}")
    checks.part(f"{len(known)} values, the same in values.yaml, its schema and the templates", complaints)


def check_refusals(checks, helm):
    cases = yaml.safe_load((HERE / "refused.yaml").read_text(encoding="utf-8"))
    complaints = []
    for case in cases:
        # The other values must be valid, unless the case needs them missing.
        others = () if case.get("bare") else PLAYGROUND
        code, _, error = run(helm, "template", "ledgermq", CHART, *others, "--set", case["set"])
        if code == 0:
            complaints.append(f"--set {case['set']} is not refused")
            continue
        said = case["says"] if isinstance(case["says"], list) else [case["says"]]
        for words in said:
            if words not in error:
                complaints.append(f"--set {case['set']} is refused, but the message has no {words!r}:\n{error}")
    # A cluster that three nodes formed can be upgraded when one node is left.
    code, _, error = run(helm, "template", "ledgermq", CHART, "--is-upgrade", "--set", "replicas=1", *PLAYGROUND)
    if code != 0:
        complaints.append(f"an upgrade is refused after nodes were removed: {error}")
    checks.part(f"{len(cases)} wrong values are refused with a clear message", complaints)


def check_scaling(checks, helm):
    """Checks that adding nodes neither restarts pods nor changes the seeds."""
    three, five = (render(helm, "--set", f"replicas={count}", *PLAYGROUND) for count in (3, 5))
    [before], [after] = objects.of_kind(three, "StatefulSet"), objects.of_kind(five, "StatefulSet")
    complaints = []
    if before["spec"].pop("replicas") != 3 or after["spec"].pop("replicas") != 5 or before != after:
        complaints.append("the StatefulSet of five nodes differs in more than `replicas`")
    if objects.of_kind(three, "ConfigMap") != objects.of_kind(five, "ConfigMap"):
        complaints.append("the configuration of five nodes differs")
    [changed] = objects.of_kind(render(helm, "--set", "config.messaging.default_queues=9", *PLAYGROUND), "StatefulSet")
    if changed["spec"]["template"] == before["spec"]["template"]:
        complaints.append("a changed configuration restarts no pod")
    notes = notes_of(helm, "--set", "replicas=5", *PLAYGROUND)
    if not -1 < notes.find("--set replicas=4") < notes.find("remove-node ledgermq-4"):
        complaints.append("the notes remove a node before its pod is stopped, so it would join again")
    checks.part("scaling changes no pod; a changed configuration restarts them", complaints)


def check_names(checks, helm):
    """Checks that numbered releases can share a namespace, and that a long name leaves the services valid and distinct."""

    def names(fullname):
        made = render(helm, "--set", f"fullnameOverride={fullname}", *PLAYGROUND)
        return [thing["metadata"]["name"] for thing in objects.of_kind(made, "Service")]

    complaints = [f"two releases have the service {name}" for name in set(names("mq")) & set(names("mq-2"))]
    longest = names("m" * 63)
    if len(set(longest)) < len(longest) or max(map(len, longest)) > 63:
        complaints.append(f"the services of a release with a long name are invalid: {longest}")
    checks.part("the names of services are valid, and differ between releases", complaints)


def check_shrinking(checks, helm):
    checks.part("fewer replicas are refused with the steps, unless they are safe", shrinking.complaints(helm, CHART))


def check_documented(checks):
    """Checks that the documented way without Helm does not render the pod of `helm test`, which kubectl would start at once."""
    page = (DEPLOY.parent / "docs" / "kubernetes.md").read_text(encoding="utf-8")
    commands = re.findall(r"helm template ledgermq [^`]*", page)
    complaints = [f"renders the test pod: {command}" for command in commands if "--skip-tests" not in command]
    checks.part("docs/kubernetes.md: helm template", complaints if commands else ["the page has no such command"])


def check_users(checks, helm):
    """Checks that pods run as the image's user, or as the one that Kubernetes chooses."""
    complaints = []
    # null: a release that is older than this value.
    for value, wanted in (("10001", 10001), ("null", 10001), ("", None)):
        made = render(helm, "--set", f"userId={value}", *PLAYGROUND)
        pods = [thing["spec"]["template"]["spec"] for thing in objects.of_kind(made, "StatefulSet")]
        pods += [thing["spec"] for thing in objects.of_kind(made, "Pod")]
        found = {pod["securityContext"].get("runAsUser") for pod in pods}
        if found != {wanted}:
            complaints.append(f"userId={value}: pods run as {found}, expected {wanted}")
        complaints += objects.security_complaints(made)
    checks.part("pods run as the image's user, or as the one that Kubernetes chooses", complaints)


def check_files(checks, helm):
    """Checks that the chart has the rules of deploy/prometheus and the dashboards of deploy/grafana, unchanged."""
    both = "monitoring.prometheusRule.enabled=true,monitoring.dashboards.enabled=true"
    made = render(helm, "--set", both, *PLAYGROUND)
    wanted = []
    for path in sorted((DEPLOY / "prometheus").glob("*.yaml")):
        wanted += (yaml.safe_load(path.read_text(encoding="utf-8")) or {}).get("groups") or []
    groups = [group for rule in objects.of_kind(made, "PrometheusRule") for group in rule["spec"]["groups"]]
    complaints = [] if wanted and groups == wanted else ["the PrometheusRule differs from deploy/prometheus"]
    # The ServiceMonitor's `job` is the name of the release, so NotScraped must look for that.
    scraped = f"{both},monitoring.serviceMonitor.enabled=true"
    code, out, error = run(helm, "template", "mq", CHART, "--set", scraped, *PLAYGROUND)
    if code != 0 or 'up{job="mq"}' not in out or 'job="ledgermq"' in out:
        complaints.append(f"the rules of a release named mq are not for its job: {error}")
    names = {group.get("name") for group in wanted}
    if len(names) != len(wanted):
        complaints.append("deploy/prometheus: two groups of rules have the same name, so the operator refuses both")
    data = {name: text for thing in objects.of_kind(made, "ConfigMap") for name, text in thing["data"].items()}
    dashboards = sorted((DEPLOY / "grafana").glob("*.json"))
    if not dashboards:
        complaints.append("deploy/grafana has no dashboard")
    for path in dashboards:
        text = path.read_text(encoding="utf-8")
        if data.get(path.name) != text:
            complaints.append(f"{path.name} differs in the chart")
        dashboard = json.loads(text)
        if not dashboard.get("title") or not dashboard.get("uid") or not dashboard.get("panels"):
            complaints.append(f"{path.name}: a dashboard needs a title, a uid and panels")
    checks.part(f"{len(groups)} groups of rules and {len(dashboards)} dashboards are unchanged in the chart", complaints)


def check_plain(checks):
    path = DEPLOY / "k8s" / "ledgermq.yaml"
    made = [thing for thing in yaml.safe_load_all(path.read_text(encoding="utf-8")) if thing]
    checks.part(f"{path.name}: {len(made)} objects", objects.complaints_of(made))
    code, out, error = run(DEPLOY.parent / "scripts" / "release" / "render-k8s.sh", "--check")
    checks.part(f"{path.name} is the output of the chart", [] if code == 0 else [out + error])
    path = DEPLOY / "k8s" / "authority.yaml"
    made = [thing for thing in yaml.safe_load_all(path.read_text(encoding="utf-8")) if thing]
    complaints = [complaint for thing in made for complaint in objects.schema_complaints(thing)]
    issuers = {thing["metadata"]["name"]: thing["spec"] for thing in objects.of_kind(made, "Issuer")}
    [authority] = [thing["spec"] for thing in objects.of_kind(made, "Certificate")]
    if not authority.get("isCA") or "selfSigned" not in issuers.get(authority["issuerRef"]["name"], {}):
        complaints.append(f"{path.name}: the certificate is not that of a self-signed authority")
    if {"ca": {"secretName": authority["secretName"]}} not in issuers.values():
        complaints.append(f"{path.name}: no issuer uses the authority's key")
    # With another key, nodes with the old certificate of the authority would refuse nodes with the new one.
    if authority.get("privateKey", {}).get("rotationPolicy") != "Never":
        complaints.append(f"{path.name}: a renewal would create another key for the authority")
    values = yaml.safe_load((DEPLOY / "helm" / "protected.yaml").read_text(encoding="utf-8"))
    for key in ("tls", "peerTls"):
        if "ca" not in issuers.get(values[key]["certManager"]["issuerRef"]["name"], {}):
            complaints.append(f"protected.yaml: {path.name} has no issuer for {key}")
    checks.part(f"{path.name}: {len(made)} objects, which fit protected.yaml", complaints)


def check_versions(checks):
    """Checks that all files name the same version."""
    version = re.search(r'^version = "(.+)"', (DEPLOY.parent / "Cargo.toml").read_text(encoding="utf-8"), re.M)[1]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text(encoding="utf-8"))
    docker = (DEPLOY / "docker" / "Dockerfile").read_text(encoding="utf-8")
    compose = yaml.safe_load((DEPLOY / "compose" / "compose.yaml").read_text(encoding="utf-8"))
    found = {
        "Chart.yaml, version": chart["version"],
        "Chart.yaml, appVersion": chart["appVersion"],
        "Dockerfile, VERSION": re.search(r"^ARG VERSION=(.+)$", docker, re.M)[1],
    }
    for name, service in compose["services"].items():
        found[f"compose.yaml, {name}"] = service["image"].partition(":")[2]
    complaints = [f"{where} is {other}, expected {version}" for where, other in found.items() if other != version]
    # The chart runs the image with this user, and sets it in the pods.
    if not re.search(r"^USER 10001:10001$", docker, re.M):
        complaints.append("Dockerfile: USER is not 10001:10001")
    checks.part(f"version {version} everywhere", complaints)


def check_compose(checks, compose):
    directory = DEPLOY / "compose"
    code, out, error = run(compose, "-format", "json", "compose.yaml", cwd=directory)
    if code != 0:
        checks.part("compose.yaml", [error])
        return
    services, complaints, ports = json.loads(out)["services"], [], []
    config = tomllib.loads((directory / "node.toml").read_text(encoding="utf-8"))
    if config["cluster"]["seeds"] != [f"{name}:8083" for name in sorted(services)]:
        complaints.append("node.toml: the seeds differ from the services")
    for name, service in services.items():
        complaints += objects.exposure_complaints(f"{name}: command", config, service["command"])
    for name, service in services.items():
        environment = service["environment"]
        if environment["LEDGERMQ_NODE__NAME"] != name or environment["LEDGERMQ_PEER__ADVERTISE"] != f"{name}:8083":
            complaints.append(f"{name} has another name or peer address in its environment")
        published = {port["target"]: port for port in service["ports"]}
        ports += [port["published"] for port in published.values()]
        for key, target in (("GRPC__ADVERTISE", 8081), ("HTTP__ADVERTISE", 8082), ("REMOTING__BROKER_ADVERTISE", 10911)):
            told = environment[f"LEDGERMQ_{key}"]
            if told != f"127.0.0.1:{published[target]['published']}":
                complaints.append(f"{name} advertises {told}, but publishes {published[target]['published']}")
        for port in published.values():
            if port.get("host_ip") != "127.0.0.1":
                complaints.append(f"{name} is unprotected, but publishes a port on the network")
        for volume in service["volumes"]:
            if volume["type"] == "bind" and not (directory / pathlib.Path(volume["source"]).name).exists():
                complaints.append(f"{name}: {volume['source']} does not exist")
        if not service.get("read_only") or service.get("cap_drop") != ["ALL"]:
            complaints.append(f"{name} can write to its root file system, or has capabilities")
        if service.get("restart") not in ("always", "unless-stopped"):
            complaints.append(f"{name} does not start after a restart of the machine")
        build = service["build"]
        if not (DEPLOY.parent / build["dockerfile"]).exists():
            complaints.append(f"{name}: {build['dockerfile']} does not exist")
    if len(set(ports)) != len(ports):
        complaints.append("two services publish the same port")
    checks.part(f"compose.yaml: {len(services)} services, read as by docker compose", complaints)


def examples():
    """The example configurations of the unit and of the documents."""
    page = (DEPLOY.parent / "docs" / "cluster.md").read_text(encoding="utf-8")
    [block] = re.findall(r"^```toml\n(\[cluster\]\n.*?)^```$", page, re.M | re.S)
    return {"systemd/node.toml": (DEPLOY / "systemd" / "node.toml").read_text(encoding="utf-8"), "docs/cluster.md": block}


def check_examples(checks):
    """Checks that the example configurations are of protected nodes, and that the nodes start with them."""
    complaints = []
    unit = (DEPLOY / "systemd" / "ledgermq.service").read_text(encoding="utf-8")
    [command] = re.findall(r"^ExecStart=(.*)$", unit, re.M)
    for name, text in examples().items():
        config = tomllib.loads(text)
        complaints += objects.exposure_complaints(name, config, command.split())
        if insecure := objects.exposures_of(config):
            complaints.append(f"{name}: unprotected: {', '.join(insecure)}")
        seeds = [seed.partition(":")[0] for seed in config["cluster"]["seeds"]]
        if config["peer"].get("tls_names") != seeds:
            complaints.append(f"{name}: peer.tls_names differs from the names of the seeds")
    checks.part("systemd/node.toml and the example in docs/cluster.md: protected nodes", complaints)


def check_unit(checks):
    """Checks that the sandbox hides nothing that the process needs. `systemd-analyze` rates how strict it is."""
    unit = (DEPLOY / "systemd" / "ledgermq.service").read_text(encoding="utf-8")
    complaints = []
    if re.search(r"^ProcSubset=(?!all$)", unit, re.M):
        complaints.append("ledgermq.service: ProcSubset hides /proc/sys/vm/overcommit_memory from the allocator")
    checks.part("ledgermq.service: the allocator can read how the system allocates memory", complaints)


def printed_config(binary, path, environment):
    """Returns the configuration as the product reads it. Raises an error with the product's message."""
    code, out, error = run(binary, "serve", "--config", path, "--print-config", env={**os.environ, **environment})
    if code != 0:
        raise ValueError(error)
    return tomllib.loads(out)


def pod_complaints(binary, made):
    """Checks that the product accepts the configuration and the arguments of the chart's pods, and that it refuses to start if
    a missing protection is not named."""
    [config] = [thing["data"]["node.toml"] for thing in objects.of_kind(made, "ConfigMap") if "node.toml" in thing["data"]]
    [nodes] = objects.of_kind(made, "StatefulSet")
    [container] = nodes["spec"]["template"]["spec"]["containers"]
    pod = f"{nodes['metadata']['name']}-0"
    told = pods.environment_of(container, pod)
    complaints = []
    with tempfile.TemporaryDirectory() as directory:
        path = pathlib.Path(directory) / "node.toml"
        path.write_text(config, encoding="utf-8")
        try:
            printed_config(binary, path, told)
        except ValueError as error:
            complaints.append(str(error))
        # If the node starts nevertheless, it must not use data of this machine.
        environment = {**os.environ, **told, "LEDGERMQ_NODE__DATA": f"{directory}/data"}
        environment.pop("LEDGERMQ_INSECURE", None)
        command = [word.replace("/etc/ledgermq/node.toml", str(path)) for word in container["args"]]
        code, _, error = run(binary, *command, "--print-config", env=environment)
        if code != 0:
            complaints.append(f"{' '.join(command)}: {error}")
        exposures = objects.exposures_of(tomllib.loads(config))
        if exposures:
            silent = [word for word in command if not word.startswith("--insecure")]
            code, _, error = run("timeout", 10, binary, *silent, env=environment)
            if code != 2 or f"--insecure={','.join(exposures)}" not in error:
                complaints.append(f"without --insecure it exits with {code}, and does not name {', '.join(exposures)}: {error}")
    return complaints


def check_with_binary(checks, helm, binary):
    """Checks that the product accepts the configurations, and has the commands that are used."""
    code, out, error = run(binary, "serve", "--print-config")
    if code != 0:
        checks.part("ledgermq prints its default configuration", [f"{binary}: {error}"])
        return
    defaults = tomllib.loads(out)
    complaints = []
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))
    sections = schema["properties"]["config"]["properties"]
    for section in sorted(set(defaults) - OWN_SECTIONS):
        # Deprecated keys are old names. The product accepts them, and does not print them.
        known = {key for key, schema in sections.get(section, {}).get("properties", {}).items() if "deprecated" not in schema}
        for key in sorted(set(defaults[section]) - known):
            complaints.append(f"values.schema.json: config.{section}.{key} is missing: the product has it")
        for key in sorted(known - set(defaults[section])):
            complaints.append(f"values.schema.json: config.{section}.{key}: the product has no such key")
    for section in sorted(set(sections) - set(defaults)):
        complaints.append(f"values.schema.json: config.{section}: the product has no such section")

    for name, arguments in value_sets():
        complaints += [f"{name}: {complaint}" for complaint in pod_complaints(binary, render(helm, *arguments))]
    compose = yaml.safe_load((DEPLOY / "compose" / "compose.yaml").read_text(encoding="utf-8"))
    for name, service in compose["services"].items():
        told = {key: re.sub(r"\$\{\w+:-([^}]*)}", r"\1", value) for key, value in service["environment"].items()}
        try:
            printed_config(binary, DEPLOY / "compose" / "node.toml", told)
        except ValueError as error:
            complaints.append(f"compose, {name}: {error}")
    with tempfile.TemporaryDirectory() as directory:
        for name, text in examples().items():
            path = pathlib.Path(directory) / "node.toml"
            path.write_text(text, encoding="utf-8")
            try:
                printed_config(binary, path, {})
            except ValueError as error:
                complaints.append(f"{name}: {error}")
    commands = (["verify"], ["cluster", "drain"], ["cluster", "remove-node"], ["cluster", "status"])
    for command in (*commands, ["cluster", "restore", "--if-new"], *gateway.commands_of(render(helm, *PROTECTED))):
        code, _, error = run(binary, *command, "--help")
        if code != 0:
            complaints.append(f"`ledgermq {' '.join(command)}` is not a command: {error}")
    checks.part("ledgermq accepts all configurations, and has the commands that pods run", complaints)


def check_definitions(checks, helm, binary):
    """Runs the command of the Job for definitions with a real node."""
    with tempfile.TemporaryDirectory() as directory:
        file = pathlib.Path(directory) / "definitions.toml"
        file.write_bytes(definitions.TEXT.encode())
        first = render(helm, *PROTECTED, "--set-file", f"definitions.text={file}", "--set", "definitions.secretName=mq-users")
    pruning = (*PROTECTED, "--set", "definitions.text=[topics],definitions.prune={topics}")
    upgrades = render(helm, *pruning), render(helm, *pruning, "--set", "definitions.confirm=true")
    complaints = definitions.run_complaints(binary, first, *upgrades)
    # null: a release that is older than this value.
    if objects.of_kind(render(helm, *PROTECTED, "--set", "definitions=null"), "Job"):
        complaints.append("definitions: there is a Job without any definitions")
    checks.part("the Job applies definitions to a node with TLS and access control, and deletes only if confirmed", complaints)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--helm", type=pathlib.Path, required=True)
    parser.add_argument("--compose", type=pathlib.Path)
    parser.add_argument("--binary", type=pathlib.Path)
    parser.add_argument("--render", action="store_true", help="only print the objects of two clusters as JSON")
    arguments = parser.parse_args()
    if arguments.render:
        # With segments of a gigabyte, four nodes would fill the disk of this machine.
        small = ("--set", "config.log.segment_bytes=64MiB")
        clusters = {"playground": PLAYGROUND, "protected": PROTECTED}
        print(json.dumps({name: render(arguments.helm, *small, *values) for name, values in clusters.items()}))
        return 0
    checks = Checks()
    check_versions(checks)
    check_values(checks)
    for name, values in value_sets():
        check_set(checks, arguments.helm, name, values)
    check_refusals(checks, arguments.helm)
    check_scaling(checks, arguments.helm)
    check_names(checks, arguments.helm)
    check_shrinking(checks, arguments.helm)
    check_documented(checks)
    check_users(checks, arguments.helm)
    check_files(checks, arguments.helm)
    check_plain(checks)
    check_examples(checks)
    check_unit(checks)
    if arguments.compose:
        check_compose(checks, arguments.compose)
    if arguments.binary:
        check_with_binary(checks, arguments.helm, arguments.binary)
        check_definitions(checks, arguments.helm, arguments.binary)
    return 1 if checks.wrong else 0


if __name__ == "__main__":
    sys.exit(main())
