"""The description of a step."""

from dataclasses import dataclass
from enum import Enum


class Lane(Enum):
    """Where a step runs. Steps of different lanes run side by side."""

    # Builds and tests, with their output on the terminal.
    MAIN = "main"
    # Downloads, and builds of other people's programs. These have the lowest priority.
    TOOLS = "tools"
    # Work that keeps the cores busy. It has the lowest priority, because clients in other lanes have time limits.
    COMPUTE = "compute"
    # Clusters and clients, which mostly wait. Each step has a network namespace, so no other step can take its ports.
    ISOLATED = "isolated"
    # Clusters and clients whose script also downloads, and so needs the machine's network.
    ONLINE = "online"


# The number of steps that a lane runs at once. Three isolated steps fill two cores, and then official clients miss their time limits.
# Beside two, the steps that compute get the rest. It takes two of those to use it all: Clippy checks one crate after the other.
WIDTH = {Lane.MAIN: 1, Lane.TOOLS: 1, Lane.COMPUTE: 2, Lane.ISOLATED: 2, Lane.ONLINE: 1}


@dataclass(frozen=True)
class Step:
    """A shell command that must exit with 0."""

    name: str
    lane: Lane
    command: str
    # The usual time on two cores. A step that takes many times as long counts as hanging.
    minutes: float
    # Steps that must pass first. Choosing this step chooses them, too.
    needs: tuple[str, ...] = ()
    # Steps that must end first, if they are chosen.
    after: tuple[str, ...] = ()
    # For a step of the list before a release: a commit that changes a path with one of these prefixes runs the step, too.
    paths: tuple[str, ...] = ()
