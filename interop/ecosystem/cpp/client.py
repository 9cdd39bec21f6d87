"""Sends and receives with the Python package `rocketmq`, which contains the C++ client. Each case has a topic and a consumer group of
its name. ../report.py describes the output."""

import itertools
import os
import pathlib
import sys
from collections.abc import Callable
from typing import Any

from rocketmq.client import Message, Producer, PullConsumer, PushConsumer, RecvMessage, SendStatus
from rocketmq.ffi import dll

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent))
from report import attempt, write

# Results of a listener, in the C interface.
CONSUMED, LATER = 0, 1
# A client stops when Python frees it.
STARTED: list[Any] = []


def start(client: Any) -> Any:
    client.set_namesrv_addr(os.environ["NAMESRV_ADDR"])
    if "INTEROP_ACCESS_KEY" in os.environ:
        client.set_session_credentials(os.environ["INTEROP_ACCESS_KEY"], os.environ["INTEROP_SECRET_KEY"], "ALIYUN")
    client.start()
    STARTED.append(client)
    return client


PRODUCER = start(Producer("producers"))


def create(topic: str, number: int, tag: str = "a") -> Any:
    message = Message(topic)
    message.set_body(f"body {number}")
    message.set_tags(tag)
    message.set_keys(f"key-{number}")
    message.set_property("note", f"größe {number}")
    return message


def expectation(number: int, tag: str = "a", retries: int = 0) -> str:
    return f"body {number}, tag {tag}, keys key-{number}, note größe {number}, attempt {retries}"


def describe(message: Any) -> str:
    body, tag, keys, note = (part.decode(errors="replace") for part in (message.body, message.tags, message.keys, message["note"]))
    return f"{body}, tag {tag}, keys {keys}, note {note}, attempt {message.reconsume_times}"


def check(result: Any) -> None:
    if result.status != SendStatus.OK:
        raise RuntimeError(f"the status of a send is {result.status!r}")


def consume(case: str, expression: str = "*", orderly: bool = False, text: Callable[[Any], str] = describe) -> None:
    consumer = PushConsumer(case, orderly=orderly)
    consumer.set_thread_count(2)
    consumer.subscribe(case, lambda message: write("delivered", case, text(message)), expression)
    start(consumer)


def push(case: str) -> None:
    for number in range(40):
        write("expected", case, expectation(number))
        if number % 4:
            check(PRODUCER.send_sync(create(case, number)))
        else:
            PRODUCER.send_oneway(create(case, number))
    consume(case)


def tags(case: str) -> None:
    for number, tag in enumerate("abc" * 10):
        if tag != "c":
            write("expected", case, expectation(number, tag))
        check(PRODUCER.send_sync(create(case, number, tag)))
    consume(case, "a || b")


def batch(case: str) -> None:
    for number in range(20):
        write("expected", case, expectation(number, "ab"[number % 2]))
    check(PRODUCER.send_batch([create(case, number, "ab"[number % 2]) for number in range(20)]))
    consume(case)


def ordered(case: str) -> None:
    for number in range(40):
        write("expected", case, f"{number}: {expectation(number)}")
        check(PRODUCER.send_orderly(create(case, number), 5))
    positions = itertools.count()
    consume(case, orderly=True, text=lambda message: f"{next(positions)}: {describe(message)}")


def retry(case: str) -> None:
    for number in range(20):
        write("expected", case, expectation(number))
        check(PRODUCER.send_sync(create(case, number)))
    write("expected", case, expectation(7, retries=1))

    def listener(_consumer: object, handle: object) -> int:
        message = RecvMessage(handle)
        write("delivered", case, describe(message))
        return LATER if message.body == b"body 7" and message.reconsume_times == 0 else CONSUMED

    # The listener of `subscribe` raises its exception again in place of returning LATER, which leaves the result undefined.
    consumer = PushConsumer(case)
    consumer.set_thread_count(2)
    dll.Subscribe(consumer._handle, case.encode(), b"*")
    consumer._register_callback(listener)
    start(consumer)


def pull(case: str) -> None:
    for number in range(40):
        write("expected", case, expectation(number))
        check(PRODUCER.send_sync(create(case, number)))
    consumer = PullConsumer(case)
    # The package keeps offsets by topic and queue id alone, and so would mix up the queues of two brokers.
    consumer._get_mq_key = lambda queue: (queue.brokerName, queue.queueId)
    for message in start(consumer).pull(case):
        write("delivered", case, describe(message))


def main() -> None:
    for steps in (retry, push, tags, batch, ordered, pull):
        attempt(steps.__name__, steps)
    sys.stdin.read()
    # The client's threads would delay a normal exit.
    os._exit(0)


if __name__ == "__main__":
    main()
