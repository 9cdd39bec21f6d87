"""Replays the requests of the .NET client NewLife.RocketMQ 3.1, as its source writes them. The client itself is not run. Each case has
a topic and a consumer group of its name. ../report.py describes the output."""

import json
import pathlib
import sys
import threading
import time

from session import Session, addresses, queues
from wire import Connection, Message, Request

sys.path.append(str(pathlib.Path(__file__).resolve().parent.parent))
from report import attempt, write

HALF, COMMIT = 4, 8
ROUTE_SECONDS = 5


def properties(number: int) -> dict[str, str]:
    """The client gives a message no id."""
    return {"TAGS": "a", "KEYS": f"key-{number}", "WAIT": "True", "note": f"größe\t{number}"}


def expect(case: str, number: int, retries: int = 0) -> tuple[str, dict[str, str]]:
    """Announces a message, and returns its body and properties."""
    write("expected", case, f"body {number}, tag a, keys key-{number}, note größe\t{number}, attempt {retries}")
    return f"body {number}", properties(number)


def deliver(case: str, messages: list[Message]) -> None:
    for message in messages:
        tag, keys, note = (message.properties.get(name) for name in ("TAGS", "KEYS", "note"))
        write("delivered", case, f"{message.body}, tag {tag}, keys {keys}, note {note}, attempt {message.retries}")


def send(case: str) -> None:
    session = Session(case)
    session.heartbeat(is_consumer=False)
    for number, queue in enumerate(session.queues):
        session.publish(queue, *expect(case, 2 * number))
        # An asynchronous send names no broker, and earlier versions write a boolean with a capital.
        session.publish(queue, *expect(case, 2 * number + 1), n="", k="False")
    session.join()
    for queue in session.queues:
        deliver(case, session.pull(queue, 0))


def batch(case: str) -> None:
    session = Session(case)
    for number in range(10):
        write("expected", case, f"{number}: body {number}")
    # The header repeats the properties of the first message. So only messages with equal properties keep theirs in RocketMQ.
    session.publish_batch(session.queues[-1], [(f"body {number}", properties(0)) for number in range(10)])
    session.join()
    for message in session.pull(session.queues[-1], 0):
        write("delivered", case, f"{message.queue_offset}: {message.body}")


def delayed(case: str) -> None:
    session = Session(case)
    session.join()
    body, given = expect(case, 0)
    due = time.monotonic() + 5
    session.publish_one_way(session.queues[-1], body, {**given, "DELAY": "2"})
    deliver(case, session.pull(session.queues[-1], 0))
    if time.monotonic() < due:
        raise RuntimeError("the message came early")


def offsets(case: str) -> None:
    """A second consumer continues where the first one stopped."""
    first, second = Session(case), Session(case, "2")
    queue = first.queues[-1]
    first.join()
    for session, numbers in ((first, range(5)), (second, range(5, 10))):
        for number in numbers:
            session.publish(queue, *expect(case, number))
        start = session.consumer_offset(queue) or int(session.about(Request.GET_MIN_OFFSET, queue).fields["offset"])
        pulled = session.pull(queue, start)
        deliver(case, pulled)
        session.about(Request.UPDATE_CONSUMER_OFFSET, queue, commitOffset=start + len(pulled))
    write("expected", case, "offset 10")
    write("delivered", case, f"offset {second.about(Request.QUERY_CONSUMER_OFFSET, queue).fields['offset']}")


def locks(case: str) -> None:
    """The request for queue 0 has no `queueId`."""
    first, second = Session(case), Session(case, "2")
    queue = first.queues[0]

    def lock(step: str, session: Session, expected: list[int]) -> None:
        write("expected", case, f"{step}: {expected}")
        locked = json.loads(session.lock(Request.LOCK_BATCH_MQ, queue).body)["lockOKMQSet"]
        write("delivered", case, f"{step}: {[each['queueId'] for each in locked]}")

    first.join()
    second.join()
    lock("free", first, [0])
    lock("taken", second, [])
    first.lock(Request.UNLOCK_BATCH_MQ, queue)
    lock("free again", second, [0])


def retry(case: str) -> None:
    session = Session(case)
    session.join()
    queue = session.queues[0]
    for number in range(3):
        session.publish(queue, *expect(case, number))
    pulled = session.pull(queue, 0)
    deliver(case, pulled)
    expect(case, 1, retries=1)
    session.first_broker().ask(Request.CONSUMER_SEND_MSG_BACK, {
        "group": case, "offset": pulled[1].commit_log_offset, "delayLevel": 1, "originMsgId": "0" * 32, "originTopic": case,
        "unitMode": False, "maxReconsumeTimes": 16})
    time.sleep(ROUTE_SECONDS)
    for retries in queues(f"%RETRY%{case}"):
        deliver(case, session.pull(retries, 0, wait_ms=2000))


def transaction(case: str) -> None:
    """The client waits for an answer to END_TRANSACTION, and names the message by the offset 0. So only the check commits it."""
    session = Session(case)
    session.heartbeat(is_consumer=False)
    queue = session.queues[0]
    body, given = expect(case, 0)
    sent = session.publish(queue, body, {**given, "TRAN_MSG": "true", "PGROUP": case}, f=HALF).fields
    ending = {"producerGroup": case, "commitOrRollback": COMMIT, "msgId": sent["msgId"], "transactionId": sent.get("transactionId", "")}
    unknown = {"tranStateTableOffset": sent["queueOffset"], "commitLogOffset": 0, "fromTransactionCheck": False}
    session.brokers[session.writer].ask(Request.END_TRANSACTION, {**ending, **unknown}, accepted=None)
    checks: list[dict[str, str]] = []
    while not checks:
        time.sleep(1)
        # The check may come on any connection. A heartbeat reads them all.
        session.heartbeat(is_consumer=False)
        requests = [request for broker in session.brokers.values() for request in broker.requests]
        checks = [request.fields for request in requests if request.code == Request.CHECK_TRANSACTION_STATE]
    echoed = {name: checks[0].get(name, "") for name in ("tranStateTableOffset", "commitLogOffset", "msgId", "transactionId")}
    session.first_broker().ask(Request.END_TRANSACTION, {**ending, **echoed, "fromTransactionCheck": True})
    session.join()
    deliver(case, session.pull(queue, 0))


def create(case: str) -> None:
    for address in addresses("TBW102").values():
        Connection(address, is_admin=True).ask(Request.UPDATE_AND_CREATE_TOPIC, {
            "topic": case, "defaultTopic": "TBW102", "readQueueNums": 2, "writeQueueNums": 2, "perm": 7, "topicFilterType": "SINGLE_TAG",
            "topicSysFlag": 0, "order": False, "topicMessageType": "Normal"})
    time.sleep(ROUTE_SECONDS)
    send(case)


def main() -> None:
    for steps in (send, batch, delayed, offsets, locks, retry, transaction, create):
        threading.Thread(target=attempt, args=(steps.__name__, steps), daemon=True).start()
    sys.stdin.read()


if __name__ == "__main__":
    main()
