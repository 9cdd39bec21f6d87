"""Clients of RocketMQ 4 in two versions share a consumer group, and their topic with the oldest client and one of the newer protocol.
Each message must arrive as it was sent, whichever client sent it."""

import collections

import clients
import rocketmq4_clients as older
from run import wait_until

TOPIC = "older-together"
QUEUES = 8
MEMBERS = ("4.9.7", "5.3.3")
# It knows one compression. It only reads, in a consumer group of its own.
OLDEST = "4.4.0"
NEWER = next(language for language in clients.LANGUAGES if language.name == "python")
RATE = 20
# Messages of the newer client.
ENOUGH = 40
# A short and a long text with each of three compressions, from two members.
SENT_BY_MEMBERS = 12
WAIT_SECONDS = 90

# Both clients must see the same values. The test sets the property `n`.
Message = collections.namedtuple("Message", "message_id tag n body")


def printed(member, word):
    """The messages that a member has sent or got, by key. The same key may occur several times."""
    rows = [line.split("\t") for line in member.lines()]
    return [(row[1], Message(*row[2:])) for row in rows if row[0] == word]


def shares(members):
    """The queues that each member reads now."""
    found = []
    for member in members:
        rows = [line.split("\t")[1] for line in member.lines() if line.startswith("queues\t")]
        found.append([int(queue) for queue in rows[-1].strip("[]").split(", ") if queue] if rows else [])
    return found


def are_shared(members):
    """Whether each queue has one reader, and each member its half."""
    found = shares(members)
    return sorted(sum(found, [])) == list(range(QUEUES)) and len({len(share) for share in found}) == 1


def sent_by(newer):
    sends = [event for event in newer.events() if event["op"] == "send" and event["ok"]]
    return {event["key"]: Message(event["message_id"], event["tag"], event["key"].rsplit("-", 1)[1], f"body of {event['key']}")
            for event in sends}


def delivered_to(newer):
    return [(event["keys"][0], Message(event["message_id"], event["tag"], event["properties"].get("n"), event["body"]))
            for event in newer.events() if event["op"] == "deliver"]


def differences(sent, arrived, reader):
    """A sentence for each message that is missing, came twice or has changed."""
    counts = collections.Counter(key for key, _ in arrived)
    for key, message in sent.items():
        if counts[key] != 1:
            yield f"{reader} got {key} {counts[key]} times"
        for other, got in arrived:
            if other == key and got != message:
                wrong = [field for field in Message._fields if getattr(got, field) != getattr(message, field)]
                yield f"{reader} got {key} with another {', '.join(wrong)}: {str(got)[:200]} instead of {str(message)[:200]}"


def problems(cluster, work, user):
    """Runs the clients. Returns a sentence for each error."""
    cluster.run("topic", "create", TOPIC, "--type", "mixed", "--queues", QUEUES, "--endpoint", cluster.endpoint)
    cluster.create_group("newer-together", False)
    wait = WAIT_SECONDS * cluster.slow
    members = [older.java("member", version, cluster, work, user) for version in MEMBERS]
    oldest = older.java("member", OLDEST, cluster, work, user)
    newer = []

    def start(name, stream):
        newer.append(clients.Program(NEWER, name, work, cluster.endpoint, RATE, [stream], user))
        return newer[-1]

    def sent():
        return dict(pair for member in members for pair in printed(member, "sent"))

    def arrived():
        return [pair for member in members for pair in printed(member, "arrived")]

    try:
        reader = start("reader", f"simple:normal:{TOPIC}:newer-together:*")
        if not wait_until(lambda: are_shared(members), wait):
            return [f"the members read the queues {shares(members)} of {QUEUES}"]
        for member in members:
            member.tell("send")
        sender = start("sender", f"produce:sync:normal:{TOPIC}")
        wait_until(lambda: len(sent()) == SENT_BY_MEMBERS and len(sent_by(sender)) >= ENOUGH, wait)
        sender.close(wait)
        expected = {**sent(), **sent_by(sender)}
        if len(expected) < SENT_BY_MEMBERS + ENOUGH:
            return [f"only {len(expected)} messages were sent"]
        wait_until(lambda: expected.keys() <= dict(arrived()).keys() & dict(delivered_to(reader)).keys()
                   & dict(printed(oldest, "arrived")).keys(), wait)
        return [*differences(expected, arrived(), "the consumer group of both versions"),
                *differences(expected, printed(oldest, "arrived"), "the oldest client"),
                *differences(expected, delivered_to(reader), "the consumer of the newer protocol")]
    finally:
        for member in (*members, oldest):
            member.stop()
        for program in newer:
            program.close(wait)
        for member in (*members, oldest):
            member.held(wait)
