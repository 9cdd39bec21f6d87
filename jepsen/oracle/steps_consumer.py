"""Steps of consumers. `then` lists what they do with messages: `ack`, `hold`, `extend`, `fail`, `nack`, `suspend` or `dead`.

`fail` gives a message back at once. `nack` does the same, but after the last attempt it names no pause: none may follow."""

from collections import defaultdict
from dataclasses import replace

from levels import SUBSCRIPTIONS
from messages import Delivery, Protocol
from model import Copy, Group, Progress, State
from model_topic import Entry, Stage, Topic
from outcomes import Outstanding, Refused, Violation, eventually, expect, require
from reports import body_of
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


def receive(world: World, group: str, topic: str, then: str = "ack", most: int | None = None, protocol: Protocol = 5,
            rounds: int = 1) -> None:
    """Leases all that the group can get, or one batch of `most`. Then finishes its leases, also those of earlier steps."""
    reader, source = world.group(group), world.topic(topic)
    # A consumer group may not lease while its push consumers run.
    world.broker.disconnect(group)

    def take() -> None:
        while _poll(world, reader, source, most or BATCH_MAX, protocol):
            if most:
                return
        _await(reader.owed(source), reader, topic)

    for _ in range(rounds):
        eventually(take, world.run.patience, despite=Outstanding)
        finish(world, group, topic, then, protocol)
        if not reader.owed(source):
            return


def _visit(world: World, group: Group, topic: Topic) -> None:
    if group.start != "first" and world.has_level(SUBSCRIPTIONS):
        world.model.note_read(group, topic)
    group.visited.add(topic)


def _poll(world: World, group: Group, topic: Topic, most: int, protocol: Protocol) -> bool:
    """An empty poll takes seconds. So it waits only if something is owed, and glances if nothing may come. Returns whether any came."""
    client, asked = world.broker.client5, world.now()
    owed, allowed = group.owed(topic), group.allowed(topic, asked)
    if allowed and not owed:
        return False
    if topic.type == "lite":
        client.subscribe(group.name, topic.name, LITE_TOPICS)
    _visit(world, group, topic)
    group.polled.add(topic)
    try:
        # Only gRPC confirms that a poll is cancelled, and has lite topics.
        if allowed and topic.type != "lite" and protocol != 5:
            batch = world.broker.consumer(protocol).receive(group.name, topic.name, group.tag, most)
        else:
            batch = [replace(it, is_open=True) for it in client.receive(group.name, topic.name, group.tag, most, glance=not allowed)]
    except Refused:
        if group.settings.get("paused"):
            return False
        raise
    answered = world.now()
    _note_dead_letters(world, group, topic)
    unread = [entry for entry in group.owed(topic) if not group.progress[entry].is_held]
    check_isolation(group, batch, world.model.broker_groups)
    group.lease(topic, batch, asked, answered)
    group.note_rate(len(batch), asked, answered, world.model.broker_groups)
    world.run.counts["deliveries"] += len(batch)
    if world.model.broker_groups == 1:
        _check_choice(group, topic, unread, answered)
    return bool(batch)


def check_isolation(group: Group, batch: list[Delivery], broker_groups: int) -> None:
    """An isolated retry is alone in its receive, and a client with an id has one at a time from each broker group."""
    retry = next((delivery for delivery in batch if delivery.attempt > 1), None)
    if retry and group.settings.get("isolate_retries"):
        expect(len(batch) == 1, "isolation", f"{group.name} gets the retry of {retry.body} with {len(batch) - 1} other messages")
        others = [lease.body for lease in group.leased_retries() if lease.is_open and retry.is_open]
        expect(len(others) < broker_groups, "isolation", f"{group.name} gets the retry of {retry.body} while it has those of {others}")


def _note_dead_letters(world: World, group: Group, topic: Topic) -> None:
    """The turn of an exhausted message can come in the batch that delivers its predecessors again."""
    for entry in group.exhausted(topic):
        listed = [body_of(letter) for letter in world.broker.get(f"/groups/{group.name}/dead-letters")["dead_letters"]]
        known = [letter.entry.message.body for letter in world.model.dead_letters[group.name]]
        if listed.count(entry.message.body) > known.count(entry.message.body):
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


def finish(world: World, group: str, topic: str, then: str = "ack", protocol: Protocol = 5) -> None:
    """A receipt is valid in all protocols with leases."""
    reader, source = world.group(group), world.topic(topic)
    for entry in reader.having(source, State.LEASED):
        finish_lease(world, reader, source, entry, _verdict(then, entry), protocol)
    world.model.bury_exhausted(reader)


def finish_lease(world: World, group: Group, topic: Topic, entry: Entry, verdict: str, protocol: Protocol = 5) -> None:
    progress = group.progress[entry]
    assert progress.lease
    if verdict == "hold":
        return
    if verdict == "nack" and (progress.attempts < group.settings["max_attempts"] or topic.type == "lite"):
        verdict = "fail"
    receipt = _tell(world, group, topic, progress.lease, verdict, protocol)
    group.verdicts[progress.lease.receipt] = "fail" if verdict == "nack" else verdict
    if verdict == "ack":
        group.progress[entry] = Progress(State.ACKNOWLEDGED)
    elif verdict == "dead":
        world.model.bury(group, entry)
    elif receipt:
        group.extend(topic, entry, receipt)
    else:
        progress.state = State.READY
        progress.attempts -= verdict == "suspend"


def _tell(world: World, group: Group, topic: Topic, lease: Delivery, verdict: str, protocol: Protocol) -> str | None:
    """Returns the new receipt of an extended lease."""
    broker, protocol, about = world.broker, 5 if topic.type == "lite" else protocol, (group.name, topic.name, lease)
    match verdict:
        case "ack":
            broker.consumer(protocol).acknowledge(*about)
        case "dead":
            broker.client5.give_up(*about)
        case "extend":
            return broker.full_client(protocol).extend(*about)
        case "nack":
            broker.client_http.give_back_for_pause(*about)
        case "suspend":
            broker.full_client(protocol).give_back(*about, suspend=True)
        case _:
            broker.consumer(protocol).give_back(*about)
    return None


def reuse_receipt(world: World, group: str, topic: str, then: str = "ack", back: int = 0, protocol: Protocol = 5) -> None:
    """A consumer has missed an answer, and uses the newest receipt that has ended, or one further `back`. Nothing may change."""
    reader, source = world.group(group), world.topic(topic)
    ended = reader.ended_receipts(source)
    require(ended)
    receipt = ended[-1 - back % len(ended)]
    lease = reader.receipts[source][receipt]
    try:
        _tell(world, reader, source, lease, then, protocol)
    except Refused:
        world.run.counts["refusals"] += 1
        return
    expect(reader.may_accept(source, receipt, then), "earlier receipt",
           f"`{then}` succeeds for {lease.body} with a receipt that has ended by `{reader.verdicts.get(receipt, 'another step')}`")


def pull_queue(world: World, group: Group, topic: str, queue: int, tag: str | None) -> tuple[list[Delivery], int]:
    """Also returns the offset to commit."""
    end = world.broker.queues(topic)[queue]["next_offset"] if group.per_second else 0
    asked = world.now()
    deliveries, offset = world.broker.puller(group.name).pull(group.name, topic, queue, tag, end)
    group.note_rate(len(deliveries), asked, world.now(), world.model.broker_groups)
    return deliveries, offset


def pull(world: World, group: str, topic: str, then: str = "ack", stays: bool = False, dies: bool = False) -> None:
    """A consumer of RocketMQ 4 reads all queues, sends back what fails, and commits, unless it `dies` first. One that `stays` is a push
    consumer: it also does the group's next pulls, from its own offsets."""
    reader, source, broker = world.group(group), world.topic(topic), world.broker
    require(source.type != "lite" and not reader.settings.get("paused"))
    # With a later `keep`, only the queues without a cursor would deliver the messages before the start. The model knows no cursors.
    require(not dies or source.keeps or not reader.having(source, State.BEFORE_START))
    if stays or group in broker.push_consumers:
        (broker.push_consumers.get(group) or broker.connect(group)).subscribe(topic, reader.tag)
    world.await_due()
    _visit(world, reader, source)
    reader.has_pulled = True

    def read() -> tuple[list[Delivery], list[Entry], list[int]]:
        queues = [pull_queue(world, reader, topic, queue, reader.tag) for queue in range(source.queues)]
        deliveries = [delivery for found, _ in queues for delivery in found]
        return deliveries, reader.pulled(source, deliveries, world.now()), [end for _, end in queues]

    # A queue looks empty during an election.
    deliveries, entries, ends = eventually(read, world.run.patience, despite=Outstanding)
    if dies:
        broker.kill_consumers(group)
        if source.keeps:
            reader.subscribe(source, entries)
        elif source not in reader.subscriptions and world.has_level(SUBSCRIPTIONS):
            reader.noted_pulls.add(source)
        return
    for delivery, entry in zip(deliveries, entries, strict=True):
        try:
            _process(world, reader, delivery, Copy(entry), then)
        except Refused:
            world.now()
            if not entry.may_be_deleted:
                raise
    for queue, end in enumerate(ends):
        broker.puller(group).commit(group, topic, queue, end)
    world.model.dead_letters[group] += reader.commit(source)


def commit_start(world: World, group: str, topic: str) -> None:
    """A consumer of RocketMQ 4 commits its group's start without a pull. That subscribes, and ends no message before the start."""
    reader, source = world.group(group), world.topic(topic)
    world.await_due()
    world.now()
    require(source.keeps and reader.start != "first" and source not in reader.visited)
    require(reader.having(source, State.BEFORE_START) == source.at(Stage.QUEUED))
    _visit(world, reader, source)
    for number, queue in enumerate(world.broker.queues(topic)):
        world.broker.client4.commit(group, topic, number, queue["next_offset"])
    reader.subscriptions.add(source)


def broadcast(world: World, group: str, topic: str) -> None:
    """A broadcast consumer of RocketMQ 4 gets all that the queues have. It only looks, so its group subscribes to nothing."""
    reader, source, broker = world.group(group), world.topic(topic), world.broker
    require(source.type != "lite" and not reader.settings.get("paused"))
    broker.disconnect(group)
    broker.connect(group, broadcasts=True).subscribe(topic, reader.tag)
    world.await_due()

    def read() -> None:
        deliveries = [delivery for queue in range(source.queues) for delivery in pull_queue(world, reader, topic, queue, reader.tag)[0]]
        # As for a group without progress.
        replace(reader, progress=defaultdict(Progress)).pulled(source, deliveries, world.now())

    eventually(read, world.run.patience, despite=Outstanding)
    broker.disconnect(group)
    reader.has_looked = True


def await_retries(world: World, group: str) -> None:
    """Waits until the retries of RocketMQ 4 are in their topic."""
    topic = f"%RETRY%{group}"
    world.eventually(lambda: expect(all(timer["topic"] != topic for timer in world.broker.get("/timers")["timers"]), "late", topic))


def pull_retries(world: World, group: str, then: str = "ack") -> None:
    reader, client, topic = world.group(group), world.broker.puller(group), f"%RETRY%{group}"
    require(not reader.settings.get("paused"))
    await_retries(world, group)
    awaited, reader.retries = reader.retries, []

    def take() -> None:
        if world.broker.has_topic(topic):
            deliveries, end = pull_queue(world, reader, topic, 0, None)
            for delivery in deliveries:
                # Retries of one message look alike. An optional one may not exist, so it must not take the delivery of a required one.
                alike = (copy for copy in awaited + reader.retries if copy.entry.message.body == delivery.body)
                copy = min(alike, key=lambda copy: copy.is_optional, default=None)
                if not copy:
                    raise Violation("phantom", f"{group} gets a retry of {delivery.body}, for which it has not asked")
                (awaited if copy in awaited else reader.retries).remove(copy)
                try:
                    _process(world, reader, delivery, copy, then)
                except Refused:
                    if not copy.is_optional:
                        raise
            client.commit(group, topic, 0, end)
        _await([copy.entry for copy in awaited if not copy.is_optional], reader, topic)

    eventually(take, world.run.patience, despite=Outstanding)
    reader.retries += awaited


def _process(world: World, group: Group, delivery: Delivery, copy: Copy, then: str) -> None:
    world.run.counts["deliveries"] += 1
    verdict = _verdict(then, copy.entry)
    if verdict == "dead":
        world.broker.client4.send_back(group.name, delivery, give_up=True)
        # The broker cannot distinguish this from a repeated request, while an earlier dead letter of the message is open.
        is_open = any(letter.entry.message.body == delivery.body for letter in world.model.dead_letters[group.name])
        is_repeat = (is_open or not world.has_level(SUBSCRIPTIONS)) and copy.entry in group.abandoned and not copy.is_fresh
        world.model.dead_letters[group.name].append(Copy(copy.entry, copy.is_optional or is_repeat))
        group.abandoned.add(copy.entry)
    elif verdict in ("fail", "nack"):
        world.broker.client4.send_back(group.name, delivery, give_up=False)
        group.retries.append(copy)


STEPS = (receive, finish, reuse_receipt, pull, commit_start, broadcast, pull_retries)
