//! The permissions that a request requires of its caller. [`super::permissions`] has the tables.

use std::borrow::Cow;

use machine::access::{Action, Target};
use proto::v2::{MessageQueue, Resource};

use crate::convert::name::full_name;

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
            RequiredPermission::Admin => None,
        }
    }
}

/// A request that lists its required permissions. The caller needs all of them. A request without any must still be signed.
pub trait NeedsPermission {
    /// The required permissions; `names` has the namespace of the caller.
    fn permissions<'a>(&'a self, names: &Names<'a>) -> Vec<RequiredPermission<'a>>;
}

impl NeedsPermission for Vec<RequiredPermission<'_>> {
    fn permissions<'a>(&'a self, _: &Names<'a>) -> Vec<RequiredPermission<'a>> {
        self.clone()
    }
}

/// Completes the names in a request.
#[derive(Clone, Copy, Debug)]
pub struct Names<'a> {
    /// The namespace of resources that have none.
    pub namespace: &'a str,
}

impl<'a> Names<'a> {
    /// A permission on a topic. A missing topic has the empty name: only a rule for all topics matches it.
    pub fn topic(&self, topic: &'a Option<Resource>, actions: &'static [Action]) -> RequiredPermission<'a> {
        RequiredPermission::Topic(self.full(topic.as_ref()), actions)
    }

    /// A permission on the topic of a queue.
    pub fn queue(
        &self,
        queue: &'a Option<MessageQueue>,
        actions: &'static [Action],
    ) -> RequiredPermission<'a> {
        RequiredPermission::Topic(self.full(queue.as_ref().and_then(|queue| queue.topic.as_ref())), actions)
    }

    /// A permission on a consumer group.
    pub fn group(&self, group: &'a Option<Resource>, actions: &'static [Action]) -> RequiredPermission<'a> {
        RequiredPermission::Group(self.full(group.as_ref()), actions)
    }

    /// The full name of a resource.
    pub fn full_of(&self, resource: &'a Resource) -> Cow<'a, str> {
        full_name(resource, self.namespace)
    }

    fn full(&self, resource: Option<&'a Resource>) -> Cow<'a, str> {
        resource.map_or(Cow::Borrowed(""), |resource| full_name(resource, self.namespace))
    }
}

/// A permission on a topic, by its full name.
pub fn topic<'a>(name: &'a str, actions: &'static [Action]) -> RequiredPermission<'a> {
    RequiredPermission::Topic(Cow::Borrowed(name), actions)
}

/// A permission on a consumer group, by its full name.
pub fn group<'a>(name: &'a str, actions: &'static [Action]) -> RequiredPermission<'a> {
    RequiredPermission::Group(Cow::Borrowed(name), actions)
}
