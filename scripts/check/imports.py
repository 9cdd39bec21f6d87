#!/usr/bin/env python3
"""Checks that imports point downwards: between crates, as the table in ARCHITECTURE.md says, and between the rooms of raft/src."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The table does not list these for each crate.
SHARED = {"wire", "credentials", "errors", "proto", "record"}
# They test or build the product, and have none of its code.
TOOLS = ("jepsen", "chaos", "api/same-features", "store/rocksdb-units")
# Libraries that only one crate may use.
OWNERS = {"object_store": "api/common/objects", "openraft": "raft/replication"}
COMMANDS = re.compile(r"\b(operate|messages|bench)::")
# The modules of raft/src, from top to bottom. Each uses only those after it.
ROOMS = [
    "simulation", "offline", "node", "duties", "membership", "reports", "requests", "routing",
    "space", "segment_size", "options", "mirrors", "tier", "data_lock", "start_error", "condition_log", "whole_file", "limits",
]
# Each of these folders has one subject. A module in it with the name of one of the inner rooms belongs to that room.
SUBJECTS = ("mirrors", "tier")
INNER_ROOMS = {"duties", "reports", "requests"}


def documented() -> dict[str, set[str]]:
    """The directory of each crate in the table, from top to bottom, and the names of the crates that it uses."""
    section = (ROOT / "ARCHITECTURE.md").read_text().partition("\n## Crates\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| `([\w/-]+)`.*\| ([^|]+) \|$", section, re.MULTILINE)
    return {directory: set(uses.split(", ")) - {"none"} for directory, uses in rows}


def declared() -> dict[str, dict[str, str | None]]:
    """The directory of each crate of the product, and its dependencies, each with its directory if it is ours."""
    command = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    packages = json.loads(subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout)["packages"]

    def inside(path: str | None) -> str | None:
        return str(Path(path).relative_to(ROOT)) if path else None

    crates = {
        str(Path(package["manifest_path"]).parent.relative_to(ROOT)): {
            used["rename"] or used["name"]: inside(used.get("path"))
            for used in package["dependencies"]
            if used["kind"] != "dev" and not (inside(used.get("path")) or "").startswith("store/rocksdb-units")
        }
        for package in packages
    }
    return {directory: uses for directory, uses in crates.items() if not directory.startswith(TOOLS)}


def faults(table: dict[str, set[str]], crates: dict[str, dict[str, str | None]]) -> Iterator[str]:
    """Where the crates differ from the table, or use one that is above them."""
    order = list(table)
    for directory in sorted(table.keys() ^ crates.keys()):
        yield f"{directory} is only in the workspace, or only in the table"
    for directory in (directory for directory in order if directory in crates):
        ours = {name: path for name, path in crates[directory].items() if path}
        for name, path in ours.items():
            is_above = path in order[:order.index(directory)] or path.startswith("api") and not directory.startswith("api")
            if is_above:
                yield f"{directory} uses {name}, which is above it: move what both need into a crate below them"
        if directory != "api" and ours.keys() - SHARED != table[directory]:
            yield f"{directory} uses {sorted(ours.keys() - SHARED)}, but the table says {sorted(table[directory])}"
        for library, owner in OWNERS.items():
            if library in crates[directory] and directory != owner:
                yield f"{directory} uses {library}: only {owner} may"


def commands_in_the_server() -> Iterator[str]:
    """The server and the commands share the crate `api`, so its manifest cannot keep them apart."""
    for file in sorted((ROOT / "api/src/boot").rglob("*.rs")):
        if found := COMMANDS.search(file.read_text()):
            yield f"{file.relative_to(ROOT)} belongs to the server, but uses the commands in `{found[1]}`"


def product_code(file: Path) -> str:
    """A Rust file without comments, strings and its tests, which may start a whole node."""
    text = re.sub(r"^#\[cfg\(test\)\]\nmod \w+ \{\n.*?^\}", "", file.read_text(), flags=re.MULTILINE | re.DOTALL)
    return re.sub(r"""//[^\n]*|'"'|"(?:[^"\\]|\\.)*\"""", "", text, flags=re.DOTALL)


def messages_without_a_permit() -> Iterator[str]:
    """The compiler keeps the node from protocols, but the start of `grpc` passes it on to the broker."""
    for protocol in ("grpc", "port", "remoting", "web", "web-port"):
        for file in sorted((ROOT / "api/node" / protocol / "src").rglob("*.rs")):
            if found := re.search(r"\.((?:messages|search|offsets)\(\))", product_code(file)):
                yield f"{file.relative_to(ROOT)} calls `{found[1]}` of the node: call an operation of `api/node/broker` instead"


def named_at_root(code: str, depth: int) -> Iterator[str]:
    """The items of the crate's root that a module names. `depth` times `super` leads there, too."""
    for path in re.finditer(rf"\b(?:crate::|(?:super::){{{depth}}})(?:(\w+)|\{{([^;]*)\}};)", code):
        names = path[1] or path[2]
        while "{" in names:
            names = re.sub(r"\{[^{}]*\}", "", names)
        yield from re.findall(r"(?:^|,)\s*(\w+)", names)


def named_in_paths(code: str) -> set[str]:
    """The words in imports, and those before a `::`. A path into a subject's room has the room's name, however the path begins."""
    imports = " ".join(re.findall(r"\buse [^;]*;", code))
    return {*re.findall(r"\w+", imports), *re.findall(r"(\w+)::", code)}


def from_room(module: tuple[str, ...]) -> tuple[str, ...]:
    """The path of a module, from its room on."""
    return module[1:] if module[0] in SUBJECTS and module[1] in INNER_ROOMS else module


def faults_of_rooms(source: Path) -> Iterator[str]:
    """Where a room uses one above it. A method that it adds to a lower room's type would allow that without an import."""
    modules = {file: file.relative_to(source).with_suffix("").parts for file in sorted(source.rglob("*.rs"))}
    del modules[source / "lib.rs"]
    rooms = {file: from_room(module)[0] for file, module in modules.items()}
    owners = {
        name: rooms[file]
        for file, module in modules.items()
        if from_room(module)[1:] == ("mod",) or module[1:] == (rooms[file],)
        for name in re.findall(r"^pub\S* struct (\w+)", product_code(file), re.MULTILINE)
    }
    for file, module in modules.items():
        room, code, shown = rooms[file], product_code(file), file.relative_to(ROOT)
        if room not in ROOMS:
            yield f"{shown} is in no room: add `{room}` to ROOMS in {Path(__file__).name}"
            continue
        depth = len(module) - (module[-1] == "mod")
        named = set(named_at_root(code, depth)) | (named_in_paths(code) & INNER_ROOMS)
        for above in sorted(named & set(ROOMS[:ROOMS.index(room)])):
            yield f"{shown} uses `{above}`, which is above `{room}`: move what both need into a room below them"
        for name in re.findall(r"^impl(?:<[^>]*>)? (?:\w+::)*(\w+)(?:<[^>]*>)? \{", code, re.MULTILINE):
            if owners.get(name, room) != room and not re.search(rf"\bstruct {name}\b", code):
                yield f"{shown} adds methods to `{name}`: only `{owners[name]}` may"


def main() -> int:
    """Prints each fault."""
    found = [*faults(documented(), declared()), *commands_in_the_server(), *messages_without_a_permit(),
             *faults_of_rooms(ROOT / "raft/src")]
    for fault in found:
        print(f"ARCHITECTURE.md, Crates: {fault}", file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
