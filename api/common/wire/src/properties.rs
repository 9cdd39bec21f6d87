//! Message properties with a meaning for the broker.

/// With the value `true`, a message of a compacted topic deletes its key. For clients that cannot send an empty body.
pub const DELETE_KEY: &str = "DELETE_KEY";

/// Receipt handles, separated by commas. The send acknowledges them in the same step, or stores nothing. The property is not stored.
pub const ACKNOWLEDGE: &str = "LEDGERMQ_ACK";
/// The timer key of a delayed message: it replaces the delayed message of its topic that has the same one.
pub const TIMER_KEY: &str = "LEDGERMQ_TIMER_KEY";
/// A recall handle with this prefix names a timer key.
pub const TIMER_KEY_HANDLE: &str = "key:";

/// The light queues that get a copy of the message, separated by commas.
pub const LIGHT_QUEUES: &str = "INNER_MULTI_DISPATCH";

/// The property of a delivered dead letter with the topic that the message was sent to.
pub const ORIGIN_TOPIC: &str = "DLQ_ORIGIN_TOPIC";
/// The one with the message id. It is the same in both topics.
pub const ORIGIN_MESSAGE_ID: &str = "DLQ_ORIGIN_MESSAGE_ID";
/// The one with the number of attempts before the message became a dead letter.
pub const ORIGIN_ATTEMPTS: &str = "DLQ_ORIGIN_ATTEMPTS";

/// The message group, under its name in RocketMQ 4.
pub const SHARDING_KEY: &str = "__SHARDINGKEY";
/// The id of the transaction that the message was sent in.
pub const TRANSACTION_ID: &str = "__transactionId__";
/// All properties of this kind. If a sent message has them, the broker replaces them.
pub const BROKER_PROPERTIES: [&str; 2] = [SHARDING_KEY, TRANSACTION_ID];

/// Whether the producer of RocketMQ 4 wants to wait for the disk. Each of its messages has it, and every send waits anyway.
pub const WAIT: &str = "WAIT";

/// Property names that only clients of RocketMQ 4 send and get, ascending: those of RocketMQ 5.
const RESERVED: [&str; 49] = [
    "1ST_POP_TIME",
    "ARRIVE_TIME",
    "BORN_TIMESTAMP",
    "BUYER_ID",
    "CLUSTER",
    "CONSUME_START_TIME",
    "CORRECTION_FLAG",
    "CORRELATION_ID",
    "DELAY",
    "DUP_INFO",
    "EXTEND_UNIQ_INFO",
    "INNER_MULTI_QUEUE_OFFSET",
    "INSTANCE_ID",
    "KEYS",
    "MAX_OFFSET",
    "MAX_RECONSUME_TIMES",
    "MIN_OFFSET",
    "MQ2_FLAG",
    "MSG_REGION",
    "MSG_TYPE",
    "ORIGIN_MESSAGE_ID",
    "PGROUP",
    "POP_CK",
    "POP_CK_OFFSET",
    "PUSH_REPLY_TIME",
    "REAL_QID",
    "REAL_TOPIC",
    "RECONSUME_TIME",
    "REPLY_TO_CLIENT",
    "RETRY_TOPIC",
    "TAGS",
    "TIMER_DELAY_LEVEL",
    "TIMER_DELAY_MS",
    "TIMER_DELAY_SEC",
    "TIMER_DELIVER_MS",
    "TIMER_DEL_UNIQKEY",
    "TIMER_DEQUEUE_MS",
    "TIMER_ENQUEUE_MS",
    "TIMER_OUT_MS",
    "TIMER_ROLL_TIMES",
    "TRACE_ON",
    "TRANSFER_FLAG",
    "TRAN_MSG",
    "TRAN_PREPARED_QUEUE_OFFSET",
    "TTL",
    "UNIQ_KEY",
    WAIT,
    "__BORNHOST",
    "__CRC32#",
];

/// Whether a user may not set this property.
pub fn is_reserved(name: &str) -> bool {
    reserved(name).is_some()
}

/// The name, if it [is reserved](is_reserved).
pub fn reserved(name: &str) -> Option<&'static str> {
    RESERVED.binary_search(&name).ok().map(|place| RESERVED[place])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserved_names_are_in_ascending_order() {
        assert!(RESERVED.is_sorted(), "binary search needs order");
        assert!(is_reserved("KEYS") && is_reserved("TTL"));
        assert!(!is_reserved("keys"));
    }
}
