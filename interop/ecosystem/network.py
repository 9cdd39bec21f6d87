"""A network namespace, for programs that have the addresses of RocketMQ in their code."""

import fcntl
import os
import socket
import struct
import subprocess

# With this base port the first node of `ledgermq local` has the ports of RocketMQ, 9876 and 10911.
BASE_PORT = 8081
NAME_SERVERS = "127.0.0.1:9876;127.0.0.1:8094;127.0.0.1:8104"
SIOCSIFFLAGS = 0x8914
IFF_UP = 1


def private(command: list[str]) -> list[str]:
    """The command in a new network namespace. Users other than root need a user namespace for that."""
    return ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"]), "--", *command]


def is_available() -> bool:
    """Containers and some distributions forbid new namespaces."""
    try:
        return subprocess.run(private(["true"]), capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


def enable_loopback() -> None:
    """Turns on the only interface of a new network namespace."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
