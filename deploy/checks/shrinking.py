"""Checks which lower values of `replicas` the chart refuses.

The chart looks at the objects of the Kubernetes cluster. Here a copy of it finds them in a file.
"""

import dataclasses
import json
import pathlib
import re
import shutil
import subprocess
import tempfile


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    # The replicas of the installed StatefulSet; None: no release is installed.
    before: int | None
    # The number of bound claims.
    claims: int
    wanted: int
    # Texts of the refusal, in their order. Empty: the change is accepted.
    says: tuple[str, ...] = ()
    unready: int | None = None


CASES = (
    Case("three to one", 3, 3, 1, ("has no leader", "cluster backup", "restore.from")),
    Case("five to three", 5, 5, 3, ("replicas=4", "remove-node ledgermq-4", "data-ledgermq-4", "replicas=3", "data-ledgermq-3")),
    Case("five to four", 5, 5, 4),
    Case("five to four while a pod that stays is down", 5, 5, 4, ("ledgermq-1 is not ready",), unready=1),
    Case("five to four while the pod that leaves is down", 5, 5, 4, unready=4),
    Case("four to three before the fifth is removed", 4, 5, 3, ("remove-node ledgermq-4", "replicas=3")),
    Case("four to three after the fifth is removed", 4, 4, 3),
    Case("back to three, because two pods never got a volume", 5, 3, 3),
    Case("back to one, because two pods never got a volume", 3, 1, 1),
    Case("another change while old claims exist", 3, 5, 3),
    Case("three to five", 3, 3, 5),
    Case("a first installation", None, 0, 3),
    Case("an installation of three on three claims", None, 3, 3),
    Case("an installation of three on five claims", None, 5, 3, ("--install", "replicas=4", "remove-node ledgermq-4")),
    Case("an installation of one on three claims", None, 3, 1, ("delete its claims",)),
)


def objects_of(case: Case) -> dict[str, object]:
    found: dict[str, object] = {}
    if case.before is not None:
        found["StatefulSet/ledgermq"] = {"spec": {"replicas": case.before}}
    for ordinal in range(max(case.before or 0, case.claims)):
        phase = "Bound" if ordinal < case.claims else "Pending"
        found[f"PersistentVolumeClaim/data-ledgermq-{ordinal}"] = {"status": {"phase": phase}}
    for ordinal in range(min(case.before or 0, case.claims)):
        conditions = [{"type": "Ready", "status": str(ordinal != case.unready)}, {"type": "PodScheduled", "status": "True"}]
        found[f"Pod/ledgermq-{ordinal}"] = {"status": {"conditions": conditions}}
    return found


def complaints(helm: pathlib.Path, chart: pathlib.Path) -> list[str]:
    found = []
    with tempfile.TemporaryDirectory() as directory:
        copy = pathlib.Path(directory) / "ledgermq"
        shutil.copytree(chart, copy)
        from_file = r'(get ($.Files.Get "objects.json" | fromJson) (printf "%s/%s" \1 \2) | default dict)'
        for template in (copy / "templates").glob("*.tpl"):
            text = template.read_text(encoding="utf-8")
            template.write_text(re.sub(r'lookup "\S+" ("\w+") \$ns (\$name|\(.*?\))', from_file, text), encoding="utf-8")
        for case in CASES:
            (copy / "objects.json").write_text(json.dumps(objects_of(case)), encoding="utf-8")
            values = f"replicas={case.wanted},cluster.seedReplicas={min(case.wanted, 3)},insecure={{plaintext,access,peers}}"
            upgrade = [] if case.before is None else ["--is-upgrade"]
            done = subprocess.run([str(helm), "template", "ledgermq", str(copy), "--set", values, *upgrade],
                                  capture_output=True, text=True, check=False)
            if (done.returncode != 0) != bool(case.says):
                found.append(f"{case.name}: is {'not ' if case.says else ''}refused: {done.stderr}")
            elif not re.search(".*".join(map(re.escape, case.says)), done.stderr, re.DOTALL):
                found.append(f"{case.name}: the refusal lacks {case.says}: {done.stderr}")
    return found
