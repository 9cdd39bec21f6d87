//! The permissions that a request requires of its caller. The caller needs all of them. A request without any must still be signed.
//!
//! They follow RocketMQ's ACL 2.0 where it defines them.

use std::borrow::Cow;

use machine::access::{Action, Target};

/// One permission that a request requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequiredPermission<'a> {
    /// One of these actions on a topic, by its full name.
    Topic(Cow<'a, str>, &'static [Action]),
    /// One of these actions on a consumer group, by its full name.
    Group(Cow<'a, str>, &'static [Action]),
    /// This action on the cluster.
    Cluster(Action),
    /// The caller must be an administrator.
    Admin,
    /// A signature alone: the answer lists only the entries that the caller may see.
    Listing,
    /// [`Action::Update`] on the cluster, for a request that only moves leaderships.
    MoveLeaders,
}

impl<'a> RequiredPermission<'a> {
    /// The actions, of which one is enough, and their target; `None` for [`RequiredPermission::Admin`].
    pub(super) fn parts(&'a self, cluster: &'a str) -> Option<(&'a [Action], Target<'a>)> {
        match self {
            RequiredPermission::Topic(name, actions) => Some((actions, Target::topic(name))),
            RequiredPermission::Group(name, actions) => Some((actions, Target::group(name))),
            RequiredPermission::Cluster(action) => {
                Some((std::slice::from_ref(action), Target::cluster(cluster)))
            }
            RequiredPermission::Listing => Some((&[], Target::cluster(cluster))),
            RequiredPermission::MoveLeaders => Some((&[Action::Update], Target::cluster(cluster))),
            RequiredPermission::Admin => None,
        }
    }

    /// Whether an outdated catalog may decide it. Operators must be able to examine a node that is cut off, and to drain it.
    pub(super) fn allows_outdated_catalog(&self) -> bool {
        matches!(
            self,
            RequiredPermission::Cluster(Action::Get)
                | RequiredPermission::Listing
                | RequiredPermission::MoveLeaders
        )
    }
}

/// A permission on a topic, by its full name.
pub fn topic<'a>(name: impl Into<Cow<'a, str>>, actions: &'static [Action]) -> RequiredPermission<'a> {
    RequiredPermission::Topic(name.into(), actions)
}

/// A permission on a consumer group, by its full name.
pub fn group<'a>(name: impl Into<Cow<'a, str>>, actions: &'static [Action]) -> RequiredPermission<'a> {
    RequiredPermission::Group(name.into(), actions)
}

/// The permissions to read a topic for a consumer group.
pub fn reading<'a>(topic_name: &'a str, group_name: &'a str) -> [RequiredPermission<'a>; 2] {
    [topic(topic_name, &[Action::Subscribe]), group(group_name, &[Action::Subscribe])]
}

/// The permission for the route of a topic. Producers, consumers and consoles ask for it.
pub fn route<'a>(name: impl Into<Cow<'a, str>>) -> RequiredPermission<'a> {
    topic(name, &[Action::Publish, Action::Subscribe, Action::Get])
}

/// The action that allows to send to a topic, and to end transactions there. Consumers without leases send
/// to the topics of their consumer group.
pub fn sending(topic: &str) -> &'static [Action; 1] {
    match crate::check::name::is_system_topic(topic) {
        true => &[Action::Subscribe],
        false => &[Action::Publish],
    }
}
