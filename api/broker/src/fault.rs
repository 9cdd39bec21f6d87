//! All errors that a client can get, with their codes and texts.

use machine::request::{Rejection, RequestError};
use thiserror::Error;

/// An error of a client's request. The text is for the user of the client.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Fault {
    /// The header that names the client is missing.
    #[error("the header x-mq-client-id is missing")]
    ClientIdRequired,
    /// An invalid request that has no code of its own.
    #[error("{0}")]
    BadRequest(String),
    /// An invalid topic name.
    #[error("{0}")]
    IllegalTopic(String),
    /// An invalid consumer group name.
    #[error("{0}")]
    IllegalGroup(String),
    /// The topic has no such queue.
    #[error("{0}")]
    IllegalQueue(String),
    /// An invalid tag.
    #[error("{0}")]
    IllegalTag(String),
    /// An invalid message key.
    #[error("{0}")]
    IllegalKey(String),
    /// An invalid message group.
    #[error("{0}")]
    IllegalMessageGroup(String),
    /// An invalid key or value of a property.
    #[error("{0}")]
    IllegalProperty(String),
    /// An invalid message id.
    #[error("{0}")]
    IllegalMessageId(String),
    /// An invalid filter.
    #[error("{0}")]
    IllegalFilter(String),
    /// A lease that is too short or too long.
    #[error("{0}")]
    IllegalInvisibleTime(String),
    /// A delivery time that is too far ahead.
    #[error("{0}")]
    IllegalDeliveryTime(String),
    /// An invalid name of a lite topic.
    #[error("{0}")]
    IllegalLiteTopic(String),
    /// A receipt handle from another cluster or another consumer group.
    #[error("{0}")]
    InvalidReceipt(String),
    /// The message does not fit its topic's type.
    #[error("{0}")]
    TypeConflict(String),
    /// A client of an unknown kind.
    #[error("{0}")]
    UnrecognizedClientType(String),
    /// A batch without messages, or of several topics.
    #[error("{0}")]
    Corrupted(String),
    /// An offset that is negative, or beyond the end of the queue.
    #[error("{0}")]
    IllegalOffset(String),
    /// The consumer group has no cursor in the queue.
    #[error("{0}")]
    OffsetNotFound(String),
    /// The deadline leaves no time for a long poll.
    #[error("{0}")]
    IllegalPollingTime(String),
    /// Client properties beyond the limits.
    #[error("{0}")]
    InvalidClientProperties(String),
    /// A body of more bytes than allowed.
    #[error("the body has {bytes} bytes; at most {max} are allowed")]
    BodyTooLarge {
        /// The body's length.
        bytes: usize,
        /// The longest allowed.
        max: usize,
    },
    /// A body without bytes.
    #[error("the body is empty")]
    BodyEmpty,
    /// Properties beyond the limits.
    #[error("{0}")]
    PropertiesTooLarge(String),
    /// A named object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A client did not answer a command.
    #[error("{0}")]
    ClientSilent(String),
    /// A quota is exceeded, or something that the request needs does not work now.
    #[error("{0}")]
    TooManyRequests(String),
    /// No message arrived during the long poll. Consumers do not treat it as an error.
    #[error("no new message")]
    NoMessage,
    /// The caller is unknown.
    #[error("{0}")]
    Unauthorized(String),
    /// The caller lacks a permission, or no node can serve the topic.
    #[error("{0}")]
    Forbidden(String),
    /// A client subscribes to more lite topics than it may.
    #[error("{0}")]
    LiteSubscriptionQuota(String),
    /// A transaction id from another cluster, or of another message.
    #[error("{0}")]
    InvalidTransaction(String),
    /// An error from the cluster.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Fault {
        Fault::Request(RequestError::Rejected(rejection))
    }
}

impl Fault {
    /// The number and the name of the error, which are those of RocketMQ 5. A temporary refusal is always 42900, the only code on
    /// which clients back off. An unknown outcome is 50400, which clients retry.
    pub fn code(&self) -> (i32, &'static str) {
        match self {
            Fault::ClientIdRequired => (40017, "CLIENT_ID_REQUIRED"),
            Fault::BadRequest(_) | Fault::IllegalQueue(_) => (40000, "BAD_REQUEST"),
            Fault::Unauthorized(_) => (40100, "UNAUTHORIZED"),
            Fault::IllegalTopic(_) => (40002, "ILLEGAL_TOPIC"),
            Fault::IllegalGroup(_) => (40003, "ILLEGAL_CONSUMER_GROUP"),
            Fault::IllegalTag(_) => (40004, "ILLEGAL_MESSAGE_TAG"),
            Fault::IllegalKey(_) => (40005, "ILLEGAL_MESSAGE_KEY"),
            Fault::IllegalMessageGroup(_) => (40006, "ILLEGAL_MESSAGE_GROUP"),
            Fault::IllegalProperty(_) => (40007, "ILLEGAL_MESSAGE_PROPERTY_KEY"),
            Fault::IllegalMessageId(_) => (40009, "ILLEGAL_MESSAGE_ID"),
            Fault::IllegalFilter(_) => (40010, "ILLEGAL_FILTER_EXPRESSION"),
            Fault::IllegalInvisibleTime(_) => (40011, "ILLEGAL_INVISIBLE_TIME"),
            Fault::IllegalDeliveryTime(_) => (40012, "ILLEGAL_DELIVERY_TIME"),
            Fault::IllegalLiteTopic(_) => (40020, "ILLEGAL_LITE_TOPIC"),
            Fault::InvalidReceipt(_) => (40013, "INVALID_RECEIPT_HANDLE"),
            Fault::TypeConflict(_) => (40014, "MESSAGE_PROPERTY_CONFLICT_WITH_TYPE"),
            Fault::UnrecognizedClientType(_) => (40015, "UNRECOGNIZED_CLIENT_TYPE"),
            Fault::Corrupted(_) => (40016, "MESSAGE_CORRUPTED"),
            Fault::IllegalOffset(_) => (40019, "ILLEGAL_OFFSET"),
            Fault::OffsetNotFound(_) => (40404, "OFFSET_NOT_FOUND"),
            Fault::IllegalPollingTime(_) => (40018, "ILLEGAL_POLLING_TIME"),
            Fault::InvalidClientProperties(_) => (40021, "INVALID_CLIENT_PROPERTIES"),
            Fault::BodyTooLarge { .. } => (41301, "MESSAGE_BODY_TOO_LARGE"),
            Fault::BodyEmpty => (41302, "MESSAGE_BODY_EMPTY"),
            Fault::PropertiesTooLarge(_) => (43101, "MESSAGE_PROPERTIES_TOO_LARGE"),
            Fault::NotFound(_) => (40400, "NOT_FOUND"),
            Fault::ClientSilent(_) => (40800, "REQUEST_TIMEOUT"),
            Fault::TooManyRequests(_) => (42900, "TOO_MANY_REQUESTS"),
            Fault::NoMessage => (40401, "MESSAGE_NOT_FOUND"),
            Fault::Forbidden(_) => (40300, "FORBIDDEN"),
            Fault::InvalidTransaction(_) => (40008, "INVALID_TRANSACTION_ID"),
            Fault::LiteSubscriptionQuota(_) => (42902, "LITE_SUBSCRIPTION_QUOTA_EXCEEDED"),
            Fault::Request(error) => match error {
                RequestError::Rejected(rejection) => match rejection {
                    Rejection::TopicNotFound { .. } => (40402, "TOPIC_NOT_FOUND"),
                    Rejection::ConsumerNotFound { .. } => (40403, "CONSUMER_GROUP_NOT_FOUND"),
                    Rejection::InvalidReceipt => (40013, "INVALID_RECEIPT_HANDLE"),
                    Rejection::AlreadyExists { .. } | Rejection::Invalid(_) => (40000, "BAD_REQUEST"),
                    Rejection::NotWaiting => (40401, "MESSAGE_NOT_FOUND"),
                    Rejection::TransactionOver(_) => (40008, "INVALID_TRANSACTION_ID"),
                    Rejection::Full(_) | Rejection::Respread => (42900, "TOO_MANY_REQUESTS"),
                    Rejection::LiteTopicQuota(_) => (42901, "LITE_TOPIC_QUOTA_EXCEEDED"),
                },
                RequestError::NoLeader { .. }
                | RequestError::Overloaded { .. }
                | RequestError::DiskFull { .. }
                | RequestError::Stopping => (42900, "TOO_MANY_REQUESTS"),
                RequestError::Unknown { .. } => (50400, "PROXY_TIMEOUT"),
            },
        }
    }
}
