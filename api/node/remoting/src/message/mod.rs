//! Messages in the forms of the older protocol, from and to those of this broker.

pub mod compression;
pub mod lz4;
pub mod properties;
pub mod sent;
pub mod stored;
pub mod zstd;

pub use broker::message::number;

/// Names of properties with a meaning for clients or brokers. [`wire::properties`] has all reserved names.
pub mod names {
    use broker::operations::letter_copies;

    /// The message id that the client created.
    pub const UNIQUE_KEY: &str = "UNIQ_KEY";
    /// The keys, separated by blanks.
    pub const KEYS: &str = "KEYS";
    /// The tag.
    pub const TAGS: &str = "TAGS";
    /// Marks a half message.
    pub const HALF: &str = "TRAN_MSG";
    /// The producer group that has begun the transaction of a message.
    pub const PRODUCER_GROUP: &str = "PGROUP";
    /// Seconds until the first transaction check.
    pub const CHECK_AFTER_SECONDS: &str = "CHECK_IMMUNITY_TIME_IN_SECONDS";
    /// The level of a delay, from 1.
    pub const DELAY_LEVEL: &str = "DELAY";
    /// A delay in seconds.
    pub const DELAY_SECONDS: &str = "TIMER_DELAY_SEC";
    /// A delay in milliseconds.
    pub const DELAY_MS: &str = "TIMER_DELAY_MS";
    /// A due time, in milliseconds since 1970.
    pub const DUE_MS: &str = "TIMER_DELIVER_MS";
    /// The time at which a timer was due. A message that has it is not delayed again when a consumer sends it on.
    pub const WAS_DUE_MS: &str = "TIMER_OUT_MS";
    /// The first topic of a message that is delivered again.
    pub const RETRY_TOPIC: &str = letter_copies::RETRY_TOPIC;
    /// The id of the message that it is a copy of.
    pub const ORIGIN_MESSAGE_ID: &str = letter_copies::ORIGIN_MESSAGE_ID;
    /// The [number](super::number) that a message had when it was delivered for the first time. Consumers return it with a copy. The
    /// name is reserved and otherwise unused.
    pub const PLACE: &str = letter_copies::PLACE;
    /// How often a consumer group has failed to process the message. In the stored form it is a field.
    pub const RECONSUME_TIMES: &str = letter_copies::RECONSUME_TIMES;
    /// The trace context.
    pub const TRACE_CONTEXT: &str = "TRACE_CONTEXT";
    /// The cluster's name. Answers to a request message go to a topic of this name.
    pub const CLUSTER: &str = "CLUSTER";
    /// The client that waits for the reply to a request message.
    pub const REPLY_TO: &str = "REPLY_TO_CLIENT";
    /// Pairs a request message with its reply.
    pub const CORRELATION_ID: &str = "CORRELATION_ID";
    /// Names the lease of a popped message.
    pub const LEASE: &str = "POP_CK";
    /// A region, for traces.
    pub const REGION: &str = "MSG_REGION";
    /// Whether clients trace the message.
    pub const TRACE_ON: &str = "TRACE_ON";
    /// The message's `flag` and further bits of its `sysFlag`, as two numbers. The name is reserved and otherwise unused. Clients
    /// get the fields instead.
    pub const FLAGS: &str = wire::flags::PROPERTY;
}

/// The region of all messages.
pub const REGION: &str = "DefaultRegion";

/// Bits of `sysFlag`.
pub mod bits {
    pub use wire::flags::{COMPRESSED, COMPRESSION, LZ4, ZSTD};

    /// The message of a committed transaction.
    pub const COMMITTED: i32 = 1 << 3;
    /// The address of the host that created the message is IPv6.
    pub const BORN_HOST_V6: i32 = 1 << 4;
    /// The address of the broker is IPv6.
    pub const STORE_HOST_V6: i32 = 1 << 5;
    /// One value of the compression.
    pub const ZLIB: i32 = 3 << 8;
    /// The message has several tags.
    pub const SEVERAL_TAGS: i32 = 1 << 1;
    /// The body contains several messages, which share an offset. Only some brokers of RocketMQ store them so.
    pub const BATCH: i32 = 1 << 7;
}
