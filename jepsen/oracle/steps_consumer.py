"""Steps of consumers. `then` lists what they do with messages: `ack`, `hold`, `fail`, `suspend` or `dead`."""

from messages import Delivery
from model import Copy, Entry, Group, Progress, State, Topic
from outcomes import Outstanding, Refused, Violation, eventually, expect, require
from settings import LITE_TOPICS
from world import World

BATCH_MAX = 32
# Lower priorities get a share after 30 seconds.
STRICT_PRIORITY_SECONDS = 25


def _verdict(then: str, entry: Entry) -> str:
    """Depends on the message alone, so that it stays the same when other steps are removed."""
    verdicts = then.split(",")
    return verdicts[entry.message.number % len(verdicts)]


def _await(entries: list[Entry], group: Group, topic: str) -> None:
    if entries:
        raise Outstanding("lost", f"{group.name} does not get {[entry.message.body for entry in entries]} from {topic}")


def receive(world: World, group: str, topic: str, then: str = "ack", most: int | None = None) -> None:
    """Leases all that the group can get, or one batch of `most`. Then finishes its leases, also those of earlier steps."""
    reader, source = world.group(group), world.topic(topic)

    def take() -> None:
        while _poll(world, reader, source, most or BATCH_MAX):
            if most:
                return
        _await(reader.owed(source), reader, topic)

    eventually(take, world.run.patience, despite=Outstanding)
    finish(world, group, topic, then)


def _poll(world: World, group: Group, topic: Topic, most: int) -> bool:
    """An empty poll takes seconds. So it waits only if something is owed, and glances if nothing may come. Returns whether any came."""
    client, asked = world.broker.client5, world.now()
    owed, allowed = group.owed(topic), group.allowed(topic, asked)
    if allowed and not owed:
        return False
    if topic.type == "lite":
        client.subscribe(group.name, topic.name, LITE_TOPICS)
    try:
        batch = client.receive(group.name, topic.name, group.tag, most, glance=not allowed)
    except Refused:
        if group.settings.get("paused"):
            return False
        raise
    answered = world.now()
    _note_dead_letters(world, group, topic)
    unread = [entry for entry in group.owed(topic) if not group.progress[entry].is_held]
    group.lease(topic, batch, asked, answered)
    world.run.counts["deliveries"] += len(batch)
    if world.model.broker_groups == 1:
        _check_choice(group, topic, unread, answered)
    return bool(batch)


def _note_dead_letters(world: World, group: Group, topic: Topic) -> None:
    """The turn of an exhausted message can come in the batch that delivers its predecessors again."""
    for entry in group.exhausted(topic):
        listed = [letter["message_id"] for letter in world.broker.get(f"/groups/{group.name}/dead-letters")["dead_letters"]]
        if listed.count(entry.message.id) > sum(letter.entry.message == entry.message for letter in world.model.dead_letters[group.name]):
            world.model.bury(group, entry)


def _check_choice(group: Group, topic: Topic, unread: list[Entry], now: float) -> None:
    """Priorities and the limit of messages in flight apply to first deliveries, within a broker group."""
    taken = [entry for entry in unread if group.progress[entry].lease]
    limit = group.settings.get("in_flight_max")
    expect(not (taken and limit and group.in_flight() > limit), "in flight", f"{group.name} has {group.in_flight()} leases")
    if taken and topic.type == "priority" and now - topic.entries[0].sent < STRICT_PRIORITY_SECONDS:
        lowest = min(topic.queues if entry.message.priority is None else entry.message.priority for entry in taken)
        passed = [entry.message.body for entry in group.owed(topic) if entry in unread and (entry.message.priority or 0) > lowest]
        expect(not passed, "priority", f"{group.name} gets priority {lowest} before {passed}")


def finish(world: World, group: str, topic: str, then: str = "ack") -> None:
    reader, client = world.group(group), world.broker.client5
    for entry in reader.having(world.topic(topic), State.LEASED):
        progress, verdict = reader.progress[entry], _verdict(then, entry)
        assert progress.lease
        if verdict == "ack":
            client.acknowledge(group, topic, progress.lease)
            reader.progress[entry] = Progress(State.ACKNOWLEDGED)
        elif verdict == "dead":
            client.give_up(group, topic, progress.lease)
            world.model.bury(reader, entry)
        elif verdict != "hold":
            client.give_back(group, topic, progress.lease, suspend=verdict == "suspend")
            progress.state = State.READY
            progress.attempts -= verdict == "suspend"
    world.model.bury_exhausted(reader)


def pull(world: World, group: str, topic: str, then: str = "ack") -> None:
    """A consumer of RocketMQ 4 reads all queues, sends back what fails, and commits."""
    reader, source, client = world.group(group), world.topic(topic), world.broker.client4
    require(source.type != "lite" and not reader.settings.get("paused"))
    world.await_due()

    def read() -> tuple[list[Delivery], list[Entry], list[int]]:
        queues = [client.pull(group, topic, queue, reader.tag) for queue in range(source.queues)]
        deliveries = [delivery for found, _ in queues for delivery in found]
        return deliveries, reader.pulled(source, deliveries, world.now()), [end for _, end in queues]

    # A queue looks empty during an election.
    deliveries, entries, ends = eventually(read, world.run.patience, despite=Outstanding)
    for delivery, entry in zip(deliveries, entries, strict=True):
        try:
            _process(world, reader, delivery, Copy(entry), then)
        except Refused:
            world.now()
            if not entry.may_be_deleted:
                raise
    for queue, end in enumerate(ends):
        client.commit(group, topic, queue, end)
    reader.move(source, State.PASSED)


def pull_retries(world: World, group: str, then: str = "ack") -> None:
    reader, client, topic = world.group(group), world.broker.client4, f"%RETRY%{group}"
    require(not reader.settings.get("paused"))
    world.eventually(lambda: expect(all(timer["topic"] != topic for timer in world.broker.get("/timers")["timers"]), "late", topic))
    awaited, reader.retries = reader.retries, []

    def take() -> None:
        if any(listed["name"] == topic for listed in world.broker.get("/topics", all="true")["topics"]):
            deliveries, end = client.pull(group, topic, 0, None)
            for delivery in deliveries:
                copy = next((copy for copy in awaited + reader.retries if copy.entry.message.body == delivery.body), None)
                if not copy:
                    raise Violation("phantom", f"{group} gets a retry of {delivery.body}, for which it has not asked")
                (awaited if copy in awaited else reader.retries).remove(copy)
                _process(world, reader, delivery, copy, then)
            client.commit(group, topic, 0, end)
        _await([copy.entry for copy in awaited if not copy.is_optional], reader, topic)

    eventually(take, world.run.patience, despite=Outstanding)
    reader.retries += awaited


def _process(world: World, group: Group, delivery: Delivery, copy: Copy, then: str) -> None:
    world.run.counts["deliveries"] += 1
    verdict = _verdict(then, copy.entry)
    if verdict == "dead":
        world.broker.client4.send_back(group.name, delivery, give_up=True)
        # The broker cannot distinguish this from a repeated request, if the message was given up before.
        world.model.dead_letters[group.name].append(Copy(copy.entry, copy.is_optional or copy.entry in group.abandoned))
        group.abandoned.add(copy.entry)
    elif verdict == "fail":
        world.broker.client4.send_back(group.name, delivery, give_up=False)
        group.retries.append(copy)


STEPS = (receive, finish, pull, pull_retries)
