"""A cluster of real nodes, with everything by which users reach it: both protocols, the HTTP API and the command line."""

import json
import subprocess
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from client4 import Client4
from client5 import Client5
from outcomes import Busy, Refused, Unknown, eventually, expect
from testbench.cluster import Cluster

REQUEST_SECONDS = 120
SEGMENT_MIB = 64
# From the first port of a node of `ledgermq local`.
HTTP_PORT, REMOTING_PORT = 1, 6
# Background work that takes hours in production must happen within a program.
CONFIGURATION = {
    "LEDGERMQ_LOG__SEGMENT_BYTES": f"{SEGMENT_MIB}MiB",
    "LEDGERMQ_RAFT__SNAPSHOT_ENTRIES_KEPT": "4",
    "LEDGERMQ_RETENTION__CHECK_INTERVAL_MS": "200",
    "LEDGERMQ_DISK__CHECK_INTERVAL_MS": "200",
    "LEDGERMQ_TIER__LOCAL_MS": "0",
}


class Broker:
    """All requests go to the first node, which forwards them to the leaders."""

    def __init__(self, binary: Path, data: Path, port: int, nodes: int, objects: Path) -> None:
        self.cluster, self.nodes, self.port = Cluster(binary, data, port, slow=4), nodes, port
        self.cluster.environment.update(CONFIGURATION, LEDGERMQ_TIER__PLACE=objects.as_uri())
        self.client5, self.client4 = Client5(port, REQUEST_SECONDS), Client4(port + REMOTING_PORT, REQUEST_SECONDS)

    def start(self, *flags: object) -> None:
        self.cluster.start_attached(self.nodes, *flags)
        self.await_leaders()

    def stop(self) -> None:
        self.cluster.stop()

    def await_leaders(self) -> None:
        def check() -> None:
            status = self.get("/cluster")
            is_whole = all(node["alive"] for node in status["nodes"]) and all(group["leader"] for group in status["groups"])
            expect(is_whole, "availability", "a node or a leader is missing")

        eventually(check, REQUEST_SECONDS)

    def producer(self, protocol: int) -> Client4 | Client5:
        return self.client4 if protocol == 4 else self.client5

    def attempt(self, *words: object) -> subprocess.CompletedProcess[str]:
        return self.cluster.attempt(*words, "--endpoint", self.cluster.endpoint)

    def command(self, *words: object) -> None:
        self.cluster.run(*words, "--endpoint", self.cluster.endpoint)

    def local(self, verb: str, node: int) -> None:
        self.cluster.run("local", verb, node, "--data", self.cluster.data)

    def get(self, path: str, **query: object) -> Any:
        target = f"/api/v1{quote(path)}?{urlencode(query)}"
        return json.loads(eventually(lambda: _request(self.port + HTTP_PORT, "GET", target), REQUEST_SECONDS, despite=Unknown))

    def change(self, verb: str, path: str, **fields: object) -> Any:
        target, body = f"/api/v1{quote(path)}", None if verb == "DELETE" else json.dumps(fields)
        return json.loads(eventually(lambda: _request(self.port + HTTP_PORT, verb, target, body), REQUEST_SECONDS, despite=Busy))

    def metrics(self) -> list[str]:
        """The lines of all nodes."""
        ports = [int(node["http"].rpartition(":")[2]) for node in self.get("/cluster")["nodes"]]
        return [line for port in ports for line in _request(port, "GET", "/metrics").splitlines()]


def _request(port: int, verb: str, target: str, body: str | None = None) -> str:
    with closing(HTTPConnection("127.0.0.1", port, timeout=REQUEST_SECONDS)) as connection:
        connection.request(verb, target, body, {"content-type": "application/json"})
        answer = connection.getresponse()
        text = answer.read().decode()
    if answer.status == HTTPStatus.OK:
        return text
    is_busy = answer.status in (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS)
    error = Busy if is_busy else Unknown if answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR else Refused
    raise error(f"{verb} {target}: {text[:300]}")
