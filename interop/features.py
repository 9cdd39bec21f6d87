"""Tests other features of the official clients: delays, recall, transactions with checks, lite topics.

No node is killed here. `api/tests/cli/waiting.rs` tests delayed messages and transactions through the loss of a leader. Each
client program exits with 0, or prints the error.
"""

import os
import subprocess

import clients

TIMEOUT_SECONDS = 180
SHOWN_LINES = 15

# The command for each language, as a function of its home directory.
PROGRAMS = {
    "python": lambda _: [clients.PYTHON, "-u", clients.HERE / "python" / "features.py"],
    "go": lambda _: [clients.CACHE / "interop-go" / "client"],
    "java": lambda home: [*clients.java(), f"-Duser.home={home}", "ledgermq.interop.Features"],
    "rust": lambda _: [clients.CACHE / "interop-rust" / "release" / "interop"],
    "node": lambda _: ["node", clients.HERE / "node" / "features.js"],
}


def problems(language, cluster, work, slow, user):
    """Runs the program of a language, if it has one, with the credentials in `user` (environment variables). Returns the
    errors."""
    if language.name not in PROGRAMS:
        return []
    delay, transaction, lite = (f"{language.name}-{kind}" for kind in ("delay", "transaction", "lite"))
    cluster.create_topic(delay, "delay")
    cluster.create_topic(transaction, "transaction")
    cluster.create_topic(lite, "lite")
    group = f"{language.name}-features"
    for topic in (delay, transaction):
        cluster.create_group(f"{group}-{topic}", False)
    # In RocketMQ, consumer groups for lite topics are ordered.
    cluster.create_group(f"{group}-lite-push", True)
    cluster.create_group(f"{group}-lite-simple", False)
    more = []
    if language.name == "python":
        cluster.create_topic("python-order", "fifo")
        # Without access control, the first receive creates the consumer group. It must keep the order too.
        if cluster.access:
            cluster.create_group(f"{group}-python-order", True)
        more = ["--fifo", "python-order"]
    home = work / "home"
    home.mkdir(exist_ok=True)
    command = [*PROGRAMS[language.name](home), "--endpoint", cluster.endpoint, "--delay", delay,
               "--transaction", transaction, "--lite", lite, "--group", group, *more]
    environment = {**os.environ, **user, "HOME": str(home),
                   "INTEROP_NODE_MODULES": str(clients.CACHE / "interop-node" / "node_modules")}
    try:
        ended = subprocess.run(list(map(str, command)), cwd=work, env=environment, check=False, text=True,
                               stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT_SECONDS * slow)
    except subprocess.TimeoutExpired:
        return [f"the features of {language.name} timed out after {TIMEOUT_SECONDS * slow:.0f} s"]
    if ended.returncode == 0:
        return []
    said = "\n".join((ended.stdout + ended.stderr).strip().splitlines()[-SHOWN_LINES:])
    return [f"the features of {language.name} failed with exit code {ended.returncode}:\n{said}"]
