"""The faults of the broker that are not mended yet, each with the combination that programs avoid because of it.

No other file knows them. When a fault is mended, delete its entry."""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import takewhile

from model import Group, Model, Stage, State, Topic
from program import Program, Step
from settings import SHORT_MS


@dataclass
class Situation:
    """A step or a comparison that is about to run."""

    model: Model
    step: Step
    history: Program
    is_mirrored: bool

    @property
    def topic(self) -> Topic:
        """That of the step, or an empty one."""
        return self.model.topics.get(self.step["topic"]) or Topic("", "", 0, {})

    @property
    def group(self) -> Group:
        """That of the step, or an empty one."""
        return self.model.groups.get(self.step["group"]) or Group("", False, "first", None, {})

    def may_lack_cursors(self) -> bool:
        has_all = self.after("pull", "reset") and not self.after("add-queue", "unsubscribe", "delete-topic", "delete-group", "promote")
        return self.topic.queues > 1 and not has_all

    def while_mirrored(self, *names: str) -> bool:
        """Whether such a step has run since the start of the present mirror."""
        recent = takewhile(lambda past: past.name != "mirror", reversed(self.history))
        return self.is_mirrored and any(past.name in names for past in recent)

    def after(self, *names: str) -> bool:
        """Whether such a step has run, unless it was for another topic or consumer group."""
        return any(all(None in (past[role], self.step[role]) or past[role] == self.step[role] for role in ("topic", "group"))
                   for past in self.history if past.name in names)


@dataclass(frozen=True)
class OpenFault:
    name: str
    # What is left out, and why.
    combination: str
    # The names of steps and comparisons, separated by blanks. They are left out where the fault `applies`.
    steps: str
    applies: Callable[[Situation], object] = lambda _: True


OPEN_FAULTS = [
    OpenFault("promote-waiting", "a promotion with delayed or half messages: they stay behind", "promote",
              lambda at: at.model.at(Stage.DELAYED, Stage.HALF)),
    OpenFault("promote-retries", "a promotion with retries of RocketMQ 4: they stay behind", "promote",
              lambda at: any(group.retries for group in at.model.groups.values())),
    OpenFault("promote-dead-letters", "a promotion with dead letters: they stay behind", "promote",
              lambda at: any(at.model.dead_letters.values())),
    OpenFault("promote-lite", "a promotion with a lite topic: it stays behind", "promote",
              lambda at: any(topic.type == "lite" for topic in at.model.topics.values())),
    OpenFault("promote-start", "a promotion with a group that does not start at the first message: its start moves", "promote",
              lambda at: any(group.start != "first" for group in at.model.groups.values())),
    OpenFault("promote-topic-settings", "a promotion of a topic with a retention or with changed settings: the copy lacks them", "promote",
              lambda at: at.while_mirrored("update-topic")
              or any(topic.settings.get("retention_ms") or topic.settings.get("retention_bytes") for topic in at.model.topics.values())),
    OpenFault("mirror-looks-well", "the status of a mirror without its source: it exits with 0", "lose-source"),
    OpenFault("dedup-transaction", "a transaction in a topic with a dedup property: it cannot end", "send",
              lambda at: at.step["kind"] == "transaction" and at.topic.settings.get("dedup_property")),
    OpenFault("dedup-recall", "a send with the dedup value of a recalled message: it is dropped", "send",
              lambda at: at.topic.settings.get("dedup_property")
              and any(entry.message.key == at.step["key"] for entry in at.topic.at(Stage.CANCELLED))),
    OpenFault("full-disk", "a nearly full disk: unread messages are deleted", "fill-disk"),
    OpenFault("tier-check", "`tier check` after a start: it misses lost objects", "lose-objects"),
    OpenFault("query-freed", "a search by id after a segment was freed: it misses relocated messages", "compare-query compare-why",
              lambda at: at.after("churn", "fill-disk")),
    OpenFault("lag-acknowledged", "the lag of a group with finished and unfinished deliveries: it counts both",
              "compare-described-lag compare-measured-lag",
              lambda at: at.group.having(at.topic, State.ACKNOWLEDGED, State.DEAD) and at.group.lag(at.topic)[-1]),
    OpenFault("lag-unread-queues", "the measured lag if a group may not have read each queue: it lacks those without a cursor",
              "compare-measured-lag compare-stuck-queues", lambda at: at.may_lack_cursors() and at.group.lag(at.topic)[0]),
    OpenFault("type-change", "a change to or from the type `lite` with messages: it hides them", "change-type",
              lambda at: at.topic.entries and "lite" in (at.topic.type, at.step["type"])),
    OpenFault("dead-letter-expired", "a dead letter of RocketMQ 4 whose original can be deleted: it is not listed", "pull pull-retries",
              lambda at: "dead" in (at.step["then"] or "")
              and any(past["retention_ms"] == SHORT_MS or past["compact"] or past.name == "fill-disk" for past in at.history)),
    OpenFault("fifo-queue-order", "a FIFO group that gets plain messages of RocketMQ 4: it ignores their order", "receive",
              lambda at: at.group.fifo and sum((entry.message.protocol, entry.message.kind) == (4, "normal")
                                               for entry in at.group.having(at.topic, State.READY, State.LEASED)) > 1),
    OpenFault("backup-retries", "retries of RocketMQ 4 during a backup: the restore skips them", "restore-busy"),
    OpenFault("delete-waiting", "the deletion of a topic with delayed or half messages: they stay listed", "delete-topic",
              lambda at: at.topic.at(Stage.DELAYED, Stage.HALF)),
    OpenFault("lag-retained", "the lag with a delivered message that is older than the retention: it is not counted",
              "compare-described-lag compare-measured-lag",
              lambda at: any(entry.may_be_deleted and at.group.progress[entry].is_held for entry in at.topic.entries)),
    OpenFault("delete-retries", "the deletion of a group with retries of RocketMQ 4: a new group of its name gets them", "delete-group",
              lambda at: at.after("pull", "restore-busy")),
    OpenFault("lag-before-start", "`group describe` if a group may not have read each queue: it counts messages before the start",
              "compare-described-lag compare-measured-lag",
              lambda at: at.may_lack_cursors() and at.group.having(at.topic, State.BEFORE_START)),
    OpenFault("query-compacted", "a search by id in a compacted topic: it misses messages of RocketMQ 4", "compare-query compare-why",
              lambda at: at.topic.settings.get("compact") and any(entry.message.protocol == 4 for entry in at.topic.entries)),
    OpenFault("repeat-more-queues", "a repeated send after a topic got queues in another broker group: it is stored twice", "repeat",
              lambda at: at.model.broker_groups > 1 and at.after("add-queue")),
    OpenFault("promote-type", "a promotion after a change of type at the source: the copy has the old one", "promote",
              lambda at: at.while_mirrored("change-type")),
    OpenFault("promote-group-settings", "a promotion after a change of a group at the source: the copy has the old settings", "promote",
              lambda at: at.while_mirrored("update-group")),
    OpenFault("promote-retained", "a promotion with a delivered message that is older than the retention: it is lost", "promote",
              lambda at: any(entry.may_be_deleted and group.progress[entry].is_held and topic.settings.get("retention_ms") is not None
                             for group, topic in at.model.pairs() for entry in topic.entries)),
    OpenFault("promote-unsubscribed", "a promotion after `delete-subscription` at the source: the copy keeps the progress", "promote",
              lambda at: at.while_mirrored("unsubscribe")),
    OpenFault("reset-lite", "a reset in a lite topic: it succeeds and moves nothing", "reset", lambda at: at.topic.type == "lite"),
]
