//! Requests that read messages, and their answers.

use broker::connections::usage::Reservation;
use broker::delivery::filter::Expression;
use bytes::Bytes;

use super::{Code, Refusal, Reply, name, number, number_or, offset};
use crate::frame::Fields;

/// Bit of `sysFlag`: the request commits an offset, too.
const COMMITS: i32 = 1;
/// Bit of `sysFlag`: the answer may wait for a message.
const WAITS: i32 = 2;
/// Bit of `sysFlag`: the request has its subscription.
const SUBSCRIBES: i32 = 4;
/// Bit of `sysFlag`: the request is from a lite pull consumer.
const LITE: i32 = 16;

/// The kind of a SQL filter. The other one is `TAG`.
const SQL: &str = "SQL92";

/// A request for messages of a queue.
#[derive(Clone, Debug, PartialEq)]
pub struct PullHeader {
    /// The consumer group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The queue.
    pub queue: u32,
    /// The first offset. `None`: a negative one, from a client that could not look its offset up.
    pub offset: Option<u64>,
    /// Maximum number of messages.
    pub max: i32,
    /// The offset that the consumer group has reached, if the request commits it.
    pub committed: Option<u64>,
    /// How long the answer may wait for a message, in milliseconds.
    pub wait_ms: u64,
    /// The filter. `None`: that of the consumer group's heartbeats.
    pub filter: Option<Expression>,
    /// Whether the filter is one of SQL. Clients repeat filters by tags themselves.
    pub is_sql: bool,
    /// Whether the client is a lite pull consumer.
    pub is_lite: bool,
    /// The version of the consumer group's subscription that the client has.
    pub subscription_version: i64,
}

impl PullHeader {
    /// Reads the fields of a request.
    ///
    /// # Errors
    /// If one is missing or invalid.
    pub fn read(fields: &Fields) -> Result<PullHeader, Refusal> {
        let flags: i32 = number(fields, "sysFlag")?;
        let committed: i64 = number(fields, "commitOffset")?;
        let kind = fields.get("expressionType").unwrap_or_default();
        let filter = || filter(kind, fields.get("subscription").unwrap_or_default());
        Ok(PullHeader {
            group: name(fields, "consumerGroup")?.to_owned(),
            topic: name(fields, "topic")?.to_owned(),
            queue: number(fields, "queueId")?,
            offset: match number::<i64>(fields, "queueOffset") {
                Ok(..0) => None,
                _ => Some(offset(fields, "queueOffset")?),
            },
            max: number(fields, "maxMsgNums")?,
            committed: u64::try_from(committed).ok().filter(|_| flags & COMMITS != 0),
            wait_ms: if flags & WAITS != 0 { number(fields, "suspendTimeoutMillis")? } else { 0 },
            filter: (flags & SUBSCRIBES != 0).then(filter),
            is_sql: kind == SQL,
            is_lite: flags & LITE != 0,
            subscription_version: number_or(fields, "subVersion", 0)?,
        })
    }
}

/// A filter as in the newer protocol.
pub fn filter(kind: &str, expression: &str) -> Expression {
    Expression { is_sql: kind == SQL, text: expression.to_owned() }
}

/// The offsets in the answer to a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullOffsets {
    /// Where the client continues.
    pub next: u64,
    /// The first offset of the queue.
    pub first: u64,
    /// The offset of its next message.
    pub end: u64,
}

/// The answer to a pull.
pub fn reply(code: Code, offsets: PullOffsets, body: Bytes, unread: Option<Reservation>) -> Reply {
    let fields = [
        // Of the brokers with this name: there is only the one with id 0.
        ("suggestWhichBrokerId", 0),
        ("nextBeginOffset", offsets.next),
        ("minOffset", offsets.first),
        ("maxOffset", offsets.end),
    ];
    let reply = Reply::with(fields.map(|(name, value)| (name, value.to_string())));
    Reply { code, body, unread, ..reply }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_say_which_fields_count() {
        let read = |flags: i32| {
            let fields = [
                ("consumerGroup", "g"),
                ("topic", "t"),
                ("queueId", "1"),
                ("queueOffset", "7"),
                ("maxMsgNums", "32"),
                ("commitOffset", "5"),
                ("suspendTimeoutMillis", "15000"),
                ("subscription", "a || b"),
                ("subVersion", "3"),
                ("expressionType", "TAG"),
            ];
            let mut fields = Fields::from(fields);
            fields.insert("sysFlag", &flags.to_string());
            PullHeader::read(&fields).unwrap()
        };
        let push = read(3);
        assert_eq!((push.committed, push.wait_ms, push.filter, push.is_sql), (Some(5), 15_000, None, false));
        let lite = read(4 | 16);
        assert_eq!((lite.committed, lite.wait_ms), (None, 0));
        assert!(lite.is_lite && !push.is_lite);
        assert_eq!(lite.filter, Some(filter("TAG", "a || b")));
        assert_eq!((lite.queue, lite.offset, lite.max, lite.subscription_version), (1, Some(7), 32, 3));
    }
}
