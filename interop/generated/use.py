"""Uses the client that run.py has generated."""

import io
import sys
import time

from generated import Client, models
from generated.api.queue import acknowledge_messages, extend_lease, give_back_message, receive_messages, send_body
from generated.api.topics import list_topics
from generated.types import File

TOPIC, GROUP = "python-jobs", "python-workers"
hour_ago = (time.time() - 3600) * 1000
client = Client(sys.argv[1], timeout=60, httpx_args={"trust_env": False})


def receive(attempt: int) -> models.LeasedMessage:
    [job] = receive_messages.sync(GROUP, client=client, body=models.ReceiveMessagesRequest(topic=TOPIC)).messages
    assert (job.attempt, job.body_base64) == (attempt, "AP94") and job.born_unix_ms > hour_ago, job
    return job


sent = send_body.sync(TOPIC, client=client, body=File(io.BytesIO(b"\0\xffx")), key=["a", "b"])
first = receive(1)
assert (first.message_id, first.keys) == (sent.message_id, ["a", "b"]), first
extended = extend_lease.sync(GROUP, client=client, body=models.ExtendLeaseRequest(topic=TOPIC, receipt=first.receipt, lease="5m"))
give_back_message.sync(GROUP, client=client, body=models.GiveBackMessageRequest(topic=TOPIC, receipt=extended.receipt, delay="0s"))
done = acknowledge_messages.sync(GROUP, client=client, body=models.AcknowledgeMessagesRequest(topic=TOPIC, receipts=[receive(2).receipt]))
assert done.results[0].acknowledged, done
[topic] = [each for each in list_topics.sync(client=client).topics if each.name == TOPIC]
assert topic.created_unix_ms > hour_ago, topic
