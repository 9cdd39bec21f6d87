"""Downloads the peers, in the versions of pom.xml, go.mod and environment.yml, and builds their load programs, outside the checkout."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("LEDGERMQ_CACHE") or Path.home() / ".cache/ledgermq") / "peers"
VERSION = re.compile(r"<peer\.version>(.+)</peer\.version>|nats-io/nats-server/v2 v(\S+)|rabbitmq-server=(\S+)")
MANIFESTS = {"nats": "go.mod", "rabbitmq": "environment.yml"}
# Files that decide what is installed.
SOURCES = ("pom.xml", "go.mod", "go.sum", "environment.yml", "*.java", "*.go")
# The folders with the code that load programs share.
SHARED = {"kafka": "javaload", "javaclient": "javaload", "nats": "goload", "rabbitmq": "goload"}
HINTS = {"micromamba": "install it from conda-forge"}


def version(peer: str) -> str:
    """The version of a peer that is installed."""
    manifest = HERE / peer / MANIFESTS.get(peer, "pom.xml")
    found = VERSION.search(manifest.read_text(encoding="utf-8"))
    if found is None:
        raise ValueError(f"{manifest} has no version of {peer}")
    return found[1] or found[2] or found[3]


def commands(peer: str, target: Path) -> tuple[tuple[str, ...], list[list[str]]]:
    """The programs that must exist, and the commands that install the peer in `target`."""
    go_build = ["go", "build", "-o", f"{target}/", "."]
    if peer == "nats":
        return ("go",), [[*go_build, "github.com/nats-io/nats-server/v2"]]
    if peer == "rabbitmq":
        server = ["micromamba", "create", "--quiet", "--yes", "--prefix", f"{target}/server", "--override-channels",
                  "--channel", "conda-forge", "--file", "environment.yml"]
        return ("go", "micromamba"), [server, go_build]
    return ("java", "javac", "mvn"), [["mvn", "-q", "-B", "-Dstyle.color=never", f"-Dpeer.build={target}", "process-classes"]]


def install(peer: str) -> None:
    """Installs a peer, unless the same version is there already."""
    folders = {peer, SHARED.get(peer, peer)}
    files = sorted(path for folder in folders for pattern in SOURCES for path in (HERE / folder).glob(pattern))
    wanted = hashlib.sha256(b"\0".join(path.read_bytes() for path in files)).hexdigest()
    target = CACHE / peer
    stamp = target / "installed"
    if stamp.exists() and stamp.read_text(encoding="utf-8") == wanted:
        return
    needed, steps = commands(peer, target)
    missing = [program for program in needed if shutil.which(program) is None]
    if missing:
        hint = HINTS.get(missing[0], "run scripts/install/interop-languages.sh")
        sys.exit(f"{peer} needs {', '.join(missing)}: {hint}, or choose others with --peer and --work")
    print(f"downloading and building {peer} {version(peer)} in {target}", file=sys.stderr, flush=True)
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(parents=True)
    for command in steps:
        done = subprocess.run(command, cwd=HERE / peer, stdin=subprocess.DEVNULL, stdout=sys.stderr, check=False)
        if done.returncode != 0:
            sys.exit(f"cannot install {peer}: `{' '.join(command)}` ended with exit code {done.returncode}")
    stamp.write_text(wanted, encoding="utf-8")
