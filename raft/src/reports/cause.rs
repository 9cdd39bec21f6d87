//! The one list of causes for which a message is refused, or does not reach its consumer. `stuck`, `why`, the doctor and the
//! metric `ledgermq_holds` take their reasons from it.

use serde::{Deserialize, Serialize};

/// Why a message is refused or waits. Nodes send the names of the variants to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Cause {
    /// A topic has reached its maximum backlog.
    BacklogFull,
    /// A disk is too full for new messages.
    DiskFull,
    /// A topic's quota of messages or bytes is used up.
    TopicQuota,
    /// A client's quota is used up.
    ClientQuota,
    /// A topic is read-only.
    ReadOnly,
    /// A mirror writes the topic.
    Copy,
    /// A topic is closed while its type changes.
    TypeChange,
    /// The message groups of a topic are being spread over more queues.
    Spreading,
    /// A broker group has as many open transactions as it can.
    TransactionLimit,
    /// There are too many lite topics, or subscriptions to them.
    LiteLimit,
    /// A Raft group has no leader.
    NoLeader,
    /// A resource of a node is used up.
    NodeLimit,
    /// Consumers of another protocol read for the consumer group.
    OtherProtocol,
    /// A consumer group is paused.
    GroupPaused,
    /// A consumer group has as many messages in flight as it may.
    InFlightLimit,
    /// A consumer group has used up its delivery rate.
    RateLimit,
    /// A FIFO consumer group must first acknowledge the messages from before a spread.
    BehindSpread,
    /// A consumer group isolates its retries, and a client must first finish the one that it has.
    RetryIsolation,
    /// No consumer reads.
    NoConsumer,
    /// The consumers are slower than the producers.
    SlowConsumers,
    /// The clients of a consumer group have different subscriptions.
    SubscriptionsDiffer,
    /// A topic keeps messages that are older than the start of all its subscribers.
    SkippedAtStart,
    /// The object store fails.
    ObjectStore,
    /// A consumer does not finish a message.
    MessageUnfinished,
    /// The same, and later messages of its message group wait.
    MessageGroupBlocked,
    /// Messages have used up their attempts.
    DeadLetters,
    /// A producer does not end its transaction.
    TransactionOpen,
    /// Delayed messages are not released in time.
    TimersOverdue,
    /// Any other refusal that asks the client to try again, and any cause of a newer version.
    #[serde(other)]
    Refused,
}

/// The reaction of the nodes to a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Requests get an error.
    Refuses,
    /// Receives get no message, although some wait.
    HoldsBack,
    /// The nodes only wait for a client or for the object store.
    None,
}

impl Effect {
    /// Its name in the admin API and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Effect::Refuses => "refuses",
            Effect::HoldsBack => "holds_back",
            Effect::None => "",
        }
    }
}

impl Cause {
    /// Its `reason` in `stuck` and in metrics. Programs rely on it.
    pub fn code(self) -> &'static str {
        self.row().0
    }

    /// The reaction of the nodes.
    pub fn effect(self) -> Effect {
        self.row().1
    }

    /// Its `reason` in `why`, which was released with other names for some causes.
    pub fn code_of_message(self) -> &'static str {
        match self {
            Cause::NoConsumer => "consumer_offline",
            Cause::RateLimit | Cause::RetryIsolation => "ready",
            Cause::MessageGroupBlocked => "behind_predecessor",
            Cause::DeadLetters => "dead_lettered",
            Cause::TransactionOpen => "in_transaction",
            other => other.code(),
        }
    }

    fn row(self) -> (&'static str, Effect) {
        match self {
            Cause::BacklogFull => ("backlog_full", Effect::Refuses),
            Cause::DiskFull => ("disk_full", Effect::Refuses),
            Cause::TopicQuota => ("topic_quota", Effect::Refuses),
            Cause::ClientQuota => ("client_quota", Effect::Refuses),
            Cause::ReadOnly => ("read_only", Effect::Refuses),
            Cause::Copy => ("copy", Effect::Refuses),
            Cause::TypeChange => ("type_change", Effect::Refuses),
            Cause::Spreading => ("spreading", Effect::Refuses),
            Cause::TransactionLimit => ("transaction_limit", Effect::Refuses),
            Cause::LiteLimit => ("lite_limit", Effect::Refuses),
            Cause::NoLeader => ("no_leader", Effect::Refuses),
            Cause::NodeLimit => ("node_limit", Effect::Refuses),
            Cause::OtherProtocol => ("other_protocol", Effect::Refuses),
            Cause::Refused => ("refused", Effect::Refuses),
            Cause::GroupPaused => ("group_paused", Effect::HoldsBack),
            Cause::InFlightLimit => ("in_flight_limit", Effect::HoldsBack),
            Cause::RateLimit => ("rate_limit", Effect::HoldsBack),
            Cause::BehindSpread => ("behind_spread", Effect::HoldsBack),
            Cause::RetryIsolation => ("retry_isolation", Effect::HoldsBack),
            Cause::NoConsumer => ("no_consumer", Effect::None),
            Cause::SlowConsumers => ("slow_consumers", Effect::None),
            Cause::SubscriptionsDiffer => ("subscriptions_differ", Effect::None),
            Cause::SkippedAtStart => ("skipped_at_start", Effect::None),
            Cause::ObjectStore => ("object_store", Effect::None),
            Cause::MessageUnfinished => ("message_unfinished", Effect::None),
            Cause::MessageGroupBlocked => ("message_group_blocked", Effect::None),
            Cause::DeadLetters => ("dead_letters", Effect::None),
            Cause::TransactionOpen => ("transaction_open", Effect::None),
            Cause::TimersOverdue => ("timers_overdue", Effect::None),
        }
    }
}
