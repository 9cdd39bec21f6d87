"""The oracle must notice wrong answers, which a correct broker never gives it."""

import unittest

from driver import STEPS
from generate import generate
from messages import Delivery, Message
from model import Entry, Group, Stage, State, Topic
from outcomes import Violation
from program import parse
from settings import KNOWN_FIELDS, unknown_settings
from shrink import shrink


class ModelTest(unittest.TestCase):
    def setUp(self):
        self.topic = Topic("a", "mixed", 1, {})
        self.group = Group("g", True, "first", None, {"max_attempts": 16})

    def send(self, stage=Stage.QUEUED, **fields):
        message = Message("a", len(self.topic.entries), **fields)
        self.topic.entries.append(Entry(message, stage, sent=0, queued=0))
        return message

    def deliver(self, message, attempt=1, queue=0):
        delivery = Delivery(message.id, message.body, message.key, message.tag, (queue, message.number), attempt, "")
        self.group.lease(self.topic, [delivery], 10, 10)

    def assert_breaks(self, rule, message, **how):
        with self.assertRaisesRegex(Violation, f"^{rule}:"):
            self.deliver(message, **how)

    def test_a_message_comes_once(self):
        self.deliver(message := self.send())
        self.assert_breaks("repeated", message, attempt=2)
        self.assert_breaks("stored twice", message, queue=1)

    def test_invisible_messages_do_not_come(self):
        for stage in (Stage.DELAYED, Stage.HALF, Stage.CANCELLED):
            self.assert_breaks("phantom", self.send(stage))
        self.assert_breaks("early", self.send(due=11))
        self.topic.settings["ttl_ms"] = 1000
        self.assert_breaks("time to live", self.send())

    def test_a_lease_blocks_only_its_message_group(self):
        first, second, other = (self.send(message_group=name) for name in "xxy")
        self.deliver(first)
        self.assertEqual([entry.message for entry in self.group.owed(self.topic)], [other])
        self.assert_breaks("order", second)

    def test_retention_excuses_unread_messages_but_no_retries(self):
        self.deliver(self.send())
        self.send()
        self.group.progress[self.topic.entries[0]].state = State.READY
        self.topic.settings["retention_ms"] = 1000
        self.topic.age(10)
        self.assertEqual(self.group.owed(self.topic), self.topic.entries[:1])

    def test_a_pull_misses_nothing(self):
        self.send()
        with self.assertRaisesRegex(Violation, "^lost:"):
            self.group.pulled(self.topic, [], 10)


class ToolsTest(unittest.TestCase):
    def test_new_settings_and_types_are_noticed(self):
        schemas = {name: {"properties": {field: {"enum": []} for field in fields}} for name, fields in KNOWN_FIELDS.items()}
        schemas["TopicSettings"]["properties"]["colour"] = {}
        schemas["CreateTopicRequest"]["properties"]["type"]["enum"] = ["TOPIC_TYPE_FIFO", "TOPIC_TYPE_STACK"]
        self.assertEqual(unknown_settings(schemas), ["TopicSettings.colour", "TOPIC_TYPE_STACK"])

    def test_programs_have_every_step_and_survive_printing(self):
        steps = [step for seed in range(200) for step in generate(seed)]
        self.assertEqual({step.name for step in steps}, set(STEPS))
        self.assertEqual(parse("\n".join(map(str, steps))), steps)

    def test_shrinking_leaves_only_the_cause(self):
        short = shrink(generate(1), lambda program: any(step["key"] for step in program))
        self.assertEqual([(step.name, set(step.arguments)) for step in short], [("cluster", set()), ("send", {"topic", "number", "key"})])
