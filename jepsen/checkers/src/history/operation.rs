//! The calls of the clients, one a line, each with its beginning, its end and its outcome.

use serde::{Deserialize, Serialize};

use super::votes::{ChangeVotes, ReadVoters};

/// The outcome of a call, as far as its caller knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It took effect: the broker confirmed it.
    Ok,
    /// It did not take effect and never will: the broker rejected it. If the client repeated the call by itself, no earlier try
    /// had an unknown outcome.
    Fail,
    /// Unknown: a timeout, a lost connection, or an answer that leaves it open. It may still take effect later.
    Info,
}

/// One call of one process.
///
/// Times are nanoseconds of one monotonic clock. All processes of a run share it, and it starts at
/// [`super::Header::started_unix_ms`]. If the outcome is unknown, `return_ns` is when the caller stopped waiting.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Operation<S = String> {
    /// The process that called. A process makes one call at a time.
    pub process: u32,
    /// When the call began.
    pub invoke_ns: u64,
    /// When the call ended.
    pub return_ns: u64,
    /// The outcome.
    pub outcome: Outcome,
    /// The error text of the broker or the connection, for people.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub error: Option<S>,
    /// The call and its answer.
    pub call: Call<S>,
}

/// A call. `message` is always the message's id.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call<S = String> {
    /// Sends one message. A batch is recorded as one operation for each of its messages.
    Send(Send<S>),
    /// Receives and leases messages. With [`Outcome::Info`], the messages that arrived before the call failed.
    Receive(Receive<S>),
    /// Acknowledges a leased message. A call that also sends a result is recorded as this operation and a [`Call::Send`], with
    /// the same process and the same `invoke_ns`.
    Acknowledge(Lease<S>),
    /// Changes when a lease ends; zero nacks the message.
    ChangeInvisible(ChangeInvisible<S>),
    /// Moves a leased message to the dead letters.
    DeadLetter(Lease<S>),
    /// Reports that the client terminates: the process's leases of this consumer group end now.
    Farewell(Farewell<S>),
    /// Reads a queue without leases.
    Pull(Pull<S>),
    /// Reads the newest message of a key in a compacted topic.
    ReadKey(KeyRead<S>),
    /// Stores the committed offset of a consumer group.
    UpdateOffset(GroupOffset<S>),
    /// Reads the committed offset of a consumer group; `offset` is the answer.
    QueryOffset(GroupOffset<S>),
    /// Commits a half message.
    Commit(End<S>),
    /// Rolls a half message back.
    Rollback(End<S>),
    /// Lists expired transactions: those that were neither committed nor rolled back in time.
    ListExpired {
        /// The half messages of the answer.
        messages: Vec<S>,
    },
    /// Recalls a delayed message before it is due, by its handle or its timer key.
    Recall(Recall<S>),
    /// Makes a node a voter of a Raft group, or a learner.
    ChangeVotes(ChangeVotes<S>),
    /// Reads the voters of all Raft groups.
    ReadVoters(ReadVoters<S>),
    /// Any other administrative call, such as a leadership transfer. Only its time and outcome count.
    Administer {
        /// A description, for people.
        what: S,
    },
}

/// A send.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Send<S = String> {
    /// The topic.
    pub topic: S,
    /// The message's id, chosen by the client. A second send with the same id is a repetition; with a timer key it
    /// moves the message to another due time.
    pub message: S,
    /// A digest of the body. Any function will do, if the whole history uses the same one.
    pub body: u64,
    /// The message group, if the message is ordered. For a delayed message it is the timer key: the message replaces the
    /// waiting one of its topic that has this key.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<S>,
    /// When the message becomes visible.
    #[serde(default, skip_serializing_if = "Kind::is_normal")]
    pub kind: Kind,
    /// The number of calls that the client made with this id within this operation, including hidden retries.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub attempts: u32,
    /// The location in the answer. `None` if there was none: delayed and half messages get theirs later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// The transaction id in the answer, for a half message.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub transaction: Option<S>,
    /// Whether the message deletes its key, in a compacted topic. The key is its message group.
    #[serde(default, skip_serializing_if = "is_false")]
    pub deletes: bool,
}

/// When a message becomes visible.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// At once. Ordered messages too.
    #[default]
    Normal,
    /// From a given time on.
    Delay {
        /// The time, in milliseconds since 1970.
        due_unix_ms: u64,
    },
    /// A half message: visible once it is committed.
    Transaction,
}

impl Kind {
    fn is_normal(&self) -> bool {
        *self == Kind::Normal
    }
}

/// The location of a message within its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Place {
    /// The queue.
    pub queue: u32,
    /// The offset in the queue, from 0.
    pub offset: u64,
}

/// A receive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Receive<S = String> {
    /// The consumer group.
    pub group: S,
    /// The topic.
    pub topic: S,
    /// The duration of the leases.
    pub invisible_ms: u64,
    /// Whether the broker renews the leases while the client lives. If so, their end is not checked.
    #[serde(default, skip_serializing_if = "is_false")]
    pub renewed: bool,
    /// The received messages, in order.
    pub delivered: Vec<Delivery<S>>,
}

/// A message that was delivered and leased.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Delivery<S = String> {
    /// The message's id.
    pub message: S,
    /// The digest of the received body.
    pub body: u64,
    /// The received message group.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub message_group: Option<S>,
    /// The location that the broker reported.
    pub place: Place,
    /// The number of deliveries to this consumer group, including this one.
    pub attempt: u32,
    /// The lease's receipt. Two deliveries with the same receipt are one lease (a repeated answer).
    pub receipt: S,
    /// When the message was stored in its queue, by the broker's clock, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_unix_ms: Option<u64>,
}

/// A lease that a call ends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Lease<S = String> {
    /// The consumer group.
    pub group: S,
    /// The leased message.
    pub message: S,
    /// The receipt used by the call.
    pub receipt: S,
}

/// A change of a lease's end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeInvisible<S = String> {
    /// The consumer group.
    pub group: S,
    /// The leased message.
    pub message: S,
    /// The receipt used by the call. It is invalid afterwards.
    pub receipt: S,
    /// The lease ends this long after the change.
    pub invisible_ms: u64,
    /// The receipt in the answer. It differs from `receipt`.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub new_receipt: Option<S>,
}

/// The termination of a client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Farewell<S = String> {
    /// The consumer group.
    pub group: S,
}

/// A pull. One process that reads one queue for one consumer group is a session.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pull<S = String> {
    /// The consumer group.
    pub group: S,
    /// The topic.
    pub topic: S,
    /// The queue.
    pub queue: u32,
    /// The first offset to read.
    pub from: u64,
    /// The received messages, in order.
    pub pulled: Vec<Pulled<S>>,
    /// The next offset to read, as the broker answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

/// A message that was pulled.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pulled<S = String> {
    /// The message's id.
    pub message: S,
    /// The digest of the received body.
    pub body: u64,
    /// Its offset.
    pub offset: u64,
}

/// A read of a key in a compacted topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyRead<S = String> {
    /// The topic.
    pub topic: S,
    /// The key.
    pub key: S,
    /// The newest message of the key; `None` if there was none.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub found: Option<FoundValue<S>>,
}

/// The newest message of a key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FoundValue<S = String> {
    /// The message's id.
    pub message: S,
    /// Its offset.
    pub offset: u64,
    /// Whether it deletes the key.
    pub deletes: bool,
}

/// The committed offset of a consumer group in a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupOffset<S = String> {
    /// The consumer group.
    pub group: S,
    /// The topic.
    pub topic: S,
    /// The queue.
    pub queue: u32,
    /// The next offset to read; `None` in an answer if no offset is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
}

/// The end of a transaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct End<S = String> {
    /// The half message that the caller meant.
    pub message: S,
    /// The transaction id in the call.
    pub transaction: S,
}

/// A recall of a delayed message.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recall<S = String> {
    /// The message.
    pub message: S,
}

fn one() -> u32 {
    1
}

fn is_one(number: &u32) -> bool {
    *number == 1
}

fn is_false(flag: &bool) -> bool {
    !flag
}

/// A default that needs no bounds on `S`.
pub(super) fn none<S>() -> Option<S> {
    None
}

impl Outcome {
    /// Whether the call took effect, or may have.
    pub fn may_have_happened(self) -> bool {
        self != Outcome::Fail
    }
}

impl<S> Operation<S> {
    /// Converts the texts.
    pub(super) fn map<T>(self, f: &mut impl FnMut(S) -> T) -> Operation<T> {
        Operation {
            process: self.process,
            invoke_ns: self.invoke_ns,
            return_ns: self.return_ns,
            outcome: self.outcome,
            error: self.error.map(&mut *f),
            call: self.call.map(f),
        }
    }
}

impl<S> Call<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> Call<T> {
        match self {
            Call::Send(send) => Call::Send(send.map(f)),
            Call::Receive(receive) => Call::Receive(Receive {
                group: f(receive.group),
                topic: f(receive.topic),
                invisible_ms: receive.invisible_ms,
                renewed: receive.renewed,
                delivered: receive.delivered.into_iter().map(|delivery| delivery.map(f)).collect(),
            }),
            Call::Acknowledge(lease) => Call::Acknowledge(lease.map(f)),
            Call::DeadLetter(lease) => Call::DeadLetter(lease.map(f)),
            Call::ChangeInvisible(change) => Call::ChangeInvisible(ChangeInvisible {
                group: f(change.group),
                message: f(change.message),
                receipt: f(change.receipt),
                invisible_ms: change.invisible_ms,
                new_receipt: change.new_receipt.map(f),
            }),
            Call::Farewell(farewell) => Call::Farewell(Farewell { group: f(farewell.group) }),
            Call::Pull(pull) => Call::Pull(pull.map(f)),
            Call::ReadKey(read) => Call::ReadKey(read.map(f)),
            Call::UpdateOffset(offset) => Call::UpdateOffset(offset.map(f)),
            Call::QueryOffset(offset) => Call::QueryOffset(offset.map(f)),
            Call::Commit(end) => Call::Commit(end.map(f)),
            Call::Rollback(end) => Call::Rollback(end.map(f)),
            Call::ListExpired { messages } => {
                Call::ListExpired { messages: messages.into_iter().map(f).collect() }
            }
            Call::Recall(recall) => Call::Recall(Recall { message: f(recall.message) }),
            Call::ChangeVotes(change) => Call::ChangeVotes(change.map(f)),
            Call::ReadVoters(read) => Call::ReadVoters(read.map(f)),
            Call::Administer { what } => Call::Administer { what: f(what) },
        }
    }
}

impl<S> Send<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> Send<T> {
        Send {
            topic: f(self.topic),
            message: f(self.message),
            body: self.body,
            message_group: self.message_group.map(&mut *f),
            kind: self.kind,
            attempts: self.attempts,
            place: self.place,
            transaction: self.transaction.map(f),
            deletes: self.deletes,
        }
    }
}

impl<S> KeyRead<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> KeyRead<T> {
        let (topic, key) = (f(self.topic), f(self.key));
        let found = self.found.map(|found| FoundValue {
            message: f(found.message),
            offset: found.offset,
            deletes: found.deletes,
        });
        KeyRead { topic, key, found }
    }
}

impl<S> Delivery<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> Delivery<T> {
        Delivery {
            message: f(self.message),
            body: self.body,
            message_group: self.message_group.map(&mut *f),
            place: self.place,
            attempt: self.attempt,
            receipt: f(self.receipt),
            stored_unix_ms: self.stored_unix_ms,
        }
    }
}

impl<S> Lease<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> Lease<T> {
        Lease { group: f(self.group), message: f(self.message), receipt: f(self.receipt) }
    }
}

impl<S> Pull<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> Pull<T> {
        let pulled = self.pulled.into_iter();
        Pull {
            group: f(self.group),
            topic: f(self.topic),
            queue: self.queue,
            from: self.from,
            pulled: pulled
                .map(|one| Pulled { message: f(one.message), body: one.body, offset: one.offset })
                .collect(),
            next: self.next,
        }
    }
}

impl<S> GroupOffset<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> GroupOffset<T> {
        GroupOffset { group: f(self.group), topic: f(self.topic), queue: self.queue, offset: self.offset }
    }
}

impl<S> End<S> {
    fn map<T>(self, f: &mut impl FnMut(S) -> T) -> End<T> {
        End { message: f(self.message), transaction: f(self.transaction) }
    }
}
