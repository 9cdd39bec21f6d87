//! A consumer group, as nodes tell each other about it.

use std::collections::BTreeMap;

use broker::access::known_user::KnownUser;
use broker::delivery::filter::{self, Expression};
use machine::hash::hash64;
use machine::request::Filter;
use serde::{Deserialize, Serialize};

/// The subscription of a client to a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// Increases with every change.
    pub version: i64,
    /// See [`Expression::kind`].
    pub kind: i32,
    /// The filter.
    pub expression: String,
}

impl Subscription {
    /// The same number for filters that differ only in blanks around tags, or in their order.
    pub fn digest(&self) -> u64 {
        match filter::parse(&self.filter()) {
            Ok(Filter::All) => 0,
            Ok(Filter::AnyOf(tags)) => tags.into_iter().fold(1, u64::wrapping_add),
            Ok(Filter::Sql(_)) | Err(_) => hash64(self.expression.as_bytes()),
        }
    }

    /// The filter for the broker.
    pub fn filter(&self) -> Expression {
        Expression::of_kind(self.kind, &self.expression)
    }
}

/// A consumer group, as one or several nodes know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupView {
    /// The ids of its clients.
    pub members: Vec<String>,
    /// The newest subscription to each topic.
    pub subscriptions: BTreeMap<String, Subscription>,
    /// Whether `members` may lack clients: they read before their first heartbeat, or their node does not answer.
    pub lacks_members: bool,
    /// Whether one of the nodes has run long enough for all clients to connect again. Older versions do not report it.
    #[serde(default)]
    pub is_settled: bool,
    /// With access control: the users of one node's `members`. Two users can have clients with the same id.
    #[serde(default)]
    pub users: Vec<(String, KnownUser)>,
    /// With access control: the users of one node's clients that read before their first heartbeat.
    #[serde(default)]
    pub strangers: Vec<KnownUser>,
}

impl GroupView {
    /// Leaves out the clients of other users, in the view of one node. A node without access control names no users.
    pub fn only_of(mut self, counts: impl Fn(&KnownUser) -> bool) -> GroupView {
        let (users, strangers) = (std::mem::take(&mut self.users), std::mem::take(&mut self.strangers));
        if !users.is_empty() {
            self.members = users.into_iter().filter(|(_, user)| counts(user)).map(|(id, _)| id).collect();
            self.members.dedup();
        }
        if !strangers.is_empty() {
            self.lacks_members = strangers.iter().any(counts);
        }
        self
    }

    /// Adds what another node knows.
    pub fn merge(&mut self, other: GroupView) {
        self.members.extend(other.members);
        self.members.sort_unstable();
        self.members.dedup();
        for (topic, subscription) in other.subscriptions {
            let known = self.subscriptions.entry(topic).or_default();
            if known.version <= subscription.version {
                *known = subscription;
            }
        }
        self.lacks_members |= other.lacks_members;
        self.is_settled |= other.is_settled;
    }
}
