"""Compares the numbers that an operator is shown before an act with the kept messages and open dead letters of the model."""

from collections import Counter

from levels import SUBSCRIPTIONS
from model import Group
from model_topic import Stage, Topic
from outcomes import expect
from world import World

RULE = "numbers of an act"


def check_numbers(world: World, kind: str, group: Group | None = None, topic: Topic | None = None) -> None:
    """`kind` is that of the HTTP API. A reset goes to the end."""
    if not world.has_level(SUBSCRIPTIONS):
        return
    act = {"kind": f"KIND_{kind}", "group": group.name if group else "", "topic": topic.name if topic else "", "to": "START_FROM_LAST"}
    world.await_due()

    def check() -> None:
        said: Counter[str] = Counter()
        for ended in world.broker.change("POST", "/acts/preview", acts=[act])["ended"]:
            said[ended["topic"]] += ended["messages"] if ended["kind"] != "KIND_DELAYED" else 0
        world.now()
        for name, possible in _possible(world, group, topic).items():
            expect(said[name] in possible, RULE, f"{act} ends {said[name]} messages of {name}, not {possible[0]} to {possible[-1]}")

    world.eventually(check)


def _possible(world: World, group: Group | None, topic: Topic | None) -> dict[str, range]:
    """By the name of a topic. The model does not know whether a group without a subscription keeps messages."""
    numbers = {}
    for changed in [topic] if topic else world.model.topics.values():
        if not changed.keeps:
            numbers[changed.name] = range(1)
        elif not group:
            lags = [reader.lag(changed)[0] for reader in world.model.groups.values() if changed in reader.subscriptions]
            numbers[changed.name] = range(max(lags, default=0) + len(world.model.skipped(changed)), len(changed.at(Stage.QUEUED)) + 1)
        elif changed in group.subscriptions:
            numbers[changed.name] = group.lag(changed)
        if changed.name in numbers and world.model.may_skip(changed):
            numbers[changed.name] = range(numbers[changed.name].start, numbers[changed.name].stop + len(changed.at(Stage.QUEUED)))
    # Only the deletion of their consumer group ends dead letters.
    numbers |= {f"%DLQ%{name}": range(1) for name in world.model.groups}
    if group and not topic:
        letters = world.model.dead_letters[group.name]
        numbers[f"%DLQ%{group.name}"] = range(sum(not letter.is_optional for letter in letters), len(letters) + 1)
    return numbers
