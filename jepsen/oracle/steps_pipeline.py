"""The step of a worker that acknowledges its input and sends its result in one request. Both happen, or neither does."""

from dataclasses import replace
from typing import Any

from messages import Message
from model import Progress, State, Topic
from outcomes import Refused, Violation, expect, require
from steps_consumer import finish_lease, receive
from steps_producer import compose, store
from world import World


def forward(world: World, group: str, source: str, topic: str, number: int, most: int = 1, ended: str | None = None, **shape: Any) -> None:
    """Sends a message to `topic` with the receipts of up to `most` leases in `source`. With `ended`, one receipt is of a lease that has
    ended: by that verdict just now, or `earlier` in any way."""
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
    if _send(world, origin, replace(message, receipts=(*receipts,)), has_ended=bool(ended)):
        reader.progress.update({entry: Progress(State.ACKNOWLEDGED) for entry in entries})
        world.run.counts["forwarded"] += 1
    world.model.bury_exhausted(reader)


def _send(world: World, origin: Topic, message: Message, has_ended: bool) -> bool:
    """Returns whether it was accepted. The comparisons after the step show whether a refusal changed anything."""
    target = world.topic(message.topic)
    is_impossible = message.kind in ("transaction", "lite") or target.settings.get("read_only")
    try:
        if not has_ended and not is_impossible:
            return store(world, message, makes_room=origin is target)
        world.broker.producer(message.protocol).send(message)
    except Refused as refusal:
        reason = str(refusal)
        is_apart = "broker group" in reason and _may_be_apart(world, origin, target, message)
        expect(is_impossible or is_apart or (has_ended and "receipt handle" in reason), "forward", f"{message.body} is refused: {reason}")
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
