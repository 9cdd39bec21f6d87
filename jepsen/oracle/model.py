"""The broker as users see it: which consumer group may get which message, when, and in what order. No I/O and no clock.

The model does not predict the broker's choices. It knows what a consumer group *must* get and what it *may* get, and judges what
came. It has no logs, replicas or offsets of its own, so a restart or a failover is no event here."""

import math
from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from messages import Delivery
from model_topic import CLOCK_SECONDS, Entry, Stage, Topic
from outcomes import Outstanding, expect
from rate import Deliveries


class State(Enum):
    READY = "ready"
    LEASED = "leased"
    ACKNOWLEDGED = "acknowledged"
    DEAD = "a dead letter"
    BEFORE_START = "before the group's start"
    PASSED = "before the group's offset"
    PURGED = "purged"


@dataclass
class Progress:
    state: State = State.READY
    attempts: int = 0
    lease: Delivery | None = None
    # Retention keeps what is leased or waits for a retry.
    is_held: bool = False


@dataclass(eq=False)
class Copy:
    """A dead letter, or a retry of RocketMQ 4. It outlives the retention of its original."""

    entry: Entry
    # Its topic was deleted, it repeats another dead letter, or a short retention applies to it. So it may be gone.
    is_optional: bool = False
    # A retried dead letter: it becomes a new dead letter if it fails.
    is_fresh: bool = False
    # The group has deleted its subscription since, so a retry may be refused until `group subscribe`.
    is_unsubscribed: bool = False


@dataclass(eq=False)
class Group:
    name: str
    fifo: bool
    start: str
    # The filter of all its consumers.
    tag: str | None
    settings: dict[str, Any]
    # What was in a queue at its creation, unless it starts at the first message.
    before_start: list[Entry] = field(default_factory=list)
    progress: defaultdict[Entry, Progress] = field(default_factory=lambda: defaultdict(Progress))
    # The topics that it is known to read, so that reports must have its lag.
    subscriptions: set[Topic] = field(default_factory=set)
    # The topics that it has pulled without `keep` and without a commit. It subscribes to them while they have `keep`.
    noted_pulls: set[Topic] = field(default_factory=set)
    retries: list[Copy] = field(default_factory=list)
    # The entries that its consumers of RocketMQ 4 have made dead letters.
    abandoned: set[Entry] = field(default_factory=set)
    # The topics in which it may have a cursor: an empty receive can create one.
    visited: set[Topic] = field(default_factory=set)
    # The topics that may keep the messages that its first read has skipped. True: no other consumer group had been there.
    skips: dict[Topic, bool] = field(default_factory=dict)
    # It has subscribed to a topic that kept messages, and has lost that topic.
    has_kept: bool = False
    has_pulled: bool = False
    # The topics from which it has tried to lease, with or without a message.
    polled: set[Topic] = field(default_factory=set)
    # Dead letters that were retried into its cursors, and that no commit or reset has passed since.
    retried: set[Entry] = field(default_factory=set)
    # They are retried messages, unless a pull has taken them from their queue, or they have expired.
    may_be_retried: set[Entry] = field(default_factory=set)
    # A broadcast consumer has read in its name.
    has_looked: bool = False
    # Its dead letters have a retention of their own that can end during a program.
    has_short_letters: bool = False
    # All its leases by their receipts, also the ended ones.
    receipts: defaultdict[Topic, dict[str, Delivery]] = field(default_factory=lambda: defaultdict(dict))
    # By receipt: the request that has ended it.
    verdicts: dict[str, str] = field(default_factory=dict)
    deliveries: Deliveries = field(default_factory=Deliveries)

    def having(self, topic: Topic, *states: State) -> list[Entry]:
        return [entry for entry in topic.at(Stage.QUEUED) if self.progress[entry].state in states]

    def matches(self, entry: Entry) -> bool:
        return self.tag in (None, entry.message.tag)

    def needs(self, entry: Entry) -> bool:
        return self.matches(entry) and self.progress[entry].state in (State.READY, State.LEASED)

    def may_keep(self, topic: Topic) -> bool:
        """Whether the topic may keep messages for it. A group without any subscription may be meant for it, unless it has only looked."""
        return topic in self.visited or not (self.subscriptions or (self.has_looked and not self.visited))

    def keeps_letters(self) -> bool:
        """Whether its retries and dead letters outlast the retention of the nodes."""
        return self.has_kept or any(topic.keeps for topic in self.subscriptions)

    def may_accept(self, topic: Topic, receipt: str, verdict: str) -> bool:
        """Whether a request with an ended receipt may succeed: only as a repeat. An acknowledgement is one if a consumer has finished
        the message, also as a dead letter."""
        if verdict != "ack":
            return self.verdicts.get(receipt) == verdict
        place = self.receipts[topic][receipt].place
        return any(self.verdicts.get(other) in ("ack", "dead") for other, lease in self.receipts[topic].items() if lease.place == place)

    def ended_receipts(self, topic: Topic) -> list[str]:
        live = {progress.lease.receipt for progress in self.progress.values() if progress.lease and progress.state is State.LEASED}
        return [receipt for receipt in self.receipts[topic] if receipt not in live]

    def is_certain(self, entry: Entry) -> bool:
        """Whether the entry must still be there for this group."""
        is_kept = not entry.may_be_deleted or self.progress[entry].is_held
        return self.matches(entry) and is_kept and not entry.may_be_expired

    def in_flight(self) -> int:
        return sum(progress.state is State.LEASED for progress in self.progress.values())

    def predecessors(self, topic: Topic, entry: Entry, state: State) -> list[Entry]:
        earlier = topic.entries[:topic.entries.index(entry)] if self.fifo and entry.order else []
        return [other for other in earlier if other.order == entry.order and self.progress[other].state is state]

    def leased_after_retried(self, topic: Topic, entry: Entry) -> list[Entry]:
        """The later messages of its message group for which a retried dead letter waits."""
        leased = self.having(topic, State.LEASED) if entry in self.retried and not self.progress[entry].lease else []
        return [later for later in leased if entry in self.predecessors(topic, later, State.READY)]

    def exhausted(self, topic: Topic) -> list[Entry]:
        """The entries whose last attempt has failed, and that are no dead letters yet."""
        most = self.settings.get("max_attempts", math.inf)
        return [entry for entry in self.having(topic, State.READY) if self.progress[entry].attempts >= most]

    def may_hold(self, topic: Topic, entry: Entry) -> bool:
        """Whether the group has the entry in flight, or may have set it aside behind an earlier one of its message group."""
        delivered = [other for state in (State.LEASED, State.ACKNOWLEDGED, State.DEAD) for other in self.predecessors(topic, entry, state)]
        return bool(delivered) or any(self.progress[other].is_held or other in self.may_be_retried
                                      for other in [entry, *self.predecessors(topic, entry, State.READY)])

    def owed(self, topic: Topic) -> list[Entry]:
        """While this is not empty, receives must make progress."""
        if self.settings.get("paused") or self.in_flight() >= (self.settings.get("in_flight_max") or math.inf):
            return []
        ready = filter(self.is_certain, self.having(topic, State.READY))
        return [entry for entry in ready if not self.predecessors(topic, entry, State.LEASED) and not self.waits_for_retry(topic, entry)
                and not any(self.leased_after_retried(topic, other) for other in [entry, *self.predecessors(topic, entry, State.READY)])]

    def leased_retries(self) -> list[Delivery]:
        return [it.lease for it in self.progress.values() if it.lease and it.state is State.LEASED and it.attempts > 1]

    def waits_for_retry(self, topic: Topic, entry: Entry) -> bool:
        """Whether the entry, or one before it in its message group, may wait until a client has finished an isolated retry."""
        is_busy = self.settings.get("isolate_retries") and self.leased_retries()
        return bool(is_busy) and any(self.progress[other].attempts for other in [entry, *self.predecessors(topic, entry, State.READY)])

    def allowed(self, topic: Topic, now: float) -> list[Entry]:
        """What a receive may deliver, if the limit of messages in flight lets it."""
        ready = [] if self.settings.get("paused") else filter(self.matches, self.having(topic, State.READY))
        return [entry for entry in ready if not self.has_expired(topic, entry, now)
                and (self.has_pulled or not self.leased_after_retried(topic, entry))
                and not any(map(self.is_certain, self.predecessors(topic, entry, State.LEASED)))]

    def has_expired(self, topic: Topic, entry: Entry, now: float) -> bool:
        may_outlast = self.progress[entry].is_held or entry in self.retried or entry in self.may_be_retried
        return not may_outlast and now - entry.queued > topic.seconds("ttl_ms") + CLOCK_SECONDS

    def is_counted(self, topic: Topic, entry: Entry) -> bool:
        """Whether an unacknowledged entry must be in the lag. A lite topic counts from its first delivery until it is empty."""
        lite = entry.message.lite_topic
        read = (other for other in topic.entries if self.progress[other].is_held
                or (self.progress[other].state is not State.READY and not other.may_be_deleted))
        return self.is_certain(entry) and (not lite or any(other.message.lite_topic == lite for other in read))

    def lag(self, topic: Topic) -> range:
        """The possible numbers of unacknowledged messages."""
        unacknowledged = self.having(topic, State.READY, State.LEASED)
        return range(sum(self.is_counted(topic, entry) for entry in unacknowledged), len(unacknowledged) + 1)

    def begin(self, topic: Topic) -> None:
        """Forgets all progress in a topic."""
        self.subscriptions.discard(topic)
        self.noted_pulls.discard(topic)
        self.skips.pop(topic, None)
        self.retried.difference_update(topic.entries)
        self.may_be_retried.difference_update(topic.entries)
        for entry in topic.entries:
            self.progress[entry] = Progress(State.BEFORE_START) if entry in self.before_start else _unread(entry)

    def move(self, topic: Topic, state: State) -> None:
        """Sets the offsets to the start (READY) or to the end (PASSED), which also ends the leases."""
        self.subscriptions.add(topic)
        self.visited.add(topic)
        self.progress.update({entry: _unread(entry) if state is State.READY else Progress(state) for entry in topic.at(Stage.QUEUED)})

    def subscribe(self, topic: Topic, pulled: Collection[Entry]) -> None:
        """By a pull without a commit. Its client chooses its own start, which can be before that of the group."""
        self.subscriptions.add(topic)
        self.visited.add(topic)
        early = [entry for entry in self.having(topic, State.BEFORE_START) if entry in pulled or not self.matches(entry)]
        self.progress.update({entry: _unread(entry) for entry in early})

    def follow_keep(self, topic: Topic) -> None:
        """Call it after a change of the topic's settings."""
        if topic in self.noted_pulls:
            (self.subscriptions.add if topic.keeps else self.subscriptions.discard)(topic)

    def doubt_skip(self, topic: Topic) -> None:
        """A poll without messages may not have reached the broker, so another request may have been the first one."""
        if topic in self.skips:
            self.skips[topic] = False

    def extend(self, topic: Topic, entry: Entry, receipt: str) -> None:
        progress = self.progress[entry]
        assert progress.lease
        progress.lease = replace(progress.lease, receipt=receipt, is_open=False)
        self.receipts[topic][receipt] = progress.lease

    def retry(self, topic: Topic, entry: Entry) -> None:
        """A dead letter comes back with new attempts, even if it has left its queue. After a reset the group may have it already."""
        # The one offset of a consumer of RocketMQ 4 goes back to it.
        self.progress.update({other: Progress(State.ACKNOWLEDGED) for other in self.having(topic, State.PASSED)})
        if not self.needs(entry):
            self.progress[entry] = Progress(is_held=True)
        self.progress[entry].is_held = True
        self.retried.add(entry)

    def commit(self, topic: Topic) -> list[Copy]:
        """Sets the offsets to the end. Returns the dead letters that this can make."""
        return [replace(letter, is_optional=True) for letter in self.reset(topic, State.PASSED)]

    def reset(self, topic: Topic, state: State) -> list[Copy]:
        """As `move`. Returns the dead letters that this makes: the retried messages that it skips.
        A pull may have taken a retried message from its queue."""
        unacknowledged = self.having(topic, State.READY, State.LEASED)
        retried = {entry for entry in self.retried.intersection(unacknowledged) if self.progress[entry].is_held}
        possible = retried | self.may_be_retried.intersection(unacknowledged)
        affected = [entry for entry in unacknowledged if entry in possible]
        self.retried.difference_update(topic.entries)
        self.may_be_retried.difference_update(topic.entries)
        self.move(topic, state)
        if state is State.PASSED:
            return [Copy(entry, is_optional=entry not in retried or self.has_pulled or entry.may_be_expired) for entry in affected]
        self.may_be_retried.update(affected)
        for entry in affected:
            if entry.is_purged or (entry in retried and not self.has_pulled):
                self.progress[entry] = Progress(is_held=entry in retried)
                self.retried.add(entry)
        return []

    @property
    def per_second(self) -> float:
        """The delivery rate; 0: no limit."""
        rate = self.settings.get("max_rate")
        return float(rate["count"] / rate["period_s"] if rate else self.settings.get("max_per_s", 0))

    def note_rate(self, count: int, asked: float, answered: float, broker_groups: int) -> None:
        if count and (rate := self.per_second):
            self.deliveries.add(count, asked - CLOCK_SECONDS, answered)
            excess = self.deliveries.excess(rate, broker_groups)
            expect(not excess, "rate", f"{self.name} may get {rate} messages a second, but gets {excess}")

    def lease(self, topic: Topic, batch: list[Delivery], asked: float, answered: float) -> None:
        """Judges the answer to a receive."""
        together: list[Entry] = []
        for delivery in batch:
            entry = self._admit(topic, delivery, answered)
            progress, gets = self.progress[entry], f"{self.name} gets {delivery.body}"
            expect(progress.state is State.READY, "repeated", f"{gets}, which is {progress.state.value}")
            shown = min(progress.attempts + 1, delivery.attempt_max)
            expect(delivery.attempt == shown, "attempts", f"{gets} as attempt {delivery.attempt} after {progress.attempts}")
            delivery = replace(delivery, attempt=progress.attempts + 1)
            expect(entry not in self.exhausted(topic), "attempts", f"{gets} after its last attempt")
            expect(not self.has_expired(topic, entry, asked), "time to live", f"{gets}, which has expired")
            for other in self.predecessors(topic, entry, State.READY) + self.predecessors(topic, entry, State.LEASED):
                expect(other in together or not self.is_certain(other), "order", f"{gets} before {other.message.body} is finished")
            later = [other.message.body for other in self.leased_after_retried(topic, entry)]
            expect(self.has_pulled or not later, "order", f"{gets}, a retried dead letter, while {later} are in flight")
            # The group has skipped these, so it holds them no longer.
            self.progress.update({other: Progress() for other in self.predecessors(topic, entry, State.READY)})
            self.progress[entry] = Progress(State.LEASED, delivery.attempt, delivery, is_held=True)
            self.subscriptions.add(topic)
            self.receipts[topic][delivery.receipt] = delivery
            together.append(entry)

    def pulled(self, topic: Topic, deliveries: list[Delivery], answered: float) -> list[Entry]:
        """Judges what a consumer of RocketMQ 4 read in all queues. It has only one offset in each, and chooses its own start. So it
        may get what consumers with leases have finished."""
        entries = [self._admit(topic, delivery, answered) for delivery in deliveries]
        last: dict[str, int] = {}
        for entry in entries:
            gets, position = f"{self.name} pulls {entry.message.body}", topic.entries.index(entry)
            expect(self.progress[entry].state is not State.PASSED and entries.count(entry) == 1, "repeated", f"{gets} again")
            expect(not entry.is_purged, "phantom", f"{gets}, which is purged")
            if entry.order and entry.place:
                sequence = f"{entry.order} in {entry.place[0]}"
                expect(last.get(sequence, -1) < position, "order", f"{gets} after a later message")
                last[sequence] = position
        for entry in self.having(topic, State.READY, State.LEASED):
            if self.is_certain(entry) and not entry.may_be_deleted and entry not in entries:
                raise Outstanding("lost", f"{self.name} does not pull {entry.message.body} from {topic.name}")
        return entries

    def _admit(self, topic: Topic, delivery: Delivery, answered: float) -> Entry:
        entry, gets = topic.identify(delivery), f"{self.name} gets {delivery.body}"
        expect(not self.settings.get("paused"), "paused", f"{gets} while it is paused")
        expect(self.matches(entry), "filter", f"{gets}, which has the tag {delivery.tag}")
        expect((entry.message.due or 0) <= answered + CLOCK_SECONDS, "early", f"{gets} before it is due")
        return entry


def _unread(entry: Entry) -> Progress:
    return Progress(State.PURGED if entry.is_purged else State.READY)


@dataclass
class Model:
    broker_groups: int = 1
    # The retention of the nodes, in seconds. No program reaches the usual one.
    default_retention: float = math.inf
    topics: dict[str, Topic] = field(default_factory=dict)
    groups: dict[str, Group] = field(default_factory=dict)
    # By the name of the consumer group.
    dead_letters: defaultdict[str, list[Copy]] = field(default_factory=lambda: defaultdict(list))

    def at(self, *stages: Stage) -> list[Entry]:
        return [entry for topic in self.topics.values() for entry in topic.at(*stages)]

    def pairs(self) -> list[tuple[Group, Topic]]:
        return [(group, topic) for group in self.groups.values() for topic in self.topics.values()]

    def age(self, now: float) -> None:
        for topic in self.topics.values():
            topic.age(now, self.kept(topic))
        for group in self.groups.values():
            is_short = self.default_retention < math.inf and not group.keeps_letters()
            for copy in group.retries:
                copy.is_optional |= is_short
            for copy in self.dead_letters[group.name]:
                copy.is_optional |= is_short or group.has_short_letters

    def kept(self, topic: Topic) -> set[Entry]:
        """The entries that stay, however old: a consumer group of the topic needs them, or no group has finished them."""
        readers = [group for group in self.groups.values() if topic in group.subscriptions]
        visitors = [group for group in self.groups.values() if topic in group.visited]
        return {entry for entry in (topic.at(Stage.QUEUED) if topic.keeps else [])
                if any(group.needs(entry) for group in readers) or all(group.needs(entry) for group in visitors)} | self.skipped(topic)

    def note_read(self, group: Group, topic: Topic) -> None:
        """Call it before a read of a consumer group that does not start at the first message. No read ends a kept message."""
        topic.was_skipped |= topic.keeps
        if topic.keeps and not any(topic in other.subscriptions for other in self.groups.values()):
            group.skips.setdefault(topic, not any(topic in other.visited for other in self.groups.values()))
        elif not topic.keeps:
            group.doubt_skip(topic)

    def skipped(self, topic: Topic) -> set[Entry]:
        """The entries that must stay, because only a first read has passed them."""
        visitors = [group for group in self.groups.values() if topic in group.visited]
        if not topic.keeps or len(visitors) != 1 or not visitors[0].skips.get(topic):
            return set()
        return {entry for entry in visitors[0].having(topic, State.BEFORE_START) if not entry.may_be_deleted}

    def may_skip(self, topic: Topic) -> bool:
        return topic.keeps and any(topic in group.skips for group in self.groups.values())

    def waits_for_operator(self, topic: Topic) -> bool:
        """Whether the topic must report skipped messages."""
        return bool(self.skipped(topic)) and any(topic in group.subscriptions for group in self.groups.values())

    def is_finished(self, topic: Topic) -> bool:
        """Whether the topic has a consumer group, and no group that may be one of its own has anything left in it."""
        own = [group for group in self.groups.values() if group.may_keep(topic)]
        is_read = any(topic in group.subscriptions for group in own)
        return is_read and not self.may_skip(topic) and not any(group.having(topic, State.READY, State.LEASED) for group in own)

    def purge(self, topic: Topic, is_mirrored: bool) -> None:
        for entry in topic.at(Stage.QUEUED):
            entry.may_be_in_copy |= is_mirrored and not entry.is_purged
            entry.is_purged = entry.may_be_deleted = True
        for group in self.groups.values():
            group.progress.update({entry: Progress(State.PURGED) for entry in group.having(topic, State.READY, State.LEASED)})

    def add_group(self, group: Group) -> None:
        self.groups[group.name] = group
        if group.start != "first":
            # In a lite topic, the client's subscription names the start.
            group.before_start = [entry for entry in self.at(Stage.QUEUED) if not entry.message.lite_topic]
        for topic in self.topics.values():
            group.begin(topic)

    def bury(self, group: Group, entry: Entry) -> None:
        group.progress[entry] = Progress(State.DEAD)
        self.dead_letters[group.name].append(Copy(entry))

    def bury_exhausted(self, group: Group) -> None:
        """In a FIFO group, an entry waits for its turn."""
        for topic in self.topics.values():
            for entry in group.exhausted(topic):
                earlier = group.predecessors(topic, entry, State.READY) + group.predecessors(topic, entry, State.LEASED)
                if not any(group.progress[other].is_held for other in earlier):
                    self.bury(group, entry)

    def delete_topic(self, topic: Topic) -> None:
        del self.topics[topic.name]
        for group in self.groups.values():
            group.begin(topic)
            for copy in group.retries + self.dead_letters[group.name]:
                copy.is_optional |= copy.entry in topic.entries

    def delete_group(self, group: Group) -> None:
        del self.groups[group.name]
        self.dead_letters.pop(group.name, None)

    def switch(self) -> None:
        """Clients move to promoted copies. Leases stay behind, with their count of attempts, and times count from the arrival."""
        for group, topic in self.pairs():
            # Without progress there is nothing to copy, so the group is unknown there until it reads.
            if not group.having(topic, State.LEASED, State.ACKNOWLEDGED, State.PASSED):
                group.subscriptions.discard(topic)
            for entry in group.having(topic, State.READY, State.LEASED):
                group.progress[entry] = Progress(is_held=group.progress[entry].is_held)
            # As with a deleted topic, a copy keeps the messages that its source has purged.
            group.progress.update({entry: Progress() for entry in group.having(topic, State.PURGED) if entry.may_be_in_copy})
            group.has_looked = False
            group.noted_pulls.discard(topic)
            # The source had no skipped messages, or the promotion would have been refused. The copy can still have a note, even for
            # a group that has lost its own at the source, or never had one.
            if topic.was_skipped:
                group.skips[topic] = False
            group.receipts.clear()
            group.verdicts.clear()
            group.deliveries.clear()
        for entry in self.at(Stage.QUEUED):
            entry.queued = math.inf
            entry.is_purged &= not entry.may_be_in_copy

    def free_space(self) -> None:
        """A full disk may cost the messages that every consumer group of their topic has finished, and expired ones. A message that a
        group holds can leave its queue, as with retention: that group still gets it. It costs no message that a topic keeps."""
        for topic in self.topics.values():
            kept = self.kept(topic)
            readers = [group for group in self.groups.values() if topic in group.subscriptions]
            needed = {entry for group in readers for entry in group.having(topic, State.READY, State.LEASED)
                      if group.matches(entry) and not group.may_hold(topic, entry)}
            for entry in topic.at(Stage.QUEUED):
                is_finished = any(not group.matches(entry) or group.progress[entry].state not in (State.READY, State.LEASED)
                                  or group.may_hold(topic, entry) for group in self.groups.values())
                entry.may_be_deleted |= entry.may_be_expired or (is_finished and entry not in needed | kept)
