"""Fits a program to the feature level of its cluster, so that the same seed also runs on an older binary."""

from messages import HTTP
from program import Program, Step
from settings import WORK_GROUP_SETTINGS, WORK_TOPIC_SETTINGS

WORK_QUEUES = 11
WORK_STEPS = {"purge", "retry", "discard", "forward", "move-timer", "cancel-timer"}
WORK_ARGUMENTS = {"timer_key", *WORK_TOPIC_SETTINGS, *WORK_GROUP_SETTINGS}


def at_level(program: Program, level: int) -> Program:
    if level >= WORK_QUEUES:
        return program
    # The routes for messages over HTTP came with the same version.
    return [Step(step.name, {name: value for name, value in step.arguments.items() if name not in WORK_ARGUMENTS and value != HTTP})
            for step in program if step.name not in WORK_STEPS]
