#!/usr/bin/env python3
"""Creates the packages for Python and TypeScript, and prints their names: packages.py DIRECTORY

It only packs files, so it needs neither pip nor Node.js. The same files and SOURCE_DATE_EPOCH give the same bytes.
"""

import base64
import gzip
import hashlib
import io
import json
import os
import sys
import tarfile
import time
import tomllib
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PYTHON, TYPESCRIPT = ROOT / "api/clients/python", ROOT / "api/clients/typescript"
# A zip file knows no time before 1980.
MODIFIED = max(int(os.environ.get("SOURCE_DATE_EPOCH", "0")), 315_532_800)


def version() -> str:
    """The version of the broker, which all manifests must have."""
    found = {
        "Cargo.toml": tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]["version"],
        "api/clients/python/pyproject.toml": project()["version"],
        **{name: json.loads((ROOT / name).read_bytes())["version"] for name in ("package.json", "api/clients/typescript/package.json")},
    }
    if len(set(found.values())) > 1:
        sys.exit(f"the manifests must have one version: {found}")
    return str(found["Cargo.toml"])


def project() -> dict[str, str]:
    return dict(tomllib.loads((PYTHON / "pyproject.toml").read_text(encoding="utf-8"))["project"])


def wheel(directory: Path) -> Path:
    about, name = project(), f"ledgermq-{version()}"
    metadata = {"Metadata-Version": "2.1", "Name": about["name"], "Version": about["version"], "Summary": about["description"],
                "License": about["license"], "Requires-Python": about["requires-python"], "Description-Content-Type": "text/markdown"}
    head = "".join(f"{key}: {value}\n" for key, value in metadata.items())
    files = {f"ledgermq/{file.name}": file.read_bytes() for file in sorted((PYTHON / "ledgermq").iterdir()) if file.is_file()}
    files[f"{name}.dist-info/METADATA"] = f"{head}\n".encode() + (PYTHON / "README.md").read_bytes()
    files[f"{name}.dist-info/LICENSE"] = (ROOT / "LICENSE").read_bytes()
    files[f"{name}.dist-info/WHEEL"] = b"Wheel-Version: 1.0\nGenerator: ledgermq\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    record = "".join(f"{path},sha256={base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip('=')},{len(content)}\n"
                     for path, content in files.items())
    files[f"{name}.dist-info/RECORD"] = f"{record}{name}.dist-info/RECORD,,\n".encode()
    made = directory / f"{name}-py3-none-any.whl"
    with zipfile.ZipFile(made, "w") as archive:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path, time.gmtime(MODIFIED)[:6])
            entry.external_attr = 0o100644 << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return made


def tarball(directory: Path) -> Path:
    files = {f"dist/{file.name}": file for file in sorted((TYPESCRIPT / "dist").iterdir())}
    files |= {"package.json": TYPESCRIPT / "package.json", "README.md": TYPESCRIPT / "README.md", "LICENSE": ROOT / "LICENSE"}
    made = directory / f"ledgermq-{version()}.tgz"
    with gzip.GzipFile(made, "wb", mtime=0) as packed, tarfile.open(fileobj=packed, mode="w") as archive:
        for path, file in files.items():
            entry, content = tarfile.TarInfo(f"package/{path}"), file.read_bytes()
            entry.size, entry.mtime = len(content), MODIFIED
            archive.addfile(entry, io.BytesIO(content))
    return made


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    for package in (wheel, tarball):
        print(package(Path(sys.argv[1])).name)
