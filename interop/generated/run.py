#!/usr/bin/env python3
"""Generates clients for Go and Python from a node's OpenAPI file, and runs them against that node. It downloads the generators."""

import argparse
import os
import shutil
import sys
import tempfile
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parents[1] / "scripts")]
import builds
from testbench.cluster import Cluster

TOOLS = builds.CACHE / "generated"
GENERATOR = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen"


def prepare() -> None:
    def install() -> None:
        builds.run(sys.executable, "-m", "venv", "--clear", TOOLS)
        builds.run(TOOLS / "bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", HERE / "requirements.txt")
        builds.go(HERE / "go", GENERATOR, TOOLS / "bin/oapi-codegen")

    builds.install_language("python")
    builds.once(TOOLS, [HERE / "requirements.txt", HERE / "go/go.mod", os.path.realpath(sys.executable)], install)


def check_go(document: Path, url: str) -> None:
    module = Path(shutil.copytree(HERE / "go", document.with_name("go")))
    builds.run(TOOLS / "bin/oapi-codegen", "-generate", "types,client", "-package", "main", "-o", "client.go", document, cwd=module,
               PATH=f"{builds.CACHE}/go/bin:{os.environ['PATH']}")
    builds.go(module, ".", module / "use")
    builds.run(module / "use", url)


def check_python(document: Path, url: str) -> None:
    # With a warning the generator leaves a route or a schema out.
    builds.run(TOOLS / "bin/openapi-python-client", "generate", "--path", document, "--meta", "none", "--fail-on-warning",
               "--output-path", document.with_name("generated"), PATH=f"{TOOLS}/bin:{os.environ['PATH']}")
    builds.run(TOOLS / "bin/python", "-B", HERE / "use.py", url, PYTHONPATH=str(document.parent))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the ledgermq binary")
    binary = parser.parse_args().binary.absolute()
    prepare()
    with tempfile.TemporaryDirectory(prefix="ledgermq-generated-") as work, Cluster(binary, Path(work, "cluster")) as cluster:
        cluster.start_detached(1)
        url, document = f"http://127.0.0.1:{cluster.base_port + 1}/api/v1", Path(work, "openapi.json")
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/openapi.json", timeout=60) as answer:
            document.write_bytes(answer.read())
        for language, check in (("Go", check_go), ("Python", check_python)):
            check(document, url)
            print(f"ok    the generated client for {language}", flush=True)


if __name__ == "__main__":
    main()
