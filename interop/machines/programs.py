"""Builds and starts the official clients and the Rust library: for each, one program that sends and one that receives."""

import os
import pathlib
import subprocess

import clients
import lan
import older
import rocketmq4_clients
from lan import Json, Lan
from testbench.commands import BenchError, say, until

NEWER = {language.name: language for language in clients.LANGUAGES if language.name in ("python", "java", "go")}
LIBRARY = "library"
NAMES = ("java4", "go4", *NEWER, LIBRARY)
GO4 = rocketmq4_clients.BUILT / "go" / "traffic"
# Messages a second of each producer. A pause is known to within the time between two of them.
RATE = 20
USER = "shop"


class OlderGo(clients.Program):
    def __init__(self, name: str, logs: pathlib.Path, name_servers: str, streams: list[str], user: dict[str, str]) -> None:
        self.name, self.streams = f"go4 {name}", streams
        self.history = logs / f"go4-{name}.jsonl"
        self.history.touch()
        with self.history.with_suffix(".log").open("wb") as log:
            self.process = subprocess.Popen([str(GO4), name_servers, str(self.history), str(RATE), *streams], stdin=subprocess.PIPE,
                                            stdout=log, stderr=log, env={**os.environ, **user, "HOME": str(logs)})


class Library(clients.Program):
    """It never uses the gateway. It is given only the first node, so it must learn the others before that one fails."""

    def __init__(self, name: str, machines: Lan, streams: list[str], user: dict[str, str]) -> None:
        self.name, self.streams = f"{LIBRARY} {name}", streams
        self.history = machines.work / "logs" / f"{LIBRARY}-{name}.jsonl"
        self.history.touch()
        settings = {"LEDGERMQ_ENDPOINT": f"{lan.address(1)}:8081", "LEDGERMQ_TLS_CA": str(machines.authority.certificate),
                    "LEDGERMQ_ACCESS_KEY": user["INTEROP_ACCESS_KEY"], "LEDGERMQ_SECRET_KEY": user["INTEROP_SECRET_KEY"],
                    "LEDGERMQ_PROFILES_FILE": os.devnull, "JEPSEN_LOG": "ledgermq_client=debug"}
        command = [str(machines.binary.with_name("jepsen")), "traffic", str(self.history), str(RATE), *streams]
        with self.history.with_suffix(".log").open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, env={**os.environ, **settings})


def prepare(name: str) -> None:
    if name == "java4":
        older.prepare()
    elif name == "go4":
        rocketmq4_clients.prepare_go()
    elif name in NEWER:
        clients.prepare(NEWER[name])


def new_user(machines: Lan) -> dict[str, str]:
    """Returns the variables with which a client signs as a user that may only send and receive."""
    secret = machines.ask("user", "create", USER)["secret_key"]
    machines.ask("acl", "create", USER, "--resource", "topic:*", "--actions", "publish,subscribe")
    machines.ask("acl", "create", USER, "--resource", "group:*", "--actions", "subscribe")
    return {"INTEROP_ACCESS_KEY": USER, "INTEROP_SECRET_KEY": secret}


def first_events(program: clients.Program) -> list[Json]:
    return [event for event in program.events() if event["op"] in ("ready", "died") and "stream" in event]


def start(name: str, machines: Lan, user: dict[str, str], is_direct: bool) -> tuple[clients.Program, clients.Program]:
    is_older = name in ("java4", "go4")
    kinds = ("normal",) if is_older else ("normal", "fifo")
    for kind in kinds:
        machines.ask("topic", "create", f"{name}-{kind}", "--type", kind)
        machines.ask("group", "create", f"{name}-{kind}", "--from", "first", *(["--fifo"] if kind == "fifo" else []))
    producers = [f"produce:sync:{kind}:{name}-{kind}" for kind in kinds]
    if is_older:
        # As messages that keep their order: the client cannot take another queue.
        producers.append(f"produce:chosen:normal:{name}-normal")
    consumers = [f"push:{kind}:{name}-{kind}:{name}-{kind}:*" for kind in kinds]
    port = 9876 if is_older else 8081
    endpoint = lan.each(port, ";") if is_direct else f"127.0.0.1:{port}"
    if name in ("python", "go"):
        # Neither starts with a list. Python sends it as the authority of its requests, which HTTP/2 forbids.
        endpoint = endpoint.split(";")[0]
    logs = machines.work / "logs"
    if name == "java4":
        older.compile_into(machines.work)

    def program(role: str, streams: list[str]) -> clients.Program:
        if name == "java4":
            return older.Program(role, machines.work, endpoint, RATE, streams, user)
        if name == "go4":
            return OlderGo(role, logs, endpoint, streams, user)
        if name == LIBRARY:
            return Library(role, machines, streams, user)
        return clients.Program(NEWER[name], role, logs, endpoint, RATE, streams, user)

    def started(role: str, streams: list[str]) -> clients.Program:
        # One at a time: the first request of a Java client must not time out while other programs load their classes.
        running = program(role, streams)
        until(f"the start of {running.name}", lambda: len(first_events(running)) == len(streams))
        if errors := [event["error"] for event in first_events(running) if event["op"] == "died"]:
            raise BenchError(f"{running.name} did not start: {errors[0]}")
        say(f"{running.name} run")
        return running

    receiving = started("consumers", consumers)
    return started("producers", producers), receiving
