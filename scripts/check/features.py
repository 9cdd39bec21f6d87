#!/usr/bin/env python3
"""Checks that `cargo test -p CRATE` uses the libraries that `make build` and `make test` have compiled: it must want the same
features of each. api/same-features provides for that."""

import json
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def cargo(*arguments: str) -> str:
    """The output of a command of cargo."""
    return subprocess.run(["cargo", *arguments, "--locked"], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def libraries(*selection: str) -> set[str]:
    """The libraries that the tests of some crates need, each with its features."""
    tree = cargo("tree", "--edges=normal,build,dev", "--prefix=none", "--format={p} [{f}]", *selection)
    return {line.removesuffix(" (*)") for line in tree.splitlines() if line}


def main() -> int:
    """Prints the libraries with other features. Returns the exit code."""
    compiled = libraries("--workspace")
    crates = [package["name"] for package in json.loads(cargo("metadata", "--no-deps", "--format-version=1"))["packages"]]
    others: dict[str, list[str]] = {}
    for crate in crates:
        for library in libraries("--package", crate) - compiled:
            others.setdefault(library, []).append(crate)
    for library, users in sorted(others.items()):
        name = library.partition(" [")[0]
        usual = " or ".join(sorted(line.removeprefix(f"{name} ") for line in compiled if line.startswith(f"{name} [")))
        print(f"{', '.join(users)}: {library}, but the workspace has {usual}", file=sys.stderr)
    if others:
        print("Add these features to api/same-features/Cargo.toml, and that crate to the dev-dependencies.", file=sys.stderr)
    return 1 if others else 0


if __name__ == "__main__":
    sys.exit(main())
