"""Writes messages with known contents, or reads and compares them, with the official Python client. `../tier.py` runs it.

Each second it prints a line of JSON with the numbers of the messages that it finished since the last one. A writer ends after its
last message. A reader runs until it is killed, because other processes may read the rest.
"""

import argparse
import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

from bodies import body, number_of
from configuration import TLS, configuration
from rocketmq import FilterExpression, Message, Producer, SimpleConsumer

THREADS = 4
REQUEST_SECONDS = 30
AWAIT_SECONDS = 5
RECEIVED_AT_ONCE = 16
REPORT_SECONDS = 1
RETRY_SECONDS = 0.5
SHOWN = 5


class Work:
    """The state that the threads share."""

    def __init__(self, options):
        self.options, self.lock = options, threading.Lock()
        self.numbers = iter(range(options.first, options.count, options.step))
        self.done, self.wrong, self.retries = [], [], 0

    def take(self):
        """The number of the next message to write; None after the last one."""
        with self.lock:
            return next(self.numbers, None)

    def finish(self, number, is_right=True):
        with self.lock:
            (self.done if is_right else self.wrong).append(number)

    def retry(self, error):
        """Counts a failed call: a refusal, or a broken connection after all attempts of the official client."""
        with self.lock:
            self.retries += 1
            if self.retries <= SHOWN:
                print(f"trying again: {type(error).__name__}: {error}", file=sys.stderr)
        time.sleep(RETRY_SECONDS)

    def report(self):
        with self.lock:
            line = json.dumps({"done": self.done, "wrong": self.wrong, "retries": self.retries})
            self.done, self.wrong = [], []
        print(line, flush=True)


def write(work):
    options = work.options
    producer = Producer(configuration(options, request_timeout=REQUEST_SECONDS), (options.topic,), tls_enable=TLS)
    producer.startup()
    while (number := work.take()) is not None:
        contents = body(number, options.size)
        while True:
            message = Message()
            message.topic, message.body = options.topic, contents
            try:
                producer.send(message)
                break
            except Exception as error:
                work.retry(error)
        work.finish(number)


def read(work):
    options = work.options
    subscription = {options.topic: FilterExpression()}
    consumer = SimpleConsumer(configuration(options, request_timeout=REQUEST_SECONDS), options.group, subscription,
                              await_duration=AWAIT_SECONDS, tls_enable=TLS)
    consumer.startup()
    # `ack_async` of the official client fails outside of the main thread.
    pool = ThreadPoolExecutor(RECEIVED_AT_ONCE)
    while True:
        try:
            messages = consumer.receive(RECEIVED_AT_ONCE, options.invisible) or []
        except Exception as error:
            work.retry(error)
            continue
        # If one fails, its message comes again.
        acknowledged = [pool.submit(consumer.ack, message) for message in messages]
        for message in messages:
            number = number_of(message.body)
            work.finish(number, 0 <= number < options.count and message.body == body(number, options.size))
        wait(acknowledged)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("role", choices=("write", "read"))
    for name in ("endpoint", "topic", "group"):
        parser.add_argument(f"--{name}", required=True)
    parser.add_argument("--count", type=int, required=True, help="messages of all writers")
    parser.add_argument("--first", type=int, default=0, help="number of the first message to write")
    parser.add_argument("--step", type=int, default=1, help="write only each N-th message")
    parser.add_argument("--size", type=int, required=True, help="bytes of a message")
    parser.add_argument("--invisible", type=int, required=True, help="seconds until an unacknowledged message comes again")
    options = parser.parse_args()
    work = Work(options)
    role = {"write": write, "read": read}[options.role]
    threads = [threading.Thread(target=role, args=(work,), daemon=True) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    code = 1
    try:
        while any(thread.is_alive() for thread in threads):
            time.sleep(REPORT_SECONDS)
            work.report()
        work.report()
        code = 0
    except BrokenPipeError:
        # The program that started this one has ended.
        pass
    finally:
        # The client leaves threads running, which would keep the process alive.
        os._exit(code)


if __name__ == "__main__":
    main()
