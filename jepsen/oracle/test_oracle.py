"""The oracle must notice wrong answers, which a correct broker never gives it."""

import sys
import unittest
from dataclasses import replace
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "scripts"))
import backlog
from driver import STEPS
from generate import HABITS, generate, has_work_queues
from levels import WORK_QUEUES, WORK_STEPS, at_level
from messages import HTTP, Delivery, Message
from model import Copy, Group, Model, Progress, State
from model_topic import Entry, Stage, Topic
from outcomes import Violation
from program import parse, without, words
from run import QUICK_SEEDS
from settings import KNOWN_FIELDS, unknown_settings
from shrink import shrink
from steps_consumer import check_isolation


class WithTopicAndGroup(unittest.TestCase):
    def setUp(self):
        self.topic = Topic("a", "mixed", 1, {})
        self.group = Group("g", True, "first", None, {"max_attempts": 16})
        self.model = Model(topics={"a": self.topic}, groups={"g": self.group})

    def send(self, stage=Stage.QUEUED, **fields):
        message = Message("a", len(self.topic.entries), **fields)
        self.topic.add(Entry(message, stage, sent=0, queued=0))
        return message

    def deliver(self, message, attempt=1, queue=0):
        delivery = Delivery(message.id, message.body, message.key, message.tag, (queue, message.number), attempt, f"r{attempt}")
        self.group.visited.add(self.topic)
        self.group.lease(self.topic, [delivery], 10, 10)
        return delivery

    def assert_breaks(self, rule, message, **how):
        with self.assertRaisesRegex(Violation, f"^{rule}:"):
            self.deliver(message, **how)


class ModelTest(WithTopicAndGroup):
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

    def test_a_body_that_is_sent_again_is_another_entry(self):
        self.deliver(message := self.send())
        self.topic.add(Entry(message, Stage.QUEUED, sent=0, queued=0))
        self.deliver(message, queue=1)
        self.assert_breaks("stored twice", message, queue=2)

    def test_an_isolated_retry_comes_alone(self):
        self.group.settings["isolate_retries"] = True
        first, other = (self.send(message_group=name) for name in "xy")
        fresh = self.deliver(other)
        self.deliver(first)
        for progress in self.group.progress.values():
            progress.state = State.READY
        retry = replace(self.deliver(first, attempt=2), is_open=True)
        self.assertEqual(self.group.owed(self.topic), [])
        check_isolation(self.group, [retry], 1)
        self.group.progress[self.topic.entries[0]].lease = retry
        for batch, broker_groups in (([retry, fresh], 2), ([retry], 1)):
            with self.assertRaisesRegex(Violation, "^isolation:"):
                check_isolation(self.group, batch, broker_groups)

    def test_a_pull_misses_nothing(self):
        self.send()
        with self.assertRaisesRegex(Violation, "^lost:"):
            self.group.pulled(self.topic, [], 10)


class WorkQueueTest(WithTopicAndGroup):
    def keep(self, **settings):
        self.topic.settings.update(keep_unacknowledged=True, **settings)

    def add_group(self):
        self.model.add_group(group := Group("h", False, "first", None, {}))
        return group

    def acknowledged(self):
        self.deliver(self.send())
        self.group.progress[self.topic.entries[-1]] = Progress(State.ACKNOWLEDGED)

    def deletable(self):
        self.model.age(1e9)
        return [entry.message.number for entry in self.topic.entries if entry.may_be_deleted]

    def test_only_acknowledged_messages_leave_a_topic_that_keeps(self):
        self.keep()
        self.acknowledged()
        self.send()
        self.assertEqual(self.deletable(), [0])
        self.assertEqual(self.group.owed(self.topic), self.topic.entries[1:])
        self.assertFalse(self.model.is_finished(self.topic))

    def test_a_topic_without_consumer_groups_keeps_everything(self):
        self.keep(retention_ms=1000)
        self.acknowledged()
        self.model.delete_group(self.group)
        self.assertEqual(self.deletable(), [])

    def test_the_messages_that_a_first_read_skips_stay(self):
        self.keep()
        self.model.delete_group(self.group)
        self.send()
        late = Group("late", False, "last", None, {})
        self.model.add_group(late)
        self.model.note_read(late, self.topic)
        late.subscribe(self.topic, [])
        self.assertEqual((self.deletable(), self.model.is_finished(self.topic)), ([], False))
        late.skips.clear()
        self.assertEqual((self.deletable(), self.model.is_finished(self.topic)), ([0], True))
        self.model.switch()
        self.assertTrue(self.model.may_skip(self.topic))

    def test_a_new_group_may_keep_messages_until_it_looks_or_reads_another_topic(self):
        self.keep()
        self.acknowledged()
        other = self.add_group()
        self.assertEqual((self.deletable(), self.model.is_finished(self.topic)), ([0], False))
        other.has_looked = True
        self.assertTrue(self.model.is_finished(self.topic))
        other.has_looked = False
        other.move(Topic("b", "mixed", 1, {}), State.READY)
        self.assertTrue(self.model.is_finished(self.topic))

    def test_a_pull_without_a_commit_keeps_its_messages(self):
        self.keep()
        self.acknowledged()
        self.model.add_group(other := Group("h", False, "last", None, {}))
        other.subscribe(self.topic, self.topic.entries)
        self.model.free_space()
        self.assertEqual((self.deletable(), other.owed(self.topic)), ([], self.topic.entries))

    def test_an_earlier_pull_subscribes_while_the_topic_keeps(self):
        self.group.noted_pulls.add(self.topic)
        for keeps in (True, False, True):
            self.topic.settings["keep_unacknowledged"] = keeps
            self.group.follow_keep(self.topic)
            self.assertEqual(self.topic in self.group.subscriptions, keeps)
        self.group.begin(self.topic)
        self.group.follow_keep(self.topic)
        self.assertFalse(self.group.subscriptions)

    def test_dead_letters_outlast_the_retention_of_the_nodes_only_with_a_topic_that_keeps(self):
        self.model.default_retention = 1
        self.deliver(self.send())
        for keeps in (True, False):
            self.topic.settings["keep_unacknowledged"] = keeps
            self.model.dead_letters["g"] = [letter := Copy(self.topic.entries[0])]
            self.model.age(10)
            self.assertEqual(letter.is_optional, not keeps)

    def test_a_batch_is_whole_unless_it_can_never_fit_and_always_in_order(self):
        self.keep(max_backlog=2)
        for places, stored in (([(0, 4), (0, 5)], 2), ([None, None], 0), ([(0, 4), None, None], 1)):
            self.assertEqual(backlog.judge_batch(self.topic, ["g1"], places), stored)
        for rule, places in (("whole batch", [(0, 4), None]), ("order", [None, (0, 4), None]), ("order", [(0, 5), (0, 4)])):
            with self.assertRaisesRegex(Violation, f"^{rule}:"):
                backlog.judge_batch(self.topic, ["g1"], places)

    def test_an_ended_receipt_only_repeats_its_request(self):
        self.deliver(self.send())
        self.group.extend(self.topic, self.topic.entries[0], "new")
        self.group.verdicts["r1"] = "extend"
        self.assertEqual([self.group.may_accept(self.topic, "r1", verdict) for verdict in ("extend", "fail", "ack")], [True, False, False])
        self.group.verdicts["new"] = "ack"
        self.assertTrue(self.group.may_accept(self.topic, "r1", "ack"))

    def test_keeping_conflicts_with_other_deletions(self):
        for settings, has_conflict in (({"max_backlog": 3}, True), ({"keep_unacknowledged": True}, False), ({"ttl_ms": 1}, True)):
            self.topic.settings.update(settings)
            self.assertEqual(self.topic.has_conflict(), has_conflict)

    def test_the_backlog_is_that_of_the_slowest_group_with_the_waiting_messages(self):
        self.keep(max_backlog=3)
        self.acknowledged()
        self.send()
        self.send(Stage.DELAYED)
        backlog.judge_acceptance(self.model, self.topic, ["g1"])
        with self.assertRaisesRegex(Violation, "^backlog: a refuses"):
            backlog.judge_refusal(self.model, self.topic, ["g1"], needs_room=True)
        backlog.judge_refusal(self.model, self.topic, ["g1", "g2"], needs_room=True)
        self.add_group().move(self.topic, State.READY)
        backlog.judge_refusal(self.model, self.topic, ["g1"], needs_room=True)
        with self.assertRaisesRegex(Violation, "^backlog: a stores"):
            backlog.judge_acceptance(self.model, self.topic, ["g1"])
        with self.assertRaisesRegex(Violation, "replaces another one"):
            backlog.judge_refusal(self.model, self.topic, ["g1"], needs_room=False)

    def test_a_purge_ends_leases_and_outlasts_a_reset(self):
        delivery = self.deliver(message := self.send())
        self.send(Stage.DELAYED)
        self.model.purge(self.topic, is_mirrored=False)
        self.assertEqual((self.group.ended_receipts(self.topic), self.topic.stored()), (["r1"], range(1)))
        self.assertEqual(len(self.topic.at(Stage.DELAYED)), 1)
        self.group.move(self.topic, State.READY)
        self.assert_breaks("repeated", message)
        with self.assertRaisesRegex(Violation, "^phantom:"):
            self.group.pulled(self.topic, [delivery], 10)

    def test_a_retry_is_for_its_own_group_with_new_attempts_even_after_a_purge(self):
        other = self.add_group()
        self.deliver(message := self.send())
        self.model.bury(self.group, entry := self.topic.entries[0])
        self.model.purge(self.topic, is_mirrored=False)
        self.group.retry(self.topic, entry)
        self.assertEqual(self.group.reset(self.topic, State.READY), [])
        self.assertEqual((self.group.owed(self.topic), other.allowed(self.topic, 10)), ([entry], []))
        self.assert_breaks("attempts", message, attempt=2)
        self.deliver(message)

    def test_a_retried_letter_waits_for_later_leases_and_outlasts_a_reset(self):
        first, second = (self.send(message_group="x") for _ in range(2))
        self.deliver(first)
        self.model.bury(self.group, entry := self.topic.entries[0])
        self.deliver(second)
        self.group.retry(self.topic, entry)
        self.assertEqual(self.group.owed(self.topic), [])
        self.assert_breaks("order", first)
        self.assertEqual([letter.entry for letter in self.group.reset(self.topic, State.PASSED) if not letter.is_optional], [entry])
        self.assertEqual(self.group.reset(self.topic, State.PASSED), [])

    def test_a_retried_letter_that_a_reset_brings_back_stays_a_retried_one(self):
        self.keep()
        self.deliver(self.send())
        self.model.bury(self.group, entry := self.topic.entries[0])
        self.group.retry(self.topic, entry)
        self.assertEqual(self.group.reset(self.topic, State.READY), [])
        self.assertEqual((self.deletable(), self.group.owed(self.topic)), ([], [entry]))
        self.assertEqual([letter.entry for letter in self.group.reset(self.topic, State.PASSED) if not letter.is_optional], [entry])

    def test_a_reset_makes_no_dead_letter_of_a_message_between_retried_ones(self):
        for message in [self.send() for _ in range(3)]:
            self.deliver(message)
        outer = self.topic.entries[::2]
        for entry in outer:
            self.model.bury(self.group, entry)
            self.group.retry(self.topic, entry)
        self.assertEqual([letter.entry for letter in self.group.reset(self.topic, State.PASSED)], outer)

    def test_offsets_follow_the_sends_and_timer_keys_are_in_the_first_queue(self):
        first, second = self.send(), self.send()
        self.topic.identify(Delivery(second.id, second.body, None, None, (0, 0), 1, "r"))
        with self.assertRaisesRegex(Violation, "^offsets:"):
            self.topic.identify(Delivery(first.id, first.body, None, None, (0, 1), 1, "r"))
        self.assert_breaks("timer key", self.send(kind="delay", timer_key="x"), queue=1)

    def test_a_message_that_was_purged_and_sent_again_comes_once(self):
        message = self.send()
        self.model.purge(self.topic, is_mirrored=False)
        self.topic.add(Entry(message, Stage.QUEUED, sent=1, queued=1))
        self.deliver(message)
        self.assert_breaks("repeated", message, queue=1)

    def test_an_extension_ends_the_old_receipt(self):
        self.deliver(self.send())
        self.assertEqual(self.group.ended_receipts(self.topic), [])
        self.group.extend(self.topic, self.topic.entries[0], "new")
        self.assertEqual(self.group.ended_receipts(self.topic), ["r1"])

    def test_a_timer_key_replaces_only_a_waiting_message_with_that_key(self):
        due, old, other = self.send(timer_key="x"), self.send(Stage.DELAYED, timer_key="x"), self.send(Stage.DELAYED, timer_key="y")
        new = self.send(Stage.DELAYED, timer_key="x")
        self.assertEqual([entry.message for entry in self.topic.at(Stage.DELAYED)], [other, new])
        self.assert_breaks("phantom", old)
        self.deliver(due)

    def test_a_rate_can_be_below_one_a_second(self):
        self.group.settings["max_rate"] = {"count": 6, "period_s": 60}
        for second in (0, 10, 20):
            self.group.note_rate(1, second, second, broker_groups=1)
        with self.assertRaisesRegex(Violation, "^rate:"):
            self.group.note_rate(1, 25, 25, broker_groups=1)

    def test_a_rate_bounds_bursts_and_long_runs(self):
        self.group.settings["max_per_s"] = 5
        for tick in range(100):
            self.group.note_rate(1, tick / 5, tick / 5, broker_groups=1)
        with self.assertRaisesRegex(Violation, "^rate:"):
            self.group.note_rate(4, 1000, 1000, broker_groups=1)
        self.group.deliveries.clear()
        with self.assertRaisesRegex(Violation, "^rate:"):
            for tick in range(100):
                self.group.note_rate(1, tick / 6, tick / 6, broker_groups=1)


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

    def test_work_queues_are_left_out_below_their_level(self):
        def uses_them(program):
            return any(step.name in WORK_STEPS or step["protocol"] == HTTP or step["timer_key"] or step["max_per_s"]
                       or step["keep_unacknowledged"] or step["max_backlog"] or step["broker_group"] for step in program)

        for seed in range(40):
            program = generate(seed)
            self.assertEqual(uses_them(at_level(program, WORK_QUEUES)), has_work_queues(seed))
            self.assertFalse(uses_them(at_level(program, WORK_QUEUES - 1)))

    def test_the_quick_run_has_every_step_of_work_queues(self):
        self.assertLessEqual(WORK_STEPS, {step.name for seed in QUICK_SEEDS for step in generate(seed)})

    def test_the_quick_run_has_every_step_of_the_habits(self):
        steps = {name for weights, _ in HABITS.values() for name in weights}
        self.assertLessEqual(steps, {step.name for seed in QUICK_SEEDS for step in generate(seed)})

    def test_the_quick_run_has_the_additions(self):
        used = {word for seed in QUICK_SEEDS for word in words(generate(seed))}
        self.assertLessEqual({"subscribe", "isolate_retries", "reschedule"}, used)

    def test_words_leave_out_steps_arguments_and_values(self):
        program = parse("cluster nodes=3\nsend topic=a key=k tag=red\nforward key=k\nreceive then=ack,nack most=2\npurge topic=a")
        unwanted = {"purge", "nodes", "send.key", "then=nack", "most=1"}
        self.assertEqual(unwanted - words(program), {"most=1"})
        self.assertEqual(without(program, unwanted), parse("cluster\nsend topic=a tag=red\nforward key=k\nreceive then=ack most=2"))

    def test_shrinking_leaves_only_the_cause(self):
        short = shrink(generate(1), lambda program: any(step["key"] for step in program))
        self.assertEqual([(step.name, set(step.arguments)) for step in short], [("cluster", set()), ("send", {"topic", "number", "key"})])
