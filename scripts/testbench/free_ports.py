"""Finds free ports for nodes that a script starts."""

import fcntl
import pathlib
import random
import socket
import tempfile
from typing import TextIO

PORTS_A_NODE = 10
# Above the ports of `ledgermq local` and of the tests, and below the range from which Linux assigns ports to outgoing
# connections.
FIRST, END = 30_000, 32_700
TRIES = 200
# The tests in Rust reserve their ports in the same way.
CLAIMS = pathlib.Path(tempfile.gettempdir()) / "ledgermq-ports-of-tests"
# The locked files for the ports of this process.
_claimed: list[TextIO | None] = []


def free_base_port(nodes: int = 3) -> int:
    """Returns a value for `--base-port`: the ports of all nodes are free. They are reserved until this process ends, because other
    checks that run at the same time could choose them before the nodes listen."""
    for _ in range(TRIES):
        base = random.randrange(FIRST, END - nodes * PORTS_A_NODE, PORTS_A_NODE)
        starts = range(base, base + nodes * PORTS_A_NODE, PORTS_A_NODE)
        claims = [_claim(start) for start in starts]
        if all(claims) and all(_is_free(start + offset) for start in starts for offset in range(PORTS_A_NODE)):
            _claimed.extend(claims)
            return base
        for claim in filter(None, claims):
            claim.close()
    raise OSError("no free ports on loopback")


def _claim(start: int) -> TextIO | None:
    """Reserves the ports of one node. Returns None if another process has them."""
    CLAIMS.mkdir(exist_ok=True)
    claim = open(CLAIMS / str(start), "a", encoding="utf-8")  # pylint: disable=consider-using-with
    try:
        fcntl.flock(claim, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return claim
    except OSError:
        claim.close()
        return None


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
