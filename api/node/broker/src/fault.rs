//! All errors that a client can get, with their codes and texts.

use errors::ErrorText;
use machine::request::{Rejection, RequestError};
use thiserror::Error;

use crate::shorten::shortened_error;

/// An error of a client's request. The text is for the user of the client.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}", self.text())]
pub enum Fault {
    /// The header that names the client is missing.
    ClientIdRequired,
    /// An invalid request that has no code of its own.
    BadRequest(ErrorText),
    /// An invalid topic name.
    IllegalTopic(ErrorText),
    /// An invalid consumer group name.
    IllegalGroup(ErrorText),
    /// The topic has no such queue.
    IllegalQueue(ErrorText),
    /// An invalid tag.
    IllegalTag(ErrorText),
    /// An invalid message key.
    IllegalKey(ErrorText),
    /// An invalid message group.
    IllegalMessageGroup(ErrorText),
    /// An invalid key or value of a property.
    IllegalProperty(ErrorText),
    /// An invalid message id.
    IllegalMessageId(ErrorText),
    /// An invalid filter.
    IllegalFilter(ErrorText),
    /// A lease that is too short or too long.
    IllegalInvisibleTime(ErrorText),
    /// A delivery time that is too far ahead.
    IllegalDeliveryTime(ErrorText),
    /// An invalid name of a lite topic.
    IllegalLiteTopic(ErrorText),
    /// A receipt handle that is damaged, or of another topic or consumer group, or of an unknown broker group.
    InvalidReceipt(ErrorText),
    /// The message does not fit its topic's type.
    TypeConflict(ErrorText),
    /// A client of an unknown kind.
    UnrecognizedClientType(ErrorText),
    /// A batch without messages, or of several topics.
    Corrupted(ErrorText),
    /// An offset that is negative, or beyond the end of the queue.
    IllegalOffset(ErrorText),
    /// The consumer group has no cursor in the queue.
    OffsetNotFound(ErrorText),
    /// The deadline leaves no time for a long poll.
    IllegalPollingTime(ErrorText),
    /// Client properties beyond the limits.
    InvalidClientProperties(ErrorText),
    /// A body of more bytes than allowed.
    BodyTooLarge {
        /// The body's length.
        bytes: usize,
        /// The longest allowed.
        max: usize,
    },
    /// A body without bytes.
    BodyEmpty,
    /// Properties beyond the limits.
    PropertiesTooLarge(ErrorText),
    /// A named object does not exist.
    NotFound(ErrorText),
    /// A client did not answer a command.
    ClientSilent(ErrorText),
    /// A quota is exceeded, or something that the request needs does not work now.
    TooManyRequests(ErrorText),
    /// No message arrived during the long poll. Consumers do not treat it as an error.
    NoMessage,
    /// The caller is unknown.
    Unauthorized(ErrorText),
    /// The caller lacks a permission, or no node can serve the topic.
    Forbidden(ErrorText),
    /// A client subscribes to more lite topics than it may.
    LiteSubscriptionQuota(ErrorText),
    /// A transaction id from another cluster, or of another message.
    InvalidTransaction(ErrorText),
    /// An error from the cluster.
    Request(#[from] RequestError),
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Fault {
        Fault::Request(RequestError::Rejected(rejection))
    }
}

impl Fault {
    /// Whether a broker group has not answered, so that a later request can succeed.
    pub fn is_outage(&self) -> bool {
        matches!(
            self,
            Fault::Request(
                RequestError::NoLeader { .. } | RequestError::Unknown { .. } | RequestError::Stopping
            )
        )
    }

    /// The text for the caller, with its code. It is short, however much of a request it repeats.
    pub fn text(&self) -> ErrorText {
        self.whole_text().redacted(shortened_error)
    }

    fn whole_text(&self) -> ErrorText {
        match self {
            Fault::ClientIdRequired => "the header x-mq-client-id is missing".into(),
            Fault::BodyTooLarge { bytes, max } => errors::body_long(bytes, max),
            Fault::BodyEmpty => errors::body_empty(),
            Fault::NoMessage => "no new message".into(),
            Fault::Request(error) => error.text(),
            Fault::BadRequest(text)
            | Fault::IllegalTopic(text)
            | Fault::IllegalGroup(text)
            | Fault::IllegalQueue(text)
            | Fault::IllegalTag(text)
            | Fault::IllegalKey(text)
            | Fault::IllegalMessageGroup(text)
            | Fault::IllegalProperty(text)
            | Fault::IllegalMessageId(text)
            | Fault::IllegalFilter(text)
            | Fault::IllegalInvisibleTime(text)
            | Fault::IllegalDeliveryTime(text)
            | Fault::IllegalLiteTopic(text)
            | Fault::InvalidReceipt(text)
            | Fault::TypeConflict(text)
            | Fault::UnrecognizedClientType(text)
            | Fault::Corrupted(text)
            | Fault::IllegalOffset(text)
            | Fault::OffsetNotFound(text)
            | Fault::IllegalPollingTime(text)
            | Fault::InvalidClientProperties(text)
            | Fault::PropertiesTooLarge(text)
            | Fault::NotFound(text)
            | Fault::ClientSilent(text)
            | Fault::TooManyRequests(text)
            | Fault::Unauthorized(text)
            | Fault::Forbidden(text)
            | Fault::LiteSubscriptionQuota(text)
            | Fault::InvalidTransaction(text) => text.clone(),
        }
    }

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
                | RequestError::Overloaded(_)
                | RequestError::DiskFull { .. }
                | RequestError::Stopping => (42900, "TOO_MANY_REQUESTS"),
                RequestError::Unknown { .. } => (50400, "PROXY_TIMEOUT"),
            },
        }
    }
}
