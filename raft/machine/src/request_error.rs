//! Why a request to the cluster failed.

use errors::ErrorText;
use thiserror::Error;

use crate::names::{NodeId, RaftGroupId};

/// A request that failed, or whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}", self.text())]
pub enum RequestError {
    /// The state machine rejected it, and nothing changed. Every replica rejects it alike.
    Rejected(#[from] Rejection),
    /// The Raft group had no leader before the deadline, and nothing was proposed. Try again.
    NoLeader {
        /// The Raft group without a leader.
        group: RaftGroupId,
    },
    /// It was proposed, but the outcome is unknown. A send can be repeated with the same message id.
    Unknown {
        /// The reason.
        reason: String,
    },
    /// A limit is reached (rule R9), and nothing was proposed. Try again later.
    Overloaded(ErrorText),
    /// The disk of a node is too full for new messages, and nothing was proposed. Try again when there is space.
    DiskFull {
        /// The node.
        node: NodeId,
        /// Used disk space, in percent.
        used_percent: u8,
    },
    /// This node is stopping; nothing was proposed.
    Stopping,
}

/// A rejection by the state machine: deterministic, replicated, and without effect (rule R5).
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}", self.text())]
pub enum Rejection {
    /// The topic does not exist.
    TopicNotFound {
        /// The requested name.
        name: String,
    },
    /// The name is in use.
    AlreadyExists {
        /// "topic" or "consumer group".
        what: String,
        /// The requested name.
        name: String,
    },
    /// The consumer group does not exist.
    ConsumerNotFound {
        /// The requested name.
        name: String,
    },
    /// The lease of the receipt has ended or never existed.
    InvalidReceipt,
    /// The delayed message is already visible, was recalled, or never existed.
    NotWaiting,
    /// The transaction does not exist, or has ended in another way.
    TransactionOver(ErrorText),
    /// The broker group cannot have more lite topics.
    LiteTopicQuota(ErrorText),
    /// A limit of the state machine is reached. Try again later.
    Full(ErrorText),
    /// The message groups of the topic are being spread over more queues, or were until a moment ago.
    Respread,
    /// An argument is invalid.
    Invalid(ErrorText),
}

impl RequestError {
    /// The text for the caller, with its code.
    pub fn text(&self) -> ErrorText {
        match self {
            Self::Rejected(rejection) => rejection.text(),
            Self::NoLeader { group } => errors::no_leader_now(group),
            Self::Unknown { reason } => errors::text!("the outcome is unknown: {reason}"),
            Self::Overloaded(text) => text.clone(),
            Self::DiskFull { node, used_percent } => errors::node_disk_full(node, used_percent),
            Self::Stopping => errors::node_stops(),
        }
    }
}

impl Rejection {
    /// The text for the caller, with its code.
    pub fn text(&self) -> ErrorText {
        match self {
            Self::TopicNotFound { name } => errors::topic_missing(name),
            Self::AlreadyExists { what, name } => match what.as_str() {
                "topic" => errors::topic_taken(name),
                "consumer group" => errors::group_taken(name),
                "user" => errors::user_taken(name),
                _ => errors::text!("{what} {name} exists already"),
            },
            Self::ConsumerNotFound { name } => errors::group_missing(name),
            Self::InvalidReceipt => "the receipt handle is not valid: the lease is over".into(),
            Self::NotWaiting => errors::not_waiting(),
            Self::Respread => errors::spreading_now(),
            Self::TransactionOver(why) | Self::LiteTopicQuota(why) | Self::Full(why) | Self::Invalid(why) => {
                why.clone()
            }
        }
    }

    /// Adds the code that a peer sent beside the encoded outcome, which has only the text.
    #[must_use]
    pub fn with_code(mut self, code: &[String]) -> Rejection {
        if let Self::TransactionOver(why) | Self::LiteTopicQuota(why) | Self::Full(why) | Self::Invalid(why) =
            &mut self
        {
            *why = ErrorText::from_peer(why.to_string(), code);
        }
        self
    }
}
