"""Installs our packages for Python and TypeScript in the cache, from the files that a release has. No check imports their sources."""

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import builds

ROOT = builds.HERE.parent
PACK = ROOT / "scripts/release/packages.py"
TYPESCRIPT = ROOT / "api/clients/typescript"
INSTALLED = builds.CACHE / "own-packages"
ENVIRONMENT = builds.CACHE / "own-packages-python"
PYTHON = ENVIRONMENT / "bin/python"
# With this directory in its path, another Python finds the package, too.
SITE = sysconfig.get_path("purelib", "venv", {"base": str(ENVIRONMENT)})
PIP_INSTALL = ("-m", "pip", "install", "--quiet", "--disable-pip-version-check")
NPM_INSTALL = ("npm", "install", "--no-audit", "--no-fund", "--loglevel=error")


def prepare() -> None:
    builds.install_language("python")
    builds.run(builds.INSTALL / "typescript-tools.sh")
    interpreter = os.path.realpath(sys.executable)
    builds.once(ENVIRONMENT, [interpreter], lambda: builds.run(sys.executable, "-m", "venv", "--clear", ENVIRONMENT))

    def install() -> None:
        shutil.rmtree(INSTALLED)
        new_project(INSTALLED)
        wheel, tarball = subprocess.check_output([sys.executable, "-B", PACK, INSTALLED], text=True).split()
        builds.run(PYTHON, *PIP_INSTALL, "--no-index", "--force-reinstall", INSTALLED / wheel)
        builds.run(*NPM_INSTALL, "--offline", INSTALLED / tarball, cwd=INSTALLED)

    manifests = [ROOT / "Cargo.toml", ROOT / "package.json", TYPESCRIPT / "package.json"]
    builds.once(INSTALLED, [interpreter, PACK, *manifests, ROOT / "api/clients/python", TYPESCRIPT / "dist"], install)


def new_project(directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "package.json").write_text('{"private": true, "type": "module"}\n', encoding="utf-8")


def compiled(programs: dict[str, str], directory: Path, project: Path = INSTALLED) -> list[Path]:
    """Checks the types of TypeScript programs against the package in a project, and compiles them. Needs no network."""
    if directory != project:
        new_project(directory)
        (directory / "node_modules").symlink_to(project / "node_modules")
    for name, text in programs.items():
        (directory / name).write_text(text, encoding="utf-8")
    tools = TYPESCRIPT / "node_modules"
    builds.run(tools / ".bin/tsc", "--strict", "--target", "es2022", "--lib", "es2022", "--module", "nodenext", "--skipLibCheck",
               "--types", "node", "--typeRoots", tools / "@types", *programs, cwd=directory)
    return [(directory / name).with_suffix(".js") for name in programs]
