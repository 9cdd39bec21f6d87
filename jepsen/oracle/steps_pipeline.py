"""The step of a worker that acknowledges its input and sends its result in one request. Both happen, or neither does."""

from dataclasses import replace
from typing import Any

from messages import Message
from model import Progress, State
from model_topic import Topic
from outcomes import Refused, Violation, expect, require
from steps_consumer import finish_lease, receive
from steps_producer import compose, store
from world import World


def forward(world: World, group: str, source: str, topic: str, number: int, most: int = 1, ended: str | None = None,
            same: str | None = None, **shape: Any) -> None:
    """Sends a message to `topic` with the receipts of up to `most` leases in `source`. With `ended`, one receipt is of a lease that has
    ended: by that verdict just now, or `earlier` in any way. A worker that schedules its job again gives the result the `same` `id`,
    or `all` of id, body and key."""
    reader, origin = world.group(group), world.topic(source)
    message = compose(world, topic, number, **shape)
    require(reader.ended_receipts(origin) if ended == "earlier" else reader.having(origin, State.LEASED) or reader.owed(origin))
    if not reader.having(origin, State.LEASED):
        receive(world, group, source, then="hold", most=most)
    entries = reader.having(origin, State.LEASED)[:most]
    receipts = [lease.receipt for entry in entries if (lease := reader.progress[entry].lease)]
    if ended == "earlier":
        old = reader.ended_receipts(origin)
        receipts.append(old[number % len(old)])
    elif not entries:
        return
    elif ended:
        finish_lease(world, reader, origin, entries[-1], ended)
    jobs = [entry.message for entry in entries]
    if same and jobs:
        message = _like(message, jobs[0], same)
    if _send(world, origin, replace(message, receipts=(*receipts,)), jobs, has_ended=bool(ended)):
        reader.verdicts.update(dict.fromkeys(receipts, "ack"))
        reader.progress.update({entry: Progress(State.ACKNOWLEDGED) for entry in entries})
        world.run.counts["forwarded"] += 1
    world.model.bury_exhausted(reader)


def _like(result: Message, job: Message, same: str) -> Message:
    result = replace(result, given_id=job.id)
    # In another topic, a second such result would be a true repeat.
    if same == "id" or result.topic != job.topic:
        return result
    # A compacted topic has the key as the message group.
    group = job.key if result.message_group and result.message_group == result.key else result.message_group
    # An id is no identity over RocketMQ 4, and a job with a timer key has no business key. So such a result can be the repeat of an
    # earlier message with that key, and only a body of its own shows whether it was stored.
    number = result.number if result.protocol == 4 and job.timer_key else job.number
    return replace(result, number=number, key=job.key, tag=job.tag, message_group=group)


def _send(world: World, origin: Topic, message: Message, jobs: list[Message], has_ended: bool) -> bool:
    """Returns whether it was accepted. The comparisons after the step show whether a refusal changed anything."""
    target = world.topic(message.topic)
    is_impossible = message.kind in ("transaction", "lite") or target.settings.get("read_only")
    key = target.settings.get("dedup_property") and not message.timer_key and message.key
    has_own_key = origin is target and any(job.key == key and not job.timer_key for job in jobs if key)
    has_own_id = origin is target and any(job.id == message.id for job in jobs)
    is_own_job = has_own_key or (has_own_id and any(job.body == message.body for job in jobs))
    try:
        if not has_ended and not is_impossible:
            return store(world, message, makes_room=origin is target, is_own_job=is_own_job)
        world.broker.producer(message.protocol).send(message)
    except Refused as refusal:
        reason = str(refusal)
        is_apart = "broker group" in reason and _may_be_apart(world, origin, target, message)
        is_repeat = (has_own_key or has_own_id) and "is a repeat of one that the send acknowledges" in reason
        expect(is_impossible or is_apart or is_repeat or (has_ended and "receipt handle" in reason), "forward",
               f"{message.body} is refused: {reason}")
        world.run.counts["refusals"] += 1
        return False
    raise Violation("forward", f"{message.body} is accepted, although {'a lease has ended' if has_ended else 'it cannot be one step'}")


def _may_be_apart(world: World, origin: Topic, target: Topic, message: Message) -> bool:
    """Whether the leases and the message can be in different broker groups. Only a message without a fixed queue follows its lease."""
    sources, targets = ({*world.broker.broker_groups_of(topic.name)} for topic in (origin, target))
    has_key = message.key and (target.settings.get("compact") or target.settings.get("dedup_property"))
    is_fixed = message.message_group or message.timer_key or has_key or target.type == "priority"
    return not sources <= targets or (len(targets) > 1 and bool(is_fixed)) or (len(sources) > 1 and len(message.receipts) > 1)


STEPS = (forward,)
