"""Tests the installed package for Python with the cluster of run.py. package.test.ts has the same cases."""

import contextlib
import json
import logging
import multiprocessing
import os
import signal
import socket
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ledgermq import Client, Error, Failure, Message, Sent, Summary, shutdown_signal

GROUP = "python-package"
URLS = os.environ["LEDGERMQ_URL"].split(",")
USER = {"access_key": os.environ["LEDGERMQ_ACCESS_KEY"], "secret_key": os.environ["LEDGERMQ_SECRET_KEY"],
        "tls_ca": os.environ["LEDGERMQ_TLS_CA"]}
client = Client.from_env(timeout=120)
logging.disable()


class Relay:
    """Leads to a node. Once it is silent, requests still arrive, and answers do not."""

    def __init__(self):
        self.is_silent = False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"https://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", int(URLS[0].rpartition(":")[2])))
            for way in ((near, far, False), (far, near, True)):
                threading.Thread(target=self.copy, args=way, daemon=True).start()

    def copy(self, source, target, has_answers):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if not (has_answers and self.is_silent):
                    target.sendall(data)


def unready_node(seconds_to_answer):
    """The URL of a node that is not ready, and answers other requests after this time."""

    class Answers(BaseHTTPRequestHandler):
        def do_GET(self):  # pylint: disable=invalid-name
            self.answer(503 if self.path == "/readyz" else 200)

        def do_POST(self):  # pylint: disable=invalid-name
            self.rfile.read(int(self.headers["content-length"]))
            threading.Event().wait(seconds_to_answer)
            self.answer(200)

        def answer(self, status):
            with contextlib.suppress(OSError):
                self.wfile.write(b"HTTP/1.0 %d \r\n\r\n{}" % status)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Answers)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def denying_node(readiness: int, catches_up: bool = False) -> str:
    """The URL of a node that knows no access key, and answers /readyz with this status. It can catch up during that probe."""
    probed = threading.Event()
    error = {"code": "UNAUTHENTICATED", "reason": "UNAUTHORIZED", "message": "unknown access key"}

    class Answers(BaseHTTPRequestHandler):
        def do_GET(self) -> None:  # pylint: disable=invalid-name
            probed.set()
            self.wfile.write(b"HTTP/1.0 %d \r\n\r\n" % readiness)

        def do_POST(self) -> None:  # pylint: disable=invalid-name
            self.rfile.read(int(self.headers["content-length"]))
            denial = b"HTTP/1.0 401 \r\n\r\n" + json.dumps({"error": error}).encode()
            self.wfile.write(b"HTTP/1.0 200 \r\n\r\n{}" if catches_up and probed.is_set() else denial)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Answers)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def node_with_batch(order: dict[str, object]) -> str:
    """The URL of a node that delivers two messages with these fields, once."""
    fields = {"receipt": "r", "attempt": 1, "topic": "t", "queue": 0, "stored_unix_ms": 0, "keys": [], "properties": {}, "body": "x"}
    batches = [[{**fields, **order, "message_id": str(offset), "offset": offset} for offset in range(2)]]

    class Answers(BaseHTTPRequestHandler):
        def do_POST(self) -> None:  # pylint: disable=invalid-name
            self.rfile.read(int(self.headers["content-length"]))
            self.wfile.write(b"HTTP/1.0 200 \r\n\r\n" + json.dumps({"messages": batches.pop() if batches else []}).encode())

    server = ThreadingHTTPServer(("127.0.0.1", 0), Answers)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


class NodeWithJobs(ThreadingHTTPServer):
    """Delivers a fixed number of jobs once. Answers calls about leases after a delay, or never."""

    request_queue_size = 128

    def __init__(self, count: int, seconds_to_answer: float | None) -> None:
        job = {"receipt": "r", "attempt": 1, "topic": "t", "queue": 0, "offset": 0, "stored_unix_ms": 0, "keys": [], "properties": {}}
        batches = [[{**job, "body": "x", "message_id": str(number)} for number in range(count)]]
        waiting: list[object] = []
        self.open_counts = open_counts = [0]

        class Answers(BaseHTTPRequestHandler):
            def do_POST(self) -> None:  # pylint: disable=invalid-name
                self.rfile.read(int(self.headers["content-length"]))
                if not batches:
                    waiting.append(self)
                    open_counts.append(len(waiting))
                    threading.Event().wait(seconds_to_answer)
                    waiting.remove(self)
                self.wfile.write(b"HTTP/1.0 200 \r\n\r\n" + json.dumps({"messages": batches.pop() if batches else []}).encode())

        super().__init__(("127.0.0.1", 0), Answers)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


def drain(topic):
    jobs = []
    client.worker(GROUP, topic, until_idle=0).run(jobs.append)
    return jobs


class Package(unittest.TestCase):
    def refusal(self, call, *arguments):
        with self.assertRaises(Error) as raised:
            call(*arguments)
        return raised.exception.kind, raised.exception.outcome_unknown

    def test_a_message_arrives_unchanged_and_once(self):
        body = bytes(range(256)) * 4096
        message = Message("python-whole", body, tag="t", keys=["k"], properties={"größe": "1"}, message_group="g")
        self.assertEqual([client.send(message).is_repeat for _ in range(2)], [False, True])
        [job] = drain("python-whole")
        self.assertEqual((job.id, job.tag, job.keys, job.properties, job.message_group), (message.id, "t", ["k"], {"größe": "1"}, "g"))
        self.assertTrue(job.body == body)

    def test_a_message_keeps_copies_of_its_arguments(self) -> None:
        keys, properties = ["k"], {"n": "1"}
        messages = [Message("python-copies", "x", keys=each, properties=properties) for each in (keys, iter(keys))]
        keys[0] = properties["n"] = "changed"
        client.send_all(messages)
        self.assertEqual([(job.keys, job.properties) for job in drain("python-copies")], [(["k"], {"n": "1"})] * 2)

    def test_a_shared_result_is_stored_for_each_job_unless_its_id_was_chosen(self) -> None:
        shared = [Message("python-shared", "each"), Message("python-shared", "once", id="chosen")]
        client.send_all(Message("python-sharing", "job") for _ in range(2))
        client.worker(GROUP, "python-sharing", max_jobs=2).run(lambda _: shared)
        self.assertEqual(sorted(job.text for job in drain("python-shared")), ["each", "each", "once"])

    def test_an_invalid_message_fails_alone(self):
        results = client.send_all(Message("python-many", "" if number == 7 else str(number)) for number in range(300))
        self.assertEqual([(place, each.kind) for place, each in enumerate(results) if isinstance(each, Error)], [(7, "invalid")])
        self.assertEqual(len({(each.queue, each.offset) for each in results if isinstance(each, Sent)}), 299)

    def test_sends_for_a_full_topic_end_after_one_timeout(self):
        results = Client(URLS, timeout=2, **USER).send_all(Message("python-tight", "x") for _ in range(300))
        self.assertTrue(results[255].is_transient)
        self.assertEqual({(each.kind, each.outcome_unknown) for each in results[256:]}, {("earlier_failed", False)})

    def test_timers_are_replaced_cancelled_and_moved(self):
        for body, key in (("old", "a"), ("new", "a"), ("paid", "b")):
            self.assertIsNone(client.send(Message("python-timers", body, delay=timedelta(hours=1), timer_key=key)).offset)
        self.assertEqual([client.cancel_timer("python-timers", "b") for _ in range(2)], [True, False])
        self.assertEqual(drain("python-timers"), [])
        self.assertTrue(client.move_timer("python-timers", "a", datetime.now(timezone.utc) + timedelta(seconds=1)))
        jobs = []
        client.worker(GROUP, "python-timers", max_jobs=1).run(jobs.append)
        self.assertEqual([job.text for job in jobs], ["new"])
        self.assertEqual(self.refusal(client.cancel_timer, "python-missing", "a"), ("not_found", False))

    def test_errors_say_whether_the_outcome_is_unknown(self):
        message, relay = Message("python-errors", "x"), Relay()
        self.assertEqual(self.refusal(Client(os.environ["CLOSED_URL"], timeout=0.5, **USER).send, message), ("unavailable", False))
        self.assertEqual(self.refusal(Client(URLS).send, message), ("config", False))
        stranger = Client(URLS, **{**USER, "secret_key": "not the right secret"})
        self.assertEqual(self.refusal(stranger.worker(GROUP, "python-errors").run, print), ("denied", False))
        hasty = Client(relay.url, timeout=2, **USER)
        while isinstance(hasty.send_all([message])[0], Error):
            pass
        relay.is_silent = True
        self.assertEqual(self.refusal(hasty.send, message), ("unavailable", True))

    def test_a_key_is_denied_only_by_a_ready_node_or_by_all_nodes(self) -> None:
        closed = os.environ["CLOSED_URL"].replace("https:", "http:")
        self.assertTrue(Client([denying_node(503), closed, unready_node(0)]).cancel_timer("t", "k"))
        self.assertTrue(Client([denying_node(200, catches_up=True), closed]).cancel_timer("t", "k"))
        for urls in ([denying_node(200), unready_node(0)], [denying_node(503), denying_node(503)]):
            self.assertEqual(self.refusal(Client(urls).cancel_timer, "t", "k"), ("denied", False))

    def test_a_call_leaves_a_node_without_peers_but_waits_if_no_node_is_ready(self):
        # Both timeouts end before a call gives up a node that lives.
        self.assertTrue(Client([unready_node(None), unready_node(0)], timeout=14).cancel_timer("t", "k"))
        self.assertTrue(Client([unready_node(2), unready_node(2)], timeout=14).cancel_timer("t", "k"))

    def test_the_json_error_of_a_proxy_is_repeated(self) -> None:
        statuses = [200, 429, 504]

        class Answers(BaseHTTPRequestHandler):
            def do_POST(self) -> None:  # pylint: disable=invalid-name
                self.rfile.read(int(self.headers["content-length"]))
                self.wfile.write(b'HTTP/1.0 %d \r\n\r\n{"error": {"code": "OfProxy", "message": "later"}}' % statuses.pop())

        server = ThreadingHTTPServer(("127.0.0.1", 0), Answers)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.assertTrue(Client(f"http://127.0.0.1:{server.server_port}").cancel_timer("t", "k"))

    def test_the_copy_of_a_signal_is_no_second_signal(self):
        seen = []
        for number in (signal.SIGINT, signal.SIGTERM):
            self.addCleanup(signal.signal, number, signal.signal(number, lambda it, _: seen.append(it)))
        shutdown = shutdown_signal()
        for number in (signal.SIGTERM, signal.SIGTERM, signal.SIGINT):
            signal.raise_signal(number)
        self.assertEqual((shutdown.is_set(), seen), (True, [signal.SIGINT]))

    def test_sighup_is_only_a_first_signal_and_stays_ignored_under_nohup(self) -> None:
        def hang_up(earlier: signal.Handlers) -> None:
            signal.signal(signal.SIGHUP, earlier)
            shutdown = shutdown_signal()
            signal.raise_signal(signal.SIGHUP)
            self.assertEqual(shutdown.is_set(), earlier == signal.SIG_DFL)
            if not shutdown.is_set():
                signal.raise_signal(signal.SIGTERM)
            signal.raise_signal(signal.SIGHUP)

        for earlier in (signal.SIG_DFL, signal.SIG_IGN):
            child = multiprocessing.get_context("fork").Process(target=hang_up, args=(earlier,))
            child.start()
            child.join()
            self.assertEqual(child.exitcode, 0)

    def test_a_forked_child_ends_at_sigterm(self) -> None:
        for number in (signal.SIGINT, signal.SIGTERM):
            self.addCleanup(signal.signal, number, signal.getsignal(number))
        shutdown_signal()
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(30,))
        child.start()
        child.terminate()
        child.join()
        self.assertEqual(child.exitcode, -signal.SIGTERM)

    def test_a_forked_worker_shuts_down_at_sigterm(self) -> None:
        for number in (signal.SIGINT, signal.SIGTERM):
            self.addCleanup(signal.signal, number, signal.getsignal(number))
        shutdown = shutdown_signal()

        def work() -> None:
            worker = Client(NodeWithJobs(1, 0).url).worker(GROUP, "t", shutdown=shutdown, max_jobs=1)
            with ThreadPoolExecutor() as pool:
                self.assertEqual(self.refusal(pool.submit(worker.run, print).result), ("config", False))
            self.assertEqual(worker.run(lambda _: signal.raise_signal(signal.SIGTERM)), Summary(done=1))
            self.assertTrue(shutdown.is_set())

        child = multiprocessing.get_context("fork").Process(target=work)
        child.start()
        child.join()
        self.assertEqual(child.exitcode, 0)

    def test_refused_results_are_logged_once(self) -> None:
        logging.disable(logging.NOTSET)
        self.addCleanup(logging.disable)
        for results in ([Message("python-refused", "")], [Message("a", "x"), Message("b", "x")]):
            topic = f"python-refused-{len(results)}"
            client.send(Message(topic, "x"))
            with self.assertLogs("ledgermq") as logged:
                self.assertEqual(client.worker(GROUP, topic, max_jobs=1).run(lambda _, it=results: it), Summary(failed=1))
            self.assertEqual(sum("has failed" in line for line in logged.output), 1)

    def test_many_leases_share_few_connections(self) -> None:
        node = NodeWithJobs(100, 0.5)
        self.assertEqual(Client(node.url).worker(GROUP, "t", concurrency=100, max_jobs=100).run(lambda _: None), Summary(done=100))
        self.assertLessEqual(max(node.open_counts), 64)

    def test_a_frozen_node_does_not_hold_a_worker_long_after_its_grace(self) -> None:
        shutdown, began = threading.Event(), time.monotonic()
        worker = Client(NodeWithJobs(1, None).url).worker(GROUP, "t", concurrency=2, shutdown=shutdown, grace=0)
        self.assertEqual(worker.run(lambda _: shutdown.set()), Summary(unknown=1))
        # A request alone may take 15 seconds.
        self.assertLess(time.monotonic() - began, 12)

    def test_a_step_whose_answer_is_lost_is_stored_once(self):
        relay = Relay()

        def handle(job):
            relay.is_silent = True
            return [Message("python-lost-results", name) for name in "ab"]

        client.send(Message("python-lost", "x"))
        summary = Client([relay.url, *URLS], **USER).worker(GROUP, "python-lost", lease=120, max_jobs=1).run(handle)
        self.assertEqual(summary, Summary(done=1))
        self.assertEqual(sorted(job.text for job in drain("python-lost-results")), ["a", "b"])

    def test_a_failure_holds_back_the_later_jobs_of_its_order(self) -> None:
        def fail(_: object) -> None:
            raise Failure.retry("no")

        for order, failed in (({"queue_order": True}, 1), ({"lite_topic": "a"}, 1), ({}, 2)):
            worker = Client(node_with_batch(order)).worker(GROUP, "t", concurrency=2, until_idle=0)
            self.assertEqual(worker.run(fail), Summary(failed=failed, given_back=2 - failed), order)

    def test_a_worker_leases_only_what_it_can_start(self):
        client.send_all(Message("python-places", str(number)) for number in range(5))
        rest = []
        client.worker(GROUP, "python-places", max_jobs=1).run(lambda job: rest.extend(drain("python-places")))
        self.assertEqual([job.attempt for job in rest], [1] * 4)

    def test_a_job_that_outlasts_the_grace_goes_back_without_an_attempt(self):
        shutdown, has_noticed = threading.Event(), threading.Event()

        def handle(job):
            shutdown.set()
            job.lease_lost.wait()
            has_noticed.set()

        client.send(Message("python-grace", "x"))
        self.assertEqual(client.worker(GROUP, "python-grace", shutdown=shutdown, grace=0.1).run(handle), Summary(given_back=1))
        has_noticed.wait()
        self.assertEqual([job.attempt for job in drain("python-grace")], [1])

    def test_a_wrong_result_fails_the_job(self):
        returns = [[Message("python-a", "x"), Message("python-b", "x")], Message("python-a", "")]
        for number, returned in enumerate(returns):
            outcomes, topic = [], f"python-wrong{number}"
            client.send(Message(topic, "x"))
            client.worker(GROUP, topic, max_jobs=1, on_outcome=lambda _, it, to=outcomes: to.append(it)).run(lambda _, it=returned: it)
            self.assertRegex(outcomes[0].failure.reason, ["one topic", "cannot store"][number])

    def test_a_refusal_for_all_jobs_ends_the_worker_and_uses_no_attempt(self):
        client.send(Message("python-setup", "x"))
        self.assertEqual(self.refusal(client.worker(GROUP, "python-setup").run, lambda _: Message("no such name", "x")), ("invalid", False))
        self.assertEqual(self.refusal(client.worker(GROUP, "python-setup").run, lambda _: "text"), ("config", False))
        self.assertEqual([job.attempt for job in drain("python-setup")], [1])

    def test_a_worker_refuses_async_functions(self) -> None:
        async def never_run(*_: object) -> None:
            pass

        self.assertEqual(self.refusal(lambda: client.worker(GROUP, "python-setup", on_outcome=never_run)), ("config", False))
        self.assertEqual(self.refusal(client.worker(GROUP, "python-setup").run, never_run), ("config", False))

    def test_a_worker_warns_once_of_a_topic_that_does_not_exist(self):
        logging.disable(logging.NOTSET)
        self.addCleanup(logging.disable)
        with self.assertLogs("ledgermq") as logged:
            drain("python-misspelled")
        self.assertEqual(sum("topic python-misspelled does not exist" in line for line in logged.output), 1)

    def test_a_failure_can_choose_its_pause_or_use_no_attempt(self):
        failures, attempts = [Failure.give_back(), Failure.retry("later", after=0)], []

        def handle(job):
            attempts.append(job.attempt)
            if failures:
                raise failures.pop()

        client.send(Message("python-pause", "x"))
        self.assertEqual(client.worker(GROUP, "python-pause", max_jobs=3).run(handle), Summary(done=1, failed=1, given_back=1))
        self.assertEqual(attempts, [1, 2, 2])

    def test_a_job_waits_for_room_for_its_result_without_an_attempt(self):
        client.send_all([Message("python-full", "first"), Message("python-waits", "x")])
        logging.disable(logging.NOTSET)
        self.addCleanup(logging.disable)
        # The worker logs when it stops its repeats to extend the lease.
        making_room, has_waited = logging.Handler(), threading.Event()
        making_room.emit = lambda _: has_waited.set()
        made_room = ThreadPoolExecutor().submit(lambda: has_waited.wait(120) and drain("python-full"))
        logging.getLogger("ledgermq").addHandler(making_room)
        self.addCleanup(logging.getLogger("ledgermq").removeHandler, making_room)
        worker = client.worker(GROUP, "python-waits", lease=9, max_jobs=1)
        self.assertEqual(worker.run(lambda _: Message("python-full", "second")), Summary(done=1))
        self.assertEqual(made_room.result()[0].text, "first")

    def test_an_upload_that_moves_outlasts_the_time_limit_of_a_request(self):
        sizes = []

        class Answers(BaseHTTPRequestHandler):
            def do_POST(self):  # pylint: disable=invalid-name
                # The body exceeds the buffers of the kernel, and takes 20 seconds.
                began, size, read = time.monotonic(), int(self.headers["content-length"]), 0
                sizes.append(size)
                while piece := self.rfile.read(min(1 << 16, size - read)):
                    read += len(piece)
                    time.sleep(max(0, began + 20 * read / size - time.monotonic()) if len(sizes) == 1 else 0)
                with contextlib.suppress(OSError):
                    self.wfile.write(b'HTTP/1.0 200 \r\n\r\n{"results": [{"message_id": "m", "queue": 0, "offset": 0}]}')

        server = ThreadingHTTPServer(("127.0.0.1", 0), Answers)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        Client(f"http://127.0.0.1:{server.server_port}", timeout=120).send(Message("t", "x" * (15 << 20)))
        self.assertEqual(len(sizes), 1)
