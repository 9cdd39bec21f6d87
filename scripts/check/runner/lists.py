"""The two lists of steps. Within a lane, steps start in the order of their list, so the long ones come first.

Commands can use `$PROGRAMS`, a directory with the programs of the step `build`. Later builds do not replace them. A command that
continues after an interruption keeps its state in `$PROGRESS`, a directory that only runs of the same code share.
"""

from .step import Lane, Step

BROKER = '"$PROGRAMS/ledgermq"'
JEPSEN = '"$PROGRAMS/jepsen"'
RESULTS = '--out "$CARGO_TARGET_DIR/jepsen"'
# One build serves all steps: its broker has planted bugs that a variable switches on. The step `shipped` checks the broker without.
MAKE = "make --no-print-directory PLANTED=yes"
SET_ASIDE = 'mkdir -p "$PROGRAMS" && ln -f "$CARGO_TARGET_DIR"/release/{ledgermq,ledgermq-planted,jepsen} "$PROGRAMS"'


def script(path: str, arguments: str = "") -> str:
    """The command for a Python script that checks the broker."""
    return f"python3 -B {path} --binary {BROKER} {arguments}".rstrip()


def tools(name: str, command: str, minutes: float) -> Step:
    """Downloads and builds everything for a step that has no network."""
    return Step(f"{name}-tools", Lane.TOOLS, command, minutes, after=("broker",))


def compute(name: str, command: str, minutes: float, paths: tuple[str, ...] = ()) -> Step:
    """It waits for the tests, which would otherwise wait for its lock on the build directory."""
    return Step(name, Lane.COMPUTE, command, minutes, needs=("install",), after=("build", "test", "upgrade"), paths=paths)


def isolated(name: str, command: str, minutes: float, *needs: str, after: tuple[str, ...] = ()) -> Step:
    return Step(name, Lane.ISOLATED, command, minutes, needs=("build", *needs), after=("test", *after))


def online(name: str, command: str, minutes: float, *paths: str, after: tuple[str, ...] = ()) -> Step:
    return Step(name, Lane.ONLINE, command, minutes, needs=("build",), after=after, paths=paths)


EVERY_COMMIT = [
    Step("install", Lane.MAIN, f"{MAKE} install test-tools", 1),
    Step("format", Lane.MAIN, f"{MAKE} format", 1),
    Step("broker", Lane.MAIN, f"{MAKE} broker", 12, needs=("install",)),
    Step("build", Lane.MAIN, f"{MAKE} build && {SET_ASIDE}", 2, needs=("broker",)),
    # The next step runs the tests that need a released program, so that a caller can leave them out by name.
    Step("test", Lane.MAIN, f'{MAKE} test ARGS="--without nodes_of_two_versions"', 12, needs=("build",)),
    Step("upgrade", Lane.MAIN, f"{MAKE} upgrade-test", 1, needs=("build",), after=("test",)),
    tools("console", "scripts/install/console-tools.sh", 2),
    tools("released", "scripts/install/released-tools.sh", 1),
    tools("clients", "python3 -B interop/run.py --prepare-only", 10),
    tools("clients4", "python3 -B interop/rocketmq4.py --quick --prepare-only", 1),
    tools("machines", "python3 -B interop/machines/measure.py --prepare-only", 1),
    tools("readme", "python3 -B scripts/check/readme.py --prepare-only", 1),
    tools("workers", "python3 -B interop/workers/run.py --prepare-only", 1),
    # Cargo lets one command compile at a time. The simulation goes first, so that it runs while Clippy has the build directory.
    compute("simulation", "make --no-print-directory proof-simulation", 20),
    compute("lint", "scripts/check/lint.sh", 15),
    compute("model", "make --no-print-directory proof-model", 2),
    compute("advisories", "scripts/check/advisories.sh", 1),
    isolated("console", f"scripts/check/console.sh {BROKER}", 15, "console-tools"),
    isolated("clusters", f"{JEPSEN} suite --tier push --binary {BROKER} {RESULTS}", 8),
    isolated("planted", f'{JEPSEN} planted --push --jobs 2 --binary "$PROGRAMS/ledgermq-planted" {RESULTS}', 7),
    # Beside the two browsers of the console, the Node.js client gets too little processor time to notice a kill in time.
    isolated("clients", script("interop/run.py", "--quick"), 6, "clients-tools", after=("console",)),
    isolated("released", f"scripts/check/released.sh {BROKER}", 5, "released-tools"),
    isolated("readme", script("scripts/check/readme.py"), 4, "readme-tools"),
    isolated("workers", script("interop/workers/run.py"), 2, "workers-tools"),
    isolated("machines", script("interop/machines/measure.py", "--rounds 1"), 2, "machines-tools"),
    isolated("clients4", script("interop/rocketmq4.py", "--quick"), 1, "clients4-tools"),
]

# Most of these measure, or have official clients with time limits. So no other cluster may run beside them.
ONE_AT_A_TIME = [
    online("cost", script("scripts/measure/cost.py", "--check"), 3, "scripts/measure/cost.py", "scripts/measure/idle_polls.py",
           "store/record/", "store/src/commit_log/", "store/src/tables/", "raft/machine/src/deliveries/",
           "raft/machine/src/messages/queues.rs", "raft/machine/src/messages/view.rs", "raft/replication/src/group/wakers.rs",
           *(f"raft/src/requests/{name}.rs" for name in ("ask", "by_queue", "forwarded", "lines", "load", "poll", "pull")),
           *(f"raft/src/requests/{name}.rs" for name in ("read", "read_grants", "read_room", "receive")),
           "api/node/broker/src/delivery/batch_size.rs",
           *(f"api/node/broker/src/operations/{name}.rs" for name in ("pull", "receive", "received")),
           "api/node/grpc/src/messaging/packed.rs", "api/node/grpc/src/convert/packed.rs", "api/common/wire/src/packed_message.rs",
           *(f"api/clients/rust/src/{name}.rs" for name in ("joining/acks", "leasing", "packed", "reader", "reads", "received"))),
    online("deploy", f"LEDGERMQ_BINARY={BROKER} scripts/check/deploy.sh", 5, "deploy/", "scripts/check/deploy.sh",
           "scripts/install/deploy-tools.sh"),
    online("image", f"scripts/check/image.sh --binary {BROKER}", 5, "deploy/docker/", "scripts/release/image.sh", "scripts/check/image.sh",
           "scripts/install/deploy-tools.sh", *(f"deploy/checks/{name}.py" for name in ("containers", "image", "pods"))),
    online("package", f"scripts/check/release.sh {BROKER}", 6, "scripts/release/", "scripts/check/release.sh", "deploy/debian/",
           "deploy/systemd/"),
    online("fixtures", script("scripts/check/fixtures.py"), 2, "docs/testing.md", "scripts/check/fixtures.py"),
    online("from-git", "python3 -B interop/workers/from_git.py", 2, "package.json", "api/clients/python/pyproject.toml",
           "api/clients/typescript/package.json", "interop/workers/from_git.py"),
    online("generated", script("interop/generated/run.py"), 3, "api/node/web/src/api/openapi", "api/node/web-port/src/queue/mod.rs",
           "api/node/web/src/api/calls.rs", "proto/proto/ledgermq/", "interop/generated/"),
    online("backup", script("scripts/check/backup.py", '--tools "$CARGO_TARGET_DIR/backup-tools"'), 10, "api/common/objects/",
           "scripts/check/backup.py"),
    online("observability", script("scripts/check/observability.py"), 7, "deploy/prometheus/", "deploy/grafana/",
           "api/node/web/src/metrics/", "scripts/check/observability.py"),
    online("kubernetes", script("interop/kubernetes/bench.py"), 25, "deploy/helm/", "interop/kubernetes/"),
    online("spring", script("interop/spring.py"), 3, "interop/spring"),
    online("mqadmin", script("interop/rocketmq4_admin.py"), 12, "interop/rocketmq4_admin.py"),
    online("differential", script("interop/differential/compare.py"), 3, "interop/differential/", "api/node/remoting/"),
    online("ecosystem", script("interop/ecosystem/run.py"), 7, "interop/ecosystem/"),
    online("zones", script("interop/zones.py"), 4, "interop/zones.py", "raft/placement/"),
    online("moving", script("interop/mirror_from_rocketmq.py"), 5, "interop/mirror_from_rocketmq.py", "raft/src/mirrors/"),
    online("tier", script("interop/tier.py", "--gib 0.5 --kills 1 --recent-rate 0"), 5, "interop/tier.py", "raft/src/tier/"),
    online("clients-long", script("interop/run.py"), 15),
    online("clients4-long", script("interop/rocketmq4.py"), 15),
    online("machines-long", script("interop/machines/measure.py"), 15),
]

BEFORE_RELEASE = [
    *ONE_AT_A_TIME,
    # It runs beside the next three steps, which have no official clients.
    Step("oracle-long", Lane.ISOLATED, script("jepsen/oracle/run.py", "--minutes 10 --seeds 1"), 11, needs=("build",),
         after=("test", *(step.name for step in ONE_AT_A_TIME)), paths=("jepsen/oracle/",)),
    online("zone-faults", f"{JEPSEN} run --nodes 5 --nemesis kill-zone --seconds 20 --seed 1 --binary {BROKER} {RESULTS}", 1,
           "raft/placement/"),
    # No node has a table file in the first seconds, so this run holds only if it continues until its fault has happened.
    online("late-fault", f"{JEPSEN} run --nemesis corrupt-tables --seconds 4 --seed 1 --binary {BROKER} {RESULTS}", 1,
           "jepsen/src/nemesis/"),
    online("planted-long", f'{JEPSEN} planted --jobs 2 --binary "$PROGRAMS/ledgermq-planted" {RESULTS}', 20),
    # The suite's own time limit would leave runs out. A suite that has passed leaves nothing to continue.
    # Its three clusters fill two cores, so no other cluster may run beside it.
    online("clusters-long",
           f'{JEPSEN} suite --tier long --minutes 1440 --jobs 3 --binary {BROKER} --out "$PROGRESS" && rm -r "$PROGRESS"', 75,
           after=("oracle-long",)),
    # `cargo fuzz` sets this flag, and the entry points of the protocols exist only with it.
    compute("fuzz-targets", "RUSTFLAGS='--cfg fuzzing' cargo check --locked --keep-going --manifest-path api/fuzz/Cargo.toml", 8,
            ("api/fuzz/", "raft/machine/tests/")),
    compute("simulation-long", "SIMULATION_SEEDS=long make --no-print-directory proof-simulation ARGS=seeds", 25),
    compute("model-long", "make --no-print-directory proof-model ARGS=2", 20),
    Step("shipped", Lane.COMPUTE, 'make --no-print-directory broker && scripts/check/released.sh "$CARGO_TARGET_DIR/release/ledgermq"', 12,
         needs=("build",), paths=("store/src/planted.rs",)),
]
