#!/usr/bin/env python3
"""Installs the packages for Python and TypeScript from the git URL of the last commit, as their READMEs say, and uses them."""

import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
import own_packages
from builds import run

URL = f"git+{own_packages.ROOT.as_uri()}"
USE_PYTHON = "import ledgermq, pathlib; assert pathlib.Path(ledgermq.__file__).with_name('py.typed').exists(); ledgermq.Client()"
USE_TYPESCRIPT = "import { Client, type Worker } from 'ledgermq';\nexport const worker: Worker = new Client().worker('group', 'topic');\n"


def main() -> None:
    own_packages.prepare()
    with tempfile.TemporaryDirectory(prefix="ledgermq-from-git-") as directory:
        project = Path(directory)
        run(own_packages.PYTHON, *own_packages.PIP_INSTALL, "--target", project, f"{URL}#subdirectory=api/clients/python")
        # Without its site directory, Python finds only the package in the working directory.
        run(sys.executable, "-B", "-E", "-S", "-c", USE_PYTHON, cwd=project)
        print("ok    pip installs from git")
        own_packages.new_project(project)
        run(*own_packages.NPM_INSTALL, URL, cwd=project)
        run("node", *own_packages.compiled({"use.ts": USE_TYPESCRIPT}, project, project))
        print("ok    npm installs from git")


if __name__ == "__main__":
    main()
