"""The worker of the scenarios in Python. README.md has its contract."""

import sys
import time
from pathlib import Path

from ledgermq import Client, Failure, Job, Message, shutdown_signal

group, jobs, results, concurrency, lease, directory = sys.argv[1:]


def handle(job: Job) -> Message:
    kind, name = job.text.split()
    with Path(directory, "started").open("a", encoding="ascii") as started:
        started.write(f"{name} {job.attempt}\n")
    if kind == "fail":
        raise RuntimeError(f"no luck with {name}")
    if kind == "never":
        raise Failure.never_retry(f"hopeless {name}")
    while kind == "hold" and not Path(directory, f"go-{name}").exists():
        time.sleep(0.2)
    return Message(results, name)


print(Client.from_env().worker(group, jobs, concurrency=int(concurrency), lease=int(lease), shutdown=shutdown_signal()).run(handle))
